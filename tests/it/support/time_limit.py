# SPDX-License-Identifier: Apache-2.0
"""A pytest plugin that enforces the limits of pytest-timeout with the guard, so that a hung mount cannot outlast them.

At its limit, a test loses every process of its worker, and fails with the stacks of its threads and the daemons' logs.
The shared servers are among these processes, so the next test sets up all fixtures again."""

import contextlib
import faulthandler
import re
import signal
import threading

import pytest
from pytest_timeout import get_env_settings
from support import machine
from support.zcache import Zcache

STACKS_LEAD_S = 1  # The stacks are dumped this long before the guard frees the threads.
LIMIT, EXPIRED, LOGS = pytest.StashKey[float](), pytest.StashKey[bool](), pytest.StashKey[str]()

_seconds = 0
_in_test = False


def start(seconds):
    """Lets the running test end in this many seconds from now, or never if it is 0."""
    global _seconds
    _seconds = seconds
    faulthandler.cancel_dump_traceback_later()
    if seconds:
        faulthandler.dump_traceback_later(seconds, file=machine.guard.report)  # needs no interpreter lock
    machine.guard.set_limit(seconds and seconds + STACKS_LEAD_S)


@contextlib.contextmanager
def suspended():
    """Exempts a block from the running test's limit, which starts again afterwards."""
    seconds = _seconds
    if seconds:
        start(0)
    try:
        yield
    finally:
        if seconds:
            start(seconds)


def _daemon_logs():
    return "".join(sorted({zc.log_tail() for zc in Zcache.instances}))


def _interrupt(item):
    if _in_test and machine.guard.has_report():
        item.stash[LOGS] = _daemon_logs()  # A teardown deletes them before its report is made.
        pytest.fail("interrupted at the time limit")


def pytest_timeout_set_timer(item, settings):
    if threading.current_thread() is threading.main_thread():
        signal.signal(signal.SIGURG, lambda *_: _interrupt(item))
    item.stash[LIMIT] = settings.timeout
    start(settings.timeout)
    return True


def pytest_timeout_cancel_timer():
    """pytest-timeout also calls this when a test has failed, whose teardown is the most likely one to hang."""
    return True


def pytest_runtest_logfinish():
    if _seconds:
        start(0)


def pytest_enter_pdb():
    start(0)


@contextlib.contextmanager
def _interruptible():
    global _in_test
    _in_test = True
    try:
        yield
    finally:
        _in_test = False


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_setup():
    with _interruptible():
        yield


pytest_runtest_call = pytest_runtest_setup


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_teardown(item):
    if LIMIT in item.stash:
        start(max(item.stash[LIMIT], get_env_settings(item.config).timeout or 0))
    with _interruptible():
        yield
        if EXPIRED in item.stash or machine.guard.has_report():
            with contextlib.suppress(Exception, pytest.fail.Exception):  # A fixture may miss its processes.
                item.session._setupstate.teardown_exact(None)


@pytest.hookimpl(hookwrapper=True, tryfirst=True)  # outermost, so that xfail cannot excuse a hang
def pytest_runtest_makereport(item):
    report = (yield).get_result()
    if machine.guard.has_report():
        item.stash[EXPIRED] = True
        stacks = re.sub(r".*/(_pytest|pluggy|xdist|execnet)/.*\n", "", machine.guard.take_report())
        logs = _daemon_logs() or item.stash.get(LOGS, "")
        headline = f"the test has exceeded its time limit of {_seconds:g} s"
        report.longrepr = f"{headline}\n{stacks}{logs}\n{report.longreprtext}"
        report.outcome = "failed"
        vars(report).pop("wasxfail", None)
    elif EXPIRED in item.stash and report.failed:
        report.longrepr = f"its teardown misses the killed processes\n{report.longreprtext}"
