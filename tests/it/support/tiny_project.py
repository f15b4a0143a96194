# SPDX-License-Identifier: Apache-2.0
"""A tiny project with the real scripts and test harness, in which tests of the harness run it."""

import os
import shutil
import subprocess
import textwrap
from pathlib import Path

from support.paths import ROOT

HARNESS = ["VERSION", "scripts", "tests/it/support", "tests/servers", "tests/sanitizers", "tests/it/conftest.py",
           "tests/it/pytest.ini", "tests/minimal-system", "tests/roots.sh", ".clang-format"]


class TinyProject:
    """It has no .git, and its path has a space. Its only unit test passes."""

    def __init__(self, work, tests):
        self.top = Path(work, "a tree")
        for name in HARNESS:
            (self / name).parent.mkdir(parents=True, exist_ok=True)
            (shutil.copytree if Path(ROOT, name).is_dir() else shutil.copy)(Path(ROOT, name), self / name)
        self.write_script("scripts/build", "exec bash -c '. scripts/lib.sh && meson setup build'")
        self.write("meson.build", "project('tiny')\ntest('unit-true', find_program('true'))\n")
        self.write("tests/it/area/test_tiny.py", "import pytest\npytestmark = pytest.mark.in_default\n" + tests)
        self.write(".gitignore", "/build*\n__pycache__\n*.ran\n")
        inherited = {name: os.environ[name] for name in ("PATH", "HOME", "TMPDIR") if name in os.environ}
        self.env = inherited | {"NO_SETUP": "1", "IT_JOBS": "1"}

    def __truediv__(self, name):
        return self.top / name

    def write(self, name, text):
        (self / name).parent.mkdir(parents=True, exist_ok=True)
        (self / name).write_text(text)

    def write_script(self, name, commands):
        self.write(name, f"#!/bin/sh\n{commands}\n")
        (self / name).chmod(0o755)

    def configure_with(self, options):
        """Replaces the function that would pass zcache's own options to meson."""
        with open(self / "scripts/lib.sh", "a", encoding="utf-8") as lib:
            lib.write(f'configure() {{ meson setup "$1" "$root" {options}; }}\n')

    def start(self, command):
        return subprocess.Popen(command, shell=True, cwd=self.top, env=self.env, stdin=subprocess.DEVNULL,
                                stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)

    def run(self, command):
        """Returns the exit status and the lines of the output."""
        with self.start(command) as process:
            output = process.stdout.read()
        print(textwrap.indent(output, "| "))  # so that no line looks like a result of the outer run
        return process.returncode, output.splitlines()
