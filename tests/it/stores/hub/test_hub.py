# SPDX-License-Identifier: Apache-2.0
"""Repositories of the Hugging Face Hub as sources: revisions, tokens, signed URLs, rate limits and mirrors."""

import errno
import json
import os
import pathlib
import signal
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from servers.foreign import FOREIGN, HTML, Foreign
from support.data import MIB, files_below, make_bytes
from support.hub import contents, rate_limit
from support.idle_clock import no_timer_of
from support.keeper import end, keeper, kill, remount  # noqa: F401
from support.upgrade import gone, upgrade
from support.zcache import mounts_below, wait_for

NAME = "org/model"
SOURCE = "hf://" + NAME
FILES = {"config.json": b"{}", "model.bin": b"weights", "onnx/a b+%.bin": b"other", ".gitattributes": b"*"}
SMALL_READS = ("--chunk-size", "64KiB", "--prefetch", "off")


def health(m):
    return m.status()["sources"][0]["health"]


def read_at(m, path, offset):
    with open(m.join(path), "rb", buffering=0) as f:
        return os.pread(f.fileno(), 4096, offset)


@pytest.mark.sanitized
def test_each_spelling_shows_its_revision_and_directory(zc, hub):
    first = hub.commit(NAME, FILES)
    hub.commit(NAME, {"new": b"new"})
    for ref in ("v1.0", "refs/pr/7", "user/branch"):
        hub.commit(NAME, {"dir/ref": ref.encode()}, ref)
    hub.commit("datasets/org/model", {"a b/c/rows": b"rows"}, digits=64)
    hub.renamed["org/old"] = NAME
    cases = {
        SOURCE: FILES | {"new": b"new"},
        "hf://org/old": FILES | {"new": b"new"},
        f"{SOURCE}@{first}": FILES,
        f"{SOURCE}/onnx/": {"a b+%.bin": b"other"},
        f"{SOURCE}@v1.0": {"dir/ref": b"v1.0"},
        f"{SOURCE}@refs/pr/7/dir": {"ref": b"refs/pr/7"},
        f"{SOURCE}@user%2Fbranch/dir": {"ref": b"user/branch"},
        "hf://datasets/org/model": {"a b/c/rows": b"rows"},
        "https://huggingface.co/datasets/org/model/tree/main/a%20b/c?x=1": {"rows": b"rows"},
    }
    m = zc.mount([f"/{i}={source}" for i, source in enumerate(cases)], server=hub)
    assert {source: contents(m.join(str(i))) for i, source in enumerate(cases)} == cases
    assert os.stat(m.join("0/new")).st_mtime == 1708340265


@pytest.mark.full
def test_a_large_repository_costs_one_request_per_page(zc, hub):
    """The Link headers name another server, as a mirror's do. The flat directory is large enough for key ranges."""
    files = {f"flat/{i}": b"" for i in range(27000)} | {f"d{i}{end}": b"" for i in range(90) for end in ("/x/y", ".z")}
    hub.commit(NAME, files)
    hub.link_base, hub.page_size = hub.cdn_url, 10000
    m = zc.mount(SOURCE, "--prefetch", "off", server=hub)
    assert sorted(files_below(m.path)) == sorted(files)
    assert hub.counts == {"api": 1 + 3}


@pytest.mark.parametrize("event", ["upgrade", "restart", "kill"])
def test_the_commit_outlives_the_daemon_when_the_branch_moves(zc, hub, keeper, event):  # noqa: F811
    keeper()
    first = hub.commit(NAME, FILES)
    m = zc.mount([f"/planned={SOURCE}", f"/removed={SOURCE}/onnx"], "--prefetch", "off", server=hub)
    second = hub.commit(NAME, {"model.bin": b"WEIGHTS"})
    zc.ok("source", "add", m, f"/added={SOURCE}")
    zc.ok("source", "remove", m, "/removed")
    hub.commit(NAME, {"model.bin": b"too new", "extra": b""})
    for _ in range(2):
        if event == "upgrade":
            upgrade(m)
        else:
            (end if event == "restart" else kill)(m)
            m = remount(m, "--prefetch", "off", server=hub)
    assert contents(m.join("planned")) == FILES and contents(m.join("added")) == FILES | {"model.bin": b"WEIGHTS"}
    assert {s["path"]: s["commit"] for s in m.status()["sources"]} == {"/planned": first, "/added": second}


def test_a_new_mount_follows_the_branch_and_reuses_the_kept_cache(zc, hub):
    hub.commit(NAME, FILES)
    m = zc.mount(SOURCE, server=hub, keep=True)
    assert contents(m) == FILES
    directory = m.status()["cache"]["dir"]
    m.umount()
    commit = hub.commit(NAME, {"model.bin": b"WEIGHTS"})
    m = remount(m, server=hub, keep=True)
    assert m.read("model.bin") == b"WEIGHTS" and m.status()["cache"]["dir"] == directory
    assert commit in zc.ok("status", m).stdout
    zc.fails("refresh", m, words="mount again for the latest")


def test_an_upgrade_without_the_recorded_commit_fails_and_the_mount_continues(zc, hub):
    commit = hub.commit("org/unrecorded", FILES)  # killed daemons of other tests may have left their records
    m = zc.mount("hf://org/unrecorded", server=hub)
    hub.commit("org/unrecorded", {"model.bin": b"WEIGHTS"})
    [record] = [path for path in pathlib.Path("/run/zcache").glob("*.sources") if commit in path.read_text()]
    record.write_text("damaged")
    zc.fails("upgrade", "--program", zc.binary, m, words="is not recorded")
    assert contents(m) == FILES


# ---------------------------------------------------------------- tokens


@pytest.mark.parametrize("env, file, options", [
    ({"HF_TOKEN": "hf_secret\n", "HUGGING_FACE_HUB_TOKEN": "wrong"}, "unused", []),
    ({"HUGGING_FACE_HUB_TOKEN": '"hf_secret"\r'}, "unused", []),
    ({"HF_TOKEN_PATH": "relative", "HF_HOME": "/nowhere"}, "relative", []),
    ({"HF_HOME": "~/hf"}, "hf/token", []),
    ({"XDG_CACHE_HOME": "~/xdg"}, "xdg/huggingface/token", []),
    ({}, ".cache/huggingface/token", []),
    ({"HF_TOKEN": "wrong"}, "given", ["--hf-token", "given"]),
])
def test_a_token_from_each_place_reaches_only_the_hub(zc, work, hub, monkeypatch, env, file, options):
    files = FILES | {"large.bin": make_bytes(MIB, 1)}
    hub.commit(NAME, files)
    hub.restrict(NAME, "gated", "hf_secret")
    monkeypatch.chdir(work)
    pathlib.Path(file).parent.mkdir(parents=True, exist_ok=True)
    pathlib.Path(file).write_bytes(b"\xef\xbb\xbfhf_secret\r\n")
    m = zc.mount(SOURCE, "--log-level", "debug", *SMALL_READS, *options, server=hub, env=env)
    assert read_at(m, "large.bin", MIB // 2) and contents(m) == files
    assert hub.seen_tokens == {"api": {"hf_secret"}, "resolve": {"hf_secret"}, "cache": {"hf_secret"}, "cdn": {""}}
    shown = json.dumps(m.status()) + "".join(log.read_text() for log in pathlib.Path(zc.logs).iterdir())
    assert "hf_secret" not in shown and "Signature" not in shown


@pytest.mark.parametrize("env, options", [({}, ["--no-sign-request"]), ({"HF_HUB_DISABLE_IMPLICIT_TOKEN": "1"}, [])])
def test_anonymous_access_sends_no_token(zc, hub, env, options):
    hub.commit(NAME, FILES)
    assert contents(zc.mount(SOURCE, *options, server=hub, env={"HF_TOKEN": "unknown", **env})) == FILES


@pytest.mark.parametrize("blank", ["\n", "\r\n", " \t\n\n"], ids=repr)
def test_a_blank_login_is_no_token(zc, work, hub, blank):
    hub.commit(NAME, FILES)
    token = pathlib.Path(work, "token")
    token.write_text(blank)
    env = {"HF_TOKEN_PATH": str(token), "HF_TOKEN": blank, "HUGGING_FACE_HUB_TOKEN": blank}
    assert contents(zc.mount(SOURCE, server=hub, env=env)) == FILES and hub.seen_tokens["api"] == {""}
    point, cache = zc.place()
    zc.fails("mount", "--cache-dir", cache, "--hf-token", token, SOURCE, point, env=hub.env(), words=str(token))
    hub.restrict(NAME, "private", "owner")
    token.write_text("owner")
    assert contents(zc.mount(SOURCE, server=hub, env=env)) == FILES


@pytest.mark.sanitized
def test_a_revoked_token_denies_reads_until_its_file_is_replaced(zc, work, hub):
    hub.commit(NAME, FILES)
    hub.restrict(NAME, "private", "first", "second")
    token = pathlib.Path(work, "token")
    token.write_text("first")
    m = zc.mount(SOURCE, "--hf-token", token, "--prefetch", "off", server=hub)
    hub.tokens.remove("first")
    with pytest.raises(PermissionError):
        m.read("model.bin")
    token.write_text("second")
    assert contents(m) == FILES


def test_each_refusal_names_its_cause_and_remedy(zc, hub):
    for access in ("public", "gated", "private"):
        hub.commit("org/" + access, FILES)
        hub.restrict("org/" + access, access, "owner")
    hub.tokens.add("guest")
    point, cache = zc.place()
    for source, token, words in [
        ("gated", "", ["is gated", f"accept its terms at {hub.url}/org/gated", "HF_TOKEN"]),
        ("gated", "guest", ["is gated", "token in HF_TOKEN has no access", "request access"]),
        ("private", "", ["is private", "no token was sent", "hf auth login"]),
        ("private", "guest", ["if it is private, the token's permissions"]),
        ("missing", "guest", ["does not exist for the token", "hf://datasets/"]),
        ("private", "revoked", ["rejects the token in HF_TOKEN", "settings/tokens"]),
        ("public", "two words", ["HF_TOKEN is not a token"]),
        ("public@typo", "", ["@typo", "no such branch, tag or commit"]),
        ("public/config.json", "", ["no directory 'config.json'"]),
    ]:
        env = {**hub.env(), "HF_TOKEN": token}
        zc.fails("mount", "--cache-dir", cache, "hf://org/" + source, point, env=env, words=words)
        report = zc.run("doctor", "--json", "--cache-dir", cache, "hf://org/" + source, env=env)
        assert report.returncode == 1 and words[0] in report.stdout
    refusal = zc.fails("mount", "--hf-token", "hf_secret", SOURCE, point, env=hub.env(), words="takes a file")
    assert "hf_secret" not in refusal.stderr


# ---------------------------------------------------------------- downloads


@pytest.mark.threads
@pytest.mark.sanitized
def test_concurrent_ranges_share_one_signed_url_until_it_expires(zc, hub):
    data = make_bytes(32 * MIB, 2)
    hub.commit(NAME, {"model.bin": data})
    hub.latency = 0.05
    m = zc.mount(SOURCE, *SMALL_READS, server=hub)
    for resolved, start in enumerate((25 * MIB, 5 * MIB), 1):
        offsets = range(start, start + 4 * MIB, MIB)
        with ThreadPoolExecutor(len(offsets)) as pool:
            assert all(pool.map(lambda at: read_at(m, "model.bin", at) == data[at:at + 4096], offsets))
        wait_for(lambda: m.status()["backend"]["in_flight"] == 0)
        assert hub.counts["resolve"] == resolved
        hub.expire_signatures()
    assert m.status()["backend"]["retries"] == 0


@pytest.mark.parametrize("mirror, ignores_ranges", [(True, False), (True, True), (False, True)])
@pytest.mark.sanitized
def test_mirrors_and_ignored_ranges_give_the_right_bytes(zc, hub, mirror, ignores_ranges):
    files = FILES | {name: make_bytes(2 * MIB, name) for name in ("tokenizer.json", "large.bin")}
    hub.commit(NAME, files)
    hub.mirror, hub.ignores_ranges = mirror, ignores_ranges
    m = zc.mount(SOURCE, "--hf-endpoint", hub.url + "/", *SMALL_READS, server=hub, env={"HF_ENDPOINT": hub.cdn_url})
    assert read_at(m, "tokenizer.json", MIB) == files["tokenizer.json"][MIB:MIB + 4096]
    assert contents(m) == files and m.status()["backend"]["retries"] == 0


@pytest.mark.usefixtures("idle_clock")
@pytest.mark.parametrize("kind, response", [
    ("resolve", Foreign(200, "", HTML, b"<login>")),  # as long as the file
    ("cdn", Foreign(206, "", (("Content-Range", "bytes 0-6/8"),), b"WEIGHTS")),
    ("resolve", Foreign(206, "", (("Content-Range", "bytes 0-6/7"), ("X-Repo-Commit", "1" * 40)), b"WEIGHTS")),
    ("resolve", Foreign(206, "", (("Content-Range", "bytes 0-6/7"), ("X-Linked-ETag", "1" * 64)), b"WEIGHTS")),
    ("resolve", Foreign(404, "", (("X-Error-Code", "EntryNotFound"),))),
    ("cdn", FOREIGN["empty_403"]),
])
def test_a_response_with_other_bytes_fails_the_read_and_is_not_cached(zc, hub, kind, response):
    hub.commit(NAME, FILES)
    m = zc.mount(SOURCE, "--read-timeout", "1s", "--prefetch", "off", server=hub)
    hub.filter = lambda request: response if request.kind == kind else None
    with pytest.raises(OSError, match=os.strerror(errno.EIO)):
        m.read("model.bin")
    hub.filter = lambda request: None
    assert m.read("model.bin") == b"weights"


@pytest.mark.sanitized
def test_each_foreign_response_to_a_page_or_from_the_cdn_is_retried(zc, hub):
    files = {f"{name}.bin": make_bytes(MIB, name) for name in FOREIGN}
    commit = hub.commit(NAME, files)
    hub.page_size = 1
    left = {("api", str(i)): response for i, response in enumerate(FOREIGN.values())}
    for path, blob in hub.repositories[NAME].commits[commit].items():
        left["cdn", blob.hash] = left["resolve", path] = FOREIGN[path.removesuffix(".bin")]

    def intercept(request):
        name = request.path.partition("?")[0].rpartition("/")[2]
        if name == "login":
            return FOREIGN["html_200"]
        return left.pop((request.kind, request.query.get("cursor", "0") if name == commit else name), None)

    hub.filter = intercept
    m = zc.mount(SOURCE, *SMALL_READS, server=hub)
    assert all(read_at(m, path, MIB // 2) == data[MIB // 2:][:4096] for path, data in files.items())
    assert contents(m) == files and not left


@pytest.mark.usefixtures("idle_clock")
def test_health_recovers_after_an_outage_without_a_reader(zc, hub):
    hub.commit(NAME, FILES)
    m = zc.mount(SOURCE, "--read-timeout", "1s", server=hub)
    hub.kill()
    with pytest.raises(OSError, match=os.strerror(errno.EIO)):
        m.read("model.bin")
    assert os.listdir(m.join("onnx")) and not health(m)["ok"]
    hub.start()
    wait_for(lambda: health(m)["ok"])


# ---------------------------------------------------------------- rate limits


@pytest.mark.usefixtures("idle_clock")
@pytest.mark.parametrize("response", [rate_limit(3), Foreign(429, "", (("Retry-After", "3"),))])
def test_a_pause_outlasts_the_read_timeout_and_sends_no_request(zc, hub, response):
    hub.commit(NAME, FILES)
    m = zc.mount(SOURCE, "--read-timeout", "1s", "--prefetch", "off", server=hub)
    times = []

    def limit_once(_):
        times.append(time.monotonic())
        return response if len(times) == 1 else None

    hub.filter = limit_once
    assert m.read("model.bin") == b"weights"
    assert times[1] - times[0] >= 3 and "paused_s" not in health(m)


@pytest.mark.sanitized
def test_a_pause_is_visible_and_killable_and_spares_resolved_files(zc, hub):
    data = make_bytes(16 * MIB, 3)
    hub.commit(NAME, FILES | {"large.bin": data})
    m = zc.mount(SOURCE, *SMALL_READS, server=hub)
    assert read_at(m, "large.bin", 9 * MIB)
    hub.filter = lambda request: rate_limit(300) if request.kind == "resolve" else None
    with subprocess.Popen(["cat", m.join("model.bin")]) as reader, no_timer_of(60):
        wait_for(lambda: "a token raises the limit" in health(m).get("error", ""))
        assert m.read("large.bin") == data and os.listdir(m.join("onnx"))
        assert 0 < health(m)["paused_s"] <= 301
        assert "pauses new downloads" in " ".join(zc.run("status", m).stdout.split())
        reader.terminate()
        assert reader.wait() == -signal.SIGTERM
        assert m.umount().returncode == 0
    assert hub.counts["resolve"] == 2


@pytest.mark.sanitized
def test_a_mount_waits_for_a_pause_and_continues_its_listing(zc, hub):
    hub.commit(NAME, FILES)
    hub.page_size = 1
    hub.filter = lambda request: rate_limit(1) if hub.counts["api"] == 4 else None
    m = zc.mount(SOURCE, server=hub)
    assert contents(m) == FILES and hub.counts["api"] == 1 + 5 + 1


def test_a_waiting_mount_says_why_and_can_be_interrupted(zc, hub):
    hub.filter = lambda request: rate_limit(300)
    point, cache = zc.place()
    command = [zc.binary, "mount", "--cache-dir", cache, "--log-directory", zc.logs, SOURCE, point]
    with subprocess.Popen(command, env=zc.env | hub.env(), stderr=subprocess.PIPE, text=True) as mount:
        assert "pause of 301 s" in mount.stderr.readline()
        daemon = int(pathlib.Path(f"/proc/{mount.pid}/task/{mount.pid}/children").read_text())
        mount.terminate()
    gone(daemon)
    assert mount.returncode != 0 and not mounts_below(point) and hub.counts == {"api": 1}
