# SPDX-License-Identifier: Apache-2.0
"""A distributed sampler that gives most samples to a rank on the node that caches them.

The ranks communicate once, in the constructor, and afterwards each computes the whole assignment by itself.
docs/design/locality.md gives the reasons."""

from __future__ import annotations

import operator
import os
import socket
import warnings
from collections.abc import Callable, Iterator, Sequence, Sized
from typing import Any

import torch
import torch.distributed as dist
from torch.utils.data import DistributedSampler

from . import _torchdata
from ._deal import Dealer
from ._homes import BLOCK, Homes, Report, find_homes, homes_by_index, share
from ._locate import Lookup
from ._program import Paths
from ._proxy import world_size


def _integer(name: str, value: Any, least: int | None = None) -> int:
    try:
        number = operator.index(value)
    except TypeError:
        raise ValueError(f"{name} must be an integer, not {value!r}") from None
    if least is not None and number < least:
        raise ValueError(f"{name} must be at least {least}, not {number}")
    return number


def _path_function(paths: Sequence[Paths] | Callable[[int], Paths], length: int) -> Callable[[int], Paths]:
    if callable(paths):
        return paths
    if isinstance(paths, (str, bytes)) or len(paths) != length:
        raise ValueError(f"paths must have one entry for each of the {length} samples")
    return paths.__getitem__


def _look_up(lookup: Lookup, length: int, ranks: int, rank: int) -> Report:
    # All ranks first locate the same few samples. Ranks of one machine thus learn the same node IDs, even if their
    # shares are empty, lie in different mounts or take too long.
    lookup.codes([samples[0] for other in range(ranks) if (samples := share(length, ranks, other))])
    codes = lookup.codes(share(length, ranks, rank))
    return Report(lookup.own_ids or [socket.gethostname()], list(lookup.owners), codes)


def _check_agreement(messages: Sequence[dict[str, Any]], cause: Exception | None) -> None:
    """Raises the same error on all ranks if one has invalid arguments, or if their settings differ."""
    for rank, message in enumerate(messages):
        if "error" in message:
            raise ValueError(f"LocalitySampler has invalid arguments on rank {rank}: {message['error']}") from cause
    for rank, message in enumerate(messages):
        for name, value in messages[0]["settings"].items():
            if message["settings"].get(name) != value:
                raise ValueError(f"LocalitySampler needs the same {name} on all ranks, but rank 0 has {value} and "
                                 f"rank {rank} has {message['settings'].get(name)}")


class LocalitySampler(DistributedSampler):
    """A replacement for DistributedSampler. Each step has the same samples as with that sampler, but each sample goes
    to a rank on the node that caches it, as far as the ranks' batch sizes allow.

    The constructor is a collective operation: all ranks of the group must call it. If their arguments are invalid or
    differ, it raises ValueError on all of them.

    paths: each sample's path or paths, as a sequence or a function that takes the sample's index. The first path of a
    sample decides. The mount point may differ between ranks.

    batch_size: the samples of one rank in one step, as given to the DataLoader. With gradient accumulation, it may be
    the samples per optimizer step.

    shuffle, seed, drop_last: as for DistributedSampler. Without shuffling, the order is exactly that sampler's.

    group: the data-parallel process group, if that is not the default group. All groups of one size get the same
    batches, as pipeline and tensor parallelism require.

    num_replicas, rank: needed only without a process group, in which case the order is DistributedSampler's.

    all_ranks: yield the batches of all ranks in turn, for frameworks that divide them, such as Accelerate. The
    steps then have the samples of DistributedSampler(dataset, num_replicas=1, rank=0).

    timeout: the seconds after which a rank stops looking up owners. Keep it below the timeout of the process group.

    command: the zcache program, if it is not in PATH under that name."""

    _epoch_is_unread = False  # no pass has started since set_epoch()

    def __init__(self, dataset: Sized, paths: Sequence[Paths] | Callable[[int], Paths], batch_size: int, *,
                 shuffle: bool = True, seed: int = 0, drop_last: bool = False, group: Any = None,
                 num_replicas: int | None = None, rank: int | None = None, all_ranks: bool = False,
                 timeout: float = 300, command: str = "zcache") -> None:
        has_group = dist.is_available() and dist.is_initialized()
        if has_group:
            ranks, own = dist.get_world_size(group), dist.get_rank(group)
            if own < 0:
                raise ValueError("LocalitySampler needs a group that contains this process")
        else:
            ranks, own = 1 if num_replicas is None else num_replicas, rank or 0
        self._assumes_one_rank = not has_group and num_replicas is None
        is_subgroup = has_group and ranks < dist.get_world_size()

        # Every failure waits for the exchange, because the other ranks would otherwise wait forever.
        cause = None
        try:
            if num_replicas not in (None, ranks) or rank not in (None, own):
                raise ValueError("num_replicas and rank differ from those of the process group; pass the "
                                 "data-parallel group as `group` instead")
            if ranks != 1 and not has_group and rank is None:
                raise ValueError("without a process group, num_replicas needs a rank")
            if not 0 < timeout <= 1e6:
                raise ValueError(f"timeout must be between 0 and 1,000,000 seconds, not {timeout}")
            super().__init__(dataset, _integer("num_replicas", ranks, 1), own,  # type: ignore[arg-type]
                             bool(shuffle), _integer("seed", seed), bool(drop_last))
            self.batch_size, self.all_ranks = _integer("batch_size", batch_size, 1), bool(all_ranks)
            self._length = len(dataset)
            lookup = Lookup(_path_function(paths, self._length), command, timeout)
            message: dict[str, Any] = {"settings": self._settings()}
            if has_group and ranks > 1 and self.shuffle and not is_subgroup:
                message.update(report=tuple(_look_up(lookup, self._length, ranks, own)), problem=lookup.problem)
        except Exception as e:
            cause, message = e, {"error": str(e) if isinstance(e, ValueError) else repr(e)}

        messages = [message] * (ranks if has_group else 1)
        if len(messages) > 1:
            dist.all_gather_object(messages, message, group)
        _check_agreement(messages, cause)

        self._homes: Homes | None = None
        if is_subgroup and self.shuffle:
            self._homes = homes_by_index(self._length, ranks)
        elif "report" in message:
            self._homes = find_homes([Report(*each["report"]) for each in messages])
            if self._homes.hashed and own == 0:
                problem = next((f" On rank {number}: {each['problem']}" for number, each in enumerate(messages)
                                if each["problem"]), "")
                warnings.warn(f"LocalitySampler found no owner among this job's nodes for {self._homes.hashed:,} of "
                              f"{self._length:,} samples. They are assigned by a hash, which needs caches of twice a "
                              f"node's share.{problem}", stacklevel=2)
        self._epoch_is_set = False
        self._cursor = [0, 0]  # the epoch and the position of the latest iterator
        self._resumes = False  # the next iterator starts at the cursor

    def _settings(self) -> dict[str, Any]:
        """Returns the values besides the epoch that determine the samples of each step."""
        return {"length": self._length, "num_replicas": self.num_replicas, "batch_size": self.batch_size,
                "shuffle": self.shuffle, "seed": self.seed, "drop_last": self.drop_last, "all_ranks": self.all_ranks}

    def __len__(self) -> int:
        # A framework that divides the batches also pads them, and can remove only its own padding from the results.
        return min(self.total_size, self._length) if self.all_ranks else self.num_samples

    def _step_size(self) -> int:
        """Returns how many indices are yielded in a full step."""
        return self.batch_size * (self.num_replicas if self.all_ranks else 1)

    def _yielded_for_other_rank(self) -> bool:
        """Returns whether the framework will give the latest index to another rank. follow() does not prefetch it."""
        return self.all_ranks and (self._cursor[1] - 1) // self.batch_size % self.num_replicas != self.rank

    def set_epoch(self, epoch: int) -> None:
        self.epoch, self._epoch_is_set, self._epoch_is_unread = int(epoch), True, True
        if self.epoch == self._cursor[0]:
            return
        # Lightning creates its iterator first, so the cursor stays that of a live iterator.
        if self._cursor[1] == 0:
            self._cursor[0], self._resumes = self.epoch, False
        elif self._resumes:
            self._cursor, self._resumes = [self.epoch, 0], False

    def _check_single_rank(self) -> None:
        if world_size() > 1 and not self.all_ranks:
            raise ValueError("LocalitySampler was created before the process group, so every rank would get all "
                             "samples: create it later, under Lightning in train_dataloader()")
        # This is no error, because a launcher also sets the variable for processes that work independently.
        if world_size() > 1 or os.environ.get("WORLD_SIZE", "") not in ("", "1"):
            effect = "it ignores where samples are cached" if self.all_ranks else "every rank gets all samples"
            warnings.warn(f"LocalitySampler was created without a process group in a job of several ranks, so {effect}"
                          ": create it after init_process_group(), or pass num_replicas and rank", stacklevel=3)

    def __iter__(self) -> Iterator[int]:
        if self._assumes_one_rank:
            self._check_single_rank()
        # Loaders create iterators that they never start, so a loaded position is kept until an iterator yields.
        self._cursor = list(self._cursor) if self._resumes else [self.epoch, 0]
        if self._cursor[1] == len(self):
            self._resumes = False
        return self._indices(self._cursor)

    def _indices(self, cursor: list[int]) -> Iterator[int]:
        if cursor[1] == len(self):
            return
        self._resumes = self._epoch_is_unread = False
        for block in self._blocks(cursor[0], cursor[1] // self._step_size()):
            for index in block.flatten().tolist():
                cursor[1] += 1
                yield index

    def _blocks(self, epoch: int, first_step: int) -> Iterator[torch.Tensor]:
        """Yields the rest of an epoch as arrays of indices."""
        permutation = None
        if self.shuffle:
            permutation = torch.randperm(self._length, generator=torch.Generator().manual_seed(self.seed + epoch),
                                         dtype=torch.int32 if self._length < 1 << 31 else torch.int64, device="cpu")

        def samples(start: int, end: int) -> torch.Tensor:
            places = torch.arange(start, end, device="cpu") % self._length  # the padding repeats the first samples
            return places if permutation is None else permutation[places].long()

        width = self.batch_size * self.num_replicas
        total = len(self) if self.all_ranks else self.total_size
        start, block = first_step * width, max(BLOCK // width, 1) * width
        if self._homes and self.shuffle:
            if self.all_ranks and start == 0 and total > width and total % width:
                yield samples(0, width)  # Accelerate pads the short last step with the first indices of the epoch
                start = width
            dealer = Dealer(self._homes.of_ranks, self.batch_size)
            ranks = slice(None) if self.all_ranks else slice(self.rank, self.rank + 1)
            # A short last step is not dealt, because the loader may drop or pad a part of it.
            while (end := min(start + block, total // width * width)) > start:
                steps = samples(start, end).view(-1, width)
                yield dealer.deal(steps, self._homes.of_samples[steps], ranks)
                start = end
        for at in range(start, total, block):
            rest = samples(at, min(at + block, total))
            yield rest if self.all_ranks else rest[self.rank::self.num_replicas]

    def state_dict(self) -> dict[str, Any]:
        """Returns the epoch and the position. After a step, all ranks have the same state, and it does not depend on
        their nodes."""
        epoch, position = self._cursor
        return {"epoch": epoch, "position": position, "left": len(self) - position, **self._settings()}

    def load_state_dict(self, state: dict[str, Any]) -> None:
        """Makes the next iterator continue the saved epoch, unless set_epoch() has selected a later one, or then
        selects another one."""
        if not {"epoch", "position", "left", *self._settings()} <= set(state):
            raise ValueError("this state was not saved by a LocalitySampler")
        epoch, position = state["epoch"], state["position"]
        is_finished = not state["left"] or (state["left"] < state["batch_size"] and _torchdata.drops(state["left"]))
        if position and not is_finished and not (self._epoch_is_unread and self.epoch > epoch):
            self._check_position(state)
        elif self._epoch_is_set and self.epoch != epoch:  # between epochs, the application's choice stands
            epoch, position = self.epoch, 0
        elif position:
            position = len(self)
        if not self._epoch_is_set:
            self.epoch = epoch
        self._cursor, self._resumes = [epoch, position], True

    def _check_position(self, state: dict[str, Any]) -> None:
        """Refuses a position in the middle of an epoch from which samples would be lost or repeated."""
        for name, value in self._settings().items():
            if state[name] != value:
                raise ValueError(f"cannot resume in the middle of an epoch with {name}={value}, because the state was "
                                 f"saved with {name}={state[name]}: use that value, or start a new epoch")
        if state["position"] % self._step_size() or not 0 < state["position"] < len(self):
            raise ValueError(f"cannot resume after {state['position']} samples, which is not the end of a step of "
                             f"{self._step_size()}: save the state only after a multiple of the sampler's batch_size")
