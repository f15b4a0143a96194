# SPDX-License-Identifier: Apache-2.0
"""Where a mount goes, what lies below it and above it, and how it ends."""

import concurrent.futures
import ctypes
import errno
import os
import signal
import socket
import struct
import subprocess
import tempfile

import pytest
from support.data import sha256_of
from support.paths import helper_library
from support.paths import cover
from support.zcache import Mount, alive, mounts_below, wait_for

pytestmark = [pytest.mark.needs("fuse"), pytest.mark.in_default, pytest.mark.short, pytest.mark.spread]


@pytest.fixture
def volume(zc):
    """A mount point that is a mount itself, as data disks and volumes of containers are."""
    point, _ = zc.place("volume")
    disk = os.path.join(zc.work, "disk")
    os.makedirs(disk)
    with open(os.path.join(disk, "mine"), "w", encoding="ascii") as f:
        f.write("of the volume")
    subprocess.run(["mount", "--bind", disk, point], check=True)
    yield point
    for _ in mounts_below(point):
        subprocess.run(["umount", "-l", point], check=True)


def still_there(point):
    return mounts_below(point) == [point] and os.listdir(point) == ["mine"]


@pytest.mark.sanitized
@pytest.mark.parametrize("how", ["plain", "force", "lazy", "lazy, then SIGTERM", "SIGTERM"])
def test_the_end_leaves_what_is_below(zc, tree, volume, how):
    """A forced end, and one that a reader delays, take away this mount and not the one under it."""
    m = zc.mount(f"file://{tree[0]}", point=volume, cache=zc.place()[1], foreground=True)
    assert mounts_below(volume) == [volume, volume]
    fd = os.open(m.join("large/ten"), os.O_RDONLY)
    try:
        start = os.read(fd, 100)
        if how == "plain":
            os.close(fd)
            fd = -1
        if how == "SIGTERM":
            os.kill(m.pid, signal.SIGTERM)
        else:
            zc.ok("umount", *(["--" + how.split(",")[0]] if how != "plain" else []), m.path)
        if how.startswith("lazy"):
            assert still_there(volume)
            assert alive(m.pid), "it did not wait for the reader"
            with open(os.path.join(tree[0], "large/ten"), "rb") as f:
                assert start + os.pread(fd, 11 << 20, 100) == f.read()
        if how == "lazy, then SIGTERM":
            os.kill(m.pid, signal.SIGTERM)
        if how == "lazy":
            os.close(fd)
            fd = -1
        wait_for(lambda: not alive(m.pid), 40, message="the daemon did not end")
    finally:
        if fd >= 0:
            os.close(fd)
    m.over = True
    assert m.process.wait(20) == 0
    assert still_there(volume)
    assert os.listdir(m.cache) == []


@pytest.mark.sanitized
def test_the_end_leaves_what_is_above(zc, tree):
    """Something was mounted over the mount: a signal ends the daemon, and takes away nothing of that."""
    m = zc.mount(f"file://{tree[0]}")
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=1m", "none", m.path], check=True)
    os.kill(m.pid, signal.SIGTERM)
    wait_for(lambda: not alive(m.pid), 40, message="the daemon did not end")
    m.over = True
    above = os.statvfs(m.path)
    assert above.f_blocks * above.f_frsize == 1 << 20, "what was mounted over it is gone"
    subprocess.run(["umount", m.path], check=True)
    zc.ok("umount", m.path)
    assert mounts_below(m.path) == []


def test_what_the_command_notes(zc, tree):
    """That a dead mount was taken away, and whom sudo keeps out."""
    m = zc.mount(f"file://{tree[0]}")
    m.kill()
    r = zc.ok("mount", "--cache-dir", m.cache, "--cache-size", "64MiB", "--log-directory", zc.logs, f"file://{tree[0]}",
              m.path, env={"SUDO_USER": "me"})
    zc.ok("umount", m.path)
    assert r.stderr.splitlines() == [
        f"zcache: note: the dead mount at '{m.path}' was removed",
        "zcache: note: only root can read this mount; --allow-other lets me and others read it"]


def test_systemd_is_told(zc, tree):
    path = os.path.join(zc.work, "ready")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as s:
        s.bind(path)
        s.settimeout(20)
        zc.mount(f"file://{tree[0]}", foreground=True, env={"NOTIFY_SOCKET": path})
        assert s.recv(999).startswith(b"READY=1\nSTATUS=file://")


@pytest.mark.parametrize("folders", ["/run", "/run /tmp", "/run /tmp /dev/shm"])
def test_a_root_that_cannot_be_written(zc, tree, folders):
    """As containers have it: the control socket finds another place, or is given one."""
    point, cache = zc.place()
    named = {"ZCACHE_RUN_DIR": tempfile.mkdtemp(prefix="zcache-run-", dir="/var/tmp")} if "shm" in folders else {}
    script = "".join(cover(folder, keep=[os.path.dirname(zc.binary)]) + f"mount -o remount,bind,ro {folder}\n"
                     for folder in folders.split())
    script += '"$1" mount --cache-dir "$2" --cache-size 64MiB "$3" "$4" && "$1" status "$4" && "$1" umount "$4"'
    subprocess.run(["unshare", "-m", "sh", "-ec", script, "sh", os.path.abspath(zc.binary), cache,
                    f"file://{tree[0]}", point], check=True, env={**zc.env, "PATH": os.environ["PATH"], **named},
                   timeout=60)
    for folder in named.values():
        os.rmdir(folder)


def test_the_log_is_opened_again(zc, tree):
    """As logrotate wants it: it renames the file and sends SIGHUP."""
    m = zc.mount(f"file://{tree[0]}", "--log-level", "info")
    [path] = [os.path.join(zc.logs, n) for n in os.listdir(zc.logs) if n.startswith("zcache-")]
    os.rename(path, path + ".1")
    os.kill(m.pid, signal.SIGHUP)
    wait_for(lambda: os.path.exists(path), message="there is no new log")
    assert m.umount().returncode == 0
    with open(path, encoding="utf-8") as f:
        assert "unmounting" in f.read()


def test_the_log_has_each_request_with_debug(zc, tree):
    m = zc.mount(f"file://{tree[0]}", "--log-level", "debug")
    m.read("page")
    m.umount()
    [path] = [os.path.join(zc.logs, n) for n in os.listdir(zc.logs) if n.startswith("zcache-")]
    with open(path, encoding="utf-8") as f:
        log = f.read()
    assert f"get file://{tree[0]}/page [0, 4096): done, " in log, log


@pytest.mark.needs("root")
def test_a_machine_without_a_log(zc, tree):
    """As most containers are. Only `zcache doctor` says that warnings are lost."""
    point, cache = zc.place()
    script = 'mount -t tmpfs none /dev; mknod /dev/null c 1 3; mknod /dev/fuse c 10 229; "$@"'

    def run(command, then=""):
        return zc.ok(command, "--cache-dir", cache, "--cache-size", "64M", f"file://{tree[0]}", point,
                     env={"POINT": point}, prefix=["unshare", "-m", "sh", "-ec", script + then, "sh"])

    assert not run("mount", '; "$1" umount "$POINT"').stderr
    assert "no system log here" in (said := run("doctor").stdout) and "--log-directory" in said


def test_sudo_drops_keys(zc):
    point, cache = zc.place()
    zc.fails("mount", "--endpoint-url", "http://127.0.0.1:9", "--cache-dir", cache, "s3://bucket", point,
             env={"SUDO_USER": "me"}, words=["no AWS credentials", "use sudo -E, or --profile"])


def read_ahead(mount):
    device = os.stat(mount.path).st_dev
    with open(f"/sys/class/bdi/{os.major(device)}:{os.minor(device)}/read_ahead_kb", encoding="ascii") as f:
        return int(f.read())


@pytest.mark.sanitized
def test_the_daemon_has_nothing_of_who_started_it(zc, tree):
    """Not even where that had closed its standard descriptors, whose numbers the next files would have."""
    m = zc.mount(f"file://{tree[0]}", prefix=["sh", "-c", 'exec "$@" <&- >&- 2>&-', "sh"])
    assert os.getsid(m.pid) == m.pid
    assert {os.readlink(f"/proc/{m.pid}/fd/{i}") for i in range(2)} == {"/dev/null"}
    assert os.path.dirname(os.readlink(f"/proc/{m.pid}/fd/2")) == os.path.realpath(f"{zc.work}/logs")
    assert os.readlink(f"/proc/{m.pid}/cwd") == "/"


@pytest.mark.needs("root")
def test_read_ahead_is_raised_on_its_own_mount(zc, tree):
    """Not on another one whose path begins with the same letters."""
    mounts = []
    for name in ("data", "data2"):
        point, cache = zc.place(name)
        mounts.append(zc.mount(f"file://{tree[0]}", point=point, cache=cache))
    before = read_ahead(mounts[1])
    with open(mounts[0].join("large/ten"), "rb") as f:
        f.read(1)
    assert read_ahead(mounts[0]) > before
    assert read_ahead(mounts[1]) == before


def classes(m):
    """The scheduling classes of the daemon's threads, by their names."""
    found = {}
    for thread in os.listdir(f"/proc/{m.pid}/task"):
        try:
            with open(f"/proc/{m.pid}/task/{thread}/stat", encoding="utf-8") as f:
                name, _, rest = f.read().partition("(")[2].rpartition(")")
        except (FileNotFoundError, ProcessLookupError):
            continue  # the thread has exited
        found.setdefault(name, set()).add(int(rest.split()[38]))
    return found


def test_the_class_of_the_threads(zc, stores, server, tree):
    """Who answers does not take the processor from who reads."""
    m = zc.mount("s3://" + stores.bucket(server, "tree", tree[0]), server=server)
    assert m.read("chunk")
    wait_for(lambda: classes(m)["zc-net"] == {os.SCHED_BATCH})
    assert os.SCHED_BATCH in classes(m)["zcache"]


@pytest.fixture
def refuse(zc):
    """refuse(errno, times): what to mount with, for the kernel to seem to refuse backing files."""
    library = helper_library(zc.binary, "refuse_backing")
    assert os.path.exists(library)

    def prefix(number, times):
        return ["env", f"LD_PRELOAD={library}", f"ZC_REFUSE_ERRNO={number}", f"ZC_REFUSE_TIMES={times}"]
    return prefix


@pytest.mark.sanitized
@pytest.mark.parametrize("number", [errno.ENOMEM, errno.EMFILE], ids=errno.errorcode.get)
@pytest.mark.needs("passthrough")
def test_passthrough_survives_a_shortage(zc, tree, refuse, number):
    """A file whose registration fails is served by the daemon; the next ones are passed through."""
    m = zc.mount(f"file://{tree[0]}", prefix=refuse(number, 2))
    names = [f"many/0/f{i:04d}.bin" for i in range(0, 50, 10)]
    for name in names:
        assert sha256_of(m.join(name)) == sha256_of(os.path.join(tree[0], name))
    s = m.status()
    assert s["passthrough"] == "on"
    assert (s["fuse"]["opens"], s["fuse"]["opens_passthrough"]) == (len(names), len(names) - 2)


@pytest.mark.sanitized
@pytest.mark.parametrize("number", [errno.EPERM, errno.ELOOP], ids=errno.errorcode.get)
@pytest.mark.needs("passthrough")
def test_passthrough_is_given_up_when_refused(zc, tree, refuse, number):
    """By a refusal that will not pass; many at once (which status looks on at) tell one reason."""
    m = zc.mount(f"file://{tree[0]}", prefix=refuse(number, 1))

    def read(i):
        name = f"many/{i % 10}/f{i:04d}.bin"
        m.status()
        assert sha256_of(m.join(name)) == sha256_of(os.path.join(tree[0], name))

    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        list(pool.map(read, range(40)))
    s = m.status()
    assert s["passthrough"].startswith("off: ") and os.strerror(number) in s["passthrough"]
    before = s["fuse"]["opens_passthrough"]
    read(50)
    assert m.status()["fuse"]["opens_passthrough"] == before


def test_the_first_process_of_a_container(zc, tree):
    """It stays, as all processes of a container end with it."""
    point, cache = zc.place()
    with subprocess.Popen(["unshare", "--pid", "--fork", zc.binary, "mount", "--cache-dir", cache, "--cache-size=64M",
                           f"file://{tree[0]}", point], env=zc.env, stderr=subprocess.PIPE, text=True) as first:
        wait_for(lambda: mounts_below(point))
        assert os.listdir(point)
        zc.ok("umount", point)
        assert "stays in the foreground" in first.stderr.read() and first.wait() == 0


def test_unmounted_from_another_pid_namespace(zc, work):
    """As from a container: the daemon has no process id there, and is waited for all the same."""
    source = os.path.join(work, "many")
    os.makedirs(source)
    for i in range(3000):
        with open(f"{source}/{i}", "wb") as f:
            f.write(b"x" * 5000)
    m = zc.mount(f"file://{source}")
    m.warm()
    zc.ok("umount", m.path, prefix=["/usr/bin/unshare", "--pid", "--fork"])
    assert os.listdir(m.cache) == [], "it is still being dropped"
    m.ended()


@pytest.mark.sanitized
def test_a_mount_that_is_out_of_sight(zc, tree, volume):
    """Hidden by another one: there is no second one. Unmounted lazily and in use: the next one takes its place."""
    m = zc.mount(f"file://{tree[0]}", point=volume, cache=zc.place()[1])
    again = ["mount", "--cache-dir", m.cache, "--cache-size", "64MiB", f"file://{tree[0]}", volume]
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=1m", "none", volume], check=True)
    zc.fails(*again, words=["hidden by another mount"])
    subprocess.run(["umount", volume], check=True)
    with open(m.join("one"), "rb") as f:
        zc.ok("umount", "--lazy", volume)
        assert f"process {m.pid} serves it" in zc.ok(*again).stderr
        second = Mount(zc, m.source, volume, m.cache, False)
        assert second.read("one") == f.read()
    wait_for(lambda: not alive(m.pid), 40, message="the first daemon did not end")
    m.over = True
    assert second.status()["pid"] == second.pid, "the first daemon's end took the second one's socket away"
    zc.ok("umount", volume)
    wait_for(lambda: not alive(second.pid), 40, message="the second daemon did not end")
    assert still_there(volume)


def test_a_container_keeps_the_mount(zc, tree):
    """One that started with the mount in its sight has it until it ends. The next mount does not wait for that."""
    m = zc.mount(f"file://{tree[0]}")
    with subprocess.Popen(["unshare", "-m", "sh", "-c", "echo; read x"], cwd="/", stdin=subprocess.PIPE,
                          stdout=subprocess.PIPE) as container:
        assert container.stdout.readline() == b"\n"
        zc.fails("umount", m.path, words=[f"process {m.pid}", f"{container.pid} \\(sh\\): {m.path}"])
        second = zc.mount(f"file://{tree[0]}", point=m.path, cache=m.cache)
        assert second.read("page") and alive(m.pid)
        container.communicate(b"\n")
    wait_for(lambda: not alive(m.pid), 40, message="the first daemon did not end")
    m.over = True


def test_a_folder_of_a_container_is_another_one(zc, tree):
    """Who works there does not use the mount, though the path is the same."""
    m = zc.mount(f"file://{tree[0]}")
    script = 'umount -i "$0"; mount -t tmpfs none "$0"; cd "$0"; echo; read x'
    with subprocess.Popen(["unshare", "-m", "sh", "-ec", script, m.path], cwd="/", stdin=subprocess.PIPE,
                          stdout=subprocess.PIPE) as container:
        assert container.stdout.readline() == b"\n"
        with open(m.join("one"), "rb"):
            zc.fails("umount", m, words=f"in use by 1 process; .*\n  {os.getpid()} ")
        container.communicate(b"\n")


def test_containers_that_share_the_sockets_folder(zc, tree):
    """The same mount point is another one in each, and there is one socket for both."""
    point, cache = zc.place()
    options = ["mount", "--cache-dir", cache, "--cache-size", "64M", "--log-directory", zc.logs,
               f"file://{tree[0]}", point]
    script = '"$@" </dev/null >&2; echo; read x; exec "$1" umount "$POINT"'
    with subprocess.Popen(["unshare", "-m", "sh", "-c", script, "sh", zc.binary, *options],
                          env={**zc.env, "POINT": point}, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as container:
        assert container.stdout.readline() == b"\n"
        zc.fails(*options, words="another container")
        container.communicate(b"\n")
    assert container.returncode == 0
    assert zc.ok(*options).stderr == ""
    zc.ok("umount", point)


@pytest.mark.needs("passthrough")
def test_the_lower_layer_of_an_overlay(zc, tree):
    """Containers have such; and files are passed through all the same."""
    m = zc.mount(f"file://{tree[0]}")
    m.warm("page")
    over, work, point = (os.path.join(zc.work, n) for n in ("over", "work", "merged"))
    for path in (over, work, point):
        os.makedirs(path)
    subprocess.run(["mount", "-t", "overlay", "-o", f"lowerdir={m.path},upperdir={over},workdir={work}", "none",
                    point], check=True)
    try:
        assert sha256_of(os.path.join(point, "page")) == sha256_of(os.path.join(tree[0], "page"))
    finally:
        subprocess.run(["umount", point], check=True)
    m.read("page")
    assert m.status()["passthrough"] == "on"


# ------------------------------------------------------------ a device that was handed in


LIBC = ctypes.CDLL(None, use_errno=True)


@pytest.mark.sanitized
@pytest.mark.parametrize("foreground", [True, False])
def test_a_device_that_a_helper_has_mounted(zc, tree, foreground):
    """Without a right to mount, as in a sidecar: the mount point is /dev/fd/N."""
    device = os.open("/dev/fuse", os.O_RDWR)
    point, cache = zc.place()
    options = f"fd={device},rootmode=40000,user_id=0,group_id=0"
    assert LIBC.mount(b"data", point.encode(), b"fuse.zcache", 7, options.encode()) == 0
    try:
        with subprocess.Popen(
                ["setpriv", "--bounding-set=-sys_admin", "--inh-caps=-sys_admin", zc.binary, "mount",
                 *(["-f"] if foreground else []), "--cache-dir", cache, "--cache-size", "64M",
                 "--log-directory", zc.logs, f"file://{tree[0]}", f"/dev/fd/{device}"],
                env=zc.env, pass_fds=[device]) as process:
            # Newer kernels tell where the device is mounted.
            seen = "fuse_connection" in open(f"/proc/self/fdinfo/{device}", encoding="ascii").read()
            with open(os.devnull, "rb") as null:  # while the device is open here, reads outlive a crashed daemon
                os.dup2(null.fileno(), device, inheritable=False)
            if not foreground:
                assert process.wait(60) == 0
            for name in ("page", "large/ten"):
                assert sha256_of(os.path.join(point, name)) == sha256_of(os.path.join(tree[0], name))
            assert (f"at {point}\n" if seen else f"at /dev/fd/{device}\n") in zc.run("status").stdout
            assert zc.run("umount", point).returncode == 0
            assert process.wait(60) == 0
        wait_for(lambda: os.listdir(cache) == [], message="the cache is still there")
    finally:
        os.close(device)
        subprocess.run(["umount", "-l", point], check=False, capture_output=True)
    zc.fails("mount", f"file://{tree[0]}", "/dev/fd/0", words=["not an open descriptor of /dev/fuse"])


# ------------------------------------------------------------ idmapped mounts


def idmapped(path, point, first):
    """Binds the mount to `point`, where user 0 of it is `first`, as Kubernetes does with volumes of pods that have
    a user namespace -> errno."""
    with subprocess.Popen(["unshare", "-U", "sh", "-c", "echo; read x"], stdin=subprocess.PIPE,
                          stdout=subprocess.PIPE) as process:
        process.stdout.readline()
        for name in ("uid_map", "gid_map"):
            with open(f"/proc/{process.pid}/{name}", "w", encoding="ascii") as f:
                f.write(f"0 {first} 1000")
        space = os.open(f"/proc/{process.pid}/ns/user", os.O_RDONLY)
        process.communicate(b"\n")
    tree = LIBC.syscall(428, -100, path.encode(), 1)  # open_tree, OPEN_TREE_CLONE
    attributes = struct.pack("QQQQ", 0x100000, 0, 0, space)  # MOUNT_ATTR_IDMAP
    number = 0
    if LIBC.syscall(442, tree, b"", 0x1000, attributes, len(attributes)) != 0:  # mount_setattr, AT_EMPTY_PATH
        number = ctypes.get_errno()
    elif LIBC.syscall(429, tree, b"", -100, point.encode(), 4) != 0:  # move_mount, MOVE_MOUNT_F_EMPTY_PATH
        number = ctypes.get_errno()
    os.close(tree)
    os.close(space)
    return number


@pytest.mark.needs("root", "passthrough")
def test_an_idmapped_mount(zc, tree):
    """The kernel has them for FUSE since 6.12."""
    m = zc.mount(f"file://{tree[0]}", "--uid", "5")
    point = zc.place()[0]
    kernel = tuple(int(n) for n in os.uname().release.split(".")[:2])
    number = idmapped(m.path, point, 100_000)
    assert number == (0 if kernel >= (6, 12) else errno.EINVAL)
    if number == 0:
        assert os.stat(os.path.join(point, "page")).st_uid == 100_005
        assert sha256_of(os.path.join(point, "page")) == sha256_of(os.path.join(tree[0], "page"))
        subprocess.run(["umount", point], check=True)


@pytest.mark.sanitized
def test_an_older_mount_that_was_moved_on_top(zc, tree):
    """The kernel lists it before ours, which it covers: it is not what is unmounted."""
    top = os.path.join(zc.work, "private")
    older, point = os.path.join(top, "older"), os.path.join(top, "point")
    os.makedirs(top)
    subprocess.run(["mount", "-t", "tmpfs", "none", top], check=True)
    try:
        subprocess.run(["mount", "--make-private", top], check=True)  # or the kernel moves nothing in it
        os.makedirs(older)
        os.makedirs(point)
        subprocess.run(["mount", "-t", "tmpfs", "none", older], check=True)
        m = zc.mount(f"file://{tree[0]}", point=point, cache=zc.place()[1])
        open(os.path.join(older, "on top"), "w", encoding="ascii").close()
        subprocess.run(["mount", "--move", older, point], check=True)
        zc.fails("umount", point, words=["not a mount of zcache"])
        zc.fails("umount", "--force", point, words=["not a mount of zcache"])
        assert os.listdir(point) == ["on top"]
        subprocess.run(["umount", point], check=True)
        assert m.umount().returncode == 0
    finally:
        for path in mounts_below(top):
            subprocess.run(["umount", "-l", path], check=True)
