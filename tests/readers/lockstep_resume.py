# SPDX-License-Identifier: Apache-2.0
"""lockstep_resume.py SETTINGS: one rank of a job that iterates with zcache.in_lockstep.

The job saves its loader's state after each step and after each epoch, and resumes from each of these checkpoints. It
prints, for each case, the distinct outcomes: "equal", the message of an error, or the difference from the uninterrupted
run. SETTINGS is a JSON object:

    libraries   further directories with Python packages
    releases    the directories with the Python packages of earlier releases, by version
    cases       each a string of the ranks' numbers of batches, a loader, a wrapper, and any of these words:

    0.9, 0.10   that release has saved the checkpoints
    rollback    release 0.10 resumes
    resaved     the job has saved the restored state again before its first step
    inspected   the job asks for the restored state, and then continues
    dcp         the state passes through torch.distributed.checkpoint
    shared      all ranks load the state of one, which is each rank in turn
    apart       one rank, which is each in turn, has saved one step later than the others
    unwrapped   the resumed job passes the loader itself, as an error message advises
    weighted    batches with the weight 0 may differ
    within      no checkpoint is one of an epoch's last step or its end"""

import copy
import importlib.util
import itertools
import json
import sys
import tempfile

import torch.distributed as dist
import zcache

SETTINGS, EPOCHS = json.loads(sys.argv[1]), 2
sys.path += SETTINGS["libraries"]
from lockstep_loaders import LOADERS, WRAPPERS  # noqa: E402


def release(version):
    name = "zcache_" + version.replace(".", "_")
    spec = importlib.util.spec_from_file_location(name, SETTINGS["releases"][version] + "/zcache/__init__.py")
    sys.modules[name] = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(sys.modules[name])
    return sys.modules[name]


RELEASES = {version: release(version) for version in SETTINGS["releases"]}


def through_dcp(state, template):
    import torch.distributed.checkpoint as dcp
    with tempfile.TemporaryDirectory(dir=".") as directory:
        dcp.save(state, checkpoint_id=directory, no_dist=True)
        dcp.load(template, checkpoint_id=directory, no_dist=True)
    return template


def from_all_ranks(value):
    values = [None] * dist.get_world_size()
    dist.all_gather_object(values, value)
    return values


class Case:
    def __init__(self, text):
        sizes, self.loader, self.wrapper, *self.words = text.split()
        self.sizes = list(map(int, sizes.split(",")))

    def create(self, state=None):
        loader = LOADERS[self.loader](self.sizes)
        if state:
            loader.load_state_dict(copy.deepcopy(state))
        return loader

    def train(self, package, loader, first_epoch, wrapper):
        """Returns the steps, and the checkpoints: the number of finished steps, the epoch and the loader's state."""
        steps, checkpoints = [], []
        if hasattr(loader, "set_epoch"):
            loader.set_epoch(first_epoch)
        for epoch in range(first_epoch, EPOCHS):
            for batch, weight in package.in_lockstep(WRAPPERS[wrapper](loader), "cpu"):
                steps.append((str(batch[1] if wrapper == "enumerate" else batch), weight))
                checkpoints.append((len(steps), epoch, copy.deepcopy(loader.state_dict())))
            checkpoints.append((len(steps), epoch + 1, copy.deepcopy(loader.state_dict())))
        return steps, checkpoints

    def starts(self, checkpoints):
        ranks = range(dist.get_world_size())
        if "apart" in self.words:
            for (first, second), late in itertools.product(itertools.pairwise(checkpoints), ranks):
                if "0.10" not in self.words or first[1] == second[1]:
                    yield (*first[:2], (second if late == dist.get_rank() else first)[2]), second[0]
        elif "shared" in self.words:
            for (done, epoch, state), rank in itertools.product(checkpoints, ranks):
                yield (done, epoch, from_all_ranks(state)[rank]), done
        elif "within" in self.words:
            for checkpoint in checkpoints:
                if checkpoint[0] % (checkpoints[-1][0] // EPOCHS):
                    yield checkpoint, checkpoint[0]
        else:
            for checkpoint in checkpoints:
                yield checkpoint, checkpoint[0]

    def comparable(self, steps):
        return [(batch if weight or "weighted" not in self.words else None, weight) for batch, weight in steps]

    def outcomes(self):
        writer = next((RELEASES[word] for word in self.words if word in RELEASES), zcache)
        whole, checkpoints = self.train(writer, self.create(), 0, self.wrapper)
        reader = RELEASES["0.10"] if "rollback" in self.words else zcache
        wrapper = "bare" if "unwrapped" in self.words else self.wrapper
        batches = {"pairs": [(size + 1) // 2 for size in self.sizes], "filter": [size - 1 for size in self.sizes]}
        trained = sum(from_all_ranks(sum(weight > 0 for _, weight in whole)))
        assert trained == EPOCHS * sum(batches.get(self.wrapper.split("-")[0], self.sizes)), whole
        for (done, epoch, state), latest in self.starts(checkpoints):
            if "resaved" in self.words:
                state = self.create(state).state_dict()
            if "dcp" in self.words:
                state = through_dcp(state, self.create().state_dict())
            loader = self.create(state)
            if "inspected" in self.words:
                loader.state_dict()
            try:
                rest, later = self.train(reader, loader, epoch, wrapper)
                runs = [rest]
                for steps, next_epoch, next_state in later[:1]:  # the resumed job is interrupted again
                    runs.append(rest[:steps] + self.train(zcache, self.create(next_state), next_epoch, wrapper)[0])
            except ValueError as error:
                yield str(error)
                continue
            for run in runs:
                is_equal = self.comparable(run) in map(self.comparable, (whole[done:], whole[latest:]))
                yield "equal" if is_equal else f"after step {done}, in epoch {epoch}: {run} instead of {whole[done:]}"


if __name__ == "__main__":
    dist.init_process_group("gloo")
    print(json.dumps({case: sorted(set(Case(case).outcomes())) for case in SETTINGS["cases"]}))
    dist.destroy_process_group()
