# SPDX-License-Identifier: Apache-2.0
"""Tests that the store receives each saved byte once, and does not copy it. They repeat the system calls of
training frameworks and copying tools."""

import contextlib
import os
import shutil
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from support.data import MIB, write_file
from support.recorded_bucket import DEFERRED, recorded_bucket, save_by_rename, save_in_place  # noqa: F401
from support.zcache import wait_for

LARGE = 16 * MIB + 1
THEN = 1_600_000_000
COPIES = "CopyObject", "UploadPartCopy"


def save_like_safetensors(bucket, m, path, data):
    """Returns how the bytes have reached their name."""
    directory = os.path.dirname(m.join(path))
    os.makedirs(directory, exist_ok=True)
    bucket.requests.clear()
    with open(directory + "/.tmp3QeDxQ", "xb", buffering=0) as file:
        file.truncate(len(data))
        file.write(data)
        wait_for(lambda: bucket.keys_of("UploadPart"))
        os.rename(file.name, m.join(path))
    if bucket.keys_of(*COPIES):
        return "copied"
    return "direct" if set(bucket.keys_of("UploadPart")) == {path} else "twice"


@pytest.mark.parametrize("saves", [
    pytest.param([("1/a", "copied"), ("1/b", "copied"), ("2/a", "direct"), ("2/b", "direct"), ("1/c", "twice"),
                  ("3/a", "copied")], id="shards-and-a-wrong-prediction"),
    pytest.param([("a", "copied"), ("a", "copied"), ("a", "direct")], id="one-name", marks=pytest.mark.full),
    pytest.param([("a", "copied"), ("b", "copied"), ("c", "copied")], id="new-names", marks=pytest.mark.full)])
def test_a_temporary_file_as_long_as_an_earlier_save_is_uploaded_under_its_predicted_name(bucket, saves):
    bucket.proxy.forwarding = threading.Lock()  # a part that is stored during an abort may outlive it
    m, expected = bucket.mount(), {}
    for number, (path, way) in enumerate(saves):
        expected[path] = bytes([number]) * LARGE
        assert save_like_safetensors(bucket, m, path, expected[path]) == way, number
    assert m.umount().returncode == 0
    assert bucket.contents() == expected
    assert not bucket.client.list_multipart_uploads(Bucket=bucket.name).get("Uploads")


@pytest.mark.nightly
def test_ranks_that_wait_for_a_rename_in_their_directory_upload_once(fast_clock, bucket):
    m, completing, released = bucket.mount(), threading.Event(), threading.Event()
    ranks = {f"run/rank{rank}.pt": bytes([rank]) * LARGE for rank in range(3)}
    save_by_rename(m.join("run/earlier.pt"), bytes(LARGE))  # a mount's first save is copied

    def hold_completion(request):
        if request.operation == "CompleteMultipartUpload" and request.key in ranks:
            completing.set()
            released.wait()
        return bucket.filter(request)

    bucket.requests.clear()
    bucket.proxy.lock, bucket.proxy.filter = contextlib.nullcontext(), hold_completion
    with contextlib.ExitStack() as open_files:
        for path, data in (ranks | {"run/abandoned": bytes(LARGE)}).items():
            open_files.enter_context(open(m.join(path + ".tmp"), "wb", 0)).write(data)
            wait_for(lambda path=path: path in bucket.keys_of("UploadPart"))
    with ThreadPoolExecutor(len(ranks)) as pool:
        try:
            renames = [pool.submit(os.rename, m.join(path + ".tmp"), m.join(path)) for path in ranks]
            wait_for(completing.is_set)
            save_in_place(m.join("later.tmp"), b"its timer expires after those of the ranks")
            wait_for(lambda: "later.tmp" in bucket.stored_keys())
        finally:
            released.set()
    assert [rename.exception() for rename in renames] == [None] * len(ranks)
    assert sorted(key for key in bucket.keys_of("CreateMultipartUpload") if "rank" in key) == sorted(ranks)
    assert not bucket.keys_of(*COPIES) and ranks.items() <= bucket.contents().items()
    wait_for(lambda: "run/abandoned.tmp" in bucket.keys_of("CompleteMultipartUpload"))


@pytest.mark.usefixtures("idle_clock")
def test_only_touch_copies_a_file_that_was_just_uploaded(bucket, work):
    m = bucket.mount()
    save_in_place(work + "/local", bytes(LARGE))
    before = os.stat(work + "/local").st_mtime_ns
    shutil.move(work + "/local", m.join("last.ckpt"))
    assert not bucket.keys_of(*COPIES) and os.stat(m.join("last.ckpt")).st_mtime_ns == before
    os.utime(m.join("last.ckpt"))
    assert bucket.keys_of(*COPIES)


@pytest.mark.parametrize("options", [DEFERRED[:1], DEFERRED], ids=lambda options: options[-1])
def test_copying_a_tree_uploads_each_file_once(bucket, work, idle_clock, monkeypatch, options):
    files = {f"{number}.jpg": b"\0%d" % number for number in range(5)}
    for name, data in files.items():
        save_in_place(f"{work}/tree/{name}", data)
        os.utime(f"{work}/tree/{name}", (THEN, THEN))
    tar, archive = (shutil.make_archive(work + "/tree", kind, work + "/tree") for kind in ("tar", "zip"))
    commands = [["tar", "xf", tar], ["unzip", "-q", archive], ["rsync", "-a", work + "/tree/", "."],
                ["cp", "-a", work + "/tree/.", "."]]
    m = bucket.mount(*options)
    monkeypatch.setattr(idle_clock, "busy_step_ns", 20_000)  # the grace period is shorter than other timers
    shutil.copytree(work + "/tree", m.join("copytree"))
    for command in commands:
        os.mkdir(m.join(command[0]))
        subprocess.run(command, cwd=m.join(command[0]), check=True)
    expected = {f"{tool}/{name}": data for tool in os.listdir(m) for name, data in files.items()}
    assert m.umount().returncode == 0
    assert sorted(bucket.keys_of("PutObject", *COPIES)) == sorted(expected)
    assert len(bucket.keys_of("dry run")) <= 3
    assert bucket.contents() == expected
    assert {float(bucket.metadata(key)["mtime"]) for key in expected} == {THEN}


def test_a_time_that_follows_the_close_survives_a_crash(bucket):
    m = bucket.mount("--write-back")
    save_in_place(m.join("x.tmp"), b"x")
    wait_for(lambda: not m.status()["stage"]["writing"])
    os.utime(m.join("x.tmp"), (THEN, THEN))
    m.kill()
    assert bucket.mount(point=m.path, cache=m.cache).umount().returncode == 0
    assert float(bucket.metadata("x.tmp")["mtime"]) == THEN


def test_a_file_that_is_saved_by_rename_is_sent_once(zc, server, new_bucket):
    """Saving by rename takes one PUT. That PUT already carries the replaced version as its precondition, so it is not
    rejected and repeated."""
    bucket = new_bucket(server, {"state": b"first"})
    m = zc.mount(f"s3://{bucket}", "--writable", server=server)
    assert m.read("state") == b"first"
    for i in range(4):
        write_file(m.join("state.tmp"), b"%d" % i * 100_000)
        os.rename(m.join("state.tmp"), m.join("state"))
    sent = m.status()["backend"]
    assert 4 <= sent["puts"] <= 4 + sent["retries"], sent
    assert server.client().get_object(Bucket=bucket, Key="state")["Body"].read() == b"3" * 100_000
