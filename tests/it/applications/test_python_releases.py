# SPDX-License-Identifier: Apache-2.0
"""The Python package on the oldest Python that it supports and on the latest, where every warning is an error."""

import subprocess
import tomllib
from pathlib import Path

import pytest
from support.paths import ROOT, python_of
from support.ranks import environment

pytestmark = pytest.mark.in_gate

# The workers of a process pool are not forked from the job, as from Python 3.14 on those of a DataLoader.
JOB = """
import concurrent.futures, json, pathlib, subprocess, sys, time
import zcache

def cached_files(mount):
    return json.loads(subprocess.check_output(["zcache", "status", "--json", mount]))["cache"]["complete"]

if __name__ == "__main__":
    mount = pathlib.Path(sys.argv[1])
    paths = [mount / f"data/{number}" for number in range(3)]
    sampler = zcache.follow([2, 0, 1], paths)
    order = list(sampler)
    while cached_files(mount) < len(paths):
        time.sleep(0.1)
    with concurrent.futures.ProcessPoolExecutor(2) as workers:
        samples = b"".join(workers.map(pathlib.Path.read_bytes, [paths[index] for index in order]))
    with zcache.background_saver(mount / "run", lambda state, file: file.write(state)) as save:
        for number in 1, 2, 3:
            save(samples * number, number)
    print(zcache.newest_checkpoint(mount / "run").name)
"""


def oldest_release():
    [required] = {tomllib.loads(Path(ROOT, top, "pyproject.toml").read_text("utf-8"))["project"]["requires-python"]
                  for top in (".", "python")}
    return required.removeprefix(">=")


@pytest.fixture(params=[("oldest", oldest_release()), ("writers", "3.15")], ids=["oldest", "latest"])
def python(request):
    environment_name, release = request.param
    path = python_of(environment_name)
    assert subprocess.check_output([path, "--version"], text=True).startswith(f"Python {release}.")
    return path


def test_a_job_prefetches_its_samples_and_saves_checkpoints(zc, stores, new_bucket, python):
    store = stores.get("versitygw")
    bucket = new_bucket(store, {f"data/{number}": b"%d" % number for number in range(3)})
    store.client().put_object(Bucket=bucket, Key="run/checkpoint-000000009.pt.tmp.1", Body=b"interrupted")
    mount = zc.mount(f"s3://{bucket}", "--writable", "--prefetch", "off", server=store)
    job = Path(zc.work, "job.py")
    job.write_text(JOB)
    output = subprocess.check_output([python, "-W", "error", job, mount.path], text=True,
                                     env={**environment(zc), "TMPDIR": "/var/tmp"})  # short enough for a socket
    assert output == "checkpoint-000000003.pt\n"
    assert store.client().get_object(Bucket=bucket, Key="run/checkpoint-000000003.pt")["Body"].read() == b"201" * 3
    assert not list(Path(mount.path, "run").glob("*.tmp.*"))


def test_the_package_and_the_examples_compile(python):
    files = [*Path(ROOT, "python/src").rglob("*.py"), *Path(ROOT, "examples").glob("*.py"), Path(ROOT, "examples/demo")]
    program = "import pathlib, sys\nfor path in sys.argv[1:]: compile(pathlib.Path(path).read_bytes(), path, 'exec')"
    subprocess.run([python, "-W", "error", "-c", program, *files], check=True)
