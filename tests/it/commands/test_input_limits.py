# SPDX-License-Identifier: Apache-2.0
"""Commands refuse what exceeds a limit, and leave the mount working."""

import contextlib
import os
import subprocess
from pathlib import Path

import pytest

pytestmark = pytest.mark.needs("fuse")


@pytest.mark.parametrize("limit", [1024, 2048])
def test_a_source_that_would_exhaust_the_open_files_is_refused(zc, stores, new_bucket, limit):
    store, files = stores.get("versitygw"), {str(number): os.urandom(100) for number in range(300)}
    url = "s3://" + new_bucket(store, {f"{source}/{name}": data for source in "az" for name, data in files.items()})
    m = zc.mount([f"/first={url}/a"], server=store, prefix=["prlimit", f"--nofile={limit}:{limit}"])
    for added in range(limit):
        result = zc.run("source", "add", m, f"/{added}={url}/z", env=store.env())
        if result.returncode:
            break
    assert added >= 8 and "ulimit -n" in result.stderr and not os.path.exists(m.join(str(added)))
    zc.ok("source", "remove", m, "/0")
    zc.ok("source", "remove", m, "/1")
    zc.ok("source", "add", m, f"/last={url}/z", env=store.env())
    for source in "first", "last":
        with contextlib.ExitStack() as stack:
            opened = {name: stack.enter_context(open(m.join(f"{source}/{name}"), "rb")) for name in files}
            assert {name: file.read() for name, file in opened.items()} == files


@pytest.mark.parametrize(("filler", "message"), [(b"x", "longer than any path"), (b" ", "longer than any path"),
                                                 (b"x\0", "NUL byte")])
@pytest.mark.parametrize("before", [0, 2])
def test_an_overlong_line_is_refused_before_its_end(zc, work, filler, message, before):
    Path(work, "source").mkdir()
    Path(work, "source/a").write_text("a")
    m = zc.mount(f"file://{work}/source")
    with subprocess.Popen([zc.binary, "warm", "--files-from", "-"], env=zc.env, stdin=subprocess.PIPE,
                          stderr=subprocess.PIPE, bufsize=0) as warm:
        warm.stdin.write(f"{m.join('a')}\n".encode() * before + filler * 20_000)
        assert warm.wait(120) == 1
        said = warm.stderr.read().decode()
    assert message in said and f"line {before + 1}" in said


@pytest.mark.parametrize("ending", ["\n", "\r\n", "\r"])
def test_a_long_list_of_short_lines_is_accepted(zc, work, ending):
    Path(work, "source").mkdir()
    for number in range(1000):
        Path(work, f"source/{number}").write_text("a")
    m = zc.mount(f"file://{work}/source")
    Path(work, "list").write_bytes(ending.join(m.join(str(number)) for number in range(1000)).encode())
    assert "warmed 1,000 files" in zc.ok("warm", "--files-from", f"{work}/list").stdout
