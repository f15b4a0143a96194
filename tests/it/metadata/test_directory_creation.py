# SPDX-License-Identifier: Apache-2.0
"""Only one machine can create a directory name, whichever call it uses, and a crashed rename never merges
its files into another machine's directory."""

import concurrent.futures
import ctypes
import errno
import itertools
import os
import threading

import pytest
from botocore.exceptions import ClientError
from servers import s3
from support.gateway import Gateway
from support.held_renames import LOCK, OldLocks, fails_with_eio
from support.tiers import on
from support.webhdfs import HdfsGateway
from support.zcache import wait_for

AT_FDCWD, RENAME_NOREPLACE = -100, 1


def succeeds(call, *args):
    """Returns False if the call fails because its target exists."""
    try:
        call(*args)
    except OSError as e:
        assert e.errno in (errno.EEXIST, errno.ENOTEMPTY)
        return False
    return True


def rename_noreplace(old, new):
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.renameat2(AT_FDCWD, os.fsencode(old), AT_FDCWD, os.fsencode(new), RENAME_NOREPLACE) != 0:
        raise OSError(ctypes.get_errno(), "renameat2")


class Machine:
    """A mount with both gateways that never refreshes a listing. Each method tries to create TOP/final, from
    the machine's own directory TOP/NAME if it renames, and returns whether it succeeded."""

    def __init__(self, zc, place, name):
        self.name = name
        self.hdfs = HdfsGateway.__new__(HdfsGateway)
        self.hdfs.port = s3.free_port()
        self.gateway = Gateway(zc, place.words(), "--writable", "--metadata-ttl", "indefinite",
                               "--hdfs-gateway", str(self.hdfs.port), env=place.env())
        self.mount = self.gateway.mount

    def mkdir(self, top):
        return succeeds(os.mkdir, self.mount.join(top, "final"))

    def rename(self, top):
        return succeeds(os.rename, self.mount.join(top, self.name), self.mount.join(top, "final"))

    def rename_noreplace(self, top):
        return succeeds(rename_noreplace, self.mount.join(top, self.name), self.mount.join(top, "final"))

    def s3_put(self, top):
        client = self.gateway.client()
        client.meta.events.register("before-sign.s3.PutObject",
                                    lambda request, **_: request.headers.add_header("If-None-Match", "*"))
        try:
            client.put_object(Bucket="data", Key=f"{top}/final/", Body=b"")
        except ClientError as e:
            assert e.response["ResponseMetadata"]["HTTPStatusCode"] == 412
            return False
        return True

    def webhdfs_rename(self, top):
        status, _, body = self.hdfs.ask(f"/{top}/{self.name}", "RENAME", "PUT", destination=f"/{top}/final",
                                        renameoptions="NONE")
        assert status == 200 or b"FileAlreadyExists" in body, body
        return status == 200


MAKE_EMPTY = ["mkdir", "s3_put"]
CALLS = [*MAKE_EMPTY, "rename", "rename_noreplace", "webhdfs_rename"]


def directory_of(name):
    """The files of one machine: one that only it has, and one whose name both use."""
    return {f"only_{name}": name.encode(), "sub/shared": name.encode()}


def below(top, files):
    return {f"{top}/{path}": data for path, data in files.items()}


@pytest.fixture(params=["versitygw", "file", on("minio"), on("seaweedfs"), on("webhdfs", pytest.mark.full)])
def source(request, own_source):
    return own_source(request.param)


@pytest.mark.sanitized
def test_the_second_machine_fails(zc, source):
    """The second machine has cached that the name is missing. As on a disk, only a plain rename may replace an
    empty directory."""
    place = source.place("exclusive")
    cases = {f"{first}-{second}": (first, second) for first, second in itertools.product(CALLS, CALLS)}
    place.fill(lambda _: {path: data for top in cases for name in "ab"
                          for path, data in below(f"{top}/{name}", directory_of(name)).items()})
    a, b = Machine(zc, place, "a"), Machine(zc, place, "b")
    results, expected, files = {}, {}, set()
    for top, (first, second) in cases.items():
        assert sorted(os.listdir(b.mount.join(top))) == ["a", "b"]
        assert not os.path.exists(b.mount.join(top, "final"))
        results[top] = getattr(a, first)(top), getattr(b, second)(top)
        replaces = first in MAKE_EMPTY and second == "rename"
        expected[top] = True, replaces
        files |= set(below(f"{top}/{'a' if first in MAKE_EMPTY else 'final'}", directory_of("a")))
        files |= set(below(f"{top}/{'final' if replaces else 'b'}", directory_of("b")))
        if second == "mkdir":  # makedirs(exist_ok=True) checks this right after EEXIST
            assert os.path.isdir(b.mount.join(top, "final")), top
    assert results == expected
    assert set(source.stores[""].names(place.name)) == files


def stored_files(server, bucket):
    client = server.client()
    keys = [o["Key"] for o in client.list_objects_v2(Bucket=bucket)["Contents"] if not o["Key"].endswith("/")]
    return {key: client.get_object(Bucket=bucket, Key=key)["Body"].read() for key in keys}


BOTH = below("a", directory_of("a")) | below("b", directory_of("b"))


def after_rename_of(winner):
    """The files of the bucket when `winner` (None: neither machine) has renamed its directory."""
    return {path: data for name in "ab"
            for path, data in below("final" if name == winner else name, directory_of(name)).items()}


@pytest.mark.parametrize("target", [{}, {"final/": b""}], ids=["missing", "empty"])
def test_one_of_two_concurrent_renames_wins(zc, proxy, new_bucket, target):
    """The first two writes are delayed, so both machines find the target free before either has written."""
    p, server = proxy
    bucket = new_bucket(server, BOTH | target)
    env = {**server.env(), "AWS_ENDPOINT_URL": p.url}
    mounts = {name: zc.mount(f"s3://{bucket}", "--writable", env=env) for name in "ab"}
    p.fault("before", 1, 2, "PUT")
    start = threading.Barrier(2)

    def publish(name):
        start.wait()
        return succeeds(os.rename, mounts[name].join(name), mounts[name].join("final"))

    with concurrent.futures.ThreadPoolExecutor(2) as pool:
        [winner] = itertools.compress("ab", pool.map(publish, "ab"))
    assert stored_files(server, bucket) == after_rename_of(winner)


# The request of machine a's rename at which its daemon is killed -> the machine that gets the name.
CRASHES = {
    "lock": ("PUT /{bucket}/final/", "b"),
    "marker": ("PUT /{bucket}/final/ ", None),
    "copy": ("PUT /{bucket}/final/sub/shared", "a"),
    "unlock": ("DELETE /{bucket}/final/", "a"),
    "delete": ("DELETE /{bucket}/a/sub/shared", "a"),
}


@pytest.fixture(params=["versitygw", on("minio"), on("seaweedfs")])
def any_proxy(request, stores):
    """SeaweedFS does not keep the metadata of a directory marker."""
    server = stores.get(request.param)
    with s3.FaultProxy(server) as p:
        yield p, server


@pytest.mark.sanitized
@pytest.mark.parametrize("step", CRASHES)
def test_a_resumed_rename_keeps_out_of_another_directory(any_proxy, zc, new_bucket, step):
    """Machine b renames its directory to the same name while machine a is down."""
    p, server = any_proxy
    request, winner = CRASHES[step]
    bucket = new_bucket(server, BOTH)
    env = {**server.env(), "AWS_ENDPOINT_URL": p.url}
    a = zc.mount(f"s3://{bucket}", "--writable", env=env)
    p.fault("silent", 1, 1, request.format(bucket=bucket))
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        rename = pool.submit(os.rename, a.join("a"), a.join("final"))
        wait_for(lambda: p.stats()["faults"] or rename.done())
        a.kill()
        assert isinstance(rename.exception(), OSError)
    with OldLocks(server) as later:
        b = zc.mount(f"s3://{bucket}", "--writable", env={**env, "AWS_ENDPOINT_URL": later.url})
        if f"final/{LOCK}" in stored_files(server, bucket):
            with fails_with_eio():
                os.rename(b.join("b"), b.join("final"))
        else:
            assert succeeds(os.rename, b.join("b"), b.join("final")) == (winner == "b")
        b.umount().check_returncode()
    zc.mount(f"s3://{bucket}", "--writable", env=env, point=a.path, cache=a.cache)
    assert stored_files(server, bucket) == after_rename_of(winner)


def test_lost_responses_do_not_look_like_a_rival(zc, proxy, new_bucket):
    """The store executes a conditional write, and the retry then finds the key that it created."""
    p, server = proxy
    bucket = new_bucket(server, BOTH)
    m = zc.mount(f"s3://{bucket}", "--writable", env={**server.env(), "AWS_ENDPOINT_URL": p.url})
    p.fault("lose", 1, 2, f"PUT /{bucket}/made/")
    os.mkdir(m.join("made"))
    p.fault("lose", 1, 2, f"PUT /{bucket}/final/.")
    p.fault("lose", 1, 2, f"PUT /{bucket}/final/ ")
    rename_noreplace(m.join("a"), m.join("final"))
    assert p.stats()["faults"] >= 3
    assert stored_files(server, bucket) == after_rename_of("a")
