# SPDX-License-Identifier: Apache-2.0
"""Small programs, with a fault at each of their requests (support/differential/enumeration.py):

1. If the job and the unmount exit with 0, the store equals the local disk's result.
2. In the default mode, no state of the store shows a marker or pointer without its data.

DIFFERENTIAL_CASES chooses among the cases of `full` by glob patterns, such as 'default-move_files-refusal-*'."""

import os
import random

import pytest
from support.differential.cases import MODES
from support.differential.enumeration import FaultLab
from support.differential.small_programs import SMALL_PROGRAMS
from support.differential.trees import matches
from support.releases import release_binary
from support.seeds import seed_or
from support.zcache import Zcache

pytestmark = [pytest.mark.needs("fuse"), pytest.mark.slow, pytest.mark.timeout(1800)]

RELEASE_0_8 = "b04b1ebd"
DIFFERS, EARLY_MARKER = "but the store differs", "without its data"
# (program, fault) -> the violation that release 0.8.0 shows in some of these cases
REGRESSIONS = {
    ("sqlite_rebuild", "cache"): DIFFERS,
    ("careless_update", "outage"): DIFFERS,
    ("careless_large_update", "cache"): DIFFERS,
    ("large_mapping", "cache"): DIFFERS,
    ("careless_save", "cache"): DIFFERS,
    ("move_files", "refusal"): DIFFERS,
    ("move_directory", "refusal"): DIFFERS,
    ("careless_marker", "blackout"): EARLY_MARKER,
    ("careless_pointer", "refusal"): EARLY_MARKER,
    ("careless_probe", "refusal"): "is left to the next job",
}
SAMPLED_PROGRAMS, SAMPLED_CASES, SAMPLED_MARKER_CASES = 6, 24, 8


@pytest.fixture(name="lab")
def lab_fixture(zc, stores):
    with FaultLab(zc, stores.get("versitygw")) as lab:
        yield lab


def check(runs):
    print(f"{len(runs)} cases, of which {sum(run.succeeded for run in runs)} ended with status 0")
    if found := [str(run) for run in runs if run.faults]:
        pytest.fail("\n".join(found), pytrace=False)


def test_a_sample_of_faults_loses_nothing_silently(lab):
    rng = random.Random(seed_or(1))
    programs = rng.sample([name for name in SMALL_PROGRAMS if "large" not in name], SAMPLED_PROGRAMS)
    cases = rng.sample(lab.cases("default", programs), SAMPLED_CASES)
    # Only a program with a marker exercises the second rule.
    marking = rng.choice([name for name, program in SMALL_PROGRAMS.items() if program.marker])
    check(lab.run(cases + rng.sample(lab.cases("default", [marking]), SAMPLED_MARKER_CASES)))


@pytest.mark.full
@pytest.mark.parametrize("mode", MODES)
def test_no_fault_loses_anything_silently(lab, mode):
    patterns = os.environ.get("DIFFERENTIAL_CASES", "*-*")
    programs = [name for name in SMALL_PROGRAMS
                if any(matches(name, pattern.split("-")[1]) for pattern in patterns.split())]
    check(lab.run([case for case in lab.cases(mode, programs) if matches(str(case), patterns)]))


@pytest.mark.full
def test_the_enumeration_finds_the_faults_of_release_0_8(work, stores):
    zc = Zcache(release_binary(RELEASE_0_8), os.path.join(work, RELEASE_0_8))
    try:
        with FaultLab(zc, stores.get("versitygw")) as lab:
            cases = lab.cases("default", {program for program, _ in REGRESSIONS})
            runs = lab.run([case for case in cases if (case.program, case.fault) in REGRESSIONS])
    finally:
        zc.finish()
    print(*(f"{run.case}: {run.faults}" for run in runs if run.faults), sep="\n")
    found = {(run.case.program, run.case.fault) for run in runs
             if REGRESSIONS[run.case.program, run.case.fault] in str(run.faults)}
    assert found == set(REGRESSIONS)
