# SPDX-License-Identifier: Apache-2.0
"""The credentials of a pod with runAsUser and fsGroup, for one thread and the threads and processes that it starts.

The user keeps CAP_DAC_READ_SEARCH, because the tests' programs and directories may lie in root's home directory. That
capability allows no change of a file. The C library would switch all threads, so this module makes the system calls."""

import contextlib
import ctypes
import os
import platform
import struct

USER, FS_GROUP = 1000, 2000

LIBC = ctypes.CDLL(None, use_errno=True)
CAP_DAC_READ_SEARCH, CAPABILITY_VERSION = 2, 0x20080522
PR_SET_DUMPABLE, PR_SET_SECUREBITS, PR_CAP_AMBIENT, PR_CAP_AMBIENT_RAISE = 4, 28, 47, 2
SECBIT_NO_SETUID_FIXUP = 4
# machine -> the numbers of setgroups, setresgid and setresuid
SYSTEM_CALLS = {"x86_64": (116, 119, 117), "aarch64": (159, 149, 147)}


def _call(function, *arguments):
    if function(*(ctypes.c_long(a) if isinstance(a, int) else a for a in arguments)) < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


def _set_ids(uid, gid, groups):
    setgroups, setresgid, setresuid = SYSTEM_CALLS[platform.machine()]
    _call(LIBC.syscall, setgroups, len(groups), (ctypes.c_uint32 * len(groups))(*groups))
    _call(LIBC.syscall, setresgid, gid, gid, gid)
    _call(LIBC.syscall, setresuid, uid, uid, uid)
    _call(LIBC.prctl, PR_SET_DUMPABLE, 1, 0, 0, 0)  # the change has cleared this flag of the whole process


def _use_capabilities(mask=None):
    """Makes the capabilities in `mask` effective and inheritable. Without a mask, restores those of root."""
    header, sets = struct.pack("Ii", CAPABILITY_VERSION, 0), (ctypes.c_uint32 * 6)()
    _call(LIBC.capget, header, sets)
    low, high = sets[1], sets[4]  # the permitted set
    sets[:] = (low, low, 0, high, high, 0) if mask is None else (mask, low, mask, 0, high, 0)
    _call(LIBC.capset, header, sets)


def become_user():
    _use_capabilities()
    _call(LIBC.prctl, PR_SET_SECUREBITS, SECBIT_NO_SETUID_FIXUP, 0, 0, 0)
    _set_ids(USER, USER, [FS_GROUP])
    _use_capabilities(1 << CAP_DAC_READ_SEARCH)
    _call(LIBC.prctl, PR_CAP_AMBIENT, PR_CAP_AMBIENT_RAISE, CAP_DAC_READ_SEARCH, 0, 0)


def _become_root():
    _use_capabilities()
    _set_ids(0, 0, [])
    _call(LIBC.prctl, PR_SET_SECUREBITS, 0, 0, 0, 0)


@contextlib.contextmanager
def switched(to_user):
    """Runs a block as the pod's user or as root. Blocks can be nested."""
    was_user = os.geteuid() == USER and os.getgroups() == [FS_GROUP]
    if to_user != was_user:
        (become_user if to_user else _become_root)()
    try:
        yield
    finally:
        if to_user != was_user:
            (become_user if was_user else _become_root)()
