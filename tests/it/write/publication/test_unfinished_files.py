# SPDX-License-Identifier: Apache-2.0
"""Tests of files that are still being written: which of them reach the store, how much cache space they take, and what
happens when the daemon or the writer is stopped."""

import contextlib
import ctypes
import json
import mmap
import os
import signal
import subprocess
import sys

import pytest
from support.data import MIB, make_bytes
from support.sources import Source
from support.zcache import alive, wait_for


@pytest.fixture(scope="module")
def source(base):
    made = Source("versitygw", os.path.join(base, "unfinished"), None)
    yield made
    made.stop()


@pytest.fixture
def place(source):
    return source.place()


def contents(place):
    return {name: place.get(name) for name in place.source.stores[""].names(place.name)}


# name -> (open flags, the content in the store beforehand)
LOGS = {"new log": (os.O_APPEND, None), "old log": (os.O_APPEND, b"good")}
OTHERS = {"new": (os.O_TRUNC, None), "replaced": (os.O_TRUNC, b"good"), "in place": (0, b"good"),
          "replaced by appends": (os.O_TRUNC | os.O_APPEND, b"good"), "download.incomplete": (os.O_APPEND, None)}
BEFORE = {name: old for name, (_, old) in (LOGS | OTHERS).items() if old}
WITH_LOGS = BEFORE | {"new log": b"ha", "old log": b"goodha"}
# Writes to each file, and keeps it open. It is a separate process, because the children of the test would close
# inherited descriptors.
WRITER = """
import json, os, sys
for path, flags in json.loads(sys.argv[1]).items():
    os.write(os.open(path, os.O_WRONLY | os.O_CREAT | flags), b"ha")
print(flush=True)
sys.stdin.read()
"""


@contextlib.contextmanager
def half_written(m):
    files = {m.join(name): flags for name, (flags, _) in (LOGS | OTHERS).items()}
    with subprocess.Popen([sys.executable, "-c", WRITER, json.dumps(files)], stdin=subprocess.PIPE,
                          stdout=subprocess.PIPE) as writer:
        assert writer.stdout.readline() == b"\n"
        yield


def test_only_logs_are_uploaded_while_they_are_open(zc, place):
    place.fill(lambda _: BEFORE)
    m = place.mount(zc, "--writable")
    with half_written(m):
        wait_for(lambda: m.status()["stage"]["commits"] >= len(LOGS), 90, 0.5)
        assert m.status()["stage"]["unsent"] == len(OTHERS)
        assert contents(place) == WITH_LOGS


STOPS = {
    "SIGTERM": lambda m: os.kill(m.pid, signal.SIGTERM),
    "forced": lambda m: m.zc.run("umount", "--force", m.path),
    # The command fails if the daemon notices the abort and unmounts first.
    "aborted": lambda m: subprocess.run(["umount", "--force", "--lazy", m.path], check=False),
}


@pytest.mark.in_default
@pytest.mark.parametrize("stop, options", [*((stop, ()) for stop in STOPS), ("SIGTERM", ("--write-back",))])
def test_a_stopped_mount_quarantines_open_files(zc, place, stop, options):
    place.fill(lambda _: BEFORE)
    m = place.mount(zc, "--writable", *options)
    with half_written(m):
        STOPS[stop](m)
        wait_for(lambda: not alive(m.pid))
    m.over = True
    assert contents(place) == WITH_LOGS
    again = place.mount(zc, "--writable", *options, point=m.path, cache=m.cache)
    kept = json.loads(zc.ok("staged", "list", "--json", again).stdout)["files"]
    assert sorted(file["path"] for file in kept) == sorted(OTHERS)
    for file in kept:
        zc.ok("staged", "drop", again, file["id"])
    assert again.umount().returncode == 0
    assert contents(place) == WITH_LOGS


def test_a_lazy_unmount_lets_writers_finish(zc, place):
    place.put("f", b"good")
    m = place.mount(zc, "--writable")
    with open(m.join("f"), "wb", buffering=0) as f:
        f.write(b"half")
        subprocess.run(["umount", "--lazy", m.path], check=True)
        assert place.get("f") == b"good"
        f.write(b" and the rest")
    m.ended()
    assert place.get("f") == b"half and the rest"


# ------------------------------------------------------------ A writer is killed while the store hangs

WAITER = """
import os, signal, sys
signal.signal(signal.SIGUSR1, lambda *_: None)
fds = [os.open(f"{sys.argv[1]}{i}", os.O_WRONLY | os.O_CREAT) for i in range(3)]
for fd in fds:
    os.write(fd, b"a line\\n")
print(flush=True)
input()
print(flush=True)
{"close": os.close, "fsync": os.fsync, "sleep": lambda _: input()}[sys.argv[2]](fds[0])
"""
# (the call, the signals that the process gets)
KILLS = [("close", [signal.SIGKILL]), ("fsync", [signal.SIGKILL]), ("close", [signal.SIGUSR1, signal.SIGKILL]),
         ("close", [signal.SIGTERM]), ("sleep", [signal.SIGKILL])]
SURVIVOR = ("close", [signal.SIGUSR1])


def test_a_waiting_writer_can_be_killed(zc, place):
    """The process ends, and its uploads continue. A signal that the process handles does not interrupt the call."""
    m = place.mount(zc, "--writable")
    store, cases = place.source.stores[""], [*KILLS, SURVIVOR]
    with contextlib.ExitStack() as stack:
        writers = [stack.enter_context(subprocess.Popen([sys.executable, "-c", WAITER, m.join(f"{i}-"), call],
                                                        stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0))
                   for i, (call, _) in enumerate(cases)]
        for writer in writers:
            assert writer.stdout.readline() == b"\n"
        store.freeze()
        stack.callback(store.thaw)
        for writer in writers:
            writer.stdin.write(b"\n")
            assert writer.stdout.readline() == b"\n"
        wait_for(lambda: m.status()["backend"]["in_flight"] >= len(cases) - 1)
        for writer, (_, signals) in zip(writers, cases, strict=True):
            for how in signals:
                writer.send_signal(how)
        assert [writer.wait(60) for writer in writers[:-1]] == [-signals[-1] for _, signals in KILLS]
        assert writers[-1].poll() is None
    assert writers[-1].returncode == 0
    assert m.umount().returncode == 0
    assert list(contents(place).values()) == [b"a line\n"] * 3 * len(cases)


# ------------------------------------------------------------ The length is set first

SIZE = 72 * MIB + 5
LENGTH_FIRST = {
    "ftruncate": lambda fd: os.ftruncate(fd, SIZE),
    "fallocate": lambda fd: os.posix_fallocate(fd, 0, SIZE),
    "last byte": lambda fd: os.pwrite(fd, b"\0", SIZE - 1),  # as np.memmap does
}


def start_writeback(fd, offset, length):
    """Starts to write dirty pages back without waiting for them, so that the kernel leaves none of them for later."""
    wait_before_and_write = 3
    assert ctypes.CDLL(None).sync_file_range(fd, ctypes.c_int64(offset), ctypes.c_int64(length),
                                             wait_before_and_write) == 0


@pytest.mark.parametrize("how, mapped", [("ftruncate", False), ("fallocate", False), ("last byte", True)])
def test_a_file_that_gets_its_length_first_can_exceed_the_cache(zc, place, how, mapped):
    m = place.mount(zc, "--writable", size="56MiB")
    data = make_bytes(MIB + 1, 1) * 72
    data = memoryview(data)[:SIZE]
    with open(m.join("model"), "w+b", buffering=0) as f:
        LENGTH_FIRST[how](f.fileno())
        assert m.status()["cache"]["used_bytes"] < 8 * MIB
        assert os.fstat(f.fileno()).st_size == SIZE
        if mapped:
            with mmap.mmap(f.fileno(), SIZE) as pages:
                for at in range(0, SIZE, 8 * MIB):
                    pages[at:at + 8 * MIB] = data[at:at + 8 * MIB]
                    start_writeback(f.fileno(), at, 8 * MIB)
                pages.flush()
        else:
            for at in range(0, SIZE, MIB):
                f.write(data[at:at + MIB])
    assert place.get("model") == data
    assert m.status()["backend"]["sent_bytes"] < SIZE + MIB


# ------------------------------------------------------------ Final names


def test_a_wrong_prediction_of_the_final_name_is_not_repeated(zc, place):
    """Large files are uploaded in parts under the name that they will probably get."""
    m = place.mount(zc, "--writable")
    size = 17 * MIB
    os.makedirs(m.join(".cache/huggingface/download"))

    def times_sent(temporary, final):
        before = m.status()["backend"]["sent_bytes"]
        with open(m.join(temporary), "wb") as f:
            f.write(bytes(size))
            f.flush()
            wait_for(lambda: m.status()["backend"]["sent_bytes"] - before >= 16 * MIB)
        os.rename(m.join(temporary), m.join(final))
        assert os.stat(m.join(final)).st_size == size
        return round((m.status()["backend"]["sent_bytes"] - before) / size)

    assert times_sent("fed02aaf.a5922d4e.incomplete", "fed02aaf") == 1
    assert times_sent(".cache/huggingface/download/3Zx=.fed02aaf.incomplete", "model") == 1
    times_sent("checkpoint.tmp", "step-100")
    assert times_sent("checkpoint.tmp", "step-200") == 1
    assert sorted(place.source.stores[""].names(place.name)) == ["fed02aaf", "model", "step-100", "step-200"]
