# SPDX-License-Identifier: Apache-2.0
"""Numbered checkpoints whose uploads run in the background.

The caller's thread writes a file under a temporary name, for which zcache's close() does not wait for the store.
Another thread renames it, which does wait, and then deletes older checkpoints."""

from __future__ import annotations

import errno
import operator
import os
import re
from collections.abc import Callable, Iterator
from concurrent import futures
from contextlib import contextmanager
from pathlib import Path
from typing import Any, BinaryIO


def _torch_save(state: Any, file: BinaryIO) -> None:
    import torch
    torch.save(state, file)


def _check_suffix(suffix: str) -> None:
    if not re.fullmatch(r"(\.[\w-]+)+", suffix) or suffix.endswith(".tmp"):
        raise ValueError(f"suffix must be an extension such as '.pt', and not '.tmp', but is {suffix!r}")


def _name(number: int, suffix: str) -> str:
    return f"checkpoint-{number:09}{suffix}"


def _numbers(directory: Path, suffix: str) -> list[int]:
    """Returns the numbers of the complete checkpoints in ascending order. Unlike glob, listdir raises the errors that
    would otherwise make a job start from scratch."""
    matches = (re.match(r"checkpoint-([0-9]+)", name) for name in os.listdir(directory))
    return sorted(int(match[1]) for match in matches if match and match.string == _name(int(match[1]), suffix))


def _is_on_zcache(directory: Path) -> bool:
    device = directory.stat().st_dev
    try:
        mounts = Path("/proc/self/mountinfo").read_bytes().splitlines()
    except OSError:
        return False
    wanted = b"%d:%d" % (os.major(device), os.minor(device))
    return any(line.split()[2] == wanted and b" - fuse.zcache " in line for line in mounts)


def _sync(path: Path) -> None:
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    except OSError as error:
        if error.errno != errno.EINVAL:  # some file systems cannot sync a directory
            raise
    finally:
        os.close(descriptor)


def _rename_durably(temporary: Path, path: Path) -> None:
    """On zcache, the rename returns when the store has the file. An fsync would upload the file under its temporary
    name, and the store would have to copy it. Other file systems need the fsync to survive a power failure."""
    needs_sync = not _is_on_zcache(path.parent)
    if needs_sync:
        _sync(temporary)
    os.replace(temporary, path)
    if needs_sync:
        _sync(path.parent)


def newest_checkpoint(directory: str | os.PathLike[str], *, suffix: str = ".pt") -> Path | None:
    """Returns the complete checkpoint of background_saver with the highest number. Returns None if the directory has
    no checkpoint or does not exist, and raises OSError if it cannot be listed."""
    _check_suffix(suffix)
    try:
        numbers = _numbers(Path(directory), suffix)
    except FileNotFoundError:
        return None
    return Path(directory, _name(numbers[-1], suffix)) if numbers else None


@contextmanager
def background_saver(directory: str | os.PathLike[str], write: Callable[[Any, BinaryIO], object] = _torch_save, *,
                     keep: int | None = 2, suffix: str = ".pt") -> Iterator[Callable[[Any, int], futures.Future[None]]]:
    """Yields save(state, number), which returns a future once write(state, file) has returned, and before the upload
    ends. The next save and the end of the block wait for that upload, and raise its error.

    `write` is torch.save by default. The file is named checkpoint-NUMBER, with at least nine digits and the suffix,
    and the directory is created if necessary. After each upload, the saver keeps the last `keep` checkpoints up to that
    number, or all if `keep` is None. It deletes no other files."""
    _check_suffix(suffix)
    if keep is not None and operator.index(keep) < 1:
        raise ValueError(f"keep must be at least 1, or None to keep all checkpoints, but is {keep}")
    if not callable(write):
        raise TypeError(f"write must be a function of the state and a binary file, but is {write!r}")
    top = Path(directory).absolute()
    top.mkdir(parents=True, exist_ok=True)  # only once: after an unmount, a save must not go to the bare mount point
    uploads: list[futures.Future[None]] = []

    def publish(temporary: Path, number: int) -> None:
        _rename_durably(temporary, top / _name(number, suffix))
        if keep is not None:
            for old in [each for each in _numbers(top, suffix) if each <= number][:-keep]:
                (top / _name(old, suffix)).unlink(missing_ok=True)

    def wait() -> None:
        while futures.wait(uploads).done:  # an interrupted wait leaves the upload in the list
            uploads.pop().result()

    def save(state: Any, number: int) -> futures.Future[None]:
        number = operator.index(number)
        if number < 0:
            raise ValueError(f"the number of a checkpoint must not be negative, but is {number}")
        wait()
        temporary = top / (_name(number, suffix) + ".tmp")
        temporary.unlink(missing_ok=True)  # an interrupted save may still have it open
        with open(temporary, "wb") as file:
            write(state, file)
        uploads.append(thread.submit(publish, temporary, number))
        return uploads[-1]

    with futures.ThreadPoolExecutor(1) as thread:
        try:
            yield save
        finally:
            wait()
