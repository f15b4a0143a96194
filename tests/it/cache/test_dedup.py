# SPDX-License-Identifier: Apache-2.0
"""Tests of equal contents on one node: they are stored once, and downloaded once if the store proves them equal."""

import json
import mmap
import os
import pathlib
import subprocess

import pytest
from support.content import ChecksumStore, checksum, deduplicated, total
from support.data import MIB, make_bytes
from support.upgrade import upgrade
from support.zcache import wait_for

BLOCK = 4096
DATA, OTHER = make_bytes(MIB, 1), make_bytes(MIB, 2)
QUIET = ["--prefetch", "off", "--metadata-ttl", "indefinite"]


def directory(path, **files):
    for name, data in files.items():
        (path / name).write_bytes(data)
    return f"file://{path}"


@pytest.mark.parametrize("options", [[], ["--no-dedup"]], ids=["default", "no-dedup"])
def test_equal_files_are_stored_once_and_keep_passthrough(zc, tmp_path, options):
    m = zc.mount(directory(tmp_path, a=DATA, b=DATA, c=DATA, d=OTHER), *options)
    m.warm()
    saved = 0 if options else 2 * (MIB - BLOCK)
    cache = deduplicated(m, 4)
    assert (cache["deduplicated_bytes"], cache["used_bytes"]) == (saved, 4 * MIB - saved)
    assert [m.read(name) for name in "abcd"] == [DATA, DATA, DATA, OTHER]
    assert m.status()["fuse"]["opens_passthrough"] == 4 * (m.status()["passthrough"] == "on")
    assert ("2.0 MiB of cache space" in zc.ok("status", m).stdout) == bool(saved)
    [listed] = json.loads(zc.ok("cache", "list", "--json", "--cache-dir", m.cache).stdout)["caches"]
    assert listed["bytes"] // MIB == (4 if options else 2)


def write_through_mapping(fd):
    with mmap.mmap(fd, 0) as mapping:
        mapping[:3] = b"new"
        mapping.flush()


@pytest.mark.sanitized
@pytest.mark.parametrize(("change", "result"), [
    (lambda fd: os.pwrite(fd, b"new", 0), b"new" + DATA[3:]),
    (write_through_mapping, b"new" + DATA[3:]),
    (lambda fd: os.ftruncate(fd, 5), DATA[:5])], ids=["write", "mapping", "truncate"])
def test_a_write_reaches_the_readers_of_one_name_only(zc, tmp_path, change, result):
    m = zc.mount(directory(tmp_path, a=DATA), "--writable", *QUIET)
    m.warm()
    assert m.read("a") == DATA  # leaves the file registered for passthrough
    pathlib.Path(m, "b").write_bytes(DATA)
    assert deduplicated(m, 2)["deduplicated_bytes"] == MIB - BLOCK
    with open(m.join("a"), "rb") as a, open(m.join("b"), "rb") as b, open(m.join("a"), "r+b") as writer:
        change(writer.fileno())
        os.posix_fadvise(b.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        assert (a.read(), b.read()) == (result, DATA)
    assert m.read("b") == DATA


def test_large_equal_files_survive_a_rename_an_upgrade_and_a_crash(zc, tmp_path):
    large = 33 * DATA  # more than one piece, so that its checksums are stored in another form
    m = zc.mount(directory(tmp_path, a=large, b=large), "--writable", keep=True)
    m.warm()
    deduplicated(m, 2)
    os.rename(m.join("b"), m.join("c"))
    upgrade(m)
    assert m.status()["cache"]["used_bytes"] == len(large) + BLOCK
    m.kill()
    m = zc.mount(m.source, point=m.path, cache=m.cache, keep=True)
    assert m.status()["cache"]["used_bytes"] == len(large) + BLOCK
    assert m.read("a") == m.read("c") == large
    assert m.requests()["gets"] == 0


def test_the_kernel_view_shows_the_attributes_of_each_name(zc, tmp_path):
    source = directory(tmp_path, a=DATA, b=DATA, c=OTHER)
    os.utime(tmp_path / "a", (1000, 1000))
    os.utime(tmp_path / "b", (2000, 2000))
    m = zc.mount(source, "--frozen", "--kernel-view=auto", "--prefetch", "off")
    assert len(os.listdir(m)) == 3  # the view waits for all files that it knows
    m.warm("a", "b")
    assert deduplicated(m, 2)["deduplicated_bytes"] > 0
    m.warm("c")
    wait_for(lambda: m.status()["kernel_view"] == "on")
    assert [os.stat(m.join(name)).st_mtime for name in "ab"] == [1000, 2000]
    assert m.read("a") == m.read("b") == DATA


@pytest.fixture(name="xfs")
def _xfs(request, tmp_path_factory):
    """An XFS file system, with or without shared extents. Request it before `zc`, so that it outlives the mounts."""
    point, image = tmp_path_factory.mktemp("xfs"), tmp_path_factory.mktemp("image") / "xfs"
    subprocess.run(["mkfs.xfs", "-q", "-m", f"reflink={request.param}", "-d", f"file,name={image},size=300m"],
                   check=True)
    subprocess.run(["mount", "-o", "loop", image, point], check=True)
    yield point
    subprocess.run(["umount", "-l", point], check=True)
    image.unlink()


@pytest.mark.full
@pytest.mark.parametrize(("xfs", "scope", "shared"), [(1, "x", 2), (1, "y", 0), (0, "x", 0)], indirect=["xfs"])
def test_equal_chunks_share_their_extents(xfs, zc, tmp_path, scope, shared):
    first, second = DATA + OTHER + b"first", make_bytes(MIB, 3) + OTHER + DATA + b"second"
    source = directory(tmp_path, first=first, second=second)
    m = zc.mount([f"/plain={source}"], "--chunk-size", "1M", *QUIET, point=zc.place()[0], cache=str(xfs / "cache"))
    zc.ok("source", "add", "--cache-scope", "x", m, f"/one={source}")
    zc.ok("source", "add", "--cache-scope", scope, m, f"/two={source}")
    m.warm("one/first", "two/second")
    assert deduplicated(m, 2)["reflinked_bytes"] == shared * MIB
    extents = subprocess.run(["filefrag", "-v", m.backing_file(len(second))], check=True, capture_output=True).stdout
    assert (b"shared" in extents) == bool(shared)
    zc.ok("free", m.join("one/first"))
    assert m.read("two/second") == second


def upload_whole(client, bucket, key, data):
    client.put_object(Bucket=bucket, Key=key, Body=data, ChecksumSHA256=checksum(data))


def upload_in_parts(client, bucket, key, data):
    target = {"Bucket": bucket, "Key": key}
    target["UploadId"] = client.create_multipart_upload(**target, ChecksumAlgorithm="SHA256")["UploadId"]
    part = {"PartNumber": 1, "ChecksumSHA256": checksum(data)}
    part["ETag"] = client.upload_part(**target, **part, Body=data)["ETag"]
    client.complete_multipart_upload(**target, MultipartUpload={"Parts": [part]})


@pytest.mark.sanitized
@pytest.mark.usefixtures("idle_clock")
@pytest.mark.parametrize("upload", [upload_whole, upload_in_parts])
def test_a_file_with_a_known_checksum_is_not_downloaded_after_a_restart(zc, stores, new_bucket, upload):
    server = stores.get("versitygw")
    bucket = new_bucket(server, {"other": b"another ETag"})
    for key in "a", "b":
        upload(server.client(), bucket, key, DATA)
    m = zc.mount(f"s3://{bucket}", *QUIET, server=server, keep=True)
    assert len(os.listdir(m)) == 3 and m.read("a") == DATA
    wait_for(lambda: total([m], "checksums") == 1)
    assert m.umount().returncode == 0
    m = zc.mount(m.source, *QUIET, server=server, point=m.path, cache=m.cache, keep=True)
    assert len(os.listdir(m)) == 3 and m.read("b") == DATA
    assert (m.requests()["gets"], total([m], "reused_bytes")) == (0, MIB)
    assert deduplicated(m, 2)["used_bytes"] == MIB + BLOCK


def test_a_download_of_a_whole_file_needs_no_request_for_its_checksum(zc, stores, new_bucket):
    server = stores.get("versitygw")
    bucket = new_bucket(server)
    upload_whole(server.client(), bucket, "a", DATA)
    m = zc.mount(f"s3://{bucket}", *QUIET, server=server)
    assert os.listdir(m) == ["a"]
    heads = m.requests()["heads"]
    with open(m.join("a"), "rb"):  # the last close would cancel a request that has not ended yet
        m.warm()
        wait_for(lambda: total([m], "checksums") == 1)
    assert m.requests()["heads"] == heads


SHA256 = "x-amz-checksum-sha256"
NO_PROOF = {  # the headers of two different files with one ETag
    "different checksums": {},
    "no checksum": {SHA256: None},
    "malformed": {SHA256: "null"},
    "crc32": {SHA256: None, "x-amz-checksum-crc32": "AAAAAA=="},
    "crc64": {SHA256: None, "x-amz-checksum-crc64nvme": "AAAAAAAAAAA="},
    "md5": {SHA256: None, "x-amz-checksum-md5": checksum(DATA, "md5")},
    "sha1": {SHA256: None, "x-amz-checksum-sha1": checksum(DATA, "sha1")},
    "xxhash": {SHA256: None, "x-amz-checksum-xxhash128": checksum(DATA, "md5")},
    "user metadata": {SHA256: None, "x-amz-meta-sha256": checksum(DATA)},
    "of another version": {SHA256: checksum(DATA), "ETag": '"replaced"'},
}


@pytest.mark.sanitized
@pytest.mark.usefixtures("idle_clock")
def test_only_a_strong_checksum_of_the_same_version_replaces_a_download(zc):
    objects = {f"{case}-{n}": data + bytes(i) for i, case in enumerate(NO_PROOF)
               for n, data in enumerate([DATA, OTHER])}
    with ChecksumStore(objects) as store:
        store.overrides = {key: NO_PROOF[key[:-2]] for key in objects}
        m = zc.mount("s3://bucket", *QUIET, server=store)
        os.listdir(m)
        for key, data in objects.items():
            assert m.read(key) == data, key
            wait_for(lambda key=key: key in store.asked and total([m], "in_flight") == 0)
        assert total([m], "reused_bytes") == 0


@pytest.mark.usefixtures("idle_clock")
def test_a_checksum_grants_no_access_and_stays_in_its_scope(zc):
    with ChecksumStore({"a": DATA, "b": DATA, "secret": DATA, "small": DATA[1:]}) as store:
        m = zc.mount(["/x=s3://bucket"], *QUIET, server=store)
        zc.ok("source", "add", "--cache-scope", "y", m, "/y=s3://bucket")
        assert os.listdir(m.join("x")) == os.listdir(m.join("y"))
        assert m.read("x/small") == DATA[1:] and m.read("x/a") == DATA
        wait_for(lambda: total([m], "checksums") == 1)
        assert store.asked == ["a"]
        store.denied.add("secret")
        with pytest.raises(PermissionError):
            m.read("x/secret")
        assert m.read("y/b") == DATA and total([m], "reused_bytes") == 0
        assert m.read("x/b") == DATA and total([m], "reused_bytes") == MIB


@pytest.mark.sanitized
def test_a_damaged_original_is_not_copied(zc, tmp_path):
    m = zc.mount(directory(tmp_path, a=DATA + OTHER), "--writable", "--chunk-size", "1M", *QUIET)
    m.warm()
    deduplicated(m, 1)
    with open(m.backing_file(2 * MIB), "r+b") as backing:
        os.pwrite(backing.fileno(), b"damage", MIB)
    os.link(m.join("a"), m.join("b"))
    assert m.read("b") == DATA + OTHER
    assert m.status()["cache"]["bad_chunks"] == 1
