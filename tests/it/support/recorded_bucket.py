# SPDX-License-Identifier: Apache-2.0
"""A bucket behind a proxy that records the forwarded requests and stored files, and rejects uploads of chosen keys."""

import json
import os

import pytest
from servers.filterproxy import FilterProxy, Rejection

DENIED, BUSY = Rejection(403, "AccessDenied"), Rejection(503, "SlowDown")
DEFERRED = "--write-back", "--defer-renames"
FALSE_MD5 = "ASNFZ4mrze8BI0VniavN7w=="  # of the PUTs that only test the store's conditions, and that it rejects


class RecordedBucket:
    def __init__(self, zc, server, name, proxy):
        self.zc, self.client, self.name, self.proxy = zc, server.client(), name, proxy
        self.rejections = {}  # by key
        self.requests = []  # (operation, key)
        self.stored = []  # (key, size) of each file that a PutObject has stored
        proxy.filter, proxy.on_response = self.filter, self.record_response

    def filter(self, request):
        rejection = self.rejections.get(request.key) if request.command in ("PUT", "POST") else None
        if not rejection:
            operation = "dry run" if request.headers["Content-MD5"] == FALSE_MD5 else request.operation
            self.requests.append((operation, request.key))
        return rejection

    def record_response(self, request, status):
        if status == 200 and request.operation == "PutObject" and not request.key.endswith("/"):
            self.stored.append((request.key, int(request.headers["Content-Length"])))

    def stored_keys(self):
        """Unlike keys_of, omits the uploads whose write condition has failed. Their number depends on timing, because a
        HEAD prevents them only until the store has enforced a condition."""
        return [key for key, _ in self.stored]

    def mount(self, *options, **settings):
        return self.zc.mount(f"s3://{self.name}", "--writable", *options, server=self.proxy, **settings)

    def keys_of(self, *operations):
        """The files that got one of these operations, in order."""
        return [key for operation, key in self.requests if operation in operations and not key.endswith("/")]

    def put(self, key, data, **properties):
        self.client.put_object(Bucket=self.name, Key=key, Body=data, **properties)

    def metadata(self, key):
        return self.client.head_object(Bucket=self.name, Key=key)["Metadata"]

    def contents(self):
        keys = [entry["Key"] for entry in self.client.list_objects_v2(Bucket=self.name).get("Contents", [])]
        return {key: self.client.get_object(Bucket=self.name, Key=key)["Body"].read()
                for key in keys if not key.endswith("/")}


@pytest.fixture(name="bucket")
def recorded_bucket(zc, server, new_bucket):
    with FilterProxy(server) as proxy:
        yield RecordedBucket(zc, server, new_bucket(server), proxy)
        zc.finish()  # the last uploads need the proxy


def save_in_place(path, data):
    os.makedirs(os.path.dirname(path), exist_ok=True)
    with open(path, "wb") as file:
        file.write(data)


def save_by_rename(path, data):
    save_in_place(path + ".tmp", data)
    os.rename(path + ".tmp", path)


def staged_files(mount):
    return {file["path"]: file for file in json.loads(mount.zc.ok("staged", "list", "--json", mount).stdout)["files"]}
