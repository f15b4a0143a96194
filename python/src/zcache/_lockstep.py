# SPDX-License-Identifier: Apache-2.0
"""An epoch of data-parallel training in which the ranks have different numbers of batches."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, TypeVar

if TYPE_CHECKING:
    from torch import device as Device

Batch = TypeVar("Batch")


def in_lockstep(loader: Iterable[Batch], device: str | Device) -> Iterator[tuple[Batch, float]]:
    """Yields a batch and the weight of its loss, until all ranks of the default process group have finished.

    A rank that has finished repeats its batches with the weight 0. Each step needs an all-reduce of one number on
    `device`. Raises ValueError on a rank without batches."""
    import torch
    import torch.distributed as dist

    def active_ranks(is_active: bool) -> int:
        count = torch.tensor(int(is_active), device=device)
        dist.all_reduce(count)
        return int(count)

    is_empty = True
    for batch in loader:
        is_empty = False
        yield batch, dist.get_world_size() / active_ranks(True)
    if is_empty:
        raise ValueError(f"rank {dist.get_rank()} has no samples: use more shards or fewer ranks")
    while active_ranks(False):  # the other ranks wait for this rank's gradients
        yield batch, 0.0
        for batch in loader:  # repeating one batch would skew batch normalization
            if not active_ranks(False):
                return
            yield batch, 0.0
