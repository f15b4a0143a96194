# SPDX-License-Identifier: Apache-2.0
"""Users other than root: those whom a mount lets in, and those who mount; and mount(8) and fstab."""

import contextlib
import os
import shutil
import signal
import stat
import subprocess

import pytest
from servers.s3 import freeze, thaw
from support.data import make_bytes
from support.keeper import end
from support.machine import require
from support.users import AS_USER, FILES, USER, open_place  # noqa: F401
from support.zcache import Mount, alive, mounts_below, wait_for

pytestmark = [pytest.mark.needs("root"), pytest.mark.in_default]
HELPER = "/sbin/mount.zcache"


def cat(path, prefix=()):
    return subprocess.run([*prefix, "cat", path], capture_output=True, check=False)


def test_allow_other(open_place):
    """Without it nobody else is let in, whatever the modes say; with it they count."""
    z = open_place
    m = z.mount(f"file://{z.source}")
    r = cat(m.join("sub/small"), AS_USER)
    assert r.returncode != 0 and b"Permission denied" in r.stderr, r.stderr
    assert m.umount().returncode == 0

    os.chmod(os.path.join(z.source, "sub/one"), 0o600)
    m = z.mount(f"file://{z.source}", "--allow-other", point=m.path, cache=m.cache)
    for _ in range(2):
        for name in ("large", "sub/small"):
            assert cat(m.join(name), AS_USER).stdout == make_bytes(FILES[name], name)
    r = cat(m.join("sub/one"), AS_USER)
    assert r.returncode != 0 and b"Permission denied" in r.stderr, r.stderr
    assert m.read("sub/one") == make_bytes(1, "sub/one")


def test_the_top_of_a_bucket(open_place, stores, new_bucket):
    """The owner of the mount may write there, also to the top of each of several sources."""
    server = stores.get("versitygw")
    buckets = [new_bucket(server, {"d/f": b"x"}) for _ in range(2)]
    owner = ["--allow-other", "--uid", str(USER), "--gid", str(USER)]
    for source, tops in ((f"s3://{buckets[0]}", [""]), ([f"/{b}=s3://{b}" for b in buckets], buckets)):
        m = open_place.mount(source, "--writable", *owner, server=server)
        for top in tops:
            folder = m.join(top)
            subprocess.run([*AS_USER, "sh", "-c", 'echo x > "$0/new"; mkdir "$0/sub"; echo x > "$0/d/new"', folder],
                           check=True)
            assert sorted(os.listdir(folder)) == ["d", "new", "sub"]
            os.unlink(os.path.join(folder, "new"))
            os.rmdir(os.path.join(folder, "sub"))
    m = open_place.mount(f"s3://{buckets[0]}", *owner, server=server)
    assert stat.S_IMODE(os.stat(m).st_mode) == 0o755


def test_mounts_of_others(open_place):
    """They are left out of a user's list. (It may have those of tests that run at the same time.)"""
    m = open_place.mount(f"file://{open_place.source}")
    r = open_place.run("status", prefix=AS_USER)
    assert r.stdout and m.path not in r.stdout + r.stderr, r.stderr


def test_a_shared_mount_answers_all(open_place):
    """Who may read it may ask for its status and warm it, and no more."""
    z = open_place
    m = z.mount(f"file://{z.source}", "--allow-other")
    assert m.path in z.run("status", prefix=AS_USER).stdout
    for command in (["status", m.path], ["warm", m.path], ["source", "list", m.path]):
        z.ok(*command, prefix=AS_USER)
    assert m.status()["cache"]["used_bytes"] >= FILES["large"]
    for command in (["free", m.path], ["source", "remove", m.path, "/"], ["umount", m.path],
                    ["source", "add", m.path, f"/a=file://{z.source}"], ["staged", "list", m.path],
                    ["staged", "retry", m.path, "1"], ["staged", "drop", m.path, "1"]):
        z.fails(*command, prefix=AS_USER, words="root may")
    second = z.mount(f"file://{z.source}")
    z.fails("status", second.path, prefix=AS_USER, words="belongs to user 0")


def test_the_access_log_names_the_user(open_place):
    z = open_place
    log = os.path.join(z.work, "access.log")
    m = z.mount(f"file://{z.source}", "--allow-other", "--access-log", log)
    assert cat(m.join("sub/small"), AS_USER).returncode == 0

    def said():
        with open(log, encoding="ascii") as f:
            return f.read()
    assert f" uid={USER} " in wait_for(said) and said().endswith('path="/sub/small"\n')


# ------------------------------------------------------------ who mounts without root


@pytest.fixture
def user_place(open_place):
    """The same, belonging to a user, who may use the device as distributions let them."""
    require("mtab")
    z = open_place
    mode = stat.S_IMODE(os.stat("/dev/fuse").st_mode)
    os.chmod("/dev/fuse", 0o666)
    subprocess.run(["chown", "-R", f"{USER}:{USER}", z.work], check=True)

    def mount(*options, **env):
        point, cache = z.place()
        for path in (point, cache):
            os.chown(path, USER, USER)
        return z.mount(f"file://{z.source}", *options, point=point, cache=cache, prefix=AS_USER,
                       env={"HOME": z.work, **env})
    z.mount_as_user = mount
    yield z
    os.chmod("/dev/fuse", mode)


def test_a_user_mounts(user_place):
    """By fusermount3, without passthrough: the daemon serves what it has, and status says why."""
    z = user_place
    m = z.mount_as_user()
    assert os.stat(f"/proc/{m.pid}").st_uid == USER
    for _ in range(2):
        for name, size in FILES.items():
            r = cat(m.join(name), AS_USER)
            assert r.returncode == 0 and r.stdout == make_bytes(size, name), (name, r.stderr)
    s = m.status()
    assert s["passthrough"].startswith("off: ") and "root" in s["passthrough"]
    assert s["fuse"]["opens_passthrough"] == 0 and s["fuse"]["read_bytes"] >= FILES["large"]
    assert z.run("umount", m.path, prefix=AS_USER, env={"HOME": z.work}).returncode == 0
    m.ended()


@pytest.mark.parametrize("options", [[], ["--writable"]], ids=["reads", "writes"])
def test_a_user_upgrades(user_place, options):
    """The new daemon gets the device that fusermount3 has opened, and unmounts by that in the end."""
    z = user_place
    m = z.mount_as_user(*options)
    script = """
import sys, time
top, writes = sys.argv[1], len(sys.argv) > 2
large, log = open(top + "/large", "rb"), open(top + "/log", "w") if writes else None
size = 0
for line in sys.stdin:
    size += len(large.read(1_000_000))
    if log:
        print(line.strip(), file=log, flush=True)
    print(size, open(top + "/sub/one", "rb").read() != b"", flush=True)
"""
    with subprocess.Popen([*AS_USER, "/usr/bin/python3", "-c", script, m.path, *options], stdin=subprocess.PIPE,
                          stdout=subprocess.PIPE, text=True) as job:
        for i in range(1, 4):
            job.stdin.write(f"line {i}\n")
            job.stdin.flush()
            assert job.stdout.readline() == f"{i * 1_000_000} True\n"
            r = z.ok("upgrade", "--program", z.binary, m.path, prefix=AS_USER, env={"HOME": z.work})
            assert "took over" in r.stdout
            wait_for(lambda: not alive(m.pid))
            m.pid = m.status()["pid"]
            assert os.stat(f"/proc/{m.pid}").st_uid == USER
        job.stdin.close()
        assert job.wait(60) == 0
    assert cat(m.join("large"), AS_USER).stdout == make_bytes(FILES["large"], "large")
    if options:
        os.kill(m.pid, signal.SIGTERM)
    else:
        assert z.run("umount", m.path, prefix=AS_USER, env={"HOME": z.work}).returncode == 0
    m.ended()
    if options:
        with open(os.path.join(z.source, "log"), encoding="ascii") as f:
            assert f.read() == "line 1\nline 2\nline 3\n"


def test_a_keeper_of_an_ordinary_user(user_place):
    """It listens in the user's run directory, carries a mount over, and unmounts with fusermount3."""
    z = user_place
    env = {"HOME": z.work, "ZCACHE_RUN_DIR": os.path.join(z.work, "run")}
    process = subprocess.Popen([*AS_USER, z.binary, "keep"], env={**z.env, **env}, stderr=subprocess.DEVNULL)
    try:
        wait_for(lambda: os.path.exists(z.work + "/run/keeper/socket"))
        z.env.update(env)
        m = z.mount_as_user()
        assert m.status()["crash_recovery"].startswith("limited: ")
        end(m)
        m = z.mount(m.source, point=m.path, cache=m.cache, prefix=AS_USER)
        assert m.status()["taken_over"] == 1
        assert cat(m.join("sub/small"), AS_USER).stdout == make_bytes(FILES["sub/small"], "sub/small")
        end(m)
    finally:
        process.terminate()
        assert process.wait(30) == 0
    assert not mounts_below(m.path)


def test_roots_of_user_namespaces(user_place):
    """Containers of several users may share /tmp, and each user is root in its own."""
    z = user_place
    script = """mount -t tmpfs -o mode=1777 none /tmp
        for user in 65534 1; do
            mkdir "$2/$user" "$2/$user/m"
            chown -R $user "$2/$user"
            setpriv --reuid $user --regid $user --clear-groups env HOME="$2/$user" unshare -Urm sh -ec '
                "$0" mount --cache-size 64M "file://$1" "$HOME/m"
                wc -c <"$HOME/m/sub/small"
                "$0" umount "$HOME/m"' "$1" "$3"
        done"""
    r = subprocess.run(["unshare", "-m", "sh", "-ec", script, "sh", z.binary, z.work, z.source], capture_output=True,
                       text=True, env=z.env, check=False, timeout=100)
    assert r.returncode == 0 and r.stdout.split() == [str(FILES["sub/small"])] * 2, r


def test_the_run_directory_of_another_login(user_place):
    """XDG_RUNTIME_DIR may name a folder that is not there (a job inherits it) and differ for who comes later."""
    z = user_place
    m = z.mount_as_user(XDG_RUNTIME_DIR=os.path.join(z.work, "nowhere"))
    run = os.path.join(z.work, "run")
    os.mkdir(run, 0o700)
    os.chown(run, USER, USER)
    env = {"HOME": z.work, "XDG_RUNTIME_DIR": run}
    assert f'"pid": {m.pid}' in z.ok("status", "--json", m.path, prefix=AS_USER, env=env).stdout
    z.fails("mount", "--cache-dir", m.cache, f"file://{z.source}", m.path, prefix=AS_USER, env=env,
            words=[f"process {m.pid}"])
    z.ok("umount", m.path, prefix=AS_USER, env=env)
    assert not alive(m.pid)
    m.ended()


def test_a_logout(user_place):
    """systemd removes /run/user/UID with all that is in it, and makes it again at the next login."""
    z, run = user_place, f"/run/user/{USER}"
    env = {"HOME": z.work, "XDG_RUNTIME_DIR": run}

    def login():
        os.makedirs(run)
        subprocess.run(["mount", "-t", "tmpfs", "-o", f"mode=700,uid={USER},gid={USER}", "none", run], check=True)

    def logout():
        subprocess.run(["umount", "-l", run], check=True)
        os.rmdir(run)

    login()
    try:
        m = z.mount_as_user(XDG_RUNTIME_DIR=run)
        logout()
        wait_for(lambda: z.run("status", m, prefix=AS_USER, env=env).returncode == 0, 10)
        login()
        assert m.status()["pid"] == m.pid
        shutil.copy(z.binary, z.binary + ".new")
        assert "took over" in z.ok("upgrade", "--program", z.binary + ".new", m, prefix=AS_USER, env=env).stdout
        assert os.listdir(run) == ["zcache"]
        m.pid = m.status()["pid"]
        z.ok("umount", m, prefix=AS_USER, env=env)
        m.ended()
    finally:
        logout()


def test_why_a_user_cannot_mount(user_place):
    """A folder of somebody else's, and a device that the user may not open."""
    z = user_place
    point, cache = z.place()
    os.chown(cache, USER, USER)
    os.chmod(point, 0o755)
    options = ["mount", "--cache-dir", cache, f"file://{z.source}", point]
    z.fails(*options, prefix=AS_USER, env={"HOME": z.work}, words=["where they may write"])
    os.chown(point, USER, USER)
    os.chmod("/dev/fuse", 0o600)
    z.fails(*options, prefix=AS_USER, env={"HOME": z.work}, words=["may not open /dev/fuse"])
    assert os.listdir(cache) == []


def test_a_user_without_a_line_in_passwd(user_place):
    """As `docker run --user` makes one."""
    z, nobody = user_place, ["/usr/bin/setpriv", "--reuid", "61234", "--regid", "61234", "--clear-groups"]
    point, cache = z.place()
    for path in point, cache:
        os.chown(path, 61234, 61234)
    z.fails("mount", "--cache-dir", cache, f"file://{z.source}", point, prefix=nobody, env={"HOME": z.work},
            words=["only for users that /etc/passwd has"])


def test_another_user_cannot_unmount(user_place):
    m = user_place.mount_as_user()
    z, other = user_place, ["/usr/bin/setpriv", "--reuid", "65533", "--regid", "65533", "--clear-groups"]
    z.fails("umount", m.path, prefix=other, words=["mounted by user 65534", "may unmount"])
    z.fails("mount", "--allow-other", "--cache-dir", m.cache, f"file://{z.source}", z.place()[0],
            prefix=["/usr/bin/unshare", "-m", "/bin/sh", "-c",
                    'mount --bind /dev/null /etc/fuse.conf && exec "$@"', "sh", *AS_USER],
            words=["--allow-other", "user_allow_other"])


def test_all_mounts_of_a_user(user_place):
    """`zcache umount --all` leaves those of others."""
    z, env = user_place, {"HOME": user_place.work}
    others, own = z.mount(f"file://{z.source}"), z.mount_as_user()
    assert z.ok("umount", "--all", prefix=AS_USER, env=env).stdout == f"{own}: unmounted\n"
    own.ended()
    assert others.read("sub/one") == make_bytes(1, "sub/one")
    assert "belong to other users" in z.ok("umount", "--all", prefix=AS_USER, env=env).stdout


@pytest.mark.parametrize("how", ["force", "lazy", "SIGTERM"])
def test_the_end_of_a_users_mount(user_place, how):
    """With a reader, on a mount point that is a mount itself: only this mount goes."""
    z = user_place
    point, _ = z.place()
    below = os.path.join(z.work, "below")
    os.makedirs(below)
    for path in (below, point):
        os.chown(path, USER, USER)
    subprocess.run(["mount", "--bind", below, point], check=True)
    try:
        _, cache = z.place()
        os.chown(cache, USER, USER)
        m = z.mount(f"file://{z.source}", point=point, cache=cache, prefix=AS_USER, env={"HOME": z.work})
        reader = subprocess.Popen([*AS_USER, "sh", "-c", f"exec 3<{m.join('large')}; echo open; read x"],
                                  stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        assert reader.stdout.readline() == b"open\n"
        if how == "SIGTERM":
            os.kill(m.pid, signal.SIGTERM)
        else:
            assert z.run("umount", "--" + how, point, prefix=AS_USER, env={"HOME": z.work}).returncode == 0
        if how == "lazy":
            assert alive(m.pid) and mounts_below(point) == [point]
            reader.communicate()
        wait_for(lambda: not alive(m.pid), 40, message="the daemon did not end")
        m.over = True
        reader.communicate()
        assert mounts_below(point) == [point]
    finally:
        for _ in mounts_below(point):
            subprocess.run(["umount", "-l", point], check=True)


# ------------------------------------------------------------ mount(8)


@pytest.fixture
def helper(zc):
    """mount.zcache where mount(8) looks for it."""
    os.symlink(os.path.abspath(zc.binary), HELPER)
    yield
    os.unlink(HELPER)


@pytest.mark.sanitized
def test_a_line_of_fstab(zc, work, helper):
    """mount(8) finds the line and the helper; umount(8) ends the daemon."""
    source = os.path.join(work, "a source")
    os.makedirs(source)
    with open(os.path.join(source, "file"), "wb") as f:
        f.write(b"by fstab")
    point, cache = zc.place()
    options = (f"ro,_netdev,noauto,nofail,x-systemd.device-timeout=10,allow_other,cache_dir={cache},"
               f"cache_size=64MiB,metadata_ttl=5m,log_directory={zc.logs}")
    fstab = os.path.join(work, "fstab")
    line = ("file://" + source).replace(" ", "\\040") + f" {point} zcache {options} 0 0\n"
    with open(fstab, "w", encoding="ascii") as f:
        f.write(line)
    env = {**zc.env, "PATH": os.environ["PATH"]}
    subprocess.run(["mount", "-T", fstab, point], check=True, env=env, timeout=60)
    m = Mount(zc, "file://" + source, point, cache, False)
    zc.mounts.append(m)
    assert m.read("file") == b"by fstab"
    options = m.status()["options"]
    assert (options["metadata-ttl"], options["allow-other"], options["cache-size"]) == (300.0, True, 64 << 20)
    subprocess.run(["umount", point], check=True, timeout=60)
    m.ended()


def test_mount_in_another_namespace(zc, tree, helper):
    """mount -N PROCESS hands the namespace to the helper, whose mount is seen there alone."""
    point, cache = zc.place()
    with subprocess.Popen(["unshare", "-m", "sleep", "100"]) as other:
        inside = ["nsenter", "-m", "-t", str(other.pid)]
        try:
            wait_for(lambda: os.readlink(f"/proc/{other.pid}/ns/mnt") != os.readlink("/proc/self/ns/mnt"))
            subprocess.run(["mount", "-N", str(other.pid), "-t", "zcache", "-o", f"cache_dir={cache},cache_size=64M",
                            f"file://{tree[0]}", point], check=True, env={**zc.env, "PATH": os.environ["PATH"]}, timeout=60)
            assert not os.path.ismount(point)
            said = subprocess.run([*inside, "ls", point], check=True, capture_output=True, text=True, timeout=60).stdout
            assert "page" in said.split()
            subprocess.run([*inside, "umount", point], check=True, timeout=60)
            wait_for(lambda: os.listdir(cache) == [], message="the cache is still there")
        finally:
            other.kill()


@pytest.mark.parametrize("section", ["/a", "/"])
def test_mount_a_sees_what_is_mounted(zc, work, helper, section):
    """mount -a passes over a line that is mounted, which it knows by the name in the first field."""
    source, config, fstab = (os.path.join(work, n) for n in ("source", "config", "fstab"))
    os.makedirs(source)
    point, cache = zc.place()
    with open(config, "w", encoding="ascii") as f:
        f.write(f"[{section}]\nsource = file://{source}\n")
    with open(fstab, "w", encoding="ascii") as f:
        f.write(f"zcache {point} zcache ro,config={config},cache_dir={cache},cache_size=64MiB 0 0\n")
    for _ in range(2):
        subprocess.run(["mount", "-a", "-T", fstab], check=True, env={**zc.env, "PATH": os.environ["PATH"]},
                       timeout=60)
    assert mounts_below(point) == [point]
    zc.ok("umount", point)


def test_mount_a_by_the_type_of_fuse(zc, work):
    """Without a helper in /sbin, as findmnt shows the type; blanks and links in the path are shown as fstab has
    them, or mount -a would mount the line again."""
    source, link, fstab = (os.path.join(work, n) for n in ("source", "my data", "fstab"))
    os.makedirs(source)
    os.symlink(source, link)
    point, cache = zc.place()
    with open(fstab, "w", encoding="ascii") as f:
        f.write("file://" + link.replace(" ", "\\040") +
                f" {point} fuse.zcache ro,cache_dir={cache},cache_size=64M 0 0\n")
    script = """mount -t tmpfs none /usr/local/bin
        ln -s "$1" /usr/local/bin/zcache
        mount -a -T "$2"
        mount -a -T "$2"
        umount "$3"
        ! mountpoint -q "$3" """
    subprocess.run(["unshare", "-m", "sh", "-ec", script, "sh", os.path.abspath(zc.binary), fstab, point], check=True,
                   env={**zc.env, "PATH": os.environ["PATH"]}, timeout=60)


def test_a_daemon_without_rights(open_place):
    """FUSE's helper mounts, and starts the daemon as somebody else."""
    z = open_place
    point, cache = z.place()
    os.chown(cache, USER, USER)
    options = f"setuid=nobody,drop_privileges,allow_other,ro,cache_dir={cache},cache_size=64M"
    script = """mount -t tmpfs none /usr/local/bin
        cp "$1" /usr/local/bin/zcache
        mount -t fuse.zcache -o "$2" "$3" "$4"
        wc -c <"$4/sub/small"
        stat -c %u "$5"/*
        zcache umount "$4" """
    r = subprocess.run(["unshare", "-m", "sh", "-ec", script, "sh", z.binary, options, f"file://{z.source}", point,
                        cache], capture_output=True, text=True, env={**z.env, "PATH": os.environ["PATH"]}, check=False,
                       timeout=60)
    assert r.returncode == 0, r.stderr
    assert set(r.stdout.splitlines()) == {"70000", str(USER)}, r.stdout
    wait_for(lambda: os.listdir(cache) == [], message="the cache is still there")


@pytest.mark.parametrize("named", [False, True])
def test_mount_a_without_rights(open_place, named):
    """FUSE's helper mounts before the daemon is asked. If mount -a cannot know the line's mount by its name, there is
    another one, which works."""
    z = open_place
    point, cache = z.place()
    os.chown(cache, USER, USER)
    source, fstab = f"file://{z.source}", os.path.join(z.work, "fstab")
    with open(fstab, "w", encoding="ascii") as f:
        f.write(f"{source} {point} fuse.zcache setuid=nobody,drop_privileges,allow_other,ro,cache_dir={cache},"
                f"cache_size=64M{',fsname=' + source if named else ''} 0 0\n")
    script = """mount -t tmpfs none /usr/local/bin
        cp "$1" /usr/local/bin/zcache
        for i in 1 2; do
            mount -a -T "$2"
            wc -c <"$3/sub/small"
        done
        grep -c "$3" /proc/self/mountinfo
        while mountpoint -q "$3"; do
            until zcache status "$3" >/dev/null 2>&1; do sleep 0.2; done
            zcache umount "$3"
        done"""
    r = subprocess.run(["unshare", "-m", "sh", "-ec", script, "sh", z.binary, fstab, point], capture_output=True,
                       text=True, env={**z.env, "PATH": os.environ["PATH"]}, check=False, timeout=60)
    assert r.returncode == 0, r.stderr
    assert r.stdout.split() == ["70000", "70000", "1" if named else "2"], r.stdout
    wait_for(lambda: os.listdir(cache) == [], message="the cache is still there")


@pytest.mark.parametrize("words,runs", [("users", False), ("user,exec", True)])
def test_words_of_fstab_that_mean_others(zc, work, helper, words, runs):
    """mount(8) makes noexec, nosuid and nodev of user and users, unless told otherwise."""
    source = os.path.join(work, "source")
    os.makedirs(source)
    script = os.path.join(source, "script")
    with open(script, "w", encoding="ascii") as f:
        f.write("#!/bin/sh\nexit 7\n")
    os.chmod(script, 0o755)
    point, cache = zc.place()
    fstab = os.path.join(work, "fstab")
    with open(fstab, "w", encoding="ascii") as f:
        f.write(f"file://{source} {point} zcache {words},ro,noauto,cache_dir={cache},cache_size=64MiB 0 0\n")
    subprocess.run(["mount", "-T", fstab, point], check=True, env={**zc.env, "PATH": os.environ["PATH"]}, timeout=60)
    m = Mount(zc, "file://" + source, point, cache, False)
    zc.mounts.append(m)
    if runs:
        assert subprocess.run([m.join("script")], check=False).returncode == 7
    else:
        with pytest.raises(PermissionError):
            subprocess.run([m.join("script")], check=False)


@pytest.fixture
def umount_helper(zc):
    """umount.fuse.zcache where umount(8) looks for it, for this process alone."""
    os.symlink(os.path.abspath(zc.binary), "/sbin/umount.fuse.zcache")
    yield
    os.unlink("/sbin/umount.fuse.zcache")


@pytest.mark.parametrize("own_server", ["versitygw"], indirect=True)
def test_umount_waits_for_what_was_written(zc, own_server, new_bucket, umount_helper):
    """umount(8), and so systemd, returns when the store has all files."""
    bucket = new_bucket(own_server, {"there": b"x"})
    m = zc.mount(f"s3://{bucket}", "--writable", "--write-back", server=own_server)
    assert os.listdir(m.path) == ["there"]  # no later look-up needs the store
    own_server.kill()
    with open(m.join("new"), "wb") as f:
        f.write(make_bytes(300_000, 1))
    with subprocess.Popen(["umount", m.path], env={**zc.env, "PATH": os.environ["PATH"]}) as waits:
        with pytest.raises(subprocess.TimeoutExpired):
            waits.wait(3)
        own_server.start()
        assert waits.wait(60) == 0
    assert own_server.client().get_object(Bucket=bucket, Key="new")["Body"].read() == make_bytes(300_000, 1)
    m.ended()


# options of umount(8) -> what becomes of a busy mount: (the command succeeds, the mount, an open file works)
BUSY_UNMOUNTS = {"-v": (False, "writable", True), "-r": (True, "read-only", True), "-l": (True, "gone", True),
                 "-fl": (True, "gone", False), "-flr": (True, "gone", False)}


@pytest.mark.parametrize("options", BUSY_UNMOUNTS)
@pytest.mark.parametrize("bypass", [[], ["--internal-only"]], ids=["helper", "no-helper"])
def test_the_helper_does_what_umount_does(zc, work, umount_helper, bypass, options):
    source = os.path.join(work, "source")
    os.mkdir(source)
    m = zc.mount(f"file://{source}", "--writable")
    fd = os.open(m, os.O_RDONLY)
    try:
        if bypass and "f" in options:
            freeze(m.pid)  # Otherwise the daemon can notice the abort and unmount first, which makes umount(8) fail.
            bypass = [*bypass, "--no-canonicalize", "--types", "fuse.zcache"]
        try:
            succeeded = subprocess.run(["umount", *bypass, options, m.path], check=False, timeout=60).returncode == 0
        finally:
            with contextlib.suppress(ProcessLookupError):
                thaw(m.pid)
        state = "gone"
        if mounts_below(m.path):
            state = "read-only" if os.statvfs(m).f_flag & os.ST_RDONLY else "writable"
        works = subprocess.run(["stat", "-f", f"/proc/{os.getpid()}/fd/{fd}"], check=False).returncode == 0
    finally:
        os.close(fd)
    if state == "gone":
        m.ended()
    assert (succeeded, state, works) == BUSY_UNMOUNTS[options]


@pytest.mark.parametrize("line,call", [("ro,writable", []), ("writable,write_back", ["-r"]), ("writable", ["-o", "ro"])])
def test_read_only_beside_writable(zc, work, helper, line, call):
    """Who asks for a mount that cannot be written gets one, whatever else the line of fstab has."""
    source, fstab = os.path.join(work, "source"), os.path.join(work, "fstab")
    os.makedirs(source)
    point, cache = zc.place()
    with open(fstab, "w", encoding="ascii") as f:
        f.write(f"file://{source} {point} zcache {line},noauto,cache_dir={cache},cache_size=64MiB 0 0\n")
    r = subprocess.run(["mount", "-T", fstab, *call, point], check=True, env={**zc.env, "PATH": os.environ["PATH"]},
                       timeout=60, capture_output=True, text=True)
    assert "'ro' overrides 'writable'" in r.stderr
    zc.mounts.append(Mount(zc, "file://" + source, point, cache, False))
    with pytest.raises(OSError, match="Read-only file system"):
        open(os.path.join(point, "new"), "wb")
    assert os.listdir(source) == []


@pytest.mark.sanitized
def test_mount_by_type(zc, tree, helper):
    """Words of the helper come through mount(8), and so does its failure."""
    point, cache = zc.place()
    command = ["mount", "-t", "zcache", "-o", f"cache_dir={cache},cache_size=64MiB,log_directory={zc.logs}"]
    r = subprocess.run([*command, f"file://{zc.work}/nowhere", point], capture_output=True, text=True,
                       env=zc.env, check=False, timeout=60)
    assert r.returncode != 0 and "nowhere" in r.stderr, r.stderr
    subprocess.run([*command, f"file://{tree[0]}", point], check=True, env=zc.env, timeout=60)
    m = Mount(zc, f"file://{tree[0]}", point, cache, False)
    zc.mounts.append(m)
    assert len(m.read("page")) == 4096
    assert m.umount().returncode == 0
