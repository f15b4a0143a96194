# SPDX-License-Identifier: Apache-2.0
"""No command repeats the secret of a pasted URL. The URLs are either rejected or lead to a server of the test."""

from pathlib import Path

import pytest

pytestmark = pytest.mark.sanitized
SOURCES = [
    "https://user:hush@huggingface.co/org/name",
    "hf://user:hush@org/name",
    "gs://user:hush@bucket",
    "az://user:hush@container",
    "webhdfs://user:hush@127.0.0.1:1/a",
    "s3a://AKIAIOSFODNN7EXAMPLE:hush+/hush@bucket/a",
    "https://bucket.storage.googleapis.com/a?X-Goog-Signature=hush",
    "gs://bucket?GoogleAccessId=a&Signature=hush",
    "https://account.privatelink.blob.core.windows.net/container?sv=1&sig=hush",
    "https://account.blob.core.windows.net:443/container?sig=hush",
    "account.blob.core.windows.net/container?sig=hush",
    "https://bucket.s3.amazonaws.com/a?X-Amz-Security-Token=hush&X-Amz-Signature=hush",
    "http://127.0.0.1:1/webhdfs/v1/a?delegation=hush",
    "DefaultEndpointsProtocol=https;AccountName=account;AccountKey=hush==",
]
LOGINS = ["http://user:hush@127.0.0.1:1", "user:hush@127.0.0.1:1", f"https://user:{'hush' * 100}@127.0.0.1:1"]


def assert_fails_discreetly(zc, *arguments, env=None):
    result = zc.run(*arguments, env=env)
    output = result.stdout + result.stderr
    assert result.returncode > 0 and output and "hush" not in output, (arguments, output)


@pytest.mark.parametrize("url", SOURCES + LOGINS, ids=lambda url: url.replace("hush", "")[:40])
def test_a_rejected_source_is_shown_without_its_secret(zc, url):
    point, _ = zc.place()
    config = Path(zc.work, "zcache.conf")
    config.write_text(f"[/a]\nsource = {url}\n", encoding="utf-8")
    assert_fails_discreetly(zc, "mount", url, point)
    assert_fails_discreetly(zc, "mount", "--config", config, point)
    assert_fails_discreetly(zc, "doctor", "--json", url)


@pytest.mark.parametrize("words", [[], ["mount"], ["warm"], ["status"], ["umount"], ["pin"], ["free"],
                                   ["mount", "file:///"], ["source", "add", "/"]], ids=" ".join)
def test_a_misplaced_url_is_shown_without_its_secret(zc, words):
    assert_fails_discreetly(zc, *words, "https://user:hush@127.0.0.1:1/a?sig=hush")


@pytest.mark.parametrize("source, option, variable", [
    ("s3://bucket", "--endpoint-url", "AWS_ENDPOINT_URL"),
    ("gs://bucket", "--gcs-endpoint", "STORAGE_EMULATOR_HOST"),
    ("az://container", "--azure-endpoint", "AZURE_STORAGE_BLOB_ENDPOINT"),
    ("hf://org/name", "--hf-endpoint", "HF_ENDPOINT"),
])
def test_a_rejected_endpoint_is_shown_without_its_secret(zc, source, option, variable):
    for url in *LOGINS, "http://127.0.0.1:1?token=hush":
        assert_fails_discreetly(zc, "doctor", "--json", "--no-sign-request", option, url, source)
        assert_fails_discreetly(zc, "doctor", "--no-sign-request", source, env={variable: url})


@pytest.mark.parametrize("query", ["X-Amz-Date=1&X-Amz-Signature=hush", "AWSAccessKeyId=a&Signature=hush"])
def test_a_signature_that_passes_for_a_prefix_is_refused(zc, stores, new_bucket, query):
    server = stores.get("versitygw")
    bucket = f"s3://{new_bucket(server)}"
    source, m = f"{bucket}/a?{query}", zc.mount([f"/plain={bucket}"], server=server)
    point, cache = zc.place()
    assert_fails_discreetly(zc, "source", "add", m, f"/signed={source}")
    assert_fails_discreetly(zc, "mount", "--cache-dir", cache, source, point, env=server.env())
    assert_fails_discreetly(zc, "doctor", "--json", source, env=server.env())
    assert "hush" not in zc.ok("status", "--json", m).stdout + zc.log_tail()


def test_names_that_resemble_secrets_are_mounted_and_quoted_in_full(zc, stores, new_bucket):
    server = stores.get("versitygw")
    prefix = "me:you@lab/why?key=1&pad_token=0"
    m = zc.mount(f"s3://{new_bucket(server, {prefix + '/a': b'a'})}/{prefix}", server=server)
    assert m.read("a") == b"a"
    assert prefix + "/missing" in zc.fails("warm", m.join(prefix + "/missing")).stderr
