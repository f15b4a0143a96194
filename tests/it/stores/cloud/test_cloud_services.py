# SPDX-License-Identifier: Apache-2.0
"""Behaviors of Google Cloud Storage and Azure that their emulators lack: hierarchical namespaces, retention, rate
limits and transcoding. Where no source says what a service does, each possible response is a case."""

import errno
import gzip
import os
import pathlib
import shutil
import subprocess

import pytest
from servers.cloud_rules import azure_error, google_error, written_key
from support.cloud_logins import on_azure, on_gcs
from support.clouds import errno_of, is_download, is_listing, strict_cloud  # noqa: F401
from support.data import MIB, make_bytes
from support.doctor import WRITABLE, thorough
from support.gateway import Gateway
from support.race_checks import drop_kept
from support.zcache import wait_for

pytestmark = [pytest.mark.sanitized, pytest.mark.worker("clouds")]
LARGE = make_bytes(17 * MIB, 1)  # two parts
ZIPPED = gzip.compress(b"sample\n" * 100)


def mount(cloud, *options):
    return pathlib.Path(cloud.mount("--writable", "--metadata-ttl", "minimal", *options))


def seed(cloud, files):
    """Gives the bucket a hierarchical namespace with these files."""
    cloud.enforce_rules(folders=True)
    cloud.service.add_parents(cloud.bucket.name, list(files))
    cloud.bucket.put(files)


# ------------------------------------------------------------------ Azure's hierarchical namespace

FILE_LISTINGS = [None, (400, "InvalidQueryParameterValue"), (404, "PathNotFound"), (409, "PathConflict"),
                 (500, "InternalError")]


@on_azure
@pytest.mark.parametrize("error", FILE_LISTINGS, ids=lambda error: error[1] if error else "itself")
def test_a_file_is_no_directory_whatever_the_listing_below_it_returns(strict, error):
    files = {"d/sample": b"pixels", "d/empty": b""}
    seed(strict, files)
    strict.service.file_listing_error = error
    top = mount(strict)
    # Without the listing of its directory, only the requests for its own name can show a file.
    denied = strict.error(403, "AuthorizationPermissionMismatch")
    strict.rule = lambda r: denied if r.query.get("prefix") == "d/" and r.query.get("maxresults") != "1" else None
    assert {name: (top / name).read_bytes() for name in files} == files
    strict.rule = lambda _: None
    os.rename(top / "d/sample", top / "d/renamed")
    assert sorted(os.listdir(top / "d")) == ["empty", "renamed"]


@on_azure
@pytest.mark.parametrize("error", [None, (409, "PathConflict")], ids=["itself", "error"])
def test_a_file_cannot_be_mounted(strict, error):
    seed(strict, {"f": b"data"})
    strict.service.file_listing_error = error
    strict.refuses("is an object", source=strict.bucket.url + "/f")


def test_a_throttled_listing_does_not_uncover_the_file_behind_a_directory(strict):
    strict.bucket.put({"d": b"hidden", "d/f": b"data"})
    top, faults = mount(strict), [strict.error(503, "ServerBusy")]
    strict.rule = lambda r: faults.pop() if faults and is_listing(r) and r.query.get("prefix") == "d/" else None
    assert (top / "d").is_dir() and not faults


@on_azure
@pytest.mark.parametrize("code", ["OperationNotAllowedInCurrentState", "BlobAlreadyExists", "DirectoryIsNotEmpty",
                                  "PathConflict", "SomeFutureCode"])
def test_any_refusal_to_overwrite_a_directory_means_that_it_exists(strict, code):
    seed(strict, {"saving/model": b"weights"})
    strict.service.overwrite_error = code
    top = mount(strict, "--metadata-ttl", "1h")
    os.rename(top / "saving", top / "step")
    assert os.listdir(top) == ["step"]
    strict.service.add_parents(strict.bucket.name, ["theirs/", "taken/"])
    assert errno_of(os.mkdir, top / "theirs") == errno_of(open, top / "taken", "x") == errno.EEXIST
    assert strict.bucket.contents() == {"step/": b"", "step/model": b"weights", "theirs/": b"", "taken/": b""}


@on_azure
def test_a_refusal_to_overwrite_gives_eio_if_no_directory_exists(zc, strict):
    seed(strict, {})
    strict.rule = lambda r: azure_error(409, "OperationNotAllowedInCurrentState") if written_key(r) else None
    assert errno_of(os.mkdir, mount(strict) / "d") == errno.EIO
    assert "OperationNotAllowedInCurrentState" in zc.log_tail()


def abandon_block(cloud, key):
    cloud.emulator.sdk("put_block", cloud.bucket.name, key, "0" * 16)
    cloud.service.blocks[f"/testaccount/{cloud.bucket.name}/{key}"].add("abandoned")


@on_azure
@pytest.mark.parametrize("occupy", [True, False], ids=["occupy", "ignored"])
def test_rmdir_and_rename_neither_publish_nor_discard_an_unfinished_upload(strict, zc, occupy):
    seed(strict, {"removed/f": b"data", "renamed/f": b"data"})
    strict.service.blocks_occupy_directories = occupy
    unfinished, written = ["removed/shard-0", "removed/shard-1", "renamed/shard-0"], []
    for key in unfinished:
        abandon_block(strict, key)
    strict.rule = lambda request: written.append(written_key(request))
    top = mount(strict)
    if occupy:
        assert errno_of(shutil.rmtree, top / "removed") == errno.ENOTEMPTY
    else:
        shutil.rmtree(top / "removed")
    assert ("may be unfinished" in zc.log_tail()) == occupy
    os.rename(top / "renamed", top / "final")
    assert [key for key in strict.bucket.contents() if not key.endswith("/")] == ["final/f"]
    assert not set(written) & set(unfinished)


# ------------------------------------------------------------------ Google's hierarchical namespace


@on_gcs
@pytest.mark.parametrize("denied", [False, True], ids=["granted", "denied"])
def test_folders_are_renamed_with_and_without_the_right_to_list_them(strict, denied):
    seed(strict, {"d/b/f": b"data", "d/g": b"data"})
    strict.service.add_parents(strict.bucket.name, ["d/a/x/", "d/c/", "empty/"])
    strict.service.denies_folder_listings = denied
    top = mount(strict)
    os.rename(top / "d", top / "e")
    os.rename(top / "empty", top / "moved")
    assert strict.service.folders == {"e/", "e/a/", "e/a/x/", "e/b/", "e/c/", "moved/"}
    assert strict.bucket.get("e/b/f") == strict.bucket.get("e/g") == b"data"


# ------------------------------------------------------------------ retention


@pytest.mark.parametrize("command", ["cp -r {0}/model .", "cp -a {0}/model .", "tar -C {0} -c model | tar -x"],
                         ids=["cp", "cp-a", "tar"])
def test_write_back_copies_whole_files_under_retention(strict, work, command):
    files = {"model/config.json": b"{}", "model/empty": b"", "model/weights": LARGE}
    os.mkdir(f"{work}/model")
    for name, data in files.items():
        pathlib.Path(work, name).write_bytes(data)
    strict.service.retains = True
    m = strict.mount("--writable", "--write-back")
    subprocess.run(command.format(work), shell=True, cwd=m.path, check=True)
    assert m.umount().returncode == 0
    # Google retains the temporary objects too.
    stored = {key: data for key, data in strict.bucket.contents().items() if not key.endswith(".zcache-part")}
    assert stored == {"model/": b"", **files}


def test_the_first_refusal_under_retention_names_write_back(zc, strict):
    strict.service.retains = True
    m = strict.mount("--writable")
    assert subprocess.run(["cp", __file__, m.join("f")], check=False).returncode == 1
    assert "mount with --write-back" in zc.log_tail() and "another name" not in zc.log_tail()
    assert strict.bucket.contents() == {"f": b""}  # O_EXCL has created it, because it may be a lock file
    drop_kept(zc, m)


@pytest.mark.parametrize("options", [(), ("--write-back",)], ids=["default", "write-back"])
def test_doctor_detects_retention_and_writes_little(zc, strict, options):
    strict.service.retains = True
    report = thorough(zc, strict.bucket.url, *WRITABLE, *options, env=strict.env)
    assert report.problems == {"create", "clean-up"} and "--write-back" in report.checks["create"]["fix"]
    assert "retention policy" in report.checks["create"]["text"]
    assert sum(map(len, strict.bucket.contents().values())) < 100


@on_gcs
@pytest.mark.parametrize("refuses", [False, True], ids=["keeps-parts", "refuses"])
@pytest.mark.parametrize("parts", [2, 34])
def test_parts_are_composed_under_retention(zc, strict, refuses, parts):
    strict.service.retains, strict.service.refuses_to_compose_retained = True, refuses
    s3 = Gateway(zc, strict.bucket.url, "--writable", env=strict.env).client()
    upload = {"Bucket": "data", "Key": "f"}
    upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
    sent = [{"PartNumber": n, "ETag": s3.upload_part(**upload, PartNumber=n, Body=b"%d," % n)["ETag"]}
            for n in range(1, parts + 1)]
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": sent})
    assert strict.bucket.get("f") == b"".join(b"%d," % n for n in range(1, parts + 1))
    assert "temporary objects may remain" in zc.log_tail()


@on_gcs
@pytest.mark.parametrize("status", [429, 403])
def test_throttled_requests_are_retried_until_they_succeed(strict, status):
    def throttle_once(request):
        kind = request.command, is_listing(request), is_download(request)
        if kind in throttled:
            return None
        throttled.add(kind)
        if is_download(request):
            return status, {"x-guploader-uploadid": "1"}, b"User Rate Limit Exceeded"
        return google_error(status, "User Rate Limit Exceeded", "userRateLimitExceeded")

    strict.bucket.put({"f": b"data"})
    top, throttled = mount(strict), set()
    strict.rule = throttle_once
    assert os.listdir(top) == ["f"] and (top / "f").read_bytes() == b"data"
    os.rename(top / "f", top / "g")
    assert {command for command, *_ in throttled} == {"GET", "POST", "DELETE"}
    strict.service.throttling_status = status
    while not strict.service.throttled:
        strict.service.count_write(strict.bucket.name, "g")  # as if another client wrote too
        (top / "g").write_bytes(b"new")
    assert strict.bucket.contents() == {"g": b"new"}


# ------------------------------------------------------------------ Google's transcoding


def move(path, to):
    subprocess.run(["mv", path, to], check=True)  # with RENAME_NOREPLACE, unlike os.rename


def append(path, _):
    with open(path, "ab") as f:
        f.write(ZIPPED)


@on_gcs
@pytest.mark.parametrize("change, name, data", [(move, "b.gz", ZIPPED), (os.link, "b.gz", ZIPPED),
                                                (append, "a.gz", 2 * ZIPPED)], ids=["mv", "link", "append"])
def test_a_gzip_encoded_object_stays_readable(strict, change, name, data):
    strict.emulator.sdk("put_gzip", strict.bucket.name, "a.gz", ZIPPED, "application/octet-stream")
    top = mount(strict)
    change(top / "a.gz", top / "b.gz")
    wait_for(lambda: strict.bucket.get(name) == data)
    assert strict.bucket.properties(name)[0] == "application/octet-stream"
    assert (mount(strict) / name).read_bytes() == data


@on_gcs
def test_an_object_that_google_always_decompresses_is_diagnosed(zc, strict):
    strict.bucket.put({f"larger-{number}": bytes(1000) for number in range(20)})
    strict.emulator.sdk("put_gzip", strict.bucket.name, "a.gz", ZIPPED, "application/gzip")
    assert errno_of((mount(strict) / "a.gz").read_bytes) == errno.EIO
    assert "--clear-content-encoding" in zc.log_tail()
    report = thorough(zc, strict.bucket.url, env=strict.env)
    assert "--clear-content-encoding" in report.checks["plain names"]["text"]
