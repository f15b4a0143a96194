# SPDX-License-Identifier: Apache-2.0
"""Tests of symbolic links, which are stored in rclone's format, and of link(), which table formats use to publish a
commit atomically."""

import concurrent.futures
import errno
import os
import shutil
import subprocess
import threading

import pytest
from support.data import MIB, make_bytes
from support.zcache import wait_for


def mount(zc, server, bucket, *options):
    return zc.mount(f"s3://{bucket}", "--writable", *options, server=server)


def write(path, data):
    with open(path, "wb") as f:
        f.write(data)


def assert_errno(number, call, *args, **options):
    with pytest.raises(OSError) as e:
        call(*args, **options)
    assert e.value.errno == number, e.value


@pytest.mark.parametrize("ttl", ["60", "minimal"])
def test_symbolic_links(zc, server, new_bucket, ttl):
    bucket = new_bucket(server, {"old.rclonelink": b"run/w", "run/w": b"weights"})
    m = mount(zc, server, bucket, "--metadata-ttl", ttl)
    assert os.readlink(m.join("old")) == "run/w"
    assert m.read("old") == b"weights"
    # Replace a link atomically, as a trainer does with the link to its latest checkpoint.
    os.symlink("run", m.join("latest"))
    os.mkdir(m.join("run-2"))
    os.symlink("run-2", m.join("latest.new"))
    os.replace(m.join("latest.new"), m.join("latest"))
    assert os.readlink(m.join("latest")) == "run-2"
    assert sorted(os.listdir(m.path)) == ["latest", "old", "run", "run-2"]
    assert os.path.isdir(m.join("latest")) and os.path.islink(m.join("latest"))
    write(m.join("latest", "w"), b"newer")
    assert m.read("run-2/w") == b"newer"
    assert_errno(errno.EEXIST, os.symlink, "x", m.join("latest"))
    assert_errno(errno.EEXIST, os.symlink, "x", m.join("run"))
    assert_errno(errno.EEXIST, os.mkdir, m.join("old"))
    os.symlink("/nowhere/at all/é", m.join("run/dangling"))
    client = server.client()
    assert client.get_object(Bucket=bucket, Key="latest.rclonelink")["Body"].read() == b"run-2"
    assert m.umount().returncode == 0

    m = mount(zc, server, bucket, "--metadata-ttl", ttl, "--allow-external-links")
    assert os.readlink(m.join("latest")) == "run-2"
    assert os.readlink(m.join("run/dangling")) == "/nowhere/at all/é"
    os.rename(m.join("run/dangling"), m.join("run-2/moved"))
    os.unlink(m.join("latest"))
    assert sorted(os.listdir(m.path)) == ["old", "run", "run-2"]
    assert os.listdir(m.join("run")) == ["w"]
    assert os.readlink(m.join("run-2/moved")) == "/nowhere/at all/é"


def test_a_link_is_replaced_while_others_follow_it(zc, proxy, new_bucket):
    """While a symbolic link is replaced, readers always get the old or the new target, even if the store is slow."""
    p, server = proxy
    bucket = new_bucket(server, {"a": b"x", "b": b"x"})
    m = zc.mount(f"s3://{bucket}", "--writable", env={**server.env(), "AWS_ENDPOINT_URL": p.url})
    os.symlink("a", m.join("latest"))
    p.delay(30)
    over = threading.Event()

    def follow(_):
        while not over.is_set():
            assert os.readlink(m.join("latest")) in "ab" and m.read("latest") == b"x"

    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        readers = pool.map(follow, range(4))
        try:
            for i in range(20):
                os.symlink("ba"[i % 2], m.join("new"))
                os.replace(m.join("new"), m.join("latest"))
        finally:
            over.set()
        assert len(list(readers)) == 4
    assert m.umount().returncode == 0


def test_archives_and_copies_with_links(zc, server, new_bucket, tmp_path):
    m = mount(zc, server, new_bucket(server, {}))
    source = tmp_path / "source"
    source.mkdir()
    (source / "a").write_bytes(b"a" * 1000)
    os.link(source / "a", source / "b")
    os.symlink("a", source / "c")
    subprocess.run(["tar", "-cf", tmp_path / "t.tar", "-C", source, "."], check=True)
    os.mkdir(m.join("tar"))
    subprocess.run(["tar", "-xf", tmp_path / "t.tar", "-C", m.join("tar")], check=True)
    subprocess.run(["cp", "-a", source, m.join("cp")], check=True)
    for folder in ("tar", "cp"):
        assert sorted(os.listdir(m.join(folder))) == ["a", "b", "c"]
        assert m.read(f"{folder}/b") == m.read(f"{folder}/c") == b"a" * 1000
        assert os.readlink(m.join(folder, "c")) == "a"


@pytest.mark.parametrize("options", [[], ["--write-back"]], ids=["", "write-back"])
def test_a_second_name_is_a_commit(zc, server, new_bucket, options):
    big = make_bytes(20 * MIB, "big")
    bucket = new_bucket(server, {"there": b"from the store", "big": big, "empty": b""})
    m = mount(zc, server, bucket, *options)
    # Publish a table version as Delta Lake and Lance do: link a temporary file to its final name.
    write(m.join("_commit.json.tmp"), b"version 0")
    os.link(m.join("_commit.json.tmp"), m.join("0.json"))
    write(m.join("_commit.json.tmp"), b"version 0 of somebody else")
    assert_errno(errno.EEXIST, os.link, m.join("_commit.json.tmp"), m.join("0.json"))
    os.unlink(m.join("_commit.json.tmp"))
    assert m.read("0.json") == b"version 0"
    client = server.client()
    assert client.get_object(Bucket=bucket, Key="0.json")["Body"].read() == b"version 0"
    for name in ("there", "big", "empty"):
        os.link(m.join(name), m.join(name + "-2"))
        with open(m.join(name), "ab") as f:
            f.write(b"more")
    assert m.read("there-2") == b"from the store"
    assert m.read("big-2") == big
    assert m.read("empty-2") == b""
    write(m.join("new"), big)
    os.link(m.join("new"), m.join("new-2"))
    assert m.read("new-2") == big
    assert_errno(errno.EPERM, os.link, m.path, m.join("folder"))
    os.symlink("there", m.join("soft"))
    os.link(m.join("soft"), m.join("soft-2"), follow_symlinks=False)
    assert_errno(errno.EEXIST, os.link, m.join("soft"), m.join("there-2"), follow_symlinks=False)
    assert os.readlink(m.join("soft-2")) == "there"


def test_another_machine_wins(zc, server, new_bucket):
    """link(), symlink() and `mv -n` do not replace a name that exists in the store but not in the mount's cached
    listing."""
    bucket = new_bucket(server, {"a": b"a"})
    m = mount(zc, server, bucket)
    os.listdir(m.path)
    server.client().put_object(Bucket=bucket, Key="b", Body=b"theirs")
    assert_errno(errno.EEXIST, os.link, m.join("a"), m.join("b"))
    server.client().put_object(Bucket=bucket, Key="c.rclonelink", Body=b"theirs")
    assert_errno(errno.EEXIST, os.symlink, "ours", m.join("c"))
    subprocess.run(["mv", "-n", m.join("a"), m.join("b")], check=False)
    assert server.client().get_object(Bucket=bucket, Key="b")["Body"].read() == b"theirs"
    assert m.read("a") == b"a"


def test_a_file_that_others_have_replaced_gets_a_second_name(zc, server, new_bucket):
    """link() copies the version that is in the store, not the outdated version in the cache."""
    bucket, client = new_bucket(server, {"a": b"old"}), server.client()
    m = mount(zc, server, bucket)
    assert m.read("a") == b"old"
    client.put_object(Bucket=bucket, Key="a", Body=b"newer")
    os.link(m.join("a"), m.join("b"))
    assert client.get_object(Bucket=bucket, Key="b")["Body"].read() == m.read("b") == b"newer"


@pytest.mark.parametrize("new", [b"newer", b"n", b""])
def test_a_file_is_replaced_while_it_gets_a_second_name(zc, proxy, new_bucket, new):
    """The source of link() is replaced during the copy. If the new file is shorter, the store may report an invalid
    range instead of a failed precondition; link() must succeed in either case."""
    faults, server = proxy
    bucket, client = new_bucket(server, {"a": b"old"}), server.client()
    m = zc.mount(f"s3://{bucket}", "--writable", env={**server.env(), "AWS_ENDPOINT_URL": faults.url})
    faults.fault("before", 1, 1, "partNumber")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        linked = pool.submit(os.link, m.join("a"), m.join("b"))
        wait_for(lambda: linked.done() or client.list_multipart_uploads(Bucket=bucket).get("Uploads"))
        client.put_object(Bucket=bucket, Key="a", Body=new)
        linked.result()
    assert m.read("b") in (new, b"old")


def move(m, old, new):
    shutil.move(m.join(old), m.join(new))


def command(*words):
    return lambda m, *names: subprocess.run([*words, *(m.join(name) for name in names)], check=True)


# Ways in which a file replaces a symbolic link, or the reverse. Each entry is (function that moves a to b, type of a,
# type of b, expected b afterwards). The expectation is bytes for a file's contents and str for a link's target.
REPLACED = {
    "file": (lambda m, a, b: os.replace(m.join(a), m.join(b)), "file", "link", b"new"),
    "shutil": (move, "file", "link", b"new"),
    "mv": (command("mv"), "file", "link", b"new"),
    "sed": (lambda m, a, b: subprocess.run(["sed", "-i", "s/target/new/", m.join(b)], check=True),
            "file", "link", b"new"),
    "mv -n": (command("mv", "-n"), "file", "link", "target"),
    "link": (lambda m, a, b: os.replace(m.join(a), m.join(b)), "link", "file", "target"),
    "ln": (lambda m, a, b: subprocess.run(["ln", "-sf", "target", m.join(b)], check=True), "link", "file", "target"),
    "link -n": (command("mv", "-n"), "link", "file", b"new"),
}


def check_replacements(m, stored):
    """Runs the cases in REPLACED and checks that the link's target file stays unchanged. stored(directory) returns the
    names that the store has in a directory."""
    def make(kind, name):
        if kind == "file":
            write(m.join(name), b"new")
        else:
            os.symlink("target", m.join(name))

    def found(name):
        return os.readlink(m.join(name)) if os.path.islink(m.join(name)) else m.read(name)

    for number, (does, a, b, end) in enumerate(REPLACED.values()):
        os.mkdir(m.join(f"{number}"))
        write(m.join(f"{number}/target"), b"target")
        make(a, f"{number}/a")
        make(b, f"{number}/b")
        does(m, f"{number}/a", f"{number}/b")
    for number, (case, (_, _, _, end)) in enumerate(REPLACED.items()):
        assert found(f"{number}/b") == end, case
        assert m.read(f"{number}/target") == b"target", case
        if case == "link -n":  # b was only closed, and with --write-back no call has waited for its upload
            wait_for(lambda: m.status()["stage"]["unsent"] == 0)
        left = {"target", "b" if isinstance(end, bytes) else "b.rclonelink"}
        assert set(stored(f"{number}")) - {"a", "a.rclonelink"} == left, case
        if case in ("file", "shutil", "mv", "link"):
            assert not {"a", "a.rclonelink"} & set(stored(f"{number}")), case
    assert_errno(errno.EISDIR, os.rename, m.join("0/b"), m.join("1"))
    os.symlink("1", m.join("to 1"))
    assert_errno(errno.ENOTDIR, os.rename, m.join("0"), m.join("to 1"))


@pytest.mark.parametrize("options", [[], ["--write-back"], ["--metadata-ttl", "minimal"]], ids=" ".join)
def test_a_file_and_a_link_replace_each_other(zc, server, new_bucket, options):
    bucket = new_bucket(server, {"x": b""})
    m = mount(zc, server, bucket, *options)

    def stored(folder):
        found = server.client().list_objects_v2(Bucket=bucket, Prefix=folder + "/")["Contents"]
        return [o["Key"].split("/")[1] for o in found if not o["Key"].endswith("/")]

    check_replacements(m, stored)
    # Replace a file by a link while the file is open for writing.
    write(m.join("target"), b"target")
    with open(m.join("b"), "wb") as f:
        f.write(b"lost")
        f.flush()
        os.symlink("target", m.join("a"))
        os.replace(m.join("a"), m.join("b"))
        f.write(b"lost")
    assert os.readlink(m.join("b")) == "target" and m.read("target") == b"target"
    assert m.umount().returncode == 0
    m = mount(zc, server, bucket)
    assert os.readlink(m.join("b")) == "target" and m.read("0/b") == b"new"


def check_links(m):
    write(m.join("a"), b"a")
    os.symlink("a", m.join("soft"))
    os.link(m.join("a"), m.join("copy"))
    assert_errno(errno.EEXIST, os.link, m.join("a"), m.join("copy"))
    assert_errno(errno.EEXIST, os.symlink, "b", m.join("soft"))
    assert os.readlink(m.join("soft")) == "a"
    assert m.read("soft") == m.read("copy") == b"a"
    os.replace(m.join("soft"), m.join("other"))
    assert sorted(os.listdir(m.path)) == ["a", "copy", "other"]


def test_links_in_a_folder(zc, tmp_path):
    m = zc.mount(f"file://{tmp_path}", "--writable")
    check_links(m)
    check_replacements(m, lambda folder: os.listdir(tmp_path / folder))


def test_links_in_hdfs(zc, hdfs_cluster):
    hdfs_cluster.mkdir("/links")
    check_links(zc.mount(f"{hdfs_cluster.url}/links", "--writable", env=hdfs_cluster.env()))
