# SPDX-License-Identifier: Apache-2.0
"""The traffic of the guide's samplers and shard recipes on four nodes, which start with empty caches.

The samplers, the process groups and the daemons are real. The ranks only read, and divide batches and shards as the
frameworks do in test_same_results.py and test_shard_recipes.py."""

import dataclasses
import multiprocessing
import os
import random
import tempfile
import types

import torch.distributed as dist
from servers.oddstore import OddStore
from support import training
from support.loopback import Nodes
from support.zcache import settle
from torch.utils.data import BatchSampler, DistributedSampler
from zcache import LocalitySampler, follow

NODES, EPOCHS, BATCH = 4, 3, 32


@dataclasses.dataclass(frozen=True)
class Recipe:
    job: str
    followed: bool = False
    shares: float = 2  # the size of a cache, in quarters of the data
    in_cluster: bool = True
    options: tuple[str, ...] = ()
    target: float | None = 0.15  # None for a comparison that the guide does not recommend


OWNER_ONLY = ("--replicate", "owner-only")
RECIPES = {
    "plain": Recipe("plain", target=None),
    **{job + "-follow" * followed: Recipe(job, followed)
       for job in ("data", "all-ranks", "pipeline", "tensor", "ordered") for followed in (False, True)},
    "data-owner-only": Recipe("data", True, options=OWNER_ONLY),
    "shards": Recipe("shards"),
    "shards-owner-only": Recipe("shards", options=OWNER_ONLY, target=None),
    "shards-small": Recipe("shards", shares=1.25, target=None),
    "shards-separate": Recipe("shards", shares=1.25, in_cluster=False),
}

this_rank = types.SimpleNamespace()  # the state of a pool's process between the epochs


def start_rank(rank, recipe, mounts, names, rendezvous, program):
    dist.init_process_group("gloo", "file://" + rendezvous, rank=rank, world_size=len(mounts))
    paths, group, half = [os.path.join(mounts[rank], name) for name in names], None, len(mounts) // 2
    if recipe.job in ("pipeline", "tensor"):
        group = [dist.new_group(list(range(first, first + half))) for first in (0, half)][rank // half]
    if recipe.job == "pipeline":  # one stage reads the inputs, and the other reads labels of the same size
        paths = paths[rank // half::2]
    if recipe.job == "shards":
        sampler = None
    elif recipe.job == "plain":
        sampler = DistributedSampler(paths)
    else:
        sampler = LocalitySampler(paths, paths, BATCH, shuffle=recipe.job != "ordered", group=group,
                                  all_ranks=recipe.job == "all-ranks", command=program)
    this_rank.paths, this_rank.sampler = paths, follow(sampler, paths, program) if recipe.followed else sampler
    dist.barrier()


def batches(recipe, epoch):
    rank = dist.get_rank()
    if recipe.job == "shards":
        own = range(rank, len(this_rank.paths), NODES)
        return [[shard] for shard in random.Random(epoch).sample(own, len(own))]
    this_rank.sampler.set_epoch(epoch)
    return (batch for number, batch in enumerate(BatchSampler(this_rank.sampler, BATCH, False))
            if recipe.job != "all-ranks" or number % NODES == rank)


def read_epoch(recipe, epoch):
    for batch in batches(recipe, epoch):
        for index in batch:
            with open(this_rank.paths[index], "rb", buffering=0) as f:
                f.readall()
                os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)  # real data exceeds the page cache
        dist.barrier()
    if epoch == EPOCHS - 1:
        this_rank.sampler = None  # ends the process of follow()


def measure(zc, recipe, quick):
    """Returns the bytes between nodes and the bytes from the store in each epoch, relative to the data set."""
    count, size = (128, 1 << 20) if recipe.job == "shards" else (256, 128 << 10) if quick else (2048, 16 << 10)
    files, total = {f"{i % 8}/{i:04}": os.urandom(size) for i in range(count)}, count * size
    ranks_per_node = 2 if recipe.job == "tensor" else 1  # the two parts of a model share a node
    ranks = NODES * ranks_per_node
    with multiprocessing.get_context("fork").Pool(ranks) as pool, OddStore(files) as store:
        words = "s3://data", "--frozen", "--chunk-size", "1M", *recipe.options
        options = {"server": store, "size": f"{int(total * recipe.shares / NODES) >> 20}M"}
        nodes = [Nodes(zc).start(i + 1, *words, **options) if recipe.in_cluster else zc.mount(*words, **options)
                 for i in range(NODES)]
        if recipe.in_cluster:
            Nodes.meet(*nodes)
        mounts, rendezvous = [node.path for node in nodes] * ranks_per_node, tempfile.mkdtemp(dir=zc.work) + "/ranks"
        # Each call waits for all ranks, so every process of the pool gets exactly one.
        pool.starmap(start_rank, [(rank, recipe, mounts, list(files), rendezvous, zc.binary) for rank in range(ranks)],
                     1)
        peers, sent = [0], [store.sent]
        for epoch in range(EPOCHS):
            pool.starmap(read_epoch, [(recipe, epoch)] * ranks, 1)
            settle(nodes)
            peers.append(training.peer_total(nodes, "bytes_in") if recipe.in_cluster else 0)
            sent.append(store.sent)
        zc.finish()
    return [[(after - before) / total for before, after in zip(sums, sums[1:])] for sums in (peers, sent)]
