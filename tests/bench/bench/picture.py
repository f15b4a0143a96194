# SPDX-License-Identifier: Apache-2.0
"""The SVG charts of the benchmarks page. They are drawn from a section's saved results, by the names of its lines."""

import html
import itertools
import math
import re
from collections.abc import Iterator
from typing import Any

from .page import bounds, cell

Lines = dict[str, dict[str, Any]]

INK, GRID, GREY = "#333", "#ddd", "#999"
BLUE, ORANGE, GREEN, PINK = "#0072b2", "#e69f00", "#009e73", "#cc79a7"
MARGIN = 16
BAR_WIDTH = 100
OUTLIER = 3  # a bar that is this many times as long as the next one is broken off
STEPS = {"first": "First epoch of shards", "cached": "Cached epoch of shards", "small": "Cached epoch of small files",
         "overflow": "Shards, twice the cache's size", "model": "Uncached model load"}
SYSTEMS = {"zcache": ("zcache", BLUE), "mountpoint": ("mountpoint-s3", ORANGE), "rclone": ("rclone", GREEN),
           "s3fs": ("s3fs", PINK), "local": ("local disk", GREY)}
STORES = {"torch-wide": "Wide link to the store", "torch": "Narrow link to the store"}
READERS = {"direct": ("S3 connector", GREY), "zcache": ("zcache", BLUE),
           "locality": ("zcache with LocalitySampler", GREEN)}
BOLD, DASHED = 'font-weight="bold"', 'stroke-width="2" stroke-dasharray="3 4"'


def text(x: float, y: float, words: str, anchor: str = "start", more: str = "") -> str:
    return f'<text x="{x:.1f}" y="{y:.1f}" text-anchor="{anchor}" {more}>{html.escape(words)}</text>'


def line(x1: float, y1: float, x2: float, y2: float, colour: str, more: str = "") -> str:
    return f'<line x1="{x1:.1f}" y1="{y1:.1f}" x2="{x2:.1f}" y2="{y2:.1f}" stroke="{colour}" {more}/>'


def document(width: int, height: int, shapes: list[str]) -> str:
    return "\n".join([f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height}" width="{width}" '
                      f'font-family="sans-serif" font-size="12" fill="{INK}">',
                      f'<rect width="{width}" height="{height}" fill="white"/>', *shapes, "</svg>", ""])


def bars(lines: Lines, step: str, left: float, top: float) -> Iterator[str]:
    results = [lines[f"{step}-{system}"] for system in SYSTEMS]
    *_, second, longest = sorted(bounds(result)[1] for result in results)
    start, scale = left + 92, BAR_WIDTH / (1.25 * second if longest > OUTLIER * second else longest)
    yield text(left, top, STEPS[step], more=BOLD)
    for row, (result, (name, colour)) in enumerate(zip(results, SYSTEMS.values(), strict=True), 1):
        y, (low, high) = top + 20 * row, (min(scale * seconds, BAR_WIDTH) for seconds in bounds(result))
        yield text(start - 6, y, name, "end")
        yield line(start, y - 4, start + high, y - 4, colour, 'stroke-width="14" stroke-opacity="0.4"')
        yield line(start, y - 4, start + low, y - 4, colour, 'stroke-width="14"')
        if bounds(result)[1] > OUTLIER * second:
            yield line(start + high - 14, y + 5, start + high - 8, y - 13, "white", 'stroke-width="4"')
        yield text(start + high + 5, y, cell(result, None))


def training(lines: Lines) -> str:
    places = [(MARGIN + 296 * column, 26 + 136 * row) for row in range(2) for column in range(3)]
    shapes = [shape for step, place in zip(STEPS, places, strict=False) for shape in bars(lines, step, *place)]
    notes = ["Shorter is better.", "Each step has its own scale.", "A pale end is the range of rounds",
             "that disagree.", "A broken bar exceeds the scale."]
    left, top = places[-1]
    shapes += [text(left, top + 20 * row, note) for row, note in enumerate(notes, 1)]
    return document(912, 280, shapes)


def grid_step(most: float) -> float:
    """Returns 1, 2 or 5 times a power of ten, for at most six grid lines."""
    return next(step for power in itertools.count(-2) for n in (1, 2, 5) if most <= 6 * (step := n * 10.0 ** power))


def epochs_of(lines: Lines, store: str, reader: str) -> list[dict[str, Any]]:
    return [lines[name] for name in lines if re.fullmatch(rf"{store}-{reader}-\d+", name)]


def curves(lines: Lines, store: str, left: float, longest: float) -> Iterator[str]:
    """All panels have the same scale, which ends at the first grid line above `longest`."""
    series = {reader: epochs_of(lines, store, reader) for reader in READERS}
    width, top, bottom, step, count = 330, 70, 250, grid_step(longest), len(series["zcache"])
    steps = math.ceil(longest / step)

    def x(epoch: int) -> float:
        return left + width * (epoch + 0.5) / count

    def y(seconds: float) -> float:
        return bottom - (bottom - top) * seconds / (steps * step)

    yield text(left, top - 16, STORES[store], more=BOLD)
    for seconds in (i * step for i in range(steps + 1)):
        yield line(left, y(seconds), left + width, y(seconds), GRID)
        yield text(left - 6, y(seconds) + 4, f"{seconds:g} s", "end")
    yield from (text(x(i), bottom + 18, f"epoch {i + 1}", "middle") for i in range(count))
    for shift, results, (_, colour) in zip((-9, 0, 9), series.values(), READERS.values(), strict=True):
        points = [(x(i) + shift, y((epoch["min"] + epoch["max"]) / 2)) for i, epoch in enumerate(results)]
        yield from (line(*a, *b, colour, 'stroke-width="2"') for a, b in itertools.pairwise(points))
        for (at, _), epoch in zip(points, results, strict=True):
            yield line(at, y(epoch["min"]), at, y(epoch["max"]), colour, 'stroke-width="7" stroke-linecap="round"')
        if len(results) < count:
            yield line(*points[-1], x(count - 1), points[-1][1], colour, DASHED)
            yield text(x(count - 1), points[-1][1] - 5, "extrapolated", "end")


def epochs(lines: Lines) -> str:
    shapes, at = [], MARGIN
    for name, colour in READERS.values():
        shapes += [line(at, 20, at + 22, 20, colour, 'stroke-width="6"'), text(at + 28, 24, name)]
        at += 50 + 7 * len(name)
    longest = max(epoch["max"] for store in STORES for reader in READERS for epoch in epochs_of(lines, store, reader))
    shapes += [shape for i, store in enumerate(STORES) for shape in curves(lines, store, 52 + 390 * i, longest)]
    return document(790, 280, shapes)


CHARTS = {"training": training, "epochs": epochs}  # by section, which also names the file
