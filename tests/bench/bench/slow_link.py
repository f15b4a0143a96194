# SPDX-License-Identifier: Apache-2.0
"""A proxy that puts an S3 server behind a slow uplink, and limits the rate of each copy request as Amazon S3 does."""

import contextlib
import http.client
import os
import threading
import time
import urllib.parse
from collections.abc import Iterator
from http.server import ThreadingHTTPServer

from .machine import Gateway

# isort: split
from servers import filterproxy  # .machine has extended the search path

LATENCY_S = 0.02
BURST_S = 0.02  # lets a sender make up for a late wakeup
BLOCK_BYTES = 256 << 10


class Request(filterproxy.Request):
    """Streams its body to the store, and keeps the client's signature."""

    server: "SlowLink"

    def blocks(self) -> Iterator[bytes]:
        size = int(self.headers["Content-Length"] or 0)
        for offset in range(0, size, BLOCK_BYTES):
            if not (block := self.rfile.read(min(BLOCK_BYTES, size - offset))):
                raise ConnectionAbortedError
            self.server.pace(len(block))
            yield block

    def copy_size(self) -> int:
        if byte_range := self.headers["x-amz-copy-source-range"]:
            first, last = map(int, byte_range.removeprefix("bytes=").split("-"))
            return last + 1 - first
        source = self.headers["x-amz-copy-source"]
        return os.path.getsize(f"{self.server.store.data}/{urllib.parse.unquote(source)}") if source else 0

    def serve(self) -> None:
        if self.path.endswith("?annotation="):
            time.sleep(LATENCY_S)
            self.list_annotations([])
            return
        due = time.monotonic() + LATENCY_S + self.copy_size() / self.server.rate
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.server.store.port)) as upstream:
            upstream.request(self.command, self.path.removeprefix(filterproxy.AMAZON_URL),
                             self.blocks() if self.headers["Content-Length"] else None, dict(self.headers))
            response = upstream.getresponse()
            body = response.read()
        time.sleep(max(0, due - time.monotonic()))
        self.relay(response, body)

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = serve


class SlowLink(ThreadingHTTPServer):
    """Takes the place of `store` in the mounts of https.py. `rate` is in bytes per second, both of all uploads together
    and of each copy request."""

    request_queue_size = 128

    def __init__(self, store: Gateway, rate: float, is_amazon: bool) -> None:
        super().__init__(("127.0.0.1", 0), Request)
        self.store, self.rate, self.is_amazon = store, rate, is_amazon
        self.folder, self.url = store.folder, f"http://127.0.0.1:{self.server_port}"
        self.lock, self.idle_at, self.uploaded = threading.Lock(), 0.0, 0
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()

    def env(self) -> dict[str, str]:
        endpoint = filterproxy.as_amazon(self.url) if self.is_amazon else {"AWS_ENDPOINT_URL": self.url}
        return self.store.env() | endpoint

    def pace(self, size: int) -> None:
        """Returns when the link has carried this many further bytes."""
        with self.lock:
            now = time.monotonic()
            self.uploaded += size
            self.idle_at = max(self.idle_at, now - BURST_S) + size / self.rate
            delay = self.idle_at - now
        time.sleep(max(0, delay))
