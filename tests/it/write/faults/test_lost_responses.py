# SPDX-License-Identifier: Apache-2.0
"""Tests of the order of changes when the store delays or rejects a request, or its response is lost. The store must end
up with the data of the last close(), exactly one creator of a lock file must succeed, and a removed file must stay
removed."""

import contextlib
import errno
import os
import socket
import threading
from pathlib import Path

import pytest
from servers.filterproxy import FilterProxy
from support.conditions import prove_conditions
from support.data import write_file
from support.filtered_bucket import Bucket
from support.idle_clock import no_timer_of
from support.zcache import settle_proxy, wait_for

pytestmark = [pytest.mark.waits, pytest.mark.spread]


def later(seconds, what):
    t = threading.Timer(seconds, what)
    t.start()
    return t


def write_twice(m, path):
    write_file(path, b"first")
    write_file(path, b"SECOND")


def write_at_once(m, path):
    """Writes the file a second time while the first upload is still in progress."""
    with open(path, "wb", buffering=0) as f:
        f.write(b"first")
        t = later(0.3, lambda: write_file(path, b"SECOND"))  # not earlier, or the two writes could interleave
    t.join()


def create(m, path):
    write_file(path, b"SECOND", os.O_EXCL)


def remove(m, path):
    write_file(path, b"first")
    os.remove(path)


def remove_and_create(m, path):
    """Recreates an empty file. All empty files have the same ETag, so the ETag cannot distinguish the two."""
    write_file(path, b"", os.O_EXCL)
    os.remove(path)
    write_file(path, b"", os.O_EXCL)


def append(m, path):
    write_file(path, b"SEC")
    write_file(path, b"OND", os.O_APPEND)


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
        wait_for(lambda: not m.status()["stage"]["unsent"], message="a file is not uploaded")
        settle_proxy(p, [m])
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
        write_file(m.join("first"), b"first")
        wait_for(lambda: p.stats()["faults"])
        os.truncate(m.join("first"), 2)
        p.fault("error", 1, 1, f"DELETE /{bucket}/x")
        os.remove(m.join("x"))
        write_file(m.join("x"), b"new")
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
        write_file(m.join("f"), b"former")
    file = open(m.join("f"), "wb")
    p.fault("lose", 1, 1, f"PUT /{bucket}/f")
    p.fault("slowdown", 1, 0, f"HEAD /{bucket}/f")
    with pytest.raises(OSError), file:
        file.write(b"new")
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
            write_file(m.join("d/lock"), b"", os.O_EXCL)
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
    write_file(one.join("f"), data and b"ours", os.O_EXCL)
    p.fault("lose", 1, 1, f"DELETE /{bucket}/f")
    p.fault("before", 1, 1, f"HEAD /{bucket}/f")

    def is_gone():
        return "f" not in [o["Key"] for o in client.list_objects_v2(Bucket=bucket)["Contents"]]

    def make():
        wait_for(is_gone, 10)
        write_file(two.join("f"), data, os.O_EXCL)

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
        write_file(m.join("f"), b"ours", os.O_EXCL if then == "lock" else os.O_TRUNC)
    assert e.value.errno == errno.EIO
    p.clear()
    if then == "remove":
        os.remove(m.join("f"))
    elif then == "rename":
        os.rename(m.join("f"), m.join("g"))
    left = ["g", "settled"] if then == "rename" else ["settled"]
    wait_for(lambda: [o["Key"] for o in client.list_objects_v2(Bucket=bucket)["Contents"]] == left, 10)


# ------------------------------------------------------------------ an attempt that the store executes after its retry


@contextlib.contextmanager
def late_upload(proxy):
    """Disconnects the first upload, and passes it to the store after the block."""
    released, threads = threading.Event(), []

    def hold(request):
        if request.operation == "PutObject" and not threads:
            threads.append(threading.current_thread())
            request.connection.shutdown(socket.SHUT_RDWR)
            released.wait()

    proxy.lock, proxy.filter = contextlib.nullcontext(), hold
    try:
        yield
    finally:
        released.set()
    threads[0].join()


def test_a_late_upload_can_only_restore_a_free_name(zc, stores, new_bucket):
    server = stores.get("versitygw")
    with FilterProxy(server) as proxy:
        bucket = Bucket(zc, server, new_bucket(server, {"old": b"old", "f": b"old"}), proxy)
        m = bucket.mount()
        for name in "old", "new":
            with late_upload(proxy):
                Path(m, name).write_bytes(b"first")
                Path(m, name).write_bytes(b"second")
            assert bucket.get(name) == b"second"
        with late_upload(proxy):
            with open(m.join("f.tmp"), "wb", buffering=0) as f:
                f.write(b"saved")
                os.fsync(f.fileno())
            os.rename(m.join("f.tmp"), m.join("f"))
            assert bucket.get("f.tmp") is None
        # No precondition of S3 tells a name that is free again from one that is still free.
        assert bucket.get("f") == bucket.get("f.tmp") == b"saved"
        assert m.umount().returncode == 0
