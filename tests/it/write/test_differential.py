# SPDX-License-Identifier: Apache-2.0
"""Real programs that are ended and restarted, or run beside another job, compared with ext4 (support/differential).

DIFFERENTIAL_CASES chooses the cases to run by glob patterns, such as 'default-slow-*-other-rsync'.

Sequences of jobs on used nodes are compared with the history of the store. ZCACHE_MODEL_SEED gives their first seed.

Separate mounts of one store take turns at random operations, which are compared with one directory on ext4."""

import collections
import os
import pathlib
import random
import re
import tempfile

import pytest
from support.differential.accepted import acceptance
from support.differential.cases import CASES, MODES
from support.differential.compare import Comparison
from support.differential.concurrent_readers import stale_calls
from support.differential.mounted import Batch
from support.differential.neighbours import NEIGHBOUR_CASES, NeighbourCase, judge
from support.differential.programs import PROGRAMS
from support.differential.reference import Reference
from support.differential.separate_mounts import first_difference
from support.differential.sequence_run import SequenceRun
from support.differential.sequences import EVENTS, SIBLING_EVENTS, draw
from support.differential.trees import matches
from support.layouts import LAYOUTS
from support.paths import ROOT
from support.planted import Fault, planted
from support.releases import PREVIOUS, RELEASE_0_10, release_binary
from support.seeds import seed_or, seeds_or
from support.sources import Source
from support.zcache import Zcache

pytestmark = [pytest.mark.needs("fuse"), pytest.mark.slow, pytest.mark.timeout(1800), pytest.mark.waits]

# The cases that releases have failed. The gate always runs them.
REGRESSIONS = """
    default-slow-success-other-export_and_rm
    default-failing-SIGKILL_in_call-other-python_replace
    default-slow-SIGKILL_in_call-same-python_rotate_directories
    default-failing-SIGKILL_in_call-other-python_rotate_directories
    default-failing-SIGTERM-other-sqlite_journal
    default-fast-failure-same-c_log
    write_back-slow-success-same-python_relink_latest
    write_back-slow-success-other-python_clean_after_save
    defer_renames-slow-success-same-python_output_committer
    default-closing-same-sqlite_journal
    default-denied-other-python_rotate_files
    default-quota-same-python_rotate_files
    default-renaming-other-python_rotate_files
    write_back-closing-other-noclobber_lock
    defer_renames-renaming-same-progress_file"""
BARRIER = "data/staging/ordering/barrier.c"
# name -> a fault, and the regressions that it brings back
PLANTED = {
    "no-barrier": (Fault(BARRIER, "return OBSTACLE_UPLOAD;", "return OBSTACLE_NONE;"),
                   "write_back-*-python_relink_latest"),
    "wide-barrier": (Fault(BARRIER, "return scope_contains(scope, c->to ? c->to : c->from, f->path);",
                           "return save_state_of(b, f) != SAVE_NONE;"),
                     "*-closing-* default-renaming-* default-denied-*"),
    "killed-caller-wins": (Fault("data/staging/commit/orphan.c",
                                 "if (!w->gone && !(w->caller && atomic_load(&w->caller->gone)))", "if (true)"),
                           "*-python_replace"),
    "kill-withholds-updates": (Fault("data/staging/policy/working.c", "? state : WORKING_MODIFIED",
                                     "? state : WORKING_SAVE"),
                               "*-SIGTERM-other-sqlite_journal"),
    "text-is-binary": (Fault("data/staging/policy/log.c", "return n > 0 && !memchr", "return false && !memchr"),
                       "*-c_log"),
}
# name -> a fault, and the kind of violation that it causes in a sequence of jobs
PLANTED_IN_SEQUENCES = {
    "no-sharing": (Fault("data/fetch/sharing.c", "size && s->sharing.location && !s->closed", "false"),
                   "downloaded_again"),
    "any-principal": (Fault("data/cache/siblings/lookup.c", "offer->principal == offer_principal(f)", "true"), "leak"),
}
GATE_SEQUENCES = range(1, 10)
CLUSTERS_AT_ONCE = 16  # in the layout `single`
REQUEST_MARGIN = 1.2  # timing decides whether a short-lived file is uploaded
# One temporary name of git, zip and rsync in 180 has only lowercase letters, and is uploaded like any other name.
WORD_LIKE_NAME = re.compile(r"[ /](tmp_obj_|zi|\.\w+\.bin\.)[a-z]{6} \(")


def chosen(cases, patterns=os.environ.get("DIFFERENTIAL_CASES", "*")):
    return [case for case in cases if matches(str(case), patterns)]


def selection():
    """Returns the known regressions, and for each program one restart and one neighbour."""
    if "DIFFERENTIAL_CASES" in os.environ:
        return chosen(CASES + NEIGHBOUR_CASES)
    rng = random.Random(seed_or(1))
    cases = set(chosen(CASES + NEIGHBOUR_CASES, REGRESSIONS))
    for matrix in CASES, NEIGHBOUR_CASES:
        cases.update(rng.choice([case for case in matrix if case.program == name]) for name in PROGRAMS)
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
        if isinstance(run.case, NeighbourCase):
            rows = judge(reference, run)
        else:
            rows = {":".join(found): acceptance(run, found) for found in Comparison(reference, run).differences()}
        self.rows = set(rows.values()) - {None}
        self.faults = sorted(difference for difference, row in rows.items() if not row)

    def __str__(self):
        return "\n    ".join([f"{self.run.case}: {self.faults}", *self.run.bucket.trace])


def run_cases(zc, stores, reference, cases, layout="several"):
    batch = Batch(zc, stores.get("versitygw-versioned"), reference, cases, layout)
    return {run.case: Outcome(reference, run) for run in batch.run()}


def run_comparably(zc, stores, reference, cases):
    """Repeats the faultless cases that drew a word-like name, so that all builds get the same kind of names."""
    outcomes = run_cases(zc, stores, reference, cases)
    again = [case for case, outcome in outcomes.items()
             if not outcome.faults and any(map(WORD_LIKE_NAME.search, outcome.run.bucket.trace))]
    return outcomes | run_comparably(zc, stores, reference, again) if again else outcomes


def run_on_release(work, stores, reference, cases):
    zc = Zcache(release_binary(PREVIOUS), os.path.join(work, PREVIOUS))
    try:
        return run_comparably(zc, stores, reference, cases) if cases else {}
    finally:
        zc.finish()


def faults(outcomes):
    return [str(outcome) for outcome in outcomes.values() if outcome.faults]


@pytest.mark.parametrize("cases", batches(selection(), lambda case: case.mode))
def test_selected_cases_differ_from_ext4_only_as_accepted(zc, stores, reference, cases):
    if found := faults(run_cases(zc, stores, reference, cases)):
        pytest.fail("\n".join(found), pytrace=False)


@pytest.mark.nightly
@pytest.mark.parametrize("layout", LAYOUTS)
@pytest.mark.parametrize("cases", batches(selection(), lambda case: case.mode))
def test_selected_cases_differ_only_as_accepted_in_each_layout(zc, stores, reference, cases, layout):
    size = CLUSTERS_AT_ONCE if layout == "single" else len(cases)
    found = [fault for first in range(0, len(cases), size)
             for fault in faults(run_cases(zc, stores, reference, cases[first:first + size], layout))]
    if found:
        pytest.fail("\n".join(found), pytrace=False)


def test_restarts_in_a_volume_differ_only_as_accepted(zc, stores, reference):
    """The gate's sample of the previous test, with the programs that set attributes or check owners."""
    cases = chosen(CASES, "default-fast-SIGKILL-other-tar_extract default-fast-SIGKILL-other-sed_in_place "
                          "default-fast-SIGKILL-other-git_commit")
    assert len(cases) == 3 and faults(run_cases(zc, stores, reference, cases, "volume")) == []


@pytest.mark.spread
@pytest.mark.full
@pytest.mark.parametrize("cases", batches(chosen(CASES), lambda case: f"{case.mode}-{case.store}-{case.ending}"))
def test_all_restarts_differ_only_as_accepted_and_the_release_is_no_better(zc, stores, reference, cases):
    outcomes = run_comparably(zc, stores, reference, cases)
    found = faults(outcomes)
    # The release can be better only where this build differs from ext4.
    rows = {case: {row for row in outcomes[case].rows if not row.by_luck} for case in cases}
    differing = [case for case in cases if rows[case]]
    for case, earlier in run_on_release(zc.work, stores, reference, differing).items():
        worse = set() if earlier.faults else rows[case] - earlier.rows
        # Several rows describe a stalled upload that another node lacks. They differ only in whether the job was
        # killed while it waited for that upload, or ended without waiting.
        worse = {row for row in worse if not any(row.is_same_delay(other) for other in earlier.rows)}
        if case.mode != "default" and case.store == "failing" and not earlier.run.overlaps:
            # The outage begins with a background upload, before or after the job's last call. Only in the first
            # case does that call wait for the repair, so the two successors have not met the same store.
            worse = {row for row in worse if not row.overlaps}
        found += [f"{case} is better on the release: {row.reason}\n{outcomes[case]}\n{earlier}" for row in worse]
    if found:
        pytest.fail("\n".join(found), pytrace=False)


def excess_requests(outcomes, earlier):
    """Compares the requests of the cases that neither build has delayed or failed."""
    cases = [case for case in outcomes if not any(side[case].rows or side[case].faults for side in (outcomes, earlier))]
    ours, theirs = (sum((side[case].run.bucket.requests for case in cases), collections.Counter())
                    for side in (outcomes, earlier))
    print(f"requests of {len(cases)} cases: {dict(ours)}; on the release: {dict(theirs)}")
    return [f"{count} {kind} requests, but {theirs[kind]} on the release"
            for kind, count in ours.items() if count > theirs[kind] * REQUEST_MARGIN]


@pytest.mark.spread
@pytest.mark.full
@pytest.mark.parametrize("cases", batches(chosen(NEIGHBOUR_CASES), lambda case: f"{case.mode}-{case.neighbour}"))
def test_all_neighbours_interfere_only_as_accepted_and_the_release_is_no_better(zc, stores, reference, cases):
    outcomes = run_comparably(zc, stores, reference, cases)
    found = faults(outcomes)
    earlier = run_on_release(zc.work, stores, reference, cases)
    found += excess_requests(outcomes, earlier)
    found += [f"{case} is better on the release: {row.reason}\n{outcomes[case]}\n{earlier[case]}"
              for case in cases if not earlier[case].faults
              for row in outcomes[case].rows - earlier[case].rows if not row.by_luck]
    if found:
        pytest.fail("\n".join(found), pytrace=False)


@pytest.mark.full
@pytest.mark.parametrize("name", PLANTED)
def test_the_comparison_finds_each_planted_fault(work, stores, reference, name):
    fault, patterns = PLANTED[name]
    cases = chosen(chosen(CASES + NEIGHBOUR_CASES, REGRESSIONS), patterns)
    with planted(work, fault) as zc:
        outcomes = [outcome for mode in MODES if (batch := [case for case in cases if case.mode == mode])
                    for outcome in run_comparably(zc, stores, reference, batch).values()]
    assert outcomes and [str(outcome) for outcome in outcomes if not outcome.faults] == []


@pytest.fixture(name="run_sequence")
def run_sequence_fixture(stores, new_bucket):
    server = stores.get("versitygw")

    def run(zc, seed):
        return SequenceRun(zc, server, new_bucket(server), draw(seed), release_binary(PREVIOUS)).faults()

    return run


def sequence_seeds():
    seeds = seeds_or(range(GATE_SEQUENCES.start, 301))
    marks = [()] * len(GATE_SEQUENCES) + [pytest.mark.nightly] * 30 + [pytest.mark.full] * len(seeds)
    return [pytest.param(seed, marks=mark) for seed, mark in zip(seeds, marks, strict=False)]


@pytest.mark.parametrize("seed", sequence_seeds())
def test_a_sequence_of_jobs_sees_current_names_and_downloads_once(zc, idle_clock, run_sequence, seed):
    if found := run_sequence(zc, seed):
        lines = []
        for job in draw(seed).jobs:
            lines += [str(job), *(f"    {fault.kind}: {fault.key}" for at, fault in found if at == job)]
        pytest.fail("\n".join(lines), pytrace=False)


def test_the_sequences_of_the_gate_have_each_event():
    sequences = [draw(seed) for seed in GATE_SEQUENCES]
    events = {event for sequence in sequences for job in sequence.jobs for event in job.events}
    assert events == {*EVENTS, *SIBLING_EVENTS, "upgrade"}
    assert {sequence.nodes for sequence in sequences} == {1, 2}


@pytest.mark.nightly
@pytest.mark.parametrize("name", PLANTED_IN_SEQUENCES)
def test_the_sequences_of_the_gate_find_each_planted_fault(work, run_sequence, name):
    fault, kind = PLANTED_IN_SEQUENCES[name]
    with planted(work, fault) as zc:
        assert any(found.kind == kind for seed in GATE_SEQUENCES for _, found in run_sequence(zc, seed))


def compare_separate_mounts(zc, request, kind, options, steps, with_scanner):
    source = Source(kind, os.path.join(zc.work, "store"), lambda: request.getfixturevalue("hdfs_cluster"))
    try:
        place = source.place(f"separate-{os.path.basename(zc.work)}")
        mounts = [pathlib.Path(place.mount(zc, "--writable", *options)) for _ in range(2)]
        return first_difference(mounts, pathlib.Path(zc.work, "local"), seed_or(1), steps, with_scanner)
    finally:
        zc.finish()
        source.stop()


@pytest.mark.parametrize("kind, options, with_scanner", [
    pytest.param("versitygw", [], False, id="s3"),
    pytest.param("versitygw", [], True, id="s3-scanner"),
    pytest.param("versitygw", ["--metadata-ttl", "minimal"], True, id="s3-minimal"),
    pytest.param("file", [], True, id="file"),
    pytest.param("webhdfs", [], True, id="hdfs", marks=[pytest.mark.nightly, pytest.mark.hdfs]),
    pytest.param("gcs", [], True, id="gcs", marks=pytest.mark.nightly),
    pytest.param("azure", [], True, id="azure", marks=pytest.mark.nightly)])
def test_separate_mounts_behave_like_one_disk(zc, request, kind, options, with_scanner):
    if found := compare_separate_mounts(zc, request, kind, options, 400, with_scanner):
        pytest.fail("\n".join(found), pytrace=False)


@pytest.mark.nightly
def test_the_separate_mounts_of_release_0_10_differ_from_one_disk(work, request):
    zc = Zcache(release_binary(RELEASE_0_10), os.path.join(work, RELEASE_0_10))
    assert compare_separate_mounts(zc, request, "versitygw", [], 400, with_scanner=False)


@pytest.mark.parametrize("with_scanner", [False, True], ids=["alone", "scanner"])
def test_concurrent_readers_see_what_was_stored_before_their_calls(zc, stores, new_bucket, with_scanner):
    server = stores.get("versitygw")
    assert stale_calls(zc, server, new_bucket(server), seed_or(1), with_scanner) == {}
