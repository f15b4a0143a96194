# SPDX-License-Identifier: Apache-2.0
"""Locks that show whether the process which has created a file still uses it.

A file's unique name is reserved as an abstract socket address. That precedes the file, survives its replacement by a
rename, and costs no request to a store, but reaches only one network namespace.

Other containers see a lock on one byte of the directory, which the name selects. Other nodes see a lock on the file,
but only once it is complete, because the job's function may lock it during the write. Both are open file description
locks. Unlike flock, they can be tested through a read-only descriptor on NFS, and do not concern --global-locks. Unlike
other fcntl locks, they survive the close of another descriptor."""

from __future__ import annotations

import hashlib
import os
import socket
import struct
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

_FLOCK = struct.Struct("hhqqi0q")  # the type, the range and the process
_LOCKED_BYTE = 1 << 62  # beyond any data, because SMB's locks block reads and writes
_held: set[int] = set()


def _close_in_child() -> None:
    """A DataLoader's worker would otherwise keep the locks, and the space of a deleted checkpoint."""
    while _held:
        os.close(_held.pop())


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_close_in_child)


@contextmanager
def _holding(descriptor: int | None) -> Iterator[None]:
    if descriptor is not None:
        _held.add(descriptor)
    try:
        yield
    finally:
        if descriptor is not None and descriptor in _held:
            _held.remove(descriptor)
            os.close(descriptor)


def _digest(path: Path) -> str:
    return hashlib.sha256(os.fsencode(path.name)).hexdigest()


def _address(path: Path) -> str:
    return "\0zcache-saver-" + _digest(path)


def _byte_of(path: Path) -> int:
    return int(_digest(path)[:15], 16)


def _request(kind: int, byte: int) -> bytes:
    return _FLOCK.pack(kind, os.SEEK_SET, byte, 1, 0)


@contextmanager
def open_locked(path: Path, byte: int = _LOCKED_BYTE) -> Iterator[int | None]:
    """Yields a descriptor for reading, or None if the path cannot be opened. It has a shared lock, if the file system
    has locks."""
    import fcntl

    descriptor = None
    with suppress(OSError):
        descriptor = os.open(path, os.O_RDONLY)
    with _holding(descriptor):
        if descriptor is not None:
            with suppress(OSError, AttributeError):
                fcntl.fcntl(descriptor, fcntl.F_OFD_SETLK, _request(fcntl.F_RDLCK, byte))
        yield descriptor


@contextmanager
def reserved(path: Path) -> Iterator[None]:
    """Reserves a file's name, as far as the system has abstract sockets or locks."""
    descriptor = None
    with suppress(OSError), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as reservation:
        reservation.bind(_address(path))
        descriptor = reservation.detach()
    with _holding(descriptor), open_locked(path.parent, _byte_of(path)):
        yield


def _has_lock(path: Path, byte: int) -> bool:
    import fcntl

    with suppress(OSError, AttributeError), _holding(descriptor := os.open(path, os.O_RDONLY)):
        found = fcntl.fcntl(descriptor, fcntl.F_OFD_GETLK, _request(fcntl.F_WRLCK, byte))
        return bool(_FLOCK.unpack(found)[0] != fcntl.F_UNLCK)
    return False


def is_locked(path: Path) -> bool:
    """Returns whether a file is reserved or locked, and False if neither can be tested."""
    with suppress(OSError), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as probe:
        probe.connect(_address(path))
        return True
    return _has_lock(path.parent, _byte_of(path)) or _has_lock(path, _LOCKED_BYTE)
