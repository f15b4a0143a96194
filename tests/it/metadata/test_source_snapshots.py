# SPDX-License-Identifier: Apache-2.0
"""Tests of `zcache snapshot save` in a mount that has data sets beside a writable source."""

import json
import os
import re
from pathlib import Path

import pytest
from servers.s3 import free_port

SOURCES = ["data", "data-out", "sets/a", "sets/b"]

pytestmark = pytest.mark.nightly


@pytest.fixture
def sources(tmp_path):
    for at in SOURCES:
        (tmp_path / at / "d").mkdir(parents=True)
        (tmp_path / at / "d/f").write_text(at)
    return [f"/{at}=file://{tmp_path / at}" for at in SOURCES]


@pytest.mark.parametrize("serve", [False, True], ids=["mount", "server"])
def test_a_path_selects_its_sources(zc, sources, tmp_path, serve):
    options = ["--frozen=/data", "--writable=/data-out"]
    m = zc.serve(sources, *options, "--hdfs-gateway", str(free_port())) if serve else zc.mount(sources, *options)
    names = tmp_path / "names"
    for path, saved in {"data": ["data"], "data/": ["data"], "data-out": ["data-out"], "sets/b": ["sets/b"],
                        "sets": ["sets/a", "sets/b"], "": SOURCES}.items():
        result = zc.ok("snapshot", "save", "--json", names, f"{m.path}/{path}")
        summary = json.loads(result.stdout)
        assert sorted(summary["sources"]) == [f"file://{tmp_path / at}" for at in saved]
        assert summary["files"] == len(saved)
        assert re.findall(r"/(\S+) is writable", result.stderr) == [at for at in saved if at == "data-out"]
    before = names.read_bytes()
    for path, words in {"data/d": "inside the source at /data", "data/d/f": "inside the source at /data",
                        "missing": "No such file"}.items():
        zc.fails("snapshot", "save", names, f"{m.path}/{path}", words=words)
    assert names.read_bytes() == before


def test_the_snapshot_of_a_data_set_hides_no_checkpoint(zc, sources, tmp_path):
    names, config = tmp_path / "names", tmp_path / "job.conf"
    job = zc.mount(sources[:2], "--frozen=/data", "--writable=/data-out")
    zc.ok("snapshot", "save", names, job.join("data"))
    Path(job.join("data-out/checkpoint")).write_text("new")
    (tmp_path / "data/later").touch()
    point, cache = zc.place()
    zc.fails("mount", "--cache-dir", cache, "--snapshot", names, *sources[:2], point,
             words=["is not of file://.*data-out", "--config"])
    config.write_text(f"[/data]\nsource = file://{tmp_path}/data\nsnapshot = {names}\n"
                      f"[/data-out]\nsource = file://{tmp_path}/data-out\n")
    for m in zc.mount(sources[:2], "--snapshot", names, "--writable=/data-out"), zc.mount([], "--config", config):
        assert os.listdir(m.join("data")) == ["d"] and m.read("data-out/checkpoint") == b"new"
