# SPDX-License-Identifier: Apache-2.0
"""Tests of pins with replicas in a cluster."""

import json

import pytest
from servers.oddstore import Pattern
from support.loopback import Nodes
from support.pins import MIB, DataSets, flush, pins, wait_for_pin
from support.upgrade import upgrade
from support.zcache import wait_for

pytestmark = [pytest.mark.usefixtures("idle_clock"), pytest.mark.waits]


@pytest.fixture
def store():
    with DataSets(train=6, other=16) as server:
        yield server


def start(zc, store, i, *options, size="10MiB", **kw):
    return Nodes(zc).start(i, "s3://data", "--prefetch", "off", *options, server=store, size=size, **kw)


def total(zc, m):
    pin, = json.loads(zc.ok("status", "--cluster", "--json", m).stdout)["pins"]
    return pin


def pinned_bytes(*mounts):
    return sum(m.status()["cache"]["pinned_bytes"] for m in mounts)


@pytest.mark.parametrize("repair", [
    "command",
    # Two minutes on the idle clock take up to ten times as long on a busy machine.
    pytest.param("grace period", marks=[pytest.mark.full, pytest.mark.timeout(2100)])])
def test_two_replicas_survive_the_death_of_a_node(zc, store, repair):
    holders = a, b, c = [start(zc, store, i, "--replicate", "owner-only", serve=i == 2) for i in (1, 2, 3)]
    reader = start(zc, store, 4, "--no-share")
    stranger = Nodes(zc).start(5, "s3://another", server=store, size="10MiB")
    Nodes.meet(*holders, reader, stranger)
    zc.fails("pin", "--replicas", "4", reader.join("train"), words=[r"can hold it \(3\)"])
    zc.fails("pin", "--replicas", "3", reader.join("other"), words=["short of 24.0 MiB: node n"])
    zc.ok("pin", "--replicas", "2", reader.join("train"))
    assert pinned_bytes(*holders) == total(zc, b)["cached_bytes"] == 12 * MIB
    assert pinned_bytes(reader, stranger) == 0 and not pins(stranger)
    stranger.umount()
    downloads = store.gets("train")
    for m in holders:
        flush(zc, m)

    c.kill()
    Nodes.meet(a, b, reader)
    wait_for_pin(a, "/train", state="degraded", missing_nodes=1)
    assert total(zc, a)["cached_percent"] < 100
    store.read(reader, "train")
    if repair == "command":
        zc.ok("pin", "--replicas", "2", a.join("train"))
    wait_for(lambda: total(zc, a)["state"] == "complete", 1800, step=2)
    assert pinned_bytes(a) == pinned_bytes(b) == 6 * MIB and store.gets("train") == downloads


def test_rules_reach_nodes_that_join_or_return(zc, store):
    def restart(i, m):
        return start(zc, store, i, keep=True, point=m.path, cache=m.cache)

    a = start(zc, store, 1, keep=True)
    zc.ok("pin", a.join("train"))
    b = start(zc, store, 2, keep=True)
    for m in a, b:
        wait_for_pin(m, "/train", state="complete", nodes=2)
    share, downloads = pinned_bytes(a), store.gets("train")
    assert 0 < share < 6 * MIB == pinned_bytes(a, b)

    upgrade(b)
    wait_for_pin(b, "/train", state="complete", nodes=2)
    b.umount()
    a.umount()
    a = restart(1, a)
    wait_for_pin(a, "/train", state="degraded", assigned_bytes=share)
    assert store.gets("train") == downloads

    zc.ok("unpin", a.join("train"))
    b = restart(2, b)
    wait_for(lambda: not pins(b) and pinned_bytes(b) == 0)
    assert not pins(a)


def test_a_large_file_is_divided_by_pieces(zc, store):
    size = 65 * MIB
    store.put("model", Pattern(size))
    mounts = [start(zc, store, i, size="100MiB") for i in (1, 2, 3)]
    Nodes.meet(*mounts)
    zc.ok("pin", "--replicas", "2", mounts[0].join("model"))
    assert pinned_bytes(*mounts) == total(zc, mounts[1])["cached_bytes"] == 2 * size
    zc.ok("pin", mounts[2].join("model"))
    assert pinned_bytes(*mounts) == size
