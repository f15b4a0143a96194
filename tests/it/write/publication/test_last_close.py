# SPDX-License-Identifier: Apache-2.0
"""Which close(2) publishes a file: the last one of the process that opened it, or of the last process that writes it.
Until then the store shows the previous version or nothing, whatever children the writer starts, and even if it is
killed. The tests also show what changes when the daemon runs in a PID namespace of its own, and cannot see writers."""

import contextlib
import errno
import os
import signal
import subprocess
import sys

import pytest
from support.fragments import drop_fragments
from support.idle_clock import let_timers_run
from support.sources import Source
from support.zcache import wait_for

GOOD, HALF, REST = b"the good checkpoint", b"half", b" and the rest"

# Each job writes HALF over the file at `path` through `f`, and does something else in the middle.
START = "f = open(path, 'wb', buffering=0); f.write(HALF)\n"
JOBS = {
    "only writes": START,
    "runs a child": START + "subprocess.run(['true'])",
    "closes a duplicate": START + "os.close(os.dup(f.fileno()))",
    "keeps a second handle": START + "g = open(path, 'r+b')",
    "keeps many handles": START + "more = [open(path, 'ab') for _ in range(40)]",
    "closes a second handle": START + "open(path, 'ab').close()",
    "closes a second handle after a child": START + "subprocess.run(['true']); open(path, 'ab').close()",
    "opens it twice and closes the first": "g = open(path, 'wb')\n" + START + "g.close()",
    "goes on through a second handle": "g = open(path, 'wb'); f = open(path, 'r+b', buffering=0); g.close()\n"
                                       "f.write(HALF)",
    "holds a lock file handle": "lock = open(path, 'r+b')\n" + START + "subprocess.run(['true'])",
    "has a child open and close it": START + "subprocess.run(['sh', '-c', ': >> \"$0\"', path])",
    "truncates it by name": START + "os.truncate(path, len(HALF))",
    "has a worker that outlives it": START + "r, w = os.pipe()\n"
                                             "if os.fork() == 0: os.close(w); os.read(r, 1); os._exit(0)",
}
PROGRAM = """
import os, subprocess, sys
path, HALF, REST = sys.argv[1], b"half", b" and the rest"
{}
print("halfway", flush=True)
sys.stdin.readline()
f.write(REST)
for handle in globals().get("more", []) + [globals().get("g", f), f]:
    handle.close()
print("closed", flush=True)
sys.stdin.readline()
"""


class Store:
    """A directory source with a good version of each file."""

    def __init__(self, work, names):
        self.path = os.path.join(work, "store")
        os.mkdir(self.path)
        self.url = f"file://{self.path}"
        for name in names:
            self.put(name, GOOD)

    def put(self, name, data):
        with open(os.path.join(self.path, name), "wb") as f:
            f.write(data)

    def get(self, name):
        with open(os.path.join(self.path, name), "rb") as f:
            return f.read()


def start_job(mount, name):
    job = subprocess.Popen([sys.executable, "-Sc", PROGRAM.format(JOBS[name]), mount.join(name)],
                           stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)
    assert job.stdout.readline() == b"halfway\n", name
    return job


def finish_job(job):
    job.stdin.write(b"\n")
    assert job.stdout.readline() == b"closed\n"


def drop_quarantined(mount):
    """Waits until all writers and uploads have ended, drops the quarantined files, and returns their names."""
    return sorted(map(os.path.basename, drop_fragments(mount)))


@pytest.mark.sanitized
@pytest.mark.parametrize("how", [signal.SIGKILL, signal.SIGABRT], ids=["killed", "crashed"])
def test_a_killed_job_leaves_the_good_file(zc, work, how):
    store = Store(work, JOBS)
    mount = zc.mount(store.url, "--writable")
    for name in JOBS:
        job = start_job(mount, name)
        job.send_signal(how)
        job.communicate()
    quarantined = drop_quarantined(mount)
    assert {name: store.get(name) for name in JOBS} == dict.fromkeys(JOBS, GOOD)
    assert quarantined == sorted(JOBS)


@pytest.mark.sanitized
def test_the_last_close_of_a_job_publishes(zc, work):
    store = Store(work, JOBS)
    mount = zc.mount(store.url, "--writable")
    seen = {}
    for name in JOBS:
        with start_job(mount, name) as job:
            halfway = store.get(name)
            finish_job(job)
            seen[name] = halfway, store.get(name)
    assert seen == dict.fromkeys(JOBS, (GOOD, HALF + REST))
    assert mount.status()["fuse"]["hidden_closes"] == 0


def test_after_an_upgrade_a_finished_job_publishes_and_a_killed_one_does_not(zc, work):
    killed, finished = "closes a second handle", "keeps a second handle"
    store = Store(work, [killed, finished])
    mount = zc.mount(store.url, "--writable")
    with start_job(mount, killed) as first, start_job(mount, finished) as second:
        zc.ok("upgrade", "--program", zc.binary, mount)
        assert mount.status()["taken_over"] == 1
        mount.pid = mount.status()["pid"]
        first.kill()
        finish_job(second)
    assert drop_quarantined(mount) == [killed]
    assert (store.get(killed), store.get(finished)) == (GOOD, HALF + REST)


# Shell scripts that redirect to the file $0 -> its content afterwards. The shell outlives the killed command.
KILLS_ITSELF = "sh -c 'printf half; kill -9 $$'"
REDIRECTIONS = {
    f'{KILLS_ITSELF} > "$0"; true': GOOD,
    f'exec 3> "$0"; {KILLS_ITSELF} >&3; exec 3>&-': GOOD,
    f'{{ {KILLS_ITSELF}; printf " and the rest"; }} > "$0" 2> /dev/null': HALF + REST,  # a log that goes on
}


@pytest.mark.parametrize("shell", ["dash", "bash"])
def test_a_shell_does_not_publish_the_output_of_a_killed_command(zc, work, shell):
    names = {script: f"f{i}" for i, script in enumerate(REDIRECTIONS)}
    store = Store(work, names.values())
    mount = zc.mount(store.url, "--writable")
    for script, name in names.items():
        subprocess.run([shell, "-c", script, mount.join(name)], check=False, capture_output=True)
    drop_quarantined(mount)
    assert {script: store.get(name) for script, name in names.items()} == REDIRECTIONS


@pytest.mark.parametrize("pid_namespace", [False, True], ids=["visible", "hidden"])
@pytest.mark.parametrize("shell", ["dash", "bash"])
def test_a_redirection_publishes_no_empty_file(zc, work, shell, pid_namespace):
    store = Store(work, ["f", "emptied"])
    zc.pid_namespace = pid_namespace
    mount = zc.mount(store.url, "--writable")
    script = """printf %s "$1" > "$0/f"; sh -c 'echo running >&2; read line; printf half' > "$0/f"; : > "$0/emptied" """
    with subprocess.Popen([shell, "-c", script, mount.path, "first"], stdin=subprocess.PIPE,
                          stderr=subprocess.PIPE) as command:
        assert command.stderr.readline() == b"running\n"
        assert store.get("f") == b"first"
    assert store.get("f") == HALF
    wait_for(lambda: store.get("emptied") == b"", 60 if pid_namespace else 0)


# What else the appending process has open, as a function of the same file on this mount and on another one.
OTHER_DESCRIPTORS = {
    "the file on another mount": lambda here, there: open(there, "ab"),  # noqa: SIM115
    "the file for reading": lambda here, there: open(here, "rb"),  # noqa: SIM115
    "another handle of the file": lambda here, there: open(here, "ab"),  # noqa: SIM115
}


@pytest.mark.parametrize("pid_namespace", [False, True], ids=["visible", "hidden"])
def test_other_descriptors_do_not_hide_a_refused_upload(zc, work, pid_namespace):
    store = Store(work, OTHER_DESCRIPTORS)
    zc.pid_namespace = pid_namespace
    here, there = (zc.mount(store.url, "--writable") for _ in range(2))
    results = {}
    for name, open_other in OTHER_DESCRIPTORS.items():
        fd = os.open(here.join(name), os.O_WRONLY | os.O_APPEND)
        other = open_other(here.join(name), there.join(name))
        os.write(fd, b"a line")
        store.put(name, b"changed by another machine")
        for close in lambda fd=fd: os.close(fd), other.close:
            try:
                close()
                results.setdefault(name, 0)
            except OSError as e:
                results.setdefault(name, e.errno)
    drop_quarantined(here)
    assert results == dict.fromkeys(OTHER_DESCRIPTORS, errno.ESTALE)


def test_the_last_close_publishes_even_if_the_daemon_cannot_see_the_job(zc, work):
    """FUSE itself shows other handles, and which process wrote. It shows neither duplicates nor kills."""
    # With a second handle open beforehand, writes go through the page cache, and FUSE does not say who made them.
    names = [name for name in JOBS if name not in ("closes a duplicate", "holds a lock file handle")]
    store = Store(work, names)
    zc.pid_namespace = True
    mount = zc.mount(store.url, "--writable")
    seen = {}
    for name in names:
        with start_job(mount, name) as job:
            halfway = store.get(name)
            finish_job(job)
            seen[name] = halfway, store.get(name)
    assert seen == dict.fromkeys(names, (GOOD, HALF + REST))
    assert mount.status()["fuse"]["hidden_closes"] >= len(names)


COST = "the incomplete file replaces the good one"
# How the daemon is started -> the remedy that the messages name
DEPLOYMENTS = {
    "host": ([], None),
    "PID namespace": (["unshare", "--pid", "--fork"], "hostPID: true"),
    "no CAP_SYS_PTRACE": (["setpriv", "--bounding-set=-sys_ptrace"], "--cap-add SYS_PTRACE"),
}


@pytest.mark.parametrize("writable", [["--writable"], []], ids=["writable", "read-only"])
@pytest.mark.parametrize("deployment", DEPLOYMENTS)
def test_mount_status_and_doctor_say_what_hidden_writers_cost(zc, work, deployment, writable):
    prefix, remedy = DEPLOYMENTS[deployment]
    store = Store(work, [])
    zc.pid_namespace = deployment == "PID namespace"
    mount = zc.mount(store.url, *writable, foreground=True, prefix=[] if zc.pid_namespace else prefix)
    with open(os.path.join(zc.logs, "foreground"), encoding="utf-8") as f:
        messages = {"mount": f.read(), "status": zc.ok("status", mount).stdout,
                    "doctor": zc.run("doctor", *writable, store.url, prefix=prefix).stdout}
    for command, text in messages.items():
        words = " ".join(text.split())
        if remedy and writable:
            assert COST in words and remedy in words, command
        else:
            assert COST not in words, command


# ------------------------------------------------------------------ new files

FIRST_HALF, SECOND_HALF = b"a" * 300_000, b"b" * 300_000

# Actions of a process that has written half of a file. None of them may upload that half.
HELPERS = {
    "runs another program": "subprocess.run(['true'])",
    "lets it inherit the file": "subprocess.run(['sh', '-c', ':'], pass_fds=[f.fileno()])",
    "forks a worker that ends": "if fork() == 0: os._exit(0)\nos.wait()",
    "forks a worker that closes the file": "if fork() == 0: f.close(); os._exit(0)\nos.wait()",
    "forks a worker in a thread": "thread(lambda: os._exit(0) if fork() == 0 else os.wait())",
    "opened it in a thread that has ended": "f.close(); os.unlink(path)\n"
                                            "f = thread(lambda: open(path, 'wb', buffering=0))\n"
                                            "f.write(FIRST_HALF); subprocess.run(['true'])",
    "closes a duplicate": "os.close(os.dup(f.fileno()))",
}
# Actions that must upload that half.
CLOSERS = {
    "closes it": "f.close()",
    "closes it in a thread": "thread(f.close)",
    "syncs it": "os.fsync(f.fileno())",
    "left it to a worker, which closes it":
        "r, w = os.pipe()\nif fork() == 0: os.read(r, 1); f.close(); os._exit(0)\n"
        "f.close(); os.write(w, b'x'); os.wait()",
    "reads it still, and left writing to a worker":
        "r, w = os.pipe(); g = open(path, 'rb')\nif fork() == 0: os.read(r, 1); f.close(); os._exit(0)\n"
        "f.close(); os.write(w, b'x'); os.wait()",
}
PAUSING_WRITER = """
import os, subprocess, sys, threading
from os import fork
FIRST_HALF, SECOND_HALF = b"a" * 300_000, b"b" * 300_000
path = sys.argv[1]
def thread(run):
    got = []
    t = threading.Thread(target=lambda: got.append(run()))
    t.start()
    t.join()
    return got[0]
f = open(path, "wb", buffering=0)
f.write(FIRST_HALF)
{}
print("now", flush=True)
sys.stdin.readline()
if not f.closed:
    f.write(SECOND_HALF)
    f.close()
"""


@pytest.fixture(scope="module", params=["file", "versitygw"])
def source(request, base):
    made = Source(request.param, os.path.join(base, "closes-" + request.param), None)
    yield made
    made.stop()


@contextlib.contextmanager
def programs(mount, table):
    """Starts one process per table entry, and lets each pause after its action. Yields {action: file name}."""
    started = {}
    for n, (what, body) in enumerate(table.items()):
        started[what] = f"f{n}", subprocess.Popen(
            [sys.executable, "-c", PAUSING_WRITER.format(body), mount.join(f"f{n}")],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    for what, (_, program) in started.items():
        assert program.stdout.readline() == "now\n", what
    yield {what: name for what, (name, _) in started.items()}
    for what, (_, program) in started.items():
        program.communicate("\n", timeout=60)
        assert program.returncode == 0, what


def stored(place, name):
    try:
        return place.get(name)
    except Exception:  # as each kind of store says that there is none  pylint: disable=broad-except
        return None


@pytest.mark.in_default
@pytest.mark.parametrize("options", [(), ("--write-back",)], ids=["", "write-back"])
def test_the_closes_of_children_and_of_duplicates_publish_nothing(zc, source, options):
    place = source.place()
    mount = place.mount(zc, "--writable", *options)
    with programs(mount, HELPERS) as names:
        let_timers_run(0.5)
        assert {what: bool(stored(place, name)) for what, name in names.items()} == dict.fromkeys(names, False)
    for what, name in names.items():
        wait_for(lambda n=name: stored(place, n) == FIRST_HALF + SECOND_HALF, 20, message=what)


@pytest.mark.in_default
@pytest.mark.pidns("always")
def test_the_last_writers_close_or_an_fsync_publishes_a_new_file(zc, source):
    place = source.place()
    mount = place.mount(zc, "--writable")
    with programs(mount, CLOSERS) as names:
        assert {what: stored(place, name) == FIRST_HALF for what, name in names.items()} == dict.fromkeys(names, True)
