# SPDX-License-Identifier: Apache-2.0
"""Access to the loader state that torchdata's StatefulDataLoader is restoring.

torchdata fast-forwards a sampler only if its iterator has no state_dict(). The iterators of follow() have one, but
loader states that were saved with the first release of this package, or without follow(), contain no entry for it.
torchdata then neither fast-forwards nor calls load_state_dict(), and the epoch would restart silently. It offers no
hook for this case, so the functions for samplers read the state from the arguments of its frames on the call stack.
"""

from __future__ import annotations

import inspect
from collections.abc import Iterator
from typing import Any

# For torchdata's batch sampler and for its loader: the keys of the number of consumed items, and of the state of the
# iterator that yielded them.
_KEYS = (("samples_yielded", "sampler_iter_state"), ("_sampler_iter_yielded", "_sampler_iter_state"))


def _arguments(name: str) -> Iterator[Any]:
    """Yields an argument of the torchdata functions that called this package, innermost first."""
    frame = inspect.currentframe()
    while frame and frame.f_globals.get("__package__") == __package__:
        frame = frame.f_back
    while frame and frame.f_globals.get("__name__", "").startswith("torchdata.stateful_dataloader."):
        yield frame.f_locals.get(name)
        frame = frame.f_back


def _position(state: Any) -> tuple[int, Any] | None:
    for count, iterator in _KEYS:
        if isinstance(state, dict) and count in state:
            return state[count], state.get(iterator)
    return None


def is_resuming() -> bool:
    """Returns whether the caller is a loader that is about to restore a state."""
    frame = inspect.currentframe()
    while frame:  # torch's own frames lie between those of torchdata
        if (frame.f_globals.get("__name__", "").startswith("torchdata.stateful_dataloader.")
                and frame.f_locals.get("next_iter_state") is not None):
            return True
        frame = frame.f_back
    return False


def items_to_skip() -> int:
    """Returns how far an iterator that is being created must fast-forward, because it will not get a state."""
    position = _position(next(_arguments("state_dict"), None))
    return position[0] if position and position[1] is None else 0


def drops(count: int) -> bool:
    """Returns whether the loader whose state is being restored discards a last batch of `count` samples."""
    batches = next(_arguments("self"), None)
    return getattr(batches, "drop_last", False) and count < getattr(batches, "batch_size", 0)


def items_consumed() -> int | None:
    """Returns how many items the loader had taken from the sampler whose state is being restored, if known."""
    return next((position[0] for position in map(_position, _arguments("state_dict")) if position), None)
