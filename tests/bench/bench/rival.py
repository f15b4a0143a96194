# SPDX-License-Identifier: Apache-2.0
"""Other file systems as baselines: mountpoint-s3, rclone, s3fs and a minimal FUSE server.

cargo builds tests/bench/mountpoint on first use, which takes about a quarter of an hour of CPU time."""

import contextlib
import hashlib
import os
import pathlib
import shutil
import subprocess
import tempfile
import time
from collections.abc import Iterator

from . import packages
from .machine import HERE, BenchError, run, s3

FOLDER = os.path.join(s3.CACHE, "bench", "mountpoint")


def build_mountpoint() -> str:
    """Build the program if necessary and return its path. It links to a library whose development package need not
    be installed."""
    # cargo would also rebuild after a change of the environment, in the middle of a benchmark run.
    sources = b"".join(pathlib.Path(HERE, "mountpoint", name).read_bytes()
                       for name in ("Cargo.toml", "Cargo.lock", "src/main.rs"))
    program, stamp = os.path.join(FOLDER, "release", "mountpoint"), pathlib.Path(FOLDER, "built")
    if stamp.exists() and stamp.read_bytes() == hashlib.sha256(sources).digest():
        return program
    pc = os.path.join(FOLDER, "lib")
    os.makedirs(pc, exist_ok=True)
    library = run(["sh", "-c", "ldconfig -p | sed -n 's/.*libfuse3.so.[0-9]* .*=> //p' | head -n 1"]).strip()
    link = os.path.join(pc, "libfuse3.so")
    if not os.path.islink(link):
        os.symlink(library, link)
    with open(os.path.join(pc, "fuse3.pc"), "w", encoding="ascii") as f:
        f.write(f"Name: fuse3\nDescription: FUSE\nVersion: 3.14.0\nLibs: -L{pc} -lfuse3\n")
    run(["cargo", "build", "--quiet", "--release", "--manifest-path", os.path.join(HERE, "mountpoint", "Cargo.toml")],
        env={**os.environ, "PKG_CONFIG_PATH": pc, "CARGO_TARGET_DIR": FOLDER})
    stamp.write_bytes(hashlib.sha256(sources).digest())
    return program


@contextlib.contextmanager
def daemon(command: list[str], parent: str, **variables: str) -> Iterator[tuple[str, int]]:
    """Runs a daemon in the foreground, with a new mount point below `parent` as its last argument, and yields the
    mount point and the process ID."""
    if not shutil.which(command[0]):
        raise BenchError(f"{command[0]} is missing: build it first")
    env = {name: value for name, value in os.environ.items() if not name.startswith("AWS_")}
    env.update(AWS_ACCESS_KEY_ID=s3.ACCESS_KEY, AWS_SECRET_ACCESS_KEY=s3.SECRET_KEY, AWS_EC2_METADATA_DISABLED="true")
    path = tempfile.mkdtemp(prefix="rival-", dir=parent)
    process = subprocess.Popen([*command, path], env=env | variables, stdout=subprocess.DEVNULL)
    try:
        deadline = time.monotonic() + 30
        while not os.path.ismount(path):
            if process.poll() is not None or time.monotonic() > deadline:
                raise BenchError(f"{command[0]} did not mount {path}")
            time.sleep(0.05)
        yield path, process.pid
    finally:
        subprocess.run(["umount", "--lazy", path], check=False, stderr=subprocess.DEVNULL)
        process.kill()
        process.wait()


@contextlib.contextmanager
def mounted(command: list[str], parent: str, **variables: str) -> Iterator[str]:
    with daemon(command, parent, **variables) as (path, _):
        yield path


def mountpoint(url: str, bucket: str, parent: str, gbps: int = 10,
               memory_mib: int = 2048) -> contextlib.AbstractContextManager[str]:
    """mountpoint-s3 without a cache, which is its default. On EC2 it detects `gbps`, the speed of the node's link."""
    return mounted([build_mountpoint(), url, str(gbps), str(memory_mib), f"s3://{bucket}"], parent)


@contextlib.contextmanager
def rclone(url: str, bucket: str, parent: str, cache_mib: int = 0, ca: str = "") -> Iterator[str]:
    """rclone with an empty disk cache, and the tuning that `rclone mount --help` gives for S3 in its sections on
    attribute caching, the cache mode "full", fingerprinting, chunked reading and VFS performance."""
    tuning = ["--vfs-cache-mode", "full", "--attr-timeout", "1m", "--vfs-read-ahead", "128M", "--vfs-fast-fingerprint",
              "--vfs-read-chunk-streams", "16", "--vfs-read-chunk-size", "4M", "--use-server-modtime"]
    # By default, rclone enforces the size only once a minute, which is longer than an epoch.
    limit = ["--vfs-cache-max-size", f"{cache_mib}M", "--vfs-cache-poll-interval", "1s"] if cache_mib else []
    with tempfile.TemporaryDirectory(dir=parent) as cache, mounted(
            [packages.rival("rclone"), "mount", "--config", os.devnull, "--log-level", "ERROR", *tuning, *limit,
             *["--ca-cert", ca] * bool(ca), "--cache-dir", cache, "--s3-provider", "Other", "--s3-endpoint", url,
             "--s3-list-version", "2", "--s3-access-key-id", s3.ACCESS_KEY, "--s3-secret-access-key", s3.SECRET_KEY,
             f":s3:{bucket}"], parent) as path:
        yield path


@contextlib.contextmanager
def s3fs(url: str, bucket: str, parent: str, cache_mib: int = 0, ca: str = "") -> Iterator[str]:
    """s3fs with an empty disk cache. Under "Performance considerations", s3fs(1) recommends the defaults."""
    program, options = packages.rival("s3fs"), f"url={url},use_path_request_style,listobjectsv2,umask=022"
    if cache_mib:  # s3fs can limit only the space that stays free
        os.sync()
        options += f",ensure_diskfree={(shutil.disk_usage(parent).free >> 20) - cache_mib}"
    with tempfile.TemporaryDirectory(dir=parent) as cache, mounted(
            [program, "-f", "-o", f"{options},use_cache={cache}", bucket], parent,
            **({"CURL_CA_BUNDLE": ca} if ca else {})) as path:
        yield path


@contextlib.contextmanager
def minimal_fuse(file: str, parent: str) -> Iterator[str]:
    """Serves a local file through FUSE and the page cache, and yields its path in the mount."""
    program = os.path.join(parent, "minimal_fuse")
    run([os.environ.get("CC") or "cc", "-D_GNU_SOURCE", "-O2", "-pthread", "-o", program,
         os.path.join(HERE, "minimal_fuse.c")])
    with mounted([program, file], parent) as path:
        yield os.path.join(path, "file")
