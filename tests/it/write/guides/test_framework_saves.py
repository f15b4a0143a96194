# SPDX-License-Identifier: Apache-2.0
# ruff: noqa: F811 (parameters name imported fixtures)
"""Each row of the table of frameworks in docs/guide/saving.md, in the real framework."""

import contextlib
import json
import os
import re
import subprocess
import threading
from pathlib import Path

import pytest
from servers.filterproxy import Rejection
from support.guides import Guide
from support.paths import ROOT, python_of
from support.recorded_bucket import DENIED, recorded_bucket  # noqa: F401
from support.zcache import HANG_S

pytestmark = pytest.mark.full

PROGRAM = Path(ROOT, "tests/readers/framework_saves.py")
NAMES = {"Lightning": "lightning", "Distributed checkpoints": "distributed", "orbax": "orbax",
         "Hugging Face Trainer": "trainer", "Keras": "keras"}
TABLE = Guide("saving").text.partition("| Framework |")[2].partition("\n\n")[0]
ROWS = [[cell.strip() for cell in line.split("|")[1:-1]] for line in TABLE.splitlines()[2:]]
OUTCOMES = {"stored": None, "denied": DENIED, "full": Rejection(403, "QuotaExceeded")}


class Job:
    def __init__(self, process, options, reporter):
        self.process, self.options, self.reporter = process, options.strip("`").split(), reporter

    def reports(self, rejection):
        is_ignored = rejection == DENIED and "unless access is denied" in self.reporter
        return rejection and not is_ignored and "zcache umount" not in self.reporter

    def reply(self):
        return self.process.stdout.readline().strip()

    def call(self, *request):
        print(json.dumps(request), file=self.process.stdin, flush=True)
        return self.reply()


@pytest.fixture
def server(stores):
    return stores.get("versitygw")


@pytest.fixture(scope="module", params=NAMES, ids=NAMES.get)
def job(request, tmp_path_factory):
    assert [row[0] for row in ROWS] == list(NAMES)
    [(title, setting, options, reporter)] = [row for row in ROWS if row[0] == request.param]
    assert all(code in PROGRAM.read_text("utf-8") for code in re.findall("`(.*?)`", setting))
    home = tmp_path_factory.mktemp("home")
    env = {"PATH": os.defpath, "HOME": home, "HF_HUB_OFFLINE": "1", "JAX_PLATFORMS": "cpu", "OMP_NUM_THREADS": "1"}
    with subprocess.Popen([python_of("arrays" if title == "orbax" else "writers-full"), PROGRAM, NAMES[title]],
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=env, cwd=home) as process:
        yield Job(process, options, reporter)
        process.kill()


@pytest.mark.parametrize("rejection", OUTCOMES.values(), ids=OUTCOMES)
def test_training_continues_during_the_upload_and_the_store_keeps_a_checkpoint(bucket, job, rejection):
    arrived, released = threading.Event(), threading.Event()

    def hold_second_weights(request):
        if re.search("checkpoint.2", request.key) and int(request.headers["Content-Length"] or 0) > 500_000:
            arrived.set()
            released.wait(HANG_S)
            released.set()
            return rejection
        return None

    bucket.proxy.lock, bucket.proxy.filter = contextlib.nullcontext(), hold_second_weights
    m = bucket.mount(*job.options, "--write-timeout", "1h", keep=True)
    assert job.call("save", m.join("run")) == "training"
    assert arrived.wait(HANG_S) and not released.is_set()
    released.set()
    assert job.reply() == ("failed" if job.reports(rejection) else "finished")
    status = m.umount().returncode
    if not job.reports(rejection):
        assert bool(status) == bool(rejection)
    m.ended()
    newest = "1" if rejection else "2"
    assert job.call("load", bucket.mount().join(f"run/checkpoint-{newest}")) == newest
