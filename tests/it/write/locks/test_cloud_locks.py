# SPDX-License-Identifier: Apache-2.0
# ruff: noqa: F811 (parameters name imported fixtures)
"""Tests of --global-locks on Google Cloud Storage and Azure, behind the rules of the real services."""

import os
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from servers.cloud_rules import written_key
from support.cloud_logins import on_gcs
from support.clouds import strict_cloud  # noqa: F401
from support.global_locks import COUNTER, STYLES, count_together

# The gate does not start the emulators.
pytestmark = [pytest.mark.nightly, pytest.mark.worker("clouds")]


@pytest.mark.parametrize("style", STYLES)
def test_no_update_is_lost(strict, style):
    mounts = [strict.mount("--writable", "--global-locks", "--metadata-ttl", "1h") for _ in range(2)]
    for name, data in COUNTER.items():
        os.makedirs(os.path.dirname(mounts[0].join(name)))
        Path(mounts[0].join(name)).write_bytes(data)
    strict.zc.ok("refresh", mounts[1].path)
    assert count_together(mounts, style, 3) == (6, 1)


# ------------------------------------------------------------------ Google's rate limits


@pytest.mark.sanitized
@on_gcs
@pytest.mark.parametrize("counts_refused", [False, True], ids=["accepted", "all"])
def test_simultaneous_lock_probes_share_no_name(zc, strict, counts_refused):
    written = set()
    strict.service.counts_refused_writes = counts_refused
    strict.rule = lambda request: written.add(written_key(request))
    commands = [("mount", "--writable", "--global-locks", "--cache-dir", cache, strict.bucket.url, point)
                for point, cache in (zc.place() for _ in range(4))]
    with ThreadPoolExecutor(len(commands)) as pool:
        results = list(pool.map(lambda command: zc.run(*command, env=strict.env), commands))
    for command in commands:
        zc.run("umount", command[-1])
    assert [result.returncode for result in results] == [0] * len(commands)
    assert len(written - {None}) == len(commands) and not strict.bucket.contents()
