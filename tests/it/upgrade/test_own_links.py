# SPDX-License-Identifier: Apache-2.0
# ruff: noqa: F811 (parameters name imported fixtures)
"""Tests that a mount's own symbolic links stay its own when its daemon is replaced."""

import copy
import os

import pytest
from support.keeper import end, keeper, kill, remount  # noqa: F401
from support.planted_links import LOCAL, REFUSED, follow, local_file  # noqa: F401
from support.releases import RELEASE_0_10, release_binary
from support.upgrade import gone, upgrade
from support.watched_bucket import watched_bucket  # noqa: F401

WITHOUT_OWN_LINKS = RELEASE_0_10


def replace_daemon(m, how, bucket):
    if how == "upgrade":
        upgrade(m)
        return m
    (kill if how == "crash" else end)(m)
    return remount(m, "--writable", server=bucket)


def test_own_links_survive_each_replacement_of_the_daemon(zc, bucket, keeper, local):
    keeper()
    bucket.write({"foreign": local})
    m = zc.mount(bucket.url, "--writable", server=bucket)
    os.mkdir(m.join("0"))
    for i, how in enumerate(["crash", "upgrade", "restart", "crash"]):
        for name in str(i), "removed":
            os.symlink(local, m.join(str(i), name))
        os.unlink(m.join(str(i), "removed"))
        os.rename(m.join(str(i)), m.join(str(i + 1)))
        m = replace_daemon(m, how, bucket)
        assert [follow(m, f"{i + 1}/{k}") for k in range(i + 1)] == [LOCAL] * (i + 1), how
        os.link(m.join("foreign"), m.join(f"{i + 1}/removed"), follow_symlinks=False)
        assert follow(m, "foreign") == follow(m, f"{i + 1}/removed") == REFUSED, how
        os.unlink(m.join(f"{i + 1}/removed"))


@pytest.mark.parametrize("how", ["upgrade", pytest.param("crash", marks=pytest.mark.nightly)])
def test_the_sources_of_a_release_without_own_links_keep_following_all_links(zc, bucket, keeper, local, how):
    keeper()
    old = copy.copy(zc)
    old.binary, old.place = release_binary(WITHOUT_OWN_LINKS), zc.place
    m = old.mount([f"/a={bucket.url}"], "--writable", server=bucket)
    os.symlink(local, m.join("a/python"))
    m.zc = zc
    for step in how, "upgrade":
        m = replace_daemon(m, step, bucket)
        assert follow(m, "a/python") == LOCAL
    assert "is followed only because an older release began this mount" in zc.log_tail()
    zc.ok("source", "add", m, f"/b={bucket.url}")
    upgrade(m)
    assert [follow(m, "a/python"), follow(m, "b/python")] == [LOCAL, REFUSED]

    zc.ok("upgrade", "--program", old.binary, m.path)
    previous, m.pid = m.pid, m.status()["pid"]
    gone(previous)
    assert follow(m, "a/python") == LOCAL
