# SPDX-License-Identifier: Apache-2.0
# ruff: noqa: F811 (parameters name imported fixtures)
"""Tests of `zcache status`, `zcache source list` and `zcache top` in a pseudo-terminal."""

import contextlib
import json
import os
import re
import shlex
import shutil
import signal
import subprocess
import time
import unicodedata
from pathlib import Path

import pytest
from servers.oddstore import OddStore
from servers.writestore import WriteStore
from support.data import make_bytes
from support.loop_disk import loop_disk  # noqa: F401
from support.loopback import Nodes
from support.terminal import ENTER, ENV, LEAVE, Terminal, plain
from support.zcache import wait_for

MIB = 1 << 20
JOB = ["--frozen=/data", "--writable=/out", "/data=s3://bucket/images", "/out=s3://bucket/runs"]


def start(zc, *arguments, env=None, **size):
    return Terminal([zc.binary, *arguments], {**zc.env, **ENV, **(env or {})}, **size)


def show(zc, *arguments, **settings):
    with start(zc, *arguments, **settings) as terminal:
        assert terminal.finish() == 0, terminal.output()
        return terminal.output()


def assert_fits(text, columns, rows):
    lines = text.splitlines()
    widths = [sum(1 + (unicodedata.east_asian_width(c) == "W") for c in line) for line in lines]
    assert len(lines) <= rows and max(widths) <= columns and all(map(str.isprintable, lines)), text


def brief(zc, mount):
    """Returns the words of the status, which must leave two lines of the screen to the shell."""
    text = plain(show(zc, "status", mount))
    assert_fits(text, 80, 22)
    return " ".join(text.split())


def images(count, size):
    return {f"images/{i}": make_bytes(size, i) for i in range(count)}


@pytest.fixture
def store():
    with WriteStore({**images(4, MIB), "runs/": b""}) as server:
        yield server


def refuse_uploads(store):
    """Returns a function that ends the refusals."""
    answer = store.answer

    def refuse(request):
        if request.command != "PUT":
            return answer(request)
        request.refuse(403, "AccessDenied")
        return True

    store.answer = refuse
    return lambda: setattr(store, "answer", answer)


def fail_to_save(mount, path):
    with pytest.raises(PermissionError):
        Path(mount, path).write_bytes(b"weights")


def staged_id(zc, mount):
    return json.loads(zc.ok("staged", "list", "--json", mount).stdout)["files"][0]["id"]


def test_status_fits_a_screen_and_all_shows_the_rows_of_a_pipe(zc, store):
    m = zc.mount(JOB, "--prefetch", "off", server=store, size="64MiB")
    m.warm("data/0")
    m.read("data/0")
    text = brief(zc, m)
    assert re.search(r"health healthy cached \S+ 1.0 MiB of 64.0 MiB \(2%\), 1 file ", text)
    assert re.search(r"hit ratio \S+ 100.0% of 1 open ", text)
    assert "unsent none" in text and " bottleneck " in text
    assert "/data s3://bucket/images frozen 1.0 MiB healthy /out s3://bucket/runs writable 0 B healthy" in text
    piped, everything = (re.findall(r"^  (\S.{13})", output, re.M)
                         for output in (zc.ok("status", m).stdout, show(zc, "status", "--all", m)))
    assert piped == everything and "limits".ljust(14) in piped
    assert "1.0 MiB of 1.0 MiB" in show(zc, "status", m.join("data/0"))


def test_status_shows_refused_uploads_until_they_succeed(zc, store):
    m = zc.mount([*JOB, "--writable=/other", "/other=s3://bucket/other"], server=store)
    allow = refuse_uploads(store)
    fail_to_save(m, "out/model.pt")
    text = brief(zc, m)
    assert "DEGRADED: 1 upload failed" in text and "s3:PutObject" in text and "unsent 1 file," in text
    assert "STATE /out s3://bucket/runs writable 0 B 1 upload failed" in text
    assert zc.ok("source", "list", m).stdout.count("healthy") == 2
    allow()
    zc.ok("staged", "retry", m, staged_id(zc, m))
    assert "DEGRADED" not in brief(zc, m) and store.objects["runs/model.pt"][0][:] == b"weights"
    assert zc.ok("source", "list", m).stdout.count("healthy") == 3
    refuse_uploads(store)
    with pytest.raises(PermissionError):  # leaves no staged file
        os.open(m.join("out/claim"), os.O_WRONLY | os.O_CREAT | os.O_EXCL)
    assert zc.ok("source", "list", m).stdout.count("healthy") == 2


@pytest.mark.nightly
@pytest.mark.needs("root")
def test_the_file_of_a_killed_writer_is_no_failed_upload(zc, store):
    store.put("runs/model.pt", b"complete")
    m = zc.mount(JOB, server=store)
    writer = "import os, sys; file = open(sys.argv[1], 'wb', 0); file.write(bytes(100)); os.kill(os.getpid(), 9)"
    subprocess.run(["python3", "-c", writer, m.join("out/model.pt")], check=False)
    wait_for(lambda: m.status()["stage"]["quarantined"])
    text = brief(zc, m)
    assert "quarantine 1 of" in text and "upload failed" not in text and "retry" not in text
    zc.ok("staged", "drop", m, staged_id(zc, m))


@pytest.mark.nightly
def test_status_shows_a_slow_store(zc):
    with OddStore(images(1000, 100)) as store:
        m = zc.mount("s3://bucket/images", "--prefetch", "off", "--frozen", server=store)
        names = iter(os.listdir(m))
        store.answer = lambda _: time.sleep(0.5)
        wait_for(lambda: m.read(next(names)) and re.search("bottleneck the store: .* 'zcache warm'", brief(zc, m)))


@pytest.mark.nightly
def test_status_shows_a_cache_that_is_too_small(zc):
    with OddStore(images(24, MIB)) as store:
        m = zc.mount("s3://bucket/images", "--always-cache", server=store, size="8MiB")
        for name in os.listdir(m) * 3:
            m.read(name)
        assert re.search("redownloaded .* raise --cache-size", brief(zc, m))


@pytest.mark.nightly
def test_the_cache_is_shown_against_the_space_of_its_disk(loop_disk, zc):
    disk = loop_disk("ext4", "512M")
    with open(disk.path / "other", "wb") as other:
        os.posix_fallocate(other.fileno(), 0, shutil.disk_usage(disk.path).free - 80 * MIB)
    with OddStore(images(90, MIB)) as store:
        m = zc.mount("s3://bucket/images", "--free-space-ratio", "0", "--always-cache", server=store, cache=disk.cache,
                     size="350MiB")
        listed = next(line for line in zc.ok("list").stdout.splitlines() if m.path in line)
        for text in brief(zc, m), zc.ok("status", m).stdout, listed, plain(show(zc, "top", "-n1", "-i100ms", m)):
            assert 70 <= float(re.search(r"B of ([\d.]+) MiB", text)[1]) <= 80, text
        assert "free some space" not in brief(zc, m)
        for name in os.listdir(m):
            m.read(name)
        wait_for(lambda: "a cache of 350.0 MiB: free some space" in brief(zc, m))


@pytest.mark.nightly
def test_status_shows_a_dead_peer_until_it_returns(zc, store):
    nodes = Nodes(zc)
    first, second, third = (nodes.start(i, "s3://bucket", server=store) for i in (1, 2, 3))
    nodes.meet(first, second, third)
    assert "from peers" in show(zc, "top", "-n1", "-i100ms", first)
    third.kill()
    wait_for(lambda: first.status()["cluster"]["deaths"], step=0.5)
    assert re.search(r"DEGRADED: node n3 \S+ was declared dead .* running and reachable", brief(zc, first))
    nodes.meet(first, second, nodes.start(3, "s3://bucket", server=store))
    second.umount()
    wait_for(lambda: first.status()["cluster"]["nodes"] == 2)
    assert "health healthy" in brief(zc, first)


@pytest.mark.nightly
@pytest.mark.parametrize("columns", [80, 140])
def test_the_status_of_a_cluster_fits_the_terminal_and_keeps_all_values(zc, store, columns):
    nodes = Nodes(zc)
    first, second, third = (nodes.start(i, "s3://bucket", server=store) for i in (1, 2, 3))
    nodes.meet(first, second, third)
    third.umount()
    wait_for(lambda: first.status()["cluster"]["nodes"] == second.status()["cluster"]["nodes"] == 2)
    text = plain(show(zc, "status", "--cluster", first, columns=columns))
    assert_fits(text, columns, 20)
    values = zc.ok("status", "--cluster", first).stdout.split()
    assert {word for word in values if not re.search(r"\d", word)} <= set(text.split())
    assert len(re.findall(r"^  n2 .*", text, re.M)) == (2 if columns == 80 else 1)
    assert re.search(r"^  n2 +127\S+:\d+ +alive +[\d.]+%", text, re.M)


@pytest.mark.nightly
def test_each_mode_is_named(zc, store, tmp_path):
    zc.ok("snapshot", "save", tmp_path / "saved", zc.mount("s3://bucket/images", server=store))
    m = zc.mount(JOB, server=store)
    modes = {"read-only": [], "snapshot": ["--snapshot", tmp_path / "saved"],
             "write-back": ["--writable", "--write-back"]}
    for mode, options in modes.items():
        zc.ok("source", "add", *options, m, f"/{mode}=s3://bucket/{'images' if mode == 'snapshot' else mode}")
    expected = ["frozen", "writable", *modes]
    assert [line.split()[2] for line in plain(show(zc, "source", "list", m)).splitlines()[1:]] == expected
    for command in ["source", "list"], ["status"]:
        assert re.findall(r"mode: (\S+)", zc.ok(*command, m).stdout) == expected


@pytest.mark.nightly
def test_many_sources_with_long_names_fit_any_terminal(zc, store):
    m = zc.mount([*(f"/{'数据' * 20}\x9b{i}=s3://bucket/{'long' * 30}{i}" for i in range(30)), *JOB], server=store)
    refuse_uploads(store)
    fail_to_save(m, "out/\x9b2J")
    text = brief(zc, m)
    assert "STATE /out " in text and "s3:PutObject" in text and " bottleneck " in text and " more lines)" in text
    for columns, rows in (1, 2), (20, 5), (60, 15), (80, 24), (400, 100), (0, 0):
        with start(zc, "top", m, columns=columns, rows=rows) as top:
            assert_fits(top.expect("."), columns or 80, (rows or 24) - 1)
        assert_fits(plain(show(zc, "status", m, columns=columns, rows=rows)), columns or 80, max(rows, 24))
    zc.ok("staged", "drop", m, staged_id(zc, m))


@contextlib.contextmanager
def reading(path):
    """Runs a process that keeps a file open, and reads it again and again."""
    loop = "import os, time\nfor _ in range(6000): os.pread(0, 1 << 16, 0); time.sleep(0.02)"
    with open(path, "rb") as file, subprocess.Popen(["python3", "-c", loop], stdin=file) as process:
        try:
            yield process
        finally:
            process.kill()


def test_top_shows_a_job(zc, store):
    m = zc.mount(JOB, "--prefetch", "off", server=store, size="64MiB")
    with start(zc, "top", "-i200ms", m) as top:
        top.expect("health +healthy")
        m.read("data/0")
        top.expect(r"from store +0 B/s .*▇.*\. +[\d.]+ .iB/s$")
        Path(m, "out/model.pt").write_bytes(bytes(MIB))
        top.expect(r"uploads +0 B/s .*▇")
        with reading(m.join("data/0")) as reader, reading(__file__) as stranger:
            screen = top.expect(rf" {reader.pid} +/data/0 +[\d.]+ .iB/s$")
        assert f" {stranger.pid} " not in screen and "MiB of 64.0 MiB" in screen and "from peers" not in screen
        assert ("  served " in screen) == (m.status()["passthrough"] != "on")
        for frame in top.frames():
            assert_fits(plain(frame), 80, 23)


def test_top_redraws_and_ends_at_once_and_restores_the_terminal(zc, store):
    server = zc.serve("s3://bucket", server=store)
    for ending, status in ("q", 0), ("\x03", -signal.SIGINT), (None, -signal.SIGTERM), (None, -signal.SIGHUP):
        with start(zc, "top", "-i1h", server) as top:
            top.expect("^.{76}PEAK$")
            top.resize(120, 30)
            top.expect("^.{116}PEAK$")
            assert not top.is_restored()
            if ending:
                top.type(ending)
            else:
                top.process.send_signal(-status)
            assert top.finish() == status and top.is_restored()
    assert "from store" in show(zc, "top", "-n1", "-i100ms", server).split(LEAVE)[1]
    with start(zc, "top", "-i100ms", server) as top:
        top.expect("healthy")
        server.umount()
        assert top.finish() == 1 and top.is_restored() and server.path in top.output().split(LEAVE)[1]


@pytest.mark.nightly
def test_top_obeys_job_control(zc, store):
    command = shlex.join([zc.binary, "top", zc.serve("s3://bucket", server=store).path])
    script = f"{command} -i1h; echo suspended; read -r _; fg; {command} -i100ms -n1 & wait $!"
    with Terminal(["sh", "-mc", script], {**zc.env, **ENV}) as shell:
        shell.expect("healthy")
        shell.type("\x1a")
        wait_for(lambda: "suspended" in shell.output())
        assert shell.is_restored()
        shell.type("\n")
        wait_for(lambda: shell.output().count(ENTER) == 2 and len(shell.frames()) > 1)
        shell.type("q")
        assert shell.finish() == 0 and shell.is_restored()


@pytest.mark.nightly
def test_top_sums_mounts_and_names_one_that_does_not_respond(zc, store):
    first, second = (zc.serve("s3://bucket", server=store, size="64MiB") for _ in range(2))
    with start(zc, "top", "-i200ms", first, second) as top:
        assert "2 mounts" in top.expect("of 128.0 MiB")
        second.read("images/0")
        top.expect("served .*▇")
        os.kill(second.pid, signal.SIGSTOP)
        try:
            top.expect(f"{second}: DEGRADED")
        finally:
            os.kill(second.pid, signal.SIGCONT)
        top.expect("health +healthy")


@pytest.mark.parametrize("command", [["status"], ["top", "-n1", "-i100ms"]], ids=["status", "top"])
def test_the_environment_selects_colors_and_characters(zc, store, command):
    server = zc.serve("s3://bucket", server=store)
    usual, colorless, ascii_only, dumb = (show(zc, *command, server, env=env)
                                          for env in ({}, {"NO_COLOR": "1"}, {"LC_ALL": "C"}, {"TERM": "dumb"}))
    assert plain(usual) != usual and plain(colorless) == colorless
    assert ascii_only.isascii() and not usual.isascii()
    assert "\x1b" not in dumb + zc.ok(*command, server).stdout + show(zc, *command, "--json", server)
