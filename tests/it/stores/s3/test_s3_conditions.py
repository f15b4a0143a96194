# SPDX-License-Identifier: Apache-2.0
"""A write condition counts only once the store has proved that it enforces it."""

import base64
import errno
import hashlib
import os
import uuid
from pathlib import Path

import pytest
from servers.writestore import Refusal, WriteStore
from support.conditions import CHECKS_BEFORE_TRIAL, prove_conditions
from support.tiers import on
from support.zcache import wait_for

WRITES = {"put", "complete", "delete"}


class IgnoresOneHeader(WriteStore):
    def __init__(self, header):
        super().__init__()
        self.header = header

    def check_destination(self, kind, request):
        del request.headers[self.header]
        super().check_destination(kind, request)


STORES = {
    "enforces": WriteStore,
    "ignores all": lambda: WriteStore(ignores=WRITES),
    "ignores If-Match": lambda: IgnoresOneHeader("If-Match"),
    "ignores If-None-Match": lambda: IgnoresOneHeader("If-None-Match"),
    "ignores on delete": lambda: WriteStore(ignores={"delete"}),
    "rejects a true If-Match": lambda: WriteStore(rejects=WRITES),
}


def mount(zc, store, bucket="bucket"):
    return zc.mount(f"s3://{bucket}", "--writable", "--metadata-ttl", "indefinite", server=store)


def append(m, name, data, before_close=lambda: None):
    with open(m.join(name), "ab") as file:
        file.write(data)
        before_close()


def umount_with_quarantined_files(m):
    assert m.umount().returncode == 1
    m.keep = True
    m.ended()


@pytest.mark.parametrize("kind", STORES)
def test_a_rivals_change_survives_before_and_after_the_trials(zc, kind):
    def check_conflicts(top):
        for name in "lock", "directory/":
            store.put(f"{top}/{name}", b"")
        with pytest.raises(FileExistsError):
            open(m.join(top, "lock"), "xb").close()
        with pytest.raises(FileExistsError):
            os.mkdir(m.join(top, "directory"))
        with pytest.raises(OSError, match=os.strerror(errno.ESTALE)):
            append(m, f"{top}/log", b"\0ours", lambda: store.put(f"{top}/log", b"theirs"))
        assert store.contents()[f"{top}/log"] == b"theirs"

        def rewrite_the_source(key, data, properties):
            del store.create
            store.put(f"{top}/old", b"theirs")
            return store.create(key, data, properties)

        store.create = rewrite_the_source
        os.rename(m.join(top, "old"), m.join(top, "new"))
        assert [store.contents().get(f"{top}/{name}") for name in ("old", "new")] == [b"theirs", b"old"]

    with STORES[kind]() as store:
        for key in "before/log", "before/old", "after/log", "after/old":
            store.put(key, key[-3:].encode())
        m = mount(zc, store)
        assert os.listdir(m.join("before")) == os.listdir(m.join("after"))
        check_conflicts("before")
        prove_conditions(m)
        check_conflicts("after")
        umount_with_quarantined_files(m)


@pytest.mark.parametrize("kind, heads", [("enforces", 0), ("ignores If-Match", 0), ("ignores If-None-Match", 1)])
def test_only_an_unproven_condition_costs_a_head(zc, kind, heads):
    with STORES[kind]() as store:
        m = mount(zc, store)
        os.listdir(m)
        prove_conditions(m)
        for name in map(str, range(2 * CHECKS_BEFORE_TRIAL)):
            open(m.join(name), "xb").close()
            assert (store.count("HEAD", name), store.count("PUT", name)) == (heads, 1)
        assert m.umount().returncode == 0


@pytest.mark.parametrize("refusal", [(503, "SlowDown"), (403, "AccessDenied")], ids=lambda refusal: refusal[1])
def test_a_failed_trial_neither_fails_its_write_nor_proves_the_condition(zc, refusal):
    def fail_the_trial(_, request):
        if request.headers["If-None-Match"] and request.key in store.objects:
            trials.append(request.key)
            raise Refusal(*refusal)

    trials = []
    with WriteStore({"a": b"a", "b": b"b"}, ignores=WRITES) as store:
        store.before = fail_the_trial
        m = mount(zc, store)
        os.listdir(m)
        for name in map(str, range(CHECKS_BEFORE_TRIAL)):
            open(m.join(name), "xb").close()
        assert not trials  # a repeated creation could restore a deleted file
        Path(m, "a").write_bytes(b"new")
        open(m.join("last"), "xb").close()
        assert set(trials) == {"a"} and store.contents()["a"] == b"new" and store.count("HEAD", "last") == 1
        assert m.umount().returncode == 0


class ChecksDigests(WriteStore):
    """Verifies Content-MD5 after the conditions. `created` lists the keys of all successful writes."""

    def __init__(self, quirk=None):
        super().__init__(ignores=WRITES if quirk in ("writes in place", "ignores both") else set())
        self.quirk, self.created = quirk, []

    def on_put(self, request):
        if self.quirk == "ignores If-None-Match":
            del request.headers["If-None-Match"]
        if self.quirk == "fails the repeat" and request.headers["Content-MD5"] and request.key in self.objects:
            raise Refusal(503, "SlowDown")
        if self.quirk != "checks the digest first":
            self.check_destination("put", request)
        digest = base64.b64encode(hashlib.md5(request.body).digest()).decode()
        checks = self.quirk not in ("ignores the digest", "ignores both")
        if checks and request.headers["Content-MD5"] not in (None, digest):
            if self.quirk == "writes in place":
                self.objects.pop(request.key, None)
            raise Refusal(400, "BadDigest")
        super().on_put(request)

    def create(self, key, data, properties):
        self.created.append(key)
        return super().create(key, data, properties)


def create_in_background(zc, store, bucket="bucket"):
    """Creates files with --write-back. Returns the mount, the files, and the number of HEADs for the last one."""
    m = zc.mount(f"s3://{bucket}", "--writable", "--write-back", "--metadata-ttl", "indefinite", server=store)
    os.listdir(m)
    files = {f"{i:02}": b"\0%d" % i for i in range(CHECKS_BEFORE_TRIAL + 3)}
    for batch in list(files)[:-1], list(files)[-1:]:
        heads = m.requests()["heads"]
        for name in batch:
            Path(m, name).write_bytes(files[name])
        wait_for(lambda: not any(m.status()["stage"][key] for key in ("writing", "unsent")))
    return m, files, m.requests()["heads"] - heads


@pytest.mark.parametrize("server_name", ["versitygw", on("minio")])
def test_a_mount_that_only_creates_files_stops_sending_heads(zc, stores, new_bucket, server_name):
    server = stores.get(server_name)
    bucket, client = new_bucket(server, {}), server.client()
    m, files, heads = create_in_background(zc, server, bucket)
    assert heads == 0
    assert {key: client.get_object(Bucket=bucket, Key=key)["Body"].read() for key in files} == files
    assert m.umount().returncode == 0


@pytest.mark.sanitized
@pytest.mark.parametrize("quirk", [None, "ignores If-None-Match", "ignores the digest", "checks the digest first",
                                   "writes in place", "fails the repeat", "ignores both"])
def test_dry_runs_change_nothing_and_prove_only_an_enforced_condition(zc, quirk):
    with ChecksDigests(quirk) as store:
        m, files, heads = create_in_background(zc, store)
        assert heads == (1 if quirk else 0)
        assert store.contents() == files and sorted(store.created) == list(files)
        assert len(files) <= len(store.sent_of("put")) <= len(files) + 3
        assert m.umount().returncode == 0


def test_a_dry_run_does_not_restore_a_deleted_file(zc):
    def delete_before_the_repeat(kind, request):
        if kind == "put" and request.key in store.objects:
            store.delete(request.key)

    with ChecksDigests() as store:
        store.before = delete_before_the_repeat
        m, files, _ = create_in_background(zc, store)
        assert len(store.contents()) == len(files) - 1
        assert m.umount().returncode == 0


def test_a_cached_head_does_not_override_a_412(zc):
    class CachesHeads(WriteStore):
        cached = None

        def on_read(self, request):
            return self.cached.on_read(request) if self.cached else super().on_read(request)

    def rival():
        store.cached = WriteStore({"log": b"old"})
        store.put("log", b"theirs")

    with CachesHeads({"log": b"old", "other": b"other"}) as store:
        m = mount(zc, store)
        with pytest.raises(OSError, match=os.strerror(errno.EIO)):
            append(m, "log", b"\0ours", rival)
        assert store.contents()["log"] == b"theirs" and all(h["If-Match"] for h in store.sent_of("put"))
        store.cached = None
        umount_with_quarantined_files(m)


def test_rivals_that_restore_the_same_bytes_do_not_disable_the_condition(zc):
    def rewrite_during_the_put(kind, request):
        if kind == "put" and len(store.sent_of("put")) <= 6:
            store.create("log", b"old", {"x-amz-meta-zcache-id": uuid.uuid4().hex})
            raise Refusal(412, "PreconditionFailed")

    with WriteStore({"log": b"old", "other": b"other"}) as store:
        store.before = rewrite_during_the_put
        m = mount(zc, store)
        append(m, "log", b"\0ours")
        assert store.contents()["log"] == b"old\0ours" and all(h["If-Match"] for h in store.sent_of("put"))
        assert m.umount().returncode == 0


@pytest.mark.parametrize("has_rivals", [False, True])
def test_if_none_match_is_dropped_only_if_one_delete_marker_outlasts_a_412(zc, has_rivals):
    """Each rival takes the lock just before the PUT, and releases it just after."""
    class Store(WriteStore):
        def listing(self, query):
            if "versions" not in query:
                return super().listing(query)
            return (f"<ListVersionsResult><DeleteMarker><Key>lock</Key><VersionId>{has_rivals * len(self.writes)}"
                    "</VersionId></DeleteMarker></ListVersionsResult>").encode()

        def check_destination(self, kind, request):
            if request.headers["If-None-Match"] and len(self.writes) <= 5:
                raise Refusal(412, "PreconditionFailed")

    with Store() as store:
        m = mount(zc, store)
        open(m.join("lock"), "xb").close()
        assert [h["If-None-Match"] for h in store.sent_of("put")] == (["*"] * 6 if has_rivals else ["*", "*", None])
        assert m.umount().returncode == 0


@pytest.mark.full
@pytest.mark.parametrize("states", [["Enabled"], ["Enabled", "Suspended"]], ids=lambda states: states[-1])
def test_writes_and_locks_work_after_ceph_starts_to_keep_versions(zc, stores, new_bucket, states):
    server = stores.get("ceph")
    bucket, client = new_bucket(server, {"config": b"old", "log": b"one"}), server.client()
    m = mount(zc, server, bucket)
    os.listdir(m)
    prove_conditions(m)
    for state in states:
        client.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": state})
    Path(m, "config").write_bytes(b"new")
    append(m, "log", b"\0two")
    client.put_object(Bucket=bucket, Key="lock", Body=b"theirs")
    with pytest.raises(FileExistsError):
        open(m.join("lock"), "xb").close()
    for key, data in {"config": b"new", "log": b"one\0two", "lock": b"theirs"}.items():
        assert client.get_object(Bucket=bucket, Key=key)["Body"].read() == data
