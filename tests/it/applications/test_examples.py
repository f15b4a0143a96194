# SPDX-License-Identifier: Apache-2.0
"""Runs the programs of examples/ against a real S3 server, and the Python code of the guide."""

import contextlib
import io
import os
import re
import signal
import subprocess
import sys
import tarfile
import tempfile
import urllib.error
import urllib.request
from pathlib import Path

import pytest
from servers import s3
from support.guides import code_blocks
from support.loopback import Nodes
from support.paths import ROOT
from support.ranks import environment
from support.recorded_bucket import save_in_place
from support.zcache import alive, mounts_below, wait_for

EXAMPLES = Path(ROOT, "examples")
EPOCH = r"^epoch (\d): [\d.]+ s, downloaded ([\d,]+) bytes$"


@pytest.fixture
def store(stores):
    return stores.get("versitygw")


def image():
    from PIL import Image
    data = io.BytesIO()
    Image.frombytes("RGB", (64, 64), os.urandom(3 * 64 * 64)).save(data, "JPEG")
    return data.getvalue()


def image_folder(count):
    return {f"imagenet/train/class{number % 2}/{number}.jpg": image() for number in range(count)}


def job_sources(bucket):
    return [f"/data=s3://{bucket}/imagenet", f"/out=s3://{bucket}/runs"], "--frozen=/data", "--writable=/out"


def python(env, *arguments):
    r = subprocess.run([sys.executable, *map(str, arguments)], env=env, capture_output=True, text=True, check=False)
    assert r.returncode == 0, r.stdout + r.stderr[-5000:]
    return r.stdout


def downloads(output):
    return {int(epoch): int(size.replace(",", "")) for epoch, size in re.findall(EPOCH, output, re.M)}


def checkpoints(store, bucket):
    """Returns the numbers of the checkpoints in the store."""
    keys = [entry["Key"] for entry in store.client().list_objects_v2(Bucket=bucket, Prefix="runs/").get("Contents", [])]
    return [int(found[1]) for key in keys if (found := re.search(r"checkpoint-(\d+)\.pt$", key))]


def optimizer_steps(store, bucket, number):
    import torch
    body = store.client().get_object(Bucket=bucket, Key=f"runs/job/checkpoint-{number:09}.pt")["Body"]
    return int(torch.load(io.BytesIO(body.read()))["optimizer"]["state"][0]["step"])


def test_image_folder_downloads_once_rotates_checkpoints_and_resumes(zc, store, new_bucket):
    files = image_folder(64)
    bucket = new_bucket(store, files)
    for epochs, expected, kept in (2, [1, 2], [1, 2]), (4, [3, 4], [3, 4]):
        m = zc.mount(*job_sources(bucket), "--always-cache", server=store)
        output = python(environment(zc), EXAMPLES / "image_folder.py", m.join("data/train"), m.join("out/job"),
                        "--epochs", epochs, "--workers", 2)
        assert downloads(output) == dict(zip(expected, [sum(map(len, files.values())), 0])), output
        assert checkpoints(store, bucket) == kept
        m.umount().check_returncode()
    assert optimizer_steps(store, bucket, 4) == 4 * 2


@pytest.mark.parametrize("installed", [True, False], ids=["with-zcache", "without-zcache"])
def test_image_folder_trains_on_a_local_directory(zc, work, installed):
    for key, data in image_folder(4).items():
        save_in_place(os.path.join(work, key), data)
    env = environment(zc) | ({} if installed else {"PATH": work})
    output = python(env, EXAMPLES / "image_folder.py", Path(work, "imagenet/train"), Path(work, "out"), "--workers", 0)
    assert re.findall(r"^epoch (\d): [\d.]+ s$", output, re.M) == ["1", "2", "3"], output
    assert sorted(os.listdir(Path(work, "out"))) == [f"checkpoint-{number:09}.pt" for number in (2, 3)]


@pytest.fixture
def temporary():
    """A TMPDIR whose path is short enough for the sockets of the DataLoader's workers, which would hang otherwise."""
    with tempfile.TemporaryDirectory(dir="/var/tmp") as path:
        yield Path(path)


def test_the_loader_of_the_readme_yields_the_same_batches_as_on_a_local_disk(zc, store, new_bucket, work):
    files = image_folder(20)
    mount = zc.mount(f"s3://{new_bucket(store, files)}/imagenet", server=store)
    for name, data in files.items():
        path = Path(work, name.replace("imagenet", "local"))
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(data)
    [loader] = code_blocks(Path(ROOT, "README.md").read_text("utf-8"), "python")
    program = f"""import torch, torchvision
from torch.utils.data import DataLoader
from torchvision.datasets import ImageFolder
torch.manual_seed(0)
transform = torchvision.transforms.ToTensor()
{loader}
for images, labels in loader:
    print(labels.tolist(), images.sum((1, 2, 3)).tolist())"""
    Path(work, "data").symlink_to(mount.path)
    mounted, local = (python({**environment(zc), "HOME": work}, "-c", program.replace("~/data", top))
                      for top in ("~/data", work + "/local"))
    assert mounted == local and mounted.count(",") == 2 * 19


@pytest.mark.parametrize("has_mount_point", [False, True])
def test_the_demo_needs_no_account_and_leaves_nothing_behind(zc, temporary, has_mount_point):
    env = {**environment(zc), "TMPDIR": str(temporary), "AWS_PROFILE": "missing", "ZCACHE_WRITE_BACK": "yes"}
    (temporary / "job").mkdir()
    output = python(env, EXAMPLES / "demo", "--images", 100, *["--mount-point", temporary / "job"] * has_mount_point)
    assert [size > 0 for size in downloads(output).values()] == [True, False, False], output
    [shown] = [block for block in code_blocks(Path(ROOT, "README.md").read_text("utf-8"), "text") if "epoch 1" in block]
    assert re.sub(r"\d[\d,.]*", "N", output) == re.sub(r"\d[\d,.]*", "N", shown)
    assert not mounts_below(str(temporary)) and not list(temporary.glob("zcache-demo*"))


def test_the_demo_names_an_inactive_virtual_environment_as_a_cause_of_a_missing_zcache(work):
    result = subprocess.run([sys.executable, EXAMPLES / "demo"], env={"PATH": work}, capture_output=True, text=True,
                            check=False)
    assert result.returncode == 1 and "not in PATH; activate the virtual environment" in result.stderr


def shard(first, count):
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as tar:
        for number in range(first, first + count):
            for suffix, data in ("cls", b"%d" % (number % 2)), ("jpg", image()):
                member = tarfile.TarInfo(f"{number}.{suffix}")
                member.size = len(data)
                tar.addfile(member, io.BytesIO(data))
    return archive.getvalue()


def test_shards_are_read_in_each_epoch_and_downloaded_once(zc, store, new_bucket):
    files = {f"{number}.tar": shard(20 * number, 20) for number in range(4)}
    m = zc.mount("s3://" + new_bucket(store, files), "--frozen", "--always-cache", server=store)
    before = m.status()["backend"]["bytes"]
    output = python(environment(zc), EXAMPLES / "shards.py", m, "--classes", 2, "--epochs", 2, "--workers", 2)
    assert re.findall(r"(\d+) samples", output) == ["80", "80"]
    assert m.status()["backend"]["bytes"] - before == sum(map(len, files.values()))


def kill_tree(process):
    """Kills torchrun and its ranks, which can have their own sessions."""
    def descendants(pid):
        children = []
        with contextlib.suppress(OSError):
            os.kill(pid, signal.SIGSTOP)
            children = " ".join(path.read_text() for path in Path(f"/proc/{pid}/task").glob("*/children")).split()
        return [pid, *(each for child in children for each in descendants(int(child)))]

    pids = descendants(process.pid) if process.poll() is None else []
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
    process.wait()
    wait_for(lambda: not any(map(alive, pids)))


@contextlib.contextmanager
def torchrun(zc, nodes, epochs, workers=0, save_every=1):
    """Starts two_nodes.py on each node. Yields the launchers, and a function that returns their output."""
    port, log = s3.free_port(), Path(zc.work, f"torchrun-{epochs}.log")
    with contextlib.ExitStack() as stack:
        temporary = stack.enter_context(tempfile.TemporaryDirectory(dir="/var/tmp"))  # see that fixture
        output, launchers = stack.enter_context(log.open("a")), []
        for rank, node in enumerate(nodes):
            command = [sys.executable, "-m", "torch.distributed.run", "--nnodes", len(nodes), "--node_rank", rank,
                       "--nproc_per_node", 1, "--master_addr", "127.0.0.1", "--master_port", port,
                       "--shutdown-timeout", 900,
                       EXAMPLES / "two_nodes.py", node.join("data/train"), node.join("out/job"),
                       "--epochs", epochs, "--workers", workers, "--save-every", save_every]
            launchers.append(subprocess.Popen(list(map(str, command)), stdout=output, stderr=output,
                                              env={**environment(zc), "PYTHONUNBUFFERED": "1", "TMPDIR": temporary}))
            stack.callback(kill_tree, launchers[-1])
        yield launchers, log.read_text


def test_two_nodes_resume_at_the_saved_step_after_a_kill(zc, store, new_bucket):
    steps_per_epoch = 3
    bucket = new_bucket(store, image_folder(2 * 32 * steps_per_epoch))

    def start_cluster():
        nodes = [Nodes(zc).start(number, *job_sources(bucket), server=store) for number in (1, 2)]
        Nodes.meet(*nodes)
        return nodes

    nodes = start_cluster()
    with torchrun(zc, nodes, 1_000_000) as (launchers, output):
        wait_for(lambda: "uploading step 4" in output() or any(each.poll() is not None for each in launchers), 900)
        assert "uploading step 4" in output(), output()
    for node in nodes:  # a preemption takes the daemons and their caches too
        node.kill()
        subprocess.run(["umount", "--lazy", node], check=True)

    # The job can be killed anywhere. Make sure that it resumes in the middle of an epoch.
    *_, before_last, saved = checkpoints(store, bucket)
    if saved % steps_per_epoch == 0:
        store.client().delete_object(Bucket=bucket, Key=f"runs/job/checkpoint-{saved:09}.pt")
        saved = before_last
    epochs = saved // steps_per_epoch + 2
    with torchrun(zc, start_cluster(), epochs) as (launchers, output):
        wait_for(lambda: any(statuses := [each.poll() for each in launchers]) or None not in statuses, 900)
        assert [each.poll() for each in launchers] == [0, 0], output()
    last = epochs * steps_per_epoch
    assert re.findall(r"resuming after step (\d+)", output()) == [str(saved)] * 2
    assert "Warning" not in output(), "the sampler did not find the owners"
    assert checkpoints(store, bucket) == [last - 1, last] and optimizer_steps(store, bucket, last) == last


@pytest.mark.parametrize(("signalled", "steps_per_epoch"), [([0, 1], 12), ([1], 12), ([0], 2)],
                         ids=["both-nodes", "second-node", "while-workers-start"])
def test_two_nodes_save_their_last_step_on_sigterm(zc, store, new_bucket, signalled, steps_per_epoch):
    bucket = new_bucket(store, image_folder(2 * 32 * steps_per_epoch))
    nodes = [Nodes(zc).start(number, *job_sources(bucket), server=store) for number in (1, 2)]
    Nodes.meet(*nodes)
    with torchrun(zc, nodes, 1_000_000, workers=1, save_every=2) as (launchers, output):
        wait_for(lambda: "uploading step 2" in output() or any(each.poll() is not None for each in launchers), 900)
        for rank in signalled:
            launchers[rank].terminate()
        assert all(each.wait(600) != 0 for each in launchers)
    first, second = map(int, re.findall(r"stopped after step (\d+)", output()))
    assert first == second == checkpoints(store, bucket)[-1] == optimizer_steps(store, bucket, first), output()


def test_two_nodes_fail_on_an_unreadable_sample(zc, store, new_bucket):
    bucket = new_bucket(store, image_folder(64) | {"imagenet/train/class0/0.jpg": b"no image"})
    with torchrun(zc, [zc.mount(*job_sources(bucket), server=store)], 1, workers=1) as ([launcher], output):
        assert launcher.wait(600) == 1 and "UnidentifiedImageError" in output()


# Saves a small model with random weights, and prints how it continues a prompt.
MAKE_MODEL = """
import sys, tokenizers, torch, transformers
words = tokenizers.Tokenizer(tokenizers.models.WordLevel({f"w{number}": number for number in range(50)}, "w0"))
words.pre_tokenizer = tokenizers.pre_tokenizers.Whitespace()
tokenizer = transformers.PreTrainedTokenizerFast(tokenizer_object=words)
config = transformers.GPT2Config(vocab_size=50, n_embd=32, n_layer=2, n_head=2, initializer_range=1.0)
model = transformers.GPT2LMHeadModel(config).eval()
tokenizer.save_pretrained(sys.argv[1])
model.save_pretrained(sys.argv[1])
print(tokenizer.decode(model.generate(torch.tensor([[1, 2]]), max_new_tokens=20)[0]))
"""


def test_a_served_model_answers_like_its_local_copy(zc, store, new_bucket, work):
    env = {**environment(zc), "HF_HUB_OFFLINE": "1"}
    local = Path(work, "model")
    expected = python(env, "-c", MAKE_MODEL, local)
    bucket = new_bucket(store, {f"gpt2/{path.name}": path.read_bytes() for path in local.iterdir()})
    m = zc.mount(f"s3://{bucket}", server=store)
    command = [sys.executable, EXAMPLES / "serve_model.py", m.join("gpt2"), "--port", "0"]
    client = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with subprocess.Popen(command, env=env, stdout=subprocess.PIPE, text=True) as server:
        try:
            url = server.stdout.readline().removeprefix("listening on ").strip()
            assert client.open(url, b"w1 w2").read().decode() == expected and len(expected.split()) == 22
            with pytest.raises(urllib.error.HTTPError, match="400"):
                client.open(url, b"")
        finally:
            server.kill()


def python_blocks():
    """Returns the guide's Python blocks, except those whose lines are all in one program that a test runs, and
    that of MosaicML Streaming, which test_shard_recipes.py runs."""
    programs = [path.read_text("utf-8")
                for path in [*EXAMPLES.glob("*.py"), Path(ROOT, "tests/readers/bigdl_train.py")]]

    def lines(text):
        return {line.strip() for line in text.splitlines()} - {""}

    return [block for page in sorted(Path(ROOT, "docs/guide").glob("*.md"))
            for block in code_blocks(page.read_text("utf-8"), "python")
            if "StreamingDataset" not in block and not any(lines(block) <= lines(program) for program in programs)]


# Defines the names that the guide leaves to the reader's program.
PRELUDE = """
import glob, random, torch, torchvision
from torch.utils.data import DataLoader, RandomSampler
rank, world_size, transform = 0, 1, torchvision.transforms.ToTensor()
data = torchvision.datasets.ImageFolder("/mnt/data/train", transform)
directory, model = "checkpoints", torch.nn.Linear(2, 2)
"""


def test_the_python_code_of_the_guide_is_from_an_example_or_runs(zc, store, new_bucket):
    m = zc.mount(f"s3://{new_bucket(store, image_folder(4))}/imagenet", server=store)
    blocks = python_blocks()
    assert blocks
    script = PRELUDE + "".join(block + "assert sum(len(labels) for _, labels in loader) == 4\n" * ("loader =" in block)
                               for block in blocks)
    script = script.replace("/mnt/data", m.path).replace("range(90)", "range(2)")
    script = script.replace('"checkpoints"', repr(zc.work + "/checkpoints"))
    python({**environment(zc), "MASTER_ADDR": "127.0.0.1", "MASTER_PORT": str(s3.free_port()), "RANK": "0",
            "WORLD_SIZE": "1"}, "-c", script)
