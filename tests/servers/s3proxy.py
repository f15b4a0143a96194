# SPDX-License-Identifier: Apache-2.0
"""A real S3Proxy on loopback, with its file system backend. `python3 -m servers.s3proxy` downloads it."""

import os
import subprocess

from . import maven, s3

START_SECONDS = 200  # on an overloaded machine


def classpath():
    return maven.classpath("s3proxy", "s3proxy")


class S3Proxy(s3.Server):
    name = "s3proxy"

    def start(self):
        assert not self.tls, "this class does not set up a key store"
        settings = {"s3proxy.endpoint": self.url, "s3proxy.authorization": "aws-v2-or-v4",
                    "s3proxy.identity": s3.ACCESS_KEY, "s3proxy.credential": s3.SECRET_KEY,
                    "jclouds.provider": "filesystem-nio2", "jclouds.filesystem.basedir": self.data,
                    "jclouds.identity": "unused", "jclouds.credential": "unused"}
        properties = os.path.join(self.folder, "s3proxy.conf")
        with open(properties, "w", encoding="utf-8") as f:
            f.writelines(f"{name}={value}\n" for name, value in settings.items())
        with open(self.log, "ab") as log:
            self.process = subprocess.Popen(
                ["java", "-Xmx512m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData",
                 "-cp", classpath(), "org.gaul.s3proxy.Main", "--properties", properties],
                stdin=subprocess.DEVNULL, stdout=log, stderr=log,
                env={**os.environ, "LC_ALL": "C.UTF-8"})  # Java encodes file names by the locale
        s3.wait_for_port(self.port, self.process, START_SECONDS)
        return self

    __enter__ = start


if __name__ == "__main__":
    classpath()
