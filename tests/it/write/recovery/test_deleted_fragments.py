# SPDX-License-Identifier: Apache-2.0
# ruff: noqa: F811 (parameters name imported fixtures)
"""An unsent file that zcache deletes is a lost change. test_superseded_fragments.py has the ends of such a loss."""

import contextlib
import re
import shlex
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from support.data import MIB
from support.fragments import crowd_out, preempt, quarantined_files
from support.losses import give_up, lost, upgrade_to
from support.recorded_bucket import recorded_bucket, staged_files  # noqa: F401
from support.releases import RELEASE_0_10, release_binary
from support.zcache import wait_for

pytestmark = pytest.mark.nightly

STREAM = """
import os, signal, sys
with open(sys.argv[1], "wb") as stream:
    for _ in range(10):
        stream.write(bytes(1 << 20))
        stream.flush()
    os.kill(os.getpid(), signal.SIGTERM)
"""
DELETED = "does not have 1 file whose staged data could not stay on the cache disk, namely 'records'"


@pytest.fixture
def server(stores):
    return stores.get("versitygw")


def interrupt_stream(m, path):
    assert subprocess.run([sys.executable, "-c", STREAM, m.join(path)], check=False).returncode == -signal.SIGTERM
    assert len(quarantined_files(m)) == 1


@pytest.mark.parametrize("end", ["umount", "removal", "drop"])
def test_a_record_stream_that_is_deleted_for_space_is_a_lost_change(zc, bucket, end):
    m = zc.mount([f"/a=s3://{bucket.name}"], "--writable", server=bucket.proxy, size="16MiB")
    interrupt_stream(m, "a/records")
    Path(m, "a/model").write_bytes(bytes(10 * MIB))
    assert not staged_files(m) and lost(m) == ["records"]
    assert "writes to 1 file are lost" in zc.ok("status", m).stdout
    zc.fails("staged", "list", "--check", m, words="records", status=1)
    if end == "removal":
        zc.fails("source", "remove", m, "/a", words=DELETED, status=1)
    if end == "drop":
        give_up(m)
    result = zc.run("umount", m)
    assert (result.returncode, DELETED in result.stderr) == ((1, True) if end == "umount" else (0, False))
    m.ended()
    assert list(bucket.contents()) == ["model"]


def test_a_superseded_fragment_is_deleted_without_a_loss(bucket):
    m = bucket.mount(size="16MiB")
    interrupt_stream(m, "records")
    Path(m, "records").write_bytes(b"again")
    wait_for(lambda: m.status()["stage"]["superseded"])
    crowd_out(m)
    assert not staged_files(m) and not lost(m)


@pytest.mark.parametrize("save", ["head -c 10M /dev/zero > last", "head -c 10M /dev/zero > last.tmp; mv last.tmp last"])
@pytest.mark.parametrize("options", [[], ["--write-back"]], ids=["default", "write-back"])
def test_a_save_that_displaces_its_own_fragment_raises_no_alarm(bucket, save, options):
    m = bucket.mount(*options, size="16MiB")
    for _ in range(2):
        preempt(m, "last.tmp" if "tmp" in save else "last", size=6 * MIB)
    subprocess.run(["sh", "-ec", save], cwd=m, check=True)
    assert m.status()["stage"]["fragments_dropped"]
    assert m.zc.run("umount", m).returncode == 0
    m.over = True


@pytest.mark.parametrize("writer, status", [("this job", 74), ("earlier job", 0)])
def test_zcache_run_fails_only_for_a_fragment_of_its_own_job(zc, bucket, writer, status):
    def run(script):
        return zc.run("run", "--writable", "--cache-dir", cache, "--cache-size", "16MiB", f"s3://{bucket.name}", point,
                      "--", "sh", "-c", f"cd {point}; {script}", env=bucket.proxy.env())

    point, cache = zc.place()
    stream = shlex.join([sys.executable, "-c", STREAM, "records"])
    released = f"until {zc.binary} staged list --json {point} | grep -Eq '\"writing\": ?false'; do sleep 0.1; done"
    save = "head -c 10M /dev/zero > model"
    if writer == "earlier job":
        assert run(f"{stream}; true").returncode == 74
    result = run(save if writer == "earlier job" else f"{stream}; {released}; {save}")
    assert result.returncode == status and DELETED in result.stderr, result.stderr
    assert (run("true").returncode, list(Path(cache).iterdir())) == (0, [])


@pytest.mark.parametrize("sequel", ["upgrade", "rollback and upgrade", "save"])
def test_the_fragment_of_a_removed_source_is_lost_until_that_source_saves_it(zc, bucket, sequel):
    m = zc.mount([f"/{at}=s3://{bucket.name}/{at}" for at in "ab"], "--writable", server=bucket.proxy, size="16MiB")
    interrupt_stream(m, "a/records")
    zc.fails("source", "remove", m, "/a", words="does not have 1 file that", status=1)
    crowd_out(m, "b")
    if sequel == "rollback and upgrade":
        upgrade_to(m, bucket, release_binary(RELEASE_0_10))
    upgrade_to(m, bucket, zc.binary)
    zc.ok("source", "add", "--writable=no", m, f"/read-only=s3://{bucket.name}/a")
    for at in "/b", "/read-only":
        zc.ok("source", "remove", m, at)
    assert lost(m) == ["records"]
    if sequel == "save":
        zc.ok("source", "add", m, f"/again=s3://{bucket.name}/a")
        Path(m, "again/records").write_bytes(b"again")
    assert zc.run("umount", m).returncode == (sequel != "save")
    m.ended()


def test_release_0_10_reports_a_deleted_fragment_as_a_lost_write(zc, bucket):
    m = bucket.mount(size="16MiB")
    interrupt_stream(m, "records")
    crowd_out(m)
    upgrade_to(m, bucket, release_binary(RELEASE_0_10))
    zc.fails("umount", m, words="writes to 1 file .* 'records'", status=1)
    m.ended()


@pytest.mark.parametrize("saved_again", [False, True])
def test_a_file_whose_parts_were_only_in_an_upload_is_lost_after_a_crash(zc, bucket, saved_again):
    m = bucket.mount(size="64MiB")
    with contextlib.suppress(OSError), open(m.join("records"), "wb", buffering=0) as file:
        for _ in range(100):
            file.write(bytes(MIB))
        wait_for(lambda: any(re.search(rb"\naway \S*u", path.read_bytes()) for path in Path(m.cache).glob("*/*.rec")))
        m.kill()
    zc.ok("umount", m)
    m = bucket.mount(point=m.path, cache=m.cache)
    assert not staged_files(m) and lost(m) == ["records"]
    if saved_again:
        Path(m, "records").write_bytes(b"again")
    result = zc.run("umount", m)
    assert (result.returncode, DELETED in result.stderr) == (not saved_again, not saved_again)
    m.ended()
