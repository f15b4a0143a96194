# SPDX-License-Identifier: Apache-2.0
"""A test that hangs fails at its time limit, with its stack and the daemon's log, and leaves no process behind."""

import json
import re

import pytest
from support.tiny_project import TinyProject
from support.zcache import alive

pytestmark = pytest.mark.needs("fuse", "network")

# Each test shortens its limit just before it hangs, so that a slow machine does not expire it earlier.
HELPERS = """
import ctypes, json, mmap, os, pathlib, subprocess, time
from servers.s3 import freeze
from support import time_limit

@pytest.fixture
def source(work):
    os.mkdir(work + "/source")
    pathlib.Path(work, "source/f").write_bytes(bytes(20 << 20))
    return "file://" + work + "/source"

@pytest.fixture
def mount(zc, source):
    return zc.mount(source, "--passthrough", "off", "--log-level", "info")

def hang(pid):
    with open("pids", "a") as pids:
        print(pid, file=pids)
    freeze(pid)
    time_limit.start(1)
"""
HANGS = """
def test_read(mount):
    hang(mount.pid)
    mount.read("f")

def test_page_fault(mount):
    with open(mount.join("f"), "rb") as f, mmap.mmap(f.fileno(), 0, access=mmap.ACCESS_COPY) as mapping:
        copy = ctypes.CDLL(None).memfd_create(b"copy", 0)
        hang(mount.pid)
        # Like a slice, this keeps the interpreter lock. A slice would die of SIGBUS when the daemon is killed.
        ctypes.PyDLL(None).write(copy, ctypes.byref(ctypes.c_char.from_buffer(mapping)), len(mapping))

def test_daemon_of_a_command_line_with_an_empty_environment(zc, source):
    point, cache = zc.place()
    zc.ok("mount", "--cache-dir", cache, "--log-directory", zc.logs, "--log-level", "info", source, point,
          prefix=["env", "-i"])
    hang(json.loads(zc.ok("status", "--json", point).stdout)["pid"])
    subprocess.run(["cat", point + "/f"], stdout=subprocess.DEVNULL, check=True)

@pytest.fixture
def hung_setup(mount):
    hang(mount.pid)
    mount.read("f")

def test_setup(hung_setup):
    pass

@pytest.fixture
def hung_teardown(mount):
    yield
    hang(mount.pid)
    mount.read("f")

def test_teardown(hung_teardown):
    pass

def test_that_ignores_the_error(mount):
    hang(mount.pid)
    try:
        mount.read("f")
    except BaseException:
        pass
"""
SHARED_SERVER = """
def test_server(stores):
    stores.get("versitygw").client().list_buckets()
"""


def failures_in(lines):
    """Returns the text that was printed for the first failed phase of each test."""
    found = {}
    for name, text in re.findall(r"^FAILED \S+::(\w+) (.*?)(?=^FAILED |\Z)", "\n".join(lines), re.M | re.S):
        found.setdefault(name, text)
    return found


def run(zc, tests, options=""):
    project = TinyProject(zc.work, HELPERS + tests)
    project.env.update(ZCACHE=zc.binary, ZCACHE_IT_DIR=zc.work, PYTEST_ADDOPTS=options)
    status, lines = project.run("scripts/test")
    assert status == 1
    pids = (project / "pids").read_text().split() if (project / "pids").exists() else []
    assert not [pid for pid in pids if alive(pid)]
    return project, lines


@pytest.mark.in_gate
def test_each_hang_in_a_mount_fails_only_its_test(zc):
    project, lines = run(zc, SHARED_SERVER.replace("test_server", "test_before") + HANGS + SHARED_SERVER)
    failures = failures_in(lines)
    assert list(failures) == re.findall(r"def (test_\w+)", HANGS) and lines[-1] == "4 passed, 6 failed"
    for (name, text), pid in zip(failures.items(), (project / "pids").read_text().split(), strict=True):
        function = name.replace("test_setup", "hung_setup").replace("test_teardown", "hung_teardown")
        assert "time limit of 1 s" in text and re.search(rf'test_tiny.py", line \d+ in {function}\n', text), name
        assert f"    {pid} zcache: state T" in text and "/source is mounted at" in text, name


@pytest.mark.in_gate
def test_a_marker_sets_the_limit_and_a_failed_test_keeps_one_for_its_teardown(zc):
    project, _ = run(zc, """
@pytest.mark.timeout(1, func_only=True)
def test_marker():
    time.sleep(3000)

@pytest.fixture
def endless_teardown():
    yield
    time.sleep(3000)

@pytest.mark.timeout(2, func_only=True)
def test_failure(endless_teardown):
    assert False
""", "--timeout=0")
    records = map(json.loads, (project / "build-test-logs/reports/it-default.jsonl").read_text().splitlines())
    reasons = [record["reason"].splitlines()[0] for record in records if record["event"] == "failed"]
    assert reasons[0].endswith("time limit of 1 s") and reasons[-1].endswith("time limit of 2 s")


@pytest.mark.in_gate
def test_the_reader_of_the_output_survives_the_limit(work):
    """With a process substitution, it is a child of the runner."""
    project = TinyProject(work, "@pytest.mark.timeout(1, func_only=True)\ndef test_it():\n    while True:\n"
                          "        pass\n")
    _, lines = project.run("bash -c 'exec scripts/test exec python3 -m pytest tests/it > >(cat)'")
    assert " 1 failed " in lines[-1]


def test_a_test_that_cannot_be_interrupted_loses_its_worker(zc):
    _, lines = run(zc, """
def test_that_ignores_signals():
    import signal
    signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
    time_limit.start(1)
    time.sleep(3000)
""")
    assert lines[-2].endswith("::test_that_ignores_signals")
    assert re.search(r'cannot be interrupted.*line \d+ in test_that_ignores_signals', "\n".join(lines), re.S)
