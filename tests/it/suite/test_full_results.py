# SPDX-License-Identifier: Apache-2.0
"""The results that scripts/test keeps for the parts of `full`, in a checkout whose build and parts are trivial."""

import os
import shutil
import subprocess

import pytest

from support.paths import ROOT


@pytest.fixture(name="checkout")
def checkout_fixture(tmp_path):
    root = tmp_path / "checkout"
    shutil.copytree(os.path.join(ROOT, "scripts"), root / "scripts")
    shutil.copytree(os.path.join(ROOT, "subprojects"), root / "subprojects",
                    ignore=lambda _, names: [name for name in names if not name.endswith(".wrap")])
    shutil.copy(os.path.join(ROOT, ".gitignore"), root)
    (root / "tests").mkdir()
    for name in "scripts/build", "tests/image", "tests/distros":
        (root / name).write_text("#!/bin/sh\n")
        (root / name).chmod(0o755)
    subprocess.run(["git", "init", "-q"], cwd=root, env={"PATH": os.environ["PATH"]}, check=True)
    return root


def run(checkout, *arguments, **variables):
    env = {"PATH": os.environ["PATH"], "HOME": str(checkout.parent), "NO_SETUP": "1", **variables}
    return subprocess.run([checkout / "scripts/test", *arguments], env=env, stdout=subprocess.PIPE, text=True,
                          check=False)


def test_a_failed_build_fails_the_run_although_the_next_part_builds(checkout):
    (checkout / "scripts/build").write_text("#!/bin/sh\n! mkdir build\n")
    assert run(checkout, "full-image", "full-distros").returncode == 1
    assert {"full-image", "full-distros"} & set(run(checkout, "left").stdout.split()) == {"full-image"}


@pytest.mark.parametrize("variable", ["ZCACHE", "KILLS", "PYTEST_ADDOPTS"])
def test_a_part_that_passes_with_other_settings_is_still_left(checkout, variable):
    assert run(checkout, "full-image", **{variable: "1"}).returncode == 0
    assert "full-image" in run(checkout, "left").stdout.split()
