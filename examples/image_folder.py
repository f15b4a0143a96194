#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Trains an image classifier on one node, saves a checkpoint after each epoch, and resumes from the newest one.

    zcache mount --frozen=/data --writable=/out /data=s3://my-bucket/imagenet /out=s3://my-bucket/runs /mnt/job
    python image_folder.py /mnt/job/data/train /mnt/job/out/first
"""

import argparse
import json
import os
import subprocess
import time
from pathlib import Path
from typing import Any

import torch
from torch import nn
from torch.utils.data import DataLoader
from torchvision import transforms
from torchvision.datasets import ImageFolder


def save(state: dict[str, Any], directory: Path, number: int) -> None:
    """Stores a checkpoint, and then deletes all but the newest two."""
    path = directory / f"checkpoint-{number:09}.pt"
    with open(f"{path}.tmp", "wb") as file:
        torch.save(state, file)
    os.replace(f"{path}.tmp", path)  # returns when the store has the file
    for old in sorted(directory.glob("checkpoint-*.pt"))[:-2]:
        old.unlink()


def load_newest(directory: Path) -> dict[str, Any] | None:
    paths = sorted(directory.glob("checkpoint-*.pt"))
    return torch.load(paths[-1], map_location="cpu") if paths else None


def downloaded_bytes(path: Path) -> int:
    """Returns the number of bytes that the mount which contains `path` has downloaded."""
    while not path.is_mount():
        path = path.parent
    return json.loads(subprocess.check_output(["zcache", "status", "--json", path]))["backend"]["bytes"]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("data", type=Path, help="a directory in a mount, with one subdirectory per class")
    parser.add_argument("output", type=Path, help="the directory of the checkpoints")
    parser.add_argument("--epochs", type=int, default=3)
    parser.add_argument("--workers", type=int, default=min(8, os.cpu_count() or 1))
    args = parser.parse_args()

    transform = transforms.Compose([transforms.Resize((32, 32)), transforms.ToTensor()])
    data = ImageFolder(str(args.data), transform)
    loader = DataLoader(data, batch_size=32, shuffle=True, num_workers=args.workers)

    device = "cuda" if torch.cuda.is_available() else "cpu"
    model = nn.Sequential(nn.Flatten(), nn.Linear(3 * 32 * 32, len(data.classes))).to(device)  # put your model here
    optimizer = torch.optim.Adam(model.parameters())

    args.output.mkdir(parents=True, exist_ok=True)
    finished = 0
    if state := load_newest(args.output):
        model.load_state_dict(state["model"])
        optimizer.load_state_dict(state["optimizer"])
        finished = state["epoch"]
        print(f"resuming after epoch {finished}")

    for epoch in range(finished + 1, args.epochs + 1):
        start, before = time.monotonic(), downloaded_bytes(args.data.resolve())
        for images, labels in loader:
            optimizer.zero_grad()
            nn.functional.cross_entropy(model(images.to(device)), labels.to(device)).backward()
            optimizer.step()
        seconds, downloaded = time.monotonic() - start, downloaded_bytes(args.data.resolve()) - before
        save({"model": model.state_dict(), "optimizer": optimizer.state_dict(), "epoch": epoch}, args.output, epoch)
        print(f"epoch {epoch}: {seconds:.1f} s, downloaded {downloaded:,} bytes", flush=True)


if __name__ == "__main__":
    main()
