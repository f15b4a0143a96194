# SPDX-License-Identifier: Apache-2.0
"""Support for testing deploy/kubernetes without a cluster: validates the manifests' fields, and runs their
containers as a node would.

The validation knows the Kubernetes API fields that the manifests use, with their types. An unknown field is either a
mistake or has to be added here from the API reference."""

import os
import re
import shutil
import signal
import subprocess

import yaml
from support.guides import code_blocks
from support.paths import ROOT
from support.zcache import wait_for

FOLDER = os.path.join(ROOT, "deploy", "kubernetes")

# ---------------------------------------------------------------- fields

TEXTS = {"*": str}
AMOUNTS = {"*": (str, int)}
META = {"name": str, "namespace": str, "labels": TEXTS, "annotations": TEXTS}
PROBE = {"exec": {"command": [str]}, "periodSeconds": int, "timeoutSeconds": int, "failureThreshold": int}
CONTAINER = {
    "name": str, "image": str, "command": [str], "args": [str],
    "env": [{"name": str, "value": str}],
    "ports": [{"name": str, "containerPort": int, "protocol": str}],
    "resources": {"requests": AMOUNTS, "limits": AMOUNTS},
    "readinessProbe": PROBE,
    "lifecycle": {"preStop": {"exec": {"command": [str]}}},
    "securityContext": {"privileged": bool, "allowPrivilegeEscalation": bool, "runAsUser": int,
                        "capabilities": {"add": [str], "drop": [str]}, "appArmorProfile": {"type": str}},
    "volumeMounts": [{"name": str, "mountPath": str, "mountPropagation": str, "readOnly": bool}],
}
VOLUME = {
    "name": str,
    "hostPath": {"path": str, "type": str},
    "emptyDir": {"sizeLimit": str},
    "secret": {"secretName": str},
    "projected": {"defaultMode": int, "sources": [{"configMap": {"name": str}, "secret": {"name": str}}]},
}
POD = {"restartPolicy": str, "priorityClassName": str, "hostUsers": bool, "hostPID": bool,
       "automountServiceAccountToken": bool,
       "nodeSelector": TEXTS,
       "terminationGracePeriodSeconds": int, "tolerations": [{"key": str, "operator": str, "effect": str}],
       "initContainers": [CONTAINER], "containers": [CONTAINER], "volumes": [VOLUME]}
TEMPLATE = {"metadata": META, "spec": POD}
KINDS = {
    ("v1", "Namespace"): {},
    ("v1", "ResourceQuota"): {"spec": {"hard": AMOUNTS, "scopeSelector": {
        "matchExpressions": [{"scopeName": str, "operator": str, "values": [str]}]}}},
    ("v1", "Pod"): {"spec": POD},
    ("v1", "Service"): {"spec": {"clusterIP": str, "publishNotReadyAddresses": bool, "selector": TEXTS,
                                 "ports": [{"name": str, "port": int, "protocol": str}]}},
    ("apps/v1", "DaemonSet"): {"spec": {"selector": {"matchLabels": TEXTS}, "updateStrategy": {"type": str},
                                        "template": TEMPLATE}},
    ("batch/v1", "Job"): {"spec": {"ttlSecondsAfterFinished": int, "template": TEMPLATE}},
    ("kustomize.config.k8s.io/v1beta1", "Kustomization"): {
        "namespace": str, "resources": [str], "images": [{"name": str, "newName": str, "newTag": str}],
        "configMapGenerator": [{"name": str, "files": [str], "literals": [str]}],
        "secretGenerator": [{"name": str, "files": [str], "options": {"disableNameSuffixHash": bool}}]},
}


def unknown(value, known, at=""):
    """Yields the fields that the API does not have, or has with another type."""
    if isinstance(known, dict) and isinstance(value, dict):
        for key, v in value.items():
            if key in known or "*" in known:
                yield from unknown(v, known.get(key, known.get("*")), f"{at}.{key}")
            else:
                yield f"{at}.{key} is no field"
    elif isinstance(known, list) and isinstance(value, list):
        for i, v in enumerate(value):
            yield from unknown(v, known[0], f"{at}[{i}]")
    elif isinstance(known, (dict, list)) or not isinstance(value, known) or isinstance(value, bool) != (known is bool):
        yield f"{at} has the wrong type: {value!r}"


def documents(name):
    with open(os.path.join(FOLDER, name), encoding="utf-8") as f:
        return list(yaml.safe_load_all(f))


def load(name):
    [document] = documents(name)
    return document


def files():
    return sorted(os.path.relpath(os.path.join(top, name), FOLDER)
                  for top, _, names in os.walk(FOLDER) for name in names if name.endswith(".yaml"))


def pod(name):
    """Returns the pod specification of a manifest, or its pod template."""
    spec = load(name)["spec"]
    return spec["template"]["spec"] if "template" in spec else spec


# ---------------------------------------------------------------- containers


class Node:
    """A simulated node: the host directories that pods share, the ConfigMap and the Secret. Leaving the `with` block
    removes its containers and mounts."""

    def __init__(self, zc, secret, config=str):
        self.zc, self.work, self.containers = zc, os.path.join(zc.work, "node"), []
        self.host = os.path.join(self.work, "host")  # the node's root directory
        self.volumes = {"configMap": os.path.join(self.work, "configmap"), "secret": os.path.join(self.work, "secret")}
        for path in (self.host, *self.volumes.values()):
            os.makedirs(path)
        [generated] = load("kustomization.yaml")["configMapGenerator"]
        for name in generated["files"]:
            with open(os.path.join(FOLDER, name), encoding="utf-8") as f:
                text = f.read().replace("free-space-ratio = 0.2 ", "free-space-ratio = 0.01 ")  # of whoever runs this
            self.write("configMap", name, config(text) if name == "zcache.conf" else text)
        for literal in generated["literals"]:
            self.write("configMap", *literal.split("=", 1))
        for name, text in secret.items():
            self.write("secret", name, text)

    def write(self, volume, name, text):
        path = os.path.join(self.volumes[volume], name)
        with open(path, "w", encoding="utf-8") as f:
            f.write(text)
        os.chmod(path, 0o400)

    def __enter__(self):
        subprocess.run(["mount", "--bind", self.host, self.host], check=True)
        subprocess.run(["mount", "--make-shared", self.host], check=True)  # systemd makes all mounts shared
        return self

    def __exit__(self, *_):
        for container in self.containers:
            for pid in container.children():
                os.kill(pid, signal.SIGKILL)
            container.process.wait(20)
        subprocess.run(["umount", "-R", "-l", self.host], check=True)


def capabilities(container, what):
    return container.get("securityContext", {}).get("capabilities", {}).get(what, [])


class Container:
    """Runs a manifest's container with its own root and namespaces. Instead of an image it uses this machine's /usr
    and the binary under test.

    `command` overrides the manifest's command."""

    def __init__(self, node, spec, name, command=None, env=None):
        [c] = [c for c in spec.get("initContainers", []) + spec["containers"] if c["name"] == name]
        self.node, self.user = node, c.get("securityContext", {}).get("runAsUser", 0)
        self.root = os.path.join(node.work, f"{len(node.containers)}-{name}")
        self.log = self.root + ".log"
        self.env = {"PATH": "/opt:/usr/sbin:/usr/bin", "HOME": "/root", "AWS_EC2_METADATA_DISABLED": "true",
                    "TSAN_OPTIONS": "report_thread_leaks=0",  # as in scripts/test
                    **{e["name"]: e["value"] for e in c.get("env", [])}, **(env or {})}
        self.command = command or c.get("command", ["zcache"]) + c.get("args", [])
        self.make_root()
        script = [f"mount --rbind /{d} {self.root}/{d}" for d in ("usr", "dev", "sys")]
        script += [f"mount -t proc proc {self.root}/proc", f"mount --bind {node.zc.binary} {self.root}/opt/zcache"]
        for m in c.get("volumeMounts", []):
            [volume] = [v for v in spec["volumes"] if v["name"] == m["name"]]
            script += self.mount(m, volume)
        rights = "setpriv --bounding-set=-all --inh-caps=-all" if "ALL" in capabilities(c, "drop") else ""
        space = "" if spec.get("hostUsers", True) else "unshare --user --map-root-user --mount"
        pids = [] if spec.get("hostPID") else ["--pid"]
        user = f"--userspec={self.user}:{self.user}" if self.user else ""
        script.append(f'exec {space} chroot {user} {self.root} {rights} "$@"')
        with open(self.log, "w", encoding="utf-8") as log:
            self.process = subprocess.Popen(
                ["unshare", "--mount", "--propagation", "unchanged", *pids, "--fork", "--kill-child", "sh", "-ec",
                 "\n".join(script), "sh", *self.command],
                env=self.env, stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd="/")
        node.containers.append(self)

    def make_root(self):
        for name in ("usr", "dev", "sys", "proc", "opt", "etc", "root", "run", "var/cache", "tmp", "mnt"):
            os.makedirs(os.path.join(self.root, name))
        os.chmod(os.path.join(self.root, "tmp"), 0o1777)
        for name in ("bin", "sbin", "lib", "lib64"):
            os.symlink("usr/" + name, os.path.join(self.root, name))
        shutil.copytree("/etc/alternatives", os.path.join(self.root, "etc/alternatives"), symlinks=True)
        for name in ("passwd", "group", "ld.so.cache"):
            shutil.copy("/etc/" + name, os.path.join(self.root, "etc"))
        for name, text in {"hosts": "127.0.0.1 localhost zcache\n", "nsswitch.conf": "hosts: files\n"}.items():
            with open(os.path.join(self.root, "etc", name), "w", encoding="ascii") as f:
                f.write(text)  # the headless service resolves to this node
        with open(os.path.join(self.root, "opt/zcache"), "w", encoding="ascii"):
            pass

    def mount(self, m, volume):
        """Returns the shell commands that implement an entry of volumeMounts."""
        target = self.root + m["mountPath"]
        if "hostPath" in volume:
            source = self.node.host + volume["hostPath"]["path"]
            if volume["hostPath"]["type"] == "DirectoryOrCreate":
                os.makedirs(source, exist_ok=True)
            assert os.path.isdir(source), source
        else:
            source = f"{self.root}-{volume['name']}"
            os.makedirs(source)
            kinds = [kind for s in volume.get("projected", {}).get("sources", []) for kind in s]
            for kind in kinds or [kind for kind in volume if kind == "secret"]:
                shutil.copytree(self.node.volumes[kind], source, dirs_exist_ok=True)
        os.makedirs(target, exist_ok=True)
        kind = {"Bidirectional": "rshared", "HostToContainer": "rslave"}.get(m.get("mountPropagation"), "rprivate")
        return [f"mount --rbind {source} {target}", f"mount --make-{kind} {target}",
                *([f"mount -o remount,bind,ro {target}"] if m.get("readOnly") else [])]

    def children(self):
        """Returns a list with the container's first process, or an empty list if it is not running."""
        if self.process.poll() is not None:
            return []
        with open(f"/proc/{self.process.pid}/task/{self.process.pid}/children", encoding="ascii") as f:
            return [int(pid) for pid in f.read().split()]

    def pid(self):
        """Returns the container's first process, after waiting until it has changed its root."""
        def find():
            assert self.process.poll() is None, self.said()
            inside = [pid for pid in self.children() if os.readlink(f"/proc/{pid}/root") == self.root]
            return inside[0] if inside else None
        return wait_for(find, 20, message="the container did not start")

    def start(self, *command):
        """Starts a command in the container, like `kubectl exec`, a probe or a hook."""
        return subprocess.Popen(["nsenter", "--mount", "--pid", "--root", "--wd", "--target", str(self.pid()),
                                 "--setuid", str(self.user), "--setgid", str(self.user), *command],
                                env=self.env, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                                stderr=subprocess.STDOUT, text=True, cwd="/")

    def run(self, *command, seconds=60):
        """Runs a command in the container, and returns its exit status and output."""
        with self.start(*command) as process:
            said, _ = process.communicate(timeout=seconds)
            return process.returncode, said

    def said(self):
        with open(self.log, encoding="utf-8", errors="replace") as f:
            return f.read()

    def ended(self, seconds=60):
        """Returns the container's exit status and output."""
        return self.process.wait(seconds), self.said()

    def stop(self, how=signal.SIGTERM):
        if self.process.poll() is None:
            os.kill(self.pid(), how)
        return self.ended()


def commands(page):
    """Yields each zcache command in the shell blocks of a page, with the file that it reads."""
    verbs = "doctor|free|mount|staged|status|umount|upgrade|warm"
    for line in re.sub(r"\\\n\s*", " ", "".join(code_blocks(page, "sh"))).splitlines():
        yield from re.findall(rf"(?:^|\s)zcache ((?:{verbs})\b[^|;&#<]*)(?:<(\S+))?", line)
