# SPDX-License-Identifier: Apache-2.0
# ruff: noqa: F811 (parameters name imported fixtures)
"""The save that docs/guide/saving.md recommends, with PyTorch in each write mode."""

import io
import os

import pytest
from support.guides import Guide
from support.recorded_bucket import DENIED, recorded_bucket  # noqa: F401

MODES = {"default": [], "write-back": ["--write-back"]}


@pytest.fixture(name="torch", scope="module")
def torch_fixture():
    import torch  # takes seconds, which the collection of other tests must not pay
    return torch


@pytest.fixture(name="save")
def save_fixture(torch):
    [code] = [block for block in Guide("saving").blocks("commands") if block.startswith("def save")]
    names = {"os": os, "torch": torch}
    exec(code, names)
    return names["save"]


@pytest.mark.parametrize("options", MODES.values(), ids=MODES)
def test_the_store_has_the_new_checkpoint_when_the_save_returns(bucket, save, torch, options):
    bucket.put("step-1.pt", b"old")
    m = bucket.mount(*options)
    save({"step": 2}, m.join("step-2.pt"), m.join("step-1.pt"))
    assert {key: torch.load(io.BytesIO(data)) for key, data in bucket.contents().items()} == {"step-2.pt": {"step": 2}}


@pytest.mark.parametrize("options", MODES.values(), ids=MODES)
def test_a_rejected_save_fails_and_leaves_the_previous_checkpoint(bucket, save, options):
    bucket.put("step-1.pt", b"old")
    m = bucket.mount(*options)
    bucket.rejections.update({"step-2.pt": DENIED, "step-2.pt.tmp": DENIED})
    with pytest.raises(OSError):
        save({"step": 2}, m.join("step-2.pt"), m.join("step-1.pt"))
    assert bucket.contents() == {"step-1.pt": b"old"}
    bucket.rejections.clear()
