# SPDX-License-Identifier: Apache-2.0
"""Only the store's own response is evidence: each S3 operation and credential provider meets each foreign response."""

import errno
import os
import pathlib
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from servers import aws, s3
from servers.filterproxy import FilterProxy, Rejection
from servers.foreign import FOREIGN
from support.credentials import Setting
from support.gateway import KEY, SECRET, Gateway
from support.tiers import on
from support.zcache import wait_for


@pytest.fixture
def front(stores):
    with FilterProxy(stores.get("versitygw")) as proxy:
        yield proxy


def contents(front, bucket):
    root = pathlib.Path(front.upstream.data, bucket)
    return {str(p.relative_to(root)): p.read_bytes() for p in root.rglob("*")
            if p.is_file() and ".sgwtmp" not in p.parts}


@pytest.mark.parametrize("kind", ["gateway", pytest.param("ceph", marks=pytest.mark.full),
                                  on("minio"), on("seaweedfs")])
def test_no_response_of_a_store_is_foreign(zc, stores, new_bucket, kind):
    """The gateway's own source covers versitygw."""
    server = stores.get("versitygw" if kind == "gateway" else kind)
    source, env = f"s3://{new_bucket(server, {'page.html': b'<html></html>'})}", server.env()
    if kind == "gateway":
        url = Gateway(zc, source, "--writable", server=server).url
        source = "s3://data"
        env |= {"AWS_ENDPOINT_URL": url, "AWS_ACCESS_KEY_ID": KEY, "AWS_SECRET_ACCESS_KEY": SECRET}
    m = zc.mount(source, "--writable", "--metadata-ttl", "minimal", env=env)
    top = pathlib.Path(m)
    assert m.read("page.html") == b"<html></html>" and not (top / "missing").exists()
    (top / "dir").mkdir()
    (top / "dir/large").write_bytes(bytes(17 << 20))
    (top / "page.html").write_bytes(b"new")
    (top / "page.html").rename(top / "renamed")
    os.link(top / "renamed", top / "linked")
    (top / "dir/large").unlink()
    (top / "dir").rmdir()
    assert {mount.status()["backend"]["foreign_responses"] for mount in zc.mounts} == {0}
    assert m.umount().returncode == 0


def test_file_operations_succeed_after_each_foreign_response(zc, front, new_bucket):
    """The first request of each kind for each key gets the foreign response after which its directory is named."""
    bucket = new_bucket(front.upstream, {f"{name}/{key}": (name + key).encode() for name in FOREIGN for key in "abc"})
    m = zc.mount(f"s3://{bucket}", "--writable", "--prefetch", "off", server=front)
    met = set()

    def intercept(request):
        name, _, key = (request.key or request.query.get("prefix", "")).partition("/")
        if name not in FOREIGN or (name, request.operation, key) in met:
            return None
        met.add((name, request.operation, key))
        return FOREIGN[name]

    def work_in(name):
        top = pathlib.Path(m.join(name))
        assert sorted(os.listdir(top)) == ["a", "b", "c"], name
        assert (top / "a").read_bytes() == f"{name}a".encode()
        (top / "a").write_bytes(b"replaced")
        (top / "b").unlink()
        (top / "dir").mkdir()
        (top / "dir/new").write_bytes(b"new")
        (top / "dir").rename(top / "moved")
        (top / "c").rename(top / "renamed")
        os.link(top / "renamed", top / "linked")
        return {"a": b"replaced", "moved/new": b"new", "renamed": f"{name}c".encode(), "linked": f"{name}c".encode()}

    front.filter = intercept
    with ThreadPoolExecutor(len(FOREIGN)) as pool:
        results = dict(zip(FOREIGN, pool.map(work_in, FOREIGN), strict=True))
    assert contents(front, bucket) == {f"{name}/{key}": data for name in FOREIGN for key, data in results[name].items()}
    for name in FOREIGN:
        assert {operation for its_name, operation, _ in met if its_name == name} >= {
            "GetObject", "HeadObject", "PutObject", "DeleteObject", "CopyObject", "ListObjects",
            "CreateMultipartUpload", "UploadPartCopy", "CompleteMultipartUpload"}, name
    assert m.umount().returncode == 0


@pytest.mark.usefixtures("idle_clock")
def test_a_lasting_fault_fails_calls_and_loses_nothing(zc, front, new_bucket):
    bucket = new_bucket(front.upstream, {"dir/sample": b"sample"})
    frozen = zc.mount(f"s3://{bucket}", "--frozen", "--prefetch", "off", "--read-timeout", "1s", server=front)
    m = zc.mount(f"s3://{bucket}", "--writable", "--write-timeout", "1s", server=front)
    assert os.listdir(frozen) == ["dir"]
    front.filter = lambda request: FOREIGN["html_404"]
    with pytest.raises(OSError, match=os.strerror(errno.EIO)):
        os.listdir(frozen.join("dir"))
    assert "no route" in frozen.status()["sources"][0]["health"]["error"]

    front.filter = lambda request: FOREIGN["html_200"] if request.command == "PUT" else None
    assert os.listdir(frozen.join("dir")) == ["sample"]
    with pytest.raises(OSError, match=os.strerror(errno.EIO)):
        pathlib.Path(m.join("model")).write_bytes(b"weights")
    assert m.read("dir/sample") == b"sample"
    status = zc.run("status", m).stdout
    assert "login or maintenance page" in " ".join(status.split()) and "healthy" not in status
    assert m.status()["backend"]["foreign_responses"] > 0

    front.filter = lambda request: None
    assert m.umount().returncode == 0
    assert contents(front, bucket)["model"] == b"weights"


def test_a_lost_bucket_is_not_an_empty_directory(zc, front, new_bucket):
    bucket = new_bucket(front.upstream, {"dir/sample": b"sample"})
    m = zc.mount(f"s3://{bucket}", "--frozen", "--prefetch", "off", server=front, env={"AWS_MAX_ATTEMPTS": "1"})
    assert os.listdir(m) == ["dir"]
    front.filter = lambda request: Rejection(404, "NoSuchBucket")
    with pytest.raises(OSError, match=os.strerror(errno.EIO)):
        os.listdir(m.join("dir"))
    assert "no longer exists" in m.status()["sources"][0]["health"]["error"]
    front.filter = lambda request: None
    assert os.listdir(m.join("dir")) == ["sample"]


def test_a_rename_succeeds_after_a_proxy_starts_to_remove_request_ids(zc, front, new_bucket):
    def remove_ids(request):
        respond = request.respond
        request.respond = lambda status, headers, body: respond(
            status, [h for h in headers if h[0].lower() not in ("x-amz-request-id", "x-amz-id-2")], body)

    bucket = new_bucket(front.upstream, {"old": b"old"})
    m = zc.mount(f"s3://{bucket}", "--writable", server=front)
    assert os.listdir(m) == ["old"]
    front.filter = remove_ids
    os.rename(m.join("old"), m.join("new"))
    assert contents(front, bucket) == {"new": b"old"}
    assert m.umount().returncode == 0


@pytest.mark.parametrize("name, methods", [("html_200", "GET"), ("html_302", "GET"), ("html_404", "GET"),
                                           ("empty_200", "PUT"), ("html_413", "PUT"), ("empty_204", "DELETE")])
def test_doctor_names_the_cause(zc, work, front, new_bucket, name, methods):
    bucket = new_bucket(front.upstream, {"sample": b"sample"})
    front.filter = lambda request: FOREIGN[name] if request.command in methods else None
    result = zc.run("doctor", "--json", "--writable", "--cache-dir", f"{work}/cache", f"s3://{bucket}", env=front.env())
    assert result.returncode != 0 and FOREIGN[name].cause in result.stdout


@pytest.mark.parametrize("provider", ["imds", "container", "web_identity", "assume_role", "sso"])
def test_reads_outlast_each_foreign_response_of_a_credential_provider(zc, front, new_bucket, provider):
    """The store has ended the session. A reader waits while the provider's requests get each foreign response."""
    bucket = new_bucket(front.upstream, {f"{i}": b"%d" % i for i in range(16)})
    issuer = aws.Static(s3.ACCESS_KEY, s3.SECRET_KEY, token="first", life=3)  # a short life makes renewals frequent
    setting = Setting(zc, front, issuer)
    service = getattr(setting, provider)()
    left, answer, reported = list(FOREIGN.values()), service.answer, threading.Event()

    def intercept(*request):
        if left:
            return left.pop()
        if not reported.is_set():
            return FOREIGN["html_404"]
        issuer.token, issuer.life, service.current = "second", 3600, None
        return answer(*request)

    try:
        m = zc.mount(f"s3://{bucket}", "--prefetch", "off", "--read-timeout", "200s", env=setting.env)
        names = os.listdir(m)
        service.answer = intercept
        front.filter = lambda request: (
            None if request.headers["x-amz-security-token"] == "second" else Rejection(400, "ExpiredToken"))
        with ThreadPoolExecutor(len(names)) as pool:
            reads = pool.map(m.read, names)
            cause = "could not be renewed" if provider == "imds" else "probably a proxy"
            wait_for(lambda: cause in m.status()["sources"][0]["health"].get("error", ""))
            reported.set()
            assert list(reads) == [name.encode() for name in names]
        assert not left
    finally:
        setting.stop()
