# SPDX-License-Identifier: Apache-2.0
"""Tests of staged files that no mount has: every command reports them, the reported command uploads them, and a
repeated mount finds them."""

import contextlib
import copy
import fcntl
import json
import os
import re
import signal
import subprocess
from pathlib import Path

import pytest
from support.paths import ROOT
from support.releases import PREVIOUS, release_binary
from support.sources import FileStore, HdfsStore, S3Store
from support.tiers import on
from support.users import AS_USER, USER, open_place  # noqa: F401
from support.zcache import HANG_S, Failed, alive, wait_for

nightly = pytest.mark.nightly
DATA = b"the only copy"


class Job:
    """A bucket behind a fault proxy, and one cache directory for all mounts."""

    def __init__(self, zc, proxy, server, bucket):
        self.zc, self.proxy, self.server, self.bucket = zc, proxy, server, bucket
        self.point, self.cache = zc.place()
        self.source = f"s3://{bucket}/runs"
        self.several = [f"/data=s3://{bucket}/data", f"/out={self.source}"]

    def mount(self, *options, source=None, point=None, zc=None, env=None, **kw):
        env = {**self.server.env(), "AWS_ENDPOINT_URL": self.proxy.url, **(env or {})}
        mount = (zc or self.zc).mount(source or self.source, *options, env=env, point=point or self.point,
                                      cache=self.cache, **kw)
        mount.over = True  # the tests unmount, because Mount.umount expects an empty cache directory
        return mount

    def other_point(self):
        return self.zc.place()[0]

    def strand(self, mount, *names, crash=False, data=DATA):
        """Saves files while the store refuses them, and ends the mount. Returns the messages of the unmount."""
        self.proxy.fault("denied", 1, 0, "PUT")
        for name in names:
            subprocess.run(["tee", mount.join(name)], input=data, capture_output=True, check=False)
        wait_for(lambda: all("error" in file and not file["uploading"] and not file["writing"]
                             for file in self.listing(mount)["files"]))
        if crash:
            wait_for(lambda: sum(b"\nerror " in record.read_bytes() for record in self.records()) == len(names))
            mount.kill()
        result = self.zc.run("umount", mount, env={"ZCACHE_CACHE_DIR": self.cache})
        assert result.returncode == (0 if crash else 1), result.stderr
        self.proxy.clear()
        return result.stderr

    def records(self):
        return list(Path(self.cache).glob("*.staged/*.rec"))

    def directory(self):
        [directory] = {record.parent for record in self.records()}
        return directory

    def listing(self, *words):
        return json.loads(self.zc.ok("staged", "list", "--json", *words).stdout)

    def shell_env(self):
        return {**self.zc.env, "PATH": os.path.dirname(self.zc.binary) + ":" + os.environ["PATH"]}

    def paste(self, text, *more, env=None):
        """Runs the one upload command in the text through a shell that has the credentials, but not the endpoint."""
        [command] = [line for line in text.splitlines() if line.lstrip().startswith("zcache staged retry ")]
        keys = {name: value for name, value in self.server.env().items() if "ENDPOINT" not in name}
        return subprocess.run(["bash", "-c", " ".join([command, *more])], capture_output=True, text=True, check=False,
                              env={**self.shell_env(), **(keys if env is None else env)})

    def stored(self):
        client = self.server.client()
        entries = client.list_objects_v2(Bucket=self.bucket, Prefix="runs/").get("Contents", [])
        keys = [entry["Key"] for entry in entries]
        return {key[len("runs/"):]: client.get_object(Bucket=self.bucket, Key=key)["Body"].read() for key in keys}

    def profile(self, name):
        """Returns an environment whose only credentials are in this profile."""
        keys, path = self.server.env(), Path(self.zc.work, "credentials")
        path.write_text(f"[{name}]\naws_access_key_id = {keys['AWS_ACCESS_KEY_ID']}\n"
                        f"aws_secret_access_key = {keys['AWS_SECRET_ACCESS_KEY']}\n")
        return {"AWS_SHARED_CREDENTIALS_FILE": str(path), "AWS_ACCESS_KEY_ID": "", "AWS_SECRET_ACCESS_KEY": ""}

    def forget_origin(self):
        """Makes the staging directory look like that of an earlier release."""
        for name in os.listxattr(self.directory()):
            if name.startswith("user.zcache."):
                os.removexattr(self.directory(), name)


@pytest.fixture
def job(zc, proxy, new_bucket):
    return Job(zc, *proxy, new_bucket(proxy[1], {"data/sample": b"x"}))


def succeeds(result):
    assert result.returncode == 0, result.stdout + result.stderr
    return result


# ---------------------------------------------------------------- reports

def with_other_sources(job):
    job.strand(job.mount("--writable=/out", "--write-back", source=job.several), "out/final.pt")
    return job.source, job.other_point(), ["--writable"]


def at_another_point(job):
    job.strand(job.mount("--writable=/out", source=job.several), "out/final.pt")
    return job.several, job.other_point(), ["--writable=/out"]


def read_only(job):
    job.strand(job.mount("--writable"), "final.pt")
    return job.source, job.point, []


def after_a_crash(job):
    job.strand(job.mount("--writable", "--write-back"), "final.pt", crash=True)
    return f"s3://{job.bucket}/data", job.point, []


def in_another_scope(job):
    job.strand(job.mount("--writable", "--write-back", "--cache-scope", "team"), "final.pt")
    return job.source, job.point, ["--writable"]


def in_another_instance(job):
    first = job.mount("--writable", point=job.other_point())
    job.strand(job.mount("--writable", "--write-back"), "final.pt")
    job.zc.ok("umount", first)
    return job.source, first.path, ["--writable"]


def of_an_added_source(job):
    mount = job.mount("--writable", "--write-back", source=job.several[:1])
    job.zc.ok("source", "add", mount, job.several[1])
    job.strand(mount, "out/final.pt")
    return job.source, job.point, ["--writable"]


@pytest.mark.parametrize("leave", [
    with_other_sources, read_only,
    *(pytest.param(leave, marks=nightly)
      for leave in (at_another_point, after_a_crash, in_another_scope, in_another_instance, of_an_added_source))])
def test_every_command_reports_the_file_and_a_command_that_uploads_it(job, leave):
    zc = job.zc
    source, point, options = leave(job)
    words = [source] if isinstance(source, str) else source
    mounted = zc.ok("mount", "--cache-dir", job.cache, "--log-directory", zc.logs, *options, *words, point,
                    env={**job.server.env(), "AWS_ENDPOINT_URL": job.proxy.url})
    try:
        listed = zc.ok("staged", "list", point)
        assert "has all files" not in listed.stdout and "final.pt" not in listed.stdout
        zc.fails("staged", "list", "--check", point, status=1, words="does not have 1 staged file")
        for command in (["staged", "list", "--json", point], ["status", "--json", point]):
            [unmounted] = json.loads(zc.ok(*command).stdout)["unmounted"]
            assert [file["path"] for file in unmounted["files"]] == ["final.pt"]
        assert job.listing(point)["files"] == []
        stop_hook = ["sh", f"{ROOT}/deploy/kubernetes/stop.sh", point]  # must not wait for the other instance
        subprocess.run(stop_hook, env=job.shell_env(), check=True, timeout=HANG_S)
        reports = [mounted.stderr, listed.stderr, zc.ok("status", point).stderr, zc.run("status").stdout,
                   zc.ok("cache", "list", "--cache-dir", job.cache).stdout, zc.ok("staged", "list").stdout]
    finally:
        unmounted = zc.ok("umount", point)
    for report in [*reports, unmounted.stderr]:
        assert "final.pt" in report and job.source in report and f"zcache staged retry {job.directory()}" in report
    assert job.stored() == {}
    succeeds(job.paste(unmounted.stderr))
    assert job.stored() == {"final.pt": DATA} and os.listdir(job.cache) == []
    assert "has all files" in zc.ok("staged", "list", "--check", "--cache-dir", job.cache).stdout


def test_the_file_is_reported_while_the_next_mount_removes_the_crashed_ones_cache(job):
    source, point, _ = after_a_crash(job)
    pause = Path(job.zc.work, job.directory().name)  # holds the removal, which has locked that cache
    pause.touch()
    mount = job.mount(source=source, env={"LD_PRELOAD": job.zc.preload("pause_at"), "ZC_PAUSE_AT": job.zc.work})
    try:
        wait_for(lambda: pause.stat().st_size)
        report = job.zc.ok("staged", "list", point).stderr
    finally:
        pause.unlink()
        job.zc.ok("umount", mount)
    assert "final.pt" in report and f"zcache staged retry {job.directory()}" in report


def test_the_list_without_a_mount_point_checks_mounted_and_unmounted_files(job):
    check = ["staged", "list", "--check", "--cache-dir", job.cache]
    mount = job.mount("--writable")
    job.zc.ok(*check)
    with open(mount.join("open"), "wb", 0) as file:
        file.write(DATA)
        assert "open (open)" in job.zc.fails(*check, status=1).stdout
        assert [(f["path"], f["mountpoint"]) for f in job.listing("--cache-dir", job.cache)["files"]] == [
            ("open", mount.path)]
    job.strand(mount, "final.pt")
    variable = {"ZCACHE_CACHE_DIR": job.cache}
    assert "final.pt" in job.zc.fails("staged", "list", "--check", env=variable, status=1).stdout
    assert "final.pt" in job.zc.ok("staged", "list", env=variable).stdout
    assert len(json.loads(job.zc.ok("cache", "list", "--json", env=variable).stdout)["unsent"]) == 1

    [record] = job.records()
    record.write_text("zcache-staged 99\n")
    unreadable = job.zc.fails(*check, status=1).stdout
    assert "1 file in" in unreadable and "has all files" not in unreadable


@nightly
def test_the_check_fails_if_a_daemon_cannot_be_asked(job):
    mount = job.mount("--writable")
    os.kill(mount.pid, signal.SIGSTOP)
    try:
        wait_for(lambda: Path(f"/proc/{mount.pid}/stat").read_text().rsplit(") ", 1)[1].startswith("T"))
        result = job.zc.fails("staged", "list", "--check", "--cache-dir", job.cache, words="in use by", status=1)
        assert "has all files" not in result.stdout
    finally:
        os.kill(mount.pid, signal.SIGCONT)
        job.zc.ok("umount", mount)


@pytest.mark.parametrize("name", ["it's $(a) `b` *", pytest.param("line\nbreak \x1b[2J\\ '", marks=nightly)])
def test_special_characters_in_names_are_escaped_in_reports_and_commands(job, name):
    job.cache = os.path.join(job.zc.work, name)
    mount = job.mount("--writable")
    job.proxy.fault("denied", 1, 0, "PUT")
    with pytest.raises(OSError):
        Path(mount, "a\r\n\t\x9b2Jé").write_bytes(DATA)
    wait_for(lambda: not mount.status()["stage"]["writing"])
    listed = job.zc.ok("staged", "list", mount)
    assert listed.stdout.count("\n") == 1 and r"a\x0d\x0a\x09\xc2\x9b2Jé" in listed.stdout
    assert f"zcache staged retry {mount}\n" in listed.stderr
    job.strand(mount)
    report = job.zc.ok("staged", "list", "--cache-dir", job.cache).stdout
    assert not set(report + listed.stdout) & set("\r\x1b\x9b")
    succeeds(job.paste(report))
    assert list(job.stored().values()) == [DATA] and job.records() == []


@nightly
def test_users_see_and_upload_only_their_own_files(job, open_place):  # noqa: F811
    job.cache = os.path.join(open_place.work, "shared")
    os.mkdir(job.cache)
    os.chmod(job.cache, 0o1777)
    job.strand(job.mount("--writable", "--write-back"), "final.pt")
    for command in (["staged", "list", "--check"], ["cache", "list"]):
        result = open_place.ok(*command, "--cache-dir", job.cache, prefix=AS_USER)
        assert "final.pt" not in result.stdout + result.stderr

    directory = job.directory()
    os.chown(directory, USER, USER)
    unrelated = job.mount(source=f"s3://{job.bucket}/data")
    assert job.zc.ok("umount", unrelated).stderr == ""
    assert f"as user {USER}" in job.zc.fails("staged", "list", "--check", "--cache-dir", job.cache, status=1).stdout
    job.zc.fails("staged", "retry", directory, env=job.server.env(), words=f"belongs to user {USER}", status=1)
    assert job.stored() == {}


# ---------------------------------------------------------------- the upload without a mount

@pytest.mark.parametrize("several", [False, pytest.param(True, marks=nightly)])
def test_the_upload_has_the_options_of_the_mount_and_no_secret_is_recorded(job, several):
    env = job.profile("ml")
    source, name = (job.several, "out/final.pt") if several else (job.source, "final.pt")
    report = job.strand(job.mount("--writable", "--profile", "ml", source=source, env=env), name)
    directory = job.directory()
    recorded = [os.getxattr(directory, attribute) for attribute in os.listxattr(directory)]
    recorded += [job.records()[0].read_bytes(), report.encode()]
    assert not any(job.server.env()["AWS_SECRET_ACCESS_KEY"].encode() in text for text in recorded)
    refused = job.paste(report)  # other credentials do not stand in for the profile
    assert refused.returncode == 1 and "ml" in refused.stderr and job.stored() == {}
    succeeds(job.paste(report, env=env))
    assert job.stored() == {"final.pt": DATA}


@nightly
@pytest.mark.parametrize("several", [False, True])
def test_files_without_a_recorded_origin_can_be_uploaded(job, several):
    """Records name the credential options of a source below the root. For the root, the user adds them."""
    env = job.profile("ml")
    source, name = (job.several, "out/final.pt") if several else (job.source, "final.pt")
    job.strand(job.mount("--writable", "--write-back", "--profile", "ml", source=source, env=env), name)
    job.forget_origin()
    report = job.zc.ok("staged", "list", "--cache-dir", job.cache).stdout
    assert "options of the mount are not recorded" in report
    if not several:
        assert job.paste(report, env=env).returncode == 1
    succeeds(job.paste(report, *([] if several else ["-o profile=ml"]), env=env))
    assert job.stored() == {"final.pt": DATA}


@nightly
def test_a_tenants_files_are_not_uploaded_with_the_default_credentials(job):
    report = job.strand(job.mount("--writable", "--write-back", "--cache-scope", "tenant"), "final.pt")
    job.forget_origin()
    refused = job.paste(report)
    assert refused.returncode == 1 and "name them with -o" in refused.stderr and job.stored() == {}


@nightly
def test_the_reported_command_replaces_no_file_with_a_fragment_or_an_older_save(job):
    mount = job.mount("--writable", "--write-back")
    job.server.client().put_object(Bucket=job.bucket, Key="runs/last.pt", Body=b"good")
    job.proxy.fault("denied", 1, 0, "PUT")
    for name in ("final.pt", "best.pt"):
        Path(mount, name).write_bytes(DATA)
    fragment = os.open(mount.join("last.pt"), os.O_WRONLY | os.O_TRUNC)
    os.write(fragment, b"\0half")
    wait_for(lambda: len(job.records()) == 3)
    mount.kill()
    with pytest.raises(OSError):
        os.close(fragment)
    report = job.zc.ok("umount", mount, env={"ZCACHE_CACHE_DIR": job.cache}).stderr
    job.proxy.clear()
    job.server.client().put_object(Bucket=job.bucket, Key="runs/best.pt", Body=b"newer")

    assert "1 file is incomplete" in report
    result = job.paste(report)
    assert result.returncode == 1 and "best.pt" in result.stderr
    assert job.stored() == {"final.pt": DATA, "last.pt": b"good", "best.pt": b"newer"}

    directory, saved = job.directory(), Path(job.zc.work, "saved")
    ids = {file["path"]: file["id"] for file in job.listing(directory)["unmounted"][0]["files"]}
    job.zc.ok("staged", "save", directory, ids["last.pt"], saved)
    assert saved.read_bytes() == b"\0half"
    job.zc.ok("staged", "drop", directory, ids["last.pt"])
    job.zc.fails("staged", "retry", directory, ids["last.pt"], words="no staged file has the id", status=1)
    assert "zcache staged retry" not in result.stderr
    assert "overwrote 'best.pt'" in succeeds(job.paste(report, ids["best.pt"])).stderr
    assert job.stored() == {"final.pt": DATA, "last.pt": b"good", "best.pt": DATA} and job.records() == []


@nightly
def test_the_upload_needs_an_instance_without_a_writer(job):
    report = job.strand(job.mount("--writable", keep=True), "final.pt")
    writer = job.mount("--writable")
    refused = job.paste(report)
    assert refused.returncode == 1 and "in use by a mount" in refused.stderr
    job.zc.fails("umount", writer, status=1)
    reader = job.mount()
    kept = reader.status()["cache"]["dir"]
    succeeds(job.paste(report))
    job.zc.ok("umount", reader)
    assert job.stored() == {"final.pt": DATA} and os.listdir(job.cache) == [os.path.basename(kept)]


@pytest.fixture(params=["file", "versitygw", on("webhdfs")])
def store(request, work):
    if request.param == "webhdfs":
        return HdfsStore(request.getfixturevalue("hdfs_cluster"), "/" + os.path.basename(work))
    folder = os.path.join(work, "store")
    store = FileStore(folder) if request.param == "file" else S3Store(request.param, folder)
    request.addfinalizer(store.stop)
    return store


@nightly
def test_each_type_of_source_is_found_from_its_record(zc, store):
    place = "runs at http 100%41"
    mount = zc.mount(store.url(place), "--writable", env=store.env)
    point, cache = mount.path, mount.cache
    descriptor = os.open(mount.join("f"), os.O_WRONLY | os.O_CREAT)
    os.write(descriptor, b"\0" + DATA)
    [record] = wait_for(lambda: list(Path(cache).glob("*.staged/*.rec")))
    mount.kill()
    with pytest.raises(OSError):
        os.close(descriptor)
    zc.ok("umount", point)
    zc.fails("staged", "retry", record.parent, words="incomplete", status=1)
    zc.ok("staged", "retry", f"{record.parent}/", record.stem, env=store.env)
    assert store.get(f"{place}/f") == b"\0" + DATA


@pytest.mark.full
def test_the_files_of_a_cloud_source_are_uploaded_without_a_mount(zc, cloud):
    mount = cloud.mount("--writable", "--write-back")
    cloud.rule = lambda request: cloud.error(403, "Denied") if request.command in ("PUT", "POST") else None
    Path(mount, "final.pt").write_bytes(DATA)
    zc.fails("umount", mount, status=1)
    mount.over, cloud.rule = True, lambda _: None
    [directory] = Path(mount.cache).glob("*.staged")
    zc.ok("staged", "retry", directory, env=cloud.env)
    assert cloud.bucket.get("final.pt") == DATA


# ---------------------------------------------------------------- older and unfinished saves

def test_the_reported_command_uploads_the_newest_failed_save(job):
    names = ["a.pt", "b.pt", "c.pt"]
    for data in (b"first", b"second", b"third"):
        report = job.strand(job.mount("--writable"), *names, data=data)
    result = succeeds(job.paste(report))
    assert job.stored() == dict.fromkeys(names, b"third")
    assert "6 files are possibly" in result.stderr and "zcache staged retry" not in result.stderr


@nightly
def test_named_files_are_uploaded_oldest_first(job):
    ids = []
    for data in (b"first", b"second", b"third"):
        job.strand(job.mount("--writable"), "last.pt", data=data)
        ids += [record.stem for record in job.records() if record.stem not in ids]
    job.zc.ok("staged", "retry", job.directory(), *reversed(ids), env=job.server.env())
    assert job.stored() == {"last.pt": b"third"} and job.records() == []


@nightly
@pytest.mark.parametrize("by", ["mount", "machine"])
def test_a_failed_save_does_not_replace_a_later_one(job, by):
    report = job.strand(job.mount("--writable"), "last.pt")
    if by == "mount":
        mount = job.mount("--writable")
        Path(mount, "last.pt").write_bytes(b"later")
        assert "zcache staged retry" not in job.zc.fails("umount", mount, words="older than another save").stderr
    else:
        job.server.client().put_object(Bucket=job.bucket, Key="runs/last.pt", Body=b"later")
    result = job.paste(report)
    assert result.returncode == 1 and "zcache staged retry" not in result.stderr
    assert job.stored() == {"last.pt": b"later"} and len(job.records()) == 1


@nightly
@pytest.mark.parametrize("then", ["waits", "appends", "reopens", "closes"])
def test_a_refused_file_is_uploaded_only_if_its_writer_has_closed_it(job, then):
    job.server.client().put_object(Bucket=job.bucket, Key="runs/last.pt", Body=b"good")
    mount = job.mount("--writable")
    job.proxy.fault("denied", 1, 0, "PUT")
    file = open(mount.join("last.pt"), "wb", 0)
    file.write(b"\0half")
    with pytest.raises(OSError):
        os.fsync(file.fileno())
    wait_for(lambda: any(b"\nerror " in record.read_bytes() for record in job.records()))
    if then in ("reopens", "closes"):
        with pytest.raises(OSError):
            file.close()
        wait_for(lambda: b"\nsealed " in job.records()[0].read_bytes())
    if then == "reopens":
        file = open(mount.join("last.pt"), "ab", 0)
    if then in ("appends", "reopens"):
        file.write(b"\0more")
    mount.kill()
    with contextlib.suppress(OSError):
        file.close()
    report = job.zc.ok("umount", mount, env={"ZCACHE_CACHE_DIR": job.cache}).stderr
    job.proxy.clear()
    assert ("zcache staged retry" in report) == (then == "closes")
    result = job.zc.run("staged", "retry", job.directory(), env=job.server.env())
    assert (result.returncode, job.stored()["last.pt"]) == ((0, b"\0half") if then == "closes" else (1, b"good"))


@nightly
def test_the_previous_release_reads_the_record_of_a_failed_save(job):
    old = copy.copy(job.zc)
    old.binary = release_binary(PREVIOUS)
    job.strand(job.mount("--writable"), "final.pt")
    mount = job.mount("--writable", zc=old)
    [file] = job.listing(mount)["files"]
    assert job.stored() == {}
    old.ok("staged", "retry", mount, file["id"])
    old.ok("umount", mount)
    assert job.stored() == {"final.pt": DATA}


@nightly
def test_the_upload_fails_if_a_file_has_lost_its_parts(job):
    mount = job.mount("--writable", "--write-back", "--write-timeout", "2s", size="64MiB")
    job.proxy.fault("denied", 1, 0, "PUT /" + job.bucket + "/runs/small")
    Path(mount, "small").write_bytes(DATA)
    file = open(mount.join("large"), "wb", 0)
    for _ in range(100):
        file.write(bytes(1 << 20))
    wait_for(lambda: any(re.search(rb"\naway \S*u", record.read_bytes()) for record in job.records()))
    mount.kill()
    with contextlib.suppress(OSError):
        file.close()
    report = job.zc.ok("umount", mount, env={"ZCACHE_CACHE_DIR": job.cache}).stderr
    job.proxy.clear()
    result = job.paste(report)
    assert result.returncode == 1 and "'large' was discarded" in result.stderr
    assert "1 file is lost" in report and "uploads 1 file," in report and job.stored() == {"small": DATA}


# ---------------------------------------------------------------- the origin of inherited files

@nightly
@pytest.mark.parametrize("second", ["idle", "fails", "crashes"])
def test_a_mount_with_other_options_does_not_relabel_inherited_files(job, second):
    env = job.profile("ml")
    job.strand(job.mount("--writable", "--profile", "ml", env=env), "final.pt")
    other = job.mount("--writable", point=job.other_point())
    if second == "crashes":
        other.kill()
        report = job.zc.ok("umount", other, env={"ZCACHE_CACHE_DIR": job.cache}).stderr
    else:
        report = job.strand(other, *["other.pt"] * (second == "fails"))
    assert (f"a mount at {job.point} has" if second == "idle" else "a mount has") in report
    assert job.paste(report).returncode == 1 and job.stored() == {}  # the default credentials would work
    if second == "idle":
        succeeds(job.paste(report, env=env))
    else:
        assert "different options" in report
        succeeds(job.paste(report, "-o writable"))
    assert job.stored()["final.pt"] == DATA and job.records() == []


# ---------------------------------------------------------------- the check

def test_the_check_names_the_cache_directories_and_refuses_wrong_ones(job):
    job.strand(job.mount("--writable"), "final.pt")
    for wrong in (job.cache + "x", job.directory()):
        assert job.zc.fails("staged", "list", "--check", "--cache-dir", wrong, words="--cache-dir").stdout == ""
    verdict = job.zc.ok("staged", "list", "--check", "--cache-dir", job.zc.logs).stdout
    assert f"with the cache directory {job.zc.logs}; no other" in verdict


@nightly
@pytest.mark.parametrize("finish", ["retry", "mount", "taken"])
def test_an_interrupted_rename_is_reported_and_finished(job, finish):
    client = job.server.client()
    for name in "ab":
        client.put_object(Bucket=job.bucket, Key=f"runs/old/{name}", Body=DATA)
    first = job.mount("--writable", point=job.other_point())
    mount = job.mount("--writable")
    job.proxy.fault("held", 1, 0, f"PUT /{job.bucket}/runs/new/" + ("" if finish == "taken" else "b"))
    with subprocess.Popen(["mv", mount.join("old"), mount.join("new")], stderr=subprocess.DEVNULL):
        wait_for(lambda: job.proxy.stats()["faults"])
        mount.kill()
    job.zc.ok("umount", mount)
    job.zc.ok("umount", first)
    job.proxy.clear()
    check = ["staged", "list", "--check", "--cache-dir", job.cache]
    report = job.zc.fails(*check, words="rename", status=1).stdout
    assert "directory old to new is unfinished" in report and "has all files" not in report
    if finish == "taken":
        client.put_object(Bucket=job.bucket, Key="runs/new/c", Body=DATA)
        assert job.paste(report).returncode == 1 and set(job.stored()) == {"old/a", "old/b", "new/c"}
        return
    succeeds(job.paste(report) if finish == "retry" else job.zc.run("umount", job.mount("--writable")))
    assert {name: data for name, data in job.stored().items() if name != "new/"} == {"new/a": DATA, "new/b": DATA}
    job.zc.ok(*check)


@nightly
def test_the_check_of_a_mount_ignores_another_running_mount(job):
    mount, other = job.mount("--writable"), job.mount("--writable", point=job.other_point())
    with open(other.join("open"), "wb", 0) as file:
        file.write(DATA)
        wait_for(job.records)
        job.zc.ok("staged", "list", "--check", mount)
    job.zc.ok("umount", mount, other)


@nightly
def test_a_mount_reports_that_an_upload_command_has_its_cache(job):
    job.strand(job.mount("--writable", "--write-back", keep=True), "final.pt")
    faults = job.proxy.stats()["faults"]
    job.proxy.fault("held", 1, 0, "PUT")
    env = {**job.server.env(), "AWS_ENDPOINT_URL": job.proxy.url}
    with subprocess.Popen([job.zc.binary, "staged", "retry", job.directory()], env={**job.zc.env, **env}) as upload:
        try:
            wait_for(lambda: job.proxy.stats()["faults"] > faults)
            mounted = job.zc.ok("mount", "--cache-dir", job.cache, "--log-directory", job.zc.logs, "--writable",
                                "--keep-cache", job.source, job.point, env=env)
            check = job.zc.run("staged", "list", "--check", job.point)
            job.zc.ok("umount", job.point)
        finally:
            job.proxy.clear()
    assert "a 'zcache staged' command has the cache" in mounted.stderr and "process" not in mounted.stderr
    assert not any("has not released it" in log.read_text() for log in Path(job.zc.logs).iterdir())
    assert check.returncode == 1 and "has all files" not in check.stdout
    assert upload.returncode == 0 and job.stored() == {"final.pt": DATA}


# ---------------------------------------------------------------- repeating a mount

def test_a_repeated_mount_finds_the_files_of_its_second_instance(job):
    in_another_instance(job)
    assert job.directory().name.endswith("-2.staged")
    job.zc.ok("umount", job.mount("--writable", "--write-back"))
    assert job.stored() == {"final.pt": DATA} and os.listdir(job.cache) == []


@nightly
@pytest.mark.parametrize("options", [[], ["--write-back"]])
def test_a_mount_only_reports_another_instance_of_an_unknown_mount_point(job, options):
    first = job.mount("--writable", point=job.other_point())
    job.strand(job.mount("--writable", *options), "final.pt")
    job.zc.ok("umount", first)
    job.forget_origin()
    report = job.zc.ok("umount", job.mount("--writable", point=first.path)).stderr
    assert job.stored() == {}
    succeeds(job.paste(report))
    assert job.stored() == {"final.pt": DATA}


@nightly
def test_a_repeated_mount_finds_its_files_behind_a_read_only_mount(job):
    job.strand(job.mount("--writable", "--write-back"), "final.pt")
    reader = job.mount(point=job.other_point())
    job.zc.ok("umount", job.mount("--writable", "--write-back"))
    job.zc.ok("umount", reader)
    assert job.stored() == {"final.pt": DATA} and os.listdir(job.cache) == []


@nightly
def test_two_mounts_that_return_in_the_other_order_get_their_own_files(job):
    points = {"a": job.point, "b": job.other_point()}
    for name, mount in [(name, job.mount("--writable", point=point)) for name, point in points.items()]:
        job.strand(mount, name)
    mounts = {name: job.mount("--writable", point=points[name]) for name in "ba"}
    for name, mount in mounts.items():
        [file] = job.listing(mount)["files"]
        assert file["path"] == name
        job.zc.ok("staged", "retry", mount, file["id"])
        job.zc.ok("umount", mount)
    assert job.stored() == {"a": DATA, "b": DATA}


@nightly
def test_a_mount_does_not_share_its_files_with_a_running_upload(job):
    job.strand(job.mount("--writable"), "final.pt")
    lock = os.open(job.directory(), os.O_RDONLY)
    try:
        fcntl.flock(lock, fcntl.LOCK_EX)  # as the upload does beside a read-only mount
        with pytest.raises(Failed, match="mount again when it has finished"):
            job.mount("--writable")
    finally:
        os.close(lock)
    assert len(job.records()) == 1


@nightly
def test_a_daemon_in_the_foreground_reports_unsent_files(job):
    job.strand(job.mount("--writable"), "final.pt")
    mount = job.mount(foreground=True)
    wait_for(lambda: "zcache staged retry" in Path(job.zc.logs, "foreground").read_text())
    job.zc.ok("umount", mount)
    assert mount.process.wait() == 0 and not alive(mount.pid)


@pytest.mark.parametrize("words", [["retry", "--check", "/m", "1"], ["list", "--cache-dir", "/c", "/m"],
                                   ["retry", "-o", "profile=a", "/m", "1"], ["drop", "/c/0.staged"]])
def test_arguments_without_effect_are_refused(zc, words):
    zc.fails("staged", *words, status=2)
