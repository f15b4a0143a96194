# SPDX-License-Identifier: Apache-2.0
"""Saves that open their file with O_RDWR can read and map the file while they write it."""

import mmap
import os
import pathlib

import pytest
from support.data import MIB
from support.readers import pages_of

RECORDS = 400


@pytest.mark.parametrize("flags", [os.O_TRUNC, os.O_EXCL, 0], ids=["zipfile", "mkstemp", "database"])
def test_a_mapping_undoes_no_write_to_its_page(zc, work, flags):
    store = pathlib.Path(work, "store")
    store.mkdir()
    m = zc.mount(f"file://{store}", "--writable")
    with open(os.open(m.join("file"), os.O_RDWR | os.O_CREAT | flags), "r+b", buffering=0) as file:
        file.write(bytes(8))
        with mmap.mmap(file.fileno(), 8) as header:
            for number in range(RECORDS):
                header[:] = b"%08d" % number
                file.write(b"record..")
            # Direct writes evict their page. A mapping could then dirty it again before they reach the daemon.
            assert pages_of(m.join("file")) == 1
    assert (store / "file").read_bytes() == b"%08d" % (RECORDS - 1) + b"record.." * RECORDS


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
