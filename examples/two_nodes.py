#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Trains on the nodes of a zcache cluster, and saves on SIGTERM. The same commands resume at the newest checkpoint.

Run these commands on both nodes, with --node_rank 1 on the second:

    zcache mount --join node1,node2 --cluster-key cluster.key --frozen=/data --writable=/out \\
        /data=s3://my-bucket/imagenet /out=s3://my-bucket/runs /mnt/job
    torchrun --nnodes 2 --node_rank 0 --master_addr node1 --nproc_per_node 1 \\
        two_nodes.py /mnt/job/data/train /mnt/job/out/second
"""

import argparse
import os
import signal
import sys
import time
from collections.abc import Iterable, Iterator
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


class Preemption:
    """Stops all ranks after the same step, once any of them has received SIGTERM."""

    def __init__(self) -> None:
        self.signalled = self.stops = False
        self.group = dist.new_group(backend="gloo")  # so that the vote does not wait for the GPU
        # A handler can run in the middle of an optimizer step, so it must not save.
        signal.signal(signal.SIGTERM, lambda *_: setattr(self, "signalled", True))

    def vote(self) -> bool:
        votes = torch.tensor([int(self.signalled)])
        dist.all_reduce(votes, group=self.group)
        self.stops = bool(votes)
        return self.stops

    def batches(self, loader: Iterable[Any]) -> Iterator[Any]:
        """The loader must have the context "forkserver" or "spawn". With "fork", the death of a worker raises an
        exception wherever the training happens to be."""
        try:
            for batch in loader:
                if self.vote():
                    return
                yield batch
        except Exception:  # torchrun sends SIGTERM to the loader's workers too
            time.sleep(1)  # a scheduler may signal them first
            if not self.signalled:
                raise
            self.vote()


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

    preemption, saved = Preemption(), step
    with zcache.background_saver(args.output) as save:
        def checkpoint() -> None:
            nonlocal saved
            if dist.get_rank() == 0 and step > saved:
                save({"model": model.state_dict(), "optimizer": optimizer.state_dict(), "step": step}, step)
                print(f"uploading step {step}", flush=True)
                saved = step

        for epoch in range(step // len(batches), args.epochs):
            sampler.set_epoch(epoch)
            remaining = list(batches)[step % len(batches):]  # skips finished steps without reading their files
            loader = DataLoader(data, batch_sampler=remaining, num_workers=args.workers,
                                multiprocessing_context="forkserver" if args.workers else None)
            for images, labels in preemption.batches(loader):
                optimizer.zero_grad()
                nn.functional.cross_entropy(model(images.to(device)), labels.to(device)).backward()
                optimizer.step()
                step += 1
                if step % args.save_every == 0:
                    checkpoint()
            if preemption.stops:
                break
        checkpoint()
    dist.barrier()  # torchrun would end rank 0 during its upload if another rank exited
    dist.destroy_process_group()
    if preemption.stops:
        print(f"stopped after step {step}", flush=True)
        sys.exit(128 + signal.SIGTERM)  # tells a scheduler that the job is not finished


if __name__ == "__main__":
    main()
