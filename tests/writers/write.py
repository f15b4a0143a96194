#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""write.py KIND DIR: writes into an empty directory with a library that training jobs use.

The program then prints "written", reads the path of a copy of that directory from standard input, and verifies the copy
with the same library. tests/servers/install installs the libraries that Debian lacks."""

import os
import sys
import tempfile
import zipfile

import numpy as np

NUMBERS = np.arange(600_000, dtype=np.float32).reshape(-1, 3)


class Npy:
    """Writes with np.save, including over an existing file, and with np.savez_compressed."""

    def write(self, folder):
        np.save(folder + "/a.npy", NUMBERS[:10])
        np.save(folder + "/a.npy", NUMBERS)
        np.savez_compressed(folder + "/b.npz", small=NUMBERS[:100], large=NUMBERS)

    def check(self, folder):
        assert (np.load(folder + "/a.npy") == NUMBERS).all()
        with np.load(folder + "/b.npz") as b:
            assert (b["small"] == NUMBERS[:100]).all() and (b["large"] == NUMBERS).all()


class Memmap:
    """Writes records in random order to a shared np.memmap, then reopens the file and changes them."""

    def open(self, folder, mode):
        return np.memmap(folder + "/records", np.float32, mode, shape=NUMBERS.shape)

    def write(self, folder):
        records = self.open(folder, "w+")
        for i in np.random.default_rng(1).permutation(len(NUMBERS) // 1000):
            records[i * 1000:i * 1000 + 1000] = -NUMBERS[i * 1000:i * 1000 + 1000]
        records.flush()
        del records
        records = self.open(folder, "r+")
        records *= -1
        del records

    def check(self, folder):
        assert (self.open(folder, "r") == NUMBERS).all()


class Hdf5:
    """Writes with h5py, which seeks back to the file's header, then reopens the file and adds a data set."""

    def write(self, folder):
        import h5py
        with h5py.File(folder + "/f.h5", "w") as f:
            f["first"] = NUMBERS
        with h5py.File(folder + "/f.h5", "a") as f:
            f.create_dataset("second", data=NUMBERS[:5000], chunks=(100, 3), compression="gzip")
            f["first"][0] = [7, 8, 9]

    def check(self, folder):
        import h5py
        with h5py.File(folder + "/f.h5", "r") as f:
            assert (f["second"][:] == NUMBERS[:5000]).all()
            assert (f["first"][0] == [7, 8, 9]).all() and (f["first"][1:] == NUMBERS[1:]).all()


class Lmdb:
    """Writes two LMDB databases, one in its own directory and one as a single file."""

    def each(self, folder, **options):
        import lmdb
        for name in "dir", "file":
            env = lmdb.open(f"{folder}/{name}", map_size=32 << 20, subdir=name == "dir", **options)
            yield env
            env.close()

    def write(self, folder):
        for env in self.each(folder):
            for part in range(3):
                with env.begin(write=True) as txn:
                    for i in range(part, 3000, 3):
                        txn.put(b"%06d" % i, NUMBERS[i].tobytes() * 20)

    def check(self, folder):
        for env in self.each(folder, readonly=True, lock=False):
            with env.begin() as txn:
                assert txn.stat()["entries"] == 3000
                assert all(value == NUMBERS[int(key)].tobytes() * 20 for key, value in txn.cursor())


class Zip:
    """Writes with zipfile, which seeks back to each member's header, then reopens the archive and appends to it."""

    def write(self, folder):
        for mode, names in ("w", "ab"), ("a", "cd"):
            with zipfile.ZipFile(folder + "/f.zip", mode) as f:
                for name in names:
                    with f.open(name, "w") as member:
                        member.write(NUMBERS.tobytes())

    def check(self, folder):
        with zipfile.ZipFile(folder + "/f.zip") as f:
            assert f.namelist() == list("abcd")
            assert all(f.read(name) == NUMBERS.tobytes() for name in "abcd")


class Torch:
    """Writes with torch.save in both of its formats, including over an existing checkpoint."""

    def state(self):
        import torch
        return {"step": 7, "model": {"w": torch.from_numpy(NUMBERS), "b": torch.ones(10)}}

    def write(self, folder):
        import torch
        torch.save({"step": 6}, folder + "/last.pt")
        torch.save(self.state(), folder + "/last.pt")
        torch.save(self.state(), folder + "/old.pt", _use_new_zipfile_serialization=False)

    def check(self, folder):
        import torch
        want = self.state()
        for name in "last.pt", "old.pt":
            state = torch.load(f"{folder}/{name}", weights_only=name != "old.pt")  # the old format needs that
            assert state["step"] == 7 and torch.equal(state["model"]["w"], want["model"]["w"])


class Safetensors:
    """Writes with safetensors' save_file, which uses either a mapping or a single write."""

    def write(self, folder):
        from safetensors.numpy import save_file
        save_file({"w": NUMBERS, "b": NUMBERS[:7]}, folder + "/m.safetensors", {"format": "np"})

    def check(self, folder):
        from safetensors.numpy import load_file
        state = load_file(folder + "/m.safetensors")
        assert (state["w"] == NUMBERS).all() and (state["b"] == NUMBERS[:7]).all()


class Parquet:
    """Writes Parquet and CSV with pandas, and a pyarrow data set that is partitioned into directories."""

    def frame(self):
        import pandas as pd
        return pd.DataFrame({"x": np.arange(30_000), "part": np.arange(30_000) % 3})

    def write(self, folder):
        import pyarrow as pa
        import pyarrow.dataset as ds
        frame = self.frame()
        frame.to_parquet(folder + "/f.parquet")
        frame.to_csv(folder + "/f.csv", index=False)
        ds.write_dataset(pa.Table.from_pandas(frame), folder + "/set", format="parquet", partitioning=["part"],
                         partitioning_flavor="hive", existing_data_behavior="delete_matching")

    def check(self, folder):
        import pandas as pd
        import pyarrow.dataset as ds
        frame = self.frame()
        assert pd.read_parquet(folder + "/f.parquet").equals(frame)
        assert pd.read_csv(folder + "/f.csv").equals(frame)
        table = ds.dataset(folder + "/set", partitioning="hive").to_table().to_pandas().sort_values("x")
        assert (table["x"].to_numpy() == frame["x"]).all() and (table["part"].to_numpy() == frame["part"]).all()


class Tensorboard:
    """Writes with TensorBoard's event writer, which reopens its log for each event, and reads the log meanwhile."""

    def write(self, folder):
        from tensorboard.compat.proto.event_pb2 import Event
        from tensorboard.compat.proto.summary_pb2 import Summary
        from tensorboard.summary.writer.event_file_writer import EventFileWriter
        log = EventFileWriter(folder)
        for step in range(300):
            log.add_event(Event(step=step, summary=Summary(value=[Summary.Value(tag="loss", simple_value=step / 2)])))
            if step % 100 == 99:
                log.flush()
                self.look(folder, step + 1)
        log.close()

    def look(self, folder, count):
        from tensorboard.backend.event_processing.event_accumulator import EventAccumulator
        events = EventAccumulator(folder, {"scalars": 0})
        events.Reload()
        assert [(e.step, e.value) for e in events.Scalars("loss")] == [(i, i / 2) for i in range(count)]

    def check(self, folder):
        self.look(folder, 300)


def dcp_rank(rank, folder, meet):
    import torch
    import torch.distributed as dist
    import torch.distributed.checkpoint as dcp
    from torch.distributed.tensor import Shard, distribute_tensor, init_device_mesh
    dist.init_process_group("gloo", init_method="file://" + meet, rank=rank, world_size=2)
    w = distribute_tensor(torch.from_numpy(NUMBERS), init_device_mesh("cpu", (2,)), [Shard(0)])
    for step in 1, 2:
        dcp.save({"w": w * step}, checkpoint_id=folder + "/dcp")
    dist.destroy_process_group()


class Dcp:
    """Saves a sharded checkpoint from two processes with torch.distributed.checkpoint, twice to the same directory."""

    def write(self, folder):
        import torch.multiprocessing as mp
        with tempfile.TemporaryDirectory() as local:
            mp.spawn(dcp_rank, (folder, local + "/meet"), nprocs=2)

    def check(self, folder):
        import torch
        import torch.distributed.checkpoint as dcp
        state = {"w": torch.zeros(NUMBERS.shape)}
        dcp.load(state, checkpoint_id=folder + "/dcp")
        assert (state["w"].numpy() == NUMBERS * 2).all()


class Lightning:
    """Trains with Lightning's CSVLogger and ModelCheckpoint, which keeps two checkpoints and a link to the latest."""

    def write(self, folder):
        import lightning
        import torch

        class Model(lightning.LightningModule):
            def __init__(self):
                super().__init__()
                self.layer = torch.nn.Linear(1, 1)

            def training_step(self, batch, _):
                loss = ((self.layer(batch) - 2 * batch) ** 2).mean()
                self.log("loss", loss)
                return loss

            def configure_optimizers(self):
                return torch.optim.SGD(self.parameters(), 0.1)

        saves = lightning.pytorch.callbacks.ModelCheckpoint(folder + "/saves", "{epoch}", monitor="epoch", mode="max",
                                                            save_top_k=2, save_last="link")
        trainer = lightning.Trainer(max_epochs=4, logger=lightning.pytorch.loggers.CSVLogger(folder), callbacks=[saves],
                                    accelerator="cpu", enable_progress_bar=False, log_every_n_steps=1)
        trainer.fit(Model(), torch.utils.data.DataLoader(torch.ones(8, 1), 4))

    def check(self, folder):
        import torch
        assert sorted(os.listdir(folder + "/saves")) == ["epoch=2.ckpt", "epoch=3.ckpt", "last.ckpt"]
        for name, epoch in ("epoch=2", 2), ("epoch=3", 3), ("last", 3):
            assert torch.load(f"{folder}/saves/{name}.ckpt", weights_only=False)["epoch"] == epoch
        with open(folder + "/lightning_logs/version_0/metrics.csv", encoding="ascii") as f:
            assert len(f.readlines()) == 9


class Tensorflow:
    """Writes a SavedModel, managed checkpoints, a Keras model, TFRecords and summaries with TensorFlow."""

    def state(self):
        import tensorflow as tf
        return tf.train.Checkpoint(w=tf.Variable(NUMBERS), step=tf.Variable(0))

    def write(self, folder):
        import tensorflow as tf
        state = self.state()
        manager = tf.train.CheckpointManager(state, folder + "/saves", max_to_keep=2)
        with tf.summary.create_file_writer(folder + "/logs").as_default():
            for step in 1, 2, 3:
                state.step.assign(step)
                manager.save()
                tf.summary.scalar("loss", step, step)
        module = tf.Module()
        module.w = tf.Variable(NUMBERS)
        module.add = tf.function(lambda x: module.w + x, input_signature=[tf.TensorSpec([], tf.float32)])
        tf.saved_model.save(module, folder + "/module")
        tf.keras.Sequential([tf.keras.Input((3,)), tf.keras.layers.Dense(2)]).save(folder + "/f.keras")
        with tf.io.TFRecordWriter(folder + "/f.tfrecord") as f:
            for row in NUMBERS[:1000]:
                f.write(row.tobytes())

    def check(self, folder):
        import tensorflow as tf
        state = self.state()
        assert tf.train.latest_checkpoint(folder + "/saves") == folder + "/saves/ckpt-3"
        state.restore(folder + "/saves/ckpt-3").assert_existing_objects_matched()
        assert state.step.numpy() == 3 and (state.w.numpy() == NUMBERS).all()
        module = tf.saved_model.load(folder + "/module")
        assert (module.add(1.0).numpy() == NUMBERS + 1).all()
        assert tf.keras.models.load_model(folder + "/f.keras").output_shape == (None, 2)
        rows = [bytes(row.numpy()) for row in tf.data.TFRecordDataset(folder + "/f.tfrecord")]
        assert rows == [row.tobytes() for row in NUMBERS[:1000]]
        [log] = os.listdir(folder + "/logs")
        assert [e.step for e in tf.compat.v1.train.summary_iterator(f"{folder}/logs/{log}")] == [0, 1, 2, 3]


class Datasets:
    """Uses Hugging Face's datasets library, which writes cache files next to the data that it has loaded."""

    def write(self, folder):
        import datasets
        datasets.disable_progress_bars()
        datasets.Dataset.from_dict({"x": range(3000)}).save_to_disk(folder + "/set")
        data = datasets.load_from_disk(folder + "/set").map(lambda row: {"y": row["x"] * 2}).shuffle(seed=1)
        data.filter(lambda row: row["x"] < 1000).save_to_disk(folder + "/part")

    def check(self, folder):
        import datasets
        assert sorted(datasets.load_from_disk(folder + "/part")["y"]) == list(range(0, 2000, 2))


class Spark:
    """Reads Parquet with Spark, and writes partitioned results in the modes "error", "overwrite" and "append"."""

    def session(self):
        from pyspark.sql import SparkSession
        return SparkSession.builder.master("local[2]").config("spark.ui.enabled", "false").getOrCreate()

    def write(self, folder):
        spark = self.session()
        spark.range(30_000).selectExpr("id", "id % 3 part").write.parquet(folder + "/in")
        rows = spark.read.parquet(folder + "/in")
        for mode, wanted in ("error", "id > 0"), ("overwrite", "id < 20000"), ("append", "id >= 20000"):
            rows.where(wanted).write.partitionBy("part").mode(mode).parquet(folder + "/out")

    def check(self, folder):
        rows = self.session().read.parquet(folder + "/out")
        assert sorted(rows.collect()) == [(i, i % 3) for i in range(30_000)]
        assert sorted(os.listdir(folder + "/out")) == ["._SUCCESS.crc", "_SUCCESS", "part=0", "part=1", "part=2"]


class Delta:
    """Writes a Delta Lake table. Each version is committed with link(2), so that only one of two writers can
    succeed."""

    def write(self, folder):
        import deltalake
        import pyarrow
        for i in range(3):
            deltalake.write_deltalake(folder + "/t", pyarrow.table({"a": [i] * 10}), mode="append")
        table = deltalake.DeltaTable(folder + "/t")
        table.optimize.compact()
        table.delete("a = 1")

    def check(self, folder):
        import deltalake
        import pyarrow.parquet
        table = deltalake.DeltaTable(folder + "/t")
        assert table.version() == 4
        rows = [pyarrow.parquet.read_table(uri.removeprefix("file://")).num_rows for uri in table.file_uris()]
        assert sum(rows) == 20


class Lance:
    """Writes a Lance table, which also commits each version with link(2)."""

    def write(self, folder):
        import lance
        import pyarrow
        for mode in "create", "append", "overwrite", "append":
            lance.write_dataset(pyarrow.table({"a": range(1000)}), folder + "/t.lance", mode=mode)

    def check(self, folder):
        import lance
        table = lance.dataset(folder + "/t.lance")
        assert (table.version, table.count_rows()) == (4, 2000)


class Duckdb:
    """Writes a DuckDB database, and checks that a reader's lock keeps a writer out."""

    def write(self, folder):
        import subprocess

        import duckdb
        with duckdb.connect(folder + "/db") as db:
            db.execute("create table t as select range a from range(100000)")
        with duckdb.connect(folder + "/db", read_only=True):
            other = subprocess.run([sys.executable, "-c", "import duckdb, sys; duckdb.connect(sys.argv[1])",
                                    folder + "/db"], capture_output=True, text=True, check=False)
            assert "lock" in other.stderr, other.stderr
        with duckdb.connect(folder + "/db") as db:
            db.execute("insert into t values (100000)")

    def check(self, folder):
        import duckdb
        with duckdb.connect(folder + "/db") as db:
            assert db.execute("select count(*), max(a) from t").fetchone() == (100001, 100000)


KINDS = {kind.__name__.lower(): kind for kind in (
    Npy, Memmap, Hdf5, Lmdb, Zip, Torch,  # in the tests' own environment
    Safetensors, Parquet, Tensorboard,
    Dcp, Lightning, Tensorflow, Datasets, Spark, Delta, Lance, Duckdb)}  # with --full


def main():
    kind = KINDS[sys.argv[1]]()
    kind.write(os.path.abspath(sys.argv[2]))
    print("written", flush=True)
    kind.check(sys.stdin.readline().strip())


if __name__ == "__main__":
    main()
