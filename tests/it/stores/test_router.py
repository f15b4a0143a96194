# SPDX-License-Identifier: Apache-2.0
"""Tests through a real HDFS Router. Each file has a twin in the default nameservice: an unrelated file with the same
inode ID, length and modification time."""

import errno
import os

import pytest
from servers.hdfs_router import SECOND
from support.data import MIB, make_bytes


def test_an_append_changes_only_its_file(zc, hdfs_router):
    log = SECOND + "/append/train.log"
    hdfs_router.put_twins(log, b"step 1\n", "/twins/table", b"1,2,30\n")
    m = zc.mount(hdfs_router.url + os.path.dirname(log), "--writable", server=hdfs_router)
    with open(m.join("train.log"), "ab") as f:
        f.write(b"step 2\n")
    assert hdfs_router.default.get("/twins/table") == b"1,2,30\n"
    assert hdfs_router.second.get(log) == b"step 1\nstep 2\n"
    assert m.status()["backend"]["sent_bytes"] == len(b"step 2\n")


def test_reads_return_no_bytes_of_a_twin(zc, hdfs_router):
    files = {str(size): make_bytes(size, size) for size in (100, MIB, 9 * MIB)}
    for name, data in files.items():
        hdfs_router.put_twins(f"{SECOND}/read/{name}", data, f"/twins/{name}", bytes(len(data)))
    for options in (), ("--frozen",):
        m = zc.mount(f"{hdfs_router.url}{SECOND}/read", *options, server=hdfs_router)
        assert [name for name, data in files.items() if m.read(name) != data] == []


def test_a_twin_confirms_no_rename(zc, hdfs_router):
    """A Router refuses to rename across nameservices, and the target looks like the renamed file."""
    hdfs_router.put_twins(SECOND + "/rename/new", b"new", "/twins/old", b"old")
    m = zc.mount(hdfs_router.url + "/", "--writable", server=hdfs_router)
    with pytest.raises(OSError) as e:
        os.rename(m.join("second/rename/new"), m.join("twins/old"))
    assert e.value.errno == errno.EXDEV
    assert (m.read("second/rename/new"), m.read("twins/old")) == (b"new", b"old")
