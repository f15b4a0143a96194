# SPDX-License-Identifier: Apache-2.0
"""Threads that open, list and look up names while a separate mount saves, with responses that overtake each other."""

import collections
import contextlib
import os
import random
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from servers.filterproxy import FilterProxy
from support.zcache import wait_for

SAVES, THREADS_PER_CHECK, MAX_DELAY_S = 12, 2, 0.02


def scan_and_open(directory, step):
    with os.scandir(directory) as entries:
        return all(int(Path(entry).read_text()) >= step for entry in entries if entry.name == "weights")


# name -> whether the directory shows the save of this step, or a later one
CHECKS = {
    "open": lambda directory, step: int((directory / "weights").read_text()) >= step,
    "list": lambda directory, step: str(step) in os.listdir(directory),
    "stat": lambda directory, step: (directory / str(step)).exists(),
    "scan_and_open": scan_and_open,
}


class Run:
    def __init__(self, writer, reader):
        self.writer, self.reader = writer, reader
        self.saved, self.stopped = 0, threading.Event()
        self.checked = {}  # thread -> the step that its last finished call had to see

    def save(self, step):
        for name in "weights", str(step):
            (self.writer / name).write_text(str(step))
        self.saved = step

    def watch(self, check, number):
        faults = collections.Counter()
        while not self.stopped.is_set():
            step = self.saved
            try:
                faults[check, "outdated"] += not CHECKS[check](self.reader, step)
            except OSError as error:
                faults[check, error.strerror] += 1
            self.checked[check, number] = step
        return faults

    def await_checks(self):
        """A call then overlaps at most one replacement, for which the kernel's one retry suffices."""
        wait_for(lambda: list(self.checked.values()) == [self.saved] * len(CHECKS) * THREADS_PER_CHECK, step=0.002)


def stale_calls(zc, server, bucket, seed, with_scanner):
    """Returns {(check, "outdated" or an error): count}."""
    rng = random.Random(seed)
    with FilterProxy(server) as proxy, contextlib.ExitStack() as stack:
        stack.callback(zc.finish)
        proxy.on_response = lambda request, status: time.sleep(rng.uniform(0, MAX_DELAY_S))
        run = Run(*(Path(zc.mount(f"s3://{bucket}", "--writable", server=each)) for each in (server, proxy)))
        run.save(0)
        if with_scanner:
            next(stack.enter_context(os.scandir(run.reader)))
        pool = stack.enter_context(ThreadPoolExecutor(len(CHECKS) * THREADS_PER_CHECK))
        stack.callback(run.stopped.set)
        watchers = [pool.submit(run.watch, check, number) for check in CHECKS for number in range(THREADS_PER_CHECK)]
        for step in range(1, SAVES + 1):
            run.save(step)
            run.await_checks()
        run.stopped.set()
        return dict(sum((watcher.result() for watcher in watchers), collections.Counter()))
