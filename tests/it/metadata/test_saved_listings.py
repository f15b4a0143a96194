# SPDX-License-Identifier: Apache-2.0
"""Tests of the listings that a writable mount does without: those of directories that a recursive listing has
returned, and that of a directory which it has just created."""

import os
import re
import shutil
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from servers.writestore import WriteStore
from support.idle_clock import IdleClock
from support.loopback import Nodes
from support.zcache import settle, wait_for

SAMPLE = {"images/0": b"image", "masks/0": b"mask", "empty/": b"", "deep/er/0": b"deep"}


def samples(count):
    return {f"data/{number:03}/{name}": data for number in range(count) for name, data in SAMPLE.items()}


def names(top):
    """The size of each file, and None for each directory."""
    return {str(path.relative_to(top)): path.stat().st_size if path.is_file() else None
            for path in Path(top).rglob("*")}


class HoldingStore(WriteStore):
    """After hold(), keeps back the recursive listings that cover enough samples. They are made before the wait."""

    def __init__(self, objects):
        super().__init__(objects)
        self.wanted, self.held, self.released = None, [], threading.Event()

    def hold(self, wanted):
        self.wanted = wanted

    def listing(self, query):
        page = super().listing(query)
        complete = sorted(set(re.findall(r"<Key>(data/\d+)/", page.decode())))[:-1]
        if self.wanted and "delimiter" not in query and len(complete) >= self.wanted:
            self.held = self.held or complete
            self.released.wait(60)
        return page


CHANGES = [
    lambda d: (d / "images/new").write_bytes(b"new"),
    lambda d: (d / "images/0").write_bytes(b"of another size"),
    lambda d: (d / "images/0").rename(d / "masks/1"),
    lambda d: (d / "images/0").unlink(),
    lambda d: (d / "deep/er/0").unlink(),
    lambda d: (d / "deep/new").mkdir(),
    lambda d: (d / "images").rename(d / "empty"),
    lambda d: (d / "deep/er").rename(d / "masks/er"),
    lambda d: shutil.rmtree(d / "deep/er"),
]


def change_held_samples(store, mount, model):
    """Makes each change in a sample of its own, both through the mount and in a local model of the bucket."""
    for key, data in samples(60).items():
        (model / key).parent.mkdir(parents=True, exist_ok=True)
        if key.endswith("/"):
            (model / key).mkdir()
        else:
            (model / key).write_bytes(data)
    for sample, change in zip(store.held, CHANGES, strict=False):
        change(Path(mount, sample))
        change(model / sample)


def test_a_walk_costs_no_more_than_on_a_read_only_mount(zc):
    def listings_of_walk(*options):
        m = zc.mount("s3://bucket", "--metadata-ttl", "1h", *options, server=store)
        before = store.count(key="")
        assert sum(len(files) for _, _, files in os.walk(m)) == 600
        return store.count(key="") - before

    with WriteStore(samples(200)) as store:
        assert listings_of_walk("--writable") == listings_of_walk() < 30


@pytest.mark.parametrize("options", [(), pytest.param(("--write-back",), marks=pytest.mark.full)], ids="".join)
def test_a_held_page_undoes_no_change_of_this_mount(zc, tmp_path, options):
    """Only a background refresh lets the mount change a directory while a page for it is in flight."""
    clock = IdleClock()
    with HoldingStore(samples(60)) as store:
        m = zc.mount("s3://bucket", "--writable", "--metadata-ttl", "1h", *options, server=store,
                     env=clock.environment(zc.binary))
        names(m)
        store.hold(len(CHANGES))
        clock.skip(46 * 60)
        with clock:  # the request has a deadline
            os.listdir(m.join("data/030"))
            wait_for(lambda: store.held, 10)
            change_held_samples(store, m, tmp_path)
            store.released.set()
        settle([m])
        assert names(m) == names(tmp_path)
        m.umount().check_returncode()


@pytest.mark.parametrize("listed", [False, True], ids=["first", "again"])
@pytest.mark.usefixtures("idle_clock")
def test_a_held_page_hides_no_change_of_another_node(zc, tmp_path, listed):
    with HoldingStore(samples(60)) as store, ThreadPoolExecutor() as pool:
        reader, writer = nodes = [Nodes(zc).start(i, "s3://bucket", "--writable", "--metadata-ttl", "1h",
                                                  "--share-listings", "off", server=store) for i in (1, 2)]
        Nodes.meet(*nodes)
        names(writer)
        if listed:
            names(reader)
        store.hold(len(CHANGES))
        walk = pool.submit(lambda: zc.ok("refresh", reader.join("data")) if listed else list(os.walk(reader)))
        try:
            wait_for(lambda: store.held)
            change_held_samples(store, writer, tmp_path)
            emptied = {f"{path.relative_to(tmp_path)}/" for path in tmp_path.rglob("*/") if not os.listdir(path)}
            wait_for(lambda: emptied <= store.objects.keys(), message="the markers were not written")
        finally:
            store.released.set()
        walk.result()
        assert names(reader) == names(tmp_path)
        zc.finish()


@pytest.mark.usefixtures("idle_clock")
@pytest.mark.parametrize("options", [[], ["--write-back"]], ids=["default", "write-back"])
def test_mkdir_hides_no_file_of_another_client(zc, options):
    uses = {
        "stat": lambda path: os.path.exists(path),
        "open": lambda path: Path(path).read_bytes() == b"x",
        "listing": lambda path: os.listdir(os.path.dirname(path)) == ["checkpoint"],
        "exclusive-create": lambda path: pytest.raises(FileExistsError, open, path, "x"),
    }
    with WriteStore() as store:
        m = zc.mount("s3://bucket", "--writable", "--metadata-ttl", "1h", *options, server=store)
        os.listdir(m)
        for use, finds in uses.items():
            store.put(f"{use}-before/checkpoint", b"x")  # without a marker, so mkdir succeeds
            os.makedirs(m.join(f"{use}-before"), exist_ok=True)
            assert finds(m.join(f"{use}-before/checkpoint")), use

            os.mkdir(m.join(f"{use}-after"))
            store.put(f"{use}-after/checkpoint", b"x")
            assert finds(m.join(f"{use}-after/checkpoint")), use
        m.umount().check_returncode()


@pytest.mark.usefixtures("idle_clock")
def test_a_new_directory_costs_at_most_one_listing(zc):
    with WriteStore() as store:
        m = zc.mount("s3://bucket", "--writable", "--write-back", "--metadata-ttl", "1h", server=store)
        os.listdir(m)
        before = store.count(key="")
        for number in range(10):
            os.mkdir(m.join(str(number)))
            for name in "abc":
                Path(m, str(number), name).write_bytes(b"x")
        assert sum(map(bool, names(m).values())) == 30 and store.count(key="") - before <= 10
        m.umount().check_returncode()


@pytest.mark.usefixtures("idle_clock")
def test_a_new_directory_shows_the_file_of_another_node_at_once(zc):
    with WriteStore() as store:
        first, second = nodes = [Nodes(zc).start(i, "s3://bucket", "--writable", "--metadata-ttl", "1h", *options,
                                                 server=store) for i, options in ((1, ["--write-back"]), (2, []))]
        Nodes.meet(*nodes)
        os.listdir(first)
        os.mkdir(first.join("new"))
        Path(second, "new/theirs").write_bytes(b"x")
        assert first.read("new/theirs") == b"x"
        zc.finish()
