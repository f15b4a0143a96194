# SPDX-License-Identifier: Apache-2.0
"""The listing of a Hub repository continues after interruptions, and stays with the cache."""

import collections
import errno
import os
import pathlib
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest
from servers.foreign import Foreign
from support.data import files_below
from support.hub import PAGED, PAGED_FILES, PAGES, add_paged, hub_error, rate_limit
from support.idle_clock import no_timer_of
from support.keeper import end, keeper, kill, remount  # noqa: F401
from support.releases import PREVIOUS, release_binary
from support.upgrade import gone, upgrade
from support.zcache import wait_for

ONCE = list(range(PAGES))


@pytest.fixture(autouse=True)
def repository(hub):
    add_paged(hub)
    hub.commit("org/small", {"a": b""})


def assert_complete(path):
    assert sorted(files_below(str(path))) == sorted(PAGED_FILES)


def mount_for_additions(zc, hub):
    m = zc.mount(["/small=hf://org/small"], server=hub)
    hub.pages.clear()
    return m


def restart_without_listing(zc, hub, *options):
    """Stops a daemon, and returns a function that starts the next. That has another login, so it must list again."""
    hub.tokens.add("other")
    m = zc.mount(PAGED, "--prefetch", "off", *options, server=hub)
    end(m)
    return lambda: remount(m, "--prefetch", "off", *options, server=hub, env={"HF_TOKEN": "other"})


@pytest.mark.sanitized
def test_no_later_daemon_with_the_same_cache_lists_again(zc, hub, keeper):  # noqa: F811
    keeper()
    m = zc.mount(PAGED, "--prefetch", "off", server=hub, keep=True)
    for name, event in zip(PAGED_FILES, (upgrade, end, kill, type(m).umount), strict=False):
        event(m)
        if event is not upgrade:
            m = remount(m, "--prefetch", "off", server=hub, keep=True)
        assert m.read(name) == PAGED_FILES[name] and hub.pages == ONCE, event
    assert_complete(m)


@pytest.mark.usefixtures("idle_clock")
def test_a_read_after_a_restart_waits_for_a_listing_that_outlasts_the_read_timeout(zc, hub, keeper):  # noqa: F811
    keeper()
    start = restart_without_listing(zc, hub, "--read-timeout", "2s")
    hub.latency = 4 / PAGES
    assert start().read("07") == b"07" and hub.pages == 2 * ONCE


@pytest.mark.usefixtures("idle_clock")
@pytest.mark.parametrize("status, error", [(503, errno.EIO), (403, errno.EACCES)])
def test_a_failed_listing_after_a_restart_fails_reads_until_it_continues(zc, hub, keeper, status, error):  # noqa: F811
    keeper()
    start = restart_without_listing(zc, hub, "--read-timeout", "1s")
    hub.filter = lambda request: request.page == 5 and hub_error(status)
    m = start()
    with pytest.raises(OSError, match=os.strerror(error)):
        m.read("07")
    hub.filter = lambda request: None
    wait_for(lambda: os.path.exists(m.join("07")))
    assert m.read("07") == b"07" and hub.pages == 2 * ONCE


@pytest.mark.sanitized
@pytest.mark.threads
def test_a_paused_listing_delays_no_kill_upgrade_or_unmount(zc, hub, keeper):  # noqa: F811
    keeper()
    start = restart_without_listing(zc, hub)
    hub.filter = lambda request: request.page == 5 and rate_limit(300)
    m = start()
    with no_timer_of(60):
        with subprocess.Popen(["cat", m.join("07")]) as reader:
            wait_for(lambda: "paused_s" in m.status()["sources"][0]["health"])
            reader.terminate()
        upgrade(m)
        assert m.umount().returncode == 0
    assert hub.pages == ONCE + ONCE[:5]


@pytest.mark.sanitized
def test_each_attempt_to_add_a_source_continues_after_the_rate_limit(zc, hub):
    m = mount_for_additions(zc, hub)
    for limit in (7, 14):
        hub.filter = lambda request, limit=limit: request.page == limit and rate_limit(300)
        zc.fails("source", "add", m, "/data=" + PAGED, words=["rate limit", f"first {2 * limit} files"])
    hub.filter = lambda request: None
    zc.ok("source", "add", m, "/data=" + PAGED)
    assert_complete(m.join("data"))
    assert hub.pages == ONCE


def test_a_stored_position_that_the_hub_rejects_restarts_the_listing(zc, hub):
    m = mount_for_additions(zc, hub)
    responses = [hub_error(400), rate_limit(300)]
    hub.filter = lambda request: request.page == 7 and responses and responses.pop()
    zc.fails("source", "add", m, "/data=" + PAGED, words="rate limit")
    zc.ok("source", "add", m, "/data=" + PAGED)
    assert_complete(m.join("data"))
    assert hub.pages == ONCE[:7] + ONCE


def test_the_pages_of_a_listing_that_did_not_advance_are_not_continued(zc, hub):
    m = mount_for_additions(zc, hub)
    hub.filter = lambda request: request.page == 7 and Foreign(200, "", (("Link", "</?cursor=15>; rel=next"),), b"[]")
    zc.fails("source", "add", m, "/data=" + PAGED, words="do not advance")
    hub.filter = lambda request: None
    zc.ok("source", "add", m, "/data=" + PAGED)
    assert_complete(m.join("data"))


@pytest.mark.in_gate
def test_a_path_that_is_not_utf_8_keeps_its_commit_through_a_rollback_and_an_upgrade(zc, hub):
    hub.commit("org/moving", {"model": b"first"})
    m = zc.mount(["/\u00e9t\udce9=hf://org/moving", "/other=" + PAGED], "--prefetch", "off", server=hub)
    hub.commit("org/moving", {"model": b"later"})
    for program in release_binary(PREVIOUS), zc.binary:
        assert "lacks the source" not in zc.ok("upgrade", "--program", program, m).stderr
        gone(m.pid)
        m.pid = m.status()["pid"]
    assert m.read("\u00e9t\udce9/model") == b"first"


def test_a_mount_stays_readable_through_a_rollback_and_an_upgrade(zc, hub):
    m = zc.mount(PAGED, "--prefetch", "off", server=hub)
    for name, program in ("01", release_binary(PREVIOUS)), ("02", zc.binary):
        zc.ok("upgrade", "--program", program, m)
        gone(m.pid)
        m.pid = m.status()["pid"]
        assert m.read(name) == PAGED_FILES[name]
    assert hub.pages == ONCE


@pytest.mark.sanitized
@pytest.mark.threads
def test_the_old_daemon_serves_while_an_upgrade_must_list_again(zc, hub, tmp_path):
    token = tmp_path / "token"
    hub.tokens.update(["first", "second"])
    token.write_text("first")
    m = zc.mount(PAGED, "--prefetch", "off", "--hf-token", token, server=hub)
    token.write_text("second")
    hub.filter = lambda request: request.page == 0 and hub_error(403)
    zc.fails("upgrade", "--program", zc.binary, m, words="Refused")

    hub.filter = lambda request: request.page == 5 and rate_limit(0)
    with ThreadPoolExecutor(1) as pool:
        upgraded = pool.submit(upgrade, m)
        wait_for(lambda: len(hub.pages) == PAGES + 5)
        assert m.read("07") == b"07" and not upgraded.done()
        hub.filter = lambda request: None
        upgraded.result()
    assert m.read("08") == b"08"
    upgrade(m)
    assert m.read("09") == b"09" and hub.pages == 2 * ONCE


@pytest.mark.threads
def test_sources_that_are_added_together_list_once(zc, hub):
    m = mount_for_additions(zc, hub)
    hub.latency = 0.03
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda i: zc.ok("source", "add", m, f"/{i}={PAGED}"), range(4)))
    for i in range(4):
        assert_complete(m.join(str(i)))
    assert hub.pages == ONCE


def test_a_mount_succeeds_if_every_page_fails_twice(zc, hub):
    attempts = collections.Counter()

    def fail_twice(request):
        attempts[request.page] += 1
        return request.page is not None and attempts[request.page] <= 2 and Foreign(404, "")

    hub.filter = fail_twice
    assert_complete(zc.mount(PAGED, server=hub))
    assert hub.pages == ONCE


def test_a_directory_that_a_mirror_lacks_fails_the_mount_after_three_requests(zc, hub):
    hub.filter = lambda request: request.page == 0 and Foreign(404, "")
    point, cache = zc.place()
    zc.fails("mount", "--cache-dir", cache, PAGED + "/typo", point, env=hub.env(), words="a mirror may lack")
    assert hub.counts["api"] == 1 + 3


@pytest.mark.parametrize("response, words", [(hub_error(503), "10 files so far"), (rate_limit(300), "pause of 301 s")])
def test_a_long_listing_reports_its_state_and_can_be_interrupted(zc, hub, response, words):
    hub.filter = lambda request: request.page == 5 and response
    point, cache = zc.place()
    command = [zc.binary, "mount", "--cache-dir", cache, "--log-directory", zc.logs, PAGED, point]
    with subprocess.Popen(command, env=zc.env | hub.env(), stderr=subprocess.PIPE, text=True) as mount:
        assert any(words in line for line in mount.stderr)
        daemon = int(pathlib.Path(f"/proc/{mount.pid}/task/{mount.pid}/children").read_text())
        mount.terminate()
    gone(daemon)
    assert not os.path.ismount(point)
