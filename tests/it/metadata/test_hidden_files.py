# SPDX-License-Identifier: Apache-2.0
"""Lookups of a name that is an object on one page of a listing, and a directory on the next."""

import os
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from servers.oddstore import OddStore
from support.zcache import wait_for


@pytest.mark.parametrize("first_page", [["0", "a"], ["0", "a", "a.txt"]], ids=["last", "before_last"])
@pytest.mark.parametrize("start", ["before_the_listing", "between_the_pages"])
def test_a_lookup_finds_the_directory_on_the_next_page(zc, first_page, start):
    release = threading.Event()

    class Store(OddStore):
        def page(self, names, query):
            if "continuation-token" in query:
                release.wait(60)
            return super().page(names, {**query, "max-keys": len(first_page)})

    with Store(dict.fromkeys([*first_page, "a/inner"], b"data")) as store, ThreadPoolExecutor() as pool:
        m = zc.mount("s3://bucket", "--metadata-ttl", "indefinite", "--prefetch", "off", server=store)
        if start == "between_the_pages":
            os.stat(m.join("0"))
        lookups = m.status()["vfs"]["lookups"]
        is_directory = pool.submit(os.path.isdir, m.join("a"))
        wait_for(lambda: m.status()["vfs"]["lookups"] > lookups, message="the lookup has not arrived")
        release.set()
        assert is_directory.result()
