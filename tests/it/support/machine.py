# SPDX-License-Identifier: Apache-2.0
"""Isolation of a test process from its machine, and the features that the machine lacks.

Each worker has its own network, with only a loopback interface, so that no test reaches another machine and all workers
can use the same ports. It also has its own mounts, /run, /sbin and /dev/fuse, so that tests neither see nor change what
is installed or mounted. An ordinary user gets these in a user namespace."""

import ctypes
import glob
import os
import platform
import re
import stat
import subprocess
import tempfile
from pathlib import Path

import pytest
from support.guard import Guard
from support.paths import ROOT, cover

CLONE_NEWNS, CLONE_NEWUSER, CLONE_NEWNET = 0x00020000, 0x10000000, 0x40000000
DOCKER = "docker run --device /dev/fuse --cap-add SYS_ADMIN --cap-add NET_ADMIN --security-opt apparmor=unconfined"
REASONS = {
    "fuse": f"FUSE is not available. Run as root, make /dev/fuse and user namespaces accessible, or use: {DOCKER}",
    "network": f"no network namespace can be created. Run as root, allow user namespaces, or use: {DOCKER}",
    "root": "root with all privileges is needed. Run with sudo, or use: docker run --privileged",
    "mtab": "fusermount3 cannot unmount without /etc/mtab. Run: ln -s /proc/self/mounts /etc/mtab",
    "passthrough": "FUSE passthrough is not available. Run as root on Linux 6.9 or later, with CONFIG_FUSE_PASSTHROUGH",
}
missing = set()
guard = None  # ends the processes that this one starts; the guard of the controller ends the workers


def require(*features):
    """Skips the running test unless the machine has these features, which are keys of REASONS."""
    for feature in features:
        reason = REASONS[feature]
        if feature in missing:
            pytest.skip(reason)


def _unshare(flags):
    return ctypes.CDLL(None).unshare(flags) == 0


def _succeeds(*command):
    return subprocess.run(command, check=False, capture_output=True).returncode == 0


def _enter_user_namespace():
    uid, gid = os.geteuid(), os.getegid()
    os.environ.setdefault("LOGNAME", str(uid))  # Otherwise pytest would use root's temporary directory.
    if _succeeds("unshare", "--map-root-user", "--mount", "true") and _unshare(CLONE_NEWUSER):
        for name, text in ("setgroups", "deny"), ("uid_map", f"0 {uid} 1"), ("gid_map", f"0 {gid} 1"):
            Path("/proc/self", name).write_text(text, encoding="ascii")


def _isolate_network():
    loopback_up = ["ip", "link", "set", "lo", "up"]
    return _succeeds("unshare", "--net", *loopback_up) and _unshare(CLONE_NEWNET) and _succeeds(*loopback_up)


def _isolate_mounts():
    """A worker of xdist does not always run on its main thread, whose namespace /proc/self shows."""
    return _unshare(CLONE_NEWNS) and _succeeds("mount", "--make-rprivate", "/")


def _hide_daemons():
    """A copy of another daemon's mount would keep that daemon from exiting, and `umount --all` would find it."""
    with open("/proc/thread-self/mountinfo", encoding="utf-8", errors="surrogateescape") as f:
        points = [line.split(" ")[4] for line in f if " - fuse.zcache " in line or "zcache-view" in line]
    for point in reversed(points):
        _succeeds("umount", "-ilc", re.sub(r"\\([0-7]{3})", lambda m: chr(int(m[1], 8)), point))
    subprocess.run(cover("/run", "-t tmpfs -o mode=755 none", [ROOT, tempfile.gettempdir()]), shell=True, check=True)
    for sockets in "/run/zcache", "/run/zcache-keeper", "/tmp/zcache-0", "/dev/shm/zcache-0":
        if sockets.startswith("/run/") or _is_real_root():
            os.makedirs(sockets, 0o700, exist_ok=True)
        _succeeds("mount", "-t", "tmpfs", "-o", "mode=700", "none", sockets)


def _hide_installation():
    """Covers /sbin with a writable overlay that lacks the helpers of mount(8) and umount(8)."""
    sbin = os.path.realpath("/sbin")
    for name in "upper", "work":
        os.makedirs(f"/run/sbin/{name}")
    for helper in glob.glob(f"{sbin}/*.zcache"):
        _succeeds("mknod", f"/run/sbin/upper/{os.path.basename(helper)}", "c", "0", "0")  # a whiteout
    return _succeeds("mount", "-t", "overlay", "-o", f"lowerdir={sbin},upperdir=/run/sbin/upper,workdir=/run/sbin/work",
                     "none", sbin)


def _fuse_opens():
    try:
        os.close(os.open("/dev/fuse", os.O_RDWR))
    except OSError:
        return False
    return os.stat("/dev/fuse").st_rdev == os.makedev(10, 229)


def _copy_fuse_device():
    os.mknod("/run/fuse", stat.S_IFCHR | 0o600, os.stat("/dev/fuse").st_rdev)
    subprocess.run(["mount", "--bind", "/run/fuse", "/dev/fuse"], check=True)


def _is_real_root():
    return os.geteuid() == 0 and Path("/proc/self/uid_map").read_text(encoding="ascii").split()[2] == "4294967295"


def _kernel_has_passthrough():
    if [int(number) for number in re.findall(r"\d+", platform.release())[:2]] < [6, 9]:
        return False
    symbols = Path("/proc/kallsyms").read_bytes() if os.path.exists("/proc/kallsyms") else b""
    return not symbols or b" fuse_passthrough_open" in symbols


def isolate(runs_tests):
    """Isolates this process and its future children where it can, starts its guard, and fills in `missing`.

    A process that only starts workers must enter the user namespace for them, because they have several threads."""
    global guard
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    if os.geteuid() != 0:
        _enter_user_namespace()
    network = runs_tests and _isolate_network()
    guard = Guard(owns_network=network)
    if not runs_tests:
        return
    mounts = _isolate_mounts()
    if mounts:
        _hide_daemons()
    fuse = mounts and _fuse_opens()
    privileged = fuse and _is_real_root()
    own_sbin = mounts and _hide_installation()
    confined = not network or not os.access("/proc/sys/vm/swappiness", os.W_OK)  # as in most containers
    present = {
        "fuse": fuse,
        "mtab": os.path.exists("/etc/mtab"),
        "network": network and mounts,
        "root": privileged and own_sbin and not confined,
        "passthrough": privileged and _kernel_has_passthrough(),
    }
    if present["root"]:
        _copy_fuse_device()
    missing.update(feature for feature in REASONS if not present[feature])
