# SPDX-License-Identifier: Apache-2.0
"""The files of the data sets of sample_loaders.py: images, HDF5 tables and arrays of tokens, all made of noise."""

import io

import h5py
import numpy as np
from PIL import Image

MIB = 1 << 20
SIZE = 16 * MIB  # of a table or an array
noise = np.random.default_rng(1)


def jpeg(side: int) -> bytes:
    out = io.BytesIO()
    Image.fromarray(noise.integers(0, 256, (side, side, 3), dtype=np.uint8)).save(out, "JPEG", quality=95)
    return out.getvalue()


def make_slices(path: str) -> None:
    with h5py.File(path, "w") as f:
        f.create_dataset("frames", data=noise.random((128, SIZE // 128 // 8)), chunks=(1, SIZE // 128 // 8))


def make_tokens(path: str) -> None:
    noise.integers(0, 50_000, SIZE // 2, dtype=np.uint16).tofile(path)
