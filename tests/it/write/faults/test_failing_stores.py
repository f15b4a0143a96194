# SPDX-License-Identifier: Apache-2.0
"""Tests of writing while the store fails requests, does not respond, or is full. A file whose close() succeeded is
complete in the store, close() waits no longer than --write-timeout, and a failed upload can be retried later."""

import errno
import json
import os
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from support.conditions import prove_conditions
from support.data import make_bytes
from support.idle_clock import no_timer_of
from support.tiers import on
from support.zcache import settle_proxy, wait_for

pytestmark = pytest.mark.spread

MIB = 1 << 20


def write(path, data):
    with open(path, "wb") as f:
        f.write(data)


def stored(server, bucket):
    client = server.client()
    keys = [o["Key"] for o in client.list_objects_v2(Bucket=bucket)["Contents"]]
    return {key: client.get_object(Bucket=bucket, Key=key)["Body"].read() for key in keys}


@pytest.mark.parametrize("kind", ["cut", "reset", "drop", "slowdown", "error", "garbage"])
def test_writes_succeed_if_one_request_in_three_fails(zc, proxy, new_bucket, kind):
    p, server = proxy
    files = {f"d{i % 3}/{i}": make_bytes(70_000 * i, i) for i in range(9)}
    files["large"] = make_bytes(40 * MIB, 9)
    bucket = new_bucket(server, {"d0/0": b"the version before"})
    m = zc.mount(f"s3://{bucket}", "--writable", env={**server.env(), "AWS_ENDPOINT_URL": p.url})
    for i in range(3):
        os.makedirs(m.join(f"d{i}"), exist_ok=True)
    prove_conditions(m)  # otherwise each retry of a DELETE is a third request, after two HEADs
    p.fault(kind, 3)
    for path, data in files.items():
        write(m.join(path), data)
    os.rename(m.join("large"), m.join("renamed"))
    os.remove(m.join("d1/1"))
    assert p.stats()["faults"] > 5
    p.clear()
    files["renamed"] = files.pop("large")
    del files["d1/1"]
    found = stored(server, bucket)
    assert {key: data for key, data in found.items() if not key.endswith("/")} == files
    m.umount()


def test_a_file_modified_during_its_upload_is_uploaded_again(zc, own_server, new_bucket):
    """A file is modified during its upload. The next close uploads it again, with a new checksum."""
    bucket = new_bucket(own_server, {"there": b"x"})
    m = zc.mount(f"s3://{bucket}", "--writable", server=own_server)
    write(m.join("first"), b"x")  # the response shows zcache whether the store verifies checksums
    for i in range(8):
        data = bytearray(make_bytes(3 * MIB, i))

        def change(fd, data=data):
            for k in range(30):
                at, new = k % 3 * MIB, b"%02d" % k
                os.pwrite(fd, new, at)
                data[at:at + 2] = new
                time.sleep(0.001)

        with open(m.join("f"), "w+b", 0) as f, open(m.join("f"), "r+b", 0) as other, ThreadPoolExecutor(1) as pool:
            f.write(data)
            changed = pool.submit(change, other.fileno())
            with no_timer_of(200):  # --write-timeout is 300 s
                f.close()
            changed.result()
        assert stored(own_server, bucket)["f"] == data


def test_a_retry_uploads_the_closed_contents_despite_an_overwrite(zc, proxy, new_bucket):
    """A file is overwritten with longer contents between a failed upload and its retry. The retry must upload the
    contents that were closed, and the next close the new ones."""
    p, server = proxy
    bucket, data = new_bucket(server, {"there": b"x"}), b"much longer than before"
    m = zc.mount(f"s3://{bucket}", "--writable", env={**server.env(), "AWS_ENDPOINT_URL": p.url})
    with open(m.join("f"), "wb", 0) as f, open(m.join("f"), "r+b", 0) as other, ThreadPoolExecutor(1) as pool:
        f.write(b"short")
        p.fault("drop", 1, 1, f"PUT /{bucket}/f")
        p.fault("before", 1, 1, f"HEAD /{bucket}/f")
        closed = pool.submit(f.close)
        wait_for(lambda: p.stats()["faults"] == 2)
        other.write(data)
        closed.result()
        assert stored(server, bucket)["f"] == b"short"
    assert stored(server, bucket)["f"] == data


def test_close_times_out_if_the_store_does_not_respond(zc, proxy, new_bucket):
    p, server = proxy
    bucket, data = new_bucket(server, {"there": b"x"}), make_bytes(300_000, 1)
    m = zc.mount(f"s3://{bucket}", "--writable", "--write-timeout", "3s",
                 env={**server.env(), "AWS_ENDPOINT_URL": p.url})
    assert os.listdir(m) == ["there"]
    opened = open(m.join("f"), "wb")
    p.fault("silent")
    with no_timer_of(30):
        with pytest.raises(OSError) as e, opened:
            opened.write(data)
        assert e.value.errno == errno.EIO
    [file] = json.loads(zc.ok("staged", "list", "--json", m).stdout)["files"]
    assert file["path"] == "f"
    p.clear()
    wait_for(lambda: m.status()["stage"]["unsent"] == 0)
    assert stored(server, bucket)["f"] == data


def test_a_removed_file_leaves_no_upload(zc, proxy, new_bucket):
    """Removing a file aborts its multipart upload. Parts that arrive after the abort must not remain in the store,
    where they would be invisible but billed."""
    p, server = proxy
    bucket = new_bucket(server, {"there": b"x"})
    m = zc.mount(f"s3://{bucket}", "--writable", env={**server.env(), "AWS_ENDPOINT_URL": p.url})

    def uploads():
        return server.client().list_multipart_uploads(Bucket=bucket).get("Uploads")

    p.fault("before", 2, 0, f"PUT /{bucket}/f?partNumber")
    with open(m.join("f"), "wb") as f:
        f.write(make_bytes(60 * MIB, 5))
        wait_for(uploads)
        os.remove(m.join("f"))
    wait_for(lambda: not uploads())
    settle_proxy(p, [m])
    assert not uploads()
    assert m.umount().returncode == 0 and list(stored(server, bucket)) == ["there"]


def test_a_full_store_gives_enospc_and_the_file_stays_staged(zc, work):
    """The store, a directory on a small tmpfs, is full. close fails with ENOSPC, and the staged file can be uploaded
    later."""
    folder, data = os.path.join(work, "small"), make_bytes(12 * MIB, 1)
    os.mkdir(folder)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=8M", "none", folder], check=True)
    try:
        m = zc.mount("file://" + folder, "--writable")
        write(m.join("fits"), data[:MIB])
        with pytest.raises(OSError) as e:
            write(m.join("f"), data)
        assert e.value.errno == errno.ENOSPC
        # The store must not have a partial copy of "f".
        assert sorted(n for n in os.listdir(folder) if not n.startswith(".")) == ["fits"]
        [file] = json.loads(zc.ok("staged", "list", "--json", m).stdout)["files"]
        subprocess.run(["mount", "-o", "remount,size=64M", folder], check=True)
        zc.ok("staged", "retry", m, file["id"])
        with open(os.path.join(folder, "f"), "rb") as f:
            assert f.read() == data
        assert m.umount().returncode == 0
    finally:
        subprocess.run(["umount", "-l", folder], check=True)


@pytest.mark.parametrize("own_server", [on("minio")], indirect=True)
def test_a_rename_succeeds_if_the_store_keeps_the_old_marker(zc, own_server):
    """A directory rename succeeds even if the store does not delete the old directory marker, as MinIO with Object Lock
    and a default retention period does not."""
    client = own_server.client()
    client.create_bucket(Bucket="locked", ObjectLockEnabledForBucket=True)
    client.put_object_lock_configuration(Bucket="locked", ObjectLockConfiguration={
        "ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 1}}})
    m = zc.mount("s3://locked", "--writable", server=own_server)
    os.mkdir(m.join("d"))
    for i in range(5):
        write(m.join(f"d/{i}"), b"%d" % i)
    os.rename(m.join("d"), m.join("e"))
    assert sorted(os.listdir(m.join("e"))) == [str(i) for i in range(5)]
    assert {m.read(f"e/{i}") for i in range(5)} == {b"%d" % i for i in range(5)}
    assert m.umount().returncode == 0
