# SPDX-License-Identifier: Apache-2.0
"""Tests of the limits on concurrency, and of mechanisms that matter with many connections."""

import contextlib
import os
import pathlib
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from servers.filterproxy import FilterProxy, Rejection
from servers.oddstore import OddStore, Pattern
from support.tls import Tls, make_certificate
from support.zcache import wait_for

MIB = 1 << 20


class Gated(OddStore):
    """Holds GETs of the keys that start with "cold" until `gate` is set. `held` has their keys."""

    def __init__(self, objects):
        super().__init__(objects)
        self.gate, self.held = threading.Event(), []

    def answer(self, request):
        if request.command == "GET" and request.key.startswith("cold"):
            self.held.append(request.key)
            self.gate.wait(120)
        return False

    @contextlib.contextmanager
    def threads(self, n):
        """Yields a thread pool, and opens the gate before it waits for the threads."""
        with ThreadPoolExecutor(n) as pool:
            try:
                yield pool
            finally:
                self.gate.set()


def test_raising_the_connections_alone_widens_warm(zc):
    with Gated({"hot": b"x", **{f"cold{i:03}": b"x" for i in range(100)}}) as store:
        m = zc.mount("s3://bucket", "--max-connections", "200", server=store)
        m.read("hot")  # a source has only eight background downloads until its first data arrives
        with store.threads(1) as pool:
            warm = pool.submit(m.warm)
            wait_for(lambda: len(set(store.held)) == 100)
        warm.result()


def test_the_number_of_network_threads(zc):
    with OddStore({"f": b"x"}) as store:
        m = zc.mount("s3://bucket", "--network-threads", "7", server=store)
        tasks = pathlib.Path(f"/proc/{m.pid}/task")

        def count():
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                return [(task / "comm").read_text() for task in tasks.iterdir()].count("zc-net\n")
        wait_for(lambda: count() == 7)


def test_a_cached_read_does_not_wait_behind_cold_readers(zc):
    """Each waiting reader holds one of the kernel's background requests, which a cached read needs too."""
    cold = [f"cold{i:03}" for i in range(80)]
    with Gated({"hot": bytes(MIB), **dict.fromkeys(cold, Pattern(1024 * MIB))}) as store:
        m = zc.mount("s3://bucket", "--passthrough", "off", "--prefetch", "off", "--max-connections", "400",
                     "--max-read-ahead", "8MiB", server=store)
        m.warm(m.join("hot"))

        def read_middle(name):
            with open(m.join(name), "rb", buffering=0) as f:
                return os.pread(f.fileno(), 4096, 500 * MIB)

        with store.threads(len(cold) + 1) as pool:
            reads = [pool.submit(read_middle, name) for name in cold]
            wait_for(lambda: set(store.held) == set(cold))
            assert pool.submit(m.read, "hot").result(timeout=60) == bytes(MIB)
            assert not any(read.done() for read in reads)
        assert all(len(read.result()) == 4096 for read in reads)


class Closing(Tls):
    """Needs a new connection and a full handshake for every request."""

    def __enter__(self):
        super().__enter__()
        self.server.socket.context.num_tickets = 0
        return self

    def answer(self, request):
        request.close_connection = True
        return False


def with_authorities(directory):
    """Returns the prefix of a command that sees `directory` as the system's certificate directory."""
    return ["unshare", "-m", "sh", "-c", 'mount --bind "$0" /etc/ssl/certs && "$@"', str(directory)]


def hashed_name(certificate):
    return subprocess.run(["openssl", "x509", "-hash", "-noout", "-in", certificate], check=True, capture_output=True,
                          text=True).stdout.strip() + ".0"


# Reads 20 files, and prints how many bytes the daemon read meanwhile. Then it removes the store's certificate from the
# system's, and prints whether another file can still be read.
READ_AND_DISTRUST = r"""
"$ZCACHE" mount --cache-dir "$CACHE" --prefetch off --read-timeout 20s s3://bucket "$POINT" || exit
trap '"$ZCACHE" umount "$POINT"' EXIT
pid=$("$ZCACHE" status --json "$POINT" | /usr/bin/python3 -c 'import json, sys; print(json.load(sys.stdin)["pid"])')
bytes_read() { sed -n 's/^rchar: //p' "/proc/$pid/io"; }
before=$(bytes_read)
cat "$POINT"/f* > /dev/null || exit
echo $(($(bytes_read) - before))
rm -f /etc/ssl/certs/*.0
cp "$OTHER" /etc/ssl/certs/ca-certificates.crt
cat "$POINT/last" 2> /dev/null || echo refused
"""


@pytest.mark.parametrize("place", ["bundle", "directory"])
def test_the_system_s_authorities_are_parsed_once(zc, work, place):
    authorities = pathlib.Path(work, "authorities")
    authorities.mkdir()
    other = make_certificate(work, "other")
    point, cache = zc.place()
    with Closing(work, {"last": b"x", **{f"f{i}": b"x" for i in range(20)}}) as store:
        certificate = pathlib.Path(store.certificate).read_text()
        bundle = "# padding\n" * 100_000 + pathlib.Path(other).read_text()
        if place == "bundle":
            bundle += certificate
        else:
            (authorities / hashed_name(store.certificate)).write_text(certificate)
        (authorities / "ca-certificates.crt").write_text(bundle)
        env = {**zc.env, **store.env(), "ZCACHE": zc.binary, "CACHE": cache, "POINT": point, "OTHER": other}
        done = subprocess.run([*with_authorities(authorities), "sh", "-c", READ_AND_DISTRUST], env=env, text=True,
                              capture_output=True, timeout=120, check=False)
    assert done.returncode == 0, done.stderr
    bytes_read, last = done.stdout.split()
    assert int(bytes_read) < len(bundle)
    assert last == "refused"


def test_a_missing_bundle_is_named(zc, work):
    empty = pathlib.Path(work, "empty")
    empty.mkdir()
    point, cache = zc.place()
    with Tls(work, {}) as store:
        zc.fails("mount", "--cache-dir", cache, "s3://bucket", point, env=store.env(), prefix=with_authorities(empty),
                 words="authorities from /etc/ssl/certs/ca-certificates.crt")


def test_a_large_directory_is_listed_by_ranges_with_a_delimiter(zc, stores, work):
    names = [f"a +%é_{i:05}" for i in range(7000)]
    tree = pathlib.Path(work, "flat")
    (tree / "d").mkdir(parents=True)
    for name in names:
        (tree / "d" / name).touch()
    starts = []

    def policy(request):
        if request.operation != "ListObjects":
            return None
        if request.query.get("delimiter") != "/":
            return Rejection(403, "AccessDenied")
        starts.extend(filter(None, [request.query.get("start-after")]))
        request.query["max-keys"] = str(min(int(request.query.get("max-keys", "200")), 200))
        return None

    server = stores.get("versitygw")
    bucket = stores.bucket(server, "flat-ranges", str(tree))
    with FilterProxy(server) as proxy:
        proxy.filter = policy
        m = zc.mount(f"s3://{bucket}", server=proxy)
        assert os.listdir(m.join("d")) == names
        assert starts and all(start.startswith("d/a +%é_") for start in starts)
        m.umount()
