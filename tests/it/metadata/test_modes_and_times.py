# SPDX-License-Identifier: Apache-2.0
"""Tests of modes and modification times on S3, whose listings report neither."""

import os
import stat
import subprocess
import time

import pytest
from servers.oddstore import Pattern
from servers.writestore import GIB, WriteStore
from support.data import MIB, make_bytes
from support.sources import Source
from support.tiers import on
from support.upgrade import upgrade
from support.zcache import wait_for

THEN = 1_000_000_000_123_456_789
LARGE = 17 * MIB  # uploaded in parts


@pytest.fixture(scope="module")
def source(base):
    made = Source("versitygw", os.path.join(base, "modes"), None)
    yield made
    made.stop()


@pytest.fixture
def place(source):
    return source.place()


def head(place, path):
    return place.source.stores[""].client.head_object(Bucket="contract", Key=f"{place.name}/{path}")


def stored(place, path):
    metadata = head(place, path)["Metadata"]
    return metadata.get("mode"), metadata.get("mtime")


def shown(path):
    st = os.stat(path)
    return stat.S_IMODE(st.st_mode), st.st_mtime_ns


def write(path, data, mode="wb"):
    with open(path, mode) as f:
        f.write(data)


def set_both(file):
    os.utime(file, ns=(THEN, THEN))
    os.chmod(file, 0o750)


def of_another_client(path):
    set_both(path)


def after_close(path):
    write(path, b"new")
    set_both(path)


def before_close(path):
    with open(path, "wb", buffering=0) as f:
        f.write(b"new")
        set_both(f.fileno())


def after_fsync(path):
    with open(path, "wb", buffering=0) as f:
        f.write(b"new")
        os.fsync(f.fileno())
        set_both(f.fileno())


def while_it_is_read(path):
    with open(path, "rb") as f:
        set_both(path)
        assert f.read() == b"while_it_is_read"


def empty(path):
    write(path, b"")
    set_both(path)


def temporary_name(path):
    after_close(path + ".tmp")
    os.rename(path + ".tmp", path)


def renamed(path):
    after_close(path + ".first")
    os.rename(path + ".first", path)


def large(path):
    write(path, bytes(LARGE))
    set_both(path)


def directory(path):
    os.unlink(path)
    os.mkdir(path)
    write(path + "/f", b"f")
    set_both(path)


IN_THE_STORE = [of_another_client, after_close, before_close, after_fsync, while_it_is_read, empty, temporary_name,
                renamed]
ON_THE_MOUNT = [large, directory]


@pytest.mark.parametrize("options", [(), ("--write-back",)], ids=["", "write-back"])
def test_a_set_mode_and_time_survive_listings_a_rename_and_an_upgrade(zc, place, options):
    """They survive listings, the rename of their directory and an upgrade. The store has those of small files."""
    names = [case.__name__ for case in IN_THE_STORE + ON_THE_MOUNT]
    for name in names:  # Equal contents at different times would look like a store with one ETag for all objects.
        place.put(f"d/{name}", name.encode())
    m = place.mount(zc, "--writable", "--metadata-ttl", "minimal", *options)

    def check(top):
        assert sorted(os.listdir(m.join(top))) == sorted(names)
        assert {name: shown(m.join(top, name)) for name in names} == dict.fromkeys(names, (0o750, THEN))

    for case in IN_THE_STORE + ON_THE_MOUNT:
        case(m.join("d", case.__name__))
    check("d")
    wait_for(lambda: m.status()["stage"]["unsent"] == 0)
    check("d")
    os.rename(m.join("d"), m.join("e"))
    check("e")
    upgrade(m)
    check("e")
    small = [case.__name__ for case in IN_THE_STORE]
    assert {name: stored(place, f"e/{name}") for name in small} == dict.fromkeys(
        small, ("0100750", "1000000000.123456789"))
    assert place.get("e/of_another_client") == b"of_another_client" and place.get("e/after_fsync") == b"new"


@pytest.mark.parametrize("options", [(), ("--write-back",)], ids=["", "write-back"])
def test_a_set_mode_and_time_stay_visible_in_a_versioned_bucket(zc, stores, new_bucket, options):
    """The store declines to rewrite an object for them. The second mode replaces one that the mount had known."""
    server, cases = stores.get("versitygw-versioned"), {case.__name__: case for case in [*IN_THE_STORE, large]}
    bucket = new_bucket(server, {name: name.encode() for name in cases})
    server.client().put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    m = zc.mount(f"s3://{bucket}", "--writable", *options, server=server)

    def check(mode):
        wait_for(lambda: m.status()["stage"]["unsent"] == 0)
        zc.ok("refresh", m)
        assert {name: shown(m.join(name)) for name in cases} == dict.fromkeys(cases, (mode, THEN))

    for name, case in cases.items():
        case(m.join(name))
    check(0o750)
    for name in cases:
        os.chmod(m.join(name), 0o600)
    check(0o600)


@pytest.mark.full
def test_a_set_mode_and_time_survive_a_full_directory_cache(zc, source, place):
    top = os.path.join(source.stores[""].server.data, "contract", place.name)
    place.put("bin/tool", b"x")
    os.mkdir(top + "/many")
    for i in range(18_000):  # more names than --metadata-memory allows
        os.link(top + "/bin/tool", f"{top}/many/{i}")
    m = place.mount(zc, "--writable", "--metadata-memory", "1MiB", "--prefetch", "off")
    set_both(m.join("bin/tool"))
    assert len(os.listdir(m.join("many"))) == 18_000
    wait_for(lambda: m.status()["vfs"]["entries"] < 1000)
    assert m.status()["at_limit"]["dropped_directories"] > 0
    assert shown(m.join("bin/tool")) == (0o750, THEN)


def test_a_write_keeps_the_mode_and_moves_the_time(zc, place):
    m = place.mount(zc, "--writable", "--metadata-ttl", "minimal")
    for mode in "ab", "wb":
        after_close(m.join("f"))
        write(m.join("f"), b"more", mode)
        assert os.listdir(m) == ["f"]
        assert shown(m.join("f"))[0] == 0o750 and shown(m.join("f"))[1] > THEN
        assert stored(place, "f") == ("0100750", None)
    os.chmod(m.join("f"), 0o644)
    assert stored(place, "f")[0] is None


def test_new_files_keep_their_mode_without_set_id_bits(zc, place):
    """The mode from open and mkdir holds too, and a file never gets a set-ID bit."""
    m = place.mount(zc, "--writable", "--metadata-ttl", "minimal")
    os.close(os.open(m.join("created"), os.O_CREAT | os.O_WRONLY, 0o6700))
    os.link(m.join("created"), m.join("linked"))
    write(m.join("changed"), b"x")
    os.chmod(m.join("changed"), 0o6700)
    os.mkdir(m.join("directory"), 0o700)
    assert [shown(m.join(name))[0] for name in os.listdir(m)] == [0o700] * 4
    assert [stored(place, name)[0] for name in ("created", "changed", "linked")] == ["0100700"] * 3


def test_touch_moves_the_time_in_the_store(zc, place):
    place.put("f", b"x")
    before = head(place, "f")
    m = place.mount(zc, "--writable")
    wait_for(lambda: time.time() > before["LastModified"].timestamp() + 1.1)
    subprocess.run(["touch", m.join("f")], check=True)
    after = head(place, "f")
    assert after["LastModified"] > before["LastModified"] and after["ETag"] == before["ETag"]


def upload_in_parts(place, path, data, part):
    client, where = place.source.stores[""].client, {"Bucket": "contract", "Key": f"{place.name}/{path}"}
    where["UploadId"] = client.create_multipart_upload(**where, Metadata={"owner": "me"})["UploadId"]
    parts = [{"PartNumber": n, "ETag": client.upload_part(**where, PartNumber=n, Body=data[at:at + part])["ETag"]}
             for n, at in enumerate(range(0, len(data), part), 1)]
    client.complete_multipart_upload(**where, MultipartUpload={"Parts": parts})


def touch(path):
    """Unlike os.utime, the command opens the file for writing."""
    subprocess.run(["touch", "-d", "@1000000000.123456789", path], check=True)


def utime(path):
    os.utime(path, ns=(THEN, THEN))


@pytest.mark.parametrize("part, call", [(8 * MIB, touch), (None, utime),
                                        pytest.param(5 * MIB, utime, marks=pytest.mark.full),
                                        pytest.param(None, touch, marks=pytest.mark.full)])
def test_touch_copies_a_large_file_in_the_store(zc, place, part, call):
    """The copy has the same parts, and so the same ETag. A reader continues even if the ETag changes."""
    data = make_bytes(MIB + 1, 1) * 17
    if part:
        upload_in_parts(place, "f", data, part)
    else:
        place.put("f", data)
    before = head(place, "f")
    m = place.mount(zc, "--writable", "--metadata-ttl", "minimal", "--prefetch", "off")
    with open(m.join("f"), "rb", buffering=0) as f:
        assert f.read(10) == data[:10]
        os.chmod(m.join("f"), 0o750)
        call(m.join("f"))
        after = head(place, "f")
        assert stored(place, "f") == ("0100750", "1000000000.123456789")
        assert (after["ETag"] == before["ETag"]) == bool(part)
        assert after["Metadata"].get("owner") == before["Metadata"].get("owner")
        assert f.read() == data[10:]
    assert os.listdir(m) == ["f"] and shown(m.join("f")) == (0o750, THEN)
    assert m.read("f") == data and place.get("f") == data
    assert m.status()["backend"]["sent_bytes"] < MIB


@pytest.mark.full
@pytest.mark.parametrize("kind", [on("ceph"), on("minio"), on("seaweedfs")])
def test_touch_keeps_a_large_file_intact_in_other_stores(zc, work, kind):
    data, other = make_bytes(MIB + 1, 1) * 17, Source(kind, os.path.join(work, "store"), None)
    try:
        place = other.place()
        upload_in_parts(place, "f", data, 8 * MIB)
        m = place.mount(zc, "--writable")
        touch(m.join("f"))
        assert stored(place, "f")[1] == "1000000000.123456789"
        assert m.read("f") == data and place.get("f") == data
        assert m.umount().returncode == 0
    finally:
        other.stop()


@pytest.mark.parametrize("call", [touch, pytest.param(utime, marks=pytest.mark.full)])
def test_touch_has_no_size_limit(zc, call):
    data = Pattern(6 * GIB)
    with WriteStore({"f": data}) as store:
        m = zc.mount("s3://bucket", "--writable", server=store, size="64MiB")
        call(m.join("f"))
        copy = store.objects["f"][0]
        assert store.properties["f"]["x-amz-meta-mtime"] == "1000000000.123456789"
        assert len(copy) == len(data) and copy[5 * GIB - 9:5 * GIB + 9] == data[5 * GIB - 9:5 * GIB + 9]
        assert not store.sent_of("part") and shown(m.join("f"))[1] == THEN


@pytest.mark.parametrize("call", [touch, pytest.param(utime, marks=pytest.mark.full)])
@pytest.mark.parametrize("step, theirs", [("begin", b"theirs"), ("complete", b"theirs"), ("complete", None)])
def test_touch_of_a_large_file_keeps_a_concurrent_remote_change(zc, call, step, theirs):
    """Another client replaces or deletes the file during the copy."""
    def interfere(kind, _):
        if kind == step and theirs:
            store.put("f", theirs)
        elif kind == step:
            store.objects.pop("f", None)

    with WriteStore({"f": Pattern(LARGE)}) as store:
        m = zc.mount("s3://bucket", "--writable", server=store)
        store.before = interfere
        call(m.join("f"))
        assert store.sent_of(step) and m.umount().returncode == 0
        assert store.contents() == ({"f": theirs} if theirs else {}) and not store.uploads


def test_touch_never_relays_a_large_file(zc):
    with WriteStore({"f": Pattern(LARGE)}, lacks={"part copy"}) as store:
        m = zc.mount("s3://bucket", "--writable", server=store)
        utime(m.join("f"))
        assert shown(m.join("f"))[1] == THEN and store.sent == 0 and not store.uploads


def test_metadata_in_the_store_is_not_trusted(zc, place):
    place.source.stores[""].client.put_object(Bucket="contract", Key=f"{place.name}/f", Body=b"x",
                                              Metadata={"mode": "0106777", "mtime": "1"})
    m = place.mount(zc, "--writable")
    assert m.read("f") == b"x"
    assert shown(m.join("f"))[0] == 0o644 and shown(m.join("f"))[1] > THEN


@pytest.mark.parametrize("old", [b"old", b""])
@pytest.mark.parametrize("is_open", [False, True])
def test_setting_attributes_keeps_another_clients_newer_version(zc, place, old, is_open):
    """A new mode or time never brings back old bytes, and leaves no quarantined file."""
    m = place.mount(zc, "--writable", "--metadata-ttl", "indefinite")
    with open(m.join("f"), "wb", buffering=0) as f:
        f.write(old)
        os.fsync(f.fileno())
        if not is_open:
            f.close()
            wait_for(lambda: m.status()["stage"]["writing"] == 0)
        place.put("f", b"theirs")
        set_both(m.join("f"))
    assert m.umount().returncode == 0
    assert place.get("f") == b"theirs"


def test_setting_attributes_does_not_publish_a_partly_written_file(zc, place):
    place.put("f", b"old")
    m = place.mount(zc, "--writable")
    with open(m.join("f"), "wb", buffering=0) as f:
        set_both(f.fileno())
        f.write(b"half")
        set_both(m.join("f"))
        assert place.get("f") == b"old"
    assert place.get("f") == b"half"


def test_cp_needs_no_further_upload_to_preserve_attributes(zc, place, work):
    """cp -p sets the attributes before it closes the file, so they are sent with the bytes."""
    after_close(work + "/f")
    m = place.mount(zc, "--writable")
    puts = []
    for options, name in ([], "plain"), (["-p"], "preserved"):
        before = m.status()["backend"]["puts"]
        subprocess.run(["cp", *options, work + "/f", m.join(name)], check=True)
        puts.append(m.status()["backend"]["puts"] - before)
    assert puts[0] == puts[1]
    assert shown(m.join("preserved")) == (0o750, THEN)
