# SPDX-License-Identifier: Apache-2.0
"""Ranks on several mounts that load one data set with Hugging Face's datasets library."""

import json
import os
import subprocess
from pathlib import Path

from support.paths import python_of

ROWS = 2000
SAMPLES = "".join(json.dumps({"number": n, "text": "a sample"}) + "\n" for n in range(ROWS)).encode()
# The import takes longer than the load, so the ranks start together after it.
RANK = """
import json, sys, time
import datasets
from datasets.packaged_modules.json.json import Json
datasets.disable_progress_bars()
builds, prepare = [], Json._download_and_prepare
Json._download_and_prepare = lambda *args, **kwargs: (builds.append(1), prepare(*args, **kwargs))[1]
print(flush=True)
for _ in sys.stdin:
    builds.clear()
    began = time.monotonic()
    data = datasets.load_dataset("json", data_files=sys.argv[1] + "/train.jsonl", split="train")
    print(json.dumps({"sum": sum(data["number"]), "builds": len(builds), "s": time.monotonic() - began}), flush=True)
"""


class Ranks:
    """One process for each of the directories. All see theirs at the same path, which is part of the name of the
    prepared data."""

    def __init__(self, work, directories):
        point = Path(work, "point")
        point.mkdir(exist_ok=True)
        env = {**os.environ, "HF_HOME": f"{work}/home", "HF_DATASETS_CACHE": f"{point}/datasets", "HF_HUB_OFFLINE": "1"}
        self.processes = [
            subprocess.Popen(["unshare", "--mount", "sh", "-ec", 'mount --bind "$0" "$1"; exec "$2" -c "$3" "$1"',
                              directory, point, python_of("datasets"), RANK],
                             stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1, env=env)
            for directory in directories]
        for process in self.processes:
            process.stdout.readline()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for process in self.processes:
            process.kill()
            process.communicate()

    def load(self, count=None):
        """Lets the first `count` ranks load the data set at once. Returns their reports; None for one that failed."""
        for process in self.processes[:count]:
            process.stdin.write("\n")
        return [json.loads(process.stdout.readline() or "null") for process in self.processes[:count]]
