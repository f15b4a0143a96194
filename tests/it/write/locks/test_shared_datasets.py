# SPDX-License-Identifier: Apache-2.0
"""Tests of the real datasets library, and so of filelock, on a cache directory that several nodes share."""

import pytest
from support.loopback import Nodes
from support.shared_datasets import ROWS, SAMPLES, Ranks

pytestmark = [pytest.mark.full, pytest.mark.needs("root")]


@pytest.mark.parametrize("clustered", [False, True], ids=["separate", "cluster"])
def test_three_nodes_start_cold_without_a_barrier(zc, work, stores, new_bucket, clustered):
    server = stores.get("versitygw")
    arguments = "s3://" + new_bucket(server, {"train.jsonl": SAMPLES}), "--writable", "--global-locks"
    if clustered:
        nodes = [Nodes(zc).start(i, *arguments, server=server) for i in (1, 2, 3)]
        Nodes.meet(*nodes)
    else:
        nodes = [zc.mount(*arguments, server=server) for _ in range(3)]
    with Ranks(work, [node.path for node in nodes * 2]) as ranks:
        reports = ranks.load()
    assert [report and report["sum"] for report in reports] == [sum(range(ROWS))] * 6
    assert sum(report["builds"] for report in reports) == 1
