# SPDX-License-Identifier: Apache-2.0
"""Tests that a cluster does not download content again which it has cached under another name."""

import json
import os
import signal
import time

import pytest
from servers.writestore import WriteStore
from support.content import ChecksumStore, total
from support.data import MIB, make_bytes
from support.idle_clock import no_timer_of
from support.loopback import Nodes
from support.zcache import settle, wait_for

# Sanitizer builds lack the idle clock, so they run only the tests whose result a peer's timeout cannot change.
pytestmark = pytest.mark.usefixtures("idle_clock")

LARGE = {f"large{i}": make_bytes(MIB + i, i) for i in range(4)}
FILES = LARGE | {f"small{i}": make_bytes(5000 + i, i) for i in range(8)}


class NewEtagStore(WriteStore):
    """Gives each copy a new ETag, as S3 does for multipart objects."""

    def etag(self, key):
        return f'"{key}-2"'


class CollidingStore(WriteStore):
    def etag(self, key):
        return f'"size-{len(self.objects[key][0])}"'


def below(directory, files):
    return {f"{directory}/{name}": data for name, data in files.items()}


def warm_cluster(zc, source, *options, **kw):
    """Starts three nodes, and caches each file of the directory "old" on its owner only."""
    nodes = Nodes(zc)
    mounts = [nodes.start(i, source, "--prefetch", "off", *options, **kw) for i in (1, 2, 3)]
    nodes.meet(*mounts)
    os.listdir(mounts[0].join("old"))
    settle(mounts)
    zc.ok("warm", "--cluster", mounts[0].join("old"))
    return mounts


def downloaded_by_reading(mounts, files):
    settle(mounts)
    before = total(mounts, "bytes")
    for i, (path, data) in enumerate(files.items()):
        assert mounts[i % len(mounts)].read(path) == data, path
    return total(mounts, "bytes") - before


def rename_directory(mounts):
    os.rename(mounts[0].join("old"), mounts[0].join("new"))
    return below("new", FILES)


def rename_file_and_directory_on_two_nodes(mounts):
    for name in FILES:
        os.rename(mounts[1].join("old", name), mounts[1].join("old", name + ".done"))
    # One node sees that the old names are gone. `zcache free` also evicts the files that the store has deleted.
    os.mkdir(mounts[2].join("empty"))
    os.listdir(mounts[2].join("old"))
    mounts[2].zc.ok("free", mounts[2].join("empty"))
    return {path + ".done": data for path, data in rename_directory(mounts).items()}


def link_files(mounts):
    for name in LARGE:
        os.link(mounts[0].join("old", name), mounts[0].join(name))
    return LARGE


@pytest.mark.parametrize("change", [rename_directory, rename_file_and_directory_on_two_nodes, link_files])
@pytest.mark.parametrize("kind", ["s3", "directory"])
def test_renamed_and_copied_files_are_not_downloaded(zc, tmp_path, kind, change):
    (tmp_path / "old").mkdir()
    for name, data in FILES.items():
        (tmp_path / "old" / name).write_bytes(data)
    with NewEtagStore(below("old", FILES)) as store:
        mounts = warm_cluster(zc, "s3://bucket" if kind == "s3" else f"file://{tmp_path}", "--writable", server=store)
        assert downloaded_by_reading(mounts, change(mounts)) == 0


@pytest.mark.sanitized
def test_an_equal_etag_below_a_renamed_directory_proves_nothing(zc):
    others = {name: data[::-1] for name, data in FILES.items()}
    with CollidingStore({"old/kept": b"kept", "old/other": b"other"}) as store:
        mounts = warm_cluster(zc, "s3://bucket", "--writable", "--metadata-ttl", "minimal", server=store)
        rename_directory(mounts)
        for files in below("old", FILES), below("new", others):
            for key, data in files.items():
                store.put(key, data)
            downloaded_by_reading(mounts, files)
        assert total(mounts, "reused_bytes") == 0


class RacingStore(WriteStore):
    """Lets another client replace the source of a copy after its precondition has been checked."""

    def source(self, kind, request):
        key = super().source(kind, request)
        self.put(key, self.objects[key][0][::-1])
        return key


def test_a_copy_of_another_version_is_not_taken_for_the_cached_one(zc):
    with RacingStore(below("old", FILES)) as store:
        renamer, *others = warm_cluster(zc, "s3://bucket", "--writable", server=store)
        zc.ok("free", renamer)
        for name in FILES:
            os.rename(renamer.join("old", name), renamer.join(name))
        settle([renamer])
        assert downloaded_by_reading(others, {name: data[::-1] for name, data in FILES.items()}) > 0


def test_files_that_another_client_has_moved_are_recognized_by_their_checksums(zc):
    with ChecksumStore(below("old", LARGE)) as store:
        mounts = warm_cluster(zc, "s3://bucket", "--metadata-ttl", "minimal", server=store)
        wait_for(lambda: total(mounts, "checksums") >= len(LARGE))
        for name, data in LARGE.items():
            store.put(f"new/{name}", data, 1e9)
            store.delete(f"old/{name}")
        assert all(os.listdir(m) == ["new"] for m in mounts)
        assert downloaded_by_reading(mounts, below("new", LARGE)) == 0


def owners(mount, paths):
    located = json.loads(mount.zc.ok("locate", "--json", *map(mount.join, paths)).stdout)["files"]
    return [file["node"] for file in located]


class DistantStore(WriteStore):
    latency = 0

    def answer(self, request):
        time.sleep(self.latency)
        return super().answer(request)


@pytest.mark.parametrize("latency", [0, 0.3])
def test_a_hung_node_that_has_the_old_name_delays_a_read_only_briefly(zc, latency):
    """Beside a near store, an unanswered query excludes the node. Beside a distant one, it does not."""
    files = {str(i): make_bytes(5000 + i, i) for i in range(100)}
    with DistantStore(below("old", files) | {f"other/{i}": b"%d" % i for i in range(100)}) as store:
        reader, _, hung = mounts = warm_cluster(zc, "s3://bucket", "--writable", server=store)
        before = owners(reader, below("old", files))
        os.rename(reader.join("old"), reader.join("new"))
        settle(mounts)
        # The reader owns the new name, so only the reuse of the old name asks the hung node.
        name = dict(zip(zip(before, owners(reader, below("new", files))), files))["n3", "n1"]
        store.latency = latency
        others = list(below("other", files))
        for path in [path for path, owner in zip(others, owners(reader, others)) if owner == "n1"][:10]:
            reader.read(path)
        os.kill(hung.pid, signal.SIGSTOP)
        try:
            with no_timer_of(8):
                assert reader.read(f"new/{name}") == files[name]
        finally:
            os.kill(hung.pid, signal.SIGCONT)
