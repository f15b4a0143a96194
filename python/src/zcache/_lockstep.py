# SPDX-License-Identifier: Apache-2.0
"""An epoch of data-parallel training in which the ranks have different numbers of batches."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, TypeVar

from ._passes import Passes
from ._resume import resume, total

if TYPE_CHECKING:
    from torch import device as Device

Batch = TypeVar("Batch")


def _repetitions(passes: Iterable[Batch], last: list[Batch], rank: int) -> Iterator[Batch]:
    """Yields the loader's batches endlessly, because repeating one batch would skew batch normalization. Only a loader
    that cannot restart, such as a generator, repeats the batch in `last`."""
    while True:
        is_empty = True
        for batch in passes:
            is_empty, last = False, [batch]
            yield batch
        if is_empty and not last:
            raise ValueError(f"in_lockstep cannot resume: rank {rank} has finished its batches, and its loader yields "
                             "none to repeat. Pass the StatefulDataLoader itself, with a data set that restarts")
        if is_empty:
            yield last[0]


def in_lockstep(loader: Iterable[Batch], device: str | Device) -> Iterator[tuple[Batch, float]]:
    """Yields a batch and the weight of its loss, until all ranks of the default process group have finished.

    A rank that has finished repeats its batches with the weight 0. Each step needs an all-reduce of one number on
    `device`. Raises ValueError on a rank without batches.

    If `loader` is or wraps torchdata's StatefulDataLoader, the epoch continues from its restored state, which each rank
    must have saved after the same step. If the states cannot continue the epoch, all ranks raise ValueError."""
    import torch.distributed as dist

    rank, passes = dist.get_rank(), Passes(loader)
    step, is_repeating = resume(passes, rank, device)
    last: list[Batch] = []
    for batch in passes:
        if not (ranks := total(int(not is_repeating), device)):
            if not last and passes.restored.is_finished:  # the uninterrupted run has not begun this pass
                passes.rewind()
            break
        last, step = [batch], step + 1
        passes.record(rank, step, is_new=not is_repeating)
        yield batch, 0.0 if is_repeating else dist.get_world_size() / ranks
    else:
        if not step:
            raise ValueError(f"rank {rank} has no samples: use more shards or fewer ranks")
        repetitions = _repetitions(passes, last, rank)
        while total(0, device):  # the other ranks wait for this rank's gradients
            batch, step = next(repetitions), step + 1
            passes.record(rank, step, is_new=False)
            yield batch, 0.0
    passes.end(rank)
