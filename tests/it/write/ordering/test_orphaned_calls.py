# SPDX-License-Identifier: Apache-2.0
# ruff: noqa: F811 (parameters name imported fixtures)
"""Calls that continue after their caller is gone: they keep their order, and spare the work of a successor."""

import contextlib
import errno
import os
import signal
import threading
import time
from http.server import ThreadingHTTPServer
from pathlib import Path

import pytest
from servers import knox
from support.fragments import drop_fragments, wait_for_running_uploads
from support.outage import CALLS, NEW, OLD, outage  # noqa: F401
from support.recorded_bucket import DEFERRED, DENIED, recorded_bucket  # noqa: F401
from support.sources import HdfsStore

pytestmark = pytest.mark.sanitized
NEXT, OTHER = b"next\0", b"other\0"
BEFORE = {"f": OLD, "g": OTHER, "d/g": OTHER}
CLOCK_SLACK_S = 3  # S3's times have whole seconds
RENAME = "os.rename('g', 'f')"
# name -> (setup, the call, its changes, what a successor writes meanwhile)
LATE_CALLS = {
    "close": (*CALLS["close"], {"f": NEXT}),
    "close-new": ("fd = written('n')", "os.close(fd)", {"n": NEW}, {"n": NEXT}),
    "close-multipart": ("fd = written('f', NEW * (17 * MIB // 4))", "os.close(fd)", {"f": NEW * (17 << 18)},
                        {"f": NEXT}),
    "fsync": (*CALLS["fsync"], {"f": NEXT}),
    "failed-exit": ("written('f', b'text')", "os._exit(1)", {"f": b"text"}, {"f": NEXT}),
    "truncate": ("", "os.truncate('f', 0)", {"f": b""}, {"f": NEXT}),
    "rename-save": (*CALLS["rename-save"], {"f": NEXT}),
    "rename-open": ("written('n')", "os.rename('n', 'f')", {"f": NEW}, {"f": NEXT}),
    "rename-onto-rewritten": ("", RENAME, {"g": None, "f": OTHER}, {"f": NEXT}),
    "rename-rewritten": ("", RENAME, {"g": None, "f": OTHER}, {"g": NEXT}),
    "rename-directory": ("", "os.rename('d', 'e')", {"d/g": None, "e/g": OTHER}, {"d/half": NEXT}),
    "unlink": (*CALLS["unlink"], {"f": NEXT}),
    "unlink-equal-bytes": (*CALLS["unlink"], {"f": OLD}),
}


def late_rows(omitted=()):
    return {f"{rival}/{name}": row for rival in ("alone", "followed") for name, row in LATE_CALLS.items()
            if name not in omitted}


def files_before(rows):
    return {f"{row}/{name}": data for row in rows for name, data in BEFORE.items()}


def kill_in_calls(outage, jobs):
    outage.call(*jobs.values())
    for job in jobs.values():
        job.kill()
    assert outage.survivors(jobs) == []


def run_late_calls(outage, rows, stall, put, repair):
    """Kills each row's job in its call, and lets the successors write. Returns the files that the store should have."""
    jobs = {row: outage.job(row, "os.listdir('d'); " + setup, call) for row, (setup, call, _, _) in rows.items()}
    stall()
    kill_in_calls(outage, jobs)
    time.sleep(CLOCK_SLACK_S)
    expected = files_before(rows)
    for row, (_, _, changes, successor) in rows.items():
        followed = row.startswith("followed")
        for name, data in (successor if followed else changes).items():
            expected[f"{row}/{name}"] = data
            if followed:
                put(f"{row}/{name}", data)
    repair()
    for row in rows:
        os.listdir(outage.mount.join(row))  # waits for the call
    assert [path for path in drop_fragments(outage.mount) if path.startswith("alone")] == []
    return {path: data for path, data in expected.items() if data is not None}


def differences(found, expected):
    return {path: found.get(path, b"missing")[:8] for path in found | expected if found.get(path) != expected.get(path)}


@pytest.mark.parametrize(("stall", "options"), [
    ("slowdown", ()),
    pytest.param("held", (), marks=pytest.mark.full),
    pytest.param("slowdown", ("--write-back",), marks=pytest.mark.full),
    pytest.param("slowdown", DEFERRED, marks=pytest.mark.full)], ids="".join)
def test_a_killed_call_takes_effect_unless_a_successor_has_written(outage, stall, options):
    # A DELETE that is already on its way cannot tell equal bytes apart.
    rows = late_rows(["unlink-equal-bytes"] if stall == "held" else [])
    outage.start(files_before(rows), *options)
    client = outage.server.client()
    expected = run_late_calls(outage, rows, lambda: outage.stall(stall),
                              lambda key, data: client.put_object(Bucket=outage.bucket, Key=key, Body=data),
                              outage.proxy.clear)
    assert outage.mount.read("followed/rename-save/f") == outage.mount.read("followed/unlink/f") == NEXT
    assert outage.mount.umount().returncode == 0
    keys = [found["Key"] for found in client.list_objects_v2(Bucket=outage.bucket)["Contents"]]
    assert differences({key: outage.stored(key) for key in keys if not key.endswith("/")}, expected) == {}


@pytest.mark.full
def test_a_killed_call_on_hdfs_takes_effect_unless_a_successor_has_written(outage, zc, hdfs_cluster):
    """The requests are held, so each call loses its caller in the middle of an attempt."""
    connected = threading.Event()

    class Proxy(knox.Handler):
        namenode = f"127.0.0.1:{hdfs_cluster.http}"

        def ask(self, host, path, query):
            if connected.is_set() or (self.command != "DELETE" and connected.wait(600)):
                super().ask(host, path, query)
            else:  # HDFS has no conditional deletion, so a held one would succeed
                self.close_connection = True

    rows, store = late_rows(), HdfsStore(hdfs_cluster, "/orphans")
    store.put_many({f"run/{path}": data for path, data in files_before(rows).items()})
    with ThreadingHTTPServer(("127.0.0.1", 0), Proxy) as server, contextlib.ExitStack() as cleanup:
        Proxy.address = f"127.0.0.1:{server.server_port}/gateway/default"
        server.socket.listen(128)
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        for step in store.stop, server.shutdown, connected.set:
            cleanup.callback(step)
        connected.set()
        outage.mount = zc.mount(f"webhdfs://{Proxy.address}/webhdfs/v1/orphans/run", "--writable", "--metadata-ttl",
                                "indefinite", env=hdfs_cluster.env())
        expected = run_late_calls(outage, rows, connected.clear, lambda path, data: store.put(f"run/{path}", data),
                                  connected.set)
        assert outage.mount.umount().returncode == 0
        assert differences({path: store.get(f"run/{path}") for path in store.names("run")}, expected) == {}


@pytest.mark.parametrize("ending", ["kill", pytest.param("timeout", marks=pytest.mark.full)])
def test_a_late_upload_does_not_restore_a_file_that_a_successor_has_deleted(outage, ending):
    setups = {"synced": "fd = written('synced'); os.fsync(fd); os.write(fd, NEW)",
              "exclusive": "fd = written('exclusive', NEW, O_EXCL)",
              "exclusive-truncated": "fd = written('exclusive-truncated', NEW, O_EXCL | O_TRUNC)",
              "db-journal": "fd = written('db-journal')",
              "rewritten": "fd = written('rewritten')"}  # its deletion might have preceded the open
    outage.start({"db-journal": OLD, "rewritten": OTHER}, write_timeout="24h" if ending == "kill" else "10s")
    jobs = {name: outage.job("", setup, "os.close(fd)") for name, setup in setups.items()}
    outage.stall()
    if ending == "kill":
        kill_in_calls(outage, jobs)
    else:
        outage.call(*jobs.values())
        assert {job.wait(120) for job in jobs.values()} == {errno.EIO}
    for name in setups:
        outage.server.client().delete_object(Bucket=outage.bucket, Key=name)
    outage.proxy.clear()
    assert drop_fragments(outage.mount) == sorted(setups.keys() - {"rewritten"})
    assert os.listdir(outage.mount) == ["rewritten"] and outage.stored("rewritten") == NEW


def test_a_restarted_job_lists_the_result_of_the_killed_call(outage):
    listings = {"opendir": ("", "os.listdir()"), "rewind": ("d = os.open('.', 0); os.listdir(d)", "os.listdir(d)")}
    calls = "mkdir", "rmdir", "unlink", "rename", "rename-save", "rename-directory", "symlink", "link"
    outage.start({f"{call}/f": OLD for call in calls})
    jobs = {call: outage.job(call, *CALLS[call][:2]) for call in calls}
    restarted = {(call, how): outage.job(call, setup, f"print(*{listing})")
                 for call in calls for how, (setup, listing) in listings.items()}
    outage.stall()
    kill_in_calls(outage, jobs)
    outage.call(*restarted.values())
    outage.proxy.clear()
    for (call, how), job in restarted.items():
        expected = [name for name, data in {"f": OLD, **CALLS[call][2]}.items() if data]
        assert job.stdout.read().decode().split() == expected, (call, how)


def test_an_exclusive_create_succeeds_when_it_is_repeated_after_eintr(outage):
    outage.start({f"{call}/f": OLD for call in ("create", "mknod")})
    jobs = [outage.job(call, "_signal.signal(2, lambda *_: os.write(1, b'!'))", CALLS[call][1])
            for call in ("create", "mknod")]
    outage.stall()
    outage.call(*jobs)
    for job in jobs:
        job.send_signal(signal.SIGINT)
    assert [job.stdout.read(1) for job in jobs] == [b"!", b"!"]  # Python repeats the call after its handler
    outage.proxy.clear()
    assert [job.wait(120) for job in jobs] == [0, 0]
    assert outage.stored("create/g") == outage.stored("mknod/g") == b""


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM,
                                    pytest.param(signal.SIGCHLD, marks=pytest.mark.needs("root"))])
def test_no_signal_ends_a_rename_during_its_copy(outage, zc, number):
    zc.pid_namespace = number == signal.SIGCHLD
    handler = "" if number == signal.SIGTERM else f"_signal.signal({number:d}, lambda *_: None)"
    calls = {"file": "os.rename('f', 'copy')", "directory": "os.rename('d', 'e')"}
    outage.start({"file/f": OLD, "directory/d/copy": OLD})
    jobs = {name: outage.job(name, handler, call) for name, call in calls.items()}
    for key in "file/copy", "directory/e/copy":
        outage.proxy.fault("held", match=f"PUT /{outage.bucket}/{key}")
    outage.call(*jobs.values())
    for job in jobs.values():
        job.send_signal(number)
    assert outage.survivors(jobs, 10) == list(jobs)
    outage.proxy.clear()
    assert [job.wait(120) for job in jobs.values()] == [0 if handler else -number] * 2
    assert outage.stored("file/copy") == outage.stored("directory/e/copy") == OLD


@pytest.mark.parametrize("recovers", [True, pytest.param(False, marks=pytest.mark.full)])
def test_failing_copies_hold_only_the_killed_caller_of_a_directory_rename(outage, recovers):
    outage.start({"file/f": OLD, "directory/d/copy": OLD}, write_timeout="24h" if recovers else "20s")
    jobs = {"file": outage.job("file", "", "os.rename('f', 'copy')"),
            "directory": outage.job("directory", "", "os.rename('d', 'e')")}
    for key in "file/copy", "directory/e/copy":
        outage.proxy.fault("slowdown", match=f"PUT /{outage.bucket}/{key}")
    outage.proxy.fault("slowdown", match="DELETE")  # the rollback stalls too
    outage.call(*jobs.values())
    for job in jobs.values():
        job.kill()
    jobs["file"].wait(120)
    if recovers:
        assert outage.survivors(jobs, 3) == ["directory"]
        outage.proxy.clear()
    assert outage.survivors(jobs, 25) == []
    outage.proxy.clear()
    assert outage.stored("directory/e/copy" if recovers else "directory/d/copy") == OLD


@pytest.mark.full
def test_a_killed_close_in_a_directory_source_takes_effect_unless_a_successor_has_written(outage, zc):
    """Another mount stands for a network file system that hangs while the upload's temporary file is written."""
    rows = "alone", "followed"
    outage.start({f"{row}/f": OLD for row in rows})
    lower = outage.mount
    upper = outage.mount = zc.mount(f"file://{lower.path}", "--writable")
    jobs = {row: outage.job(row, *CALLS["close"][:2]) for row in rows}
    with open(lower.join("followed/f"), "r+b") as successor:
        outage.proxy.fault("held", match=".zcache-")
        kill_in_calls(outage, jobs)
        successor.write(NEXT)
    outage.proxy.clear()
    assert drop_fragments(upper) == ["followed/f"]
    assert upper.umount().returncode == 0
    assert [lower.read(f"{row}/f") for row in rows] == [NEW, NEXT]


def test_a_directory_keeps_its_name_if_the_caller_dies_during_the_uploads(outage):
    """Meanwhile a successor removes what it can see of the unfinished checkpoint."""
    outage.start({"d/first": OLD}, "--write-back")
    outage.proxy.fault("held", match=f"PUT /{outage.bucket}/d/second")
    kill_in_calls(outage, {"rename": outage.job("", "os.close(written('d/second'))", "os.rename('d', 'e')")})
    outage.server.client().delete_object(Bucket=outage.bucket, Key="d/first")
    outage.proxy.clear()
    assert not Path(outage.mount, "e").exists() and outage.stored("d/second") == NEW


# The changes that may rely on run/new/model -> whether they wait for it even if its writer knows that it is unsaved.
DEPENDENT_CHANGES = {
    "os.unlink('run/new/old')": True,
    "os.unlink('other/old')": False,
    "os.rename('run/next', 'run/latest')": False,
    "os.symlink('new', 'run/best')": False,
}
# name -> (how the file is sealed, whether its writer learns of the rejection)
SEALS = {
    "exit": ("written('model'); os._exit(0)", False),
    "killed-log": ("written('model', b'line\\n'); os.kill(os.getpid(), 9)", False),
    "shell": ("os.system('echo new > model; true')", False),
    "close": ("os.close(written('model'))", True),
}


@pytest.mark.parametrize("seal", SEALS)
def test_a_rejected_seal_fails_the_changes_that_may_rely_on_it(outage, bucket, seal):
    statement, reported = SEALS[seal]
    for key in "run/new/old", "other/old", "run/next":
        bucket.put(key, OLD)
    m = outage.mount = bucket.mount()

    def run(directory, call):
        job = outage.job(directory, "", call)
        job.stdin.write(b".")
        return job.wait(120)

    bucket.rejections["run/new/model"] = DENIED
    run("run/new", statement)
    results = {call: run("", call) for call in DEPENDENT_CHANGES}
    bucket.rejections.clear()
    wait_for_running_uploads(m)
    assert results == {call: errno.EIO if always or not reported else 0 for call, always in DEPENDENT_CHANGES.items()}
    os.unlink(m.join("run/new/old"))
    assert bucket.contents()["run/new/model"] == m.read("run/new/model")


def test_an_upload_delays_other_directories_only_once_its_caller_is_gone(outage):
    outage.start({"new/f": OLD, "old/first": OLD, "old/second": OLD})
    saver, deleter = outage.job("new", *CALLS["close"][:2]), outage.job("old", "", "os.unlink('second')")
    outage.proxy.fault("held", match=f"PUT /{outage.bucket}/new/f")
    outage.call(saver)
    Path(outage.mount, "old/first").unlink()
    saver.kill()
    saver.wait(120)
    outage.call(deleter)
    assert outage.survivors({"unlink": deleter}, 1) == ["unlink"] and outage.stored("old/second") == OLD
    outage.proxy.clear()
    assert deleter.wait(120) == 0 and outage.stored("new/f") == NEW
