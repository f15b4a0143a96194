# SPDX-License-Identifier: Apache-2.0
"""The note about local files that a mount hides."""

import os
import subprocess

import pytest

NOTE = "is not empty, and the mount hides its files"


@pytest.mark.parametrize("script", ["", "mkdir out; echo 1 > out/checkpoint", "touch .hidden", "ln -s missing link"],
                         ids=["empty", "checkpoint", "dot-file", "dangling-link"])
@pytest.mark.needs("fuse")
def test_one_note_says_that_a_mount_hides_local_files(zc, script):
    (point, cache), (source, _) = zc.place(), zc.place()
    subprocess.run(["sh", "-ec", script], cwd=point, check=True)
    before = os.listdir(point)
    words = ["--cache-dir", cache, "--writable", f"file://{source}", point]
    said = [zc.ok("mount", *words).stderr]
    zc.ok("umount", point)
    said.append(zc.ok("run", *words, "--", "true").stderr)
    assert [text.count(NOTE) for text in said] == [1 if script else 0] * 2
    assert os.listdir(point) == before


@pytest.mark.needs("fuse")
def test_the_files_of_a_dead_mount_do_not_count(zc):
    source, _ = zc.place()
    os.mkdir(source + "/data")
    m = zc.mount(f"file://{source}", keep=True)
    m.kill()
    assert NOTE not in zc.ok("run", "--cache-dir", m.cache, f"file://{source}", m.path, "--", "true").stderr
