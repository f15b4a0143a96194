# SPDX-License-Identifier: Apache-2.0
"""The ports that tests give to their servers."""

import socket

from servers import s3


def test_a_port_is_free_while_another_thread_starts_a_process(monkeypatch):
    """Until its exec, that process has a copy of each socket, including the one that has tried the port."""
    copies, close = [], socket.socket.close

    def keep_copy(probe):
        copies.append(probe.dup())
        close(probe)

    with monkeypatch.context() as patch:
        patch.setattr(socket.socket, "close", keep_copy)
        port = s3.free_port()
    with copies[-1], socket.create_server(("127.0.0.1", port)) as server:
        assert copies[-1].getsockname()[1] == server.getsockname()[1]
