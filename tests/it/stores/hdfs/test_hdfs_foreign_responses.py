# SPDX-License-Identifier: Apache-2.0
"""Tests of foreign responses in front of real HDFS. Each operation runs once for each of its requests, and a proxy
answers that request in place of the NameNode or DataNode. The operation must still have its full effect."""

import itertools
import os
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from http.server import ThreadingHTTPServer
from pathlib import Path

import pytest
from servers import knox
from servers.foreign import FOREIGN, JSON, PAGE, Foreign
from support.data import MIB, make_bytes
from support.zcache import wait_for

BYTES = (("Content-Type", "application/octet-stream"),)
RESPONSES = FOREIGN | {
    "typed_empty_200": Foreign(200, "", BYTES),  # nginx: return 200
    "typed_text_200": Foreign(200, "", BYTES, b"ok"),
    "cut_json_200": Foreign(200, "", JSON, b'{"boolean":'),
    "empty_201": Foreign(201, ""),
}
QUICK = {"empty_200"}
OLD = make_bytes(len(PAGE), "old")  # so that the length does not give a page away
LARGE = make_bytes(MIB + 1, "large")


@pytest.fixture
def proxy(hdfs_cluster):
    class Proxy(knox.Handler):
        """Takes one item of `script` for each request, and forwards the request if that is None."""

        namenode = f"127.0.0.1:{hdfs_cluster.http}"
        script = iter(())

        def ask(self, host, path, query):
            if response := next(self.script, None):
                self.rfile.read(int(self.headers["Content-Length"] or 0))
                response.send(self)
            else:
                super().ask(host, path, query)

    hdfs_cluster.mkdir("/foreign")
    with ThreadingHTTPServer(("127.0.0.1", 0), Proxy) as server:
        Proxy.address = f"127.0.0.1:{server.server_port}/gateway/default"
        Proxy.url = f"webhdfs://{Proxy.address}/webhdfs/v1/foreign"
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        yield Proxy
        server.shutdown()
    hdfs_cluster.delete("/foreign")


class Scene:
    """A new directory, which is `remote` in HDFS and `local` in the mount. Each operation is a generator that prepares
    the store, yields, and then acts and checks the result."""

    def __init__(self, m, cluster, proxy, name):
        self.zc, self.cluster, self.proxy = m.zc, cluster, proxy
        self.remote, self.local = f"/foreign/{name}", Path(m.join(name))
        self.file = self.remote + "/f"
        cluster.mkdir(self.remote)

    def names(self):
        """Returns the store's names, without the hidden leftovers of uploads."""
        entries = self.cluster.must("GET", self.remote, "LISTSTATUS")["FileStatuses"]["FileStatus"]
        return [entry["pathSuffix"] for entry in entries if not entry["pathSuffix"].startswith(".zcache-")]

    def listdir(self):
        self.cluster.mkdir(self.remote + "/d/e")
        yield
        assert os.listdir(self.local / "d") == ["e"]

    def stat(self):
        yield
        self.cluster.mkdir(self.remote + "/d")
        assert (self.local / "d").is_dir()

    def read(self, data=OLD):
        self.cluster.put(self.file, data)
        yield
        assert (self.local / "f").read_bytes() == data

    def stream(self):
        return self.read(LARGE)

    def create(self):
        yield
        (self.local / "f").write_bytes(b"new")
        assert self.cluster.get(self.file) == b"new"

    def replace(self):
        self.cluster.put(self.file, b"", replication=3)
        self.cluster.must("PUT", self.file, "SETOWNER", group="mail")
        self.cluster.must("PUT", self.file, "MODIFYACLENTRIES", aclspec="user:ann:r--")
        self.cluster.must("PUT", self.file, "SETXATTR", flag="CREATE", **{"xattr.name": "user.tag"})
        yield from self.create()
        status = self.cluster.stat(self.file)
        assert (status["replication"], status["group"], status["aclBit"]) == (3, "mail", True)
        assert "user.tag" in self.cluster.must("GET", self.file, "LISTXATTRS")["XAttrNames"]

    def append(self):
        self.cluster.put(self.file, OLD)
        (self.local / "f").read_bytes()
        yield
        with open(self.local / "f", "ab") as f:
            f.write(b"more")
        assert self.cluster.get(self.file) == OLD + b"more"

    def multipart(self):
        """Uses the backend directly, because a mount would need parts of 128 MiB."""
        source = Path(self.zc.work, "large")
        source.write_bytes(LARGE)
        yield
        program = Path(self.zc.binary).absolute().parent / "tests/helpers/store_write"
        output = subprocess.check_output([program, self.proxy.address, "parts", self.file[1:], source, "1", "1"])
        assert output.startswith(b"0 ") and self.cluster.get(self.file) == LARGE

    def rename(self):
        self.cluster.put(self.file, b"")
        yield
        os.rename(self.local / "f", self.local / "g")
        assert self.names() == ["g"]

    def unlink(self):
        self.cluster.put(self.file, b"")
        yield
        os.unlink(self.local / "f")
        assert self.names() == []

    def mkdir(self):
        yield
        os.mkdir(self.local / "d")
        assert self.names() == ["d"]

    def rmdir(self):
        self.cluster.mkdir(self.remote + "/d/.zcache-0123456789abcdef.part")
        yield
        os.rmdir(self.local / "d")
        assert self.names() == []

    def set_attributes(self):
        self.cluster.put(self.file, b"")
        yield
        os.chmod(self.local / "f", 0o600)
        os.utime(self.local / "f", (5, 5))
        status = self.cluster.stat(self.file)
        assert (status["permission"], status["modificationTime"]) == ("600", 5000)


OPERATIONS = [Scene.listdir, Scene.stat, Scene.read, Scene.stream, Scene.create, Scene.replace, Scene.append,
              Scene.multipart, Scene.rename, Scene.unlink, Scene.mkdir, Scene.rmdir, Scene.set_attributes]


def intercept_each_request(zc, cluster, proxy, operations, response):
    m = zc.mount(proxy.url, "--writable", "--metadata-ttl=1h", "--negative-metadata-ttl=0", "--prefetch=off",
                 server=cluster)
    for operation in operations:
        for index in range(50):
            print(operation.__name__, "with request", index, "intercepted")
            scene = Scene(m, cluster, proxy, f"{operation.__name__}-{index}")
            steps = operation(scene)
            next(steps)
            os.listdir(scene.local)
            proxy.script = iter([None] * index + [response])
            next(steps, None)
            if list(proxy.script):  # the operation has fewer requests
                break
        assert 0 < index < 49
    m.umount()


@pytest.mark.parametrize("name", [pytest.param(n, marks=[] if n in QUICK else pytest.mark.full) for n in RESPONSES])
def test_each_operation_succeeds_whichever_request_gets_a_foreign_response(zc, hdfs_cluster, proxy, name):
    intercept_each_request(zc, hdfs_cluster, proxy, OPERATIONS, RESPONSES[name])


def test_a_proxys_404_does_not_mean_that_a_file_is_missing(zc, hdfs_cluster, proxy):
    intercept_each_request(zc, hdfs_cluster, proxy, [Scene.stat, Scene.read, Scene.unlink], RESPONSES["html_404"])


def test_a_proxys_page_is_not_delivered_as_file_data(zc, hdfs_cluster, proxy):
    intercept_each_request(zc, hdfs_cluster, proxy, [Scene.read, Scene.stream], RESPONSES["html_200"])


def test_writes_succeed_behind_a_gateway_that_strips_headers(zc, hdfs_cluster, proxy):
    """Hadoop's empty responses then look like the proxy's own."""
    proxy.forwarded = ()
    intercept_each_request(zc, hdfs_cluster, proxy, [Scene.create, Scene.rename], RESPONSES["typed_empty_200"])


def test_a_lost_route_is_reported_and_not_cached(zc, hdfs_cluster, proxy):
    hdfs_cluster.mkdir("/foreign/d/e")
    m = zc.mount(proxy.url, "--frozen", "--read-timeout=5min", "--prefetch=off", server=hdfs_cluster)
    assert os.listdir(m) == ["d"]
    proxy.script = itertools.repeat(RESPONSES["html_404"])
    with ThreadPoolExecutor() as pool:
        listing = pool.submit(os.listdir, m.join("d"))
        wait_for(lambda: "no route" in m.status()["sources"][0]["health"].get("error", ""))
        for name, cause in ("html_404", "route"), ("html_200", "login or maintenance page"):
            proxy.script = itertools.repeat(RESPONSES[name])
            doctor = zc.run("doctor", "--cache-dir", zc.work, proxy.url)
            assert doctor.returncode == 1 and cause in " ".join(doctor.stdout.split())
        proxy.script = iter(())
        assert listing.result() == ["e"]
