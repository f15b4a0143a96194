# SPDX-License-Identifier: Apache-2.0
"""Tests of readers and writers that share a file. Locks exclude each other whichever process opened the file first. An
open reader sees in-place writes of any process, with or without FUSE passthrough."""

import ast
import itertools
import mmap
import os
import subprocess
import sys
import time

import pytest
from support.data import make_bytes
from support.sources import Source
from support.zcache import wait_for


@pytest.fixture(scope="module", params=["file", "versitygw"])
def source(request, base):
    made = Source(request.param, os.path.join(base, "locks-" + request.param), None)
    yield made
    made.stop()


@pytest.fixture(params=[(), ("--write-back",), ("--passthrough", "off")], ids=["", "write-back", "no-passthrough"])
def options(request):
    return request.param


# The functions in BEFORE put a file into each of the states that it can have when a test first opens it.
def from_store(place, mount, name, data):
    place.put(name, data)


def cached(place, mount, name, data):
    place.put(name, data)
    assert mount.read(name) == data


def written(place, mount, name, data):
    with open(mount.join(name), "wb") as f:
        f.write(data)


def stored(place, name):
    try:
        return place.get(name)
    except Exception:  # each store has its own "not found" error  pylint: disable=broad-except
        return None


def written_and_read(place, mount, name, data):
    written(place, mount, name, data)
    wait_for(lambda: stored(place, name) == data)
    assert mount.read(name) == data


BEFORE = [from_store, cached, written, written_and_read]

# The code of a helper process. It evaluates each input line as a Python expression and prints the value.
PROGRAM = """
import fcntl, mmap, os, sqlite3, struct, sys
def lock(kind, f, exclusive):
    if kind == "flock":
        fcntl.flock(f, (fcntl.LOCK_EX if exclusive else fcntl.LOCK_SH) | fcntl.LOCK_NB)
    else:
        arg = struct.pack("hhqqi4x", fcntl.F_WRLCK if exclusive else fcntl.F_RDLCK, 0, 0, 0, 0)
        fcntl.fcntl(f, fcntl.F_SETLK if kind == "fcntl" else 37, arg)  # F_OFD_SETLK
def second(kind, path, mode):
    with open(path, mode, buffering=0) as f:
        try:
            lock(kind, f, mode != "rb")
            return "has it"
        except BlockingIOError:
            return "waits"
def run(code):
    exec(code, globals())
"""
LOOP = """
for line in sys.stdin:
    print(repr(eval(line)), flush=True)
"""


class Program:
    """A separate Python process. Calling the object evaluates an expression in that process."""

    def __init__(self):
        self.process = subprocess.Popen([sys.executable, "-c", PROGRAM + LOOP], stdin=subprocess.PIPE,
                                        stdout=subprocess.PIPE, text=True)

    def __call__(self, expression):
        self.process.stdin.write(expression + "\n")
        self.process.stdin.flush()
        return ast.literal_eval(self.process.stdout.readline())

    def do(self, code):
        self(f"run({code!r})")


@pytest.fixture
def program():
    """Provides program(), which starts a Program. All of them are killed after the test."""
    started = []

    def start():
        started.append(Program())
        return started[-1]

    yield start
    for p in started:
        p.process.kill()
        p.process.communicate()


def test_locks_exclude_each_other_whichever_process_opened_the_file_first(zc, source, options, program):
    place = source.place()
    mount = place.mount(zc, "--writable", "--metadata-ttl", "minimal", *options)
    one, other = program(), program()
    seen, right = {}, {}
    for before, kind, first in itertools.product(BEFORE, ["flock", "fcntl", "ofd"], ["rb", "r+b", "ab"]):
        row = before.__name__, kind, first
        path = mount.join("-".join(row))
        before(place, mount, "-".join(row), b"x" * 5000)
        one.do(f"f = open({path!r}, {first!r}, buffering=0); lock({kind!r}, f, {first != 'rb'})")
        seen[row] = [other(f"second({kind!r}, {path!r}, {mode!r})") for mode in ("rb", "r+b", "ab")]
        right[row] = ["has it" if first == "rb" else "waits", "waits", "waits"]
    assert seen == right


def test_locks_outlive_renames(zc, source, program):
    """Locks stay in force across renames. S3 renames by copying, and the copy has a new modification time, which zcache
    uses to distinguish objects with equal contents. The copy must still be the same locked inode."""
    place = source.place()
    mount = place.mount(zc, "--writable")
    reader, writer = program(), program()
    orders = list(itertools.product(["file", "folder"], repeat=3))
    paths, got = [], []

    def ask():
        got.append([writer(f"second('flock', {path!r}, 'r+b')") for path in paths])

    reader.do("files = []")
    for order in orders:
        os.mkdir(mount.join("-".join(order)))
        paths.append(mount.join("-".join(order), "f"))
        written(place, mount, paths[-1], b"index")
        reader.do(f"files.append(open({paths[-1]!r}, 'rb', buffering=0)); files[-1].read()\n"
                  "lock('flock', files[-1], False)")
    ask()
    for step in range(3):
        time.sleep(1.1)
        for i, order in enumerate(orders):
            folder = os.path.dirname(paths[i])
            if order[step] == "file":
                os.rename(paths[i], paths[i] + "n")
                paths[i] += "n"
            else:
                os.rename(folder, folder + "n")
                paths[i] = os.path.join(folder + "n", os.path.basename(paths[i]))
        ask()
    assert got == [["waits"] * len(orders)] * 4


def test_a_reader_sees_changes_in_place(zc, source, options, program):
    """An open reader sees appends, overwrites, mapped writes and truncation, both through read() and through
    mappings."""
    place = source.place()
    mount = place.mount(zc, "--writable", "--metadata-ttl", "minimal", *options)
    data = make_bytes(300_000, 5)
    other = program()
    readers = {
        "read": lambda f, size: os.pread(f.fileno(), size, 0),
        "map": lambda f, size: bytes(mmap.mmap(f.fileno(), size, prot=mmap.PROT_READ)),
        "new open": lambda f, size: mount.read(f.name),
        "size": lambda f, size: os.fstat(f.fileno()).st_size,
    }
    for before in BEFORE:
        name = before.__name__
        path = mount.join(name)
        before(place, mount, name, data)
        want = bytearray(data)
        with open(path, "rb", buffering=0) as f:
            assert f.read() == data
            shared = mmap.mmap(f.fileno(), len(data), prot=mmap.PROT_READ)
            for change, after in {
                "f = open(path, 'ab', buffering=0); f.write(b'more' * 5000)": lambda w: w.extend(b"more" * 5000),
                "f = open(path, 'r+b', buffering=0); f.seek(9000); f.write(b'new')":
                    lambda w: w.__setitem__(slice(9000, 9003), b"new"),
                "f = open(path, 'r+b', buffering=0); m = mmap.mmap(f.fileno(), 0); m[5:8] = b'map'; m.close()":
                    lambda w: w.__setitem__(slice(5, 8), b"map"),
                "f = open(path, 'r+b', buffering=0); f.truncate(250_000)":
                    lambda w: w.__delitem__(slice(250_000, None)),
                "f.write(b'end')": lambda w: w.__setitem__(slice(0, 3), b"end"),
                "f.close()": lambda w: None,
            }.items():
                other.do(f"path = {path!r}\n{change}")
                after(want)
                got = {how: read(f, len(want)) for how, read in readers.items()}
                right = {how: len(want) if how == "size" else bytes(want) for how in readers}
                wrong = [how for how in readers if got[how] != right[how]]
                assert not wrong, (name, change, wrong)
                assert shared[:200_000] == want[:200_000], (name, change)
            shared.close()
        wait_for(lambda n=name, w=want: stored(place, n) == w, message=f"{name} is not in the store")
        assert mount.read(name) == want


def test_writes_to_a_mapping_are_visible_at_once_and_are_uploaded(zc, source, options, program):
    """Writes to a shared mapping are visible to readers at once. They are uploaded on fsync, on close, or on munmap if
    the mapping outlives the descriptor."""
    place = source.place()
    mount = place.mount(zc, "--writable", "--metadata-ttl", "minimal", *options)
    data = make_bytes(50_000, 6)
    for before in BEFORE:
        name, want, other = before.__name__, bytearray(data), program()
        before(place, mount, name, data)
        mapped = f"f = open({mount.join(name)!r}, 'r+b', buffering=0); m = mmap.mmap(f.fileno(), 0); m[0]"
        with open(mount.join(name), "rb", buffering=0) as f:
            assert f.read() == data

            def store(at, text, then):
                other.do(f"m[{at}:{at + len(text)}] = {text!r}; {then}")  # noqa: B023
                want[at:at + len(text)] = text  # noqa: B023
                assert os.pread(f.fileno(), len(want), 0) == want, (name, then)  # noqa: B023

            def sent(when):
                wait_for(lambda: stored(place, name) == want, 20, message=f"{name}, {when}")  # noqa: B023

            other.do(mapped)
            store(10, b"one", "m.flush(); os.fsync(f.fileno())")
            sent("sync")
            store(20, b"two", "f.write(b'')")
            store(30, b"three", "m.close(); f.close()")
            sent("close")
            other.do(mapped)
            store(40, b"four", "f.close()")
            store(50, b"five", "m[0]")
            assert mount.read(name) == want
            store(20_000, b"six", "m.close()")
            sent("map after close")
        assert mount.read(name) == want


def test_tail_follows_appended_lines(zc, source, options):
    place = source.place()
    place.put("log", b"first\n")
    mount = place.mount(zc, "--writable", *options)
    with subprocess.Popen(["tail", "-f", "-s", "0.1", mount.join("log")], stdout=subprocess.PIPE, text=True) as tail:
        assert tail.stdout.readline() == "first\n"
        for n in range(3):
            subprocess.run(["sh", "-c", f'echo line {n} >> "$0"', mount.join("log")], check=True)
            assert tail.stdout.readline() == f"line {n}\n"
        tail.kill()


@pytest.mark.parametrize("journal", ["delete", "wal"])
def test_a_sqlite_reader_sees_commits_and_its_locks_hold(zc, source, program, journal):
    place = source.place()
    mount = place.mount(zc, "--writable")
    path = mount.join("rows.db")
    reader, writer = program(), program()
    writer.do(f"db = sqlite3.connect({path!r}); db.execute('pragma journal_mode={journal}'); "
              "db.execute('create table t (n)'); db.commit(); db.close()")
    reader.do(f"db = sqlite3.connect({path!r})")
    assert reader("db.execute('select count(*) from t').fetchall()") == [(0,)]
    writer.do(f"db = sqlite3.connect({path!r})")
    for n in range(1, 4):
        writer.do("db.execute('insert into t values (1)'); db.commit()")
        assert reader("db.execute('select count(*) from t').fetchall()") == [(n,)]
    reader.do("db.execute('begin'); db.execute('select * from t').fetchall()")
    writer.do("db.execute('pragma busy_timeout=0')")
    assert writer("[db.execute('insert into t values (1)').rowcount, 0]") == [1, 0]
    writer.do("try: db.commit(); got = 'written'\nexcept sqlite3.OperationalError: got = 'waits'")
    assert writer("got") == {"delete": "waits", "wal": "written"}[journal]
    for process in reader, writer:
        process.do("db.close()")


def test_an_hdf5_writer_is_refused_beside_a_reader(zc, source, program):
    place = source.place()
    mount = place.mount(zc, "--writable")
    path = mount.join("d.h5")
    reader, writer = program(), program()
    opened = "import h5py\ntry: f = h5py.File({!r}, {!r}); got = 'open'\nexcept BlockingIOError: got = 'busy'"
    writer.do(opened.format(path, "w") + "\nf['a'] = [1, 2, 3]; f.close()")
    reader.do(opened.format(path, "r"))
    writer.do(opened.format(path, "r+"))
    assert [reader("got"), writer("got")] == ["open", "busy"]
    reader.do("f.close()")
    writer.do(opened.format(path, "r+") + "\nf['a'][0] = 7; f.close()")
    reader.do(opened.format(path, "r"))
    assert reader("list(map(int, f['a'][:]))") == [7, 2, 3]


@pytest.mark.parametrize("source", ["versitygw"], indirect=True)
class TestWithGlobalLocks:
    """The daemon then keeps all flock locks, and must behave like the kernel."""

    @pytest.fixture(autouse=True)
    def global_locks(self, zc):
        zc.daemon_env["ZCACHE_GLOBAL_LOCKS"] = "true"
        yield
        assert all("locks" in mount.status() for mount in zc.mounts)

    def test_locks_exclude_each_other(self, zc, source, program):
        test_locks_exclude_each_other_whichever_process_opened_the_file_first(zc, source, (), program)

    def test_locks_outlive_renames(self, zc, source, program):
        test_locks_outlive_renames(zc, source, program)

    def test_sqlite_locks_hold(self, zc, source, program):
        test_a_sqlite_reader_sees_commits_and_its_locks_hold(zc, source, program, "delete")

    def test_hdf5_locks_hold(self, zc, source, program):
        test_an_hdf5_writer_is_refused_beside_a_reader(zc, source, program)
