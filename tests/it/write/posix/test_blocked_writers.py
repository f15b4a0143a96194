# SPDX-License-Identifier: Apache-2.0
"""Calls that wait for cache space or for the store occupy neither a FUSE thread nor a network thread.

Each test starts more waiting calls than the mount has FUSE threads. Other files must stay readable, and the calls must
complete correctly once the store recovers."""

import concurrent.futures
import contextlib
import ctypes
import errno
import os
import select
import signal
import subprocess
import sys

import pytest
from servers.s3 import states
from support.data import MIB, make_bytes
from support.zcache import wait_for

CALLERS = 3  # the mounts have two FUSE threads
NEW, OLD = b"n" * 8192, b"o" * 8192
LARGE = 24 * MIB  # an open for writing leaves the start of a file of this size in the store

# Runs `setup` in each of several threads, and `call` after a line on standard input.
PROGRAM = """
import ctypes, mmap, os, sys, threading
from os import O_APPEND, O_CREAT, O_RDWR, O_WRONLY
NEW, count = b"n" * 8192, int(sys.argv[2])
ready, start = threading.Barrier(count + 1), threading.Event()
def run(path):
    {setup}
    ready.wait()
    start.wait()
    try:
        {call}
        os.write(1, b"ok\\n")
    except OSError as e:
        os.write(1, b"errno %d\\n" % e.errno)
for i in range(count):
    threading.Thread(target=run, args=(f"{{sys.argv[1]}}/d{{i}}/f",)).start()
ready.wait()
os.write(1, b"ready\\n")
sys.stdin.readline()
start.set()
os.write(1, b"started\\n")
"""

CREATE = "fd = os.open(path, O_WRONLY | O_CREAT)"
# name -> (the file's content in the store, setup, call, the content afterwards)
NEED_SPACE = {
    "write": (None, CREATE, "os.write(fd, NEW)", NEW),
    "write after ftruncate": (None, CREATE + "; os.ftruncate(fd, 8192)", "os.write(fd, NEW)", NEW),
    "fallocate": (None, CREATE, "assert ctypes.CDLL(None).fallocate(fd, 1, ctypes.c_long(0), ctypes.c_long(8192)) == 0",
                  b""),  # FALLOC_FL_KEEP_SIZE
    "create": (None, "pass", CREATE + "; os.write(fd, NEW)", NEW),
    "create after a lookup": (None, "pass", "os.write(os.open(path, O_WRONLY | O_CREAT | O_APPEND), NEW)", NEW),
    "open": (OLD, "pass", "os.write(os.open(path, O_WRONLY | O_APPEND), NEW)", OLD + NEW),
    "truncate": (OLD, "pass", "os.truncate(path, 100)", OLD[:100]),
}
OPEN = "fd = os.open(path, O_RDWR)"
# name -> (call, the content afterwards as a function of the content before)
NEED_STORED_BYTES = {
    "write": ("os.pwrite(fd, NEW, 0)", lambda old: NEW + old[len(NEW):]),
    "ftruncate": ("os.ftruncate(fd, 100)", lambda old: old[:100]),
    "truncate": ("os.truncate(path, 100)", lambda old: old[:100]),
    "read": ("assert len(os.pread(fd, 100, 0)) == 100", lambda old: old),
    "store to a mapping": ("m = mmap.mmap(fd, 8192); m[:] = NEW; m.flush()", lambda old: NEW + old[len(NEW):]),
}


class Scene:
    """A mount behind a fault proxy, and a process whose threads each make one call on a file of their own."""

    def __init__(self, zc, proxy, new_bucket, stack):
        self.zc, (self.proxy, self.server), self.new_bucket, self.stack = zc, proxy, new_bucket, stack

    def start(self, content, setup, call, *options, count=CALLERS, size="128MiB"):
        self.count, self.keys = count, [f"d{i}/f" for i in range(count)]
        objects = {"cached": b"cached", "cold/file": b"cold"}
        if content is not None:
            objects.update(dict.fromkeys(self.keys, content))
        self.bucket = self.new_bucket(self.server, objects)
        self.mount = self.zc.mount(f"s3://{self.bucket}", "--writable", "--max-threads", "2", *options, size=size,
                                   env={**self.server.env(), "AWS_ENDPOINT_URL": self.proxy.url})
        for key in self.keys:  # separate directories, because the kernel serializes creates in one
            os.makedirs(os.path.dirname(self.mount.join(key)), exist_ok=True)
        self.callers = self.stack.enter_context(subprocess.Popen(
            [sys.executable, "-c", PROGRAM.format(setup=setup, call=call), self.mount.path, str(count)],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0))
        self.stack.callback(self.proxy.clear)
        assert self.callers.stdout.readline() == b"ready\n"
        assert self.mount.read("cached") == b"cached"

    def fill_cache(self):
        """Takes all cache space. A part of it belongs to a closed file that the store does not accept yet."""
        self.proxy.fault("slowdown", 1, 0, f"PUT /{self.bucket}/unsent")
        fallocate = ctypes.CDLL(None, use_errno=True).fallocate
        fallocate.argtypes = [ctypes.c_int, ctypes.c_int, ctypes.c_int64, ctypes.c_int64]
        self.filler = self.stack.enter_context(open(self.mount.join("filler"), "wb"))  # noqa: SIM115
        with open(self.mount.join("unsent"), "wb") as unsent:
            unsent.write(bytes(8 * MIB))
            unsent.truncate(8 * MIB - 1)  # returns the space that was reserved beyond the end
            writing = self.mount.status()["stage"]["writing"]
            reserved, step = 0, 64 * MIB
            while step >= 4096:
                if fallocate(self.filler.fileno(), 1, 0, reserved + step) == 0:  # FALLOC_FL_KEEP_SIZE
                    reserved += step
                else:
                    assert ctypes.get_errno() in (errno.ENOSPC, errno.EFBIG)
                    step //= 2
        wait_for(lambda: self.mount.status()["stage"]["writing"] == writing - 1)

    def call(self):
        """Starts the calls, and checks that they wait while other files can be read."""
        self.proxy.fault("slowdown", 1, 0, f"GET /{self.bucket}/cached")  # the writers must not evict this file
        self.callers.stdin.write(b"\n")
        assert self.callers.stdout.readline() == b"started\n"
        wait_for(lambda: "R" not in states(self.callers.pid))
        reader = concurrent.futures.ThreadPoolExecutor()
        names = ["cached"] * 20 + ["cold/file"]
        assert reader.submit(lambda: [self.mount.read(n) for n in names]).result(60) == [b"cached"] * 20 + [b"cold"]
        assert not select.select([self.callers.stdout], [], [], 0)[0], f"a call did not wait: {self.recover()}"

    def recover(self):
        """Lets the store work again, and returns the results of the calls."""
        self.proxy.clear()
        return self.callers.communicate(timeout=120)[0].decode().splitlines()

    def check_store(self, content):
        self.stack.close()
        assert self.mount.umount().returncode == 0
        client = self.server.client()
        for key in self.keys:
            assert client.get_object(Bucket=self.bucket, Key=key)["Body"].read() == content, key


@pytest.fixture
def scene(proxy, zc, new_bucket):  # the proxy has to outlive the mount
    with contextlib.ExitStack() as stack:
        yield Scene(zc, proxy, new_bucket, stack)


@pytest.mark.sanitized
@pytest.mark.parametrize("name", NEED_SPACE)
def test_calls_wait_for_space(scene, name):
    before, setup, call, after = NEED_SPACE[name]
    scene.start(before, setup, call, "--write-back")
    scene.fill_cache()
    scene.call()
    assert scene.recover() == ["ok"] * CALLERS
    scene.check_store(after)


@pytest.mark.parametrize("name", NEED_STORED_BYTES)
def test_calls_wait_for_bytes_that_only_the_store_has(scene, name):
    call, change = NEED_STORED_BYTES[name]
    before = make_bytes(LARGE, 1)
    scene.start(before, OPEN, call, size="1GiB")
    scene.proxy.fault("slowdown", 1, 0, f"GET /{scene.bucket}/d")
    scene.call()
    assert scene.recover() == ["ok"] * CALLERS
    scene.check_store(change(before))


@pytest.mark.parametrize("call", ["os.close(fd)", "os.fsync(fd)"], ids=["close", "fsync"])
def test_calls_wait_for_an_upload(scene, call):
    scene.start(None, CREATE + "; os.write(fd, NEW)", call)
    scene.proxy.fault("slowdown", 1, 0, f"PUT /{scene.bucket}/d")
    scene.call()
    assert scene.recover() == ["ok"] * CALLERS
    scene.check_store(NEW)


@pytest.mark.slow  # the thread sanitizer's cost per lock grows with the number of threads
def test_writes_complete_if_more_of_them_wait_than_the_daemon_has_threads(scene):
    scene.start(None, CREATE, "os.write(fd, NEW)", "--write-back", count=270)
    scene.fill_cache()
    scene.call()
    assert scene.recover() == ["ok"] * 270
    scene.check_store(NEW)


@pytest.mark.sanitized
def test_an_upgrade_completes_waiting_writes(scene):
    scene.start(None, CREATE, "os.write(fd, NEW)", "--write-back")
    scene.fill_cache()
    scene.call()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        upgrade = pool.submit(scene.zc.run, "upgrade", "--program", scene.zc.binary, scene.mount.path)
        assert not concurrent.futures.wait([upgrade], 1).done, upgrade.result()
        assert scene.recover() == ["ok"] * CALLERS
        assert upgrade.result().returncode == 0, upgrade.result().stderr
    status = scene.mount.status()
    scene.mount.pid = status["pid"]
    assert status["taken_over"] == 1
    scene.check_store(NEW)


@pytest.mark.sanitized
def test_a_stopped_daemon_fails_waiting_writes_with_enotconn(scene):
    scene.start(None, CREATE, "os.write(fd, NEW)", "--write-back")
    scene.fill_cache()
    scene.call()
    os.kill(scene.mount.pid, signal.SIGTERM)
    wait_for(lambda: not os.path.ismount(scene.mount.path))
    scene.callers.wait(60)  # while the store still fails
    assert scene.recover() == [f"errno {errno.ENOTCONN}"] * CALLERS
    wait_for(lambda: not scene.mount.daemon_is_alive(), 120)
    scene.mount.over = True  # the callers' open files stay in the cache directory, quarantined
    with pytest.raises(OSError):
        scene.filler.close()
    assert scene.server.client().head_object(Bucket=scene.bucket, Key="unsent")["ContentLength"] == 8 * MIB - 1
