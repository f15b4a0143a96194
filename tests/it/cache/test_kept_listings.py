# SPDX-License-Identifier: Apache-2.0
"""Tests of the listings that --keep-cache stores for outages."""

import contextlib
import os
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from servers.filterproxy import FilterProxy, Rejection
from support.filtered_bucket import Bucket


def test_a_kept_listing_does_not_undo_the_mounts_own_changes(zc, stores, new_bucket):
    """A change through /b during a failing listing of /a leaves /a without a listing in memory."""
    server = stores.get("versitygw")
    url = "s3://" + new_bucket(server, {"deleted": b"old", "kept": b"old"})
    listing, torn = threading.Event(), threading.Event()

    def fail_listing(request):
        if request.operation != "ListObjects" or request.query.get("max-keys") == "1":
            return None
        listing.set()
        torn.wait(60)
        return Rejection(400, "Broken")

    with FilterProxy(server) as proxy, ThreadPoolExecutor(1) as pool:
        proxy.lock = contextlib.nullcontext()  # the held listing must not hold the uploads
        m = zc.mount([f"/a={url}", f"/b={url}"], "--writable", server=proxy, keep=True)
        assert sorted(os.listdir(m.join("a"))) == ["deleted", "kept"]
        with open(m.join("b/second"), "wb", buffering=0) as second:
            with open(m.join("b/first"), "wb") as first, open(m.join("a/new"), "wb") as new:
                os.unlink(m.join("a/deleted"))
                for file in first, second, new:
                    file.write(b"new")
            proxy.filter = fail_listing
            failing = pool.submit(os.listdir, m.join("a"))
            assert listing.wait(60)
        torn.set()
        failing.exception()
        proxy.filter = lambda request: None
        assert set(os.listdir(m.join("a"))) - {"first", "second"} == {"kept", "new"}


@pytest.fixture
def bucket(zc, stores, new_bucket):
    server = stores.get("versitygw")
    with FilterProxy(server) as proxy:
        yield Bucket(zc, server, new_bucket(server, {"log": b"1", "other": b"old"}), proxy)


def lose_listing_in_outage(bucket, m):
    """A read of a file that another client has replaced leaves the directory without a listing in memory."""
    bucket.put("other", b"replaced")
    bucket.proxy.filter = lambda request: Rejection(400, "Broken") if request.operation != "GetObject" else None
    with pytest.raises(OSError, match="Stale|Input/output"):
        m.read("other")


def test_a_kept_listing_that_has_the_mounts_changes_is_served(zc, bucket):
    m = bucket.mount("--metadata-ttl", "1h", "--prefetch", "off", keep=True)
    os.mkdir(m.join("new"))
    zc.ok("refresh", m.path)
    assert sorted(os.listdir(m.path)) == ["log", "new", "other"]
    lose_listing_in_outage(bucket, m)
    assert sorted(os.listdir(m.path)) == ["log", "new", "other"]


@pytest.mark.parametrize("mode, content", [("wb", b"2"), ("ab", b"12"), ("r+b", b"2")])
def test_a_kept_listing_does_not_restore_a_files_previous_version(bucket, mode, content):
    m = bucket.mount("--metadata-ttl", "1h", "--prefetch", "off", keep=True)
    assert sorted(os.listdir(m.path)) == ["log", "other"] and m.read("log") == b"1"
    with Path(m.join("log")).open(mode) as log:
        log.write(b"2")
    lose_listing_in_outage(bucket, m)
    with contextlib.suppress(OSError):
        os.listdir(m.path)
    bucket.proxy.filter = lambda request: None
    assert m.read("log") == content
