# SPDX-License-Identifier: Apache-2.0
"""The scenarios of `tests/kube/csi --guide`, which apply the manifests of docs/guide/kubernetes.md in their order."""

import contextlib
import io
import json
import pathlib
import platform
import re
import shlex
import shutil
import subprocess
import sys
import tarfile
import threading
import time

import yaml
from cluster import IMAGES, NODES, PREVIOUS, RESTRICTED, wait_for, write, write_layer
from servers.s3 import CACHE

ROOT = pathlib.Path(__file__).resolve().parents[2]
INPUTS = CACHE + "/kube-guide"  # written by install-guide
BUCKET = "my-bucket"
TRAIN, PROVISIONER = "localhost/train:1", "localhost/provisioner:1"
SAMPLES = {f"imagenet/train/{i % 2}/{i}.ppm": b"P6 1 1 255\n" + bytes([i, i, i]) for i in range(64)}
CONTROL = {"csi": {"driver": "zcache.csi", "volumeAttributes": {"control": "true"}}}
# Sends each allowed request for the path in its argument, and prints the responses.
PROBE = """
import http.client, json, socket, sys
responses = []
for route in "status", "cached", "warm", "follow", "locate", "refresh":
    c = http.client.HTTPConnection("zcache")
    c.sock = socket.socket(socket.AF_UNIX)
    c.sock.connect("/run/zcache/pod.sock")
    body = None if route == "status" else json.dumps({"paths": [sys.argv[1]]})
    c.request("POST" if body else "GET", "/v1/" + route, body)
    r = c.getresponse()
    responses.append((r.status, r.read().decode()))
print(json.dumps(responses))
"""
# Reads the volumes /data and /old in turn, and prints the bytes and the median ratio of their times for each pattern.
READ_IN_TURN = """
import glob, statistics, time
def read(paths):
    start, size = time.perf_counter(), 0
    for path in paths:
        with open(path, "rb", buffering=0) as f:
            while n := len(f.read(1 << 20)):
                size += n
    return time.perf_counter() - start, size
for name, pattern, repeats in ("a large file", "00", 1), ("small files", "[1-3]?", 5):
    new, old = (glob.glob(f"{top}/train/{pattern}") * repeats for top in ("/data", "/old"))
    size = read(new)[1]
    assert read(old)[1] == size > 0
    ratios = [read(new)[0] / read(old)[0] if i % 2 else 1 / read(old)[0] * read(new)[0] for i in range(101)]
    print(f"   {name}, {size} bytes: {statistics.median(ratios):.2f} times the previous release's time")
"""


def pack_wheel(binary, work, directory):
    """Packs an executable as scripts/release does."""
    prefix = pathlib.Path(work, "prefix")
    for source, name in (binary, "bin/zcache"), (ROOT / "LICENSE", "share/doc/zcache/LICENSE"):
        (prefix / name).parent.mkdir(parents=True)
        shutil.copy(source, prefix / name)
    subprocess.run([sys.executable, ROOT / "deploy/portable/make_wheel.py", prefix, ROOT,
                    (ROOT / "VERSION").read_text("ascii").strip(), platform.machine(), directory],
                   env={"SOURCE_DATE_EPOCH": str(int(time.time()))}, check=True)


def write_training_image(cluster, wheel):
    """Builds the guide's Containerfile on the base from install-guide, without a network."""
    context = pathlib.Path(cluster.work, "context")
    shutil.copytree(ROOT / "examples", context / "examples")
    (context / "build-release").mkdir()
    if wheel:
        shutil.copy(wheel, context / "build-release")
    else:
        pack_wheel(cluster.binary, cluster.work, context / "build-release")
    page = (ROOT / "docs/guide/containers.md").read_text("utf-8")
    steps = re.search(r"^```dockerfile\nFROM \S+\n(.*?)^```", page, re.M | re.S)[1]
    (context / "Containerfile").write_text(f"FROM localhost/pytorch\n{steps}", "utf-8")
    podman = ["podman", "--root", INPUTS + "/images", "--runroot", INPUTS + "/run", "--runtime", "runc"]
    cluster.run(*podman, "build", "--isolation", "chroot", "--layers=false", "-t", TRAIN, str(context))
    cluster.run(*podman, "save", "--output", cluster.work + "/train.tar", TRAIN)
    cluster.run(*podman, "rmi", TRAIN)


def write_images(cluster, wheel):
    layer = io.BytesIO()
    with tarfile.open(fileobj=layer, mode="w") as root:
        root.add(INPUTS + "/provisioner", "csi-provisioner")
    write_layer(cluster.work + "/provisioner.tar", layer, [([PROVISIONER], ["/csi-provisioner"])], [])
    write_training_image(cluster, wheel)


class Guide:
    def __init__(self, test):
        self.test, self.cluster, self.store = test, test.cluster, test.store
        self.downloads, self.held, self.flowing = [], [], threading.Event()
        self.holds = lambda request: False
        self.store.filter, self.store.lock = self.record, contextlib.nullcontext()  # a held request holds no others
        self.text = (ROOT / "docs/guide/kubernetes.md").read_text("utf-8")
        self.text = self.text.replace("registry.example.org/zcache", IMAGES[0])
        self.text = self.text.replace("registry.example.org/train", TRAIN).replace("/imagenet", "/guide/imagenet")
        for key, data in {**SAMPLES, "imagenet/labels.txt": b"cat dog", "imagenet/late/file": b"late"}.items():
            test.client.put_object(Bucket=BUCKET, Key="guide/" + key, Body=data)
        for namespace in "lab", "rival":
            self.cluster.api("/api/v1/namespaces", {"metadata": {
                "name": namespace, "labels": {"pod-security.kubernetes.io/enforce": "restricted"}}})
            test.put_keys(namespace, "keys", "first")

    def record(self, request):
        if request.operation == "GetObject" and request.key.startswith("guide/"):
            self.downloads.append(request.key)
        if self.holds(request):
            self.held.append(request.key)
            self.flowing.wait(600)
        return self.store.decide(request)

    @contextlib.contextmanager
    def holding(self, operation, part_of_key):
        """Delays the matching requests until the block ends, and lists them in `held`."""
        self.held.clear()
        self.flowing.clear()
        self.holds = lambda request: request.operation == operation and part_of_key in request.key
        try:
            yield
        finally:
            self.flowing.set()

    def manifests(self, heading):
        section = re.search(rf"^#+ {heading}\n(.*?)(?=^#|\Z)", self.text, re.M | re.S)[1]
        return [entry for block in re.findall(r"^```yaml\n(.*?)^```", section, re.M | re.S)
                for entry in yaml.safe_load_all(block)]

    def kubectl(self, *arguments, namespace="lab", check=True):
        return self.cluster.run("kubectl", "-n", namespace, *arguments, check=check)

    def apply(self, *objects, namespace="lab"):
        write(self.cluster.work + "/manifest.json", {"apiVersion": "v1", "kind": "List", "items": objects})
        self.kubectl("apply", "-f", self.cluster.work + "/manifest.json", namespace=namespace)

    def pods(self, job):
        return self.cluster.api(f"/api/v1/namespaces/lab/pods?labelSelector=job-name%3D{job}")["items"]

    def log(self, name):
        return self.cluster.api(f"/api/v1/namespaces/lab/pods/{name}/log")

    def finish(self, job, outcome="Complete"):
        """Waits for the end of a Job, and returns the logs of its pods."""
        def outcomes():
            conditions = self.cluster.api(f"/apis/batch/v1/namespaces/lab/jobs/{job}")["status"].get("conditions", [])
            return {"Complete", "Failed"} & {condition["type"] for condition in conditions}
        found = wait_for(outcomes, f"the Job {job} does not end", 600)
        logs = [self.log(pod["metadata"]["name"]) for pod in self.pods(job)]
        assert found == {outcome}, logs
        return logs

    def start_pod(self, name, volume, namespace="lab", control=True, sub_path="", old=None):
        """Starts an idle pod with `volume` at /data and `old` at /old. Returns a function that runs a command in it."""
        volumes = {"/data": volume, "/old": old, "/run/zcache": control and CONTROL}
        volumes = {path: {"name": path.rpartition("/")[2], **entry} for path, entry in volumes.items() if entry}
        mounts = [{"name": entry["name"], "mountPath": path} for path, entry in volumes.items()]
        mounts[0]["subPath"] = sub_path
        self.apply({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": {
            "nodeName": NODES[0], "terminationGracePeriodSeconds": 1,
            "securityContext": {"runAsUser": 1000, "fsGroup": 1000},
            "containers": [{"name": "main", "image": TRAIN, "command": ["sleep", "100000"], "volumeMounts": mounts,
                            "securityContext": RESTRICTED}],
            "volumes": list(volumes.values())}}, namespace=namespace)
        path = f"/api/v1/namespaces/{namespace}/pods/{name}"
        wait_for(lambda: self.cluster.api(path)["status"]["phase"] == "Running", f"{name} does not start")
        return lambda *command, check=True: self.kubectl("exec", name, "--", *command, namespace=namespace, check=check)

    def inline(self, prefix, **attributes):
        return {"csi": {**self.test.csi(prefix, attributes), "nodePublishSecretRef": {"name": "keys"}}}

    def warm_job(self, name, path):
        [job] = self.manifests("Warming the cache")
        job["metadata"]["name"] = name
        job["spec"].update(completions=1, parallelism=1)
        job["spec"]["template"]["spec"]["containers"][0]["args"][1] = path
        self.apply(job)

    def stored(self, prefix):
        listing = self.test.client.list_objects_v2(Bucket=BUCKET, Prefix=prefix).get("Contents", [])
        return {entry["Key"]: self.test.stored(entry["Key"]) for entry in listing if not entry["Key"].endswith("/")}

    def on_daemons(self, *arguments):
        return "".join(self.kubectl("exec", pod["metadata"]["name"], "-c", "zcache", "--", "zcache", *arguments,
                                    namespace="zcache") for pod in self.cluster.pods("zcache"))

    def upgrade(self):
        self.test.helm("upgrade", "--reuse-values", "--set",
                       f"controller.enabled=true,controller.provisionerImage={PROVISIONER}")

    # ---------------------------------------------------------------- scenarios

    def a_volume_of_the_previous_release_works_through_the_upgrade(self):
        old = self.start_pod("old", self.inline("old", writable="true"), control=False)
        old("sh", "-c", "echo before >/data/before")
        self.upgrade()
        assert old("sh", "-c", "echo after >/data/after; cat /data/before") == "before\n"
        assert self.stored("old/") == {"old/before": b"before\n", "old/after": b"after\n"}
        assert "has no control socket" in old("zcache", "warm", "/data", check=False)
        wait_for(lambda: "namespace lab, volume data, 1 pod: old" in self.on_daemons("status", "/zcache/data"),
                 "the status does not name the pod")
        self.kubectl("delete", "pod", "old")

    def claims_are_bound_and_a_mistake_appears_in_their_events(self):
        *classes, data, runs = self.manifests("Claiming storage")
        for entry in classes:
            entry["parameters"]["endpoint-url"] = self.store.endpoint
        wrong = {**classes[1], "metadata": {"name": "wrong"}, "parameters": {**classes[1]["parameters"], "subDir": "a"}}
        self.apply(*classes, data, runs, wrong,
                   {**runs, "metadata": {"name": "wrong"}, "spec": {**runs["spec"], "storageClassName": "wrong"}})
        self.kubectl("wait", "--for=jsonpath={.status.phase}=Bound", "--timeout=300s", "pvc/imagenet", "pvc/runs")
        events = "/api/v1/namespaces/lab/events?fieldSelector=involvedObject.name%3Dwrong"
        wait_for(lambda: "would get the same objects" in json.dumps(self.cluster.api(events)), "no event appears")
        self.kubectl("delete", "pvc", "wrong")

    def after_the_warm_up_the_training_downloads_nothing(self):
        self.apply(*self.manifests("Warming the cache"))
        assert all(f"{len(SAMPLES)} files" in log for log in self.finish("warm"))
        assert {pod["spec"]["nodeName"] for pod in self.pods("warm")} == set(NODES)
        assert set(self.downloads) == {"guide/" + key for key in SAMPLES}
        self.downloads.clear()
        self.apply(*self.manifests("Training"))
        logs = self.finish("train")
        assert not any("LocalitySampler" in log for log in logs), logs  # it warns of samples without an owner
        assert self.downloads == []
        assert list(self.stored("claims/lab/runs/")) == ["claims/lab/runs/first/checkpoint-000000003.pt"]

    def the_training_resumes_after_the_deletion_of_a_pod(self):
        service, job = self.manifests("Training")
        container = job["spec"]["template"]["spec"]["containers"][0]
        container["args"][0] = container["args"][0].replace("/out/first", "/out/second --epochs 6 --save-every 2")
        self.kubectl("delete", "--cascade=foreground", "--ignore-not-found", "job/train")
        with self.holding("PutObject", "checkpoint-000000004"):
            self.apply(service, job)
            wait_for(lambda: self.held, "the training does not save twice", 600)
            [saver] = [pod["metadata"]["name"] for pod in self.pods("train") if pod["spec"]["hostname"] == "train-0"]
            self.kubectl("delete", "pod", saver, "--grace-period=1", "--wait=false")
            path = f"/api/v1/namespaces/lab/pods/{saver}"
            wait_for(lambda: "terminated" in self.cluster.api(path)["status"]["containerStatuses"][0]["state"],
                     "the container does not stop")
            assert self.cluster.api(path), "the pod has gone before its checkpoint"
        logs = self.finish("train")
        assert all("resuming after step 4" in log for log in logs), logs
        assert max(self.stored("claims/lab/runs/second/")).endswith("/checkpoint-000000006.pt")

    def a_mistyped_path_fails_the_job(self):
        self.warm_job("mistyped", "/data/trian")
        assert "trian: No such file" in self.finish("mistyped", "Failed")[0]

    def another_namespace_gets_nothing_and_a_sub_path_only_its_part(self):
        claim = {"persistentVolumeClaim": {"claimName": "imagenet"}}
        part = self.start_pod("part", claim, sub_path="train")
        assert f"{len(SAMPLES)} files" in part("zcache", "warm", "/data")
        assert re.match(r"self\t\w{32}\t.*\nowner\t\w{32}\t", part("zcache", "locate", "/data/0/0.ppm"))
        root = re.search(r"/lab/\w{32}", part("cat", "/proc/self/mountinfo"))[0]
        rival = self.start_pod("rival", self.inline("rival"), namespace="rival")
        self.downloads.clear()
        own = json.loads(part("python3", "-c", PROBE, root + "/train/0/0.ppm"))
        assert [status for status, _ in own[:5]] == [200] * 5 and "frozen" in own[5][1], own
        for pod, path in ((part, "/late/file"), (part, "/train/../late"), (rival, "/train/0/0.ppm"),
                          (rival, "/late/file"), (rival, "")):
            responses = json.loads(pod("python3", "-c", PROBE, root + path))
            assert [status for status, _ in responses] == [200] + [403] * 5, responses
            assert "imagenet" not in str(responses) and (pod is part or "/lab/" not in str(responses)), responses
        assert self.downloads == []
        daemon = next(pod for pod in self.cluster.pods("zcache") if pod["spec"]["nodeName"] == NODES[0])
        with self.cluster.http.open(f"http://{daemon['status']['podIP']}:9836/metrics", timeout=30) as response:
            assert 'claim="imagenet",pod_name="part"} 1' in response.read().decode()
        self.kubectl("delete", "pod", "part")
        self.kubectl("delete", "pod", "rival", namespace="rival")

    def replicas_get_separate_prefixes_that_outlive_their_claims(self):
        claim = {**self.manifests("Claiming storage")[-1], "metadata": {"name": "out"}}
        labels = {"app": "replica"}
        self.apply({"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "replica"}, "spec": {
            "replicas": 2, "podManagementPolicy": "Parallel", "selector": {"matchLabels": labels},
            "volumeClaimTemplates": [claim], "template": {"metadata": {"labels": labels}, "spec": {
                "terminationGracePeriodSeconds": 1, "securityContext": {"runAsUser": 1001, "fsGroup": 1001},
                "containers": [{"name": "main", "image": IMAGES[0],
                                "securityContext": {**RESTRICTED, "runAsUser": 1001},
                                "volumeMounts": [{"name": "out", "mountPath": "/out"}],
                                "command": ["sh", "-ec", "mkdir /tmp/a; hostname >/tmp/a/name; cp -a /tmp/a/. /out; "
                                                         "sleep 100000"]}]}}}})
        expected = {f"claims/lab/out-replica-{i}/name": f"replica-{i}\n".encode() for i in range(2)}
        wait_for(lambda: self.stored("claims/lab/out-") == expected, "the replicas do not write their files")
        self.kubectl("delete", "statefulset/replica", "pvc/out-replica-0", "pvc/out-replica-1")
        wait_for(lambda: "out-replica" not in json.dumps(self.cluster.api("/api/v1/persistentvolumes")),
                 "the volumes are not deleted")
        assert self.stored("claims/lab/out-") == expected

    def the_sidecar_serves_a_pod_without_privileges(self):
        [pod] = self.manifests("Without FUSE or privileges")
        pod["spec"]["initContainers"][0]["env"] = [{"name": "AWS_ENDPOINT_URL", "value": self.store.endpoint},
                                                   {"name": "AWS_EC2_METADATA_DISABLED", "value": "true"}]
        self.apply(pod)
        wait_for(lambda: self.cluster.api("/api/v1/namespaces/lab/pods/sidecar")["status"]["phase"] in (
            "Succeeded", "Failed"), "the pod does not end")
        assert self.kubectl("logs", "sidecar", "-c", "read") == "b'cat dog'\n"

    def a_warm_up_survives_an_upgrade(self):
        with self.holding("GetObject", "/late/"):
            self.warm_job("upgraded", "/data/late")
            wait_for(lambda: self.held, "the warm-up does not begin")
            self.upgrade()
        [log] = self.finish("upgraded")
        assert "waiting" in log and "1 file" in log, log

    def the_upgrade_command_ends_and_undoes_only_a_broken_upgrade(self):
        [command] = re.findall(r"^helm upgrade .*", self.text.replace("\\\n", ""), re.M)
        command = [*shlex.split(command.replace("deploy/helm", str(ROOT / "deploy/helm"))), "--rollback-on-failure"]
        pod = self.start_pod("kept", self.inline("upgraded", writable="true"), control=False)
        keepers = {keeper["metadata"]["uid"] for keeper in self.cluster.pods("zcache-keeper")}
        image = IMAGES[self.test.generation % 2]
        self.test.generation += 1
        self.cluster.run(*command, "--set", "image=" + image)
        # A pod that has exited may still be listed beside its replacement.
        assert [daemon["spec"]["containers"][0]["image"] for daemon in self.cluster.pods("zcache")
                if "deletionTimestamp" not in daemon["metadata"]] == [image] * len(NODES)
        self.test.wait_for_daemons(image)
        pod("sh", "-c", "echo before >/data/before")

        said = self.cluster.run("helm", "upgrade", "zcache", str(ROOT / "deploy/helm"), "-n", "zcache",
                                "--reuse-values", "--wait", "--timeout", "20s", check=False)
        assert "zcache-keeper" in said and "Updated: 0/2" in said, f"the guide may drop --wait=legacy: {said}"

        # The timeout also limits the rollback.
        said = self.cluster.run(*command, "--set", "image=localhost/missing,imagePullPolicy=Never", "--timeout", "2m",
                                check=False)
        assert "has been rolled back" in said, said
        self.test.wait_for_daemons(image)
        assert pod("cat", "/data/before") == "before\n"
        assert {keeper["metadata"]["uid"] for keeper in self.cluster.pods("zcache-keeper")} == keepers
        self.kubectl("delete", "pod", "kept")

    def further_installations_work_beside_the_first(self):
        """One has the previous release, so the scenario also compares the speed of cached reads."""
        for name, tree, image in ("new", ROOT, IMAGES[0]), ("old", self.test.options.previous, PREVIOUS):
            self.cluster.run("helm", "install", name, f"{tree}/deploy/helm", "-n", "zcache", "--wait",
                             "--values", self.cluster.work + "/values.json", "--set", f"image={image}",
                             "--set", rf"driverName={name}.csi,nodeSelector.kubernetes\.io/hostname={NODES[0]}")
        for name, attributes in ("changing", {}), ("frozen", {"frozen": "true"}):
            new, old = ({"csi": {**self.inline("imagenet", **attributes)["csi"], "driver": driver}}
                        for driver in ("new.csi", "old.csi"))
            pod = self.start_pod(name, new, control=False, old=old)
            pod("sh", "-ec", "for top in /data /old; do cd $top; md5sum --quiet -c sums; done")
            print(f"   a {name} volume", pod("python3", "-c", READ_IN_TURN), sep="\n", end="")
            self.kubectl("delete", "pod", name)
        self.cluster.run("helm", "uninstall", "new", "old", "-n", "zcache", "--wait")

    def an_inline_volume_works_through_a_rollback(self):
        self.kubectl("delete", "--cascade=foreground", "jobs", "--all")
        pod = self.start_pod("kept", self.inline("kept", writable="true"), control=False)
        pod("sh", "-c", "echo before >/data/before")
        self.cluster.run("helm", "rollback", "zcache", "1", "-n", "zcache")
        self.test.wait_for_daemons(PREVIOUS)
        assert pod("sh", "-c", "echo after >/data/after; cat /data/before") == "before\n"
        self.kubectl("delete", "pod", "kept")
        assert self.stored("kept/") == {"kept/before": b"before\n", "kept/after": b"after\n"}

    def scenarios(self):
        return (self.a_volume_of_the_previous_release_works_through_the_upgrade,
                self.claims_are_bound_and_a_mistake_appears_in_their_events,
                self.after_the_warm_up_the_training_downloads_nothing,
                self.the_training_resumes_after_the_deletion_of_a_pod, self.a_mistyped_path_fails_the_job,
                self.another_namespace_gets_nothing_and_a_sub_path_only_its_part,
                self.replicas_get_separate_prefixes_that_outlive_their_claims,
                self.the_sidecar_serves_a_pod_without_privileges, self.a_warm_up_survives_an_upgrade,
                self.the_upgrade_command_ends_and_undoes_only_a_broken_upgrade,
                self.further_installations_work_beside_the_first, self.an_inline_volume_works_through_a_rollback)
