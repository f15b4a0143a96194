# SPDX-License-Identifier: Apache-2.0
"""Tests of deploy/kubernetes. The containers run locally with the volumes, commands and scripts of the manifests;
manifests.py simulates the node."""

import base64
import contextlib
import errno
import hashlib
import json
import os
import signal
import subprocess
import time
import urllib.request

import pytest
from servers import s3
from support import manifests
from support.guides import Guide
from support.manifests import Container, Node
from support.zcache import wait_for

DATA = "zcache/data"
FILES = {f"imagenet/train/f{i}": os.urandom(20_000 + i) for i in range(50)}
NAMES = sorted(key.removeprefix("imagenet/train/") for key in FILES)
SIZE = sum(map(len, FILES.values()))


@pytest.fixture(scope="module")
def store(base):
    """The bucket that zcache.conf names."""
    with s3.Versitygw(os.path.join(base, "manifests")) as server:
        client = server.client()
        client.create_bucket(Bucket="my-bucket")
        for key, data in FILES.items():
            client.put_object(Bucket="my-bucket", Key=key, Body=data)
        yield server


def secret():
    return {"cluster.key": base64.b64encode(os.urandom(32)).decode() + "\n",
            "credentials": f"[default]\naws_access_key_id = {s3.ACCESS_KEY}\naws_secret_access_key = {s3.SECRET_KEY}\n"}


@pytest.fixture
def make_node(zc):
    """Returns a function that creates a node. Its argument is a function that edits zcache.conf."""
    with contextlib.ExitStack() as stack:
        yield lambda config=str: stack.enter_context(Node(zc, secret(), config))


class Daemon(Container):
    """The DaemonSet's container, with its probe and its hook."""

    spec = manifests.pod("daemonset.yaml")
    [container] = [c for c in spec["containers"] if c["name"] == "zcache"]

    def __init__(self, node, store):
        super().__init__(node, self.spec, "zcache", env={"AWS_ENDPOINT_URL": store.url})

    def probe(self):
        return self.run(*self.container["readinessProbe"]["exec"]["command"])

    def ready(self):
        wait_for(lambda: self.probe()[0] == 0, 30, 0.2, "the pod does not get ready: " + self.said())
        return self

    @property
    def hook(self):
        return self.container["lifecycle"]["preStop"]["exec"]["command"]

    def status(self):
        return json.loads(self.run("zcache", "status", "--json", "/" + DATA)[1])


def keeper(node):
    """Starts the container of the keeper's DaemonSet."""
    container = Container(node, manifests.pod("keeper.yaml"), "keeper")
    socket = node.host + "/var/lib/zcache/keeper/socket"
    wait_for(lambda: os.path.exists(socket), 20, message="the keeper does not start")
    return container


def reader(node, command=("sleep", "infinity")):
    """Starts a reader pod as defined in examples/read.yaml."""
    return Container(node, manifests.pod("examples/read.yaml"), "read", list(command))


def listed(pod):
    """Lists the data directory from inside the pod. Returns the names, or the errno."""
    script = f"import os\ntry: print(*sorted(os.listdir('/{DATA}/train')))\nexcept OSError as e: print(e.errno)"
    said = pod.run("/usr/bin/python3", "-c", script)[1].split()
    return int(said[0]) if len(said) == 1 and said[0].isdigit() else said


# ---------------------------------------------------------------- static checks


@pytest.mark.parametrize("name", manifests.files())
def test_manifests_have_only_fields_that_kubernetes_knows(name):
    """Kubernetes drops or refuses fields that it does not know."""
    for document in manifests.documents(name):
        known = manifests.KINDS[document.pop("apiVersion"), document.pop("kind")]
        assert list(manifests.unknown(document, {"metadata": manifests.META, **known})) == []


def test_references_between_manifests_resolve():
    """The kustomization lists all resources, and the names by which they refer to each other match."""
    k, daemon = manifests.load("kustomization.yaml"), manifests.load("daemonset.yaml")["spec"]
    service, labels = manifests.load("service.yaml"), daemon["template"]["metadata"]["labels"]
    assert {*k["resources"], "kustomization.yaml"} == {n for n in manifests.files() if "/" not in n}
    assert k["namespace"] == manifests.documents("namespace.yaml")[0]["metadata"]["name"]
    assert service["spec"]["selector"] == daemon["selector"]["matchLabels"] == labels
    [config] = [v["projected"]["sources"] for v in Daemon.spec["volumes"] if v["name"] == "config"]
    assert config[0]["configMap"]["name"] == k["configMapGenerator"][0]["name"]
    with open(os.path.join(manifests.FOLDER, "zcache.conf"), encoding="utf-8") as f:
        assert f"join = {service['metadata']['name']} " in f.read()
    keeps = manifests.pod("keeper.yaml")
    assert {c["image"] for c in Daemon.spec["containers"] + keeps["containers"]} == {k["images"][0]["name"]}
    shared = {v["name"]: v["hostPath"] for v in Daemon.spec["volumes"] if "hostPath" in v}
    assert {v["name"]: v["hostPath"] for v in keeps["volumes"]}.items() <= shared.items()
    for example in "examples/read.yaml", "examples/warm.yaml":
        for volume in manifests.pod(example)["volumes"]:
            assert volume["hostPath"]["path"] in [path["path"] for path in shared.values()]


@pytest.mark.parametrize("name", ["daemonset.yaml", "keeper.yaml", "quota.yaml", "service.yaml"])
def test_generated_manifests_are_current(name):
    inputs = hashlib.sha256()
    for path in "values.yaml", "templates/_helpers.tpl", "templates/" + name:
        with open(os.path.join(manifests.ROOT, "deploy", "helm", path), "rb") as f:
            inputs.update(f.read())
    with open(os.path.join(manifests.FOLDER, name), encoding="utf-8") as f:
        assert f"({inputs.hexdigest()[:12]})" in f.read(), "the chart has changed: run scripts/render-manifests"


def test_the_commands_of_the_guide_give_no_usage_error(zc):
    """zcache knows each command and option that the guides for containers have."""
    found = [command for page in ("kubernetes", "kubernetes-manifests", "containers")
             for command in manifests.commands(Guide(page).text)]
    assert len(found) >= 3
    for command, file in found:
        path = os.path.join(manifests.FOLDER, file) if file else "/dev/null"
        r = zc.run(*command.replace("/dev/stdin", path).split())
        assert r.returncode != 2, f"zcache {command}\n{r.stderr}"


# ---------------------------------------------------------------- running containers


def test_a_pod_that_starts_before_the_daemon_waits_and_then_reads(make_node, store):
    """A pod that starts before the daemon waits for the mount and reads it. Another pod warms the cache, and the
    metrics are served."""
    node = make_node()
    node.write("configMap", "ready-percent", "90")
    os.makedirs(node.host + "/var/lib/zcache/mounts")
    example = manifests.pod("examples/read.yaml")
    early = Container(node, example, "wait-for-mount")
    time.sleep(1)
    assert early.process.poll() is None
    daemon = Daemon(node, store)
    assert early.ended(30)[0] == 0
    metrics = Container(node, Daemon.spec, "metrics")

    status, said = daemon.probe()
    assert status == 1 and "0% of the data is cached, and ready-percent is 90" in said, said
    status, said = Container(node, manifests.pod("examples/warm.yaml"), "warm").ended()
    assert status == 0, said
    assert daemon.probe() == (0, "")
    before = store.requests()["get"]
    assert Container(node, example, "read").ended() == (0, f"{SIZE}\n")
    assert store.requests()["get"] == before

    with urllib.request.urlopen("http://127.0.0.1:9836/metrics", timeout=60) as answer:
        assert f'zcache_up{{mountpoint="/{DATA}"}} 1' in answer.read().decode()
    metrics.stop()
    assert daemon.stop()[0] == 0


READS_ON = f"""
exec 3</{DATA}/train/f0
echo open
until [ -e /tmp/go ]; do [ "$(ls /{DATA}/train | wc -l)" = {len(FILES)} ] || echo failed; sleep 0.05; done
wc -c <&3"""


@pytest.mark.parametrize("frozen", [False, True])
def test_a_pod_keeps_reading_while_the_daemon_is_replaced(make_node, store, frozen):
    """A running pod waits for the next daemon, which takes over the same cache."""
    node = make_node(lambda text: text.replace("# frozen", "kernel-view = auto\nfrozen") if frozen else text)
    keeps, daemon = keeper(node), Daemon(node, store).ready()
    pod = reader(node)
    assert listed(pod) == NAMES
    assert daemon.run("zcache", "warm", "/" + DATA)[0] == 0
    if frozen:
        wait_for(lambda: daemon.status()["kernel_view"] == "on", 20, message="the kernel does not serve the mount")
        assert listed(pod) == NAMES
    assert daemon.run(*daemon.hook) == (0, "")
    before = store.requests()["get"]
    with pod.start("sh", "-c", READS_ON) as program:
        assert program.stdout.readline() == "open\n"
        status, said = daemon.stop()
        assert status == 0, said
        daemon = Daemon(node, store).ready()
        assert pod.run("touch", "/tmp/go") == (0, "")
        assert program.stdout.read() == "20000\n"
    assert daemon.status()["taken_over"] == 1
    assert pod.run("sh", "-c", f"cat /{DATA}/train/* | wc -c") == (0, f"{SIZE}\n")
    assert store.requests()["get"] == before
    pod.stop(signal.SIGKILL)
    assert daemon.stop()[0] == 0
    assert keeps.stop()[0] == 0
    assert not os.path.ismount(node.host + "/var/lib/zcache/mounts/data")


@pytest.mark.parametrize("kept", [False, True])
def test_a_pod_reads_again_once_a_killed_daemon_has_restarted(make_node, store, kept):
    """After a kill, as by the OOM killer, applications wait for the next daemon. Without a keeper they get errors until
    it has mounted."""
    node = make_node()
    keeps, daemon = keeper(node) if kept else None, Daemon(node, store).ready()
    pod = reader(node)
    assert listed(pod) == NAMES
    if kept:
        wait_for(lambda: daemon.status()["keeper"], 20, message="the keeper does not hold the mount")
    daemon.stop(signal.SIGKILL)
    if not kept:
        assert listed(pod) == errno.ENOTCONN
    with pod.start("sh", "-c", f"cat /{DATA}/train/f0 | wc -c") as program:
        daemon = Daemon(node, store).ready()
        said = program.communicate(timeout=60)[0]
        assert not kept or said == "20000\n"
    assert listed(pod) == NAMES
    pod.stop(signal.SIGKILL)
    assert daemon.stop()[0] == 0
    if kept:
        assert keeps.stop()[0] == 0


def test_a_killed_job_leaves_its_good_checkpoint(make_node, store):
    """The job runs in another pod, as another user."""
    node = make_node(lambda text: text + "writable = yes\nuid = 1000\n")
    daemon = Daemon(node, store).ready()
    pod = reader(node)
    key, path = "imagenet/last.pt", f"/{DATA}/last.pt"
    assert pod.run("sh", "-c", f"printf good >{path}") == (0, "")
    pod.run("sh", "-c", f"exec >{path}; printf ha; kill -9 $$")
    assert store.client().get_object(Bucket="my-bucket", Key=key)["Body"].read() == b"good"
    assert "hidden_writers" not in daemon.status()["stage"]
    [file] = json.loads(daemon.run("zcache", "staged", "list", "--json", "/" + DATA)[1])["files"]
    wait_for(lambda: daemon.run("zcache", "staged", "drop", "/" + DATA, file["id"])[0] == 0)
    assert pod.run("rm", path) == (0, "")
    pod.stop(signal.SIGKILL)
    assert daemon.stop()[0] == 0


def test_the_prestop_hook_waits_until_written_files_are_uploaded(make_node, store):
    """The preStop hook returns when the written files are uploaded, and the mount stays available until then. A file
    with a temporary name is uploaded after ten seconds."""
    node = make_node(lambda text: text + "writable = yes\nuid = 1000\n")
    daemon = Daemon(node, store).ready()
    pod = reader(node)
    assert pod.run("sh", "-c", f"echo result >/{DATA}/train/written.tmp") == (0, "")
    with daemon.start(*daemon.hook) as hook:
        with pytest.raises(subprocess.TimeoutExpired):
            hook.wait(3)
        assert pod.run("cat", f"/{DATA}/train/written.tmp") == (0, "result\n")
        assert hook.wait(30) == 0
    key = "imagenet/train/written.tmp"
    assert store.client().get_object(Bucket="my-bucket", Key=key)["Body"].read() == b"result\n"
    store.client().delete_object(Bucket="my-bucket", Key=key)
    pod.stop(signal.SIGKILL)
    assert daemon.stop()[0] == 0


def test_a_pod_in_a_user_namespace_reads_through_its_own_mount(make_node, store):
    """The root user of a user namespace can create a private mount."""
    pod = Container(make_node(), manifests.pod("examples/own-mount.yaml"), "read",
                    env={"AWS_ENDPOINT_URL": store.url})
    status, said = pod.ended()
    assert status == 0 and f"\n{SIZE}\n" in "\n" + said, said
