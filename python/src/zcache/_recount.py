# SPDX-License-Identifier: Apache-2.0
"""The correction of a StatefulDataLoader's position after a fast-forward.

torchdata restores a stream that has no state, such as WebDataset, by reading its first batches again. Release 0.11
counts these batches twice, so a job that is interrupted again in the same epoch would skip as many untrained ones.
The functions take a state, or the attributes of a loader's iterator, which have the same names."""

from __future__ import annotations

from typing import Any

from ._record import progress_of


def replayed(state: dict[str, Any] | None) -> int:
    """Returns how many batches a loader may count twice when it restores this state."""
    if not state:
        return 0
    source, count = state, state.get("_num_yielded", 0)
    if "_snapshot" in state:
        source, count = state["_snapshot"]["_worker_snapshots"]["worker_0"], state["_snapshot"]["_snapshot_step"]
    fetcher = source.get("fetcher_state")
    return count if fetcher and fetcher["dataset_iter_state"] is None and source["dataset_state"] is None else 0


def surplus(state: dict[str, Any] | None) -> int:
    """Returns how many batches are counted twice in a state that was taken after a restore, and before a step."""
    position, _, record = progress_of(state)
    return position - record.position if record and 2 * (position - record.position) == replayed(state) else 0


def subtract(entries: dict[str, Any], count: int) -> None:
    if "_num_yielded" in entries:
        entries["_num_yielded"] -= count
    if snapshot := entries.get("_snapshot"):
        entries["_snapshot"] = {**snapshot, "_snapshot_step": snapshot["_snapshot_step"] - count}
