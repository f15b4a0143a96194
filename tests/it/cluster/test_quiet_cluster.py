# SPDX-License-Identifier: Apache-2.0
"""Tests that nodes reach each other after a pause in which their servers have closed the idle connections."""

import base64
import os
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest
from support.idle_clock import IdleClock
from support.loopback import Nodes
from support.releases import PREVIOUS, release_binary
from support.upgrade import fill
from support.zcache import settle, wait_for

SERVER_IDLE_S = 60  # in every release
DATA_PORT = 7947


def connections_to(address):
    """Returns the client addresses of the established connections to a node."""
    table = subprocess.check_output(["ss", "-Htn", "state", "established", "dst", f"{address}:{DATA_PORT}"], text=True)
    return {line.split()[2] for line in table.splitlines()}


@pytest.mark.parametrize("pause", [SERVER_IDLE_S - 10, SERVER_IDLE_S + 1])
@pytest.mark.parametrize("peer", ["current", "previous"])
def test_no_request_uses_a_connection_that_the_peer_may_have_closed(zc, work, tmp_path, monkeypatch, peer, pause):
    clock, nodes, key = IdleClock(), Nodes(zc), tmp_path / "key"
    zc.daemon_env |= clock.environment(zc.binary)
    key.touch(0o600)
    key.write_bytes(base64.b64encode(os.urandom(32)))
    source, files = fill(work, {f"d/{i}": 100_000 for i in range(32)})
    options = ["--cluster-key", key, "--network-threads", "1"]
    with clock:
        node = nodes.start(1, source, *options)
        with monkeypatch.context() as patch:
            if peer == "previous":
                patch.setattr(zc, "binary", release_binary(PREVIOUS))
            nodes.meet(node, nodes.start(2, source, *options))
        with ThreadPoolExecutor(16) as pool:
            list(pool.map(node.read, files))
        zc.ok("status", "--cluster", node)
        settle([node])
        old = connections_to(nodes.address(2))
    assert old
    clock.skip(pause)
    with clock:
        if pause > SERVER_IDLE_S:
            wait_for(lambda: not old & connections_to(nodes.address(2)))
        zc.ok("status", "--cluster", node)
        assert connections_to(nodes.address(2)) - old
