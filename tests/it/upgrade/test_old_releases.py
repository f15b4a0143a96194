# SPDX-License-Identifier: Apache-2.0
# ruff: noqa: F811 (parameters name imported fixtures)
"""Tests of the refusal of daemons and cluster nodes before release 0.10.0.

No such release is built. Its part is played by 0.10.0 with another version number or state, or by this build without a
feature bit."""

import copy
import os
import re
import shlex
import shutil
from pathlib import Path

import pytest
from support.handover import Program
from support.held_state import held_state
from support.keeper import end, keeper, remount  # noqa: F401
from support.loopback import Nodes, said
from support.planted import Fault, planted
from support.recorded_bucket import DENIED, recorded_bucket  # noqa: F401
from support.releases import RELEASE_0_10, release_binary
from support.upgrade import fill, gone
from support.zcache import mounts_below, wait_for


def running(zc, binary):
    other = copy.copy(zc)
    other.binary, other.place = str(binary), zc.place
    return other


def advised(message, command):
    return shlex.split(re.search(f"'zcache ({command} [^']*)'", message)[1])


@pytest.fixture
def release_0_9(zc):
    """0.9.0 follows 0.10.0 as text."""
    binary = Path(shutil.copy(release_binary(RELEASE_0_10), zc.work))
    binary.write_bytes(binary.read_bytes().replace(b"0.10.0\0", b"0.9.0\0\0"))
    return running(zc, binary)


@pytest.mark.parametrize("command", ["this build", "its own"])
def test_an_old_daemon_keeps_serving_until_it_goes_through_0_10(zc, work, release_0_9, command):
    """The first command is that of a package: the new executable has replaced the old one."""
    m = release_0_9.mount(fill(work, {"f": 10})[0], "--writable")
    user = zc if command == "this build" else running(zc, shutil.copy(release_0_9.binary, work + "/command"))
    os.replace(shutil.copy(zc.binary, work + "/new"), release_0_9.binary)
    with Program(m.path) as job:
        job.run("f = open_in('new', os.O_WRONLY | os.O_CREAT); os.write(f, b'before, ')")
        refusal = user.fails("upgrade", "--timeout", "10s", m, status=1,
                             words=["still 0.9.0", "from release 0.9.0: unmount and mount again"]).stderr
        assert (m.status()["pid"], m.status()["taken_over"]) == (m.pid, 0)
        for binary in release_binary(RELEASE_0_10), zc.binary:
            zc.ok(*(binary if word == "FILE" else word for word in advised(refusal, "upgrade")))
            previous, m.pid = m.pid, m.status()["pid"]
            gone(previous)
        assert os.path.samefile(f"/proc/{m.pid}/exe", zc.binary)
        job.run("os.write(f, b'after'); os.close(f)")
    assert Path(work, "source/new").read_bytes() == b"before, after"


def rename_field(keeper_process, old, new):
    """Makes the state that the keeper holds lack a field."""
    state = held_state(keeper_process)
    assert old in state.read_bytes() and len(old) == len(new)
    state.write_bytes(state.read_bytes().replace(old, new))


@pytest.mark.parametrize("remedy", ["0.10.0", "umount"])
def test_the_keeper_retains_the_mount_of_an_old_daemon(zc, work, keeper, remedy):
    """A state of release 0.7.0 or earlier has no count of lost writes."""
    process, previous = keeper(), running(zc, release_binary(RELEASE_0_10))
    source, content = fill(work, {"f": 10})
    m = previous.mount(source, "--writable")
    with Program(m.path) as job:
        if remedy == "0.10.0":
            job.run("f = open_in('new', os.O_WRONLY | os.O_CREAT); os.write(f, b'before, ')")
        end(m)
        rename_field(process, b"lost_mappings", b"unknown_field")
        for _ in range(2):  # as a container is restarted
            refusal = zc.fails("mount", "--writable", "--cache-dir", m.cache, source, m.path, status=1,
                               words="let release 0.10.0 take it over first").stderr
            assert mounts_below(m.path) == [m.path]
        if remedy == "0.10.0":
            end(remount(m, "--writable"))
        else:
            zc.ok(*advised(refusal, "umount"))
        m.zc = zc
        m = remount(m, "--writable")
        assert m.read("f") == content["f"]
        if remedy == "0.10.0":
            job.run("os.write(f, b'after'); os.close(f)")
            assert Path(work, "source/new").read_bytes() == b"before, after"


@pytest.mark.parametrize("server", ["versitygw"], indirect=True)
def test_a_lost_write_that_a_state_only_counts_fails_the_unmount(zc, bucket, keeper):
    """Release 0.8.0 has no names for lost writes, nor has 0.10.0 for those that it has taken over from it."""
    process = keeper()
    bucket.put("labels", b"old")
    m = running(zc, release_binary(RELEASE_0_10)).mount(f"s3://{bucket.name}", "--writable", "--prefetch", "off",
                                                        server=bucket.proxy)
    bucket.proxy.filter = lambda request: DENIED if request.operation == "GetObject" else None
    with open(m.join("labels"), "r+b", buffering=0) as file, pytest.raises(OSError):
        file.write(b"new")
    end(m)
    rename_field(process, b"lost_write", b"other_name")
    m = bucket.mount("--prefetch", "off", point=m.path, cache=m.cache)
    zc.fails("umount", m, words="1 mapped file", status=1)
    m.ended()


def test_a_node_without_all_features_is_named_with_the_remedy(zc, work):
    source, content = fill(work, {f"d/{i}": 100_000 for i in range(8)})
    advice = r"node n1 \(127.*\) runs a release before 0.10.0.*upgrade it to 0.10.0 first, or mount it again"
    nodes = Nodes(zc)
    # Release 0.9.0 sets six of the seven bits.
    with planted(work, Fault("cluster/membership/members.c", "(d.features & ZC_FEATURES) != ZC_FEATURES", "false"),
                 Fault("cluster/membership/live.c", "features = ZC_FEATURES;", "features = 0x3f;")) as build:
        old = Nodes(build).start(1, source)
        new = nodes.start(2, source)
        wait_for(lambda: new.status()["cluster"]["rejection"])
        assert re.search(advice, zc.ok("status", new).stdout)
        report = zc.run("status", "--cluster", new)
        assert re.search(advice, report.stdout) and report.returncode == 3
        assert said(zc, "runs a release before 0.10.0") and new.status()["cluster"]["nodes"] == 1
        for node in old, new:
            assert {name: node.read(name) for name in content} == content
        assert old.umount().returncode == 0
    Nodes.meet(new, nodes.start(1, source, "--join", nodes.address(2)))
    assert new.status()["cluster"]["rejection"] == ""
