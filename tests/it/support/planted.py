# SPDX-License-Identifier: Apache-2.0
"""Builds of zcache with a planted fault, which show that a test harness notices such a fault."""

import contextlib
import json
import os
import shlex
import subprocess
from pathlib import Path
from typing import NamedTuple

from support.paths import ROOT
from support.zcache import Zcache

BUILD = Path(ROOT, "build")


class Fault(NamedTuple):
    """A replacement in one file of src."""

    file: str
    old: str
    new: str


def _with_output(command, output):
    words = shlex.split(command)
    words[words.index("-o") + 1] = str(output)
    return words


def _compile(fault, output):
    [entry] = [entry for entry in json.loads((BUILD / "compile_commands.json").read_bytes())
               if entry["file"].endswith(f"src/{fault.file}") and entry["output"].startswith("src/")]
    text = (BUILD / entry["file"]).read_text(encoding="utf-8")
    assert text.count(fault.old) == 1, f"{fault.file} does not contain '{fault.old}' exactly once; update the fault"
    source = output.with_suffix(".c")
    source.write_text(text.replace(fault.old, fault.new), encoding="utf-8")
    compiler = _with_output(entry["command"], output)[:-1]
    compiler[compiler.index("-MF") + 1] = str(output.with_suffix(".d"))
    subprocess.run([*compiler, source, "-w", "-O0"], cwd=BUILD, check=True)
    return output


def _build(faults, directory):
    """Compiles modified copies of the files, and links them in front of their modules' libraries."""
    objects = [_compile(fault, directory / f"fault{number}.o") for number, fault in enumerate(faults)]
    steps = subprocess.check_output(["ninja", "-t", "commands", "-s", "zcache"], cwd=BUILD, text=True)
    linker = _with_output(steps, directory / "zcache")
    subprocess.run([*linker[:linker.index("-o")], *objects, *linker[linker.index("-o"):]], cwd=BUILD, check=True)
    return str(directory / "zcache")


@contextlib.contextmanager
def planted(work, *faults):
    """Yields a Zcache that runs a build with these faults."""
    directory = Path(work, "planted")
    directory.mkdir()
    os.symlink(BUILD / "tests", directory / "tests")  # tests look for their helpers beside the executable
    zc = Zcache(_build(faults, directory), str(directory))
    try:
        yield zc
    finally:
        zc.finish()
