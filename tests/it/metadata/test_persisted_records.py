# SPDX-License-Identifier: Apache-2.0
"""Tests of --persist-attributes under copying tools, job arrays, heartbeats and other clients of the bucket."""

import ctypes
import os
import struct
import subprocess
from pathlib import Path

import pytest
from servers.writestore import Refusal, WriteStore
from support.idle_clock import IdleClock
from support.loopback import Nodes
from support.machine import require
from support.upgrade import upgrade
from support.users import AS_USER, USER
from support.zcache import wait_for

RECORDS = ".zcache/attributes"
THEN = 1_600_000_000
XXH3_64 = ctypes.CFUNCTYPE(ctypes.c_uint64, ctypes.c_char_p, ctypes.c_size_t)(
    ("XXH3_64bits", ctypes.CDLL("libxxhash.so.0")))


@pytest.fixture
def store(zc):
    with WriteStore({"a": b"a", "b": b"b"}) as started:
        yield started
        zc.finish()


@pytest.fixture
def clock(zc):
    """The clock of the test's daemons, which can skip time."""
    made = IdleClock()
    zc.daemon_env |= made.environment(zc.binary)
    return made


def mount(zc, store, *options, **settings):
    return zc.mount("s3://bucket", "--writable", "--persist-attributes", *options, server=store, **settings)


def await_polls(store, count):
    """Waits until the mounts have revalidated the object so many times."""
    wanted = store.count("HEAD", RECORDS) + count
    wait_for(lambda: store.count("HEAD", RECORDS) >= wanted)


def table(records):
    """The object of a mount that has set the times of so many other files."""
    data = b"zcache-attrs v1\n" + b"".join(struct.pack("<6Q", key, 1, 1, 1, 1, 3) for key in range(records))
    return data + struct.pack("<Q", XXH3_64(data, len(data)))


def saves(store):
    return store.count("PUT", RECORDS)


def is_stored_as_executable(zc, store, name):
    return os.access(zc.mount("s3://bucket", "--persist-attributes", server=store).join(name), os.X_OK)


@pytest.mark.parametrize("options", [(), ("--write-back", "--defer-renames")], ids="".join)
def test_rsync_transfers_only_files_whose_mode_has_changed(zc, store, tmp_path, options):
    def rsync():
        """Runs in a new mount, and returns the requests for files."""
        m = mount(zc, store, "--metadata-ttl", "1h", *options)
        before = len(store.requests)
        subprocess.run(["rsync", "-a", f"{tmp_path}/", m.join("tree")], check=True)
        assert all(os.stat(m.join("tree", p.name)).st_mode == p.stat().st_mode for p in tmp_path.iterdir())
        m.umount().check_returncode()
        return {(method, key) for method, key, *_ in store.requests[before:] if key.startswith("tree/")}

    require("root")  # other owners always get write permission
    for mode in 0o644, 0o664, 0o444, 0o755, 0o775, 0o555:
        path = tmp_path / f"{mode:o}"
        path.write_text(path.name)
        path.chmod(mode)
        os.utime(path, (THEN, THEN))
    rsync()
    assert rsync() == set()
    for mode in 0o640, 0o777:
        (tmp_path / "664").chmod(mode)
        assert {key for method, key in rsync() if method == "PUT"} == {"tree/664"}
        assert store.properties["tree/664"]["x-amz-meta-mode"] == f"0100{mode:o}"
        assert {method for method, _ in rsync()} <= {"GET"}  # rsync may open the file for its chmod


@pytest.mark.parametrize("size", [1, 17 << 20], ids=["small", "large"])
@pytest.mark.usefixtures("idle_clock")
def test_other_mounts_follow_write_permissions_but_neither_hide_nor_expose_a_file(zc, store, size):
    def modes():
        for m in mounts:
            zc.ok("refresh", m)
        return [os.stat(m.join("f")).st_mode & 0o777 for m in mounts]

    require("root")  # other owners always get write permission
    store.put("f", bytes(size), THEN)
    mounts = [mount(zc, store), mount(zc, store), mount(zc, store, "--file-mode", "0640")]
    os.utime(mounts[0].join("f"), (THEN, THEN))
    for own, elsewhere in (0o444, 0o444), (0o644, 0o644), (0o664, 0o664), (0o600, 0o644), (0o666, 0o644):
        os.chmod(mounts[0].join("f"), own)
        assert modes() == [own, elsewhere, 0o640]
    os.chmod(mounts[1].join("f"), 0o444)
    zc.ok("refresh", mounts[1])
    assert modes() == [0o666, 0o444, 0o640]


# How another mount leaves a record of the file, or a tombstone.
RECORDED = {
    "large": "head -c 17M /dev/zero > large",
    "small": "echo 1 > small",
    "same-mode": "echo 1 > same-mode; chmod 444 same-mode",
    "timed": "echo 1 > timed; chmod 664 timed; touch -d @1600000000 timed",
    "tombstone": "echo 1 > tombstone; sync tombstone; rm tombstone",
}


@pytest.mark.parametrize("record", ["earlier", pytest.param("late", marks=pytest.mark.nightly)])
@pytest.mark.usefixtures("idle_clock")
def test_a_chmod_holds_against_the_records_of_other_mounts(zc, store, record):
    def modes():
        zc.ok("refresh", m)
        os.listdir(m)
        return {name: os.stat(m.join(name)).st_mode & 0o777 for name in RECORDED}

    writer = mount(zc, store)
    subprocess.run(["sh", "-ec", "; ".join(RECORDED.values())], cwd=writer, check=True)
    store.put("tombstone", bytes(17 << 20), THEN)
    if record == "earlier":
        zc.ok("refresh", writer)
    m = mount(zc, store)
    for mode in 0o444, 0o664, 0o644, 0o464:
        for name in RECORDED:
            os.chmod(m.join(name), mode)
        zc.ok("refresh", writer)
        assert modes() == dict.fromkeys(RECORDED, mode)
    upgrade(m, env=store.env())
    assert modes() == dict.fromkeys(RECORDED, 0o464)


@pytest.mark.usefixtures("idle_clock")
def test_a_later_chmod_of_another_mount_replaces_a_mounts_own_mode(zc, store):
    require("root")  # other owners always get write permission
    first, second = mount(zc, store), mount(zc, store)
    subprocess.run(["sh", "-ec", "echo 1 > created; echo 2 > changed; chmod 444 changed"], cwd=first, check=True)
    wanted = {"created": 0o444, "changed": 0o664}
    for m in first, second:
        zc.ok("refresh", m)
    for name, mode in wanted.items():
        os.chmod(second.join(name), mode)
    for m in second, first:
        zc.ok("refresh", m)
    assert {name: os.stat(first.join(name)).st_mode & 0o777 for name in wanted} == wanted


def test_a_restarted_job_copies_over_its_read_only_files(zc, store):
    require("root")
    for script in "chmod 444 a; chmod 555 b; cp -p a b copies", "cp -p a b copies":
        m = mount(zc, store, "--allow-other", "--uid", str(USER))
        subprocess.run([*AS_USER, "sh", "-ec", f"mkdir -p copies; {script}"], cwd=m, check=True)
        m.umount().check_returncode()


OTHER_CLIENTS = {
    "deleted": lambda store: store.delete(RECORDS),
    "older": lambda store: store.put(RECORDS, table(3)),
    "full": lambda store: store.put(RECORDS, table(120_000)),
    "damaged": lambda store: store.put(RECORDS, store.objects[RECORDS][0][:-1]),
}


@pytest.mark.parametrize("event", ["refresh", "umount"])
@pytest.mark.parametrize("change", OTHER_CLIENTS)
@pytest.mark.usefixtures("idle_clock")
def test_saved_records_are_saved_again_if_another_client_drops_them(zc, store, change, event):
    m = mount(zc, store, "--metadata-ttl", "indefinite")
    os.chmod(m.join("a"), 0o755)
    zc.ok("refresh", m)
    OTHER_CLIENTS[change](store)
    if event == "umount":
        m.umount().check_returncode()
    else:
        zc.ok("refresh", m)
    assert is_stored_as_executable(zc, store, "a")


def test_a_running_mount_restores_the_object_once(zc, store):
    mounts = [mount(zc, store, "--metadata-ttl", "1s") for _ in range(2)]
    os.chmod(mounts[0].join("a"), 0o755)
    wait_for(lambda: os.access(mounts[1].join("a"), os.X_OK))
    store.delete(RECORDS)
    wait_for(lambda: RECORDS in store.objects)
    await_polls(store, 4)
    before = saves(store)
    await_polls(store, 6)
    assert saves(store) == before and is_stored_as_executable(zc, store, "a")


@pytest.mark.usefixtures("idle_clock")
def test_a_mount_that_has_changed_nothing_leaves_a_purged_prefix_empty(zc, store):
    store.put(RECORDS, table(3))
    m = mount(zc, store)
    for key in list(store.objects):
        store.delete(key)
    zc.ok("refresh", m)
    m.umount().check_returncode()
    assert saves(store) == 0


@pytest.mark.usefixtures("idle_clock")
def test_a_node_saves_the_records_of_a_node_that_could_not(zc, store):
    writer = Nodes(zc).start(1, "s3://bucket", "--writable", server=store)
    other = Nodes(zc).start(2, "s3://bucket", "--writable", "--persist-attributes", server=store)
    Nodes.meet(writer, other)
    os.chmod(writer.join("a"), 0o755)
    other.umount().check_returncode()
    assert is_stored_as_executable(zc, store, "a")


def test_an_unmount_outlasts_the_mounts_that_win_the_race(zc, store, clock):
    """The races take longer than the wait for a silent store."""
    def win(kind, request):
        if (kind, request.key) == ("put", RECORDS) and saves(store) <= 12:
            clock.skip(3 * (saves(store) <= 6))
            store.put(RECORDS, table(saves(store)))

    m = mount(zc, store)
    store.before = win
    os.chmod(m.join("a"), 0o755)
    m.umount().check_returncode()
    assert saves(store) == 13 and is_stored_as_executable(zc, store, "a")


def deny_saves(kind, request):
    if (kind, request.key) == ("put", RECORDS):
        raise Refusal(403, "AccessDenied")


def test_lost_records_fail_the_unmount_but_not_the_next_one(zc, store):
    store.before = deny_saves
    m = mount(zc, store)
    os.chmod(m.join("a"), 0o755)
    zc.fails("umount", m, status=1, words=["is unmounted, but", "attributes could not be written"])
    m.ended()
    m = mount(zc, store, point=m.path, cache=m.cache)
    Path(m, "new").write_bytes(b"only its upload time is lost")
    m.umount().check_returncode()


def test_lost_records_fail_the_removal_of_a_source(zc, store):
    store.before = deny_saves
    m = zc.mount("/code=s3://bucket", "--writable", "--persist-attributes", server=store)
    os.chmod(m.join("code/a"), 0o755)
    zc.fails("source", "remove", m, "/code", words="attributes could not be written")
    assert os.listdir(m) == []


def test_a_heartbeat_seldom_rewrites_a_large_table_and_delays_no_executable_bit(zc, store, clock):
    def skip(seconds):
        await_polls(store, 2)  # the second one shows that the mount has noticed the change
        clock.skip(seconds)

    store.put(RECORDS, table(50_000))
    m = mount(zc, store, "--metadata-ttl", "minimal")
    Path(m, "a").touch()
    skip(10)
    wait_for(lambda: saves(store) == 1, 10)
    Path(m, "a").touch()
    skip(40)
    await_polls(store, 3)
    assert saves(store) == 1
    os.chmod(m.join("b"), 0o755)
    skip(10)
    wait_for(lambda: saves(store) == 2, 10)
