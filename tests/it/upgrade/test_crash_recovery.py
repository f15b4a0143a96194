# SPDX-License-Identifier: Apache-2.0
"""Tests of what survives under the keeper when a daemon is killed, its state is unusable, or a request is slow."""

import contextlib
import errno
import http.client
import json
import os
import signal
import subprocess
import time
from pathlib import Path

import pytest
from support.handover import Program
from support.held_state import held_state
from support.idle_clock import let_timers_run
from support.keeper import drop_quarantined, end, keeper, kill, later, remount  # noqa: F401
from support.upgrade import Hdfs, fill, gone, upgrade
from support.webhdfs import HdfsGateway
from support.zcache import alive, mounts_below, wait_for

# ruff: noqa: F811 (the fixture `keeper` is imported)

MIB = 1 << 20


def uncached_read(offset):
    return f"os.posix_fadvise(f, 0, 0, os.POSIX_FADV_DONTNEED); result = os.pread(f, 3, {offset})"


# ------------------------------------------------------------------ versions


@pytest.mark.parametrize("origin", ["store", "written", "renamed", "directory-renamed"])
@pytest.mark.parametrize("replaced", [False, True], ids=["unchanged", "replaced"])
def test_a_reader_gets_its_own_version_or_estale_after_a_crash(zc, work, keeper, origin, replaced):
    """An open file is identified by its version, even if another file with equal size and mtime replaces it."""
    keeper()
    source, _ = fill(work, {"d/other": 1})
    stored = Path(work, "source", "d", "f")
    options = ["--writable", "--passthrough", "off", "--prefetch", "off"]
    if origin != "written":
        stored.write_bytes(b"old" * 100_000)
    m = zc.mount(source, *options)
    if origin == "written":
        Path(m.join("d/f")).write_bytes(b"old" * 100_000)
    elif origin == "renamed":
        os.rename(m.join("d/f"), m.join("d/g"))
        stored = stored.with_name("g")
    elif origin == "directory-renamed":
        os.stat(m.join("d/f"))
        os.rename(m.join("d"), m.join("e"))
        stored = Path(work, "source", "e", "f")
    with Program(m.path) as p:
        name = str(stored.relative_to(Path(work, "source")))
        assert p.run(f"f = open_in({name!r}, os.O_RDONLY); result = os.read(f, 3)") == b"old"
        kill(m)
        if replaced:
            was, new = stored.stat(), stored.with_name("new")
            new.write_bytes(b"NEW" * 100_000)
            os.utime(new, ns=(was.st_atime_ns, was.st_mtime_ns))
            new.rename(stored)
        m = remount(m, *options)
        assert m.read(name)[:3] == (b"NEW" if replaced else b"old")
        p.start(uncached_read(150_000))
        assert p.finish() == ((errno.ESTALE, None) if replaced else (0, b"old"))


@pytest.mark.full
@pytest.mark.parametrize("writable", [False, True], ids=["read-only", "writable"])
def test_files_beyond_a_full_crash_record_fail_only_on_a_writable_mount(zc, work, keeper, writable):
    keeper()
    source, content = fill(work, {"filler": 0, "f": 100_000})
    options = ["--passthrough", "off", "--prefetch", "off", *["--writable"] * writable]
    m = zc.mount(source, *options)
    with contextlib.ExitStack() as stack:
        *fillers, p = (stack.enter_context(Program(m.path)) for _ in range(17))
        for filler in fillers:
            filler.run("import resource; resource.setrlimit(resource.RLIMIT_NOFILE, (9000, 9000))")
            filler.run("for _ in range(8192): open_in('filler', os.O_RDONLY)")
        p.run("f = open_in('f', os.O_RDWR); os.write(f, b'new')" if writable else "f = open_in('f', os.O_RDONLY)")
        kill(m)
        m = remount(m, *options)
        p.start(uncached_read(0))
        assert p.finish() == ((errno.ESTALE, None) if writable else (0, content["f"][:3]))
    assert "the crash record is full" in zc.log_tail()
    if writable:
        drop_quarantined(m)


def test_a_retried_open_succeeds_after_a_second_crash(zc, proxy, new_bucket, keeper):
    """One daemon makes the kernel retry an open and is killed during the retry. The kernel has no second retry."""
    keeper()
    faults, server = proxy
    env = {**server.env(), "AWS_ENDPOINT_URL": faults.url}
    options = ["--metadata-ttl", "1h", "--prefetch", "off"]
    m = zc.mount(f"s3://{new_bucket(server, {'stalls': b'abc'})}", *options, env=env)
    with Program(m.path) as p:
        os.stat(m.join("stalls"))
        kill(m)
        m = remount(m, *options, env=env)
        faults.fault("slowdown", 1, 0, f"GET /{m.source[5:]}/stalls")
        p.start("result = os.read(open_in('stalls', os.O_RDONLY), 9)")
        wait_for(lambda: m.status()["backend"]["retries"])
        kill(m)
        faults.clear()
        remount(m, *options, env=env)
        assert p.finish() == (0, b"abc")


def test_an_unfinished_upload_of_a_missing_source_is_handed_over(zc, work, stores, new_bucket):
    """A crashed daemon has left a multipart upload, which nobody can abort while its source is not mounted."""
    server = stores.get("versitygw")
    present = f"/present={fill(work, {'f': 10})[0]}"
    first = zc.mount([present, f"/missing=s3://{new_bucket(server)}"], "--writable", server=server)
    with Program(first.path) as p:
        p.run("os.write(open_in('missing/f', os.O_WRONLY | os.O_CREAT), bytes(40 << 20))")
        wait_for(lambda: any(b"\nupload " in path.read_bytes() for path in Path(first.cache).glob("*.staged/*.rec")))
        first.kill()
    m = zc.mount([present], "--writable", point=first.path, cache=first.cache)
    upgrade(m)
    [file] = json.loads(zc.ok("staged", "list", "--json", m).stdout)["files"]
    zc.ok("staged", "drop", m, file["id"])


# ------------------------------------------------------------------ locks and bind mounts

# name: (the flags with which the holder opens the file, what it does next, the flags of the contender)
LOCKED = {
    "created": ("os.O_RDWR | os.O_CREAT | os.O_TRUNC", "pass", "os.O_RDWR | os.O_CREAT | os.O_TRUNC"),
    "synced": ("os.O_RDWR | os.O_CREAT", "os.write(f, b'1'); os.fsync(f)", "os.O_RDWR"),
    "stored": ("os.O_RDWR", "pass", "os.O_RDWR"),
    "cached": ("os.O_RDONLY", "os.read(f, 1)", "os.O_RDONLY"),
}


@pytest.mark.sanitized
def test_locks_survive_crashes_and_an_upgrade(zc, work, keeper):
    """No second program gets a lock while its holder lives, through two crashes and an upgrade."""
    keeper()
    source, _ = fill(work, {"stored": 10, "cached": 10})
    m = zc.mount(source, "--writable")
    m.warm()

    def attempts(p):
        results = set()
        for name, (_, _, flags) in LOCKED.items():
            p.run(f"g = open_in({name!r}, {flags})")
            results.add(p.errno("fcntl.flock(g, fcntl.LOCK_EX | fcntl.LOCK_NB)"))
            if name != "cached":
                results.add(p.errno("fcntl.lockf(g, fcntl.LOCK_EX | fcntl.LOCK_NB)"))
            p.run("os.close(g)")
        return results

    with Program(m.path) as contender:
        with Program(m.path) as holder:
            for name, (flags, then, _) in LOCKED.items():
                holder.run(f"f = open_in({name!r}, {flags}); {then}; fcntl.flock(f, fcntl.LOCK_EX)")
                if name != "cached":
                    holder.run("fcntl.lockf(f, fcntl.LOCK_EX)")
            for step in kill, upgrade, kill:
                step(m)
                if step is kill:
                    m = remount(m, "--writable")
                assert attempts(contender) == {errno.EAGAIN}, step.__name__
            Path(m.join("synced")).write_bytes(b"written again")
            assert m.read("synced") == Path(work, "source", "synced").read_bytes() == b"written again"
        assert attempts(contender) == {0}
    drop_quarantined(m)


@pytest.mark.parametrize("is_open", [False, True], ids=["closed", "open"])
def test_a_bind_mounted_file_stays_readable_after_crashes(zc, work, keeper, is_open):
    keeper()
    source, content = fill(work, {"f": 100_000})
    m = zc.mount(source)
    m.warm()
    bound = Path(work, "bound")
    bound.touch()
    subprocess.run(["mount", "--bind", m.join("f"), bound], check=True)
    try:
        with Program(work) as p:
            if is_open:
                p.run("f = open_in('bound', os.O_RDONLY)")
            for _ in range(2):
                kill(m)
                m = remount(m)
                assert bound.read_bytes() == m.read("f") == bound.read_bytes() == content["f"]
    finally:
        subprocess.run(["umount", "--lazy", "--no-canonicalize", "-i", bound], check=True)


# ------------------------------------------------------------------ unusable state


@pytest.mark.sanitized
@pytest.mark.parametrize("damage, foreground", [
    (lambda state: b"another format" * 10, False),
    (lambda state: state.replace(b"\0open_files\0", b"\0other_name\0"), False),
    (lambda state: state.replace(b"live", b"evil"), True),
], ids=["format", "late-in-loading", "early-in-loading"])
def test_an_unusable_state_is_recovered_as_after_a_crash(zc, work, keeper, damage, foreground):
    process = keeper()
    source, content = fill(work, {"d/f": 9 * MIB})
    options = ["--writable", "--prefetch", "off"]
    m = zc.mount(source, *options)
    with Program(m.path) as p:
        p.run(f"os.chdir({m.join('d')!r}); f = open_in('d/f', os.O_RDONLY); os.read(f, 3)")
        p.run("w = open_in('new', os.O_WRONLY | os.O_CREAT); os.write(w, b'confirmed'); os.fsync(w)")
        end(m)
        state = held_state(process)
        state.write_bytes(damage(state.read_bytes()))
        m = remount(m, *options, foreground=foreground)
        assert m.status()["taken_over"] == 1
        assert p.run(uncached_read(8 * MIB)) == content["d/f"][8 * MIB:][:3]
        assert p.run("result = os.getcwd(), os.listdir('.')") == (m.join("d"), ["f"])
        assert p.errno("os.write(w, b'more')") == errno.ESTALE
    assert m.read("new") == b"confirmed" and m.read("d/f") == content["d/f"]


# ------------------------------------------------------------------ waiting


@pytest.mark.parametrize("seconds", [1, pytest.param(70, marks=pytest.mark.full)])
def test_a_slow_upload_delays_the_handover_and_nothing_else(zc, proxy, new_bucket, keeper, seconds):
    keeper()
    faults, server = proxy
    bucket = new_bucket(server, {"a": b"1"})
    env = {**server.env(), "AWS_ENDPOINT_URL": faults.url}
    m = zc.mount(f"s3://{bucket}", "--writable", env=env, foreground=True)
    with Program(m.path) as slow, Program(m.path) as other:
        other.run("log = open_in('log', os.O_WRONLY | os.O_CREAT); os.write(log, b'1')")
        faults.fault("slowdown", 1, 0, "partNumber")
        slow.start("f = open_in('large', os.O_WRONLY | os.O_CREAT); os.write(f, bytes(40 << 20)); os.close(f)")
        wait_for(lambda: m.status()["backend"]["retries"])
        os.kill(m.pid, signal.SIGTERM)
        until = time.monotonic() + seconds
        while time.monotonic() < until:
            other.run("f = open_in('small', os.O_WRONLY | os.O_CREAT); os.write(f, b'2'); os.close(f)")
            time.sleep(0.2)
        assert m.read("a") == b"1" and alive(m.pid)
        faults.clear()
        assert m.process.wait(120) == 0
        m.over = True
        m = remount(m, "--writable", env=env)
        assert slow.finish()[0] == 0
        other.run("os.write(log, b'2'); os.close(log)")
    assert server.client().head_object(Bucket=bucket, Key="large")["ContentLength"] == 40 * MIB
    assert m.read("log") == b"12"


@pytest.mark.full
def test_an_endless_gateway_client_is_disconnected(zc, work, keeper):
    """The handover waits for a slow client while others are served, and finally gives up only that client."""
    keeper()
    source, _ = fill(work, {"f": 10})
    os.truncate(os.path.join(work, "source", "f"), 1024 * MIB)
    g = HdfsGateway(zc, source, "--writable")
    m, client = g.mount, Hdfs(g.port)
    with Program(m.path) as writer:
        writer.run("f = open_in('log', os.O_WRONLY | os.O_CREAT); os.write(f, b'1')")
        client.connection.request("GET", "/webhdfs/v1/f?op=OPEN&data=true")
        answer = client.connection.getresponse()
        os.kill(m.pid, signal.SIGTERM)
        assert g.json("/", "LISTSTATUS")
        while alive(m.pid):
            assert answer.read(MIB // 4)
            time.sleep(0.5)
        m.over = True
        with pytest.raises((http.client.IncompleteRead, ConnectionError)):
            answer.read()
        m = remount(m, "--writable")
        writer.run("os.write(f, b'2'); os.close(f)")
    assert m.read("log") == b"12"


def test_a_slow_source_delays_only_its_own_files(zc, work, proxy, new_bucket, keeper):
    keeper()
    faults, server = proxy
    source, content = fill(work, {"d/f": 100_000})
    env = {**server.env(), "AWS_ENDPOINT_URL": faults.url}
    bucket = new_bucket(server, {"stalls/f": b"abc" * MIB * 3})
    options = ["--passthrough", "off", "--prefetch", "off"]
    m = zc.mount([f"/slow=s3://{bucket}", f"/fast={source}"], *options, env=env)
    with Program(m.path) as slow, Program(m.path) as fast:
        slow.run("f = open_in('slow/stalls/f', os.O_RDONLY)")
        fast.run("f = open_in('fast/d/f', os.O_RDONLY)")
        kill(m)
        faults.fault("slowdown", 1, 0, "stalls")
        slow.start(uncached_read(6 * MIB))
        m = remount(m, *options, env=env)
        wait_for(lambda: m.status()["backend"]["retries"])
        assert fast.run(uncached_read(0)) == content["d/f"][:3]
        faults.clear()
        assert slow.finish() == (0, b"abc")


def test_the_mount_survives_sigterm_before_the_keepers_first_reply(zc, work, keeper):
    source, _ = fill(work, {"a": 10})
    m = zc.mount(source)
    with Program(m.path) as p:
        p.run("d = open_in('.', os.O_RDONLY)")
        os.kill(m.pid, signal.SIGSTOP)
        process = keeper()
        process.send_signal(signal.SIGSTOP)
        os.kill(m.pid, signal.SIGCONT)
        wait_for(lambda: m.status()["keeper"])
        os.kill(m.pid, signal.SIGTERM)
        let_timers_run(0.5)  # long enough for a daemon that does not wait to send its state
        process.send_signal(signal.SIGCONT)
        gone(m.pid)
        m.over = True
        remount(m)
        assert p.run("result = os.listdir(d)") == ["a"]


def test_a_stopped_keeper_blocks_only_mounts_that_it_may_hold(zc, work, keeper):
    """A new mount proceeds without the keeper, and one that the keeper may hold is refused with the reason."""
    process = keeper()
    source, content = fill(work, {"a": 10})
    held = zc.mount(source)
    end(held)
    process.send_signal(signal.SIGSTOP)
    try:
        refused = later(lambda: zc.run("mount", "--cache-dir", held.cache, source, held.path))
        assert zc.mount(source).read("a") == content["a"]
        assert refused().returncode == 1 and "the keeper has not answered" in refused().stderr
    finally:
        process.send_signal(signal.SIGCONT)
    assert remount(held).status()["taken_over"] == 1


def test_an_idle_held_mount_is_unmounted(zc, work, keeper):
    keeper()
    m = zc.mount(fill(work, {"a": 10})[0])
    end(m)
    zc.ok("umount", m.path)
    assert not mounts_below(m.path)
