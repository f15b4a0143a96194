# SPDX-License-Identifier: Apache-2.0
"""Test helpers: a mount with an S3 gateway, and clients for it."""

import hmac
import os
import subprocess

import boto3
import pytest
from botocore.auth import S3SigV4Auth
from botocore.config import Config
from botocore.credentials import Credentials
from servers import s3
from support.tiers import on

KEY, SECRET = "gatekey", "gatesecret"
READER, READER_SECRET = "reader", "readersecret"


class Gateway:
    """A mount that also serves its files through the S3 API. A single source is the bucket "data"."""

    def __init__(self, zc, source, *options, keys="", serve=False, **kw):
        self.server = kw.get("server")
        self.keys = os.path.join(zc.work, f"keys{zc.n}")
        self.write_keys(f"{KEY} {SECRET}\n{READER} {READER_SECRET} ro\n{keys}")
        self.port = s3.free_port()
        start = zc.serve if serve else zc.mount
        self.mount = start(source, "--s3-gateway", str(self.port), "--gateway-keys", self.keys, *options, **kw)
        self.url = f"{'https' if '--gateway-tls-cert' in options else 'http'}://127.0.0.1:{self.port}"

    def write_keys(self, text):
        with open(self.keys, "w", encoding="utf-8", opener=lambda p, f: os.open(p, f, 0o600)) as f:
            f.write(text)

    def client(self, key=KEY, secret=SECRET, verify=None, **config):
        config = {"s3": {"addressing_style": "path"}, "retries": {"max_attempts": 1}, **config}
        return boto3.client("s3", endpoint_url=self.url, region_name="eu-west-7", verify=verify,
                            aws_access_key_id=key, aws_secret_access_key=secret,
                            config=Config(signature_version="s3v4", **config))

    def curl(self, path, *options, key=KEY, secret=SECRET):
        """Sends a signed request with curl. Returns (status, response headers and body)."""
        sign = ["--aws-sigv4", "aws:amz:us-east-1:s3", "-u", f"{key}:{secret}"]
        out = subprocess.run(["curl", "-sS", "-i", "--path-as-is", *sign, *options, self.url + path],
                             capture_output=True, check=True, timeout=60).stdout
        return int(out.split(b" ", 2)[1]), out

    def counters(self):
        return self.mount.status()["gate"]


@pytest.fixture(params=["versitygw", "file", on("webhdfs", pytest.mark.full)])
def gateway(request, zc, own_source):
    """Returns (gateway, its source)."""
    place = own_source(request.param).place()
    place.put("old", b"old")
    place.put("dir/f", b"in a folder")
    return Gateway(zc, place.words(), "--writable", env=place.env()), place


class Framed(S3SigV4Auth):
    """Signs an aws-chunked request, and then each of its chunks."""

    def __init__(self, kind):
        super().__init__(Credentials(KEY, SECRET), "s3", "eu-west-7")
        self.kind, self.last, self.stamp = kind, None, None

    def payload(self, request):
        return self.kind

    def add_auth(self, request):
        super().add_auth(request)
        self.last = request.headers["Authorization"].rpartition("Signature=")[2]
        self.stamp = request.headers["X-Amz-Date"]

    def seal(self, kind, *hashes):
        scope = f"{self.stamp[:8]}/eu-west-7/s3/aws4_request"
        key = ("AWS4" + SECRET).encode()
        for part in scope.split("/"):
            key = hmac.new(key, part.encode(), "sha256").digest()
        text = "\n".join([f"AWS4-HMAC-SHA256-{kind}", self.stamp, scope, self.last, *hashes])
        self.last = hmac.new(key, text.encode(), "sha256").hexdigest()
        return self.last
