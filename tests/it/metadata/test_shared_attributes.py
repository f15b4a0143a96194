# SPDX-License-Identifier: Apache-2.0
"""Tests that executable bits and set times on S3 reach other nodes, and with --persist-attributes other mounts."""

import os
import signal
import subprocess
import threading
import time
import zipfile
from pathlib import Path

import pytest
from servers.filterproxy import FilterProxy, Rejection
from support.data import MIB
from support.loopback import Nodes, said
from support.upgrade import upgrade
from support.watched_bucket import WatchedBucket, watched_bucket  # noqa: F401
from support.zcache import wait_for

at_once = pytest.mark.usefixtures("idle_clock")  # for tests in which no notice may time out

PERSIST, RECORDS = "--persist-attributes", ".zcache/attributes"
THEN = 1_600_000_000
# Each script leaves the file d/f with this mode. $S and $L are a small and a large program from THEN.
SAVES = {
    "chmod": ("cat $S >d/f; chmod +x d/f", 0o755),
    "private": ("cat $S >d/f; chmod 600 d/f", 0o600),
    "revoked": ("cp $S d/f; chmod -x d/f", 0o644),
    "empty": (": >d/f; chmod 700 d/f", 0o700),
    "install": ("install $S d/f", 0o755),
    "preserved": ("cp -p $S d/f", 0o755),
    "touched": (f"cat $S >d/f; touch -d @{THEN} d/f", 0o644),
    "future": ("cp $S d/f; touch -d 2100-01-01 d/f", 0o755),
    "appended": ("cp -p $S d/f; echo >>d/f", 0o755),
    "rewritten": ("cp -p $S d/f; echo other >d/f", 0o755),
    "recreated": ("cp -p $S d/f; rm d/f; cat $S >d/f", 0o644),
    "replaced": ("cp -p $S d/f; cat $S >g; mv g d/f", 0o644),
    "renamed": ("cp -p $S g; mv g d/f", 0o755),
    "temporary": ("cp -p $S d/f.tmp; mv d/f.tmp d/f", 0o755),
    "directory": ("rmdir d; mkdir e; cp -p $S e/f; mv e d", 0o755),
    "linked": ("cp $S g; ln g d/f", 0o755),
    "large": (f"cat $L >d/f; chmod +x d/f; touch -d @{THEN} d/f", 0o755),
}


@pytest.fixture(params=["plain", "versioned"])
def any_bucket(request, stores, new_bucket):
    server = stores.get("versitygw" if request.param == "plain" else "versitygw-versioned")
    with FilterProxy(server) as proxy:
        made = WatchedBucket(proxy, new_bucket(server))
        if request.param == "versioned":
            made.client.put_bucket_versioning(Bucket=made.name, VersioningConfiguration={"Status": "Enabled"})
        yield made


def shell(directory, script, **variables):
    return subprocess.run(["bash", "-ec", f'umask 022; cd "$0"; {script}', directory], check=True, text=True,
                          stdout=subprocess.PIPE, env={"PATH": "/usr/bin:/bin", **variables}).stdout


def start(zc, bucket, i, *options, **kw):
    return Nodes(zc).start(i, bucket.url, "--writable", "--metadata-ttl", "1h", *options, server=bucket, **kw)


def pair(zc, bucket, *options):
    nodes = [start(zc, bucket, i, *options) for i in (1, 2)]
    Nodes.meet(*nodes)
    return nodes


def mount(zc, bucket, *options):
    return zc.mount(bucket.url, PERSIST, *options, server=bucket)


def unmount(*mounts):
    assert not any(m.umount().returncode for m in mounts)


def mode(m, path):
    return os.stat(m.join(path)).st_mode & 0o777


def install(m, name):
    shell(m, f"echo {name} >{name}; chmod +x {name}")


def stored(bucket, key=RECORDS):
    return bucket.client.get_object(Bucket=bucket.name, Key=key)["Body"].read()


@pytest.mark.parametrize("options", [(), (PERSIST, "--write-back"), pytest.param((PERSIST,), marks=pytest.mark.full)],
                         ids="".join)
@at_once
def test_every_save_shows_its_executable_bit_and_time_elsewhere(zc, any_bucket, work, options):
    def shown(m):
        return {name: (mode(m, f"{name}/d/f"), os.stat(m.join(name, "d/f")).st_mtime_ns) for name in SAVES}

    writer, other = nodes = pair(zc, any_bucket, *options)
    shell(work, f"truncate -s {17 * MIB} large")
    for name, (script, _) in SAVES.items():
        shell(writer, f"echo {name} >$S; chmod +x $S; touch -d @{THEN} $S; mkdir -p {name}/d; cd {name}; {script}",
              S=f"{work}/small", L=f"{work}/large")
    written = shown(writer)
    assert {name: bits for name, (bits, _) in written.items()} == {name: bits for name, (_, bits) in SAVES.items()}
    assert {name for name, (_, ns) in written.items() if ns == THEN * 10**9} == {
        "preserved", "touched", "renamed", "temporary", "directory", "large"}
    expected = {name: (0o755 if bits & 0o100 else 0o644, ns) for name, (bits, ns) in written.items()}
    if "--write-back" in options:
        wait_for(lambda: writer.status()["stage"]["unsent"] == 0)
        wait_for(lambda: shown(other)["large"] == expected["large"])
    assert shown(other) == expected
    zc.ok("refresh", writer)
    assert shown(writer) == written
    if options:
        unmount(*nodes)
        any_bucket.take()
        nodes = [mount(zc, any_bucket, "--writable")]
        assert shown(nodes[0]) == expected and any_bucket.take() == [RECORDS]
    else:
        nodes.append(start(zc, any_bucket, 3))
        assert shown(nodes[-1]) == expected
        assert not [key for _, key in any_bucket.requests if key.startswith(".zcache/")]
    unmount(*nodes)


@pytest.mark.parametrize("size", [1, 17 * MIB], ids=["small", "large"])
@at_once
def test_nodes_see_each_others_changes_of_a_cached_file_at_once(zc, any_bucket, size):
    any_bucket.write({"f": bytes(size)})
    nodes = pair(zc, any_bucket)
    for i, bits in enumerate([0o755, 0o644, 0o755]):
        os.chmod(nodes[i % 2].join("f"), bits)
        assert [mode(node, "f") for node in nodes] == [bits] * 2
        os.utime(nodes[i % 2].join("f"), (i + 1, i + 1))
        assert [(os.stat(node.join("f")).st_mtime, mode(node, "f")) for node in nodes] == [(i + 1, bits)] * 2
    shell(nodes[1], "echo >>f")
    assert mode(nodes[0], "f") == 0o755 and os.stat(nodes[0].join("f")).st_mtime > THEN
    any_bucket.write({"f": b"of another client"})
    zc.ok("refresh", nodes[0])
    assert mode(nodes[0], "f") == 0o644
    unmount(*nodes)


@pytest.mark.parametrize("options", [(), (PERSIST,)], ids="".join)
@pytest.mark.parametrize("padding", [0, 5000], ids=["short", "long"])
@at_once
def test_the_only_file_of_a_bucket_runs_elsewhere(zc, bucket, padding, options):
    """A node distrusts the only ETag that it knows when its time changes, except the writer of a short file."""
    writer, other = nodes = pair(zc, bucket, *options)
    Path(writer, "tool").write_bytes(b"echo ran\n" + b"#" * padding)
    assert os.listdir(other) == ["tool"] and mode(other, "tool") == 0o644
    time.sleep(1.1)
    os.chmod(writer.join("tool"), 0o755)
    assert shell(other, "ls; ./tool") == shell(writer, "ls; ./tool") == "tool\nran\n"
    if options:
        unmount(*nodes)
    later = mount(zc, bucket, "--writable") if options else start(zc, bucket, 3)
    assert shell(later, "./tool") == "ran\n"
    time.sleep(1.1)  # a version by time and size has whole seconds
    bucket.write({"tool": b"echo new\n" + b"#" * padding})
    for m in [later] if options else [later, other]:
        zc.ok("refresh", m)
        assert mode(m, "tool") == 0o644 and shell(m, "sh tool") == "new\n"


@pytest.mark.parametrize("script", ["rm tool; echo tool >tool", "echo tool >new; mv new tool"], ids=["rm", "mv"])
@at_once
def test_equal_bytes_in_place_of_a_cached_program_are_not_executable(zc, bucket, script):
    writer, other = pair(zc, bucket)
    install(writer, "tool")
    assert mode(other, "tool") == 0o755
    shell(writer, script)
    assert mode(other, "tool") == mode(writer, "tool") == 0o644


@pytest.mark.full
def test_a_node_that_was_declared_dead_copies_the_records_when_it_returns(zc, bucket):
    writer, other = pair(zc, bucket)
    install(writer, "first")
    os.kill(other.pid, signal.SIGSTOP)
    try:
        wait_for(lambda: writer.status()["cluster"]["nodes"] == 1, step=0.5)
        install(writer, "second")
        time.sleep(11)  # beyond the time for which changes are kept for joining nodes
    finally:
        os.kill(other.pid, signal.SIGCONT)
    wait_for(lambda: os.access(other.join("second"), os.X_OK))


def test_a_chmod_during_the_last_request_of_an_upload_reaches_other_nodes(zc, bucket):
    writer, other = pair(zc, bucket, "--write-back")
    completing, changed = threading.Event(), threading.Event()

    def hold(request):
        if request.operation == "CompleteMultipartUpload":
            completing.set()
            changed.wait(60)

    bucket.filter = hold
    Path(writer, "f").write_bytes(bytes(17 * MIB))
    assert completing.wait(60)
    os.chmod(writer.join("f"), 0o755)
    changed.set()
    wait_for(lambda: os.access(other.join("f"), os.X_OK))


def test_a_node_that_has_missed_many_notices_copies_the_records(zc, bucket):
    writer, other = pair(zc, bucket)
    os.kill(other.pid, signal.SIGSTOP)
    try:
        for i in range(100):
            os.close(os.open(writer.join(str(i)), os.O_CREAT | os.O_WRONLY, 0o755))
    finally:
        os.kill(other.pid, signal.SIGCONT)
    wait_for(lambda: all(os.access(other.join(str(i)), os.X_OK) for i in range(100)))


@at_once
def test_the_only_seed_is_in_its_cluster_when_its_upgrade_returns(zc, bucket):
    seed, other = pair(zc, bucket)
    for data in b"first", b"second":
        upgrade(seed)
        assert seed.status()["cluster"]["nodes"] == 2
        Path(seed, "f").write_bytes(data)
        assert other.read("f") == data


def make_wheel(work):
    info = "tool-1.dist-info"
    files = {"tool.py": "def main():\n    print('ran')\n", f"{info}/RECORD": "",
             f"{info}/METADATA": "Metadata-Version: 2.1\nName: tool\nVersion: 1\n",
             f"{info}/WHEEL": "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n",
             f"{info}/entry_points.txt": "[console_scripts]\ntool = tool:main\n"}
    with zipfile.ZipFile(f"{work}/tool-1-py3-none-any.whl", "w") as wheel:
        for name, text in files.items():
            wheel.writestr(name, text)


@at_once
def test_an_environment_and_a_checkout_work_on_another_node_and_in_a_later_mount(zc, any_bucket, work):
    """As on real nodes, each mount has the same path, which scripts contain."""
    def run(m, script):
        return shell(work, 'unshare --mount bash -ec "mount --bind $M point; cd point; $SCRIPT"',
                     M=m.path, SCRIPT=script)

    def check(m):
        any_bucket.take()
        assert run(m, "env/bin/tool; rsync -a ../tree .; "
                   "git --no-optional-locks -C clone status --short; clone/run") == "ran\ncloned\n"
        assert set(any_bucket.take("PutObject")) <= {RECORDS}

    make_wheel(work)
    shell(work, f"mkdir point tree; echo 1 >tree/a; echo 2 >tree/b; touch -d @{THEN} tree/*; "
          "git init -q --template= origin; cd origin; echo echo cloned >run; chmod +x run; git add run; "
          "git -c user.name=n -c user.email=e commit -qm m")
    writer, other = pair(zc, any_bucket, PERSIST, "--allow-external-links")
    run(writer, "python3 -m venv --without-pip env; "
        "env/bin/python $(echo /usr/share/python-wheels/pip-*.whl)/pip "
        "install -q --no-index --no-cache-dir ../tool-*.whl; "
        "git clone -q --template= ../origin first; git clone -q --template= --no-hardlinks first clone; "
        "rsync -a ../tree .")
    assert run(writer, "git -C clone config core.filemode") == "true\n"
    check(other)
    unmount(writer, other)
    later = mount(zc, any_bucket, "--writable", "--allow-external-links")
    check(later)
    unmount(later)


def test_mounts_outside_a_cluster_merge_their_records(zc, bucket):
    """The second mount saves while the store holds the first one's request."""
    bucket.write({"a": b"a", "b": b"b"})
    first, second = (mount(zc, bucket, "--writable", "--metadata-ttl", "indefinite") for _ in range(2))
    polling = mount(zc, bucket, "--metadata-ttl", "1s", "--file-mode", "0440")
    refreshed = mount(zc, bucket, "--metadata-ttl", "indefinite")
    assert mode(polling, "a") == 0o440 and mode(refreshed, "a") == 0o644
    held, saved = threading.Event(), threading.Event()

    def hold(request):
        if (request.operation, request.key) == ("PutObject", RECORDS) and not held.is_set():
            held.set()
            request.server.proxy.lock.release()  # or the other mount's requests would wait too
            saved.wait(60)
            request.server.proxy.lock.acquire()

    bucket.filter = hold
    os.chmod(first.join("a"), 0o755)
    assert held.wait(60)
    os.chmod(second.join("b"), 0o755)
    unmount(second)
    saved.set()
    wait_for(lambda: mode(polling, "a") == mode(polling, "b") == 0o550)
    zc.ok("refresh", refreshed)
    for m in refreshed, mount(zc, bucket, "--frozen"):
        assert m.read("a") == b"a" and {name: mode(m, name) for name in os.listdir(m)} == {"a": 0o755, "b": 0o755}
    with pytest.raises(PermissionError):
        os.mkdir(first.join(".zcache"))


def test_a_removed_source_saves_its_records(zc, bucket):
    m = zc.mount(f"/code={bucket.url}", PERSIST, "--writable", server=bucket)
    install(m, "code/tool")
    zc.ok("source", "remove", m, "/code")
    assert mode(mount(zc, bucket), "tool") == 0o755


@pytest.mark.parametrize("data, words", [(b"zcache-attrs v1\n" + bytes(56), "is damaged"),
                                         (b"zcache-attrs v2\n", "unknown format"), (bytes(7 * MIB), "too large")],
                         ids=["damaged", "newer", "oversized"])
def test_unusable_records_give_a_warning_and_only_damaged_ones_are_replaced(zc, bucket, data, words):
    bucket.write({RECORDS: data})
    m = mount(zc, bucket, "--writable")
    install(m, "tool")
    assert m.umount().returncode == (words != "is damaged")
    m.ended()
    assert len(said(zc, RECORDS, words)) == 1 and stored(bucket, "tool") == b"tool\n"
    assert (stored(bucket) != data) == (mode(mount(zc, bucket), "tool") == 0o755) == (words == "is damaged")


@pytest.mark.parametrize("operation, words", [("PutObject", "cannot write"), ("GetObject", "cannot read")])
def test_denied_records_give_a_warning_and_are_saved_later_even_after_an_upgrade(zc, bucket, operation, words):
    m = mount(zc, bucket, "--writable")
    install(m, "first")
    unmount(m)
    bucket.filter = lambda r: Rejection(403, "AccessDenied") if (r.operation, r.key) == (operation, RECORDS) else None
    m = mount(zc, bucket, "--writable")
    install(m, "second")
    wait_for(lambda: said(zc, RECORDS, words))
    upgrade(m)
    bucket.filter = lambda _: None
    unmount(m)
    m = mount(zc, bucket)
    assert mode(m, "first") == mode(m, "second") == 0o755
