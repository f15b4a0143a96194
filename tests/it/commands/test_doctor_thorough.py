# SPDX-License-Identifier: Apache-2.0
"""`zcache doctor --thorough` on a real server, behind a proxy that adds one defect at a time."""

import contextlib
import fcntl
import os
import pathlib
import signal
import subprocess
import threading

import pytest
from servers.filterproxy import FilterProxy, Rejection
from servers.s3 import free_port
from support.data import make_bytes
from support.doctor import PATIENT, WRITABLE, Report, doctor, thorough
from support.sources import READ_ONLY, Source
from support.users import AS_USER, USER, open_place  # noqa: F401 (open_place is a fixture)
from support.zcache import wait_for

FILES = {f"team/train/{i}": b"%d" % i for i in range(7)} | {"team/train/a b": b"odd", "team/shard": make_bytes(9000, 0)}
DENIED, INVALID = Rejection(403, "AccessDenied"), Rejection(400, "InvalidRequest")


class Bucket:
    def __init__(self, zc, proxy, name):
        self.zc, self.proxy, self.name, self.url = zc, proxy, name, f"s3://{name}/team"
        self.client = proxy.upstream.client()

    def thorough(self, *options, **variables):
        return thorough(self.zc, self.url, *options, env=self.proxy.env() | variables)

    def record_writes(self):
        keys = []
        self.proxy.filter = lambda request: None if request.command in ("GET", "HEAD") else keys.append(request.key)
        return keys

    def leftovers(self):
        objects = self.client.list_objects_v2(Bucket=self.name)["Contents"]
        uploads = self.client.list_multipart_uploads(Bucket=self.name).get("Uploads", [])
        return {o["Key"] for o in objects + uploads} ^ set(FILES)


@pytest.fixture
def bucket(request, zc, stores, new_bucket):
    server = stores.get(getattr(request, "param", "versitygw"))
    with FilterProxy(server) as proxy:
        yield Bucket(zc, proxy, new_bucket(server, FILES))


def reject(operation, rejection, name=""):
    return lambda request: rejection if request.operation == operation and name in request.key else None


# ---------------------------------------------------------------- stores that work


@pytest.mark.sanitized
@pytest.mark.threads
def test_a_sound_store_passes_and_is_written_only_in_one_new_directory(bucket):
    written = bucket.record_writes()
    report = bucket.thorough(*WRITABLE)
    assert report.status == 0 and not report.problems and not report.untested and len(report.passed) == 30
    (prefix, scratch), = {tuple(key.split("/")[:2]) for key in written}
    assert prefix == "team" and scratch.startswith(".zcache-doctor-") and not bucket.leftovers()


def test_without_writable_nothing_is_written_and_writes_are_not_tested(bucket):
    written = bucket.record_writes()
    report = bucket.thorough()
    assert report.status == 0 and not report.problems and report.untested == {"writes"} and not written


@pytest.mark.full_cases("azure")
@pytest.mark.parametrize("kind", READ_ONLY)
def test_each_read_only_type_of_source_passes(zc, work, kind):
    source = Source(kind, f"{work}/store", None)
    try:
        place = source.place()
        place.fill(lambda _: FILES)
        report = thorough(zc, *place.words(), env=place.env())
    finally:
        source.stop()
    assert report.status == 0 and not report.problems and report.untested == {"writes"}


def test_each_source_of_a_cluster_node_is_tested_beside_its_running_mount(zc, work):
    for name in "data", "out":
        os.mkdir(f"{work}/{name}")
    for i in range(3500):  # more than the pages that the check reads
        pathlib.Path(work, "data", str(i)).touch()
    config = pathlib.Path(work, "zcache.conf")
    config.write_text(f"[mount]\nbind = 127.0.0.1:{free_port()}\npeer-port = {free_port()}\n"
                      f"[/data]\nsource = file://{work}/data\n[/out]\nsource = file://{work}/out\nwritable = true\n"
                      "write-timeout = 200s\n")
    mount = zc.mount(["--config", config])
    caches = os.listdir(mount.cache)
    text = zc.ok("doctor", "--thorough", *PATIENT, "--cache-dir", mount.cache, "--config", config).stdout
    assert text.count("passed      paging") == 2 and text.count("passed      create") == 1
    assert os.listdir(mount.cache) == caches and not os.listdir(mount.join("out"))


def test_checks_without_files_are_not_tested(zc, work):
    os.mkdir(f"{work}/empty")
    assert thorough(zc, f"file://{work}/empty").passed == {"sample", "missing names"}


@pytest.mark.needs("root")
def test_an_ordinary_user_without_fuse_gets_a_verdict_on_each_line(open_place):  # noqa: F811
    source = pathlib.Path(open_place.work, "own")
    source.mkdir()
    for path in source, open_place.work:
        os.chown(path, USER, USER)
    hide_fuse = ["unshare", "--mount", "sh", "-c", 'mount -t tmpfs none /dev && exec "$@"', "sh"]
    text = open_place.ok("doctor", "--thorough", *PATIENT, *WRITABLE, "--cache-dir", open_place.work,
                         f"file://{source}", prefix=[*hide_fuse, *AS_USER]).stdout
    lines = [line for line in text.partition("\nwriting\n")[2].splitlines() if line.startswith(" ")]
    assert len(lines) == 30 and all(line.startswith("  passed ") for line in lines), text
    assert "not tested  mounting" in text and not os.listdir(source)


def test_a_directory_that_another_process_has_locked_is_still_writable(zc, work):
    file = pathlib.Path(work, "source", "file")
    file.parent.mkdir()
    file.write_text("old")
    directory = os.open(file.parent, os.O_RDONLY)
    fcntl.flock(directory, fcntl.LOCK_EX)
    pathlib.Path(zc.mount(f"file://{file.parent}", "--writable"), "file").write_text("new")
    os.close(directory)
    assert file.read_text() == "new"


# ---------------------------------------------------------------- defects


def skip_a_page(request):
    if "continuation-token" in request.query:
        request.query["continuation-token"] = "team/train/9"


def repeat_the_first_page(request):
    request.query.pop("continuation-token", None)


def encode_twice(request):
    request.path = request.path.replace("%20", "%2520")


def answer_missing_names_with_a_file(request):
    if "missing" in request.key:
        request.path = request.path.partition("/team/")[0] + "/team/shard"


def serve_ranges_from_the_start(request):
    def respond(status, headers, body, respond=request.respond):
        del request.respond
        respond(status, headers, FILES["team/shard"][:len(body)])

    if request.operation == "GetObject" and request.key == "team/shard":
        request.respond = respond


def drop_conditions(*methods):
    def drop(request):
        if request.command in methods:
            del request.headers["If-Match"], request.headers["If-None-Match"]
    return drop


def store_other_bytes(request):
    if request.operation == "CopyObject" and request.key.endswith("final/index"):
        source = request.headers["x-amz-copy-source"].partition("team/")[0] + "team/shard"
        request.headers.replace_header("x-amz-copy-source", source)
        del request.headers["x-amz-copy-source-if-match"]


@pytest.mark.sanitized
@pytest.mark.parametrize("defect, check", [
    (skip_a_page, "paging"), (repeat_the_first_page, "paging"), (encode_twice, "odd names"),
    (answer_missing_names_with_a_file, "missing names"), (serve_ranges_from_the_start, "ranges")])
def test_a_read_defect_fails_its_check(bucket, defect, check):
    bucket.proxy.filter = defect
    report = bucket.thorough(AWS_MAX_ATTEMPTS="1")
    assert report.status == 1 and report.problems - {"throughput"} == {check}  # which reads every file


# The defect, the checks that fail, and text of the first one.
WRITE_DEFECTS = {
    "no writes": (reject("PutObject", DENIED), ["scratch directory"], "the store denies access"),
    "no parts": (reject("UploadPart", INVALID), ["multipart"], "InvalidRequest"),
    "ignored conditions": (drop_conditions("PUT", "POST"), ["lock race", "log race"], "cannot make a write depend"),
    "refused names": (reject("PutObject", INVALID, "?"), ["punctuation"], "why?#1"),
    "wrong copy": (store_other_bytes, ["directory rename"], "other bytes"),
}


@pytest.mark.sanitized
@pytest.mark.parametrize("name", [pytest.param(name, marks=[] if name.startswith("no ") else [pytest.mark.full])
                                  for name in WRITE_DEFECTS])
def test_a_write_defect_fails_exactly_its_checks_and_leaves_nothing(bucket, name):
    bucket.proxy.filter, checks, text = WRITE_DEFECTS[name]
    report = bucket.thorough(*WRITABLE, "--write-back")  # which must not hide the store's errors
    assert report.status == 1 and report.problems == set(checks) and text in report.checks[checks[0]]["text"]
    assert "ranges" in report.passed and not bucket.leftovers()


def test_nothing_is_written_without_the_permission_to_delete(bucket):
    bucket.proxy.filter = reject("DeleteObject", DENIED)
    report = bucket.thorough(*WRITABLE)
    assert report.problems == {"scratch directory"} and "create" in report.untested and not bucket.leftovers()


def test_a_file_that_cannot_be_deleted_fails_the_cleanup_with_its_directory(bucket):
    keep, stop_early = reject("DeleteObject", DENIED, "/new"), reject("PutObject", DENIED, "/empty")
    bucket.proxy.filter = lambda request: keep(request) or stop_early(request)
    step = bucket.thorough(*WRITABLE).checks["clean-up"]
    key, = (key for key in bucket.leftovers() if not key.endswith("/"))
    assert step["result"] == "failed" and f"s3://{bucket.name}/{os.path.dirname(key)} remains" in step["text"]


@pytest.mark.sanitized
@pytest.mark.parametrize("bucket", ["versitygw-versioned"], indirect=True)
def test_other_versions_survive_a_listing_that_ignores_its_prefix(bucket):
    def ignore_prefix(request):
        if request.operation in ("ListObjectVersions", "ListMultipartUploads"):
            del request.query["prefix"]
        return reject("PutObject", DENIED, "/empty")(request)  # ends the writes early

    bucket.client.put_bucket_versioning(Bucket=bucket.name, VersioningConfiguration={"Status": "Enabled"})
    bucket.client.put_object(Bucket=bucket.name, Key="team/shard", Body=b"second version")
    bucket.client.create_multipart_upload(Bucket=bucket.name, Key="team/unfinished")
    before = bucket.client.list_object_versions(Bucket=bucket.name)
    bucket.proxy.filter = ignore_prefix
    assert "clean-up" in bucket.thorough(*WRITABLE).passed
    after = bucket.client.list_object_versions(Bucket=bucket.name)
    assert after["Versions"] == before["Versions"] and "DeleteMarkers" not in after
    assert bucket.leftovers() == {"team/unfinished"}


@pytest.mark.full
def test_a_store_that_goes_down_ends_the_run_and_its_directory_is_named(bucket):
    def go_down(request):
        if request.key.endswith("/appended"):
            bucket.proxy.filter = lambda request: Rejection(503, "ServiceUnavailable")

    bucket.proxy.filter = go_down
    report = bucket.thorough("--writable", "--read-timeout", "15s")
    scratch, = {key.split("/")[1] for key in bucket.leftovers()}
    assert report.problems >= {"append", "clean-up"} and f"{scratch} remains" in report.checks["clean-up"]["text"]
    assert "used up the time" in report.checks["links"]["text"]


def test_an_unlistable_source_passes_no_check(bucket):
    bucket.proxy.filter = lambda request: DENIED
    report = bucket.thorough(*WRITABLE)
    assert report.status == 1 and set(report.checks) == report.untested > {"create", "lock", "paging"}


def test_the_report_of_a_failure_has_no_credentials(bucket):
    secrets = {"AWS_ACCESS_KEY_ID": "IDENTIFIEROFTHISTEST", "AWS_SECRET_ACCESS_KEY": "the-secret-key",
               "AWS_SESSION_TOKEN": "the-session-token"}
    bucket.proxy.filter = lambda request: DENIED if request.operation in ("PutObject", "GetObject") else None
    report = bucket.thorough(*WRITABLE, **secrets)
    assert report.problems > {"scratch directory", "ranges"} and "****TEST" in report.text
    assert not [secret for secret in (*secrets.values(), "Signature=") if secret in report.text]


# ---------------------------------------------------------------- signals


@contextlib.contextmanager
def interrupted(bucket, operation, sig, *options):
    """Signals the command while the store holds a request. Yields the process, and the event that ends the hold."""
    arrived, released = threading.Event(), threading.Event()

    def hold(request):
        if request.operation == operation:
            arrived.set()
            released.wait()

    zc, bucket.proxy.filter = bucket.zc, hold
    os.mkdir(f"{zc.work}/cache")
    command = ["env", "--default-signal", zc.binary, "doctor", "--json", "--cache-dir", f"{zc.work}/cache", *PATIENT,
               *WRITABLE, *options, bucket.url]
    with subprocess.Popen(command, env=zc.env | bucket.proxy.env(), stdout=subprocess.PIPE, stderr=subprocess.PIPE,
                          text=True) as process:
        try:
            wait_for(arrived.is_set)
            process.send_signal(sig)
            assert "cleaning up" in process.stderr.readline()
            yield process, released
        finally:
            released.set()
            process.kill()


@pytest.mark.parametrize("operation, sig", [("PutObject", signal.SIGHUP), ("CopyObject", signal.SIGINT),
                                            pytest.param("UploadPart", signal.SIGTERM, marks=pytest.mark.full)])
def test_a_signal_skips_the_other_checks_and_leaves_nothing(bucket, operation, sig):
    with interrupted(bucket, operation, sig, "--thorough") as (process, released):
        released.set()
        text = process.communicate()[0]
    report = Report(process.returncode, text)
    assert report.status == -sig and not report.document["ok"] and "lock" in report.untested
    assert "clean-up" in report.passed and not bucket.leftovers() and not os.listdir(f"{bucket.zc.work}/cache")


def test_a_repeated_signal_ends_a_stalled_run_and_names_the_directory(bucket):
    with interrupted(bucket, "CopyObject", signal.SIGINT, "--thorough") as (process, _):
        wait_for(lambda: process.send_signal(signal.SIGINT) or process.poll())
        scratch, = {key.split("/")[1] for key in bucket.leftovers()}
        assert scratch in process.stderr.read()


# ---------------------------------------------------------------- without --thorough


def test_the_plain_command_removes_its_trial_objects_after_a_signal(bucket):
    with interrupted(bucket, "UploadPart", signal.SIGINT) as (process, released):
        released.set()
        process.communicate()
    assert process.returncode == -signal.SIGINT and not bucket.leftovers()


@pytest.mark.parametrize("operation, failed, status", [
    ("CreateMultipartUpload", {"create large", "replace large", "part copy"}, 1),
    ("UploadPart", {"create large", "replace large"}, 1),
    ("CompleteMultipartUpload", {"create large", "replace large"}, 1),
    ("CopyObject", {"copy"}, 0), ("UploadPartCopy", {"part copy"}, 0)])
def test_the_plain_command_reports_every_failed_trial(zc, bucket, operation, failed, status):
    bucket.proxy.filter = reject(operation, INVALID)
    result, steps = doctor(zc, bucket.proxy, bucket.url, "--writable")
    assert result == status and {name for name, s in steps.items() if "InvalidRequest" in s["text"]} == failed
    assert steps["copy source"].get("untested", False) == ("part copy" in failed)


def test_a_condition_that_always_fails_is_not_reported_as_supported(zc, bucket):
    always = Rejection(412, "PreconditionFailed")
    bucket.proxy.filter = lambda request: always if request.command == "PUT" and "If-Match" in request.headers else None
    assert doctor(zc, bucket.proxy, bucket.url, "--writable")[1]["replace"]["result"] == "warning"


def test_the_plain_command_says_that_it_has_not_written_to_a_directory(zc, work):
    os.mkdir(f"{work}/source")
    text = zc.ok("doctor", "--writable", "--cache-dir", f"{work}/cache", f"file://{work}/source", "@plain").stdout
    assert "writes not tested" in " ".join(text.split())
