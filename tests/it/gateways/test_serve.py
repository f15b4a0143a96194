# SPDX-License-Identifier: Apache-2.0
"""Tests of `zcache serve`: the daemon without a mount."""

import json
import os
import pathlib
import signal

import boto3
import pytest
from servers import s3
from support.data import make_bytes
from support.gateway import Gateway
from support.loopback import Nodes
from support.users import AS_USER, USER, open_place  # noqa: F401 (open_place is a fixture)
from support.webhdfs import HdfsGateway
from support.zcache import wait_for

pytestmark = pytest.mark.in_default

FILES = {f"train/{i}": make_bytes(30_000, i) for i in range(20)} | {"large": make_bytes(5 << 20, 0)}


@pytest.fixture
def store(stores):
    return stores.get("versitygw")


@pytest.fixture
def source(work):
    os.makedirs(work + "/source/train")
    for name, data in FILES.items():
        pathlib.Path(work, "source", name).write_bytes(data)
    return f"file://{work}/source"


def reads_all(daemon):
    return all(daemon.read(name) == data for name, data in FILES.items())


@pytest.mark.sanitized
def test_an_s3_client_reads_and_writes(zc, store, new_bucket):
    bucket = new_bucket(store, FILES)
    gateway = Gateway(zc, f"s3://{bucket}", "--writable", serve=True, server=store)
    client = gateway.client()
    for _ in range(2):
        assert client.get_object(Bucket="data", Key="large")["Body"].read() == FILES["large"]
        assert gateway.mount.status()["fetch"]["store_bytes"] == len(FILES["large"])
    client.put_object(Bucket="data", Key="new", Body=b"written")
    assert store.client().get_object(Bucket=bucket, Key="new")["Body"].read() == b"written"


@pytest.mark.needs("root")
def test_an_ordinary_user_without_fuse_serves_a_mounted_peer(zc, open_place, store, new_bucket):  # noqa: F811
    source, nodes, port = f"s3://{new_bucket(store, FILES)}", Nodes(zc), s3.free_port()
    peer = nodes.start(1, source, "--no-share", server=store)
    keys = pathlib.Path(open_place.work, "keys")
    keys.touch(0o600)
    keys.write_text("mykey mysecret\n")
    for path in keys, open_place.work:
        os.chown(path, USER, USER)
    user = {"env": {**store.env(), "ZCACHE_RUN_DIR": open_place.work + "/run", "XDG_CACHE_HOME": ""},
            "prefix": ["unshare", "-m", "sh", "-c", 'mount --bind /dev/null /dev/fuse && exec "$@"', "sh",
                       *AS_USER, "--bounding-set", "-all", "--no-new-privs"]}
    options = ["--s3-gateway", port, "--gateway-keys", keys, "--bind", nodes.address(2), "--join", nodes.address(1),
               "--cache-size", "64M", source]
    open_place.ok("doctor", *options, "@default", **user)
    open_place.ok("serve", "--wait-nodes", 2, *options, **user)
    try:
        client = boto3.client("s3", endpoint_url=f"http://127.0.0.1:{port}", region_name="us-east-1",
                              aws_access_key_id="mykey", aws_secret_access_key="mysecret")
        assert client.get_object(Bucket="data", Key="large")["Body"].read() == FILES["large"]
        wait_for(lambda: any(m["weight_bytes"] for m in peer.status()["cluster"]["members"]))
        assert reads_all(peer) and peer.status()["cluster"]["peer"]["bytes_in"] > 0
    finally:
        open_place.ok("umount", "@default", **user)


@pytest.mark.sanitized
def test_every_command_takes_the_name(zc, source, work):
    server = zc.serve(f"/a={source}", "--writable", "--prefetch", "off")
    other = zc.serve(source, point=server.path + "x")

    def cached(path):
        return json.loads(zc.ok("status", "--cached", "--json", path).stdout)["all_paths"]["cached_bytes"]

    zc.ok("warm", f"{server}//a/./train/")
    assert (cached(server), cached(other)) == (20 * 30_000, 0)
    zc.ok("free", server.join("a/train/0"))
    assert cached(server.join("a/train")) == 19 * 30_000
    assert f'zcache_up{{mountpoint="{server}"}} 1' in zc.ok("metrics").stdout
    for command in ["list"], ["status", f"{server}/"], ["top", "-n1", "-i100ms", server]:
        assert server.path in zc.ok(*command).stdout.split()
    zc.ok("source", "add", server, f"/b={source}/train")
    assert server.read("b/1") == FILES["train/1"]
    zc.ok("source", "remove", "--force", server, "/b")
    zc.ok("staged", "list", server)
    zc.ok("snapshot", "save", work + "/names", other)
    zc.fails("upgrade", server, words="stop it and start it again")
    zc.fails("umount", server.join("a"), words="is a path in a server")
    zc.fails("warm", server.join("a/../a"), words="cannot contain")
    zc.fails("serve", "--keep-cache", "--cache-dir", server.cache, source, server, words="already running", status=1)
    for command in "status", "warm", "umount", "top":
        zc.fails(command, "@absent", words="no server '@absent'", status=1)


def test_commands_for_all_mounts_include_servers(zc, source):
    mount, server = zc.mount(source), zc.serve(source)
    assert server.path in zc.ok("status").stdout.split()
    assert f"{server}: stopped" in zc.ok("umount", "--all").stdout
    mount.ended()
    server.ended()


@pytest.mark.sanitized
@pytest.mark.parametrize("how", ["umount", "--force", "--lazy", "--drain", "SIGTERM", "SIGINT"])
def test_stopping_uploads_written_files(zc, proxy, new_bucket, how):
    faults, store = proxy
    bucket = new_bucket(store)
    gateway = HdfsGateway(zc, f"s3://{bucket}", "--writable", "--write-back", "--endpoint-url", faults.url,
                          serve=True, server=store)
    faults.fault("error", times=2, match="PUT")
    assert gateway.ask("/new", "CREATE", "PUT", b"written", data="true")[0] == 201
    if how.startswith("SIG"):
        os.kill(gateway.mount.pid, getattr(signal, how))
    else:
        zc.ok("umount", *[how] * (how != "umount"), gateway.mount)
    gateway.mount.ended()
    assert store.client().get_object(Bucket=bucket, Key="new")["Body"].read() == b"written"
    assert gateway.mount.path not in zc.ok("list").stdout


def test_a_killed_server_is_listed_until_it_is_restarted_or_removed(zc, source):
    first = zc.serve(source, keep=True)
    first.kill()
    assert f'zcache_up{{mountpoint="{first}"}} 0' in zc.ok("metrics").stdout
    second = zc.serve(source, keep=True, point=first.path, cache=first.cache)
    assert reads_all(second)
    second.kill()
    zc.ok("umount", second)
    assert second.path not in zc.ok("list").stdout


def test_a_server_fills_the_cache_of_a_later_mount(zc, source):
    server = zc.serve(source, keep=True)
    server.warm()
    assert server.umount().returncode == 0
    mount = zc.mount(source, keep=True, cache=server.cache)
    assert reads_all(mount) and mount.requests()["gets"] == 0


@pytest.mark.sanitized
def test_three_servers_share_their_caches(zc, store, new_bucket):
    source, nodes = f"s3://{new_bucket(store, FILES)}", Nodes(zc)
    servers = [nodes.start(i, source, serve=True, server=store) for i in (1, 2, 3)]
    nodes.meet(*servers)
    zc.ok("warm", "--cluster", servers[0])
    assert sum(s.status()["fetch"]["store_bytes"] for s in servers) == sum(map(len, FILES.values()))
    assert servers[2].umount("--drain").returncode == 0
    nodes.meet(*servers[:2])
    [everything] = json.loads(zc.ok("status", "--cluster", "--cached", "--json", servers[0]).stdout)["paths"]
    assert everything["kept_bytes"] == everything["bytes"]
    assert reads_all(servers[0]) and servers[0].status()["cluster"]["peer"]["bytes_in"] > 0
    servers[0].kill()
    zc.ok("umount", servers[0])
    assert reads_all(servers[1])


@pytest.mark.parametrize("arguments, message", [
    ([], "nothing could read"),
    (["--keep-cache", "/mnt/data"], "takes no mount point"),
    *((["--keep-cache", name], "not a valid server name") for name in ("@", "@a/b", "@a b", "@" + "x" * 32)),
    *((["--keep-cache", option], "no effect without a mount")
      for option in ("--direct-io", "--direct-passthrough", "--passthrough=off", "--max-threads=2",
                     "--access-log=log")),
])
def test_usage_errors(zc, work, arguments, message):
    zc.fails("serve", f"file://{work}", *arguments, words=message, status=2)


def test_variables_for_mounts_are_ignored(zc, source):
    server = zc.serve(source, "--frozen", env={"ZCACHE_DIRECT_IO": "yes"})
    assert reads_all(server) and "kernel view" not in zc.log_tail()
