# SPDX-License-Identifier: Apache-2.0
"""The data sets of tests/bench/first-epoch, which runs this file in a new process for each epoch.

    make NAME MIB DIRECTORY    writes a data set
    read NAME MIB DIRECTORY    prints the seconds of an epoch"""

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

import h5py
import loaders
import numpy as np
import torch
from PIL import Image

WORKERS, BATCH, STEP_SECONDS, SAMPLES_PER_MIB, PART_BYTES = 4, 8, 0.004, 8, 100_000
LARGE = {"open-table": "h5", "tokens": "bin"}
# The file of sample i.
LAYOUTS: dict[str, Callable[[int], str]] = {
    "classes": lambda i: f"{i // 100}/{i}.jpg",
    "days": lambda i: f"{i // 24:03}/{i % 24:02}/part.dat",
    "subset": lambda i: f"{i:06}.jpg",
}


def all_samples(name: str, mib: int) -> list[str]:
    if name in LARGE:
        files = max(mib * loaders.MIB // loaders.SIZE, 1)
        return [f"{i % files:03}.{LARGE[name]}" for i in range(mib * SAMPLES_PER_MIB)]
    return [LAYOUTS[name](i) for i in range(mib * SAMPLES_PER_MIB)]


def make(name: str, mib: int, root: pathlib.Path) -> None:
    makers = {".h5": loaders.make_slices, ".bin": loaders.make_tokens}
    for path in {root / key for key in all_samples(name, mib)}:
        path.parent.mkdir(parents=True, exist_ok=True)
        if path.suffix in makers:
            makers[path.suffix](os.fspath(path))
        else:
            path.write_bytes(loaders.jpeg(128) if path.suffix == ".jpg" else os.urandom(PART_BYTES))


@functools.cache
def kept_open(path: pathlib.Path) -> Any:
    return h5py.File(path, "r", locking=False)


def decode(path: pathlib.Path) -> None:
    if path.suffix == ".h5":
        random.choice(kept_open(path)["frames"]).sum()
    elif path.suffix == ".bin":
        tokens = np.memmap(path, dtype=np.uint16, mode="r")
        tokens[random.randrange(len(tokens) - 4096):][:4096].sum()
    elif path.suffix == ".jpg":
        with Image.open(path) as image:
            image.load()
    else:
        path.read_bytes()


def load_batch(root: pathlib.Path, batch: list[str]) -> int:
    for key in batch:
        decode(root / key)
        time.sleep(STEP_SECONDS)
    return len(batch)


def epoch(name: str, mib: int, root: pathlib.Path) -> float:
    samples = all_samples(name, mib)
    if name != "days":
        random.Random(1).shuffle(samples)
    samples = {"days": samples[:len(samples) // 12], "subset": samples[::8]}.get(name, samples)
    began = time.monotonic()
    torch.manual_seed(1)  # also seeds `random` in the workers
    loader = torch.utils.data.DataLoader(samples, batch_size=BATCH, num_workers=WORKERS,
                                         collate_fn=functools.partial(load_batch, root))
    assert sum(loader) == len(samples)
    return time.monotonic() - began


def main() -> None:
    action, name, mib, root = sys.argv[1:]
    warnings.filterwarnings("ignore", "This DataLoader will create")  # more workers than cores
    if action == "make":
        make(name, int(mib), pathlib.Path(root))
    else:
        print(epoch(name, int(mib), pathlib.Path(root)))


if __name__ == "__main__":
    multiprocessing.set_start_method("fork")  # so that no epoch includes the start of a fork server
    main()
