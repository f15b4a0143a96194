# SPDX-License-Identifier: Apache-2.0
"""Tests get their tiers from markers, and the remaining lists of names cannot lose a test to a rename."""

import pathlib
import re

import pytest
from support import tiers
from support.paths import ROOT

pytestmark = pytest.mark.in_default


def test_the_areas_of_the_gate_exist():
    assert [area for area in tiers.GATE_AREAS if not (tiers.TOP / area).is_dir()] == []


def test_only_existing_tests_of_exempt_files_are_listed():
    exempt = pathlib.Path(ROOT, "scripts/lint-exempt").read_text(encoding="utf-8").split()
    for name in tiers.MARKERS_OF_EXEMPT_FILES:
        file, _, test = name.partition("::")
        assert f"tests/it/{file}" in exempt, f"put the markers of {name} into its file"
        assert not test or f"def {test}(" in (tiers.TOP / file).read_text(encoding="utf-8"), name


@pytest.mark.parametrize("user", ["scripts/test", "tests/it/conftest.py"])
def test_each_file_that_is_selected_or_scheduled_by_name_exists_once(user):
    files = [path.name for path in tiers.TOP.rglob("test_*.py")]
    named = re.findall(r"\btest_\w+\.py", pathlib.Path(ROOT, user).read_text(encoding="utf-8"))
    assert named and [name for name in named if files.count(name) != 1] == []
