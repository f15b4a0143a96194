# SPDX-License-Identifier: Apache-2.0
"""Namespace operations in generated buckets whose keys are legal in S3, but not all valid paths."""

import contextlib
import os
import random
import shutil

import pytest
from servers.writestore import WriteStore

COMPONENTS = ["", "", ".", "..", "a", "a", "b", " ", "a b", "a+b", "%2F", "%", "?x=1", "#", "\\", "<&>", "é", "\n",
              "\t", "a.rclonelink", ".rclonelink", "a_$folder$", "n" * 255, "n" * 256]
ALWAYS = {"logs//": b"", "/": b"", "full/": b"bytes in a marker", "../up": b"up", "file": b"file", "file/below": b"x"}


def generate(seed):
    """Returns objects by their keys relative to a directory."""
    rng, objects = random.Random(seed), dict(ALWAYS)
    for number in range(25):
        key = "/".join(rng.choices(COMPONENTS, k=rng.randint(1, 3))) + rng.choice(["", "", "/"])
        objects[key] = rng.choice([b"", b"%d" % number])
    return objects | {"": b""}


def below(directory, objects):
    return {f"{directory}/{key}": data for key, data in objects.items()}


def check_operations(m, objects, contents):
    """The bucket has the objects below "run", and the file "up"."""
    os.rename(m.join("run"), m.join("done"))
    assert contents() == below("done", objects) | {"up": b"outside"}

    for top, directories, files in os.walk(m.join("done"), topdown=False):
        for number, name in enumerate(files + directories):
            path = os.path.join(top, name)
            if name in files and not os.path.islink(path):
                assert m.read(path) == objects[path.removeprefix(m.join("done/"))]
            os.rename(path, os.path.join(top, f"renamed-{number}"))
    assert sorted(filter(None, contents().values())) == sorted(filter(None, [*objects.values(), b"outside"]))

    shutil.rmtree(m.join("done"), ignore_errors=True)  # hidden keys keep their directories
    assert m.read("up") == b"outside" and {b"outside", b"up"} <= set(contents().values())
    assert m.umount().returncode == 0


@pytest.mark.sanitized
@pytest.mark.parametrize("seed", [0, 1, *(pytest.param(seed, marks=pytest.mark.full) for seed in range(2, 20))])
def test_renames_keep_every_odd_key(zc, seed):
    objects, lacks = generate(seed), {"copy", "part copy"} if seed % 2 else ()
    with WriteStore(below("run", objects) | {"up": b"outside"}, lacks=lacks) as store:
        check_operations(zc.mount("s3://bucket", "--writable", server=store), objects, store.contents)


@pytest.mark.full
@pytest.mark.parametrize("kind", ["ceph", "garage"])
def test_renames_keep_every_odd_key_on_a_real_server(zc, stores, new_bucket, kind):
    def contents():
        return {entry["Key"]: client.get_object(Bucket=bucket, Key=entry["Key"])["Body"].read()
                for entry in client.list_objects_v2(Bucket=bucket)["Contents"]}

    server, objects = stores.get(kind), generate(0)
    bucket, client = new_bucket(server, below("run", objects) | {"up": b"outside"}), server.client()
    check_operations(zc.mount(f"s3://{bucket}", "--writable", server=server), objects, contents)


ODD_LISTINGS = {
    "huge size": (b"<Size>4<", b"<Size>999999999999999999<"),
    "zero size": (b"<Size>4<", b"<Size>0<"),
    "long ETag": (b"<ETag>", b"<ETag>" + b"e" * 300),
    "ETag with a line break": (b'<ETag>"', b'<ETag>"\nx-injected: 1\n'),
    "distant time": (b"<LastModified>2", b"<LastModified>9"),
    "key outside the prefix": (b"<Key>run/a", b"<Key>/a"),
    "empty key": (b"<Key>run/a", b"<Key>"),
    "repeated key": (b"<Key>run/b", b"<Key>run/a"),
}


@pytest.mark.sanitized
@pytest.mark.parametrize("kind", ODD_LISTINGS)
def test_the_daemon_survives_a_wrong_listing(zc, kind):
    class Store(WriteStore):
        def listing(self, query):
            return super().listing(query).replace(*ODD_LISTINGS[kind])

    headers = set()
    with Store({"run/a": b"aaaa", "run/b": b"bbbb", "up": b"outside"}) as store:
        store.before = lambda _, request: headers.update(request.headers)
        m = zc.mount("s3://bucket", "--writable", server=store, env={"AWS_MAX_ATTEMPTS": "1"})
        for operation in (lambda: os.listdir(m.join("run")), lambda: os.rename(m.join("run"), m.join("done"))):
            with contextlib.suppress(OSError):
                operation()
            for name in "run/a", "done/a":
                with contextlib.suppress(OSError), open(m.join(name), "rb") as file:
                    assert b"aaaa".startswith(file.read(4))
        assert {b"aaaa", b"bbbb"} <= set(store.contents().values()) and "x-injected" not in headers
        assert m.umount().returncode == 0
