# SPDX-License-Identifier: Apache-2.0
# ruff: noqa: F811 (parameters name imported fixtures)
"""Mounts in one cache directory on a disk that cannot hold their data twice."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest
from support.data import make_bytes
from support.siblings import machine  # noqa: F401
from support.zcache import settle, wait_for

pytestmark = pytest.mark.needs("fuse", "root")

MIB = 1 << 20
DISK, SET = 40 * MIB, 25 * MIB
RESERVE = DISK // 10
DEFAULT_SIZE = None


class Disk:
    """A machine whose cache directory is a small tmpfs. Each data set takes two thirds of it."""

    def __init__(self, machine, client):
        self.machine, self.client, self.sets = machine, client, {}

    def mount(self, name, *options, size=DEFAULT_SIZE, **kw):
        """The source is the first component of the data set's name."""
        if name not in self.sets:
            self.sets[name] = {f"{name}/{i}": make_bytes(MIB // 2, f"{name} {i}") for i in range(2 * SET // MIB)}
            for key, content in self.sets[name].items():
                self.client.put_object(Bucket=self.machine.url[5:], Key=key, Body=content)
        return self.machine.mount([name.split("/")[0], "out"], "--allow-tmpfs", "--writable=/out", "--prefetch", "off",
                                  "--chunk-size", "1MiB", *options, size=size, **kw)

    def epoch(self, m, name):
        """Returns the share of the data set that was downloaded."""
        before = self.machine.downloaded
        assert all(m.read(key) == content for key, content in self.sets[name].items())
        settle([m])
        return (self.machine.downloaded - before) / SET

    def job(self, name, *options, **kw):
        m = self.mount(name, *options, **kw)
        downloaded = self.epoch(m, name)
        m.umount()
        return downloaded

    def free(self):
        return shutil.disk_usage(self.machine.cache).free


@pytest.fixture
def disk(machine, stores):
    subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={DISK},mode=700", "none", machine.cache], check=True)
    yield Disk(machine, stores.get("versitygw").client())
    for m in machine.zc.mounts:
        if not m.over:
            m.umount()
    subprocess.run(["umount", "-l", machine.cache], check=True)


def save(m, size):
    content = os.urandom(size)
    Path(m.join("out/checkpoint")).write_bytes(content)
    assert m.read("out/checkpoint") == content


def test_four_jobs_keep_one_copy_and_the_reserve(disk):
    mounts = [disk.mount("set") for _ in range(4)]
    assert [disk.epoch(m, "set") for m in mounts * 2] == [1] + [0] * 7
    assert all(m.status()["cache"]["complete"] == len(disk.sets["set"]) for m in mounts)
    assert disk.free() >= RESERVE


def test_a_later_job_can_pin_the_data(disk):
    disk.job("set")
    m = disk.mount("set")
    before = disk.machine.downloaded
    disk.machine.zc.ok("pin", m.join("set/1"), m.join("set/2"), *(m.join(f"set/{i}") for i in range(10, 50)))
    assert disk.machine.downloaded == before


@pytest.mark.parametrize("size", [DEFAULT_SIZE, "36MiB"])
@pytest.mark.parametrize("others", ["idle", "running", "idle with other data", "unread"])
def test_a_checkpoint_displaces_the_data_of_other_mounts(disk, others, size):
    point, _ = disk.machine.zc.place()
    first = disk.mount("set", point=point)
    disk.epoch(first, "set")
    if others != "running":
        first.umount()
    name = "second" if others == "idle with other data" else "set"
    m = disk.mount(name, size=size)
    if others != "unread":
        disk.epoch(m, name)
    save(m, 20 * MIB)
    wait_for(lambda: disk.free() >= RESERVE - MIB, message="the reserve is not restored")
    m.umount()
    if others != "running":
        assert disk.job("set", point=point) < 1
        assert "missing or damaged" not in disk.machine.zc.log_tail()


def test_a_checkpoint_takes_no_more_than_it_needs_from_an_idle_cache(disk):
    """The job's own cache is not kept, so the idle one must keep its links."""
    point, _ = disk.machine.zc.place()
    disk.job("set", point=point)
    m = disk.mount("set", keep=False)
    disk.epoch(m, "set")
    save(m, 12 * MIB)
    m.umount()
    assert disk.job("set", point=point) < 0.4


@pytest.mark.parametrize("protection", ["name", "pins", "unsent files"])
def test_a_protected_idle_cache_keeps_its_data(disk, protection):
    machine = disk.machine
    options = {"name": ["--cache-name", "mine"], "unsent files": ["--write-back"]}.get(protection, [])
    first = disk.mount("set", *options)
    disk.epoch(first, "set")
    files = list(Path(first.status()["cache"]["dir"]).glob("objects/*/*"))
    if protection == "pins":
        machine.zc.ok("pin", first.join("set/0"))
    if protection == "unsent files":
        machine.refused = "PutObject", "CreateMultipartUpload"
        Path(first.join("out/result")).write_bytes(b"result")
        first.kill()
        machine.refused = ()
    else:
        first.umount()
    m = disk.mount("set")
    with open(m.join("out/checkpoint"), "wb", buffering=0) as file:
        os.unlink(file.name)
        with pytest.raises(OSError, match="No space|too large"):
            for _ in range(20):
                file.write(bytes(MIB))
        assert all(path.exists() for path in files)


def test_the_reserve_is_restored_when_other_files_fill_the_disk(disk):
    disk.job("set")
    m = disk.mount("set")
    disk.epoch(m, "set")
    Path(disk.machine.cache, "other").write_bytes(bytes(disk.free() - MIB))
    wait_for(lambda: disk.free() >= RESERVE, message="the reserve is not restored")
    assert disk.epoch(m, "set") < 0.5


@pytest.mark.parametrize("abandoned", [False, True])
def test_repeated_downloads_displace_only_abandoned_caches(disk, abandoned):
    first = disk.mount("set")
    disk.epoch(first, "set")
    directory = Path(first.status()["cache"]["dir"])
    first.umount()
    if abandoned:
        os.utime(directory / "lock", (1, 1))
    m = disk.mount("second")
    disk.epoch(m, "second")
    assert len(list(directory.glob("objects/*/*"))) == len(disk.sets["set"]), "a single pass has displaced data"
    shares = [disk.epoch(m, "second") for _ in range(4)]
    assert (shares[-1] == 0) == abandoned, shares
    assert (len(list(directory.glob("objects/*/*"))) < len(disk.sets["set"])) == abandoned


@pytest.mark.parametrize("how", ["epochs", "warm", "pin"])
def test_other_data_of_the_same_source_displaces_an_idle_cache(disk, how):
    disk.job("all/first")
    m = disk.mount("all/second")
    if how == "epochs":
        assert [disk.epoch(m, "all/second") for _ in range(4)][-1] == 0
    else:
        disk.machine.zc.ok(how, m.join("all/second"))
        assert disk.epoch(m, "all/second") == 0


def test_repeated_jobs_of_one_epoch_displace_an_idle_cache_of_the_same_source(disk):
    disk.job("all/first")
    shares = [disk.job("all/second") for _ in range(5)]
    assert shares[-1] <= 0.25, shares


def test_a_series_of_saves_leaves_an_idle_cache_alone(disk):
    point, _ = disk.machine.zc.place()
    disk.job("set", point=point)
    m = disk.machine.mount("out", "--allow-tmpfs", "--writable", size=DEFAULT_SIZE, keep=False)
    for number in range(10):
        Path(m.join(f"step-{number}")).write_bytes(os.urandom(3 * MIB))
        settle([m])
    m.umount()
    assert disk.job("set", point=point) == 0


def test_an_idle_cache_of_the_same_source_gives_up_inodes(disk):
    disk.job("all/first")
    status = os.statvfs(disk.machine.cache)
    subprocess.run(["mount", "-o", f"remount,size={4 * DISK},nr_inodes={status.f_files - status.f_ffree + 90}",
                    disk.machine.cache], check=True)
    m = disk.mount("all/second")
    assert [disk.epoch(m, "all/second") for _ in range(3)][-1] < 0.5
