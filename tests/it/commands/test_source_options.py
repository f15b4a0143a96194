# SPDX-License-Identifier: Apache-2.0
"""Which options and variables reach which source, and what the commands say if that may surprise."""

import os
from pathlib import Path

import pytest
from support.upgrade import upgrade
from support.zcache import Mount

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


@pytest.mark.parametrize(("daemon", "caller", "named"), [
    ({"ZCACHE_ENDPOINT_URL": "http://127.0.0.1:2", "AWS_ENDPOINT_URL": "http://127.0.0.1:1"},
     {"AWS_ENDPOINT_URL": "http://127.0.0.1:1"}, "AWS_ENDPOINT_URL"),
    ({"ZCACHE_ENDPOINT_URL": "http://127.0.0.1:2"}, {"AWS_ENDPOINT_URL": "http://127.0.0.1:2"}, None),
    ({"AWS_PROFILE": "lab"}, {}, "AWS_PROFILE"),
    ({"HOME": "/"}, {}, "HOME")])
def test_source_add_compares_with_the_settings_that_are_in_effect(zc, tmp_path, daemon, caller, named):
    Path(zc.env["HOME"], ".aws").mkdir()
    m = zc.mount([], "--config", os.devnull, env=daemon)
    zc.ok("source", "add", m, f"/taken=file://{tmp_path}")
    said = zc.fails("source", "add", m, "/taken=s3://bucket", env=caller).stderr
    assert named in said if named else "warning" not in said


@pytest.fixture(name="sources")
def _sources(tmp_path):
    for name in "data", "out":
        (tmp_path / name).mkdir()
    return [f"/{name}=file://{tmp_path}/{name}" for name in ("data", "out")]


def sources_with(m, option):
    return [source["path"] for source in m.status()["sources"] if source["options"][option]]


@pytest.mark.parametrize("options", ["--frozen=/data --writable=/out", "--frozen --writable=/out/",
                                     "--writable --write-back --frozen=/data", "-o frozen=/data,writable=/out"])
def test_one_command_mounts_frozen_data_and_a_writable_output(zc, tmp_path, sources, options):
    m = zc.mount(sources, *options.split())
    for daemon in "first", "upgraded":
        assert (sources_with(m, "frozen"), sources_with(m, "writable")) == (["/data"], ["/out"])
        Path(m.join("out", daemon)).write_bytes(b"saved")
        with pytest.raises(OSError, match="Read-only|Permission denied"):
            Path(m.join("data/file")).touch()
        upgrade(m)
    assert m.umount().returncode == 0 and sorted(os.listdir(tmp_path / "out")) == ["first", "upgraded"]


def test_a_snapshot_skips_the_writable_source_whose_empty_prefix_gets_no_warning(zc, server, new_bucket, tmp_path):
    url = "s3://" + new_bucket(server, {"set/sample": b"data"})
    zc.ok("snapshot", "save", tmp_path / "names", zc.mount(url + "/set", server=server))
    sources = [f"/data={url}/set", f"/out={url}/runs", f"/typo={url}/sett"]
    for options, count in (["--snapshot", tmp_path / "names"], 2), (["--frozen"], 3):
        point, cache = zc.place()
        said = zc.ok("mount", "--cache-dir", cache, *options, "--writable=/out", *sources[:count], point,
                     env=server.env()).stderr
        zc.mounts.append(m := Mount(zc, sources, point, cache, keep=False))
        assert "runs' is empty" not in said and ("sett' is empty" in said) == (count == 3)
        Path(m, "out/last.pt").write_bytes(m.read("data/sample"))
        assert sources_with(m, "writable") == ["/out"] and m.read("out/last.pt") == b"data"
        Path(m, "out/last.pt").unlink()


def test_ro_overrides_a_source_that_is_named_as_writable(zc, sources):
    assert sources_with(zc.mount(sources, "-o", "ro,writable=/out"), "writable") == []


@pytest.mark.parametrize("position", [0, 1, 2])
def test_writable_applies_to_all_sources_with_a_note_if_it_stands_between_them(zc, sources, position):
    point, cache = zc.place()
    said = zc.ok("mount", "--cache-dir", cache, *sources[:position], "--writable", *sources[position:], point).stderr
    zc.mounts.append(m := Mount(zc, sources, point, cache, keep=False))
    assert sources_with(m, "writable") == ["/data", "/out"]
    assert ("--writable=/PATH" in said) == (position == 1)


@pytest.mark.parametrize(("options", "message"), [
    ("--writable=/ou", "names no source"), ("--writable=/out/below", "names no source"),
    ("--writable=/", "names no source"), ("--frozen --writable", "--frozen=/data --writable=/out"),
    ("--frozen=/out --writable=/out", "exclude each other"), ("--read-only --writable=/out", "read-only"),
    ("--frozen /data", "write --frozen=/data"), ("--frozen data/", "write --frozen=/data"),
    ("--frozen=data", "write --frozen=/data"), ("--frozen=/data --writable /out", "write --writable=/out"),
    ("--snapshot /dev/null --writable=/data --writable=/out", "exclude each other"),
    ("--keep-cache=/out", "keep-cache")])
def test_a_flag_that_fits_no_source_is_refused(zc, sources, options, message):
    for command in "mount", "doctor":
        zc.fails(command, *options.split(), *sources, zc.place()[0], words=message, status=2)
