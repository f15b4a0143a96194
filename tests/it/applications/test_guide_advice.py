# SPDX-License-Identifier: Apache-2.0
# ruff: noqa: F811 (parameters name imported fixtures)
"""The guide's advice on serving new models, on sweeps, on compilers' caches and on separate sources."""

import os
import re
import shlex
import subprocess
from pathlib import Path

import pytest
from support.guides import SANDBOX, Guide, run_commands
from support.loopback import Nodes
from support.paths import ROOT
from support.recorded_bucket import recorded_bucket  # noqa: F401
from support.users import AS_USER, USER

pytestmark = pytest.mark.needs("fuse")


@pytest.fixture
def server(stores):
    return stores.get("versitygw")


@pytest.mark.parametrize("page", ["docs/guide/model-serving.md", "examples/serve_model.py"])
def test_a_served_directory_shows_a_new_model(zc, bucket, page):
    options = re.search(r"zcache mount (.*?)s3://my-bucket/models", Path(ROOT, page).read_text("utf-8"))[1].split()
    bucket.put("llama/v1/config.json", b"v1")
    m = zc.mount(f"s3://{bucket.name}", *options, server=bucket.proxy, keep=True)
    assert Path(m, "llama/v1/config.json").read_bytes() == b"v1" and os.listdir(m.join("llama")) == ["v1"]
    bucket.put("llama/v2/config.json", b"v2")
    zc.ok("refresh", m)
    assert Path(m, "llama/v2/config.json").read_bytes() == b"v2"


def start_version(directory):
    """Chooses a name as Lightning's loggers do."""
    number = max(int(name.removeprefix("version_")) for name in os.listdir(directory)) + 1
    os.makedirs(f"{directory}/version_{number}", exist_ok=True)
    Path(directory, f"version_{number}/metrics.csv").write_text("loss\n")
    return number


@pytest.mark.parametrize(("setup", "numbers"), [("separate", [1, 1]), ("default", [1, 2]), ("cluster", [1, 2])])
def test_the_jobs_of_a_sweep_see_each_others_names(zc, bucket, setup, numbers):
    bucket.put("logs/version_0/metrics.csv", b"loss\n")
    options = [] if setup == "default" else ["--metadata-ttl", "1h"]
    if setup == "cluster":
        nodes = Nodes(zc)
        mounts = [nodes.start(i, f"s3://{bucket.name}", "--writable", *options, server=bucket.proxy) for i in (1, 2)]
        nodes.meet(*mounts)
    else:
        mounts = [bucket.mount(*options) for _ in range(2)]
    assert [os.listdir(m.join("logs")) for m in mounts] == [["version_0"]] * 2
    assert [start_version(m.join("logs")) for m in mounts] == numbers


def test_the_trials_of_the_guides_sweep_download_the_data_once(zc, idle_clock, bucket):
    """The stand-in for the training waits until all trials have read the data, because an ending one drops it."""
    for number in range(20):
        bucket.put(f"imagenet/train/{number}", b"%d" % number * 10_000)
    Path(zc.work, "examples").mkdir()
    Path(zc.work, "examples/image_folder.py").write_text("""
import pathlib, sys, time
size = sum(len(path.read_bytes()) for path in pathlib.Path(sys.argv[1]).iterdir())
pathlib.Path(sys.argv[2]).write_text(str(size))
pathlib.Path(f"done-{sys.argv[4]}").touch()
deadline = time.monotonic() + 600
while len(list(pathlib.Path().glob("done-*"))) < 3 and time.monotonic() < deadline:
    time.sleep(0.05)
""")
    blocks = Guide("applications", {"my-bucket": bucket.name}).blocks("commands")
    [recipe] = [block for block in blocks if "trial" in block]
    run_commands(zc, recipe, {**zc.daemon_env, **bucket.proxy.env()})
    assert sorted(bucket.keys_of("GetObject")) == sorted(f"imagenet/train/{number}" for number in range(20))
    assert sorted(bucket.keys_of("PutObject")) == [f"runs/epochs-{epochs}" for epochs in (10, 20, 40)]
    assert [path for path in Path(zc.work, "cache").rglob("*") if path.is_file()] == []


def test_the_hits_of_a_shared_ccache_upload_nothing(bucket, work):
    [(variable, value)] = re.findall(r"`(CCACHE_\w+)=(\S+)`", Guide("applications").text)
    Path(work, "a.c").write_text("int a;\n")

    def compile_on_new_machine(name):
        m = bucket.mount()
        env = {"PATH": os.defpath, "CCACHE_DIR": f"{work}/{name}", variable: value.replace("/mnt/data", m.path)}
        subprocess.run(["ccache", "cc", "-c", "a.c", "-o", f"{name}.o"], cwd=work, env=env, check=True)
        assert m.umount().returncode == 0
        return Path(work, f"{name}.o").read_bytes(), len(bucket.keys_of("PutObject"))

    first = compile_on_new_machine("first")
    assert first[1] > 0 and compile_on_new_machine("second") == first
    assert bucket.keys_of("GetObject")


@pytest.mark.parametrize("separate", [False, True])
def test_a_shared_log_expires_the_listings_of_a_data_set_only_in_the_same_source(zc, bucket, separate):
    for key in "data/cat/1", "data/dog/1", "log":
        bucket.put(key, b"old")
    url = f"s3://{bucket.name}"
    sources = [f"/data={url}/data", f"/out={url}"] if separate else url
    m = zc.mount(sources, "--metadata-ttl=1h", "--negative-metadata-ttl=minimal", server=bucket.proxy)
    log = Path(m, "out/log" if separate else "log")

    def listings_of_an_epoch():
        before = m.status()["backend"]["lists"]
        assert len(list(Path(m, "data").glob("*/*"))) == 2
        return m.status()["backend"]["lists"] - before

    assert "log" in os.listdir(log.parent) and listings_of_an_epoch() > 0
    bucket.put("log.1", b"rotated")
    assert log.with_suffix(".1").read_bytes() == b"rotated"
    assert (listings_of_an_epoch() == 0) == separate


@pytest.mark.parametrize("trainer_options", [[], ["--write-back"]], ids=" ".join)
@pytest.mark.parametrize("worker", ["writable", "cluster", "read-only", "refreshed"])
def test_a_job_hands_its_weights_to_another(zc, bucket, idle_clock, worker, trainer_options):
    [command] = [block for block in Guide("training").blocks("commands") if "/mnt/runs" in block]
    option = re.search(r"zcache mount (.*) s3://", command)[1].split()
    url = f"s3://{bucket.name}"
    if worker == "cluster":
        nodes = Nodes(zc)
        mounts = [nodes.start(i, url, "--writable", *trainer_options, server=bucket.proxy) for i in (1, 2)]
        nodes.meet(*mounts)
    else:
        options = {"writable": ["--writable"], "read-only": option, "refreshed": []}[worker]
        mounts = [bucket.mount(*trainer_options), zc.mount(url, *options, server=bucket.proxy)]
    saved, loaded = (Path(m, "latest") for m in mounts)
    for step in "123":
        saved.mkdir(exist_ok=True)
        for name in "weights", f"state-{step}":
            (saved / f"{name}.tmp").write_text(step)
            (saved / f"{name}.tmp").replace(saved / name)
        if worker == "refreshed":
            zc.ok("refresh", mounts[1])
        assert (loaded / "weights").read_text() == step and sorted(os.listdir(loaded)) == sorted(os.listdir(saved))


@pytest.mark.needs("root")
def test_users_of_one_node_still_own_their_files_after_a_remount(zc, server, new_bucket, work):
    bucket = new_bucket(server, {"imagenet/sample": b"sample"})
    guide = Guide("mounting", {"my-bucket": bucket, "uid = alice": f"uid = {USER}"})
    [recipe] = [block for block in guide.blocks("commands") if "users.conf" in block]
    job = shlex.join([*AS_USER, "/usr/bin/python3", "-c", """import os, shutil
shutil.copyfile("/mnt/data/data/sample", "/mnt/data/alice/first")
shutil.copy("/mnt/data/alice/first", "/mnt/data/alice/second")
assert os.stat("/mnt/data/alice/second").st_uid == os.getuid()"""])
    stranger = "setpriv --reuid 4711 --regid 4711 --clear-groups cat /mnt/data/alice/second"
    script = SANDBOX + f"{recipe}{job}\nif {stranger}; then exit 1; fi\nzcache umount /mnt/data\n" * 2
    subprocess.run(["unshare", "-m", "bash", "-exc", script, zc.binary], cwd=work, check=True,
                   env={**zc.env, **zc.daemon_env, **server.env()})
    assert server.client().get_object(Bucket=bucket, Key="runs/alice/second")["Body"].read() == b"sample"


def test_a_pinned_data_set_needs_no_space_for_kept_checkpoints(zc, server, new_bucket):
    files = {f"data/{number}": os.urandom(1 << 20) for number in range(20)}
    url = "s3://" + new_bucket(server, files)
    m = zc.mount([f"/data={url}/data", f"/out={url}/out"], "--frozen=/data", "--writable=/out", server=server,
                 size="28MiB")
    zc.ok("pin", m.join("data"))
    for epoch in range(6):
        assert all(m.read(name) == data for name, data in files.items())
        Path(m, f"out/{epoch}.pt").write_bytes(os.urandom(4 << 20))
    assert m.status()["backend"]["bytes"] == 20 << 20
