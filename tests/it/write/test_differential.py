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
from support.differential.sequences import EVENTS, NEW_MOUNT, draw
from support.differential.trees import matches
from support.layouts import LAYOUTS
from support.paths import ROOT
from support.releases import RELEASE_0_8, RELEASE_0_9, RELEASE_0_10, release_binary
from support.seeds import seed_or, seeds_or
from support.sources import Source
from support.zcache import Zcache

pytestmark = [pytest.mark.needs("fuse"), pytest.mark.slow, pytest.mark.timeout(1800)]

# release -> the write modes that it has
RELEASES = {"ff52028e": ["default", "write_back"], "96df7a11": list(MODES), "f0487b21": list(MODES),
            "6103374a": list(MODES), "6f89fe6b": list(MODES), RELEASE_0_8: list(MODES), RELEASE_0_9: list(MODES)}
# release -> the cases that it fails
REGRESSIONS = {"96df7a11": """
    default-slow-success-other-export_and_rm
    default-failing-SIGKILL_in_call-other-python_replace
    default-slow-SIGKILL_in_call-same-python_rotate_directories
    default-failing-SIGKILL_in_call-other-python_rotate_directories
    default-failing-SIGTERM-other-sqlite_journal
    default-fast-failure-same-c_log
    write_back-slow-success-same-python_relink_latest
    write_back-slow-success-other-python_clean_after_save
    defer_renames-slow-success-same-python_output_committer""", "2b46af5d": """
    default-closing-same-sqlite_journal
    default-denied-other-python_rotate_files
    default-quota-same-python_rotate_files
    default-renaming-other-python_rotate_files
    write_back-closing-other-noclobber_lock
    defer_renames-renaming-same-progress_file"""}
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
    cases = set(chosen(CASES + NEIGHBOUR_CASES, " ".join(REGRESSIONS.values())))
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


def run_on_release(release, work, stores, reference, cases):
    zc = Zcache(release_binary(release), os.path.join(work, release))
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


@pytest.mark.full
@pytest.mark.parametrize("cases", batches(chosen(CASES), lambda case: f"{case.mode}-{case.store}-{case.ending}"))
def test_all_restarts_differ_only_as_accepted_and_no_release_is_better(zc, stores, reference, cases):
    outcomes = run_comparably(zc, stores, reference, cases)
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


def excess_requests(release, outcomes, earlier):
    """Compares the requests of the cases that neither build has delayed or failed."""
    cases = [case for case in outcomes if not any(side[case].rows or side[case].faults for side in (outcomes, earlier))]
    ours, theirs = (sum((side[case].run.bucket.requests for case in cases), collections.Counter())
                    for side in (outcomes, earlier))
    print(f"requests of {len(cases)} cases: {dict(ours)}; on {release}: {dict(theirs)}")
    if release == "96df7a11":  # it trusts write conditions before the store has enforced one
        theirs["HEAD"] += theirs["write"]
    return [f"{count} {kind} requests, but {theirs[kind]} on {release}"
            for kind, count in ours.items() if count > theirs[kind] * REQUEST_MARGIN]


@pytest.mark.full
@pytest.mark.parametrize("cases", batches(chosen(NEIGHBOUR_CASES), lambda case: f"{case.mode}-{case.neighbour}"))
def test_all_neighbours_interfere_only_as_accepted_and_no_release_is_better(zc, stores, reference, cases):
    outcomes = run_comparably(zc, stores, reference, cases)
    found = faults(outcomes)
    for release in [*REGRESSIONS, "f0487b21", "6103374a", "6f89fe6b", RELEASE_0_8, RELEASE_0_9]:
        if (release, cases[0].neighbour) == ("96df7a11", "versioned"):
            continue  # it hangs if a program creates a file over one of this server's delete markers
        earlier = run_on_release(release, zc.work, stores, reference, cases)
        found += excess_requests(release, outcomes, earlier)
        found += [f"{case} is better on {release}: {row.reason}\n{outcomes[case]}\n{earlier[case]}"
                  for case in cases if not earlier[case].faults
                  for row in outcomes[case].rows - earlier[case].rows if not matches(release, row.worse_than)]
    if found:
        pytest.fail("\n".join(found), pytrace=False)


@pytest.mark.full
@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize("release", REGRESSIONS)
def test_the_comparison_finds_each_known_regression(work, stores, reference, release, mode):
    cases = [case for case in chosen(CASES + NEIGHBOUR_CASES, REGRESSIONS[release]) if case.mode == mode]
    outcomes = run_on_release(release, work, stores, reference, cases)
    assert outcomes and [str(outcome) for outcome in outcomes.values() if not outcome.faults] == []


@pytest.fixture(name="run_sequence")
def run_sequence_fixture(stores, new_bucket):
    server = stores.get("versitygw")

    def run(zc, seed):
        return SequenceRun(zc, server, new_bucket(server), draw(seed), release_binary(RELEASE_0_9)).faults()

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
    assert {event for sequence in sequences for job in sequence.jobs for event in job.events} == {*EVENTS, "upgrade"}
    assert {sequence.nodes for sequence in sequences} == {1, 2}


@pytest.mark.nightly
def test_the_sequences_of_the_gate_find_the_faults_of_release_0_9(work, run_sequence):
    zc = Zcache(release_binary(RELEASE_0_9), os.path.join(work, RELEASE_0_9))
    try:
        found = [(seed, job, fault) for seed in GATE_SEQUENCES for job, fault in run_sequence(zc, seed)]
    finally:
        zc.finish()
    # A running mount adds its frozen source again before each job that follows another client's change.
    seeds = {
        "a frozen source that is added again has its old listing":
            {seed for seed, job, fault in found if fault.kind == "stale" and fault.key.startswith("set/")
             and job.sources == "training" and not job.events & NEW_MOUNT},
        "a kept listing lacks the node's own save":
            {seed for seed, _, fault in found if fault.kind == "own_change_missing"},
        "a job at another mount point downloads the data again":
            {seed for seed, job, fault in found if fault.kind == "downloaded_again" and "other_point" in job.events}}
    print(seeds)
    assert all(seeds.values()), seeds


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
