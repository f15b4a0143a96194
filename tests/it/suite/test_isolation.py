# SPDX-License-Identifier: Apache-2.0
"""The tests depend neither on their caller's settings nor on the checkout's location. tests/checkouts shows that for
the whole default tier."""

import os
import shlex
import subprocess
from pathlib import Path

import pytest
from support.paths import ROOT, cover

pytestmark = pytest.mark.in_default


def test_tests_inherit_their_options_and_no_settings(tmp_path):
    (tmp_path / ".aws").mkdir()
    env = {"PATH": os.environ["PATH"], "HOME": str(tmp_path), "KILLS": "7", "AWS_PROFILE": "mine", "http_proxy": "mine",
           "ZCACHE_CACHE_SIZE": "mine", "SOME_OTHER_TOOL": "mine"}
    lines = subprocess.check_output([ROOT + "/scripts/test", "exec", "sh", "-c", "umask; ls -A ~; env"], env=env,
                                    umask=0o077, text=True).splitlines()
    assert lines[0] == "0022" and "KILLS=7" in lines
    assert [line for line in lines if line == ".aws" or line.endswith("=mine")] == []


@pytest.mark.needs("network")
def test_a_covered_directory_keeps_the_checkout_below_it(tmp_path):
    checkout = tmp_path / "it's a checkout"
    checkout.mkdir()
    Path(checkout, "kept").touch()
    Path(tmp_path, "hidden").touch()
    script = cover(str(tmp_path), keep=[checkout]) + f"find {shlex.quote(str(tmp_path))} -type f -printf %f"
    assert subprocess.check_output(["unshare", "--mount", "sh", "-c", script], text=True) == "kept"
