# SPDX-License-Identifier: Apache-2.0
"""A proxy in front of a real S3 server that lets a test reject chosen requests.

    with FilterProxy(server) as proxy:
        proxy.filter = lambda request: Rejection(403, "AccessDenied") if request.operation == "PutObject" else None
        m = zc.mount("s3://bucket", server=proxy)

It stands in for what the local servers lack: policy conditions, expiring sessions and throttling. It signs each
request again with the server's own credentials, so only the filter decides which credentials are valid.
"""

import contextlib
import http.client
import threading
import urllib.parse
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import NamedTuple

from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from . import s3
from .foreign import Foreign

AMAZON_URL = "http://s3.mock.amazonaws.com"


def as_amazon(url):
    """The variables with which a mount takes the local proxy at `url` for Amazon S3. zcache recognizes Amazon by the
    endpoint's name, which the client of an HTTP proxy neither resolves nor connects to."""
    return {"AWS_ENDPOINT_URL": AMAZON_URL, "http_proxy": url, "no_proxy": "", "NO_PROXY": ""}


class Rejection(NamedTuple):
    """An S3 error response. Status 0 closes the connection without a response."""

    status: int
    code: str = ""


class Request(BaseHTTPRequestHandler):
    """One request. A filter can read `operation`, `key` and `headers`, and read or change `query`."""

    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def log_message(self, *_):
        """Logs nothing."""

    @property
    def operation(self):
        """The request's name in the S3 API reference."""
        if not self.key:
            if self.command == "HEAD":
                return "HeadBucket"
            if "uploads" in self.query:
                return "ListMultipartUploads"
            return "ListObjectVersions" if "versions" in self.query else "ListObjects"
        if "annotation" in self.query:
            return "ListObjectAnnotations"
        copies = "x-amz-copy-source" in self.headers
        if "uploadId" in self.query:
            return {"PUT": "UploadPartCopy" if copies else "UploadPart", "POST": "CompleteMultipartUpload",
                    "DELETE": "AbortMultipartUpload", "GET": "ListParts"}[self.command]
        return {"PUT": "CopyObject" if copies else "PutObject", "POST": "CreateMultipartUpload",
                "DELETE": "DeleteObject", "GET": "GetObject", "HEAD": "HeadObject"}[self.command]

    def serve(self):
        self.path = self.path.removeprefix(AMAZON_URL)
        path, _, query = self.path.partition("?")
        self.key = urllib.parse.unquote(path)[1:].partition("/")[2]
        self.query = dict(urllib.parse.parse_qsl(query, keep_blank_values=True))
        body = self.rfile.read(int(self.headers["Content-Length"] or 0))
        with self.server.proxy.lock:
            rejection = self.server.proxy.filter(self)
        try:
            if rejection is None and self.operation == "ListObjectAnnotations":
                self.list_annotations(self.server.proxy.annotations)
            elif rejection is None:
                with self.server.proxy.forwarding:
                    self.forward(body)
            elif isinstance(rejection, Foreign):
                rejection.send(self)
            elif rejection.status:
                text = f"<Error><Code>{rejection.code}</Code><Message>rejected</Message></Error>".encode()
                headers = [("Content-Type", "application/xml"), ("Content-Length", str(len(text)))]
                self.respond(rejection.status, headers, text)
            else:
                self.close_connection = True
        except ConnectionError:
            self.close_connection = True

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = serve

    def list_annotations(self, names):
        """Only Amazon S3 has this operation."""
        entries = "".join(f"<AnnotationEntry><AnnotationName>{n}</AnnotationName></AnnotationEntry>" for n in names)
        text = f"<ListObjectAnnotationsOutput><Annotations>{entries}</Annotations></ListObjectAnnotationsOutput>"
        self.respond(200, [("x-amz-request-id", "1"), ("Content-Length", str(len(text)))], text.encode())

    def forward(self, body):
        if len(body) < int(self.headers["Content-Length"] or 0):  # the server would wait for the rest
            raise ConnectionAbortedError
        port = self.server.proxy.upstream.port
        query = urllib.parse.urlencode(self.query, quote_via=urllib.parse.quote)
        target = self.path.partition("?")[0] + ("?" + query if query else "")
        kept = {k: v for k, v in self.headers.items() if k.lower() not in ("host", "x-amz-security-token")}
        signed = AWSRequest(self.command, f"http://127.0.0.1:{port}{target}", kept, body)
        S3SigV4Auth(Credentials(s3.ACCESS_KEY, s3.SECRET_KEY), "s3", s3.REGION).add_auth(signed)
        upstream = http.client.HTTPConnection("127.0.0.1", port, timeout=120)
        upstream.request(self.command, target, body, dict(signed.headers))
        response = upstream.getresponse()
        data = response.read()
        upstream.close()
        self.response_headers = response.headers  # on_response may change them
        self.server.proxy.on_response(self, response.status)
        self.relay(response, data)

    def relay(self, response, data):
        headers = [h for h in response.getheaders() if h[0].lower() not in ("transfer-encoding", "connection")]
        if response.getheader("Content-Length") is None:
            headers.append(("Content-Length", str(len(data))))
        self.respond(response.status, headers, data)

    def respond(self, status, headers, body):
        self.send_response_only(status)
        for header in headers:
            self.send_header(*header)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)


class FilterProxy:
    """`filter(request)` returns a Rejection, a Foreign, or None to forward the request. Its calls are serialized."""

    def __init__(self, upstream):
        self.upstream, self.lock, self.filter = upstream, threading.Lock(), lambda request: None
        self.forwarding = contextlib.nullcontext()  # with a lock here, the server gets one request at a time
        self.on_response = lambda request, status: None  # sees the server's response before the client does
        self.annotations = []  # the names that every object reports
        self.port = s3.free_port()
        self.url = f"http://127.0.0.1:{self.port}"

    def env(self):
        """The environment that points a mount to the proxy."""
        return {"AWS_ACCESS_KEY_ID": s3.ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": s3.SECRET_KEY,
                "AWS_REGION": s3.REGION, "AWS_ENDPOINT_URL": self.url}

    def __enter__(self):
        self.server = ThreadingHTTPServer(("127.0.0.1", self.port), Request)
        self.server.socket.listen(128)
        self.server.daemon_threads, self.server.block_on_close = True, False
        self.server.proxy = self
        threading.Thread(target=self.server.serve_forever, args=(0.05,), daemon=True).start()
        return self

    def __exit__(self, *_):
        self.server.shutdown()
        self.server.server_close()
