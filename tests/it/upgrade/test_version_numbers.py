# SPDX-License-Identifier: Apache-2.0
# ruff: noqa: F811 (parameters name imported fixtures)
"""Version numbers with parts of several digits, such as 0.10.0, which sorts before 0.9.0 as text.

test_old_releases.py covers the one comparison that zcache makes itself. The package managers compare the numbers in
the forms that the packaging scripts derive from the file VERSION."""

import copy
import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
import yaml
from servers import s3
from support.grpc_client import call
from support.keeper import end, keeper  # noqa: F401
from support.kubelet import Controller, fields
from support.loopback import Nodes
from support.paths import ROOT, VERSION
from support.releases import PREVIOUS, release_binary, release_version
from support.upgrade import fill, gone

# (older, newer)
PAIRS = [("0.9.0", "0.10.0"), ("0.9.11", "0.10.0"), ("0.10.9", "0.10.10"), ("0.10.0", "1.0.0"),
         ("0.1.20261227", "0.2.0")]


def output(*command, **kw):
    return subprocess.check_output(command, text=True, **kw).strip()


# ------------------------------------------------------------------ the program


def test_each_build_shows_both_numbers_whole_through_an_upgrade_and_a_rollback(zc, work, keeper):
    old = copy.copy(zc)
    old.binary, old.place = release_binary(PREVIOUS), zc.place
    versions = {old: release_version(PREVIOUS), zc: VERSION}
    source, _ = fill(work, {"file": 1})
    keeper(binary=old.binary)
    m, other = Nodes(old).start(1, source), Nodes(zc).start(2, source)

    def check(daemon):
        Nodes.meet(m, other)
        for command in versions:
            assert f"zcache {versions[daemon]} (" in command.ok("status", "--all", m).stdout
            assert f'mountpoint="{m.path}",version="{versions[daemon]}"' in command.ok("metrics").stdout
            for node in m, other:
                members = json.loads(command.ok("status", "--cluster", "--json", node).stdout)["members"]
                shown = {member["node"]: member["status"]["version"] for member in members if "status" in member}
                assert shown == {"n1": versions[daemon], "n2": VERSION}

    check(old)
    for before, after in (old, zc), (zc, old):
        said = before.ok("upgrade", "--program", after.binary, m).stdout
        assert f": {versions[after]} (" in said and f" took over from {versions[before]} (" in said
        previous, m.pid = m.pid, m.status()["pid"]
        gone(previous)
        check(after)
    for count, successor in enumerate([zc, old], 3):
        end(m)
        m = Nodes(successor).start(1, source, point=m.path, cache=m.cache)
        assert m.status()["taken_over"] == count
        check(successor)


def test_the_csi_driver_reports_the_whole_number(zc):
    with Controller(zc, f"/run/zcache/version-{os.getpid()}.sock") as controller:
        assert dict(fields(call(controller.socket, "/csi.v1.Identity/GetPluginInfo", b"")))[2] == VERSION.encode()


# ------------------------------------------------------------------ the packages

# These replace the tools that would compile zcache for minutes. Each writes the package's full version as the package.
BUILDERS = {"dh": "", "dpkg-buildpackage": r"sed -n '1s/.*(\(.*\)).*/\1/p' debian/changelog >../zcache.deb",
            "rpmbuild": """shift; [ "$1" != --nodeps ] || shift; out=${2#_topdir }/RPMS/any; mkdir -p "$out"
                           rpmspec --query --srpm --queryformat '%{version}-%{release}' "$@" >"$out/zcache.rpm" """}


def package_versions(top, versions, *options):
    """Runs scripts/package for each version. The first has the latest commit, like a late fix for an old release."""
    tree, tools = top / "tree", top / "tools"
    for directory in "scripts", "deploy":
        shutil.copytree(Path(ROOT, directory), tree / directory)
    for path in tree / "meson.build", tree / "subprojects/packagecache/fuse3_", *(tools / name for name in BUILDERS):
        path.parent.mkdir(parents=True, exist_ok=True)
        path.touch(0o755)
    for name, script in BUILDERS.items():
        (tools / name).write_text(f"#!/bin/sh -e\n{script}\n", encoding="ascii")
    output("sed", "-i", "s/^archive=.*/archive=abcdef0/", tree / "scripts/commit")
    for age, version in enumerate(versions):
        (tree / "VERSION").write_text(version + "\n", encoding="ascii")
        os.utime(tree / "meson.build", (0, 1_800_000_000 - age * 86400))
        # The same directory each time: the guide's wildcard must then match only the last package.
        package = output(tree / "scripts/package", *options, top / "out",
                         env={**os.environ, "PATH": f"{tools}:{os.environ['PATH']}"})
        yield Path(package).read_text(encoding="ascii").strip()


def newest_deb(top, versions):
    first, second = package_versions(top, versions)
    is_older = subprocess.run(["dpkg", "--compare-versions", first, "lt", second], check=False).returncode == 0
    return (second if is_older else first).partition("+")[0]


def newest_rpm(top, versions):
    first, second = package_versions(top, versions, "--rpm")
    is_older = output("rpm", "--eval", f'%{{lua:print(rpm.vercmp("{first}", "{second}"))}}') == "-1"
    return (second if is_older else first).partition("-")[0]


def newest_wheel(top, versions):
    for name in "bin/zcache", "share/doc/zcache/LICENSE":
        (top / name).parent.mkdir(parents=True)
        (top / name).touch()
    for version in versions:
        output(sys.executable, f"{ROOT}/deploy/portable/make_wheel.py", top, ROOT, version, os.uname().machine, top,
               env={**os.environ, "SOURCE_DATE_EPOCH": "1800000000"})
    output(sys.executable, "-m", "pip", "download", "--isolated", "--disable-pip-version-check", "--no-cache-dir",
           "--no-index", "--find-links", top, "--dest", top / "chosen", "zcache")
    [wheel] = os.listdir(top / "chosen")
    return wheel.split("-")[1]


def newest_chart(top, versions):
    chart = shutil.copytree(f"{ROOT}/deploy/helm", top / "chart") / "Chart.yaml"
    text = chart.read_text(encoding="utf-8")
    for version in versions:
        chart.write_text(text.replace(f"version: {VERSION}", f"version: {version}"), encoding="utf-8")
        output(s3.BIN + "/helm", "package", chart.parent, "--destination", top)
    output(s3.BIN + "/helm", "repo", "index", top)
    newest, _ = yaml.safe_load((top / "index.yaml").read_bytes())["entries"]["zcache"]
    return newest["version"]


@pytest.mark.parametrize(("older", "newer"), PAIRS)
@pytest.mark.parametrize("newest", [
    *(pytest.param(each, marks=pytest.mark.nightly) for each in (newest_deb, newest_wheel)),
    *(pytest.param(each, marks=pytest.mark.full) for each in (newest_rpm, newest_chart))])
def test_a_package_manager_prefers_the_higher_number(tmp_path, newest, older, newer):
    assert newest(tmp_path, [older, newer]) == newer
