# SPDX-License-Identifier: Apache-2.0
"""Tests of a cache disk that dies or hangs while its files are cached, open or being downloaded."""

import contextlib
import mmap
import os
import subprocess
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from servers.oddstore import OddStore
from servers.s3 import free_port
from support.data import make_bytes
from support.gateway import Gateway
from support.loop_disk import loop_disk  # noqa: F401
from support.loopback import Nodes
from support.model import read_mapping
from support.zcache import HANG_S, wait_for

CHUNK = 256 << 10
NAMES = [f"{state}/{size}" for state in ("closed", "open", "uncached") for size in (100_000, 5 * CHUNK)]
FILES = {name: make_bytes(int(os.path.basename(name)), seed) for seed, name in enumerate(NAMES)}
SETUPS = [[], ["--passthrough", "off"], ["--frozen", "--kernel-view", "off"], ["--writable"]]


class Node:
    """A mount with both gateways, and with files in each state."""

    def __init__(self, zc, store, disk, options, open_files):
        self.webhdfs = free_port()
        self.gateway = Gateway(zc, "s3://bucket", *options, "--hdfs-gateway", self.webhdfs, "--chunk-size", CHUNK,
                               "--max-threads", "2", "--network-threads", "1", "--metadata-ttl", "indefinite",
                               server=store, point=zc.place()[0], cache=disk.cache, size="32MiB", keep=True)
        self.mount = self.gateway.mount
        self.mount.warm("closed", "open")
        for name in NAMES[:2]:
            open(self.mount.join(name), "rb").close()
        for name in NAMES[2:4]:
            open_files.enter_context(open(self.mount.join(name), "rb"))

    def bypassed(self):
        return self.mount.status()["cache"]["bypassed"]

    def check_every_read_path(self):
        client = self.gateway.client()
        for name, data in FILES.items():
            assert client.get_object(Bucket="data", Key=name)["Body"].read() == data, name
            with urllib.request.urlopen(f"http://127.0.0.1:{self.webhdfs}/webhdfs/v1/{name}?op=OPEN") as response:
                assert response.read() == data, name
            with open(self.mount.join(name), "rb") as file:
                assert file.read() == data, name
                assert self.mount.read(name) == data, name
                with mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ) as mapping:
                    assert read_mapping(mapping, 0, len(data)) == data, name


@pytest.mark.sanitized
@pytest.mark.parametrize("kind, death", [
    ("ext4", "shut_down"),
    *(pytest.param(*case, marks=pytest.mark.full) for case in
      [("xfs", "shut_down"), ("ext4", "lose_device"), ("xfs", "lose_device"), ("btrfs", "lose_device")]),
])
def test_an_idle_daemon_reports_a_dead_disk_and_reads_from_the_store(loop_disk, zc, kind, death):  # noqa: F811
    disk = loop_disk(kind)
    with OddStore(FILES) as store, contextlib.ExitStack() as open_files:
        nodes = [Node(zc, store, disk, options, open_files)
                 for options in [*SETUPS, ["--frozen", "--kernel-view=auto"]]]
        disk.evict()
        assert not any(node.bypassed() for node in nodes)
        getattr(disk, death)()
        wait_for(lambda: all(node.bypassed() for node in nodes), 10, step=0.3)
        wait_for(lambda: nodes[-1].mount.status()["kernel_view"] != "on")
        for node in nodes:
            assert "DEGRADED: the cache disk failed" in zc.run("status", node.mount).stdout
            node.check_every_read_path()


@pytest.mark.slow
@pytest.mark.parametrize("hang", ["frozen", pytest.param("hung", marks=pytest.mark.full)])
def test_new_opens_overtake_the_readers_of_a_hung_disk_until_it_recovers(loop_disk, zc, hang):  # noqa: F811
    disk = loop_disk(nested=True)
    with OddStore(FILES) as store, contextlib.ExitStack() as open_files, ThreadPoolExecutor() as pool:
        nodes = [Node(zc, store, disk, options, open_files) for options in SETUPS]
        downloads = [open_files.enter_context(open(node.mount.join(NAMES[-1]), "rb")) for node in nodes]
        disk.evict()
        with getattr(disk, hang)():
            # These readers block the daemons' disk threads, and then their FUSE threads.
            stuck = [subprocess.Popen(["cat"], stdin=file, stdout=subprocess.DEVNULL) for file in downloads]
            stuck += [subprocess.Popen(["cat", node.mount.join(name)], stdout=subprocess.DEVNULL)
                      for node in nodes for name in 2 * NAMES]
            wait_for(lambda: all(node.bypassed() for node in nodes), 10, step=0.3)
            for node in nodes:
                pool.submit(node.check_every_read_path).result(HANG_S / 2)
            assert any(reader.poll() is None for reader in stuck)
        assert not any(reader.wait() for reader in stuck)
        wait_for(lambda: not any(node.bypassed() for node in nodes))
        for node in nodes:
            hits = node.mount.status()["fetch"]["hits"]
            node.check_every_read_path()
            assert node.mount.status()["fetch"]["hits"] > hits


@pytest.mark.full
@pytest.mark.parametrize("passthrough", ["auto", "off"])
def test_a_job_in_the_kernel_view_reopens_its_files_during_and_after_a_hang(loop_disk, zc, passthrough):  # noqa: F811
    disk, name = loop_disk(), NAMES[0]
    with OddStore(FILES) as store, contextlib.ExitStack() as open_files:
        m = zc.mount("s3://bucket", "--frozen", "--kernel-view=auto", "--passthrough", passthrough, server=store,
                     point=zc.place()[0], cache=disk.cache, size="32MiB")
        assert m.status()["kernel_view"] == "on"
        root = os.open(m, os.O_RDONLY)  # keeps the overlay, as a container does
        open_files.callback(os.close, root)
        path = Path(f"/proc/self/fd/{root}", name)
        open_files.enter_context(path.open("rb"))
        with disk.frozen():
            wait_for(lambda: m.status()["cache"]["bypassed"], 10, step=0.3)
            assert path.read_bytes() == FILES[name]
        wait_for(lambda: not m.status()["cache"]["bypassed"])
        assert path.read_bytes() == FILES[name]


@pytest.mark.full
@pytest.mark.parametrize("failure", ["shut_down", "hung"])
def test_a_cluster_reads_everything_although_one_node_has_lost_its_disk(loop_disk, zc, failure):  # noqa: F811
    disk, nodes = loop_disk(nested=True), Nodes(zc)
    files = {f"{i}": make_bytes(100_000, i) for i in range(20)}
    with OddStore(files) as store, ThreadPoolExecutor() as pool:
        failing = nodes.start(1, "s3://bucket", server=store, point=zc.place()[0], cache=disk.cache, size="64MiB",
                              keep=True)
        assert all(failing.read(name) == data for name, data in files.items())
        healthy = nodes.start(2, "s3://bucket", server=store, size="64MiB")
        nodes.meet(failing, healthy)
        disk.evict()
        with getattr(disk, failure)() or contextlib.nullcontext():
            wait_for(lambda: failing.status()["cache"]["bypassed"], 10, step=0.3)
            for node in healthy, failing:
                assert list(pool.map(node.read, files, timeout=HANG_S / 2)) == list(files.values())
