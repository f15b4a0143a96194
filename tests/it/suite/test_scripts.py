# SPDX-License-Identifier: Apache-2.0
"""Every script explains itself, and starts no work for arguments that it does not know."""

import os
import re
import subprocess
from pathlib import Path

import pytest
from support.paths import ROOT

# The other directories have only the workloads and stand-ins that tests run.
DIRECTORIES = [".ci", "scripts", "deploy/portable", "tests", "tests/bench", "tests/fuzz", "tests/kube", "tests/servers",
               "tests/sim/writes"]
SCRIPTS = sorted(str(path.relative_to(ROOT)) for directory in DIRECTORIES for path in Path(ROOT, directory).iterdir()
                 if path.is_file() and not path.suffix and os.access(path, os.X_OK))


def run(script, *arguments):
    return subprocess.run([Path(ROOT, script), *arguments], stdin=subprocess.DEVNULL, capture_output=True, text=True,
                          check=False)


@pytest.mark.parametrize("script", SCRIPTS)
def test_a_script_answers_help_and_refuses_an_unknown_option(script):
    helped, refused = run(script, "--help"), run(script, "--no-such-option")
    assert helped.returncode == 0 and os.path.basename(script) in helped.stdout, helped
    assert refused.returncode > 0 and "Traceback" not in refused.stderr, refused
    assert "--no-such-option" in refused.stderr or "usage:" in refused.stderr, refused


@pytest.mark.parametrize("command", [".ci/run nightly", "scripts/install --remove all", "scripts/test fast",
                                     "scripts/lint missing.c", "tests/servers/install full", "tests/systemd many"])
def test_a_script_refuses_an_unknown_word(command):
    refused = run(*command.split())
    assert refused.returncode == 1 and command.split()[-1] in refused.stderr and not refused.stdout, refused


@pytest.mark.in_gate
def test_a_build_in_a_checkout_names_its_commit(zc):
    """The default tier cannot demand this, because it does not install git."""
    assert re.fullmatch(r"zcache [0-9.]+ \([0-9a-f]+(-dirty)?\)\n", zc.ok("--version").stdout)
    assert re.fullmatch(r"[0-9a-f]+(-dirty)?\n", run("scripts/commit").stdout)
