# SPDX-License-Identifier: Apache-2.0
"""Runs of cases on a cluster of two nodes.

The cases of a batch run concurrently, so their waits overlap. Each has its own bucket and source, because zcache orders
the operations of a source. A fault of the store lasts until the successor has ended, or until a job on the first
node waits for it. In the layout `single`, a mount has only one source, so each case has its own cluster."""

import asyncio
import contextlib
import functools
import os
import pathlib
import shutil
import signal
import uuid
from typing import NamedTuple

from support.layouts import Layout
from support.loopback import Nodes
from support.zcache import alive

from .cases import IN_CALL, MODES, PREDECESSOR, SUCCESSOR
from .clock import Clock
from .neighbours import DIRECTORIES, JOBS, NEIGHBOURS, NeighbourCase, in_bucket
from .programs import PROGRAMS
from .reference import Result
from .store import FIRST_NODE_OPTION, Bucket, Proxy
from .trees import tree_of_archive

# Times on the idle clock.
PREDECESSOR_PATIENCE_S = 11  # exceeds every time after which zcache releases a caller
BLOCKED_S = 2  # a job that has not ended after this time waits for the store
BACKGROUND_S = 1.5  # background uploads have started by then
RETRY_S = 6  # exceeds the longest backoff
HANG_S = 120

# tar lists each directory before it looks up the names. Its status is 1 if a file has changed meanwhile.
READ_ALL = "exec tar --hard-dereference --warning=no-file-changed -cf - ."


def _members(group):
    members = []
    with contextlib.suppress(ProcessLookupError):
        os.killpg(group, 0)  # spares the search if there are none
        for pid in filter(str.isdecimal, os.listdir("/proc")):
            with contextlib.suppress(ProcessLookupError):
                if os.getpgid(int(pid)) == group:
                    members.append(pid)
    return members


class View(NamedTuple):
    tree: dict
    errors: bytes


class Run:
    """One case and its observations."""

    def __init__(self, case, bucket):
        self.case, self.bucket = case, bucket
        self.predecessor = self.successor = None  # their results
        self.view = None  # of the successor, before it writes
        self.overlaps = False  # the store still obstructed the predecessor's requests when the successor started
        self.final_views = []  # of each node


class NeighbourRun:
    """A case of neighbours.py and its observations."""

    def __init__(self, case, bucket):
        self.case, self.bucket = case, bucket
        self.result = None
        self.waited = False  # the program ended only after the store's repair


class Batch:
    def __init__(self, zc, server, reference, cases, layout):
        self.zc, self.server, self.reference, self.layout = zc, server, reference, Layout(zc, layout)
        [self.mode] = {case.mode for case in cases}
        self.clock, self.nodes, self.runs, self.neighbour_runs = Clock(), [], [], []
        self.roots = {}  # the name of a bucket -> its SourceRoot on each of the two nodes
        self.proxy, client = Proxy(server, self.clock), server.client()
        for case in cases:
            root = pathlib.Path(server.data, f"{case.program.replace('_', '-')}-{uuid.uuid4().hex[:8]}")
            program = JOBS[case.program]
            tree = reference.initial(program)
            if isinstance(case, NeighbourCase):
                neighbour = NEIGHBOURS[case.neighbour]
                bucket = Bucket(root, in_bucket(tree), neighbour.store, case.key, neighbour.versioned)
                self.neighbour_runs.append(NeighbourRun(case, bucket))
            else:
                bucket = Bucket(root, tree, case.store, program.slow.replace("$N", str(PREDECESSOR)))
                self.runs.append(Run(case, bucket))
            if bucket.versioned:
                client.put_bucket_versioning(Bucket=root.name, VersioningConfiguration={"Status": "Enabled"})
            self.proxy.buckets[root.name] = bucket

    def _mount_cluster(self, cluster, names, env):
        urls, nodes = {name: f"s3://{name}" for name in names}, []
        for number, options in enumerate([[FIRST_NODE_OPTION], []], 1):
            roots = self.layout.mount_sources(urls, functools.partial(cluster.start, number), *MODES[self.mode],
                                              "--network-threads", "1", "--metadata-ttl", "1h", *options,
                                              server=self.server, env=env)
            for name, root in roots.items():
                self.roots.setdefault(name, []).append(root)
            nodes.append(roots[names[0]].mount)
        self.nodes += nodes
        cluster.meet(*nodes)

    def _mount(self, port):
        env, names = {"AWS_ENDPOINT_URL": f"http://127.0.0.1:{port}"}, list(self.proxy.buckets)
        env |= self.clock.environment(self.reference.helpers.parents[1] / "zcache")
        for number, group in enumerate([[name] for name in names] if self.layout.name == "single" else [names]):
            cluster = Nodes(self.zc)
            prefix, _, subnet = cluster.net.rpartition(".")
            cluster.net = f"{prefix}.{(int(subnet) + number) % 256}"
            self._mount_cluster(cluster, group, env)

    def _unmount(self):
        self.layout.unbind()
        for node in self.nodes:
            node.keep = True  # quarantined files stay in the cache directory, and make the command fail
            self.zc.run("umount", "--force", node.path)
            node.ended()

    async def _unblock(self, bucket, job, patience, kills):
        await bucket.obstructed.wait()
        if kills:
            await self.clock.sleep(BLOCKED_S)
            bucket.trace.append("SIGKILL")
            with contextlib.suppress(ProcessLookupError):
                os.killpg(job.pid, signal.SIGKILL)
        await self.clock.sleep(patience)
        bucket.repaired.set()

    async def _execute(self, bucket, node, script, generation=SUCCESSOR, ending="success", may_wait=False):
        """Returns when all processes of the script have exited. Unless it `may_wait`, its wait repairs the store.
        `node` is 0 for the first node, and 1 for the second."""
        arguments, options = self.reference.command(script, self.roots[bucket.root.name][node].path, generation,
                                                    "success" if ending == IN_CALL else ending)
        job = await asyncio.create_subprocess_exec(*arguments, **options, preexec_fn=self.layout.preexec_fn)
        patience = PREDECESSOR_PATIENCE_S if generation == PREDECESSOR else BLOCKED_S
        if may_wait or node != 0:
            patience = HANG_S  # a node with a working store must not depend on the repair
        unblocker = asyncio.create_task(self._unblock(bucket, job, patience, ending == IN_CALL))
        self.clock.jobs.add(job.pid)
        self.clock.note_activity()
        try:
            output, errors = await job.communicate()
            members = _members(job.pid)  # a dying process may close its pipes before its files
            while any(map(alive, members)):
                await self.clock.stepped.wait()
            return Result(job.returncode, output, errors)
        finally:
            unblocker.cancel()
            self.clock.jobs.remove(job.pid)
            if job.returncode is None:
                os.killpg(job.pid, signal.SIGKILL)

    async def _view(self, bucket, node):
        result = await self._execute(bucket, node, READ_ALL)
        return View(tree_of_archive(result.output) if result.output else {}, result.errors)

    async def _restart(self, run):
        case, bucket, script = run.case, run.bucket, PROGRAMS[run.case.program].script
        node = int(case.node == "other")
        if case.node == "other":
            await self._view(bucket, node)  # fills the caches that the predecessor's changes must invalidate
        run.predecessor = await self._execute(bucket, 0, script, PREDECESSOR, case.ending)
        bucket.trace.append(f"the predecessor has ended: {run.predecessor}")
        if case.node == "other" and case.mode != "default":
            # The store decides which background uploads the successor misses, and not a race.
            await self.clock.sleep(BACKGROUND_S)
        run.overlaps = bucket.obstructed.is_set() and not bucket.repaired.is_set()
        run.view = await self._view(bucket, node)
        bucket.trace.append(f"the successor sees {sorted(run.view.tree)}")
        run.successor = await self._execute(bucket, node, script)
        bucket.trace.append(f"the successor has ended: {run.successor}")
        await self.clock.sleep(BACKGROUND_S)
        bucket.repaired.set()
        if case.store == "failing":
            await self.clock.sleep(RETRY_S)

    async def _run_beside_neighbour(self, run):
        case, bucket, node = run.case, run.bucket, 0
        script = f"cd {DIRECTORIES[case.directory]}; {NEIGHBOURS[case.neighbour].script}"
        neighbour = asyncio.create_task(self._execute(bucket, node, script, may_wait=True))
        await bucket.obstructed.wait()
        if bucket.kind != "slow":
            await neighbour
        run.result = await self._execute(bucket, node, f"cd job\n{JOBS[case.program].script}", PREDECESSOR)
        run.waited = bucket.repaired.is_set()
        bucket.trace.append(f"the program has ended: {run.result}")
        bucket.repaired.set()
        await neighbour
        if bucket.kind != "slow":
            await self.clock.sleep(BACKGROUND_S)  # a rejection may still be on its way
            await self._execute(bucket, node, f"sync {case.key}")

    def _has_uploads(self):
        stages = [node.status()["stage"] for node in self.nodes]
        return any(stage["unsent"] > stage["quarantined"] for stage in stages)

    async def _observe(self):
        await self.clock.sleep(BACKGROUND_S)  # a node that was just mounted may miss invalidations
        await asyncio.gather(*map(self._restart, self.runs), *map(self._run_beside_neighbour, self.neighbour_runs))
        self.clock.note_activity()
        while self.clock.now() - self.clock.active_at < 1 or await asyncio.to_thread(self._has_uploads):
            await self.clock.sleep(1)
        for node in 0, 1:
            for run, view in zip(self.runs, await asyncio.gather(*(self._view(run.bucket, node) for run in self.runs))):
                run.final_views.append(view)

    async def _run(self):
        async with await asyncio.start_server(self.proxy.serve, "127.0.0.1", 0, backlog=1024) as listener:
            await asyncio.to_thread(self._mount, listener.sockets[0].getsockname()[1])
            ticker = self.clock.tick([node.pid for node in self.nodes])
            tasks = [asyncio.create_task(work) for work in (self._observe(), ticker, self.clock.sleep(HANG_S))]
            try:
                done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
                done.pop().result()
                hung = {str(run.case): run.bucket.trace for run in self.runs if not run.successor}
                hung |= {str(run.case): run.bucket.trace for run in self.neighbour_runs if not run.result}
                assert tasks[0].done(), f"jobs or uploads do not end: {hung}{self.zc.log_tail()}"
            finally:
                for task in tasks:
                    task.cancel()
                for bucket in self.proxy.buckets.values():
                    bucket.repaired.set()
                await asyncio.to_thread(self._unmount)

    def run(self):
        """Returns a Run or NeighbourRun for each case."""
        asyncio.run(self._run())
        for bucket in self.proxy.buckets.values():
            shutil.rmtree(bucket.root)
        return self.runs + self.neighbour_runs
