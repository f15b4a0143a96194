# SPDX-License-Identifier: Apache-2.0
"""Repositories, responses and clients for the mock of the Hub, and that mock as a store of the contract tests."""

import os
import pathlib

from servers import s3
from servers.foreign import Foreign
from servers.hub import Hub

from support.data import files_below

PAGED, PAGES = "hf://datasets/org/paged", 20
PAGED_FILES = {f"{i:02}": b"%02d" % i for i in range(2 * PAGES)}


def add_paged(hub):
    hub.commit(PAGED.removeprefix("hf://"), PAGED_FILES)
    hub.page_size = 2


def contents(path):
    return {name: pathlib.Path(path, name).read_bytes() for name in files_below(str(path))}


def plant_commit(cache, name, files):
    """Gives a client's own cache a commit of a model that the Hub does not have."""
    top, commit = pathlib.Path(cache, "models--" + name.replace("/", "--")), "1" * 40
    snapshot = {f"snapshots/{commit}/{path}": data for path, data in files.items()}
    for path, data in (snapshot | {"refs/main": commit.encode()}).items():
        (top / path).parent.mkdir(parents=True, exist_ok=True)
        (top / path).write_bytes(data)


def rate_limit(seconds):
    return Foreign(429, "", (("RateLimit", f'"resolvers";r=0;t={seconds}'),))


def hub_error(status, code=""):
    return Foreign(status, "", (("X-Error-Code", code), ("X-Error-Message", "Refused.")))


def redirect_to(hub):
    """Returns the filter of a mirror that sends every request to `hub`."""
    return lambda request: Foreign(308, "", (("Location", hub.url + request.path),))


def model_directory(name):
    """Returns the directory of a real model that `tests/servers/install --full` has downloaded."""
    [top] = pathlib.Path(s3.CACHE, "huggingface/hub", "models--" + name.replace("/", "--"), "snapshots").iterdir()
    return top


def model_files(name):
    top = model_directory(name)
    return {str(path.relative_to(top)): path.read_bytes() for path in top.rglob("*") if path.is_file()}


def client_env(server, work):
    """Returns an environment in which Hugging Face's libraries use the mock, and the cache `work`/hf."""
    env = {name: value for name, value in os.environ.items() if name not in (*server.env(), "HF_HUB_OFFLINE")}
    return env | {"HF_ENDPOINT": server.url, "HF_HOME": work + "/hf", "HF_HUB_CACHE": work + "/hf/hub",
                  "HF_HUB_DISABLE_TELEMETRY": "1", "HF_HUB_DISABLE_PROGRESS_BARS": "1", "no_proxy": "*"}


class HubStore:
    """One data set. Each change is a commit, which only later mounts see."""

    served = True
    NAME = "datasets/tests/contract"

    def __init__(self):
        self.server = Hub().start()
        self.port, self.env = self.server.port, self.server.env()
        self.start, self.kill, self.stop = self.server.start, self.server.kill, self.server.kill

    def env_via(self, port):
        return {**self.env, "HF_ENDPOINT": f"http://127.0.0.1:{port}"}

    def url(self, place):
        return f"hf://{self.NAME}/{place}"

    def put_many(self, files):
        self.server.commit(self.NAME, files)

    def requests(self):
        return dict(self.server.counts)
