# SPDX-License-Identifier: Apache-2.0
"""SVG charts: trial durations with one panel per comparison and one line per access method, and grouped bars."""

import dataclasses
import html

WIDTH, HEIGHT, LEFT, TOP, BOTTOM = 300, 300, 46, 66, 38
INK, GRID = "#333", "#ddd"


@dataclasses.dataclass
class Way:
    name: str
    colour: str
    trials: list[list[float]]  # each node's time in seconds, per trial


@dataclasses.dataclass
class Panel:
    title: str
    ways: list[Way]


def text(x: float, y: float, words: str, size: int = 12, anchor: str = "start", more: str = "") -> str:
    return f'<text x="{x:.1f}" y="{y:.1f}" font-size="{size}" text-anchor="{anchor}" {more}>{html.escape(words)}</text>'


def line(x1: float, y1: float, x2: float, y2: float, colour: str, more: str = "") -> str:
    return f'<line x1="{x1:.1f}" y1="{y1:.1f}" x2="{x2:.1f}" y2="{y2:.1f}" stroke="{colour}" {more}/>'


def step(most: float) -> float:
    """Return the grid spacing: 1, 2 or 5 times a power of ten, chosen to give at most six grid lines."""
    for power in range(-2, 6):
        for n in (1, 2, 5):
            if most <= 6 * n * 10.0 ** power:
                return n * 10.0 ** power
    return most


def panel(p: Panel, left: float) -> list[str]:
    most = max(s for way in p.ways for trial in way.trials for s in trial)
    count = max(len(way.trials) for way in p.ways)
    apart, out = step(most), [text(left + LEFT, TOP - 12, p.title, 13, more='font-weight="bold"')]

    def y(seconds: float) -> float:
        return HEIGHT - BOTTOM - (HEIGHT - BOTTOM - TOP) * seconds / most

    def x(trial: int) -> float:
        return left + LEFT + (WIDTH - LEFT - 20) * (trial + 0.5) / count

    for i in range(int(most / apart) + 1):
        out += [line(left + LEFT, y(i * apart), left + WIDTH - 20, y(i * apart), GRID),
                text(left + LEFT - 6, y(i * apart) + 4, f"{i * apart:g}", 11, "end")]
    out += [text(x(i), HEIGHT - BOTTOM + 16, str(i + 1), 11, "middle") for i in range(count)]
    for way in p.ways:
        means = [sum(trial) / len(trial) for trial in way.trials]
        points = " ".join(f"{x(i):.1f},{y(mean):.1f}" for i, mean in enumerate(means))
        out.append(f'<polyline points="{points}" fill="none" stroke="{way.colour}" stroke-width="2"/>')
        for i, (trial, mean) in enumerate(zip(way.trials, means)):
            out += [line(x(i), y(min(trial)), x(i), y(max(trial)), way.colour, 'stroke-width="5" stroke-opacity="0.3"'),
                    f'<circle cx="{x(i):.1f}" cy="{y(mean):.1f}" r="3.5" fill="{way.colour}"/>']
    return out


def draw(title: str, panels: list[Panel]) -> str:
    out = [shape for i, p in enumerate(panels) for shape in panel(p, i * WIDTH)]
    out.append(text(LEFT, HEIGHT - 6, "trial; seconds: mean of the nodes, and a bar from the first to the last", 11))
    return chart(title, {way.name: way.colour for p in panels for way in p.ways}, WIDTH * len(panels), out)


def draw_bars(title: str, colours: dict[str, str], groups: dict[str, list[float]]) -> str:
    """Each group has one value for each entry of the legend `colours`."""
    bar, base, out = 34, HEIGHT - BOTTOM, []
    pitch, scale = bar * (len(colours) + 1), (base - TOP) / max(map(max, groups.values()))
    for g, (name, values) in enumerate(groups.items()):
        out.append(text(LEFT + g * pitch + bar * len(values) / 2, base + 18, name, 12, "middle"))
        for i, (value, colour) in enumerate(zip(values, colours.values())):
            x, y = LEFT + g * pitch + bar * (i + 0.5), base - scale * value
            out += [line(x, base, x, y, colour, f'stroke-width="{bar - 4}"'),
                    text(x, y - 4, f"{value:.1f}", 11, "middle")]
    return chart(title, colours, LEFT + pitch * len(groups), out)


def chart(title: str, colours: dict[str, str], width: int, shapes: list[str]) -> str:
    out, at = [text(LEFT, 20, title, 14)], LEFT
    for name, colour in colours.items():
        out += [line(at, 35, at + 22, 35, colour, 'stroke-width="6"'), text(at + 28, 39, name)]
        at += 50 + 7 * len(name)
    out += shapes
    return "\n".join([f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {HEIGHT}" width="{width}" '
                      f'font-family="sans-serif" fill="{INK}">',
                      f'<rect width="{width}" height="{HEIGHT}" fill="white"/>', *out, "</svg>", ""])
