# SPDX-License-Identifier: Apache-2.0
"""savers.py FRAMEWORK: the jobs of tests/bench/saves.

Each line of standard input is a JSON array of a directory and a size. The job saves there, and prints the seconds for
which its saves have blocked it. One process serves all lines, because the imports take longer than a save."""

import json
import os
import sys
import time

CHECKPOINTS = 3
CHUNK_BYTES = 100_000


def timed(function, waits):
    def call(*arguments, **options):
        began = time.monotonic()
        result = function(*arguments, **options)
        waits.append(time.monotonic() - began)
        return result

    return call


def trainer(directory, mib, waits):
    import torch
    import transformers

    model = transformers.GPT2LMHeadModel(transformers.GPT2Config(vocab_size=mib << 12, n_embd=64, n_layer=1, n_head=1))
    settings = transformers.TrainingArguments(directory, max_steps=CHECKPOINTS, save_steps=1, optim="sgd", use_cpu=True,
                                              per_device_train_batch_size=1, report_to="none", disable_tqdm=True)
    sample = {"input_ids": torch.arange(2), "labels": torch.arange(2)}
    job = transformers.Trainer(model, settings, train_dataset=[sample] * CHECKPOINTS)
    job._save_checkpoint = timed(job._save_checkpoint, waits)
    job.train()


def lightning(directory, mib, waits):
    import lightning.pytorch as pl
    import torch

    class Model(pl.LightningModule):
        def __init__(self):
            super().__init__()
            self.layer = torch.nn.Linear(512, 512 * mib)

        def training_step(self, batch, _):
            return self.layer(batch).mean()

        def configure_optimizers(self):
            return torch.optim.SGD(self.parameters())

    job = pl.Trainer(max_epochs=CHECKPOINTS, accelerator="cpu", logger=False, enable_progress_bar=False,
                     callbacks=[pl.callbacks.ModelCheckpoint(directory, save_top_k=-1)])
    job.save_checkpoint = timed(job.save_checkpoint, waits)
    job.fit(Model(), torch.utils.data.DataLoader(torch.ones(1, 512)))


def orbax(directory, mib, waits, **options):
    import numpy as np
    import orbax.checkpoint as ocp

    state = {f"layer{i}": np.random.default_rng(i).random(mib << 16, np.float32) for i in range(4)}
    with ocp.CheckpointManager(directory, options=ocp.CheckpointManagerOptions(**options)) as manager:
        for step in range(CHECKPOINTS):
            timed(manager.save, waits)(step, args=ocp.args.StandardSave(state))
            timed(manager.wait_until_finished, waits)()


def orbax_marker(directory, mib, waits):
    """Marks a checkpoint as complete with a file, instead of renaming its directories."""
    import orbax.checkpoint as ocp

    orbax(directory, mib, waits, temporary_path_class=ocp.path.atomicity.CommitFileTemporaryPath)


def zarr(directory, chunks, waits):
    import numpy as np
    from zarr import create_array

    data = np.frombuffer(np.random.default_rng(1).bytes(chunks * CHUNK_BYTES), np.uint8)
    timed(create_array, waits)(directory, data=data, chunks=(CHUNK_BYTES,), compressors=None)


def main():
    job = {function.__name__: function for function in (trainer, lightning, orbax, orbax_marker, zarr)}[sys.argv[1]]
    results = os.fdopen(os.dup(1), "w")
    os.dup2(2, 1)  # the frameworks print their progress
    for line in sys.stdin:
        waits = []
        job(*json.loads(line), waits)
        print(sum(waits), file=results, flush=True)


if __name__ == "__main__":
    main()
