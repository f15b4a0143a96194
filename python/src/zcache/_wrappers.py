# SPDX-License-Identifier: Apache-2.0
"""The search for torchdata's StatefulDataLoader inside the wrappers that a job passes to in_lockstep.

The wrappers of tqdm and Accelerate name their loader. Behind any other wrapper the loader is *hidden*: the wrapper's
loaders are those of the process that advance when it yields its first batch."""

from __future__ import annotations

import copy
import gc
import sys
from typing import Any

from . import _record, _recount

STATEFUL = "torchdata.stateful_dataloader", "StatefulDataLoader"
ACCELERATE = "accelerate.data_loader", "DataLoaderAdapter"


def is_a(value: object, module: str, name: str) -> bool:
    """Imports nothing, and unlike isinstance() ignores a proxy's claim to have the class of its target."""
    return issubclass(type(value), getattr(sys.modules.get(module), name, ()))


def instances(module: str, name: str) -> list[Any]:
    if not hasattr(sys.modules.get(module), name):
        return []
    classes = [getattr(sys.modules[module], name)]
    for each in classes:
        classes.extend(each.__subclasses__())
    return [each for each in gc.get_referrers(*classes) if is_a(each, module, name)]


def without_progress_bars(iterable: Any) -> tuple[Any, bool]:
    """Also returns whether a bar has taken the loader's restored state, and gives that state back. The constructor of
    tqdm.auto creates an iterator that a for loop never uses."""
    while is_a(iterable, "tqdm.std", "tqdm"):
        unused, iterable = getattr(iterable, "iterable_iterator", None), iterable.iterable
        if unused is not None and is_a(iterable, *STATEFUL) and unused is iterable._iterator and unused._num_yielded:
            iterable._initial_iter_for_state_dict = True
            return iterable, True
    return iterable, False


class Watch:
    """Observes a StatefulDataLoader while the first batch of an epoch is fetched."""

    def __init__(self, loader: Any, is_hidden: bool) -> None:
        self.loader, self._iterator = loader, loader._iterator
        # An iterator may have been created from the restored state already: by state_dict(), or by a wrapper such as
        # enumerate(). Only a loaded record tells the latter from an iterator that the job has advanced itself.
        position, is_finished, is_unused = self._counters()
        self._is_in_use = bool(is_hidden and position and not is_finished and not is_unused
                               and _record.parse(self._iterator._shared_seed)
                               and not hasattr(self._iterator, "_zcache_has_recorded"))
        self.is_restored = is_unused or self._is_in_use
        self._state = self._iterator.state_dict() if self.is_restored else loader.next_iter_state
        if self._state and (surplus := _recount.surplus(self._state)):
            self._state = dict(self._state)
            _recount.subtract(self._state, surplus)
            if self.is_restored:
                _recount.subtract(vars(self._iterator), surplus)
            else:
                loader.next_iter_state = self._state
        self._pass, self._before = self._current_pass(), self._counters()
        self.was_in_pass = bool(position and not is_finished)
        if not is_hidden and _record.progress_of(self._state).position:
            self._state = copy.deepcopy(self._state)  # a data set may modify the state that it has loaded

    def _counters(self) -> tuple[int, bool, bool]:
        if (iterator := self.loader._iterator) is None:
            return 0, False, False
        return iterator._num_yielded, iterator._finished, self.loader._initial_iter_for_state_dict

    def _current_pass(self) -> object:
        """Persistent workers keep the loader's iterator, but not that of its sampler."""
        return getattr(self.loader._iterator, "_sampler_iter", None)

    def has_advanced(self) -> bool:
        return self._current_pass() is not self._pass or self._counters() != self._before

    def state(self) -> dict[str, Any] | None:
        """Returns the state from which the loader has continued, if any."""
        return None if self._is_in_use and self._current_pass() is not self._pass else self._state

    def saved_step(self) -> int:
        record = _record.progress_of(self.state()).record
        return record.step if record else 0


def in_use(watches: list[Watch], is_empty: bool) -> list[Watch]:
    """Returns a wrapper's loaders after the attempt to fetch its first batch. If zip has no batch left, it does not
    touch its later loaders, but their states have the same step."""
    steps = {each.saved_step() for each in watches if is_empty and each.has_advanced()} - {0}
    return [each for each in watches if each.has_advanced() or (each.was_in_pass and each.saved_step() in steps)]
