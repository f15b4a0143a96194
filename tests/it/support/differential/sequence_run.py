# SPDX-License-Identifier: Apache-2.0
"""Runs a sequence of jobs on mounts with --keep-cache, and collects the faults that history.py finds."""

import contextlib
import re
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from servers.filterproxy import FilterProxy, Rejection
from support.cache_index import wait_for_index
from support.data import make_bytes
from support.differential.history import FAILED, Fault, History, observe
from support.differential.sequences import NEW_MOUNT, SAVES, SOURCE_SETS
from support.loopback import Nodes
from support.upgrade import upgrade
from support.zcache import settle, wait_for

CACHE_MIB, DISK_MIB = 8, 32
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
    """A machine with one cache directory, its jobs' mount, and at times the mount of a sibling."""

    def __init__(self, run, number, binary):
        self.run, self.zc, self.number, self.binary = run, run.zc, number, binary
        self.top = Path(self.zc.work, f"sequence-{run.sequence.seed}-node-{number}")
        self.mount, self.sources = None, []
        self.disk_is_full = False
        self.outdated = set()  # prefixes whose cached names may lack a change, as their TTL or --frozen allows

    def mount_at(self, name, sources, *options, keys="node", size=CACHE_MIB):
        point = self.top / name
        point.mkdir(parents=True, exist_ok=True)
        self.zc.binary = self.binary
        return self.zc.mount([self.argument(path, prefix) for path, prefix, _ in sources], *options,
                             *(f"{option}={path}" for path, _, option in sources if option), "--allow-tmpfs",
                             "--metadata-ttl", "1h", point=str(point), cache=str(self.top / "cache"), keep=True,
                             size=f"{size}MiB", server=self.run.proxy,
                             env={"AWS_ACCESS_KEY_ID": f"{keys}{self.number}"})

    def start(self, job):
        self.sources, self.outdated, options = SOURCE_SETS[job.sources], set(), []
        if self.run.sequence.nodes > 1:
            address = Nodes(self.zc).address
            options += ["--bind", address(1 + self.number), "--join", address(2 - self.number)]
        self.mount = self.mount_at(f"point-{job.point}", self.sources, *options)

    def start_sibling(self, name, sources, **kw):
        """Its name keeps it from the kept cache of the node's other jobs, and from their listings."""
        return self.mount_at(name, sources, "--cache-name", name, **kw)

    @contextlib.contextmanager
    def small_disk(self):
        (self.top / "cache").mkdir(parents=True)
        subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={DISK_MIB}m", "none", self.top / "cache"], check=True)
        try:
            yield
        finally:
            subprocess.run(["umount", "-l", self.top / "cache"], check=True)

    def fill_disk(self):
        m = self.mount_at("filler", [("/filler", "filler", None)], size=DISK_MIB)
        for file in Path(m.join("filler")).iterdir():
            file.read_bytes()
        assert m.umount().returncode == 0
        self.disk_is_full = True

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
        assert self.disk_is_full or self.mount.status()["cache"]["used_bytes"] > (CACHE_MIB - 2) << 20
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
        self.upgraded = upgraded

    def count_download(self, request, status):
        if request.operation != "GetObject" or status not in (200, 206) or request.key.startswith("filler/"):
            return
        node = int(re.search(r"Credential=node(\d)", request.headers["Authorization"])[1])
        # The earlier release knows a file only by its source, and a read of one byte confirms the access to it.
        source = []
        if node in self.upgraded:
            source = [prefix for _, prefix, _ in self.nodes[node].sources if request.key.startswith(prefix)]
            if request.response_headers["Content-Length"] == "1":
                return
        with self.proxy.lock:
            self.history.downloads[node, request.key, (request.response_headers["ETag"], *source)] += 1

    def put_filler(self, mib):
        self.put({f"filler/{i}": make_bytes(1 << 20, f"filler {i}") for i in range(mib)})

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
            self.put_filler(CACHE_MIB * 3 // 2)
            node.fill_cache()
            self.settle()
            self.history.allow_downloads(range(len(self.nodes)))
        if "full_disk" in job.events:
            self.put_filler(DISK_MIB)
            node.fill_disk()
        node.catch_up(adds_again="added_again" in job.events)

    def settle(self):
        settle([node.mount for node in self.nodes])

    def sibling_sources(self, node, job):
        return node.sources if node.number in self.upgraded else SOURCE_SETS[job.sibling_sources]

    def view_faults(self, mount, sources, node, in_outage):
        views = {prefix: observe(mount.path + path, prefix) for path, prefix, _ in sources}
        return [fault for prefix, seen in views.items()
                for fault in self.history.view_faults(seen, prefix, node.number, in_outage)]

    def kill_sibling(self, node, job, number):
        """Kills a sibling while it holds the claim of a download, or else when it has read everything."""
        def hold_download(request):
            if request.operation != "GetObject":
                return None
            done.set()
            return Rejection(503, "SlowDown")

        sources, done = self.sibling_sources(node, job), threading.Event()
        m = node.start_sibling(f"killed-{number}", sources)
        self.proxy.filter = hold_download
        with ThreadPoolExecutor(1) as pool:
            pool.submit(self.view_faults, m, sources, node, True).add_done_callback(lambda _: done.set())
            done.wait()
            m.kill()
        subprocess.run(["umount", "-l", m.path], check=True)
        self.proxy.filter = lambda request: None

    def leaks(self, node, job, number):
        def refuse_reads(request):
            refused = request.key and "Credential=lister" in request.headers["Authorization"]
            return Rejection(403, "AccessDenied") if refused else None

        sources = self.sibling_sources(node, job)
        self.proxy.filter = refuse_reads
        m = node.start_sibling(f"lister-{number}", sources, keys="lister")
        seen = [item for path, prefix, _ in sources for item in observe(m.path + path, prefix).items()]
        assert seen and m.umount().returncode == 0
        return [Fault("leak", key) for key, value in seen if value is not FAILED]

    def read_beside_sibling(self, node, job, number):
        """A cluster node claims no downloads, so there the two take turns."""
        sources, in_outage = self.sibling_sources(node, job), "outage" in job.events
        outage, self.proxy.filter = self.proxy.filter, lambda request: None
        m = node.start_sibling(f"sibling-{number}", sources)
        self.proxy.filter = outage
        with ThreadPoolExecutor(2 if len(self.nodes) == 1 else 1) as pool:
            views = [pool.submit(self.view_faults, *reader, node, in_outage)
                     for reader in ((m, sources), (node.mount, node.sources))]
        self.settle()
        settle([m])
        self.proxy.filter = lambda request: None
        assert m.umount().returncode == 0
        return [fault for view in views for fault in view.result()]

    def run_job(self, node, job, number):
        in_outage, faults = "outage" in job.events, []
        if "sibling_killed" in job.events:
            self.kill_sibling(node, job, number)
        self.proxy.filter = lambda request: OUTAGE if in_outage else None
        if job.action == "warm":
            result = self.zc.run("warm", node.path_of("set"))
            assert in_outage or result.returncode == 0, result.stderr
        if "overlap" in job.events:
            faults += self.read_beside_sibling(node, job, number)
        else:
            faults += self.view_faults(node.mount, node.sources, node, in_outage)
        self.settle()
        if "other_credentials" in job.events:
            faults += self.leaks(node, job, number)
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
            self.history.allow_downloads([each.number for each in self.nodes if each.disk_is_full])
            return faults + self.history.download_faults()

    def faults(self):
        """Runs the jobs -> [(job, fault)]."""
        self.put(initial_objects())
        self.record_store()
        found = []
        with self.proxy, contextlib.ExitStack() as stack:
            stack.callback(setattr, self.zc, "binary", self.binary)
            for node in self.nodes:
                if any(job.node == node.number and "full_disk" in job.events for job in self.sequence.jobs):
                    stack.enter_context(node.small_disk())
                node.start(next((job for job in self.sequence.jobs if job.node == node.number), self.sequence.jobs[0]))
                stack.callback(lambda node=node: node.mount.over or node.stop())
            for number, job in enumerate(self.sequence.jobs):
                self.prepare(self.nodes[job.node], job, number)
                found += [(job, fault) for fault in self.run_job(self.nodes[job.node], job, number)]
        return found
