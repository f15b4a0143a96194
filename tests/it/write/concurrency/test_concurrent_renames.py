# SPDX-License-Identifier: Apache-2.0
"""Tests of renaming files and directories while other processes or nodes read, change or replace them. The rename must
cause no errors and lose no writes. test_local_disk_equivalence.py covers renames within a single application."""

import concurrent.futures
import errno
import hashlib
import json
import os
import threading
import time

import pytest
from boto3.s3.transfer import TransferConfig
from servers.s3 import FaultProxy
from support.data import MIB, make_bytes
from support.moved_files import MOVES
from support.readers import MapReader, Reader
from support.sources import Source
from support.tiers import on
from support.zcache import wait_for

SIZE = 6 * MIB
PART = 5 * MIB  # the minimum part size of S3
CHUNK = 1 * MIB


def read_during_renames(top, steps, data):
    """Reads the file d/f before, during and after the renames in `steps`, and returns a list of the failed reads. Each
    round reads a chunk that is not cached yet."""
    readers = [Reader(top + "/d/f"), Reader(top + "/d/f"), MapReader(top + "/d/f")]
    wrong = []

    def read(who, chunk):
        at = chunk * CHUNK + who * CHUNK // 4
        try:
            got = readers[who].read(at)
        except OSError as e:
            got = errno.errorcode[e.errno]
        if got != hashlib.md5(data[at:at + 4096]).hexdigest():
            wrong.append(f"reader {who}, chunk {chunk}: {got}")

    def move():
        for old, new in steps:
            os.rename(f"{top}/{old}", f"{top}/{new}")

    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        list(pool.map(read, range(3), [0] * 3))
        moved = pool.submit(move)
        for chunk in 1, 2, 3:
            time.sleep(0.5)
            list(pool.map(read, range(3), [chunk] * 3))
        moved.result()
        list(pool.map(read, range(3), [4] * 3))
    for reader in readers:
        reader.close()
    return wrong


@pytest.mark.parametrize("kind, sent", [("versitygw", "whole"), ("versitygw", "in parts"),
                                        pytest.param("minio", "in parts", marks=pytest.mark.full)])
def test_readers_of_uncached_data_get_the_right_bytes_during_a_rename(zc, stores, new_bucket, kind, sent):
    """Readers of uncached data are not disturbed by a rename. The proxy delays each DELETE response by a second, so the
    old key is gone before the mount knows it. The copy of a multipart object may also have a different ETag."""
    server = stores.get(kind)
    with FaultProxy(server) as p:
        check_readers(zc, p, server, new_bucket(server), sent)


def check_readers(zc, p, server, bucket, sent):
    client = server.client()
    data = make_bytes(SIZE, 1)
    for move in MOVES:
        client.put_object(Bucket=bucket, Key=f"{move}/d/old", Body=b"in the way")
        for name in "e", "empty":
            client.put_object(Bucket=bucket, Key=f"{move}/{name}/", Body=b"")
        with open(f"{zc.work}/data", "wb") as f:
            f.write(data)
        client.upload_file(f"{zc.work}/data", bucket, f"{move}/d/f", Config=TransferConfig(
            multipart_threshold=PART if sent == "in parts" else 2 * SIZE, multipart_chunksize=PART))
    m = zc.mount(f"s3://{bucket}", "--writable", "--chunk-size", "1MiB",
                 env={**server.env(), "AWS_ENDPOINT_URL": p.url})
    p.fault("after", 1, 0, "DELETE")
    with concurrent.futures.ThreadPoolExecutor(len(MOVES)) as pool:
        wrong = dict(zip(MOVES, pool.map(lambda move: read_during_renames(m.join(move), MOVES[move][0], data), MOVES),
                         strict=True))
    p.clear()
    ends = {move: m.read(f"{move}/{end}") == data for move, (_, end) in MOVES.items()}
    m.umount()
    assert not any(wrong.values()), "\n".join(f"{move}: {what}" for move, what in wrong.items() if what)
    assert all(ends.values()), ends


# For each open mode: the file's final contents in the store if another node replaces the file while it is open.
CHANGES = {"r+b": b"theirs", "ab": b"theirs", "wb": b"OURS"}
SOURCES = [("file", ""), ("versitygw", ""), ("versitygw", "--write-back")]


@pytest.fixture(scope="module", ids="".join, params=[
    *SOURCES, on("webhdfs", pytest.mark.full, value=("webhdfs", ""))])
def source(request, base):
    kind, option = request.param
    made = Source(kind, os.path.join(base, f"moves-{kind}{option}"), lambda: request.getfixturevalue("hdfs_cluster"))
    made.options = [option] if option else []
    yield made
    made.stop()


def test_first_reads_succeed_while_files_are_renamed_continuously(zc, source):
    """Files are read for the first time while they, or their directories, are continuously renamed back and forth."""
    place, data = source.place(), make_bytes(16 * CHUNK // 4, 3)
    moves = [("f", "g"), ("f", "../e/f"), ("../d", "../n")]
    for i in range(len(moves)):
        place.put(f"{i}/d/f", data)
        place.put(f"{i}/e/x", b"x")
    m = place.mount(zc, "--writable", "--chunk-size", "256KiB", *source.options)
    over = threading.Event()

    def move(i):
        a, b = (os.path.normpath(m.join(f"{i}/d", name)) for name in moves[i])
        times = 0
        while not over.is_set():
            os.rename(a, b)
            os.rename(b, a)
            times += 1
        return times

    def read(fd):
        for at in range(0, len(data), CHUNK // 4):
            assert os.pread(fd, 4096, at) == data[at:at + 4096]
            time.sleep(0.05)

    readers = [os.open(m.join(f"{i}/d/f"), os.O_RDONLY) for i in range(len(moves))]
    with concurrent.futures.ThreadPoolExecutor(2 * len(moves)) as pool:
        movers = [pool.submit(move, i) for i in range(len(moves))]
        reads = [pool.submit(read, fd) for fd in readers]
        concurrent.futures.wait(reads)
        over.set()
        assert min(mover.result() for mover in movers) > 0
    for fd, done in zip(readers, reads, strict=True):
        os.close(fd)
        done.result()


@pytest.mark.parametrize("rival", [True, False], ids=["replaced", "alone"])
def test_a_directory_rename_does_not_change_which_writer_wins_a_conflict(zc, source, rival):
    """A directory is renamed while a file in it is open for writing, and another node may have replaced the file. The
    conflict is resolved as without the rename: a writer that truncated the file wins, and a writer that modified it
    gets ESTALE."""
    place = source.place()
    for mode in CHANGES:
        place.put(f"{mode}/d/f", b"before")
    m = place.mount(zc, "--writable", *source.options)
    for mode, end in CHANGES.items():
        f = open(m.join(mode, "d", "f"), mode, buffering=0)
        f.write(b"OURS")
        if rival:
            place.put(f"{mode}/d/f", b"theirs")
        os.rename(m.join(mode, "d"), m.join(mode, "n"))
        try:
            f.close()
            refused = False
        except OSError as e:
            assert e.errno == errno.ESTALE
            refused = True
        alone = {"r+b": b"OURSre", "ab": b"beforeOURS", "wb": b"OURS"}[mode]
        if "--write-back" not in source.options:
            assert refused == (rival and end == b"theirs"), mode
        # A quarantined file is not visible in the mount, which shows the other node's version.
        shown = [b"theirs"] if refused else [alone]
        if rival and "--write-back" in source.options:
            shown = [alone, b"theirs"]
        assert m.read(f"{mode}/n/f") in shown, mode

    def unsent():
        return json.loads(zc.ok("staged", "list", "--json", m.path).stdout)["files"]

    wait_for(lambda: all(file.get("error") and not file["writing"] for file in unsent()), message="uploads go on")
    for mode, end in CHANGES.items():
        ends = [end if rival else {"r+b": b"OURSre", "ab": b"beforeOURS", "wb": b"OURS"}[mode]]
        # With --write-back the newer file wins, and S3's one-second timestamps cannot always show which one that is.
        if rival and source.options:
            ends.append(b"theirs")
        assert place.get(f"{mode}/n/f") in ends, mode
    for file in unsent():
        assert rival
        zc.ok("staged", "drop", m.path, file["id"])


@pytest.mark.threads
def test_a_directory_rename_is_no_conflict_for_the_writer_of_a_multipart_object(zc, proxy, new_bucket):
    """Renaming a multipart object changes its ETag. A writer that has the file open must not see that as a conflict."""
    _, server = proxy
    bucket, client = new_bucket(server), server.client()
    data = make_bytes(SIZE, 2)
    with open(f"{zc.work}/data", "wb") as f:
        f.write(data)
    client.upload_file(f"{zc.work}/data", bucket, "d/f",
                       Config=TransferConfig(multipart_threshold=PART, multipart_chunksize=PART))
    m = zc.mount(f"s3://{bucket}", "--writable", server=server)
    with open(m.join("d/f"), "r+b") as f:
        f.write(b"changed")
        os.rename(m.join("d"), m.join("n"))
    assert client.get_object(Bucket=bucket, Key="n/f")["Body"].read() == b"changed" + data[7:]


@pytest.mark.threads
def test_a_truncation_during_a_rename_leaves_only_the_new_name(zc, proxy, new_bucket):
    """A file is opened with O_TRUNC under its old name during a rename, while a reader has it open. Afterwards only the
    new name exists."""
    p, server = proxy
    bucket = new_bucket(server, {"f": b"before"})
    m = zc.mount(f"s3://{bucket}", "--writable", env={**server.env(), "AWS_ENDPOINT_URL": p.url})
    with open(m.join("f"), "rb") as reader:
        assert reader.read() == b"before"
        p.fault("after", 1, 1, "DELETE")
        mover = threading.Thread(target=os.rename, args=(m.join("f"), m.join("g")))
        mover.start()
        wait_for(lambda: p.stats()["faults"], message="the old name is not deleted")
        try:
            os.close(os.open(m.join("f"), os.O_WRONLY | os.O_TRUNC))
            end = b""
        except FileNotFoundError:
            end = b"before"
        mover.join()
    names, found = os.listdir(m), m.read("g")
    m.umount()
    assert names == ["g"] and found == end


# The S3 requests that a rename sends, each identified by a substring of its request line.
REQUESTS = {
    "file": ["HEAD /{bucket}/{name}", "PUT /{bucket}/new-{name}", "DELETE /{bucket}/{name}"],
    "folder": ["prefix={name}%2F", "prefix=new-{name}%2F", "PUT /{bucket}/new-{name}/f", "DELETE /{bucket}/{name}/f",
               "DELETE /{bucket}/{name}/ "],
}


@pytest.mark.parametrize("kind", REQUESTS)
def test_a_rename_completes_although_one_of_its_requests_fails(zc, proxy, new_bucket, kind):
    """One request of a rename fails, before or after the store has executed it. The rename still completes, and every
    file exists only under its new name."""
    p, server = proxy
    cases = [(line, fault) for line in REQUESTS[kind] for fault in ["slowdown", "error", "drop", "lose"]]
    files = {f"a{i}" + ("" if kind == "file" else f"/f{n}"): b"%d %d" % (i, n)
             for i in range(len(cases)) for n in range(1 if kind == "file" else 5)}
    bucket = new_bucket(server, {"x": b"", **files})
    m = zc.mount(f"s3://{bucket}", "--writable", env={**server.env(), "AWS_ENDPOINT_URL": p.url})
    os.listdir(m.path)
    for i, (line, fault) in enumerate(cases):
        p.clear()
        p.fault(fault, 1, 1, line.format(bucket=bucket, name=f"a{i}"))
        os.rename(m.join(f"a{i}"), m.join(f"new-a{i}"))
    found = {o["Key"] for o in server.client().list_objects_v2(Bucket=bucket)["Contents"] if o["Key"][-1] != "/"}
    assert found == {"x"} | {f"new-{name}" for name in files}
    assert {name: m.read(f"new-{name}") for name in files} == files


@pytest.mark.usefixtures("idle_clock")
def test_a_directory_keeps_its_name_if_the_store_refuses_one_copy(zc, proxy, new_bucket):
    """If the store keeps rejecting the copy of one file, the directory rename fails and all files keep their old names.
    The rename succeeds once the store accepts the copy."""
    p, server = proxy
    files = {f"job/f{i}": b"x%d" % i for i in range(20)}
    bucket = new_bucket(server, files)
    env = {**server.env(), "AWS_ENDPOINT_URL": p.url}
    m = zc.mount(f"s3://{bucket}", "--writable", "--write-timeout", "2s", env=env)
    p.fault("slowdown", 1, 0, f"PUT /{bucket}/done/f7")
    with pytest.raises(OSError):
        os.rename(m.join("job"), m.join("done"))
    p.clear()
    assert {o["Key"] for o in server.client().list_objects_v2(Bucket=bucket)["Contents"]} - {"job/"} == set(files)
    os.rename(m.join("job"), m.join("done"))
    assert sorted(os.listdir(m.join("done"))) == sorted(name[4:] for name in files)
    assert "job" not in os.listdir(m.path)


def test_an_open_file_keeps_its_inode_when_it_moves_to_another_directory(zc, tmp_path):
    """A lookup of the new name returns the inode that is already open. Otherwise the kernel would invalidate the open
    file."""
    for folder in "a", "b":
        (tmp_path / folder).mkdir()
    (tmp_path / "a/f").write_bytes(b"bytes")
    m = zc.mount(f"file://{tmp_path}", "--writable", "--metadata-ttl", "0")
    with open(m.join("a/f"), "rb") as f:
        os.rename(m.join("a/f"), m.join("b/f"))
        assert os.stat(m.join("b/f")).st_ino == os.fstat(f.fileno()).st_ino
        assert f.read() == b"bytes"
