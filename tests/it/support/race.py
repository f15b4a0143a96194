# SPDX-License-Identifier: Apache-2.0
"""A consistency test for concurrent file operations. Three processes change the files of one directory at the same
time. Their results, and the directory's contents afterwards, must match some interleaving of their calls on a local
disk.

    race.py FOLDER SEED [ROUNDS [disk]]

runs one seed in the empty directory FOLDER/SEED. FOLDER is in a mount or, with `disk`, on a local disk, where link()
makes a real hard link. If no interleaving matches, the program prints the history of calls and exits with status 1.
Otherwise it prints the final files, and all contents that any file had while no process was rewriting it from the
start. If RACE_TROUBLE is set in the environment, calls may fail because the store rejects them."""

import ctypes
import errno
import json
import multiprocessing
import os
import random
import re
import signal
import stat
import sys
import time
from multiprocessing.connection import Connection
from typing import Any

Call = tuple[Any, ...]  # The name of a method of Model and Disk, followed by its arguments.
Result = Any  # A call's return value, or the name of its error code.
PR_SET_PDEATHSIG = 1
TIMEOUT_SECONDS = 150  # Seconds to wait for a process's calls; longer than the mount's timeout for the store.
FLAGS = [os.O_CREAT, os.O_CREAT | os.O_TRUNC, os.O_CREAT | os.O_TRUNC, os.O_CREAT | os.O_APPEND,
         os.O_CREAT | os.O_APPEND, os.O_CREAT | os.O_EXCL, 0, os.O_TRUNC]
# Errors that mean that the store rejected the call, which then has had no effect.
REFUSED = ["EACCES", "EIO"] if os.environ.get("RACE_TROUBLE") else []
# Errors that mean that the daemon was killed; the call may or may not have taken effect.
DEAD = ["ENOTCONN", "ECONNABORTED"]
NOT_EMPTY = ["ENOTEMPTY", "EEXIST"]  # POSIX allows either error for a directory that is not empty.
TAKEN, SENT = -1, -2  # Reserved descriptor slots that hold the state of a link or write between its two atomic steps.
PAGE = 4096
LINK_SUFFIX = ".rclonelink"


def short(value: object) -> str:
    """Like repr(), but abbreviates repetitions: <7><7><7> becomes <7>*3."""
    return re.sub(r"(<\d+>)\1+", lambda m: f"{m[1]}*{len(m[0]) // len(m[1])}", repr(value))


class Model:
    """An in-memory model of a local file system with small text files. Its methods mirror the system calls."""

    links_copy = True  # True: link() copies the file, as in a mount. False: both names refer to one inode.

    def __init__(self, old: "Model | None" = None) -> None:
        self.names: dict[str, int] = dict(old.names) if old else {"": 0}
        # The contents of each inode: None for a directory, "->x" for a symbolic link to x, otherwise the file's text.
        self.nodes: dict[int, str | None] = dict(old.nodes) if old else {0: None}
        # Open files: (process, descriptor slot) -> (inode, offset, whether it was opened with O_APPEND).
        self.files: dict[tuple[int, int], tuple[int, int, bool]] = dict(old.files) if old else {}
        # For each inode with changes that no close or fsync has committed yet: its contents before these changes.
        self.safe: dict[int, str | None] = dict(old.safe) if old else {}
        # The inodes in `safe` whose uncommitted changes began by creating the file or opening it with O_TRUNC.
        self.rewritten: frozenset[int] = old.rewritten if old else frozenset()
        # Inodes that may hold any earlier version of their file, because a crash interrupted a rename.
        self.stale: frozenset[int] = old.stale if old else frozenset()
        # Paths whose file or directory a rename has replaced in the current round.
        self.replaced: frozenset[str] = old.replaced if old else frozenset()
        # The (old path, new path) of each directory renamed in the current round.
        self.moved: frozenset[tuple[str, str]] = old.moved if old else frozenset()
        self.program = 0

    @classmethod
    def of(cls, tree: dict[str, str | None]) -> "Model":
        """Returns a model that contains the given files and directories."""
        model = cls()
        for path, text in sorted(tree.items()):
            model.add(path, text)
        return model

    def key(self) -> Any:
        """Returns a hashable value that is equal for two states exactly if no process could distinguish them."""
        order: dict[int, int] = {}
        for _, node in sorted(self.names.items()) + sorted((k, v[0]) for k, v in self.files.items()):
            order.setdefault(node, len(order))
        return (tuple(sorted((path, order[node]) for path, node in self.names.items())),
                tuple(sorted((key, order[node], *rest) for key, (node, *rest) in self.files.items())),
                tuple((self.nodes[node], self.safe.get(node, 0), node in self.rewritten) for node in order),
                self.replaced, self.moved)

    def tree(self) -> dict[str, str | None]:
        return {path: self.nodes[node] for path, node in self.names.items() if path}

    def may_commit_later(self, node: int) -> bool:
        """Returns whether the close that has just returned may have left the inode's changes uncommitted."""
        return False

    def is_link(self, node: int) -> bool:
        return (self.nodes[node] or "").startswith("->")

    def crashed(self, node: int) -> set[str | None]:
        """Returns the contents that an inode may have after a daemon crash. Changes that no close or fsync has
        committed may be present or absent. However, an existing file that was being rewritten from the start must
        keep its previous contents. A new file may have the written data, be missing (None), or be empty, like a lock
        file."""
        if node not in self.safe:
            return {self.nodes[node]}
        former = self.safe[node]
        return {former} if node in self.rewritten and former is not None else {former, former or "", self.nodes[node]}

    def leaves(self, tree: dict[str, str | None]) -> bool:
        """Returns whether `tree` is a valid result of a crash in this state. Empty directories may be missing."""
        return tree.keys() <= self.names.keys() and \
            all(node in self.stale or tree.get(path) in self.crashed(node) for path, node in self.names.items())

    # ---- Operations on names

    def find(self, path: str, links: int = 0) -> tuple[str, int | None]:
        """Resolves a path and returns (the resolved path, its inode or None). Symbolic links in the directory part are
        always followed. A link in the last component is followed only if `links`, the limit for ELOOP, is not 0."""
        folder, slash, name = path.rpartition("/")
        if slash:
            folder, node = self.find(folder, 10)
            if node is None:
                raise OSError(errno.ENOENT, folder)
            if self.nodes[node] is not None:
                raise OSError(errno.ENOTDIR, folder)
        path = folder + slash + name
        node = self.names.get(path)
        text = self.nodes[node] if node else None
        if links and text and text.startswith("->"):
            if links == 1:
                raise OSError(errno.ELOOP, path)
            return self.find(folder + slash + text[2:], links - 1)
        return path, node

    def there(self, path: str) -> int:
        node = self.find(path)[1]
        if node is None:
            raise OSError(errno.ENOENT, path)
        return node

    def add(self, path: str, text: str | None) -> int:
        if self.find(path)[1] is not None:
            raise OSError(errno.EEXIST, path)
        node = max([*self.names.values(), *(f[0] for f in self.files.values())]) + 1
        self.names[path], self.nodes[node] = node, text
        self.publish(node)
        return node

    def is_folder(self, path: str) -> bool:
        return path in self.names and self.nodes[self.names[path]] is None

    def below(self, path: str) -> list[str]:
        return [p for p in self.names if p.startswith(path + "/")]

    def mkdir(self, path: str) -> None:
        self.add(path, None)

    def symlink(self, target: str, path: str) -> None:
        self.add(path, "->" + target)

    def link(self, old: str, new: str) -> None:
        self.take(old)
        self.name(new)

    def take(self, old: str) -> None:
        self.files[self.program, TAKEN] = self.there(old), 0, False

    def name(self, new: str) -> None:
        node = self.files.pop((self.program, TAKEN))[0]
        if self.find(new)[1] is not None:
            raise OSError(errno.EEXIST, new)
        if self.nodes[node] is None:
            raise OSError(errno.EPERM, new)
        if self.links_copy:
            self.add(new, self.nodes[node])
        else:
            self.names[new] = node

    def unlink(self, path: str) -> None:
        if self.nodes[self.there(path)] is None:
            raise OSError(errno.EISDIR, path)
        del self.names[path]

    def rmdir(self, path: str) -> None:
        if self.nodes[self.there(path)] is not None:
            raise OSError(errno.ENOTDIR, path)
        if self.below(path):
            raise OSError(errno.ENOTEMPTY, path)
        del self.names[path]

    def rename(self, old: str, new: str) -> None:
        self.find(old)
        _, target = self.find(new)
        node = self.there(old)
        if new.startswith(old + "/"):
            raise OSError(errno.EINVAL, new)
        if old.startswith(new + "/"):
            raise OSError(errno.ENOTEMPTY, new)
        if target == node:
            return
        folder = self.nodes[node] is None
        if target is not None and folder != (self.nodes[target] is None):
            raise OSError(errno.ENOTDIR if folder else errno.EISDIR, new)
        if target is not None and self.below(new):
            raise OSError(errno.ENOTEMPTY, new)
        if target is not None:
            self.replaced |= {new}
        if folder:
            self.moved |= {(old, new)}
        for path in [old, *self.below(old)]:
            self.publish(self.names[path])
            self.names[new + path[len(old):]] = self.names.pop(path)

    def listdir(self, path: str) -> tuple[str, ...]:
        path = self.find(path, 10)[0]
        if self.nodes[self.there(path) if path else 0] is not None:
            raise OSError(errno.ENOTDIR, path)
        top = path + "/" if path else ""
        return tuple(sorted(p[len(top):] for p in self.names if p and p.startswith(top) and "/" not in p[len(top):]))

    # ---- Operations on open files

    def open(self, slot: int, path: str, flags: int) -> None:
        path, node = self.find(path, 0 if flags & os.O_EXCL else 10)
        if node is None:
            if not flags & os.O_CREAT:
                raise OSError(errno.ENOENT, path)
            node = self.add(path, "")
            self.safe[node] = None
            self.rewritten |= {node}
        elif flags & os.O_EXCL:
            raise OSError(errno.EEXIST, path)
        elif self.nodes[node] is None:
            raise OSError(errno.EISDIR, path)
        elif flags & os.O_TRUNC:
            self.safe.setdefault(node, self.nodes[node])
            self.nodes[node] = ""
            self.rewritten |= {node}
        self.files[self.program, slot] = node, 0, bool(flags & os.O_APPEND)

    def file(self, slot: int) -> tuple[int, str, int, bool]:
        if (self.program, slot) not in self.files:
            raise OSError(errno.EBADF, str(slot))
        node, at, append = self.files[self.program, slot]
        return node, self.nodes[node] or "", at, append

    def write(self, slot: int, text: str) -> int:
        node, old, at, append = self.file(slot)
        at = len(old) if append else at
        self.safe.setdefault(node, old)
        self.nodes[node] = old[:at].ljust(at, "\0") + text + old[at + len(text):]
        self.files[self.program, slot] = node, at + len(text), append
        return len(text)

    def write_page(self, slot: int, text: str) -> None:
        node, old, at, append = self.file(slot)
        first = PAGE - (len(old) if append else at) % PAGE
        self.write(slot, text[:first])
        self.files[self.program, SENT] = node, first, append

    def write_rest(self, slot: int, text: str) -> int:
        first = self.files.pop((self.program, SENT))[1]
        return first + self.write(slot, text[first:])

    def read(self, slot: int) -> str:
        return self.file(slot)[1]

    def ftruncate(self, slot: int, size: int) -> None:
        node, old, _, _ = self.file(slot)
        self.safe.setdefault(node, old)
        self.nodes[node] = old[:size].ljust(size, "\0")

    def publish(self, node: int) -> None:
        """Commits the inode's current contents: they survive a crash, and other mounts can see them."""
        self.safe.pop(node, None)
        self.rewritten -= {node}

    def fsync(self, slot: int) -> None:
        self.publish(self.file(slot)[0])

    def close(self, slot: int) -> None:
        self.fsync(slot)
        del self.files[self.program, slot]


class Disk:
    """Performs the calls of Model as real system calls, in a directory."""

    def __init__(self, top: str) -> None:
        self.top, self.files = top, dict[int, int]()

    def at(self, path: str) -> str:
        return os.path.join(self.top, path)

    def mkdir(self, path: str) -> None:
        os.mkdir(self.at(path))

    def symlink(self, target: str, path: str) -> None:
        os.symlink(target, self.at(path))

    def link(self, old: str, new: str) -> None:
        os.link(self.at(old), self.at(new), follow_symlinks=False)

    def unlink(self, path: str) -> None:
        os.unlink(self.at(path))

    def rmdir(self, path: str) -> None:
        os.rmdir(self.at(path))

    def rename(self, old: str, new: str) -> None:
        os.rename(self.at(old), self.at(new))

    def listdir(self, path: str) -> tuple[str, ...]:
        return tuple(sorted(os.listdir(self.at(path))))

    def open(self, slot: int, path: str, flags: int) -> None:
        self.files[slot] = os.open(self.at(path), flags | os.O_RDWR, 0o644)

    def file(self, slot: int) -> int:
        if slot not in self.files:
            raise OSError(errno.EBADF, str(slot))
        return self.files[slot]

    def write(self, slot: int, text: str) -> int:
        return os.write(self.file(slot), text.encode())

    def read(self, slot: int) -> str:
        return os.pread(self.file(slot), 1 << 20, 0).decode()

    def ftruncate(self, slot: int, size: int) -> None:
        os.ftruncate(self.file(slot), size)

    def fsync(self, slot: int) -> None:
        os.fsync(self.file(slot))

    def close(self, slot: int) -> None:
        fd = self.file(slot)
        del self.files[slot]
        os.close(fd)

    def statfs(self) -> None:
        os.statvfs(self.top)

    def forget(self) -> None:
        """Closes all open files and ignores errors."""
        for fd in self.files.values():
            try:
                os.close(fd)
            except OSError:
                pass
        self.files.clear()

    def tree(self, path: str = "") -> dict[str, str | None]:
        """Reads the whole directory tree and returns it in the format of Model.tree()."""
        found: dict[str, str | None] = {}
        for name in os.listdir(self.at(path)):
            there = os.path.join(path, name)
            mode = os.lstat(self.at(there)).st_mode
            if stat.S_ISDIR(mode):
                found |= {there: None, **self.tree(there)}
            elif stat.S_ISLNK(mode):
                found[there] = "->" + os.readlink(self.at(there))
            else:
                with open(self.at(there), encoding="ascii") as f:
                    found[there] = f.read()
        return found


def result(side: Model | Disk, call: Call) -> Result:
    try:
        return getattr(side, call[0])(*call[1:])
    except OSError as e:
        return errno.errorcode[e.errno or 0]


def step(before: Model, program: int, call: Call, got: Result) -> list[Model]:
    """Returns the states that can follow `before` if the process made `call` and got the result `got`. The list is
    empty if that result is impossible."""
    after = type(before)(before)
    after.program = program
    if got in REFUSED and call[0] != "close":
        return [after]
    want = result(after, call)
    if got in DEAD:
        return [before, after, *interrupted_rename(before, call)]
    # The kernel resolves paths before it performs the operation. If another process replaces the parent directory, or
    # the source of a link, in between, the call fails with ENOENT.
    found = [str(path).rpartition("/")[0] for path in call[1:3]] + [str(call[1])] * (call[0] == "link")
    if got == "ENOENT" and before.replaced.intersection(found):
        return [before]
    if call[0] == "close" and want is got is None:
        pending = type(before)(before)
        node = pending.files.pop((program, call[1]))[0]
        if pending.may_commit_later(node):
            return [after, pending]
    return [after] if want == got or (want in NOT_EMPTY and got in NOT_EMPTY) or got in REFUSED else []


def resolved_before_rename(state: Model, call: Call) -> set[Call]:
    """Returns the call together with its variants in which the kernel resolved a directory of its paths just before
    another process renamed that directory."""
    def there(word: Any, old: str, new: str) -> Any:
        return new + word[len(old):] if isinstance(word, str) and word.startswith(old + "/") else word

    return {call, *(tuple(there(word, *move) for word in call) for move in state.moved)}


def interrupted_rename(before: Model, call: Call) -> list[Model]:
    """Returns the states in which a crash has interrupted a file rename and left both names. Some stores rename by
    copying and then deleting. If the latest data had not been uploaded yet, the old name holds an earlier version.
    If a file replaces a link or vice versa, both may remain, because they are stored under different names."""
    both = type(before)(before)
    if call[0] != "rename" or result(both, call) is not None or call[1] in both.names:
        return []
    if both.nodes[both.names[call[2]]] is None:
        return []
    both.stale |= {both.add(call[1], "")}
    states = [both]
    old, new = before.names.get(call[2]), both.names[call[2]]
    if old is not None and before.is_link(old) != both.is_link(new):
        twins = type(before)(both)
        twins.names[call[2]], twins.names[call[2] + LINK_SUFFIX] = (new, old) if before.is_link(old) else (old, new)
        states.append(twins)
    return states


class Play:
    """One run with one random seed. `states` holds every model state that is consistent with the results so far,
    because more than one interleaving can match."""

    disk_type = Disk

    def __init__(self, tops: list[str], seed: int) -> None:
        """`tops` holds, for each process, the path at which that process accesses the test directory."""
        self.random, self.disk, self.number = random.Random(seed), Disk(tops[0]), 0
        self.states, self.whole, self.story = [Model()], {""}, list[str]()
        self.programs = [self.start(top) for top in tops]

    def start(self, top: str) -> Connection:
        here, there = multiprocessing.Pipe()
        fork = multiprocessing.get_context("fork")
        fork.Process(target=serve, args=(there, self.disk_type(top)), daemon=True).start()
        return here

    # ---- Generating calls

    def text(self) -> str:
        self.number += 1
        return f"<{self.number}>" * self.random.choice([1, 1, 1, 30, 2000])

    def name(self) -> str:
        return self.random.choice(["a", "b", "c", "d/a", "d/b", "d/s/a", "e/a", "x.tmp", "l", "d/l"])

    def folder(self) -> str:
        return self.random.choice(["d", "d", "e", "n", "d/s"])

    def edit(self, slot: int) -> list[Call]:
        return self.random.choice([
            [("write", slot, self.text())], [("write", slot, self.text()), ("write", slot, self.text())],
            [("ftruncate", slot, self.random.choice([0, 2, 60]))], [("fsync", slot)], [("read", slot)], []])

    def script(self, program: int) -> list[Call]:
        """Returns a short random sequence of calls for one process, in patterns that real applications use."""
        name, slot, r = self.name(), self.random.randrange(2), self.random.random()
        calls: list[Call] = []
        if any((program, slot) in state.files for state in self.states):
            calls += self.edit(slot)
            if r < 0.3:
                return calls
            calls.append(("close", slot))
        if r < 0.45:
            calls += [("open", slot, name, self.random.choice(FLAGS)), *self.edit(slot)]
            return calls + [("close", slot)] * (r < 0.35)
        if r < 0.6:
            calls += [("open", slot, f"{program}.tmp", os.O_CREAT | os.O_TRUNC), ("write", slot, self.text())]
            end: list[Call] = [("close", slot), ("rename", f"{program}.tmp", name)]
            return calls + (end if r < 0.55 else end[::-1])
        return calls + [self.random.choice([
            ("rename", name, self.name()), ("rename", name, self.name()), ("rename", self.folder(), self.folder()),
            ("rename", self.folder(), self.folder()), ("rename", name, self.folder()), ("unlink", name),
            ("unlink", name), ("link", name, self.name()), ("symlink", self.random.choice("abc"), name),
            ("mkdir", self.folder()), ("mkdir", self.folder()), ("rmdir", self.folder()),
            ("listdir", self.random.choice(["", "d", "e"]))])]

    def scripts(self) -> dict[int, list[Call]]:
        some = self.random.sample(range(len(self.programs)), self.random.choice([1, 2, 2, 3]))
        return {program: self.script(program) for program in some}

    # ---- Running calls and checking their results

    def send(self, scripts: dict[int, list[Call]]) -> None:
        """Starts the scripts in all processes at once, with a random pause before each call."""
        for program, calls in scripts.items():
            self.programs[program].send([(self.random.choice([0, 0, 0.01]) * self.random.random(), c) for c in calls])

    def receive(self, scripts: dict[int, list[Call]]) -> list[Model]:
        """Collects the processes' results and returns the model states that are consistent with them."""
        told: dict[int, list[tuple[Call, Result]]] = {}
        for program, calls in scripts.items():
            if not self.programs[program].poll(TIMEOUT_SECONDS):
                self.fail(f"program {program} hangs in {calls}")
            told[program] = list(zip(calls, self.programs[program].recv(), strict=True))
            dead = [n for n, (_, got) in enumerate(told[program], 1) if got in DEAD]
            del told[program][dead[0] if dead else len(calls):]
            self.story.append(f"  program {program}: "
                              + ", ".join(f"{call[0]}{short(call[1:])} {short(got)}" for call, got in told[program]))
        fit = self.interleavings({program: self.parts(results) for program, results in told.items()})
        if not fit:
            self.fail(f"no order of the calls gives these results; before it: {short(self.states[0].tree())}")
        return fit

    def parts(self, results: list[tuple[Call, Result]]) -> list[tuple[Call, Result]]:
        """Splits calls that are not atomic into their atomic steps. link() first resolves the old name and then creates
        the new one. The kernel splits a large write at the first page boundary, and another process's open with O_TRUNC
        can come between the two requests."""
        steps: list[tuple[Call, Result]] = []
        for call, got in results:
            if call[0] == "link" and got is None:
                steps += [(("take", call[1]), None), (("name", call[2]), None)]
            elif call[0] == "write" and got == len(call[2]) > PAGE:
                steps += [(("write_page", *call[1:]), None), (("write_rest", *call[1:]), got)]
            else:
                steps.append((call, got))
        return steps

    def run(self, scripts: dict[int, list[Call]]) -> None:
        self.send(scripts)
        fit, tree = self.receive(scripts), self.disk.tree()
        self.states = [state for state in fit if state.tree() == tree]
        if not self.states:
            self.fail(f"the folder has {short(tree)}\nand not {short(fit[0].tree())}")

    def interleavings(self, told: dict[int, list[tuple[Call, Result]]]) -> list[Model]:
        """Searches all interleavings of the processes' calls, and returns the final states of the interleavings that
        produce the observed results."""
        ends: dict[Any, Model] = {}
        for state in self.states:
            state.replaced, state.moved = frozenset(), frozenset()
        todo, seen = [(state, dict.fromkeys(told, 0)) for state in self.states], set()
        while todo:
            state, done = todo.pop()
            key = state.key(), tuple(done.values())
            if key in seen:
                continue
            seen.add(key)
            self.whole |= {text for node, text in state.nodes.items()
                           if text is not None and node not in state.rewritten}
            if all(n == len(told[program]) for program, n in done.items()):
                ends[key] = state
            for program, n in done.items():
                for call, got in told[program][n:n + 1]:
                    todo += [(after, {**done, program: n + 1})
                             for meant in resolved_before_rename(state, call)
                             for after in step(state, program, meant, got)]
        return list(ends.values())

    def play(self, rounds: int) -> None:
        self.run({0: [("mkdir", "d"), ("mkdir", "d/s"), ("mkdir", "e")]})
        for _ in range(rounds):
            self.story.append(f"{len(self.story)}:")
            self.run(self.scripts())
        files = {key for state in self.states for key in state.files}
        for program, slot in sorted(files):
            self.run({program: [("read", slot), ("close", slot)]})

    def fail(self, why: str) -> None:
        sys.exit("\n".join([*self.story[-24:], why]))


def serve(driver: Connection, disk: Disk) -> None:
    """The main loop of one worker process. The worker exits with its parent, even if the parent is killed."""
    ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
    while True:
        try:
            calls = driver.recv()
        except EOFError:
            return
        results = []
        for pause, call in calls:
            time.sleep(pause)
            got = result(disk, call)
            # The kernel also returns EIO for a request that it was copying to a daemon when that was killed.
            if got == "EIO" and (death := result(disk, ("statfs",))) in DEAD:
                got = death
            results.append(got)
        driver.send(results)


def main() -> None:
    top, seed = os.path.join(sys.argv[1], sys.argv[2]), int(sys.argv[2])
    Model.links_copy = sys.argv[4:] != ["disk"]
    os.makedirs(top, exist_ok=True)
    play = Play([top] * 3, seed)
    play.play(int(sys.argv[3]) if len(sys.argv) > 3 else 25)
    json.dump({"files": play.states[0].tree(), "whole": sorted(play.whole)}, sys.stdout)


if __name__ == "__main__":
    main()
