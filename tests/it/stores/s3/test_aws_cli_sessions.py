# SPDX-License-Identifier: Apache-2.0
"""Tests of credentials that the AWS CLI has cached: sessions of `aws login`, and roles that require an MFA code."""

import base64
import hashlib
import json
import os
import re
import subprocess
import time

import pytest
from botocore.credentials import AssumeRoleCredentialFetcher
from servers import aws
from servers.oddstore import OddStore

SESSION = "arn:aws:iam::123456789012:user/me"
ROLE = "arn:aws:iam::123456789012:role/reader"


class Store(OddStore):
    """A store that records the access key ID of the latest request in `asked_by`."""

    access_key_id = ""

    def answer(self, request):
        self.access_key_id = re.search("Credential=([^/]*)", request.headers["Authorization"])[1]
        return False

    def env(self):
        return {"AWS_ENDPOINT_URL_S3": self.endpoint, "AWS_REGION": "us-east-1"}


def decode(text):
    return base64.urlsafe_b64decode(text + "=" * (-len(text) % 4))


def der(tag, *parts):
    body = b"".join(parts)
    return bytes([tag, len(body)]) + body


class SignIn(aws.HttpServer):
    """A mock of the AWS sign-in service. It issues new credentials to a client that proves possession of the login's
    private key (DPoP, RFC 9449)."""

    def __init__(self, work, **kw):
        super().__init__(**kw)
        self.work, self.refused, self.ids = work, None, set()
        self.key = subprocess.run(["openssl", "ecparam", "-name", "prime256v1", "-genkey", "-noout"], check=True,
                                  capture_output=True, text=True).stdout

    def login(self, life):
        """Writes the files that `aws login` creates, with credentials that expire in `life` seconds. Returns the path
        of the token file."""
        folder = os.path.join(self.work, ".aws", "login", "cache")
        os.makedirs(folder, exist_ok=True)
        with open(os.path.join(self.work, ".aws", "config"), "w", encoding="ascii") as f:
            f.write(f"[default]\nlogin_session = {SESSION}\n")
        path = os.path.join(folder, hashlib.sha256(SESSION.encode()).hexdigest() + ".json")
        with open(path, "w", encoding="ascii") as f:
            json.dump({"accessToken": {"accessKeyId": "ASIAOLD", "secretAccessKey": "s", "sessionToken": "t",
                                       "accountId": "123456789012", "expiresAt": aws.iso(time.time() + life)},
                       "refreshToken": "first", "clientId": "arn:aws:signin:::devtools/same-device",
                       "idToken": "id", "dpopKey": self.key}, f)
        return path

    def is_valid_proof(self, proof):
        """Returns whether a DPoP proof is signed with the login's key, names this URL, is recent, and was not used
        before."""
        head, claims, signature = proof.split(".")
        told, said = json.loads(decode(head)), json.loads(decode(claims))
        point = b"\0\4" + decode(told["jwk"]["x"]) + decode(told["jwk"]["y"])
        curve = der(0x30, bytes.fromhex("06072a8648ce3d0201"), bytes.fromhex("06082a8648ce3d030107"))
        public = der(0x30, curve, der(3, point))
        ours = subprocess.run(["openssl", "ec", "-pubout", "-outform", "DER"], input=self.key.encode(), check=True,
                              capture_output=True).stdout
        halves = [int.from_bytes(half, "big") for half in (decode(signature)[:32], decode(signature)[32:])]
        numbers = [der(2, n.to_bytes(n.bit_length() // 8 + 1, "big")) for n in halves]
        files = {"key.der": public, "signature": der(0x30, *numbers), "text": f"{head}.{claims}".encode()}
        for name, data in files.items():
            with open(os.path.join(self.work, name), "wb") as f:
                f.write(data)
        checked = subprocess.run(["openssl", "dgst", "-sha256", "-verify", "key.der", "-keyform", "DER", "-signature",
                                  "signature", "text"], cwd=self.work, check=False, capture_output=True, text=True)
        new, _ = said["jti"] not in self.ids, self.ids.add(said["jti"])
        return (public == ours and "Verified OK" in checked.stdout and new and abs(said["iat"] - time.time()) < 60
                and (told["typ"], told["alg"], said["htm"], said["htu"]) == ("dpop+jwt", "ES256", "POST",
                                                                             self.url + "/v1/token"))

    def answer(self, method, path, query, headers, body):
        form = json.loads(body)
        if self.refused or not self.is_valid_proof(headers["dpop"]) or form["refreshToken"] != "first":
            return 401, {}, json.dumps({"error": self.refused or "INVALID_REQUEST", "message": "no"})
        assert (method, path, form["grantType"]) == ("POST", "/v1/token", "refresh_token")
        self.requests["renewed"] += 1
        keys = {"accessKeyId": "ASIANEW", "secretAccessKey": "n", "sessionToken": "u"}
        return 200, {}, json.dumps({"accessToken": keys, "tokenType": "aws_sigv4", "expiresIn": 900,
                                    "refreshToken": "second"})


@pytest.fixture
def sign_in(work):
    server = SignIn(work)
    server.start()
    yield server
    server.stop()


def test_a_session_of_aws_login_is_used_and_renewed(zc, sign_in):
    env = {"AWS_ENDPOINT_URL_SIGNIN": sign_in.url}
    with Store({"f": b"bytes"}) as store:
        sign_in.login(900)
        assert zc.mount("s3://bucket", server=store, env=env).read("f") == b"bytes"
        assert store.access_key_id == "ASIAOLD" and not sign_in.requests["renewed"]
        path = sign_in.login(-5)
        assert zc.mount("s3://bucket", server=store, env=env).read("f") == b"bytes"
        assert store.access_key_id == "ASIANEW" and sign_in.requests["renewed"] == 1
        with open(path, encoding="ascii") as f:
            left = json.load(f)
        assert left["refreshToken"] == "second" and left["idToken"] == "id" and left["dpopKey"] == sign_in.key
        token = left["accessToken"]
        assert token["accessKeyId"] == "ASIANEW" and token["accountId"] == "123456789012"
        assert aws.iso(time.time() + 800) < token["expiresAt"] < aws.iso(time.time() + 1000)
        assert os.stat(path).st_mode & 0o777 == 0o600


def test_an_expired_login_fails_the_mount_with_the_command_to_renew_it(zc, sign_in):
    sign_in.login(-5)
    sign_in.refused = "TOKEN_EXPIRED"
    point, cache = zc.place()
    with Store({"f": b"bytes"}) as store:
        env = {**store.env(), "AWS_ENDPOINT_URL_SIGNIN": sign_in.url}
        zc.fails("mount", "--cache-dir", cache, "s3://bucket", point, env=env,
                 words=["TOKEN_EXPIRED", "aws login --profile default"])


@pytest.mark.parametrize("more", [{}, {"ExternalId": "x/1", "DurationSeconds": 3600, "RoleSessionName": "me@here"}])
def test_a_role_with_mfa_needs_a_valid_session_in_the_cache_of_the_cli(zc, work, more):
    settings = {"ExternalId": "external_id", "DurationSeconds": "duration_seconds",
                "RoleSessionName": "role_session_name"}
    device = "arn:aws:iam::123456789012:mfa/phone"
    folder = os.path.join(work, ".aws", "cli", "cache")
    os.makedirs(folder)
    with open(os.path.join(work, ".aws", "config"), "w", encoding="ascii") as f:
        f.write(f"[default]\nrole_arn = {ROLE}\nsource_profile = base\nmfa_serial = {device}\n"
                + "".join(f"{settings[name]} = {value}\n" for name, value in more.items()))
    name = AssumeRoleCredentialFetcher(None, None, ROLE, {"SerialNumber": device, **more})._cache_key + ".json"
    point, cache = zc.place()
    with Store({"f": b"bytes"}) as store:
        for life in None, -5, 900:
            if life:
                with open(os.path.join(folder, name), "w", encoding="ascii") as f:
                    json.dump({"Credentials": {"AccessKeyId": "ASIAROLE", "SecretAccessKey": "s", "SessionToken": "t",
                                               "Expiration": aws.iso(time.time() + life).replace("Z", "UTC")}}, f)
            if life != 900:
                zc.fails("mount", "--cache-dir", cache, "s3://bucket", point, env=store.env(),
                         words=["mfa_serial", "get-caller-identity --profile default"])
        assert zc.mount("s3://bucket", server=store).read("f") == b"bytes"
        assert store.access_key_id == "ASIAROLE"
