# SPDX-License-Identifier: Apache-2.0
"""lockstep_accelerate.py: one rank of a job that prints the state of Accelerate after each epoch of in_lockstep.

Accelerate's list of active loaders behaves as in releases 1.2 and 1.3."""

import json

import accelerate
import torch
import torch.distributed as dist
from zcache import in_lockstep


def remove_one(state, loader):
    """Raises ValueError if the loader has no entry. Later releases remove any number of entries."""
    references = state.dataloader_references
    references.remove(loader)
    state.dataloader_references = references


dist.init_process_group("gloo")
accelerate.state.GradientState._remove_dataloader = remove_one
accelerate.PartialState(cpu=True)
loader = accelerate.data_loader.prepare_data_loader(torch.utils.data.DataLoader(range(2 + dist.get_rank())),
                                                    num_processes=1, process_index=0)
print(json.dumps([{"steps": len(list(in_lockstep(loader, "cpu"))), "in_dataloader": loader.gradient_state.in_dataloader,
                   "iteration": loader.iteration} for _ in range(2)]))
dist.destroy_process_group()
