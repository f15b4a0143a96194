# SPDX-License-Identifier: Apache-2.0
"""Tests of nodes that read a file while another node is still downloading it."""

import contextlib
import itertools
import os
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from servers.oddstore import OddStore, Pattern
from support.loopback import Nodes
from support.zcache import HANG_S, wait_for

FILES = 24
SMALL, LARGE = 9000, 100_000  # The open of a file within one chunk waits for its download.


class HeldStore(OddStore):
    """Holds the downloads below held/ until `release` is set."""

    def __init__(self, objects):
        super().__init__(objects)
        self.release = threading.Event()

    def etag(self, key):
        return f'"{key}"'

    def answer(self, request):
        if request.key.startswith("held/"):
            self.release.wait()

    def downloads(self):
        return [r[1] for r in self.requests if r[0] == "GET" and r[1].startswith("held/")]


def start_readers(zc, store, count):
    nodes = Nodes(zc)
    mounts = [nodes.start(i + 1, "s3://data", "--prefetch", "off", "--chunk-size", "64KiB", server=store)
              for i in range(count)]
    nodes.meet(*mounts)
    for m in mounts:
        os.listdir(m.join("held"))
    return mounts


def assert_downloaded_once(store, mounts):
    sizes = [data.size for data, _ in store.objects.values()]
    peers = [m.status()["cluster"]["peer"] for m in mounts]
    # A request to a node that is late may cost one more download.
    assert store.sent <= sum(sizes) + max(sizes) * sum(peer["late"] for peer in peers)


@pytest.mark.parametrize("opened", [False, True], ids=["closed", "opened"])
def test_all_nodes_wait_for_one_download(zc, idle_clock, opened):
    """The nodes start in turn, so a file's owner is the first reader, a later one, or the last one. With `opened`, all
    nodes open the files once the downloads have begun, so an owner may have a file open without reading it."""
    held = {f"held/{i}": Pattern((LARGE if opened else SMALL) + i) for i in range(FILES)}
    with HeldStore(held) as store, ThreadPoolExecutor(4 * FILES) as pool, \
            contextlib.ExitStack() as files:
        mounts = start_readers(zc, store, 4)
        reads = []
        try:
            for m in mounts:
                reads += [(name, pool.submit(m.read, name)) for name in held]
                wait_for(lambda: len(set(store.downloads())) == FILES)
                if opened and m is mounts[0]:
                    for other, name in itertools.product(mounts[1:], held):
                        files.enter_context(open(other.join(name), "rb"))
                until = idle_clock.now() + 0.1
                wait_for(lambda until=until: idle_clock.now() > until)
        finally:
            store.release.set()
        assert all(read.result() == held[name][:] for name, read in reads)
        assert_downloaded_once(store, mounts)


@pytest.mark.usefixtures("idle_clock")
def test_nodes_that_open_a_file_at_the_same_moment_download_it_once(zc):
    """An owner's own read races with the appointment of a holder, and so do the requests of two other nodes."""
    held = {f"held/{i}": Pattern(SMALL + i) for i in range(1000)}
    barrier = threading.Barrier(3, timeout=HANG_S)

    def read_all(m):
        for name, pattern in held.items():
            barrier.wait()
            assert m.read(name) == pattern[:]

    with HeldStore(held) as store, ThreadPoolExecutor(3) as pool:
        store.release.set()
        mounts = start_readers(zc, store, 3)
        list(pool.map(read_all, mounts))
        assert_downloaded_once(store, mounts)
