# SPDX-License-Identifier: Apache-2.0
"""A mock of the Hugging Face Hub, with its CDN on a second port. huggingface_hub works against it.

    with Hub() as hub:
        commit = hub.commit("org/model", {"config.json": b"{}"})
        m = zc.mount("hf://org/model", server=hub)
"""

import collections
import contextlib
import dataclasses
import hashlib
import json
import re
import socket
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, quote, unquote

from .s3 import free_port

LFS_SUFFIXES = (".safetensors", ".bin", ".parquet", ".jpg", ".JPEG")
LFS_SIZE = 10 << 20
ANONYMOUS_LIMITS = {"api": 500, "resolve": 3000}  # requests in five minutes
API = re.compile(r"/api/(?:models/|(?=datasets/|spaces/))((?:datasets/|spaces/)?[^/]+/[^/]+)"
                 r"(?:/(revision|tree|auth-check)(?:/([^/]+))?(?:/(.*))?)?")
RESOLVE = re.compile(r"/((?:datasets/|spaces/)?[^/]+/[^/]+)/(resolve)/([^/]+)/(.*)")
RESOLVE_CACHE = re.compile(r"/api/resolve-cache/(?:models/)?((?:datasets/|spaces/)?[^/]+/[^/]+)()/([^/]+)/(.*)")


@dataclasses.dataclass
class Filled:
    """The content of a huge file in which all bytes are equal."""

    byte: int
    size: int

    def __len__(self):
        return self.size

    def __getitem__(self, part):
        return bytes([self.byte]) * len(range(self.size)[part])


class Blob:
    def __init__(self, path, data):
        hashed = repr(data).encode() if isinstance(data, Filled) else data
        self.data = data if isinstance(data, Filled) else memoryview(data)
        self.lfs = path.endswith(LFS_SUFFIXES) or len(data) >= LFS_SIZE
        sha256 = hashlib.sha256(hashed).hexdigest() if self.lfs else ""
        in_git = sha256.encode() if self.lfs else hashed
        oid = hashlib.sha1(b"blob %d\0%s" % (len(in_git), in_git)).hexdigest()
        self.hash = sha256 or oid
        self.entry = {"type": "file", "oid": oid, "size": len(data), "path": path}
        if self.lfs:
            self.entry["lfs"] = {"oid": sha256, "size": len(data), "pointerSize": 134}


@dataclasses.dataclass
class Repository:
    refs: dict = dataclasses.field(default_factory=dict)
    commits: dict = dataclasses.field(default_factory=dict)  # commit -> {path: Blob}
    access: str = "public"  # or "gated" or "private"
    readers: tuple = ()  # the tokens that have access


def list_tree(files, prefix, recursive):
    directories = {path[:slash.start()] for path in files for slash in re.finditer("/", path)}
    entries = [{"type": "directory", "oid": "0" * 40, "size": 0, "path": path} for path in directories]
    entries = [e for e in entries + [blob.entry for blob in files.values()]
               if e["path"].startswith(prefix) and (recursive or "/" not in e["path"][len(prefix):])]
    return sorted(entries, key=lambda e: e["path"][::-1])  # the Hub promises no order


class Request(BaseHTTPRequestHandler):
    """One request. Its `kind` is "api", "resolve", "cache" (a small file's bytes) or "cdn". `page` is the number
    of the listing's page that it asks for, or None."""

    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def log_message(self, *_):
        """Logs nothing."""

    def handle(self):
        self.hub = self.server.hub
        with contextlib.suppress(OSError):
            super().handle()

    def respond(self, status, headers=None, body=b""):
        self.send_response(status)
        for header in {"Content-Length": str(len(body)), **(headers or {})}.items():
            self.send_header(*header)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)

    def respond_json(self, value, headers=None, status=200):
        self.respond(status, {"Content-Type": "application/json", **(headers or {})}, json.dumps(value).encode())

    def refuse(self, status, code, message):
        self.respond_json({"error": message}, {"X-Error-Message": message} | ({"X-Error-Code": code} if code else {}),
                          status)

    def respond_bytes(self, blob, headers):
        size = len(blob.data)
        if self.command == "HEAD":
            return self.respond(200, {"Content-Length": str(size), **headers})
        asked = re.fullmatch(r"bytes=(\d+)-(\d*)", self.headers["Range"] or "")
        status, first, end = 200, 0, size
        if asked and not (self.hub.ignores_ranges and not blob.lfs):
            status, first, end = 206, int(asked[1]), min(int(asked[2] or size) + 1, size)
            headers = {"Content-Range": f"bytes {first}-{end - 1}/{size}", **headers}
        with self.hub.lock:
            self.hub.sent += end - first
        self.respond(status, {"Content-Length": str(end - first), **headers})
        began = time.monotonic()
        for at in range(first, end, 1 << 20):
            piece = blob.data[at:min(at + (1 << 20), end)]
            if self.hub.stream_rate:
                time.sleep(max(0, began + (at + len(piece) - first) / self.hub.stream_rate - time.monotonic()))
            self.wfile.write(piece)
        return None

    def serve(self):
        path, _, query = self.path.partition("?")
        self.query = dict(parse_qsl(query))
        self.body = self.rfile.read(int(self.headers["Content-Length"] or 0))
        self.page = int(self.query.get("cursor", 0)) // self.hub.page_size if "/tree/" in path else None
        self.token = (self.headers["Authorization"] or "").removeprefix("Bearer ")
        route = RESOLVE_CACHE.fullmatch(path) or API.fullmatch(path) or RESOLVE.fullmatch(path)
        self.kind = {RESOLVE_CACHE: "cache", RESOLVE: "resolve"}.get(route and route.re, "api")
        if self.server.server_port == self.hub.cdn_port:
            self.kind = "cdn"
        with self.hub.lock:
            self.hub.counts[self.kind] += 1
            self.hub.seen_tokens[self.kind].add(self.token)
            replacement = self.hub.filter(self)
        time.sleep(self.hub.latency)
        if replacement:
            replacement.send(self)
        elif self.kind == "cdn":
            self.serve_cdn(path[1:])
        elif route:
            self.serve_repository(*(unquote(part or "") for part in route.groups()))
        else:
            self.refuse(404, None, "Sorry, we can't find the page you are looking for.")

    do_GET = do_HEAD = do_POST = serve

    def serve_cdn(self, name):
        if int(self.query["Signature"]) < self.hub.valid_from:
            self.respond(403, {"Content-Type": "text/xml"}, b"<Error><Code>AccessDenied</Code></Error>")
        else:
            self.respond_bytes(self.hub.blobs[name], {"ETag": f'"{name[::-1]}"'})  # not the listed hash

    def refusal(self, repository, action):
        if self.token and self.token not in self.hub.tokens:
            return 401, None, "Invalid credentials in Authorization header"
        allowed = repository and (repository.access == "public" or self.token in repository.readers)
        if not allowed and (not repository or repository.access == "private"):
            return (404, "RepoNotFound", "Repository not found") if self.token else (
                401, None, "Invalid username or password.")
        if not allowed and (self.kind != "api" or action == "auth-check"):
            return 403 if self.token else 401, "GatedRepo", "Access to this repository is restricted."
        return None

    def serve_repository(self, name, action, revision, path):
        if name in self.hub.renamed:
            return self.respond(307, {"Location": self.path.replace(name, self.hub.renamed[name], 1)})
        repository = self.hub.repositories.get(name)
        if refusal := self.refusal(repository, action):
            return self.refuse(*refusal)
        commit = repository.refs.get(revision or "main", revision)
        if commit not in repository.commits:
            return self.refuse(404, "RevisionNotFound", f"Invalid rev id: {revision}")
        files = repository.commits[commit]
        if self.kind != "api":
            return self.serve_file(name, commit, path, files.get(path))
        if action == "tree":
            masked = self.refusal(repository, "auth-check")
            return self.serve_tree(commit, files, path + "/" if path else "", masked)
        if name.startswith("spaces/") and "expand=gated" in self.path:
            return self.refuse(400, None, 'Invalid value of "expand"')
        if action == "auth-check":
            return self.respond(200, body=b"OK")
        info = {"id": "/".join(name.split("/")[-2:]), "sha": commit, "lastModified": "2024-02-19T10:57:45.000Z",
                "gated": repository.access == "gated" and "manual"}
        if "expand" not in self.query:
            info["siblings"] = [{"rfilename": p} for p in files]
        return self.respond_json(info)

    def serve_tree(self, commit, files, prefix, masked):
        recursive = self.query.get("recursive", "").lower()
        key = commit, prefix, recursive
        with self.hub.lock:
            self.hub.pages.append(self.page)
            if key not in self.hub.listings:
                self.hub.listings[key] = list_tree(files, prefix, recursive == "true")
        entries = self.hub.listings[key]
        if prefix and not entries:
            return self.refuse(404, "EntryNotFound", "The path does not exist")
        if masked:
            entries = [e | {"lfs": e["lfs"] | {"oid": "*" * 64}} if "lfs" in e else e for e in entries]
        start = int(self.query.get("cursor", 0))
        end = start + self.hub.page_size
        link = f'<{self.hub.link_base}{self.path.partition("?")[0]}?recursive={recursive}&cursor={end}>; rel="next"'
        return self.respond_json(entries[start:end], {"Link": link} if end < len(entries) else {})

    def serve_file(self, name, commit, path, blob):
        if not blob:
            return self.refuse(404, "EntryNotFound", "Entry not found")
        if self.hub.mirror and self.command == "GET":
            return self.respond_bytes(blob, {})
        if self.hub.mirror or self.kind == "cache":
            return self.respond_bytes(blob, {"X-Repo-Commit": commit, "ETag": f'"{blob.hash}"'})
        headers = {"X-Repo-Commit": commit, "X-Linked-ETag": f'"{blob.hash}"'}
        if blob.lfs:
            location = f"{self.hub.cdn_url}/{blob.hash}?Signature={time.monotonic_ns()}"
            return self.respond(302, {**headers, "X-Linked-Size": str(len(blob.data)), "Location": location}, b"Found")
        typed = name if name.count("/") == 2 else "models/" + name
        location = f"/api/resolve-cache/{typed}/{commit}/{quote(path, safe='')}?etag={blob.hash}"
        return self.respond(307, {**headers, "Location": location}, b"Temporary Redirect")


class Listener(ThreadingHTTPServer):
    """A server whose connections end with it, as those of a killed process do."""

    request_queue_size = 1024

    def __init__(self, hub, port):
        super().__init__(("127.0.0.1", port), Request)
        self.hub, self.connections = hub, []
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()

    def process_request(self, request, client_address):
        self.connections.append(request)
        super().process_request(request, client_address)

    def kill(self):
        self.shutdown()
        self.server_close()
        for connection in self.connections:
            with contextlib.suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)


class Hub:
    """`filter(request)` may return a Foreign to send in place of the response. Its calls are serialized."""

    def __init__(self):
        self.port, self.cdn_port = free_port(), free_port()
        self.url, self.cdn_url = (f"http://127.0.0.1:{port}" for port in (self.port, self.cdn_port))
        self.link_base, self.page_size = self.url, 1000
        self.repositories, self.blobs, self.renamed, self.tokens = {}, {}, {}, set()
        self.mirror = False  # serve all bytes without a redirect, and without a header that identifies them
        self.ignores_ranges = False  # of files in git
        self.latency, self.stream_rate = 0.0, 0.0  # seconds per request, and bytes per second of each response
        self.lock, self.filter = threading.Lock(), lambda request: None
        self.counts, self.seen_tokens = collections.Counter(), collections.defaultdict(set)  # by kind of request
        self.sent = self.valid_from = 0
        self.listeners = []
        self.listings = {}  # the results of list_tree
        self.pages = []  # the number of each page that was served

    def commit(self, name, files, ref="main", digits=40):
        """Adds or replaces files on a branch, and returns the new commit."""
        repository = self.repositories.setdefault(name, Repository())
        added = {path: Blob(path, data) for path, data in files.items()}
        self.blobs |= {blob.hash: blob for blob in added.values()}
        commit = hashlib.sha256(f"{name} {len(repository.commits)}".encode()).hexdigest()[:digits]
        repository.commits[commit] = repository.commits.get(repository.refs.get(ref), {}) | added
        repository.refs[ref] = commit
        return commit

    def restrict(self, name, access, *readers):
        self.repositories[name].access, self.repositories[name].readers = access, readers
        self.tokens |= set(readers)

    def expire_signatures(self):
        self.valid_from = time.monotonic_ns()

    def env(self):
        """Points a client to the mock, and hides the token of the user who runs the tests."""
        hidden = ("HF_TOKEN", "HUGGING_FACE_HUB_TOKEN", "HF_TOKEN_PATH", "HF_HOME", "XDG_CACHE_HOME",
                  "HF_HUB_DISABLE_IMPLICIT_TOKEN")
        return {"HF_ENDPOINT": self.url, **dict.fromkeys(hidden, "")}

    def start(self):
        self.listeners = [Listener(self, port) for port in (self.port, self.cdn_port)]
        return self

    def kill(self, *_):
        while self.listeners:
            self.listeners.pop().kill()

    __enter__, __exit__ = start, kill
