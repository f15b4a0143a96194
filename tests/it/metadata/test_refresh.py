# SPDX-License-Identifier: Apache-2.0
"""Tests of `zcache refresh`, and of the background refresh of listed directories."""

import os
import re
import threading
import time
from pathlib import Path
from typing import Any

import pytest
from servers.filterproxy import Rejection, Request
from servers.oddstore import OddStore
from support.loopback import Nodes
from support.pins import pins
from support.upgrade import upgrade
from support.versions import DAY, Versions, stamp
from support.watched_bucket import WatchedBucket, watched_bucket  # noqa: F401
from support.zcache import Mount, Zcache, wait_for

OPTIONS = ["--metadata-ttl", "indefinite", "--prefetch", "off"]
BEFORE = {"d/same": b"same", "d/replaced": b"old", "d/deleted": b"1", "d/gone/f": b"2", "d/to-directory": b"3",
          "d/to-file/f": b"4", "d/to-link": b"5", "d/link": "same", "d/a/b/f": b"6", "other/f": b"7"}
CHANGES = {"d/replaced": b"new", "d/deleted": None, "d/gone/f": None, "d/to-directory": None, "d/to-directory/f": b"8",
           "d/to-file/f": None, "d/to-file": b"9", "d/to-link": None, "d/to-link.rclonelink": b"same",
           "d/link": "replaced", "d/added": b"10", "d/new/f": b"11", "d/a/b/added": b"12"}
DIRECTORY = "directory"
AFTER = BEFORE | CHANGES | {"d/gone": None, "d/to-directory": DIRECTORY, "d/to-link": b"same", "d/link": b"new"}


def observe(m: Mount) -> dict[str, Any]:
    """Accesses each name without a listing, which would update the kernel's entries."""
    def content(path: Path) -> Any:
        if path.is_dir():
            return DIRECTORY
        return path.read_bytes() if path.exists() else None

    return {name: content(Path(m, name)) for name in AFTER}


@pytest.mark.parametrize("mode", ["listed", "looked-up", "writable", "two-sources"])
def test_every_remote_change_appears_after_a_refresh(zc: Zcache, bucket: WatchedBucket, mode: str) -> None:
    bucket.write(BEFORE)
    several = mode == "two-sources"
    sources = [f"/{name}={bucket.url}/{name}" for name in ("d", "other")] if several else bucket.url
    m = zc.mount(sources, *OPTIONS, *["--writable"] * (mode == "writable"), server=bucket)
    if mode != "looked-up":
        list(os.walk(m))
    before = observe(m)
    with open(m.join("d/replaced"), "rb") as reader:
        bucket.write(CHANGES)
        assert observe(m)["d/added"] is before["d/added"] is None
        bucket.take()
        zc.ok("refresh", m if several else m.join("d"))
        assert observe(m) == AFTER and reader.read() == b"old"
    assert not {"d/same", "d/a/b/f", "other/f"} & set(bucket.take())
    assert sorted(os.listdir(m.join("d/a/b"))) == ["added", "f"]


def test_refresh_updates_arguments_that_were_added_replaced_or_deleted(zc: Zcache, bucket: WatchedBucket) -> None:
    bucket.write(BEFORE | {"latest": "d"})
    m = zc.mount(bucket.url, *OPTIONS, "--writable", server=bucket)
    list(os.walk(m))
    observe(m)
    bucket.write(CHANGES | {"latest": "v2", "v2/deep/f": b"v2", "other/unseen": b""})
    with open(m.join("d/log"), "wb", buffering=0) as log:
        log.write(b"local")
        bucket.take()
        zc.fails("refresh", *map(m.join, ["d/gone", "d/new/f", "d/replaced", "latest"]), words="/d/gone: No such file")
        assert "v2/deep/" not in bucket.take("ListObjects") and m.read("d/log") == b"local"
    assert [m.read(name) for name in ("d/new/f", "d/replaced", "latest/deep/f")] == [b"11", b"new", b"v2"]
    assert not os.path.exists(m.join("d/gone")) and os.listdir(m.join("other")) == ["f"]
    assert m.read("d/log") == b"local" and "d/log" not in bucket.take()


@pytest.mark.usefixtures("idle_clock")
def test_refresh_fails_and_keeps_cached_files_if_the_store_fails(zc: Zcache, bucket: WatchedBucket) -> None:
    bucket.write(BEFORE)
    m = zc.serve(bucket.url, *OPTIONS, "--read-timeout", "1s", server=bucket)
    zc.ok("warm", m)
    bucket.write(CHANGES)
    bucket.filter = lambda _: Rejection(403, "AccessDenied")
    zc.fails("refresh", m, words="Permission denied")
    bucket.filter = lambda _: Rejection(500, "InternalError")
    zc.fails("refresh", f"{m}/d", words="unreachable")
    assert m.read("d/same") == b"same"
    bucket.filter = lambda _: None
    zc.ok("refresh", f"{m}/d")
    assert m.read("d/replaced") == b"new"


def test_refresh_refuses_bad_arguments_and_immutable_sources(zc: Zcache, bucket: WatchedBucket, work: str) -> None:
    bucket.write({"f": b"f"})
    m = zc.mount(bucket.url, server=bucket)
    zc.fails("refresh", status=2)
    zc.fails("refresh", "--cluster", m, words="--join")
    zc.ok("snapshot", "save", f"{work}/snapshot", m)
    for options in (["--frozen"], ["--frozen", "--kernel-view", "auto"], ["--kernel-view", "on", *OPTIONS],
                    ["--snapshot", f"{work}/snapshot"]):
        m = zc.mount(bucket.url, *options, server=bucket)
        zc.fails("refresh", m.join("f"), words=[options[0], "mount again"], status=1)
        for _ in range(2):
            zc.ok("pin", m)
    with Versions() as store:
        store.write("f", DAY, b"f")
        zc.fails("refresh", zc.mount("s3://data", "--version-at", stamp(DAY + 1), server=store), words="--version-at")


@pytest.mark.usefixtures("idle_clock")
def test_refresh_reaches_other_nodes_only_with_the_cluster_option(zc: Zcache, bucket: WatchedBucket) -> None:
    bucket.write(BEFORE)
    a, b = (Nodes(zc).start(i, bucket.url, *OPTIONS, server=bucket) for i in (1, 2))
    moved = Nodes(zc).start(3, [f"/at={bucket.url}"], *OPTIONS, server=bucket)
    Nodes.meet(a, b, moved)
    for m in a, b, moved:
        list(os.walk(m))
    before = observe(b)
    bucket.write(CHANGES)
    zc.ok("refresh", a.join("d"))
    assert observe(a) == AFTER and observe(b) == before
    zc.ok("refresh", "--cluster", a.join("d"))
    assert observe(b) == AFTER and moved.read("at/d/a/b/added") == b"12"

    zc.ok("pin", a.join("other"))
    bucket.write({f"other/new/{i}": b"new %d" % i for i in range(8)})
    zc.ok("pin", a.join("other"))
    assert {f"other/new/{i}" for i in range(8)} <= set(bucket.take()) and pins(b)["/other"]["files"] == 9

    frozen = Nodes(zc).start(4, bucket.url, "--frozen", server=bucket)
    Nodes.meet(a, b, moved, frozen)
    zc.fails("refresh", "--cluster", a, words="node n4: .*--frozen")
    bucket.write({"late": b"late"})
    frozen.kill()
    zc.fails("refresh", "--cluster", a, words="node n4: .*try again")
    assert b.read("late") == b"late"


@pytest.mark.usefixtures("idle_clock")
def test_a_listed_directory_is_refreshed_in_the_background(zc: Zcache, bucket: WatchedBucket) -> None:
    bucket.write({"old": b""})
    m = zc.mount(bucket.url, "--metadata-ttl", "12", server=bucket)
    held, release = threading.Event(), threading.Event()

    def hold(request: Request) -> None:
        if "delimiter" in request.query and request.query.get("max-keys") != "1":
            held.set()
            release.wait(60)
            release.set()

    assert os.listdir(m) == ["old"]
    bucket.write({"new": b""})
    bucket.filter = hold
    wait_for(lambda: os.listdir(m) and held.is_set(), 600, 0.2)
    assert os.listdir(m) == ["old"] and not release.is_set() and "could not be renewed" not in zc.log_tail()
    release.set()
    wait_for(lambda: "new" in os.listdir(m))


def test_warm_reports_the_true_age_of_listings(zc):
    """A recursive listing of `train` claims its sibling `val`, and leaves it to a listing of its own."""
    keys = [f"ds/{split}/{c}/{i}" for split, n in (("train", 180), ("val", 20)) for c in range(10) for i in range(n)]
    with OddStore(dict.fromkeys(keys, b"x")) as store:
        began = time.monotonic()
        m = zc.mount("s3://bucket", "--metadata-ttl", "1h", server=store)
        warnings = [zc.run("warm", m.join("ds/val")).stderr]
        assert list(Path(m.join("ds/val")).rglob("*"))
        upgrade(m)
        warnings.append(zc.run("warm", m.join("ds/val")).stderr)
    ages = re.findall(r"listings up to ([0-9:]+) old", "".join(warnings))
    seconds = [sum(int(part) * 60 ** i for i, part in enumerate(age.split(":")[::-1])) for age in ages]
    assert seconds and max(seconds) <= time.monotonic() - began + 2, warnings
