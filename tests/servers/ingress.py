# SPDX-License-Identifier: Apache-2.0
"""A real nginx as the reverse proxy of an HTTP server, whose route and upstream a test can take away."""

import pathlib
import subprocess

from . import s3

# Each fault is active while a file has its name. Unlike a reload, that takes effect with the next request.
CONFIGURATION = """
user root; daemon off; master_process off; pid nginx.pid;
events {}
http {
  log_format brief '$status $upstream_status'; access_log access.log brief;
  client_body_temp_path body; proxy_temp_path proxy; fastcgi_temp_path fastcgi;
  uwsgi_temp_path uwsgi; scgi_temp_path scgi;
  client_max_body_size 0; default_type text/html;
  server {
    listen 127.0.0.1:%(port)d; root .;
    location / {
      proxy_http_version 1.1; proxy_set_header Host $http_host;
      if (-f $document_root/no_route) { return 404; }
      if (-f $document_root/login_page) { return 200 '<html><body>Sign in</body></html>'; }
      if (-f $document_root/login_redirect) { return 302 /login; }
      if (-f $document_root/denied) { return 403; }
      if (-f $document_root/no_content) { return 204; }
      if (-f $document_root/maintenance) { rewrite ^ /maintenance.html last; }
      if (-f $document_root/no_upstream) { proxy_pass http://127.0.0.1:%(closed)d; }
      proxy_pass http://127.0.0.1:%(upstream)d;
    }
    location = /maintenance.html { internal; }
  }
}
"""
FAULTS = ("no_route", "login_page", "no_upstream", "maintenance", "login_redirect", "denied", "no_content")


class Ingress:
    """Forwards requests to a port on loopback, and keeps its files in a new directory."""

    def __init__(self, directory: str, upstream_port: int) -> None:
        self.directory, self.upstream_port, self.port = pathlib.Path(directory), upstream_port, s3.free_port()
        self.url = f"http://127.0.0.1:{self.port}"

    def set_fault(self, fault: str | None) -> None:
        """Activates one of FAULTS, or none."""
        for name in FAULTS:
            (self.directory / name).unlink(missing_ok=True)
        if fault:
            (self.directory / fault).touch()

    def own_responses(self) -> int:
        """Counts the responses that did not come from the upstream server."""
        return sum(line.endswith((" -", " 502")) for line in (self.directory / "access.log").read_text().splitlines())

    def __enter__(self) -> "Ingress":
        self.directory.mkdir()
        ports = {"port": self.port, "upstream": self.upstream_port, "closed": s3.free_port()}
        (self.directory / "nginx.conf").write_text(CONFIGURATION % ports)
        (self.directory / "maintenance.html").write_text("<html><body>Back soon</body></html>")
        self.process = subprocess.Popen(["nginx", "-p", self.directory, "-c", "nginx.conf", "-e", "error.log"])
        s3.wait_for_port(self.port, self.process)
        return self

    def __exit__(self, *_: object) -> None:
        self.process.terminate()
        self.process.wait()
