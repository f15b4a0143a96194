# SPDX-License-Identifier: Apache-2.0
"""One epoch of a cell of tests/bench/grid: the cluster on loopback, and the job's workers, on it or on the store."""

import base64
import contextlib
import dataclasses
import http.client
import json
import multiprocessing
import os
import pathlib
import random
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator

from . import machine
from .grid_cells import BATCH, WORKERS, Cell
from .grid_store import BUCKET, GridStore, content
from .load_cluster import each

MEETING_LIMIT_S = 180
DIRECT_BATCHES = 1  # of each worker, from which the time of direct reads is extrapolated

Reader = Callable[[str], bytes]


@dataclasses.dataclass
class Epoch:
    seconds: float
    misses: float  # the share of reads that began before any request for their file had reached the store
    store: float   # the payload from the store, relative to the data set


def await_cluster(program: str, mounts: list[pathlib.Path]) -> None:
    deadline = time.monotonic() + MEETING_LIMIT_S
    for mount in mounts:
        while True:
            members = json.loads(machine.run([program, "status", "--json", mount]))["cluster"]["members"]
            if sum(0 < member["weight_bytes"] == member["nominal_bytes"] for member in members) == len(mounts):
                break
            if time.monotonic() > deadline:
                raise machine.BenchError(f"{mount.name} does not find the other nodes")
            time.sleep(0.3)


@contextlib.contextmanager
def cluster(program: str, store: GridStore, nodes: int) -> Iterator[list[pathlib.Path]]:
    """Yields the mount points of nodes that know each other. A single node is no cluster."""
    with tempfile.TemporaryDirectory(dir=os.environ.get("TMPDIR") or "/var/tmp") as name, \
            contextlib.ExitStack() as stack:
        work = pathlib.Path(name)
        (work / "key").touch(0o600)
        (work / "key").write_bytes(base64.b64encode(os.urandom(32)))

        def start(number: int) -> pathlib.Path:
            mount, log = work / f"node{number}", work / f"log{number}"
            mount.mkdir()
            joining = ["--cluster-key", str(work / "key"), "--node-name", mount.name, "--bind",
                       f"127.0.1.{number + 1}", "--join", "127.0.1.1,127.0.1.2"]
            with log.open("w") as output:
                daemon = subprocess.Popen(
                    [program, "mount", "--foreground", "--frozen", "--force-path-style", "--cache-size", "16GiB",
                     "--cache-dir", work / f"cache{number}", "--free-space-ratio", "0", "--always-cache",
                     *joining * (nodes > 1), f"s3://{BUCKET}", mount],
                    env={"PATH": os.environ["PATH"], "HOME": name, **store.environment()}, stdin=subprocess.DEVNULL,
                    stdout=output, stderr=output, start_new_session=True)
            stack.callback(subprocess.run, ["umount", "--lazy", mount], capture_output=True, check=False)
            stack.callback(daemon.wait)
            stack.callback(daemon.kill)
            while not os.path.ismount(mount):
                if daemon.poll() is not None:
                    raise machine.BenchError(f"{mount.name} cannot mount: {log.read_text()}")
                time.sleep(0.05)
            return mount

        mounts = each(start, range(nodes))
        if nodes > 1:
            await_cluster(program, mounts)
        yield mounts


@contextlib.contextmanager
def processors(busy: bool) -> Iterator[None]:
    """Keeps one process for each core computing, if `busy`."""
    with contextlib.ExitStack() as stack:
        for _ in os.sched_getaffinity(0) if busy else ():
            loop = stack.enter_context(subprocess.Popen([sys.executable, "-c", "while True: pass"],
                                                        start_new_session=True))
            stack.callback(loop.kill)
        yield


def batches_of(cell: Cell, keys: list[str], rank: int) -> list[list[str]]:
    """Divides an epoch as PyTorch's DistributedSampler and DataLoader do."""
    order = random.Random(str(cell)).sample(keys, len(keys)) if cell.shuffled else keys
    share = order[rank::cell.readers]
    return [share[at:at + BATCH] for at in range(0, len(share), BATCH)]


def run_job(cell: Cell, store: GridStore, connect: Callable[[int], Reader], most: int | None) -> tuple[float, int]:
    """Runs a process for each rank, whose workers read at most `most` batches. Returns the seconds and the misses."""
    fork = multiprocessing.get_context("fork")
    ready, misses = fork.Barrier(cell.readers + 1), fork.RawArray("q", cell.readers * WORKERS)

    def run_rank(rank: int) -> None:
        batches = batches_of(cell, store.keys, rank)

        def work(worker: int) -> None:
            read = connect(rank)
            for batch in batches[worker::WORKERS][:most]:
                for key in batch:
                    misses[rank * WORKERS + worker] += not store.requested[store.numbers[key]]
                    if read(key) != content(store.numbers[key], store.sizes[key]):
                        raise machine.BenchError(f"rank {rank} has read wrong bytes of {key}")
                time.sleep(cell.pause_s)

        ready.wait()
        each(work, range(WORKERS))

    ranks = [fork.Process(target=run_rank, args=(rank,), daemon=True) for rank in range(cell.readers)]
    for process in ranks:
        process.start()
    with processors(cell.busy):
        ready.wait(MEETING_LIMIT_S)
        began = time.monotonic()
        for process in ranks:
            process.join()
        seconds = time.monotonic() - began
    if any(process.exitcode for process in ranks):
        raise machine.BenchError(f"a rank has failed: {cell}")
    return seconds, sum(misses)


def cached_epoch(cell: Cell, program: str) -> Epoch:
    with GridStore(cell.sizes(), cell.latency_s).serving() as store, cluster(program, store, cell.nodes) as mounts:
        each(lambda mount: sum(1 for _ in os.walk(mount)), mounts[:cell.readers])  # as a data set's constructor does
        seconds, misses = run_job(cell, store, lambda rank: lambda key: (mounts[rank] / key).read_bytes(), None)
        return Epoch(seconds, misses / cell.files, store.bytes_sent() / sum(store.sizes.values()))


def direct_seconds(cell: Cell) -> float:
    with GridStore(cell.sizes(), cell.latency_s).serving() as store:
        def connect(_: int) -> Reader:
            connection = http.client.HTTPConnection("127.0.0.1", store.port)

            def read(key: str) -> bytes:
                connection.request("GET", f"/{BUCKET}/{key}")
                return connection.getresponse().read()
            return read

        seconds, _ = run_job(cell, store, connect, DIRECT_BATCHES)
        return seconds * cell.files / (cell.readers * WORKERS * DIRECT_BATCHES * BATCH)
