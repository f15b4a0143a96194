# SPDX-License-Identifier: Apache-2.0
"""Tests that mount, status and doctor report a cluster key that no peer accepts."""

import base64
import json
import os
import subprocess
from pathlib import Path

import pytest
from support.loopback import Nodes
from support.zcache import Mount, wait_for

REJECTED = "no peer accepted this node"


def key_option(work, node, letters):
    """Writes a key file with one key for each letter."""
    path = Path(work, f"key{node}")
    path.touch(0o600)
    path.write_bytes(b"".join(base64.b64encode(letter.encode() * 32) + b"\n" for letter in letters))
    return ["--cluster-key", str(path)] if letters else []


@pytest.mark.usefixtures("idle_clock")
@pytest.mark.parametrize(("theirs", "ours", "result"), [
    ("a", "b", "warning"), ("a", "", "warning"), ("", "a", "warning"), ("ab", "ba", "ok"), (None, "a", "note"),
], ids=["another key", "no key", "cluster without a key", "rotation", "first node"])
def test_a_rejected_key_is_reported(zc, work, theirs, ours, result):
    nodes, rejected = Nodes(zc), result == "warning"
    os.mkdir(f"{work}/data")
    source = f"file://{work}/data"
    first = None if theirs is None else nodes.start(1, source, *key_option(work, 1, theirs))
    point, cache = zc.place()
    words = ["--bind", nodes.address(2), "--join", f"{nodes.address(1)},{nodes.address(2)}", "--cache-dir", cache,
             "--log-directory", zc.logs, *key_option(work, 2, ours), source, point]

    step, = (s for s in json.loads(zc.ok("doctor", "--json", *words).stdout)["steps"] if s["step"] == "cluster")
    assert (step["result"], REJECTED in step["text"]) == (result, rejected)
    assert not first or len(first.status()["cluster"]["members"]) == 1

    output = zc.ok("mount", *words, env=zc.daemon_env).stderr
    m = Mount(zc, source, point, cache, False)
    zc.mounts.append(m)
    for text in output, zc.ok("status", m).stdout, zc.run("status", "--cluster", m).stdout:
        assert (REJECTED in text) == rejected, text

    if rejected and theirs and ours:
        key_option(work, 2, theirs)
        wait_for(lambda: m.status()["cluster"]["nodes"] == 2)
        assert REJECTED not in zc.ok("status", m).stdout


@pytest.mark.parametrize(("theirs", "ours", "options", "cause"), [
    ("a", "b", [], REJECTED), ("a", "b", ["--foreground"], REJECTED), (None, "a", [], "no node of --join answers"),
    ("a", "a", ["--wait-nodes", "3"], "the cluster has 2 of 3 nodes"),
], ids=["another key", "foreground", "first node", "too few nodes"])
def test_the_wait_for_nodes_names_its_cause_once_and_goes_on(zc, work, theirs, ours, options, cause):
    nodes = Nodes(zc)
    os.mkdir(f"{work}/data")
    source, said = f"file://{work}/data", Path(work, "said")
    if theirs:
        nodes.start(1, source, *key_option(work, 1, theirs))
    point, cache = zc.place()
    with said.open("w") as output:
        command = subprocess.Popen([zc.binary, "mount", "--bind", nodes.address(2), "--join", nodes.address(1),
                                    "--cache-dir", cache, *key_option(work, 2, ours),
                                    *([] if "--wait-nodes" in options else ["--wait-nodes", "2"]), *options, source,
                                    point], env=zc.env, stderr=output)
    try:
        wait_for(lambda: f"waiting for --wait-nodes: {cause}" in said.read_text())
        assert command.poll() is None and not os.path.ismount(point)
        if not theirs:
            nodes.start(1, source, *key_option(work, 1, ours), "--join", nodes.address(2))
        elif theirs != ours:
            key_option(work, 2, theirs)
        else:
            nodes.start(3, source, *key_option(work, 3, ours))
        wait_for(lambda: os.path.ismount(point))
        zc.ok("umount", point)
        assert command.wait() == 0 and said.read_text().count(cause) == 1
    finally:
        command.terminate()
        command.wait()
