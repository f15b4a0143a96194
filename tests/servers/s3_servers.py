# SPDX-License-Identifier: Apache-2.0
"""The tables of the real S3 servers that tests can start, by the name that test parameters use."""

import os

from . import ceph, garage, rclone, s3, s3proxy, seaweedfs


class VersionedVersitygw(s3.Versitygw):
    """versitygw can enable versioning for a bucket only if it has a directory for old versions."""

    def command(self, binary):
        versions = os.path.join(self.folder, "versions")
        os.makedirs(versions, exist_ok=True)
        (*command, data), env = super().command(binary)
        return [*command, "--versioning-dir", versions, data], env


# These servers have TLS and count their requests, so every S3 test can use them.
S3_SERVERS = {**s3.KINDS, "ceph": ceph.Ceph, "seaweedfs": seaweedfs.SeaweedFS}
ALL_S3_SERVERS = {**S3_SERVERS, "garage": garage.Garage, "rclone": rclone.Rclone, "s3proxy": s3proxy.S3Proxy,
                  "versitygw-versioned": VersionedVersitygw}
