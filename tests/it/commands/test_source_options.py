# SPDX-License-Identifier: Apache-2.0
"""Which options and variables reach which source, and what the commands say if that may surprise."""

import pytest

pytestmark = pytest.mark.needs("fuse")


def test_source_add_names_each_ignored_variable_and_its_option(zc, tmp_path):
    """The path is taken, so the daemon refuses each source before it contacts a store."""
    shared = {"AWS_ENDPOINT_URL": "http://127.0.0.1:1", "AWS_ACCESS_KEY_ID": "daemon"}
    m = zc.mount(f"/taken=file://{tmp_path}", env=shared)

    def warnings(url, env, *options):
        said = zc.fails("source", "add", *options, m, f"/taken={url}", env={**shared, **env}).stderr
        assert "private" not in said
        return [line for line in said.splitlines() if "warning" in line]

    for url, variable, option in [
            ("s3://bucket", "AWS_ENDPOINT_URL", "--endpoint-url"),
            ("s3://bucket", "AWS_ENDPOINT_URL_S3", "--endpoint-url"),
            ("s3://bucket", "ZCACHE_ENDPOINT_URL", "--endpoint-url"),
            ("s3://bucket", "AWS_PROFILE", "--profile"),
            ("s3://bucket", "AWS_ACCESS_KEY_ID", "--profile"),
            ("gs://bucket", "GOOGLE_APPLICATION_CREDENTIALS", "--gcs-credentials"),
            ("gs://bucket", "STORAGE_EMULATOR_HOST", "--gcs-endpoint"),
            ("az://container", "AZURE_STORAGE_ACCOUNT", "--azure-account"),
            ("az://container", "AZURE_STORAGE_CONNECTION_STRING", "--azure-credentials"),
            ("hdfs://service/data", "HADOOP_CONF_DIR", "--hadoop-conf"),
            ("hdfs://service/data", "HADOOP_USER_NAME", "--hdfs-user"),
            ("hf://org/model", "HF_TOKEN", "--hf-token"),
            ("hf://org/model", "HF_ENDPOINT", "--hf-endpoint")]:
        [warning] = warnings(url, {variable: "private"})
        assert variable in warning and option in warning
        assert warnings(url, {variable: "private"}, option, tmp_path) == []
    assert warnings("s3://bucket", {"AWS_ENDPOINT_URL": ""})
    assert warnings("s3://bucket", {"AWS_CONFIG_FILE": "private"}, "--profile", "lab")
    for harmless in {}, {"AWS_ACCESS_KEY_ID": ""}, {"AWS_ACCESS_KEY_ID": '"daemon"\r'}, {"HF_TOKEN": "private"}:
        assert warnings("s3://bucket", harmless) == []
