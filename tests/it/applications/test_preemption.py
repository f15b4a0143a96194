# SPDX-License-Identifier: Apache-2.0
"""A job saves and rotates real checkpoints through a cache that is smaller than two of them, while it, the store and
the daemon fail at random. After each round, another mount must load the newest confirmed checkpoint."""

import collections
import os
import random
import signal
import subprocess
import sys

import pytest
from support.data import MIB
from support.fragments import drop_fragments
from support.paths import ROOT
from support.seeds import seed_or
from support.zcache import alive, status_by_socket, wait_for

ROUNDS = int(os.environ.get("KILLS") or 100)
FAULTS = ["none", "SIGTERM", "SIGKILL", "outage", "daemon"]


def progress(mount):
    """Grows by twice the size of a checkpoint during its save."""
    status = status_by_socket(mount.path)
    return status["fuse"]["written_bytes"] + status["backend"]["sent_bytes"]


def wait_for_progress(mount, pid, goal):
    wait_for(lambda: progress(mount) >= goal or not alive(pid), 300, 0.005)


def wait_for_uploads(mount):
    wait_for(lambda: (stage := mount.status()["stage"])["unsent"] == stage["quarantined"], 300, 0.2)


def ask(trainer, *command):
    print(*command, file=trainer.stdin, flush=True)
    return trainer.stdout.readline().strip()


@pytest.mark.full
@pytest.mark.timeout(7200)
@pytest.mark.parametrize("mode", [[], ["--write-back"]], ids=["close-waits", "write-back"])
def test_the_newest_confirmed_checkpoint_loads(zc, proxy, new_bucket, mode):
    faults, server = proxy
    source, (point, cache) = f"s3://{new_bucket(server, {'run/': b''})}", zc.place()
    chance = random.Random(seed_or(len(mode)))
    reader = zc.mount(source, "--metadata-ttl", "minimal", server=server, size="128MiB")

    def mount():
        return zc.mount(source, "--writable", "--write-timeout", "3s", *mode, point=point, cache=cache, size="38MiB",
                        env={**server.env(), "AWS_ENDPOINT_URL": faults.url})

    m, confirmed, outcomes = mount(), -1, collections.Counter()
    with subprocess.Popen([sys.executable, os.path.join(ROOT, "tests/writers/rotate.py")], text=True,
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE) as trainer:
        for step in range(ROUNDS):
            fault, goal = chance.choice(FAULTS), progress(m) + chance.randrange(42 * MIB)
            pid = int(ask(trainer, "save", m.join("run"), step))
            wait_for_progress(m, pid, goal)
            if fault.startswith("SIG"):
                os.kill(pid, signal.Signals[fault])
            elif fault == "outage":
                for method in "PUT", "POST":
                    faults.fault("slowdown", 1, 0, method + " /")
            elif fault == "daemon":
                m.kill()
            outcome = ask(trainer, "wait")
            outcomes[fault, outcome] += 1
            if mode:  # even the loss of this machine would leave the previous checkpoint
                assert int(ask(trainer, "load", reader.join("run"))) >= confirmed, (step, fault)
            confirmed = step if outcome == "confirmed" else confirmed
            faults.clear()
            m = mount() if fault == "daemon" else m
            if mode:
                wait_for_uploads(m)
            assert int(ask(trainer, "load", reader.join("run"))) >= confirmed, (step, fault)
    print(sorted(outcomes.items()))
    assert outcomes["none", "confirmed"] and not outcomes["none", "interrupted"]
    drop_fragments(m)
