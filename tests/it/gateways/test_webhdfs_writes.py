# SPDX-License-Identifier: Apache-2.0
"""Writing through the WebHDFS gateway, also while applications write through the mount."""

import concurrent.futures
import http.client
import json
import os
import socket
import threading

import fsspec
import pytest
from servers.oddstore import OddStore
from support.idle_clock import let_timers_run, no_timer_of
from support.tiers import on
from support.webhdfs import HdfsGateway, shell  # noqa: F401
from support.zcache import wait_for

pytestmark = pytest.mark.in_default

MIB = 1 << 20
ACCESS = "org.apache.hadoop.security.AccessControlException"
EXISTS = "org.apache.hadoop.fs.FileAlreadyExistsException"


@pytest.fixture(params=["s3", "dir", on("webhdfs", pytest.mark.full)])
def writable(request, zc, stores, new_bucket, work):
    if request.param == "s3":
        server = stores.get("versitygw")
        name = new_bucket(server, {"old": b"old", "dir/f": b"f"})
        return HdfsGateway(zc, f"s3://{name}", "--writable", server=server)
    if request.param == "webhdfs":
        cluster, top = request.getfixturevalue("hdfs_cluster"), f"/gateway/{os.path.basename(work)}"
        cluster.put(f"{top}/old", b"old")
        cluster.put(f"{top}/dir/f", b"f")
        return HdfsGateway(zc, cluster.url + top, "--writable")
    os.makedirs(os.path.join(work, "source/dir"))
    for name in "old", "dir/f":
        with open(os.path.join(work, "source", name), "wb") as f:
            f.write(os.path.basename(name).encode())
    return HdfsGateway(zc, f"file://{work}/source", "--writable")


def create(g, path, data, **params):
    status, _, body = g.ask(path, "CREATE", method="PUT", body=data, data="true", **params)
    return status if status == 201 else json.loads(body)["RemoteException"]["javaClassName"]


def change(g, path, op, method="PUT", **params):
    status, _, body = g.ask(path, op, method=method, **params)
    assert status == 200, body
    return json.loads(body)["boolean"] if body else None


@pytest.mark.full_cases("3.5.0-dir")
def test_hadoop_fs_writes(writable, shell, work):  # noqa: F811
    g, large, local = writable, os.urandom(37 * MIB + 5), os.path.join(work, "local")
    assert g.mount.read("old") == b"old"
    with open(local, "wb") as f:
        f.write(large)
    assert not os.path.exists(g.mount.join("new/large b+c ü"))
    shell("-mkdir", "-p", f"{g.url}/new/below")
    shell("-put", local, f"{g.url}/new/large b+c ü")
    assert g.mount.read("new/large b+c ü") == large
    assert shell.run("-put", local, f"{g.url}/old")[0] == 1 and g.mount.read("old") == b"old"
    shell("-put", "-f", local, f"{g.url}/old")
    assert g.mount.read("old") == large
    shell("-mv", f"{g.url}/new/large b+c ü", f"{g.url}/new/below")
    assert os.listdir(g.mount.join("new")) == ["below"]
    assert os.listdir(g.mount.join("new/below")) == ["large b+c ü"]
    shell("-cp", f"{g.url}/dir/f", f"{g.url}/new/copy")
    assert shell("-cat", f"{g.url}/new/copy") == b"f"
    shell("-touchz", f"{g.url}/new/empty")
    assert g.mount.read("new/empty") == b""
    assert shell.run("-rm", f"{g.url}/new")[0] == 1
    shell("-rm", "-r", f"{g.url}/new")
    assert sorted(os.listdir(g.mount.path)) == ["dir", "old"]


def test_fsspec_writes(writable):
    g = writable
    fs = fsspec.filesystem("webhdfs", host="localhost", port=g.port, user="root", skip_instance_cache=True)
    data = os.urandom(12 * MIB)
    with fs.open("/made/here", "wb", block_size=5 * MIB) as f:  # CREATE, then APPEND
        f.write(data)
    assert g.mount.read("made/here") == data
    fs.mv("/made/here", "/made/there")
    fs.rm("/made", recursive=True)
    assert not os.path.exists(g.mount.join("made"))


def test_both_sides_see_one_file(writable):
    g = writable
    for i in range(5):
        with open(g.mount.join("dir/f"), "wb") as f:
            f.write(b"by the mount %d" % i)
        assert g.ask("/dir/f", "OPEN", data="true")[2] == b"by the mount %d" % i
        assert create(g, "/dir/f", b"by the gateway, longer %d" % i, overwrite="true") == 201
        assert g.mount.read("dir/f") == b"by the gateway, longer %d" % i
        assert os.stat(g.mount.join("dir/f")).st_size == 24
    assert g.ask("/dir/f", "APPEND", method="POST", body=b" more", data="true")[0] == 200
    assert g.mount.read("dir/f") == b"by the gateway, longer 4 more"
    with open(g.mount.join("open"), "wb") as f:
        f.write(b"not closed")
        f.flush()
        assert g.json("/open", "GETFILESTATUS")["FileStatus"]["length"] == 10
        assert g.ask("/open", "OPEN", data="true", offset=4)[2] == b"closed"


def test_names(writable):
    g = writable
    assert create(g, "/old", b"x") == EXISTS and create(g, "/dir", b"x", overwrite="true") == EXISTS
    assert create(g, "/old/below", b"x") != 201 and g.mount.read("old") == b"old"
    assert create(g, "/old/x/y", b"x") != 201 and create(g, "/old", b"x", overwrite="false") == EXISTS
    for below in "/old/x", "/old/x/y":
        assert g.exception(below, "MKDIRS", method="PUT")[0] == 403
        assert change(g, "/dir/f", "RENAME", destination=below) is False
        assert g.exception("/dir/f", "RENAME", method="PUT", destination=below, renameoptions="OVERWRITE")[0] != 200
    assert g.exception("/old", "MKDIRS", method="PUT") == (403, EXISTS) and g.mount.read("dir/f") == b"f"
    assert create(g, "/..", b"x") == "java.lang.IllegalArgumentException"
    assert create(g, "/a/b/c", b"") == 201 and g.mount.read("a/b/c") == b""
    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        made = list(pool.map(lambda i: create(g, "/once", b"%d" % i), range(8)))
    assert sorted(map(str, made)) == ["201", *[EXISTS] * 7], "one of them makes the file"
    assert g.mount.read("once") == b"%d" % made.index(201)
    for to, moved in (("/dir/f", False), ("/none/x", False), ("/dir", True), ("/dir/once/x", False)):
        assert change(g, "/once", "RENAME", destination=to) == moved
    assert g.mount.read("dir/once") == b"%d" % made.index(201)
    assert not change(g, "/dir", "RENAME", destination="/dir/below")
    assert not change(g, "/none", "RENAME", destination="/x")
    status, _, body = g.ask("/old", "RENAME", method="PUT", destination="/dir/f", renameoptions="NONE")
    assert status == 403 and EXISTS.encode() in body
    change(g, "/old", "RENAME", destination="/dir/f", renameoptions="OVERWRITE")
    assert g.mount.read("dir/f") == b"old" and not os.path.exists(g.mount.join("old"))
    status, _, body = g.ask("/dir", "DELETE", method="DELETE")
    assert status == 403 and b"PathIsNotEmptyDirectoryException" in body
    assert change(g, "/dir", "DELETE", method="DELETE", recursive="true")
    assert not change(g, "/dir", "DELETE", method="DELETE")
    assert os.listdir(g.mount.path) == ["a"]


@pytest.mark.parametrize("writable", ["dir"], indirect=True)  # S3 does not store these attributes
@pytest.mark.needs("root")
def test_attributes(writable):
    g = writable
    change(g, "/old", "SETPERMISSION", permission="640")
    change(g, "/old", "SETTIMES", modificationtime=1_600_000_000_000, accesstime=-1)
    change(g, "/old", "SETOWNER", owner="nobody", group="")
    assert change(g, "/old", "SETREPLICATION", replication=2) is True
    st, status = os.stat(g.mount.join("old")), g.json("/old", "GETFILESTATUS")["FileStatus"]
    assert (st.st_mode & 0o777, st.st_mtime, st.st_uid) == (0o640, 1_600_000_000, 65534)
    assert (status["permission"], status["modificationTime"], status["owner"]) == ("640", 1_600_000_000_000, "nobody")


def test_a_body_that_breaks_off_leaves_no_file(writable):
    g = writable
    names = os.listdir(g.mount.path)
    for name in "broken", "old":
        with socket.create_connection(("127.0.0.1", g.port)) as s:
            s.sendall(f"PUT /webhdfs/v1/{name}?op=CREATE&overwrite=true&data=true HTTP/1.1\r\nHost: x\r\n"
                      "Content-Length: 100\r\n\r\nhalf".encode())
            wait_for(lambda: len(os.listdir(g.mount.path)) == len(names) + 1)
        wait_for(lambda: os.listdir(g.mount.path) == names)
    assert g.mount.read("old") == b"old"


def test_a_client_that_breaks_off_leaves_the_files_of_others(writable):
    g = writable
    with socket.create_connection(("127.0.0.1", g.port)) as s:
        s.sendall(b"PUT /webhdfs/v1/new?op=CREATE&data=true HTTP/1.1\r\nHost: x\r\nContent-Length: 100\r\n\r\nhalf")
        wait_for(lambda: os.path.exists(g.mount.join("new")))
        assert create(g, "/new", b"whole", overwrite="true") == 201
    wait_for(lambda: not g.mount.status()["stage"]["writing"], message="the first client's file stays open")
    let_timers_run(0.2)  # The gateway would remove the file after closing it.
    assert g.mount.read("new") == b"whole"


def test_an_upload_that_waits_for_space_holds_nobody_up(zc, proxy, new_bucket):
    """An upload that waits for cache space, because the store is slow, does not block other clients."""
    p, server = proxy
    name, data = new_bucket(server, {"f": b"x"}), os.urandom(90 * MIB)
    g = HdfsGateway(zc, f"s3://{name}", "--writable", "--cache-size", "48M",
                    env={**server.env(), "AWS_ENDPOINT_URL": p.url})
    clients = [http.client.HTTPConnection("127.0.0.1", g.port, timeout=60) for _ in range(24)]

    def ask(client):
        client.request("GET", "/webhdfs/v1/f?op=GETFILESTATUS")
        return json.loads(client.getresponse().read())["FileStatus"]["length"]

    with concurrent.futures.ThreadPoolExecutor(24) as pool:  # enough clients for every gateway thread to serve some
        assert set(pool.map(ask, clients)) == {1}
        p.say("rate 100000")
        upload = pool.submit(create, g, "/large", data)
        seen = [0]
        while len(seen) < 4 or seen[-1] != seen[-4] or not seen[-1]:
            let_timers_run(0.2)
            seen.append(g.mount.status()["gate"]["received_bytes"])
        try:
            assert not upload.done() and {ask(c) for c in clients} == {1}
        finally:
            p.say("rate 0")
        assert upload.result() == 201
    assert g.mount.read("large") == data


def test_one_client_appends_at_a_time(writable):
    g = writable
    with socket.create_connection(("127.0.0.1", g.port)) as s:
        s.sendall(b"POST /webhdfs/v1/old?op=APPEND&data=true HTTP/1.1\r\nHost: x\r\nContent-Length: 6\r\n"
                  b"Expect: 100-continue\r\n\r\n")
        assert b" 100 " in s.recv(1000)
        s.sendall(b" and")
        assert g.exception("/old", "APPEND", method="POST", body=b"x", data="true") == (
            503, "org.apache.hadoop.ipc.RetriableException")
        s.sendall(b" 2")
        assert b" 200 " in s.recv(1000)
    assert g.mount.read("old") == b"old and 2"


def test_symbolic_links_stay(writable):
    g = writable
    os.symlink("old", g.mount.join("link"))
    assert g.exception("/link", "APPEND", method="POST", body=b"x", data="true")[1] == EXISTS
    assert create(g, "/link", b"x", overwrite="true") == EXISTS
    assert os.readlink(g.mount.join("link")) == "old"


def test_read_only(zc, work):
    os.makedirs(os.path.join(work, "source"))
    g = HdfsGateway(zc, f"file://{work}/source")
    assert create(g, "/f", b"x") == ACCESS
    status, _, body = g.ask("/d", "MKDIRS", method="PUT")
    assert status == 403 and b"read-only" in body


def test_a_committer(writable):
    """As in Spark and MapReduce, each task writes to its own directory, which is renamed at the end."""
    g = writable
    for task in range(3):
        attempt = f"/out/_temporary/0/_temporary/attempt_{task}_0"
        assert create(g, f"{attempt}/part-{task}", b"%d" % task) == 201
        assert change(g, attempt, "RENAME", destination=f"/out/_temporary/0/task_{task}")
    for task in range(3):
        done = f"/out/_temporary/0/task_{task}"
        for status in g.json(done, "LISTSTATUS")["FileStatuses"]["FileStatus"]:
            name = status["pathSuffix"]
            assert change(g, f"{done}/{name}", "RENAME", destination=f"/out/{name}")
    assert change(g, "/out/_temporary", "DELETE", method="DELETE", recursive="true")
    assert create(g, "/out/_SUCCESS", b"") == 201
    assert {n: g.mount.read(f"out/{n}") for n in os.listdir(g.mount.join("out"))} == {
        "_SUCCESS": b"", "part-0": b"0", "part-1": b"1", "part-2": b"2"}


def test_a_file_that_the_store_does_not_have_yet(zc, stores, new_bucket):
    """`hadoop fs -put` renames a staged file immediately. It is uploaded only under its final name."""
    server = stores.get("versitygw")
    name = new_bucket(server, {"old": b"old"})
    g = HdfsGateway(zc, f"s3://{name}", "--writable", server=server)
    data = os.urandom(9 * MIB)
    assert create(g, "/x._COPYING_", data) == 201
    assert g.ask("/x._COPYING_", "OPEN", data="true", offset=MIB)[2] == data[MIB:]
    assert g.json("/x._COPYING_", "GETFILESTATUS")["FileStatus"]["length"] == len(data)
    assert [o["Key"] for o in server.client().list_objects_v2(Bucket=name)["Contents"]] == ["old"]
    assert change(g, "/x._COPYING_", "RENAME", destination="/x")
    assert server.client().get_object(Bucket=name, Key="x")["Body"].read() == data


class Together(OddStore):
    """A store that deletes objects only when several deletes are in flight at once."""

    def __init__(self, objects):
        self.removals = threading.Barrier(4)
        super().__init__(objects)

    def answer(self, request):
        if request.command == "DELETE":
            self.removals.wait(60)
        return False


def test_a_large_folder_is_removed_in_time(zc):
    """Hadoop's client waits only a minute for a delete, however many files the directory has."""
    with Together({f"dir/{i}": b"x" for i in range(8)}) as store:
        g = HdfsGateway(zc, "s3://bucket", "--writable", server=store)
        assert change(g, "/dir", "DELETE", method="DELETE", recursive="true")
        assert not store.objects


def test_an_unmount_waits_for_no_client(zc, work):
    os.makedirs(os.path.join(work, "source"))
    g = HdfsGateway(zc, f"file://{work}/source", "--writable")
    with socket.create_connection(("127.0.0.1", g.port)) as s:
        s.sendall(b"PUT /webhdfs/v1/half?op=CREATE&data=true HTTP/1.1\r\nHost: x\r\nContent-Length: 100\r\n\r\nhalf")
        wait_for(lambda: os.path.exists(g.mount.join("half")))
        with no_timer_of(20):
            assert g.mount.umount().returncode == 0
    assert os.listdir(os.path.join(work, "source")) == []
