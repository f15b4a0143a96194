# SPDX-License-Identifier: Apache-2.0
"""Prefetching in an order that the reader announces: zcache warm --follow, and the Python sampler wrapper."""

import os
import random
import subprocess
import sys
import time

import pytest
from support.paths import ROOT
from support.zcache import wait_for

FILES = 400
SIZE = 30_000


@pytest.fixture(scope="module")
def photos(tmp_path_factory):
    folder = tmp_path_factory.mktemp("photos")
    rng = random.Random(5)
    for i in range(FILES):
        os.makedirs(folder / str(i % 5), exist_ok=True)
        (folder / str(i % 5) / f"{i:04d}").write_bytes(rng.randbytes(SIZE))
    return folder


def hits(m):
    return m.status()["fetch"]["hits"]


def test_a_list_that_comes_while_it_is_read(zc, photos):
    """Each file is cached before the reader opens it. Paths outside of any mount are skipped."""
    m = zc.mount(f"file://{photos}", "--prefetch", "off")
    names = [f"{i % 5}/{i:04d}" for i in range(FILES)]
    random.Random(1).shuffle(names)
    command = subprocess.Popen([zc.binary, "warm", "--follow"], env=zc.env, stdin=subprocess.PIPE,
                               stdout=subprocess.PIPE, text=True)
    for half in names[:FILES // 2], names[FILES // 2:]:
        command.stdin.write("/etc/hostname\n" + "".join(f"{m.join(n)}\n" for n in half))
        command.stdin.flush()
        done = names.index(half[-1]) + 1
        wait_for(lambda: m.status()["cache"]["complete"] >= done)
        for name in half:
            assert len(m.read(name)) == SIZE
    command.stdin.close()
    assert f"{FILES} files prefetched, {FILES} of the list opened" in command.stdout.read()
    command.stdout.close()
    assert command.wait(60) == 0
    assert hits(m) == FILES


def test_it_does_nothing_elsewhere(zc, photos):
    out = subprocess.run([zc.binary, "warm", "--follow"], input=f"{photos}/0/0000\n/no/such/file\n", env=zc.env,
                         capture_output=True, text=True, check=True)
    assert out.stdout == "" and out.stderr == ""


@pytest.mark.parametrize("args, words", [
    (["--follow", "/mnt"], "--follow takes a LIST"),
    (["--follow", "--cluster"], "--follow takes a LIST"),
])
def test_what_it_does_not_take(zc, args, words):
    zc.fails("warm", *args, words=[words], status=2)


LOADER = """
import json, subprocess, sys, time
import torch
from torch.utils.data import DataLoader, Dataset, RandomSampler
from zcache import follow

class Files(Dataset):
    paths = sys.stdin.read().split()
    def __len__(self):
        return len(self.paths)
    def __getitem__(self, i):
        with open(self.paths[i], "rb") as f:
            return i, len(f.read())

def wait_for_prefetch(_):
    status = [sys.argv[1], "status", "--json", Files.paths[0].rsplit("/", 2)[0]]
    while json.loads(subprocess.check_output(status))["cache"]["complete"] < len(Files.paths):
        time.sleep(0.2)

data = Files()
sampler = RandomSampler(data, generator=torch.Generator().manual_seed(7))
plain = [list(sampler) for _ in range(2)]
sampler = follow(RandomSampler(data, generator=torch.Generator().manual_seed(7)), data.paths, sys.argv[1])
loader = DataLoader(data, sampler=sampler, batch_size=8, num_workers=4, worker_init_fn=wait_for_prefetch, timeout=120,
                    multiprocessing_context="fork")
assert len(loader) == len(data) // 8
for epoch in range(2):
    seen = [int(i) for batch in loader for i in batch[0]]
    assert seen == plain[epoch], "another order"
print("ended")
"""


def python(zc, program, text=""):
    """Runs a program with the zcache package, outside this directory, whose zcache.py would shadow the package."""
    r = subprocess.run([sys.executable, "-c", program, zc.binary], input=text, capture_output=True, text=True, cwd="/",
                       env={**zc.env, "PYTHONPATH": os.path.join(ROOT, "python/src")}, check=False, timeout=300)
    assert r.stdout == "ended\n", r.stderr


def test_a_sampler(zc, photos):
    """With four workers and a new order in each epoch, all files are cached before they are opened."""
    m = zc.mount(f"file://{photos}", "--prefetch", "off")
    names = [f"{i % 5}/{i:04d}" for i in range(FILES)]
    python(zc, LOADER, "\n".join(m.join(n) for n in names))
    assert hits(m) == 2 * FILES


@pytest.mark.parametrize("mounted, command", [(False, "sys.argv[1]"), (True, "sys.argv[1]"), (True, "'/no/zcache'")])
def test_any_sampler(zc, photos, mounted, command):
    """follow() handles lists, batches and multi-file samples: with a mount, without one, and without the program."""
    if mounted:
        zc.mount(f"file://{photos}")
    python(zc, f"""
import sys
from zcache import follow
command = {command}
names = ["{photos}/0/0000", "{photos}/1/0001"]
assert list(follow(range(2), names, command)) == [0, 1]
assert list(follow([[1, 0], [1]], names, command)) == [[1, 0], [1]]
assert list(follow([1, 0], lambda i: [names[i], names[0]], command)) == [1, 0]
many = follow(range(20000), lambda i: names[i % 2], command)
assert len(many) == 20000 and many.index(7) == 7
for epoch in range(2):
    assert list(many) == list(range(20000))
print("ended")
""")


@pytest.mark.full  # needs tests/servers/install --full
@pytest.mark.parametrize("how", ["stateful", "plain", "accelerate", "lightning"])
def test_resume(zc, photos, how):
    """A job that resumes in the middle of an epoch gets each remaining sample exactly once."""
    zc.mount(f"file://{photos}")
    script = os.path.join(ROOT, "tests/readers/resume.py")
    r = subprocess.run([sys.executable, "-W", "ignore", script, how, zc.binary],
                       capture_output=True, text=True, check=False, timeout=300,
                       env={**zc.env, "PYTHONPATH": os.path.join(ROOT, "python/src")})
    said = r.stdout + r.stderr
    assert r.stdout.endswith("ended\n") and "lost" not in said and "other samples" not in said, said


@pytest.mark.parametrize("release", ["0761e2d", "851bbc6"])
def test_loader_states_of_a_release(zc, photos, release):
    """States that were recorded with a released package resume with exactly the samples that were left."""
    zc.mount(f"file://{photos}")
    script = os.path.join(ROOT, "tests/readers/loader_states.py")
    states = os.path.join(ROOT, f"tests/readers/loader_states/{release}.json.xz")
    r = subprocess.run([sys.executable, "-W", "ignore", script, "resume", states, zc.binary],
                       capture_output=True, text=True, check=False, timeout=300,
                       env={**zc.env, "PYTHONPATH": f"{ROOT}/python/src"})
    assert r.stdout == "ended\n", r.stdout + r.stderr


def test_state(zc, photos):
    """follow() provides a state for a stateless sampler, and refuses to resume if the order is not reproducible."""
    zc.mount(f"file://{photos}")
    python(zc, """
import os, random, sys
from zcache import follow

class Shuffled:
    def __init__(self, source):
        self.source = source
    def __iter__(self):
        order = list(range(100))
        self.source.shuffle(order)
        return iter(order)

def halves(source):
    sampler = follow(Shuffled(source), ["/no/file"] * 100, sys.argv[1])
    first = iter(sampler)
    for _ in range(40):
        next(first)
    state, left = first.state_dict(), list(first)
    random.seed(99)
    second = iter(sampler)
    second.load_state_dict(state)
    assert list(second) == left and len(left) == 60

halves(random)
try:
    halves(random.SystemRandom())
except ValueError as e:
    assert "cannot resume: Shuffled gives other samples" in str(e)
    print("ended")
""")


@pytest.mark.full  # waits for 10 s
def test_killed(zc, photos):
    """When the command is killed, the daemon's job times out and releases its files."""
    m = zc.mount(f"file://{photos}", "--prefetch", "off")
    command = subprocess.Popen([zc.binary, "warm", "--follow"], env=zc.env, stdin=subprocess.PIPE)
    command.stdin.write(f"{m.join('0/0000')}\n".encode())
    command.stdin.flush()
    wait_for(lambda: m.status()["sources"][0]["fetch"]["open"] == 1)
    command.kill()
    command.wait()
    command.stdin.close()
    began = time.monotonic()
    wait_for(lambda: m.status()["sources"][0]["fetch"]["open"] == 0)
    assert time.monotonic() - began > 5
