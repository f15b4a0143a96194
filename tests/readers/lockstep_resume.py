# SPDX-License-Identifier: Apache-2.0
"""lockstep_resume.py TORCHDATA RELEASE BATCHES LOADER...: one rank of a job that iterates with zcache.in_lockstep.

The job saves its loader's state after each step and after each epoch, and resumes from each of these checkpoints. It
prints, for each kind of loader, the checkpoints whose runs differ from the uninterrupted one. RELEASE is the
directory with the Python package of release 0.9.0."""

import copy
import json
import runpy
import sys

import torch
import torch.distributed as dist

sys.path.append(sys.argv[1])
from torchdata.stateful_dataloader import StatefulDataLoader
from torchdata.stateful_dataloader.sampler import RandomSampler
from zcache import in_lockstep

DATA, EPOCHS = range(int(sys.argv[3])), 2
in_lockstep_of_0_9 = runpy.run_path(sys.argv[2] + "/zcache/_lockstep.py")["in_lockstep"]


class Stream(torch.utils.data.IterableDataset):
    """Has no state, like WebDataset, so that the loader fast-forwards it."""

    def __iter__(self):
        return iter(DATA)


def shuffled():
    """torchdata does not restore the later orders of a generator that the loader shares with its sampler."""
    sampler = RandomSampler(DATA, generator=torch.Generator().manual_seed(1))
    return StatefulDataLoader(DATA, sampler=sampler, collate_fn=list)


def plain(**options):
    return StatefulDataLoader(DATA, batch_size=None, **options)


LOADERS = {
    "plain": plain,
    "inspected": plain,  # the job asks for its state again before it iterates
    "release": plain,  # release 0.9.0 has written the checkpoints
    "shuffled": shuffled,
    "stream": lambda: StatefulDataLoader(Stream(), batch_size=None),
    "workers": lambda: plain(num_workers=1, snapshot_every_n_steps=2),
    "persistent": lambda: plain(num_workers=2, persistent_workers=True),
}


def train(loader, first_epoch, iterate=in_lockstep):
    """Returns the steps, and the checkpoints: the number of finished steps, the epoch and the loader's state."""
    steps, checkpoints = [], []
    for epoch in range(first_epoch, EPOCHS):
        for step in iterate(loader, "cpu"):
            steps.append(step)
            checkpoints.append((len(steps), epoch, copy.deepcopy(loader.state_dict())))
        checkpoints.append((len(steps), epoch + 1, copy.deepcopy(loader.state_dict())))
    return steps, checkpoints


def differences(name):
    def comparable(steps):
        return [(batch if weight or name != "release" else None, weight) for batch, weight in steps]

    whole, checkpoints = train(LOADERS[name](), 0, in_lockstep_of_0_9 if name == "release" else in_lockstep)
    assert len([weight for _, weight in whole if weight]) == EPOCHS * len(DATA)
    for done, epoch, state in checkpoints:
        loader = LOADERS[name]()
        loader.load_state_dict(state)
        if name == "inspected":
            loader.state_dict()
        if comparable(rest := train(loader, epoch)[0]) != comparable(whole[done:]):
            yield f"after step {done}, in epoch {epoch}: {rest} instead of {whole[done:]}"


if __name__ == "__main__":
    dist.init_process_group("gloo")
    print(json.dumps({name: list(differences(name)) for name in sys.argv[4:]}))
    dist.destroy_process_group()
