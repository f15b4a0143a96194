# SPDX-License-Identifier: Apache-2.0
"""Appends and updates of stored files: the result does not depend on what the cache holds, and a failure loses
nothing."""

import contextlib
import errno
import functools
import io
import itertools
import json
import mmap
import os
import re
import subprocess
import sys
import zipfile
from pathlib import Path

import pytest
from support.clouds import errno_of
from support.data import MIB, make_bytes
from support.sources import ON_CLOUDS, Source
from support.tiers import on
from support.zcache import settle, wait_for

CACHE = 60 * MIB  # so that the smallest file needs a multipart upload
NEW = b"new\0" * 1000
MAPS_DIRECT_FILES = tuple(map(int, re.findall(r"\d+", os.uname().release)[:2])) >= (6, 6)


@functools.lru_cache(maxsize=1)
def archive_of(size):
    file = io.BytesIO()
    with zipfile.ZipFile(file, "w") as archive:
        archive.writestr(zipfile.ZipInfo("old"), make_bytes(size, 1))
    return file.getvalue()


def append(path):
    with open(path, "ab") as file:
        file.write(NEW)


def update(path):
    with open(path, "r+b") as file:
        file.seek(MIB)
        file.write(NEW)


def add_member(path):
    with zipfile.ZipFile(path, "a") as archive:
        archive.writestr(zipfile.ZipInfo("new"), NEW)


def update_everywhere(path):
    """Returns to each part, so that the whole file must be on the cache disk."""
    with open(path, "r+b", buffering=0) as file:
        for start in 0, MIB:
            for offset in range(start, os.path.getsize(path), 4 * MIB):
                os.pwrite(file.fileno(), NEW, offset)


def cache_file(mount, name, state):
    path = mount.join(name)
    if state == "partial":
        with open(path, "rb") as file:
            file.read(os.path.getsize(path) // 2)
    elif state == "warm":
        mount.read(name)
    elif state == "pinned":
        mount.zc.ok("pin", path)
    settle([mount])


def on_disk(change, data, work):
    """Returns the result of the change on a local disk."""
    path = Path(work, "local")
    path.write_bytes(data)
    change(path)
    return path.read_bytes()


def has(place, name, data):
    """Keeps pytest from printing the difference between two large values."""
    return place.get(name) == data


def drop_staged(mount):
    wait_for(lambda: mount.status()["stage"]["writing"] == 0)
    for file in json.loads(mount.zc.ok("staged", "list", "--json", mount).stdout)["files"]:
        mount.zc.ok("staged", "drop", mount, file["id"])


@pytest.fixture(scope="module", params=["file", pytest.param("versitygw", marks=pytest.mark.nightly), on("webhdfs"),
                                        *ON_CLOUDS])
def source(request, base):
    made = Source(request.param, os.path.join(base, "updates-" + request.param),
                  lambda: request.getfixturevalue("hdfs_cluster"))
    yield made
    made.stop()


def cases():
    for share, state, change in itertools.product((0.3, 0.6, 1.5), ("cold", "partial", "warm", "pinned"),
                                                  (append, update, add_member, update_everywhere)):
        if share > 1 and (state == "pinned" or change is update_everywhere):  # both need a file that fits
            continue
        in_gate = (share, state, change) in ((0.6, "warm", add_member), (0.6, "pinned", update_everywhere),
                                             (1.5, "warm", append))
        yield pytest.param(share, state, change, marks=[] if in_gate else [pytest.mark.nightly])


@pytest.mark.parametrize(("share", "state", "change"), list(cases()))
def test_a_change_does_not_depend_on_what_is_cached(zc, source, share, state, change):
    place, old = source.place(), archive_of(int(share * CACHE))
    place.put("a.zip", old)
    mount = place.mount(zc, "--writable", size=str(CACHE))
    cache_file(mount, "a.zip", state)
    # These stores cannot copy parts, so the cache must hold the whole file.
    # HDFS refuses the write, which is then a lost change. Google fails the upload, which leaves a staged file.
    loses_write = share > 1 and source.kind == "webhdfs" and change is not append
    if loses_write or (share > 1 and source.kind == "gcs"):
        with pytest.raises(OSError):
            change(mount.join("a.zip"))
        drop_staged(mount)
        assert has(place, "a.zip", old)
    else:
        change(mount.join("a.zip"))
        assert has(place, "a.zip", on_disk(change, old, zc.work))
    assert mount.status()["cache"]["used_bytes"] <= CACHE
    if loses_write:
        zc.fails("umount", mount, words="writes to 1 file .* 'a.zip'")
        mount.ended()
    place.delete("a.zip")


@pytest.fixture
def directory(work):
    return Source("file", os.path.join(work, "store"), None).place()


def downloads_of_reading(mount, name):
    before = mount.status()["fetch"]["store_bytes"]
    mount.read(name)
    return mount.status()["fetch"]["store_bytes"] - before


@pytest.mark.nightly
def test_a_cached_file_whose_copy_fits_stays_cached(zc, directory):
    directory.put("a", archive_of(20 * MIB))
    mount = directory.mount(zc, "--writable", size=str(CACHE))
    mount.warm("a")
    append(mount.join("a"))
    assert downloads_of_reading(mount, "a") == 0


@pytest.mark.nightly
@pytest.mark.parametrize("change", [append, lambda path: open(path, "r+b").close()], ids=["changed", "unchanged"])
def test_a_pin_covers_its_file_again_after_an_update(zc, directory, change):
    directory.put("a", archive_of(40 * MIB))
    directory.put("other", bytes(40 * MIB))
    mount = directory.mount(zc, "--writable", size=str(CACHE))
    zc.ok("pin", mount.join("a"))
    change(mount.join("a"))

    def is_protected():
        zc.run("free", mount.join("a"))
        zc.run("warm", mount.join("other"))
        settle([mount])
        return downloads_of_reading(mount, "a") == 0

    wait_for(is_protected, step=1)


@contextlib.contextmanager
def full_cache(zc, directory):
    """Yields a mount whose cache has space for a small archive, but not for a copy of a.zip."""
    directory.put("a.zip", archive_of(6 * MIB))
    mount = directory.mount(zc, "--writable", size="12MiB")
    with open(mount.join("filler"), "wb", buffering=0) as filler:
        filler.write(bytes(8 * MIB))
        yield mount
    assert has(directory, "a.zip", archive_of(6 * MIB))


def test_zipfile_loses_nothing_in_a_full_cache(zc, directory):
    with full_cache(zc, directory) as mount:
        assert errno_of(add_member, mount.join("a.zip")) == errno.ENOSPC
    add_member(mount.join("a.zip"))
    assert has(directory, "a.zip", on_disk(add_member, archive_of(6 * MIB), zc.work))


@pytest.mark.parametrize("upgrades", [False, pytest.param(True, marks=pytest.mark.nightly)])
def test_an_open_for_update_leaves_the_lack_of_space_to_the_changes(zc, directory, upgrades):
    with full_cache(zc, directory) as mount, open(mount.join("a.zip"), "r+b", buffering=0) as file:
        fd = file.fileno()
        if upgrades:
            zc.ok("upgrade", mount.path)
            mount.pid = mount.status()["pid"]
        assert os.pread(fd, 100, MIB) == archive_of(6 * MIB)[MIB:MIB + 100]
        for call in (os.write, fd, NEW), (os.ftruncate, fd, 0), (os.posix_fallocate, fd, 0, 7 * MIB):
            assert errno_of(*call) == errno.ENOSPC, call[0]
        with mmap.mmap(fd, 0, mmap.MAP_SHARED if MAPS_DIRECT_FILES else mmap.MAP_PRIVATE) as mapping:
            assert mapping[:100] == archive_of(6 * MIB)[:100]
        end = mount.read("a.zip")[-70:]
        assert errno_of(os.pwrite, fd, NEW, os.fstat(fd).st_size - 70) == errno.ENOSPC
        assert mount.read("a.zip")[-70:] == end
    zc.fails("umount", mount, words="writes to 1 file .* 'a.zip'")
    mount.ended()


@pytest.mark.parametrize("ending", ["munmap", *(pytest.param(ending, marks=pytest.mark.nightly)
                                                for ending in ("msync", "exit", "upgrade"))])
def test_lost_changes_of_a_mapping_are_reported(zc, directory, ending):
    with full_cache(zc, directory) as mount:
        fd = os.open(mount.join("a.zip"), os.O_RDWR)
        if not MAPS_DIRECT_FILES:
            assert errno_of(mmap.mmap, fd, 0) == errno.ENODEV
            os.close(fd)
            return
        try:
            end = {"msync": "m.flush()", "exit": "os._exit(0)"}.get(ending, "m.close()")
            job = subprocess.run([sys.executable, "-Sc", f"import mmap, os; m = mmap.mmap({fd}, 0); m[0] = 1; {end}"],
                                 pass_fds=[fd], capture_output=True, text=True, check=False)
            assert job.returncode == (1 if ending == "msync" else 0), job.stderr
            if ending == "upgrade":
                zc.ok("upgrade", mount.path)
                mount.pid = mount.status()["pid"]
            assert errno_of(os.fsync, fd) == errno.ENOSPC
            wait_for(lambda: os.pread(fd, 2, 0) == b"PK")
        finally:
            assert errno_of(os.close, fd) == errno.ENOSPC
    assert mount.status()["fuse"]["lost_mappings"] == 1
    assert "changes were lost" in zc.run("status", mount).stdout
    assert "a.zip: changes through a shared mapping are lost" in zc.log_tail()
    zc.fails("umount", mount, words="changes to 1 mapped file were lost")
    mount.ended()


@pytest.mark.nightly
@pytest.mark.parametrize("mib", [1, 20])
def test_zipfile_loses_nothing_if_an_outage_ends_after_its_open(zc, proxy, new_bucket, mib):
    """Only downloads fail, so the store would accept a truncated archive."""
    faults, server = proxy
    old = archive_of(mib * MIB)
    bucket = new_bucket(server, {"a.zip": old})
    mount = zc.mount(f"s3://{bucket}", "--writable", "--read-timeout", "2s",
                     env={**server.env(), "AWS_ENDPOINT_URL": faults.url})

    def members():
        stored = server.client().get_object(Bucket=bucket, Key="a.zip")["Body"].read()
        return zipfile.ZipFile(io.BytesIO(stored)).namelist()

    faults.fault("slowdown", match=f"GET /{bucket}/a.zip")
    assert errno_of(add_member, mount.join("a.zip")) == errno.EIO
    faults.clear()
    assert members() == ["old"]
    add_member(mount.join("a.zip"))
    assert members() == ["old", "new"]


@pytest.mark.nightly
def test_the_page_cache_forgets_a_refused_write(zc, directory):
    """The open succeeds, because it copies only the end. The first part does not fit the cache."""
    directory.put("a", bytes(17 * MIB))
    mount = directory.mount(zc, "--writable", size="12MiB")
    with contextlib.suppress(OSError), open(mount.join("a"), "r+b", buffering=0) as file:
        assert file.read(100) == bytes(100)
        assert errno_of(os.pwrite, file.fileno(), b"new", 1) == errno.ENOSPC
    with open(mount.join("a"), "rb") as file:
        wait_for(lambda: os.pread(file.fileno(), 100, 0) == bytes(100))
    os.unlink(mount.join("a"))
