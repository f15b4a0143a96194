# SPDX-License-Identifier: Apache-2.0
# ruff: noqa: F811 (parameters name imported fixtures)
"""S3 servers with real directories that list below a file, and objects whose suffix names their encoding."""

import os

import pytest
from servers.filterproxy import Rejection
from support.recorded_bucket import BUSY, recorded_bucket  # noqa: F401

pytestmark = pytest.mark.parametrize("server", ["versitygw"], indirect=True)


def list_without_slash(request):
    request.query["prefix"] = "f"


@pytest.mark.parametrize("respond", [list_without_slash, lambda _: Rejection(400, "InvalidRequest"),
                                     lambda _: Rejection(409, "ParentIsObject")], ids=["itself", "400", "409"])
def test_only_a_key_below_a_name_makes_it_a_directory(bucket, respond):
    bucket.put("f", b"data")
    bucket.put("f2/other", b"data")
    m = bucket.mount("--metadata-ttl", "minimal")
    bucket.proxy.filter = lambda request: respond(request) if request.query.get("prefix") == "f/" else None
    assert m.read("f") == b"data"


def test_a_directory_is_found_although_the_server_alters_its_name_in_xml(bucket):
    bucket.put("a\x01b/f", b"data")
    assert bucket.mount("--metadata-ttl", "minimal").read("a\x01b/f") == b"data"


def test_a_throttled_listing_is_repeated(bucket):
    bucket.put("f", b"data")
    m, faults = bucket.mount("--metadata-ttl", "minimal"), [BUSY]
    bucket.proxy.filter = lambda request: faults.pop() if faults and request.query.get("prefix") == "f/" else None
    assert os.path.isfile(m.join("f")) and not faults and m.status()["backend"]["retries"] == 1


def test_an_encoded_object_gets_no_type_from_its_suffix(bucket):
    """Google's S3 API would serve it only decompressed."""
    bucket.put("f.gz", b"data", ContentEncoding="gzip", ContentType="binary/octet-stream")
    with open(bucket.mount().join("f.gz"), "ab") as f:
        f.write(b"more")
    stored = bucket.client.head_object(Bucket=bucket.name, Key="f.gz")
    assert (stored["ContentLength"], stored["ContentEncoding"]) == (8, "gzip") and "gzip" not in stored["ContentType"]
