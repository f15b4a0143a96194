# SPDX-License-Identifier: Apache-2.0
"""Tests of clusters of real daemons on loopback addresses, with data sets that fit only in the nodes' combined
caches."""

import itertools
import os
import re
import subprocess
import threading
import time

import pytest
from servers.oddstore import OddStore, Pattern
from support.loopback import Nodes, shares
from support.zcache import wait_for


class Store(OddStore):
    def etag(self, key):
        return f'"{len(self.objects[key][0])}"'  # derived from the size, to avoid hashing large objects


def start(zc, store, i, *options, source="s3://data", **kw):
    return zc.mount(source, "--bind", f"127.0.0.{i}", "--join", "127.0.0.1", "--node-name", f"n{i}", *options,
                    server=store, **kw)


def read(path):
    """Reads a Pattern file, checks the block number in each 64 KiB block, and drops the file from the page cache.
    Returns the number of bytes read."""
    with open(path, "rb", 0) as f:
        at = 0
        while block := f.read(1 << 20):
            for i in range(0, len(block), 1 << 16):
                assert int.from_bytes(block[i:i + 8], "big") == (at + i) >> 16, f"{path}: wrong bytes at {at + i}"
            at += len(block)
        os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    return at


def epoch(nodes, names):
    """Reads all the files on all nodes concurrently, and returns the error messages of the reads that failed."""
    bad = []

    def reader(node):
        for name in names:
            try:
                read(node.join(name))
            except (OSError, AssertionError) as e:
                bad.append(str(e))

    threads = [threading.Thread(target=reader, args=(n,)) for n in nodes]
    for t in threads:
        t.start()
    for t in threads:
        t.join(120)
    return bad


def choose(nodes, names, most):
    """Returns four of the files such that no node owns more than `most` bytes of them in total. With an arbitrary
    choice, hashing could assign nearly everything to one node."""
    share = shares(nodes, names)
    for four in itertools.combinations(names, 4):
        if max(map(sum, zip(*(share[name] for name in four)))) <= most:
            return list(four)
    raise AssertionError(f"no four files are spread over the nodes: {share}")


@pytest.fixture
def shards():
    """Provides a store with 24 files of distinct sizes. Each file consists of two pieces, the units that nodes own."""
    with Store({f"shards/{i}": Pattern((40 << 20) + (i << 16)) for i in range(24)}) as store:
        yield store


def hedged_bytes(nodes):
    """Returns an upper bound on the bytes downloaded twice because a peer responded slowly on a loaded machine, so that
    the reader also asked another node or the store."""
    peers = [m.status()["cluster"]["peer"] for m in nodes]
    return sum(p["direct"] + p["late"] for p in peers) * (32 << 20)


def test_shards_add_up_over_the_nodes(zc, shards):
    nodes = [start(zc, shards, i, size="112MiB") for i in (1, 2, 3)]
    Nodes.meet(*nodes)
    names = choose(nodes, [f"shards/{i}" for i in range(24)], 82 << 20)
    total = sum(os.stat(nodes[0].join(name)).st_size for name in names)
    before = shards.sent
    zc.ok("warm", "--cluster", *(nodes[0].join(name) for name in names))
    assert shards.sent - before <= 1.02 * total
    for _ in range(2):
        before, twice = shards.sent, hedged_bytes(nodes)
        assert epoch(nodes, names) == []
        assert shards.sent - before <= 0.05 * total + hedged_bytes(nodes) - twice
    for m in nodes:
        assert m.used() <= 116 << 20  # the cache size plus the index


@pytest.mark.full  # on a loaded machine peers respond slowly, and readers fall back to the store
def test_a_node_that_is_back_soon(zc, shards):
    """While a node is briefly down, the other nodes serve its share of the data without evicting their own shares."""
    def mount(i, **kw):
        return start(zc, shards, i, size="76MiB", keep=True, **kw)

    nodes = [mount(i) for i in (1, 2, 3)]
    began = time.monotonic()
    Nodes.meet(*nodes)
    names = choose(nodes, [f"shards/{i}" for i in range(24)], 66 << 20)
    total = sum(os.stat(nodes[0].join(name)).st_size for name in names)
    zc.ok("warm", "--cluster", *(nodes[0].join(name) for name in names))
    assert epoch(nodes, names) == []
    # Wait until the cluster is 12 seconds old, when it no longer counts as starting up.
    time.sleep(max(1, began + 12 - time.monotonic()))
    nodes[2].kill()
    wait_for(lambda: all(m.status()["cluster"]["nodes"] == 2 for m in nodes[:2]), 60, 0.1)
    assert epoch(nodes[:2], names) == []
    nodes[2] = mount(3, cache=nodes[2].cache, point=nodes[2].path)
    Nodes.meet(*nodes)
    time.sleep(2)  # Let each cache learn which data its node owns, so that it evicts other data first.
    before, twice = shards.sent, hedged_bytes(nodes)
    assert epoch(nodes, names) == []
    assert shards.sent - before <= 0.1 * total + hedged_bytes(nodes) - twice


SMALL = {f"s/{i:03}": bytes([i % 256]) * 2000 for i in range(300)}


def read_all(nodes, names):
    for m in nodes:
        for name in names:
            assert m.read(name) == SMALL[name]


def test_a_second_warm_finds_all_there(zc, shards):
    nodes = [start(zc, shards, i) for i in (1, 2)]
    Nodes.meet(*nodes)
    share = shares(nodes, [f"shards/{i}" for i in range(24)])
    path = nodes[0].join(next(name for name in share if all(share[name])))  # each node owns a piece of this file
    first, second = (zc.ok("warm", "--cluster", path).stdout for _ in range(2))
    size = re.search(r"fetched (\S+) MiB, already cached 0 B", first)[1]
    assert float(size) == pytest.approx(os.stat(path).st_size / (1 << 20), abs=0.1)
    assert f"fetched 0 B, already cached {size} MiB" in second


class BlockingStore(Store):
    """A store that delays all requests for objects until the event `gate` is set."""

    def __init__(self, objects):
        super().__init__(objects)
        self.gate = threading.Event()

    def answer(self, request):
        if request.key:
            self.gate.wait(60)
        return False


def warm_during(zc, store, nodes, change):
    """Calls change() while `zcache warm --cluster` runs. Checks that warming succeeds and that all files end up
    cached."""
    warm = subprocess.Popen([zc.binary, "warm", "--cluster", "--parallel", "4", nodes[0].path], env=zc.env,
                            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    wait_for(lambda: store.count() > store.count(key="") + 4)
    change()
    store.gate.set()
    said = warm.communicate(timeout=60)[0]
    assert warm.returncode == 0 and "warmed 300 files" in said and "node n" not in said, said
    before = store.sent
    read_all(nodes, SMALL)
    assert store.sent == before


@pytest.mark.usefixtures("idle_clock")
def test_a_node_joins_while_others_warm(zc):
    def join():
        nodes.append(start(zc, store, 3))
        Nodes.meet(*nodes)

    with BlockingStore(SMALL) as store:
        nodes = [start(zc, store, i) for i in (1, 2)]
        Nodes.meet(*nodes)
        warm_during(zc, store, nodes, join)


@pytest.mark.usefixtures("idle_clock")
def test_a_node_leaves_while_others_warm(zc):
    with BlockingStore(SMALL) as store:
        nodes = [start(zc, store, i) for i in (1, 2, 3)]
        Nodes.meet(*nodes)
        warm_during(zc, store, nodes, lambda: nodes.pop().umount())


def test_sources_of_other_nodes_are_left_alone(zc):
    with Store(SMALL) as store:
        one, two = (start(zc, store, i + 1, "--prefetch", "off", source=f"s3://{name}")
                    for i, name in enumerate(["one", "two"]))
        Nodes.meet(one, two)
        read_all([one, two], list(SMALL)[:20])
        had = two.status()["cache"]["objects"]
        assert had >= 20
        assert "freed 20 files" in zc.ok("free", "--cluster", one.path).stdout
        assert two.status()["cache"]["objects"] == had
        assert f"warmed {len(SMALL)} files" in zc.ok("warm", "--cluster", one.path).stdout
        assert (one.status()["cache"]["objects"], two.status()["cache"]["objects"]) == (len(SMALL), had)


def test_what_never_fits_is_skipped(zc):
    with Store({**{f"a{i}": Pattern(3 << 20) for i in range(4)}, "big": Pattern(40 << 20)}) as store:
        m = zc.mount("s3://data", "--no-dedup", server=store, size="20MiB")
        said = zc.fails("warm", m.path, words=r"big: 40.0 MiB is larger than the cache \(20.0 MiB\)")
        assert "warmed 4 files" in said.stdout
        assert store.sent == 12 << 20
        assert m.status()["cache"]["objects"] == 4
