# SPDX-License-Identifier: Apache-2.0
"""Sources of a running mount: paths that show the same files see each other's writes at once, and removing a
source reports the files that the store does not have."""

import json
import os

import pytest
from support.sources import Source
from support.tiers import on
from support.zcache import wait_for


def write(path, data, mode="wb"):
    with open(path, mode) as f:
        f.write(data)


def tree_of(top):
    """Returns {path: content, or None for a directory}."""
    found = {}
    for at, directories, files in os.walk(top):
        found |= {os.path.relpath(os.path.join(at, name), top): None for name in directories}
        for name in files:
            with open(os.path.join(at, name), "rb") as f:
                found[os.path.relpath(f.name, top)] = f.read()
    return found


def save(top):
    write(f"{top}/f.tmp", b"saved")
    os.rename(f"{top}/f.tmp", f"{top}/f")


CHANGES = {
    "create": lambda top: write(f"{top}/new", b"new"),
    "overwrite": lambda top: write(f"{top}/f", b"NEW"),
    "append": lambda top: write(f"{top}/f", b" more", "ab"),
    "save": save,
    "unlink": lambda top: os.unlink(f"{top}/f"),
    "link": lambda top: os.link(f"{top}/f", f"{top}/new"),
    "rename": lambda top: os.rename(f"{top}/f", f"{top}/new"),
    "mkdir": lambda top: os.mkdir(f"{top}/new"),
    "rename directory": lambda top: os.rename(f"{top}/d", f"{top}/new"),
}
# Paths of the mount that show the source's directory "in ner". The last source is read-only.
VIEWS = ["whole/in ner", "twin/in ner", "part", "added/in ner"]


@pytest.mark.sanitized
@pytest.mark.parametrize("kind", ["versitygw", "file", on("webhdfs", pytest.mark.full)])
def test_every_path_sees_the_write(zc, work, request, kind):
    source = Source(kind, os.path.join(work, "store"), lambda: request.getfixturevalue("hdfs_cluster"))
    request.addfinalizer(source.stop)
    place = source.place("aliases")
    cases = {f"{change}-{i}": (change, VIEWS[i]) for change in CHANGES for i in (0, 2)}
    place.fill(lambda _: {f"in ner/{top}/{name}": b"old" for top in cases for name in ("f", "d/g")})
    [url] = place.words()
    m = zc.mount([f"/whole={url}", f"/twin={url}", f"/part={url}/in ner"], "--writable",
                 "--metadata-ttl", "indefinite", env=place.env())
    zc.ok("source", "add", "--no-writable", m, f"/added={url}", env=place.env())
    stale = []
    for top, (change, writer) in cases.items():
        for view in VIEWS:
            assert tree_of(m.join(view, top)) == {"f": b"old", "d": None, "d/g": b"old"}
            assert not os.path.exists(m.join(view, top, "new"))
        CHANGES[change](m.join(writer, top))
        seen = [(os.path.exists(m.join(view, top, "new")), tree_of(m.join(view, top))) for view in reversed(VIEWS)]
        if any(one != seen[0] for one in seen):
            stale.append((top, seen))
    assert stale == []


# Why the store lacks the file -> (options of the source, the file's name, options of `source remove`).
UNSENT = {
    "write-back": (["--write-back"], "late", []),
    "write-back, forced": (["--write-back"], "late", ["--force"]),
    "temporary name": ([], "late.tmp", []),
}


@pytest.mark.parametrize("case", UNSENT)
def test_remove_fails_if_a_file_is_unsent(zc, proxy, new_bucket, case):
    p, server = proxy
    options, name, remove_options = UNSENT[case]
    bucket, other = new_bucket(server), new_bucket(server)
    env = {**server.env(), "AWS_ENDPOINT_URL": p.url}
    m = zc.mount([f"/w=s3://{bucket}", f"/other=s3://{other}"], "--writable", *options, env=env)
    p.fault("denied", 1, 0, f"PUT /{bucket}/late")
    write(m.join("w", name), b"late")
    zc.fails("source", "remove", *remove_options, m, "/w", words=["/w is removed", "1 file ", "zcache staged"],
             status=1)
    zc.ok("source", "remove", m, "/other")
    assert os.listdir(m) == []
    p.clear()
    zc.ok("source", "add", m, f"/w=s3://{bucket}", env=env)
    wait_for(lambda: not json.loads(zc.ok("staged", "list", "--json", m).stdout)["files"])
    assert server.client().get_object(Bucket=bucket, Key=name)["Body"].read() == b"late"
    zc.ok("source", "remove", m, "/w")
