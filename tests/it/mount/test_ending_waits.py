# SPDX-License-Identifier: Apache-2.0
# ruff: noqa: F811 (parameters name imported fixtures)
"""Every wait for the store can be ended: each call, under each kind of stall, in each way.

The rows of a table run concurrently on one mount, each in its own process and directory. No timeout can expire unless
a test sets it."""

import errno
import os
import signal
import subprocess
import tempfile
from pathlib import Path

import pytest
from support.data import MIB
from support.handover import each
from support.handover_scenes import load, record
from support.idle_clock import no_timer_of
from support.outage import CALLS, LOGS, NEW, OLD, outage  # noqa: F401
from support.zcache import wait_for

pytestmark = pytest.mark.waits

CANCELLED = {"write", "writeback", "create", "mknod"}  # all other calls take effect although their caller is gone
# name -> (the signals, the calls that they do not end)
ENDINGS = {
    "kill": ([signal.SIGKILL], ("exit",)),
    "term-after-handled": ([signal.SIGUSR1, signal.SIGTERM], ("exit",)),
    "ctrl-c": ([signal.SIGINT], ("exit", "page-fault", "writeback")),
    "handled": ([signal.SIGUSR1], CALLS.keys()),
}
STALLS = ["slowdown", *(pytest.param(kind, marks=pytest.mark.full) for kind in ("silent", "drop", "held"))]


def contents(directory):
    """Looks each name up, as a listing would hide an outdated entry in the kernel."""
    paths = [Path(directory, name) for name in ("f", "f.tmp", "g", "d", *LOGS)]
    return {path.name: "directory" if path.is_dir() else path.read_bytes() for path in paths if path.exists()}


def references(m):
    """Makes the kernel forget its unused inodes, and returns the lookup counts and handles that the daemon retains."""
    subprocess.run(["mount", "--internal-only", "--options-mode=ignore", "-o", "remount", m.path], check=True)
    _, state = load(record(m, Path(tempfile.mkdtemp(dir=m.zc.work), "state")))
    counts = [(each(d, "path"), n) for d in each(state, "vfs", "directory") for n in each(d, "references") if n]
    return counts + each(state, "fuse", "open_files", "inode", "handle") + each(state, "fuse", "directory_handle")


@pytest.mark.sanitized
@pytest.mark.parametrize("stall", STALLS)
def test_fatal_signals_and_ctrl_c_end_stalled_calls(outage, zc, stall):
    jobs = outage.table(stall, ["kill", "ctrl-c", "handled"] if stall == "slowdown" else ENDINGS)
    for (ending, _), job in jobs.items():
        for number in ENDINGS[ending][0]:
            job.send_signal(number)
    waiting = {row: job for row, job in jobs.items() if row[1] in ENDINGS[row[0]][1]}
    assert outage.survivors({row: job for row, job in jobs.items() if row not in waiting}) == []
    assert outage.survivors(waiting, 0) == list(waiting)
    assert jobs["ctrl-c", "read"].returncode == -signal.SIGINT

    outage.proxy.clear()
    assert outage.survivors(waiting, 120) == [] and outage.filler.wait(120) == 0
    for row, job in waiting.items():
        assert job.returncode == (-signal.SIGINT if row[0] == "ctrl-c" and row[1] != "exit" else 0), row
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
    wait_for(lambda: not references(outage.mount), message="the references of late replies were not dropped")


@pytest.mark.parametrize("stall", STALLS)
def test_a_stopping_daemon_fails_stalled_calls_and_uploads_their_seals(outage, stall):
    jobs = outage.table(stall, ["stop"])
    os.kill(outage.mount.pid, signal.SIGTERM)
    outage.mount.over = True  # the open files stay in the cache directory, quarantined
    assert outage.survivors({**jobs, "filler": outage.filler}) == []
    assert [call for (_, call), job in jobs.items() if job.returncode == 0] == ["exit"]
    outage.proxy.clear()
    wait_for(lambda: not outage.mount.daemon_is_alive(), 120)
    for call, data in {"close": NEW, "fsync": NEW, "write": OLD, "open-append": OLD}.items():
        assert outage.stored(f"stop/{call}/f") == data, call
    # The full cache may have started an upload under the temporary name, whose rename the stop cancels.
    assert outage.stored("stop/rename-save/f") == NEW or outage.stored("stop/rename-save/f.tmp") == NEW


@pytest.mark.needs("root")
def test_sigkill_ends_the_stalled_calls_of_invisible_callers(outage, zc):
    zc.pid_namespace = True
    jobs = outage.table("slowdown", ["kill"], [call for call in CALLS if call not in ("exit", "writeback")])
    for job in jobs.values():
        job.kill()
    assert outage.survivors(jobs) == []
    outage.proxy.clear()
    assert outage.filler.wait(120) == 0
    outage.drop_quarantined()
    assert outage.stored("kill/write/f") == OLD
    # The unmount would interrupt this rename, and keep its record for the next mount.
    wait_for(lambda: contents(outage.mount.join("kill/rename-directory")) == {"f": OLD, "g": "directory"})


@pytest.mark.needs("root")
def test_an_invisible_job_dies_although_its_interrupts_collide(outage, zc):
    """The calls of statvfs scatter the IDs of the lookups, so that several share a slot in the table of interrupts."""
    zc.pid_namespace = True
    outage.start({"cold/f": OLD})
    job = outage.job("", "import _thread, random; random.seed(1)", """
for name in range(400):
    _thread.start_new_thread(os.stat, (f'cold/{name}',))
    for _ in range(random.randrange(40)):
        os.statvfs('.')
os.write(1, b'.')
os.read(0, 1)""")
    outage.stall()
    outage.call(job)
    assert job.stdout.read(1) == b"."
    job.kill()
    assert outage.survivors({"job": job}) == []


@pytest.mark.needs("root")
def test_an_invisible_exit_waits_for_one_timeout(outage, zc):
    """The kernel interrupts no close of these exits. A living caller keeps the whole timeout for each close."""
    zc.pid_namespace = True
    outage.start({f"{name}/f": OLD for name in ("exit", "abort", "living")}, write_timeout="4s")
    files = "import time; fds = [written(str(i)) for i in range({})]"
    jobs = {"exit": outage.job("exit", files.format(15), "os._exit(1)"),
            "abort": outage.job("abort", files.format(15), "os.abort()"),
            "living": outage.job("living", files.format(2), """
for fd in fds:
    began = time.monotonic()
    try:
        os.close(fd)
    except OSError:
        print(time.monotonic() - began)""")}
    outage.stall("held")
    outage.call(*jobs.values())
    assert outage.survivors(jobs) == []
    assert [float(seconds) > 3 for seconds in jobs["living"].stdout] == [True, True]
    outage.mount.kill()


def test_the_closes_of_a_successful_exit_share_one_write_timeout(outage, fast_clock):
    outage.start({}, write_timeout="12s")
    job = outage.job("", "[written(str(i)) for i in range(15)]", "os._exit(0)")
    outage.stall()
    began = fast_clock.now()
    outage.call(job)
    job.wait(120)
    assert 11 < fast_clock.now() - began < 22
    outage.mount.kill()


def test_callers_behind_kernel_locks_share_one_delay(outage):
    """One grace period for each holder of the directory's lock, or for each file, would take minutes."""
    outage.start({"d/f": OLD})
    jobs = {i: outage.job("d", "", f"os.mkdir('{i}')") for i in range(20)}
    jobs["logs"] = outage.job("", "[written(f'{i}.log', b'line', O_APPEND) for i in range(100)]", "os.read(0, 1)")
    outage.stall()
    outage.call(*jobs.values())
    for name, job in jobs.items():
        job.send_signal(signal.SIGQUIT if name == "logs" else signal.SIGINT)
    assert outage.survivors(jobs) == []


@pytest.mark.sanitized
def test_calls_of_a_restarted_job_run_after_those_of_the_killed_job(outage):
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
        assert outage.survivors(jobs) == []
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


def test_exit_and_ctrl_c_wait_for_an_upload_that_makes_progress(outage):
    outage.start({})
    jobs = {name: outage.job("", f"fd = written('{name}', bytes(15 * MIB))", call)
            for name, call in {"exit": "os._exit(0)", "close": "os.close(fd)"}.items()}
    outage.proxy.rate(5 * MIB // 4)  # each upload takes at least 12 seconds
    outage.call(*jobs.values())
    jobs["close"].send_signal(signal.SIGINT)
    while jobs:
        for name in wait_for(lambda: [name for name, job in jobs.items() if job.poll() is not None], 120):
            assert len(outage.stored(name)) == 15 * MIB
            del jobs[name]
    assert outage.mount.status()["fuse"]["interrupted"] == 0


def fail_within(seconds, outage, jobs):
    try:
        with no_timer_of(seconds):
            outage.call(*jobs.values())
            assert {name: job.wait(120) for name, job in jobs.items()} == dict.fromkeys(jobs, errno.EIO)
    finally:
        outage.mount.kill()


@pytest.mark.parametrize("stall", ["silent", pytest.param("slowdown", marks=pytest.mark.full)])
def test_a_stalled_call_fails_after_one_write_timeout(outage, fast_clock, stall):
    uploading = "import _thread, time; _thread.start_new_thread(os.close, (fd,)); time.sleep(0.5); "
    calls = {name: CALLS[name][:2] for name in ("close", "create", "mkdir", "unlink", "rename", "rename-save")}
    calls["rename-behind-upload"] = ("fd = written('f')", uploading + "os.rename('f', 'g')")
    calls["unlink-behind-upload"] = ("fd = written('f')", uploading + "os.unlink('f')")
    calls["larger-than-cache"] = ("fd = written('f')", "while True: os.write(fd, bytes(MIB))")
    outage.start({f"{name}/f": OLD for name in calls}, write_timeout="12s")
    jobs = {name: outage.job(name, *call) for name, call in calls.items()}
    outage.stall(stall)
    fail_within(23, outage, jobs)


def fail_a_save(outage):
    """Stalls the store and lets a save of f time out. The daemon retries it 10 seconds later."""
    saver = outage.job("", "fd = written('f')", "os.close(fd)")
    outage.stall("silent")
    outage.call(saver)
    assert saver.wait(120) == errno.EIO


# name -> (mount options, the call's first obstacle, the call)
SUCCESSIVE_WAITS = {
    "barrier-then-retry": ([], "os.close(written('d/g.tmp')); os.rename('d/g.tmp', 'd/g')", "os.unlink('f')"),
    "target-then-retry": ([], "os.close(written('g'))", "os.rename('f', 'g')"),
    "name-lock-then-barrier": (["--write-back"], "os.close(written('d/e/g')); os.rename('d', 'moved')",
                               "os.unlink('d/e/f')"),
}


@pytest.mark.parametrize("waits", SUCCESSIVE_WAITS)
def test_successive_waits_share_the_write_timeout(outage, fast_clock, waits):
    """The second obstacle is an upload that starts long after the call."""
    options, obstacle, call = SUCCESSIVE_WAITS[waits]
    outage.start(dict.fromkeys(["f", "d/e/f"], OLD), *options, write_timeout="12s")
    first, second = (outage.job("", "list(os.walk('.')); os.stat('d/e/f')", code) for code in (obstacle, call))
    if waits.endswith("retry"):
        fail_a_save(outage)
    else:
        outage.stall("silent")
    outage.call(first)
    fail_within(20, outage, {waits: second})


def test_a_save_behind_a_retry_shares_the_write_timeout(outage, fast_clock):
    outage.start({"f": OLD}, write_timeout="12s")
    fail_a_save(outage)
    job = outage.job("", "fd = written('f')", "os.close(fd)")
    fast_clock.wait(10.5)
    wait_for(lambda: outage.mount.status()["backend"]["in_flight"], message="the retry did not begin")
    fail_within(20, outage, {"close": job})


@pytest.mark.full
@pytest.mark.usefixtures("idle_clock")
def test_the_log_gives_no_limit_for_undoing_a_create(outage, zc):
    outage.start({}, write_timeout="3s")
    job = outage.job("", *CALLS["create"][:2])
    outage.proxy.fault("silent", match="PUT")  # a create that fails at its preceding check has nothing to undo
    outage.call(job)
    wait_for(lambda: outage.proxy.stats()["faults"])
    outage.stall("silent")
    assert job.wait(120) == errno.EIO
    wait_for(lambda: "; retrying" in zc.log_tail())
    outage.mount.kill()
    assert "retrying until the store responds" in zc.log_tail()
