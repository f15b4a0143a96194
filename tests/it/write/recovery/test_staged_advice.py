# SPDX-License-Identifier: Apache-2.0
"""For each state of a staged file, the commands that zcache advises leave the last complete save in the store.

One mount has a file for each history, so that the advice for one must also spare the others."""

import contextlib
import json
import os
import re
import subprocess
import sys
import urllib.parse
from pathlib import Path

import pytest
from support.advice import advised_commands
from support.data import MIB
from support.fragments import preempt
from support.recorded_bucket import BUSY, DENIED, recorded_bucket, staged_files  # noqa: F401
from support.zcache import wait_for

nightly = pytest.mark.nightly
OLD, NEW, LATER, HALF = b"\0old", b"\0new", b"\0later", b"\0ha"


def listing(zc, place):
    reply = json.loads(zc.ok("staged", "list", "--json", place).stdout)
    return reply["files"] + [file for directory in reply.get("unmounted", []) for file in directory["files"]]


def states(zc, place):
    return sorted((file["path"], file["state"]) for file in listing(zc, place))


def follow(bucket, report):
    """Runs each command of a report, for each ID in the line that introduces it. Returns the saved copies."""
    copies = []
    for command in advised_commands(report, bucket.zc.work):
        result = bucket.zc.run(*command, env=bucket.proxy.env())
        assert result.returncode == 0 or "older than another save" in result.stderr, result.stderr
        if command[1] == "save":
            copies.append(Path(command[-1]).read_bytes())
    return copies


def follow_listings(bucket, place):
    """An upload can find a conflict, which the second listing advises on."""
    copies = []
    for _ in range(2):
        if os.path.exists(place):
            result = bucket.zc.ok("staged", "list", place)
            copies += follow(bucket, result.stdout + result.stderr)
    return copies


class Scene:
    """Each method leaves a staged file, and notes its state and the last complete save of its path."""

    def __init__(self, bucket, *options):
        self.bucket, self.options, self.zc = bucket, options, bucket.zc
        self.point, self.cache = bucket.zc.place()
        self.states, self.saves = [], {}
        self.mount()

    def mount(self):
        self.m = self.zc.mount(f"s3://{self.bucket.name}", "--writable", "--metadata-ttl", "minimal", *self.options,
                               server=self.bucket.proxy, point=self.point, cache=self.cache, size="64MiB")
        self.m.over = True  # superseded files may stay in the cache directory

    def directory(self):
        [directory] = Path(self.cache).glob("*.staged")
        return directory

    def put(self, name, data):
        self.bucket.put(name, data)
        self.saves[name] = data

    def wait_for_record(self, name, pattern=""):
        def matches(path):
            with contextlib.suppress(FileNotFoundError):
                text = urllib.parse.unquote(path.read_text(encoding="ascii"))
                return f"\npath {name}\n" in text and re.search(pattern, text)
            return False

        wait_for(lambda: any(map(matches, self.directory().glob("*.rec"))))

    def wait_for_failure(self, name):
        wait_for(lambda: all("error" in file and not file["uploading"] and not file["writing"]
                             for file in listing(self.zc, self.m) if file["path"] == name))

    def rejected(self, name, data=NEW, old=OLD):
        if old:
            self.put(name, old)
        self.bucket.rejections[name] = DENIED
        with contextlib.suppress(PermissionError):
            Path(self.m, name).write_bytes(data)
        self.wait_for_failure(name)
        self.wait_for_record(name, "\nerror " if "--write-back" in self.options else "\nsealed ")
        self.states.append((name, "complete"))
        self.saves[name] = data

    def overtaken(self, name):
        """Another machine saves the file later, which the mount does not know. The store's times are whole seconds."""
        self.rejected(name)
        written = os.stat(self.m.join(name)).st_mtime

        def save_is_later():
            self.put(name, LATER)
            stored = self.bucket.client.head_object(Bucket=self.bucket.name, Key=name)
            return stored["LastModified"].timestamp() > written + 1

        wait_for(save_is_later, step=0.3)

    def conflicting(self, name):
        self.put(name, OLD)
        with contextlib.suppress(OSError), open(self.m.join(name), "ab") as file:
            file.write(NEW)
            self.put(name, LATER)
        self.wait_for_failure(name)
        self.wait_for_record(name, "\nerror ")
        self.states.append((name, "doubtful"))

    def killed(self, name, state="incomplete"):
        if name not in self.saves:
            self.put(name, OLD)
        preempt(self.m, name)
        self.wait_for_record(name, "\nerror incomplete")
        self.states.append((name, state))

    def superseded(self, name):
        self.killed(name, "superseded")
        Path(self.m, name).write_bytes(LATER)
        self.wait_for_record(name, "superseded by")
        self.saves[name] = LATER

    def crashed(self, name, data=HALF, state="incomplete"):
        self.put(name, OLD)
        with contextlib.suppress(OSError), open(self.m.join(name), "wb", 0) as file:
            file.write(data)
            self.wait_for_record(name, r"\naway \S*u" if state == "lost" else "")
            assert (name, "writing") in states(self.bucket.zc, self.m)
            self.m.kill()
        self.zc.ok("umount", self.m)
        self.states.append((name, state))

    def check(self, place):
        """Returns the copies that the advice has saved."""
        zc = self.bucket.zc
        wait_for(lambda: all(state != "pending" for _, state in states(zc, place)))
        assert states(zc, place) == sorted(self.states)
        self.bucket.rejections.clear()
        copies = follow_listings(self.bucket, place)
        assert self.bucket.contents() == self.saves
        zc.ok("staged", "list", "--check", "--cache-dir", self.cache)
        if place is self.m:
            assert {name: self.m.read(name) for name in self.saves} == self.saves
            zc.ok("umount", self.m)
        return copies


@pytest.mark.parametrize("options", [[], pytest.param(["--write-back"], marks=nightly)], ids=["plain", "write-back"])
@pytest.mark.parametrize("events", ["crash mount", *(pytest.param(events, marks=nightly) for events in (
    "none", "upgrade", "umount", "crash", "umount mount upgrade"))])
def test_the_advice_stores_the_last_complete_save(zc, bucket, events, options):
    scene = Scene(bucket, *options)
    scene.rejected("rejected")
    scene.rejected("created", old=None)
    scene.rejected("_SUCCESS", b"", old=None)
    scene.rejected("truncated", b"")
    scene.rejected("rejected-then-killed")
    scene.killed("rejected-then-killed")
    scene.killed("killed")
    scene.superseded("superseded")
    scene.conflicting("conflicting")
    for event in events.split():
        if event == "crash":
            scene.crashed("crashed")
        elif event == "umount":
            zc.fails("umount", scene.m, words=["_SUCCESS", "truncated"], status=1)
        elif event == "mount":
            scene.mount()
        elif event == "upgrade":
            zc.ok("upgrade", "--program", zc.binary, scene.m, env=bucket.proxy.env())
            scene.m.pid = scene.m.status()["pid"]
    copies = scene.check(scene.directory() if events in ("umount", "crash") else scene.m)
    assert sorted(copies) == sorted([bytes(1000), bytes(1000), OLD + NEW, *[HALF] * ("crash" in events)])


@nightly
@pytest.mark.parametrize("options", [[], ["--write-back"]], ids=["plain", "write-back"])
def test_the_advice_keeps_another_machines_later_save(bucket, options):
    scene = Scene(bucket, *options)
    scene.overtaken("last.pt")
    assert scene.check(scene.m) == [NEW]


@nightly
def test_the_advice_keeps_the_next_mounts_saves(zc, bucket):
    scene = Scene(bucket)
    scene.rejected("stored")
    scene.rejected("rejected")
    zc.fails("umount", scene.m, status=1)
    scene.mount()
    bucket.rejections.clear()
    Path(scene.m, "stored").write_bytes(LATER)
    scene.saves["stored"], scene.states[1] = LATER, ("rejected", "doubtful")
    scene.rejected("rejected", LATER, old=None)
    assert scene.check(scene.m) == [NEW, NEW]


@nightly
@pytest.mark.parametrize("mounted", [False, True])
def test_the_advice_drops_a_fragment_that_exceeds_the_cache(bucket, mounted):
    scene = Scene(bucket)
    if mounted:
        scene.put("large", OLD)
        script = "import os, sys; f = open(sys.argv[1], 'wb', 0); f.write(bytes(80 << 20)); os.kill(os.getpid(), 9)"
        subprocess.run([sys.executable, "-c", script, scene.m.join("large")], check=False)
        scene.wait_for_failure("large")
        scene.states.append(("large", "incomplete"))  # the mount keeps its unfinished upload
    else:
        scene.crashed("large", bytes(80 * MIB), "lost")
    assert scene.check(scene.m if mounted else scene.directory()) == []


@nightly
def test_open_and_pending_files_get_no_advice(zc, bucket, idle_clock):
    m = bucket.mount()
    with open(m.join("open"), "wb", 0) as file:
        file.write(HALF)
        Path(m, "closed.tmp").write_bytes(NEW)
        wait_for(lambda: states(zc, m) == [("closed.tmp", "pending"), ("open", "writing")])
        assert zc.ok("staged", "list", m).stderr == ""
        zc.ok("staged", "retry", m)
        assert "open" not in bucket.contents()


@nightly
def test_the_advised_upload_fails_while_the_store_rejects_it(zc, bucket):
    scene = Scene(bucket)
    for name in "part-1", "part-0", "_SUCCESS":
        scene.rejected(name)
    zc.fails("umount", scene.m, status=1)
    scene.mount()
    zc.fails("staged", "retry", scene.m, words="part-0.*refuses", status=1)
    scene.check(scene.m)
    assert bucket.stored_keys() == ["part-1", "part-0", "_SUCCESS"]


# ------------------------------------------------------------------ empty files


@nightly
@pytest.mark.parametrize("end", ["umount", "removal"])
def test_an_outage_loses_no_empty_file(zc, bucket, end):
    source = f"/a=s3://{bucket.name}"
    saves = dict.fromkeys(["_SUCCESS", "touched", "queue", "queue.lock"], b"")
    for name in "queue", "queue.lock":
        bucket.put(name, OLD)
    m = zc.mount([source], "--writable", "--write-timeout", "1s", server=bucket.proxy)
    bucket.rejections |= dict.fromkeys(saves, BUSY)
    script = ": > _SUCCESS; touch touched; : > queue; truncate -s 0 queue.lock"
    subprocess.run(["bash", "-c", script], cwd=m.join("a"), check=False)
    if end == "removal":
        zc.fails("source", "remove", m, "/a", words="does not have 4 files", status=1)
    report = zc.fails("umount", m, words=saves, status=1).stderr
    m.over = True
    bucket.rejections.clear()
    follow(bucket, report)
    assert bucket.contents() == saves


@nightly
@pytest.mark.parametrize("mounted", [False, True])
def test_the_advised_upload_publishes_no_marker_without_its_shards(zc, bucket, mounted):
    scene = Scene(bucket)
    for name, data in ("_STARTED", b""), ("part-0", NEW), ("part-1", NEW), ("_SUCCESS", b""):
        scene.rejected(name, data, old=None)
    if not mounted:
        zc.fails("umount", scene.m, status=1)
    place = scene.m if mounted else scene.directory()
    bucket.rejections = {"part-0": DENIED}
    for _ in range(2):
        zc.fails("staged", "retry", place, env=bucket.proxy.env(), words="_SUCCESS", status=1)
        assert sorted(bucket.contents()) == ["_STARTED", "part-1"]
    bucket.rejections.clear()
    zc.ok("staged", "retry", place, env=bucket.proxy.env())
    assert bucket.stored_keys()[-2:] == ["part-0", "_SUCCESS"]
    if mounted:
        zc.ok("umount", scene.m)


@nightly
def test_a_removal_reports_a_rejected_marker(zc, bucket):
    m = zc.mount([f"/a=s3://{bucket.name}"], "--writable", server=bucket.proxy)
    bucket.rejections["_SUCCESS"] = DENIED
    subprocess.run(["bash", "-c", ": > _SUCCESS"], cwd=m.join("a"), check=True)
    zc.fails("source", "remove", m, "/a", words="does not have 1 empty file", status=1)
    assert not staged_files(m)


@nightly
def test_a_rejected_lock_or_exclusive_creation_fails_no_unmount(bucket):
    m = bucket.mount()
    bucket.rejections |= dict.fromkeys(["train.lock", "claim", "probe"], DENIED)
    subprocess.run(["bash", "-ec", "flock train.lock true; : > probe; rm probe"], cwd=m, check=True)
    with pytest.raises(PermissionError):
        Path(m, "claim").touch(exist_ok=False)
    assert m.umount().returncode == 0


@nightly
def test_an_empty_file_that_the_next_job_has_saved_fails_no_unmount(zc, bucket):
    scene = Scene(bucket)
    bucket.rejections |= dict.fromkeys(["_SUCCESS", "log"], DENIED)
    subprocess.run(["bash", "-c", ": > _SUCCESS; : > log"], cwd=scene.m, check=True)
    zc.fails("umount", scene.m, words="2 empty files .* '_SUCCESS', 'log'", status=1)
    bucket.rejections.clear()
    scene.mount()
    subprocess.run(["bash", "-c", ": > _SUCCESS; echo done > log"], cwd=scene.m, check=True)
    assert scene.m.umount().returncode == 0
    assert bucket.contents() == {"_SUCCESS": b"", "log": b"done\n"}
