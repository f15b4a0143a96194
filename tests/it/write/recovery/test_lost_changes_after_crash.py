# SPDX-License-Identifier: Apache-2.0
# ruff: noqa: F811 (parameters name imported fixtures)
"""The lost changes of a daemon that has crashed are reported, once, by the next mount or without a mount."""

import contextlib
import json
import os
import shlex
import shutil
import socket
import subprocess
import sys
from pathlib import Path

import pytest
from support import keeper as kept
from support.advice import advised_commands
from support.data import MIB
from support.fragments import crowd_out, preempt, quarantined_files
from support.keeper import keeper  # noqa: F401
from support.kubelet import Node
from support.loop_disk import loop_disk, run  # noqa: F401
from support.losses import denying, give_up, lose_write, lost, upgrade_to
from support.recorded_bucket import BUSY, recorded_bucket, staged_files  # noqa: F401
from support.releases import RELEASE_0_10, release_binary
from support.zcache import Zcache, wait_for

nightly = pytest.mark.nightly

ODD = "it's 100% $(odd)\n\u00e9"
OPTIONS = "--prefetch", "off"
PAUSING_WRITER = """
import os, sys
fd = os.open(sys.argv[1], os.O_WRONLY | os.O_CREAT)
print(flush=True)
sys.stdin.read()
os.write(fd, bytes(1000))
os.kill(os.getpid(), 9)
"""


@pytest.fixture
def server(stores):
    return stores.get("versitygw")


@pytest.fixture(autouse=True)
def objects(loop_disk, bucket):
    """Requests the disks first, so that they outlive the mounts."""
    for name in ODD, "labels", "sample", "old/step-1":
        bucket.put(name, b"old")


def lose_changes(bucket, m, at=""):
    lose_write(bucket, m, os.path.join(at, ODD))
    with denying(bucket, "DeleteObject"):
        os.rename(m.join(at, "sample"), m.join(at, "moved"))


def crash(m):
    """Returns the output of the command that removes the dead mount."""
    m.kill()
    return m.zc.ok("umount", m, env={"ZCACHE_CACHE_DIR": m.cache}).stderr


def mount_again(bucket, m, *options):
    return bucket.mount(*OPTIONS, *options, point=m.path, cache=m.cache, keep=m.keep)


def assert_reported(m):
    assert lost(m) == [ODD] and lost(m, "undone_deletions") == ["sample"]
    m.zc.fails("umount", m, words=["writes to 1 file", "still has 1 file .* 'sample'"], status=1)
    m.ended()


def journals(m):
    return list(Path(m.cache).glob("*.staged/*.lost"))


def left_losses(zc, cache):
    listing = json.loads(zc.ok("staged", "list", "--json", "--cache-dir", cache).stdout)
    return sorted(change["path"] for left in listing.get("unmounted", [])
                  for kind in ("lost_writes", "undone_deletions") for change in left.get(kind, []))


def test_the_next_mount_reports_the_lost_changes_once(zc, bucket):
    m = bucket.mount(*OPTIONS)
    lose_write(bucket, m, "labels")
    lose_changes(bucket, m)
    Path(m, "labels").write_bytes(b"repeated")
    for _ in range(2):
        crash(m)
        m = mount_again(bucket, m)
    assert_reported(m)
    assert mount_again(bucket, m).umount().returncode == 0


@nightly
def test_the_mount_command_names_a_command_that_lists_them(zc, bucket):
    point, cache = zc.place("a mount")
    m = bucket.mount(*OPTIONS, point=point, cache=cache)
    lose_changes(bucket, m)
    crash(m)
    said = zc.ok("mount", "--writable", "--cache-dir", cache, m.source, point, env=bucket.proxy.env()).stderr
    assert "an earlier mount has left 2 lost changes" in said
    listing = zc.ok(*shlex.split(said.partition("see: zcache ")[2].splitlines()[0])).stderr
    for command in advised_commands(listing, zc.work):
        zc.ok(*command)
    zc.ok("umount", point)


@nightly
@pytest.mark.parametrize("sequel", ["repeated", "given up", "deleted by another client"])
def test_an_inherited_loss_ends_like_any_other_and_stays_ended(bucket, sequel):
    m = bucket.mount(*OPTIONS)
    lose_changes(bucket, m)
    crash(m)
    if sequel == "deleted by another client":
        bucket.client.delete_object(Bucket=bucket.name, Key="sample")
    m = mount_again(bucket, m)
    if sequel == "given up":
        give_up(m)
    else:
        Path(m, ODD).write_bytes(b"repeated")
    if sequel == "repeated":
        os.unlink(m.join("sample"))
    wait_for(lambda: not journals(m))
    assert "warning" not in crash(m)
    assert mount_again(bucket, m).umount().returncode == 0


@nightly
@pytest.mark.parametrize("end", ["kill", "handover", "handover without a successor"])
def test_the_lost_changes_survive_under_the_keeper(zc, bucket, keeper, end):
    process = keeper()
    m = bucket.mount(*OPTIONS)
    lose_changes(bucket, m)
    wait_for(lambda: m.status()["keeper"])
    (kept.kill if end == "kill" else kept.end)(m)
    if end == "handover without a successor":
        process.terminate()
        process.wait()
    assert_reported(mount_again(bucket, m))
    assert ("has left 2 lost changes" in zc.log_tail()) == (end != "handover")


@nightly
@pytest.mark.parametrize("other", ["mount point", "cache instance", "fewer sources", "failed start", "server"])
def test_a_different_writable_mount_reports_them(zc, bucket, other):
    two = [f"/a=s3://{bucket.name}", f"/b=s3://{bucket.name}/old"]
    point, cache = zc.place()
    first = bucket.mount(point=zc.place()[0], cache=cache) if other == "cache instance" else None
    source = two if other == "fewer sources" else f"s3://{bucket.name}"
    m = zc.mount(source, "--writable", *OPTIONS, server=bucket.proxy, point=point, cache=cache)
    lose_changes(bucket, m, "a" if source is two else "")
    crash(m)
    if first:
        zc.ok("umount", first)
        first.over = True
    if other == "failed start":
        with socket.create_server(("127.0.0.1", 0)) as taken:
            zc.fails("mount", "--writable", "--hdfs-gateway", taken.getsockname()[1], "--cache-dir", cache, source,
                     point, env=bucket.proxy.env(), words="in use")
    if other == "server":
        m = zc.serve(source, "--writable", server=bucket.proxy, cache=cache)
    else:
        m = zc.mount(two[1:] if source is two else source, "--writable", server=bucket.proxy, cache=cache,
                     point=zc.place()[0] if other == "mount point" else point)
    assert_reported(m)


@nightly
@pytest.mark.parametrize("command", ["umount", "read-only mount", "other mount", "staged list", "staged list DIR",
                                     "staged retry DIR", "cache list", "status"])
def test_commands_without_that_mount_warn_and_their_advice_works(zc, bucket, command):
    m = bucket.mount(*OPTIONS, keep=True)
    lose_changes(bucket, m)
    said = crash(m)
    env = {**bucket.proxy.env(), "ZCACHE_CACHE_DIR": m.cache}
    directory = journals(m)[0].parent
    if command.endswith(" mount"):
        source = [m.source] if command == "read-only mount" else ["--writable", m.source + "/old"]
        said = zc.ok("mount", *source, m, env=env).stderr
        assert "sample" in zc.ok("staged", "list", m).stderr and "sample" in zc.ok("umount", m).stderr
    elif command != "umount":
        said = zc.ok(*(directory if word == "DIR" else word for word in command.split()), env=env).stderr
    assert "writes to 1 file written in " + m.path in said and left_losses(zc, m.cache) == [ODD, "sample"]
    zc.fails("staged", "list", "--check", env=env, words="lacks writes", status=1)
    bucket.requests.clear()
    for advice in advised_commands(said, zc.work):
        zc.ok(*advice)
    zc.ok("staged", "list", "--check", env=env)
    assert not directory.exists() and not bucket.requests


@nightly
def test_a_warning_names_the_first_changes_and_the_command_for_all(zc, bucket):
    for number in range(25):
        bucket.put(f"train/{number}", b"old")
    m = bucket.mount()
    with denying(bucket, "DeleteObject"):
        os.rename(m.join("train"), m.join("val"))
    expected = lost(m, "undone_deletions")
    drop, listing = advised_commands(crash(m), zc.work)
    assert left_losses(zc, m.cache) == expected and len(expected) >= 25
    zc.ok(*drop)
    assert left_losses(zc, m.cache) == expected[10:]
    [drop] = advised_commands(zc.ok(*listing).stderr, zc.work)
    zc.ok(*drop)
    assert not journals(m)


@nightly
def test_only_the_next_job_fails_for_them(zc, bucket):
    m = bucket.mount(*OPTIONS)
    lose_changes(bucket, m)
    crash(m)
    jobs = [zc.run("run", "--writable", "--cache-dir", m.cache, m.source, m, "--", "true", env=bucket.proxy.env())
            for _ in range(2)]
    assert [job.returncode for job in jobs] == [74, 0] and "'sample'" in jobs[0].stderr


@nightly
@pytest.mark.parametrize("crashes", ["before the deletion", "after it"])
def test_a_deferred_deletion_that_a_crash_undoes_is_lost(zc, bucket, crashes):
    m = bucket.mount("--write-back")
    bucket.rejections["new/step-2"] = BUSY
    os.mkdir(m.join("new"))
    Path(m, "new/step-2").write_bytes(b"new")
    os.unlink(m.join("old/step-1"))
    assert "old/step-1" in bucket.contents() and not lost(m, "undone_deletions")
    assert not left_losses(zc, m.cache)
    if crashes == "after it":
        bucket.rejections.clear()
        wait_for(lambda: "old/step-1" not in bucket.contents() and not journals(m))
    crash(m)
    bucket.rejections.clear()
    m = mount_again(bucket, m, "--write-back")
    if crashes == "before the deletion":
        assert lost(m, "undone_deletions") == ["old/step-1"]
        wait_for(lambda: not staged_files(m))
        zc.ok("refresh", m)
        os.unlink(m.join("old/step-1"))
    assert m.umount().returncode == 0 and "old/step-1" not in bucket.contents()


@nightly
@pytest.mark.parametrize("steps", ["old lose new crash", "lose new crash", "lose old new crash", "lose old",
                                   "lose crash old-mount new"])
def test_upgrades_and_rollbacks_neither_forget_nor_repeat_a_report(zc, bucket, steps):
    m = bucket.mount(*OPTIONS)
    for step, following in zip(steps.split(), [*steps.split()[1:], ""], strict=True):
        if step == "lose":
            lose_changes(bucket, m)
        elif step in ("old", "new"):
            upgrade_to(m, bucket, zc.binary if step == "new" else release_binary(RELEASE_0_10))
        elif step == "crash":
            crash(m)
            user = Zcache(release_binary(RELEASE_0_10), zc.work) if following == "old-mount" else zc
            m = user.mount(m.source, "--writable", server=bucket.proxy, point=m.path, cache=m.cache)
    assert_reported(m)


@nightly
def test_a_volume_reports_them_once_and_only_to_its_own_tenant(zc, bucket):
    def volume(namespace):
        attributes = {"source": f"s3://{bucket.name}", "endpoint-url": bucket.proxy.url, "writable": "true"}
        secrets = {name: value for name, value in bucket.proxy.env().items() if "ACCESS_KEY" in name}
        return node.publish(node.volume(attributes, secrets, namespace=namespace))

    with Node(zc, bucket.proxy.url) as node:
        first = volume("ml")
        lose_write(bucket, first, "labels")
        node.daemon.kill()
        run("umount", "-l", node.point)
        node.mount()
        node.unpublish(volume("other"))
        assert lost(node.daemon) == ["labels"]
        node.publish(first)
        status, said = node.try_unpublish(first)
        assert status != "OK" and "'labels'" in said
        node.unpublish(first)
        assert node.is_clean()


# ------------------------------------------------------------------ the cache disk


@contextlib.contextmanager
def filled(disk):
    """Another program takes all blocks of the disk."""
    with open(disk.path / "filler", "wb", buffering=0) as filler:
        for size in MIB, 1024:
            with contextlib.suppress(OSError):
                while True:
                    os.posix_fallocate(filler.fileno(), os.fstat(filler.fileno()).st_size, size)
    yield
    os.unlink(filler.name)


@nightly
@pytest.mark.parametrize("kind", ["ext4", "xfs"])
def test_the_lost_changes_survive_a_power_failure(loop_disk, zc, bucket, kind):
    disk = loop_disk(kind)
    m = bucket.mount(*OPTIONS, point=zc.place()[0], cache=disk.cache, size="16MiB", keep=True)
    lose_changes(bucket, m)
    preempt(m, "records", size=MIB)
    crowd_out(m)  # which syncs the journal before it deletes the fragment
    disk.shut_down()
    m.kill()
    zc.run("umount", m)
    run("umount", disk.path)
    run("mount", "-o", "loop", disk.image, disk.path)
    m = mount_again(bucket, m)
    assert lost(m) == [ODD, "records"] and lost(m, "undone_deletions") == ["sample"]
    give_up(m)


@nightly
@pytest.mark.parametrize("kind, end", [("ext4", "mount"), ("xfs", "mount"), ("ext4", "upgrade"), ("ext4", "drop"),
                                       ("xfs", "drop")])
def test_a_full_disk_does_not_keep_a_loss_from_the_next_mount(loop_disk, zc, bucket, kind, end):
    disk = loop_disk(kind)
    m = bucket.mount(*OPTIONS, point=zc.place()[0], cache=disk.cache)
    with filled(disk):
        with contextlib.suppress(OSError), open(m.join(ODD), "r+b", buffering=0) as file:
            for _ in range(3000):  # more than the journal has reserved lines for
                with pytest.raises(OSError):
                    file.write(b"new")
        if end == "upgrade":
            upgrade_to(m, bucket, zc.binary)
        with denying(bucket, "DeleteObject"):
            os.rename(m.join("sample"), m.join("moved"))
        said = crash(m)
        assert left_losses(zc, m.cache) == [ODD, "sample"]
        if end == "drop":
            for command, left in zip(advised_commands(said, zc.work), [["sample"], []], strict=True):
                zc.ok(*command)
                assert left_losses(zc, m.cache) == left
            return
    assert_reported(mount_again(bucket, m))


@nightly
@pytest.mark.parametrize("end", ["umount", "crash", "upgrade and crash", "space"])
def test_a_fragment_whose_record_the_disk_has_refused_is_reported(loop_disk, zc, bucket, end):
    """The next mount deletes a staging file without a record. The disk runs out of inodes, so it still takes data."""
    disk = loop_disk(mkfs=["-N", "2000"])
    m = bucket.mount(point=zc.place()[0], cache=disk.cache, keep=True)
    (disk.path / "files").mkdir()
    with subprocess.Popen([sys.executable, "-c", PAUSING_WRITER, m.join("records")], stdin=subprocess.PIPE,
                          stdout=subprocess.PIPE) as writer:
        writer.stdout.readline()
        with pytest.raises(OSError, match="No space"):
            for number in range(10000):
                (disk.path / "files" / str(number)).touch()
    assert [file["path"] for file in quarantined_files(m)] == ["records"] and not lost(m)
    wait_for(lambda: journals(m))
    assert not list(Path(m.cache).glob("*/*.rec"))
    if end in ("space", "upgrade and crash"):
        shutil.rmtree(disk.path / "files")
    if end == "upgrade and crash":
        upgrade_to(m, bucket, zc.binary)
    if "crash" in end:
        crash(m)
    else:
        said = zc.fails("umount", m, words="records", status=1).stderr
        assert ("could not stay" in said) == (end == "umount")
        m.over = True
    shutil.rmtree(disk.path / "files", ignore_errors=True)
    m = mount_again(bucket, m)
    assert lost(m) == ["records"] * (end == "crash")
    assert list(staged_files(m)) == ["records"] * (end in ("space", "upgrade and crash"))
    give_up(m)
