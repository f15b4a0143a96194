# SPDX-License-Identifier: Apache-2.0
"""The modes of read-only object store sources. Copies inherit them, and the kernel answers access(2) from them."""

import os
import stat
import subprocess

import pytest
from support.users import AS_USER, USER, open_place  # noqa: F401

pytestmark = pytest.mark.needs("root")
MODEL = {"base/config.json": b"{}", "base/shards/weights": b"weights"}
OWNER = ["--allow-other", "--uid", str(USER)]
# A job copies a model, changes it, and starts again.
COPY = """for run in 1 2; do
    cp -r "$0"/. copy; echo tuned > copy/base/shards/weights; echo new > copy/base/new
done; rm -r copy"""
# name: the mount's arguments, the path of the source, whether copies are writable, whether access(2) allows writes
MOUNTS = {
    "single": ("{data}", "", True, False),
    "kernel-view": ("--frozen --kernel-view on {data}", "", True, False),
    "several": ("/models/a={data} /b={out}", "models/a", True, False),
    "pair": ("--frozen=/data --writable=/out /data={data} /out={out}", "data", False, False),
    "pair-with-modes": ("--file-mode 0644 --dir-mode 0755 --writable=/out /data={data} /out={out}", "data", True, True),
}


@pytest.fixture
def store(stores):
    return stores.get("versitygw")


def modes(m):
    return [stat.S_IMODE(os.stat(m.join(name)).st_mode) for name in ("base", "base/shards/weights")]


@pytest.mark.in_gate
@pytest.mark.parametrize("name", MOUNTS)
def test_copies_are_writable_unless_access_would_mislead(open_place, store, new_bucket, name):  # noqa: F811
    """Ultralytics and pip write caches wherever access(2) allows it, and do not survive EROFS."""
    words, path, copies_are_writable, access_allows = MOUNTS[name]
    words = words.format(data="s3://" + new_bucket(store, MODEL), out="s3://" + new_bucket(store)).split()
    m = open_place.mount(words, *OWNER, server=store)
    home, _ = open_place.place()
    os.chown(home, USER, USER)

    def shell(script, directory=path):
        return subprocess.run([*AS_USER, "sh", "-ec", script, m.join(directory)], cwd=home, env={"LC_ALL": "C"},
                              capture_output=True, text=True, check=False)

    for entry in "", "/base", "/base/config.json":
        assert (shell(f'test -w "$0{entry}"').returncode == 0) == access_allows
    for write in 'echo > "$0/base/config.json"', 'mkdir "$0/new"', 'rm -f "$0/base/config.json"':
        assert ("Read-only" if copies_are_writable else "Permission denied") in shell(write).stderr
    assert (shell(COPY).returncode == 0) == copies_are_writable
    # The advice of the troubleshooting guide works in each case.
    assert shell('cp -r "$0" other; chmod -R u+w other; rm -r other').returncode == 0
    if name == "several":
        assert shell('cp -r "$0" parent; rm -r parent', "models").returncode == 0
