# SPDX-License-Identifier: Apache-2.0
"""Tests of saving a file under a temporary name and renaming it, and of appending to one file from several machines.
They check what the store shows in between and at the end."""

import contextlib
import errno
import json
import os
import signal
import subprocess
import sys
import threading
import time

import pytest
from support.data import MIB, make_bytes
from support.fragments import drop_fragments, quarantined_files
from support.sources import Source
from support.zcache import wait_for

pytestmark = [pytest.mark.pidns("full"), pytest.mark.in_default, pytest.mark.waits]

GOOD, HALF = b"the good checkpoint", b"half of a save that was killed"


class Observer:
    """Simulates another machine that reads one object repeatedly."""

    def __init__(self, client, bucket, key):
        self.client, self.bucket, self.key = client, bucket, key
        self.seen, self.ends = set(), threading.Event()
        self.thread = threading.Thread(target=self.run)

    def read(self):
        return self.client.get_object(Bucket=self.bucket, Key=self.key)["Body"].read()

    def run(self):
        while not self.ends.wait(0.01):
            self.seen.add(self.read())

    def __enter__(self):
        self.thread.start()
        return self

    def __exit__(self, *_):
        assert self.thread.is_alive(), "the observer failed: was the file missing?"
        self.ends.set()
        self.thread.join()
        self.seen.add(self.read())


def save(m, data, name, keeps_open):
    """Writes a temporary file and renames it to ck. With keeps_open, it closes the file after the rename."""
    with open(m.join(name), "wb") as f:
        f.write(data)
        if keeps_open:
            f.flush()
            os.rename(m.join(name), m.join("ck"))
    if not keeps_open:
        os.rename(m.join(name), m.join("ck"))


@pytest.mark.parametrize("keeps_open", [False, True], ids=["closed", "open"])
@pytest.mark.parametrize("size", [4096, 20 * MIB], ids=["small", "large"])
@pytest.mark.parametrize("name", ["ck.tmp", "ck-new"])
def test_the_store_shows_only_the_previous_file_and_then_the_new_one(zc, proxy, new_bucket, size, keeps_open, name):
    p, server = proxy
    bucket, client = new_bucket(server, {"ck": GOOD, name: HALF}), server.client()
    m = zc.mount(f"s3://{bucket}", "--writable", env={**server.env(), "AWS_ENDPOINT_URL": p.url})
    assert sorted(os.listdir(m)) == sorted(["ck", name])
    data = make_bytes(size, 1)
    p.fault("before", 1, 1, f"PUT /{bucket}/ck")
    with Observer(client, bucket, "ck") as others:
        save(m, data, name, keeps_open)
    assert others.seen == {GOOD, data}
    assert m.read("ck") == data
    assert [o["Key"] for o in client.list_objects_v2(Bucket=bucket)["Contents"]] == ["ck"]


@pytest.mark.parametrize("name", ["ck.tmp", "ck-new"])
@pytest.mark.usefixtures("idle_clock")
def test_a_save_that_the_store_refuses_changes_nothing(zc, proxy, new_bucket, name):
    p, server = proxy
    bucket, client = new_bucket(server, {"ck": GOOD, name: HALF}), server.client()
    m = zc.mount(f"s3://{bucket}", "--writable", "--write-timeout", "2s",
                 env={**server.env(), "AWS_ENDPOINT_URL": p.url})
    p.fault("error", 1, 0, f"PUT /{bucket}/ck")
    with pytest.raises(OSError) as e:
        save(m, b"new", name, False)
    assert e.value.errno == errno.EIO
    assert client.get_object(Bucket=bucket, Key="ck")["Body"].read() == GOOD
    assert m.read("ck") == GOOD
    p.clear()
    os.rename(m.join(name), m.join("ck"))
    assert client.get_object(Bucket=bucket, Key="ck")["Body"].read() == b"new"


def test_a_file_that_is_renamed_before_its_close_is_uploaded_once(zc, server, new_bucket):
    """This is how safetensors saves a file."""
    bucket, size = new_bucket(server), 48 * MIB
    m = zc.mount(f"s3://{bucket}", "--writable", server=server)
    save(m, make_bytes(size, 2), "a8Fk2q", True)
    assert m.status()["backend"]["sent_bytes"] < size * 1.1
    assert server.client().head_object(Bucket=bucket, Key="ck")["ContentLength"] == size


APPEND = """import errno, sys
try:
    with open(sys.argv[1], "ab") as f:
        f.write(sys.argv[2].encode())
except OSError as e:
    sys.exit(3 if e.errno == errno.ESTALE else 1)"""


def test_concurrent_appends_of_two_machines_lose_no_confirmed_line(zc, server, new_bucket):
    """Two machines append to a log that is missing, or empty, when they open it."""
    logs = [f"log{i}" for i in range(8)]
    bucket = new_bucket(server, {log: b"" for log in logs[:4]})
    nodes = [zc.mount(f"s3://{bucket}", "--writable", server=server) for _ in range(2)]
    for m in nodes:
        os.listdir(m)
    for log in logs:
        lines = ["node 1\n", "node 2\n"]
        programs = [subprocess.Popen([sys.executable, "-c", APPEND, m.join(log), line])
                    for m, line in zip(nodes, lines, strict=True)]
        said = [p.wait(60) for p in programs]
        assert set(said) <= {0, 3} and 0 in said
        found = server.client().get_object(Bucket=bucket, Key=log)["Body"].read()
        assert all(line.encode() in found for line, status in zip(lines, said, strict=True) if status == 0), (log, said)
    for m in nodes:
        drop_fragments(m)


@pytest.mark.parametrize(("mode", "wins"), [("ab", False), ("r+b", False), ("wb", True)])
def test_a_reopened_save_wins_a_conflict_only_if_it_truncates(zc, server, new_bucket, mode, wins):
    """An idle descriptor keeps the saved file staged, which it otherwise is only for a moment after its close."""
    bucket, client = new_bucket(server), server.client()
    m = zc.mount(f"s3://{bucket}", "--writable", server=server)
    with open(m.join("file"), "wb", buffering=0) as first:
        first.write(b"first")
        idle = os.open(m.join("file"), os.O_WRONLY)
    try:
        with contextlib.nullcontext() if wins else pytest.raises(OSError, match="Stale"), \
                open(m.join("file"), mode, buffering=0) as second:
            second.write(b"ours")
            client.put_object(Bucket=bucket, Key="file", Body=b"theirs")
    finally:
        with contextlib.suppress(OSError):  # every descriptor of the file reports the conflict
            os.close(idle)
    assert client.get_object(Bucket=bucket, Key="file")["Body"].read() == (b"ours" if wins else b"theirs")
    drop_fragments(m)


def test_machines_that_append_in_turn_keep_each_others_lines(zc, server, new_bucket):
    """Both machines have the directory listing cached. Each must still see the other's line, also in a new log."""
    bucket = new_bucket(server, {"old": b"0\n"})
    nodes = [zc.mount(f"s3://{bucket}", "--writable", server=server) for _ in range(2)]
    for m in nodes:
        os.listdir(m)
    time.sleep(2.1)  # metadata that is less than a second old is not revalidated
    for i in range(4):
        for name in "old", "new":
            with open(nodes[i % 2].join(name), "ab") as f:
                f.write(b"%d\n" % (i + 1))
        time.sleep(2.1 * (i % 2))
    for name, first in ("old", b"0\n"), ("new", b""):
        assert server.client().get_object(Bucket=bucket, Key=name)["Body"].read() == first + b"1\n2\n3\n4\n"


# The open mode, the signal that ends the writer, the store's content afterwards, and whether the file is quarantined.
KILLED = [("wb", "KILL", GOOD, True), ("wb", "TERM", GOOD, True), ("r+b", "KILL", b"half" + GOOD[4:], False),
          ("ab", "KILL", GOOD + b"half", False), ("xb", "KILL", b"", True)]
WRITER = "import sys, time\nf = open(sys.argv[1], sys.argv[2])\nf.write(b'half')\nf.flush()\nprint()\ntime.sleep(60)"


@pytest.mark.pidns("never")  # only /proc shows this
@pytest.mark.parametrize("kind", ["file", "versitygw"])
def test_only_a_killed_writers_unfinished_save_is_quarantined(zc, work, kind):
    """Only an unfinished save is withheld, and the operator can copy it."""
    source = Source(kind, os.path.join(work, "store"), None)
    place = source.place()
    [store] = source.stores.values()
    try:
        for mode, sign, _, _ in KILLED:
            if mode != "xb":
                store.put(f"{place.name}/{mode} {sign}", GOOD)
        m = zc.mount(place.words(), "--writable", env=place.env())
        for mode, sign, there, kept in KILLED:
            name = f"{mode} {sign}"
            writer = subprocess.Popen([sys.executable, "-uc", WRITER, m.join(name), mode], stdout=subprocess.PIPE)
            writer.stdout.readline()
            writer.send_signal(signal.Signals[f"SIG{sign}"])
            writer.communicate()
            files = quarantined_files(m)
            assert store.get(f"{place.name}/{name}") == m.read(name) == there, name
            assert len(files) == kept, name
            for file in files:
                assert "killed" in file["error"]
                zc.ok("staged", "save", m, file["id"], os.path.join(work, "half"))
                with open(os.path.join(work, "half"), "rb") as f:
                    assert f.read() == b"half"
                os.unlink(f.name)
                zc.ok("staged", "drop", m, file["id"])
        assert m.umount().returncode == 0
    finally:
        source.stop()


@pytest.mark.parametrize("kind", ["file", "versitygw"])
def test_a_rename_onto_a_nonempty_directory_publishes_no_open_file(zc, work, kind):
    """Renaming a directory uploads the files being written in it, unless the rename fails because its target is not
    empty."""
    source = Source(kind, os.path.join(work, "store"), None)
    try:
        place = source.place()
        for name in "run/ck", "full/a", "deep/below/a":
            place.put(name, GOOD)
        m = place.mount(zc, "--writable")
        os.mkdir(m.join("empty"))
        with open(m.join("run/ck"), "wb", buffering=0) as f:
            f.write(HALF)
            for name in "full", "deep":
                with pytest.raises(OSError, match="not empty"):
                    os.rename(m.join("run"), m.join(name))
                assert place.get("run/ck") == GOOD
            os.rename(m.join("run"), m.join("empty"))
            f.write(HALF)
        assert place.get("empty/ck") == HALF * 2 and m.umount().returncode == 0
    finally:
        source.stop()


@pytest.mark.sanitized
def test_a_directory_with_an_unsent_file_is_not_empty(zc, server, new_bucket):
    m = zc.mount(f"s3://{new_bucket(server)}", "--writable", "--write-back", server=server)
    os.mkdir(m.join("run"))
    with open(m.join("run/ck"), "wb") as f:
        f.write(GOOD)
        f.flush()
        with pytest.raises(OSError, match="not empty"):
            os.rmdir(m.join("run"))
    assert m.read("run/ck") == GOOD


@pytest.mark.pidns("always")
def test_a_crash_in_the_second_save_leaves_the_first(zc, proxy, new_bucket):
    """With write-back, close returns before the upload. After a crash the next mount shows the file immediately."""
    p, server = proxy
    bucket, client = new_bucket(server, {"run/ck": b"old"}), server.client()
    env = {**server.env(), "AWS_ENDPOINT_URL": p.url}
    m = zc.mount(f"s3://{bucket}", "--writable", "--write-back", env=env)
    p.fault("slowdown", 1, 0, "PUT")
    for name in "ck", "new":
        with open(m.join("run", name), "wb") as f:
            f.write(GOOD)
    second = open(m.join("run/ck"), "wb")  # noqa: SIM115
    second.write(b"half of the second")
    second.flush()
    m.kill()
    with pytest.raises(OSError):
        second.close()
    subprocess.run(["umount", "-l", m.path], check=True)
    again = zc.mount(f"s3://{bucket}", "--writable", "--write-back", env=env, point=m.path, cache=m.cache)
    assert sorted(os.listdir(again.join("run"))) == ["ck", "new"]
    assert again.read("run/ck") == again.read("run/new") == GOOD
    assert client.get_object(Bucket=bucket, Key="run/ck")["Body"].read() == b"old"
    p.clear()
    wait_for(lambda: client.get_object(Bucket=bucket, Key="run/ck")["Body"].read() == GOOD, 90)

    def unsent():
        return json.loads(zc.ok("staged", "list", "--json", again).stdout)["files"]

    wait_for(lambda: all(file["size"] != len(GOOD) for file in unsent()), 90, message="a complete save is still staged")
    assert client.get_object(Bucket=bucket, Key="run/new")["Body"].read() == GOOD
    for file in unsent():  # the unfinished save, if its recovery record was written before the crash
        assert file["path"] == "run/ck"
        zc.ok("staged", "drop", again, file["id"])
    assert client.get_object(Bucket=bucket, Key="run/ck")["Body"].read() == GOOD


@pytest.mark.parametrize("size", [4096, 40 * MIB], ids=["small", "in parts"])
@pytest.mark.parametrize("then", ["rename", "remove"])
def test_renaming_or_removing_a_second_save_also_removes_the_first(zc, proxy, new_bucket, size, then):
    """With write-back, the first save is still uploading when the second one is renamed or removed."""
    p, server = proxy
    bucket, client = new_bucket(server), server.client()
    m = zc.mount(f"s3://{bucket}", "--writable", "--write-back", env={**server.env(), "AWS_ENDPOINT_URL": p.url})
    p.fault("after", 1, 1, f"PUT /{bucket}/ck")
    with open(m.join("ck"), "wb") as f:
        f.write(bytes(size))
    wait_for(lambda: p.stats()["faults"])
    with open(m.join("ck"), "wb") as f:
        f.write(GOOD)
    if then == "rename":
        os.rename(m.join("ck"), m.join("best"))
    else:
        os.remove(m.join("ck"))
    assert m.umount().returncode == 0
    found = {o["Key"]: o["Size"] for o in client.list_objects_v2(Bucket=bucket).get("Contents", [])}
    assert found == ({"best": len(GOOD)} if then == "rename" else {})


@pytest.mark.parametrize("name", ["x.tmp", "status.json"])
def test_repeated_saves_leave_no_replaced_staging_file_open(zc, work, name):
    """Each save replaces one that has not been uploaded. None of the replaced staging files may stay open."""
    os.mkdir(work + "/source")
    m = zc.mount(f"file://{work}/source", "--writable", "--write-back")
    before = len(os.listdir(f"/proc/{m.pid}/fd"))
    for i in range(100):
        with open(m.join(name), "w", encoding="ascii") as f:
            f.write(f"save {i}")
    wait_for(lambda: len(os.listdir(f"/proc/{m.pid}/fd")) < before + 10, 10, message="former files are still open")
