# SPDX-License-Identifier: Apache-2.0
"""The recordings of what releases have stored: their archives, their servers, and the files of their scenes.

upgrade/stored_data/README.md describes them."""

import contextlib
import json
import os
import subprocess
import time
from pathlib import Path

import pytest
from servers.filterproxy import FilterProxy
from servers.hub import Hub
from support.data import make_bytes
from support.global_locks import LEASES
from support.recorded_bucket import RecordedBucket

RECORDINGS = Path(__file__).parent.parent / "upgrade/stored_data"
# An endpoint is part of a source's identity, so it is the same in each run. free_port never chooses these ports.
S3_PORT, HUB_PORT = 9871, 9872
TAR = ["tar", "--xz", "--sparse", "--xattrs", "--xattrs-include=user.*", "--xattrs-include=trusted.*"]


def pattern(size, seed):
    """Returns bytes that compress well. Their period is a prime, so no chunk or page equals its neighbour."""
    return (make_bytes(251, seed) * (size // 251 + 1))[:size]


FILES = {"d/0": pattern(1000, 0), "d/1": pattern(70_000, 1), "empty": b"", "large": pattern(5 << 20, 2),
         "copy/large": pattern(5 << 20, 2)}
WRITTEN = {"new": pattern(5000, 3), "d/0": pattern(7000, 4), "long": pattern(9 << 20, 5)}
SUPERSEDED = {"saved": True, "d/0": True, "removed/f": True, "renamed/f": False, "d/1": False}  # by fragment
MODEL = "org/model"


def contents(mount, names=FILES):
    return {name: mount.read(name) for name in names}


class Scene:
    """The cache directory, the bucket and the other files of one recording, which lie in `top`."""

    def __init__(self, zc, bucket):
        self.zc, self.bucket, self.top = zc, bucket, Path(zc.work, "scene")
        self.cache, self.source = self.top / "cache", f"s3://{bucket.name}"
        self.objects = Path(bucket.proxy.upstream.data, bucket.name)  # versitygw shows these files' times
        self.cache.mkdir(parents=True)
        self.point = zc.place()[0]
        self.settings = {"server": bucket.proxy, "point": self.point, "cache": str(self.cache), "keep": True}

    def mount(self, *options):
        # The first two releases take no options from the environment.
        return self.zc.mount(self.source, "--free-space-ratio", "0", *options, **self.settings)

    def mount_model(self, hub):
        return self.zc.mount(f"hf://{MODEL}", "--prefetch", "off", **self.settings | {"server": hub})

    def save(self, archive):
        (self.top / "objects").mkdir()
        index = []
        for entry in self.bucket.client.list_objects_v2(Bucket=self.bucket.name).get("Contents", []):
            stored = self.bucket.client.get_object(Bucket=self.bucket.name, Key=entry["Key"])
            body = self.top / "objects" / str(len(index))
            body.write_bytes(stored["Body"].read())
            os.utime(body, ns=(0, (self.objects / entry["Key"]).stat().st_mtime_ns))
            index.append({"key": entry["Key"], "metadata": stored["Metadata"]})
        (self.top / "objects.json").write_text(json.dumps(index, indent=1), encoding="ascii")
        archive.parent.mkdir(exist_ok=True)
        subprocess.run([*TAR, "--create", "--sort=name", "--file", archive, "--directory", self.top, "."], check=True)

    def restore(self, archive):
        subprocess.run([*TAR, "--extract", "--no-same-owner", "--warning=no-timestamp", "--file", archive,
                        "--directory", self.top], check=True)
        index = self.top / "objects.json"
        for number, entry in enumerate(json.loads(index.read_bytes())):
            body = self.top / "objects" / str(number)
            self.bucket.put(entry["key"], body.read_bytes(), Metadata=entry["metadata"])
            if not entry["key"].startswith(LEASES):  # a lease has just been renewed
                os.utime(self.objects / entry["key"], ns=(0, body.stat().st_mtime_ns))
        # Recovery distrusts the unsynced files of an earlier boot, so the recording has ended just now.
        shift = time.time_ns() - index.stat().st_mtime_ns
        for path in self.cache.glob("*.staged/*"):
            was = path.lstat().st_mtime_ns
            os.utime(path, ns=(was + shift, was + shift), follow_symlinks=False)


@contextlib.contextmanager
def scene_of(zc, server, release, name):
    """Yields an empty Scene, whose bucket has the same name and endpoint in each run."""
    bucket, proxy = f"{name}-{release}".replace(".", "-"), FilterProxy(server)
    proxy.port, proxy.url = S3_PORT, f"http://127.0.0.1:{S3_PORT}"
    server.client().create_bucket(Bucket=bucket)
    with proxy:
        scene = Scene(zc, RecordedBucket(zc, server, bucket, proxy))
        yield scene
        scene.bucket.rejections.clear()
        zc.finish()


@pytest.fixture
def model_hub():
    """A Hub with one repository, at the same endpoint in each run."""
    hub = Hub()
    hub.port, hub.url = HUB_PORT, f"http://127.0.0.1:{HUB_PORT}"
    hub.link_base, hub.page_size = hub.url, 2
    hub.commit(MODEL, FILES)
    with hub:
        yield hub
