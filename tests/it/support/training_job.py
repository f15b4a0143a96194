# SPDX-License-Identifier: Apache-2.0
"""A PyTorch job that reads two epochs with a DataLoader and rotates checkpoints, one step at a time.

A test puts FILES into a store, mounts it writable, and calls `run`. The job is this file, run as a script."""

import contextlib
import hashlib
import io
import json
import multiprocessing
import os
import pathlib
import random
import subprocess
import sys

SAMPLES = {f"train/{i % 7}/{i}": random.Random(i).randbytes(3000 + i) for i in range(56)}
FILES = {**SAMPLES, "checkpoints/README": b"not a checkpoint"}
EPOCHS, SHARDS, KEPT = 2, 7, 2


def digest(data):
    return hashlib.sha256(data).hexdigest()


def run(mount, stored, around=lambda kind: contextlib.nullcontext()):
    """Runs the job, and checks each step against the store.

    `stored(directory)` returns {path in the source: bytes} of all files below it, directly from the store.
    `around(kind)` gives the context of a step: "list", "read", "save" or "delete". Each epoch starts uncached."""
    expected = {name: digest(data) for name, data in FILES.items() if name not in SAMPLES}
    seen = []
    with subprocess.Popen([sys.executable, "-I", __file__, mount.path], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                          text=True) as job:
        while kind := job.stdout.readline().strip():
            if kind == "list" and len(seen) == len(SAMPLES):
                mount.zc.ok("free", mount.join("train"))
            with around(kind):
                print(file=job.stdin, flush=True)
                line = job.stdout.readline()
                assert line, f"the job failed in a step of the kind '{kind}'"
            if kind == "read":
                seen += map(tuple, json.loads(line))
            elif kind != "list":
                expected = {name: value for name, value in (expected | json.loads(line)).items() if value}
                assert {name: digest(data) for name, data in stored("checkpoints").items()} == expected
    assert job.returncode == 0
    assert sorted(seen) == sorted([(name, digest(data)) for name, data in SAMPLES.items()] * EPOCHS)
    assert len(expected) == KEPT + 1 and stored("train") == SAMPLES


def _step(kind, function, *args):
    print(kind, flush=True)
    input()
    result = function(*args)
    print(json.dumps(result), flush=True)
    return result


class _Samples:
    def __init__(self, names):
        self.names = names

    def __len__(self):
        return len(self.names)

    def __getitem__(self, index):
        return self.names[index], digest(pathlib.Path(self.names[index]).read_bytes())


def _train():
    import torch

    def list_shard(shard):
        return [f"train/{shard}/{name}" for name in os.listdir(f"train/{shard}")]

    def read(names):
        return list(torch.utils.data.DataLoader(_Samples(names), batch_size=None, shuffle=True, num_workers=2))

    def save(number):
        """Alternates between saving in place and renaming. The last checkpoint needs a multipart upload."""
        state = {"weights": torch.rand(4_500_000 if number == EPOCHS * SHARDS - 1 else 10_000)}
        name, copy = f"checkpoints/{number}.pt", io.BytesIO()
        torch.save(state, copy)
        with open(name + ".tmp" if number % 2 else name, "wb") as f:
            torch.save(state, f)
        os.rename(f.name, name)
        return {name: digest(copy.getvalue())}

    def delete(number):
        os.unlink(f"checkpoints/{number}.pt")
        return {f"checkpoints/{number}.pt": None}

    torch.manual_seed(1)
    for number in range(EPOCHS * SHARDS):
        _step("read", read, _step("list", list_shard, number % SHARDS))
        _step("save", save, number)
        if number >= KEPT:
            _step("delete", delete, number - KEPT)


if __name__ == "__main__":
    multiprocessing.set_start_method("fork")  # a fork server would import PyTorch again
    os.chdir(sys.argv[1])
    _train()
