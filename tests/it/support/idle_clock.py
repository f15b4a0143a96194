# SPDX-License-Identifier: Apache-2.0
"""The idle clock, which nearly stops while a process of this test run computes or waits for a CPU or the disk.

It measures time spent in timers and timeouts, which is the same on a fast and on a slow machine. Tests of timeouts read
it instead of the real clock. Daemons that are started with environment() run on it, so that a slow machine does not
make their timeouts expire. tests/helpers/idle_clock.h defines the shared state."""

import collections
import contextlib
import mmap
import os
import threading
import time

from support.libc import memfd_create
from support.paths import helper_library

TICK_S = 0.01
IDLE_STEP_NS = 20_000_000
BUSY_STEP_NS = 1_000_000  # so that a thread that polls for a timer sees it expire
FAST_SPEED = 4
NO_LIMIT = 2**63 - 1
LAG, LIMIT = 0, 1
NEVER_IDLE = (b"java", b"ceph-", b"radosgw", b"qemu-")  # These servers have hundreds of periodic timers.


def _read(path, size):
    try:
        fd = os.open(path, os.O_RDONLY)
        try:
            return os.read(fd, size)
        finally:
            os.close(fd)
    except OSError:
        return b""  # The process has exited, or belongs to another user.


def _has_thread_in(pid, states):
    try:
        threads = set(os.listdir(f"/proc/{pid}/task")) - {str(threading.get_native_id())}
    except OSError:
        return False
    return any(_read(f"/proc/{pid}/task/{thread}/stat", 64).rpartition(b") ")[2][:1] in states for thread in threads)


class Processes:
    """This process, its descendants, and all that inherited its value of TEST_RUN."""

    def __init__(self):
        self.mark = f"TEST_RUN={os.environ.get('TEST_RUN')}\0".encode()
        self.known, self.expires = {}, 0
        self.foreign = collections.Counter()  # pid -> how often it was found not to belong

    def _belongs(self, pid):
        if pid not in self.known:
            self.known[pid] = False  # ends the recursion if pids were reused
            name, _, fields = _read(f"/proc/{pid}/stat", 128).partition(b"(")[2].rpartition(b") ")
            if fields and not name.startswith(NEVER_IDLE):
                # A child has the variable only once its exec has finished.
                parent = fields.split()[1].decode()
                self.known[pid] = (int(parent) == os.getpid() or self._belongs(parent) or
                                   self.mark in _read(f"/proc/{pid}/environ", 1 << 16))
        return self.known[pid]

    def are_idle(self):
        # The test's own threads are also in state D while they wait for a mount.
        if _has_thread_in("self", [b"R"]):
            return False
        pids = list(filter(str.isdecimal, os.listdir("/proc")))
        if time.monotonic() > self.expires:
            self._forget_changeable(pids)
        return not any(_has_thread_in(pid, [b"R", b"D"]) for pid in reversed(pids) if self._belongs(pid))

    def _forget_changeable(self, pids):
        """exec changes the name and hides the environment for a moment, and pids are reused."""
        self.foreign = collections.Counter({pid: self.foreign[pid] + 1 for pid in pids if self.known.get(pid) is False})
        self.known = {pid: False for pid, times in self.foreign.items() if times > 1}
        self.expires = time.monotonic() + 1


class IdleClock:
    """Follows the real clock, except inside a `with` block. Blocks may nest, also in different threads."""

    def __init__(self):
        self.fd = memfd_create("idle-clock")
        os.ftruncate(self.fd, 16)
        self.state = memoryview(mmap.mmap(self.fd, 16)).cast("q")
        self.state[LIMIT] = NO_LIMIT
        self.lock, self.users, self.ticker = threading.Lock(), 0, None
        self.busy_step_ns, self.speed = BUSY_STEP_NS, 1

    def environment(self, binary):
        """Returns the variables that put a zcache on this clock."""
        return {"LD_PRELOAD": helper_library(binary, "idle_clock"), "IDLE_CLOCK": f"/proc/{os.getpid()}/fd/{self.fd}",
                "IDLE_CLOCK_SPEED": str(self.speed)}

    def now(self):
        return min(self.state[LIMIT], time.monotonic_ns() * self.speed - self.state[LAG]) / 1e9

    def skip(self, seconds):
        """Moves the clock forward. Call it outside `with` blocks."""
        self.state[LAG] -= seconds * 10**9

    def wait(self, seconds):
        end = self.now() + seconds
        while (left := end - self.now()) > 0:
            time.sleep(max(left / self.speed, TICK_S))

    @contextlib.contextmanager
    def accelerated(self, speed=FAST_SPEED):
        """Lets idle time pass faster than real time. The processes on this clock must start and end in the block."""
        self._set_speed(speed)
        try:
            with self:
                yield self
        finally:
            self._set_speed(1)

    def _set_speed(self, speed):
        self.speed, self.state[LAG] = speed, time.monotonic_ns() * (speed - 1)

    def _allow(self, step_ns):
        real = time.monotonic_ns() * self.speed
        now = min(self.state[LIMIT], real - self.state[LAG])
        self.state[LAG] = real - now
        self.state[LIMIT] = min(now + step_ns, NO_LIMIT)

    def _tick(self):
        processes = Processes()
        while self.users:
            self._allow(IDLE_STEP_NS * self.speed if processes.are_idle() else self.busy_step_ns)
            time.sleep(TICK_S)

    def __enter__(self):
        with self.lock:
            self.users += 1
            if self.users == 1:
                self._allow(self.busy_step_ns)
                self.ticker = threading.Thread(target=self._tick, daemon=True)
                self.ticker.start()
        return self

    def __exit__(self, *_):
        with self.lock:
            self.users -= 1
            if self.users == 0:
                self.ticker.join()
                self._allow(NO_LIMIT)


IDLE_CLOCK = IdleClock()


def let_timers_run(seconds):
    """Gives something that must not happen its chance: waits until all processes have been idle for this time."""
    with IDLE_CLOCK:
        IDLE_CLOCK.wait(seconds)


@contextlib.contextmanager
def no_timer_of(seconds):
    """Fails if the block waits for timers and timeouts that add up to this time or more."""
    with IDLE_CLOCK:
        began = IDLE_CLOCK.now()
        yield
        idle = IDLE_CLOCK.now() - began
    assert idle < seconds, f"all processes were idle for {idle:.1f} s, so the operation waited for a timer"
