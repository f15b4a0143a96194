# SPDX-License-Identifier: Apache-2.0
"""The assignment of each step's samples to the ranks.

A step has one *place* for each of its samples. The places are ordered by node, and a node's ranks take its places in
turn. A node fills its places with the samples whose home it is, and the surplus of all nodes fills the remaining
places in order. Every step is thus a permutation of its samples, for any homes."""

from __future__ import annotations

from collections.abc import Sequence

import torch


class Dealer:
    """Deals steps with `batch_size` samples per rank. `nodes` has the number of each rank's node."""

    def __init__(self, nodes: Sequence[int], batch_size: int) -> None:
        node_of_rank = torch.tensor(nodes, device="cpu")
        ranks_of_node = torch.bincount(node_of_rank)
        self._capacity = ranks_of_node * batch_size
        self._first_place = self._capacity.cumsum(0) - self._capacity
        self._node_of_place = torch.repeat_interleave(self._capacity)
        self._columns = torch.arange(len(nodes) * batch_size, device="cpu")
        self._place_in_node = self._columns - self._first_place[self._node_of_place]

        turns, taken = [], [0] * len(ranks_of_node)
        for node in nodes:
            turns.append(taken[node])
            taken[node] += 1
        first = self._first_place[node_of_rank] + torch.tensor(turns, device="cpu")
        self._places_of_rank = first[:, None] + ranks_of_node[node_of_rank, None] * self._columns[:batch_size]

    def deal(self, samples: torch.Tensor, homes: torch.Tensor, ranks: slice) -> torch.Tensor:
        """Takes the samples and their homes as [step, sample], and returns [step, rank, sample] for these ranks."""
        homes, order = homes.sort(dim=1, stable=True)
        homes, samples = homes.long(), samples.gather(1, order)
        counts = homes.new_zeros(len(homes), len(self._capacity)).scatter_add_(1, homes, torch.ones_like(homes))
        number_in_node = self._columns - (counts.cumsum(1) - counts).gather(1, homes)
        stays = number_in_node < self._capacity[homes]
        is_filled = self._place_in_node < counts[:, self._node_of_place]

        # Both masks select equally many elements of each step, and in the order of the nodes.
        places = torch.empty_like(samples)
        places.masked_scatter_(is_filled, samples.masked_select(stays))
        places.masked_scatter_(~is_filled, samples.masked_select(~stays))
        return places[:, self._places_of_rank[ranks]]
