# SPDX-License-Identifier: Apache-2.0
"""The data sets of tests/bench/first-epoch, which runs this file in an environment that has their libraries.

    make NAME MIB DIRECTORY        writes a data set
    read NAME MIB DIRECTORY...     prints the seconds of an epoch, which the directories share as ranks"""

import concurrent.futures
import functools
import multiprocessing
import os
import pathlib
import random
import sys
import time
import warnings
from collections.abc import Callable
from typing import Any

import av
import h5py
import loaders
import numpy as np
import torch
from PIL import Image

WORKERS, BATCH, STEP_SECONDS, SAMPLES_PER_MIB = 4, 8, 0.004, 8
LARGE = {"open-table": "h5", "table": "h5", "clips": "mp4", "tokens": "bin"}
# The files of sample i.
LAYOUTS: dict[str, Callable[[int], list[str]]] = {
    "flat": lambda i: [f"{i:06}.jpg"],
    "classes": lambda i: [f"{i // 100}/{i}.jpg"],
    "labels": lambda i: [f"images/{i}.jpg", f"labels/{i}.txt"],
    "chapters": lambda i: [f"{i // 75}/{i // 25}/{i}.jpg"],
    "hashed": lambda i: [f"{i % 32:02x}/{i // 32 % 32:02x}/{i}.jpg"],
    "cases": lambda i: [f"{i}/image.jpg", f"{i}/mask.jpg"],
    "metrics": lambda i: [f"{i:04}/out/{name}" for name in ("adapter.pt", "config.txt", "metrics.txt")],
    "days": lambda i: [f"{i // 24:03}/{i % 24:02}/part.dat"],
    "rank": lambda i: [f"{i:05}/{kind}/0.dat" for kind in ("image", "mask")],
}
LAYOUTS |= {"subset": LAYOUTS["flat"], "nodes": LAYOUTS["classes"]}
IN_ORDER = {"metrics", "days", "rank"}
SIZES = {".txt": 2 << 10, ".dat": 100_000, ".pt": 3 << 20}


def all_samples(name: str, mib: int) -> list[list[str]]:
    if name in LARGE:
        files = max(mib * loaders.MIB // loaders.SIZE, 1)
        return [[f"{i % files:03}.{LARGE[name]}"] for i in range(mib * SAMPLES_PER_MIB)]
    return [LAYOUTS[name](i) for i in range(mib // 4 if name == "metrics" else mib * SAMPLES_PER_MIB)]


def make(name: str, mib: int, root: pathlib.Path) -> None:
    makers = {".h5": loaders.make_slices, ".mp4": loaders.make_clips, ".bin": loaders.make_tokens}
    for path in {root / key for sample in all_samples(name, mib) for key in sample}:
        path.parent.mkdir(parents=True, exist_ok=True)
        if path.suffix in makers:
            makers[path.suffix](os.fspath(path))
        else:
            path.write_bytes(loaders.jpeg(128) if path.suffix == ".jpg" else os.urandom(SIZES[path.suffix]))


@functools.cache
def kept_open(path: pathlib.Path) -> Any:
    return h5py.File(path, "r", locking=False)


def decode(name: str, path: pathlib.Path) -> None:
    if name == "open-table":
        random.choice(kept_open(path)["frames"]).sum()
    elif name == "table":
        with h5py.File(path, "r", locking=False) as table:
            random.choice(table["frames"]).sum()
    elif name == "clips":
        with av.open(os.fspath(path)) as video:
            video.seek(random.randrange(video.duration * 9 // 10))
            next(video.decode(video=0))
    elif name == "tokens":
        tokens = np.memmap(path, dtype=np.uint16, mode="r")
        tokens[random.randrange(len(tokens) - 4096):][:4096].sum()
    elif path.suffix == ".jpg":
        with Image.open(path) as image:
            image.load()
    elif path.suffix != ".pt":
        path.read_bytes()


def load_batch(name: str, root: pathlib.Path, batch: list[list[str]]) -> int:
    for sample in batch:
        for key in sample:
            decode(name, root / key)
        time.sleep(STEP_SECONDS)
    return len(batch)


def run_rank(name: str, root: pathlib.Path, samples: list[list[str]]) -> None:
    torch.manual_seed(1)  # also seeds `random` in the workers
    loader = torch.utils.data.DataLoader(samples, batch_size=BATCH, num_workers=WORKERS,
                                         collate_fn=functools.partial(load_batch, name, root))
    assert sum(loader) == len(samples)


def epoch(name: str, mib: int, roots: list[pathlib.Path]) -> float:
    samples = all_samples(name, mib)
    if name not in IN_ORDER:
        random.Random(1).shuffle(samples)
    samples = {"days": samples[:len(samples) // 12], "rank": samples[::8], "subset": samples[::8]}.get(name, samples)
    shares = [samples[rank::len(roots)] for rank in range(len(roots))]
    began = time.monotonic()
    with concurrent.futures.ProcessPoolExecutor(len(roots), multiprocessing.get_context("fork")) as ranks:
        list(ranks.map(functools.partial(run_rank, name), roots, shares))
    return time.monotonic() - began


def main() -> None:
    action, name, mib, *roots = sys.argv[1:]
    warnings.filterwarnings("ignore", "This DataLoader will create")  # more workers than cores
    if action == "make":
        make(name, int(mib), pathlib.Path(roots[0]))
    else:
        print(epoch(name, int(mib), [pathlib.Path(root) for root in roots]))


if __name__ == "__main__":
    main()
