# SPDX-License-Identifier: Apache-2.0
"""A job that writes into its data set, as Ultralytics and Hugging Face's libraries do. It stands in for `train.py` in
the guides' overlay recipes, and prints its user and the number of its runs."""

import fcntl
import os
import pathlib
import sys

FILES = {"images/train/0.jpg": b"image" * 1000, "labels/train/0.txt": b"label", "data.yaml": b"names: [cat]\n"}


def main(top):
    assert os.access(top / "labels", os.W_OK)
    for name in "images/train/0.jpg", "labels/train/0.txt":
        assert (top / name).read_bytes() == FILES[name]
    with open(top / "dataset.lock", "w", encoding="ascii") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        cache = top / "labels/train.cache"
        runs = int(cache.read_text()) + 1 if cache.exists() else 1
        cache.with_suffix(".npy").write_text(str(runs))
        cache.with_suffix(".npy").rename(cache)
    os.unlink(top / "dataset.lock")
    (top / "images/.cache/locks").mkdir(parents=True, exist_ok=True)
    with open(top / "data.yaml", "ab") as settings:
        settings.write(b"#")
    assert (top / "data.yaml").read_bytes() == FILES["data.yaml"] + b"#" * runs
    assert sorted(os.listdir(top / "labels")) == ["train", "train.cache"]
    print(f"user {os.getuid()}, run {runs}")


if __name__ == "__main__":
    main(pathlib.Path(sys.argv[1]))
