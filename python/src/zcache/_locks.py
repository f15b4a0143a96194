# SPDX-License-Identifier: Apache-2.0
"""Locks that show whether the process which has created a file still uses it.

A file's unique name is reserved as an abstract socket address. That precedes the file, survives its replacement by a
rename, and costs no request to a store, but reaches only one network namespace.

For other containers and nodes, the complete file has an open file description lock. Unlike flock, it can be tested
through a read-only descriptor on NFS, and does not concern --global-locks. Unlike other fcntl locks, it survives the
close of another descriptor.

During the write, a lock on the file would conflict with those of the job's function, and a lock on the directory would
cost a listing."""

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


def _address(path: Path) -> str:
    return "\0zcache-saver-" + hashlib.sha256(os.fsencode(path.name)).hexdigest()


def _request(kind: int) -> bytes:
    return _FLOCK.pack(kind, os.SEEK_SET, _LOCKED_BYTE, 1, 0)


@contextmanager
def reserved(path: Path) -> Iterator[None]:
    """Reserves a file's name, if the system has abstract sockets."""
    descriptor = None
    with suppress(OSError), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as reservation:
        reservation.bind(_address(path))
        descriptor = reservation.detach()
    with _holding(descriptor):
        yield


@contextmanager
def open_locked(path: Path) -> Iterator[int | None]:
    """Yields a descriptor for reading, or None if the file cannot be opened. It has a shared lock, if the file system
    has locks."""
    import fcntl

    descriptor = None
    with suppress(OSError):
        descriptor = os.open(path, os.O_RDONLY)
    with _holding(descriptor):
        if descriptor is not None:
            with suppress(OSError, AttributeError):
                fcntl.fcntl(descriptor, fcntl.F_OFD_SETLK, _request(fcntl.F_RDLCK))
        yield descriptor


def is_locked(path: Path) -> bool:
    """Returns whether a file is reserved or locked, and False if neither can be tested."""
    import fcntl

    with suppress(OSError), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as probe:
        probe.connect(_address(path))
        return True
    with suppress(OSError, AttributeError), open(path, "rb", buffering=0) as file:
        return bool(_FLOCK.unpack(fcntl.fcntl(file, fcntl.F_OFD_GETLK, _request(fcntl.F_WRLCK)))[0] != fcntl.F_UNLCK)
    return False
