# SPDX-License-Identifier: Apache-2.0
"""The logins to Google and Azure, set up against the mock of their token services."""

import json
import os
from pathlib import Path

import pytest
from servers.cloud_identity import AUDIENCE, CLIENT, EMAIL, SECRET, TENANT, Identity

on_azure = pytest.mark.parametrize("cloud", ["azure"], indirect=True)
on_gcs = pytest.mark.parametrize("cloud", ["gcs"], indirect=True)


class Logins:
    """Each method that is named after a login sets up its credentials, and returns its environment."""

    def __init__(self, identity, work):
        self.identity, self.work = identity, work
        self.subject_file = self.write("subject", identity.subject)
        self.key = {"type": "service_account", "client_email": EMAIL, "private_key_id": "k1",
                    "private_key": identity.key.read_text(), "token_uri": identity.url + "/token"}
        self.impersonation = {"service_account_impersonation_url":
                              f"{identity.url}/v1/projects/-/serviceAccounts/{EMAIL}:generateAccessToken"}
        self.azure = {"AZURE_AUTHORITY_HOST": identity.url + "/", "AZURE_TENANT_ID": TENANT, "AZURE_CLIENT_ID": CLIENT,
                      "AZURE_POD_IDENTITY_AUTHORITY_HOST": identity.metadata_url, "AZURE_TOKEN_CREDENTIALS": "prod"}

    def write(self, name, content, encoding="utf-8"):
        path = Path(self.work, name)
        path.write_text(content if isinstance(content, str) else json.dumps(content, indent=2), encoding=encoding)
        return str(path)

    def google_file(self, content, **kw):
        return {"GOOGLE_APPLICATION_CREDENTIALS": self.write("google.json", content, **kw)}

    def service_account(self, **changes):
        return self.google_file({**self.key, **changes})

    def gcloud(self, token=SECRET):
        self.write("application_default_credentials.json", {
            "type": "authorized_user", "client_id": CLIENT, "client_secret": "public", "refresh_token": token,
            "token_uri": self.key["token_uri"]})
        return {"CLOUDSDK_CONFIG": self.work}

    def federation(self, source=None, **more):
        return self.google_file({
            "type": "external_account", "audience": AUDIENCE, "token_url": self.key["token_uri"],
            "subject_token_type": "urn:ietf:params:oauth:token-type:jwt",
            "credential_source": source or {"file": self.subject_file}, **more})

    def federation_by_url(self):
        return self.federation({"url": self.identity.metadata_url + "/subject", "headers": {"X-Proof": SECRET},
                                "format": {"type": "json", "subject_token_field_name": "value"}}, **self.impersonation)

    def impersonated(self):
        return self.google_file({"type": "impersonated_service_account", "source_credentials": self.key,
                                 "delegates": [], **self.impersonation})

    def google_vm(self):
        host = self.identity.metadata_url.removeprefix("http://")
        return {"GCE_METADATA_HOST": host, "GCE_METADATA_IP": host, "NO_GCE_CHECK": ""}

    def client_secret(self, secret=SECRET):
        return {**self.azure, "AZURE_CLIENT_SECRET": secret}

    def certificate(self):
        return {**self.azure, "AZURE_CLIENT_CERTIFICATE_PATH": str(self.identity.pem)}

    def aks(self):
        return {**self.azure, "AZURE_FEDERATED_TOKEN_FILE": self.subject_file}

    def azure_vm(self):
        return self.azure

    def app_service(self):
        return {**self.azure, "IDENTITY_ENDPOINT": self.identity.metadata_url + "/msi", "IDENTITY_HEADER": SECRET}

    def azure_ml(self):
        return {**self.azure, "MSI_ENDPOINT": self.identity.metadata_url + "/msi", "MSI_SECRET": SECRET}

    def az_login(self, script=None):
        script = script or f'exec curl -sf --noproxy "*" -d "$*" {self.identity.metadata_url}/cli'
        os.chmod(self.write("az", f"#!/bin/sh\n{script}\n"), 0o755)
        return {**self.azure, "AZURE_TOKEN_CREDENTIALS": "AzureCliCredential",
                "PATH": f"{self.work}:{os.environ['PATH']}"}


@pytest.fixture(name="identity")
def identity_mock(zc, emulators):
    with Identity(emulators.directory) as mock:
        zc.env["SSL_CERT_FILE"] = mock.ca
        yield mock


@pytest.fixture(name="logins")
def login_setups(identity, work):
    return Logins(identity, work)


def require_tokens(cloud, identity):
    cloud.rule = lambda request: None if identity.accepts(request) else cloud.error(401, "InvalidAuthenticationInfo")
