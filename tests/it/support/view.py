# SPDX-License-Identifier: Apache-2.0
"""Helpers for tests of the kernel view."""

import contextlib
import os
import subprocess
from pathlib import Path

from support.zcache import wait_for

SOAK = (Path(__file__).parent / "view_soak.sh").read_text(encoding="utf-8")


def daemon_opens(m, top, content):
    """Reads and verifies the files below `top`. Returns how many of these opens reached the daemon."""
    before = m.status()["fuse"]["opens"]
    for name, data in content.items():
        assert Path(top, name).read_bytes() == data, name
    return m.status()["fuse"]["opens"] - before


def await_view(m, top, content):
    """Reads epochs until one of them needs no open of the daemon."""
    wait_for(lambda: daemon_opens(m, top, content) == 0, step=0.6, message="the daemon keeps serving cached files")


def linked(m):
    return m.status()["cache"]["view_files"]


@contextlib.contextmanager
def volume(work, path):
    """Provides a private bind mount of `path`, as a container runtime makes it."""
    target = os.path.join(work, "volume")
    os.mkdir(target)
    subprocess.run(["mount", "--rbind", "--make-rprivate", path, target], check=True)
    try:
        yield target
    finally:
        subprocess.run(["umount", "--lazy", target], check=True)
        os.rmdir(target)
