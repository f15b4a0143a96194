# SPDX-License-Identifier: Apache-2.0
"""Behavior specific to gs:// and az:// sources. test_contract.py has the behavior of all sources."""

import bisect
import email.utils
import errno
import gzip
import json
import os
import re
import threading
import time
import urllib.parse

import pytest
from servers.clouds import ACCOUNT, Listener
from support.clouds import FILES, is_download, is_listing, walk
from support.data import MIB, make_bytes
from support.idle_clock import no_timer_of
from support.zcache import wait_for

pytestmark = [pytest.mark.sanitized, pytest.mark.worker("clouds")]
on_azure = pytest.mark.parametrize("cloud", ["azure"], indirect=True)
on_gcs = pytest.mark.parametrize("cloud", ["gcs"], indirect=True)
UNCACHED = ("--metadata-ttl", "minimal")  # each name is looked up by itself
PINNED = ("--metadata-ttl", "indefinite")


def changeable(cloud):
    """Returns an environment whose requests stay valid if the proxy changes them."""
    if cloud.kind == "gcs":
        return None
    return {"AZURE_STORAGE_SAS_TOKEN": cloud.emulator.sdk("sas", cloud.bucket.name)}


def use_tiny_pages(cloud):
    """Each listing starts with an empty page, and then has pages of one entry."""
    token, size, empty = {
        "gcs": ("pageToken", "maxResults", b'{"kind": "storage#objects", "nextPageToken": "a+b &"}'),
        "azure": ("marker", "maxresults",
                  b"<EnumerationResults><Blobs/><NextMarker>a+b &amp;</NextMarker></EnumerationResults>")}[cloud.kind]

    def rule(request):
        if is_listing(request):
            if token not in request.query:
                return 200, {}, empty
            query = {name: value for name, value in request.query.items() if value != "a+b &"}
            request.path = request.route + "?" + urllib.parse.urlencode({**query, size: 1})
        return None
    cloud.rule = rule


@pytest.mark.parametrize("pages", ["whole", "tiny"])
def test_directories_of_other_tools_appear_once(cloud, pages):
    """gcsfuse, rclone and Spark on Google write "dir/". blobfuse2, rclone and Spark on Azure set hdi_isfolder."""
    files = {"implicit/a/b": b"1", "marked-x": b"2", "marked/_SUCCESS": b"", "slash/f": b"3"}
    cloud.bucket.put(files)
    if cloud.kind == "azure":
        cloud.bucket.put({"marked": b"", "slash/": b"", "empty-slash/": b""}, {"hdi_isfolder": "true"})
        cloud.bucket.put({"empty": b""}, {"Hdi_isfolder": "true"})
    else:
        cloud.bucket.put({"marked/": b"", "slash/": b"", "empty-slash/": b"", "empty/": b""})
    if pages == "tiny":
        use_tiny_pages(cloud)
    directories = ["empty-slash/", "empty/", "implicit/", "implicit/a/", "marked/", "slash/"]
    for options in UNCACHED, PINNED:
        m = cloud.mount(*options, env=changeable(cloud))
        assert [name for name in directories if not os.path.isdir(m.join(name))] == []
        assert walk(m.path) == sorted([*FILES, *files, *directories])
        assert {name: m.read(name) for name in files} == files
        assert not os.path.exists(m.join("mark"))


@pytest.mark.parametrize("pages", ["whole", "tiny"])
def test_a_directory_hides_an_object_of_its_name(cloud, pages):
    cloud.bucket.put({"f0-between": b"", "f0/inner": b"data"})
    if pages == "tiny":
        use_tiny_pages(cloud)
    for options in UNCACHED, PINNED:
        assert cloud.mount(*options, env=changeable(cloud)).read("f0/inner") == b"data"


@on_gcs
def test_many_small_directories_need_few_listings(cloud):
    files = {f"tree/{i:02d}/f": b"x" for i in range(60)}
    cloud.bucket.put(files)
    m = cloud.mount(*PINNED)
    assert [name for name in walk(m.path) if name.endswith("/f")] == list(files)
    assert m.requests()["lists"] < 30


@on_gcs
def test_a_large_directory_is_listed_completely_in_parallel_ranges(cloud):
    """The proxy generates the listing, because filling the emulator would take a minute."""
    keys, starts = [f"{i:05d}" for i in range(30_000)], []

    def rule(request):
        if not is_listing(request):
            return None
        starts.append(request.query.get("startOffset", ""))
        first = bisect.bisect_left(keys, request.query.get("pageToken", starts[-1]))
        end = first + int(request.query["maxResults"])
        items = [{"name": key, "size": "1", "generation": "1"} for key in keys[first:end]]
        more = {"nextPageToken": keys[end]} if end < len(keys) else {}
        return 200, {}, json.dumps({"kind": "storage#objects", "items": items, **more}).encode()
    cloud.rule = rule
    assert sorted(os.listdir(cloud.mount(*PINNED))) == keys
    assert any(starts) and len(starts) < 90


@on_gcs
def test_an_empty_folder_of_a_hierarchical_bucket_appears(cloud):
    def rule(request):
        if request.route.endswith("/storageLayout"):
            body = {"kind": "storage#storageLayout", "hierarchicalNamespace": {"enabled": True}}
        elif request.route.endswith("/folders/empty%2F"):
            body = {"kind": "storage#folder", "name": "empty/"}
        elif "/folders/" in request.route:
            return cloud.error(404, "The folder does not exist.")
        elif request.query.get("includeFoldersAsPrefixes") and "prefix" not in request.query:
            body = {**json.loads(cloud.forward(request)[2]), "prefixes": ["empty/"]}
        else:
            return None
        return 200, {}, json.dumps(body).encode()
    cloud.rule = rule
    m = cloud.mount(*UNCACHED)
    assert os.path.isdir(m.join("empty"))
    with pytest.raises(FileNotFoundError):
        os.stat(m.join("missing"))
    assert walk(m.path) == ["empty/", *FILES]


@on_azure
def test_a_name_that_azure_would_normalize_is_no_alias(cloud):
    def normalize(request):
        request.path = re.sub(r"\.+\?", "?", request.path, count=1)
    cloud.rule = normalize
    cloud.bucket.put({"a\\b": b"data"})
    assert cloud.bucket.keys("a") == ["a/b"]
    m = cloud.mount(*UNCACHED, env=changeable(cloud))
    for name in "f0.", "a\\b":
        with pytest.raises(FileNotFoundError):
            os.stat(m.join(name))


def test_a_gzip_encoded_object_is_read_as_stored(cloud):
    files = {"small": gzip.compress(b"text" * 1000), "large": gzip.compress(make_bytes(9 * MIB, "gzip"), 0)}
    cloud.bucket.put(files, encoding="gzip")
    m = cloud.mount()
    with open(m.join("large"), "rb") as f:
        assert os.pread(f.fileno(), 100, 8 * MIB) == files["large"][8 * MIB:][:100]
    for name, data in files.items():
        assert os.path.getsize(m.join(name)) == len(data) and m.read(name) == data


@on_azure
def test_an_archived_blob_has_mode_0_and_is_denied(cloud):
    cloud.emulator.sdk("archive", cloud.bucket.name, "f0")
    for options in UNCACHED, PINNED:
        m = cloud.mount(*options)
        assert os.stat(m.join("f0")).st_mode & 0o777 == 0
        with pytest.raises(PermissionError):
            m.read("f0")


@on_azure
def test_all_spellings_of_a_container_share_cached_data(cloud):
    cloud.bucket.put({"a b/f": b"data"})
    name, host = cloud.bucket.name, ACCOUNT + ".{}.core.windows.net"
    urls = [f"az://{name}/a b", f"abfss://{name}@{host.format('dfs')}/a b/",
            f"wasbs://{name}@{host.format('blob')}/a b", f"https://{host.format('blob')}/{name}/a%20b"]
    downloads = []
    cloud.rule = lambda request: downloads.append(is_download(request))
    m = cloud.mount(source=[f"/{i}={url}" for i, url in enumerate(urls)], env=cloud.env)
    assert [m.read(f"{i}/f") for i in range(len(urls))] == [b"data"] * len(urls)
    assert sum(downloads) == 1


def test_a_missing_bucket_and_a_single_object_are_refused(cloud):
    cloud.refuses("missing does not exist", source=cloud.emulator.scheme + "://missing")
    cloud.refuses("mount its parent directory", source=cloud.bucket.url + "/f0")


@pytest.mark.parametrize("change", ["replaced", "deleted"])
def test_an_open_file_that_changes_is_stale(cloud, change):
    cloud.bucket.put({"large": bytes(5 * MIB)})
    m = cloud.mount(*PINNED)
    os.stat(m.join("large"))
    cloud.rule = lambda _: cloud.error(500, "InternalError")  # until the change, in case opening reads ahead
    with open(m.join("large"), "rb") as f:
        if change == "replaced":
            cloud.bucket.put({"large": b"x" * 5 * MIB})
        else:
            cloud.bucket.delete("large")
        cloud.rule = lambda _: None
        with pytest.raises(OSError) as failure:
            f.read()
    assert failure.value.errno == errno.ESTALE


def test_unmounting_cancels_downloads_that_the_store_holds(cloud):
    released = threading.Event()

    def hold(request):
        if is_download(request):
            released.wait()
    m, cloud.rule = cloud.mount(), hold
    try:
        cloud.zc.ok("pin", "--no-wait", m)
        wait_for(lambda: m.requests()["gets"])
        with no_timer_of(10):
            assert m.umount().returncode == 0
    finally:
        released.set()


def test_faulty_responses_are_retried_and_never_delivered(cloud):
    def damaged(request, body, **changes):
        status, headers, _ = cloud.forward(request)
        return status, {**headers, **{name.replace("_", "-"): value for name, value in changes.items()}}, body

    gone = "The specified bucket does not exist." if cloud.kind == "gcs" else "ContainerNotFound"
    faults = [lambda _: cloud.error(503, "ServerBusy"), lambda _: cloud.error(429, "Slow"),
              lambda _: cloud.error(404, gone), lambda r: damaged(r, b"wrong", content_range="bytes 1-5/6"),
              lambda r: damaged(r, b"wrong!", content_range="bytes 0-5/60"), lambda r: damaged(r, b"dat")]
    if cloud.kind == "gcs":
        faults += [lambda r: damaged(r, b"wrong!"),
                   lambda r: damaged(r, b"wrong!", x_goog_hash="", x_goog_stored_content_encoding="gzip")]
    cloud.bucket.put({str(i): b"data %d" % i for i in range(len(faults))})
    m, pending = cloud.mount(*PINNED), []
    cloud.rule = lambda request: pending.pop()(request) if pending and is_download(request) else None
    for i, fault in enumerate(faults):
        pending.append(fault)
        assert m.read(str(i)) == b"data %d" % i and not pending


@on_azure
def test_requests_follow_the_stores_clock_after_a_rejection(cloud):
    def rule(request):
        now = time.time() + 7200
        if abs(email.utils.parsedate_to_datetime(request.headers["x-ms-date"]).timestamp() - now) < 900:
            return None
        return cloud.error(403, "AuthenticationFailed", date=email.utils.formatdate(now, usegmt=True))
    cloud.rule = rule
    assert cloud.mount().read("f0") == FILES["f0"]


@on_azure
@pytest.mark.parametrize("login", ["key", "sas"])
def test_a_redirect_keeps_the_version_and_drops_the_credentials(cloud, login):
    responses, seen = [], []

    def serve(request):
        seen.append((request.path, request.headers["Authorization"], "If-Match" in request.headers))
        return responses.pop()

    def redirect(request):
        if not is_download(request):
            return None
        responses.append(cloud.forward(request))
        return cloud.error(307, "Moved", location=edge.url + "/copy")

    cloud.rule, env = redirect, changeable(cloud) if login == "sas" else None
    with Listener(serve) as edge:
        with pytest.raises(PermissionError):
            cloud.mount("--redirect-endpoints", "none", env=env).read("f0")
        assert cloud.mount(env=env).read("f0") == FILES["f0"]
    assert seen == [("/copy", None, True)]
