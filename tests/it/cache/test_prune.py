# SPDX-License-Identifier: Apache-2.0
"""Tests of unused kept caches: `zcache cache prune` removes them, and a mount warns if they leave it too little
space."""

import json
import os
import re
import shlex
import shutil
import subprocess

import pytest
from support.zcache import DEFAULT_FREE_SPACE_RATIO

pytestmark = pytest.mark.in_default


@pytest.fixture
def sources(work):
    made = []
    for i in range(4):
        path = os.path.join(work, f"source{i}")
        os.makedirs(path)
        with open(path + "/data", "wb") as f:
            f.write(os.urandom(8 << 20))
        made.append("file://" + path)
    return made


def age(folder, name, days):
    """Backdates a cache so that it appears to have been last used `days` days ago."""
    for entry in os.scandir(os.path.join(folder, name)):
        if entry.is_file():
            then = entry.stat().st_mtime - days * 86400
            os.utime(entry.path, (then, then))


def test_prune_removes_unused_caches_by_age_and_by_size(zc, sources):
    point, cache = zc.place()
    for source in sources[:3]:
        m = zc.mount(source, point=point, cache=cache, keep=True, size="64MiB")
        m.read("data")
        m.umount()

    def names():
        caches = json.loads(zc.ok("cache", "list", "--json", "--cache-dir", cache).stdout)["caches"]
        return {c["source"]: c["name"] for c in caches}

    def prune(*options):
        return zc.ok("cache", "prune", "--cache-dir", cache, *options).stdout

    all_names = names()
    assert set(all_names) == set(sources[:3])
    age(cache, all_names[sources[0]], 40)
    age(cache, all_names[sources[1]], 5)
    assert sources[0] in prune("--max-age", "30d", "--dry-run") and names() == all_names
    assert "nothing to remove" in prune("--max-age", "90d")
    used = zc.mount(sources[3], cache=cache, size="64MiB")
    used.read("data")
    prune("--max-age", "30d")
    assert set(names()) == set(sources[1:])
    prune("--max-size", "20MiB")  # the cache in use counts towards the limit; the older of the other two is removed
    assert set(names()) == set(sources[2:])
    prune("--max-size", "0")
    assert set(names()) == {sources[3]}
    zc.fails("cache", "prune", words="--max-age, --max-size or both", status=2)
    zc.fails("cache", "list", "--max-age", "1d", words="options of 'cache prune'", status=2)


@pytest.mark.needs("fuse")
def test_a_mount_suggests_prune_when_kept_caches_fill_the_disk(zc, work, sources):
    disk = os.path.join(work, "the user's disk")
    os.makedirs(disk)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=18m", "none", disk], check=True)
    try:
        point, _ = zc.place()
        m = zc.mount(sources[0], "--allow-tmpfs", point=point, cache=disk, keep=True, size="16MiB")
        m.read("data")
        m.umount()
        words = ["--allow-tmpfs", "--cache-dir", disk, sources[1], point]
        said = zc.ok("mount", *words, env=DEFAULT_FREE_SPACE_RATIO).stderr
        assert "1 unused cache of earlier mounts" in said and "cache prune" in said, said
        free = shutil.disk_usage(disk).free
        [advice] = re.findall("run: zcache (.*)", said)
        zc.ok(*shlex.split(advice))
        assert shutil.disk_usage(disk).free >= free + (8 << 20)
        zc.ok("umount", point)
    finally:
        subprocess.run(["umount", "-l", disk], check=True)
