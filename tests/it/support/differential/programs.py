# SPDX-License-Identifier: Apache-2.0
"""The programs of the differential test.

A program is a bash script that saves generation $N of its output in the working directory. It reaches a *stop point*
in the middle of its work, where $ENDING makes it fail, die or continue. jobs/prelude.sh defines the helper functions.
The directory $IN has this generation's input: a.bin, b.bin, text, tree/ and tree.tar."""

from typing import NamedTuple


class Program(NamedTuple):
    """`slow` and `checkpoint` are space-separated glob patterns, in which $N stands for the generation."""

    name: str
    slow: str  # the keys whose upload meets the slow or failing store
    checkpoint: str  # the files that a job needs to resume from a generation; empty for logs
    script: str
    marker: str = ""  # a file that declares its generation's checkpoint complete


def _job(runner, name, slow, checkpoint, marker=""):
    return Program(f"{runner}_{name}", slow, checkpoint, f"run_{runner} {name}", marker)


SHELL = [
    Program("redirect", "out", "out", 'feed "$IN/a.bin" out > out'),
    Program("redirect_and_mv", "out", "out", 'feed "$IN/a.bin" out.tmp > out.tmp; mv out.tmp out'),
    Program("append_lines", "log", "", 'echo "start $N" >> log; stop; echo "end $N" >> log'),
    Program("exec_log", "log", "", 'exec > log; echo "start $N"; cat "$IN/text"; stop; echo "end $N"'),
    Program("tee_log", "log", "", 'feed "$IN/text" log | tee log > /dev/null'),
    Program("counter", "count", "count", 'n=$(cat count || echo 0); echo $((n + 1)) > next; stop; mv next count'),
    Program("export_and_rm", "out-$N", "out-$N", """
        (run_c to_stdout) > out-$N
        rm -f DONE-$((N - 1)) out-$((N - 1))
        touch DONE-$N""", marker="DONE-$N"),
    Program("rotate_logs", "log.1", "", '[ ! -e log ] || mv log log.1; echo "start $N" > log; stop; echo end >> log'),
    Program("flock_append", "rows", "", 'exec 9> lock; flock -n 9; echo "row $N" >> rows; stop'),
    Program("noclobber_lock", "out", "out", """
        (set -C; echo $N > lock) || echo "stale lock"
        cat "$IN/a.bin" > out; stop; rm lock"""),
    Program("mkdir_lock", "out", "out", 'mkdir lock || echo "stale lock"; cat "$IN/a.bin" > out; stop; rmdir lock'),
    Program("ln_latest", "step-$N/a.bin", "latest step-$N/*", """
        cp -r "$IN/tree" step-$N; stop
        ln -sfn step-$N latest.tmp; mv -T latest.tmp latest
        rm -rf step-$((N - 1))""", marker="latest"),
    Program("swap_directories", "current/a.bin", "", """
        rm -rf next previous; cp -r "$IN/tree" next; stop
        [ ! -e current ] || mv current previous
        mv next current"""),
]

TOOLS = [
    Program("cp", "a.bin", "a.bin", 'cp "$IN/a.bin" .; stop; cp "$IN/b.bin" .'),
    Program("dd", "out", "out", 'feed "$IN/a.bin" out | dd of=out bs=4k conv=fsync'),
    Program("dd_in_place", "out", "out", 'dd if="$IN/a.bin" of=out bs=4k seek=$N conv=notrunc; stop'),
    Program("gzip", "$N.gz", "$N.gz", 'cat "$IN/text" > $N; stop; gzip -n $N; rm -f $((N - 1)).gz'),
    Program("tar_extract", "a.bin", "", 'tar -xf "$IN/tree.tar" a.bin; stop; tar -xf "$IN/tree.tar" b.bin'),
    Program("zip", "all.zip", "all.zip", 'zip -qjX all.zip "$IN/a.bin" "$IN/b.bin"; stop'),
    Program("sed_in_place", "conf", "conf", '[ -e conf ] || echo runs > conf; sed -i "s/$/ $N/" conf; stop'),
    Program("sort_in_place", "rows", "", 'echo "row $N" >> rows; stop; sort -r -o rows rows'),
    Program("time_report", "report", "", """exec time -o report -f "run $N: %x" bash -c stop"""),
    Program("make", "$N.out", "$N.out", 'make -s -f "$JOBS/Makefile"; echo built'),
    Program("rsync", "copy/a.bin", "copy/a.bin", 'rsync -rI --delete "$IN/tree/" copy; stop'),
    Program("git_commit", ".git/refs/heads/main", ".git/refs/heads/main .git/objects/*", """
        [ -e .git ] || git init -q -b main --template=
        rm -f .git/*.lock .git/refs/heads/*.lock
        echo $N > file; git add file; stop
        git -c maintenance.auto=false -c core.logAllRefUpdates=false commit -qm $N
        git log --format=%s""", marker=".git/refs/heads/main"),
    Program("sqlite_journal", "db", "db db-journal", "transaction delete | sqlite3 -bail db"),
    Program("sqlite_wal", "db", "db db-wal", "transaction wal | sqlite3 -bail db"),
    Program("sqlite_export", "rows.csv", "", """
        { echo ".output rows.csv"; echo "select $N, value from generate_series(1, 3000);"; sqlite_stop; } | sqlite3"""),
]

LANGUAGES = [
    _job("c", "log", "log", ""),
    _job("c", "append", "log", ""),
    _job("c", "save", "out", "out"),
    _job("c", "save_and_rename", "out", "out"),
    _job("c", "mapping", "out", "out"),
    _job("python", "pickle_in_place", "last.pt", "last.pt"),
    _job("python", "replace", "last.pt", "last.pt"),
    _job("python", "json_state", "state.json", "state.json"),
    _job("python", "metrics", "metrics.jsonl", ""),
    _job("python", "save_on_sigterm", "last.pt", "last.pt"),
    _job("python", "rotate_files", "step-$N.pt", "step-$N.pt"),
    _job("python", "rotate_directories", "checkpoint-$N/a.bin", "checkpoint-$N/*"),
    _job("python", "relink_latest", "step-$N/a.bin", "latest step-$N/*", marker="latest"),
    _job("python", "latest_file", "step-$N/a.bin", "latest step-$N/*", marker="latest"),
    _job("python", "metadata_marker", "step-$N/a.bin", "step-$N/*", marker="step-$N/.metadata"),
    _job("python", "output_committer", "out-$N/part-1", "out-$N/*", marker="out-$N/_SUCCESS"),
    _job("python", "link_commit", "part-$N", "part-$N $N.json", marker="$N.json"),
    _job("python", "clean_after_save", "run/$N.pt", "run/$N.pt"),
    _job("java", "log", "log", ""),
    _job("java", "move", "out", "out"),
    Program("node_log", "log", "", 'exec node "$JOBS/log.js"'),
]

PROGRAMS = {program.name: program for program in SHELL + TOOLS + LANGUAGES}
