# SPDX-License-Identifier: Apache-2.0
"""A listing settles the responses that neither prove nor rule out that an object exists."""

import errno
import json
import os
from pathlib import Path

import pytest
from servers import s3
from servers.foreign import FOREIGN
from servers.writestore import Refusal, WriteStore
from support.conditions import prove_conditions


class HidesAbsence(WriteStore):
    """Sends request IDs, and replaces each 404 with a proxy's page, or that of a read with AccessDenied."""

    def __init__(self, objects, replacement):
        super().__init__(objects)
        self.replacement = replacement

    def answer(self, request):
        def send(status, body=b"", headers=(), length=-1):
            if status == 404 and self.replacement in FOREIGN:
                FOREIGN[self.replacement].send(request)
            elif status == 404 and request.command in ("GET", "HEAD"):
                request.refuse(403, "AccessDenied")
            else:
                type(request).send(request, status, body, [*headers, ("x-amz-request-id", "1")], length)

        request.send = send
        return super().answer(request)


REPLACEMENTS = ["html_404", "json_404", "empty_404", "denied"]


def check_new_names(m):
    """The directory has the file "old", and names that start like the new ones."""
    top = Path(m)
    with pytest.raises(FileNotFoundError):
        os.stat(top / "new")
    with open(top / "log", "ab") as file:
        file.write(b"\0line")
    (top / "directory").mkdir()
    os.link(top / "old", top / "directory/link")
    (top / "old").rename(top / "new")
    (top / "directory").rename(top / "moved")
    assert [m.read(name) for name in ("log", "new", "moved/link")] == [b"\0line", b"old", b"old"]


@pytest.mark.parametrize("replacement", REPLACEMENTS)
def test_new_names_work_if_a_404_is_replaced(zc, replacement):
    objects = {"old": b"old", "log.d/a": b"a"} | {f"new{i}": b"%d" % i for i in range(20)}
    with HidesAbsence(objects, replacement) as store:
        m = zc.mount("s3://bucket", "--writable", "--metadata-ttl", "minimal", server=store,
                     env={"AWS_MAX_ATTEMPTS": "1"})
        check_new_names(m)
        assert m.umount().returncode == 0


@pytest.mark.parametrize("replacement", ["html_404", "denied"])
def test_a_remote_deletion_is_noticed_if_a_404_is_replaced(zc, replacement):
    names = "read", "unlinked", "replaced", "renamed"
    with HidesAbsence({name: name.encode() for name in names}, replacement) as store:
        m = zc.mount("s3://bucket", "--writable", "--metadata-ttl", "indefinite", "--prefetch", "off", server=store,
                     env={"AWS_MAX_ATTEMPTS": "1"})
        prove_conditions(m)
        assert len(os.listdir(m)) == len(names)
        store.objects.clear()
        os.unlink(m.join("unlinked"))
        Path(m, "replaced").write_bytes(b"new")
        with pytest.raises(FileNotFoundError):
            os.rename(m.join("renamed"), m.join("other"))
        with pytest.raises(FileNotFoundError):
            m.read("read")
        assert store.contents() == {"replaced": b"new"}
        assert m.umount().returncode == 0


@pytest.mark.parametrize("response, error", [("html_404", errno.EIO), ("denied", errno.EACCES)])
def test_a_listed_object_never_counts_as_missing(zc, response, error):
    class Store(HidesAbsence):
        def on_read(self, request):
            if request.key:
                raise Refusal(404, "NoSuchKey")
            return False

        def page(self, names, query):
            return super().page(names, query) if "continuation-token" in query else ([], "!")

    with Store({"file": b"data"}, response) as store:
        m = zc.mount("s3://bucket", "--metadata-ttl", "minimal", server=store, env={"AWS_MAX_ATTEMPTS": "1"})
        with pytest.raises(OSError, match=os.strerror(error)):
            m.read("file")


def test_a_listing_guards_a_lock_if_the_credentials_may_not_read(zc):
    def deny_reads(kind, request):
        if kind == "read" and request.key:
            raise Refusal(403, "AccessDenied")

    with WriteStore(ignores={"put"}) as store:
        m = zc.mount("s3://bucket", "--writable", "--metadata-ttl", "indefinite", server=store)
        os.listdir(m)
        store.before = deny_reads
        store.put("taken", b"theirs")
        open(m.join("free"), "xb").close()
        with pytest.raises(OSError):
            open(m.join("taken"), "xb").close()
        assert store.contents() == {"free": b"", "taken": b"theirs"}
        store.before = lambda *_: None
        assert m.umount().returncode == 0


@pytest.mark.full
def test_new_names_work_on_ceph_if_only_a_prefix_may_be_listed(zc, stores, new_bucket):
    server = stores.get("ceph")
    bucket = new_bucket(server, {"team/old": b"old", "team/new1": b"1"})
    server.run("radosgw-admin", "user", "create", "--uid", "team", "--display-name", "team", "--access-key", "team",
               "--secret-key", s3.SECRET_KEY)
    allow = {"Effect": "Allow", "Principal": {"AWS": ["arn:aws:iam:::user/team"]}}
    server.client().put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Version": "2012-10-17", "Statement": [
        allow | {"Action": ["s3:ListBucket"], "Resource": [f"arn:aws:s3:::{bucket}"],
                 "Condition": {"StringLike": {"s3:prefix": ["team/*"]}}},
        allow | {"Action": ["s3:*"], "Resource": [f"arn:aws:s3:::{bucket}/team/*"]}]}))
    check_new_names(zc.mount(f"s3://{bucket}/team", "--writable", "--metadata-ttl", "minimal", server=server,
                             env={"AWS_ACCESS_KEY_ID": "team"}))
