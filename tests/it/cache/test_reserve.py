# SPDX-License-Identifier: Apache-2.0
# ruff: noqa: F811 (parameters name imported fixtures)
"""The space that the cache leaves free on a nearly full disk, and what the commands say about it."""

import os
import shutil
import subprocess

import pytest
from support.loop_disk import loop_disk  # noqa: F401
from support.upgrade import fill, upgrade
from support.zcache import DEFAULT_FREE_SPACE_RATIO, Mount, wait_for

pytestmark = pytest.mark.needs("fuse", "root")

MIB, GIB = 1 << 20, 1 << 30


def leave_free(disk, gib):
    """Fills the disk in steps. On some kernels, an allocation on a nearly full disk reduces the reported free space by
    twice its size."""
    with open(disk.path / "other", "ab") as other:
        while (excess := shutil.disk_usage(disk.path).free - gib * GIB) > MIB:
            os.posix_fallocate(other.fileno(), other.seek(0, os.SEEK_END), excess // 2)
    assert excess > -16 * MIB


def mount(zc, cache, *options, env=None):
    """Returns a mount with the default size and reserve, and the messages of its command."""
    url, point = fill(zc.work, {"file": 1 << 20})[0], zc.place()[0]
    zc.env.pop("KUBERNETES_SERVICE_HOST", None)
    said = zc.ok("mount", "--cache-dir", cache, "--log-directory", zc.logs, *options, url, point,
                 env={**DEFAULT_FREE_SPACE_RATIO, **(env or {})}).stderr
    zc.mounts.append(Mount(zc, url, point, cache, keep=False))
    return zc.mounts[-1], said


def limit_gib(m):
    return round(m.status()["cache"]["disk_limit_bytes"] / GIB)


@pytest.mark.parametrize(("free", "options", "env", "limit", "warns"), [
    (200, [], {}, 150, False),
    (44, [], {}, 22, False),
    (44, ["--cache-size", "100G"], {}, 22, True),
    (7, [], {}, 2, True),
    (7, ["--cache-size", "1G"], {}, 2, False),
    (4, [], {}, 0, True),
    (44, ["--free-space-ratio", "0.1"], {}, 0, True),
    (60, ["--free-space-ratio", "0.1", "--cache-size", "50G"], {}, 10, True),
    (44, [], {"KUBERNETES_SERVICE_HOST": "127.0.0.1"}, 0, True)])
def test_a_full_disk_leaves_a_useful_cache_or_a_warning(loop_disk, zc, free, options, env, limit, warns):
    disk = loop_disk("xfs", "500G", mkfs=["-l", "size=64m"])
    leave_free(disk, free)
    m, said = mount(zc, disk.cache, *options, env=env)
    assert limit_gib(m) == limit
    assert ("--free-space-ratio" in said) == ("--free-space-ratio" in zc.ok("status", m).stdout) == warns
    if limit:
        zc.ok("pin", m.join("file"))
    else:
        assert "--cache-size" not in zc.fails("pin", m.join("file"), words="--free-space-ratio").stderr


def test_a_cache_within_the_reserve_survives_an_upgrade_and_yields_to_other_files(loop_disk, zc):
    disk = loop_disk("xfs", "500G", mkfs=["-l", "size=64m"])
    leave_free(disk, 44)
    m, _ = mount(zc, disk.cache)
    m.warm()
    upgrade(m)
    leave_free(disk, 20)
    wait_for(lambda: limit_gib(m) == 10)
    assert m.status()["cache"]["complete"] == 1
    leave_free(disk, 4)
    wait_for(lambda: m.status()["cache"]["used_bytes"] == 0)


def test_mount_warns_if_the_reserve_takes_all_inodes(zc, tmp_path):
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=64m,nr_inodes=4000", "none", tmp_path], check=True)
    try:
        for i in range(3600):
            (tmp_path / str(i)).touch()
        m, said = mount(zc, str(tmp_path / "cache"), "--allow-tmpfs")
        assert "inodes" in said and m.umount().returncode == 0
    finally:
        subprocess.run(["umount", "--lazy", tmp_path], check=True)
