# SPDX-License-Identifier: Apache-2.0
"""follow_ranks.py FRAMEWORK COMMAND: one rank of a job that trains with each sampler of CASES inside follow().

The result maps each sampler to the samples of each epoch."""

import json
import sys

import frameworks
import torch
import torch.distributed as dist
from torch.utils.data import BatchSampler, DistributedSampler, RandomSampler, SequentialSampler
from torchdata.stateful_dataloader.sampler import StatefulDistributedSampler
from zcache import follow

DATA, BATCH = range(64), 4
SAMPLERS = {
    "distributed": lambda: DistributedSampler(DATA),
    "stateful": lambda: StatefulDistributedSampler(DATA),
    "undivided": lambda: DistributedSampler(DATA, num_replicas=1, rank=0),
    "random": lambda: RandomSampler(DATA),
    "sequential": lambda: SequentialSampler(DATA),
}
CASES = {
    "ddp": ["distributed", "stateful", "batches of distributed"],
    "lightning": ["distributed", "stateful", "random", "sequential", "batches of distributed"],
    "accelerate": ["undivided", "random", "batches of undivided", "batches of random"],
    "trainer": ["undivided", "random"],
}


def loader_arguments(case):
    sampler, paths = SAMPLERS[case.split()[-1]](), ["/no/file"] * len(DATA)
    if case.startswith("batches"):
        return {"batch_sampler": follow(BatchSampler(sampler, BATCH, False), paths, sys.argv[2])}
    return {"sampler": follow(sampler, paths, sys.argv[2]), "batch_size": BATCH}


def main():
    dist.init_process_group("gloo")
    result = {}
    for case in CASES[sys.argv[1]]:
        torch.manual_seed(dist.get_rank())
        epochs = getattr(frameworks, sys.argv[1])(len(DATA), loader_arguments(case))
        result[case] = [[sample for step in epoch for batch in step for sample in batch] for epoch in epochs]
    print(json.dumps(result))
    dist.destroy_process_group()


if __name__ == "__main__":
    main()
