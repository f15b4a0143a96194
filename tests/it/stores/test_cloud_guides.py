# SPDX-License-Identifier: Apache-2.0
"""The commands, volumes, costs and errors of docs/guide/google.md and azure.md, on the emulators."""

import os

import pytest
import yaml
from servers.clouds import ACCOUNT
from support.cloud_logins import identity_mock, login_setups, on_azure, on_gcs, require_tokens  # noqa: F401
from support.clouds import FILES, is_listing
from support.guides import SAMPLE, Guide, run_commands
from support.kubelet import Node


@pytest.fixture
def guide(cloud, identity):
    cloud.bucket.put(SAMPLE)
    if cloud.kind == "azure":  # Azurite checks logins itself
        return Guide("azure", {"my-container": cloud.bucket.name, "myaccount": ACCOUNT})
    require_tokens(cloud, identity)
    return Guide("google", {"gs://my-bucket": cloud.bucket.url})


@pytest.mark.needs("root")
@on_gcs
def test_the_commands_for_google_work_as_pasted(zc, cloud, guide, logins, stores, new_bucket):
    logins.write("key.json", logins.key)
    server = stores.get("versitygw")  # the emulator has no S3 API
    for block in guide.blocks("commands"):
        if "s3://" in block:
            local = block.replace("https://storage.googleapis.com", server.url)
            run_commands(zc, local.replace("my-bucket", new_bucket(server, SAMPLE)), server.env())
        else:
            login = {} if "key.json" in block else logins.gcloud()
            run_commands(zc, block, {**login, "ZCACHE_GCS_ENDPOINT": cloud.options[1]})


@pytest.mark.needs("root")
@on_azure
def test_the_commands_for_azure_work_as_pasted(zc, cloud, guide, logins):
    logins.write("sas.txt", cloud.emulator.sdk("sas", cloud.bucket.name, "rl"))
    for block in guide.blocks("commands"):
        login = {} if "sas.txt" in block else logins.az_login()
        run_commands(zc, block, {**login, "ZCACHE_AZURE_ENDPOINT": cloud.options[1]})


@pytest.mark.needs("root")
def test_the_volumes_of_the_page_can_be_read(zc, cloud, guide, logins):
    with Node(zc, cloud.options[1], {**logins.google_vm(), **logins.aks()}) as node:
        for block in guide.blocks("volume"):
            csi, secret = yaml.safe_load(block)["csi"], {}
            if "nodePublishSecretRef" in csi:
                secret["azure-credentials"] = cloud.emulator.sdk("sas", cloud.bucket.name)
            attributes = {**csi["volumeAttributes"], f"{cloud.kind}-endpoint": cloud.options[1]}
            volume = node.publish(node.volume(attributes, secret, claim=csi.get("volumeHandle")))
            assert volume.read("sample") == b"sample"


def test_reads_cost_the_listed_requests(cloud):
    m, listings = cloud.mount("--metadata-ttl", "1h"), []
    cloud.rule = lambda request: listings.append(is_listing(request))
    assert sorted(os.listdir(m)) == list(FILES) and m.read("f0") == m.read("f0")
    assert listings == [True, False]


@on_gcs
def test_the_listed_errors_for_google_are_those_of_a_failed_mount(cloud, guide, logins):
    def refusal(status, text, *options):
        cloud.rule = lambda _: cloud.error(status, text)
        return cloud.refuses((), *options, env=logins.gcloud())

    guide.assert_lists_errors([
        cloud.refuses((), env={}), cloud.refuses((), env=logins.gcloud("revoked")), refusal(403, "Forbidden"),
        refusal(400, "Bucket is a requester pays bucket"), refusal(401, "Anonymous caller", "--no-sign-request")])


@on_azure
def test_the_listed_errors_for_azure_are_those_of_a_failed_mount(zc, cloud, guide):
    def refusal(*sas):
        return cloud.refuses((), env={"AZURE_STORAGE_SAS_TOKEN": cloud.emulator.sdk("sas", cloud.bucket.name, *sas)})

    guide.assert_lists_errors([
        zc.run("doctor", cloud.bucket.url).stdout, cloud.refuses((), env={}), refusal("r"),
        cloud.refuses((), source=cloud.bucket.url + "?sig=1"), refusal("rl", -1)])
