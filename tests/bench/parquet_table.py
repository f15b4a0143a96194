# SPDX-License-Identifier: Apache-2.0
"""Writes Parquet files of just under 128 MiB, with a narrow column `id` and a wide column `content`. Prints the results
that the queries of tests/readers/spark_queries.py must have."""

import argparse
import json
import os
import zlib
from pathlib import Path

import pyarrow
import pyarrow.parquet

ROWS_PER_MIB, ROW_BYTES, FILE_MIB = 256, 4050, 128

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("directory", type=Path)
parser.add_argument("files", type=int)
parser.add_argument("row_group_mib", type=int)
args = parser.parse_args()

args.directory.mkdir()
ids, checksums = range(FILE_MIB * ROWS_PER_MIB), 0
for number in range(args.files):
    content = [os.urandom(ROW_BYTES) for _ in ids]
    checksums += sum(map(zlib.crc32, content))
    path = args.directory / f"part-{number}.parquet"
    pyarrow.parquet.write_table(pyarrow.table({"id": ids, "content": content}), path, compression="none",
                                row_group_size=args.row_group_mib * ROWS_PER_MIB, use_dictionary=False,
                                write_statistics=False)
    os.setxattr(path, "user.etag", os.urandom(16).hex().encode())
print(json.dumps({"column": args.files * sum(ids), "scan": args.files * sum(ids) + checksums}))
