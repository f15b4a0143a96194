# SPDX-License-Identifier: Apache-2.0
"""tests/README.md names only tests that exist, and omits no directory and no numbered guarantee."""

import pathlib
import re

import pytest
from support.paths import ROOT

pytestmark = pytest.mark.in_default

TESTS = pathlib.Path(ROOT, "tests")
README = (TESTS / "README.md").read_text(encoding="utf-8")


def test_every_path_exists():
    """Commands name a path from the top directory, and the text names it from tests."""
    in_commands = re.findall(r"(?<=[ `])tests/([\w./-]+)", README)
    in_text = re.findall(r"`((?!scripts/|tests/|build/)[\w-]+/[\w./-]*)`", README)
    locations = re.findall(r"\| `([\w-]+)` \| `", README)
    assert in_commands and in_text and locations
    assert [path for path in in_commands + in_text + locations if not (TESTS / path).exists()] == []


def test_every_named_test_is_in_its_file():
    named = re.findall(r"(it/[\w/]+\.py)(?:::|` \| `)(test_\w+)", README)
    assert [name for _, name in named] == re.findall(r"(?<!/)\btest_\w+", README) != []
    assert [name for file, name in named if f"def {name}(" not in (TESTS / file).read_text(encoding="utf-8")] == []


def test_every_directory_of_integration_tests_has_a_row():
    directories = {path.parent.relative_to(TESTS) for path in TESTS.glob("it/**/test_*.py")}
    assert directories and [directory for directory in directories if f"`{directory}/" not in README] == []


def test_every_numbered_guarantee_has_a_row():
    reference = "".join(page.read_text(encoding="utf-8") for page in pathlib.Path(ROOT, "docs/reference").glob("*.md"))
    guarantees = re.findall(r"^(\d+\.) \*\*(.*?)\.\*\*", reference, re.M)
    assert guarantees and guarantees == re.findall(r"^\| (\d+\.) (.*?) \| `it/.*` \| `test_\w+` \|$", README, re.M)
