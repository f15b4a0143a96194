# SPDX-License-Identifier: Apache-2.0
"""Many replacements and kills of a daemon under the keeper, with a reader, a writer, a slow upload and a slow gateway
client in the background. HANDOVER_ROUNDS sets the number of rounds; a release should pass 200."""

import os
import random
import signal
import subprocess
import sys
import time
import zlib

import pytest
from servers import s3
from support.data import make_bytes
from support.keeper import drop_quarantined, keeper, kill, remount  # noqa: F401
from support.zcache import mounts_below, wait_for

ROUNDS = int(os.environ.get("HANDOVER_ROUNDS", "3"))
KILLS_PER_KEEPER = 4  # a keeper gives a mount up at the fifth crash within ten minutes
FILES = {f"d/{i}": make_bytes(50_000 + i, i) for i in range(8)} | {"served": make_bytes(6 << 20, 9)}

# Runs until its standard input closes. Each line of its output is "ROLE ok DETAIL", "ROLE failed ERROR" or
# "ROLE wrong DETAIL".
WORK = """
import http.client, os, socket, sys, threading, time, zlib
top, port, sums = sys.argv[1], int(sys.argv[2]), dict(word.split("=") for word in sys.argv[3:])
stop = threading.Event()
kept = os.open(top + "/d/0", os.O_RDONLY)

def check(name, data):
    assert zlib.crc32(data) == int(sums[name]), name

def reader(i):
    with open(f"{top}/d/{i % 8}", "rb") as f:
        check(f"d/{i % 8}", f.read())
    check("d/0", os.pread(kept, 1 << 20, 0))
    stop.wait(0.05)

def save(name, copies, pause):
    stop.wait(pause)
    with open(f"{top}/{name}", "wb") as f:
        f.write(name.encode() * copies)
    return f"{name} {copies}"

def writer(i):
    return save(f"small{i}", 100, 0.2)

def uploader(i):
    return save(f"large{i:05}", 2 << 20, 2 if i else 0)

def client(i):
    stop.wait(0.5)
    connection = http.client.HTTPConnection("127.0.0.1", port)
    connection.sock = socket.socket()
    connection.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 16)
    try:
        connection.sock.connect(("127.0.0.1", port))
        connection.request("GET", "/webhdfs/v1/served?op=OPEN&data=true")
        answer = connection.getresponse()
    except ConnectionError:  # between two daemons, clients must connect again
        connection.close()
        return "reconnects"
    data = b""
    while len(data) < 6 << 20:
        if not (more := answer.read(1 << 19)):
            raise ConnectionError("the response was cut off")
        data += more
        time.sleep(0.1)
    connection.close()
    check("served", data)

def run(role):
    for i in range(1 << 30):
        try:
            line = f"ok {role(i)}"
        except AssertionError as e:
            line = f"wrong {e}"
        except (OSError, http.client.HTTPException) as e:
            line = f"failed {e!r}"
        os.write(1, f"{role.__name__} {line}\\n".encode())
        if stop.is_set():
            return

for role in reader, writer, uploader, client:
    threading.Thread(target=run, args=(role,)).start()
sys.stdin.read()
stop.set()
"""


@pytest.mark.timeout(900 + 60 * ROUNDS)
@pytest.mark.parametrize("planned", [True, False], ids=["replacements", "kills"])
def test_a_campaign(zc, work, proxy, new_bucket, keeper, planned):  # noqa: F811
    """No mount is lost, no byte is wrong and no confirmed write is lost. In planned replacements no call fails."""
    holder = keeper("10m")
    faults, server = proxy
    bucket, port = new_bucket(server, FILES), s3.free_port()
    env = {**server.env(), "AWS_ENDPOINT_URL": faults.url}
    options = ["--writable", "--hdfs-gateway", str(port)]
    faults.fault("before", 1, 0, "PUT /" + bucket + "/large")
    m = zc.mount(f"s3://{bucket}", *options, env=env)
    log = os.path.join(work, "calls")

    def calls(role, outcome):
        with open(log, encoding="utf-8") as f:
            return [line.split()[2:] for line in f if line.startswith(f"{role} {outcome} ")]

    with open(log, "ab") as out:
        program = subprocess.Popen([sys.executable, "-c", WORK, m.path, str(port),
                                    *(f"{name}={zlib.crc32(data)}" for name, data in FILES.items())],
                                   stdin=subprocess.PIPE, stdout=out)
    try:
        for i in range(ROUNDS):
            before = len(calls("writer", "ok"))
            wait_for(lambda before=before: len(calls("writer", "ok")) > before, step=0.1)
            time.sleep(random.Random(i).random() / 4)
            if planned:
                os.kill(m.pid, signal.SIGTERM)
                wait_for(lambda m=m: not m.daemon_is_alive(), 300, step=0.05)
                m.over = True
            else:
                if i and i % KILLS_PER_KEEPER == 0:
                    holder.terminate()
                    holder.wait(30)
                    holder = keeper("10m")
                kill(m)
            assert mounts_below(m.path) == [m.path]
            m = remount(m, *options, env=env)
            assert m.status()["taken_over"] == i + 1
        for role in "reader", "uploader", "client":
            before = len(calls(role, "ok"))
            wait_for(lambda role=role, before=before: len(calls(role, "ok")) > before, 120, step=0.1)
    except BaseException:
        program.kill()
        raise
    program.stdin.close()
    assert program.wait(120) == 0
    for role in "reader", "writer", "uploader", "client":
        assert calls(role, "wrong") == [], role
        if planned or role == "reader":
            assert calls(role, "failed") == [], role
    store = server.client()
    for name, copies in calls("writer", "ok") + calls("uploader", "ok"):
        assert store.get_object(Bucket=bucket, Key=name)["Body"].read() == name.encode() * int(copies), name
    drop_quarantined(m)
