# SPDX-License-Identifier: Apache-2.0
"""Training epochs on the nodes of a cluster, for tests and benchmarks of data placement."""

import os
import random
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor

from support.zcache import Mount


def data_set(directory: str, files: int, size: int) -> dict[str, bytes]:
    """Returns files with distinct contents. Each subdirectory has too few of them to be prefetched."""
    rng = random.Random(directory)
    return {f"{directory}/{i // 6:04}/{i % 6}": rng.randbytes(size) for i in range(files)}


def read(node: Mount, name: str, expected: bytes) -> None:
    """Reads a file, and drops it from the page cache, which a real data set would exceed."""
    with open(node.join(name), "rb", buffering=0) as f:
        if f.readall() != expected:
            raise AssertionError(f"{node.join(name)} has wrong contents")
        os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def epoch(nodes: Sequence[Mount], files: Mapping[str, bytes], seed: int) -> None:
    """Reads each file once. The nodes divide a shuffled list, and read concurrently."""
    order = random.Random(seed).sample(list(files), len(files))

    def read_share(rank: int) -> None:
        for name in order[rank::len(nodes)]:
            read(nodes[rank], name, files[name])

    with ThreadPoolExecutor(len(nodes)) as pool:
        list(pool.map(read_share, range(len(nodes))))


def scan(nodes: Sequence[Mount], files: Mapping[str, bytes], lag: int) -> None:
    """Lets every node read every file, each `lag` files behind the previous node."""
    names = list(files)
    for start in range(0, len(names), lag):
        for node in nodes:
            for name in names[start:start + lag]:
                read(node, name, files[name])


def peer_total(nodes: Sequence[Mount], statistic: str) -> int:
    """Returns the sum of a peer statistic, which nodes of earlier releases may lack."""
    return sum(node.status()["cluster"]["peer"].get(statistic, 0) for node in nodes)
