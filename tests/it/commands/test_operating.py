# SPDX-License-Identifier: Apache-2.0
"""Tests of operating a running daemon: signals, log messages, status reports, resource limits and installation."""

import contextlib
import os
import re
import shutil
import signal
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from servers.oddstore import OddStore
from support.idle_clock import no_timer_of
from support.loopback import said
from support.paths import ROOT
from support.zcache import wait_for

pytestmark = pytest.mark.waits

# The signals that are expected to stop the daemon: shutdown requests, job control, SIGKILL, and signals for crashes.
ENDS = {signal.SIGTERM, signal.SIGINT, signal.SIGKILL, signal.SIGSTOP, signal.SIGTSTP, signal.SIGTTIN, signal.SIGTTOU,
        signal.SIGSEGV, signal.SIGBUS, signal.SIGFPE, signal.SIGILL, signal.SIGABRT, signal.SIGTRAP, signal.SIGSYS}


@pytest.fixture
def folder(work):
    path = os.path.join(work, "data")
    os.makedirs(path)
    for i in range(100):
        with open(os.path.join(path, f"f{i}"), "wb") as f:
            f.write(os.urandom(20_000))
    return path


@pytest.mark.sanitized
def test_no_other_signal_ends_the_daemon(zc, folder):
    """Operators send SIGUSR1, SIGUSR2 or SIGQUIT to other daemons to get statistics, so zcache logs its statistics for
    these three. It ignores all other signals outside ENDS."""
    m = zc.mount(f"file://{folder}")
    for sig in sorted(signal.valid_signals() - ENDS):
        os.kill(m.pid, sig)
    wait_for(lambda: len(said(zc, "statistics: file://")) == 3, 10)
    assert len(m.read("f1")) == 20_000
    os.kill(m.pid, signal.SIGUSR1)
    wait_for(lambda: said(zc, "statistics: fetch: misses 1, "), 10)


class GoesDown(OddStore):
    down = False

    def answer(self, request):
        if self.down:
            request.refuse(500, "InternalError")
        return self.down


@pytest.mark.usefixtures("idle_clock")
def test_an_outage_is_no_flood(zc):
    """During a store outage every read fails, but the warnings in the log are rate-limited."""
    names = [f"f{i}" for i in range(60)]
    with GoesDown({name: os.urandom(1000) for name in names}) as store:
        m = zc.mount("s3://bucket", "--read-timeout", "1s", "--prefetch", "off", server=store)
        assert len(os.listdir(m.path)) == len(names)
        store.down = True
        with ThreadPoolExecutor(len(names)) as pool:
            assert all(isinstance(e, OSError) for e in pool.map(lambda n: failure(m.read, n), names))
        lines = said(zc, " warn ")
        assert 1 <= len(lines) <= 25, len(lines)
        m.umount()
        assert any("more messages like this one" in line for line in said(zc, " warn ")), lines


def failure(call, *args):
    try:
        call(*args)
    except OSError as e:
        return e
    return None


def test_an_archive_knows_its_commit(zc, work):
    """A source archive reports the commit that it was made from, even if it is unpacked inside another git
    repository."""
    def commit(tree):
        return subprocess.run([tree + "/scripts/commit"], capture_output=True, text=True, check=True).stdout.strip()

    head = subprocess.run(["git", "-C", ROOT, "rev-parse", "HEAD"], capture_output=True, text=True, check=True).stdout
    outer = os.path.join(work, "outer")
    tree = os.path.join(outer, "zcache")
    os.makedirs(tree)
    subprocess.run(["git", "init", "-q", outer], check=True)
    subprocess.run(f"git -C {ROOT} archive HEAD scripts .gitattributes | tar x -C {tree}", shell=True, check=True)
    assert commit(tree) == head[:7]
    assert commit(ROOT).removesuffix("-dirty") == head[:7]
    with open(tree + "/scripts/commit", encoding="ascii") as f:
        plain = f.read().replace(head.strip(), "$Format:%H$")
    with open(tree + "/scripts/commit", "w", encoding="ascii") as f:
        f.write(plain)
    assert commit(tree) == ""


@pytest.mark.usefixtures("idle_clock")
def test_a_store_that_is_back_is_known_to_be(zc):
    """A source's health recovers after an outage even if no application accesses it, so that alerts resolve."""
    with GoesDown({f"f{i}": os.urandom(1000) for i in range(3)}) as store:
        m = zc.mount("s3://bucket", "--read-timeout", "1s", "--prefetch", "off", server=store)

        def health():
            return m.status()["sources"][0]["health"]["ok"]

        assert len(os.listdir(m.path)) == 3
        store.down = True
        assert isinstance(failure(m.read, "f1"), OSError) and not health()
        store.down = False
        wait_for(health, 40, 0.5)


def test_what_the_store_has_replaced_leaves_the_cache(zc, work):
    """Replaced versions and deleted files are evicted shortly after their last reader closes them, or by `zcache
    free`."""
    source = os.path.join(work, "source")
    os.makedirs(source)
    m = zc.mount(f"file://{source}", "--writable", "--metadata-ttl", "1s")

    def objects():
        return m.status()["cache"]["objects"]

    def write(name, data):
        with open(m.join(name), "wb") as f:
            f.write(data)

    for i in range(8):
        write("ck", bytes([i]) * 1_000_000)
    for i in range(20):
        write(f"f{i}", b"x" * 5000)
        os.unlink(m.join(f"f{i}"))
    wait_for(lambda: objects() <= 1, 40, 0.5, "former versions stay")
    assert m.read("ck") == bytes([7]) * 1_000_000
    with open(m.join("ck"), "rb") as reader:
        assert reader.read(1) == b"\x07"
        write("new", b"n" * 1000)
        os.rename(m.join("new"), m.join("ck"))
        assert reader.read() == b"\x07" * 999_999  # an open descriptor still reads the replaced version
    for name in "changed", "removed":  # another client changes and removes these below
        write(name, b"x" * 5000)
        assert m.read(name) == b"x" * 5000
    wait_for(lambda: objects() == 3, 40, 0.5)
    os.unlink(os.path.join(source, "removed"))
    with open(os.path.join(source, "changed"), "wb") as f:
        f.write(b"y" * 100)
    wait_for(lambda: os.path.getsize(m.join("changed")) == 100 and "removed" not in os.listdir(m.path), 20, 0.5)
    assert m.read("changed") == b"y" * 100
    wait_for(lambda: objects() == 2, 40, 0.5)
    for i in range(9):  # another client removes this whole directory below
        os.makedirs(m.join(f"set/{i % 3}"), exist_ok=True)
        write(f"set/{i % 3}/f{i}", b"x" * 5000)
        assert m.read(f"set/{i % 3}/f{i}") == b"x" * 5000
    wait_for(lambda: objects() == 11, 40, 0.5)
    shutil.rmtree(os.path.join(source, "set"))
    wait_for(lambda: "set" not in os.listdir(m.path) and objects() == 2, 40, 0.5)
    write("gone", b"x" * 5000)
    os.unlink(m.join("gone"))
    zc.ok("free", m)
    assert objects() == 0


def test_warm_leaves_the_network_to_readers(zc, work):
    """--max-download-rate limits background downloads such as `zcache warm`, but not reads that an application waits
    for."""
    source = os.path.join(work, "source")
    os.makedirs(source)
    for i in range(9):
        with open(os.path.join(source, f"f{i}"), "wb") as f:
            f.write(os.urandom(1 << 20))
    m = zc.mount(f"file://{source}", "--max-download-rate", "2MiB")
    began = time.monotonic()
    m.warm()
    assert time.monotonic() - began > 2.5
    m = zc.mount(f"file://{source}", "--max-download-rate", "64KiB")
    with subprocess.Popen([zc.binary, "warm", m.path], env=zc.env, stdout=subprocess.DEVNULL) as warm:
        wait_for(lambda: m.requests()["gets"])
        with no_timer_of(8):  # At this rate, the file would take 16 s.
            assert len(m.read("f8")) == 1 << 20
        assert warm.poll() is None
        warm.terminate()


def test_names_of_removed_files_leave_the_memory(zc, work):
    source = os.path.join(work, "source")
    os.makedirs(source + "/d")
    for i in range(2000):
        with open(f"{source}/d/f{i}", "wb"):
            pass
    m = zc.mount(f"file://{source}", "--writable")
    names = os.listdir(m.join("d"))
    assert len(names) == 2000 and m.status()["vfs"]["entries"] > 2000
    for name in names[1:]:
        os.unlink(m.join("d", name))
    wait_for(lambda: m.status()["vfs"]["entries"] < 10, 40, 0.5)
    assert os.listdir(m.join("d")) == names[:1]


MAKES = """import os, sys
for i in range(int(sys.argv[2])):
    name = f"{sys.argv[1]}/{os.getpid()}-{i:07d}"
    file = os.open(name, os.O_CREAT | os.O_WRONLY)
    if i % 8 == 0:
        os.write(file, bytes(100))
    os.close(file)
    if i % 2 == 0:
        os.rename(name, name + ".done")
        name += ".done"
    os.unlink(name)
"""


@pytest.mark.timeout(3600)
@pytest.mark.parametrize("count", [2000, pytest.param(200_000, marks=pytest.mark.full)])
@pytest.mark.memory
def test_memory_follows_the_files_that_are_there(zc, work, count):
    """Creating and removing many files does not grow the daemon's memory, even in the root directory or in a directory
    with an open file, neither of which can be evicted."""
    source = os.path.join(work, "source")
    os.makedirs(source + "/d")
    m = zc.mount(f"file://{source}", "--writable", "--write-back")

    def make(number):
        with open(m.join("d/log"), "w", encoding="ascii"):
            programs = [subprocess.Popen([sys.executable, "-c", MAKES, folder, str(number // 4)])
                        for folder in (m.path, m.join("d")) * 2]
            assert [program.wait() for program in programs] == [0] * 4

    def memory():
        return m.status()["memory"]["rss_bytes"]

    make(400)
    before = memory()
    make(count)
    wait_for(lambda: memory() < before + (16 << 20) and m.status()["cache"]["objects"] <= 1, 60, 1,
             "it keeps what removed files took")
    assert os.listdir(m.path) == ["d"] and os.listdir(m.join("d")) == ["log"]


def test_a_low_limit_of_open_files(zc, work):
    """The daemon works with a limit of 256 open files. It holds no descriptors for the cache's subdirectories, and
    files that bypassed the cache for lack of descriptors are cached on a later read."""
    source = os.path.join(work, "source")
    os.makedirs(source)
    for i in range(1000):
        with open(f"{source}/f{i}", "wb") as f:
            f.write(os.urandom(100))
    m = zc.mount(f"file://{source}", "--writable", prefix=["prlimit", "--nofile=256:256"])
    with ThreadPoolExecutor(64) as pool:
        assert set(pool.map(lambda i: len(m.read(f"f{i}")), range(1000))) == {100}
    assert [len(m.read(f"f{i}")) for i in range(1000)] == [100] * 1000
    assert m.status()["cache"]["complete"] == 1000
    with contextlib.ExitStack() as files:
        with pytest.raises(OSError, match="Too many open files"):
            for i in range(300):
                files.enter_context(open(m.join(f"new{i}"), "wb")).write(b"n" * 100)
    written = sorted(name for name in os.listdir(source) if name.startswith("new"))
    assert len(written) > 50 and {os.path.getsize(os.path.join(source, name)) for name in written} == {100}
    opened = []
    for entry in os.scandir(f"/proc/{m.pid}/fd"):
        with contextlib.suppress(FileNotFoundError):  # the daemon may still be closing the written files
            opened.append(os.readlink(entry.path))
    assert not [path for path in opened if re.search("/objects/..$", path)], opened


def test_two_installations(zc, work):
    """All installations share the helper /sbin/mount.zcache. Uninstalling one must not remove another one's helper."""
    root, helper = os.path.join(work, "root"), os.path.join(work, "root/sbin/mount.zcache")
    tree = os.path.join(work, "tree")
    os.makedirs(tree + "/build")
    subprocess.run(["cp", "-r", "scripts", "man", "docs", "examples", "SECURITY.md", "completions", "deploy", tree],
                   cwd=ROOT, check=True)
    shutil.copy(zc.binary, tree + "/build/zcache")
    shutil.copytree(os.path.dirname(zc.binary) + "/man", tree + "/build/man")

    def install(*words):
        subprocess.run([tree + "/scripts/install", *words], env={**zc.env, "DESTDIR": root}, check=True,
                       stdout=subprocess.DEVNULL)

    install()
    assert os.readlink(helper) == "/usr/local/bin/zcache"
    install("--remove")
    assert not os.path.lexists(helper)
    install()
    os.unlink(helper)
    os.makedirs(root + "/bin")
    shutil.copy(zc.binary, root + "/bin/zcache")
    os.symlink("../bin/zcache", helper)  # the link that a Debian package installs
    install()
    install("--remove")
    assert os.readlink(helper) == "../bin/zcache"


def test_a_refused_read_is_told(zc, folder):
    """The log and the status report a read that the store denies. In a cluster, peers may supply the data, so that no
    application would reveal the problem."""
    os.chmod(folder + "/f7", 0)
    m = zc.mount(f"file://{folder}", prefix=["setpriv", "--bounding-set=-dac_override,-dac_read_search",
                                             "--inh-caps=-all"])
    with pytest.raises(OSError):
        m.read("f7")
    wait_for(lambda: m.status()["backend"]["refused"] >= 1)
    assert said(zc, "/f7", "the store denies access")
    assert "the credentials lack permission" in zc.ok("status", m).stdout


def test_a_cache_disk_that_others_fill(zc, folder, work):
    """If other files fill the cache disk, nothing is cached and every read goes to the store. The log and the status
    report that cause."""
    disk = os.path.join(work, "disk")
    os.makedirs(disk)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=64m", "none", disk], check=True)
    try:
        point, _ = zc.place()
        m = zc.mount(f"file://{folder}", "--allow-tmpfs", point=point, cache=disk, size="40MiB")
        m.read("f0")
        assert not m.status()["cache"]["crowded"]
        free = os.statvfs(disk)
        with open(disk + "/other", "wb") as f:
            os.posix_fallocate(f.fileno(), 0, (free.f_bavail - 16) * free.f_frsize)
        files = iter(range(1, 100))
        wait_for(lambda: m.read(f"f{next(files)}") and said(zc, "other files fill it", "--cache-dir"), 10, 0.1)
        assert m.status()["cache"]["crowded"]
        assert "other files fill the cache disk" in zc.ok("status", m).stdout
        os.unlink(disk + "/other")
        wait_for(lambda: not m.status()["cache"]["crowded"], 10)
        m.umount()
    finally:
        subprocess.run(["umount", "-l", disk], check=True)


class Notes(OddStore):
    """A store that records the User-Agent header of every request."""

    def __init__(self, objects):
        super().__init__(objects)
        self.agents = set()

    def answer(self, request):
        self.agents.add(request.headers["User-Agent"])


def test_a_store_is_told_the_release(zc):
    with Notes({"f": b"x"}) as store:
        assert zc.mount("s3://bucket", server=store).read("f") == b"x"
    assert store.agents == {"zcache/" + zc.ok("--version").stdout.split()[1]}
