# SPDX-License-Identifier: Apache-2.0
"""Saves that open their file with O_RDWR bypass the mount's page cache, and can still read and map the file."""

import mmap
import os
import pathlib
import re

import pytest
from support.data import MIB, make_bytes
from support.readers import pages_of

MAPS_DIRECT_FILES = tuple(map(int, re.findall(r"\d+", os.uname().release)[:2])) >= (6, 6)
DATA = make_bytes(MIB, 1)
# The flags besides O_RDWR, whether the file exists, and whether the open begins a save.
OPENS = {
    "zipfile": (os.O_CREAT | os.O_TRUNC, False, True),
    "zipfile-again": (os.O_CREAT | os.O_TRUNC, True, True),
    "mkstemp": (os.O_CREAT | os.O_EXCL, False, True),
    "new-database": (os.O_CREAT, False, False),
    "old-database": (os.O_CREAT, True, False),
}


def test_only_saves_bypass_the_page_cache_and_all_files_stay_coherent_with_their_mappings(zc, work):
    store = pathlib.Path(work, "store")
    store.mkdir()
    for name, (_, exists, _) in OPENS.items():
        if exists:
            (store / name).write_bytes(b"\0old")
    m = zc.mount(f"file://{store}", "--writable")
    for name, (flags, _, is_save) in OPENS.items():
        with open(os.open(m.join(name), os.O_RDWR | flags), "r+b", buffering=0) as file:
            file.write(DATA)
            assert (pages_of(m.join(name)) == 0) == (is_save and MAPS_DIRECT_FILES), name
            with mmap.mmap(file.fileno(), 0) as mapping:
                assert mapping[:] == DATA, name
                mapping[:6] = b"mapped"
                os.pwrite(file.fileno(), b"written", 6)
                assert mapping[:13] == os.pread(file.fileno(), 13, 0) == b"mappedwritten", name
                mapping[-4:] = b"last"
        assert (store / name).read_bytes() == b"mappedwritten" + DATA[13:-4] + b"last", name


@pytest.mark.nightly
def test_numpy_stores_an_archive_and_a_mapping_that_outlives_its_descriptor(zc, work):
    import numpy
    store, values = pathlib.Path(work, "store"), numpy.arange(MIB)
    store.mkdir()
    m = zc.mount(f"file://{store}", "--writable")
    numpy.savez(m.join("arrays.npz"), values=values)
    mapped = numpy.memmap(m.join("mapped"), values.dtype, "w+", shape=values.shape)
    mapped[:] = values
    del mapped
    assert m.umount().returncode == 0
    with numpy.load(store / "arrays.npz") as arrays:
        assert (arrays["values"] == values).all() and (store / "mapped").read_bytes() == values.tobytes()
