# SPDX-License-Identifier: Apache-2.0
"""The passes of one rank over its loader in an epoch of in_lockstep, and the loader state that describes them."""

from __future__ import annotations

import itertools
import sys
from collections.abc import Iterable, Iterator
from typing import Any, Generic, TypeVar

from . import _record, _recount
from ._wrappers import ACCELERATE, STATEFUL, Watch, instances, is_a, without_progress_bars

Batch = TypeVar("Batch")


class Passes(Generic[Batch]):
    """Yields another pass over `iterable` in each iteration. The constructor fetches the first batch.

    restored: the progress in the state from which the first pass continues.
    is_hidden: whether any StatefulDataLoader is behind a wrapper other than those of tqdm and Accelerate.
    can_restart: whether `iterable` can have more than one pass.
    is_replayed: whether the loader has restored its state by a fast-forward.
    is_empty: whether the latest pass has no batch."""

    def __init__(self, iterable: Iterable[Batch]) -> None:
        self._iterable = iterable
        inner, self._bar_took_state = without_progress_bars(iterable)
        self._accelerate: Any = inner if is_a(inner, *ACCELERATE) else None
        if self._accelerate is not None:
            inner = inner.base_dataloader
        self.is_hidden = not is_a(inner, "torch.utils.data", "DataLoader")
        watches = [Watch(each, self.is_hidden) for each in (instances(*STATEFUL) if self.is_hidden else [inner])
                   if is_a(each, *STATEFUL) and hasattr(each, "_initial_iter_for_state_dict")]
        self._pending: Iterator[Batch] | None = self._begin()  # a pass that has begun, but is not iterated yet
        self.can_restart = not isinstance(inner, Iterator)
        watch = next((each for each in watches if not self.is_hidden or each.has_advanced()), None)
        self._loader: Any = watch.loader if watch else None
        self._state = watch.state() if watch else None
        if watch and self.is_hidden:
            self._accelerate = next((each for each in instances(*ACCELERATE)
                                     if vars(each).get("base_dataloader") is self._loader), None)
        self._epoch = getattr(self._accelerate, "iteration", 0)
        self.restored = _record.progress_of(self._state)
        if is_a(self._accelerate, ACCELERATE[0], "DataLoaderDispatcher") and not self.restored.record:
            self.restored = _record.Progress()  # only rank 0 has a position, and no rank ever repeats
        self.is_replayed = bool(_recount.replayed(self._state))
        self._taken = 0 if self.restored.is_finished else self.restored.position
        self._is_in_pass = False
        if watch and not watch.is_restored and not self.restored.is_finished:
            self._correct_position(fetched=int(not self.is_empty))

    def _correct_position(self, fetched: int) -> None:
        count, iterator = _recount.replayed(self._state), self._loader._iterator
        if count and iterator._num_yielded >= self.restored.position + count + fetched:
            _recount.subtract(vars(iterator), count)
            if self._accelerate is not None and fetched:
                _recount.subtract(self._accelerate.dl_state_dict, count)

    def _begin(self) -> Iterator[Batch]:
        batches = iter(self._iterable)
        first = list(itertools.islice(batches, 1))
        self.is_empty = not first
        return itertools.chain((first.pop() for _ in range(len(first))), batches if first else ())

    def _begin_again(self) -> Iterator[Batch]:
        """Accelerate's wrapper would count a further pass as an epoch, and exchange seeds with ranks that are in the
        middle of theirs."""
        if (wrapper := self._accelerate) is None:
            return self._begin()
        shared_generators = getattr(wrapper, "rng_types", None)
        wrapper.iteration, wrapper.rng_types = self._epoch, None
        try:
            return self._begin()
        finally:
            wrapper.rng_types = shared_generators

    def __iter__(self) -> Iterator[Batch]:
        batches = self._begin_again() if self._pending is None else self._pending
        self._pending = None
        for batch in batches:
            self._taken, self._is_in_pass = self._taken + 1, True
            yield batch
        self._taken, self._is_in_pass = 0, False

    def skip(self) -> None:
        """Abandons the restored pass, so that the next one is a whole one."""
        self._pending, self._taken = None, 0
        if self._bar_took_state:
            iter(self._loader)  # the bar's iterator has drawn a shuffle in the uninterrupted run

    def known_length(self) -> int | None:
        """Returns the number of batches in a pass, if the loader's sampler tells it."""
        try:
            return len(self._loader._index_sampler)
        except (TypeError, NotImplementedError):
            return None

    def measure(self) -> Iterator[int]:
        """Reads the rest of the restored pass, and yields the loader's position after each batch. Needs a rewind()."""
        yield self.restored.position
        for _ in self:
            yield self._loader._iterator._num_yielded

    def rewind(self) -> None:
        """Restores the loader's state again."""
        base = getattr(sys.modules[STATEFUL[0]], STATEFUL[1])  # a subclass may have its own form of the state
        base.load_state_dict(self._loader, self._state)
        base.state_dict(self._loader)  # creates the iterator
        self._correct_position(fetched=0)
        self._pending, self._taken = None, self.restored.position

    def record(self, rank: int, step: int, is_new: bool) -> None:
        """Notes a step in the state that the job would save now."""
        if self._loader is None or self._loader._iterator is None:
            return
        self._loader._iterator._zcache_has_recorded = True
        entries, taken, batch = vars(self._loader._iterator), self._taken, "new" if is_new else "repeated"
        position = entries["_num_yielded"]
        if self._accelerate is not None:  # it reads ahead, and keeps the state that belongs to the current batch
            entries = self._accelerate.dl_state_dict
            position, is_finished, _ = _record.progress_of(entries)
            batch = "last" if is_new and is_finished else batch
        _record.write(entries, _record.Record(rank, step, position, taken, batch))

    def end(self, rank: int) -> None:
        """Notes the end of the epoch, so that a job that resumes from this state starts the next one."""
        if self._loader is not None and (iterator := self._loader._iterator) is not None:
            iterator._zcache_has_recorded = True
            batch = "repeated" if self._is_in_pass else "last"
            _record.write(vars(iterator), _record.Record(rank, 0, iterator._num_yielded, self._taken, batch))
            if self._accelerate is not None:
                self._accelerate.dl_state_dict = iterator.state_dict()
        if self._accelerate is not None:
            self._accelerate.end()
            self._accelerate.iteration = self._epoch + 1
