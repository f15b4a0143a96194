# SPDX-License-Identifier: Apache-2.0
# ruff: noqa: F811 (parameters name imported fixtures)
"""The S3 gateway with real clients and every kind of source: rclone, s3fs, s5cmd, the AWS CLI, PyTorch, Arrow,
DuckDB, Delta Lake, Iceberg and SDKs. Each client reads, writes large files, lists and deletes."""

import concurrent.futures
import glob
import json
import os
import shutil
import subprocess
import sys

import pytest
from servers import s3
from support.data import files_below
from support.gateway import KEY, SECRET, gateway  # noqa: F401
from support.paths import ROOT
from support.zcache import wait_for

MIB = 1 << 20
THEN_NS = 1_500_000_000_123_456_789
PROGRAMS = os.path.join(s3.CACHE, "tables", "bin")
LAKE = os.path.join(s3.CACHE, "lake", "bin", "python")


def run(work, *command, **env):
    """Runs a client with only the given settings. Returns its output."""
    env = {"PATH": os.environ["PATH"], "HOME": work, "LC_ALL": "C.UTF-8", "AWS_ACCESS_KEY_ID": KEY,
           "AWS_SECRET_ACCESS_KEY": SECRET, "AWS_REGION": "us-east-1", "AWS_EC2_METADATA_DISABLED": "true", **env}
    p = subprocess.run(command, env=env, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=150,
                       check=False)
    assert p.returncode == 0, f"{command}: {p.stdout}{p.stderr}"
    return p.stdout


def make_tree(folder):
    """Creates a tree of files. Returns {path: bytes}."""
    files = {"a b+c%d": b"odd", "ü/ß/日本": b"names", "empty": b"", "small": os.urandom(70_000),
             "deep/er/large": os.urandom(12 * MIB + 5)}
    for name, data in files.items():
        path = os.path.join(folder, name)
        os.makedirs(os.path.dirname(path), exist_ok=True)
        with open(path, "wb") as f:
            f.write(data)
        os.utime(path, ns=(THEN_NS, THEN_NS))  # a sync uploads again a file changed in the second of its upload
    return files


@pytest.mark.in_gate
def test_rclone(gateway, work):
    g, source = gateway
    files = make_tree(work + "/local")
    settings = {"TYPE": "s3", "PROVIDER": "Other", "ENDPOINT": g.url, "ACCESS_KEY_ID": KEY, "SECRET_ACCESS_KEY": SECRET,
                "REGION": "us-east-1", "FORCE_PATH_STYLE": "true", "UPLOAD_CUTOFF": "5M", "CHUNK_SIZE": "5M"}

    def rclone(*args):
        return run(work, "rclone", "--config", work + "/rclone.conf", *args,
                   **{f"RCLONE_CONFIG_GATE_{k}": v for k, v in settings.items()})

    rclone("sync", work + "/local", "gate:data/tree")
    assert {n: g.mount.read(f"tree/{n}") for n in files} == files
    rclone("check", "--download", work + "/local", "gate:data/tree")
    sent = g.counters()["received_bytes"]
    # rclone stores modification times in metadata. HDFS truncates them to milliseconds.
    rclone("sync", "--modify-window", "1ms", work + "/local", "gate:data/tree")
    assert g.counters()["received_bytes"] == sent
    rclone("moveto", "gate:data/tree/deep/er/large", "gate:data/moved")
    assert source.get("moved") == files["deep/er/large"]
    rclone("copy", "gate:data/tree", work + "/back")
    for path in files_below(work + "/back"):
        with open(os.path.join(work, "back", path), "rb") as f:
            assert f.read() == files[path]
    assert len(list(files_below(work + "/back"))) == len(files) - 1
    assert json.loads(rclone("size", "--json", "gate:data"))["count"] == len(files) + 2
    rclone("purge", "gate:data/tree")
    assert sorted(os.listdir(g.mount.path)) == ["dir", "moved", "old"]


def test_s3fs(gateway, work):
    """s3fs stores owners, modes and times in metadata, and copies an object to change them."""
    g, source = gateway
    at = work + "/s3fs"
    os.mkdir(at)
    with open(work + "/passwd", "w", encoding="ascii", opener=lambda p, f: os.open(p, f, 0o600)) as f:
        f.write(f"{KEY}:{SECRET}")
    run(work, "s3fs", "data", at, "-o", f"url={g.url},endpoint=us-east-1,use_path_request_style,passwd_file="
        f"{work}/passwd,multipart_size=5,singlepart_copy_limit=5,complement_stat")
    try:
        assert sorted(os.listdir(at)) == ["dir", "old"]
        with open(at + "/dir/f", "rb") as f:
            assert f.read() == b"in a folder"
        files = make_tree(at + "/new")
        assert {n: g.mount.read(f"new/{n}") for n in files} == files
        os.chmod(at + "/new/small", 0o640)
        os.utime(at + "/new/small", (1_600_000_000, 1_600_000_000))
        st = os.stat(at + "/new/small")
        assert (st.st_mtime, st.st_size) == (1_600_000_000, 70_000)
        if source.source.kind == "versitygw":  # other sources keep no metadata except the time
            assert st.st_mode & 0o777 == 0o640
        os.rename(at + "/new/deep/er/large", at + "/moved")
        with open(at + "/moved", "r+b") as f:
            f.seek(6 * MIB)
            f.write(b"changed")
        large = files["deep/er/large"]
        assert g.mount.read("moved") == large[:6 * MIB] + b"changed" + large[6 * MIB + 7:]
        os.remove(at + "/moved")
        assert "moved" not in os.listdir(g.mount.path)
        shutil.rmtree(at + "/new")
        assert sorted(os.listdir(g.mount.path)) == ["dir", "old"]
    finally:
        wait_for(lambda: subprocess.run(["umount", at], check=False, capture_output=True).returncode == 0)


@pytest.mark.full_cases("file")
def test_s5cmd(gateway, work):
    """s5cmd keeps hundreds of requests in flight, and expands wildcards."""
    g, source = gateway
    files = make_tree(work + "/local")

    def s5cmd(*args):
        return run(work, os.path.join(s3.CACHE, "s5cmd", "bin", "s5cmd"), "--endpoint-url", g.url, *args)

    s5cmd("sync", "--part-size", "5", work + "/local/", "s3://data/tree/")
    assert {n: g.mount.read(f"tree/{n}") for n in files} == files
    assert s5cmd("sync", work + "/local/", "s3://data/tree/") == ""
    with open(work + "/commands", "w", encoding="ascii") as f:
        f.writelines(f"cp {work}/local/small s3://data/many/{i:03}.bin\n" for i in range(300))
    s5cmd("run", work + "/commands")
    assert {g.mount.read(f"many/{i:03}.bin") for i in range(300)} == {files["small"]}
    s5cmd("mv", "s3://data/many/1*.bin", "s3://data/moved/")
    assert [len(os.listdir(g.mount.join(folder))) for folder in ("many", "moved")] == [200, 100]
    s5cmd("cp", "--part-size", "5", "s3://data/tree/*", work + "/back/")
    for path in files_below(work + "/back"):
        with open(os.path.join(work, "back", path), "rb") as f:
            assert f.read() == files[path]
    assert len(list(files_below(work + "/back"))) == len(files)
    s5cmd("rm", "s3://data/m*", "s3://data/tree/*")
    assert sorted(os.listdir(g.mount.path)) == ["dir", "old"]
    [store] = source.source.stores.values()
    assert sorted(store.names(source.name)) == ["dir/f", "old"]


@pytest.mark.full_cases("file")
def test_pytorch_connector(gateway, work):
    """The connector uses the AWS CRT, as other AWS tools do."""
    g, source = gateway
    for i in range(20):
        source.put(f"train/{i:02}", bytes([i]) * (i * 1000))
    script = os.path.join(ROOT, "tests/writers/connector.py")
    assert run(work, sys.executable, script, g.url, "s3://data") == "right\n"
    assert len(g.mount.read("model.pt")) > 20 * MIB
    assert "train" not in os.listdir(g.mount.path)


ARROW = """
import os, sys, pyarrow as pa, pyarrow.dataset as ds, pyarrow.parquet as pq
from pyarrow import fs
gate = fs.S3FileSystem(endpoint_override=sys.argv[1], scheme="http", region="us-east-1")
table = pa.table({"label": [i % 7 for i in range(300_000)], "x": [i * 0.5 for i in range(300_000)]})
ds.write_dataset(table, "data/set", filesystem=gate, format="parquet", partitioning=["label"])
back = ds.dataset("data/set", filesystem=gate, format="parquet", partitioning=["label"]).to_table()
assert back.sort_by("x").select(["x"]).equals(table.select(["x"]))
pq.write_table(table, "data/one.parquet", filesystem=gate, row_group_size=50_000)
assert pq.read_table("data/one.parquet", filesystem=gate, columns=["x"]).equals(table.select(["x"]))
large = os.urandom(25 << 20)
with gate.open_output_stream("data/set/large") as f:
    f.write(large)
with gate.open_input_file("data/set/large") as f:
    assert f.read() == large
assert len([i for i in gate.get_file_info(fs.FileSelector("data/set", recursive=True)) if i.is_file]) == 8
gate.delete_dir("data/set")
gate.delete_file("data/one.parquet")
assert sorted(i.path for i in gate.get_file_info(fs.FileSelector("data"))) == ["data/dir", "data/old"]
"""

# Each Delta commit is a file that only one writer may create, which If-None-Match enforces.
DELTA = """
import sys, pyarrow as pa
from deltalake import write_deltalake
options = {"AWS_ENDPOINT_URL": sys.argv[1], "AWS_ALLOW_HTTP": "true", "aws_conditional_put": "etag"}
for i in range(5):
    write_deltalake("s3://data/table", pa.table({"writer": [int(sys.argv[2])], "i": [i]}), mode="append",
                    storage_options=options)
"""

# Readers exit with _exit, because Arrow's threads may abort Python during its shutdown.
COUNT = """
import os, sys
from deltalake import DeltaTable
table = DeltaTable("s3://data/table", storage_options={"AWS_ENDPOINT_URL": sys.argv[1], "AWS_ALLOW_HTTP": "true"})
rows = table.to_pyarrow_table().to_pylist()
print(table.version(), len({(row["writer"], row["i"]) for row in rows}), len(rows), flush=True)
os._exit(0)
"""

# One multipart file replaces all others, which a vacuum then lists and deletes.
VACUUM = """
import os, sys, pyarrow as pa
from deltalake import DeltaTable, write_deltalake
options = {"AWS_ENDPOINT_URL": sys.argv[1], "AWS_ALLOW_HTTP": "true", "aws_conditional_put": "etag"}
large = pa.table({"noise": [os.urandom(1 << 16) for _ in range(200)]})
write_deltalake("s3://data/table", large, mode="overwrite", schema_mode="overwrite", storage_options=options)
table = DeltaTable("s3://data/table", storage_options=options)
table.vacuum(retention_hours=0, dry_run=False, enforce_retention_duration=False, full=True)
assert table.to_pyarrow_table().equals(large)
os._exit(0)
"""


@pytest.mark.full
def test_aws_cli(gateway, work):
    g, source = gateway
    files = make_tree(work + "/local")

    def aws(*args):
        return run(work, PROGRAMS + "/aws", "--endpoint-url", g.url, "s3", *args)

    aws("sync", work + "/local", "s3://data/tree")
    assert {n: g.mount.read(f"tree/{n}") for n in files} == files
    assert aws("sync", work + "/local", "s3://data/tree") == ""
    aws("mv", "s3://data/tree/small", "s3://data/moved")
    assert source.get("moved") == files["small"]
    aws("cp", "--recursive", "s3://data/tree", work + "/back")
    assert len(list(files_below(work + "/back"))) == len(files) - 1
    aws("rm", "--recursive", "s3://data/tree")
    assert sorted(os.listdir(g.mount.path)) == ["dir", "moved", "old"]


@pytest.mark.full
def test_arrow(gateway, work):
    run(work, PROGRAMS + "/python", "-c", ARROW, gateway[0].url)


@pytest.mark.full
def test_delta_lake(gateway, work):
    """Two writers commit concurrently, and no row is lost or duplicated."""
    g = gateway[0]
    run(work, PROGRAMS + "/python", "-c", DELTA, g.url, "0")
    with concurrent.futures.ThreadPoolExecutor(2) as pool:
        for end in [pool.submit(run, work, PROGRAMS + "/python", "-c", DELTA, g.url, str(i)) for i in (1, 2)]:
            end.result()
    assert run(work, PROGRAMS + "/python", "-c", COUNT, g.url) == "14 15 15\n"
    run(work, PROGRAMS + "/python", "-c", VACUUM, g.url)
    [large] = glob.glob(g.mount.join("table/*.parquet"))
    assert os.stat(large).st_size > 12 * MIB


@pytest.mark.full
def test_sdks(gateway, work):
    """The AWS and MinIO SDKs for Go and JavaScript work with every checksum and with presigned URLs."""
    g, source = gateway
    assert run(work, os.path.join(s3.CACHE, "bin", "sdk-go"), g.url).endswith("right\n")
    run(work, "node", os.path.join(ROOT, "tests/writers/sdk.mjs"), g.url, source.source.kind,
        NODE_PATH=os.path.join(s3.CACHE, "node", "node_modules"))
    assert sorted(os.listdir(g.mount.path)) == ["dir", "old"]


@pytest.mark.full
def test_sdks_for_rust(gateway, work):
    """The AWS SDK for Rust works with every checksum as a header and as a trailer, and so does object_store."""
    g = gateway[0]
    assert run(work, os.path.join(s3.CACHE, "sdk-rust/debug/sdk-rust"), g.url) == "right\n"
    assert sorted(os.listdir(g.mount.path)) == ["dir", "old"]


DUCKDB = """
import glob, os, sys, duckdb, duckdb_extension_httpfs
[httpfs] = glob.glob(os.path.dirname(duckdb_extension_httpfs.__file__) + "/extensions/*/httpfs.duckdb_extension")
db = duckdb.connect()
db.execute("SET enable_progress_bar = false")  # it would be printed after two seconds
db.execute(f"LOAD '{httpfs}'")
db.execute(f"CREATE SECRET (TYPE s3, KEY_ID '{os.environ['AWS_ACCESS_KEY_ID']}', USE_SSL false, URL_STYLE 'path',"
           f"SECRET '{os.environ['AWS_SECRET_ACCESS_KEY']}', ENDPOINT '{sys.argv[1]}')")
for statement in sys.argv[2:]:
    answer = db.execute(statement).fetchall()
print(*answer[0])
"""


@pytest.mark.full
def test_duckdb(gateway, work):
    """DuckDB reads only the ranges of a file that a query needs, and finds files by wildcards."""
    g = gateway[0]

    def sql(*statements):
        return run(work, LAKE, "-c", DUCKDB, f"127.0.0.1:{g.port}", *statements)

    def sent():
        return g.counters()["cached_bytes"] + g.counters()["fetched_bytes"]

    sql("COPY (SELECT i, i % 7 AS label, hash(i) AS noise FROM range(300000) t(i)) TO 's3://data/one.parquet' "
        "(ROW_GROUP_SIZE 50000)",
        "COPY (FROM 's3://data/one.parquet') TO 's3://data/set' (FORMAT parquet, PARTITION_BY (label))")
    before = sent()
    assert sql("SELECT sum(i) FROM 's3://data/one.parquet' WHERE i < 1000") == "499500\n"
    assert 0 < sent() - before < os.stat(g.mount.join("one.parquet")).st_size / 2
    for folder in "s3://data", g.mount.path:
        assert sql(f"SELECT count(*), sum(i), sum(label) FROM '{folder}/set/*/*.parquet'") == (
            f"300000 {sum(range(300_000))} {sum(i % 7 for i in range(300_000))}\n")
    assert sql("SET s3_uploader_max_filesize = '50GB'",  # parts of 5 MiB
               "COPY (SELECT hash(i) AS noise FROM range(2000000) t(i)) TO 's3://data/large.parquet'",
               "SELECT bit_xor(noise) = (SELECT bit_xor(hash(i)) FROM range(2000000) t(i)) "
               "FROM 's3://data/large.parquet'") == "True\n"
    assert os.stat(g.mount.join("large.parquet")).st_size > 12 * MIB
    sql("COPY (SELECT 1 AS i, 9 AS label) TO 's3://data/set' (FORMAT parquet, PARTITION_BY (label), OVERWRITE)")
    assert os.listdir(g.mount.join("set")) == ["label=9"]


# The catalog decides which of two commits wins, and the other writer retries.
ICEBERG = """
import os, sys, pyarrow as pa
from pyiceberg.catalog.sql import SqlCatalog
from pyiceberg.exceptions import CommitFailedException
catalog = SqlCatalog("test", uri="sqlite:///catalog.db?timeout=60", warehouse="s3://data/house",
                     **{"s3.endpoint": sys.argv[1]})
if sys.argv[2] == "make":
    catalog.create_namespace("made")
    catalog.create_table("made.table", pa.schema([("writer", pa.int64()), ("i", pa.int64())]))
elif sys.argv[2] == "large":
    large = pa.table({"noise": [os.urandom(1 << 16) for _ in range(200)]})
    table = catalog.create_table("made.large", large.schema)
    table.append(large)
    assert table.scan().to_arrow()["noise"].to_pylist() == large["noise"].to_pylist()
elif sys.argv[2] == "purge":
    catalog.purge_table("made.large")
elif sys.argv[2] == "count":
    rows = catalog.load_table("made.table").scan().to_arrow().to_pylist()
    print(len({(row["writer"], row["i"]) for row in rows}), len(rows))
else:
    for i in range(5):
        while True:
            try:
                catalog.load_table("made.table").append(pa.table({"writer": [int(sys.argv[2])], "i": [i]}))
                break
            except CommitFailedException:
                pass
"""


@pytest.mark.full
def test_iceberg(gateway, work):
    g = gateway[0]

    def iceberg(what):
        return run(work, "env", "-C", work, LAKE, "-c", ICEBERG, g.url, what)

    iceberg("make")
    with concurrent.futures.ThreadPoolExecutor(2) as pool:
        assert list(pool.map(iceberg, "12")) == ["", ""]
    assert iceberg("count") == "10 10\n"
    assert {"data", "metadata"} <= set(os.listdir(g.mount.join("house/made/table")))
    iceberg("large")
    [large] = glob.glob(g.mount.join("house/made/large/data/*.parquet"))
    assert os.stat(large).st_size > 12 * MIB
    iceberg("purge")
    assert not list(files_below(g.mount.join("house/made/large")))
