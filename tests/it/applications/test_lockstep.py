# SPDX-License-Identifier: Apache-2.0
"""zcache.in_lockstep: a resumed run equals the uninterrupted one, or all ranks raise an error that says why.

tests/readers/lockstep_resume.py explains the words of a case."""

import itertools
import json
import random
import sys

import pytest
from support.paths import ROOT, libraries_of
from support.ranks import run_ranks
from support.releases import RELEASE_0_9, RELEASE_0_10, release_files

sys.path.insert(0, f"{ROOT}/python/src")
from zcache import _record  # noqa: E402

EQUAL, HIDDEN, RESTARTED = "equal", "inside a wrapper, such as a generator", "a wrapper that had read it to its end"
SPENT = "stopped before the loader's end"
OTHER_STEP, FOREIGN = "save its StatefulDataLoader after the same step", "the loader state of another rank"
UNEVEN, EVEN = "2,5,4", "3,3,3"
LOADERS = ["plain", "shuffled", "stream", "queue", "pickling", "converting"]


def cases(outcomes, sizes, loaders, wrappers=("bare",), words=("",)):
    return {" ".join([sizes, *case]): outcomes for case in itertools.product(loaders, wrappers, words)}


QUICK = {
    **cases({EQUAL}, UNEVEN, ["pickling"], ["tqdm.auto"], ["", "inspected"]),
    **cases({EQUAL}, UNEVEN, ["stream"], words=["0.10"]),
    **cases({OTHER_STEP}, EVEN, ["plain"], words=["apart"]),
    **cases({EQUAL}, EVEN, ["plain"], ["filter"]),
    **cases({EQUAL, FOREIGN}, "1,2,2", ["stream"], words=["shared"]),
}
GRID = {
    **cases({EQUAL}, UNEVEN, LOADERS, words=["", "inspected", "resaved", "0.10"]),
    **cases({EQUAL}, UNEVEN, ["shuffled", "stream", "pickling"], ["tqdm", "tqdm.auto", "tqdm-on-0", "class"]),
    **cases({EQUAL}, UNEVEN, ["plain", "stream"], ["bare", "tqdm"], ["0.9 weighted"]),
    **cases({EQUAL}, UNEVEN, ["plain", "pickling"], words=["0.10 inspected"]),
    **cases({EQUAL}, UNEVEN, ["plain", "shuffled"], words=["rollback"]),
    **cases({EQUAL}, "1,2,1", ["plain", "stream"], words=["", "0.10"]),
    **cases({EQUAL}, EVEN, ["plain", "shuffled"], ["bare", "generator", "generator-on-0", "enumerate"], ["", "shared"]),
    **cases({EQUAL, HIDDEN}, UNEVEN, ["plain"], ["generator", "generator-on-0"]),
    **cases({EQUAL, HIDDEN}, UNEVEN, ["plain"], ["class"], ["0.10"]),
    **cases({EQUAL, HIDDEN, OTHER_STEP}, UNEVEN, ["plain"], ["enumerate"]),
    **cases({EQUAL}, UNEVEN, ["plain"], ["generator", "enumerate", "class"], ["unwrapped weighted"]),
    **cases({EQUAL}, UNEVEN, ["plain"], ["generator", "class"], ["0.10 unwrapped weighted"]),
    **cases({EQUAL}, "4,4,4", ["plain", "stream"], ["pairs", "filter-lazily"], ["", "0.10 within"]),
    **cases({EQUAL}, "4,4,4", ["plain", "stream"], ["filter"]),
    **cases({EQUAL}, "4,4,4", ["plain"], ["filter"], ["0.10 within"]),
    **cases({EQUAL, RESTARTED}, EVEN, ["plain"], ["pairs"]),
    **cases({EQUAL}, "6,6,6", ["long-short", "short-long", "two-streams"], ["zip-cycled", "zip-cycled-lazily"]),
    **cases({EQUAL}, "6,6,6", ["long-short", "short-long"], ["zip-cycled", "zip-cycled-lazily"], ["0.10 within"]),
    **cases({EQUAL, SPENT}, EVEN, ["two"], ["zip"], ["", "0.10"]),
    **cases({EQUAL}, EVEN, ["two"], ["zip-strict"]),
    **cases({EQUAL, FOREIGN}, "2,4,4", ["stream"], ["bare", "tqdm"], ["shared"]),
    **cases({EQUAL, FOREIGN}, "2,4,4", ["plain"], words=["shared"]),
    **cases({OTHER_STEP}, UNEVEN, ["plain", "stream"], ["bare", "tqdm.auto", "class"], ["apart"]),
    **cases({EQUAL, OTHER_STEP}, "5,5,5", ["plain", "stream"], words=["apart 0.10"]),
}
WORKERS = cases({EQUAL}, UNEVEN, ["workers", "persistent", "stream-workers"], words=["", "resaved", "0.10"]) | cases(
    {EQUAL}, "1,3,2", ["persistent", "stream-workers"], ["tqdm.auto", "class"])
FRAMEWORKS = {
    **cases({EQUAL}, UNEVEN, ["plain", "stream", "pickling"], words=["dcp"]),
    **cases({EQUAL}, UNEVEN, ["datasets"], words=["", "0.10"]),
    **cases({EQUAL}, UNEVEN, ["accelerate"], ["bare", "tqdm.auto"]),
    **cases({EQUAL, HIDDEN}, UNEVEN, ["accelerate"], ["class"]),
    **cases({EQUAL}, EVEN, ["accelerate", "accelerate-shuffle"], ["bare", "generator"], ["", "shared"]),
    **cases({EQUAL}, "3,2,2", ["accelerate-shuffle"], ["bare", "tqdm-on-0"]),
    **cases({EQUAL, FOREIGN}, "3,2,2", ["accelerate-shuffle"], words=["shared"]),
    **cases({OTHER_STEP}, UNEVEN, ["accelerate"], words=["apart"]),
    **cases({EQUAL}, EVEN, ["accelerate-dispatch"]),
    **cases({EQUAL}, EVEN, ["two-accelerated"], ["zip"]),
}


def parts(name, expected, mark, count, libraries=()):
    """Divides a table, so that each part meets the time limit on a busy machine."""
    return [pytest.param(libraries, dict(list(expected.items())[part::count]), id=f"{name}-{part}", marks=mark)
            for part in range(count)]


@pytest.mark.parametrize(("libraries", "expected"), [
    pytest.param([], QUICK, id="quick", marks=pytest.mark.in_gate),
    *parts("grid", GRID, pytest.mark.nightly, 3), *parts("workers", WORKERS, pytest.mark.full, 3, ["datasets"]),
    *parts("frameworks", FRAMEWORKS, pytest.mark.full, 2, ["datasets"])])
def test_a_run_that_resumes_after_any_step_equals_the_uninterrupted_one_or_is_refused(zc, libraries, expected):
    libraries = list(map(libraries_of, libraries))
    releases = {version: release_files(commit, "python/src", zc.work)
                for version, commit in [("0.9", RELEASE_0_9), ("0.10", RELEASE_0_10)]}
    settings = json.dumps({"libraries": libraries, "releases": releases, "cases": list(expected)})
    wrong = {}
    for rank, results in enumerate(run_ranks(zc, "lockstep_resume.py", [[settings]] * 3)):
        for case, outcomes in results.items():
            kinds = {next((kind for kind in expected[case] if kind in outcome), outcome) for outcome in outcomes}
            if kinds != expected[case]:
                wrong[case, rank] = kinds ^ expected[case]
    assert not wrong, "\n".join(map(str, wrong.items()))


@pytest.mark.full
def test_an_epoch_leaves_accelerate_outside_its_loader(zc):
    for results in run_ranks(zc, "lockstep_accelerate.py", [[]] * 2):
        assert results == [{"steps": 3, "in_dataloader": False, "iteration": epoch} for epoch in (1, 2)]


@pytest.mark.nightly
def test_an_idle_rank_repeats_its_data_and_records_that_in_its_state(zc):
    """A weight of 0 does not stop the running statistics of batch normalization, so it repeats more than one batch."""
    short, long = run_ranks(zc, "lockstep_epoch.py", [["ab"], ["cdefg"]])
    for loader, batches in ("list", "ababa"), ("iterator", "abbbb"), ("generator on rank 0", "abbbb"):
        assert short[loader] == list(map(list, zip(batches, [1, 1, 0, 0, 0])))
        assert long[loader] == list(map(list, zip("cdefg", [1, 1, 2, 2, 2])))
    assert short["other loader is untouched"] and short["empty"].startswith("rank 0 has no samples")
    assert "torchdata has skipped too many batches" in short["miscounted"]
    # Checkpoints contain these strings, so later releases must understand them.
    assert short["records"] == ["in_lockstep rank=0 step=1 position=1 new",
                                "in_lockstep rank=0 step=2 position=2 new",
                                "in_lockstep rank=0 step=3 position=1 repeated",
                                "in_lockstep rank=0 step=4 position=2 repeated",
                                "in_lockstep rank=0 step=5 position=1 repeated",
                                "in_lockstep rank=0 step=0 position=1 repeated"]
    assert long["records"][-1] == "in_lockstep rank=1 step=0 position=5 last"


@pytest.mark.nightly
def test_a_damaged_record_is_valid_or_ignored():
    text = "in_lockstep rank=1 step=30 position=4 repeated"
    assert _record.parse(text) == (1, 30, 4, "repeated")
    assert [_record.parse(other) for other in (None, 7, b"", text + "\n", text.replace("30", "9" * 5000))] == [None] * 5
    for _ in range(10000):
        start, end = sorted(random.choices(range(len(text) + 1), k=2))
        record = _record.parse(text[:start] + "".join(random.choices("09 -=\0\u0663n", k=end % 3)) + text[end:])
        assert record is None or (min(record[:3]) >= 0 and record.batch == "repeated")
