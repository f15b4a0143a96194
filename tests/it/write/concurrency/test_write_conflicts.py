# SPDX-License-Identifier: Apache-2.0
"""Tests that losing the race for a name is a normal result, after which the mount shows the winner's file."""

import ctypes
import os
from pathlib import Path

import pytest
from support.readers import LIBC
from support.watched_bucket import watched_bucket  # noqa: F401
from support.zcache import wait_for

AT_FDCWD, RENAME_NOREPLACE = -100, 1


def saved(path):
    path.write_text(str(path))
    return path


def rename_no_replace(old, new):
    if LIBC.renameat2(AT_FDCWD, bytes(old), AT_FDCWD, bytes(new), RENAME_NOREPLACE) < 0:
        raise OSError(ctypes.get_errno(), "renameat2")


# Each function claims the path. `own` is a name that only this machine uses.
CLAIMS = {
    "open": lambda path, own: path.touch(exist_ok=False),
    "mkdir": lambda path, own: path.mkdir(),
    "symlink": lambda path, own: path.symlink_to(own),
    "link": lambda path, own: os.link(saved(path.with_name(own)), path),
    "link-temporary": lambda path, own: os.link(saved(path.with_name(own + ".tmp")), path),
    "rename": lambda path, own: rename_no_replace(saved(path.with_name(own)), path),
    "rename-temporary": lambda path, own: rename_no_replace(saved(path.with_name(own + ".tmp")), path),
}


@pytest.mark.parametrize("claim", CLAIMS)
def test_the_loser_gets_eexist_and_its_mount_stays_healthy(zc, bucket, claim):
    bucket.write({"other": b"other"})
    winner, loser = (zc.mount(bucket.url, "--writable", "--metadata-ttl", "indefinite", server=bucket) for _ in "ab")
    os.listdir(loser)
    CLAIMS[claim](Path(winner, "commit"), "winner")
    with pytest.raises(FileExistsError):
        CLAIMS[claim](Path(loser, "commit"), "loser")
    assert "healthy" in zc.ok("status", loser).stdout and "not written" not in zc.log_tail()
    assert loser.umount().returncode == 0


def test_renaming_a_remotely_replaced_file_shows_the_moved_version(zc, bucket):
    bucket.write({"a": b"old"})
    m = zc.mount(bucket.url, "--writable", "--metadata-ttl", "indefinite", server=bucket)
    assert m.read("a") == b"old"
    bucket.write({"a": b"theirs"})
    os.rename(m.join("a"), m.join("b"))
    wait_for(lambda: os.stat(m.join("b")).st_size == len(b"theirs"))
    assert m.read("b") == b"theirs"
