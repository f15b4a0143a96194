# SPDX-License-Identifier: Apache-2.0
"""The order of uploads while `zcache source remove` leaves the unsent files of a source behind."""

import os
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from support.fragments import wait_for_running_uploads
from support.recorded_bucket import (
    DEFERRED,
    DENIED,
    recorded_bucket,  # noqa: F401
    save_by_rename,
    save_in_place,
    staged_files,
)
from support.zcache import wait_for


@pytest.mark.threads
@pytest.mark.usefixtures("idle_clock")
def test_a_removal_releases_no_marker_and_holds_back_no_other_source(zc, bucket):
    m = zc.mount([f"/{name}=s3://{bucket.name}/{name}" for name in "ab"], "--writable", *DEFERRED, server=bucket.proxy)
    bucket.rejections["a/run/shard"] = DENIED
    # The removal takes the newest file first. So it waits for the large file's abort between the shard and the marker.
    neighbour_checked = threading.Event()

    def deny_completion(request):
        return DENIED if request.operation == "CompleteMultipartUpload" else bucket.filter(request)

    def delay_abort(request, status):
        bucket.record_response(request, status)
        if request.operation == "AbortMultipartUpload":
            neighbour_checked.wait()

    bucket.proxy.filter = deny_completion
    os.mkdir(m.join("a/run"))
    with open(m.join("a/run/done.tmp"), "wb") as marker:
        save_in_place(m.join("a/other/large"), bytes(17 << 20))
        save_in_place(m.join("a/run/shard"), b"shard")
        marker.write(b"marker")
    os.rename(m.join("a/run/done.tmp"), m.join("a/run/done"))
    wait_for(lambda: all(file.get("error") for file in staged_files(m).values()))
    wait_for_running_uploads(m)
    bucket.proxy.on_response = delay_abort
    with ThreadPoolExecutor(1) as pool:
        removal = pool.submit(zc.fails, "source", "remove", m, "/a", words="does not have", status=1)
        try:
            wait_for(lambda: staged_files(m)["run/shard"]["left"])
            save_by_rename(m.join("b/checkpoint"), b"checkpoint")
            wait_for(lambda: "b/checkpoint" in bucket.stored_keys())
            assert not removal.done()
        finally:
            neighbour_checked.set()
        removal.result()
    assert bucket.stored_keys() == ["b/checkpoint"]
    bucket.rejections.clear()
    bucket.proxy.filter = bucket.filter
    zc.ok("source", "add", m, f"/a=s3://{bucket.name}/a", env=bucket.proxy.env())
    assert m.umount().returncode == 0
    assert bucket.stored_keys() == ["b/checkpoint", "a/run/shard", "a/run/done"]
