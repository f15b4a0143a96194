# SPDX-License-Identifier: Apache-2.0
"""Tests of `zcache umount --all`, which removes every mount before a machine shuts down or a job ends."""

import os
import subprocess
import threading

import pytest
from support.data import make_bytes
from support.zcache import alive, wait_for

pytestmark = [pytest.mark.in_default, pytest.mark.needs("fuse")]


def unmounted(result):
    return {line.removesuffix(": unmounted") for line in result.stdout.splitlines()}


@pytest.mark.parametrize("own_server", ["versitygw"], indirect=True)
def test_one_that_still_sends_holds_up_no_other(zc, tree, own_server, new_bucket):
    """A mount that is still uploading does not delay the other unmounts, but the command waits for its uploads."""
    bucket, data = new_bucket(own_server, {"there": b"x"}), make_bytes(300_000, 5)
    plain = zc.mount(f"file://{tree[0]}")
    sends = zc.mount(f"s3://{bucket}", "--writable", "--write-back", server=own_server)
    assert os.listdir(sends) == ["there"]
    results = []
    command = threading.Thread(target=lambda: results.append(zc.run("umount", "--all")))
    own_server.freeze()
    try:
        with open(sends.join("f"), "wb") as f:
            f.write(data)
        command.start()
        wait_for(lambda: not alive(plain.pid), message="the other mount did not end")
        assert command.is_alive() and alive(sends.pid)
    finally:
        own_server.thaw()
    command.join()
    assert results[0].returncode == 0 and unmounted(results[0]) >= {plain.path, sends.path}, results
    plain.ended()
    sends.ended()
    assert own_server.client().get_object(Bucket=bucket, Key="f")["Body"].read() == data


def test_one_that_is_in_use_stays(zc, tree):
    free, busy = (zc.mount(f"file://{tree[0]}") for _ in range(2))
    with open(busy.join("one"), "rb"):
        r = zc.fails("umount", "--all", words=f"'{busy}' is in use by 1 process", status=1)
    # This process has its working directory in the mount, but no open file.
    with subprocess.Popen(["cat"], cwd=busy.join("many"), stdin=subprocess.PIPE) as inside:
        zc.fails("umount", busy, words=rf"in use by 1 process; .*\n  {inside.pid} \(cat\): {busy.path}/many\n")
    assert free.path in unmounted(r) and busy.path not in unmounted(r)
    free.ended()
    assert busy.read("one")
    assert unmounted(zc.ok("umount", "-a")) == {busy.path}
    busy.ended()
    assert zc.ok("umount", "--all").stdout == "nothing is mounted by zcache\n"


def test_a_mount_in_two_places(zc, tree, work):
    """A bind-mounted mount is listed once, and its daemon exits only when both mount points are gone."""
    m = zc.mount(f"file://{tree[0]}")
    second = os.path.join(work, "second")
    os.makedirs(second)
    subprocess.run(["mount", "--bind", m.path, second], check=True)
    listed = zc.ok("list").stdout
    assert m.path in listed and second not in listed
    zc.ok("umount", "--force", second)
    assert m.read("one"), "the mount itself has ended"
    subprocess.run(["mount", "--bind", m.path, second], check=True)
    assert unmounted(zc.ok("umount", "--all")) >= {m.path, second}
    m.ended()


def test_a_mount_in_a_shared_folder(zc, tree, work):
    """With shared mount propagation, the kernel mounts and unmounts in all copies of the parent directory at once."""
    point, cache = zc.place("shared/m")
    shared, second = os.path.dirname(point), os.path.join(work, "second")
    os.makedirs(second)
    subprocess.run(["mount", "--bind", "--make-shared", shared, shared], check=True)
    try:
        subprocess.run(["mount", "--bind", shared, second], check=True)
        m = zc.mount(f"file://{tree[0]}", point=point, cache=cache)
        assert unmounted(zc.ok("umount", "--all")) >= {point, second + "/m"}
        m.ended()
    finally:
        subprocess.run(["umount", second, shared], check=True)


def test_wrong_calls(zc):
    zc.fails("umount", words="a MOUNTPOINT, or --all", status=2)
    zc.fails("umount", "--all", zc.work, words="--all takes no MOUNTPOINT", status=2)
