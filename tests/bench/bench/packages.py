# SPDX-License-Identifier: Apache-2.0
"""The programs and the Python environment that the benchmarks install on first use.

The environment for DLIO and the model loaders extends the system's packages, because Debian's PyTorch is a fraction of
the size of PyPI's. rclone and s3fs come from conda-forge, which has newer releases than Debian."""

import os
import pathlib
import shutil

from .machine import BenchError, run, s3

FOLDER = pathlib.Path(s3.CACHE, "bench", "python")
PACKAGES = [
    # Debian's PyTorch needs the major version of NumPy that it was built with.
    'numpy==1.24.2; python_version < "3.12"', 'tensorflow-cpu==2.15.1; python_version < "3.12"',
    'pandas==2.1.4; python_version < "3.12"', 'tensorflow-cpu==2.22.0; python_version >= "3.12"',
    'pandas==3.1.2; python_version >= "3.12"', "hydra-core==1.3.2", "mpi4py==4.1.2", "mpich==5.0.2",
    "safetensors==0.4.5"]
DLIO = "dlio-benchmark==2.0.0"  # installed without its dependencies, which include CUDA libraries
RIVALS = ["rclone=1.73.3", "s3fs-fuse=1.97"]  # tests/bench/report.md names these versions


def python() -> str:
    """Installs the environment if necessary, and returns the path of its interpreter."""
    interpreter, stamp = os.fspath(FOLDER / "bin" / "python"), FOLDER / "installed"
    wanted = str([*PACKAGES, DLIO])
    if not stamp.exists() or stamp.read_text() != wanted:
        run(["/usr/bin/python3", "-m", "venv", "--system-site-packages", FOLDER])
        install = [interpreter, "-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--no-compile"]
        run([*install, *PACKAGES])
        run([*install, "--no-deps", DLIO])
        stamp.write_text(wanted)
    return interpreter


def rival(program: str) -> str:
    """Installs rclone and s3fs if necessary, and returns the path of one of them."""
    folder = FOLDER.with_name("rivals")
    stamp = folder / "installed"
    if not stamp.exists() or stamp.read_text() != str(RIVALS):
        if not shutil.which("micromamba"):
            raise BenchError(f"{program} is installed from conda-forge, which needs micromamba: put it on PATH")
        shutil.rmtree(folder, ignore_errors=True)
        run(["micromamba", "create", "--quiet", "--yes", "--prefix", folder, "--override-channels", "--channel",
             "conda-forge", *RIVALS])
        stamp.write_text(str(RIVALS))
    return os.fspath(folder / "bin" / program)
