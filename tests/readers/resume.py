#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""resume.py HOW COMMAND: stops a job that uses follow() in the middle of an epoch, and resumes it in a new loader.

HOW is stateful (StatefulDataLoader with each sampler), plain, lightning or accelerate. Prints each failure, then
"ended"."""

import io
import itertools
import os
import sys
import tempfile

import torch
import torch.utils.data as plain
from torchdata.stateful_dataloader import StatefulDataLoader
from torchdata.stateful_dataloader import sampler as stateful
from zcache import follow

COUNT, BATCH, SEEN = 400, 10, 12


class Data(plain.Dataset):
    def __len__(self):
        return COUNT

    def __getitem__(self, i):
        return i


DATA = Data()


def seeded():
    return torch.Generator().manual_seed(7)


SAMPLERS = {
    "stateful random": lambda: stateful.RandomSampler(DATA),
    "stateful random, seeded": lambda: stateful.RandomSampler(DATA, generator=seeded()),
    "stateful random, replaced": lambda: stateful.RandomSampler(DATA, replacement=True, num_samples=COUNT),
    "stateful distributed": lambda: stateful.StatefulDistributedSampler(DATA, num_replicas=1, rank=0, seed=7),
    "random": lambda: plain.RandomSampler(DATA),
    "random, seeded": lambda: plain.RandomSampler(DATA, generator=seeded()),
    "sequential": lambda: plain.SequentialSampler(DATA),
    "weighted": lambda: plain.WeightedRandomSampler([1.0] * COUNT, COUNT),
    "subset": lambda: plain.SubsetRandomSampler(range(COUNT)),
    "distributed": lambda: plain.DistributedSampler(DATA, num_replicas=1, rank=0, seed=7),
}


def followed(sampler):
    return follow(sampler, ["/no/file"] * COUNT, sys.argv[2])


def numbers(batches):
    return [int(i) for batch in batches for i in batch]


def loader(sampler, batched=False, workers=0):
    """Returns a loader that batches by itself or, with `batched`, uses a followed batch sampler."""
    if batched:
        sampler = followed(stateful.BatchSampler(sampler, BATCH, False))
        return StatefulDataLoader(DATA, batch_sampler=sampler, num_workers=workers)
    return StatefulDataLoader(DATA, batch_size=BATCH, sampler=followed(sampler), num_workers=workers)


def saved(state):
    """Passes a state through a checkpoint file, which may be loaded without unpickling code."""
    file = io.BytesIO()
    torch.save(state, file)
    file.seek(0)
    return torch.load(file)


def with_state():
    for (name, make), batched, workers, epoch in itertools.product(SAMPLERS.items(), (False, True), (0, 2), (0, 1)):
        if workers and epoch:
            continue
        torch.manual_seed(3)
        first = loader(make(), batched, workers)
        for _ in range(epoch):
            numbers(first)
        batches = iter(first)
        numbers(itertools.islice(batches, SEEN))
        state = saved(first.state_dict())
        left = numbers(batches)
        torch.manual_seed(99)  # as in a new process
        second = loader(make(), batched, workers)
        second.load_state_dict(state)
        again = numbers(second)
        if again != left or len(left) != COUNT - SEEN * BATCH:
            print(f"{name}, batched {batched}, {workers} workers, epoch {epoch}: {len(set(left) - set(again))} lost")


def without_state():
    """Without a saved state, the job seeds its sampler and skips the batches that it has seen."""
    def batches():
        return plain.DataLoader(DATA, batch_size=BATCH, sampler=followed(SAMPLERS["distributed"]()))
    if numbers(itertools.islice(batches(), SEEN, None)) != numbers(batches())[SEEN * BATCH:]:
        print("plain: other samples")


def with_accelerate():
    from accelerate import Accelerator
    from accelerate.utils import DataLoaderConfiguration
    for kept in (False, True):
        accelerator = Accelerator(cpu=True, dataloader_config=DataLoaderConfiguration(use_stateful_dataloader=kept))

        def batches(accelerator=accelerator):
            sampler = followed(SAMPLERS["random, seeded"]())
            return accelerator.prepare(plain.DataLoader(DATA, batch_size=BATCH, sampler=sampler))
        whole, first = numbers(batches()), batches()
        running = iter(first)
        seen = numbers(itertools.islice(running, SEEN))
        second = batches()
        if kept:
            second.load_state_dict(saved(first.state_dict()))
        else:
            second = accelerator.skip_first_batches(second, SEEN)
        if seen + numbers(second) != whole:
            print(f"accelerate, state {kept}: other samples")


def with_lightning():
    import lightning
    got = []

    class Model(lightning.LightningModule):
        def __init__(self, until=None):
            super().__init__()
            self.until, self.layer = until, torch.nn.Linear(1, 1)

        def training_step(self, batch, index):
            got.extend(batch.tolist())
            return self.layer(batch.float()[:, None]).mean()

        def on_train_batch_end(self, outputs, batch, index):
            if index + 1 == self.until:
                self.trainer.save_checkpoint(path)

        def configure_optimizers(self):
            return torch.optim.SGD(self.parameters(), 0.0)

    def run(until=None, **options):
        got.clear()
        trainer = lightning.Trainer(max_epochs=1, accelerator="cpu", devices=1, logger=False, barebones=False,
                                    enable_checkpointing=False, enable_progress_bar=False, enable_model_summary=False)
        trainer.fit(Model(until), loader(SAMPLERS["random"]()), **options)
        return list(got)

    with tempfile.TemporaryDirectory() as folder:
        path = os.path.join(folder, "last.ckpt")
        whole = run(SEEN)
        if (again := run(ckpt_path=path)) != whole[SEEN * BATCH:]:
            print(f"lightning: {len(again)} samples, {len(set(whole[SEEN * BATCH:]) - set(again))} lost")


if __name__ == "__main__":
    {"stateful": with_state, "plain": without_state, "accelerate": with_accelerate,
     "lightning": with_lightning}[sys.argv[1]]()
    print("ended")
