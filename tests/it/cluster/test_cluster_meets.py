# SPDX-License-Identifier: Apache-2.0
"""Nodes find each other whatever the spelling of addresses and sources, or the log and `status --cluster` say why
they do not."""

import base64
import os
import threading
import time

import pytest
from servers.oddstore import OddStore
from support.cluster import Net, sh
from support.loopback import Nodes, said
from support.zcache import wait_for

pytestmark = pytest.mark.waits


def make_key(path):
    with open(path, "w", encoding="ascii") as f:
        f.write(base64.b64encode(os.urandom(32)).decode())
    return path


@pytest.fixture
def key(work):
    return make_key(os.path.join(work, "key"))


@pytest.fixture
def folder(work):
    path = os.path.join(work, "data")
    os.makedirs(path)
    for i in range(20):
        with open(os.path.join(path, f"f{i}"), "wb") as f:
            f.write(os.urandom(50_000))
    return path


@pytest.fixture
def wires(zc):
    """wires(n) -> n network namespaces with a wire each."""
    nets = []

    def build(n):
        nets.append(Net(n))
        return nets[0].__enter__()

    yield build
    try:
        zc.finish()
    finally:
        for net in nets:
            net.down()


def own_address(mount):
    return next(m["address"] for m in mount.status()["cluster"]["members"] if m["self"])


def test_a_name_that_is_loopback_is_passed_over(zc, wires, key, folder):
    """Debian gives a machine's own name 127.0.1.1, which says nothing to other machines."""
    net = wires(1)
    a = zc.mount(f"file://{folder}", "--join", "localhost", "--cluster-key", key, prefix=net.prefix(0))
    assert own_address(a) == f"{net.address(0)}:7947"


def test_loopback_by_number_is_meant(zc, wires, key, folder):
    net = wires(1)
    a = zc.mount(f"file://{folder}", "--join", "127.0.0.1", "--cluster-key", key, prefix=net.prefix(0))
    assert own_address(a) == "127.0.0.1:7947"


@pytest.mark.parametrize("bind", [[], ["--bind", "0.0.0.0"]])
def test_seeds_with_ipv6(zc, wires, key, folder, bind):
    """The address family of the nodes of --join is the one that counts."""
    net = wires(2)
    for i in range(2):
        sh("ip", "-n", net.ns(i), "addr", "add", f"fd00::{11 + i}/128", "dev", "wire", "nodad")
        sh("ip", "-n", net.ns(i), "-6", "route", "add", "default", "dev", "wire")
        sh("ip", "-n", net.router, "-6", "route", "add", f"fd00::{11 + i}/128", "dev", f"p{i}")
        sh("ip", "netns", "exec", net.router, "sysctl", "-qw", f"net.ipv6.conf.p{i}.proxy_ndp=1")
        sh("ip", "-n", net.router, "-6", "neigh", "add", "proxy", f"fd00::{12 - i}", "dev", f"p{i}")
    sh("ip", "netns", "exec", net.router, "sysctl", "-qw", "net.ipv6.conf.all.forwarding=1")
    options = ["--cluster-key", key]
    a = zc.mount(f"file://{folder}", "--bind", "[fd00::11]", *options, prefix=net.prefix(0))
    b = zc.mount(f"file://{folder}", "--join", "fd00::11", *bind, *options, prefix=net.prefix(1))
    Nodes.meet(a, b)
    assert own_address(b) == "[fd00::12]:7947"
    for i in range(20):
        a.read(f"f{i}")
    for i in range(20):
        b.read(f"f{i}")
    assert b.status()["cluster"]["peer"]["bytes_in"] > 0


@pytest.mark.usefixtures("idle_clock")
def test_spellings_of_one_endpoint(zc):
    """A slash after the URL makes no other source."""
    objects = {f"a/{i}": os.urandom(1000) for i in range(10)}
    with OddStore(objects) as store:
        nodes = Nodes(zc)
        url = store.endpoint
        a, b = (nodes.start(i, "s3://bucket", "--endpoint-url", u, server=store)
                for i, u in [(1, url), (2, url + "/")])
        nodes.meet(a, b)
        for m in a, b:
            for path, data in objects.items():
                assert m.read(path) == data
        assert store.sent == sum(map(len, objects.values()))
        assert wait_for(lambda: a.status()["cluster"]["peer"]["served"] + b.status()["cluster"]["peer"]["served"])


def test_an_address_that_others_cannot_use(zc, wires, key, folder):
    """Both nodes say it: the one that is known as 127.0.0.1, and the one that looks for it there."""
    net = wires(2)
    zc.mount(f"file://{folder}", "--bind", net.address(0), "--cluster-key", key, prefix=net.prefix(0))
    zc.mount(f"file://{folder}", "--join", net.address(0), "--advertise", "127.0.0.1", "--cluster-key", key,
             prefix=net.prefix(1))
    wait_for(lambda: said(zc, "is known as 127.0.0.1", "--advertise"))
    wait_for(lambda: said(zc, "this node is known to others as 127.0.0.1", "--advertise"))


def test_another_key(zc, work, key, folder):
    nodes = Nodes(zc)
    nodes.start(1, f"file://{folder}", "--cluster-key", key)
    nodes.start(2, f"file://{folder}", "--cluster-key", make_key(os.path.join(work, "other")))
    wait_for(lambda: said(zc, "sends cannot be read", "--cluster-key"))


def test_nodes_that_come_and_go_are_logged(zc, folder):
    nodes = Nodes(zc)
    a = nodes.start(1, f"file://{folder}", "--log-level", "info")
    b, c = (nodes.start(i, f"file://{folder}") for i in (2, 3))
    nodes.meet(a, b, c)
    assert b.umount().returncode == 0
    wait_for(lambda: said(zc, "node n2", "left; the cluster has 2 nodes"))
    c.kill()
    wait_for(lambda: said(zc, "node n3", "counts as dead; the cluster has 1 node"))
    for i in 2, 3:
        assert len(said(zc, f"node n{i} ({nodes.address(i)}) joined")) == 1


class ListsOnly(OddStore):
    """Some keys may list and not read."""

    refused = 0

    def answer(self, request):
        mine = "lists-only" in request.headers.get("Authorization", "")
        if mine and request.key and request.command == "GET":
            self.refused += 1
            request.refuse(403, "AccessDenied")
            return True
        return False


@pytest.mark.needs("fuse")
def test_a_node_whose_keys_may_not_read(zc, idle_clock):
    """What it owns comes from the other nodes, as what they own does. Only once in ten seconds it asks the store
    again, which refuses it."""
    objects = {f"a/{i}/x": os.urandom(1000) for i in range(40)}
    with ListsOnly({**objects, "b": b"not read by all"}) as store:
        nodes = Nodes(zc)
        a = nodes.start(1, "s3://bucket", server=store)
        # Prefetching would send several requests before the first refusal arrives.
        b = nodes.start(2, "s3://bucket", "--prefetch", "off", server=store, env={"AWS_ACCESS_KEY_ID": "lists-only"})
        nodes.meet(a, b)
        began = idle_clock.now()
        for path, data in objects.items():
            assert b.read(path) == data
        assert store.sent == sum(map(len, objects.values()))
        assert 1 <= store.refused <= 2 + (idle_clock.now() - began) / 10
        a.umount()
        with pytest.raises(PermissionError):
            b.read("b")


def test_two_mounts_want_one_port(zc, folder):
    """The message names the mount that has the port, and the options that help."""
    nodes = Nodes(zc)
    a = nodes.start(1, f"file://{folder}")
    point, cache = zc.place()
    zc.fails("mount", "--cache-dir", cache, "--bind", nodes.address(1), f"file://{folder}", point,
             words=["port 7947", f"in use by the mount at {a}", "--bind", "--peer-port"])


def test_nodes_that_show_other_sources(zc, folder):
    """Both say so in their logs, and `status --cluster` ends with it."""
    nodes, below = Nodes(zc), os.path.join(folder, "below")
    os.mkdir(below)
    a = nodes.start(1, f"file://{folder}")
    b = nodes.start(2, f"file://{below}")
    nodes.meet(a, b)
    [line] = [ln for ln in zc.run("status", "--cluster", a).stdout.splitlines() if "another source" in ln]
    assert line == f"n2 ({nodes.address(2)}:7947) shows another source: file://{below}, not file://{folder}"
    for i, other in (1, folder), (2, below):
        wait_for(lambda i=i, other=other: said(zc, f"node n{i} shares nothing", f"file://{other};"))


def test_a_node_that_was_started_again_is_one_line(zc, folder):
    nodes = Nodes(zc)
    a = nodes.start(1, f"file://{folder}")
    b = nodes.start(2, f"file://{folder}")
    b.umount()
    nodes.meet(a, nodes.start(2, f"file://{folder}", cache=b.cache))
    out = zc.run("status", "--cluster", a).stdout
    assert [line.split()[1:3] for line in out.splitlines() if " n2 " in line] == [[f"{nodes.address(2)}:7947", "alive"]]
    assert "all nodes answer" in out


@pytest.mark.usefixtures("idle_clock")
def test_a_node_that_owns_nothing(zc, folder):
    nodes = Nodes(zc)
    a = nodes.start(1, f"file://{folder}")
    b = nodes.start(2, f"file://{folder}", "--no-share")
    nodes.meet(a, b)
    share = {m["node"]: m["share_percent"] for m in a.status()["cluster"]["members"]}
    assert share == {"n1": 100, "n2": 0}
    for name in os.listdir(folder):
        b.read(name)
    assert b.status()["cluster"]["peer"]["bytes_in"] >= 20 * 50_000


def test_a_mount_waits_for_nodes(zc, folder):
    nodes, begun = Nodes(zc), []
    first = threading.Thread(target=lambda: begun.append(nodes.start(1, f"file://{folder}", "--wait-nodes", 2)))
    first.start()
    time.sleep(1)
    assert not begun
    b = nodes.start(2, f"file://{folder}", "--wait-nodes", 2)
    first.join(20)
    assert begun[0].status()["cluster"]["nodes"] == b.status()["cluster"]["nodes"] == 2
