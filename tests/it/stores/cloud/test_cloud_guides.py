# SPDX-License-Identifier: Apache-2.0
"""The commands, volumes, costs and errors of docs/guide/google.md and azure.md, on the emulators."""

import gzip
import json
import os
import pathlib

import pytest
import yaml
from servers.clouds import ACCOUNT
from support.cloud_logins import identity_mock, login_setups, on_azure, on_gcs, require_tokens  # noqa: F401
from support.clouds import FILES, errno_of, is_listing
from support.guides import SAMPLE, Guide, run_commands
from support.kubelet import Node
from support.race_checks import drop_kept

pytestmark = pytest.mark.worker("clouds")


@pytest.fixture
def guide(cloud, identity):
    cloud.bucket.put(SAMPLE)
    cloud.enforce_rules()
    if cloud.kind == "azure":  # Azurite checks logins itself
        return Guide("azure", {"my-container": cloud.bucket.name, "myaccount": ACCOUNT})
    require_tokens(cloud, identity)
    return Guide("google", {"gs://my-bucket": cloud.bucket.url})


@pytest.mark.needs("root")
@on_gcs
def test_the_commands_for_google_work_as_pasted(zc, cloud, guide, logins):
    logins.write("key.json", logins.key)
    for block in guide.blocks("commands"):
        login = {} if "key.json" in block else logins.gcloud()
        run_commands(zc, block, {**login, "ZCACHE_GCS_ENDPOINT": cloud.options[1]})
    assert cloud.bucket.get("runs/last.pt") == b"weights\n"


@on_gcs
def test_the_lifecycle_rule_matches_the_temporary_objects(cloud, guide):
    [rule], names = guide.blocks("policy"), []
    cloud.rule = lambda request: names.extend([request.query["name"]] if "name" in request.query else [])
    pathlib.Path(cloud.mount("--writable"), "large").write_bytes(bytes(17 << 20))
    assert names and all(name.endswith(*json.loads(rule)["condition"]["matchesSuffix"]) for name in names)


@pytest.mark.needs("root")
@on_azure
def test_the_commands_for_azure_work_as_pasted(zc, cloud, guide, logins):
    logins.write("sas.txt", cloud.emulator.sdk("sas", cloud.bucket.name, "rl"))
    for block in guide.blocks("commands"):
        login = {} if "sas.txt" in block else logins.az_login()
        run_commands(zc, block, {**login, "ZCACHE_AZURE_ENDPOINT": cloud.options[1]})
    assert cloud.bucket.get("runs/last.pt") == b"weights\n"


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


def test_writes_cost_the_listed_requests(cloud):
    cloud.enforce_rules()
    m, requests = cloud.mount("--writable", "--metadata-ttl", "1h"), []
    os.listdir(m)
    cloud.rule = lambda request: requests.append("LIST" if is_listing(request) else request.command)
    costs = []
    for step in (lambda: pathlib.Path(m, "new").write_bytes(b"1"), lambda: pathlib.Path(m, "f0").write_bytes(b"1"),
                 lambda: pathlib.Path(m, "large").write_bytes(bytes(32 << 20)),
                 lambda: os.rename(m.join("large"), m.join("moved"))):
        step()
        costs.append(" ".join(requests))
        requests.clear()
    assert costs == {"gcs": ["POST", "GET POST", "POST POST POST LIST", "GET POST DELETE"],
                     "azure": ["PUT", "HEAD PUT", "PUT PUT PUT", "HEAD HEAD PUT PUT HEAD DELETE"]}[cloud.kind]


def refused_save(cloud, response):
    """Returns the error message of a save that gets this response."""
    cloud.rule = lambda request: None if request.command in ("GET", "HEAD") else response
    m = cloud.mount("--writable")
    errno_of(pathlib.Path(m, "f0").write_bytes, b"new")
    message = cloud.zc.ok("staged", "list", "--json", m).stdout
    drop_kept(cloud.zc, m)
    return message


@on_gcs
def test_the_listed_errors_for_google_are_those_of_a_failed_mount_or_save(cloud, guide, logins):
    def refusal(status, text, *options):
        cloud.rule = lambda _: cloud.error(status, text)
        return cloud.refuses((), *options, env=logins.gcloud())

    def zonal():
        layout = 200, {}, b'{"kind": "storage#storageLayout", "locationType": "zone"}'
        cloud.rule = lambda request: layout if request.route.endswith("/storageLayout") else None
        return cloud.refuses((), "--writable")

    def decompressed():
        cloud.rule = lambda _: None
        cloud.emulator.sdk("put_gzip", cloud.bucket.name, "a.gz", gzip.compress(b"text"), "application/gzip")
        errno_of(cloud.mount().read, "a.gz")
        return cloud.zc.log_tail()

    guide.assert_lists_errors([
        cloud.refuses((), env={}), cloud.refuses((), env=logins.gcloud("revoked")), refusal(403, "Forbidden"),
        refusal(400, "Bucket is a requester pays bucket"), refusal(401, "Anonymous caller", "--no-sign-request"),
        zonal(), *(refused_save(cloud, cloud.error(403, text))
                   for text in ("Provided scope(s) are not authorized", "Object 'f0' is under active hold")),
        decompressed()])


@on_azure
def test_the_listed_errors_for_azure_are_those_of_a_failed_mount_or_save(zc, cloud, guide):
    def refusal(*sas):
        return cloud.refuses((), env={"AZURE_STORAGE_SAS_TOKEN": cloud.emulator.sdk("sas", cloud.bucket.name, *sas)})

    guide.assert_lists_errors([
        zc.run("doctor", cloud.bucket.url).stdout, cloud.refuses((), env={}), refusal("r"),
        cloud.refuses((), source=cloud.bucket.url + "?sig=1"), refusal("rl", -1),
        *(refused_save(cloud, cloud.error(409, code))
          for code in ("LeaseIdMissing", "BlobImmutableDueToPolicy", "BlobOperationNotSupported"))])
