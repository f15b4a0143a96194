# SPDX-License-Identifier: Apache-2.0
"""A PyTorch job that is preempted 30 times, and restarted at once on the other node of a cluster."""

import contextlib
import os
import pathlib
import random
import signal
import subprocess
import sys

import pytest
from servers.filterproxy import FilterProxy
from support.filtered_bucket import BUSY
from support.loopback import Nodes
from support.paths import ROOT

pytestmark = pytest.mark.spread

PREEMPTIONS = 30
FILES = {f"train/{i:02}": random.Random(i).randbytes(256) for i in range(40)} | {"run/config": b"{}"}


class Trainer:
    """Controls support/preempted_trainer.py."""

    def __init__(self, layout):
        self.group = self.status = None
        command = [sys.executable, "-I", f"{ROOT}/tests/it/support/preempted_trainer.py", layout]
        self.launcher = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def attempt(self, directory):
        """Yields (event, step, digest of the weights) until the attempt has ended."""
        print(directory, file=self.launcher.stdin, flush=True)
        self.group = int(self.launcher.stdout.readline().removeprefix("started"))
        while (words := self.launcher.stdout.readline().split())[0] != "ended":
            yield words[0], int(words[1]), words[2]
        self.kill()  # the loader's worker
        self.status, self.group = int(words[1]), None

    def kill(self, number=signal.SIGKILL):
        if group := self.group:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(group, number)

    def close(self):
        self.kill()
        self.launcher.communicate()


class Preemption:
    """A proxy filter that kills the trainer at a chosen write request of its node, and can cut that node off."""

    def __init__(self, trainer):
        self.trainer, self.node, self.requests_left, self.signal, self.outage = trainer, None, 0, None, False

    def plan(self, node, requests, number, outage):
        """Also ends the previous outage."""
        self.node, self.requests_left, self.signal, self.outage = node, requests, number, outage
        if requests == 0:
            self.trainer.kill(number)

    def __call__(self, request):
        if request.command in ("GET", "HEAD") or request.headers["x-amz-security-token"] != self.node:
            return None
        self.requests_left -= 1
        if self.requests_left == 0:
            self.trainer.kill(self.signal)
        return BUSY if self.outage and self.requests_left <= 0 else None


def uninterrupted_weights(trainer, directory, last_step):
    for name, data in FILES.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_bytes(data)
    for _, step, digest in trainer.attempt(directory):
        yield step, digest
        if step >= last_step:
            trainer.kill()


@pytest.mark.full
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("layout", ["numbered", "last"])
@pytest.mark.parametrize("options", [[], ["--write-back"]], ids=["default", "write_back"])
def test_a_preempted_job_resumes_from_its_newest_confirmed_checkpoint(zc, stores, new_bucket, options, layout):
    """In every third preemption, the node loses the store until the next attempt has confirmed two checkpoints."""
    server, cluster, rng = stores.get("versitygw"), Nodes(zc), random.Random(layout)
    source = f"s3://{new_bucket(server, FILES)}"
    confirmed, weights = 0, set()
    with FilterProxy(server) as proxy, contextlib.closing(Trainer(layout)) as trainer:
        proxy.filter = preemption = Preemption(trainer)
        nodes = [cluster.start(i + 1, source, "--writable", *options, server=proxy, keep=True,
                               env={"AWS_SESSION_TOKEN": f"node{i}"}) for i in range(2)]
        cluster.meet(*nodes)
        for attempt in range(PREEMPTIONS + 1):
            node, number = attempt % 2, rng.choice([signal.SIGTERM, signal.SIGKILL])
            for event, step, digest in trainer.attempt(nodes[node]):
                weights.add((step, digest))
                if event == "resumed":
                    assert step >= confirmed, f"attempt {attempt} has lost confirmed steps{zc.log_tail()}"
                    resumed = step
                elif event == "confirmed":
                    confirmed = step
                elif step == resumed + 3:
                    with proxy.lock:
                        preemption.plan(f"node{node}", rng.randrange(5), number, outage=attempt % 3 == 1)
            assert trainer.status == -number, f"attempt {attempt} has failed{zc.log_tail()}"
        for mount in nodes:
            mount.umount("--force")  # fails if interrupted saves are quarantined
            mount.ended()
        assert weights <= set(uninterrupted_weights(trainer, pathlib.Path(zc.work, "local"), max(weights)[0]))
    assert confirmed >= 2 * PREEMPTIONS
