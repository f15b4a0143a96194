#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Trains a classifier with Spark on a Parquet table that has a `label` and other numeric columns, and writes the rows
with their predictions. Only the URLs refer to zcache; docs/guide/spark.md has the mount command for each node.

    spark-submit --master spark://master:7077 spark_table.py \\
        webhdfs://localhost:9870/data/clicks webhdfs://localhost:9870/out/predictions
"""

import argparse

from pyspark.ml.classification import LogisticRegression
from pyspark.ml.feature import VectorAssembler
from pyspark.sql import SparkSession


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("data", help="the URL of the table")
    parser.add_argument("output", help="the URL of the predictions, which replace everything below it")
    args = parser.parse_args()

    spark = SparkSession.builder.getOrCreate()
    table = spark.read.parquet(args.data)
    rows = VectorAssembler(inputCols=table.drop("label").columns, outputCol="features").transform(table)
    model = LogisticRegression(maxIter=5).fit(rows)  # put your model here

    predictions = model.transform(rows).select(*table.columns, "prediction")
    predictions.write.mode("overwrite").partitionBy("prediction").parquet(args.output)

    [result] = spark.read.parquet(args.output).selectExpr("count(*)", "avg(int(label = prediction))").collect()
    print(f"{result[0]} rows, accuracy {result[1]:.3f}")
    spark.stop()


if __name__ == "__main__":
    main()
