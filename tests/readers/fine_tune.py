# SPDX-License-Identifier: Apache-2.0
"""The steps of a fine-tuning script that offline mode affects. Prints the outcome of each as one JSON object.

Arguments: the name or path of a language model, that of a diffusers pipeline, and the adapter's directory. The step
"remedy" saves the adapter with the keyword argument in the variable REMEDY."""

import json
import os
import sys

import diffusers
import huggingface_hub
import peft
import torch
import transformers

language_model, pipeline, output = sys.argv[1:]


def resized_model():
    torch.manual_seed(0)
    model = transformers.AutoModelForCausalLM.from_pretrained(language_model)
    model.resize_token_embeddings(102)
    return model


def saves_whole_adapter(**options):
    trained.save_pretrained(output, **options)
    loaded, tokens = peft.PeftModel.from_pretrained(resized_model(), output).eval(), torch.tensor([[100, 5, 101]])
    return torch.equal(trained(tokens).logits, loaded(tokens).logits)


def succeeds(call):
    try:
        call()
    except (OSError, ValueError) as error:
        print(repr(error), file=sys.stderr)
        return False
    return True


torch.set_grad_enabled(False)
base = resized_model()
base.get_input_embeddings().weight[100:] = base.get_input_embeddings().weight[[7, 8]]
trained = peft.get_peft_model(base, peft.LoraConfig(task_type="CAUSAL_LM", init_lora_weights=False)).eval()
keyword, value = os.environ["REMEDY"].split("=")
print(json.dumps({
    "adapter": saves_whole_adapter(),
    "remedy": saves_whole_adapter(**{keyword: value == "True"}),
    "login": succeeds(lambda: huggingface_hub.login(os.environ["HF_TOKEN"])),
    "push": succeeds(lambda: trained.push_to_hub("org/pushed")),
    "sharded": succeeds(lambda: diffusers.AutoencoderKL.from_pretrained(pipeline, subfolder="vae")),
}))
