# SPDX-License-Identifier: Apache-2.0
"""The S3 servers that the tests of one worker share, and settings of the test servers."""

import glob
import os
import signal

from servers.s3_servers import ALL_S3_SERVERS
from support.tiers import on

STORES = ["versitygw", on("minio")]
TOKEN_LIFE = 6


class Stores:
    """Servers of the session, started when first asked for, and the buckets in them."""

    def __init__(self, base):
        self.base, self.servers, self.buckets = base, {}, set()

    def get(self, kind, tls=False):
        if (kind, tls) not in self.servers:
            folder = os.path.join(self.base, f"{kind}-{'https' if tls else 'http'}")
            self.servers[kind, tls] = ALL_S3_SERVERS[kind](folder, tls=tls).start()
        return self.servers[kind, tls]

    def bucket(self, server, name, folder):
        """A bucket that holds a copy of the folder; shared, so not to be changed."""
        if (server, name) not in self.buckets:
            server.fill(name, folder)
            self.buckets.add((server, name))
        return name

    def stop(self):
        for server in self.servers.values():
            server.stop(signal.SIGKILL)


TCP_CLOSE_WAIT, TCP_LISTEN = "08", "0A"


def servers_are_idle():
    """Returns whether the servers have closed all connections of dead clients, and so finished their requests."""
    sockets = []
    for table in glob.glob("/proc/self/net/tcp*"):
        with open(table, encoding="ascii") as f:
            sockets += [(row[1].rpartition(":")[2], row[3]) for row in map(str.split, f)]
    listening = {port for port, state in sockets if state == TCP_LISTEN}
    return not any(port in listening and state == TCP_CLOSE_WAIT for port, state in sockets)
