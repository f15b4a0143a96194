# SPDX-License-Identifier: Apache-2.0
"""Tests of the S3 backend's write operations on real servers, driven by tests/helpers/store_write.c and verified with
boto3."""

import os
import subprocess

import pytest
from servers.s3_servers import S3_SERVERS
from support.data import MIB, make_bytes
from support.tiers import on


@pytest.fixture(ids="-".join, params=[on(kind, *[pytest.mark.full] * (kind == "ceph"), value=(kind, scheme))
                                      for kind in S3_SERVERS for scheme in ("http", "https")])
def any_server(request, stores):
    """Every real S3 server in turn, with and without TLS."""
    kind, scheme = request.param
    return stores.get(kind, tls=scheme == "https")


@pytest.fixture
def change(zc, any_server, new_bucket):
    """Provides change(COMMAND, PATH, ...), which runs store_write on a new bucket and returns the words of its output.
    Its attributes `client`, `bucket`, `keys` and `read` inspect the bucket."""
    program = os.path.join(os.path.dirname(os.path.abspath(zc.binary)), "tests", "helpers", "store_write")
    bucket = new_bucket(any_server)

    def run(*words):
        p = subprocess.run([program, bucket, *words], env={**os.environ, **any_server.env()}, check=True,
                           capture_output=True, text=True, timeout=60)
        return p.stdout.split()

    def keys():
        return [o["Key"] for o in run.client.list_objects_v2(Bucket=bucket).get("Contents", [])]

    run.client, run.bucket, run.keys = any_server.client(), bucket, keys
    run.read = lambda key: run.client.get_object(Bucket=bucket, Key=key)["Body"].read()
    return run


def file_of(work, size):
    path = os.path.join(work, f"file-{size}")
    data = make_bytes(size, path)
    with open(path, "wb") as f:
        f.write(data)
    return path, data


def test_a_put_stores_its_bytes_unless_its_precondition_fails(change, work):
    for size in 0, 1, 100_000, 9 * MIB + 1:
        path, data = file_of(work, size)
        done = change("put", "d/a b+c%20ü", path)
        assert done[:2] == ["0", str(size)]
        assert change.read("d/a b+c%20ü") == data
        assert change("stat", "d/a b+c%20ü")[:3] == done[:3]
    assert change("put", "d/a b+c%20ü", path, "new")[0] == "EEXIST"
    assert change("put", "new", path, "new")[0] == "0"
    assert change("put", "new", path, 'e"other"')[0] == "ESTALE"
    assert change("put", "new", path, done[2])[0] == "0"


def test_a_multipart_upload_stores_its_bytes_and_leaves_no_parts(change, work):
    path, data = file_of(work, 23 * MIB + 5)
    done = change("parts", "big", path, "5", "3")
    assert done[:2] == ["0", str(len(data))]
    assert change.read("big") == data
    assert change("stat", "big")[:3] == done[:3]
    assert not change.client.list_multipart_uploads(Bucket=change.bucket).get("Uploads")
    assert change("rename", "big", "other")[:2] == ["0", str(len(data))]
    assert change.read("other") == data


def test_directories_and_files_are_created_renamed_and_removed(change, work):
    path, data = file_of(work, 1000)
    assert change("mkdir", "d")[0] == "0"
    assert change("mkdir", "d/e")[0] == "0"
    assert change("put", "d/e/f", path)[0] == "0"
    assert change("put", "d/g", path)[0] == "0"
    assert change("rmdir", "d")[0] == "EEXIST"
    renamed = change("rename", "d/g", "d/ü +%")
    assert renamed[:2] == change("stat", "d/ü +%")[:2]
    assert change("rename", "d/g", "h")[0] == "ENOENT"
    assert change("move", "d", "new")[0] == "0"
    assert sorted(change.keys()) == ["new/", "new/e/", "new/e/f", "new/ü +%"]
    assert change.read("new/ü +%") == data
    assert change("move", "new", "new2")[0] == "0"
    assert change("remove", "new2/e/f")[0] == "0"
    assert change("remove", "new2/e/f")[0] == "0"
    assert change("remove", "new2/ü +%")[0] == "0"
    assert change("rmdir", "new2/e")[0] == "0"
    assert change("rmdir", "new2")[0] == "0"
    assert change.keys() == []
