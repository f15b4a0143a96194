# SPDX-License-Identifier: Apache-2.0
"""locality_job.py SCENES DIRECTORY [SETTING...]: one rank of a job that uses LocalitySampler on a directory's files.

SCENES names functions of this program, separated by commas, and the result maps each to its value. Steps are reported
as [epoch][step][rank] -> samples. A SETTING is an environment variable, and HOST=NAME also sets the host name."""

import glob
import io
import itertools
import json
import multiprocessing
import os
import socket
import sys
import warnings

import frameworks
import torch
import torch.distributed as dist
from torch.utils.data import DataLoader, DistributedSampler
from zcache import LocalitySampler, follow

BATCH = 8
PATHS = sorted(glob.glob(sys.argv[2] + "/*/*"))
DATA = range(len(PATHS))


def create(**options):
    return LocalitySampler(**{"dataset": DATA, "paths": PATHS, "batch_size": BATCH, **options})


def steps_of(sampler):
    return frameworks.ddp(len(DATA), {"sampler": sampler, "batch_size": BATCH})


def plain():
    return steps_of(DistributedSampler(DATA))


def steps():
    """Also returns the warnings of the constructor."""
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        sampler = create(command=os.environ.get("COMMAND", "zcache"), timeout=float(os.environ.get("TIMEOUT", 600)))
    return {"steps": steps_of(sampler), "warnings": [str(w.message) for w in caught if w.category is UserWarning]}


def gradients():
    """Returns the largest relative difference between the averaged gradients of the two samplers."""
    torch.manual_seed(1)
    inputs = torch.randn(len(DATA), 5, dtype=torch.float64)
    model = torch.nn.parallel.DistributedDataParallel(torch.nn.Linear(5, 3).double())

    def gradient(batch):
        model.zero_grad()
        model(batch).tanh().square().mean().backward()
        return model.module.weight.grad.clone()

    ours, theirs = ([gradient(batch) for batch in DataLoader(inputs, BATCH, sampler=sampler)]
                    for sampler in (create(), DistributedSampler(DATA)))
    return max(float((a - b).norm() / b.norm()) for a, b in zip(ours, theirs, strict=True))


def mismatches():
    """Returns the error message for each argument that only the last rank gets."""
    cases = {
        "length": {"dataset": DATA[1:], "paths": PATHS[1:]}, "batch_size": {"batch_size": 4}, "seed": {"seed": 1},
        "shuffle": {"shuffle": False}, "drop_last": {"drop_last": True}, "all_ranks": {"all_ranks": True},
        "at least 1": {"batch_size": 0}, "an integer": {"seed": "1"}, "one entry for each": {"paths": PATHS[1:]},
        "has no len": {"dataset": iter(DATA)}, "KeyError": {"paths": {}.__getitem__}, "timeout": {"timeout": -1},
        "process group": {"num_replicas": 1, "rank": 0},
    }
    messages = dict.fromkeys(cases)
    for name, options in cases.items():
        try:
            create(**options if dist.get_rank() == dist.get_world_size() - 1 else {})
        except ValueError as e:
            messages[name] = str(e)
    return messages


def groups():
    """The even and the odd ranks are two data-parallel groups. Returns the steps with both samplers."""
    rank, size = dist.get_rank(), dist.get_world_size()
    group = [dist.new_group(list(range(first, size, 2))) for first in (0, 1)][rank % 2]
    return [steps_of(create(group=group)), steps_of(DistributedSampler(DATA, size // 2, rank // 2))]


def framework(name, **options):
    """Returns the steps without and with follow()."""
    return [getattr(frameworks, name)(len(DATA), {"sampler": sampler, "batch_size": BATCH})
            for sampler in (create(**options), follow(create(**options), PATHS))]


def lightning():
    return framework("lightning")


def accelerate():
    return framework("accelerate", all_ranks=True)


def trainer():
    return framework("trainer", all_ranks=True)


def stateful_loader(wrapped, workers):
    from torchdata.stateful_dataloader import StatefulDataLoader
    sampler = follow(create(), PATHS) if wrapped else create()
    return StatefulDataLoader(DATA, BATCH, sampler=sampler, num_workers=workers, collate_fn=list)


def epoch_of(loader, epoch):
    loader.sampler.set_epoch(epoch)
    return iter(loader)


def stateful():
    """Stops a StatefulDataLoader at several points, and finishes the two epochs with a new one."""
    count, results = -(-len(DistributedSampler(DATA)) // BATCH), {}
    stops = [(0, 3), (0, count), (0, count + 1), (1, 0), (1, 2)]  # count + 1: the loader has seen the epoch's end
    for wrapped, workers, (epoch, stop) in itertools.product((False, True), (0, 1), stops):
        first, second = stateful_loader(wrapped, workers), stateful_loader(wrapped, workers)
        seen = [list(epoch_of(first, 0)) if epoch else [], []]
        seen[epoch] += itertools.islice(epoch_of(first, epoch), stop)
        file = io.BytesIO()
        torch.save(first.state_dict(), file)
        second.load_state_dict(torch.load(io.BytesIO(file.getvalue())))
        for later in range(epoch + (stop > count), 2):
            seen[later] += epoch_of(second, later)
        results[f"follow {wrapped}, {workers} workers, epoch {epoch}, step {stop}"] = frameworks.gathered(seen)
    return results


def restarts():
    """Saves a checkpoint after each step, and fails once in each epoch."""
    loader, saved = stateful_loader(True, 0), {"epoch": 0, "steps": [[], []]}
    if os.path.exists("checkpoint"):
        saved = torch.load("checkpoint")
        loader.load_state_dict(saved["loader"])
    for epoch in range(saved["epoch"], 2):
        for batch in epoch_of(loader, epoch):
            saved["steps"][epoch] += frameworks.gathered([[batch]])[0]
            if dist.get_rank() == 0:
                torch.save({**saved, "epoch": epoch, "loader": loader.state_dict()}, "checkpoint")
            dist.barrier()
            if len(saved["steps"][epoch]) == 3:
                os._exit(1)
    return {"steps": saved["steps"], "restarts": int(os.environ["TORCHELASTIC_RESTART_COUNT"])}


def main():
    os.environ.update(setting.split("=", 1) for setting in sys.argv[3:])
    if "HOST" in os.environ:
        socket.gethostname = lambda: os.environ["HOST"]
    if attempt := os.environ.get("TORCHELASTIC_RESTART_COUNT"):
        # Each attempt moves the ranks to other mounts.
        mounts, rank = os.environ["MOUNTS"].split(":"), int(os.environ["RANK"])
        PATHS[:] = sorted(glob.glob(mounts[(rank + int(attempt)) % len(mounts)] + "/*/*"))
        dist.init_process_group("gloo", f"file://{os.getcwd()}/store{attempt}", rank=rank,
                                world_size=int(os.environ["WORLD_SIZE"]))
    else:
        dist.init_process_group("gloo")
    result = {scene: globals()[scene]() for scene in sys.argv[1].split(",")}
    if not attempt or dist.get_rank() == 0:  # torchrun's ranks share their output
        print(json.dumps(result), flush=True)
    dist.barrier()
    dist.destroy_process_group()  # Gloo's threads can abort an interpreter that is exiting.


if __name__ == "__main__":
    multiprocessing.set_start_method("fork")  # a fork server would import PyTorch again
    main()
