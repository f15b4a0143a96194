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
# Starts rank 1 and becomes rank 0, which passes SIGTERM on and exits first, as in Lightning.
FORWARDING = """
import os, runpy, signal, subprocess, sys
del sys.argv[0]
other, install = subprocess.Popen([sys.executable, *sys.argv], env={**os.environ, "LOCAL_RANK": "1"}), signal.signal
signal.signal = lambda number, handler: install(
    number, (lambda *arguments: (other.send_signal(number), handler(*arguments))) if callable(handler) else handler)
runpy.run_path(sys.argv[0], run_name="__main__")
"""
LAUNCHERS = {
    "direct": lambda: (1, [sys.executable, TRAINER]),
    "script": lambda: (1, ["sh", "-c", '"$@"; exit', "sh", sys.executable, TRAINER]),
    "python": lambda: (2, [sys.executable, "-c", LAUNCHER, TRAINER]),
    "forwarding": lambda: (2, [sys.executable, "-c", FORWARDING, TRAINER]),
    "shell-forwarding": lambda: (2, ["sh", "-c", 'LOCAL_RANK=1 "$@" & one=$!; "$@" & trap "kill $! $one" TERM; '
                                     "wait $!; wait $!", "sh", sys.executable, TRAINER]),
    "shell-collective": lambda: (2, ["sh", "-c", 'LOCAL_RANK=1 "$@" & exec "$@"', "sh", sys.executable, TRAINER,
                                     "--collective"]),
    "torchrun": lambda: (2, [sys.executable, "-m", "torch.distributed.run", "--nproc-per-node=2",
                             "--master-addr=127.0.0.1", f"--master-port={free_port()}", TRAINER]),
    "lightning": lambda: (2, [sys.executable, TRAINER, "--lightning"]),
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


def end_job(zc, bucket, work, ranks, command, ending, *options):
    """Runs a command with the argument MOUNTPOINT/run, and ends it. Returns the exit status of `zcache run`."""
    point, cache = zc.place()
    options = ["--writable", "--cache-dir", cache, *options, *["--no-forward-signals"] * (ending == "sigterm-to-all")]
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
    assert not mounts_below(point) and os.listdir(point) == []
    return int(status.read_text())


def saves(ranks):
    return {f"run/{rank}.pt": f"rank {rank}".encode() for rank in range(ranks)}


def launchers(*names):
    return [pytest.param(name, marks=[pytest.mark.full] * (name in ("torchrun", "lightning"))) for name in names]


@pytest.mark.parametrize("ending", ["success", "ctrl-c", "hang-up", "sigterm-to-one", "sigterm-to-all"])
@pytest.mark.parametrize("launcher", launchers("direct", "script", "python", "torchrun", "lightning"))
def test_the_store_has_the_last_save_of_every_rank(zc, bucket, work, launcher, ending):
    ranks, command = LAUNCHERS[launcher]()
    status = end_job(zc, bucket, work, ranks, command, ending)
    assert bucket.contents() == saves(ranks)
    if ending == "success" or launcher == "direct":
        assert status == 0


# How a job's script starts its launcher. "exec" is the guide's way.
STARTS = {
    "exec": 'exec "$@"',
    "trap": '"$@" & trap "kill $!" TERM; wait $!; wait $!',
    "trap-without-wait": '"$@" & trap "kill $!; exit 0" TERM; wait',
    "trap-all": """"$@" & trap 'kill $(jobs -p); exit 0' TERM; wait""",
    "killed": '"$@"; exit',
}
BOARD = "--logdir . --host 127.0.0.1 --port 0 --load_fast false 2>board & await grep -qs Press.CTRL board"
# Each runs until it gets a signal, and keeps the script's output open. The script continues once it is running.
HELPERS = {
    "sleep": "sleep 1000 &",
    "detached": "(sleep 1000 &)",
    "pipeline": "sleep 1000 2>&1 | cat &",
    "tensorboard": f"{Path(python_of('writers')).with_name('tensorboard')} {BOARD}",
    "module": f"{python_of('writers')} -m tensorboard.main {BOARD}",
}
SCRIPT = '''
await() {{ until "$@"; do sleep 0.1; done; }}
exec > >({tee} "$(dirname "${{@: -1}}")/log")
{helper}
{start}
'''
GUIDES_TEE = "trap '' INT HUP TERM USR1 USR2; tee"


def terminate_script(zc, bucket, work, launcher, helper, start, tee=GUIDES_TEE):
    """No limit ends the wait for the helper, and a second signal kills a rank. Returns the other stored files."""
    ranks, command = LAUNCHERS[launcher]()
    script = SCRIPT.format(tee=tee, helper=helper, start=STARTS[start])
    command = ["bash", "-c", script, "bash", *command, "--fragile", "--verbose"]
    status = end_job(zc, bucket, work, ranks, command, "sigterm-to-one", "--linger=indefinite")
    stored = dict(bucket.contents())
    assert {name: stored.pop(name, None) for name in saves(ranks)} == saves(ranks)
    assert stored.pop("log").count(b"has saved\n") == ranks
    if launcher == "direct" and start != "killed":
        assert status == 0
    return stored


@pytest.mark.parametrize("start", [name for name in STARTS if name != "trap-all"])
@pytest.mark.parametrize("launcher", launchers("direct", "forwarding", "shell-forwarding", "shell-collective",
                                               "torchrun", "lightning"))
def test_a_helper_ends_with_a_terminated_job_and_no_rank_loses_its_save(zc, bucket, work, launcher, start):
    terminate_script(zc, bucket, work, launcher, HELPERS["sleep"], start)


@pytest.mark.parametrize(("helper", "start"), [*((name, "exec") for name in list(HELPERS)[1:]), ("detached", "killed"),
                                               ("tensorboard", "trap")])
def test_each_kind_of_helper_ends_with_a_terminated_job(zc, bucket, work, helper, start):
    terminate_script(zc, bucket, work, "direct", HELPERS[helper], start)


# Unlike the trainer, it leaves SIGINT ignored. It saves two seconds later, and a second signal would kill it.
ACTOR = """
import signal, sys, time
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
open("up", "w")
signal.sigwait([signal.SIGTERM])
signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGTERM])
time.sleep(3)
open(sys.argv[1], "w").write("done")
"""


def test_a_rank_with_another_program_gets_no_second_signal(zc, bucket, work):
    actor = f"""python3 -Sc '{ACTOR}' "$(dirname "${{@: -1}}")/actor" & await test -e up"""
    assert terminate_script(zc, bucket, work, "direct", actor, "trap-all") == {"actor": b"done"}


def test_a_tee_that_would_die_of_the_signal_does_not_get_it(zc, bucket, work):
    terminate_script(zc, bucket, work, "direct", HELPERS["sleep"], "exec", tee="tee")


def test_the_store_has_the_log_of_a_terminated_helper(zc, bucket, work):
    helper = """usage=$(dirname "${@: -1}")/usage; sh -c 'echo busy; exec sleep 1000' >"$usage" 2>&1 &
                await test -s "$usage\""""
    assert terminate_script(zc, bucket, work, "direct", helper, "exec") == {"usage": b"busy\n"}


# Each is idle, with no file of the mount open, until a second after the helper's end.
LATE_SAVES = {
    "evaluation": """python3 -Sc 'import sys, time; open("gate").read(); time.sleep(1)
open(sys.argv[1], "w").write("done")' "$result\"""",
    "uploader": """(cat gate; sleep 1; printf done >local; cp local "$result")""",
}


@pytest.mark.parametrize("program", LATE_SAVES)
def test_a_background_program_saves_after_a_terminated_job(zc, bucket, work, program):
    helpers = f'result=$(dirname "${{@: -1}}")/result; mkfifo gate; sleep 1000 >gate & {LATE_SAVES[program]} &'
    assert terminate_script(zc, bucket, work, "direct", helpers, "exec") == {"result": b"done"}
