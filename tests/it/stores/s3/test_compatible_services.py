# SPDX-License-Identifier: Apache-2.0
"""Tests with S3 services that differ from Amazon's, and with proxies in front of them."""

import html
import os
import re
import subprocess
import urllib.parse

import pytest
from servers.oddstore import OddStore
from support.tls import Tls, make_certificate


def test_only_the_named_authorities_are_trusted(zc, work):
    """With --ca-bundle, a certificate that only the system's authorities vouch for is rejected."""
    trusted = os.path.join(work, "trusted")
    os.mkdir(trusted)
    other = make_certificate(work, "other")
    point, cache = zc.place()
    # The script unmounts, because the daemon would otherwise outlive the shell.
    script = 'mount --bind "$TRUSTED" /etc/ssl/certs && "$@" && "$1" umount "$POINT"'
    with Tls(work, {"f": b"bytes"}) as store:
        digest = subprocess.run(["openssl", "x509", "-hash", "-noout", "-in", store.certificate], check=True,
                                capture_output=True, text=True).stdout.strip()
        for name in (digest + ".0", "ca-certificates.crt"):
            os.symlink(store.certificate, os.path.join(trusted, name))
        how = {"env": {**store.env(), "TRUSTED": trusted, "POINT": point},
               "prefix": ["unshare", "-m", "sh", "-c", script, "sh"]}
        zc.ok("mount", "--cache-dir", cache, "s3://bucket", point, **how)
        zc.fails("mount", "--cache-dir", cache, "--ca-bundle", other, "s3://bucket", point, words="certificate", **how)
        zc.ok("mount", "--cache-dir", cache, "--ca-bundle", store.certificate, "s3://bucket", point, **how)


class FirstVersion(OddStore):
    """Supports only ListObjects version 1, with markers instead of continuation tokens. Its pages are short."""

    def listing(self, query):
        asked = {name: query[name] for name in ("prefix", "delimiter") if name in query}
        asked["max-keys"] = min("3", query.get("max-keys", "3"))
        return super().listing({**asked, "continuation-token": query.get("marker", "")}).replace(
            b"NextContinuationToken", b"NextMarker")


def test_a_store_with_only_list_objects_v1_is_listed_completely(zc):
    objects = {f"d/{i}": b"bytes" for i in range(8)} | {f"d/s{i}/f": b"more" for i in range(5)} | {"top": b"top"}
    with FirstVersion(objects) as store:
        m = zc.mount("s3://bucket", server=store)
        assert sorted(os.listdir(m.join("d"))) == sorted({key.split("/")[1] for key in objects if "/" in key})
        assert m.read("d/s4/f") == b"more" and m.read("d/7") == b"bytes"
        assert not os.path.exists(m.join("e"))


class Encodes(OddStore):
    """URL-encodes keys on request, but omits the EncodingType element unless `says` contains it."""

    says = b""

    def listing(self, query):
        text = super().listing(query)
        if query.get("encoding-type") == "url":
            text = re.sub(rb"(?<=<Key>)[^<]*|(?<=<CommonPrefixes><Prefix>)[^<]*",
                          lambda name: urllib.parse.quote(html.unescape(name[0].decode())).encode(), text)
            text = text.replace(b"</Name>", b"</Name>" + self.says)
        return text


class EncodesAndSaysSo(Encodes):
    says = b"<EncodingType>url</EncodingType>"


@pytest.mark.parametrize("store", [OddStore, Encodes, EncodesAndSaysSo])
def test_names_are_exact_whether_or_not_a_listing_encodes_them(zc, store):
    names = ["a b", "a%20b", "a+b", "100%", "é&<", "50%25"]
    with store({f"{d}{n}": n.encode() for n in names for d in ("", "my dir/", "x%2Fy/")}) as server:
        m = zc.mount("s3://bucket", server=server)
        assert sorted(os.listdir(m)) == sorted([*names, "my dir", "x%2Fy"])
        for d in ("", "my dir", "x%2Fy"):
            assert [m.read(os.path.join(d, n)) for n in os.listdir(m.join(d)) if n in names] == \
                [n.encode() for n in os.listdir(m.join(d)) if n in names]
            assert set(os.listdir(m.join(d))) >= set(names)


class FrontEnd(OddStore):
    """Acts like a front end that does not know the buckets' virtual host names."""

    def answer(self, request):
        if request.headers["Host"].startswith("bucket."):
            request.send(503, b"<html>no such site</html>")
            return True
        return False


def test_a_mount_falls_back_to_path_style_if_the_buckets_host_name_fails(zc):
    with FrontEnd({"f": b"bytes"}) as store:
        store.endpoint = store.endpoint.replace("127.0.0.1", "s3.localhost")
        assert zc.mount("s3://bucket", server=store).read("f") == b"bytes"
        assert "localhost is 127.0.0.1" in zc.ok("doctor", "s3://bucket", env=store.env()).stdout


class Hasty(OddStore):
    """Closes connections to the bucket's virtual host name, and fails every second listing."""

    lists = 0

    def answer(self, request):
        if request.headers["Host"].startswith("bucket."):
            request.close_connection = True
            return True
        self.lists += not request.key
        if request.key or self.lists % 2 == 0:
            return False
        request.refuse(500, "InternalError")
        return True


def test_doctor_falls_back_to_path_style_and_retries_like_a_mount(zc):
    """Like a mount, the doctor falls back to path style and retries failed requests."""
    with Hasty({"f": b"bytes"}) as store:
        store.endpoint = store.endpoint.replace("127.0.0.1", "s3.localhost")
        said = zc.ok("doctor", "s3://bucket", env=store.env()).stdout
        assert "bucket's host name" in said and "pass --force-path-style" in said and "5 B of f" in said
        assert zc.mount("s3://bucket", server=store).read("f") == b"bytes"


def test_unreadable_aws_files_fail_a_mount_only_if_it_needs_them(zc, work):
    """~/.aws/config and credentials are unreadable. Docker creates directories there when it bind-mounts missing
    files."""
    os.makedirs(os.path.join(work, ".aws", "credentials"))
    os.makedirs(os.path.join(work, ".aws", "config"))
    with OddStore({"f": b"bytes"}) as store:
        assert zc.mount("s3://bucket", server=store).read("f") == b"bytes"
        env = {name: value for name, value in store.env().items() if "KEY" not in name}
        point, cache = zc.place()
        zc.fails("mount", "--cache-dir", cache, "s3://bucket", point, env=env, words="credentials cannot be read")


@pytest.mark.parametrize("variables, complaint", [
    ({}, "certificate"),
    ({"SSL_CERT_FILE": "store.pem"}, None),
    ({"SSL_CERT_DIR": "hashed"}, None),
    ({"SSL_CERT_DIR": "/absent:hashed", "SSL_CERT_FILE": "other.pem"}, None),
    ({"SSL_CERT_FILE": "other.pem", "SSL_CERT_DIR": ""}, "certificate"),
    ({"SSL_CERT_FILE": "/absent"}, "SSL_CERT_FILE=/absent"),
    ({"SSL_CERT_FILE": "store.pem", "SSL_CERT_DIR": "hashed", "AWS_CA_BUNDLE": "other.pem"}, "certificate"),
])
def test_doctor_and_mount_trust_the_same_authorities(zc, work, variables, complaint):
    """Both follow OpenSSL's variables, whose paths may be relative."""
    point, cache = zc.place()
    make_certificate(work, "other")
    with Tls(work, {"f": b"bytes"}) as store:
        subprocess.run("mkdir hashed && cp store.pem hashed && openssl rehash hashed", shell=True, check=True, cwd=work)
        how = {"env": {**store.env(), **variables}, "cwd": work}
        if complaint:
            zc.fails("mount", "--cache-dir", cache, "s3://bucket", point, words=complaint, **how)
        else:
            zc.ok("mount", "--cache-dir", cache, "s3://bucket", point, **how)
            zc.ok("umount", point)
        said = zc.run("doctor", "--cache-dir", cache, "s3://bucket", **how)
        assert said.returncode == bool(complaint), said.stdout
        assert ("not trusted" in said.stdout) == (complaint == "certificate"), said.stdout
