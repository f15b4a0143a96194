# SPDX-License-Identifier: Apache-2.0
"""The loaders of tests/bench/models. `model_loaders.py LOADER ROOT [SHARD...]` prints seconds and a checksum as JSON.

Each loader ends with all tensors in the device's memory: that of a GPU, or else a copy in main memory."""

import json
import sys
import time
from collections.abc import Callable, Iterable

import torch

DEVICE = "cuda:0" if torch.cuda.is_available() else "cpu"
SHARDS, LAYER_MIB = 4, 86

type Load = Callable[[], list[torch.Tensor]]


def generate(root: str, mib: int) -> None:
    """Saves a Llama of about that size in both formats."""
    from transformers import LlamaConfig, LlamaForCausalLM

    torch.set_default_dtype(torch.bfloat16)
    config = LlamaConfig(hidden_size=2048, intermediate_size=5632, num_hidden_layers=max(mib * 5 // 6 // LAYER_MIB, 1),
                         num_attention_heads=32, num_key_value_heads=8, vocab_size=mib * 21)
    with torch.device(DEVICE):
        model = LlamaForCausalLM(config)
    model.save_pretrained(f"{root}/model", max_shard_size=(mib << 20) // SHARDS * 11 // 10)
    torch.save(model.state_dict(), f"{root}/model.pt")


def moved(tensors: Iterable[torch.Tensor]) -> list[torch.Tensor]:
    return [tensor.to(DEVICE, copy=True) for tensor in tensors]


def mapped(_root: str, shards: list[str]) -> Load:
    """Reads the tensors in the order of their names, as vLLM does by default."""
    from safetensors import safe_open

    def load() -> list[torch.Tensor]:
        tensors = []
        for shard in shards:
            with safe_open(shard, framework="pt") as file:
                tensors += moved(map(file.get_tensor, file.keys()))
        return tensors

    return load


def pretrained(root: str, _shards: list[str]) -> Load:
    from transformers import LlamaForCausalLM

    def load() -> list[torch.Tensor]:
        model = LlamaForCausalLM.from_pretrained(f"{root}/model", dtype=torch.bfloat16)
        return moved(model.state_dict().values())

    return load


def fast(_root: str, shards: list[str]) -> Load:
    from fastsafetensors import SafeTensorsFileLoader

    loader = SafeTensorsFileLoader(None, DEVICE, nogds=True)
    owners = []  # of the tensors' memory

    def load() -> list[torch.Tensor]:
        loader.add_filenames({0: shards})
        owners.append(loader.copy_files_to_device())
        return [owners[-1].get_tensor(key) for key in loader.get_keys()]

    return load


def streamer(_root: str, shards: list[str]) -> Load:
    from runai_model_streamer import SafetensorsStreamer

    def load() -> list[torch.Tensor]:
        with SafetensorsStreamer() as stream:
            stream.stream_files(shards)
            return moved(tensor for _, tensor in stream.get_tensors())

    return load


def pickled(root: str, _shards: list[str]) -> Load:
    return lambda: list(torch.load(f"{root}/model.pt", map_location=DEVICE).values())


LOADERS = {loader.__name__: loader for loader in (mapped, pretrained, fast, streamer, pickled)}


def main(name: str, root: str, *arguments: str) -> None:
    if name == "generate":
        generate(root, int(arguments[0]))
        return
    load = LOADERS[name](root, [f"{root}/model/{shard}" for shard in arguments])
    torch.zeros(1, device=DEVICE)  # starts the GPU
    print("ready", flush=True)
    sys.stdin.readline()
    began = time.monotonic()
    tensors = load()
    if DEVICE != "cpu":
        torch.cuda.synchronize()
    seconds = time.monotonic() - began
    checksum = sum(int(tensor.reshape(-1).view(torch.int16).sum(dtype=torch.int32)) for tensor in tensors)
    print(json.dumps([seconds, checksum]), flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
