# SPDX-License-Identifier: Apache-2.0
"""Tests of the root of a source, which must behave alike in all layouts of support/layouts.py, and of a read-only
source beside a writable one."""

import errno
import fcntl
import os
import pathlib
import shutil
import subprocess
import sys

import pytest
from support.layouts import LAYOUTS, gate_runs, layout_fixture  # noqa: F401
from support.sources import Source
from support.tiers import on
from support.webhdfs import HdfsGateway
from support.zcache import wait_for

MODEL = {"weights.bin": b"weights", "sub/config.json": b"{}"}
REMEDY = "mount an overlay above the source"


@pytest.fixture(scope="module", params=[
    "versitygw", pytest.param("file", marks=pytest.mark.nightly), on("webhdfs", pytest.mark.full)])
def source(request, base):
    made = Source(request.param, os.path.join(base, "layouts-" + request.param),
                  lambda: request.getfixturevalue("hdfs_cluster"))
    yield made
    made.stop()


def outcome(call, *arguments):
    try:
        call(*arguments)
    except OSError as e:
        return errno.errorcode[e.errno]
    return "ok"


def permissions(path):
    status = os.stat(path)
    return status.st_mode, status.st_uid, status.st_gid


# Each command copies $MODEL into $ROOT, and also sets the attributes of $ROOT.
COPIES = {
    "cp": 'cp -a "$MODEL/." "$ROOT"',
    "tar": 'tar -C "$MODEL" -c . | tar -C "$ROOT" -xp',
    "rsync": 'rsync -a --delete "$MODEL/" "$ROOT"',
    "copytree": '"$PYTHON" -IS -c "import shutil; shutil.copytree(\'$MODEL\', \'$ROOT\', dirs_exist_ok=True)"',
    "chmod": 'cp -r "$MODEL/." "$ROOT"; chmod -R g+w "$ROOT"',
    "chown": 'cp -r "$MODEL/." "$ROOT"; chown -R 1000:1000 "$ROOT"',
    "install": 'install -d -m 750 "$ROOT"; cp -r "$MODEL/." "$ROOT"',
    "touch": 'cp -r "$MODEL/." "$ROOT"; find "$ROOT" -exec touch {} +',
}


@gate_runs(*LAYOUTS)
def test_tools_copy_into_the_root_of_a_source(layout, source, work):
    place, model = source.place(), pathlib.Path(work, "model")
    root = layout.mount(place)
    env = {**os.environ, "MODEL": str(model), "ROOT": root.path, "PYTHON": sys.executable}
    with layout.as_application():
        before = permissions(root)
        model.mkdir(0o700)  # this mode would lock other users out of the source
        (model / "sub").mkdir()
        for tool, script in COPIES.items():
            files = {name: data + tool.encode() for name, data in MODEL.items()}
            for name, data in files.items():
                (model / name).write_bytes(data)
            done = subprocess.run(["bash", "-eo", "pipefail", "-c", script], env=env, capture_output=True, text=True,
                                  check=False)
            assert (tool, done.returncode, done.stderr) == (tool, 0, "")
            assert {name: place.get(name) for name in files} == files, tool
            assert permissions(root) == before, tool


@gate_runs("single", "pair")
def test_the_root_of_a_source_accepts_attributes_and_refuses_removal(layout, source):
    root = layout.mount(source.place())
    with layout.as_application():
        fd = os.open(root, os.O_RDONLY)
        calls = {
            "chmod": (os.chmod, root, 0o700), "fchmod": (os.chmod, fd, 0o700),
            "chown": (os.chown, root, 1000, 1000), "fchown": (os.chown, fd, -1, 1000),
            "utime": (os.utime, root, (1, 1)), "futime": (os.utime, fd),
            "fsync": (os.fsync, fd), "flock": (fcntl.flock, fd, fcntl.LOCK_EX | fcntl.LOCK_NB),
            "makedirs": (os.makedirs, root, 0o777, True), "statvfs": (os.statvfs, root),
            "mkdir": (os.mkdir, root), "symlink": (os.symlink, "x", root), "open": (os.open, root, os.O_WRONLY),
            "truncate": (os.truncate, root, 0), "rmdir": (os.rmdir, root), "rename": (os.rename, root, f"{root}.old"),
        }
        expected = dict.fromkeys(calls, "ok") | {"mkdir": "EEXIST", "symlink": "EEXIST", "open": "EISDIR",
                                                 "truncate": "EISDIR", "rmdir": "EBUSY", "rename": "EBUSY"}
        if layout.is_volume:  # the mount point belongs to root, and lies in a sticky directory
            expected |= {"rmdir": "EPERM", "rename": "EPERM"}
        try:
            assert {name: outcome(*call) for name, call in calls.items()} == expected
        finally:
            os.close(fd)
        assert os.access(root, os.R_OK | os.W_OK | os.X_OK) and not os.statvfs(root).f_flag & os.ST_RDONLY
        os.makedirs(root.join("a/b"))
        assert os.path.samefile(root.join("a/b/../.."), root)
        shutil.rmtree(root, ignore_errors=True)
        assert os.listdir(root) == []


@pytest.mark.nightly
def test_the_mtime_of_the_root_changes_only_with_its_names(layout, source):
    """Python's importer lists a directory again only if its time has changed, and tar fails if it changes by itself."""
    place = source.place()
    place.put("old", b"")
    root = layout.mount(place, "--metadata-ttl", "1")

    def state():
        return sorted(os.listdir(root)), os.stat(root).st_mtime_ns

    def revalidations():
        backend = root.status()["backend"]
        return backend["lists"] + backend["heads"]

    def settled_time():
        goal = revalidations() + 4
        wait_for(lambda: state() and revalidations() >= goal, step=0.2)
        return state()[1]

    times = [settled_time()]
    assert settled_time() == times[0]
    pathlib.Path(root, "local").touch()
    assert state()[1] > times[0]
    times.append(settled_time())
    assert times[1] > times[0]
    place.put("remote", b"")
    wait_for(lambda: "remote" in os.listdir(root) and state()[1] > times[1], step=0.2)


@pytest.mark.nightly
@pytest.mark.parametrize("at", ["", "/out"], ids=["single", "pair"])
def test_the_hdfs_gateway_reports_the_root_of_a_source_as_writable(zc, work, at):
    for name in "data", "out":
        os.mkdir(f"{work}/{name}")
    words = [f"/data=file://{work}/data", f"/out=file://{work}/out"] if at else [f"file://{work}/out"]
    gateway = HdfsGateway(zc, words, "--writable=/out" if at else "--writable")
    assert gateway.ask(at or "/", "CHECKACCESS", fsaction="rwx")[0] == 200
    for read_only in ("/", "/data") if at else ():
        assert gateway.ask(read_only, "CHECKACCESS", fsaction="rwx")[0] == 403


# name -> a change in the read-only directory d, which has the file f and the directory sub
REFUSED = {
    "create": lambda d: (d / "new").touch(),
    "open": lambda d: os.open(d / "f", os.O_WRONLY),
    "truncate": lambda d: os.truncate(d / "f", 0),
    "mkdir": lambda d: (d / "new").mkdir(),
    "mknod": lambda d: os.mknod(d / "new"),
    "symlink": lambda d: (d / "new").symlink_to("f"),
    "link": lambda d: os.link(d / "f", d / "new"),
    "rename": lambda d: (d / "f").rename(d / "new"),
    "unlink": lambda d: (d / "f").unlink(),
    "rmdir": lambda d: (d / "sub").rmdir(),
    "chmod": lambda d: (d / "f").chmod(0o600),
    "utime": lambda d: os.utime(d / "f"),
    "chmod-root": lambda d: d.chmod(0o700),
}


@pytest.mark.parametrize("half", [0, 1])  # the log takes ten warnings of a kind per minute
def test_the_first_refused_write_to_each_source_logs_the_remedy(zc, work, half):
    names = list(REFUSED)[half::2]
    for directory in "data/sub", "out":
        os.makedirs(f"{work}/{directory}")
    pathlib.Path(work, "data/f").touch()
    m = zc.mount([f"/out=file://{work}/out", *(f"/{name}=file://{work}/data" for name in names)], "--writable=/out")

    def logged():
        [log] = pathlib.Path(zc.logs).iterdir()
        return [line.partition("the source at /")[2].split()[0] for line in log.read_text().splitlines()
                if REMEDY in line]

    pathlib.Path(m, "out/f").touch()
    assert outcome(os.mkdir, m.join("new")) == outcome(os.chmod, m, 0o700) == "EROFS"
    assert logged() == []
    for _ in range(2):
        assert {name: outcome(REFUSED[name], pathlib.Path(m, name)) for name in names} == dict.fromkeys(names, "EROFS")
    assert logged() == names
