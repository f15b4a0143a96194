# SPDX-License-Identifier: Apache-2.0
"""Tests of caches that are too small or too slow for their data: what gives way, and what must not."""

import contextlib
import mmap
import os
import pathlib
import random
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from servers.oddstore import OddStore
from support.readers import pages_of
from support.zcache import HANG_S, Zcache, wait_for

KIB, MIB = 1 << 10, 1 << 20
SHARD = 6 * MIB
DATA = random.Random(1).randbytes(SHARD)


@pytest.fixture(name="disk")
def _disk(tmp_path_factory):
    """An ext4 file system of 64 MiB. Request it before `zc`, so that it outlives the mounts."""
    point, image = tmp_path_factory.mktemp("disk"), tmp_path_factory.mktemp("image") / "ext4"
    subprocess.run(["mkfs.ext4", "-q", "-m", "0", image, "64M"], check=True, capture_output=True)
    subprocess.run(["mount", "-o", "loop", image, point], check=True)
    yield point
    subprocess.run(["umount", "-l", point], check=True)
    image.unlink()


@pytest.fixture(autouse=True)
def _store_equal_shards_separately(monkeypatch):
    """All shards have the same bytes, and would not fill a cache that stores them once."""
    mount = Zcache.mount
    monkeypatch.setattr(Zcache, "mount", lambda *arguments, **kw: mount(*arguments, "--no-dedup", **kw))


def shards(directory, count):
    names = [f"shard-{i:02}" for i in range(count)]
    for name in names:
        (directory / name).write_bytes(DATA)
    return names


def has_data(file):
    """Reads a shard past the kernel's page cache."""
    os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    return os.pread(file.fileno(), SHARD, 0) == DATA


def upgrade(zc, m):
    zc.ok("upgrade", "--program", zc.binary, m.path)
    m.pid = m.status()["pid"]


@pytest.mark.sanitized
@pytest.mark.parametrize("state", ["cold", "warmed", "reopened", "no-passthrough", "upgraded"])
def test_open_files_give_way_to_a_checkpoint(zc, tmp_path, state):
    names = shards(tmp_path, 5)
    m = zc.mount(f"file://{tmp_path}", "--writable", *["--passthrough", "off"] * (state == "no-passthrough"),
                 size="32MiB")
    if state in ("warmed", "reopened", "no-passthrough"):
        m.warm()
    if state == "reopened":
        assert all(m.read(name) == DATA for name in names)
    with contextlib.ExitStack() as stack:
        files = [stack.enter_context(open(m.join(name), "rb")) for name in names]
        mappings = [stack.enter_context(mmap.mmap(f.fileno(), 0, prot=mmap.PROT_READ)) for f in files]
        assert all(map(has_data, files))
        if state == "upgraded":
            upgrade(zc, m)
        pathlib.Path(m, "checkpoint").write_bytes(2 * DATA)
        assert all(map(has_data, files))
        assert all(mapping[:] == DATA for mapping in mappings)
    assert (tmp_path / "checkpoint").read_bytes() == 2 * DATA


@pytest.mark.parametrize("upgraded", [False, True])
@pytest.mark.parametrize("event", ["unlink", "rename-over", "overwrite"])
def test_the_only_copy_of_an_open_file_is_not_evicted(zc, tmp_path, event, upgraded):
    names = shards(tmp_path, 5)
    (tmp_path / "other").write_bytes(b"other")
    m = zc.mount(f"file://{tmp_path}", "--writable", size="32MiB")
    with contextlib.ExitStack() as stack:
        files = []
        for name in names:  # the first file is the least recently read one
            files.append(stack.enter_context(open(m.join(name), "rb")))
            assert has_data(files[-1])
        if event == "unlink":
            os.unlink(files[0].name)
        elif event == "rename-over":
            os.rename(m.join("other"), files[0].name)
        else:
            pathlib.Path(files[0].name).write_bytes(b"new")
        if upgraded:
            upgrade(zc, m)
            m.read(names[1])
            assert all(map(has_data, files[1:]))
        pathlib.Path(m, "checkpoint").write_bytes(2 * DATA)
        assert has_data(files[0])


def test_a_data_set_that_fits_a_read_only_mount_keeps_passthrough(zc, tmp_path):
    names = shards(tmp_path, 5)
    m = zc.mount(f"file://{tmp_path}", size="32MiB")
    m.warm()
    with contextlib.ExitStack() as stack:
        assert all(has_data(stack.enter_context(open(m.join(name), "rb"))) for name in names)
    status = m.status()
    assert status["fuse"]["opens_passthrough"] == len(names) * (status["passthrough"] == "on")


def test_files_that_are_open_in_the_kernel_view_stay_charged_when_space_is_short(zc, tmp_path):
    for directory in "first", "later":
        (tmp_path / directory).mkdir()
        names = shards(tmp_path / directory, 3)
    m = zc.mount(f"file://{tmp_path}", "--frozen", "--kernel-view=auto", "--no-dedup", size="20MiB")
    m.warm("first")

    def links_after_an_epoch():
        assert all(m.read(f"later/{name}") == DATA for name in names)
        return os.listdir(os.path.join(m.view(), "first"))

    with open(m.join("first", names[0]), "rb") as held:
        wait_for(lambda: links_after_an_epoch() == names[:1], step=0.5)
        assert os.fstat(held.fileno()).st_nlink == 2
    assert all(m.read(f"first/{name}") == DATA for name in names)


def test_idle_open_files_give_way_to_a_later_reader(zc, tmp_path):
    *idle, first, second = shards(tmp_path, 5)
    m = zc.mount(f"file://{tmp_path}", "--prefetch", "off", size="20MiB")

    def epoch_is_cached():
        before = m.requests()["gets"]
        for name in first, second:
            with open(m.join(name), "rb") as f:
                assert has_data(f)
        return m.requests()["gets"] == before

    with contextlib.ExitStack() as stack:
        assert all(has_data(stack.enter_context(open(m.join(name), "rb"))) for name in idle)
        wait_for(epoch_is_cached)


def test_sparse_reads_are_charged_what_they_allocate(zc, tmp_path):
    with open(tmp_path / "records", "wb") as f:
        f.truncate(8 << 30)
    m = zc.mount(f"file://{tmp_path}", size="64MiB")
    with open(m.join("records"), "rb") as f:
        for i in range(1, 41):
            os.pread(f.fileno(), 4 * KIB, i * 100 * MIB)
        assert m.status()["cache"]["used_bytes"] == 40 * 64 * KIB


def test_the_cache_of_another_mount_gives_way_to_a_checkpoint(disk, zc, tmp_path):
    names = shards(tmp_path, 6)
    data, out = (zc.mount(f"file://{tmp_path}", "--free-space-ratio", "0.3", "--writable", point=zc.place()[0],
                          cache=str(disk / name)) for name in ("data", "out"))
    assert all(data.read(name) == DATA for name in names)
    with contextlib.ExitStack() as stack:
        for rank in range(4):
            stack.enter_context(open(out.join(f"rank-{rank}"), "wb")).write(DATA)
    assert all((tmp_path / f"rank-{rank}").read_bytes() == DATA for rank in range(4))


def test_an_open_file_ends_up_in_the_page_cache_once(zc, tmp_path):
    [name] = shards(tmp_path, 1)
    m = zc.mount(f"file://{tmp_path}")
    with open(m.join(name), "rb") as f:
        assert f.read() == DATA
        with open(m.backing_file(SHARD), "rb") as backing:
            os.fsync(backing.fileno())  # the daemon does not wait for a busy disk
        wait_for(lambda: pages_of(backing.name) == 0, step=0.3)


@contextlib.contextmanager
def stalled(disk):
    """Blocks all writes to the disk for half a second."""
    subprocess.run(["fsfreeze", "--freeze", disk], check=True)
    thaw = threading.Timer(0.5, subprocess.run, [["fsfreeze", "--unfreeze", disk]])
    thaw.start()
    try:
        yield
    finally:
        thaw.join()


@pytest.mark.parametrize("always_cache", [False, True])
def test_readers_bypass_a_saturated_disk(disk, zc, tmp_path, always_cache):
    [name] = shards(tmp_path, 1)
    with open(tmp_path / "records", "wb") as f:
        f.truncate(8 << 30)
    zc.daemon_env.clear()
    m = zc.mount(f"file://{tmp_path}", *["--always-cache"] * always_cache, point=zc.place()[0], cache=str(disk / "c"))
    offsets = iter(range(8 * MIB, 8 << 30, 8 * MIB))

    def noticed(fd):
        with stalled(disk):
            assert os.pread(fd, KIB, next(offsets)) == bytes(KIB)
        status = m.status()
        return status["fetch"]["peak_memory_bytes"] or status["waits"]["cache_disk"]["count"]

    with open(m.join("records"), "rb") as f:
        wait_for(lambda: noticed(f.fileno()))
    m.warm(name)
    assert m.status()["fetch"]["peak_memory_bytes"] == (0 if always_cache else 64 * KIB)


class HalfSendingStore(OddStore):
    """Sends half of its first large response, and then waits for the client to close the connection."""

    def __init__(self):
        super().__init__({"data/shard": DATA, "other/name": b""})
        self.requested, self.may_send, self.aborted = threading.Event(), threading.Event(), threading.Event()

    def answer(self, request):
        if request.command != "GET" or request.key != "data/shard" or self.requested.is_set():
            return False
        self.requested.set()
        self.may_send.wait()
        with contextlib.suppress(ConnectionError):
            request.send(200, DATA[:SHARD // 2], [("ETag", self.etag(request.key))], length=SHARD)
            request.rfile.read(1)
        request.close_connection = True
        self.aborted.set()
        return True


@pytest.mark.sanitized
@pytest.mark.parametrize("user", ["read", "warm"])
def test_a_hung_disk_does_not_block_the_network_loop(disk, zc, user):
    with HalfSendingStore() as store, ThreadPoolExecutor() as pool:
        m = zc.mount("s3://bucket", "--network-threads", "1", "--chunk-size", "8M", server=store,
                     point=zc.place()[0], cache=str(disk / "c"))
        download = pool.submit(getattr(m, user), "data/shard")
        wait_for(store.requested.is_set)
        subprocess.run(["fsfreeze", "--freeze", disk], check=True)
        try:
            store.may_send.set()
            wait_for(store.aborted.is_set, 20)
            assert pool.submit(os.listdir, m.join("other")).result(HANG_S) == ["name"]
        finally:
            subprocess.run(["fsfreeze", "--unfreeze", disk], check=True)
        download.result()
        assert m.read("data/shard") == DATA


@pytest.mark.parametrize("tls", [False, True], ids=["http", "https"])
@pytest.mark.parametrize("size", [KIB, 3 * SHARD], ids=["put", "multipart"])
def test_an_upload_from_a_hung_disk_does_not_block_other_requests(zc, stores, new_bucket, tmp_path, tls, size):
    server, hung = stores.get("versitygw", tls), tmp_path / "hung"
    bucket, checkpoint = new_bucket(server, {"other/name": b"data"}), (3 * DATA)[:size]
    m = zc.mount(f"s3://{bucket}", "--writable", "--network-threads", "1", server=server,
                 prefix=["env", f"LD_PRELOAD={zc.preload('hung_reads')}", f"ZC_HUNG_READS={hung}"])
    hung.touch()
    with ThreadPoolExecutor() as pool:
        try:
            save = pool.submit(pathlib.Path(m, "checkpoint").write_bytes, checkpoint)
            wait_for(hung.read_bytes)
            assert pool.submit(m.read, "other/name").result(HANG_S) == b"data"
        finally:
            hung.unlink()
        save.result()
    assert server.client().get_object(Bucket=bucket, Key="checkpoint")["Body"].read() == checkpoint


def test_the_status_names_a_disk_that_writers_wait_for(disk, zc, tmp_path):
    m = zc.mount(f"file://{tmp_path}", "--writable", point=zc.place()[0], cache=str(disk / "c"))

    def named(file):
        with stalled(disk):
            file.write(b"data")
        return "bottleneck" in (text := zc.ok("status", m.path).stdout) and "--cache-dir on a faster disk" in text

    with open(m.join("checkpoint"), "wb", buffering=0) as f:
        wait_for(lambda: named(f))
