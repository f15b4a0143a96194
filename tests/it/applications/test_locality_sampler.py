# SPDX-License-Identifier: Apache-2.0
"""zcache.LocalitySampler: every step has DistributedSampler's samples, and each is read on the node that caches it."""

import json
import os
import subprocess
import sys

import pytest
from servers.oddstore import OddStore
from servers.s3 import free_port
from support import training
from support.loopback import Nodes
from support.paths import ROOT
from support.ranks import environment, run_ranks
from support.seeds import seeds_or

SIZE = 1000
FILES = {f"{i // 100}/{i:03}": f"{i:04}".encode() * (SIZE // 4) for i in range(384)}
NAMES = sorted(FILES)


@pytest.fixture
def store(zc, idle_clock):
    with OddStore(FILES) as server:
        yield server
        zc.finish()


def start_node(zc, store, number):
    return Nodes(zc).start(number, "s3://data", "--metadata-ttl", "1h", "--prefetch", "off", server=store)


def start_cluster(zc, store, count):
    nodes = [start_node(zc, store, i + 1) for i in range(count)]
    Nodes.meet(*nodes)
    return nodes


def python(zc, *arguments):
    r = subprocess.run([sys.executable, *arguments], env=environment(zc), cwd=zc.work, capture_output=True, text=True,
                       check=False)
    assert r.returncode == 0, r.stderr[-5000:]
    return r.stdout


def script(zc, name, line):
    path = os.path.join(zc.work, name)
    with open(os.open(path, os.O_CREAT | os.O_WRONLY, 0o755), "w", encoding="ascii") as f:
        f.write(f"#!/bin/sh\n{line}\n")
    return path


def job(zc, scenes, ranks):
    """Runs tests/readers/locality_job.py. Each rank is a directory, or a list of a directory and settings."""
    return run_ranks(zc, "locality_job.py", [[scenes, *(rank if isinstance(rank, list) else [rank])] for rank in ranks])


def global_batches(epochs):
    return [[(sorted(sum(step, [])), list(map(len, step))) for step in epoch] for epoch in epochs]


def samples_of(epoch, rank):
    return [sample for step in epoch for sample in step[rank]]


def remote_share(zc, epochs, nodes):
    """Returns the share of the samples that went to a rank outside their owner. `nodes` has each rank's node."""
    owners = [file["id"] for file in json.loads(zc.ok("locate", "--json", *map(nodes[0].join, NAMES)).stdout)["files"]]
    ids = [node.status()["cluster"]["id"] for node in nodes]
    return sum(owners[sample] != own for rank, own in enumerate(ids) for epoch in epochs
               for sample in samples_of(epoch, rank)) / len(epochs) / len(NAMES)


def test_seeded_properties(zc):
    seeds = seeds_or(range(1, 301))
    assert python(zc, os.path.join(ROOT, "tests/readers/locality_properties.py"), str(seeds[0]),
                  str(seeds[-1])) == "ended\n"


LATE_EPOCH = """
import itertools, zcache

def create(followed):
    sampler = zcache.LocalitySampler(range(24), ["/no/file"] * 24, 4)
    return zcache.follow(sampler, ["/no/file"] * 24) if followed else sampler

def rest(followed, state):
    sampler = create(followed)
    sampler.load_state_dict(state)
    return list(sampler)

reference = create(False)
reference.set_epoch(1)
order = list(reference)
for followed in False, True:
    sampler = create(followed)  # as under Lightning, the epoch is set after iter()
    indices = iter(sampler)
    sampler.set_epoch(1)
    assert list(itertools.islice(indices, 8)) + rest(followed, sampler.state_dict()) == order

    sampler = create(followed)  # the previous epoch was cut short
    list(itertools.islice(sampler, 16))
    sampler.set_epoch(1)
    iter(sampler)
    assert rest(followed, sampler.state_dict()) == order
"""


def test_a_saved_state_belongs_to_the_latest_iterator(zc):
    python(zc, "-c", LATE_EPOCH)


def test_two_ranks_per_node_read_their_own_cache(zc, store):
    a, b = start_cluster(zc, store, 2)
    zc.ok("warm", "--cluster", a.path)
    nodes = [b, a, a, b]
    results = job(zc, "plain,steps,gradients,groups,mismatches", nodes)
    result = results[0]
    epochs = result["steps"]["steps"]
    assert global_batches(epochs) == global_batches(result["plain"]) and result["steps"]["warnings"] == []
    assert result["gradients"] < 1e-12

    sent, received = store.sent, training.peer_total([a, b], "bytes_in")
    for rank, node in enumerate(nodes):
        for sample in samples_of(epochs[0], rank):
            training.read(node, NAMES[sample], FILES[NAMES[sample]])
    # The expected share is 0.07, and that of DistributedSampler 0.5.
    assert training.peer_total([a, b], "bytes_in") - received < 0.2 * len(FILES) * SIZE and store.sent == sent

    for first in 0, 1:
        ours, plain = ([[step[first::2] for step in epoch] for epoch in each] for each in result["groups"])
        assert global_batches(ours) == global_batches(plain)
        assert len(set(samples_of(ours[0], 0)) & set(samples_of(ours[1], 0))) > 0.7 * 192
    assert all(step[0::2] == step[1::2] for epoch in result["groups"][0] for step in epoch)
    for name, message in result["mismatches"].items():
        assert message and name in message and "rank 3" in message
    assert all(each["mismatches"] == result["mismatches"] for each in results)


@pytest.mark.needs("root")
def test_ranks_with_different_knowledge_agree(zc, store):
    """One rank has a daemon that answers, one a command that fails, one no control socket, and one a program that
    hangs. The cluster's fourth node has no rank."""
    a, pod, _, other = start_cluster(zc, store, 4)
    failing = script(zc, "failing", "echo zcache: broken >&2; exit 1")
    hanging = script(zc, "hanging", "exec sleep 3600")
    contained = script(zc, "contained",
                       """exec unshare --mount sh -c 'mount -t tmpfs none /run && zcache "$@"' - "$@" """)
    results = job(zc, "plain,steps", [a, [other, "HOST=other", f"COMMAND={failing}"],
                                      [pod, "HOST=pod", f"COMMAND={contained}"],
                                      [a, f"COMMAND={hanging}", "TIMEOUT=1"]])
    assert global_batches(results[0]["steps"]["steps"]) == global_batches(results[0]["plain"])
    [warning], *others = (result["steps"]["warnings"] for result in results)
    answers = json.loads(zc.ok("locate", "--json", *map(a.join, NAMES[:96])).stdout)["files"]
    owned = sum(file["node"] == "n1" for file in answers)
    assert f"for {384 - owned} of 384 samples" in warning and "On rank 1:" in warning and "broken" in warning
    assert others == [[]] * 3


def test_hashed_homes_survive_a_renumbering_of_the_ranks(zc, store):
    """Without a cluster, each host keeps reading the same samples in every epoch and every run."""
    mount, seen = zc.mount("s3://data", server=store), []
    for hosts in "ab", "ba":
        result = job(zc, "plain,steps", [[mount, f"HOST={host}"] for host in hosts])[0]
        epochs = result["steps"]["steps"]
        assert global_batches(epochs) == global_batches(result["plain"])
        assert "for 384 of 384 samples" in result["steps"]["warnings"][0]
        seen.append([set(samples_of(epoch, hosts.index("a"))) for epoch in epochs])
    assert seen[0] == seen[1] and len(seen[0][0] & seen[0][1]) > 0.7 * 192


STATES = """
import itertools, os, pickle, pytest, torch.distributed as dist, zcache
from unittest import mock
from torch.utils.data import DistributedSampler

def create(length=100, batch_size=5, num_replicas=2, **options):
    return zcache.LocalitySampler(range(length), str, batch_size, num_replicas=num_replicas, rank=0, **options)

def saved(count):
    sampler = create()
    sampler.set_epoch(4)
    list(itertools.islice(sampler, count))
    return sampler.state_dict()

def order(epoch, num_replicas=2):
    sampler = DistributedSampler(range(100), num_replicas, 0)
    sampler.set_epoch(epoch)
    return list(sampler)

for change in ({"length": 99}, {"batch_size": 10}, {"num_replicas": 4}, {"seed": 1}, {"shuffle": False},
               {"drop_last": True}, {"all_ranks": True}):
    with pytest.raises(ValueError, match=f"middle of an epoch with {next(iter(change))}="):
        create(**change).load_state_dict(saved(10))
with pytest.raises(ValueError, match="not the end of a step"):
    create().load_state_dict(saved(7))
with pytest.raises(ValueError, match="not saved by a LocalitySampler"):
    create().load_state_dict({"yielded": 10})

# (samples seen, ranks, set_epoch before the load, set_epoch after it) -> the next two passes
for (count, ranks, before, after), expected in {
    (10, 2, None, None): [order(4)[10:], order(4)],
    (10, 2, 4, 4): [order(4)[10:], order(4)],
    (10, 2, 0, None): [order(4)[10:], order(0)],
    (10, 2, None, 5): [order(5), order(5)],
    (10, 2, 5, None): [order(5), order(5)],
    (48, 4, 5, None): [order(5, 4), order(5, 4)],
    (0, 4, None, None): [order(4, 4), order(4, 4)],
    (50, 4, None, 4): [[], order(4, 4)],
    (50, 4, 5, None): [order(5, 4), order(5, 4)],
    (50, 4, None, 5): [order(5, 4), order(5, 4)],
}.items():
    sampler = create(num_replicas=ranks)
    before is None or sampler.set_epoch(before)
    sampler.load_state_dict(saved(count))
    after is None or sampler.set_epoch(after)
    sampler = pickle.loads(pickle.dumps(sampler))
    assert [list(sampler), list(sampler)] == expected, (count, ranks, before, after)

early = zcache.LocalitySampler(range(9), str, 2)
assert list(early) == list(DistributedSampler(range(9), 1, 0))
with mock.patch.multiple(dist, is_initialized=lambda: True, get_world_size=lambda: 2):
    with pytest.raises(ValueError, match="created before the process group"):
        iter(early)
with mock.patch.dict(os.environ, WORLD_SIZE="2"):
    for all_ranks, effect in (False, "every rank gets all samples"), (True, "ignores where samples are cached"):
        with pytest.warns(UserWarning, match=effect):
            iter(zcache.LocalitySampler(range(9), str, 2, all_ranks=all_ranks))
with pytest.raises(ValueError, match="needs a rank"):
    zcache.LocalitySampler(range(9), str, 2, num_replicas=2)

# A job rolls back to an earlier epoch's checkpoint without restarting.
rolled_back = zcache.LocalitySampler(range(24), str, 2, num_replicas=2, rank=0)
list(itertools.islice(interrupted := iter(rolled_back), 8))
checkpoint, rest = rolled_back.state_dict(), list(interrupted)
rolled_back.set_epoch(1)
next(iter(rolled_back))
rolled_back.load_state_dict(checkpoint)
rolled_back.set_epoch(0)
assert list(rolled_back) == rest
"""


def test_states_and_jobs_without_a_process_group(zc):
    python(zc, "-c", STATES)


DROPPED_TAIL = """
import itertools, multiprocessing, pytest, zcache
from torchdata.stateful_dataloader import StatefulDataLoader
multiprocessing.set_start_method("fork")

def create(ranks, followed=False, workers=0, epoch=0, drop_last=True):
    sampler = zcache.LocalitySampler(range(150), str, 8, num_replicas=ranks, rank=0)
    sampler.set_epoch(epoch)
    return StatefulDataLoader(range(150), 8, sampler=zcache.follow(sampler, str) if followed else sampler,
                              num_workers=workers, drop_last=drop_last, collate_fn=list)

for followed, workers, epoch in itertools.product((False, True), (0, 1), (0, 1)):
    first, second = create(2, followed, workers), create(3, followed, workers, epoch)
    list(itertools.islice(first, 9))
    second.load_state_dict(first.state_dict())
    assert list(second) == (list(create(3, epoch=1)) if epoch else []), (followed, workers, epoch)

first, second = create(2, drop_last=False), create(3, drop_last=False)
list(itertools.islice(first, 9))
second.load_state_dict(first.state_dict())
with pytest.raises(ValueError, match="middle of an epoch"):
    list(second)
"""


def test_an_epoch_is_finished_if_the_loader_drops_its_rest(zc):
    python(zc, "-c", DROPPED_TAIL)


ODD_PATHS = """
import array, pathlib, sys
from zcache._locate import Lookup

file = sys.argv[1]
paths = ["", file + "\\n" + file, file, file + "\\r", file + "\\0", file + "\\udcff", pathlib.Path(file), [],
         [file, ""], file + " ", "/no/file", file, file.encode()]
print(*array.array("H", Lookup(paths.__getitem__, "zcache", 600).codes(range(len(paths)))))
"""


def test_paths_that_a_list_cannot_express_shift_no_answers(zc, store):
    [node] = start_cluster(zc, store, 1)
    assert python(zc, "-c", ODD_PATHS, node.join(NAMES[0])) == "0 0 1 0 0 0 1 0 1 0 0 1 1\n"


def test_the_package_needs_neither_pytorch_nor_numpy(zc):
    assert "torch" in python(zc, "-c", """
import sys
sys.modules.update(torch=None, numpy=None)
from zcache import *
assert list(follow(range(2), "ab")) == [0, 1]
try:
    from zcache import LocalitySampler
except ImportError as e:
    print(e)
""")


@pytest.mark.full  # needs tests/servers/install --full
@pytest.mark.parametrize("scene", ["lightning", "accelerate", "trainer", "stateful"])
def test_frameworks_keep_the_global_batches(zc, store, scene):
    nodes = start_cluster(zc, store, 2)
    result = job(zc, f"plain,{scene}", nodes)[0]
    runs = result[scene] if scene == "stateful" else dict(zip(["plain", "follow"], result[scene], strict=True))
    assert [name for name, epochs in runs.items() if global_batches(epochs) != global_batches(result["plain"])] == []
    assert max(remote_share(zc, epochs, nodes) for epochs in runs.values()) < 0.25


@pytest.mark.full  # needs tests/servers/install --full
def test_torchrun_restarts_the_ranks_on_other_nodes(zc, store):
    nodes = start_cluster(zc, store, 3)
    output = python(zc, "-m", "torch.distributed.run", "--nproc-per-node=2", "--max-restarts=2",
                    "--master-addr=127.0.0.1", f"--master-port={free_port()}",
                    os.path.join(ROOT, "tests/readers/locality_job.py"), "restarts,plain", nodes[0].path,
                    "MOUNTS=" + ":".join(node.path for node in nodes))
    result = json.loads(output.splitlines()[-1])
    assert result["restarts"]["restarts"] == 2
    assert global_batches(result["restarts"]["steps"]) == global_batches(result["plain"])
