# SPDX-License-Identifier: Apache-2.0
"""The PyTorch job of tests/bench/grid, whose arguments are the place of each rank's data: a directory or an S3 URL.

The ranks form a process group, read one shuffled epoch with DistributedSampler and DataLoader, and all-reduce after
each batch. The output is the seconds of the epoch, and the sum of the samples' checksums."""

import multiprocessing
import os
import pathlib
import sys
import tempfile
import time
import warnings
import zlib
from typing import Any

import torch
import torch.distributed as dist
from torch.utils.data import DataLoader, Dataset, DistributedSampler

WORKERS, BATCH = 4, 8


class Files(Dataset):
    def __init__(self, root: str) -> None:
        self.paths = sorted(pathlib.Path(parent, name) for parent, _, names in os.walk(root) for name in names)

    def __len__(self) -> int:
        return len(self.paths)

    def __getitem__(self, index: int) -> int:
        return zlib.crc32(self.paths[index].read_bytes())


def data_set(place: str) -> Any:
    if not place.startswith("s3://"):
        return Files(place)
    from s3torchconnector import S3ClientConfig, S3MapDataset
    return S3MapDataset.from_prefix(place, region=os.environ["AWS_REGION"], endpoint=os.environ["AWS_ENDPOINT_URL"],
                                    transform=lambda reader: zlib.crc32(reader.read()),
                                    s3client_config=S3ClientConfig(force_path_style=True))


def run_rank(rank: int, places: list[str], meeting: str) -> None:
    dist.init_process_group("gloo", init_method=f"file://{meeting}/group", rank=rank, world_size=len(places))
    samples = data_set(places[rank])
    loader = DataLoader(samples, BATCH, sampler=DistributedSampler(samples), num_workers=WORKERS, collate_fn=sum)
    dist.barrier()
    began, total = time.monotonic(), 0
    for checksums in loader:
        step = torch.tensor(checksums)
        dist.all_reduce(step)
        total += int(step)
    if rank == 0:
        print(time.monotonic() - began, total, flush=True)


if __name__ == "__main__":
    multiprocessing.set_start_method("fork")  # so that no epoch includes the start of a fork server
    warnings.filterwarnings("ignore", "This DataLoader will create")
    os.environ["GLOO_SOCKET_IFNAME"] = "lo"
    torch.set_num_threads(1)
    with tempfile.TemporaryDirectory() as directory:
        given = sys.argv[1:]
        torch.multiprocessing.start_processes(run_rank, (given, directory), len(given), start_method="fork")
