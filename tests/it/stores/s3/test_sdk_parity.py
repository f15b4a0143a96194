# SPDX-License-Identifier: Apache-2.0
"""Each type of request is compared with the one that botocore sends for the same parameters. Stores are tested against
the SDKs, so a difference in the headers, the signed headers or the query needs a reason in REASONS."""

import base64
import contextlib
import hashlib
import os
import re
import urllib.parse
from pathlib import Path
from typing import NamedTuple

import boto3
import botocore
import pytest
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.config import Config
from botocore.credentials import Credentials
from servers import filterproxy, s3
from servers.writestore import MIB, WriteStore
from support.tls import Tls

UPLOADS = "PutObject|UploadPart"
# (operations, difference) as regular expressions -> the reason
REASONS = {
    (".*", "omits amz-sdk-.*|changes user-agent"): "These identify the client.",
    (".*", "changes x-amz-date|changes authorization"): "The time differs. check_signature verifies them.",
    (".*", "adds accept"): "libcurl sends */*, which means the same as no header.",
    ("ListObjectsV2", r"omits \?encoding-type"): "It is dropped for a store that does not confirm it.",
    ("HeadObject", "changes accept-encoding"): "Google hides the Content-Encoding that a rewrite must preserve.",
    ("GetObject", "does not sign (range|if-match)"): "Caching proxies rewrite them, and zcache checks the response.",
    (UPLOADS, "omits expect"): "It costs a round trip, and not every store supports it.",
    (UPLOADS, "omits content-md5"): "MD5 limits the upload rate. It is sent if the bucket demands it.",
    (UPLOADS, "changes x-amz-content-sha256"): "TLS, or a checksum that the store confirms, protects the payload.",
    (UPLOADS, "omits (x-amz-(sdk-checksum-algorithm|checksum-crc32|trailer|decoded-content-length)|"
              "(content|transfer)-encoding)|adds content-length"):
        "Since release 1.36, botocore adds a CRC32, whose chunked framing some stores keep in the object.",
    ("GetObject", "omits x-amz-checksum-mode"): "Since release 1.36, botocore asks even for a range, which has none.",
}
NEWER_PARAMETERS = "if-match", "if-none-match"  # of writes; older releases of botocore lack them
OPERATIONS = {"ListObjectsV2", "HeadObject", "GetObject", "GetObjectTagging", "PutObject", "CopyObject", "DeleteObject",
              "CreateMultipartUpload", "UploadPart", "UploadPartCopy", "CompleteMultipartUpload",
              "AbortMultipartUpload"}


class Sent(NamedTuple):
    operation: str
    method: str
    target: str
    key: str
    query: dict
    headers: dict
    body: bytes

    @property
    def signed(self):
        return set(re.search("SignedHeaders=([^,]*)", self.headers["authorization"])[1].split(";"))


class Recorder(WriteStore):
    def __init__(self, objects):
        super().__init__(objects)
        self.recorded, self.only_records, self.has_object_lock = [], False, False

    def answer(self, request):
        operation = filterproxy.Request.operation.fget(request)
        operation += "V2" * ("list-type" in request.query) + "Tagging" * ("tagging" in request.query)
        headers = {name.lower(): value for name, value in request.headers.items()}
        body = request.body if request.command in ("PUT", "POST") else b""
        self.recorded.append(Sent(operation, request.command, request.path, request.key, request.query, headers, body))
        if self.only_records:
            request.send(409, b"<Error><Code>Recorded</Code></Error>", [("Connection", "close")])
        elif self.has_object_lock and re.fullmatch(UPLOADS, operation) and "content-md5" not in headers:
            request.send(400, b"<Error><Code>InvalidRequest</Code><Message>Content-MD5 is required</Message></Error>")
        elif "tagging" in request.query:
            request.send(200, b"<Tagging><TagSet><Tag><Key>a</Key><Value>b c</Value></Tag></TagSet></Tagging>")
        else:
            return super().answer(request)
        return True


class TlsRecorder(Tls, Recorder):
    pass


def send_with_botocore(store, client, ours):
    """Derives the parameters from zcache's request by the API model, and returns botocore's request for them."""
    parameters, modeled = {"Bucket": "bucket"}, set()
    for name, shape in client.meta.service_model.operation_model(ours.operation).input_shape.members.items():
        location, wire = shape.serialization.get("location"), shape.serialization.get("name", "")
        value = {"header": ours.headers.get(wire.lower()), "querystring": ours.query.get(wire)}.get(location)
        modeled.add(wire.lower())
        if location == "headers":
            value = {key.removeprefix(wire): text for key, text in ours.headers.items() if key.startswith(wire)}
        elif name in ("Key", "Body"):
            value = getattr(ours, name.lower())
        elif name == "CopySource" and value:
            value = urllib.parse.unquote(value)
        elif name == "MultipartUpload":
            parts = re.findall(r"<PartNumber>(\d+)</PartNumber><ETag>(.*?)</ETag>", ours.body.decode())
            value = {"Parts": [{"PartNumber": int(number), "ETag": etag} for number, etag in parts]}
        if value is not None and name != "ContentLength":
            parameters[name] = int(value) if shape.type_name == "integer" else value

    def add_newer_parameters(request, **_):
        for header in set(NEWER_PARAMETERS) & set(ours.headers) - modeled:
            request.headers[header] = ours.headers[header]

    client.meta.events.register("before-sign.s3", add_newer_parameters)
    with pytest.raises(client.exceptions.ClientError):
        getattr(client, botocore.xform_name(ours.operation))(**parameters)
    client.meta.events.unregister("before-sign.s3", add_newer_parameters)
    return store.recorded.pop()


def differences(ours, theirs):
    def fields(sent):
        line = {"method": sent.method, "path": sent.target.partition("?")[0]}
        return line | sent.headers | {"?" + name: value for name, value in sent.query.items()}

    a, b = fields(ours), fields(theirs)
    yield from (f"adds {name}" for name in a.keys() - b.keys())
    yield from (f"omits {name}" for name in b.keys() - a.keys())
    yield from (f"changes {name}" for name in a.keys() & b.keys() if a[name] != b[name])
    yield from (f"does not sign {name}" for name in a.keys() & theirs.signed - ours.signed)
    yield from (f"signs {name}" for name in ours.signed - theirs.signed)


def check_signature(store, ours):
    request = AWSRequest(ours.method, store.endpoint + ours.target, {name: ours.headers[name] for name in ours.signed})
    request.context["timestamp"] = ours.headers["x-amz-date"]
    signer = S3SigV4Auth(Credentials(s3.ACCESS_KEY, s3.SECRET_KEY), "s3", s3.REGION)
    signature = signer.signature(signer.string_to_sign(request, signer.canonical_request(request)), request)
    assert ours.headers["authorization"].endswith(signature), ours.headers
    assert ours.headers["x-amz-content-sha256"] in ("UNSIGNED-PAYLOAD", hashlib.sha256(ours.body).hexdigest())
    assert ours.headers.get("content-md5") in (None, base64.b64encode(hashlib.md5(ours.body).digest()).decode())


def send_every_type_of_request(m, store):
    top = Path(m)
    assert (top / "a b+ü.txt").read_bytes() == b"text" and not (top / "missing").exists()
    with open(top / "large", "rb", buffering=0) as file:
        os.pread(file.fileno(), 1, 16 * MIB)
    (top / "a b+ü.txt").write_bytes(b"replaced")
    (top / "directory").mkdir()
    (top / "directory/model.bin").write_bytes(bytes(16 * MIB + 1))
    (top / "a b+ü.txt").rename(top / "directory/renamed")
    os.link(top / "directory/renamed", top / "linked")
    (top / "directory").rename(top / "moved")
    store.before = lambda kind, _: kind == "begin" and store.put("taken", b"theirs")
    with contextlib.suppress(FileExistsError):  # aborts its upload
        os.link(top / "linked", top / "taken")


@pytest.mark.parametrize("setup", ["http", "https", "https with Object Lock"])
def test_requests_differ_from_botocores_only_for_a_reason(zc, work, setup):
    objects = {"a b+ü.txt": b"text", "large": bytes(17 * MIB)}
    with Recorder(objects) if setup == "http" else TlsRecorder(work, objects) as store:
        store.has_object_lock = "Object Lock" in setup
        store.properties["a b+ü.txt"] = {"Cache-Control": "no-cache,  private", "Content-Language": "de",
                                         "x-amz-meta-note": "a \t b", "x-amz-tagging-count": "1"}
        certificate = getattr(store, "certificate", None)
        m = zc.mount("s3://bucket", "--writable", "--metadata-ttl", "minimal", "--requester-pays", "--storage-class",
                     "STANDARD_IA", *(["--ca-bundle", certificate] if certificate else []), server=store)
        send_every_type_of_request(m, store)
        assert m.umount().returncode == 0

        store.only_records = True
        client = boto3.client("s3", s3.REGION, endpoint_url=store.endpoint, verify=certificate,
                              aws_access_key_id=s3.ACCESS_KEY, aws_secret_access_key=s3.SECRET_KEY,
                              config=Config(s3={"addressing_style": "path"}, proxies={}))
        largest_first = sorted(store.recorded, key=lambda sent: -len(sent.body))
        shapes = {(sent.operation, *sent.headers, *sent.query): sent for sent in largest_first}
        found = set()
        for ours in shapes.values():
            check_signature(store, ours)
            found |= {(ours.operation, text) for text in differences(ours, send_with_botocore(store, client, ours))}
    assert {sent.operation for sent in shapes.values()} == OPERATIONS
    unexplained = [pair for pair in sorted(found) if not any(all(map(re.fullmatch, row, pair)) for row in REASONS)]
    assert not unexplained, "\n".join(map(" ".join, unexplained))
