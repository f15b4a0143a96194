# SPDX-License-Identifier: Apache-2.0
"""A standalone Spark cluster on simulated hosts, and the settings that the guide recommends for it. Needs root."""

import contextlib
import os
import re
import subprocess
from pathlib import Path

from . import hdfs, s3, s3a

PYTHON = os.path.join(s3.CACHE, "spark/bin/python")
GUIDE = Path(__file__).resolve().parents[2] / "docs/guide/spark.md"
PORT = 7077
JVM_OPTIONS = [*(option for option in hdfs.SMALL if option.startswith("-XX")), "-XX:-UsePerfData",
               "-Daws.disableEc2Metadata=true"]

# This shell is the host's init. It exits at the end of its input, and the kernel then kills the host's processes.
INIT = """
hostname "$1"
mkdir -p /run/zcache; mount -t tmpfs -o mode=755 none /run/zcache
mount --bind hosts /etc/hosts; mount --bind nsswitch.conf /etc/nsswitch.conf; mount --bind "$1" local
echo ready; cat; exit
"""


def guide_settings(heading):
    """Returns the properties in a section of the guide."""
    section = GUIDE.read_text("utf-8").split(f"# {heading}\n")[1]
    return dict(line.split(None, 1) for line in re.search(r"```text\n(.*?)```", section, re.S)[1].splitlines())


class Host:
    """Adds a host name, processes and mounts to the network namespace that the command prefix `network` enters.
    `local` is the working directory, which has the same path but its own content on each host."""

    def __init__(self, directory, name, address, network):
        self.name, self.address, self.local, self.files = name, address, directory / "local", directory / name
        self.files.mkdir()
        self.children = []
        self.init = subprocess.Popen(
            [*network, "unshare", "--uts", "--pid", "--fork", "--mount-proc", "bash", "-ec", INIT, "init", name],
            cwd=directory, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        if not self.init.stdout.readline():
            raise RuntimeError(f"cannot create the namespaces of {name}")
        self.prefix = ["nsenter", f"--target={self.init.pid}", "--net", "--mount", "--uts",
                       f"--pid=/proc/{self.init.pid}/ns/pid_for_children", "env", f"--chdir={self.local}"]

    def start(self, command, **options):
        """Starts a process, which ends with the host at the latest."""
        self.children.append(subprocess.Popen([*self.prefix, *map(str, command)], text=True, **options))
        return self.children[-1]

    def close(self):
        self.init.communicate()
        for child in self.children:
            with child:
                child.wait()


@contextlib.contextmanager
def hosts(directory, networks, others):
    """Yields the hosts master, worker1, worker2 and so on, for a list of (address, prefix of a network namespace).
    They can resolve each other's names, and those of `others`, which maps names to addresses."""
    directory = Path(directory)
    (directory / "local").mkdir(parents=True)
    names = ["master", *(f"worker{number}" for number in range(1, len(networks)))]
    addresses = {"localhost": "127.0.0.1", **{name: address for name, (address, _) in zip(names, networks)}, **others}
    (directory / "hosts").write_text("".join(f"{address} {name}\n" for name, address in addresses.items()))
    (directory / "nsswitch.conf").write_text("passwd: files\ngroup: files\nhosts: files\n")
    with contextlib.ExitStack() as stack:
        yield [stack.enter_context(contextlib.closing(Host(directory, name, *network)))
               for name, network in zip(names, networks)]


class Standalone:
    """Starts a master on the first host, and a worker with `cores` task slots on each of the others.
    `jvm_options(host)` returns further options for the JVMs of a host."""

    def __init__(self, machines, cores, jvm_options=lambda host: []):
        self.master, *self.workers = machines
        self.cores, self.jvm_options, self.url = cores, jvm_options, f"spark://{self.master.address}:{PORT}"
        [self.home] = Path(s3.CACHE).glob("spark/lib/python3*/site-packages/pyspark")
        self._daemon(self.master, "master.Master", "--port", PORT)
        for host in self.workers:
            self._daemon(host, "worker.Worker", "--cores", cores, "--memory", "4g", "--work-dir", host.local / "work",
                         self.url)

    def _environment(self, host):
        return {"PATH": os.environ["PATH"], "HOME": host.local, "SPARK_HOME": self.home, "SPARK_CONF_DIR": host.local,
                "SPARK_LOCAL_DIRS": host.local, "SPARK_LOCAL_IP": host.address, "SPARK_SCALA_VERSION": "2.13",
                "PYSPARK_PYTHON": PYTHON, "AWS_EC2_METADATA_DISABLED": "true",
                "JAVA_TOOL_OPTIONS": " ".join([*JVM_OPTIONS, *self.jvm_options(host)])}

    def _daemon(self, host, name, *arguments):
        command = [self.home / "bin/spark-class", f"org.apache.spark.deploy.{name}", "--host", host.address, *arguments]
        with open(host.files / "spark.log", "wb") as log:
            host.start(command, env=self._environment(host), stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def driver(self, program, settings, jars=(), **options):
        """Starts a Python program on the master. Its session begins once every worker has an executor."""
        classpath = ":".join([*jars, s3a.spark_classpath()])
        settings = {"spark.master": self.url, "spark.ui.enabled": "false", "spark.ui.showConsoleProgress": "false",
                    "spark.driver.extraClassPath": classpath, "spark.executor.extraClassPath": classpath,
                    "spark.cores.max": self.cores * len(self.workers), "spark.network.timeout": "600s",
                    "spark.scheduler.minRegisteredResourcesRatio": 1,
                    "spark.scheduler.maxRegisteredResourcesWaitingTime": "600s", **settings}
        (self.master.files / "spark-defaults.conf").write_text("".join(f"{k} {v}\n" for k, v in settings.items()))
        return self.master.start([PYTHON, *program], env=self._environment(self.master), **options)
