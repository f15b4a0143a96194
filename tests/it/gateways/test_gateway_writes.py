# SPDX-License-Identifier: Apache-2.0
"""Writing through the S3 gateway, also while applications write through the mount."""

import base64
import concurrent.futures
import contextlib
import hashlib
import http.client
import os
import time
import urllib.error
import urllib.request
import zlib

import pytest
from botocore.auth import S3SigV4Auth, SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from botocore.exceptions import ClientError
from servers import s3 as servers
from support.gateway import KEY, READER, READER_SECRET, SECRET, Framed, Gateway
from support.paths import helper_library
from support.zcache import wait_for

pytestmark = pytest.mark.in_default

MIB = 1 << 20


def code_of(caught):
    return caught.value.response["Error"]["Code"]


@pytest.fixture
def writable(zc, stores, new_bucket):
    """Returns (gateway, its client, the store's client, the store's bucket)."""
    server = stores.get("versitygw")
    name = new_bucket(server, {"old": b"old", "dir/f": b"in a folder"})
    g = Gateway(zc, f"s3://{name}", "--writable", "--metadata-ttl", "1h", server=server)
    return g, g.client(), server.client(), name


def test_put_is_seen_at_once(writable):
    g, s3, store, name = writable
    assert g.mount.read("old") == b"old"
    assert os.listdir(g.mount.join("dir")) == ["f"]
    objects = {"old": b"new", "dir/g": b"beside", "a/b/c": b"below", "empty": b"", "large": os.urandom(9 * MIB)}
    for key, data in objects.items():
        etag = s3.put_object(Bucket="data", Key=key, Body=data, ContentType="text/x-odd", Metadata={"a": "b"})["ETag"]
        assert g.mount.read(key) == data, key
        assert s3.get_object(Bucket="data", Key=key, IfMatch=etag)["Body"].read() == data
        its = store.get_object(Bucket=name, Key=key)
        assert its["Body"].read() == data and its["ETag"] == etag
        assert its["ContentType"] == "text/x-odd" and its["Metadata"]["a"] == "b"
    assert sorted(os.listdir(g.mount.join("dir"))) == ["f", "g"]
    keys = [o["Key"] for o in s3.list_objects_v2(Bucket="data")["Contents"]]
    assert keys == ["a/b/c", "dir/f", "dir/g", "empty", "large", "old"]
    assert keys == [o["Key"] for o in store.list_objects_v2(Bucket=name)["Contents"]]


def test_what_was_written_is_cached(writable):
    g, s3, _, _ = writable
    data = {"one": os.urandom(100_000), "large": os.urandom(9 * MIB)}
    for key, bytes_ in data.items():
        s3.put_object(Bucket="data", Key=key, Body=bytes_)
    before = g.mount.requests()["gets"]
    for key, bytes_ in data.items():
        assert s3.get_object(Bucket="data", Key=key)["Body"].read() == bytes_ == g.mount.read(key)
    assert g.mount.requests()["gets"] == before
    assert "  gateways  " in g.mount.zc.ok("status", g.mount.path).stdout


def test_a_download_has_one_version(writable):
    """A download keeps its version while an application modifies the file in place and others read it."""
    g, s3, _, _ = writable
    old = os.urandom(64 * MIB)
    s3.put_object(Bucket="data", Key="f", Body=old)
    with open(g.mount.join("f"), "rb") as reader:
        assert reader.read(10) == old[:10]
        body = s3.get_object(Bucket="data", Key="f")["Body"]
        assert body.read(1000) == old[:1000]
        with open(g.mount.join("f"), "r+b") as writer:
            for at in range(0, len(old), MIB):
                writer.seek(at)
                writer.write(b"new" * 1000)
            writer.flush()
            assert body.read() == old[1000:]
    assert s3.get_object(Bucket="data", Key="f", Range="bytes=0-2")["Body"].read() == b"new"


def test_files_of_programs_are_objects_at_once(writable):
    g, s3, store, name = writable
    for i in range(5):
        data = os.urandom(100_000 + i)
        with open(g.mount.join("dir/f"), "wb") as f:
            f.write(data)
        got = s3.get_object(Bucket="data", Key="dir/f")
        assert got["Body"].read() == data
        assert got["ETag"] == store.head_object(Bucket=name, Key="dir/f")["ETag"]
    for mode in "r+b", "wb":
        data = g.mount.read("dir/f")
        with open(g.mount.join("dir/f"), mode) as f:
            f.write(b"not closed yet")
            f.flush()
            assert s3.get_object(Bucket="data", Key="dir/f")["Body"].read() == data, "the store's last version"
            assert "dir/f" in [o["Key"] for o in s3.list_objects_v2(Bucket="data")["Contents"]]


def test_deleted_keys_leave_the_mount_and_the_store(writable):
    g, s3, store, name = writable
    assert g.mount.read("old") == b"old"
    s3.delete_object(Bucket="data", Key="old")
    assert not os.path.exists(g.mount.join("old"))
    s3.delete_object(Bucket="data", Key="never was")
    s3.delete_object(Bucket="data", Key="dir")  # this is only a prefix of other keys
    for i in range(20):
        s3.put_object(Bucket="data", Key=f"many/{i}", Body=b"x")
    answer = s3.delete_objects(Bucket="data", Delete={"Objects": [{"Key": f"many/{i}"} for i in range(1, 20)]})
    assert len(answer["Deleted"]) == 19 and "Errors" not in answer
    assert os.listdir(g.mount.join("many")) == ["0"]
    assert [o["Key"] for o in store.list_objects_v2(Bucket=name)["Contents"]] == ["dir/f", "many/0"]


def test_a_key_that_clashes_with_a_file_or_directory_is_refused(writable):
    """S3 allows both `a` and `a/b`, but the mount would hide one of them, so the gateway refuses the second."""
    g, s3, store, name = writable
    tries = [lambda key=key, call=call: call(key) for key in ("old/f", "old/x/y", "old/", "dir") for call in (
        lambda key: s3.put_object(Bucket="data", Key=key, Body=b""),
        lambda key: s3.copy_object(Bucket="data", Key=key, CopySource="data/dir/f"),
        lambda key: s3.create_multipart_upload(Bucket="data", Key=key))]
    for call in tries:
        with pytest.raises(ClientError) as e:
            call()
        assert code_of(e) == "InvalidRequest"
    upload = s3.create_multipart_upload(Bucket="data", Key="late/f")["UploadId"]
    etag = s3.upload_part(Bucket="data", Key="late/f", UploadId=upload, PartNumber=1, Body=b"x")["ETag"]
    s3.put_object(Bucket="data", Key="late", Body=b"a file by now")
    with pytest.raises(ClientError) as e:
        s3.complete_multipart_upload(Bucket="data", Key="late/f", UploadId=upload,
                                     MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": etag}]})
    assert code_of(e) == "InvalidRequest"
    assert [o["Key"] for o in store.list_objects_v2(Bucket=name)["Contents"]] == ["dir/f", "late", "old"]
    store.delete_object(Bucket=name, Key="old")
    s3.put_object(Bucket="data", Key="old/f", Body=b"others have removed the file")
    assert g.mount.read("late") == b"a file by now" and os.listdir(g.mount.join("old")) == ["f"]


def test_racing_puts_never_give_a_file_and_a_directory_one_name(writable):
    g, _, store, name = writable

    def put(key):
        try:
            g.client().put_object(Bucket="data", Key=key, Body=b"x")
        except ClientError as e:
            assert e.response["Error"]["Code"] in ("SlowDown", "InvalidRequest")

    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        list(pool.map(put, [f"{i}{below}" for i in range(20) for below in ("", "/f")]))
    keys = {o["Key"] for o in store.list_objects_v2(Bucket=name)["Contents"]}
    assert not [key for key in keys if key + "/f" in keys] and len(keys) > 15


def test_deleting_the_last_key_removes_its_directory(writable):
    g, s3, _, _ = writable
    s3.put_object(Bucket="data", Key="a/b/c", Body=b"x")
    s3.put_object(Bucket="data", Key="marked/", Body=b"")
    assert os.listdir(g.mount.join("a/b")) == ["c"]
    s3.delete_object(Bucket="data", Key="a/b/c")
    assert [o["Key"] for o in s3.list_objects_v2(Bucket="data")["Contents"]] == ["dir/f", "marked/", "old"]
    found = s3.list_objects_v2(Bucket="data", Delimiter="/")["CommonPrefixes"]
    assert [p["Prefix"] for p in found] == ["dir/", "marked/"]
    assert sorted(os.listdir(g.mount.path)) == ["dir", "marked", "old"]
    keys = ["marked/", "marked/in/", "marked/in/f", "marked/f"]
    for key in keys[1:]:
        s3.put_object(Bucket="data", Key=key, Body=b"")
    s3.delete_objects(Bucket="data", Delete={"Objects": [{"Key": key} for key in keys]})
    assert sorted(os.listdir(g.mount.path)) == ["dir", "old"]


def test_nothing_is_left_when_all_keys_are_deleted(writable):
    """A directory marker is listed and deleted like any other key, so the next job finds no directory."""
    g, s3, store, name = writable
    store.put_object(Bucket=name, Key="seen/", Body=b"")
    store.put_object(Bucket=name, Key="seen/f", Body=b"x")
    os.makedirs(g.mount.join("job/part=1"))
    with open(g.mount.join("job/part=1/by-program"), "w", encoding="ascii") as f:
        f.write("x")
    s3.put_object(Bucket="data", Key="job/_SUCCESS", Body=b"")

    def keys(client, bucket, **kw):
        return [o["Key"] for o in client.list_objects_v2(Bucket=bucket, **kw).get("Contents", [])]

    assert keys(s3, "data") == keys(store, name)
    assert keys(s3, "data", Prefix="job/", Delimiter="/") == ["job/", "job/_SUCCESS"]
    s3.delete_object(Bucket="data", Key="seen/f")
    assert keys(s3, "data", Prefix="seen") == keys(store, name, Prefix="seen") == ["seen/"]
    for key in keys(s3, "data"):
        s3.delete_object(Bucket="data", Key=key)
    assert keys(s3, "data") == keys(store, name) == []
    assert os.listdir(g.mount.path) == []


def test_only_one_of_several_conditional_writes_succeeds(writable):
    """Table formats commit with conditional writes: only one of several writers succeeds."""
    g, _, store, name = writable
    url = g.client().generate_presigned_url("put_object", {"Bucket": "data", "Key": "log/1"}, 600)

    def put(data, url=url, **headers):
        ask = urllib.request.Request(url, data, {k.replace("_", "-"): v for k, v in headers.items()}, method="PUT")
        try:
            with urllib.request.urlopen(ask, timeout=30) as answer:
                return answer.headers["ETag"]
        except urllib.error.HTTPError as e:
            return e.code

    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        ended = list(pool.map(lambda i: put(b"%d" % i, If_None_Match="*"), range(8)))
    [winner] = [i for i, e in enumerate(ended) if e != 412]
    assert store.get_object(Bucket=name, Key="log/1")["Body"].read() == b"%d" % winner
    assert put(b"no", If_Match='"0123456789abcdef0123456789abcdef"') == 412
    newer = put(b"yes", If_Match=ended[winner])
    assert put(b"late", If_Match=ended[winner]) == 412
    assert g.mount.read("log/1") == b"yes" and isinstance(newer, str)


def test_a_multipart_upload_is_completed_or_aborted(writable, work):
    g, s3, store, name = writable
    data = os.urandom(23 * MIB + 5)
    path = os.path.join(work, "file")
    with open(path, "wb") as f:
        f.write(data)
    s3.upload_file(path, "data", "parts/large", ExtraArgs={"Metadata": {"who": "me"}})
    head = s3.head_object(Bucket="data", Key="parts/large")
    its = store.head_object(Bucket=name, Key="parts/large")
    assert head["ContentLength"] == len(data) and head["ETag"] == its["ETag"] and its["Metadata"]["who"] == "me"
    assert g.mount.read("parts/large") == data
    assert s3.get_object(Bucket="data", Key="parts/large")["Body"].read() == data
    upload = s3.create_multipart_upload(Bucket="data", Key="given up")["UploadId"]
    part = s3.upload_part(Bucket="data", Key="given up", UploadId=upload, PartNumber=1, Body=b"x")["ETag"]
    with pytest.raises(ClientError) as e:
        s3.complete_multipart_upload(Bucket="data", Key="given up", UploadId=upload,
                                     MultipartUpload={"Parts": [{"PartNumber": 2, "ETag": part}]})
    assert code_of(e) == "InvalidPart"
    s3.abort_multipart_upload(Bucket="data", Key="given up", UploadId=upload)
    with pytest.raises(ClientError) as e:
        s3.upload_part(Bucket="data", Key="given up", UploadId=upload, PartNumber=1, Body=b"x")
    assert code_of(e) == "NoSuchUpload"


def test_written_metadata_is_readable_without_a_request(writable):
    """Metadata is readable right after a write. Hadoop's committers store a file's length there."""
    g, s3, _, _ = writable
    kept = {"a": "b", "flag": "", "last-modified": "long ago"}  # the last entry is not the object's time
    for key, data in ("f", b"x" * 5000), ("empty", b""):
        s3.put_object(Bucket="data", Key=key, Body=data, Metadata=kept, ContentType="text/x-odd")
        before = g.mount.requests()
        for got in s3.get_object(Bucket="data", Key=key), s3.head_object(Bucket="data", Key=key):
            assert got["Metadata"] == kept and got["ContentType"] == "text/x-odd"
        assert g.mount.requests() == before
    with open(g.mount.join("f"), "ab") as f:
        f.write(b"more")
    assert s3.head_object(Bucket="data", Key="f")["Metadata"] == kept


def test_a_copy_onto_itself_replaces_the_metadata(writable):
    """rclone and s3fs change times and modes in the metadata, while the object's ETag stays the same."""
    _, s3, _, _ = writable

    def told():
        return [call(Bucket="data", Key="f")["Metadata"] for call in (s3.get_object, s3.head_object)]

    s3.put_object(Bucket="data", Key="f", Body=b"x" * 5000, Metadata={"time": "1"})
    assert told() == [{"time": "1"}] * 2
    s3.copy_object(Bucket="data", Key="f", CopySource="data/f", MetadataDirective="REPLACE", Metadata={"time": "2"})
    assert told() == [{"time": "2"}] * 2


def test_new_metadata_of_the_same_bytes_stays_with_the_cache(zc, stores, new_bucket):
    server = stores.get("versitygw")
    source = f"s3://{new_bucket(server, {'old': b'old'})}"
    g = Gateway(zc, source, "--writable", server=server, keep=True)
    for n in "12":
        g.client().put_object(Bucket="data", Key="f", Body=b"x" * 5000, Metadata={"time": n})
    assert g.mount.umount().returncode == 0
    again = Gateway(zc, source, "--writable", server=server, keep=True, cache=g.mount.cache)
    assert again.client().get_object(Bucket="data", Key="f")["Metadata"] == {"time": "2"}


def test_concurrent_puts_of_equal_bytes_show_the_stored_metadata(zc, stores, new_bucket):
    """The gateway reports the store's metadata, even if it caches that of the first of two writes late."""
    server = stores.get("versitygw")
    store, name = server.client(), new_bucket(server, {"f": b"old"})
    library = helper_library(zc.binary, "slow_attribute")
    assert os.path.exists(library)
    s3 = Gateway(zc, f"s3://{name}", "--writable", server=server, prefix=["env", f"LD_PRELOAD={library}"]).client()

    def put(label):
        s3.put_object(Bucket="data", Key="f", Body=b"x" * 5000, Metadata={"label": label})

    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        first = pool.submit(put, "slow")
        wait_for(lambda: store.head_object(Bucket=name, Key="f")["Metadata"].get("label") == "slow")
        put("last")
        first.result()
    for client, bucket in (store, name), (s3, "data"):
        assert client.head_object(Bucket=bucket, Key="f")["Metadata"]["label"] == "last"
    assert s3.get_object(Bucket="data", Key="f")["Metadata"]["label"] == "last"


def test_a_copy_leaves_the_metadata_of_its_source(writable):
    """Source and copy have the same bytes and ETag, but keep separate metadata."""
    _, s3, store, name = writable
    store.put_object(Bucket=name, Key="from", Body=b"x" * 5000, ContentType="text/x-odd", Metadata={"of": "source"})
    for _ in range(2):
        got = s3.get_object(Bucket="data", Key="from")
        assert (got["Body"].read(), got["ContentType"], got["Metadata"]) == (
            b"x" * 5000, "text/x-odd", {"of": "source"})
        s3.copy_object(Bucket="data", Key="to", CopySource="data/from", MetadataDirective="REPLACE",
                       Metadata={"of": "copy"})
    assert s3.get_object(Bucket="data", Key="to")["Metadata"] == {"of": "copy"}


@pytest.mark.full
def test_revalidation_finds_new_metadata_on_unchanged_content(writable):
    g, s3, store, name = writable
    s3.put_object(Bucket="data", Key="f", Body=b"x" * 5000, Metadata={"time": "1"})
    time.sleep(62)  # the mount treats a new object's time as an estimate for a minute
    store.put_object(Bucket=name, Key="f", Body=b"x" * 5000, Metadata={"time": "2"})
    s3.get_object(Bucket="data", Key="f", IfNoneMatch='"another"')  # revalidates with the store
    assert s3.head_object(Bucket="data", Key="f")["Metadata"] == {"time": "2"}
    assert s3.get_object(Bucket="data", Key="f")["Metadata"] == {"time": "2"} and g.mount.read("f") == b"x" * 5000


def test_changes_of_settings_leave_the_object(writable):
    """Subresource requests differ from writes to the object only by a parameter, and must not change it."""
    g, s3, store, name = writable
    tags = {"TagSet": [{"Key": "a", "Value": "b"}]}
    for call in (lambda: s3.put_object_tagging(Bucket="data", Key="old", Tagging=tags),
                 lambda: s3.delete_object_tagging(Bucket="data", Key="old"),
                 lambda: s3.put_object_acl(Bucket="data", Key="old", ACL="private"),
                 lambda: s3.put_object_legal_hold(Bucket="data", Key="old", LegalHold={"Status": "ON"}),
                 lambda: s3.restore_object(Bucket="data", Key="old", RestoreRequest={"Days": 1})):
        with pytest.raises(ClientError) as e:
            call()
        assert code_of(e) == "NotImplemented"
    empty = f"x-amz-content-sha256: {hashlib.sha256().hexdigest()}"
    for other in "somethingNew=", "partNumber=1":
        assert g.curl(f"/data/old?{other}", "-X", "DELETE", "-H", empty)[0] == 501
    assert store.get_object(Bucket=name, Key="old")["Body"].read() == b"old" == g.mount.read("old")


@pytest.mark.parametrize(("checksums", "suffix"), [("when_required", ""), ("when_supported", "_crc32_490f70c6")])
def test_a_listed_upload_can_be_completed_or_aborted(writable, checksums, suffix):
    """A client can continue or abort an upload that it finds in the listing. Only the response to UploadPart has the
    client's checksum in its ETag."""
    g, _, store, name = writable
    s3 = g.client(request_checksum_calculation=checksums)
    sub = Gateway(g.mount.zc, f"s3://{name}/dir", "--writable", server=g.server).client()
    keys = ["dir/a", "dir/b c+d", "other"]
    ids = {key: s3.create_multipart_upload(Bucket="data", Key=key)["UploadId"] for key in keys}
    etag = s3.upload_part(Bucket="data", Key="dir/a", UploadId=ids["dir/a"], PartNumber=1, Body=b"part")["ETag"]

    def listed(client, **kw):
        return [u["Key"] for u in client.list_multipart_uploads(Bucket="data", **kw).get("Uploads", [])]

    assert listed(s3) == keys and listed(s3, Prefix="dir/") == keys[:2] and listed(s3, Prefix="none") == []
    assert listed(sub) == ["a", "b c+d"] and listed(sub, Prefix="b") == ["b c+d"]
    assert listed(sub, EncodingType="url") == ["a", "b%20c%2Bd"]
    page = s3.list_multipart_uploads(Bucket="data", MaxUploads=1)
    assert page["IsTruncated"] and [u["Key"] for u in page["Uploads"]] == keys[:1]
    assert listed(s3, KeyMarker=page["NextKeyMarker"]) == keys[1:]  # versitygw rejects its own upload ID as a marker
    found = {u["Key"]: u["UploadId"] for u in s3.list_multipart_uploads(Bucket="data")["Uploads"]}
    for upload in ids["dir/a"], found["dir/a"]:
        [part] = s3.list_parts(Bucket="data", Key="dir/a", UploadId=upload)["Parts"]
        assert (part["PartNumber"], part["Size"], part["ETag"][:-1] + suffix + '"') == (1, 4, etag)
    s3.complete_multipart_upload(Bucket="data", Key="dir/a", UploadId=found["dir/a"],
                                 MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": part["ETag"]}]})
    assert g.mount.read("dir/a") == b"part"
    for key in keys[1:]:
        s3.abort_multipart_upload(Bucket="data", Key=key, UploadId=found[key])
    assert listed(s3) == [] and "Uploads" not in store.list_multipart_uploads(Bucket=name)
    with pytest.raises(ClientError) as e:
        g.client(READER, READER_SECRET).list_multipart_uploads(Bucket="data")
    assert code_of(e) == "AccessDenied"


@pytest.mark.full
def test_uploads_to_keys_with_control_characters_are_listed(zc, stores, new_bucket):
    """XML cannot contain control characters, so both the store and the gateway URL-encode such keys."""
    server, key = stores.get("minio"), "dir/a\x01b c"
    name = new_bucket(server)
    server.client().create_multipart_upload(Bucket=name, Key=key)
    s3 = Gateway(zc, f"s3://{name}", "--writable", server=server).client()
    found = s3.list_multipart_uploads(Bucket="data", Prefix=key, EncodingType="url")
    assert [u["Key"] for u in found["Uploads"]] == ["dir/a%01b%20c"] == [found["Prefix"]]


def test_a_copy_of_a_replaced_object_has_its_current_content(writable):
    """A copy has the store's current content, even if the mount has cached an older version."""
    g, s3, store, name = writable
    for key in "old", "dir/f":
        assert s3.get_object(Bucket="data", Key=key)["Body"].read()
        new = os.urandom(6 * MIB)
        store.put_object(Bucket=name, Key=key, Body=new)
        s3.copy_object(Bucket="data", Key="copy", CopySource=f"data/{key}")
        assert store.get_object(Bucket=name, Key="copy")["Body"].read() == new == g.mount.read("copy")
    os.symlink("old", g.mount.join("link"))  # clients do not see symbolic links
    for source in "data/dir/", "data//old", "data/dir", "data/link":
        with pytest.raises(ClientError) as e:
            s3.copy_object(Bucket="data", Key="x", CopySource=source)
        assert code_of(e) == "NoSuchKey"


def test_a_copy_has_the_content_and_metadata_of_its_source(writable):
    g, s3, store, name = writable
    data = os.urandom(9 * MIB)
    store.put_object(Bucket=name, Key="a b+c", Body=data, Metadata={"who": "me"})
    s3.copy_object(Bucket="data", Key="copy/large", CopySource={"Bucket": "data", "Key": "a b+c"})
    s3.copy_object(Bucket="data", Key="copy/small", CopySource="data/old")
    assert g.mount.read("copy/large") == data and g.mount.read("copy/small") == b"old"
    assert store.head_object(Bucket=name, Key="copy/large")["Metadata"]["who"] == "me"
    s3.put_object(Bucket="data", Key="empty", Body=b"", ContentType="text/x-odd", Metadata={"of": "an empty one"})
    s3.copy_object(Bucket="data", Key="copy/empty", CopySource="data/empty")
    its = store.head_object(Bucket=name, Key="copy/empty")
    assert its["Metadata"]["of"] == "an empty one" and its["ContentType"] == "text/x-odd"
    s3.copy_object(Bucket="data", Key="old", CopySource="data/old", MetadataDirective="REPLACE", Metadata={"new": "1"})
    assert store.head_object(Bucket=name, Key="old")["Metadata"]["new"] == "1" and g.mount.read("old") == b"old"
    upload = s3.create_multipart_upload(Bucket="data", Key="joined")["UploadId"]
    parts = []
    for i, (at, end) in enumerate([(0, 6 * MIB - 1), (6 * MIB, len(data) - 1)]):
        answer = s3.upload_part_copy(Bucket="data", Key="joined", UploadId=upload, PartNumber=i + 1,
                                     CopySource="data/a b+c", CopySourceRange=f"bytes={at}-{end}")
        parts.append(answer["CopyPartResult"]["ETag"])
    s3.complete_multipart_upload(Bucket="data", Key="joined", UploadId=upload, MultipartUpload={
        "Parts": [{"PartNumber": i + 1, "ETag": etag} for i, etag in enumerate(parts)]})
    assert s3.get_object(Bucket="data", Key="joined")["Body"].read() == data == g.mount.read("joined")
    with pytest.raises(ClientError) as e:
        s3.copy_object(Bucket="data", Key="x", CopySource="data/missing")
    assert code_of(e) == "NoSuchKey"


def test_writes_to_a_local_source_reach_its_directory(zc, work):
    """The gateway writes to a local directory as the mount does."""
    os.makedirs(work + "/data/there")
    g = Gateway(zc, f"file://{work}/data", "--writable")
    s3 = g.client()
    for key, data in ("f", b"one"), ("f", b"two"), ("new/folder/f", b"below"), ("there/f", os.urandom(3 * MIB)):
        s3.put_object(Bucket="data", Key=key, Body=data)
        assert g.mount.read(key) == data
        with open(f"{work}/data/{key}", "rb") as f:
            assert f.read() == data
    s3.copy_object(Bucket="data", Key="copy", CopySource="data/f")
    assert g.mount.read("copy") == b"two"
    s3.delete_object(Bucket="data", Key="f")
    assert sorted(os.listdir(g.mount.path)) == sorted(os.listdir(work + "/data")) == ["copy", "new", "there"]
    for key in "new/folder/f", "there/f":
        s3.delete_object(Bucket="data", Key=key)
    assert sorted(os.listdir(work + "/data")) == ["copy"], "a folder goes with its last key, whoever has made it"


def test_a_directory_with_an_open_file_survives_its_deletion(zc, work):
    """A directory that is empty in the source must stay while an application is writing a file in it."""
    os.makedirs(work + "/data/there")
    g = Gateway(zc, f"file://{work}/data", "--writable")
    with open(g.mount.join("there/new"), "wb") as f:
        f.write(b"new")
        f.flush()
        g.client().delete_object(Bucket="data", Key="there/")
    with open(work + "/data/there/new", "rb") as f:
        assert f.read() == b"new"


@pytest.mark.needs("root")
def test_an_access_key_has_only_the_permissions_of_its_user(zc, work):
    """Removing a directory needs permission on its parent, and a sticky directory protects each user's files."""
    folder = os.path.join(work, "folder")
    for name, user, mode in ("own", 65534, 0o755), ("shared", 0, 0o1777):
        os.makedirs(os.path.join(folder, name))
        os.chown(os.path.join(folder, name), user, user)
        os.chmod(os.path.join(folder, name), mode)
    with open(folder + "/shared/f", "wb") as f:
        f.write(b"old")
    g = Gateway(zc, f"file://{folder}", "--writable", "--allow-other", keys="nobody nobodysecret user=nobody\n")
    s3 = g.client("nobody", "nobodysecret")
    for key in "own/f", "shared/new":
        s3.put_object(Bucket="data", Key=key, Body=b"x")
    s3.delete_object(Bucket="data", Key="own/f")  # the last key in a directory that this user may not remove
    for call in (lambda: s3.put_object(Bucket="data", Key="shared/f", Body=b"x"),
                 lambda: s3.delete_object(Bucket="data", Key="shared/f"),
                 lambda: s3.delete_object(Bucket="data", Key="own/")):
        with pytest.raises(ClientError) as e:
            call()
        assert code_of(e) == "AccessDenied"
    assert g.mount.read("shared/f") == b"old" and sorted(os.listdir(folder)) == ["own", "shared"]


def test_keys_that_lead_out_of_the_source_are_refused(zc, work):
    os.makedirs(work + "/data/in")
    with open(work + "/outside", "w", encoding="ascii") as f:
        f.write("outside")
    g = Gateway(zc, f"file://{work}/data", "--writable")
    s3 = g.client()
    for key in "../outside", "in/../../outside", "..", ".", "in/./f", "/f", "in//f", "x" * 256, "../new/":
        for call in (lambda k=key: s3.put_object(Bucket="data", Key=k, Body=b""),
                     lambda k=key: s3.copy_object(Bucket="data", Key=k, CopySource="data/in/f"),
                     lambda k=key: s3.delete_object(Bucket="data", Key=k)):
            with pytest.raises(ClientError) as e:
                call()
            assert code_of(e) == "InvalidArgument", key
        answer = s3.delete_objects(Bucket="data", Delete={"Objects": [{"Key": key}]})
        assert answer["Errors"][0]["Code"] == "InvalidArgument", key
        with pytest.raises(ClientError):
            s3.get_object(Bucket="data", Key=key)
    assert sorted(os.listdir(work + "/data")) == ["in"] and "new" not in os.listdir(work)
    with open(work + "/outside", encoding="ascii") as f:
        assert f.read() == "outside"


def test_read_only_keys_and_mounts_refuse_writes(zc, writable, stores, new_bucket):
    g, _, store, name = writable
    readonly = Gateway(zc, f"s3://{new_bucket(stores.get('versitygw'), {'f': b'x'})}", server=stores.get("versitygw"))
    for client, code in (g.client(READER, READER_SECRET), "AccessDenied"), (readonly.client(), "MethodNotAllowed"):
        for call in (lambda c=client: c.put_object(Bucket="data", Key="f", Body=b"y" * MIB),
                     lambda c=client: c.delete_object(Bucket="data", Key="old"),
                     lambda c=client: c.delete_objects(Bucket="data", Delete={"Objects": [{"Key": "old"}]})):
            with pytest.raises(ClientError) as e:
                call()
            assert code_of(e) == code
    assert store.get_object(Bucket=name, Key="old")["Body"].read() == b"old"
    ask = urllib.request.Request(g.url + "/data/f", b"y" * (4 * MIB), method="PUT")
    with pytest.raises(urllib.error.HTTPError) as e:  # also if the client sends the body without waiting
        urllib.request.urlopen(ask, timeout=30)
    assert e.value.code == 403


# ---- body encodings ----


def put_framed(g, key, data, signed, trailer=None, spoil=lambda body: body):
    """PUTs an object in aws-chunked encoding with chunks of 64 KiB. Returns the status."""
    kind = "STREAMING-" + ("AWS4-HMAC-SHA256" if signed else "UNSIGNED") + "-PAYLOAD" + ("-TRAILER" if trailer else "")
    auth = Framed(kind)
    headers = {"x-amz-content-sha256": kind, "x-amz-decoded-content-length": str(len(data)),
               "Content-Encoding": "aws-chunked"}
    request = AWSRequest("PUT", f"{g.url}/data/{key}", headers=headers)
    auth.add_auth(request)
    body = b""
    for at in [*range(0, len(data), 65536), len(data)]:
        piece = data[at:at + 65536]
        hashes = hashlib.sha256(b"").hexdigest(), hashlib.sha256(piece).hexdigest()
        seal = auth.seal("PAYLOAD", *hashes) if signed else ""
        body += b"%x%s\r\n" % (len(piece), f";chunk-signature={seal}".encode() if signed else b"")
        body += piece + b"\r\n" if piece else b""
    if trailer:
        body += trailer.encode() + b"\r\n"
        if signed:
            seal = auth.seal("TRAILER", hashlib.sha256(trailer.encode() + b"\n").hexdigest())
            body += b"x-amz-trailer-signature:" + seal.encode() + b"\r\n"
    ask = urllib.request.Request(request.url, spoil(body + b"\r\n"), dict(request.headers.items()), method="PUT")
    try:
        with urllib.request.urlopen(ask, timeout=30) as answer:
            return answer.status
    except urllib.error.HTTPError as e:
        return e.code


def crc(data):
    return "x-amz-checksum-crc32:" + base64.b64encode(zlib.crc32(data).to_bytes(4, "big")).decode()


def test_an_aws_chunked_body_is_stored_only_if_it_is_intact(writable):
    g, _, store, name = writable
    data = os.urandom(200_000)
    for signed, trailer in (True, None), (True, crc(data)), (False, crc(data)):
        key = f"framed-{signed}-{trailer is not None}"
        assert put_framed(g, key, data, signed, trailer) == 200
        its = store.get_object(Bucket=name, Key=key)
        assert its["Body"].read() == data and not its.get("ContentEncoding")

    for signed, end in (True, b"==\n\r\n"), (False, b"==\n"):  # minio-go ends trailer lines with a bare LF
        assert put_framed(g, "lines", data, signed, crc(data), lambda body, e=end: body.replace(b"==\r\n", e)) == 200
    assert put_framed(g, "bad", data, True, crc(data), lambda body: body.partition(b"x-amz-trailer-sig")[0]) == 403

    def change(body):
        return body[:100_000] + bytes([body[100_000] ^ 1]) + body[100_001:]

    assert put_framed(g, "bad", data, True, None, change) == 403
    assert put_framed(g, "bad", data, True, crc(b"other")) == 400
    assert put_framed(g, "bad", data, False, crc(data), change) == 400
    assert put_framed(g, "bad", data, False, crc(data), lambda body: body[:150_000]) == 400
    assert "framed-False-True" in os.listdir(g.mount.path) and "bad" not in os.listdir(g.mount.path)


def test_a_body_that_differs_from_its_digest_is_refused(writable):
    """Nothing is written unless the body matches the signed digest."""
    g, s3, _, _ = writable
    wrong = hashlib.sha256(b"other").hexdigest()
    auth = Framed(wrong)
    request = AWSRequest("PUT", f"{g.url}/data/changed", headers={"x-amz-content-sha256": wrong})
    auth.add_auth(request)
    ask = urllib.request.Request(request.url, b"these", dict(request.headers.items()), method="PUT")
    with pytest.raises(urllib.error.HTTPError) as e:
        urllib.request.urlopen(ask, timeout=30)
    assert b"XAmzContentSHA256Mismatch" in e.value.read()
    with pytest.raises(ClientError) as e:
        s3.put_object(Bucket="data", Key="changed", Body=b"these", ContentMD5=base64.b64encode(b"x" * 16).decode())
    assert code_of(e) == "BadDigest"
    assert "changed" not in os.listdir(g.mount.path)


def test_unsigned_additions_to_a_request_are_refused(writable):
    """A signed request is refused if a body or a duplicate header was added to it in transit."""
    g, _, _, _ = writable
    request = AWSRequest("PUT", f"{g.url}/data/added")
    SigV4Auth(Credentials(KEY, SECRET), "s3", "eu-west-7").add_auth(request)
    ask = urllib.request.Request(request.url, b"these", dict(request.headers.items()), method="PUT")
    with pytest.raises(urllib.error.HTTPError) as e:
        urllib.request.urlopen(ask, timeout=30)
    assert e.value.code == 400
    c = http.client.HTTPConnection("127.0.0.1", g.port, timeout=30)
    with contextlib.suppress(BrokenPipeError, ConnectionResetError):  # the gateway may refuse before the body is sent
        c.request("PUT", "/data/added", iter([b"these"]), dict(request.headers.items()), encode_chunked=True)
        assert c.getresponse().status == 400
    assert "added" not in os.listdir(g.mount.path)
    c.close()
    request = AWSRequest("PUT", f"{g.url}/data/added", headers={"x-amz-meta-a": "1"})
    S3SigV4Auth(Credentials(KEY, SECRET), "s3", "eu-west-7").add_auth(request)
    for more, status in ([("x-amz-meta-a", "2")], 403), ([], 200):
        c = http.client.HTTPConnection("127.0.0.1", g.port, timeout=30)
        c.putrequest("PUT", "/data/added")
        for header in [*request.headers.items(), ("Content-Length", "0"), *more]:
            c.putheader(*header)
        c.endheaders()
        assert c.getresponse().status == status
        assert ("added" in os.listdir(g.mount.path)) == (status == 200)
        c.close()


@pytest.mark.needs("fuse")
def test_an_object_written_over_tls_reads_back_whole(zc, stores, new_bucket, work):
    server = stores.get("versitygw")
    ca, cert, key = servers.make_authority(os.path.join(work, "tls"))
    g = Gateway(zc, f"s3://{new_bucket(server, {})}", "--writable", "--gateway-tls-cert", cert,
                "--gateway-tls-key", key, server=server)
    s3 = g.client(verify=ca)
    data = os.urandom(9 * MIB)
    s3.put_object(Bucket="data", Key="f", Body=data)
    assert s3.get_object(Bucket="data", Key="f")["Body"].read() == data == g.mount.read("f")
