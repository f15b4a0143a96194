# SPDX-License-Identifier: Apache-2.0
"""zcache.follow() in jobs of several ranks: the frameworks must divide the samples as they do without it."""

import subprocess
import sys

import pytest
from support.paths import python_of
from support.ranks import environment, run_ranks


@pytest.mark.full  # needs tests/servers/install --full
@pytest.mark.parametrize("framework", ["ddp", "lightning", "accelerate", "trainer"])
def test_two_ranks_train_on_every_sample_once(zc, framework):
    zc.mount(f"file://{zc.logs}")  # without a mount, follow() does not read ahead
    cases, _ = run_ranks(zc, "follow_ranks.py", [[framework, zc.binary]] * 2, python_of("writers-full"))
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
"""


def test_the_wrapper_shows_its_sampler(zc):
    r = subprocess.run([sys.executable, "-c", TRANSPARENCY], env=environment(zc), cwd="/", capture_output=True,
                       text=True, check=False)
    assert r.returncode == 0, r.stderr
