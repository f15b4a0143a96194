# SPDX-License-Identifier: Apache-2.0
"""Tests of a new user's first steps: installation with pip, the quickstart's demonstration, the README and the first
three pages of the guide."""

import io
import os
import pathlib
import re
import shlex
import shutil
import stat
import subprocess

import pytest
from servers.s3 import free_port
from support.guides import EMPTY_MNT_AND_CACHE, Guide, code_blocks
from support.loop_disk import loop_disk  # noqa: F401
from support.loopback import Nodes
from support.machine import require
from support.paths import ROOT
from support.users import AS_USER, USER, open_place  # noqa: F401

VERSION = pathlib.Path(ROOT, "VERSION").read_text().strip()
README = pathlib.Path(ROOT, "README.md").read_text()
EXAMPLES = [block for block in code_blocks(README, "sh") if re.search(r"^zcache ", block, re.M)]
INSTALLATIONS = "scripts/quickstart", "python3 -m venv"
SAMPLES = [f"imagenet/train/{kind}/{i}.jpg" for kind in ("cat", "dog") for i in range(100)]
TRAIN = """
import pathlib, sys
assert pathlib.Path(sys.argv[1], "train/1.jpg").read_bytes() == b"image"
if "--output" in sys.argv:
    pathlib.Path(sys.argv[-1], "model").write_bytes(b"weights")
"""
# Saves over a copy of read-only data, and starts again.
TUNE_A_COPY = """for run in 1 2; do
    rm -rf COPY; cp -r ~/job/data/train COPY; ADVICE; echo tuned > COPY/1.jpg
done
"""
SWEEP_JOB = """
import os, pathlib, sys
pathlib.Path(sys.argv[2]).write_text(" ".join(os.listdir(sys.argv[1])))
"""
# Gives an example an empty /mnt, a default cache directory and the names of its nodes, all in its own namespace.
SANDBOX = EMPTY_MNT_AND_CACHE + """
mount --bind hosts /etc/hosts
trap 'zcache umount --all' EXIT
"""


def warnings_in(output):
    """Returns the warnings and notes, except the one for a container's PID namespace, which is about data."""
    lines = re.findall(r"^.*(?:warning|note:|waiting for --wait-nodes|lacks the space).*$", output, re.M | re.I)
    return [line for line in lines if "killed" not in line]


def run(*command, **kw):
    return subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False, **kw)


@pytest.mark.needs("root")
def test_the_examples_of_the_readme_work_as_pasted(zc, stores, hub, work, shipped_defaults):
    hub.commit("openai-community/gpt2", {"config.json": b"{}"})
    store = stores.get("versitygw")
    client, home = store.client(), pathlib.Path(work)
    client.create_bucket(Bucket="my-bucket")
    client.put_object(Bucket="my-bucket", Key="imagenet/train/1.jpg", Body=b"image")
    client.put_object(Bucket="my-bucket", Key="imagenet/labels.csv", Body=b"labels")
    (home / "train.py").write_text(TRAIN)
    (home / "hosts").write_text("127.0.0.1 localhost node1\n127.0.0.2 node2\n127.0.0.3 node3\n")
    (home / "cache").symlink_to(shipped_defaults)
    shutil.copy(zc.binary, home / "zcache")
    env = {**zc.env, **store.env(), **hub.env(), "PATH": f".:{zc.env['PATH']}", "no_proxy": "*"}
    mount, *others = EXAMPLES
    assert "\nzcache mount s3://my-bucket/imagenet ~/data\n" in mount and len(others) >= 5
    for example in mount + "grep -x image ~/data/train/1.jpg", *others:
        script = SANDBOX + re.sub(r"(\w+)=\.\.\.", r"\1=$\1", example)
        result = run("unshare", "-m", "bash", "-exc", script, cwd=work, env=env)
        assert result.returncode == 0 and not warnings_in(result.stdout), result.stdout
    assert client.get_object(Bucket="my-bucket", Key="runs/model")["Body"].read() == b"weights"
    assert (home / "labels.csv").read_bytes() == b"labels"


@pytest.fixture
def paste(zc, stores, new_bucket, work, shipped_defaults):
    """Returns a function that runs the chosen shell blocks of a guide in one shell, and returns their output."""
    store, home, nodes = stores.get("versitygw"), pathlib.Path(work), Nodes(zc)
    bucket = new_bucket(store, {key: os.urandom(1000) for key in SAMPLES})
    (home / "hosts").write_text(f"127.0.0.1 localhost\n{nodes.address(1)} node1\n{nodes.address(2)} node2\n")
    (home / "cache").symlink_to(shipped_defaults)
    shutil.copy(zc.binary, home / "zcache")  # the checkout may be below /mnt
    env = {**zc.env, **store.env(), "PATH": f"{work}:{zc.env['PATH']}", "no_proxy": "*"}

    def run_blocks(page, omit=(), replace=None, variables=None):
        guide = Guide(page, {**(replace or {}), "my-bucket": bucket, "/nvme": "/var/cache"})
        blocks = [block for block in guide.blocks("commands") if not block.startswith(omit)]
        script = SANDBOX + re.sub(r"(\w+)=\.\.\.", r"\1=$\1", "".join(blocks))
        result = run("unshare", "-m", "bash", "-ec", script, cwd=work, env=env | (variables or {}))
        assert result.returncode == 0, result.stdout
        return result.stdout

    run_blocks.read = lambda key: store.client().get_object(Bucket=bucket, Key=key)["Body"].read()
    run_blocks.write = lambda key, data: store.client().put_object(Bucket=bucket, Key=key, Body=data)
    return run_blocks


@pytest.mark.needs("root")
@pytest.mark.parametrize("has_bucket", [True, False], ids=["bucket", "directory"])
def test_getting_started_works_as_pasted(paste, work, has_bucket):
    output = paste("getting-started", omit=(*INSTALLATIONS, "mkdir -p ~/store" if has_bucket else "export AWS"))
    saved = paste.read("runs/hello.txt") if has_bucket else pathlib.Path(work, "store/runs/hello.txt").read_bytes()
    assert saved == b"hello\n"
    status, staged = code_blocks(Guide("getting-started").text, "text")
    rows = set(re.findall(r"^  \w+(?: \w+)?  ", status, re.M)) - {"  waited  ", "  prefetched  "}  # they follow timing
    assert len(rows) == 6 and [row for row in rows if row not in output] == [] and staged in output


@pytest.mark.needs("root")
def test_the_first_mounts_and_a_repeated_job_need_no_root(open_place, stores, new_bucket):  # noqa: F811
    require("mtab")
    store, home = stores.get("versitygw"), pathlib.Path(open_place.work)
    bucket = new_bucket(store, {"imagenet/train/1.jpg": b"image"})
    (home / "train.py").write_text(TRAIN)
    os.mknod(home / "fuse", stat.S_IFCHR, os.stat("/dev/fuse").st_rdev)
    (home / "fuse").chmod(0o666)  # as distributions have it
    os.chown(home, USER, USER)
    guide = [block for block in Guide("getting-started").blocks("commands")
             if not block.startswith((*INSTALLATIONS, "mkdir -p ~/store"))]
    mount, job = EXAMPLES[:2]
    [advice] = re.findall(r"`(chmod .*COPY)`", README)
    job = job.replace("zcache status", TUNE_A_COPY.replace("ADVICE", advice).replace("COPY", "~/job/out/copy")
                      + "zcache status")
    from_help = open_place.ok("--help").stdout.partition("Example:\n")[2]
    script = "trap 'zcache umount --all' EXIT\n" + "".join([*guide, from_help, mount, job, job])
    script = re.sub(r"(\w+)=\.\.\.", r"\1=$\1", script).replace("my-bucket", bucket)
    env = {**store.env(), "HOME": str(home), "PATH": f"{home}:/usr/bin", "ZCACHE_FREE_SPACE_RATIO": "0"}
    result = run("unshare", "-m", "sh", "-c", 'mount --bind fuse /dev/fuse && exec "$@"', "sh", *AS_USER,
                 "bash", "-ec", script, cwd=home, env=env)
    assert result.returncode == 0, result.stdout
    warmed = re.findall(r"fetched (\d+) B, already cached (\d+) B", result.stdout)
    assert warmed == [("5", "0"), ("5", "0"), ("0", "5")]
    for key, data in ("runs/model", b"weights"), ("runs/copy/1.jpg", b"tuned\n"):
        assert store.client().get_object(Bucket=bucket, Key=key)["Body"].read() == data


@pytest.mark.needs("root")
def test_the_commands_on_caching_work_as_pasted(paste):
    job_mount = Guide("training").blocks("commands")[1].partition("python3")[0]
    output = paste("caching", replace={"zcache snapshot save": job_mount + "zcache snapshot save"})
    assert "warmed 200 files" in output and "/train: complete" in output and "freed 200 files" in output
    assert "removed" in output and "200 files in 4 directories" in output, output


@pytest.mark.needs("root")
def test_the_example_cache_fits_the_disk_that_the_guide_names(loop_disk, zc):  # noqa: F811
    text = Guide("caching").text
    [cache_gib], [disk_gib] = re.findall(r"`--cache-size` \| (\d+) GiB", text), re.findall(r"disk of (\d+) GiB", text)
    disk = loop_disk("ext4", disk_gib + "G", mkfs=["-E", "lazy_itable_init=1,lazy_journal_init=1"])
    mount = zc.mount("file://" + zc.logs, size=cache_gib + "GiB", cache=disk.cache)
    assert f"0 B of {cache_gib}.0 GiB" in zc.ok("status", mount).stdout


@pytest.mark.needs("root")
def test_each_trial_of_the_sweep_saves_its_result(paste, work):
    pathlib.Path(work, "train.py").write_text(SWEEP_JOB)
    paste("applications", omit=("mkdir", "umount"), replace={"examples/image_folder.py": "train.py"})
    assert [paste.read(f"runs/epochs-{epochs}") for epochs in (10, 20, 40)] == [b"cat dog"] * 3


def on_both_nodes(zc):
    """Returns the replacement that runs the training guide's cluster mount twice. /mnt/second is the second node's."""
    first, second = Nodes(zc).address(1), Nodes(zc).address(2)
    [mount] = re.findall(r"^zcache mount --join.*\n.*\n", Guide("training").text, re.M)
    return {mount: f"""mkdir /mnt/second
        {mount.replace("/mnt/job", f"--bind {second} --cache-dir /var/cache/second /mnt/second &")}
        {mount.replace("/mnt/job", f"--bind {first} /mnt/job")}
        wait $!
        for _ in $(seq 600); do zcache status --cluster /mnt/job >/dev/null && break; sleep 0.1; done
    """}


@pytest.mark.needs("root")
def test_the_commands_on_training_work_as_pasted(zc, idle_clock, paste, work):
    pathlib.Path(work, "train.py").write_text('import os, sys; assert os.listdir(sys.argv[1]) == ["cat", "dog"]')
    output = paste("training", omit=("torchrun",),
                   replace={"examples/image_folder.py": "train.py", **on_both_nodes(zc)})
    assert "all nodes answer, and see the same nodes and sources" in output and "during the last" in output
    assert not warnings_in(output)


def test_three_pages_suffice_for_a_job_on_two_nodes():
    assert sum(len(Guide(page).text.split()) for page in ("getting-started", "training", "saving")) <= 3500


@pytest.mark.needs("root")
def test_an_empty_cache_and_a_usual_limit_on_open_files_cause_no_warning(zc, work):
    os.mkdir(source := work + "/source")
    mount = zc.mount("file://" + source, size="1000TiB")
    assert "lacks the space" not in zc.ok("status", mount).stdout + zc.ok("status", "--all", mount).stdout
    point, cache = zc.place()
    said = zc.ok("doctor", "--cache-dir", cache, "file://" + source, point, prefix=["prlimit", "--nofile=20000:20000"])
    assert re.search(r"ok +open files", said.stdout), said.stdout


@pytest.mark.needs("root")
def test_the_command_of_the_cluster_guide_joins_two_nodes(zc, paste):
    [mount] = re.findall(r"^zcache mount .*", Guide("cluster-setup").text, re.M)
    first, second = (f"--wait-nodes 2 --bind {Nodes(zc).address(number)} --cache-dir /var/cache/{number} /mnt/{number}"
                     for number in (1, 2))
    output = paste("cluster-setup", replace={mount: f"""mkdir /mnt/1 /mnt/2
        {mount.replace("/mnt/data", second)} &
        {mount.replace("/mnt/data", first)}
        wait $!
        ls /mnt/1/train /mnt/2/train"""})
    assert output.count("cat\ndog\n") == 2


@pytest.mark.full
@pytest.mark.needs("root")
def test_the_training_guide_trains_on_two_nodes_and_resumes(zc, paste, work):
    """Runs the page with its real programs, and then repeats torchrun for one more epoch."""
    from PIL import Image
    image = io.BytesIO()
    Image.new("RGB", (8, 8)).save(image, "JPEG")
    for key in SAMPLES:
        paste.write(key, image.getvalue())
    shutil.copytree(ROOT + "/examples", work + "/examples")
    shutil.copytree(ROOT + "/python/src/zcache", work + "/python/src/zcache")
    [command] = [block for block in Guide("training").blocks("commands") if block.startswith("torchrun")]
    first = command.replace("torchrun", f"torchrun --master_port {free_port()}").strip()
    second = first.replace("--node_rank 0", "--node_rank 1").replace("/mnt/job", "/mnt/second")
    job = f"{second} &\n{first}\nwait $!\n"
    output = paste("training", replace={command: job + job.replace("--epochs 3", "--epochs 4"), **on_both_nodes(zc)},
                   variables={"TMPDIR": "/var/cache", "OMP_NUM_THREADS": "1", "GLOO_SOCKET_IFNAME": "lo"})
    assert sorted(re.findall(r"rank (\d): resuming after step 12", output)) == ["0", "1"], output
    assert paste.read("runs/first/checkpoint-000000004.pt") and paste.read("runs/second/checkpoint-000000016.pt")


@pytest.mark.needs("root")
def test_failed_mounts_print_the_messages_of_the_troubleshooting_guide(zc, stores, new_bucket, work):
    store = stores.get("versitygw")
    source, env = "s3://" + new_bucket(store), store.env()
    point, cache = zc.place()
    mounted = zc.mount(source, server=store).path
    failures = [([source, point], {"AWS_ENDPOINT_URL": store.url}),
                (["s3://my-buckit", point], env),
                (["--endpoint-url", f"http://127.0.0.1:{free_port()}", source, point], env),
                ([source, work + "/missing"], env),
                ([source, mounted], env)]
    section = Guide("troubleshooting").text.partition("## Mounting fails")[2]
    for (arguments, variables), quoted in zip(failures, re.findall(r"^\| `(.*?)`", section, re.M)):
        message = zc.fails("mount", "--cache-dir", cache, *arguments, env=variables).stderr
        assert quoted.removesuffix(" ...").replace("/mnt/data", arguments[-1]) in message


@pytest.mark.parametrize("prefix, missing", [
    ([], None),
    (["unshare", "-m", "sh", "-c", 'mount --bind /dev/null /dev/fuse && exec "$@"', "sh"], "/dev/fuse"),
    (["setpriv", "--bounding-set", "-sys_admin"], "CAP_SYS_ADMIN"),
], ids=["fuse", "no-device", "no-capability"])
@pytest.mark.needs("root")
def test_the_demonstration_runs_or_names_what_is_missing(zc, work, prefix, missing):
    demo, env = [*prefix, ROOT + "/scripts/demo", zc.binary], {**zc.env, "XDG_CACHE_HOME": work + "/a b"}
    result = run(*demo, env={**env, "ZCACHE_WRITE_BACK": "yes", "ZCACHE_CACHE_SIZE": "none"})
    assert result.returncode == 0 and not os.listdir(work + "/a b/zcache"), result.stdout
    assert ("$ zcache mount" in result.stdout) == (missing is None)
    assert re.search(r"cold read.* 500000 bytes.*\n.*\ncached read.* 0 bytes", result.stdout)
    screen = result.stdout[result.stdout.index("In this demonstration"):]
    assert work not in screen and screen.count("\n") <= 20 and max(map(len, screen.splitlines())) <= 80, screen
    if missing:
        message = missing + " is missing\n.*\n.*docker run --device /dev/fuse --cap-add SYS_ADMIN"
        assert re.search(message, result.stdout)
        result = run(*demo, "file://" + zc.logs, work + "/mnt", env=env)
        assert result.returncode == 1 and re.search(message, result.stdout)


def test_missing_libraries_are_named_with_their_packages(work):
    wrapper = pathlib.Path(work, "pkg-config")
    wrapper.write_text('#!/bin/sh\ncase "$*" in *lmdb* | *jansson*) exit 1 ;; esac\nexec pkg-config "$@"\n')
    wrapper.chmod(0o755)
    result = run("meson", "setup", work + "/build", ROOT, env={**os.environ, "PKG_CONFIG": shlex.quote(str(wrapper))})
    assert result.returncode and "apt install liblmdb-dev libjansson-dev\n" in result.stdout, result.stdout


@pytest.mark.parametrize("old_file", ["renamed-and-deleted", "renamed", "deleted", "directory-removed"])
def test_upgrade_runs_the_new_executable_after_a_reinstallation(zc, work, old_file):
    """pip renames the old file, writes the new one, and then deletes the old one."""
    built, directory, old = zc.binary, pathlib.Path(work, "bin"), pathlib.Path(work, "old")
    directory.mkdir()
    zc.binary = shutil.copy(built, directory)
    mount = zc.mount("file://" + zc.logs)
    if old_file.startswith("renamed"):
        os.rename(zc.binary, old)
    shutil.rmtree(directory)
    if old_file == "directory-removed":
        directory = pathlib.Path(work, "other")
    directory.mkdir()
    zc.binary = shutil.copy(built, directory)
    if old_file == "renamed-and-deleted":
        old.unlink()
    zc.ok("upgrade", mount)
    mount.pid = mount.status()["pid"]
    assert os.path.samefile(f"/proc/{mount.pid}/exe", zc.binary)


def test_the_program_and_the_chart_have_the_declared_version(zc):
    assert zc.ok("--version").stdout.split()[1] == VERSION
    assert re.findall(r"^version: (\S+)", pathlib.Path(ROOT, "deploy/helm/Chart.yaml").read_text(), re.M) == [VERSION]
