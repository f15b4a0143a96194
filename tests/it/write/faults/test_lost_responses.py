# SPDX-License-Identifier: Apache-2.0
"""Tests of the order of changes when the store delays or rejects a request, or its response is lost. The store must end
up with the data of the last close(), exactly one creator of a lock file must succeed, and a removed file must stay
removed."""

import errno
import json
import os
import threading
import time

import pytest
from servers.filterproxy import FilterProxy, Rejection
from support.conditions import prove_conditions
from support.idle_clock import no_timer_of
from support.sources import Source
from support.zcache import wait_for


def write(path, data, flags=os.O_TRUNC):
    fd = os.open(path, os.O_WRONLY | os.O_CREAT | flags)
    try:
        os.write(fd, data)
    finally:
        os.close(fd)


def later(seconds, what):
    t = threading.Timer(seconds, what)
    t.start()
    return t


def write_twice(m, path):
    write(path, b"first")
    write(path, b"SECOND")


def write_at_once(m, path):
    """Writes the file a second time while the first upload is still in progress."""
    with open(path, "wb", buffering=0) as f:
        f.write(b"first")
        t = later(0.3, lambda: write(path, b"SECOND"))  # not earlier, or the two writes could interleave
    t.join()


def create(m, path):
    write(path, b"SECOND", os.O_EXCL)


def remove(m, path):
    write(path, b"first")
    os.remove(path)


def remove_and_create(m, path):
    """Recreates an empty file. All empty files have the same ETag, so the ETag cannot distinguish the two."""
    write(path, b"", os.O_EXCL)
    os.remove(path)
    write(path, b"", os.O_EXCL)


def append(m, path):
    write(path, b"SEC")
    write(path, b"OND", os.O_APPEND)


# Each case is (HTTP method, fault that hits the file's first request with that method, action, expected final contents
# or None).
CASES = [(method, fault, does, end)
         for method, does, end in [("PUT", write_twice, b"SECOND"), ("PUT", write_at_once, b"SECOND"),
                                   ("PUT", create, b"SECOND"), ("PUT", remove, None), ("DELETE", remove, None),
                                   ("PUT", append, b"SECOND"), ("DELETE", remove_and_create, b"")]
         for fault in ["lose", "late", "before", "after"]
         # These two cases take a minute, during which zcache waits for the late request or undoes it. The simulation in
         # tests/sim covers them.
         if (method, does, fault) not in [("DELETE", remove_and_create, "late"), ("PUT", remove, "late")]]


@pytest.mark.parametrize("options", [(), ("--write-back",)], ids=["", "write-back"])
def test_the_last_change_wins_after_one_failed_request(zc, proxy, new_bucket, options):
    p, server = proxy
    bucket = new_bucket(server, {"settled": b""})
    m = zc.mount(f"s3://{bucket}", "--writable", *options, env={**server.env(), "AWS_ENDPOINT_URL": p.url})
    failed = []

    def run(number, case):
        method, fault, does, _ = case
        try:
            does(m, m.join(f"f{number}."))
        except OSError as e:
            failed.append((number, method, fault, does.__name__, e))

    def found(number):
        try:
            return server.client().get_object(Bucket=bucket, Key=f"f{number}.")["Body"].read()
        except server.client().exceptions.NoSuchKey:
            return None

    for first in range(0, len(CASES), 14):  # the proxy holds a limited number of fault rules
        some = list(enumerate(CASES))[first:first + 14]
        p.clear()
        for number, (method, fault, _, _) in some:
            p.fault(fault, 1, 1, f"{method} /{bucket}/f{number}.")
        threads = [threading.Thread(target=run, args=it) for it in some]
        for t in threads:
            t.start()
        for t in threads:
            t.join()
        time.sleep(2.5)  # wait for the late requests to reach the store
        for number, (method, fault, does, end) in some:
            wait_for(lambda: found(number) == end, 10, message=f"{method} {fault} {does.__name__}: {found(number)}")  # noqa: B023
    assert not failed
    if not options:  # with --write-back, some requests are superseded before they are sent
        assert p.stats()["faults"] == len(CASES), "some went right"
    m.umount()


def test_a_failed_request_does_not_stall_the_next_change(zc, proxy, new_bucket):
    """Two operations complete without a long wait: truncating a file during its first upload, and creating a file whose
    DELETE has just failed once."""
    p, server = proxy
    bucket = new_bucket(server, {"x": b"old"})
    m = zc.mount(f"s3://{bucket}", "--writable", "--write-back", env={**server.env(), "AWS_ENDPOINT_URL": p.url})
    with no_timer_of(30):
        p.fault("before", 1, 1, f"PUT /{bucket}/first")
        write(m.join("first"), b"first")
        wait_for(lambda: p.stats()["faults"])
        os.truncate(m.join("first"), 2)
        p.fault("error", 1, 1, f"DELETE /{bucket}/x")
        os.remove(m.join("x"))
        write(m.join("x"), b"new")
        assert m.umount().returncode == 0
    for key, data in ("first", b"fi"), ("x", b"new"):
        assert server.client().get_object(Bucket=bucket, Key=key)["Body"].read() == data


@pytest.mark.parametrize("former", [True, False], ids=["replaced", "new"])
@pytest.mark.usefixtures("idle_clock")
def test_a_rename_after_a_lost_response_deletes_the_old_object(zc, proxy, new_bucket, former):
    """An upload succeeds, but its response is lost and close fails. If the application then renames the file, the
    object under the old name must be deleted."""
    p, server = proxy
    bucket, client = new_bucket(server, {"settled": b""}), server.client()
    m = zc.mount(f"s3://{bucket}", "--writable", "--write-timeout", "2s",
                 env={**server.env(), "AWS_ENDPOINT_URL": p.url})
    if former:
        write(m.join("f"), b"former")
    p.fault("lose", 1, 1, f"PUT /{bucket}/f")
    p.fault("slowdown", 1, 0, f"HEAD /{bucket}/f")
    with pytest.raises(OSError):
        write(m.join("f"), b"new")
    assert client.get_object(Bucket=bucket, Key="f")["Body"].read() == b"new"
    p.clear()
    os.rename(m.join("f"), m.join("g"))
    assert [o["Key"] for o in client.list_objects_v2(Bucket=bucket)["Contents"]] == ["g", "settled"]


@pytest.mark.parametrize("fault", ["conflict", "slowdown", "error", "before", "lose", "late"])
def test_only_one_of_two_nodes_gets_a_lock_despite_a_fault(zc, proxy, new_bucket, fault):
    p, server = proxy
    bucket = new_bucket(server, {"d/x": b""})
    one = zc.mount(f"s3://{bucket}", "--writable", env={**server.env(), "AWS_ENDPOINT_URL": p.url})
    two = zc.mount(f"s3://{bucket}", "--writable", server=server)
    won = []

    def take(m):
        try:
            write(m.join("d/lock"), b"", os.O_EXCL)
            won.append(m)
        except OSError as e:
            assert e.errno == errno.EEXIST

    os.listdir(one.join("d")), os.listdir(two.join("d"))
    p.fault(fault, 1, 1, f"PUT /{bucket}/d/lock")
    t = later(0.3, lambda: take(two))
    take(one)
    t.join()
    assert len(won) == 1


@pytest.mark.parametrize("data", [b"", b"theirs"], ids=["lock", "file"])
def test_a_lost_delete_spares_a_recreated_file(zc, proxy, new_bucket, data):
    """The response to a DELETE is lost, and another mount recreates the file before zcache checks the outcome. zcache
    must not repeat the DELETE on the new file."""
    p, server = proxy
    bucket, client = new_bucket(server, {"settled": b""}), server.client()
    one = zc.mount(f"s3://{bucket}", "--writable", env={**server.env(), "AWS_ENDPOINT_URL": p.url})
    two = zc.mount(f"s3://{bucket}", "--writable", server=server)
    write(one.join("f"), data and b"ours", os.O_EXCL)
    p.fault("lose", 1, 1, f"DELETE /{bucket}/f")
    p.fault("before", 1, 1, f"HEAD /{bucket}/f")

    def is_gone():
        return "f" not in [o["Key"] for o in client.list_objects_v2(Bucket=bucket)["Contents"]]

    def make():
        wait_for(is_gone, 10)
        write(two.join("f"), data, os.O_EXCL)

    t = later(0, make)
    os.remove(one.join("f"))
    t.join()
    assert p.stats()["faults"] == 2
    assert client.get_object(Bucket=bucket, Key="f")["Body"].read() == data


@pytest.mark.parametrize(("then", "losses"), [("remove", 1), ("remove", 2), ("rename", 1), ("lock", 1)])
@pytest.mark.usefixtures("idle_clock")
def test_an_unconfirmed_upload_is_deleted_with_its_file(zc, proxy, new_bucket, then, losses):
    """An upload reaches the store, but both its response and the verifying HEAD are lost, so the application gets EIO.
    The object must disappear when the application removes or renames the file, or if it was a failed O_EXCL create."""
    p, server = proxy
    bucket, client = new_bucket(server, {"settled": b""}), server.client()
    m = zc.mount(f"s3://{bucket}", "--writable", "--write-timeout", "2s",
                 env={**server.env(), "AWS_ENDPOINT_URL": p.url})
    assert os.listdir(m) == ["settled"]
    prove_conditions(m)
    p.fault("lose", 1, losses, f"PUT /{bucket}/f")
    p.fault("drop", 1, 0, f"HEAD /{bucket}/f")
    with pytest.raises(OSError) as e:
        write(m.join("f"), b"ours", os.O_EXCL if then == "lock" else os.O_TRUNC)
    assert e.value.errno == errno.EIO
    p.clear()
    if then == "remove":
        os.remove(m.join("f"))
    elif then == "rename":
        os.rename(m.join("f"), m.join("g"))
    left = ["g", "settled"] if then == "rename" else ["settled"]
    wait_for(lambda: [o["Key"] for o in client.list_objects_v2(Bucket=bucket)["Contents"]] == left, 10)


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


@pytest.mark.parametrize("kind", ["file", "versitygw", pytest.param("webhdfs", marks=pytest.mark.full)])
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
            write(m.join(name), b"ours")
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
    write(os.path.join(store, "f"), b"before")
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
    write(m.join("f"), b"")
    time.sleep(0.3)  # wait until the staged file has been promoted to the cache
    with open(m.join("f"), "rb"):
        fd = os.open(m.join("f"), os.O_WRONLY | os.O_TRUNC)
        client.put_object(Bucket=bucket, Key="f", Body=b"theirs")
        os.write(fd, b"ours")
        os.close(fd)
    assert client.get_object(Bucket=bucket, Key="f")["Body"].read() == b"ours"


@pytest.mark.parametrize("rival", [None, b"node 2, later"], ids=["alone", "rival"])
def test_a_crash_loses_nothing_and_replaces_nobodys_file(zc, proxy, new_bucket, rival):
    """The daemon is killed after a write-back close() has succeeded. The next mount uploads the file, even without
    --write-back. If another node has written that name in the meantime, the mount quarantines and lists the file
    instead."""
    p, server = proxy
    bucket, client = new_bucket(server, {"d/result": b"before"}), server.client()
    env = {**server.env(), "AWS_ENDPOINT_URL": p.url}
    m = zc.mount(f"s3://{bucket}", "--writable", "--write-back", env=env)
    p.fault("slowdown", 1, 0, "PUT")
    write(m.join("d/result"), b"node 1, before its crash")
    m.kill()
    if rival:
        client.put_object(Bucket=bucket, Key="d/result", Body=rival)
    p.clear()
    again = zc.mount(f"s3://{bucket}", "--writable", env=env, point=m.path, cache=m.cache)
    wait_for(lambda: client.get_object(Bucket=bucket, Key="d/result")["Body"].read() ==
             (rival or b"node 1, before its crash"), 10)
    if rival:
        time.sleep(1)
        assert client.get_object(Bucket=bucket, Key="d/result")["Body"].read() == rival
        [file] = json.loads(zc.ok("staged", "list", "--json", again).stdout)["files"]
        assert file["path"] == "d/result"
        zc.ok("staged", "drop", again, file["id"])
    # Unmount while the proxy is running, because a response may still be in flight.
    assert again.umount().returncode == 0


def test_a_file_that_is_saved_by_rename_is_sent_once(zc, server, new_bucket):
    """Saving by rename takes one PUT. That PUT already carries the replaced version as its precondition, so it is not
    rejected and repeated."""
    bucket = new_bucket(server, {"state": b"first"})
    m = zc.mount(f"s3://{bucket}", "--writable", server=server)
    assert m.read("state") == b"first"
    for i in range(4):
        write(m.join("state.tmp"), b"%d" % i * 100_000)
        os.rename(m.join("state.tmp"), m.join("state"))
    sent = m.status()["backend"]
    assert 4 <= sent["puts"] <= 4 + sent["retries"], sent
    assert server.client().get_object(Bucket=bucket, Key="state")["Body"].read() == b"3" * 100_000
