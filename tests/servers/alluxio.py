# SPDX-License-Identifier: Apache-2.0
"""An Alluxio cluster in front of an S3 server, which the benchmarks compare with zcache. Maven downloads it (300 MB)
into the user's cache on first use.

`python3 -m servers.alluxio`, run in tests/, only downloads it."""

import os
import signal
import subprocess
import time

from . import hdfs, maven, s3, s3a

CLIENT = "alluxio-shaded-client"
VERSION = "2.9.3"  # the latest release whose Spark client is on Maven Central
PORT = 19998


def client_jar():
    """Returns the path of the client jar that Spark needs to read alluxio:// paths."""
    return maven.jar("org.alluxio", CLIENT, VERSION)


def client_options(master, node):
    """Returns the JVM options of a client, with which it finds the worker on its own node."""
    return [f"-Dalluxio.master.hostname={master}", f"-Dalluxio.user.hostname={node}"]


class Alluxio:
    """An Alluxio master and its workers. They are ready when the constructor returns, and close() kills them."""

    def __init__(self, folder, endpoint, bucket, nodes):
        """`nodes` is a list of (address, command prefix that runs a program on that node). The first node runs the
        master, and the others run workers."""
        self.folder, self.processes = folder, []
        self.master = nodes[0][0]
        tier = "alluxio.worker.tieredstore.level0"
        self.settings = {
            "alluxio.home": folder, "alluxio.master.hostname": self.master, "alluxio.master.journal.type": "UFS",
            "alluxio.master.update.check.enabled": "false", "com.amazonaws.sdk.disableEc2Metadata": "true",
            "alluxio.security.authorization.permission.enabled": "false",
            "alluxio.master.mount.table.root.ufs": f"s3://{bucket}/", "alluxio.underfs.s3.endpoint": endpoint,
            "alluxio.underfs.s3.region": s3.REGION, "alluxio.underfs.s3.disable.dns.buckets": "true",
            "alluxio.underfs.s3.inherit.acl": "false", "s3a.accessKeyId": s3.ACCESS_KEY, "s3a.secretKey": s3.SECRET_KEY,
            "alluxio.worker.tieredstore.levels": "1", f"{tier}.alias": "SSD", f"{tier}.dirs.mediumtype": "SSD",
            f"{tier}.dirs.quota": "2GB"}
        os.makedirs(folder)
        with open(os.path.join(folder, "log4j.properties"), "w", encoding="ascii") as f:
            f.write(hdfs.LOG4J)
        prefix = nodes[0][1]
        try:
            done = subprocess.run(self._command(prefix, "alluxio.cli.Format", "master"), check=False,
                                  capture_output=True, text=True)
            if done.returncode:
                raise RuntimeError(f"Alluxio cannot make its journal: {done.stderr[-2000:]}")
            self._start(prefix, "alluxio.master.AlluxioMaster")
            for i, (where, prefix) in enumerate(nodes[1:]):
                self._start(prefix, "alluxio.worker.AlluxioWorker", **{
                    "alluxio.worker.hostname": where, f"{tier}.dirs.path": os.path.join(folder, f"worker{i}")})
            self._wait()
        except BaseException:
            self.close()
            raise

    def _command(self, prefix, program, *arguments, **settings):
        options = [f"-D{k}={v}" for k, v in {**self.settings, **settings}.items()]
        return [*prefix, hdfs.java(hdfs.OLD_VERSION), *hdfs.OPENS, *hdfs.SMALL, *options, "-cp",
                f"{self.folder}:{s3a.classpath('alluxio')}", program, *arguments]

    def _start(self, prefix, program, **settings):
        with open(os.path.join(self.folder, f"log{len(self.processes)}"), "wb") as log:
            self.processes.append(subprocess.Popen(self._command(prefix, program, **settings), stdout=log, stderr=log,
                                                   stdin=subprocess.DEVNULL, preexec_fn=hdfs.die_with_us,
                                                   start_new_session=True))

    def _wait(self, seconds=300):
        """Waits until every worker logs that it has started, which it does after registering with the master."""
        end = time.monotonic() + seconds
        for i in range(1, len(self.processes)):
            while "worker started" not in self._log(i):
                if any(p.poll() is not None for p in self.processes) or time.monotonic() > end:
                    raise RuntimeError(f"Alluxio does not start: {self._log(0)[-2000:]}\n{self._log(i)[-2000:]}")
                time.sleep(0.5)

    def _log(self, i):
        with open(os.path.join(self.folder, f"log{i}"), encoding="utf-8", errors="replace") as f:
            return f.read()

    def close(self):
        for p in self.processes:
            if p.poll() is None:
                os.killpg(p.pid, signal.SIGKILL)  # the command prefix may have forked
        for p in self.processes:
            p.wait()


if __name__ == "__main__":
    client_jar()
    s3a.classpath("alluxio")
