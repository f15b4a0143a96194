# SPDX-License-Identifier: Apache-2.0
"""Tests of directory prefetch for a job on several nodes.

The ranks read in rounds, and all background work ends between two rounds. A miss is a read of a file that no node has
requested from the store, so the counts do not depend on the machine's speed."""

import dataclasses
import json
import os
import random
import signal
from pathlib import Path

import pytest
from servers.oddstore import OddStore
from support.idle_clock import let_timers_run
from support.loopback import Nodes
from support.releases import PREVIOUS, release_binary
from support.zcache import settle

SIZE, CHUNK, WORKERS = 2000, 1 << 20, 4

pytestmark = [pytest.mark.usefixtures("idle_clock"), pytest.mark.waits, pytest.mark.spread]


def data_set(files, folder, size=SIZE, root="data"):
    return {f"{root}/{i // folder:04}/{i:05}.jpg": random.Random(i).randbytes(size) for i in range(files)}


def divide(keys, ranks, shuffle=True):
    order = random.Random(1).sample(list(keys), len(keys)) if shuffle else list(keys)
    return [order[rank::ranks] for rank in range(ranks)]


@dataclasses.dataclass
class Costs:
    misses: float   # per read
    store: float    # bytes from the store, per byte read
    between: float  # bytes between nodes, likewise, without the pulls that move data to its owners


class Site:
    def __init__(self, zc, store):
        self.zc, self.store, self.nodes, self.mounts = zc, store, Nodes(zc), []

    def start(self, count, *options):
        for _ in range(count):
            self.mounts.append(self.nodes.start(len(self.mounts) + 1, "s3://bucket", "--frozen", "--chunk-size",
                                                str(CHUNK), *options, server=self.store))
        self.nodes.meet(*self.mounts)
        return self.mounts[-count:]

    def between(self):
        peers = [m.status()["cluster"]["peer"] for m in self.mounts]
        return sum(peer["bytes_in"] - peer["pulled_bytes"] for peer in peers)

    def run(self, mounts, shares, workers=WORKERS, lists=True):
        """Lets each mount read its share, and returns the costs."""
        for m in mounts if lists else ():
            assert list(Path(m.path).rglob("*"))
        sent, between, misses, reads = self.store.sent, self.between(), 0, []
        for at in range(0, max(map(len, shares)), workers):
            requested = {key for method, key, *_ in self.store.requests if method == "GET"}
            for m, share in zip(mounts, shares, strict=True):
                for key in share[at:at + workers]:
                    misses += key not in requested
                    assert Path(m.join(key)).read_bytes() == self.store.objects[key][0]
                    reads.append(len(self.store.objects[key][0]))
            let_timers_run(0.02)
        settle(self.mounts)
        return Costs(misses / len(reads), (self.store.sent - sent) / sum(reads),
                     (self.between() - between) / sum(reads))


@pytest.fixture
def site(zc):
    with OddStore() as store:
        yield Site(zc, store)


def fill(site, objects):
    for key, data in objects.items():
        site.store.put(key, data)
    return list(objects)


@pytest.mark.parametrize(("nodes", "readers", "folder", "options"), [
    pytest.param(6, 6, 1300, [], marks=pytest.mark.in_gate),
    pytest.param(6, 2, 50, [], marks=pytest.mark.in_gate),
    (6, 6, 10, []), (6, 5, 20, []), (2, 2, 33, []), (1, 1, 10, []),
    (6, 3, 1300, ["--replicate", "owner-only"]),
])
def test_a_shuffled_epoch_misses_a_fifth_at_most(site, nodes, readers, folder, options):
    keys = fill(site, data_set(320 * readers, folder))
    costs = site.run(site.start(nodes, *options)[:readers], divide(keys, readers))
    assert costs.misses <= 0.2 and costs.store <= 1.01 and costs.between <= 1.05, costs


def free(site, mounts, directory):
    site.zc.ok("free", *["--cluster"] * (len(mounts) > 1), mounts[0].join(directory))


def freed(site, mounts, keys):
    site.run(mounts, divide(keys, len(mounts)), workers=32)
    free(site, mounts, "data")


def evicted(site, mounts, keys):
    """Each node has opened each file, as after many epochs."""
    site.run(mounts, [divide(keys, 1)[0]] * len(mounts), workers=128)
    others = [key for key in site.store.objects if key.startswith("other/")]
    let_timers_run(2)
    for _ in range(3):
        site.run(mounts, divide(others, len(mounts)), workers=32)
    free(site, mounts, "other")


def other_jobs(site, mounts, keys):
    """Short jobs fill the caches with other data sets of the bucket, and abandon them."""
    for job in range(3):
        site.run(mounts, divide([key for key in site.store.objects if key.startswith(f"job{job}/")], len(mounts)))
        let_timers_run(4)


@pytest.mark.parametrize(("nodes", "history"), [(1, freed), (4, freed), (4, evicted), (1, other_jobs), (4, other_jobs)])
def test_a_shuffled_epoch_misses_a_fifth_at_most_after_any_history(site, nodes, history):
    keys = fill(site, data_set(640, 640))
    fill(site, data_set(36 * nodes, 1000, 256 << 10, "other"))
    for job in range(20):
        fill(site, data_set(12 * nodes if job < 3 else 1, 1000, 256 << 10, f"job{job}"))
    mounts = site.start(nodes, "--cache-size", "8MiB", "--abandon-after", "1")
    history(site, mounts, keys)
    site.store.requests.clear()
    costs = site.run(mounts, divide(keys[::-1], nodes))
    still_cached = max(1 - costs.store, 0)  # these files count as misses, because nothing requests them
    assert 0.5 < costs.store <= 1.01 and costs.misses - still_cached <= 0.2 * costs.store, costs


@pytest.mark.parametrize("options", [[], ["--no-share"]], ids=["sharing", "no-share"])
def test_the_workers_of_a_lone_reader_in_listing_order_are_prefetched(site, options):
    keys, batch = fill(site, data_set(1280, 1280)), 16
    order = [keys[at + worker * batch + i] for at in range(0, len(keys), WORKERS * batch)
             for i in range(batch) for worker in range(WORKERS)]
    site.start(3)
    costs = site.run(site.start(1, *options), [order])
    assert costs.misses <= 0.05 and costs.store <= 1.01, costs


def test_readers_without_a_share_get_only_their_files_from_warm_nodes(site):
    keys = fill(site, data_set(640, 320))
    site.zc.ok("warm", "--cluster", site.start(2)[0].path)
    readers = site.start(2, "--no-share")
    assert site.run(readers, divide(keys, 2)).between <= 1.05
    site.zc.ok("warm", readers[0].path)
    assert site.run(readers[:1], divide(keys, 1)).between == 0


@pytest.mark.parametrize("options", [[], ["--no-share"]], ids=["sharing", "no-share"])
def test_a_lone_reader_prefetches_from_warm_nodes(site, options):
    keys = fill(site, data_set(640, 320))
    site.zc.ok("warm", "--cluster", site.start(2)[0].path)
    (reader,) = site.start(1, *options)
    site.run([reader], divide(keys, 1))
    assert reader.status()["vfs"]["prefetched"] >= 0.75 * len(keys)


def test_readers_without_a_share_prefetch_beside_other_jobs_and_after_them(site):
    first, second = fill(site, data_set(640, 320)), fill(site, data_set(640, 320, root="other"))
    site.zc.ok("warm", "--cluster", site.start(2)[0].path)
    readers = site.start(3, "--no-share")
    site.run(readers[:2], divide(first, 1) + divide(second, 1))
    site.run(readers[2:], divide(first, 1))
    assert all(reader.status()["vfs"]["prefetched"] >= 0.75 * len(first) for reader in readers)


def test_a_reader_without_a_share_prefetches_for_itself_if_the_owners_are_full(site):
    old, keys = fill(site, data_set(96, 96, 256 << 10, "old")), fill(site, data_set(320, 320, 64 << 10))
    owners = site.start(2, "--cache-size", "8MiB")
    site.run(owners, divide(old * 2, 2), workers=48)
    assert site.run(site.start(1, "--no-share"), divide(keys, 1)).misses <= 0.2


def test_prefetch_replaces_the_last_jobs_data(site):
    old, keys = fill(site, data_set(640, 640, 256 << 10, "old")), fill(site, data_set(1280, 320))
    mounts = site.start(4, "--cache-size", "32MiB", "--abandon-after", "1")
    site.run(mounts, divide(old, 4), workers=40)
    let_timers_run(4)  # the period, and the intervals at which a daemon checks the time
    costs = site.run(mounts, divide(keys, 4))
    assert costs.misses <= 0.2 and costs.store <= 1.05, costs


def test_prefetch_leaves_space_for_the_files_that_a_reader_owns(site):
    keys = fill(site, data_set(1500, 500, 64 << 10))
    readers = site.start(6, "--cache-size", "32MiB")[:2]
    site.run(readers, divide(keys, 2), workers=8)
    assert site.run(readers, divide(keys[::-1], 2), workers=40).store <= 0.02


@pytest.mark.parametrize(("nodes", "folder", "options"), [
    pytest.param(4, 256, [], marks=pytest.mark.in_gate), (4, 16, []), (6, 1536, []), (4, 256, ["--prefetch", "off"])])
def test_files_prefetched_for_others_leave_space_for_a_nodes_own_reads(site, nodes, folder, options):
    """Each cache holds two shares: the files that its node owns, and those that it reads in every epoch."""
    keys = fill(site, data_set(256 * nodes, folder, 32 << 10))
    mounts, shares = site.start(nodes, "--cache-size", "16MiB", *options), divide(keys, nodes)
    site.run(mounts, shares)
    for m, share in zip(mounts, shares, strict=True):
        for key in share:
            with open(m.join(key), "rb") as f:
                os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    costs = site.run(mounts, shares, workers=64)
    assert costs.between <= 0.05 and costs.store == 0, costs


def test_readers_without_a_share_prefetch_into_the_cache_nodes(site):
    keys = fill(site, data_set(1600, 400))
    site.start(2)
    costs = site.run(site.start(5, "--no-share"), divide(keys, 5))
    assert costs.misses <= 0.2 and costs.store <= 1.01 and costs.between <= 1.05, costs


@pytest.mark.parametrize("folder", [20, 3600])
def test_an_epoch_that_lists_nothing_is_prefetched(site, folder):
    keys = fill(site, data_set(3600, folder))
    costs = site.run(site.start(6), divide(keys, 6), lists=False)
    assert costs.misses <= 0.25 and costs.store <= 1.01, costs


def test_samples_with_a_directory_each_are_prefetched(site):
    samples = [(f"data/{i:04}/image", f"data/{i:04}/label") for i in range(960)]
    fill(site, {key: key.encode() * 100 for sample in samples for key in sample})
    shares = [[key for sample in share for key in sample] for share in divide(samples, 6)]
    costs = site.run(site.start(6), shares)
    assert costs.misses <= 0.25 and costs.store <= 1.01, costs


@pytest.mark.parametrize(("readers", "folder", "run"), [
    pytest.param(6, 50, 1, marks=pytest.mark.in_gate), (6, 10, 1), (2, 1300, 1), (5, 37, 2), (6, 1300, 3)])
def test_a_pass_in_listing_order_is_prefetched_to_its_readers(site, readers, folder, run):
    """`run` is the number of consecutive files that a node takes, as with several ranks on it."""
    keys = fill(site, data_set(300 * readers, folder))
    shares = [[key for i, key in enumerate(keys) if i // run % readers == rank] for rank in range(readers)]
    costs = site.run(site.start(readers), shares)
    assert costs.misses <= 0.1 and costs.store <= 1.01 and costs.between <= 0.2, costs


def test_files_above_one_chunk_are_prefetched(site):
    keys = fill(site, data_set(192, 192, CHUNK + 1000))
    costs = site.run(site.start(4), divide(keys, 4), workers=1)
    assert costs.misses <= 0.4 and costs.store <= 1.01, costs


def test_ranks_that_load_their_shards_leave_the_older_checkpoint(site):
    shard = bytes(33 << 20)
    keys = fill(site, {f"run/step{step}_rank{rank}.pt": shard for step in (1, 2) for rank in range(4)})
    samples, mounts = fill(site, data_set(4000, 4000, 10))[::64], site.start(2)
    site.run(mounts, divide(samples, 2))
    assert site.run(mounts, divide(keys[4:], 2, shuffle=False), workers=1).store <= 1.01


def test_another_job_takes_no_share_of_the_prefetch(site):
    first, second = fill(site, data_set(640, 64)), fill(site, data_set(960, 64, root="other"))
    costs = site.run(site.start(5), divide(first, 2) + divide(second, 3))
    assert costs.misses <= 0.2 and costs.store <= 1.01, costs


def scattered(keys, ranks):
    return divide(random.Random(2).sample(keys, len(keys) // 30), ranks)


def scattered_on_all_ranks(keys, ranks):
    subset = scattered(keys, 1)[0]
    return [random.Random(rank).sample(subset, len(subset)) for rank in range(ranks)]


def scattered_in_sorted_ranges(keys, ranks):
    subset = sorted(scattered(keys, 1)[0])
    return [subset[len(subset) * rank // ranks:len(subset) * (rank + 1) // ranks] for rank in range(ranks)]


def some_directories(keys, ranks):
    return divide([key for key in keys if int(key.split("/")[1]) % 10 == 3], ranks)


def first_two_of_each_directory(keys, ranks):
    directories = {}
    for key in keys:
        directories.setdefault(key.split("/")[1], []).append(key)
    return divide([key for files in directories.values() for key in files[:2]], ranks)


@pytest.mark.parametrize("folder", [12, 200])
@pytest.mark.parametrize("subset", [scattered, scattered_on_all_ranks, scattered_in_sorted_ranges, some_directories,
                                    first_two_of_each_directory])
def test_a_sparse_subset_costs_no_more_than_on_one_node(site, zc, subset, folder):
    shares = subset(fill(site, data_set(4800, folder)), 6)
    alone = zc.mount("s3://bucket", "--frozen", server=site.store)
    site.run([alone], [[key for step in zip(*shares, strict=False) for key in step]], workers=6 * WORKERS)
    settle([alone])
    on_one_node, site.store.sent = site.store.sent, 0
    site.run(site.start(6), [share[:min(map(len, shares))] for share in shares])
    assert site.store.sent <= on_one_node


@pytest.mark.parametrize("nodes", [1, 3])
@pytest.mark.parametrize(("folder", "step"), [(12, 4), (12, 3), (20, 7)])
def test_the_same_frames_of_each_clip_cost_little_more_than_their_bytes(site, nodes, folder, step):
    keys = fill(site, data_set(400 * folder, folder))
    frames = [key for i, key in enumerate(keys) if i % folder % step == 0]
    assert site.run(site.start(nodes), divide(frames, nodes), workers=16).store <= 1.5


def test_a_rank_in_listing_order_is_prefetched_again_after_evictions(site, zc):
    keys = fill(site, data_set(1600, 1600, 128 << 10))[::4]
    mount = zc.mount("s3://bucket", "--frozen", server=site.store, size="24MiB")
    site.run([mount], [keys])
    site.store.requests.clear()
    misses = 0
    for key in keys:
        before = site.store.count(key=key)
        mount.read(key)
        misses += site.store.count(key=key) > before
        let_timers_run(0.002)
    downloads = sum(site.store.count(key=key) for key in keys)
    assert misses < downloads / 2  # A full cache has little space for prefetch.


def test_a_drained_node_leaves_its_prefetched_files_to_the_others(site):
    keys, mounts = fill(site, data_set(640, 640)), site.start(3)
    shares = divide(keys, 3)
    site.run(mounts, [shares[0], shares[1][:40], shares[2][:40]])
    assert site.mounts.pop(0).umount("--drain").returncode == 0
    site.run(site.mounts, [share[40:] for share in shares[1:]])
    assert site.store.sent <= 1.02 * len(keys) * SIZE


def test_prefetch_stops_with_the_job(site):
    keys = fill(site, data_set(3200, 800))
    site.run(site.start(4), [share[:50] for share in divide(keys, 4)])
    sent = site.store.sent
    let_timers_run(2)
    assert site.store.sent == sent < 0.3 * len(keys) * SIZE


@pytest.mark.parametrize("cached", [1, 0.7])
def test_files_that_a_node_has_are_not_copied_for_others(site, cached):
    keys = fill(site, data_set(1280, 320))
    mounts = site.start(8)
    site.zc.ok("warm", "--cluster", *map(mounts[0].join, random.Random(3).sample(keys, int(cached * len(keys)))))
    costs = site.run(mounts, divide(keys, 8))
    assert costs.store <= 1.01 - cached and costs.between <= 0.92, costs


def test_nodes_that_read_their_own_files_prefetch_only_those(site):
    keys, mounts = fill(site, data_set(1600, 400)), site.start(8)
    located = json.loads(site.zc.run("locate", "--json", *map(mounts[0].join, keys)).stdout)["files"]
    owners = {key: file["node"] for key, file in zip(keys, located, strict=True)}
    costs = site.run(mounts, [[key for key in divide(keys, 1)[0] if owners[key] == f"n{i + 1}"] for i in range(8)])
    assert costs.misses <= 0.5 and costs.store <= 1.01 and costs.between <= 0.05, costs


def test_a_source_can_be_removed_while_its_tallies_wait_for_a_paused_node(site, zc, tmp_path):
    keys, snapshot = fill(site, data_set(1280, 4)), tmp_path / "snapshot"
    zc.ok("snapshot", "save", snapshot, zc.mount("s3://bucket", server=site.store).path)
    site.store.put("other/file", b"data")
    mounts = [site.nodes.start(i + 1, "/other=s3://bucket/other", server=site.store) for i in range(3)]
    site.nodes.meet(*mounts)
    reader, paused = mounts[0], mounts[2]
    zc.ok("source", "add", "--snapshot", snapshot, reader.path, "/set=s3://bucket")
    assert list(Path(reader.path).rglob("*"))
    located = json.loads(zc.run("locate", "--json", *(reader.join(f"set/{key}") for key in keys)).stdout)["files"]
    own = [f"set/{key}" for key, file in zip(keys, located, strict=True) if file["node"] == "n1"]
    directories = [os.open(path, os.O_PATH) for path in Path(reader.join("set/data")).iterdir()]
    os.kill(paused.pid, signal.SIGSTOP)
    try:
        for name in divide(own, 1)[0]:
            reader.read(name)
        zc.ok("source", "remove", "--force", reader.path, "/set")
    finally:
        os.kill(paused.pid, signal.SIGCONT)
    let_timers_run(0.5)
    for fd in directories:
        os.close(fd)
    assert reader.read("other/file") == b"data" and reader.umount().returncode == 0


def test_owners_of_the_previous_release_do_not_stop_prefetch(site, zc, monkeypatch):
    keys = fill(site, data_set(1600, 400))
    with monkeypatch.context() as patch:
        patch.setattr(zc, "binary", release_binary(PREVIOUS))
        site.start(3)
    costs = site.run(site.start(5), divide(keys, 5))
    assert costs.misses <= 0.2 and costs.store <= 1.01, costs
