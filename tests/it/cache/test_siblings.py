# SPDX-License-Identifier: Apache-2.0
# ruff: noqa: F811 (parameters name imported fixtures)
"""Mounts in one cache directory use each other's data, whether they run together or in turn."""

import os
import random
import signal
import stat
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from support.data import make_bytes
from support.held_responses import HeldResponse
from support.idle_clock import let_timers_run, no_timer_of
from support.loopback import Nodes
from support.siblings import CHUNK, FILES, machine, size_of, stored_bytes  # noqa: F401
from support.zcache import settle, wait_for

pytestmark = [pytest.mark.in_default, pytest.mark.needs("fuse")]

DATA = size_of("data")


def sibling_bytes(m):
    return m.status()["cache"]["sibling_bytes"]


def test_successive_jobs_download_and_store_once(machine):
    jobs = "data", ["data", "out"], ["data", "out"], ["other", "data"], "data"
    assert [machine.job(names) for names in jobs] == [DATA, 0, 0, 0, 0]
    assert stored_bytes(machine.cache) == DATA
    assert machine.checks == 0


# The options of an earlier job, the options and settings of a later one, and whether that downloads again.
SUCCESSORS = {
    "named cache": (["--cache-name", "mine"], [], {}, False),
    "named mount": ([], ["--cache-name", "mine"], {}, False),
    "not kept": ([], [], {"keep": False}, False),
    "smaller cache": ([], [], {"size": "1MiB"}, False),
    "no deduplication": (["--no-dedup"], ["--no-dedup"], {}, False),
    "writable": (["--writable"], ["--writable"], {"keep": False}, False),
    "writable and named": (["--writable"], ["--writable", "--cache-name", "trial"], {}, False),
    "equal scope": (["--cache-scope", "a"], ["--cache-scope", "a"], {}, False),
    "other scope": (["--cache-scope", "a"], ["--cache-scope", "b"], {}, True),
    "only one scope": (["--cache-scope", "a"], [], {}, True),
    "other chunk size": ([], ["--chunk-size", "1MiB"], {}, True),
}


@pytest.mark.parametrize("case", SUCCESSORS)
def test_a_later_job_leaves_the_earlier_cache_whole(machine, case):
    own, options, settings, downloads = SUCCESSORS[case]
    point, _ = machine.zc.place()
    machine.job(["data", "out"], *own, point=point)
    assert machine.job(["data", "other"], *options, **settings) == DATA * downloads
    again = machine.mount(["data", "out"], *own, point=point)
    assert machine.read(again) == 0
    assert sibling_bytes(again) == again.status()["cache"]["checked_chunks"] == 0


@pytest.mark.parametrize("passthrough", ["auto", "off"])
def test_successive_writable_jobs_keep_one_copy(machine, passthrough):
    points = [machine.zc.place()[0] for _ in range(3)]
    downloads = [machine.job(["data"], "--writable", "--passthrough", passthrough, point=point) for point in points * 2]
    assert downloads == [DATA] + [0] * 5
    assert stored_bytes(machine.cache) == DATA


def test_a_writable_job_leaves_the_files_that_it_has_evicted_to_the_earlier_cache(machine):
    point, _ = machine.zc.place()
    machine.job(["data"], "--writable", point=point)
    m = machine.mount(["data"], "--writable")
    machine.read(m)
    settle([m])
    machine.zc.ok("free", m.join("data"))
    m.umount()
    assert machine.job(["data"], "--writable", point=point) == 0


@pytest.mark.parametrize("prefixes", [("data", "data/val"), ("data/val", "data")], ids=["narrower", "wider"])
def test_another_prefix_downloads_nothing(machine, prefixes):
    first, second = (machine.mount(prefix, "--prefetch", "off") for prefix in prefixes)
    assert machine.read(first, "data/val") > 0
    assert machine.read(second, "data/val") == 0
    first.umount()
    machine.command("remove", f"{machine.url}/{prefixes[0]}")
    assert machine.job(prefixes[0], "--prefetch", "off", reads="data/val") == 0


@pytest.mark.parametrize("step", [1 << 20, 3000], ids=["whole", "in_parts"])
@pytest.mark.parametrize("shuffled", [False, True], ids=["same_order", "shuffled"])
def test_simultaneous_jobs_download_and_store_once(machine, idle_clock, shuffled, step):
    """The jobs keep their files open, as a model server does. The last unmount leaves nothing (Mount.ended)."""
    def job(number):
        keys = [key for key in FILES if key.startswith("data/")]
        random.Random(number * shuffled).shuffle(keys)
        files = {key: open(mounts[number].join(key), "rb", buffering=0) for key in keys}
        for key, file in files.items():
            assert b"".join(iter(lambda file=file: file.read(step), b"")) == FILES[key]
        return files

    mounts = [machine.mount(["data", "out"], "--passthrough", "off", keep=False) for _ in range(4)]
    with ThreadPoolExecutor(4) as pool:
        opened = list(pool.map(job, range(4)))
    try:
        assert machine.downloaded <= 1.05 * DATA
        wait_for(lambda: stored_bytes(machine.cache) == DATA, message="the copies are not merged")
        for key, file in (item for files in opened for item in files.items()):
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
            assert os.pread(file.fileno(), 1 << 20, 0) == FILES[key]
    finally:
        for file in (file for files in opened for file in files.values()):
            file.close()
    assert sum(map(sibling_bytes, mounts)) >= 2.95 * DATA
    for m in mounts:
        m.umount()
    assert os.listdir(machine.cache) == []


def test_parts_of_a_file_are_shared(machine, stores):
    """A kept cache has whole chunks, and a running mount also the blocks of incomplete ones."""
    def sample(m):
        before = machine.downloaded
        with open(m.join("large"), "rb", buffering=0) as file:
            for offset in (20 << 20, 5 << 20, 13 << 20):
                assert os.pread(file.fileno(), 4096, offset) == content[offset:offset + 4096]
        settle([m])
        return machine.downloaded - before

    content = make_bytes(24 << 20, "large")
    stores.get("versitygw").client().put_object(Bucket=machine.url[5:], Key="data/large", Body=content)
    first, second = (machine.mount("data", "--chunk-size", "4MiB") for _ in range(2))
    assert 0 < sample(first) < 4 << 20
    assert sample(second) == 0
    small = machine.mount("data")
    sample(small)
    small.umount()
    later = machine.mount("data", "--cache-name", "later")
    assert sample(later) == 0
    assert later.read("large") == content
    assert sibling_bytes(later) >= 3 * 4096


def test_saved_and_renamed_files_are_not_downloaded(machine):
    saved = {name: make_bytes(200_000, name) for name in ("direct", "renamed", "moved/file", "open")}
    writer = machine.mount(["out"], "--writable")
    out = Path(writer.join("out"))
    (out / "directory").mkdir()
    for name, final in zip(("direct", "first", "directory/file", "second"), saved, strict=True):
        (out / name).write_bytes(saved[final])
    wait_for(lambda: writer.status()["cache"]["complete"] == 4)
    (out / "first").rename(out / "renamed")
    (out / "directory").rename(out / "moved")
    with open(out / "second", "rb"):
        (out / "second").rename(out / "open")
    writer.umount()
    reader = machine.mount("out", "--prefetch", "off")
    assert {name: reader.read(name) for name in saved} == saved
    assert machine.downloaded == 0
    next_job = machine.mount(["out", "other"], "--writable", "--prefetch", "off")
    out = Path(next_job.join("out"))
    assert os.listdir(out / "moved") == ["file"]
    (out / "moved").rename(out / "previous")
    (out / "direct").rename(out / "old")
    assert [next_job.read(f"out/{name}") for name in ("previous/file", "old")] == [saved["moved/file"], saved["direct"]]
    assert machine.downloaded == 0


@pytest.mark.parametrize("passthrough", ["auto", "off"])
@pytest.mark.parametrize("link_first", [True, False], ids=["linked", "opened"])
def test_a_writer_never_changes_a_siblings_file(machine, passthrough, link_first):
    """The writer's cache has the file from a read-only mount, so it begins as one that siblings may link."""
    point, _ = machine.zc.place()
    machine.job(["data"], point=point)
    reader = machine.mount("data", "--frozen")
    assert os.path.getsize(reader.join("0"))
    writer = machine.mount(["data"], "--writable", "--passthrough", passthrough, point=point)
    if link_first:
        reader.read("0")
    with open(writer.join("data/0"), "rb"):
        assert reader.read("0") == FILES["data/0"]
        with open(writer.join("data/0"), "r+b") as file:
            file.write(b"changed")
    assert writer.read("data/0") == b"changed" + FILES["data/0"][7:]
    assert reader.read("0") == FILES["data/0"]
    for path in Path(reader.status()["cache"]["dir"]).glob("objects/*/*"):
        assert path.read_bytes() in FILES.values()


def overwrite(path):
    with open(path, "r+b") as file:
        file.write(b"damaged")


DAMAGES = {
    "overwritten": overwrite,
    "truncated": lambda path: os.truncate(path, 100),
    "emptied": lambda path: (size := os.path.getsize(path), os.truncate(path, 0), os.truncate(path, size)),
    "replaced": lambda path: (path.with_name("new").write_bytes(bytes(path.stat().st_size)),
                              path.with_name("new").chmod(stat.S_IMODE(path.stat().st_mode)),
                              path.with_name("new").rename(path)),
}


@pytest.mark.parametrize("damage", DAMAGES)
def test_a_damaged_file_is_downloaded_once(machine, stores, damage):
    """The large file is verified chunk by chunk, while it is open."""
    def read_all(m):
        before = machine.downloaded
        machine.read(m)
        assert m.read("data/large") == large
        return machine.downloaded - before

    large = make_bytes(20 * CHUNK, "large")
    stores.get("versitygw").client().put_object(Bucket=machine.url[5:], Key="data/large", Body=large)
    first = machine.mount(["data"])
    read_all(first)
    first.umount()
    for path in list(Path(machine.cache).glob("*/objects/*/*")):
        DAMAGES[damage](path)
    second = machine.mount(["data"])
    assert read_all(second) > 0
    read_all(second)
    assert read_all(second) == 0
    assert read_all(machine.mount(["data"])) == 0


def test_a_touched_file_is_verified_once(machine):
    """After a restart of the machine, too, no file matches its offer."""
    machine.job("data")
    for path in Path(machine.cache).glob("*/objects/*/*"):
        os.utime(path, (1, 1))
    second = machine.mount(["data"])
    assert machine.read(second) == 0
    assert second.status()["cache"]["checked_chunks"] > 0

    def next_job_verifies_nothing():
        m = machine.mount(["data"], keep=False)
        assert machine.read(m) == 0
        checked = m.status()["cache"]["checked_chunks"]
        m.umount()
        return checked == 0

    wait_for(next_job_verifies_nothing)


@pytest.mark.parametrize("seed", range(2))
def test_a_damaged_table_only_costs_downloads(machine, seed):
    machine.job("data")
    [table] = Path(machine.cache).glob("*/offers")
    rng, content = random.Random(seed), bytearray(table.read_bytes())
    for at in [at for at in range(0, len(content), 56) if any(content[at:at + 56])]:
        content[rng.randrange(at, min(at + 56, len(content)))] ^= 1 << rng.randrange(8)
    table.write_bytes(content[:len(content) - seed * 5000])
    assert machine.job(["data"]) > 0


@pytest.mark.parametrize("fate", [signal.SIGKILL, signal.SIGSTOP], ids=["killed", "stopped"])
def test_a_lost_sibling_delays_a_read_by_three_seconds_at_most(machine, idle_clock, fate):
    first, second = (machine.mount(["data"], "--prefetch", "off") for _ in range(2))
    with ThreadPoolExecutor(2) as pool, HeldResponse(machine.proxy, "GetObject") as held:
        pool.submit(first.read, "data/val/small")
        held.wait()
        try:
            with no_timer_of(3):
                waiter = pool.submit(second.read, "data/val/small")
                let_timers_run(0.2)
                assert not waiter.done(), "the second mount has not waited for the first"
                if fate == signal.SIGKILL:
                    first.kill()
                else:
                    os.kill(first.pid, fate)
                assert waiter.result() == FILES["data/val/small"]
        finally:
            if not first.over:
                os.kill(first.pid, signal.SIGCONT)


def test_a_killed_jobs_data_is_shared(machine):
    m = machine.mount(["data", "out"])
    machine.read(m)
    wait_for(lambda: m.status()["cache"]["complete"] == 5)
    m.kill()
    assert machine.job(["data", "out"]) == 0


def test_a_file_outlives_the_cache_that_downloaded_it(machine):
    first, second = (machine.mount(["data"], keep=False) for _ in range(2))
    machine.read(first)
    machine.read(second)
    first.umount()
    assert machine.read(second) == machine.job("data", keep=False) == 0
    assert "other mounts" in machine.zc.ok("status", second).stdout


def test_a_cluster_at_new_mount_points_downloads_nothing(machine):
    """Each node reads other files in the second job, which the other machine has, as owner or not."""
    def job(turn):
        mounts = []
        for i, machine.cache in enumerate(caches):
            join = ["--join", nodes.address(1)] * bool(i)
            mounts.append(machine.mount(["data", "other"], "--bind", nodes.address(1 + i), *join))
        nodes.meet(*mounts)
        wait_for(lambda: not any(m.status()["cluster"]["peer"]["placing"] for m in mounts))
        downloaded = sum(machine.read(m, name) for m, name in zip(mounts, ("data", "other")[::turn], strict=True))
        settle(mounts)
        ids = [m.status()["cluster"]["id"] for m in mounts]
        for m in mounts:
            m.umount()
        return downloaded, ids

    nodes, caches = Nodes(machine.zc), [machine.cache, machine.zc.place()[1]]
    _, ids = job(1)
    assert job(-1) == (0, ids)


def test_the_commands_count_shared_files_once(machine):
    machine.job("data")
    m = machine.mount(["data", "other"])
    machine.read(m)
    machine.read(m, "other")
    m.umount()
    newer, older = machine.caches()
    table = Path(newer["path"], "offers").stat().st_blocks * 512
    assert [source.split()[0] for source in newer["sources"]] == [f"{machine.url}/data", f"{machine.url}/other"]
    for cache in newer, older:
        assert DATA <= cache["bytes"] - cache["exclusive_bytes"] <= DATA + 5 * 4096 + table
    listed = machine.command("list")
    assert f"{machine.url}/other" in listed and listed.count("removing it would free") == 2
    total = newer["bytes"] + older["exclusive_bytes"]
    assert "nothing to remove" in machine.command("prune", "--max-size", total)
    assert older["name"] in machine.command("prune", "--max-size", total - 1)
    assert machine.command("remove", f"{machine.url}/other") == f"removed {newer['name']}\n"
    assert os.listdir(machine.cache) == []
