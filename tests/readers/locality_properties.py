# SPDX-License-Identifier: Apache-2.0
"""locality_properties.py FIRST LAST: checks LocalitySampler against DistributedSampler for a range of seeds.

A seed determines the arguments, the placement of the ranks, and how each rank's `zcache locate` answers or fails. The
ranks are threads. Only the process group and the program are models."""

import collections
import itertools
import json
import random
import subprocess
import sys
import threading
import warnings
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

from torch.utils.data import DistributedSampler
from zcache import LocalitySampler, _homes, _locate, locality

ANSWERS = ["right", "wrong", "all its own", "some missing", "too few", "garbage", "no program", "timeout", "no cluster"]
here = threading.local()


class Group:
    """The part of torch.distributed that the sampler uses."""

    is_available = is_initialized = staticmethod(lambda: True)
    get_rank = staticmethod(lambda group: here.rank)

    def __init__(self, size, groups):
        self.messages, self.barrier, self.groups = [None] * size, threading.Barrier(size, timeout=300), groups

    def get_world_size(self, group=None):
        return len(self.messages) * (1 if group else self.groups)

    def all_gather_object(self, out, message, group):
        self.messages[here.rank] = message
        self.barrier.wait()
        out[:] = self.messages


class Job:
    def __init__(self, seed):
        rng = self.rng = random.Random(seed)
        self.ranks = rng.choice([1, 2, 2, 3, 4, 7, 8, 13])
        self.batch = rng.choice([1, 2, 3, 8, 32])
        step = self.ranks * self.batch
        self.length = rng.choice([0, 1, self.ranks - 1, step - 1, step, step + 1, 3 * step, rng.randrange(600),
                                  rng.randrange(600)])
        self.options = {"shuffle": rng.random() < 0.8, "seed": rng.randrange(-5, 1000), "drop_last": rng.random() < 0.5}
        self.epoch = rng.randrange(5)
        self.place()

    def place(self):
        """Chooses new nodes for the ranks, new owners for the samples, and new faults."""
        rng, count = self.rng, self.rng.randint(1, self.ranks)
        self.nodes = [f"node{rng.randrange(count)}" for _ in range(self.ranks)]
        self.is_ideal = rng.random() < 0.3  # all answers are right, and all owners are in the job
        cluster = self.nodes if self.is_ideal else [f"node{i}" for i in range(count + 2)]
        self.owners = rng.choices(cluster, k=self.length)
        self.answers = ["right" if self.is_ideal else rng.choice(ANSWERS) for _ in range(self.ranks)]

    def locate(self, program, lines, seconds):
        kind, own = self.answers[here.rank], self.nodes[here.rank]
        owners, rng = [self.owners[int(line.strip(b'"/'))] for line in lines.split()], random.Random(lines)
        if kind == "no program":
            raise FileNotFoundError(program)
        if kind == "timeout" and rng.random() < 0.5:
            raise subprocess.TimeoutExpired(program, seconds)
        if kind == "garbage":
            return rng.choice([b"", b"[]", b"null", b'{"mounts": 1, "files": 2}', b'{"mounts": [], "files": [']), ""
        owners = {"wrong": rng.sample(owners, len(owners)), "all its own": [own] * len(owners), "too few": owners[1:],
                  "some missing": [rng.choice([owner, None]) for owner in owners],
                  "no cluster": [None] * len(owners)}.get(kind, owners)
        return json.dumps({"mounts": [{"id": None if kind == "no cluster" else own}],
                           "files": [{"id": owner} for owner in owners]}).encode(), ""

    def samplers(self, **more):
        def create(rank):
            here.rank = rank
            return LocalitySampler(range(self.length), "/{}".format, self.batch, command=sys.executable,
                                   **self.options, **more)

        group = Group(self.ranks, 2 if "group" in more else 1)
        with mock.patch.object(locality, "dist", group), mock.patch.object(_locate, "_run", self.locate), \
                mock.patch("socket.gethostname", lambda: "host of " + self.nodes[here.rank]), \
                ThreadPoolExecutor(self.ranks) as pool:
            return list(pool.map(create, range(self.ranks)))

    def steps(self, samplers):
        """Returns [step][rank] -> samples."""
        orders = list(map(list, samplers))
        return [[order[at:at + self.batch] for order in orders] for at in range(0, max(map(len, orders)), self.batch)]


def global_batches(steps):
    return [(sorted(sum(step, [])), list(map(len, step))) for step in steps]


def at_epoch(samplers, epoch):
    for sampler in samplers:
        sampler.set_epoch(epoch)
    return samplers


def check_locality(job, steps):
    """No assignment can read fewer samples from other nodes."""
    for step in steps:
        wanted = collections.Counter(job.owners[sample] for batch in step for sample in batch)
        places = collections.Counter(node for node, batch in zip(job.nodes, step) for _ in batch)
        local = sum(job.owners[sample] == node for node, batch in zip(job.nodes, step) for sample in batch)
        assert local == sum((wanted & places).values())


def check_all_ranks(job, steps):
    """The steps have the samples of an undivided sampler. A framework pads a short last step with the start of the
    first, so these two also have its order."""
    [plain] = at_epoch([DistributedSampler(range(job.length), 1, 0, **job.options)], job.epoch)
    wanted = list(plain)[:job.length - job.length % job.ranks * job.options["drop_last"]]
    width = job.ranks * job.batch
    if job.options["shuffle"]:
        for step in range(1 if len(wanted) % width else 0, len(wanted) // width):
            wanted[step * width:(step + 1) * width] = sum(steps[step], [])
    for sampler in at_epoch(job.samplers(all_ranks=True), job.epoch):
        assert list(sampler) == wanted and len(sampler) == len(wanted)


def check_groups(job, wanted):
    """Groups on different nodes get the same batches, without a lookup."""
    with mock.patch.object(locality, "_look_up", side_effect=AssertionError):
        steps = job.steps(at_epoch(job.samplers(group="first"), job.epoch))
        job.place()
        assert job.steps(at_epoch(job.samplers(group="second"), job.epoch)) == steps
    assert global_batches(steps) == global_batches(wanted) and (job.options["shuffle"] or steps == wanted)


def check(job):
    plain = [DistributedSampler(range(job.length), job.ranks, rank, **job.options) for rank in range(job.ranks)]
    wanted = job.steps(at_epoch(plain, job.epoch))
    samplers = at_epoch(job.samplers(), job.epoch)
    steps = job.steps(samplers)
    assert global_batches(steps) == global_batches(wanted)
    assert list(map(len, samplers)) == list(map(len, plain)) and job.steps(samplers) == steps
    dealt = len(plain[0]) // job.batch if job.options["shuffle"] else 0
    assert steps[dealt:] == wanted[dealt:]
    if job.is_ideal:
        check_locality(job, steps[:dealt])
    check_all_ranks(job, steps)
    check_groups(job, wanted)

    alone = [LocalitySampler(range(job.length), str, job.batch, num_replicas=job.ranks, rank=rank, **job.options)
             for rank in range(job.ranks)]
    assert job.steps(at_epoch(alone, job.epoch)) == wanted

    # Any rank's state resumes all ranks, on other nodes, and the next epoch is whole again.
    done, saver = job.rng.randint(0, len(steps)), job.rng.choice(samplers)
    list(itertools.islice(saver, done * job.batch))
    state = json.loads(json.dumps(saver.state_dict()))
    if done:
        job.place()
        resumed = job.samplers()
        for sampler in resumed:
            sampler.load_state_dict(state)
        assert global_batches(job.steps(resumed)) == global_batches(wanted[done:])
        assert global_batches(job.steps(at_epoch(resumed, 9))) == global_batches(job.steps(at_epoch(plain, 9)))


def main():
    warnings.simplefilter("ignore")
    for seed in range(int(sys.argv[1]), int(sys.argv[2]) + 1):
        # Small limits put the boundaries of blocks, hash slots and lookups inside these data sets.
        block = (64, 256, _homes.BLOCK)[seed % 3]
        with mock.patch.multiple(_homes, BLOCK=block, SLOTS=2 * block), mock.patch.object(locality, "BLOCK", block), \
                mock.patch.object(_locate, "CHUNK", block // 2):
            job = Job(seed)
            try:
                check(job)
            except BaseException:
                print(f"seed {seed}: {vars(job)}", file=sys.stderr)
                raise
    print("ended")


if __name__ == "__main__":
    main()
