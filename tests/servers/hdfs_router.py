# SPDX-License-Identifier: Apache-2.0
"""A real HDFS Router in front of two nameservices.

    with Federation(folder) as router:
        router.put("/second/f", b"bytes")     # stored in router.second; other paths are in router.default
        zcache mount router.url + "/second" ...
"""

import contextlib
import http.client
import os
import shutil

from . import hdfs
from .s3 import free_port

PACKAGE = "org.apache.hadoop.hdfs.server.federation"
SECOND = "/second"  # the mount table's only entry


class Federation(hdfs.Cluster):
    """The Router, with the client methods of a cluster."""

    webapps = (*hdfs.Cluster.webapps, "router")

    def __init__(self, folder):
        super().__init__(os.path.join(folder, "router"), datanodes=1, version=hdfs.OLD_VERSION)
        patient = {"dfs.client.socket-timeout": 60000}
        self.default = hdfs.Cluster(os.path.join(folder, "default"), datanodes=1, extra=patient)
        self.second = hdfs.Cluster(os.path.join(folder, "second"), datanodes=1, extra=patient)
        self.admin = free_port()

    def java(self):
        return hdfs.java_with_hadoop(f"{self.conf}:{hdfs.router_jar()}", self.version)

    def properties(self):
        prefix = "dfs.federation.router."
        found = {
            "dfs.nameservices": "default,second",
            prefix + "default.nameserviceId": "default",
            prefix + "monitor.namenode": "default,second",
            prefix + "monitor.localnamenode.enable": "false",
            prefix + "store.driver.class": PACKAGE + ".store.driver.impl.StateStoreFileImpl",
            prefix + "store.driver.file.directory": os.path.join(self.folder, "state"),
            # By default, a Router serves after 30 seconds and sees a new mount point after a minute.
            prefix + "safemode.enable": "false",
            prefix + "cache.ttl": "2s",
            prefix + "dn-report.time-out": "60s",  # after a timeout it would have no DataNode to redirect to
        }
        for service, port in ("rpc", self.rpc), ("http", self.http), ("admin", self.admin):
            found[f"{prefix}{service}-address"] = f"{self.host}:{port}"
            found[f"{prefix}{service}-bind-host"] = self.host
        for name, cluster in ("default", self.default), ("second", self.second):
            found[f"dfs.namenode.rpc-address.{name}"] = f"{cluster.host}:{cluster.rpc}"
            found[f"dfs.namenode.http-address.{name}"] = f"{cluster.host}:{cluster.http}"
        return found

    def start(self):
        with contextlib.ExitStack() as undo:
            undo.callback(self.stop)
            self.default.start()
            self.second.start()
            self.second.mkdir(SECOND + "/ready")
            self.write_conf()
            # The defaults in the Router's jar would override hdfs-site.xml.
            shutil.copy(os.path.join(self.conf, "hdfs-site.xml"), os.path.join(self.conf, "hdfs-rbf-site.xml"))
            self.add("nn", PACKAGE + ".router.DFSRouter").start()  # clients take it for the NameNode
            self.wait(lambda: self.serves("/"))
            self.tool("org.apache.hadoop.hdfs.tools.federation.RouterAdmin", "-add", SECOND, "second", SECOND)
            self.wait_ready()
            undo.pop_all()
        return self

    def stop(self):
        for cluster in self, self.default, self.second:
            for daemon in cluster.daemons.values():
                daemon.kill()

    def serves(self, path):
        with contextlib.suppress(OSError, http.client.HTTPException):
            return self.ask("GET", path, "GETFILESTATUS")[0] == 200
        return False

    def wait_ready(self):
        self.wait(lambda: self.serves(SECOND + "/ready"))

    def put_twins(self, path, data, twin, twin_data):
        """Creates `path` in the second nameservice and `twin` in the default one, with equal inode IDs and times."""
        files = (self.second, path, data), (self.default, twin, twin_data)
        last = []
        for cluster, name, _ in files:
            cluster.mkdir(os.path.dirname(name))
            cluster.mkdir("/spent")
            last.append(cluster.stat("/spent")["fileId"])
        for (cluster, name, content), used in zip(files, last, strict=True):
            for unused in range(used, max(last), 500):
                cluster.mkdir(f"/spent/{unused}" + "/d" * (min(max(last) - unused, 500) - 1))
            cluster.delete("/spent")
            cluster.put(name, content)
        ours = self.second.stat(path)
        self.default.must("PUT", twin, "SETTIMES", modificationtime=ours["modificationTime"])
        assert self.default.stat(twin)["fileId"] == ours["fileId"]
