# SPDX-License-Identifier: Apache-2.0
"""Tests of cache directories between mounts: kept caches, changes made while nothing was mounted, and the removal of a
cache in the background."""

import contextlib
import fcntl
import glob
import json
import os
import shlex
import signal
import subprocess

import pytest
from servers.oddstore import OddStore
from support.zcache import alive, wait_for

pytestmark = pytest.mark.in_default

SIZE = 1 << 20


@pytest.fixture
def source(work):
    folder = os.path.join(work, "source")
    os.makedirs(folder)
    for i in range(3):
        with open(os.path.join(folder, f"f{i}"), "wb") as f:
            f.write(os.urandom(SIZE + i))
    return folder


def assert_same_files(m, source, names=("f0", "f1", "f2")):
    for name in names:
        with open(os.path.join(source, name), "rb") as f:
            assert m.read(name) == f.read(), name


def kept(zc, source, **kw):
    """Mounts the source with --keep-cache, caches all files and unmounts. Returns the finished mount."""
    m = zc.mount(f"file://{source}", keep=True, **kw)
    m.warm("")
    assert m.umount().returncode == 0
    return m


def test_a_kept_file_that_was_changed_is_fetched_again(zc, source):
    m = kept(zc, source)
    with open(m.backing_file(SIZE + 1), "r+b") as f:
        f.seek(5000)
        f.write(b"XXXX")
    again = zc.mount(f"file://{source}", keep=True, point=m.path, cache=m.cache)
    assert_same_files(again, source)
    assert again.status()["cache"]["bad_chunks"] == 1
    assert again.umount().returncode == 0


def test_a_mount_without_the_option_leaves_a_kept_cache(zc, source):
    m = kept(zc, source)
    used = m.used()
    # A mount that fails must not remove the kept cache.
    script = "mount --bind /dev/null /dev/fuse; exec " + shlex.join(
        [zc.binary, "mount", "--cache-dir", m.cache, f"file://{source}", m.path])
    failed = subprocess.run(["unshare", "-m", "sh", "-c", script], env=zc.env, capture_output=True, text=True,
                            check=False)
    assert failed.returncode == 1
    assert m.used() >= used
    # A mount that succeeds uses the kept cache and leaves it in place.
    r = zc.ok("mount", "--cache-dir", m.cache, "--cache-size", "4MiB", f"file://{source}", m.path)
    assert "an earlier one kept" in r.stderr
    status = json.loads(zc.ok("status", "--json", m.path).stdout)
    assert status["cache"]["complete"] == 3
    zc.ok("umount", m.path)
    assert m.used() >= used


def test_caches_are_listed_and_removed(zc, source):
    m = kept(zc, source)

    def caches():
        return json.loads(zc.ok("cache", "list", "--json", "--cache-dir", m.cache).stdout)["caches"]

    [one] = caches()
    assert one["kept"] and not one["in_use"] and one["files"] == 3 and one["bytes"] >= 3 * SIZE
    assert one["source"] == f"file://{source}"
    again = zc.mount(f"file://{source}", keep=True, point=m.path, cache=m.cache)
    [one] = caches()
    assert one["in_use"] and one["mountpoint"] == m.path and one["pid"] == again.pid
    r = zc.run("cache", "remove", "--cache-dir", m.cache, one["name"])
    assert r.returncode == 1 and "in use" in r.stderr
    assert_same_files(again, source)
    assert again.umount().returncode == 0
    assert one["name"] in zc.ok("cache", "list", "--cache-dir", m.cache).stdout
    zc.ok("cache", "remove", one["path"] + "/")
    assert caches() == [] and os.listdir(m.cache) == []
    r = zc.run("cache", "remove", "--cache-dir", m.cache, one["name"])
    assert r.returncode == 1 and "cache list" in r.stderr


def test_the_second_mount_of_a_source_reads_the_first_ones_data(zc, source):
    first = zc.mount(f"file://{source}")
    first.warm("")
    second = zc.mount(f"file://{source}", point=zc.place()[0], cache=first.cache)
    assert_same_files(second, source)
    assert second.status()["backend"]["bytes"] == 0


def test_folders_in_place_of_cached_files(zc, source):
    m = zc.mount(f"file://{source}", keep=True)
    m.warm("")
    m.kill()
    for path in glob.glob(m.cache + "/*/objects/*/*"):
        os.unlink(path)
        os.makedirs(path + "/below")
    again = zc.mount(f"file://{source}", keep=True, point=m.path, cache=m.cache)
    assert_same_files(again, source)
    assert again.umount().returncode == 0


@contextlib.contextmanager
def stopped_in_removal(m):
    """Makes the kernel send SIGSTOP to the daemon when it has removed the first of two files from its cache. Yields a
    function that returns whether this has happened."""
    [objects] = glob.glob(m.cache + "/*/objects")
    os.mkdir(objects + "/watched")
    for name in "ab":
        os.mknod(f"{objects}/watched/{name}")
    fd = os.open(objects + "/watched", os.O_RDONLY)
    try:
        fcntl.fcntl(fd, fcntl.F_SETSIG, signal.SIGSTOP)
        fcntl.fcntl(fd, fcntl.F_SETOWN, m.pid)
        fcntl.fcntl(fd, fcntl.F_NOTIFY, fcntl.DN_DELETE)
        yield lambda: len(os.listdir(f"/proc/self/fd/{fd}")) == 1  # closing a duplicate would end the notification
    finally:
        os.close(fd)
        os.kill(m.pid, signal.SIGCONT)


def test_nobody_waits_for_the_removal_of_a_cache(zc, source):
    """A new mount does not wait for the removal of the previous cache. The stopped daemon simulates a slow removal of a
    million files."""
    m = zc.mount(f"file://{source}")
    m.warm("")
    with stopped_in_removal(m) as is_stopped:
        subprocess.run(["umount", m.path], check=True)
        wait_for(is_stopped)
        again = zc.mount(f"file://{source}", point=m.path, cache=m.cache)
        assert_same_files(again, source)
        assert is_stopped()
    wait_for(lambda: not alive(m.pid))
    m.over = True
    assert again.umount().returncode == 0


@pytest.mark.usefixtures("idle_clock")
@pytest.mark.parametrize("options", [(), ("--timeout", "2s")], ids=["default", "timeout"])
def test_umount_tells_how_far_the_removal_is(zc, source, options):
    m = zc.mount(f"file://{source}")
    m.warm("")
    with stopped_in_removal(m):
        assert "its cache is being removed in the background" in zc.ok("umount", *options, m.path).stderr
    m.ended()


def test_what_a_killed_removal_left_goes_with_the_next_mount(zc, source):
    m = zc.mount(f"file://{source}")
    m.warm("")
    m.kill()
    [folder] = os.listdir(m.cache)
    os.rename(os.path.join(m.cache, folder), os.path.join(m.cache, "removed-0123456789abcdef"))
    again = zc.mount(f"file://{source}", point=m.path, cache=m.cache)
    wait_for(lambda: not glob.glob(m.cache + "/removed-*"))
    assert_same_files(again, source)
    assert again.umount().returncode == 0


@pytest.mark.parametrize("options", [(), ("--kernel-view", "on")], ids=["plain", "view"])
def test_a_remount_shows_what_has_changed(zc, source, options):
    """An indefinite metadata TTL lasts for one mount only: the next mount sees changes, even with a kept cache."""
    options = ("--metadata-ttl", "indefinite", *options)
    m = zc.mount(f"file://{source}", *options, keep=True)
    assert sorted(os.listdir(m.path)) == ["f0", "f1", "f2"]
    assert_same_files(m, source)
    assert m.umount().returncode == 0
    with open(os.path.join(source, "f1"), "wb") as f:
        f.write(b"new")
    os.rename(os.path.join(source, "f2"), os.path.join(source, "f3"))
    again = zc.mount(f"file://{source}", *options, keep=True, point=m.path, cache=m.cache)
    assert_same_files(again, source, ("f0", "f1", "f3"))
    assert sorted(os.listdir(again.path)) == ["f0", "f1", "f3"]
    assert again.umount().returncode == 0


def test_a_remount_shows_what_other_mounts_have_changed(zc):
    """A remount with a kept cache sees other clients' changes at once. It lists many directories with one request, as a
    mount with an empty cache does."""
    options = "--writable", "--metadata-ttl", "10m"
    with OddStore({f"d{n:02}/{name}": b"old" for n in range(60) for name in "abc"}) as store:
        def walk(m):
            before = store.count(key="")
            found = {os.path.relpath(os.path.join(at, name), m) for at, _, files in os.walk(m) for name in files}
            return found, store.count(key="") - before

        m = zc.mount("s3://bucket", *options, keep=True, server=store)
        assert walk(m)[0] == set(store.objects)
        assert m.read("d00/a") == b"old"
        assert m.umount().returncode == 0
        for n in range(60):
            store.put(f"d{n:02}/a", b"newer")
            store.delete(f"d{n:02}/b")
        m = zc.mount("s3://bucket", *options, keep=True, point=m.path, cache=m.cache, server=store)
        assert m.read("d00/a") == b"newer"
        found, asked = walk(m)
        assert found == set(store.objects) and asked < 15, asked
        assert m.umount().returncode == 0


def names(top):
    return {os.path.relpath(os.path.join(at, name), top) for at, folders, files in os.walk(top)
            for name in folders + files}


# The steps of each case, in a directory that contains a/x, a/sub/y, b/z and b/sub/w. A pair is a rename, a name is a
# mkdir, and "-name" is a directory that is emptied directly in the source and then removed through the mount.
MOVED = {
    "made again": [("a", "c"), "a", "a/sub"],
    "in each other's place": [("a", "c"), ("b", "a"), ("c", "b")],
    "made again below": [("a", "b/a"), ("b/sub", "b/a/old"), "b/sub", "a"],
    "removed elsewhere": ["-a", "a", "a/sub"],
}


def test_a_remount_knows_renamed_folders(zc, work):
    """After a remount, no directory shows the cached entries of another directory that had the same path earlier."""
    source = os.path.join(work, "source")
    for case in MOVED:
        for path in "a/x", "a/sub/y", "b/z", "b/sub/w":
            os.makedirs(os.path.dirname(os.path.join(source, case, path)), exist_ok=True)
            with open(os.path.join(source, case, path), "w", encoding="ascii") as f:
                f.write(path)
    options = "--writable", "--metadata-ttl", "10m"
    m = zc.mount(f"file://{source}", *options, keep=True)
    assert names(m.path) == names(source)
    for case, steps in MOVED.items():
        for step in steps:
            if isinstance(step, tuple):
                os.rename(*(m.join(case, path) for path in step))
            elif step.startswith("-"):  # empty the directory in the source, then remove it through the mount
                for folder in "sub", "":
                    for file in os.scandir(os.path.join(source, case, step[1:], folder)):
                        if file.is_file():
                            os.unlink(file)
                        else:
                            os.rmdir(file)
                with contextlib.suppress(OSError):
                    os.rmdir(m.join(case, step[1:]))
            else:
                os.mkdir(m.join(case, step))
    assert m.umount().returncode == 0
    again = zc.mount(f"file://{source}", *options, keep=True, point=m.path, cache=m.cache)
    assert names(again.path) == names(source)
    assert again.umount().returncode == 0
