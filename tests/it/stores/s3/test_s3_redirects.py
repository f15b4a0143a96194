# SPDX-License-Identifier: Apache-2.0
"""Reads from S3 stores that redirect them to another server, as AIStore and Hugging Face buckets do."""

import errno
import os
from pathlib import Path

import pytest
from servers.foreign import FOREIGN
from servers.oddstore import OddStore
from support.data import MIB, make_bytes
from support.tls import Tls

FILES = {"small": b"small", "large": make_bytes(9 * MIB, 1)}
ONE_ATTEMPT = {"AWS_MAX_ATTEMPTS": "1"}


@pytest.fixture
def edge():
    with OddStore(FILES) as server:
        yield server


def redirect(store, base, status=302, headers=(("x-amz-request-id", "1"),)):
    def answer(request):
        if request.key:
            request.send(status, headers=[("Location", f"{base}/bucket/{request.key}?signature=secret"), *headers])
        return bool(request.key)

    store.answer = answer


def mount(zc, store, *options, env=None):
    m = zc.mount("s3://bucket", "--prefetch", "off", *options, server=store, env=env)
    assert sorted(os.listdir(m)) == sorted(FILES)
    return m


@pytest.mark.parametrize("status, has_request_id", [(301, True), (302, True), (303, True), (307, False), (308, True)])
def test_a_redirect_is_followed_without_any_secret(zc, work, edge, status, has_request_id):
    seen = set()
    edge.answer = lambda request: seen.update(map(str.lower, request.headers))
    Path(work, "key").write_bytes(b"k" * 32)
    with OddStore(FILES) as store:
        redirect(store, edge.endpoint, status, [("x-amz-request-id", "1")] * has_request_id)
        m = mount(zc, store, "--sse-c-key", f"{work}/key", "--metadata-ttl", "minimal", env={"AWS_SESSION_TOKEN": "t"})
        assert {name: m.read(name) for name in FILES} == FILES
        assert not os.path.exists(m.join("missing"))
    assert seen == {"accept", "accept-encoding", "host", "if-match", "range", "user-agent"}


@pytest.mark.parametrize("evaluates_if_match", [True, False])
def test_another_version_at_the_target_is_never_delivered(zc, edge, evaluates_if_match):
    edge.put("small", b"other")
    if not evaluates_if_match:
        edge.answer = lambda request: request.headers.__delitem__("If-Match")
    with OddStore(FILES) as store:
        redirect(store, edge.endpoint)
        answer = store.answer
        store.answer = lambda request: request.command == "GET" and answer(request)
        with pytest.raises(OSError, match=os.strerror(errno.ESTALE)):
            mount(zc, store).read("small")


def test_a_failure_of_the_target_is_retried_at_the_store(zc, edge):
    faults = [lambda request: request.refuse(403, "AccessDenied"), lambda request: request.refuse(404, "NoSuchKey"),
              FOREIGN["html_200"].send]
    edge.answer = lambda request: faults and not faults.pop()(request)
    with OddStore(FILES) as store:
        redirect(store, edge.endpoint)
        assert mount(zc, store).read("small") == b"small"
        assert store.count("GET", "small") == 4


@pytest.mark.parametrize("target, message", [("loop", "more than 5 times"), ("plain HTTP", "does not use TLS"),
                                             ("file", "not an HTTP URL")])
def test_a_forbidden_redirect_fails_the_read_and_is_explained(zc, work, edge, target, message):
    with Tls(work, FILES) as store:
        m = mount(zc, store, "--ca-bundle", store.certificate, env=ONE_ATTEMPT)
        redirect(store, {"loop": "", "plain HTTP": edge.endpoint, "file": f"file://{work}"}[target])
        with pytest.raises(OSError):
            m.read("small")
    assert not edge.requests
    assert message in zc.log_tail() and "secret" not in zc.log_tail()
