# SPDX-License-Identifier: Apache-2.0
"""Tests that rereading data does not download it again, both for small reads that each reopen the file and for data
sets that are larger than the cache."""

import os
import random

import pytest
from servers.oddstore import OddStore, Pattern

pytestmark = pytest.mark.in_default

MIB = 1 << 20


class Store(OddStore):
    """A store whose ETag is the key. Its objects never change, so it need not hash them for each request."""

    def etag(self, key):
        return f'"{key}"'


def read_at(path, spans):
    """Reads each (offset, size) span with a separate open, as MosaicML's StreamingDataset reads its shards."""
    out = []
    for off, size in spans:
        with open(path, "rb", 0) as f:
            f.seek(off)
            data = b""
            while len(data) < size and (part := f.read(size - len(data))):
                data += part
            out.append(data)
    return out


def test_a_file_that_is_opened_for_each_record(zc):
    shard, record = Pattern(16 * MIB), 110000
    spans = [(i * record, record) for i in range(len(shard) // record)]
    with Store({"shard": shard}) as store:
        m = zc.mount("s3://bucket", server=store)
        for epoch in range(3):
            order = random.Random(epoch).sample(spans, len(spans))
            before = store.count(key="shard")
            assert read_at(m.join("shard"), order) == [shard[a:a + n] for a, n in order]
            assert epoch == 0 or store.count(key="shard") == before
        assert store.sent < 1.1 * len(shard)


def test_single_reads_in_a_large_file(zc):
    big = Pattern(1 << 30)
    spans = [(random.Random(i).randrange(len(big) - 4096), 4096) for i in range(20)]
    with Store({"big": big}) as store:
        m = zc.mount("s3://bucket", server=store)
        assert read_at(m.join("big"), spans) == [big[a:a + n] for a, n in spans]
        before = store.count(key="big")
        assert read_at(m.join("big"), spans) == [big[a:a + n] for a, n in spans]
        assert store.count(key="big") == before
        assert store.sent <= 8 * MIB


def read_once(m, name):
    """Reads a whole file and drops it from the page cache, as happens between the epochs of a large data set."""
    with open(m.join(name), "rb", 0) as f:
        while f.read(MIB):
            pass
        os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def test_shards_hit_although_few_fit(zc):
    """The data set is about twice the cache's size. Each later epoch still gets 90 % of the cache's size from the
    cache, even after a read of one file that is larger than the whole cache."""
    shards = {f"shard{i}": Pattern(14 * MIB) for i in range(9)}
    with Store({**shards, "big": Pattern(100 * MIB)}) as store:
        m = zc.mount("s3://bucket", "--prefetch", "off", "--no-dedup", server=store, size="64MiB")
        for epoch in range(4):
            if epoch == 3:
                read_once(m, "big")
            before = store.sent
            for name in random.Random(epoch).sample(sorted(shards), len(shards)):
                read_once(m, name)
            assert epoch == 0 or store.sent - before <= (9 * 14 - 0.9 * 64) * MIB, epoch
