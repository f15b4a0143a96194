# SPDX-License-Identifier: Apache-2.0
"""Tests of the HDFS backend's write operations on a real cluster, driven by tests/helpers/store_write.c."""

import errno
import os
import shutil
import subprocess
import time
from collections.abc import Callable

import pytest
from servers import hdfs, s3a
from support.data import MIB, make_bytes
from support.fragments import wait_for_running_uploads
from support.tiers import on
from support.zcache import wait_for

pytestmark = pytest.mark.worker("hdfs")

Change = Callable[..., list[str]]


@pytest.fixture(params=["namenode", on("httpfs")])
def change(request, zc, hdfs_cluster) -> Change:
    """Provides change(COMMAND, PATH, ...), which runs store_write and returns the words of its output."""
    program = os.path.join(os.path.dirname(os.path.abspath(zc.binary)), "tests", "helpers", "store_write")
    port = hdfs_cluster.http if request.param == "namenode" else hdfs_cluster.gateway()
    top = f"writes-{request.param}"
    hdfs_cluster.mkdir("/" + top)

    def run(command: str, path: str, *words: str) -> list[str]:
        if command in ("rename", "move"):
            words = (f"{top}/{words[0]}",)
        p = subprocess.run([program, f"127.0.0.1:{port}", command, f"{top}/{path}", *words], check=True,
                           capture_output=True, text=True, timeout=120)
        return p.stdout.split()

    yield run
    hdfs_cluster.delete("/" + top)


def names(cluster, folder: str) -> list[str]:
    files = cluster.must("GET", folder, "LISTSTATUS")["FileStatuses"]["FileStatus"]
    return sorted(f["pathSuffix"] for f in files)


def parts_in(cluster, folder: str) -> list[int]:
    """Returns the sizes of the part files of the unfinished uploads in an HDFS directory."""
    entries = cluster.must("GET", folder, "LISTSTATUS")["FileStatuses"]["FileStatus"]
    return [f["length"] for top in entries if top["type"] == "DIRECTORY"
            for f in cluster.must("GET", f"{folder}/{top['pathSuffix']}", "LISTSTATUS")["FileStatuses"]["FileStatus"]]


def block_size_options(work, size: str) -> list[str]:
    with open(os.path.join(work, "hdfs-site.xml"), "w", encoding="ascii") as f:
        f.write(hdfs.site({"dfs.blocksize": size}))
    return ["--hadoop-conf", work]


def write_and_list_blocks(m, cluster, path: str, mib: int) -> list[float]:
    """Writes a file through a mount of "/", and returns the sizes of its blocks or block groups in MiB."""
    data = make_bytes(mib * MIB, path)
    with open(m.path + path, "wb") as f:
        f.write(data)
    assert cluster.get(path) == data
    blocks = cluster.must("GET", path, "GET_BLOCK_LOCATIONS")["LocatedBlocks"]["locatedBlocks"]
    return [block["block"]["numBytes"] / MIB for block in blocks]


def test_only_the_last_block_is_short(zc, hdfs_cluster, work):
    m = zc.mount(hdfs_cluster.url + "/", "--writable", *block_size_options(work, "24m"), server=hdfs_cluster)
    assert write_and_list_blocks(m, hdfs_cluster, "/full-blocks", 73) == [24, 24, 24, 1]
    hdfs_cluster.delete("/full-blocks")


def test_a_hard_link_of_a_large_file_is_refused(zc, hdfs_cluster):
    hdfs_cluster.put("/linked/large", bytes(64 * MIB + 1))
    hdfs_cluster.put("/linked/small", b"small")
    m = zc.mount(hdfs_cluster.url + "/linked", "--writable", server=hdfs_cluster)
    os.link(m.join("small"), m.join("small-link"))
    with pytest.raises(OSError) as refused:
        os.link(m.join("large"), m.join("large-link"))
    assert refused.value.errno == errno.EPERM
    assert names(hdfs_cluster, "/linked") == ["large", "small", "small-link"]
    hdfs_cluster.delete("/linked")


@pytest.mark.parametrize("quota", ["namespacequota", "storagespacequota"])
def test_close_reports_an_exceeded_quota(zc, hdfs_cluster, quota):
    hdfs_cluster.put(f"/{quota}/f", b"old")
    hdfs_cluster.must("PUT", f"/{quota}", "SETQUOTA", **{quota: 1})
    m = zc.mount(f"{hdfs_cluster.url}/{quota}", "--writable", server=hdfs_cluster)
    fd = os.open(m.join("f"), os.O_WRONLY | os.O_TRUNC)
    os.write(fd, b"new")
    with pytest.raises(OSError) as refused:
        os.close(fd)
    assert refused.value.errno == errno.EDQUOT
    assert hdfs_cluster.get(f"/{quota}/f") == b"old"

    hdfs_cluster.must("PUT", f"/{quota}", "SETQUOTA", **{quota: -1})
    wait_for_running_uploads(m)
    assert m.umount().returncode == 0
    assert hdfs_cluster.get(f"/{quota}/f") == b"new"
    hdfs_cluster.delete(f"/{quota}")


@pytest.mark.full
def test_writers_that_share_a_small_cache_keep_small_parts(zc, hdfs_cluster):
    hdfs_cluster.mkdir("/ranks")
    m = zc.mount(hdfs_cluster.url + "/", "--writable", server=hdfs_cluster, size="450M")
    assert write_and_list_blocks(m, hdfs_cluster, "/ranks/alone", 65) == [65]
    with open(m.join("ranks/0"), "wb"), open(m.join("ranks/1"), "wb"):
        assert write_and_list_blocks(m, hdfs_cluster, "/ranks/2", 65) == [64, 1]
    assert "ranks/2 gets short blocks" in zc.log_tail()
    hdfs_cluster.delete("/ranks")


@pytest.mark.full
def test_distcp_copies_written_files(zc, work):
    """DistCp compares checksums, which depend on the block boundaries."""
    extra = {"dfs.blocksize": 48 * MIB, "dfs.replication": 1, "dfs.client.socket-timeout": 60000,
             "dfs.namenode.redundancy.considerLoad": "false"}
    with hdfs.Cluster(os.path.join(work, "hdfs"), datanodes=3, extra=extra) as c:
        c.must("PUT", "/", "ENABLEECPOLICY", ecpolicy="XOR-2-1-1024k")
        for top in "/from", "/to/from":
            c.mkdir(top + "/coded")
            c.must("PUT", top + "/coded", "SETECPOLICY", ecpolicy="XOR-2-1-1024k")
        m = zc.mount(c.url + "/", "--writable", server=c)
        assert write_and_list_blocks(m, c, "/from/plain", 100) == [48, 48, 4]
        assert write_and_list_blocks(m, c, "/from/coded/f", 100) == [96, 4]
        m.umount()
        root, distcp = f"hdfs://{c.host}:{c.rpc}", s3a.distcp(work + "/conf")
        shutil.copy(c.conf + "/hdfs-site.xml", work + "/conf")  # its copies get the configured block size
        # DistCp creates its copies in the target directory, which must have the original's erasure coding policy.
        for source, target in ("/from/plain", "/to/from"), ("/from/coded/f", "/to/from/coded"):
            subprocess.run([*distcp, root + source, root + target], check=True, timeout=600)
        assert c.stat("/to/from/plain")["length"] == c.stat("/to/from/coded/f")["length"] == 100 * MIB


def test_a_multipart_upload_yields_one_file_and_no_temporary_files(change, hdfs_cluster, work, request):
    """A multipart upload concatenates its parts into one file and leaves no temporary files."""
    top = "/writes-" + request.node.callspec.params["change"]
    path, data = os.path.join(work, "large"), make_bytes(7 * MIB + 1, 1)
    with open(path, "wb") as f:
        f.write(data)
    done = change("parts", "a b+ü", path, "1", "4")
    assert done[:2] == ["0", str(len(data))]
    assert change("stat", "a b+ü")[:3] == done[:3]
    assert hdfs_cluster.get(top + "/a b+ü") == data
    assert change("parts", "a b+ü", path, "8", "1")[0] == "0"  # an upload with a single part
    assert names(hdfs_cluster, top) == ["a b+ü"]
    assert change("parts", "none/x", path, "1", "4")[0] == "ENOENT"
    assert names(hdfs_cluster, top) == ["a b+ü"]


@pytest.mark.full
def test_a_file_larger_than_the_cache_can_be_saved_and_appended_to_but_not_overwritten(zc, hdfs_cluster):
    hdfs_cluster.mkdir("/larger")
    m = zc.mount(hdfs_cluster.url + "/larger", "--writable", env=hdfs_cluster.env(), size="390M")
    data = b"".join(make_bytes(100 * MIB + 1, i) for i in range(4))
    with open(m.join("ckpt"), "wb") as f:
        for at in range(0, len(data), MIB):
            f.write(data[at:at + MIB])
        f.seek(3)
        f.write(b"header")
    assert names(hdfs_cluster, "/larger") == ["ckpt"]
    there = hdfs_cluster.get("/larger/ckpt")
    assert there[:9] == data[:3] + b"header"
    assert there[9:] == data[9:]
    before = m.status()["backend"]["sent_bytes"]
    with open(m.join("ckpt"), "ab") as f:
        f.write(b"more" * 1000)
    with open(m.join("ckpt"), "r+b", buffering=0) as f:
        # The file is too large for the cache, and HDFS cannot change a file in place.
        with pytest.raises(OSError) as e:
            f.write(b"x")
        assert e.value.errno == errno.EFBIG
    assert hdfs_cluster.get("/larger/ckpt") == there + b"more" * 1000
    now = m.status()
    assert now["backend"]["sent_bytes"] - before == 4000
    assert now["cache"]["used_bytes"] <= 390 * MIB
    zc.fails("umount", m, words="ckpt", status=1)  # it reports the refused write
    m.over = True
    hdfs_cluster.delete("/larger")


def test_an_upload_completes_although_a_snapshot_contains_its_parts(zc, hdfs_cluster, work):
    """An upload completes even if a snapshot contains some of its parts, which HDFS then refuses to concatenate."""
    hdfs_cluster.mkdir("/snapped")
    hdfs_cluster.must("PUT", "/snapped", "ALLOWSNAPSHOT")
    m = zc.mount(hdfs_cluster.url + "/snapped", "--writable", *block_size_options(work, "64m"), env=hdfs_cluster.env())
    data = make_bytes(140 * MIB, 2)
    with open(m.join("ckpt"), "wb") as f:
        f.write(data[:130 * MIB])
        wait_for(lambda: parts_in(hdfs_cluster, "/snapped") == [64 * MIB, 64 * MIB])
        hdfs_cluster.must("PUT", "/snapped", "CREATESNAPSHOT", snapshotname="s")
        f.write(data[130 * MIB:])
    assert names(hdfs_cluster, "/snapped") == ["ckpt"]
    assert hdfs_cluster.get("/snapped/ckpt") == data
    m.umount()
    hdfs_cluster.must("DELETE", "/snapped", "DELETESNAPSHOT", snapshotname="s")
    hdfs_cluster.must("PUT", "/snapped", "DISALLOWSNAPSHOT")
    hdfs_cluster.delete("/snapped")


@pytest.mark.in_gate
def test_each_write_operation_of_the_backend_takes_effect_or_names_its_conflict(change, hdfs_cluster, work, request):
    top = "/writes-" + request.node.callspec.params["change"]
    for size in 0, 1, 5 * MIB + 1:
        path = os.path.join(work, f"file-{size}")
        with open(path, "wb") as f:
            f.write(make_bytes(size, path))
        done = change("put", "a b+c%20ü", path)
        assert done[:2] == ["0", str(size)]
        assert change("stat", "a b+c%20ü")[:3] == done[:3]
        assert hdfs_cluster.stat(f"{top}/a b+c%20ü")["length"] == size
    assert change("put", "a b+c%20ü", path, "new")[0] == "EEXIST"
    assert change("put", "a b+c%20ü", path, "1:2:3")[0] == "ESTALE"
    assert change("put", "a b+c%20ü", path, done[2])[0] == "0"

    assert change("mkdir", "d")[0] == "0"
    assert change("put", "d", path)[0] == "EISDIR"
    renamed = change("rename", "a b+c%20ü", "d/ü&=+%")
    assert renamed[:3] == change("stat", "d/ü&=+%")[:3]
    assert change("rmdir", "d")[0] == "EEXIST"
    assert change("mkdir", "e")[0] == "0"
    assert change("move", "e", "d")[0] == "EEXIST"
    assert change("move", "d", "e")[0] == "0"
    assert names(hdfs_cluster, top) == ["e"]
    assert names(hdfs_cluster, top + "/e") == ["ü&=+%"]
    assert change("remove", "e/ü&=+%")[0] == "0"
    assert change("remove", "e/ü&=+%")[0] == "0"
    assert change("rmdir", "e")[0] == "0"
    assert names(hdfs_cluster, top) == []


def test_cancelled_uploads_leave_no_temporary_files(zc, hdfs_cluster):
    """Files are truncated or removed at varying points of their upload. After unmounting, HDFS has no temporary
    files."""
    hdfs_cluster.mkdir("/early")
    m = zc.mount(hdfs_cluster.url + "/early", "--writable", "--write-back", env=hdfs_cluster.env())
    for i in range(40):
        for name in ("cut", "gone"):
            with open(m.join(f"{name}{i}"), "wb") as f:
                f.write(b"x" * 100_000)
                os.fsync(f.fileno())  # starts the upload without the grace period
        time.sleep(i / 800)
        os.truncate(m.join(f"cut{i}"), 5)
        os.unlink(m.join(f"gone{i}"))
    m.umount()
    assert names(hdfs_cluster, "/early") == sorted(f"cut{i}" for i in range(40))
