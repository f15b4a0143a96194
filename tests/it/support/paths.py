# SPDX-License-Identifier: Apache-2.0
"""Locations of the source tree and of the programs that tests use."""

import functools
import glob
import os
import pathlib
import shlex
import subprocess
import sys

from servers import s3

ROOT = os.path.realpath(os.path.join(os.path.dirname(__file__), "../../.."))
VERSION = pathlib.Path(ROOT, "VERSION").read_text(encoding="ascii").strip()
RUNS = os.path.realpath(os.environ.get("ZCACHE_IT_DIR") or os.path.join(s3.CACHE, "it"))


def cover(directory, source="-t tmpfs none", keep=()):
    """Returns shell commands that mount `source` on a system directory. The tests' downloads, Python and working
    directories and the directories in `keep` stay visible, if the user has put them below it."""
    needed = map(os.path.realpath, [s3.CACHE, RUNS, sys.base_prefix, *keep])
    below = sorted({path for path in needed if path.startswith(directory + "/")})
    commands = f"mount {source} {shlex.quote(directory)}"
    for fd, path in enumerate(map(shlex.quote, below), 3):
        commands = (f"mkdir -p {path} && {{ {commands} && mkdir -p {path} && "
                    f"mount --no-canonicalize --rbind /proc/self/fd/{fd} {path}; }} {fd}<{path}")
    return commands + " || exit\n"


def python_of(folder):
    """One that has packages which tests/servers/install put there."""
    return os.path.join(s3.CACHE, folder, "bin/python")


def libraries_of(folder):
    """Returns the entry of PYTHONPATH that gives another Python those packages."""
    [found] = glob.glob(os.path.join(s3.CACHE, folder, "lib/python3*/site-packages"))
    return found


def faketime_library():
    out = subprocess.run(["faketime", "-f", "+0", "sh", "-c", "echo $LD_PRELOAD"], capture_output=True,
                         text=True, check=True).stdout
    return out.split()[-1]


@functools.cache
def helper_library(binary, name):
    """Names a library of tests/helpers for LD_PRELOAD, which cannot express a path with a space or a colon."""
    library = os.path.join(os.path.dirname(os.path.abspath(binary)), f"tests/helpers/lib{name}.so")
    return f"/proc/{os.getpid()}/fd/{os.open(library, os.O_RDONLY)}" if set(library) & set(" :") else library
