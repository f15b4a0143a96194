# SPDX-License-Identifier: Apache-2.0
"""Runs race.py on a mount: three processes change files concurrently, and some interleaving of their calls must explain
all results. Afterwards the store must hold the same files as the mount, and it must never have held a partly written
file under a final (non-temporary) name.

RACE_SEEDS selects the seeds of each case: "50" means 1 to 50, and "17-17" means only seed 17."""

import concurrent.futures
import json
import os
import subprocess
import sys

import pytest
from servers.s3 import FaultProxy
from support.paths import ROOT
from support.race import Disk, Model, result
from support.race_checks import SEEDS, Observer, compare, folder_of, stored
from support.sources import CLOUDS

RACE = os.path.join(ROOT, "tests/it/support/race.py")
PARALLEL_SEEDS = 4
# Sets of faults to inject. (fault, n, text) hits every n-th request whose request line contains the text; "-" matches
# all requests.
FAULTS = {
    "refuses": [("denied", 17, "PUT /"), ("slowdown", 11, "-"), ("error", 13, "-"), ("before", 211, "-")],
    "cuts": [("drop", 17, "-"), ("lose", 13, "-"), ("after", 211, "-")],
}


@pytest.fixture(ids=lambda case: "-".join(filter(None, case)), params=[
    ("file", "", ""), ("file", "--write-back", ""), ("versitygw", "", ""), ("versitygw", "--write-back", ""),
    ("versitygw", "", "refuses"), ("versitygw", "", "cuts"), ("versitygw", "--write-back", "cuts"),
    *(pytest.param((kind, *rest), marks=pytest.mark.full) for kind in CLOUDS
      for rest in (("", ""), ("--write-back", "cuts"))),
    pytest.param(("versitygw", "--write-back --defer-renames", "cuts"), marks=pytest.mark.full)])
def case(request, own_source):
    """Provides (source, mount options, name of a fault set in FAULTS or "")."""
    kind, option, trouble = request.param
    return own_source(kind), option.split(), trouble


def race(folder, seed, *more, trouble=""):
    return subprocess.run([sys.executable, RACE, folder, str(seed), *more], env={**os.environ, "RACE_TROUBLE": trouble},
                          stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, check=False)


def test_a_local_disk_satisfies_the_model(work):
    """Validates the model: if a local disk failed the race, a failure on a mount would prove nothing."""
    for seed in range(4):
        assert race(work, seed, "25", "disk").stderr == ""


@pytest.mark.parametrize("target", ["directory", "file", "missing", "link"])
def test_the_model_lists_a_symbolic_link_as_a_local_disk_does(work, target):
    calls = [("mkdir", "directory"), ("mkdir", "directory/entry"), ("open", 0, "file", os.O_CREAT), ("close", 0),
             ("symlink", target, "link"), ("listdir", "link")]
    model, disk = Model(), Disk(work)
    assert [result(model, call) for call in calls] == [result(disk, call) for call in calls]


def test_concurrent_changes_are_linearizable(case, zc):
    source, options, trouble = case
    place, env, proxy = source.place(), {}, None
    if trouble:
        [store] = source.stores.values()
        proxy = FaultProxy(store.server)
        env = store.env_via(proxy.port) if source.kind in CLOUDS else {"AWS_ENDPOINT_URL": proxy.url}
    mount = zc.mount(place.words(), "--writable", *options, env={**place.env(), **env})
    top = folder_of(source, place)
    for seed in SEEDS:
        os.mkdir(mount.join(str(seed)))
    for kind, every, which in FAULTS.get(trouble, []):
        proxy.fault(kind, every, 0, which)
    with Observer(top) as observer, concurrent.futures.ThreadPoolExecutor(PARALLEL_SEEDS) as pool:
        races = dict(zip(SEEDS, pool.map(lambda seed: race(mount.path, seed, trouble=trouble), SEEDS), strict=True))
    if proxy:
        proxy.clear()
    wrong = [f"seed {seed}:\n{r.stderr}" for seed, r in races.items() if r.returncode]
    assert mount.umount().returncode == 0
    now = stored(top)
    for seed, r in races.items():
        if r.returncode == 0:
            told = json.loads(r.stdout)
            wrong += compare(seed, told, now, observer.seen)
    if wrong:
        pytest.fail(f"{len(wrong)} faults\n" + "\n".join(wrong), pytrace=False)
