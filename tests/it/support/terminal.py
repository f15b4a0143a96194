# SPDX-License-Identifier: Apache-2.0
"""Runs a command in a pseudo-terminal, which is its controlling terminal."""

import os
import re
import select
import subprocess
import termios
import time

STYLE = re.compile(r"\x1b\[(\d+)m")
FRAME = re.compile(r"\x1b\[H(.*?)\x1b\[J", re.S)
ENTER, LEAVE = "\x1b[?1049h", "\x1b[?7h\x1b[?25h\x1b[?1049l"
ENV = {"TERM": "xterm", "LC_ALL": "C.UTF-8", "NO_COLOR": ""}


def plain(text: str) -> str:
    return STYLE.sub("", text)


class Terminal:
    def __init__(self, command: list, env: dict[str, str], columns: int = 80, rows: int = 24) -> None:
        self.master, slave = os.openpty()
        self.resize(columns, rows)
        self.first_mode, self.received = termios.tcgetattr(self.master), b""
        self.process = subprocess.Popen(["setsid", "--ctty", "env", "--default-signal", *command], env=env,
                                        stdin=slave, stdout=slave, stderr=slave)
        os.close(slave)

    def __enter__(self) -> "Terminal":
        return self

    def __exit__(self, *_: object) -> None:
        self.process.kill()
        os.close(self.master)
        self.process.wait()

    def resize(self, columns: int, rows: int) -> None:
        termios.tcsetwinsize(self.master, (rows, columns))

    def type(self, keys: str) -> None:
        os.write(self.master, keys.encode())

    def receive(self, seconds: float) -> bool:
        """Receives one block of output. Returns False after the timeout, or at the end of the output."""
        try:
            block = os.read(self.master, 1 << 16) if select.select([self.master], [], [], seconds)[0] else b""
        except OSError:  # EIO: the command has closed the terminal
            return False
        self.received += block
        return bool(block)

    def output(self) -> str:
        while self.receive(0):
            pass
        return self.received.decode(errors="replace").replace("\r\n", "\n")

    def frames(self) -> list[str]:
        """Returns the complete screens that a full-screen command has drawn, with their styles."""
        return [frame.replace("\x1b[K", "") for frame in FRAME.findall(self.output())]

    def expect(self, pattern: str, seconds: float = 60) -> str:
        """Waits until the newest screen matches, and returns it without styles."""
        deadline = time.monotonic() + seconds
        while not re.search(pattern, screen := plain("".join(self.frames()[-1:])), re.M):
            assert time.monotonic() < deadline and self.receive(seconds), f"no {pattern!r} in\n{screen}"
        return screen

    def finish(self, seconds: float = 60) -> int:
        deadline = time.monotonic() + seconds
        while self.receive(seconds):
            assert time.monotonic() < deadline, "the command does not end"
        return self.process.wait(seconds)

    def is_restored(self) -> bool:
        output = self.output()
        return termios.tcgetattr(self.master) == self.first_mode and output.count(ENTER) == output.count(LEAVE) > 0
