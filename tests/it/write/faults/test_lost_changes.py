# SPDX-License-Identifier: Apache-2.0
# ruff: noqa: F811 (parameters name imported fixtures)
"""The record of lost changes, and the order of retries. test_fault_enumeration.py searches for further causes."""

import contextlib
import json
import os
import sqlite3
import subprocess
from pathlib import Path

import pytest
from servers.filterproxy import Rejection
from support.data import MIB
from support.losses import denying, give_up, lose_write, lost, upgrade_to
from support.recorded_bucket import BUSY, DEFERRED, DENIED, recorded_bucket, staged_files  # noqa: F401
from support.releases import PREVIOUS, release_binary
from support.zcache import HANG_S, wait_for

pytestmark = pytest.mark.nightly


@pytest.fixture
def server(stores):
    return stores.get("versitygw")


def sh(m, script, check=True):
    subprocess.run(["bash", "-ec" if check else "-c", script], cwd=m, check=check)


def test_a_write_to_a_range_that_a_busy_store_withholds_fails(bucket):
    bucket.put("labels", bytes(17 * MIB))
    m = bucket.mount("--prefetch", "off", "--read-timeout", "1s")
    with contextlib.suppress(OSError), open(m.join("labels"), "r+b", buffering=0) as file:
        bucket.proxy.filter = lambda request: BUSY if request.operation == "GetObject" else None
        writer = subprocess.run(["dd", "if=/dev/urandom", "count=1"], stdout=file, timeout=HANG_S, check=False)
    assert writer.returncode == 1 and lost(m) == ["labels"]
    give_up(m)


@pytest.mark.parametrize("end", ["umount", "upgrade", "removal"])
def test_a_lost_write_is_reported(zc, bucket, end):
    bucket.put("labels", b"old")
    m = zc.mount([f"/a=s3://{bucket.name}"], "--writable", "--prefetch", "off", server=bucket.proxy)
    lose_write(bucket, m, "a/labels")
    if end == "upgrade":
        upgrade_to(m, bucket, zc.binary)
    assert "writes to 1 file are lost" in zc.ok("status", m).stdout
    for words in [m], ["--cache-dir", m.cache]:
        listing = zc.fails("staged", "list", "--check", *words, words="labels", status=1)
        assert "has all files" not in listing.stdout
    if end == "removal":
        zc.fails("source", "remove", m, "/a", words="is removed, but writes to 1 file .* 'labels'", status=1)
    else:
        zc.fails("umount", m, words="is unmounted, but writes to 1 file .* 'labels'", status=1)
        m.ended()


def test_a_lost_change_fails_zcache_run(zc, bucket):
    bucket.put("train/a", b"sample")
    point, cache = zc.place()
    with denying(bucket, "DeleteObject"):
        zc.fails("run", "--writable", "--cache-dir", cache, f"s3://{bucket.name}", point, "--",
                 "mv", f"{point}/train/a", f"{point}/a", env=bucket.proxy.env(), words="'train/a'", status=74)


# A file's directory -> (a command in that directory, the path that is reported afterwards)
SEQUELS = {
    "deleted": ("rm f", None),
    "saved": ("echo new > f", None),
    "updated": ("echo new 1<> f", None),
    "replaced": ("echo new > f.tmp; mv f.tmp f", None),
    "replaced-in-store": ("echo new > g; mv g f", None),
    "renamed": ("mv f g", "renamed/g"),
    "opened": (": <> f", "opened/f"),
    "touched": ("touch f; chmod +x f", "touched/f"),
    "linked": ("ln f g", "linked/f"),
    "parent": ("mv ../parent ../moved", "moved/f"),
}


def test_only_a_save_or_a_deletion_ends_the_report_of_a_lost_write(bucket):
    for name in SEQUELS:
        bucket.put(f"{name}/f", name.encode())
    m = bucket.mount("--prefetch", "off")
    for name, (command, _) in SEQUELS.items():
        lose_write(bucket, m, f"{name}/f")
        sh(m.join(name), command)
    assert lost(m) == sorted(path for _, path in SEQUELS.values() if path)
    for path in lost(m):
        os.unlink(m.join(path))
    assert m.umount().returncode == 0


@pytest.mark.parametrize("script, old_names", [
    ("mv train/a val", ["train/a"]), ("mv train val", ["train/a", "train/sub/b", "val/.zcache-rename"]),
    ("echo new > train/a; mv train/a val", ["train/a"]),
    ("exec 3>> train/a; echo line >&3; mv train/a val", ["train/a"])], ids=["file", "tree", "saved", "open"])
def test_the_advised_deletion_of_old_names_ends_their_report(zc, bucket, script, old_names):
    for name in "train/a", "train/sub/b":
        bucket.put(name, b"old")
    m = bucket.mount("--metadata-ttl", "1h")
    with denying(bucket, "DeleteObject"):
        sh(m, script)
    assert "zcache refresh" in zc.ok("staged", "list", m).stderr
    zc.ok("refresh", m)
    assert lost(m, "undone_deletions") == old_names
    for name in old_names:
        os.unlink(m.join(name))
    assert m.umount().returncode == 0 and not set(old_names) & set(bucket.contents())


def test_the_advised_commands_give_up_lost_changes_without_a_request(zc, bucket):
    names = ["db", "it's $(here)\n    zcache staged drop", "other"]
    for name in *names, "sample":
        bucket.put(name, b"old")
    m = bucket.mount("--prefetch", "off", "--metadata-ttl", "1h")
    for name in names:
        lose_write(bucket, m, name)
    with denying(bucket, "DeleteObject"):
        sh(m, "mv sample moved")
    last = json.loads(zc.ok("staged", "list", "--json", m).stdout)["lost_writes"][-1]["id"]
    upgrade_to(m, bucket, zc.binary)
    before = bucket.contents()
    bucket.requests.clear()
    zc.ok("staged", "drop", m, last)
    zc.fails("staged", "drop", m, last, words="shows the IDs", status=1)
    assert lost(m) == names[:-1] and lost(m, "undone_deletions") == ["sample"]
    give_up(m)
    zc.ok("staged", "list", "--check", m)
    assert m.umount().returncode == 0 and bucket.contents() == before
    assert not bucket.keys_of("PutObject", "CopyObject", "DeleteObject")


def test_the_lost_changes_of_the_previous_release_can_be_given_up_after_an_upgrade(zc, bucket):
    for name in "labels", "sample":
        bucket.put(name, b"old")
    m = bucket.mount("--prefetch", "off")
    upgrade_to(m, bucket, release_binary(PREVIOUS))
    lose_write(bucket, m, "labels")
    with denying(bucket, "DeleteObject"):
        sh(m, "mv sample moved")
    upgrade_to(m, bucket, zc.binary)
    assert lost(m) == ["labels"] and lost(m, "undone_deletions") == ["sample"]
    give_up(m)
    assert m.umount().returncode == 0 and bucket.contents() == dict.fromkeys(["labels", "moved", "sample"], b"old")


@pytest.mark.parametrize("end", ["release", "upgrade"])
def test_the_previous_release_keeps_the_lost_changes_of_this_build(zc, bucket, end):
    for name in "labels", "sample":
        bucket.put(name, b"old")
    m = bucket.mount("--prefetch", "off")
    lose_write(bucket, m, "labels")
    with denying(bucket, "DeleteObject"):
        sh(m, "mv sample moved")
    upgrade_to(m, bucket, release_binary(PREVIOUS))
    if end == "upgrade":
        upgrade_to(m, bucket, zc.binary)
    assert lost(m) == ["labels"] and lost(m, "undone_deletions") == ["sample"]
    zc.fails("umount", m, words=["'labels'", "'sample'"], status=1)
    m.ended()


# The commands that follow a rename of f.tmp, whose object has stayed in the store
REUSES = ["echo new > f.tmp; mv f.tmp f", "echo new > f.tmp; rm f.tmp", "echo new > f.tmp; ln f.tmp g; rm f.tmp",
          "echo new > f.tmp; sync f.tmp; mv f.tmp f", "echo new > f.tmp; sync f.tmp; rm f.tmp",
          "echo new > f.tmp; ln -s f link; mv f.tmp link", "echo new > g.tmp; mv g.tmp f.tmp; mv f.tmp f",
          "exec 3> f.tmp; echo new >&3; mv f.tmp f", "ln f f.tmp || true", "ln -s f f.tmp; rm f.tmp",
          "mv f f.tmp; mv f.tmp f", "rm f; rmdir $PWD || true"]


@pytest.mark.parametrize("options", [[], ["--write-back"], DEFERRED], ids=["default", "write-back", "deferred"])
def test_a_lost_deletion_is_reported_exactly_while_the_store_has_its_object(zc, bucket, options):
    for number in range(len(REUSES)):
        bucket.put(f"{number}/f.tmp", b"old")
    m = bucket.mount("--metadata-ttl", "1h", *options)
    for number, script in enumerate(REUSES):
        with denying(bucket, "DeleteObject"):
            sh(m, f"cd {number}; ls; mv f.tmp f")
        sh(m, f"cd {number}; {script}")
    wait_for(lambda: not staged_files(m))
    stays = sorted(key for key, data in bucket.contents().items() if key.endswith("/f.tmp") and data == b"old")
    assert {"0/f.tmp", "1/f.tmp"} <= set(stays) and (options or "3/f.tmp" not in stays)
    assert lost(m, "undone_deletions") == stays
    zc.fails("umount", m, words=f"still has {len(stays)} files", status=1)
    m.ended()


def test_a_lost_write_does_not_replace_the_lost_deletion_of_its_path(zc, bucket):
    bucket.put("f", b"old")
    m = bucket.mount("--prefetch", "off")
    with denying(bucket, "DeleteObject", "GetObject"):
        sh(m, "mv f g")
    zc.ok("refresh", m)
    lose_write(bucket, m, "f")
    assert lost(m) == lost(m, "undone_deletions") == ["f"]
    os.unlink(m.join("f"))
    assert m.umount().returncode == 0


@pytest.mark.parametrize("script, status", [
    ("save new.tmp; mv new.tmp new", 0), ("save new.tmp; sync new.tmp; mv new.tmp new", 74),
    ("save old.tmp; mv old.tmp old", 74), ("exec 3> data; save /dev/fd/3; mv data new", 74)],
    ids=["trial", "synced", "replaced", "final name"])
def test_only_an_object_that_zcache_alone_has_created_fails_no_job(zc, bucket, script, status):
    bucket.put("old.tmp", b"old")
    point, cache = zc.place()
    job = f'cd {point}; save() {{ head -c {40 * MIB} /dev/zero >> "$1"; }}; {script}'
    with denying(bucket, "DeleteObject"):
        result = zc.run("run", "--writable", "--cache-dir", cache, f"s3://{bucket.name}", point, "--",
                        "bash", "-ec", job, env=bucket.proxy.env())
    assert result.returncode == status, result.stderr
    assert ("warning: the store keeps 1 temporary object" in result.stderr) == (status == 0)


@pytest.mark.parametrize("rows", [2000, 17000], ids=["not copied", "partly copied"])
def test_sqlite_rolls_back_in_a_full_cache(zc, bucket, rows):
    with contextlib.closing(sqlite3.connect(":memory:")) as database:
        database.execute(f"""create table t as with recursive n(i) as (select 1 union all select i + 1 from n
                             where i < {rows}) select 'old' as label, zeroblob(1000) from n""")
        old = database.serialize()
    bucket.put("db", old)
    m = bucket.mount(size="12MiB")
    with open(m.join("filler"), "wb", buffering=0) as filler:
        os.unlink(filler.name)
        filler.write(bytes((11 if rows == 2000 else 4) * MIB))
        update = subprocess.run(["sqlite3", m.join("db"), "update t set label = 'new' where rowid < 20"],
                                capture_output=True, text=True, check=False)
    assert "is full" in update.stderr and os.listdir(m) == ["db"] and bucket.contents() == {"db": old}
    os.unlink(m.join("db"))


@pytest.mark.parametrize("rejection", [DENIED, BUSY], ids=["rejection", "outage"])
@pytest.mark.parametrize("retry", ["mounted", "unmounted", "remounted", "upgraded"])
def test_no_retry_publishes_a_marker_before_its_data(zc, bucket, rejection, retry):
    """The index is opened before the checkpoint, but written after it."""
    names = ["run/step-2/model", "run/index", "run/latest", "_SUCCESS", "other/result"]
    for name in "run/step-2/config", "run/latest", "other/input":
        bucket.put(name, b"old")
    point, cache = zc.place()
    m = bucket.mount("--write-timeout", "1s", point=point, cache=cache)
    bucket.rejections = dict.fromkeys(names, rejection)
    sh(m, """exec 3> run/index; echo data > run/step-2/model; echo step-2 >&3; exec 3>&-
             echo step-2 > run/latest; : > _SUCCESS; echo 1 > other/result""", check=False)
    wait_for(lambda: not any(file["writing"] or file["uploading"] for file in staged_files(m).values()))
    if retry == "upgraded":
        upgrade_to(m, bucket, zc.binary)
    if retry in ("unmounted", "remounted"):
        zc.fails("umount", m, words="5 files", status=1)
        m.over = True
    bucket.rejections = {names[0]: DENIED}
    if retry == "remounted":
        m = bucket.mount(point=point, cache=cache)
    place = next(Path(cache).glob("*.staged")) if retry == "unmounted" else m
    zc.fails("staged", "retry", place, env=bucket.proxy.env(), words="latest.*: it must follow", status=1)
    assert bucket.stored_keys() == names[-1:]
    bucket.rejections.clear()
    zc.ok("staged", "retry", place, env=bucket.proxy.env())
    assert bucket.stored_keys()[1:] == names[:-1]


@pytest.mark.parametrize("options", [[], ["--write-back"]], ids=["default", "write-back"])
def test_a_rejected_probe_fails_one_unmount(zc, bucket, options):
    point, cache = zc.place()
    bucket.rejections["probe"] = DENIED
    statuses = []
    for number in range(3):
        m = bucket.mount(*options, point=point, cache=cache)
        sh(m, f"echo 1 > result-{number}" if number else ": > probe")
        statuses.append(zc.run("umount", m).returncode)
        m.over = True
    assert statuses == [1, 0, 0] and sorted(bucket.contents()) == ["result-1", "result-2"]


def test_a_deletion_retries_the_failed_saves_that_its_obstacle_follows(bucket):
    for name in "a", "b":
        bucket.put(name, b"old")
    m = bucket.mount()
    bucket.rejections = dict.fromkeys("ab", DENIED)
    sh(m, "echo new > a; echo new > b")
    bucket.rejections.clear()
    os.unlink(m.join("a"))
    assert bucket.contents() == {"b": b"new\n"}


@pytest.mark.parametrize("name, reported", [("last.tmp", []), ("tmp_x_a8Fk2q", []), ("new", ["new"])])
def test_a_refused_first_write_is_reported_only_under_a_final_name(zc, bucket, name, reported):
    bucket.put("last", b"intact")
    m = bucket.mount(size="12MiB")
    with open(m.join("filler"), "wb", buffering=0) as filler:
        os.unlink(filler.name)
        fd = os.open(m.join(name), os.O_WRONLY | os.O_CREAT)
        filler.write(bytes(11 * MIB))
        with pytest.raises(OSError):
            for _ in range(MIB // 4096 + 1):
                filler.write(bytes(4096))
        for call in lambda: os.write(fd, b"n" * MIB), lambda: os.close(fd):
            with pytest.raises(OSError):
                call()
        sh(m, f"! mv {name} last")
        filler.truncate(0)
    assert lost(m) == reported
    give_up(m)
    assert m.umount().returncode == 0 and bucket.contents() == {"last": b"intact"}


@pytest.mark.parametrize("command", ["! mv run done", "chmod +x run/latest run/_SUCCESS", "touch -h run/_SUCCESS"])
def test_no_change_of_names_or_attributes_publishes_a_marker_before_its_data(bucket, command):
    names = ["run/shard", "run/latest", "run/_SUCCESS"]
    bucket.put("run/config", b"old")
    m = bucket.mount()
    bucket.rejections = dict.fromkeys(names, DENIED)
    sh(m, "echo data > run/shard; echo shard > run/latest; : > run/_SUCCESS", check=False)
    wait_for(lambda: not any(file["writing"] or file["uploading"] for file in staged_files(m).values()))
    bucket.rejections = {names[0]: DENIED}
    sh(m, command)
    assert bucket.stored_keys() == []
    bucket.rejections.clear()
    sh(m, "mv run done")
    assert bucket.stored_keys()[:3] == names and bucket.contents()["done/latest"] == b"shard\n"


@pytest.mark.parametrize("remount", ["never", "after both", "after each"])
def test_a_rejected_save_stops_no_automatic_retry_deletion_or_rename_elsewhere(zc, bucket, remount):
    def mount(**place):
        return zc.mount(f"s3://{bucket.name}", "--writable", "--write-timeout", "2s", server=bucket.proxy, **place)

    def mount_again(old):
        zc.fails("umount", old, words="does not have", status=1)
        old.over = True
        return mount(cache=cache, point=point)

    def refuse(request):
        if request.operation == "PutObject":
            return DENIED if request.key.startswith("data/") else BUSY if outage else None
        return None

    for name in "data/train", "run/step-0":
        bucket.put(name, b"old")
    point, cache = zc.place()
    m, outage, bucket.proxy.filter = mount(cache=cache, point=point), True, refuse
    for name in "data/index", "metrics":
        with pytest.raises(OSError):
            Path(m.join(name)).write_bytes(b"new")
        if remount == "after each" or (remount, name) == ("after both", "metrics"):
            m = mount_again(m)
    outage = False
    wait_for(lambda: "metrics" in bucket.contents())
    sh(m, "rm run/step-0; echo weights > final.tmp; mv final.tmp final")
    stored = {name for name in bucket.contents() if not name.endswith("/")}
    assert stored == {"data/train", "final", "metrics"}
    bucket.proxy.filter = bucket.filter
    zc.ok("staged", "retry", m)
    assert {"data/index", "metrics"} <= set(bucket.contents())


@pytest.mark.parametrize("refusal, retry", [
    *((DENIED, retry) for retry in ["rename", "command", "unmount", "upgrade", "remount", "command in the next mount"]),
    (Rejection(403, "QuotaExceeded"), "command")], ids=lambda value: value if isinstance(value, str) else value.code)
def test_a_refusal_that_its_writer_has_seen_holds_back_no_save_that_an_outage_has_failed(zc, bucket, refusal, retry):
    def mount():
        return bucket.mount("--write-timeout", "1s", point=point, cache=cache)

    def unmount():
        zc.fails("umount", m, words="does not have", status=1)
        m.over = True

    bucket.put("data/train", b"old")
    point, cache = zc.place()
    m = mount()
    for name, rejection in ("data/index", refusal), ("model", BUSY):
        bucket.rejections[name] = rejection
        with pytest.raises(OSError):
            Path(m.join(name)).write_bytes(b"new")
    if retry in ("remount", "command in the next mount"):
        bucket.rejections["data/index"] = BUSY
        unmount()
        bucket.rejections["data/index"] = refusal
        m = mount()
    if retry == "upgrade":
        upgrade_to(m, bucket, zc.binary)
    if retry in ("rename", "command in the next mount"):
        zc.fails("staged", "retry", m, status=1)
        sh(m, "echo model > latest.tmp; ! mv latest.tmp latest")
    del bucket.rejections["model"]
    if retry == "rename":
        sh(m, "mv latest.tmp latest")
    elif retry.startswith("command"):
        zc.fails("staged", "retry", m, words="data/index", status=1)
    if retry in ("unmount", "upgrade", "remount"):
        unmount()
    assert bucket.stored_keys()[0] == "model" and "data/index" not in bucket.contents()
    bucket.rejections.clear()
    if m.over:
        m = mount()
    zc.ok("staged", "retry", m)


@pytest.mark.parametrize("seen", [False, True])
def test_a_retry_follows_an_unseen_refusal_and_a_refused_retry_any(zc, bucket, seen):
    """A shell ignores the error of its close. Behind a seen refusal, the file stops no deletion or rename elsewhere."""
    for name in "data/train", "run/step-0":
        bucket.put(name, b"old")
    m = bucket.mount("--write-timeout", "1s")
    bucket.rejections = {"data/index": DENIED, "latest": DENIED if seen else BUSY}
    if seen:
        with pytest.raises(PermissionError):
            Path(m.join("data/index")).write_bytes(b"new")
    else:
        sh(m, "echo new > data/index")
    sh(m, "echo new > latest")
    wait_for(lambda: not any(file["writing"] or file["uploading"] for file in staged_files(m).values()))
    del bucket.rejections["latest"]
    zc.fails("staged", "retry", m, words="latest: it must follow data/index", status=1)
    if seen:
        sh(m, "rm run/step-0; echo weights > final.tmp; mv final.tmp final")
    assert "latest" not in bucket.contents()
    bucket.rejections.clear()
    zc.ok("staged", "retry", m)
