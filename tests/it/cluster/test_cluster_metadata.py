# SPDX-License-Identifier: Apache-2.0
"""Tests of the metadata that nodes share: relayed change notices and directory listings."""

import contextlib
import os
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from servers import hdfs, s3
from servers.filterproxy import FilterProxy, Rejection, Request
from support.idle_clock import IDLE_CLOCK
from support.loopback import Nodes
from support.zcache import Mount, Zcache, wait_for

pytestmark = [pytest.mark.usefixtures("idle_clock"), pytest.mark.waits]

FILES = {f"train/{label:02}/{i}": b"%d %d" % (label, i) for label in range(12) for i in range(2)}


class Bucket:
    """A bucket behind a proxy that accepts any access key. The key "guest" may not list train/."""

    def __init__(self, zc: Zcache, proxy: FilterProxy, name: str) -> None:
        self.nodes, self.proxy, self.name = Nodes(zc), proxy, name
        self.listed: list[str] = []  # the queries of listing requests
        proxy.filter = self.authorize

    def authorize(self, request: Request) -> Rejection | None:
        if request.operation == "ListObjects":
            self.listed.append(str(request.query))
        is_guest = "Credential=guest/" in request.headers["Authorization"]
        if is_guest and request.query.get("prefix", "").startswith("train/"):
            return Rejection(403, "AccessDenied")
        return None

    def mount(self, keys: list[str], *options: str) -> list[Mount]:
        """Starts one node for each access key."""
        mounts = [self.nodes.start(i, f"s3://{self.name}", "--metadata-ttl", "1h", "--prefetch", "off", *options,
                                   env={**self.proxy.env(), "AWS_ACCESS_KEY_ID": key})
                  for i, key in enumerate(keys, 1)]
        meet(mounts)
        self.listed.clear()
        return mounts


@pytest.fixture
def bucket(zc: Zcache, proxy: tuple[s3.FaultProxy, s3.Server], new_bucket: Callable[..., str]) -> Iterator[Bucket]:
    with FilterProxy(proxy[1]) as front:
        yield Bucket(zc, front, new_bucket(proxy[1], FILES))


def meet(mounts: list[Mount]) -> None:
    """Also lets the idle clock advance: a node rejects pages from before its mount, plus its request's travel time."""
    mounted = IDLE_CLOCK.now()
    Nodes.meet(*mounts)
    wait_for(lambda: IDLE_CLOCK.now() > mounted + 0.3, 120)


def walk(mount: Mount) -> set[str]:
    return {os.path.relpath(f"{top}/{name}", mount.path) for top, _, names in os.walk(mount.path) for name in names}


def listings(mounts: list[Mount]) -> int:
    return sum(mount.requests()["lists"] for mount in mounts)


def peer_counter(mount: Mount, name: str) -> int:
    return int(mount.status()["cluster"]["peer"][name])


@pytest.mark.parametrize(("mode", "other_key", "shares"), [("auto", "a", True), ("on", "b", True), ("off", "a", False)])
def test_no_page_is_listed_twice(bucket: Bucket, mode: str, other_key: str, shares: bool) -> None:
    first, second = bucket.mount(["a", other_key], "--share-listings", mode)
    assert walk(first) == walk(second) == set(FILES)
    assert (len(set(bucket.listed)) == len(bucket.listed)) == shares, bucket.listed
    assert {name: second.read(name) for name in FILES} == FILES


def test_names_do_not_reach_other_credentials(bucket: Bucket) -> None:
    member, guest = bucket.mount(["a", "guest"])
    assert walk(member) == set(FILES)
    with pytest.raises(PermissionError):
        os.listdir(guest.join("train"))
    assert peer_counter(guest, "listing_pages_in") == peer_counter(member, "listing_pages_in") == 0


def test_a_replaced_file_outdates_the_shared_listing(bucket: Bucket) -> None:
    first, second = bucket.mount(["a", "a"])
    walk(first)
    bucket.proxy.upstream.client().put_object(Bucket=bucket.name, Key="train/07/0", Body=b"replaced")
    with contextlib.suppress(OSError):  # this read finds that the listed version is gone
        second.read("train/07/0")
    assert second.read("train/07/0") == b"replaced"


@pytest.mark.full
def test_hdfs_listings_are_shared_on_request(zc: Zcache, hdfs_cluster: hdfs.Cluster) -> None:
    hdfs_cluster.mkdir("/shared-listings/a/b")
    first, second = mounts = [
        Nodes(zc).start(i, hdfs_cluster.url + "/shared-listings", "--share-listings", "on", "--metadata-ttl", "1h",
                        env=hdfs_cluster.env()) for i in (1, 2)]
    meet(mounts)
    assert os.listdir(first.join("a")) == ["b"]
    before = listings(mounts)
    assert os.listdir(second.join("a")) == ["b"]
    assert listings(mounts) == before
    assert os.stat(second.join("a/b")).st_mode == os.stat(first.join("a/b")).st_mode


def test_twelve_nodes_see_each_change_after_a_barrier(bucket: Bucket) -> None:
    writer, *readers = mounts = bucket.mount(["a"] * 12, "--writable")
    top = Path(writer.path)

    def expect(directory: str, sizes: dict[str, int]) -> None:
        for reader in readers:
            assert {path.name: path.stat().st_size for path in Path(reader.join(directory)).iterdir()} == sizes

    (top / "saving").mkdir()
    expect("saving", {})
    for size in (1, 2):
        (top / "metrics").write_bytes(b"m" * size)
        (top / "saving/model").write_bytes(b"w" * size)
        expect("saving", {"model": size})
    (top / "saving/model").rename(top / "saving/best")
    expect("saving", {"best": 2})
    (top / "saving").rename(top / "saved")
    expect("saved", {"best": 2})
    assert not any(os.path.exists(reader.join("saving/best")) for reader in readers)
    assert any(peer_counter(mount, "notices_relayed") for mount in mounts)
