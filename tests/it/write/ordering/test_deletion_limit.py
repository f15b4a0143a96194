# SPDX-License-Identifier: Apache-2.0
"""The limit on deletions that are deferred behind a save."""

import os
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from servers.filterproxy import FilterProxy
from support.filtered_bucket import DENIED, Bucket


@pytest.mark.full
def test_a_further_unlink_depends_on_the_save(zc, server, new_bucket):
    *deferred, further = keys = [f"old{number % 64}/{number}" for number in range(1025)]
    with FilterProxy(server) as proxy:
        bucket = Bucket(zc, server, new_bucket(server, dict.fromkeys([*keys, "new/config"], b"1")), proxy)
        m = bucket.mount("--write-back")
        proxy.filter = lambda request: DENIED if (request.command, request.key) == ("PUT", "new/model") else None
        Path(m, "new/model").write_bytes(b"new")
        with ThreadPoolExecutor(64) as pool:  # an unlink may wait a second for the save
            list(pool.map(os.unlink, map(m.join, deferred)))
        with pytest.raises(OSError, match="Input/output"):
            os.unlink(m.join(further))
        assert bucket.get(deferred[-1])
        proxy.filter = lambda request: None
        assert m.umount("--timeout", "10m").returncode == 0  # only uploads extend the default
        assert bucket.get(further) and not bucket.get(deferred[-1])
