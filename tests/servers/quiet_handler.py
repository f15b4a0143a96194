# SPDX-License-Identifier: Apache-2.0
"""A base class for the request handlers of mock servers, which ignores clients that leave."""

import contextlib
from http.server import BaseHTTPRequestHandler


class QuietHandler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def log_message(self, *_):
        """Logs nothing."""

    def handle(self):
        with contextlib.suppress(ConnectionError):
            super().handle()
