# SPDX-License-Identifier: Apache-2.0
"""The programs of the fault enumeration. They are small, because each runs four times per request.

Each line of a script is a step, and the job stops at the first step that fails. `careless` is jobs/careless.py. $IN has
the file `data`, and the database `db`."""

import contextlib
import functools
import sqlite3
from typing import Callable, NamedTuple

from support.data import MIB

from .trees import DIRECTORY

DATA_BYTES = 20_000  # markers and pointers are shorter than MARKER_BYTES, and data is longer
MARKER_BYTES = 1000
OLD = b"o" * DATA_BYTES


class SmallProgram(NamedTuple):
    name: str
    initial: Callable  # returns the tree that the store starts with
    script: str
    marker: str = ""  # a marker or pointer
    data: str = ""  # glob patterns of the files that it stands for
    # It creates the marker by a plain save even if it has missed an error, which the manual lists as a limit.
    marks_blindly: bool = False
    limit: str = ""  # matches the trace of a run that meets another of those limits, so that its result may differ

    def steps(self):
        return [line.strip() for line in self.script.strip().splitlines()]


@functools.cache
def database(label, rows):
    with contextlib.closing(sqlite3.connect(":memory:")) as connection, connection:
        connection.execute("create table t(label, note)")
        connection.executemany("insert into t values (?, ?)", [(label, "x" * 1000)] * rows)
        connection.commit()
        return connection.serialize()


def tree(*paths, size=DATA_BYTES):
    """Returns the `initial` of a program that starts with these files."""
    directories = {path.rpartition("/")[0]: DIRECTORY for path in paths if "/" in path}
    return lambda: directories | dict.fromkeys(paths, b"o" * size)


def checkpoint(latest):
    return lambda: {"run": DIRECTORY, "run/step-1": OLD, "run/latest": latest}


def old_database():
    return {"db": database("old", 2000)}


UPDATE = "update t set label = 'fix' where rowid <= 20"
LARGE = 17 * MIB  # an open for update copies only the end of such a file
# SQLite reports that failure and leaves a hot journal, as after a crash. The job ignores both.
STORE_FAILS_IN_COMMIT = r"(?s)PUT db-journal [^\n]*: 200.* is rejected .*\|\| true: 0 Error"
# Nothing tells the second append from a retry of the first.
APPEND_FOLLOWS_FAILED_ONE = r"(?s)No space left on device.*careless append log 10: 0 \n"

SMALL_PROGRAMS = {program.name: program for program in [
    SmallProgram("copy", tree("old"), 'cp "$IN/data" old\ncp "$IN/data" new'),
    SmallProgram("careless_save", tree("old"), f"careless save old {MIB}\ncareless save new {MIB}"),
    SmallProgram("careless_append", tree("log"), f"careless append log {MIB}\ncareless append log 10",
                 limit=APPEND_FOLLOWS_FAILED_ONE),
    SmallProgram("careless_update", tree("labels", size=MIB), "careless update labels 5000"),
    SmallProgram("careless_large_update", tree("labels", size=LARGE), "careless update labels 5000"),
    SmallProgram("careless_probe", tree("data/train"), "careless save data/probe 0"),
    SmallProgram("mapping", tree("features", size=MIB), "careless map features 5000"),
    SmallProgram("large_mapping", tree("features", size=LARGE), "careless map features 5000"),
    SmallProgram("sqlite_journal", old_database, f'sqlite3 -bail db "{UPDATE}"'),
    SmallProgram("sqlite_rebuild", old_database, f"""
        sqlite3 -bail db "{UPDATE}" || true
        cp "$IN/db" db.new; mv db.new db
        sqlite3 -bail db 'select count(*) from t'""", limit=STORE_FAILS_IN_COMMIT),
    SmallProgram("move_files", tree("train/a", "train/b"), "mkdir val\nmv train/a val"),
    SmallProgram("move_directory", tree("train/a", "train/b"), "mv train val"),
    SmallProgram("move_saved_file", tree("old"), 'cp "$IN/data" new\nmv new old'),
    SmallProgram("move_open_file", tree("log"), "exec 3>> log; echo line >&3; mv log log.1"),
    SmallProgram("careless_replace", tree("last"), f"careless save last.tmp {MIB}\nmv last.tmp last"),
    SmallProgram("reused_name", tree("last"), """
        cat "$IN/data" > last.tmp; sync last.tmp; mv last.tmp last
        cat "$IN/db" > last.tmp; mv last.tmp last
        echo unused > last.tmp; rm last.tmp"""),
    SmallProgram("optional_cache", tree("data/train"), f"""
        careless save data/cache {DATA_BYTES}
        careless save model {DATA_BYTES}"""),
    SmallProgram("delete_open_file", tree("a", "b"), "exec 3< a; rm a"),
    SmallProgram("marker", tree("table/part-0"), 'cp "$IN/data" table/part-1\ntouch table/_SUCCESS',
                 "table/_SUCCESS", "table/part-*"),
    SmallProgram("careless_marker", tree("table/part-0"), f"""
        careless save table/part-1 {DATA_BYTES}
        careless save table/part-2 {DATA_BYTES}
        : > table/_SUCCESS""", "table/_SUCCESS", "table/part-*", marks_blindly=True),
    SmallProgram("careless_pointer", checkpoint(b"step-1\n"), f"""
        careless save run/step-2 {DATA_BYTES}
        echo step-2 > run/latest""", "run/latest", "run/step-*", marks_blindly=True),
    SmallProgram("renamed_pointer", checkpoint(b"step-1\n"), """
        cat "$IN/data" > run/step-2
        echo step-2 > run/latest.tmp; mv run/latest.tmp run/latest
        rm run/step-1""", "run/latest", "run/step-*"),
]}
