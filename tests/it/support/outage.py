# SPDX-License-Identifier: Apache-2.0
"""Jobs whose calls wait for a stalled store."""

import contextlib
import glob
import subprocess
import sys
import time
from pathlib import Path

import pytest
from servers.s3 import states
from support.data import MIB
from support.zcache import HANG_S, wait_for

OLD, NEW = b"old\0", b"new\0"
PROGRAM = """
import _signal, mmap, os, resource, sys
from os import O_APPEND, O_CREAT, O_DIRECT, O_EXCL, O_RDONLY, O_RDWR, O_TRUNC, O_WRONLY
MIB, NEW = 1 << 20, b"new\\0"
def written(name, data=NEW, flags=O_TRUNC):
    fd = os.open(name, O_RDWR | O_CREAT | flags)
    os.write(fd, data)
    return fd
resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
_signal.signal(_signal.SIGUSR1, lambda *_: None)
_signal.signal(_signal.SIGINT, _signal.default_int_handler)
_signal.signal(_signal.SIGQUIT, _signal.SIG_DFL)
os.chdir(sys.argv[1])
os.listdir()
exec(sys.argv[2])
os.write(1, b".")
os.read(0, 1)
try:
    exec(sys.argv[3])
except OSError as e:
    os._exit(e.errno)
"""
MAPPED = "fd = written('g'); os.ftruncate(fd, 4 * MIB); m = mmap.mmap(fd, 0)"
LOGS = {f"{i}.log": b"line\n" for i in range(3)}
# name -> (setup, the call that waits, its changes to a directory that has the file f)
CALLS = {
    "lookup": ("", "os.stat('cold/f')", {}),
    "readdir": ("", "os.listdir('cold')", {}),
    "open": ("", "open('f').close()", {}),
    "readlink": ("", "os.readlink('link')", {}),
    "read": ("fd = os.open('../large', O_RDONLY)", "os.read(fd, 4096)", {}),
    "direct-read": ("fd = os.open('../large', O_RDONLY | O_DIRECT)", "os.pread(fd, 4096, 2 * MIB)", {}),
    "page-fault": ("m = mmap.mmap(os.open('../large', O_RDONLY), 0, prot=mmap.PROT_READ)", "m[4 * MIB]", {}),
    "open-append": ("", "os.open('f', O_WRONLY | O_APPEND)", {}),
    "create": ("", "os.open('g', O_WRONLY | O_CREAT | O_EXCL)", {"g": b""}),
    "mknod": ("", "os.mknod('g')", {"g": b""}),
    "mkdir": ("", "os.mkdir('g')", {"g": "directory"}),
    "rmdir": ("os.mkdir('g')", "os.rmdir('g')", {}),
    "unlink": ("", "os.unlink('f')", {"f": None}),
    "rename": ("", "os.rename('f', 'g')", {"f": None, "g": OLD}),
    "rename-save": ("fd = written('f.tmp')", "os.close(fd); os.rename('f.tmp', 'f')", {"f": NEW}),
    "rename-directory": ("os.mkdir('d')", "os.rename('d', 'g')", {"g": "directory"}),
    "symlink": ("", "os.symlink('f', 'g')", {"g": OLD}),
    "link": ("", "os.link('f', 'g')", {"g": OLD}),
    "truncate": ("", "os.truncate('f', 2)", {"f": OLD[:2]}),
    "close": ("fd = written('f')", "os.close(fd)", {"f": NEW}),
    "fsync": ("fd = written('f')", "os.fsync(fd)", {"f": NEW}),
    "exit": (f"[written(name, b'line\\n', O_APPEND) for name in {list(LOGS)}]", "os._exit(0)", LOGS),
    "write": ("fd = written('f')", "open(fd, 'wb', closefd=False).write(bytes(4 * MIB))",
              {"f": NEW + bytes(4 * MIB)}),
    "fallocate": ("import ctypes; fd = written('g'); os.fsync(fd); long = ctypes.c_long",
                  "sys.exit(ctypes.CDLL(None).fallocate(fd, 1, long(0), long(4 * MIB)))", {"g": NEW}),
    "writeback": (MAPPED, "m[:] = NEW * MIB; m.flush()", {"g": NEW * MIB}),
}
COLD_CALLS = ("lookup", "readdir")


def is_working(daemon):
    """Whether a thread needs a CPU or the disk. Notifications also wait in state D, for the locks of stalled calls."""
    for path in glob.glob(f"/proc/{daemon}/task/*/stat"):
        with contextlib.suppress(OSError):
            name, _, fields = Path(path).read_text().rpartition(") ")
            if fields[:1] == "R" or (fields[:1] == "D" and not name.endswith(("zc-expire", "zc-dentries"))):
                return True
    return False


class Outage:
    """A mount whose store can stall, and jobs that each make one call."""

    def __init__(self, zc, proxy, new_bucket):
        self.zc, (self.proxy, self.server), self.new_bucket = zc, proxy, new_bucket
        self.jobs = []

    def start(self, objects, *options, write_timeout="24h"):
        self.bucket = self.new_bucket(self.server, objects)
        self.options = ["--writable", "--metadata-ttl", "indefinite", "--prefetch", "off", "--read-timeout",
                        "indefinite", "--write-timeout", write_timeout, *options]
        self.point, self.cache = self.zc.place()
        self.start_daemon()

    def start_daemon(self):
        self.mount = self.zc.mount(f"s3://{self.bucket}", *self.options, point=self.point, cache=self.cache,
                                   size="64MiB", env={**self.server.env(), "AWS_ENDPOINT_URL": self.proxy.url})

    def job(self, directory, setup, call):
        job = subprocess.Popen([sys.executable, "-ISc", PROGRAM, self.mount.join(directory), setup, call], bufsize=0,
                               stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
        self.jobs.append(job)
        assert job.stdout.read(1) == b".", setup
        return job

    def stall(self, kind="slowdown"):
        self.proxy.fault(kind)

    def is_idle(self, jobs):
        return not is_working(self.mount.pid) and not any("R" in states(job.pid) for job in jobs)

    def survivors(self, jobs, seconds=30):
        """Waits for the jobs to exit, and returns the rows of those that do not. Only idle time counts."""
        end = time.monotonic() + 2 * HANG_S
        while left := [row for row, job in jobs.items() if job.poll() is None]:
            if seconds <= 0 or time.monotonic() > end:
                break
            time.sleep(0.2)
            seconds -= 0.2 * self.is_idle(jobs[row] for row in left)
        return left

    def call(self, *jobs):
        """Starts the jobs' calls, and returns once they have stopped running."""
        def switches():
            return [Path(f"/proc/{job.pid}/status").read_text().partition("voluntary")[2] for job in jobs]

        def settled():
            before = switches()
            time.sleep(0.3)
            return self.is_idle(jobs) and switches() == before

        for job in jobs:
            job.stdin.write(b".")
        wait_for(settled)

    def table(self, stall, endings, calls=CALLS):
        """Returns {(ending, call): job}. All jobs wait, for the store or for space in a full cache."""
        rows = [(ending, call) for ending in endings for call in calls]
        self.start({f"{ending}/{call}/f": OLD for ending, call in rows} |
                   {f"{ending}/large": bytes(5 * MIB) for ending in endings})
        client = self.server.client()
        for ending, call in rows:
            if call == "readlink":
                client.put_object(Bucket=self.bucket, Key=f"{ending}/{call}/link.rclonelink", Body=b"f")
        # One listing can bring a job's directory with its siblings and all their descendants, so "cold" lies apart,
        # and appears only after the jobs' listings.
        jobs = {(ending, call): self.job(f"{ending}/{call}", CALLS[call][0],
                                         CALLS[call][1].replace("'cold", f"'../../0-{ending}-{call}"))
                for ending, call in rows}
        self.filler = self.job("", "fd = written('filler')", "for _ in range(66): os.write(fd, bytes(MIB))")
        cold = [f"0-{ending}-{call}" for ending, call in rows if call in COLD_CALLS]
        for directory in cold:
            client.put_object(Bucket=self.bucket, Key=f"{directory}/f", Body=b"f")
        self.zc.ok("refresh", *map(self.mount.join, cold))
        self.stall(stall)
        self.call(self.filler)
        self.call(*jobs.values())
        ended = {row: job.returncode for row, job in jobs.items() if job.poll() is not None}
        assert not ended, ended
        return jobs

    def stored(self, key):
        return self.server.client().get_object(Bucket=self.bucket, Key=key)["Body"].read()

    def drop_quarantined(self):
        """Waits for the uploads, and removes what the killed writers have left."""
        def stage():
            return self.mount.status()["stage"]

        wait_for(lambda: (now := stage())["unsent"] == now["quarantined"] and now["writing"] == 0)
        records = Path(self.mount.cache).glob("*.staged/*.rec")
        self.zc.ok("staged", "drop", self.mount.path, *(record.stem for record in records))


@pytest.fixture
def outage(proxy, zc, new_bucket):
    made = Outage(zc, proxy, new_bucket)
    yield made
    made.proxy.clear()
    for job in made.jobs:
        job.kill()
    for job in made.jobs:
        job.communicate(timeout=120)
