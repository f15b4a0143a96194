# SPDX-License-Identifier: Apache-2.0
# ruff: noqa: F811 (parameters name imported fixtures)
"""A killed caller is released, and its sealed data uploaded, even if the daemon changes during its wait."""

import concurrent.futures
import contextlib
import os
import signal
from pathlib import Path

import pytest
from support.idle_clock import let_timers_run
from support.keeper import keeper, kill  # noqa: F401
from support.outage import CALLS, LOGS, NEW, OLD, outage  # noqa: F401
from support.upgrade import at_word, gone, upgrade
from support.zcache import wait_for

pytestmark = pytest.mark.waits


@contextlib.contextmanager
def live_upgrade(outage):
    """Starts a handover, and completes it after the block. Yields a function that tells if no daemon serves."""
    zc, m = outage.zc, outage.mount
    paused = Path(zc.work, "paused")
    program = at_word(zc, zc.work, "restored", f"touch {paused}; until [ -s {paused} ]; do sleep 0.1; done")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        command = pool.submit(zc.ok, "upgrade", "--timeout", "120s", "--program", program, m.path)
        try:
            yield paused.exists
        finally:
            paused.write_text("continue")
        command.result()
    gone(m.pid)
    m.pid = m.status()["pid"]


@contextlib.contextmanager
def restart(outage):
    """Like live_upgrade, through the keeper."""
    m = outage.mount
    os.kill(m.pid, signal.SIGTERM)
    m.over = True
    yield lambda: not m.daemon_is_alive()
    if m.process:
        m.process.wait(120)
    outage.start_daemon()


@pytest.mark.parametrize(("handover", "invisible"), [
    pytest.param(live_upgrade, False, id="upgrade"),
    pytest.param(restart, True, id="keeper-pidns", marks=pytest.mark.needs("root")),
    pytest.param(restart, False, id="keeper", marks=pytest.mark.full)])
def test_callers_killed_around_a_handover_exit_and_keep_their_saves(keeper, outage, zc, handover, invisible):
    """While the handover waits for one upload it starts no other, so the next daemon inherits the waiting calls.

    On a very slow machine the calls can miss that phase, and then simply succeed."""
    if handover is restart:
        keeper("10m")
    zc.pid_namespace = invisible
    rows = [(when, call) for when in ("before", "during", "after", "never") for call in ("close", "fsync")]
    # If all objects were equal, but not from the same second, the first daemon would distrust their ETag.
    outage.start({"other": b"other"} | {f"{directory}/f": OLD for directory in ("first", "idle", *map("/".join, rows))})
    jobs = {row: outage.job("/".join(row), *CALLS[row[1]][:2]) for row in rows}
    first = outage.job("first", *CALLS["close"][:2])
    idle = outage.job("idle", CALLS["exit"][0] + "; written('f')", "")

    def kill_jobs(when):
        for call in "close", "fsync":
            jobs[when, call].kill()

    outage.proxy.fault("held", match=f"PUT /{outage.bucket}/first/")
    outage.call(first)
    with handover(outage) as is_between_daemons:
        let_timers_run(1)
        outage.call(*jobs.values())
        kill_jobs("before")
        outage.proxy.clear()
        wait_for(is_between_daemons)
        outage.proxy.fault("held", match="PUT")
        kill_jobs("during")
        idle.kill()
    kill_jobs("after")
    living = [first, jobs.pop(("never", "close")), jobs.pop(("never", "fsync"))]
    assert outage.survivors({**jobs, "idle": idle}) == []
    outage.proxy.clear()
    assert [job.wait(120) for job in living] == [0, 0, 0]
    if not invisible:
        outage.drop_quarantined()
    assert outage.mount.umount().returncode == 0
    assert {row: outage.stored("/".join([*row, "f"])) for row in rows} == dict.fromkeys(rows, NEW)
    assert {name: outage.stored(f"idle/{name}") for name in LOGS} == LOGS
    assert outage.stored("idle/f") == (NEW if invisible else OLD)


@pytest.mark.full
@pytest.mark.parametrize("call", ["close", "rename", "lookup"])
def test_an_upgrade_waits_for_the_operation_of_a_killed_caller(outage, zc, call):
    outage.start({"d/f": OLD, "d/cold/f": OLD})
    job = outage.job("d", *CALLS[call][:2])
    # A copy that the store holds may still take effect, so only a rejected one releases the caller of a rename.
    outage.proxy.fault("slowdown" if call == "rename" else "held", match="cold" if call == "lookup" else "PUT")
    outage.call(job)
    job.kill()
    job.wait(120)
    zc.fails("upgrade", "--timeout", "10s", "--program", zc.binary, outage.mount, words="try again later")
    outage.proxy.clear()
    upgrade(outage.mount)
    expected = {name: data for name, data in {"f": OLD, **CALLS[call][2]}.items() if data}
    assert {path.name: path.read_bytes() for path in Path(outage.mount, "d").glob("?")} == expected
    assert {name: outage.stored(f"d/{name}") for name in expected} == expected


@pytest.mark.full
@pytest.mark.needs("root")
@pytest.mark.parametrize("invisible", [False, True], ids=["host", "pidns"])
def test_kills_after_a_crash_of_the_daemon(keeper, outage, zc, invisible):
    """The kernel resends the waiting requests to the next daemon, for which the store stalls too."""
    keeper("10m")
    zc.pid_namespace = invisible
    jobs = outage.table("slowdown", ["stalled"])
    kill(outage.mount)
    for job in outage.jobs:
        job.kill()
    outage.proxy.clear()
    outage.proxy.fault("slowdown", match="stalled")
    outage.start_daemon()
    assert outage.survivors({**jobs, "filler": outage.filler}) == []
    outage.proxy.clear()
    outage.drop_quarantined()
    assert outage.stored("stalled/write/f") == OLD
