# SPDX-License-Identifier: Apache-2.0
"""The scenarios of `tests/kube/csi --guide`, which apply the manifests of docs/guide/kubernetes.md in their order."""

import io
import pathlib
import re
import tarfile

import yaml
from cluster import IMAGES, NODES, add_member, wait_for, write, write_layer

ROOT = pathlib.Path(__file__).resolve().parents[2]
BUCKET = "my-bucket"
TRAIN = "localhost/train:1"
SAMPLES = {f"imagenet/train/{i % 2}/{i}.ppm": b"P6 1 1 255\n" + bytes([i, i, i]) for i in range(64)}


def write_train_image(cluster):
    layer = io.BytesIO()
    with tarfile.open(fileobj=layer, mode="w", dereference=True) as root:
        root.add(cluster.binary, "opt/zcache")
        links = {"usr": "/machine/usr", "etc/alternatives": "/machine/etc/alternatives",
                 **{name: "usr/" + name for name in ("bin", "lib", "lib64")}}
        for name, target in links.items():
            add_member(root, name, type=tarfile.SYMTYPE, linkname=target)
        add_member(root, "tmp", type=tarfile.DIRTYPE, mode=0o1777)
    write_layer(cluster.work + "/train.tar", layer, [([TRAIN], ["sh"])],
                ["PATH=/opt:/usr/bin", "AWS_EC2_METADATA_DISABLED=true"])


class Guide:
    def __init__(self, test):
        self.test, self.cluster, self.store = test, test.cluster, test.store
        self.downloads = []
        self.store.filter = self.record
        self.text = (ROOT / "docs/guide/kubernetes.md").read_text("utf-8")
        self.text = self.text.replace("registry.example.org/zcache", IMAGES[0])
        self.text = self.text.replace("registry.example.org/train", TRAIN).replace("/imagenet", "/guide/imagenet")
        for key, data in SAMPLES.items():
            test.client.put_object(Bucket=BUCKET, Key="guide/" + key, Body=data)
        self.cluster.api("/api/v1/namespaces", {"metadata": {
            "name": "lab", "labels": {"pod-security.kubernetes.io/enforce": "baseline"}}})
        test.put_keys("lab", "keys", "first")

    def record(self, request):
        if request.operation == "GetObject" and request.key.startswith("guide/"):
            self.downloads.append(request.key)
        return self.store.decide(request)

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

    def start_pod(self, name, volume, node=NODES[0], namespace="lab"):
        """Starts an idle pod with the volume at /data. Returns a function that runs a command in it."""
        self.apply({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": {
            "nodeName": node, "terminationGracePeriodSeconds": 1,
            "securityContext": {"runAsUser": 1000, "fsGroup": 1000},
            "containers": [{"name": "main", "image": TRAIN, "command": ["sleep", "100000"],
                            "volumeMounts": [{"name": "data", "mountPath": "/data"}]}],
            "volumes": [{"name": "data", **volume}]}}, namespace=namespace)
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
        self.test.helm("upgrade", "--reuse-values")

    # ---------------------------------------------------------------- scenarios

    def a_volume_of_the_previous_release_works_through_the_upgrade(self):
        old = self.start_pod("old", self.inline("old", writable="true"))
        old("sh", "-c", "echo before >/data/before")
        self.upgrade()
        assert old("sh", "-c", "echo after >/data/after; cat /data/before") == "before\n"
        assert self.stored("old/") == {"old/before": b"before\n", "old/after": b"after\n"}
        assert "has no control socket" in old("zcache", "warm", "/data", check=False)
        wait_for(lambda: "namespace lab, volume data, 1 pod: old" in self.on_daemons("status", "/zcache/data"),
                 "the status does not name the pod")

    def the_claims_are_bound(self):
        """The cluster has no provisioner, so the volumes are written here."""
        *classes, data, runs = self.manifests("Claiming storage")
        for entry, claim, below in zip(classes, (data, runs), ("", "/lab/runs"), strict=True):
            name, parameters = claim["metadata"]["name"], entry["parameters"]
            attributes = {key: parameters[key] for key in parameters.keys() & {"frozen", "writable"}}
            self.apply(claim, {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name}, "spec": {
                "storageClassName": name, "accessModes": claim["spec"]["accessModes"], "capacity": {"storage": "1Ti"},
                "csi": {**self.test.csi("", {**attributes, "source": parameters["source"] + below}),
                        "volumeHandle": name, "nodePublishSecretRef": {"namespace": "lab", "name": "keys"}}}})
        self.kubectl("wait", "--for=jsonpath={.status.phase}=Bound", "--timeout=300s", "pvc/imagenet", "pvc/runs")

    def the_job_warms_both_nodes_and_a_reader_downloads_nothing(self):
        self.apply(*self.manifests("Warming the cache"))
        assert all(f"{len(SAMPLES)} files" in log for log in self.finish("warm"))
        assert {pod["spec"]["nodeName"] for pod in self.pods("warm")} == set(NODES)
        assert set(self.downloads) == {"guide/" + key for key in SAMPLES}
        self.downloads.clear()
        reader = self.start_pod("reader", {"persistentVolumeClaim": {"claimName": "imagenet"}}, NODES[1])
        assert int(reader("sh", "-c", "cat /data/train/*/* | wc -c")) == sum(map(len, SAMPLES.values()))
        assert self.downloads == []

    def a_mistyped_path_fails_the_job(self):
        self.warm_job("mistyped", "/data/trian")
        assert "trian: No such file" in self.finish("mistyped", "Failed")[0]

    def scenarios(self):
        return (self.a_volume_of_the_previous_release_works_through_the_upgrade, self.the_claims_are_bound,
                self.the_job_warms_both_nodes_and_a_reader_downloads_nothing, self.a_mistyped_path_fails_the_job)
