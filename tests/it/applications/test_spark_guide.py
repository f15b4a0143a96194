# SPDX-License-Identifier: Apache-2.0
"""Follows docs/guide/spark.md with a real HDFS, and a standalone Spark with a master and two workers."""

import base64
import contextlib
import json
import os
import shlex
import subprocess
from pathlib import Path

import pytest
from servers import hdfs, s3, spark
from support.cluster import STORE, Net, sh
from support.guides import Guide
from support.loopback import agree
from support.paths import ROOT, python_of
from support.recipes import objects
from support.sources import HdfsStore
from support.tiers import on
from support.zcache import wait_for

pytestmark = pytest.mark.full

CLONE_NEWNET = 0x40000000
FILES, ROWS = 12, 50

# The label is the sign of x, so a correct job predicts every row.
WRITE_TABLE = f"""
import sys, pyarrow, pyarrow.parquet
for file in range({FILES}):
    xs = [(10_000 + i) * (-1) ** i for i in range(file * {ROWS}, (file + 1) * {ROWS})]
    table = pyarrow.table(dict(x=xs, label=[int(x > 0) for x in xs]))
    pyarrow.parquet.write_table(table, f"{{sys.argv[1]}}/part-{{file}}.parquet")
"""
READ_TABLE = """
import sys, pyarrow.parquet
print(sorted((row["x"], float(row[sys.argv[2]])) for row in pyarrow.parquet.read_table(sys.argv[1]).to_pylist()))
"""


@contextlib.contextmanager
def entered(namespace):
    """Moves this thread, and the servers that it starts, to a network namespace."""
    with open("/proc/thread-self/ns/net", "rb") as own, open(f"/run/netns/{namespace}", "rb") as other:
        assert hdfs.LIBC.setns(other.fileno(), CLONE_NEWNET) == 0
        try:
            yield
        finally:
            assert hdfs.LIBC.setns(own.fileno(), CLONE_NEWNET) == 0


class Site:
    """The stores and the Spark cluster, which the tests share because they start slowly."""

    def __init__(self, directory, stack):
        net = stack.enter_context(Net(3))
        stack.enter_context(entered(net.ns("store")))
        networks = [(net.address(i), net.prefix(i)) for i in range(3)]
        self.hosts = stack.enter_context(spark.hosts(directory / "hosts", networks, {os.uname().nodename: STORE}))
        patient = {"dfs.client.socket-timeout": 60_000}  # the only DataNode must not be excluded for being slow
        self.hdfs = hdfs.Cluster(directory / "hdfs", datanodes=1, host=STORE, extra=patient)
        self.hdfs.jvm.append(f"-Djdk.net.hosts.file={directory}/hosts/hosts")  # the network has no name server
        stack.enter_context(self.hdfs)
        self.s3 = stack.enter_context(s3.Versitygw(str(directory / "s3"), host=STORE))
        self.s3.client().create_bucket(Bucket="results")
        self.table = directory / "clicks"
        self.table.mkdir()
        sh(python_of("writers"), "-c", WRITE_TABLE, str(self.table))
        self.hdfs.put_many({f"/datasets/clicks/{path.name}": path.read_bytes() for path in self.table.iterdir()})
        (directory / "hdfs-site.xml").write_text(hdfs.site({
            "dfs.nameservices": "prod", "dfs.namenode.http-address.prod": f"{STORE}:{self.hdfs.http}"}))
        self.env = {**self.hdfs.env(), **self.s3.env(), "HADOOP_CONF_DIR": str(directory)}
        for name, text in ("cluster.key", base64.b64encode(os.urandom(32)).decode()), ("keys", "mykey mysecret\n"):
            for host in self.hosts:
                (host.files / name).touch(0o600)
                (host.files / name).write_text(text)
        self.spark = spark.Standalone(self.hosts, cores=1)


@pytest.fixture(scope="module")
def site(base):
    with contextlib.ExitStack() as stack:
        yield Site(Path(base, "spark-guide"), stack)


class Node:
    """Runs the guide's commands on a host, where `job` stands for /mnt/job."""

    def __init__(self, zc, site, host):
        self.zc, self.host = zc, host
        self.env = {**zc.env, **site.env, "ZCACHE_CACHE_DIR": f"{zc.work}/{host.name}", "ZCACHE_CACHE_SIZE": "1G"}

    def run(self, commands):
        script = 'zcache() { "$0" "$@"; }\n' + commands.replace("/mnt/job", "job")
        return sh(*self.host.prefix, "bash", "-ec", script, self.zc.binary, env=self.env)

    def status(self):
        return json.loads(self.run("zcache status --json job"))


@contextlib.contextmanager
def mounted(zc, site, command):
    master, *workers = nodes = [Node(zc, site, host) for host in site.hosts]
    with contextlib.ExitStack() as stack:
        for node in *workers, master:
            node.run(command.replace("zcache mount", "zcache mount --no-share") if node is master else command)
            stack.callback(node.run, "zcache umount job")
        wait_for(lambda: agree(nodes))
        yield nodes


def submit(site, work, command, settings):
    """Runs the example, and returns Spark's records of its successful tasks."""
    _, _, master, program, *urls = shlex.split(command.replace("\\\n", ""))
    events = Path(work, "events")
    events.mkdir()
    settings = {**settings, "spark.master": master, "spark.locality.wait": "1h",  # however slow a worker is
                "spark.eventLog.enabled": "true", "spark.eventLog.dir": events.as_uri(),
                "spark.eventLog.compress": "false", "spark.eventLog.rolling.enabled": "false"}
    job = site.spark.driver([Path(ROOT, program), *urls], settings, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
    output, errors = job.communicate()
    assert job.returncode == 0, errors
    assert f"{FILES * ROWS} rows, accuracy 1.000" in output
    [log] = events.glob("app-*")
    tasks = [event for event in map(json.loads, log.read_text().splitlines()) if "Task End Reason" in event]
    assert {task["Task End Reason"]["Reason"] for task in tasks} == {"Success"}
    return tasks


def assert_stored_predictions(site, work, files):
    assert "predictions/_SUCCESS" in files and "predictions/old=1/part-0" not in files
    for name, content in files.items():
        Path(work, name).parent.mkdir(parents=True, exist_ok=True)
        Path(work, name).write_bytes(content)
    read = python_of("writers"), "-c", READ_TABLE
    assert sh(*read, f"{work}/predictions", "prediction") == sh(*read, str(site.table), "label")


@pytest.mark.parametrize("access", [on("webhdfs"), "mount", "s3a", "s3a-magic"])
def test_the_example_trains_on_two_workers_and_overwrites_its_output(zc, site, work, access):
    names, settings = {}, spark.guide_settings("Configuring Spark")
    if access == "mount":
        names["webhdfs://localhost:9870/"] = shlex.quote(f"file://{site.hosts[0].local}/job/")
    if access.startswith("s3a"):
        names |= {"webhdfs://localhost:9870/": "s3a://", "--hdfs-gateway 9870": "--s3-gateway 9000 --gateway-keys keys"}
        settings |= spark.guide_settings("S3A")
    if access == "s3a-magic":
        names["hdfs://prod/results"] = "s3://results"
        settings |= spark.guide_settings("The magic committer")
    site.hdfs.put("/results/predictions/old=1/part-0", b"old")
    site.s3.client().put_object(Bucket="results", Key="predictions/old=1/part-0", Body=b"old")
    mount, warm, command, _ = Guide("spark", names).blocks("commands")

    with mounted(zc, site, mount) as nodes:
        nodes[0].run(warm)
        downloaded = [node.status()["backend"]["bytes"] for node in nodes]
        assert downloaded[0] == 0 and sum(downloaded) == sum(path.stat().st_size for path in site.table.iterdir())
        located = json.loads(nodes[0].run("zcache locate --json job/data/clicks/*"))["files"]
        tasks = submit(site, work, command, settings)

    writers = [task["Task Info"] for task in tasks if task["Task Metrics"]["Output Metrics"]["Records Written"]]
    addresses = {host.name: host.address for host in site.hosts[1:]}
    if access == "webhdfs":
        assert {task["Locality"] for task in writers} == {"NODE_LOCAL"}
        assert sorted(task["Host"] for task in writers) == sorted(addresses[file["node"]] for file in located)
    else:
        assert {task["Host"] for task in writers} == set(addresses.values())
    if access == "s3a-magic":
        files = objects(site.s3, "results")
        assert json.loads(files["predictions/_SUCCESS"])["committer"] == "magic"
    else:
        files = {name: site.hdfs.get(f"/results/{name}") for name in HdfsStore(site.hdfs, "").names("results")}
    assert_stored_predictions(site, work, files)
