# SPDX-License-Identifier: Apache-2.0
# ruff: noqa: F811 (parameters name imported fixtures)
"""A directory rename in a store that throttles leaves a part of the congestion window to background uploads."""

import os
import threading
import time

import pytest
from support.recorded_bucket import BUSY, recorded_bucket  # noqa: F401

FILES, ADMITTED = 600, 8


@pytest.mark.nightly
def test_a_background_upload_does_not_wait_for_the_copies_of_a_throttled_rename(bucket):
    slots, copies = threading.Semaphore(ADMITTED), []

    def throttle(request):
        if request.operation == "CopyObject":
            if not slots.acquire(blocking=False):
                return BUSY
            copies.append(request.key)
            if len(copies) == FILES // 6:  # the proxy admits no other request meanwhile
                neighbour.write(b"result")
                os.fsync(neighbour.fileno())
        return bucket.filter(request)

    def end_copy(request, _):
        if request.operation == "CopyObject":
            time.sleep(0.05)
            slots.release()

    for number in range(FILES):
        bucket.put(f"sets/train/{number}", b"sample")
    bucket.put("out/config", b"{}")
    m = bucket.mount("--write-back", "--max-connections", "192")
    with open(m.join("out/result"), "wb", buffering=0) as neighbour:
        bucket.proxy.filter, bucket.proxy.on_response = throttle, end_copy
        os.rename(m.join("sets/train"), m.join("sets/train-v1"))
    assert bucket.keys_of("CopyObject", "PutObject").index("out/result") < FILES // 2
