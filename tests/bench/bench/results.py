# SPDX-License-Identifier: Apache-2.0
"""The results of one benchmark program, which it prints and saves for tests/bench/report."""

import argparse
import json
import os
from collections.abc import Iterable

from .measure import TOLERANCE, Line, heading

BESIDE = "-beside"  # follows the name of a system that has the other executable


def add_beside_option(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--beside", type=os.path.abspath, metavar="PROGRAM",
                        help="also measure this zcache, such as the previous release, in the same rounds")


def programs(options: argparse.Namespace, *systems: str) -> dict[str, str]:
    """The executable of each of these systems, and with --beside also of its twin."""
    sides = {"": options.zcache, BESIDE: options.beside}
    return {system + side: program for system in systems for side, program in sides.items() if program}


def systems_beside(options: argparse.Namespace, systems: Iterable[str]) -> list[str]:
    """These systems, with the twin of "zcache" after it."""
    return [name for system in systems for name in (programs(options, system) if system == "zcache" else [system])]


def add_save_option(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--save", metavar="FILE", help="also write the results to this file, as JSON")


def save(path: str | None, lines: Iterable[Line]) -> None:
    if path:
        with open(path, "w", encoding="utf-8") as f:
            json.dump([line.as_json() for line in lines if line.measured], f, indent=1)


class Results:
    """Prints and saves each line as soon as it is complete, so that a later failure does not lose it."""

    def __init__(self, path: str | None) -> None:
        self.path = path
        self.lines: list[Line] = []

    def add(self, line: Line, ours: Iterable[float], theirs: Iterable[float] = ()) -> None:
        """`ours` and `theirs` have the measurements of zcache and of the baseline, one per round."""
        line.ours, line.theirs = list(ours), list(theirs)
        if not self.lines:
            print(heading())
        print(line.as_text(), flush=True)
        self.lines.append(line)
        save(self.path, self.lines)

    def compare_beside(self) -> None:
        """Adds the ratio of each figure to that of the other executable. Less is better in all of them."""
        figures = {line.name: line for line in self.lines if not line.ratio}
        for name, theirs in figures.items():
            # A measurement that has reached its time limit omits those that follow it.
            if BESIDE in name and (ours := figures.get(name.replace(BESIDE, ""))):
                self.add(Line(f"{name}-ratio", f"{ours.name} / beside", ours.unit, "<=", 1 + TOLERANCE),
                         ours.ours, theirs.ours)
