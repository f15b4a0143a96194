# SPDX-License-Identifier: Apache-2.0
"""Tests of read-ahead and directory prefetch through a mount. They count requests and bytes; the unit test
fetch_read_ahead measures time."""

import contextlib
import os
import random
import select
import signal
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from servers.oddstore import OddStore, Pattern
from support.idle_clock import let_timers_run
from support.loopback import Nodes
from support.zcache import settle, wait_for

pytestmark = pytest.mark.in_default

KIB, MIB = 1 << 10, 1 << 20


class Store(OddStore):
    def etag(self, key):
        return f'"{key}"'  # avoids hashing large objects


def sparse_files(folder, names, size):
    for name in names:
        with open(folder / name, "wb") as f:
            f.truncate(size)


def prefetched(*mounts):
    return sum(m.status()["vfs"]["prefetched"] for m in mounts)


def test_gaps_between_tensors_keep_the_read_ahead(zc, tmp_path):
    """torch.load skips about 100 bytes in front of each tensor. The file is large enough for direct I/O, so the daemon
    sees the gaps."""
    tensor, gets = 3_538_944, {}
    sparse_files(tmp_path, ("0.pt", "112.pt"), 256 * MIB)
    m = zc.mount(f"file://{tmp_path}")
    for gap in 0, 112:
        before = m.status()["fetch"]["flights"]
        with open(m.join(f"{gap}.pt"), "rb") as f:
            for i in range(20):
                f.seek(i * tensor)
                f.read(4096)
                f.readinto(bytearray(tensor - 4096 - gap))
            gets[gap] = m.status()["fetch"]["flights"] - before
            wait_for(lambda: m.status()["sources"][0]["loading"] == [])
            assert m.status()["fetch"]["store_bytes"] == (2 if gap else 1) * 256 * MIB
    assert gets[112] <= 1.25 * gets[0], gets


def test_heads_of_many_files_cost_little(zc, tmp_path):
    names, head = [f"{i:02}" for i in range(24)], 256 * KIB
    sparse_files(tmp_path, names, 24 * MIB)
    m = zc.mount(f"file://{tmp_path}")
    for name in names:
        with open(m.join(name), "rb") as f:
            for _ in range(head // 4096):
                f.read(4096)
        wait_for(lambda: m.status()["sources"][0]["fetch"]["open"] == 0)
    assert m.status()["backend"]["bytes"] <= 10 * head * len(names)
    assert prefetched(m) == 0


@pytest.mark.parametrize("reads", [[(0, 100)], [(0, 32 * KIB), (24 * MIB - 32 * KIB, 32 * KIB), (0, 128 * KIB)]],
                         ids=["header", "decoder"])
def test_heads_of_files_that_stay_open_cost_little(zc, tmp_path, reads):
    names = [f"{i:02}" for i in range(24)]
    sparse_files(tmp_path, names, 24 * MIB)
    m = zc.mount(f"file://{tmp_path}")
    with contextlib.ExitStack() as stack:
        for name in names:
            f = stack.enter_context(open(m.join(name), "rb", buffering=128 * KIB))
            for off, length in reads:
                f.seek(off)
                f.read(length)
            wait_for(lambda: m.status()["sources"][0]["loading"] == [] and not m.status()["backend"]["in_flight"])
        assert m.status()["backend"]["bytes"] <= 2 * MIB * len(names)


def test_a_scan_of_one_open_file_releases_the_read_ahead_of_the_others(zc, tmp_path):
    names = [f"{i:02}" for i in range(8)]
    sparse_files(tmp_path, names, 6 * MIB)
    m = zc.mount(f"file://{tmp_path}", "--prefetch", "off")
    with contextlib.ExitStack() as stack:
        files = [stack.enter_context(open(m.join(name), "rb", buffering=128 * KIB)) for name in names]
        for f in files:
            f.read(100)
            wait_for(lambda: m.status()["sources"][0]["loading"] == [] and not m.status()["backend"]["in_flight"])
        assert m.status()["backend"]["bytes"] <= 6 * MIB + MIB * len(names)
        files[1].read()
        wait_for(lambda: m.status()["backend"]["bytes"] == 6 * MIB * len(names))


def test_one_pass_over_a_small_cache_downloads_each_file_once(zc):
    """The sizes leave different fractions of a file free. The files differ, because equal ones would be merged: the
    cache would then never fill, or fill again after each merge, which can cost one prefetched file each time."""
    with Store({f"{i:03}": bytes([i + 1]) * MIB for i in range(90)}) as store:
        for kib in 26000, 32000, 41600, 44600, 47600, 48800:
            m, store.sent = zc.mount("s3://bucket", server=store, size=f"{kib}KiB"), 0
            for name in store.objects:
                m.read(name)
            m.umount()
            assert store.sent <= 1.05 * 90 * MIB, kib


def test_a_second_pass_gets_omitted_files_beyond_the_limit_on_unread_bytes(zc, tmp_path):
    samples, labels = [f"{i:02}" for i in range(28)], ["a.json", "b.txt"]
    for sample in samples:
        (tmp_path / sample).mkdir()
        sparse_files(tmp_path / sample, labels, 100)
        sparse_files(tmp_path / sample, ["image.png"], 3 * MIB)
    m = zc.mount(f"file://{tmp_path}")
    list(os.walk(m))
    for sample in samples:
        for label in labels:
            m.read(f"{sample}/{label}")
    for sample in "20", "10":
        m.read(f"{sample}/image.png")
    wait_for(lambda: m.status()["cache"]["complete"] == 3 * len(samples))


def test_large_reads_keep_direct_io(zc, tmp_path):
    """The kernel splits each read of 1 MiB into two large requests and a small one. The small ones must not switch the
    next shard to the page cache."""
    sparse_files(tmp_path, ("0.tar", "1.tar"), 256 * MIB)
    m = zc.mount(f"file://{tmp_path}")
    unaligned = memoryview(bytearray(MIB + 1))[1:]
    with open(m.join("0.tar"), "rb", buffering=0) as f:
        for _ in range(100):
            assert f.readinto(unaligned) == MIB
    with open(m.join("1.tar"), "rb") as f:
        assert os.fstat(f.fileno()).st_blksize == 128 * KIB


@pytest.mark.parametrize("nodes", [1, 2])
@pytest.mark.needs("fuse")
def test_shards_in_name_order_are_prefetched(zc, nodes):
    """In a cluster too, the reader's node gets all the shards, and the store sends each one once."""
    shard = Pattern(5 * MIB)
    objects = {f"{i}.{suffix}": data for i in range(7) for suffix, data in (("json", b"{}"), ("tar", shard))}
    with Store(objects) as store:
        mounts = start(zc, store, nodes)
        m = mounts[0]
        for i in range(3):
            assert m.read(f"{i}.tar") == shard[:]
        wait_for(lambda: prefetched(m) == 4)
        for i in range(3, 7):
            assert m.read(f"{i}.tar") == shard[:]
        assert m.status()["fetch"]["misses"] == 3
        assert store.sent <= (7 + repeated_requests(mounts)) * len(shard)


def test_prefetched_shards_leave_connections_to_the_reader(zc, idle_clock):
    """A reader that opens a shard in flight waits for a whole request, so each request is one chunk. Two shards use the
    4 requests that --prefetch-files 8 gives to directory prefetch, so the others start later."""
    shard, ranges, connections, released = Pattern(8 * MIB), [], [], threading.Event()

    def hold(request):
        if request.command == "GET" and request.key >= "3":
            connections.append(request.connection)
            ranges.append(request.headers["Range"])
            released.wait(60)
        return False

    with Store({str(i): shard for i in range(7)} | {"0.index": b"index"}) as store:
        store.answer = hold
        m = zc.mount("s3://bucket", "--prefetch-files", "8", server=store)
        try:
            for i in range(3):
                m.read(str(i))
            wait_for(lambda: len(ranges) >= 4)
            held = sorted(ranges)
            assert m.read("0.index") == b"index"
            closed, _, _ = select.select(connections[:4], [], [], 0)
            assert not closed, "a held request had to time out first"
        finally:
            released.set()
        assert held == 2 * [f"bytes=0-{4 * MIB - 1}"] + 2 * [f"bytes={4 * MIB}-{8 * MIB - 1}"]
        wait_for(lambda: prefetched(m) == 4)


def start(zc, store, count):
    """Returns one mount, or the nodes of a cluster."""
    if count == 1:
        return [zc.mount("s3://bucket", server=store)]
    cluster = Nodes(zc)
    mounts = [cluster.start(i + 1, "s3://bucket", server=store) for i in range(count)]
    cluster.meet(*mounts)
    return mounts


def repeated_requests(mounts):
    """Returns the number of requests that nodes have repeated because a peer was slow."""
    peers = [m.status()["cluster"]["peer"] for m in mounts] if len(mounts) > 1 else []
    return sum(p["direct"] + p["late"] for p in peers)


@pytest.mark.parametrize("readers", [1, 2])
def test_a_cluster_prefetches_a_shuffled_directory(zc, idle_clock, readers):
    """After the readers have opened a third of the files, the nodes have prefetched most of the others."""
    objects = {f"{i:03}.jpg": bytes([i]) * 20_000 for i in range(192)}
    groups = [random.Random(at).sample(sorted(objects)[at:at + 32], 32) for at in range(0, len(objects), 32)]
    order = [name for names in zip(*groups) for name in names]
    opened = [name for names in groups for name in names[:10]]
    with Store(objects) as store, ThreadPoolExecutor(readers) as pool:
        mounts = start(zc, store, 2)

        def read(names):
            shares = pool.map(lambda i: [mounts[i].read(name) == objects[name] for name in names[i::readers]],
                              range(readers))
            assert all(all(share) for share in shares)

        read(opened)
        wait_for(lambda: store.sent >= 0.8 * len(objects) * 20_000, message="the nodes do not prefetch")
        read(order)
        assert store.sent <= (1.05 * len(objects) + repeated_requests(mounts)) * 20_000


def test_each_download_in_place_of_a_stalled_node_is_counted(zc, idle_clock):
    """This node owns a random half of the files that the other one holds. Limits on downloads in a cluster rely on the
    count."""
    objects = {f"{i}/0": bytes([i]) * 20_000 for i in range(48)}
    with Store(objects) as store:
        m, other = start(zc, store, 2)
        for name, data in objects.items():
            assert other.read(name) == data
            os.stat(m.join(name))
        os.kill(other.pid, signal.SIGSTOP)
        try:
            for name, data in objects.items():
                assert m.read(name) == data
        finally:
            os.kill(other.pid, signal.SIGCONT)
        direct = sum(node.status()["cluster"]["peer"]["direct"] for node in (m, other))
        assert len(objects) < store.sent / 20_000 <= len(objects) + direct


@pytest.mark.parametrize(("pause", "reads_alone"), [(1.5, False), pytest.param(12, True, marks=pytest.mark.nightly)])
def test_a_pause_between_epochs_does_not_make_a_node_prefetch_everything(zc, idle_clock, pause, reads_alone):
    """After a short pause the other node resumes too, so copies of its files would mostly cross the network in vain."""
    names = [f"{i:03}" for i in range(128)]
    with Store({name: name.encode() * 4000 for name in names}) as store:
        m, other = start(zc, store, 2)
        for name in names:
            other.read(name)
        let_timers_run(pause)
        apart = [name for name in names if int(name) % 4]  # four adjacent misses would suggest listing order
        for name in random.Random(1).sample(apart, len(names) // 2):
            m.read(name)
        let_timers_run(0.3)
        assert (prefetched(m) > 0) == reads_alone


@pytest.mark.nightly
@pytest.mark.threads
@pytest.mark.parametrize("way", ["warm", "follow", "epoch"])
def test_several_prefetch_workers_download_each_file_once(zc, work, way):
    files = {f"{number // 300}/{number:04}": random.Random(number).randbytes(100 + number) for number in range(900)}
    with OddStore() as store:
        for key, data in files.items():
            store.put(key, data)
        m = zc.mount("s3://bucket", "--frozen", "--prefetch-files", "512", server=store)
        order = random.Random(1).sample(list(files), len(files))
        Path(work, "list").write_text("".join(m.join(key) + "\n" for key in order))
        if way == "warm":
            assert "warmed 900 files" in zc.ok("warm", m).stdout
        command = [zc.binary, "warm", "--follow", "--files-from", f"{work}/list"] if way == "follow" else ["true"]
        with subprocess.Popen(command, env=zc.env) as follower:
            try:
                assert all(m.read(key) == files[key] for key in order)
            finally:
                follower.terminate()
        settle([m])
        assert store.sent == sum(map(len, files.values()))
