#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Trains an image classifier with Keras, on TFRecords whose examples have a JPEG `image` and an integer `label`.
A second run continues from the checkpoint.

    zcache mount --frozen=/data --writable=/out /data=hdfs://prod/datasets /out=hdfs://prod/results /mnt/job
    python keras_tfrecords.py /mnt/job/data/train /mnt/job/out/first --classes 10
"""

import argparse
import os
from pathlib import Path

import keras
import tensorflow as tf

FEATURES = {"image": tf.io.FixedLenFeature([], tf.string), "label": tf.io.FixedLenFeature([], tf.int64)}


def decode(record: tf.Tensor) -> tuple[tf.Tensor, tf.Tensor]:
    example = tf.io.parse_single_example(record, FEATURES)
    return tf.image.resize(tf.io.decode_jpeg(example["image"], channels=3), (32, 32)) / 255, example["label"]


def batches(directory: Path, context: tf.distribute.InputContext) -> tf.data.Dataset:
    """Returns one worker's share. Sharding precedes shuffling, so the worker rereads the files that it has cached."""
    files = tf.data.Dataset.list_files(str(directory / "*.tfrecord"), shuffle=False)
    files = files.shard(context.num_input_pipelines, context.input_pipeline_id).shuffle(10_000)
    records = files.interleave(tf.data.TFRecordDataset, cycle_length=4, num_parallel_calls=tf.data.AUTOTUNE)
    return records.shuffle(1000).map(decode, tf.data.AUTOTUNE).batch(32).prefetch(tf.data.AUTOTUNE)


def save(model: keras.Model, directory: Path) -> None:
    model.save(directory / "unfinished.keras")
    os.replace(directory / "unfinished.keras", directory / "model.keras")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("data", type=Path, help="a directory with .tfrecord files")
    parser.add_argument("output", type=Path, help="the directory for the checkpoint")
    parser.add_argument("--classes", type=int, required=True)
    parser.add_argument("--epochs", type=int, default=3, help="of this run")
    args = parser.parse_args()
    if not any(args.data.glob("*.tfrecord")):
        parser.error(f"{args.data} contains no .tfrecord files")

    keras.utils.set_random_seed(0)
    args.output.mkdir(parents=True, exist_ok=True)
    if (args.output / "model.keras").exists():
        model = keras.saving.load_model(args.output / "model.keras")
        print(f"resuming after step {int(model.optimizer.iterations.numpy())}")
    else:  # put your model here
        model = keras.Sequential([keras.Input((32, 32, 3)), keras.layers.Flatten(), keras.layers.Dense(args.classes)])
        model.compile("adam", keras.losses.SparseCategoricalCrossentropy(from_logits=True))

    saver = keras.callbacks.LambdaCallback(on_epoch_end=lambda *_: save(model, args.output))
    model.fit(batches(args.data, tf.distribute.InputContext()), epochs=args.epochs, callbacks=[saver], verbose=2)


if __name__ == "__main__":
    main()
