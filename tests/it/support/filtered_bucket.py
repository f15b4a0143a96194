# SPDX-License-Identifier: Apache-2.0
"""A bucket of a real S3 server, whose requests a test can reject or hold."""

from servers.filterproxy import Rejection

DENIED, BUSY = Rejection(403, "AccessDenied"), Rejection(503, "SlowDown")


class Bucket:
    """A bucket behind a proxy that can reject requests."""

    def __init__(self, zc, server, name, proxy):
        self.zc, self.client, self.name, self.proxy = zc, server.client(), name, proxy

    def mount(self, *options, **settings):
        return self.zc.mount(f"s3://{self.name}", "--writable", *options, server=self.proxy, **settings)

    def put(self, key, data, **properties):
        self.client.put_object(Bucket=self.name, Key=key, Body=data, **properties)

    def get(self, key):
        try:
            return self.client.get_object(Bucket=self.name, Key=key)["Body"].read()
        except self.client.exceptions.NoSuchKey:
            return None

    def reject(self, operation, rejection=BUSY):
        self.proxy.filter = lambda request: rejection if request.operation == operation else None
