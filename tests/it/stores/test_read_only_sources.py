# SPDX-License-Identifier: Apache-2.0
"""The Hub refuses writes. It and read-only cloud sources have the features of reading from S3."""

import contextlib
import errno
import json
import os
import pathlib
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest
from servers.foreign import FOREIGN
from servers.read_proxy import ReadProxy
from support.data import MIB, files_below, make_bytes
from support.gateway import Gateway
from support.keeper import end, keeper, remount  # noqa: F401
from support.loopback import Nodes
from support.paths import ROOT
from support.pins import wait_for_pin
from support.sources import READ_ONLY, Source
from support.upgrade import upgrade
from support.zcache import wait_for

FILES = {"dir/small": b"small", "dir/large.bin": make_bytes(9 * MIB, 1), "other/cold": b"cold"}


@pytest.fixture(scope="module", params=READ_ONLY)
def source(request, base):
    made = Source(request.param, os.path.join(base, "read-only-" + request.param), None, writes=False)
    yield made
    made.stop()


@pytest.fixture(scope="module")
def url(source):
    return filled(source, FILES)


@pytest.fixture
def front(source):
    """A proxy in front of the store, which can be a mount's `server`."""
    store = source.stores[""]
    with ReadProxy(store.port) as proxy:
        proxy.env = lambda: store.env_via(proxy.port)
        yield proxy


def filled(source, files):
    """Returns the URL of a new directory with these files."""
    place = source.place()
    place.fill(lambda prefix: files)
    return place.words()[0]


def contents(path):
    return {name: pathlib.Path(path, name).read_bytes() for name in files_below(str(path))}


@pytest.mark.parametrize("source", ["hub"], indirect=True)  # test_cloud_write_access.py has the others
def test_asking_for_writes_is_refused_but_other_sources_stay_writable(zc, work, front, url):
    point, cache = zc.place()
    for words in (["--writable", url], ["-o", "rw", url], ["--writable", f"/a={url}", f"/b={url}"]):
        zc.fails("mount", "--cache-dir", cache, *words, point, env=front.env(), words="are read-only", status=2)
    os.mkdir(work + "/out")
    m = zc.mount([f"/in={url}", f"/out=file://{work}/out"], "--writable", "--write-back", server=front)
    pathlib.Path(m, "out/copy").write_bytes(m.read("in/dir/small"))
    with pytest.raises(OSError, match=os.strerror(errno.EROFS)):
        pathlib.Path(m, "in/dir/small").write_bytes(b"")
    zc.fails("source", "add", "--writable", m, f"/added={url}", words="are read-only")
    assert zc.mount(url, server=front, env={"ZCACHE_WRITABLE": "yes"}).status()["read_only"]


@pytest.mark.sanitized
@pytest.mark.parametrize("ttl", ["indefinite", "minimal"])
def test_no_foreign_response_becomes_data_or_absence(zc, source, front, ttl):
    """Each distinct request first gets the foreign response after which its directory is named."""
    files = {f"{name}/{key}": make_bytes(size, name + key) for name, response in FOREIGN.items()
             for key, size in (("short", 5), ("like_the_page", len(response.body)), ("sub/ranges.bin", 200_000))}
    m = zc.mount(filled(source, files), "--prefetch", "off", "--chunk-size", "64KiB", "--metadata-ttl", ttl,
                 server=front)
    met = set()

    def intercept(request):
        name = next((name for name in FOREIGN if name in request.path), None)
        if request.path.startswith("/login"):
            return FOREIGN["html_200"]
        if not name or (name, request.command, request.path) in met:
            return None
        met.add((name, request.command, request.path))
        return FOREIGN[name]

    front.filter = intercept
    with ThreadPoolExecutor(len(FOREIGN)) as pool:
        assert list(pool.map(m.read, files)) == list(files.values())
    assert sorted(files_below(m.path)) == sorted(files)
    assert {name for name, _, _ in met} == set(FOREIGN) and m.status()["backend"]["foreign_responses"] > 0


@pytest.mark.threads
def test_no_foreign_response_lets_a_mount_succeed(zc, source, url):
    store = source.stores[""]

    def mount(response, place):
        with ReadProxy(store.port) as proxy:
            proxy.filter = lambda request: response
            env = store.env_via(proxy.port)
            zc.fails("mount", "--cache-dir", place[1], url, place[0], env=env, words=response.cause)

    lasting = [response for response in FOREIGN.values() if response.status != 502]  # which is retried for 30 s
    with ThreadPoolExecutor(len(lasting)) as pool:
        list(pool.map(mount, lasting, [zc.place() for _ in lasting]))


def test_doctor_reads_a_file_and_names_a_proxy(zc, work, front, url):
    command = ("doctor", "--json", "--cache-dir", f"{work}/cache", url)
    steps = json.loads(zc.ok(*command, env=front.env()).stdout)["steps"]
    assert {"list", "read"} <= {step["step"] for step in steps if step["result"] == "ok"}
    front.filter = lambda request: FOREIGN["html_200"]
    report = zc.run(*command, env=front.env())
    assert report.returncode == 1 and FOREIGN["html_200"].cause in report.stdout


@pytest.mark.full
def test_a_thorough_doctor_finds_no_fault(zc, work, front, url):
    zc.ok("doctor", "--thorough", "--cache-dir", f"{work}/cache", url, env=front.env())


def test_an_open_file_is_read_across_an_upgrade(zc, front, url):
    m = zc.mount(url, "--prefetch", "off", server=front)
    with open(m.join("dir/large.bin"), "rb", buffering=0) as f:
        start = f.read(100)
        upgrade(m)
        assert start + f.read() == FILES["dir/large.bin"]
    assert contents(m) == FILES


@pytest.mark.usefixtures("idle_clock")
def test_a_kept_cache_serves_a_pin_across_an_outage_and_a_restart(zc, front, url, keeper):  # noqa: F811
    keeper()
    options = ("--prefetch", "off", "--read-timeout", "2s", "--metadata-ttl", "indefinite")
    m = zc.mount(url, *options, server=front, keep=True)
    zc.ok("pin", m.join("dir"))
    wait_for_pin(m, "/dir", state="complete")
    m.umount()
    m = remount(m, *options, server=front, keep=True)
    assert sorted(files_below(m.path)) == sorted(FILES)
    front.filter = lambda request: FOREIGN["html_404"]
    end(m)
    m = remount(m, *options, server=front, keep=True)
    assert all(m.read(path) == FILES[path] for path in ("dir/small", "dir/large.bin"))
    with pytest.raises(OSError, match=os.strerror(errno.EIO)):
        m.read("other/cold")
    front.filter = lambda request: None

    def recovered():
        with contextlib.suppress(OSError):
            return m.read("other/cold")

    assert wait_for(recovered) == b"cold"


def test_a_snapshot_is_served_through_both_gateways(zc, work, front, url):
    zc.ok("snapshot", "save", f"{work}/snapshot", zc.mount(url, server=front))
    gateway = Gateway(zc, url, "--snapshot", f"{work}/snapshot", serve=True, server=front)
    assert gateway.mount.read("other/cold") == b"cold"
    client = gateway.client()
    keys = [entry["Key"] for entry in client.list_objects_v2(Bucket="data")["Contents"]]
    assert {key: client.get_object(Bucket="data", Key=key)["Body"].read() for key in keys} == FILES


@pytest.mark.full
@pytest.mark.usefixtures("idle_clock")
def test_data_loaders_on_three_nodes_download_once_in_two_epochs(zc, source, front, images):
    directory, manifest = images
    files = contents(directory)
    data_set, cluster, requests = filled(source, files), Nodes(zc), []
    nodes = [cluster.start(i, data_set, "--metadata-ttl", "indefinite", server=front) for i in (1, 2, 3)]
    cluster.meet(*nodes)
    command = [sys.executable, os.path.join(ROOT, "tests/readers/epoch_torch.py"), "--pause", "--epochs", "2",
               "--workers", "2", "--manifest", manifest]
    with contextlib.ExitStack() as stack:
        loaders = [stack.enter_context(subprocess.Popen([*command, "--seed", str(10 * i), node.path], text=True,
                                                        stdin=subprocess.PIPE, stdout=subprocess.PIPE))
                   for i, node in enumerate(nodes)]

        def finish_epoch():
            for loader in loaders:
                result = json.loads(loader.stdout.readline())
                assert (result["files"], result["errors"]) == (len(files), 0)
            return sum(node.status()["backend"]["bytes"] for node in nodes) / sum(map(len, files.values()))

        downloads = finish_epoch()
        front.filter = lambda request: requests.append(request.path)
        for loader in loaders:
            print(file=loader.stdin, flush=True)
        assert 1 <= finish_epoch() == downloads <= 1.05 and not requests
