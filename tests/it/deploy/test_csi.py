# SPDX-License-Identifier: Apache-2.0
"""Tests of `zcache csi` with a real daemon and store. tests/kube/csi runs the driver under a real kubelet."""

import base64
import concurrent.futures
import contextlib
import errno
import json
import os
import re
import select
import socket
import subprocess
import threading

import pytest
from servers import aws, s3
from servers.filterproxy import FilterProxy, Rejection
from support.grpc_client import forwarding
from support.kubelet import K8S, MULTI_NODE_READER_ONLY, Controller, Node, field
from support.zcache import mounts_below, wait_for

FILES = {"train/a": b"a" * 1000, "train/b": b"b" * 2000, "test/c": b"c" * 4000}
STORE = {"AWS_ACCESS_KEY_ID": s3.ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": s3.SECRET_KEY}


def keys(name):
    return {"AWS_ACCESS_KEY_ID": name, "AWS_SECRET_ACCESS_KEY": "secret"}


class Policy:
    """A request filter for the store. The access key "owner" may do everything, and "lister" may only list."""

    def __init__(self):
        self.owner, self.gets, self.withheld = "owner", set(), set()
        self.uploads_allowed, self.upload_seen = True, threading.Event()

    def __call__(self, request):
        key = re.search(r"Credential=([^/]*)|$", request.headers["Authorization"] or "").group(1)
        if key not in (self.owner, "lister"):
            return Rejection(403, "InvalidAccessKeyId")
        if key == "lister" and request.operation not in ("ListObjects", "HeadObject"):
            return Rejection(403, "AccessDenied")
        if request.operation == "GetObject":
            self.gets.add(request.key)
            if request.key in self.withheld:  # only the cache can supply this file
                return Rejection(403, "AccessDenied")
        if request.operation == "PutObject" and request.key == "result" and not self.uploads_allowed:
            self.upload_seen.set()
            return Rejection(503, "SlowDown")
        return None


@pytest.fixture
def store(stores, new_bucket):
    server = stores.get("versitygw")
    with FilterProxy(server) as proxy:
        proxy.filter, proxy.bucket, proxy.direct = Policy(), new_bucket(server, FILES), server
        proxy.attributes = {"source": f"s3://{proxy.bucket}", "endpoint-url": proxy.url}
        yield proxy


def stored(store, key):
    return store.direct.client().get_object(Bucket=store.bucket, Key=key)["Body"].read()


@pytest.fixture
def node(zc, store):
    """The daemon has credentials of its own, which no volume may use by accident."""
    with Node(zc, store.url, keys("owner")) as n:
        yield n


def error_of(action, *args):
    with pytest.raises(OSError) as e:
        action(*args)
    return e.value.errno


@pytest.mark.sanitized
def test_the_driver_passes_csi_sanity(node, store, work):
    program = os.path.join(s3.BIN, "csi-sanity")
    assert os.path.exists(program), f"{program} is missing: run tests/servers/install"
    for name, content in ("secrets", {"NodePublishVolumeSecret": keys("owner")}), ("parameters", store.attributes):
        with open(f"{work}/{name}.yaml", "w", encoding="ascii") as f:
            json.dump(content, f)
    # csi-sanity omits the kubelet's information about a pod.
    pod = field(8, {K8S + "pod.namespace": "ml", K8S + "ephemeral": "false"})
    with forwarding(node.dir + "/kubelet.sock", node.socket, "/csi.v1.Node/NodePublishVolume", pod), \
            Controller(node.zc, node.dir + "/controller.sock") as controller:
        r = subprocess.run(
            [program, "--csi.endpoint", node.dir + "/kubelet.sock", "--csi.controllerendpoint", controller.socket,
             "--csi.mountdir", node.dir + "/mount", "--csi.stagingdir", node.dir + "/staging",
             "--csi.secrets", work + "/secrets.yaml", "--csi.testvolumeparameters", work + "/parameters.yaml",
             # The controller has no state, and sizes mean nothing.
             "--ginkgo.skip", "already existing name and different capacity", "--ginkgo.no-color"],
            capture_output=True, text=True, timeout=200, check=False)
    # The other tests need capabilities that the driver does not claim.
    assert r.returncode == 0 and "31 Passed | 0 Failed" in r.stdout, r.stdout + r.stderr
    assert node.is_clean()


@pytest.mark.sanitized
def test_the_driver_registers_and_rejects_malformed_calls(node):
    info = node.call("/pluginregistration.Registration/GetInfo", b"", node.registration)
    assert info == field(1, "CSIPlugin") + field(2, "zcache.csi") + field(3, node.socket) + field(4, "1.0.0")
    assert node.call("/csi.v1.Node/NodeGetInfo", b"") == field(1, "node-1")
    publish = "/csi.v1.Node/NodePublishVolume"
    assert node.status("/csi.v1.Node/NodeStageVolume", b"")[0] == "UNIMPLEMENTED"
    assert node.status(publish, b"\x0a\x05ab")[0] == "INVALID_ARGUMENT"
    assert node.status(publish, field(20, bytes(3 << 20)))[0] == "RESOURCE_EXHAUSTED"
    node.zc.fails("csi", "--kubelet-dir", node.dir, "--state-dir", node.state, node.point, words="another driver")


def test_a_connection_beyond_the_limit_waits(node):
    with contextlib.ExitStack() as stack:
        *admitted, waiting = (stack.enter_context(socket.socket(socket.AF_UNIX)) for _ in range(513))
        for client in admitted:
            client.connect(node.socket)
            assert client.recv(1)  # the server's HTTP/2 settings
        waiting.connect(node.socket)
        assert select.select([waiting], [], [], 0.3)[0] == []
        admitted[0].close()
        assert waiting.recv(1)


@pytest.mark.sanitized
def test_refused_volumes_leave_nothing(node, store, work):
    """tests/unit/control/csi has the full tables. These cases check that the messages reach the kubelet."""
    cases = [
        ({"profile": "default"}, keys("owner"), {}, "'profile' is not allowed"),
        ({"100% é": "x"}, keys("owner"), {}, "'100% é' is not allowed"),
        ({"source": "file://" + work}, {}, {"claim": "c"}, "must begin with s3://"),
        ({"endpoint-url": store.direct.url}, STORE, {}, "value 'endpoints'"),
        ({}, {}, {}, "exactly one kind of credentials"),
        ({}, {}, {"claim": "c"}, "exactly one kind of credentials"),
        ({}, keys("#"), {}, "AWS_ACCESS_KEY_ID in the Secret"),
        ({}, keys("x\0y"), {}, "without NUL"),
        ({}, keys("owner"), {"mount_options": ["suid"]}, "mountOptions"),
    ]
    for attributes, secrets, kw, message in cases:
        status, said = node.try_publish(node.volume({**store.attributes, **attributes}, secrets, **kw))
        assert status == "INVALID_ARGUMENT" and message in said, said
    outside = node.volume(store.attributes, keys("owner"))
    outside.target = work + "/outside"
    assert "--kubelet-dir" in node.try_publish(outside)[1] and "--kubelet-dir" in node.try_unpublish(outside)[1]
    assert node.is_clean()

    # The store refuses this one, so the kubelet must clean up.
    wrong = node.volume(store.attributes, keys("unknown"))
    status, said = node.try_publish(wrong)
    assert status == "UNAVAILABLE" and "does not know access key unknown" in said, said
    node.unpublish(wrong)
    assert node.is_clean()


@pytest.mark.sanitized
def test_the_pods_of_a_claim_share_a_source(node, store):
    attributes = {**store.attributes, "writable": "true"}
    pods = [node.volume(attributes, keys("owner"), claim="runs", group="2000", **kw)
            for kw in ({}, {"read_only": True}, {"mode": MULTI_NODE_READER_ONLY})]
    with concurrent.futures.ThreadPoolExecutor(3) as pool:
        writer, *readers = pool.map(node.publish, pods)
    assert len(node.sources()) == 1
    subprocess.run(["sh", "-c", "echo saved >result"], cwd=writer.target, user=1000, group=1000, extra_groups=[2000],
                   check=True)
    assert stored(store, "result") == b"saved\n"
    for reader in readers:
        assert reader.read("result") == b"saved\n"
        assert error_of(reader.write, "other", b"") == errno.EROFS

    writer.context["metadata-ttl"] = "1"
    assert node.try_publish(writer)[0] == "ALREADY_EXISTS"
    node.unpublish(writer)
    node.unpublish(writer)
    assert readers[0].read("train/a") == FILES["train/a"]
    for reader in readers:
        node.unpublish(reader)
    assert node.is_clean()


def test_namespaces_do_not_share_cached_data(node, store):
    def volume(key, namespace, attributes=None, claim=None):
        return node.publish(node.volume({**store.attributes, **(attributes or {})}, keys(key), namespace=namespace,
                                        claim=claim))

    first = volume("owner", "ml")
    assert first.read("train/a") == FILES["train/a"]
    assert error_of(first.write, "new", b"") == errno.EROFS
    node.unpublish(first)
    store.filter.withheld.add("train/a")
    assert volume("owner", "ml").read("train/a") == FILES["train/a"], "the cache must outlive the pod"

    for other in volume("lister", "other"), volume("lister", "other", {"cache-scope": "ml"}, "named-like-it"):
        assert sorted(os.listdir(other.join("train"))) == ["a", "b"]
        assert error_of(other.read, "train/a") == errno.EACCES

    shared = {"cache-scope": "public"}
    assert volume("owner", "ml", shared, "one").read("train/b") == FILES["train/b"]
    store.filter.withheld.add("train/b")
    assert volume("owner", "other", shared, "two").read("train/b") == FILES["train/b"]


def test_the_daemons_credentials_must_be_requested(node, store):
    volume = node.publish(node.volume({**store.attributes, "node-credentials": "true"}, {}, claim="data"))
    assert volume.read("train/a") == FILES["train/a"]


def test_a_repeated_publish_rotates_keys_without_the_daemon(node, store):
    volume = node.publish(node.volume(store.attributes, keys("owner")))
    assert volume.read("train/a") == FILES["train/a"]
    store.filter.owner = "successor"
    s3.freeze(node.daemon.pid)
    try:
        volume.secrets = {}
        assert node.try_publish(volume)[0] == "UNAVAILABLE", "a final error would endanger the pod's directory"
        volume.secrets = keys("successor")
        node.publish(volume)
    finally:
        s3.thaw(node.daemon.pid)
    assert volume.read("train/b") == FILES["train/b"]
    assert mounts_below(node.dir) == [volume.target]


def test_a_role_is_assumed_with_the_pods_token(zc, store, work):
    with open(work + "/token", "w", encoding="ascii") as f:
        f.write("header.claims.signature")
    tokens = {K8S + "serviceAccount.tokens": json.dumps({"sts.amazonaws.com": {"token": "header.claims.signature"}})}
    attributes = {**store.attributes, "role-arn": aws.ROLE}
    with aws.Sts(aws.Static("owner", "secret", token="session"), web_token_file=work + "/token") as sts, \
            Node(zc, store.url, {"AWS_ENDPOINT_URL_STS": sts.url}) as node:
        for volume in node.volume({**attributes, **tokens}, {}), node.volume(attributes, tokens):
            assert node.publish(volume).read("train/a") == FILES["train/a"]
            node.unpublish(volume)
        assert [call["RoleArn"] for call in sts.calls] == [aws.ROLE] * 2
        assert node.is_clean()


def test_a_volume_with_persistent_attributes_keeps_a_program_executable(zc, node, store):
    attributes = {**store.attributes, "writable": "true", "persist-attributes": "true"}
    for script in "echo true >tool; chmod +x tool; ./tool", "./tool":
        volume = node.publish(node.volume(attributes, keys("owner"), claim="code", group="2000"))
        subprocess.run(["sh", "-ec", script], cwd=volume.target, user=1000, group=1000, extra_groups=[2000], check=True)
        node.unpublish(volume)
    m = zc.mount(attributes["source"], "--persist-attributes", server=store.direct)
    assert os.access(m.join("tool"), os.X_OK)


def test_a_link_leaves_a_volume_only_for_its_creator_or_with_the_attribute(node, store, work):
    """Each pod has the volume at the same path, as in its container."""
    def in_pod(attributes, script, sub_path="."):
        volume = node.publish(node.volume({**store.attributes, "writable": "true", **attributes}, keys("owner")))
        script = f"mount --bind {volume.target}/{sub_path} out; umount --lazy {volume.target} {node.point}; {script}"
        output = subprocess.check_output(["unshare", "--mount", "sh", "-ec", script], cwd=work, text=True)
        node.unpublish(volume)
        return output.split()

    def read(*names):
        return "".join(f"cat out/{name} || echo refused; " for name in names)

    os.mkdir(work + "/out")
    create = ("echo pod > token; echo volume > out/token; ln -s $PWD/token out/absolute; ln -s ../token out/relative; "
              "ln -s $PWD/out/token out/latest; ln -s ../token out/train/up; ")
    reads = read("absolute", "relative", "latest", "train/up")
    assert in_pod({}, create + reads) == in_pod({"allow-external-links": "true"}, reads) == ["pod"] * 2 + ["volume"] * 2
    assert in_pod({}, reads) == ["refused"] * 2 + ["volume"] * 2
    assert in_pod({}, read("up"), sub_path="train") == ["refused"]


def test_unpublish_waits_for_uploads(node, store):
    volume = node.publish(node.volume({**store.attributes, "writable": "true", "write-back": "true"}, keys("owner"),
                                      claim="runs"))
    store.filter.uploads_allowed = False
    volume.write("result", b"confirmed")
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        try:
            unpublished = pool.submit(node.unpublish, volume)
            wait_for(lambda: not mounts_below(node.dir))
            store.filter.upload_seen.clear()
            assert store.filter.upload_seen.wait(60)
            assert node.try_unpublish(volume)[0] == "ABORTED" and not unpublished.done()
        finally:
            store.filter.uploads_allowed = True
        unpublished.result()
    assert stored(store, "result") == b"confirmed"
    assert node.is_clean()


@pytest.mark.sanitized
def test_a_restarted_driver_keeps_used_volumes_and_removes_abandoned_ones(node, store):
    kept, abandoned = (node.publish(node.volume(store.attributes, keys("owner"))) for _ in range(2))
    node.kill()
    assert kept.read("train/a") == FILES["train/a"]
    subprocess.run(["umount", abandoned.target], check=True)
    os.rmdir(abandoned.target)
    node.start()
    wait_for(lambda: len(os.listdir(node.state + "/targets")) == 1, message="the abandoned volume stays")
    assert len(node.sources()) == 1 and kept.read("train/b") == FILES["train/b"]
    node.unpublish(kept)
    assert node.is_clean()


def test_a_lost_mount_is_published_again(node, store):
    volume = node.publish(node.volume(store.attributes, keys("owner")))
    node.daemon.kill()
    subprocess.run(["umount", "-l", node.point], check=True)
    status, said = node.try_publish(volume)
    assert status == "UNAVAILABLE" and "not running" in said, said
    node.mount()
    assert node.publish(volume).read("train/a") == FILES["train/a"]
    node.unpublish(volume)
    assert node.is_clean()


@pytest.mark.sanitized
def test_the_warm_attribute_downloads_only_its_directory(node, store):
    volume = node.publish(node.volume({**store.attributes, "warm": "train"}, keys("owner")))
    wait_for(lambda: "the warm-up has finished" in node.zc.log_tail(), message="the warm-up does not finish")
    assert store.filter.gets == {"train/a", "train/b"}
    store.filter.withheld.add("train/a")
    assert volume.read("train/a") == FILES["train/a"]


def read_from_hdfs(zc, cluster, attributes, secrets, env=None):
    cluster.put("/csi/file", b"from HDFS")
    try:
        with Node(zc, "unused", env) as node:
            volume = node.publish(node.volume({"source": cluster.url + "/csi", **attributes}, secrets, claim="data"))
            assert volume.read("file") == b"from HDFS"
            node.unpublish(volume)
            assert node.is_clean()
    finally:
        cluster.delete("/csi")


def test_a_volume_in_hdfs_is_read_as_the_named_user(zc, hdfs_cluster):
    read_from_hdfs(zc, hdfs_cluster, {"hdfs-user": hdfs_cluster.user}, {})


def test_a_volume_reads_secure_hdfs_with_the_keytab_in_its_secret(zc, hdfs_secure):
    with open(hdfs_secure.keytab("hdfs"), "rb") as f:
        secrets = {"hdfs-keytab.base64": base64.encodebytes(f.read()).decode()}
    read_from_hdfs(zc, hdfs_secure, {}, secrets, hdfs_secure.krb_env())
