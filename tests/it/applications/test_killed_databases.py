# SPDX-License-Identifier: Apache-2.0
"""SQLite, LMDB, h5py and np.memmap are killed at the same seeded points on a local disk and on a mount. After a restart
they find the same data, on the mount and in the store, except that an unfinished save leaves the previous file."""

import json
import os
import random
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from support.fragments import drop_fragments
from support.paths import ROOT
from support.race_checks import folder_of
from support.seeds import seed_or
from support.zcache import wait_for

SAVES = ["h5py w", "memmap w+"]
APPLICATIONS = [
    *(f"sqlite {journal} {synchronous}" for journal in ("delete", "truncate", "persist", "memory", "wal", "off")
      for synchronous in ("normal", "off")),
    "lmdb sync", "lmdb nosync", "lmdb writemap", "h5py r+", "memmap r+", "memmap w+ flush", *SAVES,
]
SIGNALS = [signal.SIGKILL, signal.SIGTERM, signal.SIGXFSZ]


@pytest.fixture
def place(own_source):
    return own_source("versitygw").place()


@pytest.fixture
def run():
    with subprocess.Popen([sys.executable, os.path.join(ROOT, "tests/writers/kill_points.py")], text=True,
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE) as worker:
        def request(*command):
            print(json.dumps(command, default=str), file=worker.stdin, flush=True)
            return json.loads(worker.stdout.readline())

        yield request


def files_in(top):
    return {path.relative_to(top) for path in top.glob("*/*")}


@pytest.mark.timeout(1800)
@pytest.mark.parametrize(("options", "rounds"), [
    pytest.param([], 1, id="short"),
    pytest.param([], 12, id="close-waits", marks=pytest.mark.full),
    pytest.param(["--write-back"], 12, id="write-back", marks=pytest.mark.full)])
def test_a_restart_finds_what_a_local_disk_has(zc, work, place, run, options, rounds):
    chance = random.Random(seed_or(rounds + len(options)))
    m, store = place.mount(zc, "--writable", *options), folder_of(place.source, place)
    for number in range(int(os.environ.get("KILLS") or rounds)):
        top, wanted = f"round{number}", {}
        for name in APPLICATIONS:
            local, mounted = Path(work, "local", top, name), Path(m, top, name)
            point, how = chance.randrange(2, 12), chance.choice(SIGNALS)
            for directory in local, mounted:
                directory.mkdir(parents=True)
                run("create", name, directory)
            before = run("load", name, local)
            for directory in local, mounted:
                assert run("die", name, directory, point, how) == -how
            after = run("load", name, local)
            assert after != before
            wanted[name] = before if name in SAVES else after
        quarantined = [Path(path).parent.name for path in drop_fragments(m)]
        wait_for(lambda top=top: files_in(store / top) == files_in(Path(m, top)))  # deletions may be deferred
        stored = shutil.copytree(store / top, Path(work, "stored", top))
        for root in stored, Path(m, top):
            assert {name: run("load", name, root / name) for name in APPLICATIONS} == wanted, root
        assert quarantined == SAVES
    assert m.umount().returncode == 0  # while the store runs, because loading a database also writes
