# SPDX-License-Identifier: Apache-2.0
"""Tests of a daemon whose own files (socket, log, lock, cache) are removed or replaced while it runs, for example by a
/tmp cleaner, a logout or `rm -rf`."""

import errno
import os
import shutil
import signal
import socket
import subprocess
import tempfile
import time

import pytest
from support import old_kernel
from support.data import make_bytes
from support.loopback import said
from support.upgrade import upgrade
from support.zcache import alive, mounts_below, wait_for

pytestmark = pytest.mark.waits

PLACE = "ZCACHE_RUN_DIR"


def remove(path):
    """Removes a file or a tree. The daemon may restore its lock file or socket before the directory is gone."""
    def is_removed():
        try:
            (shutil.rmtree if os.path.isdir(path) else os.unlink)(path)
        except OSError as e:
            if e.errno != errno.ENOTEMPTY:
                raise
            return False
        return True

    wait_for(is_removed, message=f"{path} is still not empty")


@pytest.fixture(scope="module")
def folder(base):
    path = os.path.join(base, "vanished")
    os.makedirs(path)
    for i in range(20):
        with open(os.path.join(path, f"f{i}"), "wb") as f:
            f.write(make_bytes(20_000, i))
    return path


@pytest.fixture
def run():
    """Provides a directory for control sockets. It is in /tmp because socket paths are limited in length."""
    with tempfile.TemporaryDirectory(prefix="zc-", dir="/tmp") as top:
        yield os.path.join(top, "run")


class Place:
    """A mount whose control socket is in a private directory."""

    def __init__(self, zc, run, folder):
        self.zc, self.run = zc, run
        zc.env[PLACE] = run
        self.m = zc.mount(f"file://{folder}", "--log-level", "info")
        [self.socket] = self.sockets()
        [self.log] = [os.path.join(zc.logs, n) for n in os.listdir(zc.logs) if n.startswith("zcache-")]

    def sockets(self):
        return [os.path.join(self.run, n) for n in os.listdir(self.run)]

    def answers(self):
        r = self.zc.run("status", "--json", self.m)
        return r.returncode == 0 and f'"pid": {self.m.pid}' in r.stdout


def dead_socket(p):
    with socket.socket(socket.AF_UNIX) as s:
        s.bind(p.run + ".new")
    os.rename(p.run + ".new", p.socket)  # in one step, because the daemon recreates a missing socket


def plain_file(p):
    with open(p.run + ".new", "w", encoding="ascii"):
        pass
    os.rename(p.run + ".new", p.socket)


SOCKET = {
    "the socket": lambda p: remove(p.socket),
    "its folder": lambda p: remove(p.run),
    "a file in its place": plain_file,
    "a dead socket in its place": dead_socket,
}


@pytest.mark.sanitized
def test_the_control_socket(zc, run, folder):
    """The daemon recreates its control socket after it was removed or replaced."""
    p = Place(zc, run, folder)
    for name, vanish in SOCKET.items():
        vanish(p)
        wait_for(p.answers, 10, message=f"{name}: the daemon cannot be reached")
        [p.socket] = p.sockets()
        assert os.stat(p.run).st_mode & 0o777 == 0o700 and os.stat(p.socket).st_mode & 0o777 == 0o600
        assert p.m.warm("f1").returncode == 0
    remove(p.run)
    assert p.m.umount().returncode == 0


def test_the_socket_of_the_next_mount(zc, run, folder):
    """After a lazy unmount and a new mount at the same path, the old daemon never reclaims the control socket's
    path."""
    p = Place(zc, run, folder)
    with open(p.m.join("f0"), "rb"):
        zc.ok("umount", "--lazy", p.m)
        second = zc.mount(f"file://{folder}", point=p.m.path, cache=p.m.cache)
        time.sleep(2)  # the old daemon checks its socket once per second
        for _ in range(2):
            remove(p.run)
            wait_for(lambda: os.path.isdir(p.run) and p.sockets() and zc.run("status", second).returncode == 0, 10)
            assert second.status()["pid"] == second.pid != p.m.pid
    wait_for(lambda: not alive(p.m.pid))
    p.m.over = True


@pytest.mark.threads
def test_the_log(zc, run, folder):
    p = Place(zc, run, folder)

    def logs(words):
        os.kill(p.m.pid, signal.SIGUSR1)  # the daemon logs its statistics
        with open(p.log, encoding="utf-8") as f:
            return words in f.read()

    for vanish in (lambda: remove(p.log), lambda: os.rename(p.log, p.log + ".1"), lambda: remove(zc.logs)):
        vanish()
        if not os.path.isdir(zc.logs):
            os.makedirs(zc.logs)
        wait_for(lambda: os.path.exists(p.log), 10, message="there is no new log")
        wait_for(lambda: logs("statistics: "), 10)


def test_the_lock_of_the_cache(zc, run, folder):
    """The daemon recreates the cache's lock file. Without the file, the next mount of the source would consider the
    cache unused and remove it."""
    p = Place(zc, run, folder)
    p.m.warm("")
    [lock] = [os.path.join(top, "lock") for top, _, names in os.walk(p.m.cache) if "lock" in names]
    remove(lock)
    wait_for(lambda: os.path.exists(lock), 10, message="there is no new lock")
    second = zc.mount(f"file://{folder}", point=zc.place()[0], cache=p.m.cache)
    assert second.status()["cache"]["dir"] != p.m.status()["cache"]["dir"]
    gets = p.m.requests()["gets"]
    for i in range(20):
        assert p.m.read(f"f{i}") == make_bytes(20_000, i)
    assert p.m.requests()["gets"] == gets
    zc.fails("cache", "remove", os.path.dirname(lock), words="in use")
    zc.ok("umount", second)
    wait_for(lambda: not alive(second.pid))
    second.over = True


def test_the_cache(zc, run, folder):
    """After the whole cache directory was removed, files are read from the source again, and the log reports the
    removal."""
    p = Place(zc, run, folder)
    p.m.warm("")
    for name in os.listdir(p.m.cache):
        remove(os.path.join(p.m.cache, name))
    for i in range(20):
        assert p.m.read(f"f{i}") == make_bytes(20_000, i)
    wait_for(lambda: said(zc, "removed the cache", "until the next mount"), 10)


@pytest.mark.parametrize("again, upgraded", [(True, False), (False, False), (False, True)],
                         ids=["made-again", "lost", "lost-after-an-upgrade"])
@pytest.mark.parametrize("own_server", ["versitygw"], indirect=True)
def test_umount_waits_without_a_socket(zc, run, own_server, new_bucket, again, upgraded):
    """`zcache umount` waits for pending uploads even if the control socket is gone and the daemon cannot recreate it,
    as with older releases."""
    bucket, data = new_bucket(own_server, {"there": b"x"}), make_bytes(300_000, 1)
    zc.env[PLACE] = run
    m = zc.mount(f"s3://{bucket}", "--writable", "--write-back", server=own_server)
    if upgraded:
        upgrade(m)
        assert len(os.listdir(run)) == 1
    assert os.listdir(m.path) == ["there"]  # cache the listing, so that later lookups do not need the frozen store
    own_server.freeze()
    try:
        with open(m.join("new"), "wb") as f:
            f.write(data)
        remove(run)
        if not again:
            with open(run, "w", encoding="ascii"):
                pass
        with subprocess.Popen([zc.binary, "umount", m.path], env=zc.env) as waits:
            with pytest.raises(subprocess.TimeoutExpired):
                waits.wait(7)
            own_server.thaw()
            assert waits.wait(60) == 0
    finally:
        own_server.thaw()
    assert own_server.client().get_object(Bucket=bucket, Key="new")["Body"].read() == data
    m.ended()


@pytest.mark.needs("root")
@pytest.mark.parametrize("upgraded", [False, True], ids=["first", "upgraded"])
@pytest.mark.parametrize("own_server", ["versitygw"], indirect=True)
def test_umount_waits_without_a_socket_or_a_visible_daemon(zc, run, own_server, new_bucket, upgraded):
    """Before Linux 6.5, only /proc/net/unix shows another PID namespace that a daemon without a socket still runs."""
    bucket = new_bucket(own_server, {"there": b"x"})
    zc.env[PLACE] = run
    m = zc.mount(f"s3://{bucket}", "--writable", "--write-back", server=own_server)
    if upgraded:
        upgrade(m)
    assert os.listdir(m.path) == ["there"]
    own_server.freeze()
    try:
        with open(m.join("new"), "wb") as f:
            f.write(b"data")
        elsewhere = ["unshare", "--pid", "--fork", *old_kernel.prefix("ENOSYS")]
        with subprocess.Popen([*elsewhere, zc.binary, "umount", m.path], env=zc.env) as waits:
            wait_for(lambda: not mounts_below(m.path))
            os.rename(run, run + ".removed")
            with pytest.raises(subprocess.TimeoutExpired):
                waits.wait(2)
            own_server.thaw()
            assert waits.wait(60) == 0
    finally:
        own_server.thaw()
    assert own_server.client().get_object(Bucket=bucket, Key="new")["Body"].read() == b"data"
    m.ended()
