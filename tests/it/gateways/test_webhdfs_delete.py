# SPDX-License-Identifier: Apache-2.0
"""Recursive deletions through the WebHDFS gateway, with which Spark overwrites a table."""

import contextlib
import os
import re
import socket
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from servers.writestore import Refusal, WriteStore
from support.guides import Guide
from support.sources import HdfsStore
from support.users import AS_USER, USER
from support.webhdfs import HdfsGateway
from support.zcache import wait_for

pytestmark = [pytest.mark.nightly, pytest.mark.sanitized, pytest.mark.threads]

DENIED = 403, "org.apache.hadoop.security.AccessControlException"
NEIGHBOUR = {"table2/part": b"kept"}
SHAPES = {
    "flat": [f"part-{i}" for i in range(100)],
    "partitions": [f"day={i}/part" for i in range(100)],
    "nested": [f"year={i % 2}/month={i % 5}/day={i}/part" for i in range(100)],
    "full-partitions": [f"day={i % 10}/part-{i}" for i in range(200)],
}


class Store(WriteStore):
    """Holds the deletions of the table's files until `release` is set, and refuses that of `protected`."""

    def __init__(self, shape):
        super().__init__({**NEIGHBOUR, **{f"table/{name}": b"rows" for name in SHAPES[shape]}})
        self.release, self.held, self.protected = threading.Event(), set(), None

    def on_delete(self, request):
        if request.key == self.protected:
            raise Refusal(403, "AccessDenied")
        if "/part" in request.key:
            self.held.add(request.key)
            self.release.wait()
        super().on_delete(request)


def delete_table(gateway):
    return gateway.json("/table", "DELETE", method="DELETE", recursive="true")["boolean"]


@pytest.mark.parametrize("shape", SHAPES)
def test_a_tree_of_any_shape_is_deleted_concurrently_within_a_bound(zc, shape):
    with Store(shape) as store, ThreadPoolExecutor() as pool:
        gateway = HdfsGateway(zc, "s3://bucket", "--writable", "--max-connections", "80", server=store)
        seen = gateway.mount.join("table/" + SHAPES[shape][0])
        assert os.path.exists(seen)
        deletion = pool.submit(delete_table, gateway)
        try:
            wait_for(lambda: len(store.held) >= 32)
            assert gateway.mount.read("table2/part") == b"kept"
            assert len(store.held) <= 65
        finally:
            store.release.set()
        assert deletion.result()
        assert store.contents() == NEIGHBOUR
        assert not os.path.exists(seen) and os.listdir(gateway.mount.path) == ["table2"]


@pytest.mark.parametrize("shape", ["flat", "nested"])
def test_a_refused_removal_fails_the_deletion_which_can_be_repeated(zc, shape):
    with Store(shape) as store:
        store.release.set()
        store.protected = "table/" + SHAPES[shape][7]
        gateway = HdfsGateway(zc, "s3://bucket", "--writable", "--max-connections", "2", server=store)
        assert gateway.exception("/table", "DELETE", method="DELETE", recursive="true") == DENIED
        assert gateway.mount.read(store.protected) == b"rows"
        store.protected = None
        assert delete_table(gateway)
        assert store.contents() == NEIGHBOUR


OTHER_CLIENTS_CHANGES = {
    "new-file": ["part-new"],
    "new-partition": ["day=new/hour=0/part"],
    "appended-partitions": [f"day={i}/part-new" for i in range(3)],
    "replaced-file": ["day=1/part"],
}


@pytest.mark.parametrize("change", OTHER_CLIENTS_CHANGES)
@pytest.mark.parametrize("kind", ["s3", "directory"])
def test_files_that_the_cached_listings_lack_are_deleted_too(zc, tmp_path, kind, change):
    def put(name, content):
        store.put(f"table/{name}", content)
        (tmp_path / "table" / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "table" / name).write_bytes(content)

    with WriteStore(NEIGHBOUR) as store:
        for day in range(3):
            put(f"day={day}/part", b"rows")
        source = "s3://bucket" if kind == "s3" else f"file://{tmp_path}"
        gateway = HdfsGateway(zc, source, "--writable", "--metadata-ttl", "1h", server=store)
        assert len(list(os.walk(gateway.mount.join("table")))) == 4
        for name in OTHER_CLIENTS_CHANGES[change]:
            put(name, b"later rows")
        assert delete_table(gateway)
        assert store.contents() == NEIGHBOUR if kind == "s3" else not (tmp_path / "table").exists()


@pytest.mark.parametrize("change", OTHER_CLIENTS_CHANGES)
def test_files_that_the_cached_listings_lack_are_deleted_from_hdfs(zc, hdfs_cluster, change):
    store = HdfsStore(hdfs_cluster, f"/stale-listings-{change}")
    store.put_many({"out/neighbour": b"kept", **{f"out/table/day={day}/part": b"rows" for day in range(3)}})
    gateway = HdfsGateway(zc, store.url("out"), "--writable", "--metadata-ttl", "1h", env=store.env)
    assert len(list(os.walk(gateway.mount.join("table")))) == 4
    store.put_many({f"out/table/{name}": b"later rows" for name in OTHER_CLIENTS_CHANGES[change]})
    assert delete_table(gateway)
    assert store.names("out") == ["neighbour"]


@pytest.mark.needs("root")
def test_another_user_overwrites_a_table_with_the_options_of_the_spark_guide(zc):
    def as_user(method, target, *more):
        subprocess.run([*AS_USER, "curl", "-qfsSL", "--noproxy", "*", "-X", method, *more,
                        f"http://127.0.0.1:{gateway.port}/webhdfs/v1/table{target}"], check=True)

    [options] = re.findall(r"`(--gid GID .*?)`", Guide("spark").text)
    with WriteStore({"table/old": b"old"}) as store:
        gateway = HdfsGateway(zc, "s3://bucket", "--writable", "--allow-other",
                              *options.replace("GID", str(USER)).split(), server=store)
        as_user("DELETE", "?op=DELETE&recursive=true")
        as_user("PUT", "/_temporary/0?op=MKDIRS&permission=755")
        as_user("PUT", "/_temporary/0/part?op=CREATE&permission=644", "--data-binary", "rows")
        as_user("PUT", "/_temporary/0/part?op=RENAME&destination=/table/part")
        assert {name: content for name, content in store.contents().items() if content} == {"table/part": b"rows"}


def test_a_refused_removal_stops_the_other_threads(zc):
    with Store("full-partitions") as store, ThreadPoolExecutor() as pool:
        store.protected = "table/_first"
        store.put(store.protected, b"rows")
        gateway = HdfsGateway(zc, "s3://bucket", "--writable", "--max-connections", "80", server=store)
        deletion = pool.submit(gateway.exception, "/table", "DELETE", method="DELETE", recursive="true")
        try:
            wait_for(lambda: gateway.mount.status()["backend"]["errors"])
        finally:
            store.release.set()
        assert deletion.result() == DENIED and len(store.held) < len(SHAPES["full-partitions"])


def test_a_client_that_repeats_a_running_deletion_succeeds(zc):
    with Store("nested") as store, ThreadPoolExecutor() as pool:
        gateway = HdfsGateway(zc, "s3://bucket", "--writable", server=store)
        deletions = [pool.submit(delete_table, gateway) for _ in range(2)]
        try:
            wait_for(lambda: store.held and gateway.mount.status()["gate"]["requests"] == 2)
        finally:
            store.release.set()
        assert True in [deletion.result() for deletion in deletions]
        assert store.contents() == NEIGHBOUR


@pytest.mark.parametrize("shape", ["flat", "partitions"])
def test_a_deletion_whose_client_has_left_spares_the_next_jobs_files(zc, shape):
    with Store(shape) as store:
        gateway = HdfsGateway(zc, "s3://bucket", "--writable", "--max-connections", "80", server=store)
        written = ["table/new", "table/" + max(SHAPES[shape])]
        try:
            with socket.create_connection(("127.0.0.1", gateway.port)) as client:
                client.sendall(b"DELETE /webhdfs/v1/table?op=DELETE&recursive=true HTTP/1.1\r\nHost: a\r\n\r\n")
                wait_for(lambda: len(store.held) >= 32)
            for path in written:
                Path(gateway.mount, path).write_bytes(b"next job")
        finally:
            store.release.set()
        with contextlib.suppress(AssertionError):  # the wait ends early only if a file disappears
            wait_for(lambda: not set(written) <= set(store.contents()), 2)
        assert [store.contents().get(path) for path in written] == [b"next job"] * 2
