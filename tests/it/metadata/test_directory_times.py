# SPDX-License-Identifier: Apache-2.0
"""Tests that a directory's modification time changes with its names, and only with them."""

import concurrent.futures
import importlib.machinery
import os
import subprocess
import threading
import time
from pathlib import Path

import pytest
from servers.writestore import WriteStore
from support.idle_clock import let_timers_run
from support.loopback import Nodes
from support.upgrade import fill, upgrade
from support.watched_bucket import watched_bucket  # noqa: F401
from support.zcache import wait_for

BUDGET = 32  # checks of directories per TTL
CHANGES = ["echo 1 >new", "mv new moved", "ln moved linked", "ln -s moved link", "rm moved", "mkdir sub",
           "mv sub other", "rmdir other"]


def mtime(path):
    return os.stat(path).st_mtime_ns


def watch(path):
    os.listdir(path)
    return mtime(path)


def shell(directory, script):
    subprocess.run(["sh", "-ec", f'cd "$0"; {script}', directory], check=True)


def listings(m):
    return m.status()["backend"]["lists"]


@pytest.mark.usefixtures("idle_clock")
@pytest.mark.parametrize("kind", ["s3", "s3-below-the-root", "file"])
def test_each_change_of_names_moves_the_time_on_all_nodes_at_once(zc, bucket, work, kind):
    bucket.write({"d/f": b"f"})
    at = "at" if kind == "s3-below-the-root" else ""
    source = fill(work, {"d/f": 1})[0] if kind == "file" else "/at=" * bool(at) + bucket.url
    nodes = [Nodes(zc).start(i, source, "--writable", "--metadata-ttl", "1h", server=bucket) for i in (1, 2)]
    Nodes.meet(*nodes)
    for directory in "", "d":
        paths = [node.join(at, directory) for node in nodes]
        for change in CHANGES:
            before = [watch(path) for path in paths]
            shell(paths[0], change)
            after = [mtime(path) for path in paths]
            assert after[0] > before[0] and after[1] > before[1], (directory, change)
            assert [watch(path) for path in paths] == after, (directory, change)


@pytest.mark.usefixtures("idle_clock")
def test_python_finds_another_nodes_module_and_a_rewrite_keeps_the_time(zc, bucket):
    bucket.write({"d/f": b"f"})
    writer, other = (Nodes(zc).start(i, bucket.url, "--writable", "--metadata-ttl", "1h", server=bucket)
                     for i in (1, 2))
    Nodes.meet(writer, other)
    finder = importlib.machinery.FileFinder(other.join("d"), (importlib.machinery.SourceFileLoader, [".py"]))
    assert not finder.find_spec("model")
    Path(writer, "d/model.py").write_bytes(b"layers = 1\n")
    assert finder.find_spec("model")
    before = watch(other.join("d"))
    shell(writer, "echo >>d/model.py; chmod +x d/model.py")
    assert mtime(other.join("d")) == before


@pytest.mark.parametrize("ttl, names", [("1s", 1), ("minimal", 1), ("1s", 4100), ("indefinite", 1)])
def test_another_clients_change_moves_the_time_after_the_ttl_or_a_refresh(zc, ttl, names):
    """None of the changes gives a directory a newer file."""
    keys = ["f", "added/f", "renamed/f", "same/f", "deleted/f", *(f"deleted/{i}" for i in range(names))]
    with WriteStore({key: key.encode() for key in keys}) as store:
        m = zc.mount("s3://bucket", "--metadata-ttl", ttl, server=store)
        before = {name: watch(m.join(name)) for name in ("", "added", "renamed", "deleted", "same")}
        upgrade(m)
        for key in "added/sub/f", "renamed/g":
            store.put(key, key.encode(), 1000)
        for key in "f", "renamed/f", "deleted/f":
            store.delete(key)

        def unchanged():
            return [name for name, ns in before.items() if mtime(m.join(name)) == ns]

        if ttl == "indefinite":
            zc.ok("refresh", m)
        else:
            wait_for(lambda: set(unchanged()) <= {"", "same"}, step=0.2)
            wait_for(lambda: mtime(m) != before[""], step=0.2)  # without lookups in the root
        assert unchanged() == ["same"] and watch(m.join("same")) == before["same"]


def test_a_deletion_that_is_noticed_late_does_not_make_a_checkpoint_the_newest(zc):
    with WriteStore({"first/model": b"1", "first/lock": b"2"}) as store:
        m = zc.mount("s3://bucket", "--metadata-ttl", "indefinite", server=store)
        before = watch(m.join("first"))
        store.delete("first/lock")
        store.put("second/model", b"3", time.time() + 1)
        time.sleep(1)
        zc.ok("refresh", m)
        assert before < mtime(m.join("first")) < mtime(m.join("second"))


def test_many_directories_are_checked_in_turns(zc, idle_clock):
    names = [f"{i:03}" for i in range(80)]
    with WriteStore({f"{name}/{file}": f"{name}{file}".encode() for name in names for file in "ab"}) as store:
        m = zc.mount("s3://bucket", "--metadata-ttl", "2s", "--prefetch", "off", server=store)
        before = [watch(m.join(name)) for name in names]
        store.delete(f"{names[-1]}/a")
        idle_clock.wait(2)
        sent = listings(m)
        assert [mtime(m.join(name)) for name in names[:-1]] == before[:-1]
        assert listings(m) - sent <= 2 * (BUDGET + 1)  # two periods, each with a listing of the root
        wait_for(lambda: [mtime(m.join(name)) for name in names] != before, step=0.5)


def directories(names):
    return WriteStore({f"{name}/{file}": f"{name}{file}".encode() for name in names for file in "fg"})


def test_a_scan_shows_the_changes_below_every_parent(zc, idle_clock):
    runs = [f"{experiment}/{run}" for experiment in "abcdefgh" for run in range(6)]
    with directories(runs) as store:
        m = zc.mount("s3://bucket", "--metadata-ttl", "2s", "--prefetch", "off", server=store)
        before = {Path(m, run): watch(m.join(run)) for run in runs}
        for experiment in "abcdefgh":
            store.delete(f"{experiment}/3/g")
        idle_clock.wait(3)
        moved = [run.name for experiment in Path(m).iterdir() for run in experiment.iterdir()
                 if mtime(run) != before[run]]
        assert moved == ["3"] * 8


def test_a_scan_checks_siblings_in_parallel_and_within_the_budget(zc, idle_clock):
    names, checked, answers = [f"{i:03}" for i in range(80)], set(), threading.Event()

    def hold(_, request):
        if request.query.get("prefix"):
            checked.add(request.query["prefix"].rstrip("/"))
            answers.wait(60)

    with directories(names) as store:
        m = zc.mount("s3://bucket", "--metadata-ttl", "2s", "--prefetch", "off", server=store)
        before = [watch(m.join(name)) for name in names]
        idle_clock.wait(3)
        os.listdir(m)
        store.before = hold
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            pool.submit(mtime, m.join(names[0]))
            try:
                wait_for(lambda: len(checked) > 1)
            finally:
                answers.set()
        assert [mtime(m.join(name)) for name in names] == before
        assert set(names[:BUDGET]) <= checked and len(checked) <= 2 * BUDGET  # it may reach into a second period


def test_the_unused_checks_of_siblings_leave_the_budget_to_other_directories(zc, idle_clock):
    names = [f"{i:03}" for i in range(80)]
    with directories(names) as store:
        m = zc.mount("s3://bucket", "--metadata-ttl", "2s", "--prefetch", "off", server=store)
        before = {name: watch(m.join(name)) for name in names}
        polled = names[::20]
        for name in polled:
            store.delete(f"{name}/g")
        idle_clock.wait(3)
        os.listdir(m)
        assert [name for name in polled if mtime(m.join(name)) > before[name]] == polled


@pytest.mark.nightly
def test_a_scan_leaves_the_budget_of_other_applications(zc, idle_clock):
    names = [f"{i:03}" for i in range(80)]
    with directories(names) as store:
        m = zc.mount("s3://bucket", "--metadata-ttl", "6s", "--prefetch", "off", server=store)
        before = {name: watch(m.join(name)) for name in names}
        store.delete(f"{names[-1]}/g")
        idle_clock.wait(7)
        assert {path.name: mtime(path) for path in Path(m).iterdir()} == before
        idle_clock.wait(2.5)  # the scan has ended, but not its period
        assert mtime(m.join(names[-1])) > before[names[-1]]


def test_the_first_scan_after_the_ttl_shows_the_new_time(zc, idle_clock):
    """A job selects the newest checkpoint like this, and an importer finds a new module."""
    with WriteStore({"run/a/f": b"f", "run/a/g": b"g", "run/b/f": b"h"}) as store:
        m = zc.mount("s3://bucket", "--metadata-ttl", "1s", server=store)
        before = {name: watch(m.join("run", name)) for name in "ab"}
        store.delete("run/a/g")
        idle_clock.wait(2)
        assert [path.name for path in Path(m, "run").iterdir() if mtime(path) > before[path.name]] == ["a"]


def test_the_first_scan_after_a_refresh_shows_the_new_time(zc):
    with WriteStore({"run/a/f": b"f", "run/a/g": b"g"}) as store:
        m = zc.mount("s3://bucket", "--metadata-ttl", "1h", server=store)
        before = watch(m.join("run/a"))
        store.delete("run/a/g")
        zc.ok("refresh", m)
        assert [mtime(path) > before for path in Path(m, "run").iterdir()] == [True]


def test_an_earlier_deletion_moves_the_time_only_after_a_reader_has_closed_the_directory(zc):
    """tar compares the times before and after it reads a directory."""
    with WriteStore({f"d/{i}": b"%d" % i for i in range(4100)}) as store:
        m = zc.mount("s3://bucket", "--metadata-ttl", "1s", "--prefetch", "off", server=store)
        opened = threading.Event()
        os.listdir(m.join("d"))
        store.before = lambda _, request: "continuation-token" in request.query and opened.wait(60)
        store.delete("d/0")
        before = mtime(m.join("d"))
        time.sleep(2)
        with os.scandir(m.join("d")) as entries:
            opened.set()
            assert "0" not in [next(entries).name for _ in range(4099)]
            let_timers_run(1)
            assert mtime(m.join("d")) == before
        wait_for(lambda: mtime(m.join("d")) > before)


def test_a_silent_store_delays_the_stat_of_only_one_directory(zc):
    """Each directory has its own parent, so no check starts together with another."""
    names, answers, held = [f"{parent}/run" for parent in "abcd"], threading.Event(), set()

    def hold(_, request):
        if request.query.get("prefix", "").endswith("/run/"):
            held.add(request.query["prefix"])
            answers.wait(60)

    with directories(names) as store:
        m = zc.mount("s3://bucket", "--metadata-ttl", "2s", "--prefetch", "off", server=store)
        before = [watch(m.join(name)) for name in names]
        store.delete("d/run/g")
        time.sleep(3)
        for parent in "abcd":
            os.listdir(m.join(parent))
        store.before = hold
        try:
            assert [mtime(m.join(name)) for name in names] == before and len(held) <= 1
        finally:
            answers.set()
        wait_for(lambda: mtime(m.join("d/run")) > before[-1], step=0.2)


@pytest.mark.usefixtures("idle_clock")
def test_paths_through_a_large_directory_do_not_list_it(zc):
    with WriteStore({f"d/{i}": b"%d" % i for i in range(4100)}) as store:
        m = zc.mount("s3://bucket", "--metadata-ttl", "minimal", "--prefetch", "off", server=store)
        os.listdir(m.join("d"))
        before = m.status()["vfs"]["listings"]
        for i in range(20):
            os.stat(m.join("d", str(i)))
            time.sleep(0.2)
        assert m.status()["vfs"]["listings"] == before


@pytest.mark.full
def test_an_evicted_listing_moves_the_time_only_if_its_names_differ(zc):
    keys = ["same/a", "changed/a", "changed/b", *(f"many/{i}" for i in range(40_000))]
    with WriteStore({key: key.encode() for key in keys}) as store:
        m = zc.mount("s3://bucket", "--metadata-memory", "1MiB", "--metadata-ttl", "1h", server=store)
        os.listdir(m.join("many"))
        before = {name: watch(m.join(name)) for name in ("same", "changed")}
        with os.scandir(m.join("many")):  # keeps the cache full
            wait_for(lambda: m.status()["at_limit"]["dropped_directories"] >= 2, step=0.5)
        store.delete("changed/a")
        wait_for(lambda: watch(m.join("changed")) > before["changed"])
        assert watch(m.join("same")) == before["same"]
