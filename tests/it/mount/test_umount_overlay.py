# SPDX-License-Identifier: Apache-2.0
"""Tests of an unmount while an overlay above the mount keeps its daemon running."""

import os
import subprocess
from pathlib import Path

import pytest
from support.zcache import wait_for

pytestmark = pytest.mark.needs("fuse", "root")


@pytest.mark.nightly
def test_the_command_says_what_it_waits_for(zc, work):
    source, empty, overlay, messages = (Path(work, name) for name in ("source", "empty", "overlay", "messages"))
    for directory in (source, empty, overlay):
        directory.mkdir()
    mount = zc.mount(f"file://{source}")
    subprocess.run(["mount", "-t", "overlay", "-o", f"lowerdir={mount}:{empty}", "overlay", overlay], check=True)
    with messages.open("w") as stderr:
        command = subprocess.Popen([zc.binary, "umount", "--timeout", "1h", os.fspath(mount)], env=zc.env,
                                   stderr=stderr)
    try:
        wait_for(lambda: "unmount any overlay" in messages.read_text())
    finally:
        subprocess.run(["umount", overlay], check=True)
        status = command.wait()
    assert status == 0 and messages.read_text().count("waiting") == 1
    mount.ended()
