# SPDX-License-Identifier: Apache-2.0
"""Tests of the warning that `zcache warm` has used listings from before its start."""

import os
import re

import pytest
from support.loopback import Nodes

pytestmark = pytest.mark.needs("fuse")


@pytest.fixture(name="dataset")
def dataset_fixture(stores, new_bucket):
    """Has enough directories for recursive listings, which fill them before the warm-up gets there."""
    server = stores.get("versitygw")
    name = new_bucket(server, {f"train/{number}/image": b"%d" % number for number in range(30)})
    return server, name


def follow_advice(zc, warning, path):
    zc.ok(*re.search(r"'zcache (refresh[^']*)'", warning)[1].split(), path)


@pytest.mark.parametrize("ttl", ["1h", "indefinite"])
def test_warm_names_the_refresh_that_finds_a_new_upload(zc, dataset, ttl):
    server, name = dataset
    m = zc.mount(f"s3://{name}", "--metadata-ttl", ttl, server=server)
    assert "refresh" not in m.warm("train").stderr
    server.client().put_object(Bucket=name, Key="train/new/image", Body=b"new")
    result = m.warm("train")
    assert "warmed 30 files" in result.stdout
    follow_advice(zc, result.stderr, m.join("train"))
    assert "warmed 31 files" in m.warm("train").stdout


@pytest.mark.parametrize("options", [["--frozen"], ["--metadata-ttl", "0"]], ids=["frozen", "without-ttl"])
def test_warm_names_no_refresh_that_would_change_nothing(zc, dataset, options):
    server, name = dataset
    m = zc.mount(f"s3://{name}", *options, server=server)
    m.warm("train")
    assert "refresh" not in m.warm("train").stderr


@pytest.mark.parametrize("used", [False, True])
def test_a_cluster_warm_reports_the_listings_of_other_nodes(zc, dataset, used):
    server, name = dataset
    nodes = Nodes(zc)
    a, b = (nodes.start(i, f"s3://{name}", "--metadata-ttl", "1h", server=server) for i in (1, 2))
    nodes.meet(a, b)
    if used:
        os.listdir(b.join("train"))
    server.client().put_object(Bucket=name, Key="train/new/image", Body=b"new")
    warning = zc.ok("warm", "--cluster", a.join("train")).stderr
    assert ("refresh --cluster" in warning) == used
    if used:
        follow_advice(zc, warning, a.join("train"))
        assert "warmed 31 files" in zc.ok("warm", "--cluster", a.join("train")).stdout
