# SPDX-License-Identifier: Apache-2.0
"""Deletions that a store refuses, as MinIO does for a directory marker under default retention."""

import errno
import os

import pytest
from servers.writestore import Refusal, WriteStore


@pytest.mark.parametrize("remove, key", [(os.rmdir, "kept/"), (os.unlink, "kept")])
def test_a_refused_deletion_logs_the_stores_error(zc, remove, key):
    def refuse(_, request):
        if request.command == "DELETE":
            raise Refusal(400, "InvalidRequest")

    with WriteStore({key: b""}) as store:
        m = zc.mount("s3://bucket", "--writable", server=store)
        store.before = refuse
        with pytest.raises(OSError, match=os.strerror(errno.EIO)):
            remove(m.join("kept"))
        assert m.umount().returncode == 0
        assert "InvalidRequest" in zc.log_tail() and "s3://bucket/kept" in zc.log_tail()
