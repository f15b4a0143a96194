# SPDX-License-Identifier: Apache-2.0
"""A StatefulDataLoader from which in_lockstep takes batches, and the records in its state."""

from __future__ import annotations

import sys
from typing import Any

from . import _record, _recount
from ._wrappers import ACCELERATE, STATEFUL, Watch, is_a


class Tracked:
    """Is created after the first batch of an epoch has been fetched. `accelerate` is the loader's wrapper, if any.

    restored: the progress in the state from which the loader has continued.
    replayed: how many batches the loader has read again to restore that state."""

    def __init__(self, watch: Watch, accelerate: Any, fetched: int) -> None:
        self.loader, self._accelerate, self._state = watch.loader, accelerate, watch.state()
        self.restored = _record.progress_of(self._state)
        if is_a(accelerate, ACCELERATE[0], "DataLoaderDispatcher") and not self.restored.record:
            self.restored = _record.Progress()  # only rank 0 has a position, and no rank ever repeats
        self.replayed = _recount.replayed(self._state)
        if not watch.is_restored and not self.restored.is_finished:
            self._correct_position(fetched)

    def _correct_position(self, fetched: int) -> None:
        iterator = self.loader._iterator
        if iterator is None or not self.replayed:
            return
        if iterator._num_yielded >= self.restored.position + self.replayed + fetched:
            _recount.subtract(vars(iterator), self.replayed)
            if self._accelerate is not None and fetched:
                _recount.subtract(self._accelerate.dl_state_dict, self.replayed)

    def precedence(self) -> tuple[bool, int, bool]:
        """Orders the loaders of one wrapper by how well their states describe the epoch. A loader that is cycled
        beside another one has the lower position. At equal positions, a finished loader has ended the epoch, unless a
        record says that it continues."""
        position, is_finished, record = self.restored
        return bool(record and record.position == position), position, is_finished != bool(record and record.step)

    def rewind(self) -> None:
        """Restores the loader's state again."""
        if not self._state:
            return
        base = getattr(sys.modules[STATEFUL[0]], STATEFUL[1])  # a subclass may have its own form of the state
        base.load_state_dict(self.loader, self._state)
        base.state_dict(self.loader)  # creates the iterator
        self._correct_position(fetched=0)

    def is_at_last_batch(self) -> bool:
        """Only Accelerate's wrapper knows that, because it reads ahead."""
        return self._accelerate is not None and _record.progress_of(self._accelerate.dl_state_dict).is_finished

    def record(self, rank: int, step: int, batch: str) -> None:
        """Notes a step in the state that the job would save now."""
        if (iterator := self.loader._iterator) is None:
            return
        iterator._zcache_has_recorded = True
        if self._accelerate is None or not step:
            _record.write(vars(iterator), _record.Record(rank, step, iterator._num_yielded, batch))
        if self._accelerate is not None:  # it keeps the state that belongs to the current batch
            state = self._accelerate.dl_state_dict
            _record.write(state, _record.Record(rank, step, _record.progress_of(state).position, batch))

    def drop_read_ahead(self) -> None:
        """Makes the state of Accelerate's wrapper that of its loader."""
        if self._accelerate is not None and self.loader._iterator is not None:
            self._accelerate.dl_state_dict = self.loader._iterator.state_dict()
