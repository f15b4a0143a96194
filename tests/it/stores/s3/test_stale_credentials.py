# SPDX-License-Identifier: Apache-2.0
"""Any S3 request may be the first one with stale credentials: the mount renews them and resends it. Expired
credentials without a replacement are an outage: calls wait for new ones, and confirmed saves are uploaded with them."""

import collections
import os
import pathlib
from concurrent.futures import ThreadPoolExecutor

import pytest
from servers import aws, s3
from servers.filterproxy import FilterProxy, Rejection
from support.credentials import Setting
from support.data import MIB
from support.zcache import wait_for

LARGE = bytes(17 * MIB)  # needs a multipart upload


def write(path, data):
    with open(path, "wb") as f:
        f.write(data)


# The S3 operation that meets the stale credentials, and a file operation that sends it.
STEPS = {
    "HeadObject": lambda m: os.stat(m.join("stat")),
    "ListObjects": lambda m: os.listdir(m.join("dir")),
    "GetObject": lambda m: m.read("read"),
    "PutObject": lambda m: write(m.join("small"), b"small"),
    "CopyObject": lambda m: os.rename(m.join("old"), m.join("new")),
    "DeleteObject": lambda m: os.unlink(m.join("unlink")),
    "CreateMultipartUpload": lambda m: write(m.join("large"), LARGE),
    "UploadPart": lambda m: write(m.join("large"), LARGE),
    "CompleteMultipartUpload": lambda m: write(m.join("large"), LARGE),
}
SMALL_STEPS = list(STEPS)[:6]


class Sessions(aws.Static):
    """Issues session tokens, and filters requests as a store that accepts only the newest token."""

    def __init__(self, rejection):
        super().__init__(s3.ACCESS_KEY, s3.SECRET_KEY, token="session0")
        self.rejection, self.revoke_at, self.on_rotation = rejection, None, lambda: None

    def __call__(self, request):
        if request.operation == self.revoke_at:
            self.revoke_at = None
            self.token += "0"
            self.on_rotation()
        return None if request.headers["x-amz-security-token"] == self.token else self.rejection


def run_steps(zc, stores, new_bucket, provider, rejection, operations):
    server, sessions = stores.get("versitygw"), Sessions(rejection)
    bucket = new_bucket(server, {name: name.encode() for name in ("stat", "dir/f", "read", "old", "unlink")})
    with FilterProxy(server) as proxy:
        proxy.filter = sessions
        setting = Setting(zc, proxy, sessions)

        def write_credentials_file():
            new = setting.file(".aws/new", f"[default]\naws_access_key_id = {sessions.key}\naws_secret_access_key = "
                                           f"{sessions.secret}\naws_session_token = {sessions.token}\n")
            os.rename(new, os.path.join(setting.home, ".aws/credentials"))

        if provider == "file":
            sessions.on_rotation = write_credentials_file
            write_credentials_file()
        else:
            service = getattr(setting, provider)()
            sessions.on_rotation = lambda: setattr(service, "current", None)  # Imds caches its credentials
        try:
            m = zc.mount(f"s3://{bucket}", "--writable", "--metadata-ttl", "minimal", "--prefetch", "off",
                         *setting.options, env=setting.env)
            for operation in operations:
                sessions.revoke_at = operation
                STEPS[operation](m)
                assert sessions.revoke_at is None, f"the step sent no {operation}"
            assert m.umount().returncode == 0
        finally:
            setting.stop()
    keys = {o["Key"] for o in server.client().list_objects_v2(Bucket=bucket)["Contents"]}
    return keys - {"stat", "dir/f", "read"}


@pytest.mark.parametrize("rejection", [
    Rejection(400, "ExpiredToken"), Rejection(400, "InvalidToken"), Rejection(400, "InvalidArgument"),
    Rejection(403, "InvalidAccessKeyId"), Rejection(403, "SignatureDoesNotMatch"), Rejection(403, "AccessDenied"),
    Rejection(401, "Unauthorized")], ids=lambda rejection: rejection.code)
def test_each_kind_of_rejection_reloads_a_rotated_credentials_file(zc, stores, new_bucket, rejection):
    assert run_steps(zc, stores, new_bucket, "file", rejection, SMALL_STEPS) == {"small", "new"}


@pytest.mark.parametrize("provider", ["imds", "container", "web_identity", "assume_role", "process", "sso"])
def test_each_provider_renews_credentials_that_expire_early(zc, stores, new_bucket, provider):
    assert run_steps(zc, stores, new_bucket, provider, Rejection(400, "ExpiredToken"), SMALL_STEPS) == {"small", "new"}


@pytest.mark.parametrize("operation", ["HeadObject", "GetObject", "PutObject"])
def test_a_revoked_session_is_renewed(zc, stores, new_bucket, operation):
    """Amazon revokes sessions with a policy, so the error is a plain AccessDenied."""
    assert "old" in run_steps(zc, stores, new_bucket, "container", Rejection(403, "AccessDenied"), [operation])


def test_each_step_of_a_multipart_upload_renews_expired_credentials(zc, stores, new_bucket):
    steps = [step for step in STEPS if step not in SMALL_STEPS]
    assert "large" in run_steps(zc, stores, new_bucket, "file", Rejection(400, "ExpiredToken"), steps)


def test_credentials_are_renewed_if_the_store_closes_the_connection_of_a_rejected_part(zc, stores, new_bucket):
    assert "large" in run_steps(zc, stores, new_bucket, "file", Rejection(0), ["UploadPart"])


def test_denied_objects_do_not_flood_the_provider(zc, stores, new_bucket):
    server, sessions = stores.get("versitygw"), Sessions(None)
    bucket = new_bucket(server, {f"{kind}{i}": b"bytes" for kind in ("open", "denied") for i in range(20)})
    with FilterProxy(server) as proxy:
        proxy.filter = lambda request: Rejection(403, "AccessDenied") if request.key.startswith("denied") else None
        setting = Setting(zc, proxy, sessions)
        service = setting.container()
        m = zc.mount(f"s3://{bucket}", "--prefetch", "off", env=setting.env)
        os.listdir(m.path)
        for i in range(20):
            assert m.read(f"open{i}") == b"bytes"
            with pytest.raises(PermissionError):
                m.read(f"denied{i}")
        m.umount()
        setting.stop()
    assert service.requests["keys"] < 10


# ------------------------------------------------------------------ no valid credentials are available

# By directory. Replacing and renaming start with a HEAD, whose rejection has no error code.
CALLS = {
    "read": lambda path: path.read_bytes(),
    "list": lambda path: os.listdir(path.with_name("dir")),
    "create": lambda path: path.with_name("new").write_bytes(b"new"),
    "replace": lambda path: path.write_bytes(b"replaced"),
    "rename": lambda path: path.rename(path.with_name("renamed")),
}


@pytest.mark.parametrize("options", [(), ("--write-back",)], ids=["write-through", "write-back"])
@pytest.mark.parametrize("rejection", [Rejection(400, "ExpiredToken"), Rejection(403, "InvalidAccessKeyId")],
                         ids=lambda rejection: rejection.code)
def test_calls_outlast_an_expiry(zc, stores, new_bucket, rejection, options):
    server, rejected = stores.get("versitygw"), collections.Counter()
    bucket = new_bucket(server, {"list/dir/f": b"f"} | {f"{name}/f": name.encode() for name in CALLS})
    stored = pathlib.Path(server.data, bucket)

    def log_in(token):
        text = f"[default]\naws_access_key_id = id\naws_secret_access_key = secret\naws_session_token = {token}\n"
        os.rename(setting.file(".aws/new", text), f"{setting.home}/.aws/credentials")

    def expire(request):
        if request.headers["x-amz-security-token"] == "second":
            return None
        rejected[(request.key or request.query.get("prefix", "")).partition("/")[0]] += 1
        return rejection

    with FilterProxy(server) as proxy, ThreadPoolExecutor(len(CALLS)) as pool:
        setting = Setting(zc, proxy, None)
        log_in("first")
        m = zc.mount(f"s3://{bucket}", "--writable", "--prefetch", "off", *options, env=setting.env)
        for name in CALLS:
            assert os.path.isfile(m.join(name, "f"))
        proxy.filter = expire
        calls = {name: pool.submit(call, pathlib.Path(m.join(name, "f"))) for name, call in CALLS.items()}
        wait_for(lambda: all(rejected[name] >= 3 for name in CALLS), 30, message="a call was not retried")
        assert "access key" in m.status()["sources"][0]["health"]["error"]
        log_in("second")
        results = {name: call.result() for name, call in calls.items()}
        assert (results["read"], results["list"]) == (b"read", ["f"])
        wait_for(lambda: (stored / "create/new").exists() and (stored / "replace/f").read_bytes() == b"replaced")
        assert os.listdir(stored / "rename") == ["renamed"]
        assert m.umount().returncode == 0
