# SPDX-License-Identifier: Apache-2.0
"""The loaders and wrappers of lockstep_resume.py. A loader's function takes the numbers of batches of all ranks."""

import io
import itertools
import pickle

import torch
import torch.distributed as dist
from torchdata.stateful_dataloader import StatefulDataLoader
from torchdata.stateful_dataloader.sampler import RandomSampler


def own(sizes):
    return range(sizes[dist.get_rank()])


class Stream(torch.utils.data.IterableDataset):
    """Has no state, like WebDataset, so that the loader fast-forwards it."""

    def __init__(self, data):
        self.data = data

    def __iter__(self):
        return iter(self.data)


class Queue(torch.utils.data.IterableDataset):
    """Consumes the state that it has loaded."""

    def __init__(self, data):
        self.data, self.left, self.loaded = data, [], None

    def __iter__(self):
        self.left, self.loaded = list(self.data) if self.loaded is None else self.loaded, None
        return (self.left.pop() for _ in range(len(self.left)))

    def state_dict(self):
        return {"left": list(self.left)}

    def load_state_dict(self, state):
        self.loaded = state["left"]


class Pickling(StatefulDataLoader):
    """Keeps its state under the rank's name, like the loader of torchtitan."""

    def state_dict(self):
        return {f"rank {dist.get_rank()}": pickle.dumps(super().state_dict())}

    def load_state_dict(self, state):
        super().load_state_dict(pickle.loads(state[f"rank {dist.get_rank()}"]))


class Converting(StatefulDataLoader):
    def __iter__(self):
        yield from map(str, super().__iter__())


def plain(sizes, kind=StatefulDataLoader, **options):
    if options.get("num_workers"):
        options["multiprocessing_context"] = "fork"
    return kind(own(sizes), batch_size=None, **options)


def shuffled(sizes):
    """torchdata does not restore the later orders of a generator that the loader shares with its sampler."""
    sampler = RandomSampler(own(sizes), generator=torch.Generator().manual_seed(1))
    return StatefulDataLoader(own(sizes), sampler=sampler, collate_fn=list)


def hugging_face(sizes):
    import datasets
    data = datasets.Dataset.from_dict({"n": list(own(sizes))}).to_iterable_dataset()
    return StatefulDataLoader(data, batch_size=None)


def accelerated(loader, **configuration):
    import accelerate
    settings = accelerate.DataLoaderConfiguration(use_stateful_dataloader=True, **configuration)
    return accelerate.Accelerator(cpu=True, dataloader_config=settings).prepare(loader)


def accelerated_shard(sizes):
    """Each rank has divided the data itself."""
    import accelerate
    accelerate.PartialState(cpu=True)
    return accelerate.data_loader.prepare_data_loader(torch.utils.data.DataLoader(own(sizes), collate_fn=list),
                                                      num_processes=1, process_index=0, use_stateful_dataloader=True)


def accelerated_shuffle(sizes):
    """Accelerate deals the batches to the ranks in turn."""
    loader = torch.utils.data.DataLoader(range(sum(sizes)), shuffle=True, collate_fn=list)
    return accelerated(loader, even_batches=False, use_seedable_sampler=True, data_seed=1)


class Two:
    """Two loaders with one state. The second has the given numbers of batches, and is the older one if `swapped`."""

    def __init__(self, create, sizes, second_sizes, swapped=False):
        order = -1 if swapped else 1
        self.first, self.second = [create(each) for each in [sizes, second_sizes][::order]][::order]

    def state_dict(self):
        return {name: loader.state_dict() for name, loader in vars(self).items()}

    def load_state_dict(self, state):
        for name, loader in vars(self).items():
            loader.load_state_dict(state[name])


def stream(sizes):
    return StatefulDataLoader(Stream(own(sizes)), batch_size=None)


SHORT = [2, 3, 2]
LOADERS = {
    "plain": plain,
    "shuffled": shuffled,
    "stream": stream,
    "two": lambda sizes: Two(plain, sizes, sizes),
    "long-short": lambda sizes: Two(plain, sizes, SHORT),
    "short-long": lambda sizes: Two(plain, sizes, SHORT, swapped=True),
    "two-streams": lambda sizes: Two(stream, sizes, SHORT),
    "two-accelerated": lambda sizes: Two(accelerated_shard, sizes, sizes),
    "queue": lambda sizes: StatefulDataLoader(Queue(own(sizes)), batch_size=None),
    "pickling": lambda sizes: plain(sizes, Pickling),
    "converting": lambda sizes: plain(sizes, Converting),
    "workers": lambda sizes: plain(sizes, num_workers=1, snapshot_every_n_steps=2),
    "persistent": lambda sizes: plain(sizes, num_workers=2, persistent_workers=True),
    "stream-workers": lambda sizes: StatefulDataLoader(Stream(own(sizes)), batch_size=None, num_workers=1,
                                                       snapshot_every_n_steps=2, multiprocessing_context="fork"),
    "datasets": hugging_face,
    "accelerate": accelerated_shard,
    "accelerate-shuffle": accelerated_shuffle,
    "accelerate-dispatch": lambda sizes: accelerated(torch.utils.data.DataLoader(Stream(range(sum(sizes))))),
}


class Restartable:
    def __init__(self, loader):
        self.loader = loader

    def __iter__(self):
        yield from self.loader


def generator(loader):
    yield from loader


def endless(loader):
    while True:
        yield from loader


def filtered(loader):
    """A generator expression creates the loader's iterator at once, like enumerate and zip."""
    return (batch for batch in loader if batch != dist.get_rank())


def pairs(loader):
    batches = iter(loader)
    while pair := list(itertools.islice(batches, 2)):
        yield pair


def bar(loader):
    import tqdm
    return tqdm.tqdm(loader, file=io.StringIO())


def automatic_bar(loader):
    import tqdm.auto
    return tqdm.auto.tqdm(loader, file=io.StringIO())


WRAPPERS = {
    "bare": lambda loader: loader,
    "tqdm": bar,
    "tqdm.auto": automatic_bar,
    "tqdm-on-0": lambda loader: loader if dist.get_rank() else bar(loader),
    "class": Restartable,
    "generator": generator,
    "generator-on-0": lambda loader: loader if dist.get_rank() else generator(loader),
    "enumerate": enumerate,  # creates the loader's iterator before in_lockstep is called
    "pairs": pairs,
    "filter": filtered,
    "filter-lazily": lambda loader: (yield from filtered(loader)),
    "zip": lambda both: zip(both.first, both.second),
    "zip-strict": lambda both: zip(both.first, both.second, strict=True),
    "zip-cycled": lambda both: zip(both.first, endless(both.second)),
    "zip-cycled-lazily": lambda both: (yield from zip(both.first, endless(both.second))),
}
