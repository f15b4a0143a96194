# SPDX-License-Identifier: Apache-2.0
"""The guarantees of docs/reference/writing.md that tests/sim/writes cannot show, because they involve the kernel,
a gateway, a handover or the S3 protocol."""

import base64
import errno
import hashlib
import os
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from servers.filterproxy import FilterProxy
from support.data import MIB
from support.filtered_bucket import DENIED, Bucket
from support.fragments import drop_fragments, wait_for_running_uploads
from support.gateway import Gateway
from support.handover import Program
from support.zcache import wait_for

pytestmark = [pytest.mark.in_default, pytest.mark.waits]


@pytest.fixture
def bucket(zc, server, new_bucket):
    with FilterProxy(server) as proxy:
        yield Bucket(zc, server, new_bucket(server, {"old": b"old"}), proxy)


def die_in(mount, statement):
    """Runs the statement in a process, and kills that with its files open."""
    job = Program(mount.path)
    with job.process:
        job.run(statement)
        job.process.kill()


def test_write_fsync_rename_is_uploaded_once(bucket):
    m = bucket.mount()
    with open(m.join("model.tmp"), "wb", buffering=0) as f:
        f.write(bytes(17 * MIB))
        wait_for(lambda: m.status()["backend"]["sent_bytes"] >= 16 * MIB)
        os.fsync(f.fileno())
        assert bucket.get("model.tmp") == bytes(17 * MIB)
    os.rename(m.join("model.tmp"), m.join("model"))
    assert bucket.get("model") == bytes(17 * MIB)
    assert m.status()["backend"]["sent_bytes"] < 18 * MIB


def test_fragments_are_reported_and_make_way_for_a_save(zc, bucket):
    m = bucket.mount(size="16MiB")
    die_in(m, "os.write(open_in('old', os.O_WRONLY | os.O_TRUNC), bytes(10 << 20))")
    wait_for(lambda: m.status()["stage"]["writing"] == 0)
    assert m.status()["stage"]["quarantined_bytes"] == 10 * MIB
    assert "quarantine" in zc.ok("status", m).stdout
    assert "old is quarantined" in zc.log_tail()
    Path(m, "next").write_bytes(bytes(10 * MIB))
    assert m.status()["stage"]["fragments_dropped"] == 1
    assert bucket.get("old") == b"old"
    zc.fails("umount", m, words="does not have 1 file whose staged data .* 'old'", status=1)
    m.ended()


def test_documents_are_not_taken_for_logs(bucket):
    m = bucket.mount()
    logs, documents = ["a.jsonl", "a.log", "a.csv"], ["a.XML", "a.json", "a.yaml"]
    die_in(m, f"[os.write(open_in(name, os.O_WRONLY | os.O_CREAT), b'[\\n') for name in {logs + documents}]")
    assert drop_fragments(m) == documents
    assert [name for name in logs + documents if bucket.get(name)] == logs


@pytest.mark.parametrize(("change", "stored"), [
    ("os.write(f, b'tail')", b"sealedtail"), ("os.pwrite(f, b'X', 0)", b"Xealed"), ("os.ftruncate(f, 2)", b"se"),
    ("os.ftruncate(f, 0); os.pwrite(f, b'half', 0)", b"sealed")])
def test_a_seal_survives_an_upgrade_and_a_kill(zc, bucket, change, stored):
    m = bucket.mount("--write-back")
    bucket.reject("PutObject", DENIED)
    job = Program(m.path)
    with job.process:
        job.run("f = open_in('old', os.O_WRONLY | os.O_TRUNC); os.write(f, b'sealed'); os.fsync(f)")
        wait_for(lambda: m.status()["stage"]["failed"])
        job.run(change)
        zc.ok("upgrade", "--program", zc.binary, m, env=bucket.proxy.env())
        m.pid = m.status()["pid"]
        bucket.reject(None)
        wait_for_running_uploads(m)
        job.process.kill()
    assert m.umount().returncode == (stored == b"sealed")  # an unfinished save stays on the disk
    m.over = True
    assert bucket.get("old") == stored


@pytest.mark.parametrize("truncates", [False, True], ids=["in-place", "truncated"])
def test_saves_that_race_with_their_uploads_are_stored_whole(bucket, truncates):
    half, saves = 100_000, 60
    bucket.put("db", bytes([1]) * 2 * half)
    m = bucket.mount("--write-back")

    def save_repeatedly(fd):
        for save in range(2, saves + 1):
            if truncates:
                os.ftruncate(fd, 0)
            for offset in 0, half:
                os.pwrite(fd, bytes([save]) * half, offset)
            os.fsync(fd)

    with open(m.join("db"), "r+b", buffering=0) as f, ThreadPoolExecutor(1) as pool:
        writer = pool.submit(save_repeatedly, f.fileno())
        while not writer.done():
            stored = bucket.get("db")
            assert stored and stored == stored[:1] * 2 * half
            os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
            assert 0 not in os.pread(f.fileno(), 2 * half, 0) or truncates
        writer.result()
    assert m.umount().returncode == 0
    assert bucket.get("db") == bytes([saves]) * 2 * half


def test_no_deletion_overtakes_a_save(zc, bucket):
    gateway = Gateway(zc, f"s3://{bucket.name}", "--writable", "--write-back", server=bucket.proxy)
    bucket.reject("PutObject", DENIED)
    Path(gateway.mount, "new").write_bytes(b"new")
    with pytest.raises(OSError, match="Input/output"):
        os.unlink(gateway.mount.join("old"))
    bucket.reject(None)
    gateway.client().delete_object(Bucket="data", Key="old")
    assert (bucket.get("new"), bucket.get("old")) == (b"new", None)


@pytest.mark.parametrize("mark", [os.rename, os.link, os.symlink], ids=lambda call: call.__name__)
def test_no_completion_marker_overtakes_a_shard(bucket, mark):
    m = bucket.mount("--write-back")
    for directory in "run/1", "run/10":
        os.makedirs(m.join(directory))
    denied = {"run/1/shard", "run/1/other.tmp"}
    bucket.proxy.filter = lambda request: DENIED if request.command == "PUT" and request.key in denied else None
    for name in *denied, "first.tmp", "second.tmp":
        Path(m, name).write_bytes(b"data")
    for marker in "run/1/.metadata", "run/latest", "latest":
        with pytest.raises(OSError, match="Input/output"):
            mark(m.join("first.tmp"), m.join(marker))
        assert not os.path.lexists(m.join(marker))
    mark(m.join("second.tmp"), m.join("run/10/.metadata"))
    denied.remove("run/1/shard")
    mark(m.join("first.tmp"), m.join("run/1/.metadata"))
    assert bucket.get("run/1/shard") == b"data"
    denied.clear()
    assert m.umount().returncode == 0 and bucket.get("run/1/other.tmp") == b"data"


def test_writes_fail_after_a_conflict(bucket):
    m = bucket.mount()
    with Program(m.path) as job:
        job.run("f = open_in('old', os.O_WRONLY | os.O_APPEND); os.write(f, b'mine')")
        bucket.put("old", b"theirs")
        assert [job.errno("os.fsync(f)"), job.errno("os.write(f, b'more')")] == [errno.ESTALE] * 2
    assert drop_fragments(m) == ["old"]


def test_an_unused_descriptor_hides_no_version(bucket):
    m = bucket.mount("--metadata-ttl", "minimal")
    with open(m.join("old"), "wb", buffering=0) as f:
        f.write(b"mine")
        child = subprocess.Popen(["cat"], stdin=subprocess.PIPE, pass_fds=[f.fileno()])
    with child:
        assert m.read("old") == bucket.get("old") == b"mine"
        bucket.put("old", b"theirs")
        wait_for(lambda: m.read("old") == b"theirs")
    assert drop_fragments(m) == []


@pytest.mark.parametrize("change", [lambda path: os.rename(path, path + ".1"), os.unlink], ids=["rename", "unlink"])
def test_a_reader_survives_an_append_and_a_change_of_name(bucket, change):
    bucket.put("large", b"x" * 17 * MIB)
    m = bucket.mount()
    with open(m.join("large"), "rb", buffering=0) as reader:
        with open(m.join("large"), "ab") as f:
            f.write(b"more")
        wait_for(lambda: not list(Path(m.cache).glob("*.staged/*.data")))
        change(m.join("large"))
        assert os.pread(reader.fileno(), 4, 5 * MIB) == b"xxxx"


def test_unlink_does_not_wait_for_a_readers_download(bucket):
    bucket.put("large", bytes(5 * MIB))
    m = bucket.mount("--metadata-ttl", "minimal")
    bucket.reject("GetObject")
    with open(m.join("large"), "rb") as reader:
        os.unlink(m.join("large"))
        assert os.listdir(m) == ["old"] and not os.path.exists(m.join("large"))
        bucket.reject(None)
        assert reader.read() == bytes(5 * MIB)
    assert m.umount().returncode == 0
    assert bucket.get("large") is None


@pytest.mark.parametrize("size", [1, 17 * MIB])
def test_a_tagged_file_is_saved_without_permission_to_tag(bucket, size):
    bucket.put("old", b"old", Tagging="scanned=yes")
    m = bucket.mount()
    bucket.proxy.filter = lambda request: DENIED if "x-amz-tagging" in request.headers else None
    Path(m, "old").write_bytes(bytes(size))
    assert bucket.get("old") == bytes(size)


@pytest.mark.parametrize("size", [0, 1, 17 * MIB])
def test_touch_keeps_a_checksum(bucket, size):
    checksum = base64.b64encode(hashlib.sha256(bytes(size)).digest()).decode()
    bucket.put("old", bytes(size), ChecksumSHA256=checksum)
    m = bucket.mount()
    subprocess.run(["touch", "-d", "@1000", m.join("old")], check=True)
    assert os.stat(m.join("old")).st_mtime == 1000
    assert m.umount().returncode == 0
    head = bucket.client.head_object(Bucket=bucket.name, Key="old", ChecksumMode="ENABLED")
    assert head["ChecksumSHA256"] == checksum
