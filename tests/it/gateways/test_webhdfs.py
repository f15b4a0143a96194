# SPDX-License-Identifier: Apache-2.0
"""Reading a mount's files through the WebHDFS gateway, with Hadoop's client, fsspec and plain HTTP."""

import hashlib
import json
import os
import subprocess

import fsspec
import pytest
from support.cluster import Cluster, Net, sh
from support.data import make_bytes
from support.users import AS_USER, open_place  # noqa: F401
from support.webhdfs import HdfsGateway, shell  # noqa: F401
from support.zcache import wait_for

pytestmark = pytest.mark.in_default

MIB = 1 << 20
ODD = ["b c", "b+c", "b%2Fc", "b%c", "ü/ß", "日本/語", "z&<>\"'", "q=x#f", "a-b", "a/x", "a0"]
ACCESS = "org.apache.hadoop.security.AccessControlException"


@pytest.fixture
def folder(work):
    """Returns a function that creates a source directory from {name: bytes}."""
    path = os.path.join(work, "source")

    def make(files):
        for name, data in files.items():
            os.makedirs(os.path.dirname(os.path.join(path, name)), exist_ok=True)
            with open(os.path.join(path, name), "wb") as f:
                f.write(data)
        return f"file://{path}"

    return make


def test_hadoop_fs_reads(zc, shell, folder, work):  # noqa: F811
    files = {**{f"odd/{name}": name.encode() for name in ODD}, "large": os.urandom(37 * MIB + 5), "empty": b""}
    g = HdfsGateway(zc, folder(files))
    listed = shell("-ls", "-R", "-C", f"{g.url}/").decode().splitlines()
    folders = {"odd", "odd/a", "odd/ü", "odd/日本"}
    assert set(listed) == {f"{g.url}/{name}" for name in {*files, *folders}}
    for name, data in files.items():
        if name != "large":
            assert shell("-cat", f"{g.url}/{name}") == data
    to = os.path.join(work, "got")
    shell("-get", f"{g.url}/large", to)
    with open(to, "rb") as f:
        assert f.read() == files["large"]
    assert shell("-tail", f"{g.url}/large") == files["large"][-1024:]
    assert shell("-text", f"{g.url}/odd/a-b") == b"a-b"
    count = shell("-count", f"{g.url}/odd").split()
    assert count[:3] == [b"4", str(len(ODD)).encode(), str(sum(len(n.encode()) for n in ODD)).encode()]
    assert shell("-du", "-s", f"{g.url}/").split()[0] == str(sum(map(len, files.values()))).encode()
    assert g.url.encode() in shell("-df", f"{g.url}/")
    assert shell("-stat", "%b %F", f"{g.url}/large") == f"{len(files['large'])} regular file\n".encode()
    assert shell.run("-test", "-d", f"{g.url}/odd")[0] == 0
    assert shell.run("-test", "-e", f"{g.url}/none")[0] == 1
    status, _, err = shell.run("-cat", f"{g.url}/none")
    assert status == 1 and "No such file or directory" in err
    assert shell("-located", f"{g.url}/odd/a-b") == b"3 [0,3,localhost]\n"
    assert shell("-located", f"{g.url}/empty") == b"0 []\n"
    assert "MD5-of-0MD5-of-512CRC32C" in shell("-checksum", f"{g.url}/large").decode()


def test_fsspec_reads(zc, folder):
    files = {"dir/a": b"abc", "dir/b c+d": os.urandom(9 * MIB)}
    g = HdfsGateway(zc, folder(files))
    fs = fsspec.filesystem("webhdfs", host="localhost", port=g.port, user="root", skip_instance_cache=True)
    assert sorted(fs.ls("/dir", detail=False)) == ["/dir/a", "/dir/b c+d"]
    assert fs.info("/dir/a")["size"] == 3
    for name, data in files.items():
        with fs.open(f"/{name}", "rb") as f:
            assert f.read() == data
    with fs.open("/dir/b c+d", "rb", block_size=MIB) as f:
        f.seek(5 * MIB + 3)
        assert f.read(1000) == files["dir/b c+d"][5 * MIB + 3:][:1000]


def test_open_redirects(zc, folder):
    """Hadoop's client appends later offsets to the URL that its first request was redirected to."""
    data = os.urandom(5 * MIB)
    g = HdfsGateway(zc, folder({"a b+c": data}))
    status, headers, _ = g.ask("/a b+c", "OPEN", length=10)
    assert status == 307
    assert headers["Location"].startswith(f"http://127.0.0.1:{g.port}/webhdfs/v1/a%20b%2Bc?")
    assert headers["Location"].endswith("&data=true")
    assert g.json("/a b+c", "OPEN", noredirect="true")["Location"].endswith("&data=true")
    for off, length in ((0, 10), (5, len(data)), (4 * MIB - 1, 2), (len(data), 1), (len(data) + 9, 1), (0, 0)):
        status, headers, body = g.ask("/a b+c", "OPEN", data="true", offset=off, length=length)
        assert status == 200 and body == data[off:off + length]
        assert headers["Content-Length"] == str(len(body))
    assert g.ask("/a b+c", "OPEN", data="true")[2] == data
    assert g.exception("/a b+c", "OPEN", data="true", offset="-1")[1] == "java.lang.IllegalArgumentException"
    assert g.exception("/", "OPEN", data="true")[1] == "java.io.FileNotFoundException"


@pytest.mark.needs("fuse")
def test_second_reads_ask_no_store(zc, stores, new_bucket):
    server = stores.get("versitygw")
    files = {"by/mount": os.urandom(9 * MIB), "by/gateway": os.urandom(9 * MIB)}
    g = HdfsGateway(zc, f"s3://{new_bucket(server, files)}", "--metadata-ttl", "1h", server=server)
    assert g.mount.read("by/mount") == files["by/mount"]
    assert g.ask("/by/gateway", "OPEN", data="true")[2] == files["by/gateway"]
    before = g.mount.requests()
    for name, data in files.items():
        assert g.ask(f"/{name}", "OPEN", data="true")[2] == data
        assert g.mount.read(name) == data
    assert g.mount.requests() == before
    assert g.mount.status()["gate"]["cached_bytes"] == 18 * MIB


def test_pages_of_a_listing(zc, folder):
    """A directory name sorts as if it ended with '/', and a page may end at any entry."""
    names = [f"f{i:04}" for i in range(2500)] + ["x-1", "x/f", "x0"]
    g = HdfsGateway(zc, folder(dict.fromkeys(names, b"")))

    def page(after):
        listing = g.json("/", "LISTSTATUS_BATCH", startAfter=after)["DirectoryListing"]
        found = listing["partialListing"]["FileStatuses"]["FileStatus"]
        return [s["pathSuffix"] for s in found], listing["remainingEntries"]

    seen, more = page("")
    while more:
        assert len(seen) % 1000 == 0
        new, more = page(seen[-1])
        seen += new
    assert seen == [*names[:-2], "x", "x0"]
    assert page("x-1")[0] == ["x", "x0"] and page("x")[0] == ["x0"] and page("x0")[0] == []
    assert page("f2499a")[0] == ["x-1", "x", "x0"], "a name that has gone"
    listed = g.json("/", "LISTSTATUS")["FileStatuses"]["FileStatus"]
    assert [s["pathSuffix"] for s in listed] == seen


@pytest.mark.extended
def test_a_listing_of_any_length(zc, work):
    """A listing is streamed, so the gateway holds only one chunk of it in memory."""
    names = [f"{i:06}" + "\x01" * 240 for i in range(50_000)]  # each \x01 takes 6 bytes in JSON
    os.mkdir(work + "/source")
    for name in names:
        os.close(os.open(f"{work}/source/{name}", os.O_CREAT | os.O_WRONLY))
    g = HdfsGateway(zc, f"file://{work}/source")
    status, _, body = g.ask("/", "LISTSTATUS")
    assert status == 200 and len(body) > 64 * MIB
    assert [s["pathSuffix"] for s in json.loads(body)["FileStatuses"]["FileStatus"]] == names


def test_status_is_that_of_the_mount(zc, folder):
    g = HdfsGateway(zc, folder({"dir/f": b"12345"}))
    for name, kind in (("dir", "DIRECTORY"), ("dir/f", "FILE")):
        status, st = g.json(f"//{name}/", "GETFILESTATUS")["FileStatus"], os.stat(g.mount.join(name))
        assert status["type"] == kind and status["owner"] == "root"
        assert int(status["permission"], 8) == st.st_mode & 0o777
        assert status["fileId"] == st.st_ino & (1 << 63) - 1, "a long of Java"
        assert status["modificationTime"] == st.st_mtime_ns // 10**6
        assert status["length"] == (5 if kind == "FILE" else 0)
    where = g.json("/dir/f", "GETFILEBLOCKLOCATIONS")["BlockLocations"]["BlockLocation"]
    assert [(b["offset"], b["length"], b["hosts"]) for b in where] == [(0, 5, ["localhost"])]
    assert g.json("/", "GETHOMEDIRECTORY") == {"Path": "/user/root"}
    assert g.json("/", "GETTRASHROOT") == {"Path": "/user/root/.Trash"}
    assert g.json("/", "GETDELEGATIONTOKEN") == {"Token": None}
    assert g.json("/", "GETSERVERDEFAULTS")["FsServerDefaults"]["blockSize"] == 128 * MIB


def test_what_is_refused(zc, folder):
    g = HdfsGateway(zc, folder({"f": b"x"}))
    assert g.exception("/none", "GETFILESTATUS") == (404, "java.io.FileNotFoundException")
    assert g.exception("/f/below", "GETFILESTATUS") == (404, "java.io.FileNotFoundException")
    assert g.exception("/../f", "GETFILESTATUS") == (404, "java.io.FileNotFoundException")
    assert g.exception("/a" * 5000, "MKDIRS", method="PUT") == (404, "java.io.FileNotFoundException"), "a long path"
    assert g.exception("/f", "GETACLSTATUS") == (400, "java.lang.IllegalArgumentException")
    assert g.exception("/f", "GETFILESTATUS", method="PUT") == (400, "java.lang.IllegalArgumentException")
    assert g.exception("/f", "CHECKACCESS", fsaction="-w-") == (403, ACCESS)
    assert g.ask("/f", "CHECKACCESS", fsaction="r--")[0] == 200
    for headers in {"Origin": "http://example.com"}, {"User-Agent": "Mozilla/5.0 (X11)"}:
        assert g.exception("/f", "OPEN", headers=headers) == (403, ACCESS), "a page of the web in a browser"


def test_tls(zc, folder, work):
    cert, key = os.path.join(work, "cert.pem"), os.path.join(work, "key.pem")
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
                    "-subj", "/CN=localhost", "-addext", "subjectAltName=DNS:localhost", "-keyout", key, "-out", cert],
                   check=True, capture_output=True)
    g = HdfsGateway(zc, folder({"f": b"by TLS"}), "--gateway-tls-cert", cert, "--gateway-tls-key", key)
    url = f"https://localhost:{g.port}/webhdfs/v1/f?op=OPEN"
    assert subprocess.run(["curl", "-sSL", "--cacert", cert, url], capture_output=True, check=True).stdout == b"by TLS"


def test_users(open_place):  # noqa: F811
    """The client's user is the owner of its socket, regardless of user.name."""
    z = open_place
    os.chmod(os.path.join(z.source, "sub/one"), 0o600)

    def cat(g, name):
        url = f"http://127.0.0.1:{g.port}/webhdfs/v1/{name}?op=OPEN&user.name=root&data=true"
        return subprocess.run([*AS_USER, "curl", "-s", url], capture_output=True, check=False).stdout

    g = HdfsGateway(z, f"file://{z.source}")
    assert b"AccessControlException" in cat(g, "sub/small")
    assert g.mount.umount().returncode == 0
    g = HdfsGateway(z, f"file://{z.source}", "--allow-other")
    assert cat(g, "sub/small") == make_bytes(70_000, "sub/small")
    assert b"AccessControlException" in cat(g, "sub/one")
    assert g.ask("/sub/one", "OPEN", data="true")[2] == make_bytes(1, "sub/one")


@pytest.mark.needs("root")
def test_a_folder_like_tmp(zc, folder, work):
    """In a sticky directory, each user can remove only their own files."""
    source = folder({"tmp/own": b"", "tmp/other": b""})
    os.chmod(work + "/source/tmp", 0o1777)
    os.chown(work + "/source/tmp/own", 65534, 65534)
    g = HdfsGateway(zc, source, "--writable", "--allow-other")
    assert g.exception("/tmp/other", "DELETE", method="DELETE", doas="nobody") == (403, ACCESS)
    assert g.json("/tmp/own", "DELETE", method="DELETE", doas="nobody") == {"boolean": True}
    assert os.listdir(work + "/source/tmp") == ["other"]


def test_services_that_ask_for_others(open_place):  # noqa: F811
    """Hive and other services send doas. Only root and the mounting user may, and get that user's permissions."""
    z = open_place
    refused = 403, "org.apache.hadoop.security.authorize.AuthorizationException"
    for name, mode in ("sub/one", 0o600), ("sub/small", 0o604):
        os.chmod(os.path.join(z.source, name), mode)

    g = HdfsGateway(z, f"file://{z.source}")
    assert g.exception("/sub/small", "OPEN", doas="nobody") == refused, "nobody may not read the mount"
    assert g.ask("/sub/small", "OPEN", data="true", doas="root")[0] == 200
    assert g.mount.umount().returncode == 0

    g = HdfsGateway(z, f"file://{z.source}", "--allow-other")
    for person in "nobody", "without-an-account":
        assert g.ask("/sub/small", "OPEN", data="true", doas=person)[2] == make_bytes(70_000, "sub/small")
        assert g.exception("/sub/one", "OPEN", doas=person) == (403, ACCESS)
        assert g.json("/", "GETHOMEDIRECTORY", doas=person) == {"Path": f"/user/{person}"}
    for person, said in ("root", "User: nobody is not allowed to impersonate root"), ("nobody", "/user/nobody"):
        url = f"http://127.0.0.1:{g.port}/webhdfs/v1/?op=GETHOMEDIRECTORY&user.name=root&doas={person}"
        answer = subprocess.run([*AS_USER, "curl", "-s", url], capture_output=True, check=False, text=True).stdout
        assert said in answer


def test_cluster(zc, folder, work):
    """Every node reports block locations. A remote client has the permissions of "others", and is redirected to the
    node on its own machine."""
    source = folder({"open": b"open", "closed": b"closed", "large": b""})
    os.truncate(os.path.join(work, "source/large"), 300 * MIB)
    os.chmod(os.path.join(work, "source/closed"), 0o600)
    with Net(2) as net:
        cluster = Cluster(zc, net, None, None, sources=source,
                          options=["--allow-other", "--hdfs-gateway", "0.0.0.0:98"])

        def ask(client, node, name, op):
            url = f"http://{net.address(node)}:98/webhdfs/v1/{name}?op={op}&user.name=root"
            return subprocess.run([*net.prefix(client), "curl", "-sSL", url], capture_output=True, check=True).stdout

        def sent_to(client, node, more=""):
            url = f"http://{net.address(node)}:98/webhdfs/v1/open?op=OPEN{more}"
            return sh(*net.prefix(client), "curl", "-sS", "-o", "/dev/null", "-w", "%{redirect_url}", url).split("/")[2]

        def blocks_of(node, name):
            return json.loads(ask(0, node, name, "GETFILEBLOCKLOCATIONS"))["BlockLocations"]["BlockLocation"]

        cluster.start_all()
        wait_for(lambda: sent_to(1, 0) == f"{net.address(1)}:98", message="node 0 does not know of node 1's gateway")
        assert sent_to(0, 0) == sent_to(1, 0, f"&excludedatanodes={net.address(1)}:98") == f"{net.address(0)}:98"
        owner = blocks_of(0, "open")[0]["hosts"][0]
        for client in 0, 1:
            assert ask(client, 0, "open", "OPEN") == b"open"
            assert (ask(client, 0, "closed", "OPEN") == b"closed") == (client == 0)
        for i in 0, 1:  # the node has cached the file by now
            wait_for(lambda i=i: [host for host in blocks_of(i, "open")[0]["hosts"] if host.startswith("node")] == [
                owner, *{f"node{i}"} - {owner}], message=f"node {i} does not say who has the file")
        told = [blocks_of(i, "large") for i in (0, 1)]
        assert told[0] == told[1]
        blocks = told[0]
        assert [(b["offset"] // MIB, b["length"] // MIB) for b in blocks] == [
            *((32 * piece, 32) for piece in range(9)), (288, 12)]
        nodes = [f"node{i}" for i in (0, 1)]
        for b in blocks:
            assert b["hosts"][0] in nodes and b["hosts"][1] == net.address(nodes.index(b["hosts"][0]))
        zc.finish()


@pytest.mark.full
def test_checksums_are_those_of_hdfs(zc, hdfs_cluster, shell):  # noqa: F811
    """Equal checksums allow DistCp to verify its copies."""
    files = {"/sums/small": os.urandom(100_001), "/sums/large": os.urandom(260 * MIB), "/sums/empty": b""}
    for name, data in files.items():
        hdfs_cluster.put(name, data)
    g = HdfsGateway(zc, f"{hdfs_cluster.url}/sums")
    for name, data in files.items():
        own = shell("-checksum", f"{g.url}/{os.path.basename(name)}").split()
        its = hdfs_cluster.tool("org.apache.hadoop.fs.FsShell", "-checksum", name).split()
        assert [w.decode() for w in own[1:]] == its[1:], hashlib.md5(data).hexdigest()
