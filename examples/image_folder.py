#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Trains an image classifier on one node, saves a checkpoint after each epoch, and resumes from the newest one.

    zcache mount --frozen=/data --writable=/out /data=s3://my-bucket/imagenet /out=s3://my-bucket/runs /mnt/job
    python image_folder.py /mnt/job/data/train /mnt/job/out/first
"""

import argparse
import json
import os
import shutil
import subprocess
import time
from pathlib import Path

import torch
import zcache
from torch import nn
from torch.utils.data import DataLoader
from torchvision import transforms
from torchvision.datasets import ImageFolder


def downloaded_bytes(path: Path) -> int | None:
    """Returns the bytes that the zcache mount at or above `path` has downloaded, or None without such a mount."""
    if not shutil.which("zcache"):
        return None
    path = path.resolve()
    while not path.is_mount():
        path = path.parent
    status = subprocess.run(["zcache", "status", "--json", path], capture_output=True, check=False)
    return json.loads(status.stdout)["backend"]["bytes"] if status.stdout else None


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("data", type=Path, help="a directory with one subdirectory per class")
    parser.add_argument("output", type=Path, help="a directory for checkpoints only")
    parser.add_argument("--epochs", type=int, default=3)
    parser.add_argument("--workers", type=int, default=min(8, os.cpu_count() or 1))
    args = parser.parse_args()

    transform = transforms.Compose([transforms.Resize((32, 32)), transforms.ToTensor()])
    data = ImageFolder(str(args.data), transform)
    loader = DataLoader(data, batch_size=32, shuffle=True, num_workers=args.workers)

    device = "cuda" if torch.cuda.is_available() else "cpu"
    model = nn.Sequential(nn.Flatten(), nn.Linear(3 * 32 * 32, len(data.classes))).to(device)  # put your model here
    optimizer = torch.optim.Adam(model.parameters())

    finished = 0
    if newest := zcache.newest_checkpoint(args.output):
        state = torch.load(newest, map_location="cpu")
        model.load_state_dict(state["model"])
        optimizer.load_state_dict(state["optimizer"])
        finished = state["epoch"]
        print(f"resuming after epoch {finished}")

    with zcache.background_saver(args.output) as save:
        for epoch in range(finished + 1, args.epochs + 1):
            start, before = time.monotonic(), downloaded_bytes(args.data)
            for images, labels in loader:
                optimizer.zero_grad()
                nn.functional.cross_entropy(model(images.to(device)), labels.to(device)).backward()
                optimizer.step()
            seconds, after = time.monotonic() - start, downloaded_bytes(args.data)
            save({"model": model.state_dict(), "optimizer": optimizer.state_dict(), "epoch": epoch}, epoch)
            downloaded = "" if before is None or after is None else f", downloaded {after - before:,} bytes"
            print(f"epoch {epoch}: {seconds:.1f} s{downloaded}", flush=True)


if __name__ == "__main__":
    main()
