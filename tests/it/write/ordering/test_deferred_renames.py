# SPDX-License-Identifier: Apache-2.0
"""Tests of --defer-renames: a rename is local and durable, and no completion marker overtakes its shards."""

import contextlib
import errno
import os
import random
import subprocess
import tempfile
import threading
from pathlib import Path

import pytest
from support.fragments import drop_fragments, wait_for_running_uploads
from support.recorded_bucket import (
    BUSY,
    DEFERRED,
    DENIED,
    recorded_bucket,  # noqa: F401
    save_by_rename,
    save_in_place,
    staged_files,
)
from support.seeds import seed_or
from support.upgrade import upgrade
from support.zcache import wait_for

pytestmark = [pytest.mark.sanitized, pytest.mark.usefixtures("idle_clock")]


def wait_until_all_fail(m):
    wait_for(lambda: all(file.get("error") and not file["uploading"] for file in staged_files(m).values()))


def crash(bucket, m):
    m.kill()
    return bucket.mount(point=m.path, cache=m.cache)  # recovery does not depend on the options


def test_defer_renames_is_refused_without_write_back(zc, work):
    zc.fails("mount", "--writable", "--defer-renames", f"file://{work}", zc.place()[0], words="without --write-back")


# An earlier save, a renamed file, and whether the second must follow the first.
ORDERS = [("__0_0.distcp", ".metadata", True), ("step7/deep/shard", "latest", True), ("7.pt", "7.done", True),
          ("part-0.json", "index.json", True), ("shard1.pt", "meta1.pt", True), ("c/0", "zarr.json", True),
          ("data", "deed", True), ("c/9", "c/10", False), ("0.1.2", "0.1.3", False), ("3fa9.jpg", "b07c.jpg", False),
          ("rank0/index.json", "index.json", True), ("shard", "other/done", False), ("run10/shard", "run1/done", False)]


@pytest.mark.parametrize("event", ["nothing", "crash", "upgrade", "rewrite"])
def test_a_marker_is_uploaded_after_its_shards(bucket, event):
    m = bucket.mount(*DEFERRED)
    cases = [(save, f"{save.__name__}{row}/{first}", f"{save.__name__}{row}/{second}", follows)
             for save in (save_in_place, save_by_rename)
             for row, (first, second, follows) in enumerate(ORDERS if event == "nothing" else ORDERS[:2])]
    for save, first, second, _ in cases:
        bucket.rejections[first] = DENIED
        save(m.join(first), b"shard")
        save_by_rename(m.join(second), b"marker")
    if event == "crash":
        m = crash(bucket, m)
    elif event == "upgrade":
        upgrade(m, env=bucket.proxy.env())
    elif event == "rewrite":
        for _, first, second, _ in cases:
            save_in_place(m.join(second), b"marker")
            save_in_place(m.join(first), b"shard")
    wait_until_all_fail(m)
    assert set(bucket.contents()) == {second for _, _, second, follows in cases if not follows}
    staged = staged_files(m)
    for _, first, second, follows in cases:
        assert m.read(second) == b"marker" and not os.path.exists(m.join(second + ".tmp"))
        assert not follows or f"must follow {first}" in staged[second]["error"]
    bucket.rejections.clear()
    wait_for_running_uploads(m)
    assert m.umount().returncode == 0
    uploads = bucket.stored_keys()
    # A shard that is rewritten after a rename in its own directory is uploaded before and after that file.
    twice = [first for _, first, second, _ in cases if event == "rewrite" and Path(first).parent == Path(second).parent]
    assert sorted(uploads) == sorted([key for _, first, second, _ in cases for key in (first, second)] + twice)
    assert all((uploads.index(first) < uploads.index(second)) == follows for _, first, second, follows in cases)


@pytest.mark.parametrize("event", ["nothing", "crash", "upgrade"])
def test_a_plain_save_follows_the_renames_in_and_below_its_directory(bucket, event):
    m = bucket.mount(*DEFERRED)
    rows = [(save_by_rename, "hadoop/part-0", "hadoop/_SUCCESS", b"", True),
            (save_by_rename, "hive/day=1/part-0", "hive/_SUCCESS", b"", True),
            (save_by_rename, "run/step7/shard", "run/latest", b"step7", True),
            (save_by_rename, "one/part-0", "two/_SUCCESS", b"", False),
            (save_in_place, "copy/first", "copy/second", b"parallel", False)]
    for save, first, second, data, _ in rows:
        bucket.rejections[first] = DENIED
        os.makedirs(os.path.dirname(m.join(second)))
        with open(m.join(second), "wb") as marker:  # its close decides the order
            save(m.join(first), b"part")
            marker.write(data)
    if event == "crash":
        m.kill()
        m = bucket.mount(*DEFERRED, point=m.path, cache=m.cache)
    elif event == "upgrade":
        upgrade(m, env=bucket.proxy.env())
    wait_until_all_fail(m)
    early = set(bucket.contents())
    bucket.rejections.clear()
    wait_for_running_uploads(m)
    assert m.umount().returncode == 0
    assert early == {second for _, _, second, _, follows in rows if not follows}
    uploads = bucket.stored_keys()
    assert all((uploads.index(first) < uploads.index(second)) == follows for _, first, second, _, follows in rows)


def test_a_rewrite_of_an_unsent_pointer_follows_the_renames_in_between(bucket):
    m = bucket.mount(*DEFERRED)
    bucket.rejections |= {"1/shard": BUSY, "2/shard": BUSY}
    save_by_rename(m.join("1/shard"), b"shard")
    save_in_place(m.join("latest"), b"1")
    save_by_rename(m.join("2/shard"), b"shard")
    wait_for(lambda: not m.status()["stage"]["writing"])
    rewrite = threading.Thread(target=save_in_place, args=(m.join("latest"), b"2"))
    rewrite.start()
    rewrite.join(1)
    del bucket.rejections["1/shard"]
    wait_for(lambda: "latest" in bucket.contents())
    early = bucket.contents()
    bucket.rejections.clear()
    rewrite.join()
    assert m.umount().returncode == 0
    assert early == {"1/shard": b"shard", "latest": b"1"} and bucket.contents()["latest"] == b"2"


def test_a_marker_follows_an_unsent_file_that_is_rewritten_after_its_rename(bucket):
    m = bucket.mount(*DEFERRED)
    bucket.rejections["1.done"] = BUSY
    save_by_rename(m.join("1.done"), b"marker")
    save_in_place(m.join("model"), b"2")
    save_by_rename(m.join("2.done"), b"marker")
    wait_for(lambda: not m.status()["stage"]["writing"])
    rewrite = threading.Thread(target=save_in_place, args=(m.join("model"), b"3"))
    rewrite.start()
    rewrite.join(1)
    bucket.rejections.clear()
    rewrite.join()
    assert m.umount().returncode == 0
    assert bucket.stored_keys() == ["1.done", "model", "2.done", "model"]


def test_no_other_call_publishes_a_waiting_marker(zc, bucket):
    old = {"run/done": b"old", "run/previous": b"checkpoint"}
    for key, data in old.items():
        bucket.put(key, data, Metadata={"of": "the replaced file"})
    m = bucket.mount(*DEFERRED)
    os.mkdir(m.join("other"))
    bucket.rejections["run/shard"] = DENIED
    save_by_rename(m.join("run/shard"), b"shard")
    save_by_rename(m.join("run/done"), b"new")
    subprocess.run(["sync", m.join("run/done")], check=True)
    os.chmod(m.join("run/done"), 0o600)
    for call, *paths in [(os.rename, "run", "final"), (os.rename, "run/done", "other/done"),
                         (os.link, "run/done", "other/done"), (os.unlink, "run/previous")]:
        with pytest.raises(OSError) as failure:
            call(*map(m.join, paths))
        assert failure.value.errno in (errno.EIO, errno.EACCES)
    assert m.umount().returncode != 0 and bucket.contents() == old
    wait_for(lambda: not m.daemon_is_alive())
    m.over = True

    m = bucket.mount(point=m.path, cache=m.cache)
    wait_until_all_fail(m)
    assert bucket.contents() == old
    zc.ok("staged", "drop", m, staged_files(m)["run/shard"]["id"])
    wait_for(lambda: not staged_files(m))
    assert bucket.contents() == old | {"run/done": b"new"} and "of" not in bucket.metadata("run/done")


def test_names_end_up_as_on_a_local_disk(bucket):
    for key in "replaced", "deleted", "moved", "stored":
        bucket.put(key, key.encode())
    m = bucket.mount(*DEFERRED)
    with open(m.join("replaced"), "rb") as reader:
        for name in "replaced", "deleted", "moved", "first", "twice", "dir/a":
            save_by_rename(m.join(name), b"new " + name.encode())
        assert reader.read() == b"replaced"
    os.rename(m.join("first"), m.join("second"))
    save_by_rename(m.join("twice"), b"again")
    os.unlink(m.join("deleted"))
    for name in "moved", "stored", "dir":
        os.rename(m.join(name), m.join(name + "2"))
    with open(m.join("open.tmp"), "wb", buffering=0) as file:
        file.write(b"before")
        os.rename(file.name, m.join("open"))
        os.pwrite(file.fileno(), b"after!", 0)
    Path(m.join("empty.tmp")).touch()
    os.rename(m.join("empty.tmp"), m.join("empty"))
    assert m.umount().returncode == 0
    assert bucket.contents() == {"replaced": b"new replaced", "moved2": b"new moved", "stored2": b"stored",
                                 "second": b"new first", "twice": b"again", "dir2/a": b"new dir/a",
                                 "open": b"after!", "empty": b""}


def test_a_deferred_rename_does_not_replace_another_machines_newer_file(bucket):
    m = bucket.mount(*DEFERRED)
    bucket.rejections["result"] = BUSY
    save_by_rename(m.join("result"), b"ours")
    bucket.put("result", b"theirs")
    bucket.rejections.clear()
    assert drop_fragments(m) == ["result"] and bucket.contents() == {"result": b"theirs"}


@pytest.mark.full
def test_a_rename_waits_for_the_store_once_too_many_are_deferred(bucket):
    m = bucket.mount(*DEFERRED)
    bucket.rejections["shard"] = BUSY
    save_in_place(m.join("shard"), b"shard")
    for number in range(1024):
        save_by_rename(m.join(str(number)), b"")

    def rename_reaches_the_store():
        with tempfile.NamedTemporaryFile(dir=m.join("other"), suffix=".tmp", delete=False) as file:
            key = "other/" + Path(file.name).stem
        bucket.rejections[key] = DENIED
        try:
            os.rename(file.name, m.join(key))
        except PermissionError:
            return True
        os.unlink(m.join(key))
        return False

    os.mkdir(m.join("other"))
    wait_for(rename_reaches_the_store)
    m.kill()


def save_checkpoints(directory, renamed, progress):
    with contextlib.suppress(OSError):  # the daemon was killed
        for step in range(20):
            for name in "shard-0", "shard-1", "shard-2", "done":
                path = f"{directory}/{step}/{name}"
                save_by_rename(path, path.encode())
                renamed.append(path)
                progress.release()


def test_every_returned_rename_survives_a_daemon_kill_in_order(bucket):
    choose = random.Random(str(seed_or(1)))
    bucket.proxy.forwarding = threading.Lock()  # a killed daemon's request must not overlap with its successor's
    m, renamed = bucket.mount(*DEFERRED), []
    for kill in range(int(os.environ.get("KILLS", "4"))):
        progress = threading.Semaphore(0)
        job = threading.Thread(target=save_checkpoints, args=(m.join(str(kill)), renamed, progress))
        job.start()
        for _ in range(choose.randrange(4, 14)):
            assert progress.acquire(timeout=120)
        if kill % 2:  # during the uploads
            wait_for(lambda: f"{kill}/0/shard-0" in bucket.keys_of("PutObject"), step=0.001)  # noqa: B023
        m.kill()
        job.join()
        m = bucket.mount(*DEFERRED, point=m.path, cache=m.cache)
        assert all(os.path.exists(path) and not os.path.exists(path + ".tmp") for path in renamed)
    assert all(path.endswith(".tmp") for path in drop_fragments(m))
    assert all(m.read(path) == path.encode() for path in renamed)
    uploads = bucket.stored_keys()
    assert set(renamed) <= set(map(m.join, uploads))
    for at, key in enumerate(uploads):
        if key.endswith("done"):
            assert {key.replace("done", f"shard-{rank}") for rank in range(3)} <= set(uploads[:at])
