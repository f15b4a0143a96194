# SPDX-License-Identifier: Apache-2.0
"""What each way of ending a process leaves of each kind of open file: only unfinished saves are withheld."""

import os
import re
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from support.fragments import drop_fragments

pytestmark = pytest.mark.sanitized
GOOD, HALF, PAGE = b"good file", b"h\0lf", 4096
MAPPED = HALF.ljust(2 * PAGE, b"\0")
# name -> (the content beforehand, what the job does, the result on a local disk)
SAVES = {
    "created": (None, "write(opened(O_CREAT), HALF)", HALF),
    "exclusive": (None, "write(opened(O_CREAT | O_EXCL), HALF)", HALF),
    "exclusive, truncated": (None, "write(opened(O_CREAT | O_EXCL | O_TRUNC), HALF)", HALF),
    "replaced": (GOOD, "write(opened(O_TRUNC), HALF)", HALF),
    "replaced, was empty": (b"", "write(opened(O_TRUNC), HALF)", HALF),
    "emptied": (GOOD, "f = opened(); ftruncate(f, 0); write(f, HALF)", HALF),
    "duplicated": (GOOD, "f = opened(O_TRUNC); write(dup(f), HALF); close(f)", HALF),
    "mapped": (GOOD, "memmove(mapped(opened(O_TRUNC)), HALF, 4)", MAPPED),
    "mapped and closed": (GOOD, "f = opened(O_TRUNC); p = mapped(f); close(f); memmove(p, HALF, 4)", MAPPED),
}
OTHER_CHANGES = {
    "overwritten": (GOOD, "write(opened(), HALF)", HALF + GOOD[4:]),
    "extended": (GOOD, "pwrite(opened(), HALF, 9)", GOOD + HALF),
    "shortened": (GOOD, "ftruncate(opened(), 4)", GOOD[:4]),
    "was empty": (b"", "write(opened(), HALF)", HALF),
    "synced": (GOOD, "f = opened(O_TRUNC); write(f, b'12345'); fsync(f); pwrite(f, HALF, 0)", HALF + b"5"),
    "synced when empty": (None, "f = opened(O_CREAT | O_EXCL); fsync(f); write(f, HALF)", HALF),
    "reopened": (None, "close(opened(O_CREAT)); write(opened(), HALF)", HALF),
    "mapped in place": (bytes(2 * PAGE), "memmove(mapped(opened()), HALF, 4)", MAPPED),
    "db-journal": (None, "write(opened(O_CREAT), HALF)", HALF),
    "log": (None, "write(opened(O_CREAT | O_TRUNC), b'line\\n')", b"line\n"),
}
FILES = SAVES | OTHER_CHANGES
ENDS = {
    "success": "_exit(0)",
    "SIGKILL": "kill(getpid(), 9)",
    "SIGTERM": "kill(getpid(), 15)",
    "exception": "1 / 0",
    "exit in a thread": "import _thread, time; _thread.start_new_thread(_exit, (143,)); time.sleep(600)",
}
PRELUDE = f"""
from ctypes import CDLL, c_long, c_void_p, memmove
from os import *
HALF, libc = {HALF!r}, CDLL(None)
libc.mmap.restype = c_void_p
def opened(flags=0):
    return open(name, O_RDWR | flags)
def mapped(fd):
    ftruncate(fd, {2 * PAGE})
    return libc.mmap(None, c_long({2 * PAGE}), 3, 1, fd, c_long(0))
"""


def contents(directory):
    return {path.name: path.read_bytes() for path in Path(directory).iterdir()}


@pytest.mark.parametrize("options", [[], ["--write-back"], ["--publish-unfinished"]], ids="".join)
def test_a_death_withholds_only_unfinished_saves(zc, work, options):
    store = Path(work, "store")
    before = {name: old for name, (old, _, _) in FILES.items() if old is not None}
    for end in ENDS:
        (store / end).mkdir(parents=True)
        for name, old in before.items():
            (store / end / name).write_bytes(old)
    if "--write-back" not in options:  # open has published these
        before |= {name: b"" for name in SAVES if "exclusive" in name}
    m = zc.mount(f"file://{store}", "--writable", *options)
    steps = "".join(f"name = {name!r}; {step}\n" for name, (_, step, _) in FILES.items())
    for end, statement in ENDS.items():
        with subprocess.Popen([sys.executable, "-ISc", PRELUDE + steps + statement], cwd=m.join(end)) as job:
            os.waitid(os.P_PID, job.pid, os.WEXITED | os.WNOWAIT)  # old kernels write mappings back late
            quarantined = drop_fragments(m)
        withheld = {} if end == "success" or "--publish-unfinished" in options else SAVES
        wanted = before | {name: new for name, (_, _, new) in FILES.items() if name not in withheld}
        assert contents(store / end) == contents(m.join(end)) == wanted, end
        assert quarantined == sorted(f"{end}/{name}" for name in withheld)
    assert ("--publish-unfinished uploads" in zc.log_tail()) != ("--publish-unfinished" in options)


@pytest.mark.full
@pytest.mark.skipif([int(n) for n in re.findall(r"\d+", os.uname().release)] < [6, 15], reason="needs Linux 6.15")
@pytest.mark.parametrize("end", ENDS)
def test_a_mapped_save_is_withheld_if_its_dead_writer_was_already_reaped(zc, work, end):
    store = Path(work, "store")
    store.mkdir()
    (store / "f").write_bytes(GOOD)
    m = zc.mount(f"file://{store}", "--writable")
    # After this writeback, the job ends without any request that it would have to wait for.
    steps = f"name = 'f'; {SAVES['mapped and closed'][1]}; system('sync -f .'); chdir('/')\n"
    steps += "write(1, b'.'); read(0, 1)\n"
    with subprocess.Popen([sys.executable, "-ISc", PRELUDE + steps + ENDS[end]], cwd=m, stdin=subprocess.PIPE,
                          stdout=subprocess.PIPE) as job:
        assert job.stdout.read(1) == b"."
        os.kill(m.pid, signal.SIGSTOP)
        try:
            job.communicate(timeout=60)
        finally:
            os.kill(m.pid, signal.SIGCONT)
    assert (drop_fragments(m), contents(store)["f"]) == (([], MAPPED) if end == "success" else (["f"], GOOD))


TEXT = b"step 1 loss 0.1\n" * 1024
FAILURES, TERMINATIONS, KILLS = [1, 128, 255], [130, 143], [134, 137]
# name -> (the bytes that replace GOOD, the exit statuses that publish them)
OUTPUTS = {
    "buffered.log": (TEXT, FAILURES),
    "flushed.log": (b"line\n", FAILURES + TERMINATIONS),
    "without a line feed": (b"0.12user", FAILURES),
    "report.json": (b'{"passed": false}\n', FAILURES),
    "latin-1.txt": (b"\xe9chec", FAILURES),
    "text header": (TEXT + HALF, []),
    "only truncated": (b"", []),
}


@pytest.mark.parametrize("options", [[], ["--write-back"]], ids="".join)
def test_a_failure_status_publishes_text_unless_it_reports_a_signal(zc, work, options):
    store, statuses = Path(work, "store"), FAILURES + TERMINATIONS + KILLS
    for status in statuses:
        (store / str(status)).mkdir(parents=True)
        for name in *OUTPUTS, "script.log", "script.bin":
            (store / str(status) / name).write_bytes(GOOD)
    m = zc.mount(f"file://{store}", "--writable", *options)
    steps = "".join(f"name = {name!r}; write(opened(O_TRUNC), {data!r})\n" for name, (data, _) in OUTPUTS.items())
    script = 'exec >script.log 3>script.bin; echo Killed; printf "h\\000lf" >&3; exit $0'
    for status in statuses:
        for command in [sys.executable, "-ISc", f"{PRELUDE}{steps}_exit({status})"], ["sh", "-c", script, str(status)]:
            assert subprocess.run(command, cwd=m.join(str(status)), check=False).returncode == status
    drop_fragments(m)
    for status in statuses:
        wanted = {name: data if status in published else GOOD for name, (data, published) in OUTPUTS.items()}
        wanted |= {"script.log": b"Killed\n", "script.bin": HALF if status in FAILURES else GOOD}
        assert contents(store / str(status)) == wanted, status


# Each script writes HALF to $0, and fails. $1 is Python, and $2 makes it write to a descriptor and fail.
REDIRECTIONS = [
    '"$1" -Sc "$2" 1 > "$0"',
    '"$1" -Sc "$2" 2 2> "$0"; exit 1',
    'exec "$1" -Sc "$2" 3 3> "$0"',
    '(printf "h\\000lf"; exit 1) > "$0"',
    'exec 9> "$0"; printf "h\\000lf" >&9; exit 1',
    # as a batch system starts a job
    '"$1" -Sc "import os; f = os.open(\'$0\', os.O_WRONLY | os.O_TRUNC); os.dup2(f, 1); os.close(f); $2" 1',
]


def test_the_output_of_a_failed_command_is_published(zc, work):
    store = Path(work, "store")
    store.mkdir()
    cases = {f"{shell}{i}": (shell, script) for shell in ("bash", "dash") for i, script in enumerate(REDIRECTIONS)}
    for name in cases:
        (store / name).write_bytes(GOOD)
    m = zc.mount(f"file://{store}", "--writable")
    fails = f"import os, sys; os.write(int(sys.argv[1]), {HALF!r}); os._exit(1)"
    for name, (shell, script) in cases.items():
        assert subprocess.run([shell, "-c", script, m.join(name), sys.executable, fails], check=False).returncode == 1
    assert not drop_fragments(m)  # a failed process waits only a few seconds for its uploads
    assert contents(store) == dict.fromkeys(cases, HALF)


def test_publish_unfinished_needs_a_writable_mount(zc, work):
    result = zc.run("mount", "--publish-unfinished", f"file://{work}", zc.place()[0])
    assert result.returncode and "--publish-unfinished has no effect without --writable" in result.stderr
