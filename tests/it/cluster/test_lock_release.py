# SPDX-License-Identifier: Apache-2.0
"""Tests that the next holder of a lock file sees the saves that the lock guarded."""

from pathlib import Path

import pytest
from support.loopback import Nodes
from support.watched_bucket import watched_bucket  # noqa: F401


@pytest.mark.usefixtures("idle_clock")
@pytest.mark.parametrize("owner", [b"", b"123\n"], ids=["empty", "pid"])
def test_deleting_a_briefly_held_lock_uploads_the_guarded_save(zc, bucket, owner):
    bucket.write({"out": b"old"})
    first, second = (Nodes(zc).start(i, bucket.url, "--writable", "--write-back", server=bucket) for i in (1, 2))
    Nodes.meet(first, second)
    with open(first.join("lock"), "xb") as lock:
        lock.write(owner)
    Path(first, "out").write_bytes(b"new")
    Path(first, "lock").unlink()
    assert second.read("out") == b"new" and not Path(second, "lock").exists()
