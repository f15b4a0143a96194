# SPDX-License-Identifier: Apache-2.0
"""Seeded file operations that separate mounts of one store perform in turn, compared with one local directory.

Each operation runs in a new thread, like a process of a job. A *scanner* is another thread, which keeps the directories
open after reading them."""

import contextlib
import os
import random
from concurrent.futures import ThreadPoolExecutor

DIRECTORIES, NAMES = ("a", "b", "a/c"), ("x", "y", "z")
SHOWN_STEPS = 12


def append(path, _, text):
    with path.open("a") as file:
        file.write(text)


def create_exclusively(path, _, text):
    with path.open("x") as file:
        file.write(text)


def save_by_rename(path, _, text):
    path.with_suffix(".tmp").write_text(text)
    path.with_suffix(".tmp").replace(path)


def relink(path, other, _):
    path.with_name("new").symlink_to(other.name)
    path.with_name("new").replace(path.with_name("link"))


def scan_sizes(path, *_):
    with os.scandir(path.parent) as entries:
        return {entry.name: entry.stat(follow_symlinks=False).st_size for entry in entries if not entry.is_dir()}


def scan_contents(path, *_):
    with os.scandir(path.parent) as entries:
        return {entry.name: (path.parent / entry.name).read_text() for entry in entries if entry.name in NAMES}


def toggle_lock_directory(path, *_):
    try:
        path.with_name("lock").mkdir()
    except FileExistsError:
        path.with_name("lock").rmdir()
        return "released"
    return "taken"


OPERATIONS = {
    "write": lambda path, _, text: path.write_text(text),
    "append": append,
    "create_exclusively": create_exclusively,
    "save_by_rename": save_by_rename,
    "truncate": lambda path, *_: os.truncate(path, 1),
    "relink": relink,
    "unlink": lambda path, *_: path.unlink(),
    "rename": lambda path, other, _: os.replace(path, other),
    "toggle_lock_directory": toggle_lock_directory,
    "read": lambda path, *_: path.read_text(),
    "follow": lambda path, *_: path.with_name("link").read_text(),
    "stat": lambda path, *_: path.stat().st_size,
    "list": lambda path, *_: sorted(os.listdir(path.parent)),
    "scan_sizes": scan_sizes,
    "scan_contents": scan_contents,
}


def outcome(operation, root, paths, text):
    with ThreadPoolExecutor(1) as thread:
        try:
            return thread.submit(OPERATIONS[operation], *(root / path for path in paths), text).result()
        except OSError as error:
            return error.strerror


def first_difference(mounts, local, seed, steps, with_scanner):
    """Returns the last steps up to the first one whose results differ, or []."""
    for directory in DIRECTORIES:
        for root in mounts[0], local:
            (root / directory).mkdir(parents=True)
    rng, history = random.Random(seed), []
    with contextlib.ExitStack() as scans:
        for path in (mount / directory for mount in mounts for directory in DIRECTORIES if with_scanner):
            next(scans.enter_context(os.scandir(path)), None)
        for step in range(steps):
            node, operation = rng.randrange(len(mounts)), rng.choice(list(OPERATIONS))
            paths = [f"{rng.choice(DIRECTORIES)}/{rng.choice(NAMES)}" for _ in range(2)]
            ours, theirs = (outcome(operation, root, paths, str(step)) for root in (mounts[node], local))
            history.append(f"{step}: mount {node}: {operation} {paths} gives {ours!r}, and the disk {theirs!r}")
            if ours != theirs:
                return history[-SHOWN_STEPS:]
    return []
