# SPDX-License-Identifier: Apache-2.0
"""The data set and the CPU load of the benchmarks in which several nodes load the same files repeatedly."""

import os
import random
import zlib

from . import data


def make_photographs(top: str, directories: int, files: int, seed: int = 1) -> tuple[int, int]:
    """Create files with the size distribution of photographs, 105 KB on average. Return the sums of their sizes and of
    their CRCs."""
    rng, size, crcs = random.Random(seed), 0, 0
    for i in range(directories):
        os.makedirs(f"{top}/{i:03}")
        for j in range(files // directories):
            content = rng.randbytes(min(700_000, max(15_000, int(rng.lognormvariate(11.45, 0.48)))))
            path = f"{top}/{i:03}/{j:04}.jpg"
            data.put(path, content)
            data.add_checksum(path)
            size, crcs = size + len(content), crcs + zlib.crc32(content)
    return size, crcs


def processors() -> tuple[int, int]:
    """Return the machine's busy and total CPU ticks."""
    with open("/proc/stat", encoding="ascii") as f:
        v = [int(x) for x in f.readline().split()[1:9]]
    return sum(v) - v[3] - v[4], sum(v)
