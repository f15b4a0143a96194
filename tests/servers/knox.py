# SPDX-License-Identifier: Apache-2.0
"""A WebHDFS proxy that imitates the URLs and redirects of Apache Knox. A redirect to a DataNode points back to the
proxy, with the DataNode's address and arguments in an opaque query parameter. There is no authentication: all requests
run as Handler.user.

From a shell, in tests/:  python3 -m servers.knox PORT http://NAMENODE:PORT"""

import base64
import http.client
import json
import subprocess
import sys
import urllib.parse
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from .s3 import freeze, thaw, wait_for_port

TOP = "/gateway/default/webhdfs/"


class Handler(BaseHTTPRequestHandler):
    """Forwards one request to the NameNode or to a DataNode."""

    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    namenode = ""
    user = "root"
    forwarded: tuple[str, ...] = ("Expires", "Pragma")  # response headers

    def log_message(self, *_):
        """Suppresses the access log."""

    def do_GET(self) -> None:  # pylint: disable=invalid-name
        path, _, query = self.path.partition("?")
        if path.startswith(TOP + "v1/"):
            args = [a for a in query.split("&") if not a.startswith(("user.name=", "doas="))]
            self.ask(self.namenode, "/webhdfs/v1/" + path.removeprefix(TOP + "v1/"),
                     "&".join([*args, "user.name=" + self.user]))
        elif path.startswith(TOP + "data/v1/") and query.startswith("_="):
            host, args = json.loads(base64.urlsafe_b64decode(urllib.parse.unquote(query[2:])))
            self.ask(host, "/" + path.removeprefix(TOP + "data/v1/"), args)
        else:
            self.send_error(404)

    do_PUT = do_POST = do_DELETE = do_GET  # noqa: N815

    def ask(self, host: str, path: str, query: str) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"] or 0))
        server = http.client.HTTPConnection(host, timeout=60)
        server.request(self.command, f"{path}?{query}", body, {"Content-Type": "application/octet-stream"})
        answer = server.getresponse()
        body = answer.read()
        self.send_response(answer.status)
        if (where := answer.headers["Location"]) and answer.status == 307:
            to = urllib.parse.urlsplit(where)
            secret = base64.urlsafe_b64encode(json.dumps([to.netloc, to.query]).encode()).decode()
            self.send_header("Location", f"http://{self.headers['Host']}{TOP}data/v1{to.path}?_="
                             + urllib.parse.quote(secret))
        for name in self.forwarded:
            if name in answer.headers:
                self.send_header(name, answer.headers[name])
        self.send_header("Content-Type", answer.headers["Content-Type"] or "application/octet-stream")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)
        server.close()


class Knox:
    """Runs the proxy as a separate process, so that tests can kill or freeze it."""

    def __init__(self, port: int, namenode: str) -> None:
        self.port, self.namenode = port, namenode
        self.url = f"webhdfs://127.0.0.1:{port}{TOP}v1"
        self.process: subprocess.Popen[bytes] | None = None

    def start(self) -> "Knox":
        self.process = subprocess.Popen([sys.executable, "-m", "servers.knox", str(self.port), self.namenode],
                                        cwd=__file__.rpartition("/servers/")[0])
        wait_for_port(self.port, self.process)
        return self

    def kill(self) -> None:
        if self.process:
            thaw(self.process.pid)
            self.process.kill()
            self.process.wait()
        self.process = None

    def freeze(self) -> None:
        assert self.process
        freeze(self.process.pid)

    def thaw(self) -> None:
        assert self.process
        thaw(self.process.pid)


def main() -> None:
    Handler.namenode = urllib.parse.urlsplit(sys.argv[2]).netloc
    ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()


if __name__ == "__main__":
    main()
