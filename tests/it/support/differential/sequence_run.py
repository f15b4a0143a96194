# SPDX-License-Identifier: Apache-2.0
"""Runs a sequence of jobs on mounts with --keep-cache, and collects the faults that history.py finds."""

import contextlib
import re
import subprocess
from pathlib import Path

from servers.filterproxy import FilterProxy, Rejection
from support.cache_index import wait_for_index
from support.data import make_bytes
from support.differential.history import History, observe
from support.differential.sequences import NEW_MOUNT, SAVES, SOURCE_SETS
from support.loopback import Nodes
from support.upgrade import upgrade
from support.zcache import settle, wait_for

CACHE_MIB = 8
OUTAGE = Rejection(400, "Broken")  # it is not retried, so no job waits for a timeout
RESULTS = "runs/job"


def initial_objects():
    keys = [f"set/train/{number}" for number in range(3)]
    keys += [f"{RESULTS}/{name.format(node)}" for node in range(2) for name in ("log-{}", "first-{}", "best-{}/model")]
    return {key: make_bytes(20_000, key) for key in keys}


def save(directory, action, node, number):
    """Each node has its own files, so a job that misses another node's change causes no write conflict."""
    data = make_bytes(20_000, f"{action} {number}")
    if action == "checkpoint":
        (directory / "checkpoint.tmp").write_bytes(data)
        (directory / "checkpoint.tmp").rename(directory / f"checkpoint-{number}")
    elif action == "overwrite":
        (directory / f"log-{node}").write_bytes(data)
    elif action == "delete":
        (directory / f"first-{node}").unlink(missing_ok=True)
    else:
        (directory / f"new-{number}").mkdir()
        (directory / f"new-{number}/model-{number}").write_bytes(data)
        (directory / f"best-{node}").rename(directory / f"previous-{number}")
        (directory / f"new-{number}").rename(directory / f"best-{node}")


class Node:
    """A machine with one cache directory, and at most one mount."""

    def __init__(self, run, number, binary):
        self.run, self.zc, self.number, self.binary = run, run.zc, number, binary
        self.top = Path(self.zc.work, f"sequence-{run.sequence.seed}-node-{number}")
        self.mount, self.sources = None, []
        self.outdated = set()  # prefixes whose cached names may lack a change, as their TTL or --frozen allows

    def start(self, job):
        point = self.top / f"point-{job.point}"
        point.mkdir(parents=True, exist_ok=True)
        self.sources, self.outdated = SOURCE_SETS[job.sources], set()
        options = [f"{option}={path}" for path, _, option in self.sources if option]
        if self.run.sequence.nodes > 1:
            address = Nodes(self.zc).address
            options += ["--bind", address(1 + self.number), "--join", address(2 - self.number)]
        self.zc.binary = self.binary
        self.mount = self.zc.mount([self.argument(path, prefix) for path, prefix, _ in self.sources], *options,
                                   "--metadata-ttl", "1h", point=str(point), cache=str(self.top / "cache"), keep=True,
                                   size=f"{CACHE_MIB}MiB", server=self.run.proxy,
                                   env={"AWS_ACCESS_KEY_ID": f"node{self.number}"})

    def argument(self, path, prefix):
        return f"{path}={self.run.url}/{prefix}".removeprefix("=")

    def stop(self, kill=False):
        if kill:
            wait_for_index(self.mount)  # a crash may lose the downloads of its last moment
            self.mount.kill()
            subprocess.run(["umount", "-l", self.mount.path], check=True)
        else:
            result = self.mount.umount()
            assert result.returncode == 0, result.stderr

    def add_again(self, path, prefix, option):
        self.zc.ok("source", "remove", self.mount.path, path)
        self.zc.ok("source", "add", *filter(None, [option]), self.mount.path, self.argument(path, prefix))

    def catch_up(self, adds_again):
        """Does what the manual asks of a user who wants current names from a running mount."""
        for path, prefix, option in self.sources:
            outdated = prefix.split("/")[0] in self.outdated
            if adds_again or (outdated and option == "--frozen"):
                self.add_again(path, prefix, option)
            elif outdated:
                self.zc.ok("refresh", self.mount.path + path)
        self.outdated = set()

    def fill_cache(self):
        self.zc.ok("source", "add", self.mount.path, self.argument("/filler", "filler"))
        for file in Path(self.mount.join("filler")).iterdir():
            file.read_bytes()
        assert self.mount.status()["cache"]["used_bytes"] > (CACHE_MIB - 2) << 20
        self.zc.ok("source", "remove", self.mount.path, "/filler")

    def path_of(self, key):
        [path] = [path + key.removeprefix(prefix) for path, prefix, _ in self.sources if key.startswith(prefix)]
        return Path(self.mount.path + path)


class SequenceRun:
    """`earlier` is the executable that a node has before its upgrade."""

    def __init__(self, zc, server, bucket, sequence, earlier):
        self.zc, self.client, self.bucket, self.sequence = zc, server.client(), bucket, sequence
        self.url, self.binary, self.earlier = f"s3://{bucket}", zc.binary, earlier
        self.history, self.proxy = History(), FilterProxy(server)
        self.proxy.on_response = self.count_download
        upgraded = {job.node for job in sequence.jobs if "upgrade" in job.events}
        self.nodes = [Node(self, i, earlier if i in upgraded else zc.binary) for i in range(sequence.nodes)]

    def count_download(self, request, status):
        if request.operation == "GetObject" and status in (200, 206) and not request.key.startswith("filler/"):
            node = int(re.search(r"Credential=node(\d)", request.headers["Authorization"])[1])
            # The cache identifies a file by its source, so a source with another prefix has its own copy.
            source = [prefix for _, prefix, _ in self.nodes[node].sources if request.key.startswith(prefix)]
            with self.proxy.lock:
                self.history.downloads[node, request.key, (request.response_headers["ETag"], *source)] += 1

    def put(self, objects):
        for key, data in objects.items():
            self.client.put_object(Bucket=self.bucket, Key=key, Body=data)

    def record_store(self, node=None):
        keys = [item["Key"] for prefix in ("set/", "runs/")
                for item in self.client.list_objects_v2(Bucket=self.bucket, Prefix=prefix)["Contents"]]
        self.history.record({key: self.client.get_object(Bucket=self.bucket, Key=key)["Body"].read()
                             for key in keys if not key.endswith("/")}, node)

    def change_as_other_client(self, number):
        keys = ["set/train/0", f"set/train/new-{number}", f"{RESULTS}/notes"]
        self.put({key: make_bytes(20_000, f"{key} {number}") for key in keys})
        self.client.delete_object(Bucket=self.bucket, Key="set/train/1")
        self.record_store()
        for node in self.nodes:
            node.outdated = {"set", "runs"}

    def prepare(self, node, job, number):
        """Lets the events before a job happen."""
        if "other_client" in job.events:
            self.change_as_other_client(number)
        if "upgrade" in job.events:
            node.binary = self.zc.binary = self.binary
        if job.events & NEW_MOUNT:
            node.stop(kill="kill" in job.events)
            node.start(job)
        elif "upgrade" in job.events:
            upgrade(node.mount)
        if len(self.nodes) > 1:
            wait_for(lambda: all(each.mount.status()["cluster"]["nodes"] == 2 for each in self.nodes))
        if "full_cache" in job.events:
            self.put({f"filler/{i}": make_bytes(1 << 20, f"filler {i}") for i in range(CACHE_MIB * 3 // 2)})
            node.fill_cache()
            self.settle()
            self.history.allow_downloads(range(len(self.nodes)))
        node.catch_up(adds_again="added_again" in job.events)

    def settle(self):
        settle([node.mount for node in self.nodes])

    def run_job(self, node, job, number):
        in_outage, faults = "outage" in job.events, []
        self.proxy.filter = lambda request: OUTAGE if in_outage else None
        if job.action == "warm":
            result = self.zc.run("warm", node.path_of("set"))
            assert in_outage or result.returncode == 0, result.stderr
        for path, prefix, _ in node.sources:
            faults += self.history.view_faults(observe(node.mount.path + path, prefix), prefix, node.number, in_outage)
        self.settle()
        self.proxy.filter = lambda request: None
        if in_outage:  # expired names stay valid for some more seconds
            node.outdated = {"set", "runs"}
        if job.action in SAVES and not faults:
            save(node.path_of(RESULTS), job.action, node.number, number)
            self.record_store(node.number)
            for other in self.nodes:
                if other.sources != node.sources:  # nodes notify each other only about a common source
                    other.outdated.add("runs")
        self.settle()
        with self.proxy.lock:
            return faults + self.history.download_faults()

    def faults(self):
        """Runs the jobs -> [(job, fault)]."""
        self.put(initial_objects())
        self.record_store()
        found = []
        with self.proxy, contextlib.ExitStack() as stack:
            stack.callback(setattr, self.zc, "binary", self.binary)
            for node in self.nodes:
                node.start(next((job for job in self.sequence.jobs if job.node == node.number), self.sequence.jobs[0]))
                stack.callback(lambda node=node: node.mount.over or node.stop())
            for number, job in enumerate(self.sequence.jobs):
                self.prepare(self.nodes[job.node], job, number)
                found += [(job, fault) for fault in self.run_job(self.nodes[job.node], job, number)]
        return found
