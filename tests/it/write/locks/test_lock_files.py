# SPDX-License-Identifier: Apache-2.0
# ruff: noqa: F811 (parameters name imported fixtures)
"""The effects of lock files on other files and on the store: no needless upload or download, and no way to write a
lease. test_global_locks.py tests the exclusion itself."""

import fcntl
import os
import pathlib
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest
from botocore.exceptions import ClientError
from support.data import MIB, make_bytes
from support.gateway import Gateway
from support.global_locks import LEASES, bucket  # noqa: F401
from support.webhdfs import HdfsGateway
from support.zcache import wait_for

SHARD = make_bytes(4 * MIB + 1, 1)  # more than one chunk, so that its promotion has to read it


def lock(mount, name):
    with open(mount.join(name), "rb") as f:
        fcntl.flock(f, fcntl.LOCK_EX)


def wait_for_promotions(mount):
    wait_for(lambda: not list(pathlib.Path(mount.cache).rglob("*.data")))


def record_writes(bucket):
    written = []
    bucket.proxy.filter = lambda request: None if request.command in ("GET", "HEAD") else written.append(request.key)
    return written


@pytest.mark.parametrize("options", [(), pytest.param(("--global-locks",), marks=pytest.mark.nightly),
                                     pytest.param(("--write-back",), marks=pytest.mark.nightly)], ids=str)
def test_an_empty_file_that_is_only_opened_is_not_uploaded(zc, bucket, options):
    m = zc.mount(f"s3://{bucket.name}", "--writable", *options, server=bucket.proxy)
    written = record_writes(bucket)
    for flags in os.O_RDWR, os.O_WRONLY, os.O_RDWR | os.O_CREAT, os.O_WRONLY | os.O_CREAT | os.O_APPEND:
        descriptor = os.open(m.join("a.lock"), flags)
        os.fsync(descriptor)
        os.close(descriptor)
    with open(m.join("b.lock"), "r+b") as f:
        f.write(b"pid")
    assert m.umount().returncode == 0
    assert "a.lock" not in written and bucket.get("b.lock") == b"pid"


@pytest.mark.nightly
@pytest.mark.parametrize("command", ["touch a.lock", ": >a.lock", "truncate -s0 a.lock"])
def test_touching_or_truncating_an_empty_file_uploads_it(zc, bucket, command):
    m = zc.mount(f"s3://{bucket.name}", "--writable", server=bucket.proxy)
    written = record_writes(bucket)
    subprocess.run(command, shell=True, cwd=m.path, check=True)
    assert m.umount().returncode == 0 and "a.lock" in written


@pytest.mark.parametrize("change", ["written", "deleted"])
def test_the_truncation_of_a_file_that_looks_empty_replaces_another_clients_change(zc, bucket, change):
    m = zc.mount(f"s3://{bucket.name}", "--writable", server=bucket.proxy)
    with open(m.join("a.lock"), "r+b", buffering=0) as f:
        if change == "written":
            bucket.put("a.lock", b"their pid")
        else:
            bucket.client.delete_object(Bucket=bucket.name, Key="a.lock")
        f.truncate(0)
    assert bucket.get("a.lock") == b""


def test_a_lock_leaves_a_written_file_in_the_cache(bucket):
    m = bucket.mount()
    with open(m.join("shard"), "wb", buffering=0) as f:
        f.write(SHARD)
        os.fsync(f.fileno())
        lock(m, "a.lock")
    wait_for_promotions(m)
    assert m.read("shard") == SHARD and m.status()["backend"]["bytes"] == 0


@pytest.mark.nightly
@pytest.mark.parametrize("theirs", [None, b"theirs"], ids=["unchanged", "replaced"])
def test_a_lookup_under_a_lock_asks_the_store_about_a_file_that_is_being_hashed(zc, bucket, tmp_path, theirs):
    def heads():
        return m.status()["backend"]["heads"]

    hung = tmp_path / "hung"
    m = bucket.mount(prefix=["env", f"LD_PRELOAD={zc.preload('hung_reads')}", f"ZC_HUNG_READS={hung}"])
    with ThreadPoolExecutor() as pool:
        try:
            with open(m.join("shard"), "wb", buffering=0) as f:
                f.write(SHARD)
                os.fsync(f.fileno())
                hung.touch()
            wait_for(lambda: hung.stat().st_size)
            if theirs:
                bucket.put("shard", theirs)
            lock(m, "a.lock")
            before = heads()
            size = pool.submit(os.path.getsize, m.join("shard"))
            wait_for(lambda: heads() > before if theirs else size.done())
        finally:
            hung.unlink()
    assert size.result() == len(theirs or SHARD)
    wait_for_promotions(m)
    assert m.read("shard") == (theirs or SHARD) and m.status()["backend"]["bytes"] == len(theirs or b"")


RESERVED = [".zcache", ".zcache/", ".zcache/attributes", LEASES, LEASES + "0" * 32]


@pytest.mark.nightly
@pytest.mark.parametrize("option", ["--global-locks", "--persist-attributes"])
def test_the_s3_gateway_writes_no_reserved_key(zc, bucket, option):
    bucket.put(RESERVED[-1], b"held")
    s3 = Gateway(zc, f"s3://{bucket.name}", "--writable", option, server=bucket.proxy).client()
    written = record_writes(bucket)
    for key in RESERVED:
        target = {"Bucket": "data", "Key": key}
        calls = [(s3.put_object, {"Body": b""}), (s3.delete_object, {})]
        if not key.endswith("/"):
            calls += [(s3.copy_object, {"CopySource": "data/a.lock"}), (s3.create_multipart_upload, {})]
        for call, arguments in calls:
            with pytest.raises(ClientError, match="AccessDenied"):
                call(**target, **arguments)
    assert "Deleted" not in s3.delete_objects(Bucket="data", Delete={"Objects": [{"Key": key} for key in RESERVED]})
    assert not written
    for key in ".zcache2/f", "d/.zcache/locks/f":
        s3.put_object(Bucket="data", Key=key, Body=b"data")
        assert bucket.get(key) == b"data"


@pytest.mark.nightly
def test_neither_webhdfs_nor_the_mount_writes_a_reserved_path(zc, bucket):
    bucket.put(RESERVED[-1], b"held")
    gateway = HdfsGateway(zc, f"s3://{bucket.name}", "--writable", "--global-locks", server=bucket.proxy)
    written = record_writes(bucket)
    for path in "/.zcache", "/" + RESERVED[-1]:
        gateway.ask(path, "CREATE", "PUT", b"released", data="true", overwrite="true")
        gateway.ask(path, "MKDIRS", "PUT")
        gateway.ask(path, "DELETE", "DELETE", recursive="true")
        gateway.ask("/a.lock", "RENAME", "PUT", destination=path)
    top = pathlib.Path(gateway.mount)
    for call in os.mkdir, pathlib.Path.touch, (top / "data").rename:
        with pytest.raises(PermissionError):
            call(top / ".zcache")
    assert not written
    gateway.ask("/f", "CREATE", "PUT", b"data", data="true")
    assert bucket.get("f") == b"data"
