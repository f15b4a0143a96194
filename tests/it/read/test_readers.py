# SPDX-License-Identifier: Apache-2.0
"""Tests of reading records from large files through common libraries. Each byte must be downloaded only once, in the
first epoch."""

import json
import os
import subprocess
import sys

import pytest
from servers.oddstore import OddStore
from support.data import MIB, files_below
from support.paths import ROOT
from support.zcache import wait_for

READER = os.path.join(ROOT, "tests/readers/records.py")
KINDS = ["buffered", "unbuffered", "reopened", "memmap", "memmap-anew", "lmdb", "hdf5", "zip", "tar"]


@pytest.fixture(scope="module")
def store(base):
    folder = os.path.join(base, "records")
    subprocess.run([sys.executable, READER, "make", folder, "--records", "600"], check=True)
    objects = {}
    for path in files_below(folder):
        with open(os.path.join(folder, path), "rb") as f:
            objects[path] = f.read()
    with OddStore(objects) as s:
        yield s


def epochs(store, mount, kind, *options):
    """Reads two epochs. Returns (the bytes that the store sent in the first, the requests that it received in the
    second)."""
    sent = store.sent
    with subprocess.Popen([sys.executable, READER, "read", kind, mount.path, "--pause", *options],
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as reader:
        first = json.loads(reader.stdout.readline())
        wait_for(lambda: mount.status()["backend"]["in_flight"] == 0)  # read-ahead of the first epoch
        sent, before = store.sent - sent, len(store.requests)
        second = json.loads(reader.communicate("\n", timeout=60)[0])
    assert reader.returncode == 0 and first["wrong"] == second["wrong"] == 0
    return sent, store.requests[before:]


@pytest.mark.parametrize("kind", KINDS)
def test_the_second_epoch_asks_for_nothing(zc, store, kind):
    m = zc.mount("s3://bucket", "--metadata-ttl", "indefinite", server=store)
    sent, asked = epochs(store, m, kind)
    assert asked == []
    assert sent <= 1.1 * max(len(data) for data, _ in store.objects.values())


@pytest.mark.parametrize("kind", ["buffered", "reopened"])
def test_records_here_and_there_are_kept(zc, store, kind):
    """Sparse reads of 1 % of the records fill only parts of cache chunks. The second epoch must still find them
    cached."""
    m = zc.mount("s3://bucket", "--metadata-ttl", "indefinite", server=store)
    sent, asked = epochs(store, m, kind, "--share", "0.01")
    assert asked == []
    assert sent <= 6 * MIB
