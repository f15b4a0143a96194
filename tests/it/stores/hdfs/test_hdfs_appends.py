# SPDX-License-Identifier: Apache-2.0
"""Tests of appending to HDFS files: how much data is uploaded, and what the file contains after concurrent writers,
lost responses or a daemon crash."""

import errno
import http.client
import json
import os
import threading
import time
import urllib.parse
from collections.abc import Callable, Iterator
from http.server import ThreadingHTTPServer

import pytest
from servers import knox
from support.data import MIB, make_bytes
from support.fragments import drop_fragments
from support.tiers import on
from support.zcache import wait_for


class Gateway(knox.Handler):
    """A WebHDFS proxy that counts uploaded bytes and can make one append request fail."""

    received = 0
    # What the proxy drops of the next append: the whole request ("append"), its response ("answer"), or the second half
    # of its body ("half"), in which case the proxy closes the connection once the test sets `go_on`.
    loses = ""
    url = ""
    halved, resume = threading.Event(), threading.Event()
    # One item is taken for each request for the file "log" or for an inode, and is called before it is forwarded.
    before_requests: Iterator[Callable[[], None] | None] = iter(())

    def ask(self, host: str, path: str, query: str) -> None:
        length, kind = int(self.headers["Content-Length"] or 0), type(self)
        kind.received += length
        if (path.endswith("/log") or "/.inodes/" in path) and (action := next(kind.before_requests, None)):
            action()
        loses = kind.loses if "op=APPEND" in query and "namenoderpcaddress" in query else ""
        if not loses:
            super().ask(host, path, query)
            return
        kind.loses = ""
        self.close_connection = True
        body = self.rfile.read(length)
        server = http.client.HTTPConnection(host, timeout=60)
        if loses == "answer":
            server.request("POST", f"{path}?{query}", body, {"Content-Type": "application/octet-stream"})
            assert server.getresponse().status == 200
        elif loses == "half":
            server.putrequest("POST", f"{path}?{query}")
            server.putheader("Content-Type", "application/octet-stream")
            server.putheader("Content-Length", str(length))
            server.endheaders(body[:length // 2])
            self.halved.set()
            self.resume.wait(60)
        server.close()


@pytest.fixture
def gateway(hdfs_cluster) -> Iterator[type[Gateway]]:
    class Own(Gateway):
        namenode = f"127.0.0.1:{hdfs_cluster.http}"
        halved, resume = threading.Event(), threading.Event()

    server = ThreadingHTTPServer(("127.0.0.1", 0), Own)
    Own.url = f"webhdfs://127.0.0.1:{server.server_port}{knox.TOP}v1"
    threading.Thread(target=server.serve_forever, daemon=True).start()
    yield Own
    server.shutdown()
    server.server_close()


@pytest.fixture
def folder(hdfs_cluster, request) -> Iterator[str]:
    path = "/appends-" + urllib.parse.quote(request.node.name, safe="").replace("%", "")
    hdfs_cluster.mkdir(path)
    yield path
    hdfs_cluster.delete(path)


def add(path: str, data: bytes) -> None:
    with open(path, "ab") as f:
        f.write(data)


@pytest.mark.parametrize("server", ["namenode", on("httpfs")])
def test_an_append_uploads_only_the_new_bytes(zc, hdfs_cluster, folder, server):
    port = hdfs_cluster.http if server == "namenode" else hdfs_cluster.gateway()
    data = make_bytes(8 * MIB + 5, 1)
    hdfs_cluster.put(folder + "/log", data)
    there = hdfs_cluster.stat(folder + "/log")
    m = zc.mount(f"webhdfs://127.0.0.1:{port}{folder}", "--writable", env=hdfs_cluster.env())
    for i in range(3):  # like a logger that opens its file for each line
        add(m.join("log"), b"line %d\n" % i)
        data += b"line %d\n" % i
        assert hdfs_cluster.get(folder + "/log") == data
    with open(m.join("log"), "ab") as f:
        for i in range(3):
            f.write(b"more" * 1000)
            f.flush()
            os.fsync(f.fileno())
            data += b"more" * 1000
            assert hdfs_cluster.get(folder + "/log") == data
    assert m.status()["backend"]["sent_bytes"] == len(data) - 8 * MIB - 5
    now = hdfs_cluster.stat(folder + "/log")
    assert (now["fileId"], now["owner"], now["permission"]) == (there["fileId"], there["owner"], there["permission"])
    assert m.read("log") == data
    # Any change other than an append replaces the file, which then has a new file ID.
    with open(m.join("log"), "r+b") as f:
        f.write(b"changed")
    assert hdfs_cluster.get(folder + "/log") == b"changed" + data[7:]
    assert hdfs_cluster.stat(folder + "/log")["fileId"] != there["fileId"]


def test_close_fails_with_estale_if_another_client_has_appended(zc, hdfs_cluster, folder):
    """Another client appends while the file is open in the mount. That client's data stays intact, and close fails with
    ESTALE."""
    path = folder + "/log"
    hdfs_cluster.put(path, b"first\n")
    m = zc.mount(hdfs_cluster.url + folder, "--writable", env=hdfs_cluster.env())
    with pytest.raises(OSError) as e:
        with open(m.join("log"), "ab") as f:
            f.write(b"ours\n")
            hdfs_cluster.append(path, b"theirs, longer\n")
    assert e.value.errno == errno.ESTALE
    assert hdfs_cluster.get(path) == b"first\ntheirs, longer\n"
    assert drop_fragments(m) == ["log"]


def test_the_whole_file_is_uploaded_if_another_client_holds_its_lease(zc, hdfs_cluster, folder):
    """Another client holds the file's HDFS lease, as a crashed writer does for a minute. zcache cannot append, so it
    uploads the whole file."""
    path = folder + "/log"
    hdfs_cluster.put(path, b"first\n")
    m = zc.mount(hdfs_cluster.url + folder, "--writable", env=hdfs_cluster.env())
    to = urllib.parse.urlsplit(hdfs_cluster.ask("POST", path, "APPEND")[1]["Location"])
    other = http.client.HTTPConnection(to.netloc, timeout=60)
    other.putrequest("POST", f"{to.path}?{to.query}")
    other.putheader("Content-Type", "application/octet-stream")
    other.putheader("Content-Length", "100")
    other.endheaders(b"theirs")
    wait_for(lambda: hdfs_cluster.must("GET", path, "GET_BLOCK_LOCATIONS")["LocatedBlocks"]["isUnderConstruction"])
    add(m.join("log"), b"ours\n")
    assert hdfs_cluster.get(path) == b"first\nours\n"
    other.close()


@pytest.mark.parametrize("lost", ["append", "answer"])
def test_an_append_takes_effect_once_if_its_request_or_response_is_lost(zc, hdfs_cluster, gateway, folder, lost):
    """If only the response to an append is lost, zcache does not append the data twice. If the request is lost, zcache
    uploads the whole file."""
    data = make_bytes(3 * MIB, 2)
    m = zc.mount(gateway.url + folder, "--writable", env=hdfs_cluster.env())
    with open(m.join("log"), "wb") as f:
        f.write(data)
    before, gateway.loses = gateway.received, lost
    add(m.join("log"), b"line\n" * 100)
    assert gateway.loses == ""
    assert hdfs_cluster.get(folder + "/log") == data + b"line\n" * 100
    sent = gateway.received - before
    assert sent == 500 if lost == "answer" else sent == 1000 + len(data)
    add(m.join("log"), b"line\n")
    assert hdfs_cluster.get(folder + "/log") == data + b"line\n" * 101


def test_the_next_mount_completes_an_append_that_a_crash_interrupted(zc, hdfs_cluster, gateway, folder):
    """The daemon is killed halfway through an append. With --write-back, the next mount uploads the appended data."""
    data = make_bytes(MIB, 3)
    point, cache = zc.place()
    m = zc.mount(gateway.url + folder, "--writable", "--write-back", env=hdfs_cluster.env(), point=point, cache=cache)
    with open(m.join("log"), "wb") as f:
        f.write(data)
    wait_for(lambda: m.status()["stage"]["unsent"] == 0)
    gateway.loses = "half"
    add(m.join("log"), b"line\n" * 100)
    assert gateway.halved.wait(30)
    m.kill()
    gateway.resume.set()
    wait_for(lambda: hdfs_cluster.get(folder + "/log") == data + b"line\n" * 50)
    m = zc.mount(gateway.url + folder, "--writable", "--write-back", env=hdfs_cluster.env(), point=point, cache=cache)
    wait_for(lambda: m.status()["stage"]["unsent"] == 0)
    assert hdfs_cluster.get(folder + "/log") == data + b"line\n" * 100 == m.read("log")


def is_being_written(hdfs_cluster, path: str) -> bool:
    return hdfs_cluster.must("GET", path, "GET_BLOCK_LOCATIONS")["LocatedBlocks"]["isUnderConstruction"]


# HDFS has no conditional rename, so another client's append is noticed only up to the last status request.
@pytest.mark.parametrize(("change", "step"), [*(("closed", n) for n in range(3)), *(("touched", n) for n in range(5)),
                                              *(("foreign", n) for n in range(2))])
def test_recovery_completes_an_interrupted_append_unless_another_client_has_appended(
        zc, hdfs_cluster, gateway, folder, change, step):
    """The killed daemon's append changes the file between two requests of the next mount: HDFS closes the file, or only
    its mtime changes, as in a lease recovery. The mount completes the append, unless another client's bytes follow."""
    path, data, ours = folder + "/log", b"first\n", b"line\n" * 100
    hdfs_cluster.put(path, data)
    point, cache = zc.place()
    arguments = (gateway.url + folder, "--writable", "--write-back")
    m = zc.mount(*arguments, env=hdfs_cluster.env(), point=point, cache=cache)
    gateway.loses = "half"
    add(m.join("log"), ours)
    assert gateway.halved.wait(30)
    wait_for(lambda: is_being_written(hdfs_cluster, path))
    m.kill()
    changed = threading.Event()

    def close():
        gateway.resume.set()
        wait_for(lambda: not is_being_written(hdfs_cluster, path))

    def act():
        close()
        if change == "touched":
            hdfs_cluster.must("PUT", path, "SETTIMES", modificationtime=int(time.time() * 1000) + 1000)
        elif change == "foreign":
            hdfs_cluster.append(path, b"theirs\n")
        changed.set()

    if change == "touched":
        close()
    gateway.before_requests = iter([None] * step + [act])
    m = zc.mount(*arguments, env=hdfs_cluster.env(), point=point, cache=cache)
    wait_for(lambda: (stage := m.status()["stage"])["unsent"] == 0 or stage["failed"])
    assert changed.is_set()
    if change == "foreign":
        assert hdfs_cluster.get(path) == data + ours[:250] + b"theirs\n"
        [file] = json.loads(zc.ok("staged", "list", "--json", m).stdout)["files"]
        zc.ok("staged", "drop", m, file["id"])
    else:
        assert hdfs_cluster.get(path) == data + ours == m.read("log")
