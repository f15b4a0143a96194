# SPDX-License-Identifier: Apache-2.0
"""Saves and loads checkpoints with the settings of docs/guide/saving.md.

Each line of standard input is a JSON array of "save" or "load" and a path. A save writes the checkpoints 1 and 2, whose
weights all equal their number. It prints "training" when the second has stopped blocking the job, and then "finished"
or "failed". A load prints the distinct weights. One process serves all lines, because the imports are slow."""

import argparse
import json
import os
import sys
import traceback

WIDTH = 512


def set_weights(model, value):
    for parameter in model.parameters():
        parameter.data.fill_(value)


def save_lightning(directory, training):
    import lightning.pytorch as pl
    import torch
    from lightning.pytorch.plugins.io import AsyncCheckpointIO

    class Model(pl.LightningModule):
        def training_step(self, *_):
            set_weights(self, self.global_step + 1)

        def configure_optimizers(self):
            return torch.optim.SGD(self.parameters())

        def on_train_end(self):
            set_weights(self, 0)
            training()

    model = Model()
    model.layer = torch.nn.Linear(WIDTH, WIDTH)
    callback = pl.callbacks.ModelCheckpoint(directory, "checkpoint-{step}", auto_insert_metric_name=False,
                                            save_top_k=-1)
    pl.Trainer(max_epochs=2, accelerator="cpu", logger=False, enable_progress_bar=False, callbacks=[callback],
               plugins=[AsyncCheckpointIO()]).fit(model, torch.utils.data.DataLoader([0]))


def load_lightning(path):
    import lightning.pytorch as pl
    import torch

    class Model(pl.LightningModule):
        def training_step(self, *_):
            pass

        def configure_optimizers(self):
            return torch.optim.SGD(self.parameters())

    model = Model()
    model.layer = torch.nn.Linear(WIDTH, WIDTH)
    pl.Trainer(max_epochs=3, accelerator="cpu", logger=False, enable_progress_bar=False,
               enable_checkpointing=False).fit(model, torch.utils.data.DataLoader([0]), ckpt_path=f"{path}.ckpt")
    return model.layer.weight


def save_distributed(directory, training):
    import torch
    from torch.distributed.checkpoint import async_save

    weights = torch.ones(WIDTH, WIDTH)
    async_save({"weights": weights}, checkpoint_id=f"{directory}/checkpoint-1").result()
    upload = async_save({"weights": weights.fill_(2)}, checkpoint_id=f"{directory}/checkpoint-2")
    weights.zero_()
    training()
    upload.result()


def load_distributed(path):
    import torch.distributed.checkpoint

    state = {"weights": torch.zeros(WIDTH, WIDTH)}
    torch.distributed.checkpoint.load(state, checkpoint_id=path)
    return state["weights"]


def orbax_options(**settings):
    import orbax.checkpoint as ocp

    return ocp.CheckpointManagerOptions(step_prefix="checkpoint", **settings,
                                        temporary_path_class=ocp.path.atomicity.CommitFileTemporaryPath)


def save_orbax(directory, training):
    import jax.numpy as jnp
    import numpy as np
    import orbax.checkpoint as ocp

    noise = np.random.default_rng(0).random(WIDTH * WIDTH)  # keeps the compressed file large
    with ocp.CheckpointManager(directory, options=orbax_options(max_to_keep=1)) as manager:
        for step in 1, 2:
            manager.save(step, args=ocp.args.StandardSave({"weights": jnp.full(WIDTH, step), "noise": noise}))
        training()
        manager.wait_until_finished()


def load_orbax(path):
    """Loads the checkpoint that orbax considers the newest."""
    import numpy as np
    import orbax.checkpoint as ocp

    with ocp.CheckpointManager(os.path.dirname(path), options=orbax_options()) as manager:
        if manager.latest_step() is None:
            return np.empty(0)
        return manager.restore(manager.latest_step(), args=ocp.args.StandardRestore())["weights"]


def make_trainer(directory, callback, **settings):
    import torch
    import transformers

    model = transformers.GPT2LMHeadModel(transformers.GPT2Config(vocab_size=8 * WIDTH, n_embd=64, n_layer=1, n_head=1))
    arguments = transformers.TrainingArguments(directory, use_cpu=True, report_to="none", **settings)
    samples = [dict.fromkeys(["input_ids", "labels"], torch.arange(2))]
    return transformers.Trainer(model, arguments, train_dataset=samples, callbacks=[callback])


def save_trainer(directory, training):
    import transformers

    class Callback(transformers.TrainerCallback):
        def on_step_end(self, _arguments, state, _control, model, **_):
            set_weights(model, state.global_step)

    make_trainer(directory, Callback(), max_steps=2, save_steps=1).train()
    training()


def load_trainer(path):
    """Resumes from the checkpoint that the Trainer considers the newest. Its step counters count as weights."""
    import torch
    import transformers

    resumed = []

    class Callback(transformers.TrainerCallback):
        def on_train_begin(self, _arguments, state, _control, model, optimizer, lr_scheduler, **_):
            steps = [float(each["step"]) for each in optimizer.state.values()] or [0]
            resumed.extend([*model.lm_head.weight.unique().tolist(), *steps])
            resumed.extend([lr_scheduler.last_epoch, state.global_step])

    make_trainer(os.path.dirname(path), Callback(), max_steps=3, save_strategy="no").train(resume_from_checkpoint=True)
    return torch.tensor(resumed)


def save_keras(directory, training):
    import keras
    import numpy as np

    def end_epoch(epoch, _):
        model.set_weights([np.full((WIDTH, WIDTH), epoch + 1)])

    model = keras.Sequential([keras.Input([WIDTH]), keras.layers.Dense(WIDTH, use_bias=False)])
    model.compile("sgd", "mse")
    callbacks = [keras.callbacks.LambdaCallback(on_epoch_end=end_epoch),
                 keras.callbacks.ModelCheckpoint(directory + "/checkpoint-{epoch}.keras")]
    model.fit(np.ones((1, WIDTH)), np.ones((1, WIDTH)), epochs=2, callbacks=callbacks)
    training()


def load_keras(path):
    import keras
    return keras.saving.load_model(f"{path}.keras").get_weights()[0]


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("framework", choices=["lightning", "distributed", "orbax", "trainer", "keras"])
    framework = parser.parse_args().framework
    replies = os.fdopen(os.dup(1), "w", buffering=1)
    os.dup2(2, 1)  # the frameworks print their progress
    for action, path in map(json.loads, sys.stdin):
        function = globals()[f"{action}_{framework}"]
        try:
            if action == "load":
                print(*{f"{weight:g}" for weight in function(path).flatten().tolist()}, file=replies)
            else:
                function(path, lambda: print("training", file=replies))
                print("finished", file=replies)
        except BaseException:  # PyTorch's CheckpointException is not an Exception
            traceback.print_exc()
            print("failed", file=replies)


if __name__ == "__main__":
    main()
