# SPDX-License-Identifier: Apache-2.0
"""Tests of the bytes that nodes download and exchange when their links are full. tests/bench/load judges the times."""

import dataclasses
import importlib
import multiprocessing
import os
import statistics
from concurrent.futures import ProcessPoolExecutor

import pytest
from servers.oddstore import OddStore, Pattern
from support.loopback import Nodes
from support.paths import ROOT

pytestmark = pytest.mark.waits


@pytest.fixture
def run_scenarios(zc, monkeypatch):
    """Runs copies of a scenario of the benchmark at the same time, with other settings."""
    monkeypatch.syspath_prepend(os.path.join(ROOT, "tests/bench"))
    monkeypatch.setenv("ZCACHE_BENCH_DIR", zc.work)
    cluster, jobs = importlib.import_module("bench.load_cluster"), importlib.import_module("bench.load_jobs")

    def run(copies, name, setup, **settings):
        scenario = dataclasses.replace(jobs.SCENARIOS[name], **settings)
        with ProcessPoolExecutor(copies, multiprocessing.get_context("spawn"), max_tasks_per_child=1) as pool:
            runs = [pool.submit(cluster.measure, scenario, setup, zc.binary) for _ in range(copies)]
            return [each.result() for each in runs]

    return run


@pytest.fixture
def run_scenario(run_scenarios):
    return lambda *arguments, **settings: run_scenarios(1, *arguments, **settings)[0]


@pytest.mark.in_gate
@pytest.mark.parametrize("size", [9000, 5 << 20], ids=["small", "large"])
def test_idle_owners_relay_nothing_for_a_single_reader(zc, idle_clock, size):
    with OddStore({str(i): Pattern(size + i) for i in range(8)}) as store:
        nodes = Nodes(zc)
        reader, *owners = [nodes.start(i, "s3://data", server=store) for i in (1, 2, 3)]
        nodes.meet(reader, *owners)
        for name, (data, _) in store.objects.items():
            assert reader.read(name) == data[:]
        assert reader.status()["cluster"]["peer"]["bytes_in"] == 0
        for name, (data, _) in store.objects.items():
            assert owners[0].read(name) == data[:]
        assert store.sent == sum(len(data) for data, _ in store.objects.values())


def test_a_congested_cluster_downloads_each_byte_once(run_scenarios):
    """A file takes about three seconds, and so do the queues. A reader goes to the store if a node is late, which
    depends on the packets that the queues drop. A single small cluster can therefore exceed the limit for the mean."""
    outcomes = run_scenarios(6, "spark-deep", "cluster", nodes=4, files=48, directories=2, mbit=1)
    downloads = [outcome.store for outcome in outcomes]
    assert statistics.mean(downloads) <= 1.15 and max(downloads) <= 1.45, downloads


def test_prefetch_leaves_a_full_link_to_the_readers(run_scenario):
    """Each node reads a quarter of the files, and could prefetch all of them."""
    assert run_scenario("shuffled", "separate", files=320, directories=2, mbit=4).store <= 1.6


def test_nodes_that_load_one_model_download_it_once(run_scenario):
    assert run_scenario("model", "cluster", mbit=50).store <= 1.15


def test_nodes_that_bypass_a_slow_reader_download_a_model_at_most_twice(run_scenario):
    assert run_scenario("slow-reader", "cluster", mbit=50).store <= 2


@pytest.mark.parametrize("fault", ["slow-link", "hung", "killed", "unplugged", "filtered"])
def test_only_the_share_of_a_sick_node_is_downloaded_again(run_scenario, fault):
    assert run_scenario(fault, "cluster").store <= 1.5
