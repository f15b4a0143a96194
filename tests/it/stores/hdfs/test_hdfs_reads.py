# SPDX-License-Identifier: Apache-2.0
"""Tests of the load that cold reads put on a NameNode, by the lines in its audit log."""

import errno
import os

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
def test_operations_per_read(zc, cluster, path, option, per_range):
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
