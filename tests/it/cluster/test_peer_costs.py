# SPDX-License-Identifier: Apache-2.0
"""Tests of what requests between nodes cost: connections, reads of the cache disk, and requests to the store."""

import contextlib
import mmap
import os
import random
import socket
import ssl
from pathlib import Path

import pytest
from servers.oddstore import OddStore, Pattern
from support.loopback import Nodes
from support.zcache import settle, wait_for

KIB, MIB = 1 << 10, 1 << 20
PIECE, CHUNK, BLOCK = 32 * MIB, 4 * MIB, 64 * KIB
TABLE = Pattern(8 * CHUNK - 12345)

pytestmark = pytest.mark.usefixtures("idle_clock")


class Store(OddStore):
    def etag(self, key):
        return f'"{key}"'


def start_reader(nodes, i, store, *options):
    return nodes.start(i, "s3://data", "--no-share", "--prefetch", "off", *options, server=store)


def read_record(m, offset, content=TABLE):
    with open(os.open(m.join("table"), os.O_RDONLY | os.O_DIRECT), "rb", 0) as f, mmap.mmap(-1, 8 * KIB) as record:
        os.preadv(f.fileno(), [record], offset)
        assert record[:] == content[offset:offset + len(record)]


def bytes_read(m):
    return int(Path(f"/proc/{m.pid}/io").read_text(encoding="ascii").split()[1])


def peer_connections(m):
    """Returns the socket inodes of the daemon's connections to peer ports."""
    sockets = set()
    for fd in Path(f"/proc/{m.pid}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            sockets.add(os.readlink(fd))
    rows = [line.split() for line in Path("/proc/net/tcp").read_text(encoding="ascii").splitlines()]
    return {row[9] for row in rows if row[2].endswith(f":{7947:04X}") and f"socket:[{row[9]}]" in sockets}


@pytest.mark.parametrize("checksums", ["kept", "missing", "damaged"])
def test_a_small_read_costs_the_owner_one_block(zc, checksums):
    nodes, chunks = Nodes(zc), (5, 2, 7, 1)
    with Store({"table": TABLE}) as store:
        owner = nodes.start(1, "s3://data", server=store, keep=True)
        owner.warm()
        table = Path(owner.status()["cache"]["dir"], "blocks.sum")
        owner.umount()
        if checksums == "missing":
            table.unlink()
        if checksums == "damaged":
            data = bytearray(table.read_bytes())
            for bucket in range(0, len(data), 4096):
                data[bucket + 16:bucket + 528] = bytes(512)
            table.write_bytes(data)
        owner = nodes.start(1, "s3://data", server=store, keep=True, point=owner.path, cache=owner.cache)
        reader = start_reader(nodes, 2, store)
        nodes.meet(owner, reader)
        for chunk in chunks if checksums != "kept" else ():
            read_record(reader, chunk * CHUNK + 2 * MIB)
        before = bytes_read(owner)
        for chunk in chunks:
            read_record(reader, chunk * CHUNK + MIB)
        assert len(chunks) * BLOCK <= bytes_read(owner) - before < CHUNK
        assert store.sent == len(TABLE) and owner.status()["cache"]["bad_chunks"] == 0

        with open(owner.backing_file(len(TABLE)), "r+b") as f:
            os.pwrite(f.fileno(), b"damage", 5 * CHUNK + 3 * MIB)
        read_record(reader, 5 * CHUNK + 3 * MIB)
        assert owner.status()["cache"]["bad_chunks"] == 1


def test_the_owner_completes_a_chunk_that_several_nodes_sample(zc):
    nodes = Nodes(zc)
    with Store({"table": TABLE}) as store:
        owner = nodes.start(1, "s3://data", "--prefetch", "off", server=store)
        readers = [start_reader(nodes, i, store) for i in (2, 3, 4)]
        nodes.meet(owner, *readers)
        blocks = random.Random(1).sample(range(CHUNK // BLOCK), 24)  # no reader has a quarter of the chunk
        for i, block in enumerate(blocks):
            read_record(readers[i % 3], 2 * CHUNK + block * BLOCK)
            assert i >= 12 or store.sent <= (i + 1) * BLOCK
        wait_for(lambda: store.sent >= CHUNK)


class Parquet(Pattern):
    def __getitem__(self, span):
        data = super().__getitem__(span)
        return data[:-4] + b"PAR1" if span.indices(self.size)[1] == self.size else data


@pytest.mark.parametrize(("kind", "readers", "records", "is_sampled"), [
    (Pattern, 1, 40, True), (Pattern, 3, 40, True), (Pattern, 1, 6, False), (Parquet, 1, 40, False),
], ids=["one reader", "three readers", "few records", "table"])
def test_the_owner_downloads_a_piece_that_other_nodes_sample(zc, kind, readers, records, is_sampled):
    nodes, content = Nodes(zc), kind(3 * PIECE)
    with Store({"table": content}) as store:
        owner = nodes.start(1, "s3://data", "--cache-size", "1GiB", server=store)
        mounts = [start_reader(nodes, 2 + i, store) for i in range(readers)]
        nodes.meet(owner, *mounts)
        for i, block in enumerate(random.Random(1).sample(range(0, PIECE // BLOCK, 4), records)):
            read_record(mounts[i % readers], PIECE + block * BLOCK, content)
        settle([owner, *mounts])
        if is_sampled:  # the piece, and the block that would be a table's footer
            assert store.sent == PIECE + BLOCK
            assert sum(key == "table" for _, key, _, _ in store.requests) < records * 2 // 3
        else:
            assert store.sent <= (records + 1) * BLOCK


def server_threads_sleep(m):
    threads = []
    for task in Path(f"/proc/{m.pid}/task").iterdir():
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # other threads come and go
            threads.append((task / "stat").read_text(encoding="ascii").split())
    return {fields[2] for fields in threads if fields[1] == "(zc-peer)"} == {"S"}


def test_a_handshake_that_waits_for_its_client_uses_no_cpu(zc, tmp_path):
    nodes, key = Nodes(zc), tmp_path / "key"
    key.touch(0o600)
    key.write_text(os.urandom(32).hex())
    context = ssl.create_default_context()
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    hello = ssl.MemoryBIO()
    with pytest.raises(ssl.SSLWantReadError):
        context.wrap_bio(ssl.MemoryBIO(), hello).do_handshake()
    with Store() as store:
        node = nodes.start(1, "s3://data", "--cluster-key", str(key), server=store)
        with socket.create_connection((nodes.address(1), 7947)) as client:
            client.sendall(hello.read())
            assert client.recv(1)
            wait_for(lambda: server_threads_sleep(node))
            client.setblocking(False)
            with pytest.raises(BlockingIOError):  # the server has not simply closed the connection
                while client.recv(64 * KIB):
                    pass
            node.umount()


@pytest.mark.full
def test_connections_stay_open_with_many_network_threads(zc):
    nodes = Nodes(zc)
    objects = {str(i): os.urandom(100) for i in range(1200)}
    with Store(objects) as store:
        owners = [nodes.start(i, "s3://data", server=store, serve=True) for i in range(1, 13)]
        reader = start_reader(nodes, 13, store, "--network-threads", "64")
        nodes.meet(reader, *owners)
        earlier = set()
        for i, (key, data) in enumerate(objects.items()):
            assert reader.read(key) == data
            if i == 700:
                earlier = peer_connections(reader)
        assert len(earlier - peer_connections(reader)) < len(earlier) / 10
