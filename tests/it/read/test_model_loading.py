# SPDX-License-Identifier: Apache-2.0
"""Tests of applications that load a whole uncached file with various access patterns. Each pattern must be served with
large requests, as a sequential read is."""

import itertools
import json
import os
import subprocess
import sys
import threading

from servers.oddstore import OddStore, Pattern
from support.data import files_below
from support.paths import ROOT, python_of
from support.zcache import wait_for

MIB = 1 << 20
SIZE = 128 * MIB
WAYS = ["read-16", "read-64", "map", "map-down", "map-16", "tensors", "tensors-random"]


def load(way, path):
    script = os.path.join(ROOT, "tests/readers/load.py")
    r = subprocess.run([sys.executable, script, way, path], check=True, capture_output=True, text=True)
    return json.loads(r.stdout)


def test_each_way_gets_long_requests(zc, proxy, new_bucket):
    faults, server = proxy
    bucket = new_bucket(server)
    folder, piece = os.path.join(server.data, bucket), os.urandom(MIB)
    # Write directly into versitygw's data directory; all objects are hard links to this one file.
    os.mkdir(os.path.join(folder, "read"))
    with open(os.path.join(folder, "read", "model"), "wb") as f:
        f.writelines(piece[i:] + piece[:i] for i in range(SIZE // MIB))
    os.setxattr(f.name, "user.etag", b"0123456789abcdef0123456789abcdef")
    for way in WAYS:  # in separate directories, so that directory prefetch downloads none of them
        os.mkdir(os.path.join(folder, way))
        os.link(f.name, os.path.join(folder, way, "model"))
    faults.delay(30)
    m = zc.mount(f"s3://{bucket}", env={**server.env(), "AWS_ENDPOINT_URL": faults.url})
    gets, sums = {}, set()
    for way in ["read", *WAYS]:
        before = m.requests()["gets"]
        sums.add(load(way, m.join(way, "model"))["sum"])
        gets[way] = m.requests()["gets"] - before
    assert len(sums) == 1
    assert max(gets.values()) <= 10 * gets["read"], gets
    assert max(gets["read-16"], gets["read-64"]) <= 2 * gets["read"], gets


PARQUET = """
import sys, numpy, pyarrow, pyarrow.parquet as pq
how, path, *columns = sys.argv[1:]
if how == "write":
    table = pyarrow.table({name: numpy.random.default_rng(1).random(1_600_000) for name in columns})
    pq.write_table(table, path, row_group_size=len(table), use_dictionary=False, compression="none")
elif how == "table":
    print(pq.read_table(path, columns=columns).nbytes)
else:  # as Spark and Ray: the footer by one open, the columns by another
    print(pq.ParquetFile(path, metadata=pq.read_metadata(path)).read(columns).nbytes)
"""


def test_columns_cost_what_they_hold(zc, tmp_path):
    """Reading some columns of a Parquet file downloads little more than these columns. Read-ahead must not mistake the
    first column for a model's header, nor a long column for a read of the whole file."""
    def pyarrow(*words):
        return subprocess.run([python_of("writers"), "-c", PARQUET, *words], check=True, capture_output=True).stdout

    cases = {"-".join(case): case for case in itertools.product(("table", "reopen"), ("a", "ae", "d", "h"))}
    pyarrow("write", tmp_path / "all", *"abcdefgh")
    for name in cases:
        os.link(tmp_path / "all", tmp_path / name)
    m, costs = zc.mount(f"file://{tmp_path}"), {}
    for name, (how, columns) in cases.items():
        before = m.status()["backend"]["bytes"]
        read = int(pyarrow(how, m.join(name), *columns))
        by_kernel = len(columns) * MIB  # the kernel's own read-ahead adds 1 MiB per column
        costs[name] = (m.status()["backend"]["bytes"] - before - by_kernel) / read
    assert max(costs.values()) <= 1.2, costs


def test_further_tables_get_long_requests(zc, tmp_path):
    """After pyarrow has read all columns of one Parquet file, the next ones are not downloaded in short steps."""
    def tables(*words):
        script = os.path.join(ROOT, "tests/readers/tables.py")
        return subprocess.run([python_of("writers"), script, *words], check=True, capture_output=True).stdout

    tables("make", tmp_path, "1000000")
    m, gets = zc.mount(f"file://{tmp_path}"), []
    for name in sorted(files_below(tmp_path))[:3]:
        before = m.requests()["gets"]
        assert json.loads(tables("read", m.join(name)))["sum"] == json.loads(tables("read", tmp_path / name))["sum"]
        gets.append(m.requests()["gets"] - before)
    assert max(gets[1:]) <= gets[0] / 2, gets


class WaitingStore(OddStore):
    """A store that delays its GET responses until it has received a request for an offset of 64 MiB or more. It sets
    `paused` if no such request arrives within 20 seconds."""

    far, paused = threading.Event(), False

    def answer(self, request):
        span = request.headers.get("Range", "bytes=0-").removeprefix("bytes=")
        if int(span.partition("-")[0]) >= 64 * MIB:
            self.far.set()
        if request.key and request.command == "GET" and not self.far.wait(20):
            self.paused = True
        return False


def test_what_is_loading_is_shown(zc):
    """`status` and `top` show how much of a loading file is cached, its download rate, and the estimated time left."""
    with OddStore({"models/a": Pattern(SIZE)}) as store:
        held = threading.Event()
        store.answer = lambda r: bool(r.key and "bytes=0-" not in r.headers.get("Range", "") and not held.wait(30))
        m = zc.mount("/sub=s3://bucket", server=store)
        reader = threading.Thread(target=m.read, args=("sub/models/a",))
        reader.start()
        [x] = wait_for(lambda: [x for x in m.status()["sources"][0]["loading"] if x["cached_bytes"]])
        said = zc.ok("status", m.path).stdout
        top = zc.ok("top", "-n", "1", "-i", "100ms").stdout
        [mount] = json.loads(zc.ok("top", "-n", "1", "-i", "100ms", "--json").stdout)
        of_file, file = zc.ok("status", m.join("sub/models/a")).stdout, file_status(zc, m, "sub/models/a")
        held.set()
        reader.join()
        wait_for(lambda: m.status()["sources"][0]["loading"] == [])  # a request ends after it has woken its reader
        assert [y["path"] for y in mount["loading"]] == [file["path"]] == ["/sub/models/a"]
        assert 0 < file["cached_bytes"] < SIZE and file["bytes_per_s"] > 0 and file["left_s"] > 0
        assert "loading" in of_file and " of 128.0 MiB, " in of_file and "from source" not in of_file
        assert x["path"] == "/sub/models/a" and x["bytes"] == SIZE
        assert 0 < x["cached_bytes"] < SIZE and x["bytes_per_s"] > 0 and x["left_s"] > 0
        assert "/sub/models/a: " in said and " of 128.0 MiB, " in said and "/sub/models/a: " in top


def file_status(zc, m, name):
    return json.loads(zc.ok("status", "--json", m.join(name)).stdout).get("file")


def test_what_is_cached_of_a_file(zc):
    """`zcache status FILE` reports the cached bytes of any file, open or not, without downloading anything. For a
    directory it reports the sum over its files."""
    with OddStore({"models/a": Pattern(24 * MIB), "models/b": Pattern(1000), "models/c": b""}) as store:
        m = zc.mount("s3://bucket", server=store)
        assert file_status(zc, m, "models/a") == {"path": "/models/a", "bytes": 24 * MIB, "cached_bytes": 0}
        assert store.sent == 0
        m.read("models/b")
        with open(m.join("models/a"), "rb") as f:
            f.seek(16 * MIB)
            f.read(100)
            wait_for(lambda: 0 < file_status(zc, m, "models/a")["cached_bytes"] < 24 * MIB)
        for name, size in ("b", 1000), ("c", 0):
            wait_for(lambda name=name, size=size: file_status(zc, m, f"models/{name}") ==
                     {"path": f"/models/{name}", "bytes": size, "cached_bytes": size})
        assert "  cached        /models/b: 1000 B of 1000 B\n" in zc.ok("status", m.join("models/b")).stdout
        assert file_status(zc, m, "models") is None
        assert "2 of 3 files complete" in zc.ok("status", m.join("models")).stdout


def test_a_file_that_is_written_is_there(zc, tmp_path):
    m = zc.mount(f"file://{tmp_path}", "--writable")
    with open(m.join("new"), "wb", buffering=0) as f:
        f.write(b"12345")
        assert file_status(zc, m, "new") == {"path": "/new", "bytes": 5, "cached_bytes": 5}


def test_warm_of_one_file_does_not_pause(zc):
    """`zcache warm` of one large file keeps requests in flight far ahead, instead of waiting for the first
    responses."""
    with WaitingStore({"model": Pattern(SIZE)}) as store:
        m = zc.mount("s3://bucket", server=store)
        said = m.warm("model").stdout
        assert not store.paused and store.sent == SIZE
        assert "fetched 128.0 MiB, already cached 0 B" in said, said
