# SPDX-License-Identifier: Apache-2.0
"""Ways to read a mount's files and directories that several test files use."""

import ctypes
import hashlib
import os
import pathlib
import stat
import subprocess
import sys

from support.data import files_below, sha256_of
from support.machine import missing
from support.zcache import wait_for

# A program that maps a file and prints the MD5 of the page at each offset that it reads from standard input. It runs as
# a separate process because an I/O error in a mapping raises SIGBUS.
MAPPED = """
import hashlib, mmap, sys
with open(sys.argv[1], "rb") as f, mmap.mmap(f.fileno(), 0, prot=mmap.PROT_READ) as m:
    print("open", flush=True)
    for line in sys.stdin:
        at = int(line)
        print(hashlib.md5(m[at:at + 4096]).hexdigest(), flush=True)
"""


class Reader:
    """Keeps a file open and reads it with pread()."""

    def __init__(self, path):
        self.fd = os.open(path, os.O_RDONLY)

    def read(self, at):
        return hashlib.md5(os.pread(self.fd, 4096, at)).hexdigest()

    def close(self):
        os.close(self.fd)


class MapReader:
    def __init__(self, path):
        self.program = subprocess.Popen([sys.executable, "-c", MAPPED, path], stdin=subprocess.PIPE,
                                        stdout=subprocess.PIPE, text=True)
        assert self.program.stdout.readline() == "open\n"

    def read(self, at):
        self.program.stdin.write(f"{at}\n")
        self.program.stdin.flush()
        return self.program.stdout.readline().strip() or "SIGBUS"

    def close(self):
        self.program.communicate()


def same_tree(mount, folder, sizes):
    """Every name, size, kind and byte of the folder is in the mount, and nothing else."""
    assert sorted(files_below(mount.path)) == sorted(sizes)
    for path, size in sizes.items():
        st = os.stat(mount.join(path))
        assert stat.S_ISREG(st.st_mode) and st.st_size == size, path
        assert sha256_of(mount.join(path)) == sha256_of(os.path.join(folder, path)), path


def fuse_control(mount):
    """Returns the directory with the kernel's controls for a mount's FUSE connection."""
    connections = "/sys/fs/fuse/connections"
    if not os.path.ismount(connections):
        subprocess.run(["mount", "-t", "fusectl", "fusectl", connections], check=True)
    return pathlib.Path(connections, str(os.minor(os.stat(mount.path).st_dev)))


def wait_for_releases(mount):
    """Waits until the daemon has no file open for reading. The kernel reports a close after close() has returned."""
    # `fetch.open` omits the files that the kernel reads by passthrough. Both passthrough and fusectl need root.
    if "passthrough" not in missing:
        unanswered = fuse_control(mount) / "waiting"
        wait_for(lambda: int(unanswered.read_text()) == 0, message="a FUSE request stays unanswered")
    wait_for(lambda: not any(s["fetch"]["open"] for s in mount.status()["sources"]), message="a file stays open")


def pages_of(path):
    r = subprocess.run(["fincore", "--raw", "--noheadings", "--output", "PAGES", path], check=True,
                       capture_output=True, text=True)
    return int(r.stdout)


LIBC = ctypes.CDLL(None, use_errno=True)


def next_names(fd):
    """The names that one small getdents64(2) gives; readdir(3) would take all at once."""
    buf = ctypes.create_string_buffer(4096)
    n = LIBC.getdents64(fd, buf, len(buf))
    assert n >= 0, os.strerror(ctypes.get_errno())
    names, at = [], 0
    while at < n:
        length = int.from_bytes(buf.raw[at + 16:at + 18], sys.byteorder)
        names.append(os.fsdecode(buf.raw[at + 19:at + length].split(b"\0")[0]))
        at += length
    return [n for n in names if n not in (".", "..")], n == 0
