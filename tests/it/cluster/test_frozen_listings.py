# SPDX-License-Identifier: Apache-2.0
"""`zcache status --cluster` reports nodes that list a frozen data set differently, and its remedy works."""

import json
import os
from pathlib import Path

import pytest
from support.loopback import Nodes

pytestmark = pytest.mark.needs("fuse")
KEYS = [f"data/{directory}/{number}" for directory in ("cat", "dög") for number in range(3)]


def tree(mount):
    return sorted(str(path.relative_to(mount.path)) for path in Path(mount.path).rglob("*"))


@pytest.fixture
def site(zc, stores, new_bucket):
    class Site:
        store = stores.get("versitygw")
        bucket = new_bucket(store, {key: key.encode() for key in KEYS})

        def start(self, number, *options, place=None):
            where = {"point": place.path, "cache": place.cache} if place else {}
            return Nodes(zc).start(number, [f"/data=s3://{self.bucket}/data"], "--share-listings", "off", *options,
                                   server=self.store, keep=True, **where)

        def change(self, added, deleted):
            for key in added:
                self.store.client().put_object(Bucket=self.bucket, Key=key, Body=b"new")
            for key in deleted:
                self.store.client().delete_object(Bucket=self.bucket, Key=key)

    return Site()


@pytest.mark.parametrize(("added", "deleted", "directory"), [
    (["data/dög/3"], [], "/data/dög"), ([], ["data/cat/0"], "/data/cat"), (["data/cat/9"], ["data/cat/1"], "/data/cat"),
    (["data/bird/0"], [], "/data")], ids=["added", "deleted", "renamed", "new-class"])
def test_a_restarted_node_that_lists_other_files_is_reported(zc, site, added, deleted, directory):
    first, second = site.start(1, "--frozen"), site.start(2, "--frozen")
    Nodes.meet(first, second)
    assert tree(first) == tree(second) and "all nodes answer" in zc.ok("status", "--cluster", first).stdout
    for mount in first, second:
        mount.warm()
    site.change(added, deleted)
    second.umount().check_returncode()
    second = site.start(2, "--frozen", place=second)
    Nodes.meet(first, second)
    assert tree(first) != tree(second)
    for mount in first, second:
        [problem] = json.loads(zc.ok("status", "--cluster", "--json", mount).stdout)["wrong"]
        assert f"frozen directory {directory}: " in problem and "unmount on all nodes" in problem
        assert zc.run("status", "--cluster", mount).returncode == 3

    for mount in first, second:
        mount.umount().check_returncode()
    first, second = site.start(1, "--frozen", place=first), site.start(2, "--frozen", place=second)
    Nodes.meet(first, second)
    assert tree(first) == tree(second) and "all nodes answer" in zc.ok("status", "--cluster", first).stdout
    first.warm()
    assert sum(mount.status()["backend"]["bytes"] for mount in (first, second)) == 3 * len(added)


@pytest.mark.parametrize("options", [["--frozen"], ["--metadata-ttl", "1h"]], ids=["frozen", "expiring"])
def test_listings_that_only_one_node_has_or_that_expire_are_no_problem(zc, site, options):
    first, second = site.start(1, *options), site.start(2, *options)
    Nodes.meet(first, second)
    tree(first)
    if "--frozen" in options:
        os.stat(second.join("data/cat/0"))
    else:
        site.change(["data/cat/3"], [])
        assert tree(first) != tree(second)
    for mount in first, second:
        assert "all nodes answer" in zc.ok("status", "--cluster", mount).stdout


def test_two_views_of_one_source_are_compared_separately(zc, site):
    mounts = site.start(1, "--frozen"), site.start(2, "--frozen")
    Nodes.meet(*mounts)
    assert tree(mounts[0]) == tree(mounts[1])
    site.change(["data/cat/3"], [])
    for mount in mounts:
        zc.ok("source", "add", "--frozen", mount, f"/later=s3://{site.bucket}/data", env=site.store.env())
        assert [len(os.listdir(mount.join(f"{view}/cat"))) for view in ("data", "later")] == [3, 4]
    for mount in mounts:
        assert "all nodes answer" in zc.ok("status", "--cluster", mount).stdout
