# SPDX-License-Identifier: Apache-2.0
# ruff: noqa: F811 (parameters name imported fixtures)
"""Changes that follow an unlink whose deletion still waits for a save in another directory (--write-back)."""

import os
from pathlib import Path

import pytest
from servers.filterproxy import FilterProxy
from support.data import MIB
from support.filtered_bucket import DENIED, Bucket
from support.loopback import Nodes
from support.outage import outage  # noqa: F401
from support.zcache import wait_for

# name -> (a command that follows the unlink of d/f, all files afterwards). None stands for the bytes of the unlinked
# file, which give a later save the same ETag.
SUCCESSORS = {
    "create": ("printf new >d/f", {"d/f": b"new"}),
    "append": ("printf new >>d/f", {"d/f": b"new"}),
    "same-version": ("head -c $SIZE /dev/zero >d/f", {"d/f": None}),
    "rename": ("printf new >d/f.tmp; mv d/f.tmp d/f", {"d/f": b"new"}),
    "replace": ("printf new >d/f.tmp; perl -e 'rename q(d/f.tmp), q(d/f) or die'", {"d/f": b"new"}),
    "link": ("printf new >g; ln g d/f", {"g": b"new", "d/f": b"new"}),
    "mkdir": ("mkdir d/f; printf new >d/f/g", {"d/f/g": b"new"}),
    "rename-parent": ("printf new >d/g; mv d e; mkdir d; printf new >d/f", {"e/g": b"new", "d/f": b"new"}),
    "remove-parent": ("rmdir d; mkdir d; printf new >d/f", {"d/f": b"new"}),
    "replace-parent": ("mkdir e; head -c $SIZE /dev/zero >e/f; mv -T e d", {"d/f": None}),
}


@pytest.mark.parametrize(("size", "options"), [
    pytest.param(MIB, [], id="large"),
    pytest.param(1, [], id="small", marks=pytest.mark.full),
    pytest.param(MIB, ["--defer-renames"], id="defer-renames", marks=pytest.mark.full)])
def test_a_deferred_deletion_spares_later_saves_of_its_name(outage, size, options):
    outage.start({f"{name}/d/f": bytes(size) for name in SUCCESSORS} | {"save": b"old"}, "--write-back", *options)
    outage.proxy.fault("held", match=f"PUT /{outage.bucket}/save")
    Path(outage.mount, "save").write_bytes(b"new")
    jobs, expected = {}, {"save": b"new"}
    for name, (command, files) in SUCCESSORS.items():
        jobs[name] = outage.job(name, "os.unlink('d/f')", f"os.execlp('sh', 'sh', '-ec', 'SIZE={size};' {command!r})")
        expected |= {f"{name}/{path}": data or bytes(size) for path, data in files.items()}
        assert outage.stored(f"{name}/d/f")
    outage.call(*jobs.values())
    outage.proxy.clear()
    assert {name: job.wait(120) for name, job in jobs.items()} == dict.fromkeys(jobs, 0)
    assert outage.mount.umount().returncode == 0
    listing = outage.server.client().list_objects_v2(Bucket=outage.bucket)["Contents"]
    assert {found["Key"]: outage.stored(found["Key"]) for found in listing if found["Size"]} == expected


@pytest.mark.parametrize("clustered", [False, True], ids=["alone", "cluster"])
def test_an_unlink_waits_if_a_link_its_directory_or_another_node_depends_on_it(outage, zc, clustered):
    waits = {"run/latest": True, "links/best": True, "other/READY": clustered}
    outage.start(dict.fromkeys(["run/latest", "run/2/config", "links/best.rclonelink", "other/READY"], b"1"),
                 "--write-back", *(["--bind", Nodes(zc).address(1)] if clustered else []))
    jobs = {path: outage.job("", f"os.lstat({path!r})", f"os.unlink({path!r})") for path in waits}
    outage.proxy.fault("held", match=f"PUT /{outage.bucket}/run/2/model")
    Path(outage.mount, "run/2/model").write_bytes(b"new")
    outage.call(*jobs.values())
    assert clustered or jobs["other/READY"].wait(120) == 0
    assert outage.survivors(jobs, 2) == [path for path in waits if waits[path]]
    outage.proxy.clear()
    assert [job.wait(120) for job in jobs.values()] == [0, 0, 0]


def test_a_tree_is_removed_during_an_upload_elsewhere(outage):
    removals = {"python": "import shutil; shutil.rmtree('old')", "rm": "os.execlp('rm', 'rm', '-r', 'old')"}
    outage.start({f"{tool}/old/{name}": f"{tool}{name}".encode() for tool in removals
                  for name in ("a", "b/c", "b/d/e", "f")}, "--write-back")
    jobs = [outage.job(tool, "os.close(written('old/a')); os.close(written('old/b/new'))", call)
            for tool, call in removals.items()]
    outage.proxy.fault("held", match=f"PUT /{outage.bucket}/save")
    Path(outage.mount, "save").write_bytes(b"new")
    outage.call(*jobs)
    assert outage.survivors(dict(enumerate(jobs)), 3) == [0, 1]
    outage.proxy.clear()
    assert [job.wait(120) for job in jobs] == [0, 0]
    listing = outage.server.client().list_objects_v2(Bucket=outage.bucket)["Contents"]
    assert [found["Key"] for found in listing if "old" in found["Key"]] == []


def test_a_deferred_deletion_happens_although_versions_change_their_form(outage):
    """A source that has shown only one ETag, with two times, switches to versions of time and size."""
    outage.start({"d/f": b"old", "e/empty": b""}, "--write-back")
    m, client = outage.mount, outage.server.client()
    outage.proxy.fault("held", match=f"PUT /{outage.bucket}/save")
    Path(m, "save").write_bytes(b"new")
    assert os.listdir(m.join("d")) == ["f"]
    os.unlink(m.join("d/f"))  # takes a second
    client.put_object(Bucket=outage.bucket, Key="e/copy", Body=b"old")
    assert "copy" in os.listdir(m.join("e"))
    outage.proxy.clear()
    assert m.umount().returncode == 0
    with pytest.raises(client.exceptions.NoSuchKey):
        outage.stored("d/f")


def test_an_unlink_is_deferred_although_versions_have_changed_their_form_since_the_listing(outage):
    outage.start({"d/f": b"old", "e/empty": b""}, "--write-back")
    deleter, client = outage.job("d", "", "os.unlink('f')"), outage.server.client()

    def copy_has_another_time():
        client.put_object(Bucket=outage.bucket, Key="e/copy", Body=b"old")
        return len({client.head_object(Bucket=outage.bucket, Key=key)["LastModified"] for key in ("d/f", "e/copy")}) > 1

    wait_for(copy_has_another_time, step=0.3)
    assert "copy" in os.listdir(outage.mount.join("e"))
    outage.proxy.fault("held", match=f"PUT /{outage.bucket}/save")
    Path(outage.mount, "save").write_bytes(b"new")
    outage.call(deleter)
    assert outage.survivors({"unlink": deleter}) == [] and outage.stored("d/f") == b"old"
    outage.proxy.clear()
    assert outage.mount.umount().returncode == 0
    with pytest.raises(client.exceptions.NoSuchKey):
        outage.stored("d/f")


@pytest.mark.parametrize("save", ["accepted", "rejected"])
def test_removing_the_source_completes_a_deletion_only_after_its_save(zc, stores, new_bucket, save):
    server = stores.get("versitygw")
    with FilterProxy(server) as proxy:
        bucket = Bucket(zc, server, new_bucket(server, {"d/f": b"old", "d/g": b"old"}), proxy)
        source = f"/a=s3://{bucket.name}"
        m = zc.mount([source], "--writable", "--write-back", server=proxy)
        bucket.reject("PutObject", DENIED)
        Path(m, "a/save").write_bytes(b"new")
        os.unlink(m.join("a/d/f"))
        assert bucket.get("d/f") == b"old"
        if save == "accepted":
            bucket.reject(None)
            zc.ok("source", "remove", m, "/a")
            assert (bucket.get("save"), bucket.get("d/f")) == (b"new", None)
        else:
            zc.fails("source", "remove", m, "/a", words="does not have 1 file", status=1)
            bucket.reject(None)
            zc.ok("source", "add", m, source, env=proxy.env())
            wait_for(lambda: bucket.get("save") == b"new")
            assert m.read("a/d/f") == b"old"
        assert m.umount().returncode == 0
        assert ("d/f was unlinked, but stays in the store" in zc.log_tail()) == (save == "rejected")
