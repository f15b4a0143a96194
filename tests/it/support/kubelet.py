# SPDX-License-Identifier: Apache-2.0
"""A stand-in for the kubelet, which runs `zcache csi` and calls it with the gRPC project's client library."""

import contextlib
import glob
import os
import shutil
import signal
import subprocess
import tempfile

from support.grpc_client import CallError, call
from support.zcache import mounts_below, wait_for

K8S = "csi.storage.k8s.io/"
MULTI_NODE_READER_ONLY, MULTI_NODE_MULTI_WRITER = 3, 5


def varint(n):
    return bytes([n]) if n < 128 else bytes([n & 127 | 128]) + varint(n >> 7)


def field(number, value):
    """Encodes a protobuf field from a number, a string, an encoded message or a dict of strings."""
    if isinstance(value, int):
        return varint(number << 3) + varint(value)
    if isinstance(value, dict):
        return b"".join(field(number, field(1, k) + field(2, v)) for k, v in value.items())
    data = value.encode() if isinstance(value, str) else value
    return varint(number << 3 | 2) + varint(len(data)) + data


def fields(message):
    """Decodes a protobuf message into a list of (number, integer or bytes)."""
    def number():
        nonlocal message
        size = next(i for i, byte in enumerate(message) if byte < 128) + 1
        value, message = sum((byte & 127) << 7 * i for i, byte in enumerate(message[:size])), message[size:]
        return value
    found = []
    while message:
        tag, value = number(), number()
        if tag & 7 == 2:
            value, message = message[:value], message[value:]
        found.append((tag >> 3, value))
    return found


class Volume:
    """One pod's use of a volume. Its attributes can be changed between calls."""

    def __init__(self, target, attributes, secrets, namespace="ml", claim=None, group="", read_only=False,
                 mode=MULTI_NODE_MULTI_WRITER, mount_options=(), pod="pod"):
        self.target, self.secrets, self.id = target, secrets, claim or target
        self.context = {**attributes, K8S + "pod.namespace": namespace, K8S + "ephemeral": "false" if claim else "true",
                        K8S + "serviceAccount.name": "default", K8S + "pod.name": pod, K8S + "pod.uid": "uid-" + pod}
        mount = b"".join(field(2, option) for option in mount_options) + field(3, group)
        self.access = field(5, field(2, mount) + field(3, field(1, mode))) + field(6, int(read_only))

    def publish_request(self):
        return field(1, self.id) + field(4, self.target) + self.access + field(7, self.secrets) + field(8, self.context)

    def join(self, name):
        return os.path.join(self.target, name)

    def read(self, name):
        with open(self.join(name), "rb") as f:
            return f.read()

    def write(self, name, data):
        with open(self.join(name), "wb") as f:
            f.write(data)


class Node:
    """A daemon without sources, and its driver. Leaving the `with` block stops the driver and detaches all volumes."""

    def __init__(self, zc, endpoint, env=None, driver_options=(), mount_options=()):
        self.driver_options, self.mount_options = driver_options, mount_options
        self.zc, self.endpoint, self.pods, self.process = zc, endpoint, 0, None
        self.dir = tempfile.mkdtemp(prefix="kubelet.", dir="/run/zcache")  # the path of a socket must be short
        self.state = self.dir + "/state"
        self.socket = self.dir + "/plugins/zcache.csi/csi.sock"
        self.registration = self.dir + "/plugins_registry/zcache.csi.sock"
        self.env = {"AWS_CONFIG_FILE": self.state + "/aws-config", "AWS_REGION": "us-east-1", **(env or {})}
        self.point, self.cache = zc.place()

    def mount(self):
        self.daemon = self.zc.mount([], "--config", "/dev/null", "--writable", "--allow-other", "--prefetch", "off",
                                    *self.mount_options, env=self.env, point=self.point, cache=self.cache)

    def start(self):
        with open(os.path.join(self.zc.logs, "csi"), "ab") as log:
            self.process = subprocess.Popen(
                [self.zc.binary, "csi", "--kubelet-dir", self.dir, "--state-dir", self.state, "--node-name", "node-1",
                 "--endpoints", self.endpoint, *self.driver_options, self.point],
                env=self.zc.env, stdin=subprocess.DEVNULL, stderr=log)

        def listens():
            assert self.process.poll() is None, self.zc.log_tail()
            return self.status("/pluginregistration.Registration/GetInfo", b"", self.registration)[0] == "OK"
        wait_for(listens, message="the driver does not listen")

    def kill(self):
        self.process.kill()
        self.process.wait()

    def __enter__(self):
        self.mount()
        self.start()
        return self

    def __exit__(self, *_):
        self.process.send_signal(signal.SIGTERM)
        status = self.process.wait(60)
        for point in mounts_below(self.dir):
            subprocess.run(["umount", "-l", point], check=True)
        shutil.rmtree(self.dir)
        assert status == 0, self.zc.log_tail()

    def call(self, method, request, socket=None):
        return call(socket or self.socket, method, request)

    def status(self, method, request, socket=None):
        """Returns the name of a call's status, and its error message."""
        try:
            self.call(method, request, socket)
        except CallError as e:
            return e.args
        return "OK", ""

    def volume(self, attributes, secrets, **kw):
        """Returns a volume of a new pod."""
        self.pods += 1
        directory = f"{self.dir}/pods/{self.pods}/{kw.get('claim') or 'data'}"
        os.makedirs(directory)
        return Volume(directory + "/mount", attributes, secrets, **{"pod": f"pod-{self.pods}", **kw})

    def try_publish(self, volume):
        return self.status("/csi.v1.Node/NodePublishVolume", volume.publish_request())

    def try_unpublish(self, volume):
        return self.status("/csi.v1.Node/NodeUnpublishVolume", field(1, volume.id) + field(2, volume.target))

    def publish(self, volume):
        assert self.try_publish(volume) == ("OK", "")
        return volume

    def unpublish(self, volume):
        assert self.try_unpublish(volume) == ("OK", "")
        assert not os.path.lexists(volume.target)

    def sources(self):
        return [source["path"] for source in self.daemon.status()["sources"]]

    def is_clean(self):
        """Is nothing left of any volume?"""
        config = self.state + "/aws-config"
        return not (self.sources() or mounts_below(self.dir) or glob.glob(self.state + "/*/*")
                    or os.path.exists(config) and os.path.getsize(config))


class Controller:
    """`zcache csi --controller`, and the calls that the external-provisioner makes."""

    FILESYSTEM = field(2, b"") + field(3, field(1, MULTI_NODE_MULTI_WRITER))

    def __init__(self, zc, socket):
        self.zc, self.socket = zc, socket

    def __enter__(self):
        with open(os.path.join(self.zc.logs, "controller"), "ab") as log:
            self.process = subprocess.Popen([self.zc.binary, "csi", "--controller", self.socket], env=self.zc.env,
                                            stdin=subprocess.DEVNULL, stderr=log)

        def listens():
            assert self.process.poll() is None, self.zc.log_tail()
            with contextlib.suppress(CallError):
                return call(self.socket, "/csi.v1.Identity/Probe", b"") == field(1, field(1, 1))
        wait_for(listens, message="the controller does not listen")
        return self

    def __exit__(self, *_):
        self.process.terminate()
        assert self.process.wait(60) == 0, self.zc.log_tail()

    def create(self, parameters, namespace="ml", claim="runs", capability=FILESYSTEM, more=b""):
        """Returns the size, ID and attributes of the claim's volume."""
        name = f"pvc-{namespace}-{claim}"
        metadata = {K8S + "pvc/namespace": namespace, K8S + "pvc/name": claim, K8S + "pv/name": name}
        request = (field(1, name) + field(2, field(1, 1 << 30)) + field(3, capability)
                   + field(4, {**(metadata if namespace else {}), **parameters}) + more)
        [(_, volume)] = fields(call(self.socket, "/csi.v1.Controller/CreateVolume", request))
        (_, size), (_, handle), *entries = fields(volume)
        return size, handle.decode(), dict([value.decode() for _, value in fields(entry)] for _, entry in entries)

    def delete(self, handle):
        call(self.socket, "/csi.v1.Controller/DeleteVolume", field(1, handle))
