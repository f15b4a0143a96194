# SPDX-License-Identifier: Apache-2.0
"""O_DIRECT reads, which the daemon serves by default, and the kernel with --direct-passthrough."""

import contextlib
import errno
import fcntl
import mmap
import os
import subprocess

import pytest
from support.data import make_bytes
from support.keeper import end, keeper, kill  # noqa: F401
from support.loop_disk import loop_disk  # noqa: F401
from support.readers import pages_of, wait_for_releases
from support.upgrade import upgrade
from support.users import AS_USER, USER, open_place  # noqa: F401

pytestmark = pytest.mark.needs("passthrough", "root")

OPTION = "--direct-passthrough"
BLOCK, MIB = 4096, 1 << 20
FILES = {"large": make_bytes(12 * MIB + 1000, 1), "small": make_bytes(2 * BLOCK + 1000, 2)}
LARGE = FILES["large"]
UNALIGNED = [{"offset": 7}, {"length": 1001}]


@pytest.fixture(name="source")
def _source(tmp_path):
    (tmp_path / "source").mkdir()
    for name, data in FILES.items():
        (tmp_path / "source" / name).write_bytes(data)
    return f"file://{tmp_path}/source"


@pytest.fixture(name="mount")
def _mount(loop_disk, zc, source):  # noqa: F811
    """Mounts with a cache on ext4, because some file systems accept unaligned reads."""
    disk = loop_disk()

    def mount(*options, **kw):
        kw = {"point": zc.place()[0], "cache": disk.cache, **kw}
        return zc.mount(source, "--prefetch", "off", *options, size="100MiB", **kw)

    mount.disk = disk
    return mount


@contextlib.contextmanager
def opened(path, flags=os.O_RDONLY | os.O_DIRECT):
    fd = os.open(path, flags)
    try:
        yield fd
    finally:
        os.close(fd)


def read(fd, offset=0, length=BLOCK):
    """Reads into a page-aligned buffer."""
    with mmap.mmap(-1, length) as buffer:
        return buffer[:os.preadv(fd, [buffer], offset)]


def daemon_reads(m):
    return m.status()["fuse"]["reads"]


def assert_kernel_serves(m, fd, data):
    before = daemon_reads(m)
    assert read(fd, BLOCK) == data[BLOCK:2 * BLOCK]
    for unaligned in UNALIGNED:
        with pytest.raises(OSError) as refused:
            read(fd, **unaligned)
        assert refused.value.errno == errno.EINVAL
    assert daemon_reads(m) == before


def assert_daemon_serves(m, fd, data):
    before = daemon_reads(m)
    assert read(fd, BLOCK) == data[BLOCK:2 * BLOCK]
    assert read(fd, offset=7) == data[7:7 + BLOCK] and read(fd, length=1001) == data[:1001]
    assert daemon_reads(m) == before + 3


@pytest.mark.parametrize("options, check", [([], assert_daemon_serves), ([OPTION], assert_kernel_serves)],
                         ids=["default", "option"])
def test_cached_files(mount, options, check):
    m = mount(*options)
    m.warm()
    assert m.status()["options"].get("direct-passthrough", False) == bool(options)
    for _ in range(2):  # the second open finds the backing file registered
        for name, data in FILES.items():
            with opened(m.join(name)) as fd:
                check(m, fd, data)
                tail = len(data) // BLOCK * BLOCK
                assert read(fd, tail) == data[tail:] and read(fd, len(data)) == b""
                assert read(fd, 0, 16 * MIB) == data
                for flags in mmap.MAP_SHARED, mmap.MAP_PRIVATE:
                    with mmap.mmap(fd, 0, flags, mmap.PROT_READ) as mapping:
                        assert mapping[:] == data
        wait_for_releases(m)
    assert m.status()["fuse"]["opens_kept"] == (len(FILES) if options else 0)


def test_asynchronous_reads(mount, tmp_path):
    """The kernel has a separate path for these. fio writes blocks with checksums, and verifies them in the mount."""
    def fio(path, *options):
        subprocess.run(["fio", "--name=job", f"--filename={path}", "--size=8M", "--bs=64k", "--verify=crc32c",
                        *options], cwd=tmp_path, check=True)

    fio(tmp_path / "source/blocks", "--rw=write")
    m = mount(OPTION)
    m.warm("blocks")
    fio(m.join("blocks"), "--rw=read", "--readonly", "--direct=1", "--ioengine=libaio", "--iodepth=16")
    assert daemon_reads(m) == 0 and m.status()["fuse"]["opens_passthrough"] > 0


def test_the_page_cache_stays_empty(mount):
    m = mount(OPTION)
    m.warm()
    mount.disk.evict()
    for _ in range(2):
        with opened(m.join("small")) as fd:
            assert read(fd) == FILES["small"][:BLOCK]
    assert pages_of(m.backing_file(len(FILES["small"]))) == 0


def test_the_daemon_serves_a_file_that_was_opened_before_it_was_cached(mount):
    m = mount(OPTION)
    with opened(m.join("large")) as uncached:
        assert_daemon_serves(m, uncached, LARGE)
    wait_for_releases(m)
    with opened(m.join("large")) as partly_cached:
        assert_daemon_serves(m, partly_cached, LARGE)
        m.warm()
        assert_daemon_serves(m, partly_cached, LARGE)
        with opened(m.join("large")) as beside:  # the kernel allows only one mode for each inode
            assert_daemon_serves(m, beside, LARGE)
    wait_for_releases(m)
    with opened(m.join("large")) as cached:
        assert_kernel_serves(m, cached, LARGE)


def test_a_small_file_is_cached_by_its_first_open(mount):
    m = mount(OPTION)
    with opened(m.join("small")) as fd:
        assert_kernel_serves(m, fd, FILES["small"])


@pytest.mark.parametrize("order", [1, -1], ids=["direct-first", "ordinary-first"])
def test_an_ordinary_open_of_the_same_file_needs_no_alignment(mount, order):
    m = mount(OPTION)
    m.warm()
    with contextlib.ExitStack() as stack:
        fds = [stack.enter_context(opened(m.join("large"), flags)) for flags in [os.O_DIRECT, 0][::order]]
        direct, ordinary = fds[::order]
        assert read(ordinary, 7, 1001) == LARGE[7:1008]
        assert_kernel_serves(m, direct, LARGE)
    assert daemon_reads(m) == 0


def test_the_flags_of_the_open_decide_on_alignment(mount):
    """The kernel does not pass F_SETFL on to the backing file."""
    m = mount(OPTION)
    m.warm()
    with opened(m.join("large")) as cleared, opened(m.join("large"), os.O_RDONLY) as added:
        fcntl.fcntl(cleared, fcntl.F_SETFL, 0)
        fcntl.fcntl(added, fcntl.F_SETFL, os.O_DIRECT)
        assert_kernel_serves(m, cleared, LARGE)
        assert read(added, 7, 1001) == LARGE[7:1008]
    assert daemon_reads(m) == 0


def test_the_daemon_serves_a_file_that_is_being_written(mount, tmp_path):
    """An earlier reader keeps its passthrough, and sees the write."""
    m = mount(OPTION, "--writable")
    m.warm()
    changed = LARGE[:BLOCK + 1] + b"new" + LARGE[BLOCK + 4:]
    with opened(m.join("large")) as earlier, opened(m.join("large"), os.O_RDWR | os.O_DIRECT) as writer:
        assert os.pwrite(writer, b"new", BLOCK + 1) == 3
        assert_daemon_serves(m, writer, changed)
        assert_kernel_serves(m, earlier, changed)
        with opened(m.join("large")) as later:
            assert_daemon_serves(m, later, changed)
    assert (tmp_path / "source/large").read_bytes() == changed


def test_an_upgrade_keeps_the_option_and_open_files(mount):
    m = mount(OPTION)
    m.warm()
    with opened(m.join("large")) as before:
        upgrade(m)
        assert_kernel_serves(m, before, LARGE)
        for name, data in FILES.items():
            with opened(m.join(name)) as after:
                assert_kernel_serves(m, after, data)


def test_open_files_survive_a_crash(mount, keeper):  # noqa: F811
    keeper()
    m = mount(OPTION)
    m.warm()
    with opened(m.join("large")) as before:
        kill(m)
        m = mount(OPTION, point=m.path)
        assert_kernel_serves(m, before, LARGE)
        with opened(m.join("large")) as after:
            assert read(after, BLOCK) == LARGE[BLOCK:2 * BLOCK]


@pytest.mark.nightly
def test_a_handover_from_and_to_a_daemon_without_the_option(mount, keeper):  # noqa: F811
    """Under a keeper, each daemon has its own options. An open file keeps the mode of its open."""
    keeper()
    m = mount()
    m.warm()
    with opened(m.join("large")) as first:
        end(m)
        m = mount(OPTION, point=m.path)
        with opened(m.join("large")) as second:
            assert_daemon_serves(m, first, LARGE)
            assert_kernel_serves(m, second, LARGE)
            end(m)
            m = mount(point=m.path)
            assert_kernel_serves(m, second, LARGE)
            with opened(m.join("large")) as third:
                assert_daemon_serves(m, third, LARGE)


def test_the_option_in_a_configuration_file(mount, tmp_path):
    """The Helm chart writes its options in this form."""
    (tmp_path / "zcache.conf").write_text("[mount]\ndirect-passthrough = yes\n")
    m = mount("--config", tmp_path / "zcache.conf")
    with opened(m.join("small")) as fd:
        assert_kernel_serves(m, fd, FILES["small"])


def test_the_option_is_refused_with_passthrough_off(zc, source):
    zc.fails("mount", OPTION, "--passthrough", "off", source, zc.place()[0], words="no effect", status=2)


def test_a_mount_without_root_warns(open_place):  # noqa: F811
    z = open_place
    point, cache = z.place()
    for path in point, cache, z.logs:
        os.chown(path, USER, USER)
    mode = os.stat("/dev/fuse").st_mode  # this process has its own copy of the device file
    os.chmod("/dev/fuse", 0o666)
    try:
        z.ok("mount", OPTION, "--cache-dir", cache, "--log-directory", z.logs, f"file://{z.source}", point,
             prefix=AS_USER)
    finally:
        os.chmod("/dev/fuse", mode)
    try:
        unaligned = subprocess.run([*AS_USER, "dd", f"if={point}/sub/small", "iflag=direct", "bs=1001"],
                                   capture_output=True, check=True)
    finally:
        z.ok("umount", point, prefix=AS_USER)
    assert unaligned.stdout == make_bytes(70_000, "sub/small")
    assert f"{OPTION} has no effect, because passthrough is off: needs root" in z.log_tail()


@pytest.fixture(name="ramfs")
def _ramfs(tmp_path):
    """Request it before `zc`, so that it outlives the mounts."""
    path = tmp_path / "ramfs"
    path.mkdir()
    subprocess.run(["mount", "-t", "ramfs", "none", path], check=True)
    yield str(path)
    subprocess.run(["umount", "--lazy", path], check=True)


@pytest.mark.parametrize("options", [[], [OPTION]], ids=["default", "option"])
def test_a_cache_on_a_file_system_without_o_direct(ramfs, zc, source, options):
    preload = zc.preload("sized_ramfs")
    m = zc.mount(source, "--allow-tmpfs", *options, point=zc.place()[0], cache=ramfs, env={"LD_PRELOAD": preload})
    m.warm()
    with opened(m.join("large"), os.O_RDONLY), opened(m.join("large")) as fd:
        assert_daemon_serves(m, fd, LARGE)
    assert "does not support O_DIRECT" in m.status()["passthrough"]
    assert (f"{OPTION} has no effect" in zc.log_tail()) == bool(options)
    assert "does not support O_DIRECT" in zc.run("doctor", source, "--cache-dir", ramfs, "--allow-tmpfs").stdout
