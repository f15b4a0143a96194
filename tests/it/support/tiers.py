# SPDX-License-Identifier: Apache-2.0
"""The rules that derive each integration test's tier from its area and its markers, which pytest.ini describes.

The tests of the default tier cover each part of the product in about two minutes on two cores, and need only the
packages of `scripts/setup --default-tests`. The gate, `.ci/run`, adds the areas in which a fault loses data.
`scripts/test nightly` runs all tests that are not marked `full`."""

import functools
import pathlib
import re

import pytest

TOP = pathlib.Path(__file__).resolve().parent.parent
# The gate has these areas, without their cases on Hadoop and Ceph.
GATE_AREAS = {"cache", "metadata", "read", "upgrade", "write"}
# A case on one of these servers only repeats another case, so it is left to `scripts/test full`.
FURTHER_SERVERS = {"minio", "seaweedfs", "httpfs"}

IN_DEFAULT, IN_GATE, FULL_CASES = pytest.mark.in_default, pytest.mark.in_gate, pytest.mark.full_cases
# The files in scripts/lint-exempt are not edited, so their tier markers are here, by FILE or FILE::TEST.
MARKERS_OF_EXEMPT_FILES = {
    "applications/test_torch.py::test_an_epoch_after_warm_asks_nothing": [FULL_CASES("versitygw")],
    "cache/test_crash.py::test_damaged_files_after_a_kill": [FULL_CASES("scribbled", "grown")],
    "cache/test_crash.py::test_damaged_index": [FULL_CASES("truncate_all", "scribble_all", "scribble_some", "text")],
    "cache/test_disk.py::test_disk_that_cannot_be_read": [FULL_CASES("large/forty")],
    "cluster/test_cluster.py::test_a_node_is_killed_while_all_read": [IN_GATE, FULL_CASES("release")],
    "cluster/test_cluster.py::test_commands_for_all_nodes": [FULL_CASES("release")],
    "cluster/test_cluster.py::test_each_byte_is_read_from_the_store_once": [IN_DEFAULT],
    "cluster/test_cluster.py::test_without_the_key_there_is_nothing": [IN_GATE],
    "cluster/test_member_cluster.py": [IN_DEFAULT],
    "commands/test_commands.py": [IN_DEFAULT],
    "commands/test_doctor.py": [IN_DEFAULT],
    "metadata/test_metadata.py": [IN_DEFAULT],
    "mount/test_errors.py": [IN_DEFAULT],
    "mount/test_mount.py": [IN_DEFAULT],
    "mount/test_names.py": [IN_DEFAULT],
    "mount/test_users.py": [IN_DEFAULT],
    "read/test_read.py::test_every_byte_from_any_store": [IN_DEFAULT],
    "stores/test_contract.py": [IN_DEFAULT],
    "stores/test_hdfs.py::test_a_file_of_many_blocks": [IN_GATE],
    "stores/test_hdfs.py::test_a_large_directory_comes_in_pages": [IN_GATE],
    "stores/test_hdfs.py::test_append_and_truncate_are_seen": [IN_GATE],
}


@functools.cache
def _file(path):
    return path.resolve().relative_to(TOP).as_posix()


def has_default_tests(path):
    """Decides without importing the file, which may need packages that the default tier does not install."""
    return "mark.in_default" in path.read_text(encoding="utf-8") or any(
        name.partition("::")[0] == _file(path) and IN_DEFAULT in markers
        for name, markers in MARKERS_OF_EXEMPT_FILES.items())


def _parameters(item):
    return set(re.split(r"[\[\]-]", item.name))


def _is_marked(item, *markers):
    return any(map(item.get_closest_marker, markers))


def _is_repetition(item):
    cases = [f"{item.originalname}[{case}]" for marker in item.iter_markers("full_cases") for case in marker.args]
    return item.name in cases or bool(_parameters(item) & FURTHER_SERVERS)


def _needs_hadoop_or_ceph(item):
    return bool(item.get_closest_marker("hdfs") or "shell" in item.fixturenames
                or {"ceph", "knox", "webhdfs"} & _parameters(item))


def assign(item):
    """Adds the marker `default`, `gate` or `full` to a test of that tier. The other tests first run in `nightly`."""
    file = _file(item.path)
    for name in file, f"{file}::{item.originalname}":
        for marker in MARKERS_OF_EXEMPT_FILES.get(name, ()):
            item.add_marker(marker)
    if _is_repetition(item):
        item.add_marker("full")
    if _is_marked(item, "nightly", "full"):
        return
    is_light = not _needs_hadoop_or_ceph(item)
    if is_light and _is_marked(item, "in_default") and not _is_marked(item, "extended"):
        item.add_marker("default")
    elif _is_marked(item, "in_gate") or (is_light and file.partition("/")[0] in GATE_AREAS):
        item.add_marker("gate")
