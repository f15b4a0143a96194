# SPDX-License-Identifier: Apache-2.0
"""`zcache warm` stops downloading when its files do not fit the cache, and for no other eviction."""

import concurrent.futures
import json
import threading
from pathlib import Path

import pytest
from servers.oddstore import OddStore, Pattern
from support.data import MIB
from support.loopback import Nodes
from support.zcache import wait_for

CACHE = 16 * MIB


class Store(OddStore):
    """Files of one size, which take `total` bytes together."""

    def __init__(self, size, total):
        super().__init__({f"{i:04}": Pattern(size) for i in range(total // size)})

    def etag(self, key):
        return f'"{key}"'

    def mount(self, zc, *options):
        return zc.mount("s3://data", "--no-dedup", *options, server=self, size=str(CACHE))


@pytest.mark.parametrize(("size", "parallel"), [
    (MIB // 4, 8),
    pytest.param(5 * MIB, 1, marks=pytest.mark.nightly),
    pytest.param(10 * MIB, 3, marks=pytest.mark.nightly),  # the files in flight alone exceed the cache
])
def test_warm_stops_at_a_full_cache(zc, size, parallel):
    with Store(size, 10 * CACHE) as store:
        mount = store.mount(zc)
        result = zc.fails("warm", "--parallel", parallel, mount, status=1, words="--cache-size")
        assert store.sent <= CACHE + 2 * parallel * size
        assert "the files need 160.0 MiB, and 16.0 MiB is available" in result.stderr
        mount.warm("0010")


@pytest.mark.nightly
def test_each_node_of_a_cluster_stops(zc):
    with Store(MIB // 4, 10 * CACHE) as store:
        nodes = [store.mount(zc, "--bind", f"127.0.0.{i}", "--join", "127.0.0.1", "--node-name", f"n{i}")
                 for i in (1, 2)]
        Nodes.meet(*nodes)
        zc.fails("warm", "--cluster", "--parallel", 4, nodes[0], status=1,
                 words="need 160.0 MiB, and 32.0 MiB is available on all nodes")
        assert store.sent <= 3 * CACHE


@pytest.mark.nightly
def test_a_freed_file_does_not_stop_the_job(zc):
    freed = threading.Event()

    class Pausing(Store):
        def answer(self, request):
            if request.key == "0002":
                freed.wait()
            return super().answer(request)

    with Pausing(MIB, 8 * MIB) as store, concurrent.futures.ThreadPoolExecutor() as pool:
        mount = store.mount(zc)
        job = pool.submit(zc.run, "warm", "--parallel", 1, mount)
        try:
            wait_for(lambda: mount.status()["cache"]["objects"] == 3)
            zc.ok("free", mount.join("0000"))
        finally:
            freed.set()
        assert job.result().stdout.startswith("warmed 8 files")
        assert "; 1 evicted" in job.result().stdout


@pytest.mark.nightly
def test_a_cache_full_of_other_data_does_not_stop_the_job(zc):
    with Store(MIB // 4, 2 * CACHE) as store:
        mount = store.mount(zc, "--prefetch", "off")
        names = sorted(store.objects)
        for name in 2 * names[56:]:
            mount.read(name)
        assert mount.warm(*names[:56]).stdout.startswith("warmed 56 files")


@pytest.fixture
def paused_store():
    """A data set of half the cache, whose fifth file arrives only after `resume` is set."""
    class Pausing(Store):
        paused, resume = threading.Event(), threading.Event()

        def answer(self, request):
            if request.key == "0004":
                self.paused.set()
                self.resume.wait()
            return super().answer(request)

    with Pausing(MIB, CACHE // 2) as store:
        yield store
        store.resume.set()


@pytest.mark.nightly
def test_another_jobs_checkpoint_does_not_stop_the_job(zc, paused_store, tmp_path):
    mount = zc.mount(["/data=s3://data", f"/out=file://{tmp_path}"], "--no-dedup", "--writable", server=paused_store,
                     size=str(CACHE))
    with concurrent.futures.ThreadPoolExecutor() as pool:
        job = pool.submit(zc.run, "warm", "--parallel", 1, mount.join("data"))
        try:
            wait_for(paused_store.paused.is_set)
            Path(mount, "out/last.pt").write_bytes(bytes(CACHE - 3 * MIB))
            Path(mount, "out/last.pt").unlink()
        finally:
            paused_store.resume.set()
    assert job.result().stdout.startswith("warmed 8 files") and " evicted" in job.result().stdout


@pytest.mark.nightly
def test_the_removal_of_its_source_is_not_blamed_on_the_store(zc, paused_store):
    mount = zc.mount(["/data=s3://data"], server=paused_store)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        job = pool.submit(zc.run, "warm", "--parallel", 1, mount.join("data"))
        try:
            wait_for(paused_store.paused.is_set)
            zc.ok("source", "remove", "--force", mount, "/data")
        finally:
            paused_store.resume.set()
    assert "its source was removed" in job.result().stderr


@pytest.mark.parametrize("replicate", ["local", "owner-only"])
@pytest.mark.parametrize("size", [MIB // 4, pytest.param(5 * MIB, marks=pytest.mark.nightly)])
def test_copies_that_fit_a_full_cache_do_not_evict_each_other(zc, replicate, size):
    """Both nodes have filled their caches with their own data."""
    with Store(size, 2 * CACHE) as store:
        names, nodes = sorted(store.objects), Nodes(zc)
        options = "s3://data", "--no-dedup", "--abandon-after", "1h"
        node = nodes.start(1, *options, "--replicate", replicate, server=store, size=str(CACHE))
        other = nodes.start(2, *options, server=store, size=str(CACHE))
        Nodes.meet(node, other)
        old = {f"old/{i}": Pattern(MIB // 4) for i in range(200)}
        for name, data in old.items():
            store.put(name, data)
        zc.ok("refresh", "--cluster", node)
        zc.run("warm", "--cluster", node.join("old"))
        cache = node.status()["cache"]
        assert cache["used_bytes"] - cache["spare_bytes"] > CACHE * 0.8
        wanted = names[:10 * MIB // size]
        node.warm(*wanted)
        rows = json.loads(zc.ok("status", "--cached", "--json", *map(node.join, wanted)).stdout)["paths"]
        assert all(row["cached_percent"] == 100 for row in rows)
        if len(wanted) > 30:  # the other node owns some of so many files
            wait_for(lambda: node.status()["cache"]["spare_bytes"] > MIB, message="the files do not become copies")


def read_and_keep_open(path):
    file = open(path, "rb")  # noqa: SIM115
    file.read()
    return file


def test_a_file_is_warmed_although_a_reader_is_downloading_it_past_a_full_cache(zc):
    arrived, released = threading.Event(), threading.Event()

    class Holding(Store):
        def answer(self, request):
            if request.key == "new":
                arrived.set()
                released.wait(120)
            return super().answer(request)

    with Holding(4 * MIB, CACHE) as store, concurrent.futures.ThreadPoolExecutor() as pool:
        store.put("new", Pattern(4 * MIB))
        store.put("next", Pattern(1))
        mount = store.mount(zc, "--prefetch", "off")
        for name in ["0000", "0001", "0002"] * 2:
            mount.read(name)
        # The only newcomer cannot be evicted while it is open.
        with open(mount.join("0003"), "rb") as held:
            held.read()
            try:
                reader = pool.submit(read_and_keep_open, mount.join("new"))
                assert arrived.wait(60)
                job = pool.submit(mount.warm, "new", "next")
                wait_for(lambda: store.count(key="next"))  # files start in order
            finally:
                released.set()
            with reader.result():
                job.result()
        assert "(100.0%)" in zc.ok("status", "--cached", mount.join("new")).stdout
