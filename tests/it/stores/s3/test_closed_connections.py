# SPDX-License-Identifier: Apache-2.0
"""Stores that close their connections abruptly. libcurl's versions differ here, so tests/portable matters most."""

import os
from pathlib import Path

import pytest
from servers.writestore import WriteStore
from support.data import MIB
from support.tls import Tls


@pytest.mark.parametrize(("kind", "size"), [("put", 1000), ("complete", 20 * MIB)])
def test_an_unanswered_request_with_a_body_does_not_fail_later_ones(zc, kind, size):
    dropped = []

    def drop_once(received, request):
        if received == kind and request.key == "1" and not dropped:
            dropped.append(request.key)
            raise ConnectionResetError

    files = {str(number): os.urandom(size) for number in range(3)}
    with WriteStore() as store:
        store.before = drop_once
        mount = zc.mount("s3://bucket", "--writable", "--network-threads=1", server=store)
        for name, data in files.items():
            Path(mount.path, name).write_bytes(data)
        assert dropped and store.contents() == files


class ClosingStore(Tls):
    """Ends a listing by closing the connection, which Python does without close_notify."""

    def answer(self, request):
        if not request.key:
            request.send(200, self.listing(request.query), [("Connection", "close")], length=None)
        return not request.key


def test_a_response_may_end_with_its_tls_connection(zc, work):
    with ClosingStore(work, {"sample": b"data"}) as store:
        mount = zc.mount("s3://bucket", "--ca-bundle", store.certificate, server=store)
        assert os.listdir(mount.path) == ["sample"]
