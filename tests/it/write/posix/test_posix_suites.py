# SPDX-License-Identifier: Apache-2.0
"""Runs third-party file system test suites on a mount: libfuse's test_syscalls, fio, fsx and pjdfstest. The cases that
zcache does not support are listed here and documented in docs/reference/writing.md. Each suite runs in every layout."""

import glob
import os
import pathlib
import re
import shutil
import subprocess
import tempfile

import pytest
from servers import s3
from support.layouts import VOLUME_OPTIONS, gate_runs, layout_fixture  # noqa: F401
from support.paths import ROOT
from support.sources import Source

pytestmark = pytest.mark.pidns("full")

FSX = os.path.join(s3.CACHE, "bin", "fsx")
PJDFSTEST = os.path.join(s3.CACHE, "bin", "pjdfstest")


@pytest.fixture(scope="module", params=["file", "versitygw"])
def source(request, base):
    made = Source(request.param, os.path.join(base, "posix-" + request.param), None)
    yield made
    made.stop()


@pytest.fixture
def place(source):
    return source.place()


@pytest.fixture
def mount(layout, place):
    """Provides the root of the source, and runs the test as the layout's user."""
    root = layout.mount(place)
    with layout.as_application():
        yield root


# The cases of libfuse's test_syscalls that are expected to fail.
NO_LINKS = {"link", "link-unlink-link", "mkfifo", "socket"}
NO_ATIME = {"utime"}
# A volume shows its fixed modes regardless of chmod, so these opens are allowed. They run only without root.
FIXED_MODES = {f"open_acc({flags}) mode: {mode} message: 'Permission denied'" for flags, mode in [
    ("O_RDONLY | O_TRUNC", "0400"), ("O_WRONLY", "0400"), ("O_RDWR", "0400"), ("O_RDONLY", "0200"), ("O_RDWR", "0200"),
    ("O_RDONLY", "0000"), ("O_WRONLY", "0000"), ("O_RDWR", "0000")]}
MODE_CHECK = "static int st_check_mode(struct stat *st, mode_t mode)\n{\n"
VOLUME_MODE = 'if (getenv("IS_VOLUME") && !S_ISLNK(st->st_mode)) ' \
              "mode = S_ISDIR(st->st_mode) ? {dir-mode} : {file-mode};\n"


@pytest.fixture(scope="module")
def syscalls(base):
    """Builds test_syscalls. With IS_VOLUME in its environment, it expects the fixed modes of a volume."""
    folder = os.path.join(base, "syscalls")
    os.makedirs(folder)
    [*_, release] = sorted(glob.glob(os.path.join(ROOT, "subprojects/packagecache/fuse3_*.orig.tar.gz")))
    subprocess.run(["tar", "-C", folder, "--strip-components=1", "-xf", release], check=True)
    with open(os.path.join(folder, "fuse_config.h"), "w", encoding="ascii") as f:
        f.write("#define HAVE_COPY_FILE_RANGE 1\n#define HAVE_STATX 1\n")
    code = pathlib.Path(folder, "test/test_syscalls.c")
    before, after = code.read_text(encoding="utf-8").split(MODE_CHECK)
    code.write_text(before + MODE_CHECK + VOLUME_MODE.format_map(VOLUME_OPTIONS) + after, encoding="utf-8")
    binary = os.path.join(folder, "test_syscalls")
    subprocess.run(["gcc", "-w", "-D_GNU_SOURCE", f"-I{folder}", f"-I{folder}/include",
                    f"{folder}/test/test_syscalls.c", "-o", binary], check=True)
    return binary


@gate_runs("single", "volume")
def test_libfuse_syscalls_fail_only_in_the_listed_cases(layout, mount, syscalls):
    os.mkdir(mount.join("t"))
    # The path must be absolute, and short enough for a socket address.
    r = subprocess.run([syscalls, "/proc/self/cwd/t"], cwd=mount.path, capture_output=True, text=True, timeout=120,
                       env={"IS_VOLUME": "1"} if layout.is_volume else {}, check=False)
    said = r.stdout + r.stderr
    failed = set(re.findall(r"^ *\d+ \[(.*?)\] \w+\(\) - ", said, re.M))
    assert failed == NO_LINKS | NO_ATIME | (FIXED_MODES if layout.is_volume else set()), said
    assert len(re.findall(r"START$", said, re.M)) >= 55


JOBS = """
[global]
directory={0}
verify=crc32c
verify_fatal=1
end_fsync=1
[random]
rw=randwrite
bs=4k-64k
size=12m
[mapped]
stonewall
rw=randwrite
bs=8k
size=4m
ioengine=mmap
[direct]
stonewall
rw=randrw
bs=16k
size=4m
ioengine=libaio
iodepth=8
direct=1
"""


def test_fio_verifies_what_it_has_written(place, mount, work):
    """fio writes checksummed blocks at random offsets and verifies them. The store must then have the same data."""
    jobs = os.path.join(work, "verify.fio")
    with open(jobs, "w", encoding="utf-8") as f:
        f.write(JOBS.format(mount))
    subprocess.run(["fio", "--minimal", jobs], check=True, cwd=work, stdout=subprocess.DEVNULL, timeout=120)
    for name in os.listdir(mount):
        assert place.get(name) == mount.read(name), name
    assert len(os.listdir(mount)) == 3


FSX_CONFIG = """
flen = {}
nomsyncafterwrite = {}
[weights]
close_open = 1
read = 10
write = 10
mapread = 10
mapwrite = 10
invalidate = 1
truncate = 3
fsync = 0.3
fdatasync = 0.3
posix_fallocate = 1
"""


@pytest.mark.full
@pytest.mark.parametrize("size", [1_000_000, 40_000_000], ids=["small", "large"])
def test_fsx_finds_no_mismatch(place, mount, work, size):
    """fsx randomly reads, writes, maps and truncates one file. Every close uploads the file, or the changed parts of a
    large one. With the small file, fsx also calls msync(2) after each mapped write, which uploads it as well."""
    config, large = os.path.join(work, "fsx.toml"), size > 16 << 20
    with open(config, "w", encoding="utf-8") as f:
        f.write(FSX_CONFIG.format(size, str(large).lower()))
    for seed in "123":
        subprocess.run([FSX, "-q", "-f", config, "-N", "1000", "-S", seed, "-P", work, mount.join(seed)],
                       check=True, timeout=280)
        assert place.get(seed) == mount.read(seed)


# The pjdfstest cases that are expected to fail. SPECIAL matches those that need links, FIFOs, sockets or devices.
SPECIAL = r"::(symlink|fifo|char|block|socket)$|^(symlink|link|mkfifo|mknod)::|^rename::preserve_metadata::|symlink$"
NO_CHANGE_TIME = {"chmod::update_ctime::regular", "chmod::update_ctime::dir",  # ctime is mtime
                  "unlink::update_ctime_success::regular"}
NO_ACCESS_TIME = {"utimensat::" + name for name in [
    "changes_timestamps::regular", "changes_timestamps::dir", "utime_omit", "subsecond", "y2038"]}
NO_LINK_COUNT = {"rename::updates_link_parent", "rename::to_multiply_linked::regular"}
MOUNT_OWNS = {"open::uid_gid_eq_euid_egid", "mkdir::uid_gid_eq_euid_egid"}
RUNNING = {"open::etxtbsy"}
EXCLUDED = NO_CHANGE_TIME | NO_ACCESS_TIME | NO_LINK_COUNT | MOUNT_OWNS | RUNNING
# Files never get the set-group-ID bit. On S3, where chown has no effect, the case fails earlier, with EPERM.
NO_SET_ID = {"chmod::clear_isgid_bit"}
S3_LONG = "::enametoolong_path$"  # S3 limits keys to 1024 bytes

PJDFSTEST_CONFIG = """
[features]
posix_fallocate = {{}}
utimensat = {{}}
utime_now = {{}}
[settings]
naptime = {nap}
allow_remount = false
[dummy_auth]
entries = [["nobody", "nogroup"], ["daemon", "daemon"]]
"""


@pytest.fixture
def open_folder():
    """Provides a directory that other users can reach, with the mount point `mount`."""
    path = tempfile.mkdtemp(prefix="zcache-", dir="/var/tmp")
    os.chmod(path, 0o755)
    os.mkdir(path + "/mount")
    yield path
    shutil.rmtree(path)


# pjdfstest runs as root and checks the owners and modes that it sets, whereas those of a volume are fixed.
@pytest.mark.full
@pytest.mark.parametrize("layout", ["single", "pair", "added"], indirect=True)
def test_pjdfstest_fails_only_in_the_listed_cases(open_folder, zc, layout, source, place, work):
    config, is_s3 = os.path.join(work, "pjdfstest.toml"), source.kind == "versitygw"
    with open(config, "w", encoding="utf-8") as f:
        # `nap` must exceed the resolution of the store's timestamps.
        f.write(PJDFSTEST_CONFIG.format(nap=1.1 if is_s3 else 0.02))
    _, cache = zc.place()
    mount = layout.mount(place, "--allow-other", point=open_folder + "/mount", cache=cache, size="4GiB")
    r = subprocess.run([PJDFSTEST, "-c", config, "-p", mount.path], capture_output=True, text=True, timeout=850,
                       env=os.environ | {"RUST_BACKTRACE": "0"}, check=False)
    said = r.stdout + r.stderr
    failed = {name for name, why in re.findall(r"^(\S+::\S+) +FAILED\n(.*)", said, re.M)
              if not re.search(SPECIAL, name) and "EPERM" not in why and not (is_s3 and re.search(S3_LONG, name))}
    assert failed == EXCLUDED | (set() if is_s3 else NO_SET_ID), said
    assert int(re.search(r"(\d+) passed", said).group(1)) >= 130, said[-500:]
    assert mount.umount().returncode == 0
