# SPDX-License-Identifier: Apache-2.0
"""Everything that lists objects works under a bucket policy that allows listing only with delimiter=/."""

import errno
import os
import shutil

import pytest
from servers.filterproxy import FilterProxy, Rejection
from servers.oddstore import OddStore
from support.gateway import Gateway
from support.versions import DAY, Versions, stamp

NAMES = {f"top/d{i}/{sub}/f" for i in range(6) for sub in ("a", "b c+%41")} | {"top/file", "other/f"}


def deny_recursive_listing(request):
    """Applies the condition s3:delimiter, and shortens pages so that listings have several."""
    if request.operation not in ("ListObjects", "ListObjectVersions"):
        return None
    request.query["max-keys"] = str(min(int(request.query.get("max-keys", "3")), 3))
    return None if request.query.get("delimiter") == "/" else Rejection(403, "AccessDenied")


@pytest.fixture
def front(stores, new_bucket):
    """A proxy for versitygw that enforces the policy. `source` names a bucket with NAMES."""
    server = stores.get("versitygw")
    with FilterProxy(server) as proxy:
        proxy.filter = deny_recursive_listing
        proxy.bucket = new_bucket(server, {name: name.encode() for name in NAMES})
        proxy.source = f"s3://{proxy.bucket}"
        yield proxy


def stored(front):
    pages = front.upstream.client().get_paginator("list_objects_v2").paginate(Bucket=front.bucket)
    return {o["Key"] for page in pages for o in page["Contents"] if not o["Key"].endswith("/")}


def walk(zc, m, front):
    assert {os.path.relpath(os.path.join(d, f), m.path) for d, _, files in os.walk(m.path) for f in files} == NAMES


def look_up(zc, m, front):
    assert os.path.isdir(m.join("top/d3")) and m.read("top/d1/a/f") == b"top/d1/a/f"
    with pytest.raises(FileNotFoundError):
        os.stat(m.join("top/missing"))


def create(zc, m, front):
    os.makedirs(m.join("top/new/deep"))
    with open(m.join("top/new/deep/f"), "xb") as f:
        f.write(b"new")
    assert stored(front) == NAMES | {"top/new/deep/f"}


def remove(zc, m, front):
    with pytest.raises(OSError) as e:
        os.rmdir(m.join("top/d0"))
    assert e.value.errno == errno.ENOTEMPTY
    shutil.rmtree(m.join("top"))
    assert stored(front) == {"other/f"}


def rename_file(zc, m, front):
    os.rename(m.join("top/file"), m.join("other/g"))
    assert stored(front) == NAMES - {"top/file"} | {"other/g"}


def rename_directory(zc, m, front):
    with pytest.raises(OSError) as e:
        os.rename(m.join("other"), m.join("top/d0"))  # it contains only directories
    assert e.value.errno in (errno.ENOTEMPTY, errno.EEXIST)
    os.rename(m.join("top"), m.join("moved"))
    assert stored(front) == {name.replace("top/", "moved/") for name in NAMES}


def warm(zc, m, front):
    m.warm()
    assert m.status()["cache"]["complete"] == len(NAMES)


def snapshot(zc, m, front):
    file = os.path.join(zc.work, "snapshot")
    zc.ok("snapshot", "save", file, m)
    walk(zc, zc.mount(front.source, "--snapshot", file, server=front), front)


@pytest.mark.parametrize("ttl", ["60", "minimal"])
@pytest.mark.parametrize("use", [walk, look_up, create, remove, rename_file, rename_directory, warm, snapshot])
def test_each_operation_works_on_a_mount(zc, front, use, ttl):
    m = zc.mount(front.source, "--writable", "--metadata-ttl", ttl, server=front)
    use(zc, m, front)
    zc.finish()  # while the proxy still runs


def test_doctor_passes_and_the_probe_tells_a_prefix_from_an_object(zc, front):
    zc.ok("doctor", front.source + "/top", env=front.env())
    assert os.listdir(zc.mount(front.source + "/empty", server=front).path) == []
    point, cache = zc.place()
    zc.fails("mount", "--cache-dir", cache, front.source + "/top/file", point, env=front.env(), words="is an object")


def test_the_gateway_lists_and_deletes_objects(zc, front):
    client = Gateway(zc, front.source, "--writable", "--metadata-ttl", "minimal", server=front).client()
    assert {o["Key"] for o in client.list_objects_v2(Bucket="data")["Contents"]} >= NAMES
    assert client.head_object(Bucket="data", Key="top/d2/a/f")["ContentLength"] == len("top/d2/a/f")
    client.create_multipart_upload(Bucket="data", Key="top/d2/upload")
    assert [u["Key"] for u in client.list_multipart_uploads(Bucket="data")["Uploads"]] == ["top/d2/upload"]
    client.delete_object(Bucket="data", Key="top/d2/a/f")
    assert stored(front) == NAMES - {"top/d2/a/f"}
    zc.finish()


@pytest.mark.parametrize("ttl", ["60", "minimal"])
def test_version_at_shows_the_earlier_version(zc, ttl):
    with Versions() as store, FilterProxy(store) as proxy:
        proxy.filter = deny_recursive_listing
        store.write("d/f", DAY, b"old")
        store.write("d/f", DAY + 7200, b"new")
        m = zc.mount("s3://bucket", "--version-at", stamp(DAY + 3600), "--metadata-ttl", ttl, server=proxy)
        assert m.read("d/f") == b"old" and os.listdir(m.join("d")) == ["f"]


class ForFolders(OddStore):
    """Allows listings only with a delimiter, like Amazon's example policy for home directories."""

    def answer(self, request):
        if request.key or request.query.get("delimiter") == "/":
            return False
        request.refuse(403, "AccessDenied")
        return True


def test_a_tree_of_many_directories_can_be_walked_and_warmed(zc):
    objects = {f"home/u{i}/d{k}/f": b"bytes" for i in range(12) for k in range(4)}
    with ForFolders(objects) as store:
        m = zc.mount("s3://bucket", server=store)
        found = {os.path.relpath(os.path.join(d, f), m.path) for d, _, files in os.walk(m.path) for f in files}
        assert found == set(objects)
        assert m.read("home/u3/d1/f") == b"bytes"
        zc.ok("warm", m)
        assert m.status()["cache"]["complete"] == len(objects)
