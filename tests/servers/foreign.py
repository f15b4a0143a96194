# SPDX-License-Identifier: Apache-2.0
"""Foreign responses: what ingresses, login proxies and load balancers send in place of a server's response."""

from http.server import BaseHTTPRequestHandler
from typing import NamedTuple

PAGE = b"<!DOCTYPE html>\n<html><head><title>Example Corp</title></head><body>Please try later.</body></html>\n"
HTML = (("Content-Type", "text/html; charset=utf-8"),)
JSON = (("Content-Type", "application/json"),)
STATIC = (*HTML, ("ETag", '"65a1b2c3-64"'), ("Last-Modified", "Fri, 12 Jan 2024 21:44:35 GMT"))


class Foreign(NamedTuple):
    """One response. `cause` is a part of zcache's diagnosis, and `missing` the number of bytes cut off the body."""

    status: int
    cause: str
    headers: tuple[tuple[str, str], ...] = ()
    body: bytes = b""
    missing: int = 0

    def send(self, request: BaseHTTPRequestHandler) -> None:
        """Responds to a request whose body has been read."""
        request.send_response_only(self.status)
        for header in self.headers:
            request.send_header(*header)
        if self.status != 204:
            request.send_header("Content-Length", str(len(self.body) + self.missing))
        request.end_headers()
        if request.command != "HEAD":
            request.wfile.write(self.body)
            request.close_connection |= self.missing > 0


FOREIGN = {
    "html_200": Foreign(200, "login or maintenance page", HTML, PAGE),
    "static_200": Foreign(200, "login or maintenance page", STATIC, PAGE),
    "json_200": Foreign(200, "login or maintenance page", JSON, b'{"status": "ok"}'),
    "empty_200": Foreign(200, "login or maintenance page"),
    "cut_200": Foreign(200, "", HTML, PAGE[:40], missing=60),
    "empty_204": Foreign(204, "login or maintenance page"),
    "html_302": Foreign(302, "redirects", (*HTML, ("Location", "/login")), PAGE),
    "html_307": Foreign(307, "redirects", (*HTML, ("Location", "/login")), PAGE),
    "html_400": Foreign(400, "does not forward", HTML, PAGE),
    "html_401": Foreign(401, "requires a login", (*HTML, ("WWW-Authenticate", 'Basic realm="corp"')), PAGE),
    "html_403": Foreign(403, "requires a login", HTML, PAGE),
    "empty_403": Foreign(403, "requires a login"),
    "html_404": Foreign(404, "no route", HTML, PAGE),
    "json_404": Foreign(404, "no route", JSON, b'{"message": "no route matched"}'),
    "empty_404": Foreign(404, "no route"),
    "html_412": Foreign(412, "does not forward", HTML, PAGE),
    "html_413": Foreign(413, "size of uploads", HTML, PAGE),
    "html_501": Foreign(501, "does not forward", HTML, PAGE),
    "html_502": Foreign(502, "cannot reach", HTML, PAGE),
}
