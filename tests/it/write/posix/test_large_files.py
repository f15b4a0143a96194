# SPDX-License-Identifier: Apache-2.0
"""Tests of writing large files: files that exceed the cache size, and small changes to large existing files."""

import errno
import os

import pytest
from support.data import MIB, make_bytes
from support.fragments import drop_fragments
from support.sources import ON_CLOUDS, Source

KINDS = ["versitygw", "file", *ON_CLOUDS]


@pytest.fixture(scope="module", params=KINDS)
def source(request, base):
    made = Source(request.param, os.path.join(base, "large-" + request.param), None)
    yield made
    made.stop()


@pytest.fixture
def place(source):
    return source.place()


def traffic(mount):
    """Returns (bytes downloaded from the store, bytes uploaded to it)."""
    status = mount.status()
    return status["fetch"]["store_bytes"], status["backend"]["sent_bytes"]


@pytest.mark.in_default
def test_a_file_larger_than_the_cache_is_saved_but_its_evicted_parts_cannot_change(zc, place):
    m = place.mount(zc, "--writable", "--cache-size", "48M", "--write-timeout", "60s")
    data = make_bytes(90 * MIB + 5, 1)
    with open(m.join("ckpt.tmp"), "wb") as f:
        for at in range(0, len(data), MIB):
            f.write(data[at:at + MIB])
        f.seek(3)
        f.write(b"header")
        f.flush()
    os.rename(m.join("ckpt.tmp"), m.join("ckpt"))
    data = data[:3] + b"header" + data[9:]
    assert place.get("ckpt") == data
    assert m.read("ckpt") == data
    assert m.status()["cache"]["used_bytes"] <= 48 * MIB
    with open(m.join("ckpt"), "wb", buffering=0) as f:
        for _ in range(90):
            f.write(bytes(MIB))
        with pytest.raises(OSError) as refused:  # a part that was uploaded and evicted cannot be changed
            os.pwrite(f.fileno(), b"x", 40 * MIB)
        with pytest.raises(OSError) as closed:
            f.close()
    assert (refused.value.errno, closed.value.errno) == (errno.EFBIG, errno.EIO)
    assert place.get("ckpt") == data
    drop_fragments(m)


def test_a_multipart_upload_succeeds_although_its_last_response_is_lost(zc, proxy, new_bucket):
    """The response to CompleteMultipartUpload is lost. zcache must detect that the upload succeeded, because most parts
    have been evicted and could not be uploaded again."""
    p, server = proxy
    bucket, data = new_bucket(server, {"there": b"x"}), make_bytes(90 * MIB + 5, 4)
    m = zc.mount(f"s3://{bucket}", "--writable", "--cache-size", "48M",
                 env={**server.env(), "AWS_ENDPOINT_URL": p.url})
    p.fault("lose", 1, 1, f"POST /{bucket}/ckpt?uploadId")
    with open(m.join("ckpt"), "wb") as f:
        for at in range(0, len(data), MIB):
            f.write(data[at:at + MIB])
    assert p.stats()["faults"] == 1
    assert server.client().get_object(Bucket=bucket, Key="ckpt")["Body"].read() == data
    assert m.status()["stage"]["unsent"] == 0


def test_changing_an_uncached_large_file_transfers_only_the_affected_parts(zc, place):
    """Changing an uncached large file transfers only the affected parts; the store copies the others."""
    data = bytearray(make_bytes(100 * MIB + 5, 2))
    place.put("log", bytes(data))
    m = place.mount(zc, "--writable")
    with open(m.join("log"), "ab") as f:
        f.write(b"more" * 1000)
    data += b"more" * 1000
    assert place.get("log") == data
    with open(m.join("log"), "r+b") as f:
        f.seek(50 * MIB)
        f.write(b"changed")
        data[50 * MIB:50 * MIB + 7] = b"changed"
        f.seek(80 * MIB - 10)
        assert f.read(MIB) == data[80 * MIB - 10:81 * MIB - 10]
    assert place.get("log") == data
    received, sent = traffic(m)
    if place.source.kind == "gcs":  # Google copies no ranges, so each change uploads the file once
        assert received <= len(data) and sent <= 2 * len(data), (received, sent)
    else:
        assert received < 60 * MIB and sent < 60 * MIB, (received, sent)
    assert m.read("log") == data


def test_changing_a_cached_large_file_uploads_only_the_affected_parts(zc, place):
    """Even if the whole file is cached, the store copies the unchanged parts instead of receiving them again."""
    data = bytearray(make_bytes(50 * MIB, 3))
    m = place.mount(zc, "--writable")
    with open(m.join("db"), "wb") as f:
        f.write(data)
    _, before = traffic(m)
    with open(m.join("db"), "r+b") as f:
        f.seek(25 * MIB)
        f.write(b"changed")
    data[25 * MIB:25 * MIB + 7] = b"changed"
    assert place.get("db") == data
    received, sent = traffic(m)
    limit = len(data) + 1 if place.source.kind == "gcs" else 25 * MIB  # Google copies no ranges
    assert received == 0 and sent - before < limit, (received, sent - before)
    assert m.read("db") == data
