# SPDX-License-Identifier: Apache-2.0
# ruff: noqa: F811 (parameters name imported fixtures)
"""Tests that the handover state stays compatible between releases.

handover_states has one state for each scene of the previous release, and further directories for the fields that have
been added since. record_handover_states.py records them."""

import contextlib
import errno
import fcntl
import http.client
import lzma
import os
import re
import socket
import struct
import subprocess
from pathlib import Path

import pytest
from support.handover import each
from support.handover_scenes import OBJECTS, SCENE, UPLOAD, bucket, fields, load, record, record_files  # noqa: F401
from support.libc import memfd_create
from support.paths import ROOT
from support.upgrade import FILES, FORMAT, fill, gone, job, readers
from support.zcache import wait_for

pytestmark = pytest.mark.in_default

SCENES = sorted(Path(__file__).parent.glob("handover_states/*/*"))
RELEASES = [scene.parent for scene in SCENES if scene.name == "files"]  # the others only add a field
for_releases = pytest.mark.parametrize("release", RELEASES, ids=lambda path: path.name)

VARYING = ("partial_objects.", "fuse.directory_handle.order")  # present or not, by timing and listing order
RETIRED = set()  # the fields that were removed on purpose, by path; their names must not be used again


# ------------------------------------------------------------------ the set of fields


def test_every_field_is_recorded():
    """No test would notice if a later build renamed or misread a field that no recorded state has."""
    calls = re.compile(r'[(, ](?:s|st|record), "(\w+)"')
    texts = (path.read_text(encoding="utf-8") for path in Path(ROOT, "src").rglob("*.c"))
    in_code = {name for text in texts if re.search("zc_state|ZC_STATE", text) for name in calls.findall(text)}
    in_code |= {"s3_gateway", "hdfs_gateway"}  # named through a variable
    paths = {path for path, _ in fields(*SCENES)}
    recorded = {path.rpartition(".")[2] for path in paths - RETIRED}
    assert in_code - recorded == set(), "record these fields with record_handover_states.py"
    assert recorded - in_code == set(), "these fields were renamed or removed"


def test_recorded_fields_keep_their_paths_and_types(zc, work):
    """A daemon would silently use the default for a field with another path, and refuse one of another type."""
    written = fields(record_files(zc, work, Path(work, "now")))
    assert written - fields(*SCENES) == set()
    lost = fields(*(release / "files" for release in RELEASES)) - written
    assert {path for path, _ in lost if not path.startswith(VARYING)} - RETIRED == set()


# ------------------------------------------------------------------ serving a recorded state


def memory_file(stack, data):
    fd = memfd_create("state")
    stack.callback(os.close, fd)
    os.write(fd, data)
    return fd


class Kernel:
    """The kernel's end of a socket that stands for /dev/fuse. No real kernel has the inodes of a recorded state."""
    GETATTR, READ, WRITE, RELEASE, FSYNC, READDIR = 3, 15, 16, 18, 20, 28

    def __init__(self, sock):
        self.sock, self.unique = sock, 1000
        sock.settimeout(60)

    def reply(self, unique):
        while True:
            reply = self.sock.recv(1 << 16)
            _, error, answered = struct.unpack_from("=IiQ", reply)
            if answered == unique:
                assert error == 0, errno.errorcode[-error]
                return reply[16:]

    def call(self, opcode, node, body):
        self.unique += 2
        self.sock.send(struct.pack("=IIQQ16x", 40 + len(body), opcode, self.unique, node) + body)
        return self.reply(self.unique)

    def size(self, node):
        return struct.unpack_from("=24xQ", self.call(self.GETATTR, node, bytes(16)))[0]

    def io(self, opcode, node, handle, offset, size, data=b""):
        return self.call(opcode, node, struct.pack("=QQI20x", handle, offset, size) + data)


@contextlib.contextmanager
def taken_over(zc, scene, source, *options, server=None):
    """Impersonates the daemon of a recorded scene, and hands its state to this build. Yields the kernel's end of the
    mount, the decoded state, and the listening sockets."""
    m = zc.mount(source, "--writable", keep=True, server=server)
    cache = m.status()["cache"]["dir"]
    m.umount()
    os.mkdir(cache + ".staged")
    with contextlib.ExitStack() as stack:
        lock = stack.enter_context(open(os.path.join(cache, "lock"), "r+b"))
        fcntl.flock(lock, fcntl.LOCK_EX)
        ours, theirs, device, kernel = (stack.enter_context(s) for _ in range(2)
                                        for s in socket.socketpair(type=socket.SOCK_SEQPACKET))
        words = [source] if isinstance(source, str) else source
        daemon = subprocess.Popen([zc.binary, "mount", "--foreground", "--writable", "--keep-cache", "--cache-dir",
                                   m.cache, "--cache-size", "2GiB", *options, *words, m.path],
                                  pass_fds=[theirs.fileno()],
                                  env={**zc.env, **(server.env() if server else {}),
                                       "ZCACHE_FORMER": str(theirs.fileno())})
        stack.callback(daemon.wait)
        stack.callback(daemon.kill)
        theirs.close()
        assert ours.recv(80) == f"ready {FORMAT}".encode()
        fds, listeners = [memory_file(stack, (scene / "record").read_bytes())], []
        for path in sorted(scene.glob("fd-*")):
            if path.suffix == ".socket":
                listeners.append(stack.enter_context(socket.create_server(("127.0.0.1", 0))))
                listeners[-1].setblocking(False)
                fds.append(listeners[-1].fileno())
            else:
                fds.append(memory_file(stack, lzma.decompress(path.read_bytes())))
        socket.send_fds(ours, [b"sockets"], fds)
        socket.send_fds(ours, [b"give"], [lock.fileno(), memory_file(stack, (scene / "state").read_bytes()),
                                          device.fileno()])
        assert ours.recv(80).startswith(b"restored ")
        ours.send(b"go")
        assert ours.recv(80) == b"moved"
        yield Kernel(kernel), load(scene)[1], listeners


def open_inodes(state):
    return [dict(inode) for inode in each(state, "fuse", "open_files", "inode")]


@for_releases
def test_recorded_files_are_served(zc, work, release):
    """A daemon serves the recorded inodes, the open directory and the writer."""
    with taken_over(zc, release / "files", fill(work, SCENE)[0]) as (k, state, _):
        inodes = {k.size(inode["number"]): inode for inode in open_inodes(state)}
        assert sorted(inodes) == [len(b"before, "), SCENE["d/moved"], SCENE["d/read"]]
        [listing] = each(state, "fuse", "directory_handle", "number")
        names = k.io(k.READDIR, 1, listing, 1, 4096)
        assert b"read" in names and b"written" in names and b"moved" not in names
        node, handle = inodes[8]["number"], dict(inodes[8]["handle"])["number"]
        k.io(k.WRITE, node, handle, 8, 5, b"after")
        assert k.io(k.READ, node, handle, 0, 100) == b"before, after"
        k.call(k.FSYNC, node, struct.pack("=Q8x", handle))
        assert Path(work, "source", "d", "written").read_bytes() == b"before, after"


@for_releases
def test_recorded_gateways_are_served(zc, work, release):
    """Both gateways answer on the sockets that they inherit, and the access log has the open from before."""
    keys, log = Path(work, "keys"), Path(work, "access")
    keys.touch(0o600)
    keys.write_text("key secretkey\n", encoding="ascii")
    options = ["--s3-gateway", "1", "--gateway-keys", keys, "--hdfs-gateway", "2", "--access-log", log]
    with taken_over(zc, release / "gateways", fill(work, SCENE)[0], *options) as (k, state, listeners):
        for listener, path, expected in zip(listeners, ["/data/other", "/webhdfs/v1/other?op=GETFILESTATUS"],
                                            [b"AccessDenied", b'"length":10'], strict=True):
            with contextlib.closing(http.client.HTTPConnection(*listener.getsockname(), timeout=60)) as client:
                client.request("GET", path)
                assert expected in client.getresponse().read()
        [inode] = [inode for inode in open_inodes(state) if k.size(inode["number"]) == SCENE["d/read"]]
        k.call(k.RELEASE, inode["number"], struct.pack("=Q16x", dict(inode["handle"])["number"]))
        wait_for(lambda: "d/read" in log.read_text(encoding="utf-8"))


@for_releases
def test_a_recorded_multipart_upload_is_continued(zc, bucket, release):
    """The daemon answers the close that was waiting. This store lacks the recorded upload, so it is started again."""
    source, proxy, stored = bucket
    uploads = []
    proxy.filter = lambda request: uploads.append(request.query.get("uploadId"))
    with taken_over(zc, release / "multipart", source, server=proxy) as (k, state, _):
        [request] = each(state, "fuse", "waiting_commit", "request")
        k.reply(struct.unpack_from("=8xQ", request)[0])
        [upload] = each(state, "vfs", "staging", "file", "upload", "id")
        assert upload.split()[-1].decode() in uploads and stored("upload") == UPLOAD
        [old] = [dict(inode) for inode in each(state, "fuse", "old_inode") if dict(inode)["handle"]]
        assert k.io(k.READ, old["number"], 1, 0, 100) == OBJECTS["read"]


@for_releases
def test_recorded_write_back_is_continued(zc, bucket, release):
    """The emptied directory gets its marker, and the second save of a file replaces the first."""
    source, proxy, stored = bucket
    with taken_over(zc, release / "write-back", [f"/a={source}"], "--write-back", server=proxy) as (k, state, _):
        wait_for(lambda: stored("d/") == b"")
        [inode] = [inode for inode in open_inodes(state) if k.size(inode["number"]) == len(b"second")]
        k.call(k.FSYNC, inode["number"], struct.pack("=Q8x", dict(inode["handle"])["number"]))
        wait_for(lambda: stored("twice") == b"second")


# ------------------------------------------------------------------ other builds


def test_handover_works_to_and_from_a_build_with_other_fields(zc, work):
    """A build with added, removed and reordered fields takes over from the plain one and back, and no call fails."""
    other = os.path.join(os.path.dirname(os.path.abspath(zc.binary)), "tests", "helpers", "zcache_other_fields")
    source, content = fill(work, dict(list(FILES.items())[:20]))
    m = zc.mount(source, "--writable")
    with job(m, content, work, writes=True) as again, readers(m, content, 1):
        for i, binary in enumerate([other, zc.binary]):
            assert "took over" in zc.ok("upgrade", "--program", binary, m.path).stdout
            previous, m.pid = m.pid, m.status()["pid"]
            gone(previous)
            assert os.path.samefile(f"/proc/{m.pid}/exe", binary)
            again()
            again()
            _, state = load(record(m, Path(work, f"state{i}")))
            root = [name for name, _ in each(state, "vfs", "directory")[0]]
            differs = ["added_number" in root, "tried_index" not in root, root.index("parent") < root.index("serial")]
            assert differs == [binary == other] * 3
