# SPDX-License-Identifier: Apache-2.0
"""Symbolic links are cached like files, and the commands that manage the cache follow them."""

import json
import os
from pathlib import Path
from typing import Any

import pytest
from servers.filterproxy import Rejection
from support.loopback import Nodes
from support.pins import pins
from support.watched_bucket import WatchedBucket, watched_bucket  # noqa: F401
from support.zcache import Mount, Zcache, wait_for

OPTIONS = ["--metadata-ttl", "indefinite", "--prefetch", "off"]
BLOBS = {f"blobs/{i}": b"%d" % i * 10_000 for i in range(4)}
MODEL = BLOBS | {f"snapshots/a/{i}": f"../../blobs/{i}" for i in range(3)} | {"latest": "snapshots/a"}


def load(m: Mount) -> None:
    assert [m.read(f"latest/{i}") for i in range(3)] == list(BLOBS.values())[:3]


def usage(zc: Zcache, path: str, *options: str) -> Any:
    return json.loads(zc.ok("status", "--cached", "--json", *options, path).stdout)["paths"][0]


def test_a_link_is_downloaded_once(zc: Zcache, bucket: WatchedBucket) -> None:
    bucket.write(MODEL)
    m = zc.mount(bucket.url, *OPTIONS, "--writable", server=bucket, keep=True)
    bucket.take()
    load(m)
    assert len(bucket.take()) == 7 and m.status()["fetch"]["hits"] == 0
    os.symlink("blobs/1", m.join("new"))
    os.rename(m.join("new"), m.join("best"))
    assert m.umount().returncode == 0
    m = zc.mount(bucket.url, *OPTIONS, server=bucket, keep=True, point=m.path, cache=m.cache)
    load(m)
    assert m.read("best") == BLOBS["blobs/1"] and not bucket.take()


def test_a_full_cache_admits_links(zc: Zcache, bucket: WatchedBucket) -> None:
    files = {f"v/{i}": os.urandom(1 << 18) for i in range(48)}
    bucket.write(files | {"latest": "v"})
    m = zc.mount(bucket.url, *OPTIONS, server=bucket, size="8MiB")
    for directory in "v", "latest", "latest":
        assert [m.read(f"{directory}/{i}") for i in range(48)] == list(files.values())
    assert bucket.take().count("latest.rclonelink") <= 2


@pytest.mark.needs("root", "passthrough")
def test_warmed_links_resolve_in_the_kernel_view_without_the_daemon(zc: Zcache, bucket: WatchedBucket) -> None:
    bucket.write(MODEL)
    m = zc.mount(bucket.url, "--frozen", "--kernel-view=auto", server=bucket)
    m.warm()
    wait_for(lambda: m.status()["kernel_view"] == "on")
    assert sorted(os.listdir(m)) == ["blobs", "latest", "snapshots"]
    load(m)
    m.kill()
    load(m)


def test_commands_visit_each_target_once(zc: Zcache, bucket: WatchedBucket) -> None:
    m = zc.mount(bucket.url, *OPTIONS, server=bucket)
    point, everything = Path(m).name, ["t/d/x", "t/d/y", "t/f"]
    # directory -> (the targets of its links, the files that they reach, the reason for skipping one link)
    cases: dict[str, tuple[list[str], list[str], str]] = {
        "file": (["../t/f"], ["t/f"], ""),
        "twice": (["../t/f", ".././t//f", "0"], ["t/f"], ""),
        "inner-first": (["../t/d/x", "../t/d/", "../t"], everything, ""),
        "outer-first": (["../t", "../t/d", "../t/d/x"], everything, ""),
        "through-a-link": (["../hop/x"], ["t/d/x"], ""),
        "parent-of-a-target": (["../hop/../f"], ["t/f"], ""),
        "absolute": ([f"{m}/t/f", f"/..{m}/t/d/x"], ["t/d/x", "t/f"], ""),
        "out-and-back": ([f"../../{point}/t/f"], ["t/f"], ""),
        "cycle": ([".", "../cycle"], [], ""),
        "loop": (["0", "../t/f"], ["t/f"], "Too many levels"),
        "dangling": (["none"], [], "No such file"),
        "below-a-file": (["../t/f/"], [], "Not a directory"),
        "empty": ([""], [], "Invalid argument"),
        "long-name": (["x" * 300], [], "too long"),
        "above": (["../.."], [], "outside the mount"),
        "beside": ([f"{m}2/t/f"], [], "outside the mount"),
    }
    bucket.write({name: name.encode() for name in everything} | {"hop": "t/d"})
    bucket.write({f"{name}/{i}": target for name, case in cases.items() for i, target in enumerate(case[0])})
    for name, (links, reached, reason) in cases.items():
        warning = m.warm(name).stderr
        assert reason in warning and (f"{name}/0: " in warning) == bool(reason), name
        assert [key for key in bucket.take() if key in everything] == reached, name
        row = usage(zc, m.join(name))
        assert (row["files"], row["skipped_links"]) == (len(links) + len(reached), bool(reason)), name
        zc.ok("free", m.join("t"))

    assert "outside the mount" in m.warm("above/0").stderr
    for name, (links, _, reason) in cases.items():
        if reason:
            link = m.join(name, "0")
            assert reason in zc.ok("pin", link).stderr and pins(m)[f"/{name}/0"]["files"] == 1, name
            assert json.loads(zc.ok("status", "--json", link).stdout)["file"]["bytes"] == len(links[0]), name
            zc.ok("unpin", link)
    for command in "pin", "status":
        assert "above/0: the link's target is outside" in zc.ok(command, m.join("above")).stdout
    assert json.loads(zc.ok("status", "--json", m.join("hop/x")).stdout)["file"]["bytes"] == len("t/d/x")
    m.warm("hop")
    assert "freed 2 files" in zc.ok("free", m.join("hop")).stdout


@pytest.mark.parametrize("path", ["", "blobs", "blobs/0", "latest"])
def test_a_repeated_pin_succeeds_with_a_warning_in_an_outage(zc: Zcache, bucket: WatchedBucket, path: str) -> None:
    bucket.write(MODEL)
    m = zc.mount(bucket.url, *OPTIONS, server=bucket)
    assert not zc.ok("pin", m.join(path)).stderr
    bucket.filter = lambda _: Rejection(503, "ServiceUnavailable")
    assert "may lack new and changed files" in zc.ok("pin", m.join(path)).stderr
    assert m.read("blobs/0") == BLOBS["blobs/0"]


def test_an_unreadable_link_fails_a_pin_and_a_replaced_one_is_followed(zc: Zcache, bucket: WatchedBucket) -> None:
    bucket.write(MODEL)
    m = zc.mount(bucket.url, *OPTIONS, server=bucket)
    os.listdir(m)
    bucket.filter = lambda request: Rejection(403, "AccessDenied") if request.operation == "GetObject" else None
    zc.fails("pin", m.join("snapshots"), words="Permission denied")
    bucket.filter = lambda _: None
    bucket.write({"latest": "blobs/3"})  # the listed version is gone
    m.warm("latest")
    assert "blobs/3" in bucket.take()


def test_links_lead_into_other_sources_except_from_a_tenant(zc: Zcache, bucket: WatchedBucket) -> None:
    bucket.write(MODEL)
    m = zc.mount([f"/{name}={bucket.url}/{name}" for name in ("blobs", "snapshots")], *OPTIONS, server=bucket)
    zc.ok("source", "add", "--cache-scope", "tenant", m, f"/volume={bucket.url}/snapshots")
    assert usage(zc, m.join("snapshots"))["followed_links"] == usage(zc, m.join("volume"))["skipped_links"] == 3


@pytest.mark.usefixtures("idle_clock")
@pytest.mark.parametrize("count", [1, 2])
def test_a_pin_keeps_links_and_targets(zc: Zcache, bucket: WatchedBucket, count: int) -> None:
    bucket.write(MODEL)
    nodes = [Nodes(zc).start(i + 1, bucket.url, *OPTIONS, server=bucket) for i in range(count)]
    Nodes.meet(*nodes)
    m = nodes[0]
    zc.ok("pin", m.join("latest"))
    zc.ok("free", "--cluster", m)
    assert "blobs/3" not in bucket.take()
    load(nodes[-1])
    row = usage(zc, m.join("latest"), "--cluster")
    assert not bucket.take() and row["kept_bytes"] == row["bytes"] > 30_000

    bucket.write({"latest": "snapshots/b", "snapshots/b/0": "../../blobs/new", "blobs/new": b"new"})
    zc.ok("pin", m.join("latest"))
    assert "blobs/new" in bucket.take() and [pins(node)["/latest"]["files"] for node in nodes] == [3] * count


@pytest.mark.usefixtures("idle_clock")
def test_a_cluster_warms_more_targets_than_fit_in_a_request(zc: Zcache, work: str) -> None:
    for i in range(1030):
        for name, text in (f"blobs/{i}", str(i)), (f"links/{i}.rclonelink", f"../blobs/{i}"):
            path = Path(work, "source", name)
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)
    nodes = [Nodes(zc).start(i, f"file://{work}/source", *OPTIONS) for i in (1, 2)]
    Nodes.meet(*nodes)
    links = nodes[0].join("links")
    zc.ok("warm", "--cluster", links)
    assert usage(zc, links, "--cluster")["files"] == 2060
    wait_for(lambda: usage(zc, links, "--cluster")["cached_percent"] == 100)
