# SPDX-License-Identifier: Apache-2.0
"""Tests of directory listings: the order is the same for all sources, the first entries arrive without waiting for the
rest, and the memory for entries is small and is released."""

import itertools
import os
import subprocess

import pytest
from servers.oddstore import OddStore
from support.readers import next_names
from support.zcache import wait_for

pytestmark = pytest.mark.in_default

TAG = "&quot;0123456789abcdef0123456789abcdef&quot;"
OBJECT = f"</Key><LastModified>2026-01-01T00:00:00.000Z</LastModified><ETag>{TAG}</ETag><Size>7</Size></Contents>"


class GeneratedStore(OddStore):
    """A store with `folders` directories of `files` files each. It generates its listings on demand."""

    def __init__(self, folders, files):
        super().__init__()
        self.folders, self.files = folders, files

    def pages(self):
        """Returns how many listing pages of the directories below the root have been requested so far."""
        return sum(bool(r[2].get("prefix")) for r in self.requests)

    def listing(self, query):
        prefix, after = query.get("prefix", ""), query.get("continuation-token")
        first = int(after or 0)
        most = int(query.get("max-keys") or 1000)
        count = self.files if prefix else self.folders
        last = min(first + most, count) if prefix.count("/") < 2 else first
        if prefix:
            names = "".join([f"<Contents><Key>{prefix}f{i:07d}{OBJECT}" for i in range(first, last)])
        else:
            names = "".join([f"<CommonPrefixes><Prefix>d{i:05d}/</Prefix></CommonPrefixes>"
                             for i in range(first, last)])
        more = last < count
        return (f"<ListBucketResult><Name>b</Name><Prefix>{prefix}</Prefix>"
                f"<IsTruncated>{str(more).lower()}</IsTruncated>"
                + (f"<NextContinuationToken>{last}</NextContinuationToken>" if more else "")
                + f"{names}</ListBucketResult>").encode()

    def answer(self, request):
        if not request.key and not request.query.get("delimiter") and request.query.get("max-keys") != "1":
            request.refuse(501, "NotImplemented")  # forces zcache to list each directory separately
            return True
        return False


def order(names):
    """Sorts names in S3's byte order, where a directory's name ends in a slash, and removes the slashes."""
    return [n.rstrip("/") for n in sorted(names, key=os.fsencode)]


NAMES = ["a/", "a-b", "a.txt", "a0", "B", "b", "ab/", "Ä", "z"]


def memory(mount):
    """Returns the peak resident memory of the mount's daemon, in bytes."""
    with open(f"/proc/{mount.pid}/status", encoding="ascii") as f:
        return next(int(line.split()[1]) for line in f if line.startswith("VmHWM")) << 10


def store_of(names):
    return OddStore({n + "x" if n.endswith("/") else n: b"1" for n in names})


def test_each_mount_lists_in_one_order(zc):
    """The order of a listing depends neither on earlier lookups nor on when a file was added or replaced."""
    with store_of(NAMES) as store:
        m = zc.mount("s3://bucket", "--metadata-ttl", "minimal", server=store)
        for name in ("z", "b", "a"):  # look these names up before the first listing
            os.stat(m.join(name))
        assert os.listdir(m) == order(NAMES)
        store.put("aa", b"1")  # new
        store.put("b", b"22")  # replaced
        store.delete("a0")
        names = [n for n in NAMES if n != "a0"] + ["aa"]
        assert os.stat(m.join("aa")).st_size == 1
        assert os.listdir(m) == order(names)
        assert [e.name for e in os.scandir(m)] == order(names)
        assert os.listdir(zc.mount("s3://bucket", server=store)) == order(names)


def test_folders_are_in_the_order_of_s3_too(zc, work):
    folder = os.path.join(work, "data")
    for name in NAMES:
        os.makedirs(os.path.join(folder, os.path.dirname(name)), exist_ok=True)
        if not name.endswith("/"):
            with open(os.path.join(folder, name), "wb") as f:
                f.write(b"1")
    for i in range(1500):  # enough for more than one listing page
        os.mkdir(os.path.join(folder, f"m{i}"))
    names = NAMES + [f"m{i}/" for i in range(1500)]
    m = zc.mount(f"file://{folder}", "--metadata-ttl", "1h", keep=True)
    os.stat(m.join("z"))
    assert os.listdir(m) == order(names)
    assert m.umount().returncode == 0
    os.mkdir(os.path.join(folder, "later"))
    m = zc.mount(f"file://{folder}", "--metadata-ttl", "1h", keep=True, cache=m.cache)
    # A new mount lists the directory again, even though the kept cache holds an unexpired listing.
    assert os.listdir(m) == order([*names, "later/"])


def test_an_open_folder_keeps_its_place_while_it_changes(zc):
    before = [f"some-longer-name-{i:04d}" for i in range(1000)]
    with store_of(before) as store:
        m = zc.mount("s3://bucket", "--metadata-ttl", "1", server=store)
        fd = os.open(m, os.O_RDONLY | os.O_DIRECTORY)
        try:
            names, over = next_names(fd)
            assert 0 < len(names) < 500
            store.put("some-longer-name-0", b"first of all")
            store.put(before[-1], b"replaced")
            wait_for(lambda: len(os.listdir(m)) == 1001, 10, message="the new name is not seen")
            while not over:
                more, over = next_names(fd)
                names += more
        finally:
            os.close(fd)
        assert names == before


def test_the_first_names_come_with_the_first_page(zc):
    """zcache does not request the remaining pages of a listing when the application stops reading it."""
    with GeneratedStore(1, 100_000) as store:
        m = zc.mount("s3://bucket", server=store)
        with os.scandir(m.join("d00000")) as entries:
            assert [e.name for e in itertools.islice(entries, 3)] == ["f0000000", "f0000001", "f0000002"]
        wait_for(lambda: m.status()["backend"]["in_flight"] == 0, message="the listing goes on")
        assert store.pages() < 20


@pytest.mark.memory
def test_names_take_little_memory(zc):
    count, directories = 60_000, 5
    with GeneratedStore(1 + directories, count) as store:
        m = zc.mount("s3://bucket", server=store)
        # The first listing allocates buffers and other one-time memory, which the measurement excludes.
        assert len(os.listdir(m.join("d00000"))) == count
        before = memory(m)
        # Later listings may still add megabytes of buffers on other threads, so one directory is too small a sample.
        for i in range(1, 1 + directories):
            assert len(os.listdir(m.join(f"d{i:05}"))) == count
        assert (memory(m) - before) / (directories * count) < 100


def test_a_listing_that_breaks_off_is_no_shorter_folder(zc):
    """If the second page of a listing fails, the application gets an error instead of a truncated directory. Once the
    store works again, the listing is complete."""
    class FailingSecondPage(GeneratedStore):
        broken = True

        def answer(self, request):
            if self.broken and request.query.get("continuation-token"):
                request.refuse(403, "AccessDenied")
                return True
            return super().answer(request)

    with FailingSecondPage(1, 5000) as store:
        m = zc.mount("s3://bucket", server=store)
        with pytest.raises(PermissionError):
            os.listdir(m.join("d00000"))
        store.broken = False
        assert len(os.listdir(m.join("d00000"))) == 5000


def test_a_folder_that_hides_a_file_of_its_name_is_shown_once(zc):
    """The object "a" is on the first listing page, and the directory "a/", which hides it, on the second. The
    application must see only the directory."""
    names = ["a"] + [f"a-{i:04d}" for i in range(1500)]
    with store_of(names + ["a/"]) as store:
        m = zc.mount("s3://bucket", server=store)
        with os.scandir(m) as entries:
            assert [(e.name, e.is_dir()) for e in entries] == [(n, False) for n in names[1:]] + [("a", True)]


def test_removed_sources_take_their_names_along(zc):
    with GeneratedStore(20, 300) as store:
        m = zc.mount("/y=s3://bucket", server=store)
        for _ in range(3):
            zc.ok("source", "add", m, "/x=s3://bucket", env=store.env())
            assert sum(len(files) for _, _, files in os.walk(m.join("x"))) == 6000
            subprocess.run(["ls", "-lR", m.join("x")], stdout=subprocess.DEVNULL, check=True)
            zc.ok("source", "remove", m, "/x")
            assert os.listdir(m) == ["y"]
        wait_for(lambda: m.status()["vfs"]["entries"] < 100, message="names of a removed source are still in memory")
