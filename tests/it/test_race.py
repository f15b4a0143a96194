# SPDX-License-Identifier: Apache-2.0
"""Three programs at a time change the files of a mount: race.py finds an order of their calls that explains all that
they and others see. In the end the store has the same files, and at no time it had half of one under its final name.

RACE_SEEDS tells the seeds of each case: "50" for 1 to 50, "17-17" for one of them."""

import collections
import concurrent.futures
import json
import os
import pathlib
import re
import subprocess
import sys
import threading

import pytest
from race import short
from servers.s3 import FaultProxy
from sources import Source
from zcache import wait_for

RACE = os.path.join(os.path.dirname(os.path.abspath(__file__)), "race.py")
TEMPORARY = re.compile(r"\.tmp$|^\.|/\.")
FIRST, _, LAST = (os.environ.get("RACE_SEEDS") or "4").rpartition("-")
SEEDS = range(int(FIRST or 1), int(LAST) + 1)
AT_ONCE = 4
# What each n-th request meets whose first line has this text.
TROUBLE = {
    "refuses": [("denied", 17, "PUT /"), ("slowdown", 11, "-"), ("error", 13, "-"), ("before", 211, "-")],
    "cuts": [("drop", 17, "-"), ("lose", 13, "-"), ("after", 211, "-")],
}


@pytest.fixture(ids=lambda case: "-".join(filter(None, case)), params=[
    ("file", "", ""), ("file", "--write-back", ""), ("versitygw", "", ""), ("versitygw", "--write-back", ""),
    ("versitygw", "", "refuses"), ("versitygw", "", "cuts"), ("versitygw", "--write-back", "cuts")])
def case(request, work):
    """-> source, options, trouble"""
    kind, option, trouble = request.param
    source = Source(kind, os.path.join(work, "store"), None)
    yield source, [option] if option else [], trouble
    source.stop()


def folder_of(source, place):
    """Where the store keeps the files."""
    [store] = source.stores.values()
    return pathlib.Path(store.folder if source.kind == "file" else store.server.data + "/contract", place.name)


def stored(top):
    """{path: text} of what the store has, links as race.py names them."""
    found = {}
    for folder, _, names in os.walk(top):
        for name in names:
            if name.startswith(".zcache-"):  # on its way
                continue
            path = pathlib.Path(folder, name)
            try:
                text = path.read_text("ascii")
            except FileNotFoundError:
                continue
            name = str(path.relative_to(top))
            found[name.removesuffix(".rclonelink")] = "->" + text if name.endswith(".rclonelink") else text
    return found


class Observer(threading.Thread):
    """Looks at the store all the time. .seen has the texts that it found under each final name, one after the other."""

    def __init__(self, top):
        super().__init__(daemon=True)
        self.top, self.over, self.seen = top, threading.Event(), collections.defaultdict(list)

    def run(self):
        while not self.over.wait(0.02):
            self.look()

    def look(self):
        for path, text in stored(self.top).items():
            if not TEMPORARY.search(path) and self.seen[path][-1:] != [text]:
                self.seen[path].append(text)

    def __enter__(self):
        self.look()
        self.start()
        return self

    def __exit__(self, *_):
        assert self.is_alive(), "the observer failed"
        self.over.set()
        self.join()
        self.look()


def race(folder, seed, *more, trouble=""):
    return subprocess.run([sys.executable, RACE, folder, str(seed), *more], env={**os.environ, "RACE_TROUBLE": trouble},
                          stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, check=False)


def drop_kept(zc, mount):
    """Gives up the bytes that the daemon keeps back. Others may just be leaving the list."""
    def is_empty():
        files = json.loads(zc.ok("staged", "list", "--json", mount).stdout)["files"]
        for file in files:
            zc.run("staged", "drop", mount, file["id"])
        return not files
    wait_for(is_empty)


def test_a_local_disk_passes(work):
    """Else the race would not tell what is wrong with a mount."""
    for seed in range(4):
        assert race(work, seed, "25", "disk").stderr == ""


def test_some_order_explains_it(case, zc):
    source, options, trouble = case
    place, env, proxy = source.place(), {}, None
    if trouble:
        [store] = source.stores.values()
        proxy = FaultProxy(store.server)
        env = {"AWS_ENDPOINT_URL": proxy.url}
    mount = zc.mount(place.words(), "--writable", *options, env={**place.env(), **env})
    top = folder_of(source, place)
    for seed in SEEDS:
        os.mkdir(mount.join(str(seed)))
    for kind, every, which in TROUBLE.get(trouble, []):
        proxy.fault(kind, every, 0, which)
    with Observer(top) as observer, concurrent.futures.ThreadPoolExecutor(AT_ONCE) as pool:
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


def compare(seed, told, now, seen):
    """What the store has, and had, against what the race tells."""
    prefix = f"{seed}/"
    want = {path: text for path, text in told["files"].items() if text is not None}
    there = {path.removeprefix(prefix): text for path, text in now.items() if path.startswith(prefix)}
    differ = [path for path in sorted(want.keys() | there.keys()) if want.get(path) != there.get(path)]
    halves = {(path, short(text)) for path, texts in seen.items() for text in texts
              if path.startswith(prefix) and text not in told["whole"]}
    return [f"seed {seed}: the store has {path} = {short(there.get(path))}, and not {short(want.get(path))}"
            for path in differ] + [f"seed {seed}: the store had half a file: {half}" for half in sorted(halves)]
