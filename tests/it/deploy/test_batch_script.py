# SPDX-License-Identifier: Apache-2.0
"""deploy/slurm/zcache.sbatch on one node, with stand-ins for Slurm's commands. test_slurm.py has a real Slurm."""

import os
import re
import shlex
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from support.filtered_bucket import DENIED
from support.paths import ROOT
from support.watched_bucket import watched_bucket  # noqa: F401

pytestmark = pytest.mark.needs("fuse")

JOB_ID = os.getpid()
STAND_INS = {
    "srun": 'echo "$SLURM_TRES_BIND$SLURM_TRES_PER_TASK" "$@" >"$LOCAL_DISK/srun"\n'
            'while [ "${1#--}" != "$1" ]; do shift; done\n'
            'export TASK=$$; echo $$ >"$LOCAL_DISK/task"; exec setsid "$@"',
    "scancel": 'echo "$*" >>"$LOCAL_DISK/scancel"; kill -"${1#--signal=}" "$(cat "$LOCAL_DISK/task")"',
    "scontrol": 'if [ "$2" = config ]; then echo "ProctrackType = proctrack/$TRACKING"; else echo 127.0.0.1; fi',
}
# Prints its task's PID, and then each signal until SIGTERM. Its status is the number of the next signal.
SIGNALLED = """
import os, signal
assert signal.getsignal(signal.SIGINT) != signal.SIG_IGN and input() == "input"
signals = {signal.SIGINT, signal.SIGUSR1, signal.SIGTERM, signal.SIGXCPU}
signal.pthread_sigmask(signal.SIG_BLOCK, signals)
print(os.environ["TASK"], b"--no-forward-signals\\0" in open(f"/proc/{os.getppid()}/cmdline", "rb").read())
while (number := signal.sigtimedwait(signals, 100).si_signo) != signal.SIGTERM:
    print(number)
print(number)
raise SystemExit(signal.sigtimedwait(signals, 100).si_signo)
"""


@pytest.fixture
def submit(zc, bucket, work):
    programs = Path(work, "bin")
    programs.mkdir()
    (programs / "zcache").symlink_to(os.path.abspath(zc.binary))
    for name, text in STAND_INS.items():
        (programs / name).write_text(f"#!/bin/sh\n{text}\n")
        (programs / name).chmod(0o755)
    bucket.write({"sample": b"sample"})
    env = {**zc.env, **bucket.env(), "PATH": f"{programs}:{zc.env['PATH']}", "LOCAL_DISK": work,
           "SLURM_CONF": f"{work}/slurm.conf", "SLURM_JOB_ID": str(JOB_ID), "SLURM_JOB_NUM_NODES": "1"}

    def start(*arguments, tracking="cgroup", **variables):
        return subprocess.Popen(["env", "--default-signal", "bash", f"{ROOT}/deploy/slurm/zcache.sbatch", *arguments],
                                env={**env, "TRACKING": tracking, **variables}, cwd=work, text=True,
                                stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    return start


def result(job):
    return job.communicate(timeout=120)[0], job.returncode


@pytest.mark.parametrize(("arguments", "directory"), [
    ("URL", ""), ("/a=URL", "a"), ("--config=conf", ""), ("URL --", ""), ("URL --frozen --", ""),
    ("--config conf --", ""), ("--cache-size 1G URL --", ""), ("/a=URL '/b c=URL' --", "b c")])
def test_the_command_gets_its_arguments_unchanged(submit, bucket, work, arguments, directory):
    Path(work, "conf").write_text(f"[/]\nsource = {bucket.url}\n")
    command = ["sh", "-c", 'cat "$DATA/$0/sample"; printf "[%s]" "$@"', directory, "--", "a b", "", "$x"]
    job = submit(*shlex.split(arguments.replace("URL", bucket.url)), *command)
    assert result(job) == ("sample[--][a b][][$x]", 0)
    assert not os.path.exists(f"{work}/zcache-job-{JOB_ID}")


@pytest.mark.parametrize("arguments", ["", "file:///etc", "file:///etc --", "--frozen file:///etc true",
                                       "--bogus file:///etc -- true"])
def test_invalid_arguments_are_refused(submit, arguments):
    assert result(submit(*arguments.split())) == ("", 2)


@pytest.mark.parametrize("command", [["./without-interpreter"], ["eval", "cat $DATA/sample"]], ids=["script", "eval"])
def test_bash_runs_the_command(submit, bucket, work, command):
    script = Path(work, "without-interpreter")
    script.write_text('[[ -d $DATA ]] && cat "$DATA/sample"\n')
    script.chmod(0o755)
    assert result(submit(bucket.url, *command)) == ("sample", 0)


def test_a_link_in_place_of_the_directory_is_refused(submit, bucket, work):
    os.symlink(work, f"{work}/zcache-job-{JOB_ID}")
    assert result(submit(bucket.url, "echo", "started")) == ("", 1)


def test_a_requeued_job_uploads_the_unsent_files_of_its_predecessor(submit, bucket, work):
    arguments = ["--writable", "--write-back", bucket.url, "--", "sh", "-c"]
    bucket.filter = lambda request: DENIED if request.operation == "PutObject" else None
    assert result(submit(*arguments, 'echo saved >"$DATA/last"')) == ("", 74)
    bucket.filter = lambda _: None
    assert result(submit(*arguments, 'cat "$DATA/last"')) == ("saved\n", 0)
    assert bucket.client.get_object(Bucket=bucket.name, Key="last")["Body"].read() == b"saved\n"
    assert not os.path.exists(f"{work}/zcache-job-{JOB_ID}")


@pytest.mark.parametrize(("tracking", "setting", "to_all"), [
    ("cgroup", "#SignalChildrenProcesses=yes", False), ("cgroup", "SignalChildrenProcesses=yes", True),
    ("linuxproc", "", True)])
def test_signals_are_forwarded_only_if_slurm_signals_just_the_task(submit, bucket, work, tracking, setting, to_all):
    Path(work, "cgroup.conf").write_text(setting)
    job = submit(bucket.url, sys.executable, "-uISc", SIGNALLED, tracking=tracking)
    print("input", file=job.stdin, flush=True)
    task, has_option = job.stdout.readline().split()
    send = os.killpg if to_all else os.kill
    for number in signal.SIGUSR1, signal.SIGINT, signal.SIGTERM:
        send(int(task), number)
        assert int(job.stdout.readline()) == number
    send(int(task), signal.SIGTERM)
    if not to_all:
        send(int(task), signal.SIGXCPU)
    assert result(job) == ("", signal.SIGTERM if to_all else signal.SIGXCPU)
    assert has_option == str(to_all)


@pytest.mark.parametrize(("variables", "name"), [
    ({}, JOB_ID), ({"SLURM_ARRAY_JOB_ID": str(JOB_ID), "SLURM_ARRAY_TASK_ID": "2"}, f"{JOB_ID}_2")
], ids=["job", "array"])
def test_signals_to_the_batch_shell_reach_only_its_own_command(submit, bucket, work, variables, name):
    job = submit(bucket.url, sys.executable, "-uISc", SIGNALLED, **variables)
    print("input", file=job.stdin, flush=True)
    job.stdout.readline()
    for number in signal.SIGUSR1, signal.SIGTERM:
        job.send_signal(number)
        assert int(job.stdout.readline()) == number
    job.send_signal(signal.SIGXCPU)
    assert result(job) == ("", signal.SIGXCPU)
    assert Path(work, "scancel").read_text().splitlines()[0] == f"--signal=USR1 --state=RUNNING {name}"


@pytest.mark.parametrize(("name", "request_", "options"), [
    ("GPUS", "1", ["--gpus-per-node=4"]), ("GPUS", "a100:2,3090:1", ["--gpus-per-node=a100:8,3090:4"]),
    ("TRES", "cpu=8,gres/gpu=2", ["--gpus-per-node=8"]), ("TRES", "gres:gpu:1g.5gb", ["--gpus-per-node=1g.5gb:4"]),
    ("TRES", "cpu=8,gres/gpumem=1", []), ("TRES", "gres/gpu=0", [])])
def test_the_step_asks_for_the_gpus_of_all_tasks_of_a_node(submit, bucket, work, name, request_, options):
    variables = {f"SLURM_{name}_PER_TASK": request_, "SLURM_TRES_BIND": "gres/gpu:per_task:1"}
    job = submit(bucket.url, "printenv", *variables, SLURM_TASKS_PER_NODE="4(x2)", **variables)
    assert result(job) == ("".join(value + "\n" for value in variables.values()), 0)
    step = Path(work, "srun").read_text().partition(" env ")[0]
    assert step.startswith(" --") and re.findall(r"--gpus\S+", step) == options


def test_a_job_on_one_node_is_healthy(submit, bucket):
    output, status = result(submit(bucket.url, "sh", "-c", 'zcache status "$DATA"'))
    assert status == 0 and re.search("health +healthy", output)
