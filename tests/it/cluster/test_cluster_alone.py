# SPDX-License-Identifier: Apache-2.0
"""Mistakes that people make when they start a cluster. `status --cluster` never says then that all is well, on neither
node. The pairs of nodes run at the same time, since each needs some seconds to see that the other is not there."""

import base64
import json
import os
import time
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

import pytest
from support.cluster import Net, sh
from support.zcache import HANG_S

pytestmark = pytest.mark.waits

WELL = "all nodes answer"


class Pair(NamedTuple):
    """Two nodes, of which the second one joins the first. {0} and {1} are their addresses."""
    first: str = ""        # more options
    second: str = ""
    join: str = "{0}"
    closed: str = ""       # what the router carries to neither ("udp"), or to the second one
    says: tuple = ("", "")  # words in the status of each; "": all is well


PAIRS = {
    "another key": Pair(second="--cluster-key {other}", says=("same --cluster-key", "same --cluster-key")),
    "udp closed": Pair(closed="udp", says=("UDP and TCP|is alone|does not answer|declared dead",
                                           "UDP and TCP|is alone")),
    "data port closed": Pair(closed="tcp 7947", says=("does not answer", "cannot reach this node for data")),
    "bound to loopback": Pair(second="--bind 127.0.0.1", says=("is alone", "is alone")),
    "known by loopback": Pair(second="--advertise 127.0.0.1", says=("--advertise", "--advertise")),
    "joins itself": Pair(join="localhost", says=("is alone", "names no other machine")),
    "a name that nobody knows": Pair(join="node1.invalid", says=("is alone", "cannot be resolved: node1.invalid")),
    "a closed port of gossip": Pair(join="{0}:7999", says=("is alone", "no node of --join answers")),
    "right": Pair(),
}


def make_key(path):
    with open(path, "w", encoding="ascii") as f:
        f.write(base64.b64encode(os.urandom(32)).decode())
    return path


def close(net, how, i, j):
    """The router drops some packets between two nodes."""
    rules = [(i, j), (j, i)] if how == "udp" else [(i, j)]
    kind, _, port = how.partition(" ")
    for a, b in rules:
        sh("ip", "-n", net.router, "rule", "add", "pref", "100", "from", net.address(a), "to", net.address(b),
           "ipproto", kind, *(["dport", port] if port else []), "blackhole")


def start(zc, net, i, pair, keys, source, places):
    """Both nodes of a pair, the first of which has the number i in the net."""
    nodes = []
    if pair.closed:
        close(net, pair.closed, i, i + 1)
    for k, more in enumerate((pair.first, pair.second)):
        words = ["--bind", net.address(i + k), "--node-name", f"n{i + k}", "--cluster-key", keys[0]]
        if k:
            words += ["--join", pair.join.format(net.address(i), net.address(i + 1))]
        if "--advertise" in more or (k and pair.join[0] != "{"):
            del words[:2]  # the default, as people have it
        nodes.append(zc.mount(source, *words, *more.format(other=keys[1]).split(), prefix=net.prefix(i + k),
                              point=places[k][0], cache=places[k][1]))
    return nodes


def complaint(out, words):
    """Why this is not what the node should say, or None."""
    if not words:
        return None if WELL in out else "it finds something wrong"
    if WELL in out:
        return "it finds all well"
    return None if any(w in out for w in words.split("|")) else f"no {words!r}"


def test_a_node_that_is_alone_or_cut_off_says_so(zc, work):
    folder = os.path.join(work, "data")
    os.makedirs(folder)
    keys = [make_key(os.path.join(work, name)) for name in ("key", "other")]
    with Net(2 * len(PAIRS)) as net:
        try:
            with ThreadPoolExecutor(len(PAIRS)) as pool:
                begun = {name: pool.submit(start, zc, net, 2 * i, pair, keys, f"file://{folder}",
                                           [zc.place(), zc.place()])
                         for i, (name, pair) in enumerate(PAIRS.items())}
            nodes = {name: b.result() for name, b in begun.items()}
            left = {(name, k): "" for name in PAIRS for k in range(2)}
            until = time.monotonic() + HANG_S

            def look(which):
                name, k = which
                r = zc.run("status", "--cluster", nodes[name][k])
                out = r.stdout
                wrong = complaint(out, PAIRS[name].says[k])
                state = json.loads(zc.ok("status", "--cluster", "--json", nodes[name][k]).stdout)["state"]
                if not wrong and (r.returncode == 0) != (state == "ok"):
                    wrong = f"exit status {r.returncode}, {state}"
                return which, f"{wrong} in\n{out}" if wrong else None

            while left and time.monotonic() < until:
                with ThreadPoolExecutor(4) as pool:
                    left = {which: text for which, text in pool.map(look, list(left)) if text}
                time.sleep(0.5)
            assert not left, "\n".join(f"--- {name}, node {k}: {text}" for (name, k), text in left.items())
        finally:
            with ThreadPoolExecutor(len(PAIRS)) as pool:  # each waits until it has told the others
                list(pool.map(lambda m: m.umount(), zc.mounts))
            zc.finish()
