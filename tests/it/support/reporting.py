# SPDX-License-Identifier: Apache-2.0
"""A pytest plugin that prints each failure and records each result at once, because a run may be cut off.

With --results FILE, each line of the file is a JSON object with a `test`, an `event` and a `reason`.
scripts/test-results reads it."""

import json

import pytest


def pytest_addoption(parser):
    parser.addoption("--results", metavar="FILE", help="record results in this file, and print failures at once")


def pytest_configure(config):
    if config.getoption("results") and not hasattr(config, "workerinput"):
        config.pluginmanager.register(Reporter(config))


def _reason(report):
    if isinstance(report.longrepr, tuple):
        return report.longrepr[2].removeprefix("Skipped: ")
    crash = getattr(report.longrepr, "reprcrash", None)
    return (crash.message if crash else str(report.longrepr)) or "no reason"


class Reporter:
    def __init__(self, config):
        self.config = config
        self.file = open(config.getoption("results"), "w", buffering=1, encoding="ascii")
        config.add_cleanup(self.file.close)

    def _record(self, test, event, reason=""):
        print(json.dumps({"test": test, "event": event, "reason": reason}), file=self.file)

    def _print(self, *lines):
        self.config.pluginmanager.get_plugin("terminalreporter").write("\n".join(["", *lines, ""]), flush=True)

    def pytest_runtest_logstart(self, nodeid):
        self._record(nodeid, "started")

    def pytest_runtest_logfinish(self, nodeid):
        self._record(nodeid, "finished")

    @pytest.hookimpl(trylast=True)
    def pytest_runtest_logreport(self, report):
        if not report.passed:
            self._record(report.nodeid, report.outcome, _reason(report))
        if report.failed:
            self._print(f"FAILED tests/it/{report.nodeid} ({report.when})", report.longreprtext,
                        *(f"--- {title}\n{text}" for title, text in report.sections))

    def pytest_warning_recorded(self, warning_message, nodeid):
        """An exception in another thread of a test is only a warning, and often the cause of its failure."""
        self._print(f"WARNING {nodeid}: {warning_message.message}")

    def pytest_collectreport(self, report):
        self.pytest_runtest_logreport(report)
