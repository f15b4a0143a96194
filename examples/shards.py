#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Trains an image classifier on shards, in one process or under torchrun. Each rank keeps its shards in all epochs.

WebDataset reads tar files, in which each sample is a NAME.jpg and a NAME.cls. Hugging Face datasets streams Parquet
files with the columns "image" and "label".

    pip install webdataset    # or datasets
    zcache mount --frozen s3://my-bucket/shards /mnt/data
    torchrun --nproc_per_node 2 shards.py /mnt/data --classes 1000
"""

import argparse
import os
import time
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import numpy
import torch
import torch.distributed as dist
import zcache
from torch import nn
from torch.utils.data import DataLoader


def transform(sample: dict[str, Any]) -> dict[str, Any]:
    pixels = numpy.array(sample["image"].convert("RGB").resize((32, 32)))
    return {"pixels": torch.from_numpy(pixels) / 255, "label": sample["label"]}


def tar_samples(shards: list[str]) -> Any:
    import webdataset

    # The shards are plain paths, so WebDataset needs neither a "pipe:" command nor its own cache_dir.
    data = webdataset.WebDataset(shards, nodesplitter=webdataset.split_by_node, shardshuffle=len(shards),
                                 detshuffle=True, empty_check=False).shuffle(1000)
    return data.decode("pil").rename(image="jpg", label="cls").map(transform)


def parquet_samples(shards: list[str]) -> Any:
    import datasets

    data = datasets.load_dataset("parquet", data_files=shards, split="train", streaming=True)
    data = data.shard(dist.get_world_size(), dist.get_rank()).shuffle(seed=0, buffer_size=1000)
    return data.map(transform, remove_columns="image")


def train_epoch(model: nn.Module, optimizer: torch.optim.Optimizer, loader: Iterable[Any], device: str) -> int:
    """Returns the number of samples of all ranks."""
    samples = torch.tensor(0, device=device)
    for batch, weight in zcache.in_lockstep(loader, device):
        optimizer.zero_grad()
        loss = nn.functional.cross_entropy(model(batch["pixels"].to(device)), batch["label"].to(device))
        (weight * loss).backward()
        optimizer.step()
        samples += len(batch["label"]) if weight else 0
    dist.all_reduce(samples)
    return int(samples)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("data", type=Path, help="a directory with at least one shard per rank")
    parser.add_argument("--classes", type=int, required=True)
    parser.add_argument("--epochs", type=int, default=3)
    parser.add_argument("--workers", type=int, default=4)
    args = parser.parse_args()
    shards = sorted(map(str, args.data.glob("*.tar"))) or sorted(map(str, args.data.glob("*.parquet")))
    if len(shards) < int(os.environ.get("WORLD_SIZE", "1")):
        parser.error(f"{args.data} needs a .tar or .parquet file for each rank, but has {len(shards)}")

    device, backend = ("cuda", "nccl") if torch.cuda.is_available() else ("cpu", "gloo")
    if device == "cuda":
        torch.cuda.set_device(int(os.environ.get("LOCAL_RANK", "0")))
    if "WORLD_SIZE" in os.environ:
        dist.init_process_group(backend)
    else:
        dist.init_process_group(backend, store=dist.HashStore(), rank=0, world_size=1)

    data = tar_samples(shards) if shards[0].endswith(".tar") else parquet_samples(shards)
    # WebDataset counts the epochs in its workers, so new workers would repeat the order of the shards.
    loader = DataLoader(data, batch_size=32, num_workers=args.workers, persistent_workers=args.workers > 0)
    network = nn.Sequential(nn.Flatten(), nn.Linear(3 * 32 * 32, args.classes))  # put your model here
    model = nn.parallel.DistributedDataParallel(network.to(device))
    optimizer = torch.optim.Adam(model.parameters())

    for epoch in range(1, args.epochs + 1):
        if hasattr(data, "set_epoch"):
            data.set_epoch(epoch)
        start = time.monotonic()
        samples = train_epoch(model, optimizer, loader, device)
        if dist.get_rank() == 0:
            print(f"epoch {epoch}: {time.monotonic() - start:.1f} s, {samples} samples", flush=True)
    dist.barrier()
    dist.destroy_process_group()


if __name__ == "__main__":
    main()
