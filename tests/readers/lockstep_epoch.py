# SPDX-License-Identifier: Apache-2.0
"""lockstep_epoch.py BATCHES: one rank of a job that prints the steps of zcache.in_lockstep for several
loaders, each of which has the letters BATCHES, and the records in the states of one."""

import json
import sys

import torch.distributed as dist

from lockstep_loaders import Stream
from torchdata.stateful_dataloader import StatefulDataLoader
from zcache import in_lockstep

dist.init_process_group("gloo")
batches = sys.argv[1]
loader, validation = (StatefulDataLoader(batches, batch_size=None) for _ in range(2))
next(iter(validation))
validation.load_state_dict(state := validation.state_dict())

results = {"records": [loader.state_dict()["_shared_seed"] for _ in in_lockstep(loader, "cpu")]}
results["records"].append(loader.state_dict()["_shared_seed"])
results["list"] = list(in_lockstep(list(batches), "cpu"))
results["iterator"] = list(in_lockstep(iter(batches), "cpu"))
results["generator on rank 0"] = list(in_lockstep(loader if dist.get_rank() else (each for each in loader), "cpu"))
results["other loader is untouched"] = validation.state_dict() == state

# torchdata counts a stream's restored batches twice, so the second restore skips too many.
stream = StatefulDataLoader(Stream(range(9)), batch_size=None)
next(in_lockstep(stream, "cpu"))
for _ in range(2):
    stream.load_state_dict(stream.state_dict())
stream.state_dict()
for name, refused in ("miscounted", stream), ("empty", ""):
    try:
        next(in_lockstep(refused, "cpu"))
    except ValueError as error:
        results[name] = str(error)
print(json.dumps(results))
dist.destroy_process_group()
