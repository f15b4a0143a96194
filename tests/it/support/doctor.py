# SPDX-License-Identifier: Apache-2.0
"""The reports of `zcache doctor` on a store."""

import json
import os
import tempfile


def doctor(zc, server, source, *options):
    """Returns the exit status, and the steps of the capability report by name."""
    r = zc.run("doctor", "--json", "--cache-dir", os.path.join(zc.work, "cache"), *options, source, env=server.env())
    return r.returncode, {s["step"]: s for s in json.loads(r.stdout)["steps"] if s["group"] == "capabilities"}


def deviations(steps):
    return {name: s["text"].split()[2] for name, s in steps.items() if s["result"] != "ok" and not s.get("untested")}


THOROUGH_GROUPS = ("writing", "two writers", "reading", "clean-up")
PATIENT = ("--read-timeout", "200s")  # the command's own timeouts are too short for an overloaded machine
WRITABLE = ("--writable", "--write-timeout", "200s")


class Report:
    """The JSON output of --thorough. `checks` has the steps of its own groups by name."""

    def __init__(self, status, text):
        self.status, self.text, self.document = status, text, json.loads(text)
        self.checks = {s["step"]: s for s in self.document["steps"] if s["group"] in THOROUGH_GROUPS}
        self.passed = {name for name, s in self.checks.items() if s["result"] == "ok"}
        self.untested = {name for name, s in self.checks.items() if s.get("untested")}
        self.problems = set(self.checks) - self.passed - self.untested
        for name in self.problems:
            assert self.checks[name]["consequence"] and self.checks[name]["fix"]

    def __repr__(self):
        return "\n".join(f"{s['result']} {s['step']}: {s['text']}" for s in self.document["steps"]
                         if s["result"] != "ok" and s["group"] != "credentials")


def thorough(zc, source, *options, env=None):
    """Runs --thorough, and checks what holds for every run."""
    cache = tempfile.mkdtemp(dir=zc.work)
    r = zc.run("doctor", "--thorough", "--json", "--cache-dir", cache, *(() if PATIENT[0] in options else PATIENT),
               *options, source, env=env, timeout=900)
    assert not r.stderr and not os.listdir(cache)
    report = Report(r.returncode, r.stdout)
    print(report)
    assert r.returncode == any(s["result"] == "failed" for s in report.document["steps"])
    return report
