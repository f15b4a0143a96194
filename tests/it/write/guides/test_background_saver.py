# SPDX-License-Identifier: Apache-2.0
# ruff: noqa: F811 (parameters name imported fixtures)
"""zcache.background_saver, with stores that stall or fail and jobs that are interrupted."""

import contextlib
import errno
import fcntl
import io
import os
import random
import re
import select
import signal
import socket
import struct
import subprocess
import sys
import threading
from pathlib import Path

import pytest
from servers.filterproxy import Rejection
from servers.s3 import BIN
from support.data import MIB
from support.guides import Guide
from support.machine import require
from support.paths import ROOT
from support.recorded_bucket import BUSY, DENIED, recorded_bucket  # noqa: F401
from support.releases import RELEASE_0_9, release_files
from support.zcache import HANG_S, wait_for

sys.path.insert(0, f"{ROOT}/python/src")
from zcache import background_saver, newest_checkpoint  # noqa: E402

pytestmark = pytest.mark.nightly

SOURCE = Path(ROOT, "python/src/zcache/_saver.py")
SIZES = {"small": 1000, "multipart": 20 * MIB}

# Saves checkpoint 3, and sends itself a signal before a given line of the saver. Line 0 is the middle of the file's
# data. Importing PyTorch for each line would take minutes, so a function replaces it.
JOB = """
import os, pathlib, signal, sys, threading
source, directory, line, signals = sys.argv[1], pathlib.Path(sys.argv[2]), int(sys.argv[3]), [int(sys.argv[4])]
signal.signal(signal.SIGINT, signal.default_int_handler)
def reach(number):
    if number == line and signals:
        print("signalled", flush=True)
        signal.pthread_kill(threading.main_thread().ident, signals.pop())
def write_twice(data, file):
    os.write(file.fileno(), data)
    reach(0)
    os.write(file.fileno(), data)
def trace(frame, event, _):
    if frame.f_code.co_filename == source:
        reach(frame.f_lineno)
        return trace
sys.path.insert(0, str(pathlib.Path(source).parents[1]))
from zcache import background_saver
sys.settrace(trace)
threading.settrace(trace)
with background_saver(directory, write_twice) as save:
    save(b"3\\0", 3)
"""
STEPS = ["with open(temporary", "    fill(file)", "thread.submit(", "return uploads", "os.replace(", "for old in",
         "_name(old, suffix)", "uploads.pop("]


@pytest.fixture
def server(stores):
    return stores.get("versitygw")


def key(number, directory="run"):
    return f"{directory}/checkpoint-{number:09}.pt"


def put_two(bucket, directory="run"):
    objects = {key(number, directory): b"%d\0" % number * 2 for number in (1, 2)}
    for name, data in objects.items():
        bucket.put(name, data)
    return objects


def weights(value, size):
    import torch
    return torch.full((size,), value, dtype=torch.uint8)


def assert_stored(bucket, numbers, size):
    import torch
    stored = {name: data for name, data in bucket.contents().items() if name.startswith("run/")}
    assert list(stored) == list(map(key, numbers))
    assert all(torch.load(io.BytesIO(stored[key(number)])).equal(weights(number, size)) for number in numbers)


def reject(bucket, number, rejection):
    """Rejects the uploads of a checkpoint under any name, until bucket.rejections is cleared."""
    def filter_(request):
        if request.key.startswith(key(number)) and bucket.rejections:
            bucket.rejections[request.key] = rejection
        return bucket.filter(request)

    bucket.rejections[key(number)], bucket.proxy.filter = rejection, filter_


@contextlib.contextmanager
def silent_uploads(bucket):
    """Leaves the uploads of checkpoints unanswered. Yields an event that the first of them sets."""
    arrived, released = threading.Event(), threading.Event()

    def hold(request):
        if request.command == "PUT" and "checkpoint" in request.key:
            arrived.set()
            released.wait()

    bucket.proxy.lock, bucket.proxy.filter = contextlib.nullcontext(), hold
    try:
        yield arrived
    finally:
        released.set()


@pytest.mark.parametrize("options", [[], ["--write-back"]], ids=["default", "write-back"])
@pytest.mark.parametrize("size", SIZES.values(), ids=SIZES)
def test_training_and_logs_continue_during_the_upload(bucket, size, options):
    put_two(bucket)
    top = Path(bucket.mount(*options))
    with background_saver(top / "run") as save:
        for number in 3, 4:
            with silent_uploads(bucket) as arrived:
                model = weights(number, size)
                upload = save(model, number)
                model.zero_()
                assert arrived.wait(HANG_S)
                subprocess.run(["sh", "-ec", "echo loss >> log; sync log; mkdir -p plots; echo 1 > plots/a; ls -l;"
                                "echo {} > metrics.tmp; mv metrics.tmp metrics.json; rm plots/a"],
                               cwd=top, check=True, timeout=HANG_S)
                assert not upload.done() and key(number - 2) in bucket.contents()
            upload.result()
            assert key(number) in bucket.contents()
        save(weights(5, size), 5)
    assert_stored(bucket, [4, 5], size)


@pytest.mark.parametrize("then", ["save", "end", "exit"])
@pytest.mark.parametrize("rejection, error", [(DENIED, errno.EACCES), (BUSY, errno.EIO)], ids=["refusal", "outage"])
@pytest.mark.parametrize("size", SIZES.values(), ids=SIZES)
@pytest.mark.usefixtures("idle_clock")
def test_a_failed_upload_stops_the_job_and_deletes_nothing(bucket, size, rejection, error, then):
    before = put_two(bucket)
    m = bucket.mount("--write-timeout", "2s")
    reject(bucket, 3, rejection)
    with pytest.raises(OSError) as raised, background_saver(Path(m, "run")) as save:
        save(weights(3, size), 3)
        if then == "save":
            save(weights(4, size), 4)
        elif then == "exit":
            sys.exit(0)
    assert raised.value.errno == error and bucket.contents() == before
    bucket.rejections.clear()


@pytest.mark.parametrize("keep", [2, None])
def test_a_job_can_repeat_a_refused_save(bucket, keep):
    reject(bucket, 3, DENIED)
    m = bucket.mount()
    with background_saver(Path(m, "run"), keep=keep) as save:
        save(weights(3, 10), 3)
        with pytest.raises(PermissionError):
            save(weights(3, 10), 3)
        bucket.rejections.clear()
        for number in 3, 4:
            save(weights(number, 10), number)
    assert m.umount().returncode == 0
    assert_stored(bucket, [3, 4], 10)


def test_a_checkpoint_can_be_larger_than_the_cache(bucket):
    put_two(bucket)
    with background_saver(Path(bucket.mount(size="64MiB"), "run")) as save:
        for number in 3, 4:
            save(weights(number, 72 * MIB), number)
    assert_stored(bucket, [3, 4], 72 * MIB)


def refuse(*_):
    raise OSError(errno.ENOLCK, "No locks available")


def line_of(step):
    text = SOURCE.read_text("utf-8")
    return text[:text.index(step)].count("\n") + 1


def start_job(directory, line=-1, number=0):
    return subprocess.Popen([sys.executable, "-IBc", JOB, SOURCE, directory, str(line), str(int(number))],
                            stdout=subprocess.PIPE, text=True)


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGKILL], ids=lambda number: number.name)
def test_a_signal_at_any_step_leaves_two_whole_checkpoints_and_the_job_can_restart(bucket, number):
    def stored(line):
        return {name: data for name, data in bucket.contents().items() if name.startswith(f"{line}/")}

    whole = {line: put_two(bucket, line) | {key(3, line): b"3\0" * 2} for line in [0, *map(line_of, STEPS)]}
    m = bucket.mount(keep=True)  # superseded fragments stay in the cache directory
    for line, expected in whole.items():
        with start_job(Path(m, str(line)), line, number) as job:
            assert job.stdout.read() == "signalled\n" and job.wait() == -number, line
        found = {name: data for name, data in stored(line).items() if name.endswith(".pt")}
        assert len(found) >= 2 and found.items() <= expected.items(), line
        with start_job(Path(m, str(line))) as job:
            assert job.wait() == 0, line
        del expected[key(1, line)]
        assert {name: data for name, data in stored(line).items() if name.endswith(".pt")} == expected
        with background_saver(Path(m, str(line)), write_bytes) as save:
            save(b"4", 4)
        assert stored(line) == {key(3, line): b"3\0" * 2, key(4, line): b"4"}
    assert m.umount().returncode == 0 and not any(".tmp" in name for name in bucket.contents())


def test_one_ctrl_c_lets_the_upload_finish(bucket):
    put_two(bucket)
    with silent_uploads(bucket) as arrived:
        job = start_job(Path(bucket.mount(), "run"))
        assert arrived.wait(HANG_S)
        job.send_signal(signal.SIGINT)
    job.communicate()
    assert job.returncode == -signal.SIGINT and list(bucket.contents()) == [key(2), key(3)]


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGKILL], ids=lambda number: number.name)
def test_a_job_that_waits_for_a_silent_store_can_be_ended(bucket, number):
    before = put_two(bucket)
    m = bucket.mount("--write-timeout", "24h")
    with silent_uploads(bucket) as arrived:
        job = start_job(Path(m, "run"))
        assert arrived.wait(HANG_S)
        wait_for(lambda: job.send_signal(number) or job.poll() is not None, step=0.5)
        job.communicate()
        assert job.returncode != 0 and bucket.contents() == before


def test_a_save_that_interrupts_another_is_stored_intact(bucket):
    """A signal handler saves and exits. torch.save writes the end of its archive even then."""
    def write(data, file):
        os.write(file.fileno(), data)
        if data == b"\0outer":
            save(b"\0from the handler", 1).result()
            os.write(file.fileno(), b"end")
            raise SystemExit

    with pytest.raises(SystemExit), background_saver(Path(bucket.mount(), "run"), write) as save:
        save(b"\0outer", 1)
    assert bucket.contents()[key(1)] == b"\0from the handler"


@pytest.mark.parametrize("place", ["mount", "local", "without locks"])
@pytest.mark.parametrize("starts_late", [False, True], ids=["running", "starting"])
@pytest.mark.parametrize("second_saves, kept", [
    ([3], {3: b"halfhalf"}), ([2], {2: b"second", 3: b"halfhalf"}), ([4], {3: b"halfhalf", 4: b"second"}),
    ([4, 5], {4: b"second", 5: b"second"})])
def test_a_second_saver_neither_tears_nor_fails_a_save(bucket, tmp_path, monkeypatch, place, starts_late, second_saves,
                                                       kept):
    """The second saver works while the first has written half of checkpoint 3."""
    def write_halves(data, file):
        os.write(file.fileno(), data)
        second = savers.enter_context(background_saver(top, write_bytes)) if starts_late else running
        for number in second_saves:
            second(b"second", number).result()
            assert newest_checkpoint(top).read_bytes() == b"second"
        spared.append(os.path.exists(file.name))
        os.write(file.fileno(), data)

    if place == "without locks":
        monkeypatch.setattr(fcntl, "fcntl", refuse)
    top, spared = Path(bucket.mount(), "run") if place == "mount" else tmp_path, []
    with contextlib.ExitStack() as savers:
        running = savers.enter_context(background_saver(top, write_bytes))
        savers.enter_context(background_saver(top, write_halves))(b"half", 3)
    assert spared == [3 in kept]
    assert {path.name: path.read_bytes() for path in top.iterdir()} == {
        Path(key(number)).name: data for number, data in kept.items()}


def replace_by_name(data, file):
    """Works like safetensors' save_file(data, file.name)."""
    own = Path(file.name).with_name(".tmpa8Fk2q")
    own.write_bytes(data)
    own.replace(file.name)


@pytest.mark.parametrize("place", ["mount", "local", "other node"])
@pytest.mark.parametrize("replaces", [False, True], ids=["descriptor", "name"])
def test_a_write_beside_a_starting_saver_is_published_whole_or_fails(bucket, tmp_path, monkeypatch, place, replaces):
    def write(data, file):
        (replace_by_name if replaces else write_bytes)(data, file)
        with background_saver(top, write_bytes) as second:
            second(b"second", 1)

    top, outcome = Path(bucket.mount(), "run") if place == "mount" else tmp_path, contextlib.nullcontext()
    if place == "other node":
        monkeypatch.setattr(socket.socket, "bind", refuse)
        outcome = pytest.raises(FileNotFoundError, match="Give each saver its own directory")
    with outcome, background_saver(top, write) as save:
        save(b"first", 5)
    assert [path.read_bytes() for path in sorted(top.iterdir())] == [b"second", b"first"][:1 + (place != "other node")]


def test_a_saver_in_another_container_spares_a_complete_file(tmp_path, monkeypatch):
    def start_second_saver(source, target):
        monkeypatch.setattr(os, "replace", replace)
        with background_saver(tmp_path, write_bytes) as second:
            second(b"second", 1)
        spared.append(os.path.exists(source))
        replace(source, target)

    replace, spared = os.replace, []
    monkeypatch.setattr(socket.socket, "bind", refuse)
    monkeypatch.setattr(os, "replace", start_second_saver)
    with background_saver(tmp_path, write_bytes) as save:
        save(b"first", 2)
    assert spared == [True]


def test_a_write_does_not_open_its_directory(tmp_path):
    """On a mount, that would list the directory."""
    def write(*_):
        opened.extend(os.path.realpath(link) for link in Path("/proc/self/fd").iterdir())

    opened = []
    with background_saver(tmp_path, write) as save:
        save(b"", 1)
    assert opened and str(tmp_path.resolve()) not in opened


def test_an_outage_ends_the_search_for_leftovers(tmp_path, monkeypatch):
    """Each call on a mount would wait for its own timeout."""
    def fail(*_):
        raise OSError(errno.EIO, "Input/output error")

    with background_saver(tmp_path, fail) as save:
        with pytest.raises(OSError):
            save(b"", 1)
        unlinked, unlink = [], Path.unlink
        monkeypatch.setattr(os, "listdir", fail)
        monkeypatch.setattr(Path, "unlink", lambda path, **options: unlinked.append(path) or unlink(path, **options))
        with pytest.raises(OSError):
            save(b"", 2)
    assert [path.name.split(".")[0] for path in unlinked] == ["checkpoint-000000002"]


@pytest.mark.parametrize("replaces", [False, True], ids=["descriptor", "name"])
def test_a_complete_file_that_another_node_deletes_is_written_again(tmp_path, monkeypatch, replaces):
    def delete_first(source, target):
        monkeypatch.undo()
        os.unlink(source)
        os.replace(source, target)

    def write(data, file):
        (replace_by_name if replaces else write_bytes)(data, file)
        monkeypatch.setattr(os, "replace", delete_first)

    with background_saver(tmp_path, write) as save:
        save(b"whole", 1)
    assert [path.read_bytes() for path in tmp_path.iterdir()] == [b"whole"]


def test_a_running_saver_spares_a_file_whose_locks_it_cannot_see(tmp_path):
    other = tmp_path / "checkpoint-000000009.pt.tmp.1"
    with background_saver(tmp_path, write_bytes) as save:
        other.touch()
        for number in 1, 2:
            save(b"", number)
    assert other.exists()


def lock_in_child(file, kind):
    program = f"import fcntl, sys; fcntl.lockf(open(sys.argv[1], 'r+b'), {kind})"
    subprocess.run([sys.executable, "-c", program, file.name], check=True)


def lock_description(file, _):
    fcntl.fcntl(file, fcntl.F_OFD_SETLK, struct.pack("hhqqi0q", fcntl.F_WRLCK, os.SEEK_SET, 0, 0, 0))


@pytest.mark.parametrize("place", ["mount", "local"])
@pytest.mark.parametrize("take_lock", [fcntl.lockf, fcntl.flock, lock_in_child, lock_description],
                         ids=["lockf", "flock", "child", "description"])
def test_a_write_may_lock_its_whole_file(bucket, tmp_path, place, take_lock):
    def write(data, file):
        take_lock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        file.write(data)

    top = Path(bucket.mount(), "run") if place == "mount" else tmp_path
    with background_saver(top, write) as save:
        save(b"whole", 1)
    assert [path.read_bytes() for path in top.iterdir()] == [b"whole"]


@pytest.mark.full
def test_a_saver_works_on_a_file_system_that_cannot_read_a_file_during_its_write(tmp_path):
    store, top = tmp_path / "store", tmp_path / "mount"
    store.mkdir()
    top.mkdir()
    command = [Path(BIN, "rclone"), "mount", "--config", os.devnull, "--cache-dir", tmp_path / "cache", store, top]
    with subprocess.Popen(command) as rclone:
        try:
            wait_for(top.is_mount)
            with background_saver(top, write_bytes) as save:
                for number in 1, 2, 3:
                    save(b"%d" % number, number)
        finally:
            rclone.terminate()
    assert [path.read_bytes() for path in sorted(store.iterdir())] == [b"2", b"3"]


@pytest.mark.parametrize("second_number", [3, 4])
def test_a_saver_on_another_node_neither_tears_nor_fails_a_save(bucket, monkeypatch, second_number):
    """The store shows a mount's first large save under its temporary name, until it has been copied."""
    def hold_copy(request):
        if request.headers["x-amz-copy-source"]:
            copying.set()
            released.wait()

    copying, released, data = threading.Event(), threading.Event(), random.randbytes(40 * MIB)
    bucket.proxy.lock, bucket.proxy.filter = contextlib.nullcontext(), hold_copy
    with background_saver(Path(bucket.mount(), "run"), write_bytes) as first:
        try:
            with monkeypatch.context() as patch:
                patch.setattr(socket.socket, "bind", refuse)
                upload = first(data, 3)
            assert copying.wait(HANG_S) and any(".tmp" in name for name in bucket.contents())
            with background_saver(Path(bucket.mount(), "run"), write_bytes) as second:
                second(b"second", second_number)
            assert list(bucket.contents()) == [key(second_number)]
        finally:
            released.set()
        upload.result()
    first, second = {key(3): data}, {key(second_number): b"second"}
    assert bucket.contents() in (first | second, second | first)


# Saves checkpoints 1 and 2, and is killed when it has written most of the one that its argument names.
KILLED_JOB = """
import os, signal, sys
from zcache import background_saver
def write(number, file):
    os.write(file.fileno(), bytes(900_000))
    if number > 2:
        os.kill(os.getpid(), signal.SIGKILL)
    os.write(file.fileno(), bytes(100_000))
with background_saver(sys.argv[1], write) as save:
    for number in 1, 2, int(sys.argv[2]):
        save(number, number)
"""
CHECKPOINT, QUOTA, FULL = bytes(1_000_000), 3_500_000, Rejection(403, "QuotaExceeded")


@pytest.fixture
def tight_disk(tmp_path):
    require("root")
    subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={QUOTA}", "none", tmp_path], check=True)
    yield tmp_path
    subprocess.run(["umount", tmp_path], check=True)


@pytest.mark.parametrize("keep", [2, None])
@pytest.mark.parametrize("killed_in", [3, 4, 5])
def test_a_killed_save_leaves_space_for_the_next_one(tight_disk, killed_in, keep):
    job = subprocess.run([sys.executable, "-Bc", KILLED_JOB, tight_disk, str(killed_in)],
                         env={"PYTHONPATH": SOURCE.parents[1]}, check=False)
    assert job.returncode == -signal.SIGKILL and len(os.listdir(tight_disk)) == 3
    with background_saver(tight_disk, write_bytes, keep=keep) as save:
        save(CHECKPOINT, 4)
    assert sorted(os.listdir(tight_disk)) == [Path(key(number)).name for number in (1, 2, 4)[bool(keep):]]


def limit(bucket):
    def reject_above_quota(request):
        size = int(request.headers["Content-Length"] or 0) if request.operation == "PutObject" else 0
        is_full = size and size + sum(map(len, bucket.contents().values())) > QUOTA
        return FULL if is_full else bucket.filter(request)

    bucket.proxy.filter = reject_above_quota


@pytest.mark.parametrize("options", [[], ["--write-back"]], ids=["default", "write-back"])
@pytest.mark.parametrize("number", [3, 4, 5])
@pytest.mark.parametrize("is_running", [False, True], ids=["restarted", "running"])
def test_a_leftover_in_a_full_bucket_fails_at_most_the_save_that_finds_it(zc, bucket, is_running, number, options):
    """A saver learns from its failure that another job has left a file since its last listing."""
    for old in 1, 2:
        bucket.put(key(old), CHECKPOINT)
    if not is_running:
        bucket.put(key(number) + ".tmp.1", CHECKPOINT)
    limit(bucket)
    m = bucket.mount(*options)
    with background_saver(Path(m, "run"), write_bytes) as save:
        if is_running:
            bucket.put(key(number) + ".tmp.1", CHECKPOINT)
            zc.ok("refresh", m)
            save(CHECKPOINT, 4)
            with pytest.raises(OSError, match="quota"):
                save(CHECKPOINT, 4)
        save(CHECKPOINT, 4)
    assert m.umount().returncode == 0 and list(bucket.contents()) == [key(2), key(4)]


def test_a_forked_worker_does_not_keep_the_checkpoint_open(tmp_path):
    def write(data, file):
        if not (pid := os.fork()):
            os._exit(sum(os.path.realpath(link) == file.name for link in Path("/proc/self/fd").iterdir()))
        descriptors.append(os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))

    descriptors = []
    with background_saver(tmp_path, write) as save:
        save(b"", 1)
    assert descriptors == [1], "only the descriptor that write() has got"


def test_a_forked_worker_does_not_keep_the_name_reserved(tmp_path):
    def sockets():
        return {path for link in Path("/proc/self/fd").iterdir() if "socket:" in (path := os.path.realpath(link))}

    def write(_, file):
        assert len(sockets()) == len(before) + 1
        if not (pid := os.fork()):
            os._exit(len(sockets()) != len(before))
        assert os.waitpid(pid, 0)[1] == 0

    before = sockets()
    with background_saver(tmp_path, write) as save:
        save(b"", 1)
    assert sockets() == before


def test_a_save_lists_its_directory_at_most_once(tmp_path, monkeypatch):
    listings, listdir = [], os.listdir
    for keep, count in (2, 3), (None, 0):
        with monkeypatch.context() as patch, background_saver(tmp_path, write_bytes, keep=keep) as save:
            patch.setattr(os, "listdir", lambda path: listings.append(path) or listdir(path))
            for number in 1, 2, 3:
                save(b"", number)
        assert len(listings) == count
        listings.clear()


@pytest.mark.parametrize("keep", [2, None])
def test_a_restarted_job_leaves_no_copy_of_its_predecessors_refused_save(bucket, keep):
    reject(bucket, 3, DENIED)
    m = bucket.mount()
    with pytest.raises(PermissionError), background_saver(Path(m, "run"), write_bytes, keep=keep) as save:
        save(b"\0first", 3)
    bucket.rejections.clear()
    with background_saver(Path(m, "run"), write_bytes, keep=keep) as save:
        save(b"\0second", 3)
    assert m.umount().returncode == 0 and bucket.contents() == {key(3): b"\0second"}


@pytest.mark.parametrize("keep", [2, None])
def test_a_save_removes_only_the_leftovers_of_savers(bucket, keep):
    leftovers = [key(1) + ".tmp", key(4) + ".tmp.4711", key(6) + ".tmp.1"]  # release 0.9.0 has the first form
    others = [key(1) + ".tmp.old", key(1) + ".bak.tmp",
              "run/checkpoint-1.pt.tmp", "run/checkpoint-000000001.bin.tmp.1"]
    for name in [*leftovers, key(5) + ".tmp", key(5) + ".tmp.1", *others]:
        bucket.put(name, b"half")
    with background_saver(Path(bucket.mount(), "run"), write_bytes, keep=keep) as save:
        save(b"5", 5)
    assert set(bucket.contents()) == {key(5), *others}


# Prints the newest checkpoint, and saves those that its arguments name. The last save fails in the middle of the file.
JOB_OF_A_RELEASE = """
import sys
from zcache import background_saver, newest_checkpoint
def write(number, file):
    file.write(b"%d\\0" % number)
    if number == int(sys.argv[-1]):
        raise MemoryError
print(newest_checkpoint(sys.argv[1]))
with background_saver(sys.argv[1], write) as save:
    for number in map(int, sys.argv[2:]):
        save(number, number)
"""


@pytest.mark.parametrize("next_number", [3, 4])
def test_a_job_continues_the_checkpoints_of_release_0_9_and_back(zc, bucket, next_number):
    def run_release(*numbers):
        m = bucket.mount()
        job = subprocess.run([sys.executable, "-c", JOB_OF_A_RELEASE, m.join("run"), *map(str, numbers)],
                             env={**zc.env, "PYTHONPATH": package}, capture_output=True, text=True, check=False)
        assert job.stderr.endswith("MemoryError\n") and m.umount().returncode == 0, job.stderr
        return job.stdout.strip().removeprefix(m.path + "/")

    package = release_files(RELEASE_0_9, "python/src", zc.work)
    assert run_release(1, 2, 3) == "None" and list(bucket.contents()) == [key(1), key(2), key(3) + ".tmp"]
    m = bucket.mount()
    newest = newest_checkpoint(m.join("run"))
    assert newest == Path(m, key(2)) and newest.read_bytes() == b"2\0"
    with background_saver(Path(m, "run"), write_bytes) as save:
        save(b"new\0", next_number)
    assert m.umount().returncode == 0 and bucket.contents() == {key(2): b"2\0", key(next_number): b"new\0"}
    bucket.put(key(5) + ".tmp.4711", b"half")
    assert run_release(5) == key(next_number)


def test_an_interrupted_save_uploads_nothing(bucket):
    def write(data, file):
        file.write(data)
        raise KeyboardInterrupt

    m = bucket.mount()
    with pytest.raises(KeyboardInterrupt), background_saver(Path(m, "run"), write, keep=None) as save:
        save(b"\0half", 1)
    assert m.umount().returncode == 0 and not bucket.stored_keys()


def test_a_job_without_the_permission_to_delete_succeeds(bucket):
    """The first large save is uploaded under its temporary name, which then stays."""
    bucket.put(key(0) + ".tmp", b"half")
    bucket.proxy.filter = lambda request: DENIED if request.operation == "DeleteObject" else None
    m = bucket.mount()
    for keep, numbers, size in (None, [1, 2], 40 * MIB), (3, [3], 1):
        with pytest.warns(RuntimeWarning, match="cannot delete"):
            with background_saver(Path(m, "run"), write_bytes, keep=keep) as save:
                for number in numbers:
                    save(bytes(size), number)
    assert "1 temporary object that zcache could not delete" in bucket.zc.ok("status", m).stdout
    assert m.umount().returncode == 0 and {key(1), key(2), key(3)} <= set(bucket.contents())


def test_a_save_after_a_rollback_does_not_delete_itself(bucket):
    put_two(bucket)
    with background_saver(Path(bucket.mount(), "run")) as save:
        for number in 7, 8, 3:
            save(weights(number, 10), number)
    assert_stored(bucket, [3, 7, 8], 10)


def write_bytes(data, file):
    file.write(data)


@pytest.mark.parametrize("keep, kept", [(1, [10**9]), (3, [8, 10**9 - 1, 10**9]), (None, [0, 8, 10**9 - 1, 10**9])])
def test_a_local_directory_keeps_the_last_checkpoints_and_all_other_files(tmp_path, keep, kept):
    top = tmp_path / "new/run"
    assert newest_checkpoint(top) is None
    others = ["checkpoint-1.bin", "checkpoint-best.bin", "checkpoint-000000001.pt", "checkpoint-9.bin.tmp"]
    with background_saver(str(top), write_bytes, keep=keep, suffix=".bin") as save:
        save(b"0", 0).result()
        for name in others:
            (top / name).touch()
        for number in 8, 10**9 - 1, 10**9:
            save(b"%d" % number, number)
    assert set(os.listdir(top)) == {*others, *(f"checkpoint-{number:09}.bin" for number in kept)}
    assert newest_checkpoint(top, suffix=".bin").read_bytes() == b"1000000000"
    assert newest_checkpoint(top) == top / "checkpoint-000000001.pt"


def test_only_other_file_systems_get_an_fsync_and_before_anything_is_deleted(bucket, tmp_path, monkeypatch):
    def record(descriptor):
        path = Path(os.readlink(f"/proc/self/fd/{descriptor}"))
        synced.append((re.sub(r"(?<=\.tmp)\.[0-9]+$", "", path.name), (top / "checkpoint-000000001.pt").exists()))

    local = [("checkpoint-000000002.pt.tmp", True), (tmp_path.name, True)]
    for top, expected in (tmp_path, local), (Path(bucket.mount()), []):
        synced = []
        with monkeypatch.context() as patch, background_saver(top, write_bytes, keep=1) as save:
            save(b"1", 1).result()
            patch.setattr(os, "fsync", record)
            save(b"2", 2)
        assert synced == expected and os.listdir(top) == ["checkpoint-000000002.pt"]


def test_a_save_after_an_unmount_fails_instead_of_going_to_the_bare_mount_point(zc, tmp_path):
    m = zc.mount(f"file://{tmp_path}", "--writable")
    with background_saver(m.join("run"), lambda state, file: file.write(state)) as save:
        save(b"one", 1).result()
        assert m.umount().returncode == 0
        with pytest.raises(FileNotFoundError):
            save(b"two", 2)
    assert os.listdir(m.path) == []


def test_a_failed_write_is_no_checkpoint_and_a_failed_listing_is_no_fresh_start(tmp_path):
    with pytest.raises(TypeError), background_saver(tmp_path, write_bytes, keep=1) as save:
        save(b"1", 1)
        save("not bytes", 2)
    assert newest_checkpoint(tmp_path).read_bytes() == b"1"
    with pytest.raises(NotADirectoryError):
        newest_checkpoint(newest_checkpoint(tmp_path))


@pytest.mark.parametrize("arguments, number, error", [
    ({"keep": 0}, 1, ValueError), ({"keep": 1.5}, 1, TypeError), ({"write": 3}, 1, TypeError),
    ({"suffix": "pt"}, 1, ValueError), ({"suffix": ".pt.tmp"}, 1, ValueError), ({"suffix": "./a"}, 1, ValueError),
    ({}, -1, ValueError), ({}, 1.0, TypeError)])
def test_invalid_arguments_write_nothing(tmp_path, arguments, number, error):
    with pytest.raises(error), background_saver(tmp_path, **{"write": write_bytes, **arguments}) as save:
        save(b"", number)
    assert not os.listdir(tmp_path)


def test_the_package_and_a_saver_with_its_own_function_need_no_pytorch(tmp_path):
    script = """import sys; from zcache import *
with background_saver(".", lambda state, file: file.write(state)) as save: save(b"", 1)
assert newest_checkpoint(".") and in_lockstep and "torch" not in sys.modules"""
    subprocess.run([sys.executable, "-Bc", script], cwd=tmp_path, env={"PYTHONPATH": SOURCE.parents[1]}, check=True)


# Has tied weights, a tensor that is not contiguous, and a scalar.
TIED_MODEL = """
import sys, torch
def new_model():
    layers = torch.nn.Embedding(512, 512), torch.nn.Linear(512, 512), torch.nn.Conv2d(3, 4, 3), torch.nn.BatchNorm2d(4)
    layers[1].weight = layers[0].weight
    return torch.nn.Sequential(*layers).to(memory_format=torch.channels_last)
directory, model = sys.argv[1], new_model()
"""
RESTORE = """\
    print("training continues", flush=True)
restored = new_model()
restored.load_state_dict(safetensors.torch.load_file(zcache.newest_checkpoint(directory, suffix=".safetensors")))
assert all(map(torch.equal, restored.state_dict().values(), model.state_dict().values()))
"""


def test_the_guides_safetensors_save_returns_while_the_store_is_silent(bucket):
    [recipe] = [block for block in Guide("saving").blocks("python") if "safetensors" in block]
    env = {"PYTHONPATH": SOURCE.parents[1]}
    command = [sys.executable, "-Bc", TIED_MODEL + recipe + RESTORE, Path(bucket.mount(), "run")]
    with silent_uploads(bucket) as arrived:
        job = subprocess.Popen(command, env=env, stdout=subprocess.PIPE, text=True)
        wait_for(lambda: arrived.is_set() or job.poll() is not None, 600)
        assert select.select([job.stdout], [], [], HANG_S)[0]
        assert job.stdout.readline() == "training continues\n" and not bucket.contents()
    job.communicate()
    assert job.returncode == 0 and list(bucket.contents()) == ["run/checkpoint-000000001.safetensors"]
