# SPDX-License-Identifier: Apache-2.0
"""Functions of the C library that `os` lacks in a Python that was built for an old glibc, such as conda-forge's."""

import ctypes
import os

LIBC = ctypes.CDLL(None, use_errno=True)
MFD_CLOEXEC = 1


def _checked(result):
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result


def memfd_create(name):
    return _checked(LIBC.memfd_create(name.encode(), MFD_CLOEXEC))


def copy_file_range(source, target, count):
    return _checked(LIBC.copy_file_range(source, None, target, None, ctypes.c_size_t(count), 0))
