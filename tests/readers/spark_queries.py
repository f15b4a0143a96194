# SPDX-License-Identifier: Apache-2.0
"""spark_queries.py: the job of tests/bench/spark. Each input line is a JSON object with a `query` of this file, a `url`
and the session's `settings`. The job answers with a line that has the query's `result` and its `seconds`."""

import json
import os
import sys
import time

OUT = os.fdopen(os.dup(1), "w")
os.dup2(2, 1)  # keep Spark's output out of the JSON stream

from pyspark.sql import SparkSession  # noqa: E402


def images(session, url):
    files = session.read.format("binaryFile").option("recursiveFileLookup", True).load(url)
    return sum(row[0] for row in files.selectExpr("crc32(content)").collect())


def column(session, url):
    return session.read.parquet(url).selectExpr("sum(id)").first()[0]


def scan(session, url):
    return session.read.parquet(url).selectExpr("sum(id + crc32(content))").first()[0]


spark = SparkSession.builder.getOrCreate()
for request in map(json.loads, sys.stdin):
    session = spark.newSession()
    for name, value in request["settings"].items():
        session.conf.set(name, value)
    began = time.monotonic()
    result = {"images": images, "column": column, "scan": scan}[request["query"]](session, request["url"])
    print(json.dumps({"result": result, "seconds": time.monotonic() - began}), file=OUT, flush=True)
spark.stop()
