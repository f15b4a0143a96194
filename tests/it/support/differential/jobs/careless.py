# SPDX-License-Identifier: Apache-2.0
"""Changes a file, and ignores the results of write and close: careless.py save|append|update|map PATH NUMBER

NUMBER is the size of a save or an append, or the offset of another change."""

import mmap
import os
import sys

FLAGS = {"save": os.O_WRONLY | os.O_CREAT | os.O_TRUNC, "append": os.O_WRONLY | os.O_APPEND, "update": os.O_RDWR,
         "map": os.O_RDWR}
PIECE = 1 << 18


def ignoring_errors(call, *arguments):
    try:
        call(*arguments)
    except OSError as error:
        print(error, file=sys.stderr)


def main(action, path, number):
    fd = os.open(path, FLAGS[action], 0o644)
    if action == "map":
        mapping = mmap.mmap(fd, 0)
        ignoring_errors(os.close, fd)
        mapping[number] = 7
        return
    if action == "update":
        ignoring_errors(os.pwrite, fd, b"new", number)
    else:
        for offset in range(0, number, PIECE):
            ignoring_errors(os.write, fd, b"n" * min(PIECE, number - offset))
    ignoring_errors(os.close, fd)


main(sys.argv[1], sys.argv[2], int(sys.argv[3]))
