# SPDX-License-Identifier: Apache-2.0
"""Writes to gs:// and az:// sources, behind the rules of the real services. The vendors' SDKs verify the results. The
tests in write/ cover the behavior that all stores share."""

import errno
import os
import pathlib
import shutil
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from servers.cloud_rules import azure_error, written_key
from support.cloud_logins import on_azure, on_gcs
from support.clouds import errno_of, strict_cloud  # noqa: F401
from support.data import MIB, make_bytes
from support.fragments import drop_fragments
from support.zcache import wait_for

pytestmark = [pytest.mark.sanitized, pytest.mark.worker("clouds")]
LARGE = make_bytes(17 * MIB, 1)  # two parts
SIZES = pytest.mark.parametrize("data", [b"small", LARGE], ids=["small", "large"])


def mount(cloud, *options, **kw):
    m = cloud.mount("--writable", "--metadata-ttl", "minimal", *options, **kw)
    return m, pathlib.Path(m)


def append(path, data):
    with open(path, "ab") as f:
        f.write(data)


def once(cloud, key, action):
    """Calls action(request) for the next request that writes the key. Its result replaces the response."""
    pending = [action]
    cloud.rule = lambda request: pending.pop()(request) if pending and written_key(request) == key else None
    return pending


def sent_bytes(m):
    return m.status()["backend"]["sent_bytes"]


def test_files_are_stored_once_and_renamed_within_the_store(strict):
    m, top = mount(strict)
    files = {"empty": b"", "epoch=1 é+%20&#?\"<.json": b"{}", "large": LARGE}
    for name, data in files.items():
        (top / name).write_bytes(data)
    assert strict.bucket.contents() == files
    assert strict.bucket.properties("epoch=1 é+%20&#?\"<.json")[0] == "application/json"
    strict.bucket.put({"large.old": b"replaced"})
    for name in files:
        subprocess.run(["mv", top / name, top / f"{name}.old"], check=True)
    assert strict.bucket.contents() == {f"{name}.old": data for name, data in files.items()}
    assert sent_bytes(m) == sum(map(len, files.values())) and m.status()["backend"]["bytes"] == 0


@SIZES
def test_changes_and_renames_keep_the_metadata_that_is_still_true(strict, data):
    """The names are sorted differently by bytes and in Azure's signatures."""
    metadata = {"owner": "a  team", "v1": "1", "v_2": "2", "md5chksum": "old"}
    strict.bucket.put({"f": data}, metadata)
    media_type = strict.bucket.properties("f")[0]
    _, top = mount(strict)

    def stored():
        found_type, found = strict.bucket.properties("g")
        return found_type, {name: value for name, value in found.items() if not name.startswith("zcache")}

    os.rename(top / "f", top / "g")
    assert stored() == (media_type, metadata)
    append(top / "g", b"!")
    del metadata["md5chksum"]
    assert stored() == (media_type, metadata) and strict.bucket.contents() == {"g": data + b"!"}


@SIZES
def test_touch_keeps_the_version_that_other_machines_read(strict, data):
    strict.bucket.put({"f": data})
    m, top = mount(strict)
    before = strict.emulator.sdk("versions", strict.bucket.name, "")
    os.utime(top / "f", (5, 5))
    os.chmod(top / "f", 0o755)
    assert os.stat(top / "f").st_mtime == 5 and m.umount().returncode == 0
    assert strict.emulator.sdk("versions", strict.bucket.name, "") == before


@pytest.mark.parametrize("folders", [False, True], ids=["flat", "hierarchical"])
def test_directories_are_created_renamed_and_removed(strict, folders):
    strict.enforce_rules(folders=folders)
    (_, a), (_, b) = mount(strict), mount(strict)
    os.makedirs(a / "step.tmp/logs/empty")
    os.mkdir(a / "step")
    assert errno_of(os.mkdir, b / "step.tmp") == errno.EEXIST
    (a / "step.tmp/model").write_bytes(b"weights")
    os.symlink("model", a / "step.tmp/latest")
    assert errno_of(os.rmdir, b / "step.tmp/logs") == errno.ENOTEMPTY
    os.rename(a / "step.tmp", a / "step")
    subprocess.run(["mv", a / "step", a / "final"], check=True)  # with RENAME_NOREPLACE
    os.rename(a / "final/logs/empty", a / "final/logs/moved")
    assert sorted(str(path.relative_to(b)) for path in b.rglob("*")) == [
        "final", "final/latest", "final/logs", "final/logs/moved", "final/model"]
    assert (b / "final/latest").read_bytes() == b"weights"
    shutil.rmtree(b / "final")
    assert not os.listdir(a) and not strict.bucket.contents() and not getattr(strict.service, "folders", None)


@on_gcs
def test_folders_without_markers_are_renamed_and_removed(strict):
    strict.enforce_rules(folders=True)
    strict.service.folders |= {"d/", "d/a/", "d/a/x/", "d/b/", "d/c/", "empty/"}
    strict.bucket.put({"d/b/f": b"data"})
    _, top = mount(strict)
    os.rename(top / "d", top / "e")
    os.rename(top / "empty", top / "moved")
    assert strict.service.folders == {"e/", "e/a/", "e/a/x/", "e/b/", "e/c/", "moved/"}
    assert strict.bucket.get("e/b/f") == b"data"


@on_azure
def test_the_markers_of_other_tools_move_with_their_directory(strict):
    strict.bucket.put({"d/": b"", "d/rclone/": b"", "d/both": b"", "d/both/": b"", "d/blobfuse": b""},
                      {"hdi_isfolder": "true"})
    _, top = mount(strict)
    os.rename(top / "d", top / "e")
    assert sorted(strict.bucket.keys("")) == ["e", "e/blobfuse", "e/both", "e/rclone"]


@on_azure
def test_a_file_and_a_marker_never_replace_each_other(strict):
    strict.bucket.put({"old": b"data", "d/f": b"data"})
    m, top = mount(strict, "--metadata-ttl", "1h")
    assert sorted(os.listdir(top)) == ["d", "old"]
    strict.bucket.put({"old": b"", "new": b""}, {"hdi_isfolder": "true"})
    strict.bucket.put({"file": b"theirs", "target": b"theirs"})
    before = strict.bucket.contents()
    os.unlink(top / "old")
    assert errno_of(os.mkdir, top / "file") == errno.EEXIST
    assert errno_of(os.rename, top / "d", top / "target") == errno.ENOTDIR
    assert errno_of((top / "new").write_bytes, b"mine") == errno.EISDIR
    assert strict.bucket.contents() == before
    drop_fragments(m)


@SIZES
def test_a_create_or_append_fails_if_another_client_writes_first(strict, data):
    m, top = mount(strict)
    strict.bucket.put({"log": b"base"})
    for name, call, error in (("lock", lambda path: open(path, "x").close(), errno.EEXIST),
                              ("log", lambda path: append(path, data), errno.ESTALE)):
        once(strict, name, lambda _, name=name: strict.bucket.put({name: b"rival"}))
        assert errno_of(call, top / name) == error
    drop_fragments(m)
    wait_for(lambda: strict.bucket.contents() == {"lock": b"rival", "log": b"rival"})


@pytest.mark.parametrize("response", ["none", "error"])
def test_a_write_whose_response_is_lost_takes_effect_once(strict, response):
    def lose(request):
        assert strict.service(request)[0] < 300
        if response == "none":
            raise ConnectionAbortedError
        return strict.error(500, "InternalError")

    _, top = mount(strict)
    for name, call in [("lock", lambda path: open(path, "x").close()), ("log", lambda path: append(path, b"1")),
                       ("log", lambda path: append(path, LARGE)), ("lock", os.unlink),
                       ("moved", lambda path: os.rename(top / "log", path)),
                       ("d/" if strict.kind == "gcs" else "d", os.mkdir)]:
        pending = once(strict, name, lose)
        call(top / name)
        assert not pending
    assert strict.bucket.contents() == {"moved": b"1" + LARGE, "d/": b""}


def test_only_one_of_two_links_to_a_name_succeeds(strict):
    (_, a), (_, b) = mount(strict), mount(strict)
    (a / "job").write_bytes(b"data")
    once(strict, "claim", lambda _: os.link(b / "job", b / "claim"))
    assert errno_of(os.link, a / "job", a / "claim") == errno.EEXIST


def test_a_link_to_a_file_without_a_mark_survives_a_lost_response(strict):
    def lose(request):
        assert strict.service(request)[0] < 300
        raise ConnectionAbortedError

    strict.bucket.put({"f": b"data"}, {"owner": "team"})
    _, top = mount(strict)
    pending = once(strict, "g", lose)
    os.link(top / "f", top / "g")
    assert not pending and strict.bucket.contents() == {"f": b"data", "g": b"data"}
    (media_type, metadata), source_type = strict.bucket.properties("g"), strict.bucket.properties("f")[0]
    assert media_type == source_type and metadata["owner"] == "team"


@SIZES
def test_data_that_is_damaged_in_transit_is_sent_again(strict, data):
    damaged = []

    def damage(request):
        if data[:5] in request.body and not damaged:
            damaged.append(request)
            request.body = request.body.replace(data[:5], b"wrong")

    strict.rule = damage
    (mount(strict)[1] / "f").write_bytes(data)
    assert damaged and strict.bucket.contents() == {"f": data}


@pytest.mark.parametrize("proxy", ["removes headers", "swallows"])
def test_a_deletion_takes_effect_although_a_proxy_alters_or_fakes_its_response(strict, proxy):
    strict.bucket.put({"f": b"data"})
    once(strict, "f", lambda request: (204 if proxy == "swallows" else strict.service(request)[0], {}, b""))
    os.unlink(mount(strict)[1] / "f")
    assert not strict.bucket.contents()


def test_every_node_may_save_the_same_name(strict):
    """On Azure, each commit discards the blocks of the others."""
    files = [open(mount(strict)[1] / "all.pt", "wb") for _ in range(4)]
    for rank, file in enumerate(files):
        file.write(LARGE + b"%d" % rank)
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda file: file.close(), files))
    stored = strict.bucket.contents()
    assert list(stored) == ["all.pt"] and stored["all.pt"][:-1] == LARGE


@on_azure
def test_a_rename_starts_again_after_each_rival(strict):
    """As when every rank replaces one file with its own temporary file."""
    rivals = [b"rank %d" % rank for rank in range(7)]

    def outrun(request):
        if written_key(request) == "final" and rivals:
            strict.bucket.put({"final": rivals.pop()})
            return azure_error(400, "InvalidBlockList")
        return None

    strict.bucket.put({"tmp": b"mine"})
    _, top = mount(strict)
    strict.rule = outrun
    os.replace(top / "tmp", top / "final")
    assert not rivals and strict.bucket.contents() == {"final": b"mine"}


@on_azure
def test_a_save_larger_than_the_cache_waits_for_the_previous_one(strict):
    def waits_without_parts(status):
        return status["waits"]["full_cache"]["waiting"] and status["backend"]["in_flight"] == 1

    strict.bucket.put({"f": b"old"})
    m, top = mount(strict, "--write-back", "--cache-size", "64M")
    data, committing, release = make_bytes(80 * MIB, 2), threading.Event(), threading.Event()
    once(strict, "f", lambda _: committing.set() or (release.wait(300) and None))
    (top / "f").write_bytes(b"first")
    assert committing.wait(300)
    with ThreadPoolExecutor(1) as pool:
        saved = pool.submit((top / "f").write_bytes, data)
        wait_for(lambda: os.stat(top / "f").st_size > 40 * MIB)
        wait_for(lambda: saved.done() or waits_without_parts(m.status()))
        release.set()
        saved.result()
    assert m.umount().returncode == 0 and strict.bucket.get("f") == data


@on_azure
@pytest.mark.parametrize("length", [6, 36])
def test_an_upload_succeeds_beside_the_uncommitted_blocks_of_another_tool(strict, length):
    strict.emulator.sdk("put_block", strict.bucket.name, "f", "0" * length)
    (mount(strict)[1] / "f").write_bytes(LARGE)
    assert strict.bucket.contents() == {"f": LARGE}


@on_azure
def test_a_rename_behind_a_firewall_passes_through_the_machine(strict):
    strict.bucket.put({"f": LARGE}, {"owner": "team"})
    strict.rule = lambda r: azure_error(403, "CannotVerifyCopySource") if "x-ms-copy-source" in r.headers else None
    _, top = mount(strict)
    os.rename(top / "f", top / "g")
    assert strict.bucket.contents() == {"g": LARGE} and strict.bucket.properties("g")[1]["owner"] == "team"


@on_azure
def test_a_request_never_reaches_the_blob_with_a_similar_name(strict):
    """Azure would take "f." for "f"."""
    strict.bucket.put({"f": b"keep", "f.": b"odd"})
    _, top = mount(strict)
    assert errno_of(os.unlink, top / "f.") == errno_of(os.rename, top / "f.", top / "g") == errno.EINVAL
    assert strict.bucket.contents() == {"f": b"keep", "f.": b"odd"}


def test_names_that_the_service_would_change_or_refuse_fail_at_once(strict):
    _, top = mount(strict)
    names = {"gcs": ["a\nb", f".zcache-{'0' * 16}-{'1' * 16}.zcache-part"], "azure": ["a.", "a\\b", "a\tb"]}
    for name in names[strict.kind]:
        assert errno_of((top / name).touch) == errno.EINVAL
    assert errno_of((top / os.fsdecode(b"\xff")).touch) == errno.EILSEQ


@on_gcs
def test_the_rate_limit_of_one_name_delays_only_that_name(strict):
    m, top = mount(strict)
    with open(top / "train.log", "ab", buffering=0) as log:
        while not strict.service.throttled:
            strict.service.busy_until[strict.bucket.name, "train.log"] += 1  # as if another client wrote too
            log.write(b"loss\n")
            os.fsync(log.fileno())
    assert strict.bucket.get("train.log") == m.read("train.log") and m.status()["backend"]["retries"] == 0


@on_gcs
def test_parts_are_hidden_and_none_remains(strict):
    (m, a), (_, b) = mount(strict), mount(strict)
    with open(a / "kept", "wb", buffering=0) as kept, open(a / "dropped", "wb", buffering=0) as dropped:
        for file in kept, dropped:
            file.write(LARGE + LARGE)
        wait_for(lambda: len(strict.bucket.keys(".zcache-")) >= 2 and not m.status()["backend"]["in_flight"])
        assert not os.listdir(b)
        os.pwrite(kept.fileno(), b"header", 0)  # its first part is sent again
        os.unlink(a / "dropped")
    wait_for(lambda: strict.bucket.keys("") == ["kept"])
    assert strict.bucket.get("kept") == b"header" + LARGE[6:] + LARGE


@on_gcs
def test_a_rename_completes_a_copy_that_takes_several_requests(strict):
    def rule(request):
        step = int(request.query.get("rewriteToken", "0 &").removesuffix(" &"))
        if "/rewriteTo/" in request.route and step < 3:
            return 200, {}, b'{"kind": "storage#rewriteResponse", "done": false, "rewriteToken": "%d &"}' % (step + 1)
        return None

    strict.bucket.put({"f": b"data"})
    strict.rule = rule
    _, top = mount(strict)
    os.rename(top / "f", top / "g")
    assert strict.bucket.contents() == {"g": b"data"}


@on_gcs
def test_a_directory_rename_leaves_connections_to_readers(strict):
    released, copies = threading.Event(), []

    def hold(request):
        if "/rewriteTo/" in request.route:
            copies.append(request)
            released.wait(60)

    strict.bucket.put({f"data/a/{number}": b"x" for number in range(8)} | {name: name.encode() for name in "fghijk"})
    _, top = mount(strict, "--max-connections", "4", "--network-threads", "2")
    strict.rule = hold
    with ThreadPoolExecutor() as pool:
        rename = pool.submit(os.rename, top / "data/a", top / "data/b")
        try:
            wait_for(lambda: len(copies) == 3)
            for name in "fghijk":  # consecutive requests may use different network threads
                assert pool.submit((top / name).read_bytes).result(20) == name.encode()
        finally:
            released.set()
        rename.result()
