# SPDX-License-Identifier: Apache-2.0
"""Tests of setting `zcache mount` options through environment variables, as containers and services do."""

import os

import pytest
from support.zcache import Mount

pytestmark = pytest.mark.in_default


@pytest.fixture
def source(work):
    path = os.path.join(work, "source")
    os.makedirs(path)
    return "file://" + path


def some(mount, *names):
    options = mount.status()["options"]
    return tuple(options[name] for name in names)


def test_who_has_the_last_word(zc, source, work):
    """The command line overrides the environment, which overrides the configuration file."""
    config = os.path.join(work, "mount.conf")
    with open(config, "w", encoding="ascii") as f:
        f.write(f"[mount]\nmax-threads = 3\nmetadata-ttl = 30\nread-timeout = 40s\n[/]\nsource = {source}\n")
    m = zc.mount([], "--max-threads", "5",
                 env={"ZCACHE_CONFIG": config, "ZCACHE_MAX_THREADS": "4", "ZCACHE_METADATA_TTL": "31"})
    assert some(m, "max-threads", "metadata-ttl", "read-timeout") == (5, 31.0, 40.0)


@pytest.mark.needs("fuse")
def test_what_is_wrong_has_the_variables_name(zc, source):
    point, cache = zc.place()
    for command in "mount", "doctor":
        call = [command, "--cache-dir", cache, source, point]
        zc.fails(*call, env={"ZCACHE_CACHE_SIZE": "much"}, words="ZCACHE_CACHE_SIZE: .*'much' is not a size", status=2)
        zc.fails(*call, env={"ZCACHE_CACHE_SIZE": "1MiB"}, words="ZCACHE_CACHE_SIZE is smaller than one", status=2)
    r = zc.ok("mount", "--cache-dir", cache, "--cache-size", "64M", "--log-directory", zc.logs, source, point,
              env={"ZCACHE_CACHE_SZIE": "1G", "ZCACHE_SERVICE_HOST": "10.0.0.1", "ZCACHE_REGION": "for-s3"})
    zc.ok("umount", point)
    assert r.stderr == ("zcache: warning: ZCACHE_CACHE_SZIE: unknown option 'cache-szie'; did you mean "
                        "'cache-size'?\n")


def test_a_file_of_sources_is_for_calls_without_one(zc, source, work):
    """The sources in $ZCACHE_CONFIG apply only if the command names no source. Otherwise the variable would prevent
    mounting any other source, including those in fstab."""
    config = os.path.join(work, "mount.conf")
    with open(config, "w", encoding="ascii") as f:
        f.write(f"[/]\nsource = {source}/a\n")
    for name in "a", "b":
        os.makedirs(os.path.join(source.removeprefix("file://"), name))
    env = {"ZCACHE_CONFIG": config}
    assert zc.mount([], env=env).status()["source"] == source + "/a"
    assert zc.mount(source + "/b", env=env).status()["source"] == source + "/b"
    assert source + "/b" in zc.ok("doctor", source + "/b", env=env).stdout


def test_an_upgrade_reads_none(zc, source):
    """A new daemon gets all options from the previous one and ignores the environment, so a variable that the command
    line overrode stays overridden."""
    m = zc.mount(source, "--no-foreground", env={"ZCACHE_FOREGROUND": "1", "ZCACHE_MAX_THREADS": "4"})
    assert "took over" in zc.ok("upgrade", "--program", zc.binary, m).stdout
    m.pid = m.status()["pid"]
    assert some(m, "max-threads") == (4,)


@pytest.mark.needs("fuse")
def test_mounts_of_fstab(zc, source, work):
    """The mount(8) helper reads the variables but ignores ZCACHE_FOREGROUND, which would block the boot."""
    helper = os.path.join(work, "mount.zcache")
    os.symlink(os.path.abspath(zc.binary), helper)
    point, cache = zc.place()
    zc.binary, binary = helper, zc.binary
    zc.ok(source, point, "-o", f"ro,cache_dir={cache},cache_size=64M,max_threads=5", timeout=60,
          env={"ZCACHE_FOREGROUND": "1", "ZCACHE_MAX_THREADS": "4", "ZCACHE_METADATA_TTL": "31"})
    zc.binary = binary
    m = Mount(zc, source, point, cache, False)
    assert some(m, "max-threads", "metadata-ttl") == (5, 31.0)
    assert m.umount().returncode == 0
