# SPDX-License-Identifier: Apache-2.0
"""A shuffled epoch of synchronous training with checkpoints, and the stores that it runs on.

The ranks are threads. Each has a loader that keeps PyTorch's default of two batches per worker ready. A step waits for
its batch, sleeps in place of the GPU, and ends with a barrier in place of the all-reduce."""

import collections
import contextlib
import dataclasses
import random
import threading
import time
from collections.abc import Callable, Iterator
from concurrent import futures
from pathlib import Path
from typing import Any

from servers import clouds, s3

RANKS, WORKERS, BATCH = 4, 2, 2
STEP_S = 0.15
CHECKPOINT_STEPS = 50  # which take longer than the store keeps an idle connection
SAMPLE_BYTES, SHARD_BYTES = 32 << 10, 1 << 20


def content(name: str, size: int) -> bytes:
    return random.Random(name).randbytes(size)


def samples(steps: int) -> dict[str, bytes]:
    names = (f"train/{number:05}.jpg" for number in range(steps * RANKS * BATCH))
    return {name: content(name, SAMPLE_BYTES) for name in names}


@dataclasses.dataclass
class Store:
    server: Any
    source: list[str]  # the last arguments of `zcache mount` before the mount point
    get: Callable[[str], bytes]


@contextlib.contextmanager
def store_with(kind: str, directory: str, files: dict[str, bytes]) -> Iterator[Store]:
    """Starts versitygw, fake-gcs-server or Azurite, for the kind "s3", "gcs" or "azure"."""
    if kind != "s3":
        with (clouds.FakeGcs if kind == "gcs" else clouds.Azurite)(directory) as emulator:
            bucket = emulator.bucket(files)
            yield Store(emulator, [bucket.url], bucket.get)
        return
    with s3.Versitygw(directory) as server, futures.ThreadPoolExecutor(8) as pool:
        client = server.client()
        client.create_bucket(Bucket="bucket")
        list(pool.map(lambda key: client.put_object(Bucket="bucket", Key=key, Body=files[key]), files))
        yield Store(server, ["--force-path-style", "s3://bucket"],
                    lambda key: client.get_object(Bucket="bucket", Key=key)["Body"].read())


class Epoch:
    """`run` raises the error of any call that fails. `files` are the result of `samples`."""

    def __init__(self, mount: Path, files: dict[str, bytes], name: str) -> None:
        self.mount, self.files, self.name = mount, files, name
        self.now: Callable[[], float] = time.monotonic
        self.sleep: Callable[[float], object] = time.sleep
        self.all_reduce = threading.Barrier(RANKS)
        self.read_seconds: list[float] = []
        self.saved: dict[str, bytes] = {}

    def load(self, batch: list[Path]) -> None:
        for path in batch:
            began = self.now()
            data = path.read_bytes()
            self.read_seconds.append(self.now() - began)
            if data != self.files[f"train/{path.name}"]:
                raise ValueError(f"{path} has wrong data")

    def save(self, step: int, rank: int) -> None:
        key = f"{self.name}-{step}-{rank}.pt"
        self.saved[key] = content(key, SHARD_BYTES)
        (self.mount / key).write_bytes(self.saved[key])

    def train(self, rank: int, paths: list[Path]) -> None:
        batches = [paths[at:at + BATCH] for at in range(0, len(paths), BATCH)]
        with futures.ThreadPoolExecutor(WORKERS) as loader:
            ready = collections.deque(loader.submit(self.load, batch) for batch in batches[:2 * WORKERS])
            for step in range(len(batches)):
                ready.popleft().result()
                if step + 2 * WORKERS < len(batches):
                    ready.append(loader.submit(self.load, batches[step + 2 * WORKERS]))
                self.sleep(STEP_S)
                self.all_reduce.wait()
                if (step + 1) % CHECKPOINT_STEPS == 0:
                    self.save(step + 1, rank)

    def run(self, seed: int) -> float:
        """Returns the seconds of the epoch, including the listing."""
        began = self.now()
        paths = sorted((self.mount / "train").iterdir())
        random.Random(seed).shuffle(paths)
        with futures.ThreadPoolExecutor(RANKS) as pool:
            ranks = [pool.submit(self.train, rank, paths[rank::RANKS]) for rank in range(RANKS)]
            try:
                for rank in futures.as_completed(ranks):
                    rank.result()
            finally:
                self.all_reduce.abort()
        return self.now() - began

    def is_stored(self, store: Store) -> bool:
        return all(store.get(key) == data for key, data in self.saved.items())
