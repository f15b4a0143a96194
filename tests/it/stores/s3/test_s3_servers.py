# SPDX-License-Identifier: Apache-2.0
"""Operations in which S3 servers differ from each other, run through a mount on real Ceph RGW, MinIO and SeaweedFS:
write preconditions, copies within the store, the encoding of names, and the order of listings."""

import ctypes
import errno
import os

import pytest
from servers.ceph import Ceph
from servers.s3 import Server
from servers.seaweedfs import SeaweedFS
from support.data import MIB, files_below, make_bytes
from support.doctor import deviations, doctor
from support.tiers import on
from support.zcache import wait_for

pytestmark = pytest.mark.worker("ceph")

SERVERS = ["ceph", on("minio"), on("seaweedfs")]
SIZES = {"empty": 0, "single-request": 100_000, "multipart": 17 * MIB}
ODD_NAMES = ["a b", "a+b", "100%", "%2F", "%2f%20", "what?", "q?versionId=1", "#hash", "a&b=c;d", "quote\"'", "<xml>",
             "tab\tnewline\n", "日本語 ü", "~*(!)", "trailing.", " leading"]


class Bucket:
    """A bucket of one test, accessed without zcache."""

    def __init__(self, zc, server, name):
        self.zc, self.server, self.name, self.client = zc, server, name, server.client()

    def put(self, key, data):
        self.client.put_object(Bucket=self.name, Key=key, Body=data)

    def get(self, key):
        return self.client.get_object(Bucket=self.name, Key=key)["Body"].read()

    def files(self):
        """Returns {key: contents} of all objects but directory markers."""
        listed = self.client.list_objects_v2(Bucket=self.name).get("Contents", [])
        return {o["Key"]: self.get(o["Key"]) for o in listed if not o["Key"].endswith("/")}

    def mount(self, *options):
        return self.zc.mount(f"s3://{self.name}", "--writable", "--metadata-ttl", "indefinite", "--write-timeout",
                             "60s", *options, server=self.server)


@pytest.fixture(params=SERVERS)
def bucket(request, zc, stores, new_bucket):
    server = stores.get(request.param, tls=True)
    return Bucket(zc, server, new_bucket(server))


def write(path, data, mode="wb"):
    with open(path, mode) as f:
        f.write(data)


@pytest.mark.parametrize("size", SIZES.values(), ids=SIZES)
def test_a_file_is_overwritten_and_appended_to(bucket, size):
    """Ceph 16 rejects a quoted ETag in the If-Match header of a PUT, even if the ETag matches."""
    bucket.put("f", make_bytes(size, 0))
    mount = bucket.mount()
    for version in 1, 2:  # over another client's version, then over the mount's own
        data = make_bytes(size, version)
        write(mount.join("f"), data)
        assert bucket.get("f") == data
        write(mount.join("f"), b"more", "ab")
        assert bucket.get("f") == data + b"more"


@pytest.mark.parametrize("size", SIZES.values(), ids=SIZES)
def test_an_append_does_not_overwrite_the_version_of_another_client(bucket, size):
    bucket.put("f", make_bytes(size, 0))
    mount = bucket.mount()
    mount.read("f")
    with pytest.raises(OSError) as error, open(mount.join("f"), "ab", buffering=0) as f:
        f.write(b"mine")
        bucket.put("f", b"theirs")
    assert error.value.errno == errno.ESTALE
    assert bucket.get("f") == b"theirs"
    assert mount.umount("--force").returncode == 1, "unmounting does not report the rejected file"
    mount.keep = True  # the rejected file stays in the cache directory
    mount.ended()


def test_only_one_mount_creates_a_name(bucket):
    first, second = bucket.mount(), bucket.mount()
    for mount in first, second:
        assert os.listdir(mount) == []  # cached from here on, so only the store can reject the second mount
    write(first.join("lock"), b"first", "xb")
    with pytest.raises(FileExistsError):
        write(second.join("lock"), b"second", "xb")
    assert bucket.files() == {"lock": b"first"}


def test_unusual_names_are_written_listed_and_renamed(bucket):
    """A rename sends the old name in the x-amz-copy-source header, which each server decodes in its own way."""
    mount = bucket.mount()
    os.mkdir(mount.join("d"))
    for name in ODD_NAMES:
        write(mount.join("d", name), name.encode())
    assert sorted(os.listdir(bucket.mount().join("d"))) == sorted(ODD_NAMES)
    for name in ODD_NAMES:
        os.rename(mount.join("d", name), mount.join("d", "new" + name))
    assert bucket.files() == {"d/new" + name: name.encode() for name in ODD_NAMES}
    os.rename(mount.join("d"), mount.join("e %2F?"))
    assert bucket.files() == {"e %2F?/new" + name: name.encode() for name in ODD_NAMES}


def test_a_backslash_in_a_name_is_stored_as_boto3_stores_it(bucket):
    """A limitation of SeaweedFS: it stores a backslash in a key as a slash, whichever client writes the key."""
    bucket.put("by\\boto3", b"1")
    write(bucket.mount().join("by\\zcache"), b"2")
    separator = "/" if isinstance(bucket.server, SeaweedFS) else "\\"
    assert bucket.files() == {f"by{separator}boto3": b"1", f"by{separator}zcache": b"2"}


@pytest.mark.parametrize("name", ["plain", "odd %2F?+"])
def test_the_store_copies_the_unchanged_parts_of_a_large_file(bucket, name):
    """The exception is a name with % or ? on Ceph. Ceph decodes the source of a part copy twice and ignores the
    source's ETag, so it could copy another object. zcache downloads and uploads such a file instead."""
    data = make_bytes(70 * MIB, name)
    bucket.put(name, data)
    mount = bucket.mount()
    write(mount.join(name), b"end", "ab")
    assert bucket.get(name) == data + b"end"
    was_downloaded = mount.status()["backend"]["bytes"] > len(data) // 2
    assert was_downloaded == (isinstance(bucket.server, Ceph) and name != "plain")


def test_a_multipart_object_is_appended_to_and_renamed(bucket):
    """SeaweedFS rejects x-amz-copy-source-if-match for an object that was uploaded in parts, even if it matches."""
    data = make_bytes(70 * MIB, 0)
    write(bucket.mount().join("f"), data)
    mount = bucket.mount()
    write(mount.join("f"), b"end", "ab")
    os.rename(mount.join("f"), mount.join("renamed"))
    assert bucket.files() == {"renamed": data + b"end"}


def test_many_small_directories_are_listed_and_renamed(bucket):
    """zcache lists neighbouring small directories with one request without a delimiter. SeaweedFS returns the keys
    of such a listing directory by directory instead of in byte order, and skips the directory at `start-after`."""
    layouts = {"numbered": [f"{i:02d}/f{j}" for i in range(20) for j in range(2)],
               "interleaved": [f"{i}{suffix}/{name}" for i in range(4) for suffix in ("", "-1", ".d")
                               for name in ("a/f", "a.txt")]}
    for top, paths in layouts.items():
        for path in paths:
            bucket.put(f"{top}/{path}", path.encode())
    for top, paths in layouts.items():
        mount = bucket.mount()
        assert sorted(files_below(mount.join(top))) == sorted(paths)
        os.rename(mount.join(top), mount.join("new-" + top))
    assert bucket.files() == {f"new-{top}/{path}": path.encode() for top, paths in layouts.items() for path in paths}


def rename_without_replacing(old, new):
    at_fdcwd, rename_noreplace = -100, 1
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.renameat2(at_fdcwd, os.fsencode(old), at_fdcwd, os.fsencode(new), rename_noreplace) != 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()), new)


@pytest.mark.parametrize("rename", [os.rename, rename_without_replacing], ids=["rename", "noreplace"])
def test_a_directory_is_renamed_to_a_free_name_only(bucket, rename):
    """A rename first creates a lock object below its target. SeaweedFS then treats the target's directory marker as
    existing, although it does not list one."""
    bucket.put("first/a", b"1")
    bucket.put("second/b", b"2")
    first, second = bucket.mount(), bucket.mount()
    assert sorted(os.listdir(second)) == ["first", "second"]  # cached, so only the store can reject the second rename
    rename(first.join("first"), first.join("target"))
    with pytest.raises(OSError) as error:
        rename(second.join("second"), second.join("target"))
    assert error.value.errno in (errno.EEXIST, errno.ENOTEMPTY)
    assert bucket.files() == {"target/a": b"1", "second/b": b"2"}


def test_empty_directories_and_links_are_seen_by_another_mount(bucket):
    writer = bucket.mount()
    os.makedirs(writer.join("a/empty"))
    os.symlink("empty", writer.join("a/link"))
    assert writer.umount().returncode == 0
    reader = bucket.mount()
    assert sorted(os.listdir(reader.join("a"))) == ["empty", "link"]
    assert os.readlink(reader.join("a/link")) == "empty"
    os.rmdir(reader.join("a/empty"))
    os.unlink(reader.join("a/link"))
    os.rmdir(reader.join("a"))
    assert reader.umount().returncode == 0
    assert bucket.client.list_objects_v2(Bucket=bucket.name).get("Contents", []) == []


# How each server deviates from Amazon S3, in the words of `zcache doctor`. The manuals list these limits.
LIMITS = {
    "ceph": {"create large": "ignores", "replace large": "ignores", "delete": "ignores", "ETag quotes": "refuses",
             "copy source": "ignores"},
    "minio": {"delete": "ignores"},
    "seaweedfs": {},
}


@pytest.mark.parametrize("kind", SERVERS)
def test_doctor_reports_exactly_the_documented_limits(zc, stores, new_bucket, kind):
    server = stores.get(kind, tls=True)
    status, steps = doctor(zc, server, f"s3://{new_bucket(server, {'a': b'a'})}", "--writable")
    assert status == 0 and steps["writes"]["result"] == "ok"
    assert deviations(steps) == LIMITS[kind]


@pytest.mark.parametrize("bucket", [on("seaweedfs")], indirect=True)
def test_a_file_survives_the_cleanup_of_its_name(bucket):
    """The control bucket lacks the documented setting, so its emptied directory shows when the cleanup has run."""
    control = Bucket(bucket.zc, bucket.server, bucket.name + "-control")
    Server.client(bucket.server).create_bucket(Bucket=control.name)
    bucket.put("name/f", b"old")
    mount = bucket.mount()
    os.rename(mount.join("name"), mount.join("moved"))
    write(mount.join("name"), b"new")
    control.put("name/f", b"old")
    control.client.delete_object(Bucket=control.name, Key="name/f")
    wait_for(lambda: "CommonPrefixes" not in control.client.list_objects_v2(Bucket=control.name, Delimiter="/"), step=1)
    assert bucket.files() == {"moved/f": b"old", "name": b"new"}
