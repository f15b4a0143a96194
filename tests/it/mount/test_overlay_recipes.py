# SPDX-License-Identifier: Apache-2.0
"""Runs the recipes of docs/guide/applications.md for applications that write beside read-only data."""

import pathlib
import re
import shlex
import subprocess

import pytest
from support.paths import python_of
from support.recipes import data_set, examples, objects, run_in_sandbox
from support.users import AS_USER, USER, open_place  # noqa: F401

AS_JOB = "setpriv --reuid 1000 --regid 1000 --clear-groups"
CLEAN_UP = "trap 'umount -q /mnt/data || true; zcache umount --all' EXIT\n"


@pytest.fixture
def guide(open_place, stores, new_bucket):  # noqa: F811
    """Provides a function that runs a script, in which {mount}, {umount} and {rootless} are the guide's examples.
    `changes` replaces words of {mount}. The function returns the lines of the job, and checks that the store is
    unchanged."""
    server = stores.get("versitygw")

    def run(script, files, changes=None):
        bucket = new_bucket(server, files)
        mount, umount, rootless = examples("applications", "Writing beside read-only data", bucket)
        for old, new in (changes or {}).items():
            mount = mount.replace(old, new)
        script = script.format(mount=mount, umount=umount, rootless=shlex.quote(rootless))
        output = run_in_sandbox(open_place, CLEAN_UP + script, server.env())
        assert objects(server, bucket) == files
        return re.findall(r"^user .*", output, re.M)

    return run


def test_a_user_writes_beside_the_data_and_keeps_its_cache_across_mounts(guide):
    job = f"""{{mount}}
        if {AS_JOB} python train.py /mnt/lower; then exit 1; fi
        if {" ".join(AS_USER)} touch /mnt/data/labels/foreign; then exit 1; fi
        {AS_JOB} python train.py /mnt/data
        {{umount}}"""
    assert guide(job * 2, data_set()) == ["user 1000, run 1", "user 1000, run 2"]


def test_the_lower_directory_can_be_one_of_several_sources(guide):
    changes = {"--frozen": "--frozen=/data --writable=/out /out=file:///mnt/scratch/out", "s3://": "/data=s3://",
               "lowerdir=/mnt/lower": "lowerdir=/mnt/lower/data"}
    script = f"mkdir -p /mnt/scratch/out\n{{mount}}{AS_JOB} python train.py /mnt/data\n{{umount}}"
    assert guide(script, data_set(), changes) == ["user 1000, run 1"]


def test_a_user_mounts_the_overlay_without_root(guide):
    script = f"""chmod 666 /dev/fuse  # the worker's own copy of the device
        mkdir home; cp train.py home; chown {USER} home; cd home
        HOME=$PWD {" ".join(AS_USER)} bash -ec 'trap "zcache umount --all" EXIT; eval "$0"' {{rootless}}"""
    assert guide(script, data_set()) == ["user 0, run 1"]


@pytest.mark.full
def test_hugging_face_datasets_caches_its_results_in_the_overlay(guide, work):
    python = python_of("datasets")
    save = "import sys, datasets; datasets.Dataset.from_dict(dict(x=range(3000))).save_to_disk(sys.argv[1])"
    subprocess.run([python, "-c", save, work + "/set"], check=True)
    files = {f"imagenet/set/{path.name}": path.read_bytes() for path in pathlib.Path(work, "set").iterdir()}
    use = ("import datasets; rows = datasets.load_from_disk('/mnt/data/set').shuffle().filter(lambda r: r['x'] % 2); "
           "print('user rows', len(rows))")
    script = f'{{mount}}{python} -c "{use}"; ls /mnt/scratch/upper/set/cache-*.arrow\n{{umount}}'
    assert guide(script, files) == ["user rows 1500"]
