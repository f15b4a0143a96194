# SPDX-License-Identifier: Apache-2.0
"""A cluster lists a Hub repository once for each login."""

import os
import threading
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import pytest
from servers.hub import ANONYMOUS_LIMITS
from support.data import files_below
from support.hub import PAGED, PAGED_FILES, PAGES, add_paged, contents, hub_error, rate_limit
from support.idle_clock import no_timer_of
from support.loopback import Nodes
from support.zcache import wait_for

pytestmark = [pytest.mark.usefixtures("idle_clock"), pytest.mark.waits]


def start_for_additions(zc, hub, count):
    add_paged(hub)
    hub.commit("org/small", {"a": b""})
    cluster = Nodes(zc)
    nodes = [cluster.start(i + 1, ["/small=hf://org/small"], "--drain-time", "0", server=hub) for i in range(count)]
    cluster.meet(*nodes)
    hub.pages.clear()
    return nodes


def add(node, *options, at="data"):
    node.zc.ok("source", "add", *options, node, f"/{at}={PAGED}")
    assert sorted(files_below(node.join(at))) == sorted(PAGED_FILES)


@pytest.mark.threads
def test_nodes_that_add_a_source_together_share_one_listing(zc, hub):
    """Until the nodes see each other's source, several may request the first pages."""
    nodes = start_for_additions(zc, hub, 4)
    hub.latency = 0.05
    with ThreadPoolExecutor(3) as pool:
        list(pool.map(add, nodes[1:]))
    assert len(hub.pages) < 1.5 * PAGES


def test_a_later_node_lists_only_with_another_login_or_scope(zc, hub, tmp_path):
    first, second = start_for_additions(zc, hub, 2)
    hub.tokens.add("secret")
    (tmp_path / "token").write_text("secret")
    for count, options in enumerate([(), ("--hf-token", tmp_path / "token"), ("--cache-scope", "team")], 1):
        for node in (first, second):
            add(node, *options, at=str(count))
            assert len(hub.pages) == count * PAGES


@pytest.mark.sanitized
def test_another_node_continues_the_listing_of_a_killed_node(zc, hub):
    leader, follower = start_for_additions(zc, hub, 2)
    before = follower.status()["cluster"]["peer"]["listing_pages_in"]
    hub.filter = lambda request: request.page == 9 and hub_error(503)
    with ThreadPoolExecutor(2) as pool:
        pool.submit(zc.run, "source", "add", leader, "/data=" + PAGED)
        wait_for(lambda: len(hub.pages) == 9)
        added = pool.submit(add, follower)
        wait_for(lambda: follower.status()["cluster"]["peer"]["listing_pages_in"] == before + 9)
        leader.kill()
        hub.filter = lambda request: None
        added.result()
    assert all(hub.pages.count(page) == 1 for page in range(PAGES) if page != 9)  # which may have been in flight


def test_another_node_continues_the_listing_of_a_stalled_node(zc, hub):
    leader, follower = start_for_additions(zc, hub, 2)
    stalled = []

    def stall_once(request):
        if request.page != 9 or stalled:
            return None
        stalled.append(request)
        return SimpleNamespace(send=lambda _: released.wait() and hub_error(503).send(request))

    hub.filter, released = stall_once, threading.Event()
    with ThreadPoolExecutor(1) as pool:
        added = pool.submit(add, leader, "--read-timeout", "10min")
        try:
            wait_for(lambda: stalled)
            add(follower)
            assert hub.pages == list(range(PAGES)) and not added.done()
        finally:
            released.set()
        added.result()
    assert hub.pages[PAGES:] == [9]  # the first node copies the pages after the one that it was requesting


def test_a_partial_listing_with_other_page_tokens_is_replaced_by_a_complete_one(zc, hub):
    first, second = start_for_additions(zc, hub, 2)
    hub.filter = lambda request: request.page == 2 and rate_limit(300)
    zc.fails("source", "add", first, "/data=" + PAGED, words="rate limit")
    hub.filter, hub.page_size = lambda request: None, 5
    add(second)
    hub.pages.clear()
    add(first)
    assert hub.pages == []


def test_a_node_lists_by_itself_beside_one_that_does_not_share(zc, hub):
    add_paged(hub)
    cluster = Nodes(zc)
    first = cluster.start(1, PAGED, "--share-listings", "off", server=hub)
    second = cluster.start(2, PAGED, "--wait-nodes", "2", server=hub)
    assert sorted(files_below(second.path)) == sorted(files_below(first.path)) and len(hub.pages) == 2 * PAGES


def test_a_joining_node_that_is_still_listing_delays_no_read_of_another(zc, hub):
    files = {name + ".bin": data for name, data in PAGED_FILES.items()}
    hub.commit("org/model", files)
    hub.page_size = 2
    hub.tokens.add("secret")
    cluster, arguments = Nodes(zc), ("hf://org/model", "--prefetch", "off", "--drain-time", "0")
    first = cluster.start(1, *arguments, server=hub, env={"HF_TOKEN": "secret"})
    hub.filter = lambda request: request.page == 5 and rate_limit(0)
    with ThreadPoolExecutor(1) as pool:
        second = pool.submit(cluster.start, 2, *arguments, "--wait-nodes", "2", server=hub)
        try:
            wait_for(lambda: len(hub.pages) == PAGES + 5)
            wait_for(lambda: sum(m["weight_bytes"] == m["nominal_bytes"] > 0
                                 for m in first.status()["cluster"]["members"]) == 2)
            with no_timer_of(4):
                assert contents(first) == files
        finally:
            hub.filter = lambda request: None
        assert contents(second.result()) == files


@pytest.mark.full
@pytest.mark.timeout(1200)
def test_64_nodes_mount_100000_files_within_the_anonymous_limit(zc, hub):
    hub.commit("datasets/org/large", {f"{i // 1000}/{i}.jpg": b"" for i in range(100_000)})
    hub.latency = 0.1
    cluster, places = Nodes(zc), [zc.place() for _ in range(64)]

    def start(i):
        return cluster.start(i + 1, "hf://datasets/org/large", "--network-threads", "1", "--drain-time", "0",
                             point=places[i][0], cache=places[i][1], server=hub)

    with ThreadPoolExecutor(64) as pool:
        nodes = list(pool.map(start, range(64)))
    print(dict(hub.counts))
    assert all(len(os.listdir(node)) == 100 and len(os.listdir(node.join("99"))) == 1000 for node in nodes)
    assert hub.counts["api"] <= ANONYMOUS_LIMITS["api"]
