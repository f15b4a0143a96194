# SPDX-License-Identifier: Apache-2.0
# ruff: noqa: F811 (parameters name imported fixtures)
"""Tests that the locks and waiting callers of --global-locks survive each way of replacing a daemon."""

import random
import subprocess
import sys
import threading
from pathlib import Path

import pytest
from support.filtered_bucket import BUSY
from support.global_locks import await_waiters, bucket, increment_together, lock_files, locker, stored_count  # noqa: F401
from support.keeper import drop_quarantined, end, keeper, kill, later, remount  # noqa: F401
from support.upgrade import at_word, gone, upgrade
from support.zcache import wait_for

pytestmark = pytest.mark.needs("root")
OPTIONS = ("--writable", "--global-locks")


def upgraded(m, bucket, meanwhile):
    meanwhile()
    upgrade(m)
    return m


def rolled_back(m, bucket, meanwhile):
    """The new daemon dies after it has loaded the locks."""
    meanwhile()
    m.zc.fails("upgrade", "--program", at_word(m.zc, m.zc.work, "restored", "kill -9 $AT_WORD_PID"), m.path)
    previous, m.pid = m.pid, m.status()["pid"]
    gone(previous)
    return m


def restarted(m, bucket, meanwhile):
    end(m)
    meanwhile()
    return remount(m, *OPTIONS, server=bucket.proxy)


def crashed(m, bucket, meanwhile):
    kill(m)
    meanwhile()
    return remount(m, *OPTIONS, server=bucket.proxy)


def crashed_twice(m, bucket, meanwhile):
    m = upgraded(crashed(m, bucket, meanwhile), bucket, lambda: None)
    return crashed(m, bucket, lambda: None)


@pytest.fixture(params=[upgraded, rolled_back, restarted, crashed, crashed_twice], ids=lambda way: way.__name__)
def replace(request, keeper, bucket):
    """Provides replace(mount, meanwhile), which returns the mount with another daemon."""
    keeper()
    return lambda m, meanwhile=lambda: None: request.param(m, bucket, meanwhile)


def test_locks_and_waiters_survive(bucket, replace, locker):
    m, other = bucket.mount(), bucket.mount()
    holder, remote_holder = locker(m, "a.lock", "os.O_RDWR").lock(), locker(other, "b.lock").lock()
    reader, data_waiter = locker(m, "data/count").lock("SH"), locker(m, "data/count").begin()
    local_waiter, remote_waiter = locker(m, "a.lock").begin(), locker(m, "b.lock").begin()
    doomed, interrupted, opened = locker(m, "b.lock").begin(), locker(m, "b.lock").begin(), locker(m, "locks/other")
    closed = locker(m, "closed.lock").lock()
    await_waiters(m, "/a.lock")
    await_waiters(m, "/b.lock", 3)

    def meanwhile():
        doomed.process.kill()
        closed.process.kill()

    m = replace(m, meanwhile)
    doomed.kill()
    interrupted.kill()
    await_waiters(m, "/b.lock", 1)
    locker(other, "closed.lock").lock()
    opened.lock()
    assert all(locker(where, name).is_refused() for where in (m, other) for name in ("a.lock", "locks/other"))
    assert all(waiter.waits() for waiter in (data_waiter, local_waiter, remote_waiter))
    holder.unlock()
    reader.kill()
    remote_holder.unlock()
    assert [waiter.finish()[0] for waiter in (data_waiter, local_waiter, remote_waiter)] == [0, 0, 0]
    assert locker(other, "b.lock").is_refused()
    assert [where.status()["locks"][name] for where in (m, other) for name in ("lost", "taken_over")] == [0] * 4


def test_files_in_any_state_stay_locked(bucket, replace, locker):
    """After a crash, the daemon knows these inodes only by the kernel's IDs."""
    states = {"created": ("os.O_RDWR | os.O_CREAT | os.O_TRUNC", "pass"),
              "synced": ("os.O_RDWR | os.O_CREAT", "os.write(f, b'1'); os.fsync(f)"),
              "stored": ("os.O_RDWR", "pass"), "cached": ("os.O_RDONLY", "os.read(f, 1)")}
    files = {name + suffix: state for name, state in states.items() for suffix in ("", ".lock")}
    for name in "stored", "cached", "stored.lock", "cached.lock":
        bucket.put(name, name.encode())  # equal files from different seconds would make a daemon distrust their ETag
    m = bucket.mount()
    m.warm()
    holder = locker(m, "a.lock")
    holder.run("held = []")
    for name, (flags, then) in files.items():
        holder.run(f"f = open_in({name!r}, {flags}); held.append(f); {then}; fcntl.flock(f, fcntl.LOCK_EX)")
    m = replace(m)
    rival = locker(m, "a.lock")
    for name, (flags, _) in files.items():
        rival.run(f"os.close(f); f = open_in({name!r}, {flags})")
        assert rival.is_refused(), name
    holder.run("for f in held: fcntl.flock(f, fcntl.LOCK_UN)")
    for name, (flags, _) in files.items():
        rival.run(f"os.close(f); f = open_in({name!r}, {flags})")
        assert not rival.is_refused(), name
    for program in holder, rival:
        program.kill()
    drop_quarantined(m)


def test_a_pending_release_is_completed(bucket, replace, locker):
    """The store does not delay the handover, and the next daemon knows the lease although no lock is left."""
    m = bucket.mount()
    holder = locker(m, "a.lock").lock()
    bucket.rule = lambda request: BUSY
    holder.unlock()
    replace(m)
    assert bucket.leases() == ["held"]
    bucket.rule = lambda request: None
    wait_for(lambda: bucket.leases() == ["released"])


def test_an_acquisition_in_flight_is_completed(bucket, replace, locker):
    m = bucket.mount()
    written, resume = threading.Event(), threading.Event()

    def withhold(request, _):
        if request.command == "PUT" and not written.is_set():
            written.set()
            resume.wait(120)

    waiter = locker(m, "a.lock")
    bucket.proxy.forwarding, bucket.proxy.on_response = threading.Semaphore(100), withhold
    waiter.begin()
    assert written.wait(60)
    m = replace(m)
    assert waiter.finish()[0] == 0
    resume.set()
    assert lock_files(m)["/a.lock"]["state"] == "held" and m.status()["locks"]["taken_over"] == 0


def test_counting_goes_on_through_upgrades(bucket):
    mounts = [bucket.mount(), bucket.mount()]
    incremented = later(increment_together, mounts * 2, "blocking", 15)
    for turn in range(6):
        upgrade(mounts[turn % 2])
    assert incremented(600) is None
    assert stored_count(mounts[0]) == (60, 1)


# Takes turns until the file `stop` appears. The directory `inside`, on the local disk, shows overlapping turns.
TURNS = """
import fcntl, os, sys, time
path, witness = sys.argv[1:]
while not os.path.exists(witness + "/stop"):
    with open(path, "rb") as f:
        for unlocks in True, False:
            fcntl.flock(f, fcntl.LOCK_EX)
            os.mkdir(witness + "/inside")
            with open(witness + "/turns", "a") as turns:
                turns.write("x")
            time.sleep(0.002)
            os.rmdir(witness + "/inside")
            if unlocks:
                fcntl.flock(f, fcntl.LOCK_UN)
"""


@pytest.mark.parametrize("seed", [1, *(pytest.param(seed, marks=pytest.mark.full) for seed in range(2, 9))])
def test_turns_never_overlap_while_daemons_are_replaced(bucket, keeper, work, seed):
    """The replacements hit grants, unlocks, closes and requests to the store at random moments. The keeper gives a
    mount up at its fifth crash."""
    keeper()
    steps = [(i, way) for i in (0, 1) for way in (upgraded, restarted, crashed, crashed, crashed, crashed)]
    random.Random(seed).shuffle(steps)
    turns = Path(work, "turns")
    mounts = [bucket.mount(), bucket.mount()]
    turns.touch()
    jobs = [subprocess.Popen([sys.executable, "-S", "-c", TURNS, m.join("a.lock"), work]) for m in mounts * 3]
    try:
        for i, way in steps:
            taken = turns.stat().st_size
            wait_for(lambda taken=taken: turns.stat().st_size > taken + 5, message="the turns have stopped")
            mounts[i] = way(mounts[i], bucket, lambda: None)
    finally:
        Path(work, "stop").touch()
        statuses = [job.wait(120) for job in jobs]
    assert statuses == [0] * len(jobs)
    wait_for(lambda: bucket.leases() == ["released"])
    assert "lost the lease" not in bucket.zc.log_tail() and "took over the lock" not in bucket.zc.log_tail()


def test_a_changed_option_needs_a_new_mount(bucket, keeper):
    """The kernel cannot move the locks of a mount to the daemon."""
    keeper()
    m = bucket.zc.mount(f"s3://{bucket.name}", "--writable", server=bucket.proxy)
    end(m)
    m = remount(m, *OPTIONS, server=bucket.proxy)
    assert m.status()["taken_over"] == 0 and "PUT" in bucket.lease_requests
