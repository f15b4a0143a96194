# SPDX-License-Identifier: Apache-2.0
# ruff: noqa: F811 (parameters name imported fixtures)
"""The volumes that the CSI driver and the controller of a release have made, through an upgrade and a rollback."""

import json
import os
import shutil

import pytest
from servers import s3
from support.kubelet import Controller, Node
from support.pods import Container
from support.paths import VERSION
from support.recipes import objects
from support.releases import PREVIOUS, release_binary, release_version
from support.upgrade import upgrade
from support.users import open_place  # noqa: F401
from support.zcache import wait_for

pytestmark = pytest.mark.nightly

KEYS = {"AWS_ACCESS_KEY_ID": s3.ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": s3.SECRET_KEY}


def install(zc, binary):
    """Replaces the executable of an open_place, which the driver, the daemon and the pods' commands run."""
    os.replace(shutil.copy(binary, zc.binary + ".new"), zc.binary)


@pytest.mark.parametrize("last", ["this build", "release"])
def test_a_pod_keeps_its_claim_and_its_control_volume(zc, open_place, stores, new_bucket, last):
    """The pod runs throughout, and keeps the release's command, as its image would."""
    server = stores.get("versitygw")
    bucket = new_bucket(server)
    parameters = {"source": f"s3://{bucket}", "endpoint-url": server.url, "subDir": "${pvc.metadata.name}",
                  "shared": "true", "writable": "true"}
    old, new = (release_binary(PREVIOUS), release_version(PREVIOUS)), (zc.binary, VERSION)
    builds = [new] if last == "this build" else [new, old]
    old_command = shutil.copy(old[0], open_place.work + "/old")
    install(open_place, old[0])
    with Node(open_place, server.url) as node:
        with Controller(open_place, node.dir + "/old.sock") as controller:
            _, handle, attributes = created = controller.create(parameters)
        control = node.publish(node.volume({"control": "true"}, {}, pod="train"))
        volume = node.publish(node.volume(attributes, KEYS, claim=handle, pod="train"))
        volume.write("first", b"first")
        pod = Container(node, control, data=volume.target)
        try:
            for binary, version in builds:
                node.kill()
                install(open_place, binary)
                upgrade(node.daemon, env=node.env)
                node.start()
                for command in old_command, "zcache":
                    [status] = json.loads(pod.run(command, "status", "--json"))
                    assert (status["mountpoint"], status["version"]) == ("/mnt/data", version)
                    assert "1 file" in pod.run(command, "warm", "/mnt/data/first")
                assert "1 pod: train" in open_place.ok("status", node.point).stdout
                assert pod.run("cat", "/mnt/data/first") == "first"
                volume.write(version, b"saved")
                node.publish(control)  # the kubelet repeats its calls
                node.publish(volume)
                assert len(node.sources()) == 1
        finally:
            pod.stop()
        with Controller(open_place, node.dir + "/last.sock") as controller:
            assert controller.create(parameters) == created
            node.unpublish(volume)
            node.unpublish(control)
            controller.delete(handle)
        wait_for(node.is_clean, message="the state of the release's volumes stays")
    assert objects(server, bucket) == {"runs/first": b"first", **{f"runs/{version}": b"saved" for _, version in builds}}
