# SPDX-License-Identifier: Apache-2.0
# ruff: noqa: F811 (parameters name imported fixtures)
"""Each row of the table of frameworks in docs/guide/saving.md, in the real framework."""

import contextlib
import functools
import itertools
import json
import os
import re
import shutil
import subprocess
import threading
import time
from concurrent import futures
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
# The file that an incomplete checkpoint lacks.
LAST_FILES = {"Distributed checkpoints": ".metadata", "Hugging Face Trainer": "trainer_state.json"}
OUTCOMES = {"stored": None, "denied": DENIED, "full": Rejection(403, "QuotaExceeded")}


class Job:
    def __init__(self, process, title, options, reporter):
        self.process, self.title, self.options, self.reporter = process, title, options.strip("`").split(), reporter

    def reports(self, rejection):
        is_ignored = rejection == DENIED and "unless access is denied" in self.reporter
        return rejection and not is_ignored and not self.reporter.startswith("`zcache umount`")

    def reply(self):
        return self.process.stdout.readline().strip()

    def send(self, *request):
        print(json.dumps(request), file=self.process.stdin, flush=True)

    def call(self, *request):
        self.send(*request)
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
    python = python_of({"orbax": "arrays", "Keras": "tensorflow"}.get(title, "tests"))
    with subprocess.Popen([python, PROGRAM, NAMES[title]],
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=env, cwd=home) as process:
        yield Job(process, title, options, reporter)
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
    job.send("save", m.join("run"))
    pauses = job.title == "Hugging Face Trainer"
    assert pauses or job.reply() == "training"
    assert arrived.wait(10 * HANG_S) and not released.is_set()  # The time can include the imports.
    released.set()
    assert not pauses or rejection or job.reply() == "training"
    assert job.reply() == ("failed" if job.reports(rejection) else "finished")
    status = m.umount().returncode
    if not job.reports(rejection):
        assert bool(status) == bool(rejection)
    m.ended()
    newest = "1" if rejection else "2"
    run = Path(bucket.mount(), "run")
    if pauses and rejection:  # The Trainer would resume from the half checkpoint.
        assert not (run / "checkpoint-2" / LAST_FILES[job.title]).exists()
        shutil.rmtree(run / "checkpoint-2")
    assert job.call("load", str(run / f"checkpoint-{newest}")) == newest


def states_of_the_store(bucket, action):
    """Runs `action`, and returns the store's contents before each change, as the loss of the node would leave them.

    The store completes one change at a time, after a pause and the newest first, so that uploads overtake each other
    wherever the mount allows that."""
    held, states = [], []

    @functools.cache
    def download(key, _version):
        return b"" if key.endswith("/") else bucket.client.get_object(Bucket=bucket.name, Key=key)["Body"].read()

    def contents():
        entries = bucket.client.list_objects_v2(Bucket=bucket.name).get("Contents", [])
        return {entry["Key"]: download(entry["Key"], entry["ETag"]) for entry in entries}

    def hold_changes(request):
        if request.command not in ("GET", "HEAD"):
            held.append(released := threading.Event())
            released.wait(HANG_S)

    bucket.proxy.lock, bucket.proxy.filter = contextlib.nullcontext(), hold_changes
    with futures.ThreadPoolExecutor(1) as thread:
        running = thread.submit(action)
        while not running.done():
            count = len(held)
            time.sleep(0.3)
            if held and len(held) == count:
                states.append(contents())
                held.pop().set()
    running.result()
    bucket.proxy.filter = lambda _: None
    return [state for state, _ in itertools.groupby([*states, contents()])]


def test_a_job_resumes_correctly_or_fails_after_losing_its_node_at_any_upload(bucket, job, tmp_path):
    m = bucket.mount(*job.options, "--write-timeout", "1h")

    def train():
        assert (job.call("save", m.join("run")), job.reply()) == ("training", "finished")
        assert m.umount().returncode == 0

    states = states_of_the_store(bucket, train)
    results = []
    for number, state in enumerate(states):
        for key, data in state.items():
            os.makedirs(os.path.dirname(f"{tmp_path}/{number}/{key}"), exist_ok=True)
            if not key.endswith("/"):
                Path(tmp_path, str(number), key).write_bytes(data)
        run = Path(tmp_path, str(number), "run")
        result = "none"
        for newest in sorted(run.glob("checkpoint*"), reverse=True):
            if not re.fullmatch(r"checkpoint.\d(\.ckpt|\.keras)?", newest.name):  # a temporary name
                continue
            result = job.call("load", str(run / f"checkpoint-{newest.stem[-1]}")) or "none"
            print(number, newest.name, result, sorted(state))
            if result != "failed":
                break
            assert job.title in LAST_FILES and not (newest / LAST_FILES[job.title]).exists()
            shutil.rmtree(newest)  # as the guide advises
            result = "none"
        results.append(result)
    assert [result for result, _ in itertools.groupby(results)] in (["none", "1", "2"], ["none", "2"])
