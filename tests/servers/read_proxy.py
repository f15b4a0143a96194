# SPDX-License-Identifier: Apache-2.0
"""A proxy that forwards GET and HEAD requests unchanged to a loopback port, or sends a foreign response instead."""

import contextlib
import http.client
import threading
from http.server import ThreadingHTTPServer

from .quiet_handler import QuietHandler
from .s3 import free_port


class Request(QuietHandler):
    def serve(self):
        with self.server.lock:
            foreign = self.server.filter(self)
        if foreign:
            foreign.send(self)
            return
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.server.upstream, timeout=120)) as upstream:
            upstream.request(self.command, self.path, headers=dict(self.headers))
            response = upstream.getresponse()
            body = response.read()
        self.send_response_only(response.status)
        for name, value in response.getheaders():
            if name.lower() not in ("transfer-encoding", "connection"):
                self.send_header(name, value)
        if response.getheader("Content-Length") is None:
            self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_HEAD = serve


class ReadProxy(ThreadingHTTPServer):
    """`filter(request)` returns a Foreign, or None to forward the request. Its calls are serialized."""

    request_queue_size = 512

    def __init__(self, upstream):
        self.port, self.upstream = free_port(), upstream
        self.lock, self.filter = threading.Lock(), lambda request: None
        super().__init__(("127.0.0.1", self.port), Request)

    def __enter__(self):
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()
        return self

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()
