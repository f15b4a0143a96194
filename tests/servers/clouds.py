# SPDX-License-Identifier: Apache-2.0
"""The emulators of Google Cloud Storage (fake-gcs-server) and Azure Blob Storage (Azurite), on loopback.

    with Azurite(directory) as emulator:
        bucket = emulator.bucket({"key": b"data"})
        m = zc.mount(bucket.url, env=emulator.env())

The vendors' SDKs fill them. A Front adds what they lack, such as token checks, small pages and faults.
"""

import base64
import contextlib
import http.client
import os
import pickle
import socket
import ssl
import subprocess
import threading
import urllib.parse
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from . import s3

ACCOUNT = "testaccount"
KEY = base64.b64encode(bytes(range(190, 254))).decode()


def isolated(env):
    """Returns the environment without the user's cloud credentials, and with all metadata lookups disabled."""
    theirs = ("AZURE_", "MSI_", "IDENTITY_", "GOOGLE_", "GCE_", "CLOUDSDK_", "STORAGE_EMULATOR_")
    kept = {name: value for name, value in env.items() if not name.startswith(theirs)}
    return {**kept, "NO_GCE_CHECK": "true", "AZURE_TOKEN_CREDENTIALS": "EnvironmentCredential"}


def self_signed(directory):
    """Like s3.make_authority. Azurite reads the source of a copy from itself, and then trusts no other authority."""
    os.makedirs(directory, exist_ok=True)
    cert, key = os.path.join(directory, "emulator.crt"), os.path.join(directory, "emulator.key")
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
                    "-subj", "/CN=emulator", "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", key, "-out", cert],
                   check=True, capture_output=True)
    return cert, cert, key


class Sdk(contextlib.AbstractContextManager):
    """A process that runs cloud_sdk.py. Calling the object calls a method there."""

    def __init__(self, arguments, env):
        self.lock = threading.Lock()
        self.process = subprocess.Popen(
            [os.path.join(s3.CACHE, "clouds/bin/python"), "-I", os.path.join(s3.HERE, "cloud_sdk.py"), *arguments],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, env={**isolated({"PATH": os.environ["PATH"]}), **env})

    def __call__(self, method, *arguments):
        with self.lock:
            pickle.dump((method, arguments), self.process.stdin)
            self.process.stdin.flush()
            error, result = pickle.load(self.process.stdout)
        assert not error, error
        return result

    def __exit__(self, *_):
        self.process.kill()
        self.process.communicate()


class Bucket:
    def __init__(self, emulator, name):
        self.sdk, self.name, self.url = emulator.sdk, name, f"{emulator.scheme}://{name}"

    def put(self, objects, metadata=None, encoding=None):
        self.sdk("put", self.name, objects, metadata, encoding)

    def get(self, key):
        return self.sdk("get", self.name, key)

    def contents(self, prefix=""):
        """Returns {key without the prefix: data}. A directory marker ends in a slash."""
        return self.sdk("contents", self.name, prefix)

    def properties(self, key):
        """Returns the media type and the metadata."""
        return self.sdk("properties", self.name, key)

    def keys(self, prefix):
        return self.sdk("keys", self.name, prefix)

    def delete(self, key):
        self.sdk("delete", self.name, key)


class Emulator:
    """The common part of both emulators. Where a method takes a port, it is that of a plain HTTP proxy."""

    scheme = ""
    public_port = 0  # the port in links to objects, if not the emulator's own

    def __init__(self, directory, tls=False):
        self.directory, self.port, self.buckets = directory, s3.free_port(), 0
        self.ca, self.cert, self.key = self_signed(directory) if tls else ("", "", "")
        self.running = contextlib.ExitStack()

    def origin(self, port=None):
        return f"{'https' if self.ca and not port else 'http'}://127.0.0.1:{port or self.port}"

    def start(self):
        os.makedirs(self.directory, exist_ok=True)
        with contextlib.ExitStack() as stack, open(os.path.join(self.directory, "log"), "ab") as log:
            command, env = self.command()
            process = stack.enter_context(subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd=self.directory,
                env={**isolated(os.environ), **env}))
            stack.callback(process.kill)
            self.sdk = stack.enter_context(Sdk(self.sdk_arguments(), {"REQUESTS_CA_BUNDLE": self.ca}))
            s3.wait_for_port(self.port, process, seconds=240)
            self.running = stack.pop_all()
        return self

    def stop(self, *_):
        self.running.close()

    __enter__, __exit__ = start, stop

    def bucket(self, objects, public=False):
        self.buckets += 1
        bucket = Bucket(self, f"bucket-{self.buckets}")
        self.sdk("create", bucket.name, public)
        bucket.put(objects)
        return bucket


class FakeGcs(Emulator):
    """It checks neither credentials nor the preconditions of downloads."""

    scheme = "gs"

    def command(self):
        host = f"127.0.0.1:{self.port}"
        return [os.path.join(s3.BIN, "fake-gcs-server"), "-scheme", "http", "-host", "127.0.0.1",
                "-port", str(self.port), "-backend", "memory", "-log-level", "error", "-public-host", host,
                "-external-url", self.origin(self.public_port)], {"GCE_METADATA_HOST": host, "GOGC": "100"}

    def sdk_arguments(self):
        return ["Google", self.origin()]

    def options(self, port=None):
        """The options that name the endpoint, but no credentials."""
        return ["--gcs-endpoint", self.origin(port)]

    def env(self, port=None):
        return {"STORAGE_EMULATOR_HOST": self.origin(port)}


class Azurite(Emulator):
    """It verifies account keys and SAS. With TLS, it also checks the audience and the expiry of access tokens."""

    scheme = "az"

    def command(self):
        tls = ["--oauth", "basic", "--cert", self.cert, "--key", self.key] if self.ca else []
        return [os.path.join(s3.CACHE, "azurite/node_modules/.bin/azurite-blob"), "--blobHost", "127.0.0.1",
                "--blobPort", str(self.port), "--inMemoryPersistence", "--disableTelemetry", "--skipApiVersionCheck",
                "--silent", *tls], {"AZURITE_ACCOUNTS": f"{ACCOUNT}:{KEY}"}

    def endpoint(self, port=None):
        return f"{self.origin(port)}/{ACCOUNT}"

    def sdk_arguments(self):
        return ["Azure", self.endpoint(), ACCOUNT, KEY]

    def options(self, port=None):
        return ["--azure-endpoint", self.endpoint(port)]

    def env(self, port=None):
        return {"AZURE_STORAGE_CONNECTION_STRING":
                f"AccountName={ACCOUNT};AccountKey={KEY};BlobEndpoint={self.endpoint(port)};"}


class Request(BaseHTTPRequestHandler):
    """One request to a Listener."""

    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def log_message(self, *_):
        """Logs nothing."""

    def handle(self):
        self.server.owner.connections.append(self.connection)
        with contextlib.suppress(OSError):
            super().handle()

    def serve(self):
        self.route, _, query = self.path.partition("?")
        self.query = dict(urllib.parse.parse_qsl(query))
        self.body = self.rfile.read(int(self.headers["Content-Length"] or 0))
        if len(self.body) < int(self.headers["Content-Length"] or 0):
            raise ConnectionAbortedError
        status, headers, body = self.server.owner.respond(self)
        self.send_response_only(status)
        if self.command != "HEAD":
            headers = {**headers, "content-length": len(body)}
        for header in headers.items():
            self.send_header(*header)
        self.end_headers()
        self.wfile.write(b"" if self.command == "HEAD" else body)

    do_GET = do_HEAD = do_POST = do_PUT = do_DELETE = serve


class Listener:
    """An HTTP server. `respond(request)` returns the status, headers with lower-case names, and the body."""

    def __init__(self, respond, certificate=()):
        self.respond, self.certificate, self.port, self.connections = respond, certificate, s3.free_port(), []
        self.url = f"{'https' if certificate else 'http'}://127.0.0.1:{self.port}"

    def start(self):
        self.server = ThreadingHTTPServer(("127.0.0.1", self.port), Request)
        self.server.socket.listen(256)
        self.server.owner = self
        if self.certificate:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(*self.certificate)
            self.server.socket = context.wrap_socket(self.server.socket, True, do_handshake_on_connect=False)
        threading.Thread(target=self.server.serve_forever, args=(0.05,), daemon=True).start()
        return self

    def stop(self, *_):
        self.server.shutdown()
        self.server.server_close()
        while self.connections:
            with contextlib.suppress(OSError):
                self.connections.pop().shutdown(socket.SHUT_RDWR)

    __enter__, __exit__ = start, stop


class Front(Listener):
    """A proxy for an emulator. `rule(request)` may change the request, or return a response in its place. Otherwise
    `service(request)` responds; see cloud_rules.py."""

    def __init__(self, emulator):
        super().__init__(lambda request: self.rule(request) or self.service(request))
        self.emulator, self.rule, self.service = emulator, lambda _: None, self.forward
        self.trust = ssl.create_default_context(cafile=emulator.ca) if emulator.ca else None

    def forward(self, request):
        upstream = http.client.HTTPConnection("127.0.0.1", self.emulator.port, timeout=120)
        if self.trust:
            upstream = http.client.HTTPSConnection("127.0.0.1", self.emulator.port, timeout=120, context=self.trust)
        with contextlib.closing(upstream):
            upstream.request(request.command, request.path, request.body or None, dict(request.headers))
            response = upstream.getresponse()
            names = {name.lower() for name in response.headers} - {"transfer-encoding", "connection", "keep-alive"}
            return response.status, {name: response.getheader(name) for name in names}, response.read()
