# SPDX-License-Identifier: Apache-2.0
"""A proxy in front of versitygw that obstructs the predecessor's uploads, and records each state of each bucket.

Unlike servers/filterproxy.py it forwards requests unparsed, because the matrix makes some hundred thousand."""

import asyncio
import collections
import contextlib
import hashlib
import os
import re
import urllib.parse

from .trees import DIRECTORY, matches, read_tree, write_tree

LINK = ".rclonelink"
# The nodes share the endpoint, so the first one identifies itself with a header that the server ignores.
FIRST_NODE_OPTION, FIRST_NODE_HEADER = "--requester-pays", b"x-amz-request-payer"
# kind of store -> its response to an obstructed request
REFUSALS = {"failing": (503, b"SlowDown"), "denied": (403, b"AccessDenied"),
            "quota": (400, b"XMinioAdminBucketQuotaExceeded")}


def _refusal(method, status, code):
    body = b"<Error><Code>%s</Code><Message>rejected</Message></Error>" % code
    # Without a request ID, zcache takes a response without a body for that of a proxy, and retries.
    head = b"HTTP/1.1 %d Rejected\r\nx-amz-request-id: 1\r\nContent-Length: %d\r\n\r\n" % (status, len(body))
    return head if method == "HEAD" else head + body


class Bucket:
    """The bucket of one case. Its fault begins when the first node sends data for one of the `slow` keys.

    Until `repaired` is set, a slow store holds such requests, and a failing store rejects all writes of that node.
    The other kinds of REFUSALS reject only those requests."""

    def __init__(self, root, tree, kind, slow, versioned=False):
        self.root, self.kind, self.slow, self.versioned = root, kind, slow, versioned
        self.requests = collections.Counter()  # of GET, HEAD and write, except for the `slow` keys
        self.obstructed, self.repaired, self.lock = asyncio.Event(), asyncio.Event(), asyncio.Lock()
        self.states, self.trace = [tree], []
        self.first_obstructed = b""  # the body of that request
        objects = dict((path + LINK, data.encode()) if isinstance(data, str) else (path, data)
                       for path, data in tree.items())
        root.mkdir()
        write_tree(root, objects)
        for key, data in objects.items():
            os.setxattr(root / key, "user.etag", b'"%s"' % hashlib.md5(data or b"").hexdigest().encode())
            os.utime(root / key, (1e9, 1e9))

    def obstructs(self, key, body, copies):
        if self.kind == "fast" or self.repaired.is_set():
            return False
        if (body or copies) and matches(key, self.slow):
            if not self.obstructed.is_set():
                self.first_obstructed = body
            self.obstructed.set()
            return True
        return self.kind == "failing" and self.obstructed.is_set()

    def rejection(self, method, key, body):
        """Returns the kind of REFUSALS with which a subclass rejects a request of any node, or None."""
        return None

    def _is_object(self, key):
        if key.startswith(".sgwtmp"):
            return False
        return not self.versioned or "user.delete-marker" not in os.listxattr(self.root / key)

    def record(self):
        state = {key.removesuffix(LINK): data.decode() if key.endswith(LINK) and data != DIRECTORY else data
                 for key, data in read_tree(self.root).items() if self._is_object(key)}
        if state != self.states[-1]:
            self.states.append(state)


async def _read_body(reader, head):
    length = re.search(rb"(?i)\ncontent-length: *(\d+)", head)
    return await reader.readexactly(int(length[1])) if length else b""


class Proxy:
    def __init__(self, server, clock):
        self.server, self.clock, self.buckets = server, clock, {}

    async def serve(self, reader, writer):
        """Serves one connection."""
        upstream = await asyncio.open_connection("127.0.0.1", self.server.port)
        with contextlib.closing(writer), contextlib.closing(upstream[1]):
            with contextlib.suppress(asyncio.IncompleteReadError, ConnectionError):
                while True:
                    writer.write(await self._answer(reader, *upstream))

    async def _answer(self, client, from_server, to_server):
        head = await client.readuntil(b"\r\n\r\n")
        body = await _read_body(client, head)
        method, target, _ = head.decode().split(" ", 2)
        name, _, key = urllib.parse.unquote(target.partition("?")[0])[1:].partition("/")
        bucket, writes = self.buckets[name], method not in ("GET", "HEAD")
        first, copies = FIRST_NODE_HEADER in head, b"x-amz-copy-source" in head
        request = f"node {1 if first else 2}: {'COPY to' if copies else method} {key} ({len(body)} bytes)"
        if key and not matches(key, bucket.slow):  # the number of listings varies between runs of one build
            bucket.requests["write" if writes else method] += 1
        if kind := bucket.rejection(method, key, body):
            if (line := f"{request} is rejected ({kind})") not in bucket.trace[-1:]:
                bucket.trace.append(line)
            return _refusal(method, *REFUSALS[kind])
        if writes and first and bucket.obstructs(key, body, copies):
            if (line := f"{request} is obstructed") not in bucket.trace:
                bucket.trace.append(line)
            if bucket.kind in REFUSALS:
                return _refusal(method, *REFUSALS[bucket.kind])
            await bucket.repaired.wait()
            if client.at_eof() and not copies:  # an upload ends with its connection, but a copy does not
                raise ConnectionAbortedError
        async with bucket.lock:
            with self.clock.request():
                to_server.write(head + body)
                response = await from_server.readuntil(b"\r\n\r\n")
                if method != "HEAD":
                    response += await _read_body(from_server, response)
            if writes:
                bucket.record()
                bucket.trace.append(f"{request}: {response[9:12].decode()}, state {len(bucket.states) - 1}")
        return response
