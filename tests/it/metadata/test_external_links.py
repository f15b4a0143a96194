# SPDX-License-Identifier: Apache-2.0
"""Tests that a symbolic link leads out of the mount only if this mount has created it, or with the option."""

import concurrent.futures
import os
import random
import re
import subprocess
import threading
from pathlib import Path

import pytest
from servers.filterproxy import Rejection
from support.gateway import Gateway
from support.loopback import Nodes
from support.planted_links import LOCAL, REFUSED, follow, local_file  # noqa: F401
from support.recipes import examples, run_in_sandbox
from support.seeds import seeds_or
from support.users import open_place  # noqa: F401
from support.view import linked
from support.watched_bucket import watched_bucket  # noqa: F401
from support.zcache import wait_for

OPTION = "--allow-external-links"
SAMPLE = b"sample"


def mount(zc, bucket, *options):
    return zc.mount(bucket.url, *options, server=bucket)


def follow_in_namespace(work, mounts, paths):
    """Like `follow` for each path, in a container that has only these bind mounts of zcache's mounts.
    `mounts` maps a place below `work` to a directory."""
    script = "".join(f"mkdir -p {place}; mount --bind {directory} {place}; " for place, directory in mounts.items())
    script += "for m in m[0-9]; do umount --lazy --recursive $m; done; "
    script += 'for path; do cat "$path" 2>&1 | sed "s/.*Permission denied/EACCES/" | tr -d "\\n"; echo; done'
    lines = subprocess.check_output(["unshare", "--mount", "sh", "-ec", script, "sh", *paths], cwd=work).splitlines()
    return [REFUSED if line == REFUSED.encode() else line for line in lines]


# ------------------------------------------------------------------ links of other clients


@pytest.mark.in_default
@pytest.mark.sanitized
@pytest.mark.parametrize("allowed", [False, True], ids=["default", "option"])
def test_stored_links_stay_in_the_mount(zc, bucket, local, allowed):
    point, cache = zc.place()
    name = Path(point).name
    inside = ["0.jpg", "./0.jpg", "../train/0.jpg", ".//..///train/0.jpg", "top/train/0.jpg", f"{point}/train/0.jpg",
              f"/..{point}//train/0.jpg", f"../../{name}/train/0.jpg", "sub/../0.jpg", "deep/../../0.jpg",
              f"top/../{name}/train/0.jpg"]
    outside = [local, "../../local", "./.././../local", "top/../local", "sub/../../../local", "sub/up/../../local",
               f"{point}/../local", f"{point}/train/top/../local", f"{point}.cache/../local", "../" * 50 + local,
               "top.rclonelink/../local", "out", "above/local", f"/proc/self/root{local}"]
    bucket.write({"train/0.jpg": SAMPLE, "train/sub/dir/f": b"", "train/top": "..", "train/above": "../..",
                  "train/deep": "sub/dir", "train/sub/up": "..", "train/out": local})
    bucket.write({f"train/link{i}": target for i, target in enumerate(inside + outside)})
    m = zc.mount(bucket.url, *[OPTION] * allowed, server=bucket, point=point, cache=cache)
    expected = dict.fromkeys(inside, SAMPLE) | dict.fromkeys(outside, LOCAL if allowed else REFUSED)
    for _ in "downloaded", "cached":
        assert {target: follow(m, f"train/link{i}") for i, target in enumerate(expected)} == expected
    assert m.status()["sources"][0]["fetch"]["refused_links"] == (0 if allowed else 2 * len(outside))
    assert (f"/train/link{len(inside)} -> {local} is refused" in zc.log_tail()) != allowed
    assert (OPTION in zc.log_tail()) != allowed


@pytest.mark.sanitized
def test_a_target_may_enter_the_mount_through_local_links(zc, bucket, local, work):
    """As on a cluster whose /scratch is a link, where a job has stored `latest` with an absolute target."""
    point, cache = zc.place()
    name = Path(point).name
    for link, target in {"parent": Path(point).parent, "mount": point, "train": "mount/train", "loop": "loop",
                         "file": local, "own-root": "/proc/self/root"}.items():
        Path(work, link).symlink_to(target)
    inside = [f"parent/{name}/train/0.jpg", "mount/train/0.jpg", "train/0.jpg", "./train//0.jpg",
              "train/../train/0.jpg", f"parent/../{Path(point).parent.name}/{name}/train/0.jpg"]
    outside = ["file", "loop/0.jpg", "none/0.jpg", "mount/../local", "train/top/../local", "train/out",
               f"own-root{point}/train/0.jpg"]
    bucket.write({"train/0.jpg": SAMPLE, "train/top": "..", "train/out": local})
    bucket.write({f"link{i}": f"{work}/{target}" for i, target in enumerate(inside + outside)})
    m = zc.mount(bucket.url, server=bucket, point=point, cache=cache)
    expected = dict.fromkeys(inside, SAMPLE) | dict.fromkeys(outside, REFUSED)
    assert {target: follow(m, f"link{i}") for i, target in enumerate(expected)} == expected
    assert os.readlink(m.join("link0")) == f"{work}/{inside[0]}"  # a job may prune all files but this one


def test_the_kernel_gets_no_target_that_a_later_change_could_turn_outwards(zc, bucket):
    """Another client could replace "a" by a link to the root between the daemon's check and the kernel's walk."""
    targets = {"a/../f": "f", "latest/../config": "../runs/config", "a/..": ".", "../d/./a//": "../d/./a//",
               "none/f": "none/f"}
    unprovable = ["none/../f", "f/../f", "loop/../f", "a/../" * 800 + "f"]
    bucket.write({"d/a/f": b"", "d/f": b"", "d/latest": "../runs/5", "runs/5/f": b"", "d/loop": "loop"})
    bucket.write({f"d/{i}": target for i, target in enumerate([*targets, *unprovable])})
    m = mount(zc, bucket)
    assert [os.readlink(m.join(f"d/{i}")) for i in range(len(targets))] == list(targets.values())
    assert {follow(m, f"d/{len(targets) + i}") for i in range(len(unprovable))} == {REFUSED}
    assert follow(m, "d/loop") == "ELOOP"


def test_a_link_that_cannot_be_checked_is_not_followed(zc, bucket, local):
    bucket.write({"top": ".", "link": "top/../local"})
    m = mount(zc, bucket, "--prefetch", "off", "--read-timeout", "1s")
    bucket.filter = lambda request: Rejection(500, "InternalError") if request.key == "top.rclonelink" else None
    assert follow(m, "link") == "EIO"


def resolve(root, own, here, path, trusted=True, depth=0):
    """Resolves a path on a local disk. Raises PermissionError once a link that is not in `own` has led out of `root`,
    and FileNotFoundError at a missing name or a loop."""
    for name in path.split("/"):
        step = Path(os.path.normpath(here / name))
        if not here.is_dir() or not os.path.lexists(step) or depth > 6:
            raise FileNotFoundError
        if step.is_symlink():
            step = resolve(root, own, here, os.readlink(step), trusted and step in own, depth + 1)
        if not trusted and not step.is_relative_to(root):
            raise PermissionError
        here = step
    return here


@pytest.mark.parametrize("seed", seeds_or(range(1, 3)))
def test_random_links_lead_where_they_do_on_a_disk_or_are_refused(zc, bucket, work, seed):
    """The local tree has the same links and the same surroundings as the mount."""
    rng = random.Random(seed)
    roots = [Path(work, side, "above", "root").resolve() for side in ("mount", "disk")]
    directories = ["", "a/", "a/a/", "b/", "b/a/"]
    for root in roots:
        root.mkdir(parents=True)
        for directory in root.parent, root.parent.parent:
            (directory / "f").write_bytes(LOCAL)
    for directory in directories:
        (roots[1] / directory).mkdir(exist_ok=True)
        (roots[1] / directory / "f").write_text(directory + "f")
    bucket.write({directory + "f": f"{directory}f".encode() for directory in directories})

    def target(*last):
        return "/".join(rng.choices(["..", "..", "..", "a", "b", "x", "y", "z", "."], k=rng.randint(1, 4)) + list(last))

    hops = {directory + name: target() for directory in directories for name in "xyz"}
    links = {f"{rng.choice(directories)}{i}": target("f") for i in range(150)}
    own = {path for path in hops | links if rng.random() < 0.25}
    bucket.write({path: text for path, text in (hops | links).items() if path not in own})
    zc.mount(bucket.url, "--writable", server=bucket, point=str(roots[0]), cache=zc.place()[1])
    for path, text in (hops | links).items():
        for root in roots[path not in own:]:
            (root / path).symlink_to(text)
    results = set()
    for path, text in links.items():
        found, expected = (follow(root, path) for root in roots)
        try:
            resolve(roots[1], {roots[1] / link for link in own}, roots[1], path)
        except PermissionError:
            expected = REFUSED
        except FileNotFoundError:
            expected = found if isinstance(found, str) else expected  # any error will do
        assert found == expected, (path, text)
        results.add(found)
    assert REFUSED in results and len([result for result in results if isinstance(result, bytes)]) > 2


@pytest.mark.parametrize("option", ["--snapshot", "--keep-cache", "--metadata-ttl=minimal"])
def test_a_mount_with_the_option_leaves_no_trust_behind(zc, bucket, local, work, option):
    bucket.write({"out": local, "f": SAMPLE, "in": "f"})
    first = zc.mount(bucket.url, OPTION, server=bucket, keep=option == "--keep-cache")
    assert follow(first, "out") == LOCAL
    zc.ok("snapshot", "save", f"{work}/snapshot", first)
    assert first.umount().returncode == 0
    options = [option, f"{work}/snapshot"] if option == "--snapshot" else [option]
    m = zc.mount(bucket.url, *options, server=bucket, point=first.path, cache=first.cache, keep=first.keep)
    assert [follow(m, "out"), follow(m, "in")] == [REFUSED, SAMPLE]


def test_the_option_applies_to_one_source(zc, bucket, local, work):
    """A checked link may lead into a source with the option, but not out of the mount through that source."""
    bucket.write({"env/f": SAMPLE, "env/out": local, "env/above": work, "data/out": local, "data/in": "../env/f",
                  "data/env": "../env", "data/1": "../env/out", "data/2": "env/above/local", "data/3": "env/f"})
    m = zc.mount([f"/{name}={bucket.url}/{name}" for name in ("env", "data")], f"{OPTION}=/env", server=bucket)
    assert [follow(m, "env/out"), follow(m, "data/in"), follow(m, "data/3")] == [LOCAL, SAMPLE, SAMPLE]
    assert {follow(m, "data", name) for name in ("out", "1", "2")} == {REFUSED}
    zc.ok("source", "add", OPTION, m, f"/added={bucket.url}/data")
    zc.ok("source", "add", "--cache-scope", "tenant", m, f"/tenant={bucket.url}/data")
    assert [follow(m, "added/out"), follow(m, "tenant/in")] == [LOCAL, REFUSED]


def test_the_option_is_rejected_where_it_has_no_effect(zc, bucket, local, work):
    Path(work, "source").mkdir()
    Path(work, "source", "out.rclonelink").write_text(local)
    assert follow(zc.mount(f"file://{work}/source"), "out") == LOCAL
    point, _ = zc.place()
    for source in f"file://{work}/source", "webhdfs://127.0.0.1:1/":
        zc.fails("mount", OPTION, source, point, words=[OPTION, "has no effect"])
    for option in OPTION, f"{OPTION}=/a":
        zc.fails("serve", "--keep-cache", option, f"/a={bucket.url}", "@unused", env=bucket.env(),
                 words=[OPTION, "has no effect"])


def test_tools_report_a_refused_link_and_can_remove_it(zc, bucket, local, work):
    bucket.write({"d/a": SAMPLE, "d/out": local, "d/z": "a", "other": local})
    m = mount(zc, bucket, "--writable")

    def run(command):
        return subprocess.run(command, shell=True, cwd=m.path, capture_output=True, text=True, check=False)

    for command in "ls d", "find d -type l", "du -a d":
        assert (run(command).returncode, "out" in run(command).stdout) == (0, True), command
    for command in "ls -l d", "cp -a d cp", "cp -rL d plain", "rsync -a d/ rsync", f"tar -C d -cf {work}/d.tar .":
        done = run(command)
        assert done.returncode != 0 and re.search("out.*Permission denied", done.stderr), command
    assert run(f"mkdir tar; tar -C tar -xf {work}/d.tar").returncode == 0
    for copy in "cp", "plain", "rsync", "tar":
        assert sorted(os.listdir(m.join(copy))) == ["a", "z"] and follow(m, copy, "z") == SAMPLE, copy
    assert run("echo overwritten > d/out").returncode != 0 and follow(local) == LOCAL
    assert run("mv d/out d/moved && rm -r d && ln -sfn cp/a other && cat other").stdout == "sample"
    assert not os.path.lexists(m.join("d"))


def test_the_check_of_a_hub_cache_needs_no_lookups(zc, bucket, local):
    """The mount has an own link, as Weights & Biases makes one to its log."""
    bucket.write({"hub/blobs/1": SAMPLE, "hub/snapshots/c/config.json": "../../blobs/1"})
    lookups = []
    for options in [OPTION], []:
        m = mount(zc, bucket, "--writable", "--metadata-ttl", "minimal", "--prefetch", "off", *options)
        os.symlink(local, m.join(f"debug{len(options)}.log"))
        before = m.status()["vfs"]["lookups"]
        assert follow(m, "hub/snapshots/c/config.json") == SAMPLE
        lookups.append(m.status()["vfs"]["lookups"] - before)
    assert lookups[0] == lookups[1]


# ------------------------------------------------------------------ own links


# A script that runs after `ln -s LOCAL d/e/own`, and what the paths then give. d/e/foreign has the same target, and
# d/e/deep leads to the file "local" in the mount's root.
CHANGES = {
    ":": {"d/e/own": LOCAL, "d/e/foreign": REFUSED, "d/e/deep": SAMPLE},
    "mv d/e/own new": {"new": LOCAL},
    "mv d/e/foreign new": {"new": REFUSED},
    "mv d/e/foreign d/e/own": {"d/e/own": REFUSED},
    "mv d/e/own d/e/foreign": {"d/e/foreign": LOCAL},
    "rm d/e/own; mv d/e/foreign d/e/own": {"d/e/own": REFUSED},
    "touch f; mv f d/e/own; mv d/e/foreign d/e/own": {"d/e/own": REFUSED},
    "mv d/e/own new; mv d/e/foreign d/e/own": {"d/e/own": REFUSED},
    "mv d/e e": {"e/own": LOCAL, "e/foreign": REFUSED, "e/deep": REFUSED},
    "mkdir x; mv d x/y; mv x z": {"z/y/e/own": LOCAL, "z/y/e/foreign": REFUSED},
    "mv d x; mkdir -p d/e; mv x/e/foreign d/e/own": {"d/e/own": REFUSED, "x/e/own": LOCAL},
    "mv d/e/deep d/deep": {"d/deep": REFUSED},
    "ln -s ../../local d/e/new; mv d/e/new d/new": {"d/new": LOCAL},
    "ln -P d/e/own a; ln -P d/e/foreign b; rm d/e/own": {"a": LOCAL, "b": REFUSED},
    "cp -a d/e/own copy": {"copy": LOCAL},
    "ln -s d/e/own python; ln -s d/e/foreign other": {"python": LOCAL, "other": REFUSED},
    'printf %s "$LOCAL" > f; mv f new.rclonelink': {"new": REFUSED},
}


@pytest.mark.parametrize("options", [[], pytest.param(["--write-back", "--defer-renames"], marks=pytest.mark.nightly)],
                         ids=["", "deferred"])
def test_a_link_stays_own_or_foreign_through_changes(zc, bucket, local, options):
    for number, (script, expected) in enumerate(CHANGES.items()):
        bucket.write({f"{number}/local": SAMPLE, f"{number}/d/e/foreign": local, f"{number}/d/e/deep": "../../local"})
        m = zc.mount(f"{bucket.url}/{number}", "--writable", *options, server=bucket)
        os.symlink(local, m.join("d/e/own"))
        assert follow(m, "d/e/deep") == SAMPLE
        subprocess.run(["sh", "-ec", script], cwd=m.path, env={**os.environ, "LOCAL": local}, check=True)
        wait_for(lambda m=m: m.status()["stage"]["unsent"] == 0)
        assert {path: follow(m, path) for path in expected} == expected, script
        assert m.umount().returncode == 0


@pytest.mark.sanitized
def test_other_clients_cannot_use_an_own_link(zc, bucket, local, work):
    m = mount(zc, bucket, "--writable", "--metadata-ttl", "minimal")
    Path(work, "other").write_bytes(b"other")
    for name, target in {"replaced": f"{work}/other", "scratch": work, "alias": "scratch", "own": local}.items():
        os.symlink(target, m.join(name))
    planted = {"replaced": local, "copy": local, "d/own": local, "1": "own", "2": "scratch/local", "3": "alias/local",
               "4": "here/scratch/local", "5": "scratch.rclonelink/local", "6": f"{m}/scratch/local",
               "7": "d/../scratch/local"}
    bucket.write(planted | {"here": "."})
    assert {name: follow(m, name) for name in planted} == dict.fromkeys(planted, REFUSED)
    assert follow(m, "alias/local") == LOCAL


@pytest.mark.threads
def test_an_own_link_is_never_refused_while_it_is_replaced(zc, bucket, local, work):
    Path(work, "second").write_bytes(LOCAL)
    m = mount(zc, bucket, "--writable")
    os.symlink(local, m.join("latest"))
    over = threading.Event()

    def read(_):
        results = {follow(m, "latest")}
        while not over.is_set():
            results.add(follow(m, "latest"))
        return results

    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        readers = pool.map(read, range(4))
        try:
            for i in range(60):
                os.symlink([f"{work}/second", local][i % 2], m.join("new"))
                os.replace(m.join("new"), m.join("latest"))
        finally:
            over.set()
        assert set().union(*readers) == {LOCAL}


def test_a_source_that_is_added_again_has_no_own_links(zc, bucket, local):
    m = zc.mount([f"/a={bucket.url}/a", f"/b={bucket.url}/b"], "--writable", server=bucket)
    for name in "ab":
        os.symlink(local, m.join(name, "own"))
    zc.ok("source", "remove", m, "/b")
    zc.ok("source", "add", m, f"/b={bucket.url}/b")
    assert [follow(m, "a/own"), follow(m, "b/own")] == [LOCAL, REFUSED]


@pytest.mark.nightly
def test_a_link_is_own_only_on_its_node(zc, bucket, local):
    nodes = [Nodes(zc).start(i, bucket.url, "--writable", server=bucket) for i in (1, 2)]
    Nodes.meet(*nodes)
    os.symlink(local, nodes[0].join("out"))
    assert [follow(node, "out") for node in nodes] == [LOCAL, REFUSED]


@pytest.mark.nightly
def test_a_gateways_client_creates_no_own_link(zc, bucket, local):
    g = Gateway(zc, bucket.url, "--writable", server=bucket)
    g.client().put_object(Bucket="data", Key="out.rclonelink", Body=local)
    assert follow(g.mount, "out") == REFUSED


# ------------------------------------------------------------------ bind mounts


@pytest.mark.needs("root")
def test_a_link_does_not_climb_out_of_a_bind_mount(zc, bucket, local, work):
    """In the bucket, "../local" is harmless. In a container that has only the directory, it is the container's file."""
    bucket.write({"local": SAMPLE, "train/f": SAMPLE, "train/up": "../local", "train/sub/in": "../f",
                  "train/sub/top": "..", "train/chain": "sub/top/../local", "train/here": f"{work}/data/f",
                  "train/side": "../blobs/f", "blobs/f": SAMPLE})
    m = mount(zc, bucket)
    paths = [f"data/{name}" for name in ("up", "chain", "side", "sub/in", "here")]
    assert follow_in_namespace(work, {"data": m.join("train")}, paths) == [REFUSED] * 3 + [SAMPLE] * 2
    assert follow_in_namespace(work, {"data": m.join("train"), "all": m.path}, ["data/up"]) == [REFUSED]
    assert follow_in_namespace(work, {"data": m.join("train"), "blobs": m.join("blobs")}, ["data/side"]) == [SAMPLE]
    assert follow_in_namespace(work, {"all": m.path}, ["all/train/up", "all/train/chain"]) == [SAMPLE] * 2
    assert [follow(m, "train/up"), follow(m, "train/here")] == [SAMPLE, REFUSED]


@pytest.mark.needs("root")
def test_a_daemon_that_cannot_see_its_callers_assumes_its_own_mount(zc, bucket, local):
    zc.pid_namespace = True
    m = mount(zc, bucket)
    bucket.write({"f": SAMPLE, "d/1": "../f", "d/2": m.join("f"), "d/3": "../../local", "d/4": local})
    assert [follow(m, f"d/{i}") for i in (1, 2, 3, 4)] == [SAMPLE, SAMPLE, REFUSED, REFUSED]


@pytest.mark.needs("root", "passthrough")
@pytest.mark.parametrize("kind", ["whole", "source", "tenant"])
def test_the_kernel_view_has_no_refused_link(zc, bucket, local, work, kind):
    bucket.write({"local": SAMPLE, "d/in": "../local", "d/out": local, "d/chain": "top/../../local", "d/top": "..",
                  "d/here": f"{work}/data/local"})
    if kind == "whole":
        m = mount(zc, bucket, "--frozen", "--kernel-view=auto")
    else:
        m = zc.mount([f"/other={bucket.url}/d"], "--kernel-view=auto", server=bucket)
        zc.ok("source", "add", "--frozen", *["--cache-scope=tenant"] * (kind == "tenant"), m, f"/s={bucket.url}")
    top = m.path if kind == "whole" else m.join("s")
    zc.ok("warm", top)
    wait_for(lambda: linked(m))
    assert [follow(top, "d", name) for name in ("in", "out", "chain")] == [SAMPLE, REFUSED, REFUSED]
    assert follow_in_namespace(work, {"data": top}, ["data/d/here"]) == [SAMPLE]
    if kind == "tenant":
        assert follow_in_namespace(work, {"data": f"{top}/d"}, ["data/in"]) == [REFUSED]


# ------------------------------------------------------------------ the guide


@pytest.mark.nightly
def test_the_guides_environment_runs_a_job_in_a_later_mount(open_place, bucket):  # noqa: F811
    bucket.write({"imagenet/sample": SAMPLE})
    [recipe] = examples("applications", "Virtual and conda environments", bucket.name)
    program = """echo 'import pip, sys; print(pip.__file__, open(sys.argv[1] + "/sample").read())' > train.py\n"""
    output = run_in_sandbox(open_place, program + recipe, bucket.env())
    assert re.fullmatch(r"/mnt/job/envs/train/lib/\S* sample\n", output)
    job = recipe.split("\n\n")[1].replace(f"{OPTION}=/envs", "")
    output = run_in_sandbox(open_place, f"exec 2>&1; ! {job}", bucket.env())
    assert "Permission denied" in output and OPTION in output
