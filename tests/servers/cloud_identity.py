# SPDX-License-Identifier: Apache-2.0
"""A mock of Google's and Microsoft's token services and metadata servers, for which no emulator exists.

It verifies secrets, signatures and parameters. test_cloud_credentials.py runs the vendors' SDKs against it too.
"""

import base64
import contextlib
import hashlib
import json
import ssl
import subprocess
import tempfile
import time
import urllib.parse
from pathlib import Path

from . import s3
from .clouds import Listener

TENANT, CLIENT = "11111111-2222-3333-4444-555555555555", "aaaaaaaa-bbbb-cccc-dddd-eeeeeeeeeeee"
SECRET = "hush+hush&hush=~"
EMAIL = "reader@project.iam.gserviceaccount.com"
AUDIENCE = "//iam.googleapis.com/projects/1/locations/global/workloadIdentityPools/pool/providers/oidc"
STORAGE = "https://storage.azure.com"


def decode(text):
    return base64.urlsafe_b64decode(text + "==")


def encode(value):
    return base64.urlsafe_b64encode(json.dumps(value).encode()).decode().rstrip("=")


class Identity(contextlib.ExitStack):
    """`valid` has the tokens that were issued and not revoked. `failure` is a status with which every request fails."""

    def __init__(self, directory):
        """The directory's certificate authority is used if it has one."""
        super().__init__()
        self.ca, *certificate = s3.make_authority(directory)
        self.pem = Path(directory, "client.pem")  # an RSA key and its certificate
        self.key, self.certificate = Path(directory, "client.key"), Path(directory, "client.crt")
        if not self.pem.exists():
            subprocess.run(["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=client",
                            "-keyout", self.key, "-out", self.certificate], check=True, capture_output=True)
            self.pem.write_bytes(self.key.read_bytes() + self.certificate.read_bytes())
        self.issued, self.valid, self.requests = [], set(), 0
        self.lifetime, self.failure, self.subject = 3600, 0, "federated-0"
        self.url = self.enter_context(Listener(self.respond, certificate)).url
        self.metadata_url = self.enter_context(Listener(self.respond)).url

    def respond(self, request):
        self.requests += 1
        try:
            status, body = (self.failure, {"error": "refused"}) if self.failure else (200, self.route(request))
        except (AssertionError, KeyError):
            status, body = 400, {"error": "invalid_grant", "error_description": "The mock rejects the request."}
        kind, text = ("text/plain", body) if isinstance(body, str) else ("application/json", json.dumps(body))
        return status, {"content-type": kind, "metadata-flavor": "Google"}, text.encode()

    def route(self, request):
        request.form = dict(urllib.parse.parse_qsl(request.body.decode()))
        assert request.command == "GET" or request.headers.get_content_type() == (
            "application/json" if request.body.startswith(b"{") else "application/x-www-form-urlencoded")
        return {"token": self.google_token, "v1": self.impersonation, "computeMetadata": self.google_metadata,
                "subject": self.subject_token, TENANT: self.entra, "metadata": self.managed_identity,
                "msi": self.managed_identity, "cli": self.cli}[request.route.split("/")[1]](request)

    def issue(self, scope=""):
        """Azurite checks these claims. The token outlasts its announced lifetime, for the sake of slow machines."""
        now = int(time.time())
        claims = {"aud": STORAGE, "iss": f"https://sts.windows.net/{TENANT}/", "iat": now - 60, "nbf": now - 60,
                  "exp": now + 3600, "tid": TENANT, "oid": CLIENT, "scope": scope, "serial": len(self.issued)}
        token = f"{encode({'alg': 'RS256', 'typ': 'JWT'})}.{encode(claims)}.c2ln"
        self.issued.append(token)
        self.valid.add(token)
        return {"access_token": token, "expires_in": self.lifetime, "token_type": "Bearer"}

    def accepts(self, request):
        return request.headers.get("Authorization", "").removeprefix("Bearer ") in self.valid

    def verify(self, assertion):
        """Returns the header and the claims of an assertion that the client's key has signed."""
        signed, _, signature = assertion.rpartition(".")
        with tempfile.NamedTemporaryFile(buffering=0) as f:
            f.write(decode(signature))
            assert subprocess.run(["openssl", "dgst", "-sha256", "-prverify", self.key, "-signature", f.name],
                                  input=signed.encode(), capture_output=True, check=False).returncode == 0
        header, claims = (json.loads(decode(part)) for part in signed.split("."))
        assert header["alg"] == "RS256" and claims["iat"] - 1 <= time.time() < claims["exp"] <= claims["iat"] + 3600
        return header, claims

    def google_token(self, request):
        form = request.form
        if form["grant_type"] == "refresh_token":
            assert (form["client_id"], form["client_secret"], form["refresh_token"]) == (CLIENT, "public", SECRET)
            return self.issue()
        if form["grant_type"] == "urn:ietf:params:oauth:grant-type:jwt-bearer":
            header, claims = self.verify(form["assertion"])
            assert (header["kid"], claims["iss"], claims["aud"]) == ("k1", EMAIL, "https://oauth2.googleapis.com/token")
            return self.issue(claims["scope"])
        assert form["grant_type"] == "urn:ietf:params:oauth:grant-type:token-exchange"
        assert form["requested_token_type"] == "urn:ietf:params:oauth:token-type:access_token"
        assert (form["audience"], form["subject_token"]) == (AUDIENCE, self.subject) and form["subject_token_type"]
        return self.issue(form["scope"])

    def impersonation(self, request):
        assert self.accepts(request)
        source = request.headers["Authorization"].split()[1]
        assert json.loads(decode(source.split(".")[1]))["scope"].endswith(("/cloud-platform", "/iam"))
        self.valid.discard(source)  # it has no access to the bucket
        return {"accessToken": self.issue(*json.loads(request.body)["scope"])["access_token"],
                "expireTime": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() + self.lifetime))}

    def subject_token(self, request):
        assert request.headers["X-Proof"] == SECRET
        return {"value": self.subject}

    def google_metadata(self, request):
        assert request.headers["Metadata-Flavor"] == "Google"
        name = request.route.removeprefix("/computeMetadata/v1/instance/service-accounts/default/")
        return self.issue() if name == "token" else {"email": EMAIL, "": {"email": EMAIL, "scopes": []}}[name]

    def entra(self, request):
        endpoint, form = f"{self.url}/{TENANT}/oauth2/v2.0/token", request.form
        if request.route.endswith("/openid-configuration"):
            return {"token_endpoint": endpoint, "authorization_endpoint": endpoint,
                    "issuer": f"{self.url}/{TENANT}/v2.0"}
        assert self.url + request.route == endpoint
        assert (form["grant_type"], form["client_id"], form["scope"]) == (
            "client_credentials", CLIENT, STORAGE + "/.default")
        if "client_secret" in form:
            assert form["client_secret"] == SECRET
            return self.issue()
        assert form["client_assertion_type"] == "urn:ietf:params:oauth:client-assertion-type:jwt-bearer"
        if form["client_assertion"] != self.subject:
            assert "." in form["client_assertion"]
            header, claims = self.verify(form["client_assertion"])
            certificate = ssl.PEM_cert_to_DER_cert(self.certificate.read_text())
            assert decode(header["x5t"]) == hashlib.sha1(certificate).digest()
            assert (claims["aud"], claims["iss"], claims["sub"]) == (endpoint, CLIENT, CLIENT) and claims["jti"]
        return self.issue()

    def managed_identity(self, request):
        route, header, value, client = {
            "2018-02-01": ("/metadata/identity/oauth2/token", "Metadata", "true", "client_id"),
            "2019-08-01": ("/msi", "X-IDENTITY-HEADER", SECRET, "client_id"),
            "2017-09-01": ("/msi", "secret", SECRET, "clientid")}[request.query["api-version"]]
        assert (request.route, request.headers[header], request.query[client]) == (route, value, CLIENT)
        assert request.query["resource"] == STORAGE
        return {**self.issue(), "expires_in": "86399", "expires_on": str(int(time.time()) + self.lifetime),
                "resource": STORAGE}

    def cli(self, request):
        """The output of `az account get-access-token`, whose expiresOn is in an unknown time zone."""
        assert request.body.startswith(b"account get-access-token") and f"--resource {STORAGE}".encode() in request.body
        return {"accessToken": self.issue()["access_token"], "expiresOn": "2099-01-01 00:00:00.000000",
                "expires_on": int(time.time()) + self.lifetime}
