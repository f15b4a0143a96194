# SPDX-License-Identifier: Apache-2.0
"""Tests through a real HDFS Router. Each file has a twin in the default nameservice: an unrelated file with the same
inode ID, length and modification time."""

import errno
import os
from pathlib import Path

import pytest
from servers import hdfs
from servers.hdfs_router import SECOND
from support import training_job
from support.data import MIB, make_bytes
from support.sources import RouterStore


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


@pytest.mark.full
@pytest.mark.parametrize("option", ["--metadata-ttl=1h", "--frozen"])
def test_a_datanode_request_costs_two_operations(zc, hdfs_router, option):
    data = make_bytes(48 * MIB, "shard")
    hdfs_router.second.put(SECOND + "/load/shard", data)
    hdfs_router.second.put(SECOND + "/load/first", b"first")
    m = zc.mount(f"{hdfs_router.url}{SECOND}/load", option, "--prefetch", "off", server=hdfs_router)
    os.listdir(m)
    assert m.read("first") == b"first"  # a mount's first read needs redirects
    before = m.requests()
    with open(hdfs_router.second.daemons["nn"].log, "rb") as audit:
        audit.seek(0, os.SEEK_END)
        assert m.read("shard") == data
        operations = audit.read().count(b"\tcmd=")
    sent = {kind: count - before[kind] for kind, count in m.requests().items()}
    assert (sent["gets"] < len(data) / (4 * MIB)) == (option == "--frozen")
    # The other requests are for block locations.
    assert sent["gets"] < operations <= 2 * (sent["gets"] + sent["others"]) + 4


def test_a_twin_is_not_mistaken_for_the_result_of_a_refused_rename(zc, hdfs_router):
    """A Router refuses to rename across nameservices, and the target looks like the renamed file."""
    hdfs_router.put_twins(SECOND + "/rename/new", b"new", "/twins/old", b"old")
    m = zc.mount(hdfs_router.url + "/", "--writable", server=hdfs_router)
    with pytest.raises(OSError) as e:
        os.rename(m.join("second/rename/new"), m.join("twins/old"))
    assert e.value.errno == errno.EXDEV
    assert (m.read("second/rename/new"), m.read("twins/old")) == (b"new", b"old")


@pytest.mark.full
def test_parts_are_concatenated_without_a_copy(zc, hdfs_router, work):
    data = make_bytes(73 * MIB, "parts")
    Path(work, "hdfs-site.xml").write_text(hdfs.site({"dfs.blocksize": "24m"}))
    m = zc.mount(hdfs_router.url + SECOND, "--writable", "--hadoop-conf", work, server=hdfs_router)
    Path(m.join("large")).write_bytes(data)
    assert hdfs_router.second.get(SECOND + "/large") == data
    blocks = hdfs_router.must("GET", SECOND + "/large", "GET_BLOCK_LOCATIONS")["LocatedBlocks"]["locatedBlocks"]
    assert [block["block"]["numBytes"] / MIB for block in blocks] == [24, 24, 24, 1]
    assert m.status()["backend"]["sent_bytes"] == len(data), "the parts were copied instead of concatenated"


@pytest.mark.full
@pytest.mark.timeout(1800)
def test_a_training_job_stays_in_its_nameservice(zc, hdfs_router):
    store = RouterStore(hdfs_router, SECOND)
    store.put_many({"job/" + name: data for name, data in training_job.FILES.items()})

    def stored(directory):
        return {f"{directory}/{name}": store.get(f"job/{directory}/{name}") for name in store.names("job/" + directory)}

    m = zc.mount(store.url("job"), "--writable", server=hdfs_router)
    with open(hdfs_router.default.daemons["nn"].log, encoding="utf-8") as audit:
        audit.seek(0, os.SEEK_END)
        training_job.run(m, stored)
        assert [line for line in audit if "\tsrc=/" in line] == [], "the job reached the other nameservice"
