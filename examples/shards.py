#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Trains an image classifier on WebDataset shards: tar files in which each sample is a NAME.jpg and a NAME.cls.

    pip install webdataset
    zcache mount --frozen s3://my-bucket/shards /mnt/data
    python shards.py /mnt/data --classes 1000
"""

import argparse
import time
from pathlib import Path

import torch
import webdataset
from torch import nn
from torch.utils.data import DataLoader
from torchvision import transforms


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("data", type=Path, help="a directory with at least one shard per worker")
    parser.add_argument("--classes", type=int, required=True)
    parser.add_argument("--epochs", type=int, default=3)
    parser.add_argument("--workers", type=int, default=4)
    args = parser.parse_args()

    transform = transforms.Compose([transforms.Resize((32, 32)), transforms.ToTensor()])
    # The shards are plain paths, so WebDataset needs neither a "pipe:" command nor its own cache_dir.
    shards = sorted(str(path) for path in args.data.glob("*.tar"))
    if not shards:
        parser.error(f"{args.data} contains no .tar files")
    data = webdataset.WebDataset(shards, shardshuffle=len(shards)).shuffle(1000)
    data = data.decode("pil").to_tuple("jpg", "cls").map_tuple(transform, int)
    loader = DataLoader(data, batch_size=32, num_workers=args.workers)

    device = "cuda" if torch.cuda.is_available() else "cpu"
    model = nn.Sequential(nn.Flatten(), nn.Linear(3 * 32 * 32, args.classes)).to(device)  # put your model here
    optimizer = torch.optim.Adam(model.parameters())

    for epoch in range(1, args.epochs + 1):
        start, samples = time.monotonic(), 0
        for images, labels in loader:
            optimizer.zero_grad()
            nn.functional.cross_entropy(model(images.to(device)), labels.to(device)).backward()
            optimizer.step()
            samples += len(labels)
        print(f"epoch {epoch}: {time.monotonic() - start:.1f} s, {samples} samples", flush=True)


if __name__ == "__main__":
    main()
