# SPDX-License-Identifier: Apache-2.0
"""Tests that prefetch leaves a model's other formats in the store, and still follows data sets with irregular names."""

import hashlib

import pytest
from servers.oddstore import OddStore
from support.idle_clock import let_timers_run
from support.zcache import settle

CHUNK = 1 << 20

pytestmark = pytest.mark.usefixtures("idle_clock")


def shards(pattern, count):
    return [pattern.format(f"{i + 1:05}-of-{count:05}") for i in range(count)]


def read_in_turn(zc, names, others):
    """Returns the files that were downloaded, and those among them that were not prefetched."""
    with OddStore({name: name.encode().ljust(CHUNK + 1000) for name in names + others}) as store:
        m = zc.mount("s3://bucket", "--frozen", "--chunk-size", str(CHUNK), server=store)
        missed = []
        for name in names:
            missed += [] if store.count(key=name) else [name]
            assert m.read(name) == store.objects[name][0]
            let_timers_run(0.02)
        settle([m])
        return {key for method, key, *_ in store.requests if method == "GET" and key}, missed


@pytest.mark.parametrize("first", [[], ["tokenizer.json"], ["adapter.pt", "tokenizer.json"]], ids=len)
@pytest.mark.parametrize("weights, others", [
    pytest.param("model-{}.safetensors", shards("pytorch_model-{}.bin", 6), marks=pytest.mark.in_gate),
    ("pytorch_model-{}.bin", shards("model-{}.safetensors", 6) + shards("tf_model-{}.h5", 6)),
    ("model-{}.safetensors", ["consolidated.safetensors", "q4.gguf"]),
    ("unet-{}.safetensors", shards("unet.fp16-{}.safetensors", 6)),
    ("model-{}.safetensors", shards("model-{}.msgpack", 6)),
], ids=["bin", "safetensors", "consolidated", "variant", "interleaved"])
def test_a_model_is_downloaded_in_one_format(zc, first, weights, others):
    names = first + shards(weights, 6)
    downloaded, missed = read_in_turn(zc, names, others)
    assert downloaded == set(names)
    assert names[-1] not in missed


@pytest.mark.parametrize("names", [
    [f"{hashlib.sha256(bytes([i])).hexdigest()}.mp4" for i in range(24)],
    [f"{i:02}.{'mkv' if i % 3 == 2 else 'mp4'}" for i in range(24)],
    [f"{animal}-{i}.mp4" for animal in ("cat", "dog", "eel", "fox", "gnu", "hen") for i in range(4)],
], ids=["hashes", "extensions", "classes"])
def test_clips_with_irregular_names_are_prefetched(zc, names):
    _, missed = read_in_turn(zc, sorted(names), [])
    assert len(missed) <= 5, missed
