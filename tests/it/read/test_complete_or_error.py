# SPDX-License-Identifier: Apache-2.0
"""The contract of every way of reading: a result equals that on a local copy, or the program reports an error."""

import contextlib
import os
import shutil
import signal
import subprocess
import tempfile
import types
from pathlib import Path

import pytest
from servers.filterproxy import FilterProxy, Rejection
from support.data import MIB
from support.paths import ROOT
from support.upgrade import fill, gone, upgrade
from support.view import volume
from support.zcache import wait_for

pytestmark = pytest.mark.needs("fuse", "root")

FILES = {"set/empty": 0, "set/a/0": 5000, "set/a/1": 200_000, "set/a/deep/2": 5002, "set/b/3": 5003,
         **{f"other/{i}": MIB // 4 for i in range(8)}}
MODES = {"default": [], "default-daemon": ["--passthrough=off"], "frozen": ["--frozen"],
         "frozen-daemon": ["--frozen", "--passthrough=off"], "view": ["--frozen", "--kernel-view=auto"]}
modes = pytest.mark.parametrize("mode", MODES)
ERROR = "error"

# ------------------------------------------------------------------ readers

SUMS = ' && cd "$1" && find . -type f -exec md5sum {} +'
# These run in the directory. $0 is the fts walker, and $1 an empty directory.
SCRIPTS = {"fts": '"$0"', "find -xdev": "find . -xdev -type f", "du -x": "du -ax | cut -f 2",
           "cp": 'cp -a . "$1"' + SUMS, "rsync": 'rsync -aH --delete . "$1"' + SUMS,
           "tar": 'tar -cf - . | tar -C "$1" -xf -' + SUMS}


def fts_walker(zc):
    return os.path.join(os.path.dirname(zc.binary), "tests/helpers/fts_walk")


@pytest.fixture(scope="module", name="java")
def _java():
    command = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", ROOT + "/tests/readers/Walk.java"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        def walk(top):
            print(top, file=process.stdin, flush=True)
            names = sorted(process.stdout.readline().split())
            return ERROR if names == [ERROR] else names

        yield walk


def fwalk(top):
    errors = []
    with contextlib.suppress(OSError):
        found = sorted((os.path.relpath(directory, top), name, os.stat(name, dir_fd=fd).st_size)
                       for directory, _, names, fd in os.fwalk(top, onerror=errors.append) for name in names)
        return ERROR if errors else found
    return ERROR


def read_in_every_way(zc, java, top):
    results = {"Java": java(top), "os.fwalk": fwalk(top)}
    for name, script in SCRIPTS.items():
        with tempfile.TemporaryDirectory(dir=zc.work) as copy:
            run = subprocess.run(["env", "-C", top, "bash", "-o", "pipefail", "-c", script, fts_walker(zc), copy],
                                 stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
        results[name] = ERROR if run.returncode else sorted(run.stdout.splitlines())
    return results


# ------------------------------------------------------------------ events


def evict(s):
    s.m.zc.run("warm", s.data / "other")
    assert s.m.status()["cache"]["evictions"] > 0


def outage(s):
    s.proxy.filter = lambda request: Rejection(503, "ServiceUnavailable")


def stop(s, how):
    os.kill(s.m.pid, how)
    gone(s.m.pid)
    s.m.over = True


def delete_cache(s):
    wait_for(lambda: shutil.rmtree(s.m.cache, ignore_errors=True) or not os.path.exists(s.m.cache))
    s.m.keep = True
    wait_for(lambda: s.m.status()["kernel_view"] != "on")


# event -> (its cause, whether readers may fail afterwards)
EVENTS = {
    "caching": (lambda s: s.m.zc.ok("warm", s.data / "set"), False),
    "eviction": (evict, False),
    "free": (lambda s: s.m.zc.ok("free", s.data), False),
    "upgrade": (lambda s: upgrade(s.m), False),
    "deleted-cache": (delete_cache, False),
    "outage": (outage, True),
    "SIGTERM": (lambda s: stop(s, signal.SIGTERM), True),
    "crash": (lambda s: stop(s, signal.SIGKILL), True),
    "source-remove": (lambda s: s.m.zc.ok("source", "remove", "--force", s.m, "/data"), True),
}

# ------------------------------------------------------------------ the exceptions of the kernel view

# the first cell of a row in the manual -> whether it covers (event, place, reader)
VIEW_EXCEPTIONS = {
    "A file has another device number than its directory.":
        lambda event, place, reader: reader == "du -x",
    "`opendir` succeeds although the listing fails.":
        lambda event, place, reader: reader in ("Java", "fts") and EVENTS[event][1],
    "Another program deletes directories of the cache.":
        lambda event, place, reader: event == "deleted-cache" and place != "mount point",
}
IDENTITY = "A cached file gets a second link, and another inode number and ctime."
RENUMBERING = "Directories with more than 256 siblings change their inode numbers."


def test_the_manual_lists_exactly_the_tested_exceptions_of_the_view():
    table = Path(ROOT, "docs/reference/reading.md").read_text("utf-8").partition("| Cause | Wrong result |\n")[2]
    causes = [row.split("|")[1].strip() for row in table.partition("\n\n")[0].splitlines()[1:]]
    assert sorted(causes) == sorted([*VIEW_EXCEPTIONS, IDENTITY, RENUMBERING])


# ------------------------------------------------------------------ the contract


@pytest.fixture(scope="module", name="original")
def _original(tmp_path_factory):
    return fill(tmp_path_factory.mktemp("original"), FILES)[0].removeprefix("file://")


@modes
@pytest.mark.parametrize("event", EVENTS)
def test_a_result_is_complete_or_an_error(zc, stores, java, original, mode, event):
    server, (cause, may_fail) = stores.get("versitygw"), EVENTS[event]
    url = "s3://" + stores.bucket(server, "complete-or-error", original)
    expected = read_in_every_way(zc, java, original + "/set")
    assert all(result and result != ERROR for result in expected.values())
    options, at = MODES[mode], "data" if event == "source-remove" else ""
    if at:
        options = [option.replace("--frozen", "--frozen=/data") for option in options]
    with FilterProxy(server) as proxy, contextlib.ExitStack() as stack:
        m = zc.mount(f"/{at}={url}", *options, "--chunk-size=64KiB", server=proxy, size="2MiB",
                     env={"AWS_MAX_ATTEMPTS": "1"})
        data = Path(m.join(at))
        zc.ok("warm", data / "set/a")
        stack.callback(os.close, held := os.open(data / "set", os.O_PATH))
        places = {"mount point": f"{data}/set", "bind mount": stack.enter_context(volume(zc.work, data / "set")),
                  "working directory": f"/proc/{os.getpid()}/fd/{held}/."}
        cause(types.SimpleNamespace(m=m, data=data, proxy=proxy))
        if mode == "view" and not may_fail:  # cp and tar report a file that enters the view as changed.
            zc.run("warm", data / "set")
        wrong = {(event, place, reader): result for place, top in places.items()
                 for reader, result in read_in_every_way(zc, java, top).items()
                 if result != expected[reader] and not (may_fail and result == ERROR)}
    exceptions = VIEW_EXCEPTIONS.values() if mode == "view" else []
    assert not {case: result for case, result in wrong.items() if not any(covers(*case) for covers in exceptions)}
    if mode == "view" and event in ("caching", "outage", "deleted-cache"):
        assert wrong, "the manual lists an exception that does not exist"


@modes
def test_only_the_view_changes_the_identity_of_a_file_when_it_is_cached(zc, original, mode):
    m = zc.mount(f"file://{original}/set", *MODES[mode])

    def identities():
        return {path: (st.st_dev, st.st_ino, st.st_nlink, st.st_mode, st.st_size, st.st_mtime_ns, st.st_ctime_ns)
                for path in Path(m).rglob("*") if path.is_file() and (st := path.stat())}

    before = identities()
    assert {identity[2] for identity in before.values()} == {1}
    m.warm()
    assert (identities() != before) == (mode == "view")
    upgrade(m)
    zc.ok("free", m)
    assert mode == "view" or identities() == before


@modes
def test_only_the_view_hides_class_directories_from_fts_while_they_are_cached(zc, work, mode):
    url, content = fill(work, {f"train/{label}/image": 100 for label in range(300)})
    m = zc.mount(url, *MODES[mode])
    with subprocess.Popen([fts_walker(zc)], cwd=m, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as walker:
        found = [walker.stdout.readline()]
        m.warm("train/7")
        found += walker.communicate()[0].splitlines()
    assert walker.returncode == 0 and (len(found) < len(content)) == (mode == "view")
