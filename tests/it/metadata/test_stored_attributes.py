# SPDX-License-Identifier: Apache-2.0
# ruff: noqa: F811 (parameters name imported fixtures)
"""A mode or time that is set after a file's close costs no second upload on S3, and leaves no outdated mode."""

import os
import shutil
import subprocess

import pytest
from servers.filterproxy import Rejection
from servers.writestore import COPIED, Refusal, WriteStore, headers_of
from support.data import MIB, make_bytes, write_file
from support.recorded_bucket import BUSY, DENIED, recorded_bucket  # noqa: F401
from support.zcache import wait_for

on_versitygw = pytest.mark.parametrize("server", ["versitygw"], indirect=True)  # it enforces If-Match on a copy

THEN = 1_600_000_000
SMALL, LARGE = 100_000, 16 * MIB + 1


def create(path, data, mode, explicitly=False, flags=os.O_TRUNC):
    with open(os.open(path, os.O_WRONLY | os.O_CREAT | flags, mode), "wb") as file:
        if explicitly:
            os.fchmod(file.fileno(), mode)
        file.write(data)


def copy_like_uutils(source, path):
    with open(source, "rb") as file:
        create(path, file.read(), 0o600)
    os.chmod(path, 0o400)
    shutil.copystat(source, path)


def copy_with_cp(source, path):
    subprocess.run(["cp", "-a", source, path], check=True)


def copy_and_touch(source, path):
    shutil.copy(source, path)
    subprocess.run(["touch", "-r", source, path], check=True)


@on_versitygw
@pytest.mark.parametrize("options", [(), ("--write-back",)], ids=["", "write-back"])
def test_copying_tools_and_a_later_chmod_send_the_bytes_once(bucket, work, options):
    m = bucket.mount(*options)
    tools = {tool.__name__: tool for tool in (shutil.copy2, copy_like_uutils, copy_with_cp, copy_and_touch)}
    # Equal contents at different times would look like a store with one ETag for all objects.
    files = {name: make_bytes(SMALL, seed) for seed, name in enumerate(tools)}
    for name, tool in tools.items():
        create(f"{work}/{name}", files[name], 0o444)
        os.utime(f"{work}/{name}", (THEN, THEN))
        tool(f"{work}/{name}", m.join(name))
    wait_for(lambda: m.status()["stage"]["unsent"] == 0)
    for name in tools:
        os.chmod(m.join(name), 0o640)
    assert m.umount().returncode == 0
    assert sorted(key for key, size in bucket.stored if size) == sorted(tools)
    assert bucket.contents() == files
    stored = {name: bucket.metadata(name) for name in tools}
    for name, metadata in stored.items():
        assert (metadata["mode"], float(metadata["mtime"])) == ("0100640", THEN), name


@on_versitygw
def test_touch_uploads_the_file_so_that_its_last_modified_time_advances(bucket):
    bucket.put("f", make_bytes(SMALL, 1))
    os.utime(bucket.mount().join("f"), (2 * THEN, 2 * THEN))
    assert bucket.stored_keys() == ["f"] and not bucket.keys_of("CopyObject")


@on_versitygw
def test_a_chmod_keeps_the_version_and_properties_of_an_object(bucket):
    where = {"Bucket": bucket.name, "Key": "f"}
    bucket.put("f", make_bytes(SMALL, 1), Metadata={"owner": "me"}, ContentType="a/b", Tagging="team=x")
    before = bucket.client.head_object(**where)
    os.chmod(bucket.mount().join("f"), 0o750)
    after = bucket.client.head_object(**where)
    assert not bucket.stored and (after["ETag"], after["ContentType"]) == (before["ETag"], "a/b")
    assert (after["Metadata"]["owner"], after["Metadata"]["mode"]) == ("me", "0100750")
    assert bucket.client.get_object_tagging(**where)["TagSet"] == [{"Key": "team", "Value": "x"}]


@on_versitygw
@pytest.mark.parametrize("rejection", [BUSY, Rejection(0), DENIED, Rejection(501, "NotImplemented")])
@pytest.mark.parametrize("number", [pytest.param(1, id="trial", marks=pytest.mark.nightly), pytest.param(2, id="copy")])
def test_a_failed_copy_is_replaced_by_an_upload(bucket, rejection, number):
    m, data, copies = bucket.mount(), make_bytes(SMALL, 1), []

    def reject(request):
        copies.extend([request] * (request.operation == "CopyObject"))
        return rejection if request.operation == "CopyObject" and len(copies) == number else None

    write_file(m.join("f"), data)
    bucket.proxy.filter = reject
    os.chmod(m.join("f"), 0o750)
    assert bucket.stored_keys() == ["f", "f"]
    assert bucket.metadata("f")["mode"] == "0100750" and bucket.contents() == {"f": data}


class CopyingStore(WriteStore):
    """Evaluates no condition on the source of a copy. `copies` says how it treats the request otherwise."""

    def __init__(self, copies):
        super().__init__()
        self.copies, self.copied, self.during_copy = copies, 0, lambda: None

    def on_copy(self, request):
        if self.copies == "as an upload":
            return self.on_put(request)
        if self.copies == "never":
            raise Refusal(412, "PreconditionFailed")
        data = self.objects[request.key][0]
        self.during_copy()
        if self.copies == "conditionally":
            self.check_destination("copy", request)
        if not request.headers["x-amz-copy-source"].endswith("/" + request.key):
            raise Refusal(404, "NoSuchKey")
        self.copied += 1
        etag = self.create(request.key, data, headers_of(request.headers, COPIED))
        return request.send(200, f"<CopyObjectResult><ETag>{etag}</ETag></CopyObjectResult>".encode())


@pytest.mark.parametrize("copies", ["conditionally", "unconditionally", "never", "as an upload"])
def test_a_chmod_loses_no_bytes_however_the_store_copies(zc, copies):
    """Another client replaces the object during the second chmod."""
    ours, theirs = make_bytes(SMALL, 1), make_bytes(SMALL, 2)
    with CopyingStore(copies) as store:
        store.create("other", b"x", {})  # a store that has shown only one ETag may have its ETags distrusted
        m = zc.mount("s3://bucket", "--writable", server=store)
        write_file(m.join("f"), ours)
        os.chmod(m.join("f"), 0o750)
        assert store.contents()["f"] == ours and store.properties["f"]["x-amz-meta-mode"] == "0100750"
        assert store.copied == (copies == "conditionally")
        store.during_copy = lambda: store.create("f", theirs, {})
        store.before = lambda kind, _: kind == "put" and store.create("f", theirs, {})
        os.chmod(m.join("f"), 0o700)
        assert m.umount().returncode == 0
        assert store.contents()["f"] == theirs


@on_versitygw
@pytest.mark.parametrize(("explicitly", "flags"), [(False, os.O_TRUNC), (True, os.O_TRUNC), (False, os.O_EXCL)],
                         ids=["open", "fchmod", "exclusive"])
def test_a_large_object_keeps_no_earlier_mode(bucket, explicitly, flags):
    m = bucket.mount()
    create(m.join("f"), bytes(LARGE), 0o600, explicitly, flags)
    os.chmod(m.join("f"), 0o644)
    assert "mode" not in bucket.metadata("f") and not bucket.keys_of("CopyObject", "UploadPartCopy")


def test_a_versioned_object_does_not_keep_the_mode_of_its_creation(zc, stores, new_bucket):
    server = stores.get("versitygw-versioned")
    name, client = new_bucket(server), server.client()
    client.put_bucket_versioning(Bucket=name, VersioningConfiguration={"Status": "Enabled"})
    m = zc.mount(f"s3://{name}", "--writable", server=server)
    write_file(m.join("first"), b"x")
    create(m.join("f"), b"y", 0o600)
    os.chmod(m.join("f"), 0o644)
    assert "mode" not in client.head_object(Bucket=name, Key="f")["Metadata"]
