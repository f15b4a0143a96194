# SPDX-License-Identifier: Apache-2.0
# ruff: noqa: F811 (parameters name imported fixtures)
"""The plain save of docs/guide/saving.md, with PyTorch in each write mode."""

import io
from pathlib import Path

import pytest
from support.guides import Guide
from support.recorded_bucket import DENIED, recorded_bucket  # noqa: F401

MODES = {"default": [], "write-back": ["--write-back"]}


@pytest.fixture(name="torch", scope="module")
def torch_fixture():
    import torch  # takes seconds, which the collection of other tests must not pay
    return torch


@pytest.fixture(name="save")
def save_fixture():
    [code] = [block for block in Guide("saving").blocks("python") if "\ndef save" in block]
    names = {}
    exec(code, names)
    return names["save"]


def name(number):
    return f"checkpoint-{number:09}.pt"


@pytest.mark.parametrize("options", MODES.values(), ids=MODES)
def test_the_store_has_the_newest_two_checkpoints_when_a_save_returns(bucket, save, torch, options):
    m = bucket.mount(*options)
    for step, kept in (9, [9]), (10, [9, 10]), (11, [10, 11]):
        save({"step": step}, Path(m), step)
        stored = {key: torch.load(io.BytesIO(data)) for key, data in bucket.contents().items()}
        assert stored == {name(number): {"step": number} for number in kept}


@pytest.mark.parametrize("options", MODES.values(), ids=MODES)
def test_a_rejected_save_fails_and_leaves_the_previous_checkpoints(bucket, save, options):
    bucket.put(name(1), b"older")
    bucket.put(name(2), b"old")
    m = bucket.mount(*options)
    bucket.rejections.update({name(3): DENIED, name(3) + ".tmp": DENIED})
    with pytest.raises(OSError):
        save({"step": 3}, Path(m), 3)
    assert bucket.contents() == {name(1): b"older", name(2): b"old"}
    bucket.rejections.clear()
