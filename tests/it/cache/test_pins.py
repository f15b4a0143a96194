# SPDX-License-Identifier: Apache-2.0
"""Tests of `zcache pin` and `zcache unpin` on one node."""

import contextlib
import errno
import os
import shutil
import threading
from pathlib import Path

import pytest
from support.pins import FILE, MIB, DataSets, flush, pins, wait_for_pin
from support.upgrade import upgrade
from support.zcache import wait_for


@pytest.fixture
def store():
    with DataSets(train=6, train2=3, other=12) as server:
        yield server


def start(zc, store, serve=False, size="10MiB", **kw):
    return (zc.serve if serve else zc.mount)("s3://data", "--prefetch", "off", server=store, size=size, **kw)


@pytest.mark.parametrize("serve", [False, True], ids=["mount", "server"])
def test_a_pin_survives_other_traffic_until_it_is_removed(zc, store, serve):
    m = start(zc, store, serve)
    store.read(m, "other")
    assert "/train: complete" in zc.ok("pin", f"{m}/train").stdout
    assert "(100.0%); 48 files, 1 replica" in zc.ok("status", m).stdout
    for _ in range(3):
        store.read(m, "other")
    flush(zc, m)
    assert "48 left, because they are pinned" in zc.ok("free", f"{m}/train").stdout
    assert store.read(m, "train") == 0 and store.gets("train") == 48

    zc.ok("unpin", f"{m}/train")
    assert not pins(m) and m.status()["cache"]["pinned_bytes"] == 0
    zc.ok("pin", f"{m}/train2", *(f"{m}/other/{i}" for i in range(32)))
    assert store.read(m, "train") > 0


def test_refusals_change_nothing(zc, store):
    m = start(zc, store)
    zc.ok("pin", m.join("train"))
    for words, message, status in [
        (["pin", m.join("train2")], "short of 1.0 MiB", 1),
        (["pin", m.join("train2/0"), m.join("other")], "short of 10.1 MiB", 1),
        (["pin", m], "short of 13.0 MiB", 1),
        (["pin", m.join("train2/0"), m.join("missing")], "No such file", 1),
        (["pin", "--replicas", "2", m.join("train")], "exceeds the number of nodes", 1),
        (["pin", "--replicas", "0", m.join("train")], "--replicas", 2),
        (["pin"], "takes PATHs", 2),
        (["unpin", m.join("train"), m.join("train/0")], "/train/0 is not a pin", 1),
    ]:
        zc.fails(*words, words=[message], status=status)
        assert {path: pin["replicas"] for path, pin in pins(m).items()} == {"/train": 1}
    assert store.sent == 6 * MIB


def test_too_many_pins_are_refused(zc, tmp_path):
    names = [str(number) for number in range(257)]
    for name in names:
        (tmp_path / name).touch()
    m = zc.mount(f"file://{tmp_path}")
    zc.fails("pin", *map(m.join, names), words=["can have 256 pins"], status=1)
    assert not pins(m)


def test_overlapping_pins_share_their_space(zc, store):
    m = start(zc, store)
    zc.ok("pin", *(m.join(f"train/{i}") for i in range(24)))
    for _ in range(2):
        zc.ok("pin", m.join("train"))
    assert m.status()["cache"]["pinned_bytes"] == 6 * MIB
    zc.ok("unpin", m.join("train"))
    assert m.status()["cache"]["pinned_bytes"] == 3 * MIB


@pytest.mark.parametrize("event", ["restart", "upgrade", "kill", "damaged list", "store outage"])
def test_a_pin_lasts_as_long_as_the_cache(zc, store, event):
    m = start(zc, store, keep=event != "upgrade")
    zc.ok("pin", m.join("train"), m.join("train2/0"))
    zc.ok("unpin", m.join("train2/0"))
    directory = m.status()["cache"]["dir"]
    if event == "upgrade":
        upgrade(m)
    else:
        m.kill() if event == "kill" else m.umount()
        if event == "damaged list":
            Path(directory, "pins.pieces").write_bytes(b"\xff" * 1000)
        store.denied = {"train/"} if event == "store outage" else set()
        m = zc.mount("s3://data", "--metadata-ttl", "0", server=store, size="10MiB", keep=True, point=m.path,
                     cache=m.cache)
    wait_for_pin(m, "/train", state="failed" if store.denied else "complete", cached_bytes=6 * MIB)
    assert list(pins(m)) == ["/train"]
    zc.run("free", m)
    store.denied = set()
    wait_for_pin(m, "/train", state="complete")
    assert store.read(m, "train") == 0
    assert event == "kill" or store.gets("train") == 48  # a kill loses the last records of the index


@pytest.mark.parametrize("event", ["restart", "upgrade", "unpin"])
def test_an_event_during_the_download(zc, store, event):
    m = start(zc, store, keep=True)
    gate = store.gates["train/7"] = threading.Event()
    try:
        zc.ok("pin", "--no-wait", m.join("train"))
        wait_for_pin(m, "/train", state="filling", cached_bytes=6 * MIB - FILE)
        if event == "upgrade":
            upgrade(m)
        elif event == "restart":
            m.umount()
            m = start(zc, store, keep=True, point=m.path, cache=m.cache)
        else:
            zc.ok("unpin", m.join("train"))
            assert m.status()["cache"]["pinned_bytes"] == 0
            zc.ok("pin", "--no-wait", m.join("train"))
    finally:
        gate.set()
    wait_for_pin(m, "/train", state="complete", cached_bytes=6 * MIB)


def test_the_newest_pin_gives_way_in_a_smaller_cache(zc, store):
    m = start(zc, store, size="20MiB", keep=True)
    zc.ok("pin", m.join("train"))
    zc.ok("pin", m.join("train2"))
    m.umount()
    m = start(zc, store, keep=True, point=m.path, cache=m.cache)
    wait_for_pin(m, "/train2", state="failed", cached_bytes=2 * MIB)
    assert pins(m)["/train"]["state"] == "complete"
    text = zc.ok("status", m).stdout
    assert "DEGRADED: the pin of /train2" in text and "short of 1.0 MiB" in text


def test_a_failed_download_is_reported_and_retried(zc, store):
    m = start(zc, store)
    store.denied = {"train/7"}
    result = zc.run("pin", m.join("train"))
    assert result.returncode == 1 and "train/7: read access is denied" in result.stdout
    zc.ok("pin", "--no-wait", m.join("train"))
    wait_for_pin(m, "/train", state="failed", cached_bytes=6 * MIB - FILE)
    store.denied = set()
    wait_for_pin(m, "/train", state="complete", cached_bytes=6 * MIB)


@pytest.mark.sanitized
def test_writes_keep_their_space_and_pins_follow_changes(zc, work):
    Path(work, "data/train").mkdir(parents=True)
    sizes = {**{f"train/{i}": 4 * MIB for i in range(8)}, **{f"open{i}": MIB for i in range(7)}}
    for name, size in sizes.items():
        Path(work, "data", name).write_bytes(os.urandom(size))
    m = zc.mount(f"file://{work}/data", "--writable", size="40MiB")
    zc.ok("pin", m.join("train"))
    m.warm()
    data = os.urandom(3 * MIB)
    with contextlib.ExitStack() as stack:
        for name in sizes:
            stack.enter_context(open(m.join(name), "rb")).read(1)
        Path(m.join("checkpoint")).write_bytes(data)
    assert Path(work, "data/checkpoint").read_bytes() == data
    assert "100.0%" in zc.ok("status", "--cached", m.join("train")).stdout

    os.rename(m.join("checkpoint"), m.join("train/0"))
    wait_for_pin(m, "/train", state="complete", cached_bytes=31 * MIB)
    shutil.rmtree(m.join("train"))
    zc.ok("unpin", m.join("train"))
    assert not pins(m)


def test_writes_see_a_cache_of_the_remaining_size(zc, work):
    Path(work, "data").mkdir()
    for name in "ab":
        Path(work, "data", name).write_bytes(os.urandom(32 * MIB))
    m = zc.mount(f"file://{work}/data", "--writable", size="80MiB")
    data = os.urandom(60 * MIB)
    zc.ok("pin", m.join("a"))
    Path(m.join("streamed")).write_bytes(data)
    assert Path(work, "data/streamed").read_bytes() == data

    zc.ok("pin", m.join("b"))
    with open(m.join("refused"), "wb") as f, pytest.raises(OSError) as refusal:
        os.unlink(f.name)  # no part of it can be uploaded
        for _ in range(7):  # the sixth write is short
            os.write(f.fileno(), data[:3 * MIB])
    assert refusal.value.errno in (errno.EFBIG, errno.ENOSPC)
    assert "the cache has 16.0 MiB besides its pins" in zc.log_tail()
    assert "100.0%" in zc.ok("status", "--cached", m.join("a"), m.join("b")).stdout.splitlines()[-1]


def test_a_removed_source_releases_its_space(zc, store):
    m = zc.mount(["/a=s3://data/train", "/b/c=s3://data/train2"], server=store)
    zc.ok("pin", m)
    assert sorted(pins(m)) == ["/a", "/b/c"]
    zc.ok("source", "remove", m, "/a")
    wait_for(lambda: m.status()["cache"]["pinned_bytes"] == 3 * MIB)
    zc.ok("source", "add", m, "/d=s3://data/train")
    wait_for_pin(m, "/d", state="complete", cached_bytes=6 * MIB)
