# SPDX-License-Identifier: Apache-2.0
"""The cache index of a running daemon, whose format src/data/cache/record.h describes."""

from pathlib import Path

import lmdb
from support.zcache import wait_for

FLAGS, COMPLETE = 5, 1


def wait_for_index(mount):
    """Waits until the index has each fully cached file. The daemon writes it in the background, and after a kill keeps
    only the files that it lists."""
    def recorded():
        with lmdb.open(str(path), subdir=False, readonly=True, max_dbs=1) as index:
            with index.begin(index.open_db(b"obj", create=False)) as objects:
                return sum(value[FLAGS] & COMPLETE for _, value in objects.cursor())

    mapped = Path(f"/proc/{mount.pid}/maps").read_text(encoding="utf-8", errors="replace")
    [path] = [path for path in Path(mount.cache).glob("*/index.mdb") if f"/{path.parent.name}/index.mdb" in mapped]
    wait_for(lambda: recorded() >= mount.status()["cache"]["complete"], message="the index is not written")
