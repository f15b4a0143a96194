# SPDX-License-Identifier: Apache-2.0
"""A bucket with mounts that have --global-locks, and processes that lock files in them."""

import errno
import select
import subprocess
import sys
import threading
from pathlib import Path

import pytest
from servers.filterproxy import FilterProxy
from support.filtered_bucket import Bucket
from support.handover import Program
from support.zcache import wait_for

LEASES = ".zcache/locks/"
# The ways in which libraries and commands use lock files. Each defines locked(), a context manager.
PRELUDE = """
import contextlib, fcntl, os, subprocess, sys, time
os.chdir(sys.argv[1])
def poll(flags):
    while True:
        fd = os.open("state.lock", os.O_RDWR | os.O_CREAT | flags, 0o644)
        try:
            fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
            if os.fstat(fd).st_nlink:
                return fd
        except BlockingIOError:
            pass
        os.close(fd)
        time.sleep(0.05)
@contextlib.contextmanager
def blocking():
    with open("locks/state", "a") as f:
        fcntl.flock(f, fcntl.LOCK_EX)
        yield
@contextlib.contextmanager
def truncating():
    fd = poll(os.O_TRUNC)
    yield
    fcntl.flock(fd, fcntl.LOCK_UN)
    os.close(fd)
@contextlib.contextmanager
def unlinking():
    fd = poll(0)
    yield
    with contextlib.suppress(FileNotFoundError):
        os.unlink("state.lock")
    os.close(fd)
"""
INCREMENT = """
for _ in range({rounds}):
    os.path.exists("data/first")
    with {style}():
        if not os.path.exists("data/first"):
            open(f"data/builder-{{os.getpid()}}", "w").close()
            open("data/first", "w").close()
        with open("data/count") as f:
            count = int(f.read())
        with open("data/count", "w") as f:
            f.write(str(count + 1))
"""
STYLES = ["blocking", "truncating", "unlinking"]
COUNTER = {"data/count": b"0", "locks/other": b""}


def increment_together(mounts, style, rounds):
    """Increments the counter in a process on each mount."""
    code = PRELUDE + INCREMENT.format(style=style, rounds=rounds)
    jobs = [subprocess.Popen([sys.executable, "-S", "-c", code, m.path], stderr=subprocess.PIPE) for m in mounts]
    assert [job.communicate(timeout=600)[1] for job in jobs] == [b""] * len(jobs)


def stored_count(mount):
    """Returns the count and the number of builders in the store."""
    mount.zc.ok("refresh", mount.path)
    return int(mount.read("data/count")), len(list(Path(mount.join("data")).glob("builder-*")))


def count_together(mounts, style, rounds):
    increment_together(mounts, style, rounds)
    return stored_count(mounts[0])


class LockBucket(Bucket):
    """Records the requests for leases. `rule` can reject them like a filter of the proxy."""

    def __init__(self, zc, server, name, proxy):
        super().__init__(zc, server, name, proxy)
        self.lease_requests, self.rule = [], lambda request: None
        proxy.filter, proxy.forwarding = self.filter, threading.Lock()  # makes the conditions atomic

    def filter(self, request):
        if not request.key.startswith(LEASES):
            return None
        self.lease_requests.append(request.command)
        return self.rule(request)

    def mount(self, *options, **settings):
        return super().mount("--global-locks", *options, **settings)

    def leases(self):
        """Returns the first word of each lease."""
        listed = self.client.list_objects_v2(Bucket=self.name, Prefix=LEASES).get("Contents", [])
        return [self.get(o["Key"]).split()[0].decode() for o in listed if o["Key"] != LEASES + "probe"]


@pytest.fixture
def bucket(zc, stores, new_bucket):
    server = stores.get("versitygw")
    with FilterProxy(server) as proxy:
        made = LockBucket(zc, server, new_bucket(server, {**COUNTER, "a.lock": b"", "b.lock": b""}), proxy)
        yield made
        made.rule = lambda request: None
        zc.finish()


class Locker(Program):
    """A process with one open file."""

    def __init__(self, mount, name, flags="os.O_RDONLY | os.O_CREAT"):
        super().__init__(mount.path)
        self.run(f"f = open_in({name!r}, {flags})")

    def lock(self, mode="EX"):
        self.run(f"fcntl.flock(f, fcntl.LOCK_{mode})")
        return self

    def unlock(self):
        self.lock("UN")

    def attempt(self, mode="EX"):
        """Returns the errno of a call with LOCK_NB."""
        return self.errno(f"fcntl.flock(f, fcntl.LOCK_{mode} | fcntl.LOCK_NB)")

    def begin(self, mode="EX"):
        """Starts a blocking call, whose result finish() returns."""
        self.start(f"fcntl.flock(f, fcntl.LOCK_{mode})")
        return self

    def waits(self):
        return not select.select([self.process.stdout], [], [], 0)[0]

    def is_refused(self):
        error = self.attempt()
        assert error in (0, errno.EAGAIN), errno.errorcode[error]
        return bool(error)

    def kill(self):
        self.process.kill()
        self.process.communicate(timeout=60)


@pytest.fixture
def locker(bucket):
    """Provides locker(mount, name), which starts a Locker. All of them are killed before the unmounts."""
    started = []

    def start(*args):
        started.append(Locker(*args))
        return started[-1]

    yield start
    for program in started:
        if program.process.returncode is None:
            program.kill()


def lock_files(mount):
    """Returns the rows of the status by path."""
    return {row["path"]: row for row in mount.status()["locks"]["files"]}


def await_waiters(mount, path, count=1):
    wait_for(lambda: lock_files(mount).get(path, {}).get("waiters") == count, message=f"{path} is not awaited")
