# SPDX-License-Identifier: Apache-2.0
"""Downloads open no more connections than they use at a time, since each one costs a TLS handshake."""

import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from servers.oddstore import OddStore
from support.zcache import settle, wait_for


@pytest.mark.parametrize("readers", [1, 3, 5])
def test_each_reader_needs_one_connection(zc, readers):
    steps = [[f"{step}-{reader}" for reader in range(readers)] for step in range(6)]
    together, connections = threading.Barrier(readers), set()

    def note(request):
        if request.command == "GET" and request.key:
            connections.add(request.client_address)
            together.wait()

    with OddStore({name: name.encode() for names in steps for name in names}) as store, \
            ThreadPoolExecutor(readers) as pool:
        mount = zc.mount("s3://bucket", "--prefetch", "off", "--metadata-ttl", "1h", server=store)
        store.answer = note
        for names in steps:
            assert list(pool.map(mount.read, names)) == [name.encode() for name in names]
            settle([mount])
    assert len(connections) == readers


@pytest.mark.parametrize("threads", [32, 64])
def test_downloads_reach_the_connections_of_all_network_threads(zc, threads):
    """Each thread has its share of the connections, so an uneven division would queue downloads."""
    names, released = [str(number) for number in range(60)], threading.Event()
    with OddStore(dict.fromkeys(names, b"data")) as store, ThreadPoolExecutor(len(names)) as pool:
        mount = zc.mount("s3://bucket", "--prefetch", "off", "--metadata-ttl", "1h", "--max-connections", "64",
                         "--network-threads", str(threads), server=store)
        store.answer = lambda request: request.command == "GET" and request.key and not released.wait()
        reads = [pool.submit(mount.read, name) for name in names]
        try:
            wait_for(lambda: all(store.count(key=name) for name in names), 5)
        finally:
            released.set()
        assert [read.result() for read in reads] == [b"data"] * len(names)


def test_the_downloads_of_several_sources_use_several_threads(zc):
    """A disk thread starts with its first write."""
    sources, requested, together = "abcd", set(), threading.Event()

    def hold(request):
        if request.command == "GET" and request.key:
            requested.add(request.key)
            if len(requested) == len(sources):
                together.set()
            together.wait()

    with OddStore({f"{source}/file": source.encode() * 9000 for source in sources}) as store, \
            ThreadPoolExecutor(len(sources)) as pool:
        mount = zc.mount([f"/{source}=s3://bucket/{source}" for source in sources], "--prefetch", "off",
                         "--network-threads", "4", server=store)
        store.answer = hold
        list(pool.map(mount.read, [f"{source}/file" for source in sources]))
    names = [path.read_text() for path in Path(f"/proc/{mount.pid}/task").glob("*/comm")]
    assert names.count("zc-disk\n") == len(sources)
