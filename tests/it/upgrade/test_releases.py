# SPDX-License-Identifier: Apache-2.0
"""Compatibility tests against released versions: their caches, staged files, snapshots, running mounts and cluster
protocol must work with this build. All releases but the previous one belong to the long tests."""

import copy
import os
import shutil
import time

import pytest
from support.content import deduplicated
from support.data import make_bytes
from support.handover import Program
from support.keeper import end, keeper, kill  # noqa: F401
from support.loopback import Nodes
from support.recorded_bucket import save_by_rename, staged_files
from support.releases import PREVIOUS, RELEASES, release_binary
from support.zcache import wait_for

pytestmark = pytest.mark.timeout(1800)

WRITING = RELEASES[1:]
TAGGED = RELEASES[4:]  # the releases whose handover state has the tagged format
FILES = {f"d/{i}": make_bytes(100_000, i) for i in range(20)} | {"large": make_bytes(9 << 20, 0)}


@pytest.fixture
def release(request, zc, work):
    """Provides a copy of `zc` that runs a released binary. Its mounts are cleaned up together with those of `zc`."""
    if request.param == "HEAD":  # this build, as the release that it will become
        binary = shutil.copy(zc.binary, os.path.join(work, "zcache"))
    else:
        binary = release_binary(request.param)
    old = copy.copy(zc)
    old.binary, old.place = binary, zc.place
    mount = old.mount  # The first two releases take no options from the environment.
    old.mount = lambda source, *options, **kw: mount(source, "--free-space-ratio", "0", *options, **kw)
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


def for_releases(releases):
    cases = [pytest.param(release, marks=[] if release == PREVIOUS else [pytest.mark.full]) for release in releases]
    return pytest.mark.parametrize("release", cases, indirect=True)


def reads_all_files(mount):
    return all(mount.read(name) == data for name, data in FILES.items())


@for_releases(RELEASES)
def test_a_cache_that_a_release_kept_is_read_without_downloads(zc, release, store):
    source, env, _, _ = store
    first = release.mount(source, env=env, keep=True)
    assert reads_all_files(first) and first.umount().returncode == 0
    second = zc.mount(source, env=env, keep=True, point=first.path, cache=first.cache)
    assert reads_all_files(second) and second.requests()["gets"] == 0


@for_releases(RELEASES[:5])  # these charge each name, and so have to evict one
def test_a_release_punches_no_holes_in_deduplicated_files(zc, release, tmp_path):
    large = make_bytes(40 << 20, 1)
    for name, data in {"a": large, "b": large, "other": large[:6 << 20]}.items():
        (tmp_path / name).write_bytes(data)
    first = zc.mount(f"file://{tmp_path}", keep=True)
    first.warm("a", "b")
    assert deduplicated(first, 2)["deduplicated_bytes"] and first.umount().returncode == 0
    node = Nodes(release).start(1, first.source, keep=True, point=first.path, cache=first.cache, size="84MiB")
    assert node.status()["cache"]["complete"] == 2
    node.warm("other")
    with open(node.backing_file(len(large)), "rb") as remaining:
        assert remaining.read() == large
    assert node.read("a") == node.read("b") == large


@for_releases(RELEASES)
@pytest.mark.parametrize("old_one", [1, 2], ids=["is-joined", "joins"])
@pytest.mark.parametrize("secret", [False, True], ids=["plain", "key"])
def test_a_released_and_a_current_node_share_cached_data(zc, release, store, work, old_one, secret):
    """A released node and a current node agree on the hash ring, and the second node reads the first node's cached
    data."""
    source, env, faults, _ = store
    key = os.path.join(work, "key")
    with open(os.open(key, os.O_WRONLY | os.O_CREAT, 0o600), "w", encoding="ascii") as f:
        f.write("A" * 43 + "=\n")
    options = ["--cluster-key", key] * secret
    nodes = [Nodes(release if i == old_one else zc).start(i, source, *options, env=env) for i in (1, 2)]
    Nodes.meet(*nodes)
    assert reads_all_files(nodes[0])
    faults.fault("denied", 1, 0, "/d/")
    assert reads_all_files(nodes[1])
    assert nodes[1].status()["cluster"]["peer"]["bytes_in"] > 0
    assert nodes[old_one - 1].umount().returncode == 0
    wait_for(lambda: nodes[2 - old_one].status()["cluster"]["nodes"] == 1)


@for_releases(RELEASES[:5])
def test_a_node_without_pins_holds_no_replica(zc, release, store):
    source, env, _, _ = store
    old, new = Nodes(release).start(1, source, env=env), Nodes(zc).start(2, source, env=env, keep=True)
    Nodes.meet(old, new)
    zc.fails("pin", old, words=["too old for pins"])
    zc.fails("pin", "--replicas", "2", new, words=[r"can hold it \(1\)"])
    zc.ok("pin", new)
    assert old.umount().returncode == 0 and new.umount().returncode == 0
    downgraded = release.mount(source, env=env, keep=True, point=new.path, cache=new.cache)
    assert reads_all_files(downgraded) and downgraded.requests()["gets"] == 0


@for_releases(["20f968e"])
@pytest.mark.usefixtures("idle_clock")
def test_relayed_changes_are_visible_at_once_beside_a_released_node(zc, release, store):
    """A released node neither relays notices nor shares listings, but changes are visible in both directions."""
    source, env, _, _ = store
    nodes = [Nodes(release if i == 1 else zc).start(i, source, "--writable", env=env) for i in range(1, 11)]
    Nodes.meet(*nodes)
    for step, writer in enumerate([nodes[1], nodes[0], nodes[2]]):
        with open(writer.join(f"d/step-{step}"), "wb") as f:
            f.write(make_bytes(100, step))
        stale = [i for i, node in enumerate(nodes) if f"step-{step}" not in os.listdir(node.join("d"))]
        assert not stale, f"step {step}: {zc.log_tail()}"
    assert any(node.status()["cluster"]["peer"]["notices_relayed"] for node in nodes[1:])


@for_releases(RELEASES[:6])
def test_a_refresh_reaches_a_released_node(zc, release, store):
    source, env, _, _ = store
    old, new = (Nodes(z).start(i, source, "--metadata-ttl", "1h", env=env) for i, z in enumerate([release, zc], 1))
    Nodes.meet(old, new)
    assert reads_all_files(old)
    zc.fails("refresh", old, words="too old")
    if release.binary.endswith(RELEASES[0]):  # It has no change notices.
        zc.fails("refresh", "--cluster", new, words="node n1 is too old")
        return
    with open(zc.mount(source, "--writable", env=env).join("d/0"), "wb") as f:
        f.write(b"new")
    zc.ok("refresh", "--cluster", new.join("d"))
    assert old.read("d/0") == b"new"


@for_releases(["ff52028e"])
def test_a_node_that_ignores_links_is_reported(zc, release, store):
    source, env, _, _ = store
    old, new = Nodes(release).start(1, source, env=env), Nodes(zc).start(2, source, "--writable", env=env)
    Nodes.meet(old, new)
    os.symlink("d", new.join("latest"))
    zc.fails("warm", "--cluster", new.join("latest"), words="node n1 is too old")
    assert "node n1 is too old" in zc.fails("pin", new.join("latest")).stdout


@for_releases(RELEASES)
def test_a_node_keeps_the_identity_that_a_release_gave_it(zc, release, store):
    source, env, _, _ = store
    first = Nodes(release).start(1, source, env=env)
    [was] = first.status()["cluster"]["members"]
    assert first.umount().returncode == 0
    [member] = Nodes(zc).start(1, source, env=env, point=first.path, cache=first.cache).status()["cluster"]["members"]
    assert member["id"] == was["id"]


@for_releases(WRITING)
def test_files_that_a_killed_release_staged_are_uploaded(zc, release, store):
    """A released daemon is killed with files that were closed but could not be uploaded. This build uploads them."""
    source, env, faults, get = store
    written = {"new": make_bytes(5000, -1), "d/0": make_bytes(7000, -2), "long": make_bytes(20 << 20, -3)}
    first = release.mount(source, "--writable", "--write-back", env=env)
    for method in "PUT", "POST":
        faults.fault("slowdown", 1, 0, method + " /")
    if release.binary.endswith("a56782e"):
        # Its records name no base version, so an object is replaced only if the store's whole seconds prove it older.
        time.sleep(3)
    for name, data in written.items():
        with open(first.join(name), "wb") as f:
            f.write(data)
    first.kill()
    faults.clear()
    second = zc.mount(source, "--writable", env=env, point=first.path, cache=first.cache)
    assert {name: second.read(name) for name in written} == written
    assert second.umount().returncode == 0
    assert {name: get(name) for name in written} == written


@for_releases(WRITING)
def test_a_snapshot_that_a_release_saved_mounts_without_listings(zc, release, store, work):
    source, env, _, _ = store
    names = os.path.join(work, "names")
    release.ok("snapshot", "save", names, release.mount(source, env=env).path)
    m = zc.mount(source, "--snapshot", names, env=env)
    lists = m.requests()["lists"]
    assert len(os.listdir(m.join("d"))) == 20 and reads_all_files(m) and m.requests()["lists"] == lists


@for_releases(["0761e2d"])
def test_a_release_without_handover_refuses_an_upgrade_and_keeps_serving(zc, release, store):
    """A released daemon's mount keeps working after `zcache upgrade`, which it refuses."""
    source, env, _, _ = store
    m = release.mount(source, env=env)
    with open(m.join("large"), "rb") as f:
        zc.fails("upgrade", "--program", zc.binary, m.path, env=env, status=1, words="still")
        assert f.read() == FILES["large"] and reads_all_files(m)
    zc.ok("umount", m.path)
    m.ended()


@for_releases(["851bbc6"])
def test_an_upgrade_from_the_untagged_format_is_refused_with_a_remedy(zc, release, store):
    """The release cannot write the tagged format, so it keeps serving its readers and writers and says what to do."""
    source, env, _, get = store
    m = release.mount(source, "--writable", env=env)
    with open(m.join("large"), "rb") as reader, open(m.join("new"), "wb", buffering=0) as writer:
        writer.write(b"before, ")
        zc.fails("upgrade", "--program", zc.binary, m.path, env=env, status=1,
                 words=["still", "unmount and mount again"])
        assert m.status()["pid"] == m.pid
        assert reader.read() == FILES["large"]
        writer.write(b"after")
    assert get("new") == b"before, after"


@for_releases(["851bbc6"])
@pytest.mark.parametrize("stop", [end, kill])
@pytest.mark.parametrize("old_keeper", [True, False], ids=["its-keeper", "new-keeper"])
def test_readers_of_the_untagged_format_continue(zc, release, store, keeper, stop, old_keeper):  # noqa: F811
    """Under a keeper, this build recovers the release's mount as after a crash, and later hands it over whole."""
    source, env, _, get = store
    keeper(binary=release.binary if old_keeper else zc.binary)
    options = ["--writable", "--prefetch", "off"]
    m = release.mount(source, *options, env=env)
    with open(m.join("large"), "rb", buffering=0) as reader:
        assert reader.read(10) == FILES["large"][:10]
        stop(m)
        m = zc.mount(source, *options, env=env, point=m.path, cache=m.cache)
        assert m.status()["taken_over"] == 1
        assert reader.readall() == FILES["large"][10:] and reads_all_files(m)
    with Program(m.path) as writer:
        writer.run("f = open_in('new', os.O_WRONLY | os.O_CREAT); os.write(f, b'before, ')")
        end(m)
        m = zc.mount(source, *options, env=env, point=m.path, cache=m.cache)
        writer.run("os.write(f, b'after'); os.close(f)")
    assert get("new") == b"before, after"


@for_releases([*TAGGED, "HEAD"])
def test_open_files_survive_an_upgrade_and_a_rollback(zc, release, store):
    """This build takes over a mount with a reader and a writer from every release with the tagged format, and that
    release takes it back."""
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


@for_releases([*TAGGED, "HEAD"])
@pytest.mark.parametrize("mode", [[], ["--write-back"]], ids=["close-waits", "write-back"])
def test_an_upgrade_keeps_every_kind_of_writer(zc, release, store, mode):
    """The last file exceeds the cache, and a release may have begun its upload under the expected final name."""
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


@for_releases(["20f968e", "ff52028e"])
@pytest.mark.parametrize("way", ["handover", "crash"])
def test_a_rollback_completes_deferred_renames(zc, release, store, way):
    """A release refuses to take over a mount that has the option, but uploads the files that it has left."""
    source, env, faults, get = store
    m = zc.mount(source, "--writable", "--write-back", "--defer-renames", env=env, keep=True)
    faults.fault("denied", 1, 0, "PUT")
    for name in "d/0", "d/done":
        save_by_rename(m.join(name), name.encode())
    zc.fails("upgrade", "--program", release.binary, m.path, env=env, words="unknown option '--defer-renames'")
    assert m.read("d/done") == b"d/done"
    m.kill()
    m = (release if way == "crash" else zc).mount(source, "--writable", env=env, point=m.path, cache=m.cache, keep=True)
    if way == "handover":
        zc.ok("upgrade", "--program", release.binary, m.path, env=env)
        m.pid = m.status()["pid"]
    assert m.read("d/0") == b"d/0" and not os.path.exists(m.join("d/0.tmp"))
    wait_for(lambda: all(file.get("error") and not file["uploading"] for file in staged_files(m).values()))
    faults.clear()
    assert m.umount().returncode == 0
    assert (get("d/0"), get("d/done")) == (b"d/0", b"d/done")
