# SPDX-License-Identifier: Apache-2.0
"""Multipart uploads to local directories and HDFS, whose parts the gateway keeps in the cache directory."""

import concurrent.futures
import os

import pytest
from botocore.exceptions import ClientError
from support.gateway import Gateway
from support.zcache import wait_for

MIB = 1 << 20


class Upload:
    """A multipart upload that the test drives request by request."""

    def __init__(self, client, key, **kw):
        self.client, self.at = client, {"Bucket": "data", "Key": key}
        self.at["UploadId"] = client.create_multipart_upload(**self.at, **kw)["UploadId"]
        self.etags = {}

    def put(self, number, data):
        self.etags[number] = self.client.upload_part(**self.at, PartNumber=number, Body=data)["ETag"]

    def copy(self, number, source, span):
        found = self.client.upload_part_copy(**self.at, PartNumber=number, CopySource=source, CopySourceRange=span)
        self.etags[number] = found["CopyPartResult"]["ETag"]

    def complete(self, etags=None, **kw):
        parts = [{"PartNumber": n, "ETag": tag} for n, tag in sorted((etags or self.etags).items())]
        return self.client.complete_multipart_upload(**self.at, MultipartUpload={"Parts": parts}, **kw)


def code_of(ask, *args, **kw):
    with pytest.raises(ClientError) as e:
        ask(*args, **kw)
    return e.value.response["Error"]["Code"]


@pytest.fixture(params=["dir", pytest.param("hdfs", marks=pytest.mark.full)])
def folders(request, zc, work):
    """Returns (a gateway to a source with real directories, its client)."""
    if request.param == "hdfs":
        cluster, top = request.getfixturevalue("hdfs_cluster"), f"/parts/{os.path.basename(work)}"
        cluster.must("PUT", top, "MKDIRS")
        g = Gateway(zc, cluster.url + top, "--writable")
    else:
        os.mkdir(work + "/data")
        g = Gateway(zc, f"file://{work}/data", "--writable")
    return g, g.client()


def waiting(g):
    """Returns the files of the uploads that the gateway keeps locally."""
    return [name for folder, _, names in os.walk(g.mount.cache) if "/uploads" in folder for name in names]


def test_large_uploads_are_cached_and_leave_no_parts(folders, work):
    """Large files, uploaded with concurrent parts as SDKs do, end up cached and leave no files behind."""
    g, s3 = folders
    files = {f"new/{i}": os.urandom(9 * MIB + i) for i in range(3)}
    before = g.mount.used()
    for key, data in files.items():
        with open(work + "/local", "wb") as f:
            f.write(data)
        s3.upload_file(work + "/local", "data", key)
    assert waiting(g) == []
    gets = g.mount.requests()["gets"]
    assert {key: s3.get_object(Bucket="data", Key=key)["Body"].read() for key in files} == files
    assert {key: g.mount.read(key) for key in files} == files
    assert g.mount.requests()["gets"] == gets
    assert g.mount.used() - before < 28 * MIB
    for key in files:
        s3.delete_object(Bucket="data", Key=key)
    assert os.listdir(g.mount.path) == [], "the folder was made for these keys"


def test_parts_in_any_order_are_joined_by_number(folders):
    """Parts may arrive concurrently, twice, with gaps or as copies, and the completion may omit some."""
    g, _ = folders
    s3 = g.client(request_checksum_calculation="when_required")  # ListParts omits a checksum from the ETag
    s3.put_object(Bucket="data", Key="source", Body=bytes(range(200)) * 1000)
    parts = {n: os.urandom(MIB + n) for n in (1, 2, 7, 40, 41)}
    u = Upload(s3, "a/b")
    u.put(40, b"an attempt that the client sends again")
    with concurrent.futures.ThreadPoolExecutor(5) as pool:
        list(pool.map(lambda n: u.put(n, parts[n]), reversed(parts)))
    u.copy(9, "data/source", "bytes=100-499")
    parts[9] = (bytes(range(200)) * 3)[100:500]
    listed = s3.list_parts(**u.at)["Parts"]
    assert [(p["PartNumber"], p["Size"], p["ETag"]) for p in listed] == [
        (n, len(parts[n]), u.etags[n]) for n in sorted(parts)]
    page = s3.list_parts(**u.at, MaxParts=2)
    assert page["IsTruncated"] and page["NextPartNumberMarker"] == 2
    rest = s3.list_parts(**u.at, PartNumberMarker=2)["Parts"]
    assert [p["PartNumber"] for p in rest] == [7, 9, 40, 41]
    del u.etags[41], parts[41]
    u.complete()
    assert g.mount.read("a/b") == b"".join(parts[n] for n in sorted(parts))
    assert waiting(g) == [] and code_of(s3.list_parts, **u.at) == "NoSuchUpload"


def test_a_rejected_request_leaves_the_upload_usable(folders):
    """After a rejected request, the client can retry."""
    g, s3 = folders
    s3.put_object(Bucket="data", Key="there", Body=b"old")
    u = Upload(s3, "there")
    for n in 1, 2:
        u.put(n, b"%d" % n * MIB)
    other = {**u.at, "Key": "other"}
    assert code_of(s3.upload_part, **other, PartNumber=1, Body=b"x") == "NoSuchUpload"
    assert code_of(s3.upload_part, **{**u.at, "UploadId": "x" * 60}, PartNumber=1, Body=b"x") == "NoSuchUpload"
    assert code_of(u.complete, {1: u.etags[2]}) == "InvalidPart"
    assert code_of(u.complete, {1: u.etags[1], 3: u.etags[2]}) == "InvalidPart"
    if "IfNoneMatch" in s3.meta.service_model.operation_model("CompleteMultipartUpload").input_shape.members:
        assert code_of(u.complete, IfNoneMatch="*") == "PreconditionFailed"
        assert g.mount.read("there") == b"old"
    u.complete()
    assert g.mount.read("there") == b"1" * MIB + b"2" * MIB
    before = g.mount.used()
    u = Upload(s3, "given up")
    u.put(1, os.urandom(2 * MIB))
    found = s3.list_multipart_uploads(Bucket="data", Prefix="given")["Uploads"]
    assert [f["Key"] for f in found] == ["given up"]
    assert "Uploads" not in s3.list_multipart_uploads(Bucket="data", Prefix="x")
    assert g.mount.used() - before > MIB
    s3.abort_multipart_upload(Bucket="data", Key="given up", UploadId=found[0]["UploadId"])
    assert code_of(u.put, 2, b"x") == "NoSuchUpload" and waiting(g) == []
    wait_for(lambda: g.mount.used() - before < MIB)


def test_nothing_is_left_when_all_keys_are_deleted(folders):
    """Deleting all listed keys removes all directories, in any order and however they were created."""
    g, s3 = folders

    def keys():
        return [o["Key"] for o in s3.list_objects_v2(Bucket="data").get("Contents", [])]

    made = ["deep/er/", "job/", "job/a/b/f", "job/f", "job/g", "program/er/f", "program/er/g"]
    for order in list, reversed, None:
        os.makedirs(g.mount.join("program/er"))
        for key in made:
            s3.put_object(Bucket="data", Key=key, Body=b"")
        assert keys() == made
        if order:
            for key in order(made):
                s3.delete_object(Bucket="data", Key=key)
        else:
            s3.delete_objects(Bucket="data", Delete={"Objects": [{"Key": key} for key in made]})
        assert keys() == [] and os.listdir(g.mount.path) == []


def test_marked_and_untouched_directories_survive_deletions(folders):
    """A directory stays if it has a marker, even across an upgrade, or if no key in it was deleted."""
    g, s3 = folders
    os.mkdir(g.mount.join("empty"))
    marked = [f"marked{i}" for i in range(8)]
    for name in marked:
        for key in f"{name}/", f"{name}/in/f":
            s3.put_object(Bucket="data", Key=key, Body=b"")
    s3.delete_object(Bucket="data", Key=marked.pop(3) + "/")
    g.mount.zc.ok("upgrade", "--program", g.mount.zc.binary, g.mount.path)
    for key in "empty/none", "empty/none/", *(f"marked{i}/in/f" for i in range(8)):
        s3.delete_object(Bucket="data", Key=key)
    assert [o["Key"] for o in s3.list_objects_v2(Bucket="data")["Contents"]] == [n + "/" for n in ("empty", *marked)]


def test_deleting_a_table_removes_all_its_partitions(folders):
    """Each partition has a directory, which is removed with its last key."""
    g, s3 = folders
    keys = [f"table/part={i // 2}/f{i}" for i in range(80)]
    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda key: s3.put_object(Bucket="data", Key=key, Body=b"x"), keys))
    s3.delete_objects(Bucket="data", Delete={"Objects": [{"Key": key} for key in keys]})
    assert os.listdir(g.mount.path) == []


def test_an_upload_continues_after_an_upgrade(folders):
    g, s3 = folders
    u = Upload(s3, "f")
    u.put(1, b"1" * MIB)
    used = g.mount.used()
    g.mount.zc.ok("upgrade", "--program", g.mount.zc.binary, g.mount.path)
    assert g.mount.used() == used
    u.put(2, b"2" * MIB)
    u.complete()
    assert g.mount.read("f") == b"1" * MIB + b"2" * MIB
    Upload(s3, "abandoned").put(1, b"x")
    assert waiting(g) != []
    cache = g.mount.cache
    g.mount.umount()
    assert [f for _, folders, _ in os.walk(cache) for f in folders if f == "uploads"] == []


def test_a_late_part_is_refused_after_a_failed_completion(folders):
    """After the store has rejected the joined file, a late part must not be appended to it again."""
    g, s3 = folders
    u = Upload(s3, "f")
    for n in 1, 2:
        u.put(n, b"%d" % n * MIB)
    s3.put_object(Bucket="data", Key="f", Body=b"of others")
    picky = g.client()
    picky.meta.events.register("before-call.s3.CompleteMultipartUpload",
                               lambda params, **kw: params["headers"].update({"If-None-Match": "*"}))
    parts = [{"PartNumber": n, "ETag": tag} for n, tag in u.etags.items()]
    assert code_of(picky.complete_multipart_upload, **u.at, MultipartUpload={"Parts": parts}) == "PreconditionFailed"
    assert code_of(s3.upload_part, **u.at, PartNumber=2, Body=b"2" * MIB) == "NoSuchUpload"
    u.complete()
    assert g.mount.read("f") == b"1" * MIB + b"2" * MIB


def test_an_upload_continues_after_a_failed_upgrade(folders):
    """The new daemon cannot read the key file. The previous daemon continues, and keeps the parts."""
    g, s3 = folders
    u = Upload(s3, "f")
    u.put(1, b"1" * MIB)
    with open(g.keys, encoding="utf-8") as f:
        keys = f.read()
    g.write_keys("these are no keys, but words\n")
    g.mount.zc.fails("upgrade", "--program", g.mount.zc.binary, g.mount.path)
    g.write_keys(keys)
    u.put(2, b"2" * MIB)
    u.complete()
    assert g.mount.read("f") == b"1" * MIB + b"2" * MIB


def test_a_mount_without_a_gateway_removes_the_parts_of_a_killed_daemon(zc, work):
    """The mount moves the parts to the trash at once, and a background thread empties the trash."""
    os.mkdir(work + "/data")
    g = Gateway(zc, f"file://{work}/data", "--writable", keep=True)
    Upload(g.client(), "f").put(1, b"1" * MIB)
    assert waiting(g) != []
    g.mount.kill()
    m = zc.mount(f"file://{work}/data", keep=True, point=g.mount.path, cache=g.mount.cache)
    wait_for(lambda: waiting(g) == [], message="the parts are still on the cache disk")
    assert m.used() < MIB


def test_another_node_names_the_committer_that_works(zc, tmp_path):
    executor, driver = (Gateway(zc, f"file://{tmp_path}", "--writable").client() for _ in range(2))
    upload = Upload(executor, "part-0")
    upload.put(1, b"rows")
    upload.client = driver
    for request in (upload.complete, lambda: upload.put(2, b"more"), lambda: driver.list_parts(**upload.at),
                    lambda: driver.abort_multipart_upload(**upload.at)):
        with pytest.raises(ClientError, match=r"NoSuchUpload.*fs\.s3a\.committer\.name=file"):
            request()
    upload.client = executor
    upload.complete()
    assert (tmp_path / "part-0").read_bytes() == b"rows"
