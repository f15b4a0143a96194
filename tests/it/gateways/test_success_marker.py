# SPDX-License-Identifier: Apache-2.0
"""Tests that a client that has found another writer's _SUCCESS also lists the files that were stored before it."""

import os

import pytest
from servers.writestore import WriteStore
from support.gateway import Gateway
from support.loopback import Nodes
from support.upgrade import upgrade
from support.webhdfs import HdfsGateway
from support.zcache import wait_for

OPTIONS = ("--metadata-ttl", "1h", "--prefetch", "off")
MARKER = "table/_SUCCESS"
DIRECTORIES = ["table", "table/day=1", "table/day=2/hour=1"]
EARLY = {f"{directory}/part-0" for directory in DIRECTORIES}
LATE = {f"{directory}/part-1" for directory in DIRECTORIES}


class WebHdfsClient(HdfsGateway):
    def exists(self, path):
        return {200: True, 404: False}[self.ask(f"/{path}", "GETFILESTATUS")[0]]

    def files(self, top):
        found = set()
        for status in self.json(f"/{top}", "LISTSTATUS")["FileStatuses"]["FileStatus"]:
            path = f"{top}/{status['pathSuffix']}"
            found |= self.files(path) if status["type"] == "DIRECTORY" else {path}
        return found


class S3Client(Gateway):
    def exists(self, path):
        return {200: True, 404: False}[self.curl(f"/data/{path}", "--head")[0]]

    def files(self, top):
        return {item["Key"] for item in self.client().list_objects_v2(Bucket="data", Prefix=f"{top}/")["Contents"]}


class MountClient:
    def __init__(self, zc, *words, **settings):
        self.mount = zc.mount(*words, "--negative-metadata-ttl", "0", **settings)

    def exists(self, path):
        return os.path.exists(self.mount.join(path))

    def files(self, top):
        return {os.path.relpath(f"{directory}/{name}", self.mount.path)
                for directory, _, names in os.walk(self.mount.join(top)) for name in names}


@pytest.fixture
def store(zc):
    with WriteStore({key: key.encode() for key in {*EARLY, "other/file"}}) as started:
        yield started
        zc.finish()


def finish_table(store):
    for key in *LATE, MARKER:
        store.put(key, key.encode())


# A mount's lookups of a missing name alternate between a query of that name and a listing.
@pytest.mark.parametrize(("kind", "polls"), [pytest.param(WebHdfsClient, 1, marks=pytest.mark.in_gate), (S3Client, 1),
                                             (MountClient, 1), (MountClient, 2)])
def test_the_table_is_complete_once_its_marker_is_visible(zc, store, kind, polls):
    client = kind(zc, "s3://bucket", *OPTIONS, server=store)
    assert client.files("other") and client.files("table") == EARLY
    assert not any(client.exists(MARKER) for _ in range(polls))
    finish_table(store)
    assert client.exists(MARKER)
    listings = client.mount.requests()["lists"]
    assert all(client.mount.read(key) == key.encode() for key in EARLY) and client.files("other")
    assert client.mount.requests()["lists"] == listings
    assert client.files("table") == {*EARLY, *LATE, MARKER}
    listings = client.mount.requests()["lists"]
    assert client.exists(MARKER) and client.files("table")
    assert client.mount.requests()["lists"] == listings


def test_a_warm_after_the_marker_downloads_the_whole_table(zc, store):
    client = WebHdfsClient(zc, "s3://bucket", *OPTIONS, server=store)
    assert client.files("table") == EARLY
    finish_table(store)
    assert client.exists(MARKER)
    client.mount.warm("table")
    assert all(store.count("GET", key) for key in LATE)


def test_an_outdated_listing_stays_outdated_after_an_upgrade(zc, store):
    client = WebHdfsClient(zc, "s3://bucket", "--metadata-ttl", "indefinite", server=store)
    assert client.files("table") == EARLY
    finish_table(store)
    assert client.exists(MARKER)
    upgrade(client.mount, env=store.env())
    assert client.files("table") == {*EARLY, *LATE, MARKER}


@pytest.mark.usefixtures("idle_clock")
def test_no_node_takes_a_shared_listing_from_before_the_marker(zc, store):
    nodes = Nodes(zc)
    first, second = (WebHdfsClient(zc, "s3://bucket", *OPTIONS, "--bind", nodes.address(i), "--join",
                                   nodes.address(1), server=store) for i in (1, 2))
    nodes.meet(first.mount, second.mount)
    wait_for(lambda: second.mount.status()["uptime_s"] > 1)  # a node rejects pages from the time of its mount
    assert first.files("table") == EARLY
    finish_table(store)
    for client in second, first:
        assert client.exists(MARKER)
        assert client.files("table") == {*EARLY, *LATE, MARKER}
