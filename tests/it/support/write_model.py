# SPDX-License-Identifier: Apache-2.0
"""A model test that applies the same random changes to a writable mount and to a local directory. Every call must
have the same result in both, and so must every check of the open files.

Where docs/reference/writing.md specifies behaviour that differs from a local disk, the model imitates it in the local
directory: link() makes a copy, and a read-only descriptor keeps the old contents when another open truncates the
file."""

import errno
import fcntl
import mmap
import os
import shutil
import stat
import struct

FOLDERS = ["", "d", "e", "d/s", "e/s"]
NAMES = ["a", "b", "c", "t.tmp"]
F_OFD_SETLK = 37
WRITES = os.O_WRONLY | os.O_RDWR
FLAGS = [os.O_RDONLY, os.O_RDONLY, os.O_RDWR, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, os.O_RDWR | os.O_CREAT,
         os.O_RDWR | os.O_CREAT | os.O_TRUNC, os.O_WRONLY | os.O_CREAT | os.O_APPEND,
         os.O_RDWR | os.O_CREAT | os.O_EXCL, os.O_RDWR | os.O_APPEND]


class Open:
    """A file or directory that is open in both the mount and the local directory."""

    def __init__(self, name, fds, flags):
        self.name, self.fds, self.flags = name, fds, flags

    def close(self):
        for fd in self.fds:
            os.close(fd)


class Twins:
    """Runs random operations on two sides and compares them. Side 0 is the mount, and side 1 is the local directory."""

    def __init__(self, mount, folder, rng):
        self.roots, self.rng = (mount, folder), rng
        self.files, self.folders, self.history = [], [], []
        self.moves = [self.open] * 5 + [self.write] * 6 + [self.read] * 2 + [self.truncate, self.cut, self.sync]
        self.moves += [self.rename] * 4 + [self.unlink, self.mkdir, self.mkdir, self.rmdir, self.link, self.lock]
        self.moves += [self.lock, self.map, self.close, self.close, self.close, self.look, self.read_whole, self.folder]

    def both(self, what, *args):
        """Calls what(side) on both sides, and asserts that both succeed or both fail with the same error. Returns the
        two results, or None after an error."""
        got, said = [], []
        for side in (0, 1):
            try:
                got.append(what(side))
                said.append("ok")
            except OSError as e:
                got.append(None)
                said.append(errno.errorcode[e.errno])
        self.history.append(f"{what.__name__} {' '.join(map(str, args))}: {said[1]}")
        assert said[0] == said[1], self.describe(said)
        return got if said[0] == "ok" else None

    def same(self, what, *args):
        got = self.both(what, *args)
        assert not got or got[0] == got[1], self.describe([str(g)[:300] for g in got])

    def describe(self, got):
        return f"mount and disk: {got}, after\n" + "\n".join(self.history[-60:])

    def path(self):
        return os.path.join(self.rng.choice(FOLDERS), self.rng.choice(NAMES))

    def at(self, side, path):
        return os.path.join(self.roots[side], path)

    def data(self):
        r = self.rng
        return r.randbytes(r.choice([1, 10, r.randrange(9000), r.randrange(9000), r.randrange(300_000)]))

    # ---- Operations on files

    def open(self):
        path, flags = self.path(), self.rng.choice(FLAGS)
        if self.rng.random() < 0.2 and self.folders:
            self.open_at(flags)
            return

        def open(side):  # pylint: disable=redefined-builtin
            if side == 1 and mount and flags & os.O_TRUNC:
                self.detach_readers(path, mount[0])
            fd = os.open(self.at(side, path), flags, 0o644)
            mount.append(fd)
            return fd
        mount = []
        fds = self.both(open, path, oct(flags))
        if fds:
            self.files.append(Open(path, fds, flags))

    def open_at(self, flags):
        """Opens a file relative to an open directory, which may have been renamed since it was opened."""
        folder, name = self.rng.choice(self.folders), self.rng.choice(NAMES)
        flags &= ~os.O_TRUNC

        def open_at(side):
            return os.open(name, flags, 0o644, dir_fd=folder.fds[side])
        fds = self.both(open_at, folder.name, name, oct(flags))
        if fds:
            self.files.append(Open(f"{folder.name}/{name}", fds, flags))

    def find_reader(self, path):
        """Returns one of the file's open descriptors if the file is not empty and is open only for reading; otherwise
        None."""
        try:
            there = os.stat(self.at(1, path))
        except OSError:
            return None
        having = [f for f in self.files if os.path.samestat(os.fstat(f.fds[1]), there)]
        return having[0] if having and there.st_size and not any(f.flags & WRITES for f in having) else None

    def detach_readers(self, path, fd):
        """Called after the mount has opened `path` with O_TRUNC as `fd`. If the mount left the file's readers on the
        old inode, this replaces the local file too, so that the local readers also keep the old contents."""
        reader = self.find_reader(path)
        if reader and not os.path.samestat(os.fstat(reader.fds[0]), os.fstat(fd)):
            os.unlink(self.at(1, path))
            os.close(os.open(self.at(1, path), os.O_CREAT | os.O_WRONLY, 0o644))

    def one(self):
        return self.rng.choice(self.files) if self.files else None

    def write(self):
        f, data, off = self.one(), self.data(), self.rng.randrange(20_000)
        if not f:
            return

        def write(side):
            if f.flags & os.O_APPEND:
                return os.write(f.fds[side], data)
            return os.pwrite(f.fds[side], data, off)
        self.same(write, f.name, len(data), off)

    def read(self):
        f = self.one()
        if not f:
            return

        def read(side):
            return os.pread(f.fds[side], 1 << 20, 0)
        self.same(read, f.name)

    def truncate(self):
        f, size = self.one(), self.rng.choice([0, 5, self.rng.randrange(30_000)])
        if not f:
            return

        def ftruncate(side):
            os.ftruncate(f.fds[side], size)
        self.both(ftruncate, f.name, size)

    def cut(self):
        path, size = self.path(), self.rng.choice([0, 5, self.rng.randrange(30_000)])

        def truncate(side):
            os.truncate(self.at(side, path), size)
        self.both(truncate, path, size)

    def sync(self):
        f = self.one()
        if not f:
            return

        def fsync(side):
            os.fsync(f.fds[side])
        self.both(fsync, f.name)

    def map(self):
        f, data = self.one(), self.rng.randbytes(50)
        if not f or f.flags & os.O_ACCMODE != os.O_RDWR:
            return
        size = os.fstat(f.fds[1]).st_size
        if not size:
            return
        at = self.rng.randrange(size)

        def store(side):
            with mmap.mmap(f.fds[side], size) as m:
                m[at:at + 50] = data[:size - at]
                m.flush()
        self.both(store, f.name, at)

    def lock(self):
        f, kind = self.one(), self.rng.choice([fcntl.F_RDLCK, fcntl.F_WRLCK, fcntl.F_UNLCK])
        ranges = self.rng.random() < 0.5
        start, n = self.rng.randrange(100), self.rng.randrange(100)
        if not f:
            return

        def lock(side):
            if ranges:
                fcntl.fcntl(f.fds[side], F_OFD_SETLK, struct.pack("hhqqi4x", kind, 0, start, n, 0))
            else:
                how = {fcntl.F_RDLCK: fcntl.LOCK_SH, fcntl.F_WRLCK: fcntl.LOCK_EX, fcntl.F_UNLCK: fcntl.LOCK_UN}
                fcntl.flock(f.fds[side], how[kind] | fcntl.LOCK_NB)
        self.both(lock, f.name, kind, (start, n) if ranges else "all")

    def close(self):
        if self.files:
            f = self.files.pop(self.rng.randrange(len(self.files)))
            self.history.append(f"close {f.name}")
            f.close()

    # ---- Operations on names

    def rename(self):
        folders = self.rng.random() < 0.4
        a, b = (self.rng.choice(FOLDERS[1:]) if folders else self.path() for _ in range(2))

        def rename(side):
            os.rename(self.at(side, a), self.at(side, b))
        self.both(rename, a, b)

    def unlink(self):
        path = self.path()

        def unlink(side):
            os.unlink(self.at(side, path))
        self.both(unlink, path)

    def mkdir(self):
        path = self.rng.choice(FOLDERS[1:])

        def mkdir(side):
            os.mkdir(self.at(side, path))
        self.both(mkdir, path)

    def rmdir(self):
        path = self.rng.choice(FOLDERS[1:])

        def rmdir(side):
            os.rmdir(self.at(side, path))
        self.both(rmdir, path)

    def link(self):
        a, b = self.path(), self.path()

        def link(side):
            os.link(self.at(side, a), self.at(side, b))
            if side == 1:
                shutil.copyfile(self.at(1, a), self.roots[1] + ".copy")
                os.replace(self.roots[1] + ".copy", self.at(1, b))
        self.both(link, a, b)

    def folder(self):
        """Opens a random directory. At most three stay open, so this may first close the oldest."""
        if len(self.folders) > 2:
            self.folders.pop(0).close()
        path = self.rng.choice(FOLDERS)

        def opendir(side):
            return os.open(self.at(side, path), os.O_RDONLY | os.O_DIRECTORY)
        fds = self.both(opendir, path)
        if fds:
            self.folders.append(Open(path, fds, os.O_RDONLY))

    # ---- Comparisons

    def look(self):
        """Compares the listings of all directories, both by path and through the open directory descriptors."""
        for path in FOLDERS:
            def scandir(side, path=path):
                return sorted((e.name, e.is_dir(), e.stat().st_size if e.is_file() else 0)
                              for e in os.scandir(self.at(side, path)))
            self.same(scandir, path)
        for f in self.folders:
            if os.fstat(f.fds[1]).st_nlink == 0:  # opening "." in a removed directory fails with ENOENT
                continue

            # Reopen the directory, because a descriptor lists the names as they were when it was opened.
            def listdir(side, f=f):
                fd = os.open(".", os.O_RDONLY | os.O_DIRECTORY, dir_fd=f.fds[side])
                try:
                    return sorted(os.listdir(fd))
                finally:
                    os.close(fd)
            self.same(listdir, f.name)

    def read_whole(self):
        path = self.path()

        def read_whole(side):
            with open(self.at(side, path), "rb") as f:
                return f.read()
        self.same(read_whole, path)

    def compare_open_files(self):
        """Compares the size of each open file, and which descriptors and paths refer to the same inode."""
        def fstat(side):
            found, nodes = [], {}
            for f in self.files:
                st = os.fstat(f.fds[side])
                found.append((f.name, st.st_size, stat.S_IFMT(st.st_mode), nodes.setdefault(st.st_ino, len(nodes))))
            for path in sorted({f.name for f in self.files}):
                try:
                    st = os.stat(self.at(side, path))
                    found.append((path, st.st_size, nodes.setdefault(st.st_ino, len(nodes))))
                except OSError as e:
                    found.append((path, errno.errorcode[e.errno]))
            return found
        self.same(fstat)
        self.history.pop()

    def play(self, steps):
        try:
            for _ in range(steps):
                self.rng.choice(self.moves)()
                self.compare_open_files()
            self.look()
        finally:
            for f in self.files + self.folders:
                f.close()
        self.files, self.folders = [], []
        self.look()


def files_of(folder):
    """Returns {relative path: contents} of all files below the directory."""
    found = {}
    for top, _, names in os.walk(folder):
        for name in names:
            with open(os.path.join(top, name), "rb") as f:
                found[os.path.relpath(os.path.join(top, name), folder)] = f.read()
    return found
