# SPDX-License-Identifier: Apache-2.0
# ruff: noqa: F811 (parameters name imported fixtures)
"""Renames of directories with many files on S3. They report their progress, and leave connections and a part of the
throttled window to readers and uploads."""

import errno
import os
import re
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from servers.writestore import WriteStore
from support.loopback import said
from support.recorded_bucket import BUSY, recorded_bucket  # noqa: F401
from support.zcache import wait_for

FILES, ADMITTED = 600, 8


@pytest.mark.nightly
def test_a_background_upload_does_not_wait_for_the_copies_of_a_throttled_rename(bucket):
    slots, copies = threading.Semaphore(ADMITTED), []

    def throttle(request):
        if request.operation == "CopyObject":
            if not slots.acquire(blocking=False):
                return BUSY
            copies.append(request.key)
            if len(copies) == FILES // 6:  # the proxy admits no other request meanwhile
                neighbour.write(b"result")
                os.fsync(neighbour.fileno())
        return bucket.filter(request)

    def end_copy(request, _):
        if request.operation == "CopyObject":
            time.sleep(0.05)
            slots.release()

    for number in range(FILES):
        bucket.put(f"sets/train/{number}", b"sample")
    bucket.put("out/config", b"{}")
    m = bucket.mount("--write-back", "--max-connections", "192")
    with open(m.join("out/result"), "wb", buffering=0) as neighbour:
        bucket.proxy.filter, bucket.proxy.on_response = throttle, end_copy
        os.rename(m.join("sets/train"), m.join("sets/train-v1"))
    assert bucket.keys_of("CopyObject", "PutObject").index("out/result") < FILES // 2


def test_a_directory_rename_shows_its_progress_and_leaves_connections_to_readers(zc):
    permits = {"copy": threading.Semaphore(30), "delete": threading.Semaphore(50)}

    def hold(kind, request):
        if kind in permits and request.key.endswith(".jpg"):
            permits[kind].acquire(timeout=60)

    def progress():
        return [(r["from"], r["to"], r["phase"], r["done"], r["keys"]) for r in m.status()["sources"][0]["renames"]]

    objects = {f"a/{number}.jpg": b"%d" % number for number in range(100)}
    with WriteStore(objects | {"other/f": b"f", "other/g": b"g"}) as store, ThreadPoolExecutor() as pool:
        m = zc.mount("/data=s3://bucket", "--writable", "--max-connections", "32", "--metadata-ttl", "1h", server=store)
        other = os.open(m.join("data/other"), os.O_RDONLY)  # the kernel locks its parent
        store.before = hold
        rename = pool.submit(os.rename, m.join("data/a"), m.join("data/b"))
        try:
            wait_for(lambda: progress() == [("a", "b", "copying", 30, 100)] and len(store.sent_of("copy")) > 30 + 16)
            assert re.search(r"renaming +/data/a to /data/b for .*: copying, 30 of 100 keys", zc.ok("status", m).stdout)
            for name in "fg":  # consecutive downloads may use different network threads
                with open(os.open(name, os.O_RDONLY, dir_fd=other), "rb") as file:
                    assert file.read() == name.encode()
            assert len(store.sent_of("copy")) <= 30 + 24
            wait_for(lambda: "directory rename" in m.status()["bottleneck"]["advice"])
            permits["copy"].release(100)
            # One request may only test the store's conditions.
            wait_for(lambda: progress() in ([("a", "b", "deleting", done, 100)] for done in (49, 50)))
        finally:
            os.close(other)
            for semaphore in permits.values():
                semaphore.release(100)
        rename.result()
        assert progress() == [] and len(os.listdir(m.join("data/b"))) == 100
        m.umount().check_returncode()


def test_a_directory_rename_leaves_connections_to_uploads(zc):
    released = threading.Event()
    with WriteStore({f"data/a/{number}": b"x" for number in range(8)}) as store, ThreadPoolExecutor() as pool:
        m = zc.mount("s3://bucket", "--writable", "--max-connections", "4", "--network-threads", "2", server=store)
        store.before = lambda kind, _: kind == "copy" and released.wait(60)
        rename = pool.submit(os.rename, m.join("data/a"), m.join("data/b"))
        try:
            wait_for(lambda: len(store.sent_of("copy")) == 3)
            for name in "fghi":  # consecutive uploads may use different network threads
                pool.submit(Path(m, name).write_bytes, b"x").result(20)
        finally:
            released.set()
        rename.result()
        m.umount().check_returncode()


class EndlessDirectory(WriteStore):
    """Has ever more keys in the directory "a" for a recursive listing."""

    def listing(self, query):
        if query.get("prefix") != "a/" or "delimiter" in query:
            return super().listing(query)
        page = int(query.get("continuation-token", 0))
        keys = "".join(f"<Contents><Key>a/{page:04}-{number:03}</Key><Size>1</Size><ETag>e{page}-{number}</ETag>"
                       "<LastModified>2026-01-01T00:00:00.000Z</LastModified></Contents>" for number in range(1000))
        return (f"<ListBucketResult><Prefix>a/</Prefix><IsTruncated>true</IsTruncated><NextContinuationToken>{page + 1}"
                f"</NextContinuationToken>{keys}</ListBucketResult>").encode()


def test_the_log_explains_a_directory_that_is_too_large_to_rename(zc):
    with EndlessDirectory({"a/f": b"f"}) as store:
        m = zc.mount("s3://bucket", "--writable", "--memory-target", "256MiB", server=store)
        with pytest.raises(OSError) as failure:
            os.rename(m.join("a"), m.join("b"))
        assert failure.value.errno == errno.EXDEV and not store.writes
        assert said(zc, "more than 131072 keys", "--memory-target 256", "mv will download")
