# SPDX-License-Identifier: Apache-2.0
"""Tests of the requests and bytes that the access patterns of data loaders cost."""

import itertools
import mmap
import os
import random
import threading
import time

import pytest
from servers.oddstore import OddStore, Pattern
from support.zcache import wait_for

KIB, MIB, GIB = 1 << 10, 1 << 20, 1 << 30


@pytest.mark.parametrize("cache", ["4MiB", "64MiB"])
def test_read_ahead_continues_if_a_scan_reopens_its_file(zc, tmp_path, cache):
    data, sample = Pattern(24 * MIB), 128 * KIB
    (tmp_path / "shard").write_bytes(data[:])
    m = zc.mount(f"file://{tmp_path}", size=cache)
    for at in range(0, len(data), sample):
        with open(m.join("shard"), "rb") as f:
            assert os.pread(f.fileno(), sample, at) == data[at:at + sample]
    fetch = m.status()["fetch"]
    assert fetch["flights"] <= len(data) // sample // 4
    assert fetch["store_bytes"] <= 2 * len(data)


@pytest.mark.parametrize("size, window", [(8 * GIB, 128 * KIB), (GIB, 448 * KIB)])
def test_a_file_that_exceeds_the_cache_gets_the_small_kernel_window(zc, tmp_path, size, window):
    with open(tmp_path / "tokens", "wb") as f:
        f.truncate(size)
    m = zc.mount(f"file://{tmp_path}")
    with open(m.join("tokens"), "rb") as f, mmap.mmap(f.fileno(), 0, prot=mmap.PROT_READ) as tokens:
        assert tokens[size // 2] == 0
    wait_for(lambda: m.status()["fuse"]["read_bytes"] == window)


@pytest.mark.parametrize("order, files, prefetches", [("sorted", 3, True), ("shuffled", 3, True), ("sorted", 1, False)])
def test_prefetch_crosses_the_directories_of_samples(zc, order, files, prefetches):
    samples = [f"train/{i:02}" for i in range(32)]
    with OddStore({f"{sample}/{i}": b"data" for sample in samples for i in range(3)}) as store:
        m = zc.mount("s3://bucket", server=store)
        os.listdir(m.join("train"))
        if order == "shuffled":
            random.Random(1).shuffle(samples)
        for sample in samples[:4 if prefetches else 32]:
            for name in os.listdir(m.join(sample))[:files]:
                m.read(f"{sample}/{name}")
        wait_for(lambda: store.sent == 4 * (96 if prefetches else 32))


# The files of each sample that the job reads, and those that it skips. {} is the sample's number.
SAMPLE_LAYOUTS = {
    "subdirectories": ("images/0 images/1 masks/0 masks/1", ""),
    "deep": ("a/b/c/d/e/0", ""),
    "files-at-each-level": ("meta a/0 a/b/0 c/0", ""),
    "unique-names": ("study-{}/series-{}a/0 study-{}/series-{}b/0", ""),
    "one-subdirectory": ("masks/0 masks/1", "images/0 raw/0 meta"),
    "only-files": ("label meta", "raw/0 raw/1"),
    "deep-subset": ("a/x/0 b/y/0", "a/y/0 b/x/0"),
    "first-series": ("{}a/0", "{}b/0 {}c/0"),
}


@pytest.mark.sanitized
@pytest.mark.parametrize("layout", SAMPLE_LAYOUTS)
def test_prefetch_takes_only_the_parts_of_nested_samples_that_are_read(zc, layout):
    def keys(names, samples):
        return [f"train/{i:02}/{name.replace('{}', str(i))}" for i in samples for name in names.split()]

    def downloaded():
        return {key for method, key, *_ in list(store.requests) if method == "GET" and key}

    read, skipped = SAMPLE_LAYOUTS[layout]
    with OddStore(dict.fromkeys(keys(f"{read} {skipped}", range(40)), b"data")) as store:
        m = zc.mount("s3://bucket", "--metadata-ttl", "1h", server=store)
        os.listdir(m.join("train"))
        for samples, prefetched in ([9, 2, 30, 17], 32), ([5, 0, 21, 12], 40):
            assert all(m.read(key) == b"data" for key in keys(read, samples))
            expected = set(keys(read, range(prefetched)))
            wait_for(lambda expected=expected: downloaded() >= expected, 10)
            assert downloaded() == expected


@pytest.mark.parametrize("held", ["train/09/", "train/09/a/", "train/30/", "train/30/a/"])
def test_a_sample_counts_if_it_is_read_before_its_listing_ends(zc, held):
    class Store(OddStore):
        def page(self, names, query):
            if query.get("prefix") == held and "continuation-token" not in query:
                return names[:-1], names[-2][0]
            return super().page(names, query)

        def answer(self, request):
            if "list-type" in request.query and "delimiter" not in request.query and request.query.get("prefix"):
                request.refuse(403, "AccessDenied")  # so that each directory is listed by itself
                return True
            if request.query.get("prefix") == held and "continuation-token" in request.query:
                was_read.wait()
            return False

    was_read = threading.Event()
    with Store({f"train/{i:02}/{name}": b"data" for i in range(32) for name in ("a/x/0", "a/y/0", "b/0")}) as store:
        m = zc.mount("s3://bucket", "--metadata-ttl", "1h", server=store)
        os.listdir(m.join("train"))
        try:
            assert [m.read(f"train/{i:02}/a/x/0") for i in (9, 2, 30)] == [b"data"] * 3
        finally:
            was_read.set()
        assert m.read("train/17/a/x/0") == b"data"
        wait_for(lambda: all(store.count(key=f"train/{i:02}/a/x/0") for i in range(32)), 10)


@pytest.mark.parametrize("fanout, depth, files", [(4, 4, 10), (2, 8, 10), (8, 3, 5)])
def test_a_deep_walk_lists_long_pages(zc, fanout, depth, files):
    leaves = ["/".join(path) for path in itertools.product("abcdefgh"[:fanout], repeat=depth)]
    keys = {f"{leaf}/{i}" for leaf in leaves for i in range(files)}
    with OddStore(dict.fromkeys(keys, b"")) as store:
        m = zc.mount("s3://bucket", "--metadata-ttl", "1h", server=store)
        assert {os.path.relpath(f"{top}/{name}", m) for top, _, names in os.walk(m) for name in names} == keys
        assert m.requests()["lists"] <= 10 + 2 * depth


def test_only_listings_in_use_are_refreshed_before_they_expire(zc):
    reads, overlapped = threading.Semaphore(0), set()

    def hold_until_reads_complete(request):
        """A listing that the reader waits for gets no reads."""
        while reads.acquire(blocking=False):
            pass
        if not request.key and all(reads.acquire(timeout=1) for _ in range(2)):
            overlapped.add(request.query.get("prefix", ""))
        return False

    def read():
        assert m.read("used/class/file") == b"data"
        reads.release()
        time.sleep(0.01)
        return overlapped >= {"", "used/", "used/class/"}

    with OddStore({"used/class/file": b"data", "idle/file": b"data"}) as store:
        m = zc.mount("s3://bucket", "--metadata-ttl", "8", server=store)
        list(os.walk(m))
        assert m.read("idle/file") == m.read("used/class/file")
        store.requests.clear()
        entries = m.status()["vfs"]["entries"]
        store.put("used/class/new", b"")
        store.answer = hold_until_reads_complete
        wait_for(lambda: any(read() for _ in range(100)))
        wait_for(lambda: m.status()["vfs"]["entries"] > entries)  # the last listing may still be in flight
        assert "new" in os.listdir(m.join("used/class"))
        assert not any(query.get("prefix") == "idle/" for _, _, query, _ in store.requests)
