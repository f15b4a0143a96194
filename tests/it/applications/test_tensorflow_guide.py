# SPDX-License-Identifier: Apache-2.0
"""Follows docs/guide/tensorflow.md with TensorFlow, Keras, TensorBoard and Ray."""

import contextlib
import http.client
import json
import os
import re
import shlex
import subprocess
import tempfile
from pathlib import Path

import pytest
from servers import s3
from support.cluster import sh
from support.guides import Guide
from support.loopback import Nodes
from support.paths import ROOT, python_of
from support.zcache import wait_for

pytestmark = pytest.mark.full

WRITE_RECORDS = """
import sys, tensorflow as tf
for label in range(4):
    with tf.io.TFRecordWriter(f"{sys.argv[1]}/{label}.tfrecord") as writer:
        for _ in range(16):
            example = tf.train.Example()
            pixels = tf.cast(tf.random.uniform((40, 40, 3), 0, 255), tf.uint8)
            example.features.feature["image"].bytes_list.value.append(tf.io.encode_jpeg(pixels).numpy())
            example.features.feature["label"].int64_list.value.append(label)
            writer.write(example.SerializeToString())
"""

# Each file has one label, so the labels tell which files a worker has read.
SHARD_AND_CHECKPOINT = """
import pathlib, sys, tensorflow as tf
sys.dont_write_bytecode = True
from keras_tfrecords import batches
job = pathlib.Path(sys.argv[1])
for worker in 0, 1:
    share = batches(job / "data/train", tf.distribute.InputContext(2, worker))
    for epoch in range(3):
        assert sorted(int(label) for _, labels in share for label in labels) == [worker] * 16 + [worker + 2] * 16
step = tf.Variable(0)
manager = tf.train.CheckpointManager(tf.train.Checkpoint(step=step), job / "out/managed", max_to_keep=1)
for _ in range(3):
    step.assign_add(1)
    manager.save()
step.assign(0)
assert manager.restore_or_initialize() and step == 3
"""


def test_keras_trains_from_hdfs_and_resumes_as_on_a_local_disk(zc, hdfs_cluster, work):
    def python(*arguments):
        return sh(python_of("tensorflow"), *arguments, cwd=ROOT, env={**zc.env, "PYTHONPATH": "examples"})

    def run_example(job):
        output = python(*(word.replace("/mnt/job", job) for word in train[1:]))
        return re.findall(r"resuming after step \d+|loss: \S+", output)

    top, records = f"/keras/{os.path.basename(work)}", Path(work, "local/data/train")
    commands = Guide("tensorflow", {"hdfs://prod": hdfs_cluster.url + top}).blocks("commands")[0]
    _, mount, train = map(str.split, commands.splitlines())
    records.mkdir(parents=True)
    python("-c", WRITE_RECORDS, str(records))
    hdfs_cluster.put_many({f"{top}/datasets/train/{path.name}": path.read_bytes() for path in records.iterdir()})
    hdfs_cluster.mkdir(f"{top}/results")
    for resumed in [], ["resuming after step 6"]:
        m = zc.mount(mount[-3:-1], *mount[2:-3], env=hdfs_cluster.env())
        printed = run_example(m.path)
        assert printed[:-3] == resumed and printed == run_example(f"{work}/local")
        if resumed:
            python("-c", SHARD_AND_CHECKPOINT, m.path)
        else:
            assert m.status()["backend"]["bytes"] == sum(path.stat().st_size for path in records.iterdir())
        m.umount().check_returncode()


@pytest.fixture
def nodes(zc, stores, new_bucket):
    server = stores.get("versitygw")
    source = f"/out=s3://{new_bucket(server, {})}"
    mounts = [Nodes(zc).start(number, source, "--writable", server=server) for number in (1, 2)]
    Nodes.meet(*mounts)
    return mounts


@contextlib.contextmanager
def viewer(zc, name, mount, *options, directory="", **popen):
    """Runs the guide's command for a program."""
    [line] = [line for line in Guide("tensorflow").blocks("commands")[1].splitlines() if line.startswith(name)]
    arguments = [word.replace("/mnt/job", mount.path) for word in shlex.split(line)[1:]]
    with subprocess.Popen([os.path.join(directory, name), *arguments, *options], env=zc.env, **popen) as process:
        try:
            yield process
        finally:
            process.kill()


def append(log, data):
    log.write(data)
    os.fsync(log.fileno())  # instead of waiting for the periodic upload


EVENTS = """
import io
from tensorboard.compat.proto.event_pb2 import Event
from tensorboard.summary.writer.record_writer import RecordWriter
for step in range(3):
    event, record = Event(step=step, summary={"value": [{"tag": "loss", "simple_value": step}]}), io.BytesIO()
    RecordWriter(record).write(event.SerializeToString())
    print(record.getvalue().hex())
"""


@pytest.mark.parametrize("packages", ["writers", "tensorflow"], ids=["alone", "with-tensorflow"])
def test_tensorboard_shows_the_new_points_of_another_node(zc, nodes, packages):
    def points():
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port)) as connection:
            connection.request("GET", "/data/plugin/scalars/scalars?run=.&tag=loss")
            response = connection.getresponse()
            return [value for _, _, value in json.load(response)] if response.status == 200 else []

    port = s3.free_port()
    with open(nodes[0].join("out/events.out.tfevents.1.trainer"), "wb", 0) as log, \
            viewer(zc, "tensorboard", nodes[1], "--host=127.0.0.1", f"--port={port}", "--reload_interval=1",
                   directory=os.path.dirname(python_of(packages))) as process:
        s3.wait_for_port(port, process, 600)
        for count, record in enumerate(sh(python_of("writers"), "-c", EVENTS).split(), 1):
            append(log, bytes.fromhex(record))
            wait_for(lambda count=count: points() == list(range(count)), 120, 0.5)


def test_tail_shows_the_new_lines_of_another_node(zc, nodes, work):
    shown = Path(work, "shown")
    with open(nodes[0].join("out/train.log"), "ab", 0) as log, shown.open("wb") as output, \
            viewer(zc, "tail", nodes[1], stdout=output):
        for line in b"first\n", b"second\n", b"third\n":
            append(log, line)
            wait_for(lambda line=line: shown.read_bytes().endswith(line))


# Trains through the first node, and restores the run through the second.
TUNE = """
import pathlib, sys, tempfile, ray
from ray.tune import Checkpoint, RunConfig, Tuner, report

def train(config):
    for step in range(3):
        with tempfile.TemporaryDirectory() as directory:
            pathlib.Path(directory, "weights").write_text(f"weights {step}")
            report({"step": step}, checkpoint=Checkpoint.from_directory(directory))

# Even without usage statistics, this server would query the clouds' metadata services.
assert ray._private.node.Node.start_api_server
ray._private.node.Node.start_api_server = lambda *args, **options: None

first, second, temporary = sys.argv[1:]
ray.init("local", num_cpus=1, num_gpus=0, include_dashboard=False, object_store_memory=100 << 20, _temp_dir=temporary)
run = Tuner(train, run_config=CONFIG).fit().experiment_path
[result] = Tuner.restore(run.replace(first, second), train).get_results()
assert result.metrics["step"] == 2 and result.checkpoint.path.startswith(second), result
assert pathlib.Path(result.checkpoint.path, "weights").read_text() == "weights 2"
"""


def test_another_node_restores_a_run_from_rays_storage_path(zc, nodes):
    [config] = re.findall(r"`(RunConfig\(.*?\))`", Guide("tensorflow", {"/mnt/job": nodes[0].path}).text)
    # These variables keep Ray on loopback, also on Linux.
    env = {**zc.env, "RAY_USAGE_STATS_ENABLED": "0", "RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER": "0"}
    with tempfile.TemporaryDirectory(dir="/var/tmp") as temporary:  # short enough for the paths of Ray's sockets
        sh(python_of("ray"), "-c", TUNE.replace("CONFIG", config), nodes[0].path, nodes[1].path, temporary, env=env)
