# SPDX-License-Identifier: Apache-2.0
"""The advice for a job that writes to a read-only source. Each test follows it."""

import errno
import os
import re
import shlex
from pathlib import Path

import pytest

pytestmark = [pytest.mark.needs("fuse"), pytest.mark.in_gate]

CHANGES = [lambda path: (path / "new").touch(), lambda path: (path / "file").write_text("x"),
           lambda path: (path / "dir").mkdir(), lambda path: (path / "file").rename(path / "other")]


@pytest.fixture
def sources(work):
    for name in "a", "b":
        os.mkdir(f"{work}/{name}")
        Path(work, name, "file").touch()
    return [f"/my data=file://{work}/a", f"/out=file://{work}/b"]


def follow(options, advice):
    added, *dropped = advice.split(" and without ")
    return [option for option in options if option.partition("=")[0] not in dropped] + shlex.split(added)


@pytest.mark.parametrize("frozen", [[], ["--frozen=/my data"]], ids=["read-only", "frozen"])
def test_the_status_names_the_option_after_a_refused_write(zc, sources, frozen):
    options = ["--writable=/out", "--kernel-view", "off", *frozen]
    m = zc.mount(sources, *options)
    assert "--writable" not in zc.ok("status", m).stdout
    for count, change in enumerate(CHANGES, 1):
        with pytest.raises(OSError) as refused:
            change(Path(m, "my data"))
        assert refused.value.errno == errno.EROFS
        assert m.status()["sources"][0]["fetch"]["refused_writes"] >= count
    shown = zc.ok("status", m).stdout
    [advice] = re.findall(r"/my data is read-only and has refused \d+ writes: .* mount with (.*)", shown)
    writable = zc.mount(sources, *follow(options, advice))
    for change in CHANGES:
        change(Path(writable, "my data"))


def run(zc, arguments, script):
    point, cache = zc.place()
    return zc.run("run", "--cache-dir", cache, "--log-directory", zc.logs, *arguments, point, "--",
                  "sh", "-c", script, point)


@pytest.mark.parametrize(("options", "several"), [([], False), (["--frozen"], False), (["--read-only"], False),
                                                  (["--writable=/out"], True), ([], True)], ids=str)
def test_a_failed_job_names_the_option(zc, work, sources, options, several):
    words = sources if several else [f"file://{work}/a"]
    save = f'echo result > "$0/{"my data/" * several}file"'
    failed = run(zc, [*options, *words], save)
    assert failed.returncode == 2 and "Read-only file system" in failed.stderr
    advice = failed.stderr.splitlines()[-3].partition("'Read-only file system', run it with ")[2]
    advice = advice.replace("/PATH for that source", "'/my data'")
    assert run(zc, [*follow(options, advice), *words], save).returncode == 0
    assert Path(work, "a/file").read_text() == "result\n"


@pytest.mark.parametrize(("options", "script"), [([], "true"), ([], "kill -KILL $$"), ([], "/no/such/program"),
                                                 (["--writable=/out"], "false")], ids=str)
def test_other_jobs_get_no_advice(zc, sources, options, script):
    said = run(zc, [*options, *sources], script).stderr
    assert "zcache: downloaded" in said and "--writable" not in said
