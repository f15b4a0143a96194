# SPDX-License-Identifier: Apache-2.0
"""Jobs that share one cache directory, each at a mount point of its own."""

import json
import os
from pathlib import Path

import pytest
from servers.filterproxy import FilterProxy, Rejection
from support.data import make_bytes

CHUNK = 64 << 10
SIZES = {"data": 300_000, "other": 200_000, "out": 1000}
FILES = {f"{name}/{i}": make_bytes(size + i, f"{name}/{i}") for name, size in SIZES.items() for i in range(4)}
FILES["data/val/small"] = make_bytes(30_000, "small")


def size_of(name):
    return sum(len(content) for key, content in FILES.items() if key.startswith(name + "/"))


def stored_bytes(cache):
    """Returns the size of all backing files in a cache directory, each inode counted once."""
    inodes = {}
    for path in Path(cache).glob("*/objects/*/*"):
        try:
            inodes[path.stat().st_ino] = path.stat().st_size
        except FileNotFoundError:
            continue  # a temporary link
    return sum(inodes.values())


class Machine:
    """The store refuses reads to access keys that begin with "lister", and the operations in `refused` to all."""

    def __init__(self, zc, proxy, bucket):
        self.zc, self.proxy, self.url = zc, proxy, f"s3://{bucket}"
        _, self.cache = zc.place()
        self.downloaded = self.checks = 0
        self.refused, self.options = (), []
        proxy.filter, proxy.on_response = self.filter, self.count

    def filter(self, request):
        if request.operation in self.refused:
            return Rejection(400, "Broken")
        if request.operation in ("GetObject", "HeadObject") and "Credential=lister" in request.headers["Authorization"]:
            return Rejection(403, "AccessDenied")
        return None

    def count(self, request, status):
        """A read of one byte is a check of the credentials."""
        if request.operation == "GetObject" and status in (200, 206):
            size = int(request.response_headers["Content-Length"])
            with self.proxy.lock:
                self.checks += size == 1
                self.downloaded += size if size > 1 else 0

    def mount(self, names, *options, **kw):
        """`names` is a list of prefixes, or a string for a single source at the root."""
        sources = f"{self.url}/{names}" if isinstance(names, str) else [f"/{n}={self.url}/{n}" for n in names]
        chunks = [] if "--chunk-size" in options else ["--chunk-size", CHUNK]
        m = self.zc.mount(sources, *chunks, *self.options, *options, server=self.proxy, cache=self.cache,
                          **{"keep": True, **kw})
        m.root = names if isinstance(names, str) else "."
        return m

    def read(self, m, name="data"):
        """Reads all files of a prefix, and returns the bytes that the store has sent meanwhile."""
        before = self.downloaded
        for key, content in FILES.items():
            if key.startswith(name + "/"):
                assert m.read(os.path.relpath(key, m.root)) == content
        return self.downloaded - before

    def job(self, names, *options, reads="data", **kw):
        m = self.mount(names, *options, **kw)
        downloaded = self.read(m, reads)
        assert m.umount().returncode == 0
        return downloaded

    def command(self, *words):
        return self.zc.ok("cache", *words, "--cache-dir", self.cache).stdout

    def caches(self):
        return json.loads(self.command("list", "--json"))["caches"]


@pytest.fixture
def machine(zc, stores, new_bucket):
    server = stores.get("versitygw")
    with FilterProxy(server) as proxy:
        yield Machine(zc, proxy, new_bucket(server, FILES))
        for m in zc.mounts:
            if not m.over:
                m.umount()
