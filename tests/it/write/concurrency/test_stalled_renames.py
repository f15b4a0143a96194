# SPDX-License-Identifier: Apache-2.0
# ruff: noqa: F811 (parameters name imported fixtures)
"""A directory whose rename has stalled cannot be read. It can be removed, completed by its renamer, or cleared by the
command in the log."""

import os
import pathlib
import shutil
import signal
import subprocess
import time

import pytest
from botocore.exceptions import ClientError
from support.gateway import Gateway
from support.held_renames import (CLOUDS, FILES, HOUR, LOCK, below, fails_with_eio, held_bucket, is_poll,  # noqa: F401
                                  names_lock, read_tree, stores_of)
from support.idle_clock import IDLE_CLOCK
from support.zcache import wait_for

ALL_STORES = stores_of("proof", "minio", "seaweedfs", *CLOUDS)
NIGHTLY = pytest.mark.nightly
COPIED = {name: data for name, data in FILES.items() if name != "sub/last"}
REMOVERS = {"rmtree": shutil.rmtree, "rm": lambda path: subprocess.run(["rm", "-rf", path], check=True),
            "find": lambda path: subprocess.run(["find", path, "-delete"], check=True)}


def mount_again(held, lost):
    return held.mount("--writable", point=lost.path, cache=lost.cache)


@pytest.mark.sanitized
@ALL_STORES
@pytest.mark.parametrize("options", [[], ["--writable"],
                                     pytest.param(["--writable", "--metadata-ttl", "1h"], marks=NIGHTLY)],
                         ids=["read-only", "writable", "ttl"])
def test_no_file_can_be_read_until_the_advised_command_has_run(held, options):
    held.put({"mine/weights": b"mine"})
    held.lose_renamer()
    m = held.mount(*options)
    calls = [lambda: read_tree(m.join("final")), lambda: m.read("final/config"), lambda: m.read("final/sub/deep/early"),
             lambda: os.stat(m.join("final/sub/last"))]
    if options:
        calls += [lambda: os.rename(m.join("mine"), m.join("final")),
                  lambda: os.rename(m.join("final"), m.join("best")),
                  lambda: os.rename(m.join("final/sub"), m.join("sub")), lambda: pathlib.Path(m, "final/new").touch()]
    else:
        calls += [lambda: os.listdir(m.join("final"))]
    for call in calls:
        with fails_with_eio():
            call()
    assert read_tree(m.join("tmp")) == FILES and os.path.isdir(m.join("final"))
    held.follow_advice()
    assert read_tree(m.join("final")) == COPIED
    assert held.files() == below("tmp") | below("final", COPIED) | {"mine/weights": b"mine"}


@stores_of("proof", "minio", *CLOUDS)  # SeaweedFS keeps all nested directories that have no markers
@pytest.mark.parametrize("remover", ["rmtree", "rm", pytest.param("find", marks=NIGHTLY)])
def test_the_directory_can_be_removed_and_its_name_used_again(held, remover):
    held.put({"tmp/#link.rclonelink": b"config"})
    lost = held.lose_renamer()
    m = held.mount("--writable")
    REMOVERS[remover](m.join("final"))
    assert not os.path.exists(m.join("final"))
    os.unlink(m.join("tmp/#link"))
    os.rename(m.join("tmp"), m.join("final"))
    assert read_tree(m.join("final")) == FILES
    mount_again(held, lost)
    assert held.files() == below("final")


@pytest.mark.sanitized
@ALL_STORES
def test_the_renamer_completes_it_and_no_mount_keeps_the_partial_listing(held):
    lost = held.lose_renamer()
    readers = held.mount("--metadata-ttl", "1h"), held.mount("--writable", "--metadata-ttl", "1h")
    assert os.listdir(readers[1].join("final/sub")) == ["deep"]
    with fails_with_eio():
        os.listdir(readers[0].join("final"))
    assert read_tree(mount_again(held, lost).join("final")) == FILES
    assert [read_tree(reader.join("final")) for reader in readers] == [FILES] * 2


@NIGHTLY
@pytest.mark.parametrize("cleared", [False, True])
def test_mounts_wait_for_a_resumed_rename(held, cleared):
    lost = held.lose_renamer()
    reader = held.mount()
    with fails_with_eio():
        os.listdir(reader.join("final"))
    if cleared:
        held.follow_advice()
    written = held.client.head_object(Bucket=held.name, Key="final/config")["LastModified"].timestamp()
    wait_for(lambda: time.time() > written + 1)  # the store dates the renewal in whole seconds
    held.lock_age = 0
    held.hold(lambda request: request.command == "PUT" and "final/sub/last" in request.text)
    renamer = held.pool.submit(mount_again, held, lost)
    wait_for(held.holding.is_set)
    tree = held.waiting(read_tree, reader.join("final"))
    held.release()
    assert tree.result() == FILES
    renamer.result()
    assert held.files() == below("final")


@NIGHTLY
def test_a_waiting_call_fails_even_if_the_lock_is_dated_in_the_future(fast_clock, held):
    held.lose_renamer()
    held.lock_age = -HOUR
    began = fast_clock.now()
    with fails_with_eio():
        os.listdir(held.mount().join("final"))
    assert fast_clock.now() - began >= 60 and held.advised_commands()


@NIGHTLY
def test_a_lock_that_is_listed_but_missing_does_not_hang_a_listing(fast_clock, held):
    held.put({f"tmp/{LOCK}": b""})
    missing = 404, {"x-amz-request-id": "1", "content-length": "0"}, b""
    held.rule = lambda request: missing if is_poll(request) else None
    with fails_with_eio():
        os.listdir(held.mount().join("tmp"))


@NIGHTLY
@pytest.mark.parametrize("successor", [False, True])
@stores_of("proof", "gcs", "azure")
def test_a_suspended_renamer_deletes_nothing_after_its_directory_was_removed(zc, held, successor):
    """The successor's files are equal to the first rename's copies."""
    zc.use_idle_clock()
    renamer = held.mount("--writable", "--write-timeout", "1h")
    rename = held.hold_rename(renamer)
    held.held_requests, held.lock_age = lambda _: False, HOUR
    os.kill(renamer.pid, signal.SIGSTOP)
    try:
        m = held.mount("--writable")
        shutil.rmtree(m.join("final"))
        if successor:
            shutil.copytree(m.join("tmp"), m.join("again"))
            os.rename(m.join("again"), m.join("final"))
        held.release()
        IDLE_CLOCK.skip(61)
    finally:
        os.kill(renamer.pid, signal.SIGCONT)
    with fails_with_eio():
        rename.result()
    assert held.files().items() >= (below("tmp") | (below("final") if successor else {})).items()
    assert f"final/{LOCK}" not in held.files()


@stores_of("proof")
def test_a_lock_that_cannot_be_deleted_does_not_block_the_complete_directory(zc, held):
    denied = 403, {"x-amz-request-id": "1"}, b"<Error><Code>AccessDenied</Code></Error>"
    held.rule = lambda request: denied if request.command == "DELETE" and names_lock(request) else None
    renamer = held.mount("--writable")
    os.rename(renamer.join("tmp"), renamer.join("final"))
    held.rule, held.lock_age = lambda _: None, HOUR
    for m in held.mount(), renamer:
        assert read_tree(m.join("final")).items() > FILES.items()
    os.unlink(renamer.join("final", LOCK))


@NIGHTLY
@pytest.mark.parametrize("name", ["data", "it's $(here) `and`\nthere", "-rf *"])
def test_the_advice_clears_a_data_set_whose_old_lock_was_left_behind(held, name):
    """The mount gets its endpoint from an option, and the lock is in the root of its source."""
    held.put(below(f"sets/{name}") | {f"sets/{name}/{LOCK}": b"", f"sets/{LOCK}": b""})
    held.lock_age, env = HOUR, held.env | {"AWS_ENDPOINT_URL": held.url + "/wrong"}
    m = held.zc.mount(f"/sets={held.source}/sets", "--endpoint-url", held.url, env=env)
    for _ in range(2):
        with fails_with_eio():
            read_tree(m.join("sets"))
        held.follow_advice(env)
    assert read_tree(m.join("sets")) == below(name)


@NIGHTLY
@pytest.mark.parametrize("options", [[], ["--writable"]], ids=["read-only", "writable"])
def test_a_server_refuses_the_files_until_its_advice_is_followed(zc, held, options):
    held.lose_renamer()
    client = Gateway(zc, held.source, *options, serve=True, env=held.env).client()
    with pytest.raises(ClientError) as failure:
        client.list_objects_v2(Bucket="data", Prefix="final/")
        client.get_object(Bucket="data", Key="final/config")
    assert failure.value.response["ResponseMetadata"]["HTTPStatusCode"] >= 500
    held.follow_advice()
    assert client.get_object(Bucket="data", Key="final/config")["Body"].read() == FILES["config"]


@NIGHTLY
@pytest.mark.parametrize("options", [[], ["--writable"]], ids=["read-only", "writable"])
def test_warming_and_snapshots_report_the_directory(zc, held, options):
    held.lose_renamer()
    m = held.mount(*options)
    zc.fails("warm", m, words="final")
    zc.fails("snapshot", "save", os.path.join(zc.work, "snapshot"), m, words="final")
