# SPDX-License-Identifier: Apache-2.0
"""Gossip under attack, over real sockets: what a stranger sends, what was recorded and is sent again, and what
one says that has the key."""

import os
import re
import select
import socket
import time
from pathlib import Path

import pytest
from support import gossip
from support.gossip import (Cluster, alive, compound, dead, helper, ping, push_pull, seal_packet, seal_stream,
                            send_stream, suspect, with_crc)  # noqa: F401
from support.idle_clock import IDLE_CLOCK, no_timer_of

pytestmark = pytest.mark.waits

KEY, WRONG_KEY, LABEL = bytes(range(32)), bytes(range(1, 33)), "zcache"
GHOST = "ghost-0123456789ab"
FAR = [1, 1 << 20, (1 << 20) + 1, (1 << 31) - 2, (1 << 31) - 1, 1 << 31, (1 << 32) - 1]


@pytest.fixture(autouse=True)
def on_the_idle_clock(helper, monkeypatch):  # noqa: F811
    """Keeps members from suspecting one that waits for a CPU. Sanitizer builds cannot use this clock."""
    build = Path(helper).parents[2]
    if not re.search(rb"lib[at]san\.so", Path(helper).read_bytes()):
        for name, value in IDLE_CLOCK.environment(build / "zcache").items():
            monkeypatch.setenv(name, value)
    with IDLE_CLOCK:
        yield


def let_pass(seconds):
    """Sleeps on the members' clock."""
    until = IDLE_CLOCK.now() + seconds
    while (left := until - IDLE_CLOCK.now()) > 0:
        time.sleep(max(left, 0.02))


class Attacker:
    """Sends from an address of its own."""

    def __init__(self, cluster, host="200", port=gossip.PORT):
        self.cluster, self.addr = cluster, cluster.net + host
        self.udp = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self.udp.bind((self.addr, port))
        self.sent = 0

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.udp.close()

    def send(self, packet, to=None):
        for n in [to] if to else [x.addr for x in self.cluster.up()]:
            self.udp.sendto(packet, (n, gossip.PORT))
            self.sent += 1
            if self.sent % 40 == 0:
                time.sleep(0.01)  # so that no socket's buffer overflows

    def heard(self, patience):
        return self.udp.recv(65536) if select.select([self.udp], [], [], patience)[0] else None


def of_all(c, counter):
    return [n.do("stats")[counter] for n in c.up()]


def wait_for_growth(c, counter, before, by):
    c.until(lambda: all(now - was >= by for was, now in zip(before, of_all(c, counter))), 30,
            f"{counter} of all has grown by {by}")


def states(c):
    return {n.base: {s.name: (s.addr, s.state, s.meta, s.incarnation) for s in n.seen.values()} for n in c.up()}


def cluster_of_four(c, calm=True):
    first = c.add()
    for _ in range(3):
        c.add([first])
    c.agree()
    if calm:  # the rumours of the joins, and the exchanges after them, are over
        let_pass(4)


def lies_about(c, incarnation, attacker):
    """All that can be said to change who is there."""
    for victim in [n.name for n in c.up()]:
        other = next(n.name for n in c.up() if n.name != victim)
        addr = next(n.addr for n in c.up() if n.name == victim)
        yield dead(victim, incarnation, victim)
        yield dead(victim, incarnation, other)
        yield dead(victim, incarnation, "nobody")
        yield suspect(victim, incarnation, other)
        yield suspect(victim, incarnation, "nobody")
        yield alive(victim, attacker, incarnation)
        yield alive(victim, addr, incarnation, meta=b"zc\x01lie")
    yield alive(GHOST, attacker, incarnation)


@pytest.mark.sanitized
def test_without_the_key(work, helper):  # noqa: F811
    """Nothing that is not encrypted with the key and bound to the label is looked at, or answered."""
    with Cluster(work, helper, keys=[KEY]) as c, \
            gossip.Tap(c.net) as tap, Attacker(c) as attacker:
        cluster_of_four(c)
        before, refused = states(c), of_all(c, "packets_refused")
        sent = 0
        seen = [p for _, _, p in tap.packets[:30]]
        assert len(seen) == 30
        packets = [b"", b"\xf4", b"\xf4\x05label", b"\xf4\xff" + b"x" * 20, os.urandom(65507), bytes(65507)]
        for lie in lies_about(c, 2, attacker.addr):
            packets += [lie, with_crc(lie), compound(lie, lie), gossip.labelled(LABEL) + lie,
                        seal_packet(lie, WRONG_KEY, LABEL), seal_packet(lie, KEY, "other"),
                        seal_packet(lie, KEY, ""),
                        gossip.labelled(LABEL) + seal_packet(lie, KEY, "")]
        for p in seen:
            middle = len(p) // 2
            packets += [p[:middle], p[:-1], p[:middle] + bytes([p[middle] ^ 1]) + p[middle + 1:], p + b"\x00",
                        p[len(LABEL) + 2:]]
        for p in packets:
            attacker.send(p)
            sent += 1
        wait_for_growth(c, "packets_refused", refused, sent)
        assert attacker.heard(0.5) is None, "a stranger was answered"

        refused = of_all(c, "streams_refused")
        state = push_pull([(GHOST, attacker.addr, 1, "alive")] +
                          [(n.name, n.addr, 9, "left") for n in c.up()])
        streams = [state, gossip.labelled(LABEL) + state, seal_stream(state, WRONG_KEY, LABEL),
                   seal_stream(state, KEY, "other"), seal_stream(state, KEY, ""),
                   gossip.labelled(LABEL) + seal_stream(state, KEY, ""),
                   seal_stream(state, KEY, LABEL)[:-1],
                   gossip.labelled(LABEL) + b"\x0a\xff\xff\xff\xff" + bytes(100),
                   gossip.labelled(LABEL) + b"\x0a\x01\x40\x00\x01" + bytes(100),
                   ping("", 1, attacker.addr, "x"), b"\xf4", os.urandom(100_000)]
        for n in c.up():
            for s in streams:
                assert send_stream(n.addr, s) == b"", "a stranger was answered"
        wait_for_growth(c, "streams_refused", refused, len(streams))
        let_pass(2)
        assert states(c) == before


def test_replay(work, helper):  # noqa: F811
    """Packets that were recorded when members came, changed and left are sent again when all were restarted.
    They are authentic; they change nothing, as they are about nodes that are no more."""
    with Cluster(work, helper, keys=[KEY]) as c, Attacker(c) as attacker:
        with gossip.Tap(c.net) as tap:
            cluster_of_four(c, calm=False)
            c.nodes[1].update("something else")
            c.nodes[2].do("leave")
            c.until(lambda: c.nodes[2].name not in c.nodes[0].alive(), 30, "it left")
            let_pass(1)
            c.nodes[2].kill()
            c.nodes[2].start()
            c.agree()
            c.nodes[3].kill()
            let_pass(1)
        for n in c.up():
            n.kill()
        for n in c.nodes:
            n.changes.clear()
            n.join = [x.addr for x in c.nodes if x is not n and x.up]
            n.start()
        c.agree()
        let_pass(4)
        before, marks = states(c), {n: len(n.changes) for n in c.up()}
        taken = of_all(c, "packets_in")
        packets = sorted({p for _, _, p in tap.packets})
        for packet in packets:
            attacker.send(packet)
        wait_for_growth(c, "packets_in", taken, len(packets))
        let_pass(5)
        assert not [x for n, mark in marks.items() for x in n.changes[mark:]] and states(c) == before


def test_lies_of_a_member(work, helper):  # noqa: F811
    """Who has the key can say that others are gone, in others' names and with any incarnation. A node that is
    there stays a member; one whose name was made unusable goes on with another name."""
    with Cluster(work, helper, keys=[KEY]) as c, Attacker(c) as attacker:
        cluster_of_four(c)
        marks = {n: len(n.changes) for n in c.up()}
        for incarnation in FAR:
            for lie in lies_about(c, incarnation, attacker.addr):
                attacker.send(seal_packet(with_crc(lie) if incarnation & 1 else lie, KEY, LABEL))
            state = push_pull([(GHOST, attacker.addr, incarnation, "alive")] +
                              [(n.name, n.addr, incarnation, s) for n in c.up() for s in ("left", "dead")])
            for n in c.up():
                send_stream(n.addr, seal_stream(state, KEY, LABEL))
            let_pass(1)
        gone = {x.name for n, mark in marks.items() for x in n.changes[mark:]
                if x.state in ("dead", "left", "gone")}
        c.agree(90)
        now, ever = {n.name for n in c.up()}, set().union(*(n.names for n in c.up()))
        assert gone <= ever - now, f"{gone} were declared gone; of {ever}, {now} are there"
        assert not any(GHOST in n.seen for n in c.up()), c.describe()
        assert {n.addr for n in c.up()} == {s.addr for n in c.up() for s in n.alive().values()}
        # All of it is over: nobody goes any more.
        marks = {n: len(n.changes) for n in c.up()}
        let_pass(5)
        assert not [x for n, mark in marks.items() for x in n.changes[mark:]
                    if x.state in ("dead", "left") and x.name in now]


def test_floods_of_a_member(work, helper):  # noqa: F811
    """Messages that say they are huge, and a thousand names that nobody has."""
    with Cluster(work, helper, keys=[KEY]) as c, Attacker(c) as attacker:
        cluster_of_four(c, calm=False)
        before = {n.base: set(n.alive()) for n in c.up()}
        refused, bad = of_all(c, "streams_refused"), of_all(c, "bad")
        streams = [push_pull([], claimed=(1 << 31) - 1), push_pull([(GHOST, attacker.addr, 1, "alive")], claimed=99),
                   b"\x08" + gossip.pack({"UserMsgLen": (1 << 31) - 1})]
        for n in c.up():
            for s in streams:
                assert send_stream(n.addr, seal_stream(s, KEY, LABEL)) == b""
            assert send_stream(n.addr, gossip.labelled(LABEL) + b"\x0a\xff\xff\xff\xff") == b""
        wait_for_growth(c, "streams_refused", refused, 1)
        wait_for_growth(c, "bad", bad, 3)
        bad = of_all(c, "bad")
        for p in (b"\x07\xff" + b"\xff" * 600, b"\x09\x81\xa3Buf", bytes([7, 1, 0, 1, 7]),
                  b"\x63", b"\x04\x81\xa4Node\xdb\xff\xff\xff\xff"):
            attacker.send(seal_packet(p, KEY, LABEL))
        wait_for_growth(c, "bad", bad, 3)
        for i in range(1000):
            attacker.send(seal_packet(alive(f"{i}-0123456789ab", f"{c.net}{i % 40 + 201}", 1 + i), KEY, LABEL))
        let_pass(2)
        assert {n.base: set(n.alive()) for n in c.up()} == before
        for n in c.up():
            with open(f"/proc/{n.process.pid}/status", encoding="ascii") as f:
                peak = int(re.search(r"VmHWM:\s+(\d+)", f.read())[1])
            assert peak < 250_000, f"{n.base} took {peak} KiB"
        node = c.add([c.nodes[0]])
        c.agree()
        assert len(node.alive()) == 5


@pytest.mark.sanitized
def test_no_reflection(work, helper):  # noqa: F811
    """On loopback, where there need be no key: answers go where a question comes from, whatever it says."""
    with Cluster(work, helper) as c, Attacker(c) as attacker, Attacker(c, "201") as third:
        cluster_of_four(c, calm=False)
        target, label = c.nodes[0], gossip.labelled(LABEL)
        ack_at = len(label) + 5  # behind the CRC
        question = label + ping(target.name, 77, third.addr, c.nodes[1].name)
        attacker.send(question, target.addr)
        answer = attacker.heard(10)
        assert answer and answer[ack_at] == 2 and len(answer) <= len(question), "an ack, and nothing else"
        for name in (c.nodes[1].name, GHOST, third.addr):
            attacker.send(label + gossip.indirect_ping(name, 78, third.addr, third.addr, c.nodes[1].name), target.addr)
        assert third.heard(1) is None, "a third party was hit"
        name = c.nodes[1].name
        attacker.send(label + gossip.indirect_ping(name, 79, c.nodes[1].addr, third.addr, "x"), target.addr)
        assert attacker.heard(10)[ack_at] == 2, "a member is pinged for others"
        assert third.heard(0.5) is None


def test_places_taken_by_strangers(work, helper):  # noqa: F811
    """More connections than a node takes, which say nothing: a newcomer does not have to wait until they end,
    which would be ten seconds."""
    with Cluster(work, helper, keys=[KEY]) as c, no_timer_of(9.5):
        first = c.add()
        held = []
        try:
            for _ in range(200):
                s = socket.socket()
                held.append(s)
                s.settimeout(5)
                s.bind((c.net + "200", 0))
                s.connect((first.addr, gossip.PORT))
            let_pass(0.7)
            c.add([first])
            c.agree()
        finally:
            for s in held:
                s.close()
