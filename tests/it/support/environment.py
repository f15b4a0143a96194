# SPDX-License-Identifier: Apache-2.0
"""The environment of all tests, which has none of the caller's credentials or settings.

    environment.py COMMAND...    runs a command in that environment

Any variable can change some library or tool, so the tests inherit only those that are listed here."""

import contextlib
import fnmatch
import os
import signal
import sys
from pathlib import Path

INHERITED = {
    "the machine": "PATH LD_LIBRARY_PATH PKG_CONFIG_PATH JAVA_HOME TMPDIR LOGNAME SUDO_UID OPENBLAS_* "
                   "HF_HUB_DISABLE_XET HF_HUB_*_TIMEOUT",
    "the build": "CC CC_LD CCACHE_*",
    "the test runners": "PYTEST_* PYTHONDONTWRITEBYTECODE TEST_RUN *SAN_OPTIONS",
    "the tests' options": "ZCACHE ZCACHE_SANITIZED ZCACHE_IT_* ZCACHE_MODEL_* ZC_TEST_FULL ZC_SIM_* SIM_FIRST_FAILURE "
                          "ZCACHE_BENCH_DIR "
                          "FUZZ_SECONDS FUZZ_SEED KILLS *_KILLS CONTRACT_* DIFFERENTIAL_CASES HANDOVER_ROUNDS "
                          "HDFS_ENTRIES HDFS_VERSION RACE_* RECORD_* RELEASE STRESS_SECONDS WRITE_STEPS",
}


def make_home():
    """Returns a home directory that shares only the tests' downloads with the user's."""
    downloads = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "zcache").resolve()
    home = downloads / "test-home"
    (home / ".cache").mkdir(parents=True, exist_ok=True)
    with contextlib.suppress(FileExistsError):
        (home / ".cache/zcache").symlink_to("../..")
    return home


def reset():
    """Replaces this process's environment variables and umask."""
    os.umask(0o022)
    patterns = " ".join(INHERITED.values()).split()
    kept = {name: os.environ[name] for pattern in patterns for name in fnmatch.filter(os.environ, pattern)}
    home = make_home()
    # The tests' Python, and the compiler and meson of scripts/setup.
    path = [str(Path(sys.executable).parent), f"{home.parent}/toolchain/bin", *os.get_exec_path()]
    fixed = {"HOME": str(home), "LANG": "C.UTF-8", "AWS_EC2_METADATA_DISABLED": "true",
             "PATH": os.pathsep.join(dict.fromkeys(path))}
    os.environ.clear()
    os.environ.update(kept | fixed)


if __name__ == "__main__":
    reset()
    # Python ignores the first two signals, nohup the third, and a shell's background job the others.
    for ignored in signal.SIGPIPE, signal.SIGXFSZ, signal.SIGHUP, signal.SIGINT, signal.SIGQUIT:
        signal.signal(ignored, signal.SIG_DFL)
    os.execvp(sys.argv[1], sys.argv[1:])
