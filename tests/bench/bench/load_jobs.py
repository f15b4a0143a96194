# SPDX-License-Identifier: Apache-2.0
"""The scenarios of tests/bench/load: which node reads which file, and the time that no cache can beat."""

import dataclasses
import random
from dataclasses import replace

MIB = 1 << 20
GOODPUT = 1448 / 1514  # TCP's payload in an Ethernet frame
BATCH = 8              # files in a step of the loader
SPARK_TASK = 31        # the most small files that Spark packs into one task


@dataclasses.dataclass(frozen=True)
class Scenario:
    title: str
    job: str = "loader"       # or spark, shards or model
    nodes: int = 4
    workers: int = 4          # concurrent readers of each node
    epochs: int = 1
    files: int = 640
    directories: int = 4
    mib: int = 0              # the size of each file; 0: photographs of 105 KB on average
    mbit: float = 20          # each node's link; 0: unlimited. The store's link equals all of them.
    queue_ms: float = 30
    tcp: str = "cubic"
    latency_ms: float = 0     # of each request to the store
    gradient_kib: int = 0     # sent to the next node after each step, over the same link
    fault: str = ""           # a method of load_cluster.Faults. It hits node 0, which does not read; caches start warm.
    slow_reader: int = 0      # the link of one more reader, node 0, is this many times slower; it is not timed
    separate: bool = False    # also measure separate mounts
    slower: float | None = None   # the target for the time, relative to direct reads
    downloads: float | None = 1.15  # the target for the bytes from the store, relative to the data set
    between: float | None = None  # the target for the bytes between nodes, likewise
    longest: float | None = None  # the target for the longest read, in seconds

    @property
    def readers(self) -> range:
        return range(bool(self.fault or self.slow_reader), self.nodes)


SPARK = Scenario("", "spark", nodes=6, files=180, directories=5, epochs=2)
# As on real hardware, the store's latency exceeds the time that a small file takes on the link.
NEAR = Scenario("", workers=2, files=320, epochs=2, mbit=100, queue_ms=10, latency_ms=60)
SICK = replace(NEAR, nodes=5, downloads=1.3)  # the sick node's fifth may be downloaded again
GONE = replace(SICK, downloads=1.5, longest=1.5)
SCENARIOS = {
    "shards": Scenario("first epoch of shards", "shards", workers=1, files=12, directories=1, mib=24, mbit=100,
                       slower=1.25, between=0.1),
    "shuffled": Scenario("first shuffled epoch", separate=True, slower=1.25),
    "shuffled-far": Scenario("the same, 60 ms to the store", latency_ms=60, separate=True, slower=1.25),
    "near": replace(NEAR, title="shuffled epochs, bound by latency", epochs=3, separate=True, slower=1),
    "epochs": Scenario("five shuffled epochs on seven nodes", nodes=7, files=700, directories=70, epochs=5, mbit=15),
    "gradients": Scenario("shuffled epochs beside gradients", nodes=5, files=600, directories=10, epochs=3, mbit=50,
                          gradient_kib=1024),
    "model": Scenario("four nodes load a model of 5 pieces", "model", files=1, directories=1, mib=160, mbit=100,
                      slower=1.25),
    "large-model": Scenario("the same with 16 pieces", "model", files=1, directories=1, mib=512, mbit=200, slower=1.25),
    "slow-reader": Scenario("six nodes load a model, one with a fifth of its link", "model", nodes=6, files=1,
                            directories=1, mib=160, mbit=100, slow_reader=5, slower=1.4, downloads=2),
    "large-slow-reader": Scenario("the same with 16 pieces", "model", nodes=6, files=1, directories=1, mib=512,
                                  mbit=200, slow_reader=5, slower=1.4, downloads=2),
    "spark": replace(SPARK, title="Spark's reads", files=360, directories=10, epochs=3, mbit=10),
    "spark-deep": replace(SPARK, title="Spark's reads, queues of 4 s", mbit=2, queue_ms=4000, tcp="bbr"),
    "slow-link": replace(SICK, title="a node has a twentieth of its link", fault="slow_link", slower=1),
    "upload": replace(SICK, title="a node fills its link with an upload", fault="upload", mbit=40),
    "stalls": replace(SICK, title="a node stalls for 0.3 s after each second", fault="stall"),
    "hung": replace(GONE, title="a node hangs", fault="hang"),
    "killed": replace(GONE, title="a node is killed", fault="kill"),
    "unplugged": replace(GONE, title="a node is unplugged", fault="unplug"),
    "filtered": replace(GONE, title="a firewall drops a node's data port", fault="filter"),
    "unshaped": Scenario("shuffled epochs on unlimited links", files=4000, directories=10, epochs=3, mbit=0),
    "unshaped-model": Scenario("a model on unlimited links", "model", files=1, directories=1, mib=512, mbit=0),
}


def file_sizes(s: Scenario) -> dict[str, int]:
    rng = random.Random(1)
    return {f"data/{i % s.directories:03}/{i:05}.bin":
            s.mib * MIB or min(700_000, max(15_000, int(rng.lognormvariate(11.45, 0.48)))) for i in range(s.files)}


def tasks(s: Scenario, epoch: int) -> list[list[list[str]]]:
    """Returns the tasks or batches of each reading node, which are lists of files."""
    sizes, rng, nodes = file_sizes(s), random.Random(epoch), len(s.readers)
    keys = sorted(sizes)
    if s.job == "model":
        return [[keys]] * nodes
    if s.job == "spark":  # It sorts small files by size, packs them into tasks, and deals the tasks out.
        keys.sort(key=lambda key: -sizes[key])
        length = min(SPARK_TASK, -(-len(keys) // (nodes * s.workers)))
        packed = [keys[at:at + length] for at in range(0, len(keys), length)]
        return [packed[first::nodes] for first in rng.sample(range(nodes), nodes)]
    rng.shuffle(keys)
    length, share = BATCH if s.job == "loader" else 1, len(keys) // nodes
    return [[keys[rank::nodes][:share][at:at + length] for at in range(0, share, length)] for rank in range(nodes)]


def bound(s: Scenario) -> float:
    """Returns the seconds that the busiest node needs to receive its gradients, and each of its files once."""
    sizes, epochs = file_sizes(s), [tasks(s, epoch) for epoch in range(s.epochs)]
    uncached = 1 - 1 / s.nodes if s.fault else 1
    gradients = s.epochs * len(epochs[0][0]) * s.gradient_kib * 1024
    needed = [{key for epoch in epochs for task in epoch[rank] for key in task} for rank in range(len(s.readers))]
    return (max(sum(sizes[key] for key in keys) for keys in needed) * uncached + gradients) / (s.mbit * 125e3 * GOODPUT)
