# SPDX-License-Identifier: Apache-2.0
"""Statements of the semantics page about system calls that the tested applications seldom make."""

import ctypes
import errno
import os
import pathlib
import shutil
import stat
import struct
import subprocess

import pytest
from servers.filterproxy import FilterProxy, Rejection
from support.data import make_bytes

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


def test_derived_attributes(root):
    info = (root / "data").stat()
    assert info.st_atime_ns == info.st_ctime_ns == info.st_mtime_ns
    assert info.st_nlink == 1 and 0 <= info.st_blocks * 512 - len(DATA) < 4096
    (root / "data").chmod(0o6755)
    assert stat.S_IMODE((root / "data").stat().st_mode) == 0o755


def test_copies_in_the_kernel(root, work):
    copy = pathlib.Path(work, "copy")
    with open(root / "data", "rb") as source, open(copy, "wb") as target:
        assert error_of(os.copy_file_range, source.fileno(), target.fileno(), MIB) == errno.EXDEV
        assert os.sendfile(target.fileno(), source.fileno(), None, MIB) == MIB
        out, into = os.pipe()
        while n := os.splice(source.fileno(), into, MIB):
            os.write(target.fileno(), os.read(out, n))
        os.close(out)
        os.close(into)
    assert copy.read_bytes() == DATA


def test_fallocate_refuses_other_flags(root):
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


def test_no_rename_between_sources(zc, server, bucket, new_bucket):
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
