# SPDX-License-Identifier: Apache-2.0
"""What one node writes, and the others read: they learn of it at once, and have its bytes from the writer."""

import concurrent.futures
import os
import subprocess
import threading
import time
from collections.abc import Callable, Iterator

import pytest
from servers import hdfs
from servers.s3 import freeze, thaw
from support.cluster import Cluster, Net
from support.data import MIB, make_bytes
from support.idle_clock import IDLE_CLOCK, IdleClock
from support.loopback import Nodes
from support.zcache import Mount, Zcache, wait_for

pytestmark = pytest.mark.waits


@pytest.fixture
def make(zc: Zcache, work: str, idle_clock: IdleClock) -> Iterator[Callable[..., Cluster]]:
    """make(kind, nodes) -> a cluster over an empty, writable source, whose nodes are not started yet.

    A writer waits for the other nodes for three seconds at most, so the nodes run on the idle clock."""
    made = []

    def build(kind: str, n: int, *options: str) -> Cluster:
        net = Net(n)
        made.append(net)
        net.__enter__()
        folder, empty = os.path.join(work, "store"), os.path.join(work, "empty")
        if kind == "directory":
            os.makedirs(folder)
            return Cluster(zc, net, None, None, options=["--writable", *options], sources=f"file://{folder}")
        os.makedirs(empty, exist_ok=True)
        store = net.store(folder)
        made.append(store)
        store.fill("data", empty)
        return Cluster(zc, net, store, "data", options=["--writable", *options])

    yield build
    try:
        zc.finish()  # before the store and the wires go
    finally:
        for m in reversed(made):
            m.stop() if hasattr(m, "stop") else m.down()


class Store:
    """What the store was asked for since this was made."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.gets, self.late = self.counts()

    def counts(self) -> tuple[int, int]:
        """Requests for data, and how often a node kept another one waiting."""
        peers = [self.cluster.peers(i) for i in self.cluster.nodes]
        return (sum(m.requests()["gets"] for m in self.cluster.nodes.values()),
                sum(p["direct"] + p["late"] for p in peers))

    def gave_nothing(self, but: int = 0) -> bool:
        """But for what a node was late with, on a machine that is busy."""
        gets, late = self.counts()
        return gets - self.gets <= late - self.late + but


def write(path: str, data: bytes) -> None:
    with open(path, "wb") as f:
        f.write(data)


def missing(mount: Mount, path: str) -> bool:
    return not os.path.exists(mount.join(path))


@pytest.mark.in_gate
@pytest.mark.parametrize("kind", ["s3", "directory"])
def test_a_checkpoint_is_there_for_all_after_a_barrier(make: Callable[..., Cluster], kind: str) -> None:
    """Rank 0 writes, the others read it when its close has returned: right bytes, none of them from the store."""
    cluster = make(kind, 3)
    rank0, *others = cluster.start_all()
    os.mkdir(rank0.join("ckpt"))
    for step, size in enumerate([100_000, 3 * MIB, 70 * MIB, 100_000]):
        path = f"ckpt/step{step % 3}.pt"  # the last one replaces the first
        for m in others:
            assert missing(m, path) == (step < 3)
            os.listdir(m.join("ckpt"))
        data = make_bytes(size, step)
        store = Store(cluster)
        write(rank0.join(path), data)
        for m in others:
            assert m.read(path) == data, (step, m.path)
            assert path[5:] in os.listdir(m.join("ckpt"))
        assert store.gave_nothing(), f"step {step}: the store was asked"


@pytest.mark.in_default
def test_all_ranks_write_shards(make: Callable[..., Cluster]) -> None:
    """At the same moment and in one folder, by a temporary name; after a barrier each rank reads all shards."""
    cluster = make("s3", 4)
    nodes = cluster.start_all()
    os.mkdir(nodes[0].join("ckpt"))
    barrier = threading.Barrier(len(nodes))
    store = Store(cluster)

    def rank(me: int) -> float:
        longest = 0.0
        for step in range(5):
            path = nodes[me].join(f"ckpt/{step}-{me}.distcp")
            began = IDLE_CLOCK.now()
            write(path + ".tmp", make_bytes(300_000, me))
            os.rename(path + ".tmp", path)
            longest = max(longest, IDLE_CLOCK.now() - began)
            barrier.wait(60)
            for other in range(len(nodes)):
                assert nodes[me].read(f"ckpt/{step}-{other}.distcp") == make_bytes(300_000, other), (step, me, other)
            barrier.wait(60)
        return longest

    with concurrent.futures.ThreadPoolExecutor(len(nodes)) as pool:
        assert max(pool.map(rank, range(len(nodes)))) < 10
    assert store.gave_nothing(but=6)  # of 60 reads: a busy machine may be late with a notice, too


def test_changes_of_names_are_seen(make: Callable[..., Cluster]) -> None:
    """Removed, renamed, replaced and made anew: as on one machine, though nothing known expires by itself."""
    cluster = make("s3", 2, "--metadata-ttl", "indefinite")
    a, b = cluster.start_all()
    os.makedirs(a.join("volumes/scratch"))
    write(a.join("volumes/f"), b"")
    assert sorted(os.listdir(b.join("volumes"))) == ["f", "scratch"]
    subprocess.run(["mount", "-t", "tmpfs", "none", b.join("volumes/scratch")], check=True)
    write(b.join("volumes/scratch/mine"), b"")
    os.makedirs(a.join("d/sub"))
    for name in ["d/gone", "d/old", "d/sub/x", "d/log"]:
        write(a.join(name), name.encode())
    assert sorted(os.listdir(b.join("d"))) == ["gone", "log", "old", "sub"]
    assert b.read("d/gone") == b"d/gone" and b.read("d/sub/x") == b"d/sub/x"
    assert missing(b, "d/new") and missing(b, "d/moved")

    with open(b.join("d/log"), "rb") as former:
        write(a.join("d/log"), b"a second version")
        assert b.read("d/log") == b"a second version"
        assert former.read() == b"d/log", "an open file changed its version"
    os.unlink(a.join("d/gone"))
    assert missing(b, "d/gone")
    os.rename(a.join("d/old"), a.join("d/new"))
    assert missing(b, "d/old") and b.read("d/new") == b"d/old"
    os.rename(a.join("d/sub"), a.join("d/moved"))
    assert missing(b, "d/sub/x") and b.read("d/moved/x") == b"d/sub/x"
    assert sorted(os.listdir(b.join("d"))) == ["log", "moved", "new"]
    # Another directory gets the name of one in which b has looked for a file.
    os.makedirs(a.join("d/sub"))
    write(a.join("d/moved/y"), b"y")
    assert os.listdir(b.join("d/sub")) == [] and missing(b, "d/sub/y")
    os.rmdir(a.join("d/sub"))
    os.rename(a.join("d/moved"), a.join("d/sub"))
    assert b.read("d/sub/y") == b"y"

    # The other way, and a name that both write.
    write(b.join("d/new"), b"of b")
    assert a.read("d/new") == b"of b"
    for name in os.listdir(b.join("d/sub")):
        os.unlink(b.join("d/sub", name))
    os.rmdir(b.join("d/sub"))
    assert sorted(os.listdir(a.join("d"))) == ["log", "new"]

    assert os.listdir(b.join("volumes/scratch")) == ["mine"], "a mount inside the mount is gone"
    subprocess.run(["umount", b.join("volumes/scratch")], check=True)


@pytest.mark.parametrize("kind", ["s3", "directory"])
def test_readers_go_on_when_another_node_renames(make: Callable[..., Cluster], work: str, kind: str) -> None:
    """Nobody has read these bytes before, and the store has them by another path."""
    files = {f"d{i}/f": make_bytes(6 * MIB, i) for i in range(8)}  # equal ones would have an ETag that proves nothing
    cluster = make(kind, 2) if kind == "directory" else None
    for name, data in files.items():
        path = os.path.join(work, "store" if cluster else "empty", name)
        os.makedirs(os.path.dirname(path))
        write(path, data)
    a, b = (cluster or make(kind, 2)).start_all()
    readers = [(os.open(b.join(name), os.O_RDONLY), data) for name, data in files.items()]
    for fd, data in readers:
        assert os.pread(fd, 4096, 5 * MIB) == data[5 * MIB:5 * MIB + 4096]
    if kind == "directory":  # a request between the rename and the notice of it finds no file
        wait_for(lambda: not any(m.status()["backend"]["in_flight"] for m in (a, b)), message="requests without an end")
    for i in range(8):
        os.rename(a.join(f"d{i}"), a.join(f"n{i}"))
        if kind == "s3":  # a file of a directory has another version then
            os.rename(a.join(f"n{i}/f"), a.join(f"n{i}/g"))
    for fd, data in readers:
        assert os.pread(fd, 4096, 1 * MIB) == data[1 * MIB:1 * MIB + 4096]
        os.close(fd)


@pytest.mark.in_gate
@pytest.mark.parametrize("renames", [True, False])
def test_both_replace_one_file(make: Callable[..., Cluster], renames: bool) -> None:
    """One of them is faster. The other one does not go on seeing its own."""
    cluster = make("s3", 2)
    nodes = cluster.start_all()
    for step in range(10):
        start = threading.Barrier(2)

        def save(i: int, step: int = step, start: threading.Barrier = start) -> None:
            text = b"node %d, step %d" % (i, step)
            if renames:
                write(nodes[i].join(f"latest.tmp{i}"), text)
            start.wait()
            if renames:
                os.replace(nodes[i].join(f"latest.tmp{i}"), nodes[i].join("latest"))
            else:
                write(nodes[i].join("latest"), text)

        with concurrent.futures.ThreadPoolExecutor(2) as pool:
            list(pool.map(save, range(2)))
        wait_for(lambda: len({m.read("latest") for m in nodes}) == 1, 5, message="each node sees its own")
        assert nodes[0].read("latest").endswith(b", step %d" % step), "both see a former one"


@pytest.mark.in_gate
def test_a_barrier_holds_over_an_upgrade(make: Callable[..., Cluster]) -> None:
    """A node whose daemon is replaced sees what others have written before, also while it joins them again. The
    last one has no --join, so that its new daemon serves for many seconds before the others find it."""
    cluster = make("s3", 3)
    c = cluster.start(2, join=[])
    a, b = cluster.start(0), cluster.start(1)
    cluster.meet()
    old, stop = [], threading.Event()

    def steps() -> None:
        late_until = 0.0
        for step in range(10**6):
            text, began = str(step).encode(), IDLE_CLOCK.now()
            write(a.join("latest"), text)
            if IDLE_CLOCK.now() - began >= 0.5:  # the writer has given up on a node that a busy machine held up
                late_until = IDLE_CLOCK.now() + 1
            for m in b, c:
                if m.read("latest") != text and began > late_until:
                    wait_for(lambda m=m, text=text: m.read("latest") == text, 10, 0.01)
                    old.append(IDLE_CLOCK.now() - began)
            if stop.is_set():
                return

    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        writer = pool.submit(steps)
        try:
            for m in b, b, c:
                m.zc.ok("upgrade", "--program", m.zc.binary, m.path)
                time.sleep(1)
        finally:
            b.pid, c.pid = b.status()["pid"], c.status()["pid"]
            stop.set()
        writer.result()
    assert not old, f"former versions were read for {old} s"


def test_the_store_has_what_a_dead_writer_wrote(make: Callable[..., Cluster]) -> None:
    cluster = make("s3", 2)
    a, b = cluster.start_all()
    data = make_bytes(9 * MIB, 3)
    write(a.join("f"), data)
    cluster.kill(0)
    assert b.read("f") == data


def test_nodes_come_and_go(zc: Zcache, hdfs_cluster: hdfs.Cluster) -> None:
    """One writes to HDFS while another one is frozen, is dead and is back. The writer waits for neither, and who is
    there sees each file, though nothing known expires by itself."""
    nodes = Nodes(zc)
    hdfs_cluster.mkdir("/nodes")

    def start(i: int, **kw: str) -> Mount:
        return nodes.start(i, hdfs_cluster.url + "/nodes", "--writable", "--metadata-ttl", "indefinite",
                           env=hdfs_cluster.env(), **kw)

    a, b, c = (start(i) for i in (1, 2, 3))
    nodes.meet(a, b, c)
    names = (f"f{i}" for i in range(100))

    def write_one(*others: Mount) -> float:
        name = next(names)
        assert all(missing(m, name) for m in others)
        with IDLE_CLOCK:
            began = IDLE_CLOCK.now()
            write(a.join(name), name.encode())
            took = IDLE_CLOCK.now() - began
        for m in others:  # at once, but for one that a busy machine keeps from answering
            wait_for(lambda m=m: not missing(m, name), 10, 0.01, f"{name} is not seen")
            assert m.read(name) == name.encode()
        return took

    write_one(b, c)
    late = next(names)
    assert missing(c, late)
    freeze(c.pid)
    try:
        took = [write_one(b) for _ in range(5)]
        write(a.join(late), b"")
    finally:
        thaw(c.pid)
    assert sorted(took)[2] < 2.5  # a request to the frozen one has three seconds
    wait_for(lambda: not missing(c, late), 10, message="what was written meanwhile is not seen")
    c.kill()
    write_one(b)
    c = start(3, cache=c.cache, point=c.path)
    write_one(b, c)
    nodes.meet(a, b, c)
    write_one(b, c)
