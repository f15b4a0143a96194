# SPDX-License-Identifier: Apache-2.0
# ruff: noqa: F811 (parameters name imported fixtures)
"""Records what a release stores, for test_stored_data.py. It is not part of the suite; see stored_data/README.md."""

import errno
import os
import time
from pathlib import Path

import pytest
from support.fragments import preempt, wait_for_running_uploads
from support.handover import Program
from support.loopback import Nodes
from support.recorded_bucket import BUSY, DEFERRED, DENIED, save_by_rename, save_in_place, staged_files
from support.stored_data import FILES, RECORDINGS, SUPERSEDED, WRITTEN, contents, model_hub, scene_of  # noqa: F401
from support.zcache import wait_for


@pytest.fixture
def scene(zc, stores, request):
    """Provides a scene that is named after the test, and whose bucket has FILES. The test ends with scene.record()."""
    release, name = os.environ["RECORD_RELEASE"], request.node.name.removeprefix("test_").replace("_", "-")
    zc.daemon_env.clear()  # the release may lack these options
    with scene_of(zc, stores.get("versitygw"), release, name) as made:
        for key, data in FILES.items():
            made.bucket.put(key, data)
        made.record = lambda: made.save(RECORDINGS / release / f"{name}.tar.xz")
        yield made


def wait_until_all_fail(m):
    wait_for(lambda: all(file.get("error") for file in staged_files(m).values()))
    wait_for_running_uploads(m)


def test_kept_cache(zc, scene):
    """The cache of a cluster node, and that node's ID."""
    m = scene.mount("--bind", Nodes(zc).address(1))
    [member] = m.status()["cluster"]["members"]
    (scene.top / "id").write_text(member["id"], encoding="ascii")
    assert contents(m) == FILES and m.umount().returncode == 0
    scene.record()


def test_pins(zc, scene):
    """A pinned directory, and two equal files that the cache holds once."""
    m = scene.mount()
    zc.ok("pin", m.join("d"))
    assert contents(m) == FILES
    wait_for(lambda: m.status()["cache"]["deduplicated_bytes"])
    assert m.umount().returncode == 0
    scene.record()


def test_listings(scene):
    """The kept listings of a source whose names never expire."""
    m = scene.mount("--metadata-ttl", "indefinite")
    assert sum(len(names) for _, _, names in os.walk(m)) == len(FILES)
    assert contents(m) == FILES and m.umount().returncode == 0
    scene.record()


def test_snapshot(zc, scene):
    m = scene.mount()
    zc.ok("snapshot", "save", scene.top / "snapshot", m)
    assert m.umount().returncode == 0
    scene.record()


def test_view(scene):
    """The layers of a kernel view whose daemon was killed."""
    m = scene.mount("--frozen", "--kernel-view", "on")
    m.warm()
    assert contents(m) == FILES
    wait_for(lambda: len([path for path in Path(m.view()).rglob("*") if path.name in ("0", "1")]) >= 2)
    m.kill()
    scene.record()


def test_hub(scene, model_hub):
    m = scene.mount_model(model_hub)
    assert contents(m) == FILES and m.umount().returncode == 0
    scene.record()


def test_staged_files(scene):
    """Files that were closed during an outage, and one that was still open when the daemon was killed."""
    m = scene.mount("--writable", "--write-back")
    scene.bucket.rejections = dict.fromkeys([*WRITTEN, "open"], BUSY)
    time.sleep(3)  # The first format names no base version, so the store's whole seconds must prove an object older.
    for name, data in WRITTEN.items():
        Path(m, name).write_bytes(data)
    with Program(m.path) as job:
        job.run("os.write(open_in('open', os.O_WRONLY | os.O_CREAT), b'half')")
        time.sleep(5)  # an open file gets its record after a delay
        m.kill()
    scene.record()


def test_sealed_file(scene):
    """A file that has grown since fsync confirmed it."""
    m = scene.mount("--writable", "--write-back")
    scene.bucket.rejections["new"] = BUSY
    with Program(m.path) as job:
        job.run("f = open_in('new', os.O_WRONLY | os.O_CREAT); os.write(f, b'confirmed'); os.fsync(f)")
        job.run("os.write(f, b', and more')")
        wait_for(lambda: any(b"\nsealed " in record.read_bytes() for record in scene.cache.glob("*.staged/*.rec")))
        m.kill()
    scene.record()


def test_deferred_renames(scene):
    """Two checkpoints, each followed by a version of `latest`."""
    m = scene.mount("--writable", *DEFERRED)
    scene.bucket.rejections = dict.fromkeys(["step-1", "step-2", "latest"], DENIED)
    for step in "12":
        save_by_rename(m.join(f"step-{step}"), step.encode())
        save_in_place(m.join("latest"), step.encode())
    wait_until_all_fail(m)
    m.kill()
    scene.record()


def test_fragments(scene):
    m = scene.mount("--writable")
    preempt(m, *SUPERSEDED)
    Path(m, "saved").write_bytes(b"later")
    os.unlink(m.join("d/0"))
    os.rmdir(m.join("removed"))
    os.rename(m.join("renamed"), m.join("final"))
    wait_for(lambda: {path: file["superseded"] for path, file in staged_files(m).items()} == SUPERSEDED)
    m.kill()
    scene.record()


def test_failed_save(zc, scene):
    """A save that the store has refused, with the origin of its staging directory."""
    m = scene.mount("--writable", "--storage-class", "STANDARD_IA")
    scene.bucket.rejections["new"] = DENIED
    with pytest.raises(PermissionError):
        Path(m, "new").write_bytes(WRITTEN["new"])
    assert zc.run("umount", m).returncode == 1
    m.ended()
    scene.record()


def test_failed_empty_file(zc, scene):
    m = scene.mount("--writable")
    scene.bucket.rejections["_SUCCESS"] = DENIED
    with Program(m.path) as job:
        assert job.errno("os.close(open_in('_SUCCESS', os.O_WRONLY | os.O_CREAT))") in (0, errno.EACCES)
    wait_until_all_fail(m)
    m.kill()
    scene.record()


def test_attributes(scene):
    m = scene.mount("--writable", "--persist-attributes")
    os.chmod(m.join("d/0"), 0o755)
    os.utime(m.join("d/0"), (5, 5))
    assert m.umount().returncode == 0
    scene.record()


def test_leases(scene):
    """A lock that was released, and one whose daemon was killed."""
    for name in "released.lock", "held.lock":
        scene.bucket.put(name, b"")
    m = scene.mount("--writable", "--global-locks")
    with Program(m.path) as job:
        job.run("f = open_in('released.lock', os.O_RDONLY); fcntl.flock(f, fcntl.LOCK_EX); os.close(f)")
        wait_for(lambda: any(data.startswith(b"released ") for data in scene.bucket.contents().values()))
        job.run("fcntl.flock(open_in('held.lock', os.O_RDONLY), fcntl.LOCK_EX)")
        m.kill()
    scene.record()
