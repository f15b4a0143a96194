# SPDX-License-Identifier: Apache-2.0
"""Access to the handover state that a keeper holds."""

import contextlib
import glob
import os
from pathlib import Path


def held_state(process):
    """Returns the path of the state that the keeper holds. Its other file of that name is the crash record."""
    files = []
    for path in glob.glob(f"/proc/{process.pid}/fd/*"):
        with contextlib.suppress(FileNotFoundError):  # the keeper has closed it since
            files += [path] * ("zcache-state" in os.readlink(path))
    return Path(max(files, key=os.path.getsize))
