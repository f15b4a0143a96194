# SPDX-License-Identifier: Apache-2.0
"""The places at which a writable source can appear. Applications must get the same results in all of them.

    single    the only source of its mount
    pair      /out beside a frozen, read-only /data, as in the README
    added     added to a running mount, two levels below its root
    volume    added as the CSI driver does, and used through a bind mount by a pod that is not root

The differential test also has the layout `several`, in which all sources of the command line are writable."""

import os
import subprocess

import pytest
from support import pod_user
from support.machine import require
from support.zcache import Mount

LAYOUTS = ["single", "pair", "added", "volume"]
# The options that the driver gives the Kubernetes guide's writable volume. test_csi_pods.py compares them.
VOLUME_OPTIONS = {"uid": str(pod_user.USER), "gid": str(pod_user.FS_GROUP), "file-mode": "0664", "dir-mode": "0775"}


class SourceRoot:
    """The directory at which a source appears. It can replace the Mount of a single source in a test."""

    __fspath__ = __str__ = Mount.__fspath__
    join, read = Mount.join, Mount.read

    def __init__(self, layout, mount, path):
        self.layout, self.mount, self.path = layout, mount, path

    def status(self):
        with pod_user.switched(to_user=False):
            return self.mount.status()

    def umount(self):
        with pod_user.switched(to_user=False):
            self.layout.unbind()
            return self.mount.umount()


class Layout:
    def __init__(self, zc, name):
        self.zc, self.name, self.binds = zc, name, []
        self.is_volume = name == "volume"
        self.preexec_fn = pod_user.become_user if self.is_volume else None  # makes a process the application's
        if self.is_volume:
            require("root")
            os.chmod(zc.work, 0o1777)

    def as_application(self):
        """Returns a context in which the calling thread has the credentials of the layout's applications."""
        return pod_user.switched(to_user=self.is_volume)

    def mount(self, place, *options, **kw):
        """Mounts a Place of sources.py for writing, and returns its SourceRoot."""
        [url] = place.words()
        return self.mount_sources({"out": url}, self.zc.mount, *options, env=place.env(), **kw)["out"]

    def mount_sources(self, urls, start, *options, **kw):
        """Mounts {name: URL} with `start`, which is called like Zcache.mount. Returns {name: SourceRoot}."""
        if self.name == "single":
            [(name, url)] = urls.items()
            mount = start(url, "--writable", *options, **kw)
            return {name: SourceRoot(self, mount, mount.path)}
        if self.name in ("added", "volume"):
            shared = ["--allow-other"] if self.is_volume else []
            mount = start([], "--config", "/dev/null", "--writable", *shared, *options, **kw)
            return {name: SourceRoot(self, mount, self._add(mount, name, url)) for name, url in urls.items()}
        words, writable = [f"/{name}={url}" for name, url in urls.items()], ["--writable"]
        if self.name == "pair":
            os.makedirs(f"{self.zc.work}/data", exist_ok=True)
            words.insert(0, f"/data=file://{self.zc.work}/data")
            writable = ["--frozen=/data", *(f"--writable=/{name}" for name in urls)]
        mount = start(words, *writable, *options, **kw)
        return {name: SourceRoot(self, mount, mount.join(name)) for name in urls}

    def _add(self, mount, name, url):
        options = [f"--{option}={value}" for option, value in VOLUME_OPTIONS.items() if self.is_volume]
        self.zc.ok("source", "add", "--writable", *options, mount, f"/team/{name}={url}")
        if not self.is_volume:
            return mount.join("team", name)
        target = f"{mount.path}.{name}"
        os.mkdir(target)
        subprocess.run(["mount", "--no-canonicalize", "--bind", mount.join("team", name), target], check=True)
        self.binds.append(target)
        return target

    def unbind(self):
        while self.binds:
            subprocess.run(["umount", "--internal-only", "--no-canonicalize", "--lazy", self.binds.pop()], check=True)


def parameters(*in_gate):
    """Returns all layouts as parameters, of which only the named ones can run before the nightly tier."""
    return [pytest.param(name, marks=[] if name in in_gate else [pytest.mark.nightly]) for name in LAYOUTS]


def gate_runs(*names):
    """Returns a decorator for a test that the gate runs with these layouts, instead of `single`."""
    return pytest.mark.parametrize("layout", parameters(*names), indirect=True)


@pytest.fixture(name="layout", params=parameters("single"))
def layout_fixture(request, zc):
    layout = Layout(zc, request.param)
    yield layout
    layout.unbind()
