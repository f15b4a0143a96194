# SPDX-License-Identifier: Apache-2.0
"""Tests of staged files that could not be uploaded: they are never lost, and an operator can retry, save or drop
them."""

import errno
import glob
import json
import os
import re
import shlex
import signal
import subprocess

import pytest
from support.data import make_bytes, write_file
from support.idle_clock import let_timers_run
from support.zcache import alive, wait_for

pytestmark = pytest.mark.waits


def staged(zc, mount):
    """Returns {path: id} of the mount's staged files, and checks that the text listing shows each path and its
    error."""
    def listings_agree():  # an automatic retry can change an error between the two commands
        files = json.loads(zc.ok("staged", "list", "--json", mount).stdout)["files"]
        said = zc.ok("staged", "list", mount).stdout
        return all(f"{file['path']}: " in said and file["error"] in said for file in files) and files

    return {file["path"]: file["id"] for file in wait_for(listings_agree)}


def stored(server, bucket, key):
    return server.client().get_object(Bucket=bucket, Key=key)["Body"].read()


def write(path, data):
    with open(path, "wb") as f:
        f.write(data)


@pytest.mark.usefixtures("idle_clock")
def test_files_that_an_outage_left_unsent_can_be_retried_saved_or_dropped(zc, own_server, new_bucket, work):
    bucket, data = new_bucket(own_server, {"there": b"x"}), make_bytes(300_000, 1)
    m = zc.mount(f"s3://{bucket}", "--writable", "--write-timeout", "2s", server=own_server)
    assert os.listdir(m) == ["there"]
    opened = [open(m.join(name), "wb") for name in "abc"]
    own_server.kill()
    try:
        for file in opened:
            with pytest.raises(OSError) as e, file:
                file.write(data)
            assert e.value.errno == errno.EIO
        files = staged(zc, m)
        assert sorted(files) == ["a", "b", "c"] and m.status()["stage"]["unsent"] == 3
        assert f"'zcache staged list {m}'" in zc.ok("status", m).stdout
        assert m.read("a") == data  # the mount still shows the staged file
        saved = os.path.join(work, "saved")
        zc.ok("staged", "save", m, files["b"], saved)
        zc.ok("staged", "drop", m, files["b"])  # before the daemon can upload it
    finally:
        own_server.start()
    zc.ok("staged", "retry", m, files["a"])
    assert stored(own_server, bucket, "a") == data
    assert not os.path.exists(m.join("b"))
    with open(saved, "rb") as f:
        assert f.read() == data
    zc.fails("staged", "drop", m, files["b"], words=["no staged file", "staged list"])
    assert m.umount().returncode == 0  # unmounting uploads the remaining file
    assert stored(own_server, bucket, "c") == data


def test_write_back_makes_the_unmount_wait_instead_of_the_close(zc, own_server, new_bucket):
    """With --write-back, close() does not wait for the upload. Unmounting waits for it and prints a progress
    message."""
    bucket, data = new_bucket(own_server, {"there": b"x"}), make_bytes(300_000, 2)
    m = zc.mount(f"s3://{bucket}", "--writable", "--write-back", server=own_server)
    assert os.listdir(m) == ["there"]
    own_server.freeze()
    write(m.join("f"), data)
    assert m.read("f") == data
    with subprocess.Popen([zc.binary, "umount", m.path], env=zc.env, stderr=subprocess.PIPE, text=True) as umount:
        said = umount.stderr.readline()
        own_server.thaw()
        said += umount.stderr.read()
    assert umount.returncode == 0 and "waiting for uploads: 1 file" in said, said
    m.ended()
    assert stored(own_server, bucket, "f") == data


@pytest.mark.parametrize("own_server", ["versitygw"], indirect=True)
def test_an_unmount_does_not_wait_for_a_quarantined_file(zc, own_server, new_bucket):
    bucket = new_bucket(own_server, {"both": b"x"})
    m = zc.mount(f"s3://{bucket}", "--writable", "--write-back", server=own_server)
    with open(m.join("both"), "ab", 0) as f:
        f.write(b"mine")
        own_server.client().put_object(Bucket=bucket, Key="both", Body=b"theirs")
    wait_for(lambda: "has changed in the store" in zc.ok("staged", "list", m).stdout)
    with open(m.join("f"), "wb") as f:
        own_server.freeze()
        f.write(b"late")
    with subprocess.Popen([zc.binary, "umount", m.path], env=zc.env, stderr=subprocess.PIPE, text=True) as umount:
        said = umount.stderr.readline()
        own_server.thaw()
        rest = umount.stderr.read()
    m.over = True
    assert "waiting for uploads: 1 file" in said
    assert umount.returncode == 1 and "the store does not have 1 file" in rest
    assert stored(own_server, bucket, "f") == b"late"


def stage_by_a_crash(zc, p, source, env):
    m = zc.mount(source, "--writable", "--write-back", env=env)
    p.fault("slowdown", 1, 0, "PUT")
    write(m.join("f"), b"late")
    m.kill()
    return zc.mount(source, "--writable", "--write-back", env=env, cache=m.cache, point=m.path)


def stage_by_a_failed_upload(zc, p, source, env):
    m = zc.mount(source, "--writable", env=env)
    p.fault("denied", 1, 0, "PUT")
    with pytest.raises(OSError):
        write(m.join("f"), b"late")
    p.clear()
    p.fault("slowdown", 1, 0, "PUT")
    return m


@pytest.mark.parametrize("stage, mark", [(stage_by_a_crash, "left"), (stage_by_a_failed_upload, "error")])
def test_an_unmount_waits_for_every_upload(zc, proxy, new_bucket, stage, mark):
    """The daemon also uploads files that it has recovered or has failed to upload before. The progress message shows
    that the command counts them, which suspends its timeout."""
    p, server = proxy
    bucket = new_bucket(server)
    m = stage(zc, p, f"s3://{bucket}", {**server.env(), "AWS_ENDPOINT_URL": p.url})
    [file] = json.loads(zc.ok("staged", "list", "--json", m).stdout)["files"]
    assert file[mark]
    with subprocess.Popen([zc.binary, "umount", m.path], env=zc.env, stderr=subprocess.PIPE, text=True) as umount:
        said = umount.stderr.readline()
        p.clear()
        rest = umount.stderr.read()
    m.over = True
    assert "waiting for uploads: 1 file" in said
    assert umount.returncode == 0, rest
    assert stored(server, bucket, "f") == b"late"


def end_by_command(zc, m):
    said = zc.fails("umount", m.path, words="the store does not have 2 files", status=1).stderr
    advice = shlex.split(re.search(r"'zcache (staged list --cache-dir .*)' shows them", said)[1])
    assert "2 files that the store does not have" in zc.ok(*advice).stdout


def end_by_signal(zc, m):
    """Stops the daemon with SIGTERM, as `systemctl stop` does."""
    os.kill(m.pid, signal.SIGTERM)
    assert m.process.wait(60) == 1
    assert "the store does not have 2 files" in zc.log_tail()


@pytest.mark.parametrize("end", [end_by_command, end_by_signal])
@pytest.mark.parametrize("own_server", ["versitygw"], indirect=True)
def test_a_daemon_that_stops_during_an_outage_leaves_its_files_to_the_next_mount(zc, own_server, new_bucket, end):
    """If the daemon stops while the store is unreachable, it exits with an error. `status` and `cache list` show the
    files that were not uploaded, even with nothing mounted, and the next mount uploads them."""
    bucket, data = new_bucket(own_server, {"there": b"x"}), make_bytes(300_000, 4)
    m = zc.mount(f"s3://{bucket}", "--writable", "--write-timeout", "2s", server=own_server,
                 foreground=end is end_by_signal)
    assert os.listdir(m) == ["there"]
    opened = [open(m.join(name), "wb") for name in "ab"]
    own_server.kill()
    for file in opened:
        with pytest.raises(OSError), file:
            file.write(data)
    end(zc, m)
    wait_for(lambda: not alive(m.pid))
    m.over = True
    usual = "/var/cache/zcache"
    subprocess.run(["mount", "-t", "tmpfs", "none", "/var/cache"], check=True)
    os.mkdir(usual)
    subprocess.run(["mount", "--bind", m.cache, usual], check=True)
    try:
        for said in (zc.ok("status").stdout, zc.ok("cache", "list", "--cache-dir", m.cache).stdout):
            assert "2 files that the store does not have" in said, said
            assert all(re.search(rf"\d+ s  {name}: .*\n  of .*{bucket}", said) for name in "ab"), said
    finally:
        subprocess.run(["umount", usual, "/var/cache"], check=True)
    own_server.start()
    again = zc.mount(f"s3://{bucket}", "--writable", server=own_server, cache=m.cache, point=m.path)
    wait_for(lambda: again.status()["stage"]["unsent"] == 0)
    assert stored(own_server, bucket, "a") == stored(own_server, bucket, "b") == data
    wait_for(lambda: json.loads(zc.ok("cache", "list", "--json", "--cache-dir", m.cache).stdout)["unsent"] == [])


def test_writes_work_after_a_cleanup_job_removes_empty_cache_directories(zc, work):
    """Reads and writes keep working after a cleanup job has removed the cache's empty directories, as tmpreaper and
    systemd-tmpfiles do below /tmp and /var/tmp."""
    source = os.path.join(work, "source")
    os.makedirs(source)
    for i in range(3):
        write(os.path.join(source, f"there{i}"), b"there")
    m = zc.mount("file://" + source, "--writable")
    for i in range(3):
        write(m.join(f"new{i}"), b"%d" % i)
        write(m.join("again"), b"%d" % i)
        assert m.read(f"there{i}") == b"there"
        wait_for(lambda: not glob.glob(m.cache + "/*.staged/*"))  # find fails if a promotion fills an empty directory
        subprocess.run(["find", m.cache, "-mindepth", "1", "-type", "d", "-empty", "-delete"], check=True)
    assert {name: m.read(name) for name in ("new0", "new2", "again")} == {"new0": b"0", "new2": b"2", "again": b"2"}


def test_the_next_mount_uploads_a_file_that_was_closed_before_a_crash(zc, own_server, new_bucket):
    """After a crash, the next mount uploads a write-back file whose close() had succeeded."""
    bucket, data = new_bucket(own_server, {"there": b"x"}), make_bytes(300_000, 3)
    options = [f"s3://{bucket}", "--writable", "--write-back"]
    m = zc.mount(*options, server=own_server)
    assert os.listdir(m) == ["there"]
    own_server.freeze()
    write(m.join("f"), data)
    m.kill()
    own_server.thaw()
    again = zc.mount(*options, server=own_server, cache=m.cache, point=m.path)
    wait_for(lambda: again.status()["stage"]["unsent"] == 0)
    assert stored(own_server, bucket, "f") == data


@pytest.mark.parametrize("rival", [None, b"node 2, later"], ids=["alone", "rival"])
def test_a_recovered_file_is_uploaded_unless_another_node_has_written_its_name(zc, proxy, new_bucket, rival):
    """The daemon is killed after a write-back close() has succeeded. The next mount uploads the file, even without
    --write-back. If another node has written that name in the meantime, the mount quarantines and lists the file
    instead."""
    p, server = proxy
    bucket, client = new_bucket(server, {"d/result": b"before"}), server.client()
    env = {**server.env(), "AWS_ENDPOINT_URL": p.url}
    m = zc.mount(f"s3://{bucket}", "--writable", "--write-back", env=env)
    p.fault("slowdown", 1, 0, "PUT")
    write_file(m.join("d/result"), b"node 1, before its crash")
    m.kill()
    if rival:
        client.put_object(Bucket=bucket, Key="d/result", Body=rival)
    p.clear()
    again = zc.mount(f"s3://{bucket}", "--writable", env=env, point=m.path, cache=m.cache)
    wait_for(lambda: client.get_object(Bucket=bucket, Key="d/result")["Body"].read() ==
             (rival or b"node 1, before its crash"), 10)
    if rival:
        wait_for(lambda: again.status()["stage"]["quarantined"], message="the conflict is not noticed")
        let_timers_run(1)
        assert client.get_object(Bucket=bucket, Key="d/result")["Body"].read() == rival
        [file] = json.loads(zc.ok("staged", "list", "--json", again).stdout)["files"]
        assert file["path"] == "d/result"
        zc.ok("staged", "drop", again, file["id"])
    # Unmount while the proxy is running, because a response may still be in flight.
    assert again.umount().returncode == 0
