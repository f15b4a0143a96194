# SPDX-License-Identifier: Apache-2.0
"""Every text file that users write, in the encodings that editors and PowerShell produce."""

import base64
import json
import os
import pathlib

import pytest
from servers import s3
from support.gateway import KEY, SECRET, Gateway

BOM = "\ufeff"
READABLE = {"bom": lambda text: (BOM + text).encode(),
            "bom-crlf": lambda text: (BOM + text).replace("\n", "\r\n").encode()}


class Files:
    """Each method use_NAME saves one type of file, and returns the result of a command that needs its first line."""

    def __init__(self, zc, stores, new_bucket):
        self.zc, self.stores, self.new_bucket, self.encode = zc, stores, new_bucket, None
        self.directory = pathlib.Path(zc.work, "source")
        self.directory.mkdir()
        (self.directory / "sample").write_text("sample")
        self.source = f"file://{self.directory}"
        self.server = stores.get("versitygw", tls=True)

    def save(self, text, name="saved", encode=None):
        path = pathlib.Path(self.zc.work, name)
        path.touch(0o600)
        path.write_bytes((encode or self.encode)(text))
        return str(path)

    def save_copy(self, path):
        return self.save(pathlib.Path(path).read_text())

    def doctor(self, *words, env=None):
        return self.zc.run("doctor", "--cache-dir", f"{self.zc.work}/cache", *words, "@encodings", env=env)

    def on_s3(self, *options, without=(), **variables):
        env = {name: value for name, value in self.server.env().items() if name not in without}
        return self.doctor(*options, f"s3://{self.new_bucket(self.server)}", env=env | variables)

    def with_profile(self, variable):
        path = self.save(f"[default]\naws_access_key_id = {s3.ACCESS_KEY}\naws_secret_access_key = {s3.SECRET_KEY}\n")
        return self.on_s3(without=("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"), **{variable: path})

    def with_pem(self, option, files, *options):
        files[option] = self.save_copy(files[option])
        return self.doctor(*(word for pair in files.items() for word in pair), *options, self.source)

    def with_gateway_pem(self, option):
        return self.with_pem(option, {"--gateway-tls-cert": self.server.cert, "--gateway-tls-key": self.server.key},
                             "--s3-gateway", s3.free_port(),
                             "--gateway-keys", self.save(f"{KEY} {SECRET}\n", "keys", str.encode))

    def with_peer_pem(self, option):
        files = {"--tls-cert": self.server.cert, "--tls-key": self.server.key, "--tls-ca": self.server.ca}
        return self.with_pem(option, files, *self.node(self.save(random_key(), "key", str.encode)))

    @staticmethod
    def node(key):
        return "--bind", f"127.0.0.1:{s3.free_port()}", "--peer-port", s3.free_port(), "--cluster-key", key

    def use_config(self):
        return self.doctor("--config", self.save(f"[/data]\nsource = {self.source}\n"))

    def use_aws_config(self):
        return self.with_profile("AWS_CONFIG_FILE")

    def use_aws_credentials(self):
        return self.with_profile("AWS_SHARED_CREDENTIALS_FILE")

    def use_ca_bundle(self):
        return self.on_s3(AWS_CA_BUNDLE=self.save_copy(self.server.ca))

    def use_sse_c_key(self):
        return self.on_s3("--sse-c-key", self.save(random_key()))

    def use_cluster_key(self):
        return self.doctor(*self.node(self.save(random_key())), self.source)

    def use_tls_cert(self):
        return self.with_peer_pem("--tls-cert")

    def use_tls_key(self):
        return self.with_peer_pem("--tls-key")

    def use_tls_ca(self):
        return self.with_peer_pem("--tls-ca")

    def use_gateway_tls_cert(self):
        return self.with_gateway_pem("--gateway-tls-cert")

    def use_gateway_tls_key(self):
        return self.with_gateway_pem("--gateway-tls-key")

    def use_gateway_keys(self):
        keys = self.save(f"# one line per client\n{KEY} {SECRET}\n")
        return self.doctor("--s3-gateway", s3.free_port(), "--gateway-keys", keys, self.source)

    def use_path_list(self):
        mount = self.zc.mount(self.source)
        return self.zc.run("warm", "--files-from", self.save(mount.join("sample") + "\n"))

    def use_saved_status(self):
        mount = self.zc.mount(self.source)
        return self.zc.run("status", "--since", self.save(json.dumps(mount.status(), indent=1)), mount)


def random_key():
    return base64.b64encode(os.urandom(32)).decode() + "\n"


@pytest.mark.parametrize("file", [name.removeprefix("use_") for name in vars(Files) if name.startswith("use_")])
def test_a_byte_order_mark_is_skipped_and_utf16_is_named(zc, stores, new_bucket, file):
    files = Files(zc, stores, new_bucket)
    use = getattr(files, "use_" + file)
    for name, files.encode in READABLE.items():
        r = use()
        assert r.returncode == 0, (name, r.stdout, r.stderr)
    files.encode = lambda text: text.encode("utf-16")
    r = use()
    assert r.returncode != 0 and "UTF-8" in r.stdout + r.stderr, (r.stdout, r.stderr)


def test_each_client_of_concatenated_key_files_with_marks_is_admitted(zc, work):
    class Marked(Gateway):
        def write_keys(self, text):
            super().write_keys(BOM + text)

    os.mkdir(f"{work}/source")
    gateway = Marked(zc, f"file://{work}/source", serve=True, keys=f"{BOM}second second-secret\r\n")
    for key in (KEY, SECRET), ("second", "second-secret"):
        assert gateway.client(*key).list_objects_v2(Bucket="data")["KeyCount"] == 0
