# SPDX-License-Identifier: Apache-2.0
# ruff: noqa: F811 (parameters name imported fixtures)
"""Each launcher of a job under `zcache run`, with each way in which a job ends."""

import contextlib
import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from servers.s3 import free_port
from support.paths import ROOT, python_of
from support.recorded_bucket import recorded_bucket  # noqa: F401
from support.zcache import alive, mounts_below, wait_for

pytestmark = pytest.mark.needs("fuse")

TRAINER = f"{ROOT}/tests/readers/last_saves.py"
# Starts two ranks as `deepspeed` and sweep scripts do. It dies of each signal, and waits only for rank 0.
LAUNCHER = """
import os, subprocess, sys
ranks = [subprocess.Popen([sys.executable, *sys.argv[1:]], env={**os.environ, "LOCAL_RANK": rank}) for rank in "01"]
ranks[0].wait()
"""
LAUNCHERS = {
    "direct": lambda: (1, [sys.executable, TRAINER]),
    "script": lambda: (1, ["sh", "-c", '"$@"; exit', "sh", sys.executable, TRAINER]),
    "python": lambda: (2, [sys.executable, "-c", LAUNCHER, TRAINER]),
    "torchrun": lambda: (2, [python_of("writers-full"), "-m", "torch.distributed.run", "--nproc-per-node=2",
                             "--master-addr=127.0.0.1", f"--master-port={free_port()}", TRAINER]),
    "lightning": lambda: (2, [python_of("writers-full"), TRAINER, "--lightning"]),
}
# The session's leader dies of a hang-up, like a login shell. The second shell records the status of `zcache run`.
SESSION = ["setsid", "--ctty", "env", "--default-signal", "sh", "-c", 'trap : INT; "$@"; exit', "sh",
           "sh", "-c", 'trap : HUP INT; "$@"; echo $? >status.tmp; mv status.tmp status', "sh"]


@pytest.fixture
def server(stores):
    return stores.get("versitygw")


def descendants(pid):
    """Returns parents before their children."""
    found = []
    for path in Path(f"/proc/{pid}/task").glob("*/children"):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            for child in map(int, path.read_text().split()):
                found += [child, *descendants(child)]
    return found


def send(number, pids):
    for pid in filter(alive, pids):
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)


@pytest.mark.parametrize("ending", ["success", "ctrl-c", "hang-up", "sigterm-to-one", "sigterm-to-all"])
@pytest.mark.parametrize("launcher", ["direct", "script", "python", pytest.param("torchrun", marks=pytest.mark.full),
                                      pytest.param("lightning", marks=pytest.mark.full)])
def test_the_store_has_the_last_save_of_every_rank(zc, bucket, work, launcher, ending):
    ranks, command = LAUNCHERS[launcher]()
    point, cache = zc.place()
    options = ["--writable", "--cache-dir", cache, *["--no-forward-signals"] * (ending == "sigterm-to-all")]
    env = {**zc.env, **bucket.proxy.env(), "GLOO_SOCKET_IFNAME": "lo", "OMP_NUM_THREADS": "1"}
    log, status = Path(work, "log"), Path(work, "status")
    master, slave = os.openpty()
    with open(master, "wb", buffering=0) as keyboard, open(slave, "rb") as terminal, log.open("w") as output:
        session = subprocess.Popen([*SESSION, zc.binary, "run", *options, f"s3://{bucket.name}", point, "--", *command,
                                    f"{point}/run"], stdin=terminal, stdout=output, stderr=output, env=env, cwd=work)
        job = []
        try:
            wait_for(lambda: status.exists() or len(list(Path(work).glob("ready-*"))) == ranks, 600)
            job = descendants(session.pid)[1:]
            {"success": Path(work, "finish").touch,
             "ctrl-c": lambda: keyboard.write(b"\x03"),
             "hang-up": keyboard.close,
             "sigterm-to-one": lambda: send(signal.SIGTERM, job[:1]),
             "sigterm-to-all": lambda: send(signal.SIGTERM, job)}[ending]()
            wait_for(lambda: status.exists() and not any(map(alive, job)), 300)
        finally:
            send(signal.SIGKILL, job or descendants(session.pid))
            session.wait()
            print(log.read_text())
    assert bucket.contents() == {f"run/{rank}.pt": f"rank {rank}".encode() for rank in range(ranks)}
    assert not mounts_below(point) and os.listdir(point) == []
    if ending == "success" or launcher == "direct":
        assert status.read_text() == "0\n"
