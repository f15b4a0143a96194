# SPDX-License-Identifier: Apache-2.0
"""The commands, policies and errors of docs/guide/s3.md, on servers that enforce policies."""

import json
import os
from pathlib import Path

import boto3
import pytest
from servers import aws, s3
from support.guides import SAMPLE, Guide, run_commands
from support.tiers import on
from support.zcache import wait_for

READ, WRITE = Guide("s3").blocks("policy")
BUCKET = "my-bucket"
on_both_servers = pytest.mark.parametrize("store", [aws.Accounts, on("minio", value=s3.Minio)],
                                          ids=["versitygw", "minio"], indirect=True)


@pytest.fixture
def store(work, request):
    with getattr(request, "param", aws.Accounts)(work + "/store") as server:
        client = server.client()
        client.create_bucket(Bucket=BUCKET)
        for key, data in SAMPLE.items():
            client.put_object(Bucket=BUCKET, Key=key, Body=data)
        yield server


def login(store, *policies, without=None):
    """Returns the environment of a user who has only these policies, less one action."""
    statements = [{**statement, "Action": [action]} for policy in policies
                  for statement in json.loads(policy)["Statement"]
                  for action in statement["Action"] if action != without]
    document = {"Version": "2012-10-17", "Statement": statements}
    if isinstance(store, s3.Minio):
        sts = boto3.client("sts", s3.REGION, endpoint_url=store.url, aws_access_key_id=s3.ACCESS_KEY,
                           aws_secret_access_key=s3.SECRET_KEY)
        keys = sts.assume_role(RoleArn=aws.ROLE, RoleSessionName="guide", Policy=json.dumps(document))["Credentials"]
        return {**store.env(), "AWS_ACCESS_KEY_ID": keys["AccessKeyId"], "AWS_SESSION_TOKEN": keys["SessionToken"],
                "AWS_SECRET_ACCESS_KEY": keys["SecretAccessKey"]}
    store.create("member", s3.SECRET_KEY, "user")
    for statement in statements:
        statement["Principal"] = {"AWS": "member"}
    store.client().put_bucket_policy(Bucket=BUCKET, Policy=json.dumps(document))
    return {**store.env(), "AWS_ACCESS_KEY_ID": "member"}


@pytest.mark.needs("root")
@on_both_servers
def test_the_commands_work_with_only_the_policies_of_the_page(zc, store):
    env, profile = login(store, READ, WRITE), Path(zc.work, "credentials")
    profile.write_text("[lab]\n" + "".join(f"{name.lower()} = {value}\n" for name, value in env.items()), "utf-8")
    for block in Guide("s3", {"https://minio.lan:9000": store.url}).blocks("commands"):
        run_commands(zc, block, {**env, "AWS_SHARED_CREDENTIALS_FILE": str(profile)})


@on_both_servers
def test_the_read_policy_passes_all_read_checks_but_only_in_its_prefix(zc, store):
    env = login(store, READ)
    zc.ok("doctor", "--thorough", f"s3://{BUCKET}/imagenet", env=env)
    assert zc.run("doctor", f"s3://{BUCKET}/runs", env=env).returncode == 1


@pytest.mark.parametrize("action", ["s3:ListBucket", "s3:GetObject"])
def test_reading_fails_without_any_action_of_the_read_policy(zc, store, action):
    report = zc.run("doctor", f"s3://{BUCKET}/imagenet", env=login(store, READ, without=action))
    assert report.returncode == 1 and action in report.stdout


@pytest.mark.parametrize("action", ["s3:PutObject", "s3:DeleteObject"])
def test_saving_and_deleting_need_their_actions(zc, store, action):
    m = zc.mount(f"s3://{BUCKET}/runs", "--writable", env=login(store, WRITE, without=action))
    with pytest.raises(PermissionError):
        Path(m.join("new")).touch(exist_ok=False)
        os.unlink(m.join("sample"))


def test_the_write_policy_lets_an_abandoned_upload_be_aborted(zc, store):
    m, client = zc.mount(f"s3://{BUCKET}/runs", "--writable", env=login(store, WRITE)), store.client()
    with open(m.join("large"), "wb", buffering=0) as f:
        f.write(bytes(50 << 20))
        wait_for(lambda: client.list_multipart_uploads(Bucket=BUCKET).get("Uploads"))
        os.unlink(f.name)
    wait_for(lambda: not client.list_multipart_uploads(Bucket=BUCKET).get("Uploads"))


def test_reads_cost_the_listed_requests(zc, store):
    m = zc.mount(f"s3://{BUCKET}/imagenet", "--prefetch", "off", "--metadata-ttl", "1h", server=store)
    before = store.requests()
    assert os.listdir(m) == ["sample"] and m.read("sample") == m.read("sample")
    assert store.requests() - before == {"list": 1, "get": 1}


def test_a_snapshot_mount_sends_one_listing(zc, store):
    source, names = f"s3://{BUCKET}/imagenet", zc.work + "/names"
    zc.ok("snapshot", "save", names, zc.mount(source, server=store))
    before = store.requests()
    assert os.listdir(zc.mount(source, "--snapshot", names, server=store)) == ["sample"]
    assert (store.requests() - before)["list"] == 1


def test_the_listed_errors_are_those_of_a_failed_mount(zc, store):
    env, (point, cache) = login(store, READ), zc.place()
    mistakes = [{"AWS_ACCESS_KEY_ID": "unknown"}, {"AWS_SECRET_ACCESS_KEY": "wrong"}, {},
                {"ZCACHE_NO_SIGN_REQUEST": "true"}]
    Guide("s3").assert_lists_errors(
        zc.fails("mount", "--cache-dir", cache, f"s3://{BUCKET}/runs", point, env=env | mistake).stderr
        for mistake in mistakes)
