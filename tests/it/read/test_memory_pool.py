# SPDX-License-Identifier: Apache-2.0
"""Tests of reading files that do not fit in the cache: each byte is downloaded once, and memory use stays near
--memory-target."""

import os
import threading

import pytest

pytestmark = pytest.mark.in_default

MIB = 1 << 20


def test_a_file_that_is_larger_than_the_cache(zc, work):
    size = 160 * MIB
    os.makedirs(os.path.join(work, "s"))
    with open(os.path.join(work, "s", "big"), "wb") as f:
        f.truncate(size)
        f.seek(100 * MIB + 5)
        f.write(b"here")
    m = zc.mount(f"file://{work}/s", "--cache-size", "24MiB", "--memory-target", "64MiB", "--prefetch", "off")
    with open(m.join("big"), "rb", 0) as f, open(os.path.join(work, "s", "big"), "rb", 0) as right:
        while data := f.read(MIB):
            assert data == right.read(len(data))
        assert f.tell() == size
    assert m.status()["fetch"]["store_bytes"] <= 1.02 * size


def test_many_readers_wait_for_their_turn(zc, work):
    os.makedirs(os.path.join(work, "s"))
    with open(os.path.join(work, "s", "big"), "wb") as f:
        f.truncate(1024 * MIB)
    m = zc.mount(f"file://{work}/s", "--cache-size", "16MiB", "--memory-target", "64MiB")
    wrong, zeros = [], bytes(MIB)

    def read(number):
        try:
            with open(m.join("big"), "rb", 0) as f:
                f.seek(number * 5 * MIB)
                if f.read(MIB) != zeros:
                    wrong.append(number)
        except OSError as e:
            wrong.append(e)

    threads = [threading.Thread(target=read, args=(i,)) for i in range(200)]
    for t in threads:
        t.start()
    for t in threads:
        t.join()
    assert not wrong
    if not zc.sanitizer_library():
        assert m.status()["memory"]["peak_rss_bytes"] <= (64 + 64) * MIB
