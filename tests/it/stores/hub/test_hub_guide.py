# SPDX-License-Identifier: Apache-2.0
"""The commands, volumes and error messages of docs/guide/hub.md, against the mock of the Hub."""

import pathlib
import re
import shlex
import subprocess
import sys

import pytest
from servers.hub import Hub
from support.guides import code_blocks
from support.hub import rate_limit, redirect_to
from support.kubelet import Node
from support.paths import ROOT

PAGE = pathlib.Path(ROOT, "docs/guide/hub.md").read_text(encoding="utf-8")
FILES = {"config.json": b"{}", "model.safetensors": b"weights"}
APP = """import huggingface_hub
print(huggingface_hub.hf_hub_download("openai-community/gpt2", "config.json").partition("/snapshots/")[0])"""


@pytest.fixture(autouse=True)
def repositories(hub):
    for name in ("openai-community/gpt2", "my-org/my-model", "my-org/gated", "distilbert/distilgpt2"):
        hub.commit(name, FILES)
    hub.commit("datasets/stanfordnlp/imdb", {"plain_text/" + name: data for name, data in FILES.items()})
    hub.restrict("my-org/my-model", "private", "secret")
    hub.restrict("my-org/gated", "gated", "secret")


def test_each_command_succeeds(zc, hub, work, monkeypatch):
    monkeypatch.chdir(work)
    pathlib.Path("token.txt").write_text("secret\n")
    for line in "".join(code_blocks(PAGE, "sh")).splitlines():
        words = [re.sub("^/mnt/", work + "/", word) for word in shlex.split(line)]
        if words[:2] == ["zcache", "mount"]:
            m = zc.mount(words[-2], *words[2:-2], point=words[-1], cache=zc.place()[1], server=hub)
            assert m.read("config.json") == b"{}"
        elif words[:2] == ["zcache", "run"]:
            pathlib.Path("app.py").write_text(APP)
            env = {"HF_ENDPOINT": hub.url, "ZCACHE_CACHE_DIR": zc.place()[1]}
            assert zc.ok(*words[1:], env=env).stdout == f"{work}/hub/models--openai-community--gpt2\n"
        elif words[0] == "zcache":
            zc.ok(*words[1:], env=hub.env())
        else:
            subprocess.run(words, check=True)
    assert len(zc.mounts) == PAGE.count("\nzcache mount") > 0


def test_each_volume_is_readable(zc, hub):
    volumes = code_blocks(PAGE, "yaml")
    assert volumes
    with Node(zc, f"{hub.url},{hub.cdn_url}", hub.env()) as node:
        for text in volumes:
            secrets = {"HF_TOKEN": "secret"} if "nodePublishSecretRef" in text else {}
            volume = node.volume(dict(re.findall(r'([\w-]+): "(.*?)"', text)), secrets)
            node.publish(volume)
            top = f"snapshots/{volume.read('refs/main').decode()}/" if "hub-cache" in text else ""
            assert volume.read(top + "model.safetensors") == b"weights"


def test_each_listed_error_has_the_quoted_message(zc, hub):
    def report(source, token="", server=hub):
        return zc.run("doctor", "--json", "hf://" + source, env=server.env() | {"HF_TOKEN": token}).stdout

    reports = [report("my-org/gated"), report("stanfordnlp/imdb"), report("my-org/my-model", "revoked"),
               report("openai-community/gpt2@typo")]
    with Hub() as mirror:
        for mirror.filter in (lambda _: rate_limit(300), redirect_to(hub)):
            reports.append(report("my-org/gated", "secret", mirror))
    quoted = re.findall(r"^\| `(.*?)`", PAGE.partition("## Errors")[2], re.M)
    assert [words for words, text in zip(quoted, reports, strict=True) if words not in text] == []


def test_the_shared_cache_of_the_model_serving_guide_does_not_contain_the_token(work):
    [export] = re.findall(r"^export .*", pathlib.Path(ROOT, "docs/guide/model-serving.md").read_text("utf-8"), re.M)
    script = "from huggingface_hub.constants import *; print(HF_HUB_CACHE, HF_TOKEN_PATH, HF_STORED_TOKENS_PATH)"
    paths = subprocess.check_output(["/bin/sh", "-c", export + '; "$0" -c "$1"', sys.executable, script],
                                    env={"HOME": work}, text=True).split()
    assert [path.startswith("/mnt/hub/") for path in paths] == [True, False, False]
