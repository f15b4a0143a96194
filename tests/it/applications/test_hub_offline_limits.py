# SPDX-License-Identifier: Apache-2.0
"""The limits of --hub-cache that docs/guide/hub.md names, and their remedies, in Hugging Face's own libraries."""

import base64
import json
import os
import re
import shlex
import subprocess
import sys

import pytest
from servers.foreign import Foreign
from support.guides import Guide
from support.hub import client_env, contents, model_files, plant_commit
from support.paths import ROOT, libraries_of, python_of

pytestmark = pytest.mark.full

PAGE = Guide("hub").text
CREATE_MODELS = """
import diffusers, transformers
config = transformers.GPT2Config(vocab_size=100, n_embd=16, n_layer=1, n_head=2, bos_token_id=0, eos_token_id=0)
transformers.GPT2LMHeadModel(config).save_pretrained("model")
diffusers.AutoencoderKL(block_out_channels=[32]).save_pretrained("pipeline/vae", max_shard_size="200KB")
"""


def accept_uploads(hub):
    """Lets the token "writer" log in and commit files. Returns the files of each repository, as they arrive."""
    uploaded = {}

    def reply(request):
        path = request.path.partition("?")[0]
        if path == "/api/whoami-v2":
            return {"name": "org", "auth": {"accessToken": {"displayName": "job", "role": "write"}}}
        if path == "/api/validate-yaml":
            return {"errors": [], "warnings": []}
        if path == "/api/repos/create":
            name = "{organization}/{name}".format(**json.loads(request.body))
            hub.commit(name, {})
            return {"url": f"{hub.url}/{name}"}
        if path.endswith("/preupload/main"):
            return {"files": [{"path": file["path"], "uploadMode": "regular", "shouldIgnore": False}
                              for file in json.loads(request.body)["files"]]}
        if match := re.fullmatch("/api/models/(.*)/commit/main", path):
            files = [line["value"] for line in map(json.loads, request.body.splitlines()) if line["key"] == "file"]
            uploaded[match[1]] = {file["path"]: base64.b64decode(file["content"]) for file in files}
            commit = hub.commit(match[1], uploaded[match[1]])
            return {"commitUrl": f"{hub.url}/{match[1]}/commit/{commit}", "commitOid": commit}
        return None

    def respond(request):
        document = request.token == "writer" and reply(request)
        return document and Foreign(200, "", (("Content-Type", "application/json"),), json.dumps(document).encode())

    hub.filter = respond
    return uploaded


@pytest.fixture
def env(hub, work):
    hub.tokens.add("writer")
    return client_env(hub, work) | {"PYTHONPATH": libraries_of("model-clients"), "HF_HUB_DISABLE_XET": "1",
                                    "HF_TOKEN": "writer", "HF_HUB_DISABLE_UPDATE_CHECK": "1"}


@pytest.mark.parametrize("by_name", [True, False], ids=["by-name", "by-path"])
def test_fine_tuning_has_the_documented_limits_and_each_remedy_works(zc, hub, work, env, by_name):
    python, (point, cache) = sys.executable, zc.place()
    subprocess.run([python, "-c", CREATE_MODELS], env=env, cwd=work, check=True)
    for name in "model", "pipeline":
        hub.commit("org/" + name, contents(f"{work}/{name}"))
    uploaded = accept_uploads(hub)
    if by_name:
        sources, models = ["--hub-cache", "hf://org/model", "hf://org/pipeline"], ["org/model", "org/pipeline"]
    else:
        sources, models = ["/a=hf://org/model", "/b=hf://org/pipeline"], [f"{point}/a", f"{point}/b"]
    [remedy] = re.findall(r"Pass `(save_\w+=\w+)`", PAGE)
    job = subprocess.run([zc.binary, "run", "--cache-dir", cache, *sources, point, "--", python,
                          f"{ROOT}/tests/readers/fine_tune.py", *models, f"{work}/adapter"],
                         env={**zc.env, **env, "REMEDY": remedy}, stdout=subprocess.PIPE, text=True, check=True)
    expected = dict.fromkeys(["adapter", "login", "push", "sharded"], not by_name) | {"remedy": True}
    assert json.loads(job.stdout.splitlines()[-1]) == expected
    if by_name:
        [upload] = re.findall(r"`(hf upload .*?)`", PAGE)
        words = shlex.split(upload.replace("ORG/NAME", "org/pushed").replace("DIRECTORY", f"{work}/adapter"))
        subprocess.run(words, env=env | {"PATH": os.path.dirname(python)}, check=True)
    weights = "adapter_model.safetensors"
    assert uploaded["org/pushed"][weights] == contents(f"{work}/adapter")[weights]


def test_sentence_transformers_loads_the_mounted_commit_despite_its_own_cache(zc, hub, work, env):
    name, (point, cache) = "sentence-transformers/all-MiniLM-L6-v2", zc.place()
    files = model_files(name)
    hub.commit(name, files)
    plant_commit(f"{work}/own", name, files | {"sentence_bert_config.json": b'{"max_seq_length": 7}'})
    env |= {"SENTENCE_TRANSFORMERS_HOME": f"{work}/own", "HF_HUB_OFFLINE": "1"}
    job = [sys.executable, "-c",
           f"import sentence_transformers as st; print(st.SentenceTransformer('{name}').max_seq_length)"]
    assert subprocess.check_output(job, env=env) == b"7\n"
    run = [zc.binary, "run", "--cache-dir", cache, "--hub-cache", "hf://" + name, point, "--"]
    assert subprocess.check_output([*run, *job], env={**zc.env, **env}) == b"256\n"


@pytest.mark.parametrize(("client", "works"), [("1.25", True), ("1.26", False), ("2.1", False), ("2.2", True)])
def test_a_snapshot_of_a_commit_needs_a_release_that_the_guide_names(zc, hub, client, works):
    assert client in PAGE or client == "1.25"
    commit, (point, cache) = hub.commit("org/model", {"config.json": b"{}"}), zc.place()
    script = f"import huggingface_hub; print(huggingface_hub.snapshot_download('org/model', revision='{commit}'))"
    r = zc.run("run", "--cache-dir", cache, "--hub-cache", "hf://org/model", point, "--",
               python_of("hub-client-" + client), "-c", script, env={"HF_ENDPOINT": hub.url})
    assert r.stdout == f"{point}/models--org--model/snapshots/{commit}\n" * works, r.stderr
    assert ("OfflineModeIsEnabled" in r.stderr) != works, r.stderr
