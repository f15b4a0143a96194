# SPDX-License-Identifier: Apache-2.0
"""What a line of the report is, and how its figures come together.

A ratio is formed within one round, from two runs next to each other in time, so that a machine that
gets slower or faster in the course of a bench does not count; the line shows the median of the
rounds' ratios, with the least and the greatest.

The odd and the even rounds are two measurements of the same thing, so their ratio is that of a system against itself.
A figure repeats if this ratio is within a tenth of 1, both for the figure and for its baseline.
"""

import math
import statistics

TOLERANCE = 0.1


def against_itself(values):
    """The ratio of the medians of the odd and the even rounds, of which there must be at least two."""
    odd, even = statistics.median(values[::2]), statistics.median(values[1::2])
    return 1 if odd == even else odd / even if even else math.inf


def repeats(values):
    return len(values) > 1 and abs(against_itself(values) - 1) <= TOLERANCE


def rounds(least, most, series):
    """Yields the numbers of `least` rounds, and of up to `most` until each list that series() returns repeats."""
    for number in range(max(least, most)):
        if number >= least and all(map(repeats, series())):
            return
        yield number


class Line:
    """One figure. With a reference: the ratio of ours to theirs; without: ours, in its unit."""

    def __init__(self, name, title, unit, sense=">=", target=None, ratio=True):
        self.name, self.title, self.unit = name, title, unit
        self.sense, self.target, self.ratio = sense, target, ratio
        self.ours, self.theirs = [], []

    def beside(self):
        """The same line as a ratio to another zcache."""
        sense, target = (">=", 0.9) if self.unit.endswith("/s") else ("<=", 1.1)
        return Line(self.name, self.name, self.unit, sense, target)

    def best(self, values):
        """The highest of several speeds, or the lowest of several times."""
        return max(values) if self.unit.endswith("/s") else min(values)

    @property
    def measured(self):
        return bool(self.ours) and (not self.ratio or bool(self.theirs))

    def figures(self):
        if self.ratio:
            return [a / b if b else math.inf if a else 1 for a, b in zip(self.ours, self.theirs)]
        return self.ours

    @property
    def median(self):
        return statistics.median(self.figures())

    @property
    def repeats(self):
        return repeats(self.figures()) and (not self.ratio or repeats(self.theirs))

    @property
    def ok(self):
        """None where there is no target."""
        if self.target is None or not self.measured:
            return None
        return self.median >= self.target if self.sense == ">=" else self.median <= self.target

    def as_json(self):
        out = {"name": self.name, "title": self.title, "kind": "ratio" if self.ratio else "value",
               "unit": self.unit, "measured": self.measured, "sense": self.sense,
               "target": self.target, "ok": self.ok}
        if self.measured:
            f = self.figures()
            out.update(median=self.median, min=min(f), max=max(f), runs=len(f), ours=self.ours,
                       repeats=self.repeats)
            if self.ratio:
                out.update(theirs=self.theirs, ours_median=statistics.median(self.ours),
                           theirs_median=statistics.median(self.theirs))
        return out

    def as_text(self):
        if not self.measured:
            return f"{self.title:<58} not measured"
        f = self.figures()
        mark = {True: "ok", False: "UNDER" if self.sense == ">=" else "OVER", None: ""}[self.ok]
        target = f"{self.sense} {show(self.target)}" if self.target is not None else ""
        if self.ratio:
            value = f"{self.median:6.3f}"
            spread = f"{min(f):.3f}-{max(f):.3f}"
            sides = (f"{show(statistics.median(self.ours))} / "
                     f"{show(statistics.median(self.theirs))} {self.unit}")
            if len(f) > 1:
                sides += f"; the reference against itself: {against_itself(self.theirs):.2f}"
        else:
            value = f"{show(self.median):>6}"
            spread = f"{show(min(f))}-{show(max(f))}"
            sides = self.unit
        return f"{self.title:<58} {value}  ({spread:<13}) {target:<9} {mark:<5}  {sides}"


def show(x):
    if x == 0:
        return "0"
    if abs(x) >= 100:
        return f"{x:,.0f}"
    if abs(x) >= 10:
        return f"{x:.1f}"
    return f"{x:.3g}"


def heading():
    return (f"{'':<58} {'median':>6}  ({'min-max':<13}) {'target':<9} {'':<5}  "
            "median of zcache / reference")
