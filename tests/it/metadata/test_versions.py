# SPDX-License-Identifier: Apache-2.0
"""Tests of --version-at, which shows a versioned bucket as it was at a given time."""

import os
import time
from typing import Any

import pytest
from servers import s3
from support.tiers import on
from support.versions import DAY, Versions, stamp
from support.zcache import Zcache

pytestmark = pytest.mark.in_default


@pytest.mark.parametrize("ttl", ["60", "minimal"])  # lookups use listings, or single requests
def test_each_key_has_its_version_of_the_time(zc: Zcache, ttl: str) -> None:
    with Versions() as store:
        for n in range(6):
            store.write("d/often", DAY + n * 3600, b"%d" % n)
        for key, *states in (("d/gone", b"here", None), ("d/late", None, b"new"), ("d/still", b"same"),
                             ("top", b"top")):
            for i, data in enumerate(states):
                store.write(key, DAY + 3600 + i * 7200, data)
        m = zc.mount("s3://bucket", "--version-at", stamp(DAY + 7200), "--metadata-ttl", ttl, server=store)
        assert m.read("d/often") == b"2"
        assert not os.path.exists(m.join("d/late"))
        assert m.read("d/gone") == b"here" and m.read("d/still") == b"same"
        assert sorted(os.listdir(m.join("d"))) == ["gone", "often", "still"]
        assert sorted(os.listdir(m.path)) == ["d", "top"]
        other = zc.mount("s3://bucket", "--version-at", stamp(DAY + 86400)[:10], server=store)
        assert sorted(os.listdir(other.join("d"))) == ["late", "often", "still"] and other.read("d/often") == b"5"


def test_a_snapshot_of_names_as_they_were(zc: Zcache, work: str) -> None:
    names, then = os.path.join(work, "names"), stamp(DAY + 7200)
    with Versions() as store:
        for n in range(6):
            store.write("d/often", DAY + n * 3600, b"%d" % n)
        zc.ok("snapshot", "save", names, zc.mount("s3://bucket", "--version-at", then, server=store))
        m = zc.mount("s3://bucket", "--version-at", then, "--snapshot", names, server=store)
        assert os.listdir(m.join("d")) == ["often"] and m.read("d/often") == b"2"
        with pytest.raises(AssertionError, match="is not of s3://bucket"):
            zc.mount("s3://bucket", "--version-at", stamp(DAY + 7201), "--snapshot", names, server=store)


def test_a_time_that_is_none(zc: Zcache) -> None:
    point, _ = zc.place()
    invalid = [([text], "such as 2026-12-24") for text in ("yesterday", "2926-12-24", "9999999999")]
    for options, words in [*invalid, (["2026-12-24", "--writable"], "leave --writable")]:
        zc.fails("mount", "--version-at", *options, "s3://bucket", point, status=2, words=words)


class Versitygw(s3.Versitygw):
    """versitygw with versioning enabled. It dates each noncurrent version with the time at which it was replaced, so
    only the newest versions can be tested on it."""

    def command(self, binary: str) -> tuple[list[str], dict[str, str]]:
        command, env = super().command(binary)
        kept = os.path.join(self.folder, "versions")
        os.makedirs(kept, exist_ok=True)
        return [*command[:-1], "--versioning-dir", kept, command[-1]], env


def test_the_newest_versions_of_a_real_bucket(zc: Zcache, work: str) -> None:
    with Versitygw(os.path.join(work, "server")) as server:
        client = server.client()
        client.create_bucket(Bucket="data")
        client.put_bucket_versioning(Bucket="data", VersioningConfiguration={"Status": "Enabled"})
        for key, body in ("d/changed", b"old"), ("d/changed", b"changed"), ("d/e f+%", b"odd"), ("top", b"top"):
            client.put_object(Bucket="data", Key=key, Body=body)
        m = zc.mount("s3://data", "--version-at", stamp(time.time() + 1), server=server)
        assert m.read("d/changed") == b"changed" and m.read("d/e f+%") == b"odd" and m.read("top") == b"top"
        assert sorted(os.listdir(m.join("d"))) == ["changed", "e f+%"]


@pytest.mark.parametrize("kind", [on("minio")])
def test_a_real_bucket_with_versions(zc: Zcache, stores: Any, new_bucket: Any, kind: str) -> None:
    server = stores.get(kind)
    bucket, client = new_bucket(server), server.client()
    client.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    for key in ("d/changed", "d/deleted", "top"):
        client.put_object(Bucket=bucket, Key=key, Body=b"old " + key.encode())
    time.sleep(1.1)  # version times have a resolution of one second
    then = stamp(time.time())
    time.sleep(1.1)
    client.put_object(Bucket=bucket, Key="d/changed", Body=b"new")
    client.delete_object(Bucket=bucket, Key="d/deleted")
    client.put_object(Bucket=bucket, Key="d/later", Body=b"new")
    for ttl in "60", "minimal":
        m = zc.mount(f"s3://{bucket}", "--version-at", then, "--metadata-ttl", ttl, server=server)
        assert m.read("d/changed") == b"old d/changed" and m.read("d/deleted") == b"old d/deleted"
        assert sorted(os.listdir(m.join("d"))) == ["changed", "deleted"] and m.read("top") == b"old top"
    assert zc.mount(f"s3://{bucket}", server=server).read("d/changed") == b"new"
