# SPDX-License-Identifier: Apache-2.0
"""Hugging Face's own libraries against the mock of the Hub, and on hf:// mounts of it."""

import json
import os
import pathlib
import subprocess

import pytest
from support.hub import client_env, model_files
from support.paths import ROOT, python_of

pytestmark = pytest.mark.full

WRITE_PARQUET = """
import sys, pyarrow, pyarrow.parquet
for shard in range(3):
    rows = [{"n": n, "text": f"row {n}" * 30} for n in range(shard * 20000, (shard + 1) * 20000)]
    pyarrow.parquet.write_table(pyarrow.Table.from_pylist(rows), f"{sys.argv[1]}/train-0000{shard}-of-00003.parquet",
                                row_group_size=2000, compression=None)
"""
READ_PARQUET = """
import sys, datasets
for streaming in True, False:
    rows = datasets.load_dataset(sys.argv[1], split="train", streaming=streaming)
    print(sum(row == {"n": n, "text": f"row {n}" * 30} for n, row in enumerate(rows)))
"""
CLASSIFY = """
import json, sys, huggingface_hub
for arguments in json.load(sys.stdin):
    try:
        print(open(huggingface_hub.hf_hub_download(**{"filename": "a", **arguments})).read())
    except huggingface_hub.errors.HfHubHTTPError as error:
        print(type(error).__name__)
"""


def python(environment, env, *args, stdin=""):
    r = subprocess.run([python_of(environment), *args], env=env, input=stdin, capture_output=True, text=True,
                       check=False)
    assert r.returncode == 0, r.stderr
    return r.stdout.splitlines()


@pytest.mark.parametrize("name", ["sentence-transformers/all-MiniLM-L6-v2", "distilbert/distilgpt2"])
def test_a_mounted_model_has_the_output_of_a_downloaded_one_and_skips_other_formats(zc, work, hub, name):
    files = model_files(name)
    weights = files["model.safetensors"]
    hub.commit(name, files | dict.fromkeys(("pytorch_model.bin", "tf_model.h5", "onnx/model.onnx"), weights))
    m = zc.mount("hf://" + name, server=hub)
    hub.commit("plain/copy", files)
    hub.page_size = 3
    script = os.path.join(ROOT, "tests/readers/run_model.py")
    mounted, downloaded = python("writers-full", client_env(hub, work), script, stdin=f"{m}\nplain/copy\n")
    assert mounted == downloaded
    assert m.status()["backend"]["bytes"] <= 1.05 * sum(map(len, files.values()))


def test_datasets_reads_every_row_of_mounted_parquet_files(zc, work, hub):
    env = client_env(hub, work) | {"HF_HUB_OFFLINE": "1"}
    python("datasets", env, "-c", WRITE_PARQUET, work)
    hub.commit("datasets/org/rows", {f"data/{p.name}": p.read_bytes() for p in pathlib.Path(work).glob("*.parquet")})
    m = zc.mount("hf://datasets/org/rows", server=hub)
    assert python("datasets", env, "-c", READ_PARQUET, m.path) == ["60000", "60000"]


def test_the_hubs_own_client_understands_the_refusals_of_the_mock(work, hub):
    for access in ("public", "gated", "private"):
        hub.commit("org/" + access, {"a": b"content"})
        hub.restrict("org/" + access, access, "owner")
    hub.tokens.add("guest")
    cases = [({"repo_id": "org/gated"}, "GatedRepoError"),
             ({"repo_id": "org/gated", "token": "guest"}, "GatedRepoError"),
             ({"repo_id": "org/missing", "token": "guest"}, "RepositoryNotFoundError"),
             ({"repo_id": "org/public", "revision": "typo"}, "RevisionNotFoundError"),
             ({"repo_id": "org/public", "filename": "b"}, "RemoteEntryNotFoundError"),
             ({"repo_id": "org/private", "token": "owner"}, "content")]
    calls, expected = zip(*cases, strict=True)
    assert python("writers-full", client_env(hub, work), "-c", CLASSIFY, stdin=json.dumps(calls)) == list(expected)
