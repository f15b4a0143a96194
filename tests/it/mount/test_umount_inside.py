# SPDX-License-Identifier: Apache-2.0
"""Tests of an unmount whose own process uses the mount, as the last command of a shell script does."""

import os

import pytest


@pytest.fixture
def mount(zc, work):
    os.makedirs(os.path.join(work, "source", "sub"))
    return zc.mount(f"file://{work}/source", "--writable")


@pytest.mark.parametrize("directory, word", [("", None), ("", "."), ("sub", ".."), ("sub", None)])
def test_the_working_directory_does_not_keep_the_mount_busy(zc, mount, directory, word):
    zc.ok("umount", word or mount, cwd=mount.join(directory))
    mount.ended()


def test_redirected_output_is_named_as_the_cause(zc, mount):
    redirect = ["sh", "-c", 'exec "$@" > "$0"', mount.join("log")]
    zc.fails("umount", "--timeout", "0", mount, prefix=redirect, words="this command itself, which has .*/log open")
