# SPDX-License-Identifier: Apache-2.0
"""Tests of a new user's first steps: installation with pip, the quickstart's demonstration, and the README."""

import os
import pathlib
import re
import shlex
import shutil
import subprocess

import pytest
from support.guides import code_blocks
from support.paths import ROOT

VERSION = pathlib.Path(ROOT, "VERSION").read_text().strip()
README = pathlib.Path(ROOT, "README.md").read_text()
EXAMPLES = [block for block in code_blocks(README, "sh") if re.search(r"^zcache ", block, re.M)]
TRAIN = """
import pathlib, sys
assert pathlib.Path(sys.argv[1], "train/1.jpg").read_bytes() == b"image"
if "--output" in sys.argv:
    pathlib.Path(sys.argv[-1], "model").write_bytes(b"weights")
"""
# Gives an example an empty /mnt, a default cache directory and the names of its nodes, all in its own namespace.
SANDBOX = """
mount --bind hosts /etc/hosts; mount --bind cache /var/cache; mount -t tmpfs none /mnt
python() { /usr/bin/python3 "$@"; }
trap 'zcache umount --all' EXIT
"""


def run(*command, **kw):
    return subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False, **kw)


@pytest.mark.needs("root")
def test_the_examples_of_the_readme_work_as_pasted(zc, stores, hub, work, shipped_defaults):
    hub.commit("openai-community/gpt2", {"config.json": b"{}"})
    store = stores.get("versitygw")
    client, home = store.client(), pathlib.Path(work)
    client.create_bucket(Bucket="my-bucket")
    client.put_object(Bucket="my-bucket", Key="imagenet/train/1.jpg", Body=b"image")
    client.put_object(Bucket="my-bucket", Key="imagenet/labels.csv", Body=b"labels")
    (home / "train.py").write_text(TRAIN)
    (home / "hosts").write_text("127.0.0.1 localhost node1\n127.0.0.2 node2\n127.0.0.3 node3\n")
    (home / "cache").symlink_to(shipped_defaults)
    shutil.copy(zc.binary, home / "zcache")
    env = {**zc.env, **store.env(), **hub.env(), "PATH": f".:{zc.env['PATH']}", "no_proxy": "*"}
    assert len(EXAMPLES) >= 4
    for example in EXAMPLES:
        script = SANDBOX + re.sub(r"(\w+)=\.\.\.", r"\1=$\1", example)
        result = run("unshare", "-m", "bash", "-exc", script, cwd=work, env=env)
        assert result.returncode == 0, result.stdout
    assert client.get_object(Bucket="my-bucket", Key="runs/model")["Body"].read() == b"weights"
    assert (home / "labels.csv").read_bytes() == b"labels"


@pytest.mark.parametrize("prefix, missing", [
    ([], None),
    (["unshare", "-m", "sh", "-c", 'mount --bind /dev/null /dev/fuse && exec "$@"', "sh"], "/dev/fuse"),
    (["setpriv", "--bounding-set", "-sys_admin"], "CAP_SYS_ADMIN"),
], ids=["fuse", "no-device", "no-capability"])
@pytest.mark.needs("root")
def test_the_demonstration_runs_or_names_what_is_missing(zc, work, prefix, missing):
    demo, env = [*prefix, ROOT + "/scripts/demo", zc.binary], {**zc.env, "XDG_CACHE_HOME": work + "/a b"}
    result = run(*demo, env=env)
    assert result.returncode == 0 and not os.listdir(work + "/a b/zcache"), result.stdout
    assert ("$ zcache mount" in result.stdout) == (missing is None)
    if missing:
        message = missing + " is missing\n.*\n.*docker run --device /dev/fuse --cap-add SYS_ADMIN"
        assert re.search(message, result.stdout)
        assert re.search(r"cold read.* 500000 bytes.*\ncached read.* 0 bytes", result.stdout)
        result = run(*demo, "file://" + zc.logs, work + "/mnt", env=env)
        assert result.returncode == 1 and re.search(message, result.stdout)


def test_missing_libraries_are_named_with_their_packages(work):
    wrapper = pathlib.Path(work, "pkg-config")
    wrapper.write_text('#!/bin/sh\ncase "$*" in *lmdb* | *jansson*) exit 1 ;; esac\nexec pkg-config "$@"\n')
    wrapper.chmod(0o755)
    result = run("meson", "setup", work + "/build", ROOT, env={**os.environ, "PKG_CONFIG": shlex.quote(str(wrapper))})
    assert result.returncode and "apt install liblmdb-dev libjansson-dev\n" in result.stdout, result.stdout


@pytest.mark.parametrize("old_file", ["renamed-and-deleted", "renamed", "deleted", "directory-removed"])
def test_upgrade_runs_the_new_executable_after_a_reinstallation(zc, work, old_file):
    """pip renames the old file, writes the new one, and then deletes the old one."""
    built, directory, old = zc.binary, pathlib.Path(work, "bin"), pathlib.Path(work, "old")
    directory.mkdir()
    zc.binary = shutil.copy(built, directory)
    mount = zc.mount("file://" + zc.logs)
    if old_file.startswith("renamed"):
        os.rename(zc.binary, old)
    shutil.rmtree(directory)
    if old_file == "directory-removed":
        directory = pathlib.Path(work, "other")
    directory.mkdir()
    zc.binary = shutil.copy(built, directory)
    if old_file == "renamed-and-deleted":
        old.unlink()
    zc.ok("upgrade", mount)
    mount.pid = mount.status()["pid"]
    assert os.path.samefile(f"/proc/{mount.pid}/exe", zc.binary)


def test_the_program_and_the_chart_have_the_declared_version(zc):
    assert zc.ok("--version").stdout.split()[1] == VERSION
    assert re.findall(r"^version: (\S+)", pathlib.Path(ROOT, "deploy/helm/Chart.yaml").read_text(), re.M) == [VERSION]
