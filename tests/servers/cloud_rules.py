# SPDX-License-Identifier: Apache-2.0
"""The rules for writing that Google Cloud Storage and Azure have, and their emulators lack.

    front.service = rules_for(front)

The classes for hierarchical namespaces are mocks, which follow the vendors' references and recorded responses.
Where no source decides between two behaviors, an attribute selects one.
"""

import base64
import collections
import contextlib
import gzip
import http.client
import json
import os
import re
import subprocess
import sys
import threading
import time
from typing import Any
from urllib.parse import quote, unquote
from xml.sax.saxutils import escape

from . import s3
from .clouds import Azurite, Emulator, FakeGcs, Front, Request, Sdk

Response = tuple[int, dict[str, Any], bytes]


def google_error(status: int, message: str, reason: str = "") -> Response:
    error = {"code": status, "message": message, "errors": [{"reason": reason, "message": message}]}
    return status, {"x-guploader-uploadid": "1"}, json.dumps({"error": error}).encode()


def azure_error(status: int, code: str) -> Response:
    body = f'\ufeff<?xml version="1.0" encoding="utf-8"?><Error><Code>{code}</Code></Error>'
    return status, {"x-ms-request-id": "1", "x-ms-error-code": code}, body.encode()


def written_key(request: Request) -> str | None:
    """Returns the key that a request to either service creates, replaces or deletes. A part changes none."""
    if request.command in ("GET", "HEAD") or request.query.get("comp") == "block" or "/folders/" in request.route:
        return None
    if "/storage/v1/b/" not in request.route:
        return unquote(request.route.split("/", 3)[3])
    if request.query.get("uploadType") == "multipart":
        return str(json.loads(request.body.split(b"\r\n", 4)[3])["name"])
    key = request.query.get("name") or unquote(request.route.removesuffix("/compose").rpartition("/o/")[2])
    return None if key.endswith(".zcache-part") else key


def parents(key: str) -> list[str]:
    return [key[:slash.end()] for slash in re.finditer("/", key)]


class Rules:
    retains = False  # a retention policy forbids replacing and deleting objects

    def __init__(self, front: Front) -> None:
        self.front, self.lock = front, threading.RLock()

    def forward(self, request: Request) -> Response:
        status, headers, body = self.front.forward(request)
        return status, headers, body


class GoogleRules(Rules):
    """Enforces all preconditions, the scope of tokens, the limits of compose, and the rate of writes to one name. It
    implements deleteSourceObjects, and decompresses an object whose type and encoding are both gzip."""

    BURST = 3
    interval = 1.0  # seconds between the writes to one name
    counts_refused_writes = False  # a write with a false precondition uses up the name's rate
    throttling_status = 429  # or 403
    refuses_to_compose_retained = False  # with deleteSourceObjects; otherwise the sources just remain

    def __init__(self, front: Front) -> None:
        super().__init__(front)
        self.busy_until: dict[tuple[str, str], float] = collections.defaultdict(float)
        self.throttled = 0

    def send(self, method: str, path: str) -> dict[str, Any]:
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.front.emulator.port, timeout=120)) as c:
            c.request(method, "/storage/v1/b/" + path)
            response = c.getresponse()
            return dict(json.loads(response.read() or "null") or {}) if response.status == 200 else {}

    def check(self, bucket: str, key: str, generation: str | None, *, must_exist: bool) -> Response | None:
        actual = self.send("GET", f"{bucket}/o/{quote(key, safe='')}").get("generation", "0")
        if must_exist and actual == "0":
            return google_error(404, f"No such object: {bucket}/{key}", "notFound")
        if generation not in (None, actual):
            return google_error(412, "A precondition did not hold.", "conditionNotMet")
        return None

    def __call__(self, request: Request) -> Response:
        status, headers, body = self.respond(request)
        return status, {"x-guploader-uploadid": "1", **headers}, body

    def respond(self, request: Request) -> Response:
        bucket, *words = map(unquote, request.route.partition("/storage/v1/b/")[2].split("/"))
        claims = request.headers.get("Authorization", "").split(".")[1:2]
        if request.command != "GET" and claims and b"read_only" in base64.urlsafe_b64decode(claims[0] + "=="):
            return google_error(403, "Provided scope(s) are not authorized", "forbidden")
        if request.query.get("uploadType") == "media":
            return self.forward(request)
        with self.lock:
            if request.command != "GET":
                return self.write(request, bucket, words)
            if "ifGenerationMatch" not in request.query:
                return self.forward(request)
            refusal = self.check(bucket, words[1], request.query["ifGenerationMatch"], must_exist=True)
        return refusal or self.download(request, bucket, words[1])

    def download(self, request: Request, bucket: str, key: str) -> Response:
        status, headers, body = self.forward(request)
        if (headers.get("content-type"), headers.get("content-encoding")) != ("application/gzip", "gzip"):
            return status, headers, body
        del headers["content-encoding"]
        headers.pop("content-range", None)
        return 200, headers, gzip.decompress(self.front.emulator.sdk("get", bucket, key))

    @staticmethod
    def retained(bucket: str, key: str) -> Response:
        return google_error(403, f"Object '{bucket}/{key}' is subject to bucket's retention policy and cannot be "
                            "deleted or overwritten until 2099-01-01", "retentionPolicyNotMet")

    def count_write(self, bucket: str, key: str) -> None:
        self.busy_until[bucket, key] = max(self.busy_until[bucket, key], time.monotonic()) + self.interval

    def write(self, request: Request, bucket: str, words: list[str]) -> Response:
        composes = words[2:] == ["compose"]
        key, sources = written_key(request) or words[1], []
        if composes:
            sources = [source["name"] for source in json.loads(request.body)["sourceObjects"]]
        elif words[2:]:
            sources = [words[1]]
        if len(sources) > 32 or "generation" in request.query:
            return google_error(400, "Too many sources, or the deletion of a version.", "invalid")
        if self.busy_until[bucket, key] > time.monotonic() + (self.BURST - 1) * self.interval:
            self.throttled += 1
            return google_error(self.throttling_status, f"The object {bucket}/{key} exceeded the rate limit for object "
                                "mutation operations (create, update, and delete).", "rateLimitExceeded")
        conditions = [(source, request.query.get("ifSourceGenerationMatch"), True) for source in sources]
        conditions.append((key, request.query.get("ifGenerationMatch"), request.command == "DELETE"))
        for name, generation, must_exist in conditions:
            if refusal := self.check(bucket, name, generation, must_exist=must_exist):
                if self.counts_refused_writes:
                    self.count_write(bucket, key)
                return refusal
        deletes_sources = composes and json.loads(request.body).get("deleteSourceObjects")
        if self.retains and not self.check(bucket, key, None, must_exist=True):
            return self.retained(bucket, key)
        if self.retains and deletes_sources and self.refuses_to_compose_retained:
            return self.retained(bucket, sources[0])
        if composes:  # the emulator would keep the old object's time
            self.send("DELETE", f"{bucket}/o/{quote(key, safe='')}")
        response = self.forward(request)
        if response[0] < 300:
            self.count_write(bucket, key)
            for source in sources if deletes_sources and not self.retains else []:
                self.send("DELETE", f"{bucket}/o/{quote(source, safe='')}")
        return response


class GoogleFolders(GoogleRules):
    """A bucket with a hierarchical namespace. A folder arises with its first object, and outlives its last."""

    denies_folder_listings = False  # as a grant on a managed folder may

    def __init__(self, front: Front) -> None:
        super().__init__(front)
        self.folders: set[str] = set()

    def add_parents(self, _bucket: str, keys: list[str]) -> None:
        """Creates the folders of objects that have reached the emulator directly."""
        with self.lock:
            self.folders.update(parent for key in keys for parent in parents(key))

    @staticmethod
    def document(kind: str, **members: object) -> Response:
        return 200, {}, json.dumps({"kind": "storage#" + kind, **members}).encode()

    def respond(self, request: Request) -> Response:
        bucket, resource, *name = map(unquote, request.route.partition("/storage/v1/b/")[2].split("/"))
        prefix = request.query.get("prefix", "")
        if resource == "storageLayout":
            return self.document(resource, hierarchicalNamespace={"enabled": True}, locationType="region")
        if request.query.get("alt") == "media":
            return super().respond(request)
        with self.lock:
            if resource == "folders":
                return self.folder(request, bucket, *name) if name else self.list_folders(request, prefix)
            status, headers, body = super().respond(request)
            if status < 300 and request.command == "POST":
                self.folders.update(parents(written_key(request) or request.query.get("name", "")))
            if "includeFoldersAsPrefixes" in request.query:
                assert request.query["delimiter"] == "/"
                page = json.loads(body)
                children = {f for f in self.folders if f.startswith(prefix) and f[len(prefix):].count("/") == 1}
                body = json.dumps({**page, "prefixes": sorted({*page.get("prefixes", []), *children})}).encode()
        return status, headers, body

    def list_folders(self, request: Request, prefix: str) -> Response:
        """Pages have two folders."""
        if self.denies_folder_listings:
            return google_error(403, "The caller does not have storage.folders.list access.", "forbidden")
        rest = sorted(f for f in self.folders if f.startswith(prefix) and f > request.query.get("pageToken", ""))
        items = {"items": [{"kind": "storage#folder", "name": name} for name in rest[:2]]} if rest else {}
        return self.document("folders", **items, **({"nextPageToken": rest[1]} if rest[2:] else {}))

    def folder(self, request: Request, bucket: str, name: str) -> Response:
        if name not in self.folders:
            return google_error(404, "The folder does not exist.", "notFound")
        if request.command == "GET":
            return self.document("folder", name=name)
        if self.send("GET", f"{bucket}/o?prefix={quote(name)}").get("items") or \
                any(other.startswith(name) for other in self.folders - {name}):
            return google_error(409, "The folder you tried to delete is not empty.", "conflict")
        self.folders.remove(name)
        return 204, {}, b""


class AzureRules(Rules):
    """Any write of a blob discards its uncommitted blocks. Empty blocks and Copy Blob are refused."""

    def __init__(self, front: Front) -> None:
        super().__init__(front)
        self.blocks: dict[str, set[str]] = collections.defaultdict(set)

    def __call__(self, request: Request) -> Response:
        part, copies = request.query.get("comp"), "x-ms-copy-source" in request.headers
        if request.command in ("GET", "HEAD"):
            return self.forward(request)
        if (part == "block" and not request.body and not copies) or (copies and not part):
            return azure_error(400, "InvalidHeaderValue")
        if part == "block":
            response = self.forward(request)
            with self.lock:
                self.blocks[request.route].add(request.query["blockid"])
            return response
        with self.lock:
            return self.write(request)

    def has_blob(self, container: str, key: str) -> bool:
        return key in self.front.emulator.sdk("keys", container, key)

    def write(self, request: Request) -> Response:
        _, _, container, key = unquote(request.route).split("/", 3)
        if self.retains and not request.headers["If-None-Match"] and self.has_blob(container, key):
            return azure_error(409, "BlobImmutableDueToPolicy")
        if request.query.get("comp") == "blocklist":
            if not set(re.findall("<Uncommitted>(.*?)<", request.body.decode())) <= self.blocks[request.route]:
                return azure_error(400, "InvalidBlockList")
        elif request.headers["If-None-Match"] and self.blocks[request.route]:
            self.front.emulator.sdk("drop_blocks", container, key)  # the emulator takes them for a blob
        response = self.forward(request)
        if response[0] < 300:
            self.blocks.pop(request.route, None)
        return response


class AzureFolders(AzureRules):
    """An account with a hierarchical namespace. A directory arises with its first blob, cannot be overwritten, and can
    be deleted only while it is empty. No URL may end in a slash."""

    overwrite_error = "OperationNotAllowedInCurrentState"  # for a write onto a directory
    file_listing_error: tuple[int, str] | None = None  # for a listing of "FILE/"; None: it returns the file
    blocks_occupy_directories = True  # uncommitted blocks keep their directory from being deleted

    def __init__(self, front: Front) -> None:
        super().__init__(front)
        self.folders: set[str] = set()

    def add_parents(self, container: str, keys: list[str]) -> None:
        """Creates the missing directories above these keys."""
        with self.lock:
            missing = {parent for key in keys for parent in parents(key)} - self.folders
            self.front.emulator.sdk("put", container, {name[:-1]: b"" for name in missing}, {"hdi_isfolder": "true"},
                                    None)
            self.folders |= missing

    def __call__(self, request: Request) -> Response:
        if request.route.endswith("/"):
            return azure_error(400, "InvalidUri")
        if request.query.get("comp") == "list":
            return self.list_blobs(request)
        status, headers, body = super().__call__(request)
        if "x-ms-blob-type" in headers:
            headers["x-ms-resource-type"] = "directory" if "x-ms-meta-hdi_isfolder" in headers else "file"
        return status, headers, body

    def list_blobs(self, request: Request) -> Response:
        status, headers, body = self.forward(request)
        container, prefix = request.route.split("/")[2], request.query.get("prefix", "")
        if status == 200 and prefix and prefix not in self.folders and self.has_blob(container, prefix[:-1]):
            if self.file_listing_error:
                return azure_error(*self.file_listing_error)
            return status, headers, self.file_listing(container, prefix[:-1])
        return status, headers, re.sub(b"<Blob>(.*?)</Blob>", lambda blob: self.list_entry(request, blob), body)

    def file_listing(self, container: str, key: str) -> bytes:
        size, etag = self.front.emulator.sdk("size_and_etag", container, key)
        return (f"<EnumerationResults><Blobs><Blob><Name>{escape(key)}</Name><Properties><Etag>{etag}</Etag>"
                f"<ResourceType>file</ResourceType><Content-Length>{size}</Content-Length></Properties></Blob></Blobs>"
                "<NextMarker/></EnumerationResults>").encode()

    @staticmethod
    def list_entry(request: Request, blob: re.Match[bytes]) -> bytes:
        if b"hdi_isfolder" not in blob[1]:
            return blob[0]
        entry = blob[1].replace(b"<Properties>", b"<Properties><ResourceType>directory</ResourceType>")
        if "delimiter" in request.query:
            return b"<BlobPrefix>%s</BlobPrefix>" % entry.replace(b"</Name>", b"/</Name>")
        return b"<Blob>%s</Blob>" % entry

    def write(self, request: Request) -> Response:
        _, _, container, key = unquote(request.route).split("/", 3)
        if key + "/" in self.folders and request.command == "PUT":
            return azure_error(409, self.overwrite_error)
        occupied = self.blocks_occupy_directories and any(
            ids and route.startswith(request.route + "/") for route, ids in self.blocks.items())
        if key + "/" in self.folders and (occupied or self.front.emulator.sdk("keys", container, key + "/")):
            return azure_error(409, "DirectoryIsNotEmpty")
        response = super().write(request)
        if response[0] < 300 and request.command == "DELETE":
            self.folders.discard(key + "/")
        elif response[0] < 300:
            self.add_parents(container, [key])
            self.folders.update(parents(key + "/" * ("x-ms-meta-hdi_isfolder" in request.headers)))
        return response


def rules_for(front: Front, *, folders: bool = False) -> GoogleRules | AzureRules:
    if front.emulator.scheme == "gs":
        return GoogleFolders(front) if folders else GoogleRules(front)
    return AzureFolders(front) if folders else AzureRules(front)


class RulesProcess:
    """The rules in front of an emulator without TLS, in a process of their own. A test that maps a file holds Python's
    global lock during a page fault, so no thread of its process could answer the daemon."""

    def __init__(self, emulator: Emulator, *, folders: bool = False) -> None:
        arguments = [emulator.scheme, str(emulator.port), "hierarchical" if folders else "flat"]
        self.lock = threading.Lock()
        self.process = subprocess.Popen([sys.executable, "-m", __name__, *arguments], cwd=os.path.dirname(s3.HERE),
                                        stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        assert self.process.stdout
        self.port = int(self.process.stdout.readline())

    def add_parents(self, bucket: str, keys: list[str]) -> None:
        """Calls that method of a hierarchical namespace, and waits for it."""
        assert self.process.stdin and self.process.stdout
        with self.lock:
            self.process.stdin.write(json.dumps([bucket, keys]).encode() + b"\n")
            self.process.stdin.flush()
            assert self.process.stdout.readline()

    def stop(self) -> None:
        self.process.kill()
        self.process.communicate()


def main() -> None:
    emulator = FakeGcs("") if sys.argv[1] == "gs" else Azurite("")
    emulator.port = int(sys.argv[2])
    GoogleRules.interval = 0.05  # a second between writes would stretch the random tests to hours
    with contextlib.ExitStack() as stack:
        if emulator.scheme == "az":
            emulator.sdk = stack.enter_context(Sdk(emulator.sdk_arguments(), {}))
        front = stack.enter_context(Front(emulator))
        front.service = rules = rules_for(front, folders=sys.argv[3] == "hierarchical")
        print(front.port, flush=True)
        for line in sys.stdin:
            assert isinstance(rules, (GoogleFolders, AzureFolders))
            rules.add_parents(*json.loads(line))
            print(flush=True)


if __name__ == "__main__":
    main()
