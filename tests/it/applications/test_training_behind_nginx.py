# SPDX-License-Identifier: Apache-2.0
"""A PyTorch job on S3 behind a real nginx, whose route and upstream come and go."""

import collections
import contextlib
import itertools
from concurrent.futures import ThreadPoolExecutor

from servers.ingress import FAULTS, Ingress
from support import training_job
from support.zcache import wait_for


def test_each_kind_of_step_meets_each_fault(zc, work, server, new_bucket):
    bucket, client = new_bucket(server, training_job.FILES), server.client()
    faults = collections.defaultdict(lambda: itertools.cycle(FAULTS))
    met = set()

    def stored(directory):
        listed = client.list_objects_v2(Bucket=bucket, Prefix=directory + "/")["Contents"]
        return {o["Key"]: client.get_object(Bucket=bucket, Key=o["Key"])["Body"].read() for o in listed}

    @contextlib.contextmanager
    def outage(kind):
        """Lasts for three requests, or until the step ends."""
        fault, before, ended = next(faults[kind]), ingress.own_responses(), False

        def repair():
            wait_for(lambda: ended or ingress.own_responses() >= before + 3, 200)
            ingress.set_fault(None)

        ingress.set_fault(fault)
        with ThreadPoolExecutor(1) as pool:
            pool.submit(repair)
            try:
                yield
            finally:
                ended = True
        if ingress.own_responses() > before:
            met.add((kind, fault))

    with Ingress(f"{work}/nginx", server.port) as ingress:
        m = zc.mount(f"s3://{bucket}", "--writable", "--endpoint-url", ingress.url, "--prefetch", "off",
                     "--metadata-ttl", "indefinite", server=server)
        training_job.run(m, stored, outage)
        assert m.umount().returncode == 0
    assert met >= set(itertools.product(["read", "save", "delete"], FAULTS)) | {("list", "no_route")}
