# SPDX-License-Identifier: Apache-2.0
"""A write condition counts only once the store has proved that it enforces it."""

import errno
import os
import uuid
from pathlib import Path

import pytest
from servers.writestore import Refusal, WriteStore
from support.conditions import CHECKS_BEFORE_TRIAL, prove_conditions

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
