# SPDX-License-Identifier: Apache-2.0
"""A warm-up for tests that count or intercept the requests of writes on S3."""

import os

from support.zcache import wait_for

CHECKS_BEFORE_TRIAL = 16  # S3_CHECKS_BEFORE_TRIAL


def prove_conditions(m):
    """Writes until the mount has tested the store's conditions on PutObject and DeleteObject. If the store enforces
    them, no HEAD precedes later writes. No file remains. The mount must not use --write-back."""
    old, new = m.join("proof"), m.join("proved")
    # An append counts as a check only if the closed file has left the stage, which the status does not show.
    for number in range(2 * CHECKS_BEFORE_TRIAL):
        for mode in "xb", "ab":
            with open(old, mode, buffering=0) as file:
                file.write(b"\0%d" % number)
                os.fsync(file.fileno())
            wait_for(lambda: not m.status()["stage"]["writing"], step=0.001)  # the kernel releases a file later
        os.rename(old, new)
        os.unlink(new)
