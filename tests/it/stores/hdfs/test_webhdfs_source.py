# SPDX-License-Identifier: Apache-2.0
"""An HDFS source without Hadoop, which the default tier does not install. Another daemon's WebHDFS gateway stands in
for the NameNode and the DataNodes. It refuses zcache's own temporary names, so writes are left to unit-hdfs_write."""

import os
from pathlib import Path

import pytest
from support.data import MIB, make_bytes
from support.webhdfs import HdfsGateway

pytestmark = pytest.mark.in_default

FILES = {"empty": b"", "a b+c": b"name", "large": make_bytes(9 * MIB + 1, 0)}


def test_a_source_is_listed_warmed_and_then_read_from_the_cache(zc, work):
    store = Path(work, "store/data")
    store.mkdir(parents=True)
    for name, data in FILES.items():
        (store / name).write_bytes(data)
    namenode = HdfsGateway(zc, f"file://{store.parent}", serve=True)
    m = zc.mount(namenode.url + "/data")
    assert sorted(os.listdir(m)) == sorted(FILES)
    m.warm()
    gets = m.requests()["gets"]
    assert {name: m.read(name) for name in FILES} == FILES
    assert m.requests()["gets"] == gets > 0
