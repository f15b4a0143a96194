# SPDX-License-Identifier: Apache-2.0
# ruff: noqa: F811 (parameters name imported fixtures)
"""Tests of the keeper (`zcache keep`), which holds a mount open while no daemon serves it. Applications block
meanwhile, and continue when the next daemon has taken over."""

import contextlib
import errno
import json
import os
import random
import signal
import subprocess
import sys
import time
import zlib
from pathlib import Path

import pytest
from support.fragments import drop_fragments
from support.gateway import Gateway
from support.idle_clock import let_timers_run, no_timer_of
from support.keeper import end, keeper, kill, later  # noqa: F401
from support.upgrade import FILES, fill, job, readers, upgrade
from support.zcache import alive, mounts_below, wait_for


@pytest.mark.sanitized
@pytest.mark.parametrize("foreground", [False, True], ids=["daemon", "foreground"])
def test_a_job_goes_on(zc, work, keeper, foreground):
    keeper()
    source, content = fill(work, FILES)
    m = zc.mount(source, "--writable", foreground=foreground)
    with readers(m, content) as count, job(m, content, work, writes=True) as again:
        for i in range(4):
            end(m)
            time.sleep(0.3)
            m = zc.mount(source, "--writable", foreground=foreground, point=m.path, cache=m.cache)
            before = count[0]
            wait_for(lambda before=before: count[0] > before + 20)
            again()
            assert m.status()["taken_over"] == i + 1


def test_a_file_that_is_being_written(zc, work, keeper):
    """The next daemon takes over an open file and its written data, even if the file is not in the store yet.

    The writer is a separate process. If the test process held the descriptor, each subprocess would close an inherited
    copy, and that close would block until a daemon runs."""
    keeper()
    source, _ = fill(work, {"a": 10})
    m = zc.mount(source, "--writable", "--write-back")
    writes = "import sys\nf = open(sys.argv[1], 'wb', 0)\nfor x in sys.stdin: f.write(x.encode()); print(flush=True)"
    with subprocess.Popen([sys.executable, "-uc", writes, m.join("new")], stdin=subprocess.PIPE,
                          stdout=subprocess.PIPE, text=True, bufsize=1) as writer:
        writer.stdin.write("one\n")
        assert writer.stdout.readline() == "\n"
        end(m)
        writer.stdin.write("two\n")
        written = later(writer.stdout.readline)
        let_timers_run(0.3)
        assert written.thread.is_alive(), "nobody could have taken it"
        m = zc.mount(source, "--writable", "--write-back", point=m.path, cache=m.cache)
        assert written() == "\n"
        writer.stdin.close()
        assert writer.wait(30) == 0
    m.umount()
    with open(os.path.join(work, "source", "new"), "rb") as f:
        assert f.read() == b"one\ntwo\n"


def test_the_kernel_view(zc, work, keeper):
    """With the kernel view, applications keep reading cached files while daemons are replaced, with no download."""
    keeper()
    source, content = fill(work, FILES)
    options = ["--metadata-ttl", "indefinite", "--kernel-view", "on"]
    m = zc.mount(source, *options)
    m.warm()
    wait_for(lambda: m.status()["kernel_view"] == "on")
    with readers(m, content) as count:
        for _ in range(2):
            end(m)
            time.sleep(0.3)
            m = zc.mount(source, *options, point=m.path, cache=m.cache)
            wait_for(lambda: m.status()["kernel_view"] == "on")
            before = count[0]
            wait_for(lambda before=before: count[0] > before + 20)
    assert m.requests()["gets"] == 0


def test_programs_do_not_wait_for_other_nodes(zc, work, keeper):
    """A starting node normally waits two seconds if no peer responds. It skips that wait when it takes over a mount,
    because applications are blocked."""
    keeper()
    source, _ = fill(work, {"a": 10})
    key = os.path.join(work, "key")
    with open(key, "w", encoding="ascii") as f:
        f.write("0123456789abcdef" * 2)
    os.chmod(key, 0o600)
    options = ["--join", "127.0.0.2", "--cluster-key", key]
    m = zc.mount(source, *options)
    end(m)
    with no_timer_of(2):
        m = zc.mount(source, *options, point=m.path, cache=m.cache)
    assert m.status()["taken_over"] == 1


@pytest.mark.parametrize("options", [["--writable"], ["-o", "noexec"], ["--chunk-size", "1MiB"], "other"],
                         ids=["writable", "noexec", "chunks", "source"])
def test_another_mount(zc, work, keeper, options):
    """A daemon with different options or a different source does not take over. It creates a new mount, and descriptors
    of the old mount become invalid."""
    keeper()
    source, content = fill(work, {"a": 100_000})
    m = zc.mount(source)
    folder = os.open(m.path, os.O_RDONLY)
    try:
        end(m)
        if options == "other":
            os.rename(os.path.join(work, "source"), os.path.join(work, "other"))
            source, options = f"file://{work}/other", []
        m = zc.mount(source, *options, point=m.path, cache=m.cache)
        assert m.read("a") == content["a"] and mounts_below(m.path) == [m.path]
        with pytest.raises(OSError):
            os.listdir(folder)
    finally:
        os.close(folder)
    assert m.status()["taken_over"] == 0


def test_a_daemon_that_cannot_start(zc, work, keeper):
    """If the next daemon fails to start, applications keep waiting until a later daemon succeeds."""
    keeper()
    source, content = fill(work, FILES)
    folder = os.path.join(work, "source")
    m = zc.mount(source)
    end(m)
    read = later(m.read, "d1/f001")
    os.rename(folder, folder + ".away")
    zc.fails("mount", "--cache-dir", m.cache, "--cache-size", "2GiB", source, m.path, words="source")
    assert read.thread.is_alive()
    os.rename(folder + ".away", folder)
    m = zc.mount(source, point=m.path, cache=m.cache)
    assert read() == content["d1/f001"]


@pytest.mark.usefixtures("idle_clock")
def test_nobody_comes(zc, work, keeper):
    """If no daemon takes over within the keeper's limit, blocked calls fail and the mount point is released."""
    keeper("2s")
    source, content = fill(work, FILES)
    m = zc.mount(source)
    end(m)
    assert isinstance(later(m.read, "d1/f001")(), OSError)
    wait_for(lambda: not mounts_below(m.path))
    assert os.listdir(m.path) == []
    m = zc.mount(source, point=m.path, cache=m.cache)
    assert m.read("d1/f001") == content["d1/f001"]


@pytest.mark.parametrize("who", ["umount -l", "zcache umount", "keeper", "killed"])
def test_an_end_while_nobody_serves(zc, work, keeper, who):
    process = keeper()
    source, content = fill(work, FILES)
    m = zc.mount(source)
    end(m)
    read = later(m.read, "d1/f001")
    wait_for(lambda: "fuse_" in Path(f"/proc/self/task/{read.thread.native_id}/stack").read_text("ascii"))
    if who == "umount -l":
        subprocess.run(["umount", "-l", m.path], check=True, timeout=10)
    elif who == "zcache umount":
        zc.fails("umount", m.path, words="in use", timeout=10)
        zc.ok("umount", "--force", m.path, timeout=10)
    else:
        process.send_signal(signal.SIGTERM if who == "keeper" else signal.SIGKILL)
        process.wait(60)
    assert isinstance(read(), OSError)
    m = zc.mount(source, point=m.path, cache=m.cache)
    assert m.read("d1/f001") == content["d1/f001"] and mounts_below(m.path) == [m.path]


@pytest.mark.parametrize("options", [[], ["--force"]], ids=["plain", "forced"])
def test_an_unmount_is_the_end(zc, work, keeper, options):
    """`zcache umount` removes the mount and its cache even when a keeper is running."""
    keeper()
    source, _ = fill(work, FILES)
    m = zc.mount(source)
    m.read("d1/f001")
    assert m.umount(*options).returncode == 0
    assert not mounts_below(m.path)


def test_a_gateway_opens_again(zc, work, keeper):
    keeper()
    source, content = fill(work, {"a": 100_000})
    g = Gateway(zc, source)
    options = ["--s3-gateway", str(g.port), "--gateway-keys", g.keys]
    for _ in range(2):
        assert g.client().get_object(Bucket="data", Key="a")["Body"].read() == content["a"]
        end(g.mount)
        g.mount = zc.mount(source, *options, point=g.mount.path, cache=g.mount.cache)
    assert g.client().get_object(Bucket="data", Key="a")["Body"].read() == content["a"]


# A program that makes random calls in the mount until its standard input closes, and then 51 more. Its working
# directory is in the mount, and it keeps one file open and mapped. It prints each failed call and finally the number
# of calls.
CALLS = """
import mmap, os, random, select, sys, time, zlib
sums = {name: int(sum) for name, sum in (line.split() for line in open(sys.argv[1]))}
os.chdir("d")
folder = os.getcwd()
names = sorted(sums)
kept = open(names[0], "rb", 0)
mapped = mmap.mmap(kept.fileno(), 0, prot=mmap.PROT_READ)
first = mapped[:]
calls = {
    "open": lambda name: zlib.crc32(open(name, "rb").read()) == sums[name],
    "read": lambda name: os.pread(kept.fileno(), 5000, len(first) // 2) == first[len(first) // 2:][:5000],
    "map": lambda name: zlib.crc32(mapped) == sums[names[0]],
    "stat": lambda name: os.stat(name).st_size > 0,
    "cwd": lambda name: os.getcwd() == folder,
    "path": lambda name: os.path.exists(folder + "/" + name),
    "list": lambda name: len(os.listdir(".")) == len(names),
}
n, left = 0, 51
random.seed(sys.argv[2])
print("ready", flush=True)
while left:
    left -= len(select.select([sys.stdin], [], [], 0)[0])
    call = random.choice(list(calls))
    try:
        assert calls[call](random.choice(names)), "wrong bytes"
    except Exception as e:
        print(call, repr(e), flush=True)
    n += 1
    time.sleep(0.001)
print("calls", n)
"""


@pytest.mark.sanitized
@pytest.mark.parametrize("passthrough", ["auto", "off"])
def test_daemons_are_killed(zc, work, keeper, passthrough):
    """When the daemon is killed, applications block and then continue with their open files, mappings and working
    directories. Only a partly read directory listing may fail."""
    keeper()
    source, content = fill(work, {f"d/f{i:02d}": 150_000 + i for i in range(40)})
    options = ["--writable", "--passthrough", passthrough, "--metadata-ttl", "1s"]
    m = zc.mount(source, *options)
    sums = os.path.join(work, "sums")
    with open(sums, "w", encoding="ascii") as f:
        f.writelines(f"{name[2:]} {zlib.crc32(data)}\n" for name, data in content.items())
    programs = [subprocess.Popen([sys.executable, "-c", CALLS, sums, str(i)], cwd=m.path, stdin=subprocess.PIPE,
                                 stdout=subprocess.PIPE, text=True) for i in range(3)]
    for p in programs:  # Python lists its working directory when it starts, and a kill may break a listing.
        assert p.stdout.readline() == "ready\n"
    for i in range(4):
        time.sleep(random.Random(i).random())
        kill(m)
        time.sleep(0.2)
        m = zc.mount(source, *options, point=m.path, cache=m.cache)
        assert m.status()["taken_over"] == i + 1
    for p in programs:
        p.stdin.close()
        *failed, last = p.stdout.read().splitlines()
        assert p.wait(60) == 0 and int(last.split()[1]) > 50
        assert [line for line in failed if not line.startswith("list OSError")] == []
        assert len(failed) <= 4, failed


def test_folders_have_other_names_after_a_kill(zc, work, keeper):
    """Directories that were open when the daemon was killed can be renamed and removed afterwards. New directories with
    their old names are not confused with them."""
    keeper()
    source, content = fill(work, {"top/d/a": 100_000, "gone/b": 10})
    options = ["--writable", "--metadata-ttl", "1s"]
    m = zc.mount(source, *options)
    folders = [os.open(m.join(name), os.O_RDONLY | os.O_DIRECTORY) for name in ("top/d", "gone")]
    try:
        kill(m)
        m = zc.mount(source, *options, point=m.path, cache=m.cache)
        os.rename(m.join("top"), m.join("other"))
        os.makedirs(m.join("top/d"))
        os.unlink(m.join("gone/b"))
        os.rmdir(m.join("gone"))
        os.mkdir(m.join("gone"))
        time.sleep(1.1)
        assert os.listdir(m.join("top/d")) == os.listdir(m.join("gone")) == []
        assert m.read("other/d/a") == content["top/d/a"]
        assert sorted(os.listdir(m.path)) == ["gone", "other", "top"]
    finally:
        for folder in folders:
            os.close(folder)


def test_a_writer_is_told(zc, work, keeper):
    """A file is open for writing when the daemon is killed. The data written so far is kept as a staged file, and the
    writer's next write and its close fail with ESTALE."""
    keeper()
    source, _ = fill(work, {"a": 10})
    m = zc.mount(source, "--writable")
    writes = ("import os, sys\nf = os.open(sys.argv[1], os.O_WRONLY | os.O_CREAT)\nos.write(f, b'one')\n"
              "print(flush=True)\nsys.stdin.readline()\nfor call in lambda: os.write(f, b'two'), lambda: os.close(f):\n"
              "    try:\n        call()\n    except OSError as e:\n        print(e.errno, flush=True)\n")
    with subprocess.Popen([sys.executable, "-uc", writes, m.join("new")], stdin=subprocess.PIPE,
                          stdout=subprocess.PIPE, text=True, bufsize=1) as writer:
        assert writer.stdout.readline() == "\n"
        # Wait for the file's recovery record: a file created just before the kill would be lost.
        wait_for(lambda: list(Path(m.cache).glob("*.staged/*.rec")), 10)
        kill(m)
        m = zc.mount(source, "--writable", point=m.path, cache=m.cache)
        writer.stdin.write("\n")
        assert writer.stdout.read().split() == [str(errno.ESTALE)] * 2
    [file] = json.loads(zc.ok("staged", "list", "--json", m).stdout)["files"]
    assert file["path"] == "new" and file["size"] == 3
    zc.ok("staged", "drop", m, file["id"])


def test_a_file_that_was_replaced(zc, work, keeper):
    """An open file is replaced in the store while no daemon runs. Its reader gets an error, never data of the new
    file."""
    keeper()
    source, content = fill(work, {"a": 3_000_000})
    options = ["--passthrough", "off", "--metadata-ttl", "1s", "--prefetch", "off"]
    m = zc.mount(source, *options)
    with open(m.join("a"), "rb", buffering=0) as f:
        assert f.read(10) == content["a"][:10]
        kill(m)
        with open(os.path.join(work, "source", "a"), "wb") as other:
            other.write(b"x" * 3_000_000)
        m = zc.mount(source, *options, point=m.path, cache=m.cache)
        with contextlib.suppress(OSError):  # fstat must not make the open file adopt the new file's modification time.
            os.fstat(f.fileno())
        with pytest.raises(OSError):
            os.pread(f.fileno(), 10, 2_000_000)
    assert m.read("a") == b"x" * 3_000_000


def test_killed_again_and_again(zc, work, keeper):
    """After five daemon crashes in a row the keeper removes the mount, since one request might be crashing every
    daemon."""
    keeper()
    source, _ = fill(work, {"a": 10})
    m = zc.mount(source)
    for i in range(5):
        kill(m)
        if i < 4:
            m = zc.mount(source, point=m.path, cache=m.cache)
    wait_for(lambda: not mounts_below(m.path), 10)


def test_the_keeper_is_replaced(zc, work, keeper):
    """Replacing the keeper does not affect a running daemon, and the new keeper holds the mount as the old one did."""
    process = keeper()
    source, content = fill(work, {"a": 100_000})
    m = zc.mount(source)
    wait_for(lambda: m.status()["keeper"], 30)
    process.terminate()
    process.wait(60)
    assert m.read("a") == content["a"]
    keeper()
    kill(m)
    read = later(m.read, "a")
    m = zc.mount(source, point=m.path, cache=m.cache)
    assert read() == content["a"]


def queued_connections():
    """Counts the connections that the keeper has yet to accept."""
    listing = subprocess.run(["ss", "-xlH", "src", "/run/zcache-keeper/socket"], capture_output=True, text=True,
                             check=True)
    return int(listing.stdout.split()[2])


@pytest.mark.parametrize("upgrades", [0, 1, 3])
def test_a_keeper_that_has_fallen_behind_takes_events_in_their_order(zc, work, keeper, upgrades):
    """The keeper finds the messages of several daemons, the death of the last one, and the request of the next one."""
    process = keeper()
    source, content = fill(work, {"a": 100_000})
    m = zc.mount(source, "--passthrough", "off")
    wait_for(lambda: m.status()["keeper"], 30)
    with open(m.join("a"), "rb") as f:
        process.send_signal(signal.SIGSTOP)
        try:
            for _ in range(upgrades):
                upgrade(m)
                wait_for(lambda: m.status()["keeper"], 30)
            m.kill()
            queued = queued_connections()
            mounted = later(lambda: zc.mount(source, "--passthrough", "off", point=m.path, cache=m.cache))
            wait_for(lambda: queued_connections() > queued)
        finally:
            process.send_signal(signal.SIGCONT)
        assert mounted().status()["taken_over"] == upgrades + 1
        assert f.read() == content["a"]


def test_an_upgrade_after_a_kill(zc, work, keeper):
    """A file that was opened before the daemon was killed stays readable through later upgrades and restarts."""
    keeper()
    source, content = fill(work, {"d/a": 3_000_000})
    options = ["--passthrough", "off", "--prefetch", "off"]
    m = zc.mount(source, *options)
    with open(m.join("d/a"), "rb", buffering=0) as f:
        assert f.read(10) == content["d/a"][:10]
        kill(m)
        m = zc.mount(source, *options, point=m.path, cache=m.cache)
        assert os.pread(f.fileno(), 10, 1_000_000) == content["d/a"][1_000_000:1_000_010]
        upgrade(m)
        assert os.pread(f.fileno(), 10, 2_000_000) == content["d/a"][2_000_000:2_000_010]
        end(m)
        m = zc.mount(source, *options, point=m.path, cache=m.cache)
        assert os.pread(f.fileno(), 10, 2_500_000) == content["d/a"][2_500_000:2_500_010]
    assert m.read("d/a") == content["d/a"] and m.status()["taken_over"] == 3


SAVES = """
import sys
n = 0
while True:
    with open(sys.argv[1], "w") as f:
        f.write(f"save {n}")
    n += 1
    print(n, flush=True)
"""


def test_files_are_closed_while_daemons_change(zc, work, keeper):
    """Applications keep saving files while daemons are replaced. The first daemon is killed, so the kernel's inode
    numbers differ from those of the later daemons. The writers are separate processes, for the reason given in
    test_a_file_that_is_being_written."""
    keeper()
    source, _ = fill(work, {"a": 10})
    m = zc.mount(source, "--writable")
    kill(m)
    m = zc.mount(source, "--writable", point=m.path, cache=m.cache)
    logs = [os.path.join(work, f"saves{n}") for n in range(6)]
    programs = []
    for log in logs:
        with open(log, "wb") as f:
            programs.append(subprocess.Popen([sys.executable, "-c", SAVES, m.join(os.path.basename(log))], stdout=f,
                                             stderr=f))
    for _ in range(4):
        time.sleep(0.3)
        end(m)
        m = zc.mount(source, "--writable", point=m.path, cache=m.cache)
    for log in logs:
        before = os.path.getsize(log)
        wait_for(lambda log=log, before=before: os.path.getsize(log) > before, 30, message="a program does not go on")
    for program in programs:
        program.terminate()
        program.wait(30)
    for log in logs:
        with open(log, encoding="utf-8") as f:
            said = f.read()
        assert said.startswith("1\n") and "Error" not in said, said[-300:]
    drop_fragments(m)  # SIGTERM may have interrupted a save.


def test_a_signal_while_written_files_are_sent(zc, proxy, new_bucket, keeper):
    """SIGTERM reaches a daemon that is already unmounted but still uploading. There is no mount to hand to the keeper,
    so the daemon exits only after its uploads have finished."""
    keeper()
    p, server = proxy
    bucket, client = new_bucket(server, {"a": b"1"}), server.client()
    m = zc.mount(f"s3://{bucket}", "--writable", "--write-back", env={**server.env(), "AWS_ENDPOINT_URL": p.url})
    wait_for(lambda: m.status()["keeper"], 30)
    p.fault("slowdown", 1, 0, "PUT")
    with open(m.join("result"), "wb") as f:
        f.write(b"a result")
    subprocess.run(["umount", "-i", m.path], check=True)
    os.kill(m.pid, signal.SIGTERM)
    let_timers_run(2)
    assert alive(m.pid), "it ended before the store had the file"
    p.clear()
    wait_for(lambda: not alive(m.pid), 60)
    m.over = True
    assert client.get_object(Bucket=bucket, Key="result")["Body"].read() == b"a result"
