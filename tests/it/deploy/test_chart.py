# SPDX-License-Identifier: Apache-2.0
"""The chart as Helm renders it. `tests/servers/install --full` installs Helm."""

import json
import re
import shutil
import subprocess
from pathlib import Path

import pytest
import yaml
from servers import s3
from support.guides import Guide, code_blocks
from support.paths import ROOT
from support.releases import PREVIOUS, release_files

pytestmark = pytest.mark.full
CHART = ROOT + "/deploy/helm"
NO_AWS = {"AWS_EC2_METADATA_DISABLED": "true"}
NO_OTHERS = {"NO_GCE_CHECK": "true", "AZURE_TOKEN_CREDENTIALS": "EnvironmentCredential,WorkloadIdentityCredential"}


def render(values, chart=CHART, only=("--show-only", "templates/daemonset.yaml")):
    command = [s3.BIN + "/helm", "template", "zcache", chart, "--set", "image=zcache", "--values", "-", *only]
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


@pytest.mark.parametrize("values, remedy", [
    ("instanceMetadata: nnoe", "all, none or except-aws"),
    ("podLabels: {app: mine}", "remove 'app'"),
    ("updateStrategy: {rollingUpdate: {maxSurge: 1}}", "remove maxSurge"),
    ("storageClasses: [{name: a, parameters: {}}]", "needs 'controller.enabled'"),
    ("metrics: {enabled: false, podMonitor: {enabled: true}}", "needs 'metrics.enabled'"),
    ('hostNetwork: "false"', "hostNetwork"),
    ("tolerations: {operator: Exists}", "tolerations"),
    ("controller: {replicas: two}", "replicas"),
    ("nodeSelector: [a]", "nodeSelector"),
    ("{controller: {enabled: true}, storageClasses: [{name: a, parameters: {file-mode: 0644}}]}", "want string"),
])
def test_a_bad_value_is_refused_with_a_remedy(values, remedy):
    result = render(values)
    assert result.returncode != 0 and remedy in result.stderr


def objects(values, chart=CHART):
    result = render(values, chart=chart, only=())
    assert result.returncode == 0, result.stderr
    return {(entry["kind"], entry["metadata"]["name"]): entry for entry in yaml.safe_load_all(result.stdout) if entry}


def configuration(options, *arguments):
    result = render(f"options: {options}", only=("--show-only", "templates/config.yaml", *arguments))
    if result.returncode:
        return result.stderr
    return list(yaml.safe_load_all(result.stdout))[-1]["data"]["zcache.conf"].splitlines()


@pytest.mark.parametrize("number", ["0", "0.05", "999999", "1000000", "1300000", "4294967294", "1099511627776"])
def test_a_number_keeps_its_digits(number):
    for arguments in [f"{{cache-size: {number}}}"], ["{}", "--set", f"options.cache-size={number}"]:
        assert f"cache-size = {number}" in configuration(*arguments)
    rendered = objects(f"{{podLabels: {{a: {number}}}, podAnnotations: {{a: {number}}}, keeperLimit: {number}}}")
    daemon, keeper = (rendered["DaemonSet", name]["spec"]["template"] for name in ("zcache", "zcache-keeper"))
    assert daemon["metadata"]["labels"]["a"] == daemon["metadata"]["annotations"]["a"] == number
    assert keeper["spec"]["containers"][0]["args"] == ["keep", *(["--limit", number] if number != "0" else [])]


def test_an_annotation_without_a_value_is_empty():
    rendered = objects("podAnnotations:\n  marker:\n")
    assert not rendered["DaemonSet", "zcache"]["spec"]["template"]["metadata"]["annotations"]["marker"]


@pytest.mark.parametrize("option", ["file-mode", "dir-mode"])
@pytest.mark.parametrize("mode", "400 440 444 500 550 555 600 640 644 660 664 666 700 750 755 770 775 777".split())
def test_a_mode_keeps_its_digits_or_is_refused(option, mode):
    assert f"{option} = {mode}" in configuration(f"{{{option}: {mode}}}")
    assert f"{option} = 0{mode}" in configuration(f'{{{option}: "0{mode}"}}')
    assert f"{option} = 0{mode}" in configuration("{}", "--set", f"options.{option}=0{mode}")
    assert f"quote the value 'options.{option}': YAML reads 0{mode} as" in configuration(f"{{{option}: 0{mode}}}")


def test_no_upgrade_command_of_the_manual_waits_for_the_keepers():
    """The default strategy of Helm 4 never sees an OnDelete DaemonSet with a new image as ready."""
    commands = [line for page in Path(ROOT, "docs").rglob("*.md")
                for block in code_blocks(page.read_text("utf-8"), "sh")
                for line in block.replace("\\\n", "").splitlines() if re.match("helm (upgrade|rollback)", line)]
    assert commands and all("--wait=legacy" in command.split() for command in commands), commands


def test_the_usual_values_of_a_driver_take_effect():
    values = {"affinity": {"nodeAffinity": {"a": "b"}}, "priorityClassName": "high", "hostNetwork": True,
              "updateStrategy": {"type": "RollingUpdate", "rollingUpdate": {"maxUnavailable": "10%", "maxSurge": 0}},
              "imagePullPolicy": "Always", "driverResources": {"limits": {"memory": "1Gi"}},
              "metrics": {"resources": {"limits": {"memory": "2Gi"}},
                          "podMonitor": {"enabled": True, "interval": "30s", "labels": {"release": 1}}}}
    rendered = objects(json.dumps(values))
    daemons, keepers = (rendered["DaemonSet", name]["spec"] for name in ("zcache", "zcache-keeper"))
    assert daemons["updateStrategy"] == values["updateStrategy"] and keepers["updateStrategy"] == {"type": "OnDelete"}
    for spec in daemons["template"]["spec"], keepers["template"]["spec"]:
        assert (spec["affinity"], spec["priorityClassName"]) == (values["affinity"], "high")
        assert {container["imagePullPolicy"] for container in spec["containers"]} == {"Always"}
    spec = daemons["template"]["spec"]
    assert (spec["hostNetwork"], spec["dnsPolicy"]) == (True, "ClusterFirstWithHostNet")
    _, driver, metrics = spec["containers"]
    assert (driver["resources"], metrics["resources"]) == (values["driverResources"], values["metrics"]["resources"])
    monitor = rendered["PodMonitor", "zcache"]
    assert monitor["metadata"]["labels"] == {"release": "1"} and monitor["spec"]["selector"] == daemons["selector"]
    assert monitor["spec"]["podMetricsEndpoints"] == [{"port": metrics["ports"][0]["name"], "interval": "30s"}]


def test_the_controller_and_its_classes_exist_only_on_request():
    plain = objects("{}")
    rendered = objects("""{controller: {enabled: true, replicas: 2, nodeSelector: {a: b}},
        storageClasses: [{name: runs, parameters: {source: "s3://b", writable: true, uid: 1000000}}]}""")
    assert {kind for kind, _ in rendered.keys() - plain.keys()} == {
        "Deployment", "ServiceAccount", "ClusterRole", "ClusterRoleBinding", "Role", "RoleBinding", "StorageClass"}
    deployment = rendered["Deployment", "zcache-controller"]["spec"]
    assert (deployment["replicas"], deployment["template"]["spec"]["nodeSelector"]) == (2, {"a": "b"})
    assert rendered["StorageClass", "runs"]["parameters"] == {"source": "s3://b", "writable": "true", "uid": "1000000"}


def test_only_unknown_values_cause_warnings():
    values = """{afinity: {}, metrics: {prot: 1, podMonitor: {label: {}}}, options: {frozen: true}, global: {a: 1},
                 controller: {enabled: true, image: x}, storageClasses: [{name: a, parameters: {}, default: true}]}"""
    install = [s3.BIN + "/helm", "install", "zcache", CHART, "--dry-run=client", "--set", "image=zcache", "-f", "-"]
    notes = subprocess.check_output(install, input=values, text=True, env={"KUBECONFIG": "/dev/null"})
    for text in notes.partition("NOTES:")[2], render(values, only=()).stdout:
        assert re.findall(r'WARNING: the value "(.*)" is unknown', text) == [
            "afinity", "metrics.prot", "metrics.podMonitor.label", "controller.image", "storageClasses[].default"]
    assert "WARNING" not in render("{}", only=()).stdout


def test_the_schema_has_every_value():
    def check(values, schema):
        assert values.keys() == schema["properties"].keys()
        for name, member in schema["properties"].items():
            if "properties" in member:
                check(values[name], member)
    check(*(yaml.safe_load(Path(CHART, name).read_text("utf-8")) for name in ("values.yaml", "values.schema.json")))


def test_the_values_of_the_previous_release_give_the_same_objects(tmp_path):
    """With --reuse-values, Helm uses the defaults of the installed chart instead of the new ones."""
    old = release_files(PREVIOUS, "deploy/helm", tmp_path)
    shutil.copy(old + "/values.yaml", shutil.copytree(CHART, tmp_path / "reused"))
    lenient = """{clusterKey: a2V5, endpoints: "https://a", keeperLimit: 60, instanceMetadata: false, tolerations: null,
                  metrics: {enabled: "true", port: "9000"}, options: {chunk-size: 4096, frozen: true}, unknown: 1}"""
    names = "tolerations nodeSelector env imagePullSecrets podAnnotations endpoints resources affinity".split()
    emptied = [json.dumps({"clusterKey": "a2V5", **dict.fromkeys(names, empty)}) for empty in ("", [], {})]
    for values in "clusterKey: a2V5", lenient, *emptied, "{clusterKey: a2V5, podLabels: [], updateStrategy: []}":
        assert objects(values) == objects(values, tmp_path / "reused") == objects(values, old)
