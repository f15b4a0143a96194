#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Writes and reads small records in large files, in the formats of training data sets.

    records.py make DIR [--records 512] [--size 20000]
    records.py read KIND DIR [--epochs 2] [--share 1.0] [--pause]

`make` writes the same records in every format. `read` reads them in a new random order in each epoch, verifies every
byte, and prints one line of JSON per epoch; with --pause it then waits for a line on standard input. --share reads only
that fraction of the records, the same ones in each epoch.

Each KIND of reader keeps its file open for all epochs, unless its description says otherwise."""

import argparse
import io
import json
import os
import random
import sys
import tarfile
import time
import zipfile

import h5py
import lmdb
import numpy as np


def record(i, size):
    return random.Random(i).randbytes(size)


class Buffered:
    """Reads records with seek and read on a file from open(), through Python's default buffer."""

    name, buffering = "records.bin", -1

    def __init__(self, folder, size):
        self.path, self.size = os.path.join(folder, self.name), size
        self.file = open(self.path, "rb", self.buffering)  # noqa: SIM115 - kept for all epochs

    def get(self, i):
        self.file.seek(i * self.size)
        return self.file.read(self.size)


class Unbuffered(Buffered):
    """Reads records with seek and read, without Python's buffer."""

    buffering = 0


class Reopened:
    """Reopens the file for each record, as MosaicML's StreamingDataset does with its shards."""

    def __init__(self, folder, size):
        self.path, self.size = os.path.join(folder, "records.bin"), size

    def get(self, i):
        with open(self.path, "rb", 0) as f:
            f.seek(i * self.size)
            return f.read(self.size)


class Memmap:
    """Reads records from a single np.memmap of the file."""

    def __init__(self, folder, size):
        self.path, self.size = os.path.join(folder, "records.bin"), size
        self.map = np.memmap(self.path, dtype=np.uint8, mode="r")

    def get(self, i):
        return self.map[i * self.size:(i + 1) * self.size].tobytes()


class MemmapPerRecord(Memmap):
    """Creates a new np.memmap for each record, as token loaders do for each batch."""

    def get(self, i):
        self.map = np.memmap(self.path, dtype=np.uint8, mode="r")
        return super().get(i)


class Lmdb:
    """Reads records from an LMDB environment, opened with the options that PyTorch data sets typically use."""

    def __init__(self, folder, _):
        self.env = lmdb.open(os.path.join(folder, "lmdb"), readonly=True, lock=False, readahead=False, meminit=False)

    def get(self, i):
        with self.env.begin() as txn:
            return txn.get(b"%08d" % i)


class Hdf5:
    """Reads records as rows of an HDF5 data set."""

    def __init__(self, folder, _):
        self.rows = h5py.File(os.path.join(folder, "records.h5"), "r")["records"]

    def get(self, i):
        return self.rows[i].tobytes()


class Zip:
    """Reads records as members of a zip file."""

    def __init__(self, folder, _):
        self.zip = zipfile.ZipFile(os.path.join(folder, "records.zip"))

    def get(self, i):
        return self.zip.read(f"{i:08d}")


class Tar:
    """Reads records as members of a tar file, seeking to each one through an index of their offsets."""

    def __init__(self, folder, _):
        # Without "r:", tarfile opens and closes the file for each compression, and a close cancels read-ahead.
        self.tar = tarfile.open(os.path.join(folder, "records.tar"), "r:")  # noqa: SIM115 - likewise
        self.members = {m.name: m for m in self.tar.getmembers()}

    def get(self, i):
        return self.tar.extractfile(self.members[f"{i:08d}"]).read()


KINDS = {"buffered": Buffered, "unbuffered": Unbuffered, "reopened": Reopened, "memmap": Memmap,
         "memmap-anew": MemmapPerRecord, "lmdb": Lmdb, "hdf5": Hdf5, "zip": Zip, "tar": Tar}


def make(folder, records, size):
    os.makedirs(folder, exist_ok=True)
    data = [record(i, size) for i in range(records)]
    with open(os.path.join(folder, "records.bin"), "wb") as f:
        f.writelines(data)
    env = lmdb.open(os.path.join(folder, "lmdb"), map_size=4 * records * (size + 4096))
    with env.begin(write=True) as txn:
        for i, r in enumerate(data):
            txn.put(b"%08d" % i, r)
    env.close()
    with h5py.File(os.path.join(folder, "records.h5"), "w") as f:
        f["records"] = np.frombuffer(b"".join(data), np.uint8).reshape(records, size)
    with zipfile.ZipFile(os.path.join(folder, "records.zip"), "w") as z:
        for i, r in enumerate(data):
            z.writestr(f"{i:08d}", r)
    with tarfile.open(os.path.join(folder, "records.tar"), "w") as t:
        for i, r in enumerate(data):
            info = tarfile.TarInfo(f"{i:08d}")
            info.size = size
            t.addfile(info, io.BytesIO(r))
    with open(os.path.join(folder, "about.json"), "w", encoding="ascii") as f:
        json.dump({"records": records, "size": size}, f)


def read(kind, folder, epochs, share, pause):
    with open(os.path.join(folder, "about.json"), encoding="ascii") as f:
        about = json.load(f)
    count, size = about["records"], about["size"]
    order = random.Random(0).sample(range(count), int(count * share))
    want = {i: record(i, size) for i in order}
    reader, wrong = KINDS[kind](folder, size), 0
    for epoch in range(epochs):
        random.Random(epoch).shuffle(order)
        began = time.perf_counter()
        wrong += sum(reader.get(i) != want[i] for i in order)
        seconds = time.perf_counter() - began
        print(json.dumps({"epoch": epoch + 1, "records": len(order), "wrong": wrong,
                          "us": round(seconds / len(order) * 1e6, 2)}), flush=True)
        if pause and epoch + 1 < epochs:
            sys.stdin.readline()
    return 1 if wrong else 0


def main():
    p = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    commands = p.add_subparsers(dest="command", required=True)
    m = commands.add_parser("make")
    m.add_argument("folder")
    m.add_argument("--records", type=int, default=512)
    m.add_argument("--size", type=int, default=20000)
    r = commands.add_parser("read")
    r.add_argument("kind", choices=KINDS)
    r.add_argument("folder")
    r.add_argument("--epochs", type=int, default=2)
    r.add_argument("--share", type=float, default=1.0)
    r.add_argument("--pause", action="store_true")
    o = p.parse_args()
    if o.command == "make":
        make(o.folder, o.records, o.size)
        return 0
    return read(o.kind, o.folder, o.epochs, o.share, o.pause)


if __name__ == "__main__":
    sys.exit(main())
