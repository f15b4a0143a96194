# SPDX-License-Identifier: Apache-2.0
"""Stores that lose reads, throttle writes, close idle connections and have a dead address. Times are on the idle
clock."""

import dataclasses
import pathlib

import pytest
from servers.habits import UNRELIABLE, HabitFront
from support.idle_clock import IDLE_CLOCK
from support.synchronous_epoch import CHECKPOINT_STEPS, Epoch, samples, store_with

pytestmark = [pytest.mark.nightly, pytest.mark.slow, pytest.mark.spread]


@pytest.mark.parametrize("kind", ["s3", "gcs", "azure"])
def test_no_habit_of_the_store_stalls_an_epoch(zc, work, kind):
    files = samples(2 * CHECKPOINT_STEPS)
    habits = dataclasses.replace(UNRELIABLE, throttled=0.4, lost=0.01)  # so that a short epoch meets each
    zc.use_idle_clock()
    del zc.daemon_env["ZCACHE_NO_RESEND"]
    with store_with(kind, f"{work}/store", files) as store, IDLE_CLOCK, \
            HabitFront(kind, store.server, work, habits, seed=1) as front:
        front.now = IDLE_CLOCK.now
        m = zc.mount(store.source, "--writable", env=front.env() | {"LD_PRELOAD": zc.preload("store_addresses")})
        epoch = Epoch(pathlib.Path(m.path), files, "run")
        epoch.now, epoch.sleep = IDLE_CLOCK.now, IDLE_CLOCK.wait
        seconds = epoch.run(seed=1)
        print(seconds, max(epoch.read_seconds), front.events, m.requests())
        assert max(epoch.read_seconds) < 3
        assert epoch.is_stored(store)
        assert all(front.events[habit] for habit in ("lost", "slow", "throttled", "closed"))
        assert m.status()["backend"]["reissued"] > 0
        assert m.requests()["gets"] <= 1.2 * len(files)
        zc.finish()
