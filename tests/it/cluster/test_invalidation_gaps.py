# SPDX-License-Identifier: Apache-2.0
"""Tests that a node sees another node's changes if they affect very many names, or arrive during its upgrade."""

import os
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from support.handover import Program
from support.loopback import Nodes
from support.upgrade import at_word, gone
from support.zcache import wait_for

OLD, NEW = b"old", b"the new version"


@pytest.fixture
def source(work):
    Path(work, "source").mkdir()
    return Path(work, "source")


@pytest.fixture
def pair(zc, source):
    """Returns a function that starts a writer and a reader."""
    def start():
        nodes = Nodes(zc)
        both = [nodes.start(i, f"file://{source}", "--writable", "--metadata-ttl", "indefinite", "--prefetch", "off")
                for i in (1, 2)]
        nodes.meet(*both)
        return both
    return start


@pytest.mark.usefixtures("idle_clock")
@pytest.mark.parametrize("directories", [6, pytest.param(150, marks=pytest.mark.full)])
def test_a_large_tree_is_replaced(source, pair, directories):
    for tree, content, files in (("current", OLD, 1000), ("next", NEW, 2)):
        for number in range(directories):
            directory = source / tree / str(number)
            directory.mkdir(parents=True)
            (directory / "0").write_bytes(content)
            for name in range(1, files):
                os.link(directory / "0", directory / str(name))
    writer, reader = pair()
    shown = [Path(reader.join(f"current/{number}")) for number in range(directories)]
    subprocess.run(["du", *shown], check=True, stdout=subprocess.DEVNULL)
    assert {(directory / "0").read_bytes() for directory in shown} == {OLD}
    os.rename(writer.join("current"), writer.join("previous"))
    os.rename(writer.join("next"), writer.join("current"))
    assert {(directory / "0").read_bytes() for directory in shown} == {NEW}
    wait_for(lambda: all((d / "1").stat().st_size == len(NEW) and not (d / "999").exists() for d in shown),
             message="the kernel keeps outdated entries")


@pytest.mark.threads
@pytest.mark.parametrize("outcome", ["upgrade", "rollback"])
def test_a_file_is_replaced_during_a_handover(zc, work, source, pair, outcome):
    """The reader's open starts after the writer's close, while neither of the reader's daemons accepts notices."""
    (source / "file").write_bytes(OLD)
    writer, reader = pair()
    paused, proceed = Path(work, "paused"), Path(work, "proceed")
    command = f"touch '{paused}'; until [ -e '{proceed}' ]; do sleep 0.05; done"
    if outcome == "rollback":
        command += "; kill -9 $AT_WORD_PID"
    read = "fd = open_in('file', os.O_RDONLY); result = os.read(fd, 100); os.close(fd)"
    with Program(reader.path) as application, ThreadPoolExecutor() as pool:
        assert application.run(read) == OLD
        upgrade = pool.submit(zc.run, "upgrade", "--program", at_word(zc, work, "restored", command), reader.path)
        try:
            wait_for(paused.exists, 60)
            Path(writer.join("file")).write_bytes(NEW)
            application.start(read)
            wait_for(lambda: "fuse_" in Path(f"/proc/{application.process.pid}/stack").read_text("ascii"))
        finally:
            proceed.touch()
        assert upgrade.result().returncode == (1 if outcome == "rollback" else 0)
        gone(reader.pid)
        reader.pid = reader.status()["pid"]
        assert application.finish() == (0, NEW)
