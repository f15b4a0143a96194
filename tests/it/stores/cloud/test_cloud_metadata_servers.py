# SPDX-License-Identifier: Apache-2.0
"""Logins through metadata servers that start late, fail or are slow: where the vendor's SDK works, zcache works.

The environment directs both clients to a mock on loopback."""

import contextlib
import socket
import threading

import pytest
from servers.clouds import Listener, Sdk
from support.cloud_logins import identity_mock, login_setups, on_azure, on_gcs, require_tokens  # noqa: F401
from support.clouds import FILES

pytestmark = [pytest.mark.needs("network"), pytest.mark.worker("clouds")]


class Metadata(contextlib.ExitStack):
    """A metadata server that listens after `late` seconds, answers its first `times` requests with `status` (0 closes
    the connection), and takes `delay` seconds for each response whose path contains `slow`."""

    def __init__(self, identity, late=0, status=0, times=0, delay=0, slow="/token"):
        super().__init__()
        self.identity, self.status, self.times, self.delay, self.slow = identity, status, times, delay, slow
        self.listener, self.ended = Listener(self.respond), threading.Event()
        self.starter = threading.Timer(late, self.listener.start)
        host = self.listener.url.removeprefix("http://")
        self.env = {"GCE_METADATA_HOST": host, "GCE_METADATA_IP": host, "NO_GCE_CHECK": "",
                    "AZURE_POD_IDENTITY_AUTHORITY_HOST": self.listener.url}

    def __enter__(self):
        self.starter.start()
        if not self.starter.interval:
            self.starter.join()
        for step in self.listener.stop, self.starter.join, self.ended.set:
            self.callback(step)
        return self

    def respond(self, request):
        self.times -= 1
        if self.times >= 0 and not self.status:
            raise ConnectionResetError
        if self.times >= 0:
            return self.status, {"content-type": "text/plain"}, b"unavailable"
        if self.slow in request.path:
            self.ended.wait(self.delay)
        return self.identity.respond(request)


def case(kind, full=False, **trouble):
    name = "-".join([kind, *(f"{key}={value}" for key, value in trouble.items())])
    return pytest.param(kind, trouble, id=name, marks=[pytest.mark.full] * full)


TROUBLES = [
    case("gcs", late=2.5),
    case("gcs", status=0, times=3, full=True),
    case("gcs", status=429, times=3, full=True),
    case("gcs", status=503, times=3, full=True),
    case("azure", late=2.5, full=True),
    case("azure", status=503, times=2),
    *(case("azure", status=status, times=3, full=True) for status in (0, 404, 410, 429, 500)),
    case("azure", delay=1.5, full=True),
    case("azure", delay=11, slow="resource", full=True),
]


@pytest.mark.parametrize("cloud, trouble", TROUBLES, indirect=["cloud"])
def test_a_mount_outlasts_what_the_vendors_sdk_outlasts(cloud, identity, logins, trouble):
    require_tokens(cloud, identity)
    server = Metadata(identity, **trouble)
    with Sdk(cloud.emulator.sdk_arguments(), {**logins.azure_vm(), **server.env, "HOME": logins.work}) as sdk:
        sdk("load_logins")  # so that the imports do not use up a late start
        with server:
            assert sdk("token") in identity.valid
    with Metadata(identity, **trouble) as server:
        assert cloud.mount(env={**logins.azure_vm(), **server.env}).read("f0") == FILES["f0"]


@pytest.mark.parametrize("cloud, trouble", [case("gcs", delay=3.5), case("azure", status=410, times=45, full=True)],
                         indirect=["cloud"])
def test_a_mount_waits_for_a_slow_token_or_a_long_update(cloud, identity, logins, trouble):
    with Metadata(identity, **trouble) as server:
        assert cloud.mount(env={**logins.azure_vm(), **server.env}).read("f0") == FILES["f0"]


@on_gcs
def test_the_old_variable_for_googles_server_precedes_its_address(cloud, identity, logins):
    with Metadata(identity, status=404, times=1000) as other:
        env = {**other.env, "GCE_METADATA_HOST": "", "GCE_METADATA_ROOT": logins.google_vm()["GCE_METADATA_HOST"]}
        assert cloud.mount(env=env).read("f0") == FILES["f0"]


def test_a_server_that_never_answers_ends_the_mount_with_advice(cloud, identity, logins):
    with Metadata(identity, times=1000) as server:
        cloud.refuses("credentials were found.*--no-sign-request.*does not answer", "--read-timeout", "1s",
                      env={**logins.azure_vm(), **server.env})


@pytest.mark.needs("root")
@on_gcs
@pytest.mark.parametrize("product, waits", [("Google Compute Engine", True), ("Laptop", False)])
def test_an_unknown_server_name_is_retried_only_on_googles_machines(zc, cloud, logins, product, waits):
    """Names are looked up only in /etc/hosts. The message names the timeout if the error was retried."""
    script = f"""mount --bind "$0" /etc/nsswitch.conf; mount -t tmpfs none /sys/class; mkdir -p /sys/class/dmi/id
                 echo {product} >/sys/class/dmi/id/product_name; exec "$@" """
    point, cache = zc.place()
    result = zc.fails("mount", "--cache-dir", cache, "--read-timeout", "1s", *cloud.options, cloud.bucket.url, point,
                      prefix=["unshare", "-m", "sh", "-ec", script, logins.write("nsswitch.conf", "hosts: files\n")],
                      env={"GCE_METADATA_HOST": "mock.invalid", "NO_GCE_CHECK": ""}, words="no Google credentials")
    assert ("--read-timeout" in result.stderr) == waits


@pytest.mark.needs("root")
@on_gcs
def test_a_silent_name_server_is_no_evidence_of_googles_server(zc, cloud, logins):
    script = """mount --bind "$0" /etc/nsswitch.conf; mount --bind "$1" /etc/resolv.conf; shift
                mount -t tmpfs none /sys/class; exec "$@" """
    address = "127.53.0.90"
    files = (logins.write("nsswitch.conf", "hosts: files dns\n"),
             logins.write("resolv.conf", f"nameserver {address}\nsearch .\noptions timeout:5 attempts:1\n"))
    point, cache = zc.place()
    with socket.socket(type=socket.SOCK_DGRAM) as silent:
        silent.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        silent.bind((address, 53))
        result = zc.fails("mount", "--cache-dir", cache, "--read-timeout", "1s", *cloud.options, cloud.bucket.url,
                          point, prefix=["unshare", "-m", "sh", "-ec", script, *files],
                          env={"GCE_METADATA_HOST": "mock.invalid", "NO_GCE_CHECK": ""}, words="no Google credentials")
    assert "--read-timeout" not in result.stderr


@on_azure
@pytest.mark.parametrize("status", [0, 403, 503])
def test_az_login_works_beside_a_server_that_always_fails(cloud, identity, logins, status):
    with Metadata(identity, status=status, times=1000) as server:
        env = {**logins.az_login(), **server.env, "AZURE_TOKEN_CREDENTIALS": ""}
        assert cloud.mount(env=env).read("f0") == FILES["f0"]


@on_azure
def test_a_cli_without_a_login_does_not_end_the_wait_for_the_server(cloud, identity, logins):
    with Metadata(identity, times=4) as server:
        env = {**logins.az_login("exit 1"), **server.env, "AZURE_TOKEN_CREDENTIALS": ""}
        assert cloud.mount(env=env).read("f0") == FILES["f0"]


@on_azure
def test_a_list_of_methods_keeps_workload_identity_without_the_server(cloud, identity, logins):
    methods = {"AZURE_TOKEN_CREDENTIALS": "EnvironmentCredential,WorkloadIdentityCredential"}
    cloud.refuses("no Azure credentials", env={**logins.azure_vm(), **methods})
    assert identity.requests == 0
    assert cloud.mount(env={**logins.aks(), **methods}).read("f0") == FILES["f0"]
