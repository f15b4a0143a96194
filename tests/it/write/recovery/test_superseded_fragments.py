# SPDX-License-Identifier: Apache-2.0
# ruff: noqa: F811 (parameters name imported fixtures)
"""A preempted save leaves a fragment. Once later changes have made it obsolete, it alarms no one."""

import json
import os
import shutil
import subprocess
import sys
import threading
import time
from pathlib import Path

import pytest
from servers.filterproxy import Rejection
from support.data import MIB
from support.fragments import PREEMPTED, crowd_out, preempt
from support.idle_clock import no_timer_of
from support.loopback import Nodes
from support.losses import lost
from support.upgrade import upgrade
from support.watched_bucket import watched_bucket  # noqa: F401
from support.zcache import wait_for

pytestmark = pytest.mark.usefixtures("idle_clock")

# case -> (the fragment, a later script in its directory's parent)
SUPERSEDING = {
    "saved": ("d/new.pt", "echo 1 >d/new.pt"),
    "replaced": ("d/old.pt", "echo 1 >d/old.pt"),
    "renamed-onto": ("d/new.pt", "mv d/old.pt d/new.pt"),
    "deleted": ("d/old.pt", "rm d/old.pt"),
    "final-name": ("d/new.pt.tmp", "echo 1 >d/new.pt.tmp; mv d/new.pt.tmp d/new.pt"),
    "directory-removed": ("d/new.pt", "rm -r d"),
}
# These count only after a remount.
SUCCEEDING = {
    "series": ("d/step-17.pt.tmp", "echo 1 >d/step-20.pt"),
    "random-name": ("d/.tmpa8Fk2q", "echo 1 >d/model.pt"),
}
UNRELATED = {
    "untouched": ("d/old.pt", ":"),
    "other-name": ("d/new.pt", "echo 1 >d/other.pt; rm d/old.pt"),
    "other-number": ("d/rank-3.pt", "echo 1 >d/rank-4.pt"),
    "other-directory": ("d/new.pt", "mkdir e; echo 1 >e/new.pt"),
    "older-final-name": ("d/old.pt.tmp", ":"),
}
CASES = SUPERSEDING | SUCCEEDING | UNRELATED
SUCCESSORS = ["same-mount", "other-node", "other-mount", "directory-source"]


def staged(m):
    return json.loads(m.zc.ok("staged", "list", "--json", m).stdout)["files"]


def unmount(m):
    """Waits for the daemon's end even if the command reports unsent files."""
    result = m.zc.run("umount", m)
    m.ended()
    return result


def superseded_cases(m):
    return {file["path"].partition("/")[0] for file in staged(m) if file["superseded"]}


def assert_healthy(m):
    wait_for(lambda: not m.status()["stage"]["unsent"])
    stage, text = m.status()["stage"], m.zc.ok("status", m).stdout
    assert stage["quarantined"] == stage["oldest_unsent_s"] == 0
    assert "healthy" in text and "staged retry" not in text


class Preemption:
    """A mount that has a fragment for each of CASES, and the mount of the job's successor."""

    def __init__(self, zc, bucket, tmp_path, successor, size):
        self.zc, self.successor, self.url, self.server = zc, successor, bucket.url, bucket
        if successor == "directory-source":
            self.url, self.server = f"file://{tmp_path}", None
        m = self.m = self.mount(1)
        self.other = m if successor == "same-mount" else self.mount(2)
        if successor == "other-node":
            Nodes.meet(m, self.other)
        for case in CASES:
            Path(m, case, "d").mkdir(parents=True)
            Path(m, case, "d/old.pt").write_text(case)
        time.sleep(0.05)
        preempt(m, *(f"{case}/{path}" for case, (path, _) in CASES.items()), size=size)
        time.sleep(1.1)  # the store's times have whole seconds
        if successor == "other-mount":
            wait_for(lambda: all("has its directory" in file["error"] for file in staged(m)
                                 if file["path"].startswith("directory-")))

    def mount(self, i, **settings):
        settings |= {"server": self.server, "keep": True, "size": "32MiB"}
        if self.successor == "other-node":
            return Nodes(self.zc).start(i, self.url, "--writable", **settings)
        return self.zc.mount(self.url, "--writable", "--metadata-ttl", "minimal", **settings)

    def run_successor(self):
        for case, (_, script) in CASES.items():
            subprocess.run(["sh", "-ec", f'cd "$0"; {script}', self.other.join(case)], check=True)
        if self.successor in ("other-mount", "directory-source"):
            self.zc.ok("refresh", self.m)


@pytest.mark.parametrize("successor", SUCCESSORS)
def test_only_the_documented_changes_supersede_a_fragment(zc, bucket, tmp_path, successor):
    job = Preemption(zc, bucket, tmp_path, successor, 1000)
    m = job.m
    job.run_successor()
    wait_for(lambda: superseded_cases(m) >= set(SUPERSEDING))
    assert superseded_cases(m) == set(SUPERSEDING)

    remaining = len(SUCCEEDING | UNRELATED)
    assert f"does not have {remaining} files" in unmount(m).stderr
    m = job.mount(1, point=m.path, cache=m.cache)
    wait_for(lambda: superseded_cases(m) >= set(SUPERSEDING | SUCCEEDING))
    assert f"does not have {len(UNRELATED)} files" in unmount(m).stderr


@pytest.mark.parametrize("successor", [SUCCESSORS[0], *(pytest.param(name, marks=pytest.mark.nightly)
                                                        for name in SUCCESSORS[1:])])
def test_the_same_changes_end_the_loss_of_a_fragment_that_was_deleted_for_space(zc, bucket, tmp_path, successor):
    def lost_cases():
        return {path.partition("/")[0] for path in lost(m)}

    job = Preemption(zc, bucket, tmp_path, successor, MIB)
    m = job.m
    crowd_out(m)
    assert not staged(m) and lost_cases() == set(CASES)
    if successor != "other-node":
        upgrade(m)
    job.run_successor()
    wait_for(lambda: not lost_cases() & set(SUPERSEDING))
    assert lost_cases() == set(SUCCEEDING | UNRELATED)

    m.kill()
    zc.ok("umount", m)
    m = job.mount(1, point=m.path, cache=m.cache)
    wait_for(lambda: not lost_cases() & set(SUCCEEDING))
    assert f"does not have {len(UNRELATED)} files whose staged data" in unmount(m).stderr


@pytest.mark.nightly
@pytest.mark.parametrize("name", ["new.pt", "old.pt"])
def test_a_rename_of_its_directory_ends_no_loss_of_a_fragment(zc, bucket, name):
    bucket.write({"tmp/d/": b"", "tmp/d/old.pt": b"old"})
    m = zc.mount(bucket.url, "--writable", server=bucket, size="16MiB")
    preempt(m, f"tmp/d/{name}", size=MIB)
    crowd_out(m)
    os.rename(m.join("tmp"), m.join("final"))
    m.kill()
    zc.ok("umount", m)
    m = zc.mount(bucket.url, "--writable", server=bucket, point=m.path, cache=m.cache)
    assert f"'tmp/d/{name}'" in unmount(m).stderr


def test_a_superseded_fragment_outlasts_an_upgrade_and_retry_says_what_it_overwrites(zc, bucket):
    m = zc.mount(bucket.url, "--writable", server=bucket)
    preempt(m, "last.pt")
    Path(m, "last.pt").write_bytes(bytes(4096))
    assert_healthy(m)
    upgrade(m)
    assert m.status()["stage"]["superseded_bytes"] == 1000 and m.status()["stage"]["unsent"] == 0
    assert "last.pt: incomplete: superseded by a later save" in zc.ok("staged", "list", m).stdout
    said = zc.ok("staged", "retry", m, staged(m)[0]["id"]).stderr
    assert "overwrote 'last.pt' in the store (4.0 KiB" in said and "superseded" in said
    assert bucket.client.head_object(Bucket=bucket.name, Key="last.pt")["ContentLength"] == 1000


def test_an_unmount_or_a_removal_of_the_source_finds_another_clients_save(zc, bucket):
    m = zc.mount([f"/{at}={bucket.url}/{at}" for at in "ab"], "--writable", server=bucket, keep=True)
    preempt(m, "a/last.pt", "b/last.pt")
    time.sleep(1.1)
    bucket.write({"a/last.pt": b"a", "b/last.pt": b"b"})
    zc.ok("source", "remove", m, "/a")
    assert unmount(m).returncode == 0


def test_an_earlier_save_that_the_mount_has_not_seen_supersedes_nothing(zc, bucket):
    bucket.write({"last.pt": b"seen"})
    m = zc.mount(bucket.url, "--writable", "--metadata-ttl", "indefinite", server=bucket, keep=True)
    assert m.read("last.pt") == b"seen"
    bucket.write({"last.pt": b"unseen"})
    time.sleep(1.1)
    preempt(m, "last.pt")
    assert unmount(m).returncode == 1


def test_a_directory_that_has_vanished_with_its_last_stored_file_supersedes_nothing(zc, bucket):
    """The job has deleted its only checkpoint during the next save, in a directory without a marker."""
    bucket.write({"d/old.pt": b"old"})
    m = zc.mount(bucket.url, "--writable", server=bucket, keep=True)
    script = PREEMPTED.replace("os.kill", "os.unlink(path.replace('new.pt', 'old.pt')); os.kill")
    assert subprocess.run([sys.executable, "-c", script, m.join("d/new.pt")], check=False).returncode == -9
    assert unmount(m).returncode == 1
    assert unmount(zc.mount(bucket.url, "--writable", server=bucket, keep=True, point=m.path,
                            cache=m.cache)).returncode == 1


def test_another_clients_deletion_of_the_last_file_supersedes_nothing(zc, bucket):
    bucket.write({"d/old.pt": b"old"})
    m = zc.mount(bucket.url, "--writable", server=bucket, keep=True)
    preempt(m, "d/new.pt")
    assert unmount(m).returncode == 1
    bucket.client.delete_object(Bucket=bucket.name, Key="d/old.pt")
    assert unmount(zc.mount(bucket.url, "--writable", server=bucket, keep=True, point=m.path,
                            cache=m.cache)).returncode == 1


@pytest.mark.parametrize("name", ["new.pt", "old.pt"])
def test_a_rename_of_its_directory_supersedes_no_fragment(zc, bucket, name):
    """The job publishes a checkpoint that lacks the file of a killed rank."""
    bucket.write({"tmp/d/": b"", "tmp/d/old.pt": b"old"})
    m = zc.mount(bucket.url, "--writable", server=bucket, keep=True)
    preempt(m, f"tmp/d/{name}")
    os.rename(m.join("tmp"), m.join("final"))
    assert "its directory was renamed" in staged(m)[0]["error"] and unmount(m).returncode == 1
    assert unmount(zc.mount(bucket.url, "--writable", server=bucket, keep=True, point=m.path,
                            cache=m.cache)).returncode == 1


def test_two_nodes_end_healthy_after_jobs_are_preempted_resumed_and_deleted(zc, bucket):
    def start(i, **settings):
        return Nodes(zc).start(i, bucket.url, "--writable", server=bucket, keep=True, **settings)

    def remount(i, status):
        old = nodes[i]
        assert unmount(old).returncode == status
        nodes[i] = start(i, point=old.path, cache=old.cache)
        Nodes.meet(*nodes.values())

    def train(i, run, *steps):
        """Keeps the two directories with the latest times."""
        for step in steps:
            directory = Path(nodes[i], run, f"step-{step}")
            directory.mkdir(parents=True, exist_ok=True)
            (directory / "model.pt").write_text(f"{run} {step}")
            time.sleep(0.05)
            for old in sorted(directory.parent.iterdir(), key=os.path.getmtime)[:-2]:
                shutil.rmtree(old)

    nodes = {i: start(i) for i in (1, 2)}
    Nodes.meet(*nodes.values())
    train(1, "long", 1, 2)
    preempt(nodes[1], "long/step-3/model.pt")
    remount(1, status=1)  # the store lacks that checkpoint
    train(2, "long", 3, 4)
    subprocess.run(["chmod", "-R", "g+w", nodes[2].join("long/step-3")], check=True)
    preempt(nodes[2], "long/step-5/model.pt", "abandoned/step-1/model.pt")
    assert unmount(nodes[2]).returncode == 1
    train(1, "long", 5, 6, 7)
    shutil.rmtree(nodes[1].join("abandoned"))
    nodes[2] = start(2, point=nodes[2].path, cache=nodes[2].cache)
    remount(1, status=0)
    preempt(nodes[2], "long/step-8/model.pt")
    train(2, "long", 8)

    keys = [entry["Key"] for entry in bucket.client.list_objects_v2(Bucket=bucket.name)["Contents"]]
    assert [key for key in keys if not key.endswith("/")] == ["long/step-7/model.pt", "long/step-8/model.pt"]
    for node, fragments in zip(nodes.values(), (1, 3), strict=True):
        assert [node.read(f"long/step-{step}/model.pt") for step in (7, 8)] == [b"long 7", b"long 8"]
        assert_healthy(node)
        assert [file["superseded"] for file in staged(node)] == [True] * fragments
    assert [unmount(node).returncode for node in nodes.values()] == [0, 0]


def test_a_store_that_is_silent_or_denies_the_comparison_supersedes_nothing(zc, bucket):
    bucket.write({"d/last.pt": b"old"})
    m = zc.mount(bucket.url, "--writable", server=bucket, keep=True)
    preempt(m, "d/last.pt")
    answers = threading.Event()

    def hold(request):
        if request.key == "d/last.pt":
            answers.wait(120)

    bucket.filter = lambda _: Rejection(403, "AccessDenied")
    assert unmount(m).returncode == 1
    bucket.filter = hold
    try:
        m = zc.mount(bucket.url, "--writable", server=bucket, keep=True, point=m.path, cache=m.cache)
        with no_timer_of(20):
            assert unmount(m).returncode == 1
    finally:
        answers.set()
