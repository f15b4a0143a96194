# SPDX-License-Identifier: Apache-2.0
"""An open or mapped file keeps its bytes when the same mount removes, replaces or renames it, even if
those bytes were not cached."""

import concurrent.futures
import errno
import hashlib
import os
import shutil

import pytest
from servers import s3
from support.data import MIB, make_bytes
from support.gateway import Gateway
from support.readers import MapReader, Reader
from support.tiers import on
from support.webhdfs import HdfsGateway
from support.zcache import wait_for

CHUNK = 256 << 10
OPTIONS = ["--writable", "--chunk-size", "256KiB", "--prefetch", "off"]
DATA = make_bytes(5 * CHUNK + 1234, "open file")


def write(path, data):
    with open(path, "wb") as f:
        f.write(data)


class Changes:
    """Ways to change the file TOP/d/f. The mount shows the source at /main and at /twin, and its directory
    "inner" once more at /inner."""

    def __init__(self, zc, place):
        [url] = place.words()
        self.hdfs = HdfsGateway.__new__(HdfsGateway)
        self.hdfs.port = s3.free_port()
        self.gateway = Gateway(zc, [f"/main={url}", f"/twin={url}", f"/inner={url}/inner"], *OPTIONS,
                               "--hdfs-gateway", str(self.hdfs.port), env=place.env())
        self.mount, self.s3 = self.gateway.mount, self.gateway.client()

    def path(self, top, name="d/f"):
        return self.mount.join("main/inner", top, name)

    def webhdfs(self, top, name, op, method, **params):
        status, _, body = self.hdfs.ask(f"/main/inner/{top}/{name}", op, method, **params)
        assert status == 200 and b"false" not in body, body

    def unlink(self, top):
        os.unlink(self.path(top))

    def rmtree(self, top):
        shutil.rmtree(self.path(top, "d"))

    def replace_by_new_file(self, top):
        write(self.path(top, "d/f.tmp"), b"new")
        os.rename(self.path(top, "d/f.tmp"), self.path(top))

    def replace_by_stored_file(self, top):
        os.rename(self.path(top, "other"), self.path(top))

    def replace_by_symlink(self, top):
        os.symlink("target", self.path(top, "link"))
        os.rename(self.path(top, "link"), self.path(top))

    def truncating_open(self, top):
        write(self.path(top), b"new")

    def rename(self, top):
        os.rename(self.path(top), self.path(top, "g"))

    def rename_parent(self, top):
        os.rename(self.path(top, "d"), self.path(top, "e"))

    def rename_parent_and_unlink(self, top):
        self.rename_parent(top)
        os.unlink(self.path(top, "e/f"))

    def s3_put(self, top):
        self.s3.put_object(Bucket="main", Key=f"inner/{top}/d/f", Body=b"new")

    def s3_copy(self, top):
        self.s3.copy_object(Bucket="main", Key=f"inner/{top}/d/f", CopySource=f"main/inner/{top}/other")

    def s3_delete(self, top):
        self.s3.delete_object(Bucket="main", Key=f"inner/{top}/d/f")

    def webhdfs_delete(self, top):
        self.webhdfs(top, "d", "DELETE", "DELETE", recursive="true")

    def webhdfs_replace(self, top):
        self.webhdfs(top, "other", "RENAME", "PUT", destination=f"/main/inner/{top}/d/f", renameoptions="OVERWRITE")


CHANGES = ["unlink", "rmtree", "replace_by_new_file", "replace_by_stored_file", "replace_by_symlink",
           "truncating_open", "rename", "rename_parent", "rename_parent_and_unlink", "s3_put", "s3_copy",
           "s3_delete", "webhdfs_delete", "webhdfs_replace"]
# How the application holds the file -> (reader, the path at which it sees "inner").
READERS = {"read": (Reader, "main/inner"), "mmap": (MapReader, "main/inner"), "twin": (Reader, "twin/inner"),
           "prefix": (Reader, "inner")}


@pytest.fixture(params=["versitygw", "file", on("minio"), on("webhdfs", pytest.mark.full)])
def source(request, own_source):
    return own_source(request.param)


def has_all_bytes(reader):
    try:
        return all(reader.read(at) == hashlib.md5(DATA[at:at + 4096]).hexdigest()
                   for at in reversed(range(0, len(DATA), CHUNK)))
    except OSError:
        return False


@pytest.mark.sanitized
def test_readers_keep_their_bytes_when_the_file_is_removed_replaced_or_renamed(zc, source):
    place = source.place("survive")
    cases = {f"{change}-{how}": (change, how) for change in CHANGES for how in READERS}
    place.fill(lambda _: {f"inner/{top}/{name}": data for top in cases
                          for name, data in (("d/f", DATA), ("other", b"other"))})
    changes, broken = Changes(zc, place), []
    for top, (change, how) in cases.items():
        kind, shown_at = READERS[how]
        reader = kind(changes.mount.join(shown_at, top, "d/f"))
        try:
            getattr(changes, change)(top)
            if not has_all_bytes(reader):
                broken.append(top)
        finally:
            reader.close()
    assert broken == []


@pytest.mark.parametrize("change", ["unlink", "replace"])
def test_a_writer_keeps_the_bytes_that_were_not_resident(zc, stores, new_bucket, change):
    """Opening a large file for update fetches only its end."""
    server, data = stores.get("versitygw"), make_bytes(MIB, 1) * 40
    bucket = new_bucket(server, {"f": data, "other": b"other"})
    m = zc.mount(f"s3://{bucket}", "--writable", server=server)
    with open(m.join("f"), "r+b", buffering=0) as f:
        assert m.status()["backend"]["bytes"] < len(data)
        if change == "unlink":
            os.unlink(m.join("f"))
        else:
            os.rename(m.join("other"), m.join("f"))
        assert f.read() == data


def test_an_open_during_an_unlink_fails_with_enoent(zc, proxy, new_bucket):
    """The unlink has found no reader, and its request is still on the way to the store."""
    p, server = proxy
    bucket = new_bucket(server, {"f": DATA})
    m = zc.mount(f"s3://{bucket}", *OPTIONS, env={**server.env(), "AWS_ENDPOINT_URL": p.url})
    p.fault("before", 1, 1, "DELETE")
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        unlink = pool.submit(os.unlink, m.join("f"))
        wait_for(lambda: p.stats()["faults"])
        with pytest.raises(FileNotFoundError):
            os.close(os.open(m.join("f"), os.O_RDONLY))
        unlink.result()


def test_only_open_files_that_fit_are_downloaded(zc, work):
    """A file that the cache cannot hold is removed all the same, and its reader gets an error, not wrong bytes."""
    folder = os.path.join(work, "data")
    os.mkdir(folder)
    for name, size in ("closed", 8 * MIB), ("huge", 4096 * MIB):
        with open(os.path.join(folder, name), "wb") as f:
            f.truncate(size)
    m = zc.mount(f"file://{folder}", *OPTIONS, size="256MiB")
    with open(m.join("huge"), "rb", buffering=0) as f:
        os.unlink(m.join("closed"))
        os.unlink(m.join("huge"))
        assert m.status()["backend"]["bytes"] == 0
        with pytest.raises(OSError) as e:
            f.read(1)
        assert e.value.errno == errno.ESTALE
    assert os.listdir(folder) == []
    assert "huge is removed or replaced while it is open" in zc.log_tail()
