# SPDX-License-Identifier: Apache-2.0
"""When gs:// and az:// sources are writable, with which logins, and what a refusal of the service says."""

import errno
import json
import os
import pathlib

import pytest
from servers.cloud_rules import azure_error, google_error
from support.cloud_logins import identity_mock, login_setups, on_azure, on_gcs  # noqa: F401
from support.clouds import errno_of, strict_cloud  # noqa: F401
from support.doctor import WRITABLE, thorough
from support.fragments import wait_for_running_uploads

pytestmark = [pytest.mark.sanitized, pytest.mark.worker("clouds")]


def test_a_source_does_not_inherit_writable(zc, work, strict):
    """Release 0.5 mounts the source read-only in each of these cases."""
    url, out = strict.bucket.url, pathlib.Path(work, "out")
    out.mkdir()
    config = pathlib.Path(work, "zcache.conf")
    config.write_text(f"[mount]\nwritable = yes\n[/in]\nsource = {url}\n[/out]\nsource = file://{out}\n")
    both = [f"/in={url}", f"/out=file://{out}"]
    for words, env, path, remedy in [
            (["--writable", "--write-back", *both], {}, "in", "--writable=/in"),
            (both, {"ZCACHE_WRITABLE": "yes"}, "in", "--writable=/in"),
            ([url], {"ZCACHE_WRITABLE": "yes", "ZCACHE_WRITE_BACK": "yes"}, "", "pass --writable"),
            (["--config", config], {}, "in", "add 'writable = yes' to its section")]:
        point, cache = zc.place()
        note = zc.ok("mount", "--cache-dir", cache, *words, point, env={**strict.env, **env}).stderr
        error = errno_of(pathlib.Path(point, path, "f").touch)
        zc.ok("umount", point)
        assert error == errno.EROFS and "is read-only" in note and remedy in note
    m = zc.mount(f"/out=file://{out}", "--writable", env=strict.env)
    assert "add it with --writable" in zc.ok("source", "add", m, f"/in={url}").stderr
    assert errno_of(pathlib.Path(m, "in/f").touch) == errno.EROFS
    zc.fails("mount", "--cache-dir", cache, "--writable", f"/a={url}", f"/b={url}", point, env=strict.env,
             words="--writable=/a", status=2)


def test_a_source_is_writable_if_it_has_the_option_itself(zc, work, strict):
    url, config = strict.bucket.url, pathlib.Path(work, "zcache.conf")
    config.write_text(f"[/out]\nsource = {url}/config\nwritable = yes\n")
    scoped = zc.mount([f"/in={url}", f"/out={url}/scoped"], "--writable=/out", "--write-back", env=strict.env)
    zc.ok("source", "add", "--writable", scoped, f"/added={url}/added")
    alone = zc.mount(f"{url}/alone", "--writable", env={**strict.env, "ZCACHE_WRITE_BACK": "yes"})
    assert [s["options"]["write-back"] for s in scoped.status()["sources"] + alone.status()["sources"]] == [
        False, True, True, True]
    for directory in (scoped.join("out"), scoped.join("added"), alone,
                      zc.mount([], "--config", config, env=strict.env).join("out")):
        pathlib.Path(directory, "f").write_bytes(b"data")
    assert errno_of(pathlib.Path(scoped, "in/f").touch) == errno.EROFS
    zc.finish()
    assert sorted(strict.bucket.keys("")) == ["added/f", "alone/f", "config/f", "scoped/f"]


@pytest.mark.parametrize("cloud, login", [
    *(("gcs", name) for name in ("service_account", "gcloud", "federation", "impersonated", "google_vm")),
    *(("azure", name) for name in ("sas", "client_secret", "aks", "azure_vm", "az_login"))], indirect=["cloud"])
def test_each_login_can_write_and_rename(strict, logins, identity, login):
    if login == "sas":
        env = {"AZURE_STORAGE_SAS_TOKEN": strict.emulator.sdk("sas", strict.bucket.name, "rwdl")}
    else:
        env = getattr(logins, login)()
        strict.rule = lambda request: (None if identity.accepts(request) or "sig" in request.query else
                                       strict.error(401, "InvalidAuthenticationInfo"))
    m = strict.mount("--writable", env=env)
    pathlib.Path(m, "f").write_bytes(b"data")
    os.rename(m.join("f"), m.join("g"))
    assert strict.bucket.contents() == {"g": b"data"}


@on_gcs
def test_only_a_writable_source_asks_for_a_token_that_can_write(strict, logins, identity):
    scopes, issue = [], identity.issue
    identity.issue = lambda scope="": scopes.append(scope.rpartition("/")[2]) or issue(scope)
    strict.mount(env=logins.service_account())
    strict.mount("--writable", env=logins.service_account())
    assert scopes == ["devstorage.read_only", "devstorage.read_write"]


REFUSALS = [
    ("gcs", google_error(403, "a@b does not have storage.objects.create access", "forbidden"), errno.EACCES,
     "grant it roles/storage.objectUser"),
    ("gcs", google_error(403, "Provided scope(s) are not authorized", "forbidden"), errno.EACCES, "storage-rw"),
    ("gcs", google_error(403, "Insufficient Permission", "insufficientPermissions"), errno.EACCES, "storage-rw"),
    ("gcs", google_error(403, "Object 'b/f' is subject to bucket's retention policy and cannot be deleted, overwritten "
                         "or archived until 2099", "forbidden"), errno.EACCES, "retention period ends"),
    ("gcs", google_error(403, "Object 'b/f' is under active Temporary hold", "forbidden"), errno.EACCES,
     "release the hold"),
    ("gcs", google_error(412, "Request violates constraint 'restrictNonCmekServices'"), errno.EACCES,
     "organization policy"),
    ("gcs", google_error(403, "Quota exceeded", "quotaExceeded"), errno.EDQUOT, "raise the quota"),
    ("gcs", google_error(507, "Insufficient Storage"), errno.ENOSPC, "the store is full"),
    ("azure", azure_error(403, "AuthorizationPermissionMismatch"), errno.EACCES, "Storage Blob Data Contributor"),
    ("azure", azure_error(409, "BlobImmutableDueToPolicy"), errno.EACCES, "retention period ends"),
    ("azure", azure_error(409, "BlobImmutableDueToLegalHold"), errno.EACCES, "clear the hold"),
    ("azure", azure_error(412, "LeaseIdMissing"), errno.EACCES, "lease break"),
    ("azure", azure_error(409, "BlobOperationNotSupported"), errno.EACCES, "delete it before you write it"),
    ("azure", azure_error(507, "InsufficientStorage"), errno.ENOSPC, "the store is full"),
]


@pytest.mark.parametrize("cloud, response, error, remedy", REFUSALS, indirect=["cloud"],
                         ids=[f"{kind}-{i}" for i, (kind, *_) in enumerate(REFUSALS)])
def test_a_refused_save_names_its_remedy_and_stays_staged(zc, strict, logins, response, error, remedy):
    strict.bucket.put({"f": b"old"})
    m = strict.mount("--writable", env=logins.gcloud() if strict.kind == "gcs" else logins.aks())
    strict.rule = lambda request: None if request.command in ("GET", "HEAD") else response
    assert errno_of(pathlib.Path(m, "f").write_bytes, b"new") == error
    [staged] = json.loads(zc.ok("staged", "list", "--json", m).stdout)["files"]
    assert remedy in staged["error"] and strict.bucket.get("f") == b"old"
    strict.rule = lambda _: None
    wait_for_running_uploads(m)
    zc.ok("staged", "retry", m, staged["id"])
    assert strict.bucket.get("f") == b"new"


@on_azure
def test_a_refused_deletion_is_explained_in_the_log(zc, strict):
    strict.bucket.put({"leased": b"data", "free": b"data"})
    strict.emulator.sdk("lease", strict.bucket.name, "leased")
    reader = {"AZURE_STORAGE_SAS_TOKEN": strict.emulator.sdk("sas", strict.bucket.name, "rl")}
    for name, env, remedy in ("leased", None, "lease break"), ("free", reader, "read, write, delete and list"):
        assert errno_of(os.unlink, strict.mount("--writable", env=env).join(name)) == errno.EACCES
        assert remedy in zc.log_tail()


@on_gcs
def test_a_zonal_bucket_can_only_be_read(cloud):
    layout = b'{"kind": "storage#storageLayout", "locationType": "zone"}'
    cloud.rule = lambda request: (200, {}, layout) if request.route.endswith("/storageLayout") else None
    cloud.refuses("zonal bucket.*omit --writable", "--writable")
    assert cloud.mount().read("f0")


@on_azure
def test_a_prefix_that_azure_would_change_is_refused(cloud):
    cloud.refuses("trailing dots", "--writable", source=cloud.bucket.url + "/runs.")


def test_status_counts_billable_requests(zc, strict):
    m = strict.mount("--writable", "--metadata-ttl", "1h")
    os.listdir(m)
    before = m.status()["cost"]["writes"]
    pathlib.Path(m, "f").write_bytes(b"data")
    os.unlink(m.join("f"))
    assert m.status()["cost"]["writes"] == before + 1 and "\n  cost " in zc.ok("status", m).stdout


@pytest.mark.parametrize("cloud, namespace", indirect=["cloud"], argvalues=[
    ("gcs", "flat"), *(pytest.param(*case, marks=pytest.mark.full)
                       for case in (("gcs", "hierarchical"), ("azure", "flat"), ("azure", "hierarchical")))])
def test_doctor_tests_writes(zc, strict, namespace):
    strict.enforce_rules(folders=namespace == "hierarchical")
    report = thorough(zc, strict.bucket.url, *WRITABLE, env=strict.env)
    assert report.status == 0 and report.problems == ({"rare names"} if strict.kind == "azure" else set())
    assert {"multipart", "directory rename", "clean-up"} <= report.passed and not strict.bucket.contents()


def test_doctor_writes_nothing_that_it_cannot_delete(zc, strict, logins):
    strict.rule = lambda r: strict.error(403, "AuthorizationPermissionMismatch") if r.command == "DELETE" else None
    env = logins.gcloud() if strict.kind == "gcs" else logins.aks()
    report = thorough(zc, strict.bucket.url, *WRITABLE, *strict.options, env=env)
    assert report.problems == {"scratch directory"} and "grant it" in report.checks["scratch directory"]["text"]
    assert not strict.bucket.contents()
