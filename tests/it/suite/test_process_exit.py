# SPDX-License-Identifier: Apache-2.0
"""The harness must not take a killed daemon for dead while one of its threads still holds its sockets and locks."""

import subprocess
import sys

from support.zcache import alive, wait_for

# The main thread becomes a zombie, and each other thread exits as soon as it has started the next.
RELAY = """
import _thread, ctypes
def relay():
    _thread.start_new_thread(relay, ())
relay()
print(flush=True)
ctypes.CDLL(None).pthread_exit(None)
"""


def test_a_process_whose_threads_keep_exiting_is_alive_until_the_last_has_exited():
    with subprocess.Popen([sys.executable, "-c", RELAY], stdout=subprocess.PIPE) as process:
        try:
            process.stdout.readline()
            assert all(alive(process.pid) for _ in range(20_000))
        finally:
            process.kill()
        wait_for(lambda: not alive(process.pid))
