# SPDX-License-Identifier: Apache-2.0
"""The Python programs of the differential test. The argument names the function to run.

Each function imports its own modules, because imports take most of a run's CPU time."""

import os
import sys

N, ENDING = int(os.environ["N"]), os.environ["ENDING"]
SIGNALS = {"SIGKILL": 9, "SIGTERM": 15}
DATA = bytes([N, 0]) * 10_000


def stop():
    if ENDING == "failure":
        raise RuntimeError("the loss is NaN")
    if ENDING in SIGNALS:
        os.kill(0, SIGNALS[ENDING])


def save(path, data=DATA, halfway=lambda: None):
    with open(path, "wb") as file:
        file.write(data[:len(data) // 2])
        file.flush()
        halfway()
        file.write(data[len(data) // 2:])


def save_shards(directory):
    os.mkdir(directory)
    save(f"{directory}/a.bin")
    save(f"{directory}/b.bin", halfway=stop)


def names(prefix):
    return sorted(name for name in os.listdir() if name.startswith(prefix))


def pickle_in_place():
    import pickle
    save("last.pt", pickle.dumps({"step": N, "weights": DATA}), stop)


def replace():
    save("last.pt.tmp", halfway=stop)
    os.replace("last.pt.tmp", "last.pt")


def json_state():
    import json
    save("state.json", json.dumps({"losses": [N] * 50}, indent=1).encode(), stop)


def metrics():
    log = open("metrics.jsonl", "a", buffering=1, encoding="ascii")
    print(f'{{"run": {N}, "step": 1}}', file=log)
    stop()
    print(f'{{"run": {N}, "step": 2}}', file=log)


def save_on_sigterm():
    import signal
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    try:
        stop()
    finally:
        save("last.pt")


def rotate_files():
    save(f"step-{N}.pt", halfway=stop)
    for name in names("step-")[:-1]:
        os.unlink(name)


def rotate_directories():
    """Saves as the Trainer of transformers does."""
    import shutil
    for name in names("tmp-"):
        shutil.rmtree(name)
    save_shards(f"tmp-checkpoint-{N}")
    os.rename(f"tmp-checkpoint-{N}", f"checkpoint-{N}")
    for name in names("checkpoint-")[:-1]:
        shutil.rmtree(name)


def relink_latest():
    save_shards(f"step-{N}")
    if os.path.islink("latest"):
        os.unlink("latest")
    os.symlink(f"step-{N}", "latest")


def latest_file():
    """Saves as DeepSpeed does."""
    save_shards(f"step-{N}")
    save("latest", f"step-{N}".encode())


def metadata_marker():
    """Saves as torch.distributed.checkpoint does."""
    save_shards(f"step-{N}")
    save(f"step-{N}/.metadata.tmp")
    os.rename(f"step-{N}/.metadata.tmp", f"step-{N}/.metadata")


def output_committer():
    """Makes the calls of Hadoop's FileOutputCommitter, version 2."""
    os.makedirs(f"out-{N}/_temporary")
    os.chdir(f"out-{N}")
    for part in "part-0", "part-1":
        save(f"_temporary/{part}")
        os.rename(f"_temporary/{part}", part)
    stop()
    os.rmdir("_temporary")
    save("_SUCCESS", b"")


def link_commit():
    """Commits as Delta Lake does."""
    save(f"part-{N}")
    save(f"{N}.json.tmp", f'{{"add": "part-{N}"}}'.encode(), stop)
    os.link(f"{N}.json.tmp", f"{N}.json")
    os.unlink(f"{N}.json.tmp")


def clean_after_save():
    """Deletes a flag that is unrelated to the checkpoint."""
    for directory in "run", "flags":
        os.makedirs(directory, exist_ok=True)
    flags = sorted(os.listdir("flags"))
    save(f"flags/{N}", b"ready\n")
    save(f"run/{N}.pt")
    for name in flags:
        os.unlink(f"flags/{name}")
    stop()


if __name__ == "__main__":
    globals()[sys.argv[1]]()
