# SPDX-License-Identifier: Apache-2.0
"""A PyTorch job that resumes from its newest checkpoint, trains deterministically, and saves after each step.

    preempted_trainer.py numbered|last

Each line of input names a directory, in which an attempt runs until it is killed. Attempts are forked, because
importing torch takes seconds. The output has these lines:

    started PROCESS_GROUP
    resumed STEP DIGEST
    saving STEP DIGEST
    confirmed STEP DIGEST
    ended STATUS"""

import hashlib
import itertools
import multiprocessing
import os
import pathlib
import sys

import torch

BATCH, KEPT = 4, 2


def report(*words):
    os.write(1, " ".join(map(str, words)).encode() + b"\n")


class Samples:
    def __init__(self):
        self.paths = sorted(pathlib.Path("train").iterdir())

    def __getitem__(self, index):
        return torch.tensor(list(self.paths[index % len(self.paths)].read_bytes())) / 255


def checkpoints():
    return sorted(pathlib.Path("run").glob("*.pt"))


def digest(model):
    return hashlib.sha256(b"".join(tensor.numpy().tobytes() for tensor in model.state_dict().values())).hexdigest()


def train(layout, model, optimizer):
    step = 0
    if saved := checkpoints():
        state = torch.load(saved[-1])
        step = state["step"]
        model.load_state_dict(state["model"])
        optimizer.load_state_dict(state["optimizer"])
    report("resumed", step, digest(model))
    for batch in torch.utils.data.DataLoader(Samples(), BATCH, sampler=itertools.count(step * BATCH), num_workers=1):
        optimizer.zero_grad()
        torch.nn.functional.mse_loss(model(batch), batch).backward()
        optimizer.step()
        step += 1
        name = f"run/{step:06}.pt" if layout == "numbered" else "run/last.pt"
        report("saving", step, digest(model))
        torch.save({"step": step, "model": model.state_dict(), "optimizer": optimizer.state_dict()}, name + ".tmp")
        os.replace(name + ".tmp", name)
        report("confirmed", step, digest(model))
        for path in checkpoints()[:-KEPT]:
            path.unlink(missing_ok=True)


def main():
    torch.set_num_threads(1)
    torch.manual_seed(1)
    model = torch.nn.Sequential(torch.nn.Linear(256, 128), torch.nn.Tanh(), torch.nn.Linear(128, 256))
    optimizer = torch.optim.SGD(model.parameters(), lr=0.1, momentum=0.9)
    for line in sys.stdin:
        if os.fork() == 0:
            os.setpgid(0, 0)
            report("started", os.getpid())
            os.chdir(line.rstrip("\n"))
            train(sys.argv[1], model, optimizer)
        report("ended", os.waitstatus_to_exitcode(os.wait()[1]))


if __name__ == "__main__":
    multiprocessing.set_start_method("fork")  # a fork server would import PyTorch again
    main()
