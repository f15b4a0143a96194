# SPDX-License-Identifier: Apache-2.0
"""Real programs that end in every way and are restarted at once, compared with ext4 (support/differential).

DIFFERENTIAL_CASES chooses the cases to run by glob patterns, such as 'default-slow-*-other-rsync'."""

import os
import pathlib
import random
import tempfile

import pytest
from support.differential.accepted import acceptance
from support.differential.cases import CASES, MODES
from support.differential.compare import Comparison
from support.differential.mounted import Batch
from support.differential.programs import PROGRAMS
from support.differential.reference import Reference
from support.differential.trees import matches
from support.paths import ROOT
from support.releases import release_binary
from support.zcache import Zcache

pytestmark = [pytest.mark.needs("fuse"), pytest.mark.slow, pytest.mark.timeout(1800)]

# release -> the write modes that it has
RELEASES = {"ff52028e": ["default", "write_back"], "96df7a11": list(MODES)}
# Release 96df7a11 fails each of these.
REGRESSIONS = """
    default-slow-success-other-export_and_rm
    default-failing-SIGKILL_in_call-other-python_replace
    default-slow-SIGKILL_in_call-same-python_rotate_directories
    default-failing-SIGKILL_in_call-other-python_rotate_directories
    default-failing-SIGTERM-other-sqlite_journal
    default-fast-failure-same-c_log
    write_back-slow-success-same-python_relink_latest
    write_back-slow-success-other-python_clean_after_save
    defer_renames-slow-success-same-python_output_committer""".split()
CASES_PER_PROGRAM = 2
MATRIX = [case for case in CASES if matches(str(case), os.environ.get("DIFFERENTIAL_CASES", "*"))]


def selection():
    if "DIFFERENTIAL_CASES" in os.environ:
        return MATRIX
    rng = random.Random(int(os.environ.get("ZCACHE_MODEL_SEED", 1)))
    cases = {case for case in CASES if str(case) in REGRESSIONS}
    for name in PROGRAMS:
        cases.update(rng.sample([case for case in CASES if case.program == name], CASES_PER_PROGRAM))
    return sorted(cases)


def batches(cases, key):
    return [pytest.param([case for case in cases if key(case) == name], id=name)
            for name in sorted(set(map(key, cases)))]


@pytest.fixture(name="reference", scope="session")
def reference_fixture(base):
    build = pathlib.Path(os.environ.get("ZCACHE") or f"{ROOT}/build/zcache").absolute().parent
    return Reference(pathlib.Path(tempfile.mkdtemp(prefix="reference-", dir=base)), build / "tests/helpers")


class Outcome:
    """The differences of one case: `rows` accept some, and the others are `faults`."""

    def __init__(self, reference, run):
        self.run = run
        rows = {difference: acceptance(run, difference) for difference in Comparison(reference, run).differences()}
        self.rows = set(rows.values()) - {None}
        self.faults = sorted(":".join(difference) for difference, row in rows.items() if not row)

    def __str__(self):
        return "\n    ".join([f"{self.run.case}: {self.faults}", *self.run.bucket.trace])


def run_cases(zc, stores, reference, cases):
    return {run.case: Outcome(reference, run) for run in Batch(zc, stores.get("versitygw"), reference, cases).run()}


def run_on_release(release, work, stores, reference, cases):
    zc = Zcache(release_binary(release), os.path.join(work, release))
    try:
        return run_cases(zc, stores, reference, cases) if cases else {}
    finally:
        zc.finish()


def faults(outcomes):
    return [str(outcome) for outcome in outcomes.values() if outcome.faults]


@pytest.mark.parametrize("cases", batches(selection(), lambda case: case.mode))
def test_selected_restarts_differ_from_ext4_only_as_accepted(zc, stores, reference, cases):
    if found := faults(run_cases(zc, stores, reference, cases)):
        pytest.fail("\n".join(found), pytrace=False)


@pytest.mark.full
@pytest.mark.parametrize("cases", batches(MATRIX, lambda case: f"{case.mode}-{case.store}-{case.ending}"))
def test_all_restarts_differ_only_as_accepted_and_no_release_is_better(zc, stores, reference, cases):
    outcomes = run_cases(zc, stores, reference, cases)
    found = faults(outcomes)
    for release, modes in RELEASES.items():
        # A release can be better only where this build differs from ext4.
        rows = {case: {row for row in outcomes[case].rows if not matches(release, row.worse_than)} for case in cases}
        differing = [case for case in cases if rows[case] and case.mode in modes]
        for case, earlier in run_on_release(release, zc.work, stores, reference, differing).items():
            worse = set() if earlier.faults else rows[case] - earlier.rows
            # Several rows describe a stalled upload that another node lacks. They differ only in whether the job was
            # killed while it waited for that upload, or ended without waiting.
            worse = {row for row in worse if not any(row.is_same_delay(other) for other in earlier.rows)}
            if case.mode != "default" and case.store == "failing" and not earlier.run.overlaps:
                # The outage begins with a background upload, before or after the job's last call. Only in the first
                # case does that call wait for the repair, so the two successors have not met the same store.
                worse = {row for row in worse if not row.overlaps}
            found += [f"{case} is better on {release}: {row.reason}\n{outcomes[case]}\n{earlier}" for row in worse]
    if found:
        pytest.fail("\n".join(found), pytrace=False)


@pytest.mark.full
@pytest.mark.parametrize("cases", batches([case for case in CASES if str(case) in REGRESSIONS],
                                          lambda case: case.mode))
def test_the_comparison_finds_each_known_regression_of_96df7a11(work, stores, reference, cases):
    outcomes = run_on_release("96df7a11", work, stores, reference, cases)
    assert [str(outcome) for outcome in outcomes.values() if not outcome.faults] == []
