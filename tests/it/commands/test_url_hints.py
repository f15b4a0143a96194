# SPDX-License-Identifier: Apache-2.0
"""The hint for a user who gives a command a URL in place of a path."""

from typing import Any

import pytest
from support.watched_bucket import WatchedBucket, watched_bucket  # noqa: F401
from support.zcache import Zcache


def test_one_bucket_name_at_two_endpoints(zc: Zcache, bucket: WatchedBucket, stores: Any) -> None:
    hints = {}
    for server, options in (bucket, []), (stores.get("versitygw"), ["--cache-scope", "a"]):
        endpoint = server.env()["AWS_ENDPOINT_URL"]
        hints[endpoint] = f"{zc.mount(bucket.url, *options, server=server)}/dir (endpoint: {endpoint})"
    for selected in "", *hints, "http://127.0.0.1:1":
        message = zc.fails("warm", f"{bucket.url}/dir", env={"AWS_ENDPOINT_URL": selected}).stderr
        assert [hint in message for hint in hints.values()] == [selected in ("", endpoint) for endpoint in hints]


@pytest.mark.parametrize("start", ["mount", "serve"])
def test_the_hint_names_a_path_in_one_of_several_sources(zc: Zcache, bucket: WatchedBucket, start: str) -> None:
    bucket.write({"train/a/file": b"x", "train-2/file": b"y", "out/file": b"z"})
    m = getattr(zc, start)([f"/in/data={bucket.url}/train/", f"/out={bucket.url}/out"], server=bucket)
    zc.ok("source", "add", m.path, f"/late={bucket.url}/train-2", env=bucket.env())
    paths = {"train": "in/data", "train/": "in/data", "train/a": "in/data/a", "out/file": "out/file", "train-2": "late"}
    for key, path in paths.items():
        hint = zc.fails("warm", f"{bucket.url}/{key}").stderr.partition(" is expected: ")[2]
        assert hint == f"{m.path}/{path} (endpoint: {bucket.env()['AWS_ENDPOINT_URL']})\n"
        zc.ok("warm", hint.partition(" (endpoint")[0])
    assert m.status()["cache"]["complete"] == 3
    zc.fails("warm", f"{bucket.url}/trai", words="'zcache status' lists the mounts")
