# SPDX-License-Identifier: Apache-2.0
"""Tests of concurrent use of a mount: while one application waits for the disk or the store, others continue."""

import concurrent.futures
import os
import random
import threading
import time

import pytest
from support.data import make_bytes
from support.paths import helper_library
from support.readers import same_tree

MIB = 1 << 20


@pytest.mark.sanitized
@pytest.mark.threads
def test_many_threads_read(zc, stores, tree):
    """Several threads read uncached data at once: random ranges of a large file, then many small files."""
    folder, sizes = tree
    server = stores.get("versitygw")
    m = zc.mount("s3://" + stores.bucket(server, "tree", folder), server=server)
    big = make_bytes(sizes["large/forty"], "large/forty")
    fd = os.open(m.join("large/forty"), os.O_RDONLY)

    def piece(i):
        r = random.Random(i)
        at, size = r.randrange(len(big)), r.choice([1, 4096, 65536, 3 * MIB])
        assert os.pread(fd, size, at) == big[at:at + size], (at, size)

    try:
        with concurrent.futures.ThreadPoolExecutor(8) as pool:
            list(pool.map(piece, range(100)))
            whole = [pool.submit(m.read, "large/forty") for _ in range(4)]
            assert all(w.result() == big for w in whole)
    finally:
        os.close(fd)
    small = [name for name in sizes if name.startswith("many/")]
    with concurrent.futures.ThreadPoolExecutor(16) as pool:
        assert list(pool.map(lambda name: len(m.read(name)), small)) == [sizes[name] for name in small]
    same_tree(m, folder, sizes)


def test_a_slow_disk_does_not_hold_up_others(zc, tmp_path):
    """While one close waits for fsync on a slow cache disk, a read of another file completes."""
    library = helper_library(zc.binary, "slow_sync")
    assert os.path.exists(library)
    (tmp_path / "there").write_bytes(b"x")
    m = zc.mount(f"file://{tmp_path}", "--writable", "--write-back", prefix=["env", f"LD_PRELOAD={library}"])
    written, ended = threading.Event(), threading.Event()

    def write():
        fd = os.open(m.join("new"), os.O_WRONLY | os.O_CREAT)
        os.write(fd, b"y")
        written.set()
        os.close(fd)
        ended.set()

    writer = threading.Thread(target=write)
    writer.start()
    try:
        assert written.wait(60)
        time.sleep(0.3)
        assert m.read("there") == b"x"
        # The close makes three fsync calls, each delayed by a second.
        assert not ended.is_set(), "the reader waited for the disk"
    finally:
        writer.join()
    assert m.umount().returncode == 0
    assert (tmp_path / "new").read_bytes() == b"y"


def test_a_writer_without_space_does_not_hold_up_others(zc, proxy, new_bucket):
    """While a writer waits for a slow upload to free cache space, the directory can still be listed."""
    p, server = proxy
    m = zc.mount(f"s3://{new_bucket(server, {})}", "--writable", size="48MiB",
                 env={**server.env(), "AWS_ENDPOINT_URL": p.url})
    written = [0]

    def write():
        with open(m.join("large"), "wb", buffering=0) as f:
            while written[-1] < 90 * MIB:
                written.append(written[-1] + f.write(bytes(MIB)))

    p.say("rate 100000")
    writer = threading.Thread(target=write)
    writer.start()
    try:
        before = -1
        while written[-1] < 16 * MIB or before < written[-1]:
            before = written[-1]
            time.sleep(3)  # longer than any scheduling delay, so that no progress means that the writer is blocked
        assert os.listdir(m.path) == ["large"]
        assert written[-1] == before
    finally:
        p.say("rate 0")
        writer.join()
    assert os.path.getsize(m.join("large")) == 90 * MIB
