# SPDX-License-Identifier: Apache-2.0
"""deploy/slurm/zcache.sbatch, submitted by an ordinary user to real Slurms from Debian's packages.

Each of the two nodes has its own network, host name and mounts. The controller runs beside the store. For the
Slurm of another Debian release, these machines have that release's /usr."""

import contextlib
import json
import os
import pathlib
import re
import shlex
import shutil
import subprocess
import tempfile

import pytest
from servers import s3
from support.cluster import Net
from support.data import MIB, make_bytes
from support.guides import Guide
from support.paths import ROOT
from support.users import AS_USER, USER
from support.zcache import NO_FREE_SPACE_RATIO, wait_for

pytestmark = pytest.mark.full

NODES = ["node0", "node1"]
SUITES = ["local", "trixie", "forky"]  # Debian 12 has Slurm 22.05, trixie 24.11, and forky at least 26.05.
DATA = make_bytes(3 * MIB, 1)

CONFIGURATION = """\
ClusterName=test
SlurmctldHost=head
SlurmUser=root
AuthInfo=socket={top}/munge/socket,cred_expire=15
StateSaveLocation={top}/state
SlurmdSpoolDir={top}/%n/spool
SlurmctldPidFile={top}/slurmctld.pid
SlurmdPidFile={top}/%n/slurmd.pid
ProctrackType=proctrack/linuxproc
TaskPlugin=task/affinity
SelectType=select/cons_tres
SelectTypeParameters=CR_Core_Memory
DefMemPerCPU=100
GresTypes=gpu
PreemptType=preempt/partition_prio
PreemptMode=REQUEUE
KillWait=120
SchedulerParameters=batch_sched_delay=0,sched_min_interval=0,sched_interval=1
MpiDefault=none
MailProg=/bin/true
ReturnToService=2
SlurmdParameters=config_overrides
NodeName=node[0-1] Sockets=1 CoresPerSocket=2 ThreadsPerCore=1 RealMemory=2000 Gres=gpu:old:2,gpu:new:2
PartitionName=all Nodes=ALL Default=YES
PartitionName=urgent Nodes=ALL PriorityTier=2
"""

GPUS = """\
Name=gpu Type=old File=/dev/null
Name=gpu Type=old File=/dev/zero
Name=gpu Type=new File=/dev/full
Name=gpu Type=new File=/dev/urandom
"""

# Gives a daemon the host name $1, the directory $1/disk as /srv, $2 as /usr, and a /dev/fuse that users may open.
MACHINE = """
hostname "$1"
mount --bind hosts /etc/hosts
mount --bind fuse /dev/fuse
mount --bind "$1/disk" /srv
mount --rbind "$2" /usr
mount -t tmpfs none /tmp
shift 2
exec "$@"
"""


class Slurm:
    def __init__(self, top, net, store, suite):
        self.usr = "/usr" if suite == "local" else f"{s3.CACHE}/slurm/{suite}"
        self.top, self.net, self.store, self.daemons = top, net, store, {}
        self.env = {"PATH": f"{top}/bin:/usr/sbin:/usr/bin:/sbin:/bin", "SLURM_CONF": f"{top}/slurm.conf",
                    "HOME": f"{top}/home", "LOCAL_DISK": "/srv", "TEST_RUN": os.environ["TEST_RUN"], **store.env(),
                    **NO_FREE_SPACE_RATIO}

    def start(self):
        for program in "munged", "slurmctld", "slurmd", "sbatch":
            assert shutil.which(program, path=self.env["PATH"]), f"{program} is missing: run scripts/setup --full"
        (self.top / "slurm.conf").write_text(CONFIGURATION.format(top=self.top))
        (self.top / "gres.conf").write_text(GPUS)
        if self.usr != "/usr":  # these releases would ask systemd for a cgroup
            assert os.path.isdir(self.usr), f"{self.usr} is missing: run scripts/setup --tests --full"
            (self.top / "cgroup.conf").write_text("CgroupPlugin=disabled\n")
        machines = {"head": "store", **{name: i for i, name in enumerate(NODES)}}
        (self.top / "hosts").write_text("".join(f"{self.net.address(i)} {name}\n" for name, i in machines.items()))
        subprocess.run(["mknod", "-m", "666", self.top / "fuse", "c", "10", "229"], check=True)
        for name in "munge", "state", *(f"{name}/disk" for name in machines):
            (self.top / name).mkdir(parents=True)
        for name in NODES:
            (self.top / name / "disk").chmod(0o1777)
        (self.top / "munge/key").write_bytes(os.urandom(64))
        (self.top / "munge/key").chmod(0o600)

        files = (f"--{option}={self.top}/munge/{name}" for option, name in
                 [("socket", "socket"), ("key-file", "key"), ("pid-file", "pid"), ("seed-file", "seed")])
        self.spawn("munged", ["munged", "--foreground", "--force", *files])
        wait_for((self.top / "munge/socket").exists)
        for name, i in machines.items():
            daemon = ["slurmctld", "-D"] if name == "head" else ["slurmd", "-D"]
            machine = [*self.net.prefix(i), "unshare", "--uts", "--mount", "sh", "-ec", MACHINE, "sh", name]
            self.spawn(name, [*machine, self.usr, *daemon])
            wait_for(lambda name=name: "started" in (self.top / f"{name}.log").read_text(), message=f"{name} is not up")
        wait_for(lambda: self.run("sinfo", "--noheader", "--format=%D %t") == "2 idle", message="no idle nodes")

    def spawn(self, name, command):
        with open(self.top / f"{name}.log", "wb") as log:
            self.daemons[name] = subprocess.Popen(command, cwd=self.top, env=self.env, stdin=subprocess.DEVNULL,
                                                  stdout=log, stderr=log)

    def stop(self):
        for name, daemon in reversed(self.daemons.items()):
            daemon.kill()
            daemon.wait()
            print(f"--- {name}\n{(self.top / f'{name}.log').read_text()}")

    def run(self, *command, **variables):
        """Runs a command as the user on the controller's machine."""
        enter = ["nsenter", f"--target={self.daemons['head'].pid}", "--net", "--uts", "--mount",
                 f"--wd={self.top}/home"]
        return subprocess.run([*enter, *AS_USER, *command], env={**self.env, **variables}, stdout=subprocess.PIPE,
                              text=True, check=True).stdout.strip()

    def submit(self, nodes, source, script, **variables):
        return self.run("sbatch", "--parsable", f"--nodes={nodes}", "zcache.sbatch", source, "bash", "-ec", script,
                        **variables)

    def output(self, job):
        path = self.top / f"home/slurm-{job}.out"
        return path.read_text() if path.exists() else ""

    def finish(self, job):
        """Waits for the job's end, checks that it has left nothing on the nodes, and returns its state."""
        def state():
            found = self.run("squeue", "--noheader", "--states=all", f"--jobs={job}", "--format=%T")
            return found not in ("PENDING", "RUNNING", "COMPLETING") and found

        result = wait_for(state, 120, 0.3)
        print(self.output(job))
        for name in NODES:
            assert "zcache-job" not in pathlib.Path(f"/proc/{self.daemons[name].pid}/mounts").read_text()
            assert list((self.top / name / "disk").rglob("*")) == []
        assert not self.zcache_processes()
        return result

    def zcache_processes(self):
        found = []
        for link in pathlib.Path("/proc").glob("[0-9]*/exe"):
            with contextlib.suppress(OSError):  # any process can exit meanwhile
                if os.path.realpath(link) == f"{self.top}/bin/zcache":
                    found.append(link)
        return found


@pytest.fixture(scope="module", params=SUITES)
def slurm(request):
    with tempfile.TemporaryDirectory(prefix="zcache-slurm-", dir="/var/tmp") as name, Net(len(NODES)) as net:
        top = pathlib.Path(name)
        top.chmod(0o755)
        for directory in "bin", "home":
            (top / directory).mkdir()
        os.chown(top / "home", USER, USER)
        (top / "home/expected").write_bytes(DATA)
        shutil.copy(os.environ.get("ZCACHE") or os.path.join(ROOT, "build/zcache"), top / "bin/zcache")
        shutil.copy(os.path.join(ROOT, "deploy/slurm/zcache.sbatch"), top / "home")
        store = net.store(top / "store")
        cluster = Slurm(top, net, store, request.param)
        try:
            (top / "files").mkdir()
            (top / "files/sample").write_bytes(DATA)
            store.fill("data", top / "files")
            cluster.start()
            yield cluster
        finally:
            cluster.stop()
            store.kill()


WAYS = pytest.mark.parametrize("unshare", ["", "1"], ids=["fusermount3", "unshare"])

# Each node waits until it sees all nodes, reads the file, and stays until all nodes have read it.
TRAINING = """
until zcache status --json "$DATA" | grep -q "\\"nodes\\": $SLURM_JOB_NUM_NODES"; do sleep 0.2; done
touch "joined-$SLURM_JOB_ID-$(hostname)"
until [ "$(ls joined-$SLURM_JOB_ID-* | wc -l)" = "$SLURM_JOB_NUM_NODES" ]; do sleep 0.2; done
cmp expected "$DATA/sample"
echo "$(hostname) has read the data"
"""


@WAYS
@pytest.mark.parametrize("nodes", [1, 2])
def test_a_job_reads_on_each_node_of_one_cluster(slurm, nodes, unshare):
    job = slurm.submit(nodes, "s3://data", TRAINING, UNSHARE=unshare)
    assert slurm.finish(job) == "COMPLETED"
    assert slurm.output(job).count("has read the data") == nodes


def test_a_frozen_job_in_a_user_namespace_bypasses_the_daemon(slurm):
    script = 'zcache warm "$DATA"; cmp expected "$DATA/sample"; zcache status --json "$DATA" >status.json'
    job = slurm.submit(1, "s3://data", script, UNSHARE="1", ZCACHE_FROZEN="yes", ZCACHE_KERNEL_VIEW="auto")
    assert slurm.finish(job) == "COMPLETED"
    status = json.loads((slurm.top / "home/status.json").read_text())
    assert (status["kernel_view"], status["fuse"]["opens"]) == ("on", 0)


@WAYS
def test_a_cancelled_job_unmounts(slurm, unshare):
    job = slurm.submit(2, "s3://data", 'exec <"$DATA/sample"; echo "$(hostname) is training"; sleep 1000',
                       UNSHARE=unshare)
    wait_for(lambda: slurm.output(job).count("is training") == 2)
    assert len(slurm.zcache_processes()) == 4
    slurm.run("scancel", job)
    assert slurm.finish(job) == "CANCELLED"


@pytest.mark.parametrize(("source", "script"), [("s3://data", "exit 3"), ("s3://no-such-bucket", "true")],
                         ids=["command", "mount"])
def test_a_failed_command_or_mount_fails_the_job(slurm, source, script):
    assert slurm.finish(slurm.submit(1, source, script)) == "FAILED"


# Records what a task has got. Only Slurm knows the step's memory, because the nodes have no cgroups.
RESOURCES = """
import json, os, re, subprocess
job, task = os.environ["SLURM_JOB_ID"], os.environ["SLURM_PROCID"]
step = subprocess.check_output(["scontrol", "show", "step", f"{job}.{os.environ['SLURM_STEP_ID']}"], text=True)
with open(f"task-{job}-{task}.json", "w") as file:
    json.dump({"node": os.uname().nodename, "processors": list(os.sched_getaffinity(0)), "environment": {**os.environ},
               "step": dict(re.findall(r"([a-z/]+)=([^,]+)", re.search(r"TRES=(.*)", step)[1]))}, file)
"""
ONE_TASK_PER_NODE = ["", "--exclusive", "--exclusive --mem=0", "--exclusive --cpus-per-task=1", "--cpus-per-task=2",
                     "--mincpus=2", "--cpus-per-task=2 --mem-per-cpu=300", "--mem=700", "--gres=gpu:2 --exclusive",
                     "--gpus-per-node=1 --cpus-per-gpu=2", "--gpus-per-node=2 --mem-per-gpu=400",
                     "--gpus-per-task=2 --ntasks=2 --cpus-per-task=2", "--exclusive --hint=nomultithread",
                     "--exclusive SRUN_CPUS_PER_TASK=1"]
TWO_TASKS_PER_NODE = ["--ntasks-per-node=2", "--ntasks-per-node=2 --cpus-per-task=1 --mem-per-cpu=300",
                      "--ntasks-per-node=2 --gres=gpu:2", "--ntasks-per-node=2 --gpus-per-task=1",
                      "--ntasks-per-node=2 --cpus-per-task=1 SRUN_CPUS_PER_TASK=1"]
# These differ between any two jobs, or describe the shells.
VOLATILE = re.compile(r"SLURM_(JOB_?ID|JOB_(NAME|SLUID|START_TIME|END_TIME)|TASK_PID|.*_PORTS?)|SHLVL|_")


def resources(slurm, job):
    """Returns the records of a job's tasks, and the resources of each node's tasks together."""
    assert slurm.finish(job) == "COMPLETED"
    tasks = [json.loads(path.read_text()) for path in sorted(slurm.top.glob(f"home/task-{job}-*.json"))]
    totals = {node: set() for node in NODES}
    for task in tasks:
        gpus = task["environment"].get("CUDA_VISIBLE_DEVICES", "").split(",")
        totals[task["node"]] |= {*task["processors"], *task["step"].items(), *(f"gpu{gpu}" for gpu in gpus)}
    return tasks, totals


@pytest.mark.parametrize("options", ONE_TASK_PER_NODE + TWO_TASKS_PER_NODE)
def test_the_command_gets_the_resources_and_environment_of_a_plain_srun(slurm, options):
    """The user's environment also has every name that the script uses for a variable."""
    script = (slurm.top / "home/zcache.sbatch").read_text()
    names = set(re.findall(r"\b([a-z_]+)(?:\+?=| in )", script)) | {"JOB_KEY", "JOB_PORT"}
    variables = [word for word in options.split() if not word.startswith("-")]
    sbatch = ["env", *(f"{name}=mine" for name in names), *variables, "sbatch", "--parsable", "--nodes=2",
              "--ntasks-per-node=1", *(word for word in options.split() if word not in variables)]
    if "--mincpus" in options and slurm.usr != "/usr":  # newer releases refuse to leave a processor without a task
        sbatch.append("--exclusive")
    command = ["/usr/bin/python3", "-ISc", RESOURCES]
    plain, expected = resources(slurm, slurm.run(*sbatch, "--wrap", shlex.join(["srun", *command])))
    cached, actual = resources(slurm, slurm.run(*sbatch, "zcache.sbatch", "s3://data", "--", *command))
    assert actual == expected, (actual, expected)
    assert len(cached) == len(NODES)
    for ours, theirs in zip(cached, plain):
        changed = {name for name, _ in ours["environment"].items() ^ theirs["environment"].items()
                   if not VOLATILE.fullmatch(name)}
        if options in TWO_TASKS_PER_NODE:
            changed = {name for name in changed if not re.match("SLURM(?!.*_PER_TASK)|.*_DEVICE|ZE_AFFINITY", name)}
        assert changed == {"DATA"}, sorted(changed)


# Each way to ask for GPUs, with the numbers that the two nodes must get. The GPUs 2 and 3 are of the type "new".
GPU_REQUESTS = {
    "--gpus-per-task=2": [2, 2],
    "--gpus=3": [1, 2],
    "--ntasks-per-node=2 --gpus=5": [1, 4],
    "--ntasks-per-node=2 --gpus-per-task=2": [4, 4],
    "--ntasks-per-node=2 --gpus-per-task=1 --cpus-per-task=1": [2, 2],
    "--ntasks-per-node=2 --gpus-per-task=1 --cpus-per-gpu=1 --mem-per-gpu=100": [2, 2],
    "--ntasks-per-node=2 --gpus-per-task=1 --gpus=4": [2, 2],
    "--ntasks-per-node=2 --gpus-per-task=1 --gpus-per-node=2": [2, 2],
    "--ntasks-per-node=2 --gpus-per-task=1 --gres=gpu:2": [2, 2],
    "--ntasks-per-node=2 --gpus-per-task=1 --ntasks=4 --exclusive": [2, 2],
    "--ntasks-per-node=2 --gpus-per-task=new:1": [2, 2],
    "--ntasks-per-node=2 --gpus-per-task=new:1 --exclusive": [2, 2],
    "--ntasks-per-node=2 --gpus-per-task=2 --gpu-bind=closest": [4, 4],
    "--ntasks-per-node=2 --gpus-per-node=3 --gpu-bind=single:1": [3, 3],
    "--ntasks-per-node=2 --gres=gpu:new:2 --gpu-bind=map_gpu:0,1": [2, 2],
    "--ntasks-per-node=2 --gpus-per-socket=2 --sockets-per-node=1": [2, 2],
}
NEWER_GPU_REQUESTS = {
    "--ntasks-per-node=2 --tres-per-task=gres/gpu:1": [2, 2],
    "--ntasks-per-node=2 --tres-per-task=cpu=1,gres/gpu:new=1": [2, 2],
    "--ntasks-per-node=2 --gres=gpu:3 --tres-bind=gres/gpu:mask_gpu:1,2": [3, 3],
}
# These contradict the script's --ntasks-per-node=1, so the user's own batch script must call it.
GPU_REQUESTS_BY_TASKS = {
    "--ntasks=4 --gpus-per-task=1": [2, 2],
    "--ntasks=3 --gpus-per-task=1": [1, 2],
    "--ntasks=3 --gpus-per-task=2": [2, 4],
    "--ntasks=3 --gpus-per-task=new:1": [1, 2],
    "--ntasks=3 --gpus-per-task=1 --exclusive": [4, 4],
    "--gpus=4 --ntasks-per-gpu=1": [2, 2],
    "--gpus-per-node=1 --ntasks-per-gpu=2": [1, 1],
}


def test_the_command_gets_all_gpus_that_the_job_has_asked_for(slurm):
    arguments = ["zcache.sbatch", "s3://data", "sh", "-c", 'echo "GPUs: $CUDA_VISIBLE_DEVICES"']
    has_tres_options = "--tres-bind" in slurm.run("sbatch", "--help")
    assert has_tres_options or slurm.usr == "/usr"
    wrong = {}
    for options, counts in {**GPU_REQUESTS, **GPU_REQUESTS_BY_TASKS,
                            **(NEWER_GPU_REQUESTS if has_tres_options else {})}.items():
        script = ["--wrap", shlex.join(["exec", "bash", *arguments])] if options in GPU_REQUESTS_BY_TASKS else arguments
        job = slurm.run("sbatch", "--parsable", "--nodes=2", *options.split(), *script)
        slurm.finish(job)
        gpus = [set(found.split(",")) for found in re.findall(r"^GPUs: (\S+)", slurm.output(job), re.MULTILINE)]
        if sorted(map(len, gpus)) != counts or ("new" in options and not set().union(*gpus) <= {"2", "3"}):
            wrong[options] = gpus or slurm.output(job)
    assert not wrong, "\n".join(map(str, wrong.items()))


@pytest.mark.parametrize("options", [[], ["--array=1"]], ids=["job", "array"])
def test_a_requeued_job_frees_its_nodes_when_its_command_has_exited(slurm, options):
    """scancel retries for 95 seconds if it is to signal a job that is being requeued. A wrapper records that."""
    wrapper = pathlib.Path(tempfile.mkdtemp(dir=slurm.top), "scancel")
    wrapper.write_text(f'#!/bin/sh\nexec {shutil.which("scancel")} --verbose "$@" 2>>"scancel-$SLURM_JOB_ID"\n')
    for path in wrapper, wrapper.parent:
        path.chmod(0o755)
    job = slurm.run("sbatch", "--parsable", "--nodes=2", "--output=slurm-%A.out", *options, "zcache.sbatch",
                    "s3://data", "--", "sh", "-c", "echo is training; exec sleep 1000",
                    PATH=f"{wrapper.parent}:{slurm.env['PATH']}")
    wait_for(lambda: slurm.output(job).count("is training") == 2)
    slurm.run("scontrol", "requeuehold", job)
    wait_for(lambda: slurm.run("sinfo", "--noheader", "--format=%D %t") == "2 idle", 300, 0.3)
    slurm.run("scancel", job)
    assert slurm.finish(job) == "CANCELLED"
    assert "retrying" not in (slurm.top / f"home/scancel-{job}").read_text()


# Saves three seconds after SIGTERM, by when an unprotected mount would be gone, and counts its signals.
PREEMPTED = """#!/usr/bin/python3 -u
import os, pathlib, signal
data, node = pathlib.Path(os.environ["DATA"]), os.uname().nodename
checkpoint = data / "out" / node / "last.pt"
assert (data / "data/sample").read_bytes() == pathlib.Path("expected").read_bytes()
if checkpoint.exists():
    print(f"{node} resumes after {checkpoint.read_text()}")
    raise SystemExit
signals, received = {signal.SIGUSR1, signal.SIGTERM}, []
signal.pthread_sigmask(signal.SIG_BLOCK, signals)
print(node, "is training")
while info := signal.sigtimedwait(signals, 3 if "SIGTERM" in received else 300):
    if "SIGTERM" in received and info.si_pid != os.getppid():  # Slurm itself repeats SIGTERM.
        continue
    received.append(signal.Signals(info.si_signo).name)
    print(f"{node} got {received[-1]}")
checkpoint.parent.mkdir(parents=True)
checkpoint.with_suffix(".tmp").write_text(" ".join(received))
checkpoint.with_suffix(".tmp").rename(checkpoint)
"""


def test_a_preempted_job_saves_and_resumes_after_its_requeue(slurm):
    """proctrack/linuxproc signals all descendants of the task, and so the daemon too."""
    shutil.copytree(slurm.top / "files", slurm.top / "bucket/imagenet")
    slurm.store.fill("my-bucket", slurm.top / "bucket")
    (slurm.top / "home/train.sh").write_text(PREEMPTED)
    (slurm.top / "home/train.sh").chmod(0o755)
    guide = Guide("slurm", {"--nodes=4 --cpus-per-task=32": "--nodes=2 --parsable --open-mode=append", "\\\n": ""})
    job = slurm.run(*shlex.split(guide.blocks("commands")[0].splitlines()[-1]), ZCACHE_LOG_LEVEL="info")
    wait_for(lambda: slurm.output(job).count("is training") == 2)
    slurm.run("scancel", "--signal=USR1", job)
    wait_for(lambda: slurm.output(job).count("got SIGUSR1") == 2)

    slurm.run("srun", "--partition=urgent", "--exclusive", "--nodes=2", "true")
    print(slurm.output(job))
    for name in NODES:
        assert pathlib.Path(slurm.store.data, f"my-bucket/runs/{name}/last.pt").read_text() == "SIGUSR1 SIGTERM"
    assert slurm.output(job).count("Terminated: ignored") >= 2
    assert slurm.finish(job) == "COMPLETED"
    assert slurm.output(job).count("resumes after SIGUSR1 SIGTERM") == 2


# Saves after its first signal, and records that signal and any others of the next three seconds.
WARNED = """
import os, pathlib, signal
signals, received = {signal.SIGUSR1, signal.SIGTERM}, []
signal.pthread_sigmask(signal.SIG_BLOCK, signals)
print("is training", flush=True)
while info := signal.sigtimedwait(signals, 3 if received else 300):
    received.append(signal.Signals(info.si_signo).name)
pathlib.Path(os.environ["DATA"], f"{os.environ['SLURM_JOB_ID']}-{os.uname().nodename}").write_text(" ".join(received))
"""


@pytest.mark.parametrize(("name", "sender"), [("USR1", "--batch"), ("TERM", "--batch"), ("USR1", "--full"),
                                              ("TERM", "--full"), ("USR1", "time limit")])
def test_a_signal_to_the_batch_shell_lets_every_node_save(slurm, name, sender):
    """Slurm checks the time limit only twice a minute, and then sends the signal that is due."""
    options = ["--time=10", f"--signal=B:{name}@60"] * (sender == "time limit")
    job = slurm.run("sbatch", "--parsable", "--nodes=2", *options, "zcache.sbatch", "--writable", "s3://data", "--",
                    "/usr/bin/python3", "-c", WARNED)
    wait_for(lambda: slurm.output(job).count("is training") == 2)
    if options:
        slurm.run("scontrol", "update", f"jobid={job}", "TimeLimit=2")
    else:
        slurm.run("scancel", sender, f"--signal={name}", job)
    assert slurm.finish(job) == "COMPLETED"
    for node in NODES:
        received = pathlib.Path(slurm.store.data, f"data/{job}-{node}").read_text().split()
        assert received in ([f"SIG{name}"], [f"SIG{name}"] * (2 if sender == "--full" else 1))
