# SPDX-License-Identifier: Apache-2.0
# ruff: noqa: F811 (parameters name imported fixtures)
"""Deletions that wait for a save in another directory (--write-back). The save neither delays nor fails the unlink,
but the deletion reaches the store after it, and spares the changes that follow the unlink."""

import contextlib
import json
import os
import shutil
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from servers.filterproxy import FilterProxy
from support.data import MIB
from support.filtered_bucket import DENIED, Bucket
from support.fragments import wait_for_running_uploads
from support.loopback import Nodes
from support.outage import outage  # noqa: F401
from support.zcache import wait_for

# name -> (a command that follows the unlink of d/f, all files afterwards). None stands for the bytes of the unlinked
# file, which give a later save the same ETag.
SUCCESSORS = {
    "create": ("printf new >d/f", {"d/f": b"new"}),
    "append": ("printf new >>d/f", {"d/f": b"new"}),
    "same-version": ("head -c $SIZE /dev/zero >d/f", {"d/f": None}),
    "rename": ("printf new >d/f.tmp; mv d/f.tmp d/f", {"d/f": b"new"}),
    "replace": ("printf new >d/f.tmp; perl -e 'rename q(d/f.tmp), q(d/f) or die'", {"d/f": b"new"}),
    "link": ("printf new >g; ln g d/f", {"g": b"new", "d/f": b"new"}),
    "mkdir": ("mkdir d/f; printf new >d/f/g", {"d/f/g": b"new"}),
    "rename-parent": ("printf new >d/g; mv d e; mkdir d; printf new >d/f", {"e/g": b"new", "d/f": b"new"}),
    "remove-parent": ("rmdir d; mkdir d; printf new >d/f", {"d/f": b"new"}),
    "replace-parent": ("mkdir e; head -c $SIZE /dev/zero >e/f; mv -T e d", {"d/f": None}),
}


@pytest.mark.parametrize(("size", "options"), [
    pytest.param(MIB, [], id="large"),
    pytest.param(1, [], id="small", marks=pytest.mark.full),
    pytest.param(MIB, ["--defer-renames"], id="defer-renames", marks=pytest.mark.full)])
def test_a_deferred_deletion_spares_later_saves_of_its_name(outage, size, options):
    outage.start({f"{name}/d/f": bytes(size) for name in SUCCESSORS} | {"save": b"old"}, "--write-back", *options)
    outage.proxy.fault("held", match=f"PUT /{outage.bucket}/save")
    Path(outage.mount, "save").write_bytes(b"new")
    jobs, expected = {}, {"save": b"new"}
    for name, (command, files) in SUCCESSORS.items():
        jobs[name] = outage.job(name, "os.unlink('d/f')", f"os.execlp('sh', 'sh', '-ec', 'SIZE={size};' {command!r})")
        expected |= {f"{name}/{path}": data or bytes(size) for path, data in files.items()}
        assert outage.stored(f"{name}/d/f")
    outage.call(*jobs.values())
    outage.proxy.clear()
    assert {name: job.wait(120) for name, job in jobs.items()} == dict.fromkeys(jobs, 0)
    assert outage.mount.umount().returncode == 0
    listing = outage.server.client().list_objects_v2(Bucket=outage.bucket)["Contents"]
    assert {found["Key"]: outage.stored(found["Key"]) for found in listing if found["Size"]} == expected


@pytest.mark.parametrize("clustered", [False, True], ids=["alone", "cluster"])
def test_an_unlink_waits_if_a_link_its_directory_or_another_node_depends_on_it(outage, zc, clustered):
    waits = {"run/latest": True, "links/best": True, "other/READY": clustered}
    outage.start(dict.fromkeys(["run/latest", "run/2/config", "links/best.rclonelink", "other/READY"], b"1"),
                 "--write-back", *(["--bind", Nodes(zc).address(1)] if clustered else []))
    jobs = {path: outage.job("", f"os.lstat({path!r})", f"os.unlink({path!r})") for path in waits}
    outage.proxy.fault("held", match=f"PUT /{outage.bucket}/run/2/model")
    Path(outage.mount, "run/2/model").write_bytes(b"new")
    outage.call(*jobs.values())
    assert clustered or jobs["other/READY"].wait(120) == 0
    assert outage.survivors(jobs, 2) == [path for path in waits if waits[path]]
    outage.proxy.clear()
    assert [job.wait(120) for job in jobs.values()] == [0, 0, 0]


def test_the_removal_of_a_tree_waits_for_an_upload_in_another_directory(outage):
    removals = {"python": "import shutil; shutil.rmtree('old')", "rm": "os.execlp('rm', 'rm', '-r', 'old')"}
    outage.start({f"{tool}/old/{name}": f"{tool}{name}".encode() for tool in removals
                  for name in ("a", "b/c", "b/d/e", "f")}, "--write-back")
    jobs = [outage.job(tool, "os.close(written('old/a')); os.close(written('old/b/new'))", call)
            for tool, call in removals.items()]
    outage.proxy.fault("held", match=f"PUT /{outage.bucket}/save")
    Path(outage.mount, "save").write_bytes(b"new")
    outage.call(*jobs)
    assert outage.survivors(dict(enumerate(jobs)), 3) == [0, 1]
    outage.proxy.clear()
    assert [job.wait(120) for job in jobs] == [0, 0]
    listing = outage.server.client().list_objects_v2(Bucket=outage.bucket)["Contents"]
    assert [found["Key"] for found in listing if "old" in found["Key"]] == []


def test_a_deferred_deletion_happens_although_versions_change_their_form(outage):
    """A source that has shown only one ETag, with two times, switches to versions of time and size."""
    outage.start({"d/f": b"old", "e/empty": b""}, "--write-back")
    m, client = outage.mount, outage.server.client()
    outage.proxy.fault("held", match=f"PUT /{outage.bucket}/save")
    Path(m, "save").write_bytes(b"new")
    assert os.listdir(m.join("d")) == ["f"]
    os.unlink(m.join("d/f"))  # takes a second
    client.put_object(Bucket=outage.bucket, Key="e/copy", Body=b"old")
    assert "copy" in os.listdir(m.join("e"))
    outage.proxy.clear()
    assert m.umount().returncode == 0
    with pytest.raises(client.exceptions.NoSuchKey):
        outage.stored("d/f")


def test_an_unlink_is_deferred_although_versions_have_changed_their_form_since_the_listing(outage):
    outage.start({"d/f": b"old", "e/empty": b""}, "--write-back")
    deleter, client = outage.job("d", "", "os.unlink('f')"), outage.server.client()

    def copy_has_another_time():
        client.put_object(Bucket=outage.bucket, Key="e/copy", Body=b"old")
        return len({client.head_object(Bucket=outage.bucket, Key=key)["LastModified"] for key in ("d/f", "e/copy")}) > 1

    wait_for(copy_has_another_time, step=0.3)
    assert "copy" in os.listdir(outage.mount.join("e"))
    outage.proxy.fault("held", match=f"PUT /{outage.bucket}/save")
    Path(outage.mount, "save").write_bytes(b"new")
    outage.call(deleter)
    assert outage.survivors({"unlink": deleter}) == [] and outage.stored("d/f") == b"old"
    outage.proxy.clear()
    assert outage.mount.umount().returncode == 0
    with pytest.raises(client.exceptions.NoSuchKey):
        outage.stored("d/f")


@pytest.mark.parametrize("save", ["accepted", "rejected"])
def test_removing_the_source_completes_a_deletion_only_after_its_save(zc, stores, new_bucket, save):
    server = stores.get("versitygw")
    with FilterProxy(server) as proxy:
        bucket = Bucket(zc, server, new_bucket(server, {"d/f": b"old", "d/g": b"old"}), proxy)
        source = f"/a=s3://{bucket.name}"
        m = zc.mount([source], "--writable", "--write-back", server=proxy)
        bucket.reject("PutObject", DENIED)
        Path(m, "a/save").write_bytes(b"new")
        os.unlink(m.join("a/d/f"))
        assert bucket.get("d/f") == b"old"
        if save == "accepted":
            bucket.reject(None)
            zc.ok("source", "remove", m, "/a")
            assert (bucket.get("save"), bucket.get("d/f")) == (b"new", None)
        else:
            zc.fails("source", "remove", m, "/a", words=["does not have 1 file", "has 1 file .* 'd/f'$"], status=1)
            bucket.reject(None)
            zc.ok("source", "add", m, source, env=proxy.env())
            wait_for(lambda: bucket.get("save") == b"new")
            assert m.read("a/d/f") == b"old"
        assert m.umount().returncode == 0
        assert ("d/f was unlinked, but stays in the store" in zc.log_tail()) == (save == "rejected")


# ------------------------------------------------------------------ the order of a deletion and a save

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


@pytest.mark.sanitized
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


@pytest.mark.sanitized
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


@pytest.mark.sanitized
def test_a_deletion_follows_the_successor_of_an_unlinked_save(bucket, deferred):
    Path(deferred, "step3/model").write_bytes(b"newer")
    os.unlink(deferred.join(NEW))
    take_lock_again(deferred, bucket)
    assert bucket.get("step1/model")
    stop_denying(deferred, bucket)
    assert deferred.umount().returncode == 0
    assert (bucket.get("step1/model"), bucket.get("step3/model")) == (None, b"newer")


@pytest.mark.sanitized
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


@pytest.mark.sanitized
def test_the_deletion_of_a_journal_is_not_deferred(bucket, deferred):
    bucket.put("other/db-journal", b"hot")
    os.unlink(deferred.join("other/db-journal"))
    assert bucket.get("other/db-journal") is None


@pytest.mark.sanitized
@pytest.mark.parametrize("waiter", ["rmdir", "create", "upgrade", "umount"])
def test_no_call_waits_forever_for_a_deletion_behind_a_rejected_save(zc, bucket, deferred, waiter):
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
    if not m.over:
        stop_denying(m, bucket)
        zc.fails("umount", m, words="applications deleted.*'step1/model'", status=1)
        m.ended()


# ------------------------------------------------------------------ the limit on deferred deletions


@pytest.mark.full
def test_an_unlink_beyond_the_limit_fails_while_the_save_is_rejected(zc, server, new_bucket):
    *deferred, further = keys = [f"old{number % 64}/{number}" for number in range(1025)]
    with FilterProxy(server) as proxy:
        bucket = Bucket(zc, server, new_bucket(server, dict.fromkeys([*keys, "new/config"], b"1")), proxy)
        m = bucket.mount("--write-back")
        proxy.filter = lambda request: DENIED if (request.command, request.key) == ("PUT", "new/model") else None
        Path(m, "new/model").write_bytes(b"new")
        with ThreadPoolExecutor(64) as pool:  # an unlink may wait a second for the save
            list(pool.map(os.unlink, map(m.join, deferred)))
        with pytest.raises(OSError, match="Input/output"):
            os.unlink(m.join(further))
        assert bucket.get(deferred[-1])
        proxy.filter = lambda request: None
        assert m.umount("--timeout", "10m").returncode == 0  # only uploads extend the default
        assert bucket.get(further) and not bucket.get(deferred[-1])
