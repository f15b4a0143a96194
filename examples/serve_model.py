#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Serves a Hugging Face language model from a bucket. The body of a POST is the prompt, and the response continues it.

    pip install transformers
    zcache mount --keep-cache s3://my-bucket/models /mnt/models
    python serve_model.py /mnt/models/gpt2
    curl -d 'Once upon a time' http://localhost:8000
"""

import argparse
from http.server import BaseHTTPRequestHandler, HTTPServer

import torch
from transformers import AutoModelForCausalLM, AutoTokenizer


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("model", help="a directory with the files that save_pretrained writes")
    parser.add_argument("--port", type=int, default=8000)
    args = parser.parse_args()

    device = "cuda" if torch.cuda.is_available() else "cpu"
    tokenizer = AutoTokenizer.from_pretrained(args.model)
    model = AutoModelForCausalLM.from_pretrained(args.model).to(device)

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            prompt = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode(errors="replace")
            if not prompt.strip():
                self.send_error(400, "Send the prompt as the body of the request")
                return
            inputs = tokenizer(prompt, return_tensors="pt", return_token_type_ids=False).to(device)
            tokens = model.generate(**inputs, max_new_tokens=20, do_sample=False)
            self.send_response(200)
            self.send_header("Content-Type", "text/plain; charset=utf-8")
            self.end_headers()
            self.wfile.write(f"{tokenizer.decode(tokens[0], skip_special_tokens=True)}\n".encode())

    with HTTPServer(("127.0.0.1", args.port), Handler) as server:
        print(f"listening on http://localhost:{server.server_port}", flush=True)
        server.serve_forever()


if __name__ == "__main__":
    main()
