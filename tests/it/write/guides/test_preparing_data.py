# SPDX-License-Identifier: Apache-2.0
"""The commands and request counts of docs/guide/preparing-data.md, and what `zcache status` says during such work."""

import errno
import json
import os
import re
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from servers.s3 import rclone_remote
from servers.writestore import WriteStore
from support.guides import Guide
from support.loopback import said
from support.recorded_bucket import recorded_bucket  # noqa: F401
from support.zcache import wait_for

FILES = {f"class{number % 3}/{number}.jpg": b"%d" % number for number in range(24)}


def below(top):
    return {f"{top}/{name}": data for name, data in FILES.items()}


def make_tree(work, top):
    """Creates a directory with FILES, and beside it a tar archive of each subdirectory."""
    for name, data in below(top).items():
        Path(work, name).parent.mkdir(parents=True, exist_ok=True)
        Path(work, name).write_bytes(data)
    for name in os.listdir(Path(work, top)):
        subprocess.run(["tar", "cf", f"{top}-{name}.tar", f"{top}/{name}"], cwd=work, check=True)


def test_the_commands_of_the_guide_work_at_their_stated_cost(zc, bucket):
    def run(block, expected):
        """Returns the number of requests per file."""
        bucket.requests.clear()
        subprocess.run(["bash", "-ec", block], cwd=zc.work, check=True,
                       env={**zc.env, **rclone_remote("store", bucket.proxy.env())})
        wait_for(lambda: not m.status()["stage"]["unsent"])
        assert bucket.contents() == {f"imagenet/{name}": data for name, data in expected.items()}
        assert {str(p.relative_to(m)) for p in Path(m).rglob("*.jpg")} == set(expected)
        return sum(key.endswith(".jpg") and kind != "dry run" for kind, key in bucket.requests) // len(FILES)

    point, cache = zc.place()
    guide = Guide("preparing-data", {"/mnt/data": point, "my-bucket": bucket.name, "\nzcache": f"\n{zc.binary}"})
    mount, upload, unpack, move, remove, delete = guide.blocks("commands")
    *options, source, _ = mount.partition(" mount ")[2].split()
    m = zc.mount(source, *options, server=bucket.proxy, point=point, cache=cache)
    # A mount's first uploads take a HEAD each, until one of them has tested the store's conditions.
    for number in range(20):
        Path(m, str(number)).write_bytes(b"first")
    wait_for(lambda: not m.status()["stage"]["unsent"])
    for name in os.listdir(m):
        os.unlink(m.join(name))
    assert os.listdir(m) == []
    make_tree(zc.work, "val")
    make_tree(zc.work, "train")
    costs = [run(upload, below("val")), run(unpack, below("val") | below("train")),
             run(move, below("val") | below("train-v1")), run(remove, below("val"))]
    assert costs == [int(cost) for cost in re.findall(r"\| (\d) \|$", guide.text, re.M)]
    assert run(delete, {}) == costs[-1] and os.listdir(m) == []


JOBS = {  # the command, mount options, and the option and words of the advice
    "tar": ("cat ../train-*.tar | tar xi", [], "write-back", "each small file waits"),
    "cp": ("cp -r ../train .", [], "write-back", "each small file waits"),
    "rsync": ("rsync -a ../train .", ["--write-back"], "", "--defer-renames"),
    "rm": ("rm -r old", [], "", "each deletion waits"),
    "rm-write-back": ("rm -r old", ["--write-back"], "", "each deletion waits"),
}


@pytest.mark.parametrize("job", JOBS)
@pytest.mark.usefixtures("idle_clock")
def test_status_names_the_remedy_for_small_files(zc, job):
    command, options, option, words = JOBS[job]
    make_tree(zc.work, "train")
    with WriteStore(below("old")) as store:
        m = zc.mount("s3://bucket", "--writable", *options, server=store)
        list(os.walk(m))
        store.before = lambda kind, _: time.sleep(0.05 * (kind != "read"))
        before = Path(zc.work, "before.json")
        before.write_text(json.dumps(m.status()), encoding="utf-8")
        subprocess.run(command, shell=True, cwd=m, check=True)
        found = json.loads(zc.ok("status", "--json", "--since", before, m).stdout)["bottleneck"]
        assert (found["cause"], found["option"]) == ("uploads", option) and words in found["advice"]
        m.umount().check_returncode()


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
