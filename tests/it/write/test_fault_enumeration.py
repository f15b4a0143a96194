# SPDX-License-Identifier: Apache-2.0
"""Small programs, with a fault at each of their requests (support/differential/enumeration.py):

1. If the job and the unmount exit with 0, the store equals the local disk's result, except in the lost changes that
   the user has given up.
2. In the default mode, no state of the store shows a marker or pointer without its data.
3. No alarm is false: each listed change is lost, the unmount succeeds if the store has the job's result, and a refusal
   that the job has seen strands no file that only an outage has failed.
4. The advice ends the reports, and deletes no file of the job's result.

DIFFERENTIAL_CASES chooses among the cases of `full` by glob patterns, such as 'default-move_files-refusal-*'."""

import os
import random

import pytest
from support.differential.cases import MODES
from support.differential.enumeration import FaultLab, pairs_of
from support.differential.small_programs import SMALL_PROGRAMS
from support.differential.trees import matches
from support.releases import RELEASE_0_8, RELEASE_0_9, release_binary
from support.seeds import seed_or
from support.zcache import Zcache

pytestmark = [pytest.mark.needs("fuse"), pytest.mark.slow, pytest.mark.timeout(1800)]

DIFFERS, EARLY_MARKER = "but the store differs", "without its data"
# (program, fault, ...) -> the violation that the release shows in some of these cases
FAULTS_OF_0_8 = {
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
FAULTS_OF_0_9 = {
    ("careless_update", "outage"): "the advice has deleted",
    ("reused_name", "refusal"): DIFFERS,
    ("optional_cache", "denial", "outage"): "is stranded",
}
SAMPLED_PROGRAMS, SAMPLED_CASES, SAMPLED_MARKER_CASES, SAMPLED_PAIRS = 6, 24, 8, 4
PAIRS_PER_PROGRAM = 20  # in `full`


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
    singles = lab.cases("default", programs)
    cases = rng.sample(singles, SAMPLED_CASES) + rng.sample(pairs_of(singles), SAMPLED_PAIRS)
    # Only a program with a marker exercises the second rule.
    marking = rng.choice([name for name, program in SMALL_PROGRAMS.items() if program.marker])
    check(lab.run(cases + rng.sample(lab.cases("default", [marking]), SAMPLED_MARKER_CASES)))


def chosen_cases(lab, mode, derive=list):
    patterns = os.environ.get("DIFFERENTIAL_CASES", "*-*")
    programs = [name for name in SMALL_PROGRAMS
                if any(matches(name, pattern.split("-")[1]) for pattern in patterns.split())]
    return [case for case in derive(lab.cases(mode, programs)) if matches(str(case), patterns)]


def kind_of(case):
    return (case.program, case.fault, case.second) if case.second else (case.program, case.fault)


@pytest.mark.full
@pytest.mark.parametrize("mode", MODES)
def test_no_fault_loses_anything_silently(lab, mode):
    check(lab.run(chosen_cases(lab, mode)))


@pytest.mark.full
@pytest.mark.parametrize("mode", MODES)
def test_no_pair_of_faults_loses_anything_silently(lab, mode):
    """Draws some pairs for each program, and adds those that have shown a fault."""
    rng, pairs = random.Random(seed_or(1)), chosen_cases(lab, mode, pairs_of)
    drawn = {case for case in pairs if kind_of(case) in FAULTS_OF_0_9}
    for name in SMALL_PROGRAMS:
        own = [case for case in pairs if case.program == name]
        drawn.update(rng.sample(own, min(len(own), PAIRS_PER_PROGRAM)))
    check(lab.run(sorted(drawn)))


@pytest.mark.full
@pytest.mark.parametrize("release, known", [(RELEASE_0_8, FAULTS_OF_0_8), (RELEASE_0_9, FAULTS_OF_0_9)],
                         ids=["0.8", "0.9"])
def test_the_enumeration_finds_the_faults_of_a_release(work, stores, release, known):
    zc = Zcache(release_binary(release), os.path.join(work, release))
    try:
        with FaultLab(zc, stores.get("versitygw")) as lab:
            cases = lab.cases("default", {kind[0] for kind in known})
            runs = lab.run([case for case in cases + pairs_of(cases) if kind_of(case) in known])
    finally:
        zc.finish()
    print(*(f"{run.case}: {run.faults}" for run in runs if run.faults), sep="\n")
    assert {kind_of(run.case) for run in runs if known[kind_of(run.case)] in str(run.faults)} == set(known)
