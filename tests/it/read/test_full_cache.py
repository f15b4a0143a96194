# SPDX-License-Identifier: Apache-2.0
"""Tests of new jobs on a cache that is full of an earlier job's data, and of the counters of early downloads. The unit
test vfs_scoreboard covers many more access patterns."""

import os
import random
import re
import time

import pytest
from support.zcache import settle, wait_for

KIB, MIB = 1 << 10, 1 << 20
CACHE_MIB, FILE = 16, 128 * KIB
RESIDENTS = CACHE_MIB * MIB // FILE
ABANDONED_S = 4  # --abandon-after 1, and the intervals at which the daemon checks the time


def make(root, directory, count, size=FILE):
    (root / directory).mkdir()
    names = [f"{directory}/{i:04}" for i in range(count)]
    for name in names:
        with open(root / name, "wb") as file:
            file.write(name.encode())
            file.truncate(size)
    return names


def epoch(m, names):
    """Returns the bytes that the epoch has downloaded."""
    before = m.status()["fetch"]["store_bytes"]
    for name in names:
        assert m.read(name).startswith(name.encode())
    settle([m])
    return m.status()["fetch"]["store_bytes"] - before


@pytest.mark.sanitized
@pytest.mark.parametrize("period, files, gives_way", [("1", RESIDENTS // 2, True), ("1", 2 * RESIDENTS, False),
                                                      ("indefinite", RESIDENTS // 2, False)])
def test_abandoned_data_gives_way_to_a_data_set_that_fits(zc, tmp_path, period, files, gives_way):
    earlier, new = make(tmp_path, "earlier", RESIDENTS), make(tmp_path, "new", files)
    m = zc.mount(f"file://{tmp_path}", "--abandon-after", period, size=f"{CACHE_MIB}MiB")
    epoch(m, earlier * 2)
    time.sleep(3)  # the period, and two of the intervals at which the daemon checks the time
    random.Random(1).shuffle(new)
    assert epoch(m, new) <= 1.15 * files * FILE
    if gives_way:
        assert epoch(m, new) == 0
    else:
        assert epoch(m, earlier) <= RESIDENTS // 16 * FILE


def mount_abandoning(zc, source):
    """Prefetching is off, because its race with the reader decides how many files a cache evicts as abandoned while
    it fills up."""
    return zc.mount(f"file://{source}", "--abandon-after", "1", "--prefetch", "off", size=f"{CACHE_MIB}MiB")


@pytest.mark.parametrize("command, upgrades, stays", [("warm", False, True), ("warm", True, False),
                                                      pytest.param("pin", True, True, marks=pytest.mark.nightly)])
def test_only_a_pin_protects_unread_data_after_an_upgrade(zc, tmp_path, idle_clock, command, upgrades, stays):
    warmed, new = make(tmp_path, "warmed", RESIDENTS // 4 * 3), make(tmp_path, "new", RESIDENTS // 2)
    m = mount_abandoning(zc, tmp_path)
    zc.ok(command, m.join("warmed"))
    if upgrades:
        zc.ok("upgrade", "--program", zc.binary, m)
    idle_clock.wait(ABANDONED_S)
    epoch(m, new)
    assert epoch(m, warmed if stays else new) == 0


def redownloads(zc, m):
    """Returns the two counters, and the text of the status."""
    cache = m.status()["cache"]
    return cache["redownloaded_bytes"], cache["redownloaded_abandoned_bytes"], zc.ok("status", m).stdout


def served_again(m, sizes):
    """Returns the bytes that the store has sent beyond one copy of each file."""
    return m.status()["fetch"]["store_bytes"] - sum(sizes)


@pytest.mark.parametrize("files, size", [(2 * RESIDENTS, FILE - 100), (2, CACHE_MIB * MIB + 100)])
def test_status_counts_what_a_small_cache_downloads_again(zc, tmp_path, files, size):
    names = make(tmp_path, "data", files, size)
    m = zc.mount(f"file://{tmp_path}", size=f"{CACHE_MIB}MiB")
    epoch(m, names)
    for name in names:
        with open(m.join(name), "rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    epoch(m, names)
    again, abandoned, text = redownloads(zc, m)
    assert again == served_again(m, [size] * files) > CACHE_MIB * MIB // 2 and abandoned == 0
    assert re.search(r"redownloaded +at least .*\n.* had no space: raise --cache-size; 'zcache pin'", text), text
    assert "--abandon-after" not in text


def test_status_names_abandon_after_when_a_paused_job_downloads_again(zc, tmp_path, idle_clock):
    paused, new = make(tmp_path, "paused", RESIDENTS // 4 * 3), make(tmp_path, "new", RESIDENTS // 2)
    m = mount_abandoning(zc, tmp_path)
    epoch(m, paused)
    idle_clock.wait(ABANDONED_S)
    epoch(m, new)
    assert m.status()["cache"]["evicted_bytes"] and "redownloaded" not in zc.ok("status", m).stdout
    epoch(m, paused)
    again, abandoned, text = redownloads(zc, m)
    assert again == served_again(m, [FILE] * len(paused + new)) >= abandoned >= RESIDENTS // 4 * FILE
    assert "evicted as abandoned: raise --abandon-after, or keep that data with 'zcache pin'" in text


def test_freed_and_changed_files_do_not_count_as_downloaded_again(zc, tmp_path):
    names = make(tmp_path, "data", 2)
    m = zc.mount(f"file://{tmp_path}")
    epoch(m, names)
    zc.ok("free", m.join(names[0]))
    os.truncate(tmp_path / names[1], 2 * FILE)
    zc.ok("refresh", m)
    assert epoch(m, names) == 3 * FILE
    again, abandoned, text = redownloads(zc, m)
    assert again == abandoned == 0 and "redownloaded" not in text


def test_a_few_repeated_downloads_get_no_advice(zc, tmp_path):
    names = make(tmp_path, "data", 2 * RESIDENTS)
    m = zc.mount(f"file://{tmp_path}", "--prefetch", "off", size=f"{CACHE_MIB}MiB")
    epoch(m, names)
    assert epoch(m, names[RESIDENTS + 10:RESIDENTS + 12]) == 2 * FILE
    again, _, text = redownloads(zc, m)
    assert again == 2 * FILE and "redownloaded" in text and "zcache pin" not in text


def test_a_scan_prefetches_beside_data_in_use(zc, tmp_path):
    earlier, scan = make(tmp_path, "earlier", RESIDENTS), make(tmp_path, "scan", 200, 4 * KIB)
    m = zc.mount(f"file://{tmp_path}", size=f"{CACHE_MIB}MiB")
    epoch(m, earlier * 2)
    os.listdir(m.join("scan"))
    before = m.status()["vfs"]["prefetched"]
    epoch(m, scan[:4])
    wait_for(lambda: m.status()["vfs"]["prefetched"] >= before + 16)
    epoch(m, scan[4:])
    assert epoch(m, earlier) <= RESIDENTS // 16 * FILE


def early(m):
    fetch = m.status()["fetch"]
    return fetch["early_bytes"], fetch["early_read_bytes"]


def test_status_and_metrics_show_how_much_prefetched_data_was_read(zc, tmp_path):
    names = make(tmp_path, "images", 20)
    m = zc.mount(f"file://{tmp_path}")
    os.listdir(m.join("images"))
    epoch(m, names[:4])
    wait_for(lambda: m.status()["vfs"]["prefetched"] == 16)
    assert early(m) == (16 * FILE, 0)
    epoch(m, names[:12] * 2)
    assert early(m) == (16 * FILE, 8 * FILE)
    assert re.search(r"2(\.0+)? ?MiB downloaded early, 1(\.0+)? ?MiB of them read", zc.ok("status", m).stdout)
    metric, = (line for line in zc.ok("metrics").stdout.splitlines()
               if line.startswith("zcache_fetch_early_read_bytes_total") and os.fspath(m) in line)
    assert float(metric.split()[-1]) == 8 * FILE


def test_read_ahead_counts_as_read_only_when_a_reader_reaches_it(zc, tmp_path):
    name, = make(tmp_path, "shards", 1, 24 * MIB + 1000)
    m = zc.mount(f"file://{tmp_path}")
    with open(m.join(name), "rb", buffering=0) as file:
        file.read(MIB)
        wait_for(lambda: early(m)[0] >= 8 * MIB)
        assert early(m)[1] <= 4 * MIB
        file.read()
    settle([m])
    downloaded, read = early(m)
    assert downloaded == read >= 16 * MIB
