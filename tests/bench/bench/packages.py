# SPDX-License-Identifier: Apache-2.0
"""The programs and the Python environment that the benchmarks install on first use.

The environment for DLIO extends that of the tests, which has PyTorch.
rclone and s3fs come from conda-forge, which has newer releases than Debian."""

import os
import pathlib
import shutil
import sys
import sysconfig

from .machine import BenchError, run, s3

FOLDER = pathlib.Path(s3.CACHE, "bench", "dlio-python")
# TensorFlow 2.22 cannot be imported with NumPy 2.6.
PACKAGES = ["tensorflow-cpu==2.22.1", "numpy==2.5.5", "pandas==3.1.2", "hydra-core==1.3.8", "mpi4py==4.1.2",
            "mpich==5.0.3", "psutil==7.2.2"]
DLIO = "dlio-benchmark==2.0.0"  # installed without its dependencies, which include CUDA libraries
RIVALS = ["rclone=1.73.3", "s3fs-fuse=1.97"]  # tests/bench/report.md names these versions


def python() -> str:
    """Installs the environment if necessary, and returns the path of its interpreter."""
    interpreter, stamp = os.fspath(FOLDER / "bin" / "python"), FOLDER / "installed"
    wanted = str([*PACKAGES, DLIO])
    if not stamp.exists() or stamp.read_text() != wanted:
        run([sys.executable, "-m", "venv", "--clear", FOLDER])
        install = [interpreter, "-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--no-compile"]
        run([*install, *PACKAGES])
        run([*install, "--no-deps", DLIO])
        [own] = FOLDER.glob("lib/python3*/site-packages")
        (own / "tests.pth").write_text(sysconfig.get_path("purelib"))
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
