# SPDX-License-Identifier: Apache-2.0
"""Expired credentials are an outage: calls wait for new ones, and confirmed saves are uploaded with them."""

import collections
import os
import pathlib
from concurrent.futures import ThreadPoolExecutor

import pytest
from servers.filterproxy import FilterProxy, Rejection
from support.credentials import Setting
from support.zcache import wait_for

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
