# SPDX-License-Identifier: Apache-2.0
"""Tests of commands in a pod, with the real driver, daemon and store. tests/kube/guide.py uses a real cluster."""

import contextlib
import itertools
import json
import os
import pathlib
import re
import subprocess
import threading

import pytest
from servers import s3
from servers.filterproxy import FilterProxy, Rejection
from support.idle_clock import let_timers_run
from support.kubelet import K8S, Node
from support.pods import Container
from support.users import AS_USER, open_place  # noqa: F401
from support.zcache import settle, wait_for

KEYS = {"AWS_ACCESS_KEY_ID": s3.ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": s3.SECRET_KEY}
TRAIN = {f"ours/train/{i}": b"%d" % i * 1000 for i in range(8)}
FILES = {**TRAIN, "ours/test/private": b"private", "theirs/secret": b"secret"}


class Cluster:
    """A node and its store, which records downloads and holds them while `flowing` is clear."""

    def __init__(self, node, proxy, bucket, stack):
        self.node, self.proxy, self.bucket, self.stack = node, proxy, bucket, stack
        self.downloads, self.requests, self.flowing = [], [], threading.Event()
        self.flowing.set()
        proxy.filter, proxy.lock = self.record, contextlib.nullcontext()  # a held request must not hold others
        stack.callback(self.flowing.set)

    def record(self, request):
        self.requests.append(request.key or request.query.get("prefix", ""))
        if request.operation == "GetObject":
            self.downloads.append(request.key)
            self.flowing.wait(120)

    def put(self, key, data):
        self.proxy.upstream.client().put_object(Bucket=self.bucket, Key=key, Body=data)

    def volume(self, pod, prefix="ours", namespace="ml", attributes=None, **kw):
        attributes = {"source": f"s3://{self.bucket}/{prefix}", "endpoint-url": self.proxy.url, "metadata-ttl": "1h",
                      **(attributes or {})}
        attributes = {name: value for name, value in attributes.items() if value}
        return self.node.publish(self.node.volume(attributes, KEYS, namespace=namespace, pod=pod, **kw))

    def control(self, pod, namespace="ml"):
        return self.node.publish(self.node.volume({"control": "true"}, {}, namespace=namespace, pod=pod))

    def container(self, control, **mounts):
        container = Container(self.node, control, **mounts)
        self.stack.callback(container.stop)
        return container

    def pod(self, name, prefix="ours", namespace="ml", **kw):
        return self.container(self.control(name, namespace), data=self.volume(name, prefix, namespace, **kw).target)

    def start(self, container, *command):
        process = self.stack.enter_context(container.start(*command))
        self.stack.callback(process.kill)
        return process


@pytest.fixture
def cluster(open_place, stores, new_bucket, request):  # noqa: F811
    """An indirect parameter gives further options of the daemon."""
    server = stores.get("versitygw")
    with FilterProxy(server) as proxy, \
            Node(open_place, proxy.url, mount_options=getattr(request, "param", ())) as node, \
            contextlib.ExitStack() as stack:
        yield Cluster(node, proxy, new_bucket(server, FILES), stack)


def read_until(process, words):
    seen = ""
    while words not in seen:
        line = process.stdout.readline()
        assert line, seen
        seen += line


@pytest.mark.in_gate
@pytest.mark.sanitized
def test_a_pod_warms_its_volume_and_sees_the_result(cluster):
    control, volume = cluster.control("warm"), cluster.volume("warm")
    pod = cluster.container(control, data=volume.target)
    assert "/train: 0 B of" in pod.run("zcache", "status", "/mnt/data/train")
    assert "8 files" in pod.run("zcache", "warm", "/mnt/data/train")
    assert sorted(cluster.downloads) == sorted(TRAIN)
    assert "(100.0%), 8 of 8 files complete" in pod.run("zcache", "status", "--cached", "/mnt/data/train")
    assert "/mnt/data: trian: No such file" in pod.run("zcache", "warm", "/mnt/data/trian", status=1)
    cluster.pod("reader").run("sh", "-c", "cat /mnt/data/train/*")
    assert len(cluster.downloads) == len(TRAIN)

    assert f"s3://{cluster.bucket}/ours" in pod.run("zcache", "status")
    [status] = json.loads(pod.run("zcache", "status", "--json"))
    assert status["mountpoint"] == "/mnt/data" and status["sources"][0]["backend"]["gets"] == len(TRAIN)
    assert "owner\t-\t-\t/mnt/data/train/0" in pod.run("zcache", "locate", "/mnt/data/train/0")
    cluster.put("ours/train/new", b"new")
    assert "new" not in pod.run("ls", "/mnt/data/train")
    assert "'zcache refresh'" in pod.run("zcache", "warm", "/mnt/data/train")
    pod.run("zcache", "refresh", "/mnt/data/train")
    assert "new" in pod.run("ls", "/mnt/data/train")


@pytest.mark.parametrize("cluster", [[], ["--kernel-view", "auto"]], indirect=True)
def test_a_frozen_claim_gets_new_names_once_its_last_pod_is_gone(cluster):
    def volume(pod):
        return cluster.volume(pod, claim="set", attributes={"frozen": "true", "metadata-ttl": None})

    first = volume("first")
    names = set(os.listdir(first.join("train")))
    assert first.read("train/1") == TRAIN["ours/train/1"]
    cluster.put("ours/train/new", b"new")
    cluster.put("ours/train/1", b"replaced")
    second = volume("second")
    assert set(os.listdir(second.join("train"))) == names
    cluster.node.unpublish(first)
    cluster.node.unpublish(second)
    third = volume("third")
    assert set(os.listdir(third.join("train"))) == names | {"new"} and third.read("train/1") == b"replaced"


def test_a_long_list_takes_several_requests(cluster):
    pod, name = cluster.pod("list"), "/mnt/data/train/0\n"
    assert pod.run("zcache", "locate", "-f", "-", text=name * 15_000).count("owner") == 15_000
    assert "15,001 files" in pod.run("zcache", "warm", "-f", "-", text=name * 15_000 + "/mnt/data/train/1\n")
    assert sorted(cluster.downloads) == ["ours/train/0", "ours/train/1"]


def test_follow_prefetches_in_a_pod(cluster):
    script = """if True:
        import sys, zcache
        paths = [f"/mnt/data/train/{i}" for i in range(8)]
        sampler = zcache.follow(range(8), paths)
        next(iter(sampler))
        sys.stdin.read()"""
    cluster.start(cluster.pod("follow"), "/usr/bin/python3", "-Bc", script)
    wait_for(lambda: set(cluster.downloads) == set(TRAIN), message="nothing is prefetched")


@pytest.mark.in_gate
@pytest.mark.sanitized
def test_a_pod_gets_nothing_of_other_pods(cluster):
    victim = cluster.pod("victim", "theirs", "victims", attributes={"persist-attributes": "true", "writable": "true"})
    neighbour, pod = cluster.pod("neighbour", "ours/test"), cluster.pod("curious")
    own, theirs = pod.roots["data"], victim.roots["data"]
    [(_, job)] = victim.requests(("follow", {}))
    cluster.requests.clear()

    paths = [theirs, theirs + "/secret", theirs + "/missing", "/victims", "/nobody/" + "0" * 32, "", "/", "/ml",
             neighbour.roots["data"], own + "x", f"{own}/../..{theirs}", f"{own}/./train", f"{own}//train"]
    refusals = pod.requests(*[(route, {"paths": [own, path]}) for path in paths
                              for route in ("cached", "warm", "follow", "locate", "refresh")])
    [(status, text)] = set(refusals)
    assert status == 403 and "not in a volume" in text
    forbidden = ["sources", "staged", "pins", "snapshot", "cluster", "../v1/sources"]
    posted = ["status", "free", "pin", "unpin", "sources/add", "sources/remove", "sources/snapshot", "staged/retry",
              "staged/drop", "upgrade", "cluster"]
    answers = pod.requests(*[(route, None) for route in forbidden], *[(route, {"paths": [own]}) for route in posted],
                           ("warm", {"paths": [own], "cluster": True}), ("refresh", {"paths": [own], "cluster": True}))
    assert {status for status, _ in answers} == {403}
    malformed = ["", "[]", "{}", "[" * 3000, {"paths": []}, {"paths": [1]}, {"paths": [own + "/" + "x" * 5000]},
                 *({"paths": [own], **more} for more in ({"division": {}}, {"confined": False}, {"parallel": 257},
                                                         {"mark": -1}, {"job": 1}))]
    assert {status for status, _ in pod.requests(*[("warm", body) for body in malformed])} == {400}
    for status, text in pod.requests(*[("follow", {"job": n, "last": True}) for n in (1, json.loads(job)["job"])]):
        assert status == 500 and "no such job" in text
    assert cluster.requests == []

    answers = pod.requests(("status", None), *[(route, {"paths": [own]}) for route in ("cached", "warm", "refresh")])
    assert {status for status, _ in answers} == {200}
    assert not re.search("victim|theirs|ours/test|profile|/run/|available", str(answers))
    assert [source["path"] for source in json.loads(answers[0][1])["sources"]] == [own]
    assert not [key for key in cluster.requests if key.startswith("theirs")]

    # Neither half suffices: the volume of another pod, or the socket of another pod.
    mixed = cluster.container(pod.control, data=cluster.volume("victim", "theirs", "victims").target)
    assert "not in a volume" in mixed.run("zcache", "warm", "/mnt/data", status=1)
    with pod.idle_connections(1) as [outsider]:
        outsider.sendall(b"GET /v1/status HTTP/1.0\r\n\r\n")
        assert b" 403 " in outsider.recv(100)


def test_links_stay_in_the_volume_and_in_the_sub_path(cluster):
    theirs = cluster.pod("victim", "theirs", "victims").roots["data"]
    links = {"sibling": "../test", "tenant": "../../.." + theirs, "absolute": cluster.node.point + theirs,
             "deep/chain": "../sibling/private", "deep/inside": "../0"}
    for name, target in links.items():
        cluster.put(f"ours/train/{name}.rclonelink", target.encode())
    control, volume = cluster.control("user"), cluster.volume("user")
    part = cluster.container(control, data=volume.join("train"), file=volume.join("train/1"))
    root = part.roots["data"].removesuffix("/train")

    output = part.run("zcache", "warm", "/mnt/data/deep/inside", "/mnt/file")
    assert {key for key in cluster.downloads if "rclonelink" not in key} == {"ours/train/0", "ours/train/1"}, output
    assert "symbolic links not followed: 4" in part.run("zcache", "warm", "/mnt/data")
    for path in "sibling/private", "sibling/missing", "tenant/secret", "absolute/secret":
        for command in "warm", "refresh", "status":
            assert "outside the mount" in part.run("zcache", command, "/mnt/data/" + path, status=1)
        assert "outside the mount" in part.run("zcache", "locate", "/mnt/data/" + path, status=1)
    assert [status for status, _ in part.requests(*[("cached", {"paths": [root + rest]})
                                                    for rest in ("", "/test", "/train")])] == [403, 403, 200]
    assert not re.search("s3://|backend", part.run("zcache", "status", "--json"))
    assert "subPath" in part.run("zcache", "status", "/mnt/data")
    assert not {"ours/test/private", "theirs/secret"} & set(cluster.downloads)

    cluster.container(control, data=volume.target).run("zcache", "warm", "/mnt/data/train")
    assert "ours/test/private" in cluster.downloads and "theirs/secret" not in cluster.downloads


def test_warm_follows_the_links_in_its_arguments_or_fails(cluster):
    for name, target in {"latest": "/mnt/data/train", "dangling": "missing", "local": "/etc"}.items():
        cluster.put(f"ours/{name}.rclonelink", target.encode())
    pod = cluster.pod("links")
    assert "1 file" in pod.run("zcache", "warm", "/mnt/data/latest/0")
    assert "8 files" in pod.run("zcache", "warm", "/mnt/data/latest")
    assert set(TRAIN) <= set(cluster.downloads)
    for path in "dangling", "dangling/":
        assert "cannot follow the link" in pod.run("zcache", "warm", "/mnt/data/" + path, status=1)
    assert "link '/mnt/data/local': Permission denied" in pod.run("zcache", "warm", "/mnt/data/local", status=1)
    assert "only as an argument" in pod.run("zcache", "warm", "/mnt/data")


def test_the_errors_of_a_sub_path_do_not_name_its_source(cluster):
    volume = cluster.volume("part", attributes={"read-timeout": "1s"}, claim="pvc-1")
    part = cluster.container(cluster.control("part"), data=volume.join("train"))
    part.run("ls", "/mnt/data")
    cluster.proxy.filter = lambda request: Rejection(0)
    output = "".join(part.run("zcache", command, "/mnt/data", status=1) for command in ("refresh", "warm"))
    output += part.run("zcache", "status", "--json")
    assert "unreachable" in output and not re.search(f"s3://|{cluster.bucket}|{cluster.proxy.url}", output), output


def test_floods_are_refused_and_starve_no_other_pod(cluster):
    flooder, neighbour = cluster.pod("flooder"), cluster.pod("neighbour")
    announced = [("warm", "", {"Content-Length": str(1 << 30)}), ("warm", "", {"Transfer-Encoding": "chunked"})]
    assert [status for status, _ in flooder.requests(*announced)] == [413, 413]
    assert [status for status, _ in flooder.requests(*[("follow", {})] * 33)] == [200] * 32 + [429]
    assert neighbour.requests(("follow", {}))[0][0] == 200
    with flooder.idle_connections(60) as connections:
        assert connections[-1].recv(1) == b""
        neighbour.run("zcache", "warm", "/mnt/data/test")


def test_requests_for_a_silent_store_block_neither_the_status_nor_prefetching(cluster):
    pod = cluster.pod("stalled")
    cluster.flowing.clear()
    cluster.proxy.filter = lambda request: None if cluster.flowing.wait(120) else Rejection(0)
    commands = [cluster.start(pod, "zcache", "locate", "/mnt/data/train/0") for _ in range(33)]
    wait_for(lambda: any(command.poll() for command in commands), message="no request is refused")
    assert "already runs 32 requests" in pod.run("zcache", "refresh", "/mnt/data", status=1)
    assert "a Kubernetes volume" in pod.run("zcache", "status")
    assert pod.requests(("follow", {}))[0][0] == 200


# Sends a request on several connections, and hangs up at the end of its input.
IMPATIENT_CLIENT = """
import socket, sys
count, route, body = sys.argv[1:]
sockets = [socket.socket(socket.AF_UNIX) for _ in range(int(count))]
for s in sockets:
    s.connect("/run/zcache/pod.sock")
    s.sendall(f"POST /v1/{route} HTTP/1.0\\r\\nContent-Length: {len(body)}\\r\\n\\r\\n{body}".encode())
sys.stdin.read()
"""


def start_requests(cluster, pod, count, route, paths):
    return cluster.start(pod, "/usr/bin/python3", "-Ic", IMPATIENT_CLIENT, str(count), route,
                         json.dumps({"paths": paths}))


def connections(process):
    """Counts the accepted connections of a process on named Unix sockets."""
    with open(f"/proc/{process}/net/unix", encoding="utf-8") as f:
        accepted = {f"socket:[{row[6]}]" for row in map(str.split, f) if row[5] == "03" and len(row) == 8}
    count = 0
    for name in os.listdir(f"/proc/{process}/fd"):
        with contextlib.suppress(FileNotFoundError):
            count += os.readlink(f"/proc/{process}/fd/{name}") in accepted
    return count


@pytest.mark.sanitized
@pytest.mark.parametrize("route, shape", [*itertools.product(["cached", "refresh", "warm"], ["list", "tree"]),
                                          ("locate", "list")])
def test_a_request_ends_when_its_client_has_gone(cluster, route, shape):
    directories = 64
    for i in range(directories):
        cluster.put(f"ours/wide/{i}/file", b"")
    pod = cluster.pod("impatient")
    if route == "refresh":  # it repeats only cached listings
        pod.run("ls", "-R", "/mnt/data/wide")
    top, listed = pod.roots["data"] + "/wide", set()

    def hold(request):
        if request.operation == "ListObjects" and "delimiter" not in request.query:
            return Rejection(403, "AccessDenied")  # one recursive listing would complete the request
        if found := re.match(r"ours/wide/(\d+)/", request.key or request.query.get("prefix", "")):
            listed.add(found[1])
            cluster.flowing.wait(120)
        return None
    cluster.flowing.clear()
    cluster.proxy.filter = hold
    paths = [top] if shape == "tree" else [f"{top}/{i}/file" for i in range(directories)]
    client = start_requests(cluster, pod, 1, route, paths)
    wait_for(lambda: listed, message="the request does not reach the store")
    assert client.communicate()[0] == ""
    let_timers_run(2)
    cluster.flowing.set()
    wait_for(lambda: connections(cluster.node.daemon.pid) == 0, message="the daemon keeps the request")
    settle([cluster.node.daemon])
    assert len(listed) <= 16  # the listings that a walk has in flight
    assert f"of {directories} files" in pod.run("zcache", "status", "--cached", "/mnt/data/wide")


def test_abandoned_requests_count_while_the_daemon_waits_for_the_store(cluster):
    pod = cluster.pod("impatient")
    cluster.flowing.clear()
    cluster.proxy.filter = lambda request: None if cluster.flowing.wait(120) else Rejection(0)
    paths = [pod.roots["data"] + "/train/0"]
    client = start_requests(cluster, pod, 32, "locate", paths)
    wait_for(lambda: connections(cluster.node.daemon.pid) >= 32)
    assert client.communicate()[0] == ""
    let_timers_run(1)
    assert "already runs 32 requests" in pod.run("zcache", "refresh", "/mnt/data", status=1)
    cluster.flowing.set()
    wait_for(lambda: pod.requests(("locate", {"paths": paths}))[0][0] == 200, message="the requests still count")


def test_further_warm_ups_of_a_namespace_wait_and_others_do_not(cluster):
    first, second, third = (cluster.pod(name) for name in ("first", "second", "third"))
    other = cluster.pod("other", "theirs", "others")
    cluster.flowing.clear()
    running = [cluster.start(pod, "zcache", "warm", f"/mnt/data/train/{i}")
               for i, pod in enumerate([first, first, second, second])]
    wait_for(lambda: len(set(cluster.downloads)) == 4)
    for pod, limit in (first, "this pod already runs 2"), (third, "this namespace already runs 4"):
        running.append(cluster.start(pod, "zcache", "warm", "/mnt/data/train"))
        read_until(running[-1], limit)
    running.append(cluster.start(other, "zcache", "warm", "/mnt/data"))
    wait_for(lambda: "theirs/secret" in cluster.downloads)
    cluster.flowing.set()
    assert [process.wait(120) for process in running] == [0] * 7
    assert set(TRAIN) <= set(cluster.downloads)


@pytest.mark.sanitized
@pytest.mark.parametrize("replaced", ["driver", "daemon"])
def test_a_warm_up_survives_a_replacement(cluster, replaced):
    pod = cluster.pod("warm")
    cluster.flowing.clear()
    warm = cluster.start(pod, "zcache", "warm", "--parallel", "1", "/mnt/data/train")
    wait_for(lambda: cluster.downloads)
    if replaced == "driver":
        cluster.node.kill()
        read_until(warm, "is restarting")
        assert "is restarting" in pod.run("zcache", "status", "/mnt/data", status=1)
        cluster.node.start()
    else:
        cluster.node.zc.ok("upgrade", "--program", successor(cluster.node.zc), cluster.node.point)
        read_until(warm, "waiting")
    cluster.flowing.set()
    assert warm.wait(120) == 0 and "8 files" in warm.stdout.read()
    assert "(100.0%)" in pod.run("zcache", "status", "/mnt/data/train")


@pytest.mark.parametrize("cluster", [("--cache-size", "64MiB")], indirect=True)
@pytest.mark.parametrize("replaced", ["driver", "daemon"])
def test_a_list_that_does_not_fit_fails_despite_a_replacement(cluster, replaced):
    put_halves(cluster)
    pod = cluster.pod("warm")
    cluster.flowing.clear()
    held = []

    def hold_between_the_halves(request):
        if request.key == "ours/train/1":
            held.append(request.key)
            cluster.flowing.wait(120)
    cluster.proxy.filter = hold_between_the_halves
    # The filler puts each half, and the file between them, into its own request.
    filler = "yes /mnt/data/train/0 | head -n 15000"
    warm = cluster.start(pod, "sh", "-c", f"(echo /mnt/data/large/0; {filler}; echo /mnt/data/train/1; {filler}; "
                                          "echo /mnt/data/large/1) | zcache warm -f -")
    wait_for(lambda: held)
    if replaced == "driver":
        cluster.node.kill()
        cluster.node.start()
    else:
        cluster.node.zc.ok("upgrade", "--program", successor(cluster.node.zc), cluster.node.point)
    cluster.flowing.set()
    assert warm.wait(120) == 1 and re.search("evicted|full cache", warm.stdout.read())


def put_halves(cluster):
    """Each half fits the node's cache, but not both."""
    for i in range(20):
        cluster.put(f"ours/large/{i // 10}/{i}", os.urandom(4 << 20))


# Warm-ups of both halves, and the first half's downloads that come before the refusal.
OVERSIZED = {
    "one directory": ("zcache warm /mnt/all/large", 0),
    "two directories": ("zcache warm /mnt/all/large/0 /mnt/all/large/1", 0),
    "two volumes": ("zcache warm /mnt/first /mnt/second", 0),
    "list of files": ("find /mnt/first /mnt/second -type f | zcache warm -f -", 0),
    "several requests": ("(echo /mnt/first; yes /mnt/first/0 | head -n 20000; echo /mnt/second) | zcache warm -f -",
                         10),
}


@pytest.mark.parametrize("cluster", [("--cache-size", "64MiB")], indirect=True)
def test_a_warm_up_that_cannot_fit_leaves_other_tenants_data(cluster):
    put_halves(cluster)
    other = cluster.pod("other", "theirs", "other")
    other.run("zcache", "warm", "/mnt/data")
    volumes = {"all": "ours", "first": "ours/large/0", "second": "ours/large/1"}
    pod = cluster.container(cluster.control("warm"),
                            **{name: cluster.volume("warm", prefix).target for name, prefix in volumes.items()})
    for case, (command, files) in OVERSIZED.items():
        cluster.downloads.clear()
        said = pod.run("sh", "-c", command, status=1)
        assert re.search(r"full cache: the files need at least 6\d\.\d MiB", said), case
        assert len(set(cluster.downloads)) == files, case
    assert "(100.0%)" in other.run("zcache", "status", "--cached", "/mnt/data")
    pod.run("zcache", "warm", "/mnt/second", "/mnt/second", "/mnt/second/10")  # repeated files count once


@pytest.mark.parametrize("cluster", [("--cache-size", "64MiB")], indirect=True)
def test_equal_files_count_once_in_the_size_of_a_warm_up(cluster):
    """The volume gains a fourth variant of a model. All variants have the same 20 MiB of weights."""
    weights, pod = [os.urandom(4 << 20) for _ in range(5)], cluster.pod("warm")
    for variant in range(4):
        for i, data in enumerate(weights):
            cluster.put(f"ours/models/{variant}/{i}", data)
        pod.run("zcache", "refresh", "/mnt/data")
        pod.run("zcache", "warm", "/mnt/data/models")
        wait_for(lambda n=variant: cluster.node.daemon.status()["cache"]["deduplicated_bytes"] >= n * (19 << 20))
    assert "(100.0%)" in pod.run("zcache", "status", "--cached", "/mnt/data/models")


@pytest.mark.parametrize("cluster", [("--cache-size", "64MiB")], indirect=True)
def test_files_of_equal_size_and_time_count_separately_in_the_size_of_a_warm_up(cluster):
    """versitygw has no ETags for files that it did not write, so these shards all have the same version."""
    shards = pathlib.Path(cluster.proxy.upstream.data, cluster.bucket, "ours/shards")
    shards.mkdir()
    for i in range(20):
        (shards / str(i)).write_bytes(os.urandom(4 << 20))
        os.utime(shards / str(i), (10**9, 10**9))
    assert "the files need at least" in cluster.pod("warm").run("zcache", "warm", "/mnt/data/shards", status=1)
    assert not cluster.downloads


@pytest.mark.parametrize("cluster", [("--cache-size", "64MiB")], indirect=True)
def test_the_attribute_warm_downloads_nothing_of_a_volume_that_cannot_fit(cluster):
    put_halves(cluster)
    cluster.volume("warm", attributes={"warm": "large"})
    wait_for(lambda: "do not fit the cache" in cluster.node.zc.log_tail())
    assert not cluster.downloads


def successor(zc):
    subprocess.run(["cp", zc.binary, zc.binary + "-next"], check=True)
    return zc.binary + "-next"


@pytest.mark.sanitized
def test_control_volumes_are_validated_and_leave_nothing(cluster):
    node = cluster.node
    control, volume = cluster.control("one"), cluster.volume("one")
    node.publish(control)
    for attributes, kw, message in [({"control": "true"}, {"pod": "one"}, "only one control volume"),
                                    ({"control": "yes"}, {}, 'must be "true"'),
                                    ({"control": "true", "source": "s3://b"}, {}, "cannot have the attribute"),
                                    ({"control": "true"}, {"claim": "c"}, "must be inline")]:
        status, said = node.try_publish(node.volume(attributes, {}, **kw))
        assert status == "INVALID_ARGUMENT" and message in said, said
    assert os.listdir(control.target) == ["pod.sock"]
    with pytest.raises(OSError, match="Read-only"):
        os.unlink(control.join("pod.sock"))

    cluster.flowing.clear()
    cluster.start(cluster.container(control, data=volume.target), "zcache", "warm", "/mnt/data")
    wait_for(lambda: cluster.downloads)
    node.unpublish(control)  # does not wait for the store
    cluster.stack.close()
    node.unpublish(volume)
    assert node.is_clean()


def test_a_command_that_cannot_work_names_the_cause(cluster):
    volume = cluster.volume("plain")
    plain = cluster.container(None, data=volume.target)
    for command in "warm", "status", "refresh", "locate":
        output = plain.run("zcache", command, "/mnt/data", status=1)
        assert "has no control socket" in output and "root" not in output
    volume_line, mount_line = re.findall(r"^    - (.*)", output, re.M)
    assert '{control: "true"}' in volume_line and "mountPath: /run/zcache" in mount_line
    sampler = ("from zcache._locate import Lookup; lookup = Lookup(lambda _: '/mnt/data/train/0', 'zcache', 60); "
               "lookup.codes([0]); print(lookup.problem)")  # LocalitySampler warns with this text
    follower = ("import threading, zcache; sampler = zcache.follow([0], ['/mnt/data/train/0']); assert list(sampler); "
                "[thread.join() for thread in threading.enumerate() if thread.daemon]")
    for program in sampler, follower:
        assert mount_line in plain.run("/usr/bin/python3", "-Bc", program)

    pod = cluster.pod("pod")
    for command in "warm", "status", "refresh":
        assert "one pod on each node" in pod.run("zcache", command, "--cluster", "/mnt/data", status=1)
    for command in "free", "pin":
        assert "a pod may run only" in pod.run("zcache", command, "/mnt/data", status=1)

    hidden = ["unshare", "--mount", "sh", "-ec", 'mount -t tmpfs none /run/zcache; exec "$@"', "sh", *AS_USER]
    cluster.node.zc.fails("warm", cluster.node.point, prefix=hidden, words="-v /run/zcache:/run/zcache")


def test_operators_see_namespaces_claims_and_pods(cluster):
    node, claim = cluster.node, {K8S + "pvc/name": "runs"}
    volumes = [cluster.volume(f"train-{i}", attributes=claim, claim="pvc-1") for i in range(10)]
    cluster.volume("notebook", namespace="lab", attributes=claim)  # an inline volume cannot pose as a claim
    text = node.zc.ok("status", node.point).stdout
    assert re.search(r"namespace ml, claim runs, 10 pods: (train-\d(, )?){8} and others", text), text
    assert "namespace lab, volume data, 1 pod: notebook" in text
    sources = json.loads(node.zc.ok("status", "--json", node.point).stdout)["sources"]
    lab, ml = sorted((source["kubernetes"] for source in sources), key=lambda names: names["namespace"])
    assert lab == {"name": "lab/data", "namespace": "lab", "volume": "data", "pod_count": 1, "pods": ["notebook"]}
    assert len(set(ml.pop("pods")) & {f"train-{i}" for i in range(10)}) == 8
    assert ml == {"name": "ml/runs", "namespace": "ml", "volume": "pvc-1", "claim": "runs", "pod_count": 10}

    def samples(name):
        lines = node.zc.ok("metrics").stdout.splitlines()
        return sorted(line.partition("pod_namespace=")[2] for line in lines
                      if line.startswith(f'{name}{{mountpoint="{node.point}"'))
    assert samples("zcache_volume_pods") == ['"lab",volume="data",claim=""} 1', '"ml",volume="pvc-1",claim="runs"} 10']
    assert len(samples("zcache_volume_pod_info")) == 9
    for volume in volumes[1:]:
        node.unpublish(volume)
    assert samples("zcache_volume_pod_info")[1:] == ['"ml",volume="pvc-1",claim="runs",pod_name="train-0"} 1']


def test_a_record_without_names_gets_them_from_the_kubelet(cluster):
    """The driver of release 0.8.0 has written such records, and they stay as long as their pods."""
    node, second = cluster.node, cluster.volume("second")
    node.kill()
    [record] = pathlib.Path(node.state, "targets").iterdir()
    record.write_text(json.dumps({key: json.loads(record.read_bytes())[key] for key in ("target", "path")}))
    node.start()
    assert "pod: " not in node.zc.ok("status", node.point).stdout
    node.publish(second)
    assert "1 pod: second" in node.zc.ok("status", node.point).stdout
    node.unpublish(second)
    wait_for(node.is_clean)


@pytest.mark.parametrize("cluster", [["--kernel-view", "auto"]], indirect=True)
def test_commands_work_through_the_kernel_view(cluster):
    volume = cluster.volume("frozen", attributes={"frozen": "true", "metadata-ttl": None})
    pod = cluster.container(cluster.control("frozen"), data=volume.target, part=volume.join("train"))
    assert pod.run("stat", "-fc", "%T", "/mnt/data") == "overlayfs\n"
    assert "8 files" in pod.run("zcache", "warm", "/mnt/part")
    assert "(100.0%)" in pod.run("zcache", "status", "/mnt/data/train")
    assert len(json.loads(pod.run("zcache", "status", "--json"))) == 2
    assert "never change" in pod.run("zcache", "refresh", "/mnt/data", status=1)


def test_a_warm_up_waits_for_a_driver_that_gets_no_cpu(cluster):
    pod = cluster.pod("warm")
    s3.freeze(cluster.node.process.pid)
    try:
        warm = cluster.start(pod, "zcache", "warm", "/mnt/data/train")
        read_until(warm, "waiting")
    finally:
        s3.thaw(cluster.node.process.pid)
    assert warm.wait(120) == 0 and "8 files" in warm.stdout.read()
