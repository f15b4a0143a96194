# SPDX-License-Identifier: Apache-2.0
"""Tests of the mount's page cache without passthrough: backward copies, duplicates, and --direct-io."""

import contextlib
import mmap
import os
import subprocess
import sys
import time

import pytest
from servers.oddstore import OddStore, Pattern
from support.readers import pages_of
from support.zcache import wait_for

KIB, MIB = 1 << 10, 1 << 20
FAULT = 64 * KIB  # what a backward copy reads with each page fault, if the kernel's window is 128 KiB
SIZE = 32 * MIB


@pytest.fixture(name="source")
def _source(tmp_path):
    (tmp_path / "model").write_bytes(os.urandom(SIZE))
    return tmp_path


@contextlib.contextmanager
def open_without_read_ahead(path):
    with open(path, "rb", buffering=0) as f:
        os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_RANDOM)
        yield f.fileno()


def descending(start, count, step=FAULT):
    return [start - i * step for i in range(1, count + 1)]


def resident(path):
    return pages_of(path) * mmap.PAGESIZE


@pytest.mark.parametrize("state", ["cached", "uncached", "cache-full"])
def test_a_backward_copy_out_of_a_mapping_gets_the_right_bytes(zc, source, state):
    data = (source / "model").read_bytes()[:SIZE - 1000]
    os.truncate(source / "model", len(data))
    m = zc.mount(f"file://{source}", "--passthrough", "off", size="16MiB" if state == "cache-full" else "256MiB")
    if state == "cached":
        m.warm()
    with open(m.join("model"), "rb") as f, mmap.mmap(f.fileno(), 0, prot=mmap.PROT_READ) as mapped:
        for at in descending(SIZE, SIZE // (4 * KIB), 4 * KIB):
            assert mapped[at:at + 4 * KIB] == data[at:at + 4 * KIB]
    assert os.stat(m.join("model")).st_size == len(data)


@pytest.mark.parametrize("event", ["write", "write-and-close", "rename", "replace", "upgrade"])
def test_a_backward_reader_gets_the_right_bytes_after_an_event(zc, source, event):
    expected = bytearray((source / "model").read_bytes())
    m = zc.mount(f"file://{source}", "--passthrough", "off", "--writable")
    m.warm()
    with open_without_read_ahead(m.join("model")) as fd, contextlib.ExitStack() as writers:
        for at in descending(SIZE, 5):
            os.pread(fd, FAULT, at)
        if event == "rename":
            os.rename(m.join("model"), m.join("renamed"))
        elif event == "replace":
            with open(m.join("new"), "wb") as f:
                f.write(bytes(SIZE))
            os.rename(m.join("new"), m.join("model"))
        elif event == "upgrade":
            zc.ok("upgrade", "--program", zc.binary, m.path)
            m.pid = m.status()["pid"]
        else:
            writer = writers.enter_context(open(m.join("model"), "r+b", buffering=0))
            for at in range(MIB, SIZE, MIB):
                expected[at:at + 4 * KIB] = bytes(4 * KIB)
                os.pwrite(writer.fileno(), bytes(4 * KIB), at)
            if event == "write-and-close":
                writer.close()
        for at in descending(SIZE, SIZE // FAULT):
            assert os.pread(fd, FAULT, at) == expected[at:at + FAULT], at


COPY_FOR_EVER = """
import mmap, os, sys
while True:
    with open(sys.argv[1], "rb") as f, mmap.mmap(f.fileno(), 0, prot=mmap.PROT_READ) as mapped:
        os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        print(flush=True)
        mapped[::-4096]
"""


def test_a_daemon_that_is_killed_during_a_backward_copy_exits(zc, source):
    """A thread that waits for a page of an unanswered read would keep the killed daemon and its mount alive."""
    for delay_ms in range(1, 31):
        m = zc.mount(f"file://{source}", "--passthrough", "off")
        m.warm()
        with subprocess.Popen([sys.executable, "-c", COPY_FOR_EVER, m.join("model")], stdout=subprocess.PIPE,
                              stderr=subprocess.DEVNULL) as reader:
            try:
                reader.stdout.readline()
                time.sleep(delay_ms / 1000)
                m.kill()
                assert reader.wait(30) != 0
            finally:
                subprocess.run(["umount", "--force", m.path], check=False)  # aborts the connection
                reader.kill()


def test_read_ahead_follows_a_backward_reader(zc):
    """The file is larger than the cache, so only the reader's stream keeps the download going."""
    size, length = 4096 * MIB, 24 * MIB
    data = Pattern(size)
    with OddStore({"model": data}) as store:
        store.etag = lambda key: '"large"'
        m = zc.mount("s3://bucket", "--passthrough", "off", server=store, size="1GiB")
        with open_without_read_ahead(m.join("model")) as fd:
            for at in descending(size, length // FAULT):
                assert os.pread(fd, FAULT, at) == data[at:at + FAULT]
                if at % MIB == 0:  # lets downloads keep up with the reader
                    wait_for(lambda: m.status()["sources"][0]["loading"] == [])
            status = m.status()
    assert status["fetch"]["store_bytes"] > 8 * (length - 4 * MIB)  # a scan's window is 8 times what it has read


@pytest.mark.sanitized
@pytest.mark.threads
@pytest.mark.parametrize("cached", [True, False], ids=["cached", "uncached"])
def test_data_that_the_daemon_serves_stays_in_the_page_cache_once(zc, tmp_path, cached):
    def read(file):
        return file.read()

    def copy_backward(file):
        with mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ) as mapped:
            return mapped[::-1][::-1]

    readers = {110_000: read, 3 * MIB + 1: read, 9 * MIB + 1: read, 16 * MIB: copy_backward}
    for size in readers:
        (tmp_path / str(size)).write_bytes(os.urandom(size))
    m = zc.mount(f"file://{tmp_path}", "--passthrough", "off")
    if cached:
        m.warm()
    for size, reader in readers.items():
        with open(m.join(str(size)), "rb") as file:
            assert reader(file) == (tmp_path / str(size)).read_bytes()
        with open(m.backing_file(size), "rb") as backing:
            os.fsync(backing.fileno())  # the daemon does not wait for a busy disk
    wait_for(lambda: all(resident(m.backing_file(size)) <= size / 5 for size in readers), 20, step=0.5)


@pytest.mark.parametrize("options, size, cached, bypasses", [
    ([], 5 * MIB, True, False),
    (["--direct-io"], 5 * MIB, True, True),
    (["--direct-io"], 5 * MIB, False, True),
    (["-o", "direct_io"], 4 * MIB + 1, True, True),
    (["--direct-io"], 4 * MIB, True, False),
])
def test_direct_io_bypasses_the_page_cache_for_large_files(zc, tmp_path, options, size, cached, bypasses):
    data = os.urandom(size)
    (tmp_path / "file").write_bytes(data)
    m = zc.mount(f"file://{tmp_path}", "--passthrough", "off", *options)
    if cached:
        m.warm()
    with open(m.join("file"), "rb") as f:
        assert f.read() == data
        assert (resident(f.name) == 0) == bypasses
        with mmap.mmap(f.fileno(), 0, mmap.MAP_PRIVATE, mmap.PROT_READ) as mapped:
            assert mapped[:] == data


def test_direct_io_leaves_passthrough_on(zc, source):
    m = zc.mount(f"file://{source}", "--direct-io")
    m.warm()
    assert m.read("model") == (source / "model").read_bytes()
    status = m.status()
    assert status["fuse"]["read_bytes"] == (0 if status["passthrough"] == "on" else SIZE)


def test_a_direct_reader_sees_later_writes(zc, source):
    m = zc.mount(f"file://{source}", "--passthrough", "off", "--direct-io", "--writable")
    expected = bytearray((source / "model").read_bytes())
    with open(m.join("model"), "rb", buffering=0) as reader, open(m.join("model"), "r+b", buffering=0) as writer:
        assert os.pread(reader.fileno(), 100, MIB) == expected[MIB:MIB + 100]
        os.pwrite(writer.fileno(), b"changed", MIB + 10)
        expected[MIB + 10:MIB + 17] = b"changed"
        assert os.pread(reader.fileno(), 100, MIB) == expected[MIB:MIB + 100]
    assert (source / "model").read_bytes() == expected
