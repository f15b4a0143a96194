# SPDX-License-Identifier: Apache-2.0
"""The hint for a user who gives a command a URL in place of a path."""

from typing import Any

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
