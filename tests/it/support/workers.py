# SPDX-License-Identifier: Apache-2.0
"""A pytest plugin that orders the tests, and groups those that run on one worker, by their markers and fixtures.

xdist's scheduler sees only the IDs of tests, and its own marker `xdist_group` would change them. The first worker
therefore passes the groups to the scheduler in a file."""

import json
import tempfile

import pytest
from support import tiers
from xdist.scheduler import LoadScopeScheduling

GROUPS_FILE = pytest.StashKey()


def group_of(item):
    """Tests of one file or class share fixtures. A cluster of HDFS takes 25 to 35 s of CPU time on each worker."""
    if marker := item.get_closest_marker("worker"):
        return marker.args[0]
    if item.get_closest_marker("hdfs"):
        return next((worker for name, worker in tiers.HDFS_FIXTURES.items() if name in item.fixturenames), "hdfs")
    return item.nodeid if item.get_closest_marker("spread") else item.parent.nodeid


@pytest.hookimpl(tryfirst=True)  # before -m selects
def pytest_collection_modifyitems(items):
    """Starts the longest groups first, so that no worker is left alone with one at the end."""
    for item in items:
        tiers.assign(item)
    items.sort(key=lambda item: (not item.get_closest_marker("hdfs"), not item.get_closest_marker("waits"),
                                 bool(item.get_closest_marker("short"))))


@pytest.hookimpl(tryfirst=True)  # before the worker reports its tests
def pytest_collection_finish(session):
    if path := getattr(session.config, "workerinput", {}).get("groups_file"):
        with open(path, "w", encoding="ascii") as file:
            json.dump({item.nodeid: group_of(item) for item in session.items}, file)


def pytest_configure_node(node):
    if GROUPS_FILE not in node.config.stash:
        node.config.stash[GROUPS_FILE] = file = tempfile.NamedTemporaryFile(prefix="zcache-groups-")
        node.config.add_cleanup(file.close)
        node.workerinput["groups_file"] = file.name


class Scheduler(LoadScopeScheduling):
    groups = None

    def _split_scope(self, nodeid):
        self.groups = self.groups or json.load(self.config.stash[GROUPS_FILE])
        return self.groups[nodeid]


def pytest_xdist_make_scheduler(config, log):
    return Scheduler(config, log)
