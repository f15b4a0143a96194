# SPDX-License-Identifier: Apache-2.0
"""A directory of S3 whose last file is removed exists until rmdir, and does not return afterwards. Its marker is
written after a delay, and until then the store does not report the directory."""

import errno
import os

import pytest
from support.gateway import Gateway
from support.zcache import wait_for

pytestmark = pytest.mark.in_default


def keys_of(server, bucket):
    return {o["Key"] for o in server.client().list_objects_v2(Bucket=bucket).get("Contents", [])}


def unlink(m):
    os.unlink(m.join("p/d/f"))


def move_out(m):
    os.rename(m.join("p/d/f"), m.join("keep"))


def stage_only(m):
    """The directory is left with a file that the store does not have yet."""
    with open(m.join("p/d/new.tmp"), "wb"):
        unlink(m)


EMPTYING = {"unlink": (unlink, []), "move out": (move_out, []), "staged file": (stage_only, ["new.tmp"])}


@pytest.mark.parametrize("how", EMPTYING)
def test_the_directory_stays_until_rmdir(zc, proxy, new_bucket, how):
    """Every lookup and listing asks the store, which refuses the marker for the time being."""
    p, server = proxy
    empty, left = EMPTYING[how]
    bucket = new_bucket(server, {"p/d/f": b"x", "keep": b"x"})
    m = zc.mount(f"s3://{bucket}", "--writable", "--metadata-ttl", "minimal",
                 env={**server.env(), "AWS_ENDPOINT_URL": p.url})
    p.fault("slowdown", 1, 0, f"PUT /{bucket}/p/d/")
    try:
        empty(m)
        assert sorted(os.listdir(m)) == ["keep", "p"]
        assert os.listdir(m.join("p")) == ["d"]
        assert os.listdir(m.join("p/d")) == left
    finally:
        p.clear()
    for name in left:
        os.unlink(m.join("p/d", name))
    os.rmdir(m.join("p/d"))
    os.rmdir(m.join("p"))
    assert m.umount().returncode == 0  # writes all markers that are still pending
    assert keys_of(server, bucket) == {"keep"}


def rmdir_parent(g):
    with pytest.raises(OSError) as e:
        os.rmdir(g.mount.join("p"))
    assert e.value.errno == errno.ENOTEMPTY


# What happens before the marker is written -> the directories that the store has in the end.
NEXT_STEPS = {
    "rename": (lambda g: os.rename(g.mount.join("p/d"), g.mount.join("e")), {"p", "e"}),
    "rename the parent": (lambda g: os.rename(g.mount.join("p"), g.mount.join("q")), {"q", "q/d"}),
    "rmdir of the parent": (rmdir_parent, {"p", "p/d"}),
    "gateway delete": (lambda g: g.client().delete_object(Bucket="data", Key="p/d/"), set()),
}


@pytest.mark.parametrize("step", NEXT_STEPS)
def test_changes_before_the_marker_is_written(zc, stores, new_bucket, step):
    server = stores.get("versitygw")
    change, directories = NEXT_STEPS[step]
    bucket = new_bucket(server, {"p/d/f": b"x", "keep": b"x"})
    g = Gateway(zc, f"s3://{bucket}", "--writable", server=server)
    g.client()  # the first client takes long to build
    unlink(g.mount)
    change(g)
    assert g.mount.umount().returncode == 0
    keys = keys_of(server, bucket)
    assert {key[:i] for key in keys for i, c in enumerate(key) if c == "/"} == directories


def test_an_existing_marker_is_not_written_again(zc, stores, new_bucket):
    """That would bring back a directory that another machine has removed in the meantime."""
    server = stores.get("versitygw")
    bucket = new_bucket(server, {"p/d/": b"", "p/d/f": b"x", "keep": b"x"})
    m = zc.mount(f"s3://{bucket}", "--writable", server=server)
    assert os.listdir(m.join("p/d")) == ["f"]
    unlink(m)
    server.client().delete_object(Bucket=bucket, Key="p/d/")
    assert m.umount().returncode == 0
    assert keys_of(server, bucket) == {"keep"}


def test_a_listing_that_is_older_than_the_marker(zc, proxy, new_bucket):
    """The store answers the listing while the marker is missing, and the response arrives after the marker."""
    p, server = proxy
    bucket = new_bucket(server, {"p/d/f": b"x", "p/keep": b"x"})
    m = zc.mount(f"s3://{bucket}", "--writable", "--metadata-ttl", "minimal",
                 env={**server.env(), "AWS_ENDPOINT_URL": p.url})
    parent = os.open(m.join("p"), os.O_RDONLY | os.O_DIRECTORY)
    try:
        p.fault("before", 1, 1, f"PUT /{bucket}/p/d/")
        unlink(m)
        wait_for(lambda: p.stats()["faults"])
        p.fault("after", 1, 0, "prefix=p%2F")
        assert sorted(os.listdir(f"/proc/self/fd/{parent}")) == ["d", "keep"]  # without a lookup of p
        assert p.stats()["faults"] > 1
    finally:
        os.close(parent)
    assert m.umount().returncode == 0
