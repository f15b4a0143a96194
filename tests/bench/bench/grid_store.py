# SPDX-License-Identifier: Apache-2.0
"""The store of tests/bench/grid: an S3 mock on loopback that delays each response, and keeps thousands in flight.

It generates its content, and records in shared memory which files have been requested."""

import asyncio
import bisect
import contextlib
import multiprocessing
import random
import socket
import time
import urllib.parse
from collections.abc import Iterator

from .grid_cells import CHUNK

BUCKET, PAGE = "bucket", 1000
SHIFT = 4099  # between the contents of adjacent files
NOISE = random.Random(1).randbytes(2 * CHUNK)


def content(number: int, size: int) -> bytes:
    start = number * SHIFT % CHUNK
    return NOISE[start:start + size]


class GridStore:
    def __init__(self, sizes: dict[str, int], latency_s: float) -> None:
        self.sizes, self.keys, self.latency_s = sizes, sorted(sizes), latency_s
        self.numbers = {key: number for number, key in enumerate(self.keys)}
        self.requested = multiprocessing.RawArray("b", len(sizes))
        self.sent, self.waiting = multiprocessing.RawValue("q"), multiprocessing.RawValue("q")
        self.listener = socket.create_server(("127.0.0.1", 0), backlog=4096)
        self.port = self.listener.getsockname()[1]

    def environment(self) -> dict[str, str]:
        return {"AWS_ENDPOINT_URL": f"http://127.0.0.1:{self.port}", "AWS_REGION": "us-east-1",
                "AWS_ACCESS_KEY_ID": "grid", "AWS_SECRET_ACCESS_KEY": "grid", "AWS_EC2_METADATA_DISABLED": "true"}

    def bytes_sent(self) -> int:
        """Waits until the downloads have ended, and returns the payload so far."""
        before = -1
        while before != self.sent.value or self.waiting.value:
            before = self.sent.value
            time.sleep(0.3)
        return before

    def _listing(self, query: dict[str, str]) -> str:
        prefix, rows = query.get("prefix", ""), []
        at = max(bisect.bisect_left(self.keys, prefix), bisect.bisect_right(self.keys, query.get("start-after", "")),
                 int(query.get("continuation-token", 0)))
        while at < len(self.keys) and self.keys[at].startswith(prefix):
            key = self.keys[at]
            if len(rows) == min(int(query.get("max-keys", PAGE)), PAGE):
                rows.append(f"<IsTruncated>true</IsTruncated><NextContinuationToken>{at}</NextContinuationToken>")
                break
            name, slash, _ = key.removeprefix(prefix).partition("/")
            if slash and query.get("delimiter"):
                rows.append(f"<CommonPrefixes><Prefix>{prefix}{name}/</Prefix></CommonPrefixes>")
                at = bisect.bisect_left(self.keys, f"{prefix}{name}0")
            else:
                rows.append(f"<Contents><Key>{key}</Key><Size>{self.sizes[key]}</Size><ETag>&quot;v{at}&quot;</ETag>"
                            "<LastModified>2026-01-01T00:00:00.000Z</LastModified></Contents>")
                at += 1
        else:
            rows.append("<IsTruncated>false</IsTruncated>")
        return f"<ListBucketResult>{''.join(rows)}</ListBucketResult>"

    async def _respond(self, method: str, target: str, span: str) -> tuple[int, str, bytes]:
        """Returns the status, further header lines and the body. Only downloads are delayed."""
        path, _, query = target.partition("?")
        key = urllib.parse.unquote(path).removeprefix(f"/{BUCKET}").lstrip("/")
        if not key:
            return 200, "", self._listing(dict(urllib.parse.parse_qsl(query))).encode()
        if key not in self.sizes:
            return 404, "", b"<Error><Code>NoSuchKey</Code></Error>"
        number, size = self.numbers[key], self.sizes[key]
        body, lines = content(number, size), f'ETag: "v{number}"\r\nLast-Modified: Thu, 01 Jan 2026 00:00:00 GMT\r\n'
        if span:
            first, _, last = span.partition("-")
            body = body[int(first):int(last or size) + 1]
            lines += f"Content-Range: bytes {first}-{int(first) + len(body) - 1}/{size}\r\n"
        if method == "GET":
            self.requested[number] = 1
            self.waiting.value += 1
            await asyncio.sleep(self.latency_s)
            self.sent.value += len(body)
            self.waiting.value -= 1
        return 206 if span else 200, lines, body

    async def _converse(self, incoming: asyncio.StreamReader, outgoing: asyncio.StreamWriter) -> None:
        with contextlib.suppress(ConnectionError, asyncio.IncompleteReadError):
            while head := (await incoming.readuntil(b"\r\n\r\n")).decode():
                method, target, _ = head.split(" ", 2)
                span = head.lower().partition("\r\nrange: bytes=")[2].partition("\r\n")[0]
                status, lines, body = await self._respond(method, target, span)
                outgoing.write(f"HTTP/1.1 {status} -\r\n{lines}Content-Length: {len(body)}\r\n\r\n".encode()
                               + (body if method == "GET" else b""))
                await outgoing.drain()
        outgoing.close()

    async def _serve(self) -> None:
        self.listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        server = await asyncio.start_server(self._converse, sock=self.listener, backlog=4096)
        await server.serve_forever()

    @contextlib.contextmanager
    def serving(self) -> Iterator["GridStore"]:
        process = multiprocessing.get_context("fork").Process(target=lambda: asyncio.run(self._serve()), daemon=True)
        process.start()
        self.listener.close()
        try:
            yield self
        finally:
            process.kill()
            process.join()
