# SPDX-License-Identifier: Apache-2.0
"""Tests that a node sees another node's change at once, even if its own work on the same name or directory is in the
way."""

import concurrent.futures
import os
import shutil

import pytest
from servers.s3 import FaultProxy
from support.data import MIB, make_bytes
from support.idle_clock import IDLE_CLOCK
from support.loopback import Nodes
from support.zcache import wait_for

pytestmark = [pytest.mark.in_default, pytest.mark.waits]

OWN = make_bytes(8 * MIB, 1)  # Large enough that hashing it takes longer than a lookup.
NEW = b"from the other node"


def write(path, data):
    with open(path, "wb") as f:
        f.write(data)


def replace(top):
    write(f"{top}/dir/new", NEW)
    os.rename(f"{top}/dir/new", f"{top}/dir/file")


# The other node's change, and the size of each file afterwards.
CHANGES = {
    "unlink": (lambda top: os.unlink(f"{top}/dir/file"), {}),
    "overwrite": (lambda top: write(f"{top}/dir/file", NEW), {"dir/file": len(NEW)}),
    "replace": (replace, {"dir/file": len(NEW)}),
    "rename": (lambda top: os.rename(f"{top}/dir/file", f"{top}/dir/moved"), {"dir/moved": len(OWN)}),
    "rename-directory": (lambda top: os.rename(f"{top}/dir", f"{top}/moved"), {"moved/file": len(OWN)}),
    "remove-directory": (lambda top: shutil.rmtree(f"{top}/dir"), {}),
}
PATHS = ["dir/file", "dir/moved", "moved/file"]


def by_lookups(top):
    return {path: os.stat(f"{top}/{path}").st_size for path in PATHS if os.path.exists(f"{top}/{path}")}


def by_listings(top):
    return {os.path.relpath(f"{directory}/{name}", top): os.stat(f"{directory}/{name}").st_size
            for directory, _, names in os.walk(top) for name in names}


@pytest.fixture
def source(request, own_source):
    return own_source(request.param)


@pytest.mark.parametrize("source", ["versitygw", "file"], indirect=True)
@pytest.mark.usefixtures("idle_clock")
def test_a_change_by_another_node_is_seen_right_after_close(source, zc):
    """The file is still staged then, because its promotion to the cache follows the close."""
    place, nodes = source.place(), Nodes(zc)
    writer, other = (nodes.start(i, place.words(), "--writable", env=place.env()) for i in (1, 2))
    nodes.meet(writer, other)
    wrong = {}
    for name, (change, sizes) in CHANGES.items():
        for look in (by_lookups, by_listings):
            case = f"{name}-{look.__name__}"
            top = writer.join(case)
            os.makedirs(f"{top}/dir")
            with open(f"{top}/dir/file", "wb") as f:
                f.write(OWN)
                f.flush()
                os.fsync(f.fileno())
                change(other.join(case))
            if (seen := look(top)) != sizes:
                wrong[case] = seen
    assert wrong == {}


@pytest.fixture
def far(source):
    [store] = source.stores.values()
    with FaultProxy(store.server) as proxy:
        yield proxy


@pytest.mark.parametrize("source", ["versitygw"], indirect=True)
def test_a_change_is_seen_although_a_lookup_holds_the_directory(source, far, zc):
    """The kernel cannot invalidate an entry while a lookup in the same directory waits for the store."""
    place, nodes = source.place(), Nodes(zc)
    place.put("dir/file", b"old")
    # A node waits for the kernel for 300 ms at most, which a slow machine must not use up.
    env = {**place.env(), "AWS_ENDPOINT_URL": far.url, **IDLE_CLOCK.environment(zc.binary)}
    writer = nodes.start(1, place.words(), "--writable", env=env)
    reader = nodes.start(2, place.words(), "--negative-metadata-ttl", "minimal", env=env)
    nodes.meet(writer, reader)
    assert os.stat(reader.join("dir/file")).st_size == 3
    with open(writer.join("dir/file"), "wb", buffering=0) as f, concurrent.futures.ThreadPoolExecutor() as pool:
        f.write(NEW)
        far.reset()
        far.delay(150)
        lookup = pool.submit(os.path.exists, reader.join("dir/missing"))
        wait_for(lambda: far.stats()["requests"], 60, 0.002, "the lookup sends no request")
        far.delay(0)
        with IDLE_CLOCK:
            f.close()
        size = os.stat(reader.join("dir/file")).st_size
        assert not lookup.result()
    assert size == len(NEW)
