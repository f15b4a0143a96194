# SPDX-License-Identifier: Apache-2.0
"""The results of the integration tests do not depend on how full the machine's disk is."""

import subprocess

import pytest
from support.zcache import Zcache

pytestmark = pytest.mark.needs("fuse")


@pytest.fixture(name="full_disk")
def _full_disk(tmp_path_factory):
    """A file system of which a twentieth is free. Request it before `zc`, so that it outlives the mounts."""
    point = tmp_path_factory.mktemp("disk")
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=100m", "none", point], check=True)
    subprocess.run(["fallocate", "--length", "95M", point / "other"], check=True)
    yield point
    subprocess.run(["umount", "-l", point], check=True)


@pytest.fixture(name="source")
def _source(tmp_path):
    (tmp_path / "file").write_bytes(b"data")
    return f"file://{tmp_path}"


@pytest.mark.parametrize("start", [Zcache.mount, Zcache.serve])
def test_daemons_cache_although_the_working_directory_is_on_a_nearly_full_disk(full_disk, zc, source, start):
    harness = Zcache(zc.binary, str(full_disk / "work"))
    try:
        daemon = start(harness, source, "--allow-tmpfs")
        daemon.warm("file")
        assert daemon.status()["cache"]["used_bytes"] > 0
    finally:
        harness.finish()


def test_a_cache_on_a_disk_that_the_test_made_keeps_the_default_free_space_ratio(full_disk, zc, source):
    m = zc.mount(source, "--allow-tmpfs", point=zc.place()[0], cache=str(full_disk / "cache"))
    zc.fails("warm", m.join("file"), words="--free-space-ratio")
