# SPDX-License-Identifier: Apache-2.0
"""An idle clock for a hundred concurrent cases, which ticks in their event loop.

The common idle clock would run at a tenth of its speed here, because some daemon thread always polls, and because a
killed process waits for FUSE in state D. This clock takes a step once each busy thread has been seen idle."""

import asyncio
import contextlib
import os
import time

from support.idle_clock import NO_LIMIT, IdleClock, _read

STEP_S = 0.1
LONGEST_STEP_S = 2  # of real time, so that a thread that polls for a timer sees it expire
POLL_S = 0.02


def _threads(pid):
    try:
        return [f"/proc/{pid}/task/{thread}" for thread in os.listdir(f"/proc/{pid}/task")]
    except OSError:
        return []


def _state(thread):
    return _read(thread + "/stat", 64).rpartition(b") ")[2][:1]


def _computes(pid):
    """Returns whether the process or one of its descendants is runnable."""
    return any(_state(thread) == b"R" or any(map(_computes, map(int, _read(thread + "/children", 4096).split())))
               for thread in _threads(pid))


class Clock(IdleClock):
    def __init__(self):
        super().__init__()
        self.jobs = set()  # process IDs
        self.requests = 0  # that the server is working on
        self.active_at = 0
        self.stepped = asyncio.Event()

    def note_activity(self):
        self.active_at = self.now()

    @contextlib.contextmanager
    def request(self):
        self.requests += 1
        try:
            yield
        finally:
            self.requests -= 1
            self.note_activity()

    async def _settle(self, daemons):
        deadline = time.monotonic() + LONGEST_STEP_S
        busy = [thread for pid in daemons for thread in _threads(pid)]
        while time.monotonic() < deadline:
            if not self.requests:
                busy = [thread for thread in busy if _state(thread) in (b"R", b"D")]
                if not busy and not any(map(_computes, self.jobs)):
                    return
            await asyncio.sleep(POLL_S)

    async def tick(self, daemons):
        """Drives the clock until it is cancelled."""
        try:
            while True:
                self._allow(int(STEP_S * 1e9))
                await asyncio.sleep(STEP_S)
                if self.now() - self.active_at < 1:  # later, every case only waits for a timer
                    await self._settle(daemons)
                self.stepped.set()
                self.stepped.clear()
        finally:
            self._allow(NO_LIMIT)

    async def sleep(self, seconds):
        deadline = self.now() + seconds
        while self.now() < deadline:
            await self.stepped.wait()
