# SPDX-License-Identifier: Apache-2.0
"""Tests that files keep their metadata (headers, tags, modes, times) when a mount changes, replaces or renames them."""

import os
import shutil

import pytest

WANTED = {"ContentType": "image/x-own", "CacheControl": "max-age=5", "ContentLanguage": "de",
          "ContentDisposition": "inline"}
METADATA = {"label": "cat  and dog", "flag": "", "md5chksum": "of-the-old-bytes", "mtime": "12.5"}


def put(client, bucket, key, body, **more):
    client.put_object(Bucket=bucket, Key=key, Body=body, Metadata=METADATA, Tagging="team=a%20b&n=1",
                      ContentEncoding="x-own", **WANTED, **more)


def change_end(path):
    with open(path, "ab") as f:
        f.write(b"more")


def change_middle(path):
    with open(path, "r+b") as f:
        f.seek(1)
        f.write(b"X")


def replace(path):
    with open(path, "wb") as f:
        f.write(b"all new")


def change_and_move(path):
    change_end(path)
    os.rename(path, path + ".moved")


CHANGES = [(change_end, True), (change_middle, True), (replace, False), (change_and_move, True)]


@pytest.mark.parametrize("size", [10, 20_000_000], ids=["small", "parts"])
def test_a_changed_object_keeps_what_it_had(zc, server, new_bucket, size):
    bucket, client = new_bucket(server, {}), server.client()
    for change, _ in CHANGES:
        put(client, bucket, change.__name__, b"o" * size)
    m = zc.mount(f"s3://{bucket}", "--writable", server=server)
    for change, encoded in CHANGES:
        change(m.join(change.__name__))
        key = change.__name__ + (".moved" if change is change_and_move else "")
        has = client.head_object(Bucket=bucket, Key=key)
        assert {k: has.get(k) for k in WANTED} == WANTED, key
        # The user metadata "md5chksum" and "mtime" described the old contents, so it must be dropped.
        has["Metadata"].pop("zcache-id", None)
        assert has["Metadata"] == {"label": METADATA["label"], "flag": ""}, key
        assert has.get("ContentEncoding") == ("x-own" if encoded else None), key
        tags = client.get_object_tagging(Bucket=bucket, Key=key)["TagSet"]
        assert {t["Key"]: t["Value"] for t in tags} == {"team": "a b", "n": "1"}, key


@pytest.mark.parametrize("options", [(), ("--write-back",)], ids=["", "write-back"])
def test_a_file_that_others_have_made_keeps_its_mode(zc, work, options):
    """Another client creates the files after the mount has listed the directory, so the mount considers them new.
    Overwriting such a file keeps its mode. A file that is renamed over one keeps its own mode."""
    store = os.path.join(work, "store")
    os.mkdir(store)
    m = zc.mount(f"file://{store}", "--writable", *options)
    assert os.listdir(m) == []
    old = os.umask(0o022)
    try:
        for name, mode in [("a", 0o660), ("b", 0o600), ("c", 0o755), ("saved", 0o600)]:
            with open(os.path.join(store, name), "wb") as f:
                f.write(b"theirs")
            os.chmod(f.name, mode)
        for name in "abc":
            replace(m.join(name))
        replace(m.join("saved.tmp"))
        os.rename(m.join("saved.tmp"), m.join("saved"))
        os.chmod(m.join("c"), 0o700)
    finally:
        os.umask(old)
    assert m.umount().returncode == 0
    modes = {name: oct(os.stat(os.path.join(store, name)).st_mode & 0o7777) for name in os.listdir(store)}
    assert modes == {"a": "0o660", "b": "0o600", "c": "0o700", "saved": "0o644"}


def test_new_objects_have_a_type(zc, server, new_bucket):
    bucket, client = new_bucket(server, {}), server.client()
    m = zc.mount(f"s3://{bucket}", "--writable", server=server)
    types = {"a.json": "application/json", "b.JPG": "image/jpeg", "shard-00.tar": "application/x-tar",
             "x.csv.gz": "application/gzip", "none": None, ".json": "application/json", "d.json/none": None}
    os.mkdir(m.join("d.json"))
    for name in types:
        replace(m.join(name))
    with open(m.join("new.csv.tmp"), "w", encoding="ascii") as f:
        f.write("1,2")
    os.rename(m.join("new.csv.tmp"), m.join("new.csv"))
    types["new.csv"] = "text/csv"
    for name, want in types.items():
        has = client.head_object(Bucket=bucket, Key=name)["ContentType"]
        assert has == (want or "binary/octet-stream"), name


def test_a_changed_file_of_hdfs_keeps_what_it_had(zc, hdfs_cluster):
    c, path = hdfs_cluster, "/attributes/f"
    c.mkdir("/attributes")
    c.put(path, b"old")
    c.must("PUT", path, "SETOWNER", group="staff")
    c.must("PUT", path, "SETREPLICATION", replication=1)
    c.must("PUT", path, "SETXATTR", **{"xattr.name": "user.owner", "xattr.value": '"hr"', "flag": "CREATE"})
    c.must("PUT", path, "SETACL", aclspec="user::rw-,user:bob:rw-,group::---,mask::rw-,other::---")

    def state():
        has = c.must("GET", path, "GETACLSTATUS")["AclStatus"]
        st = c.stat(path)
        names = c.must("GET", path, "GETXATTRS", encoding="text")["XAttrs"]
        return has["entries"], has["permission"], st["group"], st["replication"], names

    before = state()
    assert before[0] == ["user:bob:rw-", "group::---"] and before[4]
    m = zc.mount(f"{c.url}/attributes", "--writable", env=c.env())
    # No append is tested, because HDFS appends to the existing file and so keeps its attributes anyway.
    for change in (replace, change_middle):
        change(m.join("f"))
        assert state() == before, change.__name__
    assert c.get(path) == b"aXl new"


@pytest.mark.parametrize("options", [[], ["--write-back"]], ids=["", "write-back"])
def test_attributes_that_follow_the_bytes(zc, tmp_path, options):
    """shutil.copy2, rsync and tar set the mode and times after closing a file, possibly during its upload."""
    there, given = tmp_path / "there", tmp_path / "given"
    there.mkdir()
    given.write_bytes(b"x" * 100_000)
    given.chmod(0o751)
    os.utime(given, ns=(10**18, 10**18))
    m = zc.mount(f"file://{there}", "--writable", *options)
    for i in range(60):
        with open(m.join(f"f{i}"), "wb", buffering=0) as f:
            f.write(given.read_bytes())
            if i % 2:  # with --write-back, only fsync starts the upload at once
                os.fsync(f.fileno())
        shutil.copystat(given, f.name)
    assert m.umount().returncode == 0
    wrong = {p.name: (oct(p.stat().st_mode), p.stat().st_mtime_ns) for p in there.iterdir()
             if p.stat().st_mode & 0o777 != 0o751 or p.stat().st_mtime_ns != 10**18}
    assert not wrong


def test_writing_through_links_of_a_folder(zc, tmp_path):
    shared = tmp_path / "shared"
    (shared / "d").mkdir(parents=True)
    (shared / "conf").write_bytes(b"v1\n")
    os.link(shared / "conf", shared / "d" / "hard")
    os.symlink("../conf", shared / "d" / "soft")
    m = zc.mount(f"file://{shared}", "--writable", "--metadata-ttl", "minimal")
    for name in ("d/soft", "d/hard", "conf"):
        with open(m.join(name), "ab") as f:
            f.write(name.encode() + b"\n")
    assert (shared / "conf").read_bytes() == b"v1\nd/soft\nd/hard\nconf\n"
    assert (shared / "conf").stat().st_ino == (shared / "d" / "hard").stat().st_ino
    assert os.path.islink(shared / "d" / "soft")
