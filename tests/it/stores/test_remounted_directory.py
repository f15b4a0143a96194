# SPDX-License-Identifier: Apache-2.0
"""A directory source whose file system is lazily unmounted waits for the next mount, and continues there."""

import os
import pathlib
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest
from support.zcache import wait_for


@pytest.mark.needs("root")
@pytest.mark.parametrize("below", ["", "project"], ids=["mount point", "subdirectory"])
@pytest.mark.parametrize("gap", [False, True], ids=["idle", "busy"])
def test_the_source_continues_on_the_next_file_system_at_its_path(zc, work, below, gap):
    old, new, point = (pathlib.Path(work, name) for name in ("old", "new", "point"))
    for top in old, new, point:
        (top / below / "dir").mkdir(parents=True)
        (top / below / "dir" / top.name).touch()

    def mount(top):
        subprocess.run(["mount", "--bind", top, point], check=True)

    def detach():
        subprocess.run(["umount", "--lazy", point], check=True)

    def save():
        pathlib.Path(m.join("model")).write_bytes(b"weights")

    mount(old)
    m = zc.mount(f"file://{point / below}", "--writable", "--prefetch", "off")
    assert os.listdir(m) == ["dir"]
    detach()
    with ThreadPoolExecutor(1) as pool:
        saving = pool.submit(save) if gap else None
        if saving:
            wait_for(lambda: saving.done() or f"mount it again at {point}" in str(m.status()["sources"][0]["health"]))
        mount(new)
        try:
            (saving or pool.submit(save)).result()
            assert os.listdir(m.join("dir")) == ["new"]
        finally:
            detach()
    assert [top for top in (old, new, point) if (top / below / "model").exists()] == [new]
