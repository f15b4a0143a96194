# SPDX-License-Identifier: Apache-2.0
# ruff: noqa: F811 (parameters name imported fixtures)
"""Compatibility tests against the previous release: its caches, staged files, leases, running mounts and cluster
protocol must work with this build, and the reverse. test_stored_data.py has the stored data of all releases."""

import copy
import os
import random
import shutil
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from support.data import make_bytes
from support.fragments import preempt, wait_for_running_uploads
from support.global_locks import await_waiters, bucket, count_together, locker  # noqa: F401
from support.handover import Program
from support.keeper import end, keeper, kill  # noqa: F401
from support.loopback import Nodes
from support.recorded_bucket import DEFERRED, save_by_rename, save_in_place, staged_files
from support.releases import PREVIOUS, release_binary
from support.upgrade import gone
from support.zcache import wait_for

FILES = {f"d/{i}": make_bytes(100_000, i) for i in range(20)} | {"large": make_bytes(9 << 20, 0)}


@pytest.fixture
def release(request, zc, work):
    """Provides a copy of `zc` that runs a released binary. Its mounts are cleaned up together with those of `zc`."""
    if getattr(request, "param", PREVIOUS) == "HEAD":  # this build, as the release that it will become
        binary = shutil.copy(zc.binary, os.path.join(work, "zcache"))
    else:
        binary = release_binary(PREVIOUS)
    old = copy.copy(zc)
    old.binary, old.place = binary, zc.place
    return old


@pytest.fixture
def store(proxy, new_bucket):
    """Provides (source URL, environment, fault proxy in front of the store, function that returns an object's
    contents)."""
    faults, server = proxy
    bucket = new_bucket(server, FILES)

    def get(key):
        return server.client().get_object(Bucket=bucket, Key=key)["Body"].read()

    return f"s3://{bucket}", {**server.env(), "AWS_ENDPOINT_URL": faults.url}, faults, get


for_plain_and_key = pytest.mark.parametrize("secret", [False, True], ids=["plain", "key"])


def key_option(work):
    key = Path(work, "key")
    key.touch(0o600)
    key.write_text("A" * 43 + "=\n", encoding="ascii")
    return ["--cluster-key", key]


def reads_all_files(mount):
    return all(mount.read(name) == data for name, data in FILES.items())


def test_a_kept_cache_changes_between_a_release_and_this_build(zc, release, store):
    source, env, _, _ = store
    point, cache = zc.place()
    saved = {}
    for step, build in enumerate([release, zc, release, zc]):
        m = build.mount(source, "--writable", "--prefetch", "off", env=env, keep=True, point=point, cache=cache)
        assert reads_all_files(m) and {name: m.read(name) for name in saved} == saved
        assert (m.requests()["gets"] > 0) == (step == 0)
        saved[f"d/step-{step}"] = make_bytes(1000, step)
        Path(m, f"d/step-{step}").write_bytes(saved[f"d/step-{step}"])
        assert m.umount().returncode == 0


@pytest.mark.parametrize("old_one", [1, 2], ids=["is-joined", "joins"])
@for_plain_and_key
def test_a_released_and_a_current_node_share_cached_data(zc, release, store, work, old_one, secret):
    """A released node and a current node agree on the hash ring, and the second node reads the first node's cached
    data."""
    source, env, faults, _ = store
    options = key_option(work) * secret
    nodes = [Nodes(release if i == old_one else zc).start(i, source, *options, env=env) for i in (1, 2)]
    Nodes.meet(*nodes)
    assert reads_all_files(nodes[0])
    faults.fault("denied", 1, 0, "/d/")
    assert reads_all_files(nodes[1])
    assert nodes[1].status()["cluster"]["peer"]["bytes_in"] > 0
    assert nodes[old_one - 1].umount().returncode == 0
    wait_for(lambda: nodes[2 - old_one].status()["cluster"]["nodes"] == 1)


@pytest.mark.parametrize(("secret", "model_mib", "records_mib"), [
    pytest.param(True, 36, 9, id="key-small"), pytest.param(False, 130, 40, id="plain", marks=pytest.mark.nightly),
    pytest.param(True, 130, 40, id="key", marks=pytest.mark.nightly)])
@pytest.mark.usefixtures("idle_clock")
def test_a_mixed_cluster_returns_the_right_bytes_of_each_version(zc, release, store, work, secret, model_mib,
                                                                 records_mib):
    """All nodes read at once, so each build owns, relays and receives data of the other. Each build overwrites once.
    At the end, one node of each build reads a third version and leaves before the others have read it."""
    def read(node, files):
        rng = random.Random(node.path)
        with open(node.join("records"), "rb", buffering=0) as records:
            for offset in rng.sample(range(len(files["records"])), 40):
                assert os.pread(records.fileno(), 70_000, offset) == files["records"][offset:offset + 70_000]
        return [name for name, data in files.items() if node.read(name) != data]

    def overwrite(writer, version):
        files = {name: make_bytes(size, f"{version}{name}") for name, size in sizes.items()}
        for name, data in files.items():
            Path(writer, name).write_bytes(data)
        return files

    def check(readers, files):
        with ThreadPoolExecutor(len(readers)) as pool:
            assert list(pool.map(read, readers, [files] * len(readers))) == [[]] * len(readers)

    source, env, _, _ = store
    options = ["--writable", "--metadata-ttl", "1h", *key_option(work) * secret]
    nodes = [Nodes(release if i % 2 else zc).start(i, source, *options, env=env) for i in range(1, 5)]
    Nodes.meet(*nodes)
    sizes = {"model": model_mib << 20, "records": records_mib << 20} | {f"d/{i}": 100_000 for i in range(20)}
    for version, writer in enumerate(nodes[:2]):
        check(nodes, overwrite(writer, version))
    for node in nodes:
        peer = node.status()["cluster"]["peer"]
        assert peer["bytes_in"], peer
        assert peer["bytes_out"] or node not in nodes[:2], peer  # the slowest reader may never have what others need
    files = overwrite(nodes[0], 2)
    for leaver in nodes[1], nodes[0]:
        check([leaver], files)
        assert leaver.umount().returncode == 0
    check(nodes[2:], files)


@pytest.mark.usefixtures("idle_clock")
@pytest.mark.parametrize("relay", [1, 4], ids=["released-relay", "new-relay"])
def test_relayed_changes_are_visible_at_once_beside_a_released_node(zc, release, store, relay):
    """The node with the lowest ID relays. IDs are random, so the test restarts its relay with the lowest one."""
    source, env, _, _ = store

    def start(i, **kw):
        return Nodes(release if i == 1 else zc).start(i, source, "--writable", env=env, **kw)

    point, cache = zc.place()
    assert start(1, point=point, cache=cache).umount().returncode == 0
    (id_file,) = Path(cache).glob("*.node")
    id_file.write_text(f"{1:032x}\n", encoding="ascii")
    nodes = [start(i, point=point, cache=cache) if i == relay else start(i) for i in range(1, 11)]
    Nodes.meet(*nodes)
    for step, writer in enumerate([nodes[1], nodes[0], nodes[2]]):
        with open(writer.join(f"d/step-{step}"), "wb") as f:
            f.write(make_bytes(100, step))
        stale = [i for i, node in enumerate(nodes) if f"step-{step}" not in os.listdir(node.join("d"))]
        assert not stale, f"step {step}: {zc.log_tail()}"
    assert nodes[relay - 1].status()["cluster"]["peer"]["notices_relayed"]


def test_a_refresh_reaches_a_released_node(zc, release, store):
    source, env, _, _ = store
    old, new = (Nodes(z).start(i, source, "--metadata-ttl", "1h", env=env) for i, z in enumerate([release, zc], 1))
    Nodes.meet(old, new)
    assert reads_all_files(old)
    with open(zc.mount(source, "--writable", env=env).join("d/0"), "wb") as f:
        f.write(b"new")
    zc.ok("refresh", "--cluster", new.join("d"))
    assert old.read("d/0") == b"new"


def test_files_that_a_killed_release_staged_are_uploaded(zc, release, store):
    """A released daemon is killed with files that were closed but could not be uploaded. This build uploads them."""
    source, env, faults, get = store
    written = {"new": make_bytes(5000, -1), "d/0": make_bytes(7000, -2), "long": make_bytes(20 << 20, -3)}
    first = release.mount(source, "--writable", "--write-back", env=env)
    for method in "PUT", "POST":
        faults.fault("slowdown", 1, 0, method + " /")
    for name, data in written.items():
        with open(first.join(name), "wb") as f:
            f.write(data)
    first.kill()
    faults.clear()
    second = zc.mount(source, "--writable", env=env, point=first.path, cache=first.cache)
    assert {name: second.read(name) for name in written} == written
    assert second.umount().returncode == 0
    assert {name: get(name) for name in written} == written


@pytest.mark.parametrize("release", [PREVIOUS, "HEAD"], indirect=True)
def test_open_files_survive_an_upgrade_and_a_rollback(zc, release, store):
    """This build takes over a mount with a reader and a writer from the release, which then takes it back."""
    source, env, _, get = store
    m = release.mount(source, "--writable", env=env)
    with open(m.join("large"), "rb") as reader, open(m.join("new"), "wb", buffering=0) as writer:
        assert reader.read(10) == FILES["large"][:10]
        writer.write(b"before, ")
        for binary in zc.binary, release.binary:
            assert "took over" in zc.ok("upgrade", "--program", binary, m.path, env=env).stdout
            m.pid = m.status()["pid"]
            assert os.path.samefile(f"/proc/{m.pid}/exe", binary)
        assert reader.read() == FILES["large"][10:]
        writer.write(b"after")
    assert get("new") == b"before, after" and reads_all_files(m)
    zc.ok("umount", m.path)
    m.ended()


@pytest.mark.parametrize("release", [PREVIOUS, "HEAD"], indirect=True)
@pytest.mark.parametrize("mode", [[], ["--write-back"]], ids=["close-waits", "write-back"])
def test_an_upgrade_keeps_every_kind_of_writer(zc, release, store, mode):
    """The last file exceeds the cache."""
    source, env, _, get = store
    m = release.mount(source, "--writable", *mode, env=env, size="56MiB")
    flags = {"new": os.O_CREAT, "d/0": os.O_TRUNC, "d/1": os.O_APPEND, "d/2": 0, "synced.tmp": os.O_CREAT,
             "model.tmp": os.O_CREAT}
    with Program(m.path) as job:
        job.run(f"fds = [open_in(name, os.O_WRONLY | flag) for name, flag in {flags}.items()]")
        job.run("for fd in fds: os.write(fd, b'one')")
        job.run("os.fsync(fds[-2]); os.write(fds[-1], bytes(70 << 20))")
        zc.ok("upgrade", "--program", zc.binary, m.path, env=env)
        m.pid = m.status()["pid"]
        job.run("os.write(fds[-1], bytes(40 << 20))")
        job.run("for fd in fds: os.write(fd, b'two'); os.fsync(fd); os.close(fd)")
    os.rename(m.join("model.tmp"), m.join("model"))
    assert m.umount().returncode == 0
    assert [get(name) for name in ("new", "d/0", "synced.tmp")] == [b"onetwo"] * 3
    assert (get("d/1"), get("d/2")) == (FILES["d/1"] + b"onetwo", b"onetwo" + FILES["d/2"][6:])
    assert get("model") == b"one" + bytes(110 << 20) + b"two"


# ------------------------------------------------------------------ staged files, attributes and locks


def hand_over(zc, mount, binary, env):
    assert "took over" in zc.ok("upgrade", "--program", binary, mount, env=env).stdout
    previous, mount.pid = mount.pid, mount.status()["pid"]
    gone(previous)
    return mount


def replace_daemon(successor, mount, way, options, env):
    """Returns the mount after `successor` has taken it over, or has mounted it again after a crash."""
    if way == "handover":
        return hand_over(successor, mount, successor.binary, env)
    mount.kill()
    return successor.mount(mount.source, *options, env=env, keep=True, point=mount.path, cache=mount.cache)


@pytest.mark.nightly
@pytest.mark.parametrize("way", ["handover", "crash"])
def test_fragments_keep_their_state_and_bytes_through_an_upgrade_and_a_rollback(zc, release, store, work, way):
    def states():
        return {path: (file["superseded"], file["size"]) for path, file in staged_files(m).items()}

    source, env, _, get = store
    superseded = {"saved": True, "d/0": True, "removed/f": True, "renamed/f": False, "d/1": False}
    expected = {path: (state, 1000) for path, state in superseded.items()}
    m = release.mount(source, "--writable", env=env, keep=True)
    preempt(m, *superseded)
    Path(m, "saved").write_bytes(b"later")
    os.unlink(m.join("d/0"))
    os.rmdir(m.join("removed"))
    os.rename(m.join("renamed"), m.join("final"))
    wait_for(lambda: states() == expected)
    for successor in zc, release, zc:
        m = replace_daemon(successor, m, way, ["--writable"], env)
        assert states() == expected
        assert "its directory was renamed" in staged_files(m)["renamed/f"]["error"]
    for number, file in enumerate(staged_files(m).values()):
        zc.ok("staged", "save", m, file["id"], f"{work}/{number}")
        assert Path(work, str(number)).read_bytes() == bytes(1000)
    zc.fails("umount", m, words="does not have 2 files", status=1)
    m.ended()
    assert (get("saved"), get("d/1")) == (b"later", FILES["d/1"])


@pytest.mark.nightly
@pytest.mark.parametrize("way", ["handover", "crash"])
def test_the_deferred_renames_of_a_release_keep_their_order(zc, release, store, way):
    """Each version of `latest` must follow its checkpoint."""
    def wait_until_all_fail():
        wait_for(lambda: all(file.get("error") for file in staged_files(m).values()))
        wait_for_running_uploads(m)

    source, env, faults, get = store
    options = ["--writable", *DEFERRED]
    m = release.mount(source, *options, env=env, keep=True)
    faults.fault("denied", 1, 0, "PUT")
    for step in "12":
        save_by_rename(m.join(f"step-{step}"), step.encode())
        save_in_place(m.join("latest"), step.encode())
    wait_until_all_fail()
    refusals = faults.stats()["faults"]
    m = replace_daemon(zc, m, way, options, env)
    wait_for(lambda: faults.stats()["faults"] > refusals)  # until its own attempt, it lists the recorded errors
    wait_until_all_fail()
    assert m.read("latest") == b"2"
    faults.clear()
    faults.fault("denied", 1, 0, f"PUT /{source.removeprefix('s3://')}/step-2")
    zc.ok("staged", "retry", m, staged_files(m)["step-1"]["id"])
    wait_for(lambda: m.status()["stage"]["unsent"] == 2)
    wait_until_all_fail()
    assert (get("step-1"), get("latest")) == (b"1", b"1")
    faults.clear()
    assert m.umount().returncode == 0
    assert (get("step-2"), get("latest")) == (b"2", b"2")


@pytest.mark.nightly
def test_a_release_and_this_build_read_each_others_attribute_records(zc, release, store):
    source, env, _, _ = store
    for name, writer, reader in ("d/0", release, zc), ("d/1", zc, release):
        m = writer.mount(source, "--writable", "--persist-attributes", env=env)
        os.chmod(m.join(name), 0o755)
        os.utime(m.join(name), (5, 5))
        assert m.umount().returncode == 0
        found = os.stat(reader.mount(source, "--persist-attributes", env=env).join(name))
        assert found.st_mode & 0o100 and found.st_mtime == 5


def mount_with_locks(zc, bucket):
    return zc.mount(f"s3://{bucket.name}", "--writable", "--global-locks", server=bucket.proxy)


@pytest.mark.nightly
def test_a_release_and_this_build_respect_each_others_leases(zc, release, bucket, locker):
    mounts = [mount_with_locks(build, bucket) for build in (release, zc)]
    old, new = (locker(m, "a.lock") for m in mounts)
    for holder, rival in (old, new), (new, old):
        holder.lock()
        assert rival.is_refused()
        holder.unlock()
    assert count_together(mounts, "blocking", 3) == (6, 1)
    assert [m.status()["locks"]["taken_over"] for m in mounts] == [0, 0]


@pytest.mark.nightly
@pytest.mark.needs("root")
@pytest.mark.parametrize("way", ["handover", "crash"])
def test_locks_and_waiters_survive_an_upgrade_and_a_rollback(zc, release, bucket, keeper, locker, way):
    keeper(binary=release.binary)
    m, other = mount_with_locks(release, bucket), bucket.mount()
    holder, remote_holder = locker(m, "a.lock").lock(), locker(other, "b.lock").lock()
    waiter, rival = locker(m, "b.lock").begin(), locker(other, "a.lock")
    for successor in zc, release, zc:
        await_waiters(m, "/b.lock")
        wait_for(lambda m=m: m.status()["keeper"])
        m = replace_daemon(successor, m, way, ["--writable", "--global-locks"], bucket.proxy.env())
        assert rival.is_refused() and locker(m, "a.lock").is_refused() and waiter.waits()
    holder.unlock()
    remote_holder.unlock()
    rival.lock()
    assert waiter.finish()[0] == 0
    assert [where.status()["locks"][name] for where in (m, other) for name in ("lost", "taken_over")] == [0] * 4
