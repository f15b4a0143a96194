# SPDX-License-Identifier: Apache-2.0
"""A deletion that fails after its unlink has succeeded is reported, until its file is deleted or saved again."""

import json
import os
import subprocess

import pytest
from servers.filterproxy import Rejection
from support.fragments import wait_for_running_uploads
from support.recorded_bucket import DENIED, recorded_bucket, save_in_place  # noqa: F401
from support.zcache import wait_for

pytestmark = pytest.mark.nightly


def undone(m):
    listing = json.loads(m.zc.ok("staged", "list", "--json", m).stdout)
    return sorted(entry["path"] for entry in listing.get("undone_deletions", []))


def undo_deletions(bucket, keys, cause="full store"):
    """Returns a mount of the bucket at /a, which has unlinked these files in vain. The store works again."""
    for key in keys:
        bucket.put(key, b"old")
    m = bucket.zc.mount([f"/a=s3://{bucket.name}"], "--writable", "--write-back", server=bucket.proxy)
    bucket.rejections["out/new"] = DENIED
    save_in_place(m.join("a/out/new"), b"new")
    for key in keys:
        os.unlink(m.join("a", key))
    if cause == "full store":
        bucket.rejections["out/new"] = Rejection(403, "QuotaExceeded")
    else:
        bucket.proxy.filter = lambda request: DENIED if request.command == "DELETE" else None
    wait_for_running_uploads(m)
    m.zc.run("staged", "retry", m)
    wait_for(lambda: m.status()["stage"]["undone_deletions"] == len(keys))
    bucket.proxy.filter = lambda request: None
    wait_for_running_uploads(m)
    m.zc.ok("staged", "retry", m)
    return m


@pytest.mark.parametrize("cause, end", [("full store", "umount"), ("full store", "upgrade"), ("refusal", "removal")])
def test_an_undone_deletion_is_reported(zc, bucket, cause, end):
    m = undo_deletions(bucket, ["in/day.csv"], cause)
    if end == "upgrade":
        zc.ok("upgrade", "--program", zc.binary, m, env=bucket.proxy.env())
        m.pid = m.status()["pid"]
    status = zc.ok("status", m).stdout
    assert "1 deleted file" in status and f"zcache staged list {m}" in status
    for words in [m], ["--cache-dir", m.cache]:
        assert "in/day.csv" in zc.ok("staged", "list", *words).stderr
    if end == "removal":
        zc.fails("source", "remove", m, "/a", words="is removed, but .* 'in/day.csv'", status=1)
    else:
        zc.fails("umount", m, words="is unmounted, but .* 'in/day.csv'", status=1)
        m.ended()
    assert bucket.contents() == {"in/day.csv": b"old", "out/new": b"new"}


# A file's directory -> (a command in that directory, the path that is reported afterwards)
SEQUELS = {
    "deleted": ("rm f", None),
    "saved": ("printf old > f; sync f", None),
    "appended": ("echo more >> f; sync f", None),
    "replaced": ("echo new > f.tmp; mv f.tmp f", None),
    "replaced-in-store": ("echo new > g; sync g; mv g f", None),
    "renamed": ("mv f g", None),
    "read": ("cat f", "read/f"),
    "opened": (": >> f", "opened/f"),
    "neighbour": ("echo new > f2; sync f2; rm f2", "neighbour/f"),
    "parent": ("mv ../parent ../moved", "moved/f"),
}


def test_only_a_change_of_the_file_ends_its_report(bucket):
    m = undo_deletions(bucket, [f"{name}/f" for name in SEQUELS])
    for name, (command, _) in SEQUELS.items():
        subprocess.run(["sh", "-ec", command], cwd=m.join("a", name), check=True)
    wait_for(lambda: not m.status()["stage"]["unsent"])
    assert undone(m) == sorted(path for _, path in SEQUELS.values() if path)
    for path in undone(m):
        os.unlink(m.join("a", path))
    assert m.umount().returncode == 0


@pytest.mark.parametrize("refresh", [False, True])
def test_another_clients_change_ends_the_report(zc, bucket, refresh):
    m = undo_deletions(bucket, ["in/deleted", "in/saved", "in/two\nlines"])
    bucket.client.delete_object(Bucket=bucket.name, Key="in/deleted")
    bucket.put("in/saved", b"newer")
    if refresh:
        zc.ok("refresh", m)
        wait_for(lambda: undone(m) == ["in/two\nlines"])
    zc.fails("umount", m, words=r"has 1 file .* 'in/two\\x0alines'", status=1)
    m.ended()
