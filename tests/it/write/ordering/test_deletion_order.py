# SPDX-License-Identifier: Apache-2.0
"""A save in another directory neither delays nor fails an unlink, but the deletion still reaches the store after it."""

import contextlib
import json
import os
import shutil
import threading
from pathlib import Path

import pytest
from servers.filterproxy import FilterProxy
from support.data import MIB
from support.filtered_bucket import DENIED, Bucket
from support.fragments import wait_for_running_uploads
from support.zcache import wait_for

pytestmark = pytest.mark.sanitized
OLD = {"step1/model": bytes(MIB), "step1/config": b"1", "other/lock": b"", "other/keep": b"1"}
NEW = "step2/model"


@pytest.fixture
def bucket(zc, server, new_bucket):
    with FilterProxy(server) as proxy:
        yield Bucket(zc, server, new_bucket(server, OLD | {"step2/config": b"2", "step3/config": b"3"}), proxy)


def deny(bucket, *keys):
    bucket.proxy.filter = lambda request: DENIED if request.command == "PUT" and request.key in keys else None


def stop_denying(m, bucket):
    deny(bucket)
    wait_for_running_uploads(m)


def take_lock_again(m, bucket):
    """Also lets all deferred deletions check their saves at least once."""
    for owner in b"first", b"second":
        os.unlink(m.join("other/lock"))
        with open(m.join("other/lock"), "xb") as lock:
            lock.write(owner)
        wait_for(lambda owner=owner: bucket.get("other/lock") == owner)


@pytest.fixture
def deferred(bucket):
    """A mount on which the deletion of step1/model waits for a rejected save."""
    m = bucket.mount("--write-back", "--metadata-ttl", "minimal")
    deny(bucket, NEW, "step3/model")
    Path(m, NEW).write_bytes(b"new")
    os.unlink(m.join("step1/model"))
    assert os.listdir(m.join("step1")) == ["config"]
    yield m
    if not m.over:
        stop_denying(m, bucket)
        assert m.umount().returncode == 0  # while the proxy still runs


def test_a_rejected_temporary_file_holds_up_only_its_directory(bucket):
    m = bucket.mount()
    deny(bucket, "step2/config.tmp")
    Path(m, "step2/config.tmp").write_bytes(b"new")
    shutil.rmtree(m.join("other"))
    assert bucket.get("other/keep") is None
    with pytest.raises(OSError, match="Input/output"):
        os.unlink(m.join("step2/config"))
    deny(bucket)
    assert m.umount().returncode == 0


def test_deletions_follow_a_slow_save(bucket):
    m, released = bucket.mount("--write-back", "--metadata-ttl", "minimal"), threading.Event()
    bucket.proxy.lock = contextlib.nullcontext()  # other requests pass the held one

    def hold(request):
        if request.command == "PUT" and request.key == NEW:
            released.wait(120)

    bucket.proxy.filter = hold
    try:
        Path(m, NEW).write_bytes(b"new")
        with open(m.join("step1/config"), "r+b") as still_open:
            for name in "model", "config":
                os.unlink(m.join(f"step1/{name}"))
            assert still_open.read() == b"1"
        assert os.listdir(m.join("step1")) == []
        take_lock_again(m, bucket)
        assert bucket.get("step1/model") and bucket.get("step1/config") and not bucket.get(NEW)
    finally:
        released.set()
    os.rmdir(m.join("step1"))
    assert [bucket.get(key) for key in (NEW, "step1/model", "step1/config")] == [b"new", None, None]


def test_a_deletion_follows_the_successor_of_an_unlinked_save(bucket, deferred):
    Path(deferred, "step3/model").write_bytes(b"newer")
    os.unlink(deferred.join(NEW))
    take_lock_again(deferred, bucket)
    assert bucket.get("step1/model")
    stop_denying(deferred, bucket)
    assert deferred.umount().returncode == 0
    assert (bucket.get("step1/model"), bucket.get("step3/model")) == (None, b"newer")


def test_a_deferred_deletion_spares_a_newer_version(zc, bucket, deferred):
    os.unlink(deferred.join("other/keep"))
    os.unlink(deferred.join("step1/config"))
    bucket.put("step1/model", b"theirs")
    bucket.put("step1/config", OLD["step1/config"])  # the grace period has made its time differ
    (save,) = json.loads(zc.ok("staged", "list", "--json", deferred).stdout)["files"]
    stop_denying(deferred, bucket)
    zc.ok("staged", "retry", deferred, save["id"])
    wait_for(lambda: bucket.get("other/keep") is None and os.path.exists(deferred.join("step1/model")))
    assert deferred.umount().returncode == 0
    assert (bucket.get("step1/model"), bucket.get("step1/config")) == (b"theirs", b"1")


def test_the_deletion_of_a_journal_is_not_deferred(bucket, deferred):
    bucket.put("other/db-journal", b"hot")
    os.unlink(deferred.join("other/db-journal"))
    assert bucket.get("other/db-journal") is None


@pytest.mark.parametrize("waiter", ["rmdir", "create", "upgrade", "umount"])
def test_nothing_waits_forever_for_a_deletion_behind_a_rejected_save(zc, bucket, deferred, waiter):
    m = deferred
    if waiter == "rmdir":
        with pytest.raises(OSError, match="not empty"):
            shutil.rmtree(m.join("step1"))
        assert bucket.get("step1/config")
    elif waiter == "create":
        with pytest.raises(OSError, match="Input/output"):
            os.open(m.join("step1/model"), os.O_WRONLY | os.O_CREAT | os.O_APPEND)
    elif waiter == "upgrade":
        zc.ok("upgrade", "--program", zc.binary, m, env=bucket.proxy.env())
        m.pid = m.status()["pid"]
    else:
        assert m.umount().returncode == 1
        m.over = True
    assert bucket.get("step1/model") == OLD["step1/model"]
    wait_for(lambda: "step1/model was unlinked, but stays in the store" in zc.log_tail())
