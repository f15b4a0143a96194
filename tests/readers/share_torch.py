# SPDX-License-Identifier: Apache-2.0
"""share_torch.py PLACE RANK NODES: one node of a distributed PyTorch job, which reads its share of the files in each
epoch.

PLACE is a directory, or s3://BUCKET/PREFIX to use the S3 connector for PyTorch. Each input line is the number of an
epoch to run. After the epoch, the program prints a line of JSON with the time, the number of files and the sum of their
CRC-32 values. The ranks join in an all-reduce after each step.

Variables: WORKERS is the number of the DataLoader's workers, and RENDEZVOUS a new file that the ranks share. If
LOCALITY is set, it names the zcache program, and the job uses zcache.LocalitySampler."""

import json
import multiprocessing
import os
import sys
import time
import zlib

import torch
import torch.distributed as dist
from torch.utils.data import DataLoader, Dataset, DistributedSampler
from zcache import LocalitySampler

BATCH = 8


class Files(Dataset):
    def __init__(self, folder):
        self.paths = sorted(os.path.join(top, name) for top, _, names in os.walk(folder) for name in names)

    def __len__(self):
        return len(self.paths)

    def __getitem__(self, i):
        with open(self.paths[i], "rb") as f:
            return zlib.crc32(f.read())


def crc(reader):
    return zlib.crc32(reader.read())


def dataset(place):
    if not place.startswith("s3://"):
        return Files(place)
    from s3torchconnector import S3ClientConfig, S3MapDataset
    return S3MapDataset.from_prefix(place, region=os.environ["AWS_REGION"], endpoint=os.environ["AWS_ENDPOINT_URL"],
                                    transform=crc, s3client_config=S3ClientConfig(force_path_style=True))


def sampler(files):
    if program := os.environ.get("LOCALITY"):
        return LocalitySampler(files, files.paths, BATCH, command=program)
    return DistributedSampler(files)


def main():
    place, rank, nodes = sys.argv[1], int(sys.argv[2]), int(sys.argv[3])
    loader = None
    out = os.fdopen(os.dup(1), "w")
    os.dup2(2, 1)  # keep the S3 connector's warnings out of the JSON stream
    dist.init_process_group("gloo", "file://" + os.environ["RENDEZVOUS"], rank=rank, world_size=nodes)
    print("ready", file=out, flush=True)
    for line in sys.stdin:
        began = time.monotonic()
        if not loader:
            files = dataset(place)
            loader = DataLoader(files, BATCH, sampler=sampler(files), num_workers=int(os.environ["WORKERS"]),
                                persistent_workers=True)
        loader.sampler.set_epoch(int(line))
        sums = []
        for batch in loader:
            sums += batch.tolist()
            dist.all_reduce(torch.ones(1))
        print(json.dumps({"seconds": time.monotonic() - began, "files": len(sums), "sum": sum(sums)}), file=out,
              flush=True)


if __name__ == "__main__":
    multiprocessing.set_start_method("fork")  # so that no epoch includes the start of a fork server
    main()
