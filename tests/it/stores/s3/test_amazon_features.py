# SPDX-License-Identifier: Apache-2.0
"""Tests of Amazon's features beyond plain buckets: directory buckets, access points, checksums and SSE-C."""

import base64
import hashlib
import os
import re
import time
import urllib.parse
import zlib

import pytest
from servers.oddstore import OddStore
from support.tls import Tls
from support.zcache import wait_for


class Named(OddStore):
    """Serves one bucket under its own host name, and accepts only signatures for one service and region."""

    def __init__(self, host, scope, objects):
        super().__init__(objects)
        self.host, self.scope, self.signed = host, scope, None

    def __enter__(self):
        super().__enter__()
        self.endpoint = self.endpoint.replace("127.0.0.1", self.host.partition(".")[2])
        return self

    def answer(self, request):
        if request.headers["Host"] != f"{self.host}:{self.port}" or self.scope not in request.headers["Authorization"]:
            request.refuse(403, "AccessDenied")
            return True
        self.signed = request.headers["Authorization"]
        request.key = urllib.parse.unquote(request.path.partition("?")[0])[1:]
        return False


class Zone(Named):
    """Lists like a directory bucket: unordered, only for prefixes that end in a slash, and without start-after."""

    sessions = in_session = 0
    deny = False

    def answer(self, request):
        if super().answer(request):
            return True
        keys = re.search("Credential=([^/]*)", self.signed)[1]
        if "session" in request.query:
            self.sessions += 1
            if self.deny or keys == "ASIASESSION":
                request.refuse(403, "AccessDenied")
                return True
            end = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() + 300))
            request.send(200, f"<CreateSessionResult><Credentials><SessionToken>t</SessionToken><SecretAccessKey>s"
                              f"</SecretAccessKey><AccessKeyId>ASIASESSION</AccessKeyId><Expiration>{end}</Expiration>"
                              f"</Credentials></CreateSessionResult>".encode())
            return True
        if (request.headers.get("x-amz-s3session-token") == "t") != (keys == "ASIASESSION"):
            request.refuse(403, "InvalidToken")
            return True
        self.in_session += keys == "ASIASESSION"
        if request.key or ("start-after" not in request.query and request.query.get("prefix", "")[-1:] in ("", "/")):
            return False
        request.refuse(400, "InvalidRequest")
        return True

    def listing(self, query):
        return super().listing({**query, "continuation-token": "", "at": query.get("continuation-token", "0")})

    def page(self, names, query):
        at = int(query["at"])
        end = at + min(3, int(query.get("max-keys", "3")))
        names = sorted(names, key=lambda name: hashlib.md5(name[0].encode()).digest())
        return names[at:end], str(end) if end < len(names) else None


FILES = {f"d{i % 3}/f{i}": b"bytes %d" % i for i in range(20)} | {"top": b"top"}


@pytest.mark.parametrize("deny", [False, True])
def test_a_directory_bucket_is_read_with_or_without_a_session(zc, deny):
    """S3 Express One Zone. The zone determines the region, whatever the environment says. Reads also work if
    CreateSession is denied."""
    host = "b--usw2-az1--x-s3.s3express-usw2-az1.localhost"
    with Zone(host, "/us-west-2/s3express/aws4_request", FILES) as store:
        store.deny = deny
        m = zc.mount("s3://b--usw2-az1--x-s3", server=store)
        wait_for(lambda: store.sessions)
        if not deny:  # The daemon signs with its own keys until it has received the session.
            wait_for(lambda: m.read("top") and zc.ok("free", m.join("top")) and store.in_session)
        found = [os.path.relpath(os.path.join(at, name), m.path) for at, _, names in os.walk(m.path) for name in names]
        assert {name: m.read(name) for name in found} == FILES
        assert not os.path.exists(m.join("d1/none")) and not os.path.exists(m.join("none"))
        assert store.in_session == 0 if deny else store.in_session > 10 and store.sessions == 1


def test_an_access_point_is_mounted_by_its_arn(zc):
    arn = "arn:aws:s3:eu-west-9:123456789012:accesspoint/mine"
    with Named("mine-123456789012.s3.localhost", "/eu-west-9/s3/aws4_request", FILES) as store:
        m = zc.mount(f"s3://{arn}/d1", server=store)
        assert m.read("f1") == b"bytes 1" and len(os.listdir(m.path)) == 7


def test_requests_to_a_multi_region_access_point_are_signed_with_sigv4a(zc):
    arn = "arn:aws:s3::123456789012:accesspoint/abc.mrap"
    with Named("abc.mrap.s3.localhost", "/s3/aws4_request", FILES) as store:
        store.endpoint = store.endpoint.replace("mrap.s3.", "s3.")
        m = zc.mount(f"s3://{arn}/d1", server=store)
        assert m.read("f1") == b"bytes 1" and store.signed.startswith("AWS4-ECDSA-P256-SHA256 ")


class Sums(OddStore):
    """Sends checksums, and corrupts the first `damaged` responses."""

    damaged = 0

    def answer(self, request):
        if not request.key or request.command != "GET":
            return False
        data, _ = self.objects[request.key]
        if request.headers.get("x-amz-checksum-mode") != "ENABLED" or request.headers.get("Range"):
            return False
        self.damaged -= 1
        sent = data if self.damaged < 0 else bytes([data[0] ^ 1]) + data[1:]
        total = base64.b64encode(zlib.crc32(data).to_bytes(4, "big")).decode()
        request.send(200, sent, [("ETag", self.etag(request.key)), ("x-amz-checksum-crc32", total),
                                 ("x-amz-checksum-type", "FULL_OBJECT")])
        return True


@pytest.mark.parametrize("size", [5, 3 << 20])
def test_a_download_with_a_wrong_checksum_is_repeated(zc, size):
    """A download with a wrong checksum is repeated, and no reader sees its bytes."""
    data = os.urandom(size)
    with Sums({"f": data}) as store:
        store.damaged = 1
        m = zc.mount("s3://bucket", server=store)
        assert m.read("f") == data and store.damaged == -1


def test_a_large_file_with_a_wrong_checksum_fails_warm_and_is_not_cached(zc):
    data = os.urandom(9 << 20)
    with Sums({"f": data}) as store:
        store.damaged = 1
        m = zc.mount("s3://bucket", server=store)
        said = zc.run("warm", m.path)
        assert said.returncode == 1 and store.damaged == 0, said.stdout + said.stderr
        assert m.read("f") == data


def test_lasting_checksum_errors_fail_reads_unless_validation_is_off(zc):
    with Sums({"f": b"bytes"}) as store:
        store.damaged = 1 << 30
        m = zc.mount("s3://bucket", server=store)
        with pytest.raises(OSError):
            m.read("f")
        m.umount()
        env = {"AWS_RESPONSE_CHECKSUM_VALIDATION": "when_required"}
        assert zc.mount("s3://bucket", server=store, env=env).read("f") == b"bytes"


class Busy(OddStore):
    """Throttles the first GET of an object, with a header that requests a retry delay."""

    wish, times = (), ()

    def answer(self, request):
        if not request.key:
            return False
        self.times = (*self.times, time.monotonic())
        if len(self.times) > 1:
            return False
        request.send(503, b"<Error><Code>SlowDown</Code></Error>", [self.wish])
        return True


@pytest.mark.parametrize("wish,least,most", [
    (("Retry-After", "1"), 0.95, 30), (("x-amz-retry-after", "700"), 0.65, 30), (("Retry-After", "100"), 4.5, 30)])
def test_a_retry_waits_for_the_requested_delay_up_to_a_limit(zc, wish, least, most):
    with Busy({"f": b"bytes"}) as store:
        store.wish = wish
        assert zc.mount("s3://bucket", server=store).read("f") == b"bytes"
        assert least < store.times[1] - store.times[0] < most


class Archive(OddStore):
    """Has objects in Glacier. One of them is restored, which a listing reports on request."""

    def answer(self, request):
        if not request.key:
            assert request.headers["x-amz-optional-object-attributes"] == "RestoreStatus"
        elif request.key == "cold":
            request.refuse(403, "InvalidObjectState")
            return True
        return False

    def listing(self, query):
        restored = b"<RestoreStatus><RestoreExpiryDate>2030-01-01T00:00:00.000Z</RestoreExpiryDate></RestoreStatus>"
        text = super().listing(query)
        for name, more in (b"cold", b""), (b"restored", restored):
            key = b"<Key>" + name + b"</Key>"
            text = text.replace(key, key + b"<StorageClass>GLACIER</StorageClass>" + more)
        return text


def test_archived_objects_are_unreadable_until_they_are_restored(zc):
    """Archived objects are unreadable until they are restored, so `zcache warm` skips them."""
    with Archive({name: name.encode() for name in ("cold", "restored", "warm")}) as store:
        store.endpoint = store.endpoint.replace("127.0.0.1", "s3.amazonaws.com.localhost")
        m = zc.mount("s3://bucket", "--force-path-style", server=store)
        modes = {name: os.stat(m.join(name)).st_mode & 0o777 for name in os.listdir(m.path)}
        assert modes == {"cold": 0, "restored": 0o644, "warm": 0o644}
        said = zc.run("warm", m.path)
        assert said.returncode == 1 and "archived" in said.stdout + said.stderr, said.stdout + said.stderr
        assert [store.count(key=name) for name in modes] == [0, 1, 1]
        with pytest.raises(PermissionError):
            m.read("cold")


class Encrypted(Tls):
    """Requires the SSE-C key for every object except those below plain/, which are not encrypted."""

    key = bytes(range(32))

    def answer(self, request):
        if not request.key:
            return False
        names = [f"x-amz-server-side-encryption-customer-{end}" for end in ("algorithm", "key", "key-md5")]
        right = ["AES256"] + [base64.b64encode(x).decode() for x in (self.key, hashlib.md5(self.key).digest())]
        sent = [request.headers.get(name) for name in names]
        if sent == ([None] * 3 if request.key.startswith("plain/") else right):
            return False
        request.send(400, b"<Error><Code>InvalidRequest</Code><Message>The object was stored using a form of "
                          b"Server Side Encryption.</Message></Error>")
        return True


def test_objects_with_sse_c_are_readable_only_with_the_key(zc, work):
    objects = {f"{at}/{i}": b"bytes of %d" % i for at in ("plain", "secret") for i in range(3)}
    key = os.path.join(work, "key")
    with Encrypted(work, objects) as store:
        with open(key, "wb") as f:
            f.write(base64.b64encode(store.key) + b"\n")
        trust = ("--ca-bundle", store.certificate)
        m = zc.mount("s3://bucket", *trust, "--sse-c-key", key, server=store)
        for name, data in objects.items():
            assert m.read(name) == data
        m.umount()
        m = zc.mount("s3://bucket", *trust, server=store)
        assert m.read("plain/1") == b"bytes of 1"
        with pytest.raises(PermissionError):
            m.read("secret/1")
