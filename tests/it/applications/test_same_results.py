# SPDX-License-Identifier: Apache-2.0
"""Real jobs on four nodes have the same losses and predictions with zcache's samplers as with PyTorch's."""

import json
import random
import subprocess
import sys

import pytest
from servers import s3
from servers.oddstore import OddStore
from support.loopback import Nodes
from support.paths import ROOT
from support.ranks import environment

# Neither the ranks nor the batches divide this number, so each epoch ends with padding and a short step.
FILES = {f"{number:02}": random.Random(number).randbytes(5) for number in range(86)}
MIDDLE = 2  # the steps of the second epoch before the checkpoint "middle"
JOBS = {
    "quick": ["two_stages", "inference"],
    "pytorch": ["data_parallel", "gradient_accumulation", "pipeline_parallel", "tensor_parallel", "inference"],
    "lightning": ["lightning", "lightning_defaults", "lightning_inference"],
    "huggingface": ["accelerate", "accelerate_inference", "trainer", "trainer_inference"],
}


def run_jobs(zc, name):
    env = {**environment(zc), "MASTER_ADDR": "127.0.0.1", "MASTER_PORT": str(s3.free_port()), "HF_HUB_OFFLINE": "1"}
    with OddStore(FILES) as store:
        nodes = [Nodes(zc).start(number + 1, "s3://data", "--frozen", server=store) for number in range(4)]
        Nodes.meet(*nodes)
        r = subprocess.run([sys.executable, f"{ROOT}/tests/readers/same_results.py", *nodes, *JOBS[name]], env=env,
                           cwd=zc.work, capture_output=True, text=True, check=False)
        zc.finish()
    assert r.returncode == 0, r.stderr[-5000:]
    return json.loads(r.stdout.splitlines()[-1]), r.stderr


def outcome(ranks, first_step=0):
    """Returns the global loss of each step, followed by the predictions of each rank."""
    losses = [sum(step) for step in zip(*(rank["losses"] for rank in ranks), strict=True)]
    return losses[first_step:] + [value for rank in ranks for value in rank["predictions"]]


@pytest.mark.parametrize("name", [
    pytest.param(name, marks=pytest.mark.in_gate if name == "quick" else pytest.mark.full) for name in JOBS])
def test_no_sampler_changes_the_results_of_a_job(zc, name):
    results, messages = run_jobs(zc, name)
    if defaults := results.get("lightning_defaults"):
        # Without the guide's call of set_epoch, Lightning resumes PyTorch's own sampler in the first epoch's order.
        # Between two epochs, follow() has no interrupted pass to restore, and does the same.
        del defaults["plain"]["middle"]
        assert outcome(defaults["followed plain"].pop("end")) == outcome(defaults["plain"].pop("end"))
    different = []
    for job in JOBS[name]:
        reference = results[job]["plain"]["start"]
        epoch = len(reference[0]["losses"]) // 3
        first_steps = {"start": 0, "middle": epoch + MIDDLE, "end": 2 * epoch}
        different += [f"{job}, {sampler}, from the {start}" for sampler, runs in results[job].items()
                      for start, ranks in runs.items()
                      if outcome(ranks) != pytest.approx(outcome(reference, first_steps[start]), rel=1e-9)]
        if job.endswith("inference"):
            assert len(set(reference[0]["predictions"])) == len(FILES)
        else:
            own_losses = results[job]["locality"]["start"][-1]["losses"]
            assert own_losses != pytest.approx(reference[-1]["losses"]), f"{job}: no sample moved to another rank"
    assert not different, "\n".join(different)
    assert "LocalitySampler" not in messages
