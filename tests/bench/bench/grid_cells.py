# SPDX-License-Identifier: Apache-2.0
"""The cells of tests/bench/grid: a cluster, a data set and a job, drawn from a seed."""

import dataclasses
import math
import os
import random

WORKERS, BATCH = 4, 8
FILES_PER_READER = 500
FILE_BYTES, SIZE_SIGMA, CHUNK = 8 << 10, 2.0, 4 << 20
# A reader has its workers' requests in flight, and as many prefetches as the default --prefetch-files allows.
REQUESTS_PER_READER = WORKERS + 32
# The files a second that one core can pass through the mock, two daemons and a Python reader, with a margin.
FILES_PER_CORE = 700
CELL_LIMIT_S = 120


@dataclasses.dataclass(frozen=True)
class Cell:
    nodes: int
    readers: int
    folder: int      # files in each directory
    varied: bool     # log-normal sizes
    shuffled: bool
    latency_ms: int
    busy: bool       # other processes want all the cores
    computes: bool   # a worker pauses for one round trip after each batch

    @property
    def files(self) -> int:
        return max(FILES_PER_READER * self.readers, self.folder)

    @property
    def slowdown(self) -> float:
        """The factor by which the store and the job are slowed, so that latency and not this machine is the limit."""
        wanted = self.readers * REQUESTS_PER_READER / (self.latency_ms / 1000)
        return max(1.0, wanted * (2 if self.busy else 1) / (FILES_PER_CORE * len(os.sched_getaffinity(0))))

    @property
    def latency_s(self) -> float:
        return self.latency_ms / 1000 * self.slowdown

    @property
    def pause_s(self) -> float:
        return self.latency_s if self.computes else 0

    def sizes(self) -> dict[str, int]:
        rng, sigma = random.Random(str(self)), SIZE_SIGMA if self.varied else 0
        keys = (f"data/{i // self.folder:05}/{i:06}.jpg" for i in range(self.files))
        return {key: min(math.ceil(FILE_BYTES * rng.lognormvariate(0, sigma)), CHUNK) for key in keys}

    def __str__(self) -> str:
        return (f"{self.readers} of {self.nodes} nodes, directories of {self.folder:,} files, "
                f"{'varied' if self.varied else 'equal'} sizes, {'shuffled' if self.shuffled else 'in listing order'}, "
                f"{self.latency_ms} ms, {'busy' if self.busy else 'idle'} processors, "
                f"{'with' if self.computes else 'without'} computation")


def draw(rng: random.Random) -> Cell:
    """Returns a cell that takes at most about CELL_LIMIT_S, so the largest directories have many or near readers."""
    def between(low: int, high: int) -> int:
        return min(int(math.exp(rng.uniform(math.log(low), math.log(high + 1)))), high)

    def toss() -> bool:
        return rng.random() < 0.5

    folder = between(10, 100_000)
    while True:
        nodes = between(1, 48)
        cell = Cell(nodes=nodes, readers=nodes if toss() else rng.randint(1, nodes), folder=folder, varied=toss(),
                    shuffled=toss(), latency_ms=between(20, 200), busy=toss(), computes=toss())
        rounds = cell.files / cell.readers / REQUESTS_PER_READER
        if rounds * cell.latency_s + cell.files / cell.readers / WORKERS / BATCH * cell.pause_s <= CELL_LIMIT_S:
            return cell
