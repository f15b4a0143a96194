# SPDX-License-Identifier: Apache-2.0
"""Real applications that change files in place, and die at a chosen point.

Each line of the input is a JSON list of a command, an application, a directory and arguments. The answer is one line.
An application's `work` yields at each point at which it can be killed."""

import contextlib
import hashlib
import itertools
import json
import os
import resource
import signal
import sqlite3
import sys

import h5py
import lmdb
import numpy as np

ROW = 6000


def row(step):
    return bytes([step + 1, 0]) * (ROW // 2)


def digest(rows):
    rows = list(rows)
    return f"{len(rows)} rows, {hashlib.sha256(b''.join(rows)).hexdigest()[:12]}"


class Sqlite:
    def __init__(self, journal, synchronous):
        # The small cache spills the pages of open transactions.
        self.pragmas = f"journal_mode={journal}", f"synchronous={synchronous}", "cache_size=2", "wal_autocheckpoint=20"

    def connect(self):
        db = sqlite3.connect("db", isolation_level=None)
        for pragma in self.pragmas:
            db.execute(f"pragma {pragma}")
        return db

    def create(self):
        with contextlib.closing(self.connect()) as db:
            db.execute("create table results(data)")

    def work(self):
        db = self.connect()
        for step in itertools.count():
            db.execute("begin")
            db.execute("update results set data = ?", (row(step),))
            db.execute("insert into results values(?)", (row(step),))
            yield
            db.execute("commit")
            yield

    def load(self):
        with contextlib.closing(sqlite3.connect("db")) as db:
            check = db.execute("pragma integrity_check").fetchone()[0]
            return f"{check}, {digest(data for data, in db.execute('select data from results'))}"


class Lmdb:
    def __init__(self, mode):
        self.options = {"map_size": 1 << 20, "sync": mode == "sync", "writemap": mode == "writemap"}

    def create(self):
        lmdb.open(".", **self.options).close()

    def work(self):
        env = lmdb.open(".", **self.options)
        for step in itertools.count():
            with env.begin(write=True) as transaction:
                transaction.put(b"%03d" % step, row(step))
                yield
            yield

    def load(self):
        with lmdb.open(".", **self.options) as env, env.begin() as transaction:
            return digest(value for _, value in transaction.cursor())


class Hdf5:
    def __init__(self, mode):
        self.mode = mode

    def create(self):
        with h5py.File("data.h5", "w") as file:
            file["first"] = np.frombuffer(row(99), np.uint8)

    def work(self):
        file = h5py.File("data.h5", self.mode)
        for step in itertools.count():
            file[str(step)] = np.frombuffer(row(step), np.uint8)
            yield
            file.flush()  # calls no fsync
            yield

    def load(self):
        with h5py.File("data.h5", "r") as file:
            return digest(file[name][:].tobytes() for name in file)


class Memmap:
    def __init__(self, mode, flush=""):
        self.mode, self.flush = mode, flush

    def create(self):
        np.full((32, ROW), 255, np.uint8).tofile("array")

    def work(self):
        array = np.memmap("array", np.uint8, self.mode, shape=(32, ROW))
        for step in itertools.count():
            array[step] = np.frombuffer(row(step), np.uint8)
            if self.flush and step % 5 == 0:
                array.flush()
            yield

    def load(self):
        return digest(map(bytes, np.fromfile("array", np.uint8).reshape(-1, ROW)))


def die(application, point, number):
    """SIGXFSZ comes within a library call, at the next write beyond 16 KiB."""
    if (pid := os.fork()) != 0:
        return os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    signal.signal(signal.SIGXFSZ, signal.SIG_DFL)
    steps = application.work()
    list(itertools.islice(steps, point))
    if number == signal.SIGXFSZ:
        resource.setrlimit(resource.RLIMIT_FSIZE, (16384, 16384))
        list(itertools.islice(steps, 4))
    os.kill(os.getpid(), number)
    return None


def load(application):
    try:
        return application.load()
    except (sqlite3.Error, lmdb.Error, OSError, KeyError, RuntimeError) as error:
        return f"damaged: {error}"


def main():
    applications = {"sqlite": Sqlite, "lmdb": Lmdb, "h5py": Hdf5, "memmap": Memmap}
    commands = {"create": lambda application: application.create(), "die": die, "load": load}
    for line in sys.stdin:
        command, name, directory, *arguments = json.loads(line)
        kind, *settings = name.split()
        os.chdir(directory)
        result = commands[command](applications[kind](*settings), *arguments)
        os.chdir("/")
        print(json.dumps(result), flush=True)


if __name__ == "__main__":
    main()
