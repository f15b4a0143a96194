# SPDX-License-Identifier: Apache-2.0
# ruff: noqa: F811 (parameters name imported fixtures)
"""The kernel view of frozen sources, as an overlay of the whole mount and of one source."""

import contextlib
import copy
import hashlib
import json
import os
import random
import shutil
import signal
import subprocess
import threading
import types
from pathlib import Path

import pytest
from servers import s3
from servers.filterproxy import FilterProxy
from support.cluster import Cluster, Net
from support.content import deduplicated
from support.data import MIB, make_bytes
from support.idle_clock import let_timers_run
from support.keeper import end, keeper, kill, remount  # noqa: F401
from support.kubelet import Node, field
from support.loop_disk import loop_disk  # noqa: F401
from support.releases import PREVIOUS, release_binary
from support.seeds import seed_or
from support.upgrade import fill, gone, readers, upgrade
from support.view import SOAK, await_view, daemon_opens, linked, volume
from support.zcache import mounts_below, wait_for

# The gate omits these tests, because the view is opt-in.
pytestmark = [pytest.mark.nightly, pytest.mark.needs("fuse", "root")]

FILES = {f"set/{split}/c{i % 2}/{i}": 5000 + i for split in ("train", "test") for i in range(10)}
layouts = pytest.mark.parametrize("layout", ["whole", "source"])
file_systems = pytest.mark.parametrize("kind", ["ext4", "xfs"])  # a dead XFS fails even stat(2)


@pytest.fixture(autouse=True)
def request_the_view(loop_disk, zc):
    """`loop_disk` comes first, so that disks outlive their mounts."""
    zc.daemon_env["ZCACHE_KERNEL_VIEW"] = "auto"


def mount(zc, layout, url, *options, **kw):
    """Returns the mount and the path of the frozen source. The layout "source" has a writable one at /out."""
    if layout == "whole":
        m = zc.mount([url, "--frozen", *options], **kw)
        return m, Path(m.path)
    config, out = Path(zc.work, "zcache.conf"), Path(zc.work, "out")
    out.mkdir(exist_ok=True)
    config.write_text(f"[/in/data]\nsource = {url}\nfrozen = yes\n[/out]\nsource = file://{out}\nwritable = yes\n")
    m = zc.mount(["--config", str(config), *options], **kw)
    return m, Path(m.join("in/data"))


def file_system_type(path):
    return subprocess.check_output(["findmnt", "-no", "FSTYPE", "--target", path], text=True).strip()


def below(content, directory):
    return {os.path.relpath(name, directory): data for name, data in content.items() if name.startswith(directory)}


# ------------------------------------------------------------------ who gets the view


@layouts
def test_a_frozen_source_has_no_view_by_default(zc, work, layout):
    del zc.daemon_env["ZCACHE_KERNEL_VIEW"]
    m, data = mount(zc, layout, fill(work, FILES)[0])
    assert file_system_type(data) == "fuse.zcache" and "not requested" in m.status()["kernel_view"]


@pytest.mark.parametrize(("option", "at"), [("auto", ""), ("on", ""), ("auto", "model")])
def test_a_hub_source_gets_the_view_without_frozen(zc, hub, option, at):
    content = {name: make_bytes(size, name) for name, size in FILES.items()}
    hub.commit("org/model", content)
    m = zc.mount(f"/{at}=hf://org/model", "--kernel-view", option, server=hub)
    await_view(m, m.join(at), content)
    if not at:
        zc.ok("upgrade", "--program", release_binary(PREVIOUS), m)
        m.pid = m.status()["pid"]
        assert m.status()["kernel_view"] == "on"


@layouts
@pytest.mark.parametrize("listed", [False, True], ids=["looked-up", "listed"])
def test_a_deep_bind_mount_from_before_the_first_read_bypasses_the_daemon(zc, stores, new_bucket, layout, listed):
    server = stores.get("versitygw")
    content = {name: make_bytes(size, name) for name, size in FILES.items()}
    m, data = mount(zc, layout, f"s3://{new_bucket(server, content)}", "--passthrough", "off", server=server)
    if listed:
        assert len(list(data.rglob("*"))) > len(FILES)
    train = below(content, "set/train")
    with volume(zc.work, data / "set/train") as top, open(Path(top, "c0/0"), "rb") as held:
        assert held.read() == train.pop("c0/0")
        await_view(m, top, train)
        assert int(os.stat(f"{top}/c1").st_mtime) == max(int(f.stat().st_mtime) for f in Path(top, "c1").iterdir())


@pytest.mark.full
@layouts
def test_a_podman_container_bypasses_the_daemon_in_a_later_epoch(zc, work, tmp_path, layout):
    url, content = fill(work, FILES)
    m, data = mount(zc, layout, url, "--passthrough", "off")
    (tmp_path / "image").mkdir()
    shutil.copy(shutil.which("busybox"), tmp_path / "image")
    podman = ["podman", "--root", tmp_path / "storage", "--runroot", f"/run/zcache/podman-{os.getpid()}",
              "--storage-driver", "vfs", "--runtime", "runc", "run", "--rm", "--interactive", "--network", "none",
              "--ulimit", "nofile=1024:1024", "--ulimit", "nproc=4096:4096", "--volume", f"{data}/set:/data",
              "--workdir", "/data/train", "--rootfs", tmp_path / "image"]
    script = "while read _; do /busybox cat */* | /busybox md5sum; done"
    expected = hashlib.md5(b"".join(data for _, data in sorted(below(content, "set/train").items()))).hexdigest()
    with subprocess.Popen([*podman, "/busybox", "sh", "-c", script], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                          text=True) as container:
        def epoch():
            before = m.status()["fuse"]["opens"]
            print(file=container.stdin, flush=True)
            assert container.stdout.readline().startswith(expected)
            return m.status()["fuse"]["opens"] - before

        assert epoch() == 10
        wait_for(lambda: epoch() == 0, step=0.6)


@layouts
def test_the_first_open_after_warm_bypasses_the_daemon(zc, work, layout):
    url, content = fill(work, {**FILES, "set/train/empty": 0, "set/train/a,b:c\\ d\n": 9})
    m, data = mount(zc, layout, url)
    zc.ok("warm", data / "set/train")
    assert daemon_opens(m, data / "set/train", below(content, "set/train")) == 0


def test_directories_with_many_siblings_join_the_view_later(zc, work):
    url, content = fill(work, {f"{i}/images/x": 100 + i for i in range(300)})
    m, data = mount(zc, "whole", url)
    assert os.listdir(m.view()) == []
    await_view(m, data, content)


def test_a_kept_cache_is_linked_by_directory(zc, work):
    url, content = fill(work, {f"d/{i}": 5000 + i for i in range(50)})
    m, data = mount(zc, "whole", url, keep=True)
    m.warm()
    m.umount()
    assert {path.stat().st_nlink for path in Path(m.cache).glob("*/objects/*/*")} == {1}
    m = remount(m, keep=True)
    assert m.read("d/0") == content["d/0"]
    wait_for(lambda: linked(m) > 1)
    await_view(m, data, content)
    assert m.requests()["gets"] == 0


def test_cluster_nodes_link_their_own_files_and_their_copies(zc, work):
    url, content = fill(work, {**FILES, "set/shard": 70 * MIB})
    with Net(2) as net:
        cluster = Cluster(zc, net, None, None, sources=url)
        cluster.start_all("--frozen")
        for node in cluster.nodes.values():
            await_view(node, node.path, content)
        zc.finish()


def test_linking_changes_no_time_or_inode_number_of_a_directory(zc, work):
    """tar fails if the ctime of a directory changes while it archives the contents, and rsync if its number does."""
    m, data = mount(zc, "whole", fill(work, FILES)[0])

    def identities():
        return {path: (st.st_ino, st.st_mtime_ns, st.st_ctime_ns) for path in data.glob("**") if (st := path.stat())}

    before = identities()
    m.warm()
    assert linked(m) == len(FILES) and identities() == before
    upgrade(m)
    zc.ok("free", data)
    assert linked(m) == 0 and identities() == before


def test_a_new_file_does_not_show_the_inode_number_of_an_evicted_one(loop_disk, zc, work):
    """`cp -a` and tar would store it as a hard link to the evicted file."""
    url, content = fill(work, {f"{part}/{i}": 100 for part in "ab" for i in range(50)})
    m, data = mount(zc, "whole", url, cache=loop_disk().cache, size="64MiB")
    numbers = set()
    for part in "ab":
        m.warm(part)
        assert linked(m) == 50
        numbers |= {path.stat().st_ino for path in (data / part).iterdir()}
        zc.ok("free", data / part)
    assert len(numbers) == len(content)


COPIERS = {"cp": 'cp -a "$1"/* .', "rsync": 'rsync -a "$1"/* .', "tar": 'tar -C "$1" -cf - . | tar -xf -'}


@pytest.mark.full_cases("rsync", "tar")
@pytest.mark.parametrize("program", COPIERS)
def test_no_file_enters_the_view_while_a_copy_is_running(zc, stores, new_bucket, tmp_path, program):
    """Directories with so many siblings are renumbered by a flush, and links change their ctime."""
    server = stores.get("versitygw")
    content = {f"{i:03}/{name}": make_bytes(100, i) for i in range(260) for name in ("abc" if i == 5 else "a")}
    reached, proceed = threading.Event(), threading.Event()

    def hold(request):
        if (request.operation, request.key) == ("GetObject", "005/b"):
            reached.set()
            proceed.wait(120)

    with FilterProxy(server) as proxy:
        proxy.filter, proxy.lock = hold, contextlib.nullcontext()
        m, data = mount(zc, "whole", f"s3://{new_bucket(server, content)}", "--prefetch", "off", server=proxy)
        m.warm("005/a")
        with subprocess.Popen(["bash", "-o", "pipefail", "-c", COPIERS[program], "-", data], cwd=tmp_path) as copier:
            assert reached.wait(120)
            assert m.read("005/c") == content["005/c"]
            let_timers_run(2)  # four rounds of the upkeep
            during = linked(m)
            proceed.set()
        assert (copier.returncode, during) == (0, 1)
        assert all((tmp_path / name).read_bytes() == expected for name, expected in content.items())
        await_view(m, data, content)


def test_other_users_get_the_permissions_of_each_source(zc, work):
    url, _ = fill(work, {"open/f": 10, "open/secret": 11, "closed/f": 12})
    Path(work, "source/open/secret").chmod(0o600)
    Path(work, "source/closed").chmod(0o700)
    m, _ = mount(zc, "source", url, "--allow-other")
    zc.ok("source", "add", "--frozen", "--file-mode", "0400", m, f"/private={url}")
    with contextlib.ExitStack() as stack:
        stack.callback(os.close, root := os.open(m, os.O_PATH))

        def readable(name):
            command = ["setpriv", "--reuid", "65534", "--clear-groups", "cat", f"/proc/self/fd/{root}/{name}"]
            return subprocess.run(command, capture_output=True, check=False, pass_fds=[root]).returncode == 0

        names = ["in/data/open/f", "in/data/open/secret", "in/data/closed/f", "private/open/f"]
        for _ in "cold", "linked":
            assert list(filter(readable, names)) == ["in/data/open/f"]
            m.warm()
    assert linked(m) == 3


def test_a_linked_file_is_merged_with_a_later_equal_one(zc, work):
    url, content = fill(work, {"v1": MIB})
    shutil.copy(Path(work, "source/v1"), Path(work, "source/v2"))
    m, _ = mount(zc, "whole", url, "--prefetch", "off")
    m.warm("v1")
    m.warm("v2")
    assert deduplicated(m, 2)["deduplicated_bytes"] > 0
    assert m.read("v1") == m.read("v2") == content["v1"]


def test_a_follow_job_passes_files_that_the_view_serves(zc, work):
    url, content = fill(work, {**{f"warm/{i}": 200_000 for i in range(20)}, "cold/last": 1000})
    m, data = mount(zc, "whole", url, "--chunk-size", "256KiB", size="8MiB")
    m.warm("warm")
    Path(work, "order").write_text("".join(f"{data / name}\n" for name in content))
    with subprocess.Popen([zc.binary, "warm", "--follow", "--files-from", f"{work}/order"], env=zc.env) as follow:
        wait_for(lambda: m.status()["cache"]["complete"] == len(content), 30)
        assert daemon_opens(m, data, content) == 1
        assert follow.wait(50) == 0


# ------------------------------------------------------------------ space


def test_checkpoints_in_a_full_cache_do_not_displace_the_data_set(zc, work):
    url, content = fill(work, {f"d/{i}": 100_000 for i in range(40)})
    m, data = mount(zc, "source", url, size="24MiB")
    zc.ok("warm", data)
    for step in range(30):
        Path(m.join(f"out/{step}")).write_bytes(make_bytes(2 * MIB, step))
        daemon_opens(m, data, content)
    assert m.status()["cache"]["evictions"] > 10 and m.requests()["gets"] == len(content)
    await_view(m, data, content)


@pytest.mark.parametrize("how", ["read", "warm", "write"])
def test_unused_links_give_way_to_new_data(zc, work, how):
    url, content = fill(work, {f"{name}/{i}": 250_000 for name in ("old", "new") for i in range(28)})
    m, data = mount(zc, "source", url, "--chunk-size", "256KiB", size="8MiB")
    zc.ok("warm", data / "old")
    assert linked(m) == 28
    if how == "write":
        Path(m.join("out/checkpoint")).write_bytes(bytes(6 * MIB))
        assert linked(m) < 10
        return
    if how == "warm":
        zc.ok("warm", data / "new")
    await_view(m, data / "new", below(content, "new"))


def test_a_new_data_set_displaces_unused_links_while_tar_is_running(zc, work):
    url, content = fill(work, {f"{name}/{i}": 250_000 for name in ("old", "new") for i in range(28)})
    m, data = mount(zc, "whole", url, "--chunk-size", "256KiB", size="8MiB")
    m.warm("old")

    def downloads_in_an_epoch():
        before = m.requests()["gets"]
        daemon_opens(m, data / "new", below(content, "new"))
        return m.requests()["gets"] - before

    with subprocess.Popen(["tar", "-C", data, "-cf", "-", "new"], stdout=subprocess.PIPE) as tar:
        tar.stdout.read(1)  # It then blocks on the pipe.
        wait_for(lambda: downloads_in_an_epoch() == 0 and len(os.listdir(Path(m.view(), "old"))) < 8, step=0.6)
        tar.communicate()
    assert tar.returncode == 0
    await_view(m, data / "new", below(content, "new"))


@pytest.mark.parametrize("view", ["off", "auto"])
def test_warm_in_a_full_cache_keeps_the_oldest_files_if_it_is_given_them(zc, work, view):
    url, content = fill(work, {f"{d}/{i}": 64 << 10 for d in ("old", "other", "new") for i in range(24)})
    m, data = mount(zc, "whole", url, "--kernel-view", view, "--chunk-size", "64KiB", size="4MiB")
    m.warm("old")
    m.warm("other")
    m.warm("old")
    m.warm("new")
    gets = m.requests()["gets"]
    daemon_opens(m, data / "old", below(content, "old"))
    assert m.status()["cache"]["evictions"] > 0 and m.requests()["gets"] == gets


@pytest.mark.parametrize(("how", "opened"), [("warm", 12), ("warm", 28), ("write", 12), ("write", 28)])
def test_open_files_stay_charged_unless_a_save_needs_its_half_of_the_cache(zc, work, how, opened):
    url, content = fill(work, {f"{name}/{i}": 250_000 for name in ("old", "new") for i in range(28)})
    m, data = mount(zc, "source", url, "--chunk-size", "256KiB", size="8MiB")
    zc.ok("warm", data / "old")
    with contextlib.ExitStack() as stack:
        files = [stack.enter_context(open(data / f"old/{i}", "rb")) for i in range(opened)]
        if how == "warm":
            zc.run("warm", data / "new")
        else:
            Path(m.join("out/checkpoint")).write_bytes(bytes(3 * MIB))
        uncharged = sum(os.fstat(file.fileno()).st_nlink == 0 for file in files) * 250_000
        assert uncharged <= (3 * MIB if (how, opened) == ("write", 28) else 0)
        assert [file.read() for file in files] == [content[f"old/{i}"] for i in range(opened)]
    await_view(m, data / "new", below(content, "new"))


@pytest.mark.full
def test_a_data_set_above_the_cache_size_keeps_its_hit_ratio(zc, work):
    url, content = fill(work, {f"d/{i}": 32_000 for i in range(500)})
    gets = {}
    for view in "off", "auto":
        m, data = mount(zc, "whole", url, "--kernel-view", view, "--chunk-size", "64KiB", size="8MiB")
        order, shuffle, opens = list(content), random.Random(1).shuffle, 0
        for _ in range(6):
            shuffle(order)
            for at in range(0, len(order), 50):
                opens += daemon_opens(m, data, {name: content[name] for name in order[at:at + 50]})
                m.warm(order[at + 49])  # waits for the upkeep of the view
        gets[view] = m.requests()["gets"]
    assert opens < 6 * len(order) and gets["auto"] <= 1.05 * gets["off"]


@layouts
def test_freed_files_return_their_disk_space(zc, work, layout):
    """The kernel's cached lookups would keep unlinked files allocated."""
    url, content = fill(work, {f"d/{i}": MIB for i in range(8)})
    disk = Path(work, "disk")
    disk.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=64m", "none", disk], check=True)
    try:
        m, data = mount(zc, layout, url, "--allow-tmpfs", cache=str(disk / "cache"), size="32MiB")
        zc.ok("warm", data)
        upgrade(m)
        wait_for(lambda: linked(m) == len(content))
        assert daemon_opens(m, data, content) == 0
        with open(data / "d/0", "rb") as held:
            zc.ok("free", data)
            assert MIB < shutil.disk_usage(disk).used < 2 * MIB
            assert held.read() == content["d/0"]
        wait_for(lambda: shutil.disk_usage(disk).used < MIB)
        m.umount()
    finally:
        subprocess.run(["umount", "--lazy", disk], check=True)


# ------------------------------------------------------------------ sources and commands


def test_commands_treat_the_view_of_a_source_as_a_part_of_its_mount(zc, work):
    url, content = fill(work, FILES)
    m, data = mount(zc, "source", url)
    status = m.status()
    assert status["kernel_view"] == "partial: 1 of 2 sources"
    assert [source["kernel_view"][:21] for source in status["sources"]] == ["on", "off: names may change"]
    assert str(data) not in json.dumps(json.loads(zc.ok("list", "--json").stdout))
    zc.fails("umount", data, words="inside the mount")
    zc.fails("refresh", data, words="never change")
    zc.ok("refresh", m.join("out"))
    for path in data, m.join("out"):
        with os.scandir(path):
            zc.fails("umount", m, words="in use")
    await_view(m, data, content)
    assert m.umount().returncode == 0


@pytest.mark.parametrize(("layout", "command"), [("whole", "umount"), ("whole", "fusermount3 -u"),
                                                 ("source", "umount -R"), ("source", "fusermount3 -uz")])
def test_the_tools_of_the_system_unmount_a_view_and_end_its_daemon(zc, work, layout, command):
    url, content = fill(work, FILES)
    m, data = mount(zc, layout, url)
    m.warm()
    assert daemon_opens(m, data, content) == 0
    subprocess.run([*command.split(), m.path], check=True)
    m.ended()


def test_a_snapshot_among_several_sources_gets_an_overlay_only_if_it_is_frozen(zc, work):
    url, content = fill(work, FILES)
    zc.ok("snapshot", "save", f"{work}/snapshot", zc.mount(url))
    Path(work, "zcache.conf").write_text(f"[/a]\nsource = {url}\nsnapshot = {work}/snapshot\n[/b]\nsource = {url}\n")
    m = zc.mount(["--config", f"{work}/zcache.conf"])
    assert "needs --frozen" in m.status()["sources"][0]["kernel_view"]
    zc.ok("source", "add", "--frozen", "--snapshot", f"{work}/snapshot", m, f"/c={url}")
    await_view(m, m.join("c"), content)
    zc.ok("source", "remove", m, "/c")
    subprocess.run(["umount", m.path], check=True)
    m.ended()


def test_a_removed_source_leaves_nothing_to_the_next_one_at_its_path(zc, work):
    url, content = fill(work, {"a/f": 100, "a/only": 200, "b/f": 300})
    m, data = mount(zc, "source", url + "/a")
    m.warm()
    with open(data / "f", "rb"):
        zc.fails("source", "remove", m, "/in/data", words="in use")
    zc.ok("source", "remove", m, "/in/data")
    assert mounts_below(m.path) == [m.path] and linked(m) == 0
    zc.ok("source", "add", "--frozen", m, f"/in/data={url}/b")
    assert os.listdir(data) == ["f"]
    await_view(m, data, below(content, "b"))


@pytest.mark.parametrize(("layout", "deleted", "inherited"), [
    ("whole", "zcache-view", False), ("source", "zcache-view", False), ("whole", "zcache-view.dirs/set", False),
    ("whole", "zcache-view/set/299", False), ("source", "zcache-view/in/data/set/299", True)])
def test_a_damaged_layer_uncovers_the_fuse_mount_and_degrades_the_status(zc, work, layout, deleted, inherited):
    url, content = fill(work, {f"set/{i}/file": 100 + i for i in range(300)})
    m, data = mount(zc, layout, url)
    m.warm()
    with volume(work, data) as top:
        if inherited:
            upgrade(m)
            wait_for(lambda: linked(m) == len(content))
        assert len(list(Path(top).rglob("file"))) == len(content)
        shutil.rmtree(Path(m.view()).parent / deleted)
        wait_for(lambda: "removed the cache" in m.status()["kernel_view"], 10)
        assert "DEGRADED" in zc.ok("status", m).stdout
        assert os.listdir(data) == ["set"] and daemon_opens(m, data, content) == len(content)
        wait_for(lambda: len(list(Path(top, "set").rglob("file"))) == len(content))


@pytest.mark.parametrize("keep", [False, True], ids=["dropped", "kept"])
@pytest.mark.parametrize("stop", [signal.SIGTERM, signal.SIGKILL], ids=["stopped", "killed"])
@pytest.mark.parametrize("deleter", ["same source", "other source", "cache remove"])
def test_layers_lose_their_files_but_stay_until_their_last_user_leaves(zc, work, keep, stop, deleter):
    url, _ = fill(work, FILES)
    m, data = mount(zc, "whole", url, keep=keep)
    m.warm()
    cache = Path(m.view()).parent

    def mount_and_unmount(source):
        later = zc.mount(source, point=m.path, cache=m.cache, keep=True)
        assert later.umount().returncode == 0

    with contextlib.chdir(data / "set"):
        os.kill(m.pid, stop)
        gone(m.pid)
        m.over = True
        if deleter != "cache remove":
            mount_and_unmount(url if deleter == "same source" else url + "/set")
        elif cache.exists():
            zc.ok("cache", "remove", cache)
        with pytest.raises(OSError, match="not connected"):
            os.listdir()
        assert not [path for path in Path(m.cache).glob("mounted-*/**/*") if path.is_file()]
    mount_and_unmount(url)
    assert not list(Path(m.cache).glob("*/zcache-view*"))


def test_a_deleted_guard_is_restored_after_an_upgrade(zc, work):
    m, _ = mount(zc, "whole", fill(work, FILES)[0])
    upgrade(m)
    guard = Path(m.view() + ".guard")
    guard.unlink()
    wait_for(guard.is_symlink, message="the guard was not restored")


def test_layers_without_a_guard_are_not_deleted(zc, work):
    """A killed daemon of a release before 0.5.0 has left such layers."""
    m, data = mount(zc, "whole", fill(work, FILES)[0])
    with volume(work, data) as top:
        m.kill()
        os.unlink(m.view() + ".guard")
        assert remount(m, keep=True).umount().returncode == 0
        with pytest.raises(OSError, match="not connected"):
            os.listdir(top)


def test_the_layers_of_a_removed_source_stay_only_while_they_are_mounted(zc, work):
    url, _ = fill(work, FILES)
    m, data = mount(zc, "source", url)
    m.warm()

    def retired():
        zc.ok("source", "add", "--frozen", m, f"/in/data={url}")
        zc.ok("source", "remove", m, "/in/data")
        return len(list(Path(m.cache).glob("*/zcache-view.retired-*")))

    with volume(work, data) as top:
        zc.ok("source", "remove", "--force", m, "/in/data")
        assert retired() == 1
        with pytest.raises(OSError, match="Stale"):
            os.listdir(top)
    assert retired() == 0


@layouts
@file_systems
def test_a_dead_cache_disk_uncovers_the_fuse_mount(loop_disk, zc, work, layout, kind):
    url, content = fill(work, FILES)
    disk = loop_disk(kind)
    m, data = mount(zc, layout, url, cache=disk.cache, size="64MiB", keep=True)
    m.warm()
    disk.evict()
    disk.shut_down()
    wait_for(lambda: m.status()["kernel_view"] == "off: the cache disk has failed")
    assert os.listdir(data) == ["set"] and daemon_opens(m, data, content) == len(content)


@pytest.mark.full
@layouts
def test_the_view_returns_when_a_hung_disk_recovers(loop_disk, zc, work, layout):
    url, content = fill(work, FILES)
    disk = loop_disk(nested=True)
    m, data = mount(zc, layout, url, cache=disk.cache, size="64MiB")
    m.warm()
    disk.evict()
    with disk.hung():
        wait_for(lambda: m.status()["kernel_view"] == "off: the cache disk has failed")
        assert daemon_opens(m, data, content) == len(content)
    wait_for(lambda: m.status()["sources"][0]["kernel_view"] == "on", 120)
    await_view(m, data, content)


@file_systems
def test_frozen_csi_volumes_bypass_the_daemon_and_are_abnormal_on_a_dead_disk(loop_disk, zc, stores, new_bucket, kind):
    def is_abnormal(pod):
        return b"cache disk" in node.call("/csi.v1.Node/NodeGetVolumeStats", field(1, pod.id) + field(2, pod.target))

    server, disk = stores.get("versitygw"), loop_disk(kind)
    content = {name: make_bytes(size, name) for name, size in FILES.items()}
    attributes = {"source": f"s3://{new_bucket(server, content)}", "endpoint-url": server.url, "frozen": "true"}
    secret = {"AWS_ACCESS_KEY_ID": s3.ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": s3.SECRET_KEY}
    node = Node(zc, server.url)
    node.cache = disk.cache
    with node:
        pods = [node.publish(node.volume(attributes, secret, namespace=tenant)) for tenant in ("alice", "bob")]
        for pod in pods:
            assert daemon_opens(node.daemon, pod.target, content) == len(content), "tenants share links"
            await_view(node.daemon, pod.target, content)
        node.unpublish(pods.pop())
        pod = node.publish(pods.pop())
        assert linked(node.daemon) == len(content) and mounts_below(pod.target) == [pod.target]
        assert not is_abnormal(pod)
        disk.shut_down()
        node.daemon.keep = True  # nothing can be removed from this disk
        wait_for(lambda: is_abnormal(pod))
        node.publish(pod)  # for containers that start from here on
        assert daemon_opens(node.daemon, pod.target, content) == len(content) and is_abnormal(pod)
        node.unpublish(pod)
        assert node.is_clean()


# ------------------------------------------------------------------ replaced daemons


@layouts
@pytest.mark.parametrize("stop", [end, kill])
def test_readers_survive_a_replacement_under_the_keeper(zc, work, keeper, layout, stop):
    keeper()
    url, content = fill(work, {**FILES, "set/large": 9 * MIB})
    m, data = mount(zc, layout, url, "--prefetch", "off")
    zc.ok("warm", data / "set/train")
    with volume(work, data) as top:
        with open(Path(top, "set/large"), "rb") as held:
            for _ in range(2):
                assert all(Path(top, name).exists() for name in content)
                with readers(types.SimpleNamespace(join=data.joinpath), {name: content[name] for name in FILES}):
                    stop(m)
                    m = remount(m)
            assert m.status()["taken_over"] == 2 and held.read() == content["set/large"]
        assert sorted(os.listdir(Path(top, "set"))) == ["large", "test", "train"]
        await_view(m, top, content)
    wait_for(lambda: m.status()["keeper"])
    assert m.umount().returncode == 0


@layouts
def test_a_replacement_with_the_view_off_uncovers_the_fuse_mount(zc, work, keeper, layout):
    keeper()
    url, content = fill(work, FILES)
    m, data = mount(zc, layout, url)
    m.warm()
    end(m)
    m = remount(m, "--kernel-view", "off")
    assert m.status()["taken_over"] == 1 and daemon_opens(m, data, content) == len(content)
    shutil.rmtree(m.view())  # Containers may still have the overlay.
    wait_for(lambda: "DEGRADED" in zc.ok("status", m).stdout)


@pytest.mark.parametrize(("option", "view", "recovery"), [("auto", "off", "limited"), ("on", "on", "off")])
def test_a_keeper_in_a_user_namespace_has_precedence_over_an_automatic_view(zc, work, keeper, option, view, recovery):
    keeper()
    script = """mkdir point
                "$0" mount --frozen --kernel-view "$1" --cache-dir cache --cache-size 64MiB "$2" point >&2
                "$0" status --json point
                "$0" umount point >&2"""
    status = json.loads(subprocess.check_output(["unshare", "-Urm", "sh", "-ec", script, zc.binary, option,
                                                 fill(work, FILES)[0]], cwd=work, env=zc.env))
    assert [status[name].partition(":")[0] for name in ("kernel_view", "crash_recovery")] == [view, recovery]


@layouts
@pytest.mark.parametrize("stop", [None, end, kill], ids=["upgrade", "restart", "crash"])
def test_a_view_of_the_previous_release_survives_a_takeover(zc, work, keeper, layout, stop):
    keeper()
    url, content = fill(work, FILES)
    earlier = copy.copy(zc)
    earlier.binary, earlier.daemon_env = release_binary(PREVIOUS), dict(zc.daemon_env)
    del zc.daemon_env["ZCACHE_KERNEL_VIEW"]
    m, data = mount(earlier, layout, url)
    m.zc = zc
    with volume(work, data) as top, contextlib.chdir(data / "set"):
        for _ in range(2):
            if stop:
                stop(m)
                m = remount(m)
            else:
                upgrade(m)
        assert (Path.cwd(), file_system_type(data)) == (data / "set", "overlay")
        await_view(m, top, content)


def test_a_takeover_adds_no_view_and_keeps_working_directories(zc, work, keeper):
    url, content = fill(work, FILES)
    first = copy.copy(zc)
    first.daemon_env = {}
    keeper()
    m, data = mount(first, "whole", url)
    m.zc = zc
    with contextlib.chdir(data / "set"):
        end(m)
        m = remount(m)
        assert (Path.cwd(), file_system_type(data)) == (data / "set", "fuse.zcache")
        assert daemon_opens(m, data, content) == len(content)


# ------------------------------------------------------------------ soak


@pytest.mark.parametrize(("layout", "unshare", "steps"), [
    ("whole", "-Urm", 9), ("source", "-m", 9),
    pytest.param("whole", "-m", 100, marks=pytest.mark.full),
    pytest.param("source", "-Urm", 100, marks=pytest.mark.full)])
def test_readers_see_the_same_bytes_and_listings_during_a_soak(zc, work, layout, unshare, steps):
    top = Path(work, "soak")
    top.mkdir()
    env = {**zc.env, "PATH": f"{os.path.dirname(zc.binary)}:{zc.env['PATH']}"}
    seed = str(seed_or(1))
    r = subprocess.run(["unshare", unshare, "bash", "-c", SOAK, "soak", layout, seed, str(steps)], cwd=top, env=env,
                       capture_output=True, text=True, check=False)
    assert (r.returncode, r.stdout) == (0, "passed\n"), r.stderr
