# SPDX-License-Identifier: Apache-2.0
"""The data that the bench reads: made once, from fixed seeds, and kept.

Each bucket is a folder in the data directory of versitygw. Files carry an ETag as an extended
attribute where versitygw looks for it, since objects without one are not the common case.
"""

import base64
import hashlib
import json
import math
import os
import random
import shutil
import stat
import sys
import zlib

from .machine import TESTS, run, s3

MIB = 1 << 20
# The command that runs tables.py in the tests' environment with pyarrow.
TABLES = [os.path.join(s3.CACHE, "writers", "bin", "python"), os.path.join(TESTS, "readers", "tables.py")]


class Sizes:
    """How much of everything; `quick` proves that the bench works and measures nothing."""

    def __init__(self, quick, small_files=None):
        self.tag = "quick-" if quick else ""
        self.large_bytes = 64 * MIB if quick else 1024 * MIB
        self.layers = 1 if quick else 12
        self.small_files = small_files or (500 if quick else 20_000)
        self.small_dirs = self.small_files // 20
        self.suffixes = {"small": f"-{small_files}"} if small_files else {}
        self.million = 5_000 if quick else 1_000_000
        self.million_dirs = 10 if quick else 1_000
        self.folder = 2_000 if quick else 100_000
        self.random_reads = 1_000 if quick else 10_000
        self.records = 1_000 if quick else 12_000
        self.images = 60 if quick else 600
        self.table_rows = 100_000 if quick else 2_000_000


def put(path, data):
    with open(path, "wb") as f:
        f.write(data)
    os.setxattr(path, "user.etag", hashlib.md5(data).hexdigest().encode())


def add_checksum(path):
    """Gives an object a checksum, as the AWS tools do. mountpoint-s3 and the S3 connector for PyTorch cannot read
    versitygw's listing of objects without checksums."""
    with open(path, "rb") as f:
        crc = base64.b64encode(zlib.crc32(f.read()).to_bytes(4, "big")).decode()
    checksums = {"Algorithm": "CRC32", "Type": "FULL_OBJECT", "CRC32": crc}
    os.setxattr(path, "user.checksums", json.dumps(checksums).encode())


def make_large(root, sizes):
    rng = random.Random(1)
    md5 = hashlib.md5()
    path = os.path.join(root, "large.bin")
    with open(path, "wb") as f:
        for _ in range(sizes.large_bytes // (16 * MIB)):
            piece = rng.randbytes(16 * MIB)
            md5.update(piece)
            f.write(piece)
    os.setxattr(path, "user.etag", md5.hexdigest().encode())


def make_small(root, sizes):
    """Sizes are log-normal around 105 KB, as photographs are: most smaller, some several times it."""
    rng = random.Random(2)
    sigma, mean = 0.5, 105_000
    mu = math.log(mean) - sigma * sigma / 2
    per_dir = sizes.small_files // sizes.small_dirs
    for d in range(sizes.small_dirs):
        folder = os.path.join(root, f"n{d:05d}")
        os.mkdir(folder)
        for i in range(per_dir):
            size = min(max(int(rng.lognormvariate(mu, sigma)), 2_000), 900_000)
            put(os.path.join(folder, f"n{d:05d}_{i:04d}.jpg"), rng.randbytes(size))


def make_million(root, sizes):
    per_dir = sizes.million // sizes.million_dirs
    etag = hashlib.md5(b"").hexdigest().encode()
    for d in range(sizes.million_dirs):
        folder = os.path.join(root, f"d{d:04d}")
        os.mkdir(folder)
        for i in range(per_dir):
            fd = os.open(os.path.join(folder, f"key-{i:06d}"), os.O_CREAT | os.O_WRONLY, 0o644)
            os.setxattr(fd, "user.etag", etag)
            os.close(fd)


def make_folder(root, sizes):
    etag = hashlib.md5(b"").hexdigest().encode()
    folder = os.path.join(root, "all")
    os.mkdir(folder)
    for i in range(sizes.folder):
        fd = os.open(os.path.join(folder, f"key-{i:08d}"), os.O_CREAT | os.O_WRONLY, 0o644)
        os.setxattr(fd, "user.etag", etag)
        os.close(fd)


def make_by(script, root, *arguments):
    """What a program of tests/readers makes, with ETags."""
    run([sys.executable, os.path.join(TESTS, "readers", script), *map(str, arguments)])
    add_etags(root)


def add_etags(root):
    for key in keys_of(root):
        path = os.path.join(root, key)
        with open(path, "rb") as f:
            os.setxattr(path, "user.etag", hashlib.md5(f.read()).hexdigest().encode())


def make_records(root, sizes):
    make_by("records.py", root, "make", root, "--records", sizes.records, "--size", 4096)


def make_images(root, sizes):
    make_by("gen_imagenet.py", root, root, sizes.images, "--classes", 20, "--mean-kb", 102, "--manifest", os.devnull)


def make_tables(root, sizes):
    run([*TABLES, "make", root, str(sizes.table_rows)])
    add_etags(root)


def tensor_lengths(sizes):
    """The bytes of each tensor of GPT-2."""
    layer = [("ln", 3072), ("attn.w", 2304 * 3072), ("attn.b", 9216), ("proj", 768 * 3072), ("ln2", 3072),
             ("fc.w", 3072 * 3072), ("fc.b", 12288), ("out.w", 3072 * 3072), ("out.b", 3072)]
    lengths = {"wte": 50257 * 3072 * sizes.layers // 12, "wpe": 1024 * 3072}
    lengths.update((f"h.{i}.{name}", length) for i in range(sizes.layers) for name, length in layer)
    return lengths


def make_checkpoint(root, sizes):
    import torch  # pylint: disable=import-outside-toplevel
    torch.manual_seed(4)
    torch.save({name: torch.randint(256, (length,), dtype=torch.uint8)
                for name, length in tensor_lengths(sizes).items()}, os.path.join(root, "model.pt"))
    add_etags(root)


def make_model(root, sizes):
    """Weights as those of GPT-2, by their sizes, in the format of safetensors."""
    lengths = tensor_lengths(sizes)
    head, at, rng = {}, 0, random.Random(3)
    for name, length in lengths.items():
        head[name] = {"dtype": "U8", "shape": [length], "data_offsets": [at, at + length]}
        at += length
    text = json.dumps(head).encode()
    text += b" " * (-len(text) % 8)
    put(os.path.join(root, "model.safetensors"),
        len(text).to_bytes(8, "little") + text + b"".join(map(rng.randbytes, lengths.values())))


MAKERS = {"large": make_large, "model": make_model, "small": make_small, "million": make_million, "folder": make_folder,
          "records": make_records, "images": make_images, "checkpoint": make_checkpoint, "tables": make_tables}


class Data:
    """The buckets below `home`; bucket(name) makes one that is missing."""

    def __init__(self, home, sizes, say):
        self.home = home
        self.sizes = sizes
        self.say = say
        os.makedirs(self.home, exist_ok=True)

    def bucket(self, name):
        """The name of the bucket, which exists from now on."""
        full = self.sizes.tag + name + self.sizes.suffixes.get(name, "")
        path = os.path.join(self.home, full)
        if not os.path.exists(path):
            self.say(f"making the data of {full}, once")
            new = os.path.join(os.path.dirname(self.home), f".{full}.new")
            shutil.rmtree(new, ignore_errors=True)
            os.mkdir(new)
            MAKERS[name](new, self.sizes)
            os.sync()
            os.rename(new, path)
        return full

    def folder(self, name):
        return os.path.join(self.home, self.bucket(name))


def keys_of(folder):
    """Paths of all files below, relative to it, sorted."""
    found = []
    for at, dirs, files in os.walk(folder):
        dirs.sort()
        rel = os.path.relpath(at, folder)
        found += [os.path.normpath(os.path.join(rel, f)) for f in sorted(files)]
    return found


def copy_tree(source, target):
    """A plain copy without extended attributes, as a download would leave it."""
    for at, dirs, files in os.walk(source):
        dirs.sort()
        to = os.path.join(target, os.path.relpath(at, source))
        os.makedirs(to, exist_ok=True)
        for name in sorted(files):
            shutil.copyfile(os.path.join(at, name), os.path.join(to, name))


def read_all(folder):
    """Brings a tree into the page cache."""
    buffer = bytearray(4 * MIB)
    for key in keys_of(folder):
        path = os.path.join(folder, key)
        if stat.S_ISREG(os.lstat(path).st_mode):
            with open(path, "rb", buffering=0) as f:
                while f.readinto(buffer):
                    pass
