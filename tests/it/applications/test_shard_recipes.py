# SPDX-License-Identifier: Apache-2.0
"""The guide's recipes for shards, as examples/shards.py runs them under torchrun."""

import glob
import json
import re
import subprocess
import sys
from pathlib import Path
from unittest import mock

import pytest
from servers import s3
from support.guides import Guide
from support.paths import ROOT, libraries_of, python_of
from support.ranks import environment, run_ranks
from support.releases import RELEASE_0_9, release_files

sys.path.insert(0, f"{ROOT}/python/src")
from zcache import in_lockstep  # noqa: E402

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


@pytest.mark.parametrize(("pytorch", "suffix", "workers", "accelerate"), [
    pytest.param("debian", "tar", 5, "", marks=pytest.mark.nightly),  # one worker of rank 1 has no shard
    pytest.param("current", "tar", 2, "", marks=pytest.mark.full),  # its workers are not forks of their rank
    pytest.param("current", "parquet", 2, "", marks=pytest.mark.full),
    pytest.param("current", "parquet", 0, "accelerate", marks=pytest.mark.full)])
def test_two_ranks_keep_their_uneven_shards_and_train_like_one_process(zc, pytorch, suffix, workers, accelerate):
    python = sys.executable if pytorch == "debian" else python_of("writers-full")
    folder = "examples" if suffix == "tar" else "datasets"
    [libraries] = glob.glob(f"{s3.CACHE}/{folder}/lib/python3*/site-packages")
    env = {**environment(zc), "LIBRARIES": libraries, "ACCELERATE": accelerate, "HF_HUB_OFFLINE": "1",
           "HF_HOME": zc.work + "/hf"}

    def run(*arguments):
        r = subprocess.run([python, *map(str, arguments)], env=env, cwd=zc.work, capture_output=True, text=True,
                           check=False)
        assert r.returncode == 0, r.stdout[-2000:] + r.stderr[-5000:]
        return r.stdout

    Path(zc.work, "shards").mkdir()
    run("-c", WRITE_SHARDS, suffix)
    mount = zc.mount(f"file://{zc.work}/shards", "--frozen")
    run("-m", "torch.distributed.run", "--redirects", 1, "--tee", 1, "--log_dir", "ranks", "--nproc_per_node", 2,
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
    subprocess.run([python_of("writers-full"), "-c", script, compression], cwd=zc.work, check=True,
                   env={**zc.env, "PYTHONPATH": libraries_of("mosaic")})


@pytest.mark.nightly
def test_an_idle_rank_repeats_its_data_and_not_one_batch():
    """A weight of 0 does not stop the running statistics of batch normalization."""
    torch = mock.Mock(distributed=mock.Mock(get_world_size=lambda: 2))
    torch.tensor.side_effect = ([0] + [2] * 3 + [1] * 6 + [0]) * 2 + [0]  # the position, then each step's active ranks
    with mock.patch.dict(sys.modules, {"torch": torch, "torch.distributed": torch.distributed}):
        assert list(in_lockstep("abc", "cpu")) == list(zip("abcabcabc", [1] * 3 + [0] * 6))
        assert list(in_lockstep(iter("abc"), "cpu")) == list(zip("abccccccc", [1] * 3 + [0] * 6))
        with pytest.raises(ValueError, match="has no samples"):
            next(in_lockstep("", "cpu"))


@pytest.mark.parametrize("loaders", [
    pytest.param("plain shuffled stream inspected release", marks=pytest.mark.nightly),
    pytest.param("workers persistent", marks=pytest.mark.full)])
def test_a_run_that_resumes_after_any_step_equals_the_uninterrupted_one(zc, loaders):
    [torchdata] = glob.glob(f"{s3.CACHE}/torchdata/lib/python3*/site-packages")
    release = release_files(RELEASE_0_9, "python/src", zc.work)
    arguments = [[torchdata, release, size, *loaders.split()] for size in (2, 7, 5)]
    for differences in run_ranks(zc, "lockstep_resume.py", arguments):
        assert differences == dict.fromkeys(loaders.split(), [])


@pytest.mark.nightly
def test_only_one_rank_may_have_a_progress_bar(zc):
    [torchdata] = glob.glob(f"{s3.CACHE}/torchdata/lib/python3*/site-packages")
    weights = run_ranks(zc, "lockstep_progress.py", [[torchdata, size] for size in (3, 5)])
    assert weights == [[1, 1, 1, 0, 0], [1, 1, 1, 2, 2]]
