# SPDX-License-Identifier: Apache-2.0
"""What is measured. Each group sets up what its lines need and goes round by round.

Warm: zcache has it all, the page cache is dropped before each run, of both sides. Hot: the page cache
has it. Cold: zcache has nothing, the server has it in its page cache, so that the store is as fast
as this machine lets it be. Dirty pages of one run are written before the next begins, and files are
removed outside the measured time.
"""

import functools
import contextlib
import json
import os
import random
import shutil
import subprocess
import sys
import time

from .data import TABLES, copy_tree, keys_of, read_all
from .machine import (
    SERVER_HOST, TESTS, Mount, Program, ShapedLink, available_memory, drop_caches, drop_pages, run, s3, touch_memory,
    wait_in_namespace)
from .measure import Line
from .rival import minimal_fuse

MIB, GIB = 1 << 20, 1 << 30
LINK = "2gbit"
SETTLED = 3 * GIB  # more than a cold round fills

PLACES = {"near": "loopback", "far": "far"}  # far: 30 ms for each request, 50 MB/s a connection
TABLE_LATENCIES = (30, 100)  # ms
LOADS = [
    ("file", "cold model by load_file, of cat and then load_file", "s", 1.2),
    ("open", "the same by safe_open", "s", 1.2),
    ("torch", "the same by torch.load", "s", 1.2),
    ("map", "the same by a map, 32 MiB at a time", "s", 1.2),
    ("random", "the same by a map, tensors in random order", "s", 1.5),
    ("16", "cold model read by 16 threads, of one", "s", 1.1),
    ("16-gets", "requests of these, likewise", "GETs", 1.1),
    ("64", "cold model read by 64 threads, of one", "s", 1.1),
    ("64-gets", "requests of these, likewise", "GETs", 1.1),
    ("warm", "zcache warm of a cold model, of cat", "s", 1.0),
]

LINES = [
    Line("warm-large-1", "warm 1 GiB, 1 reader, of native", "MiB/s", ">=", 0.95),
    Line("warm-large-4", "warm 1 GiB, 4 readers, of native", "MiB/s", ">=", 0.95),
    Line("warm-large-mmap", "warm 1 GiB through mmap, of native", "MiB/s"),
    Line("hot-large-1", "hot 1 GiB, 1 reader, of native", "MiB/s", ">=", 0.95),
    Line("hot-large-4", "hot 1 GiB, 4 readers, of native", "MiB/s", ">=", 0.95),
    Line("warm-random", "warm random 4 KiB, mean time, of native", "us", "<=", 1.15),
    Line("warm-cpu", "daemon CPU for a warm GiB", "s", "<=", 0.02, ratio=False),
    Line("warm-small", "warm small files, shuffled, 4 threads, of native", "files/s", ">=", 0.85),
    Line("warm-small-names", "the same, names and inodes dropped as well", "files/s"),
    Line("hot-small", "hot small files, shuffled, 4 threads, of native", "files/s", ">=", 0.4),
    Line("nopass-large-1", "warm 1 GiB, 1 reader, no passthrough, of native", "MiB/s", ">=", 0.85),
    Line("nopass-large-4", "warm 1 GiB, 4 readers, no passthrough, of native", "MiB/s", ">=", 0.75),
    Line("nopass-pages", "warm model, 1 reader, no passthrough or direct I/O, of native", "MiB/s"),
    Line("nopass-pages-fuse", "the same, of a minimal FUSE server", "MiB/s", ">=", 0.9),
    Line("nopass-backward", "the same file copied backward out of a map, of native", "MiB/s"),
    Line("nopass-direct", "the same file read with --direct-io, of native", "MiB/s", ">=", 0.85),
    Line("nopass-random", "warm random 4 KiB, mean time, no passthrough, of native", "us", "<="),
    Line("nopass-random-fuse", "the same, of a minimal FUSE server", "us", "<=", 1.1),
    Line("nopass-cpu", "daemon CPU for a warm GiB, no passthrough", "s", ratio=False),
    Line("nopass-small", "warm small files, no passthrough, of native", "files/s", ">=", 0.65),
    Line("view-hot", "the same, with a snapshot", "files/s", ">=", 0.85),
    Line("view-warm", "warm small files, with a snapshot", "files/s", ">=", 0.95),
    Line("view-cpu", "daemon CPU in these reads", "ms", "<=", 20, ratio=False),
    Line("view-python", "hot files of 105 KB by open().read(), with a snapshot", "us", "<=", 1.1),
    Line("view-images", "an epoch of ImageFolder, with a snapshot", "s", "<=", 1.1),
    Line("python-files", "hot files of 105 KB by open().read(), of native", "us", "<=", 1.7),
    Line("python-images", "an epoch of ImageFolder, 4 workers, of native", "s", "<=", 1.1),
    Line("python-records", "4 KiB records by open(), from epoch 2 on, of native", "us", "<=", 1.3),
    Line("python-batches", "the same by np.memmap, a new one for each batch", "us", "<=", 1.3),
    Line("python-lmdb", "the same in LMDB", "us", "<=", 1.3),
    Line("python-hdf5", "the same by h5py", "us", "<=", 1.3),
    Line("cold-large-2gbit", "cold 1 GiB over 2 Gbit/s, of parallel GETs", "MiB/s", ">=", 0.95),
    Line("cold-large-far", "cold 1 GiB, 50 ms and 85 MB/s a connection, of 16 parallel GETs", "MiB/s"),
    Line("cold-large", "cold 1 GiB on loopback, of download to the disk", "MiB/s", ">=", 0.9),
    Line("cold-large-cpu", "daemon CPU for a cold GiB", "s", ratio=False),
    Line("cold-large-mmap", "cold 1 GiB through mmap, of download to the disk", "MiB/s", ">=", 0.9),
    Line("cold-copy", "cold model copied out of a map, of read()", "MiB/s", ">=", 0.9),
    Line("cold-copy-backward", "the same, each 32 MiB from its end", "MiB/s", ">=", 0.9),
    Line("cold-tls-cpu", "daemon CPU for a cold GiB over TLS, of the download's", "s", "<=", 1.2),
    Line("cold-small", "cold small files, 4 readers, of download with 4", "files/s", ">=", 0.7),
    Line("cold-small-cpu", "daemon CPU for a cold small file", "ms", ratio=False),
    Line("cold-small-far", "cold small files, 20 ms to the store, 4 readers, of download with 4",
         "files/s"),
    Line("warm-command", "zcache warm of small files, of download with 32", "files/s", ">=", 0.9),
    *(Line(f"load-{name}-{place}", f"{title}, {where}", unit, "<=", target)
      for place, where in PLACES.items() for name, title, unit, target in LOADS),
    Line("load-lmdb", "first epoch of LMDB, far, of a disk's", "us", "<=", 3),
    *(Line(f"table-{which}-{ms}", f"{which} cold Parquet file at {ms} ms, of cat and then pyarrow", "s", "<=",
           None if (which, ms) == ("first", 100) else 1.2)
      for ms in TABLE_LATENCIES for which in ("first", "further")),
    Line("latency", "small files, 20 ms to the store, of 0 ms, after warm", "files/s", ">=", 0.95),
    Line("latency-requests", "requests to the store in these reads", "requests", "<=", 0,
         ratio=False),
    Line("rss", "daemon's peak RSS in all of the above", "MiB", "<=", 256, ratio=False),
    Line("million-mount", "mount of a bucket with 1,000,000 keys", "s", "<=", 1, ratio=False),
    Line("million-walk", "walk of its 1,000 folders, with lstat", "s", ratio=False),
    Line("million-rss", "daemon's peak RSS in that walk", "MiB", "<=", 300, ratio=False),
    Line("write-large", "1 GiB written and closed, of a parallel upload", "MiB/s", ">=", 0.9),
    Line("write-large-cpu", "daemon CPU for a written GiB", "s", ratio=False),
    Line("write-large-2gbit", "the same over 2 Gbit/s", "MiB/s", ">=", 0.9),
    Line("write-back", "1 GiB with --write-back, of write and fsync on the disk", "MiB/s", ">=", 0.8),
    Line("write-small", "2,000 files of 105 KB, 32 writers, of 32 parallel PUTs", "files/s", ">=", 0.9),
    Line("write-small-cpu", "daemon CPU for a written small file", "ms", ratio=False),
    Line("write-rename", "write, then rename, 20 ms to the store, of a plain write", "s", "<=", 1.2),
    Line("write-rss", "daemon's memory for each open writer", "MiB", "<=", 1, ratio=False),
    Line("folder", "ls -l of 100,000 keys, of the raw listing's time", "s", "<=", 1.3),
]

GROUPS = {}


def group(*names, together=False):
    """together: the function has its reference from `both`, so that with --beside the two programs run at one time."""
    def note(function):
        GROUPS[function] = names, together
        return function
    return note


def native_copy(bench, bucket):
    """The bucket's files on the disk of the cache, in the same folders."""
    path = os.path.join(bench.scratch, "native-" + bucket)
    if not os.path.exists(path):
        copy_tree(bench.data.folder(bucket), path)
        os.sync()
    return path


@contextlib.contextmanager
def both(bench, server, bucket, prepare, **options):
    """The folders of the reference and of a mount. With --beside the first is a mount of the other program: a machine
    changes its speed more from minute to minute than programs differ. prepare(mount) comes first."""
    with contextlib.ExitStack() as stack:
        def mounted(program):
            m = stack.enter_context(bench.mount(server, bucket, program=program, **options))
            prepare(m)
            return m.path

        other = bench.options.beside
        yield mounted(other) if other else native_copy(bench, bucket), mounted(bench.zcache)


def snapshot_of(bench, server, bucket):
    """The path of a snapshot, which holds for one address of the server."""
    return os.path.join(bench.scratch, f"{bucket}-{server.port}.names")


def keep_hot(bench, bucket):
    """The store's side of a cold run comes from its page cache."""
    read_all(bench.data.folder(bucket))


def settle():
    """Both sides of a cold round begin alike: nothing left to write, and free memory that is there."""
    os.sync()
    touch_memory(min(SETTLED, available_memory() // 2))


class FilesRead:
    """files/s of readers over a shuffled list, the same order for both sides of a round."""

    def __init__(self, bench, keys):
        self.bench, self.keys = bench, keys
        self.list = os.path.join(bench.scratch, "keys")
        self.shuffle(0)

    def shuffle(self, seed):
        order = list(self.keys)
        random.Random(seed).shuffle(order)
        with open(self.list, "w", encoding="ascii") as f:
            f.writelines(k + "\n" for k in order)

    def read(self, folder, *options, threads=4):
        r = self.bench.tools.readers("small", "-t", threads, "-s", 0, *options, folder, self.list)
        return r["files"] / r["seconds"]

    def sum(self, folder):
        return self.bench.tools.readers("small", "-t", 2, "-c", folder, self.list)["sum"]


def rate(result):
    return result["bytes"] / result["seconds"] / MIB


def read_time(bench, result):
    """Mean microseconds per random read. The median would hide the slow reads."""
    return result["seconds"] * 1e6 / bench.data.sizes.random_reads


# ---- warm and hot ----

@group("warm-large-1", "warm-large-4", "warm-large-mmap", "hot-large-1", "hot-large-4",
       "warm-random", "warm-cpu")
def warm_large(bench, lines):
    native = os.path.join(native_copy(bench, "large"), "large.bin")
    readers = bench.tools.readers
    with bench.server() as server, bench.mount(server, "large") as m:
        m.warm()
        ours = os.path.join(m.path, "large.bin")
        bench.check(readers("seq", "-c", native)["sum"], readers("seq", "-c", ours)["sum"])

        def cpu_of(path, *options):
            before = m.cpu()
            r = readers(*options, path)
            if "seq" in options:
                lines.add("warm-cpu", (m.cpu() - before) / (r["bytes"] / GIB))
            return r

        for n in bench.rounds():
            for name, options in (("warm-large-1", ("seq",)), ("warm-large-4", ("seq", "-t", 4)),
                                  ("warm-large-mmap", ("mmap",))):
                lines.pair(name, lambda o=options: rate(readers(*o, native)),
                           lambda o=options: rate(cpu_of(ours, *o)), drop_caches,
                           attempts=3)
            options = ("rand", "-s", n + 1, "-n", bench.data.sizes.random_reads)
            lines.pair("warm-random", lambda o=options: read_time(bench, readers(*o, native)),
                       lambda o=options: read_time(bench, readers(*o, ours)), drop_caches, attempts=3)
        drop_caches()
        readers("seq", native)
        readers("seq", ours)
        for n in bench.rounds():
            for name, options in (("hot-large-1", ("seq", "-r", 16)),
                                  ("hot-large-4", ("seq", "-r", 32, "-t", 4))):
                lines.pair(name, lambda o=options: rate(readers(*o, native)),
                           lambda o=options: rate(readers(*o, ours)))


@group("nopass-large-1", "nopass-large-4", "nopass-cpu")
def nopass_large(bench, lines):
    native = os.path.join(native_copy(bench, "large"), "large.bin")
    readers = bench.tools.readers
    with bench.server() as server, bench.mount(server, "large", passthrough=False) as m:
        m.warm()
        ours = os.path.join(m.path, "large.bin")
        bench.check(readers("seq", "-c", native)["sum"], readers("seq", "-c", ours)["sum"])

        def read_ours(threads):
            before = m.cpu()
            r = readers("seq", "-t", threads, ours)
            lines.add("nopass-cpu", (m.cpu() - before) / (r["bytes"] / GIB))
            return rate(r)

        for _ in bench.rounds():
            for threads in 1, 4:
                lines.pair(f"nopass-large-{threads}", lambda t=threads: rate(readers("seq", "-t", t, native)),
                           lambda t=threads: read_ours(t), drop_caches, attempts=3)


@group("nopass-pages", "nopass-pages-fuse", "nopass-backward", "nopass-direct")
def nopass_pages(bench, lines):
    """The model's format gets no direct I/O by default, so it is read as every file is before Linux 6.6."""
    [name] = keys_of(bench.data.folder("model"))
    native = os.path.join(native_copy(bench, "model"), name)

    def compare(line, baseline, m, *how):
        for _ in bench.rounds():
            lines.pair(line, lambda: rate(bench.tools.readers(*how, baseline)),
                       lambda: rate(bench.tools.readers(*how, os.path.join(m.path, name))), drop_caches, attempts=3)

    with bench.server() as server:
        with bench.mount(server, "model", passthrough=False) as m, minimal_fuse(native, bench.scratch) as minimal:
            m.warm()
            compare("nopass-pages", native, m, "seq")
            compare("nopass-pages-fuse", minimal, m, "seq")
            compare("nopass-backward", native, m, "copy", "-b")
        if "nopass-direct" in lines.wanted:  # older releases lack the option
            with bench.mount(server, "model", passthrough=False, writes=["--direct-io"]) as m:
                m.warm()
                compare("nopass-direct", native, m, "seq")


@group("nopass-random", "nopass-random-fuse")
def nopass_random(bench, lines):
    """Has its own mount, because the daemon adapts to the way in which files were read before."""
    native = os.path.join(native_copy(bench, "large"), "large.bin")
    readers = bench.tools.readers
    with bench.server() as server, bench.mount(server, "large", passthrough=False) as m, \
            minimal_fuse(native, bench.scratch) as minimal:
        m.warm()
        ours = os.path.join(m.path, "large.bin")
        for n in bench.rounds():
            options = ("rand", "-s", n + 1, "-n", bench.data.sizes.random_reads)
            for name, baseline in ("nopass-random", native), ("nopass-random-fuse", minimal):
                lines.pair(name, lambda o=options, b=baseline: read_time(bench, readers(*o, b)),
                           lambda o=options: read_time(bench, readers(*o, ours)), drop_caches, attempts=3)


@contextlib.contextmanager
def small_files(bench, **options):
    """-> (the readers, the reference's folder, a mount that has all files)"""
    source = bench.data.folder("small")
    files = FilesRead(bench, keys_of(source))
    with bench.server() as server, both(bench, server, "small", lambda m: m.warm(), **options) as folders:
        want = files.sum(source)
        for folder in folders:
            bench.check(want, files.sum(folder))
        yield files, *folders


@group("hot-small", together=True)
def hot_small(bench, lines):
    with small_files(bench) as (files, theirs, ours):
        files.read(theirs)
        files.read(ours)
        for n in bench.rounds():
            files.shuffle(n)
            lines.pair("hot-small", lambda: files.read(theirs, "-r", 3), lambda: files.read(ours, "-r", 3))


@group("warm-small", "warm-small-names", together=True)
def warm_small(bench, lines):
    with small_files(bench) as (files, theirs, ours):
        for n in bench.rounds():
            files.shuffle(n)
            for name, drop in ("warm-small", drop_pages), ("warm-small-names", drop_caches):
                lines.pair(name, lambda: files.read(theirs), lambda: files.read(ours), drop, attempts=3)


@group("nopass-small", together=True)
def nopass_small(bench, lines):
    with small_files(bench, passthrough=False) as (files, theirs, ours):
        for n in bench.rounds():
            files.shuffle(n)
            lines.pair("nopass-small", lambda: files.read(theirs), lambda: files.read(ours), drop_pages, attempts=3)


@group("view-hot", "view-warm", "view-cpu")
def view_small(bench, lines):
    native = native_copy(bench, "small")
    files = FilesRead(bench, keys_of(native))
    with bench.server() as server, \
            bench.mount(server, "small", snapshot=snapshot_of(bench, server, "small")) as m:
        m.view()
        bench.check(files.sum(native), files.sum(m.path))
        for n in bench.rounds():
            files.shuffle(n)
            cpu = m.cpu()
            lines.pair("view-warm", lambda: files.read(native), lambda: files.read(m.path), drop_pages, attempts=3)
            lines.pair("view-hot", lambda: files.read(native, "-r", 3), lambda: files.read(m.path, "-r", 3),
                       attempts=3)
            lines.add("view-cpu", (m.cpu() - cpu) * 1e3)


@group("latency", "latency-requests")
def latency(bench, lines):
    files = FilesRead(bench, keys_of(bench.data.folder("small")))
    with bench.server() as server:
        with s3.FaultProxy(server) as proxy, bench.mount(server, "small") as near, \
                bench.mount(server, "small", url=proxy.url) as far:
            near.warm()
            proxy.delay(20)
            far.warm("-p", "256")
            requests = proxy.stats()["requests"]
            for n in bench.rounds():
                files.shuffle(n)
                lines.pair("latency", lambda: files.read(near.path), lambda: files.read(far.path),
                           drop_caches, attempts=3)
            lines.add("latency-requests", proxy.stats()["requests"] - requests)


# ---- programs in Python, on mounts with default options ----

def programs(bench, lines, bucket, commands, view=False):
    """commands: name of a line -> script, its arguments around the folder, and the figure that counts.

    Each program opens its files before they are cached, or with `view` once the kernel serves them alone. Its first
    epoch is not measured."""
    epochs = 1 + 2 * len(bench.rounds())  # the reference may run on both sides
    with bench.server() as server:
        for name, (script, before, after, figure) in commands.items():
            if name not in lines.wanted:
                continue
            names = snapshot_of(bench, server, bucket) if view else None
            with contextlib.ExitStack() as stack:
                folders = stack.enter_context(both(bench, server, bucket, lambda m: view and m.view(),
                                                   defaults=True, snapshot=names))
                theirs, ours = (stack.enter_context(Program(script, *before, folder, "--epochs", epochs, *after))
                                for folder in folders)
                theirs.epoch()
                ours.epoch()
                for _ in bench.rounds():
                    lines.pair(name, lambda p=theirs, f=figure: p.epoch()[f], lambda p=ours, f=figure: p.epoch()[f])


@group("python-files", "python-images", together=True)
def python_files(bench, lines):
    programs(bench, lines, "images", {
        "python-files": ("bench/programs.py", ["files"], [], "us"),
        "python-images": ("readers/epoch_torch.py", [], ["--mode", "decode", "--pause"], "seconds")})


@group("view-python", "view-images", together=True)
def view_python(bench, lines):
    programs(bench, lines, "images", {
        "view-python": ("bench/programs.py", ["files"], [], "us"),
        "view-images": ("readers/epoch_torch.py", [], ["--mode", "decode", "--pause"], "seconds")}, view=True)


@group("python-records", "python-batches", "python-lmdb", "python-hdf5", together=True)
def python_records(bench, lines):
    programs(bench, lines, "records", {
        "python-records": ("readers/records.py", ["read", "buffered"], ["--pause"], "us"),
        "python-batches": ("bench/programs.py", ["batches"], [], "us"),
        "python-lmdb": ("readers/records.py", ["read", "lmdb"], ["--pause"], "us"),
        "python-hdf5": ("readers/records.py", ["read", "hdf5"], ["--pause"], "us")})


# ---- cold ----

def cold_read(bench, server, note_cpu, how="seq", **options):
    """MiB/s of one reader over a file that the cache does not have."""
    with bench.mount(server, "large", **options) as m:
        path = os.path.join(m.path, "large.bin")
        before = m.cpu()
        r = bench.tools.readers(how, path)
        if note_cpu:
            time.sleep(0.2)  # what the daemon still has to do counts
            note_cpu((m.cpu() - before) / (r["bytes"] / GIB))
        if bench.first("large"):
            source = os.path.join(bench.data.folder("large"), "large.bin")
            bench.check(bench.tools.readers("seq", "-c", source)["sum"],
                        bench.tools.readers("seq", "-c", path)["sum"])
        return rate(r)


@group("cold-large", "cold-large-cpu", "cold-large-mmap")
def cold_large(bench, lines):
    bucket = bench.data.bucket("large")
    out = os.path.join(bench.scratch, "download.bin")
    with bench.server() as server:
        keep_hot(bench, "large")

        def download():
            r = bench.tools.rawget(server, "range", "-k", 8, "-t", 2, "-w", 256,
                                   f"{server.url}/{bucket}/large.bin", out)
            return rate(r)

        for _ in bench.rounds():
            for name, how in (("cold-large", "seq"), ("cold-large-mmap", "mmap")):
                def ours(name=name, how=how):
                    return cold_read(bench, server, functools.partial(lines.add, name + "-cpu"), how)

                lines.pair(name, download, ours, settle, lambda: remove(out))


@group("cold-copy", "cold-copy-backward")
def cold_copy(bench, lines):
    """Both sides read the same file of a new mount."""
    [name] = keys_of(bench.data.folder("model"))

    def read(*how):
        with bench.mount(server, "model") as m:
            settle()
            return rate(bench.tools.readers(*how, os.path.join(m.path, name)))

    with bench.server() as server:
        keep_hot(bench, "model")
        for _ in bench.rounds():
            lines.pair("cold-copy", lambda: read("seq"), lambda: read("copy"))
            lines.pair("cold-copy-backward", lambda: read("seq"), lambda: read("copy", "-b"))


@group("cold-tls-cpu")
def cold_tls(bench, lines):
    """The reference client writes the bytes to the disk of the cache, and does not hash them. It has one thread,
    because several would spend CPU time waiting for the file's lock."""
    out = os.path.join(bench.scratch, "download.bin")
    with bench.server(tls=True) as server:
        url = f"{server.url}/{bench.data.bucket('large')}/large.bin"
        keep_hot(bench, "large")

        def download():
            r = bench.tools.rawget(server, "range", "-H", "-k", 8, "-w", 256, url, out)
            return r["cpu_s"] / (r["bytes"] / GIB)

        def ours():
            cpu = []
            cold_read(bench, server, cpu.append)
            return cpu[0]

        for _ in bench.rounds():
            lines.pair("cold-tls-cpu", download, ours, settle, lambda: remove(out))


@group("cold-large-2gbit")
def cold_shaped(bench, lines):
    bucket = bench.data.bucket("large")
    with ShapedLink(LINK) as link:
        client = link.namespace("client")
        with bench.server(host=SERVER_HOST, prefix=link.namespace("server")) as server:
            wait_in_namespace(client, server.host, server.port)
            keep_hot(bench, "large")

            def download():
                r = bench.tools.rawget(server, "range", "-H", "-k", 8,
                                       f"{server.url}/{bucket}/large.bin", prefix=client)
                return rate(r)

            for _ in bench.rounds():
                lines.pair("cold-large-2gbit", download,
                           lambda: cold_read(bench, server, None, prefix=client), os.sync)


@group("cold-large-far")
def cold_far(bench, lines):
    """A store far away that gives each connection so much and no more, as S3 does."""
    bucket = bench.data.bucket("large")
    with bench.server() as server, s3.FaultProxy(server) as proxy:
        keep_hot(bench, "large")
        proxy.delay(50)
        proxy.rate(85 * 1000 * 1000)

        def download():
            r = bench.tools.rawget(server, "range", "-H", "-k", 16, "-t", 2,
                                   f"{proxy.url}/{bucket}/large.bin")
            return rate(r)

        for _ in bench.rounds():
            lines.pair("cold-large-far", download,
                       lambda: cold_read(bench, server, None, url=proxy.url), os.sync)


# ---- models ----

class Models:
    """Loads a model of which the cache has nothing."""

    def __init__(self, bench, server, url):
        self.bench, self.server, self.url = bench, server, url
        self.sums, self.gets = {}, 0

    def run(self, command, *after, bucket="model"):
        """The seconds of a command with the model's path behind it."""
        [name] = keys_of(self.bench.data.folder(bucket))
        with self.bench.mount(self.server, bucket, url=self.url) as m:
            began = time.monotonic()
            said = run([*command, os.path.join(m.path, name), *after])
            seconds = time.monotonic() - began
            self.gets = 1 if self.bench.reference else m.status()["backend"]["gets"]
        return seconds, said

    def load(self, way, *cat):
        """By one of the ways of tests/readers/load.py, which begins to count when Python has its modules."""
        command = [sys.executable, os.path.join(TESTS, "readers", "load.py"), way]
        r = json.loads(self.run(command, *cat, bucket="checkpoint" if way == "torch.load" else "model")[1])
        self.bench.check(self.sums.setdefault(way, r["sum"]), r["sum"])
        return r["seconds"]

    def threads(self, lines, name, place):
        """Of one reader, in time and in requests."""
        gets = {}

        def read(way):
            seconds = self.load(way)
            gets[way] = self.gets
            return seconds

        lines.pair(f"load-{name}-{place}", lambda: read("read"), lambda: read(f"read-{name}"), settle)
        if gets:
            lines.pair(f"load-{name}-gets-{place}", lambda: gets["read"], lambda: gets.get(f"read-{name}", 1))


def load_models(bench, lines, place, models):
    ways = {"file": "load_file", "open": "safe_open", "torch": "torch.load", "map": "map", "random": "tensors-random"}
    keep_hot(bench, "checkpoint")
    for _ in bench.rounds():
        for name, way in ways.items():
            lines.pair(f"load-{name}-{place}", lambda w=way: models.load(w, "--cat"), lambda w=way: models.load(w),
                       settle)
        models.threads(lines, "16", place)
        models.threads(lines, "64", place)
        lines.pair(f"load-warm-{place}", lambda: models.run(["sh", "-c", "cat \"$0\" >/dev/null"])[0],
                   lambda: models.run([bench.zcache, "warm"])[0], settle)


@group(*(line.name for line in LINES if line.name.startswith("load-") and line.name.endswith("-near")))
def load_near(bench, lines):
    with bench.server() as server:
        keep_hot(bench, "model")
        load_models(bench, lines, "near", Models(bench, server, None))


@group(*(line.name for line in LINES if line.name.startswith("load-") and line.name.endswith("-far")))
def load_far(bench, lines):
    with bench.server() as server, s3.FaultProxy(server) as proxy:
        keep_hot(bench, "model")
        proxy.delay(30)
        proxy.rate(50 * 1000 * 1000)
        load_models(bench, lines, "far", Models(bench, server, proxy.url))


@group("load-lmdb")
def load_lmdb(bench, lines):
    """The first epoch of a program that reads each record once, in random order."""
    native = native_copy(bench, "records")
    with bench.server() as server, s3.FaultProxy(server) as proxy:
        keep_hot(bench, "records")
        proxy.delay(30)
        proxy.rate(50 * 1000 * 1000)

        def epoch(folder):
            with Program("readers/records.py", "read", "lmdb", folder, "--epochs", 1) as p:
                return p.epoch()["us"]

        def ours():
            with bench.mount(server, "records", url=proxy.url, defaults=True) as m:
                return epoch(m.path)

        for _ in bench.rounds():
            lines.pair("load-lmdb", lambda: epoch(native), ours, drop_pages)


@group(*(line.name for line in LINES if line.name.startswith("table-")))
def load_tables(bench, lines):
    """Reads all columns of each file of a data set."""
    keys, sums = keys_of(bench.data.folder("tables")), []
    with bench.server() as server, s3.FaultProxy(server) as proxy:
        keep_hot(bench, "tables")
        proxy.rate(50 * 1000 * 1000)

        def seconds(files, *cat):
            with bench.mount(server, "tables", url=proxy.url) as m:
                r = json.loads(run([*TABLES, "read", *(os.path.join(m.path, key) for key in keys[:files]), *cat]))
            if files == len(keys):
                sums.append(r["sum"])
                bench.check(sums[0], r["sum"])
            return r["seconds"]

        def further(*cat):
            return sum(seconds(len(keys), *cat)[1:]) / (len(keys) - 1)

        for _ in bench.rounds():
            for ms in TABLE_LATENCIES:
                proxy.delay(ms)
                lines.pair(f"table-first-{ms}", lambda: seconds(1, "--cat")[0], lambda: seconds(1)[0], settle)
                lines.pair(f"table-further-{ms}", lambda: further("--cat"), further, settle)


def download_list(bench, server, files, connections, url=None):
    """files/s of the reference client, each object into a file of its own."""
    out = os.path.join(bench.scratch, "download")
    os.makedirs(out)
    r = bench.tools.rawget(server, "list", "-k", connections, "-t", 2,
                           f"{url or server.url}/{bench.data.bucket('small')}", files.list, out)
    return r["objects"] / r["seconds"]


@group("cold-small", "cold-small-cpu")
def cold_small(bench, lines):
    files = FilesRead(bench, keys_of(bench.data.folder("small")))
    out = os.path.join(bench.scratch, "download")
    with bench.server() as server:
        keep_hot(bench, "small")

        def ours():
            with bench.mount(server, "small") as m:
                before = m.cpu()
                speed = files.read(m.path)
                time.sleep(0.2)
                lines.add("cold-small-cpu", (m.cpu() - before) * 1000 / len(files.keys))
                if bench.first("small"):
                    bench.check(files.sum(bench.data.folder("small")), files.sum(m.path))
                return speed

        for n in bench.rounds():
            files.shuffle(n)
            lines.pair("cold-small", lambda: download_list(bench, server, files, 4), ours,
                       settle, lambda: remove(out))


@group("cold-small-far")
def cold_small_far(bench, lines):
    """Of a tenth of the folders: the client waits for each file."""
    keys = keys_of(bench.data.folder("small"))
    files = FilesRead(bench, keys[:len(keys) // 10])
    out = os.path.join(bench.scratch, "download")
    with bench.server() as server, s3.FaultProxy(server) as proxy:
        keep_hot(bench, "small")
        proxy.delay(20)

        def ours():
            with bench.mount(server, "small", url=proxy.url) as m:
                return files.read(m.path)

        for n in bench.rounds():
            files.shuffle(n)
            lines.pair("cold-small-far", lambda: download_list(bench, server, files, 4, proxy.url), ours,
                       settle, lambda: remove(out))


@group("warm-command")
def warm_command(bench, lines):
    files = FilesRead(bench, keys_of(bench.data.folder("small")))
    out = os.path.join(bench.scratch, "download")
    with bench.server() as server:
        keep_hot(bench, "small")

        def ours():
            with bench.mount(server, "small") as m:
                return len(files.keys) / m.warm()

        for n in bench.rounds():
            files.shuffle(n)
            lines.pair("warm-command", lambda: download_list(bench, server, files, 32), ours,
                       settle, lambda: remove(out))


# ---- writing ----

WRITERS = 64  # that have a file open at a time, each larger than a part


class Written:
    """A bucket for what is written, empty before each run."""

    def __init__(self, bench):
        self.bench, self.name = bench, f"written-{os.getpid()}"
        self.folder = os.path.join(bench.data.home, self.name)

    def clear(self):
        remove(self.folder)
        os.mkdir(self.folder)
        os.sync()

    def __enter__(self):
        self.clear()
        return self

    def __exit__(self, *_):
        remove(self.folder)

    def mount(self, server, *options, **more):
        return Mount(self.bench, server, self.name, writes=["--writable", *options], **more)


def written_large(bench, written, server, note_cpu=None, **options):
    """MiB/s of a program that writes the large file, until close has returned."""
    source = os.path.join(bench.data.folder("large"), "large.bin")
    with written.mount(server, **options) as m:
        r = bench.tools.writers("large", os.path.join(m.path, "large.bin"), source)
        if note_cpu:
            note_cpu(m.cpu() / (r["bytes"] / GIB))
    if bench.first("written"):
        bench.check(bench.tools.readers("seq", "-c", source)["sum"],
                    bench.tools.readers("seq", "-c", os.path.join(written.folder, "large.bin"))["sum"])
    return rate(r)


def uploaded_large(bench, written, server, **options):
    source = os.path.join(bench.data.folder("large"), "large.bin")
    return rate(bench.tools.rawput(server, "parts", f"{server.url}/{written.name}/large.bin", source,
                                   **options))


@group("write-large", "write-large-cpu")
def write_large(bench, lines):
    keep_hot(bench, "large")
    with Written(bench) as written, bench.server() as server:
        for _ in bench.rounds():
            lines.pair("write-large", lambda: uploaded_large(bench, written, server),
                       lambda: written_large(bench, written, server,
                                             functools.partial(lines.add, "write-large-cpu")),
                       written.clear)


@group("write-large-2gbit")
def write_shaped(bench, lines):
    keep_hot(bench, "large")
    with Written(bench) as written, ShapedLink(LINK) as link:
        client = link.namespace("client")
        with bench.server(host=SERVER_HOST, prefix=link.namespace("server")) as server:
            wait_in_namespace(client, server.host, server.port)
            for _ in bench.rounds():
                lines.pair("write-large-2gbit",
                           lambda: uploaded_large(bench, written, server, prefix=client),
                           lambda: written_large(bench, written, server, prefix=client),
                           written.clear)


@group("write-back")
def write_back(bench, lines):
    """The upload goes on behind the program's back: until the next round begins."""
    source = os.path.join(bench.data.folder("large"), "large.bin")
    native = os.path.join(bench.scratch, "native-written.bin")
    keep_hot(bench, "large")

    def ours():
        with written.mount(server, "--write-back") as m:
            return rate(bench.tools.writers("large", os.path.join(m.path, "large.bin"), source))

    with Written(bench) as written, bench.server() as server:
        for _ in bench.rounds():
            lines.pair("write-back", lambda: rate(bench.tools.writers("synced", native, source)), ours,
                       written.clear, lambda: remove(native))


@group("write-small", "write-small-cpu")
def write_small(bench, lines):
    files = FilesRead(bench, keys_of(bench.data.folder("small"))[:2000])
    source = bench.data.folder("small")

    def folders(root):
        for key in files.keys:
            os.makedirs(os.path.join(root, os.path.dirname(key)), exist_ok=True)

    def theirs():
        r = bench.tools.rawput(server, "list", "-k", 32, f"{server.url}/{written.name}", files.list, source)
        return len(files.keys) / r["seconds"]

    def ours():
        folders(written.folder)
        with written.mount(server) as m:
            r = bench.tools.writers("small", "-t", 32, m.path, files.list, source)
            lines.add("write-small-cpu", m.cpu() * 1000 / len(files.keys))
            return len(files.keys) / r["seconds"]

    keep_hot(bench, "small")
    with Written(bench) as written, bench.server() as server:
        for n in bench.rounds():
            files.shuffle(n)
            lines.pair("write-small", theirs, ours, written.clear)


@group("write-rename")
def write_rename(bench, lines):
    with Written(bench) as written, bench.server() as server, s3.FaultProxy(server) as proxy, \
            written.mount(server, url=proxy.url) as m:
        proxy.delay(20)
        for _ in bench.rounds():
            lines.pair("write-rename",
                       lambda: bench.tools.writers("rename", -30, m.path, 100_000)["seconds"],
                       lambda: bench.tools.writers("rename", 30, m.path, 100_000)["seconds"])


@group("write-rss")
def write_rss(bench, lines):
    with Written(bench) as written, bench.server() as server:
        for _ in bench.rounds():
            with written.mount(server) as m:
                before = m.note_rss()
                with subprocess.Popen([bench.tools.writers_exe, "open", str(WRITERS), m.path, str(17 * MIB)],
                                      stdin=subprocess.PIPE, stdout=subprocess.PIPE) as p:
                    p.stdout.readline()
                    lines.add("write-rss", (m.note_rss() - before) / MIB / WRITERS)
            written.clear()


# ---- metadata ----

@group("million-mount", "million-walk", "million-rss")
def million(bench, lines):
    with bench.server() as server:
        for _ in bench.rounds():
            with bench.mount(server, "million") as m:
                lines.add("million-mount", m.mount_seconds)
        with bench.mount(server, "million", counts=False) as m:
            r = bench.tools.readers("walk", m.path)
            want = bench.data.sizes.million + bench.data.sizes.million_dirs
            bench.check(want, r["files"])
            lines.add("million-walk", r["seconds"])
            lines.add("million-rss", m.note_rss() / MIB)


@group("folder")
def folder(bench, lines):
    bucket = bench.data.bucket("folder")
    with bench.server() as server:

        def raw():
            r = bench.tools.rawget(server, "ls", f"{server.url}/{bucket}", "all/")
            bench.check(bench.data.sizes.folder, r["objects"])
            return r["seconds"]

        def ours():
            with bench.mount(server, "folder", counts=False) as m:
                began = time.monotonic()
                out = subprocess.run(["ls", "-l", os.path.join(m.path, "all")], check=True,
                                     stdout=subprocess.PIPE, env={**os.environ, "LC_ALL": "C"})
                took = time.monotonic() - began
                bench.check(bench.data.sizes.folder + 1, out.stdout.count(b"\n"))
                return took

        for _ in bench.rounds():
            lines.pair("folder", raw, ours)


def remove(path):
    if os.path.isdir(path):
        shutil.rmtree(path)
    elif os.path.exists(path):
        os.unlink(path)
