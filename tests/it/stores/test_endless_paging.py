# SPDX-License-Identifier: Apache-2.0
"""A listing whose pages do not advance ends with an error. HDFS pages by name, which its unit tests cover."""

import errno
import itertools
import json
import os

import pytest
from servers.clouds import Listener
from servers.foreign import JSON, Foreign
from servers.oddstore import OddStore

REQUESTS_MAX = 300  # then the listing ends, so that a daemon without the check fails the test instead of hanging
# The number of a page -> its names, and the number of the next page.
LOOPS = {
    "same page": lambda n: (["a", "b"], 1),
    "three pages": lambda n: ([f"a{n}", f"b{n}"], n % 3 + 1),
    "late loop": lambda n: ([f"{n:02}"], n + 1 if n < 20 else 17),
    "new tokens": lambda n: (["a", "b"], n + 1),
    "empty pages": lambda n: ([], n % 2 + 1),
}


def pager(loop):
    requests = itertools.count()

    def page(token):
        names, following = LOOPS[loop](int(token or 0))
        return names, str(following) if next(requests) < REQUESTS_MAX else ""

    return page


def s3_page(query, page):
    names, token = page(query.get("continuation-token"))
    keys = "".join(f"<Contents><Key>{query['prefix']}{name}</Key><LastModified>2024-02-19T10:57:45.000Z</LastModified>"
                   '<ETag>"1"</ETag><Size>0</Size></Contents>' for name in names)
    return (f"<ListBucketResult><IsTruncated>{json.dumps(bool(token))}</IsTruncated>"
            f"<NextContinuationToken>{token}</NextContinuationToken>{keys}</ListBucketResult>")


def google_page(query, page):
    names, token = page(query.get("pageToken"))
    return json.dumps({"kind": "storage#objects", "prefixes": [f"{query['prefix']}{name}/" for name in names],
                       "nextPageToken": token})


def azure_page(query, page):
    names, token = page(query.get("marker"))
    blobs = "".join(f"<BlobPrefix><Name>{query['prefix']}{name}/</Name></BlobPrefix>" for name in names)
    return f"<EnumerationResults><Blobs>{blobs}</Blobs><NextMarker>{token}</NextMarker></EnumerationResults>"


@pytest.mark.usefixtures("idle_clock")
@pytest.mark.parametrize("scheme, option, encode", [
    ("s3", "--endpoint-url", s3_page), ("gs", "--gcs-endpoint", google_page), ("az", "--azure-endpoint", azure_page)])
def test_readdir_fails_in_each_kind_of_loop(zc, scheme, option, encode):
    pagers = {f"{i}/": pager(loop) for i, loop in enumerate(LOOPS)}

    def respond(request):
        page = pagers.get(request.query.get("prefix"))
        body = encode(request.query, page) if page else '{"kind": "storage#storageLayout"}'
        return 200, {"x-ms-request-id": "1"}, body.encode()

    with Listener(respond) as store:
        m = zc.mount([f"/{i}={scheme}://bucket/{i}" for i in range(len(LOOPS))], option, store.url,
                     "--no-sign-request", "--read-timeout", "1s")
        for i in range(len(LOOPS)):
            with pytest.raises(OSError, match=os.strerror(errno.EIO)):
                os.listdir(m.join(str(i)))
    assert "keeps returning the same pages" in zc.log_tail()


@pytest.mark.parametrize("loop", ["three pages", "empty pages"])
def test_the_rename_of_a_directory_fails_in_a_loop(zc, loop):
    page = pager(loop)

    class Looping(OddStore):
        def listing(self, query):
            loops = query.get("prefix") == "old/" and "delimiter" not in query
            return s3_page(query, page).encode() if loops else super().listing(query)

    with Looping({"old/a": b""}) as store:
        m = zc.mount("s3://bucket", "--writable", server=store)
        with pytest.raises(OSError, match=os.strerror(errno.EIO)):
            os.rename(m.join("old"), m.join("new"))
        assert len(store.requests) < REQUESTS_MAX and list(store.objects) == ["old/a"]


@pytest.mark.parametrize("loop", LOOPS)
def test_a_mount_of_the_hub_fails_in_a_loop(zc, hub, loop):
    page = pager(loop)

    def respond(request):
        names, token = page(request.query.get("cursor"))
        link = (("Link", f'</?cursor={token}>; rel="next"'),) if token else ()
        return Foreign(200, "", JSON + link, json.dumps([{"type": "directory", "path": n} for n in names]).encode())

    hub.commit("org/model", {})
    hub.filter = lambda request: request.page is not None and respond(request)
    point, cache = zc.place()
    zc.fails("mount", "--cache-dir", cache, "hf://org/model", point, env=hub.env(), words="do not advance")
