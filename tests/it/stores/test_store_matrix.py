# SPDX-License-Identifier: Apache-2.0
"""`zcache doctor --thorough` and the same operations through real mounts, on every real server.

The table of tested servers in docs/reference/store-differences.md states these results."""

import os

import pytest
from servers.s3 import Server
from support.doctor import WRITABLE, thorough
from support.mounted_checks import MountedChecks
from support.race_checks import drop_kept
from support.tiers import on

pytestmark = [pytest.mark.full, pytest.mark.timeout(1500)]

RACES = {"lock race", "log race"}
WITHOUT_SYSTEM_CALLS = {"sample", "latency", "throughput", "clean-up"}
# The checks that do not pass.
PROBLEMS = {
    "versitygw": set(),
    "versitygw-versioned": {"old directory", "reused name"},
    "minio": set(),
    "minio-versioned": {"old directory"},
    "ceph": set(),
    "ceph-versioned": RACES,
    "seaweedfs": {"rare names"},
    "garage": RACES,
    "rclone": RACES,
    "s3proxy": {"log race"},
}


def assert_mounts_agree(zc, report, source, env, large_size=17 << 20):
    """A race that the command reports need not occur in a test. Every other result must be the same."""
    writers = [zc.mount(source, "--writable", env=env) for _ in range(2)]
    reader = zc.mount(source, "--metadata-ttl", "minimal", env=env)
    checks = MountedChecks(*writers, reader, large_size)
    failures = {}
    for name in report.checks:
        if name not in WITHOUT_SYSTEM_CALLS | report.untested and (failure := checks.failure(name)):
            failures[name] = failure
            drop_kept(zc, writers[0])  # an unsent file would hold up later deletions
    print("through mounts:", failures)
    for mount in writers:
        drop_kept(zc, mount)
    assert report.problems - RACES <= set(failures) <= report.problems


def new_versioned_bucket(server, new_bucket):
    bucket = new_bucket(server)
    server.client().put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    return bucket


@pytest.mark.parametrize("setup", [on(setup.partition("-")[0], value=setup) for setup in PROBLEMS])
def test_the_command_and_mounts_agree_on_an_s3_server(zc, stores, new_bucket, setup):
    kind, _, versioned = setup.partition("-")
    server = stores.get(setup if kind == "versitygw" else kind)
    client = server.client()
    bucket = new_versioned_bucket(server, new_bucket) if versioned else new_bucket(server)
    client.put_object(Bucket=bucket, Key="team/data", Body=b"data")
    report = thorough(zc, f"s3://{bucket}/team", *WRITABLE, env=server.env())
    left = client.list_object_versions(Bucket=bucket) if versioned else client.list_objects_v2(Bucket=bucket)
    assert_mounts_agree(zc, report, f"s3://{bucket}/team", server.env())
    assert report.problems == PROBLEMS[setup] and not report.untested
    assert [o["Key"] for part in ("Contents", "Versions", "DeleteMarkers") for o in left.get(part, [])] == ["team/data"]


def test_the_command_and_mounts_agree_in_hdfs(zc, hdfs_cluster):
    hdfs_cluster.mkdir("/thorough")
    source, env = hdfs_cluster.url + "/thorough", hdfs_cluster.env()
    report = thorough(zc, source, *WRITABLE, env=env)
    assert not hdfs_cluster.must("GET", "/thorough", "LISTSTATUS")["FileStatuses"]["FileStatus"]
    assert_mounts_agree(zc, report, source, env, large_size=65 << 20)
    assert report.problems == {"log race"} and not report.untested
    hdfs_cluster.delete("/thorough")


def test_the_command_and_mounts_agree_on_a_directory(zc, work):
    os.mkdir(f"{work}/source")
    report = thorough(zc, f"file://{work}/source", *WRITABLE)
    assert_mounts_agree(zc, report, f"file://{work}/source", {})
    assert not report.problems and not report.untested


def test_seaweedfs_without_the_required_setting_fails(zc, stores):
    server = stores.get("seaweedfs")
    Server.client(server).create_bucket(Bucket="cleans-up")
    report = thorough(zc, "s3://cleans-up", *WRITABLE, env=server.env())
    assert report.status == 1 and "reused name" in report.problems


def test_versions_under_object_lock_are_named_and_stay_hidden(zc, stores):
    server = stores.get("minio")
    client = server.client()
    client.create_bucket(Bucket="retained", ObjectLockEnabledForBucket=True)
    client.put_object_lock_configuration(Bucket="retained", ObjectLockConfiguration={
        "ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": 1}}})
    report = thorough(zc, "s3://retained", *WRITABLE, env=server.env())
    versions = client.list_object_versions(Bucket="retained")["Versions"]
    directory, = {version["Key"].partition("/")[0] for version in versions}
    # rmdir fails in such a bucket, so directory markers remain.
    assert report.problems == {"clean-up", "empty directory", "old directory", "reused name"}
    assert report.checks["clean-up"]["result"] == "warning"
    assert f"s3://retained/{directory}: {len(versions)} old versions" in report.checks["clean-up"]["text"]
    assert all(o["Key"].endswith("/") for o in client.list_objects_v2(Bucket="retained").get("Contents", []))
