#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Trains on the nodes of a zcache cluster. After a kill, the same commands resume at the newest checkpoint's step.

Run these commands on both nodes, with --node_rank 1 on the second:

    zcache mount --join node1,node2 --cluster-key cluster.key --frozen=/data --writable=/out \\
        /data=s3://my-bucket/imagenet /out=s3://my-bucket/runs /mnt/job
    torchrun --nnodes 2 --node_rank 0 --master_addr node1 --nproc_per_node 1 \\
        two_nodes.py /mnt/job/data/train /mnt/job/out/second
"""

import argparse
import os
from pathlib import Path
from typing import Any

import torch
import torch.distributed as dist
import zcache
from torch import nn
from torch.utils.data import BatchSampler, DataLoader
from torchvision import transforms
from torchvision.datasets import ImageFolder

BATCH_SIZE = 32


def load_newest(directory: Path) -> dict[str, Any] | None:
    """Lets rank 0 choose the checkpoint, so that all ranks resume from the same one."""
    newest = [""]
    if dist.get_rank() == 0:
        newest = [path.name if (path := zcache.newest_checkpoint(directory)) else ""]
    dist.broadcast_object_list(newest, src=0)
    return torch.load(directory / newest[0], map_location="cpu") if newest[0] else None


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("data", type=Path, help="a directory in a mount, with one subdirectory per class")
    parser.add_argument("output", type=Path, help="a directory for checkpoints only")
    parser.add_argument("--epochs", type=int, default=3)
    parser.add_argument("--workers", type=int, default=4)
    parser.add_argument("--save-every", type=int, default=100, metavar="STEPS")
    args = parser.parse_args()

    device = "cuda" if torch.cuda.is_available() else "cpu"
    if device == "cuda":
        torch.cuda.set_device(int(os.environ["LOCAL_RANK"]))
    dist.init_process_group("nccl" if device == "cuda" else "gloo")

    transform = transforms.Compose([transforms.Resize((32, 32)), transforms.ToTensor()])
    data = ImageFolder(str(args.data), transform)
    paths = [path for path, _ in data.samples]
    sampler = zcache.LocalitySampler(data, paths, batch_size=BATCH_SIZE, seed=0)
    batches = BatchSampler(sampler, BATCH_SIZE, drop_last=False)

    network = nn.Sequential(nn.Flatten(), nn.Linear(3 * 32 * 32, len(data.classes)))  # put your model here
    model = nn.parallel.DistributedDataParallel(network.to(device))
    optimizer = torch.optim.Adam(model.parameters())

    step = 0
    if state := load_newest(args.output):
        model.load_state_dict(state["model"])
        optimizer.load_state_dict(state["optimizer"])
        step = state["step"]
        print(f"rank {dist.get_rank()}: resuming after step {step}", flush=True)

    with zcache.background_saver(args.output) as save:
        for epoch in range(step // len(batches), args.epochs):
            sampler.set_epoch(epoch)
            remaining = list(batches)[step % len(batches):]  # skips finished steps without reading their files
            for images, labels in DataLoader(data, batch_sampler=remaining, num_workers=args.workers):
                optimizer.zero_grad()
                nn.functional.cross_entropy(model(images.to(device)), labels.to(device)).backward()
                optimizer.step()
                step += 1
                if dist.get_rank() == 0 and (step % args.save_every == 0 or step == args.epochs * len(batches)):
                    state = {"model": model.state_dict(), "optimizer": optimizer.state_dict(), "step": step}
                    save(state, step)
                    print(f"uploading step {step}", flush=True)
    dist.barrier()
    dist.destroy_process_group()


if __name__ == "__main__":
    main()
