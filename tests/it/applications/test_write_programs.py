# SPDX-License-Identifier: Apache-2.0
"""Tests of real applications and libraries that write through a mount. The result is then downloaded directly from the
store, and the same application verifies that copy."""

import os
import pathlib
import subprocess
import sys
import threading

import pytest
from support import pod_user
from support.conditions import prove_conditions
from support.data import files_below, make_bytes
from support.layouts import LAYOUTS, layout_fixture  # noqa: F401
from support.paths import ROOT, python_of
from support.sources import Source
from support.tiers import on
from support.zcache import wait_for

pytestmark = pytest.mark.waits

WRITE = os.path.join(ROOT, "tests/writers/write.py")
SMALL = ["npy", "memmap", "hdf5", "lmdb", "zip", "torch"]
PYPI = ["safetensors", "parquet", "tensorboard"]
LARGE = {"dcp": "tests", "lightning": "tests", "tensorflow": "tensorflow", "datasets": "datasets",
         "delta": "tables", "lance": "tables", "duckdb": "tables"}


@pytest.fixture(scope="module")
def source(request, base):
    made = Source(request.param, os.path.join(base, "programs-" + request.param),
                  lambda: request.getfixturevalue("hdfs_cluster"))
    yield made
    made.stop()


@pytest.fixture
def place(source):
    return source.place()


@pytest.fixture
def mount(layout, place, monkeypatch, work):
    """Provides the root of the source in each layout, and runs the test and later fixtures as the layout's user."""
    root = layout.mount(place)
    if layout.is_volume:  # the user needs a writable home, and may have no entry in /etc/passwd
        monkeypatch.setenv("HOME", work)
        monkeypatch.setenv("LOGNAME", "pod")
    with layout.as_application():
        yield root


@pytest.fixture
def copied(place, work):
    """Provides copied(), which downloads the store's files to a local directory and returns that directory."""
    def copy():
        folder = os.path.join(work, "copy")
        os.mkdir(folder)
        place.copy(folder)
        return folder
    return copy


s3_only = pytest.mark.parametrize("source", ["versitygw"], indirect=True)
each_store = pytest.mark.parametrize(
    "source", ["versitygw", "file", on("webhdfs", pytest.mark.full)], indirect=True)


def each(test):
    """Puts the store before the layout in the test's name, where conftest.py looks for HDFS."""
    return pytest.mark.parametrize("layout", LAYOUTS, indirect=True)(each_store(test))


def sh(script, **names):
    """Runs a bash script with the keyword arguments as environment variables, and returns its output. Fails if the
    script fails or writes to standard error."""
    env = {**os.environ, "GIT_CONFIG_GLOBAL": "/dev/null", "GIT_AUTHOR_NAME": "a", "GIT_AUTHOR_EMAIL": "a@b",
           "GIT_COMMITTER_NAME": "a", "GIT_COMMITTER_EMAIL": "a@b", **{k: str(v) for k, v in names.items()}}
    run = subprocess.run(["bash", "-ec", script], env=env, stdin=subprocess.DEVNULL, capture_output=True, text=True,
                         timeout=600, check=False)
    assert run.returncode == 0 and not run.stderr, f"status {run.returncode}\n{run.stdout}{run.stderr}"
    return run.stdout


@s3_only
@pytest.mark.parametrize("kind", SMALL + PYPI + [pytest.param(kind, marks=pytest.mark.full) for kind in LARGE])
def test_a_library_reads_back_its_output(mount, copied, kind):
    python = sys.executable if kind in SMALL else python_of(LARGE.get(kind, "writers"))
    write_and_check(kind, python, mount, copied)


# Hadoop's login needs an entry in /etc/passwd, which the user of a volume may lack.
@pytest.mark.full
@pytest.mark.parametrize("layout", ["single", "pair", "added"], indirect=True)
@pytest.mark.parametrize("source", ["versitygw", "file"], indirect=True)
def test_spark_reads_back_its_output(mount, copied):
    write_and_check("spark", python_of("spark"), mount, copied)


def restore_links(folder):
    """Turns the stored form of symbolic links into real ones, as `rclone copy --links` does. Returns the directory."""
    for stored in list(pathlib.Path(folder).rglob("*.rclonelink")):
        stored.with_suffix("").symlink_to(stored.read_text())
        stored.unlink()
    return folder


def write_and_check(kind, python, mount, copied):
    with subprocess.Popen([python, WRITE, kind, mount], env={**os.environ, "GLOO_SOCKET_IFNAME": "lo"},
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as program:
        assert "written\n" in iter(program.stdout.readline, "")
        if kind == "tensorboard":  # its log is uploaded up to 10 seconds late; unmounting flushes it
            assert mount.umount().returncode == 0
        program.communicate(restore_links(copied()) + "\n")
    assert program.returncode == 0


@pytest.mark.full
def test_datasets_works_on_a_read_only_mount_without_its_cache(zc, work):
    """Hugging Face's datasets library writes cache files next to the data, which fails on a read-only mount. It works
    once its caching is disabled."""
    script = """
import sys, datasets
datasets.Dataset.from_dict({"x": range(3000)}).save_to_disk(sys.argv[1])
data = datasets.load_from_disk(sys.argv[2])
try:
    data.shuffle()
except OSError as e:
    print(e.strerror)
datasets.disable_caching()
print(len(data.shuffle().map(lambda row: {"y": 1}).filter(lambda row: row["x"] % 2)))
"""
    os.mkdir(work + "/source")
    m = zc.mount(f"file://{work}/source", "--metadata-ttl", "minimal")
    said = subprocess.run([python_of("datasets"), "-c", script, work + "/source/set", m.join("set")], check=True,
                          stdout=subprocess.PIPE, text=True)
    assert said.stdout.split("\n")[:2] == ["Read-only file system", "1500"]


@pytest.fixture
def tree(work):
    """Provides a git repository with two commits and 30 files of different sizes and modification times."""
    top = os.path.join(work, "repository")
    for i in range(30):
        path = os.path.join(top, f"d{i % 3}", f"f{i}")
        os.makedirs(os.path.dirname(path), exist_ok=True)
        with open(path, "wb") as f:
            f.write(make_bytes(i * 900, i))
        os.utime(path, (1e9 + i, 1e9 + i))
    sh('cd "$T"; git init -q; git add d0; git commit -qm one; git add .; git commit -qm two', T=top)
    return top


@each
def test_cp_rsync_and_tar_copy_a_tree_correctly(mount, copied, tree):
    """cp, rsync and tar copy a tree correctly, and a repeated rsync transfers only the changed files."""
    said = sh('''
        mkdir "$M/cp" "$M/tar"
        cp -a "$T"/d* "$M/cp"
        tar -C "$T" -cf "$M/tar/all.tar" d0 d1
        tar -C "$M/tar" -xf "$M/tar/all.tar"
        rsync -a "$T"/d* "$M/rsync"
        rsync -a --stats "$T"/d* "$M/rsync" | grep 'files transferred'
        echo changed > "$T/d0/f3"
        rsync -a --stats "$T"/d* "$M/rsync" | grep 'files transferred'
    ''', T=tree, M=mount)
    assert said.split("\n")[:2] == ["Number of regular files transferred: 0", "Number of regular files transferred: 1"]
    folder = copied()
    sh('''
        diff -r -x .git "$T" "$C/rsync"
        git -C "$T" checkout -q d0/f3
        diff -r -x .git "$T" "$C/cp"
        diff -r "$T/d0" "$C/tar/d0"
        diff -r "$T/d1" "$C/tar/d1"
        tar -C "$T" -df "$C/tar/all.tar" d1
    ''', T=tree, C=folder)
    assert os.stat(mount.join("cp/d0/f6")).st_mtime == 1e9 + 6


@each
def test_a_renamed_directory_accepts_new_files(place, mount):
    """Commits a job as Spark does: renames the first task's output directory, then moves other tasks' files into it."""
    with pod_user.switched(to_user=False):
        for task in "1", "2":
            place.put(f"tasks/{task}/part/deep/f{task}", task.encode())
    os.rename(mount.join("tasks/1/part"), mount.join("part"))
    os.rename(mount.join("tasks/2/part/deep/f2"), mount.join("part/f2"))
    assert place.get("part/f2") == b"2"
    assert os.path.isdir(mount.join("part/deep"))
    os.rename(mount.join("part"), mount.join("all"))
    with open(mount.join("all/deep/new"), "wb") as f:
        f.write(b"new")
    assert place.get("all/deep/new") == b"new" and place.get("all/deep/f1") == b"1"
    assert sorted(os.listdir(mount.join("all"))) == ["deep", "f2"]


@each
def test_git_changes_reach_the_store(mount, copied, tree):
    sh('''
        git clone -q --no-local "$T" "$M/r"
        cd "$M/r"
        echo new > new
        git add new
        git commit -qm three
        git checkout -q -b other HEAD~1
        git checkout -q -
        git gc -q
        git fsck --no-progress
        test -z "$(git status --porcelain)"
    ''', T=tree, M=mount)
    said = sh('''
        cd "$C/r"
        git fsck --no-progress
        git status --porcelain
        git log --format=%s
        cat new
    ''', C=copied())
    assert said == "three\ntwo\none\nnew\n"


@s3_only
def test_a_bare_repository_is_cloned_once_it_has_refs(mount, place, tree, work):
    """A bare repository with packed references has an empty refs directory, which an upload to S3 omits. git can clone
    the repository once that directory has been recreated."""
    sh('git clone -q --bare "$T" "$W/bare"; git -C "$W/bare" pack-refs --all', T=tree, W=work)
    for name in files_below(work + "/bare"):
        with open(f"{work}/bare/{name}", "rb") as f:
            place.put("bare/" + name, f.read())
    said = sh('''
        ! git clone -q "$M/bare" "$W/clone" 2>&1
        mkdir "$M/bare/refs"
        git clone -q "$M/bare" "$W/clone"
        diff -r -x .git "$T" "$W/clone"
    ''', T=tree, M=mount, W=work)
    assert "does not exist" in said


@each
@pytest.mark.parametrize("journal", ["delete", "wal"])
def test_sqlite_commits_reach_the_store(mount, copied, journal):
    """SQLite's committed transactions reach the store in both journal modes, and no journal files remain after
    closing."""
    sh('''
        sqlite3 "$M/a.db" "pragma journal_mode=$J; create table t (a)" >/dev/null
        for i in 1 2 3; do
            sqlite3 "$M/a.db" "insert into t select value from json_each('[1,2,3]'); begin; delete from t; rollback"
        done
    ''', M=mount, J=journal)
    assert os.listdir(mount) == ["a.db"]
    assert sh('sqlite3 "$C/a.db" "pragma integrity_check; select sum(a) from t"', C=copied()) == "ok\n18\n"


@s3_only
def test_zip_and_vim_update_their_files(mount, copied, tree):
    sh('''
        cd "$T"
        zip -qr "$M/a.zip" d0
        zip -qr "$M/a.zip" d1
        vim -es -u NONE -c 'call setline(1, "one")' -c wq "$M/text"
        vim -es -u NONE -c 'set backup undofile' -c 'call append(1, "two")' -c w \\
            -c 'call append(2, "three")' -c wq "$M/text"
    ''', T=tree, M=mount)
    assert sorted(os.listdir(mount)) == [".text.un~", "a.zip", "text", "text~"]
    folder = copied()
    sh('cd "$C"; unzip -q a.zip; diff -r d0 "$T/d0"; diff -r d1 "$T/d1"', C=folder, T=tree)
    with open(folder + "/text", encoding="ascii") as f:
        assert f.read() == "one\ntwo\nthree\n"


@s3_only
def test_tail_follows_a_local_log(mount, place):
    """`tail -f` follows a log on the node that writes it. The store gets the new lines on fsync and on close."""
    with open(mount.join("log"), "w", encoding="ascii", buffering=1) as log:
        with subprocess.Popen(["tail", "-n", "+1", "-s", "0.1", "-f", mount.join("log")], stdout=subprocess.PIPE,
                              text=True) as tail:
            for i in range(5):
                log.write(f"line {i}\n")
                assert tail.stdout.readline() == f"line {i}\n"
            tail.terminate()
        os.fsync(log.fileno())
        assert place.get("log").endswith(b"line 4\n")
        log.write("the end\n")
    assert place.get("log").endswith(b"line 4\nthe end\n")


@s3_only
def test_a_written_file_reports_a_large_block_size(place, mount):
    """Files that are open for writing report a large st_blksize. Python and stdio size their buffers by it, and every
    write is a FUSE request."""
    place.put("old", b"x")
    for name in "new", "old":
        with open(mount.join(name), "wb") as f:
            assert os.fstat(f.fileno()).st_blksize == 128 << 10


@s3_only
def test_tensorboard_events_are_uploaded_in_batches(mount, place):
    """TensorBoard reopens its log for each event. The first event is uploaded at once, and later ones in batches."""
    def log(i):
        with open(mount.join("events.out.tfevents.1"), "ab" if i else "wb") as f:
            f.write(b"%03d" % i)

    log(0)
    assert place.get("events.out.tfevents.1") == b"000"
    before = mount.status()["backend"]["puts"]
    for i in range(1, 100):
        log(i)
    assert mount.status()["backend"]["puts"] - before <= 3  # at most one upload every 10 seconds
    wait_for(lambda: len(place.get("events.out.tfevents.1")) == 300, 30)


def test_a_proven_condition_needs_no_head(zc, stores, new_bucket):
    """Once a store has enforced If-None-Match, an exclusive create needs no HEAD request first. That saves cp and tar
    one request per file."""
    server = stores.get("versitygw")
    bucket = new_bucket(server, {"there": b"x"})
    m = zc.mount(f"s3://{bucket}", "--writable", server=server)
    assert os.listdir(m) == ["there"]
    server.client().put_object(Bucket=bucket, Key="new", Body=b"of another node")

    def create(name):
        with open(m.join(name), "xb") as f:
            f.write(name.encode())

    prove_conditions(m)
    before = m.requests()["heads"]
    create("last")
    assert m.requests()["heads"] == before
    with pytest.raises(FileExistsError):
        create("new")
    assert m.read("new") == b"of another node"


def test_cp_with_write_back_finishes_while_the_store_is_frozen(zc, own_server, new_bucket, tree):
    """cp creates each file with O_EXCL, which normally needs a request to the store. With --write-back it does not, so
    cp finishes even though the store is frozen."""
    bucket = new_bucket(own_server, {"there": b"x"})
    m = zc.mount(f"s3://{bucket}", "--writable", "--write-back", server=own_server)
    assert os.listdir(m) == ["there"]
    own_server.freeze()
    timer = threading.Timer(20, own_server.thaw)
    timer.start()
    sh('cp "$T"/d0/* "$M"', T=tree, M=m)
    assert timer.is_alive(), "cp waited for the store"
    own_server.thaw()
    timer.cancel()
    assert m.umount().returncode == 0
    objects = own_server.client().list_objects_v2(Bucket=bucket)["Contents"]
    assert len(objects) == 11 and sum(o["Size"] for o in objects) == 1 + 900 * sum(range(0, 30, 3))
