# SPDX-License-Identifier: Apache-2.0
"""Live upgrades, and applications that use a mount during an upgrade."""

import contextlib
import http.client
import mmap
import os
import random
import re
import subprocess
import sys
import threading
import zlib

from support.data import make_bytes
from support.paths import ROOT
from support.zcache import alive, wait_for

FILES = {f"d{i % 4}/f{i:03d}": 1000 + i * 3001 for i in range(120)}
with open(os.path.join(ROOT, "src", "base", "state.h"), encoding="ascii") as header:
    [FORMAT] = re.findall(r"ZC_STATE_FORMAT (\d+)", header.read())
# A simulated training job that runs until its standard input closes. It reads files relative to its working directory
# in the mount, and keeps one file mapped and one directory open. With the argument "writes" it also saves checkpoints
# and appends to a log that stays open.
TRAINS = """
import fcntl, mmap, os, select, sys, zlib
sums, writes = sys.argv[1], sys.argv[2] == "writes"
sums = {name: int(sum) for name, sum in (line.split() for line in open(sums))}
kept = open(sorted(sums)[1], "rb")
mapped = mmap.mmap(kept.fileno(), 0, prot=mmap.PROT_READ)
folder = os.open(".", os.O_RDONLY)
if writes:
    os.makedirs("out", exist_ok=True)
    log = open("out/log", "a", buffering=1)
    fcntl.flock(log, fcntl.LOCK_EX)
rounds = 0
while rounds < 2 or not select.select([sys.stdin], [], [], 0)[0]:
    for name, sum in sums.items():
        with open(name, "rb") as f:
            assert zlib.crc32(f.read()) == sum, name
    assert zlib.crc32(mapped) == sums[sorted(sums)[1]]
    kept.seek(0)
    assert zlib.crc32(kept.read()) == sums[sorted(sums)[1]]
    assert sorted(os.listdir(folder)) == sorted({n.split("/")[0] for n in sums} | ({"out"} if writes else set()))
    rounds += 1
    if writes:
        print("round", rounds, file=log)
        with open("out/last.tmp", "wb") as f:
            for i in range(20):
                f.write(b"%08d" % rounds * 5000)
        os.rename("out/last.tmp", "out/last.pt")
        with open(f"out/{rounds}.pt", "wb") as f:
            f.write(b"%d" % rounds * 1000)
        assert open("out/last.pt", "rb").read() == b"%08d" % rounds * 100000
    print(rounds, flush=True)
"""


def fill(work, sizes):
    folder = os.path.join(work, "source")
    content = {}
    for name, size in sizes.items():
        path = os.path.join(folder, name)
        os.makedirs(os.path.dirname(path), exist_ok=True)
        content[name] = make_bytes(size, name)
        with open(path, "wb") as f:
            f.write(content[name])
    return f"file://{folder}", content


def program(work, text, name="program"):
    path = os.path.join(work, name)
    with open(path, "w", encoding="utf-8") as f:
        f.write(text)
    os.chmod(path, 0o755)
    return path


def at_word(zc, work, word, command):
    """Returns a wrapper for the zcache binary that runs the shell command just before it sends the handover message
    `word` to the previous daemon."""
    preload = zc.preload("at_word")
    script = program(work, f"#!/bin/sh\nunset LD_PRELOAD\n{command}\n", "command")
    return program(work, f"#!/bin/sh\nexport LD_PRELOAD='{preload}' AT_WORD={word} AT_WORD_RUN='{script}'\n"
                         f"exec {zc.binary} \"$@\"\n")


def upgrade(m, **kw):
    """Upgrades the mount to the same binary, and waits until the previous daemon has exited."""
    r = m.zc.ok("upgrade", "--program", m.zc.binary, m.path, **kw)
    assert "took over" in r.stdout
    former, m.pid = m.pid, m.status()["pid"]
    assert m.pid != former
    gone(former)


def gone(pid):
    wait_for(lambda: not alive(pid), 30, message=f"the former daemon {pid} did not end")


@contextlib.contextmanager
def job(m, content, work, writes=False, prefix=()):
    """Runs the TRAINS job in the mount. Yields a function that waits until the job has completed one more round."""
    sums = os.path.join(work, "sums")
    with open(sums, "w", encoding="ascii") as f:
        f.writelines(f"{name} {zlib.crc32(data)}\n" for name, data in content.items())
    rounds = [0]
    with subprocess.Popen([*prefix, sys.executable, "-c", TRAINS, sums, "writes" if writes else "reads"], cwd=m.path,
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as p:
        def again():
            line = p.stdout.readline()
            assert line, "the program failed"
            rounds[0] = int(line)
            return rounds[0]
        again()
        yield again
        p.stdin.close()
        rounds[0] += len(p.stdout.read().split())
        assert p.wait(60) == 0
    if writes:
        check_written(os.path.join(work, "source", "out"), rounds[0])


def check_written(folder, rounds):
    """Asserts that the source directory holds everything that the job wrote in `rounds` rounds."""
    def has(name):
        with open(os.path.join(folder, name), "rb") as f:
            return f.read()
    assert has("log").decode() == "".join(f"round {i}\n" for i in range(1, rounds + 1))
    assert has("last.pt") == b"%08d" % rounds * 100_000
    for i in range(1, rounds + 1):
        assert has(f"{i}.pt") == b"%d" % i * 1000


@contextlib.contextmanager
def readers(m, content, n=2):
    """Runs n threads that read and map random files and verify their contents. Yields a one-element list that counts
    the files read."""
    stop, errors, count = threading.Event(), [], [0]

    def read(seed):
        choose = random.Random(seed)
        names = sorted(content)
        while not stop.is_set():
            name = choose.choice(names)
            try:
                with open(m.join(name), "rb") as f:
                    same = f.read() == content[name]
                    if choose.random() < 0.3:
                        with mmap.mmap(f.fileno(), 0, prot=mmap.PROT_READ) as mapped:
                            same = same and mapped[:] == content[name]
                if not same:
                    errors.append(f"{name}: wrong bytes")
            except OSError as e:
                errors.append(f"{name}: {e}")
            count[0] += 1
            stop.wait(0.002)  # leave processor time for the daemons

    threads = [threading.Thread(target=read, args=(i,)) for i in range(n)]
    for t in threads:
        t.start()
    try:
        yield count
    finally:
        stop.set()
        for t in threads:
            t.join(60)
    assert errors == []


class Hdfs:
    """A WebHDFS client with a persistent connection. Like the SDKs, it retries a request once if the connection was
    closed."""

    def __init__(self, port):
        self.connection = http.client.HTTPConnection("127.0.0.1", port, timeout=60)

    def ask(self, method, path, body=None, repeats=1):
        try:
            self.connection.request(method, "/webhdfs/v1/" + path, body=body)
            answer = self.connection.getresponse()
        except ConnectionError:
            if not repeats:
                raise
            self.connection.close()
            return self.ask(method, path, body, repeats - 1)
        data = answer.read()
        assert answer.status in (200, 201), data
        return data
