# SPDX-License-Identifier: Apache-2.0
"""Reading a mount's files through the S3 gateway."""

import concurrent.futures
import contextlib
import datetime
import hashlib
import os
import resource
import socket
import threading
import time
import urllib.error
import urllib.request

import pytest
from botocore.exceptions import ClientError
from servers.oddstore import OddStore
from support.gateway import KEY, READER, READER_SECRET, SECRET, Gateway
from support.idle_clock import no_timer_of

pytestmark = [pytest.mark.in_default, pytest.mark.waits]

MIB = 1 << 20
AWKWARD = ["a-b", "a/x", "a/y/z", "a/y-z", "a0", "a.txt", "b c", "b+c", "b%2Fc", "b%c", "ü/ß", "日本/語", "z&<>\"'",
           "zz/\ttab", "~tilde", "Upper", "q?x=1#f", "deep/1/2/3", "deep/1-2", "deep/1/2-3"]


def code_of(caught):
    return caught.value.response["Error"]["Code"]


@pytest.fixture
def bucket(stores, new_bucket):
    """Returns a function that creates a bucket from {key: bytes} and returns (server, its client, bucket)."""
    server = stores.get("versitygw")

    def make(objects):
        return server, server.client(), new_bucket(server, objects)

    return make


def test_objects_of_all_sizes(zc, bucket, work):
    data = {f"dir/f{n}": os.urandom(n) for n in (0, 1, 4096, 100_000, 4 * MIB, 4 * MIB + 1, 37 * MIB + 5)}
    server, store, name = bucket(data)
    g = Gateway(zc, f"s3://{name}", server=server)
    s3 = g.client()
    assert [b["Name"] for b in s3.list_buckets()["Buckets"]] == ["data"]
    for key, bytes_ in data.items():
        own, its = s3.head_object(Bucket="data", Key=key), store.head_object(Bucket=name, Key=key)
        for member in "ETag", "ContentLength", "LastModified":
            assert own[member] == its[member], member
        got = s3.get_object(Bucket="data", Key=key)
        assert got["Body"].read() == bytes_ and got["ETag"] == its["ETag"]
        path = os.path.join(work, "file")
        s3.download_file("data", key, path)
        with open(path, "rb") as f:
            assert f.read() == bytes_
        assert g.mount.read(key) == bytes_


@pytest.mark.needs("fuse")
def test_second_reads_ask_no_store(zc, bucket):
    data = {"by/mount": os.urandom(9 * MIB), "by/gateway": os.urandom(9 * MIB), "small": os.urandom(5000)}
    server, _, name = bucket(data)
    g = Gateway(zc, f"s3://{name}", "--metadata-ttl", "1h", server=server)
    s3 = g.client()
    assert g.mount.read("by/mount") == data["by/mount"]
    for key in "by/gateway", "small":
        assert s3.get_object(Bucket="data", Key=key)["Body"].read() == data[key]
    before, cached = g.mount.requests(), g.counters()["cached_bytes"]
    for key, bytes_ in data.items():
        etag = s3.head_object(Bucket="data", Key=key)["ETag"]
        got = s3.get_object(Bucket="data", Key=key, IfMatch=etag, Range="bytes=100-")
        assert got["Body"].read() == bytes_[100:]
        assert g.mount.read(key) == bytes_
    assert g.mount.requests() == before
    assert g.counters()["cached_bytes"] - cached == sum(map(len, data.values())) - 300


def test_type_and_metadata(zc, bucket):
    """The gateway reports the store's content type and metadata, and serves them from the cache with the data."""
    server, store, name = bucket({})
    kept = {"ContentType": "image/x-odd", "CacheControl": "max-age=5", "Metadata": {"label": "cat", "n": "7"}}
    for key, data in ("by/mount", b"x" * 1000), ("cold", os.urandom(9 * MIB)), ("headed", b"y"), ("empty", b""):
        store.put_object(Bucket=name, Key=key, Body=data, **kept)
    g = Gateway(zc, f"s3://{name}", "--metadata-ttl", "1h", server=server)
    s3 = g.client()
    g.mount.read("by/mount")
    for key in "by/mount", "cold", "headed", "empty":
        if key == "headed":
            assert s3.head_object(Bucket="data", Key=key)["Metadata"] == kept["Metadata"]
        got = s3.get_object(Bucket="data", Key=key)
        got["Body"].read()
        assert {k: got[k] for k in kept} == kept, key
    before = g.mount.requests()
    for key in "by/mount", "cold", "headed", "empty":
        for got in s3.get_object(Bucket="data", Key=key), s3.head_object(Bucket="data", Key=key):
            assert {k: got[k] for k in kept} == kept, key
    assert g.mount.requests() == before
    store.put_object(Bucket=name, Key="cold", Body=b"new", Metadata={"label": "dog"})
    new = s3.get_object(Bucket="data", Key="cold", IfNoneMatch=got["ETag"])
    assert new["Body"].read() == b"new" and new["Metadata"] == {"label": "dog"}
    assert s3.head_object(Bucket="data", Key="cold")["Metadata"] == {"label": "dog"}


@pytest.mark.extended
def test_evicted_metadata_is_requested_again(zc, bucket):
    """Among 200 objects, about 20 pairs share one of the gateway's 1,024 slots."""
    server, store, name = bucket({})
    keys = [str(i) for i in range(200)]
    for key in keys:
        store.put_object(Bucket=name, Key=key, Body=b"", Metadata={"label": key})
    g = Gateway(zc, f"s3://{name}", "--metadata-ttl", "1h", server=server)
    s3 = g.client()
    for _ in range(2):
        before = g.mount.requests()["heads"]
        assert [s3.head_object(Bucket="data", Key=key)["Metadata"]["label"] for key in keys] == keys
    assert 0 < g.mount.requests()["heads"] - before < len(keys)


def test_frozen_names_keep_their_version(zc, bucket):
    """A frozen mount keeps serving its version after the store, which alone has the metadata, has replaced it."""
    server, store, name = bucket({"f": b"old"})
    g = Gateway(zc, f"s3://{name}", "--frozen", server=server)
    etag = g.client().head_object(Bucket="data", Key="f")["ETag"]
    g2 = Gateway(zc, f"s3://{name}", "--frozen", server=server)
    assert os.stat(g2.mount.join("f")).st_size == 3
    store.put_object(Bucket=name, Key="f", Body=b"newer")
    head = g2.client().head_object(Bucket="data", Key="f")
    assert (head["ETag"], head["ContentLength"], head["Metadata"]) == (etag, 3, {})


def test_ranges(zc, bucket):
    data = os.urandom(10 * MIB)
    server, _, name = bucket({"f": data, "empty": b""})
    g = Gateway(zc, f"s3://{name}", server=server)
    s3 = g.client()
    for asked, first, last in (("0-0", 0, 0), ("5-", 5, len(data) - 1), ("-7", len(data) - 7, len(data) - 1),
                               ("4194000-8388999", 4194000, 8388999), ("9-99999999", 9, len(data) - 1)):
        got = s3.get_object(Bucket="data", Key="f", Range=f"bytes={asked}")
        assert got["ResponseMetadata"]["HTTPStatusCode"] == 206
        assert got["ContentRange"] == f"bytes {first}-{last}/{len(data)}"
        assert got["Body"].read() == data[first:last + 1]
    for key, asked in ("f", f"{len(data)}-"), ("f", "-0"), ("empty", "0-"):
        with pytest.raises(ClientError) as e:
            s3.get_object(Bucket="data", Key=key, Range=f"bytes={asked}")
        assert code_of(e) == "InvalidRange"
    assert s3.get_object(Bucket="data", Key="f", Range="bytes=1-2,5-6")["Body"].read() == data
    assert s3.get_object(Bucket="data", Key="f", PartNumber=1)["Body"].read() == data
    assert s3.get_object(Bucket="data", Key="empty", PartNumber=1)["Body"].read() == b""
    with concurrent.futures.ThreadPoolExecutor(10) as pool:
        asked = [f"bytes={at}-{at + MIB - 1}" for at in range(0, len(data), MIB)]
        parts = pool.map(lambda part: s3.get_object(Bucket="data", Key="f", Range=part)["Body"].read(), asked)
        assert b"".join(parts) == data


def test_cached_files_are_not_copied(zc, bucket):
    """Cached files are sent with sendfile, so the daemon makes few system calls."""
    data = os.urandom(32 * MIB)
    server, _, name = bucket({"f": data})
    g = Gateway(zc, f"s3://{name}", server=server)
    g.mount.warm()

    def reads():
        with open(f"/proc/{g.mount.pid}/io", encoding="ascii") as f:
            return next(int(line.split()[1]) for line in f if line.startswith("syscr"))

    before = reads()
    assert g.client().get_object(Bucket="data", Key="f")["Body"].read() == data
    assert reads() - before < len(data) / 32768


def test_conditions(zc, bucket):
    """A conditional request revalidates the object's version with the store."""
    server, store, name = bucket({"f": b"old"})
    g = Gateway(zc, f"s3://{name}", server=server)
    s3 = g.client()
    head = s3.head_object(Bucket="data", Key="f")
    old = head["ETag"]
    assert s3.get_object(Bucket="data", Key="f", IfMatch=old)["Body"].read() == b"old"
    with pytest.raises(ClientError) as e:
        s3.get_object(Bucket="data", Key="f", IfNoneMatch=old)
    assert e.value.response["ResponseMetadata"]["HTTPStatusCode"] == 304
    with pytest.raises(ClientError) as e:
        s3.get_object(Bucket="data", Key="f", IfModifiedSince=head["LastModified"])
    assert e.value.response["ResponseMetadata"]["HTTPStatusCode"] == 304
    new = store.put_object(Bucket=name, Key="f", Body=b"newer")["ETag"]
    assert s3.get_object(Bucket="data", Key="f", IfMatch=new)["Body"].read() == b"newer"
    with pytest.raises(ClientError) as e:
        s3.get_object(Bucket="data", Key="f", IfMatch=old)
    assert code_of(e) == "PreconditionFailed"
    assert s3.get_object(Bucket="data", Key="f", IfNoneMatch=old)["Body"].read() == b"newer"


def test_a_missing_key_is_looked_for_each_time(zc, bucket):
    """Job committers test for a key, write it, and test again, so misses must not be cached."""
    server, store, name = bucket({"dir/there": b"x"})
    g = Gateway(zc, f"s3://{name}", server=server)
    s3 = g.client()
    for key in "new", "dir/new", "other/new", "dir", "a//b", "dir/../dir/there":
        with pytest.raises(ClientError) as e:
            s3.get_object(Bucket="data", Key=key)
        assert code_of(e) == "NoSuchKey", key
    for key in "new", "dir/new", "other/new":
        store.put_object(Bucket=name, Key=key, Body=key.encode())
        assert s3.get_object(Bucket="data", Key=key)["Body"].read() == key.encode()
    for call in s3.head_bucket, s3.list_objects_v2:
        with pytest.raises(ClientError) as e:
            call(Bucket="other")
        assert code_of(e) in ("NoSuchBucket", "404")


# ---------------------------------------------------------------- listings


def pages(client, call, bucket, **kw):
    """Returns the keys and common prefixes of all pages. The last page may be empty, because some stores do not know
    in advance that the listing has ended."""
    out = []
    for page in client.get_paginator(call).paginate(Bucket=bucket, **kw):
        out.append(([(o["Key"], o["Size"], o["ETag"]) for o in page.get("Contents", [])],
                    [p["Prefix"] for p in page.get("CommonPrefixes", [])]))
    return out if any(out[-1]) else out[:-1]


@pytest.mark.parametrize("call", ["list_objects", "list_objects_v2"])
def test_listings_are_those_of_the_store(zc, bucket, call):
    server, store, name = bucket({key: key.encode() for key in AWKWARD})
    g = Gateway(zc, f"s3://{name}", server=server)
    s3 = g.client()
    keys = sorted(AWKWARD, key=lambda k: k.encode())
    assert [k for found, _ in pages(s3, call, "data") for k, _, _ in found] == keys
    for prefix in "", "a", "a/y", "deep/1/", "none/x", "ü/":
        for delimiter in "", "/", "-":
            for size in 2, 1000:
                asked = {"Prefix": prefix, "Delimiter": delimiter, "PaginationConfig": {"PageSize": size}}
                assert pages(s3, call, "data", **asked) == pages(store, call, name, **asked), asked
    after = {"list_objects": "Marker", "list_objects_v2": "StartAfter"}[call]
    for start in "a", "a/x", "a0", "b+c", "zzz", "日本/語":
        one, other = (getattr(c, call)(Bucket=b, **{after: start}) for c, b in ((s3, "data"), (store, name)))
        assert [o["Key"] for o in one.get("Contents", [])] == [o["Key"] for o in other.get("Contents", [])], start


def test_many_keys(zc, work):
    """Listings have pages of 1,000 keys, both in one large directory and across many small ones."""
    keys = [f"large/{i:05d}" for i in range(2300)] + [f"d{i}/f{k}" for i in range(60) for k in range(5)]
    for key in keys:
        os.makedirs(os.path.dirname(f"{work}/data/{key}"), exist_ok=True)
        with open(f"{work}/data/{key}", "w", encoding="ascii") as f:
            f.write("x")
    g = Gateway(zc, f"file://{work}/data")
    found = pages(g.client(), "list_objects_v2", "data")
    assert [len(p[0]) for p in found] == [1000, 1000, 600]
    assert [k for p in found for k, _, _ in p[0]] == sorted(keys)


class Halting(OddStore):
    """A store that lists ten names, and the following ones only when the test allows it."""

    def __init__(self, objects):
        self.goes_on, self.late = threading.Event(), False
        super().__init__(objects)

    def page(self, names, query):
        if "continuation-token" in query:
            self.late |= not self.goes_on.wait(60)
        return super().page(names, {**query, "max-keys": min(10, int(query.get("max-keys") or 10))})


@pytest.mark.extended
def test_listings_cost_what_they_list(zc):
    """All pages, even those of concurrent clients, share one listing of the store."""
    keys = [f"large/{i:05}" for i in range(20_000)]
    with OddStore(dict.fromkeys(keys, b"x")) as store:
        g = Gateway(zc, "s3://bucket", "--metadata-ttl", "1h", server=store)
        with concurrent.futures.ThreadPoolExecutor(2) as pool:
            for found in pool.map(lambda c: pages(c, "list_objects_v2", "data"), (g.client(), g.client())):
                assert [k for page, _ in found for k, _, _ in page] == keys
        asked = [query for _, key, query, _ in store.requests if not key and query.get("prefix") == "large/"]
        assert len(asked) <= 21, len(asked)


@pytest.mark.extended
def test_small_pages_with_pauses(zc):
    """The store's listing continues while the client pauses between pages."""
    keys = [f"large/{i:05}" for i in range(12_000)]
    with OddStore(dict.fromkeys(keys, b"x")) as store:
        client, found = Gateway(zc, "s3://bucket", "--metadata-ttl", "1h", server=store).client(), []
        for page in client.get_paginator("list_objects_v2").paginate(Bucket="data", PaginationConfig={"PageSize": 900}):
            found += [o["Key"] for o in page["Contents"]]
            time.sleep(0.4)
        assert found == keys
        assert sum(query.get("prefix") == "large/" for _, _, query, _ in store.requests) <= 13


def test_a_prefix_waits_for_no_names_behind_it(zc):
    """A listing by prefix ends without waiting for later names: listing a whole directory may take minutes."""
    with Halting({f"{letter}{i}": b"x" for letter, n in (("a", 5), ("b", 9)) for i in range(n)}) as store:
        s3 = Gateway(zc, "s3://bucket", server=store).client()
        found = s3.list_objects_v2(Bucket="data", Prefix="a")
        store.goes_on.set()
        assert [o["Key"] for o in found["Contents"]] == [f"a{i}" for i in range(5)] and not found["IsTruncated"]
        assert len(s3.list_objects_v2(Bucket="data")["Contents"]) == 14 and not store.late


def test_settings_that_are_not_there(zc, bucket):
    server, _, name = bucket({"f": b"x"})
    s3 = Gateway(zc, f"s3://{name}", server=server).client()
    assert s3.get_bucket_location(Bucket="data")["LocationConstraint"] is None
    assert "Status" not in s3.get_bucket_versioning(Bucket="data")
    assert s3.get_object_tagging(Bucket="data", Key="f")["TagSet"] == []
    assert s3.get_object_acl(Bucket="data", Key="f")["Grants"][0]["Permission"] == "FULL_CONTROL"
    with pytest.raises(ClientError) as e:
        s3.get_bucket_policy(Bucket="data")
    assert code_of(e) == "NoSuchBucketPolicy"
    with pytest.raises(ClientError) as e:
        s3.list_object_versions(Bucket="data")
    assert code_of(e) == "NotImplemented"


# ---------------------------------------------------------------- several sources


def test_sources_are_buckets(zc, bucket, work):
    server, _, name = bucket({"f": b"of the store"})
    folder = os.path.join(work, "folder")
    os.makedirs(folder + "/sub/empty")
    for path in "a", "sub/b":
        with open(os.path.join(folder, path), "w", encoding="ascii") as f:
            f.write(path)
    g = Gateway(zc, [f"/cloud=s3://{name}", f"/in/here=file://{folder}"], "--gateway-domain", "s3.test", server=server)
    s3 = g.client()
    assert [b["Name"] for b in s3.list_buckets()["Buckets"]] == ["cloud", "in.here"]
    assert s3.get_object(Bucket="cloud", Key="f")["Body"].read() == b"of the store"
    assert s3.get_object(Bucket="in.here", Key="sub/b")["Body"].read() == b"sub/b"
    listed = s3.list_objects_v2(Bucket="in.here")["Contents"]
    assert [o["Key"] for o in listed] == ["a", "sub/b", "sub/empty/"]
    assert listed[0]["ETag"] == s3.head_object(Bucket="in.here", Key="a")["ETag"]
    assert s3.head_object(Bucket="in.here", Key="sub/")["ContentLength"] == 0
    status, out = g.curl("/f", "-H", "Host: cloud.s3.test")
    assert status == 200 and out.endswith(b"of the store")
    zc.ok("source", "remove", g.mount.path, "/cloud")
    assert [b["Name"] for b in s3.list_buckets()["Buckets"]] == ["in.here"]


# ---- authentication ----


def test_signatures(zc, bucket):
    server, _, name = bucket({"f": b"secret", "a b+c%d/ü": b"odd"})
    g = Gateway(zc, f"s3://{name}", server=server)
    for key, secret, code in (KEY, "wrong-secret", "SignatureDoesNotMatch"), ("nobody", SECRET, "InvalidAccessKeyId"):
        with pytest.raises(ClientError) as e:
            g.client(key, secret).get_object(Bucket="data", Key="f")
        assert code_of(e) == code
    assert g.client(READER, READER_SECRET).get_object(Bucket="data", Key="a b+c%d/ü")["Body"].read() == b"odd"
    assert g.curl("/data/f")[1].endswith(b"secret")
    assert g.curl("/data/a%20b%2Bc%25d/%C3%BC")[1].endswith(b"odd")
    assert g.curl("/data/f", "-H", "x-amz-meta-x: y", secret="not this one")[0] == 403
    with pytest.raises(urllib.error.HTTPError) as e:
        urllib.request.urlopen(g.url + "/data/f", timeout=60)
    assert e.value.code == 403 and b"<Code>AccessDenied</Code>" in e.value.read()
    assert g.counters()["errors_403"] == 4


def test_presigned_urls(zc, bucket):
    server, _, name = bucket({"f": b"secret", "g": b"other"})
    g = Gateway(zc, f"s3://{name}", server=server)

    def sign(seconds):
        return g.client().generate_presigned_url(
            "get_object", {"Bucket": "data", "Key": "f", "ResponseContentType": "text/x-odd"}, seconds)

    with urllib.request.urlopen(sign(60), timeout=60) as answer:
        assert answer.read() == b"secret" and answer.headers["Content-Type"] == "text/x-odd"
    short = sign(1)
    time.sleep(2.1)
    for url in sign(60).replace("/data/f", "/data/g"), short, sign(60).replace("x-odd", "x-even"):
        with pytest.raises(urllib.error.HTTPError) as e:
            urllib.request.urlopen(url, timeout=60)
        assert e.value.code == 403
    week = 7 * 24 * 3600  # S3's maximum lifetime of a presigned URL
    with urllib.request.urlopen(sign(week), timeout=60) as answer:
        assert answer.read() == b"secret"
    with pytest.raises(urllib.error.HTTPError) as e:
        urllib.request.urlopen(sign(week + 1), timeout=60)
    assert e.value.code == 400


@pytest.mark.parametrize("hours", [-1, 1])
def test_a_clock_that_is_off(zc, bucket, monkeypatch, hours):
    """A skewed request gets the error with which SDKs correct their clock."""
    import botocore.auth

    server, _, name = bucket({"f": b"x"})
    g = Gateway(zc, f"s3://{name}", server=server)

    wrong_time = botocore.auth.get_current_datetime() + datetime.timedelta(hours=hours)
    monkeypatch.setattr(botocore.auth, "get_current_datetime", lambda: wrong_time)
    with pytest.raises(ClientError) as e:
        g.client().get_object(Bucket="data", Key="f")
    assert code_of(e) == "RequestTimeTooSkewed"


def test_a_date_in_place_of_amazons(zc, bucket):
    """If the application sets a Date header, boto3 signs it, and formats it in a nonstandard way."""
    server, _, name = bucket({"f": b"x"})
    s3 = Gateway(zc, f"s3://{name}", server=server).client()
    s3.meta.events.register("before-call.s3.GetObject", lambda params, **kw: params["headers"].update(Date="today"))
    assert s3.get_object(Bucket="data", Key="f")["Body"].read() == b"x"


def test_keys_are_read_again(zc, bucket):
    server, _, name = bucket({"f": b"x"})
    g = Gateway(zc, f"s3://{name}", server=server)
    assert g.client().head_object(Bucket="data", Key="f")
    time.sleep(1.1)
    g.write_keys("newcomer oldsecret\nnewcomer newsecret\n")  # the later line wins
    assert g.client("newcomer", "newsecret").head_object(Bucket="data", Key="f")
    with pytest.raises(ClientError):
        g.client().head_object(Bucket="data", Key="f")


def test_a_key_sees_what_its_user_may(zc, work):
    folder = os.path.join(work, "folder")
    os.makedirs(folder + "/closed")
    for path, mode in ("open", 0o644), ("own", 0o600), ("closed/f", 0o644):
        with open(os.path.join(folder, path), "w", encoding="ascii") as f:
            f.write(path)
        os.chmod(os.path.join(folder, path), mode)
    os.chmod(folder + "/closed", 0o700)
    g = Gateway(zc, f"file://{folder}", "--allow-other", keys="nobody nobodysecret user=nobody\n")
    s3 = g.client("nobody", "nobodysecret")
    assert s3.get_object(Bucket="data", Key="open")["Body"].read() == b"open"
    for key in "own", "closed/f":
        with pytest.raises(ClientError) as e:
            s3.get_object(Bucket="data", Key=key)
        assert code_of(e) == "AccessDenied"
        assert g.client().get_object(Bucket="data", Key=key)["Body"].read() == key.encode()
    assert [o["Key"] for o in s3.list_objects_v2(Bucket="data")["Contents"]] == ["open", "own"]


# ---- misbehaving clients ----


@pytest.fixture
def folder(work):
    """A source directory with one file."""
    path = os.path.join(work, "data")
    os.makedirs(path)
    with open(os.path.join(path, "f"), "w", encoding="ascii") as f:
        f.write("x")
    return path


def test_headers_without_end(zc, folder):
    g = Gateway(zc, f"file://{folder}")
    with socket.create_connection(("127.0.0.1", g.port), 10) as s:
        # the default grows to MiBs, which would count as sent
        s.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 64 << 10)
        sent = 0
        try:
            s.sendall(b"GET /data/f HTTP/1.1\r\nHost: x\r\n")
            while sent < 10 * MIB:
                sent += s.send(b"X-More: " + b"y" * 1000 + b"\r\n")
        except OSError:
            pass  # the gateway has closed the connection
        assert sent < 2 * MIB
    assert g.client().list_buckets()["Buckets"]


@pytest.mark.slow
@pytest.mark.extended
def test_headers_that_drip(zc, folder, fast_clock):
    """A client that sends its headers one byte at a time is disconnected."""
    g = Gateway(zc, f"file://{folder}")
    began = fast_clock.now()
    with socket.create_connection(("127.0.0.1", g.port), 10) as s:
        s.sendall(b"GET /data/f HTTP/1.1\r\nX-Slow: ")
        s.settimeout(0.2)
        ended = False
        while not ended and fast_clock.now() - began < 40:
            try:
                s.send(b"y")
                ended = not s.recv(1)
            except TimeoutError:
                pass
            except OSError:
                ended = True
    assert ended and fast_clock.now() - began > 15


@pytest.mark.slow
@pytest.mark.extended
def test_clients_that_stall(zc, folder, fast_clock):
    """The gateway disconnects a client that never sends a request, and one that stops in the middle of a body."""
    g = Gateway(zc, f"file://{folder}", "--writable")
    url = g.client().generate_presigned_url("put_object", {"Bucket": "data", "Key": "new"}, 600)
    head = f"PUT {url[len(g.url):]} HTTP/1.1\r\nHost: 127.0.0.1:{g.port}\r\nContent-Length: 1000\r\n\r\nbegin"
    waits = (b"", 20), (head.encode(), 60)
    with contextlib.ExitStack() as opened:
        clients = [opened.enter_context(socket.create_connection(("127.0.0.1", g.port), 10)) for _ in waits]
        began = fast_clock.now()
        for s, (sent, _) in zip(clients, waits, strict=True):
            s.sendall(sent)
        for s, (_, seconds) in zip(clients, waits, strict=True):
            s.settimeout(None)
            assert b" 200 " not in s.recv(1000)
            assert seconds - 2 < fast_clock.now() - began < seconds + 20
    assert os.listdir(folder) == ["f"]


def test_many_idle_connections(zc, folder):
    g = Gateway(zc, f"file://{folder}")
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    idle = [socket.create_connection(("127.0.0.1", g.port), 10) for _ in range(2000)]
    try:
        assert g.client().get_object(Bucket="data", Key="f")["Body"].read() == b"x"
    finally:
        for s in idle:
            s.close()


@pytest.mark.needs("fuse")
def test_options_that_do_not_fit(zc, folder, work):
    keys, point = os.path.join(work, "keys"), zc.place()[0]
    with open(keys, "w", encoding="ascii") as f:
        f.write("one-word\n")
    source = f"file://{folder}"
    zc.fails("mount", "--s3-gateway", "9000", source, point, words="--gateway-keys")
    zc.fails("mount", "--gateway-keys", keys, source, point, words="no effect")
    zc.fails("mount", "--s3-gateway", "nowhere", "--gateway-keys", keys, source, point, words="neither a port")
    zc.fails("mount", "--s3-gateway", "9000", "--gateway-keys", keys, source, point, words="chmod 600")
    os.chmod(keys, 0o600)
    zc.fails("mount", "--s3-gateway", "9000", "--gateway-keys", keys, source, point, words="keys:1: expected")


def test_unmounting_with_clients(zc, bucket):
    """An unmount does not wait for connected clients."""
    server, _, name = bucket({"f": os.urandom(30 * MIB)})
    g = Gateway(zc, f"s3://{name}", server=server)
    body = g.client().get_object(Bucket="data", Key="f")["Body"]
    assert len(body.read(1000)) == 1000
    with no_timer_of(10):
        assert g.mount.umount().returncode == 0


def test_unmounting_while_an_answer_waits_for_the_store(zc, proxy, new_bucket):
    p, server = proxy
    name = new_bucket(server, {"f": os.urandom(12 * MIB)})
    g = Gateway(zc, f"s3://{name}", env={**server.env(), "AWS_ENDPOINT_URL": p.url})
    s3 = g.client()
    s3.get_object(Bucket="data", Key="f", Range=f"bytes=0-{MIB - 1}")["Body"].read()
    p.rate(1000)
    body = s3.get_object(Bucket="data", Key="f")["Body"]
    assert len(body.read(MIB)) == MIB
    with no_timer_of(10):
        assert g.mount.umount().returncode == 0


def test_right_bytes_under_load(zc, stores, tree):
    folder, sizes = tree
    server = stores.get("versitygw")
    g = Gateway(zc, f"s3://{stores.bucket(server, 'tree', folder)}", server=server)
    s3 = g.client(max_pool_connections=16)

    def check(path):
        with open(os.path.join(folder, path), "rb") as f:
            want = hashlib.sha256(f.read()).digest()
        return hashlib.sha256(s3.get_object(Bucket="data", Key=path)["Body"].read()).digest() == want

    with concurrent.futures.ThreadPoolExecutor(16) as pool:
        for _ in range(2):
            assert all(pool.map(check, sizes))
