# SPDX-License-Identifier: Apache-2.0
"""Reproducible test data, and checksums of files."""

import hashlib
import os
import random
import zlib

RANDOM_BLOCK = 256 << 10


def make_bytes(size, seed):
    """Only the first block is random. Each further one is a random permutation of its byte values, which is faster."""
    rng = random.Random(seed)
    first, table = rng.randbytes(min(size, RANDOM_BLOCK)), bytearray(range(256))
    blocks = [first]
    for offset in range(RANDOM_BLOCK, size, RANDOM_BLOCK):
        rng.shuffle(table)
        blocks.append(first[:size - offset].translate(table))
    return b"".join(blocks)


MIB = 1 << 20
SIZES = {
    "empty": 0,
    "one": 1,
    "page-1": 4095,
    "page": 4096,
    "page+1": 4097,
    "small/a": 100_000,
    "small/b": 131_072,
    "chunk-1": 4 * MIB - 1,
    "chunk": 4 * MIB,
    "chunk+1": 4 * MIB + 1,
    "large/ten": 10 * MIB + 12345,
    "large/forty": 40 * MIB,
    "deep/" + "/".join(f"d{i}" for i in range(12)) + "/leaf": 1000,
    "with space/and %20 percent/a+b": 777,
    "unicode/日本語/žluťoučký kůň.txt": 333,
    "odd/#hash?query&amp=1;semi'quote\"": 55,
    "odd/back\\slash": 56,
    "odd/tab\tand\nnewline": 57,
    "odd/%2F%2f": 58,
    "odd/" + "n" * 255: 59,
    "odd/~tilde*star!(paren)": 60,
    "odd/.hidden": 61,
    "odd/...": 62,
}


def files_below(folder):
    for top, _, names in os.walk(folder):
        for name in names:
            yield os.path.relpath(os.path.join(top, name), folder)


def sha256_of(path):
    h = hashlib.sha256()
    with open(path, "rb") as f:
        while block := f.read(MIB):
            h.update(block)
    return h.hexdigest()


def crc_of(path):
    with open(path, "rb") as f:
        return zlib.crc32(f.read())


def write_file(path, data, flags=os.O_TRUNC):
    """Creates or opens the file with these additional flags, and writes the data with one system call."""
    fd = os.open(path, os.O_WRONLY | os.O_CREAT | flags)
    try:
        os.write(fd, data)
    finally:
        os.close(fd)
