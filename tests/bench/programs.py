#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""programs.py files DIR --epochs N     open(path, "rb").read() of each file below DIR, in random order
   programs.py batches DIR --epochs N   a new np.memmap of DIR/records.bin for each batch of 64 records

Prints a JSON line with microseconds per file or record after each epoch, and then waits for a line on standard
input. The other readers of the bench are in tests/readers."""

import argparse
import json
import os
import random
import sys
import time

import numpy as np

RECORD, BATCH = 4096, 64


def files(folder):
    paths = [os.path.join(at, name) for at, _, names in os.walk(folder) for name in names]

    def epoch():
        random.shuffle(paths)
        for path in paths:
            with open(path, "rb") as f:
                f.read()
        return len(paths)
    return epoch


def batches(folder):
    path = os.path.join(folder, "records.bin")
    order = list(range(os.path.getsize(path) // RECORD))

    def epoch():
        random.shuffle(order)
        for i in range(0, len(order), BATCH):
            data = np.memmap(path, dtype=np.uint8, mode="r")
            np.stack([data[r * RECORD:(r + 1) * RECORD] for r in order[i:i + BATCH]])
        return len(order)
    return epoch


def main():
    p = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    p.add_argument("kind", choices=["files", "batches"])
    p.add_argument("folder")
    p.add_argument("--epochs", type=int, default=2)
    o = p.parse_args()
    epoch = {"files": files, "batches": batches}[o.kind](o.folder)
    for number in range(o.epochs):
        began = time.perf_counter()
        count = epoch()
        print(json.dumps({"us": (time.perf_counter() - began) * 1e6 / count}), flush=True)
        if number + 1 < o.epochs:
            sys.stdin.readline()


if __name__ == "__main__":
    main()
