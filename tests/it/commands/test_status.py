# SPDX-License-Identifier: Apache-2.0
"""Tests of the questions that `zcache status` and `zcache top` answer: how much is cached, what applications wait
for, what a job cost, and what the cache saved."""

import contextlib
import json
import os
import re
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from servers.oddstore import OddStore, Pattern
from servers.s3 import freeze, thaw
from servers.writestore import WriteStore
from support.loopback import Nodes
from support.zcache import wait_for

pytestmark = pytest.mark.in_default

MIB = 1 << 20
CAUSES = {"store", "peers", "listings", "uploads", "full_cache", "cache_disk"}


def status(zc, *args):
    return json.loads(zc.ok("status", "--json", *args).stdout)


def write(path, data):
    with open(path, "wb") as f:
        f.write(data)


def save(zc, path, *args):
    """Saves a status for --since, and returns the file's path."""
    path.write_text(zc.ok("status", "--json", *args).stdout)
    return path


def amounts(row):
    return row["cached_files"], row["files"], row["cached_bytes"], row["bytes"]


# How much is cached


def test_status_of_a_path_reports_its_cached_part_without_downloads(zc, tmp_path):
    objects = {"a/1": b"x" * 100, "a/sub/2": b"x" * 300, "a/empty": b"", "ab/3": b"x" * 50, "large": Pattern(24 * MIB)}
    with OddStore(objects) as store:
        m = zc.mount("s3://bucket", "--prefetch", "off", "--metadata-ttl", "indefinite", server=store)
        [cold] = status(zc, m.join("a"))["paths"]
        assert amounts(cold) == (1, 3, 0, 400) and store.sent == 0
        m.read("a/1")
        m.read("ab/3")
        with open(m.join("large"), "rb", buffering=0) as f:
            os.pread(f.fileno(), 100, 16 * MIB)
        wait_for(lambda: 0 < status(zc, "--cached", m.join("large"))["all_paths"]["cached_bytes"] < 24 * MIB)
        status(zc, "--cached", m)
        wait_for(lambda: m.status()["backend"]["in_flight"] == 0)
        before = m.status()

        text = zc.ok("status", m.join("a")).stdout
        assert "/a: 100 B of 400 B (25.0%), 2 of 3 files complete\n" in text and "from source" not in text
        both = status(zc, m.join("a"), m.join("ab/3"))
        assert [(row["mountpoint"], row["path"], row["cached_percent"]) for row in both["paths"]] == [
            (m.path, "/a", 25), (m.path, "/ab/3", 100)]
        assert amounts(both["all_paths"]) == (3, 4, 150, 450)
        assert "all paths: 150 B of 450 B (33.3%)" in zc.ok("status", m.join("a"), m.join("ab/3")).stdout
        listed = tmp_path / "list"
        listed.write_text(f"{m.join('a/1')}\n{m.join('a/sub')}\n" * 700)  # several requests
        assert amounts(status(zc, "-f", listed)["all_paths"]) == (700, 1400, 70_000, 280_000)

        after = m.status()
        assert (after["backend"], after["fetch"]["hits"]) == (before["backend"], before["fetch"]["hits"])
        zc.ok("free", m.join("a"))
        assert amounts(status(zc, m.join("a"))["paths"][0]) == (1, 3, 0, 400)


def test_only_current_versions_count_as_cached(zc, tmp_path):
    for name in "one", "two":
        (tmp_path / name).mkdir()
        write(tmp_path / name / "f", b"old")
    one = zc.mount(f"file://{tmp_path}/one", "--metadata-ttl", "minimal")
    two = zc.mount(f"file://{tmp_path}/two", "--writable")
    one.read("f")
    write(tmp_path / "one/f", b"newer")
    with open(two.join("staged"), "wb", buffering=0) as f:
        f.write(b"1234")
        assert [amounts(row) for row in status(zc, one, two)["paths"]] == [(0, 1, 0, 5), (1, 2, 4, 7)]
    failed = zc.fails("status", one.join("missing"), two, words="missing: No such file", status=1)
    assert "/: 4 B of 7 B" in failed.stdout
    zc.fails("status", "--cached", one.join("missing"), words="missing: No such file", status=1)
    for path in "missing", "missing/below", "f/below":  # without --cached, any path selects its mount
        shown = zc.ok("status", one.join(path))
        assert "from source" in shown.stdout and f"{path}: No" in shown.stderr
        assert status(zc, one.join(path))["mountpoint"] == one.path
    zc.fails("status", "--cached", words="takes PATHs", status=2)
    zc.fails("status", "--cluster", one, two, words="same mount", status=2)


# What applications wait for


@contextlib.contextmanager
def stalled(store, holds, *calls):
    """Runs the calls in threads, while the store holds back the requests for which holds(request) is true."""
    released, answer = threading.Event(), store.answer

    def late(request):
        if holds(request):
            released.wait(120)
        return answer(request)

    store.answer = late
    with ThreadPoolExecutor(len(calls)) as pool:
        running = [pool.submit(call) for call in calls]
        try:
            yield
        finally:
            released.set()
        for call in running:
            call.result()


def waiting(m):
    return {cause for cause, wait in m.status()["waits"].items() if wait["waiting"]}


def top(zc, m):
    [sample] = [v for v in json.loads(zc.ok("top", "-n", "1", "-i", "100ms", "--json").stdout)
                if v["mountpoint"] == m.path]
    return sample


def fill_cache(m):
    for name in "first", "second":
        write(m.join(name), bytes(20 * MIB))


def is_download(request):
    return request.command == "GET" and bool(request.key)


def is_write(request):
    return request.command in ("PUT", "POST", "DELETE")


STALLS = {  # mount options, the application, the requests that stall, the cause, the option that is suggested
    "open": ([], lambda m: m.read("d/small"), is_download, "store", ""),
    "read": ([], lambda m: m.read("d/large"), is_download, "store", ""),
    "readdir": ([], lambda m: os.listdir(m.join("unlisted")), lambda r: True, "listings", "metadata-ttl"),
    "lookup": ([], lambda m: os.stat(m.join("unlisted/f")), lambda r: True, "listings", "metadata-ttl"),
    "close": (["--writable"], lambda m: write(m.join("d/new"), b"new"), is_write, "uploads", "write-back"),
    "unlink": (["--writable"], lambda m: os.unlink(m.join("d/small")), is_write, "uploads", "write-back"),
    "write": (["--write-back", "--writable"], fill_cache, is_write, "full_cache", "cache-size"),
}


@pytest.mark.parametrize("call", STALLS)
def test_a_wait_is_charged_to_its_cause_while_it_lasts(zc, call):
    options, application, holds, cause, option = STALLS[call]
    with WriteStore({"d/small": b"small", "d/large": Pattern(5 * MIB), "unlisted/f": b"f"}) as store:
        m = zc.mount("s3://bucket", "--prefetch", "off", *options, server=store, size="32MiB")
        assert m.status()["waits"].keys() == CAUSES
        if cause != "listings":
            os.listdir(m.join("d"))
        with stalled(store, holds, lambda: application(m)):
            # Only the stalled call waits for a whole sample.
            sample = wait_for(lambda: (v := top(zc, m))["waiting_percent"][cause] > 50 and waiting(m) == {cause}
                              and v["bottleneck"]["cause"] == cause and v)
            assert sample["bottleneck"]["option"] == option
            wait_for(lambda: re.search(r"waited +\d+% of the time for .*\n +bottleneck ",
                                       zc.ok("top", "-n", "1", "-i", "100ms").stdout))
        wait_for(lambda: not waiting(m))
        wait = m.status()["waits"][cause]
        assert wait["count"] >= 1 and wait["total_s"] >= wait["elapsed_s"] - 0.01 and wait["elapsed_s"] > 0.1
        assert re.search(r"s for (the store|listings|uploads|a full cache); \d+ request", zc.ok("status", m).stdout)
        assert f'zcache_wait_seconds_total{{mountpoint="{m.path}",cause="{cause}"}} ' in zc.ok("metrics").stdout


def test_cached_reads_and_warming_do_not_count_as_waits(zc):
    with OddStore({"d/small": b"small", "d/large": Pattern(5 * MIB)}) as store:
        m = zc.mount("s3://bucket", "--metadata-ttl", "indefinite", server=store)
        m.warm()
        before = m.status()["waits"]
        assert before["store"]["count"] == 0
        for name in os.listdir(m.join("d")):
            m.read(f"d/{name}")
        after = m.status()
        assert after["waits"]["store"] == before["store"] and top(zc, m)["bottleneck"]["cause"] == ""
        assert f"--max-connections {after['limits']['max_connections']}," in zc.ok("status", m).stdout


LIMITS = {  # the option that binds: mount options, the size of each file, the number of readers
    "max-connections": (["--max-connections", "2"], 1000, 4),
    "buffer-memory": (["--buffer-memory", "16MiB"], 4 * MIB, 14),
}


@pytest.mark.parametrize("option", LIMITS)
def test_top_names_the_limit_that_readers_wait_for(zc, option):
    options, size, readers = LIMITS[option]
    with OddStore({str(i): Pattern(size) for i in range(readers)}) as store:
        m = zc.mount("s3://bucket", "--prefetch", "off", *options, server=store, size="16MiB")
        with stalled(store, is_download, *(lambda name=name: m.read(name) for name in os.listdir(m))):
            found = wait_for(lambda: (v := top(zc, m)["bottleneck"])["option"] == option and v)
            assert f"raise --{option}" in found["advice"]
        wait_for(lambda: not waiting(m))


def test_a_full_read_ahead_window_is_named(zc):
    def is_late_part(request):
        return is_download(request) and int(re.search(r"-(\d+)", request.headers["Range"])[1]) >= 64 * MIB

    with OddStore({"large": Pattern(112 * MIB)}) as store:
        m = zc.mount("s3://bucket", "--max-read-ahead", "32MiB", server=store)
        with stalled(store, is_late_part, lambda: m.read("large")):
            wait_for(lambda: "full read-ahead window of 32.0 MiB" in top(zc, m)["bottleneck"]["advice"])


def test_the_limit_on_parts_is_named(zc):
    with WriteStore() as store:
        m = zc.mount("s3://bucket", "--writable", "--max-upload-parts", "1", server=store)
        with stalled(store, lambda r: "partNumber" in r.query, lambda: write(m.join("f"), bytes(17 * MIB))):
            wait_for(lambda: top(zc, m)["bottleneck"]["option"] == "max-upload-parts")
        assert m.status()["at_limit"]["upload_parts_s"] == m.status()["at_limit"]["upload_parts_s"] > 0


def test_the_limit_on_prefetched_files_is_named(zc):
    with OddStore({str(i): b"x" for i in range(4)}) as store:
        m = zc.mount("s3://bucket", "--prefetch-files", "2", server=store)
        with stalled(store, is_download, m.warm, lambda: m.read("3")):
            wait_for(lambda: top(zc, m)["bottleneck"]["option"] == "prefetch-files")
        wait_for(lambda: m.status()["at_limit"]["prefetch_files_s"] == m.status()["at_limit"]["prefetch_files_s"])


def test_time_at_the_download_rate_limit_is_counted(zc):
    with OddStore({str(i): Pattern(MIB) for i in range(4)}) as store:
        m = zc.mount("s3://bucket", "--max-download-rate", "2MiB", server=store)
        m.warm()
        limited = m.status()["sources"][0]["at_limit"]
        assert limited["download_rate_s"] > 0 and limited["connections_s"] == 0


# What a job cost


def requests(v):
    return sum(v["backend"][kind] for kind in ("gets", "lists", "heads", "puts", "others"))


def test_since_counts_only_the_cost_after_the_saved_status(zc, tmp_path):
    with WriteStore({"in/before": bytes(1000), "in/job": bytes(3000), "in/old": b"x"}) as store:
        m = zc.mount("s3://bucket", "--writable", "--prefetch", "off", server=store)
        m.read("in/before")
        write(m.join("in/earlier"), bytes(50))
        mark, all_mounts = save(zc, tmp_path / "mark", m), tmp_path / "all"
        all_mounts.write_text(zc.run("status", "--json").stdout)  # fails if another test has a dead mount
        earlier = requests(json.loads(mark.read_text()))
        for name in "in/job", "in/job", "in/before":
            m.read(name)
        write(m.join("in/out"), bytes(700))
        os.unlink(m.join("in/old"))

        job = wait_for(lambda: requests(v := status(zc, "--since", mark, m)) == len(store.requests) - earlier and v)
        sent = job["backend"]
        assert (sent["gets"], sent["bytes"], sent["sent_bytes"], sent["removes"]) == (1, 3000, 700, 1)
        assert (job["cost"]["saved_reads"], job["cost"]["saved_bytes"]) == (2, 4000)
        assert job["sources"][0]["cost"] == job["cost"] and job["incomplete"] == [] and job["interval_s"] > 0
        assert job["waits"]["store"]["count"] == 1 and job["fetch"]["misses"] == 1
        assert job["cache"]["capacity_bytes"] == m.status()["cache"]["capacity_bytes"]  # gauges are not subtracted
        assert status(zc, "--since", all_mounts, m)["backend"]["bytes"] == 3000
        text = zc.ok("status", "--since", mark, m).stdout
        assert "1 get, " in text and "1 put, 1 delete" in text and "uploaded      700 B\n" in text


def test_since_is_incomplete_after_a_restart_or_a_source_removal(zc, tmp_path):
    (tmp_path / "data").mkdir()
    write(tmp_path / "data/f", b"12345")
    write(tmp_path / "other", b"67890")
    source = f"file://{tmp_path}/data"
    m = zc.mount([f"/a={source}"])
    m.read("a/f")
    mark = save(zc, tmp_path / "mark", m)

    def incomplete():
        result = zc.run("status", "--json", "--since", mark, m)
        assert result.returncode == 3, result.stderr
        return json.loads(result.stdout)

    zc.ok("source", "add", m, f"/b=file://{tmp_path}")
    m.read("b/other")
    assert status(zc, "--since", mark, m)["backend"]["bytes"] == 5
    zc.ok("source", "remove", "--force", m, "/a")
    job = incomplete()
    assert job["backend"]["bytes"] == 5 and f"{source} was removed" in job["incomplete"][0]
    assert m.umount().returncode == 0
    m = zc.mount([f"/a={source}"], point=m.path, cache=m.cache)
    m.read("a/f")
    job = incomplete()
    assert job["backend"]["bytes"] == 5 and "restarted" in job["incomplete"][0]

    for wrong in "", "text", "[]", "{}", json.dumps(job), json.dumps({**m.status(), "mountpoint": "/other"}):
        mark.write_text(wrong)
        zc.fails("status", "--since", mark, m, words="not an earlier status of this mount: save one with", status=1)
    zc.fails("status", "--since", tmp_path / "missing", m, words="cannot read", status=1)
    zc.fails("status", "--since", mark, words="takes one MOUNTPOINT", status=2)


# What the cache saved


@pytest.mark.parametrize("passthrough", ["auto", "off"])
@pytest.mark.parametrize("download", ["read", "prefetch", "warm", "warm after a look at the header"])
def test_only_repeated_opens_save_requests(zc, download, passthrough):
    objects = {f"{i:02}": bytes(1000) for i in range(40)} | {"empty": b"", "large": Pattern(9 * MIB)}
    with OddStore(objects) as store:
        m = zc.mount("s3://bucket", "--prefetch", "auto" if download == "prefetch" else "off",
                     "--passthrough", passthrough, server=store)
        names = sorted(os.listdir(m))
        if "header" in download:
            os.close(os.open(m.join("large"), os.O_RDONLY))
        if "warm" in download:
            m.warm()
        for name in names:
            m.read(name)
            if download == "prefetch" and name == "30":
                wait_for(lambda: m.status()["vfs"]["prefetched"])
        assert m.status()["cost"]["saved_reads"] == 0
        wait_for(lambda: m.status()["cache"]["complete"] >= 41)
        costs = []
        for _ in range(2):
            for name in names:
                m.read(name)
            costs.append(m.status()["cost"])
        # A file that the prefetcher and the reader began at the same moment counts one epoch later.
        assert costs[0]["saved_reads"] == 41 or download == "prefetch" and 0 < costs[0]["saved_reads"] < 41
        assert [costs[1][k] - costs[0][k] for k in ("saved_reads", "saved_bytes")] == [41, 40_000 + 9 * MIB]


# A cluster


def test_cluster_status_sums_the_cost_and_cached_data_of_all_nodes(zc, tmp_path):
    names = [f"d/{i}" for i in range(40)]  # enough that each node owns some
    with OddStore(dict.fromkeys(names, bytes(100)) | {"cold": bytes(1000)}) as store:
        nodes = Nodes(zc)
        a, b = (nodes.start(i, "s3://bucket", "--prefetch", "off", server=store) for i in (1, 2))
        nodes.meet(a, b)
        mark = save(zc, tmp_path / "mark", "--cluster", a)
        zc.ok("warm", "--cluster", a.join("d"))

        job = status(zc, "--cluster", "--since", mark, a)
        assert job["backend"]["bytes"] == store.sent >= 4000 and job["incomplete"] == []
        assert sorted(m["node"] for m in job["members"] if m["status"]["backend"]["gets"]) == ["n1", "n2"]
        assert "2 nodes, during the last " in zc.ok("status", "--cluster", "--since", mark, a).stdout
        assert status(zc, "--cluster", "--since", save(zc, mark, "--cluster", a), a)["backend"]["gets"] == 0

        listed = tmp_path / "list"
        listed.write_text("".join(f"{a.join(name)}\n" for name in names) * 30)  # more than a node takes at once
        cached = status(zc, "--cluster", "-f", listed, a.join("cold"))
        assert len(cached["paths"]) == 1201
        assert (cached["all_paths"]["kept_bytes"], cached["all_paths"]["bytes"]) == (120_000, 121_000)
        assert re.search("all paths +80.0% cached", zc.ok("status", "--cluster", a.join("d"), a.join("cold")).stdout)

        # A reader waits for the other node, however soon it turns to the store.
        theirs = [row["path"][1:] for row in status(zc, *map(b.join, names))["paths"] if row["cached_files"]]
        assert 0 < len(theirs) < len(names)
        before = a.status()["waits"]["peers"]
        freeze(b.pid)
        try:
            a.read(theirs[0])
        finally:
            thaw(b.pid)
        assert a.status()["waits"]["peers"]["elapsed_s"] > before["elapsed_s"]

        assert b.umount().returncode == 0
        left = zc.run("status", "--cluster", "--since", mark, a)
        assert left.returncode == 3 and "node n2: it has left or does not respond" in left.stdout


def test_a_frozen_and_writable_source_is_refused_with_a_remedy(zc, tmp_path):
    point, cache = zc.place()
    zc.fails("mount", "--frozen", "--writable", "--cache-dir", cache, f"file://{tmp_path}", point,
             words="one source frozen and another writable")
    config = tmp_path / "zcache.conf"
    config.write_text(f"[mount]\nfrozen = yes\n[/data]\nsource = file:///usr\n[/out]\nsource = file://{tmp_path}\n"
                      "writable = yes\n")
    write(zc.mount([], "--config", config).join("out/checkpoint"), b"weights")
    assert (tmp_path / "checkpoint").read_bytes() == b"weights"
