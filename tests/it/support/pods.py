# SPDX-License-Identifier: Apache-2.0
"""Unprivileged containers for the volumes of a kubelet.Node, made of a mount namespace."""

import contextlib
import json
import os
import shlex
import socket
import subprocess

from support.paths import ROOT, cover
from support.users import AS_USER

# Removes the node's mounts, which a container does not have.
HIDE_NODE = """grep -E 'fuse.zcache|zcache:|/run/zcache/kubelet' /proc/self/mountinfo | cut -d' ' -f5 | grep -v ^/mnt/ |
    sort -r | xargs -r -n1 umount --lazy --no-canonicalize 2>/dev/null || true"""
# Sends the requests on its input, and prints the status and body of each response.
CLIENT = """
import http.client, json, socket, sys
for method, route, body, headers in json.load(sys.stdin):
    c = http.client.HTTPConnection("zcache")
    c.sock = socket.socket(socket.AF_UNIX)
    c.sock.connect("/run/zcache/pod.sock")
    c.request(method, route, body, headers)
    r = c.getresponse()
    print(json.dumps([r.status, r.read().decode()]))
"""


class Container:
    """`mounts` maps names in /mnt to directories of the node. node.zc must be an open_place."""

    def __init__(self, node, control, **mounts):
        self.node, self.control = node, control
        script = [cover("/mnt"), "mkdir /mnt/control /mnt/python", f"mount --bind {ROOT}/python/src /mnt/python"]
        for name, path in mounts.items():
            script += [f"{'mkdir' if os.path.isdir(path) else 'touch'} /mnt/{name}",
                       f"mount --bind {shlex.quote(path)} /mnt/{name}"]
        if control:
            script.append(f"mount --bind {control.target} /mnt/control")
        script += [HIDE_NODE, "mount --bind /mnt/control /run/zcache", "echo ready", "exec cat"]
        self.process = subprocess.Popen(["unshare", "--mount", "sh", "-ec", "\n".join(script)], stdin=subprocess.PIPE,
                                        stdout=subprocess.PIPE, text=True)
        assert self.process.stdout.readline() == "ready\n"
        with open(f"/proc/{self.process.pid}/mountinfo", encoding="utf-8") as f:
            self.roots = {line.split()[4].removeprefix("/mnt/"): line.split()[3] for line in f}

    def stop(self):
        self.process.communicate()

    def start(self, *command):
        env = {**self.node.zc.env, "PATH": self.node.zc.work + ":/usr/bin:/bin", "PYTHONPATH": "/mnt/python"}
        return subprocess.Popen(["nsenter", "--mount", "--target", str(self.process.pid), *AS_USER, *command], env=env,
                                stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)

    def run(self, *command, status=0, text=""):
        """Returns the output of a command that exits with this status."""
        process = self.start(*command)
        output = process.communicate(text, 120)[0]
        assert process.returncode == status, output
        return output

    def requests(self, *requests):
        """Sends each (route, body) or (route, body, headers), a GET if the body is None. Returns (status, text)s."""
        calls = [["GET" if body is None else "POST", "/v1/" + route,
                  body if body is None or isinstance(body, str) else json.dumps(body), dict(*headers)]
                 for route, body, *headers in requests]
        lines = self.run("/usr/bin/python3", "-Ic", CLIENT, text=json.dumps(calls)).splitlines()
        return [tuple(json.loads(line)) for line in lines]

    @contextlib.contextmanager
    def idle_connections(self, count):
        with contextlib.ExitStack() as stack:
            directory = os.open(self.control.target, os.O_PATH)  # the path of a socket must be short
            stack.callback(os.close, directory)
            connections = [stack.enter_context(socket.socket(socket.AF_UNIX)) for _ in range(count)]
            for connection in connections:
                connection.settimeout(60)
                connection.connect(f"/proc/self/fd/{directory}/pod.sock")
            yield connections
