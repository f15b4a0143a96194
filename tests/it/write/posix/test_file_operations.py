# SPDX-License-Identifier: Apache-2.0
"""Tests of writing through a mount, on every kind of source. They check both the store's contents and what reads
return."""

import errno
import mmap
import os
import random
import subprocess
import threading

import pytest
from support.data import MIB, make_bytes
from support.seeds import seed_or
from support.sources import HIERARCHICAL, ON_CLOUDS, Source
from support.tiers import on
from support.zcache import wait_for

pytestmark = [pytest.mark.pidns("full"), pytest.mark.in_default, pytest.mark.waits]

KINDS = ["file", "versitygw", pytest.param("ceph", marks=pytest.mark.full), on("minio"), on("seaweedfs"),
         on("webhdfs"), on("httpfs"), *ON_CLOUDS,
         *(pytest.param(kind, marks=pytest.mark.full) for kind in HIERARCHICAL)]
SEED = seed_or(17)
STEPS = int(os.environ.get("WRITE_STEPS") or 300)


@pytest.fixture(scope="module", params=KINDS)
def source(request, base):
    made = Source(request.param, os.path.join(base, "write-" + request.param),
                  lambda: request.getfixturevalue("hdfs_cluster"))
    yield made
    made.stop()


@pytest.fixture
def place(source):
    return source.place()


@pytest.fixture
def mount(zc, place):
    return place.mount(zc, "--writable")


def write(path, data, mode="wb"):
    with open(path, mode) as f:
        f.write(data)


def read(path):
    with open(path, "rb") as f:
        return f.read()


def error_of(call, *args, **kw):
    with pytest.raises(OSError) as e:
        call(*args, **kw)
    return errno.errorcode[e.value.errno]


@pytest.mark.parametrize("size", [0, 1, 100_000, 5 * MIB, 40 * MIB + 123])
def test_a_closed_file_is_in_the_store_and_in_the_cache(place, mount, size):
    data = make_bytes(size, size)
    write(mount.join("f"), data)
    assert place.get("f") == data
    before = mount.requests()
    assert read(mount.join("f")) == data
    assert mount.requests()["gets"] == before["gets"], "what was written is downloaded again"
    assert os.stat(mount.join("f")).st_size == size


def test_writes_in_any_order_give_the_right_contents(place, mount):
    """Writes out of order, as zip, HDF5 and MP4 writers do: beyond the end, back into the header, and into a hole."""
    path, want = mount.join("f"), bytearray()
    with open(path, "w+b") as f:
        for off, data in [(0, b"head" * 1000), (9 * MIB, b"x" * 5000), (2, b"HEAD"), (3 * MIB, make_bytes(2 * MIB, 1))]:
            f.seek(off)
            f.write(data)
            want.extend(bytes(max(0, off + len(data) - len(want))))
            want[off:off + len(data)] = data
        f.flush()
        f.seek(0)
        assert f.read() == want
        f.truncate(8 * MIB + 1)
        del want[8 * MIB + 1:]
        f.truncate(10 * MIB)
        want.extend(bytes(2 * MIB - 1))
    assert place.get("f") == want == read(path)


def test_overwrites_appends_and_truncations_of_a_stored_file_reach_the_store(place, mount):
    data = bytearray(make_bytes(6 * MIB, 2))
    place.put("d/f", bytes(data))
    path = mount.join("d", "f")
    with open(path, "r+b") as f:
        f.seek(MIB)
        f.write(b"changed")
    data[MIB:MIB + 7] = b"changed"
    assert place.get("d/f") == data
    for i in range(3):  # like a logger that opens its file for each line
        write(path, b"line %d\n" % i, "ab")
        data += b"line %d\n" % i
        assert place.get("d/f") == data
    os.truncate(path, 10)
    assert place.get("d/f") == read(path) == data[:10]


def test_a_reader_keeps_the_version_that_it_opened(place, mount):
    old, new = make_bytes(MIB, 3), make_bytes(2 * MIB, 4)
    place.put("f", old)
    with open(mount.join("f"), "rb") as reader:
        assert reader.read(10) == old[:10]
        write(mount.join("f"), new)
        assert read(mount.join("f")) == new
        assert reader.read() == old[10:]
    assert read(mount.join("f")) == new == place.get("f")


def test_a_reader_sees_each_appended_line_at_once(mount):
    """A reader sees each line as soon as it is written, which `tail -f` relies on."""
    with open(mount.join("log"), "wb", buffering=0) as log, open(mount.join("log"), "rb") as tail:
        for i in range(20):
            log.write(b"line %d\n" % i)
            assert tail.read() == b"line %d\n" % i
            assert os.stat(mount.join("log")).st_size == log.tell()


def test_writes_to_a_shared_mapping_reach_the_store(place, mount):
    with open(mount.join("f"), "w+b") as f:
        f.truncate(3 * MIB)
        with mmap.mmap(f.fileno(), 3 * MIB) as m:
            m[5:10] = b"hello"
            m[2 * MIB:2 * MIB + 3] = b"abc"
            m.flush()
    want = bytearray(3 * MIB)
    want[5:10], want[2 * MIB:2 * MIB + 3] = b"hello", b"abc"
    assert place.get("f") == want


def test_namespace_calls_have_their_posix_results(place, mount):
    os.makedirs(mount.join("a", "b"))
    write(mount.join("a", "b", "f"), b"one")
    write(mount.join("a", "g"), b"two")
    assert sorted(os.listdir(mount.join("a"))) == ["b", "g"]
    assert error_of(os.mkdir, mount.join("a")) == "EEXIST"
    assert error_of(os.rmdir, mount.join("a", "b")) == "ENOTEMPTY"
    os.rename(mount.join("a", "g"), mount.join("a", "b", "f"))  # over an existing file
    assert read(mount.join("a", "b", "f")) == b"two" == place.get("a/b/f")
    assert not os.path.exists(mount.join("a", "g"))
    os.rename(mount.join("a", "b"), mount.join("c"))
    assert read(mount.join("c", "f")) == b"two" == place.get("c/f")
    assert os.listdir(mount.join("a")) == []
    os.rmdir(mount.join("a"))
    os.unlink(mount.join("c", "f"))
    assert error_of(open, mount.join("c", "f")) == "ENOENT"
    os.symlink("x", mount.join("link"))
    assert os.readlink(mount.join("link")) == "x" and error_of(open, mount.join("link")) == "ENOENT"
    os.unlink(mount.join("link"))
    os.rmdir(mount.join("c"))
    assert os.listdir(mount) == []


def test_an_exclusive_create_fails_if_the_store_has_the_name(place, mount):
    write(mount.join("lock"), b"", "xb")
    assert place.get("lock") == b""
    assert error_of(open, mount.join("lock"), "xb") == "EEXIST"
    place.put("other", b"of another node")  # created after the mount has cached the listing
    assert error_of(open, mount.join("other"), "xb") == "EEXIST"
    assert place.get("other") == b"of another node"


def test_a_save_by_rename_leaves_only_the_final_name(place, mount):
    """Saves as most applications do: writes a temporary file, syncs it and renames it over the target."""
    for i in range(3):
        with open(mount.join(".state.tmp"), "wb") as f:
            f.write(b"state %d" % i)
            f.flush()
            os.fsync(f.fileno())
        os.replace(mount.join(".state.tmp"), mount.join("state"))
        assert place.get("state") == read(mount.join("state")) == b"state %d" % i
    assert os.listdir(mount) == ["state"]


def test_writes_after_a_rename_go_to_the_new_name(place, mount):
    with open(mount.join("log"), "ab") as f:
        f.write(b"before, ")
        f.flush()
        os.rename(mount.join("log"), mount.join("log.1"))
        f.write(b"after")
    assert place.get("log.1") == b"before, after" == read(mount.join("log.1"))


def test_a_rename_or_chmod_does_not_label_cached_data_with_another_clients_version(zc, place):
    """Another client overwrites a file just before the mount renames it or changes its mode. The mount must not take
    its cached or staged data for the contents of that client's version."""
    place.put("f", b"one")
    m = place.mount(zc, "--writable", "--metadata-ttl", "3s")
    assert read(m.join("f")) == b"one"
    place.put("f", b"two")
    os.rename(m.join("f"), m.join("g"))
    wait_for(lambda: read(m.join("g")) == b"two", message="not their bytes")
    place.put("g", b"six")
    os.chmod(m.join("g"), 0o600)
    wait_for(lambda: read(m.join("g")) == b"six", message="not their bytes")
    with open(m.join("log"), "wb") as f:
        f.write(b"mine")
        f.flush()
        os.fsync(f.fileno())
        place.put("log", b"x")
        os.rename(m.join("log"), m.join("log.1"))
        f.write(b", too")
    assert place.get("log.1") == b"mine, too" == read(m.join("log.1"))


def test_an_unlinked_file_stays_readable_while_it_is_open(mount):
    with open(mount.join("f"), "w+b") as f:
        f.write(b"still here")
        f.flush()
        os.unlink(mount.join("f"))
        f.seek(0)
        assert f.read() == b"still here"
    assert os.listdir(mount) == []


def test_attribute_calls_on_a_descriptor_work_after_a_rename_or_unlink(place, mount):
    """fchmod, futimens and ftruncate apply to the open file even after a rename or unlink."""
    with open(os.open(mount.join("f.tmp"), os.O_CREAT | os.O_RDWR, 0o600), "w+b") as f:
        f.write(b"x" * 5000)
        f.flush()
        assert os.fstat(f.fileno()).st_mode & 0o777 == 0o600
        os.rename(mount.join("f.tmp"), mount.join("f"))
        os.fchmod(f.fileno(), 0o640)
        os.utime(f.fileno(), (10**9, 10**9))
        os.truncate(f.fileno(), 3000)
        assert os.fstat(f.fileno()).st_size == os.stat(mount.join("f")).st_size == 3000
        assert os.stat(mount.join("f")).st_mode & 0o777 == 0o640
        os.utime(f.fileno(), (10**9, 10**9))
    assert os.stat(mount.join("f")).st_mtime == 10**9
    assert os.stat(mount.join("f")).st_mode & 0o777 == 0o640
    assert place.get("f") == b"x" * 3000
    with open(mount.join("f"), "r+b") as f:
        os.unlink(mount.join("f"))
        os.truncate(f.fileno(), 2000)
        os.fchmod(f.fileno(), 0o600)
        assert (os.fstat(f.fileno()).st_size, os.fstat(f.fileno()).st_nlink) == (2000, 0)


@pytest.mark.extended  # needs rsync
def test_cp_rsync_and_tar_copy_a_tree_unchanged(place, mount, work):
    """Trees that `cp -a`, `rsync -a` and tar write into the mount arrive in the store unchanged."""
    tree = os.path.join(work, "tree")
    files = {f"d{i % 3}/f{i}": make_bytes(i * 7000, i) for i in range(12)}
    for name, data in files.items():
        os.makedirs(os.path.dirname(os.path.join(tree, name)), exist_ok=True)
        write(os.path.join(tree, name), data)
    subprocess.run(["cp", "-a", tree, mount.join("cp")], check=True)
    subprocess.run(["rsync", "-a", tree + "/", mount.join("rsync")], check=True)
    subprocess.run(f"mkdir {mount}/tar && tar -C {tree} -c . | tar -C {mount}/tar -x", shell=True, check=True)
    for name, data in files.items():
        for top in "cp", "rsync", "tar":
            assert place.get(f"{top}/{name}") == data, (top, name)
    subprocess.run(["diff", "-r", tree, mount.join("rsync")], check=True)


def test_the_files_of_concurrent_writers_are_all_stored(place, mount):
    files = {f"dir/{i}": make_bytes(50_000 + i, i) for i in range(200)}
    os.mkdir(mount.join("dir"))
    names, failed = list(files), []

    def work(part):
        for name in part:
            try:
                write(mount.join(name), files[name])
            except OSError as e:
                failed.append((name, e))

    threads = [threading.Thread(target=work, args=(names[i::8],)) for i in range(8)]
    for t in threads:
        t.start()
    for t in threads:
        t.join()
    assert not failed
    assert sorted(os.listdir(mount.join("dir"))) == sorted(n[4:] for n in names)
    for name, data in files.items():
        assert read(mount.join(name)) == data
    for name in random.Random(SEED).sample(names, 20):
        assert place.get(name) == files[name]


class Model:
    """Performs the same random calls on the mount and on a local directory, and asserts that the results are equal."""

    def __init__(self, mount, local, seed):
        self.tops, self.random = (str(mount), local), random.Random(seed)
        self.names = [f"{d}{n}" for d in ("", "x/", "x/y/", "z/") for n in "abc"]
        self.dirs = ["x", "x/y", "z", "a"]

    def both(self, call):
        results = []
        for top in self.tops:
            try:
                results.append(call(top))
            except OSError as e:
                results.append(errno.errorcode[e.errno])
        return results

    def step(self):
        rnd = self.random
        name, other, folder = rnd.choice(self.names), rnd.choice(self.names), rnd.choice(self.dirs)
        data = rnd.randbytes(rnd.choice([0, 1, 5000, 70_000, 300_000]))
        off = rnd.randrange(100_000)

        def patch(top):
            with open(os.path.join(top, name), "r+b") as f:
                f.seek(off)
                f.write(data)

        def size(top):
            path = os.path.join(top, name)
            return "directory" if os.path.isdir(path) else os.stat(path).st_size  # POSIX defines no size for it

        steps = {
            "write": lambda top: write(os.path.join(top, name), data),
            "append": lambda top: write(os.path.join(top, name), data, "ab"),
            "patch": patch,
            "truncate": lambda top: os.truncate(os.path.join(top, name), off),
            "read": lambda top: read(os.path.join(top, name)),
            "size": size,
            "unlink": lambda top: os.unlink(os.path.join(top, name)),
            "rename": lambda top: os.rename(os.path.join(top, name), os.path.join(top, other)),
            "mkdir": lambda top: os.mkdir(os.path.join(top, folder)),
            "rmdir": lambda top: os.rmdir(os.path.join(top, folder)),
            "rename-dir": lambda top: os.rename(os.path.join(top, folder), os.path.join(top, "w")),
            "rename-back": lambda top: os.rename(os.path.join(top, "w"), os.path.join(top, folder)),
            "list": lambda top: sorted(os.listdir(os.path.join(top, folder))),
        }
        what = rnd.choice(list(steps))
        ours, theirs = self.both(steps[what])
        assert ours == theirs, (what, name, other, folder, ours if isinstance(ours, str) else "",
                                theirs if isinstance(theirs, str) else "")

    def same(self):
        trees = []
        for top in self.tops:
            tree = {}
            for path, dirs, files in os.walk(top):
                rel = os.path.relpath(path, top)
                tree |= {os.path.join(rel, d): None for d in dirs}
                tree |= {os.path.join(rel, f): read(os.path.join(path, f)) for f in files}
            trees.append(tree)
        assert trees[0] == trees[1]


def test_random_calls_have_the_same_results_as_on_a_local_disk(zc, place, work):
    local = os.path.join(work, "local")
    os.mkdir(local)
    mount = place.mount(zc, "--writable")
    model = Model(mount, local, SEED)
    for i in range(STEPS):
        model.step()
        if i % 50 == 49:
            model.same()
    assert mount.umount().returncode == 0
    model.tops = (str(place.mount(zc)), local)  # a new mount shows what the store holds
    model.same()


def test_a_rename_leaves_no_directory_behind(zc, place):
    """The directories have no markers, as after an upload by another tool."""
    trees = {"flat": ["f"], "deep": ["a/b/c/f"], "mixed": ["a-1", "a/b/f", "a/b/g", "a/f", "ab/f", "z"]}
    paths = [f"{top}/{name}" for top, names in trees.items() for name in names]
    for path in paths:
        place.put(path, path.encode())
    writer = place.mount(zc, "--writable")
    for top in trees:
        os.rename(writer.join(top), writer.join("new-" + top))
    reader = place.mount(zc)
    assert sorted(os.listdir(reader)) == sorted("new-" + top for top in trees)
    assert [reader.read("new-" + path).decode() for path in paths] == paths


def test_writes_fail_with_erofs_without_writable(zc, place):
    place.put("f", b"x")
    m = place.mount(zc)
    assert error_of(open, m.join("f"), "ab") == "EROFS"
    assert error_of(os.mkdir, m.join("d")) == "EROFS"


# Ways in which the writer opens the file: (open flags, whether the file exists beforehand).
SEEN = {"new": (os.O_CREAT | os.O_WRONLY, False), "emptied": (os.O_TRUNC | os.O_WRONLY, True),
        "appended to": (os.O_APPEND | os.O_WRONLY, True), "changed": (os.O_RDWR, True)}


@pytest.mark.parametrize("how", SEEN)
def test_readers_and_mappings_see_each_write(place, mount, how):
    """Each write is visible to read() at once, and soon afterwards in a mapping that another thread reads
    continuously."""
    flags, there = SEEN[how]
    if there:
        place.put("f", b"0" * 5000)
    writer, over = os.open(mount.join("f"), flags), threading.Event()
    os.write(writer, b"1" * 5000)
    reader = os.open(mount.join("f"), os.O_RDONLY)
    with mmap.mmap(reader, 0, prot=mmap.PROT_READ) as mapped:
        def look():
            while not over.is_set():
                assert mapped[:5000]
        looks = threading.Thread(target=look)
        looks.start()
        try:
            for i in range(100):
                data, at = b"%09d" % i, i * 13
                if flags & os.O_APPEND:
                    at = os.fstat(writer).st_size
                    os.write(writer, data)
                else:
                    os.pwrite(writer, data, at)
                    wait_for(lambda at=at, data=data: mapped[at:at + 9] == data, 10, message="the map is old")
                assert os.pread(reader, 9, at) == data
        finally:
            over.set()
            looks.join()
    os.close(reader)
    os.close(writer)
