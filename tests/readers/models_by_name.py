# SPDX-License-Identifier: Apache-2.0
"""For each line "EMBEDDER LANGUAGE_MODEL ADAPTER" of standard input, loads these models by name or path as applications
do, and prints a line with a hash of each one's output. The imports are slow, so a fork handles each line.

If ADAPTER is a path, the program creates an adapter there, whose base model has the name in BASE_NAME."""

import hashlib
import os
import sys

import peft
import sentence_transformers
import torch
import transformers

TEXT = "Weights from a mount"


def run(embedder: str, language_model: str, adapter: str) -> list[str]:
    tokens = transformers.AutoTokenizer.from_pretrained(language_model)(TEXT, return_tensors="pt")
    base = transformers.AutoModelForCausalLM.from_pretrained(language_model)
    outputs = [sentence_transformers.SentenceTransformer(embedder).encode(TEXT), base(**tokens).logits.numpy()]
    if os.path.isabs(adapter):
        adapted = peft.get_peft_model(base, peft.LoraConfig(task_type="CAUSAL_LM", init_lora_weights=False)).eval()
        adapted.peft_config["default"].base_model_name_or_path = os.environ["BASE_NAME"]
        adapted.save_pretrained(adapter, save_embedding_layers=False)
    else:  # finds the base model by the name in the adapter's configuration
        adapted = peft.AutoPeftModelForCausalLM.from_pretrained(adapter)
    outputs.append(adapted(**tokens).logits.numpy())
    return [hashlib.sha256(output.tobytes()).hexdigest() for output in outputs]


torch.set_grad_enabled(False)
torch.set_num_threads(1)
for line in sys.stdin:
    if os.fork() == 0:
        print(*run(*line.split()), flush=True)
        os._exit(0)
    if os.wait()[1]:
        sys.exit(1)
