# SPDX-License-Identifier: Apache-2.0
"""Quick runs of benchmarks, which show that the programs still work. They judge no speed, and leave out the other file
systems, which take long to build."""

import json
import os
import pathlib
import subprocess

import pytest
from servers import s3
from support.paths import ROOT

pytestmark = [pytest.mark.full, pytest.mark.needs("root", "fuse")]


@pytest.fixture(name="run_quickly")
def run_quickly_fixture(zc, tmp_path):
    def run_quickly(program, *arguments):
        """Returns the median of each result by its name."""
        saved = tmp_path / "results.json"
        command = [pathlib.Path(ROOT, "tests/bench", program), "--quick", "--zcache", zc.binary, "--save", saved]
        env = {**zc.env, "TMPDIR": zc.work, "XDG_CACHE_HOME": os.path.dirname(s3.CACHE)}  # DLIO is installed there
        done = subprocess.run([*command, *arguments], env=env, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout + done.stderr
        return {line["name"]: line["median"] for line in json.loads(saved.read_text("utf-8"))}

    return run_quickly


@pytest.mark.parametrize("workload, way", [("unet3d", "local"), ("unet3d", "zcache"), ("resnet50", "zcache"),
                                           ("cosmoflow", "zcache"), ("checkpoint", "zcache")])
def test_dlio_runs_each_workload(run_quickly, workload, way):
    assert run_quickly("dlio", "--only", workload, "--way", way)[f"{workload}-{way}"] > 0


def test_large_node_measures_each_case(run_quickly):
    cases = ["one", "shards", "full", "cgroup", "small", "flat", "names"]
    results = run_quickly("large-node", *(f"--only={case}" for case in cases))
    assert results.keys() == {*cases, "full-ratio", "memory", "memory-cgroup", "memory-names"} - {"cgroup"}
    assert results["names"] == 0  # requests for names that were listed


@pytest.mark.parametrize("kind, result", [("daemon", "memory"), ("view", "link"), ("process", "memory")])
def test_scale_measures_each_kind_of_cache(run_quickly, kind, result):
    results = run_quickly("scale", "--only", kind, "--build", pathlib.Path(ROOT, "build"))
    assert results[f"{kind}-small-{result}"] > 0 and results[f"{kind}-medium-{result}"] > 0


def test_habits_measures_both_stores(run_quickly):
    results = run_quickly("habits", "--only", "s3", "--runs", "1")
    assert results["s3"] > 0 and results["s3-read"] > 0


def test_models_runs_each_loader(run_quickly):
    results = run_quickly("models", "--only", "zcache", "--only", "user", "--only", "direct", "--runs", "1")
    downloads = {name: gib for name, gib in results.items() if name.endswith("-bytes")}
    assert len(downloads) == 5 * 2 * 2 + 1
    assert all((gib > 0) == ("uncached" in name) for name, gib in downloads.items()), downloads


def test_ceilings_measures_each_workload(run_quickly):
    results = run_quickly("ceilings", "--runs", "1")
    assert results.keys() == {"read", "memory", "save", "small", "opens"} and min(results.values()) > 0


def test_grid_measures_a_cell(run_quickly):
    results = run_quickly("grid", "--runs", "0")
    assert 0 < results["worst-misses"] < 100 and results["worst-store"] >= 1 and results["worst-nodes"] == 3
