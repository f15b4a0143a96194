# SPDX-License-Identifier: Apache-2.0
"""The guard, which ends the processes that a test runner has started: at a test's time limit, and with the runner.

It is a process of its own, because a runner that waits for a hung mount cannot help itself. No signal ends a call that
the daemon has read, and a page fault in a mapping also keeps Python's interpreter lock.

    guard.py RUNNER-PID VARIABLE=VALUE [--network]

The runner's processes are its later descendants and those with the variable in their environment. With --network, the
guard is in the runner's own network namespace, where it also finds daemons with an empty environment.

Each line on standard input sets the limit to a number of seconds from then, or removes it with 0. At the limit, the
guard lists the processes in the file that is its standard output. It locks that file until they have ended."""

import contextlib
import ctypes
import fcntl
import os
import select
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

# A test that outlasts its limit is interrupted again in these intervals, and finally loses its runner.
REPEAT_S, REPEATS = 20, 3
# conda-forge's Python lacks these system calls. Their numbers are the same on all architectures.
PIDFD_SEND_SIGNAL, PIDFD_OPEN = 424, 434
LIBC = ctypes.CDLL(None, use_errno=True)


class Guard:
    """The runner's connection to its guard."""

    def __init__(self, owns_network):
        """Call it before the runner gets its mount namespace, whose mounts the guard would keep. The guard's
        environment is empty, so that no guard ends another one."""
        os.environ["TEST_RUN"] = f"{os.getpid()}-{time.time_ns()}"
        self.report = tempfile.TemporaryFile(buffering=0)
        reader, self.limits = os.pipe()
        subprocess.run([sys.executable, "-IS", __file__, str(os.getpid()), f"TEST_RUN={os.environ['TEST_RUN']}",
                        *["--network"] * owns_network], env={}, start_new_session=True, stdin=reader,
                       stdout=self.report, check=True)
        os.close(reader)

    def set_limit(self, seconds):
        os.write(self.limits, b"%f\n" % seconds)

    def has_report(self):
        """Waits if the guard is ending processes."""
        with locked(self.report):
            return os.fstat(self.report.fileno()).st_size > 0

    def take_report(self):
        with locked(self.report):
            self.report.seek(0)
            text = self.report.read()
            self.report.seek(0)
            self.report.truncate()
        return text.decode(errors="replace")


@contextlib.contextmanager
def locked(file):
    fcntl.lockf(file, fcntl.LOCK_EX)
    try:
        yield
    finally:
        fcntl.lockf(file, fcntl.LOCK_UN)


def _read(pid, name):
    try:
        return Path(f"/proc/{pid}/{name}").read_bytes()
    except OSError:
        return b""  # The process has ended, or belongs to another user.


def _network_of(pid):
    with contextlib.suppress(OSError):
        return os.readlink(f"/proc/{pid}/ns/net")


def _parents():
    """Returns the parent of each process."""
    fields = {int(pid): _read(pid, "stat").rpartition(b") ")[2].split()
              for pid in filter(str.isdecimal, os.listdir("/proc"))}
    return {pid: int(values[1]) for pid, values in fields.items() if values}


def _describe(pid):
    name, _, fields = _read(pid, "stat").partition(b" (")[2].rpartition(b") ")
    return f"{pid} {name.decode(errors='replace')}: state {fields[:1].decode()}, in {_read(pid, 'wchan').decode()}"


class Processes:
    """The processes of a runner, without the runner itself."""

    def __init__(self, runner, mark, network):
        self.runner, self.mark, self.network = runner, mark, network
        self.pidfd = LIBC.syscall(PIDFD_OPEN, runner, 0)
        if self.pidfd < 0:
            raise OSError(ctypes.get_errno(), f"cannot watch the runner {runner}")
        # The runner may have inherited children, such as the `tee` of a shell's process substitution.
        self.spared = {runner, *(pid for pid, parent in _parents().items() if parent == runner and pid != os.getpid())}

    def _kill(self, belongs, ended):
        parents = _parents()
        spared = self.spared | {os.getpid()}
        found = {pid for pid in parents.keys() - spared if belongs(pid, parents[pid])}
        while children := {pid for pid, parent in parents.items() if parent in found} - found - spared:
            found |= children
        ended.update({pid: _describe(pid) for pid in sorted(found - ended.keys())})
        for pid in found:
            with contextlib.suppress(OSError):
                os.kill(pid, signal.SIGKILL)

    def _is_near(self, pid, parent):
        is_child = parent == self.runner and not select.select([self.pidfd], [], [], 0)[0]
        return is_child or (self.network and _network_of(pid) == self.network)

    def _is_marked(self, pid, _):
        return self.mark in _read(pid, "environ").split(b"\0")

    def end(self, rounds):
        """Kills them, and returns their descriptions. It looks again, since they may be starting others."""
        ended = {}
        for _ in range(rounds):
            self._kill(self._is_near, ended)  # first, as a page fault in a hung mount can block reading an environment
            self._kill(self._is_marked, ended)
            time.sleep(0.1)
        return list(ended.values())

    def signal_runner(self, number):
        LIBC.syscall(PIDFD_SEND_SIGNAL, self.pidfd, number, None, 0)  # fails if the runner has exited


def expire(processes, is_final):
    with locked(sys.stdout):
        processes.signal_runner(signal.SIGURG)  # ignored by a runner that has no handler
        print("\nThese processes were killed:", *processes.end(rounds=5) or ["none"], sep="\n    ", flush=True)
        if is_final:
            print("\nA test has outlasted its time limit and cannot be interrupted, so its runner is killed.",
                  os.pread(sys.stdout.fileno(), 1 << 20, 0).decode(errors="replace"), sep="\n", file=sys.stderr)
            processes.signal_runner(signal.SIGKILL)


def watch(processes):
    """Returns when the runner has ended, or has been killed."""
    seconds, expiries = None, 0
    while expiries <= REPEATS:
        ready = select.select([processes.pidfd, sys.stdin], [], [], seconds)[0]
        if not ready:
            seconds, expiries = REPEAT_S, expiries + 1
            expire(processes, is_final=expiries > REPEATS)
        elif processes.pidfd not in ready and (limits := os.read(sys.stdin.fileno(), 1 << 16).split()):
            seconds, expiries = float(limits[-1]) or None, 0
        else:
            return


def main():
    processes = Processes(int(sys.argv[1]), sys.argv[2].encode(), "--network" in sys.argv and _network_of("self"))
    if os.fork():
        os._exit(0)
    try:
        watch(processes)
    finally:
        os.dup2(sys.stdin.fileno(), sys.stderr.fileno())  # A reader of the runner's output would wait for this copy.
        processes.end(rounds=20)


if __name__ == "__main__":
    main()
