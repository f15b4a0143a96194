# SPDX-License-Identifier: Apache-2.0
"""Numbered checkpoints whose uploads run in the background.

The caller's thread writes a file under a temporary name, for which zcache's close() does not wait for the store.
Another thread renames it, which does wait, and then deletes older checkpoints. Each save has its own temporary
name, so that it cannot publish the half-written file of another process.

A save first deletes the temporary files that interrupted saves have left, because it may need their space. It spares
those that a running saver has locked. On zcache and some other file systems, locks do not reach other nodes, so a
saver whose complete file has been deleted writes it again from its open descriptor."""

from __future__ import annotations

import errno
import operator
import os
import re
import secrets
import shutil
import warnings
from collections.abc import Callable, Iterator
from concurrent import futures
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any, BinaryIO, NamedTuple

from ._locks import is_locked, open_locked, reserved


def _torch_save(state: Any, file: BinaryIO) -> None:
    import torch
    torch.save(state, file)


def _check_suffix(suffix: str) -> None:
    if not re.fullmatch(r"(\.[\w-]+)+", suffix) or suffix.endswith(".tmp"):
        raise ValueError(f"suffix must be an extension such as '.pt', and not '.tmp', but is {suffix!r}")


def _name(number: int, suffix: str) -> str:
    return f"checkpoint-{number:09}{suffix}"


def _temporary_name(number: int, suffix: str) -> str:
    """zcache recognizes this form, and predicts the final name from it. Ranks often seed `random` alike."""
    return f"{_name(number, suffix)}.tmp.{secrets.randbits(63)}"


def _numbers(names: list[str], suffix: str) -> list[int]:
    """Returns the numbers of the complete checkpoints in ascending order."""
    matches = (re.match(r"checkpoint-([0-9]+)", name) for name in names)
    return sorted(int(match[1]) for match in matches if match and match.string == _name(int(match[1]), suffix))


def _delete_leftover(path: Path) -> None:
    """A leftover only takes space, so a failure must not stop the job."""
    try:
        path.unlink(missing_ok=True)
    except OSError as error:
        warnings.warn(f"cannot delete the temporary file of an earlier save: {error}", RuntimeWarning, stacklevel=1)


def _temporaries(names: list[str], suffix: str) -> dict[str, int]:
    """Returns the temporary files of all savers, with their numbers. Release 0.9.0 appends no digits to them."""
    matches = (re.fullmatch(r"(checkpoint-([0-9]+).*)\.tmp(\.[0-9]+)?", name) for name in names)
    return {match[0]: int(match[2]) for match in matches if match and match[1] == _name(int(match[2]), suffix)}


def _is_needless(number: int, stored: list[int], keep: int | None) -> bool:
    """Returns whether a checkpoint is stored already, or `keep` would not cover it."""
    return number in stored or (keep is not None and sum(each > number for each in stored) >= keep)


def _prune(directory: Path, suffix: str, number: int, keep: int) -> None:
    """Deletes the files that checkpoint `number` makes obsolete. The temporary files go first, because zcache would
    upload them before it deletes a checkpoint beside them. Another saver may still be writing one that is needed."""
    names = os.listdir(directory)
    stored = [each for each in _numbers(names, suffix) if each <= number]
    for temporary, its_number in _temporaries(names, suffix).items():
        if its_number < number and _is_needless(its_number, stored, keep):
            _delete_leftover(directory / temporary)
    for old in stored[:-keep]:
        (directory / _name(old, suffix)).unlink(missing_ok=True)


def _is_overtaken(temporary: Path, suffix: str, number: int, keep: int | None) -> bool:
    """Returns whether another saver has made a save needless, and has therefore deleted its temporary file."""
    stored = _numbers(os.listdir(temporary.parent), suffix)
    return _is_needless(number, stored, keep) and (stored[-1] > number or not temporary.exists())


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
    try:  # unlike glob, listdir raises the errors that would otherwise make a job start from scratch
        numbers = _numbers(os.listdir(directory), suffix)
    except FileNotFoundError:
        return None
    return Path(directory, _name(numbers[-1], suffix)) if numbers else None


class _Written(NamedTuple):
    """A complete temporary file."""

    path: Path
    descriptor: int | None  # for reading, unless the file could not be opened
    locks: ExitStack  # also closes the descriptor


def _copy(descriptor: int, target: BinaryIO) -> None:
    with open(descriptor, "rb", buffering=0, closefd=False) as source:
        shutil.copyfileobj(source, target)


class _Saver:
    """The files of one background_saver."""

    def __init__(self, directory: Path, suffix: str, keep: int | None) -> None:
        self._directory, self._suffix, self._keep = directory, suffix, keep
        self._leftovers: set[str] = set()  # temporary files of any saver, which may have been interrupted
        self._has_failed = False
        self._find_leftovers()

    def _find_leftovers(self) -> bool:
        """Returns False in an outage. A job may also lack the permission to list."""
        try:
            self._leftovers.update(_temporaries(os.listdir(self._directory), self._suffix))
        except OSError as error:
            return error.errno != errno.EIO
        return True

    def make_space(self) -> None:
        """Lists the directory only after a failed save, because each listing can cost a request to the store."""
        if self._has_failed and not self._find_leftovers():
            return  # each further call would wait for its own timeout
        unused = [name for name in sorted(self._leftovers, reverse=True) if not is_locked(self._directory / name)]
        self._leftovers.difference_update(unused)
        refused = []
        for name in unused[:-1]:  # zcache refuses other deletions until a file that a full store has rejected is gone
            try:
                (self._directory / name).unlink(missing_ok=True)
            except OSError:
                refused.append(name)
        for name in unused[-1:] + refused:
            _delete_leftover(self._directory / name)

    def write(self, number: int, fill: Callable[[BinaryIO], object]) -> _Written:
        """Opens the file for reading only after its close, because `fill` may replace it by name, and some file
        systems cannot open a file that is being written."""
        temporary = self._directory / _temporary_name(number, self._suffix)
        self._leftovers.add(temporary.name)
        self._has_failed = True  # until the rename has succeeded
        with ExitStack() as locks:
            locks.enter_context(reserved(temporary))
            with open(temporary, "wb") as file:
                try:
                    fill(file)
                except BaseException:
                    with suppress(OSError):
                        temporary.unlink()  # or the close would make zcache upload the fragment
                    raise
            return _Written(temporary, locks.enter_context(open_locked(temporary)), locks.pop_all())

    def _rename(self, temporary: Path, number: int) -> None:
        try:
            _rename_durably(temporary, self._directory / _name(number, self._suffix))
        except FileNotFoundError as error:
            if not _is_overtaken(temporary, self._suffix, number, self._keep):
                raise FileNotFoundError(error.errno, "another process, such as a saver on another node, has deleted "
                                        "the temporary file. Give each saver its own directory",
                                        str(temporary)) from error
        self._leftovers.discard(temporary.name)

    def publish(self, file: _Written, number: int) -> None:
        """Gives a result of write() its final name, closes it, and deletes older checkpoints."""
        with file.locks:
            try:
                self._rename(file.path, number)
            except FileNotFoundError:  # a saver that cannot see the lock has taken the file for a leftover
                if file.descriptor is None:
                    raise
                second = self.write(number, partial(_copy, file.descriptor))
                with second.locks:
                    self._rename(second.path, number)
        self._has_failed = False
        if self._keep is not None:
            _prune(self._directory, self._suffix, number, self._keep)


@contextmanager
def background_saver(directory: str | os.PathLike[str], write: Callable[[Any, BinaryIO], object] = _torch_save, *,
                     keep: int | None = 2, suffix: str = ".pt") -> Iterator[Callable[[Any, int], futures.Future[None]]]:
    """Yields save(state, number), which returns a future once write(state, file) has returned, and before the upload
    ends. The next save and the end of the block wait for that upload, and raise its error.

    `write` is torch.save by default. The file is named checkpoint-NUMBER, with at least nine digits and the suffix,
    and the directory is created if necessary. Before each save, the saver deletes the temporary files that interrupted
    saves have left. After each upload, it keeps the last `keep` checkpoints up to that number, or all if `keep` is
    None."""
    _check_suffix(suffix)
    if keep is not None and operator.index(keep) < 1:
        raise ValueError(f"keep must be at least 1, or None to keep all checkpoints, but is {keep}")
    if not callable(write):
        raise TypeError(f"write must be a function of the state and a binary file, but is {write!r}")
    top = Path(directory).absolute()
    top.mkdir(parents=True, exist_ok=True)  # only once: after an unmount, a save must not go to the bare mount point
    saver = _Saver(top, suffix, keep)
    uploads: list[futures.Future[None]] = []

    def wait() -> None:
        while futures.wait(uploads).done:  # an interrupted wait leaves the upload in the list
            uploads.pop().result()

    def save(state: Any, number: int) -> futures.Future[None]:
        number = operator.index(number)
        if number < 0:
            raise ValueError(f"the number of a checkpoint must not be negative, but is {number}")
        wait()
        saver.make_space()
        file = saver.write(number, lambda file: write(state, file))
        uploads.append(thread.submit(saver.publish, file, number))
        return uploads[-1]

    with futures.ThreadPoolExecutor(1) as thread:
        try:
            yield save
        finally:
            wait()
