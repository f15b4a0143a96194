# SPDX-License-Identifier: Apache-2.0
"""Tests that reads return the right bytes on stores whose ETags are unreliable or are compared incorrectly."""

import contextlib
import errno
import os
import threading
import time

import pytest
from servers.oddstore import OddStore
from support.zcache import wait_for

MIB = 1 << 20
DIGEST = '"0123456789abcdef0123456789abcdef"'
TTL = ("--metadata-ttl", "1s")


class Constant(OddStore):
    """Reports the same ETag for every object. Listings may report a different ETag than headers."""

    def __init__(self, objects, tag, listed=None):
        self.tag, self.listed = tag, listed
        super().__init__(objects)

    def etag(self, key):
        return self.tag

    def listing(self, query):
        tag, self.tag = self.tag, self.tag if self.listed is None else self.listed
        try:
            return super().listing(query)
        finally:
            self.tag = tag


@pytest.mark.parametrize("tag, others", [('""', {}), (DIGEST, {}), (DIGEST, {"g": b"longer"})],
                         ids=["empty", "alone", "others"])
def test_a_replacement_of_the_same_size_is_noticed_despite_a_constant_etag(zc, tag, others):
    with Constant({"f": b"old", **others}, tag) as store:
        m = zc.mount("s3://bucket", *TTL, server=store)
        assert m.read("f") == b"old"
        store.put("f", b"new")
        wait_for(lambda: m.read("f") == b"new", 10, 0.2, "the old bytes stay")


def test_a_descriptor_never_mixes_versions_despite_a_constant_etag(zc):
    with Constant({"f": b"A" * (32 * MIB)}, DIGEST) as store:
        m = zc.mount("s3://bucket", server=store)
        fd = os.open(m.join("f"), os.O_RDONLY)
        try:
            assert os.pread(fd, 3, 0) == b"AAA"
            store.put("f", b"B" * (40 * MIB), time.time() + 5)
            with pytest.raises(OSError) as e:
                os.pread(fd, 3, 24 * MIB)
            assert e.value.errno == errno.ESTALE
        finally:
            os.close(fd)


def test_empty_etags_that_differ_are_one_version(zc):
    """A listing has an empty ETag, and HEAD an empty one in quotes. Both give one version, so the cache stays valid."""
    with Constant({"f": b"bytes"}, '""', "") as store:
        m = zc.mount("s3://bucket", "--metadata-ttl", "minimal", server=store)
        assert m.read("f") == b"bytes"  # the version comes from a HEAD
        m.warm()  # the version comes from a listing
        assert m.read("f") == b"bytes"
        assert store.count("GET", "f") == 1


class Refusing(OddStore):
    """Refuses every If-Match."""

    def answer(self, request):
        if request.headers.get("If-Match"):
            request.refuse(412, "PreconditionFailed")
            return True
        return False


class Weak(Refusing):
    def etag(self, key):
        return "W/" + super().etag(key)


@pytest.mark.parametrize("kind", [Refusing, Weak])
def test_reads_succeed_if_the_store_refuses_every_if_match(zc, kind):
    with kind({"f": b"bytes"}) as store:
        m = zc.mount("s3://bucket", *TTL, server=store)
        assert m.read("f") == b"bytes"
        store.put("f", b"other")
        wait_for(lambda: m.read("f") == b"other", 10, 0.2, "the old bytes stay")


class ListedOtherwise(OddStore):
    """Reports different ETags in listings than in headers, as gateways to Azure do."""

    listing_now = threading.local()

    def etag(self, key):
        tag = super().etag(key)
        return f'"0x{tag[1:10]}-1"' if getattr(self.listing_now, "on", False) else tag

    def listing(self, query):
        self.listing_now.on = True
        try:
            return super().listing(query)
        finally:
            self.listing_now.on = False


@pytest.mark.parametrize("options", [(), TTL], ids=["default", "short"])
def test_reads_succeed_if_listings_and_headers_have_different_etags(zc, options):
    files = {f"d{i}/{j}": f"{i}{j}".encode() * 1000 for i in range(3) for j in range(4)}
    with ListedOtherwise({**files, "large": b"L" * (9 * MIB)}) as store:
        m = zc.mount("s3://bucket", *options, server=store)
        # The first read reveals the mismatch, and may fail because the large file is already open.
        with contextlib.suppress(OSError):
            m.read("large")
        for _ in range(2):
            assert {name: m.read(name) for name in files} == files
            assert m.read("large") == b"L" * (9 * MIB)
        store.put("d1/1", b"new", time.time() + 5)
        if options:
            wait_for(lambda: m.read("d1/1") == b"new", 10, 0.2, "the old bytes stay")
