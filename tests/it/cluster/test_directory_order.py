# SPDX-License-Identifier: Apache-2.0
# ruff: noqa: F811 (parameters name imported fixtures)
"""Random changes of names on three nodes, and the same changes on the local disk. Every node must order the
directories by time as the disk does, because jobs resume from the newest and pruning deletes the oldest."""

import bisect
import concurrent.futures
import itertools
import os
import random
import shutil
import time
from pathlib import Path

import pytest
from support.gateway import Gateway
from support.loopback import Nodes
from support.seeds import seeds_or
from support.upgrade import upgrade
from support.watched_bucket import watched_bucket  # noqa: F401
from support.zcache import wait_for

SEEDS = seeds_or(range(1, 5))
ROUNDS, STEPS = 16, 6
LARGE, LARGE_FILES = "large", 1000
TICK_S = 0.025  # exceeds the resolution of the local disk's times


class Runs:
    """The directories of some runs, on the local disk and in a cluster. Each change is a method that takes a node and
    a run, and does nothing if the run lacks what it needs."""

    def __init__(self, disk, gateways, rng):
        self.disk, self.gateways, self.rng = disk, gateways, rng
        self.numbers = itertools.count()
        self.marks = []  # the time before each step
        self.unclosed = {}  # (run, name) -> the file in a mount

    def both(self, node, change):
        change(self.disk)
        change(Path(node.mount, "runs"))

    def new_name(self):
        return f"n{next(self.numbers)}"

    def pick(self, run, wanted=Path.is_file):
        names = sorted(path.name for path in (self.disk / run).iterdir()
                       if wanted(path) and not path.is_symlink() and (run, path.name) not in self.unclosed)
        return self.rng.choice(names) if names else None

    def names(self):
        return sorted(os.listdir(self.disk))

    def is_movable(self, run):
        return run != LARGE and all(run != busy for busy, _ in self.unclosed)

    def create(self, node, run):
        name = self.new_name()
        self.both(node, lambda top: (top / run / name).write_text(name))

    def create_and_close_later(self, node, run):
        name = self.new_name()
        (self.disk / run / name).write_text(name)
        file = self.unclosed[run, name] = open(node.mount.join("runs", run, name), "wb", buffering=0)
        file.write(name.encode())

    def save_by_rename(self, node, run):
        name, text = self.pick(run) or self.new_name(), self.new_name()

        def save(top):
            (top / run / "save.tmp").write_text(text)
            (top / run / "save.tmp").rename(top / run / name)

        self.both(node, save)

    def rename(self, node, run):
        old, new, target = self.pick(run), self.new_name(), self.rng.choice([run, *self.names()])
        if old:
            self.both(node, lambda top: (top / run / old).rename(top / target / new))

    def unlink(self, node, run):
        if name := self.pick(run):
            self.both(node, lambda top: (top / run / name).unlink())

    def chmod(self, node, run):
        if name := self.pick(run):
            self.both(node, lambda top: (top / run / name).chmod(0o664))

    def symlink(self, node, run):
        name = self.new_name()
        self.both(node, lambda top: (top / run / name).symlink_to("model"))

    def hard_link(self, node, run):
        old, new = self.pick(run), self.new_name()
        if old:
            self.both(node, lambda top: os.link(top / run / old, top / run / new))

    def mkdir(self, node, run):
        name = self.new_name()
        self.both(node, lambda top: (top / run / name).mkdir())

    def rmdir(self, node, run):
        if name := self.pick(run, Path.is_dir):
            self.both(node, lambda top: (top / run / name).rmdir())

    def gateway_put(self, node, run):
        name = self.new_name()
        (self.disk / run / name).write_text(name)
        node.client().put_object(Bucket="data", Key=f"runs/{run}/{name}", Body=name)

    def gateway_delete(self, node, run):
        """An S3 client that deletes the last key also deletes a directory without a marker."""
        if len(os.listdir(self.disk / run)) > 1 and (name := self.pick(run)):
            (self.disk / run / name).unlink()
            node.client().delete_object(Bucket="data", Key=f"runs/{run}/{name}")

    def start_run(self, node, _):
        name = self.new_name()
        self.both(node, lambda top: (top / name).mkdir())

    def rename_run(self, node, run):
        name = self.new_name()
        if self.is_movable(run):
            self.both(node, lambda top: (top / run).rename(top / name))

    def replace_run(self, node, run):
        other = self.rng.choice(self.names())

        def replace(top):
            shutil.rmtree(top / other)
            (top / run).rename(top / other)

        if other != run and self.is_movable(run) and self.is_movable(other) and len(self.names()) > 4:
            self.both(node, replace)

    def fill(self, node):
        def write(top):
            with concurrent.futures.ThreadPoolExecutor(8) as pool:
                list(pool.map(lambda i: (top / LARGE / f"sample-{i}").write_text(str(i)), range(LARGE_FILES)))

        self.step(lambda: self.both(node, write))

    def step(self, change):
        self.marks.append(time.time_ns())
        time.sleep(TICK_S)
        change()
        wait_for(lambda: sum(unsent(node.mount) for node in self.gateways) <= len(self.unclosed))

    def close_files(self):
        while self.unclosed:
            self.step(self.unclosed.popitem()[1].close)

    def misordered(self, mount):
        """Returns the pairs of runs that the disk orders otherwise. One step can change two runs at once."""
        step = {run: bisect.bisect(self.marks, (self.disk / run).stat().st_mtime_ns) for run in self.names()}
        shown = {path.name: path.stat().st_mtime_ns for path in Path(mount, "runs").iterdir()}
        assert sorted(shown) == self.names()
        return [(older, newer) for older, newer in itertools.permutations(step, 2)
                if step[older] < step[newer] and shown[older] >= shown[newer]]


CHANGES = [Runs.create, Runs.create_and_close_later, Runs.save_by_rename, Runs.rename, Runs.unlink, Runs.chmod,
           Runs.symlink, Runs.hard_link, Runs.mkdir, Runs.rmdir, Runs.gateway_put, Runs.gateway_delete, Runs.start_run,
           Runs.rename_run, Runs.replace_run]


def unsent(mount):
    return mount.status()["stage"]["unsent"]


def start_node(zc, bucket, number, *options):
    nodes = Nodes(zc)
    join = ["--join", nodes.address(1)] if number != 1 else []
    return Gateway(zc, bucket.url, "--writable", "--metadata-ttl", "1h", "--bind", nodes.address(number), *join,
                   *options, server=bucket)


@pytest.mark.usefixtures("idle_clock")
@pytest.mark.parametrize("seed", SEEDS)
def test_every_node_orders_directories_by_time_like_the_local_disk(zc, bucket, work, seed):
    rng = random.Random(seed)
    modes = [[], ["--write-back"], ["--write-back", "--defer-renames"]]
    gateways = [start_node(zc, bucket, number, *options) for number, options in enumerate(modes, 1)]
    Nodes.meet(*(node.mount for node in gateways))
    runs = Runs(Path(work, "runs"), gateways, rng)
    runs.both(gateways[0], Path.mkdir)
    for name in LARGE, *"abcd":
        runs.step(lambda name=name: runs.both(rng.choice(gateways), lambda top: (top / name).mkdir()))
    # Every change occurs, however the seed orders them.
    changes = itertools.chain.from_iterable(rng.sample(CHANGES, len(CHANGES)) for _ in itertools.count())
    history = []
    for number in range(ROUNDS):
        if number == 1:
            runs.fill(rng.choice(gateways))
        for change in itertools.islice(changes, STEPS):
            node, run = rng.choice(gateways), rng.choice(runs.names())
            history.append((change.__name__, gateways.index(node), run))
            runs.step(lambda change=change, node=node, run=run: change(runs, node, run))
        if number == ROUNDS // 2:  # with a file whose name the successor must announce
            node = rng.choice(gateways)
            runs.step(lambda node=node: runs.create_and_close_later(node, "large"))
            runs.step(lambda node=node: runs.start_run(node, None))
            upgrade(node.mount)
            Nodes.meet(*(node.mount for node in gateways))
        runs.close_files()
        assert [runs.misordered(node.mount) for node in gateways] == [[]] * 3, (seed, number, history[-STEPS:])
    newcomer = start_node(zc, bucket, 4)
    Nodes.meet(newcomer.mount, *(node.mount for node in gateways))

    def newcomer_agrees():
        zc.ok("refresh", newcomer.mount)  # it may have looked before it had copied the cluster's times
        return not runs.misordered(newcomer.mount)

    wait_for(newcomer_agrees, message="a node that joins later has another order")
