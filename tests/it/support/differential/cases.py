# SPDX-License-Identifier: Apache-2.0
"""The matrix of the differential test.

In each case the store starts with generation 1 of a program's output. The *predecessor* saves generation 2 and ends.
Its *successor* reads the whole directory, and saves generation 3."""

import itertools
from typing import NamedTuple

from .programs import PROGRAMS

INITIAL, PREDECESSOR, SUCCESSOR = GENERATIONS = 1, 2, 3
IN_CALL = "SIGKILL_in_call"  # while the program waits for the store, instead of at its stop point
ENDINGS = ["success", "failure", "SIGTERM", "SIGKILL", IN_CALL]
NODES = ["same", "other"]
STORES = ["fast", "slow", "failing"]
MODES = {"default": [], "write_back": ["--write-back"], "defer_renames": ["--write-back", "--defer-renames"]}


class Case(NamedTuple):
    mode: str
    store: str
    ending: str
    node: str  # of the successor
    program: str

    def __str__(self):
        return "-".join(self)


CASES = [case for case in itertools.starmap(Case, itertools.product(MODES, STORES, ENDINGS, NODES, PROGRAMS))
         if (case.store, case.ending) != ("fast", IN_CALL)]
