# SPDX-License-Identifier: Apache-2.0
"""Stress tests of concurrent writes. In the first, threads write, replace, append, read and remove files in one mount:
every call must behave as on a local disk, and the store must end up with the last write. In the second, two mounts
write the same names while the store delays, drops and rejects requests."""

import json
import math
import os
import random
import threading
import time

import pytest
from support.seeds import seed_or, seeds_or
from support.sources import Source
from support.zcache import settle_proxy, wait_for

SEED = seed_or(17)
SECONDS = float(os.environ.get("STRESS_SECONDS") or 6)
WRITERS, READERS, NAMES = 4, 2, 2


@pytest.fixture(scope="module", params=["file", "versitygw"])
def source(request, base):
    made = Source(request.param, os.path.join(base, "stress-" + request.param), None)
    yield made
    made.stop()


class Writer(threading.Thread):
    """Randomly changes its own set of files, and verifies each after every change. Readers may open them at any
    time."""

    def __init__(self, mount, number, end):
        super().__init__()
        self.mount, self.end, self.random = mount, end, random.Random(SEED * 100 + number)
        self.files = {f"w{number}-{i}": None for i in range(NAMES)}
        self.steps, self.wrong = 0, []

    def run(self):
        while time.monotonic() < self.end or self.steps <= 5:
            name = self.random.choice(list(self.files))
            step = self.random.choice([self.write, self.replace, self.replace, self.append, self.patch, self.unlink])
            try:
                step(name, self.mount.join(name))
                self.check(name)
            except OSError as e:
                self.wrong.append((step.__name__, name, repr(e)))
                return
            self.steps += 1

    def data(self):
        return b"%d " % self.random.randrange(10**9) * self.random.choice([0, 1, 500, 20_000])

    def write(self, name, path):
        data = self.data()
        with open(path, "wb") as f:
            f.write(data)
        self.files[name] = data

    def replace(self, name, path):
        data = self.data()
        with open(path + ".tmp", "wb") as f:
            f.write(data)
        os.replace(path + ".tmp", path)
        self.files[name] = data

    def append(self, name, path):
        data = self.data()
        with open(path, "ab") as f:
            f.write(data)
        self.files[name] = (self.files[name] or b"") + data

    def patch(self, name, path):
        if self.files[name]:
            with open(path, "r+b") as f:
                f.write(b"patched")
            self.files[name] = b"patched" + self.files[name][7:]

    def unlink(self, name, path):
        if self.files[name] is not None:
            os.unlink(path)
            self.files[name] = None

    def check(self, name):
        want, path = self.files[name], self.mount.join(name)
        if want is None:
            if os.path.exists(path):
                self.wrong.append(("removed, and there", name))
            return
        with open(path, "rb") as f:
            got = f.read()
        if got != want:
            self.wrong.append(("content", name, got[:20], len(got), want[:20], len(want)))


class Reader(threading.Thread):
    def __init__(self, writers, number, end):
        super().__init__()
        self.writers, self.end, self.random = writers, end, random.Random(SEED * 100 + 50 + number)
        self.wrong = []

    def run(self):
        while time.monotonic() < self.end:
            writer = self.random.choice(self.writers)
            name = self.random.choice(list(writer.files))
            try:
                with open(writer.mount.join(name), "rb") as f:
                    f.read()
            except FileNotFoundError:
                pass
            except OSError as e:
                self.wrong.append((name, repr(e)))


@pytest.mark.sanitized
def test_concurrent_writers_and_readers_of_one_mount_lose_no_write(zc, source):
    place = source.place()
    mount = place.mount(zc, "--writable")
    end = time.monotonic() + SECONDS
    writers = [Writer(mount, i, end) for i in range(WRITERS)]
    readers = [Reader(writers, i, end) for i in range(READERS)]
    for t in writers + readers:
        t.start()
    for t in writers + readers:
        t.join()
    assert [t.wrong for t in writers + readers] == [[]] * (WRITERS + READERS)
    assert all(w.steps > 5 for w in writers)
    want = {name: data for w in writers for name, data in w.files.items() if data is not None}
    assert sorted(os.listdir(mount)) == sorted(want)
    assert mount.umount().returncode == 0
    for name, data in want.items():
        assert place.get(name) == data, name


# ------------------------------------------------------------ Two machines that write the same names

FAULTS = ["lose", "before", "after", "conflict", "slowdown", "error", "drop", "reset", "late"]
SHARED = ["a", "b"]
LONG = [pytest.mark.full, pytest.mark.timeout(7200)]


class Change:
    """One change of a file, with its start and end times. `data` is None for a removal. The end time stays infinite if
    the call failed, because the change may then take effect at any time."""

    def __init__(self, how, name, data):
        self.how, self.name, self.data, self.began, self.ended = how, name, data, time.monotonic(), math.inf


class CompetingWriter(threading.Thread):
    """A thread that randomly changes the shared files, and appends lines to the log of its own mount."""

    def __init__(self, mount, folder, number, rng, removes):
        super().__init__()
        self.top, self.log, self.turn = mount.join(folder), f"log{mount.machine}", mount.turn
        self.number, self.random = number, rng
        self.steps = [self.save, self.save, self.replace, self.append] + [self.remove] * removes
        self.changes, self.lines = [], {}

    def run(self):
        for i in range(8):
            self.random.choice(self.steps)(self.random.choice(SHARED), f"{self.number}-{i};")

    def save(self, name, text):
        # Serialize saves within one mount, because concurrent writers would mix their data, as on a local disk.
        with self.turn:
            self.write(name, text)

    def write(self, name, text, path=None):
        change = Change("replace" if path else "save", name, text.encode() * self.random.choice([1, 1000]))
        self.changes.append(change)
        try:
            with open(path or os.path.join(self.top, name), "wb", buffering=0) as f:
                f.write(change.data)
            if path:
                os.replace(path, os.path.join(self.top, name))
            change.ended = time.monotonic()
        except OSError:
            pass  # the change may have taken effect despite the error

    def replace(self, name, text):
        self.write(name, text, os.path.join(self.top, f"{name}{self.number}.tmp"))

    def remove(self, name, _):
        change = Change("remove", name, None)
        try:
            os.unlink(os.path.join(self.top, name))
            change.ended = time.monotonic()
        except FileNotFoundError:
            return
        except OSError:
            pass
        self.changes.append(change)

    def append(self, _, text):
        try:
            with open(os.path.join(self.top, self.log), "ab", buffering=0) as f:
                f.write(f"{text}\n".encode())
            self.lines[text] = True
        except OSError:
            self.lines[text] = False


def valid_final_contents(changes, name):
    """Returns the valid final contents of a file: those of each change after whose end no other successful change
    began."""
    mine = [c for c in changes if c.name == name]
    return [c.data for c in mine if not any(o.began > c.ended and o.ended < math.inf for o in mine)] or [None]


def print_history(changes, name):
    mine = sorted((c.began, c.ended, c.how, c.data and c.data[:5]) for c in changes if c.name == name)
    for began, ended, how, data in mine:
        print(f"{began - mine[0][0]:.2f} to {ended - mine[0][0]:.2f}: {how} {data}")
    return "see above"


def drop_rejected(zc, mount):
    """Drops the staged files that the store rejected, which the mount would otherwise keep showing. Returns whether no
    unsent files remain."""
    for file in json.loads(zc.ok("staged", "list", "--json", mount).stdout)["files"]:
        zc.run("staged", "drop", mount, file["id"])
    return mount.status()["stage"]["unsent"] == 0


def found(client, bucket, key):
    try:
        return client.get_object(Bucket=bucket, Key=key)["Body"].read()
    except client.exceptions.NoSuchKey:
        return None


def read(path):
    try:
        with open(path, "rb") as f:
            return f.read()
    except FileNotFoundError:
        return None


@pytest.mark.parametrize("seeds", [range(3), pytest.param(range(200), marks=LONG)], ids=["some", "many"])
def test_two_machines_that_write_the_same_names_agree_on_the_last_write(zc, proxy, new_bucket, seeds):
    p, server = proxy
    bucket, client = new_bucket(server, {"settled": b""}), server.client()
    env = {**server.env(), "AWS_ENDPOINT_URL": p.url}
    mounts = [zc.mount(f"s3://{bucket}", "--writable", "--metadata-ttl", "minimal", env=env) for _ in range(2)]
    for machine, m in enumerate(mounts):
        m.machine, m.turn = machine, threading.Lock()
        # This write lets the mount learn that the store enforces preconditions.
        with open(m.join("settled"), "wb") as f:
            f.write(b"x")
    for seed in seeds_or(seeds):
        print(f"ZCACHE_MODEL_SEED={seed}")
        rng, folder = random.Random(seed), f"seed{seed}"
        os.mkdir(mounts[0].join(folder))
        removes = rng.randrange(2)
        # Runs with removals omit the fault "late", because a late DELETE blocks its name for a minute.
        for kind in rng.sample(FAULTS[:len(FAULTS) - removes], 2):
            which = rng.choice([f"/{bucket}/{folder}", f"PUT /{bucket}/{folder}"])
            print(f"{kind} {which}")
            p.fault(kind, rng.randrange(3, 12), 6, which)
        rivals = [CompetingWriter(mounts[i % 2], folder, i, random.Random(seed * 10 + i), removes) for i in range(4)]
        for t in rivals:
            t.start()
        for t in rivals:
            t.join()
        p.clear()
        settle_proxy(p, mounts)
        for m in mounts:
            wait_for(lambda m=m: drop_rejected(zc, m), message="some bytes are neither sent nor given up")  # noqa: B023
        changes = [c for t in rivals for c in t.changes]
        for name in SHARED:
            there = found(client, bucket, f"{folder}/{name}")
            assert there in valid_final_contents(changes, name), \
                (seed, name, there and there[:5], print_history(changes, name))
            assert [read(m.join(folder, name)) == there for m in mounts] == [True, True], (seed, name)
        for m in mounts:
            lines = (read(m.join(folder, f"log{m.machine}")) or b"").decode().split()
            assert found(client, bucket, f"{folder}/log{m.machine}") == read(m.join(folder, f"log{m.machine}"))
            told = [line for t in rivals if t.log == f"log{m.machine}" for line, safe in t.lines.items() if safe]
            assert len(lines) == len(set(lines)) and set(told) <= set(lines), (seed, m.machine, lines, told)
