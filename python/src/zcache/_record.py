# SPDX-License-Identifier: Apache-2.0
"""The record of in_lockstep's progress in the state of torchdata's StatefulDataLoader.

The record is a string in the entry `_shared_seed`, which torchdata saves and restores for every loader, but uses only
for DataPipes. An entry of its own would be lost whenever a restored loader is saved again before it iterates, and in
torch.distributed.checkpoint, which loads only the entries that a new loader has."""

from __future__ import annotations

import re
from typing import Any, NamedTuple

_TEMPLATE = "in_lockstep rank={} step={} position={} {}"
_PATTERN = re.compile(_TEMPLATE.format(*["([0-9]{1,18})"] * 3, "(new|last|repeated)"))


class Record(NamedTuple):
    rank: int
    step: int  # the steps of the epoch so far; 0 after its end
    position: int  # the loader's position, which reveals an outdated record
    batch: str  # the step's batch: "new", "repeated", or "last" if the loader knew that no new batch follows


class Progress(NamedTuple):
    """The parts of a loader's state that tell how far the epoch is."""

    position: int = 0  # the batches that the loader has yielded in its current pass
    is_finished: bool = False  # that pass is over, so the loader starts another one
    record: Record | None = None


def parse(seed: object) -> Record | None:
    match = _PATTERN.fullmatch(seed) if isinstance(seed, str) else None
    return Record(int(match[1]), int(match[2]), int(match[3]), match[4]) if match else None


def progress_of(state: dict[str, Any] | None) -> Progress:
    if not state:
        return Progress()
    if "_snapshot" in state:  # the loader has workers
        position = state["_snapshot"]["_snapshot_step"] + state["_steps_since_snapshot"]
        main = state["_snapshot"]["_main_snapshot"]
    else:
        position, main = state["_num_yielded"], state
    return Progress(position, bool(state.get("_iterator_finished")), parse(main.get("_shared_seed")))


def write(entries: dict[str, Any], record: Record) -> None:
    """Puts a record into a state, or into the attributes of a loader's iterator, which have the same names. Nested
    dictionaries are replaced, because the states of earlier steps share them."""
    if "_snapshot" in entries:
        main = dict(entries["_snapshot"]["_main_snapshot"])
        write(main, record)
        entries["_snapshot"] = {**entries["_snapshot"], "_main_snapshot": main}
    if "_shared_seed" in entries and not isinstance(entries["_shared_seed"], int):  # a DataPipe needs its seed
        entries["_shared_seed"] = _TEMPLATE.format(*record)
