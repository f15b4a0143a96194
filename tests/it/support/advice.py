# SPDX-License-Identifier: Apache-2.0
"""The commands that zcache's reports on staged files advise."""

import re
import shlex


def advised_commands(report, copies):
    """Yields the arguments of each command, for each ID in the line that introduces it. `save` writes into the
    directory `copies`."""
    ids = []
    for line in report.splitlines():
        if re.match(r"  \d+ files? (is|are) ", line):
            ids = line.rpartition(":")[2].split()
        if line.startswith("    zcache staged "):
            words = shlex.split(line)[1:]
            for file_id in ids if "ID" in words else [None]:
                yield [{"ID": file_id, "FILE": f"{copies}/saved-{file_id}"}.get(word, word) for word in words]
