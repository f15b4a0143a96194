# SPDX-License-Identifier: Apache-2.0
# ruff: noqa: F811 (parameters name imported fixtures)
"""Tests of --global-locks: exclusion between mounts, local behavior, failing stores, and unsuitable sources.
upgrade/test_lock_handover.py replaces daemons, and tests/sim/leases.c covers the timing of leases."""

import errno
import fcntl
import os
import random
import signal
import socket
import subprocess
import threading
import time
from pathlib import Path

import pytest
from servers.filterproxy import Rejection
from servers.foreign import Foreign
from support.doctor import WRITABLE, thorough
from support.filtered_bucket import BUSY, DENIED
from support.global_locks import (  # noqa: F401
    COUNTER, LEASES, STYLES, await_waiters, bucket, count_together, lock_files, locker)
from support.guides import Guide, run_commands
from support.kubelet import Node
from support.loopback import Nodes
from support.shared_datasets import ROWS, SAMPLES, Ranks
from support.zcache import wait_for

LONG_TTL = ("--metadata-ttl", "1h")


# ------------------------------------------------------------------ exclusion


@pytest.mark.parametrize("style", STYLES)
def test_no_update_is_lost(bucket, style):
    """The mounts form no cluster, so only the lock tells them that their cached names are out of date."""
    mounts = [bucket.mount(*LONG_TTL) for _ in range(3)]
    assert count_together([*mounts, mounts[0]], style, 3) == (12, 1)


@pytest.mark.parametrize("kind", ["versitygw", pytest.param("ceph", marks=pytest.mark.full)])
def test_no_update_is_lost_on_a_real_store(zc, stores, new_bucket, kind):
    server = stores.get(kind)
    source = "s3://" + new_bucket(server, COUNTER)
    mounts = [zc.mount(source, "--writable", "--global-locks", *LONG_TTL, server=server) for _ in range(3)]
    assert count_together(mounts * 2, "blocking", 5) == (30, 1)


def lease_headers(bucket):
    listed = bucket.client.list_objects_v2(Bucket=bucket.name, Prefix=LEASES)["Contents"]
    [key] = [o["Key"] for o in listed if o["Key"] != LEASES + "probe"]
    return bucket.client.head_object(Bucket=bucket.name, Key=key)["ResponseMetadata"]["HTTPHeaders"]


def with_size_of(old, headers):
    """Returns a response with these headers, except for the size."""
    kept = tuple(header for header in headers.items() if header[0] != "content-length")
    return Foreign(200, "", kept, bytes(int(old["content-length"])))


@pytest.mark.parametrize("old_mark", [True, False])
def test_a_rivals_lease_is_not_mistaken_for_a_released_one(bucket, locker, old_mark):
    """During an overwrite, versitygw's HEAD can have the old size, and the old or new mark, with the new ETag."""
    holder, rival = locker(bucket.mount(), "a.lock"), locker(bucket.mount(), "a.lock")
    holder.lock().unlock()
    wait_for(lambda: bucket.leases() == ["released"])
    old = lease_headers(bucket)
    holder.lock()
    new = lease_headers(bucket)
    responses = [with_size_of(old, (old if old_mark else new) | {"etag": new["etag"]})]
    bucket.rule = lambda request: responses.pop() if responses and request.command == "HEAD" else None
    assert rival.is_refused() and not responses


@pytest.mark.usefixtures("idle_clock")
def test_a_late_release_is_not_mistaken_for_a_renewal(bucket, locker):
    """The store executes a failed release during the next HEAD, which still has the size of the held lease."""
    holder = locker(bucket.mount(), "a.lock").lock()
    held, marks = lease_headers(bucket), []

    def delay_release(request):
        if request.command == "PUT":
            marks.append(request.headers["x-amz-meta-zcache-id"])
            return Rejection(500, "InternalError")
        bucket.rule = lambda request: None
        bucket.put(request.key, f"released {marks[-1]}\n".encode(), Metadata={"zcache-id": marks[-1]})
        return with_size_of(held, lease_headers(bucket))

    bucket.rule = delay_release
    holder.unlock()
    wait_for(lambda: marks)
    holder.lock()
    assert bucket.leases() == ["held"]


def test_a_staged_file_does_not_hide_the_previous_holders_version(bucket, locker):
    """A file stays staged for a moment after its close."""
    first, second = bucket.mount(*LONG_TTL), bucket.mount(*LONG_TTL)
    ours, theirs = locker(first, "a.lock"), locker(second, "a.lock")
    ours.lock().run("w = open_in('state', os.O_WRONLY | os.O_CREAT); os.write(w, bytes(64 << 20)); os.fsync(w)")
    ours.unlock()
    theirs.lock()
    Path(second.join("state")).write_bytes(b"theirs")
    theirs.unlock()
    assert ours.lock().run("os.close(w); result = os.read(open_in('state', os.O_RDONLY), 9)") == b"theirs"


@pytest.mark.usefixtures("idle_clock")
def test_the_next_holder_finds_an_emptied_directory(bucket, locker):
    """Another client has filled the directories, so they have no markers."""
    for name in "queue/job", "tree/a/job", "tree/b/job":
        bucket.put(name, b"")
    first, second = bucket.mount(), bucket.mount()
    ours, theirs = locker(first, "a.lock").lock(), locker(second, "a.lock")
    subprocess.run(["rm", "-r", "tree", "queue/job"], cwd=first.path, check=True)
    ours.unlock()
    theirs.lock()
    assert os.listdir(second.join("queue")) == [] and not os.path.exists(second.join("tree"))


def test_an_unlink_of_an_open_file_reaches_the_store_before_it_returns(bucket, locker):
    """The download for the open descriptor outlasts the second after which other sources answer early."""
    def delay(request, _):
        if request.command == "GET" and request.key == "job":
            time.sleep(3)

    bucket.put("job", b"work" * (10 << 20))
    m = bucket.mount()
    bucket.proxy.forwarding, bucket.proxy.on_response = threading.Semaphore(100), delay
    worker = locker(m, "job", "os.O_RDONLY")
    os.unlink(m.join("job"))
    assert bucket.get("job") is None and worker.run("result = os.read(f, 4)") == b"work"


@pytest.mark.full
@pytest.mark.needs("root")
def test_the_commands_of_the_guide_work_as_pasted(zc, stores, new_bucket):
    server = stores.get("versitygw")
    name = new_bucket(server, {"shared/sample": b"sample"})
    [recipe] = Guide("lock-files", {"my-bucket": name, "/mnt/shared": "/mnt/data"}).blocks("commands")
    run_commands(zc, recipe, server.env())
    assert server.client().get_object(Bucket=name, Key="shared/turns")["Body"].read().strip()


def test_only_lock_files_exclude_other_mounts(bucket, locker):
    crosses = {"lock": True, "x.lock": True, "d/LOCK": True, "d/.lock": True, "d/X.Lock": True, "locks/x": True,
               "d/.Locks/e/x": True, "clock": False, "x.locks": False, "lock.txt": False, "e/locks": False,
               "y.lock/x": False, "unlocks/x": False}
    for name in crosses:
        bucket.put(name, b"")
    first, second = bucket.mount(), bucket.mount()
    holder, rival = locker(first, "a.lock"), locker(second, "a.lock")
    seen = {}
    for name in crosses:
        for program in holder, rival:
            program.run(f"f = open_in({name!r}, os.O_RDONLY)")
        holder.lock()
        seen[name] = rival.is_refused()
    assert seen == crosses


def test_lock_files_are_recognized_by_their_path_within_the_source(zc, bucket, locker):
    """Two sources of one mount exclude each other like two mounts, and a source's own path is no lock directory."""
    url = f"s3://{bucket.name}"
    m = zc.mount([f"/locks={url}", f"/b={url}", f"/c={url}"], "--writable", "--global-locks=/locks",
                 "--global-locks=/b", server=bucket.proxy)
    locker(m, "locks/a.lock").lock()
    locker(m, "locks/data/count").lock()
    assert [locker(m, name).is_refused() for name in ("b/a.lock", "b/data/count", "c/a.lock")] == [True, False, False]
    assert ".zcache" not in os.listdir(m.join("b")) and ".zcache" in os.listdir(m.join("c"))
    with pytest.raises(PermissionError):
        os.mkdir(m.join("b/.zcache"))


@pytest.mark.usefixtures("idle_clock")
def test_mounts_that_lock_in_turn_are_never_refused(bucket, locker):
    """The release is still on its way when the other mount asks."""
    lockers = [locker(bucket.mount(), "a.lock") for _ in range(2)]
    for turn in range(6):
        assert not lockers[turn % 2].is_refused()
        lockers[turn % 2].unlock()


def test_locks_work_if_the_store_allows_one_write_per_second(bucket):
    """Google limits the writes of a name like this."""
    written = {}

    def throttle(request):
        if request.command != "PUT":
            return None
        if time.monotonic() - written.get(request.key, -1) < 1:
            return Rejection(429, "SlowDown")
        written[request.key] = time.monotonic()
        return None

    bucket.rule = throttle
    assert count_together([bucket.mount(), bucket.mount()], "truncating", 2) == (4, 1)


def test_a_mount_that_locks_continuously_does_not_starve_another(bucket, locker):
    first, second = bucket.mount(), bucket.mount()
    for _ in range(2):
        locker(first, "a.lock").start("import time; [(fcntl.flock(f, fcntl.LOCK_EX), time.sleep(.2), "
                                      "fcntl.flock(f, fcntl.LOCK_UN), time.sleep(.01)) for _ in range(10**4)]")
    wait_for(lambda: first.status()["locks"]["held"])
    locker(second, "a.lock").lock()


# ------------------------------------------------------------------ costs and status


@pytest.mark.usefixtures("idle_clock")
def test_only_an_exclusive_lock_on_a_lock_file_costs_requests(zc, bucket, locker):
    m = bucket.mount("--storage-class", "STANDARD_IA")
    classes = set()
    bucket.rule = lambda request: classes.add(request.headers["x-amz-storage-class"])
    shared, data, exclusive = locker(m, "a.lock"), locker(m, "data/count"), locker(m, "b.lock")
    before = m.status()["backend"]
    bucket.lease_requests.clear()
    for _ in range(2):
        shared.lock("SH").unlock()
        data.lock().unlock()
    assert m.status()["backend"] == before
    assert zc.log_tail().count("stays local") == 2
    for _ in range(2):
        exclusive.lock().unlock()
        wait_for(lambda: bucket.leases() == ["released"] and not m.status()["backend"]["in_flight"])
    assert bucket.lease_requests == ["HEAD", "PUT", "PUT"] * 2 and classes == {None}
    assert m.status()["backend"]["puts"] == before["puts"] + 4


def test_waiters_share_one_poll_and_show_the_holder(zc, bucket, locker):
    first, second = bucket.mount(), bucket.mount()
    holder = locker(first, "a.lock").lock()
    waiters = [locker(second, "a.lock").begin() for _ in range(4)]
    row = {"path": "/a.lock", "state": "awaited", "waiters": 4, "holder": socket.gethostname()}
    wait_for(lambda: lock_files(second) == {"/a.lock": row})
    began, before = time.monotonic(), second.status()["backend"]["heads"]
    wait_for(lambda: second.status()["backend"]["heads"] >= before + 9)
    assert time.monotonic() - began >= 8 / 5
    assert f"/a.lock: awaited, held by {socket.gethostname()}, 4 waiting here" in zc.ok("status", second).stdout
    assert "/a.lock: held" in zc.ok("status", first).stdout
    assert "zcache_locks_held" in zc.ok("metrics").stdout
    holder.kill()
    wait_for(lambda: not all(waiter.waits() for waiter in waiters))
    await_waiters(second, "/a.lock", 3)


def test_without_the_option_the_kernel_keeps_the_locks(zc, bucket, locker):
    m = zc.mount(f"s3://{bucket.name}", "--writable", server=bucket.proxy)
    holder = locker(m, "a.lock").lock()
    assert f"WRITE {holder.process.pid} " in Path("/proc/locks").read_text(encoding="ascii")
    assert bucket.lease_requests == [] and "locks" not in m.status()


# ------------------------------------------------------------------ local behavior


def replay(top, seed):
    """Returns the results of random calls that never block. Only lock files are renamed: another file can get a new
    inode by that, and so lose its locks, with or without the option."""
    choose, files, results = random.Random(seed), {}, []
    names = [os.path.join(top, name) for name in ("x.lock", "y.lock", "plain")]
    operations = [fcntl.LOCK_SH | fcntl.LOCK_NB, fcntl.LOCK_EX | fcntl.LOCK_NB, fcntl.LOCK_UN]
    os.mkdir(top)
    for _ in range(250):
        slot, name, step = choose.randrange(5), choose.choice(names), choose.random()
        operation, flags = choose.choice(operations), choose.choice([os.O_RDONLY, os.O_RDWR])
        try:
            if slot not in files:
                files[slot] = os.open(name, flags | os.O_CREAT)
            elif step < 0.7:
                fcntl.flock(files[slot], operation)
            elif step < 0.88:
                os.close(files.pop(slot))
            elif step < 0.94:
                os.unlink(name)
            else:
                os.rename(*choose.sample(names[:2], 2))
            results.append(0)
        except OSError as e:
            results.append(e.errno)
    for fd in files.values():
        os.close(fd)
    return results


@pytest.mark.parametrize("seed", [1, 2, 3])
def test_local_locks_match_the_kernel(zc, work, stores, new_bucket, seed):
    server = stores.get("versitygw")
    m = zc.mount("s3://" + new_bucket(server), "--writable", "--global-locks", server=server)
    expected = replay(os.path.join(work, "local"), seed)
    assert errno.EAGAIN in expected
    assert replay(m.join("d"), seed) == expected


def test_a_close_unlocks_before_the_next_attempt(bucket):
    """The kernel does not wait for the daemon to handle a close."""
    path, until = bucket.mount().join("data/count"), time.monotonic() + 4
    with open(path, "rb") as later:
        while time.monotonic() < until:
            with open(path, "rb") as earlier:
                fcntl.flock(earlier, fcntl.LOCK_EX)
            fcntl.flock(later, fcntl.LOCK_SH | fcntl.LOCK_NB)
            fcntl.flock(later, fcntl.LOCK_UN)


def test_inodes_of_one_path_conflict(zc, bucket, locker):
    bucket.put("d/a.lock", b"old")
    m = bucket.mount()
    holder = locker(m, "d/a.lock").lock()
    bucket.put("d/a.lock", b"newer")
    zc.ok("refresh", m)
    successor = locker(m, "d/a.lock")
    assert len({program.run("result = os.fstat(f).st_size") for program in (holder, successor)}) == 2
    assert successor.is_refused()
    os.rename(m.join("d"), m.join("e"))
    assert locker(m, "e/a.lock").is_refused()
    os.rename(m.join("e/a.lock"), m.join("e/plain"))
    assert not locker(m, "e/a.lock").is_refused()
    os.unlink(m.join("e/a.lock"))
    assert not locker(m, "e/a.lock").is_refused()


def test_an_unlinked_file_needs_no_lease(bucket, locker):
    first, second = bucket.mount(), bucket.mount()
    locker(first, "a.lock").lock()
    unlinked = locker(second, "a.lock")
    os.unlink(second.join("a.lock"))
    assert not unlinked.is_refused() and locker(second, "a.lock").is_refused()


def test_a_signal_ends_the_wait_for_a_lock(bucket, locker):
    """More callers wait than the daemon has threads."""
    first, second = bucket.mount("--max-threads", "2"), bucket.mount("--max-threads", "2")
    locker(first, "a.lock").lock()
    for m in first, second:
        waiters = [locker(m, "a.lock").begin() for _ in range(3)]
        await_waiters(m, "/a.lock", 3)
        assert subprocess.run(["flock", "-w", "0.2", m.join("a.lock"), "true"], check=False).returncode == 1
        waiters[0].kill()
        await_waiters(m, "/a.lock", 2)


# ------------------------------------------------------------------ failures


def test_a_lease_is_acquired_and_released_although_responses_are_lost(bucket, locker):
    def drop(request, _):
        if request.command == "PUT" and request.key.startswith(LEASES):
            raise ConnectionAbortedError

    holder = locker(bucket.mount(), "a.lock")
    bucket.proxy.on_response = drop
    holder.lock()
    assert bucket.leases() == ["held"]
    holder.unlock()
    wait_for(lambda: bucket.leases() == ["released"])


@pytest.mark.parametrize("rejection", [BUSY, DENIED, Rejection(501, "NotImplemented"), Rejection(403, "QuotaExceeded"),
                                       Rejection(412, "PreconditionFailed")], ids=lambda r: r.code)
def test_a_lock_fails_with_enolck_if_the_store_refuses_its_lease(zc, bucket, locker, rejection):
    """A refused condition is never dropped. Unlocking and local locks go on."""
    m = bucket.mount("--write-timeout", "2s" if rejection.status in (503, 412) else "1h")
    holder, new = locker(m, "a.lock").lock(), locker(m, "b.lock")
    conditions = []

    def reject(request):
        if request.command == "PUT":
            conditions.append(request.headers["If-Match"] or request.headers["If-None-Match"])
            return rejection
        return None

    bucket.rule = reject
    holder.unlock()
    new.lock("SH")
    assert new.attempt() == errno.ENOLCK
    assert "cannot lock /b.lock" in zc.log_tail() and all(conditions)
    bucket.rule = lambda request: None
    new.lock()
    wait_for(lambda: sorted(bucket.leases()) == ["held", "released"])


@pytest.mark.parametrize("call", [lambda d: (d / "count").read_bytes(), lambda d: (d / "new").stat(), os.listdir],
                         ids=["read", "stat", "listdir"])
def test_an_outage_does_not_hide_the_previous_holders_changes(bucket, locker, call):
    m = bucket.mount("--read-timeout", "2s")
    holder, data = locker(m, "a.lock"), Path(m.join("data"))
    assert os.listdir(data) == ["count"] and m.read("data/count") == b"0"
    bucket.put("data/count", b"1")
    bucket.put("data/new", b"")
    holder.lock()
    bucket.proxy.filter = lambda request: None if request.key.startswith(LEASES) else BUSY
    with pytest.raises(OSError) as failure:
        call(data)
    bucket.proxy.filter = bucket.filter
    assert failure.value.errno == errno.EIO
    assert sorted(os.listdir(data)) == ["count", "new"] and m.read("data/count") == b"1"


def test_stalled_uploads_do_not_delay_leases(bucket, locker):
    m = bucket.mount("--max-connections", "1")
    stalled, resume = threading.Event(), threading.Event()

    def stall(request, _):
        if request.command == "PUT" and request.key == "upload":
            stalled.set()
            resume.wait(120)

    holder, writer = locker(m, "a.lock"), locker(m, "upload", "os.O_WRONLY | os.O_CREAT")
    bucket.proxy.forwarding, bucket.proxy.on_response = threading.Semaphore(100), stall
    writer.start("os.write(f, b'data'); os.close(f)")
    assert stalled.wait(60)
    holder.lock()
    assert writer.waits()
    resume.set()
    assert writer.finish()[0] == 0


@pytest.mark.slow
@pytest.mark.usefixtures("fast_clock")
def test_a_paused_holder_loses_its_lock(zc, bucket, locker):
    first, second = bucket.mount(), bucket.mount()
    holder, waiter = locker(first, "a.lock").lock(), locker(second, "a.lock").begin()
    os.kill(first.pid, signal.SIGSTOP)
    try:
        wait_for(lambda: not waiter.waits(), 600)
    finally:
        os.kill(first.pid, signal.SIGCONT)
    assert waiter.finish()[0] == 0 and second.status()["locks"]["taken_over"] == 1
    wait_for(lambda: lock_files(first)["/a.lock"]["state"] == "lost")
    assert first.status()["locks"]["lost"] == 1 and "/a.lock: lost" in zc.ok("status", first).stdout
    assert "took over the lock file /a.lock" in zc.log_tail() and "lost the lease" in zc.log_tail()
    holder.unlock()
    assert holder.is_refused()


def test_a_stopping_daemon_releases_its_leases(bucket, locker):
    m = bucket.mount()
    locker(m, "a.lock").lock()
    waiter = locker(m, "a.lock").begin()
    await_waiters(m, "/a.lock")
    os.kill(m.pid, signal.SIGINT)
    assert waiter.finish()[0] == errno.ENOTCONN
    m.ended()
    assert bucket.leases() == ["released"]


# ------------------------------------------------------------------ sources that qualify


def ignoring(header):
    def rule(request):
        if request.command == "PUT":
            del request.headers[header]
    return rule


def rejecting(rejection, header):
    return lambda request: rejection if request.command == "PUT" and request.headers[header] else None


def test_unsuitable_sources_fail_the_mount(zc, work, bucket):
    def refuses(words, *arguments):
        point, cache = zc.place()
        zc.fails("mount", "--global-locks", "--cache-dir", cache, *arguments, point, env=bucket.proxy.env(),
                 words=["--global-locks", words])

    url = f"s3://{bucket.name}"
    os.mkdir(os.path.join(work, "local"))
    refuses("without --writable", url)
    refuses("--write-back", "--writable", "--write-back", url)
    refuses("object store", "--writable", f"file://{work}/local")
    zc.fails("serve", "--writable", "--global-locks", "--keep-cache", url, "@locks", words="without a mount")
    for words, bucket.rule in {
        "ignores If-None-Match": ignoring("If-None-Match"),
        "ignores If-Match": ignoring("If-Match"),
        "does not implement If-Match": rejecting(Rejection(501, "NotImplemented"), "If-Match"),
        "precondition is true": rejecting(Rejection(412, "PreconditionFailed"), "If-Match"),
        "cannot write to .*/.zcache/locks": rejecting(DENIED, "Host"),
    }.items():
        refuses(words, "--writable", url)


def test_an_added_source_has_global_locks_only_if_its_mount_has_them(zc, bucket, locker):
    url = f"s3://{bucket.name}"
    without = zc.mount([f"/a={url}"], "--writable", server=bucket.proxy)
    zc.fails("source", "add", "--global-locks", without, f"/b={url}", words="mount again with --global-locks")
    m = zc.mount([f"/a={url}"], "--writable", "--global-locks", server=bucket.proxy)
    zc.ok("source", "add", m, f"/b={url}")
    zc.ok("source", "add", "--no-writable", m, f"/c={url}")
    locker(m, "b/a.lock").lock()
    local, other = locker(m, "b/a.lock").begin(), locker(m, "a/a.lock").begin()
    await_waiters(m, "/b/a.lock")
    await_waiters(m, "/a/a.lock")
    zc.ok("source", "remove", "--force", m, "/b")
    assert [local.finish()[0], other.finish()[0]] == [errno.ENOLCK, 0]


@pytest.mark.needs("root")
def test_volumes_have_the_option_only_as_an_attribute(zc, bucket, locker):
    secrets = {name: value for name, value in bucket.proxy.env().items() if "ACCESS_KEY" in name}
    attributes = {"source": f"s3://{bucket.name}", "endpoint-url": bucket.proxy.url, "writable": "true"}
    locker(bucket.mount(), "a.lock").lock()
    with Node(zc, bucket.proxy.url, {"ZCACHE_GLOBAL_LOCKS": "true"}) as node:
        volumes = [node.publish(node.volume(attributes | more, secrets)) for more in ({"global-locks": "true"}, {})]
        refused = [subprocess.run(["flock", "-n", v.join("a.lock"), "true"], check=False).returncode for v in volumes]
        assert refused == [1, 0]
        for volume in volumes:
            node.unpublish(volume)


def doctor_step(zc, source, env):
    report = thorough(zc, source, *WRITABLE, "--global-locks", env=env)
    [step] = [s for s in report.document["steps"] if s["group"] == "lock files"]
    return step


@pytest.mark.parametrize("kind", ["versitygw", pytest.param("ceph", marks=pytest.mark.full)])
def test_doctor_confirms_exclusion(zc, stores, new_bucket, kind):
    server = stores.get(kind)
    name = new_bucket(server)
    assert doctor_step(zc, f"s3://{name}", server.env())["result"] == "ok"
    assert "Contents" not in server.client().list_objects_v2(Bucket=name)


@pytest.mark.full
def test_doctor_finds_a_race(zc, bucket):
    """The store passes the probe of a mount, but lets both creations of a lease succeed."""
    heads = []

    def race(request):
        if "/leases/" in request.key and not request.key.endswith("probe"):
            ignoring("If-None-Match")(request)
            if request.command == "HEAD" and heads.count(request.key) < 2:
                heads.append(request.key)
                return Rejection(404, "NoSuchKey")
        return None

    bucket.proxy.filter = race
    step = doctor_step(zc, f"s3://{bucket.name}", bucket.proxy.env())
    assert step["result"] == "failed" and "both clients" in step["text"]


# ------------------------------------------------------------------ the datasets library, which uses filelock


@pytest.mark.full
@pytest.mark.needs("root")
@pytest.mark.parametrize("clustered", [False, True], ids=["separate", "cluster"])
def test_three_cold_nodes_build_a_dataset_only_once(zc, work, stores, new_bucket, clustered):
    server = stores.get("versitygw")
    arguments = "s3://" + new_bucket(server, {"train.jsonl": SAMPLES}), "--writable", "--global-locks"
    if clustered:
        nodes = [Nodes(zc).start(i, *arguments, server=server) for i in (1, 2, 3)]
        Nodes.meet(*nodes)
    else:
        nodes = [zc.mount(*arguments, server=server) for _ in range(3)]
    with Ranks(work, [node.path for node in nodes * 2]) as ranks:
        reports = ranks.load()
    assert [report and report["sum"] for report in reports] == [sum(range(ROWS))] * 6
    assert sum(report["builds"] for report in reports) == 1
