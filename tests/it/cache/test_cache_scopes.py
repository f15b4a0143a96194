# SPDX-License-Identifier: Apache-2.0
"""Tests of --cache-scope. Alice may read a bucket and Bob may only list it. Bob gets Alice's cached data by every
route if their sources have the same scope, and by none otherwise."""

import json
import os

import pytest
from botocore.exceptions import ClientError
from servers.filterproxy import FilterProxy, Rejection
from support.gateway import Gateway
from support.idle_clock import IDLE_CLOCK
from support.loopback import Nodes
from support.zcache import wait_for

pytestmark = pytest.mark.in_default

SECRET = b"for Alice only"


class Bucket:
    """A bucket with the file "f", behind a proxy that enforces Bob's policy."""

    def __init__(self, zc, proxy, name):
        self.proxy, self.name, self.url = proxy, name, f"s3://{name}"
        self.client = proxy.upstream.client()
        self.client.put_object(Bucket=name, Key="f", Body=SECRET)
        profiles = os.path.join(zc.work, "credentials")
        with open(profiles, "w", encoding="ascii") as f:
            f.writelines(f"[{who}]\naws_access_key_id = {who}\naws_secret_access_key = x\n" for who in ("alice", "bob"))
        self.env = {**proxy.env(), "AWS_SHARED_CREDENTIALS_FILE": profiles}
        proxy.filter = self.policy

    @staticmethod
    def policy(request):
        is_bob = "Credential=bob/" in request.headers["Authorization"]
        return Rejection(403, "AccessDenied") if is_bob and request.operation != "ListObjects" else None


@pytest.fixture
def bucket(zc, stores, new_bucket):
    server = stores.get("versitygw")
    with FilterProxy(server) as proxy:
        yield Bucket(zc, proxy, new_bucket(server))


def options(who, scope):
    return ["--profile", who, *(["--cache-scope", scope] if scope else [])]


def try_read(path):
    try:
        with open(path, "rb") as f:
            return f.read()
    except PermissionError:
        return None


def same_mount(zc, bucket, alice, bob):
    m = zc.mount([f"/alice={bucket.url}"], *alice, env=bucket.env)
    assert m.read("alice/f") == SECRET
    zc.ok("source", "add", *bob, m, f"/bob={bucket.url}")
    return try_read(m.join("bob/f"))


def kept_cache(zc, bucket, alice, bob):
    m = zc.mount(bucket.url, *alice, "--cache-name", "one", env=bucket.env, keep=True)
    assert m.read("f") == SECRET
    m.umount()
    m = zc.mount(bucket.url, *bob, "--cache-name", "one", env=bucket.env, keep=True, point=m.path, cache=m.cache)
    return try_read(m.join("f"))


def peer(zc, bucket, alice, bob):
    zc.env.update(IDLE_CLOCK.environment(zc.binary))
    nodes = Nodes(zc)
    a = nodes.start(1, bucket.url, *alice, env=bucket.env)
    b = nodes.start(2, bucket.url, *bob, env=bucket.env)
    nodes.meet(a, b)
    with IDLE_CLOCK:  # Bob gets the store's refusal if Alice's node is late
        assert a.read("f") == SECRET
        return try_read(b.join("f"))


def gateway(zc, bucket, alice, bob):
    g = Gateway(zc, [f"/alice={bucket.url}"], *alice, env=bucket.env)
    zc.ok("source", "add", *bob, g.mount, f"/bob={bucket.url}")
    assert g.client().get_object(Bucket="alice", Key="f")["Body"].read() == SECRET
    try:
        return g.client().get_object(Bucket="bob", Key="f")["Body"].read()
    except ClientError:
        return None


@pytest.mark.parametrize("route", [same_mount, kept_cache, peer, gateway])
@pytest.mark.parametrize(("alice", "bob", "expected"), [("team/a", "team/a", SECRET), ("team/a", "team/b", None),
                                                        (None, "team/b", None)],
                         ids=["same scope", "other scope", "no scope"])
def test_cached_data(zc, bucket, route, alice, bob, expected):
    assert route(zc, bucket, options("alice", alice), options("bob", bob)) == expected


def test_a_scope_does_not_adopt_data_cached_under_the_legacy_identity(zc, bucket):
    """An endpoint with a trailing slash has a legacy identity, which contains no scope."""
    bucket.env["AWS_ENDPOINT_URL"] += "/"
    assert peer(zc, bucket, options("alice", "a"), options("bob", "b")) is None


def test_kept_listings(zc, bucket):
    """A kept listing stands in for one that the store fails to give, but only in its own scope."""
    def names(scope):
        m = zc.mount(bucket.url, *options("alice", scope), "--cache-name", "one", env=bucket.env, keep=True,
                     point=point, cache=cache)
        try:
            return os.listdir(m)
        except OSError:
            return None
        finally:
            m.umount()

    point, cache = zc.place()
    assert names("a") == ["f"]
    bucket.proxy.filter = lambda request: None if request.query.get("max-keys") == "1" else Rejection(400, "Broken")
    assert (names("a"), names("b"), names(None)) == (["f"], None, None)


def test_snapshots(zc, bucket):
    file = os.path.join(zc.work, "names")
    zc.ok("snapshot", "save", file, zc.mount(bucket.url, *options("alice", "a"), env=bucket.env))
    assert os.listdir(zc.mount(bucket.url, *options("alice", "a"), "--snapshot", file, env=bucket.env)) == ["f"]
    point, cache = zc.place()
    for scope in ("b", None):
        zc.fails("mount", "--cache-dir", cache, *options("bob", scope), "--snapshot", file, bucket.url, point,
                 env=bucket.env, words=r"is not of .*but of \[a\] s3://")


def test_aliases(zc, bucket):
    """A write shows at once through other sources of its scope. Other scopes learn nothing of it."""
    m = zc.mount([f"/writer={bucket.url}"], *options("alice", "a"), "--writable", "--metadata-ttl", "indefinite",
                 env=bucket.env)
    for scope in "ab":
        zc.ok("source", "add", *options("bob", scope), m, f"/{scope}={bucket.url}")
        assert os.listdir(m.join(scope)) == ["f"]
    with open(m.join("writer/new"), "wb") as f:
        f.write(SECRET)
    assert (sorted(os.listdir(m.join("a"))), os.listdir(m.join("b"))) == (["f", "new"], ["f"])


def test_staged_files(zc, bucket):
    """An unsent file is neither shown nor uploaded by a source of another scope."""
    def staged():
        return json.loads(zc.ok("staged", "list", "--json", m).stdout)["files"]

    m = zc.mount([f"/old={bucket.url}"], *options("alice", "a"), "--writable", "--write-back", env=bucket.env)
    bucket.proxy.filter = lambda request: Rejection(403, "AccessDenied") if request.operation == "PutObject" else None
    with open(m.join("old/unsent"), "wb") as f:
        f.write(SECRET)
    zc.fails("source", "remove", m, "/old", words="1 file")
    bucket.proxy.filter = bucket.policy
    zc.ok("source", "add", "--cache-scope", "b", m, f"/b={bucket.url}")
    assert os.listdir(m.join("b")) == ["f"]
    zc.ok("source", "remove", m, "/b")  # it would wait for an upload that this source had adopted
    assert len(staged()) == 1
    zc.ok("source", "add", m, f"/a={bucket.url}")
    wait_for(lambda: not staged())
    assert bucket.client.get_object(Bucket=bucket.name, Key="unsent")["Body"].read() == SECRET
