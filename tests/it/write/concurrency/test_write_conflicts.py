# SPDX-License-Identifier: Apache-2.0
"""Two machines change one name. Losing the race for it is a normal result, after which the mount shows the winner's
file, and neither a rename nor a background upload destroys the other machine's newer version."""

import ctypes
import json
import glob
import os
import time
from pathlib import Path

import pytest
from servers.filterproxy import FilterProxy, Rejection
from support.data import write_file
from support.readers import LIBC
from support.sources import Source
from support.tiers import on
from support.watched_bucket import watched_bucket  # noqa: F401
from support.zcache import wait_for

pytestmark = pytest.mark.spread

AT_FDCWD, RENAME_NOREPLACE = -100, 1


def saved(path):
    path.write_text(str(path))
    return path


def rename_no_replace(old, new):
    if LIBC.renameat2(AT_FDCWD, bytes(old), AT_FDCWD, bytes(new), RENAME_NOREPLACE) < 0:
        raise OSError(ctypes.get_errno(), "renameat2")


# Each function claims the path. `own` is a name that only this machine uses.
CLAIMS = {
    "open": lambda path, own: path.touch(exist_ok=False),
    "mkdir": lambda path, own: path.mkdir(),
    "symlink": lambda path, own: path.symlink_to(own),
    "link": lambda path, own: os.link(saved(path.with_name(own)), path),
    "link-temporary": lambda path, own: os.link(saved(path.with_name(own + ".tmp")), path),
    "rename": lambda path, own: rename_no_replace(saved(path.with_name(own)), path),
    "rename-temporary": lambda path, own: rename_no_replace(saved(path.with_name(own + ".tmp")), path),
}


@pytest.mark.parametrize("claim", CLAIMS)
def test_the_loser_gets_eexist_and_its_mount_stays_healthy(zc, bucket, claim):
    bucket.write({"other": b"other"})
    winner, loser = (zc.mount(bucket.url, "--writable", "--metadata-ttl", "indefinite", server=bucket) for _ in "ab")
    os.listdir(loser)
    CLAIMS[claim](Path(winner, "commit"), "winner")
    with pytest.raises(FileExistsError):
        CLAIMS[claim](Path(loser, "commit"), "loser")
    assert "healthy" in zc.ok("status", loser).stdout and "not written" not in zc.log_tail()
    assert loser.umount().returncode == 0


def test_renaming_a_remotely_replaced_file_shows_the_moved_version(zc, bucket):
    bucket.write({"a": b"old"})
    m = zc.mount(bucket.url, "--writable", "--metadata-ttl", "indefinite", server=bucket)
    assert m.read("a") == b"old"
    bucket.write({"a": b"theirs"})
    os.rename(m.join("a"), m.join("b"))
    wait_for(lambda: os.stat(m.join("b")).st_size == len(b"theirs"))
    assert m.read("b") == b"theirs"


def test_a_directory_rename_keeps_concurrent_remote_writes(zc, stores, new_bucket):
    server = stores.get("versitygw")
    files = {f"job/f{i:02}": b"old" for i in range(40)}
    bucket, client = new_bucket(server, files), server.client()

    def write_before_the_last_copy(request):
        if request.operation == "CopyObject" and request.key == "done/f39":
            if client.list_objects_v2(Bucket=bucket, Prefix="done/f0")["KeyCount"] < 10:
                return Rejection(503, "SlowDown")  # the files that change must have been copied
            proxy.filter = lambda _: None
            for key in "job/f00", "job/new":
                client.put_object(Bucket=bucket, Key=key, Body=b"NEW RESULT")
            client.delete_object(Bucket=bucket, Key="job/f01")
        return None

    with FilterProxy(server) as proxy:
        m = zc.mount(f"s3://{bucket}", "--writable", server=proxy)
        assert len(os.listdir(m.join("job"))) == 40
        proxy.filter = write_before_the_last_copy
        os.rename(m.join("job"), m.join("done"))
        assert m.umount().returncode == 0
    found = {o["Key"]: client.get_object(Bucket=bucket, Key=o["Key"])["Body"].read()
             for o in client.list_objects_v2(Bucket=bucket)["Contents"] if not o["Key"].endswith("/")}
    found.pop("done/f01", None)  # exists if it was copied before the other client deleted it
    assert found == {**{f"done/f{i:02}": b"old" for i in range(40) if i != 1},
                     "done/f00": b"NEW RESULT", "done/new": b"NEW RESULT"}


@pytest.mark.parametrize("kind", ["file", "versitygw", on("webhdfs", pytest.mark.full)])
def test_a_background_upload_replaces_nothing_newer(zc, work, request, kind):
    """A deferred upload does not overwrite a newer file from another machine. The test uses temporary names, whose
    uploads are deferred by ten seconds, much like those of --write-back."""
    source = Source(kind, os.path.join(work, "store"), lambda: request.getfixturevalue("hdfs_cluster"))
    place = source.place()
    [store] = source.stores.values()
    try:
        store.put(f"{place.name}/old.tmp", b"before")
        m = zc.mount(place.words(), "--writable", env=place.env())
        assert os.listdir(m) == ["old.tmp"]
        for name in "old.tmp", "new.tmp", "alone.tmp":
            write_file(m.join(name), b"ours")
        time.sleep(1.5)  # S3's modification times have a resolution of one second
        for name in "old.tmp", "new.tmp":
            store.put(f"{place.name}/{name}", b"theirs, later")
            if kind == "file":  # backdate the file, as rsync and tar do
                os.utime(os.path.join(store.folder, place.name, name), (1e9, 1e9))
        wait_for(lambda: "alone.tmp" in store.names(place.name), 20)

        def refused():
            files = json.loads(zc.ok("staged", "list", "--json", m).stdout)["files"]
            return {file["path"]: file for file in files if file.get("error")}

        wait_for(lambda: len(refused()) == 2, 20)
        assert all(store.get(f"{place.name}/{name}") == b"theirs, later" for name in refused())
        assert "has changed in the store" in refused()["old.tmp"]["error"]
        assert "already exists" in refused()["new.tmp"]["error"]
        assert m.read("old.tmp") == b"theirs, later"
        for file in refused().values():
            zc.ok("staged", "drop", m, file["id"])
        assert m.umount().returncode == 0
    finally:
        source.stop()


def test_fchmod_before_close_is_not_a_write_conflict(zc, work):
    """An fchmod before close, as `cp -p` makes it, changes the version of the file in the store. The pending upload
    must not mistake that for another client's change."""
    store = os.path.join(work, "store")
    os.mkdir(store)
    write_file(os.path.join(store, "f"), b"before")
    m = zc.mount(f"file://{store}", "--writable", "--write-back")
    fd = os.open(m.join("f"), os.O_WRONLY | os.O_TRUNC)
    os.write(fd, b"after")
    time.sleep(0.05)  # let the file system's clock advance, so that the version changes
    for mode in 0o600, 0o640:
        os.fchmod(fd, mode)
    os.close(fd)

    def found():
        with open(os.path.join(store, "f"), "rb") as f:
            return f.read()

    wait_for(lambda: found() == b"after", 10)
    assert m.umount().returncode == 0


def test_the_last_close_wins_over_an_empty_file(zc, proxy, new_bucket):
    """A truncating writer overwrites another client's concurrent version, even if the file was empty and a reader has
    it open, in which case the writer reuses the same local file."""
    _, server = proxy
    bucket, client = new_bucket(server, {}), server.client()
    m = zc.mount(f"s3://{bucket}", "--writable", server=server)
    write_file(m.join("f"), b"")
    wait_for(lambda: not glob.glob(m.cache + "/*.staged/*.data"), message="the file is not promoted to the cache")
    with open(m.join("f"), "rb"):
        fd = os.open(m.join("f"), os.O_WRONLY | os.O_TRUNC)
        client.put_object(Bucket=bucket, Key="f", Body=b"theirs")
        os.write(fd, b"ours")
        os.close(fd)
    assert client.get_object(Bucket=bucket, Key="f")["Body"].read() == b"ours"
