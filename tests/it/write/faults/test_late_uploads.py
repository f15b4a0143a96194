# SPDX-License-Identifier: Apache-2.0
"""The store executes an attempt that zcache has given up, after the retry and the application's next change."""

import contextlib
import os
import socket
import threading
from pathlib import Path

from servers.filterproxy import FilterProxy
from support.filtered_bucket import Bucket


@contextlib.contextmanager
def late_upload(proxy):
    """Disconnects the first upload, and passes it to the store after the block."""
    released, threads = threading.Event(), []

    def hold(request):
        if request.operation == "PutObject" and not threads:
            threads.append(threading.current_thread())
            request.connection.shutdown(socket.SHUT_RDWR)
            released.wait()

    proxy.lock, proxy.filter = contextlib.nullcontext(), hold
    try:
        yield
    finally:
        released.set()
    threads[0].join()


def test_a_late_upload_can_only_restore_a_free_name(zc, stores, new_bucket):
    server = stores.get("versitygw")
    with FilterProxy(server) as proxy:
        bucket = Bucket(zc, server, new_bucket(server, {"old": b"old", "f": b"old"}), proxy)
        m = bucket.mount()
        for name in "old", "new":
            with late_upload(proxy):
                Path(m, name).write_bytes(b"first")
                Path(m, name).write_bytes(b"second")
            assert bucket.get(name) == b"second"
        with late_upload(proxy):
            with open(m.join("f.tmp"), "wb", buffering=0) as f:
                f.write(b"saved")
                os.fsync(f.fileno())
            os.rename(m.join("f.tmp"), m.join("f"))
            assert bucket.get("f.tmp") is None
        # No precondition of S3 tells a name that is free again from one that is still free.
        assert bucket.get("f") == bucket.get("f.tmp") == b"saved"
        assert m.umount().returncode == 0
