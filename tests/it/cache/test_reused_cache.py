# SPDX-License-Identifier: Apache-2.0
"""Tests of a mount with --keep-cache that has no cache of its own, and reuses an idle kept cache."""

import glob
import json
import os
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from servers.filterproxy import FilterProxy, Rejection
from support.idle_clock import let_timers_run
from support.loopback import Nodes

pytestmark = [pytest.mark.in_default, pytest.mark.needs("fuse")]

FILES = {f"{name}/{i}": os.urandom(size) for name, size in (("data", 300_000), ("other", 200_000), ("out", 1000))
         for i in range(4)}


class Node:
    """One cache directory, in which each job has a new mount point."""

    def __init__(self, zc, proxy, bucket):
        self.zc, self.proxy, self.url = zc, proxy, f"s3://{bucket}"
        _, self.cache = zc.place()
        self.gets = []
        self.refused = ()
        proxy.filter = self.filter

    def filter(self, request):
        if request.operation == "GetObject":
            self.gets.append(request)
        return Rejection(400, "Broken") if request.operation in self.refused else None

    def mount(self, names, *options, **kw):
        """`names` is a list of sources, or a string for a single source at the root."""
        sources = f"{self.url}/{names}" if isinstance(names, str) else [f"/{n}={self.url}/{n}" for n in names]
        m = self.zc.mount(sources, *options, server=self.proxy, cache=self.cache, **{"keep": True, **kw})
        m.root = names if isinstance(names, str) else ""
        return m

    def read(self, m, name="data"):
        """Reads all files of a source, and returns whether any was downloaded."""
        before = len(self.gets)
        for key, content in FILES.items():
            if key.startswith(name + "/"):
                assert m.read(os.path.relpath(key, m.root or ".")) == content
        return len(self.gets) > before

    def job(self, names, *options, reads="data", **kw):
        m = self.mount(names, *options, **kw)
        downloaded = self.read(m, reads)
        m.keep = True  # other caches remain in any case
        assert m.umount().returncode == 0
        return downloaded

    def caches(self):
        return json.loads(self.zc.ok("cache", "list", "--json", "--cache-dir", self.cache).stdout)["caches"]


@pytest.fixture
def node(zc, stores, new_bucket):
    server = stores.get("versitygw")
    with FilterProxy(server) as proxy:
        yield Node(zc, proxy, new_bucket(server, FILES))


def test_successive_jobs_share_one_copy(node):
    jobs = "data", ["data", "out"], ["data", "out"], ["other", "data"], "data"
    assert [node.job(names) for names in jobs] == [True, False, False, False, False]
    assert len(node.caches()) == 1


def test_data_stays_reusable_after_a_job_without_its_source(node):
    m = node.mount(["data", "out"])
    assert node.read(m) and node.read(m, "out")
    m.umount()
    assert not node.job(["other", "out"], reads="out")
    assert not node.job("data")


def test_the_cache_with_the_most_data_is_chosen(node):
    mounts = {name: node.mount(name) for name in ("other", "data", "out")}
    for name, m in mounts.items():
        node.read(m, name)
        m.umount()
    assert not node.job(["out", "other", "data"])
    assert len(node.caches()) == 3


def test_a_killed_jobs_cache_is_reused(node):
    m = node.mount(["data", "out"], "--writable=/out")
    node.read(m)
    Path(m.join("out/saved")).write_bytes(b"saved")
    let_timers_run(1)  # the index commits its records
    m.kill()
    assert not node.job(["data", "out"])


def test_a_cache_in_use_is_left_to_its_mount(node):
    first = node.mount(["data", "out"])
    node.read(first)
    assert node.job(["data", "out"])
    assert not node.read(first)
    assert os.path.isdir(first.status()["cache"]["dir"])


def test_one_of_several_simultaneous_mounts_gets_the_cache(node):
    node.job("data")
    points = [node.zc.place()[0] for _ in range(4)]
    with ThreadPoolExecutor(4) as pool:
        mounts = list(pool.map(lambda point: node.mount(["data", "out"], point=point), points))
    assert sorted(node.read(m) for m in mounts) == [False, True, True, True]


# The options of the first mount, and the sources, options and settings of a second one that must leave its cache.
LEFT = {
    "named cache": (["--cache-name", "mine"], ["data"], [], {}),
    "named mount": ([], ["data"], ["--cache-name", "mine"], {}),
    "not kept": ([], ["data"], [], {"keep": False}),
    "other source": ([], ["other"], [], {}),
    "common source without data": ([], ["other", "out"], [], {}),
    "other scope": ([], ["data"], ["--cache-scope", "team"], {}),
    "other chunk size": ([], ["data"], ["--chunk-size", "1MiB"], {}),
    "smaller size": (["--chunk-size", "64KiB"], ["data"], ["--chunk-size", "64KiB"], {"size": "1MiB"}),
}


@pytest.mark.parametrize("case", LEFT)
def test_an_unsuitable_cache_is_left(node, case):
    own, names, options, settings = LEFT[case]
    point, _ = node.zc.place()
    node.job(["data", "out"], *own, point=point)
    [cache] = node.caches()
    assert node.job(names, *options, reads=names[0], **settings)
    assert cache["name"] in [c["name"] for c in node.caches()]
    assert not node.job(["data", "out"], *own, point=point)


SMALL = "--chunk-size", "64KiB"


def test_jobs_with_a_common_output_do_not_evict_each_others_data(node):
    """The cache fits either data set, but not both. Each job writes more than its data set, and evicts it."""
    def job(name):
        m = node.mount([name, "out"], "--writable=/out", *SMALL, size="1536KiB")
        for _ in range(12):
            Path(m.join("out/checkpoint")).write_bytes(os.urandom(120_000))
            node.zc.ok("free", m.join("out/checkpoint"))
        node.read(m, "out")
        downloaded = node.read(m, name)
        m.keep = True
        assert m.umount().returncode == 0
        return downloaded

    assert [job(name) for name in ("data", "other") * 2] == [True, True, False, False]


def test_a_mount_leaves_a_data_set_that_the_disk_cannot_hold_twice(node):
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=2200k,mode=700", "none", node.cache], check=True)
    try:
        options = "--allow-tmpfs", *SMALL
        first = node.mount(["data", "out"], *options)
        assert node.read(first) and node.read(first, "out")
        first.umount()
        service = node.mount("out", *options)
        assert not node.job(["data", "out"], *options, point=first.path)
        service.umount()
    finally:
        subprocess.run(["umount", "-l", node.cache], check=True)


def test_a_cache_is_left_while_it_has_pins(node):
    first = node.mount(["data", "out"])
    node.zc.ok("pin", first.join("data"))
    first.umount()
    second = node.mount(["data", "out"])
    assert node.read(second)
    again = node.mount(["data", "out"], point=first.path)
    assert not node.read(again)
    node.zc.ok("unpin", again.join("data"))
    again.umount()
    assert not node.job(["data", "out"])


def test_a_cache_is_left_while_it_has_unsent_files(node):
    options = "--writable=/out", "--write-back"
    first = node.mount(["data", "out"], *options)
    node.read(first)
    node.refused = "PutObject", "CreateMultipartUpload"
    Path(first.join("out/result")).write_bytes(b"result")
    first.kill()
    node.refused = ()
    [cache] = node.caches()
    assert node.job(["data", "out"], *options)
    assert cache["name"] in [c["name"] for c in node.caches()]
    node.zc.ok("umount", first.path)
    assert node.mount(["data", "out"], *options, point=first.path).umount().returncode == 0
    assert node.mount("out", "--cache-name", "check").read("result") == b"result"


def test_a_damaged_record_of_sizes_only_costs_a_download(node):
    node.job("data")
    [sizes] = glob.glob(node.cache + "/*/source.sizes")
    Path(sizes).write_bytes(b"x" * 37)
    assert node.job(["data", "out"])


@pytest.mark.parametrize("options", [(), ("--frozen",)], ids=["plain", "frozen"])
@pytest.mark.parametrize("start", ["reuses", "follows a kill during the reuse"])
def test_a_reused_cache_has_no_listings_even_in_an_outage(node, options, start):
    """A job with another cache has saved a file since the reused cache listed the directory."""
    writer = node.mount("data", "--writable", "--cache-name", "writer")
    first = node.mount(["data", "out"], *options)
    assert len(os.listdir(first.join("data"))) == 4
    node.read(first)
    directory = first.status()["cache"]["dir"]
    first.umount()
    Path(writer.join("new")).write_bytes(b"new")
    if start != "reuses":
        Path(directory, "reused").touch()
    m = node.mount(["data", "out"], *options, point=None if start == "reuses" else first.path)
    assert m.status()["cache"]["complete"] == 4
    node.refused = ("ListObjects",)
    with pytest.raises(OSError, match="Input/output"):
        os.listdir(m.join("data"))
    assert not glob.glob(node.cache + "/*/reused")


def test_the_node_id_follows_the_data(node):
    def node_id():
        m = node.mount(["data", "out"], "--bind", Nodes(node.zc).address(1))
        node.read(m)
        found = m.status()["cluster"]["id"]
        m.umount()
        return found

    assert node_id() == node_id()
