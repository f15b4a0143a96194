# SPDX-License-Identifier: Apache-2.0
"""Tests that the nodes of a cluster show one modification time for a file that one of them has written."""

import mmap
import os
import subprocess
from pathlib import Path

import pytest
from support.data import MIB
from support.loopback import Nodes
from support.paths import python_of
from support.upgrade import upgrade
from support.watched_bucket import watched_bucket  # noqa: F401
from support.zcache import wait_for

pytestmark = pytest.mark.usefixtures("idle_clock")

MODES = {"default": [], "write-back": ["--write-back"], "defer-renames": ["--write-back", "--defer-renames"]}
# Each script leaves the file d/f. The file `old` is in the store, and all nodes have seen it.
SAVES = {
    "new": "echo $0 >d/f",
    "empty": ": >d/f",
    "exclusive": "set -C; echo $0 >d/f",
    "appended": "echo $0 >d/f; sync d/f; echo more >>d/f",
    "truncated": "echo $0 >d/f; truncate -s 2 d/f",
    "multipart": f"head -c {17 * MIB} /dev/zero >d/f",
    "temporary-name": "echo $0 >d/f.tmp; mv d/f.tmp d/f",
    "renamed": "echo $0 >d/first; mv d/first d/f",
    "renamed-directory": "rmdir d; mkdir e; echo $0 >e/f; mv e d",
    "renamed-stored-file": "mv old d/f",
    "chmod": "echo $0 >d/f; chmod 700 d/f",
    "hard-link": "echo $0 >d/first; ln d/first d/f",
    "symbolic-link": "ln -s $0 d/f",
}


def start(zc, bucket, i, *options):
    return Nodes(zc).start(i, bucket.url, "--writable", "--metadata-ttl", "1h", *options, server=bucket)


def wait_for_uploads(node):
    wait_for(lambda: node.status()["stage"]["unsent"] == 0)


@pytest.mark.parametrize("mode", MODES)
def test_all_nodes_show_the_time_that_the_writer_saw_after_its_save(zc, bucket, mode):
    """That includes a node that joins later, and the writer itself after a new listing and an upgrade."""
    def times(node):
        return {name: os.lstat(node.join(name, "d/f")).st_mtime_ns for name in SAVES}

    bucket.write({f"{name}/old": b"old " + name.encode() for name in SAVES})
    writer, other = (start(zc, bucket, i, *MODES[mode]) for i in (1, 2))
    Nodes.meet(writer, other)
    seen = {}
    for name, script in SAVES.items():
        os.stat(other.join(name, "old"))
        # With cwd=, Python would hold its interpreter lock while the lookup waits for the proxy in this process.
        subprocess.run(["bash", "-ec", f'cd "$1"; mkdir d; {script}', name, writer.join(name)], check=True)
        seen[name] = os.lstat(writer.join(name, "d/f")).st_mtime_ns
    wait_for_uploads(writer)
    assert times(writer) == seen
    assert times(other) == seen
    assert times(start(zc, bucket, 3)) == seen
    zc.ok("refresh", writer)
    assert times(writer) == seen
    upgrade(writer)
    assert times(writer) == seen


def test_saving_equal_bytes_again_moves_the_time_on_all_nodes(zc, bucket):
    """The version stays the same, as it does for the stamp files of make."""
    nodes = [start(zc, bucket, i) for i in (1, 2)]
    Nodes.meet(*nodes)
    previous = 0
    for writer in nodes * 2:
        Path(writer, "stamp").write_bytes(b"same")
        [mtime] = {os.stat(node.join("stamp")).st_mtime_ns for node in nodes}
        assert mtime > previous
        previous = mtime


def test_a_file_written_through_a_mapping_has_one_time(zc, bucket):
    writer, other = nodes = [start(zc, bucket, i) for i in (1, 2)]
    Nodes.meet(*nodes)
    with open(writer.join("array"), "w+b") as f:
        f.truncate(4)
        with mmap.mmap(f.fileno(), 4) as mapping:
            mapping[:] = b"data"
    wait_for_uploads(writer)
    assert other.read("array") == b"data"
    assert os.stat(writer.join("array")).st_mtime_ns == os.stat(other.join("array")).st_mtime_ns


@pytest.mark.full
def test_datasets_on_another_node_finds_the_prepared_data(zc, bucket, work):
    """Each rank sees its node's mount at the same path, which is part of the name of the prepared data."""
    nodes = [start(zc, bucket, i) for i in (1, 2)]
    Nodes.meet(*nodes)
    Path(nodes[0], "train.jsonl").write_text('{"text": "a sample"}\n' * 1000)
    point = Path(work, "point")
    point.mkdir()
    load = f"import datasets; print(datasets.load_dataset('json', data_files='{point}/train.jsonl').cache_files)"
    first, second = (
        subprocess.run(["unshare", "--mount", "sh", "-ec", 'mount --bind "$0" "$1"; "$2" -c "$3"', node.path, point,
                        python_of("datasets"), load], stdout=subprocess.PIPE, text=True, check=True,
                       env={**os.environ, "HF_HOME": f"{point}/home", "HF_HUB_OFFLINE": "1"}).stdout for node in nodes)
    assert ".arrow" in first and second == first
