# SPDX-License-Identifier: Apache-2.0
"""Tests that concurrent changes from three cluster nodes are linearizable. Each whole-file operation (a save, a rename,
an append) must appear to take effect at one instant, and all nodes must see it once it has returned.

RACE_SEEDS selects the seeds, as in test_linearizability.py."""

import errno
import multiprocessing
import os

import pytest
from servers.s3 import FaultProxy
from support import race
from support.loopback import Nodes
from support.race_checks import SEEDS, Observer, compare, drop_kept, folder_of, stored

NAMES = ["a", "b", "c", "d/a", "d/b"]
ROUNDS = 12
# (fault, n): every n-th request fails transiently, loses its connection before or after the store has executed it, or
# is delayed.
FAULTS = [("slowdown", 23), ("error", 29), ("drop", 31), ("lose", 37), ("before", 211)]


class WholeFileDisk(race.Disk):
    """Adds whole-file operations, performed with real system calls, to race.Disk."""

    def put(self, path, text, flags):
        fd = os.open(self.at(path), os.O_WRONLY | os.O_CREAT | flags, 0o644)
        try:
            os.write(fd, text.encode())
        finally:
            os.close(fd)

    def get(self, path):
        with open(self.at(path), encoding="ascii") as f:
            return f.read()

    def replace(self, path, text):
        own = f"{os.getpid()}.tmp"
        self.put(own, text, 0)
        os.rename(self.at(own), self.at(path))


class WholeFileModel(race.Model):
    """Models each operation of WholeFileDisk as atomic. The exception is rename, which on S3 is a copy followed by
    a delete."""

    def put(self, path, text, flags):
        old = self.find(path)[1]
        if old is not None and flags & os.O_EXCL:
            raise OSError(errno.EEXIST, path)
        former = (self.nodes[old] or "") if old and flags & os.O_APPEND else ""
        self.names.pop(path, None)
        self.add(path, former + text)

    def get(self, path):
        return self.nodes[self.there(path)]

    def replace(self, path, text):
        self.put(path, text, 0)

    def clear(self, path):
        self.names.pop(path, None)

    def name_over(self, new):
        self.names[new] = self.files[self.program, race.TAKEN][0]

    def drop(self, old):
        """The delete step of a rename. If another file has taken the old name in the meantime, that file stays."""
        if self.names.get(old) == self.files.pop((self.program, race.TAKEN))[0]:
            del self.names[old]


class ClusterRace(race.Play):
    """A race with one process on each cluster node."""

    disk_type = WholeFileDisk

    def __init__(self, nodes, top, seed):
        tops = [node.join(top) for node in nodes]
        os.mkdir(tops[0])
        super().__init__(tops, seed)
        self.disks = [race.Disk(top) for top in tops]
        self.states, self.removed, self.changed = [WholeFileModel()], [], []

    def script(self, program):
        name, new = self.random.sample(NAMES, 2)
        return [self.random.choice([
            ("put", name, self.text(), os.O_TRUNC), ("put", name, self.text(), os.O_TRUNC),
            ("put", name, self.text(), os.O_APPEND), ("put", name, self.text(), os.O_APPEND),
            ("put", name, self.text(), os.O_EXCL), ("replace", name, self.text()), ("get", name), ("get", name),
            ("unlink", name), ("unlink", name), ("rename", name, new), ("rename", name, new), ("link", name, new)])]

    def parts(self, results):
        """Splits the calls into atomic steps, and allows for the following behaviour. An append may fail with ESTALE
        because of a concurrent change. O_EXCL first creates an empty file, which close then replaces. Two concurrent
        unlinks of one file may both succeed. link() may fail with ESTALE if its source changes twice."""
        steps = []
        for call, got in results:
            if call[0] == "rename" and got is None:
                steps += [(("take", call[1]), None), (("name_over", call[2]), None), (("drop", call[1]), None)]
            elif call[0] == "link" and got is None:
                steps += [(("take", call[1]), None), (("name", call[2]), None)]
            elif got is None and call[0] == "put" and call[3] == os.O_EXCL:
                steps += [(("put", call[1], "", os.O_EXCL), None), (("put", *call[1:3], os.O_TRUNC), None)]
            elif got is None and call[0] == "unlink" and self.removed.count(call[1]) > 1:
                steps.append((("clear", call[1]), None))
            elif got == "ESTALE" and call[0] == "link" and self.changed.count(call[1]) > 1:
                continue
            elif got != "ESTALE" or call[0] != "put" or not call[3] & os.O_APPEND:
                steps.append((call, got))
        return steps

    def run(self, scripts):
        calls = [call for script in scripts.values() for call in script]
        self.removed = [call[1] for call in calls if call[0] == "unlink"]
        self.changed = [call[1] for call in calls if call[0] not in ("get", "link")] + \
            [call[2] for call in calls if call[0] in ("rename", "link")]
        self.send(scripts)
        fit, trees = self.receive(scripts), [disk.tree() for disk in self.disks]
        self.states = [state for state in fit if all(state.tree() == tree for tree in trees)]
        if not self.states:
            self.fail("the nodes have " + "\nand ".join(map(race.short, trees)) + "\nand not "
                      + "\nor ".join(race.short(state.tree()) for state in fit))


@pytest.fixture
def source(own_source):
    return own_source("versitygw")


@pytest.fixture
def faults(source):
    [store] = source.stores.values()
    with FaultProxy(store.server) as proxy:
        # Unlike those of S3, versitygw's requests are not atomic: a HEAD can return the size of one version with the
        # ETag of the next, and a delete can come between the If-Match check of a write and the write.
        proxy.say("serial")
        yield proxy


@pytest.mark.full_cases("calm")
@pytest.mark.parametrize("trouble", [[], FAULTS], ids=["calm", "troubled"])
@pytest.mark.usefixtures("idle_clock")
def test_concurrent_changes_are_linearizable(source, faults, zc, trouble):
    place, nodes = source.place(), Nodes(zc)
    env = {**place.env(), "AWS_ENDPOINT_URL": faults.url}
    all_nodes = [nodes.start(i, place.words(), "--writable", env=env) for i in (1, 2, 3)]
    nodes.meet(*all_nodes)
    for kind, every in trouble:
        faults.fault(kind, every)
    top, wrong = folder_of(source, place), []
    with Observer(top) as observer:
        for seed in SEEDS:
            play = ClusterRace(all_nodes, str(seed), seed)
            try:
                play.play(ROUNDS)
            finally:
                # The workers must exit, because they have inherited this process's descriptors.
                for program in multiprocessing.active_children():
                    program.kill()
                    program.join()
            observer.look()
            told = {"files": play.states[0].tree(), "whole": play.whole}
            wrong += compare(seed, told, stored(top), observer.seen)
    assert wrong == []
    faults.clear()
    for node in all_nodes:
        drop_kept(zc, node)
        assert node.umount().returncode == 0
