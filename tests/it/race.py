# SPDX-License-Identifier: Apache-2.0
"""Three programs change the files of one folder at the same time. Their results, and the folder afterwards, must be
what some order of their calls gives on a local disk.

    race.py FOLDER SEED [ROUNDS [disk]]

runs one seed in the empty folder FOLDER/SEED of a mount, or of a local disk, where a file can have two names. It ends
with status 1 and the story if no order fits. It prints the files that there are in the end, and each text that a file
had while no program was in the middle of writing it anew. With RACE_TROUBLE in the environment the store may refuse
calls."""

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

Call = tuple[Any, ...]  # name of a function of Model and Disk, and its arguments
Result = Any  # what it returns, or the name of an error
PR_SET_PDEATHSIG = 1
PATIENCE = 150  # seconds for a few calls: more than the store has for an answer
FLAGS = [os.O_CREAT, os.O_CREAT | os.O_TRUNC, os.O_CREAT | os.O_TRUNC, os.O_CREAT | os.O_APPEND,
         os.O_CREAT | os.O_APPEND, os.O_CREAT | os.O_EXCL, 0, os.O_TRUNC]
REFUSED = ["EACCES", "EIO"] if os.environ.get("RACE_TROUBLE") else []  # by the store: nothing has changed
DEAD = ["ENOTCONN", "ECONNABORTED"]  # the daemon was killed: the call has happened or not
FULL = ["ENOTEMPTY", "EEXIST"]  # either is right for a folder that has files
TAKEN, SENT = -1, -2  # slots for calls that happen at two moments
PAGE = 4096


def short(value: object) -> str:
    """As repr, but <7><7><7> becomes <7>*3."""
    return re.sub(r"(<\d+>)\1+", lambda m: f"{m[1]}*{len(m[0]) // len(m[1])}", repr(value))


class Model:
    """What a local disk does, for files of a few bytes."""

    links_copy = True  # as those of a mount; else both names have one file

    def __init__(self, old: "Model | None" = None) -> None:
        self.names: dict[str, int] = dict(old.names) if old else {"": 0}
        self.nodes: dict[int, str | None] = dict(old.nodes) if old else {0: None}  # None: a folder. "->x": a link
        self.files: dict[tuple[int, int], tuple[int, int, bool]] = dict(old.files) if old else {}  # node, place, append
        self.safe: dict[int, str | None] = dict(old.safe) if old else {}  # before changes that nobody closed or synced
        self.anew: frozenset[int] = old.anew if old else frozenset()  # those of them that began with an empty file
        self.stale: frozenset[int] = old.stale if old else frozenset()  # they have the bytes of an earlier save
        self.replaced: frozenset[str] = old.replaced if old else frozenset()  # by a rename, in this round
        self.moved: frozenset[tuple[str, str]] = old.moved if old else frozenset()  # folders, likewise
        self.program = 0

    @classmethod
    def of(cls, tree: dict[str, str | None]) -> "Model":
        """A folder that has these files."""
        model = cls()
        for path, text in sorted(tree.items()):
            model.add(path, text)
        return model

    def key(self) -> Any:
        """Equal for two states that no program can tell apart."""
        order: dict[int, int] = {}
        for _, node in sorted(self.names.items()) + sorted((k, v[0]) for k, v in self.files.items()):
            order.setdefault(node, len(order))
        return (tuple(sorted((path, order[node]) for path, node in self.names.items())),
                tuple(sorted((key, order[node], *rest) for key, (node, *rest) in self.files.items())),
                tuple((self.nodes[node], self.safe.get(node, 0), node in self.anew) for node in order),
                self.replaced, self.moved)

    def tree(self) -> dict[str, str | None]:
        return {path: self.nodes[node] for path, node in self.names.items() if path}

    def crashed(self, node: int) -> set[str | None]:
        """What it may have after a crash. Changes that nobody closed or synced are there or not, but others keep the
        former file while one is written anew. A new one has what was written, or is missing, or empty as a lock."""
        if node not in self.safe:
            return {self.nodes[node]}
        former = self.safe[node]
        return {former} if node in self.anew and former is not None else {former, former or "", self.nodes[node]}

    def leaves(self, tree: dict[str, str | None]) -> bool:
        """Can this be there after a crash? Empty folders may be missing."""
        return tree.keys() <= self.names.keys() and \
            all(node in self.stale or tree.get(path) in self.crashed(node) for path, node in self.names.items())

    # ---- names

    def find(self, path: str, links: int = 0) -> tuple[str, int | None]:
        """Follows so many links at its end, and all before that. -> the path behind them, and its node"""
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
        if self.nodes[self.there(path) if path else 0] is not None:
            raise OSError(errno.ENOTDIR, path)
        top = path + "/" if path else ""
        return tuple(sorted(p[len(top):] for p in self.names if p and p.startswith(top) and "/" not in p[len(top):]))

    # ---- files

    def open(self, slot: int, path: str, flags: int) -> None:
        path, node = self.find(path, 0 if flags & os.O_EXCL else 10)
        if node is None:
            if not flags & os.O_CREAT:
                raise OSError(errno.ENOENT, path)
            node = self.add(path, "")
            self.safe[node] = None
            self.anew |= {node}
        elif flags & os.O_EXCL:
            raise OSError(errno.EEXIST, path)
        elif self.nodes[node] is None:
            raise OSError(errno.EISDIR, path)
        elif flags & os.O_TRUNC:
            self.safe.setdefault(node, self.nodes[node])
            self.nodes[node] = ""
            self.anew |= {node}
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
        """What it has now is safe, and others see it."""
        self.safe.pop(node, None)
        self.anew -= {node}

    def fsync(self, slot: int) -> None:
        self.publish(self.file(slot)[0])

    def close(self, slot: int) -> None:
        self.fsync(slot)
        del self.files[self.program, slot]


class Disk:
    """The same calls of a program, in a folder."""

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

    def forget(self) -> None:
        """Closes all files, whatever comes of it."""
        for fd in self.files.values():
            try:
                os.close(fd)
            except OSError:
                pass
        self.files.clear()

    def tree(self, path: str = "") -> dict[str, str | None]:
        """What a program sees that looks at everything."""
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
    """-> the states in which a call with this result may leave the folder"""
    after = type(before)(before)
    after.program = program
    if got in REFUSED and call[0] != "close":
        return [after]
    want = result(after, call)
    if got in DEAD:
        return [before, after, *copied(before, call)]
    # The kernel finds folders first. It makes nothing in one, and no link to a file, that others have replaced since.
    found = [str(path).rpartition("/")[0] for path in call[1:3]] + [str(call[1])] * (call[0] == "link")
    if got == "ENOENT" and before.replaced.intersection(found):
        return [before]
    return [after] if want == got or (want in FULL and got in FULL) or got in REFUSED else []


def found_before(state: Model, call: Call) -> set[Call]:
    """The call, and what it means if the kernel had found its folders before others renamed them."""
    def there(word: Any, old: str, new: str) -> Any:
        return new + word[len(old):] if isinstance(word, str) and word.startswith(old + "/") else word

    return {call, *(tuple(there(word, *move) for word in call) for move in state.moved)}


def copied(before: Model, call: Call) -> list[Model]:
    """Some stores rename a file by a copy, and remove the old name after that. If they did not have what was written
    last, the old name has what was there before."""
    both = type(before)(before)
    if call[0] != "rename" or result(both, call) is not None or call[1] in both.names:
        return []
    if both.nodes[both.names[call[2]]] is None:
        return []
    both.stale |= {both.add(call[1], "")}
    return [both]


class Play:
    """One seed. The states are those that the folder may have by now, as more than one order can fit."""

    disk_type = Disk

    def __init__(self, tops: list[str], seed: int) -> None:
        """tops: the folder as each program finds it"""
        self.random, self.disk, self.number = random.Random(seed), Disk(tops[0]), 0
        self.states, self.whole, self.story = [Model()], {""}, list[str]()
        self.programs = [self.start(top) for top in tops]

    def start(self, top: str) -> Connection:
        here, there = multiprocessing.Pipe()
        multiprocessing.Process(target=serve, args=(there, self.disk_type(top)), daemon=True).start()
        return here

    # ---- what programs do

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
        """A few calls, as programs make them."""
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

    # ---- and what comes of it

    def send(self, scripts: dict[int, list[Call]]) -> None:
        """All at once, each with pauses of its own."""
        for program, calls in scripts.items():
            self.programs[program].send([(self.random.choice([0, 0, 0.01]) * self.random.random(), c) for c in calls])

    def receive(self, scripts: dict[int, list[Call]]) -> list[Model]:
        """-> the states that their results allow"""
        told: dict[int, list[tuple[Call, Result]]] = {}
        for program, calls in scripts.items():
            if not self.programs[program].poll(PATIENCE):
                self.fail(f"program {program} hangs in {calls}")
            told[program] = list(zip(calls, self.programs[program].recv(), strict=True))
            dead = [n for n, (_, got) in enumerate(told[program], 1) if got in DEAD]
            del told[program][dead[0] if dead else len(calls):]
            self.story.append(f"  program {program}: "
                              + ", ".join(f"{call[0]}{short(call[1:])} {short(got)}" for call, got in told[program]))
        fit = self.orders({program: self.parts(results) for program, results in told.items()})
        if not fit:
            self.fail(f"no order of the calls gives these results; before it: {short(self.states[0].tree())}")
        return fit

    def parts(self, results: list[tuple[Call, Result]]) -> list[tuple[Call, Result]]:
        """What happens at one moment each. A link finds the old name first. The kernel sends the end of a page by
        itself, and a program that truncates the file as it opens it may come in between."""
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

    def orders(self, told: dict[int, list[tuple[Call, Result]]]) -> list[Model]:
        """All states to which some order of the calls leads that gives these results."""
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
            self.whole |= {text for node, text in state.nodes.items() if text is not None and node not in state.anew}
            if all(n == len(told[program]) for program, n in done.items()):
                ends[key] = state
            for program, n in done.items():
                for call, got in told[program][n:n + 1]:
                    todo += [(after, {**done, program: n + 1})
                             for meant in found_before(state, call) for after in step(state, program, meant, got)]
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
    """One program. It ends with the process that has started it, even if that is killed."""
    ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
    while True:
        try:
            calls = driver.recv()
        except EOFError:
            return
        results = []
        for pause, call in calls:
            time.sleep(pause)
            results.append(result(disk, call))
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
