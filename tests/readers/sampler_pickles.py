# SPDX-License-Identifier: Apache-2.0
"""Records pickled samplers with a released package in PYTHONPATH, or checks that they still yield the same indices.

The directory sampler_pickles has a file for each released form of the package."""

import argparse
import base64
import copy
import json
import lzma
import pickle

import zcache
from torch.utils.data import BatchSampler, DistributedSampler

DATA, PATHS = range(12), ["/no/file"] * 12


class Stateful:
    start = 0

    def __iter__(self):
        return iter(DATA[self.start:])

    def state_dict(self):
        return {"start": self.start}

    def load_state_dict(self, state):
        self.start = state["start"]


def record(file):
    distributed = DistributedSampler(DATA, 2, 1)
    distributed.set_epoch(3)
    inner = {"list": [2, 0, 1], "distributed": distributed, "batches": BatchSampler(distributed, 2, False),
             "stateful": Stateful()}
    if hasattr(zcache, "LocalitySampler"):
        inner["locality"] = zcache.LocalitySampler(DATA, PATHS, 2, num_replicas=2, rank=1)
    pickles = {name: pickle.dumps(zcache.follow(sampler, PATHS)) for name, sampler in inner.items()}
    with lzma.open(file, "wt", encoding="ascii") as f:
        json.dump({name: [base64.b64encode(data).decode(), list(inner[name])] for name, data in pickles.items()}, f)


def check(file):
    with lzma.open(file, "rt", encoding="ascii") as f:
        cases = json.load(f)
    for name, (data, indices) in cases.items():
        sampler = pickle.loads(base64.b64decode(data))
        assert list(sampler) == indices, (file, name)
        for used in copy.deepcopy(sampler), pickle.loads(pickle.dumps(sampler)), copy.copy(sampler):
            assert list(used) == indices, (file, name)
            if name == "stateful":
                used.load_state_dict({"start": 10})
                assert used.state_dict() == {"start": 10} and list(used) == [10, 11], file
    print(len(cases))


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("action", choices=["record", "check"])
    parser.add_argument("files", nargs="+")
    args = parser.parse_args()
    for each in args.files:
        {"record": record, "check": check}[args.action](each)
