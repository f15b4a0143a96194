# SPDX-License-Identifier: Apache-2.0
"""Locks that show whether the process which has created a file still uses it.

They are open file description locks. Unlike flock, they can be tested through a read-only descriptor on NFS, and do
not concern --global-locks. Unlike other fcntl locks, they survive the close of another descriptor."""

from __future__ import annotations

import os
import struct
import weakref
from pathlib import Path
from typing import BinaryIO

_FLOCK = struct.Struct("hhqqi0q")  # the type, the range (all of the file) and the process
_locked_files: weakref.WeakSet[BinaryIO] = weakref.WeakSet()


def _close_in_child() -> None:
    """A DataLoader's worker would otherwise keep the lock, and the space of a deleted checkpoint."""
    for file in list(_locked_files):
        file.close()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_close_in_child)


def open_locked(path: Path) -> BinaryIO:
    """Opens a file for reading, and holds a shared lock until it is closed, if the file system has locks."""
    import fcntl

    file = open(path, "rb", buffering=0)
    _locked_files.add(file)
    try:
        fcntl.fcntl(file, fcntl.F_OFD_SETLK, _FLOCK.pack(fcntl.F_RDLCK, os.SEEK_SET, 0, 0, 0))
    except (OSError, AttributeError):
        pass
    return file


def is_locked(path: Path) -> bool:
    """Returns False also if the file cannot be opened, or the file system has no locks."""
    import fcntl

    try:
        with open(path, "rb", buffering=0) as file:
            found = fcntl.fcntl(file, fcntl.F_OFD_GETLK, _FLOCK.pack(fcntl.F_WRLCK, os.SEEK_SET, 0, 0, 0))
    except (OSError, AttributeError):
        return False
    return bool(_FLOCK.unpack(found)[0] != fcntl.F_UNLCK)
