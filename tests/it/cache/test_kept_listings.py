# SPDX-License-Identifier: Apache-2.0
"""Tests of the listings that --keep-cache stores for outages."""

import contextlib
import functools
import json
import os
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from servers.filterproxy import FilterProxy, Rejection
from support.differential.history import FAILED, History, observe
from support.filtered_bucket import Bucket
from support.gateway import Gateway
from support.releases import PREVIOUS, RELEASE_0_10, release_binary
from support.upgrade import upgrade


def test_a_kept_listing_does_not_undo_the_mounts_own_changes(zc, stores, new_bucket):
    """A change through /b during a failing listing of /a leaves /a without a listing in memory."""
    server = stores.get("versitygw")
    url = "s3://" + new_bucket(server, {"deleted": b"old", "kept": b"old"})
    listing, torn = threading.Event(), threading.Event()

    def fail_listing(request):
        if request.operation != "ListObjects" or request.query.get("max-keys") == "1":
            return None
        listing.set()
        torn.wait(60)
        return Rejection(400, "Broken")

    with FilterProxy(server) as proxy, ThreadPoolExecutor(1) as pool:
        proxy.lock = contextlib.nullcontext()  # the held listing must not hold the uploads
        m = zc.mount([f"/a={url}", f"/b={url}"], "--writable", server=proxy, keep=True)
        assert sorted(os.listdir(m.join("a"))) == ["deleted", "kept"]
        with open(m.join("b/second"), "wb", buffering=0) as second:
            with open(m.join("b/first"), "wb") as first, open(m.join("a/new"), "wb") as new:
                os.unlink(m.join("a/deleted"))
                for file in first, second, new:
                    file.write(b"new")
            proxy.filter = fail_listing
            failing = pool.submit(os.listdir, m.join("a"))
            assert listing.wait(60)
        torn.set()
        failing.exception()
        proxy.filter = lambda request: None
        assert set(os.listdir(m.join("a"))) - {"first", "second"} == {"kept", "new"}


@pytest.fixture
def bucket(zc, stores, new_bucket):
    server = stores.get("versitygw")
    with FilterProxy(server) as proxy:
        yield Bucket(zc, server, new_bucket(server, {"log": b"1", "other": b"old"}), proxy)


def lose_listing_in_outage(bucket, m, path="other"):
    """A read of a file that another client has replaced leaves the directory without a listing in memory."""
    bucket.put("other", b"replaced")
    bucket.proxy.filter = lambda request: Rejection(400, "Broken") if request.operation != "GetObject" else None
    with pytest.raises(OSError, match="Stale|Input/output"):
        m.read(path)


def test_a_kept_listing_replaces_one_that_is_lost_in_an_outage(zc, bucket):
    m = zc.mount(f"s3://{bucket.name}", "--metadata-ttl", "1h", "--prefetch", "off", server=bucket.proxy, keep=True)
    assert sorted(os.listdir(m.path)) == ["log", "other"]
    lose_listing_in_outage(bucket, m)
    assert sorted(os.listdir(m.path)) == ["log", "other"]


def test_a_writer_that_is_added_later_outdates_the_kept_listings_of_its_alias(zc, bucket):
    url = f"s3://{bucket.name}"
    m = zc.mount([f"/all={url}", f"/far=file://{zc.work}/logs"], "--writable=/far", "--metadata-ttl", "1h",
                 "--prefetch", "off", server=bucket.proxy, keep=True)
    assert sorted(os.listdir(m.join("all"))) == ["log", "other"]
    zc.ok("source", "add", "--writable", m.path, f"/run={url}/run")
    Path(m.join("run/new")).write_bytes(b"new")
    assert sorted(os.listdir(m.join("all"))) == ["log", "other", "run"]
    Path(m.join("run/new")).unlink()
    os.stat(m.join("all/other"))
    lose_listing_in_outage(bucket, m, "all/other")
    with pytest.raises(OSError, match="Input/output"):
        os.listdir(m.join("all"))


@pytest.mark.parametrize("mode, content", [("wb", b"2"), ("ab", b"12"), ("r+b", b"2")])
def test_a_kept_listing_does_not_restore_a_files_previous_version(bucket, mode, content):
    m = bucket.mount("--metadata-ttl", "1h", "--prefetch", "off", keep=True)
    assert sorted(os.listdir(m.path)) == ["log", "other"] and m.read("log") == b"1"
    with Path(m.join("log")).open(mode) as log:
        log.write(b"2")
    lose_listing_in_outage(bucket, m)
    with contextlib.suppress(OSError):
        os.listdir(m.path)
    bucket.proxy.filter = lambda request: None
    assert m.read("log") == content


TREE = dict.fromkeys(["data/image", "run/log", "run/best/deep/model", "run/next/deep/weights"], b"old")


def replace_directory(run):
    (run / "best").rename(run / "previous")
    (run / "next").rename(run / "best")


CHANGES = {
    "create": lambda run: (run / "new").write_bytes(b"new"),
    "overwrite": lambda run: (run / "log").write_bytes(b"new"),
    "truncate": lambda run: os.truncate(run / "log", 1),
    "unlink": lambda run: (run / "log").unlink(),
    "move": lambda run: (run / "log").rename(run / "best/log"),
    "replace_directory": replace_directory,
}


class UsedNode:
    """A node whose kept cache has the listings and files of TREE, and that has then mounted it with `options`."""

    def __init__(self, zc, bucket, options=("--writable",)):
        self.zc, self.bucket, self.history = zc, bucket, History()
        for key, data in TREE.items():
            bucket.put(key, data + key.encode())
        self.record()
        self.point, self.cache = zc.place()
        self.m = self.mount()
        assert self.faults(in_outage=False) == []
        if options:
            self.remount(*options)
            assert self.faults(in_outage=False) == []

    def mount(self, *options, keep=True, prefix=""):
        m = self.zc.mount(f"s3://{self.bucket.name}{prefix}", "--metadata-ttl", "1h", "--cache-name", "node", *options,
                          server=self.bucket.proxy, point=self.point, cache=self.cache, keep=keep)
        m.keep = True
        return m

    def remount(self, *options, **settings):
        assert self.m.umount().returncode == 0
        self.m = self.mount(*options, **settings)

    def record(self, node=None):
        keys = [item["Key"] for item in self.bucket.client.list_objects_v2(Bucket=self.bucket.name)["Contents"]]
        self.history.record({f"/{key}": self.bucket.get(key) for key in keys if not key.endswith("/")}, node)

    def change(self, name, run="run"):
        CHANGES[name](Path(self.m.join(run)))
        self.record(node=0)

    def faults(self, in_outage=True):
        self.bucket.proxy.filter = lambda request: Rejection(400, "Broken") if in_outage else None
        self.seen = observe(self.m.path, "")
        self.bucket.proxy.filter = lambda request: None
        return self.history.view_faults(self.seen, "", 0, in_outage)


@pytest.mark.parametrize("change", CHANGES)
def test_the_next_mount_has_no_listing_from_before_a_change(zc, bucket, change):
    node = UsedNode(zc, bucket)
    node.change(change)
    if change == "replace_directory":  # with a current listing of the parent, the job gets to those below it
        node.remount("--writable")
        os.listdir(node.m.join("run"))
    node.remount()
    assert node.faults() == []


def test_a_data_set_keeps_its_listings_beside_a_writable_source(zc, bucket):
    for key, data in TREE.items():
        bucket.put(key, data)
    url, (point, cache) = f"s3://{bucket.name}", zc.place()
    for in_outage in False, True:
        m = zc.mount([f"/data={url}/data", f"/out={url}/run"], "--frozen=/data", "--writable=/out", server=bucket.proxy,
                     point=point, cache=cache, keep=True)
        Path(m.join("out/log")).write_bytes(b"new")
        bucket.proxy.filter = lambda request, fails=in_outage: Rejection(400, "Broken") if fails else None
        assert observe(m.join("data"), "") == {"/image": b"old"}
        bucket.reject(None)
        assert m.umount().returncode == 0
    [record] = Path(cache).glob("*/listed.sources")
    [(location, since_ns)] = json.loads(record.read_text()).items()
    assert location.endswith(f" {url}/data") and since_ns == 0


@pytest.mark.parametrize("text", ["", "[]", '{"": "0"}', '{"": 0', None])
def test_a_damaged_record_of_sources_withholds_the_listings(zc, bucket, text):
    node = UsedNode(zc, bucket, options=())
    assert node.m.umount().returncode == 0
    [record] = Path(node.cache).glob("*/listed.sources")
    if text is not None:
        record.write_text(text)
    node.m = node.mount()
    assert node.faults() == [] and (FAILED in node.seen.values()) == (text is not None)


@pytest.mark.parametrize("options", [[], ["--writable"]], ids=["read-only", "writable"])
def test_the_listings_of_release_0_10_are_used_unless_its_cache_has_had_a_writer(zc, bucket, options):
    binary, zc.binary = zc.binary, release_binary(RELEASE_0_10)
    node = UsedNode(zc, bucket, options)
    if options:
        node.change("create")
    zc.binary = binary
    node.remount()
    assert node.faults() == [] and (FAILED in node.seen.values()) == bool(options)
    assert node.faults(in_outage=False) == []
    node.remount()
    assert node.faults() == [] and FAILED not in node.seen.values()


@pytest.mark.parametrize("options, settings, run", [
    pytest.param([], {"keep": False}, "run", id="without-keep-cache"),
    pytest.param(["--metadata-ttl", "0"], {}, "run", id="without-ttl"),
    pytest.param(["--write-back"], {}, "run", id="write-back"),
    pytest.param([], {"prefix": "/run"}, "", id="nested-source")])
def test_a_change_by_another_mount_of_the_cache_outdates_a_listing(zc, bucket, options, settings, run):
    node = UsedNode(zc, bucket)
    node.remount("--writable", *options, **settings)
    CHANGES["create"](Path(node.m.join(run)))
    node.remount()
    node.record(node=0)
    assert node.faults() == []


def test_a_save_outdates_a_listing_that_lacks_its_directory(zc, bucket):
    node = UsedNode(zc, bucket)
    bucket.put("later/readme", b"of another client")
    node.record()
    node.remount("--writable", keep=False)
    node.change("create", "later")
    node.remount()
    assert node.faults() == []


@pytest.mark.parametrize("change", [os.mkdir, os.rmdir, functools.partial(os.symlink, "log")],
                         ids=["mkdir", "rmdir", "symlink"])
def test_a_change_without_a_file_outdates_a_listing(zc, bucket, change):
    if change is os.rmdir:
        bucket.put("run/name/", b"")
    node = UsedNode(zc, bucket)
    change(node.m.join("run/name"))
    node.remount()
    assert node.faults() == [] and node.seen == {"": FAILED}


@pytest.mark.parametrize("key", ["run/log", "run/a/b/new"])
def test_an_upload_through_a_gateway_outdates_a_listing(zc, bucket, key):
    node = UsedNode(zc, bucket)
    assert node.m.umount().returncode == 0
    gateway = Gateway(zc, f"s3://{bucket.name}", "--writable", "--cache-name", "node", server=bucket.proxy,
                      cache=node.cache, keep=True, serve=True)
    gateway.client().put_object(Bucket="data", Key=key, Body=b"new")
    assert gateway.mount.umount().returncode == 0
    node.record(node=0)
    node.m = node.mount()
    assert node.faults() == []


@pytest.mark.parametrize("options", [[], ["--writable"]], ids=["read-only", "writable"])
def test_a_crash_outdates_the_listings_of_a_writable_source(zc, bucket, options):
    """The index may lack the last changes."""
    node = UsedNode(zc, bucket, options)
    node.remount(*options)
    node.m.kill()
    subprocess.run(["umount", "-l", node.point], check=True)
    node.m = node.mount()
    assert node.faults() == [] and (FAILED in node.seen.values()) == bool(options)


@pytest.mark.parametrize("release", [None, PREVIOUS])
def test_a_change_outdates_a_listing_across_an_upgrade(zc, bucket, release):
    binary = zc.binary
    zc.binary = release_binary(release) if release else binary
    node = UsedNode(zc, bucket)
    node.change("create")
    zc.binary = binary
    upgrade(node.m)
    node.remount()
    assert node.faults() == []


def test_a_listing_from_after_a_change_serves_the_next_mount(zc, bucket):
    node = UsedNode(zc, bucket)
    node.change("replace_directory")
    node.remount()
    assert node.faults(in_outage=False) == []
    node.remount()
    assert node.faults() == [] and FAILED not in node.seen.values()


@pytest.mark.parametrize("keep", [False, True])
def test_a_frozen_source_that_is_added_again_lists_again(zc, bucket, keep):
    source = f"/set=s3://{bucket.name}"
    m = zc.mount([source], "--frozen", server=bucket.proxy, keep=keep)
    assert sorted(os.listdir(m.join("set"))) == ["log", "other"] and m.read("set/log") == b"1"
    zc.ok("source", "remove", m.path, "/set")
    bucket.put("log", b"replaced")
    bucket.put("new", b"")
    zc.ok("source", "add", m.path, source)
    if not keep:  # like a new mount, it has no listing for an outage either
        bucket.reject("ListObjects", Rejection(400, "Broken"))
        with pytest.raises(OSError, match="Input/output"):
            os.listdir(m.join("set"))
        bucket.reject(None)
    assert sorted(os.listdir(m.join("set"))) == ["log", "new", "other"] and m.read("set/log") == b"replaced"
