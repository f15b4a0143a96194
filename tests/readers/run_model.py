#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Loads the model that each line of standard input names, by its directory or else with snapshot_download. Prints the
sum of its weights, and a hash of its output for a fixed text."""

import gc
import hashlib
import sys

import torch
from huggingface_hub import snapshot_download
from transformers import AutoModel, AutoTokenizer


def run(directory: str) -> str:
    model = AutoModel.from_pretrained(directory)
    output = model(**AutoTokenizer.from_pretrained(directory)("Weights from a mount", return_tensors="pt"))
    total = sum(float(weights.sum()) for weights in model.parameters())  # mapped weights are read only when used
    return f"{total} {hashlib.sha256(output.last_hidden_state.numpy().tobytes()).hexdigest()}"


torch.set_grad_enabled(False)
torch.set_num_threads(1)
gc.freeze()
for line in sys.stdin:
    name = line.strip()
    result = run(name if name.startswith("/") else snapshot_download(name))
    gc.collect()  # unmaps the weights
    print(result, flush=True)
