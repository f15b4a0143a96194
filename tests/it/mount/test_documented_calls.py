# SPDX-License-Identifier: Apache-2.0
"""Statements of the reference pages about system calls that the tested applications seldom make."""

import contextlib
import ctypes
import errno
import fcntl
import os
import pathlib
import shutil
import signal
import stat
import struct
import subprocess

import pytest
from servers.filterproxy import FilterProxy, Rejection
from support.data import make_bytes
from support.filtered_bucket import DENIED, Bucket
from support.fragments import drop_fragments
from support.handover import Program
from support.libc import copy_file_range
from support.readers import MapReader
from support.zcache import wait_for

libc = ctypes.CDLL(None, use_errno=True)
libc.opendir.restype = libc.readdir64.restype = ctypes.c_void_p
libc.telldir.restype = ctypes.c_long
MIB = 1 << 20
DATA = make_bytes(5 * MIB + 1, 1)


def error_of(call, *arguments):
    with pytest.raises(OSError) as failure:
        call(*arguments)
    return failure.value.errno


@pytest.fixture
def bucket(server, new_bucket):
    return new_bucket(server, {"data": DATA} | {f"names/{i}": b"" for i in range(8)})


@pytest.fixture
def root(zc, server, bucket):
    return pathlib.Path(zc.mount(f"s3://{bucket}", "--writable", "--metadata-ttl", "minimal", server=server))


def test_stat_derives_the_attributes_that_s3_lacks(root):
    info = (root / "data").stat()
    assert info.st_atime_ns == info.st_ctime_ns == info.st_mtime_ns
    assert info.st_nlink == 1 and 0 <= info.st_blocks * 512 - len(DATA) < 4096
    (root / "data").chmod(0o6755)
    assert stat.S_IMODE((root / "data").stat().st_mode) == 0o755
    os.chown(root / "data", info.st_uid + 1, -1)
    assert (root / "data").stat().st_uid == info.st_uid


def test_copy_file_range_works_within_a_mount(root, server, bucket):
    with open(root / "data", "rb") as source, open(root / "copy", "wb") as target:
        while copy_file_range(source.fileno(), target.fileno(), MIB):
            pass
    assert server.client().get_object(Bucket=bucket, Key="copy")["Body"].read() == DATA


def test_sendfile_and_splice_work_but_copy_file_range_gives_exdev(root, work):
    copy = pathlib.Path(work, "copy")
    with open(root / "data", "rb") as source, open(copy, "wb") as target:
        assert error_of(copy_file_range, source.fileno(), target.fileno(), MIB) == errno.EXDEV
        assert os.sendfile(target.fileno(), source.fileno(), None, MIB) == MIB
        out, into = os.pipe()
        while n := os.splice(source.fileno(), into, MIB):
            os.write(target.fileno(), os.read(out, n))
        os.close(out)
        os.close(into)
    assert copy.read_bytes() == DATA


def test_unsupported_calls_and_flags_give_the_documented_errors(root):
    at_fdcwd, exchange = -100, 2
    assert libc.renameat2(at_fdcwd, bytes(root / "data"), at_fdcwd, bytes(root / "names/0"), exchange) == -1
    assert ctypes.get_errno() == errno.EINVAL
    assert error_of(os.setxattr, root / "data", "user.name", b"value") == errno.ENOTSUP
    for kind in stat.S_IFIFO, stat.S_IFSOCK, stat.S_IFCHR:
        assert error_of(os.mknod, root / "special", kind | 0o600) == errno.EPERM
    punch_hole, collapse_range, zero_range = 0x03, 0x08, 0x10
    with open(root / "data", "r+b") as file:
        for mode in punch_hole, collapse_range, zero_range:
            assert libc.fallocate64(file.fileno(), mode, ctypes.c_int64(0), ctypes.c_int64(4096)) == -1
            assert ctypes.get_errno() == errno.EOPNOTSUPP
        assert file.read() == DATA


def test_seekdir_returns_to_an_entry(root):
    name_offset, entries = 19, []
    stream = ctypes.c_void_p(libc.opendir(bytes(root / "names")))
    while (position := libc.telldir(stream)) >= 0 and (entry := libc.readdir64(stream)):
        entries.append((position, ctypes.string_at(entry + name_offset)))
    assert len(entries) == 10
    for position, name in reversed(entries):
        libc.seekdir(stream, ctypes.c_long(position))
        assert ctypes.string_at(libc.readdir64(stream) + name_offset) == name
    libc.closedir(stream)


def test_inotify_reports_only_local_changes(root, server, bucket):
    in_create = 0x100
    with open(libc.inotify_init1(os.O_NONBLOCK), "rb", buffering=0) as events:
        assert libc.inotify_add_watch(events.fileno(), bytes(root), in_create) > 0
        server.client().put_object(Bucket=bucket, Key="remote", Body=b"")
        assert (root / "remote").exists()
        (root / "local").touch()
        assert events.read(4096)[struct.calcsize("iIII"):].rstrip(b"\0") == b"local"


def test_a_rename_between_sources_gives_exdev(zc, server, bucket, new_bucket):
    m = zc.mount(f"/a=s3://{bucket}", f"/b=s3://{new_bucket(server)}", "--writable", server=server)
    for name in "data", "names":
        assert error_of(os.rename, m.join("a", name), m.join("b", name)) == errno.EXDEV
    assert os.listdir(m.join("b")) == [] and m.read("a/data") == DATA


def test_execve_ignores_set_user_id(zc, work):
    source = pathlib.Path(work, "source")
    source.mkdir()
    program = shutil.copy(shutil.which("id"), source)
    shutil.chown(program, "nobody")
    os.chmod(program, 0o4755)
    assert int(subprocess.check_output([zc.mount(f"file://{source}").join("id"), "-u"])) == os.geteuid()
    assert error_of(subprocess.run, zc.mount(f"file://{source}", "-o", "noexec").join("id")) == errno.EACCES


@pytest.mark.parametrize("options", [[], ["--direct-io"]], ids=["page-cache", "direct"])
def test_a_failed_download_gives_a_correct_prefix_and_then_an_error(zc, server, new_bucket, options):
    data = make_bytes(24 * MIB, 2)

    def deny_the_end(request):
        last_byte = (request.headers["Range"] or "").partition("-")[2]
        return Rejection(403, "AccessDenied") if last_byte == str(len(data) - 1) else None

    with FilterProxy(server) as proxy:
        proxy.filter = deny_the_end
        m = zc.mount(f"s3://{new_bucket(server, {'data': data})}", *options, server=proxy)
        received = b""
        with open(m.join("data"), "rb", buffering=0) as file, pytest.raises(OSError):
            while part := file.read(len(data)):
                received += part
        assert received and data.startswith(received)
        m.umount()


def test_two_mounts_share_inode_numbers_but_not_locks(zc, server, bucket, root):
    other = pathlib.Path(zc.mount(f"s3://{bucket}", "--metadata-ttl", "minimal", server=server))
    number = (root / "data").stat().st_ino
    assert (other / "data").stat().st_ino == number
    exclusive = fcntl.LOCK_EX | fcntl.LOCK_NB
    with open(root / "data", "rb") as first, open(root / "data", "rb") as second, open(other / "data", "rb") as remote:
        fcntl.flock(first, exclusive)
        assert error_of(fcntl.flock, second, exclusive) == errno.EAGAIN
        fcntl.flock(remote, exclusive)
        with open(root / "data", "wb") as replacement:
            fcntl.flock(replacement, exclusive)
    assert (other / "data").stat().st_ino != number


def test_a_running_program_cannot_be_written(zc, server, new_bucket):
    bucket = new_bucket(server, {"cat": pathlib.Path(shutil.which("cat")).read_bytes()})
    m = zc.mount(f"s3://{bucket}", "--writable", "--file-mode", "0755", "--metadata-ttl", "1h", server=server)
    with subprocess.Popen([m.join("cat")], stdin=subprocess.PIPE):
        assert error_of(os.open, m.join("cat"), os.O_WRONLY) == errno.ETXTBSY


def test_only_cached_data_outlives_a_remote_deletion(zc, server, new_bucket):
    bucket = new_bucket(server, {"cached": DATA, "uncached": DATA[1:]})
    m = zc.mount(f"s3://{bucket}", "--metadata-ttl", "minimal", "--prefetch", "off", server=server)
    m.warm("cached")
    wait_for(lambda: m.status()["cache"]["complete"])
    with open(m.join("cached"), "rb") as cached, open(m.join("uncached"), "rb") as uncached:
        with contextlib.closing(MapReader(m.join("uncached"))) as mapping:
            for name in "cached", "uncached":
                server.client().delete_object(Bucket=bucket, Key=name)
            mapping.read(4 * MIB)
        assert mapping.program.returncode == -signal.SIGBUS
        assert error_of(os.pread, uncached.fileno(), 1, 4 * MIB) == errno.ESTALE
        assert os.listdir(m) == [] and os.pread(cached.fileno(), len(DATA), 0) == DATA


def test_a_descriptor_without_writes_replaces_nothing(root, server, bucket):
    client = server.client()
    for key, mode in {"data": "r+b", "names/0": "ab", "new": "ab"}.items():
        with open(root / key, mode):
            client.put_object(Bucket=bucket, Key=key, Body=b"theirs")
        assert client.get_object(Bucket=bucket, Key=key)["Body"].read() == b"theirs", key


def test_fsync_of_a_reader_retries_a_rejected_upload(zc, server, new_bucket):
    with FilterProxy(server) as proxy:
        store = Bucket(zc, server, new_bucket(server), proxy)
        m = store.mount()
        store.reject("PutObject", DENIED)
        assert error_of(pathlib.Path(m, "file").write_bytes, b"data") == errno.EACCES
        wait_for(lambda: not m.status()["stage"]["writing"])  # the release follows close
        store.reject(None)
        with open(m.join("file"), "rb") as reader:
            assert reader.read() == b"data"
            os.fsync(reader)
            assert store.get("file") == b"data"
        m.umount()


def test_a_killed_writers_log_replaces_a_file_only_for_some_signals(zc, work):
    """Covers the signals and columns of the table of guarantees that test_killed_writers.py omits."""
    old, line = b"old", b"line\n"
    logs = dict.fromkeys(["SIGTERM", "SIGINT", "SIGHUP", "SIGPIPE"], line) | dict.fromkeys(["SIGKILL", "SIGUSR1"], old)
    store = pathlib.Path(work, "store")
    for name in logs:
        (store / name).mkdir(parents=True)
        for file in "log", "save":
            (store / name / file).write_bytes(old)
    m = zc.mount(f"file://{store}", "--writable")
    for name, log in logs.items():
        job = Program(m.join(name))
        with job.process:
            if name != "SIGKILL":
                job.run(f"import signal; signal.signal(signal.{name}, signal.SIG_DFL)")
            job.run("open_in('created', os.O_WRONLY | os.O_CREAT)")
            job.run(f"os.write(open_in('log', os.O_WRONLY | os.O_TRUNC), {line!r})")
            job.run("os.write(open_in('save', os.O_WRONLY | os.O_TRUNC), bytes(1))")
            job.process.send_signal(signal.Signals[name])
            job.process.wait()
        expected = {"created": b"", "log": log, "save": old}
        assert drop_fragments(m) == [f"{name}/{file}" for file, data in expected.items() if data == old]
        assert {path.name: path.read_bytes() for path in (store / name).iterdir()} == expected, name


@pytest.mark.needs("passthrough")
def test_cached_reads_bypass_the_daemon(zc, server, bucket):
    m = zc.mount(f"s3://{bucket}", server=server)
    m.warm("data")
    wait_for(lambda: m.status()["cache"]["complete"])
    assert m.read("data") == DATA
    assert m.status()["fuse"]["read_bytes"] == 0
