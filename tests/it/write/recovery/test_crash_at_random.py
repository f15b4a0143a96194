# SPDX-License-Identifier: Apache-2.0
"""Tests that kill the daemon while three processes change files, and that kill processes in the middle of a save. No
confirmed write may be lost, the store never shows half a file, and the next mount shows the correct state immediately.

KILLS sets the number of kills per case, and ZCACHE_MODEL_SEED the random seed."""

import itertools
import os
import signal
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from support import race
from support.race_checks import drop_kept, folder_of, stored
from support.seeds import seed_or
from support.sources import CLOUDS
from support.stores import servers_are_idle
from support.zcache import wait_for

pytestmark = pytest.mark.pidns("full")

SEED = seed_or(17)
KILLS = int(os.environ.get("KILLS") or 4)


@pytest.fixture(ids="".join, params=[
    ("file", "--write-back"), ("versitygw", ""), ("versitygw", "--write-back"),
    *(pytest.param((kind, option), marks=pytest.mark.full) for kind in CLOUDS for option in ("", "--write-back"))])
def case(request, own_source):
    """Returns a place in a store, and the mount options."""
    kind, option = request.param
    return own_source(kind).place(), [option] if option else []


class VisibleWriters(race.Model):
    def may_commit_later(self, node):
        """A file that is being replaced waits for its last close."""
        replaced = node in self.rewritten and self.safe[node] is not None
        return replaced and any(other == node for other, _, _ in self.files.values())


class InvisibleWriters(VisibleWriters):
    def may_commit_later(self, node):
        """`: > f` returns before its commit."""
        return super().may_commit_later(node) or (self.nodes[node] == "" and bool(self.safe.get(node)))


class Crashes(race.Play):
    """Random concurrent writers on a mount whose daemon is killed."""

    def __init__(self, zc, place, options):
        self.zc, self.place, self.options, self.where = zc, place, ["--writable", *options], zc.place()
        self.mount = self.start_daemon()
        os.mkdir(self.mount.join("top"))
        super().__init__([self.mount.join("top")] * 3, SEED)
        self.store = folder_of(place.source, place) / "top"
        self.model = InvisibleWriters if zc.pid_namespace else VisibleWriters
        self.states = [self.model()]
        self.replacements = itertools.count()

    def start_daemon(self):
        return self.place.mount(self.zc, *self.options, point=self.where[0], cache=self.where[1])

    def crash(self):
        scripts = self.scripts()
        self.send(scripts)
        time.sleep(self.random.random() ** 2 * 0.1)
        self.mount.kill()
        self.story.append("  the daemon is killed")
        fit = self.receive(scripts)
        wait_for(servers_are_idle, message="the store keeps a connection of the killed daemon")
        patience = 0
        if self.random.random() < 0.3:
            self.change_elsewhere(fit)
            patience = 20  # the mount shows the local write until it has checked the store
        self.mount = self.start_daemon()
        wait_for(lambda: any(state.leaves(self.disk.tree()) for state in fit), patience, message="\n".join(
            [*self.story[-24:], f"the next mount shows {race.short(self.disk.tree())}",
             *(f"and not {race.short(state.tree())}" for state in fit)]))
        for path in self.disk.tree():
            if path.endswith(race.LINK_SUFFIX):  # see race.interrupted_rename
                os.unlink(self.mount.join(f"top/{path}"))
        tree = self.disk.tree()
        files = {path: text for path, text in tree.items() if text is not None}
        wait_for(lambda: stored(self.store) == files, 20, message="\n".join(
            [*self.story[-12:], f"the store has {race.short(stored(self.store))}\nand not {race.short(files)}"]))
        drop_kept(self.zc, self.mount)
        self.run_all("forget")
        self.states = [self.model.of(self.disk.tree())]

    def run_all(self, call):
        for program in self.programs:
            program.send([(0, (call,))])
            program.recv()

    def change_elsewhere(self, fit):
        """Replaces a file as another machine would. Stores report times in whole seconds."""
        same = [path for path, text in fit[0].tree().items() if text and not text.startswith("->")
                and all(state.tree().get(path) == text for state in fit)]
        if same:
            time.sleep(1.1)
            path = self.random.choice(sorted(same))
            newer = f"newer{next(self.replacements)}"  # Equal bytes would be the same version.
            self.place.put(f"top/{path}", newer.encode())
            self.story.append(f"  another machine replaces {path}")
            for state in fit:
                state.nodes[state.names[path]] = newer
                state.publish(state.names[path])


@pytest.mark.timeout(900 + 20 * KILLS)
def test_a_crash_among_concurrent_writers_loses_no_confirmed_change(case, zc):
    play = Crashes(zc, *case)
    for kill in range(KILLS):
        play.story.append(f"kill {kill}:")
        play.run(play.scripts())
        play.crash()
    assert play.mount.umount().returncode == 0


@pytest.mark.parametrize(("source", "target"), [("file", "link"), ("link", "file")])
def test_a_crash_in_a_rename_between_a_file_and_a_link_loses_nothing(zc, proxy, new_bucket, source, target):
    """The rename needs two requests. A crash between them loses nothing, and the next mount can clean up."""
    faults, server = proxy
    bucket = new_bucket(server, {"file": b"data", "link" + race.LINK_SUFFIX: b"elsewhere"})
    env = {**server.env(), "AWS_ENDPOINT_URL": faults.url}

    def keys():
        return {entry["Key"] for entry in server.client().list_objects_v2(Bucket=bucket)["Contents"]}

    first = zc.mount(f"s3://{bucket}", "--writable", env=env)
    faults.fault("slowdown", 1, 0, "DELETE /")
    with ThreadPoolExecutor() as pool:
        pool.submit(os.rename, first.join(source), first.join(target))
        try:
            wait_for(lambda: {target, target + race.LINK_SUFFIX} <= keys())
        finally:
            first.kill()
    second = zc.mount(first.source, "--writable", server=server, point=first.path, cache=first.cache)
    leftover = second.join(target + race.LINK_SUFFIX)
    assert second.read(target) == b"data" and os.readlink(leftover) == "elsewhere"
    os.unlink(leftover)
    os.rename(second.join(source), second.join(target))
    assert os.listdir(second) == [target]
    assert keys() == {target + race.LINK_SUFFIX * (source == "link")}


# ------------------------------------------------------------ programs

SAVES = """
import os, signal, sys
signal.signal(signal.SIGINT, signal.SIG_DFL)
signal.signal(signal.SIGPIPE, signal.SIG_DFL)
f = open(sys.argv[1], sys.argv[2], buffering=0)
f.write(b"line\\n" if sys.argv[3] == "logs" else b"half")
if sys.argv[3] == "syncs":
    os.fsync(f.fileno())
print("now", flush=True)
sys.stdin.read()
"""
STOPS = [signal.SIGHUP, signal.SIGINT, signal.SIGPIPE, signal.SIGTERM]
CRASHES = [signal.SIGKILL, signal.SIGABRT, signal.SIGSEGV]
# The signal (with its default action), the open mode, whether the process syncs or logs, whether the file existed, and
# the content afterwards.
ENDS = [
    *((s, "wb", "", "old", "former") for s in STOPS + CRASHES),
    *((s, "wb", "logs", "old", "line\n") for s in STOPS), (signal.SIGKILL, "wb", "logs", "old", "former"),
    *((s, "wb", "", "new", None) for s in (signal.SIGTERM, signal.SIGKILL)),
    *((s, "wb", "logs", "new", "line\n") for s in (signal.SIGTERM, signal.SIGKILL)),
    *((s, "ab", "", "old", "formerhalf") for s in (signal.SIGTERM, signal.SIGKILL)),
    *((s, "wb", "syncs", "old", "half") for s in (signal.SIGTERM, signal.SIGKILL)),
]


@pytest.mark.pidns("never")  # only /proc shows this
def test_a_signal_withholds_a_save_and_publishes_a_log(case, zc):
    """After a signal in the middle of a save, users want the previous file. When they stop a command, they want the
    lines that it has printed."""
    place, options = case
    for i, (_, _, _, there, _) in enumerate(ENDS):
        place.put(f"{i}/other", b"")
        if there == "old":
            place.put(f"{i}/f", b"former")
    mount = place.mount(zc, "--writable", *options)
    started = [subprocess.Popen([sys.executable, "-c", SAVES, mount.join(f"{i}/f"), mode, syncs], text=True,
                                stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
               for i, (_, mode, syncs, _, _) in enumerate(ENDS)]
    for program, (how, *_) in zip(started, ENDS, strict=True):
        with program:
            assert program.stdout.readline() == "now\n"
            program.send_signal(how)
    want = [end for *_, end in ENDS]
    names = [f"{i}/f" for i in range(len(ENDS))]
    assert [mount.read(name).decode() if os.path.exists(mount.join(name)) else None for name in names] == want
    top = folder_of(place.source, place)
    wait_for(lambda: [stored(top).get(f"{i}/f") for i in range(len(ENDS))] == want, 20,
             message=f"the store has {stored(top)}")
    drop_kept(zc, mount)
    assert mount.umount().returncode == 0
