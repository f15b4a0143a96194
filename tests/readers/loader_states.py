#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Records states of torchdata's StatefulDataLoader around follow(), and resumes from recorded states.

    loader_states.py record FILE COMMAND    with a released package in PYTHONPATH
    loader_states.py resume FILE COMMAND    prints each case that resumes with other samples, then "ended"

COMMAND is the zcache program. A mount must exist, or follow() does not read the sampler ahead.
"""

import base64
import itertools
import json
import lzma
import multiprocessing
import sys

import torch
import torch.utils.data as plain
from torchdata.stateful_dataloader import StatefulDataLoader
from torchdata.stateful_dataloader import sampler as stateful
from zcache import follow

DATA, BATCH, SEEN = list(range(40)), 4, 6


def seeded():
    return torch.Generator().manual_seed(7)


SAMPLERS = {
    "sequential": lambda: plain.SequentialSampler(DATA),
    "distributed": lambda: plain.DistributedSampler(DATA, num_replicas=1, rank=0, seed=7),
    "random": lambda: plain.RandomSampler(DATA, generator=seeded()),
    "stateful random": lambda: stateful.RandomSampler(DATA, generator=seeded()),
    "stateful distributed": lambda: stateful.StatefulDistributedSampler(DATA, num_replicas=1, rank=0, seed=7),
}


def followed(sampler):
    return follow(sampler, ["/no/file"] * len(DATA), sys.argv[3])


LOADERS = {
    "sampler": lambda sampler: {"batch_size": BATCH, "sampler": followed(sampler)},
    "unbatched": lambda sampler: {"batch_size": None, "sampler": followed(sampler)},
    "batch sampler": lambda sampler: {"batch_sampler": followed(stateful.BatchSampler(sampler, BATCH, False))},
}


def make_loader(sampler, loader, workers):
    return StatefulDataLoader(DATA, num_workers=workers, **LOADERS[loader](SAMPLERS[sampler]()))


def numbers(batches):
    return [int(i) for batch in batches for i in torch.as_tensor(batch).flatten()]


def encode(tensor):
    """The only tensors in a state are the bytes of random generators."""
    return {"tensor": base64.b64encode(bytes(tensor.tolist())).decode()}


def decode(value):
    if set(value) != {"tensor"}:
        return value
    return torch.tensor(list(base64.b64decode(value["tensor"])), dtype=torch.uint8)


def record(file):
    cases = []
    for case in itertools.product(SAMPLERS, LOADERS, (0, 1)):
        loader = make_loader(*case)
        batches = iter(loader)
        numbers(itertools.islice(batches, SEEN))
        state = json.loads(json.dumps(loader.state_dict(), default=encode))
        cases.append({"case": case, "state": state, "left": numbers(batches)})
    with lzma.open(file, "wt", encoding="ascii") as f:
        json.dump(cases, f)


def resume(file):
    with lzma.open(file, "rt", encoding="ascii") as f:
        cases = json.load(f, object_hook=decode)
    assert len(cases) == len(SAMPLERS) * len(LOADERS) * 2
    for recorded in cases:
        loader = make_loader(*recorded["case"])
        loader.load_state_dict(recorded["state"])
        batches = iter(loader)
        got = numbers(itertools.islice(batches, 1))
        second = make_loader(*recorded["case"])  # resumes once more, from a state in the current format
        second.load_state_dict(loader.state_dict())
        rest = numbers(batches)
        if got + rest != recorded["left"] or numbers(second) != rest:
            print(f"{recorded['case']}: {got + rest} instead of {recorded['left']}")
        if sorted(numbers(loader)) != DATA:
            print(f"{recorded['case']}: the next epoch is incomplete")


if __name__ == "__main__":
    multiprocessing.set_start_method("fork")  # a fork server would import PyTorch again
    {"record": record, "resume": resume}[sys.argv[1]](sys.argv[2])
    print("ended")
