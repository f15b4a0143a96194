# SPDX-License-Identifier: Apache-2.0
"""Tests of `zcache upgrade`, in which a new daemon takes over a mount that is in use."""

import contextlib
import fcntl
import os
import socket
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from servers import s3
from support.data import make_bytes
from support.gateway import Gateway
from support.loopback import Nodes
from support.sources import Source
from support.upgrade import FILES, FORMAT, Hdfs, at_word, fill, gone, job, program, readers, upgrade
from support.webhdfs import HdfsGateway
from support.zcache import wait_for

pytestmark = pytest.mark.spread

MIB = 1 << 20


# A script that impersonates a new daemon until it has been handed the cache. It then deletes the index checksum, which
# leaves the cache in the same state as a crash would.
FAKE_DAEMON = """#!/usr/bin/python3
import array, os, socket, time
s = socket.socket(fileno=int(os.environ["ZCACHE_FORMER"]))
s.send(b"ready {FORMAT}")
word = b""
while word != b"give":  # skip the messages that carry the gateways' sockets
    word, [(_, _, data)], *_ = s.recvmsg(16, 4096)
lock = os.readlink("/proc/self/fd/%d" % array.array("i", data)[0])
os.remove(os.path.join(os.path.dirname(lock), "index.sum"))
""".replace("{FORMAT}", FORMAT)
CRASHING_DAEMON = FAKE_DAEMON + "os.kill(os.getpid(), 9)\n"


@contextlib.contextmanager
def call_repeatedly(*calls):
    """Calls each function repeatedly in its own thread, with the arguments 0, 1, 2 and so on. Yields a function that
    waits until each of them has returned two more times."""
    stop, counts, errors = threading.Event(), [0] * len(calls), []

    def run(i):
        try:
            while not stop.is_set():
                calls[i](counts[i])
                counts[i] += 1
                stop.wait(0.002)  # leave processor time for the daemons
        except Exception as e:  # noqa: BLE001 (whatever a client may raise)
            errors.append(f"{calls[i].__name__}({counts[i]}): {e!r}")

    def again():
        want = [n + 2 for n in counts]
        wait_for(lambda: errors or all(n >= w for n, w in zip(counts, want)))
        assert errors == []

    threads = [threading.Thread(target=run, args=(i,)) for i in range(len(calls))]
    for t in threads:
        t.start()
    try:
        again()
        yield again
    finally:
        stop.set()
        for t in threads:
            t.join(60)
    assert errors == []


@pytest.mark.parametrize("upgrades", [3, pytest.param(100, marks=[pytest.mark.full, pytest.mark.timeout(1800)])])
@pytest.mark.parametrize("options", [[], ["--writable"], ["--writable", "--passthrough", "off"]],
                         ids=["reads", "writes", "without-passthrough"])
def test_a_job_goes_on(zc, work, options, upgrades):
    """A job that reads, maps and writes files is not disturbed by upgrades, and no cached data is downloaded again."""
    source, content = fill(work, FILES)
    m = zc.mount(source, "--metadata-ttl", "5m", "--max-threads", "7", *options)
    m.warm()
    before = m.status()["options"]
    with job(m, content, work, "--writable" in options) as again, readers(m, content, 1):
        for _ in range(upgrades):
            upgrade(m)
            again()
            if "--writable" in options:
                with open(m.join("out/log"), "rb") as f, pytest.raises(BlockingIOError):
                    fcntl.flock(f, fcntl.LOCK_SH | fcntl.LOCK_NB)  # the job still holds its lock
            again()
            now = m.status()
            assert now["options"] == before
            assert m.requests()["gets"] == 0, "what was cached was fetched again"
    assert m.status()["cache"]["complete"] >= len(content)
    assert m.status()["taken_over"] == upgrades and f", taken over {upgrades} times\n" in zc.ok("status", m).stdout


def test_clients_of_gateways(zc, work, stores, new_bucket):
    """No request of a gateway client fails during upgrades, even if the new daemon crashes."""
    content = {f"d/f{i}": make_bytes(5000 + i * 700_001, i) for i in range(9)}
    server, port = stores.get("versitygw"), s3.free_port()
    bucket = new_bucket(server, content)
    g = Gateway(zc, f"s3://{bucket}", "--writable", "--hdfs-gateway", str(port), server=server)
    store, names = g.client(retries={"total_max_attempts": 2}), sorted(content)
    hdfs, idle = Hdfs(port), Hdfs(port)

    def s3_reads(i):
        name = names[i % len(names)]
        assert store.get_object(Bucket="data", Key=name)["Body"].read() == content[name]

    def s3_writes(i):
        store.put_object(Bucket="data", Key=f"s3/{i}", Body=b"%d" % i * 20_000)
        assert store.get_object(Bucket="data", Key=f"s3/{i}")["Body"].read() == b"%d" % i * 20_000

    def hdfs_requests(i):
        assert hdfs.ask("GET", f"{names[i % 3]}?op=OPEN&data=true") == content[names[i % 3]]
        hdfs.ask("PUT", f"hdfs/{i}?op=CREATE&data=true", b"%d" % i * 20_000)
        assert b"FileStatuses" in hdfs.ask("GET", "hdfs?op=LISTSTATUS")

    large, parts = {"Bucket": "data", "Key": "large"}, [make_bytes(5 * MIB + i, i) for i in range(3)]
    large["UploadId"] = store.create_multipart_upload(**large)["UploadId"]
    sent = []
    with call_repeatedly(s3_reads, s3_writes, hdfs_requests) as again:
        for i, part in enumerate(parts):
            if i == 1:
                zc.fails("upgrade", "--program", program(work, CRASHING_DAEMON), g.mount.path, status=1, words="still")
                g.mount.pid = g.mount.status()["pid"]
            else:
                upgrade(g.mount)
            again()
            assert b"FileStatus" in idle.ask("GET", "d?op=GETFILESTATUS")
            sent.append({"PartNumber": i + 1, "ETag": store.upload_part(PartNumber=i + 1, Body=part, **large)["ETag"]})
    store.complete_multipart_upload(MultipartUpload={"Parts": sent}, **large)
    assert g.mount.read("large") == b"".join(parts)
    for top in "s3", "hdfs":
        for name in os.listdir(g.mount.join(top)):
            assert g.mount.read(f"{top}/{name}") == name.encode() * 20_000


def test_clients_with_tls(zc, work):
    """An upgrade closes TLS connections between requests, and the clients reconnect."""
    source, content = fill(work, {"f": 70_000})
    ca, cert, key = s3.make_authority(work)
    g = Gateway(zc, source, "--gateway-tls-cert", cert, "--gateway-tls-key", key)
    store = g.client(verify=ca)

    def reads(_):
        assert store.get_object(Bucket="data", Key="f")["Body"].read() == content["f"]

    with call_repeatedly(reads) as again:
        for _ in range(2):
            upgrade(g.mount)
            again()


def test_a_client_that_takes_long(zc, work):
    """An upgrade waits for a slow client's response to finish, or times out. Meanwhile other clients are served, and
    the mount can be unmounted."""
    source, _ = fill(work, {"f": 10})
    os.truncate(os.path.join(work, "source", "f"), 48 * MIB)  # larger than the socket buffers
    g = HdfsGateway(zc, source)
    client = Hdfs(g.port)
    client.connection.request("GET", "/webhdfs/v1/f?op=OPEN&data=true")
    answer = client.connection.getresponse()
    assert len(answer.read(MIB)) == MIB
    zc.fails("upgrade", "--timeout", "8s", "--program", zc.binary, g.mount.path, status=1,
             words=["still", "client of a gateway"])
    assert g.mount.status()["pid"] == g.mount.pid
    with ThreadPoolExecutor(1) as pool:
        late = pool.submit(upgrade, g.mount)
        assert g.json("/", "LISTSTATUS")
        assert len(answer.read()) == 47 * MIB
        late.result()
    assert b"FileStatus" in client.ask("GET", "f?op=GETFILESTATUS")

    client.connection.request("GET", "/webhdfs/v1/f?op=OPEN&data=true")
    answer = client.connection.getresponse()
    assert len(answer.read(MIB)) == MIB
    begun = os.path.join(work, "begun")
    waits = program(work, FAKE_DAEMON.replace("word = ", f"open({begun!r}, 'w').close()\nword = ", 1))
    with ThreadPoolExecutor(1) as pool:
        late = pool.submit(zc.fails, "upgrade", "--timeout", "10m", "--program", waits, g.mount.path, words="ending")
        wait_for(lambda: os.path.exists(begun))
        assert g.mount.umount().returncode == 0
        late.result()


def test_files_that_leave_the_cache(zc, work):
    """With a small cache, each new daemon can evict the files that its predecessor downloaded."""
    sizes = {f"f{i:02d}": MIB + i for i in range(24)}
    sizes["large"] = 9 * MIB
    source, content = fill(work, sizes)
    m = zc.mount(source, "--chunk-size", "1MiB", size="16MiB")
    with job(m, content, work) as again, readers(m, content):
        for _ in range(3):
            upgrade(m)
            again()
    assert m.used() < 24 * MIB


def test_a_folder_is_read_to_its_end(zc, work):
    """A directory listing that spans an upgrade returns each name exactly once."""
    source, content = fill(work, {f"{i:05d}-{'x' * 80}": 0 for i in range(4000)})
    m = zc.mount(source)
    with os.scandir(m.path) as names:
        got = [next(names).name for _ in range(5)]
        upgrade(m)
        got += [e.name for e in names]
    assert sorted(got) == sorted(content)


@pytest.mark.parametrize("passthrough", ["auto", "off"])
def test_names_that_change(zc, work, passthrough):
    """Open files survive upgrades after they have been renamed, unlinked or replaced."""
    source, content = fill(work, {name: MIB + i for i, name in enumerate(["moved", "removed", "replaced", "d/f"])})
    m = zc.mount(source, "--writable", "--passthrough", passthrough)
    m.warm()
    with contextlib.ExitStack() as stack:
        files = {name: stack.enter_context(open(m.join(name), "rb")) for name in content}
        own = stack.enter_context(open(m.join("own"), "w+b"))
        own.write(b"first")
        own.flush()
        new = stack.enter_context(open(m.join("new.tmp"), "wb"))
        new.write(b"new")
        new.flush()
        os.rename(m.join("moved"), m.join("elsewhere"))
        os.rename(m.join("d"), m.join("e"))
        os.remove(m.join("removed"))
        os.remove(m.join("own"))
        numbers = {name: os.fstat(f.fileno()).st_ino for name, f in files.items()}
        upgrade(m)
        os.rename(m.join("new.tmp"), m.join("replaced"))
        upgrade(m)
        for name, f in files.items():
            assert os.fstat(f.fileno()).st_ino == numbers[name]
            assert f.read() == content[name], name
        assert os.stat(m.join("elsewhere")).st_ino == numbers["moved"]
        assert os.stat(m.join("e/f")).st_ino == numbers["d/f"]
        own.write(b" second")
        own.seek(0)
        assert own.read() == b"first second"
        new.write(b" file")
    assert m.read("replaced") == b"new file"
    assert sorted(os.listdir(m.path)) == ["e", "elsewhere", "replaced"]
    m.umount()
    folder = os.path.join(work, "source")
    assert sorted(os.listdir(folder)) == ["e", "elsewhere", "replaced"]
    with open(os.path.join(folder, "replaced"), "rb") as f:
        assert f.read() == b"new file"


def test_an_upload_goes_on(zc, work):
    """A multipart upload continues across several upgrades, and no part is uploaded twice."""
    source = Source("versitygw", os.path.join(work, "store"), None)
    try:
        place = source.place()
        m = place.mount(zc, "--writable")
        data, sent = make_bytes(90 * MIB, 1), 0
        with open(m.join("model.pt"), "wb") as f:
            for i in range(3):
                f.write(data[i * 30 * MIB:(i + 1) * 30 * MIB])
                f.flush()
                sent += m.requests()["others"]
                upgrade(m)
        sent += m.requests()["others"]
        assert place.get("model.pt") == data
        assert m.read("model.pt") == data
        assert m.requests()["gets"] == 0
        assert sent < 12, "parts were sent twice"
        assert m.umount().returncode == 0
    finally:
        source.stop()


def reread(f, data, places):
    """Drops the file from the page cache, and verifies the data that the daemon returns at the given offsets."""
    os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_RANDOM)
    os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    for at in places:
        assert os.pread(f.fileno(), 5000, at) == data[at:at + 5000], at


def test_a_file_that_is_cached_in_part(zc, work):
    """A successful upgrade keeps the cached parts of partly cached files, open or closed.

    An open, partly cached file also stays readable after a failed upgrade, when the running release must recover the
    cache as after a crash."""
    source, content = fill(work, {"large": 40 * MIB + 5, "closed": 3 * MIB, "small": MIB - 5})
    data = content["large"]
    m = zc.mount(source, "--chunk-size", "1MiB", "--prefetch", "off")
    places = [i * MIB + 300_000 for i in range(1, 40, 3)]
    with open(m.join("large"), "rb") as f:
        # Read a whole chunk, so that the cache index records the file.
        assert os.pread(f.fileno(), MIB, 0) == data[:MIB]
        reread(f, data, places)
        for _ in range(2):
            for name in "closed", "small":
                with open(m.join(name), "rb") as other:
                    reread(other, content[name], [300_000])
            upgrade(m)
            reread(f, data, places)
            assert m.requests()["gets"] == 0
        reread(f, data, [at + 200_000 for at in places])
        zc.fails("upgrade", "--program", program(work, CRASHING_DAEMON), m.path, status=1, words="still")
        m.pid = m.status()["pid"]
        reread(f, data, places)
        assert m.read("large") == data
        assert f.read() == data
    m.warm()
    assert m.status()["cache"]["complete"] == len(content)
    assert {name: m.read(name) for name in content} == content


@pytest.mark.parametrize("text, timeout, words", [
    ("#!/bin/sh\necho 'zcache: unknown option --new' >&2\nexit 2\n", "60s", "unknown option --new"),
    ("#!/bin/sh\nexit 0\n", "60s", "without a message"),
    ("#!/bin/sh\nsleep 60\n", "1s", "not ready in time"),
], ids=["refuses", "ends", "hangs"])
def test_a_program_that_does_not_start(zc, work, text, timeout, words):
    source, content = fill(work, FILES)
    m = zc.mount(source)
    with readers(m, content):
        zc.fails("upgrade", "--timeout", timeout, "--program", program(work, text), m.path, status=1,
                 words=["still", words])
    assert m.status()["pid"] == m.pid
    m.warm()
    assert m.status()["cache"]["complete"] == len(content)


@pytest.mark.parametrize("text, timeout, words", [
    (CRASHING_DAEMON, "60s", "signal 9|without a message"),
    (FAKE_DAEMON + "time.sleep(600)\n", "2s", "not ready in time"),
    (FAKE_DAEMON + "s.send(b'other')\ntime.sleep(60)\n", "60s", "incompatible handover protocol"),
    pytest.param(FAKE_DAEMON + "while True: pass\n", "2s", "not ready in time", marks=pytest.mark.full),
], ids=["killed", "hangs", "another-release", "loops"])
def test_a_daemon_that_ends_with_the_cache(request, zc, work, text, timeout, words):
    """If the new daemon fails after receiving the cache, the running release restarts and takes over, including files
    that are being written."""
    if timeout == "2s":  # the same timeout limits the steps before the new daemon receives the cache
        request.getfixturevalue("idle_clock")
    source, content = fill(work, FILES)
    m = zc.mount(source, "--writable")
    m.warm()
    with readers(m, content), job(m, content, work, writes=True) as again:
        zc.fails("upgrade", "--timeout", timeout, "--program", program(work, text), m.path, status=1,
                 words=["still", words])
        former, m.pid = m.pid, m.status()["pid"]
        assert m.pid != former, "this release did not take over again"
        gone(former)
        again()
        # A few downloads are allowed: the job may reread data that it wrote while no daemon could add to the cache.
        assert m.requests()["gets"] < 10, "what was cached was fetched again"
        upgrade(m)


SLOW_DAEMON = FAKE_DAEMON + """
for _ in range(16):
    time.sleep(0.25)
    until = time.process_time() + 0.02
    while time.process_time() < until:
        pass
raise SystemExit("loaded everything")
"""


@pytest.mark.usefixtures("idle_clock")
def test_a_daemon_that_makes_progress_outlasts_the_timeout(zc, work):
    m = zc.mount(fill(work, FILES)[0])
    zc.fails("upgrade", "--timeout", "2s", "--program", program(work, SLOW_DAEMON), m.path, status=1,
             words="loaded everything")
    former, m.pid = m.pid, m.status()["pid"]
    gone(former)


def test_a_cache_that_nobody_took(zc, work):
    """If a failed upgrade leaves the cache without an owner, the next upgrade takes it over, and the previous daemon
    does not remove it on exit."""
    source, content = fill(work, FILES)
    folder = os.path.join(work, "source")
    m = zc.mount(source)
    m.warm()
    os.rename(folder, folder + ".away")  # makes the restart of the running release fail too
    zc.fails("upgrade", "--program", program(work, CRASHING_DAEMON), m.path, status=1, words="nothing new is cached")
    os.rename(folder + ".away", folder)
    gone(upgrade(m))
    with readers(m, content, 1) as count:
        wait_for(lambda: count[0] > 20)
    assert m.requests()["gets"] == 0, "the former daemon removed the cache"


def test_the_old_daemon_is_killed(zc, work):
    """If the previous daemon is killed after it has handed over all state, the new daemon still takes over."""
    source, content = fill(work, FILES)
    m = zc.mount(source)
    m.warm()
    with readers(m, content, 1) as count:
        assert "took over" in zc.ok("upgrade", "--program", at_word(zc, work, "restored", f"kill -9 {m.pid}"),
                                    m.path).stdout
        gone(m.pid)
        m.pid = m.status()["pid"]
        before = count[0]
        wait_for(lambda: count[0] > before + 20)
    assert m.requests()["gets"] == 0


def test_the_new_daemon_is_killed_when_it_has_the_mount(zc, work):
    """Killing the new daemon after it has taken over is an ordinary crash: the mount is dead and can be mounted
    again."""
    source, content = fill(work, FILES)
    m = zc.mount(source)
    zc.fails("upgrade", "--program", at_word(zc, work, "moved", "kill -9 $AT_WORD_PID"), m.path, status=1,
             words="mount again")
    gone(m.pid)
    m.over = True
    again = zc.mount(source, point=m.path, cache=m.cache)
    assert again.read("d1/f001") == content["d1/f001"]


def test_an_unmount_during_an_upgrade(zc, work):
    """A lazy unmount during an upgrade takes effect: the new daemon exits once the last open file is closed."""
    source, content = fill(work, FILES)
    m = zc.mount(source)
    with open(m.join("d1/f001"), "rb") as kept:
        zc.run("upgrade", "--program", at_word(zc, work, "restored", f"umount -l {m.path}"), m.path)
        assert not os.path.ismount(m.path)
        assert kept.read() == content["d1/f001"]
    gone(m.pid)
    wait_for(lambda: not os.listdir(m.cache), message="the new daemon did not end")
    m.over = True


def test_an_unmount_that_waits(zc, work):
    """`zcache umount` succeeds during a handover, whichever of the two daemons it reaches."""
    source, _ = fill(work, FILES)
    m = zc.mount(source)
    command = f"({zc.binary} umount {m.path}; echo $? > {work}/status) > /dev/null 2>&1 & sleep 1"
    zc.run("upgrade", "--program", at_word(zc, work, "restored", command), m.path)
    wait_for(lambda: os.path.exists(work + "/status") and os.path.getsize(work + "/status"))
    with open(work + "/status", encoding="ascii") as f:
        assert f.read() == "0\n"
    gone(m.pid)
    wait_for(lambda: not os.listdir(m.cache), message="the new daemon did not end")
    m.over = True


def test_two_upgrades_at_the_same_time(zc, work):
    source, _ = fill(work, FILES)
    m = zc.mount(source)
    with ThreadPoolExecutor(2) as pool:
        both = list(pool.map(lambda _: zc.ok("upgrade", "--program", zc.binary, m.path).stdout, range(2)))
    assert all("took over" in text for text in both), both
    gone(m.pid)
    m.pid = m.status()["pid"]


def test_a_daemon_is_replaced_before_its_turn(zc, work):
    """The command queries all mounts first. Another upgrade replaces the second daemon while it upgrades the first."""
    source, _ = fill(work, FILES)
    mounts = [zc.mount(source) for _ in range(2)]
    program, started, gate = (Path(work, name) for name in ("program", "started", "gate"))
    program.write_text(f'#!/bin/sh\necho "$@" >"{started}"\nuntil [ -e "{gate}" ]; do sleep 0.1; done\n'
                       f'exec "{zc.binary}" "$@"\n', encoding="utf-8")
    program.chmod(0o755)
    with ThreadPoolExecutor(1) as pool:
        upgrade_all = pool.submit(zc.run, "upgrade", "--program", program)
        arguments = wait_for(lambda: started.exists() and started.read_text(encoding="utf-8"))
        [second] = [m for m in mounts if m.path not in arguments]
        zc.ok("upgrade", "--program", zc.binary, second.path)
        gone(second.pid)
        gate.touch()
    for m in mounts:
        m.pid = m.status()["pid"]
    assert upgrade_all.result().stdout.count("took over") == 2, upgrade_all.result().stderr


def test_warm_goes_on(zc, work):
    """A running `zcache warm` continues with the new daemon, which keeps the files cached so far."""
    source, content = fill(work, {f"f{i:03d}": MIB for i in range(200)})
    m = zc.mount(source)
    with ThreadPoolExecutor(1) as pool:
        warm = pool.submit(m.warm)
        wait_for(lambda: m.status()["cache"]["complete"] > 5, step=0.001)
        upgrade(m)
        warm.result()
    assert m.status()["cache"]["complete"] == len(content)


@pytest.mark.threads
def test_the_kernel_view(zc, work):
    source, content = fill(work, FILES)
    m = zc.mount(source, "--metadata-ttl", "indefinite", "--kernel-view", "on")
    m.warm()
    wait_for(lambda: m.status()["kernel_view"] == "on")
    here = os.open(m.join("d1"), os.O_RDONLY)
    try:
        with readers(m, content):
            for _ in range(3):
                upgrade(m)
                assert m.status()["kernel_view"] == "on"
        assert m.requests()["gets"] == 0
        with open("f001", "rb", opener=lambda name, flags: os.open(name, flags, dir_fd=here)) as f:
            assert f.read() == content["d1/f001"]
    finally:
        os.close(here)


def test_a_source_with_a_long_name(zc, work):
    folder = "/".join("d" * 100 for _ in range(3))
    source, content = fill(work, {folder + "/f": 10})
    m = zc.mount(f"{source}/{folder}")
    upgrade(m)
    assert m.read("f") == content[folder + "/f"]


def test_a_mount_within_the_mount(zc, work):
    """A file system that is mounted on a directory inside the mount stays mounted through an upgrade."""
    source, _ = fill(work, {"inner/f": 10})
    m = zc.mount(source)
    inner = m.join("inner")
    subprocess.run(["mount", "--bind", os.path.join(work, "source"), inner], check=True)
    try:
        upgrade(m)
        assert os.path.ismount(inner)
    finally:
        subprocess.run(["umount", inner], check=True)


def test_too_little_memory(zc, work):
    source, _ = fill(work, {"f": 10})
    m = zc.mount(source)
    meminfo = os.path.join(work, "meminfo")
    with open(meminfo, "w", encoding="ascii") as f:
        f.write("MemTotal:       16000000 kB\nMemAvailable:       512 kB\n")
    subprocess.run(["mount", "--bind", meminfo, "/proc/meminfo"], check=True)
    try:
        zc.fails("upgrade", "--program", zc.binary, m.path, status=1, words="512.0 KiB of memory left")
    finally:
        subprocess.run(["umount", "/proc/meminfo"], check=True)
    upgrade(m)


def test_a_service_of_systemd(zc, work):
    """Under systemd a foreground daemon can be upgraded, and the new main PID is reported. Without systemd the upgrade
    of a foreground daemon is refused."""
    source, _ = fill(work, {"f": 10})
    path = os.path.join(work, "notify")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as s:
        s.bind(path)
        s.settimeout(20)
        m = zc.mount(source, foreground=True, env={"NOTIFY_SOCKET": path})
        assert s.recv(999).decode() == f"READY=1\nSTATUS={source} at {m.path}"
        for _ in range(2):
            upgrade(m)
            assert s.recv(999).decode() == f"MAINPID={m.pid}"
            with open(f"/proc/{m.pid}/stat", encoding="ascii") as f:
                parent = f.read().rsplit(")", 1)[1].split()[1]
            with open(f"/proc/{parent}/comm", encoding="ascii") as f:
                assert f.read() != "zcache\n", "systemd would not hear of its end"
            if m.process:
                assert m.process.wait(30) == 0
                m.process = None
        m.umount()
        assert s.recv(999).decode().startswith("STOPPING=1\n")
    m = zc.mount(source, foreground=True)
    zc.fails("upgrade", "--program", zc.binary, m.path, status=1, words="--foreground")


def test_what_is_refused(zc, work):
    source, _ = fill(work, {"f": 10})
    m = zc.mount(source)
    zc.fails("upgrade", work, status=1, words="not a mount of zcache")
    zc.fails("upgrade", "--program", "/nowhere", m.path, status=1, words="/nowhere")


def test_the_program_that_runs_already(zc, work):
    source, _ = fill(work, {"f": 10})
    m = zc.mount(source)
    assert "up to date" in zc.ok("upgrade").stdout
    assert m.status()["pid"] == m.pid
    assert "took over" in zc.ok("upgrade", "--program", zc.binary).stdout
    m.pid = m.status()["pid"]


def test_sources_with_options_of_their_own(zc, work):
    source, content = fill(work, {"a/f": 5000, "b/g": 6000})
    config = os.path.join(work, "zcache.conf")
    with open(config, "w", encoding="utf-8") as f:
        f.write(f"[mount]\nallow-other = yes\n[/one]\nsource = {source}/a\nmetadata-ttl = 7s\n"
                f"[/two]\nsource = {source}/b\nfile-mode = 0640\n")
    m = zc.mount([], "--config", config)
    os.remove(config)
    zc.ok("source", "add", m.path, f"/three={source}")
    before = {s["path"]: s["options"] for s in m.status()["sources"]}
    assert m.read("one/f") == content["a/f"]
    for _ in range(2):
        upgrade(m)
        assert {s["path"]: s["options"] for s in m.status()["sources"]} == before
        assert m.read("one/f") == m.read("three/a/f") == content["a/f"]
        assert os.stat(m.join("two/g")).st_mode & 0o777 == 0o640


def test_sources_stay_during_an_upgrade(zc, work):
    """`source add` is refused during an upgrade, because the new daemon got the list of sources when it was started."""
    source, content = fill(work, {"a/f": 5000, "b/g": 6000})
    m = zc.mount([f"/one={source}/a"])
    waits = program(work, f"#!/bin/sh\n: > {work}/began\nwhile [ ! -e {work}/end ]; do sleep 0.1; done\n")
    with ThreadPoolExecutor(1) as pool:
        late = pool.submit(zc.fails, "upgrade", "--program", waits, m.path, status=1, words="without a message")
        wait_for(lambda: os.path.exists(work + "/began"))
        try:
            zc.fails("source", "add", m.path, f"/two={source}/b", status=1, words="try again")
        finally:
            os.mkdir(work + "/end")
        late.result()
    zc.ok("source", "add", m.path, f"/two={source}/b")
    assert m.read("two/g") == content["b/g"]


def test_a_node_of_a_cluster(zc, work):
    source, content = fill(work, FILES)
    nodes = Nodes(zc)
    a, b = nodes.start(1, source), nodes.start(2, source)
    nodes.meet(a, b)
    a.warm()
    b.warm()
    me = b.status()["cluster"]["id"]
    with readers(a, content, 1), readers(b, content, 1):
        upgrade(b)
        nodes.meet(a, b)
        upgrade(a)
        nodes.meet(a, b)
    assert b.status()["cluster"]["id"] == me
    assert b.status()["cache"]["complete"] == len(content)


def test_names_that_other_nodes_change_meanwhile(zc, work):
    """A node misses its peers' invalidations during a handover, so the new daemon revalidates all cached names."""
    source, _ = fill(work, {"d/f": 10})
    nodes = Nodes(zc)
    a, b = (nodes.start(i, source, "--metadata-ttl", "indefinite") for i in (1, 2))
    nodes.meet(a, b)
    assert os.listdir(a.path + "/d") == ["f"]
    with open(work + "/source/d/new", "w", encoding="ascii") as f:
        f.write("new")
    upgrade(a)
    assert a.read("d/new") == b"new"
