# SPDX-License-Identifier: Apache-2.0
"""The tables of the real S3 servers that tests can start, by the name that test parameters use."""

from . import ceph, garage, rclone, s3, s3proxy, seaweedfs

# These servers have TLS and count their requests, so every S3 test can use them.
S3_SERVERS = {**s3.KINDS, "ceph": ceph.Ceph, "seaweedfs": seaweedfs.SeaweedFS}
ALL_S3_SERVERS = {**S3_SERVERS, "garage": garage.Garage, "rclone": rclone.Rclone, "s3proxy": s3proxy.S3Proxy}
