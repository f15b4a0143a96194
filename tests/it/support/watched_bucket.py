# SPDX-License-Identifier: Apache-2.0
"""A bucket in a real server that a test changes directly, and whose requests from mounts it can see and deny."""

from collections.abc import Callable, Iterator
from typing import Any

import pytest
from servers.filterproxy import FilterProxy, Rejection, Request


class WatchedBucket:
    """Mount it with `zc.mount(bucket.url, server=bucket)`."""

    def __init__(self, proxy: FilterProxy, name: str) -> None:
        self.name, self.url, self.env, self.client = name, f"s3://{name}", proxy.env, proxy.upstream.client()
        self.requests: list[tuple[str, str]] = []  # the operation, and the key or the prefix of a listing
        self.filter: Callable[[Request], Rejection | None] = lambda _: None
        proxy.filter = self._record

    def _record(self, request: Request) -> Rejection | None:
        self.requests.append((request.operation, request.key or request.query.get("prefix", "")))
        return self.filter(request)

    def write(self, files: dict[str, Any]) -> None:
        """A value is the bytes of a file, the text of a symbolic link, or None to delete the key."""
        for key, value in files.items():
            if value is None:
                self.client.delete_object(Bucket=self.name, Key=key)
            else:
                self.client.put_object(Bucket=self.name, Key=key + ".rclonelink" * isinstance(value, str), Body=value)

    def take(self, operation: str = "GetObject") -> list[str]:
        """Returns the sorted keys of one operation's requests, and forgets all requests."""
        requests, self.requests = self.requests, []
        return sorted(key for name, key in requests if name == operation)


@pytest.fixture(name="bucket")
def watched_bucket(stores: Any, new_bucket: Callable[..., str]) -> Iterator[WatchedBucket]:
    server = stores.get("versitygw")
    with FilterProxy(server) as proxy:
        yield WatchedBucket(proxy, new_bucket(server))
