# SPDX-License-Identifier: Apache-2.0
# ruff: noqa: F811 (parameters name imported fixtures)
"""A mount that finds another mount's directory rename in an object store waits for it, and then sees all files."""

import email.utils
import errno
import os
import pathlib
import shutil
import signal
import subprocess
import time

import pytest
from support.gateway import Gateway
from support.held_renames import (CLOUDS, FILES, HOUR, LOCK, below, held_bucket, is_poll, names_lock,  # noqa: F401
                                  read_tree, stores_of)
from support.loopback import Nodes
from support.releases import RELEASE_0_10, release_binary
from support.tiers import on
from support.zcache import Zcache, wait_for

ALL_STORES = stores_of("proof", "minio", "seaweedfs", *CLOUDS)
NIGHTLY = pytest.mark.nightly

# The first use of the directory -> its result.
USES = {
    "tree": (read_tree, FILES),
    "listdir": (lambda top: sorted(os.listdir(top)), ["#first", "config", "sub", "weights"]),
    "subdirectory": (lambda top: sorted(os.listdir(top + "/sub")), ["deep", "last"]),
    "open": (lambda top: pathlib.Path(top, "sub/last").read_bytes(), FILES["sub/last"]),
    "copied file": (lambda top: pathlib.Path(top, "config").read_bytes(), FILES["config"]),
    "missing name": (lambda top: os.path.exists(top + "/missing"), False),
}
MOUNTS = {"read-only": [], "writable": ["--writable"], "ttl": ["--writable", "--metadata-ttl", "1h"],
          "minimal": ["--metadata-ttl", "minimal"], "frozen": ["--frozen"]}


def after_rename(held, call, *arguments):
    """Checks that the call waits for the held rename, and returns its result."""
    future = held.waiting(call, *arguments)
    held.release()
    return future.result()


@pytest.mark.sanitized
@pytest.mark.parametrize("options", [pytest.param(options, id=name, marks=[NIGHTLY] * (name != "writable"))
                                     for name, options in MOUNTS.items()])
def test_each_first_use_waits_and_sees_all_files(held, options):
    held.put({key: data for number in range(len(USES)) for key, data in below(f"{number}/tmp").items()})
    renamer = held.mount("--writable")
    for number, (name, (use, expected)) in enumerate(USES.items()):
        reader = held.mount(*options)
        rename = held.hold_rename(renamer, f"{number}/tmp", f"{number}/final")
        assert after_rename(held, use, reader.join(f"{number}/final")) == expected, name
        rename.result()


def test_a_close_to_open_reader_of_the_replaced_directory_waits_too(held):
    """As a worker that loads `latest` again, while the trainer replaces it."""
    held.put({key: b"old" for key in below("final")})
    renamer, reader = held.mount("--writable"), held.mount("--writable")
    assert pathlib.Path(reader.join("final/config")).read_bytes() == b"old"  # the daemon now knows all names
    shutil.rmtree(renamer.join("final"))
    rename = held.hold_rename(renamer, at="final/weights")
    assert after_rename(held, pathlib.Path(reader.join("final/weights")).read_bytes) == FILES["weights"]
    assert read_tree(reader.join("final")) == FILES
    rename.result()


@pytest.mark.threads
@ALL_STORES
def test_the_loser_of_two_renames_fails_once_the_winner_has_all_files(held):
    held.put({"mine/weights": b"lost"})
    winner, loser, reader = held.mount("--writable"), held.mount("--writable"), held.mount()
    assert not os.path.exists(loser.join("final"))
    rename = held.hold_rename(winner)
    second = held.waiting(os.rename, loser.join("mine"), loser.join("final"))
    assert after_rename(held, read_tree, reader.join("final")) == FILES
    assert second.exception().errno == errno.ENOTEMPTY
    assert read_tree(loser.join("final")) == FILES
    rename.result()


def test_a_rename_that_meets_the_lock_only_with_its_own_waits_too(held):
    """Both have found the target empty."""
    held.put({"mine/weights": b"lost"})
    winner, loser = held.mount("--writable"), held.mount("--writable")
    renames = []

    def overtake(request):
        if request.command == "PUT" and names_lock(request):
            held.rule = lambda _: None
            renames.append(held.hold_rename(winner))

    held.rule = overtake
    with pytest.raises(OSError) as failure:
        after_rename(held, os.rename, loser.join("mine"), loser.join("final"))
    assert failure.value.errno == errno.ENOTEMPTY and read_tree(loser.join("final")) == FILES
    renames[0].result()


def test_a_waiting_rename_succeeds_if_the_first_one_is_rolled_back(held):
    held.put({"mine/weights": b"mine"})
    first, second = held.mount("--writable"), held.mount("--writable")
    rename = held.hold_rename(first)
    waiting = held.waiting(os.rename, second.join("mine"), second.join("final"))
    full = 400, {"x-amz-request-id": "1"}, b"<Error><Code>QuotaExceeded</Code></Error>"
    held.store = lambda request: full if request.command == "PUT" and "final/sub/last" in request.text \
        else held.forward(request)
    held.release()
    waiting.result()
    assert isinstance(rename.exception(), OSError)
    assert held.files() == below("tmp") | {"final/weights": b"mine"}


@pytest.mark.parametrize("old, inside", [("run/final", ""), pytest.param("run", "final/", marks=NIGHTLY)])
def test_a_rename_of_the_unfinished_directory_moves_all_its_files(held, old, inside):
    held.put({"run/log": b""})
    first, second = held.mount("--writable"), held.mount("--writable")
    rename = held.hold_rename(first, new="run/final")
    after_rename(held, os.rename, second.join(old), second.join("best"))
    rename.result()
    assert {key: data for key, data in held.files().items() if data} == below(f"best/{inside}".rstrip("/"))


@NIGHTLY
@pytest.mark.parametrize("held", ["proof", on("seaweedfs")], indirect=True)
def test_a_lock_that_stays_until_the_old_keys_are_gone_is_never_listed(held):
    reader = held.mount()
    renamer = held.mount("--writable")
    held.hold(lambda request: request.command == "DELETE" and "tmp/sub/last" in request.text)
    rename = held.pool.submit(os.rename, renamer.join("tmp"), renamer.join("final"))
    wait_for(held.holding.is_set)
    assert after_rename(held, read_tree, reader.join("final")) == FILES
    rename.result()


@NIGHTLY
def test_a_lock_on_a_later_page_restarts_the_listing(held):
    """The first page has gone to the application, and lacks the name whose copy is held."""
    names = [f"-{number:04}" for number in range(1100)]
    held.put({f"many/{name}": b"x" for name in names})
    renamer, reader = held.mount("--writable"), held.mount()
    rename = held.hold_rename(renamer, "many", at="final/-0500")
    assert sorted(after_rename(held, os.listdir, reader.join("final"))) == names
    rename.result()


def test_the_parent_and_the_siblings_do_not_wait(held):
    """So many small directories are listed by recursive listings, which contain the lock."""
    siblings = {f"runs/{name}{number}/f": b"f" for name in "az" for number in range(20)}
    held.put(siblings)
    began = time.time()
    rename = held.hold_rename(held.mount("--writable"), new="runs/final")
    reader = held.mount()
    assert len(os.listdir(reader.join("runs"))) == len(siblings) + 1
    for key, data in siblings.items():
        assert os.listdir(reader.join(os.path.dirname(key))) == ["f"] and reader.read(key) == data
    assert any("start-after" in request.query for request in held.requests)
    times = {entry.name: entry.stat().st_mtime for entry in os.scandir(reader.join("runs"))}
    assert times["final"] >= int(began), "a job that deletes the oldest checkpoint would choose this one"
    assert after_rename(held, read_tree, reader.join("runs/final")) == FILES
    rename.result()


@NIGHTLY
@pytest.mark.parametrize("path", ["", "/final"], ids=["below", "root"])
def test_warming_waits(held, path):
    rename = held.hold_rename(held.mount("--writable"))
    reader = held.mount(path=path)
    after_rename(held, reader.warm, "" if path else "final")
    rename.result()
    downloads = reader.requests()["gets"]
    assert read_tree(reader.join("" if path else "final")) == FILES and reader.requests()["gets"] == downloads


@NIGHTLY
def test_an_expired_listing_does_not_stand_in_for_a_long_wait(fast_clock, held):
    held.put({"final/old": b"old"})
    renamer, reader = held.mount("--writable"), held.mount("--metadata-ttl", "1")
    assert os.listdir(reader.join("final")) == ["old"]
    directory = os.open(reader.join("final"), os.O_PATH)
    os.unlink(renamer.join("final/old"))
    held.lock_age = -HOUR
    rename = held.hold_rename(renamer)
    fast_clock.wait(2)
    listing = held.waiting(read_tree, f"/proc/self/fd/{directory}")
    fast_clock.wait(20)
    held.release()
    assert listing.result() == FILES
    os.close(directory)
    rename.result()


@NIGHTLY
def test_all_nodes_of_a_cluster_wait_although_they_share_listings(zc, held):
    nodes = Nodes(zc)
    readers = [nodes.start(number, held.source, "--metadata-ttl", "1h", env=held.env) for number in (1, 2, 3)]
    nodes.meet(*readers)
    rename = held.hold_rename(held.mount("--writable"))
    trees = [held.waiting(read_tree, reader.join("final")) for reader in readers[:2]]
    held.release()
    rename.result()
    assert [tree.result() for tree in trees] + [read_tree(readers[2].join("final"))] == [FILES] * 3


@NIGHTLY
def test_a_gateway_lists_all_files(zc, held):
    client = Gateway(zc, held.source, serve=True, env=held.env).client()
    rename = held.hold_rename(held.mount("--writable"))
    page = after_rename(held, lambda: client.list_objects_v2(Bucket="data", Prefix="final/"))
    assert [entry["Key"] for entry in page["Contents"] if entry["Size"]] == list(below("final"))
    rename.result()


@NIGHTLY
@ALL_STORES
def test_one_long_copy_counts_as_progress(fast_clock, held):
    """Only the daemons' clocks run fast, so the store's dates are made too early to matter."""
    held.lock_age = -HOUR
    rename = held.hold_rename(held.mount("--writable", "--write-timeout", "1h"))
    tree = held.waiting(read_tree, held.mount().join("final"))
    fast_clock.wait(100)
    held.release()
    assert tree.result() == FILES and not held.advised_commands()
    rename.result()
    assert held.files() == below("final")


@NIGHTLY
def test_the_copies_of_an_earlier_release_count_as_progress(zc, held):
    """Its lock seems an hour old."""
    def backdate(request):
        status, headers, body = held.forward(request)
        if is_poll(request):
            headers["last-modified"] = email.utils.formatdate(created - HOUR, usegmt=True)
        return status, headers, body

    earlier = Zcache(release_binary(RELEASE_0_10), os.path.join(zc.work, "earlier"))
    created, held.store = time.time(), backdate
    try:
        rename = held.hold_rename(earlier.mount(held.source, "--writable", env=held.env))
        assert after_rename(held, read_tree, held.mount().join("final")) == FILES
        rename.result()
    finally:
        held.release()
        earlier.finish()


@NIGHTLY
@pytest.mark.parametrize("command", ["ls final", "mv -T mine final"])
def test_a_signal_and_an_unmount_end_the_wait(held, command):
    held.put({"mine/weights": b"mine", "other/f": b"f"})
    rename = held.hold_rename(held.mount("--writable"))
    reader = held.mount("--writable", "--max-threads", "1")
    other = os.open(reader.join("other"), os.O_PATH)  # a rename locks its parent
    with subprocess.Popen(["sh", "-c", f'cd "$0" && exec {command}', reader.path]) as process:
        ended = held.waiting(process.wait)
        assert read_tree(f"/proc/self/fd/{other}") == {"f": b"f"}
        os.close(other)
        process.terminate()
        assert ended.result() == -signal.SIGTERM
    reader.umount().check_returncode()
    held.release()
    rename.result()
    assert held.files() == below("final") | {"mine/weights": b"mine", "other/f": b"f"}


@stores_of("gcs", "azure")
def test_directories_without_a_lock_cost_no_request(held):
    held.put({"full/.metadata": b"m", "full/data": b"d", f"other/{LOCK}": b"a file with content is no lock"})
    writer = held.mount("--writable")
    with pytest.raises(OSError) as failure:
        os.rename(writer.join("tmp"), writer.join("full"))
    assert failure.value.errno == errno.ENOTEMPTY
    os.rename(writer.join("tmp"), writer.join("final"))
    held.requests.clear()
    reader = held.mount("--prefetch", "off")
    assert read_tree(reader.join("final")) == FILES and not os.path.exists(reader.join("full/missing"))
    assert os.listdir(reader.join("other")) == [LOCK]
    assert not any(map(names_lock, held.requests))


@NIGHTLY
def test_a_listing_that_no_call_waits_for_does_not_delay_an_upgrade(zc, held):
    rename = held.hold_rename(held.mount("--writable"))
    reader = held.mount()
    os.stat(reader.join("final"))
    zc.ok("upgrade", "--program", zc.binary, reader)
    reader.pid = reader.status()["pid"]
    assert after_rename(held, read_tree, reader.join("final")) == FILES
    rename.result()
