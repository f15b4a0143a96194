# SPDX-License-Identifier: Apache-2.0
# ruff: noqa: F811 (parameters name imported fixtures)
"""Whose data a mount may take from the other caches in its directory: credentials, users, stores and releases."""

import base64
import os
import shutil
from pathlib import Path

import pytest
from servers import aws
from support.cache_index import wait_for_index
from support.credentials import SIZE, epoch, issuer, setting, store  # noqa: F401
from support.data import make_bytes
from support.releases import RELEASE_0_10, release_binary
from support.siblings import FILES, machine, size_of, stored_bytes  # noqa: F401
from support.sources import Source
from support.tiers import on
from support.upgrade import upgrade
from support.users import AS_USER, open_place  # noqa: F401
from support.zcache import Mount, wait_for

pytestmark = pytest.mark.needs("fuse")

DATA = size_of("data")


def keys(name, temporary=False):
    return {"env": {"AWS_ACCESS_KEY_ID": name, **({"AWS_SESSION_TOKEN": "session"} if temporary else {})}}


def assert_reads_nothing(m):
    for key in FILES:
        if key.startswith("data/"):
            with pytest.raises(PermissionError):
                m.read(key)


@pytest.mark.parametrize("running", [False, True], ids=["kept", "running"])
@pytest.mark.parametrize("temporary", [(False, False), (False, True), (True, False), (True, True)], ids=str)
def test_keys_that_may_only_list_read_nothing(machine, temporary, running):
    owner = machine.mount(["data", "out"], **keys("owner", temporary[0]))
    machine.read(owner)
    if not running:
        owner.umount()
    assert_reads_nothing(machine.mount(["data", "out"], **keys("lister", temporary[1])))


def test_other_lasting_keys_download_again(machine):
    assert [machine.job(["data"], **keys(name)) for name in ("one", "two", "one", "two")] == [DATA, DATA, 0, 0]


def test_new_temporary_keys_need_one_confirmation(machine):
    machine.job(["data"], **keys("first", temporary=True))
    second = machine.mount(["data"], **keys("second", temporary=True))
    assert machine.read(second) == 0
    assert machine.checks >= 5
    wait_for(lambda: stored_bytes(machine.cache) == DATA, message="the copies are not merged")
    machine.checks = 0
    assert machine.job(["data"], **keys("second", temporary=True)) == machine.checks == 0


# way -> whether zcache knows the role behind the keys
WAYS = {"imds": True, "web_identity": False, "web_identity_jwt": True, "assume_role": True,
        "sso": True, "container": False, "process": False}


@pytest.mark.parametrize("way", WAYS)
def test_a_role_with_new_keys_downloads_nothing(zc, setting, issuer, way):
    def job(name):
        m = setting.mount("--cache-name", name, point=zc.place()[0], cache=cache, keep=True)
        assert epoch(m, range(5)) == []
        status = m.status()["backend"]
        m.umount()
        return status["bytes"]

    server = getattr(setting, way.removesuffix("_jwt"))()
    if way.endswith("_jwt"):
        claims = base64.urlsafe_b64encode(b'{"iss": "cluster", "sub": "trainer"}').decode().rstrip("=")
        Path(setting.env["AWS_WEB_IDENTITY_TOKEN_FILE"]).write_text(f"e30.{claims}.signature")
    _, cache = zc.place()
    assert job("first") == 5 * SIZE
    if way == "imds":
        server.current = None
    assert job("second") == (0 if WAYS[way] else 5)
    assert len(issuer.issued) == 2


@pytest.mark.parametrize(("differs", "downloaded"), [("caller", 5 * SIZE), ("session", 5)])
def test_the_sessions_of_a_role_are_told_apart(zc, setting, differs, downloaded):
    """Some stores give a session the rights of its caller, whatever the role."""
    def job(name):
        caller, session = (name, "") if differs == "caller" else ("first", f"role_session_name = {name}\n")
        setting.config(f"[default]\nrole_arn = {aws.ROLE}\nsource_profile = base\n{session}"
                       f"[profile base]\naws_access_key_id = {caller}\naws_secret_access_key = secret\n")
        m = setting.mount("--cache-name", name, point=zc.place()[0], cache=cache, keep=True)
        assert epoch(m, range(5)) == []
        return m.status()["backend"]["bytes"]

    setting.sts().callers |= {name: ("secret", None) for name in ("first", "second")}
    _, cache = zc.place()
    assert [job("first"), job("second")] == [5 * SIZE, downloaded]


@pytest.mark.parametrize("kind", ["file", "hub", on("webhdfs"), on("gcs"), on("azure")])
def test_each_kind_of_store_shares(zc, request, kind):
    def job(name):
        m = place.mount(zc, "--cache-name", name, point=zc.place()[0], cache=cache, keep=True)
        assert {path: m.read(path) for path in files} == files
        shared = m.status()["cache"]["sibling_bytes"]
        m.umount()
        return shared

    source = Source(kind, os.path.join(zc.work, "store"), lambda: request.getfixturevalue("hdfs_cluster"), writes=False)
    try:
        place, (_, cache) = source.place(f"siblings-{os.path.basename(zc.work)}"), zc.place()
        files = place.fill(lambda _: {f"file{i}": make_bytes(100_000, i) for i in range(3)})
        assert [job("first"), job("second")] == [0, 300_000]
        assert stored_bytes(cache) == 300_000
    finally:
        zc.finish()
        source.stop()


def test_users_share_nothing(open_place, request):
    """Root could read the other user's cache."""
    device = Path("/dev/fuse")  # the worker's own copy
    request.addfinalizer(lambda mode=device.stat().st_mode: device.chmod(mode))
    device.chmod(0o666)
    z = open_place
    cache = Path(z.work, "common")
    cache.mkdir()
    cache.chmod(0o1777)
    for name, prefix in ("user", AS_USER), ("root", ()):
        point = Path(z.work, name)
        point.mkdir()
        logs = Path(z.work, name + ".logs")
        logs.mkdir()
        for path in (point, logs) if prefix else ():
            shutil.chown(path, int(AS_USER[2]))
        said = z.ok("run", "--cache-dir", cache, "--keep-cache", "--cache-name", name, "--log-directory", logs,
                    "--free-space-ratio", "0", f"file://{z.source}", point, "--", "cksum", point / "large",
                    prefix=prefix).stderr
        assert "downloaded 9.0 MiB" in said and "other mounts" not in said
    assert {path.stat().st_nlink for path in cache.glob("*/objects/*/*")} == {1}


@pytest.fixture
def earlier(machine):
    """Returns a function that mounts with release 0.10.0."""
    def mount(*args, **kw) -> Mount:
        current, machine.zc.binary = machine.zc.binary, release_binary(RELEASE_0_10)
        try:
            return machine.mount(*args, **kw)
        finally:
            machine.zc.binary = current

    return mount


@pytest.mark.parametrize("end", ["unmounted", "killed", "upgraded", "remounted"])
def test_a_cache_of_0_10_serves_those_whom_the_store_confirms(machine, earlier, end):
    old = earlier(["data", "out"])
    machine.read(old)
    wait_for_index(old)
    if end == "killed":
        old.kill()
    elif end == "upgraded":
        upgrade(old)
    else:
        old.umount()
    if end == "remounted":
        old = machine.mount(["data", "out"], point=old.path)
    if not old.over:
        wait_for(lambda: not list(Path(machine.cache).glob("*/source.sizes")), message="the data is not offered")
        old.umount()
    assert_reads_nothing(machine.mount(["data", "out"], **keys("lister")))
    m = machine.mount(["data", "other"])
    assert machine.read(m) == 0
    wait_for(lambda: stored_bytes(machine.cache) == DATA, message="the copies are not merged")
    machine.checks = 0
    assert machine.job("data") == machine.checks == 0


def test_0_10_opens_caches_with_links_and_leaves_the_other_cache_unchanged(machine, earlier):
    point, _ = machine.zc.place()
    machine.job(["data"], point=point)
    reader = machine.mount("data", "--frozen")
    machine.read(reader)
    old = earlier(["data"], "--writable", point=point)
    assert machine.read(old) == 0
    with open(old.join("data/0"), "rb"), open(old.join("data/0"), "r+b") as file:
        file.write(b"changed")
    assert machine.read(reader) == 0


def test_the_file_of_a_running_0_10_is_not_linked(machine, earlier):
    """That release may change a file without thawing it."""
    point, _ = machine.zc.place()
    machine.job(["data"], point=point)
    earlier(["data"], "--writable", point=point)
    assert machine.job("data") == 0
    assert {path.stat().st_nlink for path in Path(machine.cache).glob("*/objects/*/*")} == {1}


def test_listings_are_dropped_if_0_10_was_killed_while_it_took_the_cache(machine):
    first = machine.mount(["data", "out"])
    machine.read(first)
    assert os.listdir(first.join("data"))
    directory = first.status()["cache"]["dir"]
    first.umount()
    Path(directory, "reused").touch()
    m = machine.mount(["data", "out"], point=first.path)
    assert m.status()["cache"]["complete"] == 5
    machine.refused = ("ListObjects",)
    with pytest.raises(OSError, match="Input/output"):
        os.listdir(m.join("data"))
    assert not Path(directory, "reused").exists()
