# SPDX-License-Identifier: Apache-2.0
"""An epoch of data-parallel training in which the ranks have different numbers of batches.

A rank repeats its batches by iterating its loader again, so a saved loader state may describe a repetition. The
positions of all ranks reveal that: a rank with new data has taken one batch per step, and a repeating rank has taken
fewer in its current pass. A checkpoint therefore needs no state besides that of the loaders."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, TypeVar

from . import _torchdata

if TYPE_CHECKING:
    from torch import device as Device

Batch = TypeVar("Batch")


def _resume(loader: Iterable[object], device: str | Device) -> tuple[int, bool]:
    """Returns how many batches precede the loader's next pass, and whether that pass continues a repetition."""
    import torch
    import torch.distributed as dist

    # Every rank takes part, because the loaders' types can differ: often only rank 0 has a progress bar.
    position, is_exhausted = _torchdata.restored_position(loader)
    furthest = torch.tensor(2 * position + is_exhausted, device=device)
    dist.all_reduce(furthest, dist.ReduceOp.MAX)
    steps, epoch_has_ended = divmod(int(furthest), 2)
    if not epoch_has_ended:
        return position, 0 < position < steps
    if position and not is_exhausted:
        iter(loader)  # consumes the state of the previous epoch's repetition, so that the next pass is a whole one
    return 0, False


def _no_samples() -> ValueError:
    import torch.distributed as dist
    return ValueError(f"rank {dist.get_rank()} has no samples: use more shards or fewer ranks")


def _repetitions(loader: Iterable[Batch], last: list[Batch]) -> Iterator[Batch]:
    """Yields the loader's batches endlessly, because repeating one batch would skew batch normalization. Only a loader
    that cannot restart, such as a generator, repeats the batch in `last`."""
    while True:
        is_empty = True
        for batch in loader:
            is_empty, last = False, [batch]
            yield batch
        if is_empty and not last:
            raise _no_samples()
        if is_empty:
            yield last[0]


def in_lockstep(loader: Iterable[Batch], device: str | Device) -> Iterator[tuple[Batch, float]]:
    """Yields a batch and the weight of its loss, until all ranks of the default process group have finished.

    A rank that has finished repeats its batches with the weight 0. Each step needs an all-reduce of one number on
    `device`. Raises ValueError on a rank without batches. If `loader` is torchdata's StatefulDataLoader, the epoch
    continues from its restored state, which each rank must have saved after the same step."""
    import torch
    import torch.distributed as dist

    def active_ranks(is_active: bool) -> int:
        count = torch.tensor(int(is_active), device=device)
        dist.all_reduce(count)
        return int(count)

    position, is_repeating = _resume(loader, device)
    last: list[Batch] = []
    for batch in loader:
        last = [batch]
        if not (ranks := active_ranks(not is_repeating)):
            return
        yield batch, 0.0 if is_repeating else dist.get_world_size() / ranks
    if not last and not position:
        raise _no_samples()
    repetitions = _repetitions(loader, last)
    while active_ranks(False):  # the other ranks wait for this rank's gradients
        yield next(repetitions), 0.0
