# SPDX-License-Identifier: Apache-2.0
"""Crash recovery with --write-back on each kind of store, while a second machine saves the same names.

No confirmed write is lost, no newer file is overwritten, and no old bytes are cached under a new version.
WRITE_BACK_KILLS sets the rounds of the campaign for each store, and ZCACHE_MODEL_SEED its seed."""

import glob
import itertools
import os
import random
import threading
import time
import urllib.parse

import pytest
from support.data import make_bytes
from support.seeds import seed_or
from support.sources import ON_CLOUDS, Source
from support.stores import servers_are_idle
from support.tiers import on
from support.zcache import alive, wait_for

ROUNDS = int(os.environ.get("WRITE_BACK_KILLS") or 5)
SEED = seed_or(1)
NAMES = ["a", "b", "c"]


@pytest.fixture(scope="module", params=["file", "versitygw", on("webhdfs"), *ON_CLOUDS])
def source(request, base):
    made = Source(request.param, os.path.join(base, "recovery-" + request.param),
                  lambda: request.getfixturevalue("hdfs_cluster"))
    yield made
    made.stop()


def write(path, data, flags=os.O_TRUNC):
    fd = os.open(path, os.O_WRONLY | os.O_CREAT | flags, 0o644)
    try:
        done = 0
        while done < len(data):
            done += os.write(fd, data[done:])
    finally:
        os.close(fd)


def read(path):
    try:
        with open(path, "rb") as f:
            return f.read()
    except FileNotFoundError:
        return None


def brief(files):
    """Shortens {name: bytes} for a failure message."""
    return {name: data and (len(data), data[:12]) for name, data in files.items()}


class Machine:
    """A machine with --write-back that can crash, and then mounts again with the same cache directory."""

    def __init__(self, zc, place, work):
        self.zc, self.place = zc, place
        self.point, self.cache = zc.place()
        self.trigger = os.path.join(work, "kill-at")
        self.mount = None
        self.start()

    def start(self):
        preload = self.zc.preload("kill_at")
        self.mount = self.place.mount(self.zc, "--writable", "--write-back", point=self.point, cache=self.cache,
                                      prefix=["env", f"LD_PRELOAD={preload}", f"ZC_KILL_AT={self.trigger}"])

    def kill_at(self, step):
        """Makes the daemon kill itself at that step among its changes of the staging directory."""
        write(self.trigger, str(step).encode())

    def crash(self):
        """Kills the daemon unless it has reached the step of kill_at, and returns whether it had."""
        try:
            os.unlink(self.trigger)
        except FileNotFoundError:
            wait_for(lambda: not alive(self.mount.pid), message="the daemon did not kill itself")
            self.mount.over, reached = True, True
        else:
            self.mount.kill()
            reached = False
        wait_for(servers_are_idle, message="a server keeps a connection of the killed daemon")
        return reached

    def staged(self):
        """Returns {staging file: its recovery record as a dictionary, or None}."""
        found = {}
        for path in glob.glob(self.cache + "/*/*.data"):
            text = read(path.removesuffix("data") + "rec")
            found[path] = text and dict(line.split(" ", 1) for line in text.decode().splitlines()[1:-1])
        return found

    def recover(self):
        """Mounts again and waits for the uploads. Drops the quarantined files, and returns their (name, bytes)."""
        crashed = self.mount
        self.start()
        self.zc.mounts.remove(crashed)  # its process ID will be reused during a long campaign
        wait_for(lambda: all(record and "safe" not in record for record in self.staged().values()),
                 message="recovery does not end" + self.zc.log_tail())
        quarantined = []
        for path, record in self.staged().items():
            quarantined.append((os.path.basename(urllib.parse.unquote(record["path"])), read(path)))
            self.zc.ok("staged", "drop", self.mount, os.path.basename(path).removesuffix(".data"))
        return quarantined


class Directory:
    """A directory in the store, accessed without a mount."""

    def __init__(self, place, name, files):
        self.place, self.name = place, name
        for file, data in {**files, "keep": b""}.items():
            place.put(f"{name}/{file}", data)

    def files(self):
        [store] = self.place.source.stores.values()
        present = store.names(f"{self.place.name}/{self.name}")
        return {name: self.place.get(f"{self.name}/{name}") if name in present else None for name in NAMES}

    def clear(self):
        [store] = self.place.source.stores.values()
        for name in store.names(f"{self.place.name}/{self.name}"):
            self.place.delete(f"{self.name}/{name}")


class Job:
    """Runs operations until one fails. `confirmed` has the files after the last operation that returned, and `allowed`
    all states in which a crash may leave them."""

    def __init__(self, top, files):
        self.top = top
        self.confirmed = {name: files.get(name) for name in NAMES}
        self.allowed = [self.confirmed]
        self.appended = []  # (name, bytes) after each append

    def step(self, action, *outcomes):
        """outcomes: the changes that the action may have made when it is interrupted; the last is the complete one."""
        self.allowed = [self.confirmed, *({**self.confirmed, **outcome} for outcome in outcomes)]
        action()
        self.confirmed = self.allowed[-1]
        self.allowed = [self.confirmed]

    def save(self, name, data):
        self.step(lambda: write(f"{self.top}/{name}", data), {name: data})

    def save_by_rename(self, name, data):
        write(f"{self.top}/{name}.tmp", data)
        self.step(lambda: os.rename(f"{self.top}/{name}.tmp", f"{self.top}/{name}"), {name: data})

    def append(self, name, data):
        whole = (self.confirmed[name] or b"") + data
        self.step(lambda: write(f"{self.top}/{name}", data, os.O_APPEND), {name: whole})
        self.appended.append((name, whole))

    def rename(self, name, to):
        data = self.confirmed[name]
        if data is not None:
            self.step(lambda: os.rename(f"{self.top}/{name}", f"{self.top}/{to}"), {to: data}, {to: data, name: None})

    def run(self, operations):
        """Returns the error that stopped the job, or None."""
        try:
            for method, *arguments in operations:
                getattr(self, method)(*arguments)
        except OSError as error:
            return error
        return None


def check(machine, directory, job, rival_files=None, before_rival=None):
    """Recovers the machine and checks the three promises."""
    quarantined = machine.recover()
    stored, rival_files = directory.files(), rival_files or {}
    report = (f"stored {brief(stored)}, allowed {[brief(state) for state in job.allowed]}, rival {brief(rival_files)}, "
              f"quarantined {[brief({name: data}) for name, data in quarantined]}")
    for name, data in rival_files.items():
        assert stored[name] == data, f"a newer file was overwritten: {report}"

    def is_kept(name, data):
        if name in rival_files:
            return data in (None, before_rival[name]) or (name, data) in quarantined
        # HDFS appends in place. If the file was rewritten here since, nothing proves whose append that was.
        unprovable = directory.place.source.kind == "webhdfs" and (name, stored[name]) in job.appended
        return stored[name] == data or (unprovable and not (data or b"").startswith(stored[name])
                                        and (name, data) in quarantined)

    assert any(all(is_kept(*file) for file in state.items()) for state in job.allowed), f"a write is lost: {report}"
    wait_for(lambda: {name: read(machine.mount.join(directory.name, name)) for name in NAMES} == stored, 20,
             message=f"the mount does not show the store's files: {report}")


def random_operations(rng):
    """Checkpoints have equal sizes, so most saves do."""
    operations = []
    for number in range(rng.randint(3, 8)):
        name, other = rng.sample(NAMES, 2)
        size = rng.choices([1000, 300, 200_000, 17 << 20], [70, 15, 14, 1])[0]
        data = f"job {number} ".encode() + make_bytes(size, rng.random())
        operations.append(rng.choices([("save", name, data), ("save_by_rename", name, data), ("rename", name, other),
                                       ("append", name, data[:100])], [6, 1, 2, 2])[0])
    return operations


def rival_bytes(rng, ours):
    """Returns a file that is easily mistaken for ours: it has the same size, is shorter, is a prefix, or is empty."""
    ours = ours or bytes(100)
    return rng.choice([b"rival " + ours[6:], b"rival " + ours[6:], b"rival", ours[:len(ours) // 2], b""])


@pytest.mark.timeout(900 + 10 * ROUNDS)
def test_random_crashes_lose_no_confirmed_write_and_overwrite_no_newer_file(zc, source, work):
    place = source.place()
    machine, rival = Machine(zc, place, work), place.mount(zc, "--writable", "--metadata-ttl", "minimal")
    for number in range(ROUNDS):
        print("round", number)
        rng = random.Random(f"{SEED} {number}")
        files = {name: b"first " + make_bytes(1000, name) for name in NAMES if rng.random() < 0.6}
        directory, operations = Directory(place, f"round{number}", files), random_operations(rng)
        job = Job(machine.mount.join(directory.name), files)
        os.listdir(wait_for(lambda j=job: os.path.isdir(j.top) and j.top))
        by_timer = rng.random() < 0.3
        machine.kill_at(1 << 30 if by_timer else rng.randrange(12 * len(operations)))
        thread = threading.Thread(target=job.run, args=(operations,))
        thread.start()
        if by_timer:
            time.sleep(rng.uniform(0, 0.05))
        else:
            thread.join()
            if number % 2:  # so that the step can be one of an upload, which starts after a grace period
                wait_for(lambda: not alive(machine.mount.pid) or not machine.staged())
        machine.crash()
        thread.join()

        before_rival = directory.files()
        rival_files = {name: rival_bytes(rng, job.confirmed[name]) for name in NAMES if rng.random() < 0.4}
        for name, data in rival_files.items():
            write(rival.join(directory.name, name), data)
        # The next round's directory must be in the listing that the next mount reads.
        place.put(f"round{number + 1}/keep", b"")
        check(machine, directory, job, rival_files, before_rival)
        directory.clear()


RENAMES = {
    "saved twice": [("save", "a", b"version 1"), ("save", "a", b"version 2"), ("rename", "a", "b")],
    "over an unsent file": [("save", "b", b"replaced"), ("save", "a", b"version 1"), ("rename", "a", "b")],
    "appended": [("append", "a", b" and more"), ("rename", "a", "c")],
}


@pytest.mark.parametrize("stride, case", [
    (7, "saved twice"), *(pytest.param(1, case, marks=pytest.mark.full) for case in RENAMES)])
def test_a_crash_at_each_step_of_a_rename_loses_no_confirmed_write(zc, source, work, stride, case):
    place, files = source.place(), {"a": b"version 0", "b": b"target"}
    directory = Directory(place, "step0", files)
    machine = Machine(zc, place, work)
    for step in itertools.count(0, stride):
        job = Job(machine.mount.join(directory.name), files)
        machine.kill_at(step)
        error = job.run(RENAMES[case])
        reached = machine.crash()
        assert reached or not error
        following = Directory(place, f"step{step + stride}", files)
        check(machine, directory, job)
        directory = following
        if not reached:
            break
    assert step >= 8


def test_a_crash_before_a_rename_deletes_the_old_name_restores_no_older_version(zc, proxy, new_bucket):
    """The rename starts while version 1 is being uploaded and version 2 waits for its turn."""
    faults, server = proxy
    bucket, client = new_bucket(server), server.client()
    env = {**server.env(), "AWS_ENDPOINT_URL": faults.url}

    def stored():
        keys = [item["Key"] for item in client.list_objects_v2(Bucket=bucket).get("Contents", [])]
        return {key: client.get_object(Bucket=bucket, Key=key)["Body"].read() for key in keys}

    mount = zc.mount(f"s3://{bucket}", "--writable", "--write-back", env=env)
    faults.fault("after", 1, 1, f"PUT /{bucket}/a")
    faults.fault("slowdown", 1, 0, "DELETE")
    write(mount.join("a"), b"version 1")
    wait_for(stored)
    thread = threading.Thread(target=Job(mount.path, {}).run, args=(RENAMES["saved twice"][1:],))
    thread.start()
    wait_for(lambda: "b" in stored())
    mount.kill()
    thread.join()
    faults.clear()
    mount = zc.mount(f"s3://{bucket}", "--writable", env=env, point=mount.path, cache=mount.cache)
    assert mount.umount().returncode == 0
    assert stored() in ({"b": b"version 2"}, {"a": b"version 2", "b": b"version 2"})
