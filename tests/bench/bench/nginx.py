# SPDX-License-Identifier: Apache-2.0
"""An nginx server with sendfile, the baseline for serving files over HTTP."""

import os
import subprocess

from servers import s3

from .machine import cpu_seconds

CONF = """
user root; daemon off; worker_processes 2; pid {folder}/nginx.pid; error_log {folder}/nginx.err;
events {{ worker_connections 1024; }}
http {{
  access_log off; sendfile on; tcp_nopush on; keepalive_requests 1000000; default_type application/octet-stream;
  client_body_temp_path {folder}/t1; proxy_temp_path {folder}/t2; fastcgi_temp_path {folder}/t3;
  uwsgi_temp_path {folder}/t4; scgi_temp_path {folder}/t5;
  server {{ listen 127.0.0.1:{port}{tls}; root {folder}; }}
}}
"""
TLS = " ssl; ssl_protocols TLSv1.3; ssl_certificate {0}; ssl_certificate_key {1}"


class Nginx:
    """Serves a directory on loopback, with two worker processes. `tls` has the paths of a certificate and its key."""

    def __init__(self, folder, tls=None):
        self.folder, self.port, self.process = folder, s3.free_port(), None
        self.tls = TLS.format(*tls) if tls else ""
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self.port}"

    def cpu_seconds(self):
        workers = subprocess.check_output(["pgrep", "--parent", str(self.process.pid)]).split()
        return sum(cpu_seconds(int(pid)) for pid in workers)

    def __enter__(self):
        conf = os.path.join(self.folder, "nginx.conf")
        with open(conf, "w", encoding="ascii") as f:
            f.write(CONF.format(folder=self.folder, port=self.port, tls=self.tls))
        self.process = subprocess.Popen(["nginx", "-c", conf, "-e", os.path.join(self.folder, "nginx.err")])
        s3.wait_for_port(self.port, self.process)
        return self

    def __exit__(self, *_):
        self.process.terminate()
        self.process.wait()
