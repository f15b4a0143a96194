# SPDX-License-Identifier: Apache-2.0
"""Tests with listing pages that are empty although more pages follow, which S3 returns after many deletions."""

import os

import pytest
from servers.oddstore import OddStore

pytestmark = pytest.mark.in_default


class EmptyFirst(OddStore):
    """A store whose listings start with two empty pages."""

    def page(self, names, query):
        token = query.get("continuation-token")
        if token in (None, "!"):
            return [], "!" if token is None else "!!"
        return super().page(names, query)


def test_a_folder_behind_empty_pages(zc):
    """With a minimal TTL each name is looked up separately. The directory "b/" must still hide the object "b"."""
    with EmptyFirst({"a/1": b"one", "b": b"file", "b/2": b"two"}) as store:
        m = zc.mount("s3://bucket", "--metadata-ttl", "minimal", server=store)
        assert os.listdir(m.join("a")) == ["1"]
        assert m.read("b/2") == b"two"
        assert not os.path.exists(m.join("c"))
        assert sorted(os.listdir(m)) == ["a", "b"]
