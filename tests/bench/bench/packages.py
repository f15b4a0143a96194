# SPDX-License-Identifier: Apache-2.0
"""The programs and the Python environments that the benchmarks install on first use.

The environments extend that of the tests, which has PyTorch.
rclone and s3fs come from conda-forge, which has newer releases than Debian."""

import os
import pathlib
import shutil
import sys
import sysconfig

from .machine import BenchError, run, s3

FOLDER = pathlib.Path(s3.CACHE, "bench")
# The packages that are installed with their dependencies, and those whose dependencies the environment has or spares.
ENVIRONMENTS = {
    # TensorFlow 2.22 cannot be imported with NumPy 2.6, and DLIO depends on CUDA libraries.
    "dlio": (["tensorflow-cpu==2.22.1", "numpy==2.5.5", "pandas==3.1.2", "hydra-core==1.3.8", "mpi4py==4.1.2",
              "mpich==5.0.3", "psutil==7.2.2"], ["dlio-benchmark==2.0.0"]),
    "models": (["humanize==4.17.0"],
               ["fastsafetensors==0.5.0", "runai-model-streamer==0.19.0", "runai-model-streamer-s3==0.19.0"]),
}
RIVALS = ["rclone=1.73.3", "s3fs-fuse=1.97"]  # tests/bench/report.md names these versions


def python(environment: str) -> str:
    """Installs one of ENVIRONMENTS if necessary, and returns the path of its interpreter."""
    folder, (packages, bare_packages) = FOLDER / f"{environment}-python", ENVIRONMENTS[environment]
    interpreter, stamp = os.fspath(folder / "bin" / "python"), folder / "installed"
    wanted = str([*packages, *bare_packages])
    if not stamp.exists() or stamp.read_text() != wanted:
        run([sys.executable, "-m", "venv", "--clear", folder])
        install = [interpreter, "-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--no-compile"]
        run([*install, *packages])
        run([*install, "--no-deps", *bare_packages])
        [own] = folder.glob("lib/python3*/site-packages")
        (own / "tests.pth").write_text(sysconfig.get_path("purelib"))
        stamp.write_text(wanted)
    return interpreter


def rival(program: str) -> str:
    """Installs rclone and s3fs if necessary, and returns the path of one of them."""
    folder = FOLDER / "rivals"
    stamp = folder / "installed"
    if not stamp.exists() or stamp.read_text() != str(RIVALS):
        if not shutil.which("micromamba"):
            raise BenchError(f"{program} is installed from conda-forge, which needs micromamba: put it on PATH")
        shutil.rmtree(folder, ignore_errors=True)
        run(["micromamba", "create", "--quiet", "--yes", "--prefix", folder, "--override-channels", "--channel",
             "conda-forge", *RIVALS])
        stamp.write_text(str(RIVALS))
    return os.fspath(folder / "bin" / program)
