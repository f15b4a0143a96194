# SPDX-License-Identifier: Apache-2.0
"""Where huggingface_hub downloads a repository, zcache mounts it: mirrors, types of repository and expired logins."""

import json
import pathlib
import subprocess
import sys

import pytest
from servers.foreign import FOREIGN, JSON, Foreign
from servers.hub import Hub, list_tree
from support.hub import client_env, contents, hub_error, redirect_to

FILES = {"config.json": b"{}", "dir/model.bin": b"weights"}
DOWNLOAD = """
import sys, huggingface_hub
for name in sys.argv[1:]:
    *kind, owner, repository = name.split("/")
    print(huggingface_hub.snapshot_download(f"{owner}/{repository}", repo_type=kind[0][:-1] if kind else None))
"""
# What a mirror answers to a request that it does not implement.
UNKNOWN = {
    "olah-404": hub_error(404, "RepoNotFound"),
    "olah-401": hub_error(401, "RepoNotFound"),
    "revision-404": hub_error(404, "RevisionNotFound"),
    "invalid": hub_error(400),
    "crash": hub_error(500),
    "plain-404": Foreign(404, ""),
    "plain-501": Foreign(501, ""),
    **{name: FOREIGN[name] for name in ("empty_403", "html_200", "json_200", "html_302")},
}


def assert_both_read(zc, server, names, **variables):
    """zcache goes first, because the client may renew the login."""
    env = client_env(server, zc.work) | variables
    m = zc.mount([f"/{i}=hf://{name}" for i, name in enumerate(names)], server=server,
                 env={name: value for name, value in env.items() if name.startswith("HF_")})
    mounted = {name: contents(m.join(str(i))) for i, name in enumerate(names)}
    paths = subprocess.check_output([sys.executable, "-c", DOWNLOAD, *names], env=env, text=True).splitlines()
    assert mounted == dict(zip(names, map(contents, paths), strict=True)) == dict.fromkeys(names, FILES)


def log_in(work, token):
    """Writes the files of an expired `hf auth login`, and returns their directory."""
    home = pathlib.Path(work, "hf")
    home.mkdir(exist_ok=True)
    (home / "token").write_text(token)
    (home / "stored_tokens").write_text(f"[user]\nhf_token = {token}\nrefresh_token = lasting\nexpires_at = 1\n")
    return home


def test_both_clients_read_each_type_of_repository_with_each_access(zc, hub):
    names = [f"{kind}org/{access}" for kind in ("", "datasets/", "spaces/")
             for access in ("public", "private", "gated")]
    for name in names:
        hub.commit(name, FILES)
        hub.restrict(name, name.rpartition("/")[2], "secret")
    hub.page_size, hub.renamed["org/old"] = 2, "org/gated"
    assert_both_read(zc, hub, [*names, "org/old"], HF_TOKEN="secret")


@pytest.mark.sanitized
def test_both_clients_read_a_gated_model_from_mirrors_without_the_optional_requests(zc, hub):
    for name in UNKNOWN:
        hub.commit("org/" + name, FILES)
        hub.restrict("org/" + name, "gated", "secret")
    hub.mirror = True
    hub.filter = lambda r: ("expand=sha" in r.path or "/auth-check" in r.path) and UNKNOWN[r.path.split("/")[4]]
    assert_both_read(zc, hub, ["org/" + name for name in UNKNOWN], HF_TOKEN="secret")
    hub.tokens.add("guest")
    point, cache = zc.place()
    for token in ("", "guest"):
        zc.fails("mount", "--cache-dir", cache, "hf://org/olah-404", point, env=hub.env() | {"HF_TOKEN": token},
                 words="is gated")


def test_a_login_that_has_lost_its_access_reads_no_cached_file_whatever_the_access_check_answers(zc, hub):
    """The weights are small, so the listing hides no hash, and the model card is public."""
    files = {"README.md": b"card", "weights.json": b"{}"}
    hub.commit("org/model", files)
    hub.restrict("org/model", "gated", "secret")
    hub.page_size, env = 1, hub.env() | {"HF_TOKEN": "secret"}
    m = zc.mount("hf://org/model", env=env, keep=True)
    assert contents(m.path) == files and m.umount().returncode == 0

    def mount_fails(words):
        zc.fails("mount", "--keep-cache", "--cache-dir", m.cache, "hf://org/model", m.path, env=env, words=words)

    hub.restrict("org/model", "gated", "other")
    for answer in *UNKNOWN.values(), Foreign(503, ""), Foreign(429, ""):
        hub.filter = lambda r, answer=answer: "/auth-check" in r.path and answer
        mount_fails("is gated")
    hub.filter = lambda r: ("/auth-check" in r.path or r.kind == "resolve") and hub_error(503)
    mount_fails("HTTP 503")

    hub.restrict("org/model", "gated", "secret")
    failures = [hub_error(503)]
    hub.filter = lambda r: "/auth-check" in r.path and failures and failures.pop()
    hub.counts.clear()
    assert contents(zc.mount("hf://org/model", env=env, point=m.path, cache=m.cache, keep=True).path) == files
    assert hub.counts == {"api": 3}


def test_both_clients_follow_a_mirrors_api_redirect_without_the_token(zc, hub):
    with Hub() as mirror:
        for server in (hub, mirror):
            server.commit("org/model", FILES)
        mirror.tokens.add("secret")
        mirror.filter = lambda request: request.kind == "api" and redirect_to(hub)(request)
        assert_both_read(zc, mirror, ["org/model"], HF_TOKEN="secret")
    assert hub.seen_tokens == {"api": {""}}


def test_both_clients_follow_the_link_of_a_mirror_that_ignores_the_cursor(zc, hub):
    with Hub() as mirror:
        for server in (hub, mirror):
            server.commit("org/model", FILES)
            server.tokens.add("secret")
            server.page_size, server.link_base = 1, hub.url
        mirror.filter = lambda request: request.query.update(cursor=0)
        m = zc.mount("hf://org/model", server=mirror, env={"HF_TOKEN": "secret"})
        assert contents(m.path) == FILES and hub.seen_tokens == {"api": {""}} and hub.pages == [1, 2]
        assert_both_read(zc, mirror, ["org/model"])


def test_both_clients_skip_an_entry_of_an_unknown_type(zc, hub):
    commit = hub.commit("org/model", FILES)
    entries = list_tree(hub.repositories["org/model"].commits[commit], "", recursive=True)
    entries.append({"type": "unknown", "oid": commit, "size": 0, "path": "vendor"})
    hub.listings[commit, "", "true"] = entries
    assert_both_read(zc, hub, ["org/model"])


def test_both_clients_read_a_public_model_with_an_expired_login(zc, hub, work):
    hub.commit("org/model", FILES)
    hub.tokens.add("hf_oauth_new")
    renewal = {"access_token": "hf_oauth_new", "refresh_token": "lasting", "expires_in": 2592000,
               "token_type": "bearer"}
    hub.filter = lambda r: r.path == "/oauth/token" and Foreign(200, "", JSON, json.dumps(renewal).encode())
    log_in(work, "hf_oauth_old")
    assert_both_read(zc, hub, ["org/model"])


@pytest.mark.sanitized
@pytest.mark.parametrize("remedy", ["old", "new"])
def test_a_login_that_expires_under_a_mount_denies_only_restricted_files_until_a_token_works(zc, hub, work, remedy):
    for access in ("public", "gated", "private"):
        hub.commit("org/" + access, FILES)
        hub.restrict("org/" + access, access, "old", "new")
    home = log_in(work, "old")
    before = contents(home)
    m = zc.mount([f"/{name[4:]}=hf://{name}" for name in hub.repositories], "--prefetch", "off", server=hub,
                 env={"HF_HOME": str(home)})
    hub.tokens.clear()
    assert contents(m.join("public")) == FILES and zc.log_tail().count("requests are anonymous") == 1
    assert "requests are anonymous" in zc.ok("source", "add", m, "/added=hf://org/public").stderr
    for access in ("gated", "private"):
        with pytest.raises(PermissionError):
            m.read(access + "/config.json")
        zc.fails("source", "add", m, "/other=hf://org/" + access, words=["rejects the token", "hf auth login"])
    assert contents(home) == before
    hub.tokens.add(remedy)
    log_in(work, remedy)
    assert contents(m.join("gated")) == contents(m.join("private")) == FILES


def test_a_rejected_token_that_the_user_has_named_fails_the_mount(zc, hub, work):
    hub.commit("org/model", FILES)
    point, cache = zc.place()
    for options, env in (["--hf-token", log_in(work, "old") / "token"], {}), ([], {"HF_TOKEN": "old"}):
        zc.fails("mount", "--cache-dir", cache, *options, "hf://org/model", point, env=hub.env() | env,
                 words="rejects the token")
