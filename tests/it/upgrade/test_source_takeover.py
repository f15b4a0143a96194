# SPDX-License-Identifier: Apache-2.0
"""Tests of the sources of a mount whose daemon is replaced: added and removed ones stay so, and each source fails on
its own."""

import errno
import functools
import glob
import json
import os
import subprocess
import sys
import threading
from pathlib import Path

import pytest
from servers.filterproxy import FilterProxy, Rejection
from servers.oddstore import OddStore, Pattern
from support.handover import Program
from support.keeper import end, keeper, kill, later  # noqa: F401
from support.stores import servers_are_idle
from support.upgrade import fill, gone, upgrade
from support.zcache import XXH3_128, wait_for

pytestmark = pytest.mark.usefixtures("keeper_runs")


@pytest.fixture
def keeper_runs(keeper):  # noqa: F811
    keeper()


class Node:
    """A mount that is always started with the same command line."""

    def __init__(self, zc, sources, *options, **kw):
        self.zc, self.start = zc, lambda: zc.mount(sources, *options, point=point, cache=cache, **kw)
        point, cache = zc.place()
        self.m = self.start()

    def replace(self, how, meanwhile=lambda: None):
        takeovers = self.m.status()["taken_over"]
        if how is upgrade:
            meanwhile()
            upgrade(self.m)
        else:
            wait_for(lambda: self.m.status()["keeper"])
            how(self.m)
            meanwhile()
            self.m = self.start()
        assert self.m.status()["taken_over"] == takeovers + 1

    def sources(self):
        return {s["path"]: s["options"] for s in self.m.status()["sources"]}

    def records(self):
        name = XXH3_128(os.fsencode(self.m.path), len(os.fsencode(self.m.path)))
        return glob.glob(f"/run/zcache/{name.high:016x}{name.low:016x}.sock.sources*")


def without_sources(work):
    path = os.path.join(work, "zcache.conf")
    with open(path, "w", encoding="ascii") as f:
        f.write("[mount]\nwritable = yes\n")
    return ["--config", path]


def write(path, data):
    with open(path, "wb") as f:
        f.write(data)


@pytest.mark.sanitized
def test_changes_outlive_every_kind_of_replacement(zc, work):
    source, content = fill(work, {"a/f": 5000, "b/g": 6000, "c/h": 7000})
    node = Node(zc, [f"/kept={source}/a", f"/dropped={source}/a", f"/changed={source}/a"])
    odd = 'x "y" = [z]'
    zc.ok("source", "add", "--file-mode", "0640", "--cache-scope", "team", node.m, f"/added/{odd}={source}/b")
    zc.ok("source", "add", node.m, f"/brief={source}/b")
    for path in ("/dropped", "/changed", "/brief"):
        zc.ok("source", "remove", node.m, path)
    zc.ok("source", "add", node.m, f"/changed={source}/c")
    before = node.sources()
    assert len(before) == 3
    directory = os.open(node.m.join("added", odd), os.O_RDONLY | os.O_DIRECTORY)
    try:
        for how in (end, upgrade, end, kill, upgrade, kill):
            node.replace(how)
            assert node.sources() == before
            assert os.stat("g", dir_fd=directory).st_mode & 0o777 == 0o640
            assert node.m.read(f"added/{odd}/g") == content["b/g"] and node.m.read("changed/h") == content["c/h"]
    finally:
        os.close(directory)
    node.m.umount()
    assert node.records() == []


@pytest.mark.sanitized
def test_an_empty_mount_survives_takeovers_and_accepts_a_source(zc, work):
    source, _ = fill(work, {"a/f": 10})
    node = Node(zc, [], *without_sources(work))
    node.replace(upgrade)
    assert os.listdir(node.m) == [] and zc.ok("status", node.m).stdout
    with pytest.raises(OSError):
        write(node.m.join("nowhere"), b"")
    zc.ok("source", "add", node.m, f"/v={source}/a")
    for how in (end, kill, upgrade):
        node.replace(how)
        write(node.m.join("v", how.__name__), b"written")
    assert sorted(os.listdir(f"{work}/source/a")) == ["end", "f", "kill", "upgrade"]


def test_a_new_mount_starts_from_its_own_sources(zc, work):
    """The next daemon has other sources, so the keeper does not hand the mount over."""
    source, _ = fill(work, {"a/f": 10})
    node = Node(zc, [f"/a={source}"])
    zc.ok("source", "add", node.m, f"/added={source}")
    end(node.m)
    m = zc.mount([f"/b={source}"], point=node.m.path, cache=node.m.cache)
    assert os.listdir(m) == ["b"] and node.records() == []


def test_a_deleted_source_record_is_recreated_with_mode_0600(zc, work):
    with OddStore({"f": b"data"}) as store:
        node = Node(zc, [], *without_sources(work), server=store)
        zc.ok("source", "add", "--no-writable", node.m, "/v=s3://bucket")
        [path] = node.records()
        os.unlink(path)
        wait_for(lambda: os.path.exists(path))
        assert os.stat(path).st_mode & 0o777 == 0o600
        with open(path, encoding="utf-8") as f:
            assert json.load(f) == {"version": 1, "removed": [], "commits": [], "added": [{
                "request": {"path": "v", "source": "s3://bucket", "options": {"writable": "no"}},
                "identity": f"s3://bucket at {store.env()['AWS_ENDPOINT_URL']}"}]}


def test_a_damaged_record_does_not_prevent_a_takeover(zc, work):
    """Whatever the record contains, the next daemon serves the mount with the sources that it can restore."""
    def entry(path, identity=None, **options):
        return {"request": {"path": path, "source": source, "options": options}, "identity": identity or source}

    source, content = fill(work, {"f": 10})
    good = entry("good")
    records = [
        ({"version": 1, "later": 1, "added": [{**good, "later": 1}]}, ["a", "good"]),
        ({"version": 1, "added": [7, {}, entry(""), entry("a"), entry("../x"), entry("b", "s3://other"),
                                  entry("c", unknown="1"), entry("d", writable=True), good]}, ["a", "good"]),
        ({"version": 2, "added": [good]}, ["a"]),
        ({"version": 1, "added": [good] * 1001}, ["a"]),
        ({"version": 1, "added": [good], "padding": "x" * (16 << 20)}, ["a"]),
        ('{"version": 1, "added": [', ["a"]),
    ]
    for how, (record, expected) in zip([kill, end] * 3, records, strict=True):
        node = Node(zc, [f"/a={source}"])
        zc.ok("source", "add", node.m, f"/good={source}")
        [path] = node.records()
        text = record if isinstance(record, str) else json.dumps(record)
        node.replace(how, functools.partial(write, path, text.encode()))
        assert sorted(p.strip("/") for p in node.sources()) == expected
        assert node.m.read("a/f") == content["f"]


class TwoTenants(OddStore):
    """Serves the prefixes "sick" and "well". `fault` answers the requests for the first."""

    def __init__(self):
        super().__init__({f"{tenant}/{name}": data for tenant in ("sick", "well")
                          for name, data in (("f", b"data"), ("d/large", Pattern(20 << 20)))})
        self.fault, self.stalled, self.release = None, threading.Event(), threading.Event()

    def answer(self, request):
        is_sick = (request.key or request.query.get("prefix", "")).startswith("sick")
        return is_sick and self.fault and self.fault(request)

    def stall(self, _):
        self.stalled.set()
        self.release.wait(120)
        return False


def refusal(status, code):
    return lambda request: request.refuse(status, code) or True


def error_of(m, path):
    with pytest.raises(OSError) as failure:
        m.read(path)
    return failure.value.errno


def is_readable(m, path):
    try:
        return m.read(path) == b"data"
    except OSError:
        return False


@pytest.mark.sanitized
@pytest.mark.parametrize(("added", "how", "fault", "error"), [
    (False, end, refusal(403, "AccessDenied"), errno.EACCES),
    (False, kill, refusal(404, "NoSuchBucket"), errno.EIO),
    (True, end, refusal(503, "SlowDown"), errno.EIO),
    (True, upgrade, refusal(403, "AccessDenied"), errno.EACCES),
], ids=["denied", "no bucket", "unavailable", "upgrade"])
def test_a_refused_source_fails_alone_and_recovers(zc, added, how, fault, error):
    with TwoTenants() as store:
        sick = "/sick=s3://bucket/sick"
        node = Node(zc, ["/well=s3://bucket/well", *([] if added else [sick])], "--prefetch", "off", server=store,
                    env={"AWS_MAX_ATTEMPTS": "2"})
        if added:
            zc.ok("source", "add", node.m, sick)
        store.fault = fault
        node.replace(how)
        assert error_of(node.m, "sick/f") == error
        assert node.m.read("well/f") == b"data"
        store.fault = None
        wait_for(lambda: is_readable(node.m, "sick/f"))


def test_a_takeover_sends_no_request_and_loads_no_credentials(zc, work):
    """Credentials that are missing during the takeover fail only their source, until they appear."""
    def profile(text):
        write(f"{work}/config", f"[profile tenant]\n{text}".encode())

    keys = "aws_access_key_id = id\naws_secret_access_key = secret\n"
    with TwoTenants() as store:
        profile(keys)
        node = Node(zc, ["/well=s3://bucket/well"], server=store, env={"AWS_CONFIG_FILE": f"{work}/config"})
        zc.ok("source", "add", "--profile", "tenant", node.m, "/sick=s3://bucket/sick")
        profile(f"credential_process = /bin/mkdir {work}/asked\n")
        store.requests.clear()
        node.replace(end)
        assert store.requests == [] and not os.path.exists(f"{work}/asked")
        assert not is_readable(node.m, "sick/f") and os.path.exists(f"{work}/asked")
        assert node.m.read("well/f") == b"data"
        profile(keys)
        wait_for(lambda: is_readable(node.m, "sick/f"))


def test_a_missing_directory_fails_alone(zc, work):
    source, content = fill(work, {"a/f": 10, "b/g": 20})
    node = Node(zc, [f"/a={source}/a", f"/b={source}/b"])
    zc.ok("source", "add", node.m, f"/added={source}/b")
    node.replace(end, lambda: os.rename(f"{work}/source/b", f"{work}/away"))
    assert node.m.read("a/f") == content["a/f"]
    assert error_of(node.m, "b/g") == error_of(node.m, "added/g") == errno.EIO
    os.rename(f"{work}/away", f"{work}/source/b")
    for path in ("b", "added"):
        wait_for(lambda path=path: os.path.exists(node.m.join(path, "g")))


# Opens a file, and reads from its middle after a line of input.
READER = """
import os, sys
fd = os.open(sys.argv[1], os.O_RDONLY)
print("open", flush=True)
sys.stdin.readline()
print(int.from_bytes(os.pread(fd, 8, 9 << 20), "big"), flush=True)
"""


def test_a_stalled_source_delays_no_other_after_a_kill(zc):
    def reader(path):
        p = subprocess.Popen([sys.executable, "-c", READER, node.m.join(path)], stdin=subprocess.PIPE,
                             stdout=subprocess.PIPE, text=True)
        assert p.stdout.readline() == "open\n"
        return p

    with TwoTenants() as store:
        node = Node(zc, ["/sick=s3://bucket/sick", "/well=s3://bucket/well"], "--prefetch", "off", server=store)
        sick, well = reader("sick/d/large"), reader("well/d/large")
        try:
            store.fault = store.stall
            node.replace(kill)
            slow = later(sick.communicate, "\n")
            assert store.stalled.wait(60)
            assert later(well.communicate, "\n")()[0] == "144\n"
            assert slow.thread.is_alive()
        finally:
            store.release.set()
        assert slow()[0] == "144\n"


class Interrupted:
    """A killed daemon's mount of two writable sources. The store of /sick has not finished the work in `left`, and then
    stalls until `release` is set."""

    def __init__(self, zc, work, proxy, bucket, left):
        self.zc, self.stalled, self.release = zc, threading.Event(), threading.Event()
        self.copying = threading.Event()
        self.node = Node(zc, [f"/sick=s3://{bucket}", f"/well={fill(work, {'f': 10})[0]}"], "--writable",
                         "--write-back", "--prefetch", "off", server=proxy)
        m = self.node.m
        proxy.filter = self.hold_back
        with Program(m.path) as renamer:
            if "file" in left:
                write(m.join("sick/d/e/unsent"), b"new")
            if "rename" in left:
                renamer.start(f"os.rename({m.join('sick/old')!r}, {m.join('sick/new')!r})")
                wait_for(self.copying.is_set)  # a rename that has not claimed its target yet would be rolled back
            self.node.replace(kill, lambda: self.start_stalling(proxy))
            if "rename" in left:
                assert renamer.finish()[0] == errno.EIO

    def hold_back(self, request):
        if request.operation == "CopyObject":
            self.copying.set()
        is_held = request.operation == "CopyObject" or (request.operation == "PutObject" and "unsent" in request.key)
        return Rejection(503, "SlowDown") if is_held else None

    def start_stalling(self, proxy):
        wait_for(servers_are_idle)  # no request of the killed daemon is left
        proxy.filter = self.stall

    def stall(self, _):
        self.stalled.set()
        self.release.wait(120)


@pytest.fixture
def interrupted(request, zc, work, stores, new_bucket):
    server = stores.get("versitygw")
    bucket = new_bucket(server, {"d/e/unsent": b"old", "d/e/other": b"1", "old/a": b"2", "old/b": b"3"})
    with FilterProxy(server) as proxy:
        scene = Interrupted(zc, work, proxy, bucket, request.param)
        scene.stored = lambda key: server.client().get_object(Bucket=bucket, Key=key)["Body"].read()
        try:
            assert scene.stalled.wait(60)
            yield scene
        finally:
            scene.release.set()
            zc.finish()


@pytest.mark.sanitized
@pytest.mark.parametrize("interrupted", ["file", pytest.param("rename", marks=pytest.mark.full), "file and rename"],
                         indirect=True)
def test_unfinished_work_delays_only_its_own_source(request, work, interrupted):
    """The stalled source's calls wait, and then see all that was confirmed, and no half-renamed directory."""
    m, left = interrupted.node.m, request.node.callspec.params["interrupted"]
    read, listing = later(m.read, "sick/d/e/unsent"), later(os.listdir, m.join("sick"))
    write(m.join("well/g"), b"written")
    wait_for(Path(work, "source", "g").exists)
    assert sorted(os.listdir(m.join("well"))) == ["f", "g"] and listing.thread.is_alive()
    interrupted.release.set()
    content, directory = b"new" if "file" in left else b"old", "new" if "rename" in left else "old"
    assert read() == content and sorted(listing()) == ["d", directory]
    assert sorted(os.listdir(m.join("sick/d/e"))) == ["other", "unsent"]
    assert sorted(os.listdir(m.join("sick", directory))) == ["a", "b"]
    assert m.umount().returncode == 0 and interrupted.stored("d/e/unsent") == content


@pytest.mark.sanitized
@pytest.mark.parametrize("interrupted", ["file and rename"], indirect=True)
@pytest.mark.parametrize("how", ["umount", pytest.param("remove", marks=pytest.mark.full)])
def test_a_stalled_recovery_is_left_to_the_next_mount(zc, interrupted, how):
    node = interrupted.node
    if how == "remove":
        zc.fails("source", "remove", "--force", node.m, "/sick", status=1, words="does not have 1 file")
    zc.run("umount", node.m)
    gone(node.m.pid)
    node.m.over = True
    interrupted.release.set()
    m = node.start()
    assert sorted(os.listdir(m.join("sick"))) == ["d", "new"] and m.read("sick/d/e/unsent") == b"new"


def test_a_source_can_be_removed_while_its_probe_hangs(zc):
    with TwoTenants() as store:
        node = Node(zc, ["/sick=s3://bucket/sick", "/well=s3://bucket/well"], server=store)
        store.fault = store.stall
        try:
            node.replace(end)
            read = later(node.m.read, "sick/f")
            assert store.stalled.wait(60)
            zc.ok("source", "remove", "--force", node.m, "/sick")
            assert isinstance(read(), OSError)
        finally:
            store.release.set()
