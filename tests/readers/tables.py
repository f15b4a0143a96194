#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Writes and reads a data set of Parquet files with pyarrow. Each file is in a partition of its own, so that directory
prefetch does not download it.

    tables.py make DIR ROWS           writes four files, each with eight columns of ROWS random numbers
    tables.py read FILE... [--cat]    reads all columns of each file, and prints {"seconds": [...], "sum"} as JSON

With --cat, `cat` reads each file first, and its time is included."""

import json
import mmap
import pathlib
import subprocess
import sys
import time

import numpy
import pyarrow
import pyarrow.dataset  # read_table would import it while it is being timed
import pyarrow.parquet


def make(root, rows):
    for day in range(4):
        rng, partition = numpy.random.default_rng(day), pathlib.Path(root, f"day={day}")
        partition.mkdir()
        table = pyarrow.table({name: rng.random(rows) for name in "abcdefgh"})
        pyarrow.parquet.write_table(table, partition / "part.parquet")


def read(paths, cat):
    seconds, total = [], 0.0
    for path in paths:
        # A virtual machine may have returned its free memory to the host; see load.py.
        flags = mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS | mmap.MAP_POPULATE
        mmap.mmap(-1, 4 * pathlib.Path(path).stat().st_size, flags).close()
        began = time.monotonic()
        if cat:
            subprocess.run(["cat", path], stdout=subprocess.DEVNULL, check=True)
        table = pyarrow.parquet.read_table(path, partitioning=None)
        seconds.append(time.monotonic() - began)
        total += sum(column.to_numpy().sum() for column in table.columns)
    print(json.dumps({"seconds": seconds, "sum": total}))


if __name__ == "__main__":
    if sys.argv[1] == "make":
        make(sys.argv[2], int(sys.argv[3]))
    else:
        read([word for word in sys.argv[2:] if word != "--cat"], "--cat" in sys.argv)
