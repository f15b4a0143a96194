# SPDX-License-Identifier: Apache-2.0
"""Throttling and transient failures of S3 and of the credential services do not fail a mount or a read."""

import json
import socket
import threading

import pytest
from servers import aws, s3
from servers.filterproxy import FilterProxy, Rejection
from support.credentials import Setting

THROTTLED = 4  # responses in a row: more than the three attempts that a silent service gets

# The codes that the standard retry mode of the AWS SDKs retries with any HTTP status.
SDK_CODES = ["Throttling", "ThrottlingException", "ThrottledException", "RequestThrottledException",
             "TooManyRequestsException", "ProvisionedThroughputExceededException", "TransactionInProgressException",
             "RequestLimitExceeded", "BandwidthLimitExceeded", "LimitExceededException", "RequestThrottled",
             "SlowDown", "PriorRequestNotComplete", "EC2ThrottledException", "RequestTimeout",
             "RequestTimeoutException"]


@pytest.fixture
def front(stores, new_bucket):
    """A proxy for versitygw. `source` names a bucket with the objects f0 to f29."""
    server = stores.get("versitygw")
    with FilterProxy(server) as proxy:
        proxy.source = "s3://" + new_bucket(server, {f"f{i}": b"bytes" for i in range(30)})
        yield proxy


def sts_error(code):
    return 400, {}, f"<ErrorResponse><Error><Code>{code}</Code><Message>Rate exceeded</Message></Error></ErrorResponse>"


@pytest.mark.parametrize("provider, response", [
    ("web_identity", sts_error("Throttling")),
    ("web_identity", sts_error("IDPCommunicationError")),
    ("assume_role", sts_error("RequestLimitExceeded")),
    ("assume_role", (503, {}, "")),
    ("imds", (429, {}, "")),
    ("container", (429, {}, "")),
    ("container", (400, {}, json.dumps({"__type": "com.amazonaws.eksauth#ThrottlingException", "message": "a: b"}))),
    ("sso", (429, {}, json.dumps({"message": "Rate exceeded"}))),
    ("sso_expired_login", (400, {}, json.dumps({"error": "slow_down"}))),
], ids=lambda value: value if isinstance(value, str) else str(value[0]))
def test_a_mount_outlasts_a_throttled_credential_service(zc, front, provider, response):
    setting = Setting(zc, front, aws.Static(s3.ACCESS_KEY, s3.SECRET_KEY, token="token"))
    service = getattr(setting, provider)()
    left, answer = [response] * THROTTLED, service.answer
    service.answer = lambda *request: left.pop() if left else answer(*request)
    try:
        m = zc.mount(front.source, env=setting.env)
        assert m.read("f0") == b"bytes" and not left
    finally:
        setting.stop()


@pytest.mark.parametrize("rejection", [Rejection(503, "SlowDown"), Rejection(400, "RequestThrottled")],
                         ids=lambda rejection: rejection.code)
def test_a_mount_outlasts_a_throttled_store(zc, front, rejection):
    left = [rejection] * THROTTLED
    front.filter = lambda request: left.pop() if left else None
    assert zc.mount(front.source, server=front).read("f0") == b"bytes" and not left


@pytest.mark.parametrize("service", ["s3", "sts"])
@pytest.mark.usefixtures("idle_clock")
def test_the_read_timeout_bounds_the_wait(zc, front, service):
    setting = Setting(zc, front, aws.Static(s3.ACCESS_KEY, s3.SECRET_KEY, token="token"))
    setting.web_identity().fault = sts_error("Throttling") if service == "sts" else None
    front.filter = lambda request: Rejection(503, "SlowDown")
    point, cache = zc.place()
    try:
        zc.fails("mount", "--cache-dir", cache, "--read-timeout", "1s", front.source, point, env=setting.env,
                 words="Throttling" if service == "sts" else "SlowDown", timeout=25)
    finally:
        setting.stop()


def test_reads_retry_what_the_sdks_retry(zc, front):
    rejections = [Rejection(400, code) for code in SDK_CODES] + [Rejection(0)]
    rejections += [Rejection(status, "Unknown") for status in (408, 429, 500, 502, 503, 504)]
    left = {f"f{i}": rejection for i, rejection in enumerate(rejections)}
    front.filter = lambda request: left.pop(request.key, None) if request.operation == "GetObject" else None
    m = zc.mount(front.source, "--prefetch", "off", server=front)
    for i, rejection in enumerate(rejections):
        assert m.read(f"f{i}") == b"bytes", rejection
    assert not left


@pytest.mark.parametrize("alert, attempts", [(80, 3), (20, 3), (70, 1)],
                         ids=["internal error", "bad record MAC", "protocol version"])
def test_transient_tls_alerts_are_retried(zc, front, alert, attempts):
    """The server answers each ClientHello with a fatal alert."""
    connections = []

    def serve():
        while True:
            try:
                connection, _ = listener.accept()
            except OSError:
                return
            connections.append(connection)
            connection.recv(1 << 16)
            connection.sendall(bytes([21, 3, 3, 0, 2, 2, alert]))

    with socket.create_server(("127.0.0.1", 0)) as listener:
        thread = threading.Thread(target=serve)
        thread.start()
        point, cache = zc.place()
        try:
            zc.fails("mount", "--cache-dir", cache, "--endpoint-url", f"https://127.0.0.1:{listener.getsockname()[1]}",
                     front.source, point, env=front.env(), words="alert")
        finally:
            listener.shutdown(socket.SHUT_RDWR)
            thread.join()
    for connection in connections:
        connection.close()
    assert len(connections) == attempts
