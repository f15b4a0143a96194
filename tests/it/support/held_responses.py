# SPDX-License-Identifier: Apache-2.0
"""Responses of a real store that a test holds back after the store has made them, so that later ones overtake them."""

import threading

from support.zcache import HANG_S


class HeldResponse:
    """Holds the next response to an operation of a FilterProxy, until the block ends or `release` is called."""

    def __init__(self, proxy, operation):
        self.operation, self.earlier = operation, proxy.on_response
        self.first, self.made, self.released = threading.Lock(), threading.Event(), threading.Event()
        proxy.on_response = self.hold

    def hold(self, request, status):
        self.earlier(request, status)
        if request.operation == self.operation and self.first.acquire(blocking=False):
            self.made.set()
            self.released.wait(HANG_S)

    def wait(self):
        assert self.made.wait(HANG_S), f"the mount has sent no {self.operation}"

    def release(self):
        self.released.set()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.release()
