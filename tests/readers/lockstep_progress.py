# SPDX-License-Identifier: Apache-2.0
"""lockstep_progress.py TORCHDATA BATCHES: one rank of a job in which only rank 0 wraps its StatefulDataLoader, as with
a progress bar. It prints the weights of an epoch of zcache.in_lockstep."""

import json
import sys

import torch.distributed as dist

sys.path.append(sys.argv[1])
from torchdata.stateful_dataloader import StatefulDataLoader
from zcache import in_lockstep

dist.init_process_group("gloo")
loader = StatefulDataLoader(range(int(sys.argv[2])), batch_size=None)
batches = (batch for batch in loader) if dist.get_rank() == 0 else loader
print(json.dumps([weight for _, weight in in_lockstep(batches, "cpu")]))
dist.destroy_process_group()
