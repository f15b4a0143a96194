# SPDX-License-Identifier: Apache-2.0
"""Reading HDFS files that a writer holds open for append. Their block locations omit the last block's length."""

import contextlib
import socket
import urllib.parse

from support.data import MIB, make_bytes

# Name: (size, block size). Files above 4 MiB are read by block locations.
FILES = {"small": (100_000, 128 * MIB), "one-block": (9 * MIB, 128 * MIB), "partial-last-block": (9 * MIB, 4 * MIB),
         "full-last-block": (8 * MIB, 4 * MIB)}


def open_for_append(cluster, path):
    """Starts an append that never ends. Returns its connection."""
    to = urllib.parse.urlsplit(cluster.ask("POST", path, "APPEND")[1]["Location"])
    writer = socket.create_connection((to.hostname, to.port))
    writer.sendall(f"POST {to.path}?{to.query} HTTP/1.1\r\nHost: x\r\nContent-Length: 99\r\n\r\nmore".encode())
    cluster.wait(lambda: cluster.must("GET", path, "GET_BLOCK_LOCATIONS")["LocatedBlocks"]["isUnderConstruction"])
    return writer


def test_files_that_are_open_for_append(zc, hdfs_cluster):
    hdfs_cluster.put("/open-files/closed", b"x")
    with contextlib.ExitStack() as writers:
        for name, (size, block) in FILES.items():
            hdfs_cluster.put(f"/open-files/{name}", make_bytes(size, name), blocksize=block)
            writers.enter_context(open_for_append(hdfs_cluster, f"/open-files/{name}"))
        m = zc.mount(hdfs_cluster.url + "/open-files", "--prefetch", "off", env=hdfs_cluster.env())
        assert m.read("closed") == b"x"  # block locations are used only after a first redirect
        for name, (size, _) in FILES.items():
            assert m.read(name) == make_bytes(size, name), name
    hdfs_cluster.delete("/open-files")
