# SPDX-License-Identifier: Apache-2.0
"""The home node of every sample, computed from the reports of all ranks.

The result depends on nothing but these reports, so all ranks get the same, whatever their daemons believe."""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from typing import NamedTuple

import torch

BLOCK = 1 << 16  # samples per array operation, which bounds the temporary memory
SLOTS = 1 << 18  # of the rendezvous hash; a multiple of BLOCK
HOMES_SEED = 0x7a636163  # unlike the usual seeds of a shuffle, which must be independent of the homes


class Report(NamedTuple):
    """What one rank knows."""

    names: list[str]  # the IDs of its machine's nodes, or else the host name
    owners: list[str]  # the node IDs that have the codes 1, 2, ...
    codes: bytes  # a 16-bit code for each sample of the rank's share; 0 stands for no owner


class Homes(NamedTuple):
    """The job's nodes are numbered in the order of their names."""

    of_ranks: list[int]
    of_samples: torch.Tensor
    hashed: int  # the number of samples for which the lookup found no owner among the job's nodes


def share(length: int, ranks: int, rank: int) -> range:
    """Returns the samples that a rank looks up. They are contiguous, so that each rank needs few listings."""
    return range(length * rank // ranks, length * (rank + 1) // ranks)


def _tensor(data: bytes, dtype: torch.dtype) -> torch.Tensor:
    return torch.frombuffer(bytearray(data), dtype=dtype)


def _hash_table(nodes: Sequence[str], slots: int) -> torch.Tensor:
    """Returns the node with the highest score in each slot. A score depends only on the slot and the node's name, so
    a node keeps its samples when ranks are renumbered or other nodes are replaced."""
    winners = torch.zeros(slots, dtype=torch.int64, device="cpu")
    best = torch.full((slots,), -1 << 31, dtype=torch.int32, device="cpu")
    for number, name in enumerate(nodes):
        scores = _tensor(hashlib.shake_128(name.encode(errors="replace")).digest(4 * slots), torch.int32)
        winners.masked_fill_(scores > best, number)
        best = torch.maximum(best, scores)
    return winners


def _home_type(nodes: int) -> torch.dtype:
    return torch.int16 if nodes < 1 << 15 else torch.int32


def homes_by_index(length: int, ranks: int) -> Homes:
    """Returns homes that are the same in every group of this size, because each rank counts as a node. They are
    pseudorandom, so that a pattern in the data set's order does not bias a rank's batches."""
    homes = torch.randint(ranks, (length,), generator=torch.Generator().manual_seed(HOMES_SEED),
                          dtype=_home_type(ranks), device="cpu")
    return Homes(list(range(ranks)), homes, 0)


def find_homes(reports: Sequence[Report]) -> Homes:
    nodes = sorted({report.names[0] for report in reports})
    numbers = {name: number for number, name in enumerate(nodes)}
    of_ranks = [numbers[report.names[0]] for report in reports]
    for report, node in zip(reports, of_ranks):
        for name in report.names[1:]:
            numbers.setdefault(name, node)

    length = sum(len(report.codes) // 2 for report in reports)
    homes = torch.empty(length, dtype=_home_type(len(nodes)), device="cpu")
    at = 0
    for report in reports:
        table = torch.tensor([-1, *(numbers.get(owner, -1) for owner in report.owners)], device="cpu")
        for start in range(0, len(report.codes), 2 * BLOCK):
            codes = _tensor(report.codes[start:start + 2 * BLOCK], torch.int16).long() & 0xffff
            homes[at:at + len(codes)] = table[codes]
            at += len(codes)

    hashed, winners = 0, None
    for start in range(0, length, BLOCK):
        block = homes[start:start + BLOCK]
        unowned = (block < 0).nonzero().flatten()
        if len(unowned):
            winners = _hash_table(nodes, min(length, SLOTS)).to(homes.dtype) if winners is None else winners
            block[unowned] = winners[unowned + start % SLOTS]
            hashed += len(unowned)
    return Homes(of_ranks, homes, hashed)
