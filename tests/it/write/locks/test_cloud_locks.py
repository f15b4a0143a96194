# SPDX-License-Identifier: Apache-2.0
# ruff: noqa: F811 (parameters name imported fixtures)
"""Tests of --global-locks on Google Cloud Storage and Azure, behind the rules of the real services."""

import os
from pathlib import Path

import pytest
from support.clouds import strict_cloud  # noqa: F401
from support.global_locks import COUNTER, STYLES, count_together

# The gate does not start the emulators.
pytestmark = pytest.mark.nightly


@pytest.mark.parametrize("style", STYLES)
def test_no_update_is_lost(strict, style):
    mounts = [strict.mount("--writable", "--global-locks", "--metadata-ttl", "1h") for _ in range(2)]
    for name, data in COUNTER.items():
        os.makedirs(os.path.dirname(mounts[0].join(name)))
        Path(mounts[0].join(name)).write_bytes(data)
    strict.zc.ok("refresh", mounts[1].path)
    assert count_together(mounts, style, 3) == (6, 1)
