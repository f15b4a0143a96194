# SPDX-License-Identifier: Apache-2.0
"""The daemon's pod as Helm renders it. `tests/servers/install --full` installs Helm."""

import subprocess

import pytest
import yaml
from servers import s3
from support.guides import Guide
from support.paths import ROOT

pytestmark = pytest.mark.full
NO_AWS = {"AWS_EC2_METADATA_DISABLED": "true"}
NO_OTHERS = {"NO_GCE_CHECK": "true", "AZURE_TOKEN_CREDENTIALS": "EnvironmentCredential,WorkloadIdentityCredential"}


def render(values):
    command = [s3.BIN + "/helm", "template", "zcache", ROOT + "/deploy/helm", "--set", "image=zcache", "--values", "-",
               "--show-only", "templates/daemonset.yaml"]
    return subprocess.run(command, input=values, capture_output=True, text=True, check=False)


def pod(values):
    result = render(values)
    assert result.returncode == 0, result.stderr
    return yaml.safe_load(result.stdout)["spec"]["template"]


@pytest.mark.parametrize("page, labels", [("google", {}), ("azure", {"azure.workload.identity/use": "true"})])
def test_the_values_of_a_guide_give_the_pod_its_workload_identity(page, labels):
    rendered = pod(*Guide(page).blocks("values"))
    assert rendered["metadata"]["labels"] == {"app": "zcache", **labels}
    assert rendered["spec"]["serviceAccountName"] == "zcache"


def test_an_unquoted_label_becomes_a_string():
    assert pod("podLabels: {a: true}")["metadata"]["labels"]["a"] == "true"


@pytest.mark.parametrize("value, expected", [("", NO_AWS), ("except-aws", NO_AWS), ("false", NO_AWS), ("true", {}),
                                             ("all", {}), ("none", NO_AWS | NO_OTHERS)])
def test_instance_metadata_is_disabled_for_the_selected_clouds(value, expected):
    env = pod(f"instanceMetadata: {value}" if value else "{}")["spec"]["containers"][0]["env"]
    assert {entry["name"]: entry["value"] for entry in env if entry["name"] != "AWS_CONFIG_FILE"} == expected


@pytest.mark.parametrize("values, remedy", [("instanceMetadata: nnoe", "all, none or except-aws"),
                                            ("podLabels: {app: mine}", "remove 'app'")])
def test_a_bad_value_is_refused_with_a_remedy(values, remedy):
    result = render(values)
    assert result.returncode != 0 and remedy in result.stderr
