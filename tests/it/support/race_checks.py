# SPDX-License-Identifier: Apache-2.0
"""Seeds for race.py, and comparisons of a mount with its store during and after a race."""

import collections
import dataclasses
import json
import os
import pathlib
import re
import threading

from support.race import short
from support.seeds import seeds_or
from support.sources import CLOUDS
from support.zcache import wait_for

TEMPORARY = re.compile(r"\.tmp$|^\.|/\.")
FIRST, _, LAST = (os.environ.get("RACE_SEEDS") or "4").rpartition("-")
SEEDS = range(int(FIRST), int(LAST) + 1) if FIRST else seeds_or(range(1, int(LAST) + 1))


@dataclasses.dataclass
class CloudDirectory:
    bucket: object
    path: str

    def __truediv__(self, name):
        return CloudDirectory(self.bucket, f"{self.path}/{name}")

    def files(self):
        return {name: data.decode("ascii") for name, data in self.bucket.contents(self.path + "/").items()
                if name and not name.endswith("/") and not os.path.basename(name).startswith(".zcache-")}


def folder_of(source, place):
    """Returns the directory in which the store keeps the files of `place`: a local one, or a CloudDirectory."""
    [store] = source.stores.values()
    if source.kind in CLOUDS:
        return CloudDirectory(store.bucket, place.name)
    return pathlib.Path(store.folder if source.kind == "file" else store.server.data + "/contract", place.name)


def local_files(top):
    found = {}
    for folder, _, names in os.walk(top):
        for name in names:
            if name.startswith(".zcache-"):  # the temporary file of an upload in progress
                continue
            path = pathlib.Path(folder, name)
            try:
                text = path.read_text("ascii")
            except FileNotFoundError:
                continue
            found[str(path.relative_to(top))] = text
    return found


def stored(top):
    """Returns {path: contents} of the files in the store's directory. A symbolic link appears as "->target", as in
    race.py."""
    files = top.files() if isinstance(top, CloudDirectory) else local_files(top)
    return {name.removesuffix(".rclonelink"): "->" + text if name.endswith(".rclonelink") else text
            for name, text in files.items()}


class Observer(threading.Thread):
    """A thread that polls the store's directory. `seen` maps each non-temporary path to the sequence of contents that
    the path has had."""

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


def drop_kept(zc, mount):
    """Drops all quarantined files of the mount. A drop may fail, because the list also shows files whose upload is just
    finishing."""
    def is_empty():
        files = json.loads(zc.ok("staged", "list", "--json", mount).stdout)["files"]
        for file in files:
            zc.run("staged", "drop", mount, file["id"])
        return not files
    wait_for(is_empty)


def compare(seed, told, now, seen):
    """Compares the store's final files (`now`) and their history (`seen`) with the output of race.py (`told`) for one
    seed. Returns a list of the discrepancies."""
    prefix = f"{seed}/"
    want = {path: text for path, text in told["files"].items() if text is not None}
    there = {path.removeprefix(prefix): text for path, text in now.items() if path.startswith(prefix)}
    differ = [path for path in sorted(want.keys() | there.keys()) if want.get(path) != there.get(path)]
    halves = {(path, short(text)) for path, texts in seen.items() for text in texts
              if path.startswith(prefix) and text not in told["whole"]}
    return [f"seed {seed}: the store has {path} = {short(there.get(path))}, and not {short(want.get(path))}"
            for path in differ] + [f"seed {seed}: the store had half a file: {half}" for half in sorted(halves)]
