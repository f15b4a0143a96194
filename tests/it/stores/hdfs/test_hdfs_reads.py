# SPDX-License-Identifier: Apache-2.0
"""Cold reads from HDFS: the load on the NameNode, counted in its audit log, and files that another client changes."""

import contextlib
import errno
import os
import socket
import urllib.parse

import pytest
from support.data import MIB, make_bytes

SMALL = {f"small/{i}": make_bytes(1000 + i, i) for i in range(20)}


def large():
    return {"large/shard": make_bytes(48 * MIB, "shard")}


@pytest.fixture(scope="module")
def cluster(hdfs_cluster):
    hdfs_cluster.put_many({"/load/" + name: data for name, data in (SMALL | large()).items()})
    hdfs_cluster.must("PUT", "/load", "ALLOWSNAPSHOT")
    hdfs_cluster.must("PUT", "/load", "CREATESNAPSHOT", snapshotname="s")
    yield hdfs_cluster
    hdfs_cluster.must("DELETE", "/load", "DELETESNAPSHOT", snapshotname="s")
    hdfs_cluster.delete("/load")


def cost_of_reading(m, cluster, files):
    """Returns the number of NameNode operations, and that of DataNode requests."""
    os.listdir(m.join(os.path.dirname(next(iter(files)))))
    before = m.requests()["gets"]
    with open(cluster.daemons["nn"].log, "rb") as log:
        log.seek(0, os.SEEK_END)
        assert [name for name, data in files.items() if m.read(name) != data] == []
        return log.read().count(b"\tcmd="), m.requests()["gets"] - before


@pytest.mark.parametrize(("path", "option", "per_range"), [
    ("/load", "--metadata-ttl=1h", 3), ("/load/.snapshot/s", "--metadata-ttl=1h", 2), ("/load", "--frozen", 1)])
def test_a_read_costs_a_bounded_number_of_namenode_operations(zc, cluster, path, option, per_range):
    m = zc.mount(cluster.url + path, option, "--prefetch", "off", server=cluster)
    operations, _ = cost_of_reading(m, cluster, SMALL)
    assert len(SMALL) <= operations <= 2 * len(SMALL) + 4
    operations, ranges = cost_of_reading(m, cluster, large())
    backend = m.status()["backend"]
    assert ranges - backend["reissued"] - backend["retries"] <= 6  # a stalled request is repeated
    assert operations <= per_range * ranges + 4


def test_a_frozen_mount_notices_a_replaced_file(zc, hdfs_cluster):
    hdfs_cluster.put("/thawed/f", b"a" * 2 * MIB)
    m = zc.mount(hdfs_cluster.url + "/thawed", "--frozen", server=hdfs_cluster)
    os.listdir(m)
    hdfs_cluster.put("/thawed/f", b"b" * 2 * MIB)
    with pytest.raises(OSError) as e:
        m.read("f")
    assert e.value.errno == errno.ESTALE


# ------------------------------------------------------------------ files that are open for append

# Name: (size, block size). Files above 4 MiB are read by block locations, which omit the length of an open last block.
FILES = {"small": (100_000, 128 * MIB), "one-block": (9 * MIB, 128 * MIB), "partial-last-block": (9 * MIB, 4 * MIB),
         "full-last-block": (8 * MIB, 4 * MIB)}


def open_for_append(cluster, path):
    """Starts an append that never ends. Returns its connection."""
    to = urllib.parse.urlsplit(cluster.ask("POST", path, "APPEND")[1]["Location"])
    writer = socket.create_connection((to.hostname, to.port))
    writer.sendall(f"POST {to.path}?{to.query} HTTP/1.1\r\nHost: x\r\nContent-Length: 99\r\n\r\nmore".encode())
    cluster.wait(lambda: cluster.must("GET", path, "GET_BLOCK_LOCATIONS")["LocatedBlocks"]["isUnderConstruction"])
    return writer


def test_a_file_that_is_open_for_append_is_read_completely(zc, hdfs_cluster):
    hdfs_cluster.put("/open-files/closed", b"x")
    with contextlib.ExitStack() as writers:
        for name, (size, block) in FILES.items():
            hdfs_cluster.put(f"/open-files/{name}", make_bytes(size, name), blocksize=block)
            writers.enter_context(open_for_append(hdfs_cluster, f"/open-files/{name}"))
        m = zc.mount(hdfs_cluster.url + "/open-files", "--prefetch", "off", env=hdfs_cluster.env())
        assert m.read("closed") == b"x"  # block locations are used only after a first redirect
        for name, (size, _) in FILES.items():
            assert m.read(name) == make_bytes(size, name), name
    hdfs_cluster.delete("/open-files")
