# SPDX-License-Identifier: Apache-2.0
"""A file that is rewritten between deferred renames: no rewrite waits, and each save is uploaded at its own place."""

import contextlib
import functools
import os
import random
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path

import pytest
from support.fragments import drop_fragments, wait_for_running_uploads
from support.recorded_bucket import (
    BUSY,
    DEFERRED,
    DENIED,
    FALSE_MD5,
    recorded_bucket,  # noqa: F401
    save_by_rename,
    save_in_place,
    staged_files,
)
from support.seeds import seed_or
from support.upgrade import upgrade
from support.zcache import wait_for

pytestmark = [pytest.mark.sanitized, pytest.mark.usefixtures("idle_clock")]


def overwrite(path, data):
    with open(path, "r+b") as file:
        file.write(data)


def truncate_and_sync(path, data):
    with open(path, "r+b", buffering=0) as file:
        file.truncate(0)
        file.write(data[:1])
        os.fsync(file.fileno())
        file.write(data[1:])


def append(path, data):
    with open(path, "ab") as file:
        file.write(data[file.tell():])


def edit_with_sed(path, data):
    subprocess.run(["sed", "-i", "s/.*/" + r"\x00" * len(data) + "/", path], check=True)


SAVES = {"w": save_in_place, "r": save_by_rename, "o": overwrite, "t": truncate_and_sync, "a": append,
         "s": edit_with_sed}
# steps -> the order of uploads. A capital letter is a renamed checkpoint. The other steps save `progress`, whose nth
# version has n bytes.
LOOPS = {
    "AwBwCw": "A1B2C3",
    "AwwBwwCww": "A2B4C6",
    "AwBCwDww": "A1BC2D4",
    "AwBooCo": "A1B3C4",
    "AwBttCt": "A1B3C4",
    "AwBaCa": "A3BC",
    "AwaBwaCo": "A2B4C5",
    "ArBwCw": "A1B2C3",
    "AwBoCoDoEoFoGo": "A1B2C3D4E7FG",
    "AwBwCwDwEwFwGw": "A1B2C3D4E5F6G7",
}
# The same with renames onto the unsent file. P is saved in place.
REPLACEMENTS = {
    "Aws": "A2",
    "Arrr": "A3",
    "ArBrCr": "A1B2C3",
    "AwsBssCw": "A2B4C5",
    "ArBraCo": "A1B3C4",
    "ArBrPrr": "A1B2P4",
}


def run_steps(m, directory, steps):
    progress = Path(m.join(directory), "progress")
    for step in steps:
        if step in "rs":  # the kernel releases a closed file asynchronously
            wait_for(lambda: not m.status()["stage"]["writing"])
        if step == "P":
            save_in_place(m.join(f"{directory}/{step}"), b"data")
        elif step in SAVES:
            SAVES[step](str(progress), bytes(progress.stat().st_size + 1 if progress.exists() else 1))
        else:
            save_by_rename(m.join(f"{directory}/{step}"), b"checkpoint")


def run_without_waiting(m, job):
    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(job)
        try:
            wait_for(running.done)
        finally:
            if not running.done():
                m.kill()
        running.result()


def uploads_of(bucket):
    """Returns each directory's uploads, in the notation of LOOPS."""
    uploads = {}
    for key, size in bucket.stored:
        directory, name = os.path.split(key)
        uploads[directory] = uploads.get(directory, "") + (str(size) if name == "progress" else name)
    return uploads


def release_and_unmount(bucket, m):
    bucket.rejections.clear()
    wait_for_running_uploads(m)
    assert m.umount().returncode == 0


def wait_until_all_fail(m):
    wait_for(lambda: all(file.get("error") for file in staged_files(m).values()))
    wait_for_running_uploads(m)


@pytest.mark.threads
@pytest.mark.parametrize("loops", [LOOPS, REPLACEMENTS], ids=["in-place", "by-rename"])
def test_no_rewrite_waits_for_a_checkpoint_and_none_is_overtaken(bucket, loops):
    m = bucket.mount(*DEFERRED, "--write-timeout", "24h")
    bucket.rejections |= {f"{steps}/A": BUSY for steps in loops}
    run_without_waiting(m, lambda: [run_steps(m, steps, steps) for steps in loops])
    release_and_unmount(bucket, m)
    assert uploads_of(bucket) == loops


def restart(bucket, m, event):
    if event == "upgrade":
        upgrade(m, env=bucket.proxy.env())
        return m
    m.kill()
    return bucket.mount(*DEFERRED, "--write-timeout", "24h", point=m.path, cache=m.cache)


@pytest.mark.parametrize("event", ["crash", "upgrade"])
def test_a_replacement_follows_a_plain_save_after_a_crash_or_an_upgrade(bucket, event):
    m = bucket.mount(*DEFERRED, "--write-timeout", "24h")
    bucket.rejections |= {"run/A": BUSY, "run/P": DENIED}
    run_without_waiting(m, lambda: run_steps(m, "run", "ArPrr"))
    bucket.rejections["run/A"] = DENIED
    wait_until_all_fail(m)
    m = restart(bucket, m, event)
    checkpoint = staged_files(m)["run/A"]["id"]
    del bucket.rejections["run/A"]
    wait_for_running_uploads(m)
    m.zc.ok("staged", "retry", m, checkpoint)
    wait_for(lambda: "must follow" not in staged_files(m)["run/P"]["error"])
    m.zc.fails("staged", "retry", m, staged_files(m)["run/progress"]["id"], words="denied", status=1)
    release_and_unmount(bucket, restart(bucket, m, event))
    assert uploads_of(bucket) == {"run": "A1P3"}


def test_readers_of_replaced_saves_keep_their_versions(bucket):
    m = bucket.mount(*DEFERRED, "--write-timeout", "24h")
    bucket.rejections["run/A"] = BUSY
    readers = []
    for steps in "Ar", "r", "Br":
        run_without_waiting(m, functools.partial(run_steps, m, "run", steps))
        readers.append(os.open(m.join("run/progress"), os.O_RDONLY | os.O_DIRECT))
    bucket.rejections.clear()
    wait_for(lambda: not staged_files(m))
    versions = [os.read(reader, 10) for reader in readers]
    for reader in readers:
        os.close(reader)
    assert versions == [bytes(1), bytes(2), bytes(3)] and m.read("run/progress") == bytes(3)


def test_a_file_that_is_replaced_without_pause_is_uploaded_meanwhile(bucket):
    m = bucket.mount(*DEFERRED)
    for _ in range(1_000_000):
        save_by_rename(m.join("latest"), b"1")
        if bucket.stored_keys().count("latest") >= 2:
            return
    pytest.fail("the renames have starved the upload")


def test_replacing_a_rejected_save_reports_the_rejection(bucket):
    m = bucket.mount(*DEFERRED)
    bucket.rejections["run/progress"] = DENIED
    run_steps(m, "run", "r")
    wait_until_all_fail(m)
    with pytest.raises(PermissionError):
        run_steps(m, "run", "r")
    release_and_unmount(bucket, m)


CHANGES = {
    "replace": (lambda run: save_by_rename(f"{run}/A", b"new"), {"run/A": b"new", "run/progress": bytes(1)}),
    "unlink": (lambda run: os.unlink(f"{run}/A"), {"run/progress": bytes(1)}),
    "rename": (lambda run: os.rename(f"{run}/A", f"{run}/B"), {"run/B": b"checkpoint", "run/progress": bytes(1)}),
    "rewrite": (lambda run: save_in_place(f"{run}/progress", b"2"), {"run/A": b"checkpoint", "run/progress": b"2"}),
}


@pytest.mark.parametrize("change, expected", CHANGES.values(), ids=CHANGES)
def test_after_a_refusal_has_ended_the_next_change_releases_the_waiting_files(bucket, change, expected):
    bucket.put("run/A", b"old")
    m = bucket.mount(*DEFERRED)
    bucket.rejections["run/A"] = DENIED
    run_steps(m, "run", "Ar")
    wait_until_all_fail(m)
    bucket.rejections.clear()
    change(m.join("run"))
    wait_for(lambda: not staged_files(m))
    assert bucket.contents() == expected


def test_a_replacement_waits_for_the_store_once_its_file_has_too_many_kept_saves(bucket):
    m = bucket.mount(*DEFERRED, "--write-timeout", "24h")
    bucket.rejections["run/A"] = BUSY
    run_steps(m, "run", "AP")
    for size in range(5, 10):
        run_without_waiting(m, lambda: run_steps(m, "run", "r"))
        append(m.join("run/P"), bytes(size))
    with ThreadPoolExecutor(1) as pool:
        replacement = pool.submit(run_steps, m, "run", "r")
        waited = not wait([replacement], timeout=1).done
        bucket.rejections.clear()
    replacement.result()
    assert waited and bucket.contents()["run/progress"] == bytes(6)


@pytest.mark.threads
@pytest.mark.needs("root", "passthrough")
@pytest.mark.parametrize("crash", [False, True])
def test_a_file_with_a_passthrough_reader_is_rewritten_without_waiting(bucket, crash):
    bucket.put("run/progress", bytes(1))
    m = bucket.mount(*DEFERRED, "--write-timeout", "24h")
    m.warm("run/progress")
    bucket.rejections["run/A"] = BUSY
    with contextlib.suppress(OSError) if crash else contextlib.nullcontext(), contextlib.ExitStack() as files:
        reader = files.enter_context(open(m.join("run/progress"), "rb", buffering=0))
        assert m.status()["fuse"]["opens_passthrough"] == 1
        run_without_waiting(m, lambda: run_steps(m, "run", "AoBotC"))
        run_without_waiting(m, lambda: save_in_place(m.join("run/progress"), b"final"))
        assert reader.read() == b"final"
        if crash:
            files.enter_context(open(m.join("run/progress"), "r+b", buffering=0)).write(b"unfinished")
            m.kill()  # closing the files then fails
    if crash:
        bucket.rejections.clear()
        m = bucket.mount(*DEFERRED, point=m.path, cache=m.cache)
        assert drop_fragments(m) == ["run/progress"]
    release_and_unmount(bucket, m)
    assert uploads_of(bucket) == {"run": "A2B4C5"} and bucket.contents()["run/progress"] == b"final"


@pytest.mark.parametrize("before", ["Aw", "AwBw"])
def test_a_recovered_file_in_a_store_without_upload_marks_is_rewritten_without_waiting(zc, work, before):
    store, pause = Path(work, "store"), Path(work, "A")
    store.mkdir()
    prefix = ["env", "LD_PRELOAD=" + zc.preload("pause_at"), f"ZC_PAUSE_AT={work}"]
    mount = functools.partial(zc.mount, f"file://{store}", "--writable", *DEFERRED, prefix=prefix)
    m = mount()
    pause.touch()  # holds the upload of each file with this name
    for rewrite in "woa":
        run_steps(m, rewrite, before)
    m.kill()
    m = mount(point=m.path, cache=m.cache)
    run_without_waiting(m, lambda: [run_steps(m, rewrite, rewrite) for rewrite in "woa"])
    assert not list(store.glob("*/progress"))
    pause.unlink()
    assert m.umount().returncode == 0
    assert [path.read_bytes() for path in store.glob("*/progress")] == 3 * [bytes(before.count("w") + 1)]


@pytest.mark.parametrize("events",
                         ["crash", "upgrade", pytest.param("crash-upgrade", marks=pytest.mark.full), "remove"])
def test_the_order_of_rewrites_survives_changes_of_the_daemon(zc, bucket, events):
    source = f"/a=s3://{bucket.name}"

    def mount(**settings):
        return zc.mount([source], "--writable", *DEFERRED, server=bucket.proxy, **settings)

    def change_daemon(m):
        wait_until_all_fail(m)
        if "crash" in events:
            m.kill()
            m = mount(point=m.path, cache=m.cache)
        if "upgrade" in events:
            upgrade(m, env=bucket.proxy.env())
        if "remove" in events:
            zc.fails("source", "remove", m, "/a", words="does not have", status=1)
            zc.ok("source", "add", m, source, env=bucket.proxy.env())
        return m

    m = mount()
    for steps in LOOPS:
        bucket.rejections |= {f"{steps}/{name}": DENIED for name in "AB"}
        run_steps(m, f"a/{steps}", steps[:-1])
    m = change_daemon(m)
    for steps in LOOPS:
        run_steps(m, f"a/{steps}", steps[-1])
    wait_until_all_fail(m)
    staged = staged_files(m)
    for steps in LOOPS:
        del bucket.rejections[f"{steps}/A"]
    wait_for_running_uploads(m)
    for steps in LOOPS:
        zc.ok("staged", "retry", m, staged[f"{steps}/A"]["id"])
    wait_for(lambda: all(len(uploads_of(bucket)[steps]) >= 2 for steps in LOOPS))
    release_and_unmount(bucket, change_daemon(m))
    assert uploads_of(bucket) == LOOPS


def test_a_recovered_save_with_an_outdated_write_condition_replaces_its_predecessor(bucket):
    m = bucket.mount(*DEFERRED)
    bucket.rejections |= {"run/A": DENIED, "run/B": DENIED}
    run_steps(m, "run", "AwBw")
    wait_until_all_fail(m)
    checkpoint = staged_files(m)["run/A"]["id"]
    del bucket.rejections["run/A"]
    wait_for_running_uploads(m)
    m.zc.ok("staged", "retry", m, checkpoint)
    wait_for(lambda: uploads_of(bucket) == {"run": "A1"} and m.status()["stage"]["unsent"] == 2)
    wait_until_all_fail(m)
    m = restart(bucket, m, "crash")
    wait_for(lambda: m.status()["stage"]["failed"])  # or the denied upload could use up the trial of conditions
    for number in range(20):  # the store proves that it enforces conditions, so no HEAD precedes later uploads
        save_in_place(m.join(f"other/{number}"), b"data")
    wait_for(lambda: m.status()["stage"]["unsent"] == 2)
    release_and_unmount(bucket, m)
    assert uploads_of(bucket)["run"] == "A1B2" and bucket.keys_of("PutObject").count("run/progress") == 3


def train(directory, saved, progress):
    """Replaces `progress` three times per checkpoint. Its size is the number of its step."""
    with contextlib.suppress(OSError):  # the daemon was killed
        for step in range(1, 31):
            if step % 3 == 1:
                save_by_rename(f"{directory}/model-{step}", b"checkpoint")
            save_by_rename(f"{directory}/progress", bytes([step]) * step)
            saved.append(step)
            progress.release()


def test_a_daemon_kill_during_replacements_loses_and_reorders_no_save(bucket):
    choose = random.Random(str(seed_or(1)))
    bucket.proxy.forwarding = threading.Lock()  # a killed daemon's request must not overlap with its successor's
    m = bucket.mount(*DEFERRED)
    for run in map(str, range(int(os.environ.get("KILLS", "3")))):
        saved, progress = [], threading.Semaphore(0)
        job = threading.Thread(target=train, args=(m.join(run), saved, progress))
        job.start()
        for _ in range(choose.randrange(1, 20)):
            assert progress.acquire(timeout=120)
        time.sleep(choose.random() / 100)
        m.kill()
        job.join()
        m = bucket.mount(*DEFERRED, point=m.path, cache=m.cache)
        drop_fragments(m)
        data = bucket.contents()[f"{run}/progress"]
        assert len(data) >= saved[-1] and set(data) == {len(data)} and m.read(f"{run}/progress") == data
        steps = [(at, size) for at, (key, size) in enumerate(bucket.stored) if key == f"{run}/progress"]
        assert [step for _, step in steps] == sorted(step for _, step in steps)
        for at, step in steps:
            assert {f"{run}/model-{n}" for n in range(1, step + 1, 3)} <= set(bucket.stored_keys()[:at])


def test_a_large_file_that_follows_a_rename_is_modified_without_waiting(bucket):
    m = bucket.mount(*DEFERRED, "--write-timeout", "24h")
    bucket.rejections["A"] = BUSY
    save_by_rename(m.join("A"), b"checkpoint")
    save_in_place(m.join("table"), bytes(33 << 20))
    run_without_waiting(m, lambda: overwrite(m.join("table"), b"header"))
    release_and_unmount(bucket, m)
    assert bucket.contents()["table"][:7] == b"header\0"


def test_a_rewrite_during_the_upload_of_its_previous_save_follows_the_rename_in_between(bucket):
    m = bucket.mount(*DEFERRED, "--write-timeout", "24h")
    for rewrite in "wo":
        bucket.rejections |= {f"{rewrite}/progress": BUSY, f"{rewrite}/A": DENIED}
        run_steps(m, rewrite, "w")
    rejected, record = set(), bucket.proxy.filter
    bucket.proxy.filter = lambda request: rejected.add(request.key) or record(request)
    wait_for(lambda: rejected >= {"w/progress", "o/progress"})
    for rewrite in "wo":
        run_steps(m, rewrite, "A" + rewrite)
        del bucket.rejections[f"{rewrite}/progress"]
    wait_until_all_fail(m)
    release_and_unmount(bucket, m)
    assert uploads_of(bucket) == {"w": "1A2", "o": "1A2"}


def test_a_large_file_that_follows_no_rename_uploads_only_its_modified_parts(bucket):
    m = bucket.mount(*DEFERRED)
    with open(m.join("table"), "wb", buffering=0) as file:
        file.write(bytes(33 << 20))
        os.fsync(file.fileno())
        wait_for(lambda: not staged_files(m))
        bucket.requests.clear()
        for header in b"1", b"2":
            os.pwrite(file.fileno(), header, 0)
            os.fsync(file.fileno())
    release_and_unmount(bucket, m)
    assert len(bucket.keys_of("UploadPart")) == 2


def test_bytes_appended_during_an_upload_precede_the_next_rename_despite_rewrites(bucket):
    m = bucket.mount(*DEFERRED, "--write-timeout", "24h")
    by_length, seen, record = {"1": BUSY, "2": DENIED}, set(), bucket.proxy.filter

    def reject_by_length(request):
        length = request.headers["Content-Length"] if request.headers["Content-MD5"] != FALSE_MD5 else None
        seen.add(length)
        return by_length.get(length) or record(request)

    bucket.proxy.filter = reject_by_length
    run_steps(m, "run", "w")
    wait_for(lambda: "1" in seen)
    run_steps(m, "run", "aA")
    wait_for(lambda: not m.status()["stage"]["writing"])
    run_steps(m, "run", "w")
    del by_length["1"]
    wait_until_all_fail(m)
    by_length.clear()
    run_steps(m, "run", "w")
    release_and_unmount(bucket, m)
    assert uploads_of(bucket) == {"run": "12A4"}


def test_a_conflict_quarantines_only_the_newest_save(bucket):
    m = bucket.mount(*DEFERRED)
    bucket.rejections["run/A"] = DENIED
    run_steps(m, "run", "AwBwCw")
    wait_until_all_fail(m)
    time.sleep(2)  # the store's times have whole seconds, and only a later version is a conflict
    bucket.put("run/progress", b"other")
    bucket.rejections.clear()
    staged = staged_files(m)
    m.zc.ok("staged", "retry", m, staged["run/A"]["id"])
    wait_for(lambda: "exists" in staged_files(m)["run/progress"]["error"])
    wait_for(lambda: m.status()["stage"]["unsent"] == 1)
    m.zc.ok("staged", "retry", m, staged["run/progress"]["id"])
    assert bucket.contents()["run/progress"] == bytes(3)


@pytest.mark.parametrize("remedy", ["save", "drop"])
def test_a_rejected_earlier_save_is_retried_by_a_save_or_can_be_dropped(bucket, remedy):
    m = bucket.mount(*DEFERRED)
    bucket.rejections["run/progress"] = DENIED
    run_steps(m, "run", "w")
    first = staged_files(m)["run/progress"]["id"]
    run_steps(m, "run", "AwBw")
    wait_until_all_fail(m)
    bucket.rejections.clear()
    if remedy == "save":
        save_in_place(m.join("run/progress"), bytes(3))
    else:
        m.zc.ok("staged", "drop", m, first)
    wait_for(lambda: not staged_files(m))
    assert bucket.contents() == {"run/A": b"checkpoint", "run/B": b"checkpoint", "run/progress": bytes(3)}


@pytest.mark.parametrize("change", ["unlink", "rename", "replace"])
def test_no_earlier_save_returns_after_its_name_has_changed(bucket, change):
    m = bucket.mount(*DEFERRED)
    bucket.rejections["run/A"] = DENIED
    run_steps(m, "run", "AwBwCw")
    wait_until_all_fail(m)
    bucket.rejections.clear()
    expected = {f"run/{name}": b"checkpoint" for name in "ABC"}
    if change == "unlink":
        os.unlink(m.join("run/progress"))
    elif change == "rename":
        os.rename(m.join("run/progress"), m.join("run/final"))
        expected["run/final"] = bytes(3)
    else:
        save_by_rename(m.join("run/progress"), b"new")
        expected["run/progress"] = b"new"
    release_and_unmount(bucket, m)
    assert bucket.contents() == expected


def test_recovery_without_upload_marks_mistakes_no_earlier_save_for_a_conflict(zc, work):
    store = Path(work, "store")
    store.mkdir()
    m = zc.mount(f"file://{store}", "--writable", *DEFERRED, "--metadata-ttl", "1h")
    for step in "123":
        save_in_place(m.join(f"{step}/shard.tmp"), b"shard")
        os.listdir(m.join(step))
        (store / step).rmdir()
        (store / step).touch()  # makes the upload fail
        os.rename(m.join(f"{step}/shard.tmp"), m.join(f"{step}/shard"))
        save_in_place(m.join("latest"), step.encode())
    for step in "123":
        m.kill()
        (store / step).unlink()
        (store / step).mkdir()
        m = zc.mount(f"file://{store}", "--writable", *DEFERRED, point=m.path, cache=m.cache)
        wait_for(lambda: (store / "latest").exists() and (store / "latest").read_text() == step)  # noqa: B023
        wait_until_all_fail(m)
        assert (store / "latest").read_text() == step and m.read("latest") == b"3"
    assert not staged_files(m)
