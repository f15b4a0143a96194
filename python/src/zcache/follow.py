# SPDX-License-Identifier: Apache-2.0
"""A sampler wrapper that tells zcache which files will be read next.

The wrapper reads a few thousand indices ahead, and sends their paths to `zcache warm --follow`, with one process per
epoch. A background thread writes the paths, because that process stops reading while it is far enough ahead."""

from __future__ import annotations

import itertools
import numbers
import os
import queue
import random
import subprocess
import sys
import threading
import warnings
import weakref
import zlib
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, Generic, TypeVar

from . import _torchdata
from ._program import Paths, each_path, find_program
from ._proxy import BatchSamplerProxy, Proxy, is_torch

AHEAD = 8192  # how many indices, or batches of indices, are read ahead
MESSAGE_LINES = 10
Index = TypeVar("Index")


def _is_mounted() -> bool:
    """Returns whether any zcache mount exists."""
    try:
        with open("/proc/self/mountinfo", encoding="utf-8", errors="surrogateescape") as f:
            return any(mark in line for line in f for mark in (" - fuse.zcache ", " - overlay zcache:", "/zcache-view"))
    except OSError:
        return False


class _Command:
    """The `zcache warm --follow` process of one epoch."""

    def __init__(self, words: Sequence[str]) -> None:
        # With this variable, the process also exits if the job is killed or skips its exit handlers.
        self.process = subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE,
                                        env={**os.environ, "ZCACHE_FOLLOW_ATTACHED": "1"})
        self.is_needed = True
        self.lines: queue.SimpleQueue[bytes | None] = queue.SimpleQueue()
        self.writer = threading.Thread(target=self._write, name="zcache-follow", daemon=True)
        self.writer.start()
        threading.Thread(target=self._report, name="zcache-follow-errors", daemon=True).start()

    def _report(self) -> None:
        """Warns with the process's last lines if it fails, since the job would otherwise only be slow."""
        assert self.process.stderr
        # A buffered reader would hold its lock all the time, also in the copy that a forked worker inherits.
        with self.process.stderr, open(self.process.stderr.fileno(), "rb", buffering=0, closefd=False) as pipe:
            message = b"".join(deque(pipe, MESSAGE_LINES)).decode(errors="replace").strip()
        if self.process.wait() > 0 and self.is_needed:
            warnings.warn(f"zcache.follow cannot prefetch all files: {message}", RuntimeWarning, stacklevel=1)

    def _write(self) -> None:
        assert self.process.stdin
        try:
            with self.process.stdin as pipe:
                while (line := self.lines.get()) is not None:
                    pipe.write(line)
                    if self.lines.empty():
                        pipe.flush()
        except OSError:
            pass  # the process has exited; the files are still readable without prefetching

    def send(self, lines: bytes | None) -> None:
        """Queues lines for the process; None closes its input. Does nothing if the process has exited."""
        if self.writer.is_alive():
            self.lines.put(lines)

    def end(self) -> None:
        """Terminates the process: files that it has not prefetched by now are no longer needed."""
        self.is_needed = False
        self.send(None)
        self.process.terminate()
        self.process.wait()


def _is_named(sampler: Any, name: str) -> bool:
    """Returns whether the sampler is an instance of a class with this name, without importing that class."""
    return any(each.__name__ == name for each in type(sampler).__mro__)


def _is_stateful(sampler: Any) -> bool:
    return hasattr(sampler, "state_dict") and hasattr(sampler, "load_state_dict")


def _copied(state: Any) -> Any:
    """Copies the lists and dictionaries of a state, because the sampler may continue to modify them."""
    if isinstance(state, dict):
        return {key: _copied(value) for key, value in state.items()}
    return [_copied(value) for value in state] if isinstance(state, list) else state


def _nested(sampler: Any) -> Iterator[Any]:
    """Yields a sampler and the samplers that it wraps."""
    for _ in range(8):
        yield sampler
        if (sampler := getattr(sampler, "sampler", None)) is None:
            return


def _generators(sampler: Any) -> list[Any]:
    return [each.generator for each in _nested(sampler) if hasattr(getattr(each, "generator", None), "get_state")]


def _setting(sampler: Any, name: str) -> int | None:
    """Returns the epoch or the rank of a sampler that has DistributedSampler's interface."""
    value = getattr(sampler, name, None)
    return int(value) if isinstance(value, numbers.Integral) and hasattr(sampler, "set_epoch") else None


def _random_state(sampler: Any) -> dict[str, Any]:
    """Returns the inputs of a shuffle: the states of the random generators, and the epoch and rank of each sampler."""
    torch = sys.modules.get("torch")
    return {"python": random.getstate(), "torch": torch.get_rng_state() if torch else None,
            "generators": [generator.get_state() for generator in _generators(sampler)],
            "epochs": [_setting(each, "epoch") for each in _nested(sampler)],
            "ranks": [_setting(each, "rank") for each in _nested(sampler)]}


def _set_random_state(sampler: Any, state: dict[str, Any]) -> None:
    version, words, gauss = state["python"]
    random.setstate((version, tuple(words), gauss))
    if state["torch"] is not None:
        sys.modules["torch"].set_rng_state(state["torch"])
    for generator, saved in zip(_generators(sampler), state["generators"]):
        generator.set_state(saved)
    for each, epoch in zip(_nested(sampler), state.get("epochs", ())):  # releases up to 0.7.0 saved no epochs
        if epoch is not None and epoch != _setting(each, "epoch") and hasattr(each, "set_epoch"):
            each.set_epoch(epoch)


def _packed(state: dict[str, Any]) -> dict[str, Any]:
    """Returns a random state with only the keys of release 0.7.0, because torch.distributed.checkpoint refuses a
    checkpoint that lacks a key. It does not look into tuples, and random.setstate() accepts any last member."""
    version, words, gauss = state["python"]
    return {"python": (version, words, (gauss, state.get("epochs"), state.get("ranks"))), "torch": state["torch"],
            "generators": state["generators"]}


def _unpacked(state: dict[str, Any]) -> dict[str, Any]:
    version, words, last = state["python"]
    gauss, epochs, ranks = last if isinstance(last, (list, tuple)) else (last, None, None)
    return {**state, "python": (version, words, gauss), **({"epochs": epochs, "ranks": ranks} if epochs else {})}


class _Epoch(Generic[Index]):
    """The iterator for one epoch. It reads indices ahead, but its state reflects only those that it has yielded.

    A stateful sampler provides its own state. For any other sampler, the state consists of the number of yielded
    indices, their checksum, the epoch, and the state of the random generators at its start."""

    def __init__(self, owner: Follow[Index], command: _Command | None) -> None:
        self._owner = owner
        self._command = command
        self._locality = next((each for each in _nested(owner.wrapped)
                               if hasattr(type(each), "_yielded_for_other_rank")), None)
        self._started = False
        if _is_stateful(owner.wrapped):
            self._restart()
            return
        self.state_dict = self._count  # StatefulDataLoader detects these two by attribute
        self.load_state_dict = self._skip
        # A loader that resumes creates iterators which it never uses. Starting them could advance the sampler's
        # random generator, which a state without an entry for this iterator cannot restore.
        if not _torchdata.is_resuming():
            self._restart()
        if count := _torchdata.items_to_skip():
            self._restart()
            self._random.append(_random_state(owner.wrapped))
            self._fast_forward(count)

    def _restart(self) -> None:
        self._started = True
        self._random = [_random_state(self._owner.wrapped)]
        self._inner = iter(self._owner.wrapped)
        self._drawn: deque[tuple[Index, Any]] = deque()
        self._given = self._sum = 0
        self._ended = False

    def _fast_forward(self, count: int) -> None:
        for index in itertools.islice(self._inner, count):
            self._give(index)

    def _draw(self) -> None:
        if not self._started:
            self._restart()
        if len(self._random) == 1:  # many samplers shuffle only at the first next()
            self._random.append(_random_state(self._owner.wrapped))
        sampler: Any = self._owner.wrapped
        stateful = _is_stateful(sampler)
        while not self._ended and len(self._drawn) <= (AHEAD if self._command else 0):
            try:
                index = next(self._inner)
            except StopIteration:
                self._ended = True
            else:
                self._drawn.append((index, _copied(sampler.state_dict()) if stateful else None))
            if self._command and self._ended:
                self._command.send(None)
            elif self._command and (self._locality is None or not self._locality._yielded_for_other_rank()):
                self._command.send(self._owner.lines(index))

    def _give(self, index: Index) -> Index:
        self._given += 1
        self._sum = zlib.crc32(str(index).encode(), self._sum)
        return index

    def __iter__(self) -> _Epoch[Index]:
        return self

    def __next__(self) -> Index:
        self._draw()
        if not self._drawn:
            raise StopIteration
        index, self._owner.state = self._drawn.popleft()
        return self._give(index)

    def _count(self) -> dict[str, Any]:
        if not self._started:
            return {"given": 0, "sum": 0, "random": [_packed(_random_state(self._owner.wrapped)) for _ in range(2)]}
        return {"given": self._given, "sum": self._sum, "random": [_packed(self._random[at]) for at in (0, -1)]}

    def _skip(self, state: dict[str, Any]) -> None:
        sampler = self._owner.wrapped
        if set(state) != {"given", "sum", "random"}:
            raise ValueError(f"this state was not saved by follow() around a {type(sampler).__name__}")
        state = {**state, "random": list(map(_unpacked, state["random"]))}
        now, start = _random_state(sampler), state["random"][0]
        _set_random_state(sampler, start if state["given"] else {**start, "epochs": []})
        self._restart()
        if state["given"]:
            _set_random_state(sampler, state["random"][1])
            self._random.append(state["random"][1])
        self._fast_forward(state["given"])
        # The saved epoch applies only to this pass. If it was not changed here, a sampler that counts its own epochs
        # keeps its count.
        was_changed = state["given"] and start.get("epochs", now["epochs"]) != now["epochs"]
        _set_random_state(sampler, {**now, "generators": [], "epochs": now["epochs"] if was_changed else []})
        # Lightning gives the state of rank 0 to all ranks, and only that rank can verify the checksum.
        is_own = start.get("ranks", now["ranks"]) == now["ranks"]
        if self._given != state["given"] or (is_own and self._sum != state["sum"]):
            raise ValueError(f"cannot resume: {type(sampler).__name__} gives other samples than when the state was "
                             "saved. Give it the same seed and epoch, or use a sampler that has a state, such as "
                             "those of torchdata.stateful_dataloader.sampler")


class Follow(Proxy, Generic[Index]):
    """The sampler wrapper that follow() returns."""

    def __init__(self, sampler: Iterable[Index], paths: Sequence[Paths] | Callable[[Any], Paths],
                 command: str = "zcache") -> None:
        self.state: Any = None  # the wrapped sampler's state after the last yielded index
        self._paths: Callable[[Any], Paths] = paths if callable(paths) else paths.__getitem__
        self._command = command
        self._attach(sampler)

    def _attach(self, sampler: Any) -> None:
        self._running: list[_Command] = []
        weakref.finalize(self, Follow._end, self._running)
        if _is_stateful(sampler):  # StatefulDataLoader detects the two methods by attribute
            self.state_dict = self._state_dict
            self.load_state_dict = self._load_state_dict
        self._targets = (sampler,)  # last, because it redirects assignments

    def __getstate__(self) -> dict[str, Any]:
        return {**vars(self), "_running": []}  # a copy starts its own process

    def __setstate__(self, saved: dict[str, Any]) -> None:
        saved = {"state": None, **saved}  # the first release had no state
        sampler = saved.pop("_targets")[0] if "_targets" in saved else saved.pop("sampler")  # up to release 0.6.0
        vars(self).update(saved)
        self._attach(sampler)

    def _owns(self, name: str) -> bool:
        """A subclass keeps its attributes apart from the sampler's. Accelerate must still be able to supply a missing
        generator, through which the ranks agree on an order."""
        supplies_generator = name == "generator" and getattr(self, name, None) is None
        return super()._owns(name) or (type(self) is not Follow and not supplies_generator)

    @property
    def wrapped(self) -> Any:
        """The sampler or batch sampler that was passed to follow()."""
        return self._targets[0]

    @property
    def sampler(self) -> Any:
        # A batch sampler need not be a BatchSampler, and a BatchSampler's subclass need not have a sampler.
        return BatchSamplerProxy(self.wrapped) if hasattr(self.wrapped, "sampler") else self.wrapped

    @sampler.setter
    def sampler(self, sampler: Any) -> None:
        if type(sampler) is BatchSamplerProxy:
            sampler = sampler._targets[0]
        is_inner = not hasattr(sampler, "sampler") and not is_torch(sampler, "BatchSampler")
        if is_inner and self._targets and hasattr(self.wrapped, "sampler"):
            self.wrapped.sampler = sampler
        else:
            self._targets = (sampler,)

    @staticmethod
    def _end(running: list[_Command]) -> None:
        while running:
            running.pop().end()

    def lines(self, index: Any) -> bytes:
        """Returns the paths of an index or a batch of indices, one per line."""
        if isinstance(index, (list, tuple)):
            return b"".join(map(self.lines, index))
        return b"".join(os.fsencode(path) + b"\n" for path in each_path(self._paths(index)))

    def __iter__(self) -> Iterator[Index]:
        Follow._end(self._running)
        if _is_named(self.wrapped, "LocalitySampler"):  # its own state is right until the new pass reads ahead
            self.state = None
        program = find_program(self._command)
        if program is None or not _is_mounted():
            return _Epoch(self, None)
        self._running.append(_Command([program, "warm", "--follow"]))
        return _Epoch(self, self._running[0])

    def _state_dict(self) -> dict[str, Any]:
        state: dict[str, Any] = self.state or self.wrapped.state_dict()
        return state

    def _load_state_dict(self, state: dict[str, Any]) -> None:
        # The first release saved the position of the sampler, which had been read ahead, instead of the loader's.
        consumed = _torchdata.items_consumed()
        if consumed is not None and _is_named(self.wrapped, "StatefulDistributedSampler"):
            state = {**state, "yielded": consumed}
        self.wrapped.load_state_dict(state)
        self.state = state


def follow(sampler: Iterable[Index], paths: Sequence[Paths] | Callable[[Any], Paths],
           command: str = "zcache") -> Follow[Index]:
    """Wraps a sampler or batch sampler whose files are in a zcache mount, so that zcache prefetches them.

    paths: each sample's path or paths, as a sequence or a function that takes the sample's index.

    command: the zcache program, if it is not in PATH under that name.

    The wrapper yields the same indices in the same order, also when a job resumes in the middle of an epoch: the
    state that StatefulDataLoader saves covers exactly the samples that it has consumed. zcache prefetches a window
    of files ahead of the reader. Without a mount, or without the program, nothing is prefetched. If the program
    fails, a RuntimeWarning gives its message.

    Training frameworks divide the samples among the ranks as they would without the wrapper. Around a
    DistributedSampler, it is an instance of that sampler's class."""
    return Follow(sampler, paths, command)
