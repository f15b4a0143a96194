# SPDX-License-Identifier: Apache-2.0
"""Tests of the cache's limits on XFS, which allocates ahead of growing files, and on Btrfs, whose free space lags."""

import contextlib
import os
import shutil
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from servers.oddstore import OddStore
from support.gateway import Gateway
from support.loop_disk import loop_disk  # noqa: F401
from support.zcache import wait_for

KIB, MIB = 1 << 10, 1 << 20
BLOCK = os.urandom(MIB)


def excess(mount):
    """The most bytes that a data file of the daemon takes beyond its size. The file may be unnamed."""
    most = 0
    for path in [*Path(mount.cache).rglob("*"), *Path(f"/proc/{mount.pid}/fd").iterdir()]:
        with contextlib.suppress(FileNotFoundError):
            if (name := os.path.realpath(path)).startswith(mount.cache) and "index.mdb" not in name:
                stat = path.stat()
                most = max(most, stat.st_blocks * 512 - stat.st_size)
    return most


@pytest.mark.parametrize("history", ["new", "truncated", "synced", "rewritten", "existing"])
def test_a_growing_file_takes_only_its_size_on_xfs(loop_disk, zc, tmp_path, history):  # noqa: F811
    if history == "existing":
        (tmp_path / "file").write_bytes(BLOCK)
    m = zc.mount(f"file://{tmp_path}", "--writable", "--write-back", point=zc.place()[0], cache=loop_disk("xfs").cache)
    with open(m.join("file"), "ab", buffering=0) as file:
        file.write(BLOCK)
        if history in ("synced", "rewritten"):
            os.fsync(file.fileno())
        if history in ("truncated", "rewritten"):
            file.truncate(100 * KIB)
        for _ in range(9):
            file.write(BLOCK)
            assert excess(m) <= 128 * KIB
        size = file.tell()
    assert m.umount().returncode == 0
    assert (tmp_path / "file").stat().st_size == size


def test_saved_and_downloaded_files_take_only_their_size_on_xfs(loop_disk, zc, tmp_path):  # noqa: F811
    disk = loop_disk("xfs")
    m = zc.mount(f"file://{tmp_path}", "--writable", point=zc.place()[0], cache=disk.cache)
    Path(m, "saved").write_bytes(BLOCK)
    wait_for(lambda: m.status()["cache"]["complete"])
    disk.evict()
    assert os.stat(m.backing_file(MIB)).st_blocks * 512 == MIB
    m.umount()
    with OddStore({"image": 2 * BLOCK + BLOCK[:300 * KIB]}) as store:
        m = zc.mount("s3://bucket", server=store, point=zc.place()[0], cache=disk.cache)
        with open(m.join("image"), "rb"):
            assert excess(m) <= 128 * KIB


def test_an_upload_to_the_gateway_takes_only_its_size_on_xfs(loop_disk, zc, tmp_path):  # noqa: F811
    gateway = Gateway(zc, f"file://{tmp_path}", "--writable", point=zc.place()[0], cache=loop_disk("xfs").cache)
    client = gateway.client()

    def send_in_steps(request, **_):
        def blocks():
            for _ in range(20):
                yield BLOCK
                excesses.append(excess(gateway.mount))

        request.body = blocks()

    excesses = []
    client.meta.events.register("before-send.s3.PutObject", send_in_steps)
    client.put_object(Bucket="data", Key="file", Body=20 * BLOCK)
    assert max(excesses) <= 128 * KIB


@pytest.mark.parametrize("kind", ["btrfs", *(pytest.param(kind, marks=pytest.mark.full) for kind in ("xfs", "ext4"))])
def test_a_data_set_leaves_the_free_space_ratio_for_saves(loop_disk, zc, tmp_path, kind):  # noqa: F811
    disk, names = loop_disk(kind, "1G"), [f"shard-{i}" for i in range(20)]
    for name in names:
        with open(tmp_path / name, "wb") as file:
            file.truncate(5 * MIB)
    usage, allowed, peak = shutil.disk_usage(disk.path), 40 * MIB, 0
    ratio = (usage.free - allowed) / usage.total
    data, out = (zc.mount(f"file://{tmp_path}", "--free-space-ratio", f"{ratio:.3f}", "--no-dedup", "--writable",
                          point=zc.place()[0], cache=f"{disk.cache}-{name}") for name in ("data", "out"))
    for name in names:
        assert data.read(name) == bytes(5 * MIB)
        peak = max(peak, data.status()["cache"]["used_bytes"])
    assert allowed / 2 <= peak <= allowed + MIB
    with ThreadPoolExecutor() as ranks:
        list(ranks.map(lambda rank: Path(out, f"rank-{rank}").write_bytes(12 * BLOCK), range(4)))
    assert all((tmp_path / f"rank-{rank}").read_bytes() == 12 * BLOCK for rank in range(4))
