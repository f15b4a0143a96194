#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""load.py WAY FILE [--cat]: reads a whole file with the access pattern of a model loader, and prints {"seconds", "sum"}
as JSON.

The ways load_file and safe_open need a safetensors file, and torch.load needs a PyTorch checkpoint. With --cat, `cat`
reads the file first, and its time is included."""

import json
import mmap
import os
import random
import subprocess
import sys
import threading
import time

import numpy

KIB, MIB = 1 << 10, 1 << 20


def tensors(size):
    """Returns the (offset, length) of each tensor in a simulated model of `size` bytes, with large and small tensors
    mixed."""
    rng, at, found = random.Random(7), 0, []
    while at < size:
        length = min(rng.choice((4 * KIB, 12 * KIB, 2 * MIB + 20 * KIB, 9 * MIB)), size - at)
        found.append((at, length))
        at += length
    return found


def pieces(size, length):
    return [(at, min(length, size - at)) for at in range(0, size, length)]


def copy_spans(path, spans, threads=1):
    """Maps the file and copies the spans into a new array, like loaders that return their own copies of the tensors."""
    area = numpy.memmap(path, numpy.uint8, "r")
    target = numpy.empty(len(area), numpy.uint8)

    def some(first):
        for at, length in spans[first::threads]:
            target[at:at + length] = area[at:at + length]

    run_in_threads(some, threads)
    return target


def run_in_threads(call, threads):
    running = [threading.Thread(target=call, args=(i,)) for i in range(threads)]
    for t in running:
        t.start()
    for t in running:
        t.join()


def read(path, threads=1):
    """Reads the file with pread(). Each thread reads one contiguous slice, all through the same descriptor."""
    size = os.path.getsize(path)
    target, fd = numpy.empty(size, numpy.uint8), os.open(path, os.O_RDONLY)
    share = -(-size // threads)

    def some(n):
        for at in range(n * share, min((n + 1) * share, size), MIB):
            os.preadv(fd, [target[at:min(at + MIB, (n + 1) * share, size)]], at)

    run_in_threads(some, threads)
    os.close(fd)
    return target


def load_file(path):
    """Loads as transformers' from_pretrained does: maps the file and copies each tensor."""
    return numpy.concatenate([x.clone().numpy() for x in safetensors.torch.load_file(path).values()])


def safe_open(path):
    """Loads as vLLM does: one tensor at a time, by name."""
    with safetensors.safe_open(path, framework="pt") as f:
        return numpy.concatenate([f.get_tensor(name).clone().numpy() for name in f.keys()])


def torch_load(path):
    return numpy.concatenate([x.numpy() for x in torch.load(path).values()])


def shuffled(spans):
    random.Random(8).shuffle(spans)
    return spans


WAYS = {
    "read": read,
    "read-16": lambda path: read(path, 16),
    "read-64": lambda path: read(path, 64),
    "map": lambda path: copy_spans(path, pieces(os.path.getsize(path), 32 * MIB)),
    "map-down": lambda path: copy_spans(path, pieces(os.path.getsize(path), MIB)[::-1]),
    "map-16": lambda path: copy_spans(path, tensors(os.path.getsize(path)), 16),
    "load_file": load_file,
    "safe_open": safe_open,
    "torch.load": torch_load,
    "tensors": lambda path: copy_spans(path, tensors(os.path.getsize(path))),
    "tensors-random": lambda path: copy_spans(path, shuffled(tensors(os.path.getsize(path)))),
}

if __name__ == "__main__":
    way, file, *cat = sys.argv[1:]
    if way in ("load_file", "safe_open"):
        import safetensors
        import safetensors.torch
    if way == "torch.load":
        import torch
    # Touch enough memory before timing. A virtual machine may return free memory to its host within seconds, and
    # faulting it in again would distort the measurement.
    mmap.mmap(-1, 4 * os.path.getsize(file), mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS | mmap.MAP_POPULATE).close()
    began = time.monotonic()
    if cat:
        subprocess.run(["cat", file], stdout=subprocess.DEVNULL, check=True)
    data = WAYS[way](file)
    took = time.monotonic() - began
    print(json.dumps({"seconds": took, "sum": int(data[::4093].sum(dtype=numpy.uint64))}))
