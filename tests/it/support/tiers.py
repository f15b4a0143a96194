# SPDX-License-Identifier: Apache-2.0
"""The rules that derive each integration test's tier from its area, fixtures and markers; see pytest.ini.

The tests of the default tier cover each part of the product in about two minutes on two cores, and need only the
packages of `scripts/setup --default-tests`. The gate, `.ci/run`, adds the areas in which a fault loses data.
`scripts/test nightly` runs all tests that are not marked `full`."""

import functools
import pathlib

import pytest

TOP = pathlib.Path(__file__).resolve().parent.parent
# The gate has these areas, without their cases on Hadoop and Ceph.
GATE_AREAS = {"cache", "metadata", "read", "upgrade", "write"}
# The markers of a case on each of these servers. MinIO, SeaweedFS and HttpFS only repeat another case.
SERVER_MARKERS = {
    "minio": [pytest.mark.full],
    "seaweedfs": [pytest.mark.full],
    "ceph": [pytest.mark.nightly],
    "webhdfs": [pytest.mark.hdfs],
    "httpfs": [pytest.mark.hdfs, pytest.mark.full],
    "router": [pytest.mark.hdfs],
    "two": [pytest.mark.hdfs],  # S3 and HDFS in one mount
}
# The fixtures that start a cluster of HDFS, and the worker that runs it for all its tests.
HDFS_FIXTURES = {"hdfs_cluster": "hdfs", "simple": "hdfs", "hdfs_pair": "hdfs-pair", "hdfs_router": "hdfs-router",
                 "hdfs_secure": "hdfs-secure", "secure_pair": "hdfs-secure"}


def on(server, *markers, value=None):
    """Returns a test's case on a server, with that server's markers. Its parameter is `value`, or the server's name."""
    return pytest.param(value or server, marks=[*SERVER_MARKERS.get(server, ()), *markers])


def has_default_tests(path):
    """Decides without importing the file, which may need packages that the default tier does not install."""
    return "mark.in_default" in path.read_text(encoding="utf-8")


@functools.cache
def _area(path):
    return path.resolve().relative_to(TOP).parts[0]


def _is_marked(item, *markers):
    return any(map(item.get_closest_marker, markers))


def assign(item):
    """Adds the marker `default`, `gate` or `full` to a test of that tier. The other tests first run in `nightly`."""
    if HDFS_FIXTURES.keys() & item.fixturenames:
        item.add_marker("hdfs")
    if any(item.callspec.id in marker.args for marker in item.iter_markers("full_cases")):
        item.add_marker("full")
    if _is_marked(item, "nightly", "full"):
        return
    needs_hadoop = _is_marked(item, "hdfs") or "shell" in item.fixturenames
    if not needs_hadoop and _is_marked(item, "in_default") and not _is_marked(item, "extended"):
        item.add_marker("default")
    elif _is_marked(item, "in_gate") or (not needs_hadoop and _area(item.path) in GATE_AREAS):
        item.add_marker("gate")
