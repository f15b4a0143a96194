# SPDX-License-Identifier: Apache-2.0
"""Hugging Face's own libraries against the mock of the Hub, and on hf:// mounts of it."""

import contextlib
import glob
import json
import os
import pathlib
import subprocess
import sys

import pytest
from servers import s3
from support.hub import client_env, contents, model_directory, model_files
from support.loopback import Nodes
from support.paths import ROOT, python_of
from support.zcache import settle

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
    mounted, downloaded = python("tests", client_env(hub, work), script, stdin=f"{m}\nplain/copy\n")
    assert mounted == downloaded
    assert m.status()["backend"]["bytes"] <= 1.05 * sum(map(len, files.values()))


@contextlib.contextmanager
def model_loader(env):
    """Yields load(embedder, language_model, adapter), which returns the hashes of their outputs."""
    [libraries] = glob.glob(s3.CACHE + "/model-clients/lib/python3*/site-packages")
    with subprocess.Popen([sys.executable, os.path.join(ROOT, "tests/readers/models_by_name.py")], text=True,
                          env=env | {"PYTHONPATH": libraries}, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as job:
        def load(*models):
            print(*models, file=job.stdin, flush=True)
            return job.stdout.readline().split()

        yield load


@pytest.mark.timeout(1800)
@pytest.mark.usefixtures("idle_clock")
def test_two_nodes_load_models_and_an_adapter_by_name_with_one_download(zc, work, hub):
    names = embedder, base, adapter = "sentence-transformers/all-MiniLM-L6-v2", "distilbert/distilgpt2", "org/adapter"
    cache = pathlib.Path(work, "link")  # the client reads HF_HUB_CACHE only once
    env = client_env(hub, work) | {"HF_HUB_CACHE": str(cache), "HF_HUB_OFFLINE": "1", "BASE_NAME": base}
    with model_loader(env) as load:
        local = load(model_directory(embedder), model_directory(base), work + "/adapter")
        assert len(set(local)) == 3, "a load has failed, or the adapter has no effect"
        files = {embedder: model_files(embedder), base: model_files(base), adapter: contents(work + "/adapter")}
        sources = [f"hf://{name}@{hub.commit(name, files[name])}" for name in names]
        cluster = Nodes(zc)
        nodes = [cluster.start(number, sources, "--hub-cache", server=hub) for number in (1, 2)]
        cluster.meet(*nodes)
        for node in nodes:
            cache.unlink(missing_ok=True)
            cache.symlink_to(node)
            assert load(*names) == local
        settle(nodes)
        assert 0 < hub.sent <= sum(len(data) for model in files.values() for data in model.values())
        requests, before = dict(hub.counts), nodes[1].status()
        assert load(*names) == local and hub.counts == requests
    if before["passthrough"] == "on":
        assert nodes[1].status()["fuse"]["read_bytes"] == before["fuse"]["read_bytes"]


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
    assert python("tests", client_env(hub, work), "-c", CLASSIFY, stdin=json.dumps(calls)) == list(expected)
