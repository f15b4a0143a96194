# SPDX-License-Identifier: Apache-2.0
"""A daemon in the background has no terminal, so its log must show that it has crashed."""

import ctypes
import os
import resource
import signal
from pathlib import Path

import pytest
from servers.oddstore import OddStore
from support.zcache import alive, wait_for


def crash(m, number, thread=None):
    resource.prlimit(m.pid, resource.RLIMIT_CORE, (0, 0))
    m.over = True
    assert ctypes.CDLL(None).tgkill(m.pid, thread or m.pid, number) == 0
    wait_for(lambda: not alive(m.pid))


@pytest.fixture(autouse=True)
def no_sanitizer_handlers(zc):
    for name in "ASAN_OPTIONS", "TSAN_OPTIONS", "UBSAN_OPTIONS":
        zc.env[name] += ":handle_segv=0:handle_sigbus=0:handle_abort=0"


@pytest.mark.parametrize("name", ["SIGABRT", "SIGSEGV", "SIGBUS"])
def test_a_crash_is_logged(zc, name):
    with OddStore({"a": b"a"}) as store:
        m = zc.mount("s3://bucket", server=store)
        loop = next(task for task in Path(f"/proc/{m.pid}/task").iterdir() if "net" in (task / "comm").read_text())
        crash(m, signal.Signals[name], None if name == "SIGABRT" else int(loop.name))
    assert f"fatal error: the daemon has crashed with {name}" in zc.log_tail()


def test_the_log_file_receives_stderr_also_after_a_rotation(zc):
    """The C library prints a failed assertion there."""
    with OddStore({"a": b"a"}) as store:
        m = zc.mount("s3://bucket", server=store)
        [log], stderr = Path(zc.logs).iterdir(), f"/proc/{m.pid}/fd/2"
        assert log.samefile(stderr)
        log.rename(f"{log}.1")
        os.kill(m.pid, signal.SIGHUP)
        wait_for(lambda: log.exists() and log.samefile(stderr))
