# SPDX-License-Identifier: Apache-2.0
"""Tests that transformers loads real Hugging Face models from a mount. `tests/servers/install --full` downloads
them."""

import glob
import os
import subprocess
import sys

import pytest
from servers import s3
from support.paths import ROOT

HUB = os.path.join(s3.CACHE, "huggingface")
MODELS = ["sentence-transformers/all-MiniLM-L6-v2", "distilbert/distilgpt2"]
pytestmark = pytest.mark.full


def snapshot(name):
    """Returns the model's snapshot directory in the Hub cache. Its files are symbolic links to blobs."""
    [folder] = glob.glob(f"{HUB}/hub/models--{name.replace('/', '--')}/snapshots/*")
    return folder


def same(one, other, **env):
    """Loads two models, each by name or directory, and asserts that all their tensors are equal."""
    script = os.path.join(ROOT, "tests/readers/same_model.py")
    r = subprocess.run([sys.executable, "-W", "ignore", script, one, other], capture_output=True, text=True,
                       env={**os.environ, "HF_HUB_OFFLINE": "1", **env}, check=False)
    assert r.returncode == 0 and int(r.stdout) > 50, r.stdout + r.stderr


@pytest.mark.parametrize("name", MODELS)
def test_a_model_in_a_bucket_behaves_like_its_local_copy(zc, stores, new_bucket, name):
    server, files = stores.get("versitygw"), {}
    for path in glob.glob(snapshot(name) + "/**", recursive=True):
        if os.path.isfile(path):
            with open(path, "rb") as f:
                files[os.path.relpath(path, snapshot(name))] = f.read()
    m = zc.mount("s3://" + new_bucket(server, files), server=server)
    same(snapshot(name), m.path)


def test_a_hub_cache_on_one_mount_lets_another_load_models_by_name(zc, stores, new_bucket):
    """With HF_HUB_CACHE in a writable mount, a second mount of the same bucket can load the models by name."""
    server = stores.get("versitygw")
    bucket = new_bucket(server)
    first = zc.mount(f"s3://{bucket}", "--writable", server=server)
    subprocess.run(["cp", "-a", HUB, first.join("home")], check=True)
    second = zc.mount(f"s3://{bucket}", "--writable", server=server)
    for name in MODELS:
        same(snapshot(name), name, HF_HUB_CACHE=second.join("home/hub"))
