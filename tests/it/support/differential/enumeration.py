# SPDX-License-Identifier: Apache-2.0
"""The fault enumeration: each small program runs once for each of its requests to the store, with a fault that starts
at that request, and in a full cache.

    refusal   The store denies all further requests with that method.
    denial    The store denies all further requests with that method and key.
    outage    The store fails all requests until the program's step has ended.
    blackout  The store fails all further requests.
    cache     The store works, but another file leaves only so many KiB of the cache.

In a pair, a different fault of the store starts at one of the later requests that the first fault lets pass.

Each run has its own mount. After the job, the user follows zcache's advice on lost changes, and unmounts. If that
leaves staged files, the user follows the advice on them too. The checks hold whichever calls fail, so a timeout on a
slow machine is merely another fault."""

import asyncio
import collections
import contextlib
import functools
import json
import os
import pathlib
import re
import shlex
import shutil
import subprocess
import tempfile
import threading
import uuid
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

from support.advice import advised_commands
from support.data import MIB
from support.idle_clock import IdleClock
from support.paths import ROOT
from support.zcache import HANG_S

from .cases import MODES
from .clock import Clock
from .reference import JOBS
from .small_programs import DATA_BYTES, MARKER_BYTES, SMALL_PROGRAMS, database
from .store import Bucket, Proxy
from .trees import DIRECTORY, matches, read_tree, write_tree

OUTAGES = ["outage", "blackout"]
STORE_FAULTS = ["refusal", "denial", *OUTAGES]
FREE_KIB = [0, 64, 600, 4096]  # no file fits; no write does; a journal does; the end of a large file does
FULL_CACHE_BYTES = 12 * MIB
RUNS_AT_ONCE = 8  # most of them wait for a timeout
SHORT_TIMEOUTS = ["--read-timeout", "1s", "--write-timeout", "1s"]
PRELUDE = f'careless() {{ python3 -IS {JOBS}/careless.py "$@"; }}; cd "$1"; '


class FaultCase(NamedTuple):
    mode: str
    program: str
    fault: str = "none"
    number: int = 0  # of the request, or the free KiB of the cache
    second: str = ""  # the other fault of a pair
    later: int = 0  # the number of its request, among those that the first fault has let pass since its start

    def __str__(self):
        return "-".join(map(str, self if self.second else self[:4]))


class FaultyBucket(Bucket):
    """Counts the requests from `arm` on, and injects the case's faults."""

    def __init__(self, root, tree, case):
        super().__init__(root, tree, "fast", "")
        self.count, self.armed = 0, False  # the count omits the requests that an earlier fault rejects
        first = case.number if case.fault in STORE_FAULTS else 0
        self.starts = {first: case.fault, first + case.later: case.second or case.fault}
        self.faults = {}  # the active ones, with the method and the key that started them
        self.rejected = collections.defaultdict(set)  # key -> the kinds of rejections of its requests
        self.has_space = True  # for more than markers
        self.removed = False  # the proxy may still have requests of the daemons that have exited

    def repair(self):
        self.armed, self.faults = False, {}

    def _fault(self, method, key):
        faults = dict(self.faults)  # the job's thread ends them
        if any(name in faults for name in OUTAGES):
            return "failing"
        if faults.get("denial") == (method, key) or faults.get("refusal", [None])[0] == method:
            return "denied"
        return None

    def rejection(self, method, key, body):
        if self.removed:
            return "denied"
        if self.armed and not self._fault(method, key):
            self.count += 1
            if self.count in self.starts:
                self.faults[self.starts[self.count]] = method, key
        if not (kind := self._fault(method, key)):
            return "quota" if not self.has_space and len(body) > MARKER_BYTES else None
        self.rejected[key].add(kind)
        return kind


def files_of(tree):
    """An object store has a directory only while it has a key below it."""
    return {path: content for path, content in tree.items() if content != DIRECTORY}


def differing(tree, other):
    return sorted(path for path in {*tree, *other} if tree.get(path) != other.get(path))


class FaultRun:
    """One case and its `faults`, which are the violations of the checks."""

    def __init__(self, lab, case):
        self.lab, self.case, self.program = lab, case, SMALL_PROGRAMS[case.program]
        self.expected = lab.local_result(case.program)
        self.directory = pathlib.Path(tempfile.mkdtemp(prefix=f"{case}-", dir=lab.zc.work))
        self.point, self.cache = self.directory / "mount", self.directory / "cache"
        self.point.mkdir()
        self.cache.mkdir()
        self.bucket = FaultyBucket(pathlib.Path(lab.server.data, f"faults-{uuid.uuid4().hex[:12]}"),
                                   self.program.initial(), case)
        lab.proxy.buckets[self.bucket.root.name] = self.bucket
        self.trace, self.faults = self.bucket.trace, []
        self.succeeded = False  # the job and its unmount
        self.job_states = 0  # the number of the store's states at the end of the job
        self.saw_refusal = False  # a program of the job has reported one
        self.given_up = set()  # the paths of the lost changes that the user has given up

    def __str__(self):
        return "\n    ".join([f"{self.case}: {self.faults}", *self.trace])

    def _zcache(self, *arguments, env=None):
        result = self.lab.zc.run(*arguments, env=self.lab.env | (env or {}))
        self.trace.append(f"zcache {arguments[0]} {arguments[1]}: {result.returncode} {result.stderr.strip()}")
        return result

    def _mount(self, *options, env=None):
        size = FULL_CACHE_BYTES if self.case.fault == "cache" else 256 * MIB
        result = self._zcache("mount", "--writable", *MODES[self.case.mode], *options, "--network-threads", "1",
                              "--cache-dir", self.cache, "--cache-size", size, "--log-directory", self.lab.zc.logs,
                              f"s3://{self.bucket.root.name}", self.point, env=env)
        assert result.returncode == 0, str(self)

    def _mount_with_short_timeouts(self):
        """The daemon's clock nearly stands still while it starts, or a slow machine would fail the mount."""
        clock = IdleClock()
        with clock:
            self._mount(*SHORT_TIMEOUTS, env=clock.environment(self.lab.built_binary))
        os.close(clock.fd)

    @contextlib.contextmanager
    def _full_cache(self):
        """A deleted file takes space, and is never uploaded."""
        with open(self.point / "filler", "wb", buffering=0) as filler:
            os.unlink(filler.name)
            for piece in MIB, 4096:
                with contextlib.suppress(OSError):
                    while filler.write(bytes(piece)):
                        pass
            filler.truncate(filler.tell() - self.case.number * 1024)
            try:
                yield
            finally:
                with contextlib.suppress(OSError):
                    filler.close()

    def _run_job(self):
        self.bucket.armed = True
        for step in self.program.steps():
            result = self.lab.execute(step, self.point)
            self.trace.append(f"{step}: {result.returncode} {result.stderr.strip()}")
            self.saw_refusal |= "Permission denied" in result.stderr
            self.bucket.faults.pop("outage", None)
            if result.returncode:
                return False
        return True

    def _stored(self):
        return files_of(self.bucket.states[-1])

    def _check_result(self, when):
        if self.program.limit and re.search(self.program.limit, "\n".join(self.trace)):
            return
        if paths := [path for path in differing(self._stored(), self.expected) if path not in self.given_up]:
            self.faults.append(f"{when}, but the store differs in {paths}")

    def _passes_refusal(self, path):
        """Returns whether only an outage has failed the file, beside a refusal that the job has seen."""
        return self.case.mode == "default" and self.saw_refusal and self.bucket.rejected[path] == {"failing"}

    def _check_markers(self):
        program, states = self.program, self.bucket.states
        # Without the outage, such a marker would have been stored during the job.
        is_excused = self._passes_refusal(program.marker)
        marked = [version for version in (states[0], self.expected) if program.marker in version]
        for number, state in enumerate(states):
            for version in marked:
                data = {path: content for path, content in version.items() if matches(path, program.data)}
                if state.get(program.marker) == version[program.marker] and not data.items() <= state.items():
                    if not (program.marks_blindly and (number < self.job_states or is_excused)):
                        self.faults.append(f"state {number} has {program.marker} without its data")
                    return

    def _staging_directory(self):
        return next((record.parent for record in self.cache.glob("*.staged/*.rec")), None)

    def _check_next_job(self):
        """A rejected empty file has nothing that a later job could upload, and a handled refusal strands no file."""
        [left] = json.loads(self._zcache("staged", "list", "--json", self._staging_directory()).stdout)["unmounted"]
        is_rejected = self.case.fault in ("refusal", "denial") and not self.case.second
        if is_rejected and not any(file["size"] for file in left["files"]):
            self.faults.append("a rejected empty file is left to the next job")
        for file in left["files"]:
            obstacle = re.search(r"must follow (\S+),", file.get("error", ""))
            if obstacle and self.bucket.rejected[obstacle[1]] == {"denied"} and self._passes_refusal(file["path"]):
                self.faults.append(f"{file['path']} is stranded behind a refusal that the job has seen")

    def _lost_changes(self):
        """Returns the paths of the lost writes and of the lost deletions, and whether any file is staged."""
        listing = json.loads(self._zcache("staged", "list", "--json", self.point).stdout)
        writes, deletions = ({entry["path"] for entry in listing.get(kind, [])}
                             for kind in ("lost_writes", "undone_deletions"))
        return writes, deletions, bool(listing["files"])

    def _settle_lost_changes(self, job_succeeded):
        """Checks that the listed changes are lost, and follows the advice. Half of the cases repeat the deletions."""
        writes, deletions, has_staged_files = self._lost_changes()
        if not writes and not deletions:
            return
        stored = self._stored()
        intact = {path for path in writes if job_succeeded and stored.get(path) == self.expected.get(path)}
        if paths := intact | (deletions - set(stored)):
            self.faults.append(f"false alarm: no change of {sorted(paths)} is lost")
        advice = self._zcache("staged", "list", self.point).stderr
        if "run 'zcache refresh'" in advice and not (writes or has_staged_files or self.case.number % 2):
            self.bucket.repair()
            self._zcache("refresh", self.point)
            self.lab.execute(f"rm {shlex.join(deletions)}", self.point)
        elif commands := list(advised_commands(advice.partition("zcache: warning:")[2], self.directory)):
            for command in commands:
                self._zcache(*command)
            self.given_up = writes | deletions
        else:
            self.faults.append("the advice has no command")
        remaining_writes, remaining_deletions, _ = self._lost_changes()
        if paths := (writes & remaining_writes) | (deletions & remaining_deletions):
            self.faults.append(f"the advice does not end the reports of {sorted(paths)}")

    def _follow_advice(self, place):
        """Returns whether all advised commands were successful uploads."""
        listing = self._zcache("staged", "list", place)
        commands = list(advised_commands(listing.stdout + listing.stderr, self.directory))
        statuses = [self._zcache(*command).returncode for command in commands]
        return not any(statuses) and all(command[1] == "retry" for command in commands)

    def _recover_without_space(self):
        """Tries each way to upload the staged files while the store accepts only their markers."""
        self.bucket.has_space = False
        self._mount()
        self._follow_advice(self.point)
        self._zcache("umount", self.point)
        if directory := self._staging_directory():
            self._follow_advice(directory)
        self.bucket.has_space = True

    def _recover(self, owes_only_staged_files):
        self._check_next_job()
        if self.program.marker:
            self._recover_without_space()
        uploaded = True
        if self.case.number % 2 and (directory := self._staging_directory()):  # as the unmount advises
            uploaded = self._follow_advice(directory)
        self._mount()
        uploaded &= self._follow_advice(self.point)
        unmount = self._zcache("umount", self.point)
        if any(f"/{path} already exists" in unmount.stderr for path in self.given_up):
            # A resumed upload has met the object of a lost deletion, and only the user can choose between them.
            self._follow_advice(self._staging_directory())
            if self._staging_directory():
                self.faults.append("a conflict remains after the advised commands")
        elif unmount.returncode:
            self.faults.append("the unmount fails after the advised commands")
        elif owes_only_staged_files and uploaded:
            self._check_result("the job and the advised commands have succeeded")

    def _observe(self):
        if self.case.fault in OUTAGES or self.case.second in OUTAGES:
            self._mount_with_short_timeouts()
        else:
            self._mount()
        with self._full_cache() if self.case.fault == "cache" else contextlib.nullcontext():
            job_succeeded = self._run_job()
        self.job_states = len(self.bucket.states)
        needed = set(self._stored()) & set(self.expected)
        self._settle_lost_changes(job_succeeded)
        unmount = self._zcache("umount", self.point)
        self.bucket.repair()
        self.succeeded = job_succeeded and unmount.returncode == 0 and not self.given_up
        if job_succeeded and unmount.returncode == 0:
            self._check_result("the job and the unmount have succeeded")
        elif job_succeeded and self._stored() == self.expected:
            self.faults.append("false alarm: the unmount fails, but the store has the job's result")
        if self._staging_directory():
            # The unmount reports staged files and lost changes in one line each.
            self._recover(job_succeeded and unmount.stderr.count("is unmounted, but") == 1)
        if paths := needed - set(self._stored()):
            self.faults.append(f"the advice has deleted {sorted(paths)}")
        if self.case.mode == "default":
            self._check_markers()

    def run(self):
        self._observe()
        self.bucket.removed = True
        self.bucket.states.clear()
        shutil.rmtree(self.bucket.root)
        return self


class FaultLab:
    """Runs cases with one executable, inside a `with` block."""

    def __init__(self, zc, server):
        self.zc, self.server, self.proxy = zc, server, Proxy(server, Clock())
        self.built_binary = os.environ.get("ZCACHE") or f"{ROOT}/build/zcache"
        self.input = pathlib.Path(tempfile.mkdtemp(prefix="input-", dir=zc.work))
        write_tree(self.input, {"data": b"n" * DATA_BYTES, "db": database("new", 100)})
        self.loop, self.connections = asyncio.new_event_loop(), set()
        self.listener = self.loop.run_until_complete(asyncio.start_server(self._serve, "127.0.0.1", 0))
        self.env = server.env() | {"AWS_ENDPOINT_URL": f"http://127.0.0.1:{self.listener.sockets[0].getsockname()[1]}"}
        self.thread = threading.Thread(target=self.loop.run_forever)

    def __enter__(self):
        self.thread.start()
        return self

    def __exit__(self, *_):
        asyncio.run_coroutine_threadsafe(self._stop_proxy(), self.loop).result()
        self.loop.call_soon_threadsafe(self.loop.stop)
        self.thread.join()
        self.loop.close()

    async def _serve(self, reader, writer):
        task = asyncio.current_task()
        self.connections.add(task)  # the loop has only a weak reference
        task.add_done_callback(self.connections.discard)
        with contextlib.suppress(asyncio.CancelledError):
            await self.proxy.serve(reader, writer)

    async def _stop_proxy(self):
        self.listener.close()
        connections = list(self.connections)
        for task in connections:
            task.cancel()
        await asyncio.gather(*connections, return_exceptions=True)

    def execute(self, step, root):
        return subprocess.run(["bash", "-ec", PRELUDE + step, "job", root], stdin=subprocess.DEVNULL, text=True,
                              env={"PATH": os.environ["PATH"], "IN": self.input}, capture_output=True, check=False,
                              timeout=HANG_S)

    @functools.cache
    def local_result(self, name):
        with tempfile.TemporaryDirectory(dir=self.zc.work) as root:
            write_tree(pathlib.Path(root), SMALL_PROGRAMS[name].initial())
            for step in SMALL_PROGRAMS[name].steps():
                result = self.execute(step, root)
                assert result.returncode == 0 and not result.stderr, f"{name} fails on the local disk: {result}"
            return files_of(read_tree(root))

    def run(self, cases):
        with ThreadPoolExecutor(RUNS_AT_ONCE) as pool:
            return list(pool.map(lambda case: FaultRun(self, case).run(), cases))

    def cases(self, mode, programs):
        """Counts the requests of each program in a run without a fault, and returns all cases."""
        cases = []
        for run in self.run([FaultCase(mode, name) for name in programs]):
            assert run.succeeded and run.bucket.count and not run.faults, str(run)
            cases += [run.case._replace(fault=fault, number=number)
                      for fault in STORE_FAULTS for number in range(1, run.bucket.count + 1)]
            cases += [run.case._replace(fault="cache", number=free) for free in FREE_KIB]
        return cases


def pairs_of(cases):
    """Returns the pairs of different faults that begin with one of the single faults of FaultLab.cases."""
    requests = collections.Counter(case.program for case in cases if case.fault == "outage")
    return [case._replace(second=second, later=later)
            for case in cases if case.fault != "blackout" for second in STORE_FAULTS if second != case.fault
            # A fault adds requests, such as the retries at the unmount.
            for later in range(1, requests[case.program] + 2 - (0 if case.fault == "cache" else case.number))]
