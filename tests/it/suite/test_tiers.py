# SPDX-License-Identifier: Apache-2.0
"""The lists of support/tiers.py name only tests that exist, so that a rename cannot drop a test from its tier."""

import pathlib
import re

import pytest
from support import tiers

AREAS = pathlib.Path(__file__).parent.parent


def test_listed_areas_and_files_exist():
    paths = [f"{area}/test_{name}.py" for area, names in tiers.FILES.items() for name in names.split()]
    assert [path for path in [*paths, *tiers.GATE_AREAS] if not (AREAS / path).exists()] == []


@pytest.mark.parametrize("table", [tiers.TESTS, tiers.GATE_TESTS], ids=["default", "gate"])
def test_listed_tests_exist(table):
    for file, names in table.items():
        [path] = AREAS.glob(f"*/{file}")
        defined = re.findall(r"def (test_\w+)\(", path.read_text(encoding="utf-8"))
        assert {name.partition("[")[0] for name in names} <= set(defined), file
