# SPDX-License-Identifier: Apache-2.0
"""Membership: nodes see each other come, change, go and die, and in the time that hashicorp/memberlist takes,
whose protocol this is.

Those times are set by timers, not by the machine. Measured with memberlist alone, from the cause until the
last node knows: a join 0.32 s, a leave 0.38 s (the worst of ten trials each, five nodes); a SIGKILL 2.1 to
3.4 s with zcache's timing, 3.3 to 4.6 s among 50. MARGIN is what is added to the
upper ends for the random choice of peers. The members and the tests run on the idle clock."""

import statistics
import time

import pytest
from servers.s3 import freeze, thaw
from support.gossip import Cluster, helper  # noqa: F401
from support.idle_clock import IDLE_CLOCK

pytestmark = [pytest.mark.in_default, pytest.mark.waits]

MARGIN = 1.0
JOIN, LEAVE = 0.33 + MARGIN, 0.38 + MARGIN
# Nobody is declared dead before the suspicion's time is over: mult * max(1, log10 n) * interval.
KILL = (1.5, 3.4 + MARGIN)
KILL_OF_MANY = (1.5, 4.6 + MARGIN)

KEYS = [bytes(range(32)), bytes(range(100, 116)), bytes(range(200, 224))]


@pytest.fixture(autouse=True)
def on_the_idle_clock(zc, monkeypatch):
    for name, value in IDLE_CLOCK.environment(zc.binary).items():
        monkeypatch.setenv(name, value)
    with IDLE_CLOCK:
        yield


def five(c):
    a = c.add()
    b = c.add([a])
    d = c.add([b])
    c.agree()
    c.add([d])
    c.add([a, b])


def comes(c, join):
    """-> how long it took until all others knew of it, once it was up."""
    began = IDLE_CLOCK.now()
    node = c.add(join)
    c.agree()
    return max(c.spread(node.name, True, began) - (node.changes[0].time - began), 0)


def dies(c, node):
    name = node.name
    at = node.kill()
    c.until(lambda: all(name not in n.alive() for n in c.up()), 60, f"all know that {name} died")
    return c.spread(name, False, at)


def leaves(c, node):
    name, at = node.name, IDLE_CLOCK.now()
    node.do("leave")
    others = [n for n in c.up() if n is not node]
    c.until(lambda: all(name not in n.alive() for n in others), 60, f"all know that {name} left")
    node.kill()
    for n in others:
        assert n.seen[name].state == "left", f"{n.name}: {n.seen[name]}"
    return c.spread(name, False, at)


def says(c, node):
    """What a node says of itself reaches the others."""
    text = f"words of {node.base}"
    node.update(text)
    c.until(lambda: all(n.seen[node.name].meta == text.encode() for n in c.up()
                        if n is not node and node.name in n.seen), 30,
            f"all know what {node.name} says")


def false_alarms(c, killed):
    """Who was declared dead and was not."""
    return [(n.base, change) for n in c.nodes for change in n.changes
            if change.state in ("dead", "left", "gone") and change.name not in killed]


HOW = {
    "plain": {},
    "encrypted": {"keys": KEYS[:1]},
}


@pytest.mark.parametrize("how", HOW)
def test_one_cluster(work, helper, how):
    """Joins, words, deaths and leaves."""
    with Cluster(work, helper, **HOW[how]) as c:
        five(c)
        c.agree()
        killed, kills = set(), []
        says(c, c.nodes[0])
        came = [comes(c, [c.nodes[0], c.nodes[1]]) for _ in range(2)]
        for node in c.nodes[-2:]:
            killed.add(node.name)
            assert leaves(c, node) <= LEAVE
        c.agree()
        for node in c.nodes[3:5] if how != "encrypted" else c.nodes[1:5]:
            killed.add(node.name)
            kills.append(dies(c, node))
            c.agree()
            node.start()
            c.agree()
        print(f"{how}: joins {came}, kills {kills}")
        assert max(came) <= JOIN
        least, most = KILL
        assert least <= min(kills) and statistics.median(kills) <= most, kills
        assert not false_alarms(c, killed)


def test_standstill(work, helper):
    """Processes that stand still are dead to the others, and come back when they go on."""
    with Cluster(work, helper, keys=KEYS[:1]) as c:
        five(c)
        c.agree()
        still = [c.nodes[1], c.nodes[2]]
        for n in still:
            freeze(n.process.pid)
        others = [n for n in c.up() if n not in still]
        c.until(lambda: not any(n.name in o.alive() for o in others for n in still), 60, "all know that they stopped")
        for n in still:
            thaw(n.process.pid)
        c.agree()
        # They themselves may have taken others for dead when they woke up.
        assert not [x for x in false_alarms(c, {n.name for n in still}) if x[0] not in {n.base for n in still}]


def test_key_ring_changes(work, helper):
    """A key is exchanged for another one while all stay members; who has only the old one stays outside."""
    old, new, other = KEYS
    with Cluster(work, helper, keys=[old]) as c:
        a, b = c.add(), c.add([f"{c.net}1"])
        c.agree()
        for words, ring in ("add", [old, new]), ("use", [new, old]), ("remove", [new]):
            loaded = [n.do("stats")["keys_loaded"] for n in (a, b)]
            for n in c.up():
                n.write_keys(ring)
            c.until(lambda: all(n.do("stats")["keys_loaded"] > was for n, was in zip((a, b), loaded)), 30,
                    f"all have the keys: {words}")
            # A probe, and a suspicion that nobody need confirm: time to fall out.
            time.sleep(2.5)
            assert c.agreed(), c.describe()
        assert not false_alarms(c, set())
        c.keys = [new, other]
        comes(c, [a])
        c.keys = [old]
        refused = a.do("stats")["streams_refused"]
        late = c.add([a, b])
        c.until(lambda: a.do("stats")["streams_refused"] > refused, 30, "who has the old key is refused")
        assert list(late.alive()) == [late.name], c.describe()
        late.kill()
        c.agree()
        assert not false_alarms(c, set())


@pytest.mark.full
def test_twenty_with_kills(work, helper):
    """Some are killed at random, again and again, and come back."""
    with Cluster(work, helper, keys=KEYS[:1]) as c:
        first = c.add()
        for _ in range(19):
            up = c.up()
            c.add(c.random.sample(up, min(3, len(up))))
        c.agree()
        assert first.up
        killed, times = set(), []
        for _ in range(6):
            victims = c.random.sample(c.up(), c.random.randrange(1, 4))
            names = {v.name for v in victims}
            killed |= names
            at = {v.name: v.kill() for v in victims}
            c.until(lambda: not any(names & n.alive().keys() for n in c.up()), 60,
                    f"all know that {names} died")
            times += [c.spread(name, False, when) for name, when in at.items()]
            c.agree()
            for v in victims:
                v.join = [n.addr for n in c.random.sample(c.up(), 3)]
                v.start()
            c.agree()
        print(f"seed {c.seed}: kills {sorted(times)}")
        least, most = KILL_OF_MANY
        assert least <= min(times), times
        # One that nobody else happens to suspect, too, takes up to the suspicion's own end: 6 times as long as
        # one that is confirmed, which grows with log10 of the members.
        assert statistics.median(times) <= most and max(times) <= 6 * least * 1.31 + 2 + MARGIN, times
        assert not false_alarms(c, killed)
