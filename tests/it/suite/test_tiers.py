# SPDX-License-Identifier: Apache-2.0
"""Tests get their tiers and workers from markers, and the parts of scripts/test cannot lose a test to a rename."""

import collections
import pathlib
import re
import shlex
import sys

import pytest
from support import tiers
from support.paths import ROOT
from support.tiny_project import TinyProject

pytestmark = pytest.mark.in_default


def test_the_areas_of_the_gate_exist():
    assert [area for area in tiers.GATE_AREAS if not (tiers.TOP / area).is_dir()] == []


def test_each_file_that_a_part_selects_by_name_exists_once():
    files = [path.name for path in tiers.TOP.rglob("test_*.py")]
    named = re.findall(r"\btest_\w+\.py", pathlib.Path(ROOT, "scripts/test").read_text(encoding="utf-8"))
    assert named and [name for name in named if files.count(name) != 1] == []


CASES = """
import os
from support.tiers import on

@pytest.fixture(autouse=True)
def record(request):
    with open("workers.ran", "a") as file:
        print(request.node.name, os.getpid(), file=file)

@pytest.mark.parametrize("word", ["two", "webhdfs", "minio", "ceph"])
def test_words_of_hdfs_(word): pass

@pytest.mark.parametrize("server", [on("webhdfs"), on("minio"), on("ceph")])
def test_servers(server): pass

@pytest.mark.parametrize("case", [pytest.param(i, marks=pytest.mark.worker("ab"[i % 2])) for i in range(4)])
def test_groups(case): pass
"""


def test_markers_decide_the_tier_and_the_worker_and_names_do_not(work):
    project = TinyProject(work, CASES)
    assert project.run(f"{shlex.quote(sys.executable)} -m pytest tests/it -n 3 -m default")[0] == 0
    groups = collections.defaultdict(set)
    for test, worker in map(str.split, (project / "workers.ran").read_text().splitlines()):
        groups[worker].add(test.removeprefix("test_"))
    assert sorted(groups.values(), key=min) == [
        {"groups[0]", "groups[2]"}, {"groups[1]", "groups[3]"},
        {f"words_of_hdfs_[{word}]" for word in ("two", "webhdfs", "minio", "ceph")}]
