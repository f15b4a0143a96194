# SPDX-License-Identifier: Apache-2.0
"""The commands and request counts of docs/guide/preparing-data.md, and what `zcache status` says during such work."""

import json
import os
import re
import subprocess
import time
from pathlib import Path

import pytest
from servers.s3 import rclone_remote
from servers.writestore import WriteStore
from support.guides import Guide
from support.recorded_bucket import recorded_bucket  # noqa: F401
from support.zcache import wait_for

FILES = {f"class{number % 3}/{number}.jpg": b"%d" % number for number in range(24)}


def below(top):
    return {f"{top}/{name}": data for name, data in FILES.items()}


def make_tree(work, top):
    """Creates a directory with FILES, and beside it a tar archive of each subdirectory."""
    for name, data in below(top).items():
        Path(work, name).parent.mkdir(parents=True, exist_ok=True)
        Path(work, name).write_bytes(data)
    for name in os.listdir(Path(work, top)):
        subprocess.run(["tar", "cf", f"{top}-{name}.tar", f"{top}/{name}"], cwd=work, check=True)


def test_the_commands_of_the_guide_work_at_their_stated_cost(zc, bucket):
    def run(block, expected):
        """Returns the number of requests per file."""
        bucket.requests.clear()
        subprocess.run(["bash", "-ec", block], cwd=zc.work, check=True,
                       env={**zc.env, **rclone_remote("store", bucket.proxy.env())})
        wait_for(lambda: not m.status()["stage"]["unsent"])
        assert bucket.contents() == {f"imagenet/{name}": data for name, data in expected.items()}
        assert {str(p.relative_to(m)) for p in Path(m).rglob("*.jpg")} == set(expected)
        return sum(key.endswith(".jpg") and kind != "dry run" for kind, key in bucket.requests) // len(FILES)

    point, cache = zc.place()
    guide = Guide("preparing-data", {"/mnt/data": point, "my-bucket": bucket.name, "\nzcache": f"\n{zc.binary}"})
    mount, upload, unpack, move, remove, delete = guide.blocks("commands")
    *options, source, _ = mount.partition(" mount ")[2].split()
    m = zc.mount(source, *options, server=bucket.proxy, point=point, cache=cache)
    # A mount's first uploads take a HEAD each, until one of them has tested the store's conditions.
    for number in range(20):
        Path(m, str(number)).write_bytes(b"first")
    wait_for(lambda: not m.status()["stage"]["unsent"])
    for name in os.listdir(m):
        os.unlink(m.join(name))
    assert os.listdir(m) == []
    make_tree(zc.work, "val")
    make_tree(zc.work, "train")
    costs = [run(upload, below("val")), run(unpack, below("val") | below("train")),
             run(move, below("val") | below("train-v1")), run(remove, below("val"))]
    assert costs == [int(cost) for cost in re.findall(r"\| (\d) \|$", guide.text, re.M)]
    assert run(delete, {}) == costs[-1] and os.listdir(m) == []


JOBS = {  # the command, mount options, and the option and words of the advice
    "tar": ("cat ../train-*.tar | tar xi", [], "write-back", "each small file waits"),
    "cp": ("cp -r ../train .", [], "write-back", "each small file waits"),
    "rsync": ("rsync -a ../train .", ["--write-back"], "", "--defer-renames"),
    "rm": ("rm -r old", [], "", "each deletion waits"),
    "rm-write-back": ("rm -r old", ["--write-back"], "", "each deletion waits"),
}


@pytest.mark.parametrize("job", JOBS)
@pytest.mark.usefixtures("idle_clock")
def test_status_names_the_remedy_for_small_files(zc, job):
    command, options, option, words = JOBS[job]
    make_tree(zc.work, "train")
    with WriteStore(below("old")) as store:
        m = zc.mount("s3://bucket", "--writable", *options, server=store)
        list(os.walk(m))
        store.before = lambda kind, _: time.sleep(0.05 * (kind != "read"))
        before = Path(zc.work, "before.json")
        before.write_text(json.dumps(m.status()), encoding="utf-8")
        subprocess.run(command, shell=True, cwd=m, check=True)
        found = json.loads(zc.ok("status", "--json", "--since", before, m).stdout)["bottleneck"]
        assert (found["cause"], found["option"]) == ("uploads", option) and words in found["advice"]
        m.umount().check_returncode()
