#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""same_model.py ONE OTHER: loads two models with transformers, each by directory or name, and asserts that their
tensors and tokenizers agree. Prints the number of tensors."""

import sys

import torch
from transformers import AutoModel, AutoTokenizer

one, other = (AutoModel.from_pretrained(path).state_dict() for path in sys.argv[1:])
assert list(one) == list(other)
for name, tensor in one.items():
    assert torch.equal(tensor, other[name]), name
words = [AutoTokenizer.from_pretrained(path)("a mount")["input_ids"] for path in sys.argv[1:]]
assert words[0] == words[1]
print(len(one))
