# SPDX-License-Identifier: Apache-2.0
"""Tests of modification times before 1970 and beyond the range of 64-bit nanoseconds."""

import os
from decimal import Decimal

import pytest
from support.gateway import Gateway
from support.zcache import wait_for

pytestmark = pytest.mark.sanitized

SECOND = 10**9
EARLIEST, LATEST = -9_214_560_000 * SECOND, 9_214_646_400 * SECOND
# file name -> (its time, the time that a mount shows); ext4, and XFS with bigtime, can store all of them
TIMES = {
    "1902": (-2_145_916_800 * SECOND + 1,) * 2,
    "1969": (-SECOND // 2,) * 2,
    "2200": (7_258_118_400 * SECOND + 1,) * 2,
    "2261": (LATEST - 1,) * 2,
    "2300": (10_413_792_000 * SECOND, LATEST),
}


def set_time(file, ns):
    os.utime(file, ns=(ns, ns))


def make_files(directory):
    for name, (given, _) in TIMES.items():
        (directory / name).write_text(name)
        set_time(directory / name, given)


@pytest.mark.parametrize("frozen", [False, True], ids=["fuse", "kernel-view"])
def test_extreme_times_in_the_store_are_shown_exactly_or_clamped(zc, tmp_path, frozen):
    make_files(tmp_path)
    set_time(tmp_path, TIMES["1969"][0])
    m = zc.mount(f"file://{tmp_path}", *["--frozen", "--kernel-view=auto"] * frozen)
    if frozen:
        m.warm()
        wait_for(lambda: m.status()["kernel_view"] == "on")
    for name, (_, shown) in TIMES.items():
        assert (os.stat(m.join(name)).st_mtime_ns, m.read(name)) == (shown, name.encode())


def test_the_s3_gateway_reports_extreme_times_like_a_mount(zc, tmp_path):
    make_files(tmp_path)
    client = Gateway(zc, f"file://{tmp_path}").client()
    for name, (_, shown) in TIMES.items():
        assert Decimal(client.head_object(Bucket="data", Key=name)["Metadata"]["mtime"]) * SECOND == shown


def test_extreme_times_from_an_application_are_kept_or_clamped(zc, tmp_path):
    (tmp_path / "stored").write_bytes(b"stored")
    m = zc.mount(f"file://{tmp_path}", "--writable")
    for given, shown in [*TIMES.values(), TIMES["1902"]]:
        set_time(m.join("stored"), given)
        assert os.stat(m.join("stored")).st_mtime_ns == (tmp_path / "stored").stat().st_mtime_ns == shown
    with open(m.join("staged"), "wb") as f:
        for given, shown in (-2**62 * SECOND, EARLIEST), (2**62 * SECOND, LATEST):
            set_time(f.fileno(), given)
            assert os.fstat(f.fileno()).st_mtime_ns == shown


def test_a_remote_change_of_time_by_centuries_is_noticed(zc, tmp_path):
    (tmp_path / "file").write_bytes(b"data")
    m = zc.mount(f"file://{tmp_path}", "--metadata-ttl", "minimal")
    for given, shown in TIMES["1902"], TIMES["2261"], TIMES["1902"]:
        set_time(tmp_path / "file", given)
        assert m.read("file") == b"data"
        wait_for(lambda shown=shown: os.stat(m.join("file")).st_mtime_ns == shown)
