# SPDX-License-Identifier: Apache-2.0
"""zcache.follow() in jobs of several ranks: the frameworks must divide the samples as they do without it."""

import subprocess
import sys
from pathlib import Path

import pytest
from support.paths import ROOT
from support.ranks import environment, run_ranks


@pytest.mark.full  # needs tests/servers/install --full
@pytest.mark.parametrize("framework", ["ddp", "lightning", "accelerate", "trainer"])
def test_two_ranks_train_on_every_sample_once(zc, framework):
    zc.mount(f"file://{zc.logs}")  # without a mount, follow() does not read ahead
    cases, _ = run_ranks(zc, "follow_ranks.py", [[framework, zc.binary]] * 2)
    counts = {case: [(len(epoch), len(set(epoch))) for epoch in epochs] for case, epochs in cases.items()}
    assert cases and counts == dict.fromkeys(cases, [(64, 64)] * 2)
    assert [case for case, (first, second) in cases.items() if first == second] == [], "an epoch repeats its order"


TRANSPARENCY = """
import copy, pickle, torch
from torch.utils.data import BatchSampler, DistributedSampler, RandomSampler
from zcache import Follow, follow

data, paths = range(10), ["/no/file"] * 10
plain = DistributedSampler(data, 2, 1)
wrapper = follow(plain, paths)
for each in wrapper, copy.copy(wrapper), copy.deepcopy(wrapper), pickle.loads(pickle.dumps(wrapper)):
    assert isinstance(each, DistributedSampler) and isinstance(each, Follow) and list(each) == list(plain)
assert wrapper.sampler is plain and not isinstance(follow(data, paths), DistributedSampler)

shuffled = RandomSampler(data)
wrapper = follow(shuffled, paths)
wrapper.generator, wrapper.note = torch.Generator(), 1
assert shuffled.generator is not None and not hasattr(shuffled, "note")
assert not isinstance(wrapper, RandomSampler), "a single process would lose its prefetching"

batches = BatchSampler(plain, 2, False)
wrapper = follow(batches, paths)
wrapper.sampler.set_epoch(3)
assert plain.epoch == 3 and wrapper.sampler.sampler is plain and list(wrapper.sampler) == list(batches)
assert isinstance(wrapper.sampler, BatchSampler) and isinstance(wrapper.sampler, DistributedSampler)
assert wrapper.sampler == wrapper.sampler and wrapper.sampler in {batches} and wrapper.sampler != plain
assert list(pickle.loads(pickle.dumps(wrapper.sampler))) == list(batches)
wrapper.sampler = wrapper.sampler
assert wrapper.wrapped is batches
wrapper.sampler = data
assert list(wrapper)[0] == [0, 1] and isinstance(wrapper.sampler, BatchSampler)


class Balanced(BatchSampler):
    def __init__(self):
        self.epoch = 0

    def set_epoch(self, epoch):
        self.epoch = epoch


class Bucketed:
    def __init__(self, sampler):
        self.sampler = sampler


for batch_sampler, shuffler in (Balanced(),) * 2, (Bucketed(plain), plain):
    follow(batch_sampler, paths).sampler.set_epoch(7)
    assert shuffler.epoch == 7


class Subclass(Follow):
    def __init__(self, sampler):
        self.sampler = sampler
        super().__init__(sampler, paths)
        self.seed = self.rank = self.num_samples = self.batch_size = 3


for sampler in plain, BatchSampler(plain, 2, False):
    order, wrapper = list(sampler), Subclass(sampler)
    assert list(wrapper) == list(copy.deepcopy(wrapper)) == order and wrapper.seed == 3
wrapper = Subclass(RandomSampler(data))
wrapper.generator = torch.Generator()
assert wrapper.sampler.generator is not None
assert follow(data, [b"/a\\xff", [b"/b", "/c"]]).lines([0, 1]) == b"/a\\xff\\n/b\\n/c\\n"
"""


def python(zc, *arguments):
    r = subprocess.run([sys.executable, *arguments], env=environment(zc), cwd="/", capture_output=True, text=True,
                       check=False)
    assert r.returncode == 0, r.stderr
    return r.stdout


def test_the_wrapper_shows_its_sampler(zc):
    python(zc, "-c", TRANSPARENCY)


def test_pickles_of_each_release_load_and_can_be_copied_after_use(zc):
    zc.mount(f"file://{zc.logs}")  # with a mount, a used wrapper has a process
    files = sorted(Path(ROOT, "tests/readers/sampler_pickles").iterdir())
    counts = python(zc, f"{ROOT}/tests/readers/sampler_pickles.py", "check", *files).split()
    assert len(counts) == len(files) and min(map(int, counts)) >= 4


OWN_SHARE = """
import itertools, sys
from unittest import mock
from torch.utils.data import BatchSampler
from zcache import LocalitySampler, follow

for rank, batched, steps_done in itertools.product(range(3), (False, True), (0, 2)):
    sampler = LocalitySampler(range(54), str, 4, num_replicas=3, rank=rank, all_ranks=True)
    batches = BatchSampler(sampler, 4, False)
    own = sum(list(batches)[3 * steps_done + rank::3], [])
    list(itertools.islice(sampler, 12 * steps_done))
    sampler.load_state_dict(sampler.state_dict())
    with mock.patch.object(sys.modules["zcache.follow"], "_Command") as command:
        list(follow(batches if batched else sampler, str))
    announced = [int(line) for call in command().send.call_args_list[:-1] for line in call.args[0].split()]
    assert announced == own, (rank, batched, steps_done)
"""


def test_only_the_own_share_of_all_ranks_is_prefetched(zc):
    zc.mount(f"file://{zc.logs}")
    python(zc, "-c", OWN_SHARE)


SAVED_EPOCH = """
import itertools, pytest
from torch.utils.data import BatchSampler, DistributedSampler
from zcache import follow

class Counting(DistributedSampler):
    def __iter__(self):
        self.epoch += 1
        return super().__iter__()

def create(kind, epoch, rank=0):
    sampler = (Counting if kind == "counting" else DistributedSampler)(range(40), 2, rank)
    sampler.set_epoch(epoch)
    return follow(BatchSampler(sampler, 2, False) if kind == "batches" else sampler, str)

for kind, seen, selected in itertools.product(("samples", "batches"), (0, 3), (0, 4, 5)):
    first, sampler = iter(create(kind, 4)), create(kind, selected)
    list(itertools.islice(first, seen))
    (second := iter(sampler)).load_state_dict(first.state_dict())
    assert list(second) == list(first if seen else create(kind, selected)), (kind, seen, selected)
    assert list(sampler) == list(create(kind, selected))

next(first := iter(create("samples", 4)))
(second := iter(create("samples", 0, rank=1))).load_state_dict(first.state_dict())
assert list(second) == list(create("samples", 4, rank=1))[1:]
with pytest.raises(ValueError, match="gives other samples"):
    iter(follow(DistributedSampler(range(40), 2, 0, seed=9), str)).load_state_dict(first.state_dict())

original, resumed = create("counting", 0), create("counting", 0)
next(first := iter(original))
(second := iter(resumed)).load_state_dict(first.state_dict())
assert [list(second), list(resumed)] == [list(first), list(original)]

# torch.distributed.checkpoint loads only a checkpoint with the keys of a new loader's state.
for state in first.state_dict(), iter(create("samples", 0)).state_dict():
    assert list(map(sorted, state["random"])) == [["generators", "python", "torch"]] * 2

assert list(follow(type("LocalitySampler", (list,), {})([1, 2]), str)) == [1, 2]
"""


def test_a_saved_epoch_applies_only_to_the_interrupted_pass(zc):
    zc.mount(f"file://{zc.logs}")
    python(zc, "-c", SAVED_EPOCH)
