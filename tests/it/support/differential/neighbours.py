# SPDX-License-Identifier: Apache-2.0
"""The cases in which a program runs beside another job's unsent save, and the table of their accepted differences.

The *neighbour* saves one file on the same mount, and the store holds or refuses that file until the program has ended.
A program differs from ext4 if it `waits` for the file, `fails`, or leaves other files in the `store`."""

import itertools
from typing import NamedTuple

from .cases import MODES, PREDECESSOR
from .programs import PROGRAMS, Program
from .trees import DIRECTORY, comparable, matches

NAME = "neighbour.ckpt"
DIRECTORIES = {"same": "job", "other": "team"}  # of the neighbour
SAVE = f'cat "$IN/a.bin" > {NAME}'


class Neighbour(NamedTuple):
    store: str
    script: str = SAVE
    versioned: bool = False


NEIGHBOURS = {
    "closing": Neighbour("slow"),
    "renaming": Neighbour("slow", f"{SAVE}.tmp; perl -e 'rename shift, shift or die' {NAME}.tmp {NAME}"),
    "versioned": Neighbour("slow", versioned=True),
    "denied": Neighbour("denied"),
    "quota": Neighbour("quota"),
}
JOBS = PROGRAMS | {"progress_file": Program("progress_file", "", "", """
    for step in 1 2 3; do echo "$N.$step" > progress.json; sleep 0.2; done""")}


class NeighbourCase(NamedTuple):
    mode: str
    neighbour: str
    directory: str
    program: str

    def __str__(self):
        return "-".join(self)

    @property
    def key(self):
        return f"{DIRECTORIES[self.directory]}/{NAME}"


# No job can write in a directory that a policy denies.
NEIGHBOUR_CASES = [NeighbourCase(*values) for values in itertools.product(MODES, NEIGHBOURS, DIRECTORIES, JOBS)
                   if values[1:3] != ("denied", "same")]


class Row(NamedTuple):
    """A difference that docs/reference/writing.md states. The conditions are space-separated glob patterns."""

    reason: str
    difference: str
    situations: str  # MODE-NEIGHBOUR-DIRECTORY
    programs: str
    by_luck: bool = False  # timing decides, so the previous release may lack this difference


def _write_back(neighbours, directory, modes="write_back defer_renames"):
    return " ".join(f"{mode}-{neighbour}-{directory}" for mode in modes.split() for neighbour in neighbours.split())


HELD = "closing renaming versioned"
# The programs that delete a file of their previous run.
PRUNE = """export_and_rm ln_latest gzip tar_extract zip python_rotate_files python_rotate_directories
           python_relink_latest python_clean_after_save"""
# The programs that create a name in their top directory, by whether --defer-renames applies to that call.
NEVER_DEFERRED = "rotate_logs ln_latest zip python_relink_latest python_link_commit"
DEFERRED_UNTIL_UPLOADED = "counter sed_in_place"
DEFERRED = "redirect_and_mv c_save_and_rename python_replace java_move"


def _new_names(reason, difference, neighbours):
    return [Row(reason, difference, _write_back(neighbours, "same"), NEVER_DEFERRED),
            Row(reason, difference, _write_back(neighbours, "same", "write_back"),
                f"{DEFERRED} {DEFERRED_UNTIL_UPLOADED}"),
            Row(reason, difference, _write_back(neighbours, "same"), DEFERRED_UNTIL_UPLOADED, by_luck=True)]


ACCEPTED = [
    Row("The kernel locks a directory while a rename in it waits for the store.",
        "waits", "default-renaming-same write_back-renaming-same", "*"),
    Row("A confirmed save anywhere may be the successor of an older file, and a cluster defers no deletion.",
        "waits", _write_back(HELD, "*"), PRUNE),
    Row("If the store denies that save, the older file may be the only stored copy.",
        "fails", _write_back("denied", "*"), PRUNE),
    Row("The next holder of a lock file expects the confirmed saves beside it.",
        "waits", _write_back(HELD, "same"), "noclobber_lock"),
    Row("A journal follows the confirmed saves beside it if it was already uploaded, so any release may be lucky.",
        "waits", _write_back(HELD, "same"), "sqlite_journal sqlite_wal", by_luck=True),
    *_new_names("A new name may be the completion marker of a confirmed save in its tree.", "waits", HELD),
    *_new_names("Such a marker must not appear while the store refuses that save.", "fails", "quota"),
]


def in_bucket(tree):
    """Returns the contents of a bucket in which the program's directory has this tree."""
    return dict.fromkeys(DIRECTORIES.values(), DIRECTORY) | {f"job/{path}": data for path, data in tree.items()}


def _files(tree):
    return {path: data for path, data in comparable(tree).items() if data != DIRECTORY}


def _differences(reference, run):
    program, stored = JOBS[run.case.program], dict(run.bucket.states[-1])
    result, tree = reference.run(program, reference.initial(program), PREDECESSOR)
    if stored.pop(run.case.key, None) != run.bucket.first_obstructed:
        yield "loses the neighbour's file"
    if run.waited:
        yield "waits"
    if (run.result.status, run.result.output) != (result.status, result.output):
        yield "fails"
    elif _files({path.removeprefix("job/"): data for path, data in stored.items()}) != _files(tree):
        yield "store"


def judge(reference, run):
    """Maps each difference of the run to the first row that accepts it, or to None."""
    rows = [row for row in ACCEPTED
            if matches("-".join(run.case[:3]), row.situations) and matches(run.case.program, row.programs)]
    return {difference: next((row for row in rows if row.difference == difference), None)
            for difference in _differences(reference, run)}
