# SPDX-License-Identifier: Apache-2.0
"""Error codes and response headers of the S3 gateway that SDKs depend on and no other test covers."""

import base64
import hashlib
import hmac
import http.client
import os
import re
import time
import urllib.error
import urllib.parse
import urllib.request

import boto3
import pytest
from botocore.auth import S3SigV4Auth, S3SigV4QueryAuth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from botocore.exceptions import ClientError
from support.gateway import KEY, SECRET, Gateway

MIB = 1 << 20
ENCRYPTED = {"ServerSideEncryption": "AES256"}


@pytest.fixture
def writable(zc, stores, new_bucket):
    """Returns (gateway, its client, the store's client, the store's bucket)."""
    server = stores.get("versitygw")
    name = new_bucket(server, {"old": b"old", "dir/f": b"in a folder"})
    g = Gateway(zc, f"s3://{name}", "--writable", server=server)
    return g, g.client(), server.client(), name


def test_errors(writable):
    """A request that cannot be executed as intended fails with the right code and changes nothing."""
    g, s3, store, name = writable
    upload = s3.create_multipart_upload(Bucket="data", Key="new")["UploadId"]
    part = {"Key": "new", "UploadId": upload, "PartNumber": 1}
    etag = s3.upload_part(Bucket="data", **part, Body=b"small")["ETag"]
    s3.upload_part(Bucket="data", **{**part, "PartNumber": 2}, Body=b"small")

    def parts(*numbers, key=upload):
        return {"Key": "new", "UploadId": key, "MultipartUpload": {
            "Parts": [{"PartNumber": n, "ETag": etag} for n in numbers]}}

    refused = [
        # parts
        (s3.complete_multipart_upload, parts(1, key="of another store"), "NoSuchUpload"),
        (s3.complete_multipart_upload, parts(9), "InvalidPart"),
        (s3.complete_multipart_upload, parts(1, 1), "InvalidPartOrder"),
        (s3.complete_multipart_upload, parts(1, 2), "EntityTooSmall"),
        (s3.upload_part_copy, {**part, "CopySource": "data/old", "CopySourceRange": "bytes=0-9"}, "InvalidRange"),
        # copies
        (s3.copy_object, {"Key": "old", "CopySource": "data/old"}, "InvalidRequest"),
        (s3.copy_object, {"Key": "new", "CopySource": "data/old", **ENCRYPTED}, "NotImplemented"),
        # bodies
        (s3.put_object, {"Key": "new", "Body": b"x", "ChecksumCRC32": "odd"}, "InvalidRequest"),
        (s3.put_object, {"Key": "new", "Body": b"x", "ContentMD5": "odd"}, "InvalidDigest"),
        (s3.put_object, {"Key": "dir/", "Body": b"x"}, "InvalidRequest"),
        # a directory marker cannot have content
        (s3.copy_object, {"Key": "new/", "CopySource": "data/old"}, "InvalidRequest"),
        (s3.copy_object, {"Key": "new/", "CopySource": "data/old/"}, "NoSuchKey"),
        (s3.create_multipart_upload, {"Key": "new/"}, "InvalidRequest"),
        (s3.upload_part, {**part, "Key": "new/", "Body": b"x"}, "NoSuchUpload"),
        (s3.list_parts, {"Key": "new/", "UploadId": upload}, "NoSuchUpload"),
        (s3.abort_multipart_upload, {"Key": "new/", "UploadId": upload}, "NoSuchUpload"),
        # buckets are the mount's sources, which clients cannot change
        (s3.delete_bucket, {}, "NotImplemented"),
        (s3.create_bucket, {"Bucket": "new"}, "NotImplemented"),
    ]
    for call, params, code in refused:
        with pytest.raises(ClientError) as e:
            call(**{"Bucket": "data", **params})
        answer = e.value.response
        assert answer["Error"]["Code"] == code, (params, answer)
    # Conditional deletes, which few stores support.
    several = "<Delete><Object><Key>old</Key><ETag>another</ETag></Object></Delete>"
    for path, method, header, body in (("old", "DELETE", "x-amz-if-match-size: 9", ""),
                                       ("old", "DELETE", "x-amz-if-match-last-modified-time: 0", ""),
                                       ("?delete=", "POST", "x-amz-meta-x: y", several)):
        digest = hashlib.sha256(body.encode()).hexdigest()
        _, answer = g.curl(f"/data/{path}", "-X", method, "-H", f"x-amz-content-sha256: {digest}", "-H", header,
                           *(["-d", body] if body else []))
        assert b"<Code>NotImplemented</Code>" in answer
    assert [o["Key"] for o in store.list_objects_v2(Bucket=name)["Contents"]] == ["dir/f", "old"]
    assert g.mount.read("old") == b"old"


def test_the_marker_of_a_folder_is_copied(writable):
    """Clients that rename a directory key by key also copy its marker."""
    g, s3, store, name = writable
    s3.put_object(Bucket="data", Key="from/", Body=b"")
    s3.copy_object(Bucket="data", Key="to/", CopySource="data/from/")
    assert [o["Key"] for o in store.list_objects_v2(Bucket=name)["Contents"]] == ["dir/f", "from/", "old", "to/"]
    assert os.listdir(g.mount.join("to")) == []


def test_parts_with_gaps(writable):
    """Part numbers may have gaps, as when each of several writers uses its own range."""
    g, s3, _, _ = writable
    upload = s3.create_multipart_upload(Bucket="data", Key="new")["UploadId"]
    bodies = {3: os.urandom(5 * MIB), 4: os.urandom(5 * MIB), 9: b"end"}
    parts = [{"PartNumber": n, "ETag": s3.upload_part(
        Bucket="data", Key="new", UploadId=upload, PartNumber=n, Body=body)["ETag"]} for n, body in bodies.items()]
    s3.complete_multipart_upload(Bucket="data", Key="new", UploadId=upload, MultipartUpload={"Parts": parts})
    assert g.mount.read("new") == b"".join(bodies.values())


def test_errors_of_requests_that_no_sdk_signs(writable):
    g, s3, _, _ = writable
    form = urllib.request.Request(g.url + "/data", b"x", {"Content-Type": "multipart/form-data; boundary=x"})
    url = s3.generate_presigned_url("get_object", {"Bucket": "data", "Key": "old"}, 60)
    for ask, code in ((form, b"NotImplemented"), (url.replace("Expires=60", "Expires=0"), b"AuthorizationQueryParam"),
                      (url.replace("Expires=60", "Expires=-60"), b"AccessDenied")):
        with pytest.raises(urllib.error.HTTPError) as e:
            urllib.request.urlopen(ask, timeout=30)
        answer = e.value.read()
        assert b"<Code>" + code in answer
        assert f"<RequestId>{e.value.headers['x-amz-request-id']}</RequestId>".encode() in answer


def test_urls_that_boto3_signs_by_itself(zc, work):
    """For us-east-1, boto3 presigns URLs with Signature Version 2 by default."""
    os.makedirs(work + "/data/a b+c%d")
    with open(work + "/data/a b+c%d/ü", "wb") as f:
        f.write(b"odd")
    g = Gateway(zc, f"file://{work}/data", "--writable")
    s3 = boto3.client("s3", endpoint_url=g.url, region_name="us-east-1", aws_access_key_id=KEY,
                      aws_secret_access_key=SECRET)

    def sign(call, key, seconds=60, **params):
        url = s3.generate_presigned_url(call, {"Bucket": "data", "Key": key, **params}, seconds)
        assert "AWSAccessKeyId=" in url
        return url

    def ask(url, **kw):
        try:
            with urllib.request.urlopen(urllib.request.Request(url, **kw), timeout=30) as answer:
                return answer.status, answer.read(), answer.headers["Content-Type"]
        except urllib.error.HTTPError as e:
            return e.code, None, None

    good = sign("get_object", "a b+c%d/ü", ResponseContentType="text/x-odd")
    assert ask(good) == (200, b"odd", "text/x-odd")
    assert ask(sign("put_object", "new"), data=b"new", method="PUT",
               headers={"Content-Type": "", "Authorization": ""})[0] == 200
    assert g.mount.read("new") == b"new"
    for url, status in ((good.replace("x-odd", "x-even"), 403), (good + "&attributes=", 400),
                        (good.replace("/a%20b", "/b"), 403), (sign("get_object", "new", -60), 403)):
        assert ask(url)[0] == status, url
    assert ask(sign("get_object", "new"), data=b"changed", method="PUT")[0] == 403 and g.mount.read("new") == b"new"


def put_by_url(g, version, headers, change=("", "")):
    """PUTs to a presigned URL that carries headers as parameters, as the JavaScript SDKs do. Returns the status.

    version: the signature version. "both" is version 4 with signed headers that the client sends only in the URL."""
    url = f"{g.url}/data/new"
    if version == 2:
        expires = int(time.time()) + 60
        amz = "".join(f"{name}:{value}\n" for name, value in sorted(headers.items()) if name.startswith("x-amz-"))
        text = f"PUT\n\n{headers['Content-Type']}\n{expires}\n{amz}/data/new"
        signature = base64.b64encode(hmac.digest(SECRET.encode(), text.encode(), "sha1")).decode()
        params = {"AWSAccessKeyId": KEY, "Expires": expires, "Signature": signature, **headers}
        url += "?" + urllib.parse.urlencode(params)
    else:
        both = {name: value for name, value in headers.items() if version == "both" and name.startswith("x-amz-")}
        request = AWSRequest("PUT", url, both, params=headers)
        S3SigV4QueryAuth(Credentials(KEY, SECRET), "s3", "eu-west-7", expires=60).add_auth(request)
        url = request.url
    ask = urllib.request.Request(url.replace(*change), b"new", {"Content-Type": headers["Content-Type"]}, method="PUT")
    try:
        with urllib.request.urlopen(ask, timeout=30) as answer:
            return answer.status
    except urllib.error.HTTPError as e:
        return e.code


@pytest.mark.parametrize("version", [2, 4, "both"])
def test_headers_in_urls(writable, version):
    g, s3, _, _ = writable
    headers = {"Content-Type": "text/x-odd", "x-amz-meta-b": "c d", "x-amz-meta-a": "b"}
    assert put_by_url(g, version, headers, ("meta-a=b", "meta-a=c")) == 403
    assert put_by_url(g, version, headers) == 200
    head = s3.head_object(Bucket="data", Key="new")
    assert (head["ContentType"], head["Metadata"]) == ("text/x-odd", {"a": "b", "b": "c d"})
    assert put_by_url(g, version, {**headers, "x-amz-server-side-encryption": "AES256"}) == 501


def test_requests_as_the_standards_have_them(writable):
    g = writable[0]
    requests = [
        ("/data/old", ["--request-target", g.url + "/data/old"], 200, b"\r\n\r\nold"),
        ("/data/old", ["-r", "9-"], 416, b"\r\nContent-Range: bytes */3\r\n"),
        ("/data/old", ["-H", "If-None-Match: *"], 304, b"\r\nContent-Length: 3\r\n"),
        ("/data/new?uploads=", ["-X", "POST"], 200, b"<UploadId>"),  # no length, no body
        ("/data/copy", ["-X", "PUT", "-H", "x-amz-copy-source: data/old"], 200, b"<ETag>"),
        ("/data/new", ["-X", "PUT"], 411, b"<Code>MissingContentLength</Code>"),  # as on AWS
        ("/data/a//b", ["-X", "PUT", "-H", "Content-Length: 0"], 400, b"The key is not a valid path in the mount"),
        ("/data?continuation-token=&list-type=2", [], 200, b"<Key>old</Key>"),
        ("/data/old?retention=", [], 400, b"<Code>InvalidRequest</Code>"),
        ("/data/old", ["-H", "x-amz-server-side-encryption: AES256"], 400, b"<Code>InvalidArgument</Code>"),
        ("/data/" + "a" * 1025, [], 400, b"<Code>KeyTooLongError</Code>"),
    ]
    for path, options, status, has in requests:
        got, answer = g.curl(path, *options)
        assert got == status and has in answer, (path, answer)


@pytest.mark.threads
def test_long_answers_begin_with_blanks(zc, proxy, new_bucket):
    """As on AWS, a slow response sends spaces to keep the connection alive, and reports errors in the document."""
    p, server = proxy
    bucket = new_bucket(server, {"old": b"old"})
    g = Gateway(zc, f"s3://{bucket}", "--writable", env={**server.env(), "AWS_ENDPOINT_URL": p.url})
    p.delay(1100)
    for source, has in ("old", b"</CopyObjectResult>"), ("none", b"<Code>NoSuchKey</Code>"):
        status, answer = g.curl("/data/new", "-X", "PUT", "-H", f"x-amz-copy-source: data/{source}")
        assert status == 200 and b"?>\n " in answer and has in answer, answer
    p.clear()
    assert g.mount.read("new") == b"old"


def test_pages_of_buckets(zc, work):
    names = ["a", "b.c", "d"]
    for name in names:
        os.makedirs(f"{work}/{name}")
    g = Gateway(zc, [f"/{name.replace('.', '/')}=file://{work}/{name}" for name in reversed(names)])

    def listed(query):
        status, answer = g.curl("/" + query)
        assert status == 200
        return re.findall(r"<(?:Name|ContinuationToken)>([^<]*)", answer.decode())

    assert listed("") == names
    assert listed("?max-buckets=2") == ["a", "b.c", "b.c"]
    assert listed("?continuation-token=b.c&max-buckets=2") == ["d"]
    assert listed("?prefix=b") == ["b.c"]


def ask_attributes(g, key, *names):
    """Sends GetObjectAttributes as the Java SDK does, with one header for each attribute."""
    path = f"/data/{key}?attributes="
    request = AWSRequest("GET", g.url + path)
    for name in names:
        request.headers["x-amz-object-attributes"] = name
    S3SigV4Auth(Credentials(KEY, SECRET), "s3", "eu-west-7").add_auth(request)
    c = http.client.HTTPConnection("127.0.0.1", g.port, timeout=30)
    c.putrequest("GET", path)
    for header in request.headers.items():
        c.putheader(*header)
    c.endheaders()
    answer = c.getresponse().read().decode()
    c.close()
    return re.findall(r"<(ETag|ObjectSize|Code)>", answer)


def test_answers(writable):
    g, s3, _, _ = writable
    body = os.urandom(100_000)
    digest = base64.b64encode(hashlib.sha256(body).digest()).decode()
    put = s3.put_object(Bucket="data", Key="f", Body=body, ChecksumSHA256=digest, ContentEncoding="aws-chunked, a, b",
                        Metadata={"note": "two  words "})  # the signature collapses the spaces
    assert put["ChecksumSHA256"] == digest
    head = s3.head_object(Bucket="data", Key="f")
    assert (head["ContentEncoding"], head["Metadata"]) == ("a, b", {"note": "two  words"})
    assert ask_attributes(g, "f", "ETag", "ObjectSize") == ["ETag", "ObjectSize"]
    told = s3.get_object_attributes(Bucket="data", Key="f", ObjectAttributes=["ETag", "ObjectSize"])
    assert (told["ObjectSize"], f'"{told["ETag"]}"') == (len(body), put["ETag"]) and "StorageClass" not in told
    upload = s3.create_multipart_upload(Bucket="data", Key="parts")["UploadId"]
    part = s3.upload_part(Bucket="data", Key="parts", UploadId=upload, PartNumber=1, Body=body, ChecksumSHA256=digest)
    assert part["ChecksumSHA256"] == digest
    # The checksum in the completion describes the object, not the request body.
    s3.complete_multipart_upload(Bucket="data", Key="parts", UploadId=upload, ChecksumSHA256=digest,
                                 MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": part["ETag"]}]})
    assert s3.get_object(Bucket="data", Key="parts")["Body"].read() == body
