# SPDX-License-Identifier: Apache-2.0
"""Tests of a rollback to a release that does not support a source which was added to the running mount."""

import os
import shutil

import pytest
from support.releases import RELEASE_0_10, release_binary


@pytest.fixture
def old():
    return release_binary(RELEASE_0_10)


def refuse_then_roll_back(zc, mount, old, reason):
    refusal = zc.fails("upgrade", "--program", old, mount, words=["added source /out", reason], status=1)
    assert "/proc/self" not in refusal.stderr
    assert mount.status()["pid"] == mount.pid and os.path.isdir(mount.join("out"))
    zc.ok("source", "remove", mount, "/out")
    assert zc.ok("upgrade", "--program", old, mount).stderr == ""
    mount.pid = mount.status()["pid"]


@pytest.mark.nightly
def test_an_unknown_option_refuses_the_rollback(zc, proxy, new_bucket, old):
    _, server = proxy
    bucket = new_bucket(server, {"data/sample": b"x"})
    mount = zc.mount([f"/data=s3://{bucket}/data"], "--writable", "--write-back", server=server)
    zc.ok("source", "add", "--defer-renames", "--redirect-endpoints", "none", mount, f"/kept=s3://{bucket}/data")
    zc.ok("source", "add", "--allow-external-links", mount, f"/out=s3://{bucket}/runs")
    refuse_then_roll_back(zc, mount, old, "allow-external-links")
    assert mount.read("kept/sample") == b"x"


@pytest.mark.nightly
def test_a_supported_source_that_cannot_be_restored_is_reported(zc, work):
    os.mkdir(os.path.join(work, "data"))
    mount = zc.mount([f"/data=file://{work}/data"])
    snapshot = os.path.join(work, "snapshot")
    zc.ok("snapshot", "save", snapshot, mount)
    zc.ok("source", "add", "--snapshot", snapshot, mount, f"/out=file://{work}/data")
    os.unlink(snapshot)
    result = zc.ok("upgrade", "--program", shutil.copy(zc.binary, work), mount)
    mount.pid = mount.status()["pid"]
    assert "lacks the source /out" in result.stderr
