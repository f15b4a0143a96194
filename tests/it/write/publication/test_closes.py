# SPDX-License-Identifier: Apache-2.0
"""Tests of which close(2) uploads a new file: the last close of the process that opened it, or of the last process that
writes it. The store shows nothing of a checkpoint while it is being written, whatever child processes the writer
starts."""

import contextlib
import os
import subprocess
import sys
import time

import pytest
from support.sources import Source
from support.zcache import wait_for

pytestmark = [pytest.mark.pidns("full"), pytest.mark.in_default]

HALF, REST = b"a" * 300_000, b"b" * 300_000

# Actions of a process that has written half of a file. None of them may upload that half.
HELPERS = {
    "runs another program": "subprocess.run(['true'])",
    "lets it inherit the file": "subprocess.run(['sh', '-c', ':'], pass_fds=[f.fileno()])",
    "forks a worker that ends": "if fork() == 0: os._exit(0)\nos.wait()",
    "forks a worker that closes the file": "if fork() == 0: f.close(); os._exit(0)\nos.wait()",
    "forks a worker in a thread": "thread(lambda: os._exit(0) if fork() == 0 else os.wait())",
    "opened it in a thread that has ended": "f.close(); os.unlink(path)\n"
                                            "f = thread(lambda: open(path, 'wb', buffering=0))\n"
                                            "f.write(HALF); subprocess.run(['true'])",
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
PROGRAM = """
import os, subprocess, sys, threading
from os import fork
HALF, REST = b"a" * 300_000, b"b" * 300_000
path = sys.argv[1]
def thread(run):
    got = []
    t = threading.Thread(target=lambda: got.append(run()))
    t.start()
    t.join()
    return got[0]
f = open(path, "wb", buffering=0)
f.write(HALF)
{}
print("now", flush=True)
sys.stdin.readline()
if not f.closed:
    f.write(REST)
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
        started[what] = f"f{n}", subprocess.Popen([sys.executable, "-c", PROGRAM.format(body), mount.join(f"f{n}")],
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


@pytest.mark.pidns("never")  # only /proc shows this
@pytest.mark.parametrize("options", [(), ("--write-back",)], ids=["", "write-back"])
def test_helpers_send_nothing(zc, source, options):
    place = source.place()
    mount = place.mount(zc, "--writable", *options)
    with programs(mount, HELPERS) as names:
        time.sleep(0.5)
        assert {what: bool(stored(place, name)) for what, name in names.items()} == dict.fromkeys(names, False)
    for what, name in names.items():
        wait_for(lambda n=name: stored(place, n) == HALF + REST, 20, message=what)


@pytest.mark.pidns("always")
def test_the_last_writer_sends(zc, source):
    place = source.place()
    mount = place.mount(zc, "--writable")
    with programs(mount, CLOSERS) as names:
        assert {what: stored(place, name) == HALF for what, name in names.items()} == dict.fromkeys(names, True)
