# SPDX-License-Identifier: Apache-2.0
"""Records the handover states of this build for test_handover_format.py. It is not part of the suite:

    RECORD_HANDOVER=handover_states/NAME pytest record_handover_states.py

Together the scenes must have every field. Some catch the daemon in a short phase, so record on an idle machine."""

import errno
import os
import shutil
import subprocess
import threading
import time
from pathlib import Path

import pytest
from servers import s3
from servers.filterproxy import Rejection
from support.gateway import Gateway
from support.handover import Program
from support.handover_scenes import SCENE, UPLOAD, bucket, fields, record, record_files, unlink_during_handover  # noqa: F401
from support.keeper import drop_quarantined, keeper, kill, later, remount  # noqa: F401
from support.loopback import Nodes
from support.upgrade import fill
from support.zcache import wait_for

# ruff: noqa: F811 (fixtures are imported)


@pytest.fixture
def scene(request):
    """Provides the path of the directory for a scene, which is named after the test."""
    path = Path(os.environ["RECORD_HANDOVER"], request.node.name.removeprefix("test_").replace("_", "-")).absolute()
    path.parent.mkdir(exist_ok=True)
    shutil.rmtree(path, ignore_errors=True)
    return path


def check(scene, *paths):
    assert set(paths) - {path for path, _ in fields(scene)} == set()


def test_files(zc, work, scene):
    record_files(zc, work, scene, with_files=True)


def test_close_to_open(zc, work, scene):
    record(zc.mount(fill(work, SCENE)[0], "--writable"), scene)
    check(scene, "vfs.source.close_to_open")


def test_release(zc, work, scene):
    record(zc.mount(fill(work, SCENE)[0]), scene)
    check(scene, "release")


def test_gateways(zc, work, scene):
    """Both gateways, the access log, a partly cached file, a stale file, and a directory that is not in order."""
    source, _ = fill(work, {**SCENE, "stale": 20 << 20})
    g = Gateway(zc, source, "--writable", "--prefetch", "off", "--hdfs-gateway", str(s3.free_port()), "--access-log",
                os.path.join(work, "access"))
    g.client().put_object(Bucket="data", Key="marked/")
    with Program(g.mount.path) as p:
        p.run("r = open_in('d/read', os.O_RDONLY); os.pread(r, 10, 5 << 20)")
        p.run(f"os.listdir({g.mount.path!r}); os.mkdir({g.mount.join('a')!r})")
        p.run("d = open_in('.', os.O_RDONLY); os.listdir(d); s = open_in('stale', os.O_RDONLY)")
        os.unlink(Path(work, "source", "stale"))
        assert p.errno("os.pread(s, 10, 15 << 20)") == errno.ESTALE
        record(g.mount, scene, with_files=True)
    check(scene, "s3_gateway.markers", "hdfs_gateway.listener", "partial_objects.object.chunk.blocks",
          "fuse.directory_handle.order", "vfs.directory.entry.stale")


def test_multipart(zc, bucket, keeper, scene):
    """A reader from before a crash, and a close that waits for a multipart upload."""
    keeper()
    source, proxy, _ = bucket
    options = ["--writable", "--prefetch", "off", "--passthrough", "off"]
    m = zc.mount(source, *options, server=proxy)
    release = threading.Event()

    def stall_parts(request):
        if request.operation == "UploadPart":
            release.wait(60)

    with Program(m.path) as p:
        p.run("r = open_in('read', os.O_RDONLY)")
        kill(m)
        m = remount(m, *options, server=proxy)
        p.run("os.read(r, 3)")
        proxy.filter = stall_parts
        p.run("w = open_in('upload', os.O_WRONLY | os.O_CREAT)")
        p.run(f"os.write(w, b'head' + bytes({len(UPLOAD) - 8}) + b'tail')")
        p.start("os.close(w)")
        recorded = later(record, m, scene, True)
        wait_for(scene.exists)
        time.sleep(1)  # until the daemon holds the upload's further requests back
        release.set()
        recorded(120)
        assert p.finish()[0] == 0
    check(scene, "fuse.old_inode", "fuse.waiting_commit", "vfs.staging.file.upload.part.id")


def writes_twice(request):
    return (request.command, request.key) == ("PUT", "twice")


def test_write_back(zc, bucket, scene):
    """A second save over one that the store has refused, an append to a large file, an emptied directory, and the
    unfinished upload of a source that is not mounted."""
    source, proxy, _ = bucket
    first = zc.mount([f"/a={source}", f"/b={source}/b"], "--writable", server=proxy)
    Path(first.join("a/large")).write_bytes(bytes(100 << 20))
    with Program(first.path) as p:
        p.run("w = open_in('b/lost', os.O_WRONLY | os.O_CREAT); os.write(w, bytes(40 << 20))")
        wait_for(lambda: any("\nupload " in path.read_text() for path in Path(first.cache).glob("*.staged/*.rec")))
        first.kill()
    m = zc.mount([f"/a={source}"], "--writable", "--write-back", server=proxy, point=first.path, cache=first.cache)
    # A full store is the only refusal after which another job may delete.
    proxy.filter = lambda request: Rejection(403, "QuotaExceeded") if writes_twice(request) else None
    Path(m.join("a/twice")).write_bytes(b"first")
    wait_for(lambda: m.status()["stage"]["failed"])
    with Program(m.path) as p:
        p.run("w = open_in('a/twice', os.O_WRONLY | os.O_TRUNC); os.write(w, b'second')")
        p.run("a = open_in('a/large', os.O_WRONLY | os.O_APPEND); os.write(a, b'more')")
        subprocess.run(["rm", m.join("a/d/last")], check=True, start_new_session=True)
        record(m, scene, with_files=True)
        proxy.filter = lambda request: None
    drop_quarantined(m)
    check(scene, "vfs.pending_marker", "vfs.staging.overwrite", "vfs.staging.file.error", "vfs.staging.file.span",
          "vfs.staging.file.abandoned_upload")


def test_invalidation(zc, bucket, scene):
    """An invalidation that the daemon has not sent to the kernel."""
    source, proxy, _ = bucket
    m = zc.mount([f"/a={source}", f"/b={source}"], "--writable", server=proxy)
    with unlink_during_handover(m, proxy, lambda: later(record, m, scene, True)) as recorded:
        pass
    recorded(120)
    check(scene, "fuse.invalidation.name")


def test_rejection(zc, bucket, scene):
    """A new file that the store has rejected."""
    source, proxy, _ = bucket
    m = zc.mount(source, "--writable", server=proxy)
    proxy.filter = lambda request: Rejection(403, "AccessDenied") if request.command == "PUT" else None
    with pytest.raises(PermissionError):
        Path(m.join("new")).write_bytes(b"new")
    record(m, scene)
    os.unlink(m.join("new"))
    check(scene, "vfs.staging.creation.path", "vfs.staging.file.failures.rejected_change",
          "vfs.staging.file.failures.group")


def test_undone_deletion(zc, bucket, scene):
    """A deferred deletion that the handover undoes, because the store rejects an earlier save."""
    source, proxy, _ = bucket
    m = zc.mount(source, "--writable", "--write-back", server=proxy)
    proxy.filter = lambda request: Rejection(403, "AccessDenied") if request.command == "PUT" else None
    Path(m.join("new")).write_bytes(b"new")
    os.unlink(m.join("d/last"))
    record(m, scene)
    os.unlink(m.join("new"))
    proxy.filter = lambda request: None
    os.unlink(m.join("d/last"))
    m.umount()
    check(scene, "vfs.staging.undone_deletion.version")


def test_lost_write(zc, bucket, scene):
    """A write through a descriptor that can only read, because the store has refused the file's download."""
    source, proxy, _ = bucket
    m = zc.mount(source, "--writable", "--prefetch", "off", server=proxy)
    proxy.filter = lambda request: Rejection(403, "AccessDenied") if request.operation == "GetObject" else None
    with open(m.join("d/last"), "r+b", buffering=0) as file, pytest.raises(OSError):
        file.write(b"new")
    proxy.filter = lambda request: None
    record(m, scene)
    os.unlink(m.join("d/last"))
    check(scene, "vfs.staging.lost_write.mapped")


def test_view(zc, work, scene):
    """A mount that its kernel view covers."""
    record(zc.mount(fill(work, SCENE)[0], "--frozen", "--kernel-view=auto"), scene)
    check(scene, "covered_root")


def test_cluster(zc, bucket, scene):
    """A node that knows another one, with an attribute record and a directory that an application has listed."""
    source, proxy, _ = bucket
    nodes = [Nodes(zc).start(i, source, "--writable", server=proxy) for i in (1, 2)]
    Nodes.meet(*nodes)
    os.chmod(nodes[0].join("read"), 0o755)
    os.listdir(nodes[0].join("d"))
    record(nodes[0], scene)
    check(scene, "known_members", "attribute_table.records", "vfs.directory.entry.watch", "vfs.source.watch")


def test_own_links(zc, bucket, scene):
    """A symbolic link that the mount has created."""
    source, proxy, _ = bucket
    m = zc.mount(source, "--writable", server=proxy)
    os.symlink("/target", m.join("d/link"))
    record(m, scene)
    check(scene, "session.own_links")


def test_locks(zc, bucket, scene):
    """A held lock file."""
    source, proxy, _ = bucket
    m = zc.mount(source, "--writable", "--global-locks", server=proxy)
    with Program(m.path) as p:
        p.run("f = open_in('a.lock', os.O_RDONLY | os.O_CREAT); fcntl.flock(f, fcntl.LOCK_EX)")
        record(m, scene)
    check(scene, "session.locks")
