# SPDX-License-Identifier: Apache-2.0
# ruff: noqa: F811 (parameters name imported fixtures)
"""The concurrent copy of a renamed file's parts, on a real S3 server that the mount takes for Amazon S3."""

import contextlib
import io
import json
import os
import random
import threading
from pathlib import Path

import pytest
from boto3.s3.transfer import TransferConfig
from servers.filterproxy import AMAZON_URL, Rejection, as_amazon
from support.data import MIB
from support.recorded_bucket import DENIED, recorded_bucket  # noqa: F401
from support.zcache import HANG_S

PARTS = 4
PROPERTIES = {"ContentType": "a/b", "ContentEncoding": "br", "ContentLanguage": "de", "CacheControl": "no-cache",
              "ContentDisposition": "inline", "Expires": "2040-01-01",
              "Metadata": {"mtime": "1.5", "md5chksum": "abc", "mode": "0100755", "owner": "a b"}}


@pytest.fixture
def server(stores):
    return stores.get("versitygw")


@pytest.fixture(scope="module")
def data():
    return random.Random(0).randbytes(32 * MIB)


def upload(bucket, key, data, **properties):
    bucket.client.upload_fileobj(io.BytesIO(data), bucket.name, key, properties,
                                 Config=TransferConfig(multipart_chunksize=8 * MIB))


def mount(bucket, **variables):
    """With --sign-payload, uploads have no checksum of their own, as with TLS."""
    return Path(bucket.mount("--force-path-style", "--sign-payload", "--endpoint-url", AMAZON_URL,
                             env=as_amazon(bucket.proxy.url) | variables))


def describe(bucket, key):
    head = bucket.client.head_object(Bucket=bucket.name, Key=key, ChecksumMode="ENABLED")
    return {name: value for name, value in head["ResponseMetadata"]["HTTPHeaders"].items()
            if name not in ("date", "last-modified", "x-amz-request-id", "x-amz-id-2", "x-amz-meta-zcache-id")}


def copies(bucket):
    """Returns the numbers of copied objects and parts."""
    return len(bucket.keys_of("CopyObject")), len(bucket.keys_of("UploadPartCopy"))


@pytest.mark.parametrize("old, new, key", [("a/f.json", "a/g", "a/g"), ("a", "b", "b/f.json")], ids=["file", "tree"])
@pytest.mark.parametrize("properties", [{}, PROPERTIES], ids=["plain", "properties"])
def test_parts_are_copied_concurrently_and_the_object_stays_the_same(bucket, data, properties, old, new, key):
    upload(bucket, "a/f.json", data, **properties)
    before, all_parts = describe(bucket, "a/f.json"), threading.Barrier(PARTS, timeout=HANG_S)
    bucket.proxy.on_response = lambda request, _: request.operation == "UploadPartCopy" and all_parts.wait()
    top = mount(bucket)
    os.rename(top / old, top / new)
    assert copies(bucket) == (0, PARTS)
    assert describe(bucket, key) == before and bucket.contents() == {key: data}


def test_a_synced_save_replaces_its_target_and_stays_cached_and_writable(bucket, data):
    bucket.put("f", b"old")
    top = mount(bucket)
    with open(top / "f.tmp", "wb", buffering=0) as file:
        file.write(data)
        os.fsync(file.fileno())
        os.rename(top / "f.tmp", top / "f")
        assert copies(bucket) == (0, 2) and bucket.contents() == {"f": data}
        file.write(b"end")
    assert bucket.contents() == {"f": data + b"end"} == {"f": (top / "f").read_bytes()}
    assert not bucket.keys_of("GetObject")


@contextlib.contextmanager
def expect_one_copy_object(bucket, data, **properties):
    """The block must rename f to g."""
    upload(bucket, "f", data, **properties)
    yield
    assert bucket.keys_of("CopyObject") == ["g"] and bucket.contents() == {"g": data}
    assert not bucket.client.list_multipart_uploads(Bucket=bucket.name).get("Uploads")


def rename(top):
    os.rename(Path(top, "f"), Path(top, "g"))


def test_other_servers_get_one_request(bucket, data):
    with expect_one_copy_object(bucket, data):
        rename(bucket.mount())


def test_a_small_multipart_object_takes_one_request(bucket, data):
    with expect_one_copy_object(bucket, data[:17 * MIB]):
        rename(mount(bucket))


def test_tags_are_kept(bucket, data):
    with expect_one_copy_object(bucket, data, Tagging="a=b"):
        rename(mount(bucket))
    assert bucket.client.get_object_tagging(Bucket=bucket.name, Key="g")["TagSet"] == [{"Key": "a", "Value": "b"}]


def test_annotations_are_left_to_copy_object(bucket, data):
    bucket.proxy.annotations = ["summary"]
    with expect_one_copy_object(bucket, data):
        rename(mount(bucket))


def test_an_unknown_checksum_is_left_to_copy_object(bucket, data):
    with expect_one_copy_object(bucket, data):
        rename(mount(bucket, AWS_RESPONSE_CHECKSUM_VALIDATION="when_required"))


@pytest.mark.parametrize("header, value", [
    ("x-amz-checksum-crc32", "AAAAAA==-4"), ("x-amz-checksum-sha256", "A" * 43 + "=-4"), ("x-amz-missing-meta", "1"),
    ("x-amz-meta-columns", "a\tb"), ("x-amz-storage-class", "GLACIER")])
def test_properties_that_parts_would_lose_are_left_to_copy_object(bucket, data, header, value):
    def add_property(request, _):
        if request.operation == "HeadObject" and request.headers["x-amz-checksum-mode"]:
            del request.response_headers["x-amz-checksum-crc64nvme"], request.response_headers[header]
            request.response_headers[header] = value

    bucket.proxy.on_response = add_property
    with expect_one_copy_object(bucket, data):
        rename(mount(bucket))


@pytest.mark.parametrize("rejection", [DENIED, Rejection(400, "InvalidRequest")], ids=["denied", "invalid"])
@pytest.mark.parametrize("operation", ["ListObjectAnnotations", "CreateMultipartUpload", "UploadPartCopy",
                                       "CompleteMultipartUpload"])
def test_a_rename_needs_no_request_but_copy_object(bucket, data, operation, rejection):
    bucket.proxy.filter = lambda request: rejection if request.operation == operation else bucket.filter(request)
    with expect_one_copy_object(bucket, data):
        rename(mount(bucket))


@pytest.mark.nightly
def test_a_denied_list_of_annotations_renews_no_credentials(zc, bucket, data, server, fast_clock):
    keys = {"Version": 1, "AccessKeyId": server.env()["AWS_ACCESS_KEY_ID"],
            "SecretAccessKey": server.env()["AWS_SECRET_ACCESS_KEY"], "Expiration": "2100-01-01T00:00:00Z"}
    login, logins, config = (Path(zc.work, name) for name in ("login", "logins", "config"))
    login.write_text(f"echo >> {logins}; echo '{json.dumps(keys)}'\n")
    config.write_text(f"[default]\ncredential_process = /bin/sh {login}\n")
    bucket.proxy.filter = lambda request: (DENIED if request.operation == "ListObjectAnnotations"
                                           else bucket.filter(request))
    with expect_one_copy_object(bucket, data):
        top = mount(bucket, AWS_CONFIG_FILE=str(config), AWS_ACCESS_KEY_ID="", AWS_SECRET_ACCESS_KEY="")
        fast_clock.wait(31)  # newer credentials are not renewed
        rename(top)
    assert logins.read_text() == "\n"


def test_a_denied_target_fails_the_rename_and_keeps_the_source(bucket, data):
    upload(bucket, "f", data)
    bucket.rejections["g"] = DENIED
    with pytest.raises(PermissionError):
        rename(mount(bucket))
    assert bucket.contents() == {"f": data}


def test_a_directory_of_many_large_files_takes_one_request_for_each(bucket, data):
    upload(bucket, "f/parts", data)
    for number in range(15):
        bucket.put(f"f/{number}", data[:17 * MIB])
    rename(mount(bucket))
    assert copies(bucket) == (16, 0)
