# SPDX-License-Identifier: Apache-2.0
"""Training loops of several frameworks, which report the samples that each step has seen on all ranks.

Each function takes the DataLoader's arguments, and returns [epoch][step][rank] -> list of samples. The data set is
range(count). The default process group must exist."""

import tempfile

import torch
import torch.distributed as dist
from torch.utils.data import DataLoader

EPOCHS = 2


def gathered(epochs):
    """Turns each rank's [epoch][step] into [epoch][step][rank]."""
    ranks = [None] * dist.get_world_size()
    dist.all_gather_object(ranks, epochs)
    return [list(zip(*epoch, strict=True)) for epoch in zip(*ranks, strict=True)]


def loss_of(model, batch):
    return model(batch.float()[:, None]).mean()


def ddp(count, arguments):
    model, seen = torch.nn.parallel.DistributedDataParallel(torch.nn.Linear(1, 1)), []
    loader = DataLoader(range(count), **arguments)
    for epoch in range(EPOCHS):
        loader.batch_sampler.sampler.set_epoch(epoch)
        seen.append([])
        for batch in loader:
            loss_of(model, batch).backward()
            seen[-1].append(batch.tolist())
    return gathered(seen)


def lightning(count, arguments):
    import lightning as pl
    seen = [[] for _ in range(EPOCHS)]

    class Model(pl.LightningModule):
        def __init__(self):
            super().__init__()
            self.layer = torch.nn.Linear(1, 1)

        def train_dataloader(self):
            return DataLoader(range(count), **arguments)

        def training_step(self, batch, _):
            seen[self.current_epoch].append(batch.tolist())
            return loss_of(self.layer, batch)

        def configure_optimizers(self):
            return torch.optim.SGD(self.parameters(), lr=0)

    pl.Trainer(max_epochs=EPOCHS, accelerator="cpu", devices=dist.get_world_size(), strategy="ddp", barebones=True,
               use_distributed_sampler="batch_sampler" not in arguments).fit(Model())
    return gathered(seen)


def accelerate(count, arguments):
    from accelerate import Accelerator
    accelerator, seen = Accelerator(cpu=True), []
    model, loader = accelerator.prepare(torch.nn.Linear(1, 1), DataLoader(range(count), **arguments))
    for _ in range(EPOCHS):
        seen.append([])
        for batch in loader:
            accelerator.backward(loss_of(model, batch))
            seen[-1].append(batch.tolist())
    return gathered(seen)


def trainer(count, arguments):
    """The Hugging Face Trainer. Each step draws a number of random values that depends on the rank, as augmentation
    does, so the ranks' global generators diverge although the Trainer seeds them alike."""
    from transformers import Trainer, TrainingArguments
    seen = [[] for _ in range(EPOCHS)]

    class Job(Trainer):
        def _get_train_sampler(self, *_):
            return arguments["sampler"]

        def compute_loss(self, model, inputs, **_):
            torch.rand(1 + dist.get_rank())
            seen[int(self.state.epoch)].append(inputs["x"].tolist())
            return loss_of(model, inputs["x"])

    with tempfile.TemporaryDirectory() as directory:
        options = TrainingArguments(directory, per_device_train_batch_size=arguments["batch_size"], use_cpu=True,
                                    num_train_epochs=EPOCHS, save_strategy="no", report_to=[], disable_tqdm=True,
                                    remove_unused_columns=False, ddp_backend="gloo")
        Job(torch.nn.Linear(1, 1), options, lambda batch: {"x": torch.tensor(batch)}, range(count)).train()
    return gathered(seen)
