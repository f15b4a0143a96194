# SPDX-License-Identifier: Apache-2.0
"""A real Garage of one node on loopback. It has no TLS and no versioning, and it ignores write conditions."""

import os
import secrets
import subprocess

from . import s3

CONFIG = """\
metadata_dir = "{data}/meta"
data_dir = "{data}/blocks"
db_engine = "lmdb"
replication_factor = 1
compression_level = "none"
rpc_bind_addr = "{host}:{rpc_port}"
rpc_public_addr = "{host}:{rpc_port}"
rpc_secret = "{rpc_secret}"

[s3_api]
s3_region = "{region}"
api_bind_addr = "{host}:{port}"
"""
# Garage accepts only keys of this form.
ACCESS_KEY = "GK" + "0123456789ab" * 2
SECRET_KEY = "fedcba9876543210" * 4


class Garage(s3.Server):
    name = "garage"

    def __init__(self, folder, port=None, tls=False):
        assert not tls, "Garage has no TLS"
        super().__init__(folder, port)
        self.config = os.path.join(self.folder, "garage.toml")
        self.rpc_port = s3.free_port()
        with open(self.config, "w", encoding="utf-8") as f:
            f.write(CONFIG.format(data=self.data, host=self.host, port=self.port, rpc_port=self.rpc_port,
                                  rpc_secret=secrets.token_hex(32), region=s3.REGION))

    def command(self, binary):
        return [binary, "--config", self.config, "server"], {}

    def admin(self, *arguments):
        r = subprocess.run([os.path.join(s3.BIN, self.name), "--config", self.config, *arguments], capture_output=True,
                           text=True, check=False, timeout=200)
        if r.returncode != 0:
            raise RuntimeError(f"garage {' '.join(arguments)} failed:\n{r.stderr}")
        return r.stdout

    def wait_until_ready(self):
        """A new node stores nothing until it has a role in the cluster's layout."""
        s3.wait_for_port(self.rpc_port, self.process)
        if "NO ROLE ASSIGNED" not in self.admin("status"):
            return
        node = self.admin("node", "id", "--quiet").partition("@")[0]
        self.admin("layout", "assign", "--zone", "test", "--capacity", "100G", node)
        self.admin("layout", "apply", "--version", "1")
        self.admin("key", "import", "--yes", ACCESS_KEY, SECRET_KEY)
        self.admin("key", "allow", "--create-bucket", ACCESS_KEY)

    def client(self, access_key=ACCESS_KEY, secret_key=SECRET_KEY):
        return super().client(access_key, secret_key)

    def env(self):
        return {**super().env(), "AWS_ACCESS_KEY_ID": ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": SECRET_KEY}
