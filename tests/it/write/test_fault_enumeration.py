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
from support.planted import Fault, planted
from support.seeds import seed_or

pytestmark = [pytest.mark.needs("fuse"), pytest.mark.slow, pytest.mark.timeout(1800)]

DIFFERS, EARLY_MARKER = "but the store differs", "without its data"
LOSSES = "data/staging/losses/changes.c"
# name -> a fault, the violation that it causes, and (program, fault) of cases that show it
PLANTED = {
    "silent-lost-write": (Fault(LOSSES, "    losses_note(s, src, path, kind);", ""), DIFFERS,
                          {("careless_update", "outage"), ("careless_large_update", "cache"),
                           ("large_mapping", "cache")}),
    "silent-undone-deletion": (Fault(LOSSES, "losses_note_deletion(s, src, path, attr, ZC_LOSS_DELETION);", ""),
                               DIFFERS,
                               {("move_files", "refusal"), ("move_directory", "refusal")}),
    "unordered-retries": (Fault("data/staging/ordering/position.c", "f->order.held_change == f->seal.change &&",
                                "false &&"), EARLY_MARKER,
                          {("careless_pointer", "refusal")}),
}
REGRESSIONS = {("optional_cache", "denial", "outage")}  # pairs of faults that a release has failed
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
    drawn = {case for case in pairs if kind_of(case) in REGRESSIONS}
    for name in SMALL_PROGRAMS:
        own = [case for case in pairs if case.program == name]
        drawn.update(rng.sample(own, min(len(own), PAIRS_PER_PROGRAM)))
    check(lab.run(sorted(drawn)))


@pytest.mark.full
@pytest.mark.parametrize("name", PLANTED)
def test_the_enumeration_finds_each_planted_fault(work, stores, name):
    fault, violation, kinds = PLANTED[name]
    with planted(work, fault) as zc, FaultLab(zc, stores.get("versitygw")) as lab:
        runs = lab.run([case for case in lab.cases("default", {kind[0] for kind in kinds}) if kind_of(case) in kinds])
    assert {kind_of(run.case) for run in runs if violation in str(run.faults)} == kinds
