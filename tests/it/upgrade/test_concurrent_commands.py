# SPDX-License-Identifier: Apache-2.0
"""Commands that have reached a daemon when an upgrade replaces it."""

import contextlib
import copy
import json
import shlex
import subprocess
from pathlib import Path

import pytest
from servers.filterproxy import FilterProxy
from support.filtered_bucket import Bucket
from support.loopback import Nodes
from support.releases import PREVIOUS, release_binary
from support.upgrade import fill, upgrade
from support.zcache import mounts_below, wait_for

pytestmark = pytest.mark.needs("fuse")


@contextlib.contextmanager
def overtaken(m, call, *arguments, after_upgrade=lambda: None):
    """Yields a command's process, which has paused before `call` (tests/helpers/pause_at.c) for a whole upgrade."""
    zc, control = m.zc, Path(m.zc.work, call)
    preload = zc.preload("pause_at")
    control.touch()
    with subprocess.Popen([zc.binary, *arguments], env=zc.env | {"LD_PRELOAD": preload, "ZC_PAUSE_AT": str(zc.work)},
                          stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as command:
        try:
            wait_for(lambda: control.stat().st_size, message=f"the command did not reach {call}")
            upgrade(m)
            after_upgrade()
        finally:
            control.unlink()
        yield command


def output_of(command):
    output, errors = command.communicate()
    assert command.returncode == 0, errors
    return output


@pytest.fixture
def mount(zc, work):
    m = zc.mount(fill(work, {"file": 100_000})[0])
    m.read("file")
    return m


@pytest.fixture(params=[None, PREVIOUS])
def either(request, zc):
    """A copy of `zc` that runs this build or the last release."""
    other = copy.copy(zc)
    other.binary, other.place = release_binary(request.param) if request.param else zc.binary, zc.place
    return other


def test_the_successor_reports_the_status(mount):
    with overtaken(mount, "GET", "status", "--json", mount.path) as command:
        assert json.loads(output_of(command))["pid"] == mount.pid


def test_the_successor_answers_a_query_about_paths(zc, mount):
    arguments = "locate", "--json", mount.join("file")
    with overtaken(mount, "POST", *arguments) as command:
        assert output_of(command) == zc.ok(*arguments).stdout


def test_a_change_is_not_sent_twice(zc, mount):
    """The command cannot know whether the old daemon has carried it out."""
    with overtaken(mount, "POST", "pin", mount.join("file")) as command:
        assert command.wait() == 1
    assert mount.status()["pins"] == []


@pytest.mark.parametrize("call", ["GET", "POST"])
def test_an_upgrade_is_overtaken(zc, mount, call):
    with overtaken(mount, call, "upgrade", "--program", zc.binary, mount.path) as command:
        assert "took over" in output_of(command)
    mount.pid = mount.status()["pid"]


@pytest.mark.needs("root")
def test_an_unmount_waits_for_the_uploads_of_the_successor(zc, stores, new_bucket):
    server = stores.get("versitygw")
    with FilterProxy(server) as proxy:
        bucket = Bucket(zc, server, new_bucket(server), proxy)
        m = bucket.mount("--write-back")
        bucket.reject("PutObject")
        saved = Path(m.join("saved"))
        with overtaken(m, "umount2", "umount", m.path, after_upgrade=lambda: saved.write_bytes(b"data")) as command:
            wait_for(lambda: not mounts_below(m.path))
            told = command.stderr.readline()  # the progress of the uploads
            proxy.filter = lambda request: None
            assert command.wait() == 0, told
            assert bucket.get("saved") == b"data"
        m.ended()


def test_the_socket_has_a_listener_while_it_is_replaced(zc, either, work):
    m = zc.mount(fill(work, {"file": 1})[0], env={"LD_PRELOAD": zc.preload("pause_at"), "ZC_PAUSE_AT": work})
    control = Path(work, "listen")
    control.touch()
    with subprocess.Popen([zc.binary, "upgrade", "--program", zc.binary, m.path], env=zc.env) as command:
        try:
            wait_for(lambda: control.stat().st_size, message="the new daemon did not reach listen")
            during = either.run("status", "--json", m)
        finally:
            control.unlink()
    previous, m.pid = m.pid, json.loads(either.ok("status", "--json", m).stdout)["pid"]
    assert command.returncode == 0 and m.pid != previous
    assert during.returncode == 0 and json.loads(during.stdout)["pid"] == previous, during.stderr
    either.ok("umount", "--drain", m)
    m.ended()


@pytest.mark.parametrize("call", ["GET", "signal"])
def test_a_drain_goes_to_the_successor(zc, either, work, call):
    m = either.mount(fill(work, {"file": 1})[0])
    m.zc = zc
    with overtaken(m, call, "umount", "--drain", m.path) as command:
        output_of(command)
    m.ended()


@pytest.mark.nightly
@pytest.mark.usefixtures("idle_clock")
def test_an_upgrade_does_not_cut_a_drain_off(zc, either, work):
    """The old daemon pauses before it asks the other node to fetch its data."""
    source, content = fill(work, {f"d/{i}": 10_000 for i in range(40)})
    stays = Nodes(zc).start(1, source)
    leaves = Nodes(either).start(2, source, env={"LD_PRELOAD": zc.preload("pause_at"), "ZC_PAUSE_AT": work})
    leaves.zc = zc
    Nodes.meet(stays, leaves)
    zc.ok("warm", "--cluster", stays)
    downloads = stays.requests()["gets"]
    assert downloads < len(content)
    control = Path(work, "POST")
    control.touch()
    with subprocess.Popen([zc.binary, "umount", "--drain", leaves.path], env=zc.env, stderr=subprocess.PIPE,
                          text=True) as command:
        try:
            wait_for(lambda: control.stat().st_size, message="the daemon did not begin to drain")
            upgraded = zc.run("upgrade", "--program", zc.binary, leaves)
        finally:
            control.unlink()
        output_of(command)
    assert "the mount is ending" in upgraded.stderr
    leaves.ended()
    assert all(stays.read(name) == data for name, data in content.items())
    assert stays.requests()["gets"] == downloads


@pytest.mark.parametrize("serve", [False, True], ids=["mount", "server"])
def test_a_drain_fails_if_its_daemon_is_killed(zc, work, serve):
    source = fill(work, {f"d/{i}": 10_000 for i in range(40)})[0]
    stays = Nodes(zc).start(1, source)
    leaves = Nodes(zc).start(2, source, serve=serve, env={"LD_PRELOAD": zc.preload("pause_at"), "ZC_PAUSE_AT": work})
    Nodes.meet(stays, leaves)
    zc.ok("warm", "--cluster", stays)
    control = Path(work, "POST")
    control.touch()
    with subprocess.Popen([zc.binary, "umount", "--drain", leaves.path], env=zc.env, stderr=subprocess.PIPE,
                          text=True) as command:
        try:
            wait_for(lambda: control.stat().st_size, message="the daemon did not begin to drain")
            leaves.kill()
        finally:
            control.unlink()
        told = command.communicate()[1]
    assert command.returncode == 1 and "died during the drain" in told, told
    zc.ok(*shlex.split(told.splitlines()[-1].split("run: zcache ")[1]))
    assert not mounts_below(leaves.path)
