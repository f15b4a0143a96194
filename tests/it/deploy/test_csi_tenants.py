# SPDX-License-Identifier: Apache-2.0
"""Tests that the volumes of one node, and the sources of one mount, do not affect each other."""

import errno
import json
import os
import re
import subprocess
from pathlib import Path

import pytest
from servers import aws
from servers.filterproxy import FilterProxy, Rejection
from support.kubelet import K8S, Node, field
from support.loopback import Nodes
from support.zcache import wait_for

MIB = 1 << 20
LARGE = bytes(range(256)) * (48 << 10)
SMALL = {f"set/{i:02d}": b"%d" % i for i in range(16)}


class Store:
    """A bucket that records the access key of each request. `rule(key, request)` may reject it."""

    def __init__(self, zc, proxy, bucket):
        self.proxy, self.bucket, self.url = proxy, bucket, f"s3://{bucket}"
        self.requests, self.rule = [], lambda key, request: None
        profiles = Path(zc.work, "credentials")
        profiles.write_text("".join(f"[{who}]\naws_access_key_id = {who}\naws_secret_access_key = x\n"
                                    for who in ("alice", "bob")), encoding="ascii")
        self.env = {**proxy.env(), "AWS_SHARED_CREDENTIALS_FILE": str(profiles)}
        proxy.filter = self.record

    def record(self, request):
        key = re.findall(r"Credential=([^/]*)", request.headers["Authorization"])[0]
        self.requests.append((key, request.operation, request.key))
        return self.rule(key, request)

    def signers(self, operation=None):
        return {key for key, what, _ in self.requests if operation in (None, what)}

    def downloads(self):
        return [name for _, what, name in self.requests if what == "GetObject"]

    def names(self):
        return {entry["Key"] for entry in self.proxy.upstream.client().list_objects_v2(Bucket=self.bucket)["Contents"]}

    def volume(self, node, key, attributes=None, **kw):
        secrets = {"AWS_ACCESS_KEY_ID": key, "AWS_SECRET_ACCESS_KEY": "x"} if key else {}
        return node.volume({"source": self.url, "endpoint-url": self.proxy.url, **(attributes or {})}, secrets, **kw)


@pytest.fixture
def store(zc, stores, new_bucket):
    server = stores.get("versitygw")
    with FilterProxy(server) as proxy:
        yield Store(zc, proxy, new_bucket(server, {"large": LARGE, **SMALL}))


def staged(m):
    return json.loads(m.zc.ok("staged", "list", "--json", m).stdout)["files"]


def drop_staged(m):
    m.zc.ok("staged", "drop", m, *(file["id"] for file in staged(m)))


def refuse_writes(_, request):
    return Rejection(403, "AccessDenied") if request.command in ("PUT", "POST") else None


# ------------------------------------------------------------------ credentials


def read_at_random(m, _):
    with open(m.join("bob/large"), "rb") as f:
        assert os.pread(f.fileno(), 256, 9 * MIB) == LARGE[:256]


def read_ahead(m, _):
    assert m.read("bob/large") == LARGE


def retry(m, store):
    failures = [Rejection(500, "InternalError"), Rejection(0)]
    store.rule = lambda _, request: failures.pop() if failures and request.operation == "GetObject" else None
    assert m.read("bob/large") == LARGE and not failures


def list_and_prefetch(m, store):
    for name in sorted(os.listdir(m.join("bob/set")))[:10]:
        m.read("bob/set/" + name)
    wait_for(lambda: "set/10" in store.downloads())


def warm(m, _):
    m.zc.ok("warm", m.join("bob"))


def append_and_upload(m, _):
    with open(m.join("bob/large"), "ab") as f:
        f.write(b"more")


@pytest.mark.parametrize("action", [read_at_random, read_ahead, retry, list_and_prefetch, warm, append_and_upload])
def test_a_source_signs_its_own_requests(zc, store, action):
    """Alice has opened the file first, and keeps it open."""
    m = zc.mount([f"/alice={store.url}"], "--profile", "alice", "--writable", env=store.env)
    zc.ok("source", "add", "--profile", "bob", m, f"/bob={store.url}")
    with open(m.join("alice/large"), "rb"):
        action(m, store)
        assert store.signers("GetObject") == {"bob"}
        assert {key for key, what, _ in store.requests if not what.startswith(("List", "Head"))} == {"bob"}


@pytest.mark.parametrize("ttl", ["minimal", "indefinite"])
def test_a_source_signs_its_own_metadata_requests(zc, store, ttl):
    m = zc.mount([f"/alice={store.url}"], "--profile", "alice", "--writable", "--metadata-ttl", ttl, env=store.env)
    zc.ok("source", "add", "--profile", "bob", m, f"/bob={store.url}")
    for who, name in ("alice", "01"), ("bob", "02"):
        store.requests.clear()
        os.rename(m.join(who, "set", name), m.join(who, "set", who))
        assert len(os.listdir(m.join(who, "set"))) == len(SMALL)
        assert not os.path.exists(m.join(who, "absent"))
        assert store.signers("ListObjects") == store.signers("HeadObject") == store.signers() == {who}


@pytest.mark.parametrize("second", ["alice", "bob"])
def test_open_files_of_a_removed_source_continue_only_with_the_same_credentials(zc, store, second):
    m = zc.mount([f"/first={store.url}"], "--profile", "alice", env=store.env)
    zc.ok("source", "add", "--profile", second, m, f"/second={store.url}")
    m.read("first/set/00")
    with open(m.join("first/large"), "rb") as uncached, open(m.join("first/set/00"), "rb") as cached:
        if second == "alice":
            zc.ok("source", "remove", m, "/first")
        zc.fails("source", "remove", m, "/second" if second == "alice" else "/first", words="open")
        assert (uncached.read(), cached.read()) == (LARGE, SMALL["set/00"])
    assert store.signers("GetObject") == {"alice"}
    zc.ok("source", "remove", m, "/second")


@pytest.mark.parametrize("between", ["nothing", "upgrade", "crash"])
@pytest.mark.parametrize("writer", [["--profile", "alice"], []], ids=["profile", "default"])
def test_a_refused_write_waits_for_its_own_credentials(zc, store, writer, between):
    options = ["--config", "/dev/null", "--writable", "--write-back"]
    m = zc.mount([], *options, env=store.env)
    zc.ok("source", "add", *writer, m, f"/a={store.url}")
    store.rule = refuse_writes
    Path(m.join("a/new")).write_bytes(b"refused")
    zc.fails("source", "remove", m, "/a", words="1 file")
    store.rule = lambda key, request: None
    if between == "upgrade":
        zc.ok("upgrade", "--program", zc.binary, m.path)
        m.pid = m.status()["pid"]
    elif between == "crash":
        m.kill()
        m = zc.mount([], *options, env=store.env, point=m.path, cache=m.cache)
    zc.ok("source", "add", "--profile", "bob", m, f"/a={store.url}")
    assert "new" not in os.listdir(m.join("a"))
    [file] = staged(m)
    assert file["credentials"] == ("profile=alice" if writer else "default")
    zc.fails("staged", "retry", m, file["id"], words="no writable source")
    zc.ok("source", "remove", m, "/a")  # it would wait for an upload that this source had adopted
    assert "new" not in store.names()
    zc.ok("source", "add", *writer, m, f"/b={store.url}")
    wait_for(lambda: "new" in store.names())
    assert "bob" not in store.signers("PutObject")


@pytest.mark.parametrize("other", ["alice", "bob"])
@pytest.mark.usefixtures("idle_clock")
def test_a_peer_downloads_only_for_its_own_credentials(zc, store, other):
    nodes = Nodes(zc)
    a, b = (nodes.start(i, [f"/v={store.url}"], "--cache-scope", "ml", "--prefetch", "off", "--profile", who,
                        env=store.env) for i, who in ((1, other), (2, "bob")))
    nodes.meet(a, b)
    zc.ok("warm", b.join("v/set"))  # A reader would download the files itself.
    assert store.signers("GetObject") == {"bob"}
    assert (a.status()["backend"]["gets"] > 0) == (other == "bob")
    for name, data in SMALL.items():
        assert a.read("v/" + name) == b.read("v/" + name) == data
    assert len(store.downloads()) == len(SMALL)


@pytest.mark.sanitized
def test_pod_identity(zc, store):
    def volume(token):
        tokens = {"sts.amazonaws.com": {"token": "for.sts"}, "pods.eks.amazonaws.com": {"token": token}}
        return store.volume(node, None, {"pod-identity": "true", K8S + "serviceAccount.tokens": json.dumps(tokens)})

    issuer = aws.Static("pod", "secret", token="session")
    with aws.Container(issuer, "/v1/credentials", "first.token") as agent, \
            Node(zc, store.proxy.url, store.proxy.env(),
                 driver_options=["--pod-identity-endpoint", agent.url + "/v1/credentials"]) as node:
        pod = node.publish(volume("first.token"))
        assert pod.read("set/01") == b"1"
        assert "the token is not right" in node.try_publish(volume("unassociated"))[1]
        assert "tokenRequests" in node.try_publish(store.volume(node, None, {"pod-identity": "true"}))[1]
        assert "exactly one kind" in node.try_publish(store.volume(node, "bob", {"pod-identity": "true"}))[1]

        agent.token, issuer.key = "second.token", "renewed"
        pod.context = volume("second.token").context
        node.publish(pod)
        store.rule = lambda key, _: Rejection(400, "ExpiredToken") if key == "pod" else None
        assert pod.read("set/02") == b"2"
    assert store.signers() == {"pod", "renewed"}


# ------------------------------------------------------------------ shared resources


def fill(path):
    """Saves files of 1 MiB until the cache refuses one, and returns their number."""
    for number in range(100):
        try:
            Path(path, str(number)).write_bytes(bytes(MIB))
        except OSError as e:
            assert (e.__context__ or e).errno == errno.ENOSPC  # the close after a refused write fails too
            return number
    raise AssertionError("the cache has no limit")


def test_unsent_files_leave_space_for_other_tenants(zc, store):
    m = zc.mount([], "--config", "/dev/null", "--writable", "--write-back", "--cache-size", "64MiB", env=store.env)
    store.rule = refuse_writes
    saved = []
    for number, scope in enumerate(["a", "a", "ab"]):
        zc.ok("source", "add", "--cache-scope", scope, m, f"/v={store.url}/{number}")
        saved.append(fill(m.join("v")))
        zc.run("source", "remove", m, "/v")
    assert 24 <= saved[0] <= 32 and saved[1] == 0 and 12 <= saved[2] <= 16, saved
    assert sum(file["size"] == MIB for file in staged(m)) == sum(saved)
    drop_staged(m)
    store.rule = lambda key, request: None
    zc.ok("source", "add", "--cache-scope", "a", m, f"/v={store.url}")
    Path(m.join("v/again")).write_bytes(bytes(MIB))
    assert m.umount().returncode == 0 and "again" in store.names()


@pytest.mark.sanitized
def test_warming_blocks_no_other_namespace(zc, store):
    store.rule = lambda key, request: \
        Rejection(503, "SlowDown") if key == "alice" and request.operation == "GetObject" else None
    with Node(zc, store.proxy.url, {"AWS_MAX_ATTEMPTS": "100"}) as node:
        pods = [node.publish(store.volume(node, "alice", {"warm": name})) for name in list(SMALL)[:7]]
        other = node.publish(store.volume(node, "bob", {"warm": "set/10"}, namespace="ml2"))
        wait_for(lambda: set(store.downloads()) == {"set/00", "set/01", "set/02", "set/03", "set/10"})
        node.unpublish(other)
        node.unpublish(pods[4])
        store.rule = lambda key, request: None
        wait_for(lambda: {"set/05", "set/06"} <= set(store.downloads()))
        assert "set/04" not in store.downloads()


# ------------------------------------------------------------------ defaults and conditions


def test_a_member_of_fs_group_owns_what_it_creates(zc, store):
    def run(user, script):
        return subprocess.run(["sh", "-ec", script], cwd=volume.target, user=user, group=user, extra_groups=[2000],
                              check=True, stdout=subprocess.PIPE, text=True).stdout.split()

    with Node(zc, store.proxy.url) as node:
        attributes = {"writable": "true", "metadata-ttl": "minimal"}
        volume = node.publish(store.volume(node, "alice", attributes, group="2000"))
        run(1000, """cp -p set/01 a; mkdir d; chmod 775 d; ln -s ../a d/link; install -m 644 a d/b; cp -a d e
                     mv a d/a; mv e f; echo more >>d/a; echo new >d/b; ls -lR; touch -d 2020-01-01 d/a d/b f f/b""")
        assert run(1001, "cp -p d/a d/c; stat -c %u d d/a d/c set/01") == ["1000", "1000", "1001", "2000"]


def test_defaults_for_writes_do_not_stop_other_sources(zc, store):
    m = zc.mount([], "--config", "/dev/null", "--writable", "--write-back", "--sse", "aws:kms", "--sse-kms-key-id", "k",
                 "--acl", "private", "--storage-class", "STANDARD", "--sign-payload", env=store.env)
    for number, options in enumerate([["--no-writable"], ["--sse", "AES256"]]):
        zc.ok("source", "add", *options, m, f"/{number}={store.url}")
        assert m.read(f"{number}/set/01") == b"1"
    zc.fails("source", "add", "--no-writable", "--acl", "private", m, f"/own={store.url}", words="has no effect")


@pytest.mark.sanitized
def test_the_volumes_of_a_lost_mount_are_abnormal(zc, store):
    def is_abnormal(volume):
        reply = node.call("/csi.v1.Node/NodeGetVolumeStats", field(1, volume.id) + field(2, volume.target))
        condition = reply[2 + reply[1]:]  # it follows the usage
        return re.match(rb"\x12[\x80-\xff]*.\x08\x01", condition, re.DOTALL) is not None

    with Node(zc, store.proxy.url) as node:
        old = node.publish(store.volume(node, "alice"))
        assert not is_abnormal(old)
        node.daemon.kill()
        assert is_abnormal(old)
        subprocess.run(["umount", "-l", node.point], check=True)
        node.mount()
        assert is_abnormal(node.publish(old)), "its running containers still have the dead mount"
        assert not is_abnormal(node.publish(store.volume(node, "alice")))
