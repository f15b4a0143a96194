# SPDX-License-Identifier: Apache-2.0
"""A real SeaweedFS on loopback: master, volume server, filer and S3 gateway in one process."""

import collections
import glob
import json
import os
import re
import signal
import time
import urllib.request

from . import s3

START_SECONDS = 200  # on an overloaded machine


class SeaweedFS(s3.Server):
    name = "weed"
    sample = re.compile(r'^SeaweedFS_s3_request_total\{.*type="([A-Z]+)"\} (\S+)$', re.MULTILINE)

    def __init__(self, folder, port=None, tls=False):
        super().__init__(folder, port, tls)
        options = ("master.port", "master.port.grpc", "volume.port", "volume.port.grpc", "filer.port",
                   "filer.port.grpc", "s3.port.grpc", "metricsPort")
        self.ports = {option: s3.free_port() for option in options}

    def command(self, binary):
        users = os.path.join(self.folder, "users.json")
        with open(users, "w", encoding="ascii") as f:
            json.dump({"identities": [{"name": "test", "actions": ["Admin"], "credentials": [
                {"accessKey": s3.ACCESS_KEY, "secretKey": s3.SECRET_KEY}]}]}, f)
        command = [binary, "-logtostderr", "server", f"-dir={self.data}", f"-ip={self.host}", "-s3",
                   f"-s3.port={self.port}", f"-s3.config={users}", "-s3.port.iceberg=0", "-master.telemetry=false",
                   "-master.peers=none", "-master.volumeSizeLimitMB=1024", "-volume.max=1000",
                   "-volume.minFreeSpace=0", "-volume.preStopSeconds=0"]
        command += [f"-{option}={port}" for option, port in self.ports.items()]
        if self.tls:
            command += [f"-s3.cert.file={self.cert}", f"-s3.key.file={self.key}"]
        return command, {"WEED_MASTER_VOLUME_GROWTH_COPY_1": "1"}  # one volume per bucket instead of seven

    def client(self, *keys, **named_keys):
        def note_bucket(params, context, **_):
            context["new_bucket"] = params["Bucket"]

        def prepare_bucket(http_response, context, **_):
            if http_response.status_code == 200:
                self.keep_empty_directories(context["new_bucket"])

        client = super().client(*keys, **named_keys)
        client.meta.events.register("provide-client-params.s3.CreateBucket", note_bucket)
        client.meta.events.register("after-call.s3.CreateBucket", prepare_bucket)
        return client

    def keep_empty_directories(self, bucket):
        """The setting that docs/reference/store-differences.md requires. Without it, the filer's cleanup of an emptied
        directory also deletes a file that has taken its name."""
        request = urllib.request.Request(f"http://{self.host}:{self.ports['filer.port']}/buckets/{bucket}?tagging",
                                         headers={"Seaweed-X-Amz-Allow-Empty-Folders": "true"}, method="PUT")
        urllib.request.urlopen(request, timeout=START_SECONDS).close()

    def wait_until_ready(self):
        """The gateway listens before the volume server has registered, so wait until an object can be stored."""
        from botocore.exceptions import BotoCoreError, ClientError
        client, deadline = self.client(), time.monotonic() + START_SECONDS
        while True:
            try:
                if not client.list_buckets()["Buckets"]:
                    client.create_bucket(Bucket="ready")
                client.put_object(Bucket="ready", Key="probe", Body=bytes(100_000))
                return
            except (BotoCoreError, ClientError):
                if time.monotonic() > deadline:
                    raise
                time.sleep(0.2)

    def stop(self, how=signal.SIGTERM):
        super().stop(how)
        for port in self.port, *self.ports.values():  # no option moves these sockets out of /tmp
            for path in glob.glob(f"/tmp/seaweedfs-*-{port}.sock"):
                os.unlink(path)

    def requests(self):
        s3.settle(self.process.pid)  # the gateway counts a request after it has sent the response
        with urllib.request.urlopen(f"http://{self.host}:{self.ports['metricsPort']}/metrics", timeout=30) as f:
            metrics = f.read().decode()
        counts = collections.Counter()
        for kind, value in self.sample.findall(metrics):  # SeaweedFS counts HEAD as GET
            counts[{"GET": "get", "LIST": "list", "PUT": "put"}.get(kind, "other")] += int(float(value))
        return counts
