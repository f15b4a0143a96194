# SPDX-License-Identifier: Apache-2.0
"""Tests of loaders that open a large file again for each sample."""

import contextlib
import os
import random
import subprocess
import sys

import pytest
from servers.oddstore import OddStore, Pattern
from support.gateway import Gateway
from support.zcache import wait_for

KIB, MIB = 1 << 10, 1 << 20
DATA, RECORD, BLOCK = Pattern(24 * MIB), 4 * KIB, 64 * KIB
# At most two in a chunk, which is too few to complete it.
OFFSETS = random.Random(1).sample(range(MIB, len(DATA), 2 * MIB), 12)


class Store(OddStore):
    def etag(self, key):
        return f'"{list(self.objects).index(key):032x}"'


def read(path, *offsets):
    with open(path, "rb", buffering=0) as file:
        for at in (0, *offsets):
            assert os.pread(file.fileno(), RECORD, at) == DATA[at:at + RECORD]


def remap(path, at):
    """Runs in another process, because a page fault holds the interpreter lock that the store needs."""
    code = f"import mmap, os; os.write(1, mmap.mmap(0, 0, prot=mmap.PROT_READ)[{at}:{at + RECORD}])"
    with open(path, "rb") as file:
        assert subprocess.check_output([sys.executable, "-S", "-c", code], stdin=file) == DATA[at:at + RECORD]


@pytest.mark.sanitized
@pytest.mark.threads
@pytest.mark.parametrize("sample", [read, remap])
def test_seven_samples_download_a_file_and_later_files_need_one_for_each_4_mib(zc, sample):
    with Store(dict.fromkeys("abc", DATA)) as store:
        m = zc.mount("s3://bucket", server=store)
        for done, (key, samples) in enumerate({"a": 7, "b": 7, "c": 6}.items()):
            for at in OFFSETS[:samples]:
                assert store.sent < (done + 0.25) * len(DATA)
                sample(m.join(key), at)
            wait_for(lambda done=done: m.status()["cache"]["complete"] > done)
        assert store.sent < 3.25 * len(DATA) and store.count() <= 80


@pytest.mark.sanitized
def test_scattered_gateway_ranges_download_the_object(zc):
    with Store({"a": DATA}) as store:
        client = Gateway(zc, "s3://bucket", serve=True, server=store).client()
        for at in random.Random(1).sample(range(MIB, len(DATA), MIB // 2), 28):
            assert store.sent <= 28 * BLOCK
            body = client.get_object(Bucket="data", Key="a", Range=f"bytes={at}-{at + RECORD - 1}")["Body"]
            assert body.read() == DATA[at:at + RECORD]
        wait_for(lambda: store.sent == len(DATA))


# The key and the offsets of each open. The cache holds two files.
SPARSE_READERS = {
    "header-and-index": [("a", [MIB, len(DATA) - RECORD])] * 12,
    "directory-exceeds-cache": [(key, [at]) for key in "abcd" for at in OFFSETS],
    "tree-exceeds-cache": [(f"{key}/video", [at]) for at in OFFSETS for key in "abcd"],
    "columns": [("table", [len(DATA) - 2 * RECORD, at]) for at in OFFSETS],
}


@pytest.mark.parametrize("reader", SPARSE_READERS)
def test_sparse_readers_download_only_their_blocks(zc, reader):
    opens = SPARSE_READERS[reader]
    data = DATA[:-4] + b"PAR1" if reader == "columns" else DATA
    with Store({key: data for key, _ in opens}) as store:
        m = zc.mount("s3://bucket", server=store, size="64MiB")
        os.listdir(m)
        for key, offsets in opens:
            read(m.join(key), *offsets)
        assert store.sent <= BLOCK * len({(key, at) for key, offsets in opens for at in (0, *offsets)})


@pytest.mark.parametrize("layout", ["{}/video", "{}/camera/video"])
def test_directories_that_exceed_the_cache_together_download_only_their_blocks(zc, layout):
    keys = [layout.format(i) for i in range(10)]
    with Store(dict.fromkeys(keys, DATA)) as store:
        m = zc.mount("s3://bucket", server=store, size="200MiB")
        os.listdir(m)
        for key in keys:
            for at in OFFSETS[:8]:
                read(m.join(key), at)
        assert store.sent <= len(keys) * 9 * BLOCK


def test_a_job_that_stays_in_one_of_many_directories_downloads_its_files(zc):
    keys = [f"0/{name}" for name in "abcd"]
    with Store(dict.fromkeys(keys + [f"{i}/a" for i in range(1, 10)], DATA)) as store:
        m = zc.mount("s3://bucket", server=store, size="200MiB")
        os.listdir(m)
        for at in OFFSETS + [at + MIB // 2 for at in OFFSETS[:4]]:
            for key in keys:
                read(m.join(key), at)
        wait_for(lambda: m.status()["cache"]["complete"] == len(keys))


@pytest.mark.parametrize("handles", [2, 4])
def test_a_few_members_of_an_open_archive_download_only_their_blocks(zc, handles):
    with Store({"a": DATA}) as store, contextlib.ExitStack() as stack:
        m = zc.mount("s3://bucket", server=store)
        files = [stack.enter_context(open(m.join("a"), "rb", buffering=0)) for _ in range(handles)]
        for i, at in enumerate(OFFSETS[:10]):
            assert os.pread(files[i % handles].fileno(), BLOCK, at) == DATA[at:at + BLOCK]
        assert store.sent <= 10 * BLOCK
