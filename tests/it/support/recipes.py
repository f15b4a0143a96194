# SPDX-License-Identifier: Apache-2.0
"""The examples of a guide's section, and an environment in which any user can run them."""

import os
import pathlib
import re
import shutil
import subprocess

from support import dataset_job
from support.guides import Guide, code_blocks


def examples(page, heading, bucket):
    section = re.search(rf"^#+ {heading}\n(.*?)(?=^#|\Z)", Guide(page, {"my-bucket": bucket}).text, re.M | re.S)[1]
    return code_blocks(section, "sh", "yaml")


def data_set(prefix="imagenet"):
    return {f"{prefix}/{name}": data for name, data in dataset_job.FILES.items()}


def objects(server, bucket):
    client = server.client()
    return {entry["Key"]: client.get_object(Bucket=bucket, Key=entry["Key"])["Body"].read()
            for entry in client.list_objects_v2(Bucket=bucket)["Contents"] if not entry["Key"].endswith("/")}


def run_in_sandbox(zc, script, env=None):
    """Runs a script as root in its own mount namespace, and returns its output. `zc` must be an open_place.

    /mnt and /var/cache are directories of the test, and the working directory has `train.py`."""
    work = pathlib.Path(zc.work)
    for name in "mnt", "var-cache", "bin":
        (work / name).mkdir(exist_ok=True)
    shutil.copy(dataset_job.__file__, work / "train.py")
    if not (work / "bin/python").exists():
        (work / "bin/python").symlink_to("/usr/bin/python3")
    env = {**zc.env, **(env or {}), "PATH": f"{work}:{work}/bin:{os.environ['PATH']}"}
    script = "mount --bind mnt /mnt; mount --bind var-cache /var/cache\n" + script
    done = subprocess.run(["unshare", "--mount", "bash", "-ec", script], cwd=work, env=env, capture_output=True,
                          text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout
