# SPDX-License-Identifier: Apache-2.0
"""The passes of one rank over its loader in an epoch of in_lockstep, and the loader state that describes them."""

from __future__ import annotations

import itertools
from collections.abc import Iterable, Iterator
from contextlib import ExitStack
from typing import Generic, TypeVar

from . import _record
from ._tracked import Tracked
from ._wrappers import ACCELERATE, STATEFUL, Watch, in_use, instances, is_a, without_progress_bars

Batch = TypeVar("Batch")


class Passes(Generic[Batch]):
    """Yields another pass over `iterable` in each iteration. The constructor fetches the first batch.

    restored: the progress in the state from which the first pass continues.
    is_hidden: whether any StatefulDataLoader is behind a wrapper other than those of tqdm and Accelerate.
    can_restart: whether `iterable` can have more than one pass.
    has_continued: whether a loader has continued a pass that began before this epoch.
    is_replayed: whether the loader has restored its state by a fast-forward.
    is_too_short: whether a loader's data has ended during that fast-forward.
    is_empty: whether the latest pass has no batch."""

    def __init__(self, iterable: Iterable[Batch]) -> None:
        self._iterable = iterable
        inner, self._bar_took_state = without_progress_bars(iterable)
        wrappers = [inner] if is_a(inner, *ACCELERATE) else []
        if wrappers:
            inner = inner.base_dataloader
        self.is_hidden = not is_a(inner, "torch.utils.data", "DataLoader")
        self.can_restart = not isinstance(inner, Iterator)
        watches = [Watch(each, self.is_hidden) for each in (instances(*STATEFUL) if self.is_hidden else [inner])
                   if is_a(each, *STATEFUL) and hasattr(each, "_initial_iter_for_state_dict")]
        self._pending: Iterator[Batch] | None = None  # a pass that has begun, but is not iterated yet
        self._begin_first(watches)
        if self.is_hidden:
            watches = in_use(watches, self.is_empty)
            if watches:
                wrappers = [each for each in instances(*ACCELERATE)
                            if any(vars(each).get("base_dataloader") is watch.loader for watch in watches)]
        self._epochs = [(each, each.iteration) for each in wrappers]  # Accelerate's wrappers, with this epoch's number
        wrapper_of = {id(each.base_dataloader): each for each in wrappers}
        self._tracked = [Tracked(each, wrapper_of.get(id(each.loader)), int(not self.is_empty)) for each in watches]
        self._tracked.sort(key=Tracked.precedence, reverse=True)
        self.restored = self._tracked[0].restored if watches else _record.Progress()
        self.is_replayed = bool(watches and self._tracked[0].replayed)
        self.has_continued = bool(self.restored.position) or any(each.was_in_pass for each in watches)
        self._is_in_pass = False

    def _begin_first(self, watches: list[Watch]) -> None:
        """torchdata lets StopIteration escape from a fast-forward, and a generator makes that a RuntimeError."""
        self.is_too_short = False
        try:
            self._pending = self._begin()
        except (StopIteration, RuntimeError) as error:
            has_stopped = isinstance(error, StopIteration) or isinstance(error.__cause__, StopIteration)
            was_restoring = any(_record.progress_of(each.loader.next_iter_state).position for each in watches)
            if not (has_stopped and was_restoring):
                raise
            self.is_too_short = self.is_empty = True

    def _begin(self) -> Iterator[Batch]:
        batches = iter(self._iterable)
        first = list(itertools.islice(batches, 1))
        self.is_empty = not first
        return itertools.chain((first.pop() for _ in range(len(first))), batches if first else ())

    def _begin_again(self) -> Iterator[Batch]:
        """Accelerate's wrapper would count a further pass as an epoch, and exchange seeds with ranks that are in the
        middle of theirs."""
        with ExitStack() as restore:
            for wrapper, epoch in self._epochs if self.can_restart else ():
                restore.callback(setattr, wrapper, "rng_types", getattr(wrapper, "rng_types", None))
                wrapper.iteration, wrapper.rng_types = epoch, None
            return self._begin()

    def __iter__(self) -> Iterator[Batch]:
        batches = self._begin_again() if self._pending is None else self._pending
        self._pending = None
        for batch in batches:
            self._is_in_pass = True
            yield batch
        self._is_in_pass = False

    def skip(self) -> None:
        """Abandons the restored pass, so that the next one is a whole one."""
        self._pending = None
        if self._bar_took_state:
            iter(self._tracked[0].loader)  # the bar's iterator has drawn a shuffle in the uninterrupted run

    def known_length(self) -> int | None:
        """Returns the number of batches in a pass, if the loader's sampler tells it."""
        try:
            return len(self._tracked[0].loader._index_sampler)
        except (TypeError, NotImplementedError):
            return None

    def measure(self) -> Iterator[int]:
        """Reads the rest of the restored pass, and yields the loader's position after each batch. Needs a rewind()."""
        yield self.restored.position
        for _ in self:
            yield self._tracked[0].loader._iterator._num_yielded

    def rewind(self) -> None:
        """Restores the loaders' states again."""
        for each in self._tracked:
            each.rewind()
        self._pending = None

    def record(self, rank: int, step: int, is_new: bool) -> None:
        """Notes a step in the states that the job would save now."""
        batch = "last" if all(each.is_at_last_batch() for each in self._tracked) else "new"
        for each in self._tracked:
            each.record(rank, step, batch if is_new else "repeated")

    def end(self, rank: int) -> None:
        """Notes the end of the epoch, so that a job that resumes from this state starts the next one."""
        is_ours_to_end = self._is_in_pass or not self.is_hidden  # another wrapper may continue its loader's pass later
        for each in self._tracked:
            if is_ours_to_end:
                each.drop_read_ahead()
            each.record(rank, 0, "repeated" if self._is_in_pass else "last")
        for wrapper, epoch in self._epochs if is_ours_to_end else ():
            # Each abandoned pass has left an entry. Without one, end() fails before Accelerate 1.4.
            for _ in range(wrapper.gradient_state.dataloader_references.count(wrapper)):
                wrapper.end()
            wrapper.iteration = epoch + 1
