# SPDX-License-Identifier: Apache-2.0
"""The checks of `zcache doctor --thorough`, as system calls on real mounts."""

import concurrent.futures
import contextlib
import errno
import os
import pathlib
import threading

from .data import make_bytes

RACE_ROUNDS = 20


def save(path, data, mode="wb"):
    with open(path, mode) as f:
        f.write(data)


def attempt(loser_errno, action, *arguments):
    """Returns whether the action has succeeded, or has lost against a rival."""
    try:
        action(*arguments)
    except OSError as e:
        if e.errno != loser_errno:
            raise
        return False
    return True


def together(action, arguments):
    barrier = threading.Barrier(len(arguments))

    def run(argument):
        barrier.wait()
        return action(argument)

    with concurrent.futures.ThreadPoolExecutor(len(arguments)) as pool:
        return list(pool.map(run, arguments))


def in_turn(action, arguments):
    return [action(argument) for argument in arguments]


class MountedChecks:
    """The method check_large_append corresponds to the step "large append". The reader must not cache metadata."""

    def __init__(self, writer, rival, reader, large_size):
        self.writer, self.rival, self.reader = map(pathlib.Path, (writer, rival, reader))
        self.large = make_bytes(large_size, "large")

    def failure(self, name):
        """Runs a check. Returns its exception, or None if it passes."""
        try:
            getattr(self, "check_" + name.replace(" ", "_"))()
        except (OSError, AssertionError) as e:
            return e
        return None

    def expect(self, name, data):
        assert (self.reader / name).read_bytes() == data, f"wrong contents of {name}"

    def save(self, name, data, mode="wb"):
        save(self.writer / name, data, mode)
        self.expect(name, data)

    def expect_missing(self, name):
        assert not (self.reader / name).exists(), f"{name} exists"

    def rename(self, old, new):
        os.rename(self.writer / old, self.writer / new)
        self.expect_missing(old)

    def check_scratch_directory(self):
        self.writer, self.rival, self.reader = (root / "scratch" for root in (self.writer, self.rival, self.reader))
        self.writer.mkdir()

    def check_create(self):
        self.save("new", b"new")
        self.save("copied", b"copied", "xb")
        self.save("empty", b"")

    def check_overwrite(self):
        for data in b"version 1", b"version 2", b"short":
            self.save("overwritten", data)

    def check_append(self):
        for line in b"one\n", b"two\n":
            save(self.writer / "appended", line, "ab")
        self.expect("appended", b"one\ntwo\n")

    def check_versions(self):
        size = 9 << 20  # open() does not download a file of several chunks
        save(self.writer / "replaced", b"o" * size)
        with open(self.reader / "replaced", "rb", buffering=0) as f:
            save(self.writer / "replaced", b"n" * size)
            data = bytearray(1)
            assert not attempt(errno.ESTALE, os.preadv, f.fileno(), [data], size // 2) or data == b"o"

    def check_delete(self):
        self.save("deleted", b"deleted")
        (self.writer / "deleted").unlink()
        self.expect_missing("deleted")
        self.save("deleted", b"again", "xb")

    def check_rename(self):
        self.save("draft", b"renamed")
        self.rename("draft", "re named+%41")
        self.save("target", b"to be replaced")
        self.rename("re named+%41", "target")
        self.expect("target", b"renamed")
        save(self.writer / "target.tmp", b"atomic")
        self.rename("target.tmp", "target")
        self.expect("target", b"atomic")

    def check_links(self):
        self.save("original", b"linked")
        os.link(self.writer / "original", self.writer / "hard-link")
        os.symlink("original", self.writer / "symlink")
        self.expect("hard-link", b"linked")
        assert os.readlink(self.reader / "symlink") == "original"

    def names(self, *names):
        for name in names:
            save(self.writer / name, name.encode())
        assert set(names) <= set(os.listdir(self.reader))
        for name in names:
            self.expect(name, name.encode())

    def check_punctuation(self):
        self.names("lr=0.1,b&w (1)", "a b", "a+b", "a%20b", "100%", "why?#1", "it's~[x]@$!", "caf\u00e9",
                   "\u732b\U0001f408", "Case", "case")

    def check_rare_names(self):
        self.names("back\\slash", " padded ", "dot.", '<"a;b"|*>', "ne\u0301e")

    def check_empty_directory(self):
        (self.writer / "vacant").mkdir()
        assert not os.listdir(self.reader / "vacant")
        (self.writer / "vacant").rmdir()
        self.expect_missing("vacant")

    def check_directory_rename(self):
        (self.writer / "step/shards").mkdir(parents=True)
        self.save("step/index", b"index")
        self.save("step/shards/0", b"shard")
        os.rename(self.writer / "step", self.writer / "final")
        self.expect_missing("step/index")
        self.expect_missing("step/shards/0")
        self.expect("final/index", b"index")
        self.expect("final/shards/0", b"shard")

    def check_old_directory(self):
        self.expect_missing("step")

    def check_reused_name(self):
        (self.writer / "reused").mkdir()
        save(self.writer / "reused/file", b"deleted")
        (self.writer / "reused/file").unlink()
        (self.writer / "reused").rmdir()
        self.save("reused", b"a file")

    def check_multipart(self):
        self.save("large", self.large)

    def check_large_append(self):
        save(self.rival / "large", b"appended", "ab")
        self.large += b"appended"
        self.expect("large", self.large)

    def check_large_rename(self):
        os.rename(self.rival / "large", self.rival / "large-renamed")
        self.expect_missing("large")
        self.expect("large-renamed", self.large)

    def lock(self, name, schedule):
        paths = [self.writer / name, self.rival / name]
        assert not any(path.exists() for path in paths)
        assert sum(schedule(lambda path: attempt(errno.EEXIST, save, path, b"", "xb"), paths)) == 1, name

    def log(self, name, schedule):
        save(self.writer / name, b"start\n", "ab")
        with contextlib.ExitStack() as stack:
            files = [stack.enter_context(open(root / name, "ab", buffering=0)) for root in (self.writer, self.rival)]
            lines = [b"writer\n", b"rival\n"]
            for f, line in zip(files, lines, strict=True):
                f.write(line)
            confirmed = schedule(lambda f: attempt(errno.ESTALE, f.close), files)
        stored = (self.reader / name).read_bytes()
        assert stored.startswith(b"start\n"), name
        assert all(line in stored for line, closed in zip(lines, confirmed, strict=True) if closed), name

    def check_lock(self):
        self.lock("lock", in_turn)

    def check_log(self):
        self.log("log", in_turn)

    def check_lock_race(self):
        for i in range(RACE_ROUNDS):
            self.lock(f"raced-lock-{i}", together)

    def check_log_race(self):
        for i in range(RACE_ROUNDS):
            self.log(f"raced-log-{i}", together)

    def check_paging(self):
        names = {f"{i:04}" for i in range(1010)}  # more than one page of every store
        (self.writer / "many").mkdir()
        with concurrent.futures.ThreadPoolExecutor(8) as pool:
            list(pool.map(lambda name: save(self.writer / "many" / name, b""), names))
        assert sorted(os.listdir(self.reader / "many")) == sorted(names)

    def check_plain_names(self):
        self.names("plain")

    def check_odd_names(self):
        self.names("odd & even")

    def check_missing_names(self):
        self.expect_missing("missing")
        self.expect_missing("missing +%20\u00e9")

    def check_ranges(self):
        data = make_bytes(9 << 20, "ranges")
        save(self.writer / "ranges", data)
        with open(self.reader / "ranges", "rb", buffering=0) as f:
            for offset in len(data) - 1, len(data) // 2, 0:
                assert os.pread(f.fileno(), 1000, offset) == data[offset:offset + 1000]
