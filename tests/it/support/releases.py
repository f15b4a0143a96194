# SPDX-License-Identifier: Apache-2.0
"""The executable of the previous release, which is built once, and source files of releases, from this repository's
history. What earlier executables have stored is recorded in upgrade/stored_data.

As a program, this module builds that executable."""

import fcntl
import glob
import os
import shutil
import subprocess
import tempfile

from servers import s3
from support import time_limit
from support.paths import ROOT

RELEASE_0_9, RELEASE_0_10 = "49250aa4", "3f3ed09a"
PREVIOUS = RELEASE_0_10


def release_version(commit):
    """Returns the number of a release."""
    return subprocess.check_output(["git", "-C", ROOT, "show", f"{commit}:VERSION"], text=True).strip()


def release_files(commit, directory, parent):
    """Copies a directory of a release's source tree into a new directory in `parent`, and returns that."""
    target = tempfile.mkdtemp(prefix=commit + "-", dir=parent)
    archive = subprocess.check_output(["git", "-C", ROOT, "archive", f"{commit}:{directory}"])
    subprocess.run(["tar", "-x", "-C", target], input=archive, check=True)
    return target


def build(commit, binary):
    with tempfile.TemporaryDirectory(dir=s3.CACHE) as tree:
        subprocess.run(["git", "clone", "--quiet", "--no-checkout", ROOT, tree], check=True)
        subprocess.run(["git", "checkout", "--quiet", commit], cwd=tree, check=True)
        os.makedirs(tree + "/subprojects/packagecache")
        for archive in glob.glob(ROOT + "/subprojects/packagecache/*.tar.gz"):
            shutil.copy(archive, tree + "/subprojects/packagecache")
        subprocess.run([tree + "/scripts/build", "-Dtests=false"], check=True)
        os.rename(tree + "/build/zcache", binary)


def release_binary(commit):
    """Returns the path of a release's executable. The first call builds it, which takes minutes on a busy machine,
    and does not count against a test's time limit."""
    binary = os.path.join(s3.CACHE, "bin", "zcache-" + commit)
    if not os.path.exists(binary):
        with time_limit.suspended(), open(binary + ".lock", "wb") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            if not os.path.exists(binary):
                build(commit, binary)
    return binary


if __name__ == "__main__":
    print(release_binary(PREVIOUS))
