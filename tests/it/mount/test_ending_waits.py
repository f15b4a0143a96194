# SPDX-License-Identifier: Apache-2.0
"""Every wait for the store can be ended: each call, under each kind of stall, in each way.

The rows of a table run concurrently on one mount, each in its own process and directory. No timeout can expire unless
a test sets it."""

import concurrent.futures
import errno
import os
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest
from servers.s3 import states
from support.data import MIB
from support.idle_clock import no_timer_of
from support.zcache import wait_for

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
CANCELLED = {"write", "writeback"}  # all other calls take effect although their caller is gone
EXTRA_OBJECTS = {"lookup": "cold/f", "readdir": "cold/f", "readlink": "link.rclonelink"}
# name -> (the signals, the calls that they do not end)
ENDINGS = {
    "kill": ([signal.SIGKILL], ()),
    "term-after-handled": ([signal.SIGUSR1, signal.SIGTERM], ()),
    "ctrl-c": ([signal.SIGINT], ("page-fault", "writeback")),
    "handled": ([signal.SIGUSR1], CALLS.keys() - {"exit"}),
}
STALLS = ["slowdown", *(pytest.param(kind, marks=pytest.mark.full) for kind in ("silent", "drop", "slow"))]


class Outage:
    """A mount whose store can stall, and jobs that each make one call."""

    def __init__(self, zc, proxy, new_bucket):
        self.zc, (self.proxy, self.server), self.new_bucket = zc, proxy, new_bucket
        self.jobs = []

    def start(self, objects, *options, write_timeout="24h"):
        self.bucket = self.new_bucket(self.server, objects)
        self.mount = self.zc.mount(
            f"s3://{self.bucket}", "--writable", "--metadata-ttl", "indefinite", "--prefetch", "off", "--read-timeout",
            "indefinite", "--write-timeout", write_timeout, *options, size="64MiB",
            env={**self.server.env(), "AWS_ENDPOINT_URL": self.proxy.url})

    def job(self, directory, setup, call):
        job = subprocess.Popen([sys.executable, "-ISc", PROGRAM, self.mount.join(directory), setup, call], bufsize=0,
                               stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
        self.jobs.append(job)
        assert job.stdout.read(1) == b".", setup
        return job

    def stall(self, kind="slowdown"):
        if kind == "slow":
            self.proxy.delay(40_000)
        else:
            self.proxy.fault(kind)

    def call(self, *jobs):
        """Starts the jobs' calls, and returns once they have stopped running."""
        def switches():
            return [Path(f"/proc/{job.pid}/status").read_text().partition("voluntary")[2] for job in jobs]

        def settled():
            before = switches()
            time.sleep(0.3)
            return not any("R" in states(pid) for pid in pids) and switches() == before

        pids = [self.mount.pid, *(job.pid for job in jobs)]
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
            if call in EXTRA_OBJECTS:
                client.put_object(Bucket=self.bucket, Key=f"{ending}/{call}/{EXTRA_OBJECTS[call]}", Body=b"f")
        jobs = {row: self.job("/".join(row), *CALLS[row[1]][:2]) for row in rows}
        self.filler = self.job("", "fd = written('filler')", "for _ in range(66): os.write(fd, bytes(MIB))")
        self.stall(stall)
        self.call(self.filler)
        self.call(*jobs.values())
        assert [row for row, job in jobs.items() if job.poll() is not None and row[1] != "exit"] == []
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


def survivors(jobs, seconds=30):
    """Waits for the jobs to exit, and returns the rows of those that do not."""
    end = time.monotonic() + seconds
    while (left := [row for row, job in jobs.items() if job.poll() is None]) and time.monotonic() < end:
        time.sleep(0.1)
    return left


def contents(directory):
    """Looks each name up, as a listing would hide an outdated entry in the kernel."""
    paths = [Path(directory, name) for name in ("f", "f.tmp", "g", "d", *LOGS)]
    return {path.name: "directory" if path.is_dir() else path.read_bytes() for path in paths if path.exists()}


@pytest.mark.sanitized
@pytest.mark.parametrize("stall", STALLS)
def test_signals(outage, zc, stall):
    jobs = outage.table(stall, ["kill", "ctrl-c", "handled"] if stall == "slowdown" else ENDINGS)
    for (ending, _), job in jobs.items():
        for number in ENDINGS[ending][0]:
            job.send_signal(number)
    waiting = {row: job for row, job in jobs.items() if row[1] in ENDINGS[row[0]][1]}
    assert survivors({row: job for row, job in jobs.items() if row not in waiting}) == []
    assert survivors(waiting, 0) == list(waiting)
    assert jobs["ctrl-c", "read"].returncode == -signal.SIGINT

    outage.proxy.clear()
    assert survivors(waiting, 120) == [] and outage.filler.wait(120) == 0
    assert [row for row, job in waiting.items() if job.returncode != (row[0] == "ctrl-c") * -signal.SIGINT] == []
    del jobs["ctrl-c", "writeback"]  # its outcome depends on how the interpreter exits
    expected = {}
    for row in jobs:
        changes = {} if row[1] in CANCELLED and row not in waiting else CALLS[row[1]][2]
        expected[row] = {name: data for name, data in {"f": OLD, **changes}.items() if data is not None}
        wait_for(lambda row=row: contents(outage.mount.join(*row)) == expected[row], message=f"{row} did not end")
    outage.drop_quarantined()
    other = zc.mount(f"s3://{outage.bucket}", server=outage.server)
    for row in jobs:
        assert contents(other.join(*row)) == expected[row], row


@pytest.mark.parametrize("stall", STALLS)
def test_the_daemon_stops(outage, stall):
    jobs = outage.table(stall, ["stop"])
    os.kill(outage.mount.pid, signal.SIGTERM)
    outage.mount.over = True  # the open files stay in the cache directory, quarantined
    assert survivors({**jobs, "filler": outage.filler}) == []
    assert [call for (_, call), job in jobs.items() if job.returncode == 0] == ["exit"]
    outage.proxy.clear()
    wait_for(lambda: not outage.mount.daemon_is_alive(), 120)
    for call, data in {"close": NEW, "fsync": NEW, "write": OLD, "open-append": OLD}.items():
        assert outage.stored(f"stop/{call}/f") == data, call
    # The full cache may have started an upload under the temporary name, whose rename the stop cancels.
    assert outage.stored("stop/rename-save/f") == NEW or outage.stored("stop/rename-save/f.tmp") == NEW


@pytest.mark.needs("root")
def test_invisible_callers_are_killed(outage, zc):
    zc.pid_namespace = True
    jobs = outage.table("slowdown", ["kill"], [call for call in CALLS if call not in ("exit", "writeback")])
    for job in jobs.values():
        job.kill()
    assert survivors(jobs) == []
    outage.proxy.clear()
    assert outage.filler.wait(120) == 0
    outage.drop_quarantined()
    assert outage.stored("kill/write/f") == OLD


def test_callers_behind_kernel_locks_share_one_delay(outage):
    """One grace period for each holder of the directory's lock, or for each file, would take minutes."""
    outage.start({"d/f": OLD})
    jobs = {i: outage.job("d", "", f"os.mkdir('{i}')") for i in range(20)}
    jobs["logs"] = outage.job("", "[written(f'{i}.log', b'line', O_APPEND) for i in range(100)]", "os.read(0, 1)")
    outage.stall()
    outage.call(*jobs.values())
    for name, job in jobs.items():
        job.send_signal(signal.SIGQUIT if name == "logs" else signal.SIGINT)
    assert survivors(jobs) == []


@pytest.mark.sanitized
def test_a_restarted_job_follows_the_calls_of_the_killed_one(outage):
    large = NEW * (2 * MIB)
    outage.start({"rename/f": OLD, "truncate/f": large})
    jobs = {"rename": outage.job("rename", *CALLS["rename-save"][:2]),
            "truncate": outage.job("truncate", "", "os.open('f', O_WRONLY | O_TRUNC)")}
    restarted = outage.job("rename", "", "os.listdir(); os.fsync(written('f.tmp', b'next'))")
    with open(outage.mount.join("truncate/f"), "rb"):  # makes O_TRUNC wait for a download
        outage.stall()
        outage.call(*jobs.values())
        for job in jobs.values():
            job.kill()
        assert survivors(jobs) == []
        assert outage.mount.status()["fuse"]["interrupted"] == 2
        outage.call(restarted)
        outage.proxy.clear()
        assert restarted.wait(60) == 0
        open(outage.mount.join("truncate/f"), "ab").close()  # follows the killed open
    assert outage.mount.umount().returncode == 0
    assert [outage.stored(key) for key in ("rename/f", "rename/f.tmp", "truncate/f")] == [NEW, b"next", large]


def test_a_killed_truncation_spares_the_writer_that_it_waited_for(outage):
    outage.start({"f": OLD})
    writer = outage.job("", "", "fd = os.open('f', O_WRONLY | O_APPEND); os.write(fd, NEW); os.close(fd)")
    killed = outage.job("", "", "os.open('f', O_WRONLY | O_TRUNC)")
    outage.stall()
    outage.call(writer)
    outage.call(killed)
    killed.kill()
    killed.wait(60)
    outage.proxy.clear()
    assert writer.wait(60) == 0
    assert outage.mount.umount().returncode == 0
    assert outage.stored("f") == OLD + NEW


def test_an_unmount_does_not_publish_the_copy_of_a_killed_open(outage):
    outage.start({"f": OLD})
    job = outage.job("", *CALLS["open-append"][:2])
    outage.proxy.fault("slowdown", 1, 0, f"GET /{outage.bucket}/f")
    outage.call(job)
    job.kill()
    job.wait(60)
    assert outage.mount.umount().returncode == 0
    assert outage.stored("f") == OLD


@pytest.mark.full
def test_kills_before_and_after_an_upgrade(outage, zc):
    outage.start({"f": OLD})
    before, after = (outage.job("", f"fd = written('{name}')", "os.close(fd)") for name in "fg")
    outage.stall()
    outage.call(before)
    before.kill()
    before.wait(60)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        upgrade = pool.submit(zc.ok, "upgrade", "--program", zc.binary, outage.mount.path)
        outage.proxy.clear()
        upgrade.result()
    outage.mount.pid = outage.mount.status()["pid"]
    outage.stall()
    outage.call(after)
    after.kill()
    after.wait(60)
    outage.proxy.clear()
    assert outage.mount.umount().returncode == 0
    assert outage.stored("f") == outage.stored("g") == NEW


def test_exit_and_ctrl_c_wait_for_an_upload_that_makes_progress(outage):
    outage.start({})
    jobs = {name: outage.job("", f"fd = written('{name}', bytes(15 * MIB))", call)
            for name, call in {"exit": "os._exit(0)", "close": "os.close(fd)"}.items()}
    outage.proxy.rate(5 * MIB // 4)
    outage.call(*jobs.values())
    jobs["close"].send_signal(signal.SIGINT)
    assert survivors(jobs, 9) == list(jobs)
    outage.proxy.clear()
    assert survivors(jobs) == []
    assert outage.mount.status()["fuse"]["interrupted"] == 0


@pytest.mark.parametrize("stall", ["silent", pytest.param("slowdown", marks=pytest.mark.full)])
def test_the_write_timeout_counts_once(outage, stall):
    uploading = "import _thread, time; _thread.start_new_thread(os.close, (fd,)); time.sleep(0.5); "
    calls = {name: CALLS[name][:2] for name in ("close", "create", "mkdir", "unlink", "rename", "rename-save")}
    calls["rename-behind-upload"] = ("fd = written('f')", uploading + "os.rename('f', 'g')")
    calls["unlink-behind-upload"] = ("fd = written('f')", uploading + "os.unlink('f')")
    calls["larger-than-cache"] = ("fd = written('f')", "while True: os.write(fd, bytes(MIB))")
    outage.start({f"{name}/f": OLD for name in calls}, write_timeout="12s")
    jobs = {name: outage.job(name, *call) for name, call in calls.items()}
    outage.stall(stall)
    with no_timer_of(23):
        outage.call(*jobs.values())
        assert {name: job.wait(120) for name, job in jobs.items()} == dict.fromkeys(jobs, errno.EIO)
    outage.mount.kill()
