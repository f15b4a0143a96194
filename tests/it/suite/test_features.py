# SPDX-License-Identifier: Apache-2.0
# ruff: noqa: F811 (parameters name imported fixtures)
"""One short test for each feature that the README lists, so that the default tier fails on a build without it. Writing,
read-ahead and downloads that nodes share have their own files in that tier."""

import os
import select
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from servers.oddstore import OddStore, Pattern
from support.data import MIB, make_bytes
from support.loopback import Nodes
from support.upgrade import fill, upgrade
from support.view import daemon_opens
from support.watched_bucket import watched_bucket  # noqa: F401
from support.zcache import settle, wait_for

pytestmark = [pytest.mark.in_default, pytest.mark.needs("fuse")]

SMALL_CACHE = ["--chunk-size", "64KiB", "--prefetch", "off", "--metadata-ttl", "indefinite"]


def downloads_by_reading(m, content):
    """Returns the bytes that the daemon downloads for these files, which then leave the page cache."""
    before = m.status()["backend"]["bytes"]
    for name, data in content.items():
        with open(m.join(name), "rb") as file:
            assert file.read() == data
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    settle([m])
    return m.status()["backend"]["bytes"] - before


@pytest.mark.needs("passthrough", "root")
def test_reads_of_a_cached_file_bypass_the_daemon(zc, work):
    url, content = fill(work, {"file": MIB})
    m = zc.mount(url)
    m.warm()
    assert m.read("file") == content["file"] and m.status()["fuse"]["reads"] == 0


@pytest.mark.needs("root")
def test_opens_of_a_cached_file_bypass_the_daemon_with_the_kernel_view(zc, work):
    url, content = fill(work, {"set/file": MIB})
    m = zc.mount(url, "--frozen", "--kernel-view", "auto", "--passthrough", "off")
    m.warm()
    assert daemon_opens(m, m.path, content) == 0


def test_one_sequential_reader_has_several_downloads_in_flight(zc):
    data, held, released = Pattern(72 * MIB), [], threading.Event()

    def hold_all_but_the_head(request):
        first, _, _ = request.headers.get("Range", "bytes=0-").removeprefix("bytes=").partition("-")
        if int(first) >= 8 * MIB:
            held.append(request.connection)
            released.wait()
        return False

    with OddStore({"file": data}) as store, ThreadPoolExecutor() as pool:
        store.answer = hold_all_but_the_head
        read = pool.submit(zc.mount("s3://bucket", server=store).read, "file")
        try:
            # A connection is readable if the daemon has closed it after a timeout.
            wait_for(lambda: sum(not select.select([c], [], [], 0)[0] for c in held) >= 3, 10)
        finally:
            released.set()
        assert read.result() == data[:]


def test_concurrent_readers_share_one_download(zc):
    data, released = make_bytes(100_000, 1), threading.Event()
    with OddStore({"file": data}) as store, ThreadPoolExecutor(4) as pool:
        m = zc.mount("s3://bucket", server=store)
        store.answer = lambda request: request.command == "GET" and request.key == "file" and not released.wait()
        reads = [pool.submit(m.read, "file") for _ in range(4)]
        try:
            wait_for(lambda: m.status()["fetch"]["misses"] >= 4, 10)
        finally:
            released.set()
        assert [read.result() for read in reads] == [data] * 4
        assert m.status()["fetch"]["flights"] == 1


def test_reading_some_files_of_a_directory_prefetches_others(zc, bucket):
    bucket.write({f"set/{i:02}": make_bytes(1000, i) for i in range(24)})
    m = zc.mount(bucket.url, server=bucket)
    for name in sorted(os.listdir(m.join("set")))[:12]:
        m.read(f"set/{name}")
    wait_for(lambda: m.status()["cache"]["complete"] > 12, 10)


def test_a_reader_of_a_replaced_object_gets_estale(zc, bucket):
    bucket.write({"file": bytes(16 * MIB)})
    with open(zc.mount(bucket.url, server=bucket).join("file"), "rb") as file:
        assert os.pread(file.fileno(), 1, MIB) == b"\0"
        bucket.write({"file": b"x" * 16 * MIB})
        with pytest.raises(OSError, match="Stale"):
            os.pread(file.fileno(), 1, 14 * MIB)


def test_a_scan_of_twice_the_cache_stays_within_its_size_and_gets_hits(zc, work):
    url, content = fill(work, {str(i): MIB // 16 for i in range(128)})
    m = zc.mount(url, *SMALL_CACHE, size="4MiB")
    assert downloads_by_reading(m, content) == 8 * MIB
    assert 4 * MIB <= downloads_by_reading(m, content) <= 6 * MIB


def test_a_pinned_file_survives_the_warming_of_other_files(zc, work):
    url, content = fill(work, {"pinned": MIB // 4, **{f"{part}/{i}": MIB // 4 for part in "abc" for i in range(10)}})
    m = zc.mount(url, *SMALL_CACHE, size="4MiB")
    zc.ok("pin", m.join("pinned"))
    for part in "abc":
        m.warm(part)
    downloads_by_reading(m, {"pinned": content["pinned"]})
    assert m.status()["backend"]["bytes"] == sum(map(len, content.values()))


def test_equal_files_are_stored_once(zc, bucket):
    bucket.write(dict.fromkeys("ab", make_bytes(MIB, 1)))
    m = zc.mount(bucket.url, server=bucket)
    m.warm()
    settle([m])
    assert MIB <= m.status()["cache"]["used_bytes"] < 2 * MIB


def test_a_renamed_file_is_not_downloaded_again(zc, bucket):
    bucket.write({"old": (data := make_bytes(MIB, 1))})
    m = zc.mount(bucket.url, "--writable", server=bucket)
    m.warm()
    os.rename(m.join("old"), m.join("new"))
    assert downloads_by_reading(m, {"new": data}) == 0 and m.status()["backend"]["bytes"] == MIB


def test_reads_fall_back_to_the_store_when_a_node_has_died(zc, work):
    url, content = fill(work, {str(i): 100_000 for i in range(24)})
    nodes = Nodes(zc)
    survivor, other = nodes.start(1, url), nodes.start(2, url)
    nodes.meet(survivor, other)
    other.kill()
    assert downloads_by_reading(survivor, content) > 0


def test_an_open_file_survives_an_upgrade(zc, work):
    url, content = fill(work, {"file": 8 * MIB})
    m = zc.mount(url)
    with open(m.join("file"), "rb") as file:
        upgrade(m)
        assert file.read() == content["file"]
