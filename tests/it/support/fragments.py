# SPDX-License-Identifier: Apache-2.0
"""Creation and cleanup of the staged files that failed uploads and killed or refused writers leave behind."""

import json
import subprocess
import sys
from typing import Any

from .zcache import Mount, wait_for

PREEMPTED = """
import os, sys
for path in sys.argv[1:]:
    os.makedirs(os.path.dirname(path), exist_ok=True)
    os.write(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC), bytes(1000))
os.kill(os.getpid(), 9)
"""


def _staged_files(mount: Mount) -> list[dict[str, Any]]:
    return json.loads(mount.zc.ok("staged", "list", "--json", mount).stdout)["files"]


def preempt(mount: Mount, *paths: str) -> None:
    """Kills a process that has saved 1000 bytes of each file, and waits until the files are quarantined."""
    expected = len(_staged_files(mount)) + len(paths)
    assert subprocess.run([sys.executable, "-c", PREEMPTED, *map(mount.join, paths)], check=False).returncode == -9
    wait_for(lambda: sum("error" in file and not file["writing"] for file in _staged_files(mount)) == expected)


def quarantined_files(mount: Mount) -> list[dict[str, Any]]:
    """Waits until all writers and uploads have ended, and lists the remaining staged files. The kernel releases a file
    only after close has returned, and the upload of a killed writer's log starts after its death."""
    wait_for(lambda: (stage := mount.status()["stage"])["unsent"] == stage["quarantined"] and not stage["writing"])
    return _staged_files(mount)


def wait_for_running_uploads(mount: Mount) -> None:
    """Call it when the store stops rejecting uploads. A rejection may still be on its way, and would fail an unmount or
    a retry that joins that upload."""
    wait_for(lambda: not any(file["uploading"] for file in _staged_files(mount)))


def drop_fragments(mount: Mount) -> list[str]:
    """Drops the files that quarantined_files finds, and returns their paths."""
    files = quarantined_files(mount)
    for file in files:
        mount.zc.ok("staged", "drop", mount, file["id"])
    return sorted(file["path"] for file in files)
