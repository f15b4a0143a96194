# SPDX-License-Identifier: Apache-2.0
# ruff: noqa: F811 (parameters name imported fixtures)
"""Which changes wait for another job's unsent save: the table of docs/reference/writing.md, and full stores."""

import contextlib
import errno
import os
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from botocore.httpsession import URLLib3Session
from servers import s3
from servers.filterproxy import Rejection
from servers.foreign import Foreign
from support.fragments import wait_for_running_uploads
from support.idle_clock import IdleClock, no_timer_of
from support.loopback import Nodes
from support.outage import outage  # noqa: F401
from support.recorded_bucket import (
    BUSY,
    DEFERRED,
    DENIED,
    recorded_bucket,  # noqa: F401
    save_by_rename,
    save_in_place,
    staged_files,
)
from support.releases import PREVIOUS, release_binary
from support.upgrade import upgrade
from support.zcache import wait_for

FULL = Rejection(400, "XMinioAdminBucketQuotaExceeded")
DEFAULT_TTL_S = 60


def error_of(call, *arguments):
    try:
        call(*arguments)
    except OSError as error:
        return error.errno
    return 0


def held_back(m, paths, error=errno.EIO):
    """Unlinks the files, and returns those for which that fails."""
    errors = {path: error_of(os.unlink, m.join(path)) for path in paths}
    assert set(errors.values()) <= {0, error}
    return [path for path in paths if errors[path]]


def shell(m, script):
    subprocess.run(["bash", "-c", script], cwd=m.path, capture_output=True, check=False)
    wait_for(lambda: not m.status()["stage"]["writing"])


@contextlib.contextmanager
def rejecting(bucket, m, key, rejection=DENIED):
    bucket.rejections[key] = rejection
    try:
        yield
    finally:
        del bucket.rejections[key]
    wait_for_running_uploads(m)


def mount_in_cluster(zc, bucket):
    """A cluster's node defers no deletion, so an unlink that follows a rejected save fails."""
    return bucket.mount("--write-back", "--bind", Nodes(zc).address(1))


# ------------------------------------------------------------------ the table

# The names from which a save in a/b is in each scope, from the narrowest to the widest. Each call has its own number.
SCOPES = {"series": "a/b/step-{}.pt", "directory": "a/b/other-{}", "tree": "a/above-{}", "source": "c/outside-{}"}
# state -> (the script, its file, the scopes of an unlink, of that of a newer file and of a journal, and of a link)
STATES = {
    "rejected": ("ls > {}", "step-9.pt", ["directory", "series", "series", None]),
    "temporary": ("ls > {}", "step-9.pt.tmp", ["directory", "directory", "directory", None]),
    "unreported": ("echo new > {}", "step-9.pt", ["source", "tree", "series", "tree"]),
    "confirmed": ("ls > {}", "step-9.pt", ["source", "tree", "directory", "tree"]),
}


@pytest.mark.sanitized
@pytest.mark.usefixtures("idle_clock")
@pytest.mark.parametrize("upgrades", [False, True], ids=["", "upgrade"])
@pytest.mark.parametrize("state", STATES)
def test_a_refused_save_fails_only_the_changes_in_its_scope(zc, bucket, state, upgrades):
    script, name, scopes = STATES[state]
    old, newer, links = ([path.format(number) for path in SCOPES.values()] for number in range(3))
    journals = [path.format(9) + "-journal" for path in SCOPES.values()]
    for key in old + journals:
        bucket.put(key, key.encode())
    m = mount_in_cluster(zc, bucket) if state == "confirmed" else bucket.mount()
    with rejecting(bucket, m, f"a/b/{name}"):
        shell(m, script.format(f"a/b/{name}"))
        for path in newer:
            save_in_place(m.join(path), path.encode())
        wait_for(lambda: list(staged_files(m)) == [f"a/b/{name}"])
        if upgrades:
            upgrade(m, env=bucket.proxy.env())
        found = [held_back(m, paths) for paths in (old, newer, journals)]
        found.append([path for path in links if error_of(os.symlink, "target", m.join(path))])
    counts = [[None, *SCOPES].index(scope) for scope in scopes]
    assert found == [paths[:count] for paths, count in zip([old, newer, journals, links], counts, strict=True)]
    assert m.umount().returncode == 0 and bucket.contents()[f"a/b/{name}"]


def test_a_waiting_close_delays_only_deletions_in_its_series(outage):
    others = ["run/config", "run/db-journal", "run/old/step-1.pt", "step-1.pt"]
    outage.start({key: key.encode() for key in ["run/step-1.pt", *others]})
    saver = outage.job("run", "fd = written('step-2.pt')", "os.close(fd)")
    neighbour = outage.job("", "", f"list(map(os.unlink, {others}))")
    pruner = outage.job("run", "", "os.unlink('step-1.pt')")
    outage.proxy.fault("held", match=f"PUT /{outage.bucket}/run/step-2.pt")
    outage.call(saver)
    outage.call(neighbour)
    assert outage.survivors({"neighbour": neighbour}) == []
    outage.call(pruner)
    assert outage.survivors({"pruner": pruner}, 1) == ["pruner"] and outage.stored("run/step-1.pt")
    outage.proxy.clear()
    assert [job.wait(120) for job in (saver, neighbour, pruner)] == [0, 0, 0]


@pytest.mark.parametrize("rejection", [DENIED, Rejection(400, "UnheardOf")], ids=lambda rejection: rejection.code)
def test_an_unreported_rejection_holds_back_other_directories_for_a_minute(zc, bucket, rejection):
    files, clock = ["in/rows", "out/old"], IdleClock()
    for key in files:
        bucket.put(key, key.encode())
    m = bucket.mount(env=clock.environment(zc.binary))
    with rejecting(bucket, m, "out/rows", rejection):
        with clock:
            shell(m, "echo new > out/rows")
        for expected in files, ["out/old"]:  # the first round's retries must not restart the minute
            clock.skip(31)
            with clock:
                assert held_back(m, files) == expected
        assert list(staged_files(m)) == ["out/rows"]


@pytest.mark.usefixtures("idle_clock")
def test_the_input_stays_if_a_parent_ignores_the_rejection_of_its_childs_output(bucket):
    for key in "in/rows", "out/old":
        bucket.put(key, key.encode())
    m = bucket.mount()
    with rejecting(bucket, m, "out/rows"):
        script = "import subprocess; subprocess.run(['sort', 'in/rows'], stdout=open('out/rows', 'w'), check=True)"
        shell(m, f'python3 -c "{script}"')
        assert held_back(m, ["in/rows"]) == ["in/rows"]


@pytest.mark.parametrize("change", ["unlink", "link"])
def test_a_change_within_the_minute_fails_although_the_retry_outlasts_it(zc, bucket, change):
    clock = IdleClock()
    bucket.put("in/rows", b"only copy")
    bucket.put("out/old", b"old")
    m = bucket.mount(env=clock.environment(zc.binary))

    def reject_a_minute_later(request):
        if (request.command, request.key) == ("PUT", "out/rows"):
            bucket.proxy.filter = bucket.filter
            paused.close()
            clock.skip(61)
        return bucket.filter(request)

    calls = {"unlink": (os.unlink, m.join("in/rows")), "link": (os.symlink, "out", m.join("latest"))}
    with rejecting(bucket, m, "out/rows"), contextlib.ExitStack() as paused:
        paused.enter_context(clock)
        shell(m, "echo new > out/rows")
        bucket.proxy.filter = reject_a_minute_later
        assert error_of(*calls[change]) == errno.EIO
        assert set(bucket.contents()) == {"in/rows", "out/old"}


def test_a_rejection_under_the_previous_release_holds_back_only_its_directory(zc, bucket, monkeypatch):
    files = ["run/old", "datasets/train"]
    for key in files:
        bucket.put(key, key.encode())
    with monkeypatch.context() as patch:
        patch.setattr(zc, "binary", release_binary(PREVIOUS))
        m = bucket.mount()
    with rejecting(bucket, m, "datasets/index"):
        assert error_of(save_in_place, m.join("datasets/index"), b"new") == errno.EACCES
        upgrade(m, env=bucket.proxy.env())
        assert held_back(m, files) == ["datasets/train"]


# Scripts after which job/d/f must not count as newer than the save of team/model.
NOT_NEWER = {
    "created-before": "echo 1 > job/d/f; echo new > team/model",
    "rewritten": "echo 1 > job/d/f; echo new > team/model; echo 2 > job/d/f",
    "replaced": "echo new > team/model; echo 1 > job/d/f; mv job/old/f job/d/f",
    "directory-replaced": "echo new > team/model; echo 1 > job/d/f; mv job/d job/e; mv job/old job/d",
    "saved-again": "echo new > team/model; echo 1 > job/d/f; echo more >> team/model",
    "synced-again": "echo new > team/model; echo 1 > job/d/f; sync team/model",
    "forgotten": "echo new > team/model; echo 1 > job/d/f; "
                 "perl -e 'for (1..1024) { open F, q(>job/x.tmp); unlink q(job/x.tmp); close F }'",
}


@pytest.mark.parametrize("script", NOT_NEWER)
def test_a_file_that_may_be_older_than_a_save_is_not_deleted_before_it(zc, bucket, script):
    for key in "team/config", "job/d/config", "job/old/f":
        bucket.put(key, key.encode())
    m = mount_in_cluster(zc, bucket)
    with rejecting(bucket, m, "team/model"):
        shell(m, NOT_NEWER[script])
        wait_for(lambda: list(staged_files(m)) == ["team/model"])
        assert held_back(m, ["job/d/f"]) == ["job/d/f"]


@pytest.mark.sanitized
@pytest.mark.parametrize("first_save", ["before", "after"])
def test_rewrites_do_not_wait_for_a_deferred_rename_but_their_upload_does(bucket, first_save):
    m = bucket.mount(*DEFERRED, "--write-timeout", "24h")
    with rejecting(bucket, m, "model", BUSY):
        save_in_place(m.join("model.tmp"), b"model")
        if first_save == "before":
            save_in_place(m.join("progress.json"), b"0")
        os.rename(m.join("model.tmp"), m.join("model"))
        for step in 1, 2, 3:
            wait_for(lambda: not m.status()["stage"]["writing"])
            subprocess.run(["sh", "-c", f"printf {step} > progress.json"], cwd=m.path, check=True, timeout=120)
        if first_save == "before":
            wait_for(bucket.contents)
        assert bucket.contents() == ({"progress.json": b"0"} if first_save == "before" else {})
    assert m.umount().returncode == 0
    assert bucket.stored_keys()[-2:] == ["model", "progress.json"] and bucket.contents()["progress.json"] == b"3"


# ------------------------------------------------------------------ full stores

# store -> (status, code, message, the error of close)
FULL_STORES = {
    "ceph": (403, "QuotaExceeded", "", errno.EDQUOT),
    "minio": (*FULL, "Bucket quota exceeded", errno.EDQUOT),
    "minio-disk": (507, "XMinioStorageFull", "", errno.ENOSPC),
    "garage-bytes": (403, "AccessDenied", "Forbidden: Bucket size quota is reached, maximum total", errno.EDQUOT),
    "garage-objects": (403, "AccessDenied", "Forbidden: Object quota is reached, maximum objects", errno.EDQUOT),
    "rustfs": (400, "InvalidRequest", "Bucket quota exceeded. Current usage: 2 bytes", errno.EDQUOT),
    "b2": (403, "AccessDenied", "Cannot upload files, storage cap exceeded.", errno.EDQUOT),
    "unlisted": (409, "TenantQuotaExceeded", "", errno.EDQUOT),
}


def remove_from_terminal(path):
    """An interactive shell gives each command its own process group."""
    subprocess.run(["rm", path], check=True, start_new_session=True)


@pytest.mark.usefixtures("idle_clock")
def test_another_jobs_deletion_in_a_full_store_succeeds_and_retries_the_refused_save(bucket):
    for store in FULL_STORES:
        for key in f"{store}/step-1.pt", f"scratch/{store}":
            bucket.put(key, key.encode())
    m = bucket.mount()
    for store, (status, code, message, error) in FULL_STORES.items():
        body = f"<Error><Code>{code}</Code><Message>{message}</Message></Error>".encode()
        key = f"{store}/step-2.pt"
        with rejecting(bucket, m, key, Foreign(status, "", (("Content-Type", "application/xml"),), body)):
            assert error_of(save_in_place, m.join(key), b"new") == error, store
            assert error_of(os.unlink, m.join(store, "step-1.pt")) == errno.EDQUOT, store
            remove_from_terminal(m.join(store, "step-1.pt"))
        with no_timer_of(20):
            remove_from_terminal(m.join("scratch", store))
            wait_for(lambda: not staged_files(m))
    assert bucket.contents() == {f"{store}/step-2.pt": b"new" for store in FULL_STORES}


CHECKPOINTS = ["files/step-1.pt", "directories/step-1/model.pt", "renamed/step-1/model.pt"]


@pytest.mark.parametrize("daemon", ["upgraded", "pidns", "write-back"])
def test_a_job_whose_save_has_found_the_store_full_keeps_its_stored_checkpoints(zc, bucket, daemon):
    for key in *CHECKPOINTS, "scratch/own", "scratch/other":
        bucket.put(key, key.encode())
    zc.pid_namespace = daemon == "pidns"
    m = Nodes(zc).start(1, f"s3://{bucket.name}", "--writable", *["--write-back"] * (daemon == "write-back"),
                        server=bucket.proxy)
    saves = ["files/step-2.pt", "directories/step-2/model.pt", "renamed/step-2/model.pt"]
    bucket.rejections |= dict.fromkeys([*saves, saves[2] + ".tmp"], FULL)
    for key, save in zip(saves, (save_in_place, save_in_place, save_by_rename), strict=True):
        error_of(save, m.join(key), b"new")
    if daemon == "upgraded":
        upgrade(m)
    # A daemon that sees no process goes by the names.
    held = held_back(m, [*CHECKPOINTS, "scratch/own"], errno.EDQUOT)
    assert held == CHECKPOINTS + ["scratch/own"] * (daemon != "pidns")
    remove_from_terminal(m.join("scratch/other"))
    for key in staged_files(m):
        os.unlink(m.join(key))
    assert not held_back(m, CHECKPOINTS)


@pytest.mark.parametrize("options", [[], ["--write-back"]], ids=["default", "write-back"])
def test_a_job_whose_save_has_found_the_store_full_removes_its_journals_and_locks(zc, bucket, options):
    removable = ["study.db-journal", "save.lock"]
    for key in *removable, "step-1.pt":
        bucket.put(key, key.encode())
    m = bucket.mount(*options, "--bind", Nodes(zc).address(1))
    with rejecting(bucket, m, "step-2.pt", FULL):
        error_of(save_in_place, m.join("step-2.pt"), b"new")
        with open(m.join("newer"), "wb") as file:
            os.fsync(file.fileno())
        wait_for(lambda: "newer" in bucket.stored_keys())
        assert held_back(m, [*removable, "newer", "step-1.pt"], errno.EDQUOT) == ["step-1.pt"]


# script -> the files that it holds back without --write-back. The store has `old`, but not `new`.
SIZES = {"old": 1000, "small": 1, "large": 500, "input": 10_000}
WRITES = {
    "date >> new": ["small"],
    "date >> old": ["small"],
    "cat large >> old": ["small", "large"],
    "echo start >> old; echo end >> old": ["small"],
    "dash -c 'date >> new; :'": ["small"],
    "dash -c 'tail -c +9 input >> old && :'": ["small", "large", "input"],
    "perl -e 'open O, q(>>old); open I, q(input); print O <I>; close O'": ["small", "large", "input"],
    "date > new": ["small", "large", "input"],
    "date > old; date >> old": ["small", "large", "input"],
    "date | gzip >> old": ["small", "large", "input"],
    "date | gzip >> old; date >> old": ["small", "large", "input"],
    "date >> old; date | dd of=old conv=notrunc": ["small", "large", "input"],
}


@pytest.mark.parametrize("mode", ["default", "write-back", pytest.param("upgraded", marks=pytest.mark.nightly)])
def test_a_job_that_has_only_appended_text_can_delete_in_a_full_store(bucket, mode):
    for number in range(len(WRITES)):
        for name, size in SIZES.items():
            bucket.put(f"{number}/{name}", b"x" * size)
    m = bucket.mount(*["--write-back"] * (mode == "write-back"))
    for number, (script, held) in enumerate(WRITES.items()):
        output = f"{number}/{'new' if 'new' in script else 'old'}"
        files = [f"{number}/{name}" for name in ("small", "large", "input")]
        with rejecting(bucket, m, output, FULL):
            shell(m, f"cd {number}; {script}")
            wait_for(lambda output=output: staged_files(m)[output].get("error"))
            if mode == "upgraded":
                upgrade(m, env=bucket.proxy.env())
            expected = files if mode == "write-back" else [f"{number}/{name}" for name in held]
            assert held_back(m, files, errno.EDQUOT) == expected, script
            assert set(files) - set(bucket.keys_of("DeleteObject")) == set(expected), script
            os.unlink(m.join(output))


def test_an_append_under_a_temporary_name_holds_back_deletions_because_its_close_has_succeeded(bucket):
    bucket.put("input", bytes(1000))
    m = bucket.mount()
    with rejecting(bucket, m, "all.part", FULL):
        shell(m, "date >> all.part")
        assert held_back(m, ["input"], errno.EDQUOT) == ["input"]


def test_a_deferred_deletion_that_a_full_store_holds_back_shows_its_file_again(bucket):
    files = ["scratch/a", "scratch/b", "single/a"]
    for key in files:
        bucket.put(key, b"old")
    m = bucket.mount("--write-back", "--metadata-ttl", "indefinite")
    with rejecting(bucket, m, "out/new", BUSY):
        save_in_place(m.join("out/new"), b"new")
        assert not held_back(m, files)
        assert not any(os.path.exists(m.join(key)) for key in files) and not os.listdir(m.join("scratch"))
        bucket.rejections["out/new"] = FULL
        wait_for(lambda: all(os.path.exists(m.join(key)) for key in files))
        assert sorted(os.listdir(m.join("scratch"))) == ["a", "b"] and sorted(bucket.contents()) == files
    m.zc.fails("umount", m, words=files, status=1)
    m.ended()


@contextlib.contextmanager
def listing_in_flight(bucket, m, directory, clock=None):
    """Lists the directory again, and withholds the store's response until the block ends. With the mount's clock, the
    old listing expires. Otherwise it is refreshed, after which the end of a staged file invalidates the response."""
    listed, released = threading.Event(), threading.Event()

    def hold_listing(request, _):
        if request.query.get("prefix") == f"{directory}/" and request.query.get("max-keys") != "1":
            listed.set()
            released.wait()

    def list_again():
        if clock:
            clock.skip(DEFAULT_TTL_S + 1)
        else:
            m.zc.ok("refresh", m.join(directory))
        os.listdir(m.join(directory))

    bucket.proxy.on_response = hold_listing
    with ThreadPoolExecutor(1) as pool:
        try:
            listing = pool.submit(list_again)
            wait_for(listed.is_set)
            bucket.proxy.on_response = bucket.record_response
            yield
        finally:
            released.set()
        listing.result()


@pytest.mark.nightly
def test_a_listing_in_flight_does_not_keep_the_file_of_a_failed_deletion_hidden(zc, bucket):
    bucket.put("scratch/a", b"old")
    bucket.put("scratch/b", b"old")
    m = bucket.mount("--write-back", "--metadata-ttl", "indefinite")
    with rejecting(bucket, m, "out/new", BUSY):
        save_in_place(m.join("out/new"), b"new")
        assert not held_back(m, ["scratch/a"])
        with listing_in_flight(bucket, m, "scratch"):
            bucket.rejections["out/new"] = FULL
            wait_for(lambda: "stays in the store" in zc.log_tail())
        assert sorted(os.listdir(m.join("scratch"))) == ["a", "b"]
    zc.fails("umount", m, words="scratch/a", status=1)
    m.ended()


@pytest.mark.nightly
@pytest.mark.parametrize("name, mode, error", [("new", "xb", errno.EEXIST), ("old", "ab", errno.ESTALE)],
                         ids=["create", "append"])
def test_a_listing_in_flight_does_not_hide_the_file_that_wins_a_conflict(zc, bucket, name, mode, error):
    key, sent, clock = f"run/{name}", threading.Event(), IdleClock()

    def write():
        with open(m.join(key), mode) as file:
            file.write(b"mine")

    def note_upload(request):
        if request.command == "PUT" and request.key == key:
            sent.set()
        return bucket.filter(request)

    bucket.put("run/old", b"old")
    m = bucket.mount(env=clock.environment(zc.binary))
    os.listdir(m.join("run"))
    bucket.proxy.filter, bucket.rejections[key] = note_upload, BUSY
    with ThreadPoolExecutor(1) as pool:
        loser = pool.submit(error_of, write)
        wait_for(sent.is_set)
        with listing_in_flight(bucket, m, "run", clock):
            bucket.put(key, b"theirs")
            del bucket.rejections[key]
            assert loser.result() == error
    assert name in os.listdir(m.join("run")) and m.read(key) == b"theirs"
    for file in staged_files(m).values():
        zc.ok("staged", "drop", m, file["id"])


@pytest.mark.nightly
def test_a_listing_in_flight_does_not_hide_the_file_that_a_killed_writer_was_replacing(zc, bucket):
    clock = IdleClock()
    bucket.put("run/last.pt", b"old")
    m = bucket.mount(env=clock.environment(zc.binary))
    os.listdir(m.join("run"))
    script = "import sys; f = open(sys.argv[1], 'wb', 0); f.write(bytes(100)); print(flush=True); sys.stdin.read()"
    with subprocess.Popen([sys.executable, "-c", script, m.join("run/last.pt")], stdin=subprocess.PIPE,
                          stdout=subprocess.PIPE) as writer:
        assert writer.stdout.readline()
        with listing_in_flight(bucket, m, "run", clock):
            writer.kill()
            wait_for(lambda: m.status()["stage"]["quarantined"])
    assert os.listdir(m.join("run")) == ["last.pt"] and m.read("run/last.pt") == b"old"
    for file in staged_files(m).values():
        zc.ok("staged", "drop", m, file["id"])


@pytest.mark.nightly
def test_a_held_unlink_fails_although_the_retry_outlasts_the_grace_period(bucket, idle_clock):
    bucket.put("scratch/old", b"old")
    m = bucket.mount("--write-back")
    with rejecting(bucket, m, "out/new", FULL), ThreadPoolExecutor(1) as pool:
        save_in_place(m.join("out/new"), b"new")
        wait_for(lambda: m.status()["stage"]["failed"])
        bucket.rejections["out/new"] = BUSY
        idle_clock.wait(1)  # a more recent refusal would need no retry
        unlink = pool.submit(error_of, os.unlink, m.join("scratch/old"))
        wait_for(lambda: staged_files(m)["out/new"]["uploading"])
        idle_clock.wait(2)
        bucket.rejections["out/new"] = FULL
        assert unlink.result() == errno.EDQUOT and os.path.exists(m.join("scratch/old"))


@pytest.mark.usefixtures("idle_clock")
def test_held_deletions_share_the_retries_of_a_background_save(bucket):
    files = [f"step-1/{number}" for number in range(20)]
    for key in files:
        bucket.put(key, b"old")
    m = bucket.mount("--write-back")
    os.listdir(m.join("step-1"))
    with rejecting(bucket, m, "step-2", FULL):
        save_in_place(m.join("step-2"), b"new")
        wait_for(lambda: m.status()["stage"]["failed"])
        assert held_back(m, files, errno.EDQUOT) == files
        assert bucket.keys_of("PutObject").count("step-2") < len(files) / 2


def test_a_save_is_retried_once_the_quota_is_raised_even_after_an_upgrade(zc, bucket):
    clock = IdleClock()
    env = bucket.proxy.env() | clock.environment(zc.binary)
    m = bucket.mount("--write-back", env=env)
    with rejecting(bucket, m, "model", FULL):
        save_in_place(m.join("model"), b"new")
        wait_for(lambda: m.status()["stage"]["failed"])
        upgrade(m, env=env)
    clock.skip(600)
    wait_for(lambda: bucket.contents() == {"model": b"new"})


@pytest.mark.full
def test_a_minio_bucket_with_a_hard_quota_can_be_cleaned(zc, stores, new_bucket):
    server = stores.get("minio")
    name = new_bucket(server, {"step-1.pt": b"1", "step-2.pt": b"2"})

    def set_quota(size):
        url = f"http://127.0.0.1:{server.port}/minio/admin/v3/set-bucket-quota?bucket={name}"
        request = AWSRequest("PUT", url, data=b'{"quota": %d, "quotatype": "hard"}' % size)
        S3SigV4Auth(Credentials(s3.ACCESS_KEY, s3.SECRET_KEY), "s3", s3.REGION).add_auth(request)
        assert URLLib3Session().send(request.prepare()).status_code == 200

    m = zc.mount(f"s3://{name}", "--writable", server=server)
    set_quota(1000)
    assert error_of(save_in_place, m.join("step-3.pt"), bytes(2000)) == errno.EDQUOT
    remove_from_terminal(m.join("step-1.pt"))
    set_quota(10_000)
    Path(m, "step-2.pt").unlink()
    wait_for(lambda: not staged_files(m))
    assert [entry["Key"] for entry in server.client().list_objects_v2(Bucket=name)["Contents"]] == ["step-3.pt"]
