# SPDX-License-Identifier: Apache-2.0
"""The uploads of a mount while `zcache source remove` leaves the unsent files of a source behind."""

import contextlib
import os
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from servers.filterproxy import Rejection
from support.fragments import drop_fragments, quarantined_files, wait_for_running_uploads
from support.recorded_bucket import (
    DEFERRED,
    DENIED,
    recorded_bucket,  # noqa: F401
    save_by_rename,
    save_in_place,
    staged_files,
)
from support.zcache import wait_for

pytestmark = [pytest.mark.threads, pytest.mark.usefixtures("idle_clock")]

LARGE = 17 << 20  # takes a multipart upload
KILLED_WRITER = "import os, sys; f = open(sys.argv[1], 'wb', 0); f.write(bytes(1000)); os.kill(os.getpid(), 9)"
# The steps of a removal after its path is gone, each with a request for which it waits.
STEPS = {"upload": ("PutObject", "run/shard"), "fragments": ("HeadObject", "fragment"),
         "abort": ("AbortMultipartUpload", "other/large")}
MARKER_OBSTACLES = {"part": {"run/part": DENIED}, "both": {"run/part": DENIED, "run/_SUCCESS": DENIED},
                    "quota": {"run/_SUCCESS": Rejection(403, "QuotaExceeded")}}


def wait_until_all_fail(m):
    wait_for(lambda: all(file.get("error") for file in staged_files(m).values()))
    wait_for_running_uploads(m)


def remove_with_unsent_files(zc, m):
    zc.fails("source", "remove", m, "/a", words="does not have", status=1)


def add_source(zc, bucket, m, name):
    return zc.run("source", "add", m, f"/{name}=s3://{bucket.name}", env=bucket.proxy.env())


@contextlib.contextmanager
def removal_held_at(zc, bucket, m, path):
    """Removes /a, in which `path` is older than `other/large`. The removal takes the newest file first, so it awaits
    the abort of the large file's upload before it gets to `path`. That response is held during the block."""
    released = threading.Event()

    def hold_abort(request, status):
        bucket.record_response(request, status)
        if request.operation == "AbortMultipartUpload":
            released.wait()

    wait_until_all_fail(m)
    bucket.proxy.on_response = hold_abort
    with ThreadPoolExecutor(1) as pool:
        removal = pool.submit(zc.run, "source", "remove", m, "/a")
        try:
            wait_for(lambda: staged_files(m)["other/large"]["left"])
            assert not staged_files(m)[path]["left"]
            yield removal
        finally:
            released.set()


def save_denied_large_file(bucket, m):
    def deny_completion(request):
        return DENIED if request.operation == "CompleteMultipartUpload" else bucket.filter(request)

    bucket.proxy.filter = deny_completion
    save_in_place(m.join("a/other/large"), bytes(LARGE))


def stop_denying(bucket):
    bucket.rejections.clear()
    bucket.proxy.filter = bucket.filter


def test_a_removal_releases_no_marker_and_holds_back_no_other_source(zc, bucket):
    m = zc.mount([f"/{name}=s3://{bucket.name}/{name}" for name in "ab"], "--writable", *DEFERRED, server=bucket.proxy)
    bucket.rejections["a/run/shard"] = DENIED
    os.mkdir(m.join("a/run"))
    with open(m.join("a/run/done.tmp"), "wb") as marker:
        save_denied_large_file(bucket, m)
        save_in_place(m.join("a/run/shard"), b"shard")
        marker.write(b"marker")
    os.rename(m.join("a/run/done.tmp"), m.join("a/run/done"))
    with removal_held_at(zc, bucket, m, "run/done") as removal:
        save_by_rename(m.join("b/checkpoint"), b"checkpoint")
        wait_for(lambda: "b/checkpoint" in bucket.stored_keys())
        zc.fails("staged", "retry", m, staged_files(m)["run/done"]["id"], words="add that source")
        assert not removal.done()
    assert removal.result().returncode == 1 and bucket.stored_keys() == ["b/checkpoint"]
    stop_denying(bucket)
    zc.ok("source", "add", m, f"/a=s3://{bucket.name}/a", env=bucket.proxy.env())
    assert m.umount().returncode == 0
    assert bucket.stored_keys() == ["b/checkpoint", "a/run/shard", "a/run/done"]


@pytest.mark.parametrize("at", ["/a", "/b"])
def test_a_source_that_is_added_during_its_removal_resumes_all_saves_in_order(zc, bucket, idle_clock, at):
    m = zc.mount([f"/a=s3://{bucket.name}"], "--writable", *DEFERRED, server=bucket.proxy)
    bucket.rejections["run/shard"] = DENIED
    save_by_rename(m.join("a/run/shard"), b"shard")
    save_denied_large_file(bucket, m)
    save_by_rename(m.join("a/run/done"), b"marker")
    with ThreadPoolExecutor(1) as pool, removal_held_at(zc, bucket, m, "run/shard"):
        stop_denying(bucket)
        addition = pool.submit(zc.ok, "source", "add", m, f"{at}=s3://{bucket.name}", env=bucket.proxy.env())
        idle_clock.wait(2)  # the addition reaches the staged files
    addition.result()
    assert m.umount().returncode == 0
    assert bucket.stored_keys() == ["run/shard", "run/done"] and "other/large" in bucket.contents()


@contextlib.contextmanager
def removal_held_in(zc, bucket, m, step):
    """Removes /a with a denied shard and its marker. Once the path is gone, the store holds the requests of `step`
    during the block. The marker is left behind before the abort, and the shard after it."""
    held, released = threading.Event(), threading.Event()
    subprocess.run([sys.executable, "-c", KILLED_WRITER, m.join("a/fragment")], check=False)
    assert len(quarantined_files(m)) == 1
    bucket.rejections["run/shard"] = DENIED
    save_by_rename(m.join("a/run/shard"), b"shard")
    save_denied_large_file(bucket, m)
    save_by_rename(m.join("a/run/done"), b"marker")
    wait_until_all_fail(m)
    deny = bucket.proxy.filter

    def hold(request):
        rejection = deny(request)
        if (request.operation, request.key) == STEPS[step] and not held.is_set() and "a" not in os.listdir(m):
            held.set()
            released.wait()
        return rejection

    bucket.proxy.lock, bucket.proxy.filter = contextlib.nullcontext(), hold
    with ThreadPoolExecutor(1) as pool:
        pool.submit(zc.run, "source", "remove", m, "/a")
        try:
            wait_for(held.is_set)
            yield
        finally:
            released.set()


@pytest.mark.parametrize("names", ["a", "b", "abcd"])
@pytest.mark.parametrize("step", STEPS)
def test_a_source_that_is_added_during_its_removal_appears_with_all_unsent_files(zc, bucket, idle_clock, step, names):
    """Without them, a job could delete its last stored checkpoint, or have a newer save replaced by an older one."""
    m = zc.mount([f"/a=s3://{bucket.name}"], "--writable", *DEFERRED, server=bucket.proxy)
    with ThreadPoolExecutor(len(names)) as pool, removal_held_in(zc, bucket, m, step):
        additions = [pool.submit(add_source, zc, bucket, m, name) for name in names]
        idle_clock.wait(1)  # the additions reach the staged files
        assert os.listdir(m) == []
    assert [addition.result().returncode for addition in additions] == [0] * len(names)
    [owner] = [name for name in names if os.path.exists(m.join(f"{name}/run/shard"))]
    assert m.read(f"{owner}/run/done") == b"marker"
    zc.ok("staged", "drop", m, staged_files(m)["fragment"]["id"])
    wait_until_all_fail(m)
    stop_denying(bucket)
    assert m.umount().returncode == 0
    assert bucket.stored_keys() == ["run/shard", "run/done"] and "other/large" in bucket.contents()


def check_that_the_next_mount_stores_all(zc, bucket, m):
    stop_denying(bucket)
    m = zc.mount(m.source, "--writable", *DEFERRED, server=bucket.proxy, keep=True, point=m.path, cache=m.cache)
    assert drop_fragments(m) == ["fragment"]
    assert m.umount().returncode == 0
    assert bucket.stored_keys() == ["run/shard", "run/done"] and bucket.contents()["other/large"] == bytes(LARGE)


@pytest.mark.parametrize("step", STEPS)
def test_a_crash_during_a_removal_loses_no_save(zc, bucket, step):
    m = zc.mount([f"/a=s3://{bucket.name}"], "--writable", *DEFERRED, server=bucket.proxy, keep=True)
    with removal_held_in(zc, bucket, m, step):
        m.kill()
    check_that_the_next_mount_stores_all(zc, bucket, m)


def test_an_unmount_cancels_an_addition_that_waits_for_a_removal(zc, bucket):
    m = zc.mount([f"/a=s3://{bucket.name}"], "--writable", *DEFERRED, server=bucket.proxy, keep=True)
    with ThreadPoolExecutor(2) as pool, removal_held_in(zc, bucket, m, "upload"):
        bucket.requests.clear()
        addition = pool.submit(add_source, zc, bucket, m, "a")
        wait_for(lambda: bucket.keys_of("ListObjects"))  # the daemon probes the added source
        unmount = pool.submit(m.umount)
        assert addition.result().returncode == 1 and "the mount is ending" in addition.result().stderr
    assert unmount.result().returncode == 1
    m.ended()
    check_that_the_next_mount_stores_all(zc, bucket, m)


@pytest.mark.parametrize("prefix, options", [("/elsewhere", []), ("", ["--no-writable"])], ids=["other", "read-only"])
def test_a_source_that_inherits_no_files_does_not_wait_for_a_removal(zc, bucket, prefix, options):
    m = zc.mount([f"/a=s3://{bucket.name}"], "--writable", *DEFERRED, server=bucket.proxy)
    with removal_held_in(zc, bucket, m, "upload"):
        zc.ok("source", "add", *options, m, f"/b=s3://{bucket.name}{prefix}", env=bucket.proxy.env())
        assert not staged_files(m)["run/shard"]["left"]
    zc.ok("staged", "drop", m, *(file["id"] for file in staged_files(m).values()))


def test_an_addition_does_not_wait_for_a_file_that_was_opened_during_the_removal(zc, bucket):
    m = zc.mount([f"/a=s3://{bucket.name}"], "--writable", "--write-back", server=bucket.proxy)
    draining, opened = threading.Event(), threading.Event()

    def hold_upload(request, _):
        if (request.operation, request.key) == ("PutObject", "run/shard"):
            draining.set()
            opened.wait()

    bucket.rejections["run/shard"] = DENIED  # so that the next upload is the removal's
    save_in_place(m.join("a/run/shard"), b"shard")
    wait_until_all_fail(m)
    bucket.proxy.on_response = hold_upload
    stop_denying(bucket)
    with ThreadPoolExecutor(2) as pool:
        removal = pool.submit(zc.ok, "source", "remove", m, "/a")
        wait_for(draining.is_set)
        with open(m.join("a/records"), "wb", 0) as file:
            file.write(bytes(10))
            opened.set()
            wait_for(lambda: not os.listdir(m))
            addition = pool.submit(add_source, zc, bucket, m, "a")
            wait_for(addition.done)
            assert addition.result().returncode == 0 and not removal.done()
        removal.result()
    assert bucket.contents() == {"run/shard": b"shard", "records": bytes(10)}


@pytest.mark.parametrize("save", [save_in_place, save_by_rename])
@pytest.mark.parametrize("rejections", MARKER_OBSTACLES.values(), ids=MARKER_OBSTACLES)
def test_a_removal_keeps_an_empty_marker(zc, bucket, rejections, save):
    source = f"/a=s3://{bucket.name}"
    m = zc.mount([source], "--writable", *DEFERRED, server=bucket.proxy)
    bucket.rejections |= rejections
    save_by_rename(m.join("a/run/part"), b"part")
    save(m.join("a/run/_SUCCESS"), b"")
    wait_until_all_fail(m)
    remove_with_unsent_files(zc, m)
    stop_denying(bucket)
    zc.ok("source", "add", m, source, env=bucket.proxy.env())
    assert m.umount().returncode == 0
    assert bucket.stored == [("run/part", 4), ("run/_SUCCESS", 0)]


def test_a_removal_keeps_a_rejected_truncation(zc, bucket):
    source = f"/a=s3://{bucket.name}"
    bucket.put("queue", b"old")
    m = zc.mount([source], "--writable", *DEFERRED, server=bucket.proxy)
    bucket.rejections["queue"] = DENIED
    save_in_place(m.join("a/queue"), b"")
    wait_until_all_fail(m)
    zc.fails("source", "remove", m, "/a", status=1)
    bucket.rejections.clear()
    zc.ok("source", "add", m, source, env=bucket.proxy.env())
    wait_for(lambda: bucket.contents() == {"queue": b""})


def test_a_removal_reports_rejected_empty_files_but_leaves_none_to_the_next_job(zc, bucket):
    source, names = f"/a=s3://{bucket.name}", ["data/train.lock", "data/LOCK", "data/_SUCCESS", "data/renamed"]
    for key in "data/train", "out/step-1":
        bucket.put(key, b"old")
    m = zc.mount([source], "--writable", *DEFERRED, server=bucket.proxy)
    bucket.rejections |= dict.fromkeys(names, DENIED)
    script = 'cd "$0"; flock train.lock true; : > LOCK; touch _SUCCESS x.tmp'
    subprocess.run(["sh", "-ec", script, m.join("a/data")], check=True)
    os.rename(m.join("a/data/x.tmp"), m.join("a/data/renamed"))
    zc.fails("source", "remove", m, "/a", words="does not have 4 empty files", status=1)
    assert all(f"{name} is discarded" in zc.log_tail() for name in names) and not staged_files(m)
    zc.ok("source", "add", m, source, env=bucket.proxy.env())
    save_in_place(m.join("a/out/step-2"), b"new")
    os.unlink(m.join("a/out/step-1"))
    zc.ok("source", "remove", m, "/a")
    assert set(bucket.contents()) == {"data/train", "out/step-2"}


@pytest.mark.parametrize("size", [100, LARGE], ids=["small", "multipart"])
def test_a_removal_completes_a_retry_that_begins_after_its_drain(zc, bucket, idle_clock, size):
    source = f"/a=s3://{bucket.name}"
    m = zc.mount([source], "--writable", "--write-back", server=bucket.proxy)
    # After its drain, the removal compares each fragment with the store. A held response gives the retry its time.
    subprocess.run([sys.executable, "-c", KILLED_WRITER, m.join("a/fragment")], check=False)
    assert len(quarantined_files(m)) == 1
    comparing, uploading, released = (threading.Event() for _ in range(3))

    def hold_responses(request, _):
        if request.key == "fragment":
            comparing.set()
            uploading.wait()
        elif request.key == "other/file" and request.command == "PUT":
            uploading.set()
            released.wait()

    bucket.rejections["other/file"] = DENIED
    save_in_place(m.join("a/other/file"), bytes(size))
    wait_until_all_fail(m)
    bucket.proxy.on_response = hold_responses
    with ThreadPoolExecutor(2) as pool:
        removal = pool.submit(remove_with_unsent_files, zc, m)
        try:
            wait_for(comparing.is_set)
            bucket.rejections.clear()
            retry = pool.submit(zc.ok, "staged", "retry", m, staged_files(m)["other/file"]["id"])
            wait_for(uploading.is_set)
            idle_clock.wait(1)  # the removal reaches the file
        finally:
            uploading.set()
            released.set()
        removal.result()
        assert bucket.contents() == {"other/file": bytes(size)}
        retry.result()
    zc.ok("source", "add", m, source, env=bucket.proxy.env())
    assert drop_fragments(m) == ["fragment"]
    assert m.umount().returncode == 0
