# SPDX-License-Identifier: Apache-2.0
# ruff: noqa: F811 (parameters name imported fixtures)
"""Tests that the data which any release has stored opens whole. stored_data/README.md describes the recordings."""

import errno
import os
from pathlib import Path

import pytest
from servers.filterproxy import Rejection
from support.fragments import quarantined_files, wait_for_running_uploads
from support.handover import Program
from support.loopback import Nodes
from support.recorded_bucket import DEFERRED, DENIED, staged_files
from support.stored_data import FILES, RECORDINGS, SUPERSEDED, WRITTEN, contents, model_hub, scene_of  # noqa: F401
from support.zcache import wait_for

USED = set()


def recordings(name):
    """Runs a test with the fixture `scene` for each release that has recorded this scene."""
    archives = sorted(RECORDINGS.glob(f"*/{name}.tar.xz"))
    assert archives, name
    USED.update(archives)
    return pytest.mark.parametrize("scene", archives, ids=lambda archive: archive.parent.name, indirect=True)


@pytest.fixture
def scene(zc, stores, request):
    archive = request.param
    with scene_of(zc, stores.get("versitygw"), archive.parent.name, archive.name.removesuffix(".tar.xz")) as restored:
        restored.restore(archive)
        restored.release = tuple(map(int, archive.parent.name.split(".")))
        yield restored


def test_each_recording_has_a_test():
    assert set(RECORDINGS.glob("*/*")) == USED


# ------------------------------------------------------------------ caches


@recordings("kept-cache")
def test_a_kept_cache_is_read_without_downloads_by_the_same_node(zc, scene):
    m = scene.mount("--bind", Nodes(zc).address(1))
    assert contents(m) == FILES and scene.bucket.keys_of("GetObject") == []
    [member] = m.status()["cluster"]["members"]
    assert member["id"] == (scene.top / "id").read_text(encoding="ascii")


@recordings("pins")
def test_pins_and_deduplicated_files_stay(scene):
    m = scene.mount()
    wait_for(lambda: [(pin["path"], pin["state"]) for pin in m.status()["pins"]] == [("/d", "complete")])
    assert m.status()["cache"]["deduplicated_bytes"] > len(FILES["large"]) // 2
    assert contents(m) == FILES and scene.bucket.keys_of("GetObject") == []


@recordings("listings")
def test_kept_listings_serve_in_an_outage(scene):
    m = scene.mount("--read-timeout", "1s")
    scene.bucket.proxy.filter = lambda _: Rejection(0)
    assert sorted(os.listdir(m.join("d"))) == ["0", "1"] and contents(m) == FILES


@recordings("snapshot")
def test_a_snapshot_mounts_without_listings(scene):
    scene.bucket.put("d/later", b"")
    m = scene.mount("--snapshot", scene.top / "snapshot")
    lists = m.requests()["lists"]
    assert sorted(os.listdir(m.join("d"))) == ["0", "1"] and contents(m) == FILES and m.requests()["lists"] == lists


@pytest.mark.needs("root")
@recordings("view")
def test_a_cache_with_the_layers_of_a_view_is_read_without_downloads(scene):
    m = scene.mount("--frozen", "--kernel-view", "on")
    assert contents(m) == FILES and scene.bucket.keys_of("GetObject") == []
    assert m.status()["kernel_view"] == "on"


@recordings("hub")
def test_a_hub_repository_is_read_without_downloads(scene, model_hub):
    m = scene.mount_model(model_hub)
    assert contents(m) == FILES and model_hub.sent == 0
    assert bool(model_hub.pages) == (scene.release < (0, 5))  # that release began to keep the listing


# ------------------------------------------------------------------ staged files


@recordings("staged-files")
def test_closed_files_are_uploaded_and_an_open_one_is_quarantined(zc, scene, tmp_path):
    m = scene.mount("--writable")
    [file] = quarantined_files(m)
    assert contents(m, WRITTEN) == WRITTEN and scene.bucket.contents() == FILES | WRITTEN
    zc.ok("staged", "save", m, file["id"], tmp_path / "open")
    assert (tmp_path / "open").read_bytes() == b"half"
    zc.ok("staged", "drop", m, file["id"])


@recordings("sealed-file")
def test_only_the_confirmed_part_of_a_file_is_uploaded(zc, scene, tmp_path):
    m = scene.mount("--writable")
    [file] = quarantined_files(m)
    assert scene.bucket.contents() == FILES | {"new": b"confirmed"}
    zc.ok("staged", "save", m, file["id"], tmp_path / "whole")
    assert (tmp_path / "whole").read_bytes() == b"confirmed, and more"
    zc.ok("staged", "drop", m, file["id"])


@recordings("deferred-renames")
def test_deferred_renames_keep_their_order(zc, scene):
    """Each version of `latest` must follow its checkpoint, except that releases before 0.5.0 kept only the last one."""
    def wait_until_all_fail(refused):
        wait_for(lambda: refused in refusals and all(file.get("error") for file in staged_files(m).values()))
        wait_for_running_uploads(m)

    def refuse(request):
        if rejection := scene.bucket.filter(request):
            refusals.add(request.key)
        return rejection

    refusals, scene.bucket.proxy.filter = set(), refuse
    scene.bucket.rejections = {"step-1": DENIED}
    m = scene.mount("--writable", *DEFERRED)
    assert contents(m, ["step-1", "step-2", "latest"]) == {"step-1": b"1", "step-2": b"2", "latest": b"2"}
    wait_until_all_fail("step-1")
    assert "step-2" not in scene.bucket.contents()
    if scene.release >= (0, 5):
        scene.bucket.rejections = {"step-2": DENIED}
        zc.ok("staged", "retry", m, staged_files(m)["step-1"]["id"])
        wait_for(lambda: m.status()["stage"]["unsent"] == 2)
        wait_for_running_uploads(m)
        assert scene.bucket.contents() == FILES | {"step-1": b"1", "latest": b"1"}
    scene.bucket.rejections.clear()
    assert m.umount().returncode == 0
    assert scene.bucket.contents() == FILES | {"step-1": b"1", "step-2": b"2", "latest": b"2"}


@recordings("fragments")
def test_fragments_keep_their_state_and_bytes(zc, scene, tmp_path):
    m = scene.mount("--writable")
    files = staged_files(m)
    assert {path: file["superseded"] for path, file in files.items()} == SUPERSEDED
    assert "its directory was renamed" in files["renamed/f"]["error"]
    for file in files.values():
        zc.ok("staged", "save", m, file["id"], tmp_path / file["id"])
        assert (tmp_path / file["id"]).read_bytes() == bytes(1000)
    zc.fails("umount", m, words="does not have 2 files", status=1)
    m.ended()
    stored = scene.bucket.contents()
    assert (stored["saved"], stored["d/1"]) == (b"later", FILES["d/1"]) and "d/0" not in stored


@recordings("failed-save")
def test_a_failed_save_is_uploaded_without_a_mount(zc, scene):
    """Release 0.7.0 began to record the mount's options, and that the writer has finished the file."""
    classes = []
    scene.bucket.proxy.filter = lambda request: classes.append(request.headers["x-amz-storage-class"])
    [directory] = scene.cache.glob("*.staged")
    [record] = directory.glob("*.rec")
    has_origin = scene.release >= (0, 7)
    report = zc.ok("staged", "list", "--cache-dir", scene.cache).stdout
    assert ("options of the mount are not recorded" in report) != has_origin
    zc.ok("staged", "retry", directory, *([] if has_origin else [record.stem]), env=scene.bucket.proxy.env())
    assert scene.bucket.contents() == FILES | {"new": WRITTEN["new"]}
    assert ("STANDARD_IA" in classes) == has_origin


@recordings("failed-empty-file")
def test_a_failed_empty_file_is_uploaded(zc, scene):
    m = scene.mount("--writable")
    zc.ok("staged", "retry", m)
    assert m.umount().returncode == 0 and scene.bucket.contents() == FILES | {"_SUCCESS": b""}


# ------------------------------------------------------------------ objects in the store


@recordings("attributes")
def test_attribute_records_are_read(scene):
    m = scene.mount("--persist-attributes")
    found = Path(m, "d/0").stat()
    assert found.st_mode & 0o100 and found.st_mtime == 5 and contents(m) == FILES


@recordings("leases")
def test_leases_are_respected(scene):
    m = scene.mount("--writable", "--global-locks")
    with Program(m.path) as job:
        errors = [job.errno(f"fcntl.flock(open_in('{name}.lock', os.O_RDONLY), fcntl.LOCK_EX | fcntl.LOCK_NB)")
                  for name in ("released", "held")]
    assert errors == [0, errno.EAGAIN] and m.status()["locks"]["taken_over"] == 0
