# SPDX-License-Identifier: Apache-2.0
"""shard_job.py ARGUMENTS...: one rank of examples/shards.py, which is compared with a single process.

After each epoch, rank 0 prints a line of JSON. It has the labels that each rank has read, and the largest difference of
any rank's parameters from those of one process that trains on the same batches.

Variables: LIBRARIES lists further directories of packages. With ACCELERATE, that library prepares the model and the
optimizer."""

import copy
import itertools
import json
import os
import sys
from pathlib import Path

import torch
import torch.distributed as dist
from torch.nn.functional import cross_entropy
from torch.nn.utils import parameters_to_vector

sys.path += [str(Path(__file__).resolve().parents[2] / "examples"), *os.environ["LIBRARIES"].split(":")]
import shards

torch.set_default_dtype(torch.float64)  # also in workers that import this program


class ComparedEpochs:
    def __init__(self):
        self.train_epoch, self.job = shards.train_epoch, None

    def __call__(self, model, optimizer, loader, device):
        if not self.job:
            self.single = copy.deepcopy(model.module)
            self.optimizer, self.job = torch.optim.Adam(self.single.parameters()), (model, optimizer)
            if os.environ.get("ACCELERATE"):
                from accelerate import Accelerator
                network = copy.deepcopy(model.module)
                self.job = Accelerator(cpu=True).prepare(network, torch.optim.Adam(network.parameters()))
        own, ranks = list(loader), [None] * dist.get_world_size()
        count = self.train_epoch(*self.job, own, device)
        dist.all_gather_object(ranks, own)
        for step in itertools.zip_longest(*ranks):
            self.optimizer.zero_grad()
            losses = [cross_entropy(self.single(batch["pixels"]), batch["label"]) for batch in step if batch]
            torch.stack(losses).mean().backward()
            self.optimizer.step()
        ours, theirs = (parameters_to_vector(each.parameters()).detach() for each in (self.job[0], self.single))
        dist.all_reduce(difference := (ours - theirs).abs().max(), dist.ReduceOp.MAX)
        if dist.get_rank() == 0:
            labels = [[label for batch in batches for label in batch["label"].tolist()] for batches in ranks]
            print(json.dumps({"labels": labels, "steps": list(map(len, ranks)), "difference": difference.item()}))
        return count


if __name__ == "__main__":
    shards.train_epoch = ComparedEpochs()
    shards.main()
