# SPDX-License-Identifier: Apache-2.0
"""The guide's recipes for shards, as examples/shards.py runs them under torchrun."""

import json
import re
import subprocess
import sys
from pathlib import Path

import pytest
from servers import s3
from support.guides import Guide
from support.paths import ROOT, libraries_of
from support.ranks import environment

# Nine shards of 3 to 35 samples. Each sample has its own label.
SAMPLES = 171
WRITE_SHARDS = """
import io, itertools, os, random, sys
sys.path += os.environ["LIBRARIES"].split(":")
from PIL import Image

def image(label):
    Image.frombytes("RGB", (8, 8), random.Random(label).randbytes(192)).save(file := io.BytesIO(), "JPEG")
    return file.getvalue()

numbers = itertools.count()
for shard in range(9):
    labels, path = list(itertools.islice(numbers, 3 + 4 * shard)), f"shards/{shard}.{sys.argv[1]}"
    if sys.argv[1] == "tar":
        import webdataset
        with webdataset.TarWriter(path) as tar:
            for label in labels:
                tar.write({"__key__": str(label), "jpg": image(label), "cls": label})
    else:
        import datasets
        table = datasets.Dataset.from_dict({"image": list(map(image, labels)), "label": labels})
        table.cast_column("image", datasets.Image()).to_parquet(path)
"""


@pytest.mark.parametrize(("suffix", "workers", "accelerate"), [
    pytest.param("tar", 5, "", marks=pytest.mark.nightly),  # one worker of rank 1 has no shard
    pytest.param("parquet", 2, "", marks=pytest.mark.full),
    pytest.param("parquet", 0, "accelerate", marks=pytest.mark.full)])
def test_two_ranks_keep_their_uneven_shards_and_train_like_one_process(zc, suffix, workers, accelerate):
    libraries = libraries_of("datasets") if suffix == "parquet" else ""
    env = {**environment(zc), "LIBRARIES": libraries, "ACCELERATE": accelerate, "HF_HUB_OFFLINE": "1",
           "HF_HOME": zc.work + "/hf"}

    def run(*arguments):
        r = subprocess.run([sys.executable, *map(str, arguments)], env=env, cwd=zc.work, capture_output=True,
                           text=True, check=False)
        assert r.returncode == 0, r.stdout[-2000:] + r.stderr[-5000:]
        return r.stdout

    Path(zc.work, "shards").mkdir()
    run("-c", WRITE_SHARDS, suffix)
    mount = zc.mount(f"file://{zc.work}/shards", "--frozen")
    run("-m", "torch.distributed.run", "--tee", 1, "--log_dir", "ranks", "--nproc_per_node", 2,
        "--master_addr", "127.0.0.1", "--master_port", s3.free_port(), f"{ROOT}/tests/readers/shard_job.py", mount,
        "--classes", SAMPLES, "--workers", workers)
    [output] = (path.read_text("utf-8") for path in Path(zc.work, "ranks").glob("*/*/0/stdout.log"))
    epochs = [json.loads(line) for line in output.splitlines() if line.startswith("{")]
    assert re.findall(r"(\d+) samples", output) == [str(SAMPLES)] * 3 and len(epochs) == 3
    for epoch in epochs:
        assert sorted(sum(epoch["labels"], [])) == list(range(SAMPLES)) and epoch["difference"] < 1e-9
        assert set(epoch["labels"][0]) == set(epochs[0]["labels"][0]), "a shard moved to another rank"
    assert len(set(epochs[0]["steps"])) == 2, "the ranks need no lockstep"
    assert len({tuple(epoch["labels"][0]) for epoch in epochs}) == 3, "an epoch repeats its order"


WRITE_MDS = """
import streaming, sys
samples = [{"n": n, "text": f"sample {n}" * 50} for n in range(300)]
with streaming.MDSWriter(out="shards/mds", columns={"n": "int", "text": "str"}, compression=sys.argv[1] or None,
                         size_limit=1 << 15) as writer:
    for sample in samples:
        writer.write(sample)
"""


@pytest.mark.full
@pytest.mark.parametrize("compression", ["zstd", ""], ids=["zstd", "plain"])
def test_mosaicml_streaming_reads_every_sample_from_a_read_only_mount(zc, compression):
    Path(zc.work, "shards").mkdir()
    mount = zc.mount(f"file://{zc.work}/shards", "--metadata-ttl", "minimal")
    guide = Guide("shards", {"/mnt/data": mount.path, "/scratch": zc.work + "/scratch"})
    [recipe] = [block for block in guide.blocks("python") if "StreamingDataset" in block]
    script = WRITE_MDS + recipe + "assert data.num_shards > 1 and sorted(data, key=lambda s: s['n']) == samples"
    subprocess.run([sys.executable, "-c", script, compression], cwd=zc.work, check=True,
                   env={**zc.env, "PYTHONPATH": libraries_of("mosaic")})
