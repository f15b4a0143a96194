# SPDX-License-Identifier: Apache-2.0
"""The agreement of all ranks on the step at which an epoch of in_lockstep continues.

A rank repeats its batches by iterating its loader again, so a restored state may describe a repetition. Its record says
so. A state without a record, such as one of an earlier release, is accepted as a repetition only if the rank has
so few batches that it must have finished them."""

from __future__ import annotations

from collections.abc import Iterable
from enum import IntEnum
from typing import TYPE_CHECKING, Any, NamedTuple

from ._passes import Passes
from ._record import Record

if TYPE_CHECKING:
    from torch import device as Device


class _Problem(IntEnum):
    NONE = 0
    HIDDEN = 1
    RESTARTED = 2
    FOREIGN = 3
    OTHER_STEP = 4
    MISCOUNTED = 5
    TOO_SHORT = 6
    SPENT = 7


_UNWRAP = "Pass the StatefulDataLoader itself, and wrap the result of in_lockstep instead"
_MESSAGES = {
    _Problem.HIDDEN: "the loader of rank {rank} is inside a wrapper, such as a generator, in which its repeated "
                     f"batches cannot be restored. {_UNWRAP}",
    _Problem.RESTARTED: "the loader of rank {rank} was inside a wrapper that had read it to its end, so it would start "
                        f"again in the middle of the epoch. {_UNWRAP}, or resume from another checkpoint",
    _Problem.FOREIGN: "rank {rank} has loaded the loader state of another rank, but the ranks have different numbers "
                      "of batches. Save and load a separate state for each rank",
    _Problem.OTHER_STEP: "the loader of rank {rank} continues after step {step} of the epoch, but that of rank "
                         "{furthest} after step {furthest_step}. Every rank must save its StatefulDataLoader after the "
                         "same step, load that state, and pass that loader. Resume from another checkpoint, or load no "
                         "loader state to restart the epoch",
    _Problem.MISCOUNTED: "torchdata has skipped too many batches on rank {rank}, because its state was saved after a "
                         "restore, and not after a step of in_lockstep. Resume from an earlier checkpoint",
    _Problem.TOO_SHORT: "the stream of rank {rank} ends before the position in its state. Either it has loaded the "
                        "loader state of another rank, or its data has changed. Save and load a separate state for "
                        "each rank, or load no loader state to restart the epoch",
    _Problem.SPENT: "the loader of rank {rank} is inside a wrapper, such as zip or islice, that stopped before the "
                    "loader's end, and the rest of that pass has no batch. Load no loader state that was saved after "
                    "an epoch, or let the wrapper reach the loader's end, as zip does with strict=True",
}


class _Report(NamedTuple):
    """What a rank tells the others about its restored state."""

    problem: int
    recorded_step: int  # -1 if the state has no valid record
    position: int
    is_finished: int
    has_new_batch: int
    has_no_batch: int  # not even one to repeat
    is_spent: int  # the reason for that is a loader which has continued a pass


def total(numbers: Any, device: str | Device) -> Any:
    """Returns the sum of a number, or of a nested list of numbers, over all ranks."""
    import torch
    import torch.distributed as dist

    tensor = torch.tensor(numbers, device=device)
    dist.all_reduce(tensor)
    return tensor.tolist()


def _gather(numbers: Iterable[int], device: str | Device) -> list[list[int]]:
    import torch.distributed as dist

    own = list(map(int, numbers))
    return total([own if rank == dist.get_rank() else [0] * len(own) for rank in range(dist.get_world_size())], device)


def _problem(passes: Passes[Any], record: Record, rank: int) -> _Problem:
    """Checks a state that was saved within an epoch."""
    position, is_finished, _ = passes.restored
    if passes.is_hidden and is_finished and record.batch != "last":
        return _Problem.HIDDEN if record.batch == "repeated" else _Problem.RESTARTED
    if passes.is_replayed and position != record.position:
        return _Problem.MISCOUNTED
    if record.rank == rank:
        return _Problem.NONE
    length = passes.known_length()
    fits = length is None or (position == length if record.batch == "last" else position <= length)
    return _Problem.NONE if fits and record.batch != "repeated" else _Problem.FOREIGN


def _report(passes: Passes[Any], rank: int) -> _Report:
    position, is_finished, record = passes.restored
    if record and record.position == position:
        step = record.step
    else:
        step = -1 if position else 0
    problem = _problem(passes, record, rank) if record and record.step and step else _Problem.NONE
    if record and record.batch == "repeated" and position and not is_finished and not passes.can_restart:
        problem = _Problem.HIDDEN
    if passes.is_too_short:
        problem = _Problem.TOO_SHORT
    has_new_batch = bool(record and record.batch == "new" and not passes.is_empty)
    has_no_batch = passes.is_empty and not passes.can_restart
    return _Report(problem, step, position, is_finished, has_new_batch, has_no_batch,
                   has_no_batch and passes.has_continued)


def _check(problems: list[int], steps: list[int]) -> None:
    """Raises the same error on all ranks, if one has a problem."""
    for rank, problem in enumerate(problems):
        if problem:
            raise ValueError("in_lockstep cannot resume: " + _MESSAGES[_Problem(problem)].format(
                rank=rank, step=steps[rank], furthest=steps.index(max(steps)), furthest_step=max(steps)))


def _has_at_most(passes: Passes[Any], limit: int | None, device: str | Device) -> bool:
    """Returns whether a pass has at most `limit` batches, by reading it if its length is unknown. All ranks must call
    this, with None if they have no question. They communicate after each batch, so that none of them times out."""
    length = 0 if limit is None else passes.known_length()
    positions = passes.measure() if length is None else None
    is_reading = positions is not None
    while total(int(is_reading), device):
        if is_reading and positions and limit is not None:
            position = next(positions, None)
            length = length if position is None else position
            is_reading = position is not None and position <= limit
    if positions:
        passes.rewind()
    return limit is None or (length or 0) <= limit


def _start_epoch(passes: Passes[Any], reports: list[_Report], was_repeating: bool) -> tuple[int, bool]:
    """Skips the rest of a repetition in which the previous epoch has ended. Some data sets and samplers also continue
    a finished pass, which is then empty."""
    _check([_Problem.SPENT if report.is_spent else _Problem.NONE for report in reports], [0] * len(reports))
    if passes.is_empty or (was_repeating and not passes.restored.is_finished):
        passes.skip()
    return 0, False


def _without_records(passes: Passes[Any], reports: list[_Report], rank: int, device: str | Device) -> tuple[int, bool]:
    positions = [report.position for report in reports]
    step, own = max(positions), reports[rank]
    has_ended = all(report.is_finished for report in reports if report.position == step)
    if not has_ended and min(positions) == step:
        return step, bool(own.is_finished)

    problem, limit, is_behind = _Problem.NONE, None, own.position < step
    if not has_ended and not passes.can_restart and not passes.is_empty and not own.is_finished:
        is_behind = False  # a generator never repeats its loader, but may have dropped fewer batches than others
    if passes.is_hidden and own.position and (not own.is_finished if has_ended else is_behind):
        problem = _Problem.HIDDEN
    elif not has_ended and not own.position:
        problem = _Problem.OTHER_STEP
    elif not has_ended and is_behind and not own.is_finished:
        limit = step - own.position  # a whole pass precedes a repetition
    if not _has_at_most(passes, limit, device):
        problem = _Problem.OTHER_STEP
    _check([each for [each] in _gather([problem], device)], positions)
    if not has_ended:
        return step, bool(own.is_finished) or is_behind
    return _start_epoch(passes, reports, was_repeating=bool(own.position))


def resume(passes: Passes[Any], rank: int, device: str | Device) -> tuple[int, bool]:
    """Returns how many steps of the epoch are done, and whether this rank's first pass has only repeated batches.
    Every rank must call it, because their loaders can differ: often only rank 0 has a progress bar."""
    reports = [_Report(*numbers) for numbers in _gather(_report(passes, rank), device)]
    steps = [report.recorded_step for report in reports]
    _check([report.problem for report in reports], steps)
    if -1 in steps:
        return _without_records(passes, reports, rank, device)
    _check([_Problem.OTHER_STEP if step < max(steps) else _Problem.NONE for step in steps], steps)
    if any(report.has_new_batch for report in reports):
        _check([_Problem.HIDDEN if report.has_no_batch else _Problem.NONE for report in reports], steps)
    record = passes.restored.record
    if record and steps[rank]:
        return steps[rank], record.batch != "new"
    was_repeating = bool(record and record.batch == "repeated" and reports[rank].position)
    return _start_epoch(passes, reports, was_repeating)
