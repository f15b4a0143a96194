# SPDX-License-Identifier: Apache-2.0
"""Tests of `zcache mount --access-log`, which records who read each file and where its bytes came from."""

import os
import re
import shutil
import subprocess
import time

import pytest
from support.loopback import Nodes
from support.zcache import wait_for

pytestmark = pytest.mark.in_default

LINE = re.compile(r'\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z uid=(\d+) disk=(\d+) peer=(\d+) store=(\d+) '
                  r'written=(\d+) path="((?:[^"\\]|\\.)*)"')
LOST = re.compile(r"\S+Z lost=(\d+)")


@pytest.fixture
def source(work):
    path = os.path.join(work, "source")
    os.makedirs(path)
    for name, size in {"small": 10_000, "large": 9 << 20}.items():
        with open(os.path.join(path, name), "wb") as f:
            f.write(os.urandom(size))
    return path


def lines(path, n):
    """Waits until the access log has n lines, and returns them as [(uid, disk, peer, store, written, path)]."""
    def complete_lines():
        if not os.path.exists(path):
            return None
        with open(path, encoding="ascii") as f:
            text = f.read()
        return text.splitlines() if text.count("\n") >= n else None

    found = [LINE.fullmatch(line) for line in wait_for(complete_lines, message="the lines do not come")]
    assert len(found) == n and all(found), found
    return [(*map(int, m.groups()[:5]), m.group(6)) for m in found]


def check_all_opens_logged(m, opens, text):
    """Keeps opening the file `small` until the access log accounts for every open, either with a line or in a "lost="
    count. The daemon writes such a count only together with the next line. `text` is a function that returns the log,
    and `opens` is the number of earlier opens."""
    def accounted():
        return sum(bool(LINE.fullmatch(line)) for line in text().splitlines()) + lost()

    def lost():
        return sum(int(found[1]) for found in map(LOST.fullmatch, text().splitlines()) if found)

    def all_accounted():
        nonlocal opens
        m.read("small")
        opens += 1
        end = time.monotonic() + 1
        while accounted() != opens and time.monotonic() < end:
            time.sleep(0.05)
        return accounted() == opens

    wait_for(all_accounted, message="lines are missing")
    assert lost()


@pytest.mark.needs("passthrough")
def test_each_close_logs_its_cached_downloaded_and_written_bytes(zc, source, work):
    log = os.path.join(work, "access.log")
    m = zc.mount(f"file://{source}", "--writable", "--prefetch", "off", "--access-log", log)
    for i, name in enumerate(["small", "small", "large"]):
        m.read(name)
        lines(log, i + 1)  # Wait for the line, because the kernel may report a close after the next open.
    with open(m.join("new"), "wb") as f:
        f.write(b"12345")
    got = lines(log, 4)
    assert got[:2] == [(0, 0, 0, 10_000, 0, "/small"), (0, 10_000, 0, 0, 0, "/small")]
    assert got[2][2:] == (0, 9 << 20, 0, "/large")
    assert got[3][4:] == (5, "/new")


def test_names_cannot_forge_lines(zc, source, work):
    log, name = os.path.join(work, "access.log"), 'a"\n\x1b[2J\\\u00e9'
    with open(os.path.join(source, name), "wb") as f:
        f.write(b"x")
    m = zc.mount(f"file://{source}", "--access-log", log)
    assert m.read(name) == b"x"
    [(*_, path)] = lines(log, 1)
    assert path == '/a\\"\\012\\033[2J\\\\\\303\\251'


def test_logging_continues_after_the_log_is_renamed_or_truncated(zc, source, work):
    """The log can be rotated in both ways that logrotate uses, rename and copytruncate, without a signal."""
    log = os.path.join(work, "access.log")
    m = zc.mount(f"file://{source}", "--access-log", log)
    m.read("small")
    lines(log, 1)
    os.rename(log, log + ".1")
    m.read("large")
    assert lines(log, 1)[0][-1] == "/large"
    assert lines(log + ".1", 1)[0][-1] == "/small"
    shutil.copy(log, log + ".2")
    os.truncate(log, 0)
    m.read("small")
    assert lines(log, 1)[0][-1] == "/small"


def test_a_stalled_log_blocks_no_application(zc, source, work):
    """The log is a FIFO whose reader pauses. File reads continue; log lines are dropped and counted."""
    log, opens, got = os.path.join(work, "fifo"), 3000, b""
    os.mkfifo(log)
    reader = os.open(log, os.O_RDONLY | os.O_NONBLOCK)

    def text():
        nonlocal got
        try:
            while data := os.read(reader, 1 << 16):
                got += data
        except BlockingIOError:
            pass
        return got.decode("ascii")

    try:
        m = zc.mount(f"file://{source}", "--access-log", log)
        for _ in range(opens):
            m.read("small")
        wait_for(lambda: "cannot be written" in zc.log_tail(), message="no warning")
        check_all_opens_logged(m, opens, text)
    finally:
        os.close(reader)


@pytest.mark.needs("root")
def test_a_full_disk_keeps_whole_lines(zc, source, work):
    disk, opens = os.path.join(work, "disk"), 0
    log = os.path.join(disk, "access.log")
    os.makedirs(disk)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=32k", "none", disk], check=True)

    def text():
        with open(log, encoding="ascii") as f:
            return f.read()

    def is_full():
        nonlocal opens
        for _ in range(100):
            m.read("small")
        opens += 100
        return "No space left" in zc.log_tail()

    try:
        m = zc.mount(f"file://{source}", "--access-log", log)
        wait_for(is_full, message="the disk does not get full")
        subprocess.run(["mount", "-o", "remount,size=1m", disk], check=True)
        check_all_opens_logged(m, opens, text)
        assert all(LINE.fullmatch(line) or LOST.fullmatch(line) for line in text().splitlines())
        m.umount()
    finally:
        subprocess.run(["umount", "-l", disk], check=True)


def test_bytes_from_another_node_are_logged_as_peer_bytes(zc, source, work):
    """The other node has read half of the files. The log attributes such a file to the peer,
    unless the peer was too slow and the file came from the store."""
    log, names = os.path.join(work, "access.log"), iter([f"n{i}" for i in range(400)])
    for i in range(400):
        with open(os.path.join(source, f"n{i}"), "wb") as f:
            f.write(os.urandom(20_000))
    nodes = Nodes(zc)
    a = nodes.start(1, f"file://{source}")
    b = nodes.start(2, f"file://{source}", "--prefetch", "off", "--access-log", log)
    nodes.meet(a, b)
    opens = 0

    def both():
        nonlocal opens
        for i in range(10):
            name = next(names)
            if i % 2:
                a.read(name)
            b.read(name)
        opens += 10
        got = lines(log, opens)
        assert {(disk, peer + store) for _, disk, peer, store, *_ in got} == {(0, 20_000)}
        return any(peer for _, _, peer, *_ in got) and any(store for _, _, _, store, *_ in got)

    wait_for(both, message="all comes from one place")


def test_the_log_disables_the_kernel_view_and_unusable_paths_are_refused(zc, source, work):
    log = os.path.join(work, "access.log")
    m = zc.mount(f"file://{source}", "--frozen", "--kernel-view=auto", "--access-log", log)
    assert m.status()["kernel_view"].startswith("off: --access-log")
    point, cache = zc.place()
    call = ["mount", "--cache-dir", cache, "--cache-size", "64M", f"file://{source}", point, "--access-log"]
    zc.fails(*call, log, "--kernel-view", "on", words="exclude each other", status=2)
    zc.fails(*call, os.path.join(point, "log"), words="inside the mount itself", status=1)
    zc.fails(*call, "/no/such/folder/log", words="cannot write --access-log", status=1)
