# SPDX-License-Identifier: Apache-2.0
"""A bucket of any object store behind a proxy that stops a directory rename at a chosen request."""

import contextlib
import copy
import email.utils
import errno
import os
import pathlib
import re
import subprocess
import threading
import time
import urllib.parse
from concurrent.futures import ThreadPoolExecutor

import pytest
from servers import clouds
from servers.cloud_rules import rules_for
from support.tiers import on
from support.zcache import HANG_S, wait_for

LOCK = ".zcache-rename"
HOUR = 3600
# "#first" sorts before the lock object. Renames are held at the copy of "sub/last".
FILES = {"#first": b"1", "config": b"22", "sub/deep/early": b"333", "sub/last": b"4444", "weights": b"55555"}
CLOUDS = {"gcs": ("gcs", False), "azure": ("azure", False), "gcs-folders": ("gcs", True),
          "azure-folders": ("azure", True)}


def below(top, files=None):
    return {f"{top}/{name}": data for name, data in (FILES if files is None else files).items()}


def read_tree(top):
    """Returns {relative path: data}. Unlike os.walk, it raises the errors of listings."""
    files = {}
    for entry in list(os.scandir(top)):
        if entry.is_dir():
            files |= below(entry.name, read_tree(entry.path))
        else:
            files[entry.name] = pathlib.Path(entry.path).read_bytes()
    return files


def names_lock(request):
    return LOCK in request.path or LOCK.encode() in request.body


def is_poll(request):
    return request.command in ("GET", "HEAD") and request.route.endswith(LOCK)


def advance_date(headers, seconds):
    headers["date"] = email.utils.formatdate(time.time() + seconds, usegmt=True)


class OldLocks(clouds.Front):
    """A proxy for an S3 server, through which all locks seem an hour old."""

    def forward(self, request):
        status, headers, body = super().forward(request)
        if is_poll(request):
            advance_date(headers, HOUR)
        return status, headers, body


class HeldBucket(clouds.Front):
    """The kind "proof" drops the metadata of markers, so that a lock stays until the old keys are gone."""

    def __init__(self, zc, kind, request):
        self.zc, self.kind, self.pool = zc, kind, ThreadPoolExecutor(16)
        if kind in CLOUDS:
            cloud, folders = CLOUDS[kind]
            super().__init__(request.getfixturevalue("emulators").get(cloud))
            self.bucket = self.emulator.bucket({})
            self.source, self.env = self.bucket.url, self.emulator.env(self.port)
            self.store = rules_for(self, folders=folders)
        else:
            server = request.getfixturevalue("stores").get("versitygw" if kind == "proof" else kind)
            super().__init__(server)
            self.client, self.name = server.client(), request.getfixturevalue("new_bucket")(server)
            self.source, self.env = f"s3://{self.name}", server.env() | {"AWS_ENDPOINT_URL": self.url}
            self.store = self.forward
        self.service = self.serve
        self.requests = []
        self.held_requests = lambda _: False
        self.holding, self.released, self.drops_held = threading.Event(), threading.Event(), False
        self.lock_age = 0  # seconds by which the store's clock seems to be ahead when it reports a lock

    def serve(self, request):
        self.requests.append(copy.copy(request))  # the object serves all requests of its connection
        request.text = urllib.parse.unquote(request.path)
        if self.held_requests(request):
            self.holding.set()
            self.released.wait(HANG_S)
            if self.drops_held:
                raise ConnectionAbortedError
        status, headers, body = self.store(request)
        if is_poll(request):
            advance_date(headers, self.lock_age)
        if self.kind == "proof" and request.route.endswith("/"):
            headers = {name: value for name, value in headers.items() if not name.startswith("x-amz-meta-")}
        return status, headers, body

    def __enter__(self):
        return self.start()

    def __exit__(self, *_):
        self.released.set()
        self.pool.shutdown()
        try:
            self.zc.finish()  # while the store still runs
        finally:
            self.stop()

    def put(self, objects):
        if self.kind in CLOUDS:
            self.bucket.put(objects)
            if CLOUDS[self.kind][1]:
                self.store.add_parents(self.bucket.name, list(objects))
        else:
            list(self.pool.map(lambda key: self.client.put_object(Bucket=self.name, Key=key, Body=objects[key]),
                               objects))

    def files(self):
        if self.kind in CLOUDS:
            return {key: data for key, data in self.bucket.contents().items() if not key.endswith("/")}
        keys = [entry["Key"] for entry in self.client.list_objects_v2(Bucket=self.name).get("Contents", [])]
        return {key: self.client.get_object(Bucket=self.name, Key=key)["Body"].read()
                for key in keys if not key.endswith("/")}

    def mount(self, *options, path="", **settings):
        return self.zc.mount(self.source + path, *options, env=self.env, **settings)

    def hold(self, selects):
        """Holds the selected requests until release()."""
        self.holding.clear()
        self.released.clear()
        self.held_requests, self.drops_held = selects, False

    def hold_rename(self, mount, old="tmp", new="final", at="final/sub/last"):
        """Starts the rename, and returns its future once it has sent a write request that names the key `at`, and has
        copied all other keys."""
        self.hold(lambda request: request.command not in ("GET", "HEAD") and at in request.text)
        rename = self.pool.submit(os.rename, mount.join(old), mount.join(new))
        wait_for(lambda: self.holding.is_set() or rename.done())
        assert not rename.done(), rename.exception()
        wait_for(lambda: any(r["done"] == r["keys"] - 1 for r in mount.status()["sources"][0]["renames"]))
        return rename

    def release(self):
        self.held_requests = lambda _: False
        self.released.set()

    def lose_renamer(self):
        """Kills a mount in the middle of its rename, an hour ago. Returns that mount."""
        renamer = self.mount("--writable")
        rename = self.hold_rename(renamer)
        renamer.kill()
        assert isinstance(rename.exception(), OSError)
        self.drops_held, self.lock_age = True, HOUR
        self.release()
        return renamer

    def waiting(self, call, *arguments):
        """Starts a call, and returns its future once the store gets only polls of a lock. It must not end meanwhile."""
        start, future = len(self.requests), self.pool.submit(call, *arguments)
        wait_for(lambda: sum(map(is_poll, self.requests[start:][-4:])) == 4 or future.done())
        assert not future.done(), f"it did not wait: {future.exception() or future.result()}"
        return future

    def advised_commands(self):
        log = "".join(path.read_text("utf-8") for path in sorted(pathlib.Path(self.zc.logs).iterdir()))
        return re.findall(r"has made no progress .* the right to delete: (.*)", log)

    def follow_advice(self, env=None):
        """Runs the last command that a log suggests. The variables replace only the machine's directories."""
        directories = {"PATH": f"{os.path.dirname(self.zc.binary)}:{os.environ['PATH']}", "TMPDIR": self.zc.work,
                       "ZCACHE_CACHE_DIR": self.zc.place()[1]}
        result = subprocess.run(["bash", "-c", self.advised_commands()[-1]], capture_output=True, text=True,
                                env=self.zc.env | (env or self.env) | directories, timeout=HANG_S, check=False)
        assert result.returncode == 0, result.stderr


@contextlib.contextmanager
def fails_with_eio():
    with pytest.raises(OSError) as failure:
        yield
    assert failure.value.errno == errno.EIO


def stores_of(*kinds):
    """Runs a test on versitygw, and in the nightly tier on these kinds of HeldBucket."""
    cases = [on(kind, pytest.mark.nightly) for kind in kinds]
    return pytest.mark.parametrize("held", ["versitygw", *cases], indirect=True)


@pytest.fixture(name="held")
def held_bucket(zc, request):
    """A HeldBucket with FILES in the directory "tmp"."""
    with HeldBucket(zc, getattr(request, "param", "versitygw"), request) as bucket:
        bucket.put(below("tmp"))
        yield bucket
