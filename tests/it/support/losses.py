# SPDX-License-Identifier: Apache-2.0
"""Ways to cause, list and give up the lost changes of a mount of a RecordedBucket."""

import contextlib
import json

import pytest
from support.advice import advised_commands
from support.recorded_bucket import DENIED


def lost(m, kind="lost_writes"):
    return [entry["path"] for entry in json.loads(m.zc.ok("staged", "list", "--json", m).stdout).get(kind, [])]


@contextlib.contextmanager
def denying(bucket, *operations):
    bucket.proxy.filter = lambda request: DENIED if request.operation in operations else None
    yield
    bucket.proxy.filter = bucket.filter


def lose_write(bucket, m, name):
    with denying(bucket, "GetObject"), open(m.join(name), "r+b", buffering=0) as file, pytest.raises(OSError):
        file.write(b"new")


def give_up(m):
    for command in advised_commands(m.zc.ok("staged", "list", m).stderr, m.zc.work):
        m.zc.ok(*command)


def upgrade_to(m, bucket, binary):
    m.zc.ok("upgrade", "--program", binary, m, env=bucket.proxy.env())
    m.pid = m.status()["pid"]
