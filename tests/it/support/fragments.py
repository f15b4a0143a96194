# SPDX-License-Identifier: Apache-2.0
"""Creation and cleanup of the staged files that failed uploads and killed or refused writers leave behind."""

import contextlib
import json
import os
import subprocess
import sys
from typing import Any

from .zcache import Mount, wait_for

PREEMPTED = """
import os, sys
for path in sys.argv[1:]:
    os.makedirs(os.path.dirname(path), exist_ok=True)
    os.write(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC), bytes(int(os.getenv("SIZE", "1000"))))
os.kill(os.getpid(), 9)
"""


def _staged_files(mount: Mount) -> list[dict[str, Any]]:
    return json.loads(mount.zc.ok("staged", "list", "--json", mount).stdout)["files"]


def preempt(mount: Mount, *paths: str, size: int = 1000) -> None:
    """Kills a process that has saved `size` bytes of each file, and waits until the files are quarantined."""
    expected = len(_staged_files(mount)) + len(paths)
    job = subprocess.run([sys.executable, "-c", PREEMPTED, *map(mount.join, paths)],
                         env={**os.environ, "SIZE": str(size)}, check=False)
    assert job.returncode == -9
    wait_for(lambda: sum("error" in file and not file["writing"] for file in _staged_files(mount)) == expected)


def crowd_out(mount: Mount, directory: str = "") -> None:
    """Writes an unlinked file until the cache is full, which deletes the fragments of at least 1 MiB."""
    with open(mount.join(directory, "filler"), "wb", buffering=0) as filler, contextlib.suppress(OSError):
        os.unlink(filler.name)
        for _ in range(mount.status()["cache"]["capacity_bytes"] >> 20):
            filler.write(bytes(1 << 20))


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
