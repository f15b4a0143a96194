# SPDX-License-Identifier: Apache-2.0
"""A TLS proxy that gives an S3 server or an emulator the habits of a real object store.

    with HabitFront("s3", server, directory, UNRELIABLE, seed=1) as front:
        m = zc.mount("s3://bucket", "--force-path-style", env=front.env())

The client must resolve HOST to ADDRESSES, through /etc/hosts or tests/helpers/store_addresses.c. The fate of a request
depends only on the seed, its target and the number of its attempt, so it is the same for every order of requests."""

import collections
import contextlib
import dataclasses
import http.client
import json
import random
import select
import socket
import ssl
import threading
import time
from collections.abc import Callable
from http.server import ThreadingHTTPServer
from typing import Any, Self

from . import clouds, s3
from .cloud_rules import Response, azure_error

HOST = "store.test"
ADDRESSES = [f"127.0.0.{number}" for number in range(1, 9)]
POLL_S = 0.05
REFUSALS: dict[str, Response] = {
    "s3": (503, {"x-amz-request-id": "1"}, b"<Error><Code>SlowDown</Code><Message>Slow down</Message></Error>"),
    "gcs": (503, {"x-guploader-uploadid": "1"}, json.dumps({"error": {"code": 503, "message": "Slow down"}}).encode()),
    "azure": azure_error(503, "ServerBusy"),
}


@dataclasses.dataclass(frozen=True)
class Habits:
    latency_s: float = 0.03
    slow: float = 0  # the share of requests in the tail, whose latencies spread over the range up to slowest_s
    slowest_s: float = 1
    lost: float = 0  # the share of downloads whose first attempt is never answered
    throttled: float = 0  # the share of writes that are refused
    idle_s: float = 3600  # after which a connection is closed with a TLS alert
    dead_addresses: int = 0  # which drop connection attempts


WELL_BEHAVED = Habits()
UNRELIABLE = Habits(slow=0.05, lost=0.005, throttled=0.1, idle_s=5, dead_addresses=1)


class Request(clouds.Request):
    def is_download(self) -> bool:
        return self.command == "GET" and ("Range" in self.headers or not self.query)

    def has_input(self, seconds: float) -> bool:
        """Waits for the client's next bytes, or for its close."""
        front = self.server.owner
        end = front.now() + seconds
        while front.now() < end and not front.closed:
            if select.select([self.connection], [], [], POLL_S)[0]:
                return True
        return False

    def handle_one_request(self) -> None:
        front = self.server.owner
        if self.has_input(front.habits.idle_s):
            super().handle_one_request()
            return
        front.count("closed")
        self.close_connection = True
        self.connection.setblocking(False)
        self.connection.unwrap()  # sends the alert, and then fails instead of waiting for the client's


class HabitFront(contextlib.ExitStack):
    """`kind` is a key of REFUSALS, and `upstream` has no TLS. `events` counts the requests, and each habit."""

    def __init__(self, kind: str, upstream: Any, directory: str, habits: Habits, seed: int) -> None:
        super().__init__()
        self.kind, self.upstream, self.habits, self.seed = kind, upstream, habits, seed
        self.now: Callable[[], float] = time.monotonic
        self.lock, self.closed, self.port = threading.Lock(), False, s3.free_port()
        self.connections: list[socket.socket] = []
        self.events: collections.Counter[str] = collections.Counter()
        self.attempts: collections.Counter[str] = collections.Counter()
        self.folder, self.url = directory, f"https://{HOST}:{self.port}"
        self.ca, *self.certificate = s3.make_authority(f"{directory}/habit-certs", (HOST,))

    def __enter__(self) -> Self:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(*self.certificate)
        live = len(ADDRESSES) - self.habits.dead_addresses
        for address in ADDRESSES[:live]:
            server = self.enter_context(ThreadingHTTPServer((address, self.port), Request))
            server.socket.listen(256)
            server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
            server.owner = self
            threading.Thread(target=server.serve_forever, args=(POLL_S,), daemon=True).start()
            self.callback(server.shutdown)
        for address in ADDRESSES[live:]:  # The kernel drops handshakes while a listener's queue is full.
            self.enter_context(socket.create_server((address, self.port), backlog=0))
            self.enter_context(socket.create_connection((address, self.port)))
        self.callback(setattr, self, "closed", True)
        return self

    def env(self) -> dict[str, str]:
        """The environment that points a mount to the proxy."""
        plain = f"http://127.0.0.1:{self.upstream.port}"
        env = {name: value.replace(plain, self.url) for name, value in self.upstream.env().items()}
        return env | {"AWS_CA_BUNDLE": self.ca, "SSL_CERT_FILE": self.ca, "no_proxy": HOST}

    def count(self, event: str) -> None:
        with self.lock:
            self.events[event] += 1

    def respond(self, request: Request) -> Response:
        habits, began = self.habits, self.now()
        target = f"{request.command} {request.route.rpartition('/')[2]} {request.headers['Range']}"
        with self.lock:
            self.events["requests"] += 1
            attempt = self.attempts[target] = self.attempts[target] + 1
        rng = random.Random(f"{self.seed} {target} {attempt}")
        if rng.random() < habits.lost and request.is_download() and attempt == 1:
            self.count("lost")
            request.has_input(float("inf"))
            raise ConnectionAbortedError
        latency_s = habits.latency_s
        if rng.random() < habits.slow:
            self.count("slow")
            latency_s *= (habits.slowest_s / latency_s) ** rng.random()
        if rng.random() < habits.throttled and request.command not in ("GET", "HEAD"):
            self.count("throttled")
            response = REFUSALS[self.kind]
        else:
            response = self.forward(request)
        while (left := began + latency_s - self.now()) > 0:
            time.sleep(min(left, POLL_S))
        return response

    def forward(self, request: Request) -> Response:
        """Keeps the Host header, which S3's signature covers. Azurite would take its first label for the account."""
        if self.kind == "azure":
            del request.headers["Host"]
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.upstream.port, timeout=120)) as upstream:
            upstream.request(request.command, request.path, request.body or None, dict(request.headers))
            response = upstream.getresponse()
            headers = {name.lower(): value for name, value in response.getheaders()}
            for name in ("transfer-encoding", "connection", "keep-alive"):
                headers.pop(name, None)
            return response.status, headers, response.read()
