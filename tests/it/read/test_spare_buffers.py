# SPDX-License-Identifier: Apache-2.0
"""The reuse and release of the buffers of --buffer-memory, which hold data that the cache has no space for."""

import ctypes
import mmap
import os
import random
from pathlib import Path

import pytest
from support.zcache import wait_for

pytestmark = [pytest.mark.in_default, pytest.mark.needs("fuse")]

MIB, PR_SET_THP_DISABLE = 1 << 20, 41
CHUNK, POOL = MIB, 16 * MIB


@pytest.fixture
def small_pages():
    """Daemons inherit this setting."""
    prctl = ctypes.CDLL(None).prctl
    assert prctl(PR_SET_THP_DISABLE, 1, 0, 0, 0) == 0
    yield
    prctl(PR_SET_THP_DISABLE, 0, 0, 0, 0)


def mount(zc, directory, *options):
    return zc.mount(f"file://{directory}", "--chunk-size", CHUNK, "--buffer-memory", POOL, "--prefetch", "off",
                    *options, size=2 * CHUNK)


def page_faults(m):
    return int(Path(f"/proc/{m.pid}/stat").read_text().rpartition(")")[2].split()[7])


def anonymous_memory(m):
    return int(Path(f"/proc/{m.pid}/status").read_text().partition("RssAnon:")[2].split()[0]) << 10


@pytest.mark.usefixtures("idle_clock", "small_pages")
@pytest.mark.parametrize("files", [1, 16])
def test_a_scan_reuses_its_buffers(zc, tmp_path, files):
    size = 16 * POOL
    for name in range(files):
        with open(tmp_path / str(name), "wb") as file:
            file.truncate(size // files)
    m = mount(zc, tmp_path)
    before = page_faults(m)
    for name in range(files):
        with open(m.join(str(name)), "rb", buffering=0) as file:
            while file.read(MIB):
                pass
    assert m.status()["fetch"]["peak_memory_bytes"] >= POOL / 4
    assert page_faults(m) - before < size / mmap.PAGESIZE / 2


@pytest.mark.usefixtures("small_pages")
def test_the_buffers_of_a_closed_file_return_to_the_system(zc, tmp_path):
    with open(tmp_path / "large", "wb") as file:
        file.truncate(4 * POOL)
    m = mount(zc, tmp_path)
    with open(m.join("large"), "rb") as file:
        file.read()
        while_open, pool = anonymous_memory(m), m.status()["fetch"]["memory_bytes"]
    assert pool >= POOL / 4
    wait_for(lambda: anonymous_memory(m) < while_open - pool / 2, message="the buffers stay")


@pytest.mark.sanitized
@pytest.mark.parametrize("options", [[], ["--direct-io"]], ids=["page-cache", "direct-io"])
def test_a_reused_buffer_returns_only_its_new_bytes(zc, tmp_path, options):
    """Scans leave spare buffers, and the other reads end within chunks, cross them, or fill a part of one."""
    rng = random.Random(1)
    contents = {str(name): rng.randbytes(size) for name, size in enumerate([POOL + 1, 5 * CHUNK, 3 * CHUNK - 5000] * 2)}
    for name, content in contents.items():
        (tmp_path / name).write_bytes(content)
    m = mount(zc, tmp_path, *options)
    for name in rng.choices(list(contents), k=12):
        with open(m.join(name), "rb", buffering=0) as file:
            for _ in range(8):
                offset, length = rng.randrange(len(contents[name])), rng.choice([1, 5000, CHUNK, POOL])
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
                assert os.pread(file.fileno(), length, offset) == contents[name][offset:offset + length]
    assert m.status()["fetch"]["peak_memory_bytes"] >= POOL / 4
