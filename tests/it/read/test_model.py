# SPDX-License-Identifier: Apache-2.0
"""The random walk of the contract in rough going: a cache too small, one that is freed, a store that stumbles.

The seed is printed; ZCACHE_MODEL_SEED runs one again, ZCACHE_MODEL_STEPS sets the length."""

import os
import random

import pytest
from support.model import play
from support.seeds import seeds_or
from support.sources import Source
from support.tiers import on
from support.write_model import Twins, files_of
from support.zcache import wait_for

STEPS = int(os.environ.get("ZCACHE_MODEL_STEPS", "1500"))


@pytest.mark.sanitized
def test_cache_smaller_than_the_data(zc, stores, tree):
    """60 MiB of data in a cache of 16 MiB: what is evicted comes back right."""
    folder, sizes = tree
    server = stores.get("versitygw")
    m = zc.mount("s3://" + stores.bucket(server, "tree", folder), server=server, size="16MiB")

    def between(step, _):
        if step % 50 == 0:
            assert m.used() <= 17 * (1 << 20)
    play(m, folder, sizes, STEPS // 3, between)
    cache = m.status()["cache"]
    assert cache["used_bytes"] <= cache["capacity_bytes"] == 16 << 20


@pytest.mark.parametrize("view", [False, True], ids=["daemon", "kernel"])
def test_while_the_cache_is_freed(zc, stores, tree, view):
    """`zcache free` of random folders between the operations changes no answer, nor does who serves the files."""
    folder, sizes = tree
    server = stores.get("versitygw")
    options = ["--metadata-ttl", "indefinite", "--kernel-view", "on"] if view else []
    m = zc.mount("s3://" + stores.bucket(server, "tree", folder), *options, server=server)
    if view:
        m.warm()
        wait_for(lambda: m.status()["kernel_view"] == "on", message="no view")

    def between(step, rng):
        if step % 40 == 0:
            zc.ok("free", m.join(rng.choice(["", "large", "many", "many/3", "chunk"])))
    play(m, folder, sizes, STEPS // 2, between)


def test_store_that_stumbles(zc, proxy, stores, tree):
    """One request in twelve fails in one way or another; no reader notices."""
    folder, sizes = tree
    p, server = proxy
    bucket = stores.bucket(server, "tree", folder)
    m = zc.mount(f"s3://{bucket}", env={**server.env(), "AWS_ENDPOINT_URL": p.url}, size="32MiB")
    for kind in ("cut", "reset", "drop", "slowdown", "error", "short"):
        p.fault(kind, 12 * 6)
    play(m, folder, sizes, STEPS // 3)
    assert p.stats()["faults"] > 5


LONG = [pytest.mark.full, pytest.mark.timeout(7200)]
OPTIONS = [(), ("--write-back",), ("--passthrough", "off"), ("--metadata-ttl", "minimal"),
           ("--write-back", "--defer-renames")]
SEEDS = range(8)


@pytest.fixture(params=["file", "versitygw", on("webhdfs")])
def place(request, base):
    made = Source(request.param, os.path.join(base, "changes-" + request.param),
                  lambda: request.getfixturevalue("hdfs_cluster"))
    yield made.place()
    made.stop()


@pytest.mark.parametrize("seeds", [SEEDS, pytest.param(range(500), marks=LONG)], ids=["some", "many"])
def test_changes(zc, place, work, seeds):
    """Each seed has a folder of its own. In the end the store has what the local disk has."""
    seeds = seeds_or(seeds)
    for options in OPTIONS:
        mount = place.mount(zc, "--writable", *options)
        for seed in seeds:
            if seed % len(OPTIONS) == OPTIONS.index(options):
                print(f"ZCACHE_MODEL_SEED={seed} {' '.join(options)}")
                name = f"{seed}{''.join(options)}"
                local = os.path.join(work, "local", name)
                os.makedirs(local)
                os.mkdir(mount.join(name))
                Twins(mount.join(name), local, random.Random(seed)).play(150)
        assert mount.umount().returncode == 0
    stored = os.path.join(work, "stored")
    os.makedirs(stored)
    place.copy(stored)
    want, got = files_of(os.path.join(work, "local")), files_of(stored)
    assert {k: len(v) for k, v in got.items()} == {k: len(v) for k, v in want.items()}
    assert [k for k in want if got[k] != want[k]] == []
