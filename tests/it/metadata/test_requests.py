# SPDX-License-Identifier: Apache-2.0
"""Tests of the exact number of store requests for common operations. Every request costs money and time, and an extra
request is often the first symptom of a bug in the caching of names or versions."""

import os

import pytest
from servers import s3
from support.conditions import prove_conditions
from support.data import make_bytes
from support.idle_clock import let_timers_run

pytestmark = pytest.mark.waits

MIB = 1 << 20
FILES = {f"data/{i}": make_bytes(1000, i) for i in range(5)}


def read(m, name, at=0, size=-1):
    with open(m.join(name), "rb", buffering=0) as f:
        f.seek(at)
        return f.read(size)


def write(m, name, data, mode="wb"):
    with open(m.join(name), mode) as f:
        f.write(data)


def save(m, name, data):
    """Saves as most applications do: writes a temporary file and renames it over the target."""
    write(m, name + ".tmp", data)
    os.rename(m.join(name + ".tmp"), m.join(name))


# (name, action, expected read requests, expected write requests). Read requests are GET, LIST and HEAD. The actions run
# in order, and each depends on the state that the earlier ones have left.
ACTIONS = [
    ("list a folder", lambda m: os.listdir(m.join("data")), 1, 0),
    ("look at a name", lambda m: os.stat(m.join("data/1")), 0, 0),
    ("look for a name that is missing", lambda m: os.path.exists(m.join("data/none")), 0, 0),
    ("read a file", lambda m: read(m, "data/1"), 1, 0),
    ("read it again", lambda m: read(m, "data/1"), 0, 0),
    ("read a little of a large file", lambda m: read(m, "large", 20 * MIB, 1000), 1, 0),
    ("write a file", lambda m: write(m, "data/new", b"x" * 1000), 0, 1),
    ("read what was written", lambda m: read(m, "data/new"), 0, 0),
    ("replace a file", lambda m: write(m, "data/2", b"y" * 1000), 1, 1),  # the read fetches the metadata to preserve
    ("save a file by another name", lambda m: save(m, "data/3", b"z" * 1000), 0, 1),
    # The read request checks whether another client has changed the file.
    ("append to a file", lambda m: write(m, "data/new", b"more", "ab"), 1, 1),
    ("rename a file", lambda m: os.rename(m.join("data/new"), m.join("data/old")), 1, 2),
    ("remove a file", lambda m: os.unlink(m.join("data/old")), 0, 1),
    ("make a folder", lambda m: os.mkdir(m.join("folder")), 0, 1),
]


def stats_when_idle(p):
    """Waits until the proxy has seen no request in 1.5 seconds of idle time, and returns its counters."""
    last = None
    while (now := p.stats()) != last or now["active"]:
        last = now
        let_timers_run(1.5)
    return now


def test_common_operations_send_the_expected_number_of_requests(zc, stores, new_bucket):
    server = stores.get("versitygw")
    bucket = new_bucket(server, FILES | {"large": make_bytes(40 * MIB, 9)})
    with s3.FaultProxy(server) as p:
        m = zc.mount(f"s3://{bucket}", "--writable", "--metadata-ttl", "indefinite", "--prefetch", "off",
                     env={**server.env(), "AWS_ENDPOINT_URL": p.url})
        os.listdir(m.path)
        prove_conditions(m)
        stats_when_idle(p)
        found = {}
        for name, action, _, _ in ACTIONS:
            p.reset()
            action(m)
            s = stats_when_idle(p)
            found[name] = (s["requests"] - s["other"], s["other"])
        zc.finish()  # unmount while the proxy is still running
    assert found == {name: (reads, writes) for name, _, reads, writes in ACTIONS}
