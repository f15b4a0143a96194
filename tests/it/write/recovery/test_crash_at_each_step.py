# SPDX-License-Identifier: Apache-2.0
"""Tests that kill the daemon with SIGKILL at each step between open and close, and around each update of its recovery
records. No object may be partly written, all data that fsync or close confirmed must reach the store, and the next
mount must find the remaining staged files."""

import itertools
import json
import os
import random
import threading
import time

import pytest
from support.data import make_bytes
from support.fragments import quarantined_files
from support.seeds import seed_or
from support.sources import ON_CLOUDS, Source
from support.tiers import on
from support.zcache import alive, wait_for

pytestmark = pytest.mark.pidns("full")

SEED = seed_or(17)
STEPS = ["open", "write", "fsync", "write again", "close", "after it"]


@pytest.fixture(scope="module")
def source(base):
    made = Source("versitygw", os.path.join(base, "kills"), None)
    yield made
    made.stop()


class Writer(threading.Thread):
    """Writes a file in two halves with an fsync in between. It sets the event `there` when it starts the given step, at
    which the test kills the daemon."""

    def __init__(self, path, data, step):
        super().__init__()
        self.path, self.data, self.half = path, data, len(data) // 2
        self.step, self.there = step, threading.Event()
        self.begun, self.written, self.safe = [], 0, 0

    def reached(self, step):
        self.begun.append(step)
        if step == self.step:
            self.there.set()

    def run(self):
        fd = -1
        try:
            self.reached("open")
            fd = os.open(self.path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o644)
            self.reached("write")
            self.written += self.put(fd, 0, self.half)
            self.reached("fsync")
            os.fsync(fd)
            self.safe = self.written
            self.reached("write again")
            self.written += self.put(fd, self.half, len(self.data))
            self.reached("close")
            closing, fd = fd, -1
            os.close(closing)
            self.safe = self.written
            self.reached("after it")
        except OSError:
            if fd >= 0:
                try:
                    os.close(fd)
                except OSError:
                    pass
        self.there.set()

    def put(self, fd, start, end):
        done = start
        while done < end:
            done += os.write(fd, self.data[done:min(end, done + (1 << 20))])
        return end - start


def stored(place, name):
    try:
        return place.get(name)
    except place.source.stores[""].client.exceptions.NoSuchKey:
        return None


def staged(zc, mount):
    return {f["path"]: f["id"] for f in json.loads(zc.ok("staged", "list", "--json", mount).stdout)["files"]}


def check(zc, place, mount, writer, former):
    name = os.path.basename(writer.path)
    # The kill may follow the recovery record of a call that has not returned, so any file may still be uploaded.
    left = {file["path"]: file["id"] for file in quarantined_files(mount)}
    now = stored(place, name)
    whole = [former, writer.data]
    if "fsync" in writer.begun:  # the fsync may have uploaded the first half before the kill
        whole.append(writer.data[:writer.half])
    assert now in whole, (writer.begun, now and len(now))
    assert now is not None and len(now) >= writer.safe
    sent = writer.data.startswith(now) and len(now) >= writer.written
    if writer.written and not sent and name in left:  # a file created just before the kill has no recovery record yet
        zc.ok("staged", "retry", mount, left.pop(name))
        now = stored(place, name)
        assert len(now) >= writer.written and writer.data.startswith(now)
    for number in left.values():  # staged files of writes that were never confirmed
        zc.ok("staged", "drop", mount, number)


@pytest.mark.parametrize("write_back", [False, True], ids=["close-waits", "write-back"])
@pytest.mark.parametrize("rounds", [6, pytest.param(100, marks=[pytest.mark.full, pytest.mark.timeout(3000)])])
def test_a_crash_between_open_and_close_leaves_a_whole_version_and_all_confirmed_data(zc, source, rounds, write_back):
    place, rng = source.place(), random.Random(SEED)
    options = ["--writable"] + ["--write-back"] * write_back
    point, cache = zc.place()
    mount = place.mount(zc, *options, point=point, cache=cache)
    for i in range(rounds):
        name, former = f"f{i}", make_bytes(1000, -i - 1)
        place.put(name, former)
        data = make_bytes(rng.choice([200_000, 3_000_000, 40_000_000 if rounds > 10 else 400_000]), i)
        writer = Writer(mount.join(name), data, STEPS[i % len(STEPS)])
        writer.start()
        writer.there.wait(60)
        time.sleep(rng.choice([0, rng.uniform(0, 0.02)]))
        mount.kill()
        writer.join(60)
        assert not writer.is_alive()
        mount = place.mount(zc, *options, point=point, cache=cache)
        check(zc, place, mount, writer, former)
    assert mount.umount().returncode == 0


# ------------------------------------------------------------ Kills around each update of a recovery record

LOG = "events.out.tfevents.1"  # TensorBoard logs, like temporary names, are uploaded 10 seconds after close.
OTHERS = [f"f{i}" for i in range(5)]


@pytest.fixture(scope="module", params=["file", "versitygw", on("webhdfs"), *ON_CLOUDS])
def any_source(request, base):
    made = Source(request.param, os.path.join(base, "records-" + request.param),
                  lambda: request.getfixturevalue("hdfs_cluster"))
    yield made
    made.stop()


class Job:
    """Writes files and renames their directory from d to e. It stops at the first error, that is, when the daemon is
    killed."""

    def __init__(self, mount, top):
        self.top, self.mount = top, mount
        self.safe, self.renames, self.over = {}, False, False
        self.told = {"model"}  # every name under which a write or rename may have been confirmed

    def write(self, name, data, flags=os.O_TRUNC):
        """Writes the file `name` in the job's directory, which is d before the rename and e after it."""
        fd = os.open(self.mount.join(self.top, "e" if self.over else "d", name), os.O_WRONLY | os.O_CREAT | flags)
        try:
            os.write(fd, data)
        finally:
            os.close(fd)
        self.safe[name] = data
        self.told.add(name)

    def run(self):
        try:
            self.write("new", b"a new file")
            self.write(OTHERS[0], b"another version")
            self.write(LOG, b" and new", os.O_APPEND)
            self.safe[LOG] = b"old and new"
            self.write("model.tmp", b"a model")
            self.renames = True
            os.rename(self.mount.join(self.top, "d"), self.mount.join(self.top, "e"))
            self.over = True
            self.write("late", b"written after the rename")
            self.safe.pop("model.tmp")
            os.rename(self.mount.join(self.top, "e/model.tmp"), self.mount.join(self.top, "e/model"))
            self.safe["model"] = b"a model"
        except OSError:
            pass

    def check(self, stored):
        """Asserts that the store has every confirmed file. `stored` is {path relative to the job's top directory:
        contents}."""
        if self.over or not all("d/" + name in stored for name in OTHERS):
            folders = ["e"]
        elif not self.renames or not all("e/" + name in stored for name in OTHERS):
            folders = ["d"]
        else:
            folders = ["d", "e"]
        # The kill interrupted the last rename, so the model may have either name.
        if "model" not in self.safe and "model.tmp" not in self.safe and self.over:
            assert b"a model" in stored.values(), stored
        for name, data in self.safe.items():
            assert data in [stored.get(f"{folder}/{name}") for folder in folders], (name, folders, stored)


def files_of(place, top):
    """Returns {path relative to `top`: contents} of the files below `top`, read directly from the store."""
    [store] = place.source.stores.values()
    names = [n for n in store.names(place.name) if n.startswith(top + "/") and "/.zcache-" not in n]
    return {n[len(top) + 1:]: place.get(n) for n in names}


@pytest.mark.parametrize("step", [9, pytest.param(1, marks=[pytest.mark.full, pytest.mark.timeout(3000)])],
                         ids=["some", "each"])
def test_a_crash_around_each_update_of_a_record_loses_no_confirmed_file(zc, any_source, work, step):
    """Kills a --write-back daemon around each update of a recovery record. The next mount uploads all confirmed files,
    although it runs without --write-back."""
    place, number = any_source.place(), os.path.join(work, "number")
    preload = zc.preload("kill_at")
    killed, point_cache = 0, zc.place()
    for at in itertools.count(SEED % step, step):
        top = f"at{at}"
        for name in OTHERS:
            place.put(f"{top}/d/{name}", b"x")
        place.put(f"{top}/d/{LOG}", b"old")
        mount = place.mount(zc, "--writable", "--write-back", point=point_cache[0], cache=point_cache[1],
                            prefix=["env", f"LD_PRELOAD={preload}", f"ZC_KILL_AT={number}"])
        with open(number, "w", encoding="ascii") as f:
            f.write(str(at))
        job = Job(mount, top)
        job.run()
        try:
            os.unlink(number)
            survived = True
        except FileNotFoundError:
            survived = False
        if survived and job.over and "model" in job.safe:
            assert mount.umount().returncode == 0
            job.check(files_of(place, top))
            break
        wait_for(lambda pid=mount.pid: not alive(pid), message="the daemon was not killed")
        mount.over = True
        killed += 1
        mount = place.mount(zc, "--writable", point=point_cache[0], cache=point_cache[1])
        # Drop the staged files of writes that were never confirmed.
        for path, number_there in staged(zc, mount).items():
            if os.path.basename(path) not in job.told:
                zc.run("staged", "drop", mount, number_there)
        wait_for(lambda m=mount: m.status()["stage"]["unsent"] == 0, 15,
                 message=f"{at}: {staged(zc, mount)} are not sent, {files_of(place, top)}")
        job.check(files_of(place, top))
        assert mount.umount().returncode == 0
    assert killed >= 20 // step
