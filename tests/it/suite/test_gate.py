# SPDX-License-Identifier: Apache-2.0
"""The gate names a failure at once, always ends with its summary, and remembers the tree on which it has passed."""

import re
import signal
import subprocess

import pytest
from support.paths import ROOT
from support.tiny_project import TinyProject
from support.zcache import alive, wait_for

pytestmark = pytest.mark.in_gate

PARTS = [f"ci-{name}" for name in ("style", "tidy", "simulations", "fuzz", "asan", "default", "integration")]
PASSES = """
import os

def test_of_the_default_tier():
    pass

@pytest.mark.extended
@pytest.mark.in_gate
def test_of_the_gate():
    assert not os.path.exists("../broken")
"""


@pytest.fixture(name="gate")
def gate_fixture(work):
    """A project whose gate passes. Of its linters, only the format check is real."""
    project = TinyProject(work, PASSES)
    project.env["XDG_CACHE_HOME"] = work
    project.configure_with("")
    project.write("meson.build", "project('tiny')\n"
                  "foreach name : ['unit', 'sim']\ntest(name, find_program('true'), suite: name)\nendforeach\n")
    project.write("tests/it/support/releases.py", "")
    project.write_script("tests/minimal-system", 'exec "$@"')
    for name in "scripts/check-layers", "scripts/check-unused", "scripts/lint", "tests/check-layers-catches", \
            "../zcache/bin/actionlint":
        project.write_script(name, "")
    subprocess.run(["git", "init", "--quiet"], cwd=project.top, check=True)
    return project


def test_the_gate_stops_after_a_format_error_unless_it_is_to_keep_going(gate):
    gate.write("not_yet_added.c", "int  x ;\n")
    status, lines = gate.run("scripts/test ci")
    assert status == 1 and lines[-1].endswith(" passed, 1 failed") and lines[-3].startswith("failed in format")
    assert not (gate / "build").exists() and gate.run("scripts/test left ci") == (0, PARTS)
    assert gate.run("scripts/test --keep-going ci")[0] == 1
    assert gate.run("scripts/test left ci") == (0, ["ci-style"])


def test_nothing_is_left_only_while_the_last_verdict_on_this_tree_is_a_pass(gate):
    assert gate.run("scripts/test ci")[0] == 0
    assert gate.run("scripts/test left ci") == (0, [])
    assert gate.run("touch new && scripts/test left ci && rm new") == (0, PARTS)
    assert gate.run("git add --all && scripts/test left ci") == (0, [])
    status, lines = gate.run("touch ../broken && scripts/test ci")  # runs although nothing is left
    assert status == 1 and lines[-2].endswith("::test_of_the_gate")
    assert gate.run("scripts/test left ci") == (0, ["ci-integration"])
    assert gate.run("rm ../broken && ZCACHE_MODEL_SEED=2 scripts/test ci-integration")[0] == 0
    assert gate.run("scripts/test left ci") == (0, ["ci-integration"])


def test_another_run_in_the_checkout_takes_no_failure_from_the_gate(gate):
    gate.write("misformatted.c", "int  x ;\n")
    gate.write_script("scripts/lint", "scripts/test")
    status, lines = gate.run("scripts/test ci")
    assert status == 1 and lines[-3].startswith("failed in format") and lines[-1].endswith(" passed, 1 failed")


def test_the_record_of_a_tree_adds_nothing_to_the_repository(gate):
    """Files that root adds there would break the commits of the checkout's owner."""
    before = sorted((gate / ".git").rglob("*"))
    assert gate.run("scripts/test left ci") == (0, PARTS) and sorted((gate / ".git").rglob("*")) == before


FAILS_AND_WAITS = """
import os, pathlib, subprocess, threading, time

def test_that_fails():
    thread = threading.Thread(target=open, args=["no such file"])
    thread.start()
    thread.join()
    assert "this" == "that"

def test_that_waits():
    daemon = subprocess.check_output("setsid sleep 3000 >&- & echo $!", shell=True)
    pathlib.Path("pid").write_bytes(daemon)
    os.rename("pid", "daemon")
    time.sleep(3000)
"""


def read_until(process, text):
    for line in process.stdout:
        print("|", line, end="")
        if text in line:
            return
    pytest.fail(f"the output lacks {text}")


@pytest.mark.parametrize("ending", [signal.SIGTERM, signal.SIGINT], ids=["SIGTERM", "SIGINT"])
def test_a_failure_is_printed_at_once_and_a_run_that_is_cut_off_has_a_summary(work, ending):
    project = TinyProject(work, FAILS_AND_WAITS)
    with project.start("exec scripts/test") as run:
        read_until(run, "FAILED tests/it/area/test_tiny.py::test_that_fails")
        read_until(run, "assert 'this' == 'that'")
        read_until(run, "FileNotFoundError")
        wait_for((project / "daemon").exists, 600)
        run.send_signal(ending)
        summary = run.stdout.read()
    assert run.returncode == 1 and "::test_that_fails\n" in summary and f"cut off by {ending.name}" in summary, summary
    assert re.search(r"\n2 passed, [23] failed\n$", summary), summary  # The controller may know the waiting test.
    wait_for(lambda: not alive(int((project / "daemon").read_text())), message="a daemon outlives the run")


def test_a_failed_unit_test_is_printed_at_once_and_a_running_one_is_named(work):
    project = TinyProject(work, "")
    project.write_script("waits", "touch waiting; exec sleep 3000")
    project.write("meson.build", "project('tiny')\ntest('unit-false', find_program('false'))\n"
                  "test('unit-waits', find_program('waits'), timeout: 0)\n")
    with project.start("exec scripts/test") as run:
        read_until(run, "unit-false")
        wait_for((project / "build/waiting").exists, 600)
        run.terminate()
        summary = run.stdout.read()
    assert " unit-false\n" in summary and " unit-waits\n" in summary, summary
    assert summary.endswith("\n1 passed, 3 failed\n"), summary


@pytest.mark.parametrize("script", ["scripts/setup", "scripts/build"])
def test_the_deadline_ends_any_step_with_a_summary(work, script):
    """A process that the run cannot end, like one in a hung mount, keeps the step's output open."""
    project = TinyProject(work, "")
    project.write_script("scripts/setup", "")
    project.write_script("tests/servers/install", "")
    project.write_script(script, "setsid -f tail --pid=$WATCHED -f /dev/null; exec sleep 3000")
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as watched:
        status, lines = project.run(f"NO_SETUP= WATCHED={watched.pid} TEST_DEADLINE=2 scripts/test")
    assert status == 1 and lines[-1].endswith(" passed, 1 failed") and "deadline of 2 s" in lines[-3]


def test_a_failed_setup_has_a_summary(work):
    project = TinyProject(work, "")
    project.write_script("scripts/setup", "echo no mirror; exit 1")
    status, lines = project.run("NO_SETUP= scripts/test")
    assert (status, lines[-1]) == (1, "0 passed, 1 failed") and "no mirror" in lines


USES_THE_GATES_DEPENDENCIES = """
import importlib, os, subprocess
from servers.s3 import BIN

@pytest.mark.parametrize("name", ["boto3", "numpy"])
def test_package(name):
    importlib.import_module(name)

@pytest.mark.parametrize("name", ["curl", "rsync", BIN + "/versitygw", BIN + "/actionlint"], ids=os.path.basename)
def test_program(name):
    subprocess.run([name, "--version"], check=True)
"""


@pytest.mark.needs("root")
def test_the_gate_fails_a_default_test_that_uses_a_package_a_program_or_a_download_of_the_gate(work):
    project = TinyProject(work, USES_THE_GATES_DEPENDENCIES)
    assert project.run("scripts/test")[0] == 0
    status, lines = project.run("git init --quiet && scripts/test ci-default")
    commands = [lines[i + 1] for i, line in enumerate(lines) if line.startswith("failed in ")]
    assert status == 1 and [re.search(r"\[(\w+)]", line)[1] for line in commands] == ["numpy", "rsync", "actionlint"]
    status, lines = project.run(commands[0])
    assert status == 1 and "No module named 'numpy'" in "".join(lines)


@pytest.mark.needs("root")
def test_no_command_adds_to_the_minimal_system():
    places = "/usr/bin/added /root/.cache/zcache/bin/added /tmp/added"
    subprocess.run([ROOT + "/tests/minimal-system", "sh", "-c", f"touch {places}; ls /tmp/added"], check=True)
    assert subprocess.check_output([ROOT + "/tests/minimal-system", "sh", "-c", f"! ls {places}"]) == b""
