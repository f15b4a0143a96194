# SPDX-License-Identifier: Apache-2.0
"""Tests of what the commands show to a person, and of the path lists that people write."""

import json
import os
import pathlib
import re
import shutil
import subprocess

import pytest
from servers.s3 import free_port
from support.loopback import Nodes
from support.paths import ROOT
from support.terminal import ENV, LEAVE, Terminal, plain
from support.webhdfs import HdfsGateway
from support.zcache import wait_for

pytestmark = pytest.mark.in_default

NAMES = ["a", "b c", "ü"]


@pytest.fixture
def source(work):
    os.mkdir(work + "/source")
    for name in NAMES:
        pathlib.Path(work, "source", name).write_bytes(os.urandom(1 << 20))
    return f"file://{work}/source"


def on_terminal(zc, *arguments):
    """Returns the lines that a command prints on a terminal of 80 columns."""
    with Terminal([zc.binary, *arguments], {**zc.env, **ENV}) as terminal:
        assert terminal.finish() == 0
        return plain(terminal.output().split(LEAVE)[-1]).splitlines()


@pytest.mark.parametrize("command", ["mount", "serve"])
def test_short_help_fits_one_screen_and_long_help_has_groups(zc, command):
    short, full = (zc.ok(command, option).stdout for option in ("-h", "--help-all"))
    assert len(short.splitlines()) < 24 and "--cache-size" in short and "--chunk-size" not in short
    assert max(map(len, (short + full + zc.ok("--help").stdout).splitlines())) <= 80
    groups = dict(re.findall(r"^(\w.*):\n((?: .*\n)+)", full, re.M))
    assert "--chunk-size SIZE" in groups["Cache"] and "--join" in groups["Cluster"]
    ungrouped = re.findall(r"^.{6}(--\S+)", groups["Options"], re.M)
    assert ungrouped == ["--config", "--foreground", "--help"], "a new option needs a .group"


def test_each_help_of_mount_adds_options_to_the_shorter_one(zc):
    short, usual, full = (set(re.findall(r"^  (?:-\w,|   ) --([\w-]+)", zc.ok("mount", option).stdout, re.M))
                          for option in ("-h", "--help", "--help-all"))
    assert short < usual < full and len(short) == 12 and len(full - usual) == 17
    page = pathlib.Path(ROOT, "man/zcache-mount.1").read_text().replace("\\-", "-")
    tuning = page.partition(".SS Tuning")[2].partition(".SH")[0]
    assert {name for entry in re.findall(r"^\.TP\n(.*)", tuning, re.M) for name in re.findall(r"--([\w-]+)", entry)} \
        == full - usual
    assert "--s3-gateway" in zc.ok("serve", "-h").stdout.partition("Common options")[2]


def test_status_starts_with_a_summary(zc, source):
    server = zc.serve(source, "--prefetch", "off")
    server.read("a")
    server.warm("a")
    server.read("a")
    assert re.match(r".*\n  health +healthy\n  cached +1.0 MiB of 2.0 GiB.*\n  hit ratio +50.0%.*\n  bottleneck ",
                    zc.ok("status", server).stdout)


def test_status_of_a_degraded_node_starts_with_the_problem(zc, source):
    nodes = Nodes(zc)
    assert "DEGRADED: no other node" in zc.ok("status", nodes.start(2, source, serve=True)).stdout.splitlines()[1]


def test_status_says_that_the_hit_ratio_omits_the_kernel_view(zc, source):
    mount = zc.mount(source, "--frozen", "--kernel-view=auto")
    assert "not counted" not in zc.ok("status", mount).stdout
    mount.warm()
    bypassed = mount.status()["kernel_view"] == "on"
    assert bool(re.search(r"hit ratio.*\n +not counted .*bypass the daemon", zc.ok("status", mount).stdout)) == bypassed
    zc.serve(source)
    lines = on_terminal(zc, "top", "-n1", "-i100ms", mount.join("a"))
    assert max(map(len, lines)) <= 80 and mount.path[-15:] in lines[0] and "@" not in "".join(lines)
    assert ("not counted" in "".join(lines)) == bypassed


def test_one_of_anything_is_singular(zc, source, work):
    for name in NAMES[1:]:
        os.unlink(f"{work}/source/{name}")
    node = Nodes(zc).start(1, f"/data={source}", serve=True)
    data = node.join("data")
    node.read("data/a")
    pathlib.Path(work, "before").write_text(zc.ok("status", "--json", "--cluster", node).stdout)
    for command in (["warm", data], ["status", data], ["status", "--cluster", "--cached", data], ["pin", data],
                    ["status", node], ["source", "list", node], ["snapshot", "save", f"{work}/snapshot", node],
                    ["status", "--cluster", "--since", f"{work}/before", node], ["free", data]):
        result = zc.run(*command)
        text = result.stdout
        assert re.search(r"\b1 [a-z]", text), result
        assert not re.search(r"(?<![\w.,])1 (\w\w+[^s ]s\b|left.* they)", text), result


@pytest.mark.parametrize("time", ["5m", "yesterday"])
def test_since_explains_that_it_takes_a_file(zc, source, time):
    zc.fails("status", "--since", time, zc.serve(source), status=1, words="not a time: run 'zcache status --json")


def test_the_remedy_for_missing_credentials_precedes_the_providers(zc, work):
    zc.fails("serve", "--cache-dir", work, "--hdfs-gateway", free_port(), "--endpoint-url", "http://127.0.0.1:1",
             "s3://bucket", f"@c{os.getpid()}", words=r"no AWS credentials found\. Set AWS_ACCESS_KEY_ID .* Tried: ")


def test_doctor_reports_the_machine_once(zc, source, work):
    arguments = ["doctor", "--cache-dir", work, f"/a={source}", f"/b={source}", f"{work}/absent"]
    text = zc.run(*arguments).stdout
    assert text.count("\nthis machine\n") == len(re.findall("FAILED +mount point", text)) == 1
    assert "shown above" in text.split("looks at /b")[1] and "it would mount" not in text
    assert zc.run(*arguments, "--json").stdout.count('"step": "mount point"') == 2


def test_top_counts_the_bytes_that_were_read(zc, source):
    """The ratio of the two rates does not depend on the interval, but a sample may split a request."""
    gateway = HdfsGateway(zc, source, serve=True)
    gateway.mount.warm()
    with subprocess.Popen([zc.binary, "top", "--json", "-i100ms", gateway.mount], env=zc.env,
                          stdout=subprocess.PIPE) as top:
        def shows_a_read_of_1000_bytes():
            assert len(gateway.ask("/a", "OPEN", length=1000, data="true")[2]) == 1000
            [sample] = json.loads(top.stdout.readline())
            return sample["opens_per_s"] and round(sample["served_bytes_per_s"] / sample["opens_per_s"]) == 1000

        try:
            wait_for(shows_a_read_of_1000_bytes)
        finally:
            top.terminate()


@pytest.mark.parametrize("layout", ["{}\r{}\r{}", "{}\r{}\r{}\r", '"{}"\r"{}"\r"{}"\r', "{}\r\r{}\n{}\r\n",
                                    "\ufeff{}\r {} \n\r{}"], ids=["cr", "final-cr", "quoted", "mixed", "bom"])
def test_warm_accepts_a_list_with_any_line_ending(zc, source, work, layout):
    server, paths = zc.serve(source), pathlib.Path(work, "list")
    paths.write_bytes(layout.format(*map(server.join, NAMES)).encode())
    assert "warmed 3 files" in zc.ok("warm", "-f", paths).stdout


def test_a_carriage_return_in_a_name_is_no_line_end(zc, source, work):
    pathlib.Path(work, "source/a\rb").write_bytes(b"x")
    mount, paths = zc.mount(source), pathlib.Path(work, "list")
    paths.write_bytes(f"{mount}/a\rb\n".encode())
    assert "warmed 1 file" in zc.ok("warm", "-f", paths).stdout
    paths.write_bytes(f"{mount}/a\r{mount}/a\r/absent\r".encode())
    zc.fails("warm", "-f", paths, words="line 3: '/absent'")


@pytest.mark.needs("fuse")
@pytest.mark.parametrize("name, shown", [("a\033[31m\nb", r"a\x1b[31m\x0ab"), ("ü\x9b\x7f\r", r"ü\xc2\x9b\x7f\x0d")])
def test_an_unmount_escapes_the_names_of_files_processes_and_mounts(zc, work, source, name, shown):
    pathlib.Path(work, "source", name).touch()
    program = shutil.copy(shutil.which("sleep"), os.path.join(work, "source", "!" + name))
    point, cache = zc.place(name)
    m = zc.mount(source, point=point, cache=cache)
    with open(m.join(name), "rb") as file:
        holder = subprocess.Popen(["sleep", "600"], executable=program, stdin=file)
    try:
        said = zc.fails("umount", m).stderr.split("\n")
    finally:
        holder.kill()
        holder.wait()
    assert said == [f"zcache: '{work}/{shown}' is in use by 1 process; --force unmounts it anyway",
                    f"  {holder.pid} (!{shown}): {work}/{shown}/{shown}", ""]
    assert m.umount().returncode == 0
    assert zc.fails("umount", m).stderr == f"zcache: '{work}/{shown}' is not a mount of zcache\n"
