# SPDX-License-Identifier: Apache-2.0
"""--hub-cache, with which the Hub's own client finds mounted models by name."""

import os
import pathlib
import subprocess
import sys

import pytest
from servers.hub import Filled
from support.data import MIB, make_bytes
from support.hub import contents, plant_commit
from support.keeper import end, keeper, kill, remount  # noqa: F401
from support.kubelet import Node
from support.loopback import Nodes
from support.paths import libraries_of
from support.planted_links import REFUSED, follow
from support.upgrade import upgrade
from support.zcache import settle, wait_for

NAME, SOURCE, DIRECTORY = "org/model", "hf://org/model", "models--org--model"
FILES = {"config.json": b"{}", "onnx/model.bin": b"weights"}
# Prints the directory of each NAME@REVISION, or the client's error.
FIND = """
import sys, huggingface_hub
for name, _, revision in (word.partition("@") for word in sys.argv[1:]):
    try:
        print(huggingface_hub.snapshot_download(name, revision=revision or None))
    except huggingface_hub.errors.LocalEntryNotFoundError as error:
        print(type(error).__name__)
"""


def find(zc, cache, *names):
    env = {"HOME": zc.work, "HF_HUB_CACHE": os.fspath(cache), "HF_HUB_OFFLINE": "1"}
    return subprocess.check_output([sys.executable, "-c", FIND, *names], env=env, text=True).splitlines()


def layout(commit, files=FILES, refs=("main",)):
    return ({f"snapshots/{commit}/{name}": data for name, data in files.items()} |
            {f"refs/{ref}": commit.encode() for ref in refs})


def test_the_client_finds_each_revision_by_its_name_its_commit_and_main(zc, hub):
    revisions = {"plain": "main", "tag": "v1", "pull": "refs/pr/1", "slash": "a/b", "pinned": None}
    sources, expected = [], {"org/missing": "LocalEntryNotFoundError", "org/plain@v1": "LocalEntryNotFoundError"}
    point, cache = zc.place()
    for name, ref in revisions.items():
        commit = hub.commit("org/" + name, FILES, ref or "main")
        if ref != "main":
            hub.commit("org/" + name, {"config.json": b"another commit"})
        sources.append(f"hf://org/{name}@{(ref or commit).replace('a/b', 'a%2Fb')}")
        expected |= {f"org/{name}@{each}": f"{point}/models--org--{name}/snapshots/{commit}"
                     for each in ("", commit, ref or "main")}
    m = zc.mount(sources, "--hub-cache", server=hub, point=point, cache=cache)
    assert dict(zip(expected, find(zc, m, *expected), strict=True)) == expected
    assert all(contents(path) == FILES for path in expected.values() if path.startswith("/"))


def test_a_repositorys_link_does_not_lead_to_a_local_file(zc, hub):
    local = pathlib.Path(zc.work, "local")
    local.write_bytes(b"local")
    commit = hub.commit(NAME, FILES | {"in.rclonelink": b"config.json", "out.rclonelink": bytes(local)})
    for options, expected in ([], REFUSED), (["--allow-external-links"], b"local"):
        snapshot = zc.mount([SOURCE], "--hub-cache", *options, server=hub).join(DIRECTORY, "snapshots", commit)
        assert [follow(snapshot, "in"), follow(snapshot, "out")] == [FILES["config.json"], expected]


@pytest.mark.sanitized
def test_only_models_at_the_clients_paths_inherit_the_option(zc, hub):
    commit = hub.commit(NAME, FILES)
    hub.commit("datasets/org/rows", FILES)
    m = zc.mount([SOURCE, f"/hub/models--short={SOURCE}", f"/plain={SOURCE}", "/data=hf://datasets/org/rows"],
                 "--hub-cache", "--file-mode", "0440", server=hub)
    zc.ok("source", "add", m, "--hub-cache", f"/own={SOURCE}")
    zc.ok("source", "add", m, f"/models--org--added={SOURCE}")
    for path in DIRECTORY, "hub/models--short", "own", "models--org--added":
        assert contents(m.join(path)) == layout(commit), path
    assert contents(m.join("plain")) == contents(m.join("data")) == FILES
    assert os.stat(m.join(DIRECTORY, "refs/main")).st_mode & 0o777 == 0o440

    large = hub.commit("org/large", {"model.bin": Filled(1, 1 << 33)})
    zc.ok("source", "add", m, "--hub-cache", "hf://org/large")
    with open(m.join("models--org--large/snapshots", large, "model.bin"), "rb"):
        zc.fails("source", "remove", m, "/models--org--large", words="is open")
    assert m.read("models--org--large/refs/main") == large.encode()
    zc.fails("source", "add", m, "--hub-cache", SOURCE, words="is taken")
    zc.ok("source", "remove", m, "/" + DIRECTORY)
    assert DIRECTORY not in os.listdir(m)
    later = hub.commit(NAME, {"config.json": b"later"})
    zc.ok("source", "add", m, "--hub-cache", SOURCE)
    assert contents(m.join(DIRECTORY)) == layout(later, FILES | {"config.json": b"later"})


@pytest.mark.parametrize("words, message", [
    (["hf://datasets/org/rows"], "only for whole models"),
    ([SOURCE + "/onnx"], "only for whole models"),
    (["/model=" + SOURCE], "path that ends in /models--ORG--NAME"),
    (["s3://bucket"], "has no effect on a s3:// source"),
    ([SOURCE, SOURCE + "@v1"], "is taken already"),
    (["hf://org/gated"], "is gated")])
def test_a_mount_that_could_not_serve_a_model_by_name_is_refused(zc, hub, words, message):
    hub.commit("org/gated", FILES)
    hub.restrict("org/gated", "gated", "secret")
    point, cache = zc.place()
    zc.fails("mount", "--hub-cache", "--cache-dir", cache, *words, point, env=hub.env(), words=message)


def test_a_kept_cache_serves_both_layouts_but_not_a_token_without_access(zc, hub):
    commit = hub.commit(NAME, FILES)
    hub.restrict(NAME, "gated", "secret")
    env = hub.env() | {"HF_TOKEN": "secret"}
    m = zc.mount(SOURCE, env=env, keep=True)
    assert contents(m) == FILES and m.umount().returncode == 0
    hub.counts.clear()
    m = zc.mount(SOURCE, "--hub-cache", env=env, point=m.path, cache=m.cache, keep=True)
    assert contents(m.join(DIRECTORY)) == layout(commit) and set(hub.counts) == {"api"}
    m.umount()
    hub.restrict(NAME, "gated", "other")
    zc.fails("mount", "--hub-cache", "--keep-cache", "--cache-dir", m.cache, SOURCE, m.path, env=env, words="is gated")


@pytest.mark.usefixtures("idle_clock")
def test_nodes_with_and_without_the_option_download_once_and_survive_a_drain(zc, hub):
    files = {f"{number}.bin": make_bytes(MIB, number) for number in range(8)}
    commit, cluster = hub.commit(NAME, files), Nodes(zc)
    nodes = [cluster.start(1, SOURCE, "--hub-cache", server=hub),
             cluster.start(2, f"{SOURCE}@{commit}", "--hub-cache", server=hub), cluster.start(3, SOURCE, server=hub)]
    cluster.meet(*nodes)
    assert contents(nodes[0].join(DIRECTORY)) == layout(commit, files)
    settle(nodes)
    assert nodes[0].umount("--drain").returncode == 0
    assert contents(nodes[1].join(DIRECTORY)) == layout(commit, files)
    assert contents(nodes[2]) == files and hub.sent == 8 * MIB


@pytest.mark.usefixtures("idle_clock")
def test_the_commands_for_paths_work_in_the_layout_of_a_cluster(zc, hub):
    files = {f"{number}.bin": make_bytes(MIB, number) for number in range(4)}
    commit, cluster = hub.commit(NAME, files), Nodes(zc)
    nodes = [cluster.start(number, SOURCE, "--hub-cache", server=hub) for number in (1, 2)]
    cluster.meet(*nodes)
    zc.ok("warm", "--cluster", nodes[0])
    assert hub.sent == 4 * MIB
    zc.ok("warm", nodes[0].join(DIRECTORY))
    for path in nodes[0].join(DIRECTORY), nodes[0].join(DIRECTORY, "snapshots", commit):
        assert "4.0 MiB of 4.0 MiB" in zc.ok("status", "--cached", path).stdout
    zc.ok("pin", nodes[0].join(DIRECTORY))
    zc.ok("unpin", nodes[0].join(DIRECTORY))
    zc.ok("status", "--cluster", nodes[1])
    assert contents(nodes[1].join(DIRECTORY)) == layout(commit, files) and hub.sent == 4 * MIB


@pytest.mark.parametrize("event", ["upgrade", "restart", "kill"])
def test_the_layout_and_its_open_files_outlive_the_daemon_when_the_branch_moves(zc, hub, keeper, event):  # noqa: F811
    keeper()
    commit = hub.commit(NAME, FILES)
    m = zc.mount(SOURCE, "--hub-cache", server=hub)
    zc.ok("source", "add", m, "--hub-cache", f"/added={SOURCE}")
    hub.commit(NAME, {"config.json": b"too new"})
    with open(m.join(DIRECTORY, "refs/main"), "rb") as ref:
        if event == "upgrade":
            upgrade(m)
        else:
            (end if event == "restart" else kill)(m)
            m = remount(m, "--hub-cache", server=hub)
        assert ref.read() == commit.encode()
    assert contents(m.join(DIRECTORY)) == contents(m.join("added")) == layout(commit)


@pytest.mark.needs("root")
@pytest.mark.parametrize("options", [["--kernel-view", "on"], ["--kernel-view", "auto"]], ids=["whole", "source"])
def test_the_kernel_view_shows_the_layout(zc, hub, options):
    commit = hub.commit(NAME, FILES)
    m = zc.mount(SOURCE, "--hub-cache", *options, server=hub)
    for _ in range(2):
        assert contents(m.join(DIRECTORY)) == layout(commit)
        wait_for(lambda: m.status()["kernel_view"] == "on")
        upgrade(m)


def test_run_sets_the_clients_variables(zc, hub):
    commit = hub.commit(NAME, FILES)
    point, cache = zc.place()
    config = pathlib.Path(zc.work, "zcache.conf")
    config.write_text(f"[/hub/{DIRECTORY}]\nsource = {SOURCE}\nhub-cache = yes\n")

    def run(words, *command, **variables):
        env = {"HF_ENDPOINT": hub.url, "HF_HUB_CACHE": "", "HF_HUB_OFFLINE": ""} | variables
        r = zc.ok("run", "--cache-dir", cache, *words, point, "--", *command, env=env)
        return r.stdout.strip(), "HF_HUB_CACHE" in r.stderr

    named, show = ["--hub-cache", SOURCE], ["sh", "-c", 'echo "$HF_HUB_CACHE,$HF_HUB_OFFLINE,$HF_HOME"']
    assert run(named, sys.executable, "-c", FIND, NAME) == (f"{point}/{DIRECTORY}/snapshots/{commit}", False)
    assert run(["--config", config], *show) == (f"{point}/hub,1,", False)
    assert run(named, *show, HF_HUB_CACHE=point + "/", HF_HUB_OFFLINE="0") == (f"{point}/,0,", False)
    assert run(named, *show, HF_HUB_CACHE="/elsewhere") == (f"{point},1,", True)
    assert run([SOURCE], *show) == (",,", False)
    assert run([SOURCE], *show, HF_HUB_CACHE="/elsewhere") == ("/elsewhere,,", False)
    two = ["--hub-cache", f"/a/{DIRECTORY}={SOURCE}", f"/b/{DIRECTORY}={SOURCE}"]
    assert run(two, *show) == (f"{point}/a,1,", True)
    assert run(two, *show, HF_HUB_CACHE=point + "/b") == (f"{point}/b,1,", True)


@pytest.mark.parametrize("variable", ["HF_HUB_CACHE", "HUGGINGFACE_HUB_CACHE", "TRANSFORMERS_CACHE", "HF_HOME",
                                      "PYTORCH_TRANSFORMERS_CACHE", "PYTORCH_PRETRAINED_BERT_CACHE", "XDG_CACHE_HOME"])
def test_transformers_4_loads_the_mounted_commit_despite_the_users_own_cache(zc, hub, variable):
    commit = hub.commit(NAME, FILES)
    own = pathlib.Path(zc.work, "own")
    plant_commit(own / "huggingface/hub", NAME, dict.fromkeys(FILES, b"another commit"))
    value = own / {"XDG_CACHE_HOME": "", "HF_HOME": "huggingface"}.get(variable, "huggingface/hub")
    env = {"HF_ENDPOINT": hub.url, "PYTHONPATH": libraries_of("transformers-4"), "USE_TORCH": "0", variable: str(value)}
    job = [sys.executable, "-c", f"from transformers.utils import *; print(cached_file('{NAME}', 'config.json'))"]
    assert subprocess.check_output(job, env=env | {"HF_HUB_OFFLINE": "1"}, text=True).startswith(str(own))
    point, cache = zc.place()
    r = zc.ok("run", "--cache-dir", cache, "--hub-cache", f"{SOURCE}@{commit}", point, "--", *job, env=env)
    assert r.stdout == f"{point}/{DIRECTORY}/snapshots/{commit}/config.json\n"
    assert (f"changes {variable} from '{value}'" in r.stderr) == (value.name == "hub")


def test_a_volume_is_the_models_directory_in_the_clients_cache(zc, hub):
    commit = hub.commit(NAME, FILES)
    hub.restrict(NAME, "gated", "secret")
    attributes = {"source": SOURCE, "hub-cache": "true"}
    with Node(zc, f"{hub.url},{hub.cdn_url}", hub.env()) as node:
        volume = node.publish(node.volume(attributes, {"HF_TOKEN": "secret"}))
        pod = pathlib.Path(zc.work, "pod")
        pod.mkdir()
        (pod / DIRECTORY).symlink_to(volume.target)
        assert contents(volume.target) == layout(commit) and contents(*find(zc, pod, NAME)) == FILES
        node.unpublish(volume)
        assert node.is_clean() and not os.listdir(node.point)
        assert "is gated" in node.try_publish(node.volume(attributes | {"no-sign-request": "true"}, {}))[1]
