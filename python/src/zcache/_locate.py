# SPDX-License-Identifier: Apache-2.0
"""The lookup of one rank's share of the samples with `zcache locate`. No failure of the program raises an exception,
because the other ranks are waiting for this rank's report, and a missing answer costs only a transfer."""

from __future__ import annotations

import json
import os
import subprocess
import threading
import time
from array import array
from collections.abc import Callable, Sequence
from typing import Any

from ._program import Paths, each_path, find_program

CHUNK = 16384  # paths per process; this bounds the memory, and the answers that a timeout loses
MAX_OWNERS = 65535


def _line(paths: Paths) -> bytes | None:
    """Returns a sample's line for the program's list, or None if the list cannot express its first path."""
    path = os.fsdecode(next(iter(each_path(paths)), ""))
    if not path or "\n" in path or "\r" in path or "\0" in path:
        return None
    try:
        return f'"{path}"\n'.encode()
    except UnicodeEncodeError:
        return None


def _run(program: str, lines: bytes, seconds: float) -> tuple[bytes, str]:
    """Returns the output and the error message of `zcache locate`."""
    process = subprocess.Popen([program, "locate", "--json", "-f", "-"], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                               stderr=subprocess.PIPE)
    try:
        output, errors = process.communicate(lines, max(seconds, 0))
    except BaseException:
        # A process that waits for a stalled mount may outlast SIGKILL, so another thread reaps it.
        process.kill()
        threading.Thread(target=process.__exit__, args=(None, None, None), name="zcache-locate", daemon=True).start()
        raise
    message = errors.decode(errors="replace").strip()
    first = message.partition("\n")[0]
    return output, message if first.endswith(":") else first  # a colon introduces lines for a pod's manifest


class Lookup:
    """The answers of this rank's daemons."""

    def __init__(self, paths: Callable[[int], Paths], command: str, timeout: float) -> None:
        self.own_ids: list[str] = []  # of this machine's nodes, one for each mount
        self.owners: dict[str, int] = {}  # node ID -> code, from 1
        self.problem = ""  # the first reason for a missing answer
        self._paths, self._timeout, self._deadline = paths, timeout, time.monotonic() + timeout
        self._program = find_program(command)
        if self._program is None:
            self.problem = f"the program '{command}' was not found"

    def codes(self, samples: Sequence[int]) -> bytes:
        """Returns the code of each sample's owner as a 16-bit integer, which is 0 if the owner is unknown."""
        codes = array("H", [0]) * len(samples)
        for start in range(0, len(samples), CHUNK):
            if self._program is None:
                break
            lines = {at: line for at, sample in enumerate(samples[start:start + CHUNK], start)
                     if (line := _line(self._paths(sample)))}
            for at, owner in zip(lines, self._ask(self._program, list(lines.values())) if lines else ()):
                if owner and len(self.owners) < MAX_OWNERS:
                    codes[at] = self.owners.setdefault(owner, len(self.owners) + 1)
        return codes.tobytes()

    def _ask(self, program: str, lines: list[bytes]) -> list[str | None]:
        """Returns the owner of each path. After a failure of the whole program, it is not run again."""
        message = ""
        try:
            output, message = _run(program, b"".join(lines), self._deadline - time.monotonic())
            answer = json.loads(output)
            own_ids, owners = _ids(answer["mounts"]), _ids(answer["files"])
            if len(owners) != len(lines):
                raise ValueError(f"{len(owners)} answers for {len(lines)} paths")
        except subprocess.TimeoutExpired:
            message = f"'zcache locate' did not finish within the timeout of {self._timeout:g} s"
        except (OSError, ValueError, LookupError, TypeError) as e:
            message = message or f"'zcache locate' failed: {e}"
        else:
            self.own_ids += [node for node in own_ids if node and node not in self.own_ids]
            self.problem = self.problem or message
            return owners
        self.problem, self._program = self.problem or message, None
        return []


def _ids(entries: Any) -> list[str | None]:
    return [str(entry["id"]) if entry["id"] else None for entry in entries]
