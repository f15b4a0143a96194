# SPDX-License-Identifier: Apache-2.0
"""Tests of files whose requests end after their last byte has arrived. Such a file must not count as open."""

import os
import time
from collections.abc import Iterator
from typing import Any

import pytest
from support.content import ChecksumStore
from support.data import MIB, make_bytes
from support.readers import wait_for_releases
from support.zcache import Zcache


class SlowChecksums(ChecksumStore):
    def answer(self, request: Any) -> bool:
        if request.command == "HEAD":
            time.sleep(1)
        return bool(super().answer(request))


@pytest.fixture(name="m")
def _m(zc: Zcache) -> Iterator[Any]:
    """A mount whose cache has space for one of its two files."""
    with SlowChecksums({"a": make_bytes(5 * MIB, 1), "b": make_bytes(4 * MIB, 2)}) as store:
        m = zc.mount("s3://bucket", server=store, size="7MiB")
        assert os.listdir(m) == ["a", "b"]
        yield m


@pytest.mark.parametrize("download", ["warm", "read"])
def test_free_evicts_a_file_that_has_just_arrived(zc: Zcache, m: Any, download: str) -> None:
    getattr(m, download)("a")
    wait_for_releases(m)
    assert zc.ok("free", m).stdout == "freed 1 file, 5.0 MiB\n"


def test_the_next_warm_job_gets_the_space(m: Any) -> None:
    m.warm("a")
    m.warm("b")


def test_the_next_file_of_a_warm_job_gets_the_space(zc: Zcache, m: Any) -> None:
    zc.fails("warm", "--parallel", "1", m, words="1 file was evicted")
