# SPDX-License-Identifier: Apache-2.0
"""Tests of close-to-open: which sources have it, what their calls see, what they cost, and what happens in an outage.

write/test_differential.py compares separate mounts with a local disk."""

import collections
import contextlib
import errno
import io
import itertools
import os
import shutil
import subprocess
import threading
import time
import zipfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from servers.filterproxy import Rejection
from servers.writestore import Refusal, WriteStore
from support.held_responses import HeldResponse
from support.idle_clock import let_timers_run
from support.loopback import Nodes
from support.recorded_bucket import DENIED, recorded_bucket  # noqa: F401
from support.zcache import HANG_S, settle, wait_for

OUTAGE = Rejection(400, "Broken")  # it is not retried, so no call waits for a timeout
MINIMAL, CLOSE_TO_OPEN = ["--metadata-ttl", "minimal"], ["--metadata-ttl", "close-to-open"]
LONG_TTL = ["--metadata-ttl", "1h"]


@pytest.fixture(name="server")
def server_fixture(stores):
    return stores.get("versitygw")


@pytest.fixture(name="pool")
def pool_fixture():
    with ThreadPoolExecutor(4) as pool:
        yield pool


def mount(zc, bucket, *options, **settings):
    return zc.mount(f"s3://{bucket.name}", "--prefetch", "off", *options, server=bucket.proxy, **settings)


def delete(bucket, key):
    bucket.client.delete_object(Bucket=bucket.name, Key=key)


def error_of(call, *arguments):
    with pytest.raises(OSError) as raised:  # noqa: PT011 (the caller compares the number)
        call(*arguments)
    return raised.value.errno


def in_new_thread(call, *arguments):
    with ThreadPoolExecutor(1) as thread:
        return thread.submit(call, *arguments).result()


# ------------------------------------------------------------------ which sources


@pytest.mark.parametrize("options, consistency", [
    pytest.param(["--writable"], "close-to-open", marks=pytest.mark.in_default),
    (["--writable", "--global-locks"], "close-to-open"),
    (["--writable", "--negative-metadata-ttl", "30"], "close-to-open"),
    (["--writable", "--write-back", *CLOSE_TO_OPEN], "close-to-open"),
    (["--writable", "--bind", *CLOSE_TO_OPEN], "close-to-open"),
    (CLOSE_TO_OPEN, "close-to-open"),
    (MINIMAL, "minimal"),
    (["--writable", *MINIMAL], "minimal"),
    (["--writable", *LONG_TTL], "ttl"),
    (["--writable", "--write-back"], "ttl"),
    (["--writable", "--bind"], "ttl"),
    ([], "ttl")], ids=lambda value: " ".join(value) if isinstance(value, list) else value)
def test_the_options_decide_whether_calls_ask_the_store(zc, bucket, idle_clock, options, consistency):
    options = [f"--bind={Nodes(zc).address(1)}" if option == "--bind" else option for option in options]
    for name in "replaced", "deleted", "linked":
        bucket.put(f"run/{name}", b"old")
    m = mount(zc, bucket, *options)
    run = Path(m, "run")

    def observe():
        return (in_new_thread((run / "replaced").read_bytes), in_new_thread((run / "deleted").exists),
                in_new_thread((run / "new").exists), in_new_thread((run / "linked").read_bytes),
                sorted(os.listdir(run)))

    os.listdir(run)
    before = observe()
    for name in "replaced", "new":
        bucket.put(f"run/{name}", b"new")
    bucket.put("run/linked.rclonelink", b"new")
    for name in "deleted", "linked":
        delete(bucket, f"run/{name}")
    current = b"new", False, True, b"new", ["linked", "new", "replaced"]
    assert observe() == (before if consistency == "ttl" else current)
    status = m.status()
    assert status["sources"][0]["consistency"] == consistency
    assert (status["options"]["metadata-ttl"] == 0) == (consistency != "ttl")
    assert (consistency in zc.ok("status", "--all", m).stdout.partition("  mode ")[2].splitlines()[0]) == (
        consistency != "ttl")


def test_each_source_of_a_mount_has_its_own_mode(zc, bucket):
    bucket.put("data/image", b"image")
    url = f"s3://{bucket.name}"
    m = zc.mount([f"/data={url}/data", f"/out={url}/out"], "--frozen=/data", "--writable=/out", server=bucket.proxy)
    zc.ok("source", "add", "--writable", m, f"/added={url}/added")
    zc.ok("source", "add", "--writable", *LONG_TTL, m, f"/cached={url}/cached")
    assert {source["path"]: source["consistency"] for source in m.status()["sources"]} == {
        "/data": "ttl", "/out": "close-to-open", "/added": "close-to-open", "/cached": "ttl"}
    assert m.read("data/image") == b"image"
    settle([m])
    bucket.requests.clear()
    assert m.read("data/image") == b"image" and bucket.requests == []


@pytest.mark.parametrize("words, message", [
    (["mount", "--frozen", *CLOSE_TO_OPEN], "no effect with --frozen"),
    (["mount", *CLOSE_TO_OPEN, "--negative-metadata-ttl", "5"], "no effect with --metadata-ttl close-to-open"),
    (["mount", "--negative-metadata-ttl", "close-to-open"], "'indefinite' or 'minimal'"),
    (["mount", "--metadata-ttl", "close_to_open"], "'close-to-open' or 'minimal'"),
    (["serve", "--keep-cache", *CLOSE_TO_OPEN], "no effect without a mount")])
def test_the_mode_is_refused_where_it_has_no_effect(zc, words, message):
    point, cache = zc.place()
    zc.fails(*words, "--cache-dir", cache, f"file://{cache}", *[point] * (words[0] == "mount"), words=message, status=2)


# ------------------------------------------------------------------ directories


def outlast_reuse():
    """A mount reuses an answer for its shortest round trip so far, or 100 ms at most. On a busy machine, its first
    requests can take longer than another mount's whole removal."""
    time.sleep(0.1)


@pytest.mark.parametrize("options", [[], MINIMAL], ids=["default", "minimal"])
def test_a_directory_that_another_mount_has_removed_can_be_made_again(zc, bucket, options):
    ours, theirs = (Path(mount(zc, bucket, "--writable", *options), "lock") for _ in range(2))
    theirs.mkdir()
    assert error_of(ours.mkdir) == errno.EEXIST and ours.is_dir()
    theirs.rmdir()
    outlast_reuse()
    ours.mkdir()
    assert error_of(theirs.mkdir) == errno.EEXIST


def test_with_the_minimal_ttl_a_removed_directory_is_gone_after_a_round_trip(zc, bucket):
    writer, reader = mount(zc, bucket, "--writable"), mount(zc, bucket, *MINIMAL)
    for step in range(5):
        Path(writer, f"run/{step}").mkdir(parents=True)
        Path(writer, f"run/{step}/model").write_text("model")
        assert Path(reader, f"run/{step}/model").read_text() == "model"
        shutil.rmtree(Path(writer, "run"))
        outlast_reuse()
        assert not Path(reader, f"run/{step}").exists() and not Path(reader, "run").exists()


def test_a_refresh_shows_that_a_directory_is_gone(zc, bucket):
    bucket.put("run/model", b"model")
    m = mount(zc, bucket, "--writable")
    assert m.read("run/model") == b"model"
    shutil.rmtree(Path(mount(zc, bucket, "--writable"), "run"))
    zc.ok("refresh", m)
    assert not os.path.exists(m.join("run"))


@pytest.mark.parametrize("options", [[], ["--metadata-ttl", "1h"]], ids=["default", "ttl"])
def test_a_listing_of_several_pages_has_the_files_that_are_not_uploaded_yet(zc, options):
    names = [f"{number:04}" for number in range(1100)]
    with WriteStore(dict.fromkeys(names, b"stored")) as store:
        m = zc.mount("s3://bucket", "--writable", *options, server=store)
        with open(m.join("0500.open"), "wb"):
            assert os.listdir(m) == sorted([*names, "0500.open"])
        zc.finish()


@pytest.mark.parametrize("has_open_file", [False, True], ids=["alone", "beside-a-log"])
def test_a_listing_of_several_pages_keeps_a_file_that_is_replaced_meanwhile(zc, pool, has_open_file):
    names, second_page, is_stale = [f"{number:04}" for number in range(1100)], threading.Event(), threading.Event()

    def hold_second_page(kind, request):
        if "continuation-token" in request.path:
            second_page.set()
            is_stale.wait(HANG_S)

    with WriteStore(dict.fromkeys(names, b"stored") | {"0000": bytes(40 << 20)}) as store:
        m = zc.mount("s3://bucket", "--writable", "--prefetch", "off", server=store)
        with open(m.join("0000"), "rb", buffering=0) as reader, \
                open(m.join("log"), "wb") if has_open_file else contextlib.nullcontext():
            settle([m])
            store.before = hold_second_page
            listing = pool.submit(os.listdir, m)
            try:
                assert second_page.wait(HANG_S)
                store.put("0000", b"new")
                assert error_of(os.pread, reader.fileno(), 10, 35 << 20) == errno.ESTALE
            finally:
                is_stale.set()
            assert listing.result(HANG_S) == names + ["log"] * has_open_file
        zc.finish()


def test_the_fsync_of_a_large_directory_does_not_wait_for_its_listing(zc, pool):
    """SQLite syncs the directory at each commit, while its journal is open."""
    synced = threading.Event()

    def sync_directory():
        fd = os.open(m, os.O_RDONLY)
        os.fsync(fd)
        os.close(fd)

    with WriteStore({f"{number:04}": b"stored" for number in range(1100)}) as store:
        m = zc.mount("s3://bucket", "--writable", server=store)
        with open(m.join("journal"), "wb"):
            settle([m])
            store.before = lambda kind, request: "continuation-token" in request.path and synced.wait(HANG_S)
            try:
                pool.submit(sync_directory).result(HANG_S / 2)
            finally:
                synced.set()
        zc.finish()


# ------------------------------------------------------------------ this mount's own files


@pytest.mark.parametrize("change", ["replace", "delete"])
@pytest.mark.parametrize("call", ["open", "list"])
def test_a_closed_file_with_an_inherited_descriptor_does_not_hide_a_later_change(zc, bucket, change, call):
    m = mount(zc, bucket, "--writable")
    with open(m.join("model"), "wb") as file:
        child = subprocess.Popen(["cat"], stdin=subprocess.PIPE, pass_fds=[file.fileno()])
        file.write(b"own")
    with child:
        assert bucket.contents() == {"model": b"own"}
        if change == "replace":
            bucket.put("model", b"other")
        else:
            delete(bucket, "model")
        if call == "list":
            assert os.listdir(m) == list(bucket.contents())
        assert {path.name: path.read_bytes() for path in [Path(m, "model")] if path.exists()} == bucket.contents()


# ------------------------------------------------------------------ responses that overtake each other


@pytest.mark.parametrize("change", ["replace", "delete"])
@pytest.mark.parametrize("later", ["stat", "scan"])
def test_an_earlier_query_does_not_undo_a_later_response(zc, bucket, pool, change, later):
    bucket.put("model", b"old")
    m = mount(zc, bucket, "--writable")
    path = Path(m, "model")
    path.stat()

    def sizes():
        if later == "stat":
            return [path.stat().st_size] if path.exists() else []
        with os.scandir(m) as entries:
            return [entry.stat().st_size for entry in entries]

    with HeldResponse(bucket.proxy, "HeadObject") as held:
        earlier = pool.submit(lambda: [path.read_bytes()] if path.exists() else [])
        held.wait()
        if change == "replace":
            bucket.put("model", b"replaced")
        else:
            delete(bucket, "model")
        assert sizes() == [len(data) for data in bucket.contents().values()]
        changes = m.status()["vfs"]["changes"]
    assert earlier.result() == list(bucket.contents().values())
    assert m.status()["vfs"]["changes"] == changes


def test_an_earlier_listing_does_not_undo_a_later_query(zc, bucket, pool):
    bucket.put("model", b"old")
    m = mount(zc, bucket, "--writable")
    os.stat(m.join("model"))
    with HeldResponse(bucket.proxy, "ListObjects") as held:
        listing = pool.submit(os.listdir, m)
        held.wait()
        bucket.put("model", b"replaced")
        with open(m.join("model"), "rb") as file:
            held.release()
            assert listing.result() == ["model"]
            assert Path(f"/proc/self/fd/{file.fileno()}").read_bytes() == b"replaced"  # its inode is still current


@pytest.mark.parametrize("call", [lambda m: "new" in os.listdir(m), lambda m: os.path.exists(m.join("new"))],
                         ids=["list", "stat"])
def test_a_call_does_not_join_a_listing_that_began_before_it(zc, bucket, pool, call):
    m = mount(zc, bucket, "--writable")
    with HeldResponse(bucket.proxy, "ListObjects") as held:
        earlier = pool.submit(os.listdir, m)
        held.wait()
        bucket.put("new", b"")
        bucket.requests.clear()
        later = [pool.submit(call, m) for _ in range(3)]
        # The kernel sends one lookup of a name at a time.
        wait_for(lambda: m.status()["waits"]["listings"]["waiting"] >= 2)
    assert [each.result() for each in later] == [True] * 3 and earlier.result() in ([], ["new"])


@pytest.mark.sanitized
def test_an_open_succeeds_although_the_file_is_replaced_after_each_query(zc, bucket, idle_clock):
    bucket.put("progress", b"0")
    m = mount(zc, bucket, "--writable")
    steps = iter(range(1, 8))

    def replace(request, status):
        if request.operation == "GetObject" or (request.operation == "ListObjects" and "progress" in request.path):
            return
        for step in itertools.islice(steps, 1):
            bucket.put("progress", b"%d" % step)

    bucket.proxy.on_response = replace
    assert m.read("progress") == b"7"


def test_an_object_that_needs_another_key_has_attributes(zc, bucket):
    bucket.put("theirs", b"stored")
    m = mount(zc, bucket, "--writable")
    bucket.proxy.filter = lambda request: Rejection(400, "InvalidRequest") if request.key == "theirs" else None
    assert [os.stat(m.join("theirs")).st_size for _ in range(2)] == [6, 6]


def test_a_file_that_may_not_be_read_can_still_be_replaced_and_deleted(zc, bucket):
    bucket.put("theirs", b"stored")
    m = mount(zc, bucket, "--writable")
    bucket.proxy.filter = lambda request: DENIED if request.operation in ("HeadObject", "GetObject") else None
    for name in "ours", "theirs":
        for text in "first", "second":
            Path(m, name).write_text(text)
            assert Path(m, name).stat().st_size == len(text) and Path(m, name).read_text() == text
        Path(m, name).unlink()
    assert os.listdir(m) == []


def test_a_file_that_may_not_be_read_is_found_at_the_end_of_a_large_directory(zc):
    def refuse_reads(kind, request):
        if kind == "read" and request.key:
            raise Refusal(403, "AccessDenied")

    with WriteStore({f"{number:04}": b"stored" for number in range(6500)}) as store:
        m = zc.mount("s3://bucket", "--writable", "--prefetch", "off", server=store)
        store.before = refuse_reads
        assert os.stat(m.join("6499")).st_size == 6
        os.unlink(m.join("6499"))
        assert error_of(os.stat, m.join("6499")) == errno.ENOENT
        zc.finish()


# ------------------------------------------------------------------ scans


def test_only_the_thread_of_a_scan_trusts_its_listing_and_only_for_stat(zc, bucket, idle_clock):
    for name in "abcd":
        bucket.put(name, b"old")
    bucket.put("link.rclonelink", b"a")
    m = mount(zc, bucket, "--writable")
    assert [m.read(name) for name in ("a", "b", "c", "d", "link")] == [b"old"] * 5
    with os.scandir(m) as entries:
        next(entries)
        for name in "ab":
            bucket.put(name, b"replaced")
        delete(bucket, "c")
        bucket.put("link.rclonelink", b"d")
        bucket.put("new", b"")
        assert in_new_thread(os.path.getsize, m.join("a")) == len(b"replaced")
        assert m.read("b") == b"replaced" and error_of(m.read, "c") == errno.ENOENT
        assert m.read("link") == b"old" and os.path.exists(m.join("new"))
        bucket.put("d", b"replaced")
        wait_for(lambda: os.path.getsize(m.join("d")) == len(b"replaced"), seconds=3)


def test_the_open_of_a_scan_survives_a_second_replacement(zc, bucket, idle_clock):
    """The first attempt fails with ESTALE, and the kernel does not retry the second."""
    bucket.put("model", b"1")
    m = mount(zc, bucket, "--writable")
    replacements = [b"3"]

    def replace_again(request, _):
        if request.operation == "HeadObject" and replacements:
            bucket.put("model", replacements.pop())

    with os.scandir(m) as entries:
        next(entries)
        bucket.put("model", b"2")
        bucket.proxy.on_response = replace_again
        assert m.read("model") == b"3"


# ------------------------------------------------------------------ requests


FILES = 30
# name -> (shell command in a directory `d` with FILES cached files, the HEADs and LISTs that it sends)
COSTS = {
    "cached file": ("cat d/1", (1, 0)),
    "missing name": ("! test -e d/none", (0, 1)),
    "ls -l": ("ls -l d", (0, 1)),
    "find -size": ("find d -size +1", (0, 2)),  # like grep, it also opens its working directory
    "grep -r": ("! grep -r nothing d", (FILES, 2)),
    "new file": ("echo >d/new", (0, 1)),
}


def test_common_calls_send_the_stated_requests(zc, bucket, idle_clock):
    for number in range(FILES):
        bucket.put(f"d/{number}", b"data")
    m = mount(zc, bucket, "--writable")
    subprocess.run(["sh", "-ec", "cat d/*; for i in $(seq 20); do echo >$i; done"], cwd=m, check=True,
                   capture_output=True)
    costs = {}
    for name, (command, _) in COSTS.items():
        settle([m])
        bucket.requests.clear()
        subprocess.run(["sh", "-ec", command], cwd=m, check=True, capture_output=True, env={"PATH": os.defpath})
        counts = collections.Counter(operation for operation, _ in bucket.requests)
        assert not counts["GetObject"]
        costs[name] = counts["HeadObject"], counts["ListObjects"]
    assert costs == {name: cost for name, (_, cost) in COSTS.items()}


def test_a_lookup_does_not_list_a_large_directory(zc):
    with WriteStore({f"{number:05}": b"" for number in range(5000)}) as store:
        m = zc.mount("s3://bucket", "--writable", "--prefetch", "off", server=store)
        assert [os.path.exists(m.join(name)) for name in ("04999", "none", "04000")] == [True, False, True]
        vfs = m.status()["vfs"]
        assert vfs["listings"] == 1 and vfs["entries"] < 300


@pytest.mark.parametrize("files", [300, 5000])
def test_a_scan_that_outlasts_its_listing_lists_again(zc, idle_clock, files):
    with WriteStore({f"{number:05}": b"" for number in range(files)}) as store:
        m = zc.mount("s3://bucket", "--writable", "--prefetch", "off", server=store)
        with os.scandir(m) as entries:
            names = [next(entries).name for _ in range(files - 1)]
            for name in names[:100]:
                os.stat(m.join(name))
            before = m.status()["vfs"]["listings"]
            wait_for(lambda: os.stat(m.join(names[100])) and m.status()["vfs"]["listings"] > before, seconds=5)
            settle([m])
            heads = m.requests()["heads"]
            for name in names[101:200]:
                os.stat(m.join(name))
            assert m.requests()["heads"] == heads


def test_du_uses_a_listing_that_has_taken_several_seconds(zc, idle_clock):
    with WriteStore({f"{number:04}": b"" for number in range(1100)}) as store:
        m = zc.mount("s3://bucket", "--writable", "--prefetch", "off", server=store)
        store.before = lambda kind, request: "continuation-token" in request.path and let_timers_run(2.5)
        subprocess.run(["du", "-s", m], check=True, capture_output=True)
        assert m.requests()["heads"] == 0


# ------------------------------------------------------------------ outages


@contextlib.contextmanager
def outage(bucket):
    bucket.proxy.filter = lambda request: OUTAGE
    try:
        yield
    finally:
        bucket.proxy.filter = bucket.filter


@pytest.mark.parametrize("options", [
    ["--writable"], ["--writable", *MINIMAL], ["--writable", "--metadata-ttl", "1"],
    ["--writable", "--write-back", "--metadata-ttl", "1"], ["--writable", "--bind", "--metadata-ttl", "1"],
    ["--writable", "--keep-cache", "--metadata-ttl", "1"], CLOSE_TO_OPEN], ids=" ".join)
def test_no_expired_name_is_used_in_an_outage(zc, bucket, options):
    options = [f"--bind={Nodes(zc).address(1)}" if option == "--bind" else option for option in options]
    bucket.put("run/config", b"{}")
    keep = "--keep-cache" in options
    m = mount(zc, bucket, *(option for option in options if option != "--keep-cache"), keep=keep)
    run = Path(m, "run")
    assert os.listdir(run) == ["config"] and m.read("run/config") == b"{}"
    bucket.put("run/checkpoint", b"trained")

    def fails():
        with contextlib.suppress(OSError):
            return os.listdir(run) is None
        return True

    with outage(bucket):
        wait_for(fails, seconds=5)
        wait_for(lambda: not os.path.exists(run / "config"), seconds=5)
        for _ in range(2):  # the first failure must not revive the names
            calls = (os.listdir, run), (os.stat, run / "checkpoint"), (open, run / "config"), (open, run / "new", "w")
            assert [error_of(*call) for call in calls] == [errno.EIO] * len(calls)
    assert sorted(os.listdir(run)) == ["checkpoint", "config"]


@pytest.mark.sanitized
@pytest.mark.parametrize("failed_opens", [1, 2])
@pytest.mark.parametrize("options", [[], ["--write-back", *CLOSE_TO_OPEN], ["--metadata-ttl", "1"]], ids=" ".join)
def test_zipfile_keeps_an_archive_if_the_store_returns_between_its_opens(zc, bucket, idle_clock, monkeypatch, options,
                                                                         failed_opens):
    m = mount(zc, bucket, "--writable", *options)
    path, modes = Path(m, "results.zip"), []
    with zipfile.ZipFile(path, "w") as archive:
        archive.writestr("first", "result")
    wait_for(lambda: m.status()["stage"]["unsent"] == 0)

    def open_in_outage(file, mode):
        modes.append(mode)
        with outage(bucket) if len(modes) <= failed_opens else contextlib.nullcontext():
            return open(file, mode)

    with outage(bucket):
        wait_for(lambda: not in_new_thread(os.path.exists, path))
    with monkeypatch.context() as patch:
        patch.setattr(io, "open", open_in_outage)
        assert error_of(zipfile.ZipFile, path, "a") == errno.EIO and modes == ["r+b", "w+b", "wb"]
    with zipfile.ZipFile(path) as archive:
        assert archive.namelist() == ["first"]
    path.write_bytes(b"A program that has read the file may replace it.")


def test_with_a_ttl_the_truncation_after_an_outage_is_refused_only_twice(zc, bucket, idle_clock):
    bucket.put("model", b"old")
    save = Path(mount(zc, bucket, "--writable", *LONG_TTL), "model").write_text
    with outage(bucket):
        assert error_of(save, "new") == errno.EIO
    assert [error_of(save, "new") for _ in range(2)] == [errno.EIO] * 2 and save("new") == 3


def test_a_save_that_is_repeated_after_an_outage_succeeds(zc, bucket, idle_clock):
    bucket.put("model", b"old")
    save = Path(mount(zc, bucket, "--writable"), "model").write_text
    with outage(bucket):
        assert error_of(save, "new") == errno.EIO
    assert [error_of(save, "new") for _ in range(2)] == [errno.EIO] * 2 and save("new") == 3
    with outage(bucket):
        assert error_of(save, "new") == errno.EIO
    let_timers_run(1.5)
    assert save("new") == 3


@pytest.mark.parametrize("options", [MINIMAL, ["--metadata-ttl", "1"]], ids=" ".join)
def test_a_working_directory_keeps_its_path_in_an_outage(zc, bucket, options):
    bucket.put("run/config", b"{}")
    m = mount(zc, bucket, "--writable", *options)
    with subprocess.Popen(["env", "-C", m.join("run"), "cat"], stdin=subprocess.PIPE) as job:
        wait_for(lambda: os.readlink(f"/proc/{job.pid}/cwd") == m.join("run"))
        assert m.read("run/config") == b"{}"
        with outage(bucket):
            wait_for(lambda: not os.path.exists(m.join("run/config")), seconds=5)
            assert os.readlink(f"/proc/{job.pid}/cwd") == m.join("run")


def test_a_read_only_source_with_the_minimal_ttl_serves_cached_files_in_an_outage(zc, bucket):
    bucket.put("run/config", b"{}")
    m = mount(zc, bucket, *MINIMAL)
    assert os.listdir(m.join("run")) == ["config"] and m.read("run/config") == b"{}"
    with outage(bucket):
        assert os.listdir(m.join("run")) == ["config"] and m.read("run/config") == b"{}"
