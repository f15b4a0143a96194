# SPDX-License-Identifier: Apache-2.0
"""Measurements of file systems against light_store.go, an S3 server over HTTPS that does no other work."""

import argparse
import contextlib
import dataclasses
import os
import pathlib
import ssl
import tempfile
import time
import urllib.request
from collections.abc import Callable, Iterator

from . import machine, rival
from .machine import s3
from .results import add_save_option

MIB = 1 << 20
COPIES_IN_MEMORY = 3  # in the application, and in the page caches of the mount and of its cache disk


class LightStore(s3.Server):
    name = "light_store"

    def __init__(self, work: str, data: pathlib.Path, latency_ms: int = 0, connection_rate: int = 0) -> None:
        super().__init__(os.path.join(work, "store"), tls=True)
        self.arguments = [f"-latency={latency_ms}ms", f"-rate={connection_rate}", f"{self.host}:{self.port}",
                          self.cert, self.key, data]
        machine.run(["go", "build", "-o", os.path.join(s3.BIN, self.name), "light_store.go"], cwd=machine.HERE,
                    env={**os.environ, "CGO_ENABLED": "0"})

    def command(self, binary: str) -> tuple[list[str], dict[str, str]]:
        return [binary, *self.arguments], {}

    def transferred(self) -> int:
        """Bytes of all downloads and uploads so far."""
        return self.counter("counters")

    def requests(self) -> int:
        return self.counter("requests")

    def counter(self, name: str) -> int:
        return sum(map(int, self.get(name).split()))

    def get(self, path: str) -> str:
        direct = urllib.request.build_opener(
            urllib.request.ProxyHandler({}),
            urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=self.ca)))
        with direct.open(f"{self.url}/{path}") as response:
            return response.read().decode()


@dataclasses.dataclass
class Sample:
    seconds: float
    cpu_seconds: float  # of the daemon
    transferred_mib: float


@dataclasses.dataclass
class FileSystem:
    store: s3.Server  # `measure` needs a LightStore
    path: pathlib.Path
    pid: int | None = None

    def counters(self) -> tuple[float, float]:
        return machine.cpu_seconds(self.pid) if self.pid else 0, self.store.transferred() / MIB

    def measure(self, work: Callable[[pathlib.Path], object], size: int) -> Sample:
        """Times `work`, which moves `size` bytes."""
        os.sync()
        machine.touch_memory(COPIES_IN_MEMORY * size)
        before, began = self.counters(), time.monotonic()
        work(self.path)
        return Sample(time.monotonic() - began, *(end - start for start, end in zip(before, self.counters())))


def zcache_command(program: str, cache: str, cache_mib: int) -> list[str]:
    return [program, "mount", "--foreground", "--log-level", "error", "--force-path-style", "--cache-dir", cache,
            "--cache-size", f"{cache_mib}MiB"]


@contextlib.contextmanager
def zcache(program: str, store: s3.Server, cache_mib: int, writable: bool, *options: str) -> Iterator[FileSystem]:
    with tempfile.TemporaryDirectory(dir=store.folder) as cache:
        command = [*zcache_command(program, cache, cache_mib), *["--writable"] * writable, *options, "s3://bucket"]
        with rival.daemon(command, store.folder, **store.env()) as (path, pid):
            yield FileSystem(store, pathlib.Path(path), pid)
            machine.run([program, "umount", path])


@contextlib.contextmanager
def mountpoint(store: s3.Server, cache_mib: int = 0, frozen: bool = False, **variables: str) -> Iterator[FileSystem]:
    """mountpoint-s3 with the metadata TTL that zcache would have, and with a disk cache if it is given a size.
    `variables` are further settings of the wrapper."""
    with tempfile.TemporaryDirectory(dir=store.folder) as cache:
        command = [rival.build_mountpoint(), store.url, "10", "8192", "s3://bucket"]
        caching = {"CACHE": cache, "MAX_CACHE_SIZE": str(cache_mib)} if cache_mib else {}
        ttl = "indefinite" if frozen else "60"
        variables |= caching | store.env()
        with rival.daemon(command, store.folder, METADATA_TTL=ttl, **variables) as (path, pid):
            yield FileSystem(store, pathlib.Path(path), pid)


@contextlib.contextmanager
def other_rival(mount: Callable, store: LightStore, cache_mib: int) -> Iterator[FileSystem]:
    """`mount` is rival.rclone or rival.s3fs."""
    with mount(store.url, "bucket", store.folder, cache_mib, store.ca) as path:
        yield FileSystem(store, pathlib.Path(path))


def generated(name: str, generate: Callable[[pathlib.Path], None]) -> pathlib.Path:
    """Returns a directory of data that is kept between runs."""
    path = pathlib.Path(s3.CACHE, "bench", name)
    if not path.exists():
        path.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=path.parent) as work:
            incomplete = pathlib.Path(work, name)
            incomplete.mkdir()
            generate(incomplete)
            incomplete.rename(path)
    return path


def parser(description: str, mib: int = 2048, quick_mib: int = 128) -> argparse.ArgumentParser:
    options = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    options.add_argument("--runs", type=int, default=3, help="rounds (%(default)s)")
    options.add_argument("--max-runs", type=int, default=0, metavar="N",
                         help="add rounds, up to N in all, until the baseline agrees with itself within a tenth")
    options.add_argument("--mib", type=int, default=mib, help="size of the data (%(default)s)")
    options.add_argument("--quick", action="store_const", dest="mib", const=quick_mib,
                         help="little data: shows only that the benchmark works")
    options.add_argument("--zcache", default=os.path.join(os.path.dirname(machine.TESTS), "build", "zcache"))
    options.add_argument("--scratch", default=os.environ.get("TMPDIR") or "/var/tmp", help="directory for the caches")
    add_save_option(options)
    return options
