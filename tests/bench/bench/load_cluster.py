# SPDX-License-Identifier: Apache-2.0
"""One run of a scenario of tests/bench/load: a store, nodes on shaped links, and threads that imitate the job."""

import base64
import contextlib
import dataclasses
import http.client
import json
import multiprocessing
import os
import pathlib
import signal
import socket
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from http.server import ThreadingHTTPServer
from typing import Any

from servers.oddstore import Handler, OddStore

from . import lan, machine
from .load_jobs import MIB, Scenario, file_sizes, tasks

DATA_PORT, GRADIENT_PORT, UPLOAD_PORT = 7947, 9000, 9001
LIMIT_S = 600  # for the whole job


@dataclasses.dataclass
class Outcome:
    seconds: float
    store: float    # payload from the store, relative to the data set
    between: float  # payload from peers, likewise
    longest: float  # seconds of the longest read


def each(function: Callable[[Any], Any], items: Iterable[Any]) -> list[Any]:
    items = list(items)
    with ThreadPoolExecutor(max(len(items), 1)) as pool:
        return list(pool.map(function, items))


def background(function: Callable[[], Any]) -> None:
    threading.Thread(target=function, daemon=True).start()


def on(where: str, function: Callable[[], Any]) -> Any:
    """Calls a function on a machine of the network, so that its sockets belong there."""
    with ThreadPoolExecutor(1, initializer=lan.enter, initargs=(where,)) as pool:
        return pool.submit(function).result()


class Store(OddStore):
    """Runs in a process of its own, so that it does not share the readers' interpreter lock."""

    def __init__(self, s: Scenario) -> None:
        sizes = file_sizes(s)
        noise = memoryview(os.urandom(max(sizes.values()) + 64 * len(sizes)))
        super().__init__({key: noise[64 * i:64 * i + size] for i, (key, size) in enumerate(sizes.items())})
        self.latency, self.total = s.latency_ms / 1000, sum(sizes.values())
        self.payload = multiprocessing.Value("q")

    def etag(self, key: str) -> str:
        return f'"{key}"'

    def answer(self, request: Handler) -> bool:
        time.sleep(self.latency)
        request.usual()
        with self.lock:
            self.payload.value = self.sent
        return True

    @contextlib.contextmanager
    def serving(self, where: str) -> Iterator[None]:
        server = on(where, lambda: ThreadingHTTPServer((lan.STORE, 80), Handler))
        server.socket.listen(1024)
        server.store, server.handle_error = self, lambda *_: None  # Killed daemons reset their connections.
        process = multiprocessing.get_context("fork").Process(target=server.serve_forever)
        process.start()
        try:
            yield
        finally:
            process.kill()
            process.join()
            server.server_close()


class Node:
    """A node that reads from the store directly."""

    def __init__(self, number: int, network: lan.Lan, store: Store) -> None:
        self.number, self.machine, self.store = number, network.nodes[number], store
        self.idle: list[http.client.HTTPConnection] = []
        self.longest = 0.0

    @contextlib.contextmanager
    def open(self, key: str) -> Iterator[Any]:
        try:
            connection = self.idle.pop()
        except IndexError:
            connection = http.client.HTTPConnection(lan.STORE)
            on(self.machine, connection.connect)
        connection.request("GET", f"/bucket/{key}")
        yield connection.getresponse()
        self.idle.append(connection)

    def read(self, key: str) -> None:
        expected, at, last = self.store.objects[key][0], 0, time.monotonic()
        with self.open(key) as file:
            while at < len(expected):
                block = file.read(min(MIB, len(expected) - at))
                if not block or block != expected[at:at + len(block)].tobytes():
                    raise machine.BenchError(f"node {self.number} has read wrong bytes at {at} of {key}")
                at, self.longest, last = at + len(block), max(self.longest, time.monotonic() - last), time.monotonic()


class MountedNode(Node):
    """A node that reads through a mount."""

    def start(self, program: str, work: pathlib.Path, in_cluster: bool) -> None:
        self.program, self.path, log = program, work / f"mount{self.number}", work / f"log{self.number}"
        self.path.mkdir()
        cluster = ["--cluster-key", str(work / "key"), "--node-name", f"n{self.number}", "--bind",
                   lan.address(self.number), "--join", f"{lan.address(0)},{lan.address(1)}"]
        self.store.endpoint = f"http://{lan.STORE}"
        with log.open("w") as output:
            self.daemon = subprocess.Popen(
                [*lan.inside(self.machine), program, "mount", "--foreground", "--frozen", "--force-path-style",
                 "--cache-dir", work / f"cache{self.number}", "--cache-size", "4GiB", "--free-space-ratio", "0",
                 *cluster * in_cluster, "s3://bucket", self.path],
                env={"PATH": os.environ["PATH"], "HOME": str(work), **self.store.env()}, stdin=subprocess.DEVNULL,
                stdout=output, stderr=output, start_new_session=True)
        while not os.path.ismount(self.path):
            if self.daemon.poll() is not None:
                raise machine.BenchError(f"node {self.number} cannot mount: {log.read_text()}")
            time.sleep(0.05)

    def stop(self) -> None:
        if hasattr(self, "daemon"):
            self.daemon.kill()
            self.daemon.wait()
            subprocess.run(["umount", "--lazy", self.path], capture_output=True, check=False)

    def cluster(self) -> dict[str, Any]:
        return json.loads(machine.run([self.program, "status", "--json", self.path])).get("cluster") or {}

    def await_members(self, count: int) -> None:
        deadline = time.monotonic() + 120
        while sum(0 < m["weight_bytes"] == m["nominal_bytes"] for m in self.cluster()["members"]) < count:
            if time.monotonic() > deadline:
                raise machine.BenchError(f"node {self.number} does not find the other nodes")
            time.sleep(0.3)

    def open(self, key: str) -> Any:
        return open(self.path / key, "rb", buffering=0)


class Faults:
    """Each method starts a fault of one node, which lasts until the run ends."""

    def __init__(self, s: Scenario, node: Node, network: lan.Lan) -> None:
        self.s, self.node, self.network = s, node, network

    def slow_link(self) -> None:
        self.network.shape(self.node.machine, self.s.mbit / 20, self.s.queue_ms)

    def upload(self) -> None:
        def pump(call: Callable[[], Any]) -> None:
            with contextlib.suppress(OSError):
                while call() != b"":
                    pass

        server = on(self.network.store, lambda: socket.create_server((lan.STORE, UPLOAD_PORT)))
        for _ in range(16):
            sender = on(self.node.machine, lambda: socket.create_connection((lan.STORE, UPLOAD_PORT)))
            receiver = server.accept()[0]
            background(lambda sender=sender: pump(lambda: sender.sendall(bytes(MIB))))
            background(lambda receiver=receiver: pump(lambda: receiver.recv(MIB, socket.MSG_WAITALL)))

    def filter(self) -> None:
        machine.run(["ip", "-n", self.node.machine, "rule", "add", "ipproto", "tcp", "sport", str(DATA_PORT),
                     "blackhole"])

    def unplug(self) -> None:
        self.network.unplug(self.node.machine)

    def hang(self) -> None:
        self._signal(signal.SIGSTOP)

    def kill(self) -> None:
        self._signal(signal.SIGKILL)

    def stall(self) -> None:
        def cycle() -> None:
            while True:
                for number, seconds in (signal.SIGSTOP, 0.3), (signal.SIGCONT, 1):
                    self._signal(number)
                    time.sleep(seconds)
        background(cycle)

    def _signal(self, number: int) -> None:
        if isinstance(self.node, MountedNode):
            self.node.daemon.send_signal(number)


class Job:
    def __init__(self, s: Scenario, nodes: list[Node]) -> None:
        self.s, self.nodes, self.barrier = s, nodes, threading.Barrier(len(nodes), timeout=LIMIT_S)
        self.outgoing, self.incoming = [], []
        for sender, receiver in zip(nodes, nodes[1:] + nodes[:1]) if s.gradient_kib else ():
            where = lan.address(receiver.number), GRADIENT_PORT
            with on(receiver.machine, lambda where=where: socket.create_server(where)) as server:
                self.outgoing.append(on(sender.machine, lambda where=where: socket.create_connection(where)))
                self.incoming.append(server.accept()[0])

    def step(self, rank: int) -> None:
        if size := self.s.gradient_kib * 1024:
            background(lambda: self.outgoing[rank].sendall(bytes(size)))
            self.incoming[rank - 1].recv(size, socket.MSG_WAITALL)
        self.barrier.wait()

    def read_share(self, rank: int, share: list[list[str]]) -> None:
        def read(task: list[str]) -> None:
            for key in task:
                self.nodes[rank].read(key)

        if self.s.job != "loader":
            with ThreadPoolExecutor(self.s.workers) as pool:
                list(pool.map(read, share))
            return
        # As in PyTorch, the workers take turns, and each is at most two batches ahead.
        workers, ahead = [ThreadPoolExecutor(1) for _ in range(self.s.workers)], 2 * self.s.workers
        batches: list[Future[None]] = []
        for i in range(len(share) + ahead):
            if i >= ahead:
                batches[i - ahead].result()
            if i < len(share):
                batches.append(workers[i % len(workers)].submit(read, share[i]))
            if i >= ahead:
                self.step(rank)

    def run(self) -> float:
        """Returns the seconds of all epochs."""
        def rank_main(rank: int, shares: list[list[list[str]]]) -> None:
            try:
                self.read_share(rank, shares[rank])
            except BaseException:
                self.barrier.abort()
                raise

        epochs = [tasks(self.s, epoch) for epoch in range(self.s.epochs)]
        began = time.monotonic()
        for shares in epochs:
            each(lambda rank, shares=shares: rank_main(rank, shares), range(len(self.nodes)))
        return time.monotonic() - began


def read_until_stopped(node: Node) -> None:
    """Reads all files. The run may end first, and take the mount or the store away."""
    with contextlib.suppress(OSError, http.client.HTTPException, machine.BenchError):
        for key in node.store.objects:
            node.read(key)


def mount_all(s: Scenario, nodes: list[MountedNode], in_cluster: bool, program: str, work: pathlib.Path) -> None:
    (work / "key").touch(0o600)
    (work / "key").write_bytes(base64.b64encode(os.urandom(32)))
    nodes[0].start(program, work, in_cluster)
    each(lambda node: node.start(program, work, in_cluster), nodes[1:])
    each(lambda node: node.await_members(s.nodes), nodes * in_cluster)
    if s.fault and in_cluster:
        machine.run([program, "warm", "--cluster", nodes[0].path / "data"])
    each(lambda node: list(os.walk(node.path)), nodes)  # Direct reads do not pay for the list of files either.


def measure(s: Scenario, setup: str, program: str) -> Outcome:
    """Runs a scenario with the setup direct, separate or cluster. Call it in a process that then exits, because the
    threads of a fault do not end."""
    with contextlib.ExitStack() as stack:
        work = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(
            prefix="zcache-load-", dir=os.environ.get("ZCACHE_BENCH_DIR", "/var/tmp"))))
        network = stack.enter_context(contextlib.closing(lan.Lan(s.nodes)))
        network.set_congestion_control(s.tcp)
        store = Store(s)
        stack.enter_context(store.serving(network.store))
        nodes = [(Node if setup == "direct" else MountedNode)(i, network, store) for i in range(s.nodes)]
        mounted = [node for node in nodes if isinstance(node, MountedNode)]
        for node in mounted:
            stack.callback(node.stop)
        if mounted:
            mount_all(s, mounted, setup == "cluster", program, work)
        if s.mbit:
            for where in network.nodes:
                network.shape(where, s.mbit, s.queue_ms)
            network.shape(network.store, s.mbit * s.nodes, min(s.queue_ms, 1000))
        job = Job(s, [nodes[i] for i in s.readers])
        if s.fault:
            getattr(Faults(s, nodes[0], network), s.fault)()
        if s.slow_reader:
            network.shape(network.nodes[0], s.mbit / s.slow_reader, s.queue_ms)
            background(lambda: read_until_stopped(nodes[0]))
        seconds, downloaded = job.run(), store.payload.value
        between = sum(mounted[i].cluster()["peer"]["bytes_in"] for i in s.readers) if setup == "cluster" else 0
        return Outcome(seconds, downloaded / store.total, between / store.total,
                       max(node.longest for node in job.nodes))
