# SPDX-License-Identifier: Apache-2.0
"""Cache disks on loop devices, which can fail or hang."""

import contextlib
import fcntl
import os
import struct
import subprocess
from pathlib import Path

import pytest
from support.zcache import wait_for

FS_IOC_SHUTDOWN, NO_LOG_FLUSH = 0x8004587D, 2
LOOP_SET_STATUS64, LOOP_GET_STATUS64 = 0x4C04, 0x4C05
LOOP_INFO_BYTES, SIZE_LIMIT_OFFSET = 232, 32  # of struct loop_info64


def run(*command):
    return subprocess.run(command, check=True, capture_output=True, text=True).stdout


def limit_size(device, size):
    """Fails all I/O of a loop device beyond `size`. A truncated image would grow again with the next write."""
    with open(device, "rb", buffering=0) as loop:
        status = bytearray(LOOP_INFO_BYTES)
        fcntl.ioctl(loop, LOOP_GET_STATUS64, status)
        struct.pack_into("Q", status, SIZE_LIMIT_OFFSET, size)
        fcntl.ioctl(loop, LOOP_SET_STATUS64, status)


class LoopDisk:
    def __init__(self, directory, kind, size, mkfs=()):
        self.image, self.path = directory / "image", directory / "disk"
        self.cache = str(self.path / "cache")
        self.path.mkdir()
        run("truncate", "--size", size, self.image)
        run(f"mkfs.{kind}", "-q", *mkfs, self.image)
        run("mount", "-o", "loop", self.image, self.path)
        self.device = run("findmnt", "--noheadings", "--output", "SOURCE", self.path).strip()

    def close(self):
        run("umount", "--lazy", self.path)
        self.image.unlink()

    def evict(self):
        """Removes the disk's files from the page cache."""
        run("sync", "--file-system", self.path)
        for path in filter(Path.is_file, self.path.rglob("*")):
            with path.open("rb") as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)

    def shut_down(self):
        """Fails all further operations, as the kernel does when a device disappears."""
        fd = os.open(self.path, os.O_RDONLY)
        try:
            fcntl.ioctl(fd, FS_IOC_SHUTDOWN, struct.pack("I", NO_LOG_FLUSH))
        finally:
            os.close(fd)

    def lose_device(self):
        """Fails all further I/O without notice to the file system."""
        while int(run("blockdev", "--getsize64", self.device)):  # a write between these steps extends the image
            os.truncate(self.image, 0)
            run("losetup", "--set-capacity", self.device)

    @contextlib.contextmanager
    def frozen(self, path=None):
        """Blocks all writes."""
        run("fsfreeze", "--freeze", path or self.path)
        try:
            yield
        finally:
            run("fsfreeze", "--unfreeze", path or self.path)

    @contextlib.contextmanager
    def hung(self):
        """Blocks all I/O of a disk that was made `nested`: its device gets stuck in a write to the frozen image."""
        assert self.image.parent.is_mount()
        in_flight = Path("/sys/block", os.path.basename(self.device), "inflight")
        with self.frozen(self.image.parent):
            writer = subprocess.Popen(["dd", "if=/dev/zero", f"of={self.path}/stuck", "bs=4K", "count=1",
                                       "oflag=direct", "status=none"])
            wait_for(lambda: int(in_flight.read_text("ascii").split()[1]))
            yield
        writer.wait()


@pytest.fixture
def loop_disk(tmp_path_factory):
    """Makes disks. Request it before `zc`, so that they outlive the mounts."""
    with contextlib.ExitStack() as disks:
        def make(kind="ext4", size="300M", nested=False, mkfs=()):
            directory = make("ext4", size).path if nested else tmp_path_factory.mktemp("loop")
            return disks.enter_context(contextlib.closing(LoopDisk(directory, kind, size, mkfs)))

        yield make
