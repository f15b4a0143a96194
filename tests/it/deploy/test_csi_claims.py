# SPDX-License-Identifier: Apache-2.0
"""Tests of dynamic volumes with the real controller and driver."""

import subprocess

import pytest
from servers import s3
from support.grpc_client import CallError
from support.kubelet import K8S, Controller, Node, field
from support.recipes import objects

KEYS = {"AWS_ACCESS_KEY_ID": s3.ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": s3.SECRET_KEY}
NAMESPACE, CLAIM, VOLUME = "${pvc.metadata.namespace}", "${pvc.metadata.name}", "${pv.metadata.name}"
SOURCE = {"source": "s3://bucket/claims"}
pytestmark = pytest.mark.sanitized


@pytest.fixture
def server(stores):
    return stores.get("versitygw")


@pytest.fixture
def node(zc, server):
    with Node(zc, server.url) as started:
        yield started


@pytest.fixture
def controller(node):
    with Controller(node.zc, node.dir + "/controller.sock") as started:
        yield started


@pytest.mark.in_gate
def test_claims_get_separate_prefixes_that_outlive_them(node, controller, server, new_bucket):
    bucket = new_bucket(server)
    parameters = {"source": f"s3://{bucket}/claims", "endpoint-url": server.url, "subDir": f"{NAMESPACE}/{CLAIM}",
                  "writable": "true", "onDelete": "retain"}

    def run(namespace, claim, script):
        size, handle, attributes = created = controller.create(parameters, namespace, claim)
        assert size == 1 << 30 and controller.create(parameters, namespace, claim) == created
        attributes["storage.kubernetes.io/csiProvisionerIdentity"] = "1-zcache.csi"
        volume = node.publish(node.volume(attributes, KEYS, namespace=namespace, claim=handle, group="1000"))
        output = subprocess.check_output(["sh", "-ec", script], cwd=volume.target, user=1000, group=1000, text=True)
        node.unpublish(volume)
        controller.delete(handle)
        return output

    claims = [("a-b", "c"), ("a", "b-c"), ("a", "c")]
    for namespace, claim in claims:
        # The fsGroup owns the root, so a pod whose user has the same number can set its times.
        assert run(namespace, claim, f"ls; printf {namespace}.{claim} >file; touch -d 2001-01-01 .") == ""
    assert objects(server, bucket) == {f"claims/{n}/{c}/file": f"{n}.{c}".encode() for n, c in claims}
    assert run("a", "c", "cat file") == "a.c"


def test_sub_dir_is_expanded(controller):
    for parameters, source in [({}, "s3://bucket/claims/pvc-ml-runs"),
                               ({"subDir": f"x/{VOLUME}/{CLAIM}"}, "s3://bucket/claims/x/pvc-ml-runs/runs"),
                               ({"subDir": f"{NAMESPACE}/{CLAIM}", "source": "gs://bucket/"}, "gs://bucket/ml/runs"),
                               ({"subDir": NAMESPACE, "shared": "true"}, "s3://bucket/claims/ml"),
                               ({"subDir": CLAIM, "shared": "true"}, "s3://bucket/claims/runs"),
                               ({"subDir": ".", "shared": "true"}, "s3://bucket/claims"),
                               ({"subDir": ".", "shared": "true", "source": "hdfs://nn/data"}, "hdfs://nn/data")]:
        assert controller.create({**SOURCE, **parameters})[2] == {"source": source, K8S + "pvc/name": "runs"}


def test_valid_parameters_pass(controller):
    whole = {"subDir": ".", "shared": "true"}
    for parameters in ({"frozen": "true"}, {"writable": "true", "write-back": "true", "defer-renames": "true"},
                       {"writable": "true", "global-locks": "true", "sse": "aws:kms", "sse-kms-key-id": "key"},
                       {"source": "az://container", "azure-account": "account", "writable": "true"},
                       {"source": "https://storage.googleapis.com/bucket"},
                       {"source": "hf://org/model", "hub-cache": "true", **whole},
                       {"source": "hdfs://nn/data", "hdfs-principal": "me@REALM", "writable": "true", **whole}):
        assert controller.create({**SOURCE, **parameters})[2].keys() >= parameters.keys() - whole.keys()


def test_a_mistake_fails_the_claim_with_its_reason(controller):
    bad_directories = [f"{NAMESPACE}-{CLAIM}", f"{NAMESPACE}/..", f"/{NAMESPACE}", f"{NAMESPACE}//a", "", "a b",
                       f"{NAMESPACE}/${{pvc.annotations.team}}", f"{NAMESPACE}/a?b"]
    cases = [*(({"subDir": text}, {}, "not allowed in subDir") for text in bad_directories),
             ({"subDir": f"{NAMESPACE}/{CLAIM}"}, {"claim": ".."}, "not allowed in subDir"),
             ({"subDir": NAMESPACE}, {"namespace": ""}, "--extra-create-metadata"),
             *(({"subDir": text}, {}, 'shared: "true"') for text in (CLAIM, NAMESPACE, f"{NAMESPACE}/a", ".", "all")),
             ({"source": "https://storage.googleapis.com/bucket/a#b"}, {}, "hides subDir"),
             ({"source": "https://storage.googleapis.com/bucket/a?b"}, {}, "has a query"),
             ({"writable": "true", "frozen": "true"}, {}, "exclude each other"),
             ({"writable": "true", "version-at": "2024-01-01"}, {}, "read-only"),
             ({"version-at": "x"}, {}, "is not a time"),
             *(({name: "true"}, {}, "without --writable") for name in ("write-back", "sse", "storage-class")),
             *(({"endpoint-url": url}, {}, "does not begin with") for url in ("nonsense", "ftp://x")),
             ({"source": "gs://bucket", "role-arn": "arn"}, {}, "only to s3://"),
             ({"shared": "yes"}, {}, "shared must be"),
             ({"onDelete": "delete"}, {}, "never deletes"),
             ({"source": f"s3://bucket/{NAMESPACE}"}, {}, "only subDir can"),
             ({"source": "hdfs://nn/data"}, {}, "own directories in hdfs://"),
             ({"source": "file:///etc"}, {}, "must begin with"),
             ({"source": "s3://"}, {}, "bucket"),
             ({"subdir": "a"}, {}, "'subdir' is not allowed"),
             ({"control": "true"}, {}, "control volume"),
             ({"writable": "yes"}, {}, '"true" or "false"'),
             ({"metadata-ttl": "soon"}, {}, "metadata-ttl"),
             ({"hdfs-user": "me"}, {}, "hdfs-user"),
             ({"node-credentials": "true", "no-sign-request": "true"}, {}, "only one of"),
             ({}, {"capability": field(1, b"")}, "volumeMode: Filesystem"),
             ({}, {"capability": field(2, field(2, "ro"))}, "mountOptions"),
             ({}, {"more": field(6, field(1, field(1, "snapshot")))}, "snapshots and clones"),
             ({}, {"more": field(8, {"iops": "1"})}, "VolumeAttributesClass")]
    for parameters, kw, reason in cases:
        with pytest.raises(CallError) as e:
            controller.create({**SOURCE, **parameters}, **kw)
        status, message = e.value.args
        assert status == "INVALID_ARGUMENT" and reason in message, (parameters, kw)


def test_the_controller_takes_no_options_of_a_node(zc):
    for more in ["/mnt"], ["--state-dir", "/run/x"]:
        zc.fails("csi", "--controller", zc.work + "/socket", *more, status=2, words="no mount point")
