# SPDX-License-Identifier: Apache-2.0
"""Runs the pods of docs/guide/kubernetes.md that write, with the real driver but without Kubernetes."""

import os
import pathlib
import shlex
import subprocess

import pytest
import yaml
from servers import s3
from support.kubelet import Node
from support.layouts import VOLUME_OPTIONS
from support.paths import ROOT
from support.recipes import data_set, examples, objects, run_in_sandbox
from support.users import open_place  # noqa: F401
from support.zcache import wait_for

KEYS = {"AWS_ACCESS_KEY_ID": s3.ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": s3.SECRET_KEY}
# The capabilities that containerd gives every container.
CAPABILITIES = ("chown dac_override fsetid fowner mknod net_raw setgid setuid setfcap setpcap net_bind_service "
                "sys_chroot kill audit_write").split()
# Each command copies $MODEL into the working directory, over the copy of an earlier pod.
COPIES = {
    "shutil.copy": "/usr/bin/python3 -c \"import shutil; shutil.copy('$MODEL/weights', 'best')\"",
    "shutil.copytree": "/usr/bin/python3 -c \"import shutil; shutil.copytree('$MODEL', 'final', dirs_exist_ok=True)\"",
    "cp": "cp -a $MODEL .",
    "cp into the root": "cp -a $MODEL/. .",
    "rsync": "rsync -aI $MODEL/ synced",
    "tar": "tar -C $MODEL -c . | tar -xp",
    "git": "git init -q --template= code && git -C code status --short",
}


@pytest.fixture
def server(stores):
    return stores.get("versitygw")


@pytest.fixture
def node(open_place, server):  # noqa: F811
    with Node(open_place, server.url) as started:
        yield started


def publish(node, volume, **kw):
    return node.publish(node.volume({**volume["volumeAttributes"], "endpoint-url": node.endpoint}, KEYS, **kw))


def run_as(user, volume, group, script, **env):
    """Runs a script in the volume, which it sees at /mnt in its own mount namespace. Returns its status and output."""
    enter = f'mount --bind {volume.target} /mnt; cd /mnt; exec setpriv --reuid {user} --regid {user} --groups {group}'
    done = subprocess.run(["unshare", "--mount", "sh", "-ec", enter + ' bash -eo pipefail -c "$0"', script],
                          env={"PATH": "/usr/bin:/bin", "LC_ALL": "C", **env}, text=True, stdout=subprocess.PIPE,
                          stderr=subprocess.STDOUT, check=False)
    return done.returncode, done.stdout


@pytest.mark.parametrize("kind", ["inline", "claim"])
def test_a_replaced_pod_copies_over_the_files_of_its_predecessor(node, server, new_bucket, kind):
    bucket = new_bucket(server)
    pod = yaml.safe_load(examples("kubernetes", "Writing", bucket)[0])["spec"]
    persistent = next(yaml.safe_load_all(examples("kubernetes", "Claims", bucket)[0]))["spec"]
    csi, claim = (pod["volumes"][0]["csi"], None) if kind == "inline" else (persistent["csi"], "runs")
    user, group = pod["securityContext"]["runAsUser"], pod["securityContext"]["fsGroup"]
    model = pathlib.Path(node.zc.work, "model")
    model.mkdir()
    for generation in b"first", b"second":
        (model / "weights").write_bytes(generation)
        volume = publish(node, csi, group=str(group), claim=claim)
        for tool, script in COPIES.items():
            assert (tool, *run_as(user, volume, group, script, MODEL=str(model))) == (tool, 0, "")
        stored = objects(server, bucket)
        for name in "best", "final/weights", "model/weights", "weights", "synced/weights":
            assert stored["runs/" + name] == generation
        node.unpublish(volume)

    volume = publish(node, csi, group=str(group), claim=claim)
    assert run_as(user, volume, group, "stat -c '%u %g %04a' best .") == (0, "".join(
        "{uid} {gid} ".format_map(VOLUME_OPTIONS) + VOLUME_OPTIONS[mode] + "\n" for mode in ("file-mode", "dir-mode")))
    assert run_as(user + 1, volume, group, "cp -p best theirs") == (0, "")
    for other, name in (user + 1, "best"), (user + 1, "."), (user, "theirs"):
        for change in "chmod 600", "touch -d 2001-01-01", f"chown {other}":
            status, output = run_as(other, volume, group, f"{change} {name}")
            assert status and "Operation not permitted" in output, (other, change, name)
    assert "Permission denied" in run_as(user + 1, volume, group + 1, "echo >> best")[1]


def test_pods_share_the_locks_of_a_claim_only_with_the_same_fs_group(node, server, new_bucket):
    csi = next(yaml.safe_load_all(examples("kubernetes", "Claims", new_bucket(server))[0]))["spec"]["csi"]
    first, same, other = (publish(node, csi, group=group, claim="runs") for group in ("2000", "2000", "3000"))
    pathlib.Path(first.join("lock")).write_bytes(b"stored")
    for volume, status in (same, 1), (other, 0):
        assert subprocess.call(["flock", first.join("lock"), "flock", "-n", volume.join("lock"), "true"]) == status


def test_the_notes_of_the_chart_repeat_the_guide():
    [example] = examples("kubernetes", "Writing", "my-bucket")
    notes = pathlib.Path(ROOT, "deploy/helm/templates/NOTES.txt").read_text(encoding="utf-8")
    quoted = [line.strip() for line in notes.splitlines() if line.startswith("    ")]
    assert len(quoted) == 2 and all(line in example for line in quoted)


def test_a_pod_writes_beside_a_read_only_volume(node, server, new_bucket):
    bucket = new_bucket(server, data_set())
    pod = yaml.safe_load(examples("kubernetes", "Writing beside read-only data", bucket)[0])["spec"]
    [container], scratch = pod["containers"], node.zc.work + "/empty-dir"
    os.mkdir(scratch)
    volumes = {entry["name"]: publish(node, entry["csi"]).target if "csi" in entry else scratch
               for entry in pod["volumes"]}
    script = "".join(f"mkdir -p {mount['mountPath']}; mount --bind {volumes[mount['name']]} {mount['mountPath']}\n"
                     for mount in container["volumeMounts"])
    added = [name.lower() for name in container["securityContext"]["capabilities"]["add"]]
    bounding_set = ",+".join(["-all", *CAPABILITIES, *added])
    script += shlex.join(["setpriv", "--bounding-set", bounding_set, *container["command"]])
    for run in 1, 2:  # a restarted container keeps the emptyDir
        assert run_in_sandbox(node.zc, script) == f"user 1000, run {run}\n"
    assert objects(server, bucket) == data_set()


def test_the_sidecar_serves_its_pod_without_privileges(open_place, server, new_bucket):  # noqa: F811
    bucket = new_bucket(server, {"imagenet/labels.txt": b"cat dog"})
    [manifest] = examples("kubernetes", "Without FUSE or privileges", bucket)
    cache = pathlib.Path(open_place.work, "empty-dir")
    cache.mkdir()
    manifest = manifest.replace("9000", str(s3.free_port())).replace("/cache/", f"{cache}/")
    pod = yaml.safe_load(manifest)["spec"]
    [sidecar], [reader] = pod["initContainers"], pod["containers"]
    user = {"user": pod["securityContext"]["runAsUser"], "group": 0, "cwd": "/",
            "env": {**server.env(), "PATH": open_place.work + ":/usr/bin:/bin", "ZCACHE_RUN_DIR": f"{cache}/run",
                    "AWS_EC2_METADATA_DISABLED": "true"}}
    cache.chmod(0o1777)  # the daemon refuses a socket below a directory in which others can rename files
    with subprocess.Popen(sidecar["command"], **user) as daemon:
        try:
            probe = sidecar["startupProbe"]["exec"]["command"]
            wait_for(lambda: daemon.poll() is not None or subprocess.call(probe, **user) == 0, step=0.2)
            assert daemon.poll() is None
            # The reader needs the tests' boto3, which the pod's user may not read. It reaches the sidecar only by TCP.
            assert subprocess.check_output(reader["command"]) == b"b'cat dog'\n"
        finally:
            daemon.terminate()
    assert daemon.returncode == 0
