# SPDX-License-Identifier: Apache-2.0
"""The mock of the Hugging Face Hub as a fixture, and as a store of the contract tests."""

import pytest
from servers.hub import Hub


@pytest.fixture
def hub():
    with Hub() as server:
        yield server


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
