# SPDX-License-Identifier: Apache-2.0
"""Tests of `zcache metrics`, `list` and `top`, which report on all mounts of a machine, including those whose daemon
has died."""

import json
import os
import re
import signal
import stat
import subprocess
import urllib.error
import urllib.request

import pytest
from servers import s3
from servers.oddstore import OddStore
from support.idle_clock import no_timer_of
from support.zcache import wait_for

pytestmark = pytest.mark.in_default

SAMPLE = re.compile(r'(\w+)\{((?:\w+="(?:\\[\\"n]|[^"\\])*",?)+)\} (\S+)')
LABEL = re.compile(r'(\w+)="((?:\\.|[^"\\])*)"')


def parse(text):
    """Parses Prometheus's text format into {metric name: [(labels, value)]}. Fails on input that Prometheus would
    reject."""
    found, types = {}, {}
    for line in text.splitlines():
        if line.startswith("# "):
            _, word, name, rest = line.split(" ", 3)
            assert word in ("HELP", "TYPE"), line
            if word == "TYPE":
                assert name not in types, f"{name} comes twice"
                types[name] = rest
            continue
        match = SAMPLE.fullmatch(line)
        assert match, line
        labels = {k: v.encode().decode("unicode_escape") for k, v in LABEL.findall(match.group(2))}
        family = re.sub(r"_(bucket|sum|count)$", "", match.group(1))
        family = family if types.get(family) == "histogram" else match.group(1)
        assert family == list(types)[-1], f"{line}: samples of a metric must be together"
        assert (types[family] == "counter") == family.endswith("_total"), line
        found.setdefault(match.group(1), []).append((labels, float(match.group(3))))
    return found


def value(found, name, **labels):
    """Returns the value of the only sample of the metric that has the given labels."""
    [v] = [v for have, v in found[name] if labels.items() <= have.items()]
    return v


@pytest.fixture
def folder(work):
    path = os.path.join(work, "data")
    os.makedirs(path)
    for i in range(3):
        with open(os.path.join(path, f"f{i}"), "wb") as f:
            f.write(os.urandom(10_000))
    return path


def test_metrics_of_living_and_dead_mounts(zc, folder, work):
    source = f"file://{folder}"
    point, cache = zc.place('a "mount" \\ point')  # these characters must be escaped in a label value
    well = zc.mount(source, point=point, cache=cache)
    frozen, dead = (zc.mount(source) for _ in range(2))
    for name in "f0", "f1", "f1":
        well.read(name)
    dead.kill()
    os.kill(frozen.pid, signal.SIGSTOP)
    try:
        with no_timer_of(3):  # the commands do not wait for the stopped daemon
            found = parse(zc.ok("metrics").stdout)
            listed = zc.ok("list").stdout
            status = zc.run("status", "--json")
    finally:
        os.kill(frozen.pid, signal.SIGCONT)
    states = {well: "serving", frozen: "frozen", dead: "dead"}
    for m, state in states.items():
        assert value(found, "zcache_up", mountpoint=m.path) == (m is well)
        assert value(found, "zcache_mount_state", mountpoint=m.path, state=state) == 1
        assert re.search(rf"{re.escape(m.path)} +{state} ", listed), listed
    # This metric's name is released and must not change.
    assert value(found, "zcache_vfs_unchanged_s", mountpoint=well.path) >= 0
    labels = {"mountpoint": well.path, "source": well.status()["sources"][0]["source"], "path": "/"}
    assert value(found, "zcache_fetch_misses_total", mountpoint=well.path) == 2
    assert value(found, "zcache_backend_gets_total", **labels) == 2
    assert value(found, "zcache_origin_bytes_total", origin="store", **labels) == 20_000
    assert value(found, "zcache_backend_request_duration_seconds_count", op="get", **labels) == 2
    assert value(found, "zcache_backend_request_duration_seconds_bucket", op="get", le="+Inf", **labels) == 2
    assert value(found, "zcache_fuse_op_duration_seconds_count", mountpoint=well.path, op="open") == 3
    # The JSON status has the same fields for live and dead mounts, so scripts need no special case.
    assert status.returncode == 1
    rows = {v["mountpoint"]: v for v in json.loads(status.stdout)}
    assert {m.path: rows[m.path]["state"] for m in states} == {m.path: s for m, s in states.items()}
    assert rows[well.path].keys() - rows[dead.path].keys() <= {"latency"}
    assert rows[dead.path]["cache"]["used_bytes"] == 0 and "daemon is gone" in rows[dead.path]["error"]
    zc.ok("umount", dead)


def test_metrics_in_a_file(zc, folder, work):
    """--output replaces the file atomically, makes it readable for all users, and leaves no temporary file that a
    textfile collector could pick up."""
    m = zc.mount(f"file://{folder}")
    out = os.path.join(work, "zcache.prom")
    with open(out, "w", encoding="ascii") as f:
        f.write("old")
    with open(out, encoding="ascii") as reader:
        zc.ok("metrics", "--output", out)
        assert reader.read() == "old"
    with open(out, encoding="ascii") as f:
        assert value(parse(f.read()), "zcache_up", mountpoint=m.path) == 1
    assert stat.S_IMODE(os.stat(out).st_mode) == 0o644
    assert [n for n in os.listdir(work) if "zcache.prom" in n] == ["zcache.prom"]
    zc.fails("metrics", "--output", work + "/no/such/folder", words="cannot write", status=1)


def test_metrics_for_prometheus(zc, folder):
    m, port = zc.mount(f"file://{folder}"), s3.free_port()

    def get(path):
        with urllib.request.urlopen(f"http://127.0.0.1:{port}{path}", timeout=60) as answer:
            return answer.headers["Content-Type"], answer.read().decode()

    with subprocess.Popen([zc.binary, "metrics", "--listen", str(port)], env=zc.env) as target:
        try:
            def up():
                try:
                    return get("/metrics")
                except urllib.error.URLError:
                    return None

            kind, text = wait_for(up, 10)
            assert kind.startswith("text/plain; version=0.0.4")
            assert value(parse(text), "zcache_up", mountpoint=m.path) == 1
            with pytest.raises(urllib.error.HTTPError):
                get("/other")
            with open(f"/proc/{target.pid}/net/tcp", encoding="ascii") as f:
                listens = [line.split()[1] for line in f if f":{port:04X} " in line and " 0A " in line]
            assert listens == [f"0100007F:{port:04X}"], "it listens at other addresses, too"
        finally:
            target.terminate()
        assert target.wait(60) == 0
    for wrong in ":9100", "x", "0", "70000", "10.0.0.1":
        zc.fails("metrics", "--listen", wrong, words="PORT", status=2)
    zc.fails("metrics", "--listen", "9100", "--output", "x", words="exclude", status=2)


def test_what_a_store_charges_for(zc):
    """The cost counters assign each request to its S3 price class, and also count the reads and bytes that the cache
    saved."""
    with OddStore({"f": os.urandom(10_000), "g": os.urandom(5000)}) as store:
        m = zc.mount("s3://bucket", "--prefetch", "off", server=store)
        assert sorted(os.listdir(m)) == ["f", "g"]
        for name in "f", "g", "f":
            m.read(name)
        lists = sum(command == "GET" and not key for command, key, *_ in store.requests)
        reads = len(store.requests) - lists
        [source] = m.status()["sources"]
        assert lists and source["cost"] == {"writes": lists, "reads": reads, "out_bytes": store.sent, "saved_reads": 1,
                                            "saved_bytes": 10_000}
        assert m.status()["cost"] == source["cost"]
        assert re.search(f"cost +{lists} listings?, {reads} reads?, ", zc.ok("status", m).stdout)
        found = parse(zc.ok("metrics").stdout)
        assert value(found, "zcache_cost_reads_total", mountpoint=m.path, source=source["source"]) == reads


def test_removals_are_free(zc, stores, new_bucket):
    server = stores.get("versitygw")
    bucket = new_bucket(server, {"d/there": b"x"})
    m = zc.mount(f"s3://{bucket}", "--writable", "--metadata-ttl", "indefinite", server=server)
    assert os.listdir(m.join("d")) == ["there"]
    before = m.status()["cost"]["writes"]
    with open(m.join("d/new"), "wb") as f:
        f.write(b"new")
    written = m.status()["cost"]["writes"]
    os.unlink(m.join("d/new"))
    after = m.status()
    assert written > before and after["cost"]["writes"] == written and after["backend"]["removes"] == 1


def test_top(zc, folder):
    m = zc.mount(f"file://{folder}")
    m.read("f0")
    out = zc.ok("top", "--interval", "100ms", "--count", "2").stdout
    assert len([line for line in out.splitlines() if line.endswith(f" {m.pid}  {m.path}")]) == 2, out
