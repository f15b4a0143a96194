# SPDX-License-Identifier: Apache-2.0
"""Runs jobs of result_jobs.py on four ranks with each sampler, and prints their losses and predictions as JSON.

The output maps the job, the sampler and the starting point to a list with each rank's results. A training runs from the
start, and then from each of its checkpoints, with the ranks on other nodes. The ranks are forked, so that they share
the cost of the imports."""

import argparse
import dataclasses
import importlib
import json
import os
import tempfile
from pathlib import Path

import result_jobs
import torch
import torch.distributed as dist
from result_jobs import BATCH, Run
from torch.utils.data import DistributedSampler
from zcache import LocalitySampler, follow

SAMPLERS = ["plain", "followed plain", "locality", "followed locality"]
IMPORTS = {"lightning": "lightning", "accelerate": "accelerate", "trainer": "transformers.trainer",
           "pipeline": "torch.distributed.pipelining", "tensor": "torch.distributed.tensor.parallel"}


@dataclasses.dataclass
class Files:
    """A data set whose files each contain four inputs and a label."""

    paths: list
    kind: str

    def __len__(self):
        return len(self.paths)

    def __getitem__(self, index):
        values = torch.tensor(list(self.paths[index].read_bytes())) / 255
        return {"inputs": values[:4], "labels": values[4:]}

    def sampler(self, batch_size=BATCH, shuffle=True, group=None, all_ranks=False):
        if self.kind.endswith("locality"):
            sampler = LocalitySampler(self, self.paths, batch_size, shuffle=shuffle, group=group, all_ranks=all_ranks)
        elif all_ranks:
            sampler = DistributedSampler(self, 1, 0, shuffle)
        else:
            sampler = DistributedSampler(self, dist.get_world_size(group), dist.get_rank(group), shuffle)
        return follow(sampler, self.paths) if self.kind.startswith("followed") else sampler


def run_job(job, kind, mounts, directory):
    results = {}
    for shift, start in enumerate([None] if job.endswith("inference") else [None, *result_jobs.CHECKPOINTS]):
        mount = mounts[(dist.get_rank() + shift) % len(mounts)]
        run = Run(Files(sorted(mount.iterdir()), kind), directory, start)
        predictions = getattr(result_jobs, job)(run)
        ranks = results[start or "start"] = [None] * len(mounts)
        dist.all_gather_object(ranks, {"losses": run.losses, "predictions": predictions.flatten().tolist()})
    return results


def run_rank(rank, args, work):
    os.environ.update(RANK=str(rank), LOCAL_RANK=str(rank), WORLD_SIZE="4", LOCAL_WORLD_SIZE="4")
    dist.init_process_group("gloo")
    results = {job: {kind: run_job(job, kind, args.mounts, Path(work, job, kind)) for kind in SAMPLERS}
               for job in args.jobs}
    if rank == 0:
        Path(work, "results").write_text(json.dumps(results), "ascii")
    dist.barrier()


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("mounts", type=Path, nargs=4)
    parser.add_argument("jobs", nargs="+")
    args = parser.parse_args()
    for word in IMPORTS.keys() & {job.split("_")[0] for job in args.jobs}:
        importlib.import_module(IMPORTS[word])
    torch.set_default_dtype(torch.float64)
    with tempfile.TemporaryDirectory(dir=os.getcwd()) as work:
        torch.multiprocessing.start_processes(run_rank, (args, work), 4, start_method="fork")
        print(Path(work, "results").read_text("ascii"))


if __name__ == "__main__":
    main()
