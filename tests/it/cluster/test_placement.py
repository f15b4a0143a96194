# SPDX-License-Identifier: Apache-2.0
"""Tests that a cluster keeps what it has cached when nodes restart, join or leave, and when other data passes by."""

import os
import signal
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from servers.oddstore import OddStore, Pattern
from support import training
from support.idle_clock import no_timer_of
from support.loopback import Nodes
from support.training import peer_total
from support.zcache import settle, wait_for

pytestmark = pytest.mark.usefixtures("idle_clock")

SIZE = 32 << 10
TRAIN = training.data_set("train", 96, SIZE)


class Store(OddStore):
    def etag(self, key):
        return f'"{key}"'


class Cluster:
    """Nodes with kept caches."""

    def __init__(self, zc, store):
        self.zc, self.store, self.nodes, self.epochs = zc, store, [], 0

    def start(self, index, *options, **kw):
        return Nodes(self.zc).start(index + 1, "s3://data", "--prefetch", "off", "--metadata-ttl", "1h", *options,
                                    server=self.store, keep=True, **kw)

    def meet(self):
        Nodes.meet(*self.nodes)
        settle(self.nodes)

    def grow(self, count, *options, **kw):
        for _ in range(count):
            self.nodes.append(self.start(len(self.nodes), *options, **kw))
        self.meet()

    def restart(self):
        for node in self.nodes:
            assert node.umount().returncode == 0
        self.nodes = [self.start(i, point=node.path, cache=node.cache) for i, node in enumerate(self.nodes)]
        self.meet()

    def upgrade(self):
        for node in self.nodes:
            self.zc.ok("upgrade", "--program", self.zc.binary, node.path, env=self.store.env())
            old, node.pid = node.pid, node.status()["pid"]
            assert node.pid != old
            Nodes.meet(*self.nodes)
        self.meet()

    def epoch(self, readers=None):
        """Returns the share of the data set that the epoch downloads."""
        before, self.epochs = self.store.sent, self.epochs + 1
        training.epoch(readers or self.nodes, TRAIN, self.epochs)
        return (self.store.sent - before) / (len(TRAIN) * SIZE)


@pytest.fixture
def cluster(zc):
    with Store(TRAIN) as store:
        yield Cluster(zc, store)


def test_owners_pull_their_pieces_from_peers_after_an_epoch(cluster):
    cluster.grow(3)
    cluster.epoch()
    sent = cluster.store.sent
    settle(cluster.nodes)
    assert peer_total(cluster.nodes, "pulled_bytes") > 0 and cluster.store.sent == sent
    assert peer_total(cluster.nodes, "holder_records") == 0
    cluster.restart()
    assert cluster.epoch() <= 0.02


def unmount(node):
    assert node.umount().returncode == 0


def interrupt(node):
    """Ends the daemon as `zcache run` does."""
    os.kill(node.pid, signal.SIGINT)
    node.ended()


@pytest.mark.parametrize(("ranks", "end"), [pytest.param(1, interrupt, marks=pytest.mark.in_gate), (1, unmount),
                                            (3, interrupt), (3, unmount)])
def test_a_short_job_leaves_its_data_on_the_cache_node(cluster, ranks, end):
    """The ranks own about a hundredth of the data. They end right after their last read."""
    cluster.grow(1, size="4GiB")
    cluster.grow(ranks, size="16MiB")
    cache_node, *job = cluster.nodes
    assert cluster.epoch(job) >= 1
    with ThreadPoolExecutor() as pool:
        list(pool.map(end, job))
    Nodes.meet(cache_node)
    assert cluster.epoch([cache_node]) <= 0.1


def test_owners_pull_while_a_lone_reader_is_still_downloading(cluster):
    released, answer = threading.Event(), cluster.store.answer

    def hold_last_file(request):
        if request.key == "last":
            released.wait(300)
        return answer(request)

    cluster.store.put("last", b"last")
    cluster.store.answer = hold_last_file
    cluster.grow(3, "--read-timeout", "1h")
    scanner, *others = cluster.nodes
    with ThreadPoolExecutor() as pool:
        try:
            last = pool.submit(scanner.read, "last")
            cluster.epoch([scanner])
            wait_for(lambda: peer_total(others, "holder_records") <= 1, message="the data stays with the reader")
            assert not last.done() and peer_total(others, "pulled_bytes") > len(TRAIN) * SIZE / 3
        finally:
            released.set()


def test_a_silent_owner_delays_an_unmount_only_briefly(cluster):
    cluster.grow(2)
    owner, reader = cluster.nodes
    cluster.epoch([reader])
    os.kill(owner.pid, signal.SIGSTOP)
    try:
        with no_timer_of(5):
            assert reader.umount().returncode == 0
    finally:
        os.kill(owner.pid, signal.SIGCONT)


def test_a_second_signal_ends_all_waiting_for_owners(cluster):
    cluster.grow(4, "--log-level", "info")
    *owners, reader = cluster.nodes
    cluster.epoch([reader])
    for owner in owners:
        os.kill(owner.pid, signal.SIGSTOP)
    try:
        os.kill(reader.pid, signal.SIGTERM)
        wait_for(lambda: "cluster: draining" in cluster.zc.log_tail())
        with no_timer_of(2):
            os.kill(reader.pid, signal.SIGTERM)
            reader.ended()
    finally:
        for owner in owners:
            os.kill(owner.pid, signal.SIGCONT)


@pytest.mark.parametrize("event", [Cluster.meet, Cluster.restart, Cluster.upgrade],
                         ids=["growth", "restart", "upgrade"])
def test_joining_nodes_read_their_pieces_from_the_previous_owner(cluster, event):
    """One node has all data, and so holds most of it for the nodes that join."""
    cluster.grow(1)
    cluster.epoch()
    cluster.grow(3)
    event(cluster)
    first, *others = cluster.nodes
    assert 0 < peer_total([first], "holder_records") <= peer_total(others, "holder_records")
    assert peer_total(others, "bytes_in") == 0, "data moved although no application read it"
    assert cluster.epoch(others) <= 0.02


@pytest.mark.parametrize("sanitized", [False, pytest.param(True, marks=[pytest.mark.sanitized, pytest.mark.threads])])
def test_a_short_read_pulls_the_whole_piece_from_a_node_with_another_chunk_size(cluster, sanitized):
    """A short read makes the owner pull the whole piece. The node with the large cache owns nearly all keys."""
    contents = Pattern(35 << 20)[:]
    cluster.store.put("large", contents)
    cluster.grow(1, "--chunk-size", "256KiB", size="48MiB")
    training.read(cluster.nodes[0], "large", contents)
    cluster.grow(1, size="4GiB")
    owner = cluster.nodes[1]
    with open(owner.join("large"), "rb", buffering=0) as f:
        for offset in 9 << 20, 34 << 20:
            assert os.pread(f.fileno(), 100, offset) == contents[offset:offset + 100]
    settle(cluster.nodes)
    # Sanitizer builds do not run on the idle clock, so a busy machine can make a pull time out.
    if not sanitized:
        assert peer_total(cluster.nodes, "holder_records") == 0
        assert cluster.store.sent == len(contents)
    training.read(owner, "large", contents)


def test_small_caches_hold_no_more_than_fits(cluster):
    cluster.grow(1)
    cluster.grow(1, "--chunk-size", "64KiB", size="1MiB")
    cluster.epoch()
    assert cluster.epoch() <= 0.05


def test_a_scan_by_all_nodes_evicts_nothing(cluster):
    other = training.data_set("eval", 480, SIZE)
    for name, data in other.items():
        cluster.store.put(name, data)
    cluster.grow(2, "--chunk-size", "64KiB", size="4MiB")
    cluster.epoch()
    settle(cluster.nodes)
    training.scan(cluster.nodes, other, lag=6)
    assert cluster.epoch() <= 0.05
