# SPDX-License-Identifier: Apache-2.0
"""Tests that open logs reach the store, and that the files of stalled checkpoint writers do not."""

import contextlib
import os
import signal
import subprocess
import sys

import pytest
from support.fragments import drop_fragments
from support.sources import Source
from support.upgrade import upgrade
from support.zcache import wait_for

# Each command writes "step 1" to the file $F, and keeps the file open until it is killed. $HOLD waits forever.
LOGGERS = {
    "redirected": '''exec $PY -u -c "print('step', 1); $HOLD" > $F 2>&1''',
    "buffered": '''exec $PY -c "import time\nwhile True: [*map(print, ['step 1' * 99] * 250)]; time.sleep(1)" > $F''',
    "tee": "(echo step 1; exec sleep 600) | tee $F > /dev/null",
    "script": "exec > $F; echo step 1; /bin/echo step 2; exec sleep 600",
    "flushed": '''exec $PY -c "f = open('$F', 'w'); print('step 1', file=f, flush=True); $HOLD"''',
    "logging": '''exec $PY -c "import logging; logging.basicConfig(filename='$F', filemode='w'); logging.error(
                  'step 1'); $HOLD"''',
    "progress-bar": "exec > $F; printf '\\r\\033[1mstep 1'; exec sleep 600",
    "existing-empty": "exec > $F; echo step 1; exec sleep 600",
    "existing-empty-appended": "exec >> $F; printf 'step 1\\0'; exec sleep 600",
    # The flags with which Slurm opens the file of --output.
    "slurm": '''exec $PY -c "import os; os.write(os.open('$F', os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_APPEND),
                b'step 1'); $HOLD"''',
    "events.out.tfevents.1.host": "exec > $F; printf '\\030\\0\\0\\0step 1'; exec sleep 600",
    "run-k3x9q2ab.wandb": "set -C; exec > $F; printf ':W&B\\0step 1'; exec sleep 600",
}
# These files resemble logs, but must not be uploaded while they are open.
NO_LOGS = {
    "existing": "exec > $F; echo step 1; exec sleep 600",
    "log.tmp": "exec > $F; echo step 1; exec sleep 600",
    "text-header": "exec > $F; echo ply; printf 'step 1\\0'; exec sleep 600",
    "overwritten": '''exec $PY -c "f = open('$F', 'w', 1); f.write('step 0\\n'); f.seek(0); f.write(
                      'step 1\\n'); $HOLD"''',
    "bulk": "exec > $F; echo step 1; yes | head -c 17M; echo step 1; exec sleep 600",
    "taken": "exec > $F; echo step 1; exec sleep 600",  # another client creates it meanwhile
}
STALL_AT = 256 << 10
# Forks a process for each path. The file size limit stops the writer in the middle, in a signal handler.
SAVE = f"""
import csv, ctypes, gzip, json, os, pickle, resource, signal, sys
import numpy as np
if any("torch" in os.path.basename(path) for path in sys.argv[1:]):
    import torch
array = np.random.default_rng(1).random((8000, 10))
rows = array.tolist()
savers = {{
    "torch": lambda path: torch.save(torch.from_numpy(array), path),
    "torch-legacy": lambda path: torch.save(torch.from_numpy(array), path, _use_new_zipfile_serialization=False),
    "npy": lambda path: np.save(open(path, "wb"), array),
    "npz": lambda path: np.savez(open(path, "wb"), array),
    "savetxt": lambda path: np.savetxt(open(path, "w"), array),
    "pickle": lambda path: pickle.dump(rows, open(path, "wb")),
    "text-pickle": lambda path: pickle.dump(rows, open(path, "wb"), 0),
    "gzip": lambda path: gzip.open(path, "wb", 1).write(array.tobytes()),
    "json": lambda path: json.dump(rows, open(path, "w"), indent=1),
    "csv": lambda path: csv.writer(open(path, "w")).writerows(rows),
}}
for path in sys.argv[1:]:
    if os.fork() == 0:
        libc = ctypes.CDLL(None)
        libc.signal(signal.SIGXFSZ, libc.pause)
        resource.setrlimit(resource.RLIMIT_FSIZE, ({STALL_AT}, {STALL_AT}))
        savers[os.path.basename(path)](path)
signal.pause()
"""


@pytest.fixture(scope="module", params=["versitygw", pytest.param("file", marks=pytest.mark.full)])
def source(request, base):
    made = Source(request.param, os.path.join(base, "logs-" + request.param), None)
    yield made
    made.stop()


def contents(place):
    """Omits the hidden files in which a directory source assembles large uploads."""
    names = place.source.stores[""].names(place.name)
    return {name: place.get(name) for name in names if not name.startswith(".zcache-")}


def start(stack, command, **options):
    """Starts a process group, which is killed when the stack is closed."""
    process = stack.enter_context(subprocess.Popen(command, start_new_session=True, **options))
    stack.callback(os.killpg, process.pid, signal.SIGKILL)


def with_all_logs(found):
    return found if all(b"step 1" in found.get(name, b"") for name in LOGGERS) else None


def local_size(m, name):
    return os.stat(m.join(name)).st_size if os.path.exists(m.join(name)) else 0


@pytest.mark.parametrize("formats", [
    pytest.param(["npy", "npz", "savetxt", "pickle", "text-pickle", "gzip", "json", "csv"], id="python"),
    pytest.param(["torch", "torch-legacy"], id="torch", marks=pytest.mark.full)])
def test_open_logs_reach_the_store_and_partial_checkpoints_do_not(zc, source, formats):
    place = source.place()
    old = {f"old/{name}": b"good" for name in formats} | {"existing": b"good", "new/other": b"good"}
    checkpoints = [f"{directory}/{name}" for directory in ("old", "new") for name in formats]
    place.fill(lambda _: old | {name: b"" for name in LOGGERS if "empty" in name})
    m = place.mount(zc, "--writable")
    env = {**os.environ, "PY": "python3 -E -S", "HOLD": "import signal; signal.pause()"}

    def start_scripts(scripts):
        for name, script in scripts.items():
            start(stack, ["bash", "-c", script], env=env | {"F": m.join(name)})

    with contextlib.ExitStack() as stack:
        # These files are written before the logs, so their periodic uploads would also come first.
        start(stack, [sys.executable, "-c", SAVE, *map(m.join, checkpoints)])
        wait_for(lambda: all(local_size(m, name) == STALL_AT for name in checkpoints), 120, 0.2)
        start_scripts(NO_LOGS)
        wait_for(lambda: all(local_size(m, name) >= 7 for name in NO_LOGS) and local_size(m, "bulk") > 17 << 20, 60)
        place.put("taken", b"theirs")
        start_scripts(LOGGERS)
        wait_for(lambda: all(local_size(m, name) for name in LOGGERS), 60, 0.2)
        upgrade(m)
        wait_for(lambda: m.status()["stage"]["commits"] >= len(LOGGERS), 50, 1)
        found = wait_for(lambda: with_all_logs(contents(place)), 40, 1)
        assert {name: data for name, data in found.items() if name not in LOGGERS} == old | {"taken": b"theirs"}
        assert m.read("taken") == b"step 1\n"

    # The writers are killed. Each file that was being replaced keeps its previous version, and no fragment appears.
    drop_fragments(m)
    assert place.get("taken") == b"theirs"
    assert set(contents(place)) & set(checkpoints) <= set(old)
    assert {name: place.get(name) for name in old} == old
    assert place.get("script") == b"step 1\nstep 2\n"
