# SPDX-License-Identifier: Apache-2.0
"""Both gateways with Hadoop's clients, as Spark and Hive use them."""

import glob
import hashlib
import io
import json
import os
import random
import subprocess

import pytest
from PIL import Image
from servers import contract, hdfs, s3, s3a
from support import webhdfs
from support.gateway import KEY, SECRET, Gateway, gateway  # noqa: F401
from support.tiers import on
from support.users import AS_USER, USER, open_place  # noqa: F401
from support.webhdfs import HdfsGateway

pytestmark = pytest.mark.full  # the jars take 700 MB

MIB = 1 << 20


class Shell(webhdfs.Shell):
    """Runs `hadoop fs` with s3a:// paths."""

    def __init__(self, folder, g):
        self.process = subprocess.Popen(
            s3a.command(folder, "FsShells.java", g.url, KEY, SECRET, multipart_size="5M"),
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, env={**os.environ, "LC_ALL": "C.UTF-8"},
            preexec_fn=hdfs.die_with_us)


def test_hadoop_fs(gateway, work):  # noqa: F811
    g, source = gateway
    source.put("dir/a b+c%d", b"odd")
    data = os.urandom(12 * MIB + 5)  # in three parts
    with open(work + "/large", "wb") as f:
        f.write(data)
    fs = Shell(work + "/conf", g)
    try:
        assert sorted(fs("-ls", "-C", "s3a://data/dir").decode().split("\n")) == [
            "", "s3a://data/dir/a b+c%d", "s3a://data/dir/f"]
        assert fs("-cat", "s3a://data/dir/f") == b"in a folder"
        assert fs("-cat", "s3a://data/dir/a b+c%d") == b"odd"
        fs("-mkdir", "-p", "s3a://data/new/folder")
        fs("-put", work + "/large", "s3a://data/new/folder/large")
        assert g.mount.read("new/folder/large") == data
        assert source.get("new/folder/large") == data
        fs("-mv", "s3a://data/new/folder", "s3a://data/moved")
        fs("-get", "s3a://data/moved/large", work + "/back")
        with open(work + "/back", "rb") as f:
            assert f.read() == data
        assert fs.run("-test", "-e", "s3a://data/new/folder")[0] == 1
        fs("-rm", "-r", "-skipTrash", "s3a://data/dir", "s3a://data/moved")
        left = [name for _, _, names in os.walk(g.mount.path) for name in names]
        assert left == ["old"] and "moved" not in os.listdir(g.mount.path)
    finally:
        fs.stop()


def test_magic_committer(gateway, work):  # noqa: F811
    """Tasks leave their uploads for the job commit to complete, and record a file's length in its metadata."""
    g, _ = gateway
    job = s3a.command(work + "/conf", "MagicJob.java", g.url, KEY, SECRET, committer_name="magic")
    out = subprocess.run([*job, "s3a://data/table", "3"], check=False, capture_output=True, text=True, timeout=250)
    assert out.returncode == 0, out.stderr
    assert "MagicS3GuardCommitter" in out.stdout
    names = [n for n in os.listdir(g.mount.join("table")) if not n.startswith("__magic")]  # an empty directory remains
    assert sorted(names) == ["_SUCCESS", *(f"part-m-0000{i}" for i in range(3))]
    for i in range(3):
        want = "".join(f"task {i} line {line}\n" for line in range(1000))
        assert g.mount.read(f"table/part-m-0000{i}") == want.encode()
    assert "Uploads" not in g.client().list_multipart_uploads(Bucket="data")


def test_distcp(zc, stores, new_bucket, hdfs_cluster, work):
    """DistCp copies from HDFS to a bucket and back. It compares checksums, and copies only changed files."""
    server, top = stores.get("versitygw"), f"/distcp/{os.path.basename(work)}"
    store, name = server.client(), new_bucket(server, {})
    g = HdfsGateway(zc, f"s3://{name}", "--writable", server=server)
    files = {"a b+c": b"odd", "ü/日本": b"names", "empty": b"", "deep/er/large": os.urandom(12 * MIB + 5)}
    for path, data in files.items():
        hdfs_cluster.put(f"{top}/from/{path}", data)

    def copy(*words):
        job = subprocess.run([*s3a.distcp(work + "/conf"), *words], check=False, capture_output=True, text=True,
                             timeout=250, env={**os.environ, "LC_ALL": "C.UTF-8"})
        assert job.returncode == 0, job.stderr

    copy(f"{hdfs_cluster.url}{top}/from", f"{g.url}/copied")
    assert {path: g.mount.read(f"copied/{path}") for path in files} == files
    assert store.get_object(Bucket=name, Key="copied/ü/日本")["Body"].read() == b"names"
    files["a b+c"] = b"new"
    hdfs_cluster.put(f"{top}/from/a b+c", b"new")
    sent = g.mount.status()["gate"]["received_bytes"]
    copy("-update", f"{hdfs_cluster.url}{top}/from", f"{g.url}/copied")
    assert g.mount.status()["gate"]["received_bytes"] == sent + 3
    copy(f"{g.url}/copied", f"{hdfs_cluster.url}{top}/back")
    assert {path: hdfs_cluster.get(f"{top}/back/{path}") for path in files} == files


def test_spark(gateway, work):  # noqa: F811
    """Two Spark jobs write one table, and the committer leaves no incomplete upload."""
    g, _ = gateway
    job, env = s3a.spark(work, "writers/spark.py", g.url, KEY, SECRET)
    out = subprocess.run([*job, "s3a://data/table"], env=env, cwd=work, check=False, capture_output=True, text=True,
                         timeout=800)
    assert out.returncode == 0, out.stderr
    assert out.stdout.split() == ["150000", str(sum(range(150_000))), "50000"]
    assert json.loads(g.mount.read("table/_SUCCESS"))["committer"] == "magic"
    keys = [o["Key"] for o in g.client().list_objects_v2(Bucket="data", Prefix="table/part=1/")["Contents"]]
    assert keys and all(g.mount.read(key)[:4] == b"PAR1" for key in keys)
    [large] = glob.glob(g.mount.join("table-large/*.parquet"))
    assert os.stat(large).st_size > 12 * MIB
    assert "Uploads" not in g.client().list_multipart_uploads(Bucket="data")


def make_pictures():
    """Returns {name: PNG bytes}. The first picture is larger than one chunk."""
    rng, made = random.Random(7), {}
    for i in range(80):
        side, png = (1500 if i == 0 else rng.randrange(8, 250)), io.BytesIO()
        Image.frombytes("RGB", (side, side), rng.randbytes(3 * side * side)).save(png, "PNG")
        made[f"part {i % 4}/{i:03}.png"] = png.getvalue()
    return made


def test_spark_reads_training_images(zc, stores, new_bucket, work):
    """Spark reads through both gateways and the mount. After the first reader, the others need no store access."""
    pictures, server, port = make_pictures(), stores.get("versitygw"), s3.free_port()
    labels = {name: ("cat", "dog", "owl")[len(png) % 3] for name, png in pictures.items()}
    table = "picture,label\n" + "".join(f"{name},{label}\n" for name, label in labels.items())
    bucket = new_bucket(server, {"set/labels.csv": table.encode(), **{f"set/{n}": png for n, png in pictures.items()}})
    g = Gateway(zc, f"s3://{bucket}", "--frozen", "--hdfs-gateway", str(port), server=server)
    want = {name: [labels[name], hashlib.sha256(png).hexdigest()] for name, png in pictures.items()}
    words, env = s3a.spark(work, "readers/spark_images.py", g.url, KEY, SECRET)
    with subprocess.Popen(words, env=env, cwd=work, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True,
                          preexec_fn=hdfs.die_with_us) as job:

        def read(folder):
            job.stdin.write(folder + "\n")
            job.stdin.flush()
            return json.loads(job.stdout.readline())

        assert read("s3a://data/set") == want
        before = g.mount.requests()
        assert before["gets"] >= len(pictures)
        assert read(f"webhdfs://localhost:{port}/set") == want
        assert read(f"file://{g.mount.path}/set") == want
        assert g.mount.requests() == before
        job.stdin.close()
        assert job.wait(300) == 0


# Hadoop's tests that need more than a file system, or that fail in Hadoop's own client.
NOT_OURS = {
    "Seek.testNegativeSeek": "the client asks for nothing, and throws an IllegalArgumentException",
    "TestFSMainOperationsWebHdfs.testConcat": "stores cannot join files",
    "TestFSMainOperationsWebHdfs.testTruncate": "counts the space of three copies, after all that is ours",
    "TestWebHdfsFileSystemContract.testResponseCode": "wants a NameNode's address in redirects",
}


MODES = {  # tests of file modes, which S3 does not store
    "TestFSMainOperationsWebHdfs.testGlobStatusThrowsExceptionForUnreadableDir",
    "TestFSMainOperationsWebHdfs.testListStatusThrowsExceptionForUnreadableDir",
    "TestWebHdfsFileSystemContract.testAccess",
    "TestWebHdfsFileSystemContract.testMkdirsWithUmask",
}


@pytest.fixture(params=["dir", "s3", on("webhdfs")])
def open_to_all(request, open_place, stores, new_bucket):  # noqa: F811
    """Returns (a gateway to an empty source whose root USER owns, the tests that are known to fail with it)."""
    options = ["--writable", "--allow-other", "--uid", str(USER), "--gid", str(USER)]
    if request.param == "s3":
        server = stores.get("versitygw")
        source = f"s3://{new_bucket(server, {})}"
        return HdfsGateway(open_place, source, *options, "--dir-mode", "777", server=server), {*NOT_OURS, *MODES}
    if request.param == "webhdfs":
        cluster, top = request.getfixturevalue("hdfs_cluster"), f"/contract/{os.path.basename(open_place.work)}"
        cluster.must("PUT", top, "MKDIRS", permission="777")
        return HdfsGateway(open_place, cluster.url + top, *options), {*NOT_OURS}
    source = os.path.join(open_place.work, "empty")
    os.mkdir(source)
    os.chmod(source, 0o777)
    return HdfsGateway(open_place, f"file://{source}", *options), {*NOT_OURS}


def test_hadoops_own_tests(open_to_all):
    """Runs Hadoop's FileSystem tests as a user other than root, because many of them check permissions."""
    g, not_ours = open_to_all
    reads_jars = ["--inh-caps", "+dac_read_search", "--ambient-caps", "+dac_read_search"]
    ended = contract.run(os.path.join(g.mount.zc.work, "contract"), f"127.0.0.1:{g.port}", [*AS_USER, *reads_jars])
    failed = {name: why for name, why in ended["FAILED"].items() if name not in not_ours}
    assert not failed, "\n".join(f"{name}: {why}" for name, why in failed.items())
    assert ended["FAILED"].keys() == not_ours
    assert {name.split(".")[0] for name in [*ended["ABORTED"], *ended["SKIPPED"]]} <= {"BulkDelete", "Concat", "Create"}
    assert len(ended["SUCCESSFUL"]) > 200
