# SPDX-License-Identifier: Apache-2.0
# ruff: noqa: F811 (parameters name imported fixtures)
"""Jobs resume from the checkpoint directory with the latest time, and rotation keeps it. All nodes must choose the
same one."""

import os
import signal
import subprocess
import threading
import time
from pathlib import Path

import pytest
from servers.filterproxy import Rejection
from support.loopback import Nodes
from support.releases import PREVIOUS, release_binary
from support.upgrade import upgrade
from support.watched_bucket import watched_bucket  # noqa: F401
from support.zcache import wait_for

pytestmark = pytest.mark.usefixtures("idle_clock")

# Commands in an old checkpoint that change none of its names.
UNCHANGED = {
    "chmod": "chmod -R g+w .",
    "executable": "chmod +x model",
    "rewrite": "echo 1 >model",
    "append": "echo 1 >>model",
    "refused-rmdir": "! rmdir sub",
    "refused-upload": "! cp model denied",
    "refused-unlink": "! rm denied-key",
}
CHANGED = {
    "new-file": "echo 1 >new",
    "new-directory": "mkdir new",
    "unlink": "rm model",
    "rename": "mv model new",
}


def shell(directory, script):
    subprocess.run(["sh", "-ec", f'cd "$0"; {script}', directory], check=True, capture_output=True)


def by_time(run):
    return [step.name for step in sorted(Path(run).iterdir(), key=lambda step: step.stat().st_mtime_ns)]


def newest(run):
    return by_time(run)[-1]


def start_nodes(zc, source, *options, **settings):
    nodes = [Nodes(zc).start(i, source, "--writable", "--metadata-ttl", "1h", *options, **settings) for i in (1, 2)]
    Nodes.meet(*nodes)
    return nodes


def deny_writes(request):
    return Rejection(403, "AccessDenied") if "denied" in request.key and request.command in ("PUT", "DELETE") else None


@pytest.mark.parametrize("listing", ["complete", "invalidated"])
def test_only_a_change_of_names_makes_a_checkpoint_the_newest_on_another_node(zc, bucket, listing):
    cases = UNCHANGED | CHANGED
    for case in cases:
        bucket.write({f"{case}/{name}": name.encode() for name in ("old/denied-key", "old/sub/f", "last/f")})
    writer, other = start_nodes(zc, bucket.url, server=bucket)
    if listing == "invalidated":
        shell(other, "ls -lR")
    for case in cases:
        Path(writer, case, "old/model").write_text(case)
    shell(other, "ls -lR" if listing == "complete" else "ls -l *")
    time.sleep(0.05)
    for case in cases:
        Path(writer, case, "last/model").write_text(case)
    time.sleep(0.05)
    bucket.filter = deny_writes
    for case, script in cases.items():
        assert newest(other.join(case)) == "last", case
        shell(writer.join(case, "old"), script)
    found = {case: newest(other.join(case)) for case in cases}
    bucket.filter = lambda _: None
    assert found == dict.fromkeys(UNCHANGED, "last") | dict.fromkeys(CHANGED, "old")


def test_a_late_upload_has_the_time_of_its_write_and_each_further_file_moves_the_time(zc, bucket):
    bucket.write({"run/a/f": b"a", "run/b/f": b"b"})
    writer, other = start_nodes(zc, bucket.url, server=bucket)
    shell(other, "ls -lR")
    with open(writer.join("run/a/late"), "wb", buffering=0) as late:
        late.write(bytes(10))
        time.sleep(0.05)
        Path(writer, "run/b/first").write_bytes(b"1")
    assert newest(other.join("run")) == "b"
    for slot, name in ("a", "second"), ("b", "third"), ("a", "fourth"):
        time.sleep(0.05)
        Path(writer, "run", slot, name).write_text(name)
        assert newest(other.join("run")) == slot


def test_the_chmod_of_a_subdirectory_keeps_the_order_in_a_store_with_modes(zc, tmp_path):
    for age, step in enumerate(["last", "old"], 1):
        (tmp_path / step / "sub").mkdir(parents=True)
        os.utime(tmp_path / step, (0, time.time() - 3600 * age))
    writer, other = start_nodes(zc, f"file://{tmp_path}")
    shell(other, "ls -lR")
    os.chmod(writer.join("old/sub"), 0o700)
    wait_for(lambda: os.stat(other.join("old/sub")).st_mode & 0o777 == 0o700)
    assert newest(other) == "last"


def test_a_name_keeps_its_time_across_an_upgrade_of_its_writer(zc, bucket):
    """The file's own time is later than that of the other run, but its name is older."""
    bucket.write({"run/a/f": b"a", "run/b/f": b"b"})
    writer, other = start_nodes(zc, bucket.url, server=bucket)
    shell(other, "ls -lR")
    with open(writer.join("run/a/late"), "wb", buffering=0) as late:
        time.sleep(0.05)
        Path(writer, "run/b/first").write_bytes(b"1")
        upgrade(writer)
        Nodes.meet(writer, other)
        late.write(bytes(10))
    assert newest(writer.join("run")) == newest(other.join("run")) == "b"


def test_a_node_that_missed_hundreds_of_changes_gets_their_times(zc, bucket):
    """Its notice is shortened to directories, and a listing could not date the deletion."""
    bucket.write({"run/a/f": b"a", "run/b/f": b"b", "run/c/f": b"c", "run/c/g": b"d"})
    writer, other = start_nodes(zc, bucket.url, server=bucket)
    shell(other, "ls -l run")
    os.kill(other.pid, signal.SIGSTOP)
    try:
        shell(writer, "cd run; for i in $(seq 150); do echo $i >b/$i; done; echo >a/new; sleep 0.05; rm c/g")
    finally:
        os.kill(other.pid, signal.SIGCONT)
    Nodes.meet(writer, other)
    wait_for(lambda: by_time(other.join("run")) == ["b", "a", "c"])


def test_a_copy_that_preserves_times_keeps_its_order_on_another_node(zc, bucket, tmp_path):
    for age, step in enumerate("abc", 1):
        (tmp_path / step).mkdir()
        (tmp_path / step / "model").write_text(step)
        for path in tmp_path / step / "model", tmp_path / step:
            os.utime(path, (0, time.time() - 3600 * age))
    writer, other = start_nodes(zc, bucket.url, server=bucket)
    shell(writer, f"mkdir run; for step in a b c; do cp -a {tmp_path}/$step run; done; touch done")
    assert by_time(writer.join("run")) == by_time(other.join("run")) == ["c", "b", "a"]


def test_the_file_of_another_client_makes_a_run_of_the_cluster_the_newest(zc, bucket):
    writer, other = start_nodes(zc, bucket.url, server=bucket)
    shell(writer, "mkdir run run/a; echo 1 >run/a/f; sleep 0.05; mkdir run/b; echo 2 >run/b/f")
    assert newest(other.join("run")) == "b"
    time.sleep(1.1)  # the store's times are whole seconds
    bucket.write({"run/a/model": b"3"})
    zc.ok("refresh", other)
    shell(other, "ls -lR")
    assert newest(other.join("run")) == "a"


def test_renamed_runs_stay_older_than_an_active_one(zc, bucket):
    """The store dates the copies by the rename. There are enough runs for recursive listings, which show markers."""
    layouts = [["model"], ["model", "empty/"], ["empty/"], ["step/model"], ["step/", "step/deep/"]]
    keys = {f"idle-{i}": layout for i, layout in enumerate(layouts * 3)}
    writer, other = start_nodes(zc, bucket.url, server=bucket)
    for run, layout in keys.items():
        for key in (f"runs/{run}/{name}" for name in layout):
            shell(writer, f"mkdir -p {os.path.dirname(key)}; [ -d {key} ] || echo {key} >{key}")
    shell(writer, "mkdir runs/active; echo 1 >runs/active/model")
    time.sleep(1.1)  # the store's times are whole seconds
    for run in keys:
        os.rename(writer.join("runs", run), writer.join("runs", f"moved-{run}"))
    assert newest(other.join("runs")) == "active"


@pytest.mark.parametrize("suffix", ["", "/"], ids=["files", "markers"])
def test_the_rename_of_another_clients_data_set_leaves_the_times_of_saves_alone(zc, bucket, suffix):
    """A record for each of its keys would overflow the notice for a late node, which then loses those of the saves."""
    bucket.write({f"data/{i}{suffix}": b"" if suffix else str(i).encode() for i in range(400)} | {"out/": b""})
    writer, other = start_nodes(zc, bucket.url, server=bucket)
    os.kill(other.pid, signal.SIGSTOP)
    try:
        with open(writer.join("out/first"), "wb", buffering=0) as first:
            first.write(b"1")
            shell(writer, "sleep 0.05; echo 2 >out/second; sleep 1.1")  # the store's times are whole seconds
        shell(writer, "mv data moved")
    finally:
        os.kill(other.pid, signal.SIGCONT)
    Nodes.meet(writer, other)
    wait_for(lambda: by_time(other.join("out")) == ["first", "second"])


@pytest.mark.parametrize("target", ["new", "known"])
def test_the_checkpoints_of_a_renamed_run_keep_their_times(zc, bucket, target):
    """No listing could give these times. The other node may know other checkpoints under the same names."""
    def times(run):
        return {step.name: step.stat().st_mtime_ns for step in Path(run, "steps").iterdir()}

    bucket.write({"first/steps/no-marker/lock": b"lock"})
    writer, other = start_nodes(zc, bucket.url, server=bucket)
    shell(writer, "cd first/steps; mkdir empty pruned; echo 1 >pruned/model; echo 2 >pruned/lock")
    shell(writer, "cd first/steps; echo 4 >no-marker/model; rm pruned/lock no-marker/lock")
    before = times(other.join("first"))
    if target == "known":
        shell(writer, "mkdir -p second/steps; cd second/steps; mkdir empty pruned no-marker; echo 3 >pruned/other")
        shell(other, "ls -lR second")
        shell(writer, "mv second third")
    time.sleep(1.1)  # the store's times are whole seconds
    shell(writer, "mv first second")
    assert times(other.join("second")) == before


def test_a_run_keeps_its_time_if_the_renaming_node_has_never_looked_at_it(zc, bucket):
    """The parent has a file, so that its own time needs no listing of the runs."""
    bucket.write({"run/config": b"config"})
    writer, other = start_nodes(zc, bucket.url, server=bucket)
    shell(writer, "mkdir run/a run/b; echo 1 >run/a/f; echo 2 >run/a/g; echo 3 >run/b/f; sleep 0.05; rm run/a/g")
    os.rename(other.join("run/a"), other.join("run/c"))
    assert by_time(writer.join("run")) == by_time(other.join("run")) == ["config", "b", "c"]


def test_a_change_in_a_subdirectory_does_not_move_the_time_of_its_run(zc, bucket):
    """There are enough runs for recursive listings, which show the subdirectories."""
    writer, other = start_nodes(zc, bucket.url, server=bucket)
    shell(writer, "for i in $(seq 12); do mkdir -p runs/$i/tmp; echo $i >runs/$i/model; echo >runs/$i/tmp/f; done")
    shell(writer, "mkdir runs/active; sleep 0.05; rm runs/*/tmp/f")
    assert newest(other.join("runs")) == "active"


def test_a_deferred_deletion_has_the_time_of_its_call(zc, bucket):
    bucket.write({"run/old/f": b"a", "run/old/g": b"b", "run/last/f": b"c"})
    writer, other = start_nodes(zc, bucket.url, "--write-back", server=bucket)
    shell(other, "ls -lR")
    released = threading.Event()

    def hold_deletions(request):
        if request.command == "DELETE":
            released.wait(60)

    bucket.filter = hold_deletions
    try:
        shell(writer, "rm run/old/g; sleep 0.05; mkdir run/last/sub")
    finally:
        released.set()
    wait_for(lambda: not os.path.exists(other.join("run/old/g")))
    assert newest(writer.join("run")) == newest(other.join("run")) == "last"


@pytest.mark.full
@pytest.mark.parametrize("old", ["writer", "reader"])
def test_a_cluster_with_the_previous_release_keeps_the_order(zc, bucket, monkeypatch, old):
    bucket.write({"run/old/model": b"1", "run/last/f": b"2"})
    with monkeypatch.context() as patch:
        patch.setattr(zc, "binary", release_binary(PREVIOUS))
        first = Nodes(zc).start(1, bucket.url, "--writable", "--metadata-ttl", "1h", server=bucket)
    second = Nodes(zc).start(2, bucket.url, "--writable", "--metadata-ttl", "1h", server=bucket)
    Nodes.meet(first, second)
    writer, reader = (first, second) if old == "writer" else (second, first)
    shell(reader, "ls -lR")
    with open(writer.join("run/old", "late" if old == "writer" else "model"), "wb", buffering=0) as late:
        late.write(bytes(10))
        time.sleep(0.05)
        Path(writer, "run/last/model").write_bytes(b"3")
    if old == "reader":
        bucket.filter = lambda request: Rejection(403, "AccessDenied") if request.command == "DELETE" else None
        shell(writer, "! rm run/old/model")
    assert newest(reader.join("run")) == "last" and reader.read("run/last/model") == b"3"
