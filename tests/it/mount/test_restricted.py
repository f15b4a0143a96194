# SPDX-License-Identifier: Apache-2.0
"""Machines that withhold something: recent system calls, address space, or the privilege to mount."""

import ctypes
import json
import os
import pathlib
import shutil
import signal
import stat
import subprocess
import tempfile

import pytest
from servers import s3
from support import old_kernel
from support.data import MIB, make_bytes
from support.loopback import Nodes
from support.users import AS_USER, USER, open_place  # noqa: F401
from support.zcache import alive, mounts_below

FILES = {"small": make_bytes(1000, 1), "large": make_bytes(5 * MIB, 2)}
IN_CREATE = 0x100


@pytest.fixture
def store(stores):
    return stores.get("versitygw")


@pytest.fixture
def source(store, new_bucket):
    return "s3://" + new_bucket(store, FILES)


def doctor_steps(zc, *words, **kw):
    result = zc.run("doctor", "--json", *words, **kw)
    return result.returncode, {step["step"]: step for step in json.loads(result.stdout)["steps"]}


# ---------------------------------------------------------------- system calls newer than Linux 4.18


@pytest.fixture(params=["ENOSYS", "EPERM"])
def old(request):
    return old_kernel.prefix(request.param)


def test_reads_writes_and_upgrades_work_without_new_system_calls(zc, store, source, old):
    keys, config = pathlib.Path(zc.work, "keys"), pathlib.Path(zc.work, "config")
    keys.write_text(json.dumps({"Version": 1, "AccessKeyId": s3.ACCESS_KEY, "SecretAccessKey": s3.SECRET_KEY}))
    config.write_text(f"[default]\ncredential_process = cat {keys}\n")
    env = {"AWS_CONFIG_FILE": str(config), "AWS_REGION": s3.REGION, "AWS_ENDPOINT_URL": store.url}
    zc.ok("doctor", "--cache-dir", zc.work, source, env=env, prefix=old)
    m = zc.mount(source, "--writable", env=env, prefix=old)
    assert {name: m.read(name) for name in FILES} == FILES

    with open(m.join("large"), "rb") as reader, open(m.join("new"), "wb", buffering=0) as writer:
        writer.write(b"before ")
        zc.ok("upgrade", "--program", shutil.copy(zc.binary, zc.work), m, prefix=old)
        previous, m.pid = m.pid, m.status()["pid"]
        assert m.pid != previous
        writer.write(b"after")
        assert reader.read() == FILES["large"]
    os.rename(m.join("new"), m.join("renamed"))
    assert pathlib.Path(store.data, source.removeprefix("s3://"), "renamed").read_bytes() == b"before after"

    zc.ok("umount", m, prefix=old)
    assert not alive(m.pid)
    m.ended()


def test_a_drain_stops_the_daemon_without_new_system_calls(zc, store, source, old):
    m = Nodes(zc).start(1, source, server=store, prefix=old)
    zc.ok("umount", "--drain", m, prefix=old)
    assert not alive(m.pid)
    m.ended()


def test_force_kills_a_stopped_daemon_without_new_system_calls(zc, store, source):
    m = zc.mount(source, server=store, keep=True)
    os.kill(m.pid, signal.SIGSTOP)
    try:
        assert "was killed" in zc.ok("umount", "--force", m, prefix=old_kernel.prefix("ENOSYS")).stderr
    finally:
        if m.daemon_is_alive():
            os.kill(m.pid, signal.SIGCONT)
    m.ended()


def test_a_directory_source_is_refused_without_openat2(zc, old):
    point, cache = zc.place()
    directory, _ = zc.place()
    zc.fails("mount", "--cache-dir", cache, f"file://{directory}", point, prefix=old, words=["openat2", "Linux 5.6"])
    status, steps = doctor_steps(zc, "--cache-dir", cache, f"file://{directory}", point, prefix=old)
    assert status == 1
    assert any("openat2" in step["text"] for step in steps.values() if step["result"] == "failed"), steps


@pytest.mark.parametrize(("error", "reason"), [("ENOSYS", "Linux 5.6"), ("EPERM", "sandbox")])
def test_no_kernel_view_is_promised_without_the_mount_api(zc, store, source, error, reason):
    old = old_kernel.prefix(error)
    m = zc.mount(source, "--frozen", "--kernel-view=auto", server=store, prefix=old)
    state = m.status()["kernel_view"]
    assert state.startswith("off: ")
    assert reason in state
    assert {name: m.read(name) for name in FILES} == FILES
    _, steps = doctor_steps(zc, "--cache-dir", zc.work, source, env=store.env(), prefix=old)
    assert reason in steps["kernel view"]["text"]


# ---------------------------------------------------------------- ulimit -v


@pytest.mark.parametrize("stack", [8 * MIB, 1024 * MIB])
@pytest.mark.memory
def test_a_mount_works_in_8_gib_of_address_space(zc, store, source, stack):
    """The second mount rebuilds the index of a killed daemon, for which it maps two index files."""
    limited = {"server": store, "keep": True, "prefix": ["prlimit", f"--as={8 << 30}", f"--stack={stack}"]}
    m = zc.mount(source, "--writable", **limited)
    assert {name: m.read(name) for name in FILES} == FILES
    m.kill()
    m = zc.mount(source, "--writable", point=m.path, cache=m.cache, **limited)
    pathlib.Path(m, "new").write_bytes(FILES["large"])
    assert {name: m.read(name) for name in FILES} == FILES
    assert pathlib.Path(store.data, source.removeprefix("s3://"), "new").read_bytes() == FILES["large"]


# ---------------------------------------------------------------- doctor and mount agree


@pytest.fixture
def place(open_place):  # noqa: F811
    """A place that belongs to the user. The device and fuse.conf are replaced in this worker's mount namespace."""
    z = open_place
    device = os.path.join(z.work, "fuse")
    os.mknod(device, stat.S_IFCHR, os.makedev(10, 229))
    os.chmod(device, 0o666)
    z.point, z.cache = z.place()
    z.env["PATH"] = "/usr/sbin:/usr/bin:/sbin:/bin"
    subprocess.run(["chown", "-R", f"{USER}:{USER}", z.work], check=True)
    subprocess.run(["mount", "--bind", device, "/dev/fuse"], check=True)
    subprocess.run(["mount", "--bind", "/dev/null", "/etc/fuse.conf"], check=True)
    yield z
    subprocess.run(["umount", "--lazy", "/dev/fuse", "/etc/fuse.conf"], check=True)


def after_mounting(script):
    return ["unshare", "--mount", "sh", "-c", script + ' && exec "$@"', "sh"]


NOSUID = "mount --bind /usr/bin /usr/bin && mount -o remount,bind,nosuid /usr/bin"
# name: the command prefix, the options, the mode of a mount point that root owns, and words of doctor's remedy
OBSTACLES = {
    "allow-other": (AS_USER, ["--allow-other"], None, "user_allow_other"),
    "no-new-privs": ([*AS_USER, "--no-new-privs"], [], None, "no_new_privs"),
    "no-capability": ([*AS_USER, "--bounding-set=-sys_admin"], [], None, "CAP_SYS_ADMIN"),
    "nosuid": ([*after_mounting(NOSUID), *AS_USER], [], None, "must run as root"),
    "no-mount-namespace": ([*AS_USER, "unshare", "--map-root-user"], [], None, "mount(2)"),
    "read-only-point": (AS_USER, [], 0o755, "that you own"),
    "sticky-point": (AS_USER, [], 0o1777, "that you own"),
}


@pytest.mark.parametrize("obstacle", OBSTACLES)
def test_doctor_fails_where_mount_fails(place, obstacle):
    prefix, options, mode, remedy = OBSTACLES[obstacle]
    if mode:
        os.chown(place.point, 0, 0)
        os.chmod(place.point, mode)
    words = [*options, "--cache-dir", place.cache, f"file://{place.source}", place.point]
    said = place.fails("mount", *words, prefix=prefix).stderr
    assert "installed" not in said
    if obstacle in ("no-new-privs", "no-capability", "nosuid"):
        assert "fusermount3: " in said and remedy in said
    status, steps = doctor_steps(place, *words, prefix=prefix)
    assert status == 1
    [failure] = [step for step in steps.values() if step["result"] == "failed"]
    assert remedy in failure["fix"]


@pytest.mark.parametrize("prefix", [[], AS_USER, [*AS_USER, "--no-new-privs", "unshare", "-Urm"]],
                         ids=["root", "user", "user-namespace"])
def test_the_trial_mount_leaves_nothing(place, prefix):
    status, steps = doctor_steps(place, "--cache-dir", place.cache, f"file://{place.source}", place.point,
                                 prefix=prefix)
    assert (status, steps["trial mount"]["result"]) == (0, "ok"), steps
    assert place.point in steps["trial mount"]["text"]
    assert not mounts_below(place.work) and not os.listdir(place.point)
    assert (steps["passthrough"]["result"] == "ok") == (prefix == [])


@pytest.mark.parametrize("files", [[], ["checkpoint"]], ids=["empty", "not-empty"])
@pytest.mark.needs("mtab")
def test_a_home_that_keeps_root_out_is_named_as_the_cause(place, files):
    """A user's FUSE mount without allow_other refuses root, as NFS does with root_squash. The remedy must work."""
    os.makedirs(place.source + "/job")
    for name in files:
        pathlib.Path(place.source, "job", name).touch()
    subprocess.run(["chown", "-R", f"{USER}:{USER}", place.source], check=True)
    user = {"prefix": AS_USER, "env": {"HOME": place.work}}
    home = place.mount(f"file://{place.source}", "--writable", point=place.point, cache=place.cache, **user)
    words = ["--cache-dir", place.work + "/second", f"file://{place.source}/sub"]
    cause, remedy = ["fusermount3: ", "Permission denied"], "mount on a local disk"

    for command in ["mount"], ["mount", "--foreground"]:
        place.fails(*command, *words, home.join("job"), words=[*cause, remedy], **user)
    status, steps = doctor_steps(place, *words, home.join("job"), **user)
    assert status == 1 and remedy in steps["trial mount"]["fix"]
    assert all(word in steps["trial mount"]["text"] for word in cause)
    assert os.listdir(place.source + "/job") == files

    with tempfile.TemporaryDirectory(dir="/tmp") as local:
        os.chown(local, USER, USER)
        place.ok("run", *words, local, "--", "test", "-f", local + "/one", **user)
    place.ok("umount", home, **user)
    home.ended()


def test_a_policy_that_confines_fusermount_is_named_as_the_cause(place):
    """The program is wrapped to answer as it does under Ubuntu's AppArmor profile, which allows /tmp."""
    tools = pathlib.Path(place.work, "tools")
    tools.mkdir()
    shutil.copy("/usr/bin/fusermount3", tools)
    wrapper = tools / "wrapper"
    wrapper.write_text(f"""#!/bin/sh
case $* in *" /tmp/"*) exec {tools}/fusermount3 "$@" ;; esac
echo "fusermount3: mount failed: Permission denied" >&2; exit 1""")
    wrapper.chmod(0o4755)
    user = {"prefix": [*after_mounting(f"mount --bind {wrapper} /usr/bin/fusermount3"), *AS_USER]}
    words = ["--cache-dir", place.cache, f"file://{place.source}"]
    message = ["fusermount3: mount failed: Permission denied", "AppArmor"]
    place.fails("mount", *words, place.point, words=message, **user)
    status, steps = doctor_steps(place, *words, place.point, **user)
    assert status == 1 and "AppArmor" in steps["trial mount"]["fix"]
    assert doctor_steps(place, *words, **user)[0] == 0


def test_the_trial_mount_hides_no_files(place):
    """The trial uses a new subdirectory, whose creation inotify reports."""
    pathlib.Path(place.point, "checkpoint").touch()
    libc = ctypes.CDLL(None)
    with open(libc.inotify_init1(os.O_NONBLOCK), "rb", buffering=0) as events:
        assert libc.inotify_add_watch(events.fileno(), place.point.encode(), IN_CREATE) > 0
        status, steps = doctor_steps(place, "--cache-dir", place.cache, f"file://{place.source}", place.point,
                                     prefix=AS_USER)
        assert b"zcache-doctor" in (events.read(4096) or b"")
    assert (status, steps["trial mount"]["result"]) == (0, "ok")
    assert "not empty" in steps["mount point"]["text"] and os.listdir(place.point) == ["checkpoint"]


def test_no_passthrough_is_promised_in_a_user_namespace(place):
    script = '"$0" mount --cache-dir "$1" "$2" "$3" && "$0" status --json "$3" && "$0" umount "$3"'
    output = subprocess.run([*AS_USER, "unshare", "-Urm", "sh", "-c", script, place.binary, place.cache,
                             f"file://{place.source}", place.point], env=place.env, stdout=subprocess.PIPE, text=True,
                            check=True).stdout
    assert "user namespace" in json.loads(output[output.index("{"):])["passthrough"]
