# SPDX-License-Identifier: Apache-2.0
"""The idle clock counts time in timers and not time on a CPU, in the tests and in the processes that run on it."""

import os
import subprocess
import sys
import time

import pytest
from support.idle_clock import IDLE_CLOCK, LAG, IdleClock, Processes, no_timer_of
from support.zcache import wait_for

pytestmark = pytest.mark.in_default

COMPUTES = """
import time
began, end = time.monotonic(), time.time() + 1
while time.time() < end:
    pass
print((time.monotonic() - began) / (time.time() - end + 1))
"""


def test_computing_nearly_stops_the_clock(zc):
    with IDLE_CLOCK:
        rate = subprocess.check_output([sys.executable, "-c", COMPUTES],
                                       env=os.environ | IDLE_CLOCK.environment(zc.binary))
    assert 0 < float(rate) < 0.5


def test_a_sleep_does_not_end_early_on_a_clock_that_lags(zc):
    clock = IdleClock()
    clock.state[LAG] = 10 * 10**9
    sleeps = "import time; began = time.monotonic(); time.sleep(0.2); print(time.monotonic() - began)"
    slept = subprocess.check_output([sys.executable, "-c", sleeps], env=os.environ | clock.environment(zc.binary))
    assert float(slept) >= 0.19


@pytest.mark.parametrize("wait", ["poll().poll(200_000)", "epoll().poll(200)"])
def test_an_accelerated_clock_ends_a_long_wait_early(zc, wait):
    with IdleClock().accelerated(200) as clock:
        began = clock.now()
        subprocess.run([sys.executable, "-Sc", f"import select; select.{wait}"], timeout=120, check=True,
                       env=os.environ | clock.environment(zc.binary))
        assert clock.now() - began >= 200


def test_a_child_counts_before_it_has_its_environment():
    with subprocess.Popen(["/bin/sh", "-c", "echo; while :; do :; done"], env={}, stdout=subprocess.PIPE) as child:
        child.stdout.readline()
        idle = Processes().are_idle()
        child.kill()
    assert not idle


def test_a_timer_is_noticed():
    with pytest.raises(AssertionError, match="waited for a timer"), no_timer_of(0.5):
        time.sleep(4)


def test_a_wait_expires_on_an_idle_machine():
    looks = []
    with pytest.raises(AssertionError, match="did not happen"):
        wait_for(lambda: looks.append(None), 0.2)
    assert len(looks) < 200


@pytest.mark.sanitized
@pytest.mark.extended
@pytest.mark.in_gate
def test_a_daemon_under_a_sanitizer_is_on_the_idle_clock(zc, tmp_path):
    clock = IdleClock()
    m = zc.mount(f"file://{tmp_path}", env=clock.environment(zc.binary))
    before = m.status()["uptime_s"]
    clock.skip(86400)
    assert m.status()["uptime_s"] >= before + 86400


def test_a_daemon_that_loses_the_idle_clock_fails_its_test(zc, tmp_path, idle_clock):
    with pytest.raises(AssertionError, match="lacks the idle clock"):
        zc.mount(f"file://{tmp_path}", prefix=["env", "LD_PRELOAD="])
