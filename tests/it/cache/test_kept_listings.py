# SPDX-License-Identifier: Apache-2.0
"""Tests of the listings that --keep-cache stores for outages."""

import contextlib
import os
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from servers.filterproxy import FilterProxy, Rejection


@pytest.mark.parametrize("outage_ends", [True, False])
def test_a_kept_listing_does_not_undo_the_mounts_own_changes(zc, stores, new_bucket, outage_ends):
    """A change through /b invalidates a listing of /a, which then fails."""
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
        if outage_ends:
            proxy.filter = lambda request: None
        assert set(os.listdir(m.join("a"))) - {"first", "second"} == {"kept", "new"}


def test_a_kept_listing_that_has_the_mounts_changes_is_served(zc, stores, new_bucket):
    """A read of a file that another client has replaced leaves the directory without a listing in memory."""
    server = stores.get("versitygw")
    bucket = new_bucket(server, {"deleted": b"old", "kept": b"old"})
    with FilterProxy(server) as proxy:
        m = zc.mount(f"s3://{bucket}", "--writable", "--metadata-ttl", "1h", server=proxy, keep=True)
        os.unlink(m.join("deleted"))
        zc.ok("refresh", m.path)
        assert os.listdir(m.path) == ["kept"]
        server.client().put_object(Bucket=bucket, Key="kept", Body=b"other")
        proxy.filter = lambda request: Rejection(400, "Broken") if request.operation != "GetObject" else None
        with pytest.raises(OSError, match="Stale|Input/output"):
            m.read("kept")
        assert os.listdir(m.path) == ["kept"]
