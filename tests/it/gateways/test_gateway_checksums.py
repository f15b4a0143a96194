# SPDX-License-Identifier: Apache-2.0
"""The S3 gateway verifies every checksum that a client sends, or refuses the request."""

import base64
import ctypes
import hashlib
import http.client
import os
import re
import urllib.parse
import zlib

import pytest
from botocore.awsrequest import AWSRequest
from support.data import MIB
from support.gateway import Framed, Gateway
from support.zcache import XXH3_128

pytestmark = pytest.mark.in_default

XXHASH = ctypes.CDLL("libxxhash.so.0")
XXH64 = ctypes.CFUNCTYPE(ctypes.c_uint64, ctypes.c_char_p, ctypes.c_size_t, ctypes.c_uint64)(("XXH64", XXHASH))
XXH3_64 = ctypes.CFUNCTYPE(ctypes.c_uint64, ctypes.c_char_p, ctypes.c_size_t)(("XXH3_64bits", XXHASH))


def crc(polynomial, size):
    def compute(data):
        ones = value = (1 << 8 * size) - 1
        for byte in data:
            value ^= byte
            for _ in range(8):
                value = value >> 1 ^ (polynomial if value & 1 else 0)
        return (value ^ ones).to_bytes(size, "big")
    return compute


def xxh128(data):
    value = XXH3_128(data, len(data))
    return (value.high << 64 | value.low).to_bytes(16, "big")


ALGORITHMS = {
    "crc32": lambda data: zlib.crc32(data).to_bytes(4, "big"),
    "crc32c": crc(0x82F63B78, 4),
    "crc64nvme": crc(0x9A6C9329AC4BC9B5, 8),
    **{name: lambda data, name=name: hashlib.new(name, data).digest() for name in ("md5", "sha1", "sha256", "sha512")},
    "xxhash64": lambda data: XXH64(data, len(data), 0).to_bytes(8, "big"),
    "xxhash3": lambda data: XXH3_64(data, len(data)).to_bytes(8, "big"),
    "xxhash128": xxh128,
}
DATA = bytes(range(256)) * 3


def checksum(algorithm, data):
    return base64.b64encode(ALGORITHMS[algorithm](data)).decode()


def field(algorithm, data):
    return {f"x-amz-checksum-{algorithm}": checksum(algorithm, data)}


def send(g, method, key, body=b"", headers=(), query=(), payload="UNSIGNED-PAYLOAD"):
    """Sends a signed request. Returns the error code or "ok", the response headers, and the response body."""
    target = f"/data/{key}?" + urllib.parse.urlencode(dict(query), quote_via=urllib.parse.quote)
    request = AWSRequest(method, g.url + target, headers={"x-amz-content-sha256": payload, **dict(headers)})
    Framed(payload).add_auth(request)
    c = http.client.HTTPConnection("127.0.0.1", g.port, timeout=60)
    c.request(method, target, body, dict(request.headers.items()))
    response = c.getresponse()
    text = response.read().decode()
    c.close()
    error = re.search("<Error><Code>(.*?)</Code>", text)
    assert error or response.status == 200
    return error[1] if error else "ok", response.headers, text


def chunked(body, trailers):
    lines = "".join(f"{name}:{value}\r\n" for name, value in trailers.items())
    return (b"%x\r\n%s\r\n" % (len(body), body) if body else b"") + b"0\r\n" + lines.encode() + b"\r\n"


def in_headers(g, method, key, body, fields, query=()):
    return send(g, method, key, body, fields, query)


def in_the_url(g, method, key, body, fields, query=()):
    return send(g, method, key, body, (), {**dict(query), **fields})


def in_aws_trailers(g, method, key, body, fields, query=(), announced=None):
    headers = {"x-amz-decoded-content-length": str(len(body)), "Content-Encoding": "aws-chunked",
               "x-amz-trailer": announced or ",".join(fields)}
    return send(g, method, key, chunked(body, fields), headers, query, "STREAMING-UNSIGNED-PAYLOAD-TRAILER")


def in_http_trailers(g, method, key, body, fields, query=()):
    return send(g, method, key, chunked(body, fields), {"Transfer-Encoding": "chunked"}, query)


PLACES = [in_headers, in_the_url, in_aws_trailers, in_http_trailers]


@pytest.fixture
def g(zc, work):
    """A gateway for a local directory, whose multipart uploads may have small parts."""
    os.mkdir(os.path.join(work, "source"))
    return Gateway(zc, f"file://{work}/source", "--writable")


def create_upload(g, key):
    return {"uploadId": g.client().create_multipart_upload(Bucket="data", Key=key)["UploadId"]}


@pytest.mark.parametrize("place", PLACES)
def test_each_algorithm_in_each_place(g, place):
    part = {**create_upload(g, "parts"), "partNumber": "1"}
    for algorithm in ALGORITHMS:
        name = f"x-amz-checksum-{algorithm}"
        for key, query in (algorithm, {}), ("parts", part):
            assert place(g, "PUT", key, DATA, field(algorithm, b"other"), query)[0] == "BadDigest", algorithm
            assert not os.path.exists(g.mount.join(key))
            code, headers, _ = place(g, "PUT", key, DATA, field(algorithm, DATA), query)
            assert (code, headers[name]) == ("ok", checksum(algorithm, DATA))
        assert g.mount.read(algorithm) == DATA


@pytest.mark.parametrize("place", PLACES)
def test_values_that_cannot_be_right(g, place):
    right = field("crc32", DATA)
    for fields, code in [
        ({"x-amz-checksum-blake3": checksum("sha256", DATA)}, "InvalidRequest"),
        ({"x-amz-checksum-crc32": ""}, "InvalidRequest"),
        ({"x-amz-checksum-crc32": "A" * 300}, "InvalidRequest"),
        ({"x-amz-checksum-crc32": checksum("crc32", DATA) + "-1"}, "InvalidRequest"),
        ({"X-Amz-Checksum-XXHASH64": checksum("xxhash64", b"other")}, "BadDigest"),
        ({**right, **field("sha1", b"other")}, "BadDigest"),
        ({**field("sha1", b"other"), **right}, "BadDigest"),
        ({**right, "Content-MD5": checksum("md5", b"other")}, "BadDigest"),
    ]:
        assert place(g, "PUT", "f", DATA, fields)[0] == code, fields
    assert os.listdir(g.mount.path) == []


def test_a_missing_trailer(g):
    assert in_aws_trailers(g, "PUT", "f", DATA, {}, announced="x-amz-checksum-crc32")[0] == "MalformedTrailerError"
    assert in_headers(g, "PUT", "f", DATA, {"x-amz-trailer": "x-amz-checksum-crc32"})[0] == "MalformedTrailerError"
    assert os.listdir(g.mount.path) == []


def test_a_url_that_was_signed_before_the_body_was_known(g):
    """The AWS SDK for JavaScript puts the checksum of an empty body into presigned URLs."""
    assert in_the_url(g, "PUT", "f", DATA, field("crc32", b""))[0] == "ok"
    assert in_headers(g, "PUT", "f", DATA, field("crc32", b""))[0] == "BadDigest"


def test_each_operation_with_a_body(g):
    assert send(g, "PUT", "f", DATA)[0] == "ok"
    source = {"x-amz-copy-source": "/data/f"}
    for method, key, body, headers, query in [
        ("PUT", "copy", b"", source, {}),
        ("PUT", "directory/", b"", {}, {}),
        ("POST", "parts", b"", {}, {"uploads": ""}),
        ("PUT", "parts", b"", source, {**create_upload(g, "parts"), "partNumber": "1"}),
        ("POST", "", b"<Delete><Object><Key>f</Key></Object></Delete>", {}, {"delete": ""}),
    ]:
        for wrong in field("xxhash64", b"other"), {"Content-MD5": checksum("md5", b"other")}:
            assert send(g, method, key, body, {**headers, **wrong}, query)[0] == "BadDigest", (key, query)
        assert send(g, method, key, body, {**headers, **field("xxhash64", body)}, query)[0] == "ok", (key, query)


class Upload:
    """A multipart upload whose parts were sent with checksums of one algorithm, or with none."""

    def __init__(self, g, key, algorithm, parts):
        self.g, self.key, self.query = g, key, create_upload(g, key)
        self.etags = [send(g, "PUT", key, part, field(algorithm, part) if algorithm else {},
                           {**self.query, "partNumber": str(i + 1)})[1]["ETag"] for i, part in enumerate(parts)]

    def complete(self, headers=(), algorithm=None, parts=()):
        """Lists the checksums of `parts`, if given. Returns the error code or "ok"."""
        tag = f"Checksum{algorithm.upper()}" if algorithm else ""
        listed = [f"<{tag}>{checksum(algorithm, part)}</{tag}>" for part in parts] or [""] * len(self.etags)
        body = "".join(f"<Part>{listed[i]}<ETag>{etag}</ETag><PartNumber>{i + 1}</PartNumber></Part>"
                       for i, etag in enumerate(self.etags))
        body = f"<CompleteMultipartUpload>{body}</CompleteMultipartUpload>"
        return send(self.g, "POST", self.key, body.encode(), headers, self.query)[0]


def composite(algorithm, parts, suffix=""):
    value = checksum(algorithm, b"".join(map(ALGORITHMS[algorithm], parts)))
    return {f"x-amz-checksum-{algorithm}": value + suffix}


PARTS, OTHER_PARTS = [DATA, DATA[:77], b"end"], [DATA, DATA[:77], b"End"]
FULL_OBJECT = {"x-amz-checksum-type": "FULL_OBJECT"}


def test_composite_checksums(g):
    for algorithm in ALGORITHMS:
        upload = Upload(g, algorithm, algorithm, PARTS)
        assert upload.complete((), algorithm, OTHER_PARTS) == "InvalidPart"
        assert upload.complete(composite(algorithm, OTHER_PARTS)) == "BadDigest"
        assert upload.complete(composite(algorithm, PARTS, "-2")) == "BadDigest"
        assert upload.complete({**composite(algorithm, PARTS), **FULL_OBJECT}) in ("BadDigest", "InvalidRequest")
        assert not os.path.exists(g.mount.join(algorithm))
        assert upload.complete(composite(algorithm, PARTS, "-3"), algorithm, PARTS) == "ok"
        assert g.mount.read(algorithm) == b"".join(PARTS)
    assert Upload(g, "no-count", "crc32c", PARTS).complete(composite("crc32c", PARTS)) == "ok"


def test_full_object_checksums(g):
    for algorithm in "crc32", "crc32c", "crc64nvme":
        for kind in FULL_OBJECT, {}:
            upload = Upload(g, algorithm, algorithm, PARTS)
            assert upload.complete({**field(algorithm, b"".join(OTHER_PARTS)), **kind}) == "BadDigest"
            assert upload.complete({**field(algorithm, b"".join(PARTS)), **kind}) == "ok"


def test_completions_that_cannot_be_verified(g):
    whole = b"".join(PARTS)
    for uploaded in None, "sha1":
        upload = Upload(g, "f", uploaded, PARTS)
        assert upload.complete(field("crc32", whole)) == "InvalidRequest"
        assert upload.complete((), "crc32", PARTS) == "InvalidRequest"
        assert upload.complete({**field("sha1", whole), **FULL_OBJECT}) == "InvalidRequest"
        assert upload.complete({"x-amz-checksum-blake3": "AAAA"}) == "InvalidRequest"
        assert upload.complete({"x-amz-mp-object-size": "1"}) == "InvalidRequest"
        assert upload.complete({"x-amz-mp-object-size": str(len(whole))}) == "ok"


def test_an_upload_to_s3_that_another_node_completes(zc, stores, new_bucket):
    server = stores.get("versitygw")
    source = f"s3://{new_bucket(server)}"
    parts = [os.urandom(5 * MIB), b"end"]
    upload = Upload(Gateway(zc, source, "--writable", server=server), "f", "crc32", parts)
    upload.g = Gateway(zc, source, "--writable", server=server)
    assert upload.complete(field("crc32", parts[0] + b"End")) == "BadDigest"
    assert upload.complete(field("crc32", b"".join(parts)), "crc32", parts) == "ok"
    assert upload.g.mount.read("f") == b"".join(parts)
