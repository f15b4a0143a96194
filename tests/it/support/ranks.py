# SPDX-License-Identifier: Apache-2.0
"""Distributed PyTorch jobs on loopback, whose ranks are programs of tests/readers."""

import contextlib
import json
import os
import subprocess
import sys
import tempfile

from servers.s3 import free_port
from support.paths import ROOT
from support.zcache import wait_for


def environment(zc):
    """Returns the variables with which a rank finds this tree's Python package and the program under test."""
    return {**zc.env, "PYTHONPATH": os.path.join(ROOT, "python/src"), "GLOO_SOCKET_IFNAME": "lo",
            "PATH": os.path.dirname(os.path.abspath(zc.binary)) + ":" + zc.env["PATH"], "OMP_NUM_THREADS": "1"}


def run_ranks(zc, program, arguments):
    """Runs one rank for each list in `arguments`, with the variables that torchrun sets. Returns the JSON value on
    each rank's last line."""
    count = str(len(arguments))
    env = {**environment(zc), "MASTER_ADDR": "127.0.0.1", "MASTER_PORT": str(free_port()), "WORLD_SIZE": count,
           "LOCAL_WORLD_SIZE": count}
    command = [sys.executable, os.path.join(ROOT, "tests/readers", program)]
    with contextlib.ExitStack() as stack:
        ranks, outputs, logs = [], [], []
        for rank, words in enumerate(arguments):
            for files in outputs, logs:
                files.append(stack.enter_context(tempfile.TemporaryFile("w+", dir=zc.work)))
            ranks.append(stack.enter_context(subprocess.Popen(
                [*command, *map(str, words)], env={**env, "RANK": str(rank), "LOCAL_RANK": str(rank)}, cwd=zc.work,
                stdin=subprocess.DEVNULL, stdout=outputs[-1], stderr=logs[-1])))
            stack.callback(ranks[-1].kill)

        def ended():  # the others would wait for a rank that has failed
            statuses = [rank.poll() for rank in ranks]
            return any(statuses) or None not in statuses

        wait_for(ended, 900, message="the ranks did not end")
        for file in outputs + logs:
            file.seek(0)
        assert not any(rank.poll() for rank in ranks), "\n".join(log.read()[-3000:] for log in logs)
        return [json.loads(output.read().splitlines()[-1]) for output in outputs]
