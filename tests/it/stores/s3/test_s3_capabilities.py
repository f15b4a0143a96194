# SPDX-License-Identifier: Apache-2.0
"""Writes and renames on S3 stores that lack a feature or implement it differently, and the doctor's report on them."""

import ctypes
import errno
import os
import shutil
import time

import pytest
from servers.oddstore import Pattern
from servers.writestore import GIB, MIB, Joined, Refusal, WriteStore
from support.doctor import deviations, doctor
from support.zcache import wait_for

SMALL, LARGE = 100, 17 * MIB  # one PutObject; a multipart upload
WRITES = {"put", "complete", "delete"}


def mount(zc, store, source="s3://bucket"):
    return zc.mount(source, "--writable", "--write-timeout", "30s", server=store)


def write(m, name, data):
    with open(m.join(name), "wb") as f:
        f.write(data)


def rename(m, old, new, how="replace"):
    """Renames as os.replace() does, or with RENAME_NOREPLACE as mv(1) does first."""
    flags = {"replace": 0, "no replace": 1}[how]
    if ctypes.CDLL(None, use_errno=True).renameat2(-1, os.fsencode(m.join(old)), -1, os.fsencode(m.join(new)), flags):
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


def samples(data):
    """The size and bytes from all over an object that may be too large to read."""
    return len(data), [data[at:at + 4096] for at in (*range(0, len(data), len(data) // 50 + 1), len(data) - 9)]


# ------------------------------------------------------------ preconditions


class Unquoted(WriteStore):
    """Compares If-Match of a write literally with the bare ETag."""

    def matches(self, kind, condition, etag):
        return condition == etag.strip('"') if kind in WRITES else super().matches(kind, condition, etag)


class QuotedOnly(WriteStore):
    """Ignores an unquoted ETag as malformed."""

    def matches(self, kind, condition, etag):
        return condition == etag or not condition.startswith('"')


CONDITIONS = {
    "standard": WriteStore,
    "unquoted": Unquoted,
    "quoted only": QuotedOnly,
    "refused with 400": lambda objects: WriteStore(objects, refuses=WRITES, status=400),
    "refused with 501": lambda objects: WriteStore(objects, refuses=WRITES),
    "refused on complete": lambda objects: WriteStore(objects, refuses={"complete"}),
    "ignored": lambda objects: WriteStore(objects, ignores=WRITES),
    "rejected": lambda objects: WriteStore(objects, rejects=WRITES),
    "ignored on complete": lambda objects: WriteStore(objects, ignores={"complete", "delete"}),
}


@pytest.mark.parametrize("size", [SMALL, LARGE])
@pytest.mark.parametrize("kind", CONDITIONS)
def test_writes_succeed_and_conflicts_are_detected(zc, kind, size):
    """The first conflict comes before the mount has learned anything about the store, the second one after."""
    def append(name):
        with open(m.join(name), "ab") as f:
            f.write(b"m" * size)
            store.put(name, b"theirs")

    def create(name):
        os.listdir(m.path)  # caches that the name is free
        store.put(name, b"theirs")
        open(m.join(name), "xb").close()

    def publish(name):
        store.before = lambda request_kind, _: request_kind == "begin" and store.put(name, b"theirs")
        rename(m, "source", name, "no replace")

    def conflicts(round_):
        for change, error in ((append, errno.ESTALE), (create if size == SMALL else publish, errno.EEXIST)):
            name = f"{change.__name__}-{round_}"
            with pytest.raises(OSError) as e:
                change(name)
            assert e.value.errno == error and store.objects[name][0] == b"theirs"
        store.before = lambda *_: None

    with CONDITIONS[kind]({"append-1": b"one", "append-2": b"two", "source": b"source"}) as store:
        m = mount(zc, store)
        conflicts(1)
        for mode, length in (("wb", size), ("ab", size + 1)):
            with open(m.join("file"), mode) as f:
                f.write(b"x" * (length - f.tell()))
            assert store.objects["file"][0][:] == b"x" * length
        conflicts(2)
        os.unlink(m.join("file"))
        assert "file" not in store.objects
        assert m.umount().returncode == 1  # the conflicting files are quarantined
        m.keep = True
        m.ended()


@pytest.mark.parametrize("kind", CONDITIONS)
def test_a_refused_form_of_if_match_is_not_sent_again(zc, kind):
    with CONDITIONS[kind]({"a": b"a", "b": b"b"}) as store:
        m = mount(zc, store)
        write(m, "a", b"first")
        store.writes.clear()
        write(m, "b", b"second")
        expected = {"unquoted": '{}', "refused with 400": "", "refused with 501": "", "rejected": ""}.get(kind, '"{}"')
        etag = WriteStore({"b": b"b"}).etag("b").strip('"')
        assert [headers["If-Match"] or "" for headers in store.sent_of("put")] == [expected.format(etag)]


def test_a_spurious_412_does_not_disable_preconditions(zc):
    """The object changes and changes back during a write, on a store that would ignore an unquoted ETag."""
    def reject_once(kind, _):
        if kind == "put":
            store.before = lambda *_: None
            raise Refusal(412, "PreconditionFailed")

    with QuotedOnly({"a": b"a", "b": b"b"}) as store:
        m = mount(zc, store)
        store.before = reject_once
        write(m, "a", b"first")
        write(m, "b", b"second")
        assert [headers["If-Match"][0] for headers in store.sent_of("put")] == ['"'] * 3


# ------------------------------------------------------------ large files


class UnconfirmedChecksums(WriteStore):
    """Does not repeat an upload's checksum algorithm, but demands its checksums, as Garage does."""

    def on_begin(self, request):
        request.headers["x-amz-meta-algorithm"] = request.headers["x-amz-checksum-algorithm"] or ""
        super().on_begin(request)

    def on_part(self, request):
        if bool(self.upload(request)[1]["x-amz-meta-algorithm"]) != ("x-amz-checksum-crc32c" in request.headers):
            raise Refusal(400, "InvalidRequest")
        super().on_part(request)


class LooseResponses(WriteStore):
    """Sends ranges with status 200, and root elements without "Result", as rclone does."""

    def answer(self, request):
        request.send = lambda status, body=b"", headers=(), length=-1: type(request).send(
            request, 200 if status == 206 else status, body.replace(b"UploadResult>", b"Upload>"), headers, length)
        return super().answer(request)


@pytest.mark.parametrize("make", [UnconfirmedChecksums, LooseResponses])
def test_large_files_are_transferred_once_despite_odd_responses(zc, make):
    data = Pattern(LARGE)[:]
    with make({"a": data}) as store:
        m = mount(zc, store)
        write(m, "b", m.read("a"))
        assert store.contents()["b"] == data and len(store.sent_of("part")) == 2 and not store.uploads


@pytest.mark.full
def test_directories_work_on_rclone_which_strips_trailing_slashes(zc, stores, new_bucket):
    server = stores.get("rclone")
    bucket = new_bucket(server, {"old/a": b"a"})
    m, other = (mount_uncached(zc, server, f"s3://{bucket}") for _ in range(2))
    rename(m, "old", "run")
    os.makedirs(m.join("run/step/empty"))
    write(m, "run/step/large", Pattern(LARGE)[:])
    rename(m, "run", "done")
    assert os.listdir(other) == ["done"] and os.listdir(other.join("done/step/empty")) == []
    assert other.read("done/step/large") == Pattern(LARGE)[:]
    shutil.rmtree(m.join("done"))
    assert "Contents" not in server.client().list_objects_v2(Bucket=bucket)


# ------------------------------------------------------------ copies

KMS = {"x-amz-server-side-encryption": "aws:kms", "x-amz-server-side-encryption-aws-kms-key-id": "team-key",
       "x-amz-server-side-encryption-bucket-key-enabled": "true"}
PROPERTIES = {"x-amz-meta-owner": "me", "x-amz-storage-class": "STANDARD_IA", "x-amz-website-redirect-location": "/x"}
COPIES = {
    "standard": {},
    "no part copy": {"lacks": {"part copy"}, "status": 400},
    "no object copy": {"lacks": {"copy"}},
    "no copy": {"lacks": {"copy", "part copy"}},
    "source condition refused": {"refuses": {"part copy"}},
    "source condition ignored": {"ignores": {"copy", "part copy"}},
    "source condition rejected": {"rejects": {"copy", "part copy"}},
}


def check_renames(m, store, how, size, properties):
    """Renames the object d/a as a file or with its directory. Returns whether its bytes passed through the mount."""
    data, sent = Pattern(size), store.sent
    directory = f"{how}-{size}"
    store.create(f"{directory}/a", data, properties)
    if how == "directory":
        rename(m, directory, directory + "-new")
    else:
        rename(m, f"{directory}/a", f"{directory}/b", how)
    new = f"{directory}-new/a" if how == "directory" else f"{directory}/b"
    assert f"{directory}/a" not in store.objects and not store.uploads
    assert samples(store.objects[new][0]) == samples(data)
    assert properties.items() <= store.properties[new].items()
    return store.sent > sent


def mount_uncached(zc, store, source="s3://bucket"):
    return zc.mount(source, "--writable", "--write-timeout", "30s", "--metadata-ttl", "minimal", server=store)


@pytest.mark.parametrize("kind", COPIES)
def test_renames_keep_bytes_and_properties(zc, kind):
    with WriteStore(**COPIES[kind]) as store:
        m = mount_uncached(zc, store)
        for how in ("replace", "no replace", "directory"):
            relays = "part copy" in store.lacks and (how == "no replace" or "copy" in store.lacks)
            for size in (0, SMALL, LARGE if relays else GIB + 1):
                assert check_renames(m, store, how, size, KMS | PROPERTIES) == (relays and size > 0), (how, size)
        if "part copy" in store.lacks:
            assert len(store.sent_of("part copy")) <= 10  # both forms of the first five parts


class Google(WriteStore):
    """Has no part copies and no write conditions, and refuses a condition on the source of CopyObject."""

    def __init__(self, objects=None):
        super().__init__(objects, lacks={"part copy"}, ignores=WRITES, status=400)

    def answer(self, request):
        request.send = lambda status, body=b"", headers=(), length=-1: type(request).send(
            request, status, body, [*headers, ("X-GUploader-UploadID", "1")], length)
        return super().answer(request)

    def on_copy(self, request):
        if request.headers["x-amz-copy-source-if-match"]:
            raise Refusal(400, "InvalidArgument")
        super().on_copy(request)


def test_google_renames_large_files_without_a_download(zc):
    with Google() as store:
        m = mount_uncached(zc, store)
        for how in ("replace", "no replace", "directory"):
            assert not check_renames(m, store, how, GIB + 1, PROPERTIES), how


def test_a_rename_without_replacing_keeps_another_clients_file_on_google(zc):
    with Google({"a": Pattern(GIB), "other": b"x"}) as store:
        store.before = lambda kind, _: kind == "begin" and store.put("b", b"theirs")
        with pytest.raises(FileExistsError):
            rename(mount(zc, store), "a", "b", "no replace")
        assert "a" in store.objects and store.objects["b"][0] == b"theirs"


def test_a_source_that_changes_during_an_unpinned_copy_is_not_served_from_the_cache(zc):
    def replace_source(kind, request):
        if kind == "copy" and not request.headers["x-amz-copy-source-if-match"]:
            store.before = lambda *_: None
            store.put("a", b"new")

    with Google({"a": b"old", "other": b"x"}) as store:
        m = mount_uncached(zc, store)
        assert m.read("a") == b"old"
        store.before = replace_source
        rename(m, "a", "b")
        assert m.read("b") == store.contents()["b"] == b"new"


def test_an_empty_file_is_renamed_if_the_store_refuses_empty_parts(zc):
    def refuse_parts(kind, _):
        if kind in ("part", "part copy"):
            raise Refusal(400, "InvalidRequest")

    with WriteStore({"a": b"", "c": b"c"}) as store:
        store.before = refuse_parts
        m = mount(zc, store)
        rename(m, "a", "b", "no replace")
        with pytest.raises(OSError, match=os.strerror(errno.EIO)):
            rename(m, "c", "d", "no replace")
        assert store.contents() == {"b": b"", "c": b"c"} and not store.uploads and "InvalidRequest" in zc.log_tail()


def test_a_file_above_the_limit_of_copy_object_is_relayed(zc):
    with WriteStore(lacks={"part copy"}) as store:
        store.copy_limit = 64 * MIB
        assert check_renames(mount_uncached(zc, store), store, "replace", 64 * MIB + 1, KMS)


@pytest.mark.parametrize("size", [5 * GIB + 1, pytest.param(48 << 40, marks=pytest.mark.full)])
def test_parts_stay_within_amazons_limits(zc, size):
    with WriteStore() as store:
        assert not check_renames(mount_uncached(zc, store), store, "replace", size, KMS)


def test_encryption_by_the_store_is_kept(zc):
    with WriteStore() as store:
        m = mount_uncached(zc, store)
        for how in ("replace", "no replace", "directory"):
            check_renames(m, store, how, SMALL, {"x-amz-server-side-encryption": "AES256"})


@pytest.mark.parametrize("kind", [kind for kind in COPIES if kind not in ("no part copy", "no object copy")])
def test_a_copy_never_mixes_versions(zc, kind):
    """Another machine replaces the source between the first part and the last one."""
    size = LARGE if kind == "no copy" else 300 * MIB
    newer = Joined([(Pattern(size + 1), 1, size + 1)])

    def replace_source(_, request):
        span = request.headers["x-amz-copy-source-range"] or request.headers["Range"] or ""
        if span.endswith(f"-{size - 1}"):
            store.before = lambda *_: None
            wait_for(lambda: any(parts for parts, _ in list(store.uploads.values())))
            store.put("a", newer)

    with WriteStore({"a": Pattern(size), "other": b"x"}, **COPIES[kind]) as store:
        m = mount(zc, store)
        store.before = replace_source
        rename(m, "a", "b", "no replace")
        assert samples(store.objects["b"][0]) == samples(newer) and not store.uploads


# Each name, and the names that a store may mistake it for.
ODD_NAMES = {"a%2Fb": ["a/b"], "c%41": ["cA"], "d?e": ["d"], "f?versionId=1": ["f"], "g?h+i": ["g", "g?h i"],
             "100%": ["100"], "50%_done": ["50"], "j k+l&m=é#": ["j k l&m=é#"]}


@pytest.mark.parametrize("kind", ["versitygw", pytest.param("ceph", marks=pytest.mark.full)])
def test_names_that_need_escaping_are_renamed_exactly(zc, stores, new_bucket, kind):
    server = stores.get(kind)
    places = ("replace", "no replace", "directory")
    decoys = {f"{how}/{decoy}": b"decoy" for how in places for others in ODD_NAMES.values() for decoy in others}
    files = {f"{how}/{name}": b"%5d" % i for how in places for i, name in enumerate(ODD_NAMES)}
    bucket = new_bucket(server, decoys | files)
    m = mount(zc, server, f"s3://{bucket}")
    client = server.client()
    rename(m, "directory", "moved")
    for key, data in files.items():
        how, _, name = key.partition("/")
        new = f"moved/{name}" if how == "directory" else key + ".new"
        if how != "directory":
            rename(m, key, new, how)
        assert client.get_object(Bucket=bucket, Key=new)["Body"].read() == data, key


ARN = "arn:aws:s3:us-east-1:123456789012:accesspoint/mine"
OUTPOST = "arn:aws:s3-outposts:us-east-1:123456789012:outpost/op-01/accesspoint/mine"
# The source, the host of its endpoint, and its name in x-amz-copy-source (None: it cannot be a copy source).
BUCKETS = {
    "tenant": ("team:bucket", "127.0.0.1", "team:bucket"),
    "alias": ("mine-abc123-s3alias", "127.0.0.1", "mine-abc123-s3alias"),
    "access point": (ARN, "s3.localhost", ARN + "/object"),
    "outpost": (OUTPOST, "s3.localhost", OUTPOST + "/object"),
    "multi-region": ("arn:aws:s3::123456789012:accesspoint/abc.mrap", "s3.localhost", None),
    "directory": ("b--use1-az4--x-s3", "s3express-use1-az4.localhost", "b--use1-az4--x-s3"),
    "directory access point": ("p--use1-az4--xa-s3", "s3express-use1-az4.localhost", None),
}


@pytest.mark.parametrize("kind", BUCKETS)
def test_renames_work_in_every_kind_of_bucket(zc, kind):
    source, host, copy_source = BUCKETS[kind]

    class Store(WriteStore):
        bucket = copy_source or "none"
        in_session = 0

        def answer(self, request):
            if "session" in request.query:
                end = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() + 300))
                request.send(200, "<CreateSessionResult><Credentials><SessionToken>t</SessionToken><SecretAccessKey>s"
                                  "</SecretAccessKey><AccessKeyId>ASIASESSION</AccessKeyId>"
                                  f"<Expiration>{end}</Expiration></Credentials></CreateSessionResult>".encode())
                return True
            self.in_session += "x-amz-s3session-token" in request.headers
            return super().answer(request)

    with Store() as store:
        store.endpoint = store.endpoint.replace("127.0.0.1", host)
        m = mount_uncached(zc, store, "s3://" + source)
        if "s3express" in host:
            wait_for(lambda: not os.path.exists(m.join("none")) and store.in_session)
        for how in ("replace", "no replace", "directory"):
            for size in (SMALL, GIB + 1) if copy_source else (SMALL,):
                assert check_renames(m, store, how, size, {"x-amz-meta-owner": "me"}) == (not copy_source)
        copies = store.sent_of("copy") + store.sent_of("part copy")
        assert not any("x-amz-s3session-token" in headers for headers in copies)


# ------------------------------------------------------------ zcache doctor


ALL_WRITES = ("create", "replace", "create large", "replace large", "delete")


@pytest.mark.parametrize("make, expected", [
    (WriteStore, {}),
    (Unquoted, {"ETag quotes": "refuses"}),
    (CONDITIONS["refused with 400"], dict.fromkeys(ALL_WRITES, "refuses")),
    (lambda objects: WriteStore(objects, ignores=WRITES), dict.fromkeys(ALL_WRITES, "ignores")),
    (lambda objects: WriteStore(objects, **COPIES["no copy"]), {"copy": "refuses", "part copy": "refuses"}),
    (lambda objects: WriteStore(objects, refuses={"part copy"}), {"copy source": "refuses"}),
], ids=["standard", "unquoted", "refused", "ignored", "no copy", "source condition refused"])
def test_doctor_reports_capabilities_and_leaves_nothing(zc, make, expected):
    with make({"p/a": b"a"}) as store:
        status, steps = doctor(zc, store, "s3://bucket/p", "--writable")
        assert status == 0 and deviations(steps) == expected and set(ALL_WRITES) < set(steps)
        assert store.contents() == {"p/a": b"a"} and not store.uploads
        assert all(key.startswith("p/.zcache-doctor-") for _, key, _ in store.writes)


@pytest.mark.worker("ceph")
def test_doctor_reports_the_deviations_of_ceph(zc, stores, new_bucket):
    server = stores.get("ceph")
    bucket = new_bucket(server, {"a": b"a"})
    status, steps = doctor(zc, server, f"s3://{bucket}", "--writable")
    assert status == 0 and steps["create"]["result"] == steps["part copy"]["result"] == "ok"
    assert deviations(steps)["ETag quotes"] == "refuses" and deviations(steps)["replace large"] == "ignores"
    assert [o["Key"] for o in server.client().list_objects_v2(Bucket=bucket)["Contents"]] == ["a"]
    assert not server.client().list_multipart_uploads(Bucket=bucket).get("Uploads")


@pytest.mark.parametrize("obstacle, result", [("read-only", "note"), ("versioned", "note"), ("suspended", "note"),
                                              ("versioning denied", "note"), ("delete denied", "failed")])
def test_doctor_writes_nothing_that_it_cannot_remove(zc, obstacle, result):
    def deny(kind, request):
        if obstacle == ("versioning" if "versioning" in request.query else kind) + " denied":
            raise Refusal(403, "AccessDenied")

    with WriteStore({"a": b"a"}) as store:
        store.before = deny
        store.versioning = {"versioned": "<Status>Enabled</Status>",
                            "suspended": "<Status>Suspended</Status>"}.get(obstacle, "")
        _, steps = doctor(zc, store, "s3://bucket", *([] if obstacle == "read-only" else ["--writable"]))
        assert steps["writes"]["result"] == result
        assert [kind for kind, _, _ in store.writes] == ["delete"] * (obstacle == "delete denied")


# ------------------------------------------------------------------ refused deletions


@pytest.mark.parametrize("remove, key", [(os.rmdir, "kept/"), (os.unlink, "kept")])
def test_a_refused_deletion_logs_the_stores_error(zc, remove, key):
    """MinIO refuses to delete a directory marker under default retention."""
    def refuse(_, request):
        if request.command == "DELETE":
            raise Refusal(400, "InvalidRequest")

    with WriteStore({key: b""}) as store:
        m = zc.mount("s3://bucket", "--writable", server=store)
        store.before = refuse
        with pytest.raises(OSError, match=os.strerror(errno.EIO)):
            remove(m.join("kept"))
        assert m.umount().returncode == 0
        assert "InvalidRequest" in zc.log_tail() and "s3://bucket/kept" in zc.log_tail()
