# SPDX-License-Identifier: Apache-2.0
"""Runs of the programs on the local disk, which define the expected behavior. Each distinct run happens once."""

import contextlib
import functools
import os
import pathlib
import random
import socket
import subprocess
import tempfile
from typing import NamedTuple

from .cases import GENERATIONS, INITIAL
from .trees import DIRECTORY, read_tree, write_tree

JOBS = pathlib.Path(__file__).with_name("jobs")
INPUT_TIME = 1_600_000_000


class Result(NamedTuple):
    status: int
    output: bytes
    errors: bytes


class Reference:
    def __init__(self, directory, helpers):
        self.directory, self.helpers = directory, helpers
        subprocess.run(["javac", "-J-XX:TieredStopAtLevel=1", "-d", directory, JOBS / "Jobs.java"], check=True)
        for generation in GENERATIONS:
            self._write_input(generation)

    def _write_input(self, generation):
        root = self.directory / f"input-{generation}"
        files = {name: random.Random(f"{name}{generation}").randbytes(20_000) for name in ("a.bin", "b.bin")}
        root.mkdir()
        write_tree(root, {"text": b"a line of run %d\n" % generation * 500, "tree": DIRECTORY, **files})
        write_tree(root / "tree", files)
        for name in files:
            os.utime(root / name, (INPUT_TIME, INPUT_TIME))
        subprocess.run(["tar", "-cf", "tree.tar", *files], cwd=root, check=True)

    def command(self, script, root, generation=INITIAL, ending="success"):
        """Returns the arguments and the Popen options that run a script in `root`, on any file system."""
        env = {"PATH": os.environ["PATH"], "HOME": self.directory, "CLASSPATH": self.directory, "JOBS": JOBS,
               "HELPERS": self.helpers, "IN": self.directory / f"input-{generation}", "N": str(generation),
               "ENDING": ending, "GIT_CONFIG_NOSYSTEM": "1"}
        for role in "AUTHOR", "COMMITTER":
            env |= {f"GIT_{role}_NAME": "test", f"GIT_{role}_EMAIL": "test", f"GIT_{role}_DATE": f"{INPUT_TIME} +0000"}
        # Popen's cwd would block the test, and with it the proxy, until the mount has answered.
        return (["bash", "-c", f'. "$JOBS/prelude.sh"; cd "$1"\n{script}', "job", root],
                {"env": env, "start_new_session": True, "stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE,
                 "stderr": subprocess.PIPE})

    def initial(self, program):
        result, tree = self.run(program, {}, INITIAL)
        assert result.status == 0, f"{program.name} fails on the local disk: {result}"
        return tree

    def run(self, program, tree, generation, ending="success"):
        """Runs a program in a copy of the tree. Returns its result and the tree that it leaves."""
        return self._run(program, frozenset(tree.items()), generation, ending)

    def history(self, program, tree, generation):
        """Returns every state that the tree has during a successful run."""
        return self._history(program, frozenset(tree.items()), generation)

    @contextlib.contextmanager
    def _copy(self, entries):
        with tempfile.TemporaryDirectory(dir=self.directory) as root:
            write_tree(pathlib.Path(root), dict(entries))
            yield root

    @functools.cache
    def _run(self, program, entries, generation, ending):
        with self._copy(entries) as root:
            arguments, options = self.command(program.script, root, generation, ending)
            job = subprocess.run(arguments, **options, check=False)
            return Result(job.returncode, job.stdout, job.stderr), read_tree(root)

    @functools.cache
    def _history(self, program, entries, generation):
        states = []
        ours, theirs = socket.socketpair()
        with self._copy(entries) as root, ours:
            arguments, options = self.command(program.script, root, generation)
            with theirs:
                job = subprocess.Popen([self.helpers / "step_calls", str(theirs.fileno()), *arguments], **options,
                                       pass_fds=[theirs.fileno()])
            while ours.recv(1):
                with contextlib.suppress(FileNotFoundError):  # another process of the job is inside a call
                    if (state := read_tree(root)) not in states:
                        states.append(state)
                ours.send(b".")
            _, errors = job.communicate()
        assert job.returncode == 0, f"{program.name} fails on the local disk: {errors}"
        return states
