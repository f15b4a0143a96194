# SPDX-License-Identifier: Apache-2.0
"""Writable gs:// and az:// sources together with the other features: PyTorch, clusters, gateways, volumes, crashes and
upgrades."""

import os
import pathlib
import subprocess
import sys
import urllib.request

import pytest
from botocore.exceptions import ClientError
from servers.cloud_rules import written_key
from servers.s3 import free_port
from support.cloud_logins import on_gcs
from support.clouds import strict_cloud  # noqa: F401
from support.data import MIB, make_bytes
from support.gateway import Gateway
from support.kubelet import Node
from support.loopback import Nodes
from support.upgrade import upgrade
from support.zcache import wait_for

pytestmark = pytest.mark.worker("clouds")

SAVE = """
import os, sys, torch
state, path = {"weights": torch.arange(5_000_000)}, sys.argv[1] + "/last.pt"
if sys.argv[2] == "save":
    torch.save(state, path + ".tmp")
    os.rename(path + ".tmp", path)
assert torch.equal(torch.load(path)["weights"], state["weights"])
"""
DISTRIBUTED = """
import sys, torch, torch.distributed as dist, torch.distributed.checkpoint as dcp
from torch.distributed.tensor import Shard, distribute_tensor, init_device_mesh
weights, path = torch.arange(10_000_000), sys.argv[1] + "/step"
if sys.argv[2] == "load":
    state = {"weights": torch.zeros_like(weights)}
    dcp.load(state, checkpoint_id=path)
    sys.exit(not torch.equal(state["weights"], weights))
dist.init_process_group("gloo", init_method="file://" + sys.argv[3], rank=int(sys.argv[2]), world_size=2)
dcp.save({"weights": distribute_tensor(weights, init_device_mesh("cpu", (2,)), [Shard(0)])}, checkpoint_id=path)
dist.destroy_process_group()
"""


def cluster(zc, cloud):
    nodes = Nodes(zc)
    mounts = [nodes.start(i, cloud.bucket.url, "--writable", "--metadata-ttl", "1h", env=cloud.env) for i in (1, 2)]
    nodes.meet(*mounts)
    return mounts


def test_torch_loads_its_checkpoint_after_a_remount(strict):
    for action in "save", "load":
        m = strict.mount("--writable")
        subprocess.run([sys.executable, "-c", SAVE, m, action], check=True)
        assert m.umount().returncode == 0
    assert strict.bucket.keys("") == ["last.pt"]


@pytest.mark.full
@pytest.mark.usefixtures("idle_clock")
def test_a_distributed_checkpoint_of_two_nodes_loads_after_a_remount(zc, work, strict):
    command, mounts = [sys.executable, "-c", DISTRIBUTED], cluster(zc, strict)
    ranks = [subprocess.Popen([*command, m, str(rank), work + "/meet"], env={**zc.env, "GLOO_SOCKET_IFNAME": "lo"})
             for rank, m in enumerate(mounts)]
    assert [rank.wait() for rank in ranks] == [m.umount().returncode for m in mounts] == [0, 0]
    assert sorted(strict.bucket.contents()) == ["step/", "step/.metadata", "step/__0_0.distcp", "step/__1_0.distcp"]
    subprocess.run([*command, strict.mount(), "load"], check=True)


@pytest.mark.usefixtures("idle_clock")
def test_other_nodes_see_writes_and_keep_renamed_files(zc, strict):
    data, (a, b) = make_bytes(3 * MIB, 1), cluster(zc, strict)
    assert not os.listdir(b)
    pathlib.Path(a, "draft").write_bytes(data)
    wait_for(lambda: os.listdir(b) == ["draft"])
    assert b.read("draft") == data
    before = [m.status()["backend"]["bytes"] for m in (a, b)]
    os.rename(a.join("draft"), a.join("final"))
    wait_for(lambda: os.listdir(b) == ["final"])
    assert a.read("final") == b.read("final") == data
    assert [m.status()["backend"]["bytes"] for m in (a, b)] == before


def test_attributes_persist_across_mounts(strict):
    m = strict.mount("--writable", "--persist-attributes")
    pathlib.Path(m, "run.sh").write_bytes(b"true")
    os.chmod(m.join("run.sh"), 0o755)
    os.utime(m.join("run.sh"), (5, 5))
    assert m.umount().returncode == 0
    m = strict.mount("--persist-attributes")
    found = os.stat(m.join("run.sh"))
    assert found.st_mode & 0o100 and found.st_mtime == 5 and os.listdir(m) == ["run.sh"]


def test_an_upload_continues_after_an_upgrade(strict):
    m, data = strict.mount("--writable"), make_bytes(50 * MIB, 1)
    with open(m.join("f"), "wb", buffering=0) as f:
        f.write(data[:34 * MIB])
        wait_for(lambda: m.status()["backend"]["sent_bytes"] == 32 * MIB)
        upgrade(m)
        uploaded = []
        strict.rule = lambda request: uploaded.append(len(request.body))
        f.write(data[34 * MIB:])
    assert strict.bucket.contents() == {"f": data} and sum(uploaded) < 19 * MIB


def test_a_save_is_completed_after_a_crash_and_its_parts_are_removed(zc, strict):
    data, commits, options = make_bytes(17 * MIB, 1), [], ["--writable", "--write-back"]
    m = strict.mount(*options)
    strict.rule = lambda request: written_key(request) and (commits.append(1) or strict.error(503, "ServerBusy"))
    pathlib.Path(m, "f").write_bytes(data)
    wait_for(lambda: commits)
    m.kill()
    strict.rule = lambda _: None
    m = zc.mount(strict.bucket.url, *options, env=strict.env, point=m.path, cache=m.cache)
    wait_for(lambda: strict.bucket.keys("") == ["f"])
    assert strict.bucket.get("f") == data


@pytest.mark.needs("root")
def test_a_volume_can_be_written(zc, strict):
    with Node(zc, strict.options[1], strict.env) as node:
        attributes = {"source": strict.bucket.url, "node-credentials": "true"}
        node.publish(node.volume({**attributes, "writable": "true"}, {}, claim="runs")).write("f", b"data")
        with pytest.raises(OSError, match="Read-only"):
            node.publish(node.volume(attributes, {}, claim="data")).write("g", b"data")
    assert strict.bucket.contents() == {"f": b"data"}


def upload(client, key, parts, **headers):
    """Uploads {number: data}. The ETags claim 5 MiB for each part, which saves the test that much data."""
    target = {"Bucket": "data", "Key": key}
    target["UploadId"] = client.create_multipart_upload(**target, **headers)["UploadId"]
    etags = {n: client.upload_part(**target, PartNumber=n, Body=data)["ETag"].replace(f"-s{len(data)}", f"-s{5 * MIB}")
             for n, data in parts.items()}
    return {**target, "MultipartUpload": {"Parts": [{"PartNumber": n, "ETag": etag} for n, etag in etags.items()]}}


def test_writes_through_both_gateways_reach_the_store(zc, strict):
    port, large = free_port(), make_bytes(5 * MIB, 1)
    client = Gateway(zc, strict.bucket.url, "--writable", env=strict.env).client()
    headers = {"ContentType": "text/x-shard", "Metadata": {"run-id": "7", "hdi_isfolder": "true"}}
    client.put_object(Bucket="data", Key="d/small", Body=b"", **headers)
    client.complete_multipart_upload(**upload(client, "d/large", {1: large, 7: large}, **headers))
    client.complete_multipart_upload(**upload(client, "verbose", {1: large}, Metadata={"notes": "x" * 1500}))
    client.copy_object(Bucket="data", Key="copy", CopySource="data/verbose")
    aborted = upload(client, "aborted", {1: b"part"})
    client.abort_multipart_upload(Bucket="data", Key="aborted", UploadId=aborted["UploadId"])
    with pytest.raises(ClientError, match="NoSuchUpload"):
        client.complete_multipart_upload(**{**aborted, "UploadId": aborted["UploadId"] + "zz"})
    client.put_object(Bucket="data", Key="marker/")
    client.delete_object(Bucket="data", Key="marker")
    client.delete_object(Bucket="data", Key="verbose")
    strict.mount("--writable", "--hdfs-gateway", str(port))
    with urllib.request.urlopen(urllib.request.Request(
            f"http://127.0.0.1:{port}/webhdfs/v1/copy?op=RENAME&destination=/moved&user.name=root", method="PUT")):
        pass
    assert strict.bucket.contents() == {"d/small": b"", "d/large": large * 2, "moved": large, "marker/": b""}
    for key in "d/small", "d/large":
        media_type, metadata = strict.bucket.properties(key)
        assert media_type == "text/x-shard" and metadata["run-id" if strict.kind == "gcs" else "run_id"] == "7"


@on_gcs
@pytest.mark.parametrize("count", [32, 33, 70, pytest.param(1100, marks=pytest.mark.full)])
def test_many_parts_are_composed_in_levels_even_if_the_last_step_is_repeated(zc, strict, count):
    client = Gateway(zc, strict.bucket.url, "--writable", env=strict.env).client()
    parts, failures = {n: b"%d," % n for n in range(1, count + 1)}, [strict.error(503, "backendError")]
    complete = upload(client, "f", parts)
    strict.rule = lambda request: failures.pop() if failures and written_key(request) == "f" else None
    client.complete_multipart_upload(**complete)
    assert not failures and strict.bucket.contents() == {"f": b"".join(parts.values())}


@on_gcs
def test_a_missing_part_fails_the_upload(zc, strict):
    client = Gateway(zc, strict.bucket.url, "--writable", env=strict.env).client()
    complete = upload(client, "f", dict.fromkeys(range(1, 35), b"part"))
    first = complete["MultipartUpload"]["Parts"][0]["ETag"].strip('"').partition("-")[0]
    strict.bucket.delete(next(key for key in strict.bucket.keys("") if first in key))
    with pytest.raises(ClientError, match="NoSuchUpload"):
        client.complete_multipart_upload(**complete)
    assert not strict.bucket.keys("f")
