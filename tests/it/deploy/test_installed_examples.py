# SPDX-License-Identifier: Apache-2.0
"""The examples as `meson install` lays them out for the Debian package, the RPM package and the archive."""

import pathlib
import subprocess
import sys

from support.paths import ROOT


def test_the_installed_examples_find_the_python_package(work):
    subprocess.run(["meson", "install", "-C", ROOT + "/build", "--no-rebuild", "--skip-subprojects", "--quiet",
                    "--destdir", work + "/root"], check=True)
    [examples] = pathlib.Path(work, "root").glob("**/share/doc/zcache/examples")
    for name in "image_folder.py", "two_nodes.py":
        subprocess.run([sys.executable, "-E", "-s", examples / name, "--help"], cwd="/", check=True)
    # installing.md gives this path to other programs.
    subprocess.run([sys.executable, "-S", "-c", "import zcache; zcache.background_saver"], cwd="/",
                   env={"PYTHONPATH": str(examples)}, check=True)
