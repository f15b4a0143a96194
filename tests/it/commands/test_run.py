# SPDX-License-Identifier: Apache-2.0
"""`zcache run`, with real signals, terminals and namespaces, on a real S3 server."""

import base64
import contextlib
import copy
import json
import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest
from servers.oddstore import OddStore
from servers.s3 import free_port
from support.data import MIB
from support.filtered_bucket import BUSY, DENIED
from support.guides import Guide, run_commands
from support.keeper import keeper  # noqa: F401
from support.loopback import Nodes
from support.paths import ROOT
from support.releases import PREVIOUS, release_binary
from support.users import AS_USER, USER, open_place  # noqa: F401
from support.watched_bucket import watched_bucket  # noqa: F401
from support.zcache import alive, mounts_below, wait_for

pytestmark = pytest.mark.needs("fuse")

UNSENT, NO_MOUNT = 74, 125
CHECKPOINT = bytes(MIB)
# A job that evaluates each line of its input, and prints the result. Its signals stay pending until it takes them.
JOB = """
import os, signal, sys, time
point = sys.argv[1]
SIGNALS = signal.valid_signals() - {signal.SIGCHLD, signal.SIGCONT}
signal.pthread_sigmask(signal.SIG_BLOCK, SIGNALS)
def take():
    return int(signal.sigtimedwait(SIGNALS, 100).si_signo)
def pending():
    return sorted(map(int, signal.sigpending() & SIGNALS))
def read(name="sample"):
    return len(open(f"{point}/{name}", "rb").read())
def save(name="last.pt"):
    os.makedirs(point, exist_ok=True)
    with open(f"{point}/{name}", "wb") as file:
        return file.write(bytes(1 << 20))
print("ready", flush=True)
for line in sys.stdin:
    print(eval(line), flush=True)
"""


def children(pid):
    return [int(child) for child in Path(f"/proc/{pid}/task/{pid}/children").read_text().split()]


def is_asleep_without_signals(pid):
    status = Path(f"/proc/{pid}/status").read_text
    return re.search(r"ShdPnd:\t0+\n", status()) and "State:\tS" in status()


class Job:
    """One `zcache run` in its own session. Its command is JOB, unless `command` is given."""

    def __init__(self, zc, bucket, *options, command=None, wrapper=(), prefix=(), place=None, logs=True, **popen):
        self.zc, self.place = zc, place or zc.place()
        self.point, self.cache = self.place
        self.log = Path(f"{self.point}.stderr")
        command = command or [*wrapper, sys.executable, "-ISc", JOB, self.point]
        arguments = ["--writable", "--cache-dir", self.cache, *["--log-directory", zc.logs] * logs, *options,
                     bucket.url]
        program = ["env", "--default-signal", *prefix, zc.binary, "run"]
        with self.log.open("w") as log:
            self.process = subprocess.Popen([*program, *arguments, self.point, "--", *command],
                                            env={**zc.env, **bucket.env()}, text=True, stdin=subprocess.PIPE,
                                            stdout=subprocess.PIPE, stderr=log, start_new_session=True, **popen)
        self.pid = self.process.pid

    @property
    def errors(self):
        return self.log.read_text()

    def ready(self):
        assert self.process.stdout.readline() == "ready\n", self.errors
        return self

    def do(self, expression):
        print(expression, file=self.process.stdin, flush=True)
        line = self.process.stdout.readline()
        assert line, self.errors
        return json.loads(line.replace("None", "null"))

    def status(self):
        return json.loads(self.zc.ok("status", "--json", self.point).stdout)

    def signal(self, number, *pids):
        """Signals zcache's processes, and waits until they have handled the signal."""
        for pid in pids:
            os.kill(pid, number)
            wait_for(lambda pid=pid: is_asleep_without_signals(pid))

    def wait_for_note(self, text):
        wait_for(lambda: text in self.errors)

    def finish(self):
        """Ends the job's input, and returns the exit status."""
        self.process.stdin.close()
        status = self.process.wait(120)
        assert not mounts_below(self.point), self.errors
        assert not os.path.isdir(self.point) or not os.listdir(self.point), "a file is in the bare mount point"
        return status


@pytest.fixture
def start(zc, bucket):
    jobs = []
    bucket.write({"sample": bytes(2 * MIB)})

    def start_job(*options, zc=zc, **settings):
        jobs.append(Job(zc, bucket, *options, **settings))
        return jobs[-1]

    yield start_job
    reject_uploads(bucket, None)
    for job in jobs:
        if job.process.poll() is None:
            os.killpg(job.pid, signal.SIGKILL)
        with job.process:
            print(job.errors)


def stored(bucket, key="last.pt"):
    with contextlib.suppress(bucket.client.exceptions.NoSuchKey):
        return bucket.client.get_object(Bucket=bucket.name, Key=key)["Body"].read()
    return None


def reject_uploads(bucket, rejection):
    bucket.filter = lambda request: rejection if request.operation == "PutObject" else None


def follow_remedy(job, bucket):
    reject_uploads(bucket, None)
    [command] = re.findall(r"^ +zcache (staged retry .*)", job.errors, re.M)
    job.zc.ok(*shlex.split(command), env=bucket.env())


# ------------------------------------------------------------ signals


@pytest.mark.parametrize("to_all", [False, pytest.param(True, marks=pytest.mark.in_gate)], ids=["to-run", "to-all"])
def test_the_job_gets_each_signal_once_and_can_still_save(start, bucket, to_all):
    job = start(*["--no-forward-signals"] * to_all).ready()
    daemon, command = job.status()["pid"], job.do("os.getpid()")
    for name in "TERM", "INT", "HUP", "QUIT", "USR1", "USR2", "ALRM", "XCPU", "WINCH", "RTMAX", "TERM":
        number = signal.Signals[f"SIG{name}"]
        os.kill(command if to_all else job.pid, number)
        assert job.do("take()") == number
        job.signal(number, daemon, *[job.pid] * to_all)
        assert job.do("pending()") == [], name
    job.do("save()")
    assert job.finish() == 0
    assert stored(bucket) == CHECKPOINT
    assert os.listdir(job.cache) == []
    wait_for(lambda: not alive(daemon))


def test_the_job_has_the_terminal_and_gets_its_signals_once(start, bucket):
    master, slave = os.openpty()
    with open(master, "wb", buffering=0) as keyboard, open(slave, "rb"):
        job = start(prefix=["sh", "-c", 'exec "$@" 3<>"$0"', os.ttyname(slave)]).ready()
        keyboard.write(b"42\n")
        assert job.do("int(open('/dev/tty').readline())") == 42
        for key, number in (b"\x03", signal.SIGINT), (b"\x1c", signal.SIGQUIT):
            os.kill(job.pid, signal.SIGSTOP)  # A copy of the signal must not merge with the pending original.
            wait_for(lambda: "State:\tT" in Path(f"/proc/{job.pid}/status").read_text())
            keyboard.write(key)
            assert job.do("take()") == number
            job.signal(signal.SIGCONT, job.pid)
            assert job.do("pending()") == []
        job.do("os.setpgid(0, 0)")  # as `timeout` does
        keyboard.write(b"\x03")
        assert job.do("take()") == signal.SIGINT
    assert job.do("take()") == signal.SIGHUP
    job.do("save()")
    assert (job.finish(), stored(bucket)) == (0, CHECKPOINT)


SCRIPT = ["sh", "-c", '"$@"; exit', "sh"]
with_scripts = pytest.mark.parametrize("wrapper", [SCRIPT, SCRIPT * 2, [*SCRIPT, "setsid"]],
                                       ids=["script", "nested", "own-session"])


@with_scripts
@pytest.mark.parametrize("options", [["--no-forward-signals"], []], ids=["as-advised", "forwarding"])
def test_a_program_saves_after_the_signal_has_killed_its_script(start, bucket, wrapper, options):
    job = start(*options, wrapper=wrapper).ready()
    program = job.do("os.getpid()")
    [script] = set(children(job.pid)) - {job.status()["pid"]}
    os.kill(job.pid, signal.SIGSTOP)  # The script dies before `run` reads its own signal.
    wait_for(lambda: "State:\tT" in Path(f"/proc/{job.pid}/status").read_text())
    os.killpg(job.pid, signal.SIGTERM)
    wait_for(lambda: program in children(job.pid) and not alive(script))
    os.kill(job.pid, signal.SIGCONT)
    job.wait_for_note("waiting for the command's other processes")
    job.do("save()")
    assert (job.finish(), stored(bucket)) == (-signal.SIGTERM, CHECKPOINT)


def test_an_inherited_child_does_not_keep_the_mount_of_a_killed_command(start):
    job = start("--no-forward-signals", prefix=["bash", "-c", 'exec > >(cat); exec "$@"', "bash"],
                command=["sh", "-c", "kill $$"])
    assert job.finish() == -signal.SIGTERM


@pytest.mark.parametrize(("to_all", "number"), [(False, signal.SIGTERM), (True, signal.SIGTERM), (True, signal.SIGINT),
                                                (True, signal.SIGHUP)])
def test_the_guides_log_survives_the_signal(start, bucket, work, to_all, number):
    [redirection] = re.findall(r"`(> >.*tee log.)`", Path(ROOT, "docs/reference/other-programs.md").read_text("utf-8"))
    job = start(*["--no-forward-signals"] * to_all, wrapper=["bash", "-c", f'exec "$@" {redirection}', "bash"],
                cwd=work).ready()
    (os.killpg if to_all else os.kill)(job.pid, number)
    assert job.do("take() and save()") == MIB
    assert (job.finish(), stored(bucket)) == (0, CHECKPOINT)
    wait_for(lambda: Path(work, "log").read_text() == f"ready\n{MIB}\n")


@with_scripts
@pytest.mark.parametrize(("number", "status"), [(signal.SIGTERM, -signal.SIGTERM), (signal.SIGUSR1, 138)])
def test_a_forwarded_signal_reaches_the_program_of_a_script_that_dies_of_it(start, bucket, wrapper, number, status):
    job = start(wrapper=wrapper).ready()
    job.process.send_signal(number)
    assert job.do("take()") == number
    job.wait_for_note("waiting for the command's other processes")
    assert job.do("pending()") == []
    job.do("save()")
    assert (job.finish(), stored(bucket)) == (status, CHECKPOINT)


def test_orphans_get_later_signals_and_detached_helpers_get_none(start, bucket, work):
    job = start("--linger=1", wrapper=["sh", "-c", '(sleep 900 & echo $! >helper); "$@"; exit', "sh"],
                cwd=work).ready()
    helper = int(Path(work, "helper").read_text())
    for number in signal.SIGUSR1, signal.SIGTERM:
        job.process.send_signal(number)
        assert job.do("take()") == number
    job.do("save()")
    assert (job.finish(), stored(bucket)) == (138, CHECKPOINT) and alive(helper)
    os.kill(helper, signal.SIGKILL)


def test_a_signal_cancels_a_mount_that_waits_for_the_store(start, bucket, work):
    bucket.filter = lambda _: BUSY
    job = start(command=["touch", f"{work}/started"])
    wait_for(lambda: bucket.requests)
    [daemon] = children(*children(job.pid))
    job.process.terminate()
    assert job.finish() == -signal.SIGTERM
    assert not os.path.exists(f"{work}/started")
    wait_for(lambda: not alive(daemon))


# ------------------------------------------------------------ the command


@pytest.mark.parametrize(("command", "status"), [
    ("sh -c 'exit 1'", 1), ("sh -c 'exit 2'", 2), ("sh -c 'exit 255'", 255), ("sh -c 'kill -KILL $$'", 137),
    ("sh -c 'kill $$'", -signal.SIGTERM), ("/no/such/program", 127), ("/etc/passwd", 126), ("true --help -- -f", 0)])
def test_the_status_is_that_of_the_command(start, command, status):
    job = start(command=shlex.split(command))
    assert job.finish() == status
    assert job.errors.splitlines()[-2:] == ["zcache: downloaded 0 B, uploaded 0 B",
                                            "zcache: the job waited 0.0 s for the store"]


@pytest.mark.parametrize("command", ["grep -E ^(Sig[BI]|Umask) /proc/self/status", "env", "ls /proc/self/fd"])
def test_the_command_inherits_what_it_would_without_zcache(zc, start, bucket, command):
    prefix = ["sh", "-c", 'umask 002; exec "$@" 7</dev/null', "sh", "env", "--default-signal", "--block-signal=USR1",
              "--ignore-signal=HUP,INT,CHLD", "AWS_NOTE='quoted' ", "SSL_CERT_DIR=.", "ZCACHE_FOREGROUND=yes"]
    expected = subprocess.check_output([*prefix, *command.split()], env={**zc.env, **bucket.env()}, text=True)
    job = start(prefix=prefix, command=command.split())
    assert job.process.stdout.read() == expected
    assert job.finish() == 0


def test_a_failed_mount_starts_no_command(start, bucket, work):
    bucket.filter = lambda _: DENIED
    job = start(command=["touch", f"{work}/started"])
    assert job.finish() == NO_MOUNT
    assert "the store refuses" in job.errors and not os.path.exists(f"{work}/started")


def test_a_second_job_leaves_the_mount_of_the_first_alone(zc, start):
    job = start(wrapper=["env", "EXPERIMENT=first"]).ready()
    for command, status in (["run", f"file://{zc.logs}", job.point, "--", "true"], NO_MOUNT), \
                           (["mount", f"file://{zc.logs}", job.point], 1):
        refusal = zc.run(*command)
        assert refusal.returncode == status and "zcache umount" not in refusal.stderr
        assert re.search(f"job 'env EXPERIMENT=first .*process {job.pid}.*another mount point", refusal.stderr)
    assert (job.do("read()"), job.finish()) == (2 * MIB, 0)


@pytest.mark.parametrize("kinds", ["run run run", "mount mount mount", "run mount foreground"])
def test_one_of_several_simultaneous_mounts_wins(zc, bucket, kinds):
    bucket.write({"sample": b"sample"})
    point, cache = zc.place()
    options = ["--cache-dir", cache, "--log-directory", zc.logs, bucket.url, point]
    commands = {"run": ["run", *options, "--", "cat"], "mount": ["mount", *options],
                "foreground": ["mount", "-f", *options]}
    bucket.filter = lambda _: BUSY  # No command can finish its start before the others have looked at the mount point.
    with contextlib.ExitStack() as stack:
        stack.callback(zc.run, "umount", point)
        processes = [subprocess.Popen([zc.binary, *commands[kind]], env={**zc.env, **bucket.env()}, text=True,
                                      stdin=subprocess.PIPE, stderr=subprocess.PIPE) for kind in kinds.split()]
        for process in processes:
            stack.enter_context(process)
            stack.callback(process.terminate)
        wait_for(lambda: sum(process.poll() is not None for process in processes) == 2)
        for loser in filter(lambda process: process.poll() is not None, processes):
            assert loser.returncode and "another zcache command is mounting" in loser.stderr.read()
        bucket.filter = lambda _: None
        wait_for(lambda: zc.run("status", point).returncode == 0)
        assert len(mounts_below(point)) == 1 and Path(point, "sample").read_bytes() == b"sample"
    assert not mounts_below(point)


@pytest.mark.parametrize(("arguments", "message"), [
    ("", "takes a SOURCE"), ("file:///etc m true", "'--' and a COMMAND"), ("file:///etc m --", "'--' and a COMMAND"),
    ("file:///etc m train --epochs 3", "'--' and a COMMAND"), ("file:///etc -- true", "MOUNTPOINT"),
    ("-f file:///etc m -- true", "--foreground"), ("file:///etc /dev/fd/3 -- true", "needs a directory"),
    ("--cache-size=much file:///etc m -- true", "much"), ("--linger long file:///etc m -- true", "long"),
    ("file:///etc m --linger -- true", "--linger")])
def test_invalid_arguments_are_explained(zc, work, arguments, message):
    zc.fails("run", *arguments.split(), status=2, words=message, cwd=work)
    assert not os.path.exists(f"{work}/m")


# ------------------------------------------------------------ the end of the job

MAPPED = """
import ctypes, os
fd = os.open("f", os.O_RDWR | os.O_CREAT)
os.ftruncate(fd, 1 << 20)
mmap = ctypes.CDLL(None).mmap
mmap.restype = ctypes.c_void_p
address = mmap(None, 1 << 20, 3, 1, fd, ctypes.c_long(0))
os.close(fd)
ctypes.memset(address, 1, 1 << 20)
os._exit(0)
"""
LAST_WRITES = {
    "temporary": (["sh", "-c", "head -c 1M /dev/zero >f.tmp"], "f.tmp", CHECKPOINT),
    "open": (["sh", "-c", "exec >f; echo line"], "f", b"line\n"),
    "emptied": (["sh", "-c", ": >sample"], "sample", b""),
    "mapped": ([sys.executable, "-ISc", MAPPED], "f", b"\1" * MIB),
}


@pytest.mark.parametrize("options", [[], ["--write-back"]], ids=["default", "write-back"])
@pytest.mark.parametrize("kind", LAST_WRITES)
def test_the_last_write_in_the_working_directory_is_stored(zc, start, bucket, kind, options):
    command, key, data = LAST_WRITES[kind]
    place = zc.place()
    assert start(*options, command=command, place=place, cwd=place[0]).finish() == 0
    assert stored(bucket, key) == data


@pytest.mark.parametrize(("own", "status"), [pytest.param(0, UNSENT, marks=pytest.mark.in_gate), (3, 3)])
def test_a_rejected_save_fails_the_job_with_a_remedy(start, bucket, own, status):
    job = start("--write-back", wrapper=["sh", "-c", f'"$@"; exit {own}', "sh"]).ready()
    reject_uploads(bucket, DENIED)
    job.do("save()")
    assert (job.finish(), stored(bucket)) == (status, None)
    follow_remedy(job, bucket)
    assert stored(bucket) == CHECKPOINT


@pytest.mark.parametrize(("name", "options"), [("last.pt", ["--write-back"]), ("last.tmp", []),
                                               ("last.pt", ["--write-back", "--no-forward-signals"])])
def test_a_signal_ends_the_wait_for_uploads_and_leaves_them_staged(start, bucket, name, options):
    job = start(*options).ready()
    daemon = job.status()["pid"]
    reject_uploads(bucket, BUSY)
    job.do(f"save({name!r})")
    job.process.stdin.close()
    job.wait_for_note("waiting for uploads")
    job.signal(signal.SIGTERM, job.pid)
    job.process.send_signal(signal.SIGINT if "--no-forward-signals" in options else signal.SIGTERM)
    assert job.finish() == UNSENT
    assert "zcache: downloaded" in job.errors.splitlines()[-2]
    wait_for(lambda: not alive(daemon))
    follow_remedy(job, bucket)
    assert stored(bucket, name) == CHECKPOINT


@pytest.mark.parametrize(("options", "signals"), [([], 1), (["--no-forward-signals"], 2)])
def test_a_schedulers_sigterm_does_not_end_the_uploads(start, bucket, options, signals):
    job = start("--write-back", *options).ready()
    daemon = job.status()["pid"]
    reject_uploads(bucket, BUSY)
    job.do("save()")
    job.process.stdin.close()
    job.wait_for_note("waiting for uploads")
    job.signal(signal.SIGTERM, *[daemon, job.pid] * signals)
    reject_uploads(bucket, None)
    assert (job.finish(), stored(bucket)) == (0, CHECKPOINT)
    assert "uploaded 0 B" not in job.errors


def test_the_last_wait_shows_its_progress_and_cause_and_is_counted(start, bucket):
    job = start().ready()
    reject_uploads(bucket, BUSY)
    job.do("save('last.tmp')")
    job.process.stdin.close()
    wait_for(lambda: re.search(r"waiting for uploads: 1 file, .* left; the store fails: .*SlowDown", job.errors))
    reject_uploads(bucket, None)
    assert job.finish() == 0
    assert float(re.search(r"([\d.]+) s for uploads", job.errors.splitlines()[-1])[1]) >= 1


@pytest.mark.parametrize("with_daemon", [False, True])
def test_the_interrupted_save_of_an_earlier_job_does_not_fail_the_next(start, with_daemon):
    job = start().ready()
    job.do("os.write(os.open(point + '/model.pt', os.O_WRONLY | os.O_CREAT), bytes(1 << 20))")
    if with_daemon:
        os.kill(job.status()["pid"], signal.SIGKILL)
    os.kill(job.do("os.getpid()"), signal.SIGKILL)
    assert job.finish() == 137
    again = start(place=job.place, command=["true"])
    assert again.finish() == 0
    assert with_daemon or "model.pt" in again.errors


def test_lost_attributes_fail_the_job(start, bucket):
    job = start("--persist-attributes").ready()
    bucket.filter = lambda request: DENIED if request.command == "PUT" and request.key.startswith(".zcache/") else None
    job.do("save() and os.chmod(point + '/last.pt', 0o755)")
    assert job.finish() == UNSENT
    assert "is unmounted, but" in job.errors


def leave_process_behind(job):
    return job.do("os.fork() or [os.chdir(point), open('sample'), print(os.getpid(), file=sys.stderr, flush=True), "
                  "time.sleep(300), os._exit(0)]")


def finish_despite_leftover(job):
    leftover = leave_process_behind(job)
    try:
        job.wait_for_note(f"{leftover}\n")
        assert job.finish() == 0
        assert alive(leftover)
        assert re.search(rf"under {leftover} \(python.*later files go to the local disk; --linger", job.errors)
    finally:
        os.kill(leftover, signal.SIGKILL)


def test_a_process_that_is_left_behind_delays_the_unmount_only_until_the_limit(start):
    finish_despite_leftover(start("--linger", "1s").ready())


# Runs the job's program in the background, as a launcher does that waits for rank 0 alone.
LEAVING_SCRIPT = 'exec 3<&0; "$@" <&3 & exit 3'


@pytest.mark.parametrize("options", [pytest.param([], marks=pytest.mark.in_gate), ["--linger=indefinite"]])
def test_a_process_that_outlives_the_command_gets_signals_and_saves(start, bucket, options):
    job = start(*options, wrapper=["sh", "-c", LEAVING_SCRIPT, "sh"]).ready()
    job.wait_for_note(f"waiting for the command's other processes: {job.do('os.getpid()')} (python")
    assert ("for up to 60 s (--linger)" in job.errors) == (not options)
    job.process.terminate()
    assert job.do("take()") == signal.SIGTERM
    job.do("save()")
    assert (job.finish(), stored(bucket)) == (3, CHECKPOINT)
    assert "local disk" not in job.errors


@pytest.mark.parametrize(("helper", "options"), [("setsid", []), ("env", ["--writable=no"])],
                         ids=["daemon", "read-only"])
def test_a_daemon_or_a_mere_reader_does_not_delay_the_unmount(start, work, helper, options):
    job = start("--linger=indefinite", *options, command=["sh", "-c", f"{helper} sleep 900 & echo $! >pid"], cwd=work)
    assert job.finish() == 0
    os.kill(int(Path(work, "pid").read_text()), signal.SIGKILL)  # raises an exception unless it has survived


def test_ctrl_c_waits_for_the_program_without_a_limit_but_not_for_a_background_helper(start, bucket, work):
    launcher = [sys.executable, "-c", "import subprocess, sys; subprocess.Popen(sys.argv[1:]).wait()"]
    wrapper = ["sh", "-c", 'sleep 900 & echo $! >helper; exec "$@"', "sh", *launcher]
    job = start("--linger=0", "--no-forward-signals", wrapper=wrapper, cwd=work).ready()
    os.killpg(job.pid, signal.SIGINT)
    job.wait_for_note("waiting for the command's other processes")
    job.do("save()")
    assert (job.finish(), stored(bucket)) == (-signal.SIGINT, CHECKPOINT)
    os.kill(int(Path(work, "helper").read_text()), signal.SIGKILL)


@pytest.mark.nightly
@pytest.mark.parametrize("options", [["--linger=1"], ["--writable=no"]], ids=["writable", "read-only"])
@pytest.mark.parametrize(("number", "status", "session"), [
    (signal.SIGINT, -signal.SIGINT, ["setsid"]), (signal.SIGHUP, 129, ["setsid"]), (signal.SIGHUP, 129, [])],
    ids=["ctrl-c-daemon", "hang-up-daemon", "hang-up-server"])
def test_a_terminals_signal_ends_the_run_and_spares_its_servers(start, options, number, status, session):
    launcher = [sys.executable, "-c", "import subprocess, sys; subprocess.Popen(sys.argv[1:]).wait()"]
    job = start(*options, wrapper=[*launcher, *session]).ready()
    os.killpg(job.pid, number)
    assert job.process.wait(120) == status
    assert job.do("pending()") == ([] if session else [number])


@pytest.mark.nightly
def test_an_unknown_process_gets_no_signal_and_delays_the_unmount_until_the_limit(start, bucket, work):
    wrapper = ["sh", "-c", 'tail -f /dev/null & echo $! >helper; exec "$@"', "sh"]
    job = start("--linger=1", wrapper=wrapper, cwd=work).ready()
    job.process.terminate()
    assert job.do("take() and save()") == MIB
    assert (job.finish(), stored(bucket)) == (0, CHECKPOINT)
    os.kill(int(Path(work, "helper").read_text()), signal.SIGKILL)  # raises an exception unless it has survived


def test_sigint_ends_the_wait_for_other_processes(start):
    job = start("--linger=indefinite", wrapper=["sh", "-c", LEAVING_SCRIPT, "sh"]).ready()
    job.wait_for_note("waiting for the command's other processes")
    job.process.send_signal(signal.SIGINT)
    assert job.process.wait(120) == 3 and "later files go to the local disk" in job.errors


# ------------------------------------------------------------ the mount point


@pytest.mark.parametrize("option", ["", "--force", "--lazy"])
def test_a_job_may_unmount_by_itself(zc, start, option):
    job = start().ready()
    assert job.do(f"save() and os.system('{zc.binary} umount {option} ' + point)") == 0
    assert not mounts_below(job.point)
    assert job.finish() == 0


@pytest.mark.nightly
def test_a_job_is_recognized_under_any_name_of_the_program(zc, start, work):
    os.symlink(os.path.abspath(zc.binary), f"{work}/zc")
    job = start(prefix=["sh", "-c", 'shift; exec "$0" "$@"', f"{work}/zc"]).ready()
    zc.fails("umount", job.point, words=rf"{job.pid} \(zcache run\)")
    assert job.do(f"os.system('{zc.binary} umount ' + point)") == 0
    assert job.finish() == 0


@pytest.mark.parametrize("options", [[], ["--writable=no"]], ids=["writable", "read-only"])
def test_the_mount_of_an_idle_job_is_busy(zc, start, options):
    job = start(*options, wrapper=["env", "EXPERIMENT=first"]).ready()
    zc.fails("umount", job.point, words=rf"{job.pid} \(zcache run\): the job 'env EXPERIMENT=first")
    assert subprocess.run(["fusermount3", "-u", job.point], check=False).returncode
    assert (job.do("read()"), job.finish()) == (2 * MIB, 0)


@pytest.mark.parametrize(("options", "status"), [([], UNSENT), (["--writable=no"], 0)], ids=["writable", "read-only"])
@pytest.mark.parametrize("command", ["zcache umount --force", "zcache umount --lazy", "fusermount3 -uz"])
def test_a_forced_unmount_fails_a_writable_job(zc, start, command, options, status):
    job = start(*options).ready()
    subprocess.run([*command.replace("zcache", zc.binary).split(), job.point], env=zc.env, check=True)
    assert job.finish() == status
    assert ("was unmounted while the job ran" in job.errors) == bool(status)


def run_in_shell(zc, bucket, work, line, *options):
    """Runs a shell's command line, in which RUN mounts at "m n" and `zcache` is the program under test."""
    run = shlex.join(["zcache", "run", "--cache-dir=cache", f"--log-directory={zc.logs}", *options, bucket.url, "m n"])
    Path(work, "m n").mkdir(exist_ok=True)
    env = {**zc.env, **bucket.env(), "PATH": f"{work}/bin:{zc.env['PATH']}"}
    if not os.path.exists(f"{work}/bin"):
        os.mkdir(f"{work}/bin")
        os.symlink(os.path.abspath(zc.binary), f"{work}/bin/zcache")
    return subprocess.run(["bash", "-o", "pipefail", "-c", line.replace("RUN", run)], env=env, cwd=work, text=True,
                          capture_output=True, check=False, timeout=120)


@pytest.mark.parametrize(("redirection", "expected"), [
    (">FILE", b"out\n"), (">>FILE", b"old\nout\n"), (">FILE 2>&1", b"out\nerr\n"), ("2>FILE", b"err\n"),
    ("12>FILE", b"")])
def test_a_hidden_redirection_is_refused_with_a_command_that_works(zc, bucket, work, redirection, expected):
    name = "it's $x.csv"
    bucket.write({name: b"old\n"})
    redirection = redirection.replace("FILE", shlex.quote(f"m n/{name}"))
    refusal = run_in_shell(zc, bucket, work, f"RUN -- sh -c 'touch ran; echo out; echo err >&2' {redirection}",
                           "--writable")
    assert refusal.returncode == NO_MOUNT and not os.path.exists(f"{work}/ran") and not mounts_below(work)
    [advice] = re.findall(r"^  (zcache run .*)", refusal.stderr + Path(work, "m n", name).read_text(), re.M)
    assert run_in_shell(zc, bucket, work, advice).returncode == 0
    assert stored(bucket, name) == expected


@pytest.mark.nightly
def test_the_advised_command_creates_the_directories_of_its_output(zc, bucket, work):
    line = "mkdir -p 'm n'/{a/b,c}; RUN -- sh -c 'echo out; echo err >&2' >'m n/a/b/out' 2>'m n/c/err'"
    assert run_in_shell(zc, bucket, work, line, "--writable").returncode == NO_MOUNT
    [advice] = re.findall(r"^  (zcache run .*)", Path(work, "m n/c/err").read_text(), re.M)
    assert run_in_shell(zc, bucket, work, advice).returncode == 0
    assert (stored(bucket, "a/b/out"), stored(bucket, "c/err")) == (b"out\n", b"err\n")


@pytest.mark.parametrize(("name", "own", "status"), [("new", 0, UNSENT), ("old", 0, UNSENT), ("new", 3, 3), ("", 0, 0)])
def test_results_in_the_bare_directory_fail_the_job(zc, start, name, own, status):
    """A `tee` in the same pipeline can open its file before the mount."""
    place = zc.place()
    Path(place[0], "d").mkdir()
    Path(place[0], "d/old").write_text("old")
    bare = os.open(place[0], os.O_RDONLY)
    job = start(place=place, wrapper=["sh", "-c", f'"$@"; exit {own}', "sh"]).ready()
    if name:
        with open(os.open(f"d/{name}", os.O_WRONLY | os.O_CREAT | os.O_APPEND, dir_fd=bare), "w") as file:
            file.write("results")
    os.close(bare)
    job.process.stdin.close()
    assert job.process.wait(120) == status
    assert re.findall(r"1 file went to the local disk.*\n  d/(.*)", job.errors) == [name] * bool(name)


@pytest.mark.parametrize(("redirection", "options"), [("<", ["--writable"]), (">", [])], ids=["input", "read-only"])
def test_a_harmless_descriptor_of_a_hidden_file_is_accepted(zc, bucket, work, redirection, options):
    result = run_in_shell(zc, bucket, work, f"touch 'm n/f'; RUN -- echo results {redirection}'m n/f'", *options)
    assert result.returncode == 0, result.stderr


@pytest.mark.needs("root")
def test_a_killed_daemon_fails_the_job_although_a_keeper_runs(keeper, start):  # noqa: F811
    keeper()
    job = start().ready()
    assert job.status()["crash_recovery"].startswith("off")
    os.kill(job.status()["pid"], signal.SIGKILL)
    assert job.finish() == UNSENT
    assert "has crashed or was killed" in job.errors


@pytest.mark.parametrize("upgraded", [False, True])
def test_the_daemon_of_a_killed_run_uploads_and_exits(zc, start, bucket, upgraded):
    job = start().ready()
    if upgraded:
        zc.ok("upgrade", "--program", zc.binary, job.point)
    processes = job.status()["pid"], job.do("os.getpid()")
    job.do("save('last.tmp')")
    job.process.kill()
    wait_for(lambda: not any(map(alive, processes)))
    assert (job.finish(), stored(bucket, "last.tmp")) == (-signal.SIGKILL, CHECKPOINT)


@pytest.mark.parametrize(("cache", "epochs", "advises"), [("8MiB", 3, True), ("8MiB", 1, False), ("64MiB", 3, False)])
def test_the_summary_names_a_cache_that_was_too_small(start, bucket, cache, epochs, advises):
    bucket.write({f"data/{number}": os.urandom(256 << 10) for number in range(64)})
    job = start("--cache-size", cache, "--prefetch=off").ready()
    job.do(f"sum(read(f'data/{{number % 64}}') for number in range({64 * epochs}))")
    assert job.finish() == 0 and ("raise --cache-size" in job.errors) == advises


def test_the_summary_names_a_limit_for_which_the_job_has_waited(zc):
    """Eight readers share one connection, on which each download takes two seconds."""
    point, cache = zc.place()
    with OddStore({str(number): b"x" for number in range(8)}) as store:
        answer = store.answer
        store.answer = lambda request: time.sleep(2 * bool(request.key)) or answer(request)
        result = zc.ok("run", "--cache-dir", cache, "--max-connections", "1", "--frozen", "s3://bucket", point, "--",
                       "sh", "-c", 'for file in "$0"/*; do cat "$file" & done; wait', point, env=store.env())
    assert "raise --max-connections" in result.stderr.splitlines()[-1]


# ------------------------------------------------------------ deployments


def test_an_upgrade_keeps_the_protection_and_the_counters(zc, start, bucket):
    job = start("--prefetch=off").ready()
    job.do("read() + save('first.pt')")
    before = job.status()
    zc.ok("upgrade", "--program", zc.binary, job.point)
    daemon = job.status()["pid"]
    assert daemon != before["pid"]
    job.signal(signal.SIGTERM, daemon)
    job.do("save('last.tmp')")  # Only the unmount uploads it.
    assert (job.finish(), stored(bucket, "last.tmp")) == (0, CHECKPOINT)
    transferred, waited = job.errors.splitlines()[-2:]
    assert transferred == "zcache: downloaded 2.0 MiB, uploaded 2.0 MiB"
    assert waited.startswith(f"zcache: the job waited {before['waits']['store']['elapsed_s']:.1f} s for the store")


@pytest.mark.parametrize(("ending", "expected"), [("success", 0), ("failure", 3), ("refusal", UNSENT)])
@pytest.mark.parametrize("builds", ["old-new", "old-new-old", "new-old", "new-old-new"])
def test_a_jobs_mount_changes_between_a_release_and_this_build(zc, start, bucket, builds, ending, expected):
    """The first build remains the supervisor of the daemons of the others."""
    binaries = [{"old": release_binary(PREVIOUS), "new": zc.binary}[build] for build in builds.split("-")]
    supervisor = copy.copy(zc)
    supervisor.binary = binaries[0]
    job = start(zc=supervisor, logs=False).ready()
    job.do("(log := os.open(point + '/log', os.O_WRONLY | os.O_CREAT))")
    for step, binary in enumerate(binaries):
        if step:
            zc.ok("upgrade", "--program", binary, job.point)
        daemon = job.status()["pid"]
        assert os.path.samefile(f"/proc/{daemon}/exe", binary)
        job.signal(signal.SIGTERM, daemon)
        os.kill(job.pid, signal.SIGTERM)
        assert job.do("take()") == signal.SIGTERM
        assert job.do(f"[read(), save('{step}.pt'), os.write(log, b'{step}')]") == [2 * MIB, MIB, 1]
    job.do("os.close(log)")
    reject_uploads(bucket, DENIED if ending == "refusal" else None)
    job.do("save('last.tmp')")  # Only the unmount uploads it.
    if ending == "failure":
        print("sys.exit(3)", file=job.process.stdin, flush=True)
    assert job.finish() == expected
    if ending == "refusal":
        assert stored(bucket, "last.tmp") is None
        follow_remedy(job, bucket)
    assert stored(bucket, "log") == b"012"[:len(binaries)]
    for name in "last.tmp", *(f"{step}.pt" for step in range(len(binaries))):
        assert stored(bucket, name) == CHECKPOINT, name


@pytest.mark.needs("root")
def test_as_process_1_it_forwards_signals_reaps_orphans_and_allows_upgrades(zc, start, bucket):
    job = start(prefix=["unshare", "--pid", "--fork", "--kill-child", "--mount-proc"]).ready()
    [init] = children(job.pid)
    assert job.do("os.getppid()") == 1
    upgrade = shlex.join([zc.binary, "upgrade", "--program", zc.binary, job.point])
    assert job.do(f"os.system({f'true & true & exec {upgrade} >&2'!r})") == 0
    wait_for(lambda: len(children(init)) == 2)
    os.kill(init, signal.SIGTERM)
    assert job.do("take()") == signal.SIGTERM
    job.do("save('last.tmp')")
    assert (job.finish(), stored(bucket, "last.tmp"), os.listdir(job.cache)) == (0, CHECKPOINT, [])


@pytest.mark.needs("root")
@pytest.mark.parametrize("upgraded", [False, True])
def test_in_a_container_the_daemons_warnings_go_to_standard_error(zc, start, bucket, upgraded):
    job = start("--write-back", prefix=["unshare", "--pid", "--fork", "--kill-child", "--mount-proc"],
                logs=False).ready()
    if upgraded:
        assert job.do(f"os.system('{zc.binary} upgrade --program {zc.binary} >&2 ' + point)") == 0
    reject_uploads(bucket, DENIED)
    job.do("save()")
    wait_for(lambda: re.search(r"Z (warn|error) .*last.pt", job.errors))
    assert job.finish() == UNSENT and "warnings are lost" not in job.errors


@pytest.mark.needs("root", "mtab")
def test_an_ordinary_user_runs_a_job(open_place, start, bucket):  # noqa: F811
    place = open_place.place()
    for path in *place, open_place.logs:
        shutil.chown(path, USER, USER)
    script = f"""
        mknod -m 666 "$0" c 10 229; mount --bind "$0" /dev/fuse
        {shlex.join(AS_USER)} "$@"
        ! grep -F {shlex.quote(place[0])} /proc/self/mounts"""
    job = start("--linger=0", zc=open_place, place=place, command=["/usr/bin/python3", "-ISc", JOB, place[0]],
                prefix=["unshare", "-m", "sh", "-ec", script, f"{open_place.work}/fuse"])
    assert job.ready().do("os.getuid()") == USER
    [daemon] = set(children(job.do("os.getppid()"))) - {job.do("os.getpid()")}
    job.signal(signal.SIGTERM, daemon)
    job.do("save('last.tmp')")
    finish_despite_leftover(job)
    assert stored(bucket, "last.tmp") == CHECKPOINT


@pytest.mark.parametrize("drains", [False, True])
def test_jobs_share_their_caches_in_a_cluster(zc, start, work, drains):
    key = Path(work, "key")
    key.touch(0o600)
    key.write_bytes(base64.b64encode(os.urandom(32)))
    addresses = [f"127.0.0.{host}:{free_port()}" for host in (2, 3)]
    options = ["--cluster-key", key, "--join", addresses[0], "--log-level=info", *["--drain-time=60s"] * drains]
    jobs = [start("--bind", address, *options).ready() for address in addresses]
    Nodes.meet(*jobs)
    jobs[0].do("save()")
    assert jobs[1].do("read('last.pt')") == MIB
    assert jobs[0].finish() == 0
    wait_for(lambda: jobs[1].status()["cluster"]["nodes"] == 1)
    assert "healthy" in (text := zc.ok("status", jobs[1].point).stdout) and "reachable" not in text
    assert jobs[1].finish() == 0
    assert "1.0 MiB from other nodes" in jobs[1].errors
    assert ("draining for" in zc.log_tail()) == drains


@pytest.mark.needs("root")
def test_the_example_of_the_guide_works(zc, bucket, work):
    bucket.write({"imagenet/sample": b"sample"})
    Path(work, "train.py").write_text("import shutil, sys; shutil.copy(sys.argv[1] + '/sample', sys.argv[3])")
    blocks = Guide("mounting", {"my-bucket": bucket.name}).blocks("commands")
    [example] = [block for block in blocks if block.startswith("zcache run")]
    run_commands(zc, example, bucket.env())
    assert stored(bucket, "runs/sample") == b"sample"


def test_the_short_help_of_mount_shows_the_same_sources(zc):
    [arguments] = re.findall(r"^zcache run (.*) \\$", Guide("mounting").text, re.M)
    assert arguments in re.sub(r"\\\n +", "", zc.ok("mount", "-h").stdout)


@pytest.mark.parametrize("ending, status", [("os._exit(0)", 0), ("os.kill(os.getpid(), 9)", -9)], ids=["exit", "kill"])
def test_the_prefetch_of_a_job_ends_with_it(zc, start, ending, status):
    """The job never opens its sample, for which `zcache warm --follow` would wait a minute."""
    place = zc.place()
    script = (f"import os, sys; sys.path.insert(0, '{ROOT}/python/src'); import zcache\n"
              f"sampler = zcache.follow([0], ['{place[0]}/sample'], '{zc.binary}')\n"
              f"list(sampler); print('ready', flush=True); sys.stdin.read(); {ending}")
    job = start("--linger=30s", place=place, command=[sys.executable, "-IB", "-c", script]).ready()
    wait_for(lambda: job.status()["cache"]["complete"] == 1)
    assert job.finish() in (status, 128 - status)
    assert "--linger sets" not in job.errors
