# SPDX-License-Identifier: Apache-2.0
"""Tests of mounts whose names never change: --snapshot, which loads the directory tree from a file instead of the
store, and the kernel view, in which the kernel serves cached files without the daemon."""

import errno
import json
import os
import signal
import stat
import subprocess
import sys

import pytest
from support.data import make_bytes
from support.paths import ROOT
from support.zcache import wait_for

READER = os.path.join(ROOT, "tests/readers/records.py")
TREE = {"a.txt": 10, "empty": 0, "train/n01/1.jpg": 5000, "train/n01/2.jpg": 6000, "train/n02/1.jpg": 7000,
        "train-2/x": 100, "val/é ü": 300}


def names_of(folder):
    return sorted(os.path.relpath(os.path.join(top, name), folder)
                  for top, dirs, files in os.walk(folder) for name in (*dirs, *files))


def put(folder, path, data):
    """Writes a file below the directory, and returns the directory's file:// URL."""
    os.makedirs(os.path.dirname(os.path.join(folder, path)), exist_ok=True)
    with open(os.path.join(folder, path), "wb") as f:
        f.write(data)
    return "file://" + folder


def test_a_snapshot_mount_lists_nothing_and_hides_remote_changes(zc, server, new_bucket, work):
    files = {name: make_bytes(size, name) for name, size in TREE.items()}
    bucket, file = new_bucket(server, files), os.path.join(work, "names")
    before = zc.mount(f"s3://{bucket}", server=server)
    told = zc.ok("snapshot", "save", file, before).stdout
    assert "7 files in 6 directories" in told and f"s3://{bucket}" in told
    want, was = names_of(before), os.stat(before.join("train/n01/1.jpg"))

    client = server.client()  # the mount with the snapshot must not see the following changes
    client.put_object(Bucket=bucket, Key="new", Body=b"new")
    client.put_object(Bucket=bucket, Key="train/n01/1.jpg", Body=b"x" * 5000)
    client.delete_object(Bucket=bucket, Key="train/n02/1.jpg")

    m = zc.mount(f"s3://{bucket}", "--snapshot", file, server=server)
    mounted = m.requests()
    assert names_of(m) == want and not os.path.exists(m.join("new"))
    now = os.stat(m.join("train/n01/1.jpg"))
    assert (now.st_ino, now.st_size, now.st_mtime_ns) == (was.st_ino, was.st_size, was.st_mtime_ns)
    for name, data in files.items():
        if name in ("train/n01/1.jpg", "train/n02/1.jpg"):
            for _ in range(2):
                with pytest.raises(OSError) as e:  # the mount never returns data of a version other than the snapshot's
                    m.read(name)
                assert e.value.errno == errno.ESTALE
        else:
            assert m.read(name) == data
    assert names_of(m) == want
    assert m.requests()["lists"] == mounted["lists"]
    assert "the version of the snapshot" in zc.log_tail()
    m.warm("val")
    assert json.loads(zc.ok("snapshot", "show", "--json", file).stdout)["files"] == 7


def test_a_listed_directory_never_changes_with_the_kernel_view(zc, server, new_bucket):
    """With --kernel-view on and no snapshot, a directory is listed on first access and never changes afterwards."""
    bucket = new_bucket(server, {f"{d}/{i}": make_bytes(500 + i, d) for d in "ab" for i in range(9)})
    m = zc.mount(f"s3://{bucket}", "--metadata-ttl", "indefinite", "--kernel-view", "on", server=server)
    assert len(os.listdir(m.join("a"))) == 9
    client = server.client()
    client.put_object(Bucket=bucket, Key="a/1", Body=b"x")
    client.delete_object(Bucket=bucket, Key="b/1")
    client.put_object(Bucket=bucket, Key="a/new", Body=b"new")
    with pytest.raises(OSError) as e:
        m.read("a/1")
    assert e.value.errno == errno.ESTALE and os.path.getsize(m.join("a/1")) == 501
    assert "the version that this mount saw first" in zc.log_tail()
    assert len(os.listdir(m.join("a"))) == 9 and len(os.listdir(m.join("b"))) == 8


def test_the_view_is_refused_if_names_may_change(zc, work):
    url = put(os.path.join(work, "one"), "f", b"x")
    point, cache = zc.place()
    for options, words in (([], "names that never change"),
                           (["--metadata-ttl", "indefinite", "--negative-metadata-ttl", "5s"], "without --negative"),
                           (["--metadata-ttl", "indefinite", "--writable"], "exclude each other")):
        zc.fails("mount", "--cache-dir", cache, "--kernel-view", "on", *options, url, point, words=words)
    assert "if they never do, use --frozen with --kernel-view auto" in zc.mount(url).status()["kernel_view"]


def test_one_view_serves_several_sources_and_keeps_them(zc, work):
    urls = [put(os.path.join(work, d), f"{d}/{i}", make_bytes(900 + i, d)) for d in ("one", "two") for i in range(9)]
    m = zc.mount([f"/sets/a={urls[0]}", f"/b={urls[-1]}"], "--metadata-ttl", "indefinite", "--kernel-view", "on")
    before = attributes(m)
    view(m)
    was = opens(m)
    assert attributes(m) == before
    assert m.read("sets/a/one/3") == make_bytes(903, "one") and m.read("b/two/8") == make_bytes(908, "two")
    assert opens(m) == was, "the daemon was asked"
    zc.fails("source", "add", m, "/c=" + urls[0], words="keeps its sources")
    zc.fails("source", "remove", m, "/b", words="keeps its sources")


def test_a_source_that_is_shown_twice_has_the_view_at_both_paths(zc, work):
    url = put(os.path.join(work, "one"), "f", b"x")
    m = zc.mount([f"/a={url}", f"/b={url}"], "--metadata-ttl", "indefinite", "--kernel-view", "on")
    view(m)
    assert m.read("a/f") == m.read("b/f") == b"x" and opens(m) == 0
    zc.ok("free", m.join("a"))
    assert not [name for _, _, names in os.walk(m.view()) for name in names]


def test_one_snapshot_fixes_the_names_of_several_sources(zc, work):
    folders = [os.path.join(work, name) for name in ("one", "two")]
    urls = [put(folder, f"d/{i}", make_bytes(1000, i)) for i, folder in enumerate(folders)]
    file = os.path.join(work, "names")
    both = [f"/s/{i}={url}" for i, url in enumerate(urls)]
    m = zc.mount(both)
    zc.ok("snapshot", "save", file, m)
    for folder in folders:
        put(folder, "d/later", b"later")
    m = zc.mount(both, "--snapshot", file)
    assert names_of(m) == ["s", "s/0", "s/0/d", "s/0/d/0", "s/1", "s/1/d", "s/1/d/1"]
    assert m.read("s/1/d/1") == make_bytes(1000, 1)
    m = zc.mount(urls[0], "--snapshot", file)
    assert names_of(m) == ["d", "d/0"]
    zc.ok("source", "remove", zc.mount(both, "--snapshot", file), "/s/0")


def test_unusable_snapshots_and_options_are_refused(zc, work):
    url = put(os.path.join(work, "one"), "d/f", b"x")
    other = put(os.path.join(work, "two"), "f", b"x")
    file, cut = os.path.join(work, "names"), os.path.join(work, "cut")
    m = zc.mount(url)
    zc.ok("snapshot", "save", file, m)
    point, cache = zc.place()

    def fails(*options, words, source=url):
        zc.fails("mount", "--cache-dir", cache, *options, source, point, words=words)

    fails("--snapshot", file, source=other, words=["is not of file://.*two", "but of file://.*one"])
    fails("--snapshot", file, "--writable", words="exclude each other")
    fails("--snapshot", file, "--metadata-ttl", "5m", words="no effect with --snapshot")
    fails("--snapshot", os.path.join(work, "nowhere"), words="No such file")
    fails("--snapshot", "/etc/passwd", words=["not a snapshot", "snapshot save"])
    with open(file, "rb") as f, open(cut, "wb") as to:
        to.write(f.read()[:-1])
    fails("--snapshot", cut, words="truncated")
    assert "truncated" in zc.run("doctor", "--cache-dir", cache, "--snapshot", cut, url).stdout
    zc.fails("snapshot", "show", cut, words="truncated")
    zc.fails("snapshot", "save", os.path.join(work, "no/where"), m, words="No such file")
    zc.fails("snapshot", "save", cut, work, words="not a mount|no mount|in no mount|is not")
    zc.fails("snapshot", words="save FILE MOUNTPOINT", status=2)
    zc.fails("snapshot", "save", m, file, words="the FILE comes first", status=2)
    assert os.path.getsize(cut) == os.path.getsize(file) - 1  # the failed save has left the existing file unchanged


def attributes(folder):
    """Returns {path: stat fields} for every file and directory, without inode numbers and link counts."""
    seen = {}
    for path in names_of(folder):
        st = os.lstat(os.path.join(folder, path))
        seen[path] = st.st_mode, st.st_uid, st.st_gid, st.st_mtime_ns, st.st_size if stat.S_ISREG(st.st_mode) else 0
    return seen


def opens(m):
    return m.status()["fuse"]["opens"]


def view(m, *paths):
    """Warms the given paths, or the whole mount, and waits until the kernel view is active."""
    m.warm(*paths)
    wait_for(lambda: m.status()["kernel_view"] == "on", message="no view")


@pytest.fixture(params=["snapshot", "listed"])
def frozen(zc, work, request):
    """Provides (a directory of 200 files, its URL, mount options with which names never change)."""
    folder = os.path.join(work, "data")
    for i in range(200):
        url = put(folder, f"d{i % 5}/{i}", make_bytes(3000 + i, i))
    put(folder, "empty", b"")
    file = os.path.join(work, "names")
    if request.param == "listed":
        return folder, url, ["--metadata-ttl", "indefinite", "--kernel-view", "on"]
    m = zc.mount(url)
    zc.ok("snapshot", "save", file, m)
    m.umount()
    return folder, url, ["--snapshot", file, "--kernel-view", "auto"]


def test_cached_files_bypass_the_daemon_until_they_are_freed(zc, frozen):
    folder, url, options = frozen
    m = zc.mount(url, *options)
    before, inside = attributes(m), os.open(m.join("d1"), os.O_RDONLY)
    view(m)
    was = opens(m)
    assert attributes(m) == before
    for path in names_of(folder):
        if os.path.isfile(os.path.join(folder, path)):
            with open(os.path.join(folder, path), "rb") as f:
                assert m.read(path) == f.read()
    assert opens(m) == was, "the daemon was asked"
    # A directory descriptor that was opened before the view became active still works.
    with open(os.open("1", os.O_RDONLY, dir_fd=inside), "rb") as f:
        assert f.read() == make_bytes(3001, 1)
    os.close(inside)
    was = opens(m)
    assert not os.path.exists(m.join("nowhere"))
    assert "freed 40 files" in zc.ok("free", m.join("d2")).stdout
    wait_for(lambda: os.listdir(os.path.join(m.view(), "d2")) == [], message="links keep what was freed")
    wait_for(lambda: m.read("d2/2") == make_bytes(3002, 2) and opens(m) > was, message="the kernel knows the old file")
    view(m, "d2")
    assert m.umount().returncode == 0


def test_the_view_of_a_killed_daemon_stays_readable_and_can_be_replaced(zc, frozen):
    _, url, options = frozen
    m = zc.mount(url, *options, keep=True)
    view(m)
    assert m.read("d3/8") == make_bytes(3008, 8)
    m.kill()
    assert m.read("d3/3") == make_bytes(3003, 3)
    again = zc.mount(url, *options, point=m.path, cache=m.cache, keep=True)  # replaces the dead mount
    view(again)
    assert again.read("d3/3") == make_bytes(3003, 3)
    os.kill(again.pid, signal.SIGTERM)
    again.ended()


def test_a_mount_works_if_the_kernel_refuses_its_view(zc, frozen, work):
    """The kernel rejects the view's overlay if the cache itself is on overlayfs, as in a container. The mount still
    works, and removes the view's hard links so that eviction can free space."""
    _, url, options = frozen
    layers = [os.path.join(work, name) for name in ("lower", "upper", "work", "disk")]
    for path in layers:
        os.mkdir(path)
    lower, upper, layer, disk = layers
    subprocess.run(["mount", "-t", "overlay", "-o", f"lowerdir={lower},upperdir={upper},workdir={layer}", "none", disk],
                   check=True)
    try:
        m = zc.mount(url, *options, cache=disk + "/cache")
        m.warm()
        wait_for(lambda: "refuses an overlay" in m.status()["kernel_view"], message="it does not")
        wait_for(lambda: not [name for _, _, names in os.walk(m.view()) for name in names], message="links are left")
        assert {name: m.read(name) for name in ("d1/1", "empty")} == {"d1/1": make_bytes(3001, 1), "empty": b""}
        assert m.umount().returncode == 0
    finally:
        subprocess.run(["umount", "-l", disk], check=True)


def test_other_users_enter_the_view_only_with_allow_other(zc, frozen):
    """The view enforces the same access rule as FUSE: only the mounting user has access, unless --allow-other is
    given."""
    _, url, options = frozen
    for more, status in ((), 1), (("--allow-other",), 0):
        m = zc.mount(url, *options, *more)
        view(m)
        root = os.open(m, os.O_PATH)  # Pass a descriptor, because other users cannot traverse the parent directories.
        r = subprocess.run(["setpriv", "--reuid", "65534", "--clear-groups", "cat", f"/proc/self/fd/{root}/d1/1"],
                           capture_output=True, check=False, pass_fds=[root])
        os.close(root)
        assert r.returncode == status, r.stderr
    m = zc.mount(url, *options, "--kernel-view", "off")
    m.warm()
    assert m.status()["kernel_view"] == "off: --kernel-view off"


def test_applications_read_correctly_before_and_after_linking(zc, work):
    """Each reader process reads one epoch before the kernel view becomes active, and one epoch afterwards."""
    folder, file = os.path.join(work, "records"), os.path.join(work, "names")
    subprocess.run([sys.executable, READER, "make", folder, "--records", "300"], check=True)
    first = zc.mount("file://" + folder)
    zc.ok("snapshot", "save", file, first)
    m = zc.mount("file://" + folder, "--kernel-view=auto", "--snapshot", file)
    readers = {kind: subprocess.Popen([sys.executable, READER, "read", kind, m.path, "--pause"],
                                      stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
               for kind in ("buffered", "reopened", "memmap-anew", "lmdb", "hdf5", "zip", "tar")}
    assert all(json.loads(r.stdout.readline())["wrong"] == 0 for r in readers.values())
    view(m)
    for kind, reader in readers.items():
        assert json.loads(reader.communicate("\n", timeout=60)[0])["wrong"] == 0, kind
        assert reader.returncode == 0


def test_a_container_keeps_the_view_after_an_unmount(zc, frozen):
    """After an unmount in this mount namespace, the view stays fully readable in another namespace that has a copy of
    it."""
    _, url, options = frozen
    m = zc.mount(url, *options)
    view(m)
    with subprocess.Popen(["unshare", "-m", "sh", "-c", f"cd /; echo; read x; cat {m}/d1/* {m}/empty | wc -c"],
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as other:
        other.stdout.readline()
        zc.fails("umount", "--timeout", "1s", m, words="still serves")
        assert int(other.communicate("\n", timeout=60)[0]) == sum(3000 + i for i in range(1, 200, 5))
    m.ended()
