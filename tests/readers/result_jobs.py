# SPDX-License-Identifier: Apache-2.0
"""Training and inference jobs for four ranks, which use their sampler as the guide says.

Each job takes a Run, appends this rank's loss of each step to it, and returns predictions."""

import dataclasses
import functools
import itertools
from pathlib import Path

import torch
import torch.distributed as dist
from torch import nn
from torch.nn.functional import mse_loss
from torch.nn.parallel import DistributedDataParallel
from torch.utils.data import DataLoader
from torchdata.stateful_dataloader import StatefulDataLoader

BATCH, EPOCHS = 4, 3
CHECKPOINTS = ["middle", "end"]  # of the second epoch
MIDDLE = 2  # steps


@dataclasses.dataclass
class Run:
    data: object
    directory: Path
    start: str | None  # the checkpoint from which the job resumes
    losses: list = dataclasses.field(default_factory=list)

    def saves(self, epoch):
        return epoch == 1 and not self.start

    def loss(self, model, batch):
        loss = mse_loss(model(batch["inputs"]), batch["labels"])
        self.losses.append(loss.item())
        return loss


def network():
    torch.manual_seed(1)
    return nn.Sequential(nn.Linear(4, 4), nn.Tanh(), nn.Linear(4, 1))


def sgd(model):
    return torch.optim.SGD(model.parameters(), lr=0.1)


def probe(model):
    return model(torch.eye(4)).detach()


def train(run, model, loader, backward, accumulation=1):
    """The training loop of the jobs without a framework."""
    def save(name, epoch):
        run.directory.mkdir(parents=True, exist_ok=True)
        torch.save((model.state_dict(), loader.state_dict(), epoch), run.directory / f"{name}-{dist.get_rank()}")

    optimizer, first = sgd(model), 0
    if run.start:
        weights, position, first = torch.load(run.directory / f"{run.start}-{dist.get_rank()}", weights_only=False)
        model.load_state_dict(weights)
        loader.load_state_dict(position)
    for epoch in range(first, EPOCHS):
        loader.sampler.set_epoch(epoch)
        batches, done = iter(loader), 0
        while step := list(itertools.islice(batches, accumulation)):
            optimizer.zero_grad()
            for batch in step:
                backward(batch)
            optimizer.step()
            run.losses[-len(step):] = [sum(run.losses[-len(step):])]
            done += 1
            if run.saves(epoch) and done == MIDDLE:
                save("middle", epoch)
        if run.saves(epoch):
            save("end", epoch + 1)


def data_parallel(run, accumulation=1, **options):
    model = DistributedDataParallel(network())
    loader = StatefulDataLoader(run.data, BATCH, sampler=run.data.sampler(accumulation * BATCH), **options)
    train(run, model, loader, lambda batch: run.loss(model, batch).backward(), accumulation)
    return probe(model.module)


def gradient_accumulation(run):
    """The loader drops a part of the last optimizer step."""
    return data_parallel(run, 2, drop_last=True, num_workers=1)


@functools.cache
def groups():
    """Returns this rank's data-parallel group, and the group that shares its copy of the model."""
    part, replica = divmod(dist.get_rank(), 2)
    data, model = ([dist.new_group(ranks) for ranks in each] for each in (([0, 1], [2, 3]), ([0, 2], [1, 3])))
    return data[part], model[replica]


def train_in_parts(run, part, backward):
    """Trains two copies of a model, each of which is divided between two ranks."""
    def averaged(batch):
        backward(batch)
        for gradient in (parameter.grad for parameter in part.parameters()):
            local = gradient.to_local() if hasattr(gradient, "to_local") else gradient
            dist.all_reduce(local.div_(2), group=groups()[0])

    loader = StatefulDataLoader(run.data, BATCH, sampler=run.data.sampler(group=groups()[0]), drop_last=True)
    train(run, part, loader, averaged)
    return probe(part)


def two_stages(run):
    """A pipeline that also runs on a PyTorch without torch.distributed.pipelining."""
    is_first, other = dist.get_rank() < 2, dist.get_rank() ^ 2
    stage = network()[:2] if is_first else network()[2:]

    def backward(batch):
        received = torch.empty(BATCH, 4)
        if is_first:
            hidden = stage(batch["inputs"])
            dist.send(hidden.detach(), other)
            dist.recv(received, other)
            hidden.backward(received)
            run.losses.append(0)
        else:
            dist.recv(received, other)
            run.loss(stage, {**batch, "inputs": received.requires_grad_()}).backward()
            dist.send(received.grad, other)

    return train_in_parts(run, stage, backward)


def pipeline_parallel(run):
    from torch.distributed.pipelining import PipelineStage, ScheduleGPipe
    number = dist.get_rank() // 2
    stage = network()[2:] if number else network()[:2]
    schedule = ScheduleGPipe(PipelineStage(stage, number, 2, torch.device("cpu"), group=groups()[1]), 2, mse_loss)

    def backward(batch):
        losses = []
        if number:
            schedule.step(target=batch["labels"], losses=losses)
        else:
            schedule.step(batch["inputs"])
        run.losses.append(sum(loss.item() for loss in losses))

    return train_in_parts(run, stage, backward)


def tensor_parallel(run):
    from torch.distributed.device_mesh import DeviceMesh
    from torch.distributed.tensor.parallel import ColwiseParallel, RowwiseParallel, parallelize_module
    model = parallelize_module(network(), DeviceMesh.from_group(groups()[1], "cpu"),
                               {"0": ColwiseParallel(), "2": RowwiseParallel()})
    return train_in_parts(run, model, lambda batch: run.loss(model, batch).backward())


def interleaved(run, batches):
    """Gathers the predictions in the order of the data set, and removes the padding."""
    ranks = [None] * dist.get_world_size()
    dist.all_gather_object(ranks, torch.cat(batches).flatten().tolist())
    return torch.tensor(ranks).T.flatten()[:len(run.data)]


def ordered_loader(run, **options):
    return DataLoader(run.data, batch_size=BATCH, sampler=run.data.sampler(shuffle=False, **options))


def inference(run):
    model = network()
    return interleaved(run, [model(batch["inputs"]) for batch in ordered_loader(run)])


def lightning_job(run, sets_epoch=False, **options):
    import lightning.pytorch as pl

    class Model(pl.LightningModule):
        def __init__(self):
            super().__init__()
            self.network = network()

        def train_dataloader(self):
            sampler = run.data.sampler()
            if sets_epoch:
                sampler.set_epoch(self.trainer.fit_loop.epoch_progress.current.processed)
            return StatefulDataLoader(run.data, BATCH, sampler=sampler, **options)

        def predict_dataloader(self):
            return ordered_loader(run)

        def training_step(self, batch, _):
            return run.loss(self.network, batch)

        def predict_step(self, batch, _):
            return self.network(batch["inputs"])

        def on_train_batch_end(self, _outputs, _batch, number):
            if run.saves(self.current_epoch) and number + 1 == MIDDLE:
                self.trainer.save_checkpoint(run.directory / "middle")

        def configure_optimizers(self):
            return sgd(self)

    saver = pl.callbacks.ModelCheckpoint(run.directory, "end", every_n_epochs=2, enable_version_counter=False)
    saver.FILE_EXTENSION = ""
    return Model(), pl.Trainer(max_epochs=EPOCHS, accelerator="cpu", devices=4, strategy="ddp", precision="64-true",
                               callbacks=[] if run.start else [saver], enable_checkpointing=not run.start,
                               logger=False, enable_progress_bar=False, enable_model_summary=False)


def lightning_defaults(run, **options):
    model, job = lightning_job(run, **options)
    job.fit(model, ckpt_path=run.start and run.directory / run.start)
    return probe(model.network)


def lightning(run):
    return lightning_defaults(run, sets_epoch=True, num_workers=1, drop_last=True)


def lightning_inference(run):
    model, job = lightning_job(run)
    return interleaved(run, job.predict(model))


def accelerate(run):
    from accelerate import Accelerator
    accelerator, plain, sampler = Accelerator(cpu=True), network(), run.data.sampler(all_ranks=True)
    model, optimizer, loader = accelerator.prepare(plain, sgd(plain), DataLoader(run.data, BATCH, sampler=sampler))
    first, skipped = {None: (0, 0), "middle": (1, MIDDLE), "end": (2, 0)}[run.start]
    if run.start:
        accelerator.load_state(run.directory / run.start)
    for epoch in range(first, EPOCHS):
        loader.set_epoch(epoch)
        for done, batch in enumerate(accelerator.skip_first_batches(loader, skipped) if skipped else loader, 1):
            optimizer.zero_grad()
            accelerator.backward(run.loss(model, batch))
            optimizer.step()
            if run.saves(epoch) and done in (MIDDLE, len(loader)):
                accelerator.save_state(run.directory / ("middle" if done == MIDDLE else "end"))
        skipped = 0
    return probe(plain)


def accelerate_inference(run):
    from accelerate import Accelerator
    accelerator, model = Accelerator(cpu=True), network()
    return torch.cat([accelerator.gather_for_metrics(model(batch["inputs"]).detach())
                      for batch in accelerator.prepare(ordered_loader(run, all_ranks=True))])


def trainer_job(run, sampler):
    from transformers import Trainer, TrainerCallback, TrainingArguments

    class Model(nn.Module):
        _keys_to_ignore_on_save = None

        def __init__(self):
            super().__init__()
            self.network = network()

        def forward(self, inputs, labels):
            return run.loss(self.network, {"inputs": inputs, "labels": labels}), self.network(inputs).detach()

    class Job(Trainer):
        def _get_train_sampler(self, *_):
            return sampler

        _get_eval_sampler = _get_train_sampler

    class SetEpoch(TrainerCallback):
        def on_epoch_begin(self, args, state, control, **_):
            sampler.set_epoch(int(state.epoch))

    options = TrainingArguments(str(run.directory), per_device_train_batch_size=BATCH, per_device_eval_batch_size=BATCH,
                                num_train_epochs=EPOCHS, optim="sgd", learning_rate=0.1, use_cpu=True,
                                save_strategy="no" if run.start else "steps", save_steps=1, report_to=[],
                                disable_tqdm=True, remove_unused_columns=False, ddp_backend="gloo")
    return Job(Model(), options, train_dataset=run.data, callbacks=[SetEpoch()])


def trainer(run):
    job, steps = trainer_job(run, run.data.sampler(all_ranks=True)), -(-len(run.data) // (4 * BATCH))
    job.train(run.start and f"{run.directory}/checkpoint-{steps + (MIDDLE if run.start == 'middle' else steps)}")
    return probe(job.model.network)


def trainer_inference(run):
    return torch.tensor(trainer_job(run, run.data.sampler(shuffle=False, all_ranks=True)).predict(run.data).predictions)
