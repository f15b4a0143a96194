# SPDX-License-Identifier: Apache-2.0
"""Credentials for gs:// and az:// sources: each type, their renewal, their errors, and their limits in CSI volumes."""

import json
import os
from pathlib import Path

import pytest
from servers.cloud_identity import CLIENT, SECRET, TENANT
from servers.clouds import ACCOUNT, KEY, Sdk
from support.cloud_logins import identity_mock, login_setups, on_azure, on_gcs, require_tokens  # noqa: F401
from support.clouds import FILES, is_listing
from support.kubelet import Node
from support.loopback import Nodes
from support.zcache import wait_for

pytestmark = [pytest.mark.sanitized, pytest.mark.worker("clouds")]
LOGINS = [*(("gcs", name) for name in ("service_account", "gcloud", "federation", "federation_by_url", "impersonated",
                                       "google_vm")),
          *(("azure", name) for name in ("client_secret", "certificate", "aks", "azure_vm", "app_service", "azure_ml",
                                         "az_login"))]


def visible_text(m):
    logs = "".join(path.read_text() for path in Path(m.zc.logs).iterdir())
    return logs + json.dumps(m.status()) + Path("/proc/self/mountinfo").read_text(encoding="utf-8", errors="replace")


# ------------------------------------------------------------------ access tokens


@pytest.mark.parametrize("cloud, login", LOGINS, indirect=["cloud"])
def test_a_revoked_token_is_replaced_and_no_secret_is_shown(cloud, identity, logins, login):
    require_tokens(cloud, identity)
    m = cloud.mount("--log-level", "debug", env=getattr(logins, login)())
    for name, data in FILES.items():
        assert m.read(name) == data
        identity.valid.clear()
        identity.subject = "federated-" + name
        logins.write("subject", identity.subject + "\n")
    text = visible_text(m)
    assert not [secret for secret in ("hush", "federated-", "PRIVATE KEY", *identity.issued) if secret in text]


@pytest.mark.full
@pytest.mark.parametrize("cloud, login", LOGINS, indirect=["cloud"])
def test_the_vendors_sdk_gets_a_token_from_the_mock(cloud, identity, logins, login):
    env = {**getattr(logins, login)(), "REQUESTS_CA_BUNDLE": identity.ca, "HOME": logins.work}
    with Sdk(cloud.emulator.sdk_arguments(), env) as sdk:
        assert sdk("token") in identity.valid


@pytest.mark.parametrize("cloud, login", [("gcs", "google_vm"), ("gcs", "impersonated"), ("azure", "azure_vm"),
                                          ("azure", "az_login")], indirect=["cloud"])
def test_an_expiring_token_is_renewed_without_a_rejection(cloud, identity, logins, login):
    """Each of these logins states the expiry in another way."""
    identity.lifetime, used = 1, set()
    cloud.rule = lambda request: used.add(request.headers["Authorization"])
    m = cloud.mount("--metadata-ttl", "minimal", env=getattr(logins, login)())
    wait_for(lambda: m.read("f0") == FILES["f0"] and len(used) > 1, step=0.3)


@pytest.mark.parametrize("cloud, login", [("gcs", "google_vm"), ("azure", "aks")], indirect=["cloud"])
def test_a_read_outlasts_an_outage_of_the_token_service(cloud, identity, logins, login):
    def reject_old_token(request):
        if identity.requests >= before + 3:  # all attempts of one renewal have failed
            identity.failure = 0
        return None if identity.accepts(request) else cloud.error(401, "InvalidAuthenticationInfo")

    identity.lifetime = 6
    m = cloud.mount(env=getattr(logins, login)())
    before, identity.failure, cloud.rule = identity.requests, 503, reject_old_token
    identity.valid.clear()
    assert m.read("f0") == FILES["f0"]
    assert "could not be renewed" in cloud.zc.log_tail()


@pytest.mark.full
@pytest.mark.usefixtures("idle_clock")
@pytest.mark.parametrize("cloud, login", [("gcs", "google_vm"), ("azure", "aks")], indirect=["cloud"])
def test_nodes_with_one_identity_and_different_tokens_share_listings(zc, cloud, logins, login):
    cluster, listings = Nodes(zc), []
    nodes = [cluster.start(i, cloud.bucket.url, *cloud.options, "--metadata-ttl", "1h", env=getattr(logins, login)())
             for i in (1, 2)]
    cluster.meet(*nodes)
    cloud.rule = lambda request: listings.append(is_listing(request))
    assert [sorted(os.listdir(node)) for node in nodes] == [list(FILES)] * 2
    assert sum(listings) == 1


@on_azure
def test_a_vm_without_an_identity_uses_az_login(cloud, logins):
    m = cloud.mount(env={**logins.az_login(), "AZURE_TOKEN_CREDENTIALS": "", "AZURE_CLIENT_ID": ""})
    assert m.read("f0") == FILES["f0"]


BAD_LOGINS = [
    ("gcs", "no Google credentials.*--no-sign-request", lambda _: {}),
    ("gcs", "'gdch_service_account' is not supported", lambda x: x.service_account(type="gdch_service_account")),
    ("gcs", "'executable' is not supported", lambda x: x.federation({"executable": {"command": "true"}})),
    ("gcs", "'AWS' is not supported", lambda x: x.federation({"environment_id": "aws1"})),
    ("gcs", "'client_email' is missing", lambda x: x.service_account(client_email=None)),
    ("gcs", "not an unencrypted RSA key", lambda x: x.service_account(private_key=SECRET)),
    ("gcs", "not a Google credential file", lambda x: {**x.google_vm(), **x.google_file(SECRET)}),
    ("gcs", "invalid JSON in line 2", lambda x: x.google_file('{"type": "service_account",\n"private_key": hush}')),
    ("gcs", "save it as UTF-8", lambda x: x.google_file(x.key, encoding="utf-16")),
    ("gcs", "save them in a file", lambda _: {"GOOGLE_APPLICATION_CREDENTIALS": json.dumps({"private_key": SECRET})}),
    ("gcs", "log in again.*invalid_grant", lambda x: x.gcloud("hush")),
    ("azure", "no Azure credentials.*az login", lambda _: {}),
    ("azure", "service principal.*invalid_grant", lambda x: x.client_secret("hush")),
    ("azure", "set AZURE_TENANT_ID", lambda x: {**x.client_secret(), "AZURE_TENANT_ID": ""}),
    ("azure", "Azure Arc is not supported", lambda x: {**x.app_service(), "IDENTITY_HEADER": ""}),
    ("azure", "AZURE_PASSWORD is not supported", lambda x: {**x.azure, "AZURE_PASSWORD": SECRET}),
    ("azure", "PKCS #12", lambda x: {**x.azure, "AZURE_CLIENT_CERTIFICATE_PATH": x.write("c.pfx", "0\2\0hush")}),
    ("azure", "Please log in", lambda x: x.az_login("echo Please log in >&2; exit 1")),
    ("azure", "not base64", lambda _: {"AZURE_STORAGE_KEY": SECRET}),
    ("azure", "check the key", lambda _: {"AZURE_STORAGE_KEY": "hush" * 22}),
    ("azure", "quote it in a shell", lambda _: {"AZURE_STORAGE_SAS_TOKEN": "sv=hush"}),
    ("azure", "has expired", lambda _: {"AZURE_STORAGE_SAS_TOKEN": "se=2020-01-01T10%3A00Z&sig=hush"}),
    ("azure", "no Azure credentials", lambda _: {"AZURE_STORAGE_ACCOUNT": "another", "AZURE_STORAGE_KEY": KEY}),
]


@pytest.mark.parametrize("cloud, words, make", BAD_LOGINS, indirect=["cloud"])
def test_bad_credentials_are_explained_but_not_shown(cloud, logins, words, make):
    assert "hush" not in cloud.refuses(words, env=make(logins))


@pytest.mark.parametrize("cloud, text", [
    ("azure", "hush/hush+=="), ("azure", "sv=1&sig=hush"), ("azure", f"AccountName={ACCOUNT};AccountKey=hush"),
    ("gcs", '{"private_key": "hush"}'),
], indirect=["cloud"], ids=["key", "sas", "connection_string", "json"])
def test_a_secret_in_place_of_a_file_name_is_not_shown(zc, cloud, text):
    option = f"--{cloud.kind}-credentials"
    report = zc.run("doctor", "--json", *cloud.options, option, text, cloud.bucket.url)
    assert report.returncode != 0 and "hush" not in report.stdout + report.stderr
    assert "hush" not in cloud.refuses("save them in a file", option, text, env={})


@on_gcs
def test_a_key_file_from_windows_works_under_a_relative_quoted_name(zc, cloud, identity, logins, monkeypatch):
    require_tokens(cloud, identity)
    logins.google_file(json.dumps(logins.key, indent=2).replace("\n", "\r\n"), encoding="utf-8-sig")
    monkeypatch.chdir(zc.work)
    m = cloud.mount(env={"GOOGLE_APPLICATION_CREDENTIALS": '"google.json"\r'})
    identity.valid.clear()
    assert m.read("f0") == FILES["f0"]


@on_gcs
def test_a_requester_pays_bucket_needs_a_billing_project(cloud, logins):
    refusal = cloud.error(400, "Bucket is a requester pays bucket but no user project provided.")
    cloud.rule = lambda request: None if request.query.get("userProject") == "a&b" else refusal
    cloud.refuses("--gcs-billing-project", env=logins.google_vm())
    options = ["--gcs-billing-project", "a&b", "--gcs-credentials", logins.write("key", logins.key)]
    assert cloud.mount(*options).read("f0") == FILES["f0"]


# ------------------------------------------------------------------ keys and SAS


@on_azure
@pytest.mark.parametrize("text", [
    "\ufeff{key}\r\n", "?{sas}\n", '"{sas}"\n', "{endpoint}/container?{sas}",
    "BlobEndpoint={endpoint};SharedAccessSignature={sas}",
    '{{"appId": "{client}", "password": "{secret}", "tenant": "{tenant}"}}',
], ids=["key", "portal_sas", "cli_sas", "sas_url", "connection_string", "principal"])
def test_each_form_of_credential_file_works_over_tls(zc, cloud, logins, text):
    azurite = cloud.emulator
    text = text.format(key=KEY, sas=azurite.sdk("sas", cloud.bucket.name), endpoint=azurite.endpoint(), client=CLIENT,
                       secret=SECRET, tenant=TENANT)
    bundle = logins.write("bundle", "".join(Path(ca).read_text("ascii") for ca in (azurite.ca, logins.identity.ca)))
    m = zc.mount(cloud.bucket.url, *azurite.options(), "--azure-credentials", logins.write("login", text),
                 "--ca-bundle", bundle, env={**logins.client_secret("wrong"), "SSL_CERT_FILE": ""})
    assert m.read("f0") == FILES["f0"]


@on_azure
def test_a_replaced_sas_is_used_and_never_shown(cloud, logins):
    path = logins.write("sas", cloud.emulator.sdk("sas", cloud.bucket.name, "l"))
    m = cloud.mount("--azure-credentials", path, "--log-level", "debug", env={})
    with pytest.raises(PermissionError):
        m.read("f0")
    logins.write("sas", cloud.emulator.sdk("sas", cloud.bucket.name))
    assert m.read("f1") == FILES["f1"]
    assert "permissions read and list" in visible_text(m) and "sig=" not in visible_text(m)


@on_azure
def test_only_a_public_container_is_read_anonymously(cloud):
    cloud.refuses("not public.*omit --no-sign-request", "--no-sign-request")
    public = cloud.emulator.bucket(FILES, public=True)
    assert cloud.mount("--no-sign-request", source=public.url).read("f0") == FILES["f0"]


# ------------------------------------------------------------------ CSI volumes


@pytest.mark.needs("root")
def test_a_volume_cannot_use_the_nodes_identity_files_or_network(zc, cloud, identity, logins):
    federation = Path(logins.federation()["GOOGLE_APPLICATION_CREDENTIALS"]).read_text(encoding="utf-8")
    secrets = {
        "gcs": ["", "{}", json.dumps(logins.key), federation,
                json.dumps({"type": "impersonated_service_account", "source_credentials": logins.key})],
        "azure": ["", "\n", f"AccountName={ACCOUNT};", json.dumps({"appId": CLIENT, "tenant": TENANT}),
                  f"AccountName={ACCOUNT};AccountKey={KEY};BlobEndpoint={identity.url}"]}[cloud.kind]
    endpoint, credentials = f"{cloud.kind}-endpoint", f"{cloud.kind}-credentials"
    attributes = {"source": cloud.bucket.url, endpoint: cloud.options[1]}
    require_tokens(cloud, identity)
    with Node(zc, cloud.options[1], {**logins.google_vm(), **logins.azure_vm()}) as node:
        cases = [({}, {}), ({"node-credentials": "true"}, {}), ({credentials: logins.subject_file}, {}),
                 ({endpoint: identity.metadata_url, "no-sign-request": "true"}, {}),
                 *(({}, {credentials: text}) for text in secrets)]
        for more, secret in cases:
            status, _ = node.try_publish(node.volume({**attributes, **more}, secret))
            assert status == "INVALID_ARGUMENT", (more, secret)
        assert "not public" in node.try_publish(node.volume({**attributes, "no-sign-request": "true"}, {}))[1]
        assert identity.requests == 0
        granted = node.publish(node.volume({**attributes, "node-credentials": "true"}, {}, claim="data"))
        assert granted.read("f0") == FILES["f0"]


@pytest.mark.needs("root")
@on_azure
def test_a_volume_reads_with_its_own_secret(zc, cloud):
    attributes = {"source": cloud.bucket.url, "azure-endpoint": cloud.options[1]}
    with Node(zc, cloud.options[1], cloud.env) as node:
        assert "check the key" in node.try_publish(node.volume(attributes, {"azure-credentials": "hush" * 22}))[1]
        sas = cloud.emulator.sdk("sas", cloud.bucket.name)
        assert node.publish(node.volume(attributes, {"azure-credentials": sas})).read("f0") == FILES["f0"]
