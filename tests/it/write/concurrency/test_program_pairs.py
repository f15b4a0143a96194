# SPDX-License-Identifier: Apache-2.0
"""Tests of every pair of programs changing the same names concurrently on a slow store. Their results and the final
files must match some interleaving of their system calls on a local disk, and the store must hold the same files."""

import concurrent.futures
import errno
import itertools
import os
import pathlib
import shutil
import tempfile
import threading
import time

import pytest
from servers.s3 import FaultProxy

FILES = {"d/f": b"old", "d/other": b"other", "e/keep": b"keep"}

# Each program is a generator. It yields between system calls, where the other program may run.


def opened(path, mode, data):
    with open(path, mode, buffering=0) as f:
        yield
        f.write(data)
        yield


def appends(d):
    yield from opened(d / "f", "ab", b" appended")


def patches(d):
    yield from opened(d / "f", "r+b", b"P")


def writes(d):
    yield from opened(d / "f", "wb", b"written")


def creates(d):
    yield from opened(d / "g", "xb", b"created")


def saves(d):
    (d / "f.tmp").write_bytes(b"saved")
    yield
    (d / "f.tmp").replace(d / "f")


def reads(d):
    with open(d / "f", "rb") as f:
        yield
        return f.read().rstrip(b"\0")  # a concurrent truncate(2) may expose zeros beyond the new end


def truncates(d):
    os.truncate(d / "f", 2)
    yield from ()


def removes(d):
    (d / "f").unlink()
    yield from ()


def renames(d):
    (d / "f").rename(d / "g")
    yield from ()


def moves(d):
    (d / "f").rename(d.parent / "e/f")
    yield from ()


def replaces(d):
    (d / "other").rename(d / "f")
    yield from ()


def renames_the_folder(d):
    d.rename(d.parent / "n")
    yield from ()


def removes_all(d):
    for name in "f", "other":
        (d / name).unlink()
        yield
    d.rmdir()


def links(d):
    (d / "g").symlink_to("other")
    yield from ()


def relinks(d):
    """Replaces f by a symbolic link atomically, as `ln -sfn` does."""
    (d / "new").symlink_to("other")
    yield
    (d / "new").replace(d / "f")


def makes_a_folder(d):
    (d / "g").mkdir()
    yield from ()


PROGRAMS = [appends, patches, writes, creates, saves, reads, truncates, removes, renames, moves, replaces,
            renames_the_folder, removes_all, links, relinks, makes_a_folder]
PAIRS = {f"{a.__name__}, {b.__name__}": (a, b) for a, b in itertools.product(PROGRAMS, PROGRAMS)}


def tree(top):
    """Returns {relative path: a file's bytes, a link's target as str, or None for a directory}."""
    return {str(p.relative_to(top)): os.readlink(p) if p.is_symlink() else None if p.is_dir() else p.read_bytes()
            for p in sorted(top.rglob("*"))}


def as_stored(path, data):
    return (path + ".rclonelink", data.encode()) if isinstance(data, str) else (path, data)


def advance(program):
    """Runs a program up to its next yield. Returns (whether it has finished, its return value or error name)."""
    try:
        next(program)
        return False, None
    except StopIteration as e:
        return True, e.value
    except OSError as e:
        return True, errno.errorcode[e.errno]


def play(top, pair, turns):
    """Runs two programs in the interleaving `turns`, a list of 0s and 1s that selects the program for each step.
    Returns ((their results, the final files), the number of steps that each program took)."""
    for name, data in FILES.items():
        (top / name).parent.mkdir(parents=True, exist_ok=True)
        (top / name).write_bytes(data)
    programs, results, took = [program(top / "d") for program in pair], [None, None], [0, 0]
    for i in turns:
        if programs[i]:
            took[i] += 1
            over, results[i] = advance(programs[i])
            if over:
                programs[i] = None
    end = results, tree(top)
    shutil.rmtree(top)
    return end, took


def all_outcomes(top, pair):
    """Returns all distinct outcomes of the pair on a local disk, by running every interleaving."""
    a, b = (play(top, pair, [i] * 9)[1][i] for i in range(2))
    orders = ([int(n not in first) for n in range(a + b)] for first in itertools.combinations(range(a + b), a))
    ends = []
    for order in orders:
        end, _ = play(top, pair, order)
        if end not in ends:
            ends.append(end)
    return ends


def run_both(top, pair):
    """Runs the pair in two threads, the second starting 30 ms after the first. Returns (their results, the final
    files)."""
    start, results = threading.Barrier(2), [None, None]

    def run(i):
        start.wait()
        time.sleep(i * 0.03)
        program, over = pair[i](top / "d"), False
        while not over:
            over, results[i] = advance(program)

    threads = [threading.Thread(target=run, args=(i,)) for i in range(2)]
    for t in threads:
        t.start()
    for t in threads:
        t.join()
    return results, tree(top)


@pytest.fixture(ids="".join, params=[
    ("file", "--write-back"), ("versitygw", ""),
    *(pytest.param(more, marks=pytest.mark.full) for more in [("file", ""), ("versitygw", "--write-back")])])
def source(request, own_source):
    """Provides each source in turn. Its attribute `options` holds the mount options to use."""
    kind, option = request.param
    made = own_source(kind)
    made.options = [option] if option else []
    return made


@pytest.fixture(scope="module")
def right():
    """Provides {pair of programs: all outcomes that are possible on a local disk}."""
    ends = {}
    with tempfile.TemporaryDirectory(dir="/dev/shm") as top:
        for a, b in itertools.combinations_with_replacement(PROGRAMS, 2):
            ends[b, a] = [(results[::-1], files) for results, files in all_outcomes(pathlib.Path(top, "x"), (a, b))]
            ends[a, b] = [(results[::-1], files) for results, files in ends[b, a]]
    return ends


def test_each_pair_of_programs_ends_as_some_interleaving_on_a_local_disk(source, zc, right, work):
    place, env, proxy = source.place(), {}, None
    [store] = source.stores.values()
    store.put_many({f"{place.name}/{pair}/{path}": data for pair in PAIRS for path, data in FILES.items()})
    if source.kind == "versitygw":
        proxy = FaultProxy(store.server)
        proxy.delay(50)
        env = {"AWS_ENDPOINT_URL": proxy.url}
    mount = zc.mount(place.words(), "--writable", *source.options, env={**place.env(), **env})
    top = pathlib.Path(mount)
    with concurrent.futures.ThreadPoolExecutor(16) as pool:
        ends = dict(zip(PAIRS, pool.map(lambda name: run_both(top / name, PAIRS[name]), PAIRS), strict=True))
    wrong = [f"\n{name}: {ends[name]}\n    right: " + "\n           ".join(map(str, right[pair]))
             for name, pair in PAIRS.items() if ends[name] not in right[pair]]
    if wrong:
        pytest.fail(f"{len(wrong)} of {len(PAIRS)}" + "".join(wrong), pytrace=False)
    assert mount.umount().returncode == 0
    if proxy:
        proxy.close()
    os.mkdir(work + "/copy")
    place.copy(work + "/copy")
    stored = {path: data for path, data in tree(pathlib.Path(work, "copy")).items() if data is not None}
    shown = {f"{name}/{path}": data for name, (_, files) in ends.items() for path, data in files.items()}
    assert stored == dict(as_stored(*it) for it in shown.items() if it[1] is not None)
