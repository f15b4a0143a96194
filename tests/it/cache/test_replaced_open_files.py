# SPDX-License-Identifier: Apache-2.0
"""Tests that an open file stays readable when its own mount replaces or deletes it while the cache is full."""

import itertools
import os
import random
from pathlib import Path

import pytest
from support.loopback import Nodes
from support.zcache import wait_for

MIB = 1 << 20
SAMPLE = MIB // 2


def replace(path):
    path.with_suffix(".new").write_bytes(b"the next version")
    path.with_suffix(".new").rename(path)


def read_samples(node, samples):
    for name in 2 * samples:
        assert len(node.read(name)) == SAMPLE


@pytest.mark.parametrize("count", [1, 3])
def test_an_open_file_displaces_a_full_cache(zc, work, count):
    """The file's first bytes may be in memory, other nodes may own it, and all other files may be more recent."""
    source, rng = Path(work, "source"), random.Random(1)
    source.mkdir()
    samples = [f"sample{i}" for i in range(24 * count)]
    cases = list(itertools.product([replace, os.unlink], [0, 2 * MIB], [False, True]))
    for name in samples:
        (source / name).write_bytes(rng.randbytes(SAMPLE))
    for i in range(len(cases)):
        (source / f"model{i}").write_bytes(rng.randbytes(5 * MIB + 1))
    arguments = (f"file://{source}", "--writable", "--chunk-size", "1MiB")
    if count == 1:
        node = zc.mount(*arguments, size="8MiB")
    else:
        node, *others = (Nodes(zc).start(i + 1, *arguments, size="8MiB") for i in range(count))
        Nodes.meet(node, *others)
    lost = []
    for i, (destroy, head, stays_idle) in enumerate(cases):
        expected, path = (source / f"model{i}").read_bytes(), Path(node.join(f"model{i}"))
        read_samples(node, samples)
        with path.open("rb") as f:
            assert f.read(head) == expected[:head]
            if stays_idle:
                read_samples(node, samples)
            destroy(path)
            wait_for(lambda name=path.name, how=destroy: how is replace or not (source / name).exists())
            os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
            try:
                f.seek(0)
                assert f.read() == expected
            except OSError:
                lost.append((destroy.__name__, head, stays_idle))
    assert not lost
