# SPDX-License-Identifier: Apache-2.0
"""Locks that show whether the process which has created a file still uses it.

A file's unique name is reserved as an abstract socket address. That precedes the file, survives its replacement by a
rename, and costs no request to a store, but reaches only one network namespace.

For other containers and nodes, the file has an fcntl lock. Unlike flock, it can be tested through a read-only
descriptor on NFS, and does not concern --global-locks. During the write it belongs to the process, so that it does not
conflict with a lock that the job's function takes. Afterwards it is an open file description lock, which survives the
close of another descriptor."""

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


def lock(descriptor: int, *, is_writer: bool) -> None:
    """Locks a file, at most until the descriptor is closed, if the file system has locks."""
    import fcntl

    with suppress(OSError, AttributeError):
        command, kind = (fcntl.F_SETLK, fcntl.F_WRLCK) if is_writer else (fcntl.F_OFD_SETLK, fcntl.F_RDLCK)
        fcntl.fcntl(descriptor, command, _request(kind))


@contextmanager
def open_locked(path: Path) -> Iterator[int | None]:
    """Yields a locked descriptor for reading, or None if the file cannot be opened."""
    descriptor = None
    with suppress(OSError):
        descriptor = os.open(path, os.O_RDONLY)
    with _holding(descriptor):
        if descriptor is not None:
            lock(descriptor, is_writer=False)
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
