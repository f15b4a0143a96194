# SPDX-License-Identifier: Apache-2.0
"""A cluster downloads a model from the Hugging Face Hub once, and stays within the Hub's request limits."""

import urllib.request
from concurrent.futures import ThreadPoolExecutor

import pytest
from servers.hub import ANONYMOUS_LIMITS, Filled
from support.data import MIB, make_bytes
from support.loopback import Nodes

pytestmark = pytest.mark.waits

NAME = "org/model"
SOURCE = "hf://" + NAME
PIECE = 32 * MIB


def start_servers(zc, hub, count, shards, *options, env=lambda i: {}):
    """Starts nodes for a model whose shards have 8 GiB each."""
    hub.commit(NAME, {f"{i}.bin": Filled(i, 256 * PIECE) for i in range(shards)})
    cluster = Nodes(zc)
    nodes = [cluster.start(i + 1, SOURCE, "--chunk-size", "64KiB", "--prefetch", "off", "--drain-time", "0", *options,
                           serve=True, server=hub, env=env(i)) for i in range(count)]
    cluster.meet(*nodes, seconds=300)
    return nodes


def sample(nodes, shards, pieces):
    """Reads a few bytes of these pieces of every shard, which makes nearly every node download from every shard."""
    ports = [node.status()["options"]["hdfs-gateway"] for node in nodes]

    def read(shard, piece):
        url = f"http://127.0.0.1:{ports[piece % len(ports)]}/webhdfs/v1/{shard}.bin"
        with urllib.request.urlopen(f"{url}?op=OPEN&offset={piece * PIECE + MIB}&length=9", timeout=120) as response:
            return response.read() == bytes([shard]) * 9

    with ThreadPoolExecutor(8) as pool:
        assert all(pool.map(lambda job: read(*job), [(shard, piece) for piece in pieces for shard in range(shards)]))


@pytest.mark.usefixtures("idle_clock")
def test_three_nodes_download_a_model_once(zc, hub):
    files = {"config.json": b"{}", "1.safetensors": make_bytes(100 * MIB, 1), "2.safetensors": make_bytes(9 * MIB, 2)}
    hub.commit(NAME, files)
    cluster = Nodes(zc)
    nodes = [cluster.start(i, SOURCE, server=hub) for i in (1, 2, 3)]
    cluster.meet(*nodes)
    with ThreadPoolExecutor(3) as pool:
        assert all(pool.map(lambda m: all(m.read(path) == data for path, data in files.items()), nodes))
    assert hub.sent <= 1.05 * sum(map(len, files.values()))


@pytest.mark.threads
@pytest.mark.usefixtures("idle_clock")
def test_one_node_resolves_each_shard_for_all_and_a_death_fails_no_read(zc, hub):
    nodes = start_servers(zc, hub, 3, 12, "--max-connections", "1")  # a busy node must still answer
    sample(nodes, 12, range(9))
    assert hub.counts["resolve"] == 12
    hub.expire_signatures()
    sample(nodes, 12, range(9, 18))
    assert hub.counts["resolve"] == 24
    nodes.pop().kill()
    hub.expire_signatures()
    sample(nodes, 12, range(18, 22))


@pytest.mark.sanitized
def test_nodes_with_different_tokens_share_no_signed_url(zc, hub):
    hub.tokens = {"token0", "token1"}
    nodes = start_servers(zc, hub, 3, 1, env=lambda i: {"HF_TOKEN": f"token{i % 2}"})
    sample(nodes, 1, range(60))
    assert hub.seen_tokens["resolve"] == hub.tokens


def test_nodes_on_different_commits_each_read_their_own(zc, hub):
    cluster, nodes = Nodes(zc), {}
    for i in (1, 2):
        hub.commit(NAME, {f"{k}.bin": bytes([i, k]) for k in range(20)})
        nodes[i] = cluster.start(i, SOURCE, server=hub)
    cluster.meet(*nodes.values())
    assert all(m.read(f"{k}.bin") == bytes([i, k]) for i, m in nodes.items() for k in range(20))


@pytest.mark.full
@pytest.mark.timeout(1200)
def test_64_nodes_with_163_shards_stay_within_the_anonymous_limits(zc, hub):
    nodes = start_servers(zc, hub, 64, 163, "--network-threads", "1")
    sample(nodes, 163, range(64))
    print(dict(hub.counts))
    assert min(node.status()["backend"]["gets"] for node in nodes) > ANONYMOUS_LIMITS["resolve"] / 64
    assert all(hub.counts[kind] <= limit for kind, limit in ANONYMOUS_LIMITS.items()), hub.counts
