# SPDX-License-Identifier: Apache-2.0
"""What the gateway requests from the store for uncached reads."""

import contextlib
import http.client
import socket
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from servers.oddstore import OddStore, Pattern
from support.gateway import Gateway
from support.loopback import Nodes
from support.webhdfs import HdfsGateway
from support.zcache import settle, wait_for

MIB = 1 << 20
LARGE = Pattern(1024 * MIB)


class Store(OddStore):
    """Holds the requests for data from `held_from` on, until `release` is set."""

    def __init__(self):
        super().__init__({"large": LARGE})
        self.held_from, self.release, self.ranges = len(LARGE), threading.Event(), []

    def answer(self, request):
        if request.headers.get("Range"):
            first, last = map(int, request.headers["Range"].removeprefix("bytes=").split("-"))
            self.ranges.append((first, last + 1))
            if first >= self.held_from:
                self.release.wait()
        return False

    def etag(self, key):
        """No object changes, and the default would hash up to 64 MiB for each request."""
        return f'"{key}"'

    def end(self):
        return max((end for _, end in self.ranges), default=0)


@pytest.fixture
def store():
    with Store() as s:
        yield s
        s.release.set()


def read(client, first_mib, length_mib=1):
    first, end = first_mib * MIB, (first_mib + length_mib) * MIB
    body = client.get_object(Bucket="data", Key="large", Range=f"bytes={first}-{end - 1}")["Body"]
    assert body.read() == LARGE[first:end]


@pytest.mark.parametrize("offsets", [[0, 1], [1023, 0, 1, 2, 3], [100, 101, 102, 103], [0, 4, 8, 12], [0, 0, 0, 0]],
                         ids=["header", "table", "split", "strided", "repeated"])
def test_other_ranges_cost_one_request_each(zc, store, offsets):
    client = Gateway(zc, "s3://bucket", "--chunk-size", "1M", serve=True, server=store).client()
    for offset in offsets:
        read(client, offset)
    assert sorted(store.ranges) == [(offset * MIB, (offset + 1) * MIB) for offset in sorted(set(offsets))]


@pytest.mark.sanitized
@pytest.mark.parametrize("offsets", [[0, 1, 2, 3], [2, 0, 3, 1]], ids=["in-order", "reordered"])
def test_a_download_in_ranges_is_read_ahead(zc, store, offsets):
    client = Gateway(zc, "s3://bucket", serve=True, server=store).client()
    for offset in offsets:
        read(client, offset)
    wait_for(lambda: store.end() > 4 * MIB)
    assert store.end() <= 5 * 4 * MIB
    read(client, 4, 8)


def test_a_long_range_is_requested_in_parallel_up_to_the_limit(zc, store):
    client = Gateway(zc, "s3://bucket", "--max-read-ahead", "16M", serve=True, server=store).client()
    store.held_from = 0
    with ThreadPoolExecutor() as pool:
        reader = pool.submit(read, client, 0, 40)
        try:
            wait_for(lambda: len(store.ranges) > 1)
            assert store.end() <= 16 * MIB
        finally:
            store.release.set()
        reader.result()
    assert sum(end - first for first, end in store.ranges) == 40 * MIB


def test_a_range_that_exceeds_the_cache_is_downloaded_once(zc, store):
    gateway = Gateway(zc, "s3://bucket", "--buffer-memory", "16M", serve=True, server=store, size="8M")
    read(gateway.client(), 0, 64)
    assert sum(end - first for first, end in store.ranges) == 64 * MIB


@pytest.mark.sanitized
@pytest.mark.parametrize("part_mib", [8, 3, 1])
def test_shards_that_are_read_in_order_prefetch_the_next(zc, store, part_mib):
    shard = Pattern(8 * MIB)
    for i in range(4):
        store.put(f"shards/{i}", shard)
    client = Gateway(zc, "s3://bucket", serve=True, server=store).client()
    client.list_objects_v2(Bucket="data", Prefix="shards/")
    for i in range(3):
        assert store.count(key="shards/3") == 0
        for first in range(0, len(shard), part_mib * MIB):
            end = first + part_mib * MIB
            body = client.get_object(Bucket="data", Key=f"shards/{i}", Range=f"bytes={first}-{end - 1}")["Body"]
            assert body.read() == shard[first:end]
    wait_for(lambda: store.count(key="shards/3"))


@pytest.mark.sanitized
def test_a_streamed_object_gives_way_to_an_upload(zc, tmp_path):
    data = LARGE[:96 * MIB]
    (tmp_path / "large").write_bytes(data)
    client = Gateway(zc, f"file://{tmp_path}", "--writable", serve=True, size="16M").client()
    body = client.get_object(Bucket="data", Key="large")["Body"]
    head = body.read(16 * MIB)
    client.put_object(Bucket="data", Key="checkpoint", Body=data[:8 * MIB])
    assert head + body.read() == data


@contextlib.contextmanager
def open_without_length(gateway, name, offset):
    """Reads as Hadoop does. The receive buffer is fixed, because the kernel would size it by the machine's speed."""
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", gateway.port)) as connection:
        connection.connect()
        connection.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 128 << 10)
        connection.request("GET", f"/webhdfs/v1/{name}?op=OPEN&data=true&offset={offset}")
        yield connection.getresponse()


class Table(Pattern):
    rest = Pattern.rest[:-4] + b"PAR1"


@pytest.mark.parametrize(("content", "cluster", "offset", "length", "least_mib", "most_mib"), [
    pytest.param(Pattern, False, 4, 100_000, 0, 2, id="first-column"),
    pytest.param(Pattern, False, 70 * MIB + 3, 2 * MIB, 2, 6, id="record"),
    pytest.param(Table, False, 4, 10 * MIB, 14, 22, id="wide-column"),
    pytest.param(Pattern, False, 0, 2 * MIB, 32, 52, id="scan"),
    pytest.param(Pattern, False, 129 * MIB, 8 * MIB, 40, 58, id="scan-after-a-seek"),
    pytest.param(Pattern, False, 128 * MIB, 2 * MIB, 32, 52, id="start-of-a-block"),
    pytest.param(Pattern, True, 64 * MIB, 2 * MIB, 32, 32, id="start-of-a-split"),
    pytest.param(Table, True, 64 * MIB, 2 * MIB, 2, 6, id="column-of-an-aligned-row-group"),
    pytest.param(Pattern, True, 0, 32 * MIB + 100, 32, 34, id="first-split"),
    pytest.param(Pattern, True, 64 * MIB, 32 * MIB + 100, 32, 34, id="later-split"),
    pytest.param(Table, True, 62 * MIB, 32 * MIB, 32, 34, id="split-of-row-groups"),
    pytest.param(Pattern, True, 14 * MIB, 26 * MIB, 56, 76, id="scan-across-pieces"),
])
def test_an_open_without_a_length_is_read_ahead_by_what_the_client_takes(zc, store, content, cluster, offset, length,
                                                                         least_mib, most_mib):
    data = content(len(LARGE))
    store.put("file", data)
    options = ["--bind", Nodes(zc).address(1)] if cluster else []
    gateway = HdfsGateway(zc, "s3://bucket", "--max-read-ahead", "48M", *options, serve=True, server=store)
    with open_without_length(gateway, "file", len(data) - 8) as footer:
        assert footer.read() == data[-8:]
    store.ranges.clear()
    with open_without_length(gateway, "file", offset) as response:
        assert response.read(length) == data[offset:offset + length]
        wait_for(lambda: store.end() >= offset + least_mib * MIB)
        settle([gateway.mount])
    assert store.end() <= offset + most_mib * MIB


@pytest.mark.usefixtures("idle_clock")  # Downloads start again if a write to the cache disk takes three seconds.
@pytest.mark.parametrize("cache", ["8M", "1G"])
def test_a_scan_without_a_length_downloads_each_byte_once(zc, store, cache):
    data = Pattern(48 * MIB + 5)
    store.put("file", data)
    gateway = HdfsGateway(zc, "s3://bucket", "--buffer-memory", "16M", "--bind", Nodes(zc).address(1), serve=True,
                          server=store, size=cache)
    with open_without_length(gateway, "file", 4) as response:
        assert response.read() == data[4:]
    assert store.sent == len(data)


@pytest.mark.parametrize("api", ["s3", "webhdfs"])
def test_two_nodes_that_read_one_column_download_little_more(zc, store, api):
    data, nodes, length = Table(128 * MIB), Nodes(zc), 128 << 10
    store.put("table", data)
    gateways = [(Gateway if api == "s3" else HdfsGateway)(
        zc, "s3://bucket", "--bind", nodes.address(number), "--join", nodes.address(1), serve=True, server=store)
        for number in (1, 2)]
    Nodes.meet(*(gateway.mount for gateway in gateways))
    for offset in len(data) - length, *range(4, len(data), 32 * MIB):
        for gateway in gateways:
            if api == "s3":
                span = f"bytes={offset}-{offset + length - 1}"
                body = contextlib.closing(gateway.client().get_object(Bucket="data", Key="table", Range=span)["Body"])
            else:
                body = open_without_length(gateway, "table", offset)
            with body as stream:
                assert stream.read(length) == data[offset:offset + length]
    settle([gateway.mount for gateway in gateways])
    assert store.sent <= (2 if api == "s3" else 16) * MIB
