# SPDX-License-Identifier: Apache-2.0
"""The daemon's own references to its mount do not make an unmount fail."""

import os
import subprocess
from pathlib import Path

import pytest
from support.keeper import keeper, kill, remount  # noqa: F401
from support.paths import helper_library
from support.upgrade import fill
from support.zcache import mounts_below, wait_for

pytestmark = pytest.mark.needs("fuse", "root")

VIEW = ["--metadata-ttl", "indefinite", "--kernel-view", "on"]


def preload(zc, setting):
    return ["env", f"LD_PRELOAD={helper_library(zc.binary, 'pause_at')}", setting]


def invalidate_view(zc, source, prefix):
    m = zc.mount(source, *VIEW, prefix=prefix)
    m.read("d/f")
    return m


def recover(zc, source, prefix):
    m = zc.mount(source)
    os.listdir(m.join("d"))
    kill(m)
    return remount(m, prefix=prefix)


# a call that the daemon makes on its own mount -> what causes it
CALLS = {"reconfigure": invalidate_view, "fchdir": recover}


@pytest.fixture
def paused(request, zc, work):
    """A mount whose daemon pauses before one of CALLS, and the file whose deletion resumes it."""
    cause, control = CALLS[request.param], Path(work, request.param)
    if cause is recover:
        request.getfixturevalue("keeper")()
    control.touch()
    try:
        m = cause(zc, fill(work, {"d/f": 100_000})[0], preload(zc, f"ZC_PAUSE_AT={work}"))
        wait_for(lambda: control.stat().st_size, 60, message="the daemon did not make the call")
        yield m, control
    finally:
        control.unlink(missing_ok=True)


@pytest.mark.parametrize("paused", CALLS, indirect=True)
def test_an_unmount_waits_for_the_daemon(zc, paused):
    """The daemon resumes only after the kernel has answered the command's first attempt."""
    m, control = paused
    command = [*preload(zc, f"ZC_RESUME={control}"), zc.binary, "umount", m.path]
    with subprocess.Popen(command, env=zc.env) as unmount:
        wait_for(lambda: not control.exists() or not mounts_below(m.path), 60)
        control.unlink(missing_ok=True)
        assert unmount.wait(120) == 0
    m.ended()


@pytest.mark.parametrize("paused", ["fchdir"], indirect=True)
def test_a_drain_waits_for_the_daemon(zc, paused):
    m, control = paused
    with subprocess.Popen([zc.binary, "umount", "--drain", m.path], env=zc.env, stderr=subprocess.PIPE) as unmount:
        message = unmount.stderr.readline()
        control.unlink()
        assert unmount.wait(120) == 0, message
    m.ended()


@pytest.mark.parametrize("paused", ["reconfigure"], indirect=True)
def test_an_invalidation_leaves_the_mount_idle(paused):
    """umount(8) calls no helper for an overlay, so it makes a single attempt."""
    m, control = paused
    subprocess.run(["umount", m.path], check=True, timeout=60)
    control.unlink()
    m.ended()


@pytest.mark.parametrize("paused", ["fchdir"], indirect=True)
def test_an_error_names_who_uses_the_mount(zc, paused):
    m, _ = paused
    root = os.open(m, os.O_PATH)
    zc.fails("umount", "--timeout", "1h", m, words=f"in use by 1 process; .*\n  {os.getpid()} ")
    os.close(root)
    zc.fails("umount", "--timeout", "200ms", m, words=rf"in use by its daemon \(process {m.pid}\)")


def test_a_nested_mount_is_not_waited_for(zc, work):
    m = zc.mount(fill(work, {"d/f": 1})[0])
    subprocess.run(["mount", "-t", "tmpfs", "tmpfs", m.join("d")], check=True)
    try:
        zc.fails("umount", "--timeout", "1h", m, words="contains another mount")
    finally:
        subprocess.run(["umount", m.join("d")], check=True)
