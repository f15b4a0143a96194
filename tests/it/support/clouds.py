# SPDX-License-Identifier: Apache-2.0
"""An emulator of Google Cloud Storage or Azure as a test uses it."""

import contextlib
import json
import os

import pytest
from servers import clouds
from servers.cloud_rules import azure_error, rules_for

FILES = {f"f{i}": b"data %d" % i for i in range(4)}


class Emulators(contextlib.ExitStack):
    """Starts each emulator when it is first needed."""

    def __init__(self, directory):
        super().__init__()
        self.directory, self.started = directory, {}

    def get(self, kind):
        if kind not in self.started:
            emulator = clouds.FakeGcs(self.directory) if kind == "gcs" else clouds.Azurite(self.directory, tls=True)
            self.started[kind] = self.enter_context(emulator)
        return self.started[kind]


class Cloud(clouds.Front):
    """A new bucket with FILES, behind a proxy of its own."""

    def __init__(self, zc, emulators, kind):
        super().__init__(emulators.get(kind))
        self.zc, self.kind, self.bucket = zc, kind, self.emulator.bucket(FILES)
        self.options, self.env = self.emulator.options(self.port), self.emulator.env(self.port)

    def mount(self, *options, source=None, env=None):
        """An `env` replaces the emulator's credentials."""
        endpoint = [] if env is None else self.options
        return self.zc.mount(source or self.bucket.url, "--prefetch", "off", *endpoint, *options,
                             env=self.env if env is None else env)

    def refuses(self, words, *options, source=None, env=None):
        """Like mount, but it must fail with these words. Returns the message."""
        point, cache = self.zc.place()
        endpoint = [] if env is None else self.options
        return self.zc.fails("mount", "--cache-dir", cache, *endpoint, *options, source or self.bucket.url, point,
                             env=self.env if env is None else env, words=words).stderr

    def enforce_rules(self, folders=False):
        self.service = rules_for(self, folders=folders)

    def error(self, status, code, **headers):
        """Returns an error response in the service's format."""
        if self.kind == "gcs":
            body = json.dumps({"error": {"code": status, "message": code}})
            return status, {"x-guploader-uploadid": "1", **headers}, body.encode()
        _, usual, body = azure_error(status, code)
        return status, {**usual, **headers}, body


@pytest.fixture(name="strict")
def strict_cloud(cloud):
    """An empty bucket, behind the rules of the real service."""
    cloud.bucket = cloud.emulator.bucket({})
    cloud.enforce_rules()
    yield cloud
    cloud.rule = lambda _: None
    cloud.zc.finish()  # while the store still runs


def errno_of(call, *arguments):
    with pytest.raises(OSError) as failure:
        call(*arguments)
    return failure.value.errno


def is_download(request):
    return "Range" in request.headers


def is_listing(request):
    return request.command == "GET" and (request.route.endswith("/o") or request.query.get("comp") == "list")


def walk(top):
    """Returns the sorted relative paths below a directory. Those of directories end in a slash."""
    return sorted(os.path.relpath(os.path.join(at, name), top) + "/" * (name in directories)
                  for at, directories, files in os.walk(top) for name in directories + files)
