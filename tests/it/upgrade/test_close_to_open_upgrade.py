# SPDX-License-Identifier: Apache-2.0
"""A live upgrade keeps the way in which each source caches names, so that it neither slows a job nor misleads one."""

import os

import pytest
from support.recorded_bucket import recorded_bucket  # noqa: F401
from support.releases import RELEASE_0_10, release_binary
from support.upgrade import upgrade
from support.zcache import settle


@pytest.fixture(name="server")
def server_fixture(stores):
    return stores.get("versitygw")


def modes(m):
    return {source["path"]: (source["consistency"], source["options"]["metadata-ttl"])
            for source in m.status()["sources"]}


def test_a_source_of_release_0_10_keeps_its_ttl(zc, bucket, idle_clock):
    bucket.put("data/sample", b"sample")
    url, binary = f"s3://{bucket.name}", zc.binary
    zc.binary = release_binary(RELEASE_0_10)
    m = zc.mount([f"/first={url}/data"], "--writable", server=bucket.proxy)
    zc.ok("source", "add", "--writable", m, f"/added={url}/data")
    zc.binary = binary
    upgrade(m)
    zc.ok("source", "add", "--writable", m, f"/later={url}/runs")
    upgrade(m)
    assert modes(m) == {"/first": ("ttl", 60), "/added": ("ttl", 60), "/later": ("close-to-open", 0)}
    for path in "first/sample", "added/sample":
        assert m.read(path) == b"sample"
        settle([m])
        bucket.requests.clear()
        assert m.read(path) == b"sample" and bucket.requests == []


@pytest.mark.parametrize("options", [["--writable"], ["--metadata-ttl", "close-to-open"]], ids=" ".join)
def test_a_source_stays_close_to_open(zc, bucket, options):
    bucket.put("model", b"old")
    m = zc.mount(f"s3://{bucket.name}", *options, server=bucket.proxy)
    directory = os.open(m, os.O_RDONLY)
    try:
        assert os.listdir(directory) == ["model"] and m.read("model") == b"old"
        upgrade(m)
        for name in "model", "added":
            bucket.put(name, b"new")
        assert m.read("model") == b"new" and os.listdir(directory) == ["added", "model"]
    finally:
        os.close(directory)
    assert modes(m) == {"/": ("close-to-open", 0)}


def test_a_rollback_to_release_0_10_returns_to_the_ttl(zc, bucket):
    bucket.put("model", b"old")
    m = bucket.mount()
    with open(m.join("model"), "rb") as file:
        zc.binary, binary = release_binary(RELEASE_0_10), zc.binary
        upgrade(m)
        assert file.read() == b"old" and m.status()["options"]["metadata-ttl"] == 60
    zc.binary = binary
